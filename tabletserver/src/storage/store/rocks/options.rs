//! How the engine is set up.

use super::run::row_of;
use crate::host::backpressure::DEBT_FULL;
use crate::host::budget::MemoryShares;
use crate::host::config::Compression;
use crate::host::full_disk::ALLOCATED_AHEAD_BYTES;
use crate::host::machine;
use crate::limits::MEMTABLES_MAX;
use crate::storage::store::gc::FloorFilterFactory;
use crate::storage::store::limits::{
    BLOCK_BYTES, BLOCK_CACHE_SHARD_BITS, BLOCK_CACHE_SHARD_BYTES, COMPACTION_PENDING_BYTES,
    COMPACTION_PENDING_DEBT_MAX, DATA_BYTES_PER_FILTER_BYTE_MIN, DATA_FILE_BYTES, DATA_FILE_BYTES_MAX,
    DATA_FILE_IN_ZSTD_LEVEL, DATA_FILE_OPEN_BYTES, DATA_FILES_OPEN_MIN, DATA_FILES_OPEN_SHARE,
    DATA_SYNC_BYTES, FILTER_BITS_PER_ROW, FIRST_LEVEL_BYTES_MAX, FIRST_LEVEL_FILES_MAX,
    FIRST_LEVEL_FILES_MIN, INDEX_RESTART_INTERVAL, LAST_LEVEL_ZSTD_LEVEL, MEMTABLE_PART_BYTES,
    MEMTABLE_PARTS_MAX, STORE_THREADS, UPPER_LEVELS_LZ4_ACCELERATION,
};
use ebla_kernel::key;
use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, DBCompressionType, LruCacheOptions, Options,
    SliceTransform, WriteBufferManager,
};
use std::ops::Range;

/// What the engine has by default. It means nothing to LZ4 and Zstd.
const DEFAULT_WINDOW_BITS: i32 = -14;

/// A memtable insert searches from the place of the previous one, which is near in a sorted run. The bindings have no
/// setter for this.
const INSERT_HINTS: &str = "memtable_insert_with_hint_prefix_extractor=fixed:1";

/// Settings of the store.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RocksConfig {
    /// Size of one memtable in bytes.
    pub write_buffer_bytes: usize,
    /// Block cache in bytes; memtables take their memory from it.
    pub block_cache_bytes: usize,
    /// Whether the engine flushes and compacts automatically. Off only in tests of recovery.
    pub runs_in_background: bool,
    /// The cores of the process.
    pub cores: usize,
    /// The files that the process may have open.
    pub file_limit: u64,
    /// Size of the file system; 0 if it is not known.
    pub disk_bytes: u64,
    /// That of the last level.
    pub compression: Compression,
}

impl Default for RocksConfig {
    fn default() -> Self {
        let memory = MemoryShares::default();
        Self {
            write_buffer_bytes: memory.memtable_bytes(),
            block_cache_bytes: memory.store_bytes,
            runs_in_background: true,
            cores: machine::cores(),
            file_limit: machine::file_limit(),
            disk_bytes: 0,
            compression: Compression::default(),
        }
    }
}

impl RocksConfig {
    /// Data files that stay open. Both the limit of the process and the memory bound them.
    fn files_open(&self) -> u64 {
        let by_memory = self.block_cache_bytes as u64 / DATA_FILE_OPEN_BYTES;
        (self.file_limit / DATA_FILES_OPEN_SHARE).min(by_memory).max(DATA_FILES_OPEN_MIN)
    }

    /// Size of a data file: the smallest with which the files of a full disk stay open.
    pub(super) fn file_bytes(&self) -> u64 {
        (self.disk_bytes / self.files_open()).clamp(DATA_FILE_BYTES, DATA_FILE_BYTES_MAX)
    }

    /// Whether the cache has space for the top levels of all indexes and filters of a full disk. Pinning them saves a
    /// get two cache lookups in each level.
    fn pins_top_levels(&self) -> bool {
        let files = self.block_cache_bytes as u64 / DATA_FILE_OPEN_BYTES;
        self.disk_bytes / DATA_FILE_BYTES <= files.max(DATA_FILES_OPEN_MIN)
    }

    fn cache_shard_bits(&self) -> i32 {
        let bits = (self.block_cache_bytes / BLOCK_CACHE_SHARD_BYTES).max(1).ilog2().cast_signed();
        bits.clamp(*BLOCK_CACHE_SHARD_BITS.start(), *BLOCK_CACHE_SHARD_BITS.end())
    }

    /// The smallest cache in which a shard holds the whole filter of any file. Each get would read a larger one again,
    /// once it is no longer pinned.
    fn whole_filters_cache_bytes(&self) -> usize {
        let bytes = (self.file_bytes() / DATA_BYTES_PER_FILTER_BYTE_MIN) << self.cache_shard_bits();
        usize::try_from(bytes).unwrap_or(usize::MAX)
    }

    /// Whether the cache holds whole filters beside a full budget of unsent answers, which is up to a quarter of it.
    pub(super) fn caches_whole_filters(&self) -> bool {
        self.whole_filters_cache_bytes() <= self.block_cache_bytes / 4 * 3
    }

    /// The most that the cache shrinks by. Half of it stays for memtables and indexes, or more for whole filters.
    pub(super) fn reserved_bytes_max(&self) -> usize {
        let kept = if self.caches_whole_filters() { self.whole_filters_cache_bytes() } else { 0 };
        (self.block_cache_bytes / 2).min(self.block_cache_bytes - kept)
    }

    /// Size of level 0 that starts a compaction, and of the level below it. It is at most the size at which
    /// backpressure begins. Otherwise a few large files could delay writes, and nothing would compact them.
    fn base_level_bytes(&self) -> u64 {
        let DebtScale { first_level_files, memtable_bytes } = DebtScale::of(self);
        (4 * self.file_bytes().max(memtable_bytes)).min(first_level_files.start * memtable_bytes)
    }

    /// The method of the last level, and its effort. For LZ4, that is an acceleration of 1.
    fn last_level(&self, zstd_level: i32) -> (DBCompressionType, i32) {
        match self.compression {
            Compression::Lz4 => (DBCompressionType::Lz4, -1),
            Compression::Zstd => (DBCompressionType::Zstd, zstd_level),
        }
    }

    /// Threads for flushes and compactions. The engine gives a quarter of them to flushes.
    pub(in crate::storage::store) fn threads(&self) -> u8 {
        u8::try_from(self.cores / 2).unwrap_or(u8::MAX).clamp(*STORE_THREADS.start(), *STORE_THREADS.end())
    }
}

/// Level 0 of the store: flushed memtables that wait for compaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct FirstLevel {
    pub(super) files: u64,
    pub(super) bytes: u64,
}

impl FirstLevel {
    /// Reads the engine's property `levelstats`, which has a line for each level: number, files, MiB.
    pub(super) fn of(level_stats: &str) -> Option<Self> {
        let line = level_stats.lines().find_map(|line| line.trim_start().strip_prefix("0 "))?;
        let mut numbers = line.split_whitespace().map(|number| number.parse::<u64>().ok());
        Some(Self { files: numbers.next()??, bytes: numbers.next()?? << 20 })
    }
}

/// Turns the backlog of compaction into [`crate::storage::store::StoreHealth::debt`]. The engine's own stalls lie beyond this
/// scale: they would block all writes without an answer.
pub(super) struct DebtScale {
    first_level_files: Range<u64>,
    memtable_bytes: u64,
}

impl DebtScale {
    pub(super) fn of(config: &RocksConfig) -> Self {
        let files = u64::from(first_level_files(config).unsigned_abs());
        Self {
            first_level_files: files / 2..2 * files,
            memtable_bytes: config.write_buffer_bytes.max(1) as u64,
        }
    }

    pub(super) fn debt(&self, first_level: FirstLevel, pending_bytes: u64) -> u32 {
        // The engine merges files within level 0, which pays nothing of the debt.
        let first_level_files = first_level.files.max(first_level.bytes / self.memtable_bytes);
        let within = |value: u64, Range { start, end }: &Range<u64>, debt_max: u32| {
            (value.clamp(*start, *end) - start) * u64::from(debt_max) / (end - start)
        };
        let by_files = within(first_level_files, &self.first_level_files, DEBT_FULL);
        let by_bytes = within(pending_bytes, &COMPACTION_PENDING_BYTES, COMPACTION_PENDING_DEBT_MAX);
        u32::try_from(by_files.max(by_bytes)).unwrap_or(DEBT_FULL)
    }
}

/// The cache of blocks. Memtables count against it, too, so that one bound holds for both.
pub(super) fn block_cache(config: &RocksConfig) -> Cache {
    let mut options = LruCacheOptions::default();
    options.set_capacity(config.block_cache_bytes);
    options.set_num_shard_bits(config.cache_shard_bits());
    Cache::new_lru_cache_opts(&options)
}

pub(super) fn db_options(config: &RocksConfig, cache: &Cache, filter: FloorFilterFactory) -> Options {
    let mut options =
        Options::default().get_options_from_string(INSERT_HINTS).expect("the engine has this option");
    options.create_if_missing(true);
    options.set_paranoid_checks(true);
    options.set_max_open_files(i32::try_from(config.files_open()).unwrap_or(i32::MAX));
    options.set_max_background_jobs(config.threads().into());
    // Only one compaction at a time empties level 0, so several threads share it.
    options.set_max_subcompactions((config.threads() / 2).into());
    // Otherwise the last reader of a replaced file deletes it, and that may be a thread of the runtime.
    options.set_avoid_unnecessary_blocking_io(true);
    // Data files go to the disk as they are written, not all at once when they are synced: that
    // would hold up every log's sync meanwhile.
    options.set_bytes_per_sync(DATA_SYNC_BYTES);
    options.set_manifest_preallocation_size(ALLOCATED_AHEAD_BYTES);
    options.set_max_manifest_file_size(crate::storage::store::limits::MANIFEST_BYTES_MAX);
    options.set_keep_log_file_num(4);
    options.set_max_log_file_size(4 * 1024 * 1024);
    options.set_stats_dump_period_sec(0);
    // A memtable is made of parts: the processor's caches hold most of the one that grows. All parts become
    // one file.
    let parts = memtable_parts(config);
    options.set_write_buffer_size(config.write_buffer_bytes / parts as usize);
    options.set_min_write_buffer_number_to_merge(parts.into());
    options.set_max_write_buffer_number((parts * MEMTABLES_MAX).into());
    // It only counts: size and number of memtables are bounded above.
    let memtables = WriteBufferManager::new_write_buffer_manager_with_cache(0, false, cache.clone());
    options.set_write_buffer_manager(&memtables);
    let files = first_level_files(config);
    options.set_level_zero_slowdown_writes_trigger(2 * files + 2);
    options.set_level_zero_stop_writes_trigger(3 * files);
    // The engine never stalls for pending bytes: backpressure takes care of them. A soft limit of 0 would also
    // run all compaction threads without a backlog.
    options.set_soft_pending_compaction_bytes_limit(usize::MAX / 2);
    options.set_hard_pending_compaction_bytes_limit(0);
    // With a compaction filter, the engine would rewrite all files every 30 days.
    options.set_periodic_compaction_seconds(0);
    options.set_target_file_size_base(config.file_bytes());
    options.set_max_bytes_for_level_base(config.base_level_bytes());
    options.set_level_compaction_dynamic_level_bytes(true);
    options.set_compression_type(DBCompressionType::Lz4);
    // The engine takes a level below zero as an acceleration of LZ4.
    options.set_compression_options(DEFAULT_WINDOW_BITS, -UPPER_LEVELS_LZ4_ACCELERATION, 0, 0);
    let (method, level) = config.last_level(LAST_LEVEL_ZSTD_LEVEL);
    options.set_bottommost_compression_type(method);
    options.set_bottommost_compression_options(DEFAULT_WINDOW_BITS, level, 0, 0, true);
    options.set_prefix_extractor(SliceTransform::create("ebla.row.1", row_of, Some(has_row)));
    options.set_memtable_prefix_bloom_ratio(0.05);
    options.set_compaction_filter_factory(filter);
    let mut table = table_options(cache);
    table.set_pin_top_level_index_and_filter(config.pins_top_levels());
    options.set_block_based_table_factory(&table);
    options.set_disable_auto_compactions(!config.runs_in_background);
    options
}

fn memtable_parts(config: &RocksConfig) -> u8 {
    let parts = config.write_buffer_bytes.div_ceil(MEMTABLE_PART_BYTES);
    u8::try_from(parts).unwrap_or(u8::MAX).clamp(1, MEMTABLE_PARTS_MAX)
}

/// Files of the first level that count as many. Backpressure begins at half of them, and refuses writes at twice as
/// many. The same rows are more files when memtables are small.
fn first_level_files(config: &RocksConfig) -> i32 {
    let files = FIRST_LEVEL_BYTES_MAX / config.write_buffer_bytes.max(1);
    i32::try_from(files.clamp(FIRST_LEVEL_FILES_MIN, FIRST_LEVEL_FILES_MAX)).expect("the bounds fit 32 bits")
}

/// Files that are put in look like those that the store writes at its last level, but Zstd makes
/// less effort: restores and new copies wait for it, and a later compaction compresses the rows again.
pub(super) fn file_options(config: &RocksConfig, cache: &Cache) -> Options {
    let mut options = Options::default();
    options.set_bytes_per_sync(DATA_SYNC_BYTES);
    let (method, level) = config.last_level(DATA_FILE_IN_ZSTD_LEVEL);
    options.set_compression_type(method);
    options.set_compression_options(DEFAULT_WINDOW_BITS, level, 0, 0);
    options.set_prefix_extractor(SliceTransform::create("ebla.row.1", row_of, Some(has_row)));
    options.set_block_based_table_factory(&table_options(cache));
    options
}

fn table_options(cache: &Cache) -> BlockBasedOptions {
    let mut options = BlockBasedOptions::default();
    options.set_block_cache(cache);
    options.set_block_size(BLOCK_BYTES);
    options.set_format_version(6);
    options.set_bloom_filter(FILTER_BITS_PER_ROW.into(), false);
    options.set_whole_key_filtering(false);
    // Indexes and filters are cached in small partitions. So the cache bounds their memory, and a get that misses
    // them reads kilobytes instead of megabytes.
    options.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    options.set_partition_filters(true);
    options.set_index_block_restart_interval(INDEX_RESTART_INTERVAL);
    options.set_cache_index_and_filter_blocks(true);
    options.set_cache_index_and_filter_blocks_with_high_priority(true);
    options
}

fn has_row(stored: &[u8]) -> bool {
    stored.len() >= key::TS_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_memtables_may_stand_in_more_files() {
        let files = |write_buffer_bytes| {
            first_level_files(&RocksConfig { write_buffer_bytes, ..RocksConfig::default() })
        };
        assert_eq!((files(64 << 20), files(256 << 20), files(32 << 20), files(1 << 20)), (20, 20, 40, 64));
    }

    #[test]
    fn files_and_threads_follow_the_machine() {
        const MIB: u64 = 1 << 20;
        let settings = |cores, file_limit, cache_mib: usize, disk_gib: u64| {
            let (block_cache_bytes, disk_bytes) = (cache_mib << 20, disk_gib << 30);
            let config =
                RocksConfig { cores, file_limit, block_cache_bytes, disk_bytes, ..RocksConfig::default() };
            (config.threads(), config.files_open(), config.file_bytes() / MIB)
        };
        assert_eq!(settings(2, 1_024, 256, 10), (3, 204, 64));
        assert_eq!(settings(2, 1_024, 256, 1_024), (3, 204, 512));
        assert_eq!(settings(8, 524_288, 256, 1_024), (4, 4_096, 256), "memory bounds the open files");
        assert_eq!(settings(64, 524_288, 8_192, 4_096), (16, 104_857, 64));
    }

    #[test]
    fn memory_and_not_the_file_limit_decides_whether_top_levels_are_pinned() {
        let pins = |cache_mib: usize, disk_gib: u64| {
            let (block_cache_bytes, disk_bytes) = (cache_mib << 20, disk_gib << 30);
            RocksConfig { file_limit: 1_024, block_cache_bytes, disk_bytes, ..RocksConfig::default() }
                .pins_top_levels()
        };
        assert_eq!([pins(256, 256), pins(256, 1_024), pins(1_024, 1_024)], [true, false, true]);
    }

    #[test]
    fn whole_filters_fit_beside_unsent_answers() {
        let settings = |memory_mib: u64, disk_gib: u64| {
            let memory = MemoryShares::of(memory_mib << 20);
            let (block_cache_bytes, disk_bytes) = (memory.store_bytes, disk_gib << 30);
            let config =
                RocksConfig { file_limit: 524_288, block_cache_bytes, disk_bytes, ..RocksConfig::default() };
            assert!(memory.unsent_bytes() <= config.reserved_bytes_max());
            (config.caches_whole_filters(), config.reserved_bytes_max() >> 20)
        };
        assert_eq!([32, 48, 256].map(|mib| settings(mib, 10)), [(false, 8), (false, 12), (false, 64)]);
        assert_eq!([10, 384, 512].map(|gib| settings(512, gib)), [(true, 128), (true, 64), (false, 128)]);
    }

    #[test]
    fn the_debt_is_the_worse_of_first_level_files_and_pending_bytes() {
        let scale = DebtScale::of(&RocksConfig { write_buffer_bytes: 64 << 20, ..RocksConfig::default() });
        let debt = |files, mib: u64, gib: u64| scale.debt(FirstLevel { files, bytes: mib << 20 }, gib << 30);
        assert_eq!([4, 10, 25, 40, 99].map(|files| debt(files, 1, 0)), [0, 0, 500, 1_000, 1_000]);
        assert_eq!(debt(4, 25 * 64, 0), 500, "merged files count as the memtables that they hold");
        assert_eq!([32, 144, 1 << 30].map(|gib| debt(13, 1, gib)), [100, 300, 600]);
    }

    #[test]
    fn a_first_level_that_delays_writes_is_always_due_for_compaction() {
        for (write_buffer_bytes, disk_bytes) in [(5 << 20, 1 << 40), (40 << 20, 1 << 40), (256 << 20, 0)] {
            let config = RocksConfig { write_buffer_bytes, disk_bytes, ..RocksConfig::default() };
            let waiting = FirstLevel { files: 3, bytes: config.base_level_bytes() };
            assert_eq!(DebtScale::of(&config).debt(waiting, 0), 0);
        }
    }
}
