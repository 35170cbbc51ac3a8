//! Stored keys. All keys of a row begin with its head, so a row is one row group.
//!
//! ```text
//!   head     := esc(row key) · 00 01
//!   cell row := head · 01 · column · !time (8 BE)
//!   column   := family id (4 BE) · esc(qualifier) · 00 01
//!   token    := head · 02 · hash of the token (16)
//!   esc      := every 00 as 00 FF
//! ```

use bytes::Bytes;
use ebla_kernel::range::KeyRange;
use ebla_kernel::shape::row_groups::RowGroups;
use std::cmp::Reverse;

const END: [u8; 2] = [0, 1];
const CELLS: u8 = 1;
const TOKENS: u8 = 2;

pub(crate) const GROUPS: RowGroups<'static> = RowGroups { count: 1, separator: &END };

/// What tells the cells of a row apart. It has the order of their stored keys.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Name {
    pub column: Column,
    pub time_us: Reverse<i64>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, borsh::BorshSerialize, borsh::BorshDeserialize)]
pub(crate) struct Column {
    pub family: u32,
    pub qualifier: Bytes,
}

impl Column {
    pub(crate) fn at(&self, time_us: i64) -> Name {
        Name { column: self.clone(), time_us: Reverse(time_us) }
    }

    /// The least column above this one.
    pub(crate) fn successor(&self) -> Self {
        Self { family: self.family, qualifier: successor(&self.qualifier) }
    }

    /// The least column of a family.
    pub(crate) fn first_of(family: u32) -> Self {
        Self { family, qualifier: Bytes::new() }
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
    pub(crate) fn column(&self, column: &Column) -> Bytes {
        self.column_key(column).into()
    }

    pub(crate) fn cell(&self, name: &Name) -> Bytes {
        let mut key = self.column_key(&name.column);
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

    fn column_key(&self, column: &Column) -> Vec<u8> {
        let mut key = Vec::with_capacity(self.0.len() + column.qualifier.len() + 15);
        key.extend_from_slice(&self.0);
        key.push(CELLS);
        key.extend(column.family.to_be_bytes());
        put_escaped(&column.qualifier, &mut key);
        key
    }
}

/// The least key above `key`.
pub(crate) fn successor(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}

/// The stored keys of a range of rows.
pub(crate) fn stored_range(rows: &KeyRange) -> KeyRange {
    if let Some(row) = rows.only_key() {
        return HeadKey::of(row).group();
    }
    let range = KeyRange::new(HeadKey::of(rows.start()).0, rows.end().map(|end| HeadKey::of(end).0));
    range.expect("escaping keeps the order")
}

/// The rows that have a stored key in a range, whatever its bounds are.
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
