//! The bounds of rounds, their replay and imports, each with its reason.

use std::time::Duration;

/// How long a round waits for the replication of one tablet. The master then asks its present leader again.
pub const ROUND_PATIENCE: Duration = Duration::from_secs(2);

/// About one round of replication.
pub const SAFE_LOOK_EVERY: Duration = Duration::from_millis(2);

/// Entries of one tablet that a round holds in memory. With more, it reads the store instead.
pub const ROUND_LOG_BYTES_MAX: usize = 64 << 20;

/// Bytes of one read of the log.
pub const ROUND_LOG_READ_BYTES: usize = 1 << 20;

/// Versions that a replay sorts and sends at once, while it reads as many more.
pub const REPLAY_BYTES: usize = 4 << 20;

/// An `Apply` entry is closed at this size, so that it does not hold the log up for long.
pub const APPLY_ENTRY_BYTES: usize = 256 << 10;

/// About what a version adds to its key and value.
pub const VERSION_BYTES: usize = 32;

/// Files that a replay fetches at once. Those of one second are small, so the way there and back counts.
pub const FETCHES_MAX: usize = 8;

/// How long a replay tries tablets that have no leader. The master then reports it, and begins again.
pub const APPLY_PATIENCE: Duration = Duration::from_secs(15);

/// The pause after a refusal. A split or a transfer takes about as long.
pub const APPLY_PAUSE: Duration = Duration::from_millis(50);

/// Longest wait for the copies of one `Apply` entry.
pub const APPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// Longest message of the service: the orders for very many tablets, or versions with the largest rows.
pub const MESSAGE_BYTES_MAX: usize = 128 << 20;

/// The manifests of a restore stay in memory for at most so long after its end.
pub const CHAIN_LOOK_EVERY: Duration = Duration::from_secs(5);
