//! Stored keys. All keys of a row begin with its head, so a row is one row group.
//!
//! ```text
//!   head     := esc(row key) · 00 01
//!   cell row := head · 01 · column · !time (8 BE)
//!   column   := family id (4 BE) · esc(qualifier) · 00 01
//!   token    := head · 02 · hash of the token (16)
//!   esc      := every 00 as 00 FF
//! ```

use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use ebla_kernel::key::successor;
use ebla_kernel::range::KeyRange;
use ebla_kernel::shape::row_groups::RowGroups;
use std::cmp::Reverse;

const END: [u8; 2] = [0, 1];
const CELLS: u8 = 1;
const TOKENS: u8 = 2;

pub(crate) const GROUPS: RowGroups<'static> = RowGroups { count: 1, separator: &END };

/// What tells the cells of a row apart. It has the order of their stored keys.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Name<Q = Bytes> {
    pub column: Column<Q>,
    pub time_us: Reverse<i64>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, BorshSerialize, BorshDeserialize)]
pub(crate) struct Column<Q = Bytes> {
    pub family: u32,
    pub qualifier: Q,
}

/// Names within a head or a request are borrowed, so a cell costs no allocation.
pub(crate) type NameRef<'a> = Name<&'a [u8]>;
pub(crate) type ColumnRef<'a> = Column<&'a [u8]>;

impl Name {
    pub(crate) fn borrowed(&self) -> NameRef<'_> {
        self.column.borrowed().at(self.time_us.0)
    }
}

impl<Q: AsRef<[u8]> + Default> Column<Q> {
    pub(crate) fn at(self, time_us: i64) -> Name<Q> {
        Name { column: self, time_us: Reverse(time_us) }
    }

    pub(crate) fn borrowed(&self) -> ColumnRef<'_> {
        Column { family: self.family, qualifier: self.qualifier.as_ref() }
    }

    /// The least column of a family.
    pub(crate) fn first_of(family: u32) -> Self {
        Self { family, qualifier: Q::default() }
    }
}

impl Column {
    /// The least column above this one.
    pub(crate) fn successor(&self) -> Self {
        Self { family: self.family, qualifier: successor(&self.qualifier) }
    }
}

/// The key of a head.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct HeadKey(pub Bytes);

impl HeadKey {
    pub(crate) fn of(row: &[u8]) -> Self {
        let mut key = Vec::with_capacity(row.len() + END.len());
        put_escaped(row, &mut key);
        Self(key.into())
    }

    /// Whether `stored` is the head of `row`.
    pub(crate) fn is_of(stored: &[u8], row: &[u8]) -> bool {
        if row.contains(&0) { Self::of(row).0 == stored } else { stored.strip_suffix(&END) == Some(row) }
    }

    /// The head with which a stored key begins, and the key of its row.
    pub(crate) fn within(stored: &Bytes) -> Option<(Self, Bytes)> {
        let (row, length) = take_escaped(stored)?;
        Some((Self(stored.slice(..length)), row))
    }

    /// All stored keys of the row.
    pub(crate) fn group(&self) -> KeyRange {
        KeyRange::prefix(self.0.clone())
    }

    /// The least stored key above the row.
    pub(crate) fn end(&self) -> Bytes {
        [&self.0[..self.0.len() - 1], &[END[1] + 1]].concat().into()
    }

    /// Its cell rows.
    pub(crate) fn cells(&self) -> KeyRange {
        KeyRange::prefix([&self.0[..], &[CELLS]].concat().into())
    }

    /// The cell rows of a family.
    pub(crate) fn family(&self, family: u32) -> KeyRange {
        KeyRange::prefix([&self.0[..], &[CELLS], &family.to_be_bytes()].concat().into())
    }

    /// What the cell rows of a column begin with.
    pub(crate) fn column(&self, column: ColumnRef<'_>) -> Bytes {
        self.column_key(column).into()
    }

    pub(crate) fn cell(&self, name: NameRef<'_>) -> Bytes {
        let mut key = self.column_key(name.column);
        key.extend((!name.time_us.0.cast_unsigned()).to_be_bytes());
        key.into()
    }

    pub(crate) fn token(&self, token: &[u8]) -> Bytes {
        [&self.0[..], &[TOKENS], &xxhash_rust::xxh3::xxh3_128(token).to_be_bytes()].concat().into()
    }

    /// The name in the key of one of its cell rows.
    pub(crate) fn name_in(&self, stored: &Bytes) -> Option<Name> {
        let (column, time) = stored.split_last_chunk()?;
        let time_us = Reverse(i64::try_from(!u64::from_be_bytes(*time)).ok()?);
        Some(Name { column: self.column_in(&stored.slice_ref(column))?, time_us })
    }

    /// The inverse of [`Self::column`].
    pub(crate) fn column_in(&self, stored: &Bytes) -> Option<Column> {
        let (family, rest) = stored.strip_prefix(&self.0[..])?.strip_prefix(&[CELLS])?.split_first_chunk()?;
        let (qualifier, length) = take_escaped(&stored.slice_ref(rest))?;
        (length == rest.len()).then_some(Column { family: u32::from_be_bytes(*family), qualifier })
    }

    fn column_key(&self, column: ColumnRef<'_>) -> Vec<u8> {
        let mut key = Vec::with_capacity(self.0.len() + column.qualifier.len() + 15);
        key.extend_from_slice(&self.0);
        key.push(CELLS);
        key.extend(column.family.to_be_bytes());
        put_escaped(column.qualifier, &mut key);
        key
    }
}

/// The stored keys of a range of rows.
pub(crate) fn stored_range(rows: &KeyRange) -> KeyRange {
    if let Some(row) = rows.only_key() {
        return HeadKey::of(row).group();
    }
    let range = KeyRange::new(HeadKey::of(rows.start()).0, rows.end().map(|end| HeadKey::of(end).0));
    range.expect("escaping keeps the order")
}

/// The rows that have a stored key in a range with any bounds.
pub(crate) fn rows_in(stored: &KeyRange) -> Option<KeyRange> {
    let start = HeadKey::within(stored.start()).map_or_else(|| row_from(stored.start()), |(_, row)| row);
    KeyRange::new(start, stored.end().map(|end| row_from(end))).ok()
}

/// The least row key whose head is not below `stored`.
pub(crate) fn row_from(stored: &[u8]) -> Bytes {
    let (mut row, mut rest) = (Vec::new(), stored);
    loop {
        let (byte, length) = match rest {
            [] | [0] | [0, 0, ..] | [0, 1] => return row.into(),
            [0, 0xFF, ..] => (0, 2),
            [0, ..] => return successor(&row),
            [byte, ..] => (*byte, 1),
        };
        row.push(byte);
        rest = &rest[length..];
    }
}

fn put_escaped(name: &[u8], out: &mut Vec<u8>) {
    for part in name.split_inclusive(|byte| *byte == 0) {
        out.extend_from_slice(part);
        out.extend(part.ends_with(&[0]).then_some(0xFF));
    }
    out.extend(END);
}

/// A name, and the length of its escaped form.
fn take_escaped(from: &Bytes) -> Option<(Bytes, usize)> {
    let zero = from.iter().position(|byte| *byte == 0)?;
    if from[zero..].starts_with(&END) {
        return Some((from.slice(..zero), zero + END.len()));
    }
    let length = GROUPS.prefix_len(from)?;
    let name = row_from(&from[..length]);
    (HeadKey::of(&name).0 == from[..length]).then_some((name, length))
}
