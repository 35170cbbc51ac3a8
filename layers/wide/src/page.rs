//! The answer to a read.
//!
//! ```text
//!   page := row* · 00 · borsh(stats) · borsh(next)
//!   row  := 01 · length · row key · length (4 LE) · cells
//! ```
//!
//! An edit of one row is answered by its cells alone. `cells.rs` has their format.

use crate::cell::Row;
use crate::cells::{Cells, SAME_QUALIFIER};
use crate::codec::{Size, put, put_bytes, take_bytes, take_sized};
use crate::head::put_cell;
use crate::key::{Column, NameRef};
use crate::request::Next;
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;

const END: u8 = 0;
const ROW: u8 = 1;

/// The answer to a get of a row that needs several pages. It is shorter than any cell.
pub(crate) const LONG_ROW: Bytes = Bytes::from_static(&[0]);

/// Space for the names of a few families, and for the end of a page.
const FRAMING_BYTES: usize = 128;

/// A qualifier up to this length is repeated for each version and copy.
const SHORT_QUALIFIER_BYTES: usize = if cfg!(test) { 1 } else { 16 };

/// What a read has looked at, and what it has returned.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, BorshSerialize, BorshDeserialize)]
#[non_exhaustive]
pub struct ReadStats {
    /// Rows that were read.
    pub rows_seen: u64,
    /// Rows with a cell in the result.
    pub rows_returned: u64,
    /// Cells that were given to the filter.
    pub cells_seen: u64,
    /// Cells in the result.
    pub cells_returned: u64,
}

impl std::ops::AddAssign for ReadStats {
    fn add_assign(&mut self, more: Self) {
        self.rows_seen += more.rows_seen;
        self.rows_returned += more.rows_returned;
        self.cells_seen += more.cells_seen;
        self.cells_returned += more.cells_returned;
    }
}

#[derive(Default)]
pub(crate) struct PageWriter {
    bytes: Vec<u8>,
    /// Where the present row begins, until it has a cell.
    empty_row_at: Option<usize>,
    row: Option<Size>,
    /// The last run and its family, if it has no label.
    run: Option<(u32, Size)>,
    /// The qualifier of the last cell of the row, if it is long.
    qualifier: Vec<u8>,
    pub stats: ReadStats,
}

impl PageWriter {
    pub(crate) fn bytes(&self) -> usize {
        self.empty_row_at.unwrap_or(self.bytes.len())
    }

    /// Makes space for cells of about so many bytes.
    pub(crate) fn reserve(&mut self, bytes: usize) {
        self.bytes.reserve(bytes + FRAMING_BYTES);
    }

    /// Begins a row. It takes no space unless a cell follows.
    pub(crate) fn begin_row(&mut self, key: &[u8]) {
        self.end_row();
        self.empty_row_at = Some(self.bytes.len());
        self.qualifier.clear();
        self.bytes.push(ROW);
        put_bytes(key, &mut self.bytes);
        (self.row, self.run) = (Some(Size::reserve(&mut self.bytes)), None);
    }

    fn end_row(&mut self) {
        if let Some(row) = self.row.take() {
            row.update(&mut self.bytes);
        }
        self.bytes.truncate(self.bytes());
    }

    pub(crate) fn put(&mut self, (family, mut name): (&str, NameRef<'_>), value: &[u8], label: Option<&str>) {
        let run = self.run((name.column.family, family), label);
        match name.column.qualifier {
            short if short.len() <= SHORT_QUALIFIER_BYTES => self.qualifier.clear(),
            same if same == self.qualifier => name.column = Column::first_of(SAME_QUALIFIER),
            long => long.clone_into(&mut self.qualifier),
        }
        put_cell(name, value, &mut self.bytes);
        run.update(&mut self.bytes);
        self.stats.cells_returned += 1;
    }

    /// Copies `count` consecutive cells of one family out of a packed row.
    pub(crate) fn put_packed(&mut self, family: (u32, &str), cells: &[u8], count: u64) {
        let run = self.run(family, None);
        self.qualifier.clear();
        self.bytes.extend_from_slice(cells);
        run.update(&mut self.bytes);
        self.stats.cells_returned += count;
    }

    /// Continues the last run, or begins one.
    #[inline]
    fn run(&mut self, (id, family): (u32, &str), label: Option<&str>) -> Size {
        if let Some((_, run)) = self.run.filter(|(last, _)| *last == id && label.is_none()) {
            return run;
        }
        put_bytes(family.as_bytes(), &mut self.bytes);
        put_bytes(label.unwrap_or_default().as_bytes(), &mut self.bytes);
        let run = Size::reserve(&mut self.bytes);
        (self.run, self.empty_row_at) = (label.is_none().then_some((id, run)), None);
        run
    }

    pub(crate) fn finish(mut self, next: &Next) -> Bytes {
        self.end_row();
        put(&(END, self.stats, next), &mut self.bytes);
        self.bytes.into()
    }

    /// The cells alone, if no row was begun.
    pub(crate) fn into_cells(self) -> Bytes {
        // With spare capacity, `Bytes` would allocate a header.
        self.bytes.into_boxed_slice().into()
    }
}

/// A page as the client reads it. Its first and last row may be parts of rows.
#[derive(Debug)]
pub(crate) struct Page {
    pub rows: Vec<Row>,
    pub stats: ReadStats,
    pub next: Next,
}

impl Page {
    pub(crate) fn decode(page: &Bytes) -> Option<Self> {
        let (from, mut rows) = (&mut &page[..], Vec::new());
        while let Some(row) = from.strip_prefix(&[ROW]) {
            *from = row;
            let key = page.slice_ref(take_bytes(from)?);
            rows.push(Row { key, cells: Cells::decode(page.slice_ref(take_sized(from)?))? });
        }
        let (stats, next) = borsh::from_slice(from.strip_prefix(&[END])?).ok()?;
        Some(Self { rows, stats, next })
    }
}
