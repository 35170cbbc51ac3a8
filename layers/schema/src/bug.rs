//! Known bugs of schemas and SQL. `make sql-mutants` shows that the tests find each.

/// Whether `EBLA_SEEDED_BUG` names this bug. Always false without the feature `mutations`.
#[doc(hidden)]
#[inline]
#[must_use]
pub fn is_seeded(bug: &str) -> bool {
    cfg!(feature = "mutations") && std::env::var("EBLA_SEEDED_BUG").is_ok_and(|seeded| seeded == bug)
}
