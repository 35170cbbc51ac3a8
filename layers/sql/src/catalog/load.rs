//! Finds the queries that need the relations, and makes the relations from a master's list of tables.

use super::types::parse_type;
use crate::derived::index;
use crate::derived::materialized::Materialized;
use crate::syntax::{type_of, unqualified};
use crate::table::Table;
use crate::view::View;
use datafusion::sql::sqlparser::ast::{Expr, Query, TypedString};
use ebla_client::v1;
use ebla_pgtypes::objects::names::Namespace;
use ebla_pgtypes::objects::relations::{Index, Kind, Relation, Relations, are_read_by};
use ebla_pgtypes::objects::{Catalog, FIRST_USER_OID};
use ebla_schema::{Column, Type};
use std::ops::ControlFlow;
use std::sync::Arc;

/// OIDs come in groups: a table, the index of its primary key, that key, and an object that has only a name.
const GROUP: u32 = 4;
/// Bits of a name's hash. Drivers read OIDs as signed integers.
const HASH_BITS: u32 = 28;

/// Whether values of a type are read and printed as names of relations.
pub(crate) fn names_relations(kind: &Type) -> bool {
    *kind.element() == Type::Regclass
}

/// Whether a function or a cast of the query needs the relations.
pub(crate) fn is_implied(query: &Query) -> bool {
    let found = crate::syntax::walk::visit_expressions(query, |expr| {
        let reads = match expr {
            Expr::Function(function) => are_read_by(&unqualified(&function.name)),
            Expr::Cast { data_type, .. } | Expr::TypedString(TypedString { data_type, .. }) => {
                type_of(data_type).is_ok_and(|(kind, _)| names_relations(&kind))
            }
            _ => false,
        };
        if reads { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });
    found.is_break()
}

/// The catalog of a statement. Without a list of tables it has no relations.
pub(crate) fn catalog(tables: Option<&[v1::TableSummary]>) -> Arc<Catalog> {
    Arc::new(Catalog { relations: tables.map(relations), parse_type: Some(parse_type) })
}

fn relations(tables: &[v1::TableSummary]) -> Relations {
    let mut all = Relations::default();
    super::TABLES.iter().for_each(|table| all.insert(table.clone()));
    tables.iter().for_each(|summary| add_table(&mut all, summary));
    for view in View::all(tables) {
        add(&mut all, None, view.name, view.columns, Kind::View(view.sql));
    }
    for view in Materialized::all(tables) {
        add(&mut all, None, view.name, view.columns, Kind::Materialized(view.sql));
    }
    all
}

/// An object without an OID of its own takes the first free one from the hash of its name on.
fn add(all: &mut Relations, oid: Option<u32>, name: String, columns: Vec<Column>, kind: Kind) {
    let hash = (xxhash_rust::xxh3::xxh3_64(name.as_bytes()) >> (u64::BITS - HASH_BITS)) as u32;
    let mut oid = oid.unwrap_or(FIRST_USER_OID + GROUP * hash + GROUP - 1);
    while all.get(oid).is_some() {
        oid = oid.wrapping_add(GROUP);
    }
    all.insert(Relation { oid, schema: Namespace::PUBLIC, name, columns, kind });
}

/// Adds a table and its indexes, unless SQL cannot read it.
fn add_table(all: &mut Relations, summary: &v1::TableSummary) {
    let Some(stored) = &summary.table else { return };
    let Ok(table) = Table::of(Arc::new(stored.clone())) else { return };
    let oid = FIRST_USER_OID.wrapping_add(GROUP.wrapping_mul(stored.id));
    let key: Vec<_> = table.key_columns().into_iter().map(str::to_owned).collect();
    let primary = (!key.is_empty()).then(|| (Some(oid + 1), table.key_name(), key));
    let secondary = index::Index::all(&table).map(|(feed, index)| (None, feed.name(), index.columns));
    let indexes: Vec<_> = primary.into_iter().chain(secondary).collect();
    let kind =
        Kind::Table { rows: summary.rows_estimate, bytes: summary.bytes, has_index: !indexes.is_empty() };
    add(all, Some(oid), table.name.clone(), table.visible().cloned().collect(), kind);
    for (key_oid, name, names) in indexes {
        let numbered =
            |name: &String| (1_usize..).zip(table.visible()).find(|(_, column)| column.name == *name);
        let (key, columns) = names.iter().filter_map(numbered).map(|(n, column)| (n, column.clone())).unzip();
        let index = Index { table: oid, table_name: table.name.clone(), key, is_primary: key_oid.is_some() };
        add(all, key_oid, name, columns, Kind::Index(index));
    }
}
