//! Reads the usual entry of `MutateRows` in place: a row key and `SetCell`s. The generated decoder allocates for each cell.

use crate::mutation::time;
use bytes::Bytes;
use ebla_proto::fields::Fields;
use ebla_wide::RowWrite;

// Fields of `Entry`.
const ROW_KEY: u8 = 1;
const MUTATIONS: u8 = 2;

// Fields of `Mutation`.
const SET_CELL: u8 = 1;
const ORIGIN: u8 = 7;

// Fields of `SetCell`.
const FAMILY: u8 = 1;
const QUALIFIER: u8 = 2;
const TIME: u8 = 3;
const VALUE: u8 = 4;

/// The write of an entry, and the number of its mutations. None if the entry has other fields, or another order than
/// that of their numbers. The generated decoder then takes or refuses it.
pub(crate) fn read(entry: &Bytes) -> Option<(RowWrite, usize)> {
    let (mut fields, mut count) = (Fields::of(entry), 0);
    let mut write = RowWrite::with_capacity(entry.slice_ref(fields.bytes(ROW_KEY)?), entry.len());
    while !fields.is_done() {
        let mut mutation = Fields::of(fields.bytes(MUTATIONS)?);
        let mut cell = Fields::of(mutation.bytes(SET_CELL).filter(|cell| !cell.is_empty())?);
        let (family, qualifier) = (cell.text(FAMILY)?, cell.bytes(QUALIFIER)?);
        let (time_us, value) = (cell.number(TIME)?.cast_signed(), cell.bytes(VALUE)?);
        let origin = mutation.number(ORIGIN)?.try_into().ok()?;
        if !cell.is_done() || !mutation.is_done() {
            return None;
        }
        write.set(family, qualifier, time(time_us, origin), value);
        count += 1;
    }
    Some((write, count))
}
