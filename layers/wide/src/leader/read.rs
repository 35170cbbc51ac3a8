//! Reads: a page of rows, one row, and the size of a tablet.

use super::ahead::{Found, range_from};
use super::live::Live;
use super::sieve::Sieve;
use super::walk::Walker;
use super::{Table, packed};
use crate::bug::{Bug, is_seeded};
use crate::codec::encode;
use crate::filter::Filter;
use crate::head::{Head, damaged};
use crate::key::{HeadKey, row_from, rows_in};
use crate::limits::{CHUNK_ROWS_MAX, CHUNK_ROWS_MIN, SPANS_MAX};
use crate::page::{LONG_ROW, PageWriter};
use crate::request::{Next, Progress, Read, Tablet};
use bytes::Bytes;
use ebla_kernel::access::{Action, Keys};
use ebla_kernel::edit::{Order, RowEdit, Rows, Stop};
use ebla_kernel::range::KeyRange;
use std::sync::{Arc, OnceLock};

pub(super) struct ReadEdit {
    table: Arc<Table>,
    read: Read,
    sieve: Sieve,
    /// The spans as rows. Only a check of rights needs them.
    rows: OnceLock<Vec<KeyRange>>,
}

impl ReadEdit {
    pub(super) fn new(table: Arc<Table>, read: Read) -> Result<Self, Stop> {
        let sieve = Sieve::compile(&read.filter, &table.families)?;
        let is_sound = (1..=SPANS_MAX).contains(&read.spans.len())
            && read.spans.iter().all(KeyRange::is_sound)
            && read.within.as_ref().is_none_or(|progress| sieve.fits(progress));
        if !is_sound {
            return Err(Stop::bad_request("the position of the read is malformed: correct the client"));
        }
        Ok(Self { table, read, sieve, rows: OnceLock::new() })
    }
}

impl RowEdit for ReadEdit {
    fn key(&self) -> &Bytes {
        &self.read.key
    }

    fn is_read(&self) -> bool {
        true
    }

    fn needs(&self) -> Vec<(Action, Keys<'_>)> {
        let rows = self.rows.get_or_init(|| self.read.spans.iter().filter_map(rows_in).collect());
        rows.iter()
            .map(|rows| (Action::Read, rows.only_key().map_or(Keys::Range(rows), |key| Keys::One(key))))
            .collect()
    }

    fn run(&self, rows: &mut Rows<'_>) -> Result<Bytes, Stop> {
        let mut walker = Walker::new(&self.table, &self.sieve, rows, self.read.seed);
        walker.page = Some(PageWriter::default());
        let next = Next { within: self.read.within.clone(), ..Next::default() };
        let mut reader = Reader { edit: self, walker, next, rows_left: self.read.rows_max };
        for span in &self.read.spans {
            reader.next.rest = reader.read_span(rows, span)?;
            if reader.next.rest.is_some() {
                break;
            }
            (reader.next.spans_done, reader.next.within) = (reader.next.spans_done + 1, None);
            if reader.is_full() {
                break;
            }
        }
        Ok(reader.walker.page.unwrap_or_default().finish(&reader.next))
    }
}

struct Reader<'a> {
    edit: &'a ReadEdit,
    walker: Walker<'a>,
    next: Next,
    rows_left: u64,
}

impl Reader<'_> {
    fn is_full(&mut self) -> bool {
        self.rows_left == 0 || self.walker.is_full()
    }

    /// Reads a span as far as the tablet and the page go. Gives the rest.
    fn read_span(&mut self, rows: &mut Rows<'_>, span: &KeyRange) -> Result<Option<KeyRange>, Stop> {
        let (tablet, is_reversed) = (rows.scope().tablet, self.edit.read.is_reversed);
        let ends_above = tablet.ends_below(span) || tablet.end().is_some_and(|end| span.contains(end));
        let begins_here = if is_reversed { !ends_above } else { tablet.contains(span.start()) };
        let Some(here) = span.intersect(tablet).filter(|_| begins_here) else {
            self.next.elsewhere = tablet.end().filter(|_| is_reversed && ends_above).cloned();
            return Ok(Some(span.clone()));
        };
        let only_row = HeadKey::within(span.start()).filter(|(head, _)| head.group() == *span);
        if let Some((head, row)) = only_row {
            let Some(value) = rows.get(&head.0)? else { return Ok(None) };
            return Ok((!self.read_row(rows, (&head, &row, &value))?).then(|| span.clone()));
        }
        Ok(if is_reversed {
            let end = self.read_backward(rows, &here)?.unwrap_or_else(|| here.start().clone());
            KeyRange::new(span.start().clone(), Some(end)).ok()
        } else {
            self.read_forward(rows, &here)?
                .or_else(|| here.end().cloned())
                .and_then(|from| range_from(span, from))
        })
    }

    /// Gives the key to continue from, unless it has come to the end.
    fn read_forward(&mut self, rows: &mut Rows<'_>, range: &KeyRange) -> Result<Option<Bytes>, Stop> {
        let mut from = range.start().clone();
        loop {
            from = match self.walker.ahead.first(rows, &from, range.end())? {
                Found::Row(key, value) if range.contains(&key) => {
                    let (head, row) = HeadKey::within(&key).ok_or_else(damaged)?;
                    // A row without cells may still have tokens.
                    if head.0 == key && !self.read_row(rows, (&head, &row, &value))? {
                        return Ok(Some(key));
                    }
                    head.end()
                }
                // Past a head that is not live, the rest of its row is deleted, too.
                Found::Gap(next) => match HeadKey::within(&next) {
                    Some((head, _)) if head.0 != next => head.end(),
                    Some(_) | None => next,
                },
                Found::Row(..) | Found::End => return Ok(None),
            };
            if self.is_full() {
                return Ok(range.contains(&from).then_some(from));
            }
        }
    }

    /// Gives the key to continue below, unless it has come to the start.
    fn read_backward(&mut self, rows: &mut Rows<'_>, range: &KeyRange) -> Result<Option<Bytes>, Stop> {
        let (mut rest, mut chunk_rows) = (range.clone(), CHUNK_ROWS_MIN);
        loop {
            let chunk = rows.scan(&rest, Order::Reverse, chunk_rows)?;
            self.walker.ahead.work += if chunk.rows.is_empty() { CHUNK_ROWS_MAX } else { chunk.rows.len() };
            let (mut below, mut heads) = (None::<Bytes>, 0);
            for (key, value) in chunk.rows {
                if below.as_ref().is_some_and(|below| key >= below) {
                    continue;
                }
                let (head, row) = HeadKey::within(&key).ok_or_else(damaged)?;
                let value = if head.0 == key { Some(value) } else { rows.get(&head.0)? };
                if let Some(value) = value
                    && !self.read_row(rows, (&head, &row, &value))?
                {
                    return Ok(Some(head.end()));
                }
                if self.is_full() {
                    return Ok(Some(head.0));
                }
                (below, heads) = (Some(head.0), heads + 1);
            }
            let Some(end) = chunk.rest.as_ref().and_then(KeyRange::end) else { return Ok(None) };
            let end = below.map_or_else(|| end.clone(), |below| below.min(end.clone()));
            let Ok(left) = KeyRange::new(range.start().clone(), Some(end.clone())) else { return Ok(None) };
            if self.is_full() {
                return Ok(Some(end));
            }
            (rest, chunk_rows) = (left, (2 * heads).clamp(CHUNK_ROWS_MIN, CHUNK_ROWS_MAX));
        }
    }

    /// Tells whether it has come to the end of the row.
    fn read_row(&mut self, rows: &mut Rows<'_>, row: (&HeadKey, &Bytes, &Bytes)) -> Result<bool, Stop> {
        let mut progress = self.next.within.take().unwrap_or_else(|| self.edit.sieve.fresh());
        if is_seeded(Bug::ResumedWithinRow) {
            progress = Progress { counts: self.edit.sieve.fresh().counts, ..progress };
        }
        if let Some(page) = &mut self.walker.page {
            page.begin_row(row.1);
        }
        if !self.walker.walk(rows, row, &mut progress)? {
            self.next.within = Some(progress);
            return Ok(false);
        }
        self.rows_left = self.rows_left.saturating_sub(progress.has_cells.into());
        self.next.scanned = Some(row.1.clone());
        if let Some(page) = &mut self.walker.page {
            page.stats.rows_seen += 1;
            page.stats.rows_returned += u64::from(progress.has_cells);
        }
        Ok(true)
    }
}

/// Reads one row, if a page holds it.
pub(super) struct Get {
    table: Arc<Table>,
    row: Bytes,
    head: HeadKey,
    sieve: Sieve,
}

impl Get {
    pub(super) fn new(table: Arc<Table>, row: Bytes, filter: &Filter) -> Result<Self, Stop> {
        Ok(Self { sieve: Sieve::compile(filter, &table.families)?, head: HeadKey::of(&row), table, row })
    }
}

/// What a [`Get`] of the newest `versions` answers, unless its row is spilled or damaged.
pub(super) fn answer_get(table: &Table, versions: u32, head: Option<&Bytes>, now_us: i64) -> Option<Bytes> {
    let Head::Packed(cells) = Head::decode(head).ok()? else { return None };
    let mut page = PageWriter::default();
    page.reserve(cells.0.len());
    packed::copy(cells, Live::new(&table.families, now_us), versions, &mut page).ok()?;
    Some(page.into_cells())
}

impl RowEdit for Get {
    fn key(&self) -> &Bytes {
        &self.head.0
    }

    fn is_read(&self) -> bool {
        true
    }

    fn needs(&self) -> Vec<(Action, Keys<'_>)> {
        vec![(Action::Read, Keys::One(&self.row))]
    }

    fn run(&self, rows: &mut Rows<'_>) -> Result<Bytes, Stop> {
        let Some(value) = rows.get(&self.head.0)? else { return Ok(Bytes::new()) };
        let mut walker = Walker::new(&self.table, &self.sieve, rows, rows.scope().now_ms);
        walker.page = Some(PageWriter::default());
        let is_whole = walker.walk(rows, (&self.head, &self.row, &value), &mut self.sieve.fresh())?;
        Ok(if is_whole { walker.page.unwrap_or_default().into_cells() } else { LONG_ROW })
    }
}

/// Tells the end and the size of a tablet.
pub(super) struct Describe(HeadKey);

impl Describe {
    pub(super) fn new(row: &[u8]) -> Self {
        Self(HeadKey::of(row))
    }
}

impl RowEdit for Describe {
    fn key(&self) -> &Bytes {
        &self.0.0
    }

    fn is_read(&self) -> bool {
        true
    }

    /// The bounds of tablets are keys of other rows.
    fn needs(&self) -> Vec<(Action, Keys<'_>)> {
        vec![(Action::Read, Keys::All)]
    }

    fn run(&self, rows: &mut Rows<'_>) -> Result<Bytes, Stop> {
        let scope = rows.scope();
        Ok(encode(&Tablet { end: scope.tablet.end().map(|end| row_from(end)), bytes: scope.tablet_bytes }))
    }
}
