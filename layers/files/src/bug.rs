//! Known bugs of files. Only unit tests can seed one.

/// A rule that is left out.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Bug {
    /// A commit forgets the chunks of the file that it replaces (b1).
    ReplacedLeaks,
    /// A resumed upload opens its last part again (b2).
    PartReused,
    /// The leader takes a chunk of an upload that has ended (b3).
    LateChunk,
    /// A writer counts a chunk as safe when it is sent (b4).
    OffsetUnsafe,
    /// A writer takes a broken stream for a complete one (b5).
    CutStreamCommits,
    /// An idle upload is swept while it stays open (b6).
    SweepByAge,
    /// A sweep deletes the upload row before the last chunk (b6).
    RecordFirst,
    /// A download continues with a newer file (b7).
    MixedDownload,
    /// A repeated commit runs again (b8).
    CommitTwice,
    /// A write with a receipt runs again (b9).
    ReceiptIgnored,
}

#[cfg(test)]
thread_local! {
    pub(crate) static SEEDED: std::cell::Cell<Option<Bug>> = const { std::cell::Cell::new(None) };
}

#[cfg(test)]
pub(crate) fn is_seeded(bug: Bug) -> bool {
    SEEDED.get() == Some(bug)
}

#[cfg(not(test))]
pub(crate) fn is_seeded(_: Bug) -> bool {
    false
}
