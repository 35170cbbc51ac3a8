//! `ALTER TABLE`. It changes the schema, and rewrites no row.

use super::drop::{Dependents, needs};
use super::tables::{adapt, column, schema};
use super::views::reads_column;
use super::{Object, check_distinct, invalid, no_column, object};
use crate::error::{Result, SQLSTATE, bad_query, refuse_if, unsupported};
use crate::run::{Relation, Run, no_relation};
use crate::syntax::{folded, table_name};
use crate::table::Table;
use crate::view::View;
use datafusion::sql::sqlparser::ast::{AlterColumnOperation, AlterTable, AlterTableOperation, DropBehavior};
use ebla_feed::{Feed, Kind};
use ebla_schema::{Column, Schema, SetOptions, set_schema};
use std::collections::BTreeSet;

/// A table while the operations of a statement are applied.
struct Alteration<'a> {
    table: &'a Table,
    old: &'a Schema,
    columns: Vec<Column>,
    /// Each with whether it has `CASCADE`.
    dropped: Vec<(Column, bool)>,
}

pub(super) async fn table(run: &mut Run, mut alter: AlterTable) -> Result<()> {
    let name = table_name(&alter.name)?;
    // PostgreSQL drops first, and then adds.
    alter.operations.sort_by_key(|operation| match operation {
        AlterTableOperation::DropColumn { .. } => 0,
        AlterTableOperation::AddColumn { .. } => 1,
        _ => 2,
    });
    match (object(run, &name).await?, alter.operations.first()) {
        (None, _) => return if alter.if_exists { Ok(()) } else { Err(no_relation(name)) },
        (
            Some(kind),
            Some(AlterTableOperation::DropColumn { .. } | AlterTableOperation::AddColumn { .. }),
        ) if kind != Object::Table => {
            return Err(bad_query(
                "42809",
                format!("{name:?} is no table: create it again with other columns"),
            ));
        }
        (kind, _) => refuse_if(kind != Some(Object::Table), "ALTER of a view or an index")?,
    }
    let Relation::Table(table) = run.relation(&name).await? else { return Err(no_relation(name)) };
    let old = table.schema.as_ref().filter(|old| old.message().is_none());
    let old = old.ok_or_else(|| unsupported("ALTER TABLE without a JSON schema"))?;
    let mut alteration =
        Alteration { table: &table, old, columns: old.fields().to_vec(), dropped: Vec::new() };
    alter.operations.iter().try_for_each(|operation| alteration.apply(operation))?;
    refuse_if(alteration.columns.is_empty(), "a table without columns")?;
    let dependents = alteration.dependents(run).await?;
    if !dependents.views.is_empty() || !dependents.feeds.is_empty() {
        // Nothing is dropped if the rest of the statement fails.
        let mut all = alteration.columns.clone();
        all.extend(alteration.dropped.iter().map(|(column, _)| column.clone()));
        alteration.set(run, all, true).await?;
        dependents.remove(&run.reading.client).await?;
    }
    alteration.set(run, alteration.columns.clone(), false).await?;
    // Prepared reads by key use the cached schema. The change holds even if this refresh fails.
    run.reading.client.current_table(&name).await.ok();
    Ok(())
}

impl Alteration<'_> {
    fn place(&self, name: &str) -> Option<usize> {
        self.columns.iter().position(|column| column.name == name)
    }

    fn apply(&mut self, operation: &AlterTableOperation) -> Result<()> {
        use AlterColumnOperation::{DropNotNull, SetNotNull};
        let key = self.table.key_columns();
        match operation {
            AlterTableOperation::AddColumn { column_def, if_not_exists, .. } => {
                if *if_not_exists && self.place(&folded(&column_def.name)).is_some() {
                    return Ok(());
                }
                let ((column, is_key), old) = (column(column_def)?, self.old.fields());
                let is_reused = old.is_removed(&column.name) || old.place(&column.name).is_some();
                self.columns.push(column);
                check_distinct(&self.columns)?;
                refuse_if(is_key, "a change of the primary key")?;
                // Rows still have the values of the dropped column under this name.
                refuse_if(is_reused, "a new column with the name of a dropped one")?;
            }
            AlterTableOperation::DropColumn { column_names, if_exists, drop_behavior, .. } => {
                for name in column_names.iter().map(folded) {
                    refuse_if(key.contains(&&*name), "a change of the primary key")?;
                    match self.place(&name).map(|place| self.columns.remove(place)) {
                        Some(column) => {
                            self.dropped.push((column, *drop_behavior == Some(DropBehavior::Cascade)))
                        }
                        None if *if_exists => {}
                        None => return Err(no_column(&name)),
                    }
                }
            }
            AlterTableOperation::AlterColumn { column_name, op: op @ (SetNotNull | DropNotNull) } => {
                let name = folded(column_name);
                if *op == DropNotNull && key.contains(&&*name) {
                    return Err(invalid(format!("column {name:?} is in the primary key: keep it NOT NULL")));
                }
                let place = self.place(&name).ok_or_else(|| no_column(&name))?;
                self.columns[place].not_null = *op == SetNotNull;
            }
            other => return Err(unsupported(other)),
        }
        Ok(())
    }

    /// What goes with the dropped columns.
    async fn dependents(&self, run: &mut Run) -> Result<Dependents> {
        let (mut all, own) = (Dependents::default(), BTreeSet::from([self.table.name.clone()]));
        let mut feeds: Vec<_> = self.table.stored.iter().flat_map(Feed::all).collect();
        for (Column { name, .. }, cascade) in &self.dropped {
            let mut known: BTreeSet<_> = all.views.iter().map(|view| view.name.clone()).collect();
            let views: Vec<_> = View::all(run.listed().await?)
                .filter(|view| !known.contains(&view.name) && needs(view, &own))
                .collect();
            known.extend(all.feeds.iter().map(Feed::name));
            for view in views {
                if reads_column(run, &view, self.table, name).await? {
                    all.views.push(view);
                }
            }
            all.feeds.extend(feeds.extract_if(.., |feed| feed.spec.fields.contains(name)));
            all.complete(run, &known, *cascade).await?;
        }
        // A search index or a migration makes the change of the schema fail.
        let are_of_sql = all.feeds.iter().all(|feed| matches!(feed.spec.sink, Kind::Index | Kind::View));
        Ok(if are_of_sql { all } else { Dependents::default() })
    }

    async fn set(&self, run: &Run, columns: Vec<Column>, is_dry_run: bool) -> Result<()> {
        let (mut new, mut options) =
            (schema(columns, self.old.key().map(|key| key.text.as_str()))?, SetOptions::default());
        options.is_finalized = adapt(run, &mut new, Some(self.old)).await?;
        (new.is_open, options.replaces, options.is_dry_run) =
            (self.old.is_open, Some(self.old.revision()), is_dry_run);
        let report = set_schema(&run.reading.client, &self.table.name, new, options).await?;
        let Some((key, misfit)) = report.examples.first().filter(|_| !report.is_set) else { return Ok(()) };
        Err(misfit
            .refusal(Some(key))
            .with_fact(SQLSTATE, if misfit.is_missing() { "23502" } else { "23514" })
            .into())
    }
}
