//! The rows that are the same in every statement: built-in objects, and the catalog itself.

use super::constraints::AllRules;
use super::facts::{Facts, Objects, facts};
use super::{SYSTEM, columns, relations, routines};
use ebla_pgtypes::objects::names::Namespace;
use ebla_pgtypes::objects::routines::{INTERNAL, support_oid};
use ebla_pgtypes::objects::types::{self, COLLATIONS, DEFAULT_COLLATION, TypeRow};
use ebla_pgtypes::objects::{ROLE, classes};
use ebla_pgtypes::types::{TYPES, is_preferred, type_of_oid};
use ebla_pgtypes::{Coercion, declared_coercion};
use std::collections::BTreeSet;

/// OIDs as in PostgreSQL.
pub(super) const HEAP: u32 = 2;
pub(super) const BTREE: u32 = 403;
pub(super) const GIN: u32 = 2_742;
pub(super) const CATALOG: u32 = Namespace::CATALOG.oid;
const FIRST_CAST: u32 = 10_000;

/// The access methods with their kinds and handlers.
const METHODS: [(u32, &str, char, &str); 3] = [
    (HEAP, "heap", 't', "heap_tableam_handler"),
    (BTREE, "btree", 'i', "bthandler"),
    (GIN, "gin", 'i', "ginhandler"),
];

pub(super) fn rows(table: &str) -> Objects<'static> {
    match table {
        "pg_class" => Box::new(SYSTEM.all().map(|it| relations::class(it, &SYSTEM, None))),
        "pg_attribute" => Box::new(SYSTEM.all().flat_map(|it| columns::attributes(it, &SYSTEM))),
        "columns" | "tables" | "views" | "pg_tables" | "pg_views" => {
            static NO_RULES: AllRules = AllRules::new();
            relations::rows(table, &SYSTEM, &NO_RULES).unwrap_or_else(|| Box::new(std::iter::empty()))
        }
        "pg_type" => Box::new(types::all().chain(SYSTEM.types.values()).map(data_type)),
        "pg_am" => Box::new(METHODS.into_iter().map(|(oid, name, kind, handler)| {
            facts! { oid: oid, amname: name, amtype: kind, amhandler: support_oid(handler) }
        })),
        "pg_opclass" => Box::new(classes::all().iter().map(|it| {
            facts! {
                oid: it.oid, opcmethod: it.method, opcname: it.name, opcnamespace: CATALOG, opcowner: ROLE,
                opcfamily: it.family.0, opcintype: it.input, opcdefault: it.is_default, opckeytype: it.key,
            }
        })),
        "pg_opfamily" => {
            let all: BTreeSet<_> = classes::all().iter().map(|it| (it.family, it.method)).collect();
            Box::new(all.into_iter().map(|((oid, name), method)| {
                facts! { oid: oid, opfmethod: method, opfname: name, opfnamespace: CATALOG, opfowner: ROLE }
            }))
        }
        "pg_language" => {
            Box::new(std::iter::once(facts! { oid: INTERNAL, lanname: "internal", lanowner: ROLE }))
        }
        "pg_collation" => Box::new(collations()),
        "pg_proc" => Box::new(routines::functions().map(routines::function)),
        "pg_aggregate" => Box::new(routines::functions().filter_map(routines::aggregate)),
        "pg_operator" => Box::new(routines::operators()),
        "pg_cast" => Box::new(casts()),
        _ => Box::new(std::iter::empty()),
    }
}

pub(super) fn collations() -> impl Iterator<Item = Facts> {
    COLLATIONS.into_iter().map(|(oid, name)| {
        let locale = (oid != DEFAULT_COLLATION).then_some(name);
        facts! {
            oid: oid, collname: name, collprovider: locale.map_or('d', |_| 'c'), collcollate: locale, collctype: locale,
            collnamespace: CATALOG, collowner: ROLE, collisdeterministic: true, collencoding: -1,
            collation_schema: Namespace::CATALOG.name, collation_name: name,
        }
    })
}

pub(super) fn data_type(row @ TypeRow { physical, .. }: &TypeRow) -> Facts {
    let kind = match row.category {
        'P' | 'X' => 'p',
        'E' => 'e',
        'C' => 'c',
        _ => 'b',
    };
    let [input, output, receive, send, modifier_input, modifier_output, analyze, subscript] =
        physical.functions;
    facts! {
        oid: row.oid, typname: row.name, typnamespace: row.schema().oid, typowner: ROLE, typisdefined: true,
        typtype: kind, typcategory: row.category, typrelid: row.relation.filter(|_| kind == 'c').unwrap_or(0),
        typispreferred: type_of_oid(row.oid).is_some_and(|kind| is_preferred(&kind)),
        typdelim: ',', typelem: row.element, typarray: row.array, typtypmod: -1, typcollation: row.collation,
        typlen: physical.length, typbyval: physical.is_by_value(), typalign: physical.alignment,
        typstorage: physical.storage, typinput: input, typoutput: output, typreceive: receive, typsend: send,
        typmodin: modifier_input, typmodout: modifier_output, typanalyze: analyze, typsubscript: subscript,
    }
}

fn casts() -> impl Iterator<Item = Facts> {
    let pairs = TYPES.iter().flat_map(|from| TYPES.iter().map(move |to| (from, to)));
    pairs.filter(|(from, to)| from.oid != to.oid).zip(FIRST_CAST..).filter_map(|((from, to), oid)| {
        let context = match declared_coercion(&from.kind, &to.kind)? {
            Coercion::Implicit => 'i',
            Coercion::Assignment => 'a',
            Coercion::Explicit => 'e',
        };
        Some(facts! { oid: oid, castsource: from.oid, casttarget: to.oid, castcontext: context, castmethod: 'f' })
    })
}
