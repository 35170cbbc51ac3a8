//! Cursors, the arguments of `EXECUTE`, `LOCK` and maintenance.

use super::Session;
use super::prepared::Prepared;
use super::transaction::{in_transaction, no_transaction};
use crate::bind::Purpose;
use crate::catalog::derived::materialized::Materialized;
use crate::error::{Cause, Failure, Result, bad_query, refuse_if, unsupported};
use crate::expr::text::DEFAULTS;
use crate::parse::commands::Declaration;
use crate::parse::{Command, Maintenance, select, table_name};
use crate::run::answer::Answer;
use crate::run::cursor::{Cursor, Listing};
use crate::run::named::NamedStatement;
use crate::run::transaction::locks::Locker;
use crate::run::{Relation, Run};
use datafusion::sql::sqlparser::ast::{ObjectName, SelectItem};
use ebla_client::Error;
use ebla_feed::Generation;
use ebla_schema::{Column, Datum, Type};
use futures::FutureExt as _;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

impl Session {
    /// Runs `DECLARE`, whose text is `sql`.
    ///
    /// # Errors
    /// Those of its query, or 25P01 if it needs a transaction.
    pub async fn declare(
        &mut self,
        (prepared, values): (&Prepared, &[Option<String>]),
        declaration: &Declaration,
        sql: &str,
    ) -> Result<Cursor, Error> {
        if self.state.transaction.is_none() && !declaration.is_holdable {
            return Err(no_transaction().into());
        }
        let answer = self.execute(prepared, values).await?;
        let created_us = answer.context.statement_us.unwrap_or_default();
        let listing = Listing { declaration: declaration.clone(), sql: sql.to_owned(), created_us };
        Ok(self.state.caller.cursors.add(answer, listing))
    }

    /// Lists a statement that has a name: its text, whether that is a `PREPARE`, and the types of its parameters.
    #[must_use]
    pub fn list_statement(
        &self,
        name: &str,
        (sql, is_from_sql): (&str, bool),
        oids: &[u32],
    ) -> Option<Arc<NamedStatement>> {
        let named = || NamedStatement {
            name: name.to_owned(),
            sql: sql.to_owned(),
            oids: oids.to_vec(),
            is_from_sql,
        };
        (!name.is_empty()).then(|| self.state.caller.statements.add(named()))
    }

    /// Notes that the transaction is not idle, so it keeps its row locks.
    pub async fn keep_locks(&mut self) {
        self.settle(self.locks()).await;
    }

    /// Ends at the timeout or the cancellation of a statement that begins now, such as `FETCH`.
    pub fn interruption(&self) -> impl Future<Output = Error> + use<> {
        self.terms(true)
            .wait_for(std::future::pending::<Result<Infallible>>())
            .map(|Err(failure)| failure.error)
    }

    /// Evaluates the arguments of `EXECUTE`, and gives them as values of parameters with these types.
    ///
    /// # Errors
    /// Those of the expressions and their casts.
    pub async fn arguments(
        &mut self,
        (execute, values): (&Prepared, &[Option<String>]),
        types: &[Type],
    ) -> Result<Vec<Option<String>>, Error> {
        let resolved = self.with_stored_names(execute).await?;
        let Command::Execute(_, arguments) = resolved.as_ref().unwrap_or(execute).statement.command() else {
            return Err(unsupported("this form of EXECUTE").into());
        };
        if types.is_empty() {
            return Ok(Vec::new());
        }
        if arguments.len() != types.len() {
            let hint = format!("the statement has {} parameters: give one value for each", types.len());
            return Err(bad_query("42601", hint).into());
        }
        self.state.note_query();
        // The statement checks a label, because its enum may have changed. A path has no output function.
        let assigned = |kind: &Type| {
            if let Type::Enum(_) | Type::Jsonpath = kind.element() { kind.basic() } else { kind.clone() }
        };
        let columns: Vec<_> =
            types.iter().zip(1..).map(|(kind, n)| Column::new(format!("${n}"), assigned(kind))).collect();
        let mut run = Run { parameters: execute.with_values(values), ..self.begin() };
        let query =
            select(arguments.iter().cloned().map(SelectItem::UnnamedExpr).collect(), Vec::new(), None);
        let work = async move {
            let planned = run.plan(&query, Purpose::Insert(&columns)).await?;
            let rows = match planned.constant_rows() {
                Some(rows) => rows,
                None => run.collect(planned.plan).await?,
            };
            let [row] = &rows[..] else { return Err(unsupported("a set as an argument of EXECUTE")) };
            // This text means the same under all settings.
            let text = |(value, column): (&Datum<'_>, &Column)| {
                let text = (!value.is_null()).then(|| ebla_pgtypes::output(value, &column.kind, &DEFAULTS));
                Ok::<_, Failure>(text.transpose()?.map(String::from))
            };
            row.iter().zip(&columns).map(text).collect()
        };
        Ok(self.govern(work.boxed()).await?)
    }

    /// It takes no snapshot, so the next statement sees what the last holder wrote.
    pub(super) async fn lock(&self, tables: &[ObjectName], waits: bool, locker: &Locker) -> Result<Answer> {
        let mut run = self.state.transaction.as_ref().map(|_| self.begin()).ok_or_else(no_transaction)?;
        let locker =
            Locker { timeout: if waits { locker.timeout } else { Some(Duration::ZERO) }, ..locker.clone() };
        for name in tables {
            let Relation::Table(table) = run.relation(&table_name(name)?).await? else {
                return Err(unsupported("LOCK of a view"));
            };
            locker.lock_table_explicitly(&self.client, &table.name).await?;
        }
        Ok(Answer::done("LOCK TABLE"))
    }

    /// Waits until a materialized view has all acknowledged writes.
    pub(super) async fn refresh(&self, name: &ObjectName) -> Result<Answer> {
        let mut run = self.begin();
        let Relation::Materialized(view) = run.relation(&table_name(name)?).await? else {
            return Err(unsupported("REFRESH of anything other than a materialized view"));
        };
        let is_ahead = self.state.changes().touch(&view.table.name) || self.state.snapshot().is_some();
        refuse_if(is_ahead, "before COMMIT, REFRESH after a write to its table or with one snapshot")?;
        let (feeds, patience) = (&self.engine.feeds, run.reading.settings.timeout());
        let now = feeds.client().await?.now(&view.table.name).await?;
        let (parts, _) = feeds.reach(&self.client, &view, now, patience).await?;
        let skipped = Generation::serving(&view, &parts).map_or(0, |it| it.first().skipped.count);
        Materialized::check_complete(&view, skipped)?;
        Ok(Answer::done("REFRESH MATERIALIZED VIEW"))
    }

    /// A snapshot needs no lock.
    pub(super) async fn lock_for_reading(&self, tables: &[ObjectName]) -> Result<Answer> {
        self.state.block().ok_or_else(no_transaction)?;
        self.find_tables("LOCK TABLE", tables).await
    }

    /// Servers collect garbage and count rows by themselves.
    pub(super) async fn maintain(&self, kind: Maintenance, tables: &[ObjectName]) -> Result<Answer> {
        let tag = match kind {
            Maintenance::Vacuum if self.state.transaction.is_some() => return Err(in_transaction()),
            Maintenance::Vacuum => "VACUUM",
            Maintenance::Analyze => "ANALYZE",
        };
        self.find_tables(tag, tables).await
    }

    /// Runs a statement that only needs its tables to exist.
    async fn find_tables(&self, tag: &'static str, tables: &[ObjectName]) -> Result<Answer> {
        metrics::counter!("ebla_sql_statements_total").increment(1);
        let mut run = self.begin();
        let find = async {
            for table in tables {
                match run.relation(&table_name(table)?).await {
                    Err(failure) if !failure.is(Cause::IncompleteDump) => return Err(failure),
                    // `pg_dump --jobs` hides the message of a failed `LOCK`, but shows that of the read.
                    Ok(_) | Err(_) => {}
                }
            }
            Ok(Answer::done(tag))
        };
        self.terms(true).wait_for(find).await
    }
}
