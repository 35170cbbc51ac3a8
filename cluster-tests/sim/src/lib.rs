//! A whole cluster on one thread, out of one seed.
//!
//! The cores are the ones of production: `kernel::tablet` and `kernel::lease` on every server,
//! `kernel::meta` on the metadata node. Around them stand a network, disks, clocks and clients made of chance,
//! and chance is a number: the same seed gives the same run, event by event.
//!
//! ```text
//! faults on            everything healed         rest       power loss, restart
//! ├─ chaos ───────────▶├─ liveness: every tablet ▶├─ rows ───▶├─ rows are the log, again
//!    invariants at every step   writable again      = log
//! ```
//!
//! | The world | |
//! |---|---|
//! | `world.rs`, `env.rs` | the loop over events; time, chance and the queue that every node is given |
//! | `fault.rs`, `mutation_profiles.rs` | what a seed draws; the world in which each seeded bug shows itself |
//! | `network.rs`, `disk.rs`, `store.rs`, `clock.rs`, `rng.rs` | messages, disks, rows, clocks and chance |
//! | `directed.rs`, `scenarios.rs` | what happens at chosen moments; scenarios that show a rule |
//!
//! | Its nodes | |
//! |---|---|
//! | `meta.rs`, `liveness.rs` | the metadata node, and who it knows to be alive |
//! | `server.rs`, `effects.rs` | a tablet server; the one place that carries out effects |
//! | `pipeline.rs`, `requests.rs`, `replication.rs`, `promises.rs` | entries, requests, streams, leases |
//! | `registering.rs`, `assigning.rs`, `recorded.rs` | a server presents itself; metadata's assignments are carried out; the registry |
//! | `copying.rs`, `removal.rs`, `truncation.rs`, `owed.rs` | copies that are built and removed; tails that are cut; the loss ledger |
//! | `wishes.rs` | how many jobs ended in which way |
//! | `succession.rs`, `rooms.rs`, `exporting.rs` | splits and merges, rooms, exports |
//!
//! | Its users | |
//! |---|---|
//! | `workload.rs`, `watcher.rs`, `subscribers.rs` | clients that write, watch, and join rooms |
//! | `transactions/` | clients and coordinators of transactions, and the faults that aim at them |
//! | `resuming.rs` | a server that starts while no master answers |
//! | `archivist.rs`, `restoring.rs` | an operator who makes backups, and restores them elsewhere |
//! | `reconfiguring.rs` | an operator who changes R and D |
//! | `deaths.rs` | servers that are lost for good, and an operator with the runbook |
//! | `rebuilding.rs`, `scrubbing.rs` | new metadata after the loss of all masters; a copy that has lost a row |
//!
//! [`oracle`] records what happened, and [`invariants`] checks it, one property per file. `regressions.txt` lists the seeds
//! that have failed.
//!
//! Tables whose every copy takes writes have a world of their own, [`journals`].
//!
//! Not simulated here: threads (a shell's stages are events), the masters' Raft group (one
//! node with a synced log), RocksDB and raft-engine (models that lose what those may lose).

pub mod archivist;
mod assigning;
pub mod clock;
pub mod copying;
mod deaths;
pub mod directed;
pub mod disk;
mod effects;
pub mod env;
pub mod exporting;
pub mod fault;
pub mod invariants;
pub mod journals;
mod liveness;
pub mod meta;
#[cfg(feature = "mutations")]
mod mutation_profiles;
pub mod network;
pub mod oracle;
mod owed;
pub mod pipeline;
pub mod promises;
mod rebuilding;
mod reconfiguring;
mod recorded;
mod registering;
mod removal;
pub mod replication;
pub mod requests;
pub mod restoring;
mod resuming;
pub mod rng;
pub mod rooms;
pub mod scenarios;
mod scrubbing;
pub mod server;
pub mod store;
pub mod subscribers;
mod succession;
pub mod transactions;
pub mod truncation;
pub mod watcher;
mod wishes;
pub mod workload;
pub mod world;

use crate::invariants::Violation;
use archivist::BackupFaults;
#[cfg(feature = "mutations")]
use directed::Directed;
use ebla_kernel::meta::TableKind;
#[cfg(feature = "mutations")]
use ebla_kernel::mutation::Mutation;
use fault::{Profile, SECOND_US};
use meta::Wishes;
use rng::Rng;
#[cfg(feature = "mutations")]
use scenarios::Scenario;
use std::panic::{AssertUnwindSafe, catch_unwind};
use subscribers::RoomFaults;
use transactions::faults::Calm;
use world::World;

/// Of 1,000 seeds, how many have their table in memory.
const MEMORY_PM: u64 = 150;

/// Of 1,000 seeds with splits, how many have merges.
const MERGES_PM: u64 = 600;

/// Of 1,000 seeds whose masters rebuild copies, how many change R and D of their table.
const RECONFIGURES_PM: u64 = 300;

/// Of 1,000 seeds, how many have backups.
const BACKUPS_PM: u64 = 250;

/// Of 1,000 seeds, how many have rooms.
const ROOMS_PM: u64 = 250;

/// Of 1,000 seeds, how many have masters that come back with older metadata.
const OLDER_META_PM: u64 = 100;

/// Of 1,000 seeds, how many lose all masters for good.
const LOST_MASTERS_PM: u64 = 50;

/// Of 1,000 seeds whose masters rebuild copies, how many have a disk that forgets a row in the end.
const SCRUBS_PM: u64 = 200;

/// Of 1,000 seeds whose clocks do not jump, how many start with one that is far off.
const ODD_CLOCK_PM: u64 = 300;

/// Of 1,000 seeds with rooms, how many have their table in memory, and lose all of it.
const BEREFT_PM: u64 = 400;

/// Of 1,000 seeds, in how many a server that starts serves before a master has answered.
const RESUMES_PM: u64 = 600;

/// Seeds in a thousand whose writes share log entries.
const PACKS_PM: u64 = 250;
/// Of 1,000 seeds with a table on disk, how many have transactions.
const TRANSACTIONS_PM: u64 = 250;

/// What became of one seed.
#[derive(Clone, Debug)]
pub struct Report {
    /// The seed.
    pub seed: u64,
    /// Hash over everything that happened.
    pub trace: u64,
    /// Events that happened.
    pub events: u64,
    /// Operations that clients began.
    pub operations: usize,
    /// Transactions whose clients learned that they committed.
    pub transactions: usize,
    /// Backups that were made.
    pub backups: usize,
    /// Messages that a subscriber has heard.
    pub heard: usize,
    /// How often a tablet in memory lost every copy and restarted empty.
    pub losses: u64,
    /// What became of splits, merges and moves.
    pub wishes: Wishes,
    /// The rule that was broken, if one was.
    pub violation: Option<Violation>,
    /// What happened, in words, if it was asked for.
    pub log: Vec<String>,
}

/// Whether a run is told in words.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Narration {
    /// Only the outcome counts.
    Silent,
    /// Every step in words.
    Told,
}

/// Runs one seed from beginning to end. A panic anywhere in it is a violation.
#[must_use]
pub fn run(seed: u64, narration: Narration) -> Report {
    run_and_add(seed, narration, |profile| mix_in_transactions(seed, profile, TRANSACTIONS_PM))
}

/// The same with transactions, unless the table is in memory.
#[must_use]
pub fn run_with_transactions(seed: u64, narration: Narration) -> Report {
    run_and_add(seed, narration, |profile| mix_in_transactions(seed, profile, 1_000))
}

fn mix_in_transactions(seed: u64, profile: &mut Profile, per_mille: u64) {
    let mut rng = transactions_of(seed);
    if rng.chance(per_mille) && profile.spec.kind == TableKind::Durable {
        profile.add_transactions(&mut rng);
        match rng.below(16) {
            0 => profile.calm_down(Calm::Still),
            1 => profile.calm_down(Calm::Reshaping),
            2 => profile.elect_uncleanly(),
            3..=8 => profile.recover_quickly(),
            9..=10 => {
                profile.recover_quickly();
                profile.guard_transactions();
            }
            11 => profile.enlarge_transactions(),
            _ => {}
        }
    }
}

/// The same with the table in memory, where it loses every copy again and again.
#[must_use]
pub fn run_bereft(seed: u64, narration: Narration) -> Report {
    run_and_add(seed, narration, Profile::bereave)
}

/// One seed in which servers are lost for good, and an operator follows the runbook.
#[must_use]
pub fn run_with_deaths(seed: u64, narration: Narration) -> Report {
    let mut rng = Rng::new(seed);
    let mut profile = Profile::draw(&mut rng);
    profile.prepare_deaths(&mut rng);
    let mut transactions = transactions_of(seed);
    if transactions.chance(TRANSACTIONS_PM) && profile.spec.kind == TableKind::Durable {
        profile.add_transactions(&mut transactions);
    }
    report(seed, narration, World::new(rng, profile), World::run_with_deaths)
}

fn run_and_add(seed: u64, narration: Narration, add: impl FnOnce(&mut Profile)) -> Report {
    // Draws of their own: what other seeds do does not change with them.
    let is_in_memory = Rng::new(!seed).chance(MEMORY_PM);
    let mut backups = backups_of(seed);
    let has_backups = backups.chance(BACKUPS_PM);
    let mut merges = Rng::new(seed.rotate_left(16));
    let mut rooms = rooms_of(seed);
    let has_rooms = rooms.chance(ROOMS_PM);
    let is_bereft = rooms.chance(BEREFT_PM);
    let has_older_meta = Rng::new((!seed).rotate_left(16)).chance(OLDER_META_PM);
    let loses_masters = Rng::new((!seed).rotate_left(32)).chance(LOST_MASTERS_PM);
    let has_scrubs = Rng::new((!seed).rotate_left(48)).chance(SCRUBS_PM);
    let resumes = Rng::new((!seed).rotate_left(8)).chance(RESUMES_PM);
    let mut clocks = Rng::new(seed.rotate_left(24));
    run_in(seed, narration, |profile| {
        if clocks.chance(ODD_CLOCK_PM) {
            profile.set_odd_clock(&mut clocks);
        }
        if Rng::new((!seed).rotate_left(24)).chance(PACKS_PM) {
            profile.pack_writes();
        }
        if has_older_meta {
            profile.older_meta_us = Some((SECOND_US, 4 * SECOND_US));
        }
        if profile.repairs && merges.chance(MERGES_PM) {
            profile.merge_us = Some((100_000, 400_000 << merges.below(3)));
        }
        if is_in_memory {
            profile.keep_in_memory();
        }
        if has_backups {
            profile.backups = Some(BackupFaults::draw(backups));
        }
        if has_rooms {
            profile.rooms = Some(RoomFaults::draw(rooms));
        }
        if has_rooms && is_bereft {
            profile.bereave();
        }
        if loses_masters && !is_in_memory && !has_backups && !has_rooms {
            profile.lose_masters();
        }
        // Such a server trusts its own wall clock.
        if resumes && profile.odd_clock.is_none() && profile.wall_jump_us.is_none() {
            profile.resumes_after_us = Some((1_000, 300_000));
        }
        profile.scrubs = has_scrubs && profile.repairs;
        if profile.repairs && Rng::new(seed.rotate_left(8)).chance(RECONFIGURES_PM) {
            profile.reconfigure_us = Some((200_000, 2 * SECOND_US));
        }
        add(profile);
    })
}

/// Runs one seed in the world that suits a seeded bug, whether it is seeded or not: without it
/// the same world must be without a violation.
#[cfg(feature = "mutations")]
#[must_use]
pub fn run_suited(seed: u64, narration: Narration, mutation: Mutation) -> Report {
    if mutation == Mutation::DeadServerReturns {
        return run_with_deaths(seed, narration);
    }
    if let Mutation::Transaction(bug) = mutation {
        return run_in(seed, narration, |profile| profile.suit_transactions(bug, &mut transactions_of(seed)));
    }
    if let Some(scenario) = Scenario::showing(mutation) {
        return report(seed, narration, Directed::new(seed, scenario.suit), |cluster| {
            scenario.run_in(cluster)
        });
    }
    run_in(seed, narration, |profile| profile.suit(mutation, (backups_of(seed), rooms_of(seed))))
}

/// What decides about the backups of a seed.
fn backups_of(seed: u64) -> Rng {
    Rng::new(seed.rotate_left(32))
}

/// What decides about the rooms of a seed.
fn rooms_of(seed: u64) -> Rng {
    Rng::new(seed.rotate_left(48))
}

/// What decides about the transactions of a seed.
fn transactions_of(seed: u64) -> Rng {
    Rng::new(seed.rotate_left(40))
}

fn run_in(seed: u64, narration: Narration, suit: impl FnOnce(&mut Profile)) -> Report {
    let mut rng = Rng::new(seed);
    let mut profile = Profile::draw(&mut rng);
    suit(&mut profile);
    report(seed, narration, World::new(rng, profile), World::run)
}

/// Lets things happen in a world, and reports the outcome. A panic anywhere in it is a violation.
fn report<W: AsMut<World>>(
    seed: u64,
    narration: Narration,
    mut place: W,
    play: impl FnOnce(&mut W) -> Result<(), Violation>,
) -> Report {
    if narration == Narration::Told {
        place.as_mut().env.log = Some(Vec::new());
    }
    let violation = match catch_unwind(AssertUnwindSafe(|| play(&mut place))) {
        Ok(outcome) => outcome.err(),
        Err(panic) => Some(Violation { invariant: "an assertion".into(), detail: message(&*panic) }),
    };
    let world = place.as_mut();
    Report {
        seed,
        trace: world.env.trace,
        events: world.events,
        operations: world.env.history.operations.len(),
        transactions: world
            .env
            .history
            .transactions
            .values()
            .filter_map(oracle::Submitted::committed_us)
            .count(),
        backups: world.env.history.backups.len(),
        heard: world.env.published.heard.len(),
        losses: world.env.watch.oracle.losses_of_all(),
        wishes: world.meta.wishes(),
        violation,
        log: world.env.log.take().unwrap_or_default(),
    }
}

fn message(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("a panic without words").to_string()
}
