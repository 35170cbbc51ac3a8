//! The range cache: for ranges that were scanned, the newest version of each row, in key order.
//!
//! A cursor of the store merges memtables and files, and steps over the old versions of each row. A scan that finds
//! its range here only copies rows (`docs/internals/decisions/caches.md`).
//!
//! The cache holds *segments*, which never change. A write removes the segment of its row before it is acknowledged.
//!
//! A write may also change a row that a scan has just read for the cache. So the scan registers its range as a *fill*
//! before it opens its cursor. A write cuts that fill off at its row. Only segments within the rest enter the cache.
//!
//! The cache knows neither tablets, nor expiry, nor range tombstones.
//!
//! | File | What it holds |
//! |---|---|
//! | `segment.rs` | a segment, and how a cursor's rows become segments |
//! | `segments.rs` | all cached segments in key order, and which of them leaves |

mod segment;
mod segments;

pub(super) use segment::Segment;

use super::scan_spec::PageLimits;
use super::{Cursor, StoreError};
use bytes::Bytes;
use ebla_kernel::ids::TableId;
use ebla_kernel::range::KeyRange;
use segments::Segments;
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

/// Ranges of rows, by table and key.
pub struct RangeCache {
    state: RwLock<State>,
}

struct State {
    segments: Segments,
    /// The ranges that scans are reading, as far as nothing in them has changed since; by number.
    fills: BTreeMap<u64, (TableId, KeyRange)>,
    last_fill: u64,
}

/// The rows at the start of a range.
pub(super) struct Found {
    /// At least one. The first holds the start, and each other begins where the one before ends.
    pub(super) segments: SmallVec<Arc<Segment>, 1>,
    /// What a cursor did for them beside taking their rows, in versions that it looked at.
    pub(super) work: usize,
}

impl RangeCache {
    /// A cache of `bytes_max` bytes; 0 keeps nothing.
    pub(super) fn new(bytes_max: usize) -> Self {
        let state = State { segments: Segments::new(bytes_max), fills: BTreeMap::new(), last_fill: 0 };
        Self { state: RwLock::new(state) }
    }

    /// The rows at the start of `range`. If they are not cached, it reads about as many as `wanted` from the cursor
    /// that `open` gives for a range.
    ///
    /// # Errors
    /// Those of the cursor.
    pub(super) fn read<'a>(
        &self,
        table: TableId,
        range: &KeyRange,
        wanted: &PageLimits,
        open: impl FnOnce(&KeyRange) -> Result<Box<dyn Cursor + 'a>, StoreError>,
    ) -> Result<Found, StoreError> {
        if let Some(segment) = self.state().segments.for_scan(table, range.start()) {
            segment.note_read();
            return Ok(Found { segments: SmallVec::from([Arc::clone(segment)]), work: 0 });
        }
        let (fill, gap) = self.state_mut().begin_fill(table, range);
        let found = open(&gap).and_then(|mut cursor| segment::read(&mut *cursor, &gap, wanted));
        self.state_mut().end_fill(fill, found.as_ref().map_or(&[], |found| &found.segments));
        found
    }

    /// To be called after versions of these rows were put into the store, or removed from it.
    pub(super) fn forget_rows<'k>(&self, rows: impl Iterator<Item = (TableId, &'k [u8])>) {
        // Most writes go to ranges that nobody scans, and they keep no scan waiting.
        let state = self.state();
        let known: Vec<_> = rows.filter(|(table, key)| state.knows(*table, key)).collect();
        drop(state);
        if known.is_empty() {
            return;
        }
        let mut state = self.state_mut();
        for (table, key) in known {
            state.segments.remove_holding(table, key);
            state.fills.retain(|_, (of, range)| *of != table || end_below(range, key));
        }
    }

    /// To be called after anything in a range was changed.
    pub(super) fn forget_range(&self, table: TableId, range: &KeyRange) {
        let mut state = self.state_mut();
        state.segments.remove_overlapping(table, range);
        state.fills.retain(|_, (of, filled)| *of != table || !filled.overlaps(range));
    }

    /// Bytes that the cached segments take.
    pub(super) fn bytes(&self) -> usize {
        self.state().segments.bytes()
    }

    fn state(&self) -> RwLockReadGuard<'_, State> {
        self.state.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn state_mut(&self) -> RwLockWriteGuard<'_, State> {
        self.state.write().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// Whether a segment or a fill has the row.
    fn knows(&self, table: TableId, key: &[u8]) -> bool {
        self.segments.holding(table, key).is_some()
            || self.fills.values().any(|(of, range)| *of == table && range.contains(key))
    }

    /// Announces a fill of `range` up to its first segment. Gives its number and that gap.
    fn begin_fill(&mut self, table: TableId, range: &KeyRange) -> (u64, KeyRange) {
        let mut gap = range.clone();
        if let Some(next) = self.segments.next_start(table, range.start()) {
            end_below(&mut gap, next);
        }
        self.last_fill += 1;
        self.fills.insert(self.last_fill, (table, gap.clone()));
        (self.last_fill, gap)
    }

    /// Caches those segments of a fill that no change has overtaken.
    fn end_fill(&mut self, fill: u64, segments: &[Arc<Segment>]) {
        let Some((table, unchanged)) = self.fills.remove(&fill) else { return };
        for segment in segments.iter().filter(|segment| unchanged.covers(segment.range())) {
            self.segments.insert(table, segment);
        }
    }
}

/// Lets `range` end below `key`, if it holds that. False if nothing of it would be left.
fn end_below(range: &mut KeyRange, key: &[u8]) -> bool {
    if !range.contains(key) {
        return true;
    }
    let Ok(below) = KeyRange::new(range.start().clone(), Some(Bytes::copy_from_slice(key))) else {
        return false;
    };
    *range = below;
    true
}
