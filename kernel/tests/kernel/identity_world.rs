//! Tables under one seed: they are created, renamed, swapped, rewritten, dropped, brought back and purged, while an operator
//! changes their settings and takes backups, and clients read and watch them by name.
//!
//! - (n1) All storage of a table has the key with which the table was created.
//! - (n2) A running backup finds its storage as it was. A dropped table can return until its retention has passed.
//! - (n3) No read by name gets other storage than the name meant at its timestamp.
//! - (n4) A stream delivers only rows that were written under its name.
//! - (n5) No rewrite undoes an acknowledged change of a setting.
//!
//! With the feature `mutations` the bugs of `Mutation::OF_IDENTITY` must be found, each by the rule that it breaks.

mod world;

use crate::seeds::number;
use ebla_tiers::size;
use world::World;

#[test]
fn a_table_stays_itself() {
    let seeds = number("IDENTITY_SEEDS").unwrap_or(size(100, 5_000));
    let run = |seed| World::new(seed).run().unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
    let rewrites: u64 = (1..=seeds).map(run).sum();
    assert!(rewrites >= seeds, "{rewrites} rewrites in {seeds} seeds");
}

#[cfg(feature = "mutations")]
#[test]
fn every_seeded_bug_is_found() {
    use ebla_kernel::mutation::Mutation;
    crate::seeds::find_each(&Mutation::OF_IDENTITY, |seed| World::new(seed).run().err());
}
