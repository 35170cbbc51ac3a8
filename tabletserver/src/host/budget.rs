//! One budget of memory, divided among the caches and buffers of a tablet server.
//!
//! | Part | Share | When the share is used up |
//! |---|---|---|
//! | data store, unsent answers | half | blocks leave the cache for memtables and answers; writes wait for flushes; paused readers are evicted |
//! | row cache | an eighth | rows that are read seldom leave |
//! | range cache | an eighth | ranges that are scanned seldom leave |
//! | index of the log | an eighth | entries leave the log after seconds, not after minutes |
//! | requests and entries on their way to the log, transactions | an eighth | clients and other servers wait |
//!
//! Of the memory above [`MEMORY_BYTES_AMPLE`], the row cache gets half, the data store a quarter, and entries nothing.
//!
//! Tablets, connections, write tokens and tables in memory are not in the budget: they grow with the use
//! of a cluster.

use crate::limits::{
    GROUP_BYTES_MAX, LOG_INDEX_ENTRY_BYTES, MEMORY_BYTES_AMPLE, MEMORY_BYTES_DEFAULT, MEMORY_BYTES_MIN,
    MEMTABLE_BYTES_MAX, MEMTABLES_MAX, REPLICATED_BYTES_MAX,
};
use ebla_kernel::limits::VALUE_BYTES_MAX;

/// The share of each part, in bytes. Together the shares are the budget.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemoryShares {
    /// Memtables and cached blocks of the data store.
    pub store_bytes: usize,
    /// Cached rows.
    pub row_cache_bytes: usize,
    /// Cached ranges of rows, for scans.
    pub range_cache_bytes: usize,
    /// The places of entries in the log.
    pub log_index_bytes: usize,
    /// Entries that are not in the log yet.
    pub entries_bytes: usize,
}

impl Default for MemoryShares {
    fn default() -> Self {
        Self::of(MEMORY_BYTES_DEFAULT)
    }
}

impl MemoryShares {
    /// Divides the budget of one server.
    #[must_use]
    pub fn of(bytes: u64) -> Self {
        let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
        let (eighth, entries_bytes) = (bytes / 8, bytes.min(MEMORY_BYTES_AMPLE) / 8);
        let row_cache_bytes = entries_bytes + bytes.saturating_sub(MEMORY_BYTES_AMPLE) / 2;
        Self {
            store_bytes: bytes - row_cache_bytes - 2 * eighth - entries_bytes,
            row_cache_bytes,
            range_cache_bytes: eighth,
            log_index_bytes: eighth,
            entries_bytes,
        }
    }

    /// Divides the equal part that one of several servers has of a budget. No server gets less than it needs
    /// to work.
    #[must_use]
    pub fn of_one_among(servers: usize, bytes: u64) -> Self {
        Self::of((bytes / servers.max(1) as u64).max(MEMORY_BYTES_MIN))
    }

    /// The budget that was divided.
    #[must_use]
    pub fn total_bytes(&self) -> u64 {
        let caches = self.row_cache_bytes + self.range_cache_bytes;
        (self.store_bytes + caches + self.log_index_bytes + self.entries_bytes) as u64
    }

    /// Size of one memtable: as many as may exist at once fit into the store's share.
    #[must_use]
    pub fn memtable_bytes(&self) -> usize {
        (self.store_bytes / usize::from(MEMTABLES_MAX)).min(MEMTABLE_BYTES_MAX)
    }

    /// Size of all memtables at which the server flushes them.
    #[must_use]
    pub fn flushed_at_bytes(&self) -> u64 {
        self.memtable_bytes() as u64 / 4 * 3
    }

    /// Entries of the log whose places fit into their share.
    #[must_use]
    pub fn log_entries_max(&self) -> u64 {
        (self.log_index_bytes / LOG_INDEX_ENTRY_BYTES) as u64
    }

    /// Size at which a group of one of so many sequencers takes no more requests of clients. The stages behind each
    /// sequencer have a group each.
    #[must_use]
    pub fn group_bytes(&self, sequencers: usize) -> usize {
        (self.entries_bytes / 4 / sequencers).min(GROUP_BYTES_MAX)
    }

    /// Size of the commits that a server coordinates, and that of its prepares and row locks.
    #[must_use]
    pub fn transaction_bytes(&self) -> usize {
        self.entries_bytes / 2
    }

    /// Size of all requests of clients between the wire and their answers. Two of the longest values fit.
    #[must_use]
    pub fn request_bytes(&self) -> usize {
        self.entries_bytes.max(2 * VALUE_BYTES_MAX)
    }

    /// Size of all answers that wait for their readers. They borrow it from the store's share, and leave it half.
    /// Within that, two of the longest rows fit.
    #[must_use]
    pub fn unsent_bytes(&self) -> usize {
        self.entries_bytes.max(2 * VALUE_BYTES_MAX).min(self.store_bytes / 2)
    }

    /// Size of all entries from other servers that are taken and not durable yet.
    #[must_use]
    pub fn replicated_bytes(&self) -> usize {
        (self.entries_bytes / 2).min(REPLICATED_BYTES_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1024 * 1024;

    fn sum(shares: &MemoryShares) -> u64 {
        let MemoryShares { store_bytes, row_cache_bytes, range_cache_bytes, log_index_bytes, entries_bytes } =
            shares;
        (store_bytes + row_cache_bytes + range_cache_bytes + log_index_bytes + entries_bytes) as u64
    }

    #[test]
    fn the_parts_take_the_whole_budget_and_no_more() {
        for bytes in [MEMORY_BYTES_MIN, 100 * MIB + 7, MEMORY_BYTES_DEFAULT, 64 * 1024 * MIB] {
            let shares = MemoryShares::of(bytes);
            assert_eq!(sum(&shares), bytes);
            assert!(shares.memtable_bytes() * usize::from(MEMTABLES_MAX) <= shares.store_bytes);
            assert!(shares.group_bytes(1) + shares.replicated_bytes() <= shares.entries_bytes);
            assert!(shares.log_entries_max() * LOG_INDEX_ENTRY_BYTES as u64 <= shares.log_index_bytes as u64);
        }
    }

    #[test]
    fn unsent_answers_fit_into_a_small_budget() {
        let unsent_mib = |mib: u64| MemoryShares::of(mib * MIB).unsent_bytes() >> 20;
        assert_eq!([32, 48, 64, 128, 512].map(unsent_mib), [8, 12, 16, 16, 64]);
    }

    #[test]
    fn the_default_leaves_memtables_large() {
        let shares = MemoryShares::default();
        assert_eq!(shares.store_bytes as u64, 256 * MIB);
        assert!(shares.flushed_at_bytes() > 63 * MIB);
        assert_eq!((shares.group_bytes(1) as u64, shares.replicated_bytes() as u64), (8 * MIB, 32 * MIB));
    }

    #[test]
    fn a_large_budget_goes_to_caches_and_not_to_what_a_crash_replays() {
        let shares = MemoryShares::of(64 * 1024 * MIB);
        assert_eq!(shares.memtable_bytes(), MEMTABLE_BYTES_MAX);
        assert!(shares.row_cache_bytes as u64 > 31 * 1024 * MIB);
        assert_eq!(shares.group_bytes(1), GROUP_BYTES_MAX);
        assert_eq!(shares.replicated_bytes(), REPLICATED_BYTES_MAX);
    }

    #[test]
    fn servers_of_one_process_share_its_budget() {
        assert_eq!(MemoryShares::of_one_among(3, 3 * MEMORY_BYTES_DEFAULT), MemoryShares::default());
        let least = MemoryShares::of(MEMORY_BYTES_MIN);
        assert_eq!(MemoryShares::of_one_among(64, 3 * MEMORY_BYTES_DEFAULT), least);
    }
}
