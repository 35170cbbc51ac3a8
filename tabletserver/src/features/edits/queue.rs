//! The calls that wait for the editor of a tablet.

use super::limits::{QUEUE_BYTES_MAX, QUEUE_CALLS_MAX};
use super::messages::Deliveries;
use super::preload::Preloader;
use super::probe::{Probe, ProbeBudget};
use crate::request::Node;
use crate::tablet::routes::TableInfo;
use ebla_kernel::edit::{Answers, RowEdit, WaiterId};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{Pos, Tick};
use ebla_kernel::op::AckLevel;
use ebla_proto::error::{ApiError, Reason};
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::{Notify, oneshot};

/// The edits of a call.
pub(super) type Edits = Arc<[Box<dyn RowEdit>]>;

/// What the calls of one batch have in common.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Class {
    /// None for that of the table.
    pub level: Option<AckLevel>,
    /// Its edits know that the table is full, and add nothing. So the batch is admitted as deletes are.
    pub frees_space: bool,
}

impl Class {
    pub(super) const FREEING: Self = Self { level: None, frees_space: true };
}

/// A call that changes rows.
#[derive(Clone)]
pub(super) struct Call {
    pub edits: Edits,
    /// How many of them may run.
    pub count: usize,
    /// Their length on the wire.
    pub bytes: usize,
    pub class: Class,
    pub deadline: Tick,
    /// The id of its token, or 0.
    pub caller: u64,
    /// Set if its only edit may wait for rows.
    pub wait: Option<Arc<Wait>>,
}

impl Call {
    pub(super) fn probe(&self) -> Option<&Probe> {
        self.wait.as_ref().map(|wait| &wait.probe)
    }

    /// A call that no client has sent.
    pub(super) fn of_server(node: &Node, edits: Edits) -> Self {
        Self {
            count: edits.len(),
            edits,
            bytes: 0,
            class: Class::default(),
            deadline: node.deadline(0),
            caller: 0,
            wait: None,
        }
    }
}

/// What a waiting call shares with the editor.
pub(super) struct Wait {
    pub id: WaiterId,
    /// Notified when it begins to wait.
    pub parked: Notify,
    /// From now on it runs as other calls do.
    pub has_ended: AtomicBool,
    /// Set if its client answers probes.
    pub probe: Probe,
}

/// The first edits of a call have run.
pub(super) struct Ran {
    pub answers: Answers,
    /// None if it is not known whether they took effect.
    pub ts: Option<Hlc>,
    pub deliveries: Deliveries,
    /// The memory that a full table has refused to its first try.
    pub refused_bytes: Option<u64>,
}

impl Ran {
    pub(super) fn unknown(answers: Answers) -> Self {
        Self { answers, ts: None, deliveries: Deliveries::default(), refused_bytes: None }
    }
}

/// How a call leaves the editor.
pub(super) enum Reply {
    Ran(Ran),
    /// It needs rows from files.
    Cold,
    /// It has not run, and the next editor takes it.
    Again,
    Refused(ApiError),
}

pub(super) struct Queued {
    pub call: Call,
    pub table: Arc<TableInfo>,
    /// Its rows were loaded once. If it still has to wait, the editor waits with it.
    pub is_warm: bool,
    pub replier: oneshot::Sender<Reply>,
}

impl Queued {
    pub(super) fn reply(self, reply: Reply) {
        // Its caller may have gone.
        self.replier.send(reply).ok();
    }
}

/// An extension of a tablet.
#[derive(Default)]
pub(super) struct Queue {
    state: Mutex<State>,
    pub arrived: Notify,
    pub preloader: Preloader,
    pub probe_budget: ProbeBudget,
}

#[derive(Default)]
struct State {
    calls: VecDeque<Queued>,
    bytes: usize,
    ended_waits: Vec<WaiterId>,
    has_task: bool,
    /// Where the last editor ended with everything committed. The next one then needs no barrier.
    follows: Option<Pos>,
}

impl Queue {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a call. Tells whether the caller has to start the task.
    pub(super) fn push(&self, queued: Queued) -> Result<bool, ApiError> {
        let mut state = self.state();
        if state.calls.len() >= QUEUE_CALLS_MAX || state.bytes >= QUEUE_BYTES_MAX {
            let hint = "too many writes wait at the tablet; nothing was written: try again a little later";
            return Err(ApiError::new(Reason::Overloaded, hint));
        }
        state.bytes += queued.call.bytes;
        state.calls.push_back(queued);
        let had_task = std::mem::replace(&mut state.has_task, true);
        drop(state);
        self.arrived.notify_one();
        Ok(!had_task)
    }

    /// The next call, unless it has another class than the open batch.
    pub(super) fn pop(&self, open: Option<Class>) -> Option<Queued> {
        let mut state = self.state();
        let queued = state.calls.pop_front_if(|next| open.is_none_or(|class| class == next.call.class))?;
        state.bytes -= queued.call.bytes;
        Some(queued)
    }

    pub(super) fn end_wait(&self, wait: &Wait) {
        let mut state = self.state();
        if !wait.has_ended.swap(true, Ordering::Relaxed) && state.has_task {
            state.ended_waits.push(wait.id);
            self.arrived.notify_one();
        }
    }

    pub(super) fn take_ended_waits(&self) -> Vec<WaiterId> {
        std::mem::take(&mut self.state().ended_waits)
    }

    pub(super) fn take_follows(&self) -> Option<Pos> {
        self.state().follows.take()
    }

    /// Lets the task end, unless a call has come.
    pub(super) fn rest(&self, follows: Option<Pos>) -> bool {
        let mut state = self.state();
        let is_idle = state.calls.is_empty();
        if is_idle {
            *state = State { follows, ..State::default() };
        }
        is_idle
    }

    /// Drops all calls, and leaves the queue to the next task.
    pub(super) fn abandon(&self) {
        drop(std::mem::take(&mut *self.state()));
    }
}
