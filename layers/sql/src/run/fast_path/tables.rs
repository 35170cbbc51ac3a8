//! The decoded tables of a worker.

use crate::catalog::record::has_stale_entries;
use crate::catalog::table::Table;
use crate::governor::lock;
use crate::limits::FAST_TABLES_MAX;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Client, Shape, v1};
use ebla_kernel::definition::FEED;
use ebla_proto::hooks::SCHEMA;
use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex, PoisonError, RwLock};

#[derive(Debug, Default)]
pub(crate) struct Tables {
    /// A caller finds only those that are among its own routes.
    by_id: RwLock<HashMap<u32, Arc<Table>>>,
    /// Names that no table had, such as those of views.
    missing: Mutex<HashSet<String>>,
}

impl Tables {
    pub(crate) fn was_missing(&self, name: &str) -> bool {
        lock(&self.missing).contains(name)
    }

    pub(crate) fn note_missing(&self, name: &str) {
        let mut missing = lock(&self.missing);
        if missing.len() >= FAST_TABLES_MAX {
            missing.clear();
        }
        missing.insert(name.to_owned());
    }

    /// A table of ordinary rows, as the client last saw it.
    pub(crate) fn get(&self, client: &Client, name: &str) -> Option<Arc<Table>> {
        let stored = client.internal().known_table(name)?;
        if stored.spec.as_ref().map(ebla_proto::shape::shape) != Some(Shape::Rows) {
            return None;
        }
        let id = stored.id;
        let known = self.by_id.read().unwrap_or_else(PoisonError::into_inner).get(&id).cloned();
        if let Some(table) = known.filter(|table| is_same(table, &stored)) {
            return Some(table);
        }
        let table = Arc::new(Table::of(stored).ok()?);
        lock(&self.missing).remove(name);
        let mut all = self.by_id.write().unwrap_or_else(PoisonError::into_inner);
        if all.len() >= FAST_TABLES_MAX {
            all.clear();
        }
        all.insert(id, Arc::clone(&table));
        Some(table)
    }
}

/// Whether both have the same identity, schema and feeds, and agree on whether the entries are stale.
pub(super) fn is_same(decoded: &Table, stored: &v1::Table) -> bool {
    let version = stored.definitions.iter().find(|it| it.kind == SCHEMA).map_or(0, |it| it.version);
    decoded.schema_version() == version
        && decoded.stored.as_deref().is_some_and(|own| feed_versions(own).eq(feed_versions(stored)))
        && decoded.stored.as_deref().is_some_and(has_stale_entries) == has_stale_entries(stored)
        && decoded.stored.as_ref().is_some_and(|own| (own.id, &own.name) == (stored.id, &stored.name))
}

fn feed_versions(table: &v1::Table) -> impl Iterator<Item = u64> {
    table.definitions.iter().filter(|it| it.kind == FEED).map(|it| it.version)
}
