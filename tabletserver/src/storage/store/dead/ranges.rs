//! The dead ranges of all tables, and how writes invalidate them.
//!
//! A write cuts its row out of a dead range after it has changed the store, and before it is acknowledged. It may also
//! change a row that a survey has just read. So a survey registers a *fill* before it opens its cursor, and writes
//! leave their keys there. Garbage collection revives no row, and invalidates nothing.

use super::set::{DeadSet, Period, Rest};
use crate::storage::store::limits::{DEAD_FILL_KEYS_MAX, DEAD_TABLE_SLOTS};
use crate::storage::store::scan_spec::Order;
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::range::KeyRange;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, Ordering, fence};
use std::sync::{RwLock, RwLockReadGuard};

const NO_PANIC: &str = "no holder of this lock panics";

/// Ranges without a live row, by table.
pub struct DeadRanges {
    state: RwLock<State>,
    /// Counts the tables of the state by their ids, so that writes to other tables take no lock.
    slots: [AtomicU32; DEAD_TABLE_SLOTS],
    bytes_max: usize,
}

#[derive(Default)]
struct State {
    /// Only those that have a dead range or a fill.
    tables: BTreeMap<TableId, Table>,
    bytes: usize,
    /// Rises with each change.
    tick: u64,
}

#[derive(Default)]
struct Table {
    dead: DeadSet,
    /// By the tick at which they began.
    fills: BTreeMap<u64, Fill>,
}

/// A range that a survey is reading. Only the rows in `written` have changed since it began.
struct Fill {
    range: KeyRange,
    order: Order,
    at: Hlc,
    written: Vec<Bytes>,
}

impl DeadRanges {
    pub(in crate::storage::store) fn new(bytes_max: usize) -> Self {
        Self { state: RwLock::default(), slots: std::array::from_fn(|_| AtomicU32::new(0)), bytes_max }
    }

    /// Skips the dead ranges at the beginning of `range`, and registers a fill of the gap behind them. Returns its
    /// number for [`Self::end_fill`]; none if the whole range is dead.
    pub(super) fn begin_fill(
        &self,
        table: TableId,
        range: &KeyRange,
        (order, at): (Order, Hlc),
    ) -> Option<(u64, Rest)> {
        let begun = self.change(table, |known, tick| {
            let rest = known.dead.skip(range, (order, at), tick)?;
            known.fills.insert(tick, Fill { range: rest.gap.clone(), order, at, written: Vec::new() });
            Some((tick, rest))
        });
        // With the fence in `forget_rows`: either the cursor sees a write, or the write sees the fill.
        fence(Ordering::SeqCst);
        begun
    }

    /// Records what a fill has found dead, except for the rows that have changed meanwhile.
    pub(super) fn end_fill(&self, table: TableId, fill: u64, found: Option<(KeyRange, Period)>) {
        self.change(table, |known, tick| {
            let Some((fill, (range, died))) = known.fills.remove(&fill).zip(found) else { return };
            let Some(range) = range.intersect(&fill.range) else { return };
            known.dead.insert(&range, (died, fill.at), tick);
            fill.written.iter().filter(|key| range.contains(key)).for_each(|key| known.dead.cut(key));
        });
    }

    /// To be called after versions of these rows were written or reverted.
    pub(in crate::storage::store) fn forget_rows<'k>(&self, rows: impl Iterator<Item = (TableId, &'k [u8])>) {
        fence(Ordering::SeqCst);
        let mut rows = rows.filter(|(table, _)| self.slot(*table).load(Ordering::Relaxed) > 0).peekable();
        if rows.peek().is_none() {
            return;
        }
        let state = self.state();
        let hit: Vec<_> =
            rows.filter(|(table, key)| state.tables.get(table).is_some_and(|known| known.has(key))).collect();
        drop(state);
        for (table, key) in hit {
            self.change(table, |known, _| {
                known.dead.cut(key);
                known.fills.retain(|_, fill| fill.note_write(key));
            });
        }
    }

    /// To be called after any change from the key `from` on that may undo a deletion at or after `ts`.
    pub(in crate::storage::store) fn forget_from(&self, table: TableId, from: &Bytes, ts: Hlc) {
        let range = KeyRange::new(from.clone(), None).unwrap_or_default();
        self.change(table, |known, _| {
            known.dead.forget(&range, ts);
            known.fills.retain(|_, fill| fill.at < ts || !fill.range.overlaps(&range));
        });
    }

    /// The memory that the ranges take.
    pub(in crate::storage::store) fn bytes(&self) -> usize {
        self.state().bytes
    }

    fn change<T>(&self, table: TableId, change: impl FnOnce(&mut Table, u64) -> T) -> T {
        let mut guard = self.state.write().expect(NO_PANIC);
        let state = &mut *guard;
        let known = state.tables.entry(table).or_insert_with(|| {
            self.slot(table).fetch_add(1, Ordering::SeqCst);
            Table::default()
        });
        state.tick += 1;
        state.bytes -= known.dead.bytes();
        let result = change(known, state.tick);
        state.bytes += known.dead.bytes();
        if self.release_if_empty(table, known) {
            state.tables.remove(&table);
        }
        while state.bytes > self.bytes_max {
            self.evict(state);
        }
        result
    }

    /// Evicts the least recently used quarter of the ranges.
    fn evict(&self, state: &mut State) {
        let mut ticks: Vec<u64> = state.tables.values().flat_map(|known| known.dead.ticks()).collect();
        let quarter = ticks.len() / 4;
        let tick = *ticks.select_nth_unstable(quarter).1;
        state.tables.retain(|table, known| {
            known.dead.evict(tick);
            !self.release_if_empty(*table, known)
        });
        state.bytes = state.tables.values().map(|known| known.dead.bytes()).sum();
    }

    /// Takes an empty table out of its slot. If it returns true, the caller removes the table.
    fn release_if_empty(&self, table: TableId, known: &Table) -> bool {
        let is_empty = known.dead.bytes() == 0 && known.fills.is_empty();
        if is_empty {
            self.slot(table).fetch_sub(1, Ordering::SeqCst);
        }
        is_empty
    }

    fn slot(&self, table: TableId) -> &AtomicU32 {
        &self.slots[table.0 as usize % DEAD_TABLE_SLOTS]
    }

    fn state(&self) -> RwLockReadGuard<'_, State> {
        self.state.read().expect(NO_PANIC)
    }
}

impl Table {
    fn has(&self, key: &[u8]) -> bool {
        self.dead.contains(key) || self.fills.values().any(|fill| fill.range.contains(key))
    }
}

impl Fill {
    /// Remembers a written row. If there are too many, the fill ends before it. False if nothing is left.
    fn note_write(&mut self, key: &[u8]) -> bool {
        if !self.range.contains(key) {
            return true;
        }
        if self.written.len() < DEAD_FILL_KEYS_MAX {
            self.written.push(Bytes::copy_from_slice(key));
            return true;
        }
        let Some(before) = self.order.before(&self.range, &KeyRange::only(key)) else { return false };
        self.range = before;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: TableId = TableId(1);
    const BYTES_MAX: usize = 16 * 1024;

    /// A fill finds the whole table dead since 5.
    fn filled(order: Order, meanwhile: impl FnOnce(&DeadRanges)) -> DeadRanges {
        let ranges = DeadRanges::new(BYTES_MAX);
        let (fill, rest) = ranges.begin_fill(TABLE, &KeyRange::all(), (order, Hlc(9))).unwrap();
        meanwhile(&ranges);
        ranges.end_fill(TABLE, fill, Some((rest.gap, Period { first: Hlc(5), last: Hlc(5) })));
        ranges
    }

    fn write(ranges: &DeadRanges, row: usize) {
        ranges.forget_rows([(TABLE, &row.to_be_bytes()[..])].into_iter());
    }

    fn is_dead(ranges: &DeadRanges, row: usize) -> bool {
        ranges.state().tables.get(&TABLE).is_some_and(|known| known.dead.contains(&row.to_be_bytes()))
    }

    #[test]
    fn a_fill_leaves_out_what_has_changed_meanwhile() {
        for (order, first) in [(Order::Forward, 0), (Order::Reverse, usize::MAX)] {
            let ranges = filled(order, |ranges| write(ranges, 2));
            assert_eq!([1, 2, 3].map(|row| is_dead(&ranges, row)), [true, false, true]);
            let many = || 1..2 * DEAD_FILL_KEYS_MAX;
            let ranges = filled(order, |ranges| many().for_each(|row| write(ranges, row)));
            assert!(is_dead(&ranges, first) && !many().any(|row| is_dead(&ranges, row)));
            let ranges = filled(order, |ranges| ranges.forget_from(TABLE, &Bytes::new(), Hlc(5)));
            assert_eq!((ranges.bytes(), ranges.slot(TABLE).load(Ordering::SeqCst)), (0, 0));
        }
    }

    #[test]
    fn many_writes_into_a_dead_range_evict_only_the_parts_between_them() {
        let ranges = filled(Order::Forward, |_| {});
        for row in 1..1_000 {
            write(&ranges, row);
            assert!(ranges.bytes() <= BYTES_MAX);
        }
        assert!(is_dead(&ranges, 0) && is_dead(&ranges, 1_000));
    }
}
