//! Tablets and their logs. A log is one for all copies here, and Q says what is safe.

use super::copies::{Copy, Store};
use super::world::{Outcome, World};
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{ReplicaId, Seq};
use ebla_kernel::journal::copy::FoldedRows;
use ebla_kernel::journal::fold::Folder;
use ebla_kernel::journal::marks::{Marks, Record};
use ebla_kernel::journal::operation::OpId;
use ebla_kernel::mutated;
use ebla_kernel::range::KeyRange;
use std::collections::{BTreeMap, BTreeSet};

/// Copies of a tablet.
pub(super) const COPIES: usize = 3;

/// An entry, and the operations that it folds as the oracle knows them.
pub(super) struct Entry {
    /// None closes the log for a merge.
    pub record: Option<Record>,
    pub folded: Vec<OpId>,
}

/// The server that leads, and what it knows.
pub(super) struct Leader {
    pub server: usize,
    pub folder: Folder,
    /// The last question to all copies, or 0.
    pub question: u64,
}

/// A tablet with its log, whose positions continue from those of its parents.
pub(super) struct Tablet {
    pub range: KeyRange,
    /// Rows and marks before the first entry.
    pub base: (Seq, Store, Marks),
    entries: Vec<Entry>,
    /// The entry that has closed the log for a merge: nothing is folded behind it.
    pub closed: Option<Seq>,
    pub q: Seq,
    pub epoch: u64,
    pub leader: Option<Leader>,
    /// Tablets that have taken its place.
    pub children: Vec<usize>,
    /// Where elections have cut the log below Q.
    pub breaks: Vec<Seq>,
    /// Its copies, and their servers. A server may still have the parent.
    pub members: BTreeMap<ReplicaId, usize>,
}

impl Tablet {
    pub(super) fn new(
        range: KeyRange,
        base: (Seq, Store, Marks),
        members: BTreeMap<ReplicaId, usize>,
    ) -> Self {
        let q = base.0;
        let (entries, children, breaks) = (Vec::new(), Vec::new(), Vec::new());
        Self { range, base, entries, closed: None, q, epoch: 0, leader: None, children, breaks, members }
    }

    /// Closes the log for a merge.
    pub(super) fn close(&mut self) {
        self.entries.push(Entry { record: None, folded: Vec::new() });
        self.closed = Some(self.end());
    }

    pub(super) fn end(&self) -> Seq {
        Seq(self.base.0.0 + self.entries.len() as u64)
    }

    fn index(&self, at: Seq) -> usize {
        usize::try_from(at.0 - self.base.0.0).expect("a position of this log")
    }

    /// The entry right after `at`.
    pub(super) fn after(&self, at: Seq) -> &Entry {
        &self.entries[self.index(at)]
    }

    pub(super) fn entries(&self) -> usize {
        self.entries.len()
    }

    /// One-letter keys, of which the table has a few.
    pub(super) fn keys(&self) -> Vec<Bytes> {
        let keys = (b'a'..=b'f').map(|key| Bytes::copy_from_slice(&[key]));
        keys.filter(|key| self.range.contains(key)).collect()
    }

    /// Rows and marks as of a position.
    pub(super) fn state(&self, upto: Seq) -> (Store, Marks) {
        let (base, mut store, mut marks) = (self.base.0, self.base.1.clone(), self.base.2.clone());
        for (at, entry) in (base.0 + 1..).zip(&self.entries[..self.index(upto)]) {
            if let Some(record) = &entry.record {
                marks.note(Seq(at), record);
            }
            store.apply(entry);
        }
        (store, marks)
    }
}

impl World {
    /// Tablets that serve.
    pub(super) fn present(&self) -> Vec<usize> {
        (0..self.tablets.len()).filter(|id| self.tablets[*id].children.is_empty()).collect()
    }

    /// A tablet, and everything that came of it.
    pub(super) fn family(&self, id: usize) -> Vec<usize> {
        let children = self.tablets[id].children.iter().flat_map(|child| self.family(*child));
        [id].into_iter().chain(children).collect()
    }

    pub(super) fn leader_of(&self, id: usize) -> Option<usize> {
        self.tablets[id].leader.as_ref().map(|leader| leader.server)
    }

    /// Copies that hear the leader, itself included.
    fn heard(&self, id: usize, leader: usize) -> usize {
        self.tablets[id].members.values().filter(|server| self.are_linked(leader, **server)).count()
    }

    pub(super) fn raise_q(&mut self, id: usize) {
        let is_safe = self.leader_of(id).is_some_and(|leader| self.heard(id, leader) >= 2);
        let tablet = &mut self.tablets[id];
        if is_safe && tablet.q < tablet.end() {
            tablet.q = tablet.q.next();
        }
    }

    /// The leader folds some of what is ready. Whether it did.
    pub(super) fn fold(&mut self, id: usize) -> Result<bool, String> {
        let most = 1 + self.rng.index(6);
        let tablet = &self.tablets[id];
        let Some(leader) = tablet.leader.as_ref().filter(|_| tablet.closed.is_none()) else {
            return Ok(false);
        };
        let mut ready = leader.folder.ready();
        ready.truncate(most);
        if ready.is_empty() {
            return Ok(false);
        }
        let copy = &self.copies[&(leader.server, id)];
        let rows = leader.folder.rows_of(&ready).into_iter().map(|key| (key.clone(), copy.store.row(&key)));
        let read = FoldedRows { as_of: copy.journal.applied(), rows: rows.collect(), ranges: Vec::new() };
        // Rows that are too old are read again when the leader has applied more.
        let Ok(fold) = leader.folder.fold(&ready, &read, Hlc::new(self.now_ms, 0)) else { return Ok(false) };
        self.append(id, Record::Fold(fold), ready)?;
        Ok(true)
    }

    pub(super) fn append(&mut self, id: usize, record: Record, folded: Vec<OpId>) -> Outcome {
        let at = self.tablets[id].end().next();
        self.say(|| format!("tablet {id}, entry {at}: {record:?}"));
        if let Record::GiveUp(lost) = &record {
            let is_known = self.acked.contains(lost) && !self.wiped.contains(lost);
            if is_known && !self.refused.contains_key(lost) && self.losses == 0 {
                return Err(format!("{lost} was acknowledged and is given up in tablet {id}"));
            }
        }
        let leader = self.tablets[id].leader.as_mut().expect("only a leader appends");
        let refused = leader.folder.note(at, &record);
        if let Record::Fold(fold) = &record
            && mutated!(journal ClearedBeforeQ)
        {
            let copy = self.copies.get_mut(&(leader.server, id)).expect("a leader has a copy");
            copy.journal.purge(&fold.marks);
        }
        self.tablets[id].entries.push(Entry { record: Some(record), folded });
        for (operation, why) in refused {
            self.refused.insert(operation.id, why);
        }
        Ok(())
    }

    /// The leader asks all copies what they hold, if that may help.
    pub(super) fn ask(&mut self, id: usize) {
        let copies: BTreeSet<ReplicaId> = self.tablets[id].members.keys().copied().collect();
        let Some(leader) = &mut self.tablets[id].leader else { return };
        if leader.folder.wants_to_ask(copies.len()) {
            leader.question = leader.folder.ask(copies);
        }
    }

    /// The leader writes what follows from the answers. Whether something did.
    pub(super) fn conclude(&mut self, id: usize) -> Result<bool, String> {
        let (awaited, tablet) = (self.awaited(id), &self.tablets[id]);
        let Some(leader) = tablet.leader.as_ref().filter(|_| tablet.closed.is_none()) else {
            return Ok(false);
        };
        let record = leader.folder.pass_refused().or_else(|| leader.folder.conclude(awaited));
        let Some(record) = record else { return Ok(false) };
        let is_drop = matches!(record, Record::Drop(_));
        self.append(id, record, Vec::new())?;
        if is_drop {
            self.begin_twist();
        }
        Ok(true)
    }

    /// A copy that hears another one leads from now on. What is above Q may be gone.
    pub(super) fn elect(&mut self, id: usize, server: usize) {
        if !self.copies.contains_key(&(server, id)) || self.heard(id, server) < 2 {
            return;
        }
        self.meet(server, id);
        let (q, end) = (self.tablets[id].q, self.tablets[id].end());
        let keep = Seq(self.rng.between((q.0, end.0)));
        self.begin(id, server, keep);
    }

    fn begin(&mut self, id: usize, server: usize, keep: Seq) {
        self.say(|| format!("server {server} leads tablet {id}, whose log ends at {keep}"));
        let tablet = &mut self.tablets[id];
        let length = tablet.index(keep);
        tablet.entries.truncate(length);
        tablet.closed = tablet.closed.filter(|at| *at <= keep);
        let (_, marks) = tablet.state(keep);
        let folder = Folder::new(tablet.range.clone(), marks, keep);
        tablet.epoch += 1;
        tablet.leader = Some(Leader { server, folder, question: 0 });
    }

    /// An election with too few answers: a copy leads that lacks entries at or below Q.
    pub(super) fn lose(&mut self, id: usize) {
        let tablet = &self.tablets[id];
        let (q, breaks) = (tablet.q, tablet.breaks.len());
        let may_lead = |(key, copy): &(&(usize, usize), &Copy)| {
            key.1 == id && self.servers[key.0].is_up && copy.lineage == breaks && copy.journal.applied() < q
        };
        let found = self.copies.iter().filter(may_lead).map(|(key, copy)| (key.0, copy.journal.applied()));
        let found: Vec<(usize, Seq)> = found.collect();
        if found.is_empty() {
            return;
        }
        let (server, applied) = found[self.rng.index(found.len())];
        let keep = Seq(self.rng.between((applied.0, q.0 - 1)));
        self.losses += 1;
        let tablet = &mut self.tablets[id];
        tablet.q = keep;
        tablet.breaks.push(keep);
        self.begin(id, server, keep);
        self.meet(server, id);
    }

    /// Two children take the place of a tablet whose log is at rest. Copies that are offline have the parent.
    pub(super) fn split(&mut self, id: usize) {
        let tablet = &self.tablets[id];
        let (end, keys, breaks) = (tablet.end(), tablet.keys(), tablet.breaks.len());
        let has_all =
            |copy: &&Copy| copy.tablet == id && copy.lineage == breaks && copy.journal.applied() == end;
        let is_settled = tablet.q == end && self.copies.values().filter(has_all).count() >= 2;
        let has_room = self.tablets.len() + 2 <= self.tablets_max;
        if !is_settled || tablet.closed.is_some() || keys.len() < 2 || !has_room {
            return;
        }
        let at = keys[1 + self.rng.index(keys.len() - 1)].clone();
        let first = self.tablets.len();
        let tablet = &mut self.tablets[id];
        let ((store, marks), leader) = (tablet.state(end), tablet.leader.take());
        let below = KeyRange::new(tablet.range.start().clone(), Some(at.clone())).expect("the cut is inside");
        let above = KeyRange::new(at, tablet.range.end().cloned()).expect("the cut is inside");
        let members = tablet.members.clone();
        let child = |range: KeyRange| {
            Tablet::new(range.clone(), (end, store.within(&range), marks.clone()), members.clone())
        };
        let children = [child(below), child(above)];
        tablet.children = vec![first, first + 1];
        self.tablets.extend(children);
        self.splits += 1;
        self.say(|| {
            format!("tablet {id} is split at {end}, led by {:?}", leader.map(|leader| leader.server))
        });
    }
}
