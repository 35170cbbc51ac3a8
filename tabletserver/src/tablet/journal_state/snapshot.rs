//! A journal as a scan sees it.
//!
//! Folded rows have versions, but a journal has none. So a scan of several pages clones the journal, and reads the store
//! at the position of that clone (k7). The clone shares its keys and values with the journal.

use super::copy::{CopyJournal, weight};
use super::limits::{SNAPSHOT_CHANGES_MAX, SNAPSHOTS_BYTES_MAX};
use bytes::Bytes;
use ebla_kernel::entry::LogEnd;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::Seq;
use ebla_kernel::journal::copy::Journal;
use ebla_kernel::journal::operation::Row;
use ebla_kernel::range::KeyRange;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The bytes that the snapshots of a server may still take.
pub(crate) struct SnapshotBudget(Arc<Semaphore>);

impl Default for SnapshotBudget {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(SNAPSHOTS_BYTES_MAX)))
    }
}

/// A journal at one moment.
pub(crate) struct JournalSnapshot {
    journal: Journal,
    /// Rows are read at the timestamp of this entry.
    pub at: LogEnd,
    /// The timestamp of the next entry, once the copy has one.
    next_ts: Arc<OnceLock<Hlc>>,
    _bytes: OwnedSemaphorePermit,
}

impl JournalSnapshot {
    /// None if the journal is not open, or too large.
    pub(crate) fn take(copy: &CopyJournal, budget: &SnapshotBudget) -> Option<Self> {
        copy.with(|open| {
            let (mut changes_left, mut bytes) = (SNAPSHOT_CHANGES_MAX, 0_u64);
            for operation in open.journal.operations() {
                changes_left = changes_left.checked_sub(operation.changes.len().max(1))?;
                bytes += weight(operation);
            }
            let permit = Arc::clone(&budget.0).try_acquire_many_owned(u32::try_from(bytes).ok()?).ok()?;
            let next_ts = Arc::clone(open.next_ts.get_or_insert_default());
            Some(Self { journal: open.journal.clone(), at: open.at, next_ts, _bytes: permit })
        })
        .flatten()
    }

    /// Whether the store still has its rows. Ask after the read.
    ///
    /// The garbage floor may be above `at`, as in an idle tablet. A version stays until the floor reaches a later one.
    pub(crate) fn is_readable(&self, copy: &CopyJournal, floor: Hlc) -> bool {
        copy.at()
            .is_some_and(|at| at.pos == self.at.pos || self.next_ts.get().is_some_and(|next| *next > floor))
    }

    /// As [`CopyJournal::show_all`].
    pub(crate) fn show_all(
        &self,
        range: &KeyRange,
        folded: BTreeMap<Bytes, Row>,
    ) -> Option<BTreeMap<Bytes, Row>> {
        show_all(&self.journal, range, folded, self.at.pos.seq)
    }

    /// As [`CopyJournal::narrowed`].
    pub(crate) fn narrowed(&self, range: &KeyRange, is_from_end: bool, rows_max: usize) -> KeyRange {
        narrowed(&self.journal, range, is_from_end, rows_max).unwrap_or_else(|| range.clone())
    }
}

pub(super) fn show_all(
    journal: &Journal,
    range: &KeyRange,
    mut folded: BTreeMap<Bytes, Row>,
    as_of: Seq,
) -> Option<BTreeMap<Bytes, Row>> {
    // A fold may have taken every key of the range out of the journal.
    if journal.applied() != as_of {
        return None;
    }
    for key in journal.keys_in(range) {
        folded.entry(key.clone()).or_default();
    }
    let show = |(key, row): (Bytes, Row)| {
        let shown = journal.show(&key, row, as_of)?;
        Some((key, shown))
    };
    folded.into_iter().map(show).collect()
}

pub(super) fn narrowed(
    journal: &Journal,
    range: &KeyRange,
    is_from_end: bool,
    rows_max: usize,
) -> Option<KeyRange> {
    let mut keys = journal.keys_in(range);
    if !is_from_end {
        let end = keys.nth(rows_max)?;
        return KeyRange::new(range.start().clone(), Some(end.clone())).ok();
    }
    let keys: Vec<&Bytes> = keys.collect();
    let start = keys.get(keys.len().checked_sub(rows_max)?)?;
    KeyRange::new(Bytes::clone(start), range.end().cloned()).ok()
}
