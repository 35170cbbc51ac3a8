//! A seeded search over what operators do with backups and standbys, on real processes with a faulty bucket.
//!
//! Two clusters share a bucket. Each step is one procedure of the manual. Meanwhile the bucket may be slow or lie, and
//! between steps it may lose or damage an object. The search uses only commands, so `EBLA_BIN` can name an earlier release.
//!
//! - A write that the target could restore stays restorable, unless a fault has destroyed it there.
//!   A prune deletes no complete backup.
//! - No command destroys the last copy of an acknowledged write.
//! - A restore without options has the newest restorable write, or says where that is.
//!
//! The first two have one exception: a command has named the loss, and the operator has confirmed it.
//!
//! | File | What it holds |
//! |---|---|
//! | `actions.rs` | the procedures, and when an operator would run each |
//! | `audit.rs` | which writes must exist, and a third cluster that looks for them |
//! | `site.rs` | one cluster |
//! | `target.rs` | the bucket, its faults, and the backup keys |

mod actions;
mod audit;
mod site;
mod target;

use actions::Operator;
use anyhow::{Context as _, Result, ensure};

/// The steps of one seed. A failover, its rejoin and the steps between them fit several times.
const STEPS: u32 = 24;

/// Runs each seed, and prints its steps.
///
/// # Errors
/// When a seed has broken an invariant. The other seeds still run.
pub fn search(seeds: &[u64]) -> Result<()> {
    let mut failed = Vec::new();
    for &seed in seeds {
        println!("seed {seed}");
        if let Err(error) = run(seed) {
            println!("FAILED seed {seed}: {error:#}\n  again: make operators SEED={seed} ROUNDS=1");
            failed.push(seed);
        }
    }
    ensure!(failed.is_empty(), "{} of {} seeds failed: {failed:?}", failed.len(), seeds.len());
    println!("{} seeds passed", seeds.len());
    Ok(())
}

fn run(seed: u64) -> Result<()> {
    let mut operator = Operator::start(seed)?;
    (1..=STEPS).try_for_each(|step| operator.step().with_context(|| format!("step {step}")))
}
