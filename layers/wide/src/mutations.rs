//! Lists of mutations as bytes, in requests and in events. The leader reads them in place.
//!
//! ```text
//!   mutation := 00 · column · time · value  |  01 · column · time · input  |  02 · column · from · (00 | 01 · to)
//!             | 03 · family  |  04
//!   column   := family · qualifier
//!   time     := 00 | 01 · exact | 02 · about
//! ```
//!
//! Each text has its length in front, and numbers are varints.

use crate::codec::{put_bytes, put_varint, take_bytes, take_text, take_varint};
use crate::mutation::{Mutation, Time};
use bytes::Bytes;

/// A [`Mutation`] that borrows its texts. A column is a family and a qualifier.
#[derive(Clone, Copy, Debug)]
pub(crate) enum MutationRef<'a> {
    Set((&'a str, &'a [u8]), Time, &'a [u8]),
    Aggregate((&'a str, &'a [u8]), Time, i64),
    DeleteColumn((&'a str, &'a [u8]), i64, Option<i64>),
    DeleteFamily(&'a str),
    DeleteRow,
}

impl<'a> MutationRef<'a> {
    pub(crate) fn of(mutation: &'a Mutation) -> Self {
        match mutation {
            Mutation::Set { family, qualifier, time, value } => Self::Set((family, qualifier), *time, value),
            Mutation::Aggregate { family, qualifier, time, input } => {
                Self::Aggregate((family, qualifier), *time, *input)
            }
            Mutation::DeleteColumn { family, qualifier, from_us, to_us } => {
                Self::DeleteColumn((family, qualifier), *from_us, *to_us)
            }
            Mutation::DeleteFamily(family) => Self::DeleteFamily(family),
            Mutation::DeleteRow => Self::DeleteRow,
        }
    }

    /// About its length as bytes.
    pub(crate) fn bytes(self) -> usize {
        match self {
            Self::Set((family, qualifier), _, value) => 16 + family.len() + qualifier.len() + value.len(),
            _ => 64,
        }
    }

    pub(crate) fn put(self, out: &mut Vec<u8>) {
        match self {
            Self::Set(column, time, value) => {
                put_column(0, column, out);
                put_time(time, out);
                put_bytes(value, out);
            }
            Self::Aggregate(column, time, input) => {
                put_column(1, column, out);
                put_time(time, out);
                put_varint(input.cast_unsigned(), out);
            }
            Self::DeleteColumn(column, from_us, to_us) => {
                put_column(2, column, out);
                put_varint(from_us.cast_unsigned(), out);
                put_time(to_us.map_or(Time::Server, Time::Exact), out);
            }
            Self::DeleteFamily(family) => {
                out.push(3);
                put_bytes(family.as_bytes(), out);
            }
            Self::DeleteRow => out.push(4),
        }
    }

    fn take(from: &mut &'a [u8]) -> Option<Self> {
        let column = |from: &mut &'a [u8]| Some((take_text(from)?, take_bytes(from)?));
        Some(match from.split_off_first()? {
            0 => Self::Set(column(from)?, take_time(from)?, take_bytes(from)?),
            1 => Self::Aggregate(column(from)?, take_time(from)?, take_varint(from)?.cast_signed()),
            2 => match (column(from)?, take_varint(from)?.cast_signed(), take_time(from)?) {
                (column, from_us, Time::Exact(to_us)) => Self::DeleteColumn(column, from_us, Some(to_us)),
                (column, from_us, _) => Self::DeleteColumn(column, from_us, None),
            },
            3 => Self::DeleteFamily(take_text(from)?),
            4 => Self::DeleteRow,
            _ => return None,
        })
    }
}

/// The mutations of a list. A malformed one is none, and the caller must stop there.
pub(crate) fn each(mut list: &[u8]) -> impl Iterator<Item = Option<MutationRef<'_>>> {
    std::iter::from_fn(move || (!list.is_empty()).then(|| MutationRef::take(&mut list)))
}

/// The mutations of a list, which share its bytes.
pub(crate) fn owned(list: &Bytes) -> Option<Vec<Mutation>> {
    let owned = |mutation| match mutation {
        MutationRef::Set((family, qualifier), time, value) => {
            let (qualifier, value) = (list.slice_ref(qualifier), list.slice_ref(value));
            Mutation::Set { family: family.to_owned(), qualifier, time, value }
        }
        MutationRef::Aggregate((family, qualifier), time, input) => Mutation::Aggregate {
            family: family.to_owned(),
            qualifier: list.slice_ref(qualifier),
            time,
            input,
        },
        MutationRef::DeleteColumn((family, qualifier), from_us, to_us) => Mutation::DeleteColumn {
            family: family.to_owned(),
            qualifier: list.slice_ref(qualifier),
            from_us,
            to_us,
        },
        MutationRef::DeleteFamily(family) => Mutation::DeleteFamily(family.to_owned()),
        MutationRef::DeleteRow => Mutation::DeleteRow,
    };
    each(list).map(|mutation| mutation.map(owned)).collect()
}

fn put_column(kind: u8, (family, qualifier): (&str, &[u8]), out: &mut Vec<u8>) {
    out.push(kind);
    put_bytes(family.as_bytes(), out);
    put_bytes(qualifier, out);
}

fn put_time(time: Time, out: &mut Vec<u8>) {
    let (kind, time_us) = match time {
        Time::Server => return out.push(0),
        Time::Exact(time_us) => (1, time_us),
        Time::About(time_us) => (2, time_us),
    };
    out.push(kind);
    put_varint(time_us.cast_unsigned(), out);
}

fn take_time(from: &mut &[u8]) -> Option<Time> {
    match from.split_off_first()? {
        0 => Some(Time::Server),
        1 => Some(Time::Exact(take_varint(from)?.cast_signed())),
        2 => Some(Time::About(take_varint(from)?.cast_signed())),
        _ => None,
    }
}
