//! One DDL commit under one seed: its worker, the masters' recovery, a sweep, and readers at a leader with an old map.
//!
//! The commit changes table `t` and writes table `log`. All clocks differ. The worker may stall or die at any step.
//!
//! - (n8) The masters never refuse to apply a decided commit.
//! - (n9) No call reaches replaced storage, and no leader serves `t` between the decision and the news of its resolve.
//! - (n10) A snapshot that has the write has the new definitions. A backup has both or neither.
//! - (n11) In the end, both are committed or neither.
//!
//! With the feature `mutations` the bugs of `Mutation::OF_DDL` must be found, each by the rule that it breaks.

mod world;

use crate::seeds::number;
use ebla_tiers::size;
use world::World;

#[test]
fn definitions_and_writes_commit_together() {
    let seeds = number("DDL_SEEDS").unwrap_or(size(500, 20_000));
    let run =
        |seed: &u64| World::new(*seed).run().unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
    let committed = (1..=seeds).filter(run).count() as u64;
    assert!((seeds / 10..seeds * 9 / 10).contains(&committed), "{committed} of {seeds} seeds commit");
}

#[cfg(feature = "mutations")]
#[test]
fn every_seeded_bug_is_found() {
    use ebla_kernel::mutation::Mutation;
    crate::seeds::find_each(&Mutation::OF_DDL, |seed| World::new(seed).run().err());
}
