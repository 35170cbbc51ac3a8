//! The dead ranges of one table. No two of them overlap.
//!
//! A merged range has the later timestamp of its parts, and an earlier read cannot use it. So neighbours merge only
//! when their ages are similar. A read of the recent past, such as that of a transaction, still skips the old rows.

use crate::storage::store::limits::{DEAD_AGE_FACTOR, DEAD_CUTS_MAX, DEAD_NEIGHBOURS_MAX, DEAD_RANGE_BYTES};
use crate::storage::store::scan_spec::Order;
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::range::KeyRange;
use std::collections::{BTreeMap, btree_map};
use std::iter::successors;
use std::ops::Bound::{Excluded, Included, Unbounded};

/// When the first and the last of some rows died.
#[derive(Clone, Copy)]
pub(super) struct Period {
    pub(super) first: Hlc,
    pub(super) last: Hlc,
}

impl Period {
    /// That of no rows.
    pub(super) const EMPTY: Self = Self { first: Hlc::MAX, last: Hlc::MIN };

    pub(super) fn hull(self, other: Self) -> Self {
        Self { first: self.first.min(other.first), last: self.last.max(other.last) }
    }

    /// Its length as a multiple of its age.
    fn spread(self, now: Hlc) -> u64 {
        self.last.0.saturating_sub(self.first.0) / now.0.saturating_sub(self.last.0).max(1)
    }
}

struct DeadRange {
    range: KeyRange,
    died: Period,
    /// The tick of its last use. The lowest ones are evicted.
    used: u64,
    /// Writes that have cut it since then.
    cuts: u32,
    /// Whether a write has made its start, and its end.
    is_cut: [bool; 2],
}

impl DeadRange {
    fn new(range: KeyRange, died: Period, used: u64) -> Self {
        Self { range, died, used, cuts: 0, is_cut: [false; 2] }
    }

    fn bytes(&self) -> usize {
        DEAD_RANGE_BYTES + self.range.bytes()
    }
}

/// Dead ranges in key order.
#[derive(Default)]
pub(super) struct DeadSet {
    by_start: BTreeMap<Bytes, DeadRange>,
    bytes: usize,
}

/// The part of a range that remains to be read.
pub(super) struct Rest {
    pub(super) range: KeyRange,
    /// Its beginning, up to the next dead range.
    pub(super) gap: KeyRange,
}

impl DeadSet {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        self.holding(key).is_some()
    }

    /// Skips the dead ranges with which `range` begins for a read at `at`. None if they cover it.
    pub(super) fn skip(&mut self, range: &KeyRange, (order, at): (Order, Hlc), tick: u64) -> Option<Rest> {
        let mut usable = self.overlapping(range).map(|(_, dead)| dead).filter(|dead| dead.died.last <= at);
        let mut range = range.clone();
        while let Some(dead) = if order == Order::Forward { usable.next() } else { usable.next_back() } {
            if let Some(gap) = order.before(&range, &dead.range) {
                return Some(Rest { range, gap });
            }
            (dead.used, dead.cuts) = (tick, 0);
            range = order.after(&range, &dead.range)?;
        }
        Some(Rest { gap: range.clone(), range })
    }

    /// Adds a range that a read at `at` has found dead. It replaces what it overlaps.
    pub(super) fn insert(&mut self, range: &KeyRange, (died, at): (Period, Hlc), tick: u64) {
        // The bounds of a request are parts of its frame, and would keep all of it in memory.
        let copy = |bound: &Bytes| Bytes::copy_from_slice(bound);
        let Ok(range) = KeyRange::new(copy(range.start()), range.end().map(copy)) else { return };
        for old in self.remove(&range, Hlc::MIN) {
            old.range.without(&range).for_each(|range| self.put(DeadRange { range, ..old }));
        }
        self.put(DeadRange::new(range.clone(), died, tick));
        while let Some((both, died)) = self.next_merge(range.start(), at) {
            self.remove(&both, Hlc::MIN);
            self.put(DeadRange::new(both, died, tick));
        }
    }

    /// Takes a row out of its dead range.
    pub(super) fn cut(&mut self, key: &[u8]) {
        let row = KeyRange::only(key);
        let Some(old) = self.remove(&row, Hlc::MIN).pop().filter(|old| old.cuts < DEAD_CUTS_MAX) else {
            return;
        };
        for range in old.range.without(&row) {
            let is_cut = if range.is_below(key) { [old.is_cut[0], true] } else { [true, old.is_cut[1]] };
            let mut part = DeadRange { range, cuts: old.cuts + 1, is_cut, ..old };
            // Two written rows are mostly neighbours, so this part is the first to be evicted or merged.
            if is_cut == [true; 2] {
                (part.used, part.died.first) = (0, Hlc::MAX);
            }
            self.put(part);
        }
    }

    /// Forgets the ranges that overlap `range`, and in which a row died at or after `ts`.
    pub(super) fn forget(&mut self, range: &KeyRange, ts: Hlc) {
        self.remove(range, ts);
    }

    /// When each range was last used.
    pub(super) fn ticks(&self) -> impl Iterator<Item = u64> {
        self.by_start.values().map(|dead| dead.used)
    }

    /// Forgets the ranges that were not used after `tick`.
    pub(super) fn evict(&mut self, tick: u64) {
        self.by_start.retain(|_, dead| dead.used > tick);
        self.bytes = self.by_start.values().map(DeadRange::bytes).sum();
    }

    /// The two that should merge next, among the adjoining ranges around `key`.
    fn next_merge(&self, key: &[u8], now: Hlc) -> Option<(KeyRange, Period)> {
        let first = successors(self.holding(key), |dead| {
            let below = (Unbounded, Excluded(&dead.range.start()[..]));
            let (_, before) = self.by_start.range::<[u8], _>(below).next_back()?;
            before.range.is_followed_by(&dead.range).then_some(before)
        });
        let all: Vec<&DeadRange> =
            successors(first.last(), |dead| self.by_start.get(dead.range.end()?)).collect();
        let pairs = all.windows(2).map(|pair| (pair, pair[0].died.hull(pair[1].died)));
        let (pair, died) = pairs.min_by_key(|(_, died)| died.spread(now))?;
        let is_due = died.spread(now) < DEAD_AGE_FACTOR || all.len() > DEAD_NEIGHBOURS_MAX;
        is_due.then(|| (pair[0].range.hull(&pair[1].range), died))
    }

    fn holding(&self, key: &[u8]) -> Option<&DeadRange> {
        let (_, dead) = self.by_start.range::<[u8], _>((Unbounded, Included(key))).next_back()?;
        dead.range.contains(key).then_some(dead)
    }

    fn overlapping(&mut self, range: &KeyRange) -> btree_map::RangeMut<'_, Bytes, DeadRange> {
        let start = self.holding(range.start()).map_or(range, |dead| &dead.range).start().clone();
        let end = range.end().map_or(Unbounded, |end| Excluded(&end[..]));
        self.by_start.range_mut::<[u8], _>((Included(&start[..]), end))
    }

    fn put(&mut self, dead: DeadRange) {
        self.bytes += dead.bytes();
        self.by_start.insert(dead.range.start().clone(), dead);
    }

    fn remove(&mut self, range: &KeyRange, ts: Hlc) -> Vec<DeadRange> {
        let found = self.overlapping(range).filter(|(_, dead)| dead.died.last >= ts);
        let starts: Vec<Bytes> = found.map(|(start, _)| start.clone()).collect();
        let removed: Vec<DeadRange> = starts.iter().filter_map(|start| self.by_start.remove(start)).collect();
        self.bytes -= removed.iter().map(DeadRange::bytes).sum::<usize>();
        removed
    }
}
