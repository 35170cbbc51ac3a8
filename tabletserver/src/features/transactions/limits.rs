//! The bounds of the shell around transactions, each with its reason.

use crate::host::mailbox::FrameLimits;
use ebla_kernel::transaction::limits::TRANSACTION_BYTES_MAX;
use ebla_proto::message::{MESSAGE_BYTES, REQUEST_BYTES_MAX};
use std::time::Duration;

/// The calls that wait for one server. The largest takes more in borsh than in its request.
pub const LINK_BYTES_MAX: usize = 2 * REQUEST_BYTES_MAX;

/// The largest transaction with its conditions and checks, on the wire or as prepares.
pub const COMMIT_BYTES_MAX: usize = 2 * TRANSACTION_BYTES_MAX;

/// The locks of coordinators may exceed the share by so much, so that the holders of other locks can commit.
pub const LOCK_RESERVE_BYTES: usize = 64 * 1024 * 1024;

/// Streamed commits that a server coordinates at once. Each may exceed its share of the memory.
pub const STREAMED_AT_ONCE: usize = 2;

/// How long such a commit waits for its next chunk, while others may wait for it.
pub const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);

/// The memory of an operation or a check beside its keys and value. A coordinator has it several times.
pub const ITEM_BYTES: usize = 512;

/// Frames between servers. Larger ones would delay their first call, and save nothing.
pub const FRAME: FrameLimits = FrameLimits { items: 1_024, bytes: 256 * 1024 };

/// How long a server may take to accept a stream. Coordinators look for another leader afterwards.
pub const LINK_OPEN_TIMEOUT: Duration = Duration::from_secs(1);

/// Calls to a server fail at once for so long after its stream has ended.
pub const LINK_RETRY_PAUSE: Duration = Duration::from_millis(20);

/// How long a caller waits beyond the deadline of its call. The leader's answer at that deadline may be definite.
pub const ANSWER_GRACE_MS: u64 = 100;

/// A commit timestamp that is further ahead comes from no clock. It would keep its tablet in the future.
pub const RESOLVE_AHEAD_MS_MAX: u64 = 24 * 60 * 60 * 1000;

/// Checked rows of a part that a thread of the runtime reads itself, if they are in memory.
pub const INLINE_READS_MAX: usize = 64;

/// Log entries that one step of a catch-up holds in memory.
pub const CATCH_UP_BYTES: usize = 4 * 1024 * 1024;

/// The rows in the answer to `Lock`, and each of three lists of transactions. Every gRPC client takes such an answer.
pub const ANSWERED_BYTES_MAX: usize = MESSAGE_BYTES / 4;

/// Entries of such a list. A sequencer takes no writes while it makes them.
pub const LISTED_MAX: usize = 1_000;

/// How often the gauges of transactions are set. It wakes the sequencers.
pub const GAUGES_EVERY: Duration = Duration::from_secs(1);

/// Old rows that a coordinator asks a leader for at once. They are read one after the other.
pub const READ_KEYS_MAX: usize = 1_000;

/// How long a lock waits for a table that a DDL commit is renaming, before its client asks again.
pub const MARK_PAUSE: Duration = Duration::from_millis(10);

/// The spans of a lock that a caller in this process takes on its own thread.
pub const LOCKS_WITHOUT_TASK: usize = 32;
