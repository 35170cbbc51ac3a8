//! Finds the queries that need the relations, and makes the relations from a master's list of tables.

use super::constraints::{self, AllRules};
use super::namespaces::{self, written};
use super::types::parse_type;
use super::views::qualified_text;
use crate::catalog::derived::index;
use crate::catalog::derived::materialized::Materialized;
use crate::catalog::rules::expressions::with_qualified_types;
use crate::catalog::rules::{self, Rules};
use crate::catalog::settings::Settings;
use crate::catalog::table::Table;
use crate::catalog::view::{Inputs, View};
use crate::governor::interrupt;
use crate::parse::walk::has_expression;
use crate::parse::{cast_type, type_of, unqualified};
use datafusion::sql::sqlparser::ast::{Expr, Visit};
use ebla_client::v1;
use ebla_kernel::meta::{PUBLIC_SCHEMA, local_name, local_name_beside};
use ebla_pgtypes::Context;
use ebla_pgtypes::objects::names::Namespace;
use ebla_pgtypes::objects::relations::{Index, Kind, Relation, Relations, are_read_by};
use ebla_pgtypes::objects::{Catalog, FIRST_USER_OID};
use ebla_pgtypes::strings::quote_ident;
use ebla_schema::{Column, Type};
use std::sync::Arc;

/// OIDs come in groups: a table, the index of its primary key, a spare one, and an object that has only a name.
const GROUP: u32 = 4;
const NO_OID: u32 = 0;
/// Bits of a name's hash. Drivers read OIDs as signed integers.
const HASH_BITS: u32 = 28;

/// Whether values of a type are read and printed as names of relations, enums or schemas.
pub(crate) fn names_relations(kind: &Type) -> bool {
    matches!(kind.element(), Type::Regclass | Type::Regtype | Type::Regnamespace)
}

/// Whether a function or a cast of the query needs the relations.
pub(crate) fn is_implied(query: &impl Visit) -> bool {
    has_expression(query, |expr| match expr {
        Expr::Function(function) => are_read_by(&unqualified(&function.name)),
        _ => cast_type(expr).is_some_and(|name| type_of(name).is_ok_and(|(kind, _)| names_relations(&kind))),
    })
}

/// The catalog of a statement. Without a list of tables it has no relations.
pub(crate) fn catalog(tables: Option<&[v1::TableSummary]>) -> Arc<Catalog> {
    Arc::new(Catalog {
        relations: tables.map(|all| relations(all, &Settings::default())),
        parse_type: Some(parse_type),
    })
}

/// The same for the database and the `search_path` of a session. Only a dump has placeholders.
pub(crate) fn session_catalog(
    tables: &[v1::TableSummary],
    settings: &Settings,
    placeholders: Vec<String>,
) -> Arc<Catalog> {
    let mut all = relations(tables, settings);
    for name in placeholders {
        let oid = free_oid(&name, |oid| all.get(oid).is_some());
        let (kind, (schema, name)) = (Kind::Table { rows: 0, bytes: 0, has_index: false }, all.place(&name));
        all.insert(Relation { oid, schema, name, columns: Vec::new(), kind });
        all.placeholders.push(oid);
    }
    Arc::new(Catalog { relations: Some(all), parse_type: Some(parse_type) })
}

/// The context of a query outside of a session.
pub(crate) fn context_at(us: i64) -> Context {
    let (transaction_us, statement_us, catalog) = (Some(us), Some(us), catalog(None));
    Context { transaction_us, statement_us, catalog, interrupt: interrupt(), ..Context::default() }
}

fn relations(listed: &[v1::TableSummary], settings: &Settings) -> Relations {
    let (mut all, tables) =
        (namespaces::relations(listed, settings), &*namespaces::tables_of(listed, settings.database()));
    let qualifies = !all.path.iter().any(|schema| schema == PUBLIC_SCHEMA);
    crate::catalog::enums::all(tables).into_values().for_each(|kind| all.insert_enum(kind));
    all.system = Some(&super::SYSTEM);
    tables.iter().for_each(|summary| add_table(&mut all, summary, qualifies));
    constraints::add(&mut all, &rules(tables), qualifies);
    let (mut plain, materialized): (Vec<_>, Vec<_>) =
        (View::all(tables).collect(), Materialized::all(tables).collect());
    plain.iter_mut().filter(|view| !view.inputs.is_empty()).for_each(View::drop_bounds);
    let stored = all.all().filter(|it| qualifies && matches!(it.kind, Kind::Table { .. }));
    let views =
        plain.iter().chain(&materialized).filter(|_| qualifies).map(|it| (it.name.clone(), &it.columns));
    let current: Inputs = (stored.map(|it| (all.stored_name(it), &it.columns)).chain(views))
        .map(|(name, columns)| (name, columns.iter().map(|column| column.name.clone()).collect()))
        .collect();
    for (views, kind) in [(plain, Kind::View as fn(_) -> _), (materialized, Kind::Materialized)] {
        for view in views {
            let qualified = qualifies.then(|| qualified_text(&view, &current).ok()).flatten();
            let ((schema, name), kind) =
                (all.place(&view.name), kind(written(&qualified.unwrap_or(view.sql), &all)));
            add(&mut all, Relation { oid: NO_OID, schema, name, columns: view.columns, kind });
        }
    }
    all
}

pub(crate) fn oid_of(table: &v1::Table) -> u32 {
    FIRST_USER_OID.wrapping_add(GROUP.wrapping_mul(ebla_proto::definition::oid(table)))
}

pub(super) fn rules(tables: &[v1::TableSummary]) -> AllRules {
    let tables = tables.iter().flat_map(|summary| &summary.table);
    tables.filter_map(|table| Some((oid_of(table), Rules::of(table).ok()?.for_name(&table.name)))).collect()
}

/// An object without an OID of its own takes the first free one from the hash of its name on.
pub(crate) fn free_oid(name: &str, is_taken: impl Fn(u32) -> bool) -> u32 {
    let hash = (xxhash_rust::xxh3::xxh3_64(name.as_bytes()) >> (u64::BITS - HASH_BITS)) as u32;
    let mut oid = FIRST_USER_OID + GROUP * hash + GROUP - 1;
    while is_taken(oid) {
        oid = oid.wrapping_add(GROUP);
    }
    oid
}

fn add(all: &mut Relations, mut relation: Relation) {
    if relation.oid == NO_OID || all.get(relation.oid).is_some() {
        relation.oid = free_oid(&all.stored_name(&relation), |oid| all.get(oid).is_some());
    }
    all.insert(relation);
}

/// Adds a table and its indexes, unless SQL cannot read it.
fn add_table(all: &mut Relations, summary: &v1::TableSummary, qualifies: bool) {
    let Some(stored) = &summary.table else { return };
    let (Ok(table), oid) = (Table::of(Arc::new(stored.clone())), oid_of(stored)) else { return };
    if table.rules.is_type {
        return;
    }
    let key: Vec<_> = table.key_columns().into_iter().map(str::to_owned).collect();
    let unique =
        rules::Index { is_unique: true, included: table.rules.key_included.clone(), ..Default::default() };
    let primary = (!key.is_empty()).then(|| (oid + 1, table.key_name(), key, unique));
    let of_rule =
        |name, it: &rules::Constraint| Some((NO_OID, name, it.columns.clone(), it.index()?.clone()));
    let feeds = index::Index::all(&table).filter_map(|(feed, it)| {
        of_rule(local_name_beside(&stored.name, &feed.name()).into_owned(), &it.rule)
    });
    let others = table.rules.constraints.iter().filter_map(|it| of_rule(it.name.clone(), it));
    let indexes: Vec<_> = primary.into_iter().chain(feeds).chain(others).collect();
    let kind = match table.rules.sequence {
        Some(_) => Kind::Sequence,
        None => Kind::Table {
            rows: table.rules.rows_among(summary.rows_estimate),
            bytes: summary.bytes,
            has_index: !indexes.is_empty(),
        },
    };
    let (schema, name) = all.place(&table.name);
    let schema = if table.is_temporary() { Namespace::TEMPORARY } else { schema };
    add(all, Relation { oid, schema, name, columns: table.visible().cloned().collect(), kind });
    for (key_oid, name, names, mut index) in indexes {
        for text in index.expressions.iter_mut().chain(&mut index.predicate) {
            *text = written(&if qualifies { with_qualified_types(text) } else { text.clone() }, all);
        }
        let (columns, index) = described(&table, &names, index);
        let kind = Kind::Index(Index { table: oid, is_primary: key_oid != NO_OID, ..index });
        add(all, Relation { oid: key_oid, schema, name, columns, kind });
    }
}

/// The columns of an index, and the rest of its description.
fn described(table: &Table, names: &[String], index: rules::Index) -> (Vec<Column>, Index) {
    let rules::Index {
        is_unique,
        is_gin,
        nulls_are_equal,
        mut expressions,
        predicate,
        mut options,
        included,
        ..
    } = index;
    if expressions.is_empty() {
        expressions = names.iter().map(|name| quote_ident(name).into_owned()).collect();
    }
    options.resize(expressions.len(), String::new());
    let numbered = |text: &mut String| {
        if let Some((number, column)) =
            (1_usize..).zip(table.visible()).find(|(_, column)| quote_ident(&column.name) == *text)
        {
            return (number, column.clone());
        }
        let mut name = "expr".to_owned();
        match rules::expressions::parse(text) {
            Ok(Expr::Function(call)) => name = unqualified(&call.name),
            Ok(Expr::Identifier(_)) => {}
            _ => *text = format!("({text})"),
        }
        (0, Column::new(name, Type::Text))
    };
    let mut included: Vec<_> = included.iter().map(|name| quote_ident(name).into_owned()).collect();
    let (key, mut columns): (_, Vec<_>) = expressions.iter_mut().chain(&mut included).map(numbered).unzip();
    // The keys of a GIN index are elements, or parts of documents, or hashes of their paths.
    for (column, options) in columns.iter_mut().zip(&options).filter(|_| is_gin) {
        column.kind = match &column.kind {
            Type::Jsonb if options.contains("jsonb_path_ops") => Type::Integer,
            Type::Jsonb => Type::Text,
            array => array.element().clone(),
        };
    }
    let (table_name, items) =
        (local_name(&table.name).into_owned(), expressions.into_iter().zip(options).collect());
    (
        columns,
        Index {
            table_name,
            key,
            is_unique,
            is_gin,
            nulls_are_equal,
            items,
            included,
            predicate,
            ..Index::default()
        },
    )
}
