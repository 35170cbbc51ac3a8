//! Which servers may still hold the journal of a `crdt` copy that has left them.
//!
//! Such a journal may hold acknowledged writes that no other copy has. Its server delivers them to the
//! tablet's leader, however late it returns. So the metadata records each server and table when a copy leaves,
//! and removes the record when the server reports that it has no journal of that table. Until then the server
//! cannot be forgotten, only declared dead.
//!
//! These records exist from cluster version 3 on.

use super::reply::Changes;
use super::state::State;
use crate::ids::{ServerId, TableId};
use borsh::{BorshDeserialize, BorshSerialize};
use std::collections::BTreeSet;

/// The journals that a server has.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct JournalReport {
    /// The server.
    pub server: ServerId,
    /// The tables of which it has a journal, of a present copy or of one that has left.
    pub tables: BTreeSet<TableId>,
    /// Index of the newest metadata that it knew. The report says nothing about copies that left later.
    pub index: u64,
}

impl State {
    /// The tables of which a server may hold the journal of a copy that has left it.
    pub fn left_journals(&self, server: ServerId) -> impl Iterator<Item = TableId> {
        self.journal_records(server).map(|(table, _)| table)
    }

    /// The tables whose records a report ends.
    pub fn delivered_by<'a>(&'a self, report: &'a JournalReport) -> impl Iterator<Item = TableId> + 'a {
        let records = self.journal_records(report.server);
        let ended = records.filter(|(table, index)| *index <= report.index && !report.tables.contains(table));
        ended.map(|(table, _)| table)
    }

    /// The tables whose every copy takes writes.
    fn crdt_tables(&self) -> impl Iterator<Item = TableId> {
        self.tables().filter(|table| table.spec.shape.is_crdt()).map(|table| table.id)
    }

    fn journal_records(&self, server: ServerId) -> impl Iterator<Item = (TableId, u64)> {
        let records = self.left_journals.range((server, TableId(0))..=(server, TableId(u32::MAX)));
        records.map(|((_, table), index)| (*table, *index))
    }
}

/// Records the copies that a command has removed. A split or a merge removes copies, too.
pub(super) fn record_removed(state: &mut State, changes: &Changes) {
    if !state.is_of_version_3() {
        return;
    }
    let replicas = changes.removed_replicas.iter();
    let replicas = replicas.filter_map(|(tablet, server)| Some((*server, state.tablet(*tablet)?.table)));
    let retired = changes.removed_tablets.values();
    let retired = retired.flat_map(|(table, servers)| servers.iter().map(|server| (*server, *table)));
    let has_journal = |(server, table): &(ServerId, TableId)| {
        !state.is_dead(*server) && state.table(*table).is_some_and(|table| table.spec.shape.is_crdt())
    };
    let removed: Vec<(ServerId, TableId)> = replicas.chain(retired).filter(has_journal).collect();
    let index = state.applied;
    state.left_journals.extend(removed.into_iter().map(|key| (key, index)));
}

/// Begins the records. Any copy may have left any server before, so each server must report first.
pub(super) fn record_all(state: &mut State) {
    for table in state.crdt_tables().collect::<Vec<_>>() {
        state.left_journals.extend(state.servers.keys().map(|server| ((*server, table), 0)));
    }
}

/// Removes the records that a report ends.
pub(super) fn take_report(state: &mut State, report: &JournalReport) {
    for table in state.delivered_by(report).collect::<Vec<_>>() {
        state.left_journals.remove(&(report.server, table));
    }
}
