//! A table, its storage and its name (rules n1 to n3), from cluster version 5 on.
//!
//! A [`TableId`] names storage. A rewrite gives a table other storage, and its *oid* stays that of the first. Storage
//! that is dropped or replaced is *retired*: it keeps its rows and revisions under a hidden name, until it is *purged*.
//!
//! ```text
//!   draft ── publish ──▶ named ── drop, replace ──▶ retired ── purge ──▶ gone
//!                          ▲─────────── undrop ────────┘
//! ```

use super::cluster_version::ClusterVersion;
use super::job::JobKind;
use super::rejection::Rejection;
use super::reply::Changes;
use super::revisions::Revision;
use super::role::TableRole;
use super::spec::{REDO_TABLES, TableKind, retired_name, retired_of};
use super::state::{State, Table};
use crate::ddl::{DdlCommit, Mark};
use crate::definition::{Definition, Definitions, NAMED, OID, REPLACES, RETIRED, Retirement, TABLE, WITHIN};
use crate::hlc::Hlc;
use crate::ids::TableId;
use crate::limits::{FREED_NAMES_MAX, RETENTION_MS_DEFAULT};
use crate::mutated;
use crate::name_history::NameHistory;
use crate::shape::Shape;
use bytes::Bytes;
use std::collections::BTreeMap;

impl TableId {
    /// Whether a stream that was opened on this storage may go on, now that its name means `named` (n4).
    #[inline]
    #[must_use]
    pub fn is_still_named(self, named: Option<Self>) -> bool {
        named == Some(self) || mutated!(StreamKeepsOldTable)
    }
}

impl Table {
    /// What it is for.
    #[must_use]
    pub fn role(&self) -> TableRole {
        TableRole::of(&self.name)
    }

    /// The id of its first storage.
    #[must_use]
    pub fn oid(&self) -> TableId {
        self.definitions.oid().unwrap_or(self.id)
    }

    /// The names that its table has had; none for a draft.
    pub(super) fn name_history(&self) -> Option<NameHistory> {
        let name = retired_of(&self.name).unwrap_or(&self.name);
        self.role().has_history().then(|| NameHistory::of(name, &self.definitions))
    }

    /// Whether a transaction has marked it, or has its lease. The lease of a draft does not count.
    #[must_use]
    pub fn is_being_altered(&self) -> bool {
        let is_leased = self.definitions.lease().is_some() && !mutated!(SettingDuringLease);
        self.definitions.is_marked() || is_leased && self.role() != TableRole::Draft
    }

    /// How long its drop, or a stricter rule for its data, can be taken back: for the retention. That of a dialect is too
    /// short for a person to notice a mistake, so it counts as at least the usual one.
    #[must_use]
    pub fn undo_ms(&self) -> u64 {
        let least_ms = if self.spec.shape == Shape::Dialect { RETENTION_MS_DEFAULT } else { 0 };
        self.spec.retention_ms.max(least_ms)
    }
}

impl State {
    /// The name that storage had at `ts`; none if it was no table of users then.
    #[must_use]
    pub fn name_at<'a>(&'a self, table: &'a Table, ts: Hlc) -> Option<&'a str> {
        let last = match table.definitions.retirement().zip(retired_of(&table.name)) {
            Some((retirement, name)) => (retirement.time_ms >= ts.ms()).then_some(name)?,
            None => (table.role() == TableRole::User).then_some(&*table.name)?,
        };
        let name = self.revisions.name_at(table.id, ts).unwrap_or(last);
        (table.created_ms < ts.ms() && table.restoring.is_none() && TableRole::of(name) != TableRole::Retired)
            .then_some(name)
    }

    /// The storage that the table of this oid had at `ts`.
    #[must_use]
    pub fn storage_at(&self, oid: TableId, ts: Hlc) -> Option<&Table> {
        self.tables().find(|table| table.oid() == oid && self.name_at(table, ts).is_some())
    }

    /// The tables that DDL commits have marked.
    pub fn marks(&self) -> impl Iterator<Item = (&Table, Mark)> {
        self.tables().filter_map(|table| Some((table, Mark::of(&table.definitions)?)))
    }

    /// Those of one commit.
    pub fn marks_of(&self, commit: DdlCommit) -> impl Iterator<Item = (&Table, Mark)> {
        self.marks().filter(move |(_, mark)| mark.commit == commit)
    }

    /// Refuses to take the decision rows away while marks need them (n11).
    pub(super) fn check_no_decisions_in(&self, table: &Table) -> Result<(), Rejection> {
        if table.name == REDO_TABLES[0] && self.marks().any(|(_, mark)| mark.needs_row()) {
            return Err(Rejection::BadDefinition(
                "this table decides a migration that is committing: try again later",
            ));
        }
        Ok(())
    }

    /// The names that marked tables are to have (n8).
    pub(super) fn reserved_names(&self) -> BTreeMap<String, &Table> {
        self.marks().filter_map(|(table, mark)| Some((mark.name?, table))).collect()
    }

    /// The dropped table that had this name last.
    #[must_use]
    pub fn dropped_table(&self, name: &str) -> Option<&Table> {
        let dropped = self.retired_tables().filter(|(_, retirement)| !retirement.is_replaced);
        let named = dropped.filter(|(table, _)| retired_of(&table.name) == Some(name));
        named.max_by_key(|(_, retirement)| retirement.time_ms).map(|(table, _)| table)
    }

    pub(super) fn retired_tables(&self) -> impl Iterator<Item = (&Table, Retirement)> {
        let hidden = self.tables().filter(|table| table.role() == TableRole::Retired);
        hidden.filter_map(|table| Some((table, table.definitions.retirement()?)))
    }

    /// Whether the running backup or the next round reads this storage. A released hold lets it go (y6).
    pub(super) fn is_in_backup(&self, id: TableId) -> bool {
        let timeline = self.archive.timeline.as_ref().filter(|_| !mutated!(archive PurgedBeforeExport));
        timeline.is_some_and(|timeline| timeline.held.is_some() && timeline.needs(id)) ||
        self.backup_running().is_some_and(
            |job| matches!(&job.kind, JobKind::Backup(backup) if backup.wish.tables.iter().any(|(it, _)| *it == id)),
        )
    }

    /// Whether a drop keeps this table for its retention.
    #[must_use]
    pub fn keeps_dropped(&self, table: &Table) -> bool {
        self.may_retire(table)
            && (table.spec.kind == TableKind::Durable || self.cluster_version() >= ClusterVersion::SIXTH)
    }

    /// The retirement of storage that is dropped at `time_ms`.
    pub(super) fn retirement_at(&self, table: &Table, time_ms: u64, is_replaced: bool) -> Retirement {
        let keeps_all = !is_replaced && self.cluster_version() >= ClusterVersion::SIXTH;
        let kept_ms = if keeps_all {
            table.undo_ms()
        } else if table.spec.kind == TableKind::Durable {
            table.spec.retention_ms
        } else {
            0
        };
        Retirement { time_ms, until_ms: time_ms.saturating_add(kept_ms), is_replaced }
    }

    /// Whether a drop of this table can retire it.
    pub(super) fn may_retire(&self, table: &Table) -> bool {
        self.is_of_version_5() && table.role() == TableRole::User && !mutated!(DropAtOnce)
    }

    /// Gives storage its hidden name.
    pub(super) fn retire_table(&mut self, table: &Table, retirement: Retirement, changes: &mut Changes) {
        let (id, time_ms) = (table.id, retirement.time_ms);
        self.add_revision(Revision {
            name: Some(table.name.clone()),
            ..Revision::of_settings(table, time_ms)
        });
        self.free_name(table, time_ms);
        self.set_own(id, RETIRED, retirement.encode());
        if self.cluster_version() >= ClusterVersion::SIXTH && table.name.contains(':') {
            self.set_own(id, WITHIN, self.oids_around(&table.name));
        }
        self.rename_table(id, retired_name(id, None, &table.name));
        changes.tables.insert(id);
        changes.retired_tables.insert(id);
    }

    /// The names that a table has had. A dropped one has had none if another table has used its name since.
    pub(super) fn history_until_now(&self, table: &Table) -> Option<NameHistory> {
        let was_used = retired_of(&table.name).is_some_and(|name| {
            self.table_named(name).is_some()
                || self.freed_names.get(name).is_some_and(|(_, id)| *id != table.id)
        });
        let history = table.name_history()?;
        Some(match table.definitions.retirement().filter(|_| was_used) {
            Some(retirement) => history.interrupted(retirement.time_ms),
            None => history,
        })
    }

    /// Remembers that a table has given up its name.
    pub(super) fn free_name(&mut self, table: &Table, time_ms: u64) {
        if !self.may_retire(table) || mutated!(ReplacedReadsEmpty) {
            return;
        }
        self.freed_names.insert(table.name.clone(), (time_ms, table.id));
        if self.freed_names.len() > FREED_NAMES_MAX
            && let Some((oldest, _)) = self.freed_names.iter().min_by_key(|(_, freed)| **freed)
        {
            self.freed_names.remove(&oldest.clone());
        }
    }

    /// Dates the name that storage has just taken, if other storage had it before. Adds it to the `history` of its table,
    /// which a new table lacks.
    pub(super) fn date_name(&mut self, id: TableId, history: Option<NameHistory>, time_ms: u64) {
        let Some(table) = self.tables.get(&id) else { return };
        let earlier = table.definitions.named_at();
        let freed = self.freed_names.remove(&table.name).filter(|(_, former)| *former != id);
        let history = history.or_else(|| freed.map(|_| NameHistory::default()));
        if let Some(names) = history.and_then(|it| it.continued(&table.name, time_ms))
            && self.cluster_version() >= ClusterVersion::SIXTH
        {
            self.set_own(id, &names.name, names.bytes);
        }
        if let Some((freed_ms, _)) = freed {
            // A wrong clock may have dated the drop.
            let ts = Hlc::new(freed_ms.min(time_ms) + 1, 0).max(earlier);
            self.set_own(id, NAMED, ts.0.to_be_bytes().to_vec());
        }
    }

    /// The storage that a new draft with these definitions replaces.
    pub(super) fn replaced_by(&self, name: &str, first: &Definitions) -> Result<Option<Table>, Rejection> {
        let Some(id) = first.replaces().filter(|_| self.is_of_version_5()) else { return Ok(None) };
        if TableRole::of(name) != TableRole::Draft {
            return Err(Rejection::BadDefinition("only a draft replaces a table: leave the definition out"));
        }
        self.keys.check_room(self.keys.of(id).map_or(0, <[_]>::len) + 1)?;
        self.table(id).cloned().map(Some).ok_or(Rejection::NoTable(id))
    }

    /// Gives a new draft the oid and the keys of the storage that it replaces.
    pub(super) fn inherit(&mut self, id: TableId, replaced: &Table) {
        self.set_own(id, OID, replaced.oid().0.to_be_bytes().to_vec());
        let Some(table) = self.tables.get_mut(&id) else { return };
        table.definitions.remove(TABLE, REPLACES);
        if let Some(keys) =
            self.keys.of(replaced.id).filter(|_| !mutated!(RewriteGetsNewKey)).map(<[_]>::to_vec)
        {
            table.encrypted = true;
            self.keys.set(id, keys, self.applied);
        }
    }

    /// Sets a definition that only the masters change.
    fn set_own(&mut self, id: TableId, name: &str, content: impl Into<Bytes>) {
        if let Some(table) = self.tables.get_mut(&id) {
            table
                .definitions
                .set(Definition { version: self.applied, ..Definition::new(TABLE, name, content) });
        }
    }
}

#[cfg(test)]
mod tests;
