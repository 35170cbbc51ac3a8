//! A table whose every copy takes writes, in a world of its own.
//!
//! The cores are those of `kernel::journal`: a journal for each copy, and one that folds at each leader.
//! Around them stand servers that crash, lose their disks and are cut off for weeks, clocks that are wrong,
//! messages that are lost and come twice, and tablets that are split and merged. Copies take writes during all
//! of it, also those that were replaced while they were offline and do not know it.
//!
//! At every step a copy must show what its operations say. At the end all faults are healed: then all copies
//! are equal, and everything that was acknowledged is there, or was refused by name.
//!
//! | File | |
//! |---|---|
//! | `world.rs` | what happens next, and the end |
//! | `tablets.rs` | tablets and their logs: leaders, folds, splits |
//! | `merges.rs` | neighbours that become one tablet |
//! | `copies.rs` | copies: writes, applied entries, replaced copies and their return |
//! | `mail.rs` | what travels between servers |
//! | `judge.rs` | what operations say |
//!
//! The log itself is one for all here, with a Q: how copies come to have the same log is what the rest of the
//! simulator shows.

mod copies;
mod judge;
mod mail;
mod merges;
mod tablets;
mod world;

use super::Narration;
#[cfg(feature = "mutations")]
use ebla_kernel::journal::bug::JournalBug;
use std::panic::{AssertUnwindSafe, catch_unwind};
use world::{Profile, World};

/// What became of one seed.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// Operations that copies took.
    pub taken: usize,
    /// Log entries that are there at the end.
    pub entries: usize,
    /// Splits.
    pub splits: usize,
    /// Merges.
    pub merges: usize,
    /// Operations that were refused by name.
    pub refused: usize,
    /// What did not hold.
    pub violation: Option<String>,
    /// What happened, in words, if it was asked for.
    pub log: Vec<String>,
}

/// Runs one seed from beginning to end. A panic anywhere in it is a violation.
#[must_use]
pub fn run(seed: u64, narration: Narration) -> Report {
    run_in(seed, narration, |_| {})
}

/// Runs one seed in the world that suits a seeded bug, whether it is seeded or not.
#[cfg(feature = "mutations")]
#[must_use]
pub fn run_suited(seed: u64, narration: Narration, bug: JournalBug) -> Report {
    run_in(seed, narration, |profile| profile.suit(bug))
}

fn run_in(seed: u64, narration: Narration, suit: impl FnOnce(&mut Profile)) -> Report {
    let mut world = World::new(seed, narration, suit);
    let violation = match catch_unwind(AssertUnwindSafe(|| world.run())) {
        Ok(outcome) => outcome.err(),
        Err(panic) => Some(super::message(&*panic)),
    };
    Report { violation, ..world.report() }
}
