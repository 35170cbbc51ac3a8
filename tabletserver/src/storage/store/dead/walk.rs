//! The cursor of a scan. It starts a survey after many dead rows, or when it *stalls* on deletion markers.
//!
//! Markers may also lie among the versions of a live row, where no survey helps. The walk is then *confined*: it reads
//! a part of its range with a cursor that never stalls.

use super::set::Rest;
use super::survey::{Skipped, Survey};
use crate::storage::store::limits::DEAD_ROWS_STEPPED_MAX;
use crate::storage::store::scan_spec::Order;
use crate::storage::store::{Cursor, StoreError, plain_cursor, seek_start, user_key};
use ebla_kernel::key::row_bounds;
use ebla_kernel::range::KeyRange;

/// A cursor that its owner moves from row to row. Between two rows, the owner calls [`Self::skip`] if that is due, if
/// the cursor has failed, or if a confined cursor has ended.
pub struct Walk<'a> {
    pub cursor: Box<dyn Cursor + 'a>,
    /// None for a walk that skips nothing.
    survey: Option<Survey<'a>>,
    /// What was left after the last skip.
    range: Option<KeyRange>,
    /// The range of a confined cursor.
    confined: Option<KeyRange>,
    /// A row since the last skip was live.
    has_live: bool,
    /// Dead rows since the last skip or live row.
    dead_rows: u64,
    /// It doubles with each survey that was not worth its cursor.
    dead_rows_max: u64,
}

impl<'a> Walk<'a> {
    /// A walk at the first row of `range`.
    pub fn open(survey: Survey<'a>, range: KeyRange) -> Result<Self, StoreError> {
        let cursor = survey.store.stalling_cursor(survey.table, &range, survey.files)?;
        let walk = Self::plain(cursor, survey.order);
        Ok(Self { survey: Some(survey), range: Some(range), dead_rows_max: DEAD_ROWS_STEPPED_MAX, ..walk })
    }

    /// A walk that reads every row of `cursor`.
    pub fn plain(mut cursor: Box<dyn Cursor + 'a>, order: Order) -> Self {
        seek_start(&mut *cursor, order);
        Self {
            cursor,
            survey: None,
            range: None,
            confined: None,
            has_live: false,
            dead_rows: 0,
            dead_rows_max: u64::MAX,
        }
    }

    /// Counts a row that the cursor has passed.
    #[inline]
    pub fn note_row(&mut self, is_live: bool) {
        self.has_live |= is_live;
        self.dead_rows = if is_live { 0 } else { self.dead_rows + 1 };
    }

    /// Notes that the owner has moved the cursor past a range.
    pub fn note_passed(&mut self, passed: &KeyRange, order: Order) {
        self.range = self.range.as_ref().and_then(|range| order.after(range, passed));
    }

    #[inline]
    pub fn is_skip_due(&self) -> bool {
        self.dead_rows >= self.dead_rows_max
    }

    pub fn is_confined(&self) -> bool {
        self.confined.is_some()
    }

    /// Skips dead rows, and returns the stored key behind them. None at the end of the range, or if `skipped` has a next
    /// page. `last` is a stored key of the row that was passed last, or empty.
    #[cold]
    pub fn skip(
        &mut self,
        last: &[u8],
        work_max: usize,
        skipped: &mut Skipped,
    ) -> Result<Option<&[u8]>, StoreError> {
        let Some(survey) = self.survey else { return self.cursor.stored_key() };
        let was_due = self.is_skip_due();
        loop {
            let Some(rest) = self.find_rest(&survey, last, work_max, skipped)? else {
                self.range = None;
                return Ok(None);
            };
            self.seek(&survey, rest)?;
            if skipped.next.is_some() {
                return Ok(None);
            }
            if self.cursor.stored_key()?.is_some() {
                break;
            }
        }
        if skipped.has_hit || skipped.rows >= DEAD_ROWS_STEPPED_MAX {
            self.dead_rows_max = DEAD_ROWS_STEPPED_MAX;
        } else if was_due {
            self.dead_rows_max *= 2;
        }
        self.cursor.stored_key()
    }

    /// Returns to the beginning of the row of `stored` if `error` is a stall within it. Any other error is returned.
    #[cold]
    pub fn repeat_row(&mut self, stored: &[u8], error: StoreError) -> Result<(), StoreError> {
        let Some(survey) = self.survey.filter(|_| error.is_stall()) else { return Err(error) };
        self.confine(&survey, KeyRange::only(&user_key(stored)?))
    }

    fn find_rest(
        &self,
        survey: &Survey<'a>,
        last: &[u8],
        work_max: usize,
        skipped: &mut Skipped,
    ) -> Result<Option<Rest>, StoreError> {
        let Some(range) = &self.range else { return Ok(None) };
        let unread = match self.cursor.stored_key() {
            Ok(Some(here)) => survey.order.starting_at(range, user_key(here)?),
            Ok(None) => self.confined.as_ref().and_then(|read| survey.order.after(range, read)),
            Err(error) if !error.is_stall() => return Err(error),
            Err(_) if last.is_empty() => Some(range.clone()),
            Err(_) => survey.order.after(range, &KeyRange::only(&user_key(last)?)),
        };
        let Some(unread) = unread else { return Ok(None) };
        // Including the rows that were passed lets the dead ranges of successive pages adjoin.
        if !self.has_live && unread != *range {
            let rest = survey.run(range, work_max, skipped)?;
            if rest.as_ref().is_none_or(|rest| unread.covers(&rest.range) && unread != rest.range) {
                return Ok(rest);
            }
            skipped.rows = 0;
        }
        survey.run(&unread, work_max, skipped)
    }

    /// Moves to the beginning of `rest`. Afterwards the cursor is not stalled.
    fn seek(&mut self, survey: &Survey<'a>, rest: Rest) -> Result<(), StoreError> {
        if self.confined.take().is_some() {
            self.cursor = survey.store.stalling_cursor(survey.table, &rest.range, survey.files)?;
        }
        let (from, to) = row_bounds(survey.table, &rest.range);
        match survey.order {
            Order::Forward => self.cursor.seek(&from),
            Order::Reverse => self.cursor.seek_back(&to),
        }
        (self.range, self.has_live, self.dead_rows) = (Some(rest.range), false, 0);
        let has_stalled = self.cursor.stored_key().is_err_and(|error| error.is_stall());
        if has_stalled { self.confine(survey, rest.gap) } else { Ok(()) }
    }

    fn confine(&mut self, survey: &Survey<'a>, range: KeyRange) -> Result<(), StoreError> {
        self.cursor = plain_cursor(survey.store, survey.table, &range, survey.files)?;
        seek_start(&mut *self.cursor, survey.order);
        self.confined = Some(range);
        Ok(())
    }
}
