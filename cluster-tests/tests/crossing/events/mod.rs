//! The events. Each one finds a healthy cluster and leaves one, so any event can follow any other.
//!
//! | File | Events |
//! |---|---|
//! | `clients.rs` | a lost answer, a token for another prefix |
//! | `servers.rs` | a failover, wrong clocks, splits with moves and merges, a start without masters |
//! | `disks.rs` | a full disk, damaged files, files that went back |
//! | `recovery.rs` | restores, an unclean election, export and load |
//! | `identity.rs` | a rename, a rewrite, a drop with its undrop |
//! | `timelines.rs` | a restore to a moment, a standby, a switchover |
//! | `upgrade.rs` | a rolling upgrade. It starts with the previous release, so it follows no other event |

mod clients;
mod disks;
mod identity;
mod recovery;
mod servers;
mod timelines;
mod upgrade;

pub use clients::{retry, token};
pub use disks::{damage, full_disk, rollback};
pub use identity::{rename, rewrite, undrop};
pub use recovery::{export, restore, unclean};
pub use servers::{clocks, failover, no_masters, reshard};
pub use timelines::{moment, standby, switchover};
pub use upgrade::upgrade;

use crate::shell::{Refusal, ebla};
use crate::subject::Subject;
use crate::world::World;
use anyhow::{Result, ensure};
use std::mem;
use std::time::Duration;

/// Takes a step that the cluster may refuse, without a long wait. Only a wrong answer is an error.
fn is_refused(subject: &mut Subject, step: impl FnOnce(&mut Subject) -> Result<()>) -> Result<bool> {
    let timeout = mem::replace(&mut subject.table.shell.timeout, Duration::from_secs(1));
    let outcome = step(subject);
    subject.table.shell.timeout = timeout;
    if Refusal::of(&outcome).is_some() { Ok(true) } else { outcome.map(|()| false) }
}

fn expect_no_answer(subject: &mut Subject) -> Result<()> {
    ensure!(is_refused(subject, |subject| subject.compare(""))?, "it answers, unlike its cell in the matrix");
    Ok(())
}

/// Tells the clients how many copies they can count on.
fn expect_copies(world: &mut World, copies: usize) -> Result<()> {
    world.each(&format!("count on {copies} copies"), |subject| {
        subject.table.copies = copies;
        Ok(())
    })
}

/// Changes the number of copies of every table.
fn set_copies(world: &mut World, copies: usize) -> Result<()> {
    world.each(&format!("set --replicas {copies}"), |Subject { table, .. }| {
        table.copies = copies;
        ebla!(table, "table set {table} --replicas {copies}").map(drop)
    })?;
    world.rig.settle()
}
