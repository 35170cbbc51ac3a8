//! Known bugs of placement. Only unit tests can seed one, and `plan/search/` must find each.

/// A rule that is left out.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Bug {
    /// A repair chooses a server that is too full to build the copy (rule 1).
    FullServerChosen,
    /// Copies that share a zone stay where they are (rule 2).
    SpreadNeverRestored,
    /// Servers on one host count as independent (rule 2).
    HostsIgnored,
    /// A move for balance may put two copies into one zone (rule 2).
    BalanceIgnoresSpread,
    /// A full server keeps its copies (rule 3).
    FullServerKeepsCopies,
    /// Servers get the same number of bytes, whatever their disks (rule 4).
    DisksCountAsEqual,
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
