//! The rows about tables, views and indexes.

use super::built_in::{BTREE, GIN, data_type};
use super::constraints::{self, AllRules};
use super::facts::{Facts, Objects, facts};
use super::{columns, dump, views};
use crate::catalog::enums;
use crate::catalog::rules::{Rule, Rules};
use ebla_pgtypes::objects::names::Namespace;
use ebla_pgtypes::objects::relations::{Index, Kind, Relation, Relations};
use ebla_pgtypes::objects::{ROLE, types};

/// PostgreSQL's built-in relations are views from this OID on.
const FIRST_SYSTEM_VIEW: u32 = 12_000;

/// None for a table about other objects. Only `pg_class` and `pg_attribute` describe the catalog itself.
pub(super) fn rows<'a>(table: &str, relations: &'a Relations, rules: &'a AllRules) -> Option<Objects<'a>> {
    let of_users = relations.all().filter(|relation| !matches!(relation.kind, Kind::System));
    let of_kinds = |kinds: &'static str| of_users.filter(move |relation| kinds.contains(relkind(relation)));
    let indexes = || relations.all().filter_map(|relation| Some((relation, relation.index()?)));
    let summary = move |relation: &Relation| summary(relation, rules.get(&relation.oid));
    Some(match table {
        "pg_class" => Box::new(relations.all().map(|relation| class(relation, rules.get(&relation.oid)))),
        "pg_attribute" => Box::new(relations.all().flat_map(|it| columns::attributes(it, relations))),
        "pg_type" => Box::new(types::all().map(data_type).chain(relations.types.values().map(data_type))),
        "pg_enum" => Box::new(enums::labels(&relations.enums)),
        "pg_tables" | "pg_statio_all_tables" => Box::new(of_kinds("r").map(summary)),
        "pg_stat_user_tables" | "pg_statio_user_tables" => Box::new(of_kinds("rm").map(summary)),
        "pg_views" | "views" => Box::new(of_kinds("v").map(summary)),
        "pg_matviews" => Box::new(of_kinds("m").map(summary)),
        "pg_rewrite" => Box::new(of_kinds("vm").map(views::rule)),
        "pg_depend" => Box::new(
            of_kinds("vm")
                .flat_map(|view| views::dependencies(view, relations))
                .chain(constraints::dependencies(relations, rules))
                .chain(dump::dependencies(relations)),
        ),
        "tables" => Box::new(of_kinds("rv").map(summary)),
        "columns" => Box::new(of_kinds("rv").flat_map(|it| columns::standard(it, relations, rules))),
        "pg_index" | "pg_indexes" => Box::new(indexes().map(|it| index(it, relations))),
        _ => return constraints::rows(table, relations, rules),
    })
}

fn relkind(relation: &Relation) -> char {
    match relation.kind {
        Kind::System if relation.oid < FIRST_SYSTEM_VIEW => 'r',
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

fn class(relation: &Relation, rules: Option<&Rules>) -> Facts {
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
        relchecks: checks, relhastriggers: has_triggers(rules),
    })
}

/// What the system views show of a table or a view.
fn summary(relation: &Relation, rules: Option<&Rules>) -> Facts {
    let (name, schema, query) = (&relation.name, relation.schema.name, relation.query());
    let rows = if let Kind::Table { rows, .. } = relation.kind { Some(rows) } else { None };
    let table_type = if relation.schema == Namespace::TEMPORARY { "LOCAL TEMPORARY" } else { "BASE TABLE" };
    facts! {
        schemaname: schema, tablename: name, viewname: name, matviewname: name, definition: query,
        relid: relation.oid, relname: name, ispopulated: true, n_live_tup: rows,
        hasindexes: matches!(relation.kind, Kind::Table { has_index: true, .. }), hastriggers: has_triggers(rules),
        table_schema: schema, table_name: name, view_definition: query,
        table_type: if query.is_some() { "VIEW" } else { table_type }, check_option: "NONE",
        is_insertable_into: query.is_none(), is_typed: false, is_updatable: false,
        is_trigger_updatable: false, is_trigger_deletable: false, is_trigger_insertable_into: false,
    }
}

fn index((relation, index): (&Relation, &Index), all: &Relations) -> Facts {
    let (width, zeros) = (index.key.len(), vec![0; index.key.len()]);
    let order = |options: &str| {
        [" DESC NULLS LAST", " NULLS FIRST", " DESC"].iter().position(|it| options.ends_with(it))
    };
    let orders: Vec<_> =
        index.items.iter().map(|(_, options)| order(options).map_or(0, |place| place + 1)).collect();
    let computed = index.items.iter().zip(&index.key).filter(|(_, number)| **number == 0);
    let expressions: Vec<_> = computed.map(|((key, _), _)| &**key).collect();
    facts! {
        indexrelid: relation.oid, indrelid: index.table, indnatts: width, indnkeyatts: width,
        indisunique: index.is_unique, indisprimary: index.is_primary, indimmediate: true, indisvalid: true,
        indisready: true, indislive: true, indkey: index.key, indclass: zeros, indoption: orders,
        indnullsnotdistinct: index.nulls_are_equal, indpred: index.predicate,
        indexprs: (!expressions.is_empty()).then(|| expressions.join(", ")),
        indcollation: columns::typed(relation, all).map(|(.., kind)| kind.collation).collect::<Vec<_>>(),
        schemaname: relation.schema.name, tablename: index.table_name, indexname: relation.name,
        indexdef: relation.index_definition(false),
    }
}
