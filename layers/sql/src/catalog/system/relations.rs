//! The rows about tables, views and indexes.

use super::constraints::{self, AllRules};
use super::facts::{Facts, Objects, facts};
use super::fixed::{BTREE, GIN, HEAP, data_type};
use super::{columns, dump, views};
use crate::catalog::rules::{Rule, Rules};
use crate::catalog::{enums, extensions};
use ebla_pgtypes::objects::names::Namespace;
use ebla_pgtypes::objects::relations::{Index, Kind, Relation, Relations};
use ebla_pgtypes::objects::{ROLE, classes};
use ebla_pgtypes::types::oid_of;
use std::collections::BTreeMap;

/// PostgreSQL's built-in relations are views from this OID on, except the tables about the standard.
const FIRST_SYSTEM_VIEW: u32 = 12_000;

/// None for a table about other objects. They leave out the catalog itself, unless these relations are that.
pub(super) fn rows<'a>(table: &str, relations: &'a Relations, rules: &'a AllRules) -> Option<Objects<'a>> {
    let of_kinds =
        |kinds: &'static str| relations.all().filter(move |relation| kinds.contains(relkind(relation)));
    let indexes = || relations.all().filter_map(|relation| Some((relation, relation.index()?)));
    let summary = move |relation: &Relation| summary(relation, rules.get(&relation.oid));
    Some(match table {
        "pg_class" => {
            Box::new(relations.all().map(|relation| class(relation, relations, rules.get(&relation.oid))))
        }
        "pg_attribute" => Box::new(relations.all().flat_map(|it| columns::attributes(it, relations))),
        "pg_type" => Box::new(relations.types.values().map(data_type)),
        "pg_enum" => Box::new(enums::labels(&relations.enums)),
        "pg_tables" => Box::new(of_kinds("r").map(summary)),
        "pg_stat_all_tables"
        | "pg_stat_user_tables"
        | "pg_stat_xact_all_tables"
        | "pg_stat_xact_user_tables"
        | "pg_statio_all_tables"
        | "pg_statio_user_tables" => Box::new(of_kinds("rm").map(summary)),
        "pg_stat_all_indexes"
        | "pg_stat_user_indexes"
        | "pg_statio_all_indexes"
        | "pg_statio_user_indexes" => Box::new(indexes().filter_map(move |(it, index)| {
            Some(
                facts! { indexrelid: it.oid, indexrelname: it.name }
                    .and(summary(relations.get(index.table)?)),
            )
        })),
        "pg_statio_all_sequences" | "pg_statio_user_sequences" => Box::new(of_kinds("S").map(summary)),
        "pg_sequences" => Box::new(of_kinds("S").filter_map(|it| sequence(it, rules))),
        "pg_views" | "views" => Box::new(of_kinds("v").map(summary)),
        "pg_matviews" => Box::new(of_kinds("m").map(summary)),
        "pg_extension" => Box::new(extensions::rows(table, rules.values()).chain(dump::extension(relations))),
        "pg_available_extensions" | "pg_available_extension_versions" => {
            Box::new(extensions::rows(table, rules.values()))
        }
        "pg_rewrite" => Box::new(of_kinds("vm").map(views::rule)),
        "pg_depend" => Box::new(
            of_kinds("vm")
                .flat_map(|view| views::dependencies(view, relations))
                .chain(constraints::dependencies(relations, rules))
                .chain(dump::dependencies(relations)),
        ),
        "tables" => Box::new(of_kinds("rv").map(summary)),
        "columns" | "column_udt_usage" => {
            Box::new(of_kinds("rv").flat_map(|it| columns::standard(it, relations, rules)))
        }
        "pg_index" | "pg_indexes" => Box::new(indexes().map(|it| index(it, relations))),
        _ => return constraints::rows(table, relations, rules),
    })
}

fn relkind(relation: &Relation) -> char {
    match relation.kind {
        Kind::System if relation.oid < FIRST_SYSTEM_VIEW || relation.name.starts_with("sql_") => 'r',
        Kind::Table { .. } => 'r',
        Kind::System | Kind::View(_) => 'v',
        Kind::Materialized(_) => 'm',
        Kind::Index(_) => 'i',
        Kind::Sequence => 'S',
    }
}

/// PostgreSQL's foreign keys are triggers, and its tools look for them only if this says so.
fn has_triggers(rules: Option<&Rules>) -> bool {
    rules.is_some_and(|rules| !rules.links().is_empty())
}

pub(super) fn class(relation: &Relation, all: &Relations, rules: Option<&Rules>) -> Facts {
    let constraints = rules.iter().flat_map(|rules| &rules.constraints);
    let checks = constraints.filter(|it| matches!(it.rule, Rule::Check(_))).count();
    let own = match relation.kind {
        Kind::Table { rows, has_index, .. } => {
            facts! { reltuples: rows, relhasindex: has_index, relreplident: 'd' }
        }
        Kind::Materialized(_) => facts! { reltuples: -1, relhasrules: true, relreplident: 'd' },
        Kind::View(_) => facts! { reltuples: -1, relhasrules: true, relreplident: 'n' },
        Kind::Index(Index { is_gin, .. }) => {
            facts! { reltuples: 0, relam: if is_gin { GIN } else { BTREE }, relreplident: 'n' }
        }
        Kind::Sequence => facts! { reltuples: 1, relreplident: 'n' },
        Kind::System => facts! { reltuples: -1, relreplident: 'n' },
    };
    own.and(facts! {
        oid: relation.oid, relname: relation.name, relnamespace: relation.schema.oid, relowner: ROLE,
        relkind: relkind(relation), relnatts: relation.columns.len(), relispopulated: true,
        relpersistence: if relation.schema == Namespace::TEMPORARY { 't' } else { 'p' },
        relchecks: checks, relhastriggers: has_triggers(rules), reltype: all.row_type(relation).map_or(0, |it| it.oid),
        relam: if matches!(relkind(relation), 'r' | 'm') { HEAP } else { 0 },
    })
}

/// The row of `pg_sequences`, without its last value.
fn sequence(relation: &Relation, rules: &AllRules) -> Option<Facts> {
    let it = rules.get(&relation.oid)?.sequence.as_ref()?;
    Some(facts! {
        relid: relation.oid, schemaname: relation.schema.name, sequencename: relation.name, data_type: oid_of(&it.kind),
        start_value: it.start, min_value: it.min, max_value: it.max, increment_by: it.increment, cycle: it.cycles,
        cache_size: it.cache,
    })
}

pub(super) fn with_last_value(sequence: Facts, values: &BTreeMap<u32, i64>) -> Facts {
    facts! { last_value: sequence.oid("relid").and_then(|oid| values.get(&oid)) }.and(sequence)
}

/// The OIDs of the operator classes of an index. The columns of a GIN index have other types than those that it covers.
fn operator_classes(relation: &Relation, index: &Index, all: &Relations) -> Vec<u32> {
    let class = |(((_, options), number), (.., own)): ((&(String, String), &usize), (usize, _, _))| {
        let covered = || Some(columns::typed(all.get(index.table)?, all).find(|it| it.0 == *number)?.2);
        let (method, kind) = if index.is_gin { (GIN, covered()?) } else { (BTREE, own) };
        Some(classes::of_key(method, kind, options)?.oid)
    };
    let keys = index.items.iter().zip(&index.key).zip(columns::typed(relation, all));
    keys.map(class).map(Option::unwrap_or_default).collect()
}

/// What the system views show of a table or a view.
fn summary(relation: &Relation, rules: Option<&Rules>) -> Facts {
    let (name, schema, query) = (&relation.name, relation.schema.name, relation.query());
    let rows = if let Kind::Table { rows, .. } = relation.kind { Some(rows) } else { None };
    let is_view = matches!(relkind(relation), 'v' | 'm');
    let table_type = if relation.schema == Namespace::TEMPORARY { "LOCAL TEMPORARY" } else { "BASE TABLE" };
    facts! {
        schemaname: schema, tablename: name, viewname: name, matviewname: name, definition: query,
        relid: relation.oid, relname: name, ispopulated: true, n_live_tup: rows,
        hasindexes: matches!(relation.kind, Kind::Table { has_index: true, .. }), hastriggers: has_triggers(rules),
        table_schema: schema, table_name: name, view_definition: query,
        table_type: if is_view { "VIEW" } else { table_type }, check_option: "NONE",
        is_insertable_into: !is_view, is_typed: false, is_updatable: false,
        is_trigger_updatable: false, is_trigger_deletable: false, is_trigger_insertable_into: false,
    }
}

fn index((relation, index): (&Relation, &Index), all: &Relations) -> Facts {
    let width = index.items.len();
    let order = |options: &str| {
        [" DESC NULLS LAST", " NULLS FIRST", " DESC"].iter().position(|it| options.ends_with(it))
    };
    let orders: Vec<_> =
        index.items.iter().map(|(_, options)| order(options).map_or(0, |place| place + 1)).collect();
    let computed = index.items.iter().zip(&index.key).filter(|(_, number)| **number == 0);
    let expressions: Vec<_> = computed.map(|((key, _), _)| &**key).collect();
    facts! {
        indexrelid: relation.oid, indrelid: index.table, indnatts: index.key.len(), indnkeyatts: width,
        indisunique: index.is_unique, indisprimary: index.is_primary, indimmediate: true, indisvalid: true,
        indisready: true, indislive: true, indkey: index.key, indclass: operator_classes(relation, index, all), indoption: orders,
        indnullsnotdistinct: index.nulls_are_equal, indpred: index.predicate,
        indexprs: (!expressions.is_empty()).then(|| expressions.join(", ")),
        indcollation: columns::typed(relation, all).take(width).map(|(number, _, kind)| columns::collation(relation, number, all).unwrap_or(kind.collation)).collect::<Vec<_>>(),
        schemaname: relation.schema.name, tablename: index.table_name, indexname: relation.name,
        indexdef: relation.index_definition(false),
    }
}
