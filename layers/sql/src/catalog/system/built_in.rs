//! The rows about objects that every cluster has.

use super::facts::{Facts, Objects, facts};
use super::{Sources, dump, namespaces};
use ebla_pgtypes::objects::names::Namespace;
use ebla_pgtypes::objects::routines::{self, Routine};
use ebla_pgtypes::objects::types::{C_COLLATION, DEFAULT_COLLATION, TypeRow};
use ebla_pgtypes::objects::{ROLE, TABLESPACE};
use ebla_pgtypes::session::Login;
use ebla_pgtypes::types::{TYPES, is_preferred, type_of_oid};
use ebla_pgtypes::{Body, Coercion, Volatility, declared_coercion};

/// OIDs as in PostgreSQL.
pub(super) const BTREE: u32 = 403;
pub(super) const GIN: u32 = 2_742;
const CATALOG: u32 = Namespace::CATALOG.oid;
const INTERNAL: u32 = 12;
const FIRST_CAST: u32 = 10_000;

/// A table that is not named here is empty, because Ebla has no such objects.
pub(super) fn rows<'a>(table: &str, sources: Sources<'a>) -> Objects<'a> {
    let (Sources { session, settings, .. }, login) = (sources, sources.login());
    let one = |facts: Facts| Box::new(std::iter::once(facts));
    let is_operator = |routine: &Routine| routine.function.signature.is_operator();
    match table {
        "pg_am" => Box::new(
            [(BTREE, "btree"), (GIN, "gin")]
                .into_iter()
                .map(|(oid, name)| facts! { oid: oid, amname: name, amtype: 'i' }),
        ),
        "pg_language" => one(facts! { oid: INTERNAL, lanname: "internal", lanowner: ROLE }),
        "pg_tablespace" => one(facts! { oid: TABLESPACE, spcname: "pg_default", spcowner: ROLE }),
        "pg_database" => {
            let all = sources.context.catalog.relations.iter();
            Box::new(all.flat_map(move |all| namespaces::databases(all, login.database)))
        }
        "pg_roles" | "pg_user" => one(facts! {
            oid: ROLE, rolinherit: true, rolcanlogin: true, rolconnlimit: -1,
            usesysid: ROLE,
        }),
        "pg_namespace" | "schemata" => {
            let exists = move |it: &Namespace| *it != Namespace::TEMPORARY || session.has_temporary;
            Box::new(
                Namespace::all(sources.context).filter(exists).map(move |it| schema(it, &login.grantee())),
            )
        }
        "pg_collation" => Box::new(collations()),
        "pg_settings" => Box::new(settings.all().map(|(name, value)| match settings.milliseconds(name) {
            Some(ms) => facts! { name: name, setting: ms.to_string(), unit: "ms" },
            None => facts! { name: name, setting: value },
        })),
        "pg_proc" => Box::new(routines::all().iter().filter(move |it| !is_operator(it)).map(function)),
        "pg_operator" => Box::new(routines::all().iter().filter(move |it| is_operator(it)).map(operator)),
        "pg_cursors" => Box::new(session.cursors.iter().cloned()),
        "pg_stat_activity" => Box::new(session.activities.iter().cloned()),
        "pg_extension" => {
            Box::new(sources.context.catalog.relations.as_ref().and_then(dump::extension).into_iter())
        }
        "pg_cast" => Box::new(casts()),
        _ => Box::new(std::iter::empty()),
    }
}

/// What holds for all objects.
pub(super) fn common(Login { user, database }: Login<'_>) -> Facts {
    facts! {
        rolname: user, usename: user, schema_owner: user, tableowner: user, viewowner: user, matviewowner: user,
        catalog_name: database, table_catalog: database, udt_catalog: database,
        constraint_catalog: database, unique_constraint_catalog: database, sequence_catalog: database,
    }
}

fn schema(Namespace { oid, name }: Namespace, owner: &str) -> Facts {
    // With these rights, as in a new PostgreSQL database, `pg_dump` revokes none.
    let rights =
        (oid == Namespace::PUBLIC.oid).then(|| [format!("{owner}=UC/{owner}"), format!("=U/{owner}")]);
    facts! { oid: oid, nspname: name, nspowner: ROLE, nspacl: rights, schema_name: name }
}

fn collations() -> impl Iterator<Item = Facts> {
    let all = [
        facts! { oid: DEFAULT_COLLATION, collname: "default", collprovider: 'd' },
        facts! { oid: C_COLLATION, collname: "C", collprovider: 'c', collcollate: "C", collctype: "C" },
    ];
    let common =
        facts! { collnamespace: CATALOG, collowner: ROLE, collisdeterministic: true, collencoding: -1 };
    all.into_iter().map(move |own| own.and(common.clone()))
}

pub(super) fn data_type(row @ TypeRow { physical, .. }: &TypeRow) -> Facts {
    let kind = match row.category {
        'P' | 'X' => 'p',
        'E' => 'e',
        _ => 'b',
    };
    facts! {
        oid: row.oid, typname: row.name, typnamespace: row.schema().oid, typowner: ROLE, typisdefined: true,
        typtype: kind, typcategory: row.category,
        typispreferred: type_of_oid(row.oid).is_some_and(|kind| is_preferred(&kind)),
        typdelim: ',', typelem: row.element, typarray: row.array, typtypmod: -1, typcollation: row.collation,
        typlen: physical.length, typbyval: physical.is_by_value(), typalign: physical.alignment,
        typstorage: physical.storage, typinput: physical.input.0,
    }
}

fn function(routine: &Routine) -> Facts {
    let (function, parameters) = (routine.function, &routine.function.signature.parameters);
    let kind = match function.body {
        Body::Aggregate => 'a',
        Body::Window => 'w',
        Body::Scalar(_) | Body::Set(_) | Body::Refused => 'f',
    };
    let (volatility, parallel) = match function.volatility {
        Volatility::Immutable => ('i', 's'),
        Volatility::Stable => ('s', 's'),
        Volatility::Volatile => ('v', 'r'),
    };
    let names: Option<Vec<_>> = parameters.iter().map(|parameter| parameter.name.as_ref()).collect();
    facts! {
        oid: routine.oid, proname: function.signature.name, pronamespace: CATALOG, proowner: ROLE,
        prolang: INTERNAL, prosrc: function.signature.text, prokind: kind, provolatile: volatility,
        proparallel: parallel, proisstrict: function.is_strict && kind == 'f',
        proretset: matches!(function.body, Body::Set(_)), prorettype: routine.result.oid,
        pronargs: parameters.len(), provariadic: routine.variadic, procost: 1, prorows: 0,
        pronargdefaults: parameters.iter().filter(|parameter| parameter.default.is_some()).count(),
        proargtypes: routine.parameters.iter().map(|kind| kind.oid).collect::<Vec<_>>(),
        proargnames: names.filter(|names| !names.is_empty()),
    }
}

fn operator(routine: &Routine) -> Facts {
    let (kind, left) = if let [left, _] = routine.parameters[..] { ('b', left.oid) } else { ('l', 0) };
    facts! {
        oid: routine.oid, oprname: routine.function.signature.name, oprnamespace: CATALOG, oprowner: ROLE,
        oprkind: kind, oprleft: left, oprright: routine.parameters.last().map(|right| right.oid),
        oprresult: routine.result.oid,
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
