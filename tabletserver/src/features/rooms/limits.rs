//! Bounds of rooms, each with its reason. Others are in the crate's `limits.rs`.

use super::quota::Usage;
use std::time::Duration;

/// Unsent bytes of a relay above which messages overflow. The rest of its queue stays free for answers and notices.
pub const OVERFLOW_FROM_BYTES: usize = crate::limits::SUBSCRIBER_BYTES_WAITING_MAX / 2;

/// The overflow of all relays of a server: eight of the largest edits.
pub const OVERFLOW_BYTES_MAX: usize = 128 << 20;

/// The part of it that is reserved for rooms with little overflow.
pub const OVERFLOW_RESERVE_BYTES: usize = OVERFLOW_BYTES_MAX / 4;

/// Overflow from which a room cannot use the reserve: one of the largest messages.
pub const OVERFLOW_HEAVY_BYTES: usize = 1 << 20;

/// What an overflowing message counts beside its size, for the task that waits for it.
pub const OVERFLOW_TASK_BYTES: usize = 1 << 10;

/// How long a publisher waits for a relay before the server disconnects that: half of a request's timeout.
pub const OVERFLOW_TIMEOUT: Duration = Duration::from_secs(5);

/// Rooms that one log of losses names. Their names fit one reply.
pub const LOST_ROOMS_MAX: usize = 1_024;

/// Pause between two queries for losses. A subscriber learns of a gap about so much later.
pub const LOSSES_POLLED_EVERY: Duration = Duration::from_millis(200);

/// How far the first query looks back: longer than it can go unanswered without a report.
pub const LOSSES_RECENT_MS: u64 = 2 * ebla_kernel::limits::ROOM_SOURCE_SILENCE_MS;

/// How often all rooms are looked through for the tables that publish to them. A table is polled for so long in vain.
pub const TABLES_RECOUNTED_EVERY: Duration = Duration::from_secs(60);

/// A server that is silent for so long may have been replaced as a leader. A failover takes longer.
pub const SUSPECT_AFTER: Duration = Duration::from_millis(900);

/// Bytes of a stream's messages that may be without an answer. They fill a fast link, and hold up the other rooms on a
/// link of 100 Mbit/s for a third of a second.
pub const PUBLISHER_WINDOW_BYTES: u32 = 4 << 20;

/// What a message counts beside its bytes: about its memory on the way.
pub const MESSAGE_OVERHEAD_BYTES: usize = 256;

/// Unanswered bytes at which a link takes no further messages. The rest of its queue stays free for other calls.
pub const LINK_FULL_BYTES: usize = crate::limits::ROOM_CALLS_BYTES_MAX / 2;

/// Outboxes of the publishers without a stream. Each has a lock, which a message to a large room holds for long.
pub const SHARED_OUTBOXES: usize = 16;

/// How long a subscriber or a new leader waits for a server that does not answer a push of interests or members.
pub const PUSH_PATIENCE: Duration = Duration::from_secs(1);

/// How often failed pushes are repeated, and silent servers are looked for.
pub const REPAIR_EVERY: Duration = Duration::from_millis(500);

/// Members of one page of a list: a little over 1 MiB with the longest states.
pub const MEMBERS_PER_PAGE: u32 = 1_000;

/// Members that one relay can stand for in lists and events: more than the connections of a port.
pub const LISTENERS_SHOWN_MAX: u32 = 1 << 17;

/// What a server's subscribers may hold. All interests, or all members of a room, then fit one message between servers.
/// `--subscriptions-max` sets `members`.
pub(super) const SERVER_USAGE_MAX: Usage =
    Usage { members: 0, interests: 250_000, bytes: 48 << 20, requests: 250_000 };

/// The part of it that one token may hold. Of `members` that is half.
pub(super) const TOKEN_USAGE_MAX: Usage =
    Usage { members: 0, interests: 50_000, bytes: 16 << 20, requests: 10_000 };
