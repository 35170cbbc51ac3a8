//! Which tablets and keys are busy.
//!
//! Each tablet counts its requests (`tablets/load.rs`). Keys are counted only while `ebla top` or
//! another client watches: each watcher has a sketch of bounded size that keeps the frequent keys and
//! forgets rare ones (Misra and Gries). Without a watcher a request costs one load more.
//!
//! A server remembers which keys were busy in the last day, and how long requests took: `history.rs`. The
//! minute under way is in `samples.rs`, older ones are in `slots.rs`, and `kept.rs` has their form for disk
//! and callers. Every bound stands in `limits.rs`.

mod history;
mod kept;
pub mod limits;
mod samples;
mod slots;

pub use ebla_kernel::heat::Counts;
pub use history::History;
pub use kept::{counts_to_wire, slot_to_wire};
pub use slots::Grain;

use crate::limits::HEAT_SAMPLE_EVERY;
use crate::tablet::tablets::TabletHandle;
use arc_swap::ArcSwap;
use bytes::Bytes;
use ebla_kernel::ids::{TableId, TabletId};
use ebla_kernel::quota::prefix_at;
use std::collections::HashMap;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

/// Makes the number of a request random, so that samples are in no pattern that clients could have, too.
fn draw(number: u64) -> u64 {
    let mixed = (number ^ (number >> 31)).wrapping_mul(0x7fb5_d329_728e_a185);
    (mixed ^ (mixed >> 27)).wrapping_mul(0x81da_def4_bc2d_d44d)
}

/// A key that was asked for.
pub struct HotKey {
    /// Its table.
    pub table: TableId,
    /// The tablet that holds it.
    pub tablet: TabletId,
    /// The key.
    pub key: Bytes,
    /// How often.
    pub counts: Counts,
}

/// Counts requests for watchers, and remembers the last day.
#[derive(Default)]
pub struct Heat {
    watches: ArcSwap<Vec<Arc<Watch>>>,
    /// Which keys were busy when.
    pub history: History,
}

impl Heat {
    /// Continues with what the directory has of the last day.
    #[must_use]
    pub fn open(data_dir: &Path) -> Self {
        Self { history: History::open(data_dir), ..Self::default() }
    }

    /// Notes a request for one key.
    pub fn note(&self, tablet: &TabletHandle, key: &[u8], counts: Counts) {
        self.count(tablet, key, counts);
        for watch in self.watches.load().iter() {
            watch.note(tablet, key, counts);
        }
    }

    /// Notes a page of a scan, that begins with a key. No key is busy for being scanned, and yet
    /// the page belongs to the load of the tablet and of the prefix there.
    pub fn note_page(&self, tablet: &TabletHandle, first: &[u8], counts: Counts) {
        self.count(tablet, first, counts);
        for watch in self.watches.load().iter().filter(|watch| watch.prefixes.is_some()) {
            watch.note(tablet, first, counts);
        }
    }

    fn count(&self, tablet: &TabletHandle, key: &[u8], counts: Counts) {
        let drawn = draw(tablet.load.add(counts));
        tablet.load.sample(drawn, key);
        self.history.note(drawn, tablet.table, key, counts);
    }

    /// Begins to look at keys, or at their prefixes up to a separator of some depth. None when too many do already.
    #[must_use]
    pub fn watch(self: &Arc<Self>, prefixes: Option<(Bytes, u32)>) -> Option<Watching> {
        let watch = Arc::new(Watch { prefixes, ..Watch::default() });
        let mut is_full = false;
        self.watches.rcu(|watches| {
            is_full = watches.len() >= limits::HEAT_WATCHES_MAX;
            let new = (!is_full).then(|| Arc::clone(&watch));
            watches.iter().cloned().chain(new).collect::<Vec<_>>()
        });
        (!is_full).then(|| Watching { heat: Arc::clone(self), watch })
    }
}

/// Looks at keys until it is dropped.
pub struct Watching {
    heat: Arc<Heat>,
    watch: Arc<Watch>,
}

impl Watching {
    /// The busiest keys so far, at most `limit`.
    #[must_use]
    pub fn hottest(&self, limit: usize) -> Vec<HotKey> {
        let sketch = self.watch.sketch();
        let mut keys: Vec<_> = sketch.keys.iter().collect();
        keys.sort_by_key(|((table, key), seen)| (u64::MAX - seen.counts.requests(), *table, key.clone()));
        keys.truncate(limit);
        let hot = |((table, key), seen): (&(TableId, Bytes), &Seen)| HotKey {
            table: *table,
            tablet: seen.tablet,
            key: key.clone(),
            counts: seen.counts,
        };
        keys.into_iter().map(hot).collect()
    }
}

impl Drop for Watching {
    fn drop(&mut self) {
        self.heat.watches.rcu(|watches| {
            watches.iter().filter(|watch| !Arc::ptr_eq(watch, &self.watch)).cloned().collect::<Vec<_>>()
        });
    }
}

/// What one watcher has seen.
#[derive(Default)]
struct Watch {
    prefixes: Option<(Bytes, u32)>,
    requests: AtomicU64,
    sketch: Mutex<Sketch>,
}

impl Watch {
    fn note(&self, tablet: &TabletHandle, key: &[u8], counts: Counts) {
        let number = self.requests.fetch_add(1, Ordering::Relaxed);
        // A quiet server is counted exactly, a busy one by samples.
        let weight = if number < limits::HEAT_EXACT_REQUESTS {
            1
        } else if number.is_multiple_of(HEAT_SAMPLE_EVERY) {
            HEAT_SAMPLE_EVERY
        } else {
            return;
        };
        let key =
            self.prefixes.as_ref().map_or(key, |(separator, depth)| prefix_at(key, separator, *depth).0);
        self.sketch().add(tablet, key, counts, weight);
    }

    fn sketch(&self) -> MutexGuard<'_, Sketch> {
        self.sketch.lock().expect("no holder of this lock panics")
    }
}

/// The frequent keys among many. A key that is seen more often than one in
/// `HEAT_KEYS_MAX` of all requests is in it.
#[derive(Default)]
struct Sketch {
    keys: HashMap<(TableId, Bytes), Seen>,
}

struct Seen {
    tablet: TabletId,
    counts: Counts,
    /// Keeps the key here. Each new key that does not fit lowers the credit of all keys.
    credit: u64,
}

impl Sketch {
    fn add(&mut self, tablet: &TabletHandle, key: &[u8], counts: Counts, weight: u64) {
        let name = (tablet.table, Bytes::copy_from_slice(key));
        if let Some(seen) = self.keys.get_mut(&name) {
            seen.credit += weight;
            seen.counts.add(counts, weight);
            seen.tablet = tablet.id;
            return;
        }
        if self.keys.len() >= limits::HEAT_KEYS_MAX {
            let least = self.keys.values().map(|seen| seen.credit).min().unwrap_or(0).min(weight);
            self.keys.retain(|_, seen| {
                seen.credit -= least;
                seen.credit > 0
            });
            if self.keys.len() >= limits::HEAT_KEYS_MAX {
                return;
            }
        }
        let mut seen = Seen { tablet: tablet.id, counts: Counts::default(), credit: weight };
        seen.counts.add(counts, weight);
        self.keys.insert(name, seen);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tablet::tablets::HandleSpec;
    use ebla_kernel::ids::ReplicaId;

    fn handle(id: u64) -> TabletHandle {
        TabletHandle::new(HandleSpec::blank(TabletId(id), TableId(1), ReplicaId(1)))
    }

    #[test]
    fn hot_keys_are_found_among_many() {
        let heat = Arc::new(Heat::default());
        let tablet = handle(7);
        heat.note(&tablet, b"before", Counts::read(1));
        let watching = heat.watch(None).expect("nobody else watches");
        for number in 0..40_000_u32 {
            heat.note(&tablet, format!("rare{number}").as_bytes(), Counts::read(10));
            if number % 10 == 0 {
                heat.note(&tablet, b"hot", Counts::write(20));
            }
        }
        let hottest = watching.hottest(2);
        assert_eq!((&hottest[0].key[..], hottest[0].tablet), (&b"hot"[..], TabletId(7)));
        let writes = hottest[0].counts.writes;
        assert!((2_000..=6_000).contains(&writes), "about 4000 of {writes}");
        assert_eq!(tablet.load.get().reads, 40_001);
        assert_eq!(tablet.load.get().written_bytes, 4_000 * 20);
        drop(watching);
        assert!(heat.watches.load().is_empty());
    }

    #[test]
    fn a_quiet_server_is_counted_exactly() {
        let heat = Arc::new(Heat::default());
        let tablet = handle(1);
        let watching = heat.watch(None).expect("nobody else watches");
        for _ in 0..3 {
            heat.note(&tablet, b"a", Counts::read(5));
        }
        heat.note(&tablet, b"b", Counts::write(7));
        let hottest = watching.hottest(10);
        let seen: Vec<_> = hottest.iter().map(|hot| (&hot.key[..], hot.counts)).collect();
        let reads = Counts { reads: 3, read_bytes: 15, ..Counts::default() };
        assert_eq!(seen, [(&b"a"[..], reads), (&b"b"[..], Counts::write(7))]);
    }

    #[test]
    fn watchers_are_few() {
        let heat = Arc::new(Heat::default());
        let watching: Vec<_> = (0..limits::HEAT_WATCHES_MAX).filter_map(|_| heat.watch(None)).collect();
        assert_eq!(watching.len(), limits::HEAT_WATCHES_MAX);
        assert!(heat.watch(None).is_none());
        drop(watching);
        assert!(heat.watch(None).is_some());
    }
}
