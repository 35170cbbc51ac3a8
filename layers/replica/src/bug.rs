//! Known bugs of offline replicas. Only unit tests can seed one.

/// A rule that is left out. Those that concern the order of I/O exist only in the simulation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(not(test), expect(dead_code))]
pub(crate) enum Bug {
    /// Rows and receipt are two writes (o1).
    ReceiptApart,
    /// A batch does not depend on the receipt that was read (o1).
    ReceiptUnconditional,
    /// A write is pushed before it is on disk (o2).
    PushBeforeSync,
    /// The name of a write is its number (o2).
    NumbersOnly,
    /// A write does not depend on the value that its author saw (o3).
    BlindWrite,
    /// A refusal is only a response (o4).
    RefusalLeavesReceipt,
    /// A refusal advances the receipt, which does not list it (o4).
    RefusalForgotten,
    /// A write leaves the outbox when its push is acknowledged (o5).
    SettleOnAck,
    /// Updates show what D copies lack (o5).
    FeedShowsUnsafe,
    /// Each message of an update is stored on its own (o6).
    UpdateInParts,
    /// An update is stored whatever the cursor is (o6).
    StaleUpdate,
    /// The replica chooses its id, and any `hello` creates the receipt (o7).
    ReplicaPicksId,
    /// The id is sent before D copies have the receipt (o7).
    WelcomeBeforeSafe,
    /// After the table went back, the outbox continues under a new id (o8).
    NewIdWhenBehind,
    /// After the table went back, the numbers continue at the receipt (o8).
    Renumbered,
    /// A missing receipt counts as a new one (o9).
    MissingReceiptIsZero,
    /// A resync brings only the rows that are newer than the cursor (o10).
    ResyncByTime,
    /// A resync compares only keys (o10).
    ResyncByKeys,
    /// Settled writes that the table lost leave the replica (o11).
    LostForgotten,
    /// Only the writes in the history count as lost (o11).
    HistoryTrusted,
    /// Keeping a conflict replaces whatever the replica shows (o12).
    KeepOverUnseen,
    /// A receipt that went back is stored without a resync (o13).
    WentBackWithoutResync,
    /// A cursor from before a restart of the servers is not verified (o13).
    RestartTrusted,
    /// A resumed update leaves out the changes of the rows that are saved (o14).
    ResumeSkipsChanges,
    /// An update resumes although its watch has a gap (o14).
    ResumeOverGap,
    /// An update continues after another connection has saved messages (o14).
    StaleResume,
    /// Each refused write is a conflict of its own (o15).
    ConflictPerWrite,
    /// A merged conflict has the first edit of a row (o15).
    FirstDraftKept,
    /// A conflict stays although the table has its values (o16).
    AgreementConflicts,
    /// A batch sets rows although the base of another row is gone, if that row agrees (o16).
    PartialAgreement,
    /// Values of one length count as equal (o17).
    ChecksumOfLength,
}

#[cfg(test)]
thread_local! {
    pub(crate) static SEEDED: std::cell::Cell<Option<Bug>> = const { std::cell::Cell::new(None) };
}

impl Bug {
    #[cfg(test)]
    pub(crate) fn is_seeded(self) -> bool {
        SEEDED.get() == Some(self)
    }

    #[cfg(not(test))]
    pub(crate) fn is_seeded(self) -> bool {
        false
    }
}
