//! Large rows, such as the chunks of files. Their keys end with [`ebla_kernel::key::LARGE_MARK`], and they lie in an engine
//! of their own, which exists from the first such row on. So they cause no flush and no compaction of other rows.
//!
//! All versions of a row are in one engine. A flush covers both, and the log repeats what either has lost.
//!
//! | File | What it holds |
//! |---|---|
//! | `engine.rs` | heads and values in RocksDB with blob files |
//! | `cursor.rs` | a cursor that reads values on demand, and one over both engines |
//! | `headroom.rs` | defers flushes on a full disk |
//! | `incoming.rs` | a range that arrives from another server or a backup |
//! | `space.rs` | returns the space of removed values |

mod cursor;
mod engine;
mod headroom;
mod incoming;
mod space;

use super::dead::ranges::DeadRanges;
use super::range_cache::RangeCache;
use super::rocks::RocksConfig;
use super::scan_spec::Files;
use super::{Applied, Cursor, Incoming, Store, StoreError, StoreHealth, Unread, VersionName, plain_cursor};
use crate::host::full_disk::Patience;
use cursor::Joined;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::key::is_large;
use ebla_kernel::op::{Change, Version};
use ebla_kernel::range::KeyRange;
use ebla_kernel::range_tombstones::RangeTombstone;
use engine::Engine;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, OnceLock, PoisonError};

/// The directory of the engine, and the empty file that says that it must exist.
pub(super) const DIR: &str = "large";
const MARKER: &str = "HAS_LARGE";

/// A store, and the large rows beside it.
pub struct WithLarge<S> {
    small: S,
    large: OnceLock<Engine>,
    /// That of the small rows. It is locked while the engine is created.
    dir: Mutex<PathBuf>,
    config: RocksConfig,
    unflushed_bytes: AtomicU64,
    patience: Patience,
    recorder: Box<dyn Fn() -> Result<(), StoreError> + Send + Sync>,
}

impl<S: Store> WithLarge<S> {
    /// `dir` is that of the small rows.
    ///
    /// # Errors
    /// As [`super::rocks::RocksStore::open`].
    pub fn open(small: S, dir: &Path, config: &RocksConfig) -> Result<Self, StoreError> {
        let store = Self {
            small,
            large: OnceLock::new(),
            dir: dir.to_owned().into(),
            config: config.clone(),
            unflushed_bytes: 0.into(),
            patience: Patience::new(dir),
            recorder: Box::new(|| Ok(())),
        };
        if dir.join(DIR).join("CURRENT").exists() {
            store.created()?;
        } else if dir.join(MARKER).exists() {
            return Err(StoreError::corrupt(format!("{} is missing", dir.join(DIR).display())));
        }
        Ok(store)
    }

    /// Runs `recorder` whenever the store has made something durable, before its caller learns of that.
    #[must_use]
    pub fn recording(self, recorder: impl Fn() -> Result<(), StoreError> + Send + Sync + 'static) -> Self {
        Self { recorder: Box::new(recorder), ..self }
    }

    /// Records how far the store is durable.
    ///
    /// # Errors
    /// Those of the recorder.
    pub fn record(&self) -> Result<(), StoreError> {
        (self.recorder)()
    }

    fn created(&self) -> Result<&Engine, StoreError> {
        let dir = self.dir.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(engine) = self.large.get() {
            return Ok(engine);
        }
        let engine = Engine::open(&dir.join(DIR), &self.config)?;
        if !dir.join(MARKER).exists() {
            let marked = crate::host::durable_file::replace(&dir.join(MARKER), &[]);
            marked.map_err(|e| StoreError::Engine { tried: "note its large rows", source: e.into() })?;
        }
        Ok(self.large.get_or_init(|| engine))
    }

    /// The engine, if it has had a row of this table.
    fn of(&self, table: TableId) -> Option<&Engine> {
        self.large.get().filter(|engine| engine.has(table))
    }

    fn with_room(&self, write: impl Fn(&Engine) -> Result<(), StoreError>) -> Result<(), StoreError> {
        self.patience
            .with_room("large rows that were written", StoreError::is_disk_full, || write(self.created()?))
    }

    fn remove_with(
        &self,
        versions: &[VersionName],
        remove_small: impl FnOnce(&[VersionName]) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        if versions.iter().all(|name| self.of(name.table()).is_none()) {
            return remove_small(versions);
        }
        let has_mark = |name: &VersionName| matches!(name, VersionName::Row { key, .. } if is_large(key));
        let (large, small): (Vec<_>, Vec<_>) = versions.iter().cloned().partition(has_mark);
        self.with_room(|engine| engine.remove(&large))?;
        // What a range tombstone has hidden must not return after a crash.
        if small.iter().any(|name| matches!(name, VersionName::RangeTombstone { .. })) {
            self.with_room(Engine::flush)?;
        }
        remove_small(&small)
    }

    fn joined<'a>(
        &'a self,
        small: Box<dyn Cursor + 'a>,
        table: TableId,
        range: &KeyRange,
    ) -> Box<dyn Cursor + 'a> {
        match self.of(table) {
            Some(engine) => Box::new(Joined::new([small, Box::new(engine.cursor(table, range))])),
            None => small,
        }
    }
}

impl<S: Store> Store for WithLarge<S> {
    fn get(&self, table: TableId, key: &[u8], at: Hlc) -> Result<Option<Version>, StoreError> {
        if is_large(key) {
            self.of(table).map_or(Ok(None), |engine| engine.get(table, key, at))
        } else {
            self.small.get(table, key, at)
        }
    }

    fn get_in_memory(
        &self,
        table: TableId,
        key: &[u8],
        at: Hlc,
    ) -> Result<Option<Version>, Unread<StoreError>> {
        if is_large(key) { Err(Unread::InFile) } else { self.small.get_in_memory(table, key, at) }
    }

    fn apply(&self, changes: &[Applied<'_>]) -> Result<(), StoreError> {
        let has_mark =
            |applied: &Applied<'_>| matches!(applied.change, Change::Put { key, .. } if is_large(key));
        if !changes.iter().any(has_mark) {
            return self.small.apply(changes);
        }
        let (large, small): (Vec<_>, Vec<_>) = changes.iter().copied().partition(has_mark);
        self.with_room(|engine| engine.apply(&large))?;
        self.unflushed_bytes
            .fetch_add(large.iter().map(|applied| applied.change.bytes() as u64).sum(), Ordering::Relaxed);
        self.small.apply(&small)
    }

    fn remove(&self, versions: &[VersionName]) -> Result<(), StoreError> {
        self.remove_with(versions, |small| self.small.remove(small))
    }

    fn remove_garbage(&self, versions: &[VersionName]) -> Result<(), StoreError> {
        self.remove_with(versions, |small| self.small.remove_garbage(small))
    }

    fn cursor(&self, table: TableId, range: &KeyRange) -> Result<Box<dyn Cursor + '_>, StoreError> {
        Ok(self.joined(self.small.cursor(table, range)?, table, range))
    }

    fn cursor_in_memory(&self, table: TableId, range: &KeyRange) -> Result<Box<dyn Cursor + '_>, StoreError> {
        match self.of(table) {
            Some(_) => {
                Err(StoreError::Engine { tried: "read at once", source: "the table has large rows".into() })
            }
            None => self.small.cursor_in_memory(table, range),
        }
    }

    fn cold_cursor(&self, table: TableId, range: &KeyRange) -> Result<Box<dyn Cursor + '_>, StoreError> {
        Ok(self.joined(self.small.cold_cursor(table, range)?, table, range))
    }

    fn stalling_cursor(
        &self,
        table: TableId,
        range: &KeyRange,
        files: Files,
    ) -> Result<Box<dyn Cursor + '_>, StoreError> {
        match self.of(table) {
            Some(_) => plain_cursor(self, table, range, files),
            None => self.small.stalling_cursor(table, range, files),
        }
    }

    /// Those of the small rows may have large rows in them.
    fn dead_ranges(&self, table: TableId) -> Option<&DeadRanges> {
        self.small.dead_ranges(table).filter(|_| self.of(table).is_none())
    }

    fn reserve_memory(&self, bytes: usize) {
        self.small.reserve_memory(bytes);
    }

    fn range_cache(&self, table: TableId) -> Option<&RangeCache> {
        self.small.range_cache(table).filter(|_| self.of(table).is_none())
    }

    fn without_large(&self) -> Option<&dyn Store> {
        Some(&self.small)
    }

    fn large_bytes(&self, table: TableId, range: &KeyRange) -> u64 {
        self.of(table).map_or(0, |engine| engine.newest_bytes(table, range))
    }

    fn range_tombstone(
        &self,
        table: TableId,
        from: &[u8],
        ts: Hlc,
    ) -> Result<Option<RangeTombstone>, StoreError> {
        self.small.range_tombstone(table, from, ts)
    }

    fn load_range_tombstones(
        &self,
        table: TableId,
        range: &KeyRange,
    ) -> Result<Vec<RangeTombstone>, StoreError> {
        self.small.load_range_tombstones(table, range)
    }

    fn flush(&self) -> Result<(), StoreError> {
        self.unflushed_bytes.store(0, Ordering::Relaxed);
        self.large.get().map_or(Ok(()), Engine::flush)?;
        self.small.flush()?;
        self.record()
    }

    fn clear_range(&self, table: TableId, range: &KeyRange) -> Result<(), StoreError> {
        self.of(table).map_or(Ok(()), |engine| engine.clear(table, range))?;
        self.small.clear_range(table, range)?;
        // Tables must be dropped on a full disk too. The next flush records it.
        self.record().or_else(|error| if error.is_disk_full() { Ok(()) } else { Err(error) })
    }

    fn drop_files(&self, table: TableId, range: &KeyRange) -> Result<(), StoreError> {
        self.of(table).inspect(|engine| engine.free_reserve());
        self.small.drop_files(table, range)
    }

    fn take_in(
        &self,
        table: TableId,
        range: &KeyRange,
        dir: &Path,
    ) -> Result<Box<dyn Incoming + '_>, StoreError> {
        Ok(Box::new(incoming::Divided::new(
            self,
            self.small.take_in(table, range, dir)?,
            (table, range),
            dir,
        )))
    }

    fn compact_removed(&self) -> Result<bool, StoreError> {
        self.large.get().inspect(|engine| engine.return_space());
        self.small.compact_removed()
    }

    fn stop_waiting(&self) {
        self.patience.end();
        self.small.stop_waiting();
    }

    fn release(&self) {
        self.small.release();
    }

    fn end(&self) {
        self.large.get().inspect(|engine| engine.db.cancel_all_background_work(true));
        self.small.end();
    }

    fn approximate_bytes(&self, table: TableId, range: &KeyRange) -> u64 {
        self.small.approximate_bytes(table, range) + self.large_bytes(table, range)
    }

    fn damage(&self) -> Option<String> {
        self.small.damage().or_else(|| self.large.get()?.damage.known().map(str::to_owned))
    }

    fn health(&self) -> StoreHealth {
        let (small, errors) = (
            self.small.health(),
            self.large.get().map_or(0, |engine| engine.property("rocksdb.background-errors")),
        );
        StoreHealth {
            background_errors: small.background_errors + errors,
            large_unflushed_bytes: self.unflushed_bytes.load(Ordering::Relaxed),
            ..small
        }
    }
}
