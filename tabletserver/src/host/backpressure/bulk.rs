//! Paces large edits, such as the chunks of files, while other writes arrive.
//!
//! All tablets share one log. An upload alone keeps it busy, and every small write would wait for a megabyte.

use super::limits::{BULK_BACKLOG_MAX, BULK_BYTES_MIN, BULK_LOG_SHARE, BULK_YIELDS_FOR};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// The turns of large edits at one server.
#[derive(Default)]
pub struct BulkPace {
    /// Whether another write has arrived since the last large edit. Most writes only read it.
    is_contended: AtomicBool,
    /// A moving average of the log's time for a KiB of a large append.
    kib_ns: AtomicU64,
    /// None until the first large edit meets another write.
    turns: Mutex<Option<Turns>>,
}

struct Turns {
    paced_until: Instant,
    next: Instant,
}

impl BulkPace {
    /// Notes a write to a durable table that is no edit.
    pub fn note_write(&self) {
        if !self.is_contended.load(Relaxed) {
            self.is_contended.store(true, Relaxed);
        }
    }

    /// Notes an append of the log, with its sync.
    pub fn note_append(&self, bytes: u64, time: Duration) {
        if bytes >= BULK_BYTES_MIN {
            let kib_ns = time.as_nanos() as u64 / (bytes >> 10);
            self.kib_ns.store((7 * self.kib_ns.load(Relaxed) + kib_ns) / 8, Relaxed);
        }
    }

    /// When an edit of so many bytes may run, if it has to wait. Large edits keep their order.
    pub fn turn(&self, bytes: u64) -> Option<Instant> {
        if bytes < BULK_BYTES_MIN {
            return None;
        }
        let (now, mut turns) = (Instant::now(), self.turns.lock().unwrap_or_else(PoisonError::into_inner));
        if self.is_contended.swap(false, Relaxed) {
            turns.get_or_insert(Turns { paced_until: now, next: now }).paced_until = now + BULK_YIELDS_FOR;
        }
        let Turns { paced_until, next } =
            turns.as_mut().filter(|turns| now < turns.paced_until.max(turns.next))?;
        // Without other writes the backlog drains, because the log is then the slower part.
        let own = Duration::from_nanos(self.kib_ns.load(Relaxed) * (bytes >> 10));
        let gap = if now < *paced_until { own * BULK_LOG_SHARE } else { own / 2 };
        let turn = now.max(*next);
        *next = (turn + gap).min(now + BULK_BACKLOG_MAX);
        (turn > now).then_some(turn)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHUNK: u64 = 256 << 10;

    #[test]
    fn large_edits_wait_only_beside_other_writes() {
        let (pace, append) = (BulkPace::default(), Duration::from_millis(100));
        (0..100).for_each(|_| pace.note_append(CHUNK, append));
        assert_eq!([pace.turn(CHUNK), pace.turn(CHUNK)], [None; 2]);
        let began = Instant::now();
        pace.note_write();
        assert_eq!([pace.turn(CHUNK), pace.turn(100)], [None; 2]);
        let turns: Vec<_> = (0..100).filter_map(|_| pace.turn(CHUNK)).collect();
        assert!(turns.is_sorted() && turns[0] > began + append * (BULK_LOG_SHARE - 1));
        assert!(turns.last() <= Some(&(Instant::now() + BULK_BACKLOG_MAX)));
    }
}
