//! The two stores of a server behind one: tables on disk and tables in memory.
//!
//! The kind of a table never changes, and the masters send it with every assignment. A table is on disk
//! unless an assignment said `memory`.
//!
//! Every change that a read can see goes by here. So this is where the range cache and the dead ranges hear of it: after
//! the change, also after one that failed.

use super::dead::ranges::DeadRanges;
use super::gc::PassBytes;
use super::limits::{DEAD_BYTES, DEAD_SHARE};
use super::memory::MemoryStore;
use super::memory_tables::MemoryTables;
use super::range_cache::RangeCache;
use super::rocks::RocksStore;
use super::scan_spec::Files;
use super::{Applied, Cursor, Incoming, Store, StoreError, StoreHealth, Unread, VersionName};
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::op::{Change, Version};
use ebla_kernel::range::KeyRange;
use ebla_kernel::range_tombstones::RangeTombstone;
use std::path::Path;
use std::sync::Arc;

/// The rows of a server.
pub struct BothStores {
    disk: RocksStore,
    ranges: RangeCache,
    dead: DeadRanges,
    memory: Arc<MemoryStore>,
    tables: Arc<MemoryTables>,
}

impl BothStores {
    /// The tables of `memory` are there, all others on `disk`, behind a range cache of so many bytes.
    #[must_use]
    pub fn new(disk: RocksStore, range_cache_bytes: usize, memory: Arc<MemoryStore>) -> Self {
        let tables = Arc::clone(memory.tables());
        let dead =
            DeadRanges::new((range_cache_bytes / DEAD_SHARE).clamp(*DEAD_BYTES.start(), *DEAD_BYTES.end()));
        Self { disk, ranges: RangeCache::new(range_cache_bytes), dead, memory, tables }
    }

    fn apply_to_both(&self, changes: &[Applied<'_>]) -> Result<(), StoreError> {
        let tables = self.tables.known();
        let is_in_memory = |change: &&Applied<'_>| tables.contains_key(&change.table);
        if !changes.iter().any(|change| is_in_memory(&change)) {
            return self.apply_on_disk(changes);
        }
        let (memory, disk): (Vec<Applied<'_>>, Vec<Applied<'_>>) = changes.iter().partition(is_in_memory);
        if !memory.is_empty() {
            self.memory.apply(&memory)?;
        }
        if disk.is_empty() { Ok(()) } else { self.apply_on_disk(&disk) }
    }

    fn apply_on_disk(&self, changes: &[Applied<'_>]) -> Result<(), StoreError> {
        let applied = self.disk.apply(changes);
        self.ranges.forget_rows(changes.iter().filter_map(Applied::row));
        applied
    }

    fn remove_from_both(&self, versions: &[VersionName]) -> Result<(), StoreError> {
        let (memory, disk): (Vec<VersionName>, Vec<VersionName>) =
            versions.iter().cloned().partition(|name| self.tables.has(name.table()));
        if !memory.is_empty() {
            self.memory.remove(&memory)?;
        }
        if disk.is_empty() { Ok(()) } else { self.remove_on_disk(&disk) }
    }

    fn remove_on_disk(&self, versions: &[VersionName]) -> Result<(), StoreError> {
        let removed = self.disk.remove(versions);
        self.ranges.forget_rows(versions.iter().filter_map(VersionName::row));
        removed
    }

    fn forget_range(&self, table: TableId, range: &KeyRange) {
        self.ranges.forget_range(table, range);
        // Its range tombstones may reach beyond its end.
        self.dead.forget_from(table, range.start(), Hlc::MIN);
    }

    fn of(&self, table: TableId) -> &dyn Store {
        if self.tables.has(table) { &*self.memory } else { &self.disk }
    }

    /// Forgets the dead ranges that may rest on these range tombstones. Each visits all dead ranges above its first
    /// key, so the lowest one stands for the others of its batch.
    fn forget_deleted<'a>(&self, tombstones: impl Iterator<Item = (TableId, Hlc, &'a Bytes)>) {
        let mut lowest = Vec::from_iter(tombstones);
        lowest.sort_unstable();
        lowest.dedup_by_key(|(table, ts, _)| (*table, *ts));
        for (table, ts, from) in lowest {
            self.dead.forget_from(table, from, ts);
        }
    }
}

impl Applied<'_> {
    fn row(&self) -> Option<(TableId, &[u8])> {
        match self.change {
            Change::Put { key, .. } => Some((self.table, &key[..])),
            Change::RangeTombstone { .. } => None,
        }
    }
}

impl VersionName {
    fn row(&self) -> Option<(TableId, &[u8])> {
        match self {
            Self::Row { table, key, .. } => Some((*table, &key[..])),
            Self::RangeTombstone { .. } => None,
        }
    }

    pub(super) fn table(&self) -> TableId {
        match self {
            Self::Row { table, .. } | Self::RangeTombstone { table, .. } => *table,
        }
    }
}

impl Store for BothStores {
    fn get(&self, table: TableId, key: &[u8], at: Hlc) -> Result<Option<Version>, StoreError> {
        self.of(table).get(table, key, at)
    }

    fn get_in_memory(
        &self,
        table: TableId,
        key: &[u8],
        at: Hlc,
    ) -> Result<Option<Version>, Unread<StoreError>> {
        self.of(table).get_in_memory(table, key, at)
    }

    fn multi_get(&self, table: TableId, keys: &[&[u8]]) -> Vec<Option<Version>> {
        self.of(table).multi_get(table, keys)
    }

    fn apply(&self, changes: &[Applied<'_>]) -> Result<(), StoreError> {
        let applied = self.apply_to_both(changes);
        self.dead.forget_rows(changes.iter().filter_map(Applied::row));
        // A range tombstone may replace a longer one of the same name.
        self.forget_deleted(changes.iter().filter_map(|Applied { table, ts, change }| match change {
            Change::RangeTombstone { from, .. } => Some((*table, *ts, from)),
            Change::Put { .. } => None,
        }));
        applied
    }

    fn remove(&self, versions: &[VersionName]) -> Result<(), StoreError> {
        let removed = self.remove_from_both(versions);
        self.dead.forget_rows(versions.iter().filter_map(VersionName::row));
        self.forget_deleted(versions.iter().filter_map(|version| match version {
            VersionName::RangeTombstone { table, from, ts } => Some((*table, *ts, from)),
            VersionName::Row { .. } => None,
        }));
        removed
    }

    fn remove_garbage(&self, versions: &[VersionName]) -> Result<(), StoreError> {
        self.remove_from_both(versions)
    }

    fn cursor(&self, table: TableId, range: &KeyRange) -> Result<Box<dyn Cursor + '_>, StoreError> {
        self.of(table).cursor(table, range)
    }

    fn cursor_in_memory(&self, table: TableId, range: &KeyRange) -> Result<Box<dyn Cursor + '_>, StoreError> {
        self.of(table).cursor_in_memory(table, range)
    }

    fn cold_cursor(&self, table: TableId, range: &KeyRange) -> Result<Box<dyn Cursor + '_>, StoreError> {
        self.of(table).cold_cursor(table, range)
    }

    fn stalling_cursor(
        &self,
        table: TableId,
        range: &KeyRange,
        files: Files,
    ) -> Result<Box<dyn Cursor + '_>, StoreError> {
        self.of(table).stalling_cursor(table, range, files)
    }

    fn probe_cursor(&self, table: TableId, range: &KeyRange) -> Option<Box<dyn Cursor + '_>> {
        self.of(table).probe_cursor(table, range)
    }

    fn reserve_memory(&self, bytes: usize) {
        self.disk.reserve_memory(bytes);
    }

    fn dead_ranges(&self, _: TableId) -> Option<&DeadRanges> {
        Some(&self.dead)
    }

    /// Rows in memory are in order already.
    fn range_cache(&self, table: TableId) -> Option<&RangeCache> {
        (!self.tables.has(table)).then_some(&self.ranges)
    }

    fn range_tombstone(
        &self,
        table: TableId,
        from: &[u8],
        ts: Hlc,
    ) -> Result<Option<RangeTombstone>, StoreError> {
        self.of(table).range_tombstone(table, from, ts)
    }

    fn load_range_tombstones(
        &self,
        table: TableId,
        range: &KeyRange,
    ) -> Result<Vec<RangeTombstone>, StoreError> {
        self.of(table).load_range_tombstones(table, range)
    }

    fn flush(&self) -> Result<(), StoreError> {
        self.disk.flush()
    }

    fn clear_range(&self, table: TableId, range: &KeyRange) -> Result<(), StoreError> {
        let cleared = self.of(table).clear_range(table, range);
        self.forget_range(table, range);
        cleared
    }

    fn drop_files(&self, table: TableId, range: &KeyRange) -> Result<(), StoreError> {
        let dropped = self.of(table).drop_files(table, range);
        self.forget_range(table, range);
        dropped
    }

    fn take_in(
        &self,
        table: TableId,
        range: &KeyRange,
        dir: &Path,
    ) -> Result<Box<dyn Incoming + '_>, StoreError> {
        let versions = self.of(table).take_in(table, range, dir)?;
        Ok(Box::new(Replacing { versions, stores: self, table, range: range.clone() }))
    }

    fn note_pass(&self, table: TableId, range: &KeyRange, bytes: PassBytes) {
        self.of(table).note_pass(table, range, bytes);
    }

    fn compact_removed(&self) -> Result<bool, StoreError> {
        self.disk.compact_removed()
    }

    fn release(&self) {
        self.disk.release();
    }

    fn stop_waiting(&self) {
        self.disk.stop_waiting();
    }

    fn end(&self) {
        self.disk.end();
    }

    fn approximate_bytes(&self, table: TableId, range: &KeyRange) -> u64 {
        self.of(table).approximate_bytes(table, range)
    }

    fn damage(&self) -> Option<String> {
        self.disk.damage()
    }

    /// That of the disk: memory has no compaction to fall behind with, and no flush to wait for.
    fn health(&self) -> StoreHealth {
        StoreHealth {
            range_cache_bytes: (self.ranges.bytes() + self.dead.bytes()) as u64,
            ..self.disk.health()
        }
    }
}

/// Versions on their way in, which take the place of what is cached of their range.
struct Replacing<'a> {
    versions: Box<dyn Incoming + 'a>,
    stores: &'a BothStores,
    table: TableId,
    range: KeyRange,
}

impl Incoming for Replacing<'_> {
    fn add(&mut self, stored_key: &[u8], stored_value: &[u8]) -> Result<(), StoreError> {
        self.versions.add(stored_key, stored_value)
    }

    fn install(self: Box<Self>, tombstones: &[RangeTombstone]) -> Result<(), StoreError> {
        let installed = self.versions.install(tombstones);
        self.stores.forget_range(self.table, &self.range);
        installed
    }
}
