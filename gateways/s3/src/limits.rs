//! Every bound of the S3 port, with its reason. Those of files are in `ebla_files::limits`.

use std::time::Duration;

/// How long a connection may take for the head of its next request, idle time included.
pub const HEAD_TIMEOUT: Duration = Duration::from_secs(30);

/// How long a closing connection discards input. A reset would destroy the last response.
pub const LINGER: Duration = Duration::from_secs(5);

/// The pause between signs of life in a long call. Clients give up after 30 s or more.
pub const KEEPALIVE_INTERVAL: Duration = Duration::from_millis(if cfg!(test) { 10 } else { 5_000 });

/// Bytes of a request's XML. A list of 10,000 parts with checksums has half of that.
pub const XML_BYTES_MAX: usize = 4 << 20;

/// Bytes of a signed frame of `aws-chunked`, which stays in memory until it is verified. SDKs send 1 MiB or less.
pub const FRAME_BYTES_MAX: usize = 16 << 20;

/// Bytes of the line before a frame. With a signature it has about 90.
pub const FRAME_LINE_BYTES_MAX: usize = 256;

/// Bytes of all XML and signed frames in memory.
pub const BUFFERED_BYTES_MAX: usize = 128 << 20;

/// Entries of a page, and keys of one `DeleteObjects`, as in S3.
pub const KEYS_MAX: usize = 1_000;

/// Deletes that one `DeleteObjects` has in flight. They share syncs of the log.
pub const DELETES_IN_FLIGHT: usize = 64;

/// Bytes of each part but the last, as in S3.
pub const PART_BYTES_MIN: u64 = 5 << 20;

/// Bytes of the stored cache and content headers. They share 8 KiB with the two labels below.
pub const HEADERS_BYTES_MAX: usize = 3 << 10;

/// Bytes of the label with the sizes of a file's parts, and of that with their checksums.
pub const LAYOUT_BYTES_MAX: usize = 2 << 10;

/// Bytes of the name of a region. Every server keeps it with the table.
pub const REGION_BYTES_MAX: usize = 64;

/// How long a link of version 4 can be valid, as in S3.
pub const LINK_LIFETIME_MAX: Duration = Duration::from_secs(7 * 24 * 3_600);

/// Bytes that a request hashes before other tasks get its thread: about 0.1 ms of MD5.
pub const HASHED_AT_ONCE_BYTES: usize = 64 << 10;

/// How long an unknown host name counts as that of no bucket. Each check lists the tables.
pub const HOST_CHECKS_KEPT: Duration = Duration::from_secs(5);

/// Results of such checks in memory.
pub const HOST_CHECKS_MAX: usize = 1_000;

/// How long such a check waits for a master. Files are served without one.
pub const HOST_CHECK_TIMEOUT: Duration = Duration::from_secs(2);
