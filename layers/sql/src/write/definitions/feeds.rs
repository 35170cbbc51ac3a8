//! `CREATE` of indexes and materialized views.

use super::tables::has_fifth_version;
use super::views::{allow_fallback, check_text, rename_columns};
use super::{free_name, is_finalized, is_taken};
use crate::bind::Purpose;
use crate::catalog::derived::index::Index;
use crate::catalog::derived::materialized::Materialized;
use crate::catalog::settings::StoredStyle;
use crate::catalog::table::{Table, no_column};
use crate::error::{Result, bad_query, failure, refuse_if, unsupported};
use crate::limits::INDEX_COLUMNS_MAX;
use crate::parse::{folded, table_name};
use crate::run::Run;
use crate::write::enforcer::has_key_types;
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, CreateIndex, CreateTableOptions, CreateView, Expr, Ident, SqlOption, Value,
};
use ebla_client::Reason;
use ebla_feed::{Feed, Kind, Spec, control};
use ebla_kernel::meta::check_table_name;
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
    let stem = format!("{}_{}_idx", table.title(), index.rule.columns.join("_"))
        .replace(|c: char| !c.is_ascii_alphanumeric() && !matches!(c, '-' | '.'), "_");
    let name = match create.and_then(|create| create.name.as_ref()) {
        Some(name) => table_name(name)?,
        None => free_name(run, &[], |number| format!("{stem}{number}")).await?,
    };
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
    if !has_fifth_version(run).await? {
        return Ok(Some("`ebla upgrade finalize` has not run".to_owned()));
    }
    let spec = spec_of(table, &index)?;
    let feed = control::describe_new(run.listed().await?, stored, name, spec.clone());
    if let Err(why) =
        check_form(table, create).and(check_feed_name(name, Kind::Index)).and_then(|()| Ok(feed?))
    {
        return Ok(Some(why.error.message().to_owned()));
    }
    match build(run, table, name, spec, create.if_not_exists).await {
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
    let is_lenient = Box::pin(allow_fallback(run)).await?;
    let planned = run.describe(&create.query, Purpose::Result).await?;
    let mut view = Materialized {
        sql: create.query.to_string(),
        columns: planned.columns,
        sources: Some(Vec::new()),
        stamp: None,
        is_lenient,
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
    if view.stamp.as_ref().is_some_and(|stamp| !stamp.is_portable()) && !is_finalized(run).await? {
        view.stamp = None;
    }
    let mut spec = Spec::new(Kind::View, &view.settings(), fields);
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
    // Frameworks name an index after its columns. No right names an index, so it can have their characters.
    let is_free = |c: char| sink == Kind::Index && !matches!(c, '.' | '/') && !c.is_control();
    check_table_name(&name.replace(|c: char| !c.is_ascii_alphanumeric() && is_free(c), "_"))
        .map_err(|bad| bad_query("42602", format!("{name:?} must follow the rules for table names: {bad}")))
}

/// Creates a feed, and waits until it is built. If the statement is cancelled, the build continues.
async fn build(run: &mut Run, table: &Table, name: &str, spec: Spec, if_not_exists: bool) -> Result<()> {
    check_feed_name(name, spec.sink)?;
    let (client, feeds) = (run.reading.client.clone(), Arc::clone(&run.engine.feeds));
    if is_taken(run, name).await? {
        let hint = format!("a table, view or index {name:?} exists: choose another name");
        return if if_not_exists { Ok(()) } else { Err(failure(Reason::TableExists, "42P07", hint)) };
    }
    control::check_worker(&client, spec.sink).await?;
    let stored = table.stored.as_ref().ok_or_else(|| unsupported("a feed of this table"))?;
    if run.drafts {
        let feed = control::describe_new(run.listed().await?, stored, name, spec)?;
        return run.define(feed.request(false)).await;
    }
    match control::create(&client, stored, name, spec).await {
        Err(error) if if_not_exists && error.reason() == Reason::TableExists => Ok(()),
        Err(error) => Err(error.into()),
        Ok(feed) if Materialized::is_deferred(&feed) => Ok(()),
        Ok(_) => Ok(feeds.wait(&client, name, control::FOREVER).await.map(drop)?),
    }
}
