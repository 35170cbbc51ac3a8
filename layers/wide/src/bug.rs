//! Known bugs of wide rows. Only unit tests can seed one.

/// A rule that is left out.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Bug {
    /// A row that spills loses its last cell (w1).
    SpillLosesCell,
    /// A row that is packed again keeps its cell rows (w1).
    PackLeavesCellRows,
    /// A delete keeps the cells that the rule had dropped (w3).
    DroppedCellReturns,
    /// Versions are counted through all columns of a row (w3).
    TidyCountsAcrossColumns,
    /// A new family gets the id of a dropped one (w4).
    FamilyIdReused,
    /// A server removes cells of a family that it does not know yet (w4).
    UnknownFamilyTidied,
    /// A reader seeks past cells that a sink would have given (w5).
    SeekPassesSink,
    /// A reader skips versions although a filter on values comes before the limit (w5).
    LimitBeforeValueFilter,
    /// A page that continues a row begins with fresh limits (w6).
    ResumedWithinRow,
    /// A write does not store its token (w7).
    TokenNotStored,
    /// A scan takes a new timestamp within a row (w2).
    HeadReadEarlier,
    /// An event lacks the cells that a packed row has lost (w8).
    EventLacksDeletes,
    /// An event does not replace a row whose previous version is unknown (w8).
    UnknownPastIsEmpty,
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
