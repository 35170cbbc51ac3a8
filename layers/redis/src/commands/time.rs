//! `TIME`. Rate limiters name their hits by it, so no two calls at a server get the same microsecond.
//!
//! The cluster's time has milliseconds, and stands still during a call. The monotonic clock supplies the rest.

use crate::limits::TIME_LAG_MS_MAX;
use crate::protocol::{Args, Reply};
use crate::store::{Cx, Result};
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

struct Clock {
    /// The latest time of the cluster, and when it was first seen.
    anchor: (u64, Instant),
    last_us: u64,
}

impl Clock {
    fn read_us(&mut self, (cluster_ms, seen): (u64, Instant), now: Instant) -> u64 {
        if cluster_ms + TIME_LAG_MS_MAX < self.anchor.0 {
            *self = Self { anchor: (cluster_ms, seen), last_us: 0 };
        } else if cluster_ms > self.anchor.0 {
            self.anchor = (cluster_ms, seen);
        }
        let elapsed_us = now.duration_since(self.anchor.1).as_micros() as u64;
        self.last_us = (self.last_us + 1).max(self.anchor.0 * 1_000 + elapsed_us);
        self.last_us
    }
}

pub(super) fn time(cx: Cx, _: Args<'_>) -> Result<Reply> {
    static CLOCK: Mutex<Option<Clock>> = Mutex::new(None);
    let now = Instant::now();
    let anchor = (cx.now_ms, cx.began.unwrap_or(now));
    let mut clock = CLOCK.lock().unwrap_or_else(PoisonError::into_inner);
    let us = clock.get_or_insert(Clock { anchor, last_us: 0 }).read_us(anchor, now);
    drop(clock);
    Ok(Reply::pair((us / 1_000_000).to_string(), (us % 1_000_000).to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn time_rises_with_every_call_and_follows_the_cluster() {
        let start = Instant::now();
        let mut clock = Clock { anchor: (0, start), last_us: 0 };
        let calls =
            [(7, 0), (7, 0), (7, 1_500), (8, 1_500), (7, 1_500), (9, 1_600), (900_000, 1_700), (9, 1_800)];
        let times = calls.map(|(cluster_ms, elapsed_us)| {
            let now = start + Duration::from_micros(elapsed_us);
            clock.read_us((cluster_ms, now), now)
        });
        assert_eq!(times, [7_000, 7_001, 8_500, 8_501, 8_502, 9_000, 900_000_000, 9_000]);
    }
}
