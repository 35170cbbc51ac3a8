//! Reads stored rows in rising order, a chunk at a time. Chunks grow while all their rows are used.

use crate::limits::{CHUNK_ROWS_MAX, CHUNK_ROWS_MIN};
use bytes::Bytes;
use ebla_kernel::edit::{Order, Rows, Stop};
use ebla_kernel::key::successor;
use ebla_kernel::range::KeyRange;

/// What follows a key.
pub(super) enum Found {
    Row(Bytes, Bytes),
    /// No live row lies below this key, and reading further would take long.
    Gap(Bytes),
    End,
}

#[derive(Default)]
pub(super) struct Ahead {
    /// The keys that were read.
    covered: Option<KeyRange>,
    rows: Vec<(Bytes, Bytes)>,
    /// Rows of the chunk that were used.
    used: usize,
    /// Stored rows that were fetched since the caller took this number.
    pub work: usize,
}

impl Ahead {
    /// The first row from `from` on. It reads up to `to`, but may give a row beyond that it has read before.
    pub(super) fn first(
        &mut self,
        rows: &mut Rows<'_>,
        from: &Bytes,
        to: Option<&Bytes>,
    ) -> Result<Found, Stop> {
        let mut from = from.clone();
        if let Some(covered) = self.covered.as_ref().filter(|covered| covered.contains(&from)) {
            if let Some((key, value)) = self.rows.get(self.rows.partition_point(|(key, _)| *key < from)) {
                self.used += 1;
                return Ok(Found::Row(key.clone(), value.clone()));
            }
            let Some(end) = covered.end() else { return Ok(Found::End) };
            from = end.clone();
        }
        let Ok(range) = KeyRange::new(from.clone(), to.cloned()) else { return Ok(Found::End) };
        let chunk =
            rows.scan(&range, Order::Forward, (2 * self.used).clamp(CHUNK_ROWS_MIN, CHUNK_ROWS_MAX))?;
        let rest = chunk.rest.map(|rest| rest.start().clone());
        self.work +=
            chunk.rows.len().max(if chunk.rows.is_empty() && rest.is_some() { CHUNK_ROWS_MAX } else { 1 });
        self.covered = KeyRange::new(from, rest.clone().or_else(|| to.cloned())).ok();
        (self.rows, self.used) = (chunk.rows, 1);
        Ok(match (self.rows.first(), rest) {
            (Some((key, value)), _) => Found::Row(key.clone(), value.clone()),
            (None, Some(rest)) => Found::Gap(rest),
            (None, None) => Found::End,
        })
    }
}

/// The first `count` rows of a range, or all if it has fewer.
pub(super) fn first_rows(rows: &mut Rows<'_>, range: &KeyRange, count: usize) -> Result<Vec<Bytes>, Stop> {
    let mut keys = Vec::new();
    each_row(rows, range, count, |key, _| {
        keys.push(key);
        Ok(keys.len() < count)
    })?;
    Ok(keys)
}

/// Gives the rows of a range to `take`, until that returns false. About `expected` are wanted.
pub(super) fn each_row(
    rows: &mut Rows<'_>,
    range: &KeyRange,
    expected: usize,
    mut take: impl FnMut(Bytes, Bytes) -> Result<bool, Stop>,
) -> Result<(), Stop> {
    let mut rest = Some(range.clone());
    while let Some(range) = rest {
        let chunk = rows.scan(&range, Order::Forward, expected.clamp(1, CHUNK_ROWS_MAX))?;
        for (key, value) in chunk.rows {
            if !take(key, value)? {
                return Ok(());
            }
        }
        rest = chunk.rest;
    }
    Ok(())
}

/// The keys of a range from `from` on.
pub(super) fn range_from(range: &KeyRange, from: Bytes) -> Option<KeyRange> {
    KeyRange::new(from, range.end().cloned()).ok()
}

/// The keys of a range above `key`.
pub(super) fn range_above(range: &KeyRange, key: &[u8]) -> Option<KeyRange> {
    range_from(range, successor(key))
}
