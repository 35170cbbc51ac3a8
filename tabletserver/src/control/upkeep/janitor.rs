//! The janitor: housekeeping of a server in small steps with pauses.
//!
//! It moves the garbage floors, removes dead tombstones and expired rows, counts rows, reads how full the
//! disk is, finds the tablets that are so busy that they must be sampled, and ends the minutes of the history
//! of busy keys. It also keeps space for a start on a full disk. It reads a tablet only when something there
//! may go, and no request waits for it.

use super::counting::Counter;
use crate::host::full_disk::reserve;
use crate::limits;
use crate::request::Node;
use crate::storage::store::StoreError;
use crate::storage::store::gc::GC_FORGOTTEN_TOMBSTONES_MAX;
use crate::storage::store::gc::{GcPass, GcProgress, TableGarbage};
use crate::tablet::routes::{Routes, TableInfo};
use crate::tablet::tablets::{Complete, Directory, TabletHandle};
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::meta::TableKind;
use ebla_kernel::range_tombstones::RangeTombstones;
use ebla_proto::clock::whole_ms;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tracing::{debug, error};

/// The janitor.
pub struct Janitor {
    /// The server.
    pub node: Arc<Node>,
    /// How often to look for garbage.
    pub gc_interval: Duration,
    /// Set when the server stops.
    pub stop: Arc<AtomicBool>,
}

impl Janitor {
    /// Runs until the server stops.
    pub fn run(self) {
        ebla_backup::background::step_back();
        let (mut counter, mut last_gc) = (Counter::default(), Instant::now());
        // What was replayed at start is counted soon.
        let mut last_count = Instant::now().checked_sub(limits::COUNT_INTERVAL).unwrap_or_else(Instant::now);
        let mut last_look = Instant::now();
        while !self.stop.load(Ordering::Relaxed) {
            self.node.disk.read();
            // Before, the server does not know the time of the cluster.
            if self.node.has_replicas.load(Ordering::Acquire) {
                self.node.heat.history.look(self.node.clock.now_ms());
            }
            if last_look.elapsed() >= pause_between_looks(self.node.directory.load().count()) {
                self.look_at_load(std::mem::replace(&mut last_look, Instant::now()));
                self.publish_floors();
                self.publish_metrics();
            }
            if last_count.elapsed() >= limits::COUNT_INTERVAL {
                self.log_failure("counting rows", counter.round(&self.node));
                last_count = Instant::now();
                if self.node.disk.takes_replicas() {
                    reserve::keep(self.node.disk.path());
                }
            }
            if last_gc.elapsed() >= self.gc_interval {
                self.log_failure("collecting garbage", self.collect_garbage());
                last_gc = Instant::now();
            }
            super::rest(&self.stop, limits::DISK_GAUGE_PACE);
        }
        self.node.heat.history.end(self.node.clock.now_ms());
    }

    /// Lets the tablets be sampled that may soon be split for their load.
    fn look_at_load(&self, last_look: Instant) {
        let passed_ms = whole_ms(last_look.elapsed());
        let (directory, routes) = (self.node.directory.load(), self.node.routes.now());
        let limits: BTreeMap<TableId, u64> =
            routes.tables().map(|table| (table.id, table.split_load)).collect();
        let mut free = limits::LOAD_SAMPLERS_MAX;
        for tablet in directory.tablets() {
            let rate = tablet.load.look(passed_ms);
            let limit = limits.get(&tablet.table).copied().unwrap_or(0);
            let is_sampled = tablet.load.sampler().is_some();
            let part = if is_sampled { limits::LOAD_SAMPLE_UNTIL } else { limits::LOAD_SAMPLE_FROM };
            let is_busy = limit > 0 && rate >= limit / part && rate > 0 && tablet.serving().is_some();
            let may_be = is_busy && free > 0;
            free -= usize::from(may_be);
            if may_be != is_sampled {
                tablet.load.set_sampled(may_be);
            }
        }
    }

    fn log_failure(&self, what: &str, result: Result<(), StoreError>) {
        if let Err(error) = result {
            error!(error = &error as &dyn std::error::Error, "{what} failed; the server retries later");
        }
    }

    /// Floors move with the clock. No read in use is passed, nothing that a backup needs, and no
    /// version that only one is above which may yet be cut or reverted: so none moves before the
    /// copies are known that say so.
    fn publish_floors(&self) {
        // An outdated map may lack a backup, a hold or a longer retention.
        if !self.node.has_replicas.load(Ordering::Acquire) || !self.node.routes.is_current() {
            return;
        }
        let routes = self.node.routes.now();
        let oldest_read = |table: TableId| self.node.pins.held_at(table, self.node.floors.floor(table));
        let mut unsafe_above: BTreeMap<TableId, Hlc> = BTreeMap::new();
        for tablet in self.node.directory.load().tablets() {
            let least = unsafe_above.entry(tablet.table).or_insert(Hlc::MAX);
            *least = tablet.kept_ts().min(*least);
            if let Some(journal) = tablet.journal() {
                *least = journal.reads_at(tablet.applied_seq()).min(*least);
            }
        }
        // Taken first: the floors must not follow a lower retention that has come into force after the record.
        let now = self.node.clock.now();
        if let Err(error) = routes.tables().try_for_each(|table| self.node.record_retention(table, Hlc::MIN))
        {
            error!(
                error = &error as &dyn std::error::Error,
                "cannot record a retention; garbage collection is delayed"
            );
            return;
        }
        let floors = floors(&routes, |table| self.node.now_of(table).min(now), oldest_read, &unsafe_above);
        if !floors.is_empty() {
            self.node.floors.publish(floors);
        }
    }

    fn publish_metrics(&self) {
        let directory = self.node.directory.load();
        let serving = directory.tablets().filter(|tablet| tablet.serving().is_some()).count();
        self.publish_replicas(&directory);
        let health = self.node.reader.store.health();
        metrics::gauge!("ebla_tablet_replicas_count").set(directory.count() as f64);
        metrics::gauge!("ebla_tablet_leaders_count").set(serving as f64);
        metrics::gauge!("ebla_store_memtable_bytes").set(health.memtable_bytes as f64);
        metrics::gauge!("ebla_store_compaction_pending_bytes").set(health.compaction_pending_bytes as f64);
        metrics::gauge!("ebla_cache_row_bytes").set(self.node.reader.cache.bytes() as f64);
        metrics::gauge!("ebla_cache_range_bytes").set(health.range_cache_bytes as f64);
        let (bytes, free) = self.node.disk.get();
        metrics::gauge!("ebla_disk_size_bytes").set(bytes as f64);
        metrics::gauge!("ebla_disk_free_bytes").set(free as f64);
        metrics::gauge!("ebla_journal_bytes").set(self.node.journals.disk().bytes() as f64);
        metrics::gauge!("ebla_disk_sync_seconds").set(self.node.disk.sync_us() as f64 / 1_000_000.0);
    }

    /// How the copies of what is led here fare.
    fn publish_replicas(&self, directory: &Directory) {
        let routes = self.node.routes.now();
        let (mut lag, mut behind) = (0, 0);
        for tablet in directory.tablets() {
            let Some(everywhere) = tablet.everywhere() else { continue };
            lag = lag.max(tablet.applied_seq().0.saturating_sub(everywhere.0));
            let replicas = routes.tablet(tablet.id).map_or(&[][..], |tablet| &tablet.replicas);
            behind += u64::from(replicas.iter().any(|replica| !replica.in_sync));
        }
        metrics::gauge!("ebla_replication_lag_entries").set(lag as f64);
        metrics::gauge!("ebla_tablet_copies_missing_count").set(behind as f64);
        metrics::gauge!("ebla_peers_count").set(self.node.peers.wanted().len() as f64);
    }

    fn collect_garbage(&self) -> Result<(), StoreError> {
        let (directory, routes) = (self.node.directory.load_full(), self.node.routes.now());
        // A restore that a crash interrupts puts rows and range tombstones there a second time.
        let is_restored = |table| routes.table_of(table).is_some_and(|info| info.table.restoring_job_id != 0);
        for tablet in directory.tablets().filter(|tablet| !is_restored(tablet.table)) {
            if self.stop.load(Ordering::Relaxed) {
                break;
            }
            // The memory keeper removes what was replaced in other tablets.
            if tablet.kind == TableKind::Durable {
                tablet.size.schedule_replaced(tablet.applied_ts());
                if routes.table_of(tablet.table).is_some_and(|info| info.definitions.is_hashed()) {
                    tablet.size.expect_receipts();
                }
            }
            let floor = self.pass_floor(tablet);
            if tablet.size.takes_garbage_pass(floor) {
                self.collect_tablet(tablet, floor)?;
            }
        }
        Ok(())
    }

    /// The floor of a garbage pass. Replayed versions may still arrive below that of the table.
    fn pass_floor(&self, tablet: &TabletHandle) -> Hlc {
        let floor = self.node.floors.floor(tablet.table);
        let has_all = tablet.serving().is_some() || tablet.applied_ts() >= self.node.replayed_until(tablet);
        if has_all { floor } else { floor.min(tablet.extensions.get::<Complete>().get()) }
    }

    fn collect_tablet(&self, tablet: &Arc<TabletHandle>, floor: Hlc) -> Result<(), StoreError> {
        let mut pass =
            GcPass::new(tablet.table, tablet.range.clone(), floor, &tablet.overlay.tombstones.load());
        while is_here(&self.node, tablet) {
            let progress = pass.step(&*self.node.reader.store, limits::GC_STEP_VERSIONS);
            for key in pass.take_removed() {
                self.node.reader.cache.forget(tablet.cached_as, &key);
            }
            match progress.inspect_err(|_| tablet.size.may_have_garbage())? {
                GcProgress::Done(gone) => {
                    self.note_rest(tablet, &pass);
                    forget(tablet, &gone);
                    tablet.size.end_garbage_pass();
                    return Ok(());
                }
                GcProgress::More if self.stop.load(Ordering::Relaxed) => return Ok(()),
                GcProgress::More => std::thread::sleep(limits::GC_STEP_PAUSE),
            }
        }
        Ok(())
    }

    /// Notes when another pass may remove something of what this one has left.
    fn note_rest(&self, tablet: &TabletHandle, pass: &GcPass) {
        tablet.size.gone_from(pass.deleted_ts().unwrap_or(Hlc::MAX));
        if tablet.kind == TableKind::Durable {
            tablet.size.gone_from(pass.replaced_ts().unwrap_or(Hlc::MAX));
        }
        let Some(expires_ms) = pass.expires_ms() else { return };
        let routes = self.node.routes.now();
        let has_keys = routes.table_of(tablet.table).is_none_or(|table| table.shape.has_keys());
        // Messages and points expire all the time, and a pass reads all that are left.
        if has_keys && tablet.applied_ts() > self.node.floors.floor(tablet.table) {
            tablet.size.gone_from(Hlc::new(expires_ms, 0));
        } else {
            tablet.size.expires_at(expires_ms);
        }
    }
}

/// Whether the copy is still here. Once it is gone, another one may be built from the same rows. That
/// one needs the range tombstones that hide them.
pub(super) fn is_here(node: &Node, tablet: &Arc<TabletHandle>) -> bool {
    let directory = node.directory.load();
    directory.tablet(tablet.id).is_some_and(|known| Arc::ptr_eq(known, tablet))
}

/// The least time between two looks at all copies of a server that has so many.
fn pause_between_looks(copies: usize) -> Duration {
    Duration::from_secs((copies / limits::COPIES_LOOKED_AT_PER_S) as u64).min(limits::LOOKS_APART_MAX)
}

/// The floor of every table.
fn floors(
    routes: &Routes,
    now: impl Fn(&TableInfo) -> Hlc,
    oldest_read: impl Fn(TableId) -> Hlc,
    unsafe_above: &BTreeMap<TableId, Hlc>,
) -> BTreeMap<TableId, TableGarbage> {
    let floor = |table: &Arc<TableInfo>| {
        let kept = table.floor_at(now(table));
        let held = oldest_read(table.id).min(routes.held_at(table));
        let undecided = unsafe_above.get(&table.id).copied().unwrap_or(Hlc::MAX);
        (table.id, TableGarbage::Below(kept.min(held).min(undecided)))
    };
    routes.tables().map(floor).collect()
}

/// Takes range tombstones that hide nothing any more out of the readers' sight.
pub(super) fn forget(tablet: &TabletHandle, gone: &[(Bytes, Hlc)]) {
    if gone.is_empty() {
        return;
    }
    debug!(tablet = %tablet.id, tombstones = gone.len(), "removed range tombstones");
    for gone in gone.chunks(GC_FORGOTTEN_TOMBSTONES_MAX) {
        tablet.overlay.tombstones.rcu(|known| {
            let mut left = RangeTombstones::clone(known);
            for (from, ts) in gone {
                left.remove(from, *ts);
            }
            left
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::read::Files;
    use crate::shared_by_tests::{open_server, set_copies, set_routes};
    use crate::storage::store::Applied;
    use crate::tablet::routes::RouteCache;
    use crate::tablet::tablets::HandleSpec;
    use ebla_kernel::ids::{ReplicaId, TabletId};
    use ebla_kernel::op::{Body, Cause, Change};
    use ebla_kernel::range::KeyRange;
    use ebla_proto::v1;

    const TABLE: TableId = TableId(1);

    /// A copy with one range tombstone.
    fn copy() -> Arc<TabletHandle> {
        let mut tombstones = RangeTombstones::new();
        tombstones.insert(Bytes::new(), None, Hlc(5));
        let spec = HandleSpec::blank(TabletId(1), TABLE, ReplicaId(1));
        Arc::new(TabletHandle::new(HandleSpec { tombstones, ..spec }))
    }

    fn serve(node: &Node, copy: &Arc<TabletHandle>) {
        set_copies(node, &[copy]);
        copy.size.may_have_garbage();
    }

    #[test]
    fn rows_that_expire_in_a_tablet_at_rest_leave_the_disk() {
        let dir = tempfile::tempdir().unwrap();
        let (_opened, node) = open_server(dir.path());
        let node = Arc::new(node);
        let body = Body::Value(Bytes::from_static(b"v"));
        let row = Change::Put { key: Bytes::from_static(b"k"), body, expires_ms: Some(5_000) };
        let written = Applied { table: TABLE, ts: Hlc::new(1_000, 0), change: &row };
        node.reader.store.apply(&[written]).unwrap();
        serve(&node, &copy());
        let janitor = Janitor { node: Arc::clone(&node), gc_interval: Duration::ZERO, stop: Arc::default() };
        let is_there = |floor_ms| {
            node.floors.raise(TABLE, Hlc::new(floor_ms, 0));
            janitor.collect_garbage().unwrap();
            node.reader.store.get(TABLE, b"k", Hlc::MAX).unwrap().is_some()
        };
        let looked_for_ms = 5_000 + limits::GC_EXPIRED_EVERY_MS;
        assert!(is_there(2_000) && is_there(looked_for_ms - 1));
        assert!(!is_there(looked_for_ms));
    }

    #[test]
    fn a_deletion_leaves_the_disk_when_no_read_needs_it_any_more() {
        let dir = tempfile::tempdir().unwrap();
        let (_opened, node) = open_server(dir.path());
        let node = Arc::new(node);
        for (ms, body) in
            [(1_000, Body::Value(Bytes::from_static(b"v"))), (3_000, Body::Tombstone(Cause::Deleted))]
        {
            let change = Change::Put { key: Bytes::from_static(b"k"), body, expires_ms: None };
            let written = Applied { table: TABLE, ts: Hlc::new(ms, 0), change: &change };
            node.reader.store.apply(&[written]).unwrap();
        }
        serve(&node, &copy());
        let janitor = Janitor { node: Arc::clone(&node), gc_interval: Duration::ZERO, stop: Arc::default() };
        let is_there = |floor_ms| {
            node.floors.raise(TABLE, Hlc::new(floor_ms, 0));
            janitor.collect_garbage().unwrap();
            node.reader.store.get(TABLE, b"k", Hlc::MAX).unwrap().is_some()
        };
        // Only the first pass was asked for. It has met the deletion.
        assert_eq!([2_000, 2_999, 3_000].map(is_there), [true, true, false]);
    }

    #[test]
    fn a_cached_row_does_not_outlive_the_deletion_of_its_range() {
        let dir = tempfile::tempdir().unwrap();
        let (_opened, node) = open_server(dir.path());
        let node = Arc::new(node);
        let copy = Arc::new(TabletHandle::new(HandleSpec::blank(TabletId(1), TABLE, ReplicaId(1))));
        copy.set_serving(Some(ebla_kernel::ids::Epoch(1)));
        let is_seen = || node.reader.newest(&copy, Files::Read).version(b"k").unwrap().is_some();
        let body = Body::Value(Bytes::from_static(b"v"));
        let row = Change::Put { key: Bytes::from_static(b"k"), body, expires_ms: None };
        node.reader.store.apply(&[Applied { table: TABLE, ts: Hlc(3), change: &row }]).unwrap();
        assert!(is_seen() && node.reader.cache.get(copy.cached_as, b"k").is_some());
        let deletion = Change::RangeTombstone { from: Bytes::new(), to: None };
        node.reader.store.apply(&[Applied { table: TABLE, ts: Hlc(5), change: &deletion }]).unwrap();
        copy.overlay.tombstones.store(self::copy().overlay.tombstones.load_full());
        assert!(!is_seen());
        serve(&node, &copy);
        node.floors.raise(TABLE, Hlc(9));
        let janitor = Janitor { node: Arc::clone(&node), gc_interval: Duration::ZERO, stop: Arc::default() };
        janitor.collect_garbage().unwrap();
        assert!(copy.overlay.tombstones.load().is_empty() && !is_seen());
    }

    #[test]
    fn a_range_tombstone_stays_while_the_rows_that_it_hides_may_come_back() {
        let dir = tempfile::tempdir().unwrap();
        let (_opened, node) = open_server(dir.path());
        let node = Arc::new(node);
        let deletion = Change::RangeTombstone { from: Bytes::new(), to: None };
        node.reader.store.apply(&[Applied { table: TABLE, ts: Hlc(5), change: &deletion }]).unwrap();
        node.floors.raise(TABLE, Hlc(9));
        let left = || node.reader.store.load_range_tombstones(TABLE, &KeyRange::all()).unwrap().len();
        let restored_by = |restoring_job_id| {
            let table = v1::Table { id: 1, name: "t".into(), restoring_job_id, ..v1::Table::default() };
            set_routes(&node.routes, v1::RouteMap { tables: vec![table], ..v1::RouteMap::default() });
        };
        let janitor = Janitor { node: Arc::clone(&node), gc_interval: Duration::ZERO, stop: Arc::default() };
        let copy = copy();
        janitor.collect_tablet(&copy, janitor.pass_floor(&copy)).unwrap();
        assert_eq!(left(), 1, "the copy is gone, and another one may be there");
        serve(&node, &copy);
        restored_by(7);
        janitor.collect_garbage().unwrap();
        assert_eq!(left(), 1, "the table is being restored");
        restored_by(0);
        janitor.collect_garbage().unwrap();
        assert_eq!((left(), copy.overlay.tombstones.load().len()), (0, 0));
    }

    fn floor(held: Hlc, oldest_read: Hlc, undecided: Hlc) -> TableGarbage {
        let spec = v1::TableSpec { retention_ms: 1_000, ..v1::TableSpec::default() };
        let table = v1::Table { id: 1, name: "t".into(), spec: Some(spec), ..v1::Table::default() };
        let hold = v1::BackupHold { all_tables: true, ts: held.0, ..Default::default() };
        let backup_holds = Vec::from_iter((held != Hlc::MIN).then_some(hold));
        let cache = RouteCache::default();
        set_routes(&cache, v1::RouteMap { tables: vec![table], backup_holds, ..v1::RouteMap::default() });
        let undecided = BTreeMap::from([(TableId(1), undecided)]);
        floors(&cache.now(), |_| Hlc::new(5_000, 0), |_| oldest_read, &undecided)[&TableId(1)]
    }

    #[test]
    fn a_former_retention_holds_the_floor_until_its_time() {
        use ebla_kernel::definition::{self, Definition, FORMER_RETENTION};
        let content = [6_000, 3_000].map(u64::to_be_bytes).concat();
        let former =
            ebla_proto::definition::to_wire(&Definition::new(definition::TABLE, FORMER_RETENTION, content));
        let spec = Some(v1::TableSpec { retention_ms: 1_000, ..Default::default() });
        let table =
            v1::Table { id: 1, name: "t".into(), spec, definitions: vec![former], ..Default::default() };
        let cache = RouteCache::default();
        set_routes(&cache, v1::RouteMap { tables: vec![table], ..Default::default() });
        let floor = |ms| floors(&cache.now(), |_| Hlc::new(ms, 0), |_| Hlc::MAX, &BTreeMap::new())[&TABLE];
        assert_eq!([5_999, 6_000].map(floor), [2_999, 5_000].map(|ms| TableGarbage::Below(Hlc::new(ms, 0))));
    }

    #[test]
    fn a_backup_holds_only_its_tables() {
        let at = |ms| Hlc::new(ms, 0);
        let tables = (1..).zip(["a", "b", "ebla.feeds"]);
        let tables =
            tables.map(|(id, name)| v1::Table { id, name: name.into(), ..Default::default() }).collect();
        let backup_holds = vec![
            v1::BackupHold { ts: at(1).0, table_ids: vec![1], all_tables: false, read_ts: 0 },
            v1::BackupHold { ts: at(2).0, table_ids: Vec::new(), all_tables: true, read_ts: 0 },
        ];
        let cache = RouteCache::default();
        set_routes(&cache, v1::RouteMap { tables, backup_holds, ..Default::default() });
        let floors: Vec<_> =
            floors(&cache.now(), |_| at(3), |_| Hlc::MAX, &BTreeMap::new()).into_values().collect();
        assert_eq!(floors, [1, 2, 3].map(at).map(TableGarbage::Below));
    }

    #[test]
    fn a_floor_passes_nothing_that_somebody_needs() {
        let at = |ms| Hlc::new(ms, 0);
        let below = |ms| TableGarbage::Below(at(ms));
        assert_eq!(floor(Hlc::MIN, Hlc::MAX, Hlc::MAX), below(4_000));
        assert_eq!(floor(at(3_000), Hlc::MAX, Hlc::MAX), below(3_000));
        assert_eq!(floor(at(4_500), Hlc::MAX, Hlc::MAX), below(4_000));
        assert_eq!(floor(at(3_000), at(2_000), Hlc::MAX), below(2_000));
        assert_eq!(floor(at(3_000), Hlc::MAX, at(1_000)), below(1_000));
    }
}
