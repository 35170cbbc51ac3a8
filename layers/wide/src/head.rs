//! The value of a head. A small row is *packed* into it. A large one is *spilled*, and has a stored row for each cell.
//!
//! ```text
//!   head  := 01 · cell*  |  02
//!   cell  := family id · length · qualifier · time · length · value        (numbers are varints)
//! ```

use crate::codec::{put_bytes, put_varint, take_bytes, take_varint};
use crate::key::{Column, Name};
use bytes::Bytes;
use ebla_kernel::edit::{Fault, Stop};
use std::cmp::Reverse;

const PACKED: u8 = 1;

/// The head of a spilled row.
pub(crate) const SPILLED: Bytes = Bytes::from_static(&[2]);

pub(crate) enum Head {
    Packed(Cells),
    Spilled,
}

/// The cells of a packed row, in order.
#[derive(Clone, Default)]
pub(crate) struct Cells(Bytes);

impl Head {
    /// A row without a head has no cell.
    pub(crate) fn decode(value: Option<&Bytes>) -> Result<Self, Stop> {
        match value {
            None => Ok(Self::Packed(Cells::default())),
            Some(value) if value.first() == Some(&PACKED) => Ok(Self::Packed(Cells(value.slice(1..)))),
            Some(value) if *value == SPILLED => Ok(Self::Spilled),
            Some(_) => Err(damaged()),
        }
    }
}

impl Iterator for Cells {
    type Item = Result<(Name, Bytes), Stop>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.0.is_empty() {
            return None;
        }
        let cell = take_cell(&mut self.0);
        if cell.is_none() {
            self.0.clear();
        }
        Some(cell.ok_or_else(damaged))
    }
}

fn take_cell(from: &mut Bytes) -> Option<(Name, Bytes)> {
    let column = Column { family: take_varint(from)?.try_into().ok()?, qualifier: take_bytes(from)? };
    Some((Name { column, time_us: Reverse(take_varint(from)?.try_into().ok()?) }, take_bytes(from)?))
}

/// The head of a packed row.
pub(crate) fn pack<'a>(cells: impl Iterator<Item = (&'a Name, &'a Bytes)> + Clone) -> Bytes {
    let mut head =
        Vec::with_capacity(1 + cells.clone().map(|(name, value)| cell_bytes(name, value)).sum::<usize>());
    head.push(PACKED);
    for (Name { column, time_us }, value) in cells {
        put_varint(column.family.into(), &mut head);
        put_bytes(&column.qualifier, &mut head);
        put_varint(time_us.0.cast_unsigned(), &mut head);
        put_bytes(value, &mut head);
    }
    head.into()
}

/// About what a cell takes in a head.
pub(crate) fn cell_bytes(name: &Name, value: &[u8]) -> usize {
    12 + name.column.qualifier.len() + value.len()
}

pub(crate) fn damaged() -> Stop {
    Stop::Failed(
        Fault::Corrupt,
        "a wide row is damaged: run `ebla table verify`, or delete the row's range".to_owned(),
    )
}
