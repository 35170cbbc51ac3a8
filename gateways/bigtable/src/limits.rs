//! Every bound of the gateway, with its reason.

use std::time::Duration;

/// Longest request. It holds the largest write to one row twice.
pub const REQUEST_BYTES_MAX: usize = 32 << 20;

/// Longest filter, as in Bigtable.
pub const FILTER_BYTES_MAX: usize = 20_480;

/// Longest id of a table, as in Bigtable.
pub const TABLE_ID_BYTES_MAX: usize = 50;

/// Bytes at which a response of `ReadRows` ends, and the longest part of a value. With the emulator's variable,
/// clients take messages of only 4 MiB.
pub const RESPONSE_BYTES: usize = 1 << 20;

/// Results in one response of `MutateRows`. With their error messages they stay below 4 MiB.
pub const RESULTS_PER_RESPONSE: usize = 2_000;

/// How often a scan whose filter drops all rows tells how far it is.
pub const SCANNED_EVERY: Duration = Duration::from_secs(1);

/// The longest time for which a call is repeated within the cluster, even if its client has a later deadline.
pub const TIMEOUT_MAX: Duration = Duration::from_secs(60);

/// A request or a scan that holds no more than this is never refused because of long ones.
pub const SHORT_BYTES: usize = 64 << 10;

/// Long scans in flight. One that buffers more than its share counts as several.
pub const LONG_SCANS_MAX: usize = 512;

/// That share: a page of rows, and the rest of the page before it.
pub const LONG_SCAN_BYTES: usize = 3 << 20;

/// How long a scan waits for its client to take a response.
pub const READER_PATIENCE: Duration = Duration::from_secs(60);

/// The longest row for a client that needs each row in one response. The port buffers it. The longest value fits.
pub(crate) const WHOLE_ROW_BYTES_MAX: usize = 16 << 20;
