//! How the engine is set up.

use super::run::row_of;
use crate::budget::MemoryShares;
use crate::full_disk::ALLOCATED_AHEAD_BYTES;
use crate::limits::MEMTABLES_MAX;
use crate::store::gc::FloorFilterFactory;
use crate::store::limits::{
    BLOCK_CACHE_SHARD_BITS, DATA_FILE_BYTES, DATA_FILE_IN_ZSTD_LEVEL, DATA_FILES_OPEN_MAX, DATA_SYNC_BYTES,
    FIRST_LEVEL_BYTES_MAX, FIRST_LEVEL_FILES_MAX, FIRST_LEVEL_FILES_MIN, LAST_LEVEL_ZSTD_LEVEL,
    MEMTABLE_PART_BYTES, MEMTABLE_PARTS_MAX, STORE_THREADS_MAX, UPPER_LEVELS_LZ4_ACCELERATION,
};
use ebla_kernel::key;
use rocksdb::{
    BlockBasedOptions, Cache, DBCompressionType, LruCacheOptions, Options, SliceTransform, WriteBufferManager,
};

/// What the engine has by default. It means nothing to LZ4 and Zstd.
const DEFAULT_WINDOW_BITS: i32 = -14;

/// Settings of the store.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RocksConfig {
    /// Size of one memtable in bytes.
    pub write_buffer_bytes: usize,
    /// Block cache in bytes; memtables take their memory from it.
    pub block_cache_bytes: usize,
    /// Whether the engine flushes and compacts automatically. Off only in tests of recovery.
    pub runs_in_background: bool,
}

impl Default for RocksConfig {
    fn default() -> Self {
        let memory = MemoryShares::default();
        Self {
            write_buffer_bytes: memory.memtable_bytes(),
            block_cache_bytes: memory.store_bytes,
            runs_in_background: true,
        }
    }
}

/// The cache of blocks. Memtables count against it, too, so that one bound holds for both.
pub(super) fn block_cache(config: &RocksConfig) -> Cache {
    let mut options = LruCacheOptions::default();
    options.set_capacity(config.block_cache_bytes);
    options.set_num_shard_bits(BLOCK_CACHE_SHARD_BITS);
    Cache::new_lru_cache_opts(&options)
}

pub(super) fn db_options(config: &RocksConfig, cache: &Cache, filter: FloorFilterFactory) -> Options {
    let mut options = Options::default();
    options.create_if_missing(true);
    options.set_paranoid_checks(true);
    options.set_max_open_files(DATA_FILES_OPEN_MAX);
    options.set_max_background_jobs(STORE_THREADS_MAX);
    // Data files go to the disk as they are written, not all at once when they are synced: that
    // would hold up every log's sync meanwhile.
    options.set_bytes_per_sync(DATA_SYNC_BYTES);
    options.set_manifest_preallocation_size(ALLOCATED_AHEAD_BYTES);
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
    options.set_level_zero_slowdown_writes_trigger(files);
    options.set_level_zero_stop_writes_trigger(2 * files);
    options.set_target_file_size_base(DATA_FILE_BYTES);
    options.set_max_bytes_for_level_base(4 * DATA_FILE_BYTES);
    options.set_level_compaction_dynamic_level_bytes(true);
    options.set_compression_type(DBCompressionType::Lz4);
    // The engine takes a level below zero as an acceleration of LZ4.
    options.set_compression_options(DEFAULT_WINDOW_BITS, -UPPER_LEVELS_LZ4_ACCELERATION, 0, 0);
    options.set_bottommost_compression_type(DBCompressionType::Zstd);
    options.set_bottommost_compression_options(DEFAULT_WINDOW_BITS, LAST_LEVEL_ZSTD_LEVEL, 0, 0, true);
    options.set_prefix_extractor(SliceTransform::create("ebla.row.1", row_of, Some(has_row)));
    options.set_memtable_prefix_bloom_ratio(0.05);
    options.set_compaction_filter_factory(filter);
    options.set_block_based_table_factory(&table_options(cache));
    options.set_disable_auto_compactions(!config.runs_in_background);
    options
}

fn memtable_parts(config: &RocksConfig) -> u8 {
    let parts = config.write_buffer_bytes.div_ceil(MEMTABLE_PART_BYTES);
    u8::try_from(parts).unwrap_or(u8::MAX).clamp(1, MEMTABLE_PARTS_MAX)
}

/// Files of the first level above which writes are slowed down. The same rows are more files when
/// memtables are small.
fn first_level_files(config: &RocksConfig) -> i32 {
    let files = FIRST_LEVEL_BYTES_MAX / config.write_buffer_bytes.max(1);
    i32::try_from(files.clamp(FIRST_LEVEL_FILES_MIN, FIRST_LEVEL_FILES_MAX)).expect("the bounds fit 32 bits")
}

/// Files that are put in look like those that the store writes at its last level, but are compressed with
/// less effort: restores and new copies wait for it, and a later compaction compresses the rows again.
pub(super) fn file_options(cache: &Cache) -> Options {
    let mut options = Options::default();
    options.set_bytes_per_sync(DATA_SYNC_BYTES);
    options.set_compression_type(DBCompressionType::Zstd);
    options.set_compression_options(DEFAULT_WINDOW_BITS, DATA_FILE_IN_ZSTD_LEVEL, 0, 0);
    options.set_prefix_extractor(SliceTransform::create("ebla.row.1", row_of, Some(has_row)));
    options.set_block_based_table_factory(&table_options(cache));
    options
}

fn table_options(cache: &Cache) -> BlockBasedOptions {
    let mut options = BlockBasedOptions::default();
    options.set_block_cache(cache);
    options.set_block_size(16 * 1024);
    options.set_format_version(6);
    options.set_bloom_filter(10.0, false);
    options.set_whole_key_filtering(false);
    options.set_cache_index_and_filter_blocks(true);
    options.set_pin_l0_filter_and_index_blocks_in_cache(true);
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
}
