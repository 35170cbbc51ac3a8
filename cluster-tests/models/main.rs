//! `models`: small models of the protocol, in which every order of events is tried.
//! `docs/internals/testing.md` says what they show.
//!
//! Ends with an error when the full rules break, or when leaving one out goes unnoticed.
//!
//! | File | What it holds |
//! |---|---|
//! | `replication.rs` | three copies of one log, from the append to the next election |
//! | `reads.rs` | one leader, its clock, and reads at timestamps |
//! | `lease.rs` | promises between servers, changes of the in-sync set, and elections |
//! | `journal/` | tables whose every copy takes writes |
//! | `explore.rs` | tries all orders of events, or walks at random |
//!
//! `models journals STEPS SEED` takes that many random steps in the model of journals alone.

mod explore;
mod journal;
mod lease;
mod reads;
mod replication;

use explore::{Explored, Model, breadth_first, walk};
use journal::Journals;
use journal::rules::{Ended, RULES, Without};
use lease::Leases;
use reads::Reads;
use replication::{Bounds, Replication};
use std::process::ExitCode;

/// States of one exploration: a few seconds.
const STATES_MAX: usize = 300_000;

/// Steps of one set of walks, and of one walk.
const WALK_STEPS: usize = 1_000_000;
const WALK_LENGTH: usize = 120;

/// States of one exploration of journals, and steps of their walks. Each is looked at from the end, too, so
/// they take longer.
const JOURNAL_STATES_MAX: usize = 40_000;
const JOURNAL_STEPS: usize = 100_000;

fn main() -> ExitCode {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let verbose = words.iter().any(|word| word == "--traces");
    let holds = match words.as_slice() {
        [word, steps, seed] if word == "journals" => match (steps.parse::<usize>(), seed.parse::<u64>()) {
            (Ok(steps), Ok(seed)) => journals_walk(steps, seed),
            _ => {
                eprintln!("usage: models journals STEPS SEED, two numbers");
                return ExitCode::from(2);
            }
        },
        _ => {
            let all = [
                reads_hold(verbose),
                replication_holds(verbose),
                removals_show(verbose),
                leases_hold(verbose),
                journals_hold(verbose),
                rules_of_journals_show(verbose),
            ];
            all.into_iter().all(|holds| holds)
        }
    };
    if holds { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn reads_hold(verbose: bool) -> bool {
    use reads::Without::{
        BoundAboveReads, ClockAboveLog, ClockBound, InFlight, Nothing, ReadFloor, RisingLog,
    };
    let full = breadth_first(&Reads { without: Nothing }, STATES_MAX);
    let mut holds = tell("reads, all rules", &full, Expected::Nothing, verbose);
    for without in [ReadFloor, ClockBound, RisingLog, InFlight, BoundAboveReads, ClockAboveLog] {
        let found = breadth_first(&Reads { without }, STATES_MAX);
        holds &= tell(&format!("reads without {without:?}"), &found, Expected::Violation, verbose);
    }
    holds
}

/// The full rules: in several small worlds breadth first, in a larger one by walks.
fn replication_holds(verbose: bool) -> bool {
    let without = replication::Without::Nothing;
    let small = |epochs, ops, reverts, crashes| Bounds { epochs, ops, reverts, crashes };
    let worlds =
        [small(1, 2, 1, 0), small(1, 2, 1, 1), small(2, 1, 1, 0), small(2, 2, 1, 1), small(3, 1, 1, 1)];
    let mut holds = true;
    for bounds in worlds {
        let full = breadth_first(&Replication { bounds, without }, STATES_MAX);
        holds &= tell(&format!("replication {}", brief(bounds)), &full, Expected::Nothing, verbose);
    }
    let bounds = small(4, 3, 2, 2);
    let full = walk(&Replication { bounds, without }, 1, WALK_LENGTH, WALK_STEPS);
    holds & tell(&format!("replication {}, walks", brief(bounds)), &full, Expected::Nothing, verbose)
}

/// Every rule is needed: without it something breaks, breadth first or on a walk.
fn removals_show(verbose: bool) -> bool {
    use replication::Without;
    // The world in which each shows itself soonest.
    let small = |epochs, ops, reverts, crashes| Bounds { epochs, ops, reverts, crashes };
    let rules = [
        (Without::WholeWatermarks, small(1, 1, 1, 0)),
        (Without::RowsWaitForQ, small(1, 1, 1, 0)),
        (Without::OwnDisk, small(2, 1, 0, 1)),
        (Without::QAroundReverts, small(1, 1, 1, 0)),
        (Without::RevertsAboveQ, small(1, 1, 1, 0)),
        (Without::RevertDecidedByQ, small(2, 1, 1, 0)),
        (Without::QOfOwnEpoch, small(3, 1, 1, 0)),
        (Without::DrainedFence, small(2, 1, 0, 0)),
        (Without::Quota, small(2, 1, 0, 0)),
        (Without::LastEpochWins, small(3, 1, 0, 0)),
    ];
    let mut holds = true;
    for (without, bounds) in rules {
        let model = Replication { bounds, without };
        let near = breadth_first(&model, STATES_MAX);
        let found = if near.violation.is_some() { near } else { far(&model) };
        holds &= tell(&format!("replication without {without:?}"), &found, Expected::Violation, verbose);
    }
    holds
}

/// Leases with all rules, then without each of them.
fn leases_hold(verbose: bool) -> bool {
    use lease::{Bounds, Without};
    let small =
        |epochs, crashes, changes, lost_disks| Bounds { epochs, crashes, changes, lost_disks, first: None };
    let mut holds = true;
    for bounds in [small(2, 0, 2, 0), small(2, 1, 1, 0), small(3, 0, 1, 0), small(2, 0, 1, 1)] {
        let Bounds { epochs, crashes, changes, lost_disks, first: _ } = bounds;
        let full = breadth_first(&Leases { bounds, without: Without::Nothing }, STATES_MAX);
        let name = format!("leases e{epochs} c{crashes} s{changes} d{lost_disks}");
        holds &= tell(&name, &full, Expected::Nothing, verbose);
    }
    let full = walk(&Leases { bounds: small(5, 3, 4, 1), without: Without::Nothing }, 1, 70, WALK_STEPS);
    holds &= tell("leases, walks", &full, Expected::Nothing, verbose);

    let near = small(2, 1, 1, 0);
    let after_a_lost_disk = Bounds { first: Some(0b111), ..small(2, 0, 1, 1) };
    let rules = [
        (Without::KnownSet, near),
        (Without::ProposedSet, near),
        (Without::PromiseBinds, near),
        (Without::Acknowledgement, near),
        (Without::Exceptions, near),
        (Without::WaitAfterStart, near),
        (Without::LeaderEndsFirst, near),
        (Without::PromiseOfNewCopy, after_a_lost_disk),
        (Without::OpenProposal, near),
    ];
    for (without, bounds) in rules {
        let found = breadth_first(&Leases { bounds, without }, STATES_MAX);
        holds &= tell(&format!("leases without {without:?}"), &found, Expected::Violation, verbose);
    }
    holds
}

/// Small worlds of journals breadth first, a larger one by walks.
fn journals_hold(verbose: bool) -> bool {
    let none = journal::Bounds { rows: 1, ops: 2, ..journal::Bounds::default() };
    let worlds = [
        ("failover, restart", journal::Bounds { failovers: 1, restarts: 1, ..none }),
        ("replaced copy, drop", journal::Bounds { replacements: 1, drops: 1, restarts: 1, ..none }),
        ("split, merge", journal::Bounds { rows: 2, ops: 1, splits: 1, merges: 1, ..none }),
        ("lost entries, expiry", journal::Bounds { losses: 1, expiries: 1, ..none }),
    ];
    let mut holds = true;
    for (name, bounds) in worlds {
        let full = breadth_first(&Journals { bounds, without: Without::Nothing }, JOURNAL_STATES_MAX);
        holds &= tell(&format!("journals, {name}"), &full, Expected::Nothing, verbose);
    }
    holds & journals_walk(JOURNAL_STEPS, 1)
}

/// Two worlds: entries that copies had applied are lost in one of them, in which there are fewer splits.
fn journals_walk(steps: usize, seed: u64) -> bool {
    let wide = journal::Bounds {
        rows: 3,
        ops: 10,
        failovers: 2,
        restarts: 2,
        replacements: 1,
        drops: 2,
        splits: 2,
        merges: 2,
        losses: 0,
        expiries: 1,
    };
    let lossy = journal::Bounds { rows: 2, splits: 1, merges: 1, losses: 1, ..wide };
    let mut holds = true;
    for (name, bounds) in [("wide", wide), ("lossy", lossy)] {
        let model = Journals { bounds, without: Without::Nothing };
        let full = journal::walk::walk(&model, seed, steps / 2);
        holds &= tell(&format!("journals, {name}, walks"), &full, Expected::Nothing, true);
    }
    holds
}

/// Every rule of journals is needed: a few steps break something without it, and nothing with it.
fn rules_of_journals_show(verbose: bool) -> bool {
    let mut holds = true;
    for rule in &RULES {
        let (with, without) = (rule.replay(Without::Nothing), rule.replay(rule.without));
        let is_right = matches!(without, Ended::Broken(_)) && !matches!(with, Ended::Broken(_));
        let mark = if is_right { "" } else { "  <- WRONG" };
        println!("{:<4} without {:?}: {without}{mark}", rule.id, rule.without);
        if verbose || !is_right {
            println!("    {}\n    with it: {with}", rule.steps);
        }
        holds &= is_right;
    }
    holds
}

fn far<M: Model>(model: &M) -> Explored {
    walk(model, 7, WALK_LENGTH, 4 * WALK_STEPS)
}

fn brief(bounds: Bounds) -> String {
    let Bounds { epochs, ops, reverts, crashes } = bounds;
    format!("e{epochs} o{ops} r{reverts} c{crashes}")
}

#[derive(PartialEq, Eq)]
enum Expected {
    Nothing,
    Violation,
}

/// One line, and whether it is the expected one.
fn tell(name: &str, explored: &Explored, expected: Expected, verbose: bool) -> bool {
    let Explored { states, depth, exhausted, violation } = explored;
    let seen = match violation {
        Some((why, trace)) => format!("{} steps: {why}", trace.len()),
        None if *exhausted => "no violation, exhausted".into(),
        None => "no violation".into(),
    };
    let is_right = violation.is_some() == (expected == Expected::Violation);
    let mark = if is_right { "" } else { "  <- WRONG" };
    println!("{name:<40} {states:>8} states, depth {depth:>3}: {seen}{mark}");
    if let Some((_, trace)) = violation.as_ref().filter(|_| verbose || !is_right) {
        trace.iter().for_each(|step| println!("    {step}"));
    }
    is_right
}
