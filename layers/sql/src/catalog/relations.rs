//! The rows about tables, views, indexes and primary keys.

use super::built_in::BTREE;
use super::columns;
use super::facts::{Facts, Objects, facts};
use ebla_pgtypes::objects::ROLE;
use ebla_pgtypes::objects::relations::{CONSTRAINT_OFFSET, Index, Kind, Relation, Relations};
use ebla_pgtypes::session::NAME;

/// PostgreSQL's built-in relations are views from this OID on.
const FIRST_SYSTEM_VIEW: u32 = 12_000;

/// None for a table about other objects. Only `pg_class` and `pg_attribute` describe the catalog itself.
pub(super) fn rows<'a>(table: &str, relations: &'a Relations) -> Option<Objects<'a>> {
    let of_users = relations.all().filter(|relation| !matches!(relation.kind, Kind::System));
    let of_kinds = |kinds: &'static str| of_users.filter(move |relation| kinds.contains(relkind(relation)));
    let indexes = || relations.all().filter_map(|relation| Some((relation, relation.index()?)));
    let keys = || indexes().filter(|(_, index)| index.is_primary);
    Some(match table {
        "pg_class" => Box::new(relations.all().map(class)),
        "pg_attribute" => Box::new(relations.all().flat_map(columns::attributes)),
        "pg_tables" => Box::new(of_kinds("r").map(summary)),
        "pg_views" | "views" => Box::new(of_kinds("v").map(summary)),
        "pg_matviews" => Box::new(of_kinds("m").map(summary)),
        "tables" => Box::new(of_kinds("rv").map(summary)),
        "columns" => Box::new(of_kinds("rv").flat_map(columns::standard)),
        "pg_index" | "pg_indexes" => Box::new(indexes().map(index)),
        "pg_constraint" | "table_constraints" => Box::new(keys().map(constraint)),
        "key_column_usage" | "constraint_column_usage" => Box::new(keys().flat_map(|key| {
            key.0.columns.iter().zip(1..).map(move |(column, number)| {
                constraint(key).and(facts! { column_name: column.name, ordinal_position: number })
            })
        })),
        _ => return None,
    })
}

fn relkind(relation: &Relation) -> char {
    match relation.kind {
        Kind::System if relation.oid < FIRST_SYSTEM_VIEW => 'r',
        Kind::Table { .. } => 'r',
        Kind::System | Kind::View(_) => 'v',
        Kind::Materialized(_) => 'm',
        Kind::Index(_) => 'i',
    }
}

fn class(relation: &Relation) -> Facts {
    let own = match relation.kind {
        Kind::Table { rows, has_index, .. } => {
            facts! { reltuples: rows, relhasindex: has_index, relreplident: 'd' }
        }
        Kind::Materialized(_) => facts! { reltuples: -1, relhasrules: true, relreplident: 'd' },
        Kind::View(_) => facts! { reltuples: -1, relhasrules: true, relreplident: 'n' },
        Kind::Index(_) => facts! { reltuples: 0, relam: BTREE, relreplident: 'n' },
        Kind::System => facts! { reltuples: -1, relreplident: 'n' },
    };
    own.and(facts! {
        oid: relation.oid, relname: relation.name, relnamespace: relation.schema.oid, relowner: ROLE,
        relkind: relkind(relation), relnatts: relation.columns.len(), relpersistence: 'p', relispopulated: true,
    })
}

/// What the system views show of a table or a view.
fn summary(relation: &Relation) -> Facts {
    let (name, schema, query) = (&relation.name, relation.schema.name, relation.query());
    facts! {
        schemaname: schema, tablename: name, viewname: name, matviewname: name, definition: query,
        tableowner: NAME, viewowner: NAME, matviewowner: NAME, ispopulated: true,
        hasindexes: matches!(relation.kind, Kind::Table { has_index: true, .. }),
        table_catalog: NAME, table_schema: schema, table_name: name, view_definition: query,
        table_type: if query.is_some() { "VIEW" } else { "BASE TABLE" }, check_option: "NONE",
        is_insertable_into: query.is_none(), is_typed: false, is_updatable: false,
        is_trigger_updatable: false, is_trigger_deletable: false, is_trigger_insertable_into: false,
    }
}

fn index((relation, index): (&Relation, &Index)) -> Facts {
    let (width, zeros) = (index.key.len(), vec![0; index.key.len()]);
    facts! {
        indexrelid: relation.oid, indrelid: index.table, indnatts: width, indnkeyatts: width,
        indisunique: index.is_primary, indisprimary: index.is_primary, indimmediate: true, indisvalid: true,
        indisready: true, indislive: true, indkey: index.key, indclass: zeros, indoption: zeros,
        indcollation: columns::typed(relation).map(|(.., kind)| kind.collation).collect::<Vec<_>>(),
        schemaname: relation.schema.name, tablename: index.table_name, indexname: relation.name,
        indexdef: relation.index_definition(false),
    }
}

fn constraint((Relation { oid, name, schema, .. }, index): (&Relation, &Index)) -> Facts {
    facts! {
        oid: oid + CONSTRAINT_OFFSET, conname: name, connamespace: schema.oid, contype: 'p',
        conrelid: index.table, conindid: oid, conkey: index.key, convalidated: true, conislocal: true,
        connoinherit: true, confupdtype: ' ', confdeltype: ' ', confmatchtype: ' ',
        constraint_catalog: NAME, constraint_schema: schema.name, constraint_name: name,
        table_catalog: NAME, table_schema: schema.name, table_name: index.table_name,
        constraint_type: "PRIMARY KEY", is_deferrable: false, initially_deferred: false, enforced: true,
    }
}
