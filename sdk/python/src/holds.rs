//! Snapshots, and the lists of holds. A hold is a snapshot or a named watch.

use crate::call::Call;
use crate::connection::Connection;
use crate::{Result, bad_request};
use ebla_client::v1::HoldKind;
use ebla_client::{Snapshot, SnapshotOptions};
use pyo3::prelude::*;
use std::time::Duration;

#[pyfunction]
pub(crate) fn snapshot(
    db: &Connection,
    table: String,
    prefix: Vec<u8>,
    ttl_ms: u64,
    parts: u32,
) -> PyResult<Call> {
    let options = SnapshotOptions { prefix: prefix.into(), ttl: Duration::from_millis(ttl_ms), parts };
    db.call(async move |client| {
        let Snapshot { hold, parts, .. } = Box::pin(client.snapshot(&table, options)).await?;
        let parts: Vec<_> = parts.into_iter().map(|scan| (scan.from, scan.to)).collect();
        Ok((hold.name, hold.at_ts, hold.until_ms, parts))
    })
}

#[pyfunction]
pub(crate) fn holds(db: &Connection, table: Option<String>, kind: String) -> PyResult<Call> {
    db.call(async move |client| {
        let holds = Box::pin(client.holds(table.as_deref(), hold_kind(&kind)?)).await?.into_iter();
        Ok(holds
            .map(|it| {
                (
                    it.table,
                    it.name,
                    it.from,
                    it.to,
                    if it.rows_due { 0 } else { it.at_ts },
                    it.until_ms,
                    it.lag_ms,
                )
            })
            .collect::<Vec<_>>())
    })
}

#[pyfunction]
pub(crate) fn drop_hold(db: &Connection, table: String, kind: String, name: String) -> PyResult<Call> {
    db.call(async move |client| Box::pin(client.drop_hold(&table, hold_kind(&kind)?, &name)).await)
}

fn hold_kind(kind: &str) -> Result<HoldKind> {
    match kind {
        "watch" => Ok(HoldKind::Watch),
        "snapshot" => Ok(HoldKind::Snapshot),
        _ => Err(bad_request("unknown kind of hold: give 'watch' or 'snapshot'")),
    }
}
