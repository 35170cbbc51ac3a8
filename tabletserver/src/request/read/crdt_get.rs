//! Gets in a table whose every copy takes writes: the row of the copy here, with what its journal has that is not
//! folded into it. They take no pin, because they read again if a fold has passed them.

use super::file_reads::or_from_file;
use super::rows::{CacheUse, ReadResult};
use super::wire::{crdt_row, found_to_wire};
use crate::request::{Node, not_open};
use crate::storage::store::short_scan::Files;
use crate::tablet::routes::TableInfo;
use crate::tablet::tablets::TabletHandle;
use ebla_kernel::journal::operation::Row;
use ebla_proto::error::ApiError;
use ebla_proto::v1::{Consistency, GetRequest, GetResponse};
use std::sync::Arc;

/// Reads a row after the wait for what its request names: a write, or other copies.
pub(super) async fn wait(
    node: &Arc<Node>,
    table: Arc<TableInfo>,
    request: &GetRequest,
) -> Result<GetResponse, ApiError> {
    let tablet = node.replica_of(&table, &request.key)?;
    node.wait_for(&tablet, request.consistency, request.session, request.merged_copies).await?;
    let in_memory = read(node, &table, request, Files::NotRead);
    let (node, request) = (Arc::clone(node), request.clone());
    or_from_file(in_memory, || move || read(&node, &table, &request, Files::Read)).await
}

pub(super) fn read(
    node: &Node,
    table: &TableInfo,
    request: &GetRequest,
    files: Files,
) -> ReadResult<GetResponse> {
    let tablet = node.replica_of(table, &request.key)?;
    let cache = if request.consistency() == Consistency::Session { CacheUse::Fill } else { CacheUse::Bypass };
    let shown = node.local_row(&tablet, &request.key, files, cache)?.shown(node.time_alone());
    node.note_read(&tablet, &request.key, shown.as_ref());
    Ok(found_to_wire(shown))
}

impl Node {
    /// A row with the writes of the journal here.
    ///
    /// # Errors
    /// `UNAVAILABLE` while the copy does not know what is folded.
    pub fn local_row(
        &self,
        tablet: &TabletHandle,
        key: &[u8],
        files: Files,
        cache: CacheUse,
    ) -> ReadResult<Row> {
        let journal = tablet.journal().ok_or_else(|| not_open(tablet))?;
        if cache == CacheUse::Fill {
            tablet.begin_caching();
        }
        loop {
            let at = journal.at().ok_or_else(|| not_open(tablet))?;
            // The row cache knows only applied entries. After a restart the journal can be ahead of them.
            let cache = if at.pos.seq <= tablet.applied_seq() { cache } else { CacheUse::Bypass };
            let folded = self.reader.unchecked(tablet, at.ts, files).with_cache(cache).version(key)?;
            if let Some(row) = journal.show(key, crdt_row(folded.as_ref())?, at.pos.seq) {
                return Ok(row);
            }
        }
    }
}
