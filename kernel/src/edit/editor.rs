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
use super::changes::Changes;
use super::dialect::{Fault, RowEdit, Stop};
use super::limits::{ANSWERS_END_AT_BYTES, BATCH_CLOSES_AT_BYTES};
use super::rows::{Rows, Scope, Stored};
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
        Self { follows, open: Batch::default(), in_flight: None }
    }

    /// The last position that it has seen.
    #[must_use]
    pub fn follows(&self) -> Pos {
        self.follows
    }

    /// Whether the open batch takes no further call.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.open.changes.bytes() >= BATCH_CLOSES_AT_BYTES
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
        let none = Changes::default();
        let in_flight = self.in_flight.as_ref().filter(|_| !is_seeded(Bug::BatchInFlightUnseen));
        let earlier = [in_flight.map_or(&none, |batch| &batch.changes), &self.open.changes];
        let (answers, changes) = run_call(edits, scope, stored, earlier)?;
        self.open.changes.append(changes);
        Ok(answers)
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
    Ok(run_call(edits, scope, stored, [&none, &none])?.0)
}

/// Runs edits until one belongs to another tablet, or the batch or the answers are large enough.
fn run_call(
    edits: &[Box<dyn RowEdit>],
    scope: Scope<'_>,
    stored: &mut dyn Stored,
    [in_flight, open]: [&Changes; 2],
) -> Result<(Answers, Changes), WouldWait> {
    let (mut answers, mut answered_bytes, mut changes) = (Vec::new(), 0, Changes::default());
    for edit in edits.iter().take_while(|edit| scope.tablet.contains(edit.key())) {
        let earlier = [in_flight, open, &changes];
        let writable = (!edit.is_read()).then(|| &edit.key()[..]);
        let mut rows = Rows::above(scope, stored, &earlier, writable);
        let answer = match edit.run(&mut rows) {
            Ok(answer) => Ok(answer),
            Err(Stop::Failed(fault, text)) => Err((fault, text)),
            Err(Stop::WouldWait) => return Err(WouldWait),
        };
        let own = rows.into_changes();
        if answer.is_ok() || is_seeded(Bug::StoppedEditLeavesRows) {
            changes.append(own);
        }
        answered_bytes += answer.as_ref().map_or_else(|(_, text)| text.len(), Bytes::len);
        answers.push(answer);
        if open.bytes() + changes.bytes() >= BATCH_CLOSES_AT_BYTES || answered_bytes >= ANSWERS_END_AT_BYTES {
            break;
        }
    }
    Ok((answers, changes))
}
