//! The prepares and commit records that are open in one copy's log.
//!
//! ```text
//!   checkpoint: open at a safe position │ tail: what later entries opened and closed │ open at the end of the log
//! ```
//!
//! They follow from the log alone, and the store has nothing of them. A shell persists a [`Checkpoint`] before it purges
//! entries, and gives one to each new copy. A start replays the log over it.

use super::record::{CommitId, CommitRecord, Prepare, Record};
use crate::entry::{Entry, Payload};
use crate::hlc::Hlc;
use crate::ids::Seq;
use crate::mutated;
use crate::op::Change;
use crate::range::KeyRange;
use borsh::{BorshDeserialize, BorshSerialize};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// The open records at a position that is never cut. It is the default for a tablet that never had any.
#[derive(Clone, PartialEq, Eq, Debug, Default, BorshSerialize, BorshDeserialize)]
pub struct Checkpoint {
    /// The last entry before that position that opened or closed one.
    pub as_of: Seq,
    /// Oldest first.
    pub prepares: Vec<Prepare>,
    /// Oldest first.
    pub commits: Vec<CommitRecord>,
}

#[derive(Clone, Debug)]
enum Event {
    Prepared(Arc<Prepare>),
    Resolved(Arc<Prepare>),
    Committed(Arc<CommitRecord>),
    Forgotten(CommitId),
}

/// The open records at one position.
#[derive(Clone, Debug, Default)]
struct Open {
    as_of: Seq,
    prepares: BTreeMap<Hlc, Arc<Prepare>>,
    commits: BTreeMap<CommitId, Arc<CommitRecord>>,
}

impl Open {
    fn apply(&mut self, (seq, event): (Seq, Event)) {
        self.as_of = seq;
        match event {
            Event::Prepared(prepare) => drop(self.prepares.insert(prepare.id.ts, prepare)),
            Event::Resolved(prepare) => drop(self.prepares.remove(&prepare.id.ts)),
            Event::Committed(commit) => drop(self.commits.insert(commit.id(), commit)),
            Event::Forgotten(id) => drop(self.commits.remove(&id)),
        }
    }
}

/// The records of one copy.
#[derive(Clone, Debug, Default)]
pub struct Records {
    base: Open,
    tail: VecDeque<(Seq, Event)>,
    end: Open,
    /// Entries up to here are safe and applied.
    stable: Seq,
    /// Whether readers have yet to get [`Self::prepared`].
    has_news: bool,
}

impl From<Checkpoint> for Records {
    fn from(Checkpoint { as_of, prepares, commits }: Checkpoint) -> Self {
        let prepares = prepares.into_iter().map(|prepare| (prepare.id.ts, Arc::new(prepare))).collect();
        let commits = commits.into_iter().map(|commit| (commit.id(), Arc::new(commit))).collect();
        let base = Open { as_of, prepares, commits };
        Self { end: base.clone(), has_news: !base.prepares.is_empty(), base, ..Self::default() }
    }
}

impl Records {
    /// Takes the next entry of the log. One that the checkpoint covers changes nothing.
    pub fn note(&mut self, entry: &Entry) {
        let seq = entry.seq();
        if seq <= self.end.as_of {
            return;
        }
        if let Some(commit) = entry.commit_record() {
            self.push(seq, Event::Committed(Arc::new(commit.clone())));
        }
        for id in entry.reverts().iter().filter_map(|target| Some((target.ts, target.token?))) {
            self.forget(seq, id);
        }
        let Payload::Transaction(record) = &entry.payload else { return };
        match record {
            Record::Prepare(prepare) => self.push(seq, Event::Prepared(Arc::new(Prepare::clone(prepare)))),
            Record::Resolve { prepare, .. } => {
                if let Some(prepare) = self.prepare(*prepare) {
                    self.push(seq, Event::Resolved(Arc::clone(prepare)));
                }
            }
            Record::Forget(ids) => ids.iter().for_each(|id| self.forget(seq, *id)),
            Record::Handover(_) | Record::GrantedHandover(_) => {}
        }
    }

    fn forget(&mut self, seq: Seq, id: CommitId) {
        if self.end.commits.contains_key(&id) {
            self.push(seq, Event::Forgotten(id));
        }
    }

    fn push(&mut self, seq: Seq, event: Event) {
        self.has_news |= matches!(event, Event::Prepared(_) | Event::Resolved(_));
        self.end.apply((seq, event.clone()));
        self.tail.push_back((seq, event));
    }

    /// Forgets what entries from `from` on said.
    pub(crate) fn cut(&mut self, from: Seq) {
        self.tail.retain(|(seq, _)| *seq < from);
        (self.end, self.has_news) = (self.open_at(from), true);
        self.stable = self.stable.min(Seq(from.0.saturating_sub(1)));
    }

    fn open_at(&self, upto: Seq) -> Open {
        let mut open = self.base.clone();
        self.tail.iter().take_while(|(seq, _)| *seq <= upto).for_each(|event| open.apply(event.clone()));
        open
    }

    /// Whether [`Self::settle`] has nothing to do.
    pub(crate) fn is_settled(&self) -> bool {
        self.tail.is_empty()
    }

    /// Entries up to `stable` are safe and applied, and no checkpoint below `floor` will be asked for.
    pub(crate) fn settle(&mut self, stable: Seq, floor: Seq) {
        if stable > self.stable {
            let passes_resolve = self.resolving().any(|(_, seq)| seq <= stable);
            (self.stable, self.has_news) = (stable, self.has_news || passes_resolve);
        }
        while let Some(event) = self.tail.pop_front_if(|(seq, _)| *seq <= floor.min(stable)) {
            self.base.apply(event);
        }
        if self.tail.is_empty() {
            self.tail.shrink_to_fit();
        }
    }

    /// No cut or checkpoint can go below this entry.
    #[must_use]
    pub fn floor(&self) -> Seq {
        self.base.as_of
    }

    /// The records that are open after the entry `upto`; none below [`Self::floor`].
    #[must_use]
    pub fn checkpoint(&self, upto: Seq) -> Option<Checkpoint> {
        let Open { as_of, prepares, commits } = (upto >= self.floor()).then(|| self.open_at(upto))?;
        let prepares = prepares.into_values().map(Arc::unwrap_or_clone).collect();
        Some(Checkpoint {
            as_of,
            prepares,
            commits: commits.into_values().map(Arc::unwrap_or_clone).collect(),
        })
    }

    /// What a tablet of `range`, whose log begins after `base`, inherits from sealed parents (x15).
    pub fn inherited<'a>(parents: impl Iterator<Item = &'a Self>, range: &KeyRange, base: Seq) -> Checkpoint {
        let follows = |commit: &&CommitRecord| {
            range.contains(&commit.attempt.home.key) && !mutated!(transaction SplitDropsRecord)
        };
        let commits: Vec<_> = parents.flat_map(Self::commits).filter(follows).cloned().collect();
        Checkpoint { as_of: if commits.is_empty() { Seq(0) } else { base }, prepares: Vec::new(), commits }
    }

    /// The open prepares at the end of the log, oldest first.
    pub fn prepares(&self) -> impl ExactSizeIterator<Item = &Arc<Prepare>> {
        self.end.prepares.values()
    }

    /// The commit records at the end of the log, oldest first.
    pub fn commits(&self) -> impl ExactSizeIterator<Item = &CommitRecord> {
        self.end.commits.values().map(|commit| &**commit)
    }

    pub(crate) fn prepare(&self, ts: Hlc) -> Option<&Arc<Prepare>> {
        self.end.prepares.get(&ts)
    }

    pub(crate) fn commit(&self, id: CommitId) -> Option<&CommitRecord> {
        self.end.commits.get(&id).map(|commit| &**commit)
    }

    /// The prepares whose resolve is not stable yet, each with that entry.
    pub(crate) fn resolving(&self) -> impl Iterator<Item = (&Arc<Prepare>, Seq)> {
        self.tail.iter().rev().take_while(|(seq, _)| *seq > self.stable).filter_map(
            |(seq, event)| match event {
                Event::Resolved(prepare) => Some((prepare, *seq)),
                Event::Prepared(_) | Event::Committed(_) | Event::Forgotten(_) => None,
            },
        )
    }

    /// The timestamp of the oldest prepare with changes that stays open after an entry with `payload`.
    pub(crate) fn oldest_after(&self, payload: &Payload) -> Option<Hlc> {
        let is_closed = |ts: Hlc| matches!(payload, Payload::Transaction(Record::Resolve { prepare, .. }) if *prepare == ts);
        let writing = self.prepares().filter(|prepare| !prepare.changes.is_empty());
        writing.map(|prepare| prepare.id.ts).find(|ts| !is_closed(*ts))
    }

    /// What readers must know.
    #[must_use]
    pub fn prepared(&self) -> Prepared {
        let all = self.prepares().map(|prepare| (prepare, Seq(u64::MAX))).chain(self.resolving());
        let writing = all.filter(|(prepare, _)| !prepare.changes.is_empty());
        Prepared(writing.map(|(prepare, resolve)| (Arc::clone(prepare), resolve)).collect())
    }

    /// The same, if it has changed since the last call.
    pub(crate) fn take_prepared(&mut self) -> Option<Prepared> {
        std::mem::take(&mut self.has_news).then(|| self.prepared())
    }
}

/// The prepared writes of a copy, for readers. Each stays until its resolve is safe and applied.
#[derive(Clone, Debug, Default)]
pub struct Prepared(Vec<(Arc<Prepare>, Seq)>);

impl Prepared {
    /// Whether there is none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The timestamp of the oldest prepare that writes in `span`, and that no entry up to `upto` resolves. Versions
    /// above that timestamp may still be missing (x12).
    #[must_use]
    pub fn oldest(&self, span: &KeyRange, upto: Seq) -> Option<Hlc> {
        self.open(span, upto).map(|prepare| prepare.id.ts).min()
    }

    /// The rows and ranges in `span` that such prepares may still change at or below `at`.
    #[must_use]
    pub fn in_doubt(&self, span: &KeyRange, upto: Seq, at: Hlc) -> Vec<KeyRange> {
        let earlier = self.open(span, upto).filter(|prepare| prepare.id.ts < at);
        let within = |change: &Change| match change {
            Change::Put { key, .. } => span.contains(key).then(|| KeyRange::only(key)),
            Change::RangeTombstone { from, to } => {
                KeyRange::new(from.clone(), to.clone()).ok()?.intersect(span)
            }
        };
        earlier.flat_map(|prepare| &prepare.changes).filter_map(within).collect()
    }

    fn open(&self, span: &KeyRange, upto: Seq) -> impl Iterator<Item = &Arc<Prepare>> {
        let open = self.0.iter().filter(move |(prepare, resolve)| *resolve > upto && prepare.writes(span));
        open.map(|(prepare, _)| prepare)
    }
}
