//! Bounds of what readers may hold in a table in memory, and of the sweeper, each with its reason.

use std::time::Duration;

/// One in so many bytes that live rows leave free is never held for readers. It takes the writes between two rounds.
pub(super) const HEADROOM_PART: u64 = 4;

/// How often the sweeper looks whether rows of watched tablets have expired: their watchers are told so much later.
pub const SWEEP_EVERY: Duration = Duration::from_millis(250);

/// How long it leaves a tablet alone whose expired rows it could not delete.
pub const SWEEP_RETRY_AFTER: Duration = Duration::from_secs(3);

/// A scan refills the queue of a tablet so long before its horizon: long enough for some million rows.
pub const SWEEP_AHEAD_MS: u64 = 5_000;

/// The queues of all tablets together: some hundred thousand rows. Each tablet gets an equal part, and at least the second number.
pub const SWEEP_QUEUES_BYTES: usize = 32 << 20;
/// See [`SWEEP_QUEUES_BYTES`].
pub const SWEEP_QUEUE_BYTES_MIN: usize = 32 << 10;

/// Rows that one page of such a scan reads: some milliseconds.
pub const SWEEP_WORK_MAX: usize = 20_000;

/// Rows that it names. With the longest keys, they fit one batch.
pub const SWEEP_ROWS_MAX: usize = 2_000;
