//! Lets requests run between the pages of a fragment.
//!
//! A low priority is not enough: Linux often lets a thread finish its time slice, which takes milliseconds. So a
//! fragment yields the CPU, and reads small pages while other threads take it.

use super::limits::FRAGMENT_PAGE;
use crate::store::scan::PageLimits;
use std::time::{Duration, Instant};

/// The smallest page is this fraction of a full one. It takes about 100 µs.
const STEPS: usize = 8;

/// A yield that takes longer has let another thread run.
const SWITCH: Duration = Duration::from_micros(10);

/// A fragment waits at most this many times as long as it works. Otherwise busy threads would starve it.
const PATIENCE: u32 = 4;

pub(super) struct Pace {
    began: Instant,
    waited: Duration,
    /// Yields since another thread last ran.
    unused: usize,
}

impl Pace {
    pub(super) fn new() -> Self {
        Self { began: Instant::now(), waited: Duration::ZERO, unused: 0 }
    }

    /// The limits of the next page, with at most `rows_max` rows.
    pub(super) fn page(&self, rows_max: usize) -> PageLimits {
        let scaled = |full: usize| full / STEPS * STEPS.min(1 + self.unused / 4);
        PageLimits {
            rows_max: scaled(FRAGMENT_PAGE.rows_max).min(rows_max),
            bytes_max: scaled(FRAGMENT_PAGE.bytes_max),
            work_max: scaled(FRAGMENT_PAGE.work_max),
        }
    }

    pub(super) fn give_way(&mut self) {
        let before = self.began.elapsed();
        if self.waited <= PATIENCE * before.saturating_sub(self.waited) {
            std::thread::yield_now();
            let waited = self.began.elapsed().saturating_sub(before);
            self.waited += waited;
            self.unused = if waited > SWITCH { 0 } else { self.unused + 1 };
        }
    }
}
