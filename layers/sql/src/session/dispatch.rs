//! Decides where a statement runs, and then what it does.
//!
//! One that accesses no data runs in the caller's task, as those of the fast path do. Any other runs under the governor,
//! in a copy of its session. All of them pass [`Session::dispatch`], except a lookup by key.

use super::prepared::Prepared;
use super::transaction::{Block, in_transaction, no_transaction};
use super::{Execution, Session};
use crate::catalog::settings::{FOREVER, LOCK_TIMEOUT};
use crate::error::{Result, panicked, unsupported};
use crate::expr::parameters::Parameters;
use crate::parse::{Command, Control, Setting, Statement};
use crate::run::answer::Answer;
use crate::run::caller::Status;
use crate::run::statement::{Idle, Terms};
use crate::run::transaction::locks::Locker;
use futures::FutureExt as _;
use futures::future::{BoxFuture, ready};
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::{Mutex, Notify, oneshot};

impl Session {
    pub(super) async fn schedule(
        &mut self,
        prepared: &Prepared,
        values: &[Option<String>],
    ) -> Result<Answer> {
        self.state.admit(prepared.statement.command())?;
        self.notice_user_schema();
        let resolved = self.with_stored_names(prepared).await?;
        let prepared = resolved.as_ref().unwrap_or(prepared);
        let command = prepared.statement.command();
        let commits = command.is_commit() && self.status() == Status::Open;
        if !commits && !command.accesses_data() {
            let locker = self.locker(Idle::new(false));
            return self.dispatch(prepared, &locker).await;
        }
        metrics::counter!("ebla_sql_statements_total").increment(1);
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
        let skips_queue = command.is_probe() || self.locks().is_some_and(|locks| locks.are_held());
        let terms = Terms { spent: began.elapsed(), cancelled, ..self.terms(skips_queue) };
        match command {
            // Each `FETCH` has a timeout and can be cancelled. In between, the query only waits.
            Command::Declare(..) => {
                let never = Arc::new(Notify::new()).notified_owned();
                let lasting = Terms { timeout: FOREVER, cancelled: never, ..self.terms(skips_queue) };
                terms.wait_for(self.until_interrupted(prepared, values, lasting)).await
            }
            _ => self.until_interrupted(prepared, values, terms).await,
        }
    }

    /// The copy in which a statement runs. The transaction counts as failed until the copy's state comes back.
    fn fork(&mut self, parameters: Parameters) -> Self {
        let state = self.state.clone();
        if let Some(open) = &mut self.state.transaction {
            (open.changes, open.has_failed) = (Arc::default(), true);
        }
        Self {
            current: Execution { parameters, ..std::mem::take(&mut self.current) },
            confinement: self.confinement.clone(),
            ..Self::with_state(Arc::clone(&self.engine), self.client.clone(), state, self.canceller())
        }
    }

    fn until_interrupted<'a>(
        &'a mut self,
        prepared: &'a Prepared,
        values: &'a [Option<String>],
        terms: Terms,
    ) -> BoxFuture<'a, Result<Answer>> {
        Box::pin(async move {
            let Statement { command, start, .. } = &prepared.statement;
            let parameters = prepared.with_values(values);
            let copy = prepared.of(&prepared.statement);
            let fork = Arc::new(Mutex::new(self.fork(parameters)));
            let (mut session, (sender, mut answered)) =
                (Arc::clone(&fork).lock_owned().await, oneshot::channel());
            let mut running = terms.start(|idle| {
                Box::pin(async move {
                    let answer = session.run_attempts(&copy, idle.clone()).await?;
                    drop((session, copy));
                    answer.deliver(sender, idle).await
                })
            });
            let ended = tokio::select! {
                biased;
                Ok(answer) = &mut answered => Ok(answer.produced_by(running)),
                ended = running.end() => match ended {
                    Err(failure) if command.only_reads() => {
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
            if ended.is_err() && command.is_commit() {
                self.state.end(false);
            }
            ended.map_err(|failure| fork.current.progress.explain(failure.at(start.line, start.column)))
        })
    }

    pub(super) fn locker(&self, idle: Idle) -> Locker {
        let (open, clock) = (self.state.transaction.as_ref(), self.state.caller.clock.clone());
        let (locks, statement) = (self.locks().unwrap_or_default(), open.map_or(1, |open| open.statements));
        let memory = open.map(|open| open.memory.clone()).unwrap_or_default();
        let (owner, timeout) =
            (self.state.caller.backend.owner.clone(), self.state.settings().duration(LOCK_TIMEOUT));
        let advisory = Arc::clone(&self.state.caller.backend.advisory_locks);
        let waits = Arc::clone(&self.state.caller.backend.waits);
        Locker { owner, waits, locks, advisory, start: None, memory, statement, idle, clock, timeout }
    }

    /// Runs one attempt.
    pub(super) fn dispatch<'a>(
        &'a mut self,
        prepared: &'a Prepared,
        locker: &'a Locker,
    ) -> BoxFuture<'a, Result<Answer>> {
        match prepared.statement.command() {
            Command::Query(query) | Command::Declare(_, query) => {
                self.select(prepared, query, locker).boxed()
            }
            Command::Explain { query, analyzes } => self.explain(query, *analyzes, locker).boxed(),
            Command::ExplainWrite(write) => self.explain_write(write).boxed(),
            Command::Write(write) => self.write(prepared, write, locker).boxed(),
            Command::Compound(compound) => self.write_parts(prepared, compound, locker).boxed(),
            Command::CopyFrom { table, columns, .. } => self.copy(table, columns, locker).boxed(),
            Command::Define(definition) => self.define(&definition.ddl, locker).boxed(),
            Command::Truncate(truncate) => self.truncate(truncate, locker).boxed(),
            Command::Lock { tables, is_exclusive: true, waits } => self.lock(tables, *waits, locker).boxed(),
            Command::Lock { tables, is_exclusive: false, .. } => self.lock_for_reading(tables).boxed(),
            Command::Refresh(view) => self.refresh(view).boxed(),
            Command::Maintain(kind, tables) => self.maintain(*kind, tables).boxed(),
            Command::Transaction(control) => self.control(control, locker).boxed(),
            Command::Setting(setting) => ready(self.run_setting(setting)).boxed(),
            Command::Channel(request) => self.request(request).boxed(),
            Command::CopyTo(..)
            | Command::Fetch { .. }
            | Command::Close(_)
            | Command::Prepare { .. }
            | Command::Execute(..)
            | Command::Deallocate(_) => ready(Err(unsupported("this statement without a gateway"))).boxed(),
            Command::Unsupported(what) | Command::UnsupportedForm(what) => {
                ready(Err(unsupported(what))).boxed()
            }
        }
    }

    async fn control(&mut self, control: &Control, locker: &Locker) -> Result<Answer> {
        let (status, block) = (self.status(), self.state.block());
        match control {
            Control::Begin { modes, tag } => {
                self.state.caller.settings.set_modes(modes, false)?;
                self.state.begin(Block::Explicit);
                Ok(Answer::done(tag).with_warning((block == Some(Block::Explicit)).then(in_transaction)))
            }
            Control::Commit { chains: true } | Control::Rollback { chains: true } if block.is_none() => {
                Err(no_transaction())
            }
            Control::Commit { chains } | Control::Rollback { chains } => {
                let commits = matches!(control, Control::Commit { .. }) && status != Status::Failed;
                if commits && block.is_some() {
                    self.commit(locker).boxed().await?;
                }
                let answer = self.state.finish(commits, block.filter(|_| *chains));
                Ok(answer.with_warning(block.is_none().then(no_transaction)))
            }
            Control::Savepoint(name) => self.state.save(name).map(|()| Answer::done("SAVEPOINT")),
            Control::Release(name) => self.state.release(name).map(|()| Answer::done("RELEASE")),
            Control::RollbackTo(name) => self.state.restore(name).map(|()| Answer::done("ROLLBACK")),
            Control::ImportSnapshot(name) => {
                let now = self.terms(true).wait_for(self.begin().time_of_cluster().boxed()).await?;
                self.state.import_snapshot(name, now).map(|()| Answer::done("SET"))
            }
        }
    }

    fn run_setting(&mut self, setting: &Setting) -> Result<Answer> {
        let settings = &self.state.caller.settings;
        match setting {
            Setting::Set(set) => settings.run_set(set).map(|()| Answer::done("SET")),
            Setting::Reset(reset) => settings.reset(reset).map(|()| Answer::done("RESET")),
            Setting::Show(name) => settings.show(name),
            Setting::Discard(object) => self.state.discard(*object).map(Answer::done),
        }
    }
}
