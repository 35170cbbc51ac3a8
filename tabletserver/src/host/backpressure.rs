//! Backpressure: writers slow down while compaction is behind, long before the store would stall.
//!
//! The *level* follows the store's debt, from 0 to [`DEBT_FULL`]. Each level allows a rate of bytes, and the rate falls
//! exponentially. So the level settles where writers are as fast as compaction, on any disk.
//!
//! - Waiting writes share the rate equally. Each waits in proportion to its size, so a bulk load hardly delays a
//!   small write.
//! - A write waits before it is sequenced. If other writes would delay it too long, or the level is full, it is refused with
//!   `OVERLOADED`, and nothing is written.
//! - Reads, tables in memory, and entries from other servers never wait here.
//!
//! `backpressure/limits.rs` has the bounds, and `upkeep/regulator.rs` moves the level. `backpressure/bulk.rs` paces uploads.

mod bulk;
pub mod limits;

use self::limits::{BYTES_PER_S, DELAY_MAX, DELAY_MIN, FALL, PACE, RISE};
use ebla_proto::clock::whole_ms;
use ebla_proto::error::{ApiError, RETRY_MS, Reason};
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// The debt of a store at which no write is allowed. Debts are in thousandths.
pub const DEBT_FULL: u32 = 1_000;

/// The backpressure of one server.
#[derive(Default)]
pub struct Backpressure {
    /// It does not depend on the level.
    pub bulk: bulk::BulkPace,
    level: AtomicU32,
    /// Bytes of the waiting writes. Each [`Delay`] holds a reference.
    waiting: Arc<AtomicU64>,
    /// The sum of delays that were too short for a timer.
    owed: Mutex<Duration>,
}

/// How long a write waits. The write counts as waiting until this is dropped.
pub struct Delay {
    /// When it may continue.
    pub until: Instant,
    bytes: u64,
    waiting: Arc<AtomicU64>,
}

impl Drop for Delay {
    fn drop(&mut self) {
        self.waiting.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

impl Delay {
    /// Waits until the write may continue.
    pub async fn pass(self) {
        tokio::time::sleep_until(self.until).await;
    }
}

impl Backpressure {
    /// Whether writes may have to wait.
    #[must_use]
    pub fn is_on(&self) -> bool {
        self.level.load(Ordering::Relaxed) > 0
    }

    /// The delay of a write of so many bytes, whose client waits for `timeout`.
    ///
    /// # Errors
    /// `OVERLOADED`.
    pub fn delay(&self, bytes: u64, timeout: Duration) -> Result<Option<Delay>, ApiError> {
        let level = self.level.load(Ordering::Relaxed);
        if level >= DEBT_FULL {
            return Err(overloaded());
        }
        // While this write gets its share, each other one gets as many bytes, or all that it has.
        let others = Arc::strong_count(&self.waiting) as u64 - 1;
        let beside = self.waiting.load(Ordering::Relaxed).min(bytes.saturating_mul(others));
        let time_of = |bytes: u64| Duration::from_secs_f64(bytes as f64 / bytes_per_s(level));
        // Its own size is no reason to refuse it, because each retry would be refused again.
        if time_of(beside) > patience(timeout) {
            return Err(overloaded());
        }
        let mut time = time_of(beside + bytes);
        if time < DELAY_MIN {
            let mut owed = self.owed.lock().unwrap_or_else(PoisonError::into_inner);
            *owed += time;
            if *owed < DELAY_MIN {
                return Ok(None);
            }
            time = std::mem::take(&mut *owed);
        }
        metrics::counter!("ebla_store_delayed_writes_total").increment(1);
        self.waiting.fetch_add(bytes, Ordering::Relaxed);
        let until = Instant::now() + time.min(patience(timeout));
        Ok(Some(Delay { until, bytes, waiting: Arc::clone(&self.waiting) }))
    }

    /// Moves the level a step towards the debt, and gives it. A compaction removes many files at once, and writers
    /// should not speed up as suddenly.
    pub fn follow(&self, debt: u32) -> u32 {
        let level = self.level.load(Ordering::Relaxed);
        let level = debt.clamp(level.saturating_sub(FALL), level + RISE);
        self.level.store(level, Ordering::Relaxed);
        level
    }

    /// Sets the level, for tests.
    #[cfg(test)]
    pub(crate) fn set_level(&self, level: u32) {
        self.level.store(level, Ordering::Relaxed);
    }
}

/// How long a write may wait here if its client waits for `timeout`. The rest of that time is for the write itself.
#[must_use]
pub fn patience(timeout: Duration) -> Duration {
    (timeout / 2).min(DELAY_MAX)
}

/// The refusal of a write that would wait too long.
#[must_use]
pub fn overloaded() -> ApiError {
    let hint =
        "the server's compaction is behind; nothing was written: try again a little later, or write less";
    ApiError::new(Reason::Overloaded, hint).with(RETRY_MS, whole_ms(PACE))
}

/// The write rate that a level allows.
#[must_use]
pub fn bytes_per_s(level: u32) -> f64 {
    let (least, most) = (*BYTES_PER_S.start(), *BYTES_PER_S.end());
    most * (least / most).powf(f64::from(level) / f64::from(DEBT_FULL))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;
    const TIMEOUT: Duration = Duration::from_secs(10);
    /// The level that allows 32 MiB a second.
    const HALF: u32 = DEBT_FULL / 2;

    fn at(level: u32) -> Backpressure {
        Backpressure { level: level.into(), ..Backpressure::default() }
    }

    /// Asserts that a write which came after `began` waits for so many milliseconds.
    fn assert_waits(delay: &Delay, began: Instant, ms: u64) {
        let from = delay.until - Duration::from_millis(ms);
        let slack = Duration::from_millis(1);
        assert!((began - slack..Instant::now() + slack).contains(&from), "{:?}", delay.until - began);
    }

    #[test]
    fn waiting_writes_share_the_rate_and_a_small_one_hardly_waits() {
        let (backpressure, began) = (at(HALF), Instant::now());
        let delays = [(); 3].map(|()| backpressure.delay(4 * MIB, TIMEOUT).unwrap().unwrap());
        delays.iter().zip([125, 250, 375]).for_each(|(delay, ms)| assert_waits(delay, began, ms));
        assert!(backpressure.delay(200, TIMEOUT).unwrap().is_none());
        drop(delays);
        assert_waits(&backpressure.delay(4 * MIB, TIMEOUT).unwrap().unwrap(), began, 125);
    }

    #[test]
    fn many_small_writes_do_not_starve_a_large_one() {
        let (backpressure, began) = (at(HALF), Instant::now());
        let small: Vec<_> =
            (0..256).map(|_| backpressure.delay(MIB / 16, TIMEOUT).unwrap().unwrap()).collect();
        assert_waits(&backpressure.delay(4 * MIB, TIMEOUT).unwrap().unwrap(), began, 625);
        drop(small);
        assert_eq!(backpressure.waiting.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn small_writes_pay_together() {
        let backpressure = at(HALF);
        let delayed = (0..32 * 1024).filter(|_| backpressure.delay(1024, TIMEOUT).unwrap().is_some());
        assert!((950..=1_000).contains(&delayed.count()), "a millisecond each, for 32 MiB");
    }

    #[test]
    fn a_write_that_would_wait_too_long_is_refused_unless_it_is_alone() {
        let (backpressure, began) = (at(DEBT_FULL - 1), Instant::now());
        let alone = backpressure.delay(8 * MIB, Duration::from_secs(1)).unwrap().unwrap();
        assert_waits(&alone, began, 500);
        let refused = backpressure.delay(8 * MIB, TIMEOUT).err().unwrap();
        assert_eq!((refused.reason, refused.retry_after()), (Reason::Overloaded, Some(PACE)));
        assert!(at(DEBT_FULL).delay(1, TIMEOUT).is_err());
    }

    #[test]
    fn the_level_rises_quickly_and_falls_slowly_and_a_short_stall_refuses_nothing() {
        let backpressure = at(0);
        let steps = |debt| (1..).find(|_| backpressure.follow(debt) == debt).unwrap();
        assert_eq!([300, DEBT_FULL, 0].map(steps), [6, 14, 100]);
    }
}
