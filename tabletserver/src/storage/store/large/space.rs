//! Returns the space of removed values. RocksDB's own collection would rewrite old blob files in every compaction.
//!
//! 1. A compaction of all keys tells the engine which values are garbage. It deletes blob files that have nothing else.
//! 2. While a third of the rest is garbage, further compactions rewrite the oldest blob files.

use super::engine::Engine;
use crate::host::full_disk::reserve;
use crate::storage::store::limits::{
    LARGE_DISK_SHORT_PART, LARGE_GARBAGE_PART, LARGE_PAUSE_MIN, LARGE_REMOVED_PART, LARGE_RESERVE_BYTES,
    LARGE_REWRITE_BYTES, LARGE_REWRITE_ROUNDS,
};
use rocksdb::{BottommostLevelCompaction, CompactOptions};
use std::collections::BTreeMap;
use std::fs;
use std::sync::PoisonError;
use std::sync::atomic::Ordering;
use std::time::Instant;

const RESERVE: &str = "reserve";

impl Engine {
    /// Takes one step, unless the last one was recent. A step that fails is repeated later.
    pub(super) fn return_space(&self) {
        let (mut due, began) =
            (self.space_due.lock().unwrap_or_else(PoisonError::into_inner), Instant::now());
        if *due <= began {
            self.step();
            *due = Instant::now() + LARGE_PAUSE_MIN.max(2 * began.elapsed());
        }
    }

    /// Blob files go only after a flush, for which a full disk needs the space of the reserve.
    pub(super) fn free_reserve(&self) {
        fs::remove_file(self.db.path().join(RESERVE)).ok();
    }

    fn step(&self) {
        let (disk, free) = crate::host::disk::statvfs(self.db.path()).unwrap_or((0, u64::MAX));
        let (removed, (bytes, garbage)) = (self.removed_bytes.load(Ordering::Relaxed), self.blob_bytes());
        if bytes < 4 * LARGE_RESERVE_BYTES {
            self.free_reserve();
        } else if free > 4 * LARGE_RESERVE_BYTES {
            reserve::take(&self.db.path().join(RESERVE), LARGE_RESERVE_BYTES).ok();
        }
        let is_short = free < disk / LARGE_DISK_SHORT_PART;
        let has_removed = removed > if is_short { 0 } else { bytes / LARGE_REMOVED_PART };
        let is_wasteful = |(bytes, garbage): (u64, u64)| {
            garbage > bytes / if is_short { LARGE_REMOVED_PART } else { LARGE_GARBAGE_PART }
        };
        if !(has_removed || is_wasteful((bytes, garbage)))
            || self.damage.known().is_some()
            || self.flush().is_err()
        {
            return;
        }
        if has_removed {
            self.removed_bytes.store(0, Ordering::Relaxed);
            self.compact();
            // The snapshot of a backup or a new copy keeps what was removed after it.
            if self.db.live_files().is_ok_and(|files| files.iter().any(|file| file.num_deletions > 0)) {
                self.removed_bytes.fetch_max(removed, Ordering::Relaxed);
            }
        }
        if is_wasteful(self.blob_bytes()) {
            // Old and new files exist side by side, and a compaction that fills the disk stops all writes.
            self.rewrite_oldest(LARGE_REWRITE_BYTES.max(bytes / LARGE_REWRITE_ROUNDS).min(free / 2));
        }
    }

    fn rewrite_oldest(&self, mut budget: u64) {
        let blob_file = |entry: fs::DirEntry| {
            Some((
                entry.file_name().to_str()?.strip_suffix(".blob")?.parse::<u64>().ok()?,
                entry.metadata().ok()?.len(),
            ))
        };
        let sizes: BTreeMap<_, _> =
            fs::read_dir(self.db.path()).into_iter().flatten().flatten().filter_map(blob_file).collect();
        // Files that cursors still use count against the budget.
        budget = budget.saturating_sub(sizes.values().sum::<u64>().saturating_sub(self.blob_bytes().0));
        let oldest =
            sizes.values().map_while(|size| budget.checked_sub(*size).map(|left| budget = left)).count();
        // The engine takes a share of the number of files.
        let share = ((oldest as f64 + 0.5) / sizes.len() as f64).min(1.0).to_string();
        let collect = |is_on| {
            self.db.set_options(&[
                ("enable_blob_garbage_collection", is_on),
                ("blob_garbage_collection_age_cutoff", &share),
            ])
        };
        if oldest > 0 && collect("true").is_ok() {
            self.compact();
            collect("false").ok();
        }
    }

    /// The bytes of all blob files, and their known garbage.
    fn blob_bytes(&self) -> (u64, u64) {
        (self.property("rocksdb.live-blob-file-size"), self.property("rocksdb.live-blob-file-garbage-size"))
    }

    fn compact(&self) {
        let mut options = CompactOptions::default();
        options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
        self.db.compact_range_opt(None::<&[u8]>, None::<&[u8]>, &options);
    }
}
