//! Bounds of backpressure, with their reasons.

use std::ops::RangeInclusive;
use std::time::Duration;

/// Write rates that backpressure allows, from its highest level to its lowest. The first is far below what compaction
/// manages on a working disk, and the second above what one log takes.
pub const BYTES_PER_S: RangeInclusive<f64> = 1_048_576.0..=1_073_741_824.0;

/// Shortest and longest delay of a write: one tick of the timers, and a fifth of the default timeout.
pub const DELAY_MIN: Duration = Duration::from_millis(1);

/// See [`DELAY_MIN`].
pub const DELAY_MAX: Duration = Duration::from_secs(2);

/// How often the level of backpressure moves, and how often while it is 0. A memtable takes longer to fill.
pub const PACE: Duration = Duration::from_millis(200);

/// See [`PACE`].
pub const IDLE_PACE: Duration = Duration::from_secs(1);

/// Thousandths by which it then rises, and falls. Writes are refused after a stall of four seconds.
pub const RISE: u32 = 50;

/// See [`RISE`].
pub const FALL: u32 = 10;

/// How often a write that waits for replication credit looks again: about a sync of the copies.
pub const CREDIT_LOOK_EVERY: Duration = Duration::from_millis(5);

/// How often the log of the server warns of backpressure.
pub const WARN_EVERY: Duration = Duration::from_secs(60);

/// An edit or an append from this size on is large: its bytes take longer than its sync.
pub const BULK_BYTES_MIN: u64 = 128 << 10;

/// Beside other writes, large edits get one in so many parts of the log's time. Their flushes take as much again.
pub const BULK_LOG_SHARE: u32 = 4;

/// How long large edits are paced after another write. A write each second costs an upload little.
pub const BULK_YIELDS_FOR: Duration = Duration::from_millis(50);

/// The longest wait of a large edit. Hundreds of uploads get more than their share, and none times out.
pub const BULK_BACKLOG_MAX: Duration = Duration::from_secs(1);
