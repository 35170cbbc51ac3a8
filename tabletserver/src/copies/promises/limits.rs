//! Bounds of the measurement of delays, each with its reason.

use std::time::Duration;

/// The period of the timer that measures stalls. It is a prime, so that the timer meets every phase of a
/// CPU quota, whose period is usually 100 ms.
pub const STALL_PROBE_EVERY: Duration = Duration::from_millis(137);

/// Ticks of that timer that are averaged: five seconds, so that one long pause is soon forgotten.
pub const STALL_SAMPLES: usize = 36;

/// Round trips to one server of which the median is taken: those of a few seconds.
pub const ROUND_TRIP_SAMPLES: usize = 9;
