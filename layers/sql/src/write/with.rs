//! Writes within `WITH`. Each runs as a part of its own, on the snapshot of the statement, and later parts read its result.

use super::changes::Changes;
use super::{Write, is_write};
use crate::answer::Answer;
use crate::arrays::Row;
use crate::binder::Purpose;
use crate::error::{Result, refuse_if, unsupported};
use crate::run::{Relation, Run};
use crate::syntax::{folded, own, references, unqualified};
use crate::table::{Content, Table};
use datafusion::sql::sqlparser::ast::{Cte, Query, SetExpr, Statement, With};
use datafusion::sql::sqlparser::parser::Parser;
use ebla_schema::Column;
use std::collections::HashSet;
use std::sync::Arc;

/// PostgreSQL does not define their order, and checks foreign keys after all of them.
pub(super) const INTERFERENCE: &str =
    "a transaction orders its statements, but a WITH whose writes depend on their order";

/// The last is the main statement.
pub(crate) struct Parts(Vec<Statement>);

/// The write that is the body of a query.
pub(super) fn write_of(query: &Query) -> Option<&Statement> {
    match &*query.body {
        SetExpr::Insert(write) | SetExpr::Update(write) | SetExpr::Delete(write) => Some(write),
        _ => None,
    }
}

pub(super) fn with_writes(query: &Query) -> Option<&With> {
    query.with.as_ref().filter(|with| with.cte_tables.iter().any(|table| write_of(&table.query).is_some()))
}

fn reads(query: &Query) -> HashSet<String> {
    references::table_names(query).iter().filter(|name| name.0.len() == 1).map(unqualified).collect()
}

/// A query with those of the `earlier` tables that it needs.
fn part(mut query: Query, earlier: &With) -> Statement {
    let (mut names, mut needed) = (reads(&query), Vec::<Cte>::new());
    for table in earlier.cte_tables.iter().rev() {
        if names.contains(&folded(&table.alias.name)) {
            names.extend(reads(&needed.push_mut(table.clone()).query));
        }
    }
    match write_of(&query) {
        Some(write) if needed.is_empty() && query.with.is_none() => return write.clone(),
        _ if needed.is_empty() => {}
        _ => {
            let empty =
                With { cte_tables: Vec::new(), with_token: earlier.with_token.clone(), recursive: false };
            query.with.get_or_insert(empty).cte_tables.splice(..0, needed.into_iter().rev());
        }
    }
    Statement::Query(Box::new(query))
}

/// No stored table has a space in its name.
fn result_name(place: usize) -> String {
    format!("result {place}")
}

fn provide(run: &mut Run, place: usize, columns: &[Column], rows: Vec<Row>) {
    let table = Table {
        rows_estimate: Some(rows.len()),
        ..Table::computed(result_name(place), columns.to_vec(), Content::Listed(rows))
    };
    let names = table.visible().map(|column| &column.name).collect::<HashSet<_>>().len();
    let is_usable = refuse_if(
        names < columns.len().max(1),
        "a read of a write without RETURNING, or with repeated or hidden columns,",
    );
    run.relations.insert(result_name(place), is_usable.map(|()| Relation::Table(Arc::new(table))));
}

impl Parts {
    /// None if its `WITH` has no write. A query with several readers is a part too, so that it runs once.
    pub(crate) fn of(statement: &Statement) -> Result<Option<Self>> {
        let Statement::Query(query) = statement else { return Ok(None) };
        let Some(mut with) = with_writes(query).cloned() else { return Ok(None) };
        refuse_if(with.recursive, "a write within WITH RECURSIVE")?;
        let (tables, main, mut parts) =
            (std::mem::take(&mut with.cte_tables), Query { with: None, ..(**query).clone() }, Vec::new());
        let readers: Vec<_> = tables.iter().map(|table| &*table.query).chain([&main]).map(reads).collect();
        for (place, mut table) in tables.into_iter().enumerate() {
            crate::governor::checkpoint()?;
            let count = readers[place + 1..]
                .iter()
                .filter(|names| names.contains(&folded(&table.alias.name)))
                .count();
            if count > 1 || write_of(&table.query).is_some() {
                let result =
                    own(&format!("SELECT * FROM \"{}\"", result_name(parts.len())), Parser::parse_query);
                parts.push(part(*std::mem::replace(&mut table.query, result), &with));
            }
            with.cte_tables.push(table);
        }
        parts.push(part(main, &with));
        Ok(Some(Self(parts)))
    }

    /// Gives the columns of the main statement.
    pub(crate) async fn describe(&self, run: &mut Run) -> Result<Vec<Column>> {
        let mut columns = Vec::new();
        for (place, part) in self.0.iter().enumerate() {
            columns = match part {
                Statement::Query(query) if !is_write(part) => {
                    run.describe(query, Purpose::Result).await?.columns
                }
                _ => Write::new(run, part.clone()).await?.describe(run).await?,
            };
            provide(run, place, &columns, Vec::new());
        }
        Ok(columns)
    }

    pub(crate) async fn run(&self, run: &mut Run) -> Result<(Changes, Answer)> {
        run.check_writable()?;
        // The timestamp must suit the tables of all parts.
        self.describe(run).await?;
        let (mut changes, mut answer) = (Changes::default(), Answer::default());
        for (place, part) in self.0.iter().enumerate() {
            if let Some(previous) = place.checked_sub(1) {
                provide(run, previous, &Arc::clone(&answer.columns), answer.into_rows());
            }
            (run.rechecks, run.locked) = Default::default();
            (changes, answer) = match part {
                Statement::Query(query) if !is_write(part) => {
                    let planned = run.plan(query, Purpose::Result).await?;
                    (changes, Answer::of("SELECT", planned.columns, run.collect(planned.plan).await?))
                }
                _ => self.write(run, place, changes).await?,
            };
        }
        Ok((changes, answer))
    }

    async fn write(&self, run: &mut Run, place: usize, earlier: Changes) -> Result<(Changes, Answer)> {
        let write = Write::new(run, self.0[place].clone()).await?;
        let (follows, precedes) =
            (earlier.has_rows_of(&write.table().name), self.0[place + 1..].iter().any(is_write));
        refuse_if(follows && write.has_on_conflict(), INTERFERENCE)?;
        write.at_once(run, true, earlier).await.map_err(|failure| {
            let may_pass = follows && failure.is("23505") || precedes && failure.is("23503");
            if may_pass { unsupported(INTERFERENCE) } else { write.table().naming_key(failure) }
        })
    }
}
