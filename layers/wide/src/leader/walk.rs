//! Passes the cells of one row through a filter. A walk can pause after any cell, and continue in another call.

use super::ahead::{Ahead, Found};
use super::live::Live;
use super::seek::Wanted;
use super::sieve::{Sieve, Sifting};
use super::{Table, now_us, packed};
use crate::head::{Head, Packed, damaged};
use crate::key::{Column, HeadKey, NameRef};
use crate::limits::COPIES_BYTES_MAX;
use crate::page::PageWriter;
use crate::request::Progress;
use bytes::Bytes;
use ebla_kernel::edit::{Rows, Stop};
use ebla_kernel::key::successor;

/// Walks rows, one after the other.
pub(super) struct Walker<'a> {
    table: &'a Table,
    sieve: &'a Sieve,
    seed: u64,
    now_us: i64,
    /// Only spilled rows need it.
    wanted: Option<Wanted>,
    pub ahead: Ahead,
    /// None if only the existence of a cell matters.
    pub page: Option<PageWriter>,
    /// Steps that are left.
    pub work_left: usize,
}

/// How a pass has ended.
#[derive(PartialEq, Eq)]
enum Pass {
    Ended,
    Paused,
}

impl<'a> Walker<'a> {
    pub(super) fn new(table: &'a Table, sieve: &'a Sieve, rows: &Rows<'_>, seed: u64) -> Self {
        let (now_us, work_left) = (now_us(rows), table.sizes.page_work);
        Self { table, sieve, seed, now_us, wanted: None, ahead: Ahead::default(), page: None, work_left }
    }

    /// Whether the page has to end.
    pub(super) fn is_full(&mut self) -> bool {
        self.work_left = self.work_left.saturating_sub(std::mem::take(&mut self.ahead.work));
        self.work_left == 0
            || self.page.as_ref().is_some_and(|page| page.bytes() >= self.table.sizes.page_bytes)
    }

    /// Walks a row whose head has this `value`. Tells whether it has come to the end.
    pub(super) fn walk(
        &mut self,
        rows: &mut Rows<'_>,
        (head, row, value): (&HeadKey, &Bytes, &Bytes),
        progress: &mut Progress,
    ) -> Result<bool, Stop> {
        let form = Head::decode(Some(value))?;
        if let Some(page) = &mut self.page {
            page.reserve(value.len());
            if let (Head::Packed(cells), Some(versions)) = (&form, self.sieve.only_versions()) {
                let (live, before) =
                    (Live::new(&self.table.families, self.now_us), page.stats.cells_returned);
                let stored = packed::copy(cells.clone(), live, versions, page)?;
                self.work_left = self.work_left.saturating_sub(stored);
                progress.has_cells = page.stats.cells_returned > before;
                return Ok(true);
            }
        }
        let mut sifting = self.sieve.begin_row(row, self.seed, rows.may_wait())?;
        loop {
            let pass = match &form {
                Head::Packed(cells) => self.pass_packed(cells.clone(), &mut sifting, progress)?,
                Head::Spilled => self.pass_spilled(rows, head, &mut sifting, progress)?,
            };
            self.work_left = self.work_left.saturating_sub(std::mem::take(&mut sifting.work));
            if pass == Pass::Paused || self.sieve.is_decided(progress) {
                return Ok(pass == Pass::Ended);
            }
            let mut decided = std::mem::take(&mut progress.decided);
            decided.push(std::mem::take(&mut sifting.has_matched));
            *progress = Progress { decided, ..self.sieve.fresh() };
            if self.is_full() {
                return Ok(false);
            }
        }
    }

    /// The family of a cell that has so many `newer` versions; none if the cell is garbage.
    fn family_if_live(&self, name: NameRef<'_>, newer: u32) -> Option<&'a str> {
        let family = self.table.families.with_id(name.column.family)?;
        (!family.rule.drops(newer, name.time_us.0, self.now_us)).then_some(&family.name)
    }

    fn pass_packed(
        &mut self,
        cells: Packed<'_>,
        sifting: &mut Sifting<'a>,
        progress: &mut Progress,
    ) -> Result<Pass, Stop> {
        let begins_at = progress.cells;
        for cell in cells.skip(begins_at) {
            if self.is_over(sifting, progress) {
                break;
            }
            if progress.cells > begins_at && self.is_full() {
                return Ok(Pass::Paused);
            }
            progress.cells += 1;
            self.take(cell?, sifting, progress)?;
        }
        Ok(Pass::Ended)
    }

    fn pass_spilled(
        &mut self,
        rows: &mut Rows<'_>,
        head: &HeadKey,
        sifting: &mut Sifting<'a>,
        progress: &mut Progress,
    ) -> Result<Pass, Stop> {
        let wanted = self.wanted.take().unwrap_or_else(|| Wanted::by(&self.sieve.root, &self.table.families));
        let seek = |column: &Column| {
            let column = wanted.first_from(column)?;
            Some((head.column(column.borrowed()), head.column(wanted.end_of(column)?.borrowed())))
        };
        let cells = head.cells();
        // Where to read next, and how far ahead. A client's progress must not lead out of the row.
        let mut place = match progress.next.take().filter(|next| cells.contains(next)) {
            Some(next) => cells.end().map(|end| (next, end.clone())),
            None => seek(&Column::first_of(0)),
        };
        let mut pass = Pass::Ended;
        while let Some((from, to)) = place.filter(|_| !self.is_over(sifting, progress)) {
            place = match self.ahead.first(rows, &from, Some(&to))? {
                Found::Row(key, value) if cells.contains(&key) => {
                    let name = head.name_in(&key).ok_or_else(damaged)?;
                    if wanted.first_from(&name.column) != Some(&name.column) {
                        seek(&name.column)
                    } else if self
                        .take((name.borrowed(), &value), sifting, progress)?
                        .is_some_and(|seen| seen < wanted.versions)
                    {
                        // The row may have been read ahead for an earlier range of columns.
                        let to = if key < to { Some(to) } else { seek(&name.column).map(|(_, to)| to) };
                        to.map(|to| (successor(&key), to))
                    } else {
                        seek(&name.column.successor())
                    }
                }
                Found::Gap(next) => Some((next, to)),
                Found::Row(..) => None,
                Found::End => head.column_in(&to).and_then(|column| seek(&column)),
            };
            if place.is_some() && self.is_full() && !self.is_over(sifting, progress) {
                (progress.next, pass) = (place.map(|(from, _)| from), Pass::Paused);
                break;
            }
        }
        self.wanted = Some(wanted);
        Ok(pass)
    }

    fn is_over(&self, sifting: &Sifting<'a>, progress: &Progress) -> bool {
        sifting.is_exhausted(progress) || self.page.is_none() && progress.has_cells
    }

    /// Takes one stored cell. Gives the number of versions of its column so far; none if the cell is garbage.
    fn take(
        &mut self,
        (name, value): (NameRef<'_>, &[u8]),
        sifting: &mut Sifting<'a>,
        progress: &mut Progress,
    ) -> Result<Option<u32>, Stop> {
        let newer = progress.versions.count(name.column);
        if newer == 0 {
            sifting.begin_column(progress);
        }
        let Some(family) = self.family_if_live(name, newer) else { return Ok(None) };
        sifting.sift((name, value), progress)?;
        self.work_left = self.work_left.saturating_sub(std::mem::take(&mut sifting.work));
        if self.sieve.is_decided(progress) {
            progress.has_cells |= !sifting.outputs.is_empty();
            if let Some(page) = &mut self.page {
                page.stats.cells_seen += 1;
                if sifting.outputs.iter().filter(|output| !output.is_stripped).count() * value.len()
                    > COPIES_BYTES_MAX
                {
                    let hint = format!(
                        "the filter's copies of a cell have more than {COPIES_BYTES_MAX} bytes: make fewer"
                    );
                    return Err(Stop::bad_request(hint));
                }
                for output in &sifting.outputs {
                    page.put((family, name), if output.is_stripped { &[] } else { value }, output.label);
                }
            }
        }
        Ok(Some(newer.saturating_add(1)))
    }
}
