//! The way of a request: read what conditions need, wait for the sequencer, answer; on a copy
//! that does not lead, wait until what is asked for is there. And the row cache with its fill
//! protocol.

use super::env::Env;
use super::network::{Address, Message, Reply, Request, RequestBody, Response};
use super::server::{Copy, Internal, Server, Timed};
use super::transactions::mail::TABLE;
use crate::invariants::Observation;
use crate::oracle::Session;
use bytes::Bytes;
use ebla_kernel::ancestry::{Fate, Known, Written};
use ebla_kernel::entry::{Entry, LogEnd, RevertedRow};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{Epoch, RequestId, Seq, TabletId};
use ebla_kernel::limits::TOKEN_CLOCK_SLACK_MS;
use ebla_kernel::mutated;
use ebla_kernel::op::{AckLevel, Action, Change, Op, Token, Version};
use ebla_kernel::range::KeyRange;
use ebla_kernel::sequence::{Evidence, RangeEvidence, Reject};
use ebla_kernel::tablet::{Answer, CallRequest, Input, Patience, Refusal, WriteRequest};
use ebla_kernel::transaction::{self, Call, Method, Owner};
use std::collections::BTreeMap;

/// How often a request reads again before it gives up.
pub(super) const READS_MAX: u32 = 5;

/// Each round ends with a write whose deadline has passed. No client waits for it, and no log may get it (d15).
pub(super) const EXPIRED_REQUEST: RequestId = RequestId(u64::MAX);
/// The client in its token.
pub(super) const EXPIRED_CLIENT: u128 = 0xD15 << 100;

/// How long a reader waits for a copy that does not lead.
const PATIENCE_US: u64 = 1_000_000;

/// A reader that waits for a copy that does not lead.
#[derive(Clone, Debug)]
pub struct Patient {
    request: Request,
    /// The timestamp that must be closed.
    closed: Hlc,
    until_us: u64,
}

/// A request that waits at a core.
#[derive(Clone, Debug)]
pub struct Asked {
    request: Request,
    /// How often it has read already.
    reads: u32,
    /// The timestamp of a snapshot.
    at: Hlc,
}

/// A request task between two steps.
#[derive(Debug)]
pub enum Task {
    /// It has read and asks to be sequenced.
    Sequence {
        /// What was asked.
        request: Request,
        /// What was read.
        evidence: Evidence,
        /// How often it has read.
        reads: u32,
    },
    /// The writes that have gathered are sequenced together.
    Round,
    /// It has read a row that the cache did not have.
    Fill {
        /// What was asked.
        request: Request,
        /// The row.
        key: Bytes,
        /// What was read.
        version: Option<Version>,
        /// The row's change counter before the reading.
        changes: u64,
        /// The epoch in which it was read.
        epoch: Epoch,
    },
}

/// Newest versions of rows, filled by readers and emptied by the apply step.
#[derive(Debug, Default)]
pub struct Cache {
    rows: BTreeMap<Bytes, Option<Version>>,
    changes: BTreeMap<Bytes, u64>,
    /// How often all of it was forgotten.
    forgotten: u64,
}

impl Cache {
    /// Rows of `entry` are about to change.
    pub fn change_begins(&mut self, entry: &Entry) {
        for key in keys(entry) {
            *self.changes.entry(key.clone()).or_default() += 1;
        }
    }

    /// Rows of `entry` have changed.
    pub fn change_ends(&mut self, entry: &Entry) {
        for key in keys(entry) {
            self.rows.remove(key);
        }
    }

    /// Rows came or went otherwise than by entries.
    pub fn forget(&mut self) {
        self.rows.clear();
        self.forgotten += 1;
    }

    fn changes(&self, key: &Bytes) -> u64 {
        self.changes.get(key).copied().unwrap_or_default() + self.forgotten
    }

    /// Takes what a reader found, unless the row changed since before the reading.
    fn fill(&mut self, key: Bytes, version: Option<Version>, changes: u64) {
        if self.changes(&key) == changes || mutated!(CacheFillUnchecked) {
            self.rows.insert(key, version);
        }
    }
}

/// Rows that an entry changes, by putting versions or by taking them back.
fn keys(entry: &Entry) -> impl Iterator<Item = &Bytes> {
    let put = entry.changes().iter().filter_map(|change| match change {
        Change::Put { key, .. } => Some(key),
        Change::RangeTombstone { .. } => None,
    });
    let taken = entry.reverts().iter().flat_map(|target| &target.rows).filter_map(|row| match row {
        RevertedRow::Row { key } => Some(key),
        RevertedRow::Range { .. } => None,
    });
    put.chain(taken)
}

impl Server {
    pub(super) fn forget_cached(&mut self) {
        if let Some(run) = &mut self.run {
            run.cache.forget();
        }
    }

    pub(super) fn request(&mut self, env: &mut Env, request: Request) {
        let now = self.now(env);
        let lease = self.run.as_ref().and_then(|run| run.lease(now, request.tablet));
        match &request.body {
            RequestBody::Bounded { stale_ms, .. } if lease.is_none() => {
                let oldest = self.time_ms(env).saturating_sub(*stale_ms);
                self.read_here(env, request, Hlc::new(oldest, 0));
            }
            RequestBody::InSession { session, .. } if lease.is_none() => {
                let written = session.ts;
                self.read_here(env, request, written);
            }
            _ if lease.is_none() => {
                let refused = Reply::Answer(Answer::Refused(Refusal::NotLeader));
                self.respond(env, &request, refused);
            }
            RequestBody::Write { token, .. } | RequestBody::Outcome { token }
                if self.is_ahead(env, token) =>
            {
                self.respond(env, &request, Reply::Busy);
            }
            RequestBody::Write { .. } => self.read_evidence(env, request, 1),
            RequestBody::Get { key } if !self.is_prepared(request.tablet, key) => {
                let key = key.clone();
                self.get(env, request, key);
            }
            RequestBody::Get { .. }
            | RequestBody::Outcome { .. }
            | RequestBody::Snapshot { .. }
            | RequestBody::Bounded { .. }
            | RequestBody::InSession { .. } => self.timed(env, Timed::Request(request)),
        }
    }

    /// Whether a get has to wait for a prepare (x12).
    fn is_prepared(&self, tablet: TabletId, key: &[u8]) -> bool {
        let Some(copy) = self.run.as_ref().and_then(|run| run.copies.get(&tablet)) else { return false };
        copy.prepared.oldest(&KeyRange::only(key), copy.core.applied_seq()).is_some()
            && !mutated!(transaction GetIgnoresPrepare)
    }

    /// A read on a copy that does not lead, now or when the leader has told it of what it lacks.
    fn read_here(&mut self, env: &mut Env, request: Request, closed: Hlc) {
        if self.answer_here(env, &request, closed).is_some() {
            return;
        }
        self.timed(env, Timed::Close(request.tablet, closed));
        let until_us = env.now_us + PATIENCE_US;
        if let Some(run) = &mut self.run {
            run.patient.push(Patient { request, closed, until_us });
        }
    }

    /// Looks again at readers that wait.
    pub(super) fn be_patient(&mut self, env: &mut Env) {
        let Some(run) = &mut self.run else { return };
        for patient in std::mem::take(&mut run.patient) {
            if self.answer_here(env, &patient.request, patient.closed).is_some() {
                continue;
            }
            if patient.until_us <= env.now_us {
                self.respond(env, &patient.request, Reply::Busy);
            } else if let Some(run) = &mut self.run {
                run.patient.push(patient);
            }
        }
    }

    /// Answers a read on a copy that does not lead, if it has what is asked for.
    fn answer_here(&self, env: &mut Env, request: &Request, closed: Hlc) -> Option<()> {
        let copy = self.copy_for(env, request)?;
        let end = self.closed(copy)?;
        let at = copy.closed_at(end, &KeyRange::only(env.history.operations[request.op].asked.key()));
        let newest = |key: &Bytes| self.disk.store.newest(key, at).cloned();
        let row = |key: &Bytes| Reply::Row { version: newest(key), at: Some(at) };
        let reply = match &request.body {
            RequestBody::Bounded { key, .. } if closed <= at => row(key),
            RequestBody::InSession { key, session } => match fate_here(env, copy, session, end) {
                Fate::Stands => row(key),
                Fate::Ahead => return None,
                Fate::Dropped => Reply::WriteLost,
            },
            _ => return None,
        };
        let (tablet, time_ms) = (copy.core.id(), self.time_ms(env));
        let response = Response { op: request.op, tablet, epoch: None, time_ms, reply };
        env.send(self.address(), Address::Client(request.client), Message::Response(response));
        Some(())
    }

    /// The copy that is asked. A read in a session finds it by the key, as in production: a server that has
    /// not heard of a split or merge yet has the old tablet. Its positions mean something only to a session
    /// that wrote to this tablet, or to one that came before or after it.
    fn copy_for(&self, env: &Env, request: &Request) -> Option<&Copy> {
        let copies = &self.run.as_ref()?.copies;
        let meant = copies.get(&request.tablet);
        let RequestBody::InSession { key, session } = &request.body else { return meant };
        let (oracle, wrote_to) = (&env.watch.oracle, session.tablet);
        let is_in_line = |id: TabletId| oracle.is_of(id, wrote_to) || oracle.is_of(wrote_to, id);
        let holds = |copy: &&Copy| copy.core.range().contains(key) && is_in_line(copy.core.id());
        meant.or_else(|| copies.values().find(holds))
    }

    /// The last entry that is applied on a copy, if it is safe.
    pub(super) fn closed(&self, copy: &Copy) -> Option<LogEnd> {
        let applied = copy.core.applied_seq();
        let is_safe = applied <= copy.core.safe() || mutated!(FollowerReadsUnsafe);
        let end = self.disk.log.tablet(copy.core.id())?.end_at(applied)?;
        (is_safe && applied > Seq(0)).then_some(end)
    }

    /// Whether a token was issued further ahead of our clock than the floor of a purged log
    /// allows for.
    fn is_ahead(&self, env: &Env, token: &Token) -> bool {
        token.issued_ms > self.time_ms(env).max(self.wall.ms(env.now_us)) + TOKEN_CLOCK_SLACK_MS
    }

    /// What the batch needs to know of the store, then on to the sequencer.
    fn read_evidence(&mut self, env: &mut Env, request: Request, reads: u32) {
        let RequestBody::Write { ops, .. } = &request.body else { return };
        let evidence = self.evidence(env, request.tablet, ops);
        let delay = task_delay_us(env);
        self.after(env, delay, Internal::Task(Task::Sequence { request, evidence, reads }));
    }

    pub(super) fn evidence(&self, env: &Env, tablet: TabletId, ops: &[Op]) -> Evidence {
        let Some(copy) = self.run.as_ref().and_then(|run| run.copies.get(&tablet)) else {
            return Evidence::default();
        };
        let mut evidence = Evidence { as_of: copy.core.applied_seq(), ..Evidence::default() };
        let now = Hlc::new(self.time_ms(env), 0);
        for op in ops {
            match &op.action {
                Action::Set { key, .. }
                | Action::Delete { key, .. }
                | Action::Add { key, .. }
                | Action::Room { key, .. } => {
                    if op.needs_read() {
                        let newest = self.disk.store.newest(key, Hlc::MAX).cloned();
                        evidence.rows.insert(key.clone(), newest);
                    }
                }
                Action::Append { .. } => {}
                Action::DeleteRange { from, to } => {
                    let asked = KeyRange::new(from.clone(), to.clone()).expect("the workload asks well");
                    let keys = self.disk.store.live_keys(&asked, now);
                    evidence.ranges.push(RangeEvidence::Keys(keys));
                }
            }
        }
        evidence
    }

    pub(super) fn task(&mut self, env: &mut Env, task: Task) {
        match task {
            Task::Sequence { .. }
                if let (Some(round_us), Some(run)) = (env.profile.round_us, &mut self.run) =>
            {
                run.gathered.push(task);
                if run.gathered.len() == 1 {
                    let delay = env.rng.between(round_us);
                    self.after(env, delay, Internal::Task(Task::Round));
                }
            }
            Task::Sequence { .. } | Task::Round => self.timed(env, Timed::Task(task)),
            Task::Fill { request, key, version, changes, epoch } => {
                let Some(run) = &mut self.run else { return };
                run.cache.fill(key, version.clone(), changes);
                self.respond_row(env, &request, version, None, Some(epoch));
            }
        }
    }

    pub(super) fn sequence(&mut self, env: &mut Env, task: Task, ts: Hlc) {
        let gathered = self.run.as_mut().map(|run| std::mem::take(&mut run.gathered));
        let mut writes: BTreeMap<TabletId, Vec<WriteRequest>> = BTreeMap::new();
        for task in gathered.into_iter().flatten().chain([task]) {
            if let Some((tablet, write)) = self.write_of(env, task, ts) {
                let earlier = writes.entry(tablet).or_default();
                // Most clients have the same timeout.
                let deadline = earlier.first().map_or(write.deadline, |first| first.deadline);
                earlier.push(WriteRequest { deadline, ..write });
            }
        }
        let deadline = self.now(env);
        for round in writes.values_mut().filter(|_| env.profile.round_us.is_some()) {
            let token = round[0].token.map(|token| Token { client: EXPIRED_CLIENT, ..token });
            let expired = WriteRequest { request: EXPIRED_REQUEST, token, deadline, ..round[0].clone() };
            round.push(expired);
        }
        writes.into_iter().for_each(|(tablet, writes)| self.step(env, tablet, Input::Writes(writes)));
    }

    fn write_of(&mut self, env: &mut Env, task: Task, ts: Hlc) -> Option<(TabletId, WriteRequest)> {
        let Task::Sequence { request, evidence, reads } = task else { return None };
        let RequestBody::Write { ops, token, level } = &request.body else { return None };
        let (ops, token, level, tablet) = (ops.clone(), *token, *level, request.tablet);
        let id = self.wait(Asked { request, reads, at: ts });
        let write = WriteRequest {
            request: id,
            ops,
            level,
            token: Some(token),
            evidence,
            ts,
            wall_ms: self.tokens_ms(env),
            deadline: self.now(env).plus_ms(env.rng.between(env.profile.deadline_ms)),
            sealer: None,
            patience: Patience::Waits,
        };
        Some((tablet, write))
    }

    /// Questions and snapshots, once they have a timestamp.
    pub(super) fn ask(&mut self, env: &mut Env, request: Request, ts: Hlc) {
        let deadline = self.now(env).plus_ms(1_000);
        let tablet = request.tablet;
        let body = request.body.clone();
        let id = self.wait(Asked { request, reads: 0, at: ts });
        match body {
            RequestBody::Outcome { token } => {
                let wall_ms = self.tokens_ms(env);
                let question = Input::GetOutcome { request: id, token, wall_ms, ts, deadline };
                self.step(env, tablet, question);
            }
            RequestBody::Snapshot { .. } | RequestBody::Bounded { .. } | RequestBody::InSession { .. }
                if !env.profile.has_transactions() || mutated!(transaction SnapshotIgnoresPrepare) =>
            {
                self.step(env, tablet, Input::Barrier { request: id, ts, deadline });
            }
            RequestBody::Get { key }
            | RequestBody::Snapshot { key }
            | RequestBody::Bounded { key, .. }
            | RequestBody::InSession { key, .. } => {
                let method = Method::Reach(KeyRange::only(&key), ts);
                let to = transaction::Address { table: TABLE, key };
                let call = CallRequest {
                    request: id,
                    call: Call { to, owner: Owner::default(), method },
                    evidence: Evidence::default(),
                    found: Vec::new(),
                    ts,
                    wall_ms: self.tokens_ms(env),
                    deadline,
                    sealer: None,
                    issues_grants: true,
                };
                self.step(env, tablet, Input::Call(Box::new(call)));
            }
            RequestBody::Write { .. } => unreachable!("it needs no question"),
        }
    }

    fn wait(&mut self, asked: Asked) -> RequestId {
        let Some(run) = &mut self.run else { return RequestId(0) };
        let id = run.next_request;
        run.next_request = id.next();
        run.requests.insert(id, asked);
        id
    }

    /// What a core answers, on its way to the client.
    pub(super) fn answer(&mut self, env: &mut Env, id: RequestId, answer: Answer) {
        let Some(run) = &mut self.run else { return };
        if let Some(served) = run.calls.remove(&id) {
            return self.answer_call(env, served, answer);
        }
        let Some(asked) = run.requests.remove(&id) else {
            env.watch.fail("one answer per request", &format!("{id} was answered twice"));
            return;
        };
        let again = answer == Answer::Refused(Refusal::Rejected(Reject::ReadAgain));
        if again && asked.reads < READS_MAX {
            self.read_evidence(env, asked.request, asked.reads + 1);
            return;
        }
        self.show(env, &asked.request, &answer);
        match (&asked.request.body, &answer) {
            (
                RequestBody::Snapshot { key }
                | RequestBody::Bounded { key, .. }
                | RequestBody::InSession { key, .. },
                Answer::Reached,
            ) => {
                let version = self.disk.store.newest(key, asked.at).cloned();
                self.respond_row(env, &asked.request, version, Some(asked.at), None);
            }
            // The commit timestamp may be above that of the wait.
            (RequestBody::Get { key }, Answer::Reached) => self.get(env, asked.request.clone(), key.clone()),
            _ if again => self.respond(env, &asked.request, Reply::Busy),
            _ => self.respond(env, &asked.request, Reply::Answer(answer)),
        }
    }

    /// What a core says of a write, for the invariants.
    fn show(&self, env: &mut Env, request: &Request, answer: &Answer) {
        let (server, tablet) = (self.index, request.tablet);
        let copy = self.run.as_ref().and_then(|run| run.copies.get(&tablet));
        let Some(epoch) = copy.and_then(|copy| copy.core.leading()) else { return };
        match (&request.body, answer) {
            (RequestBody::Write { .. } | RequestBody::Outcome { .. }, Answer::Committed(committed)) => {
                // What a parent of a merged tablet had acknowledged, or not, is judged at the end.
                if !env.watch.oracle.is_inherited(tablet, committed.pos) {
                    env.observe(&Observation::Acked { tablet, server, epoch, committed });
                }
                if committed.level == AckLevel::Leader && matches!(request.body, RequestBody::Write { .. }) {
                    env.observe(&Observation::LeaseHeld { tablet, server, epoch });
                }
            }
            (
                RequestBody::Write { token, .. } | RequestBody::Outcome { token },
                Answer::Reverted | Answer::Refused(Refusal::TokenFenced),
            ) => env.observe(&Observation::SaidReverted { tablet, server, epoch, token: *token }),
            _ => {}
        }
    }

    /// A point read: out of the cache, or out of the store and then into the cache.
    fn get(&mut self, env: &mut Env, request: Request, key: Bytes) {
        let now = self.now(env);
        let Some(run) = &self.run else { return };
        let Some(epoch) = run.lease(now, request.tablet) else { return };
        if let Some(version) = run.cache.rows.get(&key).cloned() {
            self.respond_row(env, &request, version, None, Some(epoch));
            return;
        }
        let changes = run.cache.changes(&key);
        let version = self.disk.store.newest(&key, Hlc::MAX).cloned();
        let delay = env.rng.between((1, 3_000));
        self.after(env, delay, Internal::Task(Task::Fill { request, key, version, changes, epoch }));
    }

    /// Answers with a row, if this process still may: the lease is looked at after the work.
    fn respond_row(
        &mut self,
        env: &mut Env,
        request: &Request,
        version: Option<Version>,
        at: Option<Hlc>,
        read_in: Option<Epoch>,
    ) {
        let now = self.now(env);
        let Some(run) = &self.run else { return };
        let lease = match mutated!(LeaseCheckedBefore) {
            true => read_in.or_else(|| run.copies.get(&request.tablet)?.core.leading()),
            false => run.lease(now, request.tablet),
        };
        let lease = lease.filter(|epoch| read_in.is_none_or(|read_in| read_in == *epoch));
        let (server, tablet) = (self.index, request.tablet);
        let reply = match lease {
            Some(epoch) => {
                env.observe(&Observation::LeaseHeld { tablet, server, epoch });
                Reply::Row { version, at }
            }
            None => Reply::Answer(Answer::Refused(Refusal::NoLease)),
        };
        let response = Response {
            op: request.op,
            tablet: request.tablet,
            epoch: lease,
            time_ms: self.time_ms(env),
            reply,
        };
        env.send(self.address(), Address::Client(request.client), Message::Response(response));
    }

    fn respond(&mut self, env: &mut Env, request: &Request, reply: Reply) {
        let copy = self.run.as_ref().and_then(|run| run.copies.get(&request.tablet));
        let epoch = copy.and_then(|copy| copy.core.leading());
        let response =
            Response { op: request.op, tablet: request.tablet, epoch, time_ms: self.time_ms(env), reply };
        if request.client < env.profile.clients {
            env.send(self.address(), Address::Client(request.client), Message::Response(response));
        } else {
            self.own_answered(env, response);
        }
    }
}

impl Copy {
    /// No entry after `end` has a version of `span` at or below this (x12).
    pub(super) fn closed_at(&self, end: LogEnd, span: &KeyRange) -> Hlc {
        self.prepared.oldest(span, end.pos.seq).map_or(end.ts, |oldest| oldest.min(end.ts))
    }
}

/// How long a request takes from its evidence to the sequencer.
pub(super) fn task_delay_us(env: &mut Env) -> u64 {
    let span = if env.rng.chance(env.profile.slow_task_pm) { env.profile.slow_task_us } else { (1, 200) };
    env.rng.between(span)
}

/// What became of a session's write, as far as a copy knows that is closed up to an entry.
fn fate_here(env: &Env, copy: &Copy, session: &Session, end: LogEnd) -> Fate {
    let oracle = &env.watch.oracle;
    let lineage = oracle.history(session.tablet).lineage;
    let written = Written { lineage, pos: session.pos, ts: session.ts };
    // A leader waits for a barrier, and judges no session.
    let known = Known { end, epochs: copy.core.epochs(), leads: false };
    oracle.history(copy.core.id()).fate(written, &known)
}
