//! Copies the receipts of offline replicas into a rewritten table. Without them, devices would report their writes as lost.

use super::loader::write;
use crate::catalog::table::Table;
use crate::error::Result;
use crate::limits::{BATCH_ROWS, GETS_AT_ONCE};
use bytes::Bytes;
use ebla_client::{Action, Cell, Client, Condition, Error, Reason, WatchChange, WatchEvent};
use ebla_kernel::ids::TableId;
use ebla_kernel::key::is_hidden;
use ebla_kernel::op::Op;
use ebla_kernel::range::KeyRange;
use ebla_kernel::watch::{Place, Token};
use futures::{StreamExt as _, TryStreamExt as _, stream};

/// `old` is frozen.
pub(crate) async fn copy(client: &Client, old: &Table, new: &Table) -> Result<()> {
    let now = client.now(&old.name).await?;
    // Only a watch of commits shows hidden rows.
    let rows = Token::new(TableId(old.record().id), KeyRange::all(), Place::Rows(now)).to_string().parse();
    let rows = rows.map_err(|_| Error::new(Reason::Internal, "a watch token does not parse: report this"))?;
    let (mut watch, mut keys) = (client.watch_commits(&old.name, KeyRange::all(), Some(rows))?, Vec::new());
    while let Some(WatchEvent { change, .. }) = watch.try_next().await? {
        if let WatchChange::Set { key, .. } = change {
            keys.extend(Some(key).filter(|key| is_hidden(key)));
        } else if matches!(change, WatchChange::Resolved { .. }) {
            break;
        }
    }
    drop(watch);
    for keys in keys.chunks(BATCH_ROWS) {
        let reads: Vec<_> =
            keys.iter().map(|key| copy_of(client, &old.name, key.clone(), now.ms())).collect();
        let ops: Vec<_> = stream::iter(reads).buffered(GETS_AT_ONCE).try_collect().await?;
        let ops = ops.into_iter().flatten().collect();
        write(client, (&new.name, new.record()), ops).await.map_err(|(error, _)| error)?;
    }
    Ok(())
}

/// An event lacks the time to live.
async fn copy_of(client: &Client, table: &str, key: Bytes, now_ms: u64) -> Result<Option<Op>> {
    let Some(Cell { value, expires_ms, .. }) = client.get(table, key.clone()).await? else { return Ok(None) };
    let ttl_ms = expires_ms.map(|expires_ms| expires_ms.saturating_sub(now_ms).max(1));
    Ok(Some(Op {
        condition: Some(Condition::Absent),
        action: Action::Set { key, value: value.into_bytes(), ttl_ms },
    }))
}
