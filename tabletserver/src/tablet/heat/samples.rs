//! Requests of the minute under way.
//!
//! A quiet server notes each request. The more come within the minute, the more are passed between two
//! samples. Each sample stands for the passed ones, too, so sums are right on average. Memory is bounded,
//! whatever the load, and no request waits: one that finds the samples taken leaves them.

use super::limits::{HEAT_KEY_BYTES_MAX, HEAT_SAMPLES_MAX};
use bytes::Bytes;
use ebla_kernel::heat::{Counts, KeyLoad};
use ebla_kernel::ids::TableId;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError, TryLockError};

/// The most requests that are passed between two samples: so many bits are random.
const PASSED_MAX: u64 = u16::MAX as u64;

/// Samples of the requests since they were last taken.
#[derive(Default)]
pub struct Samples {
    /// Requests that are passed between two samples, on average: a power of two, less one.
    passed: AtomicU64,
    noted: Mutex<Noted>,
}

struct Noted {
    samples: Vec<Sample>,
    random: u64,
}

#[derive(Clone)]
struct Sample {
    table: TableId,
    key: Box<[u8]>,
    /// Also of the requests that were passed.
    counts: Counts,
}

impl Default for Noted {
    fn default() -> Self {
        // Any number but zero will do.
        Self { samples: Vec::new(), random: 0x9e37_79b9 }
    }
}

impl Samples {
    /// Notes a request, or passes it. `drawn` is random.
    pub fn note(&self, drawn: u64, table: TableId, key: &[u8], counts: Counts) {
        let passed = self.passed.load(Ordering::Relaxed);
        // The highest sixteen bits.
        if (drawn >> 48) & passed == 0 {
            self.put(table, key, counts, passed + 1);
        }
    }

    fn put(&self, table: TableId, key: &[u8], counts: Counts, times: u64) {
        let mut noted = match self.noted.try_lock() {
            Ok(noted) => noted,
            Err(TryLockError::Poisoned(noted)) => noted.into_inner(),
            Err(TryLockError::WouldBlock) => return,
        };
        if noted.samples.len() >= HEAT_SAMPLES_MAX {
            noted.halve();
            let passed = self.passed.load(Ordering::Relaxed);
            self.passed.store((2 * passed + 1).min(PASSED_MAX), Ordering::Relaxed);
        }
        let mut all = Counts::default();
        all.add(counts, times);
        let key = key[..key.len().min(HEAT_KEY_BYTES_MAX)].into();
        noted.samples.push(Sample { table, key, counts: all });
    }

    /// The load of each key so far.
    pub fn get(&self) -> Vec<KeyLoad> {
        let samples = self.lock().samples.clone();
        samples.into_iter().map(KeyLoad::from).collect()
    }

    /// The same, and starts again.
    pub fn take(&self) -> Vec<KeyLoad> {
        let mut noted = self.lock();
        self.passed.store(0, Ordering::Relaxed);
        let samples = std::mem::take(&mut noted.samples);
        drop(noted);
        samples.into_iter().map(KeyLoad::from).collect()
    }

    fn lock(&self) -> MutexGuard<'_, Noted> {
        self.noted.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Noted {
    /// Forgets about half of the samples. The others count twice.
    fn halve(&mut self) {
        let Self { samples, random } = self;
        samples.retain_mut(|sample| {
            sample.counts.add(sample.counts, 1);
            // Marsaglia's xorshift: good enough to draw samples.
            *random ^= *random << 13;
            *random ^= *random >> 7;
            *random ^= *random << 17;
            *random >> 63 == 0
        });
    }
}

impl From<Sample> for KeyLoad {
    fn from(sample: Sample) -> Self {
        Self::one(sample.table, Bytes::from(sample.key), sample.counts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tablet::heat::draw;

    fn total(loads: &[KeyLoad]) -> Counts {
        let mut total = Counts::default();
        loads.iter().for_each(|load| total.add(load.counts, 1));
        total
    }

    #[test]
    fn a_quiet_server_notes_each_request() {
        let samples = Samples::default();
        for number in 0..100_u64 {
            samples.note(draw(number), TableId(1), b"key", Counts::read(5));
        }
        let reads = Counts { reads: 100, read_bytes: 500, ..Counts::default() };
        assert_eq!((samples.get().len(), total(&samples.take())), (100, reads));
        assert!(samples.take().is_empty());
    }

    #[test]
    fn a_busy_server_keeps_few_samples_that_stand_for_all() {
        let samples = Samples::default();
        let long = [b'k'; 4_000];
        for number in 0..200_000_u64 {
            // A pattern that samples must not have, too.
            let counts = if number % 2 == 0 { Counts::read(10) } else { Counts::write(10) };
            samples.note(draw(number), TableId(1), &long, counts);
        }
        let loads = samples.take();
        assert!(loads.len() <= HEAT_SAMPLES_MAX && loads[0].first.len() == HEAT_KEY_BYTES_MAX);
        let Counts { reads, writes, .. } = total(&loads);
        for count in [reads, writes] {
            assert!((80_000..120_000).contains(&count), "{reads} reads, {writes} writes");
        }
        samples.note(draw(7), TableId(1), b"key", Counts::read(1));
        assert_eq!(samples.take().len(), 1, "the next minute begins with each request");
    }
}
