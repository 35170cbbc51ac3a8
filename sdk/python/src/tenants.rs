//! The usage and the quotas of prefixes.

use crate::call::Call;
use crate::connection::Connection;
use ebla_client::{Grouping, Usage};
use pyo3::prelude::*;

#[pyfunction]
pub(crate) fn usage(
    db: &Connection,
    table: String,
    prefix: Vec<u8>,
    depth: u32,
    separator: Vec<u8>,
    exact: bool,
) -> PyResult<Call> {
    let wanted =
        Usage { prefix: prefix.into(), grouping: Grouping { depth, separator: separator.into() }, exact };
    db.call(async move |client| {
        let prefixes = Box::pin(client.usage(&table, wanted)).await?;
        Ok(prefixes.into_iter().map(|it| (it.prefix, it.rows, it.bytes)).collect::<Vec<_>>())
    })
}

#[pyfunction]
pub(crate) fn set_quota(
    db: &Connection,
    table: String,
    prefix: Vec<u8>,
    bytes_max: Option<u64>,
) -> PyResult<Call> {
    db.call(async move |client| Box::pin(client.admin().set_quota(&table, prefix, bytes_max)).await)
}

#[pyfunction]
pub(crate) fn quotas(db: &Connection, table: String) -> PyResult<Call> {
    db.call(async move |client| {
        let quotas = Box::pin(client.admin().quotas(&table)).await?;
        Ok(quotas.into_iter().map(|it| (it.prefix, it.bytes_max)).collect::<Vec<_>>())
    })
}
