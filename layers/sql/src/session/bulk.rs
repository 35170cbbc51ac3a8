//! `COPY`, `TRUNCATE` and definitions.

use super::Session;
use super::prepared::Prepared;
use crate::error::{Cause, Result, changed};
use crate::expr::parameters::Parameters;
use crate::limits::DEFINITION_TRIES;
use crate::parse::copy::{CopyOptions, scan};
use crate::parse::definitions::Ddl;
use crate::parse::{Command, Statement, table_name};
use crate::run::answer::Answer;
use crate::run::transaction::changes::Changes;
use crate::run::transaction::locks::Locker;
use crate::run::{Relation, Run};
use crate::write::commit::Scope;
use crate::write::copy::CopyInput;
use crate::write::{Write, definitions, truncate};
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
        let Command::CopyFrom { table, columns, .. } = prepared.statement.command() else {
            return Ok(Vec::new());
        };
        let mut run = self.begin();
        run.check_writable()?;
        let write = Write::of_copy(&mut run, table, columns).boxed();
        Ok(self.terms(true).wait_for(write).await?.inserted().to_vec())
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
            && let Ok(title) = table_name(name)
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
        self.input = Some(input);
        let answer = self.execute(prepared, &[]).await;
        self.input = None;
        answer
    }

    pub(super) fn scope(&self) -> Scope {
        if self.state.transaction.is_some() { Scope::Transaction } else { Scope::LockingStatement }
    }

    pub(super) async fn copy(
        &mut self,
        table: &ast::ObjectName,
        columns: &[String],
        locker: &Locker,
    ) -> Result<Answer> {
        let mut run = Run { locker: Some(locker.clone()), ..self.begin() };
        let write = Write::of_copy(&mut run, table, columns).await?;
        self.copy_rows(run, &write, locker).await.map_err(|failure| write.table().naming_key(failure))
    }

    /// As any write outside of `BEGIN`, it tries without locks first.
    async fn copy_rows(&mut self, mut run: Run, write: &Write, locker: &Locker) -> Result<Answer> {
        let scope = self.scope();
        let input =
            self.input.take().filter(|input| input.columns == write.inserted()).ok_or_else(changed)?;
        if scope != Scope::Transaction && write.is_partial(&run) {
            return write.copy_in_parts(&mut run, input, &mut self.progress).await;
        }
        let rows = write.read_all(&mut run, input).await?;
        if scope != Scope::Transaction && !run.drafts && !write.needs_locks() {
            let copied = write.copy(&mut run, &rows, false).await?;
            match self.keep(self.begin(), copied, locker, Scope::OptimisticStatement).await {
                Err(failure) if matches!(failure.cause, Cause::NeedsLocks | Cause::Conflict) => {}
                ended => return ended,
            }
        }
        let copied = write.copy(&mut run, &rows, true).await?;
        self.keep(run, copied, locker, scope).await
    }

    pub(super) async fn truncate(&mut self, statement: &ast::Truncate, locker: &Locker) -> Result<Answer> {
        let mut run = Run { locker: Some(locker.clone()), ..self.begin() };
        let changes = truncate::changes(&mut run, statement, locker).await?;
        self.keep(run, (changes, Answer::done("TRUNCATE TABLE")), locker, self.scope()).await
    }

    /// Outside of `BEGIN`, a definition runs again if another one has come first.
    pub(super) async fn define(&mut self, ddl: &Ddl, locker: &Locker) -> Result<Answer> {
        let mut tries = 1..DEFINITION_TRIES;
        loop {
            let mut run = Run {
                locker: Some(locker.clone()),
                drafts: self.state.transaction.is_some() || self.state.temporary.draft.has_temporary(),
                ..self.begin()
            };
            let answer = match run_definition(&mut run, ddl).await {
                Err(failure)
                    if failure.is(Cause::Conflict)
                        && self.state.transaction.is_none()
                        && tries.next().is_some() =>
                {
                    continue;
                }
                answer => answer?,
            };
            match self.keep(run, (Changes::default(), answer), locker, self.scope()).await {
                Err(failure)
                    if (failure.is(Cause::Conflict) || failure.error.reason() == Reason::TableExists)
                        && !self.progress.may_have_defined
                        && tries.next().is_some() => {}
                ended => return ended,
            }
        }
    }
}

async fn run_definition(run: &mut Run, ddl: &Ddl) -> Result<Answer> {
    if !matches!(ddl, Ddl::SetConstraints { .. }) {
        run.check_writable()?;
        if run.drafts {
            definitions::require_finalized(run).await?;
        }
    }
    // Deferred checks name tables and constraints, which these may change.
    if matches!(ddl, Ddl::Alter { .. } | Ddl::AlterEnum { .. } | Ddl::Drop { .. }) {
        run.check_deferred(&[]).await?;
    }
    // Any other definition stores its text, so it can have no parameters.
    if !matches!(ddl, Ddl::CreateAs(_)) {
        run.parameters = Parameters { clauses: run.parameters.clauses.clone(), ..Parameters::default() };
    }
    definitions::run_ddl(run, ddl.clone()).await
}
