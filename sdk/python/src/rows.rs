//! Tables and rows.

use crate::call::Call;
use crate::connection::Connection;
use crate::stream::Stream;
use crate::values::{cell, row};
use crate::{Result, bad_request};
use ebla_client::internal::AsInternal as _;
use ebla_client::{
    AckLevel, Action, Batch, Bytes, Cause, Condition, Consistency, GetMany, Hlc, NEVER_EXPIRES, Outcome,
    Reason, Revert, Scan, WriteOptions, v1,
};
use ebla_files::FileClient as _;
use futures::TryStreamExt as _;
use pyo3::prelude::*;
use std::time::Duration;

/// A set has a value, an add has a delta, and a delete has neither.
#[derive(FromPyObject)]
pub(crate) struct Op {
    key: Vec<u8>,
    value: Option<Vec<u8>>,
    delta: Option<i64>,
    ttl_ms: Option<u64>,
    never_expires: bool,
    if_absent: bool,
    if_ts: Option<u64>,
    if_value: Option<Vec<u8>>,
}

pub(crate) fn batch(ops: Vec<Op>) -> Batch {
    ops.into_iter().fold(Batch::new(), |batch, op| {
        let Op { key, value, delta, ttl_ms, never_expires, if_absent, if_ts, if_value } = op;
        let (key, ttl_ms) = (Bytes::from(key), never_expires.then_some(NEVER_EXPIRES).or(ttl_ms));
        let action = match (value, delta) {
            (Some(value), _) => Action::Set { key, value: value.into(), ttl_ms },
            (None, Some(delta)) => Action::Add { key, delta, ttl_ms },
            (None, None) => Action::Delete { key, cause: Cause::Deleted },
        };
        let condition = if_ts
            .map(|ts| Condition::TsIs(Hlc(ts)))
            .or(if_value.map(|value| Condition::ValueIs(value.into())))
            .or(if_absent.then_some(Condition::Absent));
        batch.op(condition, action)
    })
}

/// A prefix, the first key, the first key beyond, and the last key of the previous page.
pub(crate) type Keys = (Vec<u8>, Vec<u8>, Vec<u8>, Vec<u8>);

pub(crate) fn scan_of((prefix, from, to, after): Keys, limit: Option<u64>, reverse: bool) -> Scan {
    Scan { prefix: prefix.into(), after: after.into(), limit, reverse, ..Scan::range(from, to) }
}

fn level(ack: &str) -> Result<AckLevel> {
    match ack {
        "local" => Ok(AckLevel::Local),
        "leader" => Ok(AckLevel::Leader),
        "in-sync" => Ok(AckLevel::InSync),
        copies => copies
            .parse()
            .map(AckLevel::Copies)
            .map_err(|_| bad_request("unknown ack: give 'leader', 'in-sync', 'local' or a number of copies")),
    }
}

/// The timestamp, the counters and the session token.
type Written = (u64, Vec<Option<i64>>, Option<String>);

fn written(outcome: Outcome) -> Result<Written> {
    let committed = outcome.committed()?;
    Ok((committed.ts.0, committed.counters, committed.session.map(|session| session.to_string())))
}

#[pyfunction]
pub(crate) fn create_table(
    db: &Connection,
    name: String,
    shape: String,
    ttl_ms: Option<u64>,
) -> PyResult<Call> {
    db.call(async move |client| {
        if ttl_ms.is_some() {
            Box::pin(client.internal().require_version_6("default times to live")).await?;
        }
        let of = |shape: v1::TableShape| v1::CreateTableRequest {
            name,
            spec: Some(v1::TableSpec { shape: shape.into(), ..Default::default() }),
            ..Default::default()
        };
        let created = match &*shape {
            "rows" => {
                let ttl = ttl_ms.map(Duration::from_millis);
                let request =
                    ttl.into_iter().fold(of(v1::TableShape::default()), v1::CreateTableRequest::ttl);
                client.admin().create_table(request).await.map(drop)
            }
            "log" => client.admin().create_table(of(v1::TableShape::Log)).await.map(drop),
            "files" => client.create_bucket(of(v1::TableShape::default()), "", None).await.map(drop),
            _ => Err(bad_request("unknown shape: give 'rows', 'log' or 'files', or use `ebla table create`")),
        };
        created
            .map(|()| true)
            .or_else(|error| if error.reason() == Reason::TableExists { Ok(false) } else { Err(error) })
    })
}

#[pyfunction]
pub(crate) fn get(db: &Connection, table: String, key: &[u8], at: Option<u64>) -> PyResult<Call> {
    let key = Bytes::copy_from_slice(key);
    db.call(async move |client| {
        let found = match at {
            Some(at) => Box::pin(client.get_at(&table, key.clone(), Hlc(at))).await?,
            None => client.get(&table, key.clone()).await?,
        };
        Ok(cell(key, found))
    })
}

#[pyfunction]
pub(crate) fn get_many(
    db: &Connection,
    table: String,
    keys: Vec<Vec<u8>>,
    ranges: Vec<(Keys, Option<u64>, bool)>,
    at: Option<u64>,
) -> PyResult<Call> {
    let keys: Vec<_> = keys.into_iter().map(Bytes::from).collect();
    let ranges = ranges.into_iter().map(|(keys, limit, reverse)| scan_of(keys, limit, reverse)).collect();
    let wanted = GetMany { keys: keys.clone(), ranges, at: at.map(Hlc) };
    db.call(async move |client| {
        let found = Box::pin(client.get_many(&table, wanted)).await?;
        let rows: Vec<_> = keys.into_iter().zip(found.cells).map(|(key, found)| cell(key, found)).collect();
        let ranges: Vec<Vec<_>> =
            found.ranges.into_iter().map(|rows| rows.into_iter().map(row).collect()).collect();
        Ok((rows, ranges, found.ts.0))
    })
}

#[derive(FromPyObject)]
pub(crate) enum Freshness {
    BoundedMs(u64),
    Session(String),
}

#[pyfunction]
pub(crate) fn get_from_copy(
    db: &Connection,
    table: String,
    key: &[u8],
    freshness: Freshness,
) -> PyResult<Call> {
    let key = Bytes::copy_from_slice(key);
    db.call(async move |client| {
        let consistency = match freshness {
            Freshness::BoundedMs(ms) => Consistency::Bounded(Duration::from_millis(ms)),
            Freshness::Session(token) => Consistency::Session(token.parse().map_err(bad_request)?),
        };
        let found = client.get_with(&table, key.clone(), consistency).await?;
        Ok(cell(key, found))
    })
}

#[pyfunction]
pub(crate) fn write(
    db: &Connection,
    table: String,
    ops: Vec<Op>,
    ack: Option<String>,
    lease: Option<String>,
) -> PyResult<Call> {
    db.call(async move |client| {
        let lease = lease.map(|id| id.parse().map_err(bad_request)).transpose()?;
        let batch = lease.into_iter().fold(batch(ops), Batch::lease);
        let options = WriteOptions { ack: ack.as_deref().map(level).transpose()? };
        written(unless_reverted(|| client.write(&table, batch.clone(), options)).await?)
    })
}

/// A failover reverts the writes that were waiting for copies. They have no effect, so they can be sent again.
pub(crate) async fn unless_reverted<F: Future<Output = Result<Outcome>>>(
    write: impl Fn() -> F,
) -> Result<Outcome> {
    match write().await? {
        Outcome::Reverted => write().await,
        outcome @ (Outcome::Committed(_) | Outcome::Unknown(_)) => Ok(outcome),
    }
}

#[pyfunction]
pub(crate) fn outcome(db: &Connection, ticket: String) -> PyResult<Call> {
    db.call(async move |client| written(client.outcome(&ticket.parse().map_err(bad_request)?).await?))
}

#[pyfunction]
pub(crate) fn scan(
    db: &Connection,
    table: String,
    keys: Keys,
    limit: Option<u64>,
    reverse: bool,
    at: Option<u64>,
) -> PyResult<Stream> {
    db.stream(async move |client| {
        Ok(client.scan(&table, Scan { at: at.map(Hlc), ..scan_of(keys, limit, reverse) })?.map_ok(row))
    })
}

#[pyfunction]
pub(crate) fn revert(
    db: &Connection,
    table: String,
    prefix: Vec<u8>,
    to: Option<u64>,
    source: Option<String>,
    dry_run: bool,
) -> PyResult<Call> {
    let wanted = Revert { prefix: prefix.into(), to: to.map(Hlc), source, dry_run };
    db.call(async move |client| {
        let counts = Box::pin(client.revert(&table, wanted)).await?;
        Ok((counts.restored, counts.deleted, counts.unchanged, counts.skipped))
    })
}
