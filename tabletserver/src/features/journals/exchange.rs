//! Messages between the journals of different copies, over the streams between their servers.
//!
//! ```text
//!  copy ──operations──▶ leader            a leader folds them; the answer says what it has heard
//!  copy ──operations, keep──▶ other copy  for `copies=N`, and while no leader is heard
//!  copy ──news, keep──▶ all others        so that they soon show it; they do not answer
//!  copy ──what do you have?──▶ other copy for reads that ask others first
//!  leader ──what do you hold?──▶ copy     before it forgets a writer
//!  new copy ──what is folded?──▶ leader   a leader that does not know it asks the others
//! ```
//!
//! A message may be lost or come twice. A copy sends again what the answers do not name.
//!
//! Copies show news after one way through the network. By the log it takes four: to the leader, to the copies,
//! back, and out again with Q.

use crate::request::Node;
use crate::tablet::journal_state::copy::{Coming, CopyJournal, Open, Stage};
use crate::tablet::journal_state::limits;
use crate::tablet::journal_state::record::Folded;
use crate::tablet::journal_state::ways::Purpose;
use crate::tablet::peers::Outgoing;
use crate::tablet::tablets::TabletHandle;
use bytes::Bytes;
use ebla_kernel::ids::{Epoch, OpSeq, Pos, ReplicaId, Seq, ServerId, Writer};
use ebla_kernel::journal::copy::{Accepted, Holding};
use ebla_kernel::journal::operation::{Known, Operation};
use ebla_proto::v1;
use std::collections::BTreeSet;
use std::sync::Arc;
use tracing::warn;

impl CopyJournal {
    /// Sends a copy what it lacks, if there is something. Whether more is to come.
    pub(super) fn send(&self, node: &Node, to: (ReplicaId, ServerId), purpose: Purpose) -> bool {
        let sent = self.with(|open| {
            let of = (to.0, purpose);
            let (operations, arrival, waits) = open.ways.next(of, &open.journal);
            if !operations.is_empty() {
                let number = open.ways.number(of, arrival);
                let keep = purpose == Purpose::Keep;
                let message = v1::JournalMessage { operations, keep, number, ..self.message(open, to.0) };
                node.peers.send(to.1, Outgoing::Journal(Box::new(message)));
            }
            waits
        });
        sent.unwrap_or(false)
    }

    /// Tells all other copies at once what clients have written here. What one of them does not take, because
    /// something before it is missing there, it gets when that is folded. So does a copy whose server is slow.
    pub(super) fn tell(&self, node: &Node) {
        let (mut others, peers) = (self.others(node), node.peers.wanted());
        others.retain(|(_, server)| {
            peers.get(server).is_some_and(|peer| peer.waiting() < limits::TOLD_BEHIND_MAX)
        });
        self.with(|open| {
            let news = open.ways.news(&open.journal);
            if news.is_empty() {
                return;
            }
            for (copy, server) in others {
                let operations = news.clone();
                let message = v1::JournalMessage { operations, keep: true, ..self.message(open, copy) };
                node.peers.send(server, Outgoing::Journal(Box::new(message)));
            }
        });
    }

    /// Asks a copy for something; gives the number of the message, or none when there is no way.
    pub(super) fn ask(
        &self,
        node: &Node,
        (copy, server): (ReplicaId, ServerId),
        question: impl FnOnce(&mut v1::JournalMessage),
    ) -> Option<u64> {
        self.with(|open| {
            let number = open.ways.number((copy, Purpose::Ask), 0);
            let known = known_to_wire(&open.journal.known());
            let mut message = v1::JournalMessage { number, known, ..self.message(open, copy) };
            question(&mut message);
            let is_sent = node.peers.send(server, Outgoing::Journal(Box::new(message)));
            if !is_sent {
                open.ways.forget(number);
            }
            is_sent.then_some(number)
        })
        .flatten()
    }

    /// Asks a copy what it has on disk.
    pub(super) fn ask_kept(&self, node: &Node, (copy, server): (ReplicaId, ServerId)) {
        self.with(|open| {
            let number = open.ways.number((copy, Purpose::Keep), 0);
            let message = v1::JournalMessage { number, keep: true, ..self.message(open, copy) };
            node.peers.send(server, Outgoing::Journal(Box::new(message)));
        });
    }

    /// A message that says nothing yet.
    fn message(&self, open: &Open, to: ReplicaId) -> v1::JournalMessage {
        v1::JournalMessage {
            epoch: open.leading.as_ref().map_or(0, |leading| leading.epoch.0),
            last_drop: open.journal.marks().last_drop().0,
            at_epoch: open.at.pos.epoch.0,
            at_seq: open.at.pos.seq.0,
            ..self.envelope(to)
        }
    }

    fn envelope(&self, to: ReplicaId) -> v1::JournalMessage {
        v1::JournalMessage {
            tablet_id: self.tablet.0,
            from_replica_id: self.replica.0,
            to_replica_id: to.0,
            lineage: self.lineage.0,
            ..v1::JournalMessage::default()
        }
    }

    /// Asks a copy what is folded: this one was just built. It leads `epoch`; 0 for none.
    /// False when there is no way to the copy.
    pub(super) fn ask_marks(&self, node: &Node, (copy, server): (ReplicaId, ServerId), epoch: Epoch) -> bool {
        let (number, epoch, wants_marks) = (1, epoch.0, true);
        let message = v1::JournalMessage { number, epoch, wants_marks, ..self.envelope(copy) };
        node.peers.send(server, Outgoing::Journal(Box::new(message)))
    }

    /// Takes what the journal of another copy says, and answers it.
    pub(super) fn hear(
        &self,
        node: &Arc<Node>,
        handle: &TabletHandle,
        from: ServerId,
        mut message: v1::JournalMessage,
    ) {
        message.wants_holding = message.wants_holding && !node.journals.has_left_some_of(self.table);
        if message.to_replica_id != self.replica.0 || message.lineage != self.lineage.0 {
            return;
        }
        if !message.marks.is_empty() {
            self.take_marks(&message.marks);
            return;
        }
        let copy = ReplicaId(message.from_replica_id);
        if let Stage::Bare(bare) = &mut *self.lock() {
            if message.lacks_marks {
                bare.unknowing.insert(copy);
                self.news.notify_one();
            } else if message.wants_marks && message.epoch > 0 && bare.coming.is_none() {
                let answer = v1::JournalMessage { lacks_marks: true, ..self.envelope(copy) };
                node.peers.send(from, Outgoing::Journal(Box::new(answer)));
            }
            return;
        }
        let Some(operations) = read(&message.operations) else {
            warn!(tablet = %self.tablet, server = %from, "another copy sent operations that cannot be read");
            return;
        };
        // Places and marks of another history say nothing here (k15). Such a copy is rebuilt.
        let at = Pos::new(Epoch(message.at_epoch), Seq(message.at_seq));
        let is_shared = is_in(&handle.epochs.load(), at);
        // A copy sends news unasked. They may come late, or the cluster may have replaced that copy meanwhile.
        let is_news = message.keep && message.number == 0;
        let is_member = || self.others(node).iter().any(|(other, _)| *other == copy);
        // What was asked for is kept, too: a reader is about to see it.
        let is_wanted = message.keep || message.answer > 0;
        let is_kept = is_wanted && (!is_news || (is_shared && is_member()));
        self.with(|open| {
            open.rest(message.rest_ms);
            let leads = open.leading.is_some();
            let last_drop = Seq(message.last_drop);
            let mut taken = Vec::new();
            for operation in operations {
                let is_late = is_news && open.journal.marks().refusal(&operation).is_some();
                if is_kept && !is_late && !self.disk().is_full() {
                    match open.journal.accept(&operation, last_drop) {
                        Accepted::New => taken.push(operation.clone()),
                        Accepted::Known | Accepted::Waits => {}
                    }
                }
                if let Some(leading) = open.leading.as_mut().filter(|_| is_shared) {
                    leading.hear(operation);
                }
            }
            taken.iter().for_each(|operation| self.keep(open, operation, None));
            if message.answer > 0 {
                let known = known(&message.known);
                if let (Some(leading), Ok(holding)) =
                    (&mut open.leading, borsh::from_slice::<Holding>(&message.holding))
                {
                    let past = if is_shared { holding.past } else { Seq(0) };
                    leading.answer(message.answer, copy, Holding { past, ..holding });
                }
                open.ways.take_answer(message.answer, known, &open.journal);
            }
            if message.number > 0 {
                let answer = self.answer(open, handle, copy, &message, leads);
                let node = Arc::clone(node);
                let send = move || {
                    node.peers.send(from, Outgoing::Journal(Box::new(answer)));
                };
                // Behind everything that it says to be here.
                if message.keep {
                    self.disk().write(self.tablet, Vec::new(), Some(Box::new(send)));
                } else {
                    send();
                }
            }
        });
        self.news.notify_one();
        self.heard.notify_waiters();
    }

    fn answer(
        &self,
        open: &Open,
        handle: &TabletHandle,
        to: ReplicaId,
        message: &v1::JournalMessage,
        leads: bool,
    ) -> v1::JournalMessage {
        // A reader, and a writer that waits for copies, want to know what this copy has itself.
        let is_to_fold = !message.keep && !message.wants_operations;
        let heard = open.leading.as_ref().filter(|_| is_to_fold).map(|leading| leading.folder.known());
        let mut answer = v1::JournalMessage {
            answer: message.number,
            known: known_to_wire(&heard.unwrap_or_else(|| open.journal.known())),
            ..self.message(open, to)
        };
        if message.wants_operations {
            answer.operations = first_of(open.journal.lacking(&known(&message.known)));
        }
        if message.wants_holding {
            let holding = borsh::to_vec(&open.holding()).expect("writing to a vector does not fail");
            answer.holding = holding.into();
        }
        // Only a copy that counts when writers are forgotten may rest on what is folded. While the leader
        // does not know that itself, no writer is forgotten.
        let counts = (leads && handle.members().contains_key(&to)) || message.epoch > 0;
        if message.wants_marks && counts {
            let folded = Folded { at: open.at, marks: open.journal.marks().clone() };
            let (tokens, tokens_from_ms) = (open.tokens.iter().collect(), open.tokens.floor_ms());
            let coming = Coming { folded, tokens, tokens_from_ms };
            answer.marks = borsh::to_vec(&coming).expect("writing to a vector does not fail").into();
        }
        answer
    }

    fn take_marks(&self, marks: &[u8]) {
        let Ok(marks) = borsh::from_slice::<Coming>(marks) else {
            warn!(tablet = %self.tablet, "the leader's report of folded writes cannot be read");
            return;
        };
        if let Stage::Bare(bare) = &mut *self.lock() {
            bare.coming = Some(marks);
        }
        self.news.notify_one();
    }

    /// Other copies of the tablet, and their servers, as the map has them. The leader is the first, if there
    /// is one.
    pub(super) fn others(&self, node: &Node) -> Vec<(ReplicaId, ServerId)> {
        let routes = node.routes.now();
        let Some(tablet) = routes.tablet(self.tablet) else { return Vec::new() };
        let is_other = |replica: &&v1::Replica| !replica.lost && replica.replica_id != self.replica.0;
        let others = tablet.replicas.iter().filter(is_other);
        let mut others: Vec<(ReplicaId, ServerId)> =
            others.map(|replica| (ReplicaId(replica.replica_id), ServerId(replica.server_id))).collect();
        others.sort_by_key(|(_, server)| server.0 != tablet.leader_server_id);
        others
    }

    /// The copy that leads, if another one does and there is a way to it.
    pub(super) fn leader(&self, node: &Node) -> Option<(ReplicaId, ServerId)> {
        let leader = node.routes.now().tablet(self.tablet)?.leader_server_id;
        let first = self.others(node).into_iter().next()?;
        let is_open = node.peers.wanted().get(&first.1).is_some_and(|peer| peer.is_open());
        (first.1.0 == leader && is_open).then_some(first)
    }
}

/// Whether a position belongs to a history with these epochs, of which the oldest may be forgotten.
fn is_in(epochs: &[(Epoch, Seq)], at: Pos) -> bool {
    let epoch = epochs.iter().rev().find(|(_, first)| *first <= at.seq);
    epoch.is_none_or(|(epoch, _)| *epoch == at.epoch)
}

/// As many operations as fit a message, from the first on.
pub(super) fn first_of<'a>(operations: impl Iterator<Item = &'a Operation>) -> Vec<Bytes> {
    let mut bytes = 0;
    let fits = |operation: &Bytes| {
        bytes += operation.len();
        bytes <= limits::MESSAGE_BYTES || bytes == operation.len()
    };
    operations.map(|operation| Bytes::from(operation.encode())).take_while(fits).collect()
}

fn read(operations: &[Bytes]) -> Option<Vec<Operation>> {
    operations.iter().map(|operation| Operation::decode(operation).ok()).collect()
}

fn known(wire: &[v1::JournalKnown]) -> Known {
    wire.iter().map(|known| (Writer(known.writer), OpSeq(known.seq))).collect()
}

fn known_to_wire(known: &Known) -> Vec<v1::JournalKnown> {
    known.iter().map(|(writer, seq)| v1::JournalKnown { writer: writer.0, seq: seq.0 }).collect()
}

/// The members of a tablet as its leader knows them.
pub(super) fn copies_of(handle: &TabletHandle) -> BTreeSet<ReplicaId> {
    handle.members().keys().copied().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared_by_tests::{open_server, set_routes};
    use crate::tablet::journal_state::leading::Leading;
    use crate::tablet::journal_state::tokens::Tokens;
    use crate::tablet::tablets::HandleSpec;
    use ebla_kernel::entry::LogEnd;
    use ebla_kernel::hlc::Hlc;
    use ebla_kernel::ids::{Lineage, TableId, TabletId};
    use ebla_kernel::journal::copy::{FoldedRows, Request};
    use ebla_kernel::journal::fold::{Awaited, Folder};
    use ebla_kernel::journal::marks::{Fold, Marks, Record};
    use ebla_kernel::journal::operation::OpId;
    use ebla_kernel::op::{Action, Cause, Op};
    use ebla_kernel::range::KeyRange;
    use std::sync::atomic::Ordering;

    /// Lets a server know that tablet 5 has copies 1 and 2, on the servers of these numbers.
    fn know_two_copies(node: &Node) {
        let replica = |id| v1::Replica { replica_id: id, server_id: id, ..v1::Replica::default() };
        let replicas = vec![replica(1), replica(2)];
        let tablet = v1::Tablet { id: 5, table_id: 1, replicas, ..v1::Tablet::default() };
        set_routes(&node.routes, v1::RouteMap { tablets: vec![tablet], ..v1::RouteMap::default() });
    }

    #[test]
    fn a_copy_with_another_history_is_known_by_its_epoch() {
        // An election has cut epoch 3 behind position 8, and epoch 4 continued from there.
        let epochs = [(Epoch(3), Seq(5)), (Epoch(4), Seq(9))];
        let is_shared = |epoch, seq| is_in(&epochs, Pos::new(Epoch(epoch), Seq(seq)));
        assert_eq!([is_shared(3, 8), is_shared(4, 9), is_shared(2, 4)], [true; 3]);
        assert_eq!([is_shared(3, 9), is_shared(3, 20)], [false; 2]);
    }

    #[tokio::test]
    async fn a_copy_with_another_history_is_past_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let (_opened, node) = open_server(dir.path());
        let (node, ids) = (Arc::new(node), (TabletId(5), TableId(1), ReplicaId(1)));
        let journal = CopyJournal::new(ids, KeyRange::all(), Lineage(1), Arc::clone(node.journals.disk()));
        journal.open(Folded::default(), Vec::new(), Tokens::default(), 0);
        // An election has cut epoch 1 behind position 4, and epoch 2 continued from there.
        let epochs = vec![(Epoch(1), Seq(1)), (Epoch(2), Seq(5))];
        let handle = TabletHandle::new(HandleSpec { epochs, ..HandleSpec::blank(ids.0, ids.1, ids.2) });
        let copies = BTreeSet::from([ReplicaId(2)]);
        let may_merge = |at_epoch: u64| {
            let folder = Folder::new(KeyRange::all(), Marks::default(), Seq(9));
            let mut leading = Leading::new(Epoch(2), folder);
            leading.question.0 = leading.folder.ask(copies.clone());
            journal.with(|open| open.leading = Some(leading));
            let holding = Holding { past: Seq(9), ..Holding::default() };
            let message = v1::JournalMessage {
                from_replica_id: 2,
                to_replica_id: 1,
                lineage: 1,
                answer: 1,
                holding: borsh::to_vec(&holding).unwrap().into(),
                at_epoch,
                at_seq: 9,
                ..v1::JournalMessage::default()
            };
            journal.hear(&node, &handle, ServerId(2), message);
            let may_merge = |leading: &Leading| leading.folder.may_merge(Seq(9), &copies, Awaited::default());
            journal.with(|open| open.leading.as_ref().map(may_merge)).flatten()
        };
        assert_eq!([may_merge(2), may_merge(1)], [Some(true), Some(false)]);
    }

    #[tokio::test]
    async fn a_copy_takes_news_of_present_copies_and_none_that_come_late() {
        let dir = tempfile::tempdir().unwrap();
        let (_opened, node) = open_server(dir.path());
        know_two_copies(&node);
        let (node, ids) = (Arc::new(node), (TabletId(5), TableId(1), ReplicaId(1)));

        // A writer whose first operation was folded is dropped and forgotten.
        let (id, mut marks) = (OpId { writer: Writer(7), seq: OpSeq(1) }, Marks::default());
        let folded = Known::from([(id.writer, id.seq)]);
        marks.note(Seq(1), &Record::Fold(Fold { marks: folded, ..Fold::default() }));
        marks.note(Seq(2), &Record::Drop(vec![id.writer]));
        marks.note(Seq(3), &Record::Settle(Seq(2)));
        let at = LogEnd { pos: Pos::new(Epoch(1), Seq(3)), hash: 0, ts: Hlc(3) };
        let journal = CopyJournal::new(ids, KeyRange::all(), Lineage(1), Arc::clone(node.journals.disk()));
        journal.open(Folded { at, marks }, Vec::new(), Tokens::default(), 0);
        let handle = TabletHandle::new(HandleSpec::blank(ids.0, ids.1, ids.2));
        let held_after = |from: u64, place: u64| {
            let (place, seen) = (Seq(place), Known::new());
            let operation = Operation { id, stamp: Hlc(9), place, seen, token: None, changes: Vec::new() };
            let message = v1::JournalMessage {
                from_replica_id: from,
                to_replica_id: 1,
                lineage: 1,
                operations: vec![operation.encode().into()],
                keep: true,
                ..v1::JournalMessage::default()
            };
            journal.hear(&node, &handle, ServerId(from), message);
            journal.with(|open| open.journal.len())
        };
        assert_eq!(held_after(2, 0), Some(0), "it would show again what was deleted since");
        assert_eq!(held_after(3, 3), Some(0), "the tablet has no copy 3");
        assert_eq!(held_after(2, 3), Some(1));
    }

    #[tokio::test]
    async fn a_copy_whose_server_is_slow_is_told_no_news() {
        let dir = tempfile::tempdir().unwrap();
        let (_opened, node) = open_server(dir.path());
        know_two_copies(&node);
        node.peers.want(&BTreeSet::from([ServerId(2)]), &node.leases);
        // Nobody takes what waits for this connection.
        let slow = node.peers.wanted()[&ServerId(2)].open();
        let ids = (TabletId(5), TableId(1), ReplicaId(1));
        let journal = CopyJournal::new(ids, KeyRange::all(), Lineage(1), Arc::clone(node.journals.disk()));
        journal.open(Folded::default(), Vec::new(), Tokens::default(), 0);
        let waiting_after_a_write = || {
            let action = Action::Delete { key: Bytes::from_static(b"k"), cause: Cause::Deleted };
            let ops = vec![Op { condition: None, action }];
            let request = Request { ops, token: None, now: Hlc(9), writer: Writer(7) };
            assert!(journal.take(&request, &FoldedRows::default()).is_ok());
            journal.tell(&node);
            slow.waiting.load(Ordering::Relaxed)
        };
        assert_eq!(waiting_after_a_write(), 1);
        for _ in 1..limits::TOLD_BEHIND_MAX {
            assert!(node.peers.send(ServerId(2), Outgoing::Message(v1::ReplicaMessage::default())));
        }
        assert_eq!(waiting_after_a_write(), limits::TOLD_BEHIND_MAX);
    }

    #[test]
    fn a_message_of_small_operations_is_no_longer_than_others() {
        let (id, seen) = (OpId { writer: Writer(7), seq: OpSeq(1) }, Known::new());
        let small = Operation { id, stamp: Hlc(9), place: Seq(3), seen, token: None, changes: Vec::new() };
        let bytes: usize =
            first_of(vec![small; 100_000].iter()).iter().map(|operation| operation.len()).sum();
        assert!((limits::MESSAGE_BYTES / 2..=limits::MESSAGE_BYTES).contains(&bytes), "{bytes}");
    }
}
