//! `CREATE VIEW`, and the columns that a view reads.

use super::{check_distinct, exists, invalid, is_taken};
use crate::bind::Purpose;
use crate::catalog::derived::materialized::Materialized;
use crate::catalog::settings::StoredStyle;
use crate::catalog::table::{Table, feed_settings};
use crate::catalog::view::{Inputs, View};
use crate::error::{Result, bad_query, refuse_if, unsupported};
use crate::parse::{folded, table_name};
use crate::run::{Relation, Run};
use crate::write::locking::is_denied;
use datafusion::sql::sqlparser::ast::{CreateTableOptions, CreateView, SqlOption, ViewColumnDef};
use ebla_client::Reason;
use ebla_pgtypes::strings::quote_ident;
use ebla_pgtypes::types::base;
use ebla_schema::Column;
use std::sync::Arc;

/// Every view meets them: it is read-only, and it reads with the rights of its caller.
const OPTIONS: [&str; 3] = ["check_option", "security_barrier", "security_invoker"];

/// Gives the first columns of a view the names of its statement.
pub(crate) fn rename_columns(columns: &mut [Column], names: &[ViewColumnDef]) -> Result<()> {
    if names.len() > columns.len() {
        return Err(bad_query("42601", "the view has more names than its query has columns: remove some"));
    }
    columns.iter_mut().zip(names).for_each(|(column, named)| column.name = folded(&named.name));
    check_distinct(columns)
}

/// The columns of a view, with `table` in place of the stored one. None if its query is invalid.
async fn describe(run: &Run, view: &View, table: Option<Table>) -> Result<Option<Vec<Column>>> {
    let mut own = Run::of(&run.engine, Arc::clone(&run.reading));
    own.listed.clone_from(&run.listed);
    own.relations.extend(table.map(|table| (table.title().to_owned(), Ok(Relation::Table(Arc::new(table))))));
    let all = View { sql: format!("SELECT * FROM {}", quote_ident(&view.name)), ..View::default() };
    match own.describe(&*all.query()?, Purpose::Result).await {
        Err(failure) if failure.error.is_retryable() || is_denied(&failure) => Err(failure),
        plan => Ok(plan.ok().map(|plan| plan.columns)),
    }
}

/// Whether a view needs a column of a table.
pub(super) async fn reads_column(run: &Run, view: &View, table: &Table, name: &str) -> Result<bool> {
    let mut without = table.clone();
    without.columns.retain(|column| column.name != name);
    Ok(describe(run, view, None).await? != describe(run, view, Some(without)).await?)
}

/// A new query may only add columns, so that other views stay valid.
async fn check_replacement(run: &Run, old: &View, new: &[Column]) -> Result<()> {
    // The stored types can be those of an earlier release.
    let old = describe(run, old, None).await?.unwrap_or_default();
    let is_same = |(old, new): (&Column, &Column)| {
        old.name == new.name
            && base(&old.kind) == base(&new.kind)
            && old.modifier.unwrap_or(-1) == new.modifier.unwrap_or(-1)
    };
    if new.len() < old.len() || !old.iter().zip(new).all(is_same) {
        return Err(invalid("a view keeps the names and types of its columns: drop it, and create it again"));
    }
    Ok(())
}

/// The columns of the tables and views that a query has found. Those of a materialized view never change.
fn inputs(run: &Run) -> Inputs {
    let name_of = |column: &Column| column.name.clone();
    let input = |relation: &Relation| match relation {
        Relation::Table(table) => Some((table.title().to_owned(), table.visible().map(name_of).collect())),
        Relation::View(view) => Some((view.name.clone(), view.columns.iter().map(name_of).collect())),
        Relation::Materialized(feed) => {
            let view: Materialized = feed_settings(&feed.spec.settings).ok()?;
            Some((feed.name(), view.columns.iter().map(name_of).collect()))
        }
    };
    run.relations.values().flatten().filter_map(input).collect()
}

pub(super) fn check_text(view: &View, create: &CreateView) -> Result<()> {
    let differs = view.query().ok().as_ref() != Some(&create.query);
    refuse_if(differs, "a view whose text does not read back the same")
}

fn check_clauses(create: &CreateView) -> Result<()> {
    refuse_if(create.temporary, "a temporary view")?;
    refuse_if(
        create.or_alter || create.secure || create.params.is_some() || !create.cluster_by.is_empty(),
        "this form of CREATE VIEW",
    )?;
    let CreateTableOptions::With(options) = &create.options else { return Ok(()) };
    let is_known = |option: &SqlOption| matches!(option, SqlOption::KeyValue { key, .. } | SqlOption::Ident(key) if OPTIONS.contains(&&*folded(key)));
    let Some(option) = options.iter().find(|option| !is_known(option)) else { return Ok(()) };
    Err(bad_query("22023", format!("a view has no option {option}: remove it")))
}

pub(super) async fn create(run: &mut Run, create: CreateView) -> Result<()> {
    check_clauses(&create)?;
    let (name, sql) = (table_name(&create.name)?, create.query.to_string());
    let (mut view, old) = (View { name: name.clone(), sql, ..View::default() }, run.view(&name).await?);
    check_text(&view, &create)?;
    let is_table = run.is_listed(&name).await?;
    if is_table || if old.is_some() { !create.or_replace } else { is_taken(run, &name).await? } {
        if create.or_replace {
            return Err(bad_query("42809", format!("{name:?} is no view: choose another name")));
        }
        return if create.if_not_exists { Ok(()) } else { Err(exists(&name)) };
    }
    let planned = run.describe(&create.query, Purpose::Result).await?;
    refuse_if(!planned.locking.is_empty(), "a FOR clause in a view")?;
    refuse_if(run.tables().any(|table| table.is_temporary()), "a view of a temporary table")?;
    view.columns = planned.columns;
    view.sources = view.columns.iter().map(|column| column.name.clone()).collect();
    view.inputs = inputs(run);
    (view.style, view.created_us) = (StoredStyle::of(&run.reading.settings), run.context().transaction_us);
    // Only a commit notices that a table was altered while the statement waited for it.
    run.drafts = true;
    rename_columns(&mut view.columns, &create.columns)?;
    if let Some(old) = &old {
        check_replacement(run, old, &view.columns).await?;
    }
    if run.relations.contains_key(&name) {
        return Err(invalid("a view cannot read itself: use WITH RECURSIVE"));
    }
    let first = run
        .tables()
        .map(|table| &table.record().name)
        .chain(run.views().into_iter().map(|view| &view.table.name))
        .next()
        .ok_or_else(|| unsupported("a view that reads no table"))?;
    let kept = old.as_ref().filter(|old| run.relations.contains_key(&old.table));
    (view.table, view.version) = kept.map_or((first.clone(), 0), |old| (old.table.clone(), old.version));
    let client = run.reading.client.clone();
    view.replaces = old.as_ref().map(|old| old.table.clone());
    match run.define(view.request(false)).await {
        Err(failure) if create.if_not_exists && failure.error.reason() == Reason::TableExists => {
            return Ok(());
        }
        stored => stored?,
    }
    let Some(old) = old.as_ref().filter(|_| kept.is_none()) else { return Ok(()) };
    let removed = run.define(old.request(true)).await;
    if removed.as_ref().is_err_and(|failure| failure.error.is_definite()) {
        // The caller may not replace the old view, so the new one goes again.
        let stored = View::all(&client.admin().list_tables(Default::default()).await?)
            .find(|it| it.name == name && it.table == view.table);
        run.define(stored.unwrap_or(view).request(true)).await?;
    }
    removed
}
