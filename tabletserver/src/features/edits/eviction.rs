//! Evicts objects of a dialect: first the expired ones, then the coldest, and only as many as live data requires.
//!
//! One row stands for an object and has its heat. The dialect knows which other rows belong to it. A sample spans all tablets
//! that this server leads, and begins where the last one ended.

use super::dialects::dialect_of;
use super::limits::{EVICTIONS_AT_ONCE, SAMPLE_CHUNK_VERSIONS, SAMPLE_OBJECTS};
use super::queue::{Call, Class};
use super::reclaim::{copies, deleted_ranges, live_bytes};
use super::task;
use crate::limits::{MEMORY_EVICT_PART, MEMORY_SAMPLE_VERSIONS};
use crate::request::{Node, from_file, store_error};
use crate::storage::store::memory::Evictable;
use crate::storage::store::memory_tables::MemoryTable;
use crate::tablet::routes::TableInfo;
use crate::tablet::tablets::TabletHandle;
use bytes::Bytes;
use ebla_kernel::edit::StoredObject;
use ebla_kernel::ids::TabletId;
use ebla_kernel::range::KeyRange;
use ebla_proto::error::ApiError;
use std::collections::BTreeMap;
use std::sync::Arc;

struct Candidate {
    tablet: TabletId,
    row: Evictable,
    object: StoredObject,
}

/// The objects of one sample that should go.
#[derive(Default)]
struct Victims {
    rows: BTreeMap<TabletId, Vec<Evictable>>,
    /// Those of all their rows.
    bytes: u64,
    /// Where the next sample begins.
    next: Bytes,
}

/// Frees garbage, and evicts what is then still too much. Its samples begin at `hand`, which it moves.
///
/// # Errors
/// When rows cannot be read or deleted. The memory keeper tries again.
pub async fn evict(
    node: &Arc<Node>,
    table: &Arc<TableInfo>,
    memory: &MemoryTable,
    hand: &mut Bytes,
) -> Result<(), ApiError> {
    if led(node, table).is_empty() {
        return Ok(());
    }
    let mut wanted = memory.surplus(live_bytes(node, table, memory).await?);
    while wanted > 0 && deleted_ranges(node, table).is_empty() {
        let parts = (Arc::clone(node), Arc::clone(table), hand.clone());
        let victims = from_file(move || choose(&parts.0, &parts.1, parts.2, wanted)).await??;
        wanted = if victims.rows.is_empty() { 0 } else { wanted.saturating_sub(victims.bytes) };
        *hand = victims.next;
        for tablet in led(node, table) {
            let mut rows = victims.rows.get(&tablet.id).map(Vec::as_slice).unwrap_or_default();
            while !rows.is_empty() {
                let call = first_evictions(node, table, rows)?;
                let answers = task::run(node, (table, &tablet), call).await?.answers;
                let evicted = answers.iter().flatten().filter(|answer| !answer.is_empty()).count();
                metrics::counter!("ebla_memory_evicted_rows_total").increment(evicted as u64);
                rows = &rows[answers.len().max(1)..];
            }
        }
    }
    Ok(())
}

fn led(node: &Node, table: &TableInfo) -> Vec<Arc<TabletHandle>> {
    copies(node, table).into_iter().filter(|tablet| tablet.serving().is_some()).collect()
}

fn first_evictions(node: &Node, table: &TableInfo, rows: &[Evictable]) -> Result<Call, ApiError> {
    let (dialect, first) = (dialect_of(node, table)?, rows.iter().take(EVICTIONS_AT_ONCE));
    let edits = first.map_while(|row| Arc::clone(dialect).eviction(&row.key, row.ts));
    Ok(Call { class: Class::FREEING, ..Call::of_server(node, edits.collect()) })
}

/// The coldest objects of a sample, until they have `wanted` bytes.
fn choose(node: &Node, table: &TableInfo, hand: Bytes, wanted: u64) -> Result<Victims, ApiError> {
    let ((mut found, next), now_ms) = (sample(node, table, hand)?, node.clock.now_ms());
    found.sort_unstable_by_key(|Candidate { row, object, .. }| {
        (object.expires_ms.is_none_or(|last_ms| last_ms >= now_ms), row.worth, row.ts)
    });
    // The next sample probably has colder objects than the rest of this one.
    if next.is_some() {
        found.truncate(SAMPLE_OBJECTS / MEMORY_EVICT_PART);
    }
    let mut victims = Victims { next: next.unwrap_or_default(), ..Victims::default() };
    for Candidate { tablet, row, object } in found {
        victims.bytes += row.bytes;
        victims.rows.entry(tablet).or_default().push(row);
        let mut rest = object.parts;
        while let Some(range) = rest.filter(|_| victims.bytes < wanted) {
            let (parts, next) =
                node.memory.sample(table.id, &range, MEMORY_SAMPLE_VERSIONS).map_err(store_error)?;
            victims.bytes += parts.iter().map(|part| part.bytes).sum::<u64>();
            rest = rest_of(&range, next);
        }
        if victims.bytes >= wanted {
            break;
        }
    }
    Ok(victims)
}

/// The objects from `hand` on, and then those before it. Also where it has stopped, unless it has all.
fn sample(node: &Node, table: &TableInfo, hand: Bytes) -> Result<(Vec<Candidate>, Option<Bytes>), ApiError> {
    let (dialect, tablets, mut found) = (dialect_of(node, table)?, led(node, table), Vec::new());
    let halves = [KeyRange::new(hand.clone(), None), KeyRange::new(Bytes::new(), Some(hand))];
    for half in halves.into_iter().flatten() {
        for tablet in &tablets {
            let mut rest = half.intersect(&tablet.range);
            while let Some(range) = rest {
                if found.len() >= SAMPLE_OBJECTS {
                    return Ok((found, Some(range.start().clone())));
                }
                let (rows, next) =
                    node.memory.sample(table.id, &range, SAMPLE_CHUNK_VERSIONS).map_err(store_error)?;
                for row in rows.into_iter().filter(|row| dialect.is_evictable(&row.key)) {
                    found.push(Candidate {
                        tablet: tablet.id,
                        object: dialect.object(&row.key, &row.value),
                        row,
                    });
                }
                rest = rest_of(&range, next.and_then(|key| dialect.next_evictable(key)));
            }
        }
    }
    Ok((found, None))
}

fn rest_of(range: &KeyRange, next: Option<Bytes>) -> Option<KeyRange> {
    KeyRange::new(next?, range.end().cloned()).ok()
}
