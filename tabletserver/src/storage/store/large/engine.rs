//! Each version has two entries. Values lie in blob files, uncompressed and outside of the caches, so compactions move only keys.
//!
//! ```text
//!   'h' · stored key  →  length of the stored value (4 BE) · its first bytes
//!   'v' · stored key  →  the stored value, if it has more bytes than these
//! ```

use super::cursor::Heads;
use crate::storage::store::damage::Damage;
use crate::storage::store::limits::{
    BATCH_ROW_BYTES, DATA_FILES_OPEN_MIN, LARGE_FILES_OPEN_SHARE, LARGE_MEMTABLE_BYTES, LARGE_MEMTABLES,
    LARGE_SYNC_BYTES,
};
use crate::storage::store::rocks::{RocksConfig, read_error, without_log};
use crate::storage::store::{Applied, Cursor as _, StoreError, VersionName, format, ts_of, value};
use arc_swap::ArcSwap;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::key;
use ebla_kernel::op::{Change, Version};
use ebla_kernel::range::KeyRange;
use rocksdb::{BlockBasedOptions, Cache, DB, DBCompressionType, Options, WriteBatch};
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

const FORMAT: u32 = 1;

pub(super) const HEAD: u8 = b'h';
pub(super) const VALUE: u8 = b'v';

/// The first bytes of a stored value have its kind and its expiry.
const HEAD_BYTES: usize = 16;

pub(super) struct Engine {
    pub db: DB,
    pub damage: Damage,
    /// The bytes of values that were removed since the last compaction of all keys. At a start that is unknown.
    pub removed_bytes: AtomicU64,
    pub space_due: Mutex<Instant>,
    /// Whether the memtable may grow, because the disk is full.
    pub defers_flushes: Mutex<bool>,
    /// The bytes of values that were removed since the last flush. It may not have to write them.
    pub spared_bytes: AtomicU64,
    tables: ArcSwap<BTreeSet<TableId>>,
}

pub(super) fn tagged(tag: u8, stored_key: &[u8]) -> Vec<u8> {
    [&[tag], stored_key].concat()
}

/// Adds the entries of a version.
pub(super) fn put(batch: &mut WriteBatch, stored_key: &[u8], stored_value: &[u8]) {
    let length = stored_value.len();
    batch.put(
        tagged(HEAD, stored_key),
        [&(length as u32).to_be_bytes(), &stored_value[..length.min(HEAD_BYTES)]].concat(),
    );
    if length > HEAD_BYTES {
        batch.put(tagged(VALUE, stored_key), stored_value);
    }
}

/// The first bytes of a stored value, and its length.
pub(super) fn read_head(entry: &[u8]) -> (&[u8], usize) {
    entry.split_first_chunk().map_or((&[], 0), |(length, head)| (head, u32::from_be_bytes(*length) as usize))
}

impl Engine {
    pub(super) fn open(dir: &Path, config: &RocksConfig) -> Result<Self, StoreError> {
        format::check(dir, FORMAT)?;
        let (mut options, damage) = (options(config), Damage::open(dir));
        options.set_disable_auto_compactions(damage.known().is_some());
        let db = DB::open(&options, dir).map_err(|e| read_error("open its large rows", e))?;
        format::mark(dir, FORMAT)?;
        let engine = Self {
            db,
            damage,
            space_due: Instant::now().into(),
            removed_bytes: (u64::MAX / 2).into(),
            defers_flushes: false.into(),
            spared_bytes: 0.into(),
            tables: ArcSwap::default(),
        };
        match engine.find_tables() {
            Ok(()) | Err(StoreError::Corrupt { .. }) => Ok(engine),
            Err(error @ (StoreError::Engine { .. } | StoreError::NewerFormat { .. })) => Err(error),
        }
    }

    fn find_tables(&self) -> Result<(), StoreError> {
        let mut heads = Heads::new(self, vec![HEAD], vec![HEAD + 1]);
        heads.seek_first();
        while let Some(table) = heads
            .stored_key()?
            .and_then(|stored| stored.first_chunk())
            .map(|id| TableId(u32::from_be_bytes(*id)))
        {
            self.note(table);
            heads.seek(&key::row_bounds(table, &KeyRange::all()).1);
        }
        Ok(())
    }

    /// Whether it may have rows of a table. Damage can hide a table at the start.
    pub(super) fn has(&self, table: TableId) -> bool {
        self.tables.load().contains(&table) || self.damage.known().is_some()
    }

    /// Before the first row of a table is written.
    pub(super) fn note(&self, table: TableId) {
        if !self.has(table) {
            self.tables.rcu(|known| known.iter().copied().chain([table]).collect::<BTreeSet<_>>());
        }
    }

    /// Notes damage.
    pub(super) fn failed(&self, tried: &'static str, source: rocksdb::Error) -> StoreError {
        // The engine looks for a blob file only when it reads one of its values.
        let is_missing = source.as_ref().contains(".blob: No such file");
        let error =
            if is_missing { StoreError::corrupt(source.to_string()) } else { read_error(tried, source) };
        if let StoreError::Corrupt { what } = &error
            && self.damage.note(what)
        {
            self.db.set_options(&[("disable_auto_compactions", "true")]).ok();
        }
        error
    }

    pub(super) fn property(&self, name: &str) -> u64 {
        self.db.property_int_value(name).ok().flatten().unwrap_or(0)
    }

    pub(super) fn cursor(&self, table: TableId, range: &KeyRange) -> Heads<'_> {
        let (from, to) = key::row_bounds(table, range);
        Heads::new(self, tagged(HEAD, &from), tagged(HEAD, &to))
    }

    pub(super) fn get(&self, table: TableId, key: &[u8], at: Hlc) -> Result<Option<Version>, StoreError> {
        let row = key::row_prefix(table, key);
        let mut heads = Heads::new(
            self,
            tagged(HEAD, &key::encode_row(table, key, at)),
            tagged(HEAD, &crate::storage::store::after_row(&row)),
        );
        heads.seek_first();
        let Some(ts) = ts_of(&heads, &row)? else { return Ok(None) };
        value::decode_copied(ts, heads.checked_value()?).map(Some)
    }

    /// The bytes of the newest version of each row. It reads only heads.
    pub(super) fn newest_bytes(&self, table: TableId, range: &KeyRange) -> u64 {
        let (mut heads, mut row, mut bytes) = (self.cursor(table, range), Vec::new(), 0);
        heads.seek_first();
        while let Ok(Some(Ok((prefix, _)))) = heads.stored_key().map(|stored| stored.map(key::split_ts)) {
            if prefix != row {
                prefix.clone_into(&mut row);
                bytes += heads.stored_head().1.saturating_sub(1) as u64;
            }
            heads.step();
        }
        bytes
    }

    pub(super) fn apply(&self, changes: &[Applied<'_>]) -> Result<(), StoreError> {
        let bytes = changes.iter().map(|applied| 8 * BATCH_ROW_BYTES + applied.change.bytes()).sum();
        let (mut batch, mut stored_value) = (WriteBatch::with_capacity_bytes(bytes), Vec::new());
        for &Applied { table, ts, change } in changes {
            let Change::Put { key, body, expires_ms } = change else { continue };
            self.note(table);
            let stored_key = key::encode_row(table, key, ts);
            // The log of a restarted server repeats versions that have their space in a blob file already.
            if matches!(self.db.get_pinned(tagged(HEAD, &stored_key)), Ok(Some(_))) {
                continue;
            }
            stored_value.clear();
            value::put(body, *expires_ms, &mut stored_value);
            put(&mut batch, &stored_key, &stored_value);
        }
        self.write(batch, 0)
    }

    pub(super) fn remove(&self, versions: &[VersionName]) -> Result<(), StoreError> {
        let (mut batch, mut bytes) = (WriteBatch::default(), 0);
        for stored_key in versions.iter().map(VersionName::stored_key) {
            let head =
                self.db.get_pinned(tagged(HEAD, &stored_key)).map_err(|e| self.failed("read a head", e))?;
            bytes += head.map_or(0, |head| read_head(&head).1 as u64);
            [HEAD, VALUE].into_iter().for_each(|tag| batch.delete(tagged(tag, &stored_key)));
        }
        self.write(batch, bytes)
    }

    /// Durable on return.
    pub(super) fn clear(&self, table: TableId, range: &KeyRange) -> Result<(), StoreError> {
        let mut heads = self.cursor(table, range);
        heads.seek_first();
        if matches!(heads.stored_key(), Ok(None)) {
            // Removals of its rows may not be durable yet.
            return self.flush();
        }
        drop(heads);
        let ((from, to), mut batch) = (key::row_bounds(table, range), WriteBatch::default());
        [HEAD, VALUE].into_iter().for_each(|tag| batch.delete_range(tagged(tag, &from), tagged(tag, &to)));
        self.write(batch, 0)?;
        self.removed_bytes.store(u64::MAX / 2, Ordering::Relaxed);
        self.spared_bytes.store(u64::MAX / 2, Ordering::Relaxed);
        self.flush()
    }

    pub(super) fn flush(&self) -> Result<(), StoreError> {
        self.check_space()?;
        self.db.flush().map_err(|e| self.failed("flush large rows", e))?;
        self.spared_bytes.store(0, Ordering::Relaxed);
        Ok(())
    }

    pub(super) fn write(&self, batch: WriteBatch, removed_bytes: u64) -> Result<(), StoreError> {
        self.size_memtable(batch.size_in_bytes());
        self.db.write_opt(batch, &without_log()).map_err(|e| self.failed("write large rows", e))?;
        self.removed_bytes.fetch_add(removed_bytes, Ordering::Relaxed);
        self.spared_bytes.fetch_add(removed_bytes, Ordering::Relaxed);
        Ok(())
    }
}

fn options(config: &RocksConfig) -> Options {
    // A flush waits for each piece, so a sync of the log never queues behind a whole blob file. The bindings have no setter.
    let strict = Options::default().get_options_from_string("strict_bytes_per_sync=true");
    let (mut options, mut table) =
        (strict.expect("the engine has this option"), BlockBasedOptions::default());
    options.create_if_missing(true);
    options.set_max_open_files(
        i32::try_from((config.file_limit / LARGE_FILES_OPEN_SHARE).max(DATA_FILES_OPEN_MIN))
            .unwrap_or(i32::MAX),
    );
    // Both engines share the thread pools, of which a quarter flushes. This adds a thread for flushes.
    options.set_max_background_jobs(i32::from(config.threads()).max(4) + 4);
    options.set_avoid_unnecessary_blocking_io(true);
    options.set_bytes_per_sync(LARGE_SYNC_BYTES);
    options.set_writable_file_max_buffer_size(LARGE_SYNC_BYTES);
    options.set_manifest_preallocation_size(crate::host::full_disk::ALLOCATED_AHEAD_BYTES);
    options.set_max_manifest_file_size(crate::storage::store::limits::MANIFEST_BYTES_MAX);
    options.set_keep_log_file_num(2);
    options.set_max_log_file_size(1 << 20);
    options.set_stats_dump_period_sec(0);
    options.set_write_buffer_size(LARGE_MEMTABLE_BYTES);
    options.set_max_write_buffer_number(LARGE_MEMTABLES);
    // Files of level 0 hold only keys. They pile up while blob files are rewritten, and a stall would stop all tables.
    options.set_level_zero_slowdown_writes_trigger(i32::MAX / 4);
    options.set_level_zero_stop_writes_trigger(i32::MAX / 2);
    options.set_soft_pending_compaction_bytes_limit(usize::MAX / 2);
    options.set_hard_pending_compaction_bytes_limit(0);
    // Each flush spans heads and values, and so overlaps the whole base level.
    options.set_level_zero_file_num_compaction_trigger(8);
    options.set_max_bytes_for_level_base(LARGE_MEMTABLE_BYTES as u64 / 2);
    options.set_target_file_size_base(LARGE_MEMTABLE_BYTES as u64 / 2);
    options.set_compression_type(DBCompressionType::Lz4);
    options.set_enable_blob_files(true);
    options.set_min_blob_size(2 * HEAD_BYTES as u64);
    options.set_blob_file_size(4 * LARGE_MEMTABLE_BYTES as u64);
    table.set_block_cache(&Cache::new_lru_cache(LARGE_MEMTABLE_BYTES / 2));
    table.set_bloom_filter(10.0, false);
    options.set_block_based_table_factory(&table);
    options
}
