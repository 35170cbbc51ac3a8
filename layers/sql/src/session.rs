//! Runs the statements of one caller.
//!
//! | File | What it holds |
//! |---|---|
//! | `fast.rs` | tries them on the fast path first |
//! | `queries.rs`, `writes.rs` | queries; writes, with their retries |
//! | `bulk.rs` | `COPY FROM`, `TRUNCATE` and definitions |
//! | `connection.rs` | implicit transactions, notifications and `pg_stat_activity` |
//! | `generated.rs` | statements that a gateway generates |
//! | `commands.rs` | cursors, the arguments of `EXECUTE`, `LOCK` and maintenance |

mod bulk;
mod commands;
mod connection;
mod fast;
mod generated;
mod queries;
mod writes;

pub use connection::Grouping;
pub use generated::TABLE_PARAMETER;

use crate::answer::Answer;
use crate::binder::Purpose;
use crate::effects::channels;
use crate::engine::Engine;
use crate::error::{DEADLOCK, Failure, Result, bad_query, panicked, refuse_if, unsupported};
use crate::fast_path::FastPath;
use crate::governor::scratch;
use crate::governor::statement::{Idle, Terms, is_probe};
use crate::limits::{IDLE_LOCKS_TIMEOUT, INLINE_TEXT_BYTES};
use crate::locks::{Locker, Locks};
use crate::pages::Page;
use crate::parameters::{Parameters, are_plainly_valid};
use crate::prepared::{Prepared, explained, plan_column};
use crate::read::{Confinement, Reading};
use crate::run::caller::Status;
use crate::run::{Run, truncate_long_names};
use crate::settings::{
    AT, BOUNDED, FOREVER, FRESH, IDLE_TIMEOUT, IDLE_TRANSACTION_TIMEOUT, LENIENT, PARTIAL, Settings, TIMEOUT,
};
use crate::syntax::commands::Command;
use crate::syntax::{Statement, parse, parse_lenient};
use crate::table::Table;
use crate::transaction::{State, Transaction};
use crate::write::changes::Progress;
use crate::write::commit::{Commit, Scope};
use crate::write::copy::CopyInput;
use crate::write::is_write;
use bytes::Bytes;
use datafusion::common::runtime::SpawnedTask;
use datafusion::sql::sqlparser::ast;
use ebla_client::{Client, Error, v1};
use ebla_pgtypes::Context;
use ebla_pgtypes::session::Session as _;
use ebla_schema::{Datum, Type};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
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
    /// That of the current statement, if it is `COPY FROM`.
    input: Option<CopyInput>,
    ago_ms: u64,
    /// Those of the current statement.
    parameters: Parameters,
    table_parameter: Option<Arc<Table>>,
    confinement: Option<Confinement>,
    /// Releases the row locks unless another statement comes in time.
    lock_expiry: Option<SpawnedTask<()>>,
    /// While the current statement is on it.
    fast_path: Option<Arc<FastPath>>,
    reports_timestamp: bool,
    /// A key that it has used in each table. The leader of that key confirms a cached schema.
    recent_keys: HashMap<String, Bytes>,
}

impl Session {
    /// A session with the rights of `client`.
    #[must_use]
    pub fn new(engine: Arc<Engine>, client: Client) -> Self {
        let (state, cancel, progress) = Default::default();
        Self {
            engine,
            client: client.outwaiting_commits(),
            state,
            cancel,
            progress,
            reported: None,
            page: None,
            input: None,
            ago_ms: 0,
            parameters: Parameters::default(),
            table_parameter: None,
            confinement: None,
            lock_expiry: None,
            fast_path: None,
            reports_timestamp: false,
            recent_keys: HashMap::new(),
        }
    }

    /// Runs the one statement of a request. A query fails if `token_end` comes before its first rows.
    /// `types` are those of [`v1::TypedSqlRequest`].
    ///
    /// # Errors
    /// As `docs/sql.md` lists them.
    pub async fn query(
        mut self,
        request: v1::SqlRequest,
        types: &[String],
        token_end: BoxFuture<'_, Error>,
    ) -> Result<Answer, Error> {
        let activity = self.activity().cloned().inspect(|it| it.begin_request(&request.sql));
        self.set(LENIENT, "on")?;
        let statement = self.parse_one(&request.sql).await?;
        let is_control =
            State::default().control(&statement.tree)?.is_some_and(|answer| answer.columns.is_empty());
        refuse_if(is_control, "a transaction or setting outside of the Postgres port")?;
        let needs_connection = !matches!(
            statement.command(),
            None | Some(
                Command::Define(_)
                    | Command::CreateAs { .. }
                    | Command::Maintain { .. }
                    | Command::Refresh(_)
            )
        );
        refuse_if(needs_connection, "COPY, PREPARE, LOCK or a cursor outside of the Postgres port")?;
        (self.page, self.ago_ms, self.reports_timestamp) = (Page::of(&request)?, request.ago_ms, true);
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
        let prepared = self.prepare_hinted(statement, &mut values, types).boxed().await?;
        tokio::select! {
            answer = self.execute(&prepared, &values) => answer.map(|it| it.with_activity(activity)),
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
    pub async fn fail(&mut self) {
        self.state.fail();
        self.settle(self.locks()).await;
        self.release_advisory_locks().await;
    }

    fn locks(&self) -> Option<Arc<Locks>> {
        self.state.transaction.as_ref().map(|open| Arc::clone(&open.locks))
    }

    /// Releases those of a transaction's locks that it no longer needs.
    async fn settle(&mut self, locks: Option<Arc<Locks>>) {
        let Some(locks) = locks else { return };
        let open = self.state.transaction.as_ref().filter(|open| Arc::ptr_eq(&open.locks, &locks));
        if let Some(open) = open {
            open.release_memory();
        }
        locks.release_after(open.map_or(0, Transaction::last_valid_statement)).boxed().await;
        self.lock_expiry = locks.are_held().then(|| {
            SpawnedTask::spawn(async move {
                tokio::time::sleep(IDLE_LOCKS_TIMEOUT).await;
                locks.abandon().await;
            })
        });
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
            self.terms(true).wait_for(truncate_long_names(&mut statements, &self.client).boxed()).await?;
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
            if let Some(prepared) = self.prepare_fast(&statement, &types).await {
                return Ok(prepared);
            }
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
        (self.lock_expiry, self.fast_path) = (None, None);
        let locks = self.locks();
        let answer = self.dispatch(prepared, values).await;
        self.settle(locks).await;
        self.release_advisory_locks().await;
        Ok(answer?)
    }

    async fn dispatch(&mut self, prepared: &Prepared, values: &[Option<String>]) -> Result<Answer> {
        if let ast::Statement::Set(ast::Set::SetTransaction { snapshot: Some(name), .. }) =
            &*prepared.statement.tree
        {
            self.state.admit(&prepared.statement.tree)?;
            return self.import_snapshot(name.value.clone().into_string().unwrap_or_default()).boxed().await;
        }
        if let Some(request) = channels::Request::of(&prepared.statement.tree) {
            self.state.admit(&prepared.statement.tree)?;
            request.check(&self.client, &self.state.caller.backend.channels).boxed().await?;
        }
        if let Some(answer) = self.state.control(&prepared.statement.tree)? {
            return Ok(answer);
        }
        metrics::counter!("ebla_sql_statements_total").increment(1);
        if let Some(Command::Maintain { tag, tables }) = prepared.statement.command() {
            return self.terms(true).wait_for(self.maintain(tag, tables)).boxed().await;
        }
        self.state.note_query();
        self.state.caller.backend.begin_statement().await;
        // A cancel request counts from here on, also if the fast path gives up.
        let (began, cancelled) = (Instant::now(), self.canceller().notified_owned());
        if let Some(answer) = self.run_fast(prepared, values).await? {
            metrics::counter!("ebla_sql_fast_path_total").increment(1);
            return Ok(answer);
        }
        self.state.transaction.iter_mut().for_each(|open| open.has_planned = true);
        // The statements in the slots may be waiting for its locks.
        let skips_queue =
            is_probe(&prepared.statement.tree) || self.locks().is_some_and(|locks| locks.are_held());
        let terms = Terms { spent: began.elapsed(), cancelled, ..self.terms(skips_queue) };
        match prepared.statement.command() {
            // Each `FETCH` has a timeout and can be cancelled. In between, the query only waits.
            Some(Command::Declare(_)) => {
                let never = Arc::new(Notify::new()).notified_owned();
                let lasting = Terms { timeout: FOREVER, cancelled: never, ..self.terms(skips_queue) };
                terms.wait_for(self.until_interrupted(prepared, values, lasting)).await
            }
            _ => self.until_interrupted(prepared, values, terms).await,
        }
    }

    async fn import_snapshot(&mut self, name: String) -> Result<Answer> {
        let now = self.terms(true).wait_for(self.begin().time_of_cluster()).await?;
        self.state.import_snapshot(&name, now).map(|()| Answer::done("SET"))
    }

    fn terms(&self, skips_queue: bool) -> Terms {
        let (timeout, cancelled) = (self.state.settings().timeout(), self.canceller().notified_owned());
        Terms { engine: Arc::clone(&self.engine), timeout, spent: Duration::ZERO, cancelled, skips_queue }
    }

    /// The copy in which a statement runs. The transaction counts as failed until the copy's state comes back.
    fn fork(&mut self, parameters: Parameters) -> Self {
        let state = self.state.clone();
        if let Some(open) = &mut self.state.transaction {
            (open.changes, open.has_failed) = (Arc::default(), true);
        }
        Self {
            state,
            cancel: self.canceller(),
            page: self.page.take(),
            input: self.input.take(),
            ago_ms: self.ago_ms,
            parameters,
            table_parameter: self.table_parameter.take(),
            confinement: self.confinement.clone(),
            engine: Arc::clone(&self.engine),
            client: self.client.clone(),
            reported: None,
            progress: Progress::default(),
            lock_expiry: None,
            fast_path: None,
            reports_timestamp: self.reports_timestamp,
            recent_keys: HashMap::new(),
        }
    }

    fn until_interrupted<'a>(
        &'a mut self,
        prepared: &'a Prepared,
        values: &'a [Option<String>],
        terms: Terms,
    ) -> BoxFuture<'a, Result<Answer>> {
        Box::pin(async move {
            let Statement { tree, start, .. } = &prepared.statement;
            let parameters = prepared.with_values(values);
            let (columns, statement) = (Arc::clone(&prepared.columns), prepared.statement.clone());
            let copy = Prepared { parameters: Vec::new(), columns, statement, lookup: None, style: None };
            let fork = Arc::new(Mutex::new(self.fork(parameters)));
            let (mut session, (sender, mut answered)) =
                (Arc::clone(&fork).lock_owned().await, oneshot::channel());
            let mut running = terms.start(|idle| {
                Box::pin(async move {
                    let answer = session.run_with_locks(&copy, idle.clone()).await?;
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

    fn begin(&self) -> Run {
        self.begin_on(self.fast_path.as_ref())
    }

    fn begin_on(&self, fast_path: Option<&Arc<FastPath>>) -> Run {
        let settings = self.state.settings();
        let ts = Some(settings.at())
            .filter(|at| *at > 0)
            .or(self.state.snapshot().and_then(|snapshot| snapshot.get()).map(|ts| ts.0))
            .unwrap_or(0);
        let uncommitted = Arc::clone(self.state.changes());
        let summary = v1::QuerySummary { ts, ..Default::default() }.into();
        let read_set = self.state.transaction.as_ref().map(|open| Arc::clone(&open.reads));
        let reading = Reading {
            read_set: settings.is_serializable().then(|| read_set.unwrap_or_default()),
            uncommitted,
            fast_path: fast_path.cloned(),
            summary,
            table_parameter: self.table_parameter.clone(),
            confinement: self.confinement.clone(),
            ..Reading::new(self.client.clone(), &self.engine.feeds, settings)
        };
        Run {
            ago_ms: self.ago_ms,
            caller: Some(self.state.caller.clone()),
            parameters: self.parameters.clone(),
            snapshot: self.state.snapshot().cloned(),
            ..Run::of(&self.engine, Arc::new(reading))
        }
    }

    /// Outside of `BEGIN`, the locks end with the statement, and the victim of a deadlock runs again.
    async fn run_with_locks(&mut self, prepared: &Prepared, idle: Idle) -> Result<Answer> {
        let (open, clock) = (self.state.transaction.as_ref(), self.state.caller.clock.clone());
        let (locks, statement) = (self.locks().unwrap_or_default(), open.map_or(1, |open| open.statements));
        let memory = open.map(|open| open.memory.clone()).unwrap_or_default();
        let locker =
            Locker { owner: self.state.caller.backend.owner.clone(), locks, memory, statement, idle, clock };
        let retries = open.is_none() && !self.state.settings().is_on(PARTIAL);
        loop {
            let answer = self.run(prepared, &locker).await;
            if self.state.transaction.is_none() {
                locker.locks.release_after(0).await;
            }
            match answer {
                Err(failure)
                    if retries
                        && failure.is(DEADLOCK)
                        && !self.state.caller.backend.has_advisory_locks().await =>
                {
                    scratch::remove_constants(usize::MAX)
                }
                // The transaction may go on after `ROLLBACK TO`.
                Err(_) if self.savepoint_count() > 0 => {
                    return self.begin().ensure_snapshot().await.and(answer);
                }
                answer => return answer,
            }
        }
    }

    /// Only these statements run. The engine sees nothing but queries.
    async fn run(&mut self, prepared: &Prepared, locker: &Locker) -> Result<Answer> {
        let statement = &*prepared.statement.tree;
        if self.state.changes().draft.has_temporary() || !self.state.settings().searches_public() {
            self.begin().check_names(statement).boxed().await?;
        }
        if let Some((query, analyzes)) = explained(statement)? {
            let mut run = Run { locker: analyzes.then(|| locker.clone()), ..self.begin() };
            let plan = run.plan(&query, Purpose::Result).await?.plan;
            run.ensure_snapshot().await?;
            let lines = run
                .explain(plan, analyzes)
                .await?
                .lines()
                .map(|line| vec![Datum::Text(line.to_owned().into())])
                .collect();
            return Ok(Answer::of("EXPLAIN", [plan_column()], lines).with_statistics(&run.reading));
        }
        match statement {
            _ if let Some(Command::CopyFrom(_)) = prepared.statement.command() => {
                self.copy(statement, locker).boxed().await
            }
            _ if let Some(Command::Define(_) | Command::CreateAs { .. }) = prepared.statement.command() => {
                self.define(&prepared.statement, locker).boxed().await
            }
            _ if let Some(Command::Lock { tables, waits }) = prepared.statement.command() => {
                self.lock(tables, *waits, locker).boxed().await
            }
            _ if let Some(Command::Refresh(view)) = prepared.statement.command() => {
                self.refresh(view).boxed().await
            }
            ast::Statement::Truncate(statement) => self.truncate(statement, locker).boxed().await,
            _ if is_write(statement) => self.write(prepared, locker).await,
            ast::Statement::Query(query) => prepared.check_columns(
                self.select(query, locker, matches!(prepared.statement.command(), Some(Command::Declare(_))))
                    .await?,
            ),
            ast::Statement::Commit { chain, .. } => {
                let reading = self.begin().reading;
                // The transaction becomes an implicit one, so an error ends it.
                self.state.transaction = None;
                // The commit checks them anyway, but after the definitions.
                if !reading.uncommitted.draft.is_empty() {
                    Run { locker: Some(locker.clone()), ..Run::of(&self.engine, Arc::clone(&reading)) }
                        .check_deferred(true)
                        .boxed()
                        .await?;
                }
                let commit = Commit {
                    changes: &reading.uncommitted,
                    reading: &reading,
                    locker,
                    scope: Scope::Transaction,
                };
                commit.run_in_session(&mut self.state.temporary, &mut self.progress).await?;
                Ok(self.state.finish(true, *chain))
            }
            ast::Statement::CreateView(_) | ast::Statement::CreateIndex(_) | ast::Statement::Drop { .. } => {
                self.define(&prepared.statement, locker).boxed().await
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
}

fn only_reads(statement: &ast::Statement) -> bool {
    matches!(statement, ast::Statement::Query(_) | ast::Statement::Explain { .. }) && !is_write(statement)
}
