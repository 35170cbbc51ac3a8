//! A segment: the newest version of every row of a range, in one piece of memory.

use super::Found;
use crate::storage::store::limits::{CURSOR_WORK, FILL_ROWS_MIN, SEGMENT_BYTES, VERSIONS_STEPPED_MAX};
use crate::storage::store::prefetch::{LINE_BYTES, prefetch};
use crate::storage::store::scan_spec::{PageLimits, Stored};
use crate::storage::store::{Cursor, StoreError, after_row, malformed_key, split_stored, ts_of, user_key};
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::key::put_user_key;
use ebla_kernel::range::KeyRange;
use smallvec::SmallVec;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// What a cached segment costs beside its fields, rows and bounds, about: its place in the cache, and what the
/// allocator adds.
const CACHED_BYTES: usize = 272;

/// Hints in a cache line.
const LINE_HINTS: usize = LINE_BYTES / size_of::<u32>();

/// Lines that a search prefetches where it expects its row.
const GUESSED_LINES: usize = 4;

/// The rows of a range, tombstones included.
pub struct Segment {
    range: KeyRange,
    /// The user's key and the stored value of each row.
    bytes: Box<[u8]>,
    places: Box<[Place]>,
    /// The length of the prefix that all keys share.
    shared: usize,
    /// The next bytes of each key. A search of the keys themselves would wait for memory in each step.
    hints: Box<[u32]>,
    newest_ts: Hlc,
    was_read: AtomicBool,
}

/// Where a row stands in the bytes of its segment.
#[derive(Clone, Copy)]
struct Place {
    key_at: usize,
    value_at: usize,
    end: usize,
    ts: Hlc,
}

/// The first four bytes as a number. A greater hint means a greater key.
fn hint(bytes: &[u8]) -> u32 {
    u32::from_be_bytes(std::array::from_fn(|at| bytes.get(at).copied().unwrap_or(0)))
}

impl Segment {
    fn new(range: KeyRange, bytes: Box<[u8]>, places: Box<[Place]>) -> Self {
        let key = |place: &Place| &bytes[place.key_at..place.value_at];
        let [first, last] = [places.first(), places.last()].map(|place| place.map(key).unwrap_or_default());
        let shared = first.iter().zip(last).take_while(|(a, b)| a == b).count();
        let hints = places.iter().map(|place| hint(key(place).get(shared..).unwrap_or_default())).collect();
        let newest_ts = places.iter().map(|place| place.ts).max().unwrap_or(Hlc::MIN);
        Self { range, bytes, places, shared, hints, newest_ts, was_read: false.into() }
    }

    /// Prefetches what every search reads first, so that these cache misses overlap.
    pub(super) fn prefetch(&self) {
        self.range.end().and_then(|end| end.first()).into_iter().chain(self.bytes.first()).for_each(prefetch);
        self.hints.iter().step_by(LINE_HINTS).chain(self.hints.last()).for_each(prefetch);
    }

    fn key(&self, place: &Place) -> &[u8] {
        &self.bytes[place.key_at..place.value_at]
    }

    fn rows_below(&self, key: &[u8]) -> usize {
        let prefix = &self.bytes[..self.shared];
        let Some(wanted) = key.strip_prefix(prefix).map(hint) else {
            return if key < prefix { 0 } else { self.places.len() };
        };
        let below = self.hints.iter().filter(|hint| **hint < wanted).count();
        // Rows of a segment have about the same length. So their bytes can arrive together with their place.
        let guess = self.bytes.len() * below / self.places.len().max(1);
        self.bytes[guess..].iter().step_by(LINE_BYTES).take(GUESSED_LINES).for_each(prefetch);
        let ties = self.hints[below..].iter().take_while(|hint| **hint == wanted).count();
        below + self.places[below..below + ties].partition_point(|place| self.key(place) < key)
    }

    pub(super) fn range(&self) -> &KeyRange {
        &self.range
    }

    /// A read at this timestamp, or above it, sees the versions of the segment and no others.
    pub(in crate::storage::store) fn newest_ts(&self) -> Hlc {
        self.newest_ts
    }

    /// The rows that lie in `range`, by rising keys.
    pub(in crate::storage::store) fn versions_in(
        &self,
        range: &KeyRange,
    ) -> impl Iterator<Item = Stored<'_>> {
        let end = range.end().map_or(self.places.len(), |end| self.rows_below(end));
        let places = self.places.get(self.rows_below(range.start())..end).unwrap_or_default();
        places.iter().map(move |place| Stored {
            key: self.key(place),
            ts: place.ts,
            value: &self.bytes[place.value_at..place.end],
        })
    }

    /// What of `range` follows the segment.
    pub(in crate::storage::store) fn beyond(&self, range: &KeyRange) -> Option<KeyRange> {
        let start = self.range.end().filter(|end| !range.is_below(end))?;
        KeyRange::new(start.clone(), range.end().cloned()).ok()
    }

    /// Both as one, if `next` begins where this one ends and both are short.
    pub(super) fn followed_by(&self, next: &Self) -> Option<Self> {
        if self.rows_bytes() + next.rows_bytes() > SEGMENT_BYTES {
            return None;
        }
        let (range, by) = (self.range.followed_by(&next.range)?, self.bytes.len());
        let moved = |place: &Place| Place {
            key_at: place.key_at + by,
            value_at: place.value_at + by,
            end: place.end + by,
            ts: place.ts,
        };
        let places = self.places.iter().copied().chain(next.places.iter().map(moved)).collect();
        Some(Self::new(range, [&self.bytes[..], &next.bytes].concat().into(), places))
    }

    fn rows_bytes(&self) -> usize {
        self.bytes.len() + size_of_val(&*self.places)
    }

    /// The memory that it takes in the cache.
    pub(super) fn weight(&self) -> usize {
        let bounds = self.range.start().len() + self.range.end().map_or(0, Bytes::len);
        CACHED_BYTES + size_of::<Self>() + bounds + self.rows_bytes() + size_of_val(&*self.hints)
    }

    pub(super) fn note_read(&self) {
        // A store would take the cache line away from other cores.
        if !self.was_read.load(Ordering::Relaxed) {
            self.was_read.store(true, Ordering::Relaxed);
        }
    }

    /// Whether a scan has found it in the cache since the last call.
    pub(super) fn take_read(&self) -> bool {
        self.was_read.swap(false, Ordering::Relaxed)
    }
}

/// Reads the first rows of `range` from a cursor over it, about as many as are `wanted`.
///
/// # Errors
/// Those of the cursor, and `Corrupt`.
pub(super) fn read(
    cursor: &mut dyn Cursor,
    range: &KeyRange,
    wanted: &PageLimits,
) -> Result<Found, StoreError> {
    // The bounds of a request are parts of its frame, and would keep all of it in memory.
    let mut cutter = Cutter::new(Bytes::copy_from_slice(range.start()));
    let (mut rows, mut bytes, mut old_versions, mut prefix) = (0, 0, 0, Vec::new());
    cursor.seek_first();
    let end = loop {
        let Some(stored) = cursor.stored_key()? else {
            break range.end().map(|end| Bytes::copy_from_slice(end));
        };
        let has_enough = rows >= wanted.rows_max.max(FILL_ROWS_MIN)
            || bytes >= wanted.bytes_max
            || rows + old_versions >= wanted.work_max;
        if rows > 0 && has_enough {
            break Some(user_key(stored)?);
        }
        if cutter.is_full() {
            cutter.cut(Some(user_key(stored)?))?;
        }
        let (row, ts) = split_stored(stored)?;
        bytes += cutter.add(stored, ts, cursor.stored_value())?;
        rows += 1;
        prefix.clear();
        prefix.extend_from_slice(row);
        old_versions += leave_row(cursor, &prefix)?;
    };
    cutter.cut(end)?;
    Ok(Found { segments: cutter.segments, work: CURSOR_WORK + old_versions })
}

/// Goes from the newest version of the row `prefix` to the next row. Gives the number of older versions that it met.
fn leave_row(cursor: &mut dyn Cursor, prefix: &[u8]) -> Result<usize, StoreError> {
    for met in 0..VERSIONS_STEPPED_MAX {
        cursor.step();
        if ts_of(cursor, prefix)?.is_none() {
            return Ok(met);
        }
    }
    cursor.seek(&after_row(prefix));
    Ok(VERSIONS_STEPPED_MAX)
}

/// Makes segments of rising rows.
struct Cutter {
    segments: SmallVec<Arc<Segment>, 1>,
    /// Where the next segment begins, and its rows so far.
    start: Bytes,
    bytes: Vec<u8>,
    places: Vec<Place>,
}

impl Cutter {
    fn new(start: Bytes) -> Self {
        Self {
            segments: SmallVec::new(),
            start,
            bytes: Vec::with_capacity(2 * SEGMENT_BYTES),
            places: Vec::new(),
        }
    }

    /// Adds a row; gives the bytes of its key and value.
    fn add(&mut self, stored_key: &[u8], ts: Hlc, stored_value: &[u8]) -> Result<usize, StoreError> {
        let key_at = self.bytes.len();
        put_user_key(stored_key, &mut self.bytes).map_err(|_| malformed_key(stored_key))?;
        let value_at = self.bytes.len();
        self.bytes.extend_from_slice(stored_value);
        self.places.push(Place { key_at, value_at, end: self.bytes.len(), ts });
        Ok(self.bytes.len() - key_at)
    }

    fn is_full(&self) -> bool {
        self.bytes.len() + size_of_val(&self.places[..]) >= SEGMENT_BYTES
    }

    /// Ends a segment below `end`, and begins the next one there.
    fn cut(&mut self, end: Option<Bytes>) -> Result<(), StoreError> {
        let start = std::mem::replace(&mut self.start, end.clone().unwrap_or_default());
        let range =
            KeyRange::new(start, end).map_err(|_| StoreError::corrupt("rows that are out of order"))?;
        self.segments.push(Arc::new(Segment::new(range, self.bytes[..].into(), self.places[..].into())));
        self.bytes.clear();
        self.places.clear();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_kernel::ids::TableId;
    use ebla_kernel::key::encode_row;
    use proptest::prelude::*;

    const KEYS: &str = "b?(bbbb)?[\0bc]{0,3}";

    proptest! {
        #[test]
        fn a_search_counts_the_lower_keys(keys in prop::collection::btree_set(KEYS, 0..6), wanted in KEYS) {
            let mut cutter = Cutter::new(Bytes::new());
            for key in &keys {
                cutter.add(&encode_row(TableId(1), key.as_bytes(), Hlc(1)), Hlc(1), b"v").unwrap();
            }
            cutter.cut(None).unwrap();
            prop_assert_eq!(cutter.segments[0].rows_below(wanted.as_bytes()), keys.range(..wanted).count());
        }
    }
}
