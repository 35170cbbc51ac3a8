//! The calls that wait at a tablet, and the task that runs them through its editor. The task exists only while
//! there are calls.

use super::commit::{Outcome, commit};
use super::dialects::stopped;
use super::limits::{QUEUE_BYTES_MAX, QUEUE_CALLS_MAX};
use super::preload::Preloader;
use super::stored::{TabletRows, scope};
use crate::request::{Node, from_file};
use crate::routes::TableInfo;
use crate::store::short_scan::Files;
use crate::tablets::TabletHandle;
use ebla_kernel::edit::{self, Answers, Editor, RowEdit, Stop, WouldWait};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{Pos, Tick};
use ebla_kernel::op::AckLevel;
use ebla_kernel::tablet::Refusal;
use ebla_proto::error::{ApiError, Reason};
use futures::FutureExt as _;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::{Notify, oneshot};

/// The edits of a call.
pub(super) type Edits = Arc<[Box<dyn RowEdit>]>;

/// A call that changes rows.
#[derive(Clone)]
pub(super) struct Call {
    pub edits: Edits,
    /// Their length on the wire.
    pub bytes: usize,
    /// None for that of the table.
    pub level: Option<AckLevel>,
    pub deadline: Tick,
}

/// How a call leaves the editor.
enum Reply {
    /// Its first edits have run. Without a timestamp it is not known whether they took effect.
    Ran(Answers, Option<Hlc>),
    /// It needs rows from files.
    Cold,
    /// It has not run, and the next editor takes it.
    Again,
    Refused(ApiError),
}

type Replier = oneshot::Sender<Reply>;

struct Queued {
    call: Call,
    table: Arc<TableInfo>,
    /// Its rows were loaded once. If it still has to wait, the editor waits with it.
    is_warm: bool,
    replier: Replier,
}

/// An extension of a tablet.
#[derive(Default)]
struct Queue {
    state: Mutex<State>,
    arrived: Notify,
    preloader: Preloader,
}

#[derive(Default)]
struct State {
    calls: VecDeque<Queued>,
    bytes: usize,
    has_task: bool,
    /// Where the last editor ended with everything committed. The next one then needs no barrier.
    follows: Option<Pos>,
}

/// Runs the first edits of a call. Gives their answers, with the timestamp of their commit if it is known.
pub(super) async fn run(
    node: &Arc<Node>,
    (table, tablet): (&Arc<TableInfo>, &Arc<TabletHandle>),
    call: Call,
) -> Result<(Answers, Option<Hlc>), ApiError> {
    let (queue, mut is_warm) = (tablet.extensions.get::<Queue>(), false);
    loop {
        let (replier, reply) = oneshot::channel();
        if queue.push(Queued { call: call.clone(), table: Arc::clone(table), is_warm, replier })? {
            let task = Task { node: Arc::clone(node), tablet: Arc::clone(tablet), queue: Arc::clone(&queue) };
            node.spawn(task.run());
        }
        // A server that ends drops its editors. Their calls may have taken effect.
        let lost = |_| Reply::Ran(call.edits.iter().map(|_| Ok(bytes::Bytes::new())).collect(), None);
        match reply.await.unwrap_or_else(lost) {
            Reply::Ran(answers, ts) => return Ok((answers, ts)),
            Reply::Refused(error) => return Err(error),
            Reply::Again => {}
            // Here the rows of many calls load in parallel.
            Reply::Cold => {
                let (node, table, tablet) = (Arc::clone(node), Arc::clone(table), Arc::clone(tablet));
                let edits = Arc::clone(&call.edits);
                let warm = from_file(move || {
                    let now = node.clock.now();
                    let mut rows = TabletRows::new(&node, &tablet, now, Files::Read);
                    edit::read(&edits, scope(&table, &tablet, now.ms()), &mut rows).ok();
                });
                warm.await?;
                is_warm = true;
            }
        }
    }
}

impl Queue {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a call. Tells whether the caller has to start the task.
    fn push(&self, queued: Queued) -> Result<bool, ApiError> {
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

    /// The next call, unless it has another level than the open batch.
    fn pop(&self, open: Option<Option<AckLevel>>) -> Option<Queued> {
        let mut state = self.state();
        let queued = state.calls.pop_front_if(|next| open.is_none_or(|level| level == next.call.level))?;
        state.bytes -= queued.call.bytes;
        Some(queued)
    }
}

#[derive(Clone)]
struct Task {
    node: Arc<Node>,
    tablet: Arc<TabletHandle>,
    queue: Arc<Queue>,
}

/// A task that panics or is cancelled leaves the queue to the next one.
struct Running<'a>(&'a Queue);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        drop(std::mem::take(&mut *self.0.state()));
    }
}

impl Task {
    /// Runs one editor after the other, until no call waits.
    async fn run(self) {
        let (running, mut follows) = (Running(&self.queue), self.queue.state().follows.take());
        loop {
            follows = match self.begin(follows).await {
                Ok(follows) => self.edit(Editor::new(follows)).await,
                Err(error) => {
                    while let Some(queued) = self.queue.pop(None) {
                        queued.replier.send(Reply::Refused(error.clone())).ok();
                    }
                    None
                }
            };
            let mut state = self.queue.state();
            if state.calls.is_empty() {
                *state = State { follows, ..State::default() };
                return std::mem::forget(running);
            }
        }
    }

    /// The position up to which all writes are in the store.
    async fn begin(&self, known: Option<Pos>) -> Result<Pos, ApiError> {
        let epoch =
            self.tablet.serving().ok_or_else(|| self.node.refusal(&self.tablet, Refusal::NotLeader))?;
        if let Some(known) = known.filter(|known| known.epoch == epoch) {
            return Ok(known);
        }
        self.node.barrier(&self.tablet).await?;
        Ok(Pos::new(epoch, self.tablet.applied_seq()))
    }

    /// Runs an editor until it is idle, and gives its position. Gives none if a batch did not commit.
    async fn edit(&self, mut editor: Editor<Replier>) -> Option<Pos> {
        let (mut in_flight, mut level) = (None, None);
        loop {
            while !editor.is_full()
                && let Some(queued) = self.queue.pop(level)
            {
                level = Some(queued.call.level);
                editor = self.take(editor, queued).await?;
                tokio::task::coop::consume_budget().await;
            }
            if let Some(submission) = editor.submit() {
                in_flight =
                    Some(commit(&self.node, &self.tablet, submission, level.take().flatten()).boxed());
            }
            let Some(committing) = &mut in_flight else { return Some(editor.follows()) };
            let outcome = tokio::select! {
                biased;
                outcome = committing => outcome,
                () = self.queue.arrived.notified(), if !editor.is_full() => continue,
            };
            in_flight = None;
            let Outcome::Committed(pos, ts) = outcome else {
                end(editor, &outcome);
                return None;
            };
            for (replier, answers) in editor.committed(pos) {
                replier.send(Reply::Ran(answers, Some(ts))).ok();
            }
        }
    }

    /// Runs one call. Gives the editor back, unless the thread that had it has failed.
    async fn take(&self, mut editor: Editor<Replier>, queued: Queued) -> Option<Editor<Replier>> {
        if self.node.clock.tick() > queued.call.deadline {
            let hint = "the write waited too long for earlier ones; nothing was written: try again";
            queued.replier.send(Reply::Refused(ApiError::new(Reason::TimedOut, hint))).ok();
            return Some(editor);
        }
        let (mut editor, queued, ran) = match self.run_call(&mut editor, &queued, Files::NotRead) {
            Err(WouldWait) if queued.is_warm => {
                let task = self.clone();
                let run = move || {
                    let ran = task.run_call(&mut editor, &queued, Files::Read);
                    (editor, queued, ran)
                };
                from_file(run).await.ok()?
            }
            ran => (editor, queued, ran),
        };
        match ran {
            Ok(answers) => editor.hold(queued.replier, answers),
            Err(WouldWait) => {
                let reply =
                    if queued.is_warm { Reply::Refused(stopped(Stop::WouldWait)) } else { Reply::Cold };
                queued.replier.send(reply).ok();
            }
        }
        Some(editor)
    }

    fn run_call(
        &self,
        editor: &mut Editor<Replier>,
        queued: &Queued,
        files: Files,
    ) -> Result<Answers, WouldWait> {
        let now = self.node.clock.now();
        let keys = queued.call.edits.iter().map(|edit| &edit.key()[..]);
        let preloaded = self.queue.preloader.load(&self.node.reader, &self.tablet, keys);
        let mut rows = TabletRows::new(&self.node, &self.tablet, now, files).with(preloaded);
        let mut scope = scope(&queued.table, &self.tablet, now.ms());
        scope.is_outdated = !self.node.routes.confirms(&queued.table);
        editor.run(&queued.call.edits, scope, &mut rows)
    }
}

/// Answers the calls of an editor whose batch did not commit.
fn end(mut editor: Editor<Replier>, outcome: &Outcome) {
    let ended = editor.end();
    for (replier, answers) in ended.in_flight {
        let reply = match outcome {
            Outcome::Refused(error) => Reply::Refused(error.clone()),
            Outcome::Overtaken => Reply::Again,
            Outcome::Unknown | Outcome::Committed(..) => Reply::Ran(answers, None),
        };
        replier.send(reply).ok();
    }
    for replier in ended.open {
        replier.send(Reply::Again).ok();
    }
}
