//! Events in which tables go back to an earlier state, or are created again.

use super::expect_copies;
use crate::matrix::Cell;
use crate::rig::{Rig, stop};
use crate::shell::{ebla, eventually, patiently, text};
use crate::subject::Subject;
use crate::world::{Snapshot, World};
use anyhow::Result;
use std::fs;

pub struct Backup {
    id: String,
    pub ts: String,
    /// What it must contain.
    pub models: Snapshot,
}

/// A restore returns the data and the definitions of its backup's timestamp.
pub fn restore(world: &mut World) -> Result<()> {
    let full = back_up(world, "")?;
    world.second_event()?;
    world.each("write after the full backup", Subject::advance)?;
    let incremental = back_up_changes(world, &full)?;
    world.each("change a definition", Subject::redefine)?;
    world.each("write after the backups", Subject::advance)?;
    let past = back_up(world, &format!("--at {}", incremental.ts))?;
    bring_back(world, "the incremental backup", &incremental)?;
    bring_back(world, "a full backup of the past", &Backup { models: incremental.models, ..past })
}

/// Two servers are lost, and the tablets continue from a copy that was behind. Every table goes back to that
/// copy's state, and the next backup has nothing of the lost history.
pub fn unclean(world: &mut World) -> Result<()> {
    let lost = [world.rig.server_id(1)?, world.rig.server_id(2)?];
    // A copy that has led has every write.
    world.rig.let_lead(0)?;
    let surviving = world.snapshot();
    stop(world.rig.server(0))?;
    expect_copies(world, 2)?;
    world.each("write what will be lost", Subject::advance)?;
    // The stopped server may have writes to the `crdt` table.
    let parent = back_up(world, "--allow-partial")?;
    for server in &mut world.rig.cluster.servers[1..] {
        server.process().kill()?;
        fs::remove_dir_all(&server.data_dir)?;
    }
    world.rig.cluster.servers.iter_mut().try_for_each(|server| server.start().map(drop))?;
    world.rig.server_id(0)?;
    eventually(|| ebla!(world.rig, "server declare-dead {} {} --yes", lost[0], lost[1]))?;
    world.rig.settle()?;
    expect_copies(world, Rig::SERVERS)?;
    world.each("read after the election", |subject| {
        let mut model = surviving[&subject.table.name].clone();
        if subject.cell == Cell::Empties {
            model.entries.clear();
        }
        subject.rewind(model)
    })?;
    let next = back_up_changes(world, &parent)?;
    bring_back(world, "the next backup", &next)
}

/// A table is exported, dropped, created again and loaded. It has the same data.
pub fn export(world: &mut World) -> Result<()> {
    world.each("change a definition", |subject| subject.redefine().and_then(|()| subject.advance()))?;
    world.second_event()?;
    world.each("export and load", |subject| {
        let Subject { kind, table, .. } = &*subject;
        let export = patiently(|| kind.export(table))?;
        ebla!(table, "table drop {table} --purge --force --yes")?;
        kind.create(table)?;
        kind.load(table, &export)?;
        subject.rewind(subject.model.clone())
    })
}

pub fn back_up(world: &World, flags: &str) -> Result<Backup> {
    let backup = ebla!(world.rig, "backup create --to '{}' --wait {flags}", target(world))?;
    Ok(Backup { id: text(&backup["id"]), ts: text(&backup["ts"]), models: world.snapshot() })
}

fn back_up_changes(world: &World, parent: &Backup) -> Result<Backup> {
    back_up(world, &format!("--incremental-from {}", parent.id))
}

/// Replaces all tables with those of a backup.
fn bring_back(world: &mut World, title: &str, backup: &Backup) -> Result<()> {
    world.rig.clear()?;
    ebla!(world.rig, "backup restore --from '{}' --id {}", target(world), backup.id)?;
    world.each(&format!("read {title}"), |subject| subject.rewind(backup.models[&subject.table.name].clone()))
}

fn target(world: &World) -> String {
    format!("file://{}", world.rig.path("backups"))
}
