//! The bounds of a Redis port, each with its reason.

use std::time::Duration;

/// Connections of a port, as in Redis's default configuration.
pub const CLIENTS_MAX: usize = 10_000;

/// Memory of the buffers of all connections of a port.
pub const BUFFERS_BYTES_MAX: usize = 256 << 20;

/// Buffers of a connection that count for no budget, and that it keeps while it is idle.
pub const OWN_BUFFER_BYTES: usize = 16 << 10;

/// Bytes that a read asks for at least.
pub const READ_BYTES: usize = 4 << 10;

/// Commands that wait while their connection is blocked or does not read. Clients send a whole pipeline before they read.
pub const UNREAD_BYTES_MAX: usize = 128 << 20;

/// Unread commands behind which a pop still looks for the end of its connection. More would defeat the backpressure of TCP.
pub const LOOKAHEAD_BYTES_MAX: usize = 1 << 20;

/// Unsent replies at which a connection runs no further command.
pub const UNSENT_BYTES_MAX: usize = 1 << 20;

/// Unsent messages at which a subscriber is closed. Publishers must not wait for it.
pub const MAIL_BYTES_MAX: usize = 8 << 20;

/// How long the check of a token serves new connections. The servers check each command anyway.
pub const TOKEN_CHECK_KEPT: Duration = Duration::from_secs(1);

/// How long a subscription waits for the cluster, as other commands do.
pub const SUBSCRIBE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a message waits for an earlier subscription of its token: about a failover of the room's leader.
pub const SUBSCRIPTION_AWAITED: Duration = Duration::from_secs(2);

/// The same for another token, whose rate limit must not stall the publisher.
pub const FOREIGN_SUBSCRIPTION_AWAITED: Duration = Duration::from_millis(100);

/// Commands such as `HELLO` and `CLIENT SETNAME` that libraries send before they subscribe.
pub const GREETING_COMMANDS: u8 = 8;

/// Pause before a hub connects or asks again.
pub const HUB_PAUSE: Duration = Duration::from_millis(200);

/// How often a hub renews its patterns. A table in memory forgets them when it loses all copies.
pub const PATTERNS_RENEWED_EVERY: Duration = Duration::from_secs(10);

/// Keys or members that an import reads or writes at a time.
pub const IMPORT_BATCH: usize = 500;

/// How long an import waits for the other server.
pub const IMPORT_TIMEOUT: Duration = Duration::from_secs(60);

/// How much earlier than by the importer's clock a key may expire. Such a key does not count as lost.
pub const IMPORT_CLOCK_OFFSET_MS: u64 = 10_000;

/// Commands whose replies an export holds at a time. Every third may be a string of 8 MiB.
pub const EXPORT_PIPELINE: usize = 96;

/// Keys that an import names as left out. It counts the others.
pub const IMPORT_NAMED: usize = 100;

/// How long an `INFO` without sections waits for the leaders. Libraries send it before they use a connection.
pub const INFO_TIMEOUT: Duration = Duration::from_secs(1);

/// A count of keys that takes less is repeated for each `INFO`, so that those of a small table are current.
pub const KEY_COUNT_QUICK: Duration = Duration::from_millis(25);

/// A slower count is reused for so many times its excess. Counting a large table then takes about 5 % of a core.
pub const KEY_COUNT_REST_FACTOR: u32 = 20;

/// Runs of servers whose counters a port remembers. Each restart of a leader adds one.
pub const COUNTED_RUNS_MAX: usize = 10_000;

/// How long a connection asks for the outcome of a command. Its receipt stays much longer.
pub const INQUIRY_TIMEOUT: Duration = Duration::from_secs(40);

/// Pause before it asks. The first tries may still go to the leader that has died.
pub const INQUIRY_PAUSE: Duration = Duration::from_millis(50);
