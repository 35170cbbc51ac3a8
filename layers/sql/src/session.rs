//! Runs the statements of one caller.

use crate::answer::Answer;
use crate::binder::Purpose;
use crate::catalog::long_names;
use crate::engine::Engine;
use crate::error::{Failure, Result, bad_query, failure, panicked, refuse_if, unsupported};
use crate::governor::scratch;
use crate::governor::statement::{Terms, is_probe};
use crate::limits::{INLINE_TEXT_BYTES, RETRY_PAUSE_MAX};
use crate::pages::Page;
use crate::parameters::{Parameters, are_plainly_valid, from_json_forms, widened};
use crate::prepared::{Prepared, explained, plan_column};
use crate::read::Reading;
use crate::run::Run;
use crate::settings::{
    AT, BOUNDED, FRESH, IDLE_TIMEOUT, IDLE_TRANSACTION_TIMEOUT, LENIENT, PARTIAL, READ_ONLY, Settings,
    TIMEOUT, search_path,
};
use crate::syntax::{Statement, parse, parse_lenient};
use crate::transaction::{State, Status};
use crate::write::changes::{CONFLICT, Progress};
use crate::write::{Write, definitions, is_write};
use datafusion::sql::sqlparser::ast::{self, Query};
use ebla_client::{Client, Error, Reason, v1};
use ebla_pgtypes::Context;
use ebla_pgtypes::session::Session as _;
use ebla_schema::{Datum, Type};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, Notify, oneshot};

/// The settings and the transaction of one caller.
pub struct Session {
    engine: Arc<Engine>,
    client: Client,
    state: State,
    /// The settings that the caller was last told.
    reported: Option<Settings>,
    cancel: Arc<Notify>,
    /// What the current statement has written.
    progress: Progress,
    page: Option<Page>,
    ago_ms: u64,
    /// Those of the current statement.
    parameters: Parameters,
}

impl Session {
    /// A session with the rights of `client`.
    #[must_use]
    pub fn new(engine: Arc<Engine>, client: Client) -> Self {
        let (state, cancel, progress) = Default::default();
        Self {
            engine,
            client,
            state,
            cancel,
            progress,
            reported: None,
            page: None,
            ago_ms: 0,
            parameters: Parameters::default(),
        }
    }

    /// Runs the one statement of a request. A query fails if `token_end` comes before its first rows.
    ///
    /// # Errors
    /// As `docs/sql.md` lists them.
    pub async fn query(
        mut self,
        request: v1::SqlRequest,
        token_end: BoxFuture<'_, Error>,
    ) -> Result<Answer, Error> {
        self.set(LENIENT, "on")?;
        let [statement] =
            self.parse(&request.sql).await?.try_into().map_err(|_| {
                bad_query("42601", "a request has exactly one statement: send them one by one")
            })?;
        let is_control =
            State::default().control(&statement.tree)?.is_some_and(|answer| answer.columns.is_empty());
        refuse_if(is_control, "a transaction or setting outside of the Postgres port")?;
        (self.page, self.ago_ms) = (Page::of(&request)?, request.ago_ms);
        let at = self.page.as_ref().map(|page| page.ts).filter(|ts| *ts > 0).unwrap_or(request.at_ts);
        for (name, value) in [
            (AT, at),
            (TIMEOUT, request.timeout_ms.min(i32::MAX as u64)),
            (PARTIAL, request.partial.into()),
            (FRESH, request.fresh.into()),
            (BOUNDED, request.bounded.into()),
        ]
        .into_iter()
        .filter(|(_, value)| *value > 0)
        {
            self.set(name, &value.to_string())?;
        }
        let mut values: Vec<_> = request.params.into_iter().map(|param| param.text).collect();
        let prepared = if values.is_empty() {
            Prepared::direct(statement)?
        } else {
            let mut prepared = self.prepare(statement, Vec::new()).await?;
            for (kind, value) in prepared.parameters.iter_mut().zip(&values) {
                if let Some(wider) = value.as_ref().and_then(|text| widened(kind, text)) {
                    *kind = wider;
                }
            }
            Prepared { lookup: None, columns: Arc::default(), ..prepared }
        };
        from_json_forms(&prepared.parameters, &mut values)?;
        tokio::select! {
            answer = self.execute(&prepared, &values) => answer,
            // The caller of a write must learn its outcome.
            refusal = token_end, if only_reads(&prepared.statement.tree) => Err(refusal),
        }
    }

    /// Whether it is in a transaction.
    #[must_use]
    pub fn status(&self) -> Status {
        self.state.status()
    }

    /// How many savepoints its transaction has.
    #[must_use]
    pub fn savepoint_count(&self) -> usize {
        self.state.savepoint_count()
    }

    /// Fails the open transaction. The caller must do that after every error.
    pub fn fail(&mut self) {
        match &mut self.state.transaction {
            Some(open) => open.has_failed = true,
            None => self.state.end(false),
        }
    }

    /// Ends the implicit transaction. The caller must do that after each message or pipeline.
    pub fn sync(&mut self) {
        if self.status() == Status::Idle {
            self.state.end(true);
        }
    }

    /// What `pg_backend_pid()` returns.
    #[must_use]
    pub fn id(&self) -> i32 {
        self.state.caller.settings.id()
    }

    /// How long it may wait for its next statement, and the setting that says so.
    #[must_use]
    pub fn idle_timeout(&self) -> Option<(&'static str, Duration)> {
        let name = if self.status() == Status::Idle { IDLE_TIMEOUT } else { IDLE_TRANSACTION_TIMEOUT };
        Some((name, self.state.settings().duration(name)?))
    }

    /// `notify_waiters` on it cancels the statements that are running.
    #[must_use]
    pub fn canceller(&self) -> Arc<Notify> {
        Arc::clone(&self.cancel)
    }

    /// The value of a setting.
    #[must_use]
    pub fn setting(&self, name: &str) -> Option<String> {
        self.state.caller.settings.setting(name).ok()
    }

    /// Whether it accepts what only release 0.3.0 did.
    #[must_use]
    pub fn is_lenient(&self) -> bool {
        self.state.settings().is_on(LENIENT)
    }

    /// The settings that drivers track, if they have changed since the last call.
    pub fn changed_settings(&mut self) -> Vec<(&'static str, String)> {
        let current = self.state.settings();
        current.reported(self.reported.replace(current.clone()).as_ref())
    }

    /// Gives a setting its initial value, to which `RESET` returns.
    ///
    /// # Errors
    /// Those of `SET`.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), Error> {
        Ok(self.state.caller.settings.initialize(name, value).map_err(Failure::from)?)
    }

    /// What the next row of an answer is printed with. Its statement may have called `set_config`.
    pub fn context_of<'a>(&self, answer: &'a mut Answer) -> &'a Context {
        let settings = self.state.settings();
        if answer.context.style != *settings.style() {
            Arc::make_mut(&mut answer.context).style.clone_from(settings.style());
        }
        &answer.context
    }

    /// Parses statements within the session's timeout. A cancel request applies too.
    ///
    /// # Errors
    /// Those of [`parse`], and `TIMED_OUT`.
    pub async fn parse(&self, sql: &str) -> Result<Vec<Statement>, Error> {
        let is_lenient = self.is_lenient();
        let parse = if is_lenient { parse_lenient } else { parse };
        let mut statements = if sql.len() <= INLINE_TEXT_BYTES {
            parse(sql)?
        } else {
            let sql = sql.to_owned();
            self.terms(true).start(|_| async move { parse(&sql).map_err(Failure) }.boxed()).end().await?
        };
        if !is_lenient {
            self.terms(true).wait_for(long_names::truncate(&mut statements, &self.client).boxed()).await?;
        }
        Ok(statements)
    }

    /// Finds the types of a statement's columns, and of the parameters that `types` leaves open.
    ///
    /// # Errors
    /// `BAD_QUERY` or `SQL_UNSUPPORTED`.
    pub fn prepare(
        &mut self,
        statement: Statement,
        types: Vec<Option<Type>>,
    ) -> BoxFuture<'_, Result<Prepared, Error>> {
        Box::pin(async move {
            self.state.admit(&statement.tree)?;
            let (start, caller) = (statement.start, Some(self.state.caller.describing()));
            // The caller counts the statements that it keeps.
            let statement = Statement { _memory: None, ..statement };
            let work = Prepared::new(Run { caller, ..self.begin() }, statement, types).boxed();
            Ok(self
                .terms(true)
                .start(|_| work)
                .end()
                .await
                .map_err(|failure| failure.at(start.line, start.column))?)
        })
    }

    /// Checks the values of a statement's parameters, without running it.
    ///
    /// # Errors
    /// Those of the types' input functions, or that of a failed transaction.
    pub async fn bind(&mut self, prepared: &Prepared, values: &[Option<String>]) -> Result<(), Error> {
        self.state.admit(&prepared.statement.tree)?;
        if are_plainly_valid(&prepared.parameters, values, self.state.settings().style()) {
            return Ok(());
        }
        let (parameters, caller) = (prepared.with_values(values), Some(self.state.caller.describing()));
        let work = Run { parameters, caller, ..self.begin() }.check_parameters().boxed();
        Ok(self.terms(true).start(|_| work).end().await?)
    }

    /// Runs a statement. The `values` of its parameters are text.
    ///
    /// # Errors
    /// As `docs/sql.md` lists them. The error of a write says what it has changed.
    pub async fn execute(&mut self, prepared: &Prepared, values: &[Option<String>]) -> Result<Answer, Error> {
        if values.len() != prepared.parameters.len() {
            let hint = format!(
                "the statement has {} parameters, and {} are given: give one value for each",
                prepared.parameters.len(),
                values.len()
            );
            return Err(bad_query("42P02", hint).into());
        }
        if let Some(answer) = self.state.control(&prepared.statement.tree)? {
            return Ok(answer);
        }
        metrics::counter!("ebla_sql_statements_total").increment(1);
        self.state.note_query();
        if let Some(answer) = self.look_up(prepared, values).await? {
            return Ok(answer);
        }
        Ok(self.until_interrupted(prepared, values).await?)
    }

    /// Runs a read by key as a get, if that gives the same answer.
    async fn look_up(&mut self, prepared: &Prepared, values: &[Option<String>]) -> Result<Option<Answer>> {
        let settings = self.state.settings();
        let reads_newest = settings.at() == 0
            && self.state.snapshot().is_none()
            && self.state.transaction.as_ref().is_none_or(|open| open.changes.is_empty());
        let Some(lookup) = prepared.lookup.as_ref().filter(|_| reads_newest && settings.searches_public())
        else {
            return Ok(None);
        };
        let context = Context { style: settings.style().clone(), ..Context::default() };
        let rows = self
            .terms(true)
            .wait_for(lookup.get(&self.client, &prepared.parameters, values, &context))
            .await?;
        Ok(rows.map(|rows| Answer::of("SELECT", Arc::clone(&prepared.columns), rows)))
    }

    fn terms(&self, skips_queue: bool) -> Terms {
        let (timeout, cancelled) = (self.state.settings().timeout(), self.canceller().notified_owned());
        Terms { engine: Arc::clone(&self.engine), timeout, cancelled, skips_queue }
    }

    /// The copy in which a statement runs. The transaction counts as failed until the copy's state comes back.
    fn fork(&mut self, parameters: Parameters) -> Self {
        let state = self.state.clone();
        if let Some(open) = &mut self.state.transaction {
            (open.changes, open.has_failed) = (Arc::default(), true);
        }
        Self {
            engine: Arc::clone(&self.engine),
            client: self.client.clone(),
            state,
            reported: None,
            cancel: self.canceller(),
            progress: Progress::default(),
            page: self.page.take(),
            ago_ms: self.ago_ms,
            parameters,
        }
    }

    fn until_interrupted<'a>(
        &'a mut self,
        prepared: &'a Prepared,
        values: &'a [Option<String>],
    ) -> BoxFuture<'a, Result<Answer>> {
        Box::pin(async move {
            let Statement { tree, start, .. } = &prepared.statement;
            let parameters = prepared.with_values(values);
            let (columns, statement) = (Arc::clone(&prepared.columns), prepared.statement.clone());
            let copy = Prepared { parameters: Vec::new(), columns, statement, lookup: None, style: None };
            let (terms, fork) = (self.terms(is_probe(tree)), Arc::new(Mutex::new(self.fork(parameters))));
            let (mut session, (sender, mut answered)) =
                (Arc::clone(&fork).lock_owned().await, oneshot::channel());
            let mut running = terms.start(|idle| {
                Box::pin(async move {
                    let answer = session.run(&copy).await?;
                    drop((session, copy));
                    answer.deliver(sender, idle).await
                })
            });
            let ended = tokio::select! {
                biased;
                Ok(answer) = &mut answered => Ok(answer.produced_by(running)),
                ended = running.end() => match ended {
                    Err(failure) if only_reads(tree) => {
                        return Err(failure.at(start.line, start.column));
                    }
                    ended if answered.is_terminated() => Err(ended.err().unwrap_or_else(panicked)),
                    // The caller must learn what an interrupted write has changed, so it waits for its end.
                    ended => answered.await.map_err(|_| ended.err().unwrap_or_else(panicked)),
                },
            };
            let mut fork = fork.lock().await;
            std::mem::swap(&mut self.state, &mut fork.state);
            // A `COMMIT` that fails in the queue ends its transaction too.
            if ended.is_err() && matches!(**tree, ast::Statement::Commit { .. }) {
                self.state.end(false);
            }
            ended.map_err(|failure| fork.progress.explain(failure.at(start.line, start.column)))
        })
    }

    fn begin(&mut self) -> Run {
        let settings = self.state.settings();
        let ts = Some(settings.at())
            .filter(|at| *at > 0)
            .or(self.state.snapshot().map(|open| open.ts))
            .unwrap_or(0);
        let uncommitted =
            self.state.transaction.as_ref().map(|open| Arc::clone(&open.changes)).unwrap_or_default();
        let summary = v1::QuerySummary { ts, ..Default::default() }.into();
        let reading = Reading {
            uncommitted,
            summary,
            ..Reading::new(self.client.clone(), &self.engine.feeds, settings)
        };
        Run {
            ago_ms: self.ago_ms,
            caller: Some(self.state.caller.clone()),
            parameters: self.parameters.clone(),
            ..Run::of(&self.engine, Arc::new(reading))
        }
    }

    async fn keep_time(&mut self, run: &Run) -> Result<()> {
        if let Some(open) = self.state.snapshot().filter(|open| open.ts == 0) {
            open.ts = run.snapshot_time().await?.0;
        }
        Ok(())
    }

    /// Only these statements run. The engine sees nothing but queries.
    async fn run(&mut self, prepared: &Prepared) -> Result<Answer> {
        let statement = &*prepared.statement.tree;
        if !self.state.settings().searches_public() {
            search_path::check_qualified(self.begin(), statement).await?;
        }
        if let Some((query, analyzes)) = explained(statement)? {
            let mut run = self.begin();
            let plan = run.plan(&query, Purpose::Result).await?.plan;
            self.keep_time(&run).await?;
            let lines = run
                .explain(plan, analyzes)
                .await?
                .lines()
                .map(|line| vec![Datum::Text(line.to_owned().into())])
                .collect();
            return Ok(Answer::of("EXPLAIN", [plan_column()], lines).with_statistics(&run.reading));
        }
        match statement {
            _ if is_write(statement) => self.write(statement, prepared).await,
            ast::Statement::Query(query) => prepared.check_columns(self.select(query).await?),
            ast::Statement::Commit { chain, .. } => {
                self.state.take_changes().commit(&self.client, &mut self.progress).await?;
                Ok(self.state.finish(true, *chain))
            }
            ast::Statement::CreateTable(_)
            | ast::Statement::AlterTable(_)
            | ast::Statement::CreateView(_)
            | ast::Statement::CreateIndex(_)
            | ast::Statement::Drop { .. } => {
                self.check_writable()?;
                if self.state.transaction.is_some() {
                    let hint = "CREATE, ALTER and DROP cannot be rolled back, so they cannot run in a transaction: use autocommit";
                    return Err(failure(Reason::SqlUnsupported, "25001", hint));
                }
                // A view stores its text, so it can have no parameters.
                self.parameters = Parameters::default();
                definitions::run(&mut self.begin(), statement.clone()).await
            }
            other => {
                let text = other.to_string();
                Err(unsupported(
                    text.split(' ')
                        .take(3)
                        .take_while(|word| word.bytes().all(|byte| byte.is_ascii_uppercase()))
                        .collect::<Vec<_>>()
                        .join(" "),
                ))
            }
        }
    }

    async fn select(&mut self, query: &Query) -> Result<Answer> {
        let mut run = self.begin();
        let planned = run.plan(query, Purpose::Result).await?;
        self.keep_time(&run).await?;
        match self.page.take() {
            Some(page) => page.read(&run, planned).await,
            // Constants need no optimizer.
            None if let Some(rows) = planned.constant_rows() => {
                Ok(Answer::of("SELECT", planned.columns, rows)
                    .with_context(run.context())
                    .with_statistics(&run.reading))
            }
            None => Ok(Answer::streaming(planned.columns, run.stream(planned.plan).await?)
                .with_context(run.context())
                .with_statistics(&run.reading)),
        }
    }

    fn check_writable(&self) -> Result<(), Failure> {
        if self.state.settings().is_on(READ_ONLY)
            || self.state.settings().is_on(BOUNDED)
            || self.state.settings().at() > 0
            || self.ago_ms > 0
        {
            return Err(failure(
                Reason::BadRequest,
                "25006",
                "a read-only transaction or a read of the past cannot write: send the write separately",
            ));
        }
        Ok(())
    }

    async fn write(&mut self, statement: &ast::Statement, prepared: &Prepared) -> Result<Answer> {
        self.check_writable()?;
        let (is_partial, mut pause) = (
            self.state.settings().is_on(PARTIAL) && self.state.transaction.is_none(),
            Duration::from_millis(2),
        );
        loop {
            let mut run = self.begin();
            let write = Write::new(&mut run, statement.clone()).await?;
            if is_partial {
                return write.in_parts(&mut run, &mut self.progress).await;
            }
            let (changes, answer) = write.at_once(&mut run, self.state.transaction.is_some()).await?;
            let answer = prepared.check_columns(answer)?.with_context(run.context());
            self.keep_time(&run).await?;
            if let Some(open) = &mut self.state.transaction {
                // The transaction's writes are copied if the run still shares them.
                drop(run);
                return Arc::make_mut(&mut open.changes).append(changes).map(|()| answer);
            }
            match changes.commit(&self.client, &mut self.progress).await {
                Err(failure) if failure.is(CONFLICT) => {
                    tokio::time::sleep(pause.mul_f64(rand::random())).await
                }
                committed => return committed.map(|()| answer.with_statistics(&run.reading)),
            }
            scratch::remove_constants(usize::MAX);
            pause = RETRY_PAUSE_MAX.min(2 * pause);
        }
    }
}

fn only_reads(statement: &ast::Statement) -> bool {
    matches!(statement, ast::Statement::Query(_) | ast::Statement::Explain { .. }) && !is_write(statement)
}
