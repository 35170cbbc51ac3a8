//! Rows and bytes of a tablet, and whether a count or a garbage pass is due. Each write adjusts the numbers.
//! `upkeep/counting.rs` corrects them, and explains when.

use super::expiries::Expiries;
use super::news::News;
use crate::limits;
use crate::storage::store::gc::{REPLACED_VERSION_BYTES, is_wasteful};
use borsh::{BorshDeserialize, BorshSerialize};
use ebla_kernel::hlc::Hlc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};

/// The counts of rows and bytes of a tablet.
pub struct Size {
    rows: AtomicU64,
    bytes: AtomicU64,
    /// Versions put since the last count began: by so many rows the numbers may be off.
    doubt: AtomicU64,
    /// Some of them may have added or removed a row.
    may_have_changed: AtomicBool,
    /// Anything was written since the janitor's last round.
    is_busy: AtomicBool,
    /// Rounds for which a count has waited.
    rounds_waited: AtomicU8,
    /// The rows that the last count found, and whether the one before found about as many.
    last_rows: AtomicU64,
    is_steady: AtomicBool,
    /// About the bytes of the versions that were replaced, since they last made a garbage pass due.
    replaced_bytes: AtomicU64,
    /// Garbage collection may remove something once the floor is at this timestamp. Replaced values count only
    /// when they are worth a compaction.
    garbage_ts: AtomicU64,
    /// The same in milliseconds since 1970, for rows whose expiry need not be noticed at once.
    expires_ms: AtomicU64,
    /// A garbage pass has taken these two, and has not ended.
    is_in_pass: AtomicBool,
    /// Its rows with an expiry are receipts, which are not worth an early garbage pass.
    has_receipts: AtomicBool,
    /// The rows that expire next.
    pub expiries: Expiries,
    /// Changes of the numbers.
    pub(super) news: News,
}

/// When a garbage pass over some rows may remove something.
#[derive(Clone, Copy, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct GarbageDue {
    ts: u64,
    expires_ms: u64,
}

/// In doubt about all rows; far from the end of numbers, so that writes may add to it.
const ALL: u64 = u64::MAX / 2;

impl Default for Size {
    fn default() -> Self {
        Self {
            rows: AtomicU64::new(0),
            bytes: AtomicU64::new(0),
            doubt: AtomicU64::new(0),
            may_have_changed: AtomicBool::new(false),
            is_busy: AtomicBool::new(false),
            rounds_waited: AtomicU8::new(0),
            last_rows: AtomicU64::new(0),
            is_steady: AtomicBool::new(false),
            replaced_bytes: AtomicU64::new(0),
            garbage_ts: AtomicU64::new(u64::MAX),
            expires_ms: AtomicU64::new(u64::MAX),
            is_in_pass: AtomicBool::new(false),
            has_receipts: AtomicBool::new(false),
            expiries: Expiries::default(),
            news: News::default(),
        }
    }
}

/// What some versions do to the size of their tablet.
#[derive(Default)]
pub struct Written {
    versions: u64,
    /// Those that may be new rows, and their bytes.
    rows: u64,
    bytes: u64,
    /// Those that replace known values, the bytes of those, and by how much they are longer.
    replaced: u64,
    old_bytes: u64,
    growth: i64,
}

impl Written {
    /// Notes a row of so many bytes, which may be new.
    pub fn put(&mut self, bytes: usize) {
        self.versions += 1;
        self.rows += 1;
        self.bytes += bytes as u64;
    }

    /// Notes a value that takes the place of another one.
    pub fn replace(&mut self, old_bytes: usize, new_bytes: usize) {
        self.versions += 1;
        self.replaced += 1;
        self.old_bytes += old_bytes as u64;
        self.growth += new_bytes as i64 - old_bytes as i64;
    }

    /// Notes a tombstone.
    pub fn delete(&mut self) {
        self.versions += 1;
    }
}

impl Size {
    /// Notes versions that were put into a copy.
    pub fn note(&self, written: &Written, is_follower: bool) {
        let Written { versions, rows, bytes, replaced, old_bytes, growth } = *written;
        let is_assumed_steady = is_follower && self.is_steady.load(Ordering::Relaxed);
        if !is_assumed_steady && (rows > 0 || growth != 0) {
            self.rows.fetch_add(rows, Ordering::Relaxed);
            let grow = |all: u64| Some((all + bytes).saturating_add_signed(growth));
            let _ = self.bytes.try_update(Ordering::Relaxed, Ordering::Relaxed, grow);
            self.news.note();
        }
        self.note_replaced(replaced, old_bytes);
        if is_assumed_steady {
            self.note_replaced(rows, bytes);
        }
        self.doubt.fetch_add(versions, Ordering::Relaxed);
        self.may_have_changed.fetch_or(versions > replaced, Ordering::Relaxed);
        self.is_busy.store(true, Ordering::Relaxed);
    }

    fn note_replaced(&self, versions: u64, bytes: u64) {
        if versions > 0 {
            self.replaced_bytes.fetch_add(versions * REPLACED_VERSION_BYTES + bytes, Ordering::Relaxed);
        }
    }

    fn has_replaced_much(&self) -> bool {
        let (rows, bytes) = self.get();
        is_wasteful(self.replaced_bytes.load(Ordering::Relaxed), rows * REPLACED_VERSION_BYTES + bytes)
    }

    /// Makes a garbage pass due at `applied_ts`, if the versions that were replaced until then are worth it.
    pub fn schedule_replaced(&self, applied_ts: Hlc) {
        if self.has_replaced_much() {
            self.gone_from(applied_ts);
            self.replaced_bytes.store(0, Ordering::Relaxed);
        }
    }

    /// Notes that something is deleted from `ts` on, or expires then.
    pub fn gone_from(&self, ts: Hlc) {
        self.garbage_ts.fetch_min(ts.0, Ordering::Relaxed);
    }

    /// Notes that there may be garbage of any age.
    pub fn may_have_garbage(&self) {
        self.gone_from(Hlc::MIN);
    }

    /// Notes when a row expires that may stay on the disk for a while then.
    pub fn expires_at(&self, expires_ms: u64) {
        self.expires_ms.fetch_min(expires_ms, Ordering::Relaxed);
    }

    /// Notes that its rows with an expiry are receipts.
    pub fn expect_receipts(&self) {
        self.has_receipts.store(true, Ordering::Relaxed);
    }

    /// Notes the expiry of a version that was put.
    pub fn note_expiry(&self, expires_ms: u64) {
        if self.has_receipts.load(Ordering::Relaxed) {
            self.expires_at(expires_ms);
        } else {
            self.gone_from(Hlc::new(expires_ms, 0));
        }
    }

    /// Whether garbage collection may remove something at or below `floor`. Asked once: a pass must follow.
    pub fn takes_garbage_pass(&self, floor: Hlc) -> bool {
        let expired_ms = floor.ms().saturating_sub(limits::GC_EXPIRED_EVERY_MS);
        let garbage_ts = self.garbage_ts.load(Ordering::Relaxed);
        // The floor of a table that was dropped is the greatest number, too.
        let is_due = (garbage_ts <= floor.0 && garbage_ts < u64::MAX)
            || self.expires_ms.load(Ordering::Relaxed) <= expired_ms;
        if is_due {
            self.is_in_pass.store(true, Ordering::SeqCst);
            // What was noted before is in the store, and the pass meets it.
            self.garbage_ts.store(u64::MAX, Ordering::SeqCst);
            self.expires_ms.store(u64::MAX, Ordering::SeqCst);
        }
        is_due
    }

    /// Notes that a garbage pass has reached its end, and has noted what it left.
    pub fn end_garbage_pass(&self) {
        self.is_in_pass.store(false, Ordering::SeqCst);
    }

    /// When the next garbage pass is due; none during a pass, or if one is yet to be scheduled.
    #[must_use]
    pub fn garbage_due(&self) -> Option<GarbageDue> {
        let is_in_pass = || self.is_in_pass.load(Ordering::SeqCst);
        let read = |number: &AtomicU64| number.load(Ordering::SeqCst);
        let due = (!is_in_pass() && !self.has_replaced_much())
            .then(|| (read(&self.garbage_ts), read(&self.expires_ms)));
        due.filter(|_| !is_in_pass()).map(|(ts, expires_ms)| GarbageDue { ts, expires_ms })
    }

    /// Takes over when a garbage pass is due for the same rows. Without that knowledge it is due now.
    pub fn inherit_garbage(&self, due: Option<GarbageDue>) {
        let Some(GarbageDue { ts, expires_ms }) = due else { return self.may_have_garbage() };
        self.gone_from(Hlc(ts));
        self.expires_at(expires_ms);
    }

    /// Nothing is known any more until the next count.
    pub fn doubt_all(&self) {
        self.doubt.store(ALL, Ordering::Relaxed);
        self.may_have_changed.store(true, Ordering::Relaxed);
        self.is_steady.store(false, Ordering::Relaxed);
    }

    /// Replaces the numbers by others.
    pub fn set(&self, rows: u64, bytes: u64) {
        self.rows.store(rows, Ordering::Relaxed);
        self.bytes.store(bytes, Ordering::Relaxed);
        self.news.note();
    }

    /// Live rows, and bytes of keys and newest values.
    #[must_use]
    pub fn get(&self) -> (u64, u64) {
        (self.rows.load(Ordering::Relaxed), self.bytes.load(Ordering::Relaxed))
    }

    /// Notes a round of the janitor. Returns whether a count begins in it.
    pub fn takes_count(&self, is_follower: bool) -> bool {
        let is_busy = self.is_busy.swap(false, Ordering::Relaxed);
        if !self.is_worth_a_count() {
            return false;
        }
        if is_busy && self.only_replaces(is_follower) {
            return self.rounds_waited.fetch_add(1, Ordering::Relaxed) >= limits::COUNT_ROUNDS_WAITED_MAX;
        }
        true
    }

    /// Whether nothing was written since the last round.
    pub fn has_rested(&self) -> bool {
        !self.is_busy.swap(false, Ordering::Relaxed)
    }

    /// Whether the numbers may be so far off that a count is worth its reads.
    fn is_worth_a_count(&self) -> bool {
        let (rows, doubt) = (self.rows.load(Ordering::Relaxed), self.doubt.load(Ordering::Relaxed));
        let is_small = rows <= limits::COUNT_STEP_MAX as u64;
        doubt > 0 && (is_small || doubt >= rows / limits::COUNT_DOUBT_PART)
    }

    /// Whether the writes since the last count have only replaced rows, as far as this copy can tell.
    fn only_replaces(&self, is_follower: bool) -> bool {
        !self.may_have_changed.load(Ordering::Relaxed)
            || is_follower && self.is_steady.load(Ordering::Relaxed)
    }

    /// A count begins: only later writes leave doubt.
    pub fn forget_doubt(&self) {
        self.doubt.store(0, Ordering::Relaxed);
        self.may_have_changed.store(false, Ordering::Relaxed);
        self.rounds_waited.store(0, Ordering::Relaxed);
    }

    /// Takes a count that began when the numbers were `before`. Writes from meanwhile are added to it.
    pub fn counted(&self, before: (u64, u64), counted: (u64, u64)) {
        let change = self.last_rows.swap(counted.0, Ordering::Relaxed).abs_diff(counted.0);
        self.is_steady.store(change * limits::COUNT_STEADY_PART < counted.0, Ordering::Relaxed);
        // Writes that were taken for new rows have replaced others.
        self.note_replaced(before.0.saturating_sub(counted.0), before.1.saturating_sub(counted.1));
        let now = self.get();
        self.set(counted.0 + now.0.saturating_sub(before.0), counted.1 + now.1.saturating_sub(before.1));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEADER: bool = false;
    const FOLLOWER: bool = true;

    fn new_rows(rows: u64) -> Written {
        let mut written = Written::default();
        (0..rows).for_each(|_| written.put(10));
        written
    }

    /// A count finds so many rows of 10 bytes.
    fn count(size: &Size, rows: u64) {
        size.forget_doubt();
        size.counted(size.get(), (rows, 10 * rows));
    }

    /// For how many rounds a count waits while each has these writes.
    fn rounds_waited(size: &Size, written: &Written, is_follower: bool) -> Option<u8> {
        (0..100).find(|_| {
            size.note(written, is_follower);
            size.takes_count(is_follower)
        })
    }

    #[test]
    fn receipts_cause_no_early_garbage_pass() {
        let (size, floor) = (Size::default(), Hlc::new(5_000, 0));
        size.note_expiry(5_000);
        assert!(size.takes_garbage_pass(floor));
        size.expect_receipts();
        size.note_expiry(5_000);
        assert!(!size.takes_garbage_pass(floor));
        assert!(size.takes_garbage_pass(Hlc::new(5_000 + limits::GC_EXPIRED_EVERY_MS, 0)));
    }

    #[test]
    fn a_large_tablet_is_counted_again_only_when_a_share_of_it_was_written() {
        let size = Size::default();
        assert!(!size.takes_count(LEADER));
        assert_eq!(rounds_waited(&size, &new_rows(1), LEADER), Some(0), "a small one always is");
        let rows = 10 * limits::COUNT_STEP_MAX as u64;
        count(&size, rows);
        assert_eq!(rounds_waited(&size, &new_rows(1), LEADER), None);
        assert_eq!(rounds_waited(&size, &new_rows(rows / 10), LEADER), Some(0));
        count(&size, rows);
        size.doubt_all();
        assert!(size.takes_count(LEADER));
    }

    #[test]
    fn after_values_that_replace_known_ones_a_count_waits_for_some_rounds_or_a_pause() {
        let (size, mut written) = (Size::default(), Written::default());
        count(&size, 10);
        written.replace(8, 2);
        written.replace(2, 7);
        size.note(&written, LEADER);
        assert_eq!(size.get(), (10, 99));
        assert_eq!([(); 2].map(|()| size.takes_count(LEADER)), [false, true]);
        count(&size, 10);
        assert_eq!(rounds_waited(&size, &written, LEADER), Some(limits::COUNT_ROUNDS_WAITED_MAX));
    }

    #[test]
    fn a_follower_whose_counts_agree_assumes_that_writes_replace_rows() {
        let size = Size::default();
        count(&size, 1_000);
        assert_eq!((rounds_waited(&size, &new_rows(5), FOLLOWER), size.get().0), (Some(0), 1_005));
        count(&size, 1_000);
        assert_eq!(rounds_waited(&size, &new_rows(5), FOLLOWER), Some(limits::COUNT_ROUNDS_WAITED_MAX));
        assert_eq!(size.get().0, 1_000);
        count(&size, 1_000);
        size.note(&new_rows(5), FOLLOWER);
        assert!(size.takes_count(LEADER), "a new leader assumes nothing");
    }

    #[test]
    fn an_heir_needs_a_garbage_pass_only_when_its_parent_did() {
        let is_due = |parent: &Size, floor| {
            let heir = Size::default();
            heir.inherit_garbage(parent.garbage_due());
            heir.takes_garbage_pass(Hlc(floor))
        };
        let parent = Size::default();
        assert!(!is_due(&parent, 100));
        parent.gone_from(Hlc(50));
        assert!(!is_due(&parent, 49) && is_due(&parent, 50));
        assert!(parent.takes_garbage_pass(Hlc(50)) && is_due(&parent, 0), "the parent's pass may not end");
        parent.end_garbage_pass();
        assert!(!is_due(&parent, 100));
    }

    #[test]
    fn overwrites_make_a_pass_due_when_they_rival_the_size_of_the_tablet() {
        const WRITES: u64 = 200_000;
        let mut known = Written::default();
        (0..WRITES).for_each(|_| known.replace(10, 10));
        for (written, is_follower) in
            [(known, LEADER), (new_rows(WRITES), LEADER), (new_rows(WRITES), FOLLOWER)]
        {
            for (rows, is_due) in [(WRITES, true), (10 * WRITES, false)] {
                let size = Size::default();
                (0..2).for_each(|_| count(&size, rows));
                size.note(&written, is_follower);
                count(&size, rows);
                assert_eq!(size.garbage_due().is_none(), is_due);
                let takes_pass = |floor| {
                    size.schedule_replaced(Hlc(50));
                    size.takes_garbage_pass(Hlc(floor))
                };
                assert_eq!([49, 50, 51].map(takes_pass), [false, is_due, false]);
            }
        }
    }

    #[test]
    fn a_garbage_pass_waits_until_something_may_go() {
        let size = Size::default();
        size.note(&new_rows(1), LEADER);
        assert!(!size.takes_garbage_pass(Hlc(100)), "compactions drop what was replaced");
        size.gone_from(Hlc(50));
        size.gone_from(Hlc(70));
        assert_eq!([49, 50, 51].map(|floor| size.takes_garbage_pass(Hlc(floor))), [false, true, false]);
        size.may_have_garbage();
        assert!(size.takes_garbage_pass(Hlc::MIN));
    }
}
