//! Cursors over the engine, and their options.

use super::merged::Merged;
use super::{RocksStore, scan_options};
use crate::storage::store::limits::{
    COLD_READ_BYTES, INSERT_SEARCHED_AT_ONCE_BYTES_MAX, MARKERS_STEPPED_MAX,
};
use crate::storage::store::{Cursor, StoreError};
use ebla_kernel::ids::TableId;
use ebla_kernel::key;
use ebla_kernel::range::KeyRange;
use rocksdb::{DBRawIterator, ReadOptions, ReadTier};

impl RocksStore {
    /// A cursor over the rows of a range, with further options.
    pub(super) fn walk(
        &self,
        table: TableId,
        range: &KeyRange,
        set: impl FnOnce(&mut ReadOptions),
    ) -> Box<dyn Cursor + '_> {
        let (from, to) = key::row_bounds(table, range);
        let mut options = scan_options(from.clone(), to.clone());
        set(&mut options);
        let (buffered, rows) = self.buffer.between(&from..&to, || self.db.raw_iterator_opt(options));
        let engine = RocksCursor { store: self, rows };
        if buffered.is_empty() { Box::new(engine) } else { Box::new(Merged::new(engine, buffered)) }
    }

    /// The same for callers that must not wait for a file.
    pub(super) fn walk_in_memory(
        &self,
        table: TableId,
        range: &KeyRange,
        set: impl FnOnce(&mut ReadOptions),
    ) -> Result<Box<dyn Cursor + '_>, StoreError> {
        if self.buffer.bytes() > INSERT_SEARCHED_AT_ONCE_BYTES_MAX {
            self.buffer.hurry();
            return Err(StoreError::Engine {
                tried: "read at once",
                source: "many rows are not in order yet".into(),
            });
        }
        Ok(self.walk(table, range, |options| {
            options.set_read_tier(ReadTier::BlockCache);
            // Nothing is read ahead where nothing is read.
            options.set_auto_readahead_size(false);
            set(options);
        }))
    }
}

pub(super) fn bypass_cache(options: &mut ReadOptions) {
    options.fill_cache(false);
    options.set_readahead_size(COLD_READ_BYTES);
}

pub(super) fn limit_markers(options: &mut ReadOptions) {
    options.set_max_skippable_internal_keys(MARKERS_STEPPED_MAX);
}

struct RocksCursor<'a> {
    store: &'a RocksStore,
    rows: DBRawIterator<'a>,
}

impl Cursor for RocksCursor<'_> {
    fn seek(&mut self, stored: &[u8]) {
        self.rows.seek(stored);
    }

    fn seek_back(&mut self, stored: &[u8]) {
        self.rows.seek_for_prev(stored);
    }

    fn seek_first(&mut self) {
        self.rows.seek_to_first();
    }

    fn seek_last(&mut self) {
        self.rows.seek_to_last();
    }

    fn step(&mut self) {
        self.rows.next();
    }

    fn step_back(&mut self) {
        self.rows.prev();
    }

    fn stored_key(&self) -> Result<Option<&[u8]>, StoreError> {
        match self.rows.key() {
            Some(stored_key) => Ok(Some(stored_key)),
            None => self.rows.status().map(|()| None).map_err(|e| self.store.failed("read on", e)),
        }
    }

    fn stored_value(&self) -> &[u8] {
        self.rows.value().unwrap_or(&[])
    }
}
