//! The slow log: a line for each request that took too long, with the time of its stages.
//!
//! ```text
//!   get, scan   wait for the copy ── read
//!   write       read conditions ── queue ── sync the log, wait for copies ── apply
//! ```
//!
//! A request that is not slow pays a comparison. The threads behind the sequencer work for many writes at
//! once and know none of them. They note how long their rounds take, and a slow write names the longest one
//! that fell into its time. A line has no key and no value.

pub mod limits;

use ebla_kernel::ids::TabletId;
use ebla_proto::clock::whole_ms;
use limits::{LINES_PER_SECOND_MAX, LONG_ROUND, LONG_ROUNDS_KEPT_MAX};
use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The slow log of a server.
#[derive(Default)]
pub struct SlowLog {
    /// How long a request may take; none: there is no slow log.
    after: Option<Duration>,
    /// Syncs of the log on disk.
    pub syncs: Rounds,
    /// Rounds of the threads that put rows into the stores.
    pub applies: Rounds,
    lines: Mutex<Lines>,
}

/// A request in the slow log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SlowRequest<'a> {
    /// `get`, `scan` or `write`.
    pub call: &'static str,
    /// The name of its table.
    pub table: &'a str,
    /// Its tablet.
    pub tablet: TabletId,
    /// From its beginning to its answer; of a scan, those of one page.
    pub took: Duration,
    /// Until the copy here had what the request must see.
    pub wait: Option<Duration>,
    /// The look into the store.
    pub read: Option<Duration>,
    /// Until a write had its place among all writes.
    pub queue: Option<Duration>,
    /// The longest sync of the log meanwhile.
    pub sync: Option<Duration>,
    /// The longest time meanwhile in which rows went into the store.
    pub apply: Option<Duration>,
    /// Rows that were given.
    pub rows: Option<u64>,
    /// Versions that were looked at, those of the given rows included.
    pub versions: Option<u64>,
    /// Rows that were passed: deleted, expired, or younger than the read.
    pub tombstones: Option<u64>,
}

impl SlowLog {
    /// A log of requests that take at least this long; none: of no request.
    #[must_use]
    pub fn new(after: Option<Duration>) -> Self {
        Self { after, ..Self::default() }
    }

    /// Whether the log wants to hear of a request.
    #[must_use]
    pub fn is_slow(&self, took: Duration) -> bool {
        self.after.is_some_and(|after| took >= after)
    }

    /// Writes a line, unless there were too many in this second.
    pub fn tell(&self, request: &SlowRequest<'_>) {
        let mut lines = self.lines.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(left_out) = lines.take(Instant::now()) else { return };
        drop(lines);
        tracing::info!(
            target: "slow",
            call = request.call,
            table = request.table,
            tablet = %request.tablet,
            ms = whole_ms(request.took),
            wait_ms = request.wait.map(whole_ms),
            read_ms = request.read.map(whole_ms),
            queue_ms = request.queue.map(whole_ms),
            sync_ms = request.sync.map(whole_ms),
            apply_ms = request.apply.map(whole_ms),
            rows = request.rows,
            versions = request.versions,
            tombstones = request.tombstones,
            left_out = (left_out > 0).then_some(left_out),
            "a slow request"
        );
    }
}

/// Which lines may be written.
#[derive(Default)]
struct Lines {
    /// When the present second began, and the lines that it has.
    second: Option<(Instant, u32)>,
    /// Lines that were not written since the last one.
    left_out: u64,
}

impl Lines {
    /// Takes a place for a line. Gives the number of lines that were left out before it; none: this one is
    /// left out, too.
    fn take(&mut self, now: Instant) -> Option<u64> {
        let is_present = |(began, _): &(Instant, u32)| now.duration_since(*began) < Duration::from_secs(1);
        let (began, lines) = self.second.filter(is_present).unwrap_or((now, 0));
        if lines >= LINES_PER_SECOND_MAX {
            self.left_out += 1;
            return None;
        }
        self.second = Some((began, lines + 1));
        Some(std::mem::take(&mut self.left_out))
    }
}

/// The long rounds of a thread that works for many writes at once.
#[derive(Default)]
pub struct Rounds(Mutex<VecDeque<Round>>);

struct Round {
    ended: Instant,
    took: Duration,
}

impl Rounds {
    /// Notes a round that ends now.
    pub fn note(&self, took: Duration) {
        if took >= LONG_ROUND {
            self.note_long(Round { ended: Instant::now(), took });
        }
    }

    fn note_long(&self, round: Round) {
        let mut rounds = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if rounds.len() >= LONG_ROUNDS_KEPT_MAX {
            rounds.pop_front();
        }
        rounds.push_back(round);
    }

    /// The longest part of a round that lies behind `began`; zero when all were short.
    #[must_use]
    pub fn longest_since(&self, began: Instant) -> Duration {
        let rounds = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let part = |round: &Round| round.took.min(round.ended.saturating_duration_since(began));
        rounds.iter().map(part).max().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_requests_above_the_threshold_are_slow() {
        let log = SlowLog::new(Some(Duration::from_millis(50)));
        assert!(log.is_slow(Duration::from_millis(50)) && !log.is_slow(Duration::from_millis(49)));
        assert!(!SlowLog::new(None).is_slow(Duration::MAX));
    }

    #[test]
    fn a_flood_of_lines_is_cut_and_counted() {
        let (mut lines, now) = (Lines::default(), Instant::now());
        let told = (0..25).filter(|_| lines.take(now).is_some()).count();
        assert_eq!(told, LINES_PER_SECOND_MAX as usize);
        assert_eq!(lines.take(now + Duration::from_millis(999)), None);
        assert_eq!(lines.take(now + Duration::from_secs(1)), Some(16), "the next line counts them");
        assert_eq!(lines.take(now + Duration::from_secs(1)), Some(0));
    }

    #[test]
    fn a_write_finds_the_longest_round_in_its_time() {
        let (rounds, start) = (Rounds::default(), Instant::now());
        let at = |ms| start + Duration::from_millis(ms);
        for (ended, took) in [(100, 90), (300, 40), (500, 60)] {
            rounds.note_long(Round { ended: at(ended), took: Duration::from_millis(took) });
        }
        rounds.note(LONG_ROUND / 2);
        let longest = |began| rounds.longest_since(at(began)).as_millis();
        assert_eq!(longest(0), 90);
        assert_eq!(longest(80), 60, "of a round that had begun before only the rest counts");
        assert_eq!(longest(480), 20);
        assert_eq!(longest(600), 0);
        for _ in 0..2 * LONG_ROUNDS_KEPT_MAX {
            rounds.note_long(Round { ended: at(700), took: LONG_ROUND });
        }
        assert_eq!(longest(0), LONG_ROUND.as_millis(), "the oldest are forgotten");
    }
}
