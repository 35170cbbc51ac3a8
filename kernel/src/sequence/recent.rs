//! The writes that a leader has sequenced lately, for conditions, adds and delete ranges that follow them.
//!
//! Many tablets get plain writes only, which look at no row. So writes wait in a list, and enter the index by key
//! when an operation needs it.
//!
//! The index has the pending versions of a row, and at most one more, which their reverts would uncover (I23). So a
//! row that is written without a pause takes no more memory than its writes in flight.

use super::Reject;
use crate::entry::RevertedRow;
use crate::hlc::Hlc;
use crate::ids::{Seq, Tick};
use crate::limits::{RECENT_BYTES_MAX, RECENT_RESTING_BYTES, RECENT_RESTING_MS, RECENT_WRITES_MS};
use crate::mutated;
use crate::op::{Body, Cause, Change, Version};
use crate::range::{KeyRange, RangeSet};
use bytes::Bytes;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

/// The changes of an entry that are not in the index.
#[derive(Clone, Debug)]
struct Listed {
    seq: Seq,
    ts: Hlc,
    changes: Vec<Change>,
    bytes: usize,
    is_pending: bool,
}

#[derive(Clone, Debug)]
struct RecentWrite {
    seq: Seq,
    version: Version,
    is_pending: bool,
}

impl RecentWrite {
    fn bytes(&self, key: &[u8]) -> usize {
        key.len() + self.version.body.bytes()
    }

    fn is_delete(&self) -> bool {
        matches!(self.version.body, Body::Tombstone(_))
    }
}

/// The range tombstones of one write.
#[derive(Clone, Debug)]
struct RecentRanges {
    seq: Seq,
    ts: Hlc,
    keys: RangeSet,
    bytes: usize,
    is_pending: bool,
}

/// A version among recent writes, and the pending write that it rests on, if any.
pub(crate) struct Found {
    pub(crate) version: Version,
    pub(crate) pending: Option<Seq>,
}

impl Found {
    /// The version in the clear. A resolve brings sealed values, which only the evidence in `stored` can open.
    pub(crate) fn opened(self, stored: Option<&Version>) -> Result<Version, Reject> {
        if !matches!(self.version.body, Body::Sealed(_)) {
            return Ok(self.version);
        }
        stored.filter(|stored| stored.ts == self.version.ts).cloned().ok_or(Reject::ReadAgain)
    }
}

/// Writes that were sequenced lately: all in flight, and for a while those that were applied.
#[derive(Clone, Debug, Default)]
pub struct Recent {
    /// The index: the newest version of each row.
    rows: BTreeMap<Bytes, RecentWrite>,
    /// Older versions, which only pending writes have replaced.
    covered: BTreeMap<(Bytes, Seq), RecentWrite>,
    /// Those pending writes, oldest first.
    covering: VecDeque<(Bytes, Seq)>,
    /// Oldest first.
    ranges: VecDeque<RecentRanges>,
    /// Later than all writes of the index, oldest first.
    listed: Vec<Listed>,
    forgotten: Seq,
    /// No write at or below is pending.
    settled: Seq,
    /// The last entry that was noted.
    last: Seq,
    /// Keys and values of all versions and ranges.
    bytes: usize,
    /// When which position had been applied, for forgetting by age.
    marks: VecDeque<(Tick, Seq)>,
}

impl Recent {
    /// Nothing is known of writes up to `applied`; all of them are in the store.
    #[must_use]
    pub fn new(applied: Seq) -> Self {
        Self { forgotten: applied, settled: applied, ..Self::default() }
    }

    /// Notes the changes of the entry at `seq`. A pending entry may still be reverted.
    pub fn note(&mut self, seq: Seq, ts: Hlc, changes: &[Change], is_pending: bool) {
        let bytes = changes.iter().map(Change::bytes).sum();
        self.bytes += bytes;
        self.last = seq;
        self.listed.push(Listed { seq, ts, changes: changes.to_vec(), bytes, is_pending });
    }

    /// Puts all writes into the index. Only then can rows be looked up.
    pub(crate) fn index(&mut self) {
        let mut listed = std::mem::take(&mut self.listed);
        for Listed { seq, ts, changes, is_pending, .. } in listed.drain(..) {
            let mut deleted = Vec::new();
            for change in changes {
                match change {
                    Change::Put { key, body, expires_ms } => {
                        let version = Version { ts, body, expires_ms };
                        self.put(key, RecentWrite { seq, version, is_pending });
                    }
                    Change::RangeTombstone { from, to } => {
                        deleted.push(
                            KeyRange::new(from, to).expect("a delete range was checked when it arrived"),
                        );
                    }
                }
            }
            if !deleted.is_empty() {
                let bytes = deleted.iter().map(KeyRange::bytes).sum();
                self.ranges.push_back(RecentRanges {
                    seq,
                    ts,
                    keys: RangeSet::new(deleted),
                    bytes,
                    is_pending,
                });
            }
        }
        self.listed = listed;
    }

    /// Makes `write` the newest of its row.
    fn put(&mut self, key: Bytes, write: RecentWrite) {
        let (seq, is_final) = (write.seq, self.is_final(&write));
        let (key, before) = match self.rows.entry(key) {
            Entry::Vacant(place) => {
                place.insert(write);
                return;
            }
            Entry::Occupied(mut known) => (known.key().clone(), known.insert(write)),
        };
        if is_final {
            self.drop_covered(&key, seq);
        }
        if is_final || before.seq == seq {
            self.bytes -= before.bytes(&key);
        } else {
            self.covered.insert((key.clone(), before.seq), before);
            self.covering.push_back((key, seq));
        }
    }

    /// Whether `write` cannot be reverted.
    fn is_final(&self, write: &RecentWrite) -> bool {
        !write.is_pending || write.seq <= self.settled
    }

    /// Drops the versions of `key` below its final write at `seq`.
    fn drop_covered(&mut self, key: &Bytes, seq: Seq) {
        for (_, write) in self.covered.extract_if(below(key, seq), |_, _| true) {
            self.bytes -= write.bytes(key);
        }
    }

    /// Tells that no write up to `upto` is pending any more.
    pub fn settled(&mut self, upto: Seq) {
        self.settled = upto.max(self.settled);
        while let Some(write) = self.covering.pop_front_if(|(_, seq)| *seq <= upto) {
            let (key, seq) = &write;
            let is_newest = self.rows.get(key).is_some_and(|newest| newest.seq == *seq);
            // Otherwise it was reverted, or a final write has replaced it.
            if (is_newest || self.covered.contains_key(&write)) && !mutated!(SettledVersionsKept) {
                self.drop_covered(key, *seq);
            }
        }
    }

    /// Reverts the changes of the pending write at `seq` to `rows`.
    pub fn revert(&mut self, seq: Seq, rows: &[RevertedRow]) {
        self.index();
        for row in rows {
            let freed = match row {
                RevertedRow::Row { key } => self.take_version(key, seq).map_or(0, |write| write.bytes(key)),
                RevertedRow::Range { .. } => {
                    let from = self.ranges.partition_point(|range| range.seq < seq);
                    let to = self.ranges.partition_point(|range| range.seq <= seq);
                    self.ranges.drain(from..to).map(|range| range.bytes).sum::<usize>()
                }
            };
            self.bytes -= freed;
        }
    }

    fn take_version(&mut self, key: &Bytes, seq: Seq) -> Option<RecentWrite> {
        if self.rows.get(key)?.seq != seq {
            return self.covered.remove(&(key.clone(), seq));
        }
        let before = self.covered.range(below(key, seq)).next_back().map(|(place, _)| place.clone());
        match before.and_then(|place| self.covered.remove(&place)) {
            Some(uncovered) => self.rows.insert(key.clone(), uncovered),
            None => self.rows.remove(key),
        }
    }

    /// Tells that everything up to `applied` is in the store, and forgets what is old.
    pub fn applied(&mut self, now: Tick, applied: Seq) {
        // A mark stands for a quarter of the time, so that there are few of them.
        match self.marks.back_mut() {
            Some((at, seq)) if now.ms_since(*at) < RECENT_WRITES_MS / 4 => *seq = applied,
            Some(_) | None => self.marks.push_back((now, applied)),
        }
        // Forgetting visits all writes, so it waits until a quarter of the entries can go.
        let held = |upto: Seq| upto.0.saturating_sub(self.forgotten.0);
        if self.bytes > RECENT_BYTES_MAX && held(applied) >= held(self.last) / 4 {
            self.forget(applied);
        }
        self.tick(now);
    }

    /// Forgets what was applied long enough ago.
    pub fn tick(&mut self, now: Tick) {
        let mut upto = None;
        while let Some((at, seq)) = self.marks.front().copied() {
            if now.ms_since(at) < RECENT_WRITES_MS {
                break;
            }
            upto = Some(seq);
            self.marks.pop_front();
        }
        if let Some(seq) = upto {
            self.forget(seq);
        }
    }

    /// When `tick` is to forget something, at the latest.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Tick> {
        let are_few = self.bytes <= RECENT_RESTING_BYTES;
        let stay_ms = if are_few { RECENT_RESTING_MS } else { RECENT_WRITES_MS };
        self.marks.front().map(|(at, _)| at.plus_ms(stay_ms))
    }

    fn forget(&mut self, upto: Seq) {
        if upto <= self.forgotten {
            return;
        }
        self.forgotten = upto;
        self.rows.retain(|_, write| write.seq > upto);
        self.covered.retain(|_, write| write.seq > upto);
        self.ranges.retain(|range| range.seq > upto);
        self.listed.retain(|listed| listed.seq > upto);
        self.listed.shrink_to(4 * self.listed.len());
        self.covering.shrink_to(4 * self.covering.len());
        self.ranges.shrink_to(4 * self.ranges.len());
        self.bytes = self.count_bytes();
    }

    fn count_bytes(&self) -> usize {
        let rows = self.rows.iter().map(|(key, write)| write.bytes(key));
        let covered = self.covered.iter().map(|((key, _), write)| write.bytes(key));
        let ranges = self.ranges.iter().map(|range| range.bytes);
        rows.chain(covered).chain(ranges).chain(self.listed.iter().map(|listed| listed.bytes)).sum()
    }

    /// Keys and values of all versions and ranges.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// How many versions of the index are not the newest of their row.
    pub(crate) fn covered_versions(&self) -> usize {
        self.covered.len()
    }

    /// Everything at or below may be missing here.
    pub(crate) fn forgotten(&self) -> Seq {
        self.forgotten
    }

    /// The rows of `span` that were written, in key order, and whether each may be live. A range delete must skip the
    /// others: a new tombstone would keep them here, and the next range delete would find them again.
    pub(super) fn written<'a>(&'a self, span: &'a KeyRange) -> impl Iterator<Item = (&'a Bytes, bool)> {
        assert!(self.listed.is_empty(), "all writes are in the index");
        self.rows
            .range::<Bytes, _>(span.bounds())
            .map(|(key, newest)| (key, !self.stays_deleted(key, newest)))
    }

    /// Whether a row is deleted, whichever of its pending writes are reverted.
    fn stays_deleted(&self, key: &Bytes, newest: &RecentWrite) -> bool {
        let covered = || self.covered.range(below(key, newest.seq)).map(|(_, write)| write);
        let covers_deletes = || {
            covered().next().is_some_and(|oldest| self.is_final(oldest))
                && covered().all(RecentWrite::is_delete)
        };
        newest.is_delete() && (self.is_final(newest) || covers_deletes())
    }

    /// The newest write of each row of `span`, and the range tombstones over it, with their entries.
    pub(crate) fn within<'a>(&'a self, span: &'a KeyRange) -> impl Iterator<Item = (Seq, Found)> + 'a {
        assert!(self.listed.is_empty(), "all writes are in the index");
        let rows = self.rows.range::<Bytes, _>(span.start()..).take_while(|(key, _)| span.contains(key));
        let rows = rows.map(|(_, write)| (write.seq, write.version.clone(), write.is_pending));
        let ranges = self.ranges.iter().filter(|deleted| deleted.keys.overlaps(span));
        let ranges = ranges.map(|deleted| (deleted.seq, tombstone(deleted.ts), deleted.is_pending));
        rows.chain(ranges).map(|(seq, version, is_pending)| {
            (seq, Found { version, pending: (is_pending && seq > self.settled).then_some(seq) })
        })
    }

    /// Newest version of `key` among recent writes; a covering range tombstone reads as one.
    pub(crate) fn newest(&self, key: &[u8]) -> Option<Found> {
        assert!(self.listed.is_empty(), "all writes are in the index");
        let pending = |seq: Seq, is_pending: bool| (is_pending && seq > self.settled).then_some(seq);
        let point = self.rows.get(key).map(|write| Found {
            version: write.version.clone(),
            pending: pending(write.seq, write.is_pending),
        });
        let covering = self.ranges.iter().filter(|range| range.keys.contains(key));
        let covering = covering.max_by_key(|range| range.ts).map(|range| Found {
            version: tombstone(range.ts),
            pending: pending(range.seq, range.is_pending),
        });
        match (point, covering) {
            (Some(point), Some(range)) if range.version.ts > point.version.ts => Some(range),
            (Some(point), _) => Some(point),
            (None, range) => range,
        }
    }
}

/// The places of the covered versions of `key` before the entry at `seq`.
fn below(key: &Bytes, seq: Seq) -> Range<(Bytes, Seq)> {
    (key.clone(), Seq(0))..(key.clone(), seq)
}

pub(super) fn tombstone(ts: Hlc) -> Version {
    Version { ts, body: Body::Tombstone(Cause::Deleted), expires_ms: None }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn key(text: &'static str) -> Bytes {
        Bytes::from_static(text.as_bytes())
    }

    #[test]
    fn few_rows_stay_until_the_next_write_or_for_a_second() {
        let mut recent = Recent::default();
        let put = |bytes| {
            let body = Body::Value(Bytes::from(vec![7; bytes]));
            [Change::Put { key: key("n"), body, expires_ms: None }]
        };
        recent.note(Seq(1), Hlc(1), &put(10), false);
        recent.applied(Tick(0), Seq(1));
        assert_eq!(recent.next_deadline(), Some(Tick(RECENT_RESTING_MS)));
        recent.note(Seq(2), Hlc(2), &put(RECENT_RESTING_BYTES), false);
        assert_eq!(recent.next_deadline(), Some(Tick(RECENT_WRITES_MS)));
        recent.applied(Tick(RECENT_WRITES_MS), Seq(2));
        assert_eq!((recent.forgotten, recent.next_deadline()), (Seq(1), Some(Tick(2 * RECENT_WRITES_MS))));
    }

    /// The timestamp of the newest write of a row, and whether that is pending.
    fn look(recent: &mut Recent, row: u8) -> Option<(Hlc, Option<Seq>)> {
        recent.index();
        recent.newest(&[row]).map(|found| (found.version.ts, found.pending))
    }

    fn write(recent: &mut Recent, seq: u64, body: Body) {
        recent.note(Seq(seq), Hlc(seq), &[Change::Put { key: key("n"), body, expires_ms: None }], true);
        recent.index();
    }

    #[test]
    fn a_hot_row_keeps_its_pending_versions_and_one_more() {
        let mut recent = Recent::default();
        for seq in 1..=50_000 {
            write(&mut recent, seq, Body::Counter(0));
            recent.settled(Seq(seq.saturating_sub(10)));
        }
        assert_eq!((recent.covered.len(), recent.covering.len(), recent.bytes), (10, 10, 11 * 9));
        recent.settled(Seq(50_000));
        recent.forget(Seq(50_000));
        assert_eq!((recent.bytes, recent.covering.capacity(), recent.listed.capacity()), (0, 0, 0));
    }

    #[test]
    fn a_long_queue_of_one_row_is_reverted_in_any_order() {
        let mut recent = Recent::default();
        (1..=50_000).for_each(|seq| write(&mut recent, seq, Body::Counter(0)));
        recent.settled(Seq(1));
        drop(recent.clone());
        for seq in (2..=50_000).step_by(2).chain((3..50_000).step_by(2)) {
            recent.revert(Seq(seq), &[RevertedRow::Row { key: key("n") }]);
        }
        recent.settled(Seq(50_001));
        assert_eq!((look(&mut recent, b'n'), recent.bytes), (Some((Hlc(1), None)), 9));
    }

    #[test]
    fn a_large_backlog_is_forgotten_in_few_passes() {
        let (mut recent, value) = (Recent::default(), Bytes::from(vec![7; RECENT_BYTES_MAX]));
        (1..=1_000).for_each(|seq| write(&mut recent, seq, Body::Value(value.clone())));
        let mut passes = 0;
        for seq in (1..=1_000).map(Seq) {
            recent.settled(seq);
            recent.applied(Tick(0), seq);
            passes += usize::from(recent.forgotten == seq);
        }
        assert!(passes < 40 && recent.bytes == 0, "{passes} passes left {} bytes", recent.bytes);
    }

    proptest! {
        /// The model keeps every write that was neither reverted nor forgotten.
        #[test]
        fn the_index_answers_as_a_list_of_all_writes(
            steps in proptest::collection::vec((0..8_u8, 0..3_u8, 0..6_u64), 1..60),
        ) {
            let (mut early, mut late) = (Recent::default(), Recent::default());
            let mut model = BTreeMap::<Seq, (Change, bool)>::new();
            for (seq, (step, row, back)) in (1_u64..).zip(steps) {
                let (key, before) = (Bytes::from(vec![row]), Seq(seq.saturating_sub(back)));
                let both = [&mut early, &mut late];
                if step <= 4 {
                    let body = if step < 2 { Body::Counter(0) } else { Body::Tombstone(Cause::Deleted) };
                    let change = match step {
                        4 => Change::RangeTombstone { from: key.clone(), to: None },
                        _ => Change::Put { key: key.clone(), body, expires_ms: None },
                    };
                    for it in both { it.note(Seq(seq), Hlc(seq), std::slice::from_ref(&change), back > 0); }
                    model.insert(Seq(seq), (change, back > 0));
                } else if step > 5 {
                    let forgotten = if step == 7 { before } else { Seq(0) };
                    for recent in both {
                        recent.settled(before);
                        recent.forget(forgotten);
                    }
                    model.range_mut(..=before).for_each(|(_, (_, is_pending))| *is_pending = false);
                    model.retain(|seq, _| *seq > forgotten);
                } else if let Some((change, true)) = model.get(&before).cloned() {
                    for recent in both { recent.revert(before, &[RevertedRow::of(&change)]); }
                    model.remove(&before);
                }
                let newest = model.iter().rfind(|(_, (change, _))| match change {
                    Change::Put { key: written, .. } => *written == key,
                    Change::RangeTombstone { from, .. } => *from <= key,
                });
                let newest = newest.map(|(seq, (_, is_pending))| (Hlc(seq.0), is_pending.then_some(*seq)));
                let pending = model.values().filter(|(_, is_pending)| *is_pending).count();
                for recent in [&mut early, &mut late.clone()] {
                    prop_assert_eq!(look(recent, row), newest);
                    prop_assert_eq!(recent.bytes, recent.count_bytes());
                    prop_assert!(recent.covered.len() <= pending);
                }
            }
        }
    }

    #[test]
    fn a_row_may_be_live_while_a_revert_can_bring_it_back() {
        let (mut recent, deleted) = (Recent::default(), || Body::Tombstone(Cause::Deleted));
        let live = |recent: &Recent| recent.written(&KeyRange::all()).filter(|(_, is_live)| *is_live).count();
        for (seq, body) in (1..).zip([deleted(), Body::Counter(0), deleted(), deleted()]) {
            write(&mut recent, seq, body);
            assert_eq!(live(&recent), 1);
        }
        for (settled, rows) in [(1, 1), (2, 1), (3, 0), (4, 0)] {
            recent.settled(Seq(settled));
            assert_eq!(live(&recent), rows);
        }
    }
}
