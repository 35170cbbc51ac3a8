//! Creates and drops [extensions](crate::catalog::extensions).

use super::alter::{self, Alteration};
use super::constraints::needed_by;
use super::drop::Dependents;
use super::{exists, is_taken};
use crate::catalog::derived::index::Index;
use crate::catalog::derived::materialized::Materialized;
use crate::catalog::extensions::{AVAILABLE, Extension, Installed, RECORD, UUID_OSSP, installed};
use crate::catalog::rules::Rules;
use crate::catalog::rules::expressions::{calls_uuid_ossp, parse};
use crate::catalog::system::namespaces::tables_of;
use crate::catalog::table::Table;
use crate::catalog::view::View;
use crate::error::{Result, bad_query, refuse_if, unsupported};
use crate::parse::TEXT_SEARCH;
use crate::parse::definitions::ExtensionChange;
use crate::run::Run;
use ebla_feed::Feed;
use ebla_kernel::meta::{PUBLIC_SCHEMA, stored_name};
use ebla_pgtypes::objects::names::Namespace;
use ebla_schema::{Column, Schema, Type};
use std::collections::BTreeSet;
use std::sync::Arc;

pub(super) async fn statement(
    run: &mut Run,
    names: &[String],
    change: &ExtensionChange,
) -> Result<&'static str> {
    let record = stored_name(run.reading.settings.database(), PUBLIC_SCHEMA, RECORD);
    // A token without a right to the record still learns that `plpgsql` exists.
    let stored = if run.is_listed(&record).await? { Some(run.table(&record).await?) } else { None };
    let before = installed(stored.iter().map(|table| &*table.rules));
    let mut after = before.clone();
    for name in names {
        apply(run, &mut after, name, change).await?;
    }
    if after != before {
        store(run, (record, stored), after).await?;
    }
    Ok(match change {
        ExtensionChange::Create { .. } => "CREATE EXTENSION",
        ExtensionChange::Drop { .. } => "DROP EXTENSION",
        ExtensionChange::Comment(_) => "COMMENT",
        ExtensionChange::Update => "ALTER EXTENSION",
    })
}

/// Drops the extensions in the schema `public`, and their record, before that schema goes.
pub(super) async fn remove_public(run: &mut Run, cascades: bool) -> Result<()> {
    let record = stored_name(run.reading.settings.database(), PUBLIC_SCHEMA, RECORD);
    if !run.is_listed(&record).await? {
        return Ok(());
    }
    let stored = run.table(&record).await?;
    let mut all = installed([&*stored.rules]);
    for Extension { name, .. } in AVAILABLE.iter().filter(|it| it.schema == Namespace::PUBLIC) {
        if all.contains_key(*name) && !cascades {
            let hint =
                format!("extension {name:?} depends on schema \"public\": drop it first, or add CASCADE");
            return Err(bad_query("2BP01", hint));
        }
        apply(run, &mut all, name, &ExtensionChange::Drop { if_exists: true, cascades }).await?;
    }
    run.discard(stored.record(), false);
    Ok(())
}

async fn apply(run: &mut Run, all: &mut Installed, name: &str, change: &ExtensionChange) -> Result<()> {
    match (change, all.get_mut(name)) {
        (ExtensionChange::Create { if_not_exists: true, .. } | ExtensionChange::Update, Some(_))
        | (ExtensionChange::Drop { if_exists: true, .. }, None) => {}
        (ExtensionChange::Create { .. }, Some(_)) => {
            return Err(bad_query(
                "42710",
                format!("extension \"{name}\" already exists: add IF NOT EXISTS"),
            ));
        }
        (ExtensionChange::Create { schema, version, .. }, None) => {
            refuse_if(["pg_trgm", "unaccent"].contains(&name), TEXT_SEARCH)?;
            let known = AVAILABLE.iter().find(|it| it.name == name).ok_or_else(|| {
                unsupported(format!(
                    "gen_random_uuid() and search() are built in, and pg_available_extensions lists the others, but {name:?}"
                ))
            })?;
            refuse_if(
                schema.as_ref().is_some_and(|it| *it != *known.schema.name),
                "another schema for an extension",
            )?;
            refuse_if(
                version.as_ref().is_some_and(|it| it != known.version),
                "another version of an extension",
            )?;
            all.insert(name.to_owned(), known.comment.to_owned());
        }
        (ExtensionChange::Drop { cascades, .. }, Some(_)) => {
            all.remove(name);
            if name == UUID_OSSP {
                drop_callers(run, *cascades).await?;
            }
        }
        (ExtensionChange::Comment(text), Some(comment)) => comment.clone_from(text),
        (ExtensionChange::Drop { .. } | ExtensionChange::Comment(_) | ExtensionChange::Update, None) => {
            return Err(bad_query("42704", format!("extension \"{name}\" does not exist: see pg_extension")));
        }
    }
    Ok(())
}

/// A concurrent change makes the commit conflict.
async fn store(run: &mut Run, (name, stored): (String, Option<Arc<Table>>), all: Installed) -> Result<()> {
    let is_usual = all == installed([]);
    let rules = Rules { is_type: true, extensions: Some(all), ..Rules::new(&name) };
    match stored.filter(|table| table.rules.extensions.is_some()) {
        Some(table) if is_usual => run.discard(table.record(), false),
        Some(table) => run.edit(table.record(), |table| rules.store(table)),
        None if is_taken(run, &name).await? => return Err(exists(&name)),
        None => {
            let schema = Schema::json([Column::new("name", Type::Text)].into_iter().collect());
            Alteration { rules, name, ..Alteration::default() }.create(run, schema, None).await?;
        }
    }
    Ok(())
}

/// Drops what calls the functions of `uuid-ossp`, or fails without `CASCADE`.
async fn drop_callers(run: &mut Run, cascades: bool) -> Result<()> {
    let calls = |text: &String| parse(text).is_ok_and(|expr| calls_uuid_ossp(&expr));
    let is_caller = |view: &View| view.query().is_ok_and(|query| calls_uuid_ossp(&query));
    run.drafts = true;
    let database = run.reading.settings.database().to_owned();
    let (listed, mut tables) = (&*tables_of(run.listed().await?, &database), Vec::new());
    let materialized: BTreeSet<_> =
        Materialized::all(listed).filter(is_caller).map(|view| view.name).collect();
    let mut dependents = Dependents {
        views: View::all(listed).filter(is_caller).collect(),
        feeds: Feed::listed(listed).into_iter().filter(|feed| materialized.contains(&feed.name())).collect(),
    };
    let stored = listed.iter().flat_map(|summary| summary.table.clone());
    for table in stored.filter_map(|table| Table::of(Arc::new(table)).ok()) {
        let (before, steps) =
            (dependents.feeds.len(), alter::without_expressions(&table.rules, calls, cascades));
        for (feed, mut index) in Index::all(&table) {
            dependents.feeds.extend(index.rule.texts().iter().any(|it| calls(it)).then_some(feed));
        }
        if !cascades && (!steps.is_empty() || dependents.feeds.len() > before) {
            return Err(needed_by("an expression", &table.name));
        }
        tables.extend((!steps.is_empty()).then_some((table.name, steps)));
    }
    dependents.complete(run, &BTreeSet::new(), cascades).await?;
    dependents.remove(run).await?;
    for (name, steps) in tables {
        alter::table(run, &name, steps).await?;
    }
    Ok(())
}
