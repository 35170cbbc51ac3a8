//! Long values in parts, for clients that take no long messages.
//!
//! The first part comes with the timestamp of its version. The client asks for each further part of
//! exactly that version, so it needs no pin, and any copy that has the version can answer. A version
//! that is no longer kept is an error, never a part of another one.

use super::rows::{CacheUse, ReadResult};
use crate::request::Node;
use crate::storage::store::Unread;
use crate::storage::store::short_scan::Files;
use crate::tablet::heat::Counts;
use crate::tablet::routes::TableInfo;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::journal::operation::Content;
use ebla_kernel::op::Body;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::message::ReaderLimit;
use ebla_proto::v1::{GetRequest, GetResponse};

/// Reads a value from `part_from` on.
pub(super) fn read(
    node: &Node,
    table: &TableInfo,
    request: &GetRequest,
    limit: ReaderLimit,
    files: Files,
) -> ReadResult<GetResponse> {
    if files == Files::NotRead {
        // Long values seldom stay in memory.
        return Err(Unread::InFile);
    }
    let (key, ts) = (&request.key, Hlc(request.part_ts));
    let tablet = node.replica_of(table, key)?;
    let value = if table.shape.is_crdt() {
        let row = node.local_row(&tablet, key, files, CacheUse::Bypass)?;
        let content = row.values().iter().find(|value| value.stamp == ts).map(|value| &value.content);
        if let Some(Content::Value(value)) = content { Some(value.clone()) } else { None }
    } else {
        let row = node.reader.unchecked(&tablet, ts, files).with_cache(CacheUse::Bypass).get(key)?;
        let body = row.filter(|version| version.ts == ts).map(|version| version.body);
        if let Some(Body::Value(value)) = body { Some(value) } else { None }
    };
    // The leader may have a version that this copy lacks.
    let value = value
        .ok_or_else(|| if tablet.serving().is_none() { node.elsewhere(table, key) } else { gone(ts) })?;
    let from = usize::try_from(request.part_from).ok().filter(|from| *from < value.len());
    let from = from.ok_or_else(|| beyond(request.part_from, value.len()))?;
    let part = limit.part(GetResponse { found: true, value, ts: ts.0, ..GetResponse::default() }, from);
    node.heat.note(&tablet, key, Counts::read(part.value.len()));
    Ok(part)
}

fn gone(ts: Hlc) -> ApiError {
    let hint = format!(
        "the row has no version with part_ts {}, or it is no longer kept: read the row from its beginning, \
         without part_ts and part_from",
        ts.0
    );
    ApiError::new(Reason::TimestampOutOfRange, hint)
}

fn beyond(from: u64, bytes: usize) -> ApiError {
    let hint =
        format!("part_from {from} is not within the value, which has {bytes} bytes: it has no more parts");
    ApiError::new(Reason::BadRequest, hint)
}
