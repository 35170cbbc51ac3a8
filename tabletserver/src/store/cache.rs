//! The row cache: newest versions of hot rows, in front of the store.
//!
//! A reader fills it with what it read from the store, and a write may overtake it between
//! the read and the fill. So every key belongs to one of some thousand stripes, each with a
//! counter (`docs/decisions/0007-row-cache-counts-twice.md`). The apply step raises the counters of its keys before it
//! writes and, after it has written, raises them again and replaces what is cached; a fill
//! counts only if the counter is what it was before the reader looked into the store.
//! Raising twice is what refuses the fill that began between the two and still read the old
//! version. Check and insert happen under the stripe's lock, as does the replacing. No fill counts between the two
//! either: another reader may have seen the new version already.
//!
//! Only copies that serve fill the cache. So the apply step leaves it alone for a copy that has never led.
//!
//! While there is room, a write also caches rows that nobody has read yet: what was just written is often read
//! next. A full cache keeps what is read. Such a row waits for the last write that is under way in its stripe:
//! one batch may write a row twice, and readers of the store already see the second version.
//!
//! Each copy of a tablet has a generation, which is part of the key; what stood under that of a
//! former copy is never found again and ages out. The cache holds tombstones like values; it
//! does not know expiry, visibility or range tombstones. So a garbage pass forgets the rows
//! that it removes, before it forgets the range tombstones that hid them.

use super::limits::{ROW_CACHE_ROW_SHARE_MAX, ROW_CACHE_STRIPES};
use crate::budget::MemoryShares;
use bytes::Bytes;
use ebla_kernel::op::{Body, Version};
use quick_cache::sync::Cache;
use quick_cache::{Equivalent, Weighter};
use smallvec::SmallVec;
use std::hash::{Hash, Hasher};
use std::sync::{Mutex, MutexGuard, PoisonError};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// What an entry costs beside its key and value, about.
const ENTRY_BYTES: usize = 128;

/// A key up to this length stands in its entry, so that a lookup misses the processor's caches once less.
const KEY_BYTES_INLINE: usize = 32;

/// Expected size of an entry, for the first size of the table.
const ENTRY_BYTES_EXPECTED: usize = 512;

/// Newest versions of rows, by (cache generation of the tablet, key).
pub struct RowCache {
    rows: Cache<CacheKey, Version, ByteWeight>,
    stripes: Vec<Mutex<Stripe>>,
    row_bytes_max: usize,
    /// Bytes above which written rows no longer enter.
    room_bytes: u64,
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
pub struct FillStamp {
    stripe: usize,
    counter: u64,
}

impl Default for RowCache {
    fn default() -> Self {
        Self::new(MemoryShares::default().row_cache_bytes)
    }
}

impl RowCache {
    /// A cache of `bytes_max` bytes; 0 keeps nothing.
    #[must_use]
    pub fn new(bytes_max: usize) -> Self {
        let entries = bytes_max / ENTRY_BYTES_EXPECTED;
        Self {
            rows: Cache::with_weighter(entries, bytes_max as u64, ByteWeight),
            stripes: (0..ROW_CACHE_STRIPES).map(|_| Mutex::default()).collect(),
            row_bytes_max: bytes_max / ROW_CACHE_ROW_SHARE_MAX,
            room_bytes: bytes_max as u64 / 8 * 7,
        }
    }

    /// The newest applied version of `key`, if it is cached. A read at a timestamp below that
    /// version's must ask the store.
    #[must_use]
    pub fn get(&self, generation: u64, key: &[u8]) -> Option<Version> {
        self.rows.get(&CacheKeyRef { generation, key })
    }

    /// To be called before a reader looks into the store for `key`.
    pub fn begin_fill(&self, generation: u64, key: &[u8]) -> FillStamp {
        let stripe = stripe_of(generation, key);
        FillStamp { stripe, counter: self.stripe(stripe).counter }
    }

    /// Caches `version`, the newest of `key` as the store gave it after `begin_fill` gave
    /// `stamp`. Says whether it was cached.
    pub fn fill(&self, stamp: FillStamp, generation: u64, key: &[u8], version: &Version) -> bool {
        if weight(key, version) > self.row_bytes_max {
            return false;
        }
        let key = CacheKey { generation, key: SmallVec::from_slice(key) };
        let stripe = self.stripe(stamp.stripe);
        if stripe.counter != stamp.counter || stripe.under_way > 0 {
            return false;
        }
        self.rows.insert(key, version.clone());
        true
    }

    /// To be called before a batch with versions of `keys` is written to the store.
    pub fn before_apply<'k>(&self, generation: u64, keys: impl IntoIterator<Item = &'k [u8]>) {
        for key in keys {
            self.stripe(stripe_of(generation, key)).begin();
        }
    }

    /// Whether written rows can enter without driving out others.
    #[must_use]
    pub fn has_room(&self) -> bool {
        self.rows.weight() < self.room_bytes
    }

    /// To be called for each key of the batch once it is written. A cached row is replaced
    /// unless it is newer: a write that waited for other copies is applied after later ones of
    /// the same row. A row that is not cached enters if it `may_enter`: only the newest version may.
    pub fn after_apply(&self, generation: u64, key: &[u8], version: &Version, may_enter: bool) {
        let mut stripe = self.stripe(stripe_of(generation, key));
        stripe.end();
        let may_enter = may_enter && stripe.under_way == 0;
        let lookup = CacheKeyRef { generation, key };
        if !self.rows.get(&lookup).map_or(may_enter, |cached| cached.ts <= version.ts) {
            return;
        }
        if weight(key, version) > self.row_bytes_max {
            self.rows.remove(&lookup);
        } else {
            let key = CacheKey { generation, key: SmallVec::from_slice(key) };
            self.rows.insert(key, detach(version));
        }
    }

    /// Forgets a row of which a garbage pass has removed versions. What a range tombstone hid would be seen
    /// again once the tombstone is gone.
    pub fn forget(&self, generation: u64, key: &[u8]) {
        self.before_apply(generation, [key]);
        self.after_remove(generation, key);
    }

    /// To be called for each key of which versions were removed: forgets it.
    pub fn after_remove(&self, generation: u64, key: &[u8]) {
        let mut stripe = self.stripe(stripe_of(generation, key));
        stripe.end();
        self.rows.remove(&CacheKeyRef { generation, key });
    }

    /// Bytes that the cached rows weigh.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.rows.weight()
    }

    /// Number of cached rows.
    #[must_use]
    pub fn len(&self) -> usize {
        self.rows.len()
    }

    /// Whether nothing is cached.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    fn stripe(&self, stripe: usize) -> MutexGuard<'_, Stripe> {
        // Nothing panics between two changes of a stripe, so a panic elsewhere leaves it right.
        self.stripes[stripe].lock().unwrap_or_else(PoisonError::into_inner)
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

fn stripe_of(generation: u64, key: &[u8]) -> usize {
    let hash = xxh3_64_with_seed(key, generation);
    (hash % ROW_CACHE_STRIPES as u64) as usize
}

/// The version with a value of its own: a value from a request is a slice of a whole frame and would keep all
/// of it in memory.
fn detach(version: &Version) -> Version {
    let body = match &version.body {
        Body::Value(value) => Body::Value(Bytes::copy_from_slice(value)),
        Body::Tombstone(cause) => Body::Tombstone(*cause),
        Body::Counter(counter) => Body::Counter(*counter),
        Body::Sealed(sealed) => Body::Sealed(Bytes::copy_from_slice(sealed)),
    };
    Version { body, ..*version }
}

fn weight(key: &[u8], version: &Version) -> usize {
    let value = match &version.body {
        Body::Value(value) | Body::Sealed(value) => value.len(),
        Body::Tombstone(_) | Body::Counter(_) => 0,
    };
    ENTRY_BYTES + key.len() + value
}

#[derive(Clone)]
struct ByteWeight;

impl Weighter<CacheKey, Version> for ByteWeight {
    fn weight(&self, key: &CacheKey, version: &Version) -> u64 {
        weight(&key.key, version) as u64
    }
}

#[derive(Clone, PartialEq, Eq)]
struct CacheKey {
    generation: u64,
    key: SmallVec<[u8; KEY_BYTES_INLINE]>,
}

/// A key to look up without owning it; hashes as `CacheKey` does.
struct CacheKeyRef<'k> {
    generation: u64,
    key: &'k [u8],
}

impl Hash for CacheKey {
    fn hash<H: Hasher>(&self, state: &mut H) {
        CacheKeyRef { generation: self.generation, key: &self.key }.hash(state);
    }
}

impl Hash for CacheKeyRef<'_> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(self.generation);
        state.write(self.key);
    }
}

impl Equivalent<CacheKey> for CacheKeyRef<'_> {
    fn equivalent(&self, key: &CacheKey) -> bool {
        self.generation == key.generation && *self.key == key.key[..]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::memory::MemoryStore;
    use crate::store::{Applied, Store};
    use ebla_kernel::hlc::Hlc;
    use ebla_kernel::ids::TableId;
    use ebla_kernel::op::Change;
    use std::sync::atomic::{AtomicBool, Ordering};

    fn version(ts: u64) -> Version {
        Version { ts: Hlc(ts), body: Body::Value(Bytes::from_static(b"v")), expires_ms: None }
    }

    #[test]
    fn a_version_that_is_applied_late_replaces_no_newer_one() {
        let cache = RowCache::default();
        let stamp = cache.begin_fill(1, b"k");
        assert!(cache.fill(stamp, 1, b"k", &version(5)));
        cache.after_apply(1, b"k", &version(3), false);
        assert_eq!(cache.get(1, b"k"), Some(version(5)));
        cache.after_apply(1, b"k", &version(6), false);
        assert_eq!(cache.get(1, b"k"), Some(version(6)));
    }

    #[test]
    fn a_written_row_enters_if_it_may() {
        let cache = RowCache::new(64 * 1024);
        assert!(cache.has_room());
        cache.after_apply(1, b"k", &version(5), false);
        assert_eq!(cache.get(1, b"k"), None);
        cache.after_apply(1, b"k", &version(5), true);
        assert_eq!(cache.get(1, b"k"), Some(version(5)));
        for n in 0..10_000u32 {
            cache.after_apply(1, &n.to_be_bytes(), &version(5), cache.has_room());
        }
        assert!(!cache.has_room());
        assert_eq!(cache.get(1, &9_999u32.to_be_bytes()), None);
    }

    #[test]
    fn of_two_versions_in_a_batch_only_the_second_enters() {
        let cache = RowCache::default();
        cache.before_apply(1, [&b"k"[..], b"k"]);
        cache.after_apply(1, b"k", &version(5), true);
        assert_eq!(cache.get(1, b"k"), None, "somebody may have read the second one from the store");
        cache.after_apply(1, b"k", &version(6), true);
        assert_eq!(cache.get(1, b"k"), Some(version(6)));
    }

    #[test]
    fn a_fill_is_found_under_its_generation_only() {
        let cache = RowCache::default();
        let stamp = cache.begin_fill(1, b"k");
        assert!(cache.fill(stamp, 1, b"k", &version(5)));
        assert_eq!(cache.get(1, b"k"), Some(version(5)));
        assert_eq!(cache.get(2, b"k"), None);
    }

    #[test]
    fn a_fill_overtaken_by_a_write_is_refused() {
        let cache = RowCache::default();
        let before = cache.begin_fill(1, b"k");
        cache.before_apply(1, [&b"k"[..]]);
        let during = cache.begin_fill(1, b"k");
        cache.after_apply(1, b"k", &version(6), false);
        assert!(!cache.fill(before, 1, b"k", &version(5)));
        assert!(!cache.fill(during, 1, b"k", &version(5)));
        let after = cache.begin_fill(1, b"k");
        assert!(cache.fill(after, 1, b"k", &version(6)));
    }

    #[test]
    fn no_reader_brings_the_old_version_back_while_a_write_is_under_way() {
        let cache = RowCache::default();
        cache.before_apply(1, [&b"k"[..]]);
        // One reader looks into the store before the write, another one after it.
        let (slow, fast) = (cache.begin_fill(1, b"k"), cache.begin_fill(1, b"k"));
        cache.fill(fast, 1, b"k", &version(6));
        cache.fill(slow, 1, b"k", &version(5));
        assert_ne!(cache.get(1, b"k"), Some(version(5)));
    }

    #[test]
    fn a_write_replaces_what_is_cached_and_a_removal_forgets_it() {
        let cache = RowCache::default();
        let stamp = cache.begin_fill(1, b"k");
        cache.fill(stamp, 1, b"k", &version(5));
        cache.before_apply(1, [&b"k"[..]]);
        cache.after_apply(1, b"k", &version(6), false);
        assert_eq!(cache.get(1, b"k"), Some(version(6)));
        cache.before_apply(1, [&b"k"[..]]);
        cache.after_remove(1, b"k");
        assert_eq!(cache.get(1, b"k"), None);
    }

    #[test]
    fn weight_stays_within_its_bound() {
        let cache = RowCache::new(64 * 1024);
        for n in 0..10_000u32 {
            let key = n.to_be_bytes();
            let stamp = cache.begin_fill(1, &key);
            cache.fill(stamp, 1, &key, &version(5));
        }
        assert!(cache.bytes() <= 64 * 1024);
        assert!(!cache.is_empty());
    }

    #[test]
    fn a_row_that_would_drive_out_all_others_is_not_cached() {
        let cache = RowCache::new(64 * 1024);
        let large = Version { body: Body::Value(Bytes::from(vec![0; 32 * 1024])), ..version(5) };
        let stamp = cache.begin_fill(1, b"k");
        assert!(!cache.fill(stamp, 1, b"k", &large));
    }

    /// Readers fill while a writer writes; whatever stays cached at the end is the newest.
    #[test]
    fn no_fill_outlives_the_write_that_overtook_it() {
        let store = MemoryStore::new();
        let cache = RowCache::default();
        let table = TableId(1);
        let newest = || store.get(table, b"k", Hlc::MAX).unwrap();
        let done = AtomicBool::new(false);
        std::thread::scope(|scope| {
            for _ in 0..2 {
                scope.spawn(|| {
                    // The last round begins when nothing is written any more.
                    let mut is_last = false;
                    while !is_last {
                        is_last = done.load(Ordering::Acquire);
                        let stamp = cache.begin_fill(1, b"k");
                        if let Some(version) = newest() {
                            cache.fill(stamp, 1, b"k", &version);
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
                    cache.before_apply(1, [&b"k"[..]]);
                    store.apply(&[Applied { table, ts: Hlc(ts), change: &change }]).unwrap();
                    cache.after_apply(1, b"k", &newest().unwrap(), ts % 2 == 0);
                    if let Some(cached) = cache.get(1, b"k") {
                        assert_eq!(cached.ts, Hlc(ts), "a version that was overtaken stayed cached");
                    }
                }
            });
            let written = writer.join();
            done.store(true, Ordering::Release);
            written.unwrap();
        });
        assert_eq!(cache.get(1, b"k"), newest());
    }
}
