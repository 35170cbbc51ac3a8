//! Carries out the effects of the cores. No other file does.
//!
//! Effects are executed in the order in which a core gave them. The cores decide which data must be durable
//! before which message leaves: a reply to a write follows `Applied`, an answer to a fence follows
//! `PromisePersisted` and `Persisted`.
//!
//! Two kinds gather, and keep their order. What cores say to other copies leaves at the end of the round.
//! Orders to the apply thread leave when the input that led to them is worked off, those of followers perhaps later
//! (`orders.rs`). All others take effect before.

use super::Item;
use super::apply::Order;
use super::cut::{Job, Work};
use super::messages::Staging;
use super::sequencer::Sequencer;
use crate::storage::oplog::Logged;
use crate::tablet::peers::Outgoing;
use ebla_kernel::entry::{Entry, LogEnd};
use ebla_kernel::ids::{Epoch, Pos, ReplicaId, Seq, TabletId};
use ebla_kernel::tablet::{ApplyWhen, Effect, PeerMessage, Stream};
use ebla_proto::replication::{Envelope, message_to_wire};
use std::sync::Arc;
use tracing::{error, info};

impl Sequencer {
    pub(super) fn carry_out(&mut self, id: TabletId, effect: Effect) {
        let Some(slot) = self.slots.get(&id) else { return };
        match effect {
            Effect::Except { tablet, to, epoch } => self.leases.except(to, tablet, epoch),
            Effect::PersistPromise { epoch } => self.promises.push((id, epoch)),
            Effect::AnswerFence(answer) => {
                assert!(
                    answer.epoch <= slot.tablet.promised(),
                    "m34: a promise is durable before its answer"
                );
                self.fence_answers.push((id, slot.tablet.replica(), answer));
            }
            Effect::Append { entry, when } => {
                assert!(entry.ts > slot.tablet.durable_end().ts, "I8: a leader's timestamps rise");
                // A write that has waited comes after everything that was read meanwhile, perhaps above all
                // that the clock has issued. Reads at a timestamp that begin after its answer must see it.
                if entry.ts > self.issued {
                    self.clock.pass(entry.ts);
                    self.issued = entry.ts;
                }
                self.append(id, entry, when);
            }
            Effect::AppendReceived { entries } => {
                assert!(slot.tablet.leading().is_none(), "I1: a leader takes no entries of another");
                for entry in entries {
                    self.append(id, entry, ApplyWhen::Safe);
                }
            }
            Effect::Apply { upto } => {
                assert!(upto <= slot.tablet.durable_end().pos.seq, "I5: only durable entries are applied");
                let order = Order::Settle(Arc::clone(&slot.handle), upto);
                if slot.is_awaited() {
                    self.orders.add(order);
                } else {
                    self.orders.add_without_hurry(order, self.clock.tick());
                }
            }
            Effect::Stream(stream) => self.stream(id, stream),
            Effect::Send { to, epoch, message } => self.send(id, to, epoch, &message),
            Effect::Locate { seq } => drop(self.cuts.send(Work::Locate(Arc::clone(&slot.handle), seq))),
            Effect::Truncate { keep } => self.truncate(id, keep),
            Effect::Diverged { keep, at } => self.diverged(id, keep, at),
            Effect::ProposeInSync(proposal) => self.proposals.push((id, proposal)),
            Effect::Stage { seal, end } => {
                let handle = Arc::clone(&slot.handle);
                self.stagings.push(Staging { handle, seal: Some((seal, end)) });
            }
            Effect::Unstage => {
                self.stagings.push(Staging { handle: Arc::clone(&slot.handle), seal: None });
            }
            Effect::ProposeSuccession(proposal) => {
                let (epoch, seal) = (proposal.epoch, proposal.seal.pos.seq);
                // Copies that write alone may hold something from before. The core asks again.
                let waits = slot.tablet.is_merging()
                    && slot.handle.journal().is_some_and(|journal| !journal.may_merge(epoch, seal));
                if !waits {
                    self.commits.push((id, proposal));
                }
            }
            Effect::Lease(terms) => slot.handle.set_lease(self.lease_conditions.share(terms)),
            Effect::Serve { epoch } => {
                assert_eq!(
                    slot.tablet.durable_end().pos.epoch,
                    epoch,
                    "an epoch is durable before it is served"
                );
                info!(tablet = %id, %epoch, "serving");
                // A former leader's clock may have been ahead of this one: no read from now on
                // may be at a timestamp below what it wrote.
                self.clock.raise(slot.tablet.end().ts);
                slot.handle.set_serving(Some(epoch));
                self.with_transactions.insert(id);
                self.serving_changed = true;
            }
            Effect::StopServing { epoch, successor } => {
                info!(tablet = %id, %epoch, ?successor, "gave up leadership");
                metrics::counter!("ebla_tablet_epochs_given_up_total").increment(1);
                slot.handle.give_up(epoch, successor);
                slot.handle.set_everywhere(None);
                slot.handle.set_wanted(None);
                self.serving_changed = true;
            }
            Effect::Notify(notice) => self.outbox.post(*notice),
            Effect::RecordLoss { prepare, then } => {
                let _ = self.cuts.send(Work::Lose(Arc::clone(&slot.handle), prepare, then));
            }
            Effect::Reply { request, answer } => {
                let reply = self.waiting.remove(&request).expect("a core answers each request once");
                self.answers.add(reply, answer);
            }
        }
    }

    fn append(&mut self, id: TabletId, entry: Entry, when: ApplyWhen) {
        let Some(slot) = self.slots.get_mut(&id) else { return };
        assert!(slot.unsynced().contains(&entry.seq()), "I3: an append replaces no durable entry");
        if !entry.reverts().is_empty() {
            metrics::counter!("ebla_reverted_writes_total").increment(entry.reverts().len() as u64);
        }
        let logged: Arc<Logged> = Arc::new(entry.into());
        let is_wanted = slot.has_peers || slot.handle.progress.is_followed();
        if is_wanted && slot.tablet.leading().is_some() {
            let bytes = slot.handle.tail.push(Arc::clone(&logged));
            slot.count_appended(bytes);
            self.with_tails.insert(id);
        }
        self.lanes.of(slot.handle.kind).push(&slot.handle, Item { logged, when });
    }

    fn stream(&mut self, id: TabletId, stream: Stream) {
        let Some(slot) = self.slots.get(&id) else { return };
        assert!(stream.upto <= slot.tablet.end().pos.seq, "a leader streams only entries of its log");
        match slot.servers.get(&stream.to) {
            Some(server) => {
                self.departures.add(*server, Outgoing::Entries(Arc::clone(&slot.handle), stream));
            }
            None => self.unsent.push((id, stream.to)),
        }
    }

    fn send(&mut self, id: TabletId, to: ReplicaId, epoch: Epoch, message: &PeerMessage) {
        let Some(slot) = self.slots.get(&id) else { return };
        let (Some(server), Some(own)) = (slot.servers.get(&to), self.peers.identity()) else { return };
        let (from, generation) = (slot.handle.replica, own.generation);
        let envelope = Envelope { tablet: id, from, to, generation, epoch };
        self.departures.add(*server, Outgoing::Message(message_to_wire(envelope, message)));
    }

    /// A copy is over. What it has beyond its leader goes into the loss ledger, and then the masters
    /// hear of it.
    fn diverged(&self, id: TabletId, keep: Seq, at: Pos) {
        let Some(slot) = self.slots.get(&id) else { return };
        metrics::counter!("ebla_replica_diverged_total").increment(1);
        error!(
            tablet = %id, %at,
            "this copy has safe entries that its leader does not have: too few copies elected that leader, \
             or data is damaged; the copy accepts and serves nothing, see `ebla tablet describe`"
        );
        slot.handle.set_diverged(keep);
        let last = slot.tablet.durable_end().pos;
        let _ = self.cuts.send(Work::Enter { handle: Arc::clone(&slot.handle), keep, last });
    }

    fn truncate(&mut self, id: TabletId, keep: LogEnd) {
        let Some(slot) = self.slots.get(&id) else { return };
        assert!(slot.tablet.leading().is_none(), "I4: a leader never cuts its log");
        assert!(slot.tablet.under_way().is_none(), "d3: no entry is under way when its log is cut");
        // The job passes the apply thread first, so that no row of the tail enters the store after the undo.
        let job = Job { handle: Arc::clone(&slot.handle), keep, last: slot.tablet.durable_end().pos };
        self.orders.add(Order::Cut(job));
    }

    /// Passes on what the cores have ordered of the apply thread, unless it may wait.
    pub(super) fn pass_orders_on(&mut self) {
        self.orders.leave_if_due(|| self.lanes.disk.has_work().then(|| self.clock.tick()));
    }
}
