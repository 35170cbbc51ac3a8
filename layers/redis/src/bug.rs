//! Known bugs of Redis tables. Only unit tests can seed one.

/// A rule that is left out.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Bug {
    /// Any cold row is evicted (r1).
    MemberEvictedAlone,
    /// The next id is not stored (r1).
    IdUsedTwice,
    /// The owner keeps the old name (r1).
    RenameForgetsOwner,
    /// The row of a member counts although the tree has lost the member (r1).
    StaleMemberTrusted,
    /// The sweep deletes the row of a member that was added again (r1).
    SweepDeletesLiveMember,
    /// A page leaves the tree without a note (r2).
    DetachedPageForgotten,
    /// The owner goes before its last member (r2).
    OwnerDeletedFirst,
    /// A read hides an expired key, and does not delete it (r3).
    ReadExpiresAlone,
    /// A change of a member leaves an equal head as it is (r4).
    HeadNotRewritten,
    /// A page of a scan ends after its count, and the next one begins with the next hash (r5).
    PageEndsWithinHash,
    /// Commands of scripts are not checked (r6).
    ScriptSkipsRights,
    /// The oldest script is evicted, whoever owns it.
    ScriptsEvictedByAge,
    /// A call without an answer is repeated (r7).
    UnknownSentAgain,
    /// A command runs although it has a receipt (r7).
    ReceiptIgnored,
    /// A call can still run after an inquiry has found no receipt (r7).
    InquiryLeavesNoFence,
    /// What a pop has taken for a disconnected client is dropped (r8).
    PopNotUndone,
    /// A renewal restores lost patterns, and does not say so (r9).
    LapseUnnoticed,
    /// A delayed renewal replaces a newer one (r9).
    LateLeaseWins,
}

#[cfg(test)]
thread_local! {
    pub(crate) static SEEDED: std::cell::Cell<Option<Bug>> = const { std::cell::Cell::new(None) };
    pub(crate) static EAGER: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

/// Whether a test wants removals that leave nothing to the sweep, as the reference for those that do.
pub(crate) fn removes_eagerly() -> bool {
    #[cfg(test)]
    return EAGER.get();
    #[cfg(not(test))]
    false
}

impl Bug {
    pub(crate) fn is_seeded(self) -> bool {
        #[cfg(test)]
        return SEEDED.get() == Some(self);
        #[cfg(not(test))]
        false
    }
}
