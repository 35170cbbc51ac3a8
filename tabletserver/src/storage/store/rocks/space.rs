//! Returns the space of deleted and replaced rows. The engine compacts only where new writes arrive, so a tablet at rest would
//! keep its garbage. A garbage pass measures each tablet, and one with much garbage is compacted.
//!
//! That also rewrites other rows in the same files. The more they outweigh the garbage, the longer a tablet waits between
//! two compactions.

use super::RocksStore;
use crate::storage::store::Store as _;
use crate::storage::store::gc::{PassBytes, is_wasteful};
use crate::storage::store::leftovers::Span;
use crate::storage::store::limits::{
    SPACE_AMPLIFICATION_FREE, SPACE_DELAY_MAX, SPACE_DELAY_STEP, SPACE_GARBAGE_VERSIONS_MIN,
    SPACE_NEIGHBOUR_FILES, SPACE_REST_FACTOR,
};
use ebla_kernel::ids::TableId;
use ebla_kernel::key;
use ebla_kernel::range::KeyRange;
use rocksdb::{BottommostLevelCompaction, properties};
use std::collections::BTreeMap;
use std::sync::{MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The ranges that wait for a compaction.
#[derive(Default)]
pub(super) struct Wasteful {
    ranges: BTreeMap<Span, RangeBytes>,
    /// When ranges were last compacted.
    compacted: BTreeMap<Span, Instant>,
    rests_until: Option<Instant>,
}

struct RangeBytes {
    on_disk: u64,
    /// About how many of those stay.
    kept: u64,
    garbage: u64,
}

impl RocksStore {
    /// Notes a range of which a third is garbage, by bytes or by versions.
    pub(super) fn note_if_wasteful(&self, table: TableId, range: &KeyRange, bytes: PassBytes) {
        let on_disk = self.approximate_bytes(table, range);
        // Files also have what earlier passes removed. They lack what is not flushed, and they are compressed.
        let garbage = bytes.garbage.max(on_disk.saturating_sub(bytes.kept));
        let has_many = bytes.garbage_versions >= SPACE_GARBAGE_VERSIONS_MIN.max(bytes.kept_versions / 2);
        if has_many || is_wasteful(garbage, bytes.kept) {
            let (from, to) = key::row_bounds(table, range);
            let bytes = RangeBytes { on_disk, kept: bytes.kept.min(on_disk), garbage };
            self.wasteful().ranges.insert(Span { from, to }, bytes);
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

    /// A range that is due, and for whose new files the disk has space: a compaction that fills the disk stops all writes.
    fn next_wasteful(&self) -> Option<Span> {
        let mut wasteful = self.wasteful();
        if wasteful.ranges.is_empty() || wasteful.rests_until > Some(Instant::now()) {
            return None;
        }
        let (_, free) = crate::host::disk::statvfs(self.db.path()).unwrap_or((0, u64::MAX));
        let all = self.property(properties::LIVE_SST_FILES_SIZE);
        let Wasteful { ranges, compacted, .. } = &mut *wasteful;
        compacted.retain(|_, at| at.elapsed() < SPACE_DELAY_MAX);
        let is_due = |span: &Span, bytes: &mut RangeBytes| {
            let others = all.saturating_sub(bytes.on_disk).min(SPACE_NEIGHBOUR_FILES * self.file_bytes);
            let rewritten = bytes.kept + others;
            rewritten < free / 2
                && compacted.get(span).is_none_or(|at| at.elapsed() >= delay(rewritten, bytes.garbage))
        };
        let (span, _) = ranges.extract_if(.., is_due).next()?;
        compacted.insert(span.clone(), Instant::now());
        Some(span)
    }

    fn wasteful(&self) -> MutexGuard<'_, Wasteful> {
        self.wasteful.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The least time between two compactions of a range.
fn delay(rewritten: u64, garbage: u64) -> Duration {
    let steps = (rewritten / garbage.max(1)).saturating_sub(SPACE_AMPLIFICATION_FREE);
    SPACE_DELAY_STEP * u32::try_from(steps).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::store::tests::Disk;

    #[test]
    fn a_range_is_not_compacted_again_and_again_for_little_garbage() {
        let disk = Disk::new();
        let is_due = |garbage| {
            let bytes = RangeBytes { on_disk: 0, kept: 1_000_000, garbage };
            disk.store().wasteful().ranges.insert(Span::all(), bytes);
            disk.store().next_wasteful().is_some()
        };
        assert_eq!([1_000, 1_000, 500_000].map(is_due), [true, false, true]);
    }
}
