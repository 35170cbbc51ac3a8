//! Garbage collection: garbage floors, the compaction filter, the pass.
//!
//! The **floor** of a table here is min(its retention's safe timestamp, its oldest
//! pin here). At or below it only the newest version of a row can still be read. Two ways
//! use that:
//! - the compaction filter drops a version only when the *same* compaction has shown it a
//!   newer version of the same row at or below the floor, so it never drops a row's newest
//!   version at or below the floor, not even a tombstone that may hide something in a level
//!   that it does not see. Where a newer one may have been removed, it drops none
//!   (`leftovers.rs`). Of a version that expired at or below the floor it keeps the
//!   fact and drops the bytes;
//! - the garbage pass reads whole rows, so it may remove such a tombstone, together with
//!   everything that it hides, by exact name. Each removal leaves a deletion marker that gets step
//!   over, so the pass spares a row with a long history until compactions have shortened that. If only a
//!   range tombstone hides such a row, the pass turns the newest hidden version into a tombstone.

pub(crate) use super::limits::{GC_FORGOTTEN_TOMBSTONES_MAX, REPLACED_VERSION_BYTES};

use super::leftovers::{Leftovers, Noted};
use super::limits::{GC_BATCH_VERSIONS_MAX, GC_ROW_VERSIONS_MAX, SPACE_GARBAGE_BYTES_MIN};
use super::value::{Head, TOMBSTONE_VALUE};
use super::{Applied, Cursor, Store, StoreError, VersionName, split_stored, ts_of, user_key};
use arc_swap::ArcSwap;
use bytes::Bytes;
use ebla_backup::background;
use ebla_kernel::garbage::Passing;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::key;
use ebla_kernel::op::{Body, Cause, Change};
use ebla_kernel::range::KeyRange;
use ebla_kernel::range_tombstones::RangeTombstones;
use rocksdb::CompactionDecision;
use rocksdb::compaction_filter::CompactionFilter;
use rocksdb::compaction_filter_factory::{CompactionFilterContext, CompactionFilterFactory};
use std::collections::BTreeMap;
use std::ffi::CStr;
use std::sync::Arc;

/// The versions of a table that may go.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TableGarbage {
    /// What no read at or above this timestamp can see.
    Below(Hlc),
    /// Everything: the table was dropped, and this server serves no tablet of it.
    Dropped,
}

/// The garbage floors of all tables of a server. Of a table without a floor nothing goes.
#[derive(Default)]
pub struct Floors {
    tables: ArcSwap<BTreeMap<TableId, TableGarbage>>,
}

impl Floors {
    /// No floor for any table.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Publishes the floors of all tables. A floor never goes back: of an older and a newer
    /// one the greater counts.
    pub fn publish(&self, tables: BTreeMap<TableId, TableGarbage>) {
        self.tables.rcu(|old| {
            let mut new = tables.clone();
            for (table, garbage) in &mut new {
                *garbage = later(*garbage, old.get(table).copied());
            }
            new
        });
    }

    /// Raises the floor of one table.
    pub fn raise(&self, table: TableId, floor: Hlc) {
        if self.floor(table) >= floor {
            return;
        }
        self.tables.rcu(|old| {
            let mut new = BTreeMap::clone(old);
            let raised = later(TableGarbage::Below(floor), old.get(&table).copied());
            new.insert(table, raised);
            new
        });
    }

    /// The floor of `table`; the least timestamp when there is none.
    #[must_use]
    pub fn floor(&self, table: TableId) -> Hlc {
        match self.tables.load().get(&table) {
            Some(TableGarbage::Below(floor)) => *floor,
            Some(TableGarbage::Dropped) => Hlc::MAX,
            None => Hlc::MIN,
        }
    }

    /// Whether a read of `table` at `at` can be answered. Ask before the work and after it.
    #[must_use]
    pub fn can_read(&self, table: TableId, at: Hlc) -> bool {
        at >= self.floor(table)
    }
}

fn later(new: TableGarbage, old: Option<TableGarbage>) -> TableGarbage {
    match (new, old) {
        (TableGarbage::Below(new), Some(TableGarbage::Below(old))) => TableGarbage::Below(new.max(old)),
        (TableGarbage::Below(_), Some(TableGarbage::Dropped)) | (TableGarbage::Dropped, _) => {
            TableGarbage::Dropped
        }
        (TableGarbage::Below(_), None) => new,
    }
}

/// Makes one filter per compaction.
pub(super) struct FloorFilterFactory {
    floors: Arc<Floors>,
    leftovers: Arc<Leftovers>,
}

impl FloorFilterFactory {
    pub(super) fn new(floors: Arc<Floors>, leftovers: Arc<Leftovers>) -> Self {
        Self { floors, leftovers }
    }
}

impl CompactionFilterFactory for FloorFilterFactory {
    type Filter = FloorFilter;

    fn create(&mut self, _: CompactionFilterContext) -> FloorFilter {
        // This thread does nothing but compactions. The engine's own low priority would leave them a hundredth
        // of a busy core, and writes wait when they fall behind.
        background::step_back();
        // Floors first: one that passes what is removed later is looked at with the note of that.
        let floors = self.floors.tables.load_full();
        let noted = self.leftovers.noted();
        FloorFilter { floors, noted, row: Vec::new(), may_be_leftover: false, passing: Passing::default() }
    }

    fn name(&self) -> &CStr {
        c"ebla.floor.1"
    }
}

/// Decides, version by version in stored order, what one compaction keeps.
pub(super) struct FloorFilter {
    floors: Arc<BTreeMap<TableId, TableGarbage>>,
    noted: Arc<Noted>,
    row: Vec<u8>,
    /// Versions of `row` may have been removed.
    may_be_leftover: bool,
    /// What of `row` went by in this compaction.
    passing: Passing,
}

impl FloorFilter {
    fn decide(&mut self, stored_key: &[u8], stored_value: &[u8]) -> CompactionDecision {
        let Ok((prefix, ts)) = key::split_ts(stored_key) else { return CompactionDecision::Keep };
        let Some(table) = prefix.first_chunk::<4>() else { return CompactionDecision::Keep };
        let floor = match self.floors.get(&TableId(u32::from_be_bytes(*table))) {
            None => return CompactionDecision::Keep,
            Some(TableGarbage::Dropped) => return CompactionDecision::Remove,
            Some(TableGarbage::Below(floor)) => *floor,
        };
        if prefix != &self.row[..] {
            self.row.clear();
            self.row.extend_from_slice(prefix);
            self.may_be_leftover = self.noted.has(prefix);
            self.passing = Passing::default();
        }
        if self.passing.is_replaced(ts, floor, self.may_be_leftover) {
            return CompactionDecision::Remove;
        }
        if ts > floor {
            return CompactionDecision::Keep;
        }
        match Head::read(stored_value) {
            Ok(head) if head.is_expired(floor) && !head.is_tombstone() => {
                CompactionDecision::Change(TOMBSTONE_VALUE)
            }
            // Corrupt bytes are for the read to report, not for a compaction to hide.
            Ok(_) | Err(_) => CompactionDecision::Keep,
        }
    }
}

impl CompactionFilter for FloorFilter {
    fn filter(&mut self, _level: u32, key: &[u8], value: &[u8]) -> CompactionDecision {
        self.decide(key, value)
    }

    fn name(&self) -> &CStr {
        c"ebla.floor.1"
    }
}

/// How far a step of a garbage pass came.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum GcProgress {
    /// The budget is used up: step again.
    More,
    /// The pass is over. These range tombstones, by first key and time, hid nothing any
    /// more and were removed from the store: forget them.
    Done(Vec<(Bytes, Hlc)>),
}

/// The bytes of the versions that a pass has met, without large rows.
#[derive(Clone, Copy, Debug, Default)]
pub struct PassBytes {
    /// Those that a read may still see.
    pub kept: u64,
    /// Those that it has removed, or that a compaction would drop.
    pub garbage: u64,
    /// The number of kept versions.
    pub kept_versions: u64,
    /// The number of the others.
    pub garbage_versions: u64,
}

/// Whether so many bytes of garbage beside the `kept` ones are worth a compaction.
#[must_use]
pub fn is_wasteful(garbage: u64, kept: u64) -> bool {
    garbage >= SPACE_GARBAGE_BYTES_MIN.max(kept / 2)
}

/// A pass over the rows of one tablet that removes tombstones and expired rows which hide
/// nothing, or together with what they hide. Local and physical: no log entry.
pub struct GcPass {
    table: TableId,
    range: KeyRange,
    floor: Hlc,
    tombstones: RangeTombstones,
    next: Option<Bytes>,
    expires_ms: Option<u64>,
    deleted_ts: Option<Hlc>,
    removed: Vec<Bytes>,
    bytes: PassBytes,
    /// Bytes of kept versions that a version above the floor has replaced, and when that last happened.
    replaced: (u64, Hlc),
}

impl GcPass {
    /// A pass over `range` of `table` with its floor and its range tombstones of now.
    #[must_use]
    pub fn new(table: TableId, range: KeyRange, floor: Hlc, tombstones: &RangeTombstones) -> Self {
        let next = Some(range.start().clone());
        let (tombstones, expires_ms, removed) = (tombstones.clone(), None, Vec::new());
        Self {
            table,
            range,
            floor,
            tombstones,
            next,
            expires_ms,
            deleted_ts: None,
            removed,
            bytes: PassBytes::default(),
            replaced: (0, Hlc::MIN),
        }
    }

    /// The timestamp of the first deletion above the floor: another pass may remove what it hides. Known when
    /// the pass is over.
    #[must_use]
    pub fn deleted_ts(&self) -> Option<Hlc> {
        // Those at or below the floor go at the end, or are for passes over wider ranges.
        let ranges = self.tombstones.iter().map(|tombstone| tombstone.ts).filter(|ts| *ts > self.floor);
        ranges.chain(self.deleted_ts).min()
    }

    /// The floor at which the replaced versions that had to stay are worth another pass. Known when the pass is over.
    #[must_use]
    pub fn replaced_ts(&self) -> Option<Hlc> {
        let ((replaced, ts), PassBytes { kept, garbage, .. }) = (self.replaced, self.bytes);
        let left = if is_wasteful(garbage, kept) { 0 } else { garbage };
        is_wasteful(left + replaced, kept - replaced).then_some(ts)
    }

    /// When the first row expires of those that stay, in milliseconds since 1970; none if none of them does.
    /// Known when the pass is over.
    #[must_use]
    pub fn expires_ms(&self) -> Option<u64> {
        self.expires_ms
    }

    /// The rows of which the last steps have removed versions, or tried to.
    #[must_use]
    pub fn take_removed(&mut self) -> Vec<Bytes> {
        std::mem::take(&mut self.removed)
    }

    /// Looks at up to `versions_max` versions (and at one row at least).
    ///
    /// # Errors
    /// `Corrupt` or `Engine`.
    pub fn step(&mut self, store: &dyn Store, versions_max: usize) -> Result<GcProgress, StoreError> {
        let Some(next) = self.next.clone() else { return Ok(GcProgress::Done(Vec::new())) };
        let Ok(range) = KeyRange::new(next, self.range.end().cloned()) else { return self.finish(store) };
        let mut cursor = store.cold_cursor(self.table, &range)?;
        cursor.seek_first();
        let mut probe = store.without_large().unwrap_or(store).probe_cursor(self.table, &range);
        let mut garbage = Vec::new();
        let mut row = RowGarbage::default();
        let mut work = 0;
        while let Some(stored) = cursor.stored_key()? {
            let (prefix, ts) = split_stored(stored)?;
            let head = Head::read(cursor.stored_head().0)?;
            if prefix != &row.prefix[..] {
                if work >= versions_max {
                    self.next = Some(user_key(stored)?);
                    garbage.extend(row.head.take());
                    store.remove_garbage(&garbage)?;
                    return Ok(GcProgress::More);
                }
                garbage.extend(row.head.take());
                row = RowGarbage::of(prefix, user_key(stored)?, &self.tombstones, self.floor);
                // The row ends with its newest version, which comes first.
                let expires_ms = head.expires_ms.filter(|_| head.is_live(self.floor));
                self.expires_ms = self.expires_ms.into_iter().chain(expires_ms).min();
            }
            work += 1;
            if ts > self.floor && head.is_tombstone() {
                self.deleted_ts = self.deleted_ts.into_iter().chain([ts]).min();
            }
            let is_long =
                || probe.as_mut().is_some_and(|probe| has_long_history(&mut **probe, stored, prefix));
            let (is_replaced, is_garbage) = (row.newest.is_some(), row.is_garbage(ts, head, is_long));
            if !key::is_large(&row.key) {
                let bytes = (stored.len() + cursor.stored_head().1) as u64;
                self.measure(bytes, is_replaced || is_garbage, row.last_ts.replace(ts));
            }
            if is_garbage {
                if self.removed.last() != Some(&row.key) {
                    self.removed.push(row.key.clone());
                }
                let name = VersionName::Row { table: self.table, key: row.key.clone(), ts };
                row.collect(name, &mut garbage);
            } else if !is_replaced && row.newest == Some(Newest::Spared) && head.is_live(self.floor) {
                self.replace_with_tombstone(store, &row.key, ts)?;
            }
            if garbage.len() >= GC_BATCH_VERSIONS_MAX {
                store.remove_garbage(&std::mem::take(&mut garbage))?;
            }
            cursor.step();
        }
        garbage.extend(row.head.take());
        store.remove_garbage(&garbage)?;
        self.finish(store)
    }

    /// Keeps a spared row deleted after the pass has removed the range tombstone over its version of `ts`.
    fn replace_with_tombstone(&mut self, store: &dyn Store, key: &Bytes, ts: Hlc) -> Result<(), StoreError> {
        self.removed.push(key.clone());
        let body = Body::Tombstone(Cause::Deleted);
        let change = Change::Put { key: key.clone(), body, expires_ms: None };
        store.apply(&[Applied { table: self.table, ts, change: &change }])
    }

    /// Counts a version. `newer_ts` is that of the next newer one of its row.
    fn measure(&mut self, bytes: u64, is_garbage: bool, newer_ts: Option<Hlc>) {
        if is_garbage {
            self.bytes.garbage += bytes;
            self.bytes.garbage_versions += 1;
            return;
        }
        self.bytes.kept += bytes;
        self.bytes.kept_versions += 1;
        if let Some(ts) = newer_ts {
            self.replaced = (self.replaced.0 + bytes, self.replaced.1.max(ts));
        }
    }

    /// Removes the range tombstones at or below the floor: the versions that they hid are gone, or spared
    /// below a tombstone.
    fn finish(&mut self, store: &dyn Store) -> Result<GcProgress, StoreError> {
        self.next = None;
        let gone: Vec<(Bytes, Hlc)> = self
            .tombstones
            .inside(&self.range)
            .filter(|tombstone| tombstone.ts <= self.floor)
            .map(|tombstone| (tombstone.range.start().clone(), tombstone.ts))
            .collect();
        let name = |(from, ts): &(Bytes, Hlc)| VersionName::RangeTombstone {
            table: self.table,
            from: from.clone(),
            ts: *ts,
        };
        store.remove_garbage(&gone.iter().map(name).collect::<Vec<_>>())?;
        store.without_large().unwrap_or(store).note_pass(self.table, &self.range, self.bytes);
        Ok(GcProgress::Done(gone))
    }
}

/// Whether many versions or deletion markers follow the version `stored` of the row `prefix`. The compaction filter
/// leaves markers too, above the last level.
fn has_long_history(probe: &mut dyn Cursor, stored: &[u8], prefix: &[u8]) -> bool {
    if !probe.stored_key().is_ok_and(|here| here == Some(stored)) {
        probe.seek(stored);
    }
    for _ in 0..=GC_ROW_VERSIONS_MAX {
        match ts_of(probe, prefix) {
            Ok(Some(_)) => probe.step(),
            Ok(None) => return false,
            // The pass meets any other error with its own cursor.
            Err(error) => return error.is_stall(),
        }
    }
    true
}

/// What of one row is garbage, found while its versions go by, newest first.
#[derive(Default)]
struct RowGarbage {
    prefix: Vec<u8>,
    key: Bytes,
    floor: Hlc,
    /// Newest range tombstone over the row at or below the floor.
    covered_at: Option<Hlc>,
    /// What the newest version at or below the floor turned out to be.
    newest: Option<Newest>,
    /// That version, if it goes: it goes last, because it hides the others.
    head: Option<VersionName>,
    has_head: bool,
    /// The timestamp of the version that went by last.
    last_ts: Option<Hlc>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Newest {
    Live,
    Gone,
    /// Deleted or expired, but the row stays.
    Spared,
}

impl RowGarbage {
    fn of(prefix: &[u8], key: Bytes, tombstones: &RangeTombstones, floor: Hlc) -> Self {
        let covered_at = tombstones.newest_covering(&key, floor);
        Self { prefix: prefix.to_vec(), key, floor, covered_at, ..Self::default() }
    }

    /// Puts a version that goes to the others, or keeps it back if it hides them.
    fn collect(&mut self, name: VersionName, garbage: &mut Vec<VersionName>) {
        if self.newest == Some(Newest::Gone) && !self.has_head {
            self.has_head = true;
            self.head = Some(name);
        } else {
            garbage.push(name);
        }
    }

    /// Whether the version of `ts` goes: it reads as deleted at the floor and hides only
    /// what goes with it, or it is hidden by such a one or by a range tombstone.
    fn is_garbage(&mut self, ts: Hlc, head: Head, is_long: impl FnOnce() -> bool) -> bool {
        if ts > self.floor {
            return false;
        }
        let is_covered = self.covered_at.is_some_and(|covered_at| covered_at > ts);
        match self.newest {
            Some(Newest::Gone) => true,
            Some(Newest::Spared) => false,
            // No compaction filter drops the replaced versions of a large row.
            Some(Newest::Live) => is_covered || key::is_large(&self.key),
            None if !is_covered && head.is_live(self.floor) => {
                self.newest = Some(Newest::Live);
                false
            }
            None => {
                let is_gone = key::is_large(&self.key) || !is_long();
                self.newest = Some(if is_gone { Newest::Gone } else { Newest::Spared });
                is_gone
            }
        }
    }
}
