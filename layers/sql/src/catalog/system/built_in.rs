//! The rows about objects that every cluster has.

use super::facts::{Facts, Objects, facts};
use super::{Sources, fixed, namespaces, routines};
use crate::catalog::settings::Settings;
use crate::catalog::settings::known::{Kind, known};
use ebla_pgtypes::objects::names::Namespace;
use ebla_pgtypes::objects::{ROLE, TABLESPACE};
use ebla_pgtypes::session::Login;
use ebla_pgtypes::time::{SECOND, zone_abbreviations, zone_names};

/// A table that is not named here has only [`fixed`] rows, or none.
pub(super) fn rows<'a>(table: &str, sources: Sources<'a>) -> Objects<'a> {
    let (Sources { session, settings, .. }, login) = (sources, sources.login());
    let one = |facts: Facts| Box::new(std::iter::once(facts));
    let now_us =
        sources.context.transaction_us.unwrap_or_else(|| ebla_proto::clock::wall_ms().cast_signed() * 1_000);
    match table {
        "pg_timezone_names" => Box::new(zone_names(now_us).map(|(name, abbreviation, offset, is_dst)| {
            facts! { name: name, abbrev: abbreviation, utc_offset: offset * SECOND, is_dst: is_dst }
        })),
        "pg_timezone_abbrevs" => Box::new(zone_abbreviations(now_us).map(|(name, offset, is_dst)| {
            facts! { abbrev: name, utc_offset: offset * SECOND, is_dst: is_dst }
        })),
        "pg_stat_database" => {
            Box::new(rows("pg_database", sources).map(|it| facts! { datid: it.oid("oid") }.and(it)))
        }
        "enabled_roles" | "information_schema_catalog_name" => one(Facts::default()),
        "character_sets" => one(facts! { default_collate_catalog: login.database }),
        "pg_tablespace" => one(facts! { oid: TABLESPACE, spcname: "pg_default", spcowner: ROLE }),
        "pg_database" => {
            let all = sources.context.catalog.relations.iter();
            Box::new(all.flat_map(move |all| namespaces::databases(all, login.database)))
        }
        "pg_roles" | "pg_user" | "pg_authid" | "pg_shadow" => one(facts! {
            oid: ROLE, rolinherit: true, rolcanlogin: true, rolconnlimit: -1,
            usesysid: ROLE,
        }),
        "pg_namespace" | "schemata" => {
            let exists = move |it: &Namespace| *it != Namespace::TEMPORARY || session.has_temporary;
            Box::new(
                Namespace::all(sources.context).filter(exists).map(move |it| schema(it, &login.grantee())),
            )
        }
        "collations" | "collation_character_set_applicability" => {
            Box::new(fixed::collations().map(move |it| it.and(facts! { collation_catalog: login.database })))
        }
        "pg_settings" => Box::new(settings.all().filter_map(|(name, _)| setting(name, settings))),
        "pg_prepared_statements" => Box::new(session.statements.iter().cloned()),
        "routines" => Box::new(routines::functions().map(routines::standard)),
        "parameters" => Box::new(routines::functions().flat_map(routines::parameters)),
        "pg_cursors" => Box::new(session.cursors.iter().cloned()),
        _ if let Some(rows) = session.of_cluster.get(table) => Box::new(rows.iter().cloned()),
        _ => Box::new(std::iter::empty()),
    }
}

/// What holds for all objects.
pub(super) fn common(Login { user, database }: Login<'_>) -> Facts {
    facts! {
        rolname: user, usename: user, schema_owner: user, tableowner: user, viewowner: user, matviewowner: user,
        catalog_name: database, table_catalog: database, udt_catalog: database,
        constraint_catalog: database, unique_constraint_catalog: database, sequence_catalog: database,
        specific_catalog: database, routine_catalog: database, type_udt_catalog: database, view_catalog: database,
        object_catalog: database,
        sequenceowner: user, role_name: user, grantor: user, grantee: user,
    }
}

fn schema(Namespace { oid, name }: Namespace, owner: &str) -> Facts {
    // With these rights, as in a new PostgreSQL database, `pg_dump` revokes none.
    let rights =
        (oid == Namespace::PUBLIC.oid).then(|| [format!("{owner}=UC/{owner}"), format!("=U/{owner}")]);
    facts! { oid: oid, nspname: name, nspowner: ROLE, nspacl: rights, schema_name: name }
}

fn setting(name: &str, settings: &Settings) -> Option<Facts> {
    let (.., kind) = known(name)?;
    let shown = |all: &Settings| match all.milliseconds(name) {
        Some(ms) => Some(ms.to_string()),
        None => all.get(name).ok().map(str::to_owned),
    };
    let (value, default) = (shown(settings), shown(&Settings::default()));
    let integer = |min: i32, max: i32| facts! { vartype: "integer", min_val: min.to_string(), max_val: max.to_string() };
    let values = match kind {
        Kind::Switch | Kind::Fixed(Kind::Switch) => facts! { vartype: "bool" },
        Kind::Integer(min, max) => integer(min, max),
        Kind::Duration => integer(0, i32::MAX).and(facts! { unit: "ms" }),
        Kind::Choice(all) => facts! { vartype: "enum", enumvals: all },
        Kind::Text
        | Kind::Label
        | Kind::Encoding
        | Kind::Path
        | Kind::Timestamp
        | Kind::Time
        | Kind::Fixed(_)
        | Kind::ReadOnly => {
            facts! { vartype: "string" }
        }
    };
    Some(values.and(facts! {
        name: name, setting: value, boot_val: default, source: if value == default { "default" } else { "session" },
        context: if matches!(kind, Kind::ReadOnly) { "internal" } else { "user" },
    }))
}
