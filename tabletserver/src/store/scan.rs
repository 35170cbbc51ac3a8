//! Reading the rows of a range at one timestamp, page by page.
//!
//! A row is visible at S when its newest version up to S is a value that has not expired at
//! S and is not covered by a range tombstone at or after it and up to S. A page ends by rows,
//! by bytes *and* by work: a field of tombstones gives an empty page with the key to continue from.
//! A [`Scanner`] holds one snapshot and one cursor for as many pages as its caller wants;
//! [`scan_page`] opens one for a single page. Between pages of different scanners the
//! timestamp keeps the reads equal, so it must be pinned ([`super::gc::ReadPins`]).

use super::limits::VERSIONS_STEPPED_MAX;
use super::page_rows::{KeptRows, LentRows, PageRows, Visible};
use super::value::Head;
use super::{Cursor, Store, StoreError, after_row, malformed_key, split_stored, ts_of, user_key, with_ts};
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::key::{ENTRY_MARK, is_entry, is_hidden, plain_user_key, put_user_key, row_bounds};
use ebla_kernel::op::Body;
use ebla_kernel::range::KeyRange;
use ebla_kernel::range_tombstones::RangeTombstones;

/// In which order a scan gives its rows.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Order {
    /// By rising keys.
    #[default]
    Forward,
    /// By falling keys.
    Reverse,
}

/// The parts of each row that a scan gives.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Projection {
    /// Key, timestamp and body.
    #[default]
    Rows,
    /// Key and timestamp.
    Keys,
    /// Only how many there are.
    Count,
}

/// Where a page ends. Each is reached, not passed, but for the last row's bytes; a page
/// looks at one row at least.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PageLimits {
    /// Visible rows.
    pub rows_max: usize,
    /// Bytes of keys and values that were read for the page.
    pub bytes_max: usize,
    /// Stored versions looked at.
    pub work_max: usize,
}

/// The range and the limits to read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ScanSpec {
    /// The table.
    pub table: TableId,
    /// The rows.
    pub range: KeyRange,
    /// The timestamp of the read.
    pub at: Hlc,
    /// The order of the rows.
    pub order: Order,
    /// What of each row to give.
    pub projection: Projection,
    /// Whether to leave out [hidden rows](is_hidden) and [entries](is_entry).
    pub skips_hidden: bool,
}

impl ScanSpec {
    /// The rest to read when a page has ended with `next`; none when nothing is left.
    #[must_use]
    pub fn resume(&self, next: &Bytes) -> Option<Self> {
        let range = match self.order {
            Order::Forward => KeyRange::new(next.clone(), self.range.end().cloned()),
            Order::Reverse => KeyRange::new(self.range.start().clone(), Some(next.clone())),
        };
        range.ok().map(|range| Self { range, ..self.clone() })
    }
}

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

/// Reads one page of `spec`.
///
/// # Errors
/// `Corrupt` or `Engine`.
pub fn scan_page(
    store: &dyn Store,
    tombstones: &RangeTombstones,
    spec: &ScanSpec,
    limits: &PageLimits,
) -> Result<Page, StoreError> {
    Scanner::open(store, tombstones, spec)?.next_page(limits)
}

/// A scan under way on one snapshot.
pub struct Scanner<'a> {
    cursor: Box<dyn Cursor + 'a>,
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
    ) -> Result<Self, StoreError> {
        Ok(Self::begin(store.cursor(spec.table, &spec.range)?, tombstones, spec))
    }

    /// Begins to read `spec` with a cursor over its range.
    pub(crate) fn begin(
        mut cursor: Box<dyn Cursor + 'a>,
        tombstones: &'a RangeTombstones,
        spec: &ScanSpec,
    ) -> Self {
        match spec.order {
            Order::Forward => cursor.seek_first(),
            Order::Reverse => cursor.seek_last(),
        }
        Self { cursor, view: View::new(tombstones, spec), order: spec.order, table: spec.table }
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
        let (mut stored, mut unescaped) = (Vec::new(), Vec::new());
        loop {
            let Some(here) = self.cursor.stored_key()? else { return Ok(page) };
            if page.is_full(limits) {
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
                Order::Forward => self.take_forward(&row, &mut page)?,
                Order::Reverse => self.take_reverse(&row, &mut page)?,
            };
            page.count_row(found, key);
        }
    }

    /// A table may have more entries than rows.
    #[cold]
    fn skip_entries(&mut self) {
        let (first, end) = row_bounds(self.table, &KeyRange::prefix(Bytes::from_static(ENTRY_MARK)));
        match self.order {
            Order::Forward => self.cursor.seek(&end),
            Order::Reverse => self.cursor.seek_back(&first),
        }
    }

    /// Reads the row whose newest version is here and goes to the next row.
    fn take_forward<R: PageRows>(&mut self, row: &At<'_>, page: &mut Page<R>) -> Result<Found, StoreError> {
        let (mut steps, mut found, mut here) = (0, None, Some(row.ts));
        while let Some(ts) = here {
            page.work += 1;
            let passes = found.is_some() || ts > self.view.at;
            if passes && steps >= VERSIONS_STEPPED_MAX {
                steps = 0;
                match found {
                    None => self.cursor.seek(&with_ts(row.prefix, self.view.at)),
                    Some(_) => self.cursor.seek(&after_row(row.prefix)),
                }
            } else {
                if !passes {
                    found = Some(self.look(row, ts, page)?);
                }
                steps += 1;
                self.cursor.step();
            }
            here = ts_of(&*self.cursor, row.prefix)?;
        }
        Ok(found.unwrap_or(Found::Nothing))
    }

    /// Reads the row whose oldest version is here and goes to the row before it.
    fn take_reverse<R: PageRows>(&mut self, row: &At<'_>, page: &mut Page<R>) -> Result<Found, StoreError> {
        let (mut steps, mut newest, mut here) = (0, Found::Nothing, Some(row.ts));
        while let Some(ts) = here {
            page.work += 1;
            if ts > self.view.at {
                self.cursor.seek_back(row.prefix);
                break;
            }
            if steps == VERSIONS_STEPPED_MAX {
                self.cursor.seek(&with_ts(row.prefix, self.view.at));
                if let Some(ts) = ts_of(&*self.cursor, row.prefix)? {
                    self.forget(newest, page);
                    newest = self.look(row, ts, page)?;
                }
                self.cursor.seek_back(row.prefix);
                break;
            }
            self.forget(newest, page);
            newest = self.look(row, ts, page)?;
            steps += 1;
            self.cursor.step_back();
            here = ts_of(&*self.cursor, row.prefix)?;
        }
        Ok(newest)
    }

    /// Adds the version here, written at `ts`, if the scan sees it.
    #[inline(always)]
    fn look<R: PageRows>(&self, row: &At<'_>, ts: Hlc, page: &mut Page<R>) -> Result<Found, StoreError> {
        let version = Stored { key: row.key, ts, value: self.cursor.stored_value() };
        self.view.look(version, Some(&*self.cursor), page)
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

/// A version of a row.
#[derive(Clone, Copy)]
pub(super) struct Stored<'a> {
    /// The user's key; empty if nobody needs it.
    pub(super) key: &'a [u8],
    pub(super) ts: Hlc,
    /// The stored value.
    pub(super) value: &'a [u8],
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
        let body = (self.projection == Projection::Rows).then(|| &value[head.body_at..]);
        page.bytes += body.map_or(0, <[u8]>::len);
        if self.tombstones.hides(key, ts, self.at) {
            return Ok(Found::Hidden);
        }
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
    /// A range tombstone hides it.
    Hidden,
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
            Found::Hidden => {
                self.bytes += key.len();
                self.tombstones += 1;
            }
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
