//! The writes that a leader has sequenced lately, for conditions, adds and delete ranges that follow them.
//!
//! Many tablets get plain writes only, which look at no row. So writes wait in a list, and enter the index by key
//! when an operation needs it.

use super::Reject;
use crate::entry::RevertedRow;
use crate::hlc::Hlc;
use crate::ids::{Seq, Tick};
use crate::limits::{RECENT_BYTES_MAX, RECENT_RESTING_BYTES, RECENT_RESTING_MS, RECENT_WRITES_MS};
use crate::op::{Body, Cause, Change, Version};
use crate::range::KeyRange;
use bytes::Bytes;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};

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
    /// What a pending write lies on, should it be reverted.
    beneath: Option<Box<RecentWrite>>,
}

#[derive(Clone, Debug)]
struct RecentRange {
    seq: Seq,
    ts: Hlc,
    range: KeyRange,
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
    /// The index.
    rows: BTreeMap<Bytes, RecentWrite>,
    ranges: Vec<RecentRange>,
    /// Later than all writes of the index, oldest first.
    listed: Vec<Listed>,
    forgotten: Seq,
    /// No write at or below is pending.
    settled: Seq,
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
        self.listed.push(Listed { seq, ts, changes: changes.to_vec(), bytes, is_pending });
    }

    /// Puts all writes into the index. Only then can rows be looked up.
    pub(crate) fn index(&mut self) {
        for Listed { seq, ts, changes, is_pending, .. } in self.listed.drain(..) {
            for change in changes {
                match change {
                    Change::Put { key, body, expires_ms } => {
                        let version = Version { ts, body, expires_ms };
                        put(&mut self.rows, key, RecentWrite { seq, version, is_pending, beneath: None });
                    }
                    Change::RangeTombstone { from, to } => {
                        let range =
                            KeyRange::new(from, to).expect("a delete range was checked when it arrived");
                        self.ranges.push(RecentRange { seq, ts, range, is_pending });
                    }
                }
            }
        }
    }

    /// Tells that no write up to `upto` is pending any more.
    pub fn settled(&mut self, upto: Seq) {
        self.settled = upto.max(self.settled);
    }

    /// Reverts the changes of the pending write at `seq` to `rows`.
    pub fn revert(&mut self, seq: Seq, rows: &[RevertedRow]) {
        self.index();
        for row in rows {
            match row {
                RevertedRow::Row { key } => self.revert_row(seq, key),
                RevertedRow::Range { .. } => self.ranges.retain(|range| range.seq != seq),
            }
        }
    }

    fn revert_row(&mut self, seq: Seq, key: &Bytes) {
        let Some(mut top) = self.rows.remove(key) else { return };
        if top.seq == seq {
            if let Some(beneath) = top.beneath {
                self.rows.insert(key.clone(), *beneath);
            }
            return;
        }
        let mut below = &mut top.beneath;
        while let Some(write) = below {
            if write.seq == seq {
                *below = write.beneath.take();
                break;
            }
            below = &mut below.as_mut().expect("it was there a line before").beneath;
        }
        self.rows.insert(key.clone(), top);
    }

    /// Tells that everything up to `applied` is in the store, and forgets what is old.
    pub fn applied(&mut self, now: Tick, applied: Seq) {
        // A mark stands for a quarter of the time, so that there are few of them.
        match self.marks.back_mut() {
            Some((at, seq)) if now.ms_since(*at) < RECENT_WRITES_MS / 4 => *seq = applied,
            Some(_) | None => self.marks.push_back((now, applied)),
        }
        if self.bytes > RECENT_BYTES_MAX {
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
        self.ranges.retain(|range| range.seq > upto);
        self.listed.retain(|listed| listed.seq > upto);
        if self.listed.is_empty() {
            self.listed.shrink_to_fit();
        }
        let indexed = self.rows.iter().map(|(key, write)| key.len() + write.version.body.bytes());
        self.bytes = indexed.chain(self.listed.iter().map(|listed| listed.bytes)).sum();
    }

    /// Everything at or below may be missing here.
    pub(crate) fn forgotten(&self) -> Seq {
        self.forgotten
    }

    /// The rows that were written, in key order from `start` on.
    pub(super) fn keys_from(&self, start: Bytes) -> impl Iterator<Item = &Bytes> {
        assert!(self.listed.is_empty(), "all writes are in the index");
        self.rows.range(start..).map(|(key, _)| key)
    }

    /// The newest write of each row of `span`, and the range tombstones over it, with their entries.
    pub(crate) fn within<'a>(&'a self, span: &'a KeyRange) -> impl Iterator<Item = (Seq, Found)> + 'a {
        assert!(self.listed.is_empty(), "all writes are in the index");
        let rows = self.rows.range::<Bytes, _>(span.start()..).take_while(|(key, _)| span.contains(key));
        let rows = rows.map(|(_, write)| (write.seq, write.version.clone(), write.is_pending));
        let ranges = self.ranges.iter().filter(|deleted| deleted.range.overlaps(span));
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
        let covering = self.ranges.iter().filter(|range| range.range.contains(key));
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

/// Makes `write` the newest of its row.
fn put(rows: &mut BTreeMap<Bytes, RecentWrite>, key: Bytes, write: RecentWrite) {
    let is_pending = write.is_pending;
    match rows.entry(key) {
        Entry::Vacant(place) => drop(place.insert(write)),
        Entry::Occupied(mut known) => {
            let before = known.insert(write);
            known.get_mut().beneath = is_pending.then(|| Box::new(before));
        }
    }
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

    proptest! {
        #[test]
        fn it_makes_no_difference_when_writes_enter_the_index(
            steps in proptest::collection::vec((0..6_u8, 0..3_u8, 0..4_u64), 1..40),
        ) {
            let (mut early, mut late) = (Recent::default(), Recent::default());
            for (seq, (step, row, back)) in (1_u64..).zip(steps) {
                let (key, before) = (Bytes::from(vec![row]), Seq(seq.saturating_sub(back)));
                let put = [Change::Put { key: key.clone(), body: Body::Counter(0), expires_ms: None }];
                let deletion = [Change::RangeTombstone { from: key.clone(), to: None }];
                for recent in [&mut early, &mut late] {
                    match step {
                        0 | 1 => recent.note(Seq(seq), Hlc(seq), &put, step == 1),
                        2 => recent.note(Seq(seq), Hlc(seq), &deletion, back == 0),
                        3 => recent.revert(before, &[RevertedRow::Row { key: key.clone() }]),
                        4 => recent.settled(before),
                        _ => recent.forget(before),
                    }
                }
                early.index();
                // What lies beneath a reverted write may be remembered for longer.
                let forgotten = Hlc(late.forgotten.0);
                let is_kept = |(ts, _): &(Hlc, _)| *ts > forgotten;
                let found = look(&mut late.clone(), row).filter(is_kept);
                prop_assert_eq!(found, look(&mut early, row).filter(is_kept));
            }
        }
    }
}
