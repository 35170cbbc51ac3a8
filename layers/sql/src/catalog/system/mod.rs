//! `pg_catalog` and `information_schema`. Their rows are made for each statement, from the tables that a master lists
//! for the caller's token.
//!
//! | File | What it holds |
//! |---|---|
//! | `tables.txt` | the tables, their OIDs and columns, from `scripts/catalog.py`. Defaults are JSON, and added by hand. Those without `pg_` are in `information_schema` |
//! | `load.rs` | finds the queries that need the relations, and makes them from a master's list |
//! | `facts.rs` | named values, from which a table takes its columns |
//! | `fixed.rs`, `routines.rs` | rows that never change, which are made once; rows about functions and operators |
//! | `built_in.rs` | rows about roles, schemas, settings and the like |
//! | `relations.rs`, `columns.rs` | rows about tables, views and indexes; about their columns |
//! | `constraints.rs` | constraints, defaults, sequences and comments |
//! | `usage.rs` | what `information_schema` derives from those: privileges, and what uses what |
//! | `views.rs` | the dependencies of views, and their text for `pg_dump` |
//! | `dump.rs` | placeholders for the tables that a dump would omit |
//! | `namespaces.rs` | databases and schemas |
//! | `types.rs` | reads the names of types |

mod built_in;
mod columns;
mod constraints;
pub(crate) mod dump;
pub(crate) mod facts;
mod fixed;
pub(crate) mod load;
pub(crate) mod namespaces;
mod relations;
mod routines;
mod types;
mod usage;
mod views;

use super::settings::Settings;
use super::table::{Content, Table};
use crate::expr::arrays::Row;
use crate::parse::names::schemas;
use datafusion::common::TableReference;
use ebla_client::v1;
use ebla_pgtypes::Context;
use ebla_pgtypes::objects::names::Namespace;
use ebla_pgtypes::objects::relations::{Kind, Relation, Relations};
use ebla_pgtypes::objects::types::TypeRow;
use ebla_pgtypes::session::{Login, Session};
use ebla_pgtypes::types::named;
use ebla_schema::{Column, Datum, Type};
use facts::{Facts, Objects};
use std::collections::BTreeMap;
use std::sync::{LazyLock, OnceLock};

const TABLE_OID: &str = "tableoid";

const DECLARATIONS: &str = include_str!("tables.txt");

/// By name.
static TABLES: LazyLock<BTreeMap<String, Declared>> = LazyLock::new(|| {
    let all = DECLARATIONS.lines().map(|line| declare(line).expect("our own declarations are valid"));
    all.map(|table| (table.relation.name.clone(), table)).collect()
});

/// The same with their row types, as all statements share them.
static SYSTEM: LazyLock<Relations> = LazyLock::new(|| {
    let mut all = Relations::default();
    for Declared { relation, row_types, .. } in TABLES.values() {
        all.types.extend(TypeRow::of_relation(relation, *row_types).map(|row| (row.oid, row)));
        all.insert(relation.clone());
    }
    all
});

/// A line of `tables.txt`.
struct Declared {
    line: &'static str,
    relation: Relation,
    /// The OIDs of its row type and of that one's array type.
    row_types: [u32; 2],
    /// Its rows that never change.
    fixed: OnceLock<Vec<Row>>,
}

/// A copy of the objects that only a worker knows.
#[derive(Default)]
pub(crate) struct SessionObjects {
    pub(crate) has_temporary: bool,
    /// By the OID of each sequence that has one.
    pub(crate) last_values: BTreeMap<u32, i64>,
    pub(crate) statements: Vec<Facts>,
    pub(crate) cursors: Vec<Facts>,
    /// By table, the rows that come from all workers.
    pub(crate) of_cluster: std::collections::HashMap<String, Vec<Facts>>,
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

fn declare(line: &'static str) -> Option<Declared> {
    let (head, columns) = line.split_once(": ")?;
    let (name, oids) = head.split_once(' ')?;
    let (oid, row_types) = match oids.split(' ').flat_map(str::parse).collect::<Vec<u32>>()[..] {
        [oid] => (oid, [oid + 2, oid + 1]),
        [oid, row, array] => (oid, [row, array]),
        _ => return None,
    };
    let column = |text: &str| Some(Column::new(text.split_once(' ')?.0, named(text.split(' ').nth(1)?)?));
    let relation = Relation {
        oid,
        schema: if name.starts_with("pg_") { Namespace::CATALOG } else { Namespace::INFORMATION },
        name: name.to_owned(),
        columns: columns.split(", ").map(column).collect::<Option<_>>()?,
        kind: Kind::System,
    };
    Some(Declared { line, relation, row_types, fixed: OnceLock::new() })
}

impl Declared {
    /// `common` and the defaults have the values that an object may leave out.
    fn rows(&self, objects: Objects<'_>, common: Facts) -> Vec<Row> {
        let default = |column: &'static str| {
            Some((column.split_whitespace().next()?, column.split_once(" = ")?.1.parse().ok()?))
        };
        let common = common.and(Facts(self.line.split([':', ',']).filter_map(default).collect()));
        let Relation { oid, name, columns, .. } = &self.relation;
        let defaults: Vec<_> = columns.iter().map(|column| (column, common.value_of(column))).collect();
        let row = |facts: Facts| {
            let values = defaults.iter().map(|(column, default)| {
                let value = facts.value_of(column).or_else(|| default.clone());
                debug_assert!(value.is_some(), "{name}.{} has no fact and no default", column.name);
                value.unwrap_or_default()
            });
            values.chain([Datum::Integer((*oid).into())]).collect()
        };
        objects.map(row).collect()
    }

    /// The copies borrow their texts. They get the `common` values of the session.
    fn fixed_rows(&'static self, common: &Facts) -> impl Iterator<Item = Row> + use<> {
        let rows = self.fixed.get_or_init(|| self.rows(fixed::rows(&self.relation.name), common.clone()));
        let own: Vec<_> = self.relation.columns.iter().map(|column| common.value_of(column)).collect();
        rows.iter().map(move |row| {
            let copy = |(place, value): (usize, &'static Datum<'static>)| match (own.get(place), value) {
                (Some(Some(own)), _) => own.clone(),
                (_, Datum::Text(text)) => Datum::Text(text.as_ref().into()),
                (_, other) => other.clone(),
            };
            row.iter().enumerate().map(copy).collect()
        })
    }
}

fn declaration(reference: &TableReference) -> Option<&'static Declared> {
    TABLES.get(reference.table()).filter(|it| schemas(reference.schema()).contains(&it.relation.schema))
}

pub(crate) fn oid(reference: &TableReference) -> Option<u32> {
    Some(declaration(reference)?.relation.oid)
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

/// Whether the rows of a catalog table, or the names of their types, come from the masters.
pub(crate) fn lists_relations(reference: &TableReference) -> bool {
    matches!(
        reference.table(),
        "pg_namespace" | "schemata" | "pg_database" | "pg_stat_database" | "pg_prepared_statements"
    ) || relations::rows(reference.table(), &Relations::default(), &Default::default()).is_some()
}

pub(crate) fn table(reference: &TableReference, sources: Sources<'_>) -> Option<Table> {
    let table = declaration(reference)?;
    let Relation { name, columns, .. } = &table.relation;
    let listed = if lists_relations(reference) { sources.listed } else { &[] };
    let rules = load::rules(&namespaces::tables_of(listed, sources.settings.database()));
    let listed =
        sources.context.catalog.relations.as_ref().and_then(|all| relations::rows(name, all, &rules));
    let mut facts = listed.unwrap_or_else(|| built_in::rows(name, sources));
    if name == "pg_sequences" {
        facts = Box::new(facts.map(move |it| relations::with_last_value(it, &sources.session.last_values)));
    }
    let common = built_in::common(sources.login());
    let rows: Vec<_> = table.fixed_rows(&common).chain(table.rows(facts, common)).collect();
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
