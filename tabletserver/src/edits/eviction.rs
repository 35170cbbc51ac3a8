//! Evicts objects of a dialect. The memory keeper finds their cold rows, and only the dialect knows what belongs to each.

use super::dialects::dialect_of;
use super::limits::EVICTIONS_AT_ONCE;
use super::queue::{Call, Class};
use super::task;
use crate::request::Node;
use crate::routes::TableInfo;
use crate::store::memory::Evictable;
use crate::tablets::TabletHandle;
use ebla_kernel::hlc::Hlc;
use std::sync::Arc;

/// Whether a row of a table with a dialect stands for an object that may be evicted.
pub fn is_evictable(node: &Node, table: &TableInfo, key: &[u8]) -> bool {
    dialect_of(node, table).is_ok_and(|dialect| dialect.is_evictable(key))
}

/// Evicts the objects of the first rows, until it has freed as much as all of these rows take. Gives the timestamp and
/// the bytes of each commit. Calls start small, because one object may be enough.
pub async fn evict(
    node: &Arc<Node>,
    (table, tablet): (&Arc<TableInfo>, &Arc<TabletHandle>),
    mut rows: &[Evictable],
) -> Vec<(Hlc, u64)> {
    let Ok(dialect) = dialect_of(node, table) else { return Vec::new() };
    let (mut commits, mut wanted, mut count) = (Vec::new(), rows.iter().map(|row| row.bytes).sum::<u64>(), 1);
    while wanted > 0 && !rows.is_empty() {
        let edits = rows.iter().take(count).map_while(|row| Arc::clone(dialect).eviction(&row.key, row.ts));
        let call = Call { class: Class::FREEING, ..Call::of_server(node, edits.collect()) };
        let Ok(ran) = task::run(node, (table, tablet), call).await else { break };
        let Some(ts) = ran.ts.filter(|_| !ran.answers.is_empty()) else { break };
        let freed = ran.answers.iter().zip(rows).filter_map(|(answer, row)| {
            Some(row.bytes + u64::from_be_bytes(*answer.as_ref().ok()?.first_chunk()?))
        });
        metrics::counter!("ebla_memory_evicted_rows_total").increment(freed.clone().count() as u64);
        let bytes = freed.sum();
        commits.push((ts, bytes));
        (rows, wanted, count) =
            (&rows[ran.answers.len()..], wanted.saturating_sub(bytes), EVICTIONS_AT_ONCE.min(2 * count));
    }
    commits
}
