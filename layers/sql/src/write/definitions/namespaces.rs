//! Creates and drops databases and schemas. Each is [an empty table](ebla_kernel::meta::is_namespace).

use super::{Object, drop, enums, extensions};
use crate::catalog::record::editing;
use crate::catalog::rules::Rules;
use crate::catalog::system::load::oid_of;
use crate::catalog::view::View;
use crate::error::{Failure, Result, bad_query, failed, unsupported};
use crate::parse::definitions::{Level, NamespaceChange, Namespaces};
use crate::parse::names::DEFAULT_NAMES;
use crate::parse::names::{is_of_users, no_schema, shown};
use crate::run::Run;
use crate::run::databases::check_right;
use crate::write::draft::publish::edit_tables;
use datafusion::sql::sqlparser::ast::DropBehavior;
use ebla_client::v1;
use ebla_feed::{Feed, Kind, control};
use ebla_kernel::meta::{
    DEFAULT_DATABASE, PUBLIC_SCHEMA, check_table_name, is_built_in_namespace, lies_in, namespace_name,
};
use ebla_pgtypes::session::Session as _;

pub(crate) fn no_database(name: &str) -> Failure {
    let hint = format!(
        "database {name:?} does not exist: create it, or name another, such as the default database {DEFAULT_DATABASE:?}"
    );
    bad_query("3D000", hint)
}

/// Refuses any database but that of the session.
pub(super) async fn check_open(run: &Run, name: &str) -> Result<()> {
    let name = if DEFAULT_NAMES.contains(&name) { DEFAULT_DATABASE } else { name };
    if name == run.reading.settings.database() {
        return Ok(());
    }
    check_right(&run.reading.client, name).await?;
    if !run.has_namespace(&namespace_name(&[name])).await? {
        return Err(no_database(name));
    }
    Err(unsupported(format!("a session of {name:?} reaches it, but a reference to another database")))
}

pub(super) async fn change(
    run: &mut Run,
    Namespaces { level, names, change }: Namespaces,
) -> Result<&'static str> {
    for name in &names {
        match level {
            Level::Database => change_database(run, name, change).await?,
            Level::Schema => change_schema(run, name, change).await?,
        }
    }
    Ok(match (change, level) {
        (NamespaceChange::Create { .. }, Level::Database) => "CREATE DATABASE",
        (NamespaceChange::Create { .. }, Level::Schema) => "CREATE SCHEMA",
        (NamespaceChange::Drop { .. }, Level::Database) => "DROP DATABASE",
        (NamespaceChange::Drop { .. }, Level::Schema) => "DROP SCHEMA",
        (NamespaceChange::Owner, Level::Database) => "ALTER DATABASE",
        (NamespaceChange::Owner, Level::Schema) => "ALTER SCHEMA",
    })
}

async fn create(run: &mut Run, name: String) -> Result<()> {
    check_table_name(&name).map_err(|bad| unsupported(format!("the name {name:?} ({bad})")))?;
    run.stage(v1::Table { name, ..Default::default() }, Vec::new()).await.map(|_| ())
}

async fn change_database(run: &mut Run, name: &str, change: NamespaceChange) -> Result<()> {
    let login = run.caller.as_ref().map(|caller| caller.settings.login().database.to_owned());
    let (record, is_own) = (namespace_name(&[name]), login.is_some_and(|login| login == name));
    if !DEFAULT_NAMES.contains(&name) {
        check_right(&run.reading.client, name).await?;
    }
    let is_created = !DEFAULT_NAMES.contains(&name) && run.has_namespace(&record).await?;
    let exists = is_created || is_own || DEFAULT_NAMES.contains(&name);
    match change {
        NamespaceChange::Create { .. } if exists => {
            Err(bad_query("42P04", format!("database {name:?} already exists: choose another name")))
        }
        NamespaceChange::Create { .. } => {
            create(run, record).await?;
            create(run, namespace_name(&[name, PUBLIC_SCHEMA])).await
        }
        NamespaceChange::Drop { if_exists: true, .. } if !exists => Ok(()),
        NamespaceChange::Drop { .. } | NamespaceChange::Owner if !exists => Err(no_database(name)),
        NamespaceChange::Drop { .. } if is_own => {
            Err(failed("55006", "cannot drop the currently open database: connect to another one"))
        }
        NamespaceChange::Drop { .. } if !is_created => {
            Err(unsupported("DROP TABLE removes its tables, but a drop of the default database"))
        }
        NamespaceChange::Drop { cascades, .. } => drop_database(run, (name, &record), cascades).await,
        NamespaceChange::Owner => Ok(()),
    }
}

async fn drop_database(run: &mut Run, (name, record): (&str, &str), forces: bool) -> Result<()> {
    // A caller without a right to it gets its error here.
    let oid = oid_of(&*run.reading.stored(record).await?);
    let actor = run.actor().ok_or_else(|| unsupported("DROP DATABASE outside of a session"))?;
    if !forces && !actor.wait_until_unused(oid).await {
        let hint = format!(
            "database {name:?} is being accessed by other users: disconnect them, or add WITH (FORCE)"
        );
        return Err(failed("55006", hint));
    }
    let tables = run.listed().await?.iter().flat_map(|summary| &summary.table);
    let dropped = tables.filter(|table| lies_in(&table.name, record));
    let edits = dropped.map(|table| v1::TableEdit { new_name: String::new(), ..editing(table) }).collect();
    edit_tables(&run.reading.client, edits).await?;
    // Each worker ends its sessions of that database. By now no pool can connect again.
    control::tell_workers(&run.reading.client).await;
    if forces && !actor.wait_until_unused(oid).await {
        run.reading.note(format!("some sessions of database {name:?} have yet to end"));
    }
    Ok(())
}

async fn change_schema(run: &mut Run, name: &str, change: NamespaceChange) -> Result<()> {
    let record = namespace_name(&[run.reading.settings.database(), name]);
    let exists = !is_of_users(name) || run.has_namespace(&record).await?;
    match change {
        NamespaceChange::Create { .. } if name.starts_with("pg_") => {
            Err(bad_query("42939", "the prefix pg_ is reserved for system schemas: choose another name"))
        }
        NamespaceChange::Create { if_not_exists: false } if exists => {
            Err(bad_query("42P06", format!("schema {name:?} already exists: choose another name")))
        }
        NamespaceChange::Create { .. } => {
            if let Some(caller) = run.caller.as_ref().filter(|caller| caller.settings.login().user == name) {
                caller.settings.change_home(|home| home.user_schema = Some(name.to_owned()));
            }
            if exists { Ok(()) } else { create(run, record).await }
        }
        NamespaceChange::Drop { if_exists: true, .. } if !exists => Ok(()),
        NamespaceChange::Drop { .. } | NamespaceChange::Owner if !exists => Err(no_schema(name)),
        NamespaceChange::Drop { .. } if !is_of_users(name) || is_built_in_namespace(&record) => {
            Err(unsupported("a database of your own can lose its public, but a drop of a built-in schema"))
        }
        NamespaceChange::Drop { cascades, .. } => drop_schema(run, (name, &record), cascades).await,
        NamespaceChange::Owner => Ok(()),
    }
}

/// The relations of one kind in a schema. No kind stands for enums.
async fn contents(run: &mut Run, record: &str, kind: Option<Object>) -> Result<Vec<String>> {
    let listed = run.listed().await?;
    let kind_of = |table: &v1::Table| match Rules::of(table).unwrap_or_default() {
        Rules { is_type: true, .. } => None,
        Rules { sequence: Some(_), .. } => Some(Object::Sequence),
        Rules { .. } => Some(Object::Table),
    };
    let is_relation = |table: &&v1::Table| !Rules::of(table).is_ok_and(|rules| rules.extensions.is_some());
    let tables = listed
        .iter()
        .flat_map(|it| &it.table)
        .filter(is_relation)
        .map(|table| (table.name.clone(), kind_of(table)));
    let feeds = Feed::listed(listed).into_iter().filter(|feed| feed.spec.sink == Kind::View);
    let all = tables
        .chain(View::all(listed).map(|view| (view.name, Some(Object::View))))
        .chain(feeds.map(|feed| (feed.name(), Some(Object::Materialized))));
    Ok(all
        .filter(|(name, own)| *own == kind && name != record && lies_in(name, record))
        .map(|it| it.0)
        .collect())
}

async fn drop_schema(run: &mut Run, (schema, record): (&str, &str), cascades: bool) -> Result<()> {
    run.lock_table(record).await?;
    for kind in [Object::View, Object::Materialized, Object::Table, Object::Sequence]
        .map(Some)
        .into_iter()
        .chain([None])
    {
        let names = contents(run, record, kind).await?;
        if let Some(name) = names.first().filter(|_| !cascades) {
            let hint = format!("{} depends on schema {schema:?}: drop it first, or add CASCADE", shown(name));
            return Err(bad_query("2BP01", hint));
        }
        if let Some(kind) = kind {
            drop::all(run, names, kind, true, Some(DropBehavior::Cascade)).await?;
            continue;
        }
        for name in names {
            enums::remove(run, &name, true, true).await?;
        }
    }
    if schema == PUBLIC_SCHEMA {
        extensions::remove_public(run, cascades).await?;
    }
    let stored = run.reading.stored(record).await?;
    run.discard(&stored, false);
    Ok(())
}
