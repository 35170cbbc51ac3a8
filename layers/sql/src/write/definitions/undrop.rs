//! Brings a dropped table back, with what it needs, or a dropped database or schema with its tables.

use super::relink_table;
use super::rename::follow;
use super::returned::{Fate, Neighbours, Past, was_named};
use crate::catalog::record::{editing, set_definition};
use crate::catalog::rules::Rules;
use crate::catalog::rules::expressions::sequences_in;
use crate::catalog::view::VIEW;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Client, Error, Reason, v1};
use ebla_feed::{Feed, Spec, control};
use ebla_kernel::definition::{READ_ONLY, TABLE, UNLINKED};
use ebla_kernel::meta::{
    Superseded, is_built_in_namespace, is_namespace, lies_in, local_name, name_beside, namespaces_of,
    retired_of,
};
use ebla_proto::definition::{definitions, oid};
use ebla_schema::Schema;

/// A dropped table that can return.
#[derive(Clone, Copy)]
struct Dropped<'a> {
    table: &'a v1::Table,
    /// Its last name.
    name: &'a str,
    time_ms: u64,
}

impl<'a> Dropped<'a> {
    fn of(table: &'a v1::Table) -> Option<Self> {
        let name = retired_of(&table.name)?;
        let time_ms = definitions(table).retirement().filter(|it| !it.is_replaced)?.time_ms;
        Some(Self { table, name, time_ms })
    }
}

/// What [`undrop_table`] has done.
#[derive(Debug)]
pub struct Undropped {
    /// The names of all tables that have returned.
    pub tables: Vec<String>,
    /// What did not return with them.
    pub warnings: Vec<String>,
}

/// Gives the table that was last dropped as `name` that name again, or else the name `new`. A database or a schema brings
/// the tables that were dropped with it. It needs no worker.
///
/// # Errors
/// `TABLE_NOT_FOUND` after the purge, or `TABLE_EXISTS`.
pub async fn undrop_table(client: &Client, name: &str, new: Option<&str>) -> Result<Undropped, Error> {
    let listed = client.admin().list_tables(v1::ListTablesRequest::with_system()).await?;
    let dropped: Vec<_> = listed.iter().flat_map(|it| &it.table).filter_map(Dropped::of).collect();
    let is_current = |it: &Dropped<'_>| Superseded::of(&it.table.name) != Some(Superseded::Database);
    let named = dropped.iter().filter(|it| it.name == name);
    let Some(&main) = named.max_by_key(|it| (is_namespace(name) || is_current(it), it.time_ms)) else {
        return not_kept(&listed, name, new);
    };
    let mut past = Past::new(&listed, main.time_ms);
    check_new_name(main, new, &past)?;
    let new = new.unwrap_or(name);
    let mut neighbours = Neighbours::new(&listed, new, 0);
    past.returning.insert(name.to_owned(), (new.to_owned(), main.table));
    if is_namespace(name) {
        let within = dropped.iter().filter(|it| it.time_ms == main.time_ms && lies_in(it.name, name));
        past.returning.extend(within.map(|it| (it.name.to_owned(), (it.name.to_owned(), it.table))));
    }
    add_needed(&mut past, (main, new), &dropped, &mut neighbours)?;
    let (mut edits, mut warnings, mut unlinked) = (Vec::new(), Vec::new(), Vec::new());
    for (own, table) in past.returning.values() {
        let (mut changed, mut rules) =
            (v1::Table { name: own.clone(), ..(*table).clone() }, Rules::of(table)?);
        if table.id != main.table.id && rules.sequence.is_some() {
            follow(&mut rules, retired_of(&table.name).unwrap_or(own), own);
            follow(&mut rules, name, new);
            rules.store(&mut changed);
        }
        warnings.extend(past.catch_up(&mut changed, &mut neighbours)?);
        // A worker links it if this call ends early.
        if !Rules::of(&changed)?.for_name(own).links().is_empty() && definitions(table).read_only().is_none()
        {
            set_definition(&mut changed, (TABLE, READ_ONLY), Some(UNLINKED.into()));
            unlinked.push(own.as_str());
        }
        edits.push(returning(table, changed));
    }
    let has_views = main.table.definitions.iter().any(|it| it.kind == VIEW);
    if new != name && (has_views || !Rules::of(main.table)?.links().is_empty()) {
        warnings.push(format!(
            "table {new} lacks its views and foreign keys: they return if you rename it to {name}"
        ));
    }
    client.admin().edit_tables(edits).await?;
    let tables: Vec<_> = past.returning.values().map(|(own, _)| own.clone()).collect();
    if tables.iter().any(|own| is_namespace(own)) {
        control::tell_workers(client).await;
    }
    for own in tables.iter().filter(|own| !is_namespace(own)) {
        // Workers have begun to delete what its feeds derived.
        for feed in Feed::all(&client.internal().current_table(own).await?) {
            control::change(client, &feed.name(), Spec::rebuild).await?;
        }
        if own == new || unlinked.contains(&own.as_str()) {
            let left = |error| vec![format!("a worker has yet to link table {own}: {error}")];
            warnings.extend(relink_table(client, own).await.unwrap_or_else(left));
        }
    }
    Ok(Undropped { tables, warnings })
}

/// A script may undrop a database, and then its schemas and tables, which have returned with it.
fn not_kept(listed: &[v1::TableSummary], name: &str, new: Option<&str>) -> Result<Undropped, Error> {
    if new.is_none() && name.contains(':') && Past::new(listed, 0).named(name).is_some() {
        let warning = format!("{name} exists already, and no dropped table of this name is kept");
        return Ok(Undropped { tables: Vec::new(), warnings: vec![warning] });
    }
    let hint = format!(
        "no dropped table {name:?} is kept: see `ebla table list --dropped`, or use `ebla backup restore`"
    );
    Err(Error::new(Reason::TableNotFound, hint))
}

fn check_new_name(dropped: Dropped<'_>, new: Option<&str>, past: &Past<'_>) -> Result<(), Error> {
    let name = dropped.name;
    let is_of_other_database = Superseded::of(&dropped.table.name) == Some(Superseded::Database)
        && past.named(ebla_kernel::meta::database_of(name)).is_some();
    let (reason, hint) = match new {
        Some(new) if new != name && (is_namespace(name) || is_namespace(new)) => (
            Reason::BadRequest,
            "a database or a schema returns only under its own name: leave out --as".to_owned(),
        ),
        None if is_of_other_database && past.named(name).is_none() => (
            Reason::SchemaConflict,
            format!(
                "table {name} belongs to an earlier database of that name: drop the present one and undrop that, or choose the table's place with --as"
            ),
        ),
        Some(_) | None => return Ok(()),
    };
    Err(Error::new(reason, hint))
}

/// Adds the dropped namespaces, sequences and enums that the returning tables need.
fn add_needed<'a>(
    past: &mut Past<'a>,
    (main, new): (Dropped<'a>, &str),
    dropped: &[Dropped<'a>],
    neighbours: &mut Neighbours,
) -> Result<(), Error> {
    let mut needed = Vec::new();
    for (_, table) in past.returning.values() {
        let (rules, schema) = (Rules::of(table)?, Schema::of(table)?);
        needed.extend(rules.defaults.values().flat_map(|it| sequences_in(it)).map(str::to_owned));
        let columns = schema.iter().flat_map(|it| it.fields().iter());
        needed.extend(columns.filter_map(|it| Some(it.kind.enumeration()?.name().to_owned())));
    }
    let is_owned = |it: &Dropped<'_>| {
        let owner = Rules::of(it.table).ok().and_then(|rules| rules.sequence?.owner);
        it.time_ms == main.time_ms && owner.is_some_and(|(table, _)| table == main.name)
    };
    needed.extend(dropped.iter().filter(|it| is_owned(it)).map(|it| it.name.to_owned()));
    // Storage of another database of the same name is left alone.
    let database = |table: &v1::Table| definitions(table).within().map(|[database, _]| database);
    for name in needed {
        let had_it = |it: &&Dropped<'_>| {
            it.time_ms >= main.time_ms
                && was_named(it.table, &name, main.time_ms)
                && database(it.table) == database(main.table)
        };
        let found = dropped.iter().filter(had_it).min_by_key(|it| it.time_ms);
        let is_lacking = |it: &&Dropped<'_>| {
            !past.returning.contains_key(&name)
                && (is_owned(it) || !matches!(past.fate(&name), Fate::Named(_)))
        };
        let Some(found) = found.filter(is_lacking) else { continue };
        let own = match Rules::of(found.table)?.sequence {
            Some(_) if is_owned(found) => neighbours.take(&name_beside(
                new,
                &local_name(found.name).replacen(&*local_name(main.name), &local_name(new), 1),
            )),
            Some(_) => neighbours.take(found.name),
            None if past.named(found.name).is_none() => found.name.to_owned(),
            None => continue,
        };
        past.returning.insert(name, (own, found.table));
    }
    let places: Vec<_> = past.returning.values().map(|(own, table)| (own.clone(), *table)).collect();
    for (own, table) in places {
        let oids = definitions(table).within();
        let around = namespaces_of(&own).filter(|it| !is_built_in_namespace(it));
        for name in around.filter(|it| past.named(it).is_none()).collect::<Vec<_>>() {
            let is_own = |it: &&Dropped<'_>| {
                it.name == name && oids.is_none_or(|oids| oids.iter().any(|own| own.0 == oid(it.table)))
            };
            if let Some(found) = dropped.iter().filter(is_own).max_by_key(|it| it.time_ms) {
                past.returning.entry(name.to_owned()).or_insert_with(|| (name.to_owned(), found.table));
            }
        }
    }
    Ok(())
}

/// The edit that gives a retired table the name and the definitions of `changed`.
fn returning(table: &v1::Table, mut changed: v1::Table) -> v1::TableEdit {
    let is_kept = |old: &v1::Definition| {
        changed.definitions.iter().any(|it| (&it.kind, &it.name) == (&old.kind, &old.name))
    };
    let remove = table.definitions.iter().filter(|old| !is_kept(old)).cloned().collect();
    changed.definitions.retain(|definition| !table.definitions.contains(definition));
    v1::TableEdit { new_name: changed.name, set: changed.definitions, remove, ..editing(table) }
}
