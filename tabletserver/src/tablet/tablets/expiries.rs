//! The rows of a watched tablet that expire next, so that the sweeper finds them without a scan.
//!
//! Every row that expires before the *horizon* is in the queue. A full queue drops its latest rows and lowers the horizon.
//! An entry is only a hint: its row may have been written again since. The horizon 0 means that nothing is known, and
//! then a write pays one load.

use bytes::Bytes;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard};

/// What an entry takes beside its key.
const ENTRY_BYTES: usize = 80;

/// A queue of keys by their expiry, in milliseconds since 1970.
#[derive(Default)]
pub struct Expiries {
    horizon_ms: AtomicU64,
    bytes_max: AtomicUsize,
    queue: Mutex<Queue>,
}

#[derive(Default)]
struct Queue {
    entries: BTreeSet<(u64, Bytes)>,
    bytes: usize,
}

impl Expiries {
    /// Notes a row that is in the store already. So a scan that has raised the horizon too late for this call finds the row.
    pub fn note(&self, key: &[u8], expires_ms: u64) {
        if expires_ms >= self.horizon_ms() {
            return;
        }
        let mut queue = self.lock();
        // A key may hold its whole batch in memory.
        if queue.entries.insert((expires_ms, Bytes::copy_from_slice(key))) {
            queue.bytes += ENTRY_BYTES + key.len();
        }
        while queue.bytes > self.bytes_max.load(Ordering::Relaxed)
            && let Some((dropped_ms, key)) = queue.entries.pop_last()
        {
            queue.bytes -= ENTRY_BYTES + key.len();
            self.horizon_ms.fetch_min(dropped_ms, Ordering::SeqCst);
        }
    }

    /// Rows that expire from this time on may be missing.
    pub fn horizon_ms(&self) -> u64 {
        self.horizon_ms.load(Ordering::SeqCst)
    }

    /// Raises the horizon. The caller then notes all rows of the tablet, or calls [`Self::forget`].
    pub fn begin_scan(&self) {
        self.horizon_ms.store(u64::MAX, Ordering::SeqCst);
    }

    /// Frees the queue. The next watch needs a scan.
    pub fn forget(&self) {
        self.horizon_ms.store(0, Ordering::SeqCst);
        *self.lock() = Queue::default();
    }

    /// Sets the size of the queue.
    pub fn limit(&self, bytes_max: usize) {
        self.bytes_max.store(bytes_max, Ordering::Relaxed);
    }

    /// When the first row of the queue expires.
    pub fn first_ms(&self) -> Option<u64> {
        self.lock().entries.first().map(|(expires_ms, _)| *expires_ms)
    }

    /// Takes out the first keys that are due.
    pub fn take_due(&self, now_ms: u64, count_max: usize) -> Vec<Bytes> {
        let (mut queue, mut keys) = (self.lock(), Vec::new());
        while keys.len() < count_max
            && queue.entries.first().is_some_and(|(expires_ms, _)| *expires_ms <= now_ms)
        {
            let (_, key) = queue.entries.pop_first().expect("it has a first entry");
            queue.bytes -= ENTRY_BYTES + key.len();
            keys.push(key);
        }
        keys
    }

    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().expect("no holder of this lock panics")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_queue_keeps_the_first_rows_and_says_where_it_ends() {
        let expiries = Expiries::default();
        expiries.limit(2 * (ENTRY_BYTES + 1));
        expiries.note(b"x", 1);
        assert_eq!(expiries.first_ms(), None, "no watch needs it");
        expiries.begin_scan();
        for (key, expires_ms) in [(b"c", 30), (b"a", 10), (b"a", 10), (b"b", 20), (b"d", 40)] {
            expiries.note(key, expires_ms);
        }
        assert_eq!(expiries.horizon_ms(), 30);
        assert_eq!(expiries.take_due(19, 9), ["a"]);
        assert_eq!(expiries.take_due(99, 9), ["b"]);
        assert_eq!(expiries.lock().bytes, 0);
    }
}
