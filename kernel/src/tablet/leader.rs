//! A copy that leads one epoch: its start, what it waits for, and its end.

use super::pending::{PendingWrites, Window};
use super::progress::Progress;
use super::quorum::Quorum;
use super::replicate::Peer;
use super::safe::SafePoints;
use super::seal::{Commit, Sealing};
use super::transactions::Transactions;
use super::{
    Answer, ApplyWhen, Appointment, Context, Effect, Membership, Proposal, Refusal, Tablet, WriteRequest,
};
use crate::entry::{Entry, Payload};
use crate::ids::{Epoch, Pos, ReplicaId, RequestId, Seq, Tick};
use crate::lease::LeaseConditions;
use crate::limits::{
    CHILD_PROBE_RETRY_MS, LARGE_ENTRY_BYTES, LEASE_HEARTBEAT_MS, PROBE_RETRY_MS_MIN,
    SURVIVORS_LOOKED_AT_EVERY_MS,
};
use crate::mutated;
use crate::op::{AckLevel, Committed};
use crate::sequence::Recent;
use std::collections::{BTreeMap, BTreeSet};

/// What a client waits for.
#[derive(Clone, Debug)]
pub(super) enum Wait {
    /// A write at its level.
    Level(Committed),
    /// An older write of the same token, or a question for it: Q decides (m37).
    Decided(Answer),
    /// Everything up to a position in the store but for pending writes, then this.
    Rows(Answer),
    /// This answer, once everything up to a position is in the store or reverted.
    Settled(Answer),
    /// The same, once that position is also safe and has reached a level.
    Stable(AckLevel, Answer),
}

#[derive(Clone, Debug)]
pub(super) struct Waiter {
    pub request: RequestId,
    pub wait: Wait,
    pub deadline: Tick,
}

/// Leadership on its way to another copy.
#[derive(Clone, Copy, Debug)]
pub(super) struct Transfer {
    pub to: ReplicaId,
    pub until: Tick,
}

/// A copy that leads one epoch.
#[derive(Debug)]
pub(super) struct Leader {
    pub epoch: Epoch,
    /// Position of its EpochStart.
    pub start: Seq,
    /// Its last write or revert; 0 for none.
    pub last_write: Seq,
    pub serving: bool,
    pub progress: Progress,
    /// The highest Q that was sent to a copy or that made a write visible.
    pub published: Pos,
    /// Every Q that was published and that copies may not have been told.
    pub untold: SafePoints,
    /// A reader of a copy, a split or the start of the epoch waits until copies know a Q that reaches this
    /// entry.
    pub q_wanted: Seq,
    /// Until then readers of copies are expected, who do not want to wait for a Q.
    pub copies_read_until: Tick,
    /// The last large entry: copies hold it in memory until they know a Q that reaches it.
    pub large: Seq,
    /// Highest index that was acknowledged above `leader` (A).
    pub acked: Seq,
    /// While fewer than D in-sync copies keep their data: what all of them had when that was last
    /// looked at.
    pub held_by_survivors: Seq,
    survivors_looked_at: Tick,
    /// Every entry up to here that was to be applied when durable is in the store.
    pub rows: Seq,
    pub pending: PendingWrites,
    pub window: Option<Window>,
    /// Writes that wait for a pending one of the same row.
    pub parked: Vec<WriteRequest>,
    pub transactions: Transactions,
    /// Who waits for rows only: the leader's own disk decides.
    pub fast: BTreeMap<Seq, Vec<Waiter>>,
    /// Who waits for Q or for copies.
    pub slow: BTreeMap<Seq, Vec<Waiter>>,
    /// No deadline of a waiter is earlier.
    pub earliest: Option<Tick>,
    /// Boxed, because a map keeps places for eleven even if it has two.
    pub peers: BTreeMap<ReplicaId, Box<Peer>>,
    /// The change of the in-sync set under way, and when to ask again.
    pub proposal: Option<(Proposal, Tick)>,
    /// What the metadata says about D; `progress` has the D that this leader waits for.
    pub quorum: Quorum,
    /// The end of the log when this leader last began to wait for a higher D.
    pub raised_at: Seq,
    /// When to check again whether enough copies answer for a higher D.
    pub raise_look: Option<Tick>,
    /// A copy that is to leave the set, for good.
    pub leaving: Option<ReplicaId>,
    pub transfer: Option<Transfer>,
    /// The tablet is to be sealed once no write waits for copies.
    pub sealing: Option<Sealing>,
    /// The commit that was asked for and of which nothing is known (m24).
    pub commit: Option<Commit>,
    /// The copies of every commit that was asked for since the seal.
    pub named: BTreeSet<BTreeSet<ReplicaId>>,
    /// When so many copies were ready that a commit is possible.
    pub ready_since: Option<Tick>,
    /// No commit is asked for before.
    pub commit_after: Tick,
    /// What readers were last told of the lease.
    pub conditions: LeaseConditions,
    /// When to look again for requests that wait only for the lease.
    pub lease_look: Option<Tick>,
    /// Nothing but the lease keeps the epoch from being served: when to look again.
    pub serve_look: Option<Tick>,
    /// When the epoch began here.
    pub began: Tick,
    /// When some copy last acknowledged something new.
    pub progressed_at: Tick,
    /// Bytes appended in this epoch, for telling how far a copy is behind.
    pub bytes: u64,
}

/// How long after the start of an epoch a copy counts as live without having promised: two
/// rounds of promises.
const UNHEARD_MS: u64 = 2 * LEASE_HEARTBEAT_MS;

/// How soon to look whether the lease is back.
const LEASE_LOOK_MS: u64 = 20;

impl Leader {
    pub(super) fn epoch(&self) -> Epoch {
        self.epoch
    }

    pub(super) fn is_serving(&self) -> bool {
        self.serving
    }

    pub(super) fn published(&self) -> Pos {
        self.published
    }

    pub(super) fn next_deadline(&self) -> Option<Tick> {
        let parked = self.parked.iter().map(|write| write.deadline).min();
        let peers = self.peers.iter().filter_map(|(id, peer)| self.peer_deadline(*id, peer)).min();
        let proposal = self.proposal.as_ref().map(|(_, again)| *again);
        let transfer = self.transfer.map(|transfer| transfer.until);
        let pending = self.pending.next_deadline();
        let (lease, serve, seal) = (self.lease_look, self.serve_look, self.seal_deadline());
        let own =
            [self.earliest, parked, peers, proposal, transfer, pending, lease, serve, seal, self.raise_look];
        own.into_iter().flatten().chain(self.transactions.timer).min()
    }

    /// Whether copies that can be reached suffice for `level`.
    pub(super) fn can_reach(&self, context: Context<'_>, level: AckLevel) -> bool {
        self.progress.can_reach(level, |replica| self.is_live(context, replica))
    }

    /// A copy that has had no time yet to be heard from in this epoch counts as live.
    pub(super) fn is_live(&self, context: Context<'_>, replica: ReplicaId) -> bool {
        let is_new = context.now.ms_since(self.began) < UNHEARD_MS;
        let run = self.peers.get(&replica).and_then(|peer| peer.attached);
        is_new || run.is_some_and(|run| context.promises.counted_until(run) > context.now)
    }

    /// Counts an entry that copies have to receive.
    pub(super) fn count_bytes(&mut self, entry: &Entry) {
        let bytes = entry.bytes();
        self.bytes += bytes as u64;
        if bytes > LARGE_ENTRY_BYTES {
            self.large = entry.seq();
        }
    }

    pub(super) fn holds_lease(&self, context: Context<'_>) -> bool {
        self.conditions.hold(context.now, context.promises)
    }

    pub(super) fn wait(&mut self, seq: Seq, waiter: Waiter) {
        let deadline = waiter.deadline;
        self.earliest = Some(self.earliest.map_or(deadline, |earliest| earliest.min(deadline)));
        let is_fast = match &waiter.wait {
            Wait::Level(committed) => committed.level == AckLevel::Leader,
            Wait::Rows(_) => true,
            Wait::Decided(_) | Wait::Settled(_) | Wait::Stable(..) => false,
        };
        let waiting = if is_fast { &mut self.fast } else { &mut self.slow };
        // An entry seldom has a second waiter.
        waiting.entry(seq).or_insert_with(|| Vec::with_capacity(1)).push(waiter);
    }

    /// Takes out the requests that no longer wait.
    fn take_ready(&mut self, context: Context<'_>, applied: Seq) -> Vec<(RequestId, Answer)> {
        let mut ready = Vec::new();
        self.take_fast(context, &mut ready);
        let upto = self.published.seq.max(applied);
        if self.slow.first_key_value().is_some_and(|(seq, _)| *seq <= upto) {
            let later = self.slow.split_off(&upto.next());
            let reached = std::mem::replace(&mut self.slow, later);
            for (seq, waiters) in reached {
                let (done, open): (Vec<_>, Vec<_>) =
                    waiters.into_iter().partition(|waiter| self.is_done(seq, &waiter.wait, applied));
                ready.extend(done.into_iter().map(|waiter| (waiter.request, self.answer(seq, waiter.wait))));
                if !open.is_empty() {
                    self.slow.insert(seq, open);
                }
            }
        }
        if self.fast.is_empty() && self.slow.is_empty() {
            self.earliest = None;
        }
        ready
    }

    /// The leader checks the lease after the work, before the answer.
    fn take_fast(&mut self, context: Context<'_>, ready: &mut Vec<(RequestId, Answer)>) {
        self.lease_look = None;
        let is_due = |(seq, _): (&Seq, _)| *seq <= self.rows;
        if !self.fast.first_key_value().is_some_and(is_due) {
            return;
        }
        if !self.holds_lease(context) && !mutated!(LeaseUncheckedAtAck) {
            self.lease_look = Some(context.now.plus_ms(LEASE_LOOK_MS));
            return;
        }
        let later = self.fast.split_off(&self.rows.next());
        let due = std::mem::replace(&mut self.fast, later);
        let answers = due.into_values().flatten().map(|waiter| (waiter.request, waiter.wait.into_answer()));
        ready.extend(answers);
    }

    pub(super) fn is_done(&mut self, seq: Seq, wait: &Wait, applied: Seq) -> bool {
        let is_visible = self.rows >= seq && (!self.pending.is_hidden(seq) || mutated!(PendingShown));
        match wait {
            Wait::Level(committed) => {
                let done = is_visible && self.progress.reached(committed.level, seq);
                if done {
                    self.acked = self.acked.max(seq);
                }
                done
            }
            Wait::Decided(Answer::Committed(_)) => is_visible && seq <= self.published.seq,
            Wait::Decided(_) => seq <= self.published.seq,
            Wait::Rows(_) => self.rows >= seq,
            Wait::Settled(_) => applied >= seq,
            Wait::Stable(level, _) => {
                seq <= applied.min(self.published.seq) && self.progress.reached(*level, seq)
            }
        }
    }

    /// What to say to a waiter for `seq`. Q decides that a write stands, and says of its level
    /// only that D copies have it.
    fn answer(&self, seq: Seq, wait: Wait) -> Answer {
        match wait {
            Wait::Decided(Answer::Committed(committed)) if !self.progress.reached(committed.level, seq) => {
                // Q may have passed it before this leader began to wait for a higher D.
                Answer::Committed(Committed { level: AckLevel::Copies(self.quorum.min_in_sync), ..committed })
            }
            wait => wait.into_answer(),
        }
    }

    fn take_expired(&mut self, now: Tick) -> Vec<RequestId> {
        if self.earliest.is_none_or(|earliest| now < earliest) {
            return Vec::new();
        }
        let mut expired = Vec::new();
        for waiting in [&mut self.fast, &mut self.slow] {
            for waiters in waiting.values_mut() {
                expired.extend(waiters.extract_if(.., |w| w.deadline <= now).map(|w| w.request));
            }
            waiting.retain(|_, waiters| !waiters.is_empty());
        }
        let left = self.fast.values().chain(self.slow.values()).flatten();
        self.earliest = left.map(|waiter| waiter.deadline).min();
        expired
    }

    /// Whether a member of the in-sync set has lost its data. It answers no fence (m16), so no election
    /// relies on it.
    pub(super) fn is_lost(&self, replica: ReplicaId) -> bool {
        replica != self.progress.own() && !self.peers.contains_key(&replica)
    }

    /// The position that every in-sync copy has durably, of those that keep their data.
    pub(super) fn held_by_all(&self) -> Pos {
        let held = |replica: &ReplicaId| (!self.is_lost(*replica)).then(|| self.progress.of(*replica));
        self.progress.in_sync().iter().filter_map(held).min().unwrap_or(Pos::ZERO)
    }

    /// Whether no set that may be in force has D members that keep their data.
    pub(super) fn is_below_min(&self) -> bool {
        let live = self.progress.in_sync().iter().filter(|id| !self.is_lost(**id)).count();
        live + self.progress.coming() < self.progress.min_in_sync()
    }

    /// The in-sync copy that has everything, if there is one.
    fn successor(&self, end: Pos) -> Option<ReplicaId> {
        let members = self.progress.in_sync().iter().copied();
        members.filter(|replica| self.may_succeed(*replica)).find(|replica| self.progress.of(*replica) == end)
    }

    /// Whether another copy may be named as the next leader: one that holds its data, and the same as others.
    fn may_succeed(&self, replica: ReplicaId) -> bool {
        let is_member = self.progress.in_sync().contains(&replica);
        is_member && self.peers.get(&replica).is_some_and(|peer| !peer.is_distrusted)
    }
}

impl Wait {
    pub(super) fn into_answer(self) -> Answer {
        match self {
            Self::Level(committed) => Answer::Committed(committed),
            Self::Decided(answer) | Self::Rows(answer) | Self::Settled(answer) | Self::Stable(_, answer) => {
                answer
            }
        }
    }
}

impl Tablet {
    pub(super) fn appoint(
        &mut self,
        context: Context<'_>,
        appointment: Appointment,
        effects: &mut Vec<Effect>,
    ) {
        let own_run = appointment.incarnation == self.incarnation || mutated!(AnyIncarnationLeads);
        let mine = appointment.replica == self.replica && own_run;
        if !mine || self.is_stale(appointment.epoch) {
            return;
        }
        self.step_down(effects);
        self.following = None;
        self.promise(appointment.epoch, effects);
        self.appointment = Some(appointment);
        self.proceed(context, effects);
    }

    /// Whether `epoch` must not begin here: a later one is promised, even if that promise is
    /// still on its way to the registry (m5, m32), or it began already, in this process or,
    /// as the log says, in an earlier one (m7).
    fn is_stale(&self, epoch: Epoch) -> bool {
        let promising = self.promising.filter(|_| !mutated!(PromiseInFlightIgnored)).unwrap_or_default();
        (epoch < self.promised.max(promising) && !mutated!(LowerEpochAccepted))
            || epoch <= self.led.max(self.log.end().pos.epoch)
    }

    /// Begins the epoch once the promise is durable and the whole old tail is applied.
    pub(super) fn proceed_appointment(&mut self, context: Context<'_>, effects: &mut Vec<Effect>) {
        let is_promised =
            self.appointment.as_ref().is_some_and(|appointment| appointment.epoch <= self.promised);
        if !is_promised || self.cutting.is_some() || !self.log.is_durable() {
            self.serve_when_started(context, effects);
            return;
        }
        let end = self.log.durable().pos.seq;
        if self.applied < end {
            self.apply_upto(end, effects);
        } else if self.settling.is_none()
            && self.immediate.is_empty()
            && let Some(appointment) = self.appointment.take()
        {
            self.start_epoch(context, appointment, effects);
        }
    }

    fn start_epoch(&mut self, context: Context<'_>, appointment: Appointment, effects: &mut Vec<Effect>) {
        let Appointment { epoch, membership, unclean, ts, .. } = appointment;
        if epoch != self.promised && !mutated!(LowerEpochAccepted) {
            return; // promised to a later epoch meanwhile
        }
        let payload = Payload::EpochStart { replica: self.replica, incarnation: self.incarnation };
        let end = self.log.end();
        // A sole copy that continues its epoch has its EpochStart already (`resume.rs`).
        let entry = (end.pos.epoch != epoch).then(|| self.next_entry(epoch, ts.max(end.ts.next()), payload));
        let Membership { version, in_sync, members, leaving, quorum } = membership;
        self.led = epoch;
        self.following = None;
        self.attached = None;
        self.recent = Recent::new(self.applied);
        let (own, pending) = (self.replica, self.take_left_pending());
        let peers = members.into_iter().filter(|(replica, _)| *replica != own);
        // Beside a child that begins here the others begin at the same time.
        let is_new = end == self.base && end.pos.seq > Seq(0);
        let pause_ms = if is_new { CHILD_PROBE_RETRY_MS } else { PROBE_RETRY_MS_MIN };
        let peer = |(replica, server)| {
            let peer = Peer::probed_every(server, context.now, pause_ms);
            (replica, Box::new(peer))
        };
        self.leader = Some(Box::new(Leader {
            epoch,
            start: entry.as_ref().map_or(end.pos.seq, |entry| entry.seq()),
            last_write: Seq(0),
            serving: false,
            progress: Progress::new(epoch, own, in_sync, version, quorum.min_in_sync),
            published: Pos::ZERO,
            untold: SafePoints::default(),
            q_wanted: Seq(0),
            copies_read_until: Tick(0),
            large: Seq(0),
            acked: Seq(0),
            held_by_survivors: Seq(0),
            survivors_looked_at: Tick(0),
            rows: self.applied,
            pending,
            window: None,
            parked: Vec::new(),
            transactions: Transactions::default(),
            fast: BTreeMap::new(),
            slow: BTreeMap::new(),
            earliest: None,
            peers: peers.map(peer).collect(),
            proposal: None,
            quorum,
            raised_at: Seq(0),
            raise_look: None,
            leaving,
            transfer: None,
            sealing: None,
            commit: None,
            named: BTreeSet::new(),
            ready_since: None,
            commit_after: Tick(0),
            conditions: LeaseConditions::default(),
            lease_look: None,
            serve_look: None,
            began: context.now,
            progressed_at: context.now,
            bytes: 0,
        }));
        self.inherit_transactions(context.now, unclean);
        if mutated!(QCountsOlderEpochs) {
            self.count_own_replica(self.log.durable().pos);
        }
        match entry {
            Some(entry) => self.append_immediate(entry, effects),
            None => self.count_own_replica(end.pos),
        }
        self.tell_lease_conditions(effects);
        self.probe_all(effects);
    }

    /// Default reads start when Q has reached EpochStart and it is applied. A leader whose
    /// in-sync set is below D (a degraded table) has no Q and serves alone. Clients may write as soon as they
    /// hear that the tablet serves, so the leader waits for its lease as well.
    fn serve_when_started(&mut self, context: Context<'_>, effects: &mut Vec<Effect>) {
        let durable = self.log.durable().pos.seq;
        let Some(leader) = &mut self.leader else { return };
        let is_alone = leader.progress.in_sync().len() < leader.progress.min_in_sync();
        let is_safe = leader.published.seq >= leader.start || (is_alone && durable >= leader.start);
        if leader.serving || leader.rows < leader.start || !is_safe {
            return;
        }
        if leader.holds_lease(context) {
            leader.serving = true;
            leader.serve_look = None;
            effects.push(Effect::Serve { epoch: leader.epoch });
        } else {
            leader.serve_look = Some(context.now.plus_ms(LEASE_LOOK_MS));
        }
    }

    /// Publishes Q: every entry at or below it is final, here and on every copy that hears of it.
    pub(super) fn publish(&mut self, context: Context<'_>, effects: &mut Vec<Effect>) {
        let Some(leader) = &mut self.leader else { return };
        let Some(mut q) = leader.progress.q() else { return };
        if let Some(window) = leader.window {
            match self.log.pos_at(window.limit(q.seq)) {
                Some(limited) => q = limited,
                None => return,
            }
        }
        if q > leader.published && (q.epoch == leader.epoch || mutated!(QCountsOlderEpochs)) {
            leader.note_published(q);
            self.safe = self.safe.max(q.seq);
            self.safe_points.note(q.seq);
            self.serve_when_started(context, effects);
            self.review_membership(context, effects);
        }
    }

    /// With fewer than D copies that keep their data, the leader publishes no Q. But no write is lost that
    /// all of these copies have: no other copy can be elected, and a copy that joins must have it. Without
    /// this rule no copy could be built, and log and old versions would grow while copies are missing.
    pub(super) fn note_held_by_survivors(&mut self, now: Tick) {
        let Some(leader) = &mut self.leader else { return };
        let is_due = leader.held_by_survivors < leader.start
            || now.ms_since(leader.survivors_looked_at) >= SURVIVORS_LOOKED_AT_EVERY_MS;
        if !is_due || !leader.is_below_min() {
            return;
        }
        let decided = leader.pending.first().map_or(Seq(u64::MAX), |first| Seq(first.0.saturating_sub(1)));
        let held = leader.held_by_all().seq.min(leader.rows).min(decided);
        let held = leader.window.map_or(held, |window| window.limit(held));
        if held >= leader.start && held > leader.held_by_survivors {
            (leader.held_by_survivors, leader.survivors_looked_at) = (held, now);
        }
    }

    /// Answers everyone whose condition has come true.
    pub(super) fn answer_waiting(&mut self, context: Context<'_>, effects: &mut Vec<Effect>) {
        let applied = self.applied;
        let Some(leader) = &mut self.leader else { return };
        for (request, answer) in leader.take_ready(context, applied) {
            if let Answer::Committed(committed) = &answer
                && let Some(held) = leader.transactions.home.held_at(committed.ts)
            {
                held.push((request, answer));
            } else {
                effects.push(Effect::Reply { request, answer });
            }
        }
    }

    pub(super) fn expire(&mut self, context: Context<'_>, effects: &mut Vec<Effect>) {
        self.revert_failed(context, effects);
        let Some(leader) = &mut self.leader else { return };
        for request in leader.take_expired(context.now) {
            effects.push(Effect::Reply { request, answer: Answer::Unknown });
        }
        let is_late = |write: &mut WriteRequest| write.deadline <= context.now;
        for write in leader.parked.extract_if(.., is_late) {
            let answer = Answer::Refused(Refusal::WaitTimedOut);
            effects.push(Effect::Reply { request: write.request, answer });
        }
        if leader.transfer.is_some_and(|transfer| transfer.until <= context.now) {
            leader.transfer = None;
        }
    }

    /// Takes no more writes and hands over once the successor has everything.
    pub(super) fn transfer(&mut self, epoch: Epoch, to: ReplicaId, until: Tick, effects: &mut Vec<Effect>) {
        let Some(leader) = self.leader.as_mut().filter(|leader| leader.epoch == epoch) else { return };
        if !leader.may_succeed(to) {
            return;
        }
        leader.transfer = Some(Transfer { to, until });
        for write in std::mem::take(&mut leader.parked) {
            let answer = Answer::Refused(Refusal::Transferring);
            effects.push(Effect::Reply { request: write.request, answer });
        }
        if self.locks().is_some_and(|locks| !locks.is_empty()) {
            self.append_handover(effects);
        }
        // An idle tablet is handed over at once: nothing else would come by.
        self.proceed_transfer(effects);
    }

    pub(super) fn proceed_transfer(&mut self, effects: &mut Vec<Effect>) {
        let end = self.log.end().pos;
        let Some(leader) = &self.leader else { return };
        let Some(transfer) = leader.transfer else { return };
        let is_quiet = leader.fast.is_empty() && leader.slow.is_empty() && self.log.is_durable();
        if is_quiet && leader.progress.of(transfer.to) == end {
            self.end_epoch(Some(transfer.to), effects);
        }
    }

    /// Gives up the epoch for good, and answers waiting requests that their outcome is unknown.
    pub(super) fn step_down(&mut self, effects: &mut Vec<Effect>) {
        self.appointment = None;
        let end = self.log.end().pos;
        let successor = self.leader.as_ref().and_then(|leader| leader.successor(end));
        self.end_epoch(successor, effects);
    }

    fn end_epoch(&mut self, successor: Option<ReplicaId>, effects: &mut Vec<Effect>) {
        let Some(leader) = self.leader.take().map(|leader| *leader) else { return };
        self.recent = Recent::new(self.applied);
        effects.push(Effect::StopServing { epoch: leader.epoch, successor });
        for waiter in leader.fast.into_values().chain(leader.slow.into_values()).flatten() {
            let answer = match waiter.wait {
                Wait::Rows(_) | Wait::Settled(_) | Wait::Stable(..) => Answer::Refused(Refusal::NotLeader),
                Wait::Level(_) | Wait::Decided(_) => Answer::Unknown,
            };
            effects.push(Effect::Reply { request: waiter.request, answer });
        }
        for write in leader.parked {
            let answer = Answer::Refused(Refusal::NotLeader);
            effects.push(Effect::Reply { request: write.request, answer });
        }
        leader.transactions.end(effects);
        self.leave_pending(leader.pending);
    }

    /// With the seeded bug of m12 a later epoch of this process reverts the pending writes of this one.
    fn leave_pending(&mut self, pending: PendingWrites) {
        if mutated!(OlderEpochReverted) {
            self.left_pending = pending;
        }
    }

    fn take_left_pending(&mut self) -> PendingWrites {
        std::mem::take(&mut self.left_pending)
    }

    /// Appends an entry whose rows, if any, go into the store when it is durable.
    pub(super) fn append_immediate(&mut self, entry: Entry, effects: &mut Vec<Effect>) {
        self.immediate.push_back(entry.seq());
        self.append(entry, ApplyWhen::Durable, effects);
    }
}
