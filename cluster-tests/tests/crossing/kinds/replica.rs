//! Offline replicas. Each owner has a device, and all writes and reads go through it.

use super::rows::{command, entries};
use super::{Kind, Rows, Table, change_setting};
use crate::model::{Entry, Model, OWNERS, Write};
use crate::shell::{Refusal, ebla, items, text};
use anyhow::{Result, ensure};
use serde_json::Value as Json;
use std::collections::BTreeSet;
use std::path::Path;

pub struct Replica;

/// The directory of an owner's replica, which its first use creates.
fn device(table: &Table, owner: &str) -> Result<String> {
    let dir = format!("{}-{owner}", table.dir);
    if !Path::new(&dir).exists() {
        ebla!(table, "replica create '{dir}' {table} --prefix {owner}/ --url {}", table.url)?;
    }
    Ok(dir)
}

impl Kind for Replica {
    fn create(&self, table: &Table) -> Result<()> {
        ebla!(table, "table create {table} --together 1").map(drop)
    }

    fn write(&self, table: &Table, write: &Write) -> Result<()> {
        let device = device(table, write.owner())?;
        ebla!(table, "replica {}", command(&device, write))?;
        ebla!(table, "replica sync '{device}'").map(drop).map_err(|mut error| {
            // The write stays in the outbox, whatever stopped the sync.
            if let Some(refusal) = error.downcast_mut::<Refusal>() {
                refusal.is_definite = false;
            }
            error
        })
    }

    fn redefine(&self, table: &Table, _: &mut Model) -> Result<()> {
        change_setting(table)
    }

    fn read(&self, table: &Table, prefix: &str) -> Result<Vec<Entry>> {
        let mut shown = Vec::new();
        for owner in OWNERS.iter().filter(|owner| format!("{owner}/").starts_with(prefix)) {
            let device = device(table, owner)?;
            ebla!(table, "replica sync '{device}'")?;
            shown.extend(entries(&ebla!(table, "replica range '{device}'")?)?);
        }
        let stored = Rows.read(table, prefix)?;
        ensure!(shown == stored, "synced devices show {shown:?}, but the table has {stored:?}");
        Ok(shown)
    }

    /// A device has the last copy of what the table has lost. It must keep that until its user decides.
    fn recover(&self, table: &Table, lost: &[Entry]) -> Result<()> {
        let mut kept = Vec::new();
        for owner in OWNERS {
            let device = device(table, owner)?;
            // A sync that leaves conflicts fails too.
            let synced = ebla!(table, "replica sync '{device}'");
            if Refusal::of(&synced).is_some_and(|refusal| refusal.is_transient) {
                return synced.map(drop);
            }
            kept.push((ebla!(table, "replica conflicts '{device}'")?, device));
        }
        let conflicts: Vec<_> = kept.iter().flat_map(|(conflicts, _)| items(conflicts)).collect();
        for (key, number) in lost {
            // The conflict of a counter has the lost adds in place of the sum.
            let has_number = |op: &Json| !op["delta"].is_null() || text(&op["mine"]) == number.to_string();
            let is_kept = conflicts.iter().any(|op| op["key"] == *key && has_number(op));
            ensure!(is_kept, "a sync erased the last copy of {key} = {number}; conflicts: {conflicts:?}");
        }
        for (conflicts, device) in &kept {
            for id in
                items(conflicts).filter_map(|conflict| conflict["conflict"].as_u64()).collect::<BTreeSet<_>>()
            {
                ebla!(table, "replica resolve '{device}' {id} --keep theirs")?;
            }
        }
        Ok(())
    }
}
