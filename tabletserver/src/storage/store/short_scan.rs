//! A single page of a scan. It reads from the range cache, and fills that with the rows that it lacks.
//!
//! The cache has the newest version of each row. The page goes on with a cursor of the store from the first segment
//! that has a version above the scan's timestamp, or from a long run of dead rows. Reverse scans, and those that want
//! no values, use a cursor alone.

pub use super::scan_spec::Files;

use super::limits::DEAD_ROWS_STEPPED_MAX;
use super::page_rows::{KeptRows, PageRows};
use super::range_cache::{RangeCache, Segment};
use super::scan::{Order, Page, PageLimits, Projection, ScanSpec, Scanner, View};
use super::{Store, StoreError};
use bytes::Bytes;
use ebla_kernel::range::KeyRange;
use ebla_kernel::range_tombstones::RangeTombstones;
use ebla_proto::page::RowWriter;

/// A scan that ends with one page.
pub struct ShortScan<'a> {
    /// The rows.
    pub store: &'a dyn Store,
    /// Their range tombstones.
    pub tombstones: &'a RangeTombstones,
    /// What to read. Every version up to its timestamp is in the store.
    pub spec: &'a ScanSpec,
    /// Whether the caller may wait.
    pub files: Files,
}

impl ShortScan<'_> {
    /// The first rows, up to `limits`.
    ///
    /// # Errors
    /// `Corrupt` or `Engine`.
    pub fn page(&self, limits: &PageLimits) -> Result<Page, StoreError> {
        Ok(self.read(limits, KeptRows::default())?.map(|kept| kept.rows))
    }

    /// The same with rows as they travel to clients. Sealed values are left out.
    ///
    /// # Errors
    /// As [`Self::page`].
    pub fn written_page(&self, limits: &PageLimits) -> Result<Page<RowWriter>, StoreError> {
        self.read(limits, RowWriter::new(limits.rows_max))
    }

    fn read<R: PageRows>(&self, limits: &PageLimits, rows: R) -> Result<Page<R>, StoreError> {
        let mut page = Page::empty(rows);
        let is_cached = self.spec.order == Order::Forward && self.spec.projection == Projection::Rows;
        let rest = match self.store.range_cache(self.spec.table).filter(|_| is_cached) {
            Some(cache) => self.read_cached(cache, limits, &mut page)?,
            None => Some(self.spec.range.clone()),
        };
        let Some(rest) = rest else { return Ok(page) };
        Scanner::of_part(self.store, self.tombstones, (self.spec, rest), self.files)?.read_page(limits, page)
    }

    /// Adds the rows of segments to `page`. Gives the range that a cursor has to read for it, if any.
    fn read_cached<R: PageRows>(
        &self,
        cache: &RangeCache,
        limits: &PageLimits,
        page: &mut Page<R>,
    ) -> Result<Option<KeyRange>, StoreError> {
        let mut rest = self.spec.range.clone();
        // Where the segments without a live row began, and the page's work and tombstones there.
        let mut dead: Option<(KeyRange, usize, u64)> = None;
        while !page.is_full(limits) {
            let open = |gap: &KeyRange| self.store.stalling_cursor(self.spec.table, gap, self.files);
            let found = match cache.read(self.spec.table, &rest, &page.left_of(limits), open) {
                Err(error) if error.is_stall() => return Ok(Some(rest)),
                found => found?,
            };
            for segment in &found.segments {
                if segment.newest_ts() > self.spec.at {
                    return Ok(Some(rest));
                }
                let (count, work, tombstones) = (page.count, page.work, page.tombstones);
                page.next = self.add_rows(segment, &rest, limits, page)?;
                let Some(beyond) = segment.beyond(&rest).filter(|_| page.next.is_none()) else {
                    page.work += found.work;
                    return Ok(None);
                };
                let start = dead.take().unwrap_or((rest, work, tombstones));
                (rest, dead) = (beyond, (page.count == count).then_some(start));
                if let Some((range, work, tombstones)) =
                    dead.take_if(|(_, _, before)| page.tombstones - *before >= DEAD_ROWS_STEPPED_MAX)
                {
                    (page.work, page.tombstones) = (work, tombstones);
                    return Ok(Some(range));
                }
            }
            // The cursor's work counts after the rows. Otherwise it could fill a page that has no row yet.
            page.work += found.work;
        }
        page.next = Some(rest.start().clone());
        Ok(None)
    }

    /// Adds the rows that `segment` has of `range`. Gives the first of them for which the page has no space.
    fn add_rows<R: PageRows>(
        &self,
        segment: &Segment,
        range: &KeyRange,
        limits: &PageLimits,
        page: &mut Page<R>,
    ) -> Result<Option<Bytes>, StoreError> {
        let view = View::new(self.tombstones, self.spec);
        for version in segment.versions_in(range) {
            if page.is_full(limits) {
                return Ok(Some(Bytes::copy_from_slice(version.key)));
            }
            page.work += 1;
            let found = view.look(version, None, page)?;
            page.count_row(found, version.key);
        }
        Ok(None)
    }
}
