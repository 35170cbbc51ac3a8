//! Values and rows as Python gets them, in results and in errors.

use ebla_client::{Bytes, Cell, WITH_LEASE};
use pyo3::prelude::*;

#[derive(IntoPyObject)]
pub(crate) enum Value {
    Bytes(Bytes),
    Counter(i64),
}

impl From<ebla_client::Value> for Value {
    fn from(value: ebla_client::Value) -> Self {
        match value {
            ebla_client::Value::Bytes(bytes) => Self::Bytes(bytes),
            ebla_client::Value::Counter(count) => Self::Counter(count),
        }
    }
}

/// The key, the value, the timestamp, the expiry, and whether it ends with a lease.
pub(crate) type Row = (Bytes, Value, u64, Option<u64>, bool);

pub(crate) fn row(row: ebla_client::Row) -> Row {
    let is_leased = row.expires_ms == Some(WITH_LEASE);
    (row.key, row.value.into(), row.ts.0, row.expires_ms.filter(|_| !is_leased), is_leased)
}

pub(crate) fn cell(key: Bytes, cell: Option<Cell>) -> Option<Row> {
    cell.map(|Cell { value, ts, expires_ms, .. }| row(ebla_client::Row { key, value, ts, expires_ms }))
}
