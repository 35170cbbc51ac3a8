//! The calls of transactions: which run, which wait and which are refused.

use super::home::Commit;
use crate::hlc::Hlc;
use crate::ids::{Epoch, RequestId, Seq, Tick};
use crate::limits::PARKED_WRITES_MAX;
use crate::mutated;
use crate::op::AckLevel;
use crate::range::KeyRange;
use crate::sequence::Reject;
use crate::tablet::leader::{Wait, Waiter};
use crate::tablet::{Answer, CallRequest, Context, Effect, Refusal, Tablet};
use crate::transaction::limits::{LOCK_POLL_MS, TIMER_MS};
use crate::transaction::{Lock, Method, Owner, Part, Prepare, Reply, Validation};
use std::cell::LazyCell;

/// A call waits, and runs again later.
pub(super) const PENDING: Refusal = Refusal::Rejected(Reject::Pending);

/// A call that waits for a pending write, a prepare or a lock.
#[derive(Debug)]
pub(super) struct Parked {
    call: Box<CallRequest>,
    until: Tick,
    /// A prepare that it waits for. Until that is resolved, another try would be in vain.
    behind: Option<Hlc>,
}

impl Parked {
    pub(super) fn request(&self) -> RequestId {
        self.call.request
    }
}

/// When a call that has run gets which answer.
pub(super) enum Answered {
    Now(Reply),
    After(Seq, Wait),
    /// It waits like a write.
    AsWrite,
}

impl Tablet {
    pub(in crate::tablet) fn call(
        &mut self,
        context: Context<'_>,
        call: Box<CallRequest>,
        effects: &mut Vec<Effect>,
    ) {
        if let Err(refusal) = self.admit(&call) {
            effects.push(Effect::Reply { request: call.request, answer: Answer::Refused(refusal) });
            return;
        }
        let (state, mut until) = (&mut self.led().transactions, call.deadline);
        state.timer.get_or_insert(context.now.plus_ms(TIMER_MS));
        if let Method::Seize(locks) = &call.call.method {
            state.locks.seize(call.call.owner, locks);
            state.should_wake = true;
        }
        if let Method::Lock(locks) | Method::Seize(locks) = &call.call.method {
            state.locks.request(context.now, call.call.owner, locks);
            until = until.min(context.now.plus_ms(LOCK_POLL_MS));
        }
        self.run_call(context, Parked { call, until, behind: None }, None, effects);
        self.wake(context, effects);
        self.answer_waiting(context, effects);
    }

    fn admit(&self, request: &CallRequest) -> Result<(), Refusal> {
        self.serving_leader().ok_or(Refusal::NotLeader)?;
        let fits = match &request.call.method {
            Method::Prepare(_, part) | Method::Validate(part) | Method::Observe(part) => {
                part.lies_in(&self.range)
            }
            Method::Lock(locks) | Method::Seize(locks) | Method::TryLock(locks, _) => {
                locks.iter().all(|lock| self.range.covers(&lock.span))
            }
            // A commit looks its token up first.
            Method::Commit { .. }
            | Method::Begin(_)
            | Method::End(_)
            | Method::Renew(_)
            | Method::Unlock(_)
            | Method::Reach(..) => true,
        };
        if fits && self.range.contains(&request.call.to.key) { Ok(()) } else { Err(Refusal::OutOfRange) }
    }

    /// Runs the parked calls again. As with parked writes, their commits may rest on each other, and fall together.
    pub(in crate::tablet) fn run_parked_calls(&mut self, context: Context<'_>, effects: &mut Vec<Effect>) {
        let Some(leader) = &mut self.leader else { return };
        let group = self.log.end().pos.seq.next();
        for parked in std::mem::take(&mut leader.transactions.parked) {
            self.run_call(context, parked, Some(group), effects);
        }
    }

    fn run_call(
        &mut self,
        context: Context<'_>,
        mut parked: Parked,
        group: Option<Seq>,
        effects: &mut Vec<Effect>,
    ) {
        let (request, deadline) = (parked.call.request, parked.call.deadline);
        let is_behind = parked.behind.is_some_and(|ts| self.records.prepare(ts).is_some());
        let answered =
            if is_behind { Err(PENDING) } else { self.try_call(context, &mut parked, group, effects) };
        let (end, applied, leader) = (self.log.end().pos.seq, self.applied, self.led());
        let answer = match answered {
            Ok(Answered::Now(reply)) => reply.into(),
            Ok(Answered::After(seq, wait)) if leader.is_done(seq, &wait, applied) => wait.into_answer(),
            Ok(Answered::After(seq, wait)) => return leader.wait(seq, Waiter { request, wait, deadline }),
            Ok(Answered::AsWrite) => return,
            Err(PENDING) if leader.transactions.parked.len() >= PARKED_WRITES_MAX => {
                Answer::Refused(Refusal::Busy)
            }
            Err(PENDING) if context.now < parked.until => return leader.transactions.parked.push(parked),
            Err(PENDING) if matches!(parked.call.call.method, Method::Lock(_) | Method::Seize(_)) => {
                Reply::Waiting(leader.transactions.locks.chase(parked.call.call.owner)).into()
            }
            Err(PENDING) => Answer::Refused(Refusal::WaitTimedOut),
            // The refusal depends on writes that may still be lost, or that the next evidence must have (d7).
            Err(refusal @ Refusal::Rejected(_)) if applied < end => {
                let wait = Wait::Settled(Answer::Refused(refusal));
                return leader.wait(end, Waiter { request, wait, deadline });
            }
            Err(refusal) => Answer::Refused(refusal),
        };
        effects.push(Effect::Reply { request, answer });
    }

    fn try_call(
        &mut self,
        context: Context<'_>,
        Parked { call: request, behind, .. }: &mut Parked,
        group: Option<Seq>,
        effects: &mut Vec<Effect>,
    ) -> Result<Answered, Refusal> {
        let (owner, leader) = (request.call.owner, self.led());
        let state = &mut leader.transactions;
        match &request.call.method {
            Method::Reach(span, at) => {
                self.read_floor = self.read_floor.max(request.ts);
                let oldest = self.records.prepares().find(|prepare| prepare.writes(span));
                *behind = oldest.map(|prepare| prepare.id.ts).filter(|ts| ts < at);
                if behind.is_some() {
                    return Err(PENDING);
                }
                Ok(Answered::After(self.last_write_of(span), Wait::Settled(Answer::Reached)))
            }
            Method::End(attempt) => self.end_attempt(request, attempt),
            _ if leader.transfer.is_some() => Err(Refusal::Transferring),
            Method::Begin(token) => self.begin_attempt(context, request, *token),
            Method::Prepare(attempt, part) => self.prepare(context, request, attempt, part, effects),
            Method::Commit { token, part, attempt, votes } => {
                let commit = Commit { token: *token, part, attempt: attempt.as_ref(), votes, group };
                self.commit(context, request, &commit, effects)
            }
            Method::Validate(part) | Method::Observe(part) => self.validate_alone(context, request, part),
            Method::Lock(locks) | Method::Seize(locks) => {
                if !state.locks.holds(owner, locks) {
                    return Err(PENDING);
                }
                if let Some((prepare, mode)) =
                    locks.iter().find_map(|lock| Some((self.blocker_of(owner, lock)?, lock.mode)))
                {
                    *behind = Some(prepare);
                    return Err(if mode.is_of_commit() && self.is_in_doubt(prepare) {
                        Refusal::InDoubt
                    } else {
                        PENDING
                    });
                }
                self.locked(context, request, locks, (0..locks.len()).collect(), effects)
            }
            Method::TryLock(locks, limit) => {
                let awaited = state.locks.awaited_tables(owner);
                let mut takes = |lock| {
                    !awaited.iter().any(|table| table.conflicts_with(lock))
                        && self.blocker_of(owner, lock).is_none()
                        && self.led().transactions.locks.try_take(context.now, owner, lock)
                };
                let granted = (0..locks.len()).filter(|index| takes(&locks[*index])).take(*limit).collect();
                self.locked(context, request, locks, granted, effects)
            }
            Method::Renew(waits_for) => {
                state.locks.renew(context.now, owner, waits_for.as_deref());
                Ok(Answered::Now(Reply::Done))
            }
            Method::Unlock(locks) => {
                state.release(owner, locks.as_deref(), request.ts);
                state.should_wake = true;
                Ok(Answered::Now(Reply::Done))
            }
        }
    }

    /// The oldest prepare that the holder of `lock` has to wait for.
    pub(super) fn blocker(&self, lock: &Lock) -> Option<Hlc> {
        self.records.prepares().find(|prepare| prepare.blocks(lock)).map(|prepare| prepare.id.ts)
    }

    /// The same for a lock that `owner` asks for, which also waits for the locks that prepares have proven.
    fn blocker_of(&self, owner: Owner, lock: &Lock) -> Option<Hlc> {
        let exclusion = &self.leader.as_ref()?.transactions.exclusion;
        let blocks = |prepare: &Prepare| prepare.blocks(lock) || exclusion.blocks(prepare, owner, lock);
        self.records.prepares().find(|prepare| blocks(prepare)).map(|prepare| prepare.id.ts)
    }

    /// Validates a part for an entry at `ts`, and gives its greatest commit timestamp.
    pub(super) fn validate(&mut self, request: &CallRequest, part: &Part, ts: Hlc) -> Result<Hlc, Refusal> {
        if part.reads().next().is_some() || part.ops.iter().any(|op| op.needs_read()) {
            self.recent.index();
        }
        let leader = self.serving_leader().ok_or(Refusal::NotLeader)?;
        let state = &leader.transactions;
        let continues = |span: &KeyRange, epoch: Epoch| {
            epoch >= leader.epoch
                || state.led_since.iter().any(|(range, since)| epoch >= *since && range.covers(span))
                || mutated!(transaction ReadEpochIgnored)
        };
        let (recent, evidence, locks) = (&self.recent, &request.evidence, &state.locks);
        let validation = Validation { recent, evidence, locks, ts, continues: &continues };
        let verdict = validation.run(part, &request.found);
        // After a conflict, the wait for a lock would be in vain.
        if verdict == Err(Refusal::Conflict) || !self.has_locks() {
            return verdict;
        }
        // The parts of a large transaction do not overlap, so this spares each row the comparison with all of them.
        let hull = LazyCell::new(|| Lock::covering(part.locks()));
        let near: Vec<_> =
            self.records.prepares().filter(|prepare| hull.iter().any(|hull| prepare.blocks(hull))).collect();
        for lock in part.locks() {
            match near.iter().find(|prepare| prepare.blocks(&lock)) {
                Some(_) if mutated!(transaction PrepareWaits) => return Err(PENDING),
                Some(prepare) if self.is_in_doubt(prepare.id.ts) => return Err(Refusal::InDoubt),
                None if !state.locks.blocks(request.call.owner, &lock) => {}
                Some(_) | None => return Err(Refusal::Locked),
            }
        }
        verdict
    }

    /// Validates a part of a transaction without writes. It logs nothing, so it relies on the lease.
    fn validate_alone(
        &mut self,
        context: Context<'_>,
        request: &CallRequest,
        part: &Part,
    ) -> Result<Answered, Refusal> {
        self.check_copies(context, part.level)?;
        let (ts, end) = (request.ts.max(self.log.end().ts), self.log.end().pos.seq);
        self.validate(request, part, ts)?;
        self.read_floor = self.read_floor.max(ts);
        let leader = self.led();
        let reply = if matches!(request.call.method, Method::Observe(_)) {
            Reply::Observed(ts, leader.epoch)
        } else {
            leader.transactions.should_wake |= leader.transactions.locks.release_all(request.call.owner);
            Reply::Valid(ts)
        };
        if mutated!(transaction CheckBeforeSafe) {
            return Ok(Answered::Now(reply));
        }
        Ok(Answered::After(end, Wait::Stable(AckLevel::Leader, reply.into())))
    }

    /// Answers the holder of locks once the newest versions of their rows cannot be lost (x17).
    fn locked(
        &mut self,
        context: Context<'_>,
        request: &CallRequest,
        locks: &[Lock],
        granted: Vec<usize>,
        effects: &mut Vec<Effect>,
    ) -> Result<Answered, Refusal> {
        if !self.led().holds_lease(context) {
            return Err(Refusal::NoLease);
        }
        self.revoke_handover(effects)?;
        let (ts, epoch) = (request.ts.max(self.log.end().ts), self.led().epoch);
        self.read_floor = self.read_floor.max(ts);
        let released = self.led().transactions.exclusion.released;
        let last =
            granted.iter().map(|index| self.last_write_of(&locks[*index].span)).fold(released, Seq::max);
        let state = &mut self.led().transactions;
        let named = granted
            .iter()
            .map(|index| &locks[*index])
            .filter(|lock| request.issues_grants && !lock.mode.is_of_commit());
        let grants =
            named.filter_map(|lock| state.locks.issue_grant(request.call.owner, lock, (epoch, ts))).collect();
        let unlocked =
            if mutated!(transaction WaiterKeepsSnapshot) { Hlc::MIN } else { state.exclusion.unlocked };
        let answer = Reply::Locked { granted, ts, epoch, grants, unlocked }.into();
        // Below D, a degraded table has no safe entries to wait for.
        if self.led().is_below_min() || mutated!(transaction LockBeforeSafe) {
            return Ok(Answered::After(last, Wait::Settled(answer)));
        }
        Ok(Answered::After(last, Wait::Stable(AckLevel::Leader, answer)))
    }

    /// No later entry changes a key of `span`.
    fn last_write_of(&mut self, span: &KeyRange) -> Seq {
        // Recent writes lack those of an open revert, which a failover may still bring back.
        if self.led().window.is_some() {
            return self.log.end().pos.seq;
        }
        self.recent.index();
        self.recent.within(span).map(|(seq, _)| seq).fold(self.recent.forgotten(), Seq::max)
    }
}
