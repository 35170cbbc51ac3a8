//! The answer to a read.
//!
//! ```text
//!   page   := borsh(stats) · item* · 00 · borsh(next)
//!   item   := 01 · row key                                  the following cells belong to this row
//!           | flags · [family] · [qualifier] · [label] · [time] · value
//! ```
//!
//! Flags have the bit 02. A cell without a family, qualifier or time has that of the cell before it. Each text has its
//! length in front, and numbers are varints.

use crate::cell::{Cell, Row};
use crate::codec::{put, put_bytes, put_varint, take_bytes, take_text, take_varint};
use crate::key::NameRef;
use crate::request::Next;
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use std::ops::Range;
use std::sync::Arc;

const STATS_BYTES: usize = size_of::<ReadStats>();
const END: u8 = 0;
const ROW: u8 = 1;
const CELL: u8 = 2;
const HAS_FAMILY: u8 = 4;
const HAS_QUALIFIER: u8 = 8;
const HAS_LABEL: u8 = 16;
const HAS_TIME: u8 = 32;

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
    /// The family of the last cell, and where its qualifier lies.
    column: Option<(u32, Range<usize>)>,
    time_us: i64,
    pub stats: ReadStats,
}

impl PageWriter {
    pub(crate) fn bytes(&self) -> usize {
        self.empty_row_at.unwrap_or(self.bytes.len()).saturating_sub(STATS_BYTES)
    }

    /// Begins a row of about so many bytes. It takes no space unless a cell follows.
    pub(crate) fn begin_row(&mut self, key: &[u8], bytes: usize) {
        self.bytes.reserve(key.len() + bytes + 128);
        self.end_row();
        self.empty_row_at = Some(self.bytes.len());
        self.bytes.push(ROW);
        put_bytes(key, &mut self.bytes);
    }

    fn end_row(&mut self) {
        self.bytes.resize(STATS_BYTES + self.bytes(), 0);
    }

    pub(crate) fn put(&mut self, (family, name): (&str, NameRef<'_>), value: &[u8], label: Option<&str>) {
        let out = &mut self.bytes;
        let before = self.column.as_ref().filter(|(before, _)| *before == name.column.family);
        let has_family = before.is_none();
        let has_qualifier = before.is_none_or(|(_, at)| out[at.clone()] != *name.column.qualifier);
        let has_time = std::mem::replace(&mut self.time_us, name.time_us.0) != name.time_us.0;
        let flag = |flag, is_set: bool| flag * u8::from(is_set);
        out.push(
            CELL | flag(HAS_FAMILY, has_family)
                | flag(HAS_QUALIFIER, has_qualifier)
                | flag(HAS_LABEL, label.is_some())
                | flag(HAS_TIME, has_time),
        );
        if has_family {
            put_bytes(family.as_bytes(), out);
        }
        if has_qualifier {
            put_bytes(name.column.qualifier, out);
            self.column = Some((name.column.family, out.len() - name.column.qualifier.len()..out.len()));
        }
        if let Some(label) = label {
            put_bytes(label.as_bytes(), out);
        }
        if has_time {
            put_varint(name.time_us.0.cast_unsigned(), out);
        }
        put_bytes(value, out);
        self.empty_row_at = None;
        self.stats.cells_returned += 1;
    }

    pub(crate) fn finish(mut self, next: &Next) -> Bytes {
        self.end_row();
        self.stats.serialize(&mut &mut self.bytes[..STATS_BYTES]).expect("the page has space for them");
        put(&(END, next), &mut self.bytes);
        self.bytes.into()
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
        let from = &mut &page[..];
        let stats = ReadStats::deserialize(from).ok()?;
        // Every cell has some bytes, so wrong counts cannot cause large allocations.
        let at_most =
            |count: u64, bound: usize| usize::try_from(count).map_or(bound, |count| count.min(bound));
        let mut rows = Vec::<Row>::with_capacity(at_most(stats.rows_returned, page.len() / 4));
        let row_cells = at_most(stats.cells_returned / stats.rows_returned.max(1), page.len() / 4);
        let (mut family, mut qualifier, mut time_us) = (None::<Arc<str>>, None, 0);
        loop {
            let flags = *from.split_off_first()?;
            if flags == END {
                return Some(Self { rows, stats, next: borsh::from_slice(from).ok()? });
            }
            if flags == ROW {
                let cells = Vec::with_capacity(rows.last().map_or(row_cells, |row| row.cells.len()));
                rows.push(Row { key: page.slice_ref(take_bytes(from)?), cells });
                continue;
            }
            if flags & HAS_FAMILY != 0 {
                family = Some(take_text(from)?.into());
            }
            if flags & HAS_QUALIFIER != 0 {
                qualifier = Some(take_bytes(from)?);
            }
            let label = if flags & HAS_LABEL == 0 { None } else { Some(take_text(from)?.into()) };
            if flags & HAS_TIME != 0 {
                time_us = take_varint(from)?.cast_signed();
            }
            let value = page.slice_ref(take_bytes(from)?);
            let (family, qualifier) = (family.clone()?, page.slice_ref(qualifier?));
            rows.last_mut()?.cells.push(Cell { family, qualifier, time_us, value, label });
        }
    }
}
