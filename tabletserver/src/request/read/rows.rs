//! Reading rows: the row cache first, then the store, with range tombstones counted in.

use crate::clock::Clock;
use crate::limits;
use crate::store::cache::RowCache;
use crate::store::scan::{Order, Page, PageLimits, Projection, ScanSpec};
use crate::store::short_scan::{Files, ShortScan};
use crate::store::{Store, StoreError, Unread};
use crate::tablets::TabletHandle;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::limits::DELETE_RANGE_EXPANDED_ROWS_MAX;
use ebla_kernel::meta::TableKind;
use ebla_kernel::op::{Action, Op, Version};
use ebla_kernel::range::KeyRange;
use ebla_kernel::sequence::{Evidence, RangeEvidence, needs_evidence};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The reading side of the stores.
#[derive(Clone)]
pub struct Reader {
    /// The rows.
    pub store: Arc<dyn Store>,
    /// Newest rows of hot keys.
    pub cache: Arc<RowCache>,
    /// Tells which rows have expired.
    pub clock: Arc<Clock>,
}

impl Reader {
    /// The store without its large rows.
    pub fn small_rows(&self) -> &dyn Store {
        self.store.without_large().unwrap_or(&*self.store)
    }

    /// The newest version of `key`, whatever it says; none when a range tombstone hides it.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn newest(&self, tablet: &TabletHandle, key: &[u8]) -> Result<Option<Version>, StoreError> {
        self.newest_timed(tablet, key, |_| {})
    }

    /// The same, and tells how long the store took if it had to look into its files.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn newest_timed(
        &self,
        tablet: &TabletHandle,
        key: &[u8],
        took: impl FnOnce(Duration),
    ) -> Result<Option<Version>, StoreError> {
        self.newest_by(tablet, key, || {
            let began = Instant::now();
            let version = self.store.get(tablet.table, key, Hlc::MAX)?;
            took(began.elapsed());
            Ok(version)
        })
    }

    /// As [`Self::newest`], for callers that must not wait for a file.
    ///
    /// # Errors
    /// `InFile` if a file may have the row, and when the store cannot be read.
    pub fn newest_in_memory(
        &self,
        tablet: &TabletHandle,
        key: &[u8],
    ) -> Result<Option<Version>, Unread<StoreError>> {
        self.newest_by(tablet, key, || self.store.get_in_memory(tablet.table, key, Hlc::MAX))
    }

    /// The newest version of `key`. `read` asks the store for it if the cache has none.
    fn newest_by<E: From<StoreError>>(
        &self,
        tablet: &TabletHandle,
        key: &[u8],
        read: impl FnOnce() -> Result<Option<Version>, E>,
    ) -> Result<Option<Version>, E> {
        if tablet.kind == TableKind::Memory {
            // The store is as fast as the cache, and one lookup instead of two.
            return Ok(self.at(tablet, key, Hlc::MAX)?);
        }
        // Before the row: garbage collection removes a range tombstone after what it hid, never before.
        let tombstones = tablet.overlay.tombstones.load();
        let is_seen = |version: &Version| !tombstones.hides(key, version.ts, Hlc::MAX);
        if let Some(version) = self.cache.get(tablet.cached_as, key) {
            return Ok(Some(version).filter(is_seen));
        }
        // A batch may name rows of other tablets, before it is refused.
        let may_fill = tablet.may_fill_cache() && tablet.range.contains(key);
        let stamp = may_fill.then(|| self.cache.begin_fill(tablet.cached_as, key));
        // A hidden row is not cached: a garbage pass of a tablet before a merge may still remove it, under another
        // generation.
        let version = read()?.filter(is_seen);
        if let (Some(stamp), Some(version)) = (stamp, &version) {
            self.cache.fill(stamp, tablet.cached_as, key, version);
        }
        Ok(version)
    }

    /// The version of `key` at a timestamp, whatever it says.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn at(&self, tablet: &TabletHandle, key: &[u8], at: Hlc) -> Result<Option<Version>, StoreError> {
        seen_at(tablet, (key, at), || self.store.get(tablet.table, key, at))
    }

    /// As [`Self::at`], for callers that must not wait for a file.
    ///
    /// # Errors
    /// `InFile` if a file may have the row, and when the store cannot be read.
    pub fn at_in_memory(
        &self,
        tablet: &TabletHandle,
        key: &[u8],
        at: Hlc,
    ) -> Result<Option<Version>, Unread<StoreError>> {
        seen_at(tablet, (key, at), || self.store.get_in_memory(tablet.table, key, at))
    }

    /// The version of `key` at a timestamp, if it is in the row cache and not hidden.
    pub(crate) fn cached_at(&self, tablet: &TabletHandle, key: &[u8], at: Hlc) -> Option<Version> {
        let cached = || Ok::<_, Infallible>(self.cache.get(tablet.cached_as, key));
        let Ok(newest) = seen_at(tablet, (key, at), cached);
        newest.filter(|newest| newest.ts <= at)
    }

    /// The rows that the sequencer needs to run `ops`.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn evidence(&self, tablet: &TabletHandle, ops: &[Op]) -> Result<Evidence, StoreError> {
        let live_keys = |range| self.live_keys(tablet, range, (Files::Read, usize::MAX));
        self.evidence_by(tablet, ops, |key| self.newest(tablet, key), live_keys)
    }

    /// The same, for callers that must not wait for a file or a long scan.
    ///
    /// # Errors
    /// `InFile` if a file may have a row or the ranges have many versions, and when the store cannot be read.
    pub fn evidence_in_memory(
        &self,
        tablet: &TabletHandle,
        ops: &[Op],
    ) -> Result<Evidence, Unread<StoreError>> {
        let mut work_left = limits::FRAME_PAGE_WORK;
        let live_keys = |range| -> Result<Page, Unread<StoreError>> {
            // The read that may wait meets a real error again.
            let page = self.live_keys(tablet, range, (Files::NotRead, work_left)).ok();
            let page = page.filter(|page| page.next.is_none() && page.work <= work_left);
            page.inspect(|page| work_left -= page.work).ok_or(Unread::InFile)
        };
        self.evidence_by(tablet, ops, |key| self.newest_in_memory(tablet, key), live_keys)
    }

    fn evidence_by<E>(
        &self,
        tablet: &TabletHandle,
        ops: &[Op],
        newest: impl Fn(&[u8]) -> Result<Option<Version>, E>,
        mut live_keys: impl FnMut(KeyRange) -> Result<Page, E>,
    ) -> Result<Evidence, E> {
        if !needs_evidence(ops) {
            return Ok(Evidence::default());
        }
        let mut evidence = Evidence { as_of: tablet.applied_seq(), ..Evidence::default() };
        for op in ops {
            match &op.action {
                Action::DeleteRange { from, to } => {
                    let asked = KeyRange::new(from.clone(), to.clone()).ok();
                    let range = asked.and_then(|asked| asked.intersect(&tablet.range));
                    let page = range.map(&mut live_keys).transpose()?.unwrap_or_default();
                    let keys = page.rows.into_iter().map(|row| row.key).collect();
                    evidence.ranges.push(RangeEvidence { keys });
                }
                Action::Append { .. } => {}
                Action::Set { key, .. }
                | Action::Delete { key, .. }
                | Action::Add { key, .. }
                | Action::Room { key, .. } => {
                    if op.needs_read() && !evidence.rows.contains_key(key) {
                        let newest = newest(key)?.or_else(|| tablet.deletion(key));
                        evidence.rows.insert(key.clone(), newest);
                    }
                }
            }
        }
        Ok(evidence)
    }

    /// The live keys of a range, up to one more than a delete range expands.
    fn live_keys(
        &self,
        tablet: &TabletHandle,
        range: KeyRange,
        (files, work_max): (Files, usize),
    ) -> Result<Page, StoreError> {
        let spec = ScanSpec {
            table: tablet.table,
            range,
            at: self.clock.now(),
            order: Order::Forward,
            projection: Projection::Keys,
            skips_hidden: false,
        };
        let limits =
            PageLimits { rows_max: DELETE_RANGE_EXPANDED_ROWS_MAX + 1, bytes_max: usize::MAX, work_max };
        let tombstones = tablet.overlay.tombstones.load();
        ShortScan { store: &*self.store, tombstones: &tombstones, spec: &spec, files }.page(&limits)
    }
}

/// The version of a key at a timestamp that `read` finds, unless a range tombstone hides it.
fn seen_at<E>(
    tablet: &TabletHandle,
    (key, at): (&[u8], Hlc),
    read: impl FnOnce() -> Result<Option<Version>, E>,
) -> Result<Option<Version>, E> {
    // Before the row: garbage collection removes a range tombstone after what it hid, never before.
    let tombstones = tablet.overlay.tombstones.load();
    Ok(read()?.filter(|version| !tombstones.hides(key, version.ts, at)))
}

/// The page that is an answer in a frame.
pub const FRAME_PAGE: PageLimits = PageLimits {
    rows_max: limits::SCAN_PAGE_ROWS,
    bytes_max: limits::FRAME_PAGE_BYTES,
    work_max: limits::FRAME_PAGE_WORK,
};

/// Pages of a scan on the wire.
pub const SCAN_PAGE: PageLimits = PageLimits {
    rows_max: limits::SCAN_PAGE_ROWS,
    bytes_max: limits::SCAN_PAGE_BYTES,
    work_max: limits::SCAN_PAGE_WORK,
};

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared_by_tests::open_server;
    use crate::store::Applied;
    use crate::tablets::HandleSpec;
    use bytes::Bytes;
    use ebla_kernel::ids::{Epoch, ReplicaId, TableId, TabletId};
    use ebla_kernel::op::{Body, Cause, Change};

    #[test]
    fn a_range_delete_reads_many_dead_rows_once_and_on_another_thread() {
        let dir = tempfile::tempdir().unwrap();
        let (_opened, node) = open_server(dir.path());
        let (reader, table) = (&node.reader, TableId(1));
        node.memory.tables().add(table);
        for row in 0..=3_000 {
            let body = if row < 3_000 { Body::Tombstone(Cause::Deleted) } else { Body::Counter(1) };
            let change = Change::Put { key: format!("{row:04}").into(), body, expires_ms: None };
            reader.store.apply(&[Applied { table, ts: Hlc(1), change: &change }]).unwrap();
        }
        node.clock.raise(Hlc(2));
        let tablet = TabletHandle::new(HandleSpec::blank(TabletId(1), table, ReplicaId(1)));
        let ops = [Op { condition: None, action: Action::DeleteRange { from: Bytes::new(), to: None } }];
        assert!(matches!(reader.evidence_in_memory(&tablet, &ops), Err(Unread::InFile)));
        assert_eq!(reader.evidence(&tablet, &ops).unwrap().ranges[0].keys.len(), 1);
        assert_eq!(reader.evidence_in_memory(&tablet, &ops).unwrap().ranges[0].keys.len(), 1);
    }

    #[test]
    fn a_tablet_caches_only_its_own_rows() {
        let dir = tempfile::tempdir().unwrap();
        let (_opened, node) = open_server(dir.path());
        let (reader, table) = (&node.reader, TableId(1));
        let range = KeyRange::new(Bytes::new(), Some(Bytes::from_static(b"m"))).unwrap();
        let tablet =
            TabletHandle::new(HandleSpec { range, ..HandleSpec::blank(TabletId(1), table, ReplicaId(1)) });
        tablet.set_serving(Some(Epoch(1)));
        let is_cached = |key: &'static [u8]| {
            let change = Change::Put { key: key.into(), body: Body::Counter(1), expires_ms: None };
            reader.store.apply(&[Applied { table, ts: Hlc(3), change: &change }]).unwrap();
            let add = Op { condition: None, action: Action::Add { key: key.into(), delta: 1 } };
            reader.evidence(&tablet, &[add]).unwrap();
            reader.cache.get(tablet.cached_as, key).is_some()
        };
        assert!(is_cached(b"a") && !is_cached(b"z"));
    }
}
