//! The store on disk: one RocksDB for all tablets of a server.
//!
//! The write-ahead log is off: the oplog is the log, and only `flush` makes rows durable.
//! A row's prefix (all but the timestamp) is what bloom filters know, in files and in the
//! memtable, so that a point read of an absent row touches no block. Every block carries a
//! checksum that every read verifies; nothing is ever repaired in silence.
//!
//! New rows wait in an insert buffer. Every read looks there too. Every other batch and every flush drains it first.
//!
//! | File | What it holds |
//! |---|---|
//! | `rocks/insert_buffer.rs` | new rows on their way into the memtable |
//! | `rocks/run.rs` | the versions that enter the memtable together |
//! | `rocks/drainer.rs` | the thread that writes them to the engine |
//! | `rocks/lookup.rs` | gets, and the iterators that they reuse |
//! | `rocks/multi_get.rs` | reads of many rows that lie close together |
//! | `rocks/cursor.rs` | cursors over the engine |
//! | `rocks/merged.rs` | a cursor over the engine and the buffer |
//! | `rocks/space.rs` | compacts tablets with much garbage |
//! | `rocks/pinning.rs` | keeps indexes and filters in memory while they fit |
//! | `rocks/warming.rs` | whether gets read ahead |
//! | `rocks/options.rs` | how the engine is set up |

mod cursor;
mod drainer;
mod insert_buffer;
mod lookup;
mod merged;
mod multi_get;
mod options;
mod pinning;
mod run;
mod space;
mod warming;

pub use options::RocksConfig;

use super::damage::Damage;
use super::gc::{FloorFilterFactory, Floors, PassBytes};
use super::leftovers::{Leftovers, Span};
use super::limits::{BATCH_ROW_BYTES, INSERT_RUN_BYTES};
use super::scan_spec::Files;
use super::{Applied, Cursor, Incoming, Rising, Store, StoreError, StoreHealth, Unread, VersionName, value};
use crate::host::full_disk::Patience;
use ebla_failpoints::failpoint;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::key;
use ebla_kernel::op::{Change, Version};
use ebla_kernel::range::KeyRange;
use ebla_kernel::range_tombstones::RangeTombstone;
use insert_buffer::InsertBuffer;
use lookup::Lookups;
use options::{DebtScale, FirstLevel, block_cache, db_options, file_options};
use rocksdb::properties;
use rocksdb::{
    BottommostLevelCompaction, CompactOptions, DB, FlushOptions, IngestExternalFileOptions, Options, Range,
    ReadOptions, SstFileWriter, WriteBatch, WriteOptions,
};
use run::Run;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use tracing::warn;

/// The rows of a server on disk.
pub struct RocksStore {
    db: Arc<DB>,
    buffer: InsertBuffer<rocksdb::Error>,
    /// Of files that are made to be put in.
    file_options: Options,
    /// Their size.
    file_bytes: u64,
    debt_scale: DebtScale,
    wasteful: Mutex<space::Wasteful>,
    lookups: Lookups,
    pinning: pinning::Pinning,
    floors: Arc<Floors>,
    leftovers: Arc<Leftovers>,
    damage: Damage,
    /// How long writes wait for space on a full disk.
    patience: Patience,
    has_ended: AtomicBool,
}

/// Version of the layout of keys and values, kept in the file `FORMAT` of the directory.
const FORMAT: u32 = 1;

impl RocksStore {
    /// Opens the store in `dir`, creating it if there is none. Its compactions drop what
    /// `floors` allows.
    ///
    /// # Errors
    /// `NewerFormat`, or `Engine` when RocksDB refuses (damaged, or held by a process).
    pub fn open(dir: &Path, config: &RocksConfig, floors: Arc<Floors>) -> Result<Self, StoreError> {
        super::format::check(dir, FORMAT)?;
        let leftovers = Arc::new(Leftovers::open(dir));
        let filter = FloorFilterFactory::new(Arc::clone(&floors), Arc::clone(&leftovers));
        let cache = block_cache(config);
        let (mut options, damage) = (db_options(config, &cache, filter), Damage::open(dir));
        if damage.known().is_some() {
            options.set_disable_auto_compactions(true);
        }
        let db = Arc::new(DB::open(&options, dir).map_err(|e| read_error("open its directory", e))?);
        super::format::mark(dir, FORMAT)?;
        if leftovers.are_unknown() {
            leftovers.found(with_removals(&db)?)?;
        }
        let (patience, has_ended) = (Patience::new(dir), AtomicBool::new(false));
        let engine = Arc::clone(&db);
        let buffer = InsertBuffer::start(move |run| put_run(&engine, run))
            .map_err(|e| StoreError::Engine { tried: "start its thread", source: e.into() })?;
        Ok(Self {
            pinning: pinning::Pinning::new(&db, cache.clone(), config),
            lookups: Lookups::new(Arc::clone(&db), cache.clone(), config),
            db,
            buffer,
            file_options: file_options(config, &cache),
            file_bytes: config.file_bytes(),
            debt_scale: DebtScale::of(config),
            wasteful: Mutex::default(),
            floors,
            leftovers,
            damage,
            patience,
            has_ended,
        })
    }

    /// As [`read_error`], and notes damage.
    fn failed(&self, tried: &'static str, source: rocksdb::Error) -> StoreError {
        let error = read_error(tried, source);
        if let StoreError::Corrupt { what } = &error
            && self.damage.note(what)
            && let Err(error) = self.db.set_options(&[("disable_auto_compactions", "true")])
        {
            warn!(%error, "cannot stop compactions of damaged files: the server may need a restart");
        }
        error
    }

    /// Writes a batch behind everything that was applied before.
    fn write(&self, batch: WriteBatch, tried: &'static str) -> Result<(), StoreError> {
        let drained = self.buffer.drain(|| Ok(()));
        drained.and_then(|()| self.db.write_opt(batch, &without_log())).map_err(|e| self.failed(tried, e))
    }

    fn is_stopped(&self) -> bool {
        self.property(properties::IS_WRITE_STOPPED) != 0
    }

    /// Writes again until the disk has space. After a flush or a compaction that found none, the engine takes
    /// no writes. It checks every few seconds whether it can continue.
    fn with_room(&self, write: impl Fn() -> Result<(), StoreError>) -> Result<(), StoreError> {
        self.patience.with_room("rows that were written", StoreError::is_disk_full, write)
    }

    /// Whether there is a stored key from `from` up to below `to`, or files still hold one that was
    /// removed by name.
    fn holds_any(&self, from: &[u8], to: &[u8]) -> bool {
        let mut options = scan_options(from.to_vec(), to.to_vec());
        // A walk fails when it has to pass more of these.
        options.set_max_skippable_internal_keys(1);
        let mut keys = self.db.raw_iterator_opt(options);
        keys.seek(from);
        keys.valid() || keys.status().is_err()
    }

    /// The rows whose versions among `versions` were no garbage: whatever they replaced counts again.
    fn undone(&self, versions: &[VersionName]) -> Result<Option<Span>, StoreError> {
        let mut ends: Option<(Vec<u8>, Vec<u8>)> = None;
        for version in versions {
            let VersionName::Row { table, key, ts } = version else { continue };
            if *ts <= self.floors.floor(*table) {
                continue;
            }
            if self.get(*table, key, *ts)?.is_none_or(|found| found.ts != *ts) {
                continue;
            }
            let row = key::row_prefix(*table, key);
            ends = Some(match ends {
                None => (row.clone(), row),
                Some((first, last)) => (first.min(row.clone()), last.max(row)),
            });
        }
        Ok(ends.map(|(first, last)| Span::of_rows(&first, &last)))
    }

    /// Works a range through down to the last level, where nothing is left below a removal.
    pub(super) fn compact_span(&self, span: &Span, last_level: BottommostLevelCompaction) {
        let mut options = CompactOptions::default();
        options.set_bottommost_level_compaction(last_level);
        self.db.compact_range_opt(Some(&span.from), Some(&span.to), &options);
    }

    /// Lets compactions take what the floors of now allow, in every file of a range.
    #[cfg(test)]
    pub(crate) fn compact(&self, table: TableId, range: &KeyRange) {
        let (from, to) = key::row_bounds(table, range);
        self.buffer.drain(|| Ok(())).expect("the disk has space");
        self.compact_span(&Span { from, to }, BottommostLevelCompaction::Force);
    }

    fn property(&self, name: &properties::PropName) -> u64 {
        // A property that cannot be read says nothing about the store's health.
        self.db.property_int_value(name).ok().flatten().unwrap_or(0)
    }
}

impl Store for RocksStore {
    fn reserve_memory(&self, bytes: usize) {
        self.lookups.reserve_memory(bytes);
    }

    fn get(&self, table: TableId, key: &[u8], at: Hlc) -> Result<Option<Version>, StoreError> {
        let failed = |error| self.failed("read a row", error);
        self.lookups.waiting(&self.buffer, &key::encode_row(table, key, at), failed)
    }

    fn get_in_memory(
        &self,
        table: TableId,
        key: &[u8],
        at: Hlc,
    ) -> Result<Option<Version>, Unread<StoreError>> {
        self.lookups.at_once(&self.buffer, &key::encode_row(table, key, at))
    }

    fn multi_get(&self, table: TableId, keys: &[&[u8]]) -> Vec<Option<Version>> {
        let wanted: Vec<_> = keys.iter().map(|key| key::encode_row(table, key, Hlc::MAX)).collect();
        self.lookups.multi_get(&self.buffer, &wanted)
    }

    fn apply(&self, changes: &[Applied<'_>]) -> Result<(), StoreError> {
        let bytes = changes.iter().map(|applied| BATCH_ROW_BYTES + applied.change.bytes()).sum();
        let is_row = |applied: &Applied<'_>| matches!(applied.change, Change::Put { .. });
        if bytes <= INSERT_RUN_BYTES && changes.iter().all(is_row) {
            return self.with_room(|| self.buffer.add(changes).map_err(|e| self.failed("apply a batch", e)));
        }
        self.with_room(|| {
            let mut batch = WriteBatch::with_capacity_bytes(bytes);
            let (mut stored_key, mut stored_value) = (Vec::new(), Vec::new());
            for Applied { table, ts, change } in changes {
                match change {
                    Change::Put { key, body, expires_ms } => {
                        stored_key.clear();
                        stored_value.clear();
                        key::put_row(*table, key, *ts, &mut stored_key);
                        value::put(body, *expires_ms, &mut stored_value);
                        batch.put(&stored_key, &stored_value);
                    }
                    Change::RangeTombstone { from, to } => {
                        let stored_key = key::encode_range_tombstone(*table, from, *ts);
                        batch.put(stored_key, value::encode_upper_end(to.as_ref()));
                    }
                }
            }
            self.write(batch, "apply a batch")
        })
    }

    fn remove(&self, versions: &[VersionName]) -> Result<(), StoreError> {
        self.with_room(|| {
            let mut batch = WriteBatch::default();
            for version in versions {
                batch.delete(version.stored_key());
            }
            let write = || self.write(batch, "remove versions");
            match self.undone(versions)? {
                Some(rows) => self.leftovers.around(rows, write),
                None => write(),
            }
        })
    }

    fn cursor(&self, table: TableId, range: &KeyRange) -> Result<Box<dyn Cursor + '_>, StoreError> {
        Ok(self.walk(table, range, |_| ()))
    }

    fn cursor_in_memory(&self, table: TableId, range: &KeyRange) -> Result<Box<dyn Cursor + '_>, StoreError> {
        self.walk_in_memory(table, range, |_| ())
    }

    fn cold_cursor(&self, table: TableId, range: &KeyRange) -> Result<Box<dyn Cursor + '_>, StoreError> {
        Ok(self.walk(table, range, cursor::bypass_cache))
    }

    fn stalling_cursor(
        &self,
        table: TableId,
        range: &KeyRange,
        files: Files,
    ) -> Result<Box<dyn Cursor + '_>, StoreError> {
        match files {
            Files::Read => Ok(self.walk(table, range, cursor::limit_markers)),
            Files::NotRead => self.walk_in_memory(table, range, cursor::limit_markers),
        }
    }

    fn probe_cursor(&self, table: TableId, range: &KeyRange) -> Option<Box<dyn Cursor + '_>> {
        Some(self.walk(table, range, |options| {
            options.fill_cache(false);
            cursor::limit_markers(options);
        }))
    }

    fn range_tombstone(
        &self,
        table: TableId,
        from: &[u8],
        ts: Hlc,
    ) -> Result<Option<RangeTombstone>, StoreError> {
        let stored_key = key::encode_range_tombstone(table, from, ts);
        let found = self.db.get(&stored_key).map_err(|e| self.failed("read a range tombstone", e))?;
        found.map(|stored_value| super::read_range_tombstone(&stored_key, &stored_value)).transpose()
    }

    fn load_range_tombstones(
        &self,
        table: TableId,
        range: &KeyRange,
    ) -> Result<Vec<RangeTombstone>, StoreError> {
        let (from, to) = super::range_tombstone_bounds(table, &KeyRange::all());
        let mut rows = self.db.raw_iterator_opt(scan_options(from, to));
        rows.seek_to_first();
        let mut found = Vec::new();
        while let Some((stored_key, stored_value)) = rows.item() {
            let tombstone = super::read_range_tombstone(stored_key, stored_value)?;
            if tombstone.range.overlaps(range) {
                found.push(tombstone);
            }
            rows.next();
        }
        rows.status().map_err(|e| self.failed("read range tombstones", e))?;
        Ok(found)
    }

    fn flush(&self) -> Result<(), StoreError> {
        let mut options = FlushOptions::default();
        options.set_wait(true);
        let flush = || self.db.flush_opt(&options);
        // On a full disk the engine may hold a write up until there is space. Its flush says so.
        let drained = self.buffer.drain(|| if self.is_stopped() { flush() } else { Ok(()) });
        drained.and_then(|()| flush()).map_err(|e| self.failed("flush", e))
    }

    fn clear_range(&self, table: TableId, range: &KeyRange) -> Result<(), StoreError> {
        let (from, to) = key::row_bounds(table, range);
        // Whole files go at once, and first: on a full disk that makes space for the flush. The range delete
        // covers what stands in files of its ends and in the memtable. It would overtake an unflushed write,
        // hence the flush.
        failpoint!("clear.files");
        self.drop_files(table, range)?;
        self.flush()?;
        failpoint!("clear.rows");
        let tombstones = super::range_tombstone_bounds(table, range);
        // A range delete over nothing would keep what is put in next out of the last level, and
        // have it packed several times on its way there.
        let (has_rows, has_tombstones) =
            (self.holds_any(&from, &to), self.holds_any(&tombstones.0, &tombstones.1));
        let mut batch = WriteBatch::default();
        if has_tombstones {
            batch.delete_range(tombstones.0, tombstones.1);
        }
        if has_rows {
            batch.delete_range(&from, &to);
            self.leftovers.around(Span { from, to }, || self.write(batch, "clear a range"))?;
        } else if has_tombstones {
            self.write(batch, "clear range tombstones")?;
        } else {
            return Ok(());
        }
        failpoint!("clear.flush");
        self.flush()
    }

    fn drop_files(&self, table: TableId, range: &KeyRange) -> Result<(), StoreError> {
        let (from, to) = key::row_bounds(table, range);
        self.release();
        self.db.delete_file_in_range(&from, &to).map_err(|e| engine("delete files", e))
    }

    fn take_in(
        &self,
        table: TableId,
        range: &KeyRange,
        dir: &Path,
    ) -> Result<Box<dyn Incoming + '_>, StoreError> {
        Ok(Box::new(RocksIncoming {
            store: self,
            table,
            range: range.clone(),
            rising: Rising::new(table, range),
            dir: dir.to_owned(),
            files: Vec::new(),
            open: None,
        }))
    }

    fn note_pass(&self, table: TableId, range: &KeyRange, bytes: PassBytes) {
        self.note_if_wasteful(table, range, bytes);
    }

    fn compact_removed(&self) -> Result<bool, StoreError> {
        if self.damage.known().is_some() {
            return Ok(false);
        }
        let Some((number, span)) = self.leftovers.next() else {
            self.return_space();
            return Ok(false);
        };
        // After an error, a flush shows whether the engine has got over it.
        let errors = self.property(properties::BACKGROUND_ERRORS);
        let is_well = errors == 0 || self.flush().is_ok();
        if is_well {
            self.compact_span(&span, BottommostLevelCompaction::Skip);
        }
        // The engine does not say whether it came to the end; only these keep it from that.
        let has_failed = !is_well || self.property(properties::BACKGROUND_ERRORS) > errors;
        let is_through = !has_failed && !self.has_ended.load(Ordering::SeqCst);
        match self.leftovers.done(number, is_through) {
            // The file names the range until it is written again, which does no harm.
            Err(error) if error.is_disk_full() => Ok(false),
            done => done.map(|()| is_through),
        }
    }

    fn release(&self) {
        self.lookups.release();
        self.pinning.adjust(&self.db);
    }

    fn stop_waiting(&self) {
        self.patience.end();
    }

    fn end(&self) {
        self.has_ended.store(true, Ordering::SeqCst);
        self.db.cancel_all_background_work(true);
    }

    fn approximate_bytes(&self, table: TableId, range: &KeyRange) -> u64 {
        let (from, to) = key::row_bounds(table, range);
        self.db.get_approximate_sizes(&[Range::new(&from, &to)]).into_iter().sum()
    }

    fn damage(&self) -> Option<String> {
        self.damage.known().map(str::to_owned)
    }

    fn health(&self) -> StoreHealth {
        let level_stats = self.db.property_value(properties::LEVELSTATS).ok().flatten();
        let first_level = level_stats.as_deref().and_then(FirstLevel::of).unwrap_or_default();
        let compaction_pending_bytes = self.property(properties::ESTIMATE_PENDING_COMPACTION_BYTES);
        let debt = self.debt_scale.debt(first_level, compaction_pending_bytes);
        StoreHealth {
            is_stopped: self.is_stopped(),
            first_level_files: first_level.files,
            // Damaged files are not compacted, so waiting would not help.
            debt: if self.damage.known().is_some() { 0 } else { debt },
            slowed_to_bytes_per_s: self.property(properties::ACTUAL_DELAYED_WRITE_RATE),
            compaction_pending_bytes,
            background_errors: self.property(properties::BACKGROUND_ERRORS),
            memtable_bytes: self.property(properties::CUR_SIZE_ALL_MEM_TABLES) + self.buffer.bytes() as u64,
            large_unflushed_bytes: 0,
            range_cache_bytes: 0,
        }
    }
}

/// Versions on their way in: a file for each batch, beside the store until they are installed.
struct RocksIncoming<'a> {
    store: &'a RocksStore,
    table: TableId,
    range: KeyRange,
    rising: Rising,
    dir: PathBuf,
    files: Vec<PathBuf>,
    /// The last of the files while it is written.
    open: Option<SstFileWriter<'a>>,
}

impl<'a> RocksIncoming<'a> {
    /// The file that the next version goes into.
    fn file(&mut self) -> Result<&mut SstFileWriter<'a>, rocksdb::Error> {
        if self.open.is_none() {
            let path = self.dir.join(format!("{:06}.sst", self.files.len()));
            let writer = SstFileWriter::create(&self.store.file_options);
            writer.open(&path)?;
            self.files.push(path);
            self.open = Some(writer);
        }
        Ok(self.open.as_mut().expect("it was made just now"))
    }

    /// Ends the file that is being written.
    fn cut(&mut self) -> Result<(), StoreError> {
        let Some(mut writer) = self.open.take() else { return Ok(()) };
        writer.finish().map_err(file_failed)
    }
}

impl Incoming for RocksIncoming<'_> {
    fn add(&mut self, stored_key: &[u8], stored_value: &[u8]) -> Result<(), StoreError> {
        self.rising.check(stored_key, stored_value)?;
        let writer = self.file().map_err(file_failed)?;
        writer.put(stored_key, stored_value).map_err(file_failed)?;
        if writer.file_size() >= self.store.file_bytes { self.cut() } else { Ok(()) }
    }

    fn install(mut self: Box<Self>, tombstones: &[RangeTombstone]) -> Result<(), StoreError> {
        self.cut()?;
        failpoint!("bootstrap.clear");
        self.store.clear_range(self.table, &self.range)?;
        failpoint!("bootstrap.ingest");
        if !self.files.is_empty() {
            let mut options = IngestExternalFileOptions::default();
            options.set_move_files(true);
            let ingested = self.store.db.ingest_external_file_opts(&options, self.files);
            ingested.map_err(|e| engine("ingest files", e))?;
        }
        let mut batch = WriteBatch::default();
        for tombstone in tombstones {
            let stored_key = key::encode_range_tombstone(self.table, tombstone.range.start(), tombstone.ts);
            batch.put(stored_key, value::encode_upper_end(tombstone.range.end()));
        }
        self.store.write(batch, "put range tombstones")?;
        failpoint!("bootstrap.flush");
        self.store.flush()
    }
}

fn put_run(db: &DB, run: &Run) -> Result<(), rocksdb::Error> {
    let mut batch = WriteBatch::with_capacity_bytes(run.bytes());
    run.sorted().for_each(|(stored_key, stored_value)| batch.put(stored_key, stored_value));
    db.write_opt(batch, &without_log())
}

pub(super) fn without_log() -> WriteOptions {
    let mut options = WriteOptions::default();
    options.disable_wal(true);
    options
}

pub(super) fn scan_options(from: Vec<u8>, to: Vec<u8>) -> ReadOptions {
    let mut options = ReadOptions::default();
    options.set_total_order_seek(true);
    options.set_iterate_lower_bound(from);
    options.set_iterate_upper_bound(to);
    options.set_auto_readahead_size(true);
    options
}

/// The ranges of the files that say that something was removed. Other ranges are whole.
fn with_removals(db: &DB) -> Result<Vec<Span>, StoreError> {
    let files = db.live_files().map_err(|e| engine("list its files", e))?;
    let spans = files.into_iter().filter(|file| file.num_deletions > 0).filter_map(|file| {
        let (mut from, mut to) = (file.start_key?, file.end_key?);
        if key::decode(&from).is_ok() {
            // The first row may begin in another file.
            from.truncate(from.len() - key::TS_BYTES);
        }
        to.push(0);
        Some(Span { from, to })
    });
    Ok(spans.collect())
}

fn file_failed(source: rocksdb::Error) -> StoreError {
    engine("write an SST file", source)
}

fn engine(tried: &'static str, source: rocksdb::Error) -> StoreError {
    StoreError::Engine { tried, source: source.into() }
}

/// As `engine`, but corruption is an error class of its own.
pub(super) fn read_error(tried: &'static str, source: rocksdb::Error) -> StoreError {
    match source.kind() {
        rocksdb::ErrorKind::Corruption => StoreError::corrupt(source.to_string()),
        _ => engine(tried, source),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use ebla_kernel::op::Body;

    fn open(dir: &Path) -> Result<RocksStore, StoreError> {
        RocksStore::open(dir, &RocksConfig::default(), Arc::new(Floors::new()))
    }

    #[test]
    fn garbage_values_are_corrupt_and_do_not_stop_other_rows() {
        let dir = tempfile::tempdir().unwrap();
        let store = open(dir.path()).unwrap();
        let table = TableId(3);
        for (key, garbage) in
            [(b"a", &b""[..]), (b"b", &[9][..]), (b"c", &[2, 1][..]), (b"d", &[0x81, 1][..])]
        {
            store.db.put(key::encode_row(table, key, Hlc(5)), garbage).unwrap();
            let read = store.get(table, key, Hlc(9));
            assert!(matches!(read, Err(StoreError::Corrupt { .. })), "{key:?} gave {read:?}");
        }
        let change = Change::Put { key: Bytes::from_static(b"e"), body: Body::Counter(4), expires_ms: None };
        store.apply(&[Applied { table, ts: Hlc(5), change: &change }]).unwrap();
        assert_eq!(store.get(table, b"e", Hlc(9)).unwrap().unwrap().body, Body::Counter(4));
    }

    #[test]
    fn a_row_that_only_a_file_has_is_told_from_one_in_memory() {
        let (dir, table) = (tempfile::tempdir().unwrap(), TableId(3));
        let store = open(dir.path()).unwrap();
        let look = |key: &[u8]| store.get_in_memory(table, key, Hlc(9));
        let body = Body::Value(Bytes::from_static(b"v"));
        let change = Change::Put { key: Bytes::from_static(b"k"), body: body.clone(), expires_ms: None };
        store.apply(&[Applied { table, ts: Hlc(5), change: &change }]).unwrap();
        assert_eq!(look(b"k").unwrap().unwrap().body, body, "it is in the insert buffer");
        store.flush().unwrap();
        assert!(matches!(look(b"k"), Err(Unread::InFile)));
        assert_eq!(store.get(table, b"k", Hlc(9)).unwrap().unwrap().body, body);
        assert_eq!(look(b"k").unwrap().unwrap().body, body, "its block is cached");
    }

    #[test]
    fn a_buffered_row_does_not_hide_that_a_file_was_not_read() {
        let (dir, table) = (tempfile::tempdir().unwrap(), TableId(3));
        let store = open(dir.path()).unwrap();
        let put = |key: &'static [u8]| {
            let change =
                Change::Put { key: Bytes::from_static(key), body: Body::Counter(1), expires_ms: None };
            store.apply(&[Applied { table, ts: Hlc(5), change: &change }]).unwrap();
        };
        put(b"a");
        store.flush().unwrap();
        put(b"b");
        let mut cursor = store.cursor_in_memory(table, &KeyRange::all()).unwrap();
        cursor.seek_first();
        assert!(matches!(cursor.stored_key(), Err(StoreError::Engine { .. })));
    }

    #[test]
    fn memtables_take_their_memory_from_the_cache() {
        const MIB: usize = 1024 * 1024;
        let dir = tempfile::tempdir().unwrap();
        let config = RocksConfig {
            write_buffer_bytes: 8 * MIB,
            block_cache_bytes: 24 * MIB,
            runs_in_background: false,
            ..RocksConfig::default()
        };
        let store = RocksStore::open(dir.path(), &config, Arc::new(Floors::new())).unwrap();
        let used = || store.property(properties::BLOCK_CACHE_USAGE);
        let before = used();
        for row in 0..4_u8 {
            let body = Body::Value(vec![row; MIB].into());
            let change = Change::Put { key: vec![row].into(), body, expires_ms: None };
            store.apply(&[Applied { table: TableId(3), ts: Hlc(5), change: &change }]).unwrap();
        }
        assert!(used() >= before + 4 * MIB as u64, "{before}, then {}", used());
    }

    #[test]
    fn a_reservation_takes_up_to_half_of_the_cache() {
        let dir = tempfile::tempdir().unwrap();
        let config = RocksConfig { block_cache_bytes: 24 << 20, ..RocksConfig::default() };
        let store = RocksStore::open(dir.path(), &config, Arc::new(Floors::new())).unwrap();
        for (reserved_mib, left_mib) in [(4_usize, 20_u64), (100, 12), (0, 24)] {
            store.reserve_memory(reserved_mib << 20);
            assert_eq!(store.property(properties::BLOCK_CACHE_CAPACITY), left_mib << 20);
        }
    }

    #[test]
    fn flushes_without_compaction_raise_the_debt() {
        let dir = tempfile::tempdir().unwrap();
        let config = RocksConfig { runs_in_background: false, ..RocksConfig::default() };
        let store = RocksStore::open(dir.path(), &config, Arc::new(Floors::new())).unwrap();
        let change = Change::Put { key: Bytes::from_static(b"k"), body: Body::Counter(1), expires_ms: None };
        let after_flush = |ts| {
            store.apply(&[Applied { table: TableId(3), ts: Hlc(ts), change: &change }]).unwrap();
            store.flush().unwrap();
            store.health()
        };
        let all: Vec<_> = (1..=40).map(after_flush).map(|it| (it.first_level_files, it.debt)).collect();
        assert_eq!([all[9], all[24], all[39]], [(10, 0), (25, 500), (40, 1_000)]);
    }

    #[test]
    fn a_compaction_rewrites_rows_with_the_configured_compression() {
        use crate::Compression::{Lz4, Zstd};
        let dir = tempfile::tempdir().unwrap();
        let digits: String = (0..2_000_u64).map(|number| number.pow(4).to_string()).collect();
        let change = Change::Put { key: "k".into(), body: Body::Value(digits.into()), expires_ms: None };
        let [first, second] = [Zstd, Lz4].map(|compression| {
            let config = RocksConfig { compression, ..RocksConfig::default() };
            let store = RocksStore::open(dir.path(), &config, Arc::new(Floors::new())).unwrap();
            if compression == Zstd {
                store.apply(&[Applied { table: TableId(3), ts: Hlc(1), change: &change }]).unwrap();
                store.flush().unwrap();
            }
            store.compact(TableId(3), &KeyRange::all());
            assert!(store.get(TableId(3), b"k", Hlc(1)).unwrap().is_some());
            store.property(properties::LIVE_SST_FILES_SIZE)
        });
        assert!(first < second * 3 / 4, "{first} and {second} bytes");
    }

    #[test]
    fn a_malformed_range_tombstone_is_corrupt() {
        let dir = tempfile::tempdir().unwrap();
        let store = open(dir.path()).unwrap();
        let stored_key = key::encode_range_tombstone(TableId(3), b"m", Hlc(5));
        for garbage in [&[7][..], &[1, b'a'][..], &[]] {
            store.db.put(&stored_key, garbage).unwrap();
            let loaded = store.load_range_tombstones(TableId(3), &KeyRange::all());
            assert!(matches!(loaded, Err(StoreError::Corrupt { .. })), "{garbage:?} gave {loaded:?}");
        }
    }

    #[test]
    fn a_newer_format_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        drop(open(dir.path()).unwrap());
        std::fs::write(dir.path().join("FORMAT"), "2\n").unwrap();
        assert!(matches!(open(dir.path()), Err(StoreError::NewerFormat { .. })));
        std::fs::write(dir.path().join("FORMAT"), "two\n").unwrap();
        assert!(matches!(open(dir.path()), Err(StoreError::Corrupt { .. })));
    }

    #[test]
    fn a_flipped_byte_in_a_data_file_is_corrupt() {
        let dir = tempfile::tempdir().unwrap();
        let store = open(dir.path()).unwrap();
        let value = Body::Value(vec![7; 1_000].into());
        let change = Change::Put { key: Bytes::from_static(b"k"), body: value, expires_ms: None };
        store.apply(&[Applied { table: TableId(3), ts: Hlc(5), change: &change }]).unwrap();
        store.flush().unwrap();
        drop(store);
        let is_data = |path: &std::path::PathBuf| path.extension().is_some_and(|e| e == "sst");
        let mut files = std::fs::read_dir(dir.path()).unwrap().map(|file| file.unwrap().path());
        let path = files.find(is_data).unwrap();
        let mut bytes = std::fs::read(&path).unwrap();
        bytes[10] ^= 0x40;
        std::fs::write(&path, bytes).unwrap();
        let read = open(dir.path()).and_then(|store| store.get(TableId(3), b"k", Hlc(9)));
        assert!(matches!(read, Err(StoreError::Corrupt { .. })), "{read:?}");
    }
}
