//! Changes a table at a known time, and tells what the table was at an earlier one.
//!
//! Stored rows mean nothing without the families or the schema of their time. So each change leaves a [`Revision`],
//! which stays as long as old versions of the table's rows do. The metadata has revisions from cluster version 4 on.

use super::define::define;
use super::rejection::Rejection;
use super::reply::{Changes, Reply};
use super::revisions::{Alteration, Revision, Revisions};
use super::spec::TableSpec;
use super::state::{State, Table};
use super::tables::{change_keep, change_table, set_leader_zone};
use crate::definition::{Definition, LEASE, MARK, TABLE, is_hold};
use crate::hlc::Hlc;
use crate::ids::TableId;
use crate::shape::Shape;

impl Alteration {
    /// What undoes this change of `table`; none if no backup needs that.
    fn revision(&self, table: &Table, time_ms: u64) -> Option<Revision> {
        let definition = match self {
            Self::Settings(_) | Self::Keep(_) | Self::LeaderZone(_) => None,
            // Workers move holds and leases often, and those say nothing about the rows.
            Self::Define { definition, .. }
                if is_hold(&definition.kind, &definition.name)
                    || definition.kind == TABLE && definition.name == LEASE =>
            {
                return None;
            }
            Self::Define { definition: Definition { kind, name, .. }, .. } => Some(
                table.definitions.get(kind, name).cloned().unwrap_or_else(|| Definition::new(kind, name, "")),
            ),
        };
        Some(Revision { definition, ..Revision::of_settings(table, time_ms) })
    }
}

impl Revision {
    pub(super) fn of_settings(table: &Table, until_ms: u64) -> Self {
        let (spec, shape) = (TableSpec { shape: Shape::Rows, ..table.spec.clone() }, table.spec.shape);
        Self {
            table: table.id,
            until_ms,
            spec,
            shape,
            leader_zone: table.leader_zone.clone(),
            definition: None,
            name: None,
        }
    }
}

impl Revisions {
    /// Adds a revision, and discards those that no backup can reach.
    pub fn add(&mut self, revision: Revision, state: &State) {
        let now_ms = revision.until_ms;
        let held_ms = state.safe_ts(now_ms).map_or(now_ms, Hlc::ms);
        self.kept.push(revision);
        self.trim(|revision| {
            let table = state.table(revision.table).filter(|table| table.role().has_history());
            table.is_some_and(|table| {
                revision.until_ms >= now_ms.saturating_sub(table.spec.retention_ms).min(held_ms)
            })
        });
        self.discarded_ms.retain(|table, _| state.table(*table).is_some());
    }

    /// Undoes the changes of a table since `ts`; none if one of them was discarded.
    #[must_use]
    pub fn undo(&self, mut table: Table, ts: Hlc) -> Option<Table> {
        let id = table.id;
        if self.discarded_ms.get(&id).is_some_and(|time_ms| *time_ms >= ts.ms()) {
            return None;
        }
        table.definitions.remove(TABLE, MARK);
        // A change takes effect after its time, so one in the millisecond of `ts` is later.
        let own = self.kept.iter().rev().filter(|revision| revision.table == id);
        for revision in own.take_while(|revision| revision.until_ms >= ts.ms()).cloned() {
            table.spec = TableSpec { shape: revision.shape, ..revision.spec };
            table.leader_zone = revision.leader_zone;
            table.name = revision.name.unwrap_or(table.name);
            match revision.definition {
                Some(Definition { kind, name, version: 0, .. }) => table.definitions.remove(&kind, &name),
                Some(definition) => table.definitions.set(definition),
                None => {}
            }
        }
        Some(table)
    }
}

impl State {
    /// What tables had before their recent changes.
    #[must_use]
    pub fn revisions(&self) -> &Revisions {
        &self.revisions
    }

    pub(super) fn add_revision(&mut self, revision: Revision) {
        if self.is_of_version_4() {
            let mut revisions = std::mem::take(&mut self.revisions);
            revisions.add(revision, self);
            self.revisions = revisions;
        }
    }
}

/// Changes a table, and keeps what it had.
pub(super) fn alter_table(
    state: &mut State,
    id: TableId,
    (alteration, time_ms): (Alteration, u64),
    changes: &mut Changes,
) -> Result<Reply, Rejection> {
    revise(state, id, (alteration, time_ms), |state, alteration| match alteration {
        Alteration::Settings(change) => change_table(state, id, &change, changes),
        Alteration::Keep(change) => change_keep(state, id, change, changes),
        Alteration::LeaderZone(zone) => set_leader_zone(state, id, zone, changes),
        Alteration::Define { definition, removes } => define(state, id, (definition, removes), changes),
    })
}

/// Keeps what a table had before `change` carries an alteration out.
pub(super) fn revise<T>(
    state: &mut State,
    id: TableId,
    (alteration, time_ms): (Alteration, u64),
    change: impl FnOnce(&mut State, Alteration) -> Result<T, Rejection>,
) -> Result<T, Rejection> {
    let revision = state.table(id).and_then(|table| alteration.revision(table, time_ms));
    let reply = change(state, alteration)?;
    if let Some(revision) = revision {
        state.add_revision(revision);
    }
    Ok(reply)
}
