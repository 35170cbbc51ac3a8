//! Copies: what they take from clients and from the log, and what becomes of those that are replaced.

use super::judge::Taken;
use super::tablets::{COPIES, Entry};
use super::world::{Outcome, World};
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{ReplicaId, Seq, Writer};
use ebla_kernel::journal::copy::{FoldedRows, Journal, Refusal, Request};
use ebla_kernel::journal::fold::Awaited;
use ebla_kernel::journal::marks::{Record, Refused, Standing};
use ebla_kernel::journal::operation::{OpId, Operation, Row};
use ebla_kernel::mutated;
use ebla_kernel::op::{Action, Cause, Op};
use ebla_kernel::range::KeyRange;
use std::collections::{BTreeMap, BTreeSet};

/// How long a copy that was replaced may return.
const REJOIN_WITHIN_MS: u64 = 30 * 24 * 3_600_000;

/// Rows as of a position, and the operations that they are made of.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Store {
    rows: BTreeMap<Bytes, Row>,
    pub folded: BTreeSet<OpId>,
}

impl Store {
    pub(super) fn row(&self, key: &Bytes) -> Row {
        self.rows.get(key).cloned().unwrap_or_default()
    }

    pub(super) fn apply(&mut self, entry: &Entry) {
        self.folded.extend(&entry.folded);
        if let Some(Record::Fold(fold)) = &entry.record {
            self.rows.extend(fold.rows.iter().map(|(key, row)| (key.clone(), row.clone())));
            self.rows.retain(|_, row| !row.is_empty());
        }
    }

    pub(super) fn within(&self, range: &KeyRange) -> Self {
        let rows = self.rows.iter().filter(|(key, _)| range.contains(key));
        let rows = rows.map(|(key, row)| (key.clone(), row.clone())).collect();
        Self { rows, folded: self.folded.clone() }
    }

    /// Takes in the rows of a neighbour.
    pub(super) fn join(&mut self, other: Self) {
        self.rows.extend(other.rows);
        self.folded.extend(other.folded);
    }
}

/// What a server has of a tablet.
pub(super) struct Copy {
    pub replica: ReplicaId,
    pub tablet: usize,
    pub journal: Journal,
    pub store: Store,
    /// The rows before the last entry: a reader may have them still.
    pub before: Option<(Seq, Store)>,
    /// The last operations, which are not durable yet.
    pub unsynced: Vec<OpId>,
    /// How many cuts of the log the copy knows.
    pub lineage: usize,
    /// Copies from which it takes operations.
    pub peers: BTreeSet<ReplicaId>,
}

impl Copy {
    pub(super) fn known(&self) -> BTreeSet<OpId> {
        let mut known = self.store.folded.clone();
        known.extend(self.journal.operations().map(|operation| operation.id));
        known
    }
}

/// A copy that was replaced while it was offline, and continues writing.
pub(super) struct Away {
    pub copy: Copy,
    /// Until then it may return.
    pub until_ms: u64,
}

/// The journal of a copy that was replaced, until every tablet has it that came of the copy's own.
pub(super) struct Late {
    tablet: usize,
    operations: Vec<Operation>,
    is_in_time: bool,
    /// The epochs of the tablets whose leaders have heard it.
    heard: BTreeMap<usize, u64>,
    /// Tablets in which everything of it is safe.
    done: BTreeSet<usize>,
}

/// How a copy is replaced.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Replaced {
    /// While it is cut off.
    Away,
    /// On purpose: it hands its journal over.
    Moved,
    /// Its disk is lost.
    Wiped,
}

impl World {
    /// A copy with the rows of a tablet, and with an empty journal.
    pub(super) fn build(&mut self, id: usize, server: usize) {
        self.replicas += 1;
        let replica = ReplicaId(self.replicas);
        self.tablets[id].members.insert(replica, server);
        let copy = self.built(id, replica);
        self.copies.insert((server, id), copy);
    }

    fn built(&self, id: usize, replica: ReplicaId) -> Copy {
        let tablet = &self.tablets[id];
        let (store, marks) = tablet.state(tablet.q);
        Copy {
            replica,
            tablet: id,
            journal: Journal::new(tablet.range.clone(), marks, tablet.q, Vec::new()),
            store,
            before: None,
            unsynced: Vec::new(),
            lineage: tablet.breaks.len(),
            peers: tablet.members.keys().copied().collect(),
        }
    }

    /// A client writes at a copy, whatever the copy hears of others.
    pub(super) fn write(&mut self, copy: &mut Copy, ahead_ms: i64) -> Outcome {
        let keys = self.tablets[copy.tablet].keys();
        let (key, other) =
            (keys[self.rng.index(keys.len())].clone(), keys[self.rng.index(keys.len())].clone());
        let value = Bytes::from(self.taken.len().to_string());
        let ttl_ms = self.rng.chance(200).then_some(3_600_000);
        let set = |key: Bytes| Action::Set { key, value: value.clone(), ttl_ms };
        let actions = match self.rng.below(10) {
            0..3 => vec![set(key.clone())],
            3 => vec![set(key.clone()), set(other)],
            4..6 => vec![Action::Delete { key: key.clone(), cause: Cause::Deleted }],
            _ => vec![Action::Add { key: key.clone(), delta: 1, ttl_ms: None }],
        };
        self.writers += 1;
        let request = Request {
            ops: actions.into_iter().map(|action| Op { condition: None, action }).collect(),
            token: None,
            now: Hlc::new(self.now_ms.saturating_add_signed(ahead_ms), 0),
            writer: Writer(self.writers),
        };
        let rows = BTreeMap::from([(key.clone(), copy.store.row(&key))]);
        let read = FoldedRows { as_of: copy.journal.applied(), rows, ranges: Vec::new() };
        let knew = copy.known();
        let operation = match copy.journal.take(&request, &read) {
            Ok((operation, _)) => operation,
            Err(Refusal::NotACounter { .. }) => return Ok(()),
            Err(refusal) => return Err(format!("copy {} takes no writes: {refusal}", copy.replica)),
        };
        let id = operation.id;
        self.say(|| format!("copy {} of tablet {} takes {operation:?}", copy.replica, copy.tablet));
        copy.unsynced.push(id);
        if self.taken.insert(id, Taken { operation, knew }).is_some() {
            return Err(format!("two operations are called {id}"));
        }
        self.judge(copy)
    }

    /// What a copy took is durable, and its clients hear so.
    pub(super) fn sync(&mut self, copy: &mut Copy) {
        self.acked.extend(copy.unsynced.drain(..));
    }

    pub(super) fn restart(&mut self, copy: &mut Copy) -> Outcome {
        let is_durable = |operation: &&Operation| !copy.unsynced.contains(&operation.id);
        let operations = copy.journal.operations().filter(is_durable).cloned().collect();
        let range = self.tablets[copy.tablet].range.clone();
        copy.journal = Journal::new(range, copy.journal.marks().clone(), copy.journal.applied(), operations);
        copy.unsynced.clear();
        self.judge(copy)
    }

    /// A copy hears the leader of its tablet, and does the next thing that it can. Whether there was one.
    pub(super) fn follow(&mut self, server: usize, id: usize) -> Result<bool, String> {
        if self.meet(server, id) {
            return Ok(true);
        }
        let Some(mut copy) = self.copies.remove(&(server, id)) else { return Ok(false) };
        let (tablet, applied) = (&self.tablets[id], copy.journal.applied());
        let is_retired = !tablet.children.is_empty();
        let upto = if is_retired { tablet.end() } else { tablet.q };
        if applied >= upto {
            let switches = is_retired && copy.unsynced.is_empty();
            if let Some(twin) = self.twin(id).filter(|_| switches) {
                return self.switch_both(server, copy, twin);
            }
            if switches {
                self.switch(server, &copy)?;
            } else {
                self.copies.insert((server, id), copy);
            }
            return Ok(switches);
        }
        let entry = tablet.after(applied);
        if let Some(twice) = entry.folded.iter().find(|op| copy.store.folded.contains(*op)) {
            return Err(format!("{twice} is folded twice in tablet {id}"));
        }
        copy.before = Some((applied, copy.store.clone()));
        copy.journal.apply(applied.next(), entry.record.as_ref());
        if entry.record.is_none() {
            copy.journal.begin_anew();
        }
        copy.store.apply(entry);
        for (operation, why) in copy.journal.take_refused() {
            // It may have come while the leader gave it up.
            if why != Refused::GivenUp {
                return Err(format!("{} of living copy {} is refused: {why}", operation.id, copy.replica));
            }
            self.refused.insert(operation.id, why);
        }
        self.judge(&copy)?;
        self.copies.insert((server, id), copy);
        if let Some(leader) = self.tablets[id].leader.as_mut().filter(|leader| leader.server == server) {
            leader.folder.applied(applied.next());
        }
        Ok(true)
    }

    /// The copy continues with the children of its tablet.
    fn switch(&mut self, server: usize, copy: &Copy) -> Outcome {
        self.say(|| format!("copy {} switches to the children of tablet {}", copy.replica, copy.tablet));
        for id in self.tablets[copy.tablet].children.clone() {
            let tablet = &self.tablets[id];
            let child = Copy {
                replica: copy.replica,
                tablet: id,
                journal: copy.journal.child(tablet.range.clone()),
                store: copy.store.within(&tablet.range),
                before: None,
                unsynced: Vec::new(),
                lineage: tablet.breaks.len(),
                peers: copy.peers.clone(),
            };
            self.judge(&child)?;
            self.copies.insert((server, id), child);
        }
        Ok(())
    }

    /// A copy learns where elections have cut the log. One that had applied more is rebuilt, and delivers its
    /// journal over. Whether it learned something.
    pub(super) fn meet(&mut self, server: usize, id: usize) -> bool {
        let breaks = self.tablets[id].breaks.clone();
        let Some(mut copy) = self.copies.remove(&(server, id)) else { return false };
        let Some(keep) = breaks[copy.lineage..].iter().min().copied() else {
            self.copies.insert((server, id), copy);
            return false;
        };
        self.sync(&mut copy);
        let operations = copy.journal.cut(keep);
        if copy.journal.applied() <= keep {
            let (marks, applied) = (copy.journal.marks().clone(), copy.journal.applied());
            copy.journal = Journal::new(self.tablets[id].range.clone(), marks, applied, operations);
            copy.lineage = breaks.len();
        } else {
            self.say(|| format!("copy {} of tablet {id} is built anew", copy.replica));
            self.bring(id, operations, true);
            copy = self.built(id, copy.replica);
            if self.leader_of(id) == Some(server) {
                self.tablets[id].leader = None;
            }
        }
        self.copies.insert((server, id), copy);
        true
    }

    fn bring(&mut self, tablet: usize, operations: Vec<Operation>, is_in_time: bool) {
        let (heard, done) = (BTreeMap::new(), BTreeSet::new());
        self.late.push(Late { tablet, operations, is_in_time, heard, done });
    }

    /// All copies of a server are replaced by copies of one that has none.
    pub(super) fn replace(&mut self, server: usize, how: Replaced) {
        let has_copies = |server: usize| self.copies.keys().any(|(of, _)| *of == server);
        let free = (0..self.servers.len()).find(|free| *free != server && !has_copies(*free));
        let Some(free) = free.filter(|_| has_copies(server)) else { return };
        (self.servers[free].is_up, self.servers[free].part) = (true, self.servers[server].part);
        let of_server: Vec<(usize, usize)> =
            self.copies.keys().filter(|key| key.0 == server).copied().collect();
        for (server, id) in of_server {
            let mut copy = self.copies.remove(&(server, id)).expect("it was listed");
            self.say(|| format!("copy {} of tablet {id} is replaced: {how:?}", copy.replica));
            if self.leader_of(id) == Some(server) {
                self.tablets[id].leader = None;
            }
            // A merged tablet has given its copies new names.
            for id in self.family(id) {
                self.tablets[id].members.retain(|_, at| *at != server);
            }
            match how {
                Replaced::Wiped => self.wiped.extend(copy.journal.operations().map(|operation| operation.id)),
                Replaced::Moved if mutated!(journal ClearedUnread) => self.sync(&mut copy),
                Replaced::Moved => {
                    self.sync(&mut copy);
                    let operations = self.cut(&copy);
                    self.bring(id, operations, true);
                }
                Replaced::Away => {
                    let until_ms = self.now_ms + REJOIN_WITHIN_MS;
                    self.away.push(Away { copy, until_ms });
                }
            }
        }
        for id in self.present() {
            if self.tablets[id].members.len() < COPIES {
                self.build(id, free);
            }
        }
    }

    /// The operations of a copy as the present history counts them.
    fn cut(&self, copy: &Copy) -> Vec<Operation> {
        let breaks = &self.tablets[copy.tablet].breaks[copy.lineage..];
        copy.journal.cut(breaks.iter().min().copied().unwrap_or(Seq(u64::MAX)))
    }

    /// A copy that was replaced while it was offline returns, and brings its journal.
    pub(super) fn come_back(&mut self) {
        if self.away.is_empty() {
            return;
        }
        let at = self.rng.index(self.away.len());
        let Away { mut copy, until_ms } = self.away.swap_remove(at);
        let is_in_time = self.now_ms < until_ms;
        self.say(|| {
            format!("copy {} of tablet {} returns, in time: {is_in_time}", copy.replica, copy.tablet)
        });
        self.sync(&mut copy);
        let operations = self.cut(&copy);
        self.bring(copy.tablet, operations, is_in_time);
    }

    /// Copies that were replaced, and may bring what no copy of the tablet has.
    pub(super) fn awaited(&self, id: usize) -> Awaited {
        let is_out =
            |away: &&Away| away.until_ms > self.now_ms && self.family(away.copy.tablet).contains(&id);
        let away = self.away.iter().filter(is_out).count();
        let open = || self.late.iter().filter(move |late| late.is_in_time && self.open(late).contains(&id));
        let epoch = self.tablets[id].epoch;
        let unheard = open().filter(|late| late.heard.get(&id) != Some(&epoch)).count();
        Awaited { unheard: away + unheard, open: away + open().count() }
    }

    /// Tablets that do not have all of a late journal yet.
    fn open(&self, late: &Late) -> Vec<usize> {
        let (mut open, mut next) = (Vec::new(), vec![late.tablet]);
        while let Some(id) = next.pop() {
            let children = &self.tablets[id].children;
            if late.done.contains(&id) {
                continue;
            }
            next.extend(children);
            if children.is_empty() {
                open.push(id);
            }
        }
        open
    }

    /// The leaders hear what replaced copies have brought, until it is folded or refused.
    ///
    /// # Errors
    /// One that returned in time is refused.
    pub(super) fn hand_over(&mut self) -> Outcome {
        for mut late in std::mem::take(&mut self.late) {
            for id in self.open(&late) {
                let Some(leader) = &mut self.tablets[id].leader else { continue };
                let mut is_safe = true;
                for operation in &late.operations {
                    match leader.folder.hear(operation.clone()) {
                        Standing::Refused(why) if late.is_in_time && self.losses == 0 => {
                            return Err(format!("{} returned in time to tablet {id}: {why}", operation.id));
                        }
                        Standing::Refused(why) => {
                            self.refused.insert(operation.id, why);
                        }
                        Standing::Folded => {}
                        Standing::Ready | Standing::Waits => is_safe = false,
                    }
                }
                let tablet = &self.tablets[id];
                late.heard.insert(id, tablet.epoch);
                if is_safe && tablet.q == tablet.end() {
                    late.done.insert(id);
                }
            }
            if !self.open(&late).is_empty() {
                self.late.push(late);
            }
        }
        Ok(())
    }

    pub(super) fn has_late(&self) -> bool {
        !self.late.is_empty()
    }
}
