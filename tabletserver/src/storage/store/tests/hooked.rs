//! A store for tests of readers. It says that all rows are in files, and lets a test act in the middle of a read.

use crate::storage::store::{Applied, Cursor, Incoming, Store, StoreError, StoreHealth, Unread, VersionName};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::op::Version;
use ebla_kernel::range::KeyRange;
use ebla_kernel::range_tombstones::RangeTombstone;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, ThreadId};

pub struct HookedStore {
    store: Arc<dyn Store>,
    hook: Mutex<Option<Box<dyn FnOnce() + Send>>>,
    creator: ThreadId,
    has_blocked_its_creator: AtomicBool,
}

impl HookedStore {
    pub fn new(store: Arc<dyn Store>) -> Self {
        Self {
            store,
            hook: Mutex::default(),
            creator: thread::current().id(),
            has_blocked_its_creator: false.into(),
        }
    }

    pub fn before_next_read(&self, hook: impl FnOnce() + Send + 'static) {
        *self.hook.lock().unwrap() = Some(Box::new(hook));
    }

    /// Whether the thread that made this store has read a file.
    pub fn has_blocked_its_creator(&self) -> bool {
        self.has_blocked_its_creator.load(Ordering::Relaxed)
    }

    fn files(&self) -> &dyn Store {
        self.has_blocked_its_creator.fetch_or(thread::current().id() == self.creator, Ordering::Relaxed);
        self.hook.lock().unwrap().take().into_iter().for_each(|hook| hook());
        &*self.store
    }
}

impl Store for HookedStore {
    fn get(&self, table: TableId, key: &[u8], at: Hlc) -> Result<Option<Version>, StoreError> {
        self.files().get(table, key, at)
    }

    fn get_in_memory(&self, _: TableId, _: &[u8], _: Hlc) -> Result<Option<Version>, Unread<StoreError>> {
        Err(Unread::InFile)
    }

    fn cursor(&self, table: TableId, range: &KeyRange) -> Result<Box<dyn Cursor + '_>, StoreError> {
        self.files().cursor(table, range)
    }

    fn cursor_in_memory(&self, _: TableId, _: &KeyRange) -> Result<Box<dyn Cursor + '_>, StoreError> {
        Err(StoreError::corrupt("rows that are not in memory"))
    }

    fn apply(&self, changes: &[Applied<'_>]) -> Result<(), StoreError> {
        self.store.apply(changes)
    }

    fn clear_range(&self, table: TableId, range: &KeyRange) -> Result<(), StoreError> {
        self.store.clear_range(table, range)
    }

    fn remove(&self, versions: &[VersionName]) -> Result<(), StoreError> {
        self.store.remove(versions)
    }

    fn range_tombstone(
        &self,
        table: TableId,
        from: &[u8],
        ts: Hlc,
    ) -> Result<Option<RangeTombstone>, StoreError> {
        self.store.range_tombstone(table, from, ts)
    }

    fn load_range_tombstones(
        &self,
        table: TableId,
        range: &KeyRange,
    ) -> Result<Vec<RangeTombstone>, StoreError> {
        self.store.load_range_tombstones(table, range)
    }

    fn flush(&self) -> Result<(), StoreError> {
        self.store.flush()
    }

    fn take_in(
        &self,
        table: TableId,
        range: &KeyRange,
        dir: &Path,
    ) -> Result<Box<dyn Incoming + '_>, StoreError> {
        self.store.take_in(table, range, dir)
    }

    fn approximate_bytes(&self, table: TableId, range: &KeyRange) -> u64 {
        self.store.approximate_bytes(table, range)
    }

    fn damage(&self) -> Option<String> {
        self.store.damage()
    }

    fn health(&self) -> StoreHealth {
        self.store.health()
    }
}
