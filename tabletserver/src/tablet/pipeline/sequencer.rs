//! The sequencer: owns the tablet cores and feeds them. `effects.rs` carries out their effects, and `handle.rs`
//! says on which thread.
//!
//! A round takes inputs, steps the cores, sends the messages that gathered for other servers (`Input::Flush`), and
//! only then gives the group to the log: entries are on their way to other copies before the sync here begins. A
//! round of the sequencer's own thread takes all waiting inputs and looks at the time. That of a courier takes the
//! input that the courier brings.

use super::answers::Answers;
use super::apply::Order;
use super::cut::Work;
use super::deadlines::Deadlines;
use super::departures::{Departures, SentNotes};
use super::early_probes::EarlyProbes;
use super::handle::{Gathering, Rounds};
use super::lane::{Lane, Lanes, Offer};
use super::leaving::LeavingCopies;
use super::limits::GATHERS_FROM_REQUESTS;
use super::messages::{
    Appointed, Ask, Control, Fenced, Heir, Outward, PeerMessages, Reply, Request, Requests, Staging,
};
use super::orders::Orders;
use super::packs::Packs;
use super::quota::Quota;
use super::slot::{SharedLeases, Slot};
use super::tokens::{TokenBudget, TokenUse};
use super::transactions::{Outbox, Survey, is_surveyed};
use crate::host::id_map::{IdMap, IdSet};
use crate::limits;
use crate::storage::clock::Clock;
use crate::tablet::leases::Leases;
use crate::tablet::peers::Peers;
use crate::tablet::tablets::TabletHandle;
use crossbeam::channel::{Receiver, Sender};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{Epoch, ReplicaId, RequestId, Seq, ServerId, TabletId, Tick};
use ebla_kernel::limits::SEAL_CONTACT_MS;
use ebla_kernel::meta::TableKind;
use ebla_kernel::tablet::{
    Answer, Appointment, Effect, FenceAnswer, Input, PeerInput, PeerMessage, Proposal, Refusal,
    SuccessionProposal, Tablet,
};
use ebla_kernel::transaction::Notice;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use tracing::error;

/// The parts of a new sequencer.
pub struct SequencerParts {
    /// Requests of clients.
    pub requests: Receiver<Requests>,
    /// Everything else that comes in.
    pub control: Receiver<Control>,
    /// What has left for other servers.
    pub sent: SentNotes,
    /// Where groups of tablets on disk go.
    pub log: Sender<Offer>,
    /// Where groups of tablets in memory go: they never wait for a disk.
    pub memory_log: Sender<Offer>,
    /// Where orders to the apply thread go.
    pub orders: Sender<Order>,
    /// Where questions to the log go.
    pub cuts: Sender<Work>,
    /// Where news for the rest of the server go.
    pub outward: mpsc::UnboundedSender<Outward>,
    /// Where notices of transactions go.
    pub outbox: Arc<Outbox>,
    /// Timestamps.
    pub clock: Arc<Clock>,
    /// Promises between servers.
    pub leases: Arc<Leases>,
    /// The ways to other servers.
    pub peers: Arc<Peers>,
    /// Its part of the server's bytes of write tokens.
    pub tokens: Quota,
    /// Bytes of a group past which it takes no more requests.
    pub group_bytes_max: usize,
}

/// The sequencer.
pub struct Sequencer {
    requests: Receiver<Requests>,
    control: Receiver<Control>,
    sent: SentNotes,
    /// What gathers for the logs.
    pub(super) lanes: Lanes,
    pub(super) packs: Packs,
    pub(super) orders: Orders,
    pub(super) cuts: Sender<Work>,
    outward: mpsc::UnboundedSender<Outward>,
    pub(super) outbox: Arc<Outbox>,
    pub(super) clock: Arc<Clock>,
    pub(super) leases: Arc<Leases>,
    pub(super) peers: Arc<Peers>,
    group_bytes_max: usize,
    pub(super) slots: IdMap<TabletId, Slot>,
    pub(super) lease_conditions: SharedLeases,
    pub(super) waiting: IdMap<RequestId, Reply>,
    /// Those that have not left yet.
    pub(super) answers: Answers,
    next_request: RequestId,
    /// The latest timestamp of a write, by the clock: it has issued that or a later one.
    pub(super) issued: Hlc,
    /// Groups that are on their way and not applied yet.
    in_flight: usize,
    leaving: LeavingCopies,
    deadlines: Deadlines,
    /// When its thread wakes up at the latest.
    rests_until: Tick,
    tokens: TokenBudget,
    /// Told when every request is answered and every epoch given up.
    finishing: Option<oneshot::Sender<()>>,
    stopped: bool,
    /// Its thread has left requests in the channel.
    is_behind: bool,
    effects: Vec<Effect>,
    /// Tablets that were stepped in this round.
    touched: Vec<TabletId>,
    /// Tablets that keep entries in memory for other copies.
    pub(super) with_tails: IdSet<TabletId>,
    tails_swept: Tick,
    /// Tablets that may lead transactions.
    pub(super) with_transactions: IdSet<TabletId>,
    /// Until then so many tablets are written that copies hear of safe entries with the next ones.
    crowded_until: Tick,
    /// Questions for copies that may be about to come.
    early_probes: EarlyProbes,
    /// What is for other servers.
    pub(super) departures: Departures,
    /// Streams for which there was no way.
    pub(super) unsent: Vec<(TabletId, ReplicaId)>,
    pub(super) promises: Vec<(TabletId, Epoch)>,
    pub(super) fence_answers: Vec<(TabletId, ReplicaId, FenceAnswer)>,
    pub(super) proposals: Vec<(TabletId, Proposal)>,
    pub(super) stagings: Vec<Staging>,
    pub(super) commits: Vec<(TabletId, SuccessionProposal)>,
    pub(super) serving_changed: bool,
}

impl Sequencer {
    /// A sequencer of no tablets. It uses the current runtime, if there is one.
    #[must_use]
    pub fn new(parts: SequencerParts) -> Self {
        let SequencerParts {
            requests,
            control,
            sent,
            log,
            memory_log,
            orders,
            cuts,
            outward,
            outbox,
            clock,
            leases,
            peers,
            tokens,
            group_bytes_max,
        } = parts;
        let leaving = LeavingCopies::new(orders.clone());
        Self {
            requests,
            control,
            sent,
            lanes: Lanes {
                disk: Lane::new(log, group_bytes_max),
                memory: Lane::new(memory_log, group_bytes_max),
            },
            packs: Packs::default(),
            orders: Orders::new(orders),
            cuts,
            outward,
            outbox,
            clock,
            leases,
            peers,
            group_bytes_max,
            slots: IdMap::default(),
            lease_conditions: SharedLeases::default(),
            waiting: IdMap::default(),
            answers: Answers::new(Handle::try_current().ok()),
            next_request: RequestId(0),
            issued: Hlc::MIN,
            in_flight: 0,
            leaving,
            deadlines: Deadlines::default(),
            rests_until: Tick(0),
            tokens: TokenBudget::new(tokens),
            finishing: None,
            stopped: false,
            is_behind: false,
            effects: Vec::new(),
            touched: Vec::new(),
            with_tails: IdSet::default(),
            tails_swept: Tick(0),
            with_transactions: IdSet::default(),
            crowded_until: Tick(0),
            early_probes: EarlyProbes::default(),
            departures: Departures::default(),
            unsent: Vec::new(),
            promises: Vec::new(),
            fence_answers: Vec::new(),
            proposals: Vec::new(),
            stagings: Vec::new(),
            commits: Vec::new(),
            serving_changed: false,
        }
    }

    fn round_with(&mut self, take_inputs: impl FnOnce(&mut Self)) {
        // First, because what copies say now came later.
        self.note_sent();
        take_inputs(self);
        self.step_gathered();
        self.note_sent();
        self.flush();
        self.pass_orders_on();
        self.hand_on();
        self.finish_if_idle();
        self.answers.leave();
        self.send_outward();
        self.tokens.publish();
    }

    /// Takes what is waiting, up to a full group.
    fn take_waiting(&mut self) {
        let mut taken = 0;
        while taken < limits::SEQUENCER_TAKE_MAX {
            if let Ok(control) = self.control.try_recv() {
                taken += 1;
                self.control(control);
                continue;
            }
            if !self.takes_requests() {
                break;
            }
            let Ok(requests) = self.requests.try_recv() else { break };
            taken += requests.all.len();
            self.all_of(requests);
        }
        self.is_behind = !self.requests.is_empty();
    }

    /// Takes the requests that have gathered, as far as a courier may.
    fn take_gathered(&mut self) {
        let mut steps = 0_usize;
        while !self.lanes.disk.is_syncing()
            && !self.is_behind
            && steps < limits::COURIER_STEPS_MAX
            && !self.requests.is_empty()
            && self.takes_requests_at_once()
            && let Ok(requests) = self.requests.try_recv()
        {
            steps = steps.saturating_add(requests.steps());
            self.all_of(requests);
        }
    }

    /// Takes in up to where entries have left for copies. More of them may leave then; whatever else waits
    /// for it leaves with the acknowledgement.
    fn note_sent(&mut self) {
        let now = self.clock.tick();
        for (id, to, upto) in self.sent.take() {
            let input = Input::Sent { to, upto };
            if self.slots.get(&id).is_some_and(|slot| slot.tablet.end().pos.seq > upto) {
                self.step(id, input);
            } else {
                self.step_quietly(now, id, input);
            }
        }
    }

    fn takes_requests(&self) -> bool {
        self.lanes.disk.bytes() + self.lanes.memory.bytes() + self.packs.bytes() < self.group_bytes_max
            && self.waiting.len() < limits::REQUESTS_IN_FLIGHT_MAX
    }

    /// Whether something waits that a round would take.
    fn has_inputs(&self) -> bool {
        let are_due = self.is_behind || !self.lanes.disk.is_busy();
        !self.control.is_empty() || are_due && !self.requests.is_empty() && self.takes_requests()
    }

    fn hand_on(&mut self) {
        assert!(self.departures.is_empty(), "entries leave for other copies before the sync here begins");
        for lane in [&mut self.lanes.memory, &mut self.lanes.disk] {
            self.in_flight += usize::from(lane.hand_on());
        }
    }

    /// Notes that groups are applied, held or refused.
    fn end_groups(&mut self, count: usize) {
        self.in_flight = self.in_flight.checked_sub(count).expect("each group ends once");
    }

    fn control(&mut self, control: Control) {
        // The gathered writes came earlier, and this input may remove their tablet.
        self.step_gathered();
        match control {
            Control::Stop => self.stopped = true,
            Control::Install(tablet, handle) => self.install(tablet, handle),
            Control::Remove(tablet, done) => self.remove(tablet, done),
            Control::Fence(fences) => self.fence(fences),
            Control::Appoint(appointed) => self.appoint(appointed),
            Control::Resume(copies) => {
                for (id, copy) in copies {
                    self.step(id, Input::Resume { safe: copy.safe, sole: copy.sole });
                    self.slots.entry(id).and_modify(|slot| slot.note_closed(copy.closed));
                }
            }
            Control::Registered(incarnation) => self.all(|| Input::Registered { incarnation }),
            Control::ProposalsRefused(refused) => {
                let refused = refused.into_iter().map(|(id, epoch, version)| (id, (epoch, version)));
                self.each(refused, |(epoch, version)| Input::ProposalRefused { epoch, version });
            }
            Control::Transfer(transfers) => {
                let until = self.clock.tick().plus_ms(limits::TRANSFER_PATIENCE_MS);
                let transfers = transfers.into_iter().map(|(id, epoch, to)| (id, (epoch, to)));
                self.each(transfers, |(epoch, to)| Input::Transfer { epoch, to, until });
            }
            Control::Seal(orders) => {
                // The order is the last word of the masters.
                let until = self.clock.tick().plus_ms(SEAL_CONTACT_MS);
                let orders = orders.into_iter().map(|(id, epoch, seal)| (id, (epoch, seal)));
                for (id, (epoch, seal)) in orders {
                    self.step(id, Input::Seal { epoch, seal, until });
                }
            }
            Control::Staged(staged) => self.each(staged, |attempt| Input::Staged { attempt }),
            Control::SplitRefused(refused) => {
                let refused = refused.into_iter().map(|(id, epoch, attempt)| (id, (epoch, attempt)));
                self.each(refused, |(epoch, attempt)| Input::SuccessionRefused { epoch, attempt });
            }
            Control::Retire(tablet, core) => self.retire(tablet, core),
            Control::PromisePersisted(promises) => {
                self.each(promises, |epoch| Input::PromisePersisted { epoch });
            }
            Control::Peers(messages) => self.peers_say(messages),
            Control::Connected(server) => self.all(|| Input::Connected { server }),
            Control::Silent(server) => self.all(|| Input::Silent { server }),
            Control::Superseded(epochs, done) => {
                self.each(epochs, |epoch| Input::Superseded { epoch });
                // The waiting task may have ended with its connection.
                let _ = done.send(());
            }
            // Each round looks at what has left.
            Control::MoreToSend => {}
            Control::StreamFailed(failed) => self.each(failed, |to| Input::StreamFailed { to }),
            Control::Purged(replicas) => self.each(replicas, |to| Input::Purged { to }),
            Control::Distrust(replicas) => self.each(replicas, |replica| Input::Distrust { replica }),
            Control::Tokens(tablet, upto, answer) => {
                // What is sealed is about to be retired: its successors are sent.
                let slot = self.slots.get(&tablet).filter(|slot| slot.tablet.sealed().is_none());
                let tokens = slot.map(|slot| slot.tablet.tokens_upto(upto));
                // The task that asked may have ended.
                let _ = answer.send(tokens);
            }
            Control::Notices(notices) => notices.into_iter().for_each(|(id, notice)| self.notice(id, notice)),
            Control::Survey(survey) => self.survey(survey),
            Control::Records(query) => query.answer(&mut self.slots),
            Control::CloseWanted(tablet, ts) => self.close_wanted(tablet, ts),
            Control::Persisted(kind, ends) => self.persisted(kind, ends),
            Control::Held(kind, ends) => {
                self.end_groups(1);
                self.leaving.passed(&ends);
                self.persisted(kind, ends);
            }
            Control::Applied { groups, ends } => {
                self.end_groups(groups);
                self.leaving.passed(&ends);
                self.each(ends, |upto| Input::Applied { upto });
            }
            Control::Settled(ends) => self.each(ends, |upto| Input::Settled { upto }),
            Control::Located(ends) => self.each(ends, |end| Input::Located { end }),
            Control::Truncated(ends) => {
                let ends = ends.into_iter().map(|(id, end, applied)| (id, (end, applied)));
                self.each(ends, |(end, applied)| Input::Truncated { end, applied });
            }
            Control::AppendFailed(kind, starts) => self.append_failed(kind, starts),
            Control::HandOver(done) => self.hand_over(done),
            Control::Finish(done) => self.finishing = Some(done),
        }
        // All answers of a group follow from one message, and so do all orders for its rows.
        self.answers.leave();
        self.pass_orders_on();
    }

    fn install(&mut self, tablet: Box<Tablet>, handle: Arc<TabletHandle>) {
        let id = tablet.id();
        if handle.base.pos.seq > Seq(0) {
            self.deadlines.hurry(self.clock.tick());
        }
        self.tokens.note(id, TokenUse::default(), TokenUse::of(&tablet));
        let slot = Slot::new(tablet, handle);
        let replica = slot.tablet.replica();
        self.slots.insert(id, slot);
        // Readers learn at once what of a child is safe already.
        self.step(id, Input::Tick);
        if let Some(probe) = self.early_probes.take(self.clock.tick(), (id, replica)) {
            self.peer_says(id, replica, probe);
        }
    }

    /// Gives a tablet up that others replace. The caller gets its core when it is known that no entry of it
    /// is under way.
    fn retire(&mut self, id: TabletId, to: oneshot::Sender<Option<Box<Tablet>>>) {
        let is_applied = self.slots.get(&id).is_some_and(Slot::has_applied_its_seal);
        self.step(id, Input::Retire);
        let Some(core) = self.forget(id) else {
            let _ = to.send(None);
            return;
        };
        // The orders for its rows must reach the apply thread before the order to forget it.
        self.orders.leave();
        self.leaving.add(id, core.under_way(), Heir::Successors { core, to, is_applied });
    }

    fn remove(&mut self, id: TabletId, done: oneshot::Sender<()>) {
        self.step(id, Input::StepDown);
        if let Some(slot) = self.slots.get_mut(&id) {
            // The epochs of its log say which entries no other copy has (`owed.rs`).
            slot.publish();
        }
        let last = self.forget(id).and_then(|tablet| tablet.under_way());
        // As in `retire`, the orders for its rows go first.
        self.orders.leave();
        self.leaving.add(id, last, Heir::Removal(done));
    }

    /// Takes a copy out.
    fn forget(&mut self, id: TabletId) -> Option<Box<Tablet>> {
        let slot = self.slots.remove(&id)?;
        assert!(
            slot.tablet.leading().is_none(),
            "a leader steps down and answers its requests before it goes"
        );
        self.tokens.note(id, TokenUse::of(&slot.tablet), TokenUse::default());
        self.deadlines.note(id, None);
        self.with_transactions.remove(&id);
        self.with_tails.remove(&id);
        Some(slot.tablet)
    }

    fn fence(&mut self, fences: Vec<Fenced>) {
        for Fenced { tablet, replica, epoch, gone } in fences {
            let is_ours = self.slots.get(&tablet).is_some_and(|slot| slot.tablet.replica() == replica);
            if is_ours {
                self.step(tablet, Input::Fence { epoch, gone });
            }
        }
    }

    fn appoint(&mut self, appointed: Vec<(TabletId, Appointed)>) {
        for (tablet, appointed) in appointed {
            let Ok(ts) = self.clock.issue() else {
                error!("cannot persist the timestamp bound; the server refuses to lead more tablets");
                return;
            };
            let Appointed { epoch, replica, incarnation, membership, aborted, unclean } = appointed;
            if let Some(slot) = self.slots.get_mut(&tablet) {
                slot.learn(&membership);
            }
            let news = membership.clone();
            let appointment = Appointment { epoch, replica, incarnation, membership, unclean, ts };
            // The core takes an appointment once; afterwards only the set is news.
            self.step(tablet, Input::Appoint(appointment));
            self.step(tablet, Input::InSync { epoch, membership: news });
            self.step(tablet, Input::SuccessionAborted { attempt: aborted });
        }
    }

    fn peers_say(&mut self, said: PeerMessages) {
        for (tablet, to, peer) in said.messages {
            self.peer_says(tablet, to, peer);
        }
        let Lanes { disk, memory } = &mut self.lanes;
        let lane = if disk.is_empty() { memory } else { disk };
        if !lane.is_empty() {
            lane.hold(said.permits);
        }
    }

    fn peer_says(&mut self, tablet: TabletId, to: ReplicaId, peer: PeerInput) {
        // A message for a copy that is not here creates nothing.
        let Some(slot) = self.slots.get_mut(&tablet).filter(|slot| slot.tablet.replica() == to) else {
            self.early_probes.keep(self.clock.tick(), (tablet, to), peer);
            return;
        };
        slot.servers.insert(peer.from, peer.run.server.server);
        slot.has_peers = true;
        match peer.message {
            PeerMessage::CloseWanted { ts } => self.close_wanted(tablet, ts),
            PeerMessage::Probe
            | PeerMessage::Hello { .. }
            | PeerMessage::Append { .. }
            | PeerMessage::Ack { .. }
            | PeerMessage::Refuse => self.step(tablet, Input::Peer(peer)),
        }
    }

    /// A fresh timestamp above the wanted one closes it, if its entry is needed. A timestamp
    /// far ahead of this clock is not believed.
    fn close_wanted(&mut self, tablet: TabletId, ts: Hlc) {
        if self.clock.observe(ts).is_ok()
            && let Ok(fresh) = self.clock.issue()
        {
            self.step(tablet, Input::CloseWanted { ts, fresh });
        }
    }

    fn notice(&mut self, tablet: TabletId, notice: Notice) {
        if let Ok(ts) = self.clock.issue() {
            self.step(tablet, Input::Notice { notice: Box::new(notice), ts });
        }
    }

    fn survey(&mut self, survey: Survey) {
        self.with_transactions.retain(|id| self.slots.get(id).is_some_and(|slot| is_surveyed(&slot.tablet)));
        let slots = self.with_transactions.iter().filter_map(|id| self.slots.get(id));
        survey(&slots.map(|slot| (&*slot.handle, &*slot.tablet)).collect::<Vec<_>>());
    }

    fn persisted(&mut self, kind: TableKind, ends: Vec<(TabletId, Seq)>) {
        self.lanes.of(kind).set_free();
        for (id, upto) in &ends {
            let Some(slot) = self.slots.get(id) else { continue };
            assert!(slot.unsynced().contains(upto), "I3: groups become durable once, and in order");
            if slot.has_peers {
                slot.handle.tail.durable(*upto);
            }
        }
        self.each(ends, |upto| Input::Persisted { upto });
    }

    fn append_failed(&mut self, kind: TableKind, starts: Vec<(TabletId, Seq)>) {
        self.end_groups(1);
        let lane = self.lanes.of(kind);
        lane.set_free();
        // Before the cores hear of it: they may append again at the same positions.
        lane.drop_after(&starts);
        for (id, from) in &starts {
            if let Some(slot) = self.slots.get(id) {
                assert_eq!(
                    slot.unsynced().start(),
                    from,
                    "a failed group begins right after the durable end"
                );
                slot.handle.tail.cut_from(*from);
            }
        }
        self.leaving.refused(&starts);
        self.each(starts, |from| Input::AppendFailed { from });
    }

    /// Hands the leaderships here over where possible: the server is about to stop.
    fn hand_over(&mut self, done: oneshot::Sender<Vec<TabletId>>) {
        let until = self.clock.tick().plus_ms(limits::TRANSFER_PATIENCE_MS);
        let wanted = self.peers.wanted();
        // The other servers take turns, so that none inherits all tablets.
        let mut inherited: IdMap<ServerId, usize> = IdMap::default();
        let mut heir = |slot: &Slot| {
            let epoch = slot.tablet.leading()?;
            let others = slot.in_sync.iter().filter(|replica| **replica != slot.handle.replica);
            let others = others.filter_map(|replica| Some((*replica, *slot.servers.get(replica)?)));
            let open = others.filter(|(_, server)| wanted.get(server).is_some_and(|peer| peer.is_open()));
            let (to, server) = open.min_by_key(|(_, server)| inherited.get(server).copied())?;
            *inherited.entry(server).or_default() += 1;
            Some((epoch, to))
        };
        let heirs: Vec<_> = self.slots.iter().filter_map(|(id, slot)| Some((*id, heir(slot)?))).collect();
        let handed = heirs.iter().map(|(id, _)| *id).collect();
        self.each(heirs, |(epoch, to)| Input::Transfer { epoch, to, until });
        // The waiting task may have ended.
        let _ = done.send(handed);
    }

    /// Lets what gathered for other servers leave, and tells readers how far the tablets are.
    fn flush(&mut self) {
        assert_eq!(
            self.packs.bytes(),
            0,
            "readers hear that nothing is in flight only after packs are sequenced"
        );
        while !self.touched.is_empty() || !self.unsent.is_empty() || !self.departures.is_empty() {
            let now = self.clock.tick();
            if self.touched.len() >= limits::CROWD_TABLETS {
                self.crowded_until = now.plus_ms(limits::CROWD_MS);
            }
            for id in std::mem::take(&mut self.touched) {
                let Some(slot) = self.slots.get_mut(&id) else { continue };
                slot.is_touched = false;
                if now >= self.crowded_until {
                    slot.tablet.expect_readers(now);
                }
                self.step_quietly(now, id, Input::Flush);
                if let Some(slot) = self.slots.get_mut(&id) {
                    slot.publish();
                    slot.publish_credit(now);
                }
                self.note_deadline(id);
            }
            self.departures.leave(&self.peers, &mut self.unsent);
            for (id, to) in std::mem::take(&mut self.unsent) {
                self.step_quietly(now, id, Input::StreamFailed { to });
                self.note_deadline(id);
            }
        }
    }

    /// Steps down once every request that was taken is answered.
    fn finish_if_idle(&mut self) {
        let has_groups = self.in_flight > 0 || !self.lanes.disk.is_empty() || !self.lanes.memory.is_empty();
        let is_busy = has_groups || !self.waiting.is_empty();
        if is_busy || !self.requests.is_empty() {
            return;
        }
        if let Some(done) = self.finishing.take() {
            let all: Vec<TabletId> = self.slots.keys().copied().collect();
            self.each(all.into_iter().map(|id| (id, ())), |()| Input::StepDown);
            let _ = done.send(());
        }
    }

    fn all_of(&mut self, requests: Requests) {
        // Old tokens are told from new ones by minutes: one look at the clocks is enough for all.
        let wall_ms = self.clock.tokens_ms();
        requests.all.into_iter().for_each(|request| self.request(request, wall_ms));
    }

    fn request(&mut self, request: Request, wall_ms: u64) {
        let Request { tablet, ask, deadline, reply, checked } = request;
        let Some(slot) = self.slots.get(&tablet) else {
            return self.answers.add(reply, Answer::Refused(Refusal::NotLeader));
        };
        if ask.may_write() {
            // First, so that no read at a later timestamp overlooks the write.
            slot.handle.set_in_flight(true);
        }
        let Ok(ts) = self.clock.issue() else {
            return self.answers.add(reply, Answer::Refused(Refusal::NotLeader));
        };
        if matches!(ask, Ask::Call(_)) {
            self.with_transactions.insert(tablet);
        }
        let id = self.next_request.next();
        (self.next_request, self.issued) = (id, ts);
        let input = ask.into_input(id, ts, wall_ms, deadline);
        // Before the step, which may answer at once.
        self.waiting.insert(id, reply);
        self.step_or_gather(tablet, input, checked);
    }

    fn each<T>(&mut self, what: impl IntoIterator<Item = (TabletId, T)>, input: impl Fn(T) -> Input) {
        for (tablet, value) in what {
            self.step(tablet, input(value));
        }
    }

    /// Steps every core.
    fn all(&mut self, input: impl Fn() -> Input) {
        let ids: Vec<TabletId> = self.slots.keys().copied().collect();
        ids.into_iter().for_each(|id| self.step(id, input()));
    }

    pub(super) fn step(&mut self, id: TabletId, input: Input) {
        if let Some(slot) = self.slots.get_mut(&id)
            && !std::mem::replace(&mut slot.is_touched, true)
        {
            self.touched.push(id);
        }
        // Looked at for each: a core that answers clients must know whether its lease still holds (m22).
        let now = self.clock.tick();
        self.step_quietly(now, id, input);
    }

    /// Steps a core without marking it for a flush. Inputs that answer no client may share one time.
    fn step_quietly(&mut self, now: Tick, id: TabletId, input: Input) {
        let Some(slot) = self.slots.get_mut(&id) else { return };
        let tokens_before = TokenUse::of(&slot.tablet);
        let mut effects = std::mem::take(&mut self.effects);
        slot.tablet.step(now, &*self.leases, input, &mut effects);
        self.tokens.note(id, tokens_before, TokenUse::of(&slot.tablet));
        for effect in effects.drain(..) {
            self.carry_out(id, effect);
        }
        self.effects = effects;
    }

    fn tick(&mut self) {
        self.step_gathered();
        let now = self.clock.tick();
        self.deadlines.due(now).into_iter().for_each(|id| self.step(id, Input::Tick));
        if now.ms_since(self.tails_swept) >= limits::TAIL_SWEEP_MS && !self.with_tails.is_empty() {
            self.tails_swept = now;
            let slots = &self.slots;
            self.with_tails.retain(|id| slots.get(id).is_some_and(|slot| slot.handle.tail.sweep()));
        }
        if self.tokens.is_due(now) {
            self.forget_tokens(now);
        }
    }

    /// Notes when a core wants to be called again, after the last step of a round.
    fn note_deadline(&mut self, id: TabletId) {
        self.deadlines.note(id, self.slots.get(&id).and_then(|slot| slot.tablet.next_deadline()));
    }

    /// Drops tokens that left the window, and more of the oldest while there are too many.
    fn forget_tokens(&mut self, now: Tick) {
        let wall_ms = self.clock.tokens_ms();
        self.tokens.trim(now, |id, window_ms| {
            let Some(slot) = self.slots.get_mut(&id) else { return [TokenUse::default(); 2] };
            let before = TokenUse::of(&slot.tablet);
            let input = Input::ForgetTokens { issued_before_ms: wall_ms.saturating_sub(window_ms) };
            slot.tablet.step(now, &*self.leases, input, &mut self.effects);
            assert!(self.effects.is_empty(), "forgetting tokens has no effects");
            [before, TokenUse::of(&slot.tablet)]
        });
    }

    /// Tells the rest of the server, one message for all tablets.
    fn send_outward(&mut self) {
        let promises = std::mem::take(&mut self.promises);
        let answers = std::mem::take(&mut self.fence_answers);
        let proposals = std::mem::take(&mut self.proposals);
        let stagings = std::mem::take(&mut self.stagings);
        let commits = std::mem::take(&mut self.commits);
        let serving = std::mem::take(&mut self.serving_changed);
        let tell = |is_empty: bool, message: Outward| {
            if !is_empty {
                let _ = self.outward.send(message);
            }
        };
        tell(promises.is_empty(), Outward::PersistPromises(promises));
        tell(answers.is_empty(), Outward::FenceAnswers(answers));
        tell(!serving, Outward::ServingChanged);
        tell(proposals.is_empty(), Outward::Proposals(proposals));
        tell(stagings.is_empty(), Outward::Stage(stagings));
        tell(commits.is_empty(), Outward::Commits(commits));
    }
}

impl Rounds for Sequencer {
    fn round(&mut self) -> bool {
        self.round_with(|sequencer| {
            sequencer.take_waiting();
            sequencer.tick();
        });
        !self.stopped
    }

    fn round_for_requests(&mut self, requests: Requests) {
        self.round_with(|sequencer| sequencer.all_of(requests));
    }

    fn round_for(&mut self, control: Control) {
        self.round_with(|sequencer| {
            sequencer.control(control);
            sequencer.take_gathered();
        });
    }

    fn takes_requests_at_once(&self) -> bool {
        self.takes_requests() && self.clock.has_bound_ahead()
    }

    fn gathers(&self, requests: &Requests) -> Option<Gathering> {
        let [Request { tablet, ask, .. }] = &requests.all[..] else { return None };
        self.slots
            .get(tablet)
            .filter(|slot| ask.is_single_write() && slot.handle.kind == TableKind::Durable)?;
        let is_busy = self.waiting.len() >= GATHERS_FROM_REQUESTS;
        self.lanes.disk.is_syncing().then_some(Gathering::Sync).or(is_busy.then_some(Gathering::ReadyTasks))
    }

    fn begin_rest(&mut self) -> Duration {
        let now = self.clock.tick();
        self.rests_until = if self.has_inputs() { now } else { self.deadlines.next_look(now) };
        Duration::from_millis(self.rests_until.ms_since(now))
    }

    fn needs_its_thread(&self) -> bool {
        let is_due = |now| self.deadlines.latest_look(now) < self.rests_until || self.tokens.is_urgent(now);
        self.has_inputs() || is_due(self.clock.tick())
    }
}
