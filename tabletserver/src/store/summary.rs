//! What a transaction must know of a range that it has read, or that it wants to be empty.

use super::limits::VERSIONS_STEPPED_MAX;
use super::value::Head;
use super::{Cursor, Store, StoreError, after_row, split_stored, ts_of, user_key};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::key::is_entry;
use ebla_kernel::key::is_hidden;
use ebla_kernel::range::KeyRange;
use ebla_kernel::range_tombstones::RangeTombstones;
use ebla_kernel::transaction::Found;

/// The range to summarize.
pub struct SummarySpec<'a> {
    /// The table.
    pub table: TableId,
    /// The rows.
    pub range: &'a KeyRange,
    /// The summary ends at the first version above this. Without one it ends at the first live row.
    pub snapshot: Option<Hlc>,
    /// Tells which rows are live, if there is no snapshot.
    pub now: Hlc,
    /// Whether to leave out [hidden rows](is_hidden).
    pub skips_hidden: bool,
}

/// Looks at the newest version of each row.
///
/// # Errors
/// `Corrupt` or `Engine`.
pub fn summarize(
    store: &dyn Store,
    tombstones: &RangeTombstones,
    spec: &SummarySpec<'_>,
) -> Result<Found, StoreError> {
    let mut newest = tombstones.overlapping(spec.range).map(|deleted| deleted.ts).max().unwrap_or_default();
    let (mut is_empty, mut expires_ms, mut row) = (true, None, Vec::new());
    let needs_keys = spec.skips_hidden || !tombstones.is_empty();
    // Only the check of a foreign key asks for entries, and its range lies among them.
    let has_rows = !is_entry(spec.range.start()) || spec.snapshot.is_some();
    let is_skipped = |key: &[u8]| spec.skips_hidden && (is_hidden(key) || has_rows && is_entry(key));
    let mut cursor = store.cursor(spec.table, spec.range)?;
    cursor.seek_first();
    while spec.snapshot.map_or(is_empty, |at| newest <= at)
        && let Some(stored) = cursor.stored_key()?
    {
        let ((prefix, ts), head) = (split_stored(stored)?, Head::read(cursor.stored_head().0)?);
        let key = needs_keys.then(|| user_key(stored)).transpose()?;
        if !key.is_some_and(|key| is_skipped(&key) || tombstones.hides(&key, ts, Hlc::MAX)) {
            newest = newest.max(ts);
            if head.is_live(spec.snapshot.unwrap_or(spec.now)) {
                (is_empty, expires_ms) = (false, head.expires_ms.into_iter().chain(expires_ms).min());
            }
        }
        prefix.clone_into(&mut row);
        pass_row(&mut *cursor, &row)?;
    }
    Ok(Found::Range { newest, is_empty, expires_ms })
}

fn pass_row(cursor: &mut dyn Cursor, prefix: &[u8]) -> Result<(), StoreError> {
    for _ in 0..VERSIONS_STEPPED_MAX {
        cursor.step();
        if ts_of(cursor, prefix)?.is_none() {
            return Ok(());
        }
    }
    cursor.seek(&after_row(prefix));
    Ok(())
}
