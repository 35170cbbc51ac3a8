//! The cells of a row as they travel, and as programs read them in place.
//!
//! ```text
//!   cells := run*
//!   run   := family · label · length (4 LE) · cell*
//! ```
//!
//! Family and label have their length in front, and an empty label is none. A cell has the format of `head.rs`, so the
//! leader copies whole runs out of a packed row. In place of its family id, a cell may have [`SAME_QUALIFIER`].

use crate::cell::{Cell, CellRef};
use crate::codec::{take_bytes, take_sized, take_text};
use crate::head::take_cell;
use bytes::{Bytes, BytesMut};
use std::fmt;
use std::sync::Arc;

/// Marks a cell that has the qualifier of the cell before it, and leaves it out. No family has this id.
pub(crate) const SAME_QUALIFIER: u32 = u32::MAX;

/// The cells of a row: family by family in the order of their creation, then by qualifier, and the newest first.
///
/// They share one buffer. [`Self::iter`] borrows them without an allocation, and [`Self::to_vec`] gives
/// owned cells.
#[derive(Clone, Default)]
pub struct Cells {
    /// Well-formed runs.
    bytes: Bytes,
    count: usize,
}

impl Cells {
    /// None if the bytes are malformed.
    pub(crate) fn decode(bytes: Bytes) -> Option<Self> {
        let (mut rest, mut count) = (&bytes[..], 0);
        while !rest.is_empty() {
            let mut cells = Run::take(&mut rest)?.cells;
            while !cells.is_empty() {
                take_cell(&mut cells)?;
                count += 1;
            }
        }
        Some(Self { bytes, count })
    }

    /// Adds the next part of the row, in amortized linear time.
    pub(crate) fn append(&mut self, later: &Self) {
        let mut bytes = BytesMut::from(std::mem::take(&mut self.bytes));
        bytes.extend_from_slice(&later.bytes);
        *self = Self { bytes: bytes.freeze(), count: self.count + later.count };
    }

    /// The number of cells.
    #[must_use]
    pub fn len(&self) -> usize {
        self.count
    }

    /// Whether there is no cell.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// The cells in order.
    #[must_use]
    pub fn iter(&self) -> CellIter<'_> {
        CellIter { run: Run::default(), rest: &self.bytes, qualifier: &[], left: self.count }
    }

    /// The newest cell of a column. The search is linear.
    pub fn newest(&self, family: &str, qualifier: impl AsRef<[u8]>) -> Option<CellRef<'_>> {
        self.iter().find(|cell| cell.qualifier == qualifier.as_ref() && cell.family == family)
    }

    /// Owned cells. Qualifiers and values are not copied.
    #[must_use]
    pub fn to_vec(&self) -> Vec<Cell> {
        let mut cells = Vec::<Cell>::with_capacity(self.count);
        for CellRef { family, qualifier, time_us, value, label } in self {
            let shared = cells.last().map(|last| &last.family).filter(|last| ***last == *family);
            cells.push(Cell {
                family: shared.map_or_else(|| family.into(), Arc::clone),
                qualifier: self.bytes.slice_ref(qualifier),
                time_us,
                value: self.bytes.slice_ref(value),
                label: label.map(Arc::from),
            });
        }
        cells
    }
}

impl PartialEq for Cells {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other)
    }
}

impl Eq for Cells {}

impl fmt::Debug for Cells {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_vec().fmt(f)
    }
}

impl IntoIterator for Cells {
    type Item = Cell;
    type IntoIter = std::vec::IntoIter<Cell>;

    fn into_iter(self) -> Self::IntoIter {
        self.to_vec().into_iter()
    }
}

impl<'a> IntoIterator for &'a Cells {
    type Item = CellRef<'a>;
    type IntoIter = CellIter<'a>;

    fn into_iter(self) -> CellIter<'a> {
        self.iter()
    }
}

/// The iterator of [`Cells::iter`].
#[derive(Clone, Debug)]
pub struct CellIter<'a> {
    run: Run<'a>,
    rest: &'a [u8],
    /// That of the last cell.
    qualifier: &'a [u8],
    left: usize,
}

impl<'a> Iterator for CellIter<'a> {
    type Item = CellRef<'a>;

    #[inline(always)]
    fn next(&mut self) -> Option<CellRef<'a>> {
        self.left = self.left.checked_sub(1)?;
        while self.run.cells.is_empty() {
            self.run = Run::take(&mut self.rest)?;
        }
        let (name, value) = take_cell(&mut self.run.cells)?;
        if name.column.family != SAME_QUALIFIER {
            self.qualifier = name.column.qualifier;
        }
        let Run { family, label, .. } = self.run;
        Some(CellRef { family, qualifier: self.qualifier, time_us: name.time_us.0, value, label })
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }
}

impl ExactSizeIterator for CellIter<'_> {}

/// Consecutive cells with one family and label.
#[derive(Clone, Debug, Default)]
struct Run<'a> {
    family: &'a str,
    label: Option<&'a str>,
    cells: &'a [u8],
}

impl<'a> Run<'a> {
    #[inline]
    fn take(from: &mut &'a [u8]) -> Option<Self> {
        let (family, label) = (take_text(from)?, take_bytes(from)?);
        let label = if label.is_empty() { None } else { Some(str::from_utf8(label).ok()?) };
        Some(Self { family, label, cells: take_sized(from)? })
    }
}
