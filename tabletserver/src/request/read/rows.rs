//! [`Rows`] is a tablet at one timestamp. It alone puts together the row cache, the range cache, the store, the range
//! tombstones, hidden rows and decryption.
//!
//! It does not know whether its timestamp may be read. A client's request gets it from a
//! [`TabletRead`](super::TabletRead), which does.

use crate::limits;
use crate::request::refusal::store_error;
use crate::storage::clock::Clock;
use crate::storage::store::cache::RowCache;
use crate::storage::store::changes::{ChangesLimits, ChangesPage, ChangesSpec, changes_page};
use crate::storage::store::neighbours::{Declined, Neighbours};
use crate::storage::store::scan::{Order, Page, PageLimits, Projection, ScanSpec, Scanner};
use crate::storage::store::short_scan::{Files, ShortScan};
use crate::storage::store::summary::{SummarySpec, summarize};
use crate::storage::store::{Store, StoreError, Unread};
use crate::tablet::sealed::OpenKeys;
use crate::tablet::tablets::TabletHandle;
use arc_swap::Guard;
use bytes::Bytes;
use ebla_kernel::edit::sees_newest;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::limits::DELETE_RANGE_EXPANDED_ROWS_MAX;
use ebla_kernel::meta::TableKind;
use ebla_kernel::op::{Body, Version};
use ebla_kernel::range::KeyRange;
use ebla_kernel::range_tombstones::RangeTombstones;
use ebla_kernel::transaction::Found;
use ebla_proto::error::ApiError;
use ebla_proto::page::RowWriter;
use std::sync::Arc;

/// A page that is an answer in a frame.
pub const FRAME_PAGE: PageLimits = PageLimits {
    rows_max: limits::SCAN_PAGE_ROWS,
    bytes_max: limits::FRAME_PAGE_BYTES,
    work_max: limits::FRAME_PAGE_WORK,
};

/// A page of a stream.
pub const SCAN_PAGE: PageLimits = PageLimits {
    rows_max: limits::SCAN_PAGE_ROWS,
    bytes_max: limits::SCAN_PAGE_BYTES,
    work_max: limits::SCAN_PAGE_WORK,
};

/// The first row, however many dead rows precede it.
pub const FIRST_ROW: PageLimits = PageLimits { rows_max: 1, bytes_max: usize::MAX, work_max: usize::MAX };

/// Only a read with [`Files::NotRead`] ends with [`Unread::InFile`].
pub type ReadResult<T> = Result<T, Unread<ApiError>>;

/// What a read has found before it reached a limit.
#[derive(Default)]
pub struct Partial<T> {
    pub found: T,
    /// The key at which it continues; none if it has read everything.
    pub next: Option<Bytes>,
}

/// The reading side of the stores.
#[derive(Clone)]
pub struct Reader {
    /// The rows.
    pub store: Arc<dyn Store>,
    /// Newest rows of hot keys.
    pub cache: Arc<RowCache>,
    /// Tells which rows have expired.
    pub clock: Arc<Clock>,
    /// Decrypts values.
    pub keys: Arc<OpenKeys>,
}

impl Reader {
    /// The store without its large rows.
    pub fn small_rows(&self) -> &dyn Store {
        self.store.without_large().unwrap_or(&*self.store)
    }

    /// The newest versions of a tablet. They need no pin, because garbage collection leaves them.
    #[inline]
    pub fn newest<'a>(&'a self, tablet: &'a TabletHandle, files: Files) -> Rows<'a> {
        self.unchecked(tablet, Hlc::MAX, files)
    }

    /// A tablet at a timestamp, with its hidden rows. The caller must know that all versions up to `at` are in the
    /// store, and that they stay. `cluster-tests/tidy` lists the callers with their reasons.
    #[inline]
    pub fn unchecked<'a>(&'a self, tablet: &'a TabletHandle, at: Hlc, files: Files) -> Rows<'a> {
        Rows {
            reader: self,
            tablet,
            at,
            files,
            row_cache: CacheUse::Fill,
            hides_rows: false,
            skips_large: false,
        }
    }
}

/// How a read of one row uses the row cache, which has only newest versions.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum CacheUse {
    /// It looks there first, and adds the row if that is missing.
    Fill,
    /// It looks there first, and adds nothing. So a read of many rows evicts none.
    Consult,
    /// It asks the store, which may be ahead of the cache while the log is replayed.
    Bypass,
}

/// Which rows of a range a scan gives, and how.
#[derive(Clone, Copy, Default)]
pub struct ScanOptions {
    pub order: Order,
    pub projection: Projection,
    /// Whether it also gives hidden rows and the entries of constraints.
    pub shows_hidden: bool,
}

impl ScanOptions {
    pub const ROWS: Self = Self { order: Order::Forward, projection: Projection::Rows, shows_hidden: false };
    pub const KEYS: Self = Self { projection: Projection::Keys, ..Self::ROWS };
}

/// A tablet at one timestamp.
#[derive(Clone, Copy)]
pub struct Rows<'a> {
    pub reader: &'a Reader,
    pub tablet: &'a TabletHandle,
    pub at: Hlc,
    pub files: Files,
    row_cache: CacheUse,
    pub(super) hides_rows: bool,
    skips_large: bool,
}

impl<'a> Rows<'a> {
    pub fn with_cache(self, row_cache: CacheUse) -> Self {
        Self { row_cache, ..self }
    }

    /// Lets scans leave out the large rows, which have their own engine.
    pub fn without_large(self) -> Self {
        Self { skips_large: true, ..self }
    }

    /// The same tablet at another timestamp, which the caller's pin must cover.
    pub fn as_of(self, at: Hlc) -> Self {
        Self { at, ..self }
    }

    /// The live row of a key, decrypted.
    pub fn get(&self, key: &[u8]) -> ReadResult<Option<Version>> {
        Ok(self.live(key, self.version(key)?)?)
    }

    /// The version of a key as it is stored. It may be a tombstone, expired or encrypted. None if a range tombstone
    /// hides it.
    #[inline]
    pub fn version(&self, key: &[u8]) -> ReadResult<Option<Version>> {
        let tombstones = self.tombstones();
        let is_cacheable = self.row_cache != CacheUse::Bypass && self.tablet.kind != TableKind::Memory;
        let cached = if is_cacheable { self.reader.cache.get(self.tablet.cached_as, key) } else { None };
        let is_visible = |newest: &Version| sees_newest(self.at, newest.ts);
        let version = match cached {
            Some(newest) if is_visible(&newest) => Some(newest),
            None if self.row_cache == CacheUse::Fill => match self.fetch_newest(key, &tombstones)? {
                Some(newest) if !is_visible(&newest) => self.fetch(key, self.at)?,
                newest => newest,
            },
            Some(_) | None => self.fetch(key, self.at)?,
        };
        Ok(version.filter(|version| !tombstones.hides(key, version.ts, self.at)))
    }

    /// A version decrypted, unless it is a tombstone or has expired.
    #[inline(always)]
    pub fn live(&self, key: &[u8], version: Option<Version>) -> Result<Option<Version>, ApiError> {
        match version {
            Some(version) if !version.is_live(self.at) => Ok(None),
            Some(Version { ts, body: body @ Body::Sealed(_), expires_ms }) => Ok(Some(Version {
                ts,
                body: self.reader.keys.open(self.tablet.table, key, body)?,
                expires_ms,
            })),
            plain => Ok(plain),
        }
    }

    /// The timestamp of the last range tombstone over a key.
    pub fn range_deleted_at(&self, key: &[u8]) -> Option<Hlc> {
        self.tombstones().newest_covering(key, self.at)
    }

    /// [`Self::version`] of the first ones of the rising `keys`, as far as they lie close together in memory.
    pub fn nearby_versions(&self, keys: &[&[u8]]) -> Vec<Option<Version>> {
        debug_assert!(keys.is_sorted(), "a multi-get moves its cursor only forward");
        let tombstones = self.tombstones();
        let newest = keys.iter().zip(self.reader.small_rows().multi_get(self.tablet.table, keys));
        let visible = newest.take_while(|(_, newest)| newest.as_ref().is_none_or(|it| it.ts <= self.at));
        visible.map(|(key, newest)| newest.filter(|it| !tombstones.hides(key, it.ts, self.at))).collect()
    }

    /// Lends `read` a function like [`Self::version`] that is faster for rows that lie close together. Its keys must be
    /// in `range` and must not fall. The timestamps of one key must not rise.
    pub fn in_key_order<T>(
        &self,
        range: &KeyRange,
        read: impl FnOnce(&mut dyn FnMut(&[u8], Hlc) -> ReadResult<Option<Version>>) -> ReadResult<T>,
    ) -> ReadResult<T> {
        assert_eq!(self.files, Files::Read, "this cursor waits for files");
        let tombstones = self.tombstones();
        let mut cursor = Neighbours::new(self.scanned(), self.tablet.table, range).map_err(store_error)?;
        read(&mut |key, at| match cursor.get(key, at).map_err(store_error)? {
            Ok(version) => Ok(version.filter(|version| !tombstones.hides(key, version.ts, at))),
            // A read of memory reuses an iterator, so it is tried first.
            Err(Declined) => (Self { at, files: Files::NotRead, ..*self }.version(key))
                .or_else(|_| self.as_of(at).with_cache(CacheUse::Bypass).version(key)),
        })
    }

    /// The first rows of a range, decrypted. It leaves the range cache to short scans.
    pub fn page(&self, range: KeyRange, options: ScanOptions, limits: &PageLimits) -> ReadResult<Page> {
        self.decrypt(self.stored_page(range, options, limits)?)
    }

    /// The same with values as they are stored.
    pub fn stored_page(
        &self,
        range: KeyRange,
        options: ScanOptions,
        limits: &PageLimits,
    ) -> ReadResult<Page> {
        self.with_scanner(range, options, |scanner| {
            scanner.next_page(limits).map_err(|error| self.unread(error))
        })
    }

    /// All pages of a range. No cursor stays open between two of them.
    pub fn pages(
        self,
        range: KeyRange,
        options: ScanOptions,
        limits: PageLimits,
    ) -> impl Iterator<Item = ReadResult<Page>> {
        let mut rest = Some(range);
        std::iter::from_fn(move || {
            let range = rest.take()?;
            let page = self.page(range.clone(), options, &limits);
            rest = page.as_ref().ok().and_then(|page| options.order.rest(&range, page.next.as_ref()?));
            Some(page)
        })
    }

    /// As [`Self::page`], through the range cache.
    pub fn cached_page(
        &self,
        range: KeyRange,
        options: ScanOptions,
        limits: &PageLimits,
    ) -> ReadResult<Page> {
        self.decrypt(self.short_scan(&self.spec(range, options), |scan| scan.page(limits))?)
    }

    /// The same with rows as they travel to clients. It is not for encrypted tables.
    pub fn written_page(
        &self,
        range: KeyRange,
        options: ScanOptions,
        limits: &PageLimits,
    ) -> ReadResult<Page<RowWriter>> {
        self.short_scan(&self.spec(range, options), |scan| scan.written_page(limits))
    }

    /// Lends `read` a cursor for several pages. They need [`Self::decrypt`].
    pub fn with_scanner<T>(
        &self,
        range: KeyRange,
        options: ScanOptions,
        read: impl FnOnce(&mut Scanner<'_>) -> ReadResult<T>,
    ) -> ReadResult<T> {
        let (spec, tombstones) = (self.spec(range, options), self.tombstones());
        let scanner = Scanner::open(self.scanned(), &tombstones, &spec, self.files);
        read(&mut scanner.map_err(|error| self.unread(error))?)
    }

    pub fn decrypt(&self, mut page: Page) -> ReadResult<Page> {
        self.reader.keys.open_rows(self.tablet.table, &mut page.rows)?;
        Ok(page)
    }

    /// The live keys that a range delete covers in this tablet, up to one more than it expands. A read of memory takes
    /// the versions that it looks at from `work_left`, and leaves a longer scan to a thread that may wait.
    pub fn keys_to_delete(
        &self,
        from: &Bytes,
        to: Option<&Bytes>,
        work_left: &mut usize,
    ) -> ReadResult<Vec<Bytes>> {
        let asked = KeyRange::new(from.clone(), to.cloned()).ok();
        let Some(range) = asked.and_then(|asked| asked.intersect(&self.tablet.range)) else {
            return Ok(Vec::new());
        };
        let work_max = if self.files == Files::Read { usize::MAX } else { *work_left };
        let limits =
            PageLimits { rows_max: DELETE_RANGE_EXPANDED_ROWS_MAX + 1, bytes_max: usize::MAX, work_max };
        let page = self.stored_page(range, ScanOptions::KEYS, &limits)?;
        if self.files == Files::NotRead {
            *work_left =
                work_left.checked_sub(page.work).filter(|_| page.next.is_none()).ok_or(Unread::InFile)?;
        }
        Ok(page.rows.into_iter().map(|row| row.key).collect())
    }

    /// The stored versions of a range above `since`, hidden ones included. `after` is where the last page has ended.
    pub fn changes(
        &self,
        range: KeyRange,
        since: Hlc,
        after: Option<&(Bytes, Hlc)>,
        limits: &ChangesLimits,
    ) -> ReadResult<ChangesPage> {
        assert_eq!(self.files, Files::Read, "this cursor waits for files");
        let spec = ChangesSpec { table: self.tablet.table, range, since, upto: self.at };
        Ok(changes_page(self.scanned(), &self.tombstones(), &spec, after, limits).map_err(store_error)?)
    }

    /// What a transaction must know of a range that it has read, or that it wants to be empty.
    pub fn summary(&self, spec: &SummarySpec<'_>) -> ReadResult<Found> {
        assert_eq!(self.files, Files::Read, "this cursor waits for files");
        Ok(summarize(self.reader.small_rows(), &self.tombstones(), spec).map_err(store_error)?)
    }

    /// Load them before the rows: garbage collection removes a range tombstone after what it hid, never before.
    #[inline]
    fn tombstones(&self) -> Guard<Arc<RangeTombstones>> {
        self.tablet.overlay.tombstones.load()
    }

    /// Reads the newest version from the store, and adds it to the row cache.
    fn fetch_newest(&self, key: &[u8], tombstones: &RangeTombstones) -> ReadResult<Option<Version>> {
        let (tablet, cache) = (self.tablet, &self.reader.cache);
        // A table in memory is as fast as the cache. A batch may name rows of other tablets, before it is refused.
        let may_fill =
            tablet.kind != TableKind::Memory && tablet.may_fill_cache() && tablet.range.contains(key);
        // The fill begins before the read, so that the cache rejects it if a write overtakes the read (d11).
        let fill = may_fill.then(|| cache.begin_fill(tablet.cached_as, key));
        let newest = self.fetch(key, Hlc::MAX)?;
        // A row under a range tombstone is not cached: a garbage pass of a tablet before a merge may still remove it,
        // under another generation.
        if let (Some(fill), Some(newest)) = (fill, &newest)
            && !tombstones.hides(key, newest.ts, Hlc::MAX)
        {
            cache.fill(fill, tablet.cached_as, key, newest);
        }
        Ok(newest)
    }

    fn fetch(&self, key: &[u8], at: Hlc) -> ReadResult<Option<Version>> {
        let (store, table) = (&self.reader.store, self.tablet.table);
        let version = match self.files {
            Files::Read => store.get(table, key, at).map_err(store_error)?,
            Files::NotRead => {
                store.get_in_memory(table, key, at).map_err(|unread| unread.map(store_error))?
            }
        };
        debug_assert!(version.as_ref().is_none_or(|version| version.ts <= at), "a read sees nothing later");
        Ok(version)
    }

    fn short_scan<R>(
        &self,
        spec: &ScanSpec,
        read: impl FnOnce(&ShortScan<'_>) -> Result<Page<R>, StoreError>,
    ) -> ReadResult<Page<R>> {
        let scan =
            ShortScan { store: self.scanned(), tombstones: &self.tombstones(), spec, files: self.files };
        read(&scan).map_err(|error| self.unread(error))
    }

    fn spec(
        &self,
        range: KeyRange,
        ScanOptions { order, projection, shows_hidden }: ScanOptions,
    ) -> ScanSpec {
        let skips_hidden = self.hides_rows && !shows_hidden;
        ScanSpec { table: self.tablet.table, range, at: self.at, order, projection, skips_hidden }
    }

    fn scanned(&self) -> &'a dyn Store {
        if self.skips_large { self.reader.small_rows() } else { &*self.reader.store }
    }

    /// A cursor does not tell a missing block from a failure. The read that may wait meets a real failure again.
    fn unread(&self, error: StoreError) -> Unread<ApiError> {
        match self.files {
            Files::Read => store_error(error).into(),
            Files::NotRead => Unread::InFile,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared_by_tests::open_server;
    use crate::storage::store::tests::{TABLE, apply_all};
    use crate::tablet::tablets::HandleSpec;
    use ebla_kernel::ids::{Epoch, ReplicaId, TabletId};
    use ebla_kernel::op::{Body, Cause, Change};
    use ebla_kernel::range_tombstones::RangeTombstone;

    fn put(key: impl Into<Bytes>, body: Body) -> Change {
        Change::Put { key: key.into(), body, expires_ms: None }
    }

    #[test]
    fn a_range_delete_reads_many_dead_rows_once_and_on_another_thread() {
        let dir = tempfile::tempdir().unwrap();
        let (_opened, node) = open_server(dir.path());
        node.memory.tables().add(TABLE);
        let dead = (0..3_000).map(|row| put(format!("{row:04}"), Body::Tombstone(Cause::Deleted)));
        apply_all(&*node.reader.store, Hlc(1), &Vec::from_iter(dead.chain([put("3000", Body::Counter(1))])));
        let tablet = TabletHandle::new(HandleSpec::blank(TabletId(1), TABLE, ReplicaId(1)));
        let count = |files| {
            let (rows, mut work_left) =
                (node.reader.unchecked(&tablet, Hlc(2), files), limits::FRAME_PAGE_WORK);
            rows.keys_to_delete(&Bytes::new(), None, &mut work_left).ok().map(|keys| keys.len())
        };
        assert_eq!([Files::NotRead, Files::Read, Files::NotRead].map(count), [None, Some(1), Some(1)]);
    }

    #[test]
    fn every_use_of_the_cache_gives_the_same_versions_and_only_own_rows_are_cached() {
        let dir = tempfile::tempdir().unwrap();
        let (_opened, node) = open_server(dir.path());
        let range = KeyRange::new(Bytes::new(), Some("m".into())).unwrap();
        let tombstones =
            [RangeTombstone { range: KeyRange::prefix("b".into()), ts: Hlc(6) }].into_iter().collect();
        let blank = HandleSpec::blank(TabletId(1), TABLE, ReplicaId(1));
        let tablet = TabletHandle::new(HandleSpec { range, tombstones, ..blank });
        tablet.set_serving(Some(Epoch(1)));
        for ts in [2, 4] {
            apply_all(&*node.reader.store, Hlc(ts), &["a", "b", "z"].map(|key| put(key, Body::Counter(1))));
        }
        for cache in [CacheUse::Bypass, CacheUse::Consult, CacheUse::Fill, CacheUse::Consult] {
            let seen = |key: &[u8]| {
                let rows = |at| node.reader.unchecked(&tablet, Hlc(at), Files::Read).with_cache(cache);
                [1, 3, 5, 7].map(|at| rows(at).version(key).ok().unwrap().map_or(0, |version| version.ts.0))
            };
            assert_eq!([b"a", b"b", b"z"].map(|key| seen(key)), [[0, 2, 4, 4], [0, 2, 4, 0], [0, 2, 4, 4]]);
        }
        assert_eq!(
            [b"a", b"b", b"z"].map(|key| node.reader.cache.has(tablet.cached_as, key)),
            [true, false, false]
        );
    }
}
