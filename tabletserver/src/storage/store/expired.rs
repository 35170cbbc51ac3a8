//! Rows whose newest version has expired, in key order, and those of which only some values have.

use super::value::Head;
use super::{Store, StoreError, after_row, split_stored, user_key};
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::journal::operation::Row;
use ebla_kernel::key;
use ebla_kernel::range::KeyRange;
use ebla_kernel::range_tombstones::RangeTombstones;

/// Where to look.
#[derive(Clone, Debug)]
pub struct ExpiredSpec {
    /// The table.
    pub table: TableId,
    /// The rows.
    pub range: KeyRange,
    /// First of them; empty for the first of the range.
    pub from: Bytes,
    /// Expired at this timestamp.
    pub at: Hlc,
    /// The rows were folded out of journals: each may have several values.
    pub are_folded: bool,
    /// Most rows to name.
    pub rows_max: usize,
    /// Most stored versions to look at.
    pub work_max: usize,
}

/// The expired rows of a page.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Expired {
    /// Expired rows and the timestamps of their newest versions.
    pub rows: Vec<(Bytes, Hlc)>,
    /// Rows that show another value since their latest one has ended.
    pub ended: Vec<Bytes>,
    /// Rows that expire later, and when. None for a row of which a value ends at some time.
    pub later: Vec<(Bytes, Option<u64>)>,
    /// Where to continue; none when the range is finished.
    pub next: Option<Bytes>,
}

/// Looks for expired rows.
///
/// # Errors
/// `Corrupt` or `Engine`.
pub fn expired(
    store: &dyn Store,
    tombstones: &RangeTombstones,
    spec: &ExpiredSpec,
) -> Result<Expired, StoreError> {
    let mut found = Expired::default();
    let mut cursor = store.cursor(spec.table, &spec.range)?;
    if spec.from.is_empty() {
        cursor.seek_first();
    } else {
        cursor.seek(&key::encode_row(spec.table, &spec.from, Hlc::MAX));
    }
    let mut work = 0;
    while let Some(stored) = cursor.stored_key()? {
        let (prefix, ts) = split_stored(stored)?;
        let prefix = prefix.to_vec();
        if found.rows.len() + found.ended.len() + found.later.len() >= spec.rows_max || work >= spec.work_max
        {
            found.next = Some(user_key(stored)?);
            return Ok(found);
        }
        work += 1;
        let head = Head::read(cursor.stored_head().0)?;
        let body = &cursor.stored_head().0[head.body_at..];
        if !head.is_tombstone() && head.is_expired(spec.at) {
            let key = user_key(stored)?;
            let is_hidden = tombstones.hides(&key, ts, spec.at);
            if !is_hidden {
                found.rows.push((key, ts));
            }
        } else if spec.are_folded && Row::has_several(body) {
            let row = Row::decode(body).map_err(|bad| StoreError::corrupt(format!("row: {bad}")))?;
            if row.may_end() {
                found.later.push((user_key(stored)?, None));
            }
            if row.ended(spec.at).is_some() {
                found.ended.push(user_key(stored)?);
            }
        } else if !head.is_tombstone() && head.expires_ms.is_some() {
            found.later.push((user_key(stored)?, head.expires_ms));
        }
        cursor.seek(&after_row(&prefix));
    }
    Ok(found)
}
