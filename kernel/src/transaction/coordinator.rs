//! One commit, from its request to its outcome.
//!
//! The coordinator works in rounds: it names calls, and its shell comes back with all their answers. It keeps nothing
//! that must survive. If it dies, the home ends the attempt or completes the commit.
//!
//! No prepare waits for a lock (x16). When one meets a lock, the coordinator aborts the attempt, queues for all its
//! spans in key order, and tries again.

use super::limits::{
    ATTEMPT_BYTES_PER_MS, ATTEMPT_MS, ATTEMPT_OPS_PER_MS, CHECKS_MAX, CLEANUP_MS, LOCKED_SPANS_MAX,
    PART_BYTES, PARTS_AT_ONCE, PARTS_MAX, PIECES_MAX, PLAIN_WRITE_PATIENCE_MS, RETRY_MS_MAX, RETRY_MS_MIN,
};
use super::locks::{DeadlockDetector, Lock, Owner};
use super::message::{Call, Decision, Method, Notice, Reply, Topic, Vote};
use super::part::{Part, TabletMap, Test};
use super::record::{Address, AttemptId};
use crate::hlc::Hlc;
use crate::ids::{TableId, Tick};
use crate::limits::BATCH_OPS_MAX;
use crate::mutated;
use crate::op::Token;
use crate::sequence::Reject;
use crate::tablet::{Answer, Refusal};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// A commit as its client asks for it, within the limits.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Transaction {
    /// Its name for retries.
    pub token: Token,
    /// The client if it holds row locks, and otherwise [`Owner::coordinator`].
    pub owner: Owner,
    /// What it does in each table. The operation with the number 0 has the home key.
    pub tables: BTreeMap<TableId, Part>,
}

impl Transaction {
    fn sum(&self, of: impl Fn(&Part) -> usize) -> usize {
        self.tables.values().map(of).sum()
    }

    /// Its operations and checks beyond those of one batch.
    fn excess(&self) -> usize {
        self.sum(|part| part.ops.len()).saturating_sub(BATCH_OPS_MAX)
            + self.sum(|part| part.checks.len()).saturating_sub(CHECKS_MAX)
    }

    fn work_ms(&self) -> u64 {
        let items = self.sum(|part| part.ops.len() + part.checks.len());
        (self.sum(Part::bytes) / ATTEMPT_BYTES_PER_MS + items / ATTEMPT_OPS_PER_MS) as u64
    }
}

/// Messages that leave together.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Round {
    /// A call that finds no leader has the answer [`Refusal::NotLeader`]. One that may have arrived, and gets no
    /// answer in time, has [`Answer::Unknown`].
    pub calls: Vec<Call>,
    /// The deadline of the calls.
    pub deadline: Tick,
    /// They leave first.
    pub notices: Vec<Notice>,
}

/// What the shell does next. `E` is its own final refusal of a call, such as a full disk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step<E> {
    /// Send these, and come back with the answers in their order.
    Send(Round),
    /// Come back at this time, without answers.
    Pause(Tick),
    /// Answer the client, as for a write. A transaction without writes ends with [`Reply::Valid`].
    Done(Result<Answer, E>),
}

/// The round whose answers come next.
#[derive(Debug)]
enum Phase<E> {
    Idle,
    Observing,
    /// With whether the checks were observed first.
    Validating(bool),
    Beginning,
    Preparing,
    Committing,
    /// With the failure of the attempt.
    Aborting(Result<Answer, E>),
    /// So many parts are locked.
    Locking(usize, DeadlockDetector),
    /// With the outcome; without one, the coordinator tries again.
    Unlocking(Option<Result<Answer, E>>),
}

/// What follows a failed call. If several fail, the greatest counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Reaction {
    Queue,
    Retry,
    /// The failure of the first operation is reported.
    Fail(Reverse<usize>),
    /// The next run of the transaction may not meet the other failures.
    Conflict,
}

impl Reaction {
    fn to<E>(answer: &Result<Answer, E>) -> Self {
        let refusal = match answer {
            Ok(Answer::Refused(refusal)) => refusal,
            Ok(Answer::Unknown | Answer::Reached | Answer::Transaction(_)) => return Self::Retry,
            Ok(Answer::Committed(_) | Answer::Reverted) | Err(_) => return Self::Fail(Reverse(0)),
        };
        match refusal {
            Refusal::Locked | Refusal::WaitTimedOut => Self::Queue,
            Refusal::NotLeader
            | Refusal::NoLease
            | Refusal::Transferring
            | Refusal::Sealed
            | Refusal::Retired
            | Refusal::OutOfRange
            | Refusal::Busy
            | Refusal::InDoubt
            | Refusal::AttemptEnded
            | Refusal::ClockOffset => Self::Retry,
            Refusal::Rejected(reject) => match reject {
                Reject::ReadAgain | Reject::Pending | Reject::Overtaken => Self::Queue,
                Reject::TooLate | Reject::OutsideOfTablet => Self::Retry,
                Reject::ConditionFailed { op, .. }
                | Reject::NotACounter { op }
                | Reject::CounterOverflow { op, .. } => Self::Fail(Reverse(*op)),
                Reject::TooManyRangeTombstones => Self::Fail(Reverse(0)),
            },
            Refusal::NotEnoughReplicas
            | Refusal::TokenTooOld
            | Refusal::TokenFenced
            | Refusal::TooManyParts
            | Refusal::Deadlock => Self::Fail(Reverse(usize::MAX)),
            Refusal::Conflict => Self::Conflict,
        }
    }
}

/// Runs one commit.
#[derive(Debug)]
pub struct Coordinator<E> {
    transaction: Transaction,
    deadline: Tick,
    /// The time of an attempt beyond that of a small one. It doubles whenever it was too short.
    work_ms: u64,
    attempt_ends: Tick,
    phase: Phase<E>,
    /// In key order. Each lies in one tablet, and no two have a key in common.
    parts: Vec<(Address, Part)>,
    part_ops_max: usize,
    /// Which of them is the home's.
    home: usize,
    attempt: Option<AttemptId>,
    votes: Vec<Vote>,
    may_queue: bool,
    /// From then on it breaks the row locks of clients.
    seizes_at: Option<Tick>,
    has_queued: bool,
    pause_ms: u64,
}

impl<E> Coordinator<E> {
    /// A coordinator whose first step takes no answers.
    #[must_use]
    pub fn new(transaction: Transaction, deadline: Tick) -> Self {
        Self {
            work_ms: transaction.work_ms(),
            attempt_ends: deadline,
            transaction,
            deadline,
            phase: Phase::Idle,
            parts: Vec::new(),
            part_ops_max: BATCH_OPS_MAX,
            home: 0,
            attempt: None,
            votes: Vec::new(),
            may_queue: true,
            seizes_at: None,
            has_queued: false,
            pause_ms: RETRY_MS_MIN,
        }
    }

    /// With `nowait`, it ends with [`Refusal::Locked`] instead of queueing for rows.
    #[must_use]
    pub fn with_nowait(self, nowait: bool) -> Self {
        Self { may_queue: !nowait, ..self }
    }

    /// For a batch that a split has made a transaction: it waits for row locks no longer than a plain write.
    #[must_use]
    pub fn for_batch(self, now: Tick) -> Self {
        Self { seizes_at: Some(now.plus_ms(PLAIN_WRITE_PATIENCE_MS)), ..self }
    }

    /// For simulations: it divides the operations in one tablet above this number, as it does above a batch.
    #[must_use]
    pub fn with_parts_of(self, part_ops_max: usize) -> Self {
        Self { part_ops_max, ..self }
    }

    /// Takes the answers to the last round.
    pub fn step(&mut self, now: Tick, map: TabletMap<'_>, answers: Vec<Result<Answer, E>>) -> Step<E> {
        let mut answers = answers.into_iter();
        let mut first = || answers.next().unwrap_or(Ok(Answer::Unknown));
        match std::mem::replace(&mut self.phase, Phase::Idle) {
            Phase::Idle => self.begin(now, map),
            Phase::Observing => self.observed(now, answers),
            Phase::Validating(was_observed) => self.validated(now, answers, was_observed),
            Phase::Beginning => match reply(first()) {
                Ok(Reply::Begun(attempt)) => {
                    self.attempt = Some(attempt);
                    self.prepare()
                }
                // The home may hold an undecided write with this token.
                Ok(_) | Err(Ok(Answer::Unknown)) => self.finish(now, Ok(Answer::Unknown)),
                Err(failure) => self.react(now, failure),
            },
            Phase::Preparing => self.prepared(now, answers),
            Phase::Committing => match first() {
                // The home tells the participants.
                Ok(outcome @ (Answer::Committed(_) | Answer::Unknown)) => Step::Done(Ok(outcome)),
                failure => self.abort(now, failure),
            },
            Phase::Aborting(failure) => match first() {
                // The attempt has met the rows of another one with the same token (x14).
                Ok(outcome @ (Answer::Committed(_) | Answer::Unknown)) => self.finish(now, Ok(outcome)),
                Ok(_) | Err(_) => self.react(now, failure),
            },
            Phase::Locking(done, detector) => match reply(first()) {
                Ok(Reply::Waiting(owners)) => self.wait(now, done, detector, owners),
                Ok(_) if done + 1 == self.parts.len() => self.begin(now, map),
                Ok(_) => self.lock(now, done + 1, DeadlockDetector::default(), None),
                Err(failure) => self.react(now, failure),
            },
            Phase::Unlocking(Some(outcome)) => Step::Done(outcome),
            Phase::Unlocking(None) => self.pause(now),
        }
    }

    fn begin(&mut self, now: Tick, map: TabletMap<'_>) -> Step<E> {
        let Some(parts) = self.divide(map) else {
            return self.finish(now, Ok(Answer::Refused(Refusal::TooManyParts)));
        };
        self.parts = parts;
        let Some(home) = self.parts.iter().position(|(_, part)| part.indexes.first() == Some(&0)) else {
            return self.validate(now);
        };
        self.home = home;
        if self.parts.len() == 1 {
            return self.commit();
        }
        self.parts.iter_mut().for_each(|(_, part)| part.level = part.level.max(Part::SAFE));
        let call = self.call(home, Method::Begin(self.transaction.token));
        self.attempt_ends = self.attempt_deadline(now);
        self.send(Phase::Beginning, vec![call], self.attempt_ends)
    }

    fn divide(&self, map: TabletMap<'_>) -> Option<Vec<(Address, Part)>> {
        let (mut parts, mut budget) = (Vec::new(), PIECES_MAX + self.transaction.excess());
        for (table, part) in &self.transaction.tables {
            let cuts = part.cuts(self.part_ops_max);
            let finer = |table, key: &[u8]| {
                let cut = cuts.get(cuts.partition_point(|cut| **cut <= *key)).copied().cloned();
                map(table, key).into_iter().chain(cut).min()
            };
            parts.extend(part.divide(*table, &finer, &mut budget)?);
        }
        let fit = parts.iter().all(|(_, part)| part.fits(BATCH_OPS_MAX));
        (fit && parts.len() <= PARTS_MAX).then_some(parts)
    }

    /// Without writes, each tablet validates at its own moment. So checks that can recur are observed first, and must
    /// be unchanged in a second round. Between the two rounds, all of them hold at once.
    fn validate(&mut self, now: Tick) -> Step<E> {
        let mut checks = self.parts.iter().flat_map(|(_, part)| &part.checks);
        if self.parts.len() > 1 && checks.any(|check| check.test.can_recur()) {
            let calls = self.call_all(|part| Method::Observe(part.clone()));
            return self.send(Phase::Observing, calls, self.attempt_deadline(now));
        }
        let calls = self.call_all(|part| Method::Validate(part.clone()));
        self.send(Phase::Validating(false), calls, self.attempt_deadline(now))
    }

    fn observed(&mut self, now: Tick, answers: impl Iterator<Item = Result<Answer, E>>) -> Step<E> {
        let mut parts = self.parts.iter_mut();
        let failure = worst(answers, |reply| {
            let (Reply::Observed(at, epoch), Some((_, part))) = (reply, parts.next()) else { return false };
            for check in part.checks.iter_mut().filter(|check| check.grant().is_none()) {
                (check.test, check.index) = (Test::Unchanged { at, epoch }, None);
            }
            true
        });
        if let Some(failure) = failure {
            return self.react(now, failure);
        }
        let calls = self.call_all(|part| Method::Validate(part.clone()));
        self.send(Phase::Validating(true), calls, self.attempt_deadline(now))
    }

    fn validated(
        &mut self,
        now: Tick,
        answers: impl Iterator<Item = Result<Answer, E>>,
        was_observed: bool,
    ) -> Step<E> {
        let mut newest = Hlc::MIN;
        let failure = worst(answers, |reply| {
            let Reply::Valid(ts) = reply else { return false };
            newest = newest.max(ts);
            true
        });
        match failure {
            None => Step::Done(Ok(Reply::Valid(newest).into())),
            // The checks may still hold. Locks keep their rows unchanged in the next try.
            Some(Ok(Answer::Refused(Refusal::Conflict))) if was_observed => {
                self.react(now, Ok(Answer::Refused(Refusal::Locked)))
            }
            Some(failure) => self.react(now, failure),
        }
    }

    /// Calls the next participants that have not voted. Only a large transaction needs several rounds.
    fn prepare(&mut self) -> Step<E> {
        let attempt = self.attempt.as_ref().expect("the home has begun it");
        let others = self.parts.iter().enumerate().filter(|(index, _)| *index != self.home);
        let (mut calls, mut items, mut bytes) = (Vec::new(), 0, 0);
        for (index, (_, part)) in others.skip(self.votes.len()) {
            calls.push(self.call(index, Method::Prepare(attempt.clone(), part.clone())));
            (items, bytes) = (items + part.ops.len() + part.checks.len(), bytes + part.bytes());
            if (items / self.part_ops_max).max(bytes / PART_BYTES) >= PARTS_AT_ONCE {
                break;
            }
        }
        self.send(Phase::Preparing, calls, self.attempt_ends)
    }

    fn prepared(&mut self, now: Tick, answers: impl Iterator<Item = Result<Answer, E>>) -> Step<E> {
        let failure = worst(answers, |reply| {
            let Reply::Prepared(vote) = reply else { return false };
            self.votes.push(vote);
            true
        });
        match failure {
            Some(failure) => self.abort(now, failure),
            None if self.votes.len() + 1 == self.parts.len() => self.commit(),
            None if mutated!(transaction CommitAfterFirstRound) => self.commit(),
            None if now < self.attempt_ends => self.prepare(),
            None => self.abort(now, Ok(Answer::Refused(Refusal::AttemptEnded))),
        }
    }

    fn commit(&mut self) -> Step<E> {
        let (token, part) = (self.transaction.token, self.parts[self.home].1.clone());
        let method = Method::Commit { token, part, attempt: self.attempt.clone(), votes: self.votes.clone() };
        self.send(Phase::Committing, vec![self.call(self.home, method)], self.deadline)
    }

    /// Ends an attempt that has certainly not committed. A participant whose vote was lost asks the home later.
    fn abort(&mut self, now: Tick, failure: Result<Answer, E>) -> Step<E> {
        let Some(attempt) = self.attempt.take() else { return self.react(now, failure) };
        if now >= self.attempt_ends {
            self.work_ms *= 2;
        }
        let topic = Topic::Resolve(Decision::Aborted);
        let notice = |vote: Vote| Notice { attempt: attempt.clone(), prepare: vote.prepare, topic };
        let notices = self.votes.drain(..).map(notice).collect();
        self.phase = Phase::Aborting(failure);
        let deadline = self.attempt_deadline(now).max(now.plus_ms(CLEANUP_MS));
        Step::Send(Round { calls: vec![self.call(self.home, Method::End(attempt))], deadline, notices })
    }

    /// Continues after a failure. Nothing is prepared, and this coordinator has written nothing.
    fn react(&mut self, now: Tick, failure: Result<Answer, E>) -> Step<E> {
        let has_time = now.plus_ms(self.pause_ms) < self.deadline;
        let has_own_locks = self.has_queued && self.transaction.owner.is_coordinator();
        match (Reaction::to(&failure), failure) {
            (Reaction::Queue, _) | (_, Ok(Answer::Refused(Refusal::InDoubt))) if !self.may_queue => {
                self.finish(now, Ok(Answer::Refused(Refusal::Locked)))
            }
            (Reaction::Queue, _) if has_time && !mutated!(transaction RetryWithoutLocks) => {
                self.lock(now, 0, DeadlockDetector::default(), None)
            }
            // The wait may take an election, and must not spread to the rows of other tablets.
            (Reaction::Retry, _) if has_time && has_own_locks && self.pause_ms == RETRY_MS_MAX => {
                self.unlock(now, None)
            }
            (Reaction::Queue | Reaction::Retry, _) if has_time => self.pause(now),
            (_, Ok(Answer::Unknown)) => self.finish(now, Ok(Answer::Refused(Refusal::AttemptEnded))),
            (_, failure) => self.finish(now, failure),
        }
    }

    /// Queues for the next part. `waits_for` goes to the locks in all tablets, which renews them too.
    fn lock(
        &mut self,
        now: Tick,
        done: usize,
        detector: DeadlockDetector,
        waits_for: Option<&[Owner]>,
    ) -> Step<E> {
        let is_reversed =
            mutated!(transaction LocksUnordered) && self.transaction.token.seq.is_multiple_of(2);
        let index = if is_reversed { self.parts.len() - 1 - done } else { done };
        let locks = self.parts[index].1.locks();
        // A lock for each row would take more memory than the rows.
        let mut locks: Vec<Lock> = if self.transaction.excess() > LOCKED_SPANS_MAX {
            Lock::covering(locks).into_iter().collect()
        } else {
            locks.collect()
        };
        // The strongest mode comes first. Two owners that both upgrade would wait for each other.
        locks.sort_unstable_by(|a, b| (a.span.start(), b.mode).cmp(&(b.span.start(), a.mode)));
        let method = if self.seizes_at.is_some_and(|at| at <= now) { Method::Seize } else { Method::Lock };
        let mut calls = vec![self.call(index, method(locks))];
        if let Some(owners) = waits_for {
            calls.extend(self.call_all(|_| Method::Renew(Some(owners.to_vec()))));
        }
        self.has_queued = true;
        self.send(Phase::Locking(done, detector), calls, self.attempt_deadline(now))
    }

    fn wait(
        &mut self,
        now: Tick,
        done: usize,
        mut detector: DeadlockDetector,
        owners: Vec<Owner>,
    ) -> Step<E> {
        let owner = self.transaction.owner;
        if detector.is_victim(owners.contains(&owner)) {
            self.unlock(now, (!owner.is_coordinator()).then_some(Ok(Answer::Refused(Refusal::Deadlock))))
        } else if now < self.deadline {
            self.lock(now, done, detector, Some(&owners))
        } else {
            self.finish(now, Ok(Answer::Refused(Refusal::Locked)))
        }
    }

    fn finish(&mut self, now: Tick, outcome: Result<Answer, E>) -> Step<E> {
        if self.has_queued { self.unlock(now, Some(outcome)) } else { Step::Done(outcome) }
    }

    fn unlock(&mut self, now: Tick, outcome: Option<Result<Answer, E>>) -> Step<E> {
        self.has_queued = false;
        self.send(Phase::Unlocking(outcome), self.call_all(|_| Method::Unlock(None)), now.plus_ms(CLEANUP_MS))
    }

    fn pause(&mut self, now: Tick) -> Step<E> {
        let until = now.plus_ms(self.pause_ms);
        self.pause_ms = (2 * self.pause_ms).min(RETRY_MS_MAX);
        Step::Pause(until)
    }

    fn attempt_deadline(&self, now: Tick) -> Tick {
        now.plus_ms(ATTEMPT_MS + self.work_ms).min(self.deadline)
    }

    fn call(&self, part: usize, method: Method) -> Call {
        Call { to: self.parts[part].0.clone(), owner: self.transaction.owner, method }
    }

    fn call_all(&self, method: impl Fn(&Part) -> Method) -> Vec<Call> {
        self.parts.iter().enumerate().map(|(index, (_, part))| self.call(index, method(part))).collect()
    }

    fn send(&mut self, phase: Phase<E>, calls: Vec<Call>, deadline: Tick) -> Step<E> {
        self.phase = phase;
        Step::Send(Round { calls, deadline, notices: Vec::new() })
    }
}

/// The reply of a call that has succeeded, or else its failure.
fn reply<E>(answer: Result<Answer, E>) -> Result<Reply, Result<Answer, E>> {
    if let Ok(Answer::Transaction(reply)) = answer { Ok(*reply) } else { Err(answer) }
}

/// Passes the replies to `accept`, and gives the failure that counts.
fn worst<E>(
    answers: impl Iterator<Item = Result<Answer, E>>,
    mut accept: impl FnMut(Reply) -> bool,
) -> Option<Result<Answer, E>> {
    let failure =
        |answer| reply(answer).map_or_else(Some, |reply| (!accept(reply)).then_some(Ok(Answer::Unknown)));
    answers.filter_map(failure).max_by_key(Reaction::to)
}
