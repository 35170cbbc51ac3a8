//! The statistics of tables with a dialect. They outlive changes of the table and of its tablets, but not the process.

use crate::request::Node;
use crate::tablet::routes::{Counters, TableInfo};
use ebla_kernel::edit::{Tally, Usage};
use ebla_kernel::ids::TableId;
use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};

/// An extension of the [`Node`].
#[derive(Default)]
struct Statistics {
    run: RandomState,
    tables: Mutex<BTreeMap<TableId, Counters>>,
}

/// The counters of a table. Those of dropped tables go when another table comes.
pub(super) fn counters_of(node: &Node, table: TableId) -> Counters {
    let statistics = node.extensions.get::<Statistics>();
    let mut tables = statistics.tables.lock().unwrap_or_else(PoisonError::into_inner);
    if !tables.contains_key(&table) {
        let routes = node.routes.now();
        tables.retain(|id, _| routes.table_of(*id).is_some());
    }
    Arc::clone(tables.entry(table).or_default())
}

/// Adds the tally of a call that gets its answer.
pub(super) fn record(table: &TableInfo, tally: Tally) {
    let Some(dialect) = table.dialect.get() else { return };
    for (counter, count) in dialect.counters.iter().zip(tally.counts).filter(|(_, count)| *count > 0) {
        counter.fetch_add(count.into(), Ordering::Relaxed);
    }
}

pub(super) fn usage_of(node: &Node, table: TableId) -> Usage {
    Usage {
        run: node.extensions.get::<Statistics>().run.hash_one(0_u8),
        counts: counters_of(node, table).each_ref().map(|counter| counter.load(Ordering::Relaxed)),
        memory_bytes: node.memory.tables().get(table).map_or(0, |memory| memory.live()),
        memory_limit_bytes: node.memory.tables().get(table).and_then(|memory| memory.limit()),
    }
}
