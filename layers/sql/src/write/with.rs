//! Writes within `WITH`. Each runs as a part of its own, on the snapshot of the statement, and later parts read its result.

use super::Write;
use crate::bind::Purpose;
use crate::catalog::table::{Content, Table};
use crate::error::{Cause, Result, refuse_if, unsupported};
use crate::expr::arrays::Row;
use crate::parse::references::table_names;
use crate::parse::writes::{self, Compound};
use crate::parse::{Command, folded, own, unqualified};
use crate::run::answer::Answer;
use crate::run::transaction::changes::Changes;
use crate::run::{Relation, Run};
use datafusion::sql::sqlparser::ast::{Cte, ObjectName, Query, With};
use datafusion::sql::sqlparser::parser::Parser;
use ebla_schema::Column;
use std::collections::HashSet;
use std::sync::Arc;

/// PostgreSQL does not define their order, and checks foreign keys after all of them.
pub(super) const INTERFERENCE: &str =
    "a transaction orders its statements, but a WITH whose writes depend on their order";

/// The last is the main statement.
pub(crate) struct Parts(Vec<Part>);

enum Part {
    Query(Box<Query>),
    Write(Box<writes::Write>),
}

/// Those that may be common tables.
fn bare_names(names: &[ObjectName]) -> HashSet<String> {
    names.iter().filter(|name| name.0.len() == 1).map(unqualified).collect()
}

fn reads(body: &Command) -> HashSet<String> {
    bare_names(&if let Command::Write(write) = body { write.table_names() } else { body.relations() })
}

impl Part {
    /// A query or a write with those of the `earlier` tables that it needs.
    fn of(body: &Command, earlier: &With) -> Result<Self> {
        let (mut names, mut needed) = (reads(body), Vec::<Cte>::new());
        for table in earlier.cte_tables.iter().rev() {
            if names.contains(&folded(&table.alias.name)) {
                names.extend(bare_names(&table_names(&needed.push_mut(table.clone()).query)));
            }
        }
        let extended = |mut with: Option<With>| {
            if !needed.is_empty() {
                let empty =
                    With { cte_tables: Vec::new(), with_token: earlier.with_token.clone(), recursive: false };
                with.get_or_insert(empty).cte_tables.splice(..0, needed.into_iter().rev());
            }
            with
        };
        match body {
            Command::Query(it) => {
                Ok(Self::Query(Box::new(Query { with: extended(it.with.clone()), ..(**it).clone() })))
            }
            Command::Write(it) => {
                Ok(Self::Write(Box::new(writes::Write { with: extended(it.with.clone()), ..(**it).clone() })))
            }
            Command::Unsupported(what) | Command::UnsupportedForm(what) => Err(unsupported(what)),
            _ => Err(unsupported("a write within a query")),
        }
    }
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
    /// A query with several readers is a part too, so that it runs once.
    pub(crate) fn of(Compound { with, tables, main }: &Compound) -> Result<Self> {
        refuse_if(with.recursive, "a write within WITH RECURSIVE")?;
        let (mut with, mut parts) = (with.clone(), Vec::new());
        let readers: Vec<_> = tables.iter().map(|(_, body)| body).chain([main]).map(reads).collect();
        for (place, (heading, body)) in tables.iter().enumerate() {
            crate::governor::checkpoint()?;
            let name = folded(&heading.alias.name);
            let count = readers[place + 1..].iter().filter(|names| names.contains(&name)).count();
            let query = if let (Command::Query(query), 0 | 1) = (body, count) {
                query.clone()
            } else {
                parts.push(Part::of(body, &with)?);
                own(&format!("SELECT * FROM \"{}\"", result_name(parts.len() - 1)), Parser::parse_query)
            };
            with.cte_tables.push(heading.clone().with_body(query));
        }
        parts.push(Part::of(main, &with)?);
        Ok(Self(parts))
    }

    /// Gives the columns of the main statement.
    pub(crate) async fn describe(&self, run: &mut Run) -> Result<Vec<Column>> {
        let mut columns = Vec::new();
        for (place, part) in self.0.iter().enumerate() {
            columns = match part {
                Part::Query(query) => run.describe(query, Purpose::Result).await?.columns,
                Part::Write(write) => Write::new(run, write).await?.describe(run).await?,
            };
            provide(run, place, &columns, Vec::new());
        }
        Ok(columns)
    }

    pub(crate) async fn run(&self, run: &mut Run) -> Result<(Changes, Answer)> {
        run.check_writable()?;
        // The timestamp must suit the tables of all parts, and precede their waits for locks.
        self.describe(run).await?;
        run.choose_time().await?;
        let (mut changes, mut answer) = (Changes::default(), Answer::default());
        for (place, part) in self.0.iter().enumerate() {
            if let Some(previous) = place.checked_sub(1) {
                provide(run, previous, &Arc::clone(&answer.columns), answer.into_rows());
            }
            (run.rechecks, run.locked) = Default::default();
            (changes, answer) = match part {
                Part::Query(query) => {
                    let planned = run.plan(query, Purpose::Result).await?;
                    (changes, Answer::of("SELECT", planned.columns, run.collect(planned.plan).await?))
                }
                Part::Write(write) => self.write(run, (place, &**write), changes).await?,
            };
        }
        Ok((changes, answer))
    }

    async fn write(
        &self,
        run: &mut Run,
        (place, parsed): (usize, &writes::Write),
        earlier: Changes,
    ) -> Result<(Changes, Answer)> {
        let write = Write::new(run, parsed).await?;
        let follows = earlier.has_rows_of(&write.table().name);
        let precedes = self.0[place + 1..].iter().any(|part| matches!(part, Part::Write(_)));
        refuse_if(follows && write.has_on_conflict(), INTERFERENCE)?;
        write.at_once(run, true, earlier).await.map_err(|failure| {
            let may_pass = follows && failure.is(Cause::UniqueViolation)
                || precedes && failure.is(Cause::ForeignKeyViolation);
            if may_pass { unsupported(INTERFERENCE) } else { write.table().naming_key(failure) }
        })
    }
}
