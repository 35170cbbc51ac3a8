//! The server's hybrid clock, shared by everything that issues timestamps.
//!
//! The decision is `kernel::hlc`; here are the monotonic clock, the lock and the persisted bound.
//! The bound is made durable outside of the lock and only when timestamps are issued: an
//! idle server writes nothing. The wall clock is read for the masters alone, who compare those of
//! all machines.

pub(crate) use ebla_proto::clock::wall_ms;

use crate::host::elapsed::Elapsed;
use crate::storage::registry::{Registry, RegistryBatch, RegistryError};
use crossbeam::channel::{self, Receiver, Sender};
use ebla_kernel::hlc::ClockReport;
use ebla_kernel::hlc::{ClockError, Hlc, HlcClock};
use ebla_kernel::ids::Tick;
use ebla_kernel::pace::Word;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

/// A bound that is so many milliseconds ahead is not reached within a round. While timestamps are issued, the
/// bound is extended long before.
const BOUND_AHEAD_MS_MIN: u64 = 100;

/// The clock of one server.
pub struct Clock {
    hlc: Mutex<HlcClock>,
    registry: Arc<Registry>,
    /// Held while a bound is on its way to the registry.
    extending: Mutex<()>,
    /// Asks for a higher bound before it is needed.
    wants_bound: Sender<()>,
    elapsed: Elapsed,
    /// The estimated time at tick 0 while the clock stands still, in milliseconds; 0 for none.
    estimate_ms: AtomicU64,
}

impl Clock {
    /// A clock that starts above `bound`, below which everything may have been issued.
    #[must_use]
    pub fn new(registry: Arc<Registry>, bound: Hlc) -> (Self, Receiver<()>) {
        let hlc = Mutex::new(HlcClock::new(bound));
        let (wants_bound, wanted) = channel::bounded(1);
        let (extending, estimate_ms) = (Mutex::new(()), AtomicU64::new(0));
        (Self { hlc, registry, extending, wants_bound, elapsed: Elapsed::start(), estimate_ms }, wanted)
    }

    /// Takes the first time report of a master that now leads. A clock that stands still first waits until
    /// the time has passed everything that an earlier run may have issued.
    pub async fn begin(&self, word: Option<Word>) {
        let word = word.unwrap_or_else(own_word);
        let wait_ms = self.lock().wait_ms(word);
        if wait_ms > 0 {
            tokio::time::sleep(Duration::from_millis(wait_ms)).await;
        }
        let later = |ms: u64| ms.saturating_add(wait_ms);
        self.hear(Some(Word { now_ms: later(word.now_ms), wall_ms: later(word.wall_ms) }));
    }

    /// Takes the time that the leading master reports, or else that of the wall clock here.
    pub fn hear(&self, word: Option<Word>) {
        let now = self.tick();
        self.lock().hear(now, word.unwrap_or_else(own_word));
        self.estimate_ms.store(0, Ordering::Release);
    }

    /// Gives readers a time until a master tells one, on a server that leads nothing. The clock itself stands
    /// still: the masters do not hear of the estimate, and no later timestamp depends on it.
    pub fn estimate(&self, now_ms: u64) {
        self.estimate_ms.store(now_ms.saturating_sub(self.tick().0), Ordering::Release);
    }

    fn estimated(&self, now: Tick) -> Option<Hlc> {
        let estimate_ms = self.estimate_ms.load(Ordering::Acquire);
        (estimate_ms > 0).then(|| Hlc::new(estimate_ms.saturating_add(now.0), 0).max(self.lock().peek(now)))
    }

    /// The report about the clocks here, for the leading master.
    #[must_use]
    pub fn say(&self) -> ClockReport {
        self.lock().say(self.tick(), wall_ms())
    }

    /// Time since the server started, by a clock that stops for nothing.
    #[must_use]
    pub fn tick(&self) -> Tick {
        self.elapsed.holder()
    }

    /// The clocks of elapsed time.
    #[must_use]
    pub fn elapsed(&self) -> Elapsed {
        self.elapsed
    }

    /// Issues the next timestamp, extending the persisted bound when it is reached.
    ///
    /// # Errors
    /// When the bound cannot be persisted.
    pub fn issue(&self) -> Result<Hlc, RegistryError> {
        loop {
            let now = self.tick();
            if let Some(ts) = self.estimated(now) {
                return Ok(ts); // for a read of the present, which is refused
            }
            let (issued, is_near) = {
                let mut hlc = self.lock();
                (hlc.issue(now), hlc.wanted_bound(now).is_some())
            };
            if is_near {
                // Asked already is as good.
                let _ = self.wants_bound.try_send(());
            }
            if let Ok(ts) = issued {
                return Ok(ts);
            }
            self.extend_bound()?;
        }
    }

    /// Extends the bound whenever it is wanted, until the server has set `stop` and called [`Self::stop_waiting`].
    ///
    /// # Errors
    /// When a bound cannot be persisted.
    pub fn keep_bound_ahead(&self, wanted: &Receiver<()>, stop: &AtomicBool) -> Result<(), RegistryError> {
        let patience = self.registry.patience();
        while wanted.recv().is_ok() && !stop.load(Ordering::Relaxed) {
            // Between the tries others may try, too, and hear that there is no space.
            let extend = || self.extend_bound();
            match patience.with_room("new timestamps", RegistryError::is_disk_full, extend) {
                // The server stops.
                Err(error) if error.is_disk_full() && patience.is_over() => break,
                extended => extended?,
            }
        }
        match self.persist_exactly() {
            // The next start jumps ahead.
            Err(error) if error.is_disk_full() => Ok(()),
            persisted => persisted,
        }
    }

    /// Lets changes of the registry fail from now on that would wait for space on a full disk. Wakes the thread that
    /// extends the bound.
    pub fn stop_waiting(&self) {
        self.registry.patience().end();
        let _ = self.wants_bound.try_send(());
    }

    /// After a clean stop the next start need not jump ahead.
    fn persist_exactly(&self) -> Result<(), RegistryError> {
        let _one_at_a_time = self.extending.lock().expect("no holder of this lock panics");
        let mut batch = RegistryBatch::default();
        batch.set_hlc_bound(self.lock().close());
        self.registry.try_commit(batch)
    }

    /// Persists a higher bound when one is due. Called by a thread that may wait for the disk.
    ///
    /// # Errors
    /// When it cannot be persisted.
    pub fn extend_bound(&self) -> Result<(), RegistryError> {
        let _one_at_a_time = self.extending.lock().expect("no holder of this lock panics");
        let Some(bound) = self.lock().wanted_bound(self.tick()) else { return Ok(()) };
        let mut batch = RegistryBatch::default();
        batch.set_hlc_bound(bound);
        self.registry.try_commit(batch)?;
        self.lock().bound_persisted(bound);
        Ok(())
    }

    /// The time of a read of the newest rows: nothing committed so far is above it.
    #[must_use]
    pub fn now(&self) -> Hlc {
        let now = self.tick();
        self.estimated(now).unwrap_or_else(|| self.lock().peek(now))
    }

    /// The same in milliseconds since 1970.
    #[must_use]
    pub fn now_ms(&self) -> u64 {
        self.now().ms()
    }

    /// From which on tokens are told from old ones: the earlier of time and wall clock, since
    /// clients may issue theirs by either.
    #[must_use]
    pub fn tokens_ms(&self) -> u64 {
        self.now_ms().min(wall_ms())
    }

    /// How far a token is ahead of both time and wall clock, in milliseconds.
    #[must_use]
    pub fn token_ahead_ms(&self, issued_ms: u64) -> u64 {
        let ahead_ms = issued_ms.saturating_sub(wall_ms());
        // Nearly every token is from the past, whatever the time is. Writes need no lock to know that.
        if ahead_ms == 0 { 0 } else { ahead_ms.min(issued_ms.saturating_sub(self.now_ms())) }
    }

    /// Adopts a timestamp from outside.
    ///
    /// # Errors
    /// When it is too far ahead to be believed.
    pub fn observe(&self, ts: Hlc) -> Result<(), ClockError> {
        let now = self.tick();
        self.lock().observe(ts, now)
    }

    /// Raises the clock above a timestamp of our own log or of metadata.
    pub fn raise(&self, ts: Hlc) {
        let now = self.tick();
        self.lock().raise(ts, now);
    }

    /// Raises the clock above a timestamp that a leader here gave without asking it.
    pub fn pass(&self, ts: Hlc) {
        self.lock().pass(ts);
    }

    /// Whether the clock begins above `ts` after a restart, too.
    #[must_use]
    pub fn restarts_above(&self, ts: Hlc) -> bool {
        self.lock().restarts_above(ts)
    }

    /// Whether timestamps are issued without a sync, for longer than any round of the sequencer takes.
    #[must_use]
    pub fn has_bound_ahead(&self) -> bool {
        self.restarts_above(Hlc::new(self.now_ms() + BOUND_AHEAD_MS_MIN, 0))
    }

    fn lock(&self) -> MutexGuard<'_, HlcClock> {
        self.hlc.lock().expect("no holder of this lock panics")
    }
}

fn own_word() -> Word {
    let wall_ms = wall_ms();
    Word { now_ms: wall_ms, wall_ms }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: u64 = 3_600_000;

    #[test]
    fn a_token_is_ahead_if_both_clocks_say_so() {
        let dir = tempfile::tempdir().unwrap();
        let (registry, _) = Registry::open(dir.path()).unwrap();
        let (clock, _) = Clock::new(Arc::new(registry), Hlc::MIN);
        let wall_ms = wall_ms();
        clock.hear(Some(Word { now_ms: wall_ms + HOUR_MS, wall_ms }));
        assert_eq!(clock.token_ahead_ms(wall_ms), 0);
        assert_eq!(clock.token_ahead_ms(wall_ms + HOUR_MS / 2), 0);
        let ahead_ms = clock.token_ahead_ms(wall_ms + 2 * HOUR_MS);
        assert!((HOUR_MS / 2..=HOUR_MS).contains(&ahead_ms), "{ahead_ms} ms");
    }
}
