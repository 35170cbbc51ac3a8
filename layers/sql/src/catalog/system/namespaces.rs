//! The databases and schemas in a master's list, and stored names as a session writes them.

use super::facts::{Facts, facts};
use super::load::{free_oid, oid_of};
use crate::catalog::settings::Settings;
use crate::catalog::view::View;
use ebla_client::v1;
use ebla_feed::{Feed, Kind};
use ebla_kernel::meta::{DEFAULT_DATABASE, PUBLIC_SCHEMA, QualifiedName, is_namespace};
use ebla_pgtypes::objects::names::{self, Name, Namespace};
use ebla_pgtypes::objects::relations::{Database, Relations};
use ebla_pgtypes::objects::{DATABASE, ROLE, TABLESPACE, UTF8};
use ebla_pgtypes::strings::quote_ident;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

const REGCLASS: &str = "::regclass";

/// The tables of one database.
pub(crate) fn tables_of<'a>(listed: &'a [v1::TableSummary], database: &str) -> Cow<'a, [v1::TableSummary]> {
    let belongs = |summary: &&v1::TableSummary| {
        summary
            .table
            .iter()
            .all(|it| !is_namespace(&it.name) && QualifiedName::of(&it.name).database == database)
    };
    if listed.iter().all(|it| belongs(&it)) {
        listed.into()
    } else {
        listed.iter().filter(belongs).cloned().collect()
    }
}

/// No relations yet, but the databases and the session's schemas. A right to a table also shows those around it.
pub(super) fn relations(listed: &[v1::TableSummary], settings: &Settings) -> Relations {
    let mut all = Relations::default();
    (all.database, all.path) = (settings.database().to_owned(), settings.path());
    let tables = || listed.iter().filter_map(|summary| Some((summary.table.as_ref()?, summary.bytes)));
    let mut oids: BTreeMap<_, _> = tables()
        .filter(|(table, _)| is_namespace(&table.name))
        .map(|(table, _)| (QualifiedName::of(&table.name), oid_of(table)))
        .map(|(name, oid)| ((name.database.into_owned(), name.schema.into_owned()), oid))
        .collect();
    oids.insert((DEFAULT_DATABASE.to_owned(), String::new()), DATABASE);
    let oid = |database: &str, schema: &str| {
        let known = oids.get(&(database.to_owned(), schema.to_owned())).copied();
        known.unwrap_or_else(|| free_oid(&format!("{database}:{schema}"), |_| false))
    };
    let materialized = Feed::listed(listed).into_iter().filter(|it| it.spec.sink == Kind::View);
    let views = View::all(listed).map(|view| view.name).chain(materialized.map(|it| it.name()));
    let names = tables().map(|(table, bytes)| (table.name.clone(), bytes)).chain(views.map(|name| (name, 0)));
    // The empty name is a bare one.
    for (name, bytes) in names.chain([(String::new(), 0)]) {
        let QualifiedName { database, schema, .. } = QualifiedName::of(&name);
        let new = || Database { oid: oid(&database, ""), bytes: 0 };
        all.databases.entry(database.to_string()).or_insert_with(new).bytes += bytes;
        if database == all.database && !schema.is_empty() && !all.schemas.contains_key(&*schema) {
            let own = Namespace { oid: oid(&database, &schema), name: Name::new(&schema) };
            all.schemas
                .insert(schema.to_string(), if schema == PUBLIC_SCHEMA { Namespace::PUBLIC } else { own });
        }
    }
    let own = Database { oid: oid(&all.database, ""), bytes: 0 };
    all.databases.entry(all.database.clone()).or_insert(own);
    all
}

/// The rows of `pg_database`. A session in the default one sees it under the name of its `login` too.
pub(super) fn databases<'a>(all: &'a Relations, login: &'a str) -> impl Iterator<Item = Facts> + 'a {
    let has_alias = login != all.database;
    let oid = move |name: &str, oid| if has_alias && name == all.database { DATABASE + 1 } else { oid };
    let others = all.databases.iter().filter(move |(name, _)| !has_alias || *name != login);
    let alias = has_alias.then_some((login, DATABASE));
    alias.into_iter().chain(others.map(move |(name, it)| (name.as_str(), oid(name, it.oid)))).map(|(name, oid)| {
        facts! {
            oid: oid, datname: name, datdba: ROLE, encoding: UTF8, datlocprovider: 'c', datallowconn: true,
            datconnlimit: -1, dattablespace: TABLESPACE, datcollate: "C", datctype: "C.UTF-8",
        }
    })
}

/// Stored SQL text with the names that the session would write. Of its strings, only those of `nextval` and `regclass` have names.
pub(super) fn written(text: &str, all: &Relations) -> String {
    let (mut done, mut rest) = (String::new(), text);
    while let Some(start) = rest.find(['"', '\'']) {
        let quote = &rest[start..=start];
        let end = rest[start + 1..].find(quote).map_or(rest.len(), |length| start + length + 2);
        let (before, token) = (&rest[..start], &rest[start..end]);
        let content = token.trim_matches(['"', '\'']);
        let stored = content.strip_prefix("public.\"").unwrap_or(content);
        let is_name = quote == "\"" || before.to_ascii_lowercase().ends_with("nextval(");
        match QualifiedName::parse(stored).filter(|name| is_name && name.database == all.database) {
            None if let Some([schema, name]) = regclass_name(&rest[start..], token.len()).as_deref()
                && !(before.is_empty() && done.ends_with('\'')) =>
            {
                done += &format!("{before}'{}'", shortest((schema, name), all))
            }
            None => done += &rest[..end],
            Some(name) if quote == "\"" => {
                done += &(before.trim_end_matches("public.").to_owned()
                    + &shortest((&name.schema, &name.name), all))
            }
            Some(name) => {
                done +=
                    &format!("{before}'{}'", shortest((&name.schema, &name.name), all).replace('\'', "''"))
            }
        }
        rest = &rest[end..];
    }
    done + rest
}

/// The OIDs of what a [`written`] text names in `regclass` literals, except for indexes. A dump must create those first.
pub(super) fn named_in_literals(text: &str, all: &Relations) -> BTreeSet<u32> {
    let quotes = || text.match_indices('\'').map(|(at, _)| at);
    let within = |schema: &String, name: &str| all.in_schema(*all.schemas.get(schema)?, name);
    let named = |(start, end): (usize, usize)| match &regclass_name(&text[start..], end + 1 - start)?[..] {
        [schema, name] => within(schema, name),
        [name] => all.path.iter().find_map(|schema| within(schema, name)),
        _ => None,
    };
    let relations = quotes().zip(quotes().skip(1)).step_by(2).filter_map(named);
    relations.filter(|it| it.index().is_none()).map(|it| it.oid).collect()
}

/// The parts of the name in the string with which a text begins, if that is cast to `regclass`.
fn regclass_name(text: &str, length: usize) -> Option<Vec<String>> {
    let (string, rest) = text.split_at(length);
    let (cast, after) = rest.split_at_checked(REGCLASS.len())?;
    // An array has braces, and another type a longer name.
    if !cast.eq_ignore_ascii_case(REGCLASS)
        || string.contains('{')
        || after.starts_with(|c: char| c.is_alphanumeric() || c == '_')
    {
        return None;
    }
    names::parts(string.strip_prefix('\'')?.strip_suffix('\'')?).ok()
}

/// With its schema, unless the path finds it.
fn shortest((schema, name): (&str, &str), all: &Relations) -> String {
    let has_it = |other: &&String| {
        *other == schema || all.schemas.get(*other).is_some_and(|other| all.in_schema(*other, name).is_some())
    };
    if all.path.iter().find(has_it).is_some_and(|first| first == schema) {
        return quote_ident(name).into_owned();
    }
    format!("{}.{}", quote_ident(schema), quote_ident(name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn shop() -> Relations {
        let mut all = Relations::default();
        (all.database, all.path) = ("shop".to_owned(), vec!["public".to_owned()]);
        all
    }

    #[test]
    fn stored_names_are_written_as_in_sql_and_strings_stay() {
        for (stored, shown) in [
            (
                r#"SELECT 'a''"shop:x:y"' FROM public."shop:jobs:A~20b""#,
                r#"SELECT 'a''"shop:x:y"' FROM jobs."A b""#,
            ),
            (
                r#"nextval('public."shop:public:s"'::regclass) + "a:b:c""#,
                r#"nextval('s'::regclass) + "a:b:c""#,
            ),
            (
                "'public.t'::REGCLASS, 'jobs.t'::regclass, 'public.t', 'a''public.t'::regclass",
                "'t'::REGCLASS, 'jobs.t'::regclass, 'public.t', 'a''public.t'::regclass",
            ),
            (
                "'{public.t}'::regclass[], 'public.t'::regclass2",
                "'{public.t}'::regclass[], 'public.t'::regclass2",
            ),
            (r#"nextval('"shop:it~27s:s"')"#, r#"nextval('"it''s".s')"#),
        ] {
            assert_eq!(written(stored, &shop()), shown);
        }
    }

    proptest! {
        #[test]
        fn a_text_without_stored_names_stays(text in "[a\"': é]{0,12}") {
            prop_assert_eq!(written(&text, &shop()), text);
        }

        #[test]
        fn literals_name_only_what_exists(text in "(['\".aé]|::regclass){0,12}") {
            prop_assert!(named_in_literals(&written(&text, &shop()), &shop()).is_empty());
        }
    }
}
