//! Replication credit: how many more bytes a leader may take before its D-th copy is about a second behind.
//!
//! A tablet may have as many bytes above its safe position as became safe in the last second. For example, its copies
//! confirm 1 MB a second. With 700 KB unconfirmed, the credit is 300 KB. At 1 MB, writers wait for an acknowledgement.
//!
//! - A burst passes without credit until it is overdue, so that a healthy tablet needs no slow start.
//! - If the copies confirm nothing for long, writers wait no more. The in-sync set and the lease deal with dead copies.
//!
//! The sequencer keeps the [`Lag`], and publishes the [`Credit`]. `credit/limits.rs` has the bounds.

mod limits;

use self::limits::{
    BATCH_MS, BATCHES_MAX, BURST_BYTES, BURST_MS, BYTES_MIN, LAG_MS, NO_BURST_MS, STALL_BYTES_PER_MS,
    STALL_MS,
};
use ebla_kernel::ids::{Seq, Tick};
use std::collections::VecDeque;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};

/// What writers see. The three values need not be consistent, because a writer looks again soon.
#[derive(Default)]
pub struct Credit {
    /// Writers wait at 0 and below, between `from` and `until`.
    bytes: AtomicI64,
    from: AtomicU64,
    until: AtomicU64,
}

impl Credit {
    /// Whether writers have to wait. It reads the clock only if no bytes are left.
    #[inline]
    pub fn is_exhausted(&self, now: impl FnOnce() -> Tick) -> bool {
        self.bytes.load(Relaxed) <= 0 && {
            let until = self.until.load(Relaxed);
            until > 0 && (self.from.load(Relaxed)..until).contains(&now().0)
        }
    }

    /// Counts a write that has waited, until the sequencer does. So waiting writes do not all take the same bytes.
    pub fn spend(&self, bytes: usize) {
        self.bytes.fetch_sub(bytes.cast_signed() as i64, Relaxed);
    }

    /// Lets all writers pass.
    pub fn lift(&self) {
        self.until.store(0, Relaxed);
    }
}

/// The entries of a leader that are not safe yet.
#[derive(Default)]
pub struct Lag {
    batches: VecDeque<Batch>,
    /// The sum over `batches`.
    bytes: u64,
    /// Bytes that are in no batch yet.
    appended: u64,
    /// Bytes that had become safe at `confirmed_at`. They fade within about [`LAG_MS`].
    confirmed: u64,
    confirmed_at: Tick,
    no_burst_until: Tick,
}

struct Batch {
    since: Tick,
    upto: Seq,
    bytes: u64,
}

impl Lag {
    /// Counts an entry.
    pub fn append(&mut self, bytes: usize) {
        self.appended += bytes as u64;
    }

    /// Takes the safe position and the end of the log after a round, and publishes the credit.
    pub fn publish(&mut self, now: Tick, (safe, end): (Seq, Seq), credit: &Credit) {
        self.close_batch(now, end);
        if self.bytes >= self.window(now)
            && self.oldest().is_some_and(|since| now.ms_since(since) >= BURST_MS)
        {
            self.no_burst_until = now.plus_ms(NO_BURST_MS);
        }
        while let Some(batch) = self.batches.pop_front_if(|batch| batch.upto <= safe) {
            self.bytes -= batch.bytes;
            (self.confirmed, self.confirmed_at) = (self.confirmed_lately(now) + batch.bytes, now);
        }
        let (window, oldest) = (self.window(now), self.oldest().unwrap_or(now));
        let may_burst = now >= self.no_burst_until && self.bytes < window + BURST_BYTES;
        // Without a batch, only a write that has spent credit and then failed can hold up others.
        let stall_ms =
            self.batches.front().map_or(BURST_MS, |first| STALL_MS + first.bytes / STALL_BYTES_PER_MS);
        credit.from.store(if may_burst { oldest.plus_ms(BURST_MS).0 } else { 0 }, Relaxed);
        credit.until.store(oldest.max(self.confirmed_at).plus_ms(stall_ms).0, Relaxed);
        credit.bytes.store(window.cast_signed() - self.bytes.cast_signed(), Relaxed);
    }

    fn close_batch(&mut self, now: Tick, end: Seq) {
        let (bytes, is_full) = (std::mem::take(&mut self.appended), self.batches.len() >= BATCHES_MAX);
        if bytes == 0 {
            return;
        }
        self.bytes += bytes;
        match self.batches.back_mut().filter(|last| is_full || now.ms_since(last.since) < BATCH_MS) {
            Some(last) => (last.upto, last.bytes) = (end, last.bytes + bytes),
            None => self.batches.push_back(Batch { since: now, upto: end, bytes }),
        }
    }

    fn oldest(&self) -> Option<Tick> {
        self.batches.front().map(|first| first.since)
    }

    fn confirmed_lately(&self, now: Tick) -> u64 {
        self.confirmed * LAG_MS / (LAG_MS + now.ms_since(self.confirmed_at))
    }

    /// How many bytes may be unconfirmed.
    fn window(&self, now: Tick) -> u64 {
        self.confirmed_lately(now).max(BYTES_MIN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each millisecond a writer offers an entry of 5 KB, and the copies confirm one in so many milliseconds. Gives
    /// the entries that were written and confirmed in 20 seconds, and how long the writer waited.
    fn run(confirm_ms: u64) -> (u64, u64, u64) {
        let (mut lag, credit) = (Lag::default(), Credit::default());
        let (mut end, mut safe, mut waited_ms) = (0, 0, 0);
        for now in (1..=20_000).map(Tick) {
            if now.0 % confirm_ms == 0 {
                safe = end.min(safe + 1);
            }
            if credit.is_exhausted(|| now) {
                waited_ms += 1;
            } else {
                end += 1;
                lag.append(5_000);
            }
            lag.publish(now, (Seq(safe), Seq(end)), &credit);
        }
        (end, safe, waited_ms)
    }

    #[test]
    fn copies_that_keep_up_delay_nothing() {
        assert_eq!(run(1).2, 0);
    }

    #[test]
    fn slow_copies_stay_busy_and_about_a_second_behind() {
        let (end, safe, _) = run(5);
        assert_eq!(safe, 4_000);
        assert!((100..=300).contains(&(end - safe)), "{end}");
    }

    #[test]
    fn dead_copies_hold_up_writers_only_for_a_while() {
        let waited_ms = run(u64::MAX).2;
        assert!((STALL_MS - BURST_MS..STALL_MS + 100).contains(&waited_ms), "{waited_ms}");
    }

    #[test]
    fn few_bytes_never_wait_and_a_huge_burst_waits_at_once() {
        let (mut lag, credit) = (Lag::default(), Credit::default());
        lag.append(1_000);
        lag.publish(Tick(1), (Seq(0), Seq(1)), &credit);
        assert!(!credit.is_exhausted(|| Tick(2_000)));
        lag.append(32 << 20);
        lag.publish(Tick(2), (Seq(0), Seq(2)), &credit);
        assert!(credit.is_exhausted(|| Tick(2)));
        credit.lift();
        assert!(!credit.is_exhausted(|| Tick(2)));
    }
}
