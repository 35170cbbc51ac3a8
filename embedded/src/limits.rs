//! Every bound of this crate, with its reason.

use std::time::Duration;

/// How long a start waits for every tablet. Copies may lie on servers of other processes that are down.
pub const READY_TIMEOUT: Duration = Duration::from_secs(30);

/// How often a wait checks its condition. Each check is a read of memory or a call within the process.
pub const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Timeout of one question to the masters during a start.
pub const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

/// How long an `open` waits for a dropped database of this process to close its files. Its runtime may have
/// stopped running tasks.
pub const CLOSING_TIMEOUT: Duration = Duration::from_secs(20);
