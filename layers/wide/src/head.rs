//! The value of a head. A small row is *packed* into it. A large one is *spilled*, and has a stored row for each cell.
//!
//! ```text
//!   head  := 01 · cell*  |  02
//!   cell  := family id · length · qualifier · time · length · value        (numbers are varints)
//! ```

use crate::codec::{put_bytes, put_varint, take_bytes, take_time_varint, take_varint};
use crate::key::{Column, NameRef};
use bytes::Bytes;
use ebla_kernel::edit::{Fault, Stop};

const PACKED: u8 = 1;

/// The head of a spilled row.
pub(crate) const SPILLED: Bytes = Bytes::from_static(&[2]);

pub(crate) enum Head<'a> {
    Packed(Packed<'a>),
    Spilled,
}

/// The cells of a packed row, in order.
#[derive(Clone, Default)]
pub(crate) struct Packed<'a>(pub &'a [u8]);

impl<'a> Head<'a> {
    /// A row without a head has no cell.
    pub(crate) fn decode(value: Option<&'a Bytes>) -> Result<Self, Stop> {
        match value {
            None => Ok(Self::Packed(Packed::default())),
            Some(value) if value.first() == Some(&PACKED) => Ok(Self::Packed(Packed(&value[1..]))),
            Some(value) if *value == SPILLED => Ok(Self::Spilled),
            Some(_) => Err(damaged()),
        }
    }
}

impl<'a> Iterator for Packed<'a> {
    type Item = Result<(NameRef<'a>, &'a [u8]), Stop>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        if self.0.is_empty() {
            return None;
        }
        let cell = take_cell(&mut self.0);
        if cell.is_none() {
            self.0 = &[];
        }
        Some(cell.ok_or_else(damaged))
    }
}

/// It is always inlined, so that each loop decodes only the fields that it uses.
#[inline(always)]
pub(crate) fn take_cell<'a>(from: &mut &'a [u8]) -> Option<(NameRef<'a>, &'a [u8])> {
    let column = Column { family: take_varint(from)?.try_into().ok()?, qualifier: take_bytes(from)? };
    Some((column.at(take_time_varint(from)?.try_into().ok()?), take_bytes(from)?))
}

/// The head of a packed row whose cells have about so many `bytes`.
pub(crate) fn pack<'n, 'v>(cells: impl Iterator<Item = (NameRef<'n>, &'v [u8])>, bytes: usize) -> Bytes {
    let mut head = Vec::with_capacity(1 + bytes + bytes / 8);
    head.push(PACKED);
    cells.for_each(|(name, value)| put_cell(name, value, &mut head));
    head.into_boxed_slice().into()
}

#[inline]
pub(crate) fn put_cell(name: NameRef<'_>, value: &[u8], out: &mut Vec<u8>) {
    put_varint(name.column.family.into(), out);
    put_bytes(name.column.qualifier, out);
    put_varint(name.time_us.0.cast_unsigned(), out);
    put_bytes(value, out);
}

/// About what a cell takes in a head.
pub(crate) fn cell_bytes(name: NameRef<'_>, value: &[u8]) -> usize {
    12 + name.column.qualifier.len() + value.len()
}

pub(crate) fn damaged() -> Stop {
    Stop::Failed(
        Fault::Corrupt,
        "a wide row is damaged: run `ebla tablet verify`, or delete the row's range".to_owned(),
    )
}
