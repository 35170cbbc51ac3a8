//! The rows of a server, and what a crash and a compaction leave of them.
//!
//! The store has no log of its own. A crash leaves what the last completed flush had taken, and any
//! prefix of what was done later, because the store may flush itself. Rows that are ingested are
//! durable at once and overtake all rows that no flush has taken yet.
//!
//! Files still hold what was removed from them, until the range has been worked through. A compaction
//! sees that like any other version, and asks the same code as production what may go.

use super::rng::Rng;
use bytes::Bytes;
use ebla_kernel::entry::{Entry, RevertTarget, RevertedRow};
use ebla_kernel::garbage::Passing;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::key::successor;
use ebla_kernel::mutated;
use ebla_kernel::op::{Change, Version};
use ebla_kernel::range::KeyRange;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;

/// All versions of all rows.
pub type Rows = BTreeMap<Bytes, BTreeMap<Hlc, Version>>;

/// Compactions until what was removed is worked out of the files.
const WORK_THROUGH_EVERY: u64 = 4;

/// Something that was done to the rows.
#[derive(Clone, Debug)]
enum Deed {
    /// The versions that an entry puts into a range were put, and those that it reverts there removed.
    Applied(Rc<Entry>, KeyRange),
    /// Exactly these versions were removed.
    Removed(Vec<(Hlc, RevertedRow)>),
    /// Everything of a range was removed.
    Cleared(KeyRange),
}

/// The rows of a server.
#[derive(Debug, Default)]
pub struct Store {
    flushed: Rows,
    /// How much flushes have taken so far.
    taken: u64,
    /// What a flush has not taken yet, in order.
    recent: VecDeque<Deed>,
    /// Rows that are durable already although they came after what a flush has not taken yet,
    /// and how much came before them.
    ingested: Vec<(u64, Rows)>,
    /// All of it, as readers see it.
    rows: Rows,
    /// What was removed and still is in files.
    leftovers: Rows,
    /// Where such versions may be, noted durably before they are removed, and how much came before
    /// the removal.
    noted: Vec<(u64, KeyRange)>,
    compactions: u64,
}

impl Store {
    /// Does what an entry says; again is no harm.
    pub fn apply(&mut self, entry: &Rc<Entry>, range: &KeyRange) {
        self.note_rows(&taken_back(entry));
        fold(&mut self.rows, entry, range);
        self.recent.push_back(Deed::Applied(Rc::clone(entry), range.clone()));
    }

    /// Removes everything of a range.
    pub fn clear(&mut self, range: &KeyRange) {
        self.noted.push((self.mark(), range.clone()));
        clear(&mut self.rows, range);
        self.recent.push_back(Deed::Cleared(range.clone()));
    }

    /// Puts rows in that are durable at once, also if earlier ones are not.
    pub fn ingest(&mut self, rows: &Rows) {
        put(&mut self.rows, rows);
        put(&mut self.flushed, rows);
        self.ingested.push((self.mark(), rows.clone()));
    }

    /// All versions of a range at or below a timestamp.
    #[must_use]
    pub fn snapshot(&self, range: &KeyRange, upto: Hlc) -> Rows {
        let inside = self.rows.iter().filter(|(key, _)| range.contains(key));
        let old = |versions: &BTreeMap<Hlc, Version>| {
            versions.range(..=upto).map(|(ts, version)| (*ts, version.clone())).collect()
        };
        let rows = inside.map(|(key, versions)| (key.clone(), old(versions)));
        rows.filter(|(_, versions): &(Bytes, BTreeMap<Hlc, Version>)| !versions.is_empty()).collect()
    }

    /// Removes exactly these versions.
    pub fn remove(&mut self, versions: Vec<(Hlc, RevertedRow)>) {
        self.note_rows(&versions);
        remove(&mut self.rows, &versions);
        self.recent.push_back(Deed::Removed(versions));
    }

    fn note_rows(&mut self, versions: &[(Hlc, RevertedRow)]) {
        for (_, row) in versions {
            let RevertedRow::Row { key } = row else { continue };
            let alone = KeyRange::new(key.clone(), Some(successor(key))).expect("a key is below the next");
            self.noted.push((self.mark(), alone));
        }
    }

    /// The newest version of a row at or below `at`.
    #[must_use]
    pub fn newest(&self, key: &Bytes, at: Hlc) -> Option<&Version> {
        self.rows.get(key)?.range(..=at).next_back().map(|(_, version)| version)
    }

    /// Keys of `range` that have a live newest version.
    #[must_use]
    pub fn live_keys(&self, range: &KeyRange, at: Hlc) -> Vec<Bytes> {
        let inside = self.rows.range(range.start().clone()..);
        inside
            .take_while(|(key, _)| range.contains(key))
            .filter(|(key, _)| self.newest(key, Hlc::MAX).is_some_and(|version| version.is_live(at)))
            .map(|(key, _)| key.clone())
            .collect()
    }

    /// All versions of all rows.
    #[must_use]
    pub fn rows(&self) -> &Rows {
        &self.rows
    }

    /// Up to where a flush that begins now takes what was done.
    #[must_use]
    pub fn mark(&self) -> u64 {
        self.taken + self.recent.len() as u64
    }

    /// A flush that began at `mark` returned.
    pub fn flushed(&mut self, mark: u64) {
        while self.taken < mark {
            let Some(deed) = self.recent.pop_front() else { return };
            self.taken += 1;
            let removed = match deed {
                Deed::Applied(entry, range) => {
                    put_entry(&mut self.flushed, &entry, &range);
                    remove(&mut self.flushed, &taken_back(&entry))
                }
                Deed::Removed(versions) => remove(&mut self.flushed, &versions),
                Deed::Cleared(range) => clear(&mut self.flushed, &range),
            };
            put(&mut self.leftovers, &removed);
            // What was ingested later stands above.
            self.ingested.retain(|(before, _)| *before >= self.taken);
            self.ingested.iter().for_each(|(_, rows)| put(&mut self.flushed, rows));
        }
    }

    /// Forgets a version without an error, as a disk does that has lost a write.
    pub fn forget(&mut self, key: &Bytes, ts: Hlc) {
        self.flushed(self.mark());
        self.drop_versions(&[(ts, RevertedRow::Row { key: key.clone() })]);
    }

    /// Takes versions out of all files.
    fn drop_versions(&mut self, gone: &[(Hlc, RevertedRow)]) {
        let files = self.ingested.iter_mut().map(|(_, rows)| rows).chain([&mut self.rows, &mut self.flushed]);
        files.for_each(|rows| drop(remove(rows, gone)));
    }

    /// Compacts all files. Versions that were truly replaced stay here: reads do not return them, but
    /// invariants compare whole histories.
    pub fn compact(&mut self, floor: Hlc) {
        self.compactions += 1;
        if self.compactions.is_multiple_of(WORK_THROUGH_EVERY) {
            self.work_through();
        }
        let mut gone = Vec::new();
        for (key, removed) in &self.leftovers {
            let Some(versions) = self.flushed.get(key) else { continue };
            let may_be_leftover = self.noted.iter().any(|(_, range)| range.contains(key));
            let seen: BTreeSet<Hlc> = versions.keys().chain(removed.keys()).copied().collect();
            let mut passing = Passing::default();
            for ts in seen.into_iter().rev() {
                let is_newest = self.newest(key, floor).is_some_and(|newest| newest.ts == ts);
                if passing.is_replaced(ts, floor, may_be_leftover) && is_newest {
                    gone.push((ts, RevertedRow::Row { key: key.clone() }));
                }
            }
        }
        self.drop_versions(&gone);
    }

    /// What was removed before the last flush goes from the files, and the notes of it.
    fn work_through(&mut self) {
        let done: Vec<(u64, KeyRange)> = self.noted.extract_if(.., |(at, _)| *at < self.taken).collect();
        self.leftovers.retain(|key, _| !done.iter().any(|(_, range)| range.contains(key)));
    }

    /// Loses what a crash loses.
    pub(super) fn crash(&mut self, rng: &mut Rng) {
        // Mostly the store has not flushed itself: that is the hard case.
        let survivors = if rng.chance(700) { 0 } else { rng.index(self.recent.len() + 1) };
        self.flushed(self.taken + survivors as u64);
        self.recent.clear();
        self.ingested.clear();
        self.rows = self.flushed.clone();
        // A removal that was lost is written again, behind a note of its own.
        self.noted.iter_mut().for_each(|(at, _)| *at = 0);
        if mutated!(LeftoversForgotten) {
            self.noted.clear();
        }
    }
}

/// The newest version at or below `at` of each row of a span, live or not.
#[must_use]
pub fn rows_at(rows: &Rows, span: &KeyRange, at: Hlc) -> BTreeMap<Bytes, Version> {
    let inside = rows.iter().filter(|(key, _)| span.contains(key));
    inside
        .filter_map(|(key, versions)| Some((key.clone(), versions.range(..=at).next_back()?.1.clone())))
        .collect()
}

/// What an entry leaves in the rows of a range. Ranges stay below the bound up to which they are
/// expanded, so that an entry names every version it puts.
pub fn fold(rows: &mut Rows, entry: &Entry, range: &KeyRange) {
    put_entry(rows, entry, range);
    remove(rows, &taken_back(entry));
}

fn put_entry(rows: &mut Rows, entry: &Entry, range: &KeyRange) {
    for (ts, change) in entry.versions() {
        match change {
            Change::Put { key, .. } if !range.contains(key) => {}
            Change::Put { key, body, expires_ms } => {
                let version = Version { ts, body: body.clone(), expires_ms: *expires_ms };
                rows.entry(key.clone()).or_default().insert(version.ts, version);
            }
            Change::RangeTombstone { .. } => panic!("the workload has too few rows for a range tombstone"),
        }
    }
}

/// The versions that an entry reverts.
fn taken_back(entry: &Entry) -> Vec<(Hlc, RevertedRow)> {
    let of =
        |target: &RevertTarget| target.rows.iter().map(|row| (target.ts, row.clone())).collect::<Vec<_>>();
    entry.reverts().iter().flat_map(of).collect()
}

/// Removes a range; gives what was there.
fn clear(rows: &mut Rows, range: &KeyRange) -> Rows {
    rows.extract_if(.., |key, _| range.contains(key)).collect()
}

fn put(rows: &mut Rows, more: &Rows) {
    for (key, versions) in more {
        let known = rows.entry(key.clone()).or_default();
        known.extend(versions.iter().map(|(ts, version)| (*ts, version.clone())));
    }
}

/// Removes versions; gives those that were there.
fn remove(rows: &mut Rows, versions: &[(Hlc, RevertedRow)]) -> Rows {
    let mut removed = Rows::new();
    for (ts, row) in versions {
        match row {
            RevertedRow::Row { key } => {
                let Some(known) = rows.get_mut(key) else { continue };
                if let Some(version) = known.remove(ts) {
                    removed.entry(key.clone()).or_default().insert(*ts, version);
                }
                if known.is_empty() {
                    rows.remove(key);
                }
            }
            RevertedRow::Range { .. } => panic!("the workload has too few rows for a range tombstone"),
        }
    }
    removed
}
