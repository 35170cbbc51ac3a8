//! What is left of a scan. It makes the next read and takes its page, and does no I/O.

use crate::bug::{Bug, is_seeded};
use crate::cell::Row;
use crate::cells::Cells;
use crate::filter::Filter;
use crate::key::{HeadKey, stored_range};
use crate::limits::{SHORT_SCAN_ROWS, SPANS_MAX};
use crate::page::{Page, ReadStats};
use crate::request::{Progress, Read};
use bytes::Bytes;
use ebla_client::Hlc;
use ebla_kernel::key::successor;
use ebla_kernel::range::KeyRange;
use std::collections::VecDeque;

/// The rows that a scan reads. It starts with none: add keys, ranges or prefixes, in any order and overlapping.
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct ReadRows {
    ranges: Vec<KeyRange>,
    pub(super) filter: Filter,
    limit: Option<u64>,
    is_reversed: bool,
    pub(super) at: Option<Hlc>,
}

impl ReadRows {
    /// All rows.
    pub fn all() -> Self {
        Self::default().range("", None)
    }

    /// Adds one row.
    pub fn key(self, key: impl Into<Bytes>) -> Self {
        let key = key.into();
        let end = successor(&key);
        self.range(key, Some(end))
    }

    /// Adds the rows from `from` up to but excluding `to`.
    pub fn range(mut self, from: impl Into<Bytes>, to: Option<Bytes>) -> Self {
        self.ranges.extend(KeyRange::new(from.into(), to).ok());
        self
    }

    /// Adds the rows whose key begins with `prefix`.
    pub fn prefix(mut self, prefix: impl Into<Bytes>) -> Self {
        self.ranges.push(KeyRange::prefix(prefix.into()));
        self
    }

    /// Filters the cells. Rows without a cell are left out.
    pub fn filter(self, filter: Filter) -> Self {
        Self { filter, ..self }
    }

    /// Ends after so many rows.
    pub fn limit(self, rows: u64) -> Self {
        Self { limit: Some(rows), ..self }
    }

    /// Gives rows by falling keys. The order of their cells stays.
    pub fn reversed(self) -> Self {
        Self { is_reversed: true, ..self }
    }

    /// Reads the table as it was at a timestamp of the cluster.
    pub fn at(self, at: Hlc) -> Self {
        Self { at: Some(at), ..self }
    }
}

/// What a scan gives. A long row comes in several pieces, so that memory does not grow with it.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Piece {
    /// Cells of a row, and whether they are its last ones. Then they may be none.
    Cells(Row, bool),
    /// The pieces of the unfinished row are void, and the row comes again.
    Reset,
    /// All rows up to this one were read. The filter has dropped it.
    Scanned(Bytes),
}

pub(crate) struct Cursor {
    /// Stored keys, in the order of the scan.
    spans: VecDeque<KeyRange>,
    is_reversed: bool,
    filter: Filter,
    seed: u64,
    rows_left: u64,
    within: Option<Progress>,
    /// The unfinished row, if it has had a piece.
    open_row: Option<Bytes>,
    /// The key by which the last leader has named the next one.
    pub elsewhere: Option<Bytes>,
    pub stats: ReadStats,
}

impl Cursor {
    pub(crate) fn new(read: ReadRows, seed: u64) -> Self {
        let ReadRows { mut ranges, filter, limit, is_reversed, at: _ } = read;
        ranges.sort_by(|a, b| a.start().cmp(b.start()));
        ranges.dedup_by(|later, earlier| earlier.joined(later).map(|joined| *earlier = joined).is_some());
        if is_reversed {
            ranges.reverse();
        }
        let (spans, rows_left) = (ranges.iter().map(stored_range).collect(), limit.unwrap_or(u64::MAX));
        let (within, open_row, elsewhere, stats) = Default::default();
        Self { spans, is_reversed, filter, seed, rows_left, within, open_row, elsewhere, stats }
    }

    /// The span that is read next; none at the end.
    pub(crate) fn span(&self) -> Option<&KeyRange> {
        self.spans.front().filter(|_| self.rows_left > 0)
    }

    /// Whether it reads one row. Such a read needs no timestamp, unless it takes several pages.
    pub(crate) fn is_one_row(&self) -> bool {
        self.spans.len() == 1 && !self.spans.iter().any(is_range)
    }

    /// The least range that has all remaining spans.
    pub(super) fn bounds(&self) -> Option<KeyRange> {
        let (first, last) = self.spans.front().zip(self.spans.back())?;
        let (lowest, highest) = if self.is_reversed { (last, first) } else { (first, last) };
        KeyRange::new(lowest.start().clone(), highest.end().cloned()).ok()
    }

    /// Whether its limit will probably end it in its first tablet.
    pub(super) fn is_short(&self) -> bool {
        self.spans.len() == 1 && self.rows_left <= SHORT_SCAN_ROWS
    }

    /// Whether a page reaches its limit.
    pub(super) fn ends_with(&self, page: &Page) -> bool {
        page.stats.rows_returned >= self.rows_left
    }

    /// Whether the next read begins at the end of its span.
    pub(crate) fn begins_at_end(&self) -> bool {
        self.is_reversed && self.span().is_some_and(is_range)
    }

    /// The next read, for the tablet of `key`.
    pub(crate) fn read(&self, key: Bytes) -> Read {
        let Self { is_reversed, seed, rows_left: rows_max, .. } = *self;
        let spans = self.spans.iter().take(SPANS_MAX).cloned().collect();
        Read {
            key,
            spans,
            is_reversed,
            filter: self.filter.clone(),
            seed,
            rows_max,
            within: self.within.clone(),
        }
    }

    /// Takes the page that answers [`Self::read`].
    pub(crate) fn take(&mut self, Page { rows, stats, next }: Page, pieces: &mut VecDeque<Piece>) {
        self.spans.drain(..next.spans_done.min(self.spans.len()));
        if let (Some(rest), Some(span)) = (next.rest, self.spans.front_mut()) {
            *span = rest;
        }
        let is_unfinished = |key: &Bytes| {
            next.within.is_some() && next.scanned.as_ref().is_none_or(|last| self.is_behind(key, last))
        };
        let unfinished = rows
            .last()
            .map(|row| &row.key)
            .or(self.open_row.as_ref())
            .filter(|key| is_unfinished(key))
            .cloned();
        // The rest of the open row may have had no cell.
        let ended = self.open_row.take().filter(|key| rows.first().is_none_or(|row| row.key != key));
        let ended = ended
            .filter(|key| Some(key) != unfinished.as_ref())
            .map(|key| Row { key, cells: Cells::default() });
        let last_given = rows.last().or(ended.as_ref()).map(|row| row.key.clone());
        for row in ended.into_iter().chain(rows) {
            let is_last = Some(&row.key) != unfinished.as_ref();
            pieces.push_back(Piece::Cells(row, is_last));
        }
        let scanned = next.scanned.filter(|key| unfinished.is_none() && Some(key) != last_given.as_ref());
        pieces.extend(scanned.map(Piece::Scanned));
        (self.within, self.open_row, self.elsewhere) = (next.within, unfinished, next.elsewhere);
        self.rows_left = self.rows_left.saturating_sub(stats.rows_returned);
        self.stats += stats;
    }

    /// Begins the unfinished row again, because the scan continues at another timestamp.
    pub(crate) fn restart_row(&mut self, pieces: &mut VecDeque<Piece>) {
        if is_seeded(Bug::HeadReadEarlier) {
            return;
        }
        self.within = None;
        pieces.extend(self.open_row.take().map(|_| Piece::Reset));
    }

    /// Whether the scan comes to `key` after `other`.
    fn is_behind(&self, key: &Bytes, other: &Bytes) -> bool {
        if self.is_reversed { key < other } else { key > other }
    }
}

/// Whether a span is more than one row.
fn is_range(span: &KeyRange) -> bool {
    HeadKey::within(span.start()).is_none_or(|(head, _)| head.group() != *span)
}
