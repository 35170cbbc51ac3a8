//! The tables that a worker writes with its own rights.

use crate::error::Result;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Client, Reason, v1};
use ebla_kernel::meta::REDO_TABLES;
use ebla_kernel::op::Op;
use ebla_proto::convert::op_to_wire;

/// Creates a system table of one tablet, unless it exists.
pub(crate) async fn create_system_table(
    client: &Client,
    name: &str,
    spec: Option<v1::TableSpec>,
) -> Result<()> {
    let created = match client.internal().cached_table(name).await {
        Err(error) if error.reason() == Reason::TableNotFound => {
            let table = v1::CreateTableRequest { name: name.to_owned(), spec, ..Default::default() };
            client.admin().create_table(table.together(0)).await.map(drop)
        }
        found => found.map(drop),
    };
    created.or_else(|error| if error.reason() == Reason::TableExists { Ok(()) } else { Err(error.into()) })
}

/// Creates the table of redo records and receipts unless it exists, and returns its name.
pub(crate) async fn create_redo_table(client: &Client, encrypted: bool) -> Result<&'static str> {
    let table = REDO_TABLES[usize::from(encrypted)];
    let spec = v1::TableSpec { policy: v1::Policy::Strict.into(), encrypted, ..Default::default() };
    create_system_table(client, table, Some(spec)).await.map(|()| table)
}

pub(crate) fn request(table: &str, ops: impl IntoIterator<Item = Op>) -> v1::CommitRequest {
    let ops = ops.into_iter().map(op_to_wire).collect();
    let part = v1::CommitPart { table: table.to_owned(), ops, ..Default::default() };
    v1::CommitRequest { parts: vec![part], ..Default::default() }
}
