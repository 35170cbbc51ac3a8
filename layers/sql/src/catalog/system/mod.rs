//! `pg_catalog` and `information_schema`. Their rows are made for each statement, from the tables that a master lists
//! for the caller's token.
//!
//! | File | What it holds |
//! |---|---|
//! | `tables.txt` | the tables, their OIDs and columns, with defaults as JSON; those without `pg_` are in `information_schema` |
//! | `load.rs` | finds the queries that need the relations, and makes them from a master's list |
//! | `facts.rs` | named values, from which a table takes its columns |
//! | `built_in.rs` | rows about types, functions, schemas and the like |
//! | `relations.rs`, `columns.rs` | rows about tables, views and indexes; about their columns |
//! | `constraints.rs` | constraints, defaults, sequences and comments |
//! | `views.rs` | the dependencies of views, and their text for `pg_dump` |
//! | `dump.rs` | placeholders for the tables that a dump would omit |
//! | `namespaces.rs` | databases and schemas |
//! | `types.rs` | reads the names of types |

mod built_in;
mod columns;
mod constraints;
pub(crate) mod dump;
pub(crate) mod facts;
pub(crate) mod load;
mod namespaces;
mod relations;
mod types;
mod views;

use super::settings::Settings;
use super::table::{Content, Table};
use crate::parse::names::schemas;
use datafusion::common::TableReference;
use ebla_client::v1;
use ebla_pgtypes::Context;
use ebla_pgtypes::objects::names::Namespace;
use ebla_pgtypes::objects::relations::{Kind, Relation, Relations};
use ebla_pgtypes::session::{Login, Session};
use ebla_pgtypes::types::named;
use ebla_schema::{Column, Datum, Type};
use facts::Facts;
use std::sync::LazyLock;

const TABLE_OID: &str = "tableoid";

const DECLARATIONS: &str = include_str!("tables.txt");

static TABLES: LazyLock<Vec<Relation>> = LazyLock::new(|| {
    DECLARATIONS.lines().map(|line| declare(line).expect("our own declarations are valid")).collect()
});

/// A copy of the objects that only a worker knows.
#[derive(Default)]
pub(crate) struct SessionObjects {
    pub(crate) has_temporary: bool,
    pub(crate) cursors: Vec<Facts>,
    pub(crate) activities: Vec<Facts>,
}

/// What the rows of the catalog are made from.
#[derive(Clone, Copy)]
pub(crate) struct Sources<'a> {
    pub(crate) listed: &'a [v1::TableSummary],
    pub(crate) session: &'a SessionObjects,
    pub(crate) settings: &'a Settings,
    pub(crate) context: &'a Context,
}

impl<'a> Sources<'a> {
    fn login(self) -> Login<'a> {
        self.context.session.as_deref().map(Session::login).unwrap_or_default()
    }
}

fn declare(line: &str) -> Option<Relation> {
    let (head, columns) = line.split_once(": ")?;
    let (name, oid) = head.split_once(' ')?;
    let column = |text: &str| Some(Column::new(text.split_once(' ')?.0, named(text.split(' ').nth(1)?)?));
    Some(Relation {
        oid: oid.parse().ok()?,
        schema: if name.starts_with("pg_") { Namespace::CATALOG } else { Namespace::INFORMATION },
        name: name.to_owned(),
        columns: columns.split(", ").map(column).collect::<Option<_>>()?,
        kind: Kind::System,
    })
}

/// What the columns of a table hold for an object without their facts.
fn defaults(table: &str) -> Facts {
    let line = DECLARATIONS.lines().find(|line| line.split(' ').next() == Some(table)).unwrap_or_default();
    let default = |column: &'static str| {
        Some((column.split_whitespace().next()?, column.split_once(" = ")?.1.parse().ok()?))
    };
    Facts(line.split([':', ',']).filter_map(default).collect())
}

fn declaration(reference: &TableReference) -> Option<&'static Relation> {
    let searched = schemas(reference.schema());
    TABLES.iter().find(|table| table.name == reference.table() && searched.contains(&table.schema))
}

pub(crate) fn has(reference: &TableReference) -> bool {
    declaration(reference).is_some()
}

/// Whether PostgreSQL may have a catalog table of this name.
pub(crate) fn is_reserved(reference: &TableReference) -> bool {
    match schemas(reference.schema()) {
        [Namespace::INFORMATION | Namespace::TEMPORARY] => true,
        searched => searched.contains(&Namespace::CATALOG) && reference.table().starts_with("pg_"),
    }
}

/// Whether the rows of a catalog table come from the masters.
pub(crate) fn lists_relations(reference: &TableReference) -> bool {
    matches!(reference.table(), "pg_namespace" | "schemata" | "pg_database")
        || relations::rows(reference.table(), &Relations::default(), &Default::default()).is_some()
}

pub(crate) fn table(reference: &TableReference, sources: Sources<'_>) -> Option<Table> {
    let table @ Relation { name, columns, .. } = declaration(reference)?;
    let listed = if lists_relations(reference) { sources.listed } else { &[] };
    let rules = load::rules(&namespaces::tables_of(listed, sources.settings.database()));
    let listed =
        sources.context.catalog.relations.as_ref().and_then(|all| relations::rows(name, all, &rules));
    let facts = listed.unwrap_or_else(|| built_in::rows(name, sources));
    let common = built_in::common(sources.login()).and(defaults(name));
    let rows: Vec<_> = facts
        .map(|facts| facts.values_of(table, &common).chain([Datum::Integer(table.oid.into())]).collect())
        .collect();
    let columns = columns.iter().cloned().chain([Column::new(TABLE_OID, Type::Oid)]).collect();
    Some(Table {
        rows_estimate: Some(rows.len()),
        ..Table::computed(name.clone(), columns, Content::Listed(rows))
    })
}

/// Whether a column is the one that `*` leaves out of a catalog table.
pub(crate) fn is_system_column(table: &Table, column: &Column) -> bool {
    matches!(table.content, Content::Listed(_)) && column.name == TABLE_OID
}
