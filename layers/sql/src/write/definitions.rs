//! `CREATE`, `ALTER` and `DROP` of tables and views. A constraint that Ebla would not enforce is refused.

use crate::derived::statements;
use crate::error::{Failure, Result, bad_query, failure, refuse_if, unsupported};
use crate::planner::columns;
use crate::run::{Relation, Run, no_relation};
use crate::syntax::{folded, table_name, type_of};
use crate::view::View;
use datafusion::sql::sqlparser::ast::{
    AlterTable, AlterTableOperation, ColumnDef, ColumnOption, CreateTable, CreateTableOptions, CreateView,
    Expr, ObjectType, SqlOption, Statement, TableConstraint,
};
use ebla_client::{Reason, v1};
use ebla_feed::Kind;
use ebla_kernel::shape::row_groups::RowGroups;
use ebla_proto::definition::to_wire;
use ebla_schema::{Column, Fields, Schema, SetOptions, Type, set_schema};
use futures::future::BoxFuture;
use std::collections::HashSet;

/// Runs the statement, and gives the name of its command.
pub(crate) fn run(run: &mut Run, statement: Statement) -> BoxFuture<'_, Result<&'static str>> {
    Box::pin(async move {
        match statement {
            Statement::CreateTable(create) => create_table(run, create).await.map(|()| "CREATE TABLE"),
            Statement::AlterTable(alter) => alter_table(run, alter).await.map(|()| "ALTER TABLE"),
            Statement::CreateIndex(create) => {
                statements::create_index(run, create).await.map(|()| "CREATE INDEX")
            }
            Statement::CreateView(create) if create.materialized => {
                statements::create_view(run, create).await.map(|()| "CREATE MATERIALIZED VIEW")
            }
            Statement::Drop {
                object_type: kind @ (ObjectType::Index | ObjectType::MaterializedView),
                if_exists,
                names,
                ..
            } => {
                let (sink, command) = if kind == ObjectType::Index {
                    (Kind::Index, "DROP INDEX")
                } else {
                    (Kind::View, "DROP MATERIALIZED VIEW")
                };
                statements::drop_all(
                    run,
                    names.iter().map(table_name).collect::<Result<_>>()?,
                    sink,
                    if_exists,
                )
                .await
                .map(|()| command)
            }
            Statement::CreateView(create) => create_view(run, create).await.map(|()| "CREATE VIEW"),
            Statement::Drop {
                object_type: kind @ (ObjectType::Table | ObjectType::View),
                if_exists,
                names,
                ..
            } => {
                drop_all(run, names.iter().map(table_name).collect::<Result<_>>()?, kind, if_exists).await?;
                Ok(if kind == ObjectType::Table { "DROP TABLE" } else { "DROP VIEW" })
            }
            _ => Err(unsupported("DROP of anything but tables, views and indexes")),
        }
    })
}

fn exists(name: &str) -> Failure {
    failure(Reason::TableExists, "42P07", format!("a table or view {name:?} exists: choose another name"))
}

fn invalid(why: impl std::fmt::Display) -> Failure {
    bad_query("42P16", why)
}

/// A column, and whether it is the primary key.
fn column(definition: &ColumnDef) -> Result<(Column, bool)> {
    let kind = type_of(&definition.data_type)?.0;
    let (mut column, mut is_key) = (Column::new(folded(&definition.name), kind), false);
    for option in &definition.options {
        match &option.option {
            ColumnOption::Null => {}
            ColumnOption::NotNull => column.not_null = true,
            ColumnOption::PrimaryKey(_) => is_key = true,
            other => return Err(unsupported(other)),
        }
    }
    Ok((column, is_key))
}

/// The declaration's parser checks names and limits.
fn schema(columns: Vec<Column>, key: Option<&str>) -> Result<Schema> {
    let schema = Schema::json(Fields::from_iter(columns).to_string().parse().map_err(invalid)?);
    key.into_iter().try_fold(schema, Schema::with_key).map_err(invalid)
}

/// `WITH (together = N)`: rows that agree in the first N columns of the primary key stay in one tablet.
fn row_groups(options: &CreateTableOptions, key_columns: usize) -> Result<Option<v1::Definition>> {
    let CreateTableOptions::With(list) = options else {
        return refuse_if(*options != CreateTableOptions::None, "this form of CREATE TABLE").map(|()| None);
    };
    let count = match &list[..] {
        [SqlOption::KeyValue { key, value }] if folded(key) == "together" => value.to_string().parse().ok(),
        _ => return Err(unsupported(options)),
    };
    let count = count.filter(|count| usize::from(*count) < key_columns.max(1)).ok_or_else(|| {
        invalid(
            "`together` counts leading columns of the primary key: give a number below that of its columns",
        )
    })?;
    Ok(Some(to_wire(&RowGroups::by_slashes(count).definition())))
}

async fn create_table(run: &mut Run, create: CreateTable) -> Result<()> {
    refuse_if(create.query.is_some() || create.like.is_some(), "CREATE TABLE with AS or LIKE")?;
    let is_special = create.temporary
        || create.external
        || create.or_replace
        || create.inherits.is_some()
        || create.partition_by.is_some();
    refuse_if(is_special, "this form of CREATE TABLE")?;
    let (name, mut columns, mut keys) = (table_name(&create.name)?, Vec::new(), Vec::new());
    for definition in &create.columns {
        let (column, is_key) = column(definition)?;
        keys.extend(is_key.then(|| vec![column.name.clone()]));
        columns.push(column);
    }
    for constraint in &create.constraints {
        let TableConstraint::PrimaryKey(key) = constraint else { return Err(unsupported(constraint)) };
        let name =
            |expr: &Expr| if let Expr::Identifier(name) = expr { folded(name) } else { expr.to_string() };
        keys.push(key.columns.iter().map(|part| name(&part.column.expr)).collect());
    }
    let part = |name: &String| match columns
        .iter()
        .find(|column| column.name == *name && !name.contains(['{', '}', ':']))
        .map(|column| &column.kind)
    {
        Some(Type::Integer) => Ok(format!("{{{name}:10}}")),
        Some(Type::Bigint) => Ok(format!("{{{name}:19}}")),
        Some(Type::Text) if keys.iter().flatten().last() != Some(name) => Ok(format!("{{{name}:escaped}}")),
        Some(_) => Ok(format!("{{{name}}}")),
        None => Err(invalid(format!(
            "{name:?} cannot be in the primary key: name a column without braces or colons"
        ))),
    };
    let pattern = match &keys[..] {
        [] => None,
        [key] => Some(key.iter().map(part).collect::<Result<Vec<_>>>()?.join("/")),
        _ => return Err(invalid("a table has one primary key: write PRIMARY KEY (a, b)")),
    };
    let mut definitions = vec![schema(columns, pattern.as_deref())?.definition()];
    definitions.extend(row_groups(&create.table_options, keys.iter().flatten().count())?);
    let table = Some(v1::CreateTableRequest { name: name.clone(), ..Default::default() });
    let created = match run.is_taken(&name).await? {
        true => Err(exists(&name).0),
        false => {
            run.reading
                .client
                .admin()
                .create_defined_table(v1::CreateDefinedTableRequest {
                    table,
                    definitions,
                    ..Default::default()
                })
                .await
        }
    };
    match created {
        Err(error) if !create.if_not_exists || error.reason() != Reason::TableExists => Err(error.into()),
        Ok(_) | Err(_) => Ok(()),
    }
}

async fn alter_table(run: &mut Run, alter: AlterTable) -> Result<()> {
    let name = table_name(&alter.name)?;
    let old =
        if let Relation::Table(table) = run.relation(&name).await? { table.schema.clone() } else { None };
    let old = old
        .filter(|old| old.message().is_none())
        .ok_or_else(|| unsupported("ALTER TABLE without a JSON schema"))?;
    let mut columns = old.fields().to_vec();
    for operation in &alter.operations {
        match operation {
            AlterTableOperation::AddColumn { column_def, if_not_exists, .. } => {
                let (column, is_key) = column(column_def)?;
                refuse_if(is_key, "a change of the primary key")?;
                columns
                    .extend((!if_not_exists || old.fields().place(&column.name).is_none()).then_some(column));
            }
            AlterTableOperation::DropColumn { column_names, if_exists, .. } => {
                for name in column_names.iter().map(folded) {
                    refuse_if(
                        old.key().is_some_and(|key| key.columns.iter().any(|part| part.column.name == name)),
                        "a change of the primary key",
                    )?;
                    if columns.extract_if(.., |column| column.name == name).count() == 0 && !if_exists {
                        return Err(bad_query(
                            "42703",
                            format!("there is no column {name:?}: see `ebla schema show`"),
                        ));
                    }
                }
            }
            other => return Err(unsupported(other)),
        }
    }
    let (mut new, mut options) =
        (schema(columns, old.key().map(|key| key.text.as_str()))?, SetOptions::default());
    (new.is_open, options.replaces) = (old.is_open, Some(old.revision()));
    let report = set_schema(&run.reading.client, &name, new, options).await?;
    report
        .examples
        .first()
        .filter(|_| !report.is_set)
        .map_or(Ok(()), |(key, misfit)| Err(misfit.refusal(Some(key)).into()))
}

async fn create_view(run: &mut Run, create: CreateView) -> Result<()> {
    refuse_if(create.temporary, "a temporary view")?;
    let (name, sql) = (table_name(&create.name)?, create.query.to_string());
    let (mut view, old) = (View { name: name.clone(), sql, ..View::default() }, run.view(&name).await?);
    refuse_if(
        view.query().ok().as_ref() != Some(&create.query),
        "a view whose text does not read back the same",
    )?;
    let is_table =
        run.listed().await?.iter().flat_map(|summary| &summary.table).any(|table| table.name == name);
    if is_table || if old.is_some() { !create.or_replace } else { run.is_taken(&name).await? } {
        return if create.if_not_exists { Ok(()) } else { Err(exists(&name)) };
    }
    let plan = run.describe(create.query).await?;
    (view.sources, view.columns) =
        (plan.schema().fields().iter().map(|field| field.name().clone()).collect(), columns(&plan));
    view.columns
        .iter_mut()
        .zip(&create.columns)
        .for_each(|(column, named)| column.name = folded(&named.name));
    let distinct = [
        view.sources.iter().collect::<HashSet<_>>(),
        view.columns.iter().map(|column| &column.name).collect(),
    ];
    if distinct.iter().any(|names| names.len() < view.columns.len().max(create.columns.len())) {
        return Err(invalid("each column of a view needs one distinct name: use AS"));
    }
    if run.relations.contains_key(&name) {
        return Err(invalid("a view cannot read itself: use WITH RECURSIVE"));
    }
    let first = run
        .tables()
        .map(|table| &table.name)
        .chain(run.views().into_iter().map(|view| &view.table.name))
        .next()
        .ok_or_else(|| unsupported("a view that reads no table"))?;
    let kept = old.as_ref().filter(|old| run.relations.contains_key(&old.table));
    (view.table, view.version) = kept.map_or((first.clone(), 0), |old| (old.table.clone(), old.version));
    let client = run.reading.client.clone();
    view.replaces = old.as_ref().map(|old| old.table.clone());
    match view.store(&client).await {
        Err(failure) if create.if_not_exists && failure.is("42P07") => return Ok(()),
        stored => stored?,
    }
    let Some(old) = old.as_ref().filter(|_| kept.is_none()) else { return Ok(()) };
    let removed = old.remove(&client).await;
    if removed.as_ref().is_err_and(|failure| failure.0.is_definite()) {
        // The caller may not replace the old view, so the new one goes again.
        let stored = View::all(&client.admin().list_tables().await?)
            .find(|it| it.name == name && it.table == view.table);
        stored.unwrap_or(view).remove(&client).await?;
    }
    removed
}

async fn drop_all(run: &mut Run, names: Vec<String>, kind: ObjectType, if_exists: bool) -> Result<()> {
    let mut found = Vec::new();
    for name in names {
        match run.relation(&name).await {
            Ok(relation)
                if matches!(
                    (&relation, kind),
                    (Relation::Table(_), ObjectType::Table) | (Relation::View(_), ObjectType::View)
                ) =>
            {
                found.push(relation)
            }
            Ok(_) => {
                return Err(bad_query(
                    "42809",
                    format!("{name:?} is no {kind}: use DROP TABLE, DROP VIEW or DROP MATERIALIZED VIEW"),
                ));
            }
            Err(failure) if !failure.is("42P01") => return Err(failure),
            Err(_) if if_exists => {}
            Err(_) => return Err(no_relation(name)),
        }
    }
    for relation in found {
        match relation {
            Relation::Table(table) => run.reading.client.admin().drop_table(&table.name).await?,
            Relation::View(view) => view.remove(&run.reading.client).await?,
            Relation::Materialized(_) => {}
        }
    }
    Ok(())
}
