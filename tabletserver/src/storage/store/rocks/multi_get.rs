//! Reads many rows that lie close together with one iterator.
//!
//! A get asks every memtable, every file of level 0 and every level, which takes longest during a load. A multi-get pays
//! for that once, and then steps from row to row. It has no bloom filters, so it gives up where rows are far apart.
//!
//! [`Neighbours`](crate::storage::store::neighbours::Neighbours) does the same for callers that may wait for the disk.

use super::insert_buffer::InsertBuffer;
use super::run::row_of;
use super::{lookup, scan_options};
use crate::storage::store::limits::{
    MULTI_GET_BYTES_MAX, MULTI_GET_FOREIGN_STEP_COST, MULTI_GET_REMOVED_KEYS_MAX, MULTI_GET_STEPS_PER_ROW,
};
use crate::storage::store::{StoreError, Unread, after_row, page_cache};
use ebla_kernel::op::Version;
use rocksdb::{DB, DBRawIterator};

/// What gets would find for the rising stored keys `wanted`. It may end before the last one.
///
/// It never waits for the disk. It reports no error, because the get of the next row meets it again.
pub(super) fn multi_get(
    db: &DB,
    buffer: &InsertBuffer<rocksdb::Error>,
    wanted: &[Vec<u8>],
    fills_cache: bool,
) -> Vec<Option<Version>> {
    let (Some(first), Some(last)) = (wanted.first(), wanted.last()) else { return Vec::new() };
    let mut options = scan_options(first.clone(), after_row(row_of(last)));
    options.set_auto_readahead_size(false);
    options.set_max_skippable_internal_keys(MULTI_GET_REMOVED_KEYS_MAX);
    lookup::forbid_waiting(&mut options, fills_cache);
    let found = page_cache::at_once(|| {
        let (buffered, mut rows) =
            buffer.seek_all(wanted, lookup::read_version, || db.raw_iterator_opt(options));
        rows.seek(first);
        let mut walk =
            Walk { rows, before: &[], steps_left: MULTI_GET_STEPS_PER_ROW, bytes_left: MULTI_GET_BYTES_MAX };
        let found = wanted.iter().zip(buffered);
        found.map_while(|(wanted, buffered)| walk.read(wanted, buffered.transpose().ok()?)).collect()
    });
    found.unwrap_or_default()
}

struct Walk<'a> {
    rows: DBRawIterator<'a>,
    /// The last row that was read. Its get would have read a block in each file that has a version.
    before: &'a [u8],
    steps_left: usize,
    bytes_left: usize,
}

impl<'a> Walk<'a> {
    /// The newer one of the engine's version and the `buffered` one. None if the multi-get ends here.
    fn read(&mut self, wanted: &'a [u8], buffered: Option<Version>) -> Option<Option<Version>> {
        self.steps_left += MULTI_GET_STEPS_PER_ROW;
        while let Some((here, value)) = self.rows.item().filter(|(here, _)| *here < wanted) {
            let cost = if row_of(here) == self.before { 1 } else { MULTI_GET_FOREIGN_STEP_COST };
            self.steps_left = self.steps_left.checked_sub(cost)?;
            self.bytes_left = self.bytes_left.checked_sub(here.len() + value.len())?;
            self.rows.next();
        }
        self.before = row_of(wanted);
        lookup::newer(&self.rows, wanted, buffered, |_| Unread::<StoreError>::InFile).ok()
    }
}
