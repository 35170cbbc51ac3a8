//! A seeded search for clusters that the allocator and the plan fail to put right.
//!
//! Each seed draws 3 to 1,000 servers with unequal zones, hosts and disks, and then outages, growth, full disks and days of
//! load. `world.rs` carries the decisions out. `oracle.rs` checks the result without the allocator's code.
//! `PLACEMENT_SEEDS` says how many seeds run, and `PLACEMENT_SEED` runs one alone.

mod oracle;
mod world;

use crate::allocator::bug::{Bug, SEEDED};
use crate::splitmix::SplitMix64;
use world::{Event, World};

/// The seeds of an ordinary run of the tests.
const SEEDS_DEFAULT: u64 = 12;

/// The first fault of a seed.
fn run(seed: u64) -> Result<(), String> {
    let mut random = SplitMix64(seed);
    let servers_max = match seed {
        _ if seed % 200 == 199 => 1_000,
        _ if seed % 20 == 19 => 100,
        _ => 14,
    };
    let mut world = World::new(SplitMix64(random.draw()), servers_max);
    world
        .settle()
        .and_then(|()| oracle::check_rules(&world))
        .map_err(|fault| format!("at first: {fault}"))?;
    for _ in 0..4 {
        let event = Event::ALL[(random.draw() % Event::ALL.len() as u64) as usize];
        let before = oracle::Ledger::new(&world);
        let result = world.suffer(event).and_then(|()| world.settle());
        let result =
            result.and_then(|()| oracle::check_rules(&world)).and_then(|()| before.check_cost(&world));
        result.map_err(|fault| format!("after {event:?}: {fault}"))?;
    }
    Ok(())
}

fn number(name: &str) -> Option<u64> {
    std::env::var_os(name)?.to_str()?.parse().ok()
}

#[test]
fn a_cluster_puts_itself_right_after_every_event() {
    let all = 0..number("PLACEMENT_SEEDS").unwrap_or(SEEDS_DEFAULT);
    let seeds = number("PLACEMENT_SEED").map_or(all, |seed| seed..seed + 1);
    let faults: Vec<String> = seeds
        .filter_map(|seed| Some(format!("PLACEMENT_SEED={seed}: {}", run(seed).err()?)))
        .take(20)
        .collect();
    assert!(faults.is_empty(), "{faults:#?}");
}

#[test]
fn the_bug_of_each_rule_is_found() {
    for (bug, symptom) in [
        (Bug::FullServerChosen, "cannot build"),
        (Bug::SpreadNeverRestored, "could be spread better"),
        (Bug::HostsIgnored, "spread"),
        (Bug::BalanceIgnoresSpread, "spread worse"),
        (Bug::FullServerKeepsCopies, "could leave the full"),
        (Bug::DisksCountAsEqual, "could be more even"),
    ] {
        SEEDED.set(Some(bug));
        let found = (0..190).find(|seed| run(*seed).is_err_and(|fault| fault.contains(symptom)));
        SEEDED.set(None);
        assert!(found.is_some(), "{bug:?} is not found");
    }
}
