//! Random walks through the world. `REPLICA_SEEDS` says how many, and `REPLICA_SEED` traces one.

use super::drafts;
use super::world::{Checked, World};
use crate::bug::{Bug, SEEDED};
use crate::protocol::{Base, Blob, Op};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

const STEPS: usize = 60;

/// The counter has a digit for each.
const WRITES_MAX: usize = 15;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Step {
    Write,
    Hello,
    Push,
    ReadReceipt,
    RunPush,
    MakeUpdate,
    TakeUpdate,
    Replicate,
    Sync,
    WriteOfOthers,
    Failover,
    Restore,
    Purge,
    LoseReceipts,
    CopyDirectory,
    ForgetHistory,
    Decide,
}

fn only_seed() -> Option<u64> {
    std::env::var("REPLICA_SEED").ok()?.parse().ok()
}

fn seeds(default: u64) -> std::ops::Range<u64> {
    let count = std::env::var("REPLICA_SEEDS").map_or(default, |seeds| seeds.parse().unwrap());
    only_seed().map_or(0..count, |seed| seed..seed + 1)
}

fn walk(seed: u64) -> Checked {
    use Step::*;
    let (mut world, mut dice, mut writes) = (World::new(), SmallRng::seed_from_u64(seed), 0);
    let mut steps = [Write, Hello, Push, ReadReceipt, RunPush, MakeUpdate, TakeUpdate].repeat(3);
    steps.extend([Replicate, Sync]);
    // Most faults excuse an invariant, so each walk has only some of them.
    let faults = [
        WriteOfOthers,
        WriteOfOthers,
        WriteOfOthers,
        Failover,
        Restore,
        Purge,
        LoseReceipts,
        CopyDirectory,
        ForgetHistory,
    ];
    steps.extend(faults.into_iter().filter(|_| dice.random_bool(0.5)));
    // With these faults, a write that is kept can also take effect in its first form.
    if !steps.contains(&Restore) && !steps.contains(&CopyDirectory) {
        steps.extend([Decide, Decide, Sync, Sync]);
    }
    for _ in 0..STEPS {
        let step = *steps.choose(&mut dice).unwrap();
        writes += usize::from(step == Write);
        if step != Write || writes <= WRITES_MAX {
            take(&mut world, step, &mut dice)?;
            if only_seed().is_some() {
                println!("{step:?}: {}", world.describe());
            }
            world.check()?;
        }
    }
    world.heal()
}

fn take(world: &mut World, step: Step, dice: &mut SmallRng) -> Checked {
    let (replica, key) = (dice.random_range(0..world.replicas.len()), *["a", "a", "b"].choose(dice).unwrap());
    let (is_rare, is_late) = (dice.random_bool(0.3), dice.random_bool(0.5));
    let mut pick = |count: usize| {
        count.checked_sub(1).map(|last| if is_late { dice.random_range(0..=last) } else { last })
    };
    let table = &mut world.table;
    match step {
        Step::Write if is_rare && Bug::PushBeforeSync.is_seeded() => world.write_unsynced(replica),
        Step::Write => world.write(replica, dice.random_bool(0.7).then_some(key), is_rare),
        Step::Hello => world.hello(replica),
        Step::Push => _ = world.push(replica, is_rare.into()),
        Step::ReadReceipt => _ = pick(world.pushes.len()).map(|push| world.read_receipt(push)),
        Step::RunPush => pick(world.working.len()).map_or(Ok(()), |job| world.run_push(job, is_rare))?,
        Step::MakeUpdate => world.make_update(replica),
        Step::TakeUpdate => {
            if let Some(update) = pick(world.updates.len()) {
                world.take_update(
                    replica,
                    update,
                    if is_rare { dice.random_range(1..3) } else { usize::MAX },
                );
            }
        }
        Step::Replicate => table.safe = dice.random_range(table.safe..=table.log.len()),
        Step::Sync => world.sync(replica)?,
        Step::WriteOfOthers => {
            let (mut version, key, base) = (table.draft(), Blob(key.into()), Base::Any);
            version.apply(&if is_late {
                Op::Delete { key, base }
            } else {
                Op::Set { key, value: Blob("x".into()), base }
            });
            table.commit(version);
        }
        Step::Failover => table.truncate(table.safe),
        Step::Restore => {
            table.truncate(dice.random_range(1..=table.safe));
            table.is_snapshot = !std::mem::replace(&mut world.went_back, true) && is_late;
            table.started = table.draft().ts;
        }
        Step::ForgetHistory => world.forget_history(replica),
        Step::Decide => world.decide(),
        Step::Purge => table.floor = table.newest_safe().ts,
        Step::LoseReceipts => {
            let mut version = table.draft();
            version.receipts.clear();
            table.commit(version);
            world.lost_receipts = true;
        }
        // Copies of a replica without an id cannot notice each other.
        Step::CopyDirectory if world.replicas.len() > 1 || world.position(0).id.is_none() => {}
        Step::CopyDirectory => world.copy_directory(),
    }
    Ok(())
}

/// A trace that walks rarely find: after a restore, a copy writes past a write that both have.
fn copied_and_restored() -> Checked {
    let mut world = World::new();
    (0..3).for_each(|_| world.write(0, None, false));
    world.sync(0)?;
    world.write(0, None, false);
    world.table.truncate(2);
    world.went_back = true;
    world.copy_directory();
    (0..2).try_for_each(|_| world.sync(1))?;
    world.write(1, None, false);
    world.sync(1)?;
    world.heal()
}

/// The table goes back to a disk snapshot, and only the receipt shows it.
fn unnoticed_snapshot() -> Checked {
    let mut world = World::new();
    world.write(0, Some("a"), false);
    world.sync(0)?;
    world.table.truncate(2);
    (world.went_back, world.table.is_snapshot) = (true, true);
    world.heal()
}

/// A saved row is deleted while a first sync is interrupted. The watch has a gap up to `floor`.
fn changed_while_loading(floor: u64) -> Checked {
    let (mut world, key) = (World::new(), Blob("a".into()));
    world.hello(0);
    for op in [
        Op::Set { key: key.clone(), value: key.clone(), base: Base::Any },
        Op::Delete { key, base: Base::Any },
    ] {
        let mut version = world.table.draft();
        version.apply(&op);
        world.table.commit(version);
        world.table.replicate();
        world.make_update(0);
    }
    world.take_update(0, 0, 1);
    world.table.floor = floor;
    world.heal()
}

fn traces() -> Checked {
    copied_and_restored()?;
    unnoticed_snapshot()?;
    [0, 3].into_iter().try_for_each(changed_while_loading)
}

#[test]
fn the_invariants_hold() {
    assert_eq!(traces(), Ok(()));
    for seed in seeds(ebla_tiers::size(60, 300)) {
        assert_eq!(walk(seed), Ok(()), "REPLICA_SEED={seed}");
    }
}

#[test]
fn offline_edits_of_the_same_rows_keep_the_invariants() {
    for seed in seeds(ebla_tiers::size(25, 100)) {
        assert_eq!(drafts::walk(seed), Ok(()), "REPLICA_SEED={seed}");
    }
}

#[test]
fn each_seeded_bug_of_such_edits_breaks_an_invariant() {
    use Bug::*;
    for bug in [ConflictPerWrite, FirstDraftKept, AgreementConflicts, PartialAgreement, ChecksumOfLength] {
        SEEDED.set(Some(bug));
        assert!((0..200).any(|seed| drafts::walk(seed).is_err()), "{bug:?} was not found");
    }
}

#[test]
fn each_seeded_bug_breaks_an_invariant() {
    use Bug::*;
    for bug in [
        ReceiptApart,
        ReceiptUnconditional,
        PushBeforeSync,
        NumbersOnly,
        BlindWrite,
        RefusalLeavesReceipt,
        RefusalForgotten,
        SettleOnAck,
        FeedShowsUnsafe,
        UpdateInParts,
        StaleUpdate,
        ReplicaPicksId,
        WelcomeBeforeSafe,
        NewIdWhenBehind,
        Renumbered,
        MissingReceiptIsZero,
        ResyncByTime,
        ResyncByKeys,
        LostForgotten,
        HistoryTrusted,
        KeepOverUnseen,
        WentBackWithoutResync,
        RestartTrusted,
        ResumeSkipsChanges,
        ResumeOverGap,
        StaleResume,
    ] {
        SEEDED.set(Some(bug));
        // The first three find the rarest bugs.
        let seeds = [138, 345, 405].into_iter().chain(0..2_000);
        let broken =
            std::iter::once(traces()).chain(seeds.map(walk)).enumerate().find(|(_, end)| end.is_err());
        println!("{bug:?}: {broken:?}");
        assert!(broken.is_some(), "{bug:?} was not found");
    }
}
