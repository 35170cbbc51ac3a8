//! `CREATE` of indexes and materialized views.

use super::views::{check_text, rename_columns};
use super::{free_name, is_taken};
use crate::bind::Purpose;
use crate::catalog::derived::index::Index;
use crate::catalog::derived::materialized::Materialized;
use crate::catalog::settings::StoredStyle;
use crate::catalog::table::{Table, no_column};
use crate::error::{Result, bad_query, failure, refuse_if, unsupported};
use crate::limits::INDEX_COLUMNS_MAX;
use crate::parse::{folded, table_name, unqualified};
use crate::run::Run;
use crate::write::enforcer::has_key_types;
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, CreateIndex, CreateTableOptions, CreateView, Expr, Ident, SqlOption, Value,
};
use ebla_client::{Reason, v1};
use ebla_feed::{Feed, Kind, Spec, control};
use ebla_kernel::meta::{check_table_name, is_qualified_name, local_name, name_beside};
use std::collections::HashSet;
use std::sync::Arc;

fn check_form(table: &Table, create: &CreateIndex) -> Result<()> {
    refuse_if(
        create.columns.len() > INDEX_COLUMNS_MAX,
        &format!("an index with more than {INDEX_COLUMNS_MAX} columns"),
    )?;
    let options = create.with.iter().map(|option| match option {
        Expr::BinaryOp { left, op: BinaryOperator::Eq, right } if let Expr::Identifier(name) = &**left => {
            Some((name, &**right))
        }
        _ => None,
    });
    check_source(table, Kind::Index, reveals_equal(options)?)
}

fn check_index(table: &Table, index: &Index, create: &CreateIndex) -> Result<()> {
    check_form(table, create)?;
    for name in &index.rule.columns {
        let column = table.column(name).ok_or_else(|| no_column(name))?;
        // Any other `json` may have been declared as `jsonb`.
        if column.is_verbatim && column.kind.is_json() {
            return Err(bad_query("42704", "json has no order, so it cannot be in an index: use jsonb"));
        }
        refuse_if(
            !column.kind.is_ordered(),
            &format!("an index on a column of type {}", column.kind.name()),
        )?;
    }
    Ok(())
}

/// An index without a statement is a copy of a valid one.
pub(super) async fn build_index(
    run: &mut Run,
    table: &Table,
    index: Index,
    create: Option<&CreateIndex>,
) -> Result<()> {
    create.map_or(Ok(()), |create| check_index(table, &index, create))?;
    let included = index.rule.index().map_or(&[][..], |it| &it.included);
    let stem =
        format!("{}_{}_idx", local_name(table.title()), [&index.rule.columns, included].concat().join("_"))
            .replace(|c: char| !c.is_ascii_alphanumeric() && !matches!(c, '-' | '.'), "_");
    let name = match create.and_then(|create| create.name.as_ref()) {
        Some(name) => unqualified(name),
        None => free_name(run, (table.title(), &[]), |number| format!("{stem}{number}")).await?,
    };
    let name = name_beside(table.title(), &name);
    build(run, table, &name, spec_of(table, &index)?, create.is_some_and(|create| create.if_not_exists)).await
}

fn spec_of(table: &Table, index: &Index) -> Result<Spec> {
    Ok(Spec::new(Kind::Index, index, index.keys(table)?.evaluator(table)?.fields))
}

/// Builds an index with expressions or a predicate. Release 0.4.0 accepts every such index, so it is no error if there
/// can be no feed. It then returns the reason.
pub(super) async fn build_computed(
    run: &mut Run,
    (table, name): (&Table, &str),
    index: Index,
    create: &CreateIndex,
) -> Result<Option<String>> {
    let Some(stored) = table.stored.as_ref().filter(|_| !table.is_temporary()) else {
        return Ok(Some("its table is temporary".to_owned()));
    };
    if !has_key_types(table, &index.rule)? || index.rule.columns.is_empty() {
        return Ok(Some("its keys have no order".to_owned()));
    }
    let (spec, others) = (spec_of(table, &index)?, other_feeds(run, stored, name).await?);
    let feed = match check_form(table, create).and_then(|()| describe(others, stored, name, spec)) {
        Ok(feed) => feed,
        Err(why) => return Ok(Some(why.error.message().to_owned())),
    };
    if !is_free(run, name, create.if_not_exists).await? {
        return Ok(None);
    }
    match start(run, feed, create.if_not_exists).await {
        Err(why) if why.error.reason() == Reason::NoWorker => Ok(Some(why.error.message().to_owned())),
        built => built.map(|()| None),
    }
}

/// Gives other settings to the feed of an index.
pub(super) async fn redefine(run: &mut Run, mut feed: Feed, index: &Index) -> Result<()> {
    feed.spec.settings = serde_json::json!(index).to_string();
    run.define(feed.request(false)).await
}

pub(crate) async fn create_view(run: &mut Run, create: CreateView) -> Result<()> {
    refuse_if(create.or_replace || create.temporary, "OR REPLACE or TEMPORARY for a materialized view")?;
    let planned = run.describe(&create.query, Purpose::Result).await?;
    let mut view = Materialized {
        sql: create.query.to_string(),
        columns: planned.columns,
        sources: Some(Vec::new()),
        stamp: None,
        checks_text: true,
        is_lenient: false,
        style: StoredStyle::of(&run.reading.settings),
    };
    check_text(&view.as_view(), &create)?;
    rename_columns(&mut view.columns, &create.columns)?;
    let table = run.tables().next().cloned().filter(|_| run.relations.values().flatten().count() == 1);
    let table = table.ok_or_else(|| unsupported("a materialized view of anything but one table"))?;
    refuse_if(table.is_temporary(), "a materialized view of a temporary table")?;
    let options = if let CreateTableOptions::With(options) = &create.options { &options[..] } else { &[] };
    let options = options.iter().map(|option| match option {
        SqlOption::KeyValue { key, value } => Some((key, value)),
        _ => None,
    });
    check_source(&table, Kind::View, reveals_equal(options)?)?;
    let mut paths = Vec::new();
    let fields = view.bind(&table, &run.context(), |parts| {
        paths = parts.paths();
        parts.evaluator(&table).map(drop)
    })?;
    let mut spec = Spec::new(Kind::View, &view, fields);
    // `(address).*` would also name a later field.
    if !view.sql.contains(".*") {
        spec.paths = paths;
    }
    build(run, &table, &table_name(&create.name)?, spec, create.if_not_exists).await
}

/// Whether there is `reveal_equal`, the only option. Each option comes as a name and a value, if it has that form.
fn reveals_equal<'a>(mut options: impl Iterator<Item = Option<(&'a Ident, &'a Expr)>>) -> Result<bool> {
    options.try_fold(false, |_, option| match option {
        Some((name, Expr::Value(given)))
            if folded(name) == "reveal_equal" && given.value == Value::Boolean(true) =>
        {
            Ok(true)
        }
        _ => Err(unsupported("an option other than reveal_equal, or sync for an index")),
    })
}

fn check_source(table: &Table, sink: Kind, reveals_equal: bool) -> Result<()> {
    table.stored.iter().try_for_each(|stored| control::check_table(stored, sink))?;
    if table.is_encrypted() && !reveals_equal {
        let hint = format!(
            "table {:?} is encrypted, and the servers' disks would show which rows have equal values: accept that with WITH (reveal_equal)",
            table.name
        );
        return Err(bad_query("42P16", hint));
    }
    Ok(())
}

fn check_feed_name(name: &str, sink: Kind) -> Result<()> {
    if is_qualified_name(name) {
        return Ok(());
    }
    // Frameworks name an index after its columns. No right names an index, so it can have their characters.
    let is_allowed = |c: char| sink == Kind::Index && !matches!(c, '.' | '/') && !c.is_control();
    check_table_name(&name.replace(|c: char| !c.is_ascii_alphanumeric() && is_allowed(c), "_"))
        .map_err(|bad| bad_query("42602", format!("{name:?} must follow the rules for table names: {bad}")))
}

/// The feeds that may have the name, and those of the table. The worker's copy gives the rest, which only counts for a limit.
async fn other_feeds(run: &mut Run, table: &Arc<v1::Table>, name: &str) -> Result<Vec<Feed>> {
    let mut feeds = Feed::listed(run.listed_about(name).await?);
    feeds.retain(|feed| feed.table.id != table.id);
    let listed: HashSet<_> = feeds.iter().map(|feed| feed.table.id).chain([table.id]).collect();
    let is_missing = |feed: &&Feed| !listed.contains(&feed.table.id) && feed.name() != name;
    feeds.extend(Feed::all(table).chain(run.engine.feeds.known().iter().filter(is_missing).cloned()));
    Ok(feeds)
}

fn describe(others: Vec<Feed>, table: &Arc<v1::Table>, name: &str, spec: Spec) -> Result<Feed> {
    check_feed_name(name, spec.sink)?;
    Ok(control::describe_among(others, table, name, spec)?)
}

/// A name that is taken is an error, unless the statement has `IF NOT EXISTS`.
async fn is_free(run: &mut Run, name: &str, if_not_exists: bool) -> Result<bool> {
    match is_taken(run, name).await? {
        true if !if_not_exists => {
            let hint = format!("a table, view or index {name:?} exists: choose another name");
            Err(failure(Reason::TableExists, "42P07", hint))
        }
        is_taken => Ok(!is_taken),
    }
}

async fn build(run: &mut Run, table: &Table, name: &str, spec: Spec, if_not_exists: bool) -> Result<()> {
    if !is_free(run, name, if_not_exists).await? {
        return Ok(());
    }
    let stored = table.stored.as_ref().ok_or_else(|| unsupported("a feed of this table"))?;
    let feed = describe(other_feeds(run, stored, name).await?, stored, name, spec)?;
    start(run, feed, if_not_exists).await
}

/// Creates a feed, and waits until it is built. If the statement is cancelled, the build continues.
async fn start(run: &mut Run, feed: Feed, if_not_exists: bool) -> Result<()> {
    let (client, feeds) = (run.reading.client.clone(), Arc::clone(&run.engine.feeds));
    control::check_worker(&client, feed.spec.sink).await?;
    if run.drafts {
        return run.define(feed.request(false)).await;
    }
    match control::start(&client, &feed).await {
        Err(error) if if_not_exists && error.reason() == Reason::TableExists => Ok(()),
        Err(error) => Err(error.into()),
        Ok(()) => Ok(feeds.wait(&client, &feed.name(), control::FOREVER).await.map(drop)?),
    }
}
