//! The bounds of transactions, each with its reason.

use crate::limits::{BATCH_OPS_MAX, CHANGE_FRAMING_BYTES};

/// The [size](size_of_writes) of one transaction. Its coordinator and all copies hold it in memory until it is resolved.
pub const TRANSACTION_BYTES_MAX: usize = 256 * 1024 * 1024;

/// No transaction of that size has so many operations.
pub const TRANSACTION_OPS_MAX: usize = TRANSACTION_BYTES_MAX / CHANGE_FRAMING_BYTES;

/// The size of so many operations with so many bytes of keys and values.
#[must_use]
pub const fn size_of_writes(ops: usize, bytes: usize) -> usize {
    ops * CHANGE_FRAMING_BYTES + bytes
}

/// Parts of one transaction: its tablets, and the further parts of what exceeds a batch. Its commit record lists them.
pub const PARTS_MAX: usize = 1_000;

/// The bytes of such a further part. Other writes of its server wait while it is sequenced.
pub const PART_BYTES: usize = 2 * 1024 * 1024;

/// The full parts that a transaction prepares at once, or resolves in one tablet. A larger burst would delay other
/// writes, and push all followers out of the in-sync set.
pub const PARTS_AT_ONCE: usize = 4;

/// Spans of a read set. Clients join neighbours above that.
pub const READ_SPANS_MAX: usize = 10_000;

/// Reads and checks of one request or part: a full read set, and a check for each operation of a batch.
pub const CHECKS_MAX: usize = READ_SPANS_MAX + BATCH_OPS_MAX;

/// Operations and checks of one transaction once its ranges are cut where tablets end. Each piece takes memory.
/// Those beyond one batch do not count.
pub const PIECES_MAX: usize = 2 * (BATCH_OPS_MAX + CHECKS_MAX);

/// The bytes of reads and checks. A prepare logs their spans beside a full batch, and a commit record the key of each part.
pub const CHECKS_BYTES_MAX: usize = 5 * 1024 * 1024;

/// What a span takes in a log record beside its keys.
pub const SPAN_FRAMING_BYTES: usize = 16;

/// How long the home waits for votes. It bounds how long a dead coordinator keeps rows prepared.
pub const ATTEMPT_MS: u64 = 2_000;

/// A large attempt gets one more millisecond for this many bytes: about a second for 8 MiB.
pub const ATTEMPT_BYTES_PER_MS: usize = 8 * 1024;

/// It gets one more for this many operations.
pub const ATTEMPT_OPS_PER_MS: usize = 8;

/// The first pause before another attempt, when a tablet had no leader. A split takes a few of them.
pub const RETRY_MS_MIN: u64 = 2;

/// The longest such pause, a small part of an election.
pub const RETRY_MS_MAX: u64 = 100;

/// How long a coordinator waits for calls that only clean up. Timeouts do the same work later.
pub const CLEANUP_MS: u64 = 200;

/// Open prepares of a tablet. Each read and write of the tablet is compared with all of them.
pub const PREPARES_MAX: usize = 1_024;

/// How often a participant asks about an open prepare, and a home repeats its decision.
pub const RECOVERY_EVERY_MS: u64 = 250;

/// The resolution of the timers of transactions. A tablet without transactions has no timer.
pub const TIMER_MS: u64 = 50;

/// Commit records that one log entry deletes: 400 KB.
pub const FORGOTTEN_MAX: usize = 10_000;

/// How long a drop waits for the transactions that its table has decided. It must still succeed within the 10 s that
/// clients wait by default.
pub const DROP_PATIENCE_MS: u64 = 7_000;

/// How long it waits for the answers of servers, each time that it asks.
pub const DROP_CALL_MS: u64 = 500;

/// How long the table begins no transaction across tablets after such a call. A drop that fails leaves nothing closed.
pub const DROP_CLOSED_MS: u64 = 3_000;

/// For how long after `--accept-loss` a server's elections count as unclean. Its prepares are resolved by then.
pub const ACCEPTED_LOSS_RECENT_MS: u64 = 3_600_000;

/// How long row locks outlive the last call of their owner.
pub const LOCK_LEASE_MS: u64 = 5_000;

/// How often an owner renews its locks, so that several renewals may fail.
pub const LOCK_RENEW_MS: u64 = 1_000;

/// After this time a waiter learns whom it waits for, and asks again. Deadlock detection advances one edge each time.
pub const LOCK_POLL_MS: u64 = 200;

/// Owners in one such list. It keeps the youngest, which are the victims of deadlocks.
pub const WAITS_FOR_MAX: usize = 64;

/// Spans in one call for locks, and rows that a client locks in one table before it locks their range instead.
pub const LOCKED_SPANS_MAX: usize = 10_000;

/// The memory of a lock beside its keys.
pub const LOCK_BYTES: usize = 384;

/// Locks that a handover takes along, in one log entry. More are lost, as in a failover.
pub const HANDED_LOCKS_BYTES_MAX: usize = 8 * 1024 * 1024;

/// How long a plain write waits for row locks before it breaks them. Its caller knows nothing of transactions.
pub const PLAIN_WRITE_PATIENCE_MS: u64 = 1_000;

/// Ranges whose earlier epochs a tablet remembers after merges. Reads of other ranges conflict once.
pub const INHERITED_EPOCHS_MAX: usize = 8;

/// How long the marks of a DDL commit outlast their last renewal. Readers wait for them, and time out after 10 s by default.
pub const MARK_LEASE_MS: u64 = 7_000;

/// How often their worker renews them, and the masters look for abandoned ones. A renewal is no command of the metadata.
pub const MARK_RENEW_MS: u64 = 1_000;
