//! The row locks of statements that write.

use super::changes::Changes;
use super::insert::key_taken;
use super::statement::{Kind, Write};
use super::target::Edit;
use crate::binder::Planned;
use crate::error::Result;
use crate::limits::SCHEMA_PROBE_TIMEOUT;
use crate::locks::{Granted, Request, Wait};
use crate::run::Run;
use bytes::Bytes;
use ebla_client::v1::LockMode;
use ebla_kernel::key::successor;
use std::collections::{BTreeSet, HashMap, HashSet};

impl Write {
    /// Whether the leader of one of its rows has a later schema.
    pub(crate) async fn is_altered(&self, run: &Run, changes: Option<&Changes>) -> bool {
        let (table, client) = (&self.target.0, &run.reading.client);
        let first = changes.and_then(|changes| changes.tables.get(&table.name)?.by_operation().next()?);
        let key = successor(first.map_or(&[][..], |change| &change.row.key));
        let probe = tokio::time::timeout(SCHEMA_PROBE_TIMEOUT, client.get_with_metadata(&table.name, &key));
        !run.reading.uncommitted.draft.has(&table.name)
            && matches!(probe.await, Ok(Ok(row)) if row.schema_version > table.schema_version())
    }

    /// Where there are no row locks, the conditions of the changes alone protect the rows.
    pub(super) async fn lock(&self, run: &Run, keys: Vec<Bytes>, mode: LockMode) -> Result<Vec<Granted>> {
        let (table, limit) = (&self.target.0.name, keys.len());
        let request = Request { table, keys, mode, wait: Wait::Block, limit, is_explicit: false };
        Ok(run.lock(request).await?.unwrap_or_default())
    }

    /// Locks the rows of an `UPDATE` or `DELETE`. Those that have changed since the snapshot are evaluated again.
    pub(super) async fn lock_rows(&self, run: &Run, planned: Planned, edits: Vec<Edit>) -> Result<Vec<Edit>> {
        let mode = if matches!(self.kind, Kind::Delete) { LockMode::Update } else { LockMode::NoKeyUpdate };
        let (table, mut outdated) = (&self.target.0.name, BTreeSet::new());
        for lock in self.lock(run, edits.iter().map(|edit| edit.key().clone()).collect(), mode).await? {
            if run.is_outdated(table, edits[lock.place].version(), &lock)? {
                outdated.insert(lock.key);
            }
        }
        if outdated.is_empty() {
            return Ok(edits);
        }
        let scan = planned.target.expect("the target of a write has rows");
        let mut newer = HashMap::new();
        for row in run.collect(run.with_newest(planned.plan, (table, &scan), &outdated).await?).await? {
            let edit = self.edit(self.assigned(), row)?;
            newer.entry(edit.key().clone()).or_insert(edit);
        }
        let current =
            |edit: Edit| if outdated.contains(edit.key()) { newer.remove(edit.key()) } else { Some(edit) };
        Ok(edits.into_iter().filter_map(current).collect())
    }

    /// Locks both keys of the rows that change their key. The new one must be free, or be left by another row.
    pub(super) async fn lock_new_keys(&self, run: &Run, edits: &[Edit]) -> Result<()> {
        let left = edits.iter().filter(|edit| edit.leaves.is_some()).map(|edit| edit.key().clone()).collect();
        let taken = newly_taken(edits);
        self.lock(run, left, LockMode::Update).await?;
        self.lock(run, taken.clone(), LockMode::NoKeyUpdate).await?;
        let rows = run.reading.newest(&self.target.0.name, taken).await?;
        rows.iter().flatten().next().map_or(Ok(()), |row| Err(key_taken(run, row)))
    }
}

/// The keys to which rows move, and which no other row leaves.
pub(super) fn newly_taken(edits: &[Edit]) -> Vec<Bytes> {
    let moved = edits.iter().filter(|edit| edit.leaves.is_some());
    let left: HashSet<_> = moved.clone().map(Edit::key).collect();
    moved.map(|edit| edit.change.row.key.clone()).filter(|key| !left.contains(key)).collect()
}
