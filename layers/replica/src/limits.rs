//! Every bound of offline replicas, each with its reason.

use std::time::Duration;

/// Bytes of a key, as in a table.
pub const KEY_BYTES_MAX: usize = 4_096;

/// Bytes of a prefix. The key of a receipt must fit behind it.
pub const PREFIX_BYTES_MAX: usize = 4_000;

/// Operations of one write. Several writes and their receipt fit one batch of a tablet.
pub const WRITE_OPS_MAX: usize = 1_000;

/// Keys and values of one write, for the same reason.
pub const WRITE_BYTES_MAX: usize = 4 << 20;

/// JSON of one write, with the values that it replaces. The push that ends with it fits a message.
pub const WRITE_JSON_BYTES_MAX: usize = 28 << 20;

/// JSON of all pending writes. A device that never syncs notices it before its disk is full.
pub const OUTBOX_BYTES_MAX: u64 = 1 << 30;

/// Longest message from a replica.
pub const REQUEST_BYTES_MAX: usize = 32 << 20;

/// Longest message from a server. JSON takes up to six bytes for each byte of a value of 8 MiB.
pub(crate) const RESPONSE_BYTES_MAX: usize = 64 << 20;

/// Writes that are pushed and not settled. This bounds the refusals in a receipt.
pub const UNSETTLED_WRITES_MAX: u64 = 1_000;

/// Their bytes, which a server may have to queue.
pub(crate) const UNSETTLED_BYTES_MAX: usize = 8 << 20;

/// Writes of one push. The server handles one half of the window while the other half is settled.
pub(crate) const PUSH_WRITES_MAX: usize = 500;

/// JSON after which a push ends, so that a short connection makes progress.
pub(crate) const PUSH_BYTES: usize = 1 << 20;

/// Operations after which a batch takes no further write. A tablet accepts 10,000.
pub(crate) const BATCH_OPS: usize = 8_000;

/// Writes in a batch after a refusal. Each refusal repeats its batch, so many of them need short batches.
pub(crate) const BATCH_WRITES_MIN: usize = 8;

/// Bytes of the message of a refusal, which each later batch writes again until it is settled.
pub(crate) const REFUSAL_BYTES_MAX: usize = 400;

/// Rows under one digest. When 1 % of the rows are gone, a quarter of such ranges differ.
pub(crate) const DIGEST_ROWS: usize = 32;

/// Bytes from which a checksum can travel in place of a value. A shorter one is not worth a read or a round trip.
pub(crate) const LONG_VALUE_BYTES: usize = 256;

/// Keys in one `have`, each with [`ROW_OVERHEAD_BYTES`].
pub(crate) const HAVE_BYTES_MAX: usize = 1 << 20;

/// What a row takes in a message beside key and value.
pub const ROW_OVERHEAD_BYTES: usize = 32;

/// Settled operations whose keys a replica remembers, in a few MiB. A longer loss makes a conflict of each row that differs.
pub(crate) const HISTORY_OPS_MAX: u64 = 100_000;

/// Rows that move at once when an update is stored. The next ones reuse their space, so the file does not double.
pub(crate) const MOVE_ROWS: u64 = 256;

/// Tokens that a replica tries after one has expired. A program's cache may return one that is about to expire.
pub(crate) const RENEWALS_MAX: u8 = 2;

/// How long a program may still return a token that has expired. The device's clock may be behind.
pub(crate) const RENEWAL_WAIT: Duration = Duration::from_secs(5);

/// How often it is asked in that time.
pub(crate) const RENEWAL_INTERVAL: Duration = Duration::from_millis(250);

/// Keys in one notification. With more, a program had better read everything again.
pub(crate) const CHANGE_KEYS_MAX: usize = 10_000;

/// Notifications that wait for a slow reader.
pub(crate) const CHANGES_QUEUED_MAX: usize = 64;

/// How often a replica looks for commits of other processes. SQLite sends no notification.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// Milliseconds that a transaction waits for another one. The largest ones store a first sync.
pub(crate) const LOCK_WAIT_MS_MAX: i32 = 120_000;

/// The default wait without progress: longer than a failover.
pub(crate) const TIMEOUT_DEFAULT: Duration = Duration::from_secs(30);

/// How much longer a socket waits. A server with the same timeout can then name the cause.
pub(crate) const TIMEOUT_MARGIN: Duration = Duration::from_secs(2);

/// Silence after which a live connection counts as lost: more than two pings.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(75);

/// The first pause before a reconnect. It doubles each time.
pub(crate) const BACKOFF_MIN: Duration = Duration::from_millis(20);

/// The longest pause before a reconnect.
pub(crate) const BACKOFF_MAX: Duration = Duration::from_secs(5);
