//! The row cache: newest versions of hot rows, in front of the store.
//!
//! A reader fills it with what it read from the store, and a write may overtake it between
//! the read and the fill. So every key belongs to one of some thousand stripes, each with a
//! counter (`docs/internals/decisions/caches.md`). The apply step raises the counters of its keys before it
//! writes and, after it has written, raises them again and replaces what is cached; a fill
//! counts only if the counter is what it was before the reader looked into the store.
//! Raising twice is what refuses the fill that began between the two and still read the old
//! version. Check and insert happen under the stripe's lock, as does the replacing. No fill counts between the two
//! either: another reader may have seen the new version already.
//!
//! The apply step leaves the cache alone for a copy whose generation has neither led nor had a bounded or session read.
//!
//! While there is room, a write also caches rows that nobody has read yet: what was just written is often read
//! next. A full cache keeps what is read. Such a row waits for the last write that is under way in its stripe:
//! one batch may write a row twice, and readers of the store already see the second version.
//!
//! Each copy of a tablet has a generation, which is part of the key; what stood under that of a
//! former copy is never found again and ages out. The children of a leader keep its generation.
//! The cache holds tombstones like values; it does not know expiry, visibility or range tombstones. So a garbage
//! pass forgets the rows that it removes, before it forgets the range tombstones that hid them.
//!
//! | File | What it holds |
//! |---|---|
//! | `cache/shard.rs` | the records of some rows, and which of them leaves |
//! | `cache/index.rs` | where the records of a shard are |

mod index;
mod shard;

use super::limits::{
    ROW_CACHE_SHARDS_MAX, ROW_CACHE_SHARDS_MIN, ROW_CACHE_STRIPES, ROWS_PREFETCHED_TOGETHER,
};
use super::value;
use crate::host::budget::MemoryShares;
use ebla_kernel::ids::TableId;
use ebla_kernel::op::Version;
use shard::{SHARD_BYTES_MAX, Shard};
use smallvec::SmallVec;
use std::sync::{Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};
use xxhash_rust::xxh3::xxh3_64_with_seed;

const NO_PANIC: &str = "no holder of this lock panics";

/// Newest versions of rows, by owner and key.
pub struct RowCache {
    shards: Vec<RwLock<Shard>>,
    /// Locked before a shard.
    stripes: Vec<Mutex<Stripe>>,
}

/// The copy of a tablet, as the cache knows it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Owner {
    /// Its table.
    pub table: TableId,
    /// Its own generation, or that of an ancestor.
    pub generation: u64,
}

/// A row, as its shard knows it.
struct Row<'k> {
    generation: u64,
    key: &'k [u8],
    hash: u32,
}

/// The hash of a table and a key. One half chooses the shard and the stripe, the other one is for the shard.
#[derive(Clone, Copy)]
struct Hash {
    outer: u32,
    inner: u32,
}

impl Hash {
    fn of(table: TableId, key: &[u8]) -> Self {
        let hash = xxh3_64_with_seed(key, table.0.into());
        Self { outer: (hash >> u32::BITS) as u32, inner: hash as u32 }
    }

    fn row(self, owner: Owner, key: &[u8]) -> Row<'_> {
        Row { generation: owner.generation, key, hash: self.inner }
    }
}

/// What guards the keys of a stripe.
#[derive(Default)]
struct Stripe {
    /// Rises when a write begins, and when it ends.
    counter: u64,
    /// Writes that have begun and not ended.
    under_way: usize,
}

/// A stripe's counter from before a reader looked into the store.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[must_use = "a fill needs the stamp taken before the read"]
pub struct FillStamp(u64);

impl Default for RowCache {
    fn default() -> Self {
        Self::new(MemoryShares::default().row_cache_bytes)
    }
}

impl RowCache {
    /// A cache of `bytes_max` bytes; 0 keeps nothing.
    #[must_use]
    pub fn new(bytes_max: usize) -> Self {
        let shards = bytes_max.div_ceil(SHARD_BYTES_MAX).clamp(ROW_CACHE_SHARDS_MIN, ROW_CACHE_SHARDS_MAX);
        let shard_bytes = (bytes_max / shards).min(SHARD_BYTES_MAX);
        Self {
            shards: (0..shards).map(|_| RwLock::new(Shard::new(shard_bytes))).collect(),
            stripes: (0..ROW_CACHE_STRIPES).map(|_| Mutex::default()).collect(),
        }
    }

    /// The newest applied version of `key`, if it is cached. A read at a timestamp below that
    /// version's must ask the store.
    #[must_use]
    pub fn get(&self, owner: Owner, key: &[u8]) -> Option<Version> {
        let hash = Hash::of(owner.table, key);
        self.shard(hash).get(&hash.row(owner, key))
    }

    /// Whether it has `key`. This is no read that keeps the row.
    #[must_use]
    pub fn has(&self, owner: Owner, key: &[u8]) -> bool {
        let hash = Hash::of(owner.table, key);
        self.shard(hash).look(&hash.row(owner, key)).is_some()
    }

    /// Lets the processor fetch rows that are about to be read or written. It then waits for memory once for all of
    /// them, and not twice for each.
    pub fn prefetch<'k>(&self, rows: impl IntoIterator<Item = (TableId, &'k [u8])>) {
        let mut rows = rows.into_iter().map(|(table, key)| Hash::of(table, key)).peekable();
        while rows.peek().is_some() {
            let hashes: SmallVec<Hash, ROWS_PREFETCHED_TOGETHER> =
                rows.by_ref().take(ROWS_PREFETCHED_TOGETHER).collect();
            hashes.iter().for_each(|hash| self.shard(*hash).prefetch_slots(hash.inner));
            hashes.iter().for_each(|hash| self.shard(*hash).prefetch_record(hash.inner));
        }
    }

    /// To be called before a reader looks into the store for `key`.
    pub fn begin_fill(&self, owner: Owner, key: &[u8]) -> FillStamp {
        FillStamp(self.stripe(Hash::of(owner.table, key)).counter)
    }

    /// Caches `version`, the newest of `key` as the store gave it after `begin_fill` gave
    /// `stamp`. Says whether it was cached.
    pub fn fill(&self, stamp: FillStamp, owner: Owner, key: &[u8], version: &Version) -> bool {
        let hash = Hash::of(owner.table, key);
        let stripe = self.stripe(hash);
        let is_current = stripe.counter == stamp.0 && stripe.under_way == 0;
        is_current && self.shard_mut(hash).put(&hash.row(owner, key), version)
    }

    /// To be called for each key of a batch before it is written to the store.
    pub fn before_apply(&self, owner: Owner, key: &[u8]) {
        self.stripe(Hash::of(owner.table, key)).begin();
    }

    /// To be called for each key of the batch once it is written. A cached row is replaced
    /// unless it is newer: a write that waited for other copies is applied after later ones of
    /// the same row. A row that is not cached enters if it `may_enter`: only the newest version may.
    ///
    /// Gives the length of the value that it has replaced, if that was neither deleted nor expired.
    pub fn after_apply(&self, owner: Owner, key: &[u8], version: &Version, may_enter: bool) -> Option<usize> {
        let hash = Hash::of(owner.table, key);
        let (mut stripe, row) = (self.stripe(hash), hash.row(owner, key));
        stripe.end();
        let mut shard = self.shard_mut(hash);
        let (is_put, replaced) = match shard.look(&row) {
            Some((ts, stored)) if ts <= version.ts => (true, value::live_bytes(stored, version.ts)),
            Some(_) => (false, None),
            None => (may_enter && stripe.under_way == 0 && shard.has_room(), None),
        };
        if is_put {
            shard.put(&row, version);
        }
        replaced
    }

    /// Forgets a row of which a garbage pass has removed versions. What a range tombstone hid would be seen
    /// again once the tombstone is gone.
    pub fn forget(&self, owner: Owner, key: &[u8]) {
        self.before_apply(owner, key);
        self.after_remove(owner, key);
    }

    /// To be called for each key of which versions were removed: forgets it.
    pub fn after_remove(&self, owner: Owner, key: &[u8]) {
        let hash = Hash::of(owner.table, key);
        let mut stripe = self.stripe(hash);
        stripe.end();
        self.shard_mut(hash).remove(&hash.row(owner, key));
    }

    /// The memory in use.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.shards.iter().map(|shard| shard.read().expect(NO_PANIC).bytes()).sum()
    }

    fn shard(&self, hash: Hash) -> RwLockReadGuard<'_, Shard> {
        self.shards[share(hash.outer, self.shards.len())].read().expect(NO_PANIC)
    }

    fn shard_mut(&self, hash: Hash) -> RwLockWriteGuard<'_, Shard> {
        self.shards[share(hash.outer, self.shards.len())].write().expect(NO_PANIC)
    }

    fn stripe(&self, hash: Hash) -> MutexGuard<'_, Stripe> {
        // Nothing panics between two changes of a stripe, so a panic elsewhere leaves it right.
        self.stripes[hash.outer as usize % ROW_CACHE_STRIPES].lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Stripe {
    fn begin(&mut self) {
        self.counter += 1;
        self.under_way += 1;
    }

    fn end(&mut self) {
        self.counter += 1;
        self.under_way = self.under_way.saturating_sub(1);
    }
}

/// Which of so many equal parts of all hashes holds this one.
fn share(hash: u32, parts: usize) -> usize {
    ((u64::from(hash) * parts as u64) >> u32::BITS) as usize
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::store::memory::MemoryStore;
    use crate::storage::store::{Applied, Store};
    use bytes::Bytes;
    use ebla_kernel::hlc::Hlc;
    use ebla_kernel::op::{Body, Cause, Change};
    use std::sync::atomic::{AtomicBool, Ordering};

    const OWNER: Owner = Owner { table: TableId(1), generation: 1 };

    fn version(ts: u64) -> Version {
        Version { ts: Hlc(ts), body: Body::Value(Bytes::from_static(b"v")), expires_ms: None }
    }

    #[test]
    fn a_version_that_is_applied_late_replaces_no_newer_one() {
        let cache = RowCache::default();
        let stamp = cache.begin_fill(OWNER, b"k");
        assert!(cache.fill(stamp, OWNER, b"k", &version(5)));
        cache.after_apply(OWNER, b"k", &version(3), false);
        assert_eq!(cache.get(OWNER, b"k"), Some(version(5)));
        cache.after_apply(OWNER, b"k", &version(6), false);
        assert_eq!(cache.get(OWNER, b"k"), Some(version(6)));
    }

    #[test]
    fn a_write_learns_the_length_of_a_live_value_that_it_replaces() {
        let cache = RowCache::default();
        let write = |version: Version| cache.after_apply(OWNER, b"k", &version, true);
        assert_eq!(write(version(5)), None);
        assert_eq!(write(version(4)), None, "the newer version stays");
        assert_eq!(write(Version { expires_ms: Some(0), ..version(6) }), Some(1));
        assert_eq!(write(Version { body: Body::Tombstone(Cause::Deleted), ..version(7) }), None);
        assert_eq!(write(version(8)), None);
    }

    #[test]
    fn a_written_row_enters_if_it_may() {
        let cache = RowCache::new(64 * 1024);
        cache.after_apply(OWNER, b"k", &version(5), false);
        assert_eq!(cache.get(OWNER, b"k"), None);
        cache.after_apply(OWNER, b"k", &version(5), true);
        assert_eq!(cache.get(OWNER, b"k"), Some(version(5)));
        for n in 0..10_000u32 {
            cache.after_apply(OWNER, &n.to_be_bytes(), &version(5), true);
        }
        assert_eq!(cache.get(OWNER, &9_999u32.to_be_bytes()), None);
    }

    #[test]
    fn of_two_versions_in_a_batch_only_the_second_enters() {
        let cache = RowCache::default();
        (0..2).for_each(|_| cache.before_apply(OWNER, b"k"));
        cache.after_apply(OWNER, b"k", &version(5), true);
        assert_eq!(cache.get(OWNER, b"k"), None, "somebody may have read the second one from the store");
        cache.after_apply(OWNER, b"k", &version(6), true);
        assert_eq!(cache.get(OWNER, b"k"), Some(version(6)));
    }

    #[test]
    fn a_fill_is_found_under_its_generation_only() {
        let cache = RowCache::default();
        let stamp = cache.begin_fill(OWNER, b"k");
        assert!(cache.fill(stamp, OWNER, b"k", &version(5)));
        assert_eq!(cache.get(OWNER, b"k"), Some(version(5)));
        assert_eq!(cache.get(Owner { generation: 2, ..OWNER }, b"k"), None);
    }

    #[test]
    fn a_fill_overtaken_by_a_write_is_refused() {
        let cache = RowCache::default();
        let before = cache.begin_fill(OWNER, b"k");
        cache.before_apply(OWNER, b"k");
        let during = cache.begin_fill(OWNER, b"k");
        cache.after_apply(OWNER, b"k", &version(6), false);
        assert!(!cache.fill(before, OWNER, b"k", &version(5)));
        assert!(!cache.fill(during, OWNER, b"k", &version(5)));
        let after = cache.begin_fill(OWNER, b"k");
        assert!(cache.fill(after, OWNER, b"k", &version(6)));
    }

    #[test]
    fn no_reader_brings_the_old_version_back_while_a_write_is_under_way() {
        let cache = RowCache::default();
        cache.before_apply(OWNER, b"k");
        // One reader looks into the store before the write, another one after it.
        let (slow, fast) = (cache.begin_fill(OWNER, b"k"), cache.begin_fill(OWNER, b"k"));
        cache.fill(fast, OWNER, b"k", &version(6));
        cache.fill(slow, OWNER, b"k", &version(5));
        assert_ne!(cache.get(OWNER, b"k"), Some(version(5)));
    }

    #[test]
    fn a_write_replaces_what_is_cached_and_a_removal_forgets_it() {
        let cache = RowCache::default();
        let stamp = cache.begin_fill(OWNER, b"k");
        cache.fill(stamp, OWNER, b"k", &version(5));
        cache.before_apply(OWNER, b"k");
        cache.after_apply(OWNER, b"k", &version(6), false);
        assert_eq!(cache.get(OWNER, b"k"), Some(version(6)));
        cache.before_apply(OWNER, b"k");
        cache.after_remove(OWNER, b"k");
        assert_eq!(cache.get(OWNER, b"k"), None);
    }

    #[test]
    fn memory_stays_within_its_bound() {
        let cache = RowCache::new(64 * 1024);
        for n in 0..10_000u32 {
            let key = n.to_be_bytes();
            let stamp = cache.begin_fill(OWNER, &key);
            cache.fill(stamp, OWNER, &key, &version(5));
        }
        assert!((48 * 1024..=64 * 1024).contains(&cache.bytes()), "{}", cache.bytes());
    }

    #[test]
    fn a_row_that_would_drive_out_all_others_is_not_cached() {
        let cache = RowCache::new(64 * 1024);
        let large = Version { body: Body::Value(Bytes::from(vec![0; 32 * 1024])), ..version(5) };
        let stamp = cache.begin_fill(OWNER, b"k");
        assert!(!cache.fill(stamp, OWNER, b"k", &large));
    }

    /// Readers fill while a writer writes; whatever stays cached at the end is the newest.
    #[test]
    fn no_fill_outlives_the_write_that_overtook_it() {
        let store = MemoryStore::new();
        let cache = RowCache::default();
        let table = OWNER.table;
        let newest = || store.get(table, b"k", Hlc::MAX).unwrap();
        let done = AtomicBool::new(false);
        std::thread::scope(|scope| {
            for _ in 0..2 {
                scope.spawn(|| {
                    // The last round begins when nothing is written any more.
                    let mut is_last = false;
                    while !is_last {
                        is_last = done.load(Ordering::Acquire);
                        let stamp = cache.begin_fill(OWNER, b"k");
                        if let Some(version) = newest() {
                            cache.fill(stamp, OWNER, b"k", &version);
                        }
                    }
                });
            }
            let writer = scope.spawn(|| {
                for ts in 1..=3_000 {
                    let change = Change::Put {
                        key: Bytes::from_static(b"k"),
                        body: Body::Counter(ts as i64),
                        expires_ms: None,
                    };
                    cache.before_apply(OWNER, b"k");
                    store.apply(&[Applied { table, ts: Hlc(ts), change: &change }]).unwrap();
                    cache.after_apply(OWNER, b"k", &newest().unwrap(), ts % 2 == 0);
                    if let Some(cached) = cache.get(OWNER, b"k") {
                        assert_eq!(cached.ts, Hlc(ts), "a version that was overtaken stayed cached");
                    }
                }
            });
            let written = writer.join();
            done.store(true, Ordering::Release);
            written.unwrap();
        });
        assert_eq!(cache.get(OWNER, b"k"), newest());
    }
}
