//! A shard of the row cache: records in one piece of memory, which is used in a circle.
//!
//! ```text
//!   newer ──▶ newest │ gap │ oldest ──▶ newer
//! ```
//!
//! A new record takes the start of the gap. The gap grows to the right: a record there leaves, unless it was read since
//! the gap last came by. Then it moves to the other side. A version of the same length replaces its row in place.
//!
//! Invariant: records fill all bytes outside of the gap, and each slot of the index names the start of one.

use super::Row;
use super::index::{ALIGNMENT, Index, REACH_BYTES, Slot};
use crate::storage::store::limits::{
    ROW_CACHE_INDEX_SHARE, ROW_CACHE_PREFETCHED_BYTES, ROW_CACHE_ROW_SHARE_MAX, ROWS_SPARED_MAX,
};
use crate::storage::store::prefetch::{LINE_BYTES, prefetch};
use crate::storage::store::value;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::op::Version;
use std::ops::Range;

/// The most memory that a shard can use.
pub(super) const SHARD_BYTES_MAX: usize = REACH_BYTES;

/// Some of the cached rows.
pub(super) struct Shard {
    records: Vec<u8>,
    gap: Range<usize>,
    index: Index,
    records_bytes_max: usize,
    index_bytes_max: usize,
    /// The gap has come to the end of the memory, so rows leave for new ones.
    is_full: bool,
}

/// What stands before the key and the stored value of a record.
#[derive(Clone, Copy)]
struct Head {
    generation: u64,
    ts: Hlc,
    hash: u32,
    key_bytes: usize,
    value_bytes: usize,
}

impl Head {
    const BYTES: usize = 28;

    fn read(record: &[u8]) -> Self {
        let bytes: &[u8; Self::BYTES] = record.first_chunk().expect("a record begins with its head");
        let long = |at: usize| u64::from_ne_bytes(std::array::from_fn(|n| bytes[at + n]));
        let short = |at: usize| u32::from_ne_bytes(std::array::from_fn(|n| bytes[at + n]));
        let (key_bytes, value_bytes) = (short(20) as usize, short(24) as usize);
        Self { generation: long(0), ts: Hlc(long(8)), hash: short(16), key_bytes, value_bytes }
    }

    fn write(&self, record: &mut [u8]) {
        let short =
            |bytes: usize| u32::try_from(bytes).expect("a record is shorter than its shard").to_ne_bytes();
        record[..8].copy_from_slice(&self.generation.to_ne_bytes());
        record[8..16].copy_from_slice(&self.ts.0.to_ne_bytes());
        record[16..20].copy_from_slice(&self.hash.to_ne_bytes());
        record[20..24].copy_from_slice(&short(self.key_bytes));
        record[24..28].copy_from_slice(&short(self.value_bytes));
    }

    fn key(&self) -> Range<usize> {
        Self::BYTES..Self::BYTES + self.key_bytes
    }

    fn value(&self) -> Range<usize> {
        self.key().end..self.key().end + self.value_bytes
    }

    /// The length of the whole record.
    fn span(&self) -> usize {
        self.value().end.next_multiple_of(ALIGNMENT)
    }
}

impl Shard {
    /// A shard of up to [`SHARD_BYTES_MAX`]. It takes memory as rows come.
    pub(super) fn new(bytes_max: usize) -> Self {
        assert!(bytes_max <= SHARD_BYTES_MAX, "the index reaches all records");
        let index_bytes_max = bytes_max / ROW_CACHE_INDEX_SHARE;
        Self {
            records: Vec::new(),
            gap: 0..0,
            index: Index::new(0),
            records_bytes_max: bytes_max - index_bytes_max,
            index_bytes_max,
            is_full: false,
        }
    }

    /// The memory in use. Records of rows that were removed count until the gap comes by.
    pub(super) fn bytes(&self) -> usize {
        if self.records.is_empty() { 0 } else { self.records.len() + self.index.bytes() }
    }

    /// Whether some of its memory was never used.
    pub(super) fn has_room(&self) -> bool {
        !self.is_full && self.records.len() < self.records_bytes_max / 16 * 15
    }

    /// The cached version of a row, with a value of its own.
    pub(super) fn get(&self, row: &Row<'_>) -> Option<Version> {
        let slot = self.find(row)?;
        slot.note_read();
        let record = &self.records[slot.at()..];
        let head = Head::read(record);
        value::decode_copied(head.ts, &record[head.value()]).ok()
    }

    /// The timestamp and the stored value of the cached version of a row. This is no read that keeps the row.
    pub(super) fn look(&self, row: &Row<'_>) -> Option<(Hlc, &[u8])> {
        let record = &self.records[self.find(row)?.at()..];
        let head = Head::read(record);
        Some((head.ts, &record[head.value()]))
    }

    /// Caches a version in place of any other one of its row. If it is too long, the row only leaves. Returns
    /// whether it is cached.
    pub(super) fn put(&mut self, row: &Row<'_>, version: &Version) -> bool {
        let Version { ts, ref body, expires_ms } = *version;
        let (key_bytes, value_bytes) = (row.key.len(), value::stored_bytes(body, expires_ms));
        let head = Head { generation: row.generation, ts, hash: row.hash, key_bytes, value_bytes };
        let at = match self.find(row).map(Slot::at) {
            Some(at) if self.head(at).span() == head.span() => at,
            other => {
                other.inspect(|at| self.index.remove(row.hash, *at));
                if head.span() > self.records_bytes_max / ROW_CACHE_ROW_SHARE_MAX {
                    return false;
                }
                self.add(&head)
            }
        };
        let record = &mut self.records[at..];
        head.write(record);
        record[head.key()].copy_from_slice(row.key);
        value::put(body, expires_ms, &mut &mut record[head.value()]);
        true
    }

    pub(super) fn remove(&mut self, row: &Row<'_>) {
        if let Some(at) = self.find(row).map(Slot::at) {
            self.index.remove(row.hash, at);
        }
    }

    /// Asks the processor to fetch what says where the row with this hash is.
    pub(super) fn prefetch_slots(&self, hash: u32) {
        self.index.prefetch(hash);
    }

    /// Asks it to fetch the start of that row's record.
    pub(super) fn prefetch_record(&self, hash: u32) {
        let Some(slot) = self.index.find(hash).next() else { return };
        self.records[slot.at()..]
            .iter()
            .take(ROW_CACHE_PREFETCHED_BYTES)
            .step_by(LINE_BYTES)
            .for_each(prefetch);
    }

    fn find(&self, row: &Row<'_>) -> Option<&Slot> {
        self.index.find(row.hash).find(|slot| self.holds(slot.at(), row))
    }

    fn holds(&self, at: usize, row: &Row<'_>) -> bool {
        let head = self.head(at);
        head.generation == row.generation && self.records[at..][head.key()] == *row.key
    }

    fn head(&self, at: usize) -> Head {
        Head::read(&self.records[at..])
    }

    /// Takes a place for a new record, and enters it into the index.
    fn add(&mut self, head: &Head) -> usize {
        if self.index.is_crowded() && 2 * self.index.bytes() <= self.index_bytes_max {
            self.grow_index();
        }
        self.widen_gap(head.span());
        let at = self.gap.start;
        self.gap.start += head.span();
        self.index.add(head.hash, at);
        at
    }

    /// The larger index knows of no read.
    fn grow_index(&mut self) {
        // The last step takes all that is left.
        let is_last = 4 * self.index.bytes() > self.index_bytes_max;
        let mut grown = Index::new(if is_last { self.index_bytes_max } else { 2 * self.index.bytes() });
        for Range { start: mut at, end } in [0..self.gap.start, self.gap.end..self.records.len()] {
            while at < end {
                let head = self.head(at);
                if self.index.slot_of(head.hash, at).is_some() {
                    grown.add(head.hash, at);
                }
                at += head.span();
            }
        }
        self.index = grown;
    }

    fn widen_gap(&mut self, bytes: usize) {
        let mut spared = 0;
        while self.gap.len() < bytes {
            if self.gap.end < self.records.len() {
                spared += usize::from(self.pass_oldest(spared < ROWS_SPARED_MAX));
            } else if self.gap.start + bytes <= self.records_bytes_max {
                // The system gives the memory page by page, as it is written.
                self.records.reserve_exact(self.records_bytes_max - self.records.len());
                self.gap.end = self.gap.start + bytes;
                self.records.resize(self.gap.end, 0);
            } else {
                self.records.truncate(self.gap.start);
                (self.gap, self.is_full) = (0..0, true);
            }
        }
    }

    /// Moves the end of the gap over the oldest record. Returns whether that stays.
    fn pass_oldest(&mut self, may_stay: bool) -> bool {
        let (at, head) = (self.gap.end, self.head(self.gap.end));
        let stays = may_stay && self.index.slot_of(head.hash, at).is_some_and(Slot::was_read);
        self.index.remove(head.hash, at);
        self.gap.end += head.span();
        if stays {
            self.records.copy_within(at..self.gap.end, self.gap.start);
            self.index.add(head.hash, self.gap.start);
            self.gap.start += head.span();
        }
        stays
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_kernel::op::{Body, Cause};
    use proptest::prelude::*;
    use std::collections::HashMap;

    fn row(key: &[u8]) -> Row<'_> {
        Row { generation: 1, key, hash: xxhash_rust::xxh3::xxh3_64(key) as u32 }
    }

    fn version(ts: u64, bytes: usize) -> Version {
        let body = match bytes {
            0 => Body::Tombstone(Cause::Expired),
            1 => Body::Counter(ts as i64),
            _ => Body::Value(vec![ts as u8; bytes].into()),
        };
        Version { ts: Hlc(ts), body, expires_ms: ts.is_multiple_of(3).then_some(ts) }
    }

    #[test]
    fn rows_that_are_read_stay_while_others_pass() {
        let mut shard = Shard::new(64 * 1024);
        shard.put(&row(b"hot"), &version(1, 100));
        shard.put(&row(b"cold"), &version(1, 100));
        for number in 0..10_000_u32 {
            assert_eq!(shard.get(&row(b"hot")), Some(version(1, 100)), "after {number} others");
            shard.put(&row(&number.to_be_bytes()), &version(1, 100));
        }
        assert_eq!(shard.get(&row(b"cold")), None);
    }

    #[test]
    fn nearly_all_rows_of_usual_length_that_fit_are_found() {
        let mut shard = Shard::new(SHARD_BYTES_MAX);
        let mut rows = 0_u32;
        while shard.has_room() {
            shard.put(&row(&rows.to_be_bytes()), &version(1, 120));
            rows += 1;
        }
        assert!(rows as usize * 185 > SHARD_BYTES_MAX, "{rows} rows");
        let lost = (0..rows).filter(|number| shard.get(&row(&number.to_be_bytes())).is_none()).count();
        assert!(1_000 * lost < rows as usize, "{lost} of {rows}");
    }

    #[test]
    fn versions_of_the_same_length_take_no_more_memory() {
        let mut shard = Shard::new(64 * 1024);
        shard.put(&row(b"k"), &version(1, 100));
        let bytes = shard.bytes();
        (2..1_000).for_each(|ts| assert!(shard.put(&row(b"k"), &version(3 * ts + 1, 100))));
        assert_eq!(shard.bytes(), bytes);
    }

    proptest! {
        #[test]
        fn a_row_is_its_last_version_or_missing(
            bytes_max in 0..8_192_usize,
            // Few hashes fill buckets, and let different rows have the same one.
            hashes in prop_oneof![1..4_u32, Just(u32::MAX)],
            steps in proptest::collection::vec((0..8_u8, 0..60_u8, 1..3_u64, 0..300_usize), 0..600),
        ) {
            let (mut shard, mut last) = (Shard::new(bytes_max), HashMap::new());
            for (ts, (step, key, generation, bytes)) in (1..).zip(steps) {
                let key = [key];
                let row = Row { generation, key: &key, hash: row(&key).hash % hashes };
                match step {
                    0 => {
                        shard.remove(&row);
                        last.remove(&(generation, key));
                    }
                    1..4 => {
                        let is_cached = shard.put(&row, &version(ts, bytes));
                        prop_assert_eq!(shard.look(&row).map(|(ts, _)| ts), is_cached.then_some(Hlc(ts)));
                        last.insert((generation, key), version(ts, bytes));
                    }
                    _ => {
                        shard.prefetch_record(row.hash);
                        let found = shard.get(&row);
                        prop_assert!(found.is_none() || found.as_ref() == last.get(&(generation, key)));
                    }
                }
                prop_assert!(shard.bytes() <= bytes_max.max(1_024));
            }
        }
    }
}
