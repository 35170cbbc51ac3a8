//! The order of rows in a store: `table id (4 bytes BE) · escaped key · 00 01 · !ts (8 bytes BE)`.
//!
//! Escaping keeps order (`00` becomes `00 FF`, the end mark `00 01` sorts below every
//! continuation), the inverted timestamp puts the newest version of a key first. So a point
//! read is one seek and `(key, ts)` names one version for ever. Everything but the last
//! eight bytes is the row's prefix, the same for all versions of one key.
//!
//! Range tombstones stand under table id 0: `0 · 'R' · table id · escaped(from) · 00 01 · !ts`.
//! Worked bytes: `docs/internals/formats.md`.

use crate::hlc::Hlc;
use crate::ids::TableId;
use crate::range::KeyRange;
use bytes::{BufMut, Bytes};

/// Bytes of the inverted timestamp at the end of a stored key.
pub const TS_BYTES: usize = 8;

/// A dialect ends a key with these bytes to make its row *large*. Servers keep large rows apart, and scans of edits leave
/// them out. Such a row should be written once.
pub const LARGE_MARK: &[u8] = b"\xffebla.large\xff";

/// The key of a hidden row ends with these bytes and an id.
pub const HIDDEN_MARK: &[u8] = b"\xffreplica";

const HIDDEN_ID_BYTES: usize = 16;
const ESCAPE: u8 = 0x00;
const ESCAPED_ZERO: u8 = 0xFF;
const END: u8 = 0x01;
const RANGE_TOMBSTONE_TAG: u8 = b'R';
const SYSTEM: TableId = TableId(0);

/// Whether a key is that of a large row.
#[must_use]
#[inline]
pub fn is_large(key: &[u8]) -> bool {
    key.ends_with(LARGE_MARK)
}

/// The same for a stored key.
#[must_use]
pub fn is_stored_large(stored: &[u8]) -> bool {
    stored.len().checked_sub(2 + TS_BYTES).is_some_and(|end| is_large(&stored[..end]))
        && matches!(decode(stored), Ok(StoredKey::Row { key, .. }) if is_large(&key))
}

/// The key of each [entry](crate::constraint) begins with this, and the id of its constraint.
pub const ENTRY_MARK: &[u8] = b"\xffebla.entry\xff\0";

/// Whether a key is that of an entry.
#[must_use]
#[inline]
pub fn is_entry(key: &[u8]) -> bool {
    key.starts_with(ENTRY_MARK)
}

/// Whether a key is that of a hidden row, in a table that [has them](crate::definition::Definitions::hides_rows).
#[must_use]
#[inline]
pub fn is_hidden(key: &[u8]) -> bool {
    key.split_last_chunk::<HIDDEN_ID_BYTES>().is_some_and(|(rest, _)| rest.ends_with(HIDDEN_MARK))
        && !is_entry(key)
}

/// A stored key that no encoder wrote.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MalformedKey;

/// A stored key taken apart.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StoredKey {
    /// One version of a row.
    Row {
        /// The row's table.
        table: TableId,
        /// The user's key.
        key: Vec<u8>,
        /// When the version was written.
        ts: Hlc,
    },
    /// A range tombstone; its value is the upper end.
    RangeTombstone {
        /// The table it covers.
        table: TableId,
        /// First key that it covers.
        from: Vec<u8>,
        /// When it was written.
        ts: Hlc,
    },
}

/// The prefix of all versions of `key`.
#[must_use]
pub fn row_prefix(table: TableId, key: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(4 + key.len() + 2 + TS_BYTES);
    out.extend_from_slice(&table.0.to_be_bytes());
    escape_into(key, &mut out);
    out
}

/// The stored key of one version of a row.
#[must_use]
pub fn encode_row(table: TableId, key: &[u8], ts: Hlc) -> Vec<u8> {
    let mut out = Vec::with_capacity(4 + key.len() + 2 + TS_BYTES);
    put_row(table, key, ts, &mut out);
    out
}

/// Appends the same to `out`.
pub fn put_row(table: TableId, key: &[u8], ts: Hlc, out: &mut Vec<u8>) {
    out.extend_from_slice(&table.0.to_be_bytes());
    escape_into(key, out);
    push_ts(ts, out);
}

/// The stored key of a range tombstone that begins at `from`.
#[must_use]
pub fn encode_range_tombstone(table: TableId, from: &[u8], ts: Hlc) -> Vec<u8> {
    let mut out = range_tombstones_of(table);
    escape_into(from, &mut out);
    push_ts(ts, &mut out);
    out
}

/// The prefix of all range tombstones of `table`.
#[must_use]
pub fn range_tombstones_of(table: TableId) -> Vec<u8> {
    let mut out = Vec::with_capacity(32);
    out.extend_from_slice(&SYSTEM.0.to_be_bytes());
    out.push(RANGE_TOMBSTONE_TAG);
    out.extend_from_slice(&table.0.to_be_bytes());
    out
}

/// The stored keys, as `[from, to)`, of all rows of `table` whose key lies in `range`.
#[must_use]
pub fn row_bounds(table: TableId, range: &KeyRange) -> (Vec<u8>, Vec<u8>) {
    let mut from = table.0.to_be_bytes().to_vec();
    escape_open_into(range.start(), &mut from);
    let to = match range.end() {
        Some(end) => {
            let mut to = table.0.to_be_bytes().to_vec();
            escape_open_into(end, &mut to);
            to
        }
        None => match table.0.checked_add(1) {
            Some(next) => next.to_be_bytes().to_vec(),
            None => vec![0xFF; 5],
        },
    };
    (from, to)
}

/// Takes a stored key apart.
///
/// # Errors
/// `MalformedKey` when no encoder of this module can have written it.
pub fn decode(stored: &[u8]) -> Result<StoredKey, MalformedKey> {
    let (table, rest) = split_table(stored)?;
    if table != SYSTEM {
        let (key, ts) = split_key_and_ts(rest)?;
        return Ok(StoredKey::Row { table, key, ts });
    }
    let (tag, rest) = rest.split_first().ok_or(MalformedKey)?;
    if *tag != RANGE_TOMBSTONE_TAG {
        return Err(MalformedKey);
    }
    let (table, rest) = split_table(rest)?;
    let (from, ts) = split_key_and_ts(rest)?;
    Ok(StoredKey::RangeTombstone { table, from, ts })
}

/// Appends the user's key of a row to `out`. It is never longer than the stored key.
///
/// # Errors
/// `MalformedKey` for anything but the stored key of a row; `out` may then have a part of it.
pub fn put_user_key(stored: &[u8], out: &mut impl BufMut) -> Result<(), MalformedKey> {
    let (table, rest) = split_table(stored)?;
    if table == SYSTEM {
        return Err(MalformedKey);
    }
    let (escaped, _) = split_ts(rest)?;
    unescape_into(escaped, out)
}

/// The user's key within the prefix of a row. None if it needs [`put_user_key`], because it is escaped or malformed.
#[inline]
#[must_use]
pub fn plain_user_key(prefix: &[u8]) -> Option<&[u8]> {
    let (table, rest) = split_table(prefix).ok()?;
    let key = rest.strip_suffix(&[ESCAPE, END])?;
    // Without an early exit, the loop is vectorized.
    (table != SYSTEM && key.iter().fold(true, |is_plain, byte| is_plain & (*byte != ESCAPE))).then_some(key)
}

/// The prefix and the timestamp of a stored key; a cheap look for those who compare rows
/// without needing the user's key.
///
/// # Errors
/// `MalformedKey` when the key is too short to end in a timestamp.
#[inline]
pub fn split_ts(stored: &[u8]) -> Result<(&[u8], Hlc), MalformedKey> {
    let at = stored.len().checked_sub(TS_BYTES).ok_or(MalformedKey)?;
    let (prefix, ts) = stored.split_at(at);
    let ts: [u8; TS_BYTES] = ts.try_into().map_err(|_| MalformedKey)?;
    Ok((prefix, Hlc(!u64::from_be_bytes(ts))))
}

/// The least user key above `key`.
#[must_use]
pub fn successor(key: &[u8]) -> Bytes {
    let mut next = Vec::with_capacity(key.len() + 1);
    next.extend_from_slice(key);
    next.push(0);
    next.into()
}

fn push_ts(ts: Hlc, out: &mut Vec<u8>) {
    out.extend_from_slice(&(!ts.0).to_be_bytes());
}

fn escape_into(key: &[u8], out: &mut Vec<u8>) {
    escape_open_into(key, out);
    out.extend_from_slice(&[ESCAPE, END]);
}

/// Escapes without the end mark: at or below every stored key of `key`, above all smaller keys.
fn escape_open_into(key: &[u8], out: &mut Vec<u8>) {
    for part in key.split_inclusive(|byte| *byte == ESCAPE) {
        out.extend_from_slice(part);
        if part.last() == Some(&ESCAPE) {
            out.push(ESCAPED_ZERO);
        }
    }
}

#[inline]
fn split_table(stored: &[u8]) -> Result<(TableId, &[u8]), MalformedKey> {
    let (table, rest) = stored.split_first_chunk::<4>().ok_or(MalformedKey)?;
    Ok((TableId(u32::from_be_bytes(*table)), rest))
}

fn split_key_and_ts(stored: &[u8]) -> Result<(Vec<u8>, Hlc), MalformedKey> {
    let (escaped, ts) = split_ts(stored)?;
    Ok((unescape(escaped)?, ts))
}

fn unescape(escaped: &[u8]) -> Result<Vec<u8>, MalformedKey> {
    let mut key = Vec::with_capacity(escaped.len().saturating_sub([ESCAPE, END].len()));
    unescape_into(escaped, &mut key)?;
    Ok(key)
}

fn unescape_into(escaped: &[u8], out: &mut impl BufMut) -> Result<(), MalformedKey> {
    let mut rest = escaped.strip_suffix(&[ESCAPE, END]).ok_or(MalformedKey)?;
    while let Some(at) = rest.iter().position(|byte| *byte == ESCAPE) {
        let (upto, behind) = rest.split_at(at + 1);
        out.put_slice(upto);
        rest = behind.strip_prefix(&[ESCAPED_ZERO]).ok_or(MalformedKey)?;
    }
    out.put_slice(rest);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn key() -> impl Strategy<Value = Vec<u8>> {
        proptest::collection::vec(prop_oneof![Just(0u8), Just(1), Just(0xFF), any::<u8>()], 0..6)
    }

    #[test]
    fn a_hidden_key_ends_with_the_mark_and_an_id() {
        let hidden = [15, 16, 17].map(|bytes| is_hidden(&[b"a/", HIDDEN_MARK, &vec![0; bytes]].concat()));
        assert_eq!(hidden, [false, true, false]);
        assert!(!is_hidden(HIDDEN_MARK));
    }

    proptest! {
        #[test]
        fn order_of_stored_keys_is_key_then_newest_first(a in key(), b in key(), s: u64, t: u64) {
            let (x, y) = (encode_row(TableId(7), &a, Hlc(s)), encode_row(TableId(7), &b, Hlc(t)));
            prop_assert_eq!(x.cmp(&y), a.cmp(&b).then(t.cmp(&s)));
        }

        #[test]
        fn decode_gives_back_what_was_encoded(key in key(), table in 1u32.., ts: u64) {
            let (table, ts) = (TableId(table), Hlc(ts));
            prop_assert_eq!(
                decode(&encode_row(table, &key, ts)),
                Ok(StoredKey::Row { table, key: key.clone(), ts })
            );
            let mut out = Vec::new();
            prop_assert_eq!(put_user_key(&encode_row(table, &key, ts), &mut out), Ok(()));
            prop_assert_eq!(&out, &key);
            let tombstone = encode_range_tombstone(table, &key, ts);
            prop_assert_eq!(put_user_key(&tombstone, &mut out), Err(MalformedKey));
            prop_assert_eq!(
                decode(&encode_range_tombstone(table, &key, ts)),
                Ok(StoredKey::RangeTombstone { table, from: key, ts })
            );
        }

        #[test]
        fn bounds_hold_exactly_the_rows_of_the_range(a in key(), b in key(), probe in key(), ts: u64) {
            if let Ok(range) = KeyRange::new(a.into(), Some(b.into())) {
                let (from, to) = row_bounds(TableId(3), &range);
                let stored = encode_row(TableId(3), &probe, Hlc(ts));
                prop_assert_eq!(from <= stored && stored < to, range.contains(&probe));
            }
        }

        #[test]
        fn decode_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..40)) {
            let _ = decode(&bytes);
        }
    }

    #[test]
    fn worked_bytes_of_the_documentation() {
        let stored = encode_row(TableId(1), b"a\0b", Hlc(2));
        assert_eq!(
            stored,
            [0, 0, 0, 1, b'a', 0, 0xFF, b'b', 0, 1, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFD]
        );
    }
}
