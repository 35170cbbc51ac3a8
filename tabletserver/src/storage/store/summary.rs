//! What a transaction must know of a range that it has read, or that it wants to be empty.

use super::dead::survey::{Skipped, Survey};
use super::dead::walk::Walk;
use super::scan_spec::{Files, Order};
use super::value::Head;
use super::{Store, StoreError, pass_row, split_stored, user_key};
use ebla_kernel::constraint::has_only_entries;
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

/// Looks at the newest version of each row. It skips dead ranges, so the newest timestamp may be too low if it is
/// not above the snapshot.
///
/// # Errors
/// `Corrupt` or `Engine`.
pub fn summarize(
    store: &dyn Store,
    tombstones: &RangeTombstones,
    spec: &SummarySpec<'_>,
) -> Result<Found, StoreError> {
    let mut newest = tombstones.newest_overlapping(spec.range).unwrap_or_default();
    let (mut is_empty, mut expires_ms, mut last) = (true, None, Vec::<u8>::new());
    let needs_keys = spec.skips_hidden || !tombstones.is_empty();
    // Only the check of a foreign key and a read by index ask for entries.
    let has_rows = !has_only_entries(spec.range);
    let is_skipped = |key: &[u8]| spec.skips_hidden && (is_hidden(key) || has_rows && is_entry(key));
    let (table, at) = (spec.table, spec.snapshot.unwrap_or(spec.now));
    let survey = Survey { store, tombstones, table, at, order: Order::Forward, files: Files::Read };
    let mut walk = Walk::open(survey, spec.range.clone())?;
    while spec.snapshot.map_or(is_empty, |at| newest <= at) {
        let here = match walk.cursor.stored_key() {
            Ok(Some(here)) if !walk.is_skip_due() => Some(here),
            Ok(_) | Err(_) => walk.skip(&last, usize::MAX, &mut Skipped::default())?,
        };
        let Some(here) = here else { break };
        here.clone_into(&mut last);
        let ((prefix, ts), head) = (split_stored(&last)?, Head::read(walk.cursor.stored_head().0)?);
        let key = needs_keys.then(|| user_key(&last)).transpose()?;
        let counts = !key.is_some_and(|key| is_skipped(&key) || tombstones.hides(&key, ts, Hlc::MAX));
        if counts {
            newest = newest.max(ts);
            if head.is_live(at) {
                (is_empty, expires_ms) = (false, head.expires_ms.into_iter().chain(expires_ms).min());
            }
        }
        walk.note_row(counts && head.is_live(at));
        pass_row(&mut *walk.cursor, prefix)
            .or_else(|error| if error.is_stall() { Ok(()) } else { Err(error) })?;
    }
    Ok(Found::Range { newest, is_empty, expires_ms })
}
