//! Which seeds the worlds among chances run: numbers from the environment.

/// The number in a variable of the environment; none if it has no number.
pub fn number(name: &str) -> Option<u64> {
    std::env::var_os(name).and_then(|text| text.into_string().ok()).and_then(|text| text.parse().ok())
}

/// Seeds each bug in turn. Some seed must give a `violation` that begins with the rule of the bug.
#[cfg(feature = "mutations")]
pub fn find_each(bugs: &[ebla_kernel::mutation::Mutation], violation: impl Fn(u64) -> Option<String>) {
    use ebla_kernel::mutation::seed_bug;
    for bug in bugs {
        seed_bug(Some(*bug));
        let rule = format!("{}: ", bug.rule());
        let found = (1..=2_000).find(|seed| violation(*seed).is_some_and(|it| it.starts_with(&rule)));
        seed_bug(None);
        println!("{bug:?}, which breaks {}: {found:?}", bug.rule());
        assert!(found.is_some(), "{bug:?} was not found by {}", bug.rule());
    }
}
