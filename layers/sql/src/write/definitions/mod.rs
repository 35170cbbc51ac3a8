//! `CREATE`, `ALTER` and `DROP`. A clause that would have no effect is refused.
//!
//! | File | What it holds |
//! |---|---|
//! | `tables.rs`, `alter.rs` | `CREATE TABLE`; `ALTER TABLE` |
//! | `views.rs` | `CREATE VIEW`, and the columns that a view reads |
//! | `drop.rs` | `DROP`, with `RESTRICT` or `CASCADE` |

mod alter;
mod drop;
mod tables;
mod views;

pub(crate) use tables::is_finalized;
pub(crate) use views::rename_columns;

use crate::answer::Answer;
use crate::derived::statements;
use crate::error::{Failure, Result, bad_query, failure, unsupported};
use crate::run::{Relation, Run};
use crate::syntax::table_name;
use datafusion::sql::sqlparser::ast::{DropBehavior, ObjectType, Statement};
use ebla_client::Reason;
use ebla_feed::{Feed, Kind};
use ebla_schema::Column;
use futures::future::BoxFuture;
use std::collections::HashSet;

/// Runs the statement.
pub(crate) fn run(run: &mut Run, statement: Statement) -> BoxFuture<'_, Result<Answer>> {
    Box::pin(async move {
        let command = match statement {
            Statement::CreateTable(create) => tables::create(run, create).await.map(|()| "CREATE TABLE"),
            Statement::AlterTable(alter) => alter::table(run, alter).await.map(|()| "ALTER TABLE"),
            Statement::CreateIndex(create) => {
                statements::create_index(run, create).await.map(|()| "CREATE INDEX")
            }
            Statement::CreateView(create) if create.materialized => {
                statements::create_view(run, create).await.map(|()| "CREATE MATERIALIZED VIEW")
            }
            Statement::CreateView(create) => views::create(run, create).await.map(|()| "CREATE VIEW"),
            Statement::Drop {
                object_type,
                if_exists,
                names,
                cascade,
                restrict,
                purge: false,
                temporary: false,
                table: None,
                ..
            } => {
                let kind = match object_type {
                    ObjectType::Table => Object::Table,
                    ObjectType::View => Object::View,
                    ObjectType::MaterializedView => Object::Materialized,
                    ObjectType::Index => Object::Index,
                    _ => return Err(unsupported("DROP of anything but tables, views and indexes")),
                };
                let names = names
                    .iter()
                    .map(table_name)
                    .filter(|name| name.is_ok() || !if_exists)
                    .collect::<Result<_>>()?;
                let behavior =
                    cascade.then_some(DropBehavior::Cascade).or(restrict.then_some(DropBehavior::Restrict));
                drop::all(run, names, kind, if_exists, behavior).await.map(|()| kind.drop_command())
            }
            _ => Err(unsupported("this form of DROP")),
        };
        Ok(Answer::done(command?).with_statistics(&run.reading))
    })
}

/// What can have a name.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Object {
    Table,
    View,
    Materialized,
    Index,
    PrimaryKey,
}

impl Object {
    fn drop_command(self) -> &'static str {
        match self {
            Self::Table => "DROP TABLE",
            Self::View => "DROP VIEW",
            Self::Materialized => "DROP MATERIALIZED VIEW",
            Self::Index | Self::PrimaryKey => "DROP INDEX",
        }
    }
}

/// What has this name.
async fn object(run: &mut Run, name: &str) -> Result<Option<Object>> {
    match Feed::listed(run.listed().await?)
        .iter()
        .find(|feed| feed.is_called(name))
        .map(|feed| feed.spec.sink)
    {
        Some(Kind::Index) => return Ok(Some(Object::Index)),
        Some(Kind::View) => return Ok(Some(Object::Materialized)),
        _ => {}
    }
    Ok(match run.relation(name).await {
        Ok(Relation::Table(_)) => Some(Object::Table),
        Ok(Relation::View(_)) => Some(Object::View),
        Ok(Relation::Materialized(_)) => Some(Object::Materialized),
        Err(failure) if !failure.is("42P01") => return Err(failure),
        Err(_) => {
            let Some(table) = name.strip_suffix("_pkey") else { return Ok(None) };
            matches!(run.relation(table).await, Ok(Relation::Table(table)) if table.key_pattern().is_some())
                .then_some(Object::PrimaryKey)
        }
    })
}

fn exists(name: &str) -> Failure {
    failure(Reason::TableExists, "42P07", format!("a table or view {name:?} exists: choose another name"))
}

fn invalid(why: impl std::fmt::Display) -> Failure {
    bad_query("42P16", why)
}

pub(crate) fn no_column(name: &str) -> Failure {
    bad_query("42703", format!("there is no column {name:?}: see `ebla schema show`"))
}

fn check_distinct(columns: &[Column]) -> Result<()> {
    let mut names = HashSet::new();
    let Some(column) = columns.iter().find(|column| !names.insert(&column.name)) else { return Ok(()) };
    Err(bad_query("42701", format!("column {:?} is named twice: rename or remove one", column.name)))
}
