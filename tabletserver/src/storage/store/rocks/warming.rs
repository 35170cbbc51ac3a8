//! Decides whether gets read ahead, to warm a cold page cache in few large reads.
//!
//! They do only while the page cache can keep what they read. Otherwise each miss would evict more than it brings.

use crate::host::machine::{self, Memory};
use crate::storage::store::limits::{WARMING_CHECK_INTERVAL, WARMING_FILES_SHARE, WARMING_FREE_SHARE};
use rocksdb::{DB, properties};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Instant;

/// The last decision, and its time.
#[derive(Default)]
pub(super) struct Warming {
    is_on: AtomicBool,
    checked: Mutex<Option<Instant>>,
}

impl Warming {
    pub(super) fn is_on(&self, db: &DB) -> bool {
        if self.takes_check() {
            let file_bytes = db.property_int_value(properties::LIVE_SST_FILES_SIZE).ok().flatten();
            let is_on =
                machine::memory().zip(file_bytes).is_some_and(|(memory, bytes)| can_keep(memory, bytes));
            self.is_on.store(is_on, Relaxed);
        }
        self.is_on.load(Relaxed)
    }

    /// True for one caller in each interval. The others do not wait for it.
    fn takes_check(&self) -> bool {
        let Ok(mut checked) = self.checked.try_lock() else { return false };
        let is_due = checked.is_none_or(|at| at.elapsed() >= WARMING_CHECK_INTERVAL);
        if is_due {
            *checked = Some(Instant::now());
        }
        is_due
    }
}

fn can_keep(memory: Memory, file_bytes: u64) -> bool {
    file_bytes <= memory.bytes / WARMING_FILES_SHARE && memory.free_bytes >= memory.bytes / WARMING_FREE_SHARE
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gets_read_ahead_only_if_the_files_fit_and_memory_is_free() {
        let is_on = |free_bytes, file_bytes| can_keep(Memory { bytes: 1_000, free_bytes }, file_bytes);
        assert_eq!([is_on(900, 500), is_on(900, 501), is_on(100, 10)], [true, false, false]);
    }
}
