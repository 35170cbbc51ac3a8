//! Reading the rows of a range at one timestamp, page by page.
//!
//! A row is visible at S when its newest version up to S is a value that has not expired at
//! S and is not covered by a range tombstone at or after it and up to S. A page ends by rows,
//! by bytes *and* by work: a field of tombstones gives an empty page with the key to continue from.
//! A [`Scanner`] keeps its cursor for as many pages as its caller wants.
//! It skips long runs of dead rows (`dead/`), and may then continue on a newer snapshot. The timestamp keeps
//! the reads equal, so it must be pinned ([`super::pins::ReadPins`]).

pub use super::scan_spec::{Order, PageLimits, Projection, ScanSpec};

use super::dead::survey::{Skipped, Survey};
use super::dead::walk::Walk;
use super::limits::VERSIONS_STEPPED_MAX;
use super::page_rows::{KeptRows, LentRows, PageRows, Visible};
use super::scan_spec::{Files, Stored};
use super::value::Head;
use super::{Cursor, Store, StoreError, after_row, malformed_key, split_stored, ts_of, user_key, with_ts};
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::key::{ENTRY_MARK, is_entry, is_hidden, plain_user_key, put_user_key, row_bounds};
use ebla_kernel::op::Body;
use ebla_kernel::range::KeyRange;
use ebla_kernel::range_tombstones::RangeTombstones;

/// A visible row.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Row {
    /// Its key.
    pub key: Bytes,
    /// When its visible version was written.
    pub ts: Hlc,
    /// What that says; none when only keys were asked for.
    pub body: Option<Body>,
    /// When the row expires, milliseconds since 1970.
    pub expires_ms: Option<u64>,
}

/// Some of the rows of a scan.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Page<R = Vec<Row>> {
    /// The rows, in the scan's order; none when only the count was asked for.
    pub rows: R,
    /// How many visible rows the page has.
    pub count: u64,
    /// Where to continue: the first key not looked at in a forward scan, the least key looked
    /// at (an exclusive upper end) in a reverse one. None: the range is finished.
    pub next: Option<Bytes>,
    /// Stored versions looked at.
    pub work: usize,
    /// Bytes of keys and values that were read.
    pub bytes: usize,
    /// Rows that were passed: deleted, expired, or younger than the read.
    pub tombstones: u64,
}

/// A scan under way.
pub struct Scanner<'a> {
    walk: Walk<'a>,
    view: View<'a>,
    order: Order,
    table: TableId,
}

impl<'a> Scanner<'a> {
    /// Begins to read `spec` on a snapshot of now.
    ///
    /// # Errors
    /// `Engine`.
    pub fn open(
        store: &'a dyn Store,
        tombstones: &'a RangeTombstones,
        spec: &ScanSpec,
        files: Files,
    ) -> Result<Self, StoreError> {
        Self::of_part(store, tombstones, (spec, spec.range.clone()), files)
    }

    /// The same for a part of its range.
    pub(super) fn of_part(
        store: &'a dyn Store,
        tombstones: &'a RangeTombstones,
        (spec, part): (&ScanSpec, KeyRange),
        files: Files,
    ) -> Result<Self, StoreError> {
        let ScanSpec { table, at, order, .. } = *spec;
        let walk = Walk::open(Survey { store, tombstones, table, at, order, files }, part)?;
        Ok(Self { walk, view: View::new(tombstones, spec), order, table })
    }

    /// Begins to read `spec` with a cursor over its range. It steps over all dead rows.
    pub(crate) fn begin(
        cursor: Box<dyn Cursor + 'a>,
        tombstones: &'a RangeTombstones,
        spec: &ScanSpec,
    ) -> Self {
        let walk = Walk::plain(cursor, spec.order);
        Self { walk, view: View::new(tombstones, spec), order: spec.order, table: spec.table }
    }

    /// The next rows, up to `limits`.
    ///
    /// # Errors
    /// `Corrupt` or `Engine`; the scanner is then useless.
    pub fn next_page(&mut self, limits: &PageLimits) -> Result<Page, StoreError> {
        Ok(self.read_page(limits, Page::empty(KeptRows::default()))?.map(|kept| kept.rows))
    }

    /// The same, with the rows added to `lent`. Sealed values are left out.
    ///
    /// # Errors
    /// As [`Self::next_page`].
    pub fn lend_page(&mut self, limits: &PageLimits, lent: &mut LentRows) -> Result<Page<()>, StoreError> {
        Ok(self.read_page(limits, Page::empty(lent))?.map(|_| ()))
    }

    /// Adds the next rows to `page`, up to `limits`.
    pub(super) fn read_page<R: PageRows>(
        &mut self,
        limits: &PageLimits,
        mut page: Page<R>,
    ) -> Result<Page<R>, StoreError> {
        let needs_keys = self.view.projection != Projection::Count
            || !self.view.tombstones.is_empty()
            || self.view.skips_hidden;
        let (mut stored, mut unescaped) = (Vec::<u8>::new(), Vec::new());
        // It changes only after a whole row, so that `stored` tells a reverse scan where to continue.
        let mut is_full = page.is_full(limits);
        loop {
            let here = match self.walk.cursor.stored_key() {
                Ok(Some(here)) if is_full || !self.walk.is_skip_due() => here,
                Ok(None) if !self.walk.is_confined() => return Ok(page),
                Ok(_) | Err(_) => {
                    let mut skipped = Skipped::default();
                    let here = self.walk.skip(&stored, page.left_of(limits).work_max, &mut skipped)?;
                    page.work += skipped.work;
                    page.tombstones += skipped.rows;
                    let Some(here) = here else { return Ok(Page { next: skipped.next, ..page }) };
                    here
                }
            };
            if is_full {
                page.next = Some(match self.order {
                    Order::Forward => user_key(here)?,
                    Order::Reverse => user_key(&stored)?,
                });
                return Ok(page);
            }
            stored.clear();
            stored.extend_from_slice(here);
            let (prefix, ts) = split_stored(&stored)?;
            let key = if !needs_keys {
                &[]
            } else if let Some(key) = plain_user_key(prefix) {
                key
            } else {
                unescaped.clear();
                put_user_key(&stored, &mut unescaped).map_err(|_| malformed_key(&stored))?;
                &unescaped[..]
            };
            if self.view.skips_hidden && is_entry(key) {
                self.skip_entries();
                continue;
            }
            let row = At { prefix, key, ts };
            let found = match self.order {
                Order::Forward => self.take_forward(&row, &mut page),
                Order::Reverse => self.take_reverse(&row, &mut page),
            };
            match found {
                Ok(found) => {
                    page.count_row(found, key);
                    self.walk.note_row(found == Found::Row);
                    is_full = page.is_full(limits);
                }
                Err(error) => self.walk.repeat_row(&stored, error)?,
            }
        }
    }

    /// A table may have more entries than rows.
    #[cold]
    fn skip_entries(&mut self) {
        let entries = KeyRange::prefix(Bytes::from_static(ENTRY_MARK));
        let (first, end) = row_bounds(self.table, &entries);
        self.walk.note_passed(&entries, self.order);
        match self.order {
            Order::Forward => self.walk.cursor.seek(&end),
            Order::Reverse => self.walk.cursor.seek_back(&first),
        }
    }

    /// Reads the row whose newest version is here and goes to the next row. If it fails with a stall, it has added no row.
    fn take_forward<R: PageRows>(&mut self, row: &At<'_>, page: &mut Page<R>) -> Result<Found, StoreError> {
        let (mut steps, mut found, mut here) = (0, None, Some(row.ts));
        while let Some(ts) = here {
            page.work += 1;
            let passes = found.is_some() || ts > self.view.at;
            if passes && steps >= VERSIONS_STEPPED_MAX {
                steps = 0;
                match found {
                    None => self.walk.cursor.seek(&with_ts(row.prefix, self.view.at)),
                    Some(_) => self.walk.cursor.seek(&after_row(row.prefix)),
                }
            } else {
                if !passes {
                    found = Some(self.look(row, ts, page)?);
                }
                steps += 1;
                self.walk.cursor.step();
            }
            here = match ts_of(&*self.walk.cursor, row.prefix) {
                Err(error) if found.is_some() && error.is_stall() => None,
                here => here?,
            };
        }
        Ok(found.unwrap_or(Found::Nothing))
    }

    /// The same from the oldest version of a row to the row before it.
    fn take_reverse<R: PageRows>(&mut self, row: &At<'_>, page: &mut Page<R>) -> Result<Found, StoreError> {
        let (mut steps, mut newest, mut here) = (0, Found::Nothing, Some(row.ts));
        while let Some(ts) = here {
            page.work += 1;
            if ts > self.view.at {
                self.walk.cursor.seek_back(row.prefix);
                break;
            }
            if steps == VERSIONS_STEPPED_MAX {
                self.walk.cursor.seek(&with_ts(row.prefix, self.view.at));
                if let Some(ts) =
                    ts_of(&*self.walk.cursor, row.prefix).inspect_err(|_| self.forget(newest, page))?
                {
                    self.forget(newest, page);
                    newest = self.look(row, ts, page)?;
                }
                self.walk.cursor.seek_back(row.prefix);
                break;
            }
            self.forget(newest, page);
            newest = self.look(row, ts, page)?;
            steps += 1;
            self.walk.cursor.step_back();
            here = ts_of(&*self.walk.cursor, row.prefix).inspect_err(|_| self.forget(newest, page))?;
        }
        Ok(newest)
    }

    /// Adds the version here, written at `ts`, if the scan sees it.
    #[inline(always)]
    fn look<R: PageRows>(&self, row: &At<'_>, ts: Hlc, page: &mut Page<R>) -> Result<Found, StoreError> {
        let version = Stored { key: row.key, ts, value: self.walk.cursor.stored_value() };
        self.view.look(version, Some(&*self.walk.cursor), page)
    }

    /// Removes what an older version of a row has added.
    fn forget<R: PageRows>(&self, older: Found, page: &mut Page<R>) {
        if older == Found::Row && self.view.projection != Projection::Count {
            page.rows.remove_last();
        }
    }
}

/// Decides what a scan gives of the newest version of a row up to its timestamp.
pub(super) struct View<'a> {
    tombstones: &'a RangeTombstones,
    at: Hlc,
    projection: Projection,
    skips_hidden: bool,
}

impl<'a> View<'a> {
    pub(super) fn new(tombstones: &'a RangeTombstones, spec: &ScanSpec) -> Self {
        Self { tombstones, at: spec.at, projection: spec.projection, skips_hidden: spec.skips_hidden }
    }

    /// Adds `version` if it is a value that has not expired and that no range tombstone hides. `cursor` is at
    /// that version, if it is from one.
    #[inline(always)]
    pub(super) fn look<R: PageRows>(
        &self,
        version: Stored<'_>,
        cursor: Option<&dyn Cursor>,
        page: &mut Page<R>,
    ) -> Result<Found, StoreError> {
        let Stored { key, ts, value } = version;
        let head = Head::read(value)?;
        if !head.is_live(self.at) || self.skips_hidden && (is_hidden(key) || is_entry(key)) {
            return Ok(Found::Nothing);
        }
        if self.tombstones.hides(key, ts, self.at) {
            return Ok(Found::Nothing);
        }
        let body = (self.projection == Projection::Rows).then(|| &value[head.body_at..]);
        page.bytes += body.map_or(0, <[u8]>::len);
        if self.projection != Projection::Count {
            page.rows.add(&Visible { cursor, key, ts, head, body })?;
        }
        Ok(Found::Row)
    }
}

/// The row that a scan is at.
struct At<'a> {
    /// What all of its stored keys begin with.
    prefix: &'a [u8],
    /// The user's key; empty if nobody needs it.
    key: &'a [u8],
    /// When the version was written at which the scan came to it.
    ts: Hlc,
}

/// What a scan finds of a row.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Found {
    /// It is deleted, expired, skipped, or younger than the read.
    Nothing,
    /// It is there.
    Row,
}

impl<R> Page<R> {
    /// A page that has looked at nothing yet.
    pub(super) fn empty(rows: R) -> Self {
        Self { rows, count: 0, next: None, work: 0, bytes: 0, tombstones: 0 }
    }

    /// Counts what the scan found of the row `key`.
    pub(super) fn count_row(&mut self, found: Found, key: &[u8]) {
        match found {
            Found::Nothing => self.tombstones += 1,
            Found::Row => {
                self.bytes += key.len();
                self.count += 1;
            }
        }
    }

    /// What of `limits` the page has not used.
    pub(super) fn left_of(&self, limits: &PageLimits) -> PageLimits {
        PageLimits {
            rows_max: limits.rows_max.saturating_sub(usize::try_from(self.count).unwrap_or(usize::MAX)),
            bytes_max: limits.bytes_max.saturating_sub(self.bytes),
            work_max: limits.work_max.saturating_sub(self.work),
        }
    }

    /// The page with what `change` makes of its rows.
    pub fn map<S>(self, change: impl FnOnce(R) -> S) -> Page<S> {
        let (rows, Page { rows: (), count, next, work, bytes, tombstones }) = self.split();
        Page { rows: change(rows), count, next, work, bytes, tombstones }
    }

    /// The rows, and the page without them.
    pub fn split(self) -> (R, Page<()>) {
        let Self { rows, count, next, work, bytes, tombstones } = self;
        (rows, Page { rows: (), count, next, work, bytes, tombstones })
    }

    pub(super) fn is_full(&self, limits: &PageLimits) -> bool {
        let left = self.left_of(limits);
        self.work > 0 && (left.rows_max == 0 || left.bytes_max == 0 || left.work_max == 0)
    }
}
