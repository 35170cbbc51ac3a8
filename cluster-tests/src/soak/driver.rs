//! Paces a load, and counts its operations and failures. All loads share one thread and one client.

use crate::cli::Cli;
use anyhow::{Context as _, Result};
use ebla_client::{Batch, Client, Committed, Outcome, Row, Scan, WriteOptions};
use ebla_tiers::DEADLINE;
use futures::TryStreamExt as _;
use rand::{Rng as _, SeedableRng as _, rngs::SmallRng};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout, timeout_at};

/// What a load needs.
#[derive(Clone)]
pub struct Driver {
    pub name: &'static str,
    pub client: Client,
    pub cli: Cli,
    /// The address of the master.
    pub master: String,
    /// The address of the Redis port.
    pub redis: String,
    pub seed: u64,
    pub scale: f64,
    /// No step begins after this.
    pub end: Instant,
    pub tally: Rc<Tally>,
}

impl Driver {
    /// Takes `per_s` steps a second until the run ends, also after a failure. A step gets its number, and returns how many
    /// operations it made. Missed steps are skipped, so no burst follows a stall.
    pub async fn repeat(&self, per_s: f64, mut step: impl AsyncFnMut(usize) -> Result<usize>) {
        let period = Duration::from_secs_f64(1.0 / (per_s * self.scale));
        let due = self.end.duration_since(Instant::now()).div_duration_f64(period).ceil();
        let (mut ticks, mut number) = (interval(period), 0);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        while timeout_at(self.end, ticks.tick()).await.is_ok() && Instant::now() < self.end {
            match timeout(DEADLINE, step(number)).await.context("no answer").and_then(|done| done) {
                Ok(count) => self.tally.operations.set(self.tally.operations() + count as u64),
                Err(error) => self.tally.note(self.name, Err(error.context(format!("step {number}")))),
            }
            number += 1;
        }
        self.tally.steps.borrow_mut().push(format!("{} {number}/{due}", self.name));
    }

    pub fn random(&self) -> SmallRng {
        SmallRng::seed_from_u64(self.seed)
    }

    /// Commits a batch. A stall of the machine can revert a write, which is then repeated.
    pub async fn write(&self, table: &str, batch: Batch) -> Result<Committed> {
        loop {
            let outcome = self.client.write(table, batch.clone(), WriteOptions::default()).await?;
            if !matches!(outcome, Outcome::Reverted) {
                return Ok(outcome.committed()?);
            }
        }
    }

    pub async fn scan(&self, table: &str, scan: Scan) -> Result<Vec<Row>> {
        Ok(self.client.scan(table, scan)?.try_collect::<Vec<Row>>().await?)
    }
}

/// What all loads have done.
#[derive(Default)]
pub struct Tally {
    operations: Cell<u64>,
    steps: RefCell<Vec<String>>,
    /// The first failure of each load, and their number. Later ones often follow from the first.
    failures: RefCell<BTreeMap<&'static str, (String, u64)>>,
}

impl Tally {
    /// Counts a failure, and prints it if it is the load's first.
    pub fn note(&self, load: &'static str, result: Result<()>) {
        let Err(error) = result else { return };
        let first = || {
            println!("load {load} fails: {error:#}");
            (format!("{error:#}"), 0)
        };
        self.failures.borrow_mut().entry(load).or_insert_with(first).1 += 1;
    }

    pub fn operations(&self) -> u64 {
        self.operations.get()
    }

    /// How well each finished load has kept its rate.
    pub fn steps(&self) -> String {
        self.steps.borrow().join(", ")
    }

    pub fn failures(&self) -> Vec<String> {
        let failures = self.failures.borrow();
        failures.iter().map(|(load, (first, count))| format!("load {load}: {first} (1 of {count})")).collect()
    }
}

/// Keys sort as their numbers do.
pub fn key(number: usize) -> String {
    format!("{number:010}")
}

/// A value that does not compress.
pub fn noise(random: &mut SmallRng, bytes: usize) -> Vec<u8> {
    let mut value = vec![0; bytes];
    random.fill_bytes(&mut value);
    value
}
