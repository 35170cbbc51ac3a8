//! Keeps large rows in memory while the disk has no space for them.
//!
//! After a flush that finds no space, the engine takes no writes. The server could then apply no entry of any table,
//! and a restarted one would never serve. So the engine begins no flush that cannot succeed, and its memtable grows
//! instead. The log bounds that growth: it holds all these rows, on the same full disk.

use super::engine::Engine;
use crate::limits::LARGE_UNFLUSHED_BYTES;
use crate::storage::store::StoreError;
use crate::storage::store::limits::{LARGE_FLUSH_MARGIN_BYTES, LARGE_MEMTABLE_BYTES};
use std::io;
use std::sync::PoisonError;
use std::sync::atomic::Ordering;

impl Engine {
    /// Turns automatic flushes off or on before a write of so many bytes.
    pub(super) fn size_memtable(&self, bytes: usize) {
        let mut defers = self.defers_flushes.lock().unwrap_or_else(PoisonError::into_inner);
        let is_short = !self.has_space_for(self.memtable_bytes() + (bytes + LARGE_MEMTABLE_BYTES) as u64);
        if std::mem::replace(&mut *defers, is_short) != is_short {
            let size = if is_short { LARGE_UNFLUSHED_BYTES } else { LARGE_MEMTABLE_BYTES as u64 };
            // The option takes effect even if the engine cannot write its file of options.
            self.db.set_options(&[("write_buffer_size", &size.to_string())]).ok();
        }
    }

    /// Refuses a flush that would certainly fill the disk.
    pub(super) fn check_space(&self) -> Result<(), StoreError> {
        let is_empty = self.property("rocksdb.num-entries-active-mem-table") == 0;
        let least = self.memtable_bytes().saturating_sub(self.spared_bytes.load(Ordering::Relaxed));
        if is_empty || least == 0 || self.has_space_for(least) {
            return Ok(());
        }
        let source = io::Error::from(io::ErrorKind::StorageFull).into();
        Err(StoreError::Engine { tried: "flush large rows", source })
    }

    fn memtable_bytes(&self) -> u64 {
        self.property("rocksdb.cur-size-all-mem-tables")
    }

    fn has_space_for(&self, bytes: u64) -> bool {
        crate::host::disk::statvfs(self.db.path())
            .is_none_or(|(_, free)| free >= bytes + LARGE_FLUSH_MARGIN_BYTES)
    }
}
