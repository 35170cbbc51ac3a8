//! Which tables are in memory, and what each takes there.
//!
//! The bytes of a table are those of its versions on this server, each with what the skip list
//! and the allocator add ([`VERSION_BYTES`]), and of the notes about garbage. A write that adds
//! reserves its space before it is sequenced and gives the reservation back when it is answered,
//! and by then its versions count themselves: used and reserved together never pass the limit
//! by more than what deletes and the writes of other leaders add.
//!
//! The newest receipts of a Redis table are exempt from its limit. Their number depends on the connections, and they
//! must not displace keys. They are its only rows that expire.
//!
//! Besides: the heat of rows, as Redis keeps it. Of `lru` a row remembers when it was read or
//! written last, of `lfu` a counter that grows with the logarithm of the accesses and falls with
//! time. Both fit into 32 bits beside each version.

use super::limits::EXEMPT_RECEIPTS_BYTES_MAX;
use crate::limits::{
    MEMORY_DELETES_UPTO, MEMORY_EVICT_ABOVE, MEMORY_EVICT_TO, MEMORY_SHORT_FOR, MEMORY_WAITERS_MAX,
};
use arc_swap::{ArcSwap, Guard};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::meta::Eviction;
use ebla_kernel::op::Token;
use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::thread::Thread;
use std::time::Instant;

/// Bytes of one version beside its key and value: the node of the skip list with its tower
/// (about 56 bytes), three allocations with their heads, the shared parts of version and value,
/// and its row's place among the newest.
pub const VERSION_BYTES: u64 = 192 + super::newest::ROW_BYTES;

/// What a note about garbage takes beside its key.
const NOTE_BYTES: u64 = 48;

/// What a stored key has beside the row's key, and a stored value beside its bytes, at most when
/// nothing is escaped: table, end mark and timestamp; kind and end of life.
const STORED_BYTES: u64 = 32;

/// Bytes that one more version of a row adds: itself, and the note that it or what it replaces may go.
#[must_use]
pub const fn version_bytes(key: usize, value: usize) -> u64 {
    VERSION_BYTES + NOTE_BYTES + STORED_BYTES + 2 * key as u64 + value as u64
}

/// A counter of `lfu` begins here, so that a new row is not the first to go.
const FREQUENCY_FIRST: u32 = 5;

/// How much slower a counter of `lfu` grows with each step: it is full after about a million
/// accesses, as in Redis.
const FREQUENCY_FACTOR: u32 = 10;

/// Heat ticks (of 100 ms) in which a counter of `lfu` falls by one: a minute, as in Redis.
const FREQUENCY_FALLS_EVERY: u32 = 600;

/// A note about a row with versions that may go later: from which floor on, which row, and about how many bytes.
pub type Note = (Hlc, Box<[u8]>, u64);

/// One table in memory.
#[derive(Default)]
pub struct MemoryTable {
    used: AtomicU64,
    /// The part of `used` that does not count against the limit.
    exempt: AtomicU64,
    has_receipts: AtomicBool,
    knows_limit: AtomicBool,
    reserved: AtomicU64,
    waiting: Mutex<VecDeque<Waiter>>,
    /// How many wait, for those who need not ask who.
    waiters: AtomicUsize,
    /// Bytes that it may take; 0 for as many as there are.
    limit: AtomicU64,
    /// What it took when its limit was lowered below that, or the least since then. Deletes are
    /// bounded by it: they are the way back below the limit.
    excess: AtomicU64,
    eviction: AtomicU8,
    garbage: Mutex<VecDeque<Note>>,
    /// The sum over `garbage`.
    garbage_bytes: AtomicU64,
}

/// A write that found no space and tries again.
struct Waiter {
    token: Token,
    bytes: u64,
    tried: Instant,
}

/// Space for a write on its way; given back when dropped.
pub struct Reserved {
    table: Arc<MemoryTable>,
    bytes: u64,
}

impl Drop for Reserved {
    fn drop(&mut self) {
        self.table.reserved.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

impl MemoryTable {
    /// Bytes of its versions here.
    #[must_use]
    pub fn allocated(&self) -> u64 {
        self.used.load(Ordering::Relaxed)
    }

    /// Those that count against its limit.
    #[must_use]
    pub fn used(&self) -> u64 {
        self.allocated().saturating_sub(self.exempt.load(Ordering::Relaxed))
    }

    /// Notes that its rows with an expiry are receipts.
    pub fn expect_receipts(&self) {
        self.has_receipts.store(true, Ordering::Relaxed);
    }

    /// Whether a further row with an expiry is exempt from the limit.
    #[must_use]
    pub fn exempts_receipts(&self) -> bool {
        self.has_receipts.load(Ordering::Relaxed)
            && self.exempt.load(Ordering::Relaxed) < EXEMPT_RECEIPTS_BYTES_MAX
    }

    /// Bytes that it may take; none for no limit.
    #[must_use]
    pub fn limit(&self) -> Option<u64> {
        Some(self.limit.load(Ordering::Relaxed)).filter(|limit| *limit > 0)
    }

    /// How the full table evicts rows.
    #[must_use]
    pub fn eviction(&self) -> Eviction {
        match self.eviction.load(Ordering::Relaxed) {
            1 => Eviction::LeastRecent,
            2 => Eviction::LeastFrequent,
            _ => Eviction::None,
        }
    }

    /// Whether it takes writes that only delete. They add before they free, a little above the
    /// limit; above a limit that was lowered, a little above what there was.
    #[must_use]
    pub fn takes_deletes(&self) -> bool {
        let upto = self.limit().unwrap_or(u64::MAX).max(self.excess.load(Ordering::Relaxed));
        self.used() / MEMORY_DELETES_UPTO < upto / 1_000
    }

    /// Whether it takes a write that removes data by rewriting rows. However large the live rows are, it does so once
    /// the old versions are gone.
    #[must_use]
    pub fn takes_removals(&self) -> bool {
        let allowance = self.limit().unwrap_or(u64::MAX) / 1_000 * (MEMORY_DELETES_UPTO - 1_000);
        self.garbage_bytes.load(Ordering::Relaxed) <= allowance
    }

    /// The percentage of its limit that the live rows would take with more bytes. After the limit was lowered, of what
    /// there was.
    #[must_use]
    pub fn fill_percent(&self, more_bytes: u64) -> Option<u64> {
        Some((self.live() + more_bytes) * 100 / self.limit()?.max(self.excess.load(Ordering::Relaxed)))
    }

    /// The bytes to evict if so many are `live`. Garbage never causes an eviction: writes wait until it is gone.
    #[must_use]
    pub fn surplus(&self, live: u64) -> u64 {
        let Some(limit) = self.limit().filter(|_| self.eviction() != Eviction::None) else { return 0 };
        let beside_waiters = limit.saturating_sub(self.short_bytes());
        let [above, aim] =
            [MEMORY_EVICT_ABOVE, MEMORY_EVICT_TO].map(|part| (limit / 1_000 * part).min(beside_waiters));
        if live > above { live - aim } else { 0 }
    }

    /// Whether [`Self::set_limit`] was called.
    #[must_use]
    pub fn knows_limit(&self) -> bool {
        self.knows_limit.load(Ordering::Acquire)
    }

    /// Takes the settings from metadata. The keeper calls it in each round, and so do writes that precede the first round.
    pub fn set_limit(&self, limit: Option<u64>, eviction: Eviction) {
        let used = self.used();
        let is_lowered = limit.unwrap_or(u64::MAX) < self.limit().unwrap_or(u64::MAX);
        let excess = if is_lowered { used } else { used.min(self.excess.load(Ordering::Relaxed)) };
        self.excess.store(excess, Ordering::Relaxed);
        self.limit.store(limit.unwrap_or(0), Ordering::Relaxed);
        let number = match eviction {
            Eviction::None => 0,
            Eviction::LeastRecent => 1,
            Eviction::LeastFrequent => 2,
        };
        self.eviction.store(number, Ordering::Relaxed);
        self.knows_limit.store(true, Ordering::Release);
    }

    /// Reserves memory for a write that adds `bytes`; none when it does not fit, or when the memory is
    /// for writes that asked before. A write with a token keeps its place for a second after each try.
    #[must_use]
    pub fn reserve(self: &Arc<Self>, token: Option<Token>, bytes: u64) -> Option<Reserved> {
        let reserved = self.reserved.fetch_add(bytes, Ordering::Relaxed) + bytes;
        let reservation = Reserved { table: Arc::clone(self), bytes };
        let taken = self.used().saturating_add(reserved);
        let limit = self.limit().unwrap_or(u64::MAX);
        if taken <= limit && self.waiters.load(Ordering::Relaxed) == 0 {
            return Some(reservation);
        }
        let mut waiting = self.waiting();
        let place = waiting.iter().position(|waiter| Some(waiter.token) == token);
        let before = waiting.iter().take(place.unwrap_or(usize::MAX)).map(|waiter| waiter.bytes);
        let fits = before.fold(taken, u64::saturating_add) <= limit;
        match (place, token) {
            (Some(place), _) if fits => drop(waiting.remove(place)),
            (Some(place), _) => waiting[place].tried = Instant::now(),
            // Nothing makes space for what is larger than the table.
            (None, Some(token)) if !fits && bytes <= limit && waiting.len() < MEMORY_WAITERS_MAX => {
                waiting.push_back(Waiter { token, bytes, tried: Instant::now() });
            }
            (None, _) => {}
        }
        self.waiters.store(waiting.len(), Ordering::Relaxed);
        fits.then_some(reservation)
    }

    /// Bytes that the writes need which did not fit: up to half of the table, unless the first one needs
    /// more. Writes that did not try again do not count.
    pub fn short_bytes(&self) -> u64 {
        if self.waiters.load(Ordering::Relaxed) == 0 {
            return 0;
        }
        let mut waiting = self.waiting();
        waiting.retain(|waiter| waiter.tried.elapsed() < MEMORY_SHORT_FOR);
        self.waiters.store(waiting.len(), Ordering::Relaxed);
        let first = waiting.front().map_or(0, |waiter| waiter.bytes);
        let all = waiting.iter().map(|waiter| waiter.bytes).fold(0, u64::saturating_add);
        all.min(self.limit().unwrap_or(u64::MAX) / 2).max(first)
    }

    fn waiting(&self) -> MutexGuard<'_, VecDeque<Waiter>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Space for a write that is taken whether there is space or not.
    #[must_use]
    pub fn reserve_anyway(self: &Arc<Self>, bytes: u64) -> Reserved {
        self.reserved.fetch_add(bytes, Ordering::Relaxed);
        Reserved { table: Arc::clone(self), bytes }
    }

    pub(super) fn add(&self, bytes: u64) {
        self.used.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(super) fn sub(&self, bytes: u64) {
        self.used.fetch_sub(bytes, Ordering::Relaxed);
    }

    pub(super) fn add_exempt(&self, bytes: u64) {
        self.exempt.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(super) fn sub_exempt(&self, bytes: u64) {
        self.exempt.fetch_sub(bytes, Ordering::Relaxed);
    }

    /// Notes that so many bytes of a row may go once the floor has reached `ts`.
    pub(super) fn note_garbage(&self, ts: Hlc, row: &[u8], bytes: u64) {
        let own = NOTE_BYTES + row.len() as u64;
        self.add(own);
        self.garbage_bytes.fetch_add(own + bytes, Ordering::Relaxed);
        self.notes().push_back((ts, row.into(), own + bytes));
    }

    /// Takes up to `count` notes at or below `floor`, oldest first.
    pub(super) fn take_garbage(&self, floor: Hlc, count: usize) -> Vec<Note> {
        let mut notes = self.notes();
        let mut taken = Vec::new();
        while taken.len() < count && notes.front().is_some_and(|(ts, ..)| *ts <= floor) {
            taken.extend(notes.pop_front());
        }
        if notes.len() < notes.capacity() / 4 {
            notes.shrink_to_fit();
        }
        taken
    }

    /// Stops counting notes that were taken. Their versions must be gone, or they would count as live.
    pub(super) fn forget_garbage(&self, taken: &[Note]) {
        let bytes = taken.iter().map(|(_, row, _)| NOTE_BYTES + row.len() as u64);
        self.sub(bytes.sum());
        self.garbage_bytes.fetch_sub(taken.iter().map(|(.., bytes)| bytes).sum(), Ordering::Release);
    }

    /// About how many bytes it would take without old versions.
    #[must_use]
    pub fn live(&self) -> u64 {
        let garbage = self.garbage_bytes.load(Ordering::Acquire);
        self.used().saturating_sub(garbage)
    }

    /// The least floor that frees `bytes`, or as many as a floor of `upto` would. None if it frees nothing.
    #[must_use]
    pub fn floor_freeing(&self, mut bytes: u64, upto: Hlc) -> Option<Hlc> {
        let mut floor = None;
        for (ts, _, freed) in &*self.notes() {
            if bytes == 0 || *ts > upto {
                break;
            }
            (floor, bytes) = (floor.max(Some(*ts)), bytes.saturating_sub(*freed));
        }
        floor
    }

    /// Whether something may go one day.
    #[must_use]
    pub fn has_garbage(&self) -> bool {
        !self.notes().is_empty()
    }

    fn notes(&self) -> MutexGuard<'_, VecDeque<Note>> {
        self.garbage.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The tables that keep their rows in memory, as far as they have copies here. Ids are never
/// given twice, so a table that was dropped costs some bytes until the process ends.
#[derive(Default)]
pub struct MemoryTables {
    tables: ArcSwap<BTreeMap<TableId, Arc<MemoryTable>>>,
    /// Heat ticks, of 100 ms. The memory keeper sets them.
    tick: AtomicU32,
    /// The memory keeper, which tells a new table its limit.
    keeper: OnceLock<Thread>,
}

impl MemoryTables {
    /// Unparks `keeper` from now on whenever there is a new table.
    pub fn wake_for_new_ones(&self, keeper: Thread) {
        self.keeper.get_or_init(|| keeper);
    }

    /// Notes that a table keeps its rows in memory; before its first row.
    pub fn add(&self, table: TableId) -> Arc<MemoryTable> {
        if let Some(known) = self.get(table) {
            return known;
        }
        let new = Arc::<MemoryTable>::default();
        self.tables.rcu(|known| {
            let mut more = BTreeMap::clone(known);
            more.entry(table).or_insert_with(|| Arc::clone(&new));
            more
        });
        self.keeper.get().inspect(|keeper| keeper.unpark());
        self.get(table).unwrap_or(new)
    }

    /// The table, if it keeps its rows in memory.
    #[must_use]
    pub fn get(&self, table: TableId) -> Option<Arc<MemoryTable>> {
        self.tables.load().get(&table).cloned()
    }

    /// Those that are known now, for many looks at once.
    #[must_use]
    pub fn known(&self) -> Guard<Arc<BTreeMap<TableId, Arc<MemoryTable>>>> {
        self.tables.load()
    }

    /// Whether a table keeps its rows in memory.
    #[must_use]
    pub fn has(&self, table: TableId) -> bool {
        self.tables.load().contains_key(&table)
    }

    /// Every table.
    #[must_use]
    pub fn all(&self) -> Vec<(TableId, Arc<MemoryTable>)> {
        self.tables.load().iter().map(|(id, table)| (*id, Arc::clone(table))).collect()
    }

    /// Moves the clock of heat.
    pub fn set_tick(&self, tick: u32) {
        self.tick.store(tick, Ordering::Relaxed);
    }

    /// The heat of a row that is written now, after one whose heat was `before`.
    pub(super) fn heat_of_write(&self, table: &MemoryTable, before: Option<u32>) -> u32 {
        let now = self.tick.load(Ordering::Relaxed);
        match table.eviction() {
            Eviction::None => 0,
            Eviction::LeastRecent => now,
            Eviction::LeastFrequent => match before {
                Some(before) => frequency_read(before, now),
                None => frequency(FREQUENCY_FIRST, now),
            },
        }
    }

    /// Notes a read of a row of `table`.
    pub(super) fn touch(&self, table: TableId, heat: &AtomicU32) {
        let tables = self.tables.load();
        let Some(table) = tables.get(&table) else { return };
        let now = self.tick.load(Ordering::Relaxed);
        let before = heat.load(Ordering::Relaxed);
        let after = match table.eviction() {
            Eviction::None => before,
            Eviction::LeastRecent => now,
            Eviction::LeastFrequent => frequency_read(before, now),
        };
        if after != before {
            heat.store(after, Ordering::Relaxed);
        }
    }

    /// How dear a row is: the lower, the sooner it goes.
    #[must_use]
    pub fn worth(&self, eviction: Eviction, heat: u32) -> u32 {
        let now = self.tick.load(Ordering::Relaxed);
        match eviction {
            // The clock turns over after thirteen years.
            Eviction::None | Eviction::LeastRecent => u32::MAX - now.wrapping_sub(heat),
            Eviction::LeastFrequent => fallen(heat, now),
        }
    }
}

/// A counter with the time of its last fall, in minutes.
fn frequency(counter: u32, now: u32) -> u32 {
    ((now / FREQUENCY_FALLS_EVERY) << 8) | counter.min(255)
}

/// The counter after the time since it was written.
fn fallen(heat: u32, now: u32) -> u32 {
    let minutes = (now / FREQUENCY_FALLS_EVERY).wrapping_sub(heat >> 8) & 0x00FF_FFFF;
    (heat & 255).saturating_sub(minutes)
}

/// The counter after one more access: it grows by chance, the less the higher it is.
fn frequency_read(heat: u32, now: u32) -> u32 {
    let counter = fallen(heat, now);
    let steps = counter.saturating_sub(FREQUENCY_FIRST) * FREQUENCY_FACTOR + 1;
    let grows = chance().is_multiple_of(steps);
    frequency(counter + u32::from(grows), now)
}

/// A pseudo-random number, for a tenth of the price of a good one.
fn chance() -> u32 {
    thread_local! {
        static STATE: Cell<u32> = const { Cell::new(0x9E37_79B9) };
    }
    STATE.with(|state| {
        let mut x = state.get();
        x ^= x << 13;
        x ^= x >> 17;
        x ^= x << 5;
        state.set(x);
        x
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(seq: u64) -> Token {
        Token { issued_ms: 1, client: 1, seq }
    }

    #[test]
    fn a_limit_that_is_lowered_still_takes_deletes() {
        let table = Arc::new(MemoryTable::default());
        table.set_limit(Some(100_000), Eviction::None);
        table.used.store(90_000, Ordering::Relaxed);
        assert!(table.takes_deletes() && table.reserve(None, 1_000).is_some());
        table.set_limit(Some(50_000), Eviction::None);
        assert!(table.takes_deletes() && table.reserve(None, 1).is_none());
        table.used.store(93_000, Ordering::Relaxed);
        table.set_limit(Some(50_000), Eviction::None);
        assert!(!table.takes_deletes(), "a little above what there was");
        table.used.store(70_000, Ordering::Relaxed);
        table.set_limit(Some(50_000), Eviction::None);
        table.used.store(73_000, Ordering::Relaxed);
        assert!(!table.takes_deletes(), "what was gained is kept");
        table.set_limit(Some(80_000), Eviction::None);
        assert!(table.takes_deletes() && table.reserve(None, 1_000).is_some());
    }

    #[test]
    fn free_is_what_is_neither_used_nor_reserved() {
        let table = Arc::new(MemoryTable::default());
        assert!(table.reserve(None, u64::MAX / 2).is_some(), "without a limit there is always space");
        table.set_limit(Some(100), Eviction::None);
        table.add(50);
        let held = table.reserve(None, 40);
        assert!(held.is_some() && table.reserve(None, 20).is_none());
        drop(held);
        assert!(table.reserve(None, 50).is_some() && table.reserve(Some(token(1)), 101).is_none());
        assert_eq!(table.short_bytes(), 0, "no space is made for what can never fit");
    }

    #[test]
    fn only_live_rows_cause_evictions_and_none_stop_removals() {
        let table = Arc::new(MemoryTable::default());
        table.set_limit(Some(100_000), Eviction::LeastRecent);
        table.add(120_000);
        assert!(!table.takes_deletes() && table.takes_removals());
        assert_eq!(table.surplus(table.live()), 33_000);
        table.note_garbage(Hlc(1), b"row", 70_000);
        assert!(table.reserve(Some(token(1)), 40_000).is_none() && !table.takes_removals());
        let notes = table.take_garbage(Hlc(1), 1);
        assert_eq!((notes.len(), table.surplus(table.live())), (1, 0));
    }

    #[test]
    fn whoever_waits_is_not_overtaken() {
        let table = Arc::new(MemoryTable::default());
        table.set_limit(Some(100), Eviction::LeastRecent);
        table.add(90);
        assert!(table.reserve(Some(token(1)), 40).is_none() && table.reserve(Some(token(2)), 30).is_none());
        assert_eq!(table.short_bytes(), 50, "half of the table");
        table.sub(50);
        assert!(table.reserve(Some(token(3)), 5).is_none(), "the space is made for others");
        assert!(table.reserve(None, 5).is_none() && table.reserve(Some(token(2)), 30).is_none());
        let first = table.reserve(Some(token(1)), 40);
        assert!(first.is_some() && table.reserve(Some(token(2)), 30).is_none());
        drop(first);
        assert!(table.reserve(Some(token(2)), 30).is_some() && table.reserve(Some(token(3)), 5).is_some());
        assert!(table.reserve(None, 60).is_some(), "nobody waits");
        assert_eq!(table.short_bytes(), 0);
    }

    #[test]
    fn a_row_that_is_asked_for_often_is_dearer_than_one_that_is_not() {
        let tables = MemoryTables::default();
        let id = TableId(1);
        let table = tables.add(id);
        table.set_limit(Some(100), Eviction::LeastFrequent);
        let cold = AtomicU32::new(tables.heat_of_write(&table, None));
        let hot = AtomicU32::new(cold.load(Ordering::Relaxed));
        (0..1_000).for_each(|_| tables.touch(id, &hot));
        let worth = |heat: &AtomicU32| tables.worth(Eviction::LeastFrequent, heat.load(Ordering::Relaxed));
        assert!(worth(&hot) > worth(&cold) + 3, "{} {}", worth(&hot), worth(&cold));
        tables.set_tick(FREQUENCY_FALLS_EVERY * 300);
        assert_eq!((worth(&hot), worth(&cold)), (0, 0), "what is not asked for falls");
    }

    #[test]
    fn the_row_that_was_read_last_is_the_dearest() {
        let tables = MemoryTables::default();
        let table = tables.add(TableId(1));
        table.set_limit(Some(100), Eviction::LeastRecent);
        let rows = [AtomicU32::new(0), AtomicU32::new(0)];
        for (tick, row) in [(10, 0), (20, 1), (30, 0)] {
            tables.set_tick(tick);
            tables.touch(TableId(1), &rows[row]);
        }
        let worth = |row: usize| tables.worth(Eviction::LeastRecent, rows[row].load(Ordering::Relaxed));
        assert!(worth(0) > worth(1));
    }
}
