//! The editor of one tablet in one epoch. It has at most one batch in flight, and fills the next one meanwhile.
//!
//! | The batch in flight | Its calls | Calls of the open batch |
//! |---|---|---|
//! | commits | answered | continue |
//! | is reverted or refused | not run | not run |
//! | has no known outcome | unknown | not run |
//!
//! In the last two cases the editor ends, and the next one begins from the store.

use super::bug::{Bug, is_seeded};
use super::changes::{Changes, Message, Put};
use super::dialect::{CallEffects, Fault, Receipt, RowEdit, Stop};
use super::limits::{ANSWERS_END_AT_BYTES, BATCH_CLOSES_AT_BYTES, EDIT_BYTES_MAX};
use super::rows::{Rows, Scope, Stored};
use super::waiters::{Awaited, WaiterId, Waiters};
use crate::ids::Pos;
use crate::op::Op;
use bytes::Bytes;
use std::mem::take;

/// How the first edits of a call ended. The others have not run, and the client sends them again.
pub type Answers = Vec<Result<Bytes, (Fault, String)>>;

/// An edit needs a thread that may wait. No edit of its call has run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WouldWait;

/// Runs calls of edits. `C` is what the shell keeps of a call until it is answered.
pub struct Editor<C> {
    follows: Pos,
    open: Batch<C>,
    in_flight: Option<Batch<C>>,
    waiters: Waiters,
    closes_at_bytes: usize,
}

/// What the first edits of a call have done.
#[derive(Default)]
pub struct Step {
    /// Empty if its edit waits.
    pub answers: Answers,
    /// To be published after the commit, each with the place of its edit.
    pub messages: Vec<(usize, Message)>,
    /// The last edit has changed an awaited row. The call may continue after [`Editor::next_woken`] has given all waiters.
    pub has_woken: bool,
    /// The number of edits up to the last one that has changed a row.
    pub changed: usize,
    changes: Changes,
    awaited: Vec<Awaited>,
}

impl Step {
    /// What it adds to a batch. It is 0 after [`Editor::accept`].
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.changes.bytes()
    }
}

struct Batch<C> {
    changes: Changes,
    calls: Vec<(C, Answers)>,
}

impl<C> Default for Batch<C> {
    fn default() -> Self {
        Self { changes: Changes::default(), calls: Vec::new() }
    }
}

/// A batch for the sequencer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Submission {
    /// Empty if no edit changed anything. The shell then checks its lease instead.
    pub ops: Vec<Op>,
    /// For [`crate::sequence::Evidence::follows`].
    pub follows: Pos,
}

/// The calls of an editor that has ended.
pub struct Ended<C> {
    /// Those of the batch in flight. They share its outcome.
    pub in_flight: Vec<(C, Answers)>,
    /// Those that have not run.
    pub open: Vec<C>,
}

/// Whether a batch that `follows` a position must not run. `last_write` is the present epoch with its last write or
/// revert.
#[must_use]
pub fn is_overtaken(follows: Pos, last_write: Pos) -> bool {
    (follows.epoch != last_write.epoch || follows.seq < last_write.seq)
        && !is_seeded(Bug::BatchFollowsAnything)
}

impl<C> Editor<C> {
    /// An editor that begins when everything up to `follows` is in the store.
    #[must_use]
    pub fn new(follows: Pos) -> Self {
        Self {
            follows,
            open: Batch::default(),
            in_flight: None,
            waiters: Waiters::default(),
            closes_at_bytes: BATCH_CLOSES_AT_BYTES,
        }
    }

    /// From now on, batches close at so many bytes if that is less than usual. Each takes at least one edit.
    pub fn limit_batches(&mut self, bytes: Option<usize>) {
        self.closes_at_bytes = bytes.unwrap_or(usize::MAX).clamp(1, BATCH_CLOSES_AT_BYTES);
    }

    /// The last position that it has seen.
    #[must_use]
    pub fn follows(&self) -> Pos {
        self.follows
    }

    /// Whether the open batch takes no further call.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.open.changes.bytes() >= self.closes_at_bytes
    }

    /// Runs the first edits of a call, and adds their changes to the open batch. [`Self::hold`] must follow.
    ///
    /// # Errors
    /// [`WouldWait`].
    pub fn run(
        &mut self,
        edits: &[Box<dyn RowEdit>],
        scope: Scope<'_>,
        stored: &mut dyn Stored,
    ) -> Result<Answers, WouldWait> {
        Ok(self.run_or_wait(edits, None, scope, stored)?.answers)
    }

    /// The same for edits that may publish. With a `waiter`, the call has one edit, which may wait.
    ///
    /// # Errors
    /// [`WouldWait`].
    pub fn run_or_wait(
        &mut self,
        edits: &[Box<dyn RowEdit>],
        waiter: Option<WaiterId>,
        scope: Scope<'_>,
        stored: &mut dyn Stored,
    ) -> Result<Step, WouldWait> {
        let step = self.attempt(edits, scope, stored)?;
        Ok(self.accept(step, waiter))
    }

    /// The first half of [`Self::run_or_wait`]. The step has no effect unless [`Self::accept`] follows at once.
    ///
    /// # Errors
    /// [`WouldWait`].
    pub fn attempt(
        &self,
        edits: &[Box<dyn RowEdit>],
        scope: Scope<'_>,
        stored: &mut dyn Stored,
    ) -> Result<Step, WouldWait> {
        let none = Changes::default();
        let in_flight = self.in_flight.as_ref().filter(|_| !is_seeded(Bug::BatchInFlightUnseen));
        let earlier = [in_flight.map_or(&none, |batch| &batch.changes), &self.open.changes];
        run_call(edits, scope, stored, earlier, &self.waiters, self.closes_at_bytes)
    }

    /// Adds the changes of a step to the open batch, or lets its edit wait.
    pub fn accept(&mut self, mut step: Step, waiter: Option<WaiterId>) -> Step {
        if let Some(id) = waiter.filter(|_| !step.awaited.is_empty()) {
            self.waiters.insert(id, step.awaited);
            return Step::default();
        }
        self.waiters.wake(&step.changes);
        self.open.changes.append(take(&mut step.changes));
        step
    }

    /// Adds the receipt of a call to the open batch, if its `first` edit has one. It follows each step that has changed rows.
    pub fn add_receipt(&mut self, first: &dyn RowEdit, call: CallEffects<'_>) {
        let bytes_max = EDIT_BYTES_MAX.saturating_sub(self.open.changes.bytes());
        if let Some(Receipt { key, value, ttl_ms }) = first.receipt(call, bytes_max) {
            self.open.changes.change(key, Some(Put { value, ttl_ms: Some(ttl_ms) }));
        }
    }

    /// The next waiter whose row has changed. It waits no more, and the shell runs it before other calls.
    pub fn next_woken(&mut self) -> Option<WaiterId> {
        self.waiters.next_woken()
    }

    /// Ends a wait.
    pub fn forget(&mut self, waiter: WaiterId) {
        self.waiters.remove(waiter);
    }

    /// Keeps the answers of a call until the open batch has committed.
    pub fn hold(&mut self, call: C, answers: Answers) {
        self.open.calls.push((call, answers));
    }

    /// Puts the open batch in flight, unless another one is or it has no call.
    pub fn submit(&mut self) -> Option<Submission> {
        if self.in_flight.is_some() || self.open.calls.is_empty() {
            return None;
        }
        let batch = self.in_flight.insert(take(&mut self.open));
        Some(Submission { ops: batch.changes.ops(), follows: self.follows })
    }

    /// The batch in flight has committed at `pos`, and its rows are in the store. Gives the calls to answer.
    pub fn committed(&mut self, pos: Pos) -> Vec<(C, Answers)> {
        self.follows = pos;
        let mut calls = self.in_flight.take().map(|batch| batch.calls).unwrap_or_default();
        if is_seeded(Bug::AnsweredBeforeCommit) {
            calls.append(&mut self.open.calls);
        }
        calls
    }

    /// The batch in flight has not committed, or may not have. The editor is empty afterwards, and the shell drops it.
    pub fn end(&mut self) -> Ended<C> {
        let in_flight = self.in_flight.take().map(|batch| batch.calls).unwrap_or_default();
        if is_seeded(Bug::OpenBatchOutlivesRevert) {
            return Ended { in_flight, open: Vec::new() };
        }
        Ended { in_flight, open: take(&mut self.open).calls.into_iter().map(|(call, _)| call).collect() }
    }
}

/// Runs the first edits of a call on the store alone, and drops their changes. This answers reads, and loads the rows
/// of other edits into the caches.
///
/// # Errors
/// [`WouldWait`].
pub fn read(
    edits: &[Box<dyn RowEdit>],
    scope: Scope<'_>,
    stored: &mut dyn Stored,
) -> Result<Answers, WouldWait> {
    let none = Changes::default();
    Ok(run_call(edits, scope, stored, [&none, &none], &Waiters::default(), BATCH_CLOSES_AT_BYTES)?.answers)
}

/// Whether a call with these answers may run further edits.
#[must_use]
pub fn has_room(answers: &Answers) -> bool {
    answers.iter().flatten().map(Bytes::len).sum::<usize>() < ANSWERS_END_AT_BYTES
}

/// Runs edits until one belongs to another tablet, wakes a waiter or ends the call, or the batch or the answers are large enough.
fn run_call(
    edits: &[Box<dyn RowEdit>],
    scope: Scope<'_>,
    stored: &mut dyn Stored,
    [in_flight, open]: [&Changes; 2],
    waiters: &Waiters,
    closes_at_bytes: usize,
) -> Result<Step, WouldWait> {
    let (mut step, mut answered_bytes) = (Step::default(), 0);
    for edit in edits.iter().take_while(|edit| scope.tablet.contains(edit.key())) {
        let earlier = [in_flight, open, &step.changes];
        let writable = (!edit.is_read()).then(|| &edit.key()[..]);
        let mut rows = Rows::above(scope, stored, &earlier, writable);
        let answer = match edit.run(&mut rows) {
            Ok(answer) => Ok(answer),
            Err(Stop::Failed(fault, text)) => Err((fault, text)),
            Err(Stop::WouldWait) => return Err(WouldWait),
        };
        let ends_call = rows.ends_call;
        let (own, messages, awaited) = rows.into_effects();
        if answer.is_ok() || is_seeded(Bug::StoppedEditLeavesRows) {
            step.has_woken = waiters.touched(&own).iter().any(|(_, differs)| *differs);
            if own.keys().next().is_some() || own.has_ranges() {
                step.changed = step.answers.len() + 1;
            }
            step.changes.append(own);
            step.messages.extend(messages.into_iter().map(|message| (step.answers.len(), message)));
            step.awaited = awaited;
        }
        answered_bytes += answer.as_ref().map_or_else(|(_, text)| text.len(), Bytes::len);
        step.answers.push(answer);
        if step.has_woken
            || ends_call
            || open.bytes() + step.changes.bytes() >= closes_at_bytes
            || answered_bytes >= ANSWERS_END_AT_BYTES
        {
            break;
        }
    }
    Ok(step)
}
