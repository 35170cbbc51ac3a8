//! Compares a scratch table with its source at one timestamp, piece by piece.
//!
//! The source may split, merge and move meanwhile, so each piece is planned from the present map.

use super::super::servers::{cluster_id, connected, line};
use crate::limits::{BACKUP_PLAN_EVERY, BACKUP_SILENCE, DRILL_PATIENCE};
use crate::service::Shared;
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{ServerId, TableId, TabletId};
use ebla_kernel::meta::Skip;
use ebla_kernel::range::KeyRange;
use ebla_proto::convert::non_empty;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1::digest_service_client::DigestServiceClient;
use ebla_proto::v1::{DigestPieceRequest, DigestPieceResponse};
use std::time::Instant;
use tokio::time::{sleep, timeout};

/// The result for a table that does not differ.
pub(super) enum Compared {
    Equal { rows: u64 },
    Skipped(Skip),
}

/// Fails with the end of a sentence about the table.
pub(super) async fn compare(
    shared: &Shared,
    (source, scratch): (TableId, TableId),
    ts: Hlc,
) -> Result<Compared, String> {
    let skip = || shared.raft.view().state().why_not_compared(source, ts);
    let (mut left, mut rows) = (Some(Bytes::new()), 0);
    while let Some(start) = left {
        let tablet = copies(shared, scratch, &start).ok_or("has lost its scratch table")?.1;
        let range = KeyRange::new(start, tablet.end().cloned()).expect("the tablet contains the key");
        let (piece, live) = match digest(shared, (source, source), &range, ts).await {
            Ok(answer) => answer,
            Err(error) => {
                let is_collected = error.reason == Reason::TimestampOutOfRange;
                let cause = if is_collected { Skip::PastRetention } else { Skip::Unavailable };
                return Ok(Compared::Skipped(skip().unwrap_or(cause)));
            }
        };
        let (_, restored) = digest(shared, (scratch, source), &piece, ts)
            .await
            .map_err(|error| format!("cannot be read after its restore: {}", error.message))?;
        if (live.rows, &live.hash) != (restored.rows, &restored.hash) {
            return skip().map(Compared::Skipped).ok_or_else(|| {
                format!(
                    "differs from its restore as of {}: the keys {piece} have {} rows in the cluster and {} in the \
                     restore, with different digests; check the cluster with `ebla tablet verify`, and take a full backup",
                    ts.0, live.rows, restored.rows
                )
            });
        }
        (left, rows) = (piece.end().cloned(), rows + live.rows);
    }
    Ok(Compared::Equal { rows })
}

/// The tablet that has a key, its range, and the connected servers of its in-sync copies. Its leader comes last.
fn copies(shared: &Shared, table: TableId, key: &[u8]) -> Option<(TabletId, KeyRange, Vec<ServerId>)> {
    let connected = connected(shared);
    let state = shared.raft.view().state();
    let tablet = state.tablets_of(table).find(|tablet| tablet.range.contains(key))?;
    let whole = tablet.in_sync_replicas().filter(|replica| state.holds_data(replica));
    let mut servers: Vec<_> =
        whole.map(|replica| replica.server).filter(|id| connected.contains(id)).collect();
    servers.sort_by_key(|id| tablet.leader.is_some_and(|leader| leader.server == *id));
    Some((tablet.id, tablet.range.clone(), servers))
}

/// The digest of `table` with the id of `source`, and the keys that it covers. Only the source may end before `range` does.
async fn digest(
    shared: &Shared,
    (table, source): (TableId, TableId),
    range: &KeyRange,
    ts: Hlc,
) -> Result<(KeyRange, DigestPieceResponse), ApiError> {
    let began = Instant::now();
    let unavailable = |why: &str| ApiError::new(Reason::Unavailable, why);
    loop {
        let found = copies(shared, table, range.start());
        let found = found.and_then(|(tablet, keys, servers)| Some((tablet, keys.intersect(range)?, servers)));
        let (tablet, piece, servers) = found.ok_or_else(|| unavailable("the table was dropped"))?;
        let request = DigestPieceRequest {
            cluster_id: cluster_id(shared),
            tablet_id: tablet.0,
            start: piece.start().clone(),
            end: piece.end().cloned().unwrap_or_default(),
            at_ts: ts.0,
            as_table_id: source.0,
            may_end_early: table == source,
        };
        let mut error = unavailable("no server with a copy is connected: see `ebla status`");
        for server in servers {
            match ask(shared, server, request.clone()).await {
                Ok(answer) => {
                    let end = non_empty(answer.next.clone()).or_else(|| piece.end().cloned());
                    let piece = KeyRange::new(piece.start().clone(), end);
                    return Ok((
                        piece.map_err(|_| unavailable("a server has answered with an invalid range"))?,
                        answer,
                    ));
                }
                Err(failure) => error = failure,
            }
        }
        if error.reason == Reason::TimestampOutOfRange || began.elapsed() >= DRILL_PATIENCE {
            return Err(error);
        }
        sleep(BACKUP_PLAN_EVERY).await;
    }
}

async fn ask(
    shared: &Shared,
    server: ServerId,
    request: DigestPieceRequest,
) -> Result<DigestPieceResponse, ApiError> {
    let line = line(shared, server).await.map_err(|why| ApiError::new(Reason::Unavailable, why))?;
    let answer = timeout(BACKUP_SILENCE, DigestServiceClient::new(line).digest_piece(request)).await;
    let answer = answer
        .map_err(|_| ApiError::new(Reason::TimedOut, format!("server {} does not answer", server.0)))?;
    Ok(answer.map_err(|status| ApiError::from_status(&status))?.into_inner())
}
