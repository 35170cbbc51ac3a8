//! The server's bounds for offline replicas, each with its reason. Those of the protocol are in `ebla_replica`.

use std::time::Duration;

/// Connected replicas. Each holds a socket and a watch.
pub const REPLICA_SOCKETS_MAX: usize = 10_000;

/// Scans of more than one page at once. Each reads some MiB ahead.
pub const LONG_SCANS_MAX: usize = 64;

/// Those of one access token. A whole fleet may share it.
pub const TOKEN_LONG_SCANS_MAX: usize = LONG_SCANS_MAX / 2;

/// Those of one user of a JWT issuer: a few tables on a few devices.
pub const USER_LONG_SCANS_MAX: usize = 8;

/// Connected replicas of such a user.
pub const USER_SOCKETS_MAX: usize = 256;

/// Their messages and pages. The longest request fits beside the largest changes.
pub const USER_BYTES_MAX: usize = 64 << 20;

/// How long a scan may wait for its replica before another one can take its place.
pub const SCAN_STALL_MAX: Duration = Duration::from_secs(10);

/// How long the other one waits for that place.
pub const SCAN_PLACE_TIMEOUT: Duration = Duration::from_millis(200);

/// How long a socket may stay open without a token.
pub const HELLO_TIMEOUT: Duration = Duration::from_secs(5);

/// Longest `hello`. Its cursor may name sixteen long keys.
pub const HELLO_BYTES_MAX: usize = 256 << 10;

/// Messages of updates in flight. The server encodes the next ones while the replica stores one.
pub const UPDATES_UNACKED_MAX: usize = 4;

/// Rows after which such a message ends. A slow mobile network moves it between two pings.
pub const UPDATE_BYTES: usize = 256 << 10;

/// Rows after which a page of a scan ends. A resync takes one round trip for each.
pub const PAGE_BYTES: usize = 1 << 20;

/// Changes that wait for their timestamp: more than the largest batch. Beyond it, a resync is cheaper.
pub const CHANGES_BYTES_MAX: usize = 20 << 20;

/// How long a watch stays open while its replica takes nothing. An unread watch holds buffers.
pub const WATCH_UNREAD_MAX: Duration = Duration::from_secs(1);

/// How long a replica may take to send, read or answer a message. The time of its transfer is added.
pub const MESSAGE_TIMEOUT: Duration = Duration::from_secs(300);

/// The slowest network, in bytes per second: 32 kbit/s.
pub const LINK_RATE_MIN: u64 = 4_000;

/// A longer message is announced, because a browser sees none of it before its end.
pub const UNANNOUNCED_BYTES_MAX: usize = 2 * UPDATE_BYTES;

/// How often a replica hears that its long message is still arriving.
pub const TRANSFER_INTERVAL: Duration = Duration::from_secs(1);

/// Silence that ends a socket whose token expired during a push. A program fetches another token in it.
pub const RENEWAL_TIMEOUT: Duration = Duration::from_secs(10);

/// Messages that may be queued before that token: a window of pushes, and acknowledgements.
pub const RENEWAL_MESSAGES_MAX: usize = 1_024;

/// Silence of a watch after which its replica had better try another server: more than two beats.
pub const WATCH_SILENCE_MAX: Duration = Duration::from_secs(70);

/// Silence after which a replica gets a ping. Proxies close what is idle for a minute.
pub const PING_INTERVAL: Duration = Duration::from_secs(30);

/// How often an idle replica gets a new cursor, so that its cursor stays within the retention.
pub const CURSOR_INTERVAL: Duration = Duration::from_secs(300);

/// How long a push may stay out of the updates before the server checks that the table still has it.
pub const PUSH_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Rows that are read at once for a push. Each may have 8 MiB before its memory is counted.
pub const PUSH_READS_MAX: usize = 8;

/// The TTL of a receipt. A device in a drawer keeps its id for two years.
pub const RECEIPT_TTL_MS: u64 = 732 * RECEIPT_RENEWAL_MS;

/// The age at which `hello` renews it: a day, so that most connections write nothing.
pub const RECEIPT_RENEWAL_MS: u64 = 24 * 60 * 60 * 1_000;
