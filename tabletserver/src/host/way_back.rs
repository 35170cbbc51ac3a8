//! The advice that ends the errors about a damaged log, registry, store or data directory.

/// What is left to do with a damaged data directory. An older copy of it lacks what was written since,
/// and is refused by the masters.
pub(crate) const WAY_BACK: &str = "restore a copy of the directory that was made after its last run; or, if \
                                   other copies have all of its rows, start with an empty --data-dir; else \
                                   see `A process does not start` in docs/runbook.md";
