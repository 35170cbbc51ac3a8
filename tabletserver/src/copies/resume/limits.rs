//! Bounds of a start without masters.

use std::time::Duration;

/// How long a server that starts waits for a master before it serves without one. Masters that start at the same
/// time elect a leader and compare clocks within this time.
pub const MASTERS_AWAITED: Duration = Duration::from_secs(2);

/// The least pause between two writes of the files. A copy that was killed shows its rows as of this much earlier.
pub const STORED_EVERY: Duration = Duration::from_millis(500);

/// The pause grows by this for each copy here, so that looking at all of them takes about 1 % of a thread.
pub const PAUSE_PER_COPY: Duration = Duration::from_micros(50);

/// After the map was encoded, it rests this long for each of its tablets: about 150 kB/s at most.
pub const PAUSE_PER_TABLET: Duration = Duration::from_millis(1);

/// How old the recorded time may get on an idle server, in milliseconds.
pub const TIME_STORED_EVERY_MS: u64 = 10 * 60 * 1_000;

/// Sole copies lead only if the wall clock has advanced by at most this since the time was recorded, in
/// milliseconds: an hour of downtime. The cluster's time never goes back, so this bounds the harm of a wrong clock.
pub const CLOCK_TRUSTED_MS: u64 = 60 * 60 * 1_000 + TIME_STORED_EVERY_MS;
