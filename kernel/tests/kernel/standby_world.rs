//! A source and a standby under one seed, which change roles. The metadata and the rules of a round are the real core.
//!
//! | Invariant | What holds |
//! |---|---|
//! | restore | Every timestamp outside of a gap has the tables, definitions and rows that the source had. |
//! | chain, gap | Each manifest follows the last one. Only a loss or a released hold makes a round a gap. |
//! | standby | A standby equals its source at `applied_ts`, with its definitions. |
//! | switchover | A timeline that has ended has every acknowledged write. |
//! | successor | At most one cluster leaves a timeline without `--force`. |
//! | promotion | A promoted cluster has exactly the state of the fork. |
//! | rejoin | A cluster that rejoins keeps no rows, and its lost writes can be restored. |
//! | snapshot, progress | The state survives a snapshot. When the faults stop, the standby catches up. |
//!
//! | File | What it holds |
//! |---|---|
//! | `world.rs` | the choice of events, the operator, and healing |
//! | `cluster.rs`, `log.rs` | servers and the events of their tablets; one tablet |
//! | `ddl.rs` | tables that are created, changed, migrated and dropped |
//! | `masters.rs` | the steps of a source and of a standby |
//! | `scenarios.rs` | orders of events that random seeds rarely give |
//! | `target.rs` | timelines, restores, and the oracle |
//!
//! It leaves out backups and restore jobs, merges, expiry, staging, encryption, tables in memory and `--accept-loss`.
//! With the feature `mutations` every `ArchiveBug` must be found. `tablet_scripts.rs` finds those of the tablet core.

mod cluster;
mod ddl;
mod log;
mod masters;
mod scenarios;
mod target;
mod world;

use crate::seeds::number;
use cluster::Cluster;
use ebla_kernel::backup::round::Coverage;
use ebla_kernel::entry::{Entry, EntryError, LogEnd, Payload, Replayed};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{Attempt, Epoch, JobId};
use ebla_kernel::meta::{
    ClusterVersion, Command, JobKind, NewTable, NewTablet, Origin, Rejection, RestoreStep, RestoreWish,
    SourceStep, TableSpec, Tablet, Wish,
};
use ebla_kernel::range::KeyRange;
use ebla_tiers::size;
use std::collections::{BTreeMap, BTreeSet};
use target::Target;
use world::World;

#[test]
fn restores_and_standbys_equal_their_source() {
    let (seeds, mut counts) = (number("STANDBY_SEEDS").unwrap_or(size(100, 3_000)), BTreeMap::new());
    for seed in 1..=seeds {
        for (event, count) in
            World::new(seed).run().unwrap_or_else(|violation| panic!("seed {seed}: {violation}"))
        {
            *counts.entry(event).or_insert(0) += count;
        }
    }
    println!("{counts:?}");
    for event in
        ["batches", "gaps", "missing rounds", "switchovers", "switches", "forced promotions", "rejoins"]
    {
        assert!(counts.get(event).copied().unwrap_or(0) >= seeds / 25, "few {event}: {counts:?}");
    }
}

/// A source with one table, which no round has yet, and its tablet.
fn new_source() -> (Cluster, Target, Tablet) {
    let World { here: mut source, mut target, .. } = World::new(1);
    while source.user_tables().next().is_none() {
        source.change_tables(target.line("t0"));
    }
    let tablet = source.state.tablets().next().unwrap().clone();
    (source, target, tablet)
}

/// Leaders export a new table from any floor up to T, so they do not notice that its earlier moments are gone.
#[test]
fn a_released_hold_makes_the_first_round_of_a_table_a_gap() {
    for is_open in [false, true] {
        let (mut source, mut target, tablet) = new_source();
        let leader = tablet.leader.unwrap().server;
        source.hear(leader);
        for _ in 0..10 {
            source.write(&tablet, 0);
        }
        source.replicate(&tablet, Some(target.line("t0")));
        source.now_ms += 1_000;
        if is_open {
            source.lead(&mut target).unwrap();
        }
        assert!(source.change_source(SourceStep::Release));
        source.hear(leader);
        source.collect_garbage(&tablet, leader);
        let line = target.line("t0");
        line.excused.insert(line.began);
        while target.line("t0").rounds.is_empty() {
            assert_eq!(source.lead(&mut target), Ok(()), "open at the release: {is_open}");
        }
        assert_eq!(target.counts.get("gaps"), Some(&1));
    }
}

#[test]
fn rounds_leave_a_stalled_table_out_and_export_it_in_full_when_it_returns() {
    let (mut source, _, tablet) = new_source();
    source.propose(Command::Finalize { version: ClusterVersion::SIXTH });
    let (id, only) = (tablet.table, BTreeSet::from([tablet.table]));
    let mut round_after = |step| {
        source.now_ms += 1_000;
        assert!(source.change_source(step) && source.change_source(SourceStep::Open));
        let ts = source.state.archive().timeline.as_ref().unwrap().opened;
        let exported = source.state.round_tables();
        assert!(source.change_source(SourceStep::Commit { ts, files: Vec::new(), is_quiet: true }));
        let decoded = ebla_kernel::meta::decode_snapshot(&ebla_kernel::meta::encode_snapshot(&source.state));
        let round = decoded.unwrap().archive().unsent.clone().unwrap();
        assert!(source.change_source(SourceStep::Stored { ts }));
        assert_eq!(exported.contains(&id), !round.stalled.contains_key(&id));
        round
    };
    let [stall, resume] = [only.clone(), BTreeSet::new()].map(|tables| SourceStep::Stall { tables });
    // No round has its rows yet, so it does not appear either.
    let round = round_after(stall.clone());
    assert!(round.changes.is_empty() && round.full.is_empty() && round.stalled.contains_key(&id));
    let round = round_after(resume.clone());
    assert_eq!((round.changes.len(), &round.full, round.stalled.len(), round.gaps.len()), (1, &only, 0, 0));
    // Leaders check what a released hold has cost, so it causes no full export by itself.
    let released = round_after(SourceStep::Release);
    assert!(released.full.is_empty() && released.gaps.is_empty());
    assert_eq!(round_after(stall).stalled[&id].since, released.ts);
    // A switchover would lose its writes.
    let round = round_after(SourceStep::Demote(ebla_kernel::meta::Demotion::default()));
    assert_eq!((round.end, round.stalled[&id].since), (None, released.ts));
    let round = round_after(resume);
    assert!(round.end.is_some() && round.full == only);
}

/// Whether a demotion ends the timeline although its round leaves a table out.
fn ends_without_a_table() -> bool {
    let (mut source, _, tablet) = new_source();
    source.propose(Command::Finalize { version: ClusterVersion::SIXTH });
    let stall = SourceStep::Stall { tables: BTreeSet::from([tablet.table]) };
    for step in [stall, SourceStep::Demote(ebla_kernel::meta::Demotion::default()), SourceStep::Open] {
        source.now_ms += 1_000;
        assert!(source.change_source(step));
    }
    let ts = source.state.archive().timeline.as_ref().unwrap().opened;
    assert!(source.change_source(SourceStep::Commit { ts, files: Vec::new(), is_quiet: true }));
    source.state.archive().unsent.as_ref().unwrap().end.is_some()
}

#[test]
fn a_round_that_lacks_a_new_table_is_not_the_last() {
    assert!(!ends_without_a_table());
}

#[test]
fn a_restore_to_a_moment_falls_back_only_before_its_tables_exist() {
    let (mut source, _, tablet) = new_source();
    source.propose(Command::Finalize { version: ClusterVersion::SIXTH });
    let (url, replicas, rate_bytes, by) = Default::default();
    let (backup, tables) = ("new".to_owned(), vec![(tablet.table, "restored".to_owned())]);
    let wish = Box::new(RestoreWish { backup, url, ts: Hlc(1), tables, replicas, rate_bytes, by });
    let wish = Wish::RestoreMoment(wish, "t0".to_owned());
    source.propose(Command::StartJob { wish, origin: Origin::Operator, time_ms: 1 });
    let job = *source.state.archive().restores.keys().next().unwrap();
    let attempt = source.state.job(job).unwrap().attempt;
    let mut base_after = |step| {
        source.propose(Command::ChangeRestore { job, attempt, step });
        let JobKind::Restore(restore) = &source.state.job(job).unwrap().kind else { panic!("no restore") };
        restore.wish.backup.clone()
    };
    let fall_back = |backup: &str| RestoreStep::FallBack { backup: backup.to_owned() };
    assert_eq!(base_after(fall_back("old")), "old");
    let tablets = vec![NewTablet { range: KeyRange::all(), servers: vec![tablet.leader.unwrap().server] }];
    let table = NewTable { spec: TableSpec::default().with_replicas(1), tablets };
    base_after(RestoreStep::create(vec![table], vec![Vec::new()]));
    assert_eq!(base_after(fall_back("older")), "old");
}

#[test]
fn version_5_refuses_to_stall_and_to_fall_back() {
    let step = RestoreStep::FallBack { backup: String::new() };
    for command in [
        Command::ChangeSource { step: Box::new(SourceStep::Stall { tables: BTreeSet::new() }), time_ms: 1 },
        Command::ChangeRestore { job: JobId(1), attempt: Attempt(1), step },
    ] {
        let encode = |version| command.encode_for(version);
        assert_eq!(encode(ClusterVersion::FIFTH), Err(Rejection::NeedsVersion(ClusterVersion::SIXTH)));
        let bytes = encode(ClusterVersion::SIXTH).unwrap();
        assert_eq!((bytes[0], Command::decode(&bytes)), (17, Ok(command)));
    }
}

/// Whether an answer covers its keys although the epoch has changed since the order.
///
/// No restore shows that in the world. The order follows `Open`, so every later leader starts above the round anyway.
fn deposed_leader_counts() -> bool {
    let (mut source, _, tablet) = new_source();
    let mut coverage = Coverage::new([tablet.table]);
    let (_, orders) = coverage.plan(&source.state).pop_first().unwrap();
    source.depose(&tablet);
    coverage.answered(&source.state, &orders, &BTreeSet::new());
    coverage.missing().is_none()
}

#[test]
fn the_answer_of_a_deposed_leader_covers_nothing() {
    assert!(!deposed_leader_counts());
}

#[test]
fn an_apply_entry_has_format_5_and_a_timestamp_for_each_change() {
    let apply = |stamps| {
        let replayed = Replayed { complete: Hlc(4), changes: vec![log::change((0, Hlc(3), 7))], stamps };
        LogEnd::default().follow(Epoch(1), Hlc(5), Payload::Apply(replayed))
    };
    let entry = apply(vec![Hlc(3)]);
    assert_eq!((entry.encode()[0], Entry::decode(&entry.encode())), (5, Ok(entry)));
    assert!(matches!(Entry::decode(&apply(Vec::new()).encode()), Err(EntryError::Malformed(_))));
}

#[cfg(feature = "mutations")]
#[test]
fn every_seeded_bug_is_found() {
    use ebla_kernel::backup::bug::ArchiveBug as Bug;
    use ebla_kernel::mutation::{Mutation, seed_bug};
    let mut missed: Vec<&Bug> = Vec::new();
    for bug in Bug::ALL {
        let invariant = match (bug, bug.rule()) {
            (Bug::AppliedBeforeSafe | Bug::CutRemovesVersions, _) => continue,
            (_, "y4") => "chain",
            (_, "y6") => "gap",
            (_, "y8" | "y9" | "y10") => "standby",
            (Bug::AnyStandbyPromotes, _) => "successor",
            (Bug::SharedTimeline, _) | (_, "y11" | "y14") => "switchover",
            (Bug::HalfRoundStays, _) => "promotion",
            (_, "y13") => "rejoin",
            _ => "restore",
        };
        seed_bug(Some(Mutation::Archive(*bug)));
        let breaks = |checked: target::Checked| checked.is_err_and(|it| it.starts_with(invariant));
        let scripted = |scenario: fn() -> target::Checked| breaks(scenario()).then_some(0);
        let found = match bug {
            Bug::StaleLeaderCounts => deposed_leader_counts().then_some(0),
            Bug::LastRoundLacksTable => ends_without_a_table().then_some(0),
            Bug::DraftsLeftOut => scripted(scenarios::a_leader_misses_the_publication_of_a_draft),
            Bug::FloorUnchecked => scripted(scenarios::garbage_is_collected_during_a_round),
            Bug::EarlierDemotionCounts => scripted(scenarios::a_leader_knows_only_an_earlier_demotion),
            Bug::ClockBelowFork => scripted(scenarios::a_promoted_leader_has_a_slow_clock),
            Bug::SharedTimeline => scripted(scenarios::a_demotion_is_taken_back_after_its_last_round),
            _ => (1..=2_000).find(|seed| breaks(World::new(*seed).run().map(drop))),
        };
        seed_bug(None);
        println!("{bug:?}, which breaks {} ({invariant}): {found:?}", bug.rule());
        missed.extend(found.is_none().then_some(bug));
    }
    assert!(missed.is_empty(), "{missed:?} were not found");
}
