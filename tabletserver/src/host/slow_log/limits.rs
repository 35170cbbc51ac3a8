//! Bounds of the slow log, each with its reason.

use std::time::Duration;

/// How long a request may take before the slow log has it: what people notice.
pub const SLOW_AFTER_DEFAULT: Duration = Duration::from_secs(1);

/// Lines of the slow log in a second: when everything is slow, a few of them say as much as all.
pub const LINES_PER_SECOND_MAX: u32 = 10;

/// Rounds of a thread that are remembered: longer than these are the reason why a write is slow.
pub const LONG_ROUND: Duration = Duration::from_millis(10);

/// How many of them: more than fall into the longest request of a disk that is slow all the time.
pub const LONG_ROUNDS_KEPT_MAX: usize = 256;
