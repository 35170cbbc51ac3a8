//! Chooses the retired storage that is purged next.
//!
//! When the metadata runs short, storage goes before its time. It is taken from the database that has the most of it, and
//! within that from the schema that has the most. So the drops of one tenant do not use up the undo of another.

use super::qualified::database_and_schema;
use super::spec::retired_of;
use super::state::{Duty, State, Table};
use crate::definition::{Definition, Retirement};
use crate::ids::TableId;
use crate::limits::{DEFINITIONS_BYTES_MAX, KEYS_MAX, REPLACED_TABLES_MAX, TABLES_MAX, TABLETS_MAX};
use std::collections::{BTreeMap, BTreeSet};

type Retired<'a> = (&'a Table, Retirement);

/// The limits that retired storage counts against, in the order of [`State::usage`].
const LIMITS: [usize; 4] = [TABLES_MAX, TABLETS_MAX, DEFINITIONS_BYTES_MAX, KEYS_MAX];

impl State {
    /// The retired storage that must go: its retention has passed, or the metadata runs short.
    /// Replaced storage cannot return. So it goes first, and also if it `needs_space`, there is too much of it, or too few
    /// servers stay for its copies.
    #[must_use]
    pub fn next_purge(&self, now_ms: u64, needs_space: impl Fn(TableId) -> bool) -> Option<TableId> {
        // A dropped table can return only into its own database and schema.
        let dropped = self.retired_tables().filter(|(_, it)| !it.is_replaced).map(|(table, _)| table);
        let around = |table: &Table| {
            let own = table.oid();
            table.definitions.within().into_iter().flatten().filter(move |oid| *oid != own)
        };
        let needed: BTreeSet<_> = dropped.flat_map(around).collect();
        let is_free =
            |(table, _): &Retired<'_>| !self.is_in_backup(table.id) && !needed.contains(&table.oid());
        let mut free: Vec<_> = self.retired_tables().filter(is_free).collect();
        free.sort_by_key(|(_, it)| (!it.is_replaced && it.until_ms > now_ms, it.time_ms));
        let staying = self.servers().filter(|server| server.duty != Duty::Leaves).count();
        let is_due = |(table, it): &&Retired<'_>| {
            let holds_server = staying < self.servers.len() && staying < self.replicas_wanted(table.id);
            it.until_ms <= now_ms || it.is_replaced && (holds_server || needs_space(table.id))
        };
        if let Some((table, _)) = free.iter().find(is_due) {
            return Some(table.id);
        }
        if let Some(scarce) = free.first().and_then(|_| self.scarce_limit()) {
            return of_greatest_tenant(free, |table| self.usage(table)[scarce]);
        }
        free.retain(|(_, it)| it.is_replaced);
        (free.len() > REPLACED_TABLES_MAX).then(|| of_greatest_tenant(free, |_| 1))?
    }

    /// What a table counts against each of the [`LIMITS`].
    fn usage(&self, table: &Table) -> [usize; 4] {
        let definitions = table.definitions.iter().map(Definition::size).sum();
        [1, self.tablets_of(table.id).count(), definitions, self.keys.of(table.id).map_or(0, <[_]>::len)]
    }

    /// The place of a limit of which less than a quarter is left.
    fn scarce_limit(&self) -> Option<usize> {
        let definitions =
            self.tables().flat_map(|table| table.definitions.iter()).map(Definition::size).sum();
        let keys = self.keys.iter().map(|(_, keys)| keys.len()).sum();
        let used: [usize; 4] = [self.tables.len(), self.tablets.len(), definitions, keys];
        used.into_iter().zip(LIMITS).position(|(used, max)| used > max / 4 * 3)
    }
}

/// The first storage of the schema with the greatest weight, in the database with the greatest weight.
fn of_greatest_tenant(mut all: Vec<Retired<'_>>, weight: impl Fn(&Table) -> usize) -> Option<TableId> {
    fn namespaces(table: &Table) -> [Option<&str>; 2] {
        database_and_schema(retired_of(&table.name).unwrap_or_default())
    }
    for level in 0..2 {
        let mut weights = BTreeMap::<_, usize>::new();
        for (table, _) in &all {
            *weights.entry(namespaces(table)[level]).or_default() += weight(table);
        }
        let (greatest, _) = weights.into_iter().max_by_key(|(_, weight)| *weight)?;
        all.retain(|(table, _)| namespaces(table)[level] == greatest);
    }
    all.first().map(|(table, _)| table.id)
}
