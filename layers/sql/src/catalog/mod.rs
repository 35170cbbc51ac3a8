//! `pg_catalog` and `information_schema`. Their rows are made for each statement, from the tables that a master lists
//! for the caller's token.
//!
//! | File | What it holds |
//! |---|---|
//! | `tables.txt` | the tables and their columns; those without `pg_` are in `information_schema` |
//! | `rows.rs`, `types.rs` | their rows; the numbers and names of types |
//! | `tools.rs` | finds functions and casts that read the catalog |

mod rows;
pub(crate) mod tools;
pub(crate) mod types;

use crate::table::{Content, Table, declared};
use datafusion::common::TableReference;
use ebla_client::v1;
use ebla_schema::{Column, Datum, Type};

fn declaration(reference: &TableReference) -> Option<&'static str> {
    let name = reference.table();
    let schema = if name.starts_with("pg_") { "pg_catalog" } else { "information_schema" };
    let columns =
        include_str!("tables.txt").lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
    columns.filter(|_| reference.schema().unwrap_or("pg_catalog") == schema)
}

pub(crate) fn has(reference: &TableReference) -> bool {
    declaration(reference).is_some()
}

pub(crate) fn table(reference: &TableReference, tables: &[v1::TableSummary]) -> Option<Table> {
    let (name, columns) = (reference.table().to_owned(), declared(declaration(reference)?));
    let value = |row: &serde_json::Value, column: &Column| match (row.get(&column.name), &column.kind) {
        (Some(value), kind) => Datum::from_json(&value.to_string(), kind).unwrap_or_default().into_owned(),
        (None, Type::Boolean) => Datum::Boolean(false),
        (None, Type::Integer) if name.starts_with("pg_") => Datum::Integer(0),
        (None, _) => Datum::Null,
    };
    let rows: Vec<_> = rows::of(&name, tables)
        .unwrap_or_default()
        .iter()
        .map(|row| columns.iter().map(|column| value(row, column)).collect())
        .collect();
    Some(Table { rows_estimate: Some(rows.len()), ..Table::computed(name, columns, Content::Listed(rows)) })
}
