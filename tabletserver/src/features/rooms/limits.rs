//! Bounds of channels, each with its reason. Those of all rooms are in the crate's `limits.rs`.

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

/// How long a leader may leave those queries unanswered. A shorter stall disconnects nobody.
pub const LOSSES_UNKNOWN_MS_MAX: u64 = 5_000;

/// How far the first query looks back: longer than it can go unanswered without a report.
pub const LOSSES_RECENT_MS: u64 = 2 * LOSSES_UNKNOWN_MS_MAX;

/// How long a former leader is still asked: longer than it retries a message.
pub const FORMER_LEADER_POLLED_MS: u64 = ebla_kernel::limits::REQUEST_TIMEOUT_MS_DEFAULT + 5_000;
