//! A survey finds the next row that may be live, and records the rows before it as a dead range.
//!
//! It records only what it has read from the store during a fill. The cursor and the range tombstones of its caller
//! are older, and may lack a write or a revert.

use super::set::{Period, Rest};
use crate::storage::store::limits::{CURSOR_WORK, SURVEY_BYTES_PER_WORK, VERSIONS_STEPPED_MAX};
use crate::storage::store::scan_spec::{Files, Order};
use crate::storage::store::value::Head;
use crate::storage::store::{Cursor, Store, StoreError, pass_row, seek_start, split_stored, ts_of, user_key};
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::range::KeyRange;
use ebla_kernel::range_tombstones::{RangeTombstone, RangeTombstones};

/// The read for which dead rows are skipped.
#[derive(Clone, Copy)]
pub struct Survey<'a> {
    pub store: &'a dyn Store,
    pub tombstones: &'a RangeTombstones,
    pub table: TableId,
    pub at: Hlc,
    pub order: Order,
    pub files: Files,
}

/// What some surveys have done.
#[derive(Default)]
pub struct Skipped {
    /// Their cost, in the versions that a page counts.
    pub work: usize,
    /// Dead rows that they have read.
    pub rows: u64,
    /// Where the next page continues, if they have used up the work of this one.
    pub next: Option<Bytes>,
    /// They have skipped a known dead range.
    pub(super) has_hit: bool,
}

impl Survey<'_> {
    /// What follows the dead rows at the beginning of `range`; none if it has no others.
    pub(super) fn run(
        &self,
        range: &KeyRange,
        work_max: usize,
        skipped: &mut Skipped,
    ) -> Result<Option<Rest>, StoreError> {
        let mut range = range.clone();
        skipped.next = None;
        let Some(ranges) = self.store.dead_ranges(self.table) else {
            return Ok(Some(Rest { gap: range.clone(), range }));
        };
        while let Some((fill, rest)) = ranges.begin_fill(self.table, &range, (self.order, self.at)) {
            skipped.has_hit |= rest.range != range;
            let found = self.read(&rest.gap, work_max, skipped);
            ranges.end_fill(self.table, fill, found.as_ref().ok().cloned().flatten());
            let Some((dead, _)) = found? else { return Ok(Some(rest)) };
            let Some(after) = self.order.after(&rest.range, &dead) else { break };
            range = after;
            let gap = self.order.after(&rest.gap, &dead);
            if gap.is_some() || skipped.next.is_some() {
                return Ok(Some(Rest { gap: gap.unwrap_or_else(|| range.clone()), range }));
            }
        }
        skipped.next = None;
        Ok(None)
    }

    /// The dead beginning of a gap.
    fn read(
        &self,
        gap: &KeyRange,
        work_max: usize,
        skipped: &mut Skipped,
    ) -> Result<Option<(KeyRange, Period)>, StoreError> {
        let mut cursor = match self.files {
            Files::Read => self.store.cursor(self.table, gap)?,
            // Many deletion markers take as long as a file.
            Files::NotRead => self.store.stalling_cursor(self.table, gap, self.files)?,
        };
        seek_start(&mut *cursor, self.order);
        skipped.work += CURSOR_WORK;
        let (mut died, mut prefix, mut deletion) = (Period::EMPTY, Vec::new(), None);
        let dead = loop {
            let Some(stored) = cursor.stored_key()? else { break Some(gap.clone()) };
            let (key, (row, ts)) = (user_key(stored)?, split_stored(stored)?);
            row.clone_into(&mut prefix);
            let is_spent = skipped.rows > 0 && skipped.work >= work_max;
            skipped.work += 1 + cursor.stored_head().1 / SURVEY_BYTES_PER_WORK;
            let newest = match self.order {
                Order::Forward => (ts, Head::read(cursor.stored_head().0)?),
                Order::Reverse => pass_row_back(&mut *cursor, &prefix, ts)?,
            };
            let Some(since) = self.dead_since(&key, newest, &mut deletion)? else {
                break self.order.before(gap, &KeyRange::only(&key));
            };
            died = died.hull(Period { first: since, last: since });
            if is_spent {
                // The dead range ends where the next page begins, so that theirs adjoin.
                skipped.next = Some(key.clone());
                break match self.order {
                    Order::Forward => self.order.before(gap, &KeyRange::only(&key)),
                    Order::Reverse => Order::Forward.starting_at(gap, key),
                };
            }
            skipped.rows += 1;
            if self.order == Order::Forward {
                pass_row(&mut *cursor, &prefix)?;
            }
        };
        Ok(dead.map(|dead| (dead, died)))
    }

    /// Since when a row with this newest version is dead. None if it is live, or was written after the read.
    /// `deletion` is the stored range tombstone that has hidden the row before, and probably hides this one too.
    fn dead_since(
        &self,
        key: &[u8],
        (ts, head): (Hlc, Head),
        deletion: &mut Option<RangeTombstone>,
    ) -> Result<Option<Hlc>, StoreError> {
        if ts > self.at {
            return Ok(None);
        }
        if !head.is_live(self.at) {
            let expires_ms = head.expires_ms.filter(|_| !head.is_tombstone());
            return Ok(Some(ts.max(Hlc::new(expires_ms.unwrap_or(0), 0))));
        }
        let Some(deleted) = self.tombstones.newest_covering(key, self.at).filter(|deleted| *deleted > ts)
        else {
            return Ok(None);
        };
        if self.files == Files::NotRead {
            return Err(StoreError::Engine {
                tried: "read at once",
                source: "range tombstones may be in a file".into(),
            });
        }
        let hides = |it: &RangeTombstone| ts < it.ts && it.ts <= self.at && it.range.contains(key);
        if !deletion.as_ref().is_some_and(hides) {
            let known = self.tombstones.covering(key, deleted);
            let stored =
                known.map(|known| self.store.range_tombstone(self.table, known.range.start(), deleted));
            *deletion = stored.transpose()?.flatten().filter(hides);
        }
        if deletion.is_none() {
            // The caller's tombstone was reverted or cut. Only then is it worth reading all of the table.
            let stored = self.store.load_range_tombstones(self.table, &KeyRange::only(key))?;
            *deletion = stored.into_iter().find(hides);
        }
        Ok(deletion.as_ref().map(|stored| stored.ts))
    }
}

/// Goes from the oldest version of the row `prefix`, written at `ts`, to the row before it. Returns the newest version.
fn pass_row_back(cursor: &mut dyn Cursor, prefix: &[u8], ts: Hlc) -> Result<(Hlc, Head), StoreError> {
    let mut newest = (ts, Head::read(cursor.stored_head().0)?);
    for _ in 0..VERSIONS_STEPPED_MAX {
        cursor.step_back();
        let Some(ts) = ts_of(cursor, prefix)? else { return Ok(newest) };
        newest = (ts, Head::read(cursor.stored_head().0)?);
    }
    cursor.seek(prefix);
    if let Some(ts) = ts_of(cursor, prefix)? {
        newest = (ts, Head::read(cursor.stored_head().0)?);
    }
    cursor.seek_back(prefix);
    Ok(newest)
}
