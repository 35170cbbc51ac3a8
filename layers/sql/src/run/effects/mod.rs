//! What a session does beside reading and writing rows.
//!
//! | File | What it holds |
//! |---|---|
//! | `sequences.rs` | `nextval` and its relatives |
//! | `advisory.rs` | advisory locks |
//! | `channels.rs` | `LISTEN` and `NOTIFY` |
//! | `announcements.rs` | how listeners learn of a lost notification |

pub(crate) mod advisory;
mod announcements;
pub(crate) mod channels;
pub(crate) mod sequences;

use super::Run;
use super::engine::Engine;
use super::monitor::activity::Activity;
use super::monitor::sessions::Sessions;
use super::read::Reading;
use super::statement::Idle;
use super::transaction::locks::{Clock, Locker, Locks};
use super::transaction::snapshot::Snapshot;
use super::transaction::waits::Waits;
use crate::catalog::settings::LOCK_TIMEOUT;
use crate::error::{Result, panicked, refuse_if, sqlstate};
use crate::governor::lock;
use crate::limits::TURN;
use crate::parse::locking::Wait;
use datafusion::common::runtime::SpawnedTask;
use ebla_client::internal::LockOwner;
use ebla_client::v1;
use ebla_pgtypes::effects::{Effect, Effects};
use ebla_pgtypes::objects::ROLE;
use ebla_pgtypes::{Interrupt, Value};
use ebla_schema::Datum;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

/// What the effects of a session have left behind.
#[derive(Debug)]
pub(crate) struct Backend {
    pub(crate) drawn: tokio::sync::Mutex<sequences::Drawn>,
    pub(crate) owner: LockOwner,
    pub(crate) waits: Arc<Waits>,
    advisory: tokio::sync::Mutex<advisory::Held>,
    /// The row locks of those.
    pub(crate) advisory_locks: Arc<Locks>,
    has_locked: tokio::sync::Notify,
    marks: Mutex<Marks>,
    pub(crate) channels: channels::Channels,
    /// Only a registered session has it.
    pub(crate) activity: OnceLock<Arc<Activity>>,
}

/// A point to which a rollback returns.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Mark {
    /// It rises within a session. The default, 0, stands for the start of the transaction.
    number: u64,
    notifications: usize,
}

#[derive(Debug, Default)]
struct Marks {
    last: u64,
    of_statement: Mark,
    /// The advisory locks that the transaction has taken since this one are yet to be released.
    undone: Option<u64>,
}

impl Backend {
    /// Separates its channels and advisory locks from those of other databases. It has used none yet, and has a right there.
    pub(crate) async fn enter(&self, database: &str) {
        let name = ebla_kernel::meta::namespace_name(&[database]);
        self.channels.prefix.get_or_init(|| format!("{name}/"));
        let mut held = self.advisory.lock().await;
        (held.database, held.has_right) = (name, true);
    }
}

impl Default for Backend {
    fn default() -> Self {
        let (drawn, owner, waits, has_locked, marks, channels, activity) = Default::default();
        let advisory_locks = Arc::default();
        let advisory = tokio::sync::Mutex::new(advisory::Held::of(Arc::clone(&advisory_locks)));
        Self { drawn, owner, waits, advisory, advisory_locks, has_locked, marks, channels, activity }
    }
}

impl Backend {
    fn marks(&self) -> MutexGuard<'_, Marks> {
        lock(&self.marks)
    }

    pub(crate) fn mark(&self) -> Mark {
        let mut marks = self.marks();
        marks.last += 1;
        Mark { number: marks.last, notifications: lock(&self.channels.pending).len() }
    }

    /// Drops the later notifications and advisory locks of the transaction. [`Self::release_locks`] must follow.
    pub(crate) fn roll_back(&self, to: Mark) {
        lock(&self.channels.pending).truncate(to.notifications);
        let mut marks = self.marks();
        marks.undone = Some(to.number.min(marks.undone.unwrap_or(u64::MAX)));
    }

    pub(crate) fn end_transaction(&self, commits: bool) {
        self.channels.end(commits);
        self.roll_back(Mark::default());
    }

    /// Releases the advisory locks that a rollback or a commit has ended.
    pub(crate) async fn release_locks(&self) {
        let Some(undone) = self.marks().undone.take() else { return };
        self.advisory.lock().await.release(|lock, mark| lock.ends_with_transaction && mark >= undone).await;
    }

    pub(crate) async fn release_session_locks(&self) {
        self.advisory.lock().await.release(|lock, _| !lock.ends_with_transaction).await;
    }

    /// They outlast a statement, so another run of it would meet the same deadlock.
    pub(crate) async fn has_advisory_locks(&self) -> bool {
        !self.advisory.lock().await.counts.is_empty()
    }

    pub(crate) async fn begin_statement(&self) {
        let mark = self.mark();
        self.marks().of_statement = mark;
        self.advisory.lock().await.of_statement.clear();
        self.drawn.lock().await.begin_statement();
    }

    /// Takes back the notifications, advisory locks and drawn values of a statement that runs again.
    pub(crate) async fn rewind(&self) {
        let start = self.marks().of_statement;
        lock(&self.channels.pending).truncate(start.notifications);
        self.advisory.lock().await.rewind(start.number).await;
        self.drawn.lock().await.rewind();
    }

    pub(crate) fn has_connection(&self) -> bool {
        self.activity.get().is_some_and(|it| it.has_connection())
    }
}

/// Runs the effects of one statement.
#[derive(Clone, Debug)]
pub(crate) struct Actor {
    pub(crate) engine: Arc<Engine>,
    pub(crate) reading: Arc<Reading>,
    pub(crate) backend: Arc<Backend>,
    pub(crate) idle: Idle,
    pub(crate) clock: Clock,
    pub(crate) snapshot: Option<Arc<Snapshot>>,
}

impl Actor {
    async fn run(&self, effect: Effect) -> Result<Value> {
        let needs_connection = !matches!(
            effect,
            Effect::NextValue(_)
                | Effect::CurrentValue(_)
                | Effect::Blockers(_)
                | Effect::SetValue(..)
                | Effect::Signal { .. }
                | Effect::ResetStatements { .. }
        );
        refuse_if(
            needs_connection && !self.backend.has_connection(),
            "this function outside of the Postgres port",
        )?;
        let nothing = |()| Datum::Text("".into());
        match effect {
            Effect::NextValue(name) => self.draw(&name, 1, None).await.map(Datum::Integer),
            Effect::CurrentValue(name) => self.current_value(name.as_deref()).await.map(Datum::Integer),
            Effect::SetValue(name, value, is_called) => {
                self.set_value(&name, value, is_called).await.map(|()| Datum::Integer(value))
            }
            Effect::Lock { lock, waits: true } => self.lock(lock, Wait::Block).await.map(drop).map(nothing),
            Effect::Lock { lock, waits: false } => self.lock(lock, Wait::Skip).await.map(Datum::Boolean),
            Effect::Unlock(lock) => {
                Ok(Datum::Boolean(self.backend.advisory.lock().await.unlock(&lock).await))
            }
            Effect::UnlockAll => {
                self.backend.release_session_locks().await;
                Ok(nothing(()))
            }
            Effect::Notify(channel, payload) => {
                let request = channels::Request::Notify(channel, payload);
                Box::pin(request.check(&self.reading.client, &self.backend.channels)).await?;
                self.backend.channels.request(request).map(nothing)
            }
            Effect::Signal { id, terminates, timeout } => {
                let request = v1::SignalSessionRequest { pid: id as i32, terminates };
                Box::pin(self.signal(request, timeout)).await.map(Datum::Boolean)
            }
            Effect::Blockers(id) => Ok(blockers(self.sessions().await, id)),
            Effect::ResetStatements { user: 0 | ROLE, database, query } => {
                let request = v1::ResetStatementsRequest { database_oid: database, query_id: query };
                Box::pin(self.reset_statements(request)).await.map(nothing)
            }
            Effect::ResetStatements { .. } => Ok(nothing(())),
            Effect::ExportSnapshot => {
                let run = Run {
                    snapshot: self.snapshot.clone(),
                    ..Run::of(&self.engine, Arc::clone(&self.reading))
                };
                Ok(Datum::Text(run.export_snapshot().await?.0.to_string().into()))
            }
            Effect::Sleep(duration) => {
                // The statement needs no slot meanwhile.
                self.idle.send_replace(true);
                tokio::time::sleep(duration).await;
                self.idle.send_replace(false);
                Ok(nothing(()))
            }
        }
    }

    fn locker(&self, locks: Arc<Locks>) -> Locker {
        let (owner, idle, clock) = (self.backend.owner.clone(), self.idle.clone(), self.clock.clone());
        let timeout = self.reading.settings.duration(LOCK_TIMEOUT);
        let advisory = Arc::clone(&self.backend.advisory_locks);
        Locker {
            owner,
            waits: Arc::clone(&self.backend.waits),
            locks,
            advisory,
            start: None,
            memory: Default::default(),
            statement: 1,
            idle,
            clock,
            timeout,
        }
    }
}

fn blockers(sessions: &Sessions, id: i64) -> Value {
    Datum::List(sessions.blockers(id as i32).into_iter().map(|pid| Datum::Integer(pid.into())).collect())
}

impl Effects for Actor {
    /// Functions are synchronous, and a planned statement has its own threads.
    fn apply(&self, effect: Effect, interrupt: &Interrupt) -> ebla_pgtypes::Result<Value> {
        // A join asks this for each pair of sessions.
        if let (Effect::Blockers(id), Some(sessions)) = (&effect, self.reading.sessions.get()) {
            return Ok(blockers(sessions, *id));
        }
        let (actor, (sender, receiver)) = (self.clone(), channel());
        let _task = SpawnedTask::spawn(async move { drop(sender.send(actor.run(effect).await)) });
        let result = loop {
            match receiver.recv_timeout(TURN) {
                Ok(result) => break result,
                Err(RecvTimeoutError::Timeout) if !interrupt.is_raised() => {}
                Err(_) => break interrupt.check().map(|()| Err(panicked()))?,
            }
        };
        result.map_err(|failure| {
            let known = "0A000 22003 2200H 22023 25006 40P01 42501 42809 42P01 54000 55000 55P03 XX000";
            let state = known.split(' ').find(|state| *state == sqlstate(&failure.error));
            ebla_pgtypes::Error::new(state.unwrap_or("58000"), failure.error.message())
        })
    }
}
