//! The timestamps that reads hold against garbage collection. A pin holds only its own table.

use super::gc::Floors;
use super::limits::READ_PIN_SHARDS;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// How a pin holds its table.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum PinKind {
    /// The floor stops for it. For work whose pace no client sets.
    Firm,
    /// The floor of a full table in memory may pass it. Its reader must check the floor after each page.
    Revocable,
    /// Accompanies a revocable pin whose versions were found complete. It admits other reads at the same timestamp,
    /// also beyond the retention.
    Shared,
}

type Key = (TableId, PinKind, Hlc);

/// The pins of a server.
#[derive(Default)]
pub struct ReadPins {
    /// The floors of the servers that copies came from. A pin here has kept nothing below them.
    pub inherited: Floors,
    /// For each table in memory, the timestamp of the latest backup that has exported it.
    pub exported: Floors,
    shards: [Mutex<BTreeMap<Key, usize>>; READ_PIN_SHARDS],
    next: AtomicUsize,
}

impl ReadPins {
    /// No reads.
    #[must_use]
    pub fn new() -> Arc<Self> {
        Arc::default()
    }

    /// Keeps floors computed from now on at or below `at` until the pin is dropped. A floor
    /// computed just before may still pass it: check with [`Floors::can_read`] after the work.
    #[must_use]
    pub fn pin(self: &Arc<Self>, table: TableId, kind: PinKind, at: Hlc) -> ReadPin {
        let (shard, key) = (self.next.fetch_add(1, Ordering::Relaxed) % READ_PIN_SHARDS, (table, kind, at));
        *self.shard(shard).entry(key).or_default() += 1;
        ReadPin { pins: Arc::clone(self), shard, key }
    }

    /// The oldest pin of a kind at or above `from`; the greatest timestamp if there is none.
    #[must_use]
    pub fn oldest(&self, table: TableId, kind: PinKind, from: Hlc) -> Hlc {
        let first = |shard: usize| {
            self.shard(shard)
                .range((table, kind, from)..=(table, kind, Hlc::MAX))
                .next()
                .map(|(key, _)| key.2)
        };
        (0..READ_PIN_SHARDS).filter_map(first).min().unwrap_or(Hlc::MAX)
    }

    /// How far the `floor` of a table may rise. A revoked pin holds nothing.
    #[must_use]
    pub fn held_at(&self, table: TableId, floor: Hlc) -> Hlc {
        self.oldest(table, PinKind::Firm, Hlc::MIN).min(self.oldest(table, PinKind::Revocable, floor))
    }

    fn shard(&self, shard: usize) -> MutexGuard<'_, BTreeMap<Key, usize>> {
        // Counts are whole after every statement, so a panic elsewhere leaves them right.
        self.shards[shard].lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A read under way; holds the floor of its table back while it lives.
pub struct ReadPin {
    pins: Arc<ReadPins>,
    shard: usize,
    key: Key,
}

impl ReadPin {
    /// The table that it holds.
    pub fn table(&self) -> TableId {
        self.key.0
    }

    /// The timestamp that it holds.
    pub fn at(&self) -> Hlc {
        self.key.2
    }
}

impl Drop for ReadPin {
    fn drop(&mut self) {
        let mut shard = self.pins.shard(self.shard);
        if let Some(count) = shard.get_mut(&self.key) {
            *count -= 1;
            if *count == 0 {
                shard.remove(&self.key);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pin_holds_only_its_table_until_it_is_dropped_or_revoked() {
        let pins = ReadPins::new();
        let held = |floor| [1, 2, 3].map(|table| pins.held_at(TableId(table), Hlc(floor)));
        let firm = pins.pin(TableId(2), PinKind::Firm, Hlc(7));
        let mut scans: Vec<_> =
            (0..=READ_PIN_SHARDS).map(|_| pins.pin(TableId(2), PinKind::Revocable, Hlc(4))).collect();
        scans.truncate(1);
        assert_eq!(held(4), [Hlc::MAX, Hlc(4), Hlc::MAX]);
        assert_eq!([held(5)[1], held(9)[1]], [Hlc(7); 2]);
        drop((firm, scans));
        assert_eq!(held(0), [Hlc::MAX; 3]);
    }
}
