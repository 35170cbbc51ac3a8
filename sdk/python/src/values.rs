//! Values and rows as Python gets them, in results and in errors.

use ebla_client::{Bytes, Cell};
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

/// The key, the value, the timestamp and the expiry.
pub(crate) type Row = (Bytes, Value, u64, Option<u64>);

pub(crate) fn row(row: ebla_client::Row) -> Row {
    (row.key, row.value.into(), row.ts.0, row.expires_ms)
}

pub(crate) fn cell(key: Bytes, cell: Option<Cell>) -> Option<Row> {
    cell.map(|cell| (key, cell.value.into(), cell.ts.0, cell.expires_ms))
}
