//! `COPY`, `TRUNCATE` and definitions.

use super::Session;
use super::prepared::Prepared;
use super::transaction::in_transaction;
use crate::bind::write::Target;
use crate::error::{Cause, Failure, Result, changed};
use crate::expr::parameters::Parameters;
use crate::parse::copy::{CopyOptions, scan};
use crate::parse::definitions::Ddl;
use crate::parse::{Command, Statement, table_name};
use crate::run::answer::Answer;
use crate::run::transaction::changes::Changes;
use crate::run::transaction::locks::Locker;
use crate::run::{Relation, Run};
use crate::write::copy::{CopyFrom, CopyInput};
use crate::write::{definitions, truncate};
use datafusion::common::TableReference;
use datafusion::sql::sqlparser::ast;
use ebla_client::{Error, Reason};
use ebla_schema::Column;
use futures::FutureExt as _;

impl Session {
    /// The columns that a `COPY FROM` fills.
    ///
    /// # Errors
    /// If it cannot write them.
    pub async fn copy_columns(&self, prepared: &Prepared) -> Result<Vec<Column>, Error> {
        let resolved = self.with_stored_names(prepared).await?;
        let Command::CopyFrom { table, columns, .. } =
            resolved.as_ref().unwrap_or(prepared).statement.command()
        else {
            return Ok(Vec::new());
        };
        let mut run = self.begin();
        run.check_writable()?;
        let write = copy_target(&mut run, table, columns).boxed();
        Ok(self.terms(true).wait_for(write).await?.columns)
    }

    /// Prepares the query of a `COPY TO`. That of a whole table leaves out its generated columns.
    ///
    /// # Errors
    /// As [`Self::prepare`].
    pub async fn copy_query(
        &mut self,
        mut query: Statement,
        options: &CopyOptions,
    ) -> Result<Prepared, Error> {
        let mut run = self.begin();
        if let Some(name) = &options.whole_table
            && let Ok(title) = self.stored_name(name).await
            && !crate::catalog::system::has(&TableReference::bare(&*title))
            && let Relation::Table(table) = self.terms(true).wait_for(run.relation(&title).boxed()).await?
        {
            let stored = table.visible().filter(|column| !table.rules.is_generated(&column.name));
            query.command =
                scan(name.clone(), stored.map(|it| ast::Ident::with_quote('"', &it.name)).collect())?.into();
        }
        self.prepare(query, Vec::new()).await
    }

    /// Runs `COPY FROM`.
    ///
    /// # Errors
    /// Those of its input, or as for `INSERT`.
    pub async fn copy_from(&mut self, prepared: &Prepared, input: CopyInput) -> Result<Answer, Error> {
        self.current.input = Some(input);
        let answer = self.execute(prepared, &[]).await;
        self.current.input = None;
        answer
    }

    pub(super) async fn copy(
        &mut self,
        table: &ast::ObjectName,
        columns: &[String],
        locker: &Locker,
    ) -> Result<Answer> {
        let mut run = self.begin_with(locker);
        let write = copy_target(&mut run, table, columns).await?;
        self.copy_rows(run, &write, locker).await.map_err(|failure| write.target.0.naming_key(failure))
    }

    /// Its data arrives only once, so it keeps the rows for the next attempt. Those of a draft are lost with it.
    async fn copy_rows(&mut self, mut run: Run, write: &CopyFrom, locker: &Locker) -> Result<Answer> {
        let (current, table) =
            (&mut self.current, (write.target.0.record().id, write.target.0.schema_version()));
        let rows = match (current.input.take(), current.copied.take()) {
            (Some(input), _) if input.columns == write.columns => {
                if self.state.transaction.is_none() && write.target.is_partial(&run) {
                    return write.copy_in_parts(&mut run, input, &mut current.progress).await;
                }
                write.read_all(&mut run, input).await?
            }
            (_, Some((rows, encoded_for))) if encoded_for == table => rows,
            _ => return Err(changed()),
        };
        current.attempt.locks |= run.drafts || write.target.insert_needs_locks();
        let written = write.copy(&mut run, &rows, current.attempt.locks).await;
        current.copied = (!run.drafts).then_some((rows, table));
        self.keep(run, written?, locker).await
    }

    pub(super) async fn truncate(&mut self, statement: &ast::Truncate, locker: &Locker) -> Result<Answer> {
        let mut run = self.begin_with(locker);
        let changes = truncate::changes(&mut run, statement, locker).await?;
        self.keep(run, (changes, Answer::done("TRUNCATE TABLE")), locker).await
    }

    pub(super) async fn define(&mut self, ddl: &Ddl, locker: &Locker) -> Result<Answer> {
        if ddl.needs_autocommit() && self.state.transaction.is_some() {
            return Err(in_transaction());
        }
        let drafts = self.state.transaction.is_some() || self.state.temporary.draft.has_temporary();
        let mut run = Run { drafts, ..self.begin_with(locker) };
        if !matches!(ddl, Ddl::SetConstraints { .. }) {
            run.check_writable()?;
        }
        // Deferred checks name tables and constraints, which these may change.
        if ddl.may_change_constraints() {
            run.check_deferred(&[]).await?;
        }
        // Any other definition stores its text, so it can have no parameters.
        if !matches!(ddl, Ddl::CreateAs(_)) {
            run.parameters = Parameters::default();
        }
        let answer = definitions::run_ddl(&mut run, ddl.clone()).await?;
        let kept = self.keep(run, (Changes::default(), answer), locker).await;
        kept.map_err(|failure| match failure.error.reason() {
            // The name was free a moment ago.
            Reason::TableExists => Failure { cause: Cause::Conflict, ..failure },
            _ => failure,
        })
    }
}

async fn copy_target(run: &mut Run, table: &ast::ObjectName, columns: &[String]) -> Result<CopyFrom> {
    CopyFrom::new(Target::of(run.relation(&table_name(table)?).await?, table)?, columns)
}
