//! Time in messages, and what servers and masters tell each other of it.

use crate::v1;
use ebla_kernel::hlc::ClockReport;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::pace::Word;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Milliseconds since 1970 by the wall clock of this machine, which may be wrong.
#[must_use]
pub fn wall_ms() -> u64 {
    whole_ms(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default())
}

/// The same in microseconds, as points of series have it.
#[must_use]
pub fn wall_us() -> u64 {
    let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since_1970.as_micros()).unwrap_or(u64::MAX)
}

/// A time in milliseconds, as messages have it.
#[must_use]
pub fn whole_ms(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// Parses the value of the header `grpc-timeout`.
#[doc(hidden)]
#[must_use]
pub fn grpc_timeout(text: &str) -> Option<Duration> {
    let (count, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let unit = match unit {
        "H" => Duration::from_secs(3_600),
        "M" => Duration::from_secs(60),
        "S" => Duration::from_secs(1),
        "m" => Duration::from_millis(1),
        "u" => Duration::from_micros(1),
        "n" => Duration::from_nanos(1),
        _ => return None,
    };
    unit.checked_mul(count.parse().ok()?)
}

/// What a server says of its clocks, for the wire.
#[must_use]
pub fn said_to_wire(said: ClockReport) -> v1::ServerClock {
    v1::ServerClock { now_ts: said.now.0, wall_ms: said.wall_ms, runs: said.runs }
}

/// What a server says of its clocks.
#[must_use]
pub fn said(wire: &v1::ServerClock) -> ClockReport {
    ClockReport { now: Hlc(wire.now_ts), wall_ms: wire.wall_ms, runs: wire.runs }
}

/// The time that the leading master reports, for the wire.
#[must_use]
pub fn word_to_wire(word: Word) -> v1::ClusterTime {
    v1::ClusterTime { now_ms: word.now_ms, wall_ms: word.wall_ms, cluster_version: 0, publication: None }
}

/// The time that the leading master reports.
#[must_use]
pub fn word(wire: &v1::ClusterTime) -> Word {
    Word { now_ms: wire.now_ms, wall_ms: wire.wall_ms }
}
