//! Keeps the indexes and filters of data files pinned in the block cache, while they fit their share of it.
//!
//! A get then needs no cache lookup for them, and data blocks cannot evict them. The setting applies to files that are
//! opened later. Meanwhile new files get one index and one filter instead of partitions, which saves two searches.

use super::options::RocksConfig;
use crate::storage::store::limits::{DATA_BYTES_PER_INDEX_BYTE, FILTER_BITS_PER_ROW, PINNED_INDEXES_SHARE};
use rocksdb::{Cache, DB, properties};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

pub(super) struct Pinning {
    cache: Cache,
    bytes_max: u64,
    may_write_whole: bool,
    is_on: AtomicBool,
}

impl Pinning {
    pub(super) fn new(db: &DB, cache: Cache, config: &RocksConfig) -> Self {
        let bytes_max = config.block_cache_bytes as u64 / PINNED_INDEXES_SHARE;
        let pinning =
            Self { cache, bytes_max, may_write_whole: config.caches_whole_filters(), is_on: false.into() };
        pinning.adjust(db);
        pinning
    }

    /// Turns it off above its share, and on below half of that.
    pub(super) fn adjust(&self, db: &DB) {
        let property = |name| db.property_int_value(name).ok().flatten().unwrap_or(0);
        let estimated = property(properties::LIVE_SST_FILES_SIZE) / DATA_BYTES_PER_INDEX_BYTE
            + property(properties::ESTIMATE_NUM_KEYS) * u64::from(FILTER_BITS_PER_ROW) / 8;
        // Long keys and good compression exceed the estimate. Memtables count as pinned too.
        let pinned =
            (self.cache.get_pinned_usage() as u64).saturating_sub(property(properties::SIZE_ALL_MEM_TABLES));
        let was_on = self.is_on.load(Relaxed);
        let is_on = estimated.max(pinned) <= if was_on { self.bytes_max } else { self.bytes_max / 2 };
        if is_on == was_on {
            return;
        }
        let tier = if is_on { "kAll" } else { "kNone" };
        let layout = match is_on && self.may_write_whole {
            true => "index_type=kBinarySearch;partition_filters=false",
            false => "index_type=kTwoLevelIndexSearch;partition_filters=true",
        };
        let pins = format!("partition_pinning={tier};unpartitioned_pinning={tier}");
        let table = format!("{{{layout};metadata_cache_options={{{pins}}}}}");
        // On a full disk it fails, but may take effect. So pinning counts as off only after a success.
        let has_failed = db.set_options(&[("block_based_table_factory", &table)]).is_err();
        self.is_on.store(is_on || has_failed, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::super::options::{block_cache, file_options};
    use super::*;

    #[test]
    fn indexes_are_pinned_only_while_they_fit() {
        fill(false);
    }

    #[test]
    fn indexes_are_whole_only_while_they_fit() {
        fill(true);
    }

    fn fill(may_write_whole: bool) {
        let (dir, config) = (tempfile::tempdir().unwrap(), RocksConfig::default());
        let cache = block_cache(&config);
        let mut options = file_options(&config, &cache);
        options.create_if_missing(true);
        let db = DB::open(&options, dir.path()).unwrap();
        let pinning =
            Pinning { cache: cache.clone(), bytes_max: 20_000, may_write_whole, is_on: false.into() };
        pinning.adjust(&db);
        let has_partitions = || {
            db.property_value(properties::AGGREGATED_TABLE_PROPERTIES)
                .unwrap()
                .unwrap()
                .contains("index partitions")
        };
        let pinned_by_new_file = |file: u8| {
            let before = cache.get_pinned_usage();
            (0..20_000).for_each(|row| db.put(format!("{file}{row:08}timestamp"), "").unwrap());
            db.flush().unwrap();
            pinning.adjust(&db);
            cache.get_pinned_usage() - before
        };
        assert!(pinned_by_new_file(1) > 20_000);
        assert_eq!(has_partitions(), !may_write_whole);
        assert!(pinned_by_new_file(2) < 5_000);
        assert!(has_partitions());
        drop(db);
        let db = DB::open(&options, dir.path()).unwrap();
        assert!(
            ["100000007timestamp", "200000007timestamp"].iter().all(|key| db.get(key).unwrap().is_some())
        );
    }
}
