//! What a session does beside reading and writing rows.
//!
//! | File | What it holds |
//! |---|---|
//! | `sequences.rs` | `nextval` and its relatives |
//! | `advisory.rs` | advisory locks |
//! | `channels.rs` | `LISTEN` and `NOTIFY` |
//! | `activity.rs` | `pg_stat_activity`, and signals to other sessions |

pub(crate) mod activity;
mod advisory;
pub(crate) mod channels;
pub(crate) mod sequences;

use crate::engine::Engine;
use crate::error::{Result, panicked, refuse_if, sqlstate};
use crate::governor::statement::Idle;
use crate::limits::TURN;
use crate::read::Reading;
use crate::run::Run;
use datafusion::common::runtime::SpawnedTask;
use ebla_client::Hlc;
use ebla_pgtypes::effects::{Effect, Effects};
use ebla_pgtypes::{Interrupt, Value};
use ebla_schema::Datum;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::sync::{Arc, OnceLock};

/// The state of a session that no rollback restores.
#[derive(Debug, Default)]
pub(crate) struct Backend {
    pub(crate) drawn: tokio::sync::Mutex<sequences::Drawn>,
    pub(crate) advisory: tokio::sync::Mutex<advisory::Held>,
    pub(crate) channels: channels::Channels,
    /// Only a registered session has it.
    pub(crate) activity: OnceLock<Arc<activity::Activity>>,
}

impl Backend {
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
    pub(crate) idle: Option<Idle>,
    pub(crate) snapshot: Option<Arc<OnceLock<Hlc>>>,
}

impl Actor {
    async fn run(&self, effect: Effect) -> Result<Value> {
        let needs_connection = !matches!(
            effect,
            Effect::NextValue(_) | Effect::CurrentValue(_) | Effect::SetValue(..) | Effect::Signal { .. }
        );
        refuse_if(
            needs_connection && !self.backend.has_connection(),
            "this function outside of the Postgres port",
        )?;
        let nothing = |()| Datum::Text("".into());
        match effect {
            Effect::NextValue(name) => self.next_value(&name).await.map(Datum::Integer),
            Effect::CurrentValue(name) => self.current_value(name.as_deref()).await.map(Datum::Integer),
            Effect::SetValue(name, value, is_called) => {
                self.set_value(&name, value, is_called).await.map(|()| Datum::Integer(value))
            }
            Effect::Lock { lock, waits: true } => self.lock(lock, true).await.map(drop).map(nothing),
            Effect::Lock { lock, waits: false } => self.lock(lock, false).await.map(Datum::Boolean),
            Effect::Unlock(lock) => {
                Ok(Datum::Boolean(self.backend.advisory.lock().await.unlock(&lock).await))
            }
            Effect::UnlockAll => {
                self.backend.advisory.lock().await.release(false).await;
                Ok(nothing(()))
            }
            Effect::Notify(channel, payload) => {
                let request = channels::Request::Notify(channel, payload);
                Box::pin(request.check(&self.reading.client, &self.backend.channels)).await?;
                self.backend.channels.request(request).map(nothing)
            }
            Effect::Signal { id, terminates } => {
                Ok(Datum::Boolean(self.engine.activities.signal(&self.backend, id, terminates)))
            }
            Effect::ExportSnapshot => {
                let run = Run {
                    snapshot: self.snapshot.clone(),
                    ..Run::of(&self.engine, Arc::clone(&self.reading))
                };
                Ok(Datum::Text(run.export_snapshot().await?.0.to_string().into()))
            }
            Effect::Sleep(duration) => {
                self.waiting(tokio::time::sleep(duration)).await;
                Ok(nothing(()))
            }
        }
    }

    /// The statement needs no slot meanwhile.
    async fn waiting<T>(&self, wait: impl Future<Output = T>) -> T {
        self.idle.iter().for_each(|idle| _ = idle.send_replace(true));
        let result = wait.await;
        self.idle.iter().for_each(|idle| _ = idle.send_replace(false));
        result
    }
}

impl Effects for Actor {
    /// Functions are synchronous, and a planned statement has its own threads.
    fn apply(&self, effect: Effect, interrupt: &Interrupt) -> ebla_pgtypes::Result<Value> {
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
            let state = known.split(' ').find(|state| *state == sqlstate(&failure.0));
            ebla_pgtypes::Error::new(state.unwrap_or("58000"), failure.0.message())
        })
    }
}
