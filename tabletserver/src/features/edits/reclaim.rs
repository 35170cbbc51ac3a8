//! Frees the garbage of a full table in memory, before the table evicts an object or refuses a write.
//!
//! | Garbage | Known by | Freed by |
//! |---|---|---|
//! | old versions | their notes | the memory keeper |
//! | rows below a range tombstone | the tombstone; their size is unknown | the memory keeper |
//! | rows that removed data has left behind | a walk of the dialect | its edits, at the leader |

use super::dialects::{dialect_of, stopped};
use super::limits::SPARE_PART;
use super::queue::Class;
use super::stored::{TabletRows, scope};
use super::tidy::run_all;
use crate::request::{Node, from_file};
use crate::storage::store::memory_tables::MemoryTable;
use crate::tablet::routes::TableInfo;
use crate::tablet::tablets::TabletHandle;
use bytes::Bytes;
use ebla_kernel::edit::{Rows, Tidied};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::Tick;
use ebla_kernel::range_tombstones::RangeTombstone;
use ebla_proto::error::{ApiError, Reason};
use futures::future::BoxFuture;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, oneshot};

/// An extension of a tablet: the applied timestamp at the start of its last walk, and the bytes of garbage that this found.
/// A walk holds the lock, so all that wait meanwhile share the next one.
#[derive(Default)]
struct LastWalk(Mutex<Option<(Hlc, u64)>>);

/// The copies of a table on this server, in key order.
pub(super) fn copies(node: &Node, table: &TableInfo) -> Vec<Arc<TabletHandle>> {
    let directory = node.directory.load();
    directory.table(table.id).into_iter().flat_map(|tablets| tablets.iter()).cloned().collect()
}

/// The range tombstones of a table that a garbage pass of their tablet can remove.
pub fn deleted_ranges(node: &Node, table: &TableInfo) -> Vec<(Arc<TabletHandle>, RangeTombstone)> {
    let mut found = Vec::new();
    for tablet in copies(node, table) {
        let tombstones = tablet.overlay.tombstones.load();
        let inside = tombstones.inside(&tablet.range);
        found.extend(inside.map(|tombstone| (Arc::clone(&tablet), tombstone)));
    }
    found
}

/// Checks that live data leaves no space for a refused write of so many bytes. Otherwise it fails with `OVERLOADED`, and
/// the client retries. The future is boxed, so that those of writes stay small.
pub(super) fn check_full(
    node: &Arc<Node>,
    table: &Arc<TableInfo>,
    bytes: u64,
    deadline: Tick,
) -> BoxFuture<'static, Result<(), ApiError>> {
    let (done, is_full) = oneshot::channel::<bool>();
    let (server, table, memory) = (Arc::clone(node), Arc::clone(table), node.memory.tables().add(table.id));
    // A long walk outlives the call.
    node.spawn(async move {
        let (live, limit) = (live_bytes(&server, &table, &memory).await, memory.limit().unwrap_or(u64::MAX));
        done.send(live.is_ok_and(|live| live + bytes + limit / SPARE_PART > limit)).ok();
    });
    let patience = Duration::from_millis(deadline.ms_since(node.clock.tick()) / 2);
    Box::pin(async move {
        if matches!(tokio::time::timeout(patience, is_full).await, Ok(Ok(true))) {
            return Ok(());
        }
        let hint =
            "the server is freeing deleted data of the table; nothing was written: try again a little later";
        Err(ApiError::new(Reason::Overloaded, hint))
    })
}

/// Deletes the dialect's garbage, and estimates the bytes of live data. Gives 0 if some garbage has an unknown size.
pub(super) async fn live_bytes(
    node: &Arc<Node>,
    table: &Arc<TableInfo>,
    memory: &MemoryTable,
) -> Result<u64, ApiError> {
    if !deleted_ranges(node, table).is_empty() {
        return Ok(0);
    }
    // Later writes do not count: the walk may miss the garbage that they make.
    let mut live = memory.live();
    for tablet in copies(node, table) {
        live = live.saturating_sub(walk(node, table, &tablet).await?);
    }
    Ok(live.min(memory.live()))
}

/// Gives the bytes of a copy's garbage. A leader deletes it, and a follower only measures it.
async fn walk(node: &Arc<Node>, table: &Arc<TableInfo>, tablet: &Arc<TabletHandle>) -> Result<u64, ApiError> {
    let (asked, extension) = (tablet.applied_ts(), tablet.extensions.get::<LastWalk>());
    let mut last = extension.0.lock().await;
    if let Some((began, bytes)) = *last
        && began >= asked
    {
        return Ok(bytes);
    }
    let (began, mut place, mut bytes) = (tablet.applied_ts(), Some(Bytes::new()), 0_u64);
    while let Some(from) = place {
        let parts = (Arc::clone(node), Arc::clone(table), Arc::clone(tablet));
        let tidied = from_file(move || step(&parts.0, &parts.1, &parts.2, &from)).await??;
        if tablet.serving().is_none() || run_all(node, (table, tablet), tidied.edits, Class::FREEING).await? {
            bytes = bytes.saturating_add(tidied.garbage_bytes);
        }
        place = tidied.next;
    }
    *last = Some((began, bytes));
    Ok(bytes)
}

fn step(node: &Node, table: &TableInfo, tablet: &TabletHandle, place: &Bytes) -> Result<Tidied, ApiError> {
    let now = node.clock.now();
    let mut stored = TabletRows::for_walk(node, tablet, now);
    let mut rows = Rows::reading(scope(table, tablet, now.ms()), &mut stored);
    Arc::clone(dialect_of(node, table)?).reclaim(&mut rows, place).map_err(stopped)
}
