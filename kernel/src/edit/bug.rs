//! Known bugs of row groups and edits. Only unit tests can seed one.

/// A rule that is left out.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Bug {
    /// A tablet is cut wherever it is asked (e1).
    SplitInsideGroup,
    /// Edits do not see the batch in flight (e2).
    BatchInFlightUnseen,
    /// A batch runs although other writes came since its editor began (e2).
    BatchFollowsAnything,
    /// Calls are answered when the batch before theirs commits (e3).
    AnsweredBeforeCommit,
    /// The editor continues after a batch that did not commit (e3).
    OpenBatchOutlivesRevert,
    /// An edit that fails keeps the changes that it made so far (e4).
    StoppedEditLeavesRows,
    /// A read takes rows of a batch that was applied after it began (e4).
    ReadAboveApplied,
    /// A change wakes only the first of its waiters (e5).
    WaiterForgotten,
}

#[cfg(test)]
thread_local! {
    pub(super) static SEEDED: std::cell::Cell<Option<Bug>> = const { std::cell::Cell::new(None) };
}

#[cfg(test)]
pub(crate) fn is_seeded(bug: Bug) -> bool {
    SEEDED.get() == Some(bug)
}

#[cfg(not(test))]
pub(crate) fn is_seeded(_: Bug) -> bool {
    false
}
