//! Gets. A stored key ends with its timestamp, so a get is a seek of an iterator.
//!
//! A new iterator visits every memtable and level, and takes the engine's global mutex. So each thread of the runtime
//! reuses its iterators. They pin memtables and files until [`Lookups::release`].
//!
//! Once the block cache is full, only some gets add their blocks. Hot blocks still enter soon, and cold ones evict few.

use super::insert_buffer::InsertBuffer;
use super::multi_get::multi_get;
use super::options::RocksConfig;
use super::run::{Stored, row_of};
use super::warming::Warming;
use crate::storage::store::limits::GETS_PER_CACHE_FILL;
use crate::storage::store::page_cache::{self, Misses};
use crate::storage::store::{StoreError, Unread, split_stored, value};
use crossbeam::utils::CachePadded;
use ebla_kernel::op::Version;
use rocksdb::{Cache, DB, DBRawIterator, ReadOptions, ReadTier};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use thread_local::ThreadLocal;

type Buffer = InsertBuffer<rocksdb::Error>;

self_cell::self_cell!(
    struct OwnedIterator {
        owner: Arc<DB>,
        #[covariant]
        dependent: DBRawIterator,
    }
);

/// The gets of one store.
pub(super) struct Lookups {
    db: Arc<DB>,
    cache: Cache,
    cache_bytes: usize,
    /// The part of `cache_bytes` that the cache may not use now.
    reserved_bytes: AtomicUsize,
    reserved_bytes_max: usize,
    is_cache_full: AtomicBool,
    threads: ThreadLocal<CachePadded<Mutex<Iterators>>>,
    misses: Misses,
    warming: Warming,
}

/// The iterators of one thread.
#[derive(Default)]
struct Iterators {
    /// Adds the blocks that it reads to the cache.
    filling: Option<OwnedIterator>,
    passing: Option<OwnedIterator>,
    gets: usize,
}

impl Lookups {
    pub(super) fn new(db: Arc<DB>, cache: Cache, config: &RocksConfig) -> Self {
        let (cache_bytes, reserved_bytes_max) = (config.block_cache_bytes, config.reserved_bytes_max());
        let (reserved_bytes, is_cache_full, threads, misses, warming) = Default::default();
        Self {
            db,
            cache,
            cache_bytes,
            reserved_bytes,
            reserved_bytes_max,
            is_cache_full,
            threads,
            misses,
            warming,
        }
    }

    /// The first version of a row at or behind the stored key `wanted`. It may wait for the disk.
    pub(super) fn waiting(
        &self,
        buffer: &Buffer,
        wanted: &[u8],
        failed: impl FnOnce(rocksdb::Error) -> StoreError,
    ) -> Result<Option<Version>, StoreError> {
        page_cache::waiting(self.warming.is_on(&self.db), || {
            let (buffered, mut rows) =
                buffer.seek(wanted, read_version, || self.db.raw_iterator_opt(options()));
            seek(&mut rows, wanted, buffered.transpose()?, failed)
        })
    }

    /// The same without a wait. The read that may wait meets a real error of the engine again, and reports it.
    pub(super) fn at_once(
        &self,
        buffer: &Buffer,
        wanted: &[u8],
    ) -> Result<Option<Version>, Unread<StoreError>> {
        let mut own = lock(self.threads.get_or_default());
        let fills = self.fills(&mut own);
        let kept = if fills { &mut own.filling } else { &mut own.passing };
        let found = self.misses.try_at_once(|| {
            let (buffered, rows) = buffer.seek(wanted, read_version, || self.refreshed(kept.take(), fills));
            let rows = kept.insert(rows);
            rows.with_dependent_mut(|_, rows| seek(rows, wanted, buffered.transpose()?, |_| Unread::InFile))
        });
        // An iterator remembers a block that it could not read.
        found.unwrap_or(Err(Unread::InFile)).inspect_err(|_| *kept = None)
    }

    /// The same for the first ones of many rows that lie close together.
    pub(super) fn multi_get(&self, buffer: &Buffer, wanted: &[Vec<u8>]) -> Vec<Option<Version>> {
        let fills = self.fills(&mut lock(self.threads.get_or_default()));
        multi_get(&self.db, buffer, wanted, fills)
    }

    /// Counts a read. Tells whether it adds its blocks to the cache.
    fn fills(&self, own: &mut Iterators) -> bool {
        own.gets = own.gets.wrapping_add(1);
        own.gets.is_multiple_of(GETS_PER_CACHE_FILL) || !self.is_cache_full.load(Ordering::Relaxed)
    }

    /// An iterator that sees all writes so far.
    fn refreshed(&self, kept: Option<OwnedIterator>, fills: bool) -> OwnedIterator {
        if let Some(mut rows) = kept
            && rows.with_dependent_mut(|_, rows| rows.refresh()).is_ok()
        {
            return rows;
        }
        let mut options = options();
        forbid_waiting(&mut options, fills);
        OwnedIterator::new(Arc::clone(&self.db), |db| db.raw_iterator_opt(options))
    }

    /// Shrinks the cache by `bytes` from its full size, within [`RocksConfig::reserved_bytes_max`].
    pub(super) fn reserve_memory(&self, bytes: usize) {
        let bytes = bytes.min(self.reserved_bytes_max);
        self.reserved_bytes.store(bytes, Ordering::Relaxed);
        self.cache.clone().set_capacity(self.cache_bytes - bytes);
    }

    /// Drops all iterators, so that the engine can free replaced memtables and files. Also notes how full the cache is.
    pub(super) fn release(&self) {
        for thread in &self.threads {
            // Dropped outside of the lock, because that waits for the engine's mutex.
            let _iterators = {
                let mut own = lock(thread);
                [own.filling.take(), own.passing.take()]
            };
        }
        let capacity = self.cache_bytes - self.reserved_bytes.load(Ordering::Relaxed);
        self.is_cache_full.store(self.cache.get_usage() >= capacity / 16 * 15, Ordering::Relaxed);
    }
}

fn lock(iterators: &Mutex<Iterators>) -> MutexGuard<'_, Iterators> {
    iterators.lock().unwrap_or_else(PoisonError::into_inner)
}

fn options() -> ReadOptions {
    let mut options = ReadOptions::default();
    options.set_prefix_same_as_start(true);
    options.set_auto_readahead_size(false);
    options
}

/// Lets a read fail that would need the disk.
pub(super) fn forbid_waiting(options: &mut ReadOptions, fills_cache: bool) {
    options.fill_cache(fills_cache);
    options.set_read_tier(if page_cache::is_intercepted() { ReadTier::All } else { ReadTier::BlockCache });
}

fn seek<E: From<StoreError>>(
    rows: &mut DBRawIterator<'_>,
    wanted: &[u8],
    buffered: Option<Version>,
    failed: impl FnOnce(rocksdb::Error) -> E,
) -> Result<Option<Version>, E> {
    rows.seek(wanted);
    newer(rows, wanted, buffered, failed)
}

/// The newer one of the `buffered` version and that of the engine, whose iterator has come to `wanted`.
pub(super) fn newer<E: From<StoreError>>(
    rows: &DBRawIterator<'_>,
    wanted: &[u8],
    buffered: Option<Version>,
    failed: impl FnOnce(rocksdb::Error) -> E,
) -> Result<Option<Version>, E> {
    let Some((stored_key, stored_value)) = rows.item() else {
        return rows.status().map(|()| buffered).map_err(failed);
    };
    let (row, ts) = split_stored(stored_key)?;
    // A write that waited for other copies is applied after later ones.
    if row != row_of(wanted) || buffered.as_ref().is_some_and(|buffered| buffered.ts >= ts) {
        return Ok(buffered);
    }
    Ok(Some(value::decode_copied(ts, stored_value)?))
}

pub(super) fn read_version((stored_key, stored_value): Stored<'_>) -> Result<Version, StoreError> {
    value::decode_copied(split_stored(stored_key)?.1, stored_value)
}
