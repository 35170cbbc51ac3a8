//! Both stores against a plain model: the same random life, the same answers.

mod dead;
mod differential;
mod digest;
mod garbage;
pub(crate) mod hooked;
mod in_memory;
mod incoming;
mod insert_buffer;
mod large;
mod leftovers;
mod lookup;
pub(crate) mod model;
mod range_cache;

use super::gc::{Floors, GcPass, GcProgress, TableGarbage};
use super::memory::MemoryStore;
use super::rocks::{RocksConfig, RocksStore};
use super::scan::{Page, PageLimits, ScanSpec, Scanner};
use super::short_scan::Files;
use super::{Applied, Store, StoreError, VersionName};
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::op::{Body, Cause, Change};
use ebla_kernel::range::KeyRange;
use ebla_kernel::range_tombstones::{RangeTombstone, RangeTombstones};
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::sync::Arc;
use tempfile::TempDir;

pub(crate) const TABLE: TableId = TableId(7);

/// A RocksDB store in a directory of its own, which goes last: the engine flushes when it is closed, and
/// waits a second when that fails.
pub(crate) struct Disk {
    store: Option<RocksStore>,
    floors: Arc<Floors>,
    dir: TempDir,
}

impl Disk {
    pub(crate) fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let floors = Arc::new(Floors::new());
        let store = Some(open(&dir, &floors));
        Self { store, floors, dir }
    }

    pub(crate) fn store(&self) -> &RocksStore {
        self.store.as_ref().unwrap()
    }

    fn reopen(&mut self) {
        self.store = None;
        self.store = Some(open(&self.dir, &self.floors));
    }

    pub(crate) fn set_floor(&self, floor: Hlc) {
        self.floors.publish(BTreeMap::from([(TABLE, TableGarbage::Below(floor))]));
    }
}

fn open(dir: &TempDir, floors: &Arc<Floors>) -> RocksStore {
    let config = RocksConfig {
        write_buffer_bytes: 1 << 20,
        // Each shard has space for every block that was read, also beside the memtables.
        block_cache_bytes: 256 << 20,
        runs_in_background: false,
        ..RocksConfig::default()
    };
    RocksStore::open(dir.path(), &config, Arc::clone(floors)).unwrap()
}

/// Times are milliseconds apart, so that expiry falls between them.
pub(crate) fn at(time: u64) -> Hlc {
    Hlc::new(time, 0)
}

pub(crate) fn key() -> impl Strategy<Value = Bytes> {
    let byte = || prop_oneof![Just(0u8), Just(b'a'), Just(b'b'), Just(0xFF)];
    proptest::collection::vec(byte(), 1..3).prop_map(Into::into)
}

pub(crate) fn range() -> impl Strategy<Value = KeyRange> {
    let ends = (proptest::option::of(key()), proptest::option::of(key()));
    ends.prop_filter_map("inverted", |(from, to)| KeyRange::new(from.unwrap_or_default(), to).ok())
}

fn change() -> impl Strategy<Value = Change> {
    let body = prop_oneof![
        1 => Just(Body::Tombstone(Cause::Deleted)),
        1 => Just(Body::Tombstone(Cause::Evicted)),
        2 => (0u8..9).prop_map(|byte| Body::Value(vec![byte; 3].into())),
        1 => any::<i64>().prop_map(Body::Counter),
    ];
    let put = (key(), body, proptest::option::weighted(0.2, 1u64..40));
    prop_oneof![
        9 => put.prop_map(|(key, body, expires_ms)| Change::Put { key, body, expires_ms }),
        1 => range().prop_map(|r| Change::RangeTombstone { from: r.start().clone(), to: r.end().cloned() }),
    ]
}

/// The changes of one batch each; batch number n is written at time n + 1.
pub(crate) fn batches() -> impl Strategy<Value = Vec<Vec<Change>>> {
    proptest::collection::vec(proptest::collection::vec(change(), 1..4), 1..30)
}

/// Range tombstones as the map that a tablet makes of them.
fn loaded_map(loaded: &[RangeTombstone]) -> RangeTombstones {
    loaded.iter().cloned().collect()
}

pub(crate) fn apply_all(store: &dyn Store, ts: Hlc, changes: &[Change]) {
    let applied: Vec<_> = changes.iter().map(|change| Applied { table: TABLE, ts, change }).collect();
    store.apply(&applied).unwrap();
}

/// Reads one page of `spec`.
pub(crate) fn scan_page(
    store: &dyn Store,
    tombstones: &RangeTombstones,
    spec: &ScanSpec,
    limits: &PageLimits,
) -> Result<Page, StoreError> {
    Scanner::open(store, tombstones, spec, Files::Read)?.next_page(limits)
}

/// Runs a whole pass in steps of `versions_max`; gives the range tombstones that it removed.
pub(crate) fn gc_pass(
    store: &dyn Store,
    mut pass: GcPass,
    versions_max: usize,
) -> Result<Vec<(Bytes, Hlc)>, StoreError> {
    loop {
        if let GcProgress::Done(gone) = pass.step(store, versions_max)? {
            return Ok(gone);
        }
    }
}
