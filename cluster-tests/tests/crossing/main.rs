//! Crosses every kind of data with every event, on real processes.
//!
//! A test starts one cluster with a table of each kind. It writes a seeded history to them, lets its events
//! happen in turn, and compares each table with a model. A kind that fails drops out and the others continue, so
//! the report names the first failed cell of every kind.
//!
//! | File | Holds |
//! |---|---|
//! | `matrix.rs` | what each kind must do in each event. Begin here |
//! | `kinds/` | the rows of the matrix: how to write, redefine and read each kind |
//! | `events/` | its columns |
//! | `model.rs` | writes, and what a table must hold after them |
//! | `table.rs`, `subject.rs` | one table, and the same beside its model |
//! | `world.rs` | one test: all subjects, and their failures |
//! | `rig.rs`, `relay.rs`, `shell.rs` | the processes, a proxy that loses answers, and the command line |
//! | `gateways.rs` | clients for S3, PostgreSQL and Bigtable |
//!
//! `SEED=7` chooses another history. `KINDS=files,view` and `EVENTS=retry` leave out the other kinds and events.

mod events;
mod gateways;
mod kinds;
mod matrix;
mod model;
mod relay;
mod rig;
mod shell;
mod subject;
mod table;
mod world;

use anyhow::{Context as _, Result};
use ebla_sim::rng::Rng;
use matrix::{EVENTS, KINDS};
use world::World;

/// The number in an environment variable, or 1.
fn setting(name: &str) -> Result<u64> {
    std::env::var(name).map_or(Ok(1), |text| text.parse()).with_context(|| format!("{name} must be a number"))
}

/// Whether an environment variable lists the name, or is unset.
fn is_chosen(variable: &str, name: &str) -> bool {
    std::env::var(variable).map_or(true, |names| names.contains(name))
}

#[test]
#[ignore = "takes long: `make pairs` runs it"]
fn random_pairs() -> Result<()> {
    let first = setting("SEED")?;
    for seed in first..first + setting("PAIRS")? {
        let mut rng = Rng::new(seed);
        let mut draw = || EVENTS[rng.index(EVENTS.len())];
        World::test(&[draw()], Some(draw()), seed)
            .with_context(|| format!("repeat it with `make pairs SEED={seed} PAIRS=1`"))?;
    }
    Ok(())
}

#[test]
#[ignore = "needs the previous release: `make upgrade-test` runs it"]
fn upgrade() -> Result<()> {
    World::test(&[matrix::UPGRADE], None, setting("SEED")?)
}

#[test]
fn the_manual_has_the_guarantees_of_every_kind() {
    let path = ebla_tiers::crate_dir().join("../docs/reference/consistency.md");
    let page = std::fs::read_to_string(path).unwrap();
    let section = page.split("\n## ").find(|section| section.starts_with("Guarantees")).unwrap_or_default();
    for kind in KINDS {
        let mut titles = section.lines().filter_map(|row| row.split('|').nth(1));
        assert!(titles.any(|title| title.contains(&kind.name())), "no row for {}", kind.name());
    }
}
