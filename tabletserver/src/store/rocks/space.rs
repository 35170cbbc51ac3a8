//! Returns the space of deleted and replaced rows. The engine compacts only where new writes arrive, so a tablet at rest would
//! keep its garbage. A garbage pass measures each tablet, and one with much garbage is compacted.

use super::RocksStore;
use crate::store::Store as _;
use crate::store::gc::PassBytes;
use crate::store::leftovers::Span;
use crate::store::limits::{SPACE_GARBAGE_BYTES_MIN, SPACE_NEIGHBOUR_FILES, SPACE_REST_FACTOR};
use ebla_kernel::ids::TableId;
use ebla_kernel::key;
use ebla_kernel::range::KeyRange;
use rocksdb::{BottommostLevelCompaction, properties};
use std::collections::BTreeMap;
use std::sync::{MutexGuard, PoisonError};
use std::time::Instant;

/// The ranges that wait for a compaction.
#[derive(Default)]
pub(super) struct Wasteful {
    /// With their bytes on disk, and about how many of these stay.
    ranges: BTreeMap<Span, (u64, u64)>,
    rests_until: Option<Instant>,
}

impl RocksStore {
    /// Notes a range of which a third is garbage.
    pub(super) fn note_if_wasteful(&self, table: TableId, range: &KeyRange, bytes: PassBytes) {
        let on_disk = self.approximate_bytes(table, range);
        // Files also have what earlier passes removed. They lack what is not flushed, and they are compressed.
        let garbage = bytes.garbage.max(on_disk.saturating_sub(bytes.kept));
        if garbage >= SPACE_GARBAGE_BYTES_MIN.max(bytes.kept / 2) {
            let (from, to) = key::row_bounds(table, range);
            self.wasteful().ranges.insert(Span { from, to }, (on_disk, bytes.kept.min(on_disk)));
        }
    }

    /// Compacts one of these ranges, unless the last compaction was recent.
    pub(super) fn return_space(&self) {
        let began = Instant::now();
        if let Some(span) = self.next_wasteful()
            && self.flush().is_ok()
        {
            self.compact_span(&span, BottommostLevelCompaction::ForceOptimized);
            self.wasteful().rests_until = Some(Instant::now() + began.elapsed() * SPACE_REST_FACTOR);
        }
    }

    /// A range for whose new files the disk has space: a compaction that fills the disk stops all writes.
    fn next_wasteful(&self) -> Option<Span> {
        let mut wasteful = self.wasteful();
        if wasteful.ranges.is_empty() || wasteful.rests_until > Some(Instant::now()) {
            return None;
        }
        let (_, free) = crate::disk::statvfs(self.db.path()).unwrap_or((0, u64::MAX));
        let all = self.property(properties::LIVE_SST_FILES_SIZE);
        let fits = |(on_disk, kept): (u64, u64)| {
            kept + all.saturating_sub(on_disk).min(SPACE_NEIGHBOUR_FILES * self.file_bytes) < free / 2
        };
        wasteful.ranges.extract_if(.., |_, bytes| fits(*bytes)).next().map(|(span, _)| span)
    }

    fn wasteful(&self) -> MutexGuard<'_, Wasteful> {
        self.wasteful.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
