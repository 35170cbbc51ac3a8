//! Known bugs of feeds. Only unit tests can seed one.

/// A rule that is left out.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Bug {
    /// A successor takes a recorded batch as done (f1).
    CheckpointBeforeSink,
    /// Writes have no upper bound (f2).
    ClaimUnbounded,
    /// A holder continues after a write that may still arrive (f3).
    UnknownOvertaken,
    /// A successor forgets the step of its predecessor, so changes that cancel out leave rows behind (f4).
    StepUnrecorded,
    /// A batch adds to the newest totals, not to those before it (f4).
    StepAddedTwice,
    /// The hold ignores a part that is being built (f5).
    SnapshotBeforeHold,
    /// A row that was replaced is subtracted again when it would have expired (f6).
    ExpiredSubtracted,
    /// A view keeps expired rows (f6).
    ExpiredCounted,
    /// A reader sees half of a step (f7).
    ReadWithinStep,
    /// A holder does not ask whether what it has seen still stands (f8).
    BreakIgnored,
    /// A wait ends when any part is far enough (f9).
    PartLeftOut,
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
