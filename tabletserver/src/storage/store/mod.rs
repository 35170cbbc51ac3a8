//! The rows of a server: versions, and nothing but versions.
//!
//! A store maps (table, key, timestamp) to what a version says. It is a cache of the applied log plus version
//! history: nothing in it is durable before a [`Store::flush`] that began later has returned, and replaying
//! exact versions over it changes nothing. Two implementations share the order of `kernel::key`: [`rocks`] on
//! disk, [`memory`] in a skip list. [`scan`], [`gc`] and [`cache`] build on both.
//!
//! A store does not know tablets, logs, leases or range tombstones' meaning: it keeps range
//! tombstones as versions, and the reader of a row compares it with them.
//!
//! | File | What it holds |
//! |---|---|
//! | `rocks.rs`, `rocks/`, `memory.rs`, `both.rs` | the two implementations, and both behind one |
//! | `large/` | large rows, in an engine of their own |
//! | `memory_tables.rs`, `newest.rs` | what tables in memory take; their newest versions by hash |
//! | `cache.rs`, `cache/`, `range_cache/` | the row cache, for gets; the range cache, for short scans |
//! | `prefetch.rs` | prefetches memory for the caches |
//! | `value.rs`, `format.rs` | the bytes of a stored value; the version that wrote a directory |
//! | `scan.rs`, `live.rs` | rows of a range at a timestamp; how many there are |
//! | `scan_spec.rs` | the range, order and limits of a scan |
//! | `dead/` | ranges without a live row, which scans skip |
//! | `neighbours.rs` | gets of rows that lie close together |
//! | `sample.rs` | rows and bytes of a large range, estimated from samples |
//! | `page_cache.rs` | reads of data files that never wait for the disk |
//! | `short_scan.rs` | a single page, from the range cache where that has its rows |
//! | `page_rows.rs`, `page_bytes.rs` | where the rows of a page go; the bytes of those that are kept |
//! | `changes.rs`, `expired.rs` | changes between two timestamps; expired rows |
//! | `summary.rs` | whether a range has changed or is empty, for transactions |
//! | `damage.rs` | damaged files, from the moment that they were met |
//! | `manifests.rs` | how far the engines are durable, to detect a store that went back |
//! | `digest.rs` | what a read at a timestamp sees, to be compared with other copies |
//! | `gc.rs`, `leftovers.rs` | garbage floors and collection; files that still hold removed versions |
//! | `pins.rs` | the timestamps that reads hold against garbage collection |
//! | `split_points.rs` | keys that cut a range into parts of the same size |
//! | `limits.rs` | bounds |

pub mod both;
pub mod cache;
pub mod changes;
mod damage;
mod dead;
pub mod digest;
pub mod expired;
mod format;
pub mod gc;
pub mod large;
mod leftovers;
mod limits;
pub mod live;
pub mod manifests;
pub mod memory;
pub mod memory_tables;
pub mod neighbours;
mod newest;
mod page_bytes;
pub mod page_cache;
pub mod page_rows;
pub mod pins;
mod prefetch;
pub mod range_cache;
pub mod rocks;
pub mod sample;
pub mod scan;
mod scan_spec;
pub mod short_scan;
pub mod split_points;
pub mod summary;
mod value;

#[cfg(test)]
pub(crate) mod tests;

pub use value::end_lease;

use crate::host::full_disk::says_full;
use bytes::Bytes;
use dead::ranges::DeadRanges;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::key::{self, MalformedKey, StoredKey};
use ebla_kernel::op::{Change, Version};
use ebla_kernel::range::KeyRange;
use ebla_kernel::range_tombstones::RangeTombstone;
use page_bytes::PageBytes;
use range_cache::RangeCache;
use scan_spec::{Files, Order};
use std::path::{Path, PathBuf};

/// An error of a store.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// Bytes that no version of Ebla has written. Never answered from; the copies of the
    /// file are lost here and rebuilt from good copies.
    #[error(
        "corrupt data in the store: {what}; the server does not use it: {}",
        crate::host::way_back::WAY_BACK
    )]
    Corrupt {
        /// What was found.
        what: String,
    },
    /// The directory was written by a newer version.
    #[error("the store in {path} has format {found}, this ebla knows {known}: use a newer ebla")]
    NewerFormat {
        /// The directory.
        path: PathBuf,
        /// Its format.
        found: String,
        /// The newest format that is understood.
        known: u32,
    },
    /// The engine failed; writes to this store are no longer to be trusted.
    #[error("the store failed to {tried}")]
    Engine {
        /// What was tried.
        tried: &'static str,
        /// What the engine said.
        source: Box<dyn std::error::Error + Send + Sync>,
    },
}

/// Why there is nothing to say of a row yet.
#[derive(Debug)]
pub enum Unread<E> {
    /// Only a file may have it, and the caller must not wait for one.
    InFile,
    /// Reading it failed.
    Failed(E),
}

impl<E> From<E> for Unread<E> {
    fn from(error: E) -> Self {
        Self::Failed(error)
    }
}

impl<E> Unread<E> {
    /// The same with another error.
    pub fn map<F>(self, into: impl FnOnce(E) -> F) -> Unread<F> {
        match self {
            Self::InFile => Unread::InFile,
            Self::Failed(error) => Unread::Failed(into(error)),
        }
    }
}

impl StoreError {
    fn corrupt(what: impl Into<String>) -> Self {
        Self::Corrupt { what: what.into() }
    }

    /// Whether a [`Store::stalling_cursor`] has stalled. The engine tells that only in words.
    #[cold]
    fn is_stall(&self) -> bool {
        matches!(self, Self::Engine { source, .. } if source.to_string().contains("Too many internal keys"))
    }

    /// Whether the disk is full: the same may work when it has space again.
    #[must_use]
    pub fn is_disk_full(&self) -> bool {
        match self {
            Self::Engine { source, .. } => says_full(&**source),
            Self::Corrupt { .. } | Self::NewerFormat { .. } => false,
        }
    }
}

/// One change at its timestamp.
#[derive(Clone, Copy, Debug)]
pub struct Applied<'a> {
    /// The table.
    pub table: TableId,
    /// The version's timestamp.
    pub ts: Hlc,
    /// What to put.
    pub change: &'a Change,
}

/// Names one version for ever.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum VersionName {
    /// A version of a row.
    Row {
        /// The table.
        table: TableId,
        /// The row.
        key: Bytes,
        /// When it was written.
        ts: Hlc,
    },
    /// A range tombstone.
    RangeTombstone {
        /// The table.
        table: TableId,
        /// First key that it covers.
        from: Bytes,
        /// When it was written.
        ts: Hlc,
    },
}

/// The health of a store, for admission control and metrics.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct StoreHealth {
    /// Writes are stopped until compaction catches up.
    pub is_stopped: bool,
    /// Bytes per second to which writes are slowed down; 0: not at all.
    pub slowed_to_bytes_per_s: u64,
    /// Bytes that compactions have yet to rewrite.
    pub compaction_pending_bytes: u64,
    /// Files in level 0. Each get checks all of them.
    pub first_level_files: u64,
    /// How far compaction is behind, in thousandths: 0 needs no backpressure, and 1,000 allows no write.
    pub debt: u32,
    /// Flushes and compactions that failed since the store was opened.
    pub background_errors: u64,
    /// Bytes in memory that a crash would lose (and the log give back).
    pub memtable_bytes: u64,
    /// Bytes of large rows that a restart would replay.
    pub large_unflushed_bytes: u64,
    /// Bytes in the range cache and in dead ranges.
    pub range_cache_bytes: u64,
}

impl StoreHealth {
    /// At least the disk space that the next flush needs.
    #[must_use]
    pub fn flush_bytes(&self) -> u64 {
        self.memtable_bytes + self.large_unflushed_bytes.min(limits::LARGE_RESERVE_BYTES)
    }
}

/// A walk over the stored keys of one range, on one snapshot.
///
/// Stored keys are those of `kernel::key`: the versions of a row stand together, newest
/// first. A cursor begins nowhere: seek first.
pub trait Cursor {
    /// Goes to the first stored key at or after `stored`.
    fn seek(&mut self, stored: &[u8]);
    /// Goes to the last stored key at or before `stored`.
    fn seek_back(&mut self, stored: &[u8]);
    /// Goes to the first stored key of the range.
    fn seek_first(&mut self);
    /// Goes to the last stored key of the range.
    fn seek_last(&mut self);
    /// Goes one stored key forward; only from a stored key.
    fn step(&mut self);
    /// Goes one stored key back; only from a stored key.
    fn step_back(&mut self);
    /// The stored key here; none past either end of the range.
    ///
    /// # Errors
    /// `Corrupt` or `Engine` when the last move failed.
    fn stored_key(&self) -> Result<Option<&[u8]>, StoreError>;
    /// The stored value here; empty where there is no stored key.
    fn stored_value(&self) -> &[u8];
    /// The same for readers of large rows, whose values are read on demand.
    ///
    /// # Errors
    /// `Corrupt` or `Engine`.
    fn checked_value(&self) -> Result<&[u8], StoreError> {
        match self.stored_value() {
            [] => self.stored_key().and(Err(StoreError::corrupt("empty value"))),
            value => Ok(value),
        }
    }

    /// At least its kind and its expiry, and its whole length. This reads no large value.
    fn stored_head(&self) -> (&[u8], usize) {
        let value = self.stored_value();
        (value, value.len())
    }

    /// The stored value here, to keep.
    fn stored_value_owned(&self) -> Bytes {
        Bytes::copy_from_slice(self.stored_value())
    }
    /// The same without its first `from` bytes, to keep with other rows of a page.
    fn keep_value(&self, from: usize, page: &mut PageBytes) -> Bytes {
        page.copy(self.stored_value().get(from..).unwrap_or_default())
    }
}

/// Versions on their way in: a whole range, as another server has it.
///
/// Nothing is seen of them before [`Self::install`]. What does not belong to the range, or does
/// not rise, is refused: it would be a neighbour's.
pub trait Incoming: Send {
    /// Adds a version, which must be above all before it.
    ///
    /// # Errors
    /// `Corrupt` for what is no version of the range, `Engine`.
    fn add(&mut self, stored_key: &[u8], stored_value: &[u8]) -> Result<(), StoreError>;

    /// Clears the range, then puts in what was added and `tombstones`; durable on return. In
    /// this order: clear, **flush**, ingest, range tombstones, **flush**. Files that are put in
    /// are durable at once and would otherwise be overtaken by the clearing.
    ///
    /// # Errors
    /// `Engine`: the range holds garbage; begin again.
    fn install(self: Box<Self>, tombstones: &[RangeTombstone]) -> Result<(), StoreError>;
}

/// What makes sure that versions on their way in belong to their range and rise.
struct Rising {
    table: TableId,
    range: KeyRange,
    last: Vec<u8>,
}

impl Rising {
    fn new(table: TableId, range: &KeyRange) -> Self {
        Self { table, range: range.clone(), last: Vec::new() }
    }

    fn check(&mut self, stored_key: &[u8], stored_value: &[u8]) -> Result<(), StoreError> {
        let is_ours = match key::decode(stored_key) {
            Ok(StoredKey::Row { table, key, .. }) => table == self.table && self.range.contains(&key),
            Ok(StoredKey::RangeTombstone { .. }) | Err(MalformedKey) => false,
        };
        if !is_ours {
            let what =
                format!("a version outside of the range, stored key \"{}\"", stored_key.escape_ascii());
            return Err(StoreError::corrupt(what));
        }
        if stored_key <= &self.last[..] {
            return Err(StoreError::corrupt("versions that are out of order"));
        }
        value::Head::read(stored_value)?;
        self.last.clear();
        self.last.extend_from_slice(stored_key);
        Ok(())
    }
}

/// Versions of rows under the order of `kernel::key`.
pub trait Store: Send + Sync {
    /// The newest stored version of `key` with a timestamp up to `at`, tombstones included.
    /// Range tombstones are not looked at.
    ///
    /// # Errors
    /// `Corrupt` or `Engine`.
    fn get(&self, table: TableId, key: &[u8], at: Hlc) -> Result<Option<Version>, StoreError>;

    /// As [`Self::get`], for callers that must not wait for a file.
    ///
    /// # Errors
    /// `InFile` if a file may have the version, and what [`Self::get`] says.
    fn get_in_memory(
        &self,
        table: TableId,
        key: &[u8],
        at: Hlc,
    ) -> Result<Option<Version>, Unread<StoreError>> {
        Ok(self.get(table, key, at)?)
    }

    /// The newest versions of the first ones of the rising `keys`, as far as they lie so close together that this is
    /// faster than gets. It never waits for a file. The caller gets the other rows one by one.
    fn multi_get(&self, _table: TableId, _keys: &[&[u8]]) -> Vec<Option<Version>> {
        Vec::new()
    }

    /// Puts exact versions, all or none. Putting a version again changes nothing. Waits for space on a full
    /// disk.
    ///
    /// # Errors
    /// `Engine`: nothing can be said about what was put; the store is not to be written again.
    fn apply(&self, changes: &[Applied<'_>]) -> Result<(), StoreError>;

    /// Removes exact versions, all or none; absent ones are none.
    ///
    /// # Errors
    /// As `apply`.
    fn remove(&self, versions: &[VersionName]) -> Result<(), StoreError>;

    /// The same for garbage, whose removal revives no row.
    ///
    /// # Errors
    /// As `apply`.
    fn remove_garbage(&self, versions: &[VersionName]) -> Result<(), StoreError> {
        self.remove(versions)
    }

    /// A cursor over all versions of the rows in `range`, on a snapshot of now.
    ///
    /// # Errors
    /// `Engine`.
    fn cursor(&self, table: TableId, range: &KeyRange) -> Result<Box<dyn Cursor + '_>, StoreError>;

    /// As [`Self::cursor`], for callers that must not wait for a file: where something is not in memory,
    /// the cursor fails with `Engine`.
    ///
    /// # Errors
    /// `Engine`, also while it would take long to open.
    fn cursor_in_memory(&self, table: TableId, range: &KeyRange) -> Result<Box<dyn Cursor + '_>, StoreError> {
        self.cursor(table, range)
    }

    /// As [`Self::cursor`], for a long walk that is not repeated: its blocks stay out of the caches.
    ///
    /// # Errors
    /// `Engine`.
    fn cold_cursor(&self, table: TableId, range: &KeyRange) -> Result<Box<dyn Cursor + '_>, StoreError> {
        self.cursor(table, range)
    }

    /// A cursor for scans. A move that passes many deletion markers of the engine *stalls*: the cursor fails with
    /// `Engine` until the next seek.
    ///
    /// # Errors
    /// As [`Self::cursor`] or [`Self::cursor_in_memory`].
    fn stalling_cursor(
        &self,
        table: TableId,
        range: &KeyRange,
        files: Files,
    ) -> Result<Box<dyn Cursor + '_>, StoreError> {
        plain_cursor(self, table, range, files)
    }

    /// A cold cursor that stalls. None if removals leave no deletion markers.
    fn probe_cursor(&self, _table: TableId, _range: &KeyRange) -> Option<Box<dyn Cursor + '_>> {
        None
    }

    /// Keeps `bytes` of the block cache free for other uses, at most half of it. Replaces the last reservation.
    fn reserve_memory(&self, _bytes: usize) {}

    /// The dead ranges that apply to `table`, if the store keeps them.
    fn dead_ranges(&self, _table: TableId) -> Option<&DeadRanges> {
        None
    }

    /// The cache that has ranges of `table`, if the store keeps one.
    fn range_cache(&self, _table: TableId) -> Option<&RangeCache> {
        None
    }

    /// The same store without its large rows, if it keeps those apart.
    fn without_large(&self) -> Option<&dyn Store> {
        None
    }

    /// The bytes of the large rows that it keeps apart.
    fn large_bytes(&self, _table: TableId, _range: &KeyRange) -> u64 {
        0
    }

    /// The range tombstone of `table` that begins at `from` and was written at `ts`.
    ///
    /// # Errors
    /// `Corrupt` or `Engine`.
    fn range_tombstone(
        &self,
        table: TableId,
        from: &[u8],
        ts: Hlc,
    ) -> Result<Option<RangeTombstone>, StoreError>;

    /// The range tombstones of `table` that overlap `range`, whole, not clamped, in any order.
    ///
    /// # Errors
    /// `Corrupt` or `Engine`.
    fn load_range_tombstones(
        &self,
        table: TableId,
        range: &KeyRange,
    ) -> Result<Vec<RangeTombstone>, StoreError>;

    /// Makes everything durable that was applied or removed before the call.
    ///
    /// # Errors
    /// `Engine`: nothing more may be taken for durable.
    fn flush(&self) -> Result<(), StoreError>;

    /// Removes every version and every range tombstone that begins in `range`, and makes
    /// that durable before it returns. No copy here may hold a key of the range.
    ///
    /// # Errors
    /// `Engine`: the range holds garbage; call again.
    fn clear_range(&self, table: TableId, range: &KeyRange) -> Result<(), StoreError>;

    /// Removes the files that hold nothing but the range: the quickest way to space on a full disk. The rest
    /// of the range stays until [`Self::clear_range`]. No copy here may hold a key of it.
    ///
    /// # Errors
    /// `Engine`: the range holds garbage.
    fn drop_files(&self, _table: TableId, _range: &KeyRange) -> Result<(), StoreError> {
        Ok(())
    }

    /// Begins to take in a whole range of another server's versions. Files that are needed
    /// before [`Incoming::install`] go to `dir`, which exists and is empty.
    ///
    /// # Errors
    /// `Engine`.
    fn take_in(
        &self,
        table: TableId,
        range: &KeyRange,
        dir: &Path,
    ) -> Result<Box<dyn Incoming + '_>, StoreError>;

    /// Takes what a garbage pass has measured. [`Self::compact_removed`] returns the space of a range with much garbage.
    fn note_pass(&self, _table: TableId, _range: &KeyRange, _bytes: gc::PassBytes) {}

    /// Works a range through of which files may still hold what was removed: its space comes back,
    /// and garbage of it goes again. Whether there may be more of them. Slow.
    ///
    /// # Errors
    /// `Engine`.
    fn compact_removed(&self) -> Result<bool, StoreError> {
        Ok(false)
    }

    /// Lets writes fail from now on that would wait for space on a full disk.
    fn stop_waiting(&self) {}

    /// Lets go of the memtables and files that earlier gets still pin. The server calls it at least once a second.
    fn release(&self) {}

    /// Ends the background work of the store. Only before it closes: nothing else may follow.
    fn end(&self) {}

    /// Bytes that the rows of `range` take in files (in memory: at all); an estimate. On disk
    /// the engine does not tell what of its memtable belongs to a range: a caller that wants
    /// unflushed rows included adds what it has applied since the last flush.
    fn approximate_bytes(&self, table: TableId, range: &KeyRange) -> u64;

    /// What was met first of damage in the files; none while nothing was.
    fn damage(&self) -> Option<String>;

    /// How the store fares.
    fn health(&self) -> StoreHealth;
}

impl VersionName {
    fn stored_key(&self) -> Vec<u8> {
        match self {
            Self::Row { table, key, ts } => key::encode_row(*table, key, *ts),
            Self::RangeTombstone { table, from, ts } => key::encode_range_tombstone(*table, from, *ts),
        }
    }
}

/// The row's prefix and the timestamp of a stored key.
#[inline]
pub(crate) fn split_stored(stored: &[u8]) -> Result<(&[u8], Hlc), StoreError> {
    key::split_ts(stored).map_err(|_| malformed_key(stored))
}

/// The user's key of a stored key of a row.
pub(crate) fn user_key(stored: &[u8]) -> Result<Bytes, StoreError> {
    match key::decode(stored) {
        Ok(StoredKey::Row { key, .. }) => Ok(key.into()),
        Ok(StoredKey::RangeTombstone { .. }) | Err(MalformedKey) => Err(malformed_key(stored)),
    }
}

fn read_range_tombstone(stored_key: &[u8], stored_value: &[u8]) -> Result<RangeTombstone, StoreError> {
    let Ok(StoredKey::RangeTombstone { from, ts, .. }) = key::decode(stored_key) else {
        return Err(malformed_key(stored_key));
    };
    let to = value::decode_upper_end(stored_value)?;
    let range = KeyRange::new(from.into(), to);
    let range = range.map_err(|_| StoreError::corrupt("range tombstone whose end is not above its start"))?;
    Ok(RangeTombstone { range, ts })
}

/// The stored keys, as `[from, to)`, of the range tombstones of `table` that begin in `range`.
fn range_tombstone_bounds(table: TableId, range: &KeyRange) -> (Vec<u8>, Vec<u8>) {
    // After the table's id the order is that of the rows: borrow their bounds.
    let tag = key::range_tombstones_of(table);
    let (from, to) = key::row_bounds(table, range);
    let system = &tag[..tag.len() - table.0.to_be_bytes().len()];
    ([system, &from].concat(), [system, &to].concat())
}

fn malformed_key(stored: &[u8]) -> StoreError {
    StoreError::corrupt(format!("malformed stored key \"{}\"", stored.escape_ascii()))
}

/// The stored key of the row `prefix` at `ts`.
fn with_ts(prefix: &[u8], ts: Hlc) -> Vec<u8> {
    [prefix, &(!ts.0).to_be_bytes()].concat()
}

/// Above every stored key of the row `prefix`, below those of every later row.
fn after_row(prefix: &[u8]) -> Vec<u8> {
    let mut above = Vec::with_capacity(prefix.len() + key::TS_BYTES + 1);
    above.extend_from_slice(prefix);
    above.resize(prefix.len() + key::TS_BYTES, 0xFF);
    above.push(0);
    above
}

/// The timestamp of the version where `cursor` is, if it is one of the row `prefix`.
#[inline]
fn ts_of(cursor: &dyn Cursor, prefix: &[u8]) -> Result<Option<Hlc>, StoreError> {
    let Some(stored) = cursor.stored_key()? else { return Ok(None) };
    let (own, ts) = split_stored(stored)?;
    Ok((own == prefix).then_some(ts))
}

/// Goes from a version of the row `prefix` to the next row.
fn pass_row(cursor: &mut dyn Cursor, prefix: &[u8]) -> Result<(), StoreError> {
    for _ in 0..limits::VERSIONS_STEPPED_MAX {
        cursor.step();
        if ts_of(cursor, prefix)?.is_none() {
            return Ok(());
        }
    }
    cursor.seek(&after_row(prefix));
    Ok(())
}

/// Goes to the stored key with which a scan begins.
fn seek_start(cursor: &mut dyn Cursor, order: Order) {
    match order {
        Order::Forward => cursor.seek_first(),
        Order::Reverse => cursor.seek_last(),
    }
}

/// A cursor that never stalls.
fn plain_cursor<'a, S: Store + ?Sized>(
    store: &'a S,
    table: TableId,
    range: &KeyRange,
    files: Files,
) -> Result<Box<dyn Cursor + 'a>, StoreError> {
    match files {
        Files::Read => store.cursor(table, range),
        Files::NotRead => store.cursor_in_memory(table, range),
    }
}
