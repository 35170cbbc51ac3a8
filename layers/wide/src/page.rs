//! The answer to a read.
//!
//! ```text
//!   page   := item* · 00 · borsh(stats, next)
//!   item   := 01 · row key                                  the following cells belong to this row
//!           | flags · [family] · [qualifier] · [label] · time · value
//! ```
//!
//! Flags have the bit 02. A cell without a family or a qualifier has that of the cell before it. Each text has its
//! length in front, and numbers are varints.

use crate::cell::{Cell, Row};
use crate::codec::{put_bytes, put_varint, take_bytes, take_varint};
use crate::key::{Column, Name};
use crate::request::Next;
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::{Buf as _, Bytes};
use std::sync::Arc;

const END: u8 = 0;
const ROW: u8 = 1;
const CELL: u8 = 2;
const HAS_FAMILY: u8 = 4;
const HAS_QUALIFIER: u8 = 8;
const HAS_LABEL: u8 = 16;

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
    /// The row whose key comes before the next cell.
    row: Option<Bytes>,
    column: Option<Column>,
    pub stats: ReadStats,
}

impl PageWriter {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Begins a row. It takes no space unless a cell follows.
    pub(crate) fn begin_row(&mut self, key: Bytes, bytes: usize) {
        self.row = Some(key);
        self.bytes.reserve(bytes + 128);
    }

    pub(crate) fn put(&mut self, (family, name): (&str, &Name), value: &[u8], label: Option<&str>) {
        let out = &mut self.bytes;
        if let Some(key) = self.row.take() {
            out.push(ROW);
            put_bytes(&key, out);
        }
        let before = self.column.as_ref();
        let family = before.is_none_or(|before| before.family != name.column.family).then_some(family);
        let qualifier = (before != Some(&name.column)).then_some(&name.column.qualifier[..]);
        let parts = [
            (HAS_FAMILY, family.map(str::as_bytes)),
            (HAS_QUALIFIER, qualifier),
            (HAS_LABEL, label.map(str::as_bytes)),
        ];
        out.push(parts.iter().filter(|(_, part)| part.is_some()).fold(CELL, |flags, (flag, _)| flags | flag));
        parts.iter().filter_map(|(_, part)| *part).for_each(|part| put_bytes(part, out));
        put_varint(name.time_us.0.cast_unsigned(), out);
        put_bytes(value, out);
        if qualifier.is_some() {
            self.column = Some(name.column.clone());
        }
        self.stats.cells_returned += 1;
    }

    pub(crate) fn finish(mut self, next: &Next) -> Bytes {
        (END, self.stats, next).serialize(&mut self.bytes).expect("a vector takes everything");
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
    pub(crate) fn decode(mut from: Bytes) -> Option<Self> {
        let (mut rows, mut family, mut qualifier) = (Vec::<Row>::new(), None, None);
        loop {
            let flags = from.try_get_u8().ok()?;
            if flags == END {
                let (stats, next) = borsh::from_slice(&from).ok()?;
                return Some(Self { rows, stats, next });
            }
            if flags == ROW {
                let cells = Vec::with_capacity(rows.last().map_or(8, |row| row.cells.len()));
                rows.push(Row { key: take_bytes(&mut from)?, cells });
                continue;
            }
            if flags & HAS_FAMILY != 0 {
                family = Some(take_text(&mut from)?);
            }
            if flags & HAS_QUALIFIER != 0 {
                qualifier = Some(take_bytes(&mut from)?);
            }
            let label = if flags & HAS_LABEL == 0 { None } else { Some(take_text(&mut from)?) };
            let (time_us, value) = (take_varint(&mut from)?.cast_signed(), take_bytes(&mut from)?);
            let cell = Cell { family: family.clone()?, qualifier: qualifier.clone()?, time_us, value, label };
            rows.last_mut()?.cells.push(cell);
        }
    }
}

fn take_text(from: &mut Bytes) -> Option<Arc<str>> {
    Some(std::str::from_utf8(&take_bytes(from)?).ok()?.into())
}
