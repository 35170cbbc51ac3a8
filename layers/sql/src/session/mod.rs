//! Runs the statements of one caller.
//!
//! | File | What it holds |
//! |---|---|
//! | `dispatch.rs` | where each kind of statement runs, and what it does |
//! | `retry.rs` | the loop over the attempts of a statement |
//! | `implicit.rs` | the transaction of a message or pipeline |
//! | `names.rs` | its database, and the stored names of a statement |
//! | `fast.rs` | tries them on the fast path first |
//! | `queries.rs`, `writes.rs` | one attempt of a query; of a write |
//! | `bulk.rs` | `COPY FROM`, `TRUNCATE` and definitions |
//! | `connection.rs` | notifications and `pg_stat_activity` |
//! | `generated.rs` | statements that a gateway generates |
//! | `commands.rs` | cursors, the arguments of `EXECUTE`, `LOCK` and maintenance |
//! | `transaction.rs`, `settings.rs` | `BEGIN` to `COMMIT`; `SET`, `RESET` and `SHOW` |
//! | `prepared.rs` | the types of parameters and columns, before a statement runs |

mod bulk;
mod commands;
mod connection;
mod dispatch;
mod fast;
mod generated;
mod implicit;
mod names;
pub(crate) mod prepared;
mod queries;
mod retry;
mod settings;
mod transaction;
mod writes;

pub use generated::TABLE_PARAMETER;

use crate::catalog::long_names;
use crate::catalog::settings::{
    AT, BOUNDED, FRESH, IDLE_TIMEOUT, IDLE_TRANSACTION_TIMEOUT, PARTIAL, Settings, TIMEOUT,
};
use crate::catalog::table::Table;
use crate::error::{Failure, Result, bad_query, unsupported};
use crate::expr::parameters::{Parameters, are_plainly_valid};
use crate::limits::{IDLE_LOCKS_TIMEOUT, INLINE_TEXT_BYTES};
use crate::parse::definitions::Ddl;
use crate::parse::{Command, Statement, parse_truncating};
use crate::run::Run;
use crate::run::answer::Answer;
use crate::run::caller::Status;
use crate::run::engine::Engine;
use crate::run::fast_path::FastPath;
use crate::run::monitor::statistics::Meter;
use crate::run::pages::Page;
use crate::run::read::{Confinement, Reading};
use crate::run::statement::Terms;
use crate::run::transaction::changes::Progress;
use crate::run::transaction::locks::{Locker, Locks};
use crate::run::transaction::receipt::RequestClaim;
use crate::write::copy::{Copied, CopyInput};
use bytes::Bytes;
use datafusion::common::runtime::SpawnedTask;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Client, Error, v1};
use ebla_pgtypes::Context;
use ebla_pgtypes::session::Session as _;
use ebla_schema::Type;
use futures::future::BoxFuture;
use futures::{FutureExt as _, TryFutureExt as _};
use prepared::Prepared;
use retry::Attempt;
use std::collections::{HashMap, HashSet};
use std::mem::take;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;
use tokio::sync::Notify;
use transaction::{Block, State, Transaction};

/// The settings and the transaction of one caller.
pub struct Session {
    engine: Arc<Engine>,
    client: Client,
    state: State,
    /// The settings that the caller was last told.
    reported: Option<Settings>,
    cancel: Arc<Notify>,
    current: Execution,
    confinement: Option<Confinement>,
    /// Releases the row locks unless another statement comes in time.
    lock_expiry: Option<SpawnedTask<()>>,
    /// A key that it has used in each table. The leader of that key confirms a cached schema.
    recent_keys: HashMap<String, Bytes>,
}

/// What lasts for one statement, over all its attempts.
#[derive(Default)]
struct Execution {
    parameters: Parameters,
    table_parameter: Option<Arc<Table>>,
    page: Option<Page>,
    ago_ms: u64,
    reports_timestamp: bool,
    /// The data of `COPY FROM`. Then its rows, with the id and the schema version of their table.
    input: Option<CopyInput>,
    copied: Option<(Copied, (u32, u64))>,
    fast_path: Option<Arc<FastPath>>,
    attempt: Attempt,
    progress: Progress,
    rows_read: Option<Arc<AtomicU64>>,
}

impl Session {
    /// A session with the rights of `client`.
    #[must_use]
    pub fn new(engine: Arc<Engine>, client: Client) -> Self {
        Self::with_state(engine, client.internal().outwaiting_commits(), State::default(), Arc::default())
    }

    fn with_state(engine: Arc<Engine>, client: Client, state: State, cancel: Arc<Notify>) -> Self {
        state.caller.settings.set_standby(engine.feeds.is_standby());
        let (reported, current, confinement, lock_expiry, recent_keys) = Default::default();
        Self { engine, client, state, reported, cancel, current, confinement, lock_expiry, recent_keys }
    }

    /// Runs the one statement of a request. A query fails if `token_end` comes before its first rows.
    ///
    /// # Errors
    /// As `docs/sql.md` lists them.
    pub async fn query(
        mut self,
        mut request: v1::SqlRequest,
        token_end: BoxFuture<'_, Error>,
    ) -> Result<Answer, Error> {
        let (types, request_id, database) =
            (take(&mut request.types), take(&mut request.request_id), take(&mut request.database));
        let activity = self.activity().cloned().inspect(|it| it.begin_request(&request.sql));
        let statement = self.parse_one(&request.sql).await?;
        if let Some(kind) = statement.command.needs_connection() {
            return Err(unsupported(format!("{kind} outside of the Postgres port")).into());
        }
        self.open_named_database(&database, &statement).await?;
        let (page, ago_ms) = (Page::of(&request)?, request.ago_ms);
        let at = page.as_ref().map(|page| page.ts).filter(|ts| *ts > 0).unwrap_or(request.at_ts);
        self.current = Execution { page, ago_ms, reports_timestamp: true, ..Execution::default() };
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
        let prepared = self.prepare_hinted(statement, &mut values, &types).boxed().await?;
        let (only_reads, feeds) = (prepared.statement.command.only_reads(), Arc::clone(&self.engine.feeds));
        let claim = match RequestClaim::take(&feeds, &request_id, &request.sql).boxed().await {
            // A standby answers queries, and stores nothing.
            Err(failure) if only_reads && failure.error.is_definite() => None,
            claim => claim?,
        };
        let answer = tokio::select! {
            answer = self.execute(&prepared, &values) => answer.map(|it| it.with_activity(activity)),
            // The caller of a write must learn its outcome.
            refusal = token_end, if only_reads => Err(refusal),
        };
        if let Some(claim) = claim
            && answer.as_ref().is_err_and(Error::is_definite)
            && !request.partial
        {
            claim.release().boxed().await;
        }
        answer
    }

    /// Whether it is in a transaction that needs a commit.
    #[must_use]
    pub fn status(&self) -> Status {
        if self.state.block() == Some(Block::Reading) { Status::Idle } else { self.state.status() }
    }

    /// How many savepoints its transaction has.
    #[must_use]
    pub fn savepoint_count(&self) -> usize {
        self.state.transaction.as_ref().map_or(0, |open| open.savepoints.len())
    }

    /// Fails the transaction of `BEGIN`, or rolls back an implicit one. The caller must do that after every error.
    pub async fn fail(&mut self) {
        let locks = self.locks();
        self.state.fail();
        self.settle(locks).await;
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

    /// The settings that drivers track, if they have changed since the last call.
    pub fn changed_settings(&mut self) -> Vec<(&'static str, String)> {
        self.state.caller.settings.set_standby(self.engine.feeds.is_standby());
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
    /// Those of [`crate::parse()`], and `TIMED_OUT`.
    pub async fn parse(&self, sql: &str) -> Result<Vec<Statement>, Error> {
        let statements = self.parse_truncating(sql, HashSet::new()).await?;
        let long: HashSet<_> = statements.iter().flat_map(|it| &it.long_names).cloned().collect();
        if long.is_empty() {
            return Ok(statements);
        }
        drop(statements);
        let tables = self
            .terms(true)
            .wait_for(self.client.admin().list_tables(Default::default()).err_into().boxed())
            .await?;
        self.parse_truncating(sql, long_names::unknown(long, &tables, &self.state.settings())).await
    }

    async fn parse_truncating(&self, sql: &str, names: HashSet<String>) -> Result<Vec<Statement>, Error> {
        if sql.len() <= INLINE_TEXT_BYTES {
            return parse_truncating(sql, &names);
        }
        let sql = sql.to_owned();
        Ok(self.govern(async move { parse_truncating(&sql, &names).map_err(Failure::from) }.boxed()).await?)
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
            self.state.admit(statement.command())?;
            self.notice_user_schema();
            let (start, caller) = (statement.start, Some(self.state.caller.describing()));
            // The caller counts the statements that it keeps.
            let statement = Statement { _memory: None, ..statement };
            // Other definitions have nothing to describe, and may need what runs before them.
            let is_early =
                matches!(statement.command(), Command::Define(it) if !matches!(it.ddl, Ddl::CreateAs(_)));
            let resolved = if is_early { None } else { self.resolve(&statement).await? };
            let described = resolved.as_ref().map_or(&statement, |it| &it.statement);
            let prepared = match self.prepare_fast(described, &types).await {
                Some(prepared) => prepared,
                None => {
                    let work =
                        Prepared::new(Run { caller, ..self.begin() }, described.clone(), types).boxed();
                    self.govern(work).await.map_err(|failure| failure.at(start.line, start.column))?
                }
            };
            Ok(Prepared { statement, resolved, ..prepared })
        })
    }

    /// Checks the values of a statement's parameters, without running it.
    ///
    /// # Errors
    /// Those of the types' input functions, or that of a failed transaction.
    pub async fn bind(&mut self, prepared: &Prepared, values: &[Option<String>]) -> Result<(), Error> {
        self.state.admit(prepared.statement.command())?;
        if are_plainly_valid(&prepared.parameters, values, self.state.settings().style()) {
            return Ok(());
        }
        let (parameters, caller) = (prepared.with_values(values), Some(self.state.caller.describing()));
        let work = Run { parameters, caller, ..self.begin() }.check_parameters().boxed();
        Ok(self.govern(work).await?)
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
        (self.lock_expiry, self.current.fast_path) = (None, None);
        let locks = self.locks();
        let meter = self.activity().map(|it| Meter::start(&self.engine, it, &prepared.statement));
        self.current.rows_read = meter.as_ref().map(|meter| Arc::clone(&meter.rows_read));
        let mut answer = self.schedule(prepared, values).await;
        match (&mut answer, meter) {
            (Ok(answer), Some(meter)) => answer.measure(meter),
            (Err(failure), Some(meter)) => meter.fail(&failure.error),
            (_, None) => {}
        }
        self.settle(locks).await;
        self.release_advisory_locks().await;
        Ok(answer?)
    }

    fn terms(&self, skips_queue: bool) -> Terms {
        let (timeout, cancelled) = (self.state.settings().timeout(), self.canceller().notified_owned());
        Terms { engine: Arc::clone(&self.engine), timeout, spent: Duration::ZERO, cancelled, skips_queue }
    }

    /// Runs the work that precedes a statement under the governor.
    async fn govern<T: Send + 'static>(&self, work: BoxFuture<'static, Result<T>>) -> Result<T> {
        self.terms(true).start(|_| work).end().await
    }

    fn begin(&self) -> Run {
        self.begin_on(self.current.fast_path.as_ref())
    }

    fn begin_with(&self, locker: &Locker) -> Run {
        Run { locker: Some(locker.clone()), ..self.begin() }
    }

    fn begin_on(&self, fast_path: Option<&Arc<FastPath>>) -> Run {
        let settings = self.state.settings();
        let ts = Some(settings.at())
            .filter(|at| *at > 0)
            .or(self.state.snapshot().and_then(|snapshot| snapshot.ts()).map(|ts| ts.0))
            .unwrap_or(0);
        let uncommitted = Arc::clone(self.state.changes());
        let summary = v1::QuerySummary { ts, ..Default::default() }.into();
        let read_set = self.state.transaction.as_ref().map(|open| Arc::clone(&open.reads));
        let reading = Reading {
            read_set: settings.is_serializable().then(|| read_set.unwrap_or_default()),
            uncommitted,
            fast_path: fast_path.cloned(),
            summary,
            table_parameter: self.current.table_parameter.clone(),
            confinement: self.confinement.clone(),
            rows_read: self.current.rows_read.clone(),
            ..Reading::new(self.client.clone(), &self.engine.feeds, settings)
        };
        Run {
            ago_ms: self.current.ago_ms,
            caller: Some(self.state.caller.clone()),
            parameters: self.current.parameters.clone(),
            snapshot: self.state.snapshot().cloned(),
            ..Run::of(&self.engine, Arc::new(reading))
        }
    }
}
