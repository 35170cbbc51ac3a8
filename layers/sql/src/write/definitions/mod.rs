//! `CREATE`, `ALTER` and `DROP`.
//!
//! They change the [draft](crate::write::draft). Outside of `BEGIN`, what needs no draft goes to the masters at once.
//!
//! | File | What it holds |
//! |---|---|
//! | `alter.rs`, `tables.rs` | `CREATE TABLE` and `ALTER TABLE`; the schema of a table |
//! | `columns.rs`, `constraints.rs`, `like.rs` | their steps |
//! | `build.rs`, `create_as.rs` | checks or rewrites the rows; `CREATE TABLE AS` |
//! | `indexes.rs`, `sequences.rs`, `rename.rs` | `CREATE INDEX`; sequences; `RENAME TO` |
//! | `repair.rs` | `REINDEX`; the foreign keys of a table that has returned |
//! | `returned.rs`, `literals.rs` | brings the names in such a table up to date; what `regclass` literals name |
//! | `enums.rs`, `extensions.rs`, `namespaces.rs` | enumerated types; `CREATE EXTENSION`; databases and schemas |
//! | `views.rs`, `readers.rs` | `CREATE VIEW`, and the columns that a view reads; how views follow a new name |
//! | `drop.rs`, `undrop.rs` | `DROP`, with `RESTRICT` or `CASCADE`; `ebla table undrop` |
//! | `feeds.rs` | `CREATE` of indexes and materialized views |

mod alter;
pub(crate) mod build;
mod columns;
mod constraints;
mod create_as;
mod drop;
mod enums;
mod extensions;
mod feeds;
mod indexes;
mod like;
mod literals;
pub(crate) mod namespaces;
mod readers;
mod rename;
mod repair;
mod returned;
pub(crate) mod sequences;
mod tables;
mod undrop;
mod views;

pub use rename::rename_table;
pub use repair::{awaits_linking, reindex_table, relink_restored, relink_table};
pub use undrop::{Undropped, undrop_table};

use crate::catalog::layout::HIDDEN;
use crate::catalog::rules::{Deferral, Rules};
use crate::catalog::table::{Table, key_name, no_column};
use crate::catalog::view::View;
use crate::error::{Cause, Failure, Result, bad_query, failure, refuse_if, unsupported};
use crate::parse::definitions::{ColumnChange, Ddl, Step, Subject};
use crate::parse::names::shown;
use crate::parse::table_name;
use crate::run::answer::Answer;
use crate::run::{Relation, Run, no_relation};
use datafusion::sql::sqlparser::ast::{DropBehavior, ObjectName, ObjectType};
use ebla_client::Reason;
use ebla_feed::{Feed, Kind};
use ebla_kernel::meta::{
    QualifiedName, check_table_name, is_namespace, local_name, local_name_beside, name_beside,
};
use ebla_pgtypes::objects::names::truncated;
use ebla_schema::{Column, Type};
use futures::future::BoxFuture;
use std::collections::HashSet;

pub(crate) fn run_ddl(run: &mut Run, statement: Ddl) -> BoxFuture<'_, Result<Answer>> {
    Box::pin(async move {
        run.reading.confirm_database(None).await?;
        let command = match statement {
            Ddl::CreateTable { name, if_not_exists, steps, options, temporary } => {
                if let Some(table) = alter::Alteration::of_new(run, name, temporary, if_not_exists).await? {
                    alter::create(run, table, steps, &options, if_not_exists).await?;
                }
                Ok("CREATE TABLE")
            }
            Ddl::CreateAs(table) => return create_as::create(run, table).await,
            Ddl::CreateIndex(create) => indexes::create(run, *create).await.map(|()| "CREATE INDEX"),
            Ddl::CreateView(create) if create.materialized => {
                feeds::create_view(run, *create).await.map(|()| "CREATE MATERIALIZED VIEW")
            }
            Ddl::CreateView(create) => views::create(run, *create).await.map(|()| "CREATE VIEW"),
            Ddl::Drop { object_type, names, if_exists, behavior } => {
                drop_named(run, object_type, &names, if_exists, behavior).await
            }
            Ddl::CreateSequence { name, if_not_exists, options } => {
                if !(if_not_exists && is_taken(run, &name).await?) {
                    sequences::check_owner(run, &name, &options).await?;
                    sequences::create(run, &name, Type::Bigint, &options, None).await?;
                }
                Ok("CREATE SEQUENCE")
            }
            Ddl::Alter { tag, name, if_exists, steps } => match object(run, &name).await? {
                Some(kind) if !kind.is_altered_by(tag) => {
                    Err(bad_query("42809", format!("{name:?} is of another kind: use ALTER TABLE")))
                }
                Some(kind) => alter_relation(run, kind, name, steps).await.map(|()| tag),
                None if if_exists => Ok(tag),
                None => Err(no_relation(name)),
            },
            Ddl::Comment { table, subject, text } => {
                comment(run, &table, subject, text).await.map(|()| "COMMENT")
            }
            Ddl::CreateEnum { name, labels } => {
                enums::create(run, name, labels).await.map(|()| "CREATE TYPE")
            }
            Ddl::AlterEnum { name, change } => enums::alter(run, &name, &change).await.map(|()| "ALTER TYPE"),
            Ddl::Extension { names, change } => extensions::statement(run, &names, &change).await,
            Ddl::VacuumFull(names) => {
                let names = names.iter().map(table_name).collect::<Result<_>>()?;
                build::remove_dropped_columns(run, names).await.map(|()| "VACUUM")
            }
            Ddl::Reindex(name) => repair::statement(run, name).await.map(|()| "REINDEX"),
            Ddl::ReindexDatabase(name) => {
                namespaces::check_open(run, &name).await?;
                repair::statement(run, None).await.map(|()| "REINDEX")
            }
            Ddl::Namespaces(change) => Box::pin(namespaces::change(run, change)).await,
            Ddl::SetConstraints { names, is_deferred } => {
                set_constraints(run, names, is_deferred).await.map(|()| "SET CONSTRAINTS")
            }
        };
        Ok(Answer::done(command?).with_statistics(&run.reading))
    })
}

async fn alter_relation(run: &mut Run, kind: Object, name: String, steps: Vec<Step>) -> Result<()> {
    match (kind, &steps[..]) {
        (_, []) => Ok(()),
        (_, [Step::Rename(new)]) => {
            // The name of an index does not tell its schema.
            let table = match kind {
                Object::Key => index_table(run, &name).await?,
                Object::Index => feed(run, &name).await?.map(|feed| feed.table.name.clone()),
                Object::Table | Object::View | Object::Materialized | Object::Sequence => None,
            };
            let new = name_beside(table.as_ref().unwrap_or(&name), new);
            rename::relation(run, kind, name, new).await
        }
        (_, [Step::Sequence(options)]) => {
            sequences::check_owner(run, &name, options).await?;
            sequences::alter(run, &name, options).await
        }
        (Object::Table, [Step::DeferKeys(defers)]) => constraints::defer_keys(run, &name, *defers).await,
        (Object::View, [Step::Column(old, ColumnChange::Rename(new))]) => {
            rename::column_of_view(run, &name, (old, new)).await
        }
        (Object::Table, _) => alter::table(run, &name, steps).await,
        (_, [Step::Column(..), ..]) => Err(unsupported("ALTER of a view or an index")),
        _ => Err(bad_query("42809", format!("{name:?} is no table: create it again with other columns"))),
    }
}

async fn comment(run: &mut Run, table: &str, subject: Subject, text: String) -> Result<()> {
    let Relation::Table(found) = run.relation(table).await? else {
        return Err(unsupported("a comment on a view"));
    };
    refuse_if(found.schema.is_none(), "a comment on a table without a schema")?;
    let mut rules = Rules::clone(&found.rules);
    let comment = match subject {
        Subject::Table => rules.comments.entry(String::new()).or_default(),
        Subject::Column(name) if found.column(&name).is_none() => return Err(no_column(&name)),
        Subject::Column(name) => rules.comments.entry(name).or_default(),
        Subject::Constraint(name) => {
            match rules.constraints.iter_mut().find(|it| it.name == name && it.is_declared()) {
                Some(constraint) => &mut constraint.comment,
                None if found.key_pattern().is_some() && found.key_name() == name => &mut rules.key_comment,
                None => return Err(constraints::no_constraint(&name)),
            }
        }
    };
    *comment = text;
    rules.comments.retain(|_, text| !text.is_empty());
    run.edit(found.record(), |table| rules.store(table));
    Ok(())
}

async fn set_constraints(run: &mut Run, names: Vec<String>, is_deferred: bool) -> Result<()> {
    for name in &names {
        let mut all = Rules::mentioning(run.listed().await?, name);
        all.retain(|(table, _)| QualifiedName::of(&table.name).database == run.reading.settings.database());
        let found = all.iter().flat_map(|(_, rules)| &rules.constraints).find(|it| it.name == *name);
        let key = found.ok_or_else(|| constraints::no_constraint(name))?.foreign_key();
        if is_deferred && key.is_none_or(|key| key.actions.deferral == Deferral::Never) {
            return Err(bad_query(
                "42809",
                format!("constraint {name:?} is not deferrable: declare it DEFERRABLE"),
            ));
        }
    }
    if !is_deferred {
        run.check_deferred(&names).await?;
    }
    run.change(|changes| match names.is_empty() {
        true => changes.deferred.modes = [(String::new(), is_deferred)].into(),
        false => changes.deferred.modes.extend(names.into_iter().map(|name| (name, is_deferred))),
    });
    Ok(())
}

async fn drop_named(
    run: &mut Run,
    object_type: ObjectType,
    names: &[ObjectName],
    if_exists: bool,
    behavior: Option<DropBehavior>,
) -> Result<&'static str> {
    let kind = match object_type {
        ObjectType::Table => Object::Table,
        ObjectType::View => Object::View,
        ObjectType::MaterializedView => Object::Materialized,
        ObjectType::Index => Object::Index,
        ObjectType::Sequence => Object::Sequence,
        ObjectType::Type => {
            for name in names {
                enums::remove(run, &table_name(name)?, if_exists, behavior == Some(DropBehavior::Cascade))
                    .await?;
            }
            return Ok("DROP TYPE");
        }
        _ => {
            return Err(unsupported("DROP of anything but tables, views, indexes, sequences and types"));
        }
    };
    let names = names
        .iter()
        .map(table_name)
        .filter(|name| !(if_exists && name.as_ref().is_err_and(|why| why.is(Cause::UndefinedSchema))))
        .collect::<Result<_>>()?;
    drop::all(run, names, kind, if_exists, behavior).await.map(|()| kind.drop_command())
}

/// What can have a name.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Object {
    Table,
    View,
    Materialized,
    Sequence,
    /// One that a feed maintains.
    Index,
    /// A primary key, or an index among the rules of its table.
    Key,
}

impl Object {
    /// As in PostgreSQL, the other forms of `ALTER` rename any relation.
    fn is_altered_by(self, tag: &str) -> bool {
        match tag {
            "ALTER VIEW" => self == Self::View,
            "ALTER MATERIALIZED VIEW" => self == Self::Materialized,
            _ => true,
        }
    }

    fn drop_command(self) -> &'static str {
        match self {
            Self::Table => "DROP TABLE",
            Self::View => "DROP VIEW",
            Self::Materialized => "DROP MATERIALIZED VIEW",
            Self::Sequence => "DROP SEQUENCE",
            Self::Index | Self::Key => "DROP INDEX",
        }
    }
}

async fn feed(run: &mut Run, name: &str) -> Result<Option<Feed>> {
    Ok(Feed::listed(run.listed_about(name).await?).into_iter().find(|feed| feed.is_called(name)))
}

/// What has this name.
async fn object(run: &mut Run, name: &str) -> Result<Option<Object>> {
    match feed(run, name).await?.map(|feed| feed.spec.sink) {
        Some(Kind::Index) => return Ok(Some(Object::Index)),
        Some(Kind::View) => return Ok(Some(Object::Materialized)),
        _ => {}
    }
    Ok(match run.relation(name).await {
        Ok(Relation::Table(table)) if table.rules.sequence.is_some() => Some(Object::Sequence),
        Ok(Relation::Table(_)) => Some(Object::Table),
        Ok(Relation::View(_)) => Some(Object::View),
        Ok(Relation::Materialized(_)) => Some(Object::Materialized),
        Err(failure) if !failure.is(Cause::UndefinedTable) => return Err(failure),
        Err(_) => index_table(run, name).await?.map(|_| Object::Key),
    })
}

/// The table of an [`Object::Key`].
async fn index_table(run: &mut Run, stored: &str) -> Result<Option<String>> {
    let (listed, name) = (run.listed_about(stored).await?, &*local_name(stored));
    let tables = listed.iter().flat_map(|summary| &summary.table);
    let usual = tables.filter(|table| key_name(&table.name, &Rules::default()) == name).cloned();
    let mut named = Rules::mentioning(listed, name);
    // A copy from an earlier release has the index names of its original.
    named.sort_by_key(|(it, rules)| it.name != rules.table);
    let mut tables =
        usual.chain(named.into_iter().map(|(it, _)| it)).filter_map(|it| Table::of(it.into()).ok());
    let has_it = |table: &Table| {
        let name = local_name_beside(&table.name, stored);
        table.has_index(&name) && name_beside(&table.name, &name) == stored
    };
    Ok(tables.find(has_it).map(|table| table.name))
}

/// Whether a relation that the caller may know has this name. The masters check all others.
pub(crate) async fn is_taken(run: &mut Run, name: &str) -> Result<bool> {
    let listed = run.listed_about(name).await?;
    Ok(View::all(listed).any(|view| view.name == name)
        || Feed::listed(listed).iter().any(|feed| feed.spec.sink != Kind::Search && feed.name() == name)
        || run.is_listed(name).await?
        || index_table(run, name).await?.is_some())
}

/// `table_columns_label`. As in PostgreSQL, the longer part is shortened until that fits an identifier.
fn joined_name(table: &str, columns: &str, label: &str) -> String {
    let mut parts = [&*local_name(table), columns, label].map(str::to_owned);
    loop {
        let name = parts.iter().filter(|part| !part.is_empty()).cloned().collect::<Vec<_>>().join("_");
        if truncated(&name) == name {
            return name;
        }
        parts[usize::from(parts[0].len() <= parts[1].len())].pop();
    }
}

/// The first name that is neither `used`, nor taken in the schema of a table. `named` gets an empty suffix, and then the
/// numbers from 1.
async fn free_name(
    run: &mut Run,
    (table, used): (&str, &[String]),
    named: impl Fn(&str) -> String,
) -> Result<String> {
    let (mut name, mut number) = (named(""), 0);
    while used.contains(&name) || is_taken(run, &name_beside(table, &name)).await? {
        number += 1;
        name = named(&number.to_string());
    }
    Ok(name)
}

fn check_name(name: &str) -> Result<()> {
    refuse_if(is_namespace(name), "a name that ends with a colon")?;
    check_table_name(name).map_err(|bad| unsupported(format!("the name {name:?} ({bad})")))
}

/// The refusal of a change that would break a view or a feed.
fn read_by(reader: &str, change: &str) -> Failure {
    unsupported(format!("unless {reader:?} is dropped first, {change} that it reads"))
}

fn exists(name: &str) -> Failure {
    failure(
        Reason::TableExists,
        "42P07",
        format!("a table or view {:?} exists: choose another name", shown(name)),
    )
}

pub(crate) fn invalid(why: impl std::fmt::Display) -> Failure {
    bad_query("42P16", why)
}

/// A system column would hide a column of its name.
fn check_column_name(name: &str) -> Result<()> {
    if HIDDEN.contains(&name) {
        return Err(bad_query("42701", format!("{name:?} is a system column: choose another name")));
    }
    Ok(())
}

fn check_distinct(columns: &[Column]) -> Result<()> {
    let mut names = HashSet::new();
    let Some(column) = columns.iter().find(|column| !names.insert(&column.name)) else { return Ok(()) };
    Err(bad_query("42701", format!("column {:?} is named twice: rename or remove one", column.name)))
}
