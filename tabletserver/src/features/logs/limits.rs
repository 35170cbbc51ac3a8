//! Bounds of reads of topics and of consumer groups, each with its reason.

use std::time::Duration;

/// Keys that a read of a topic holds of each of its lanes: few, because a topic may have a thousand lanes ...
pub const HEAD_ROWS: usize = 128;

/// ... and their bytes.
pub const HEAD_BYTES: usize = 64 * 1024;

/// Bytes at which a read of messages ends, with the message that it is at.
pub const PAGE_BYTES: usize = 256 * 1024;

/// Bytes of a response with several messages, far below what clients take. A longer message comes alone.
pub const RESPONSE_BYTES: usize = 1024 * 1024;

/// Requests of consumers that wait for their group; each consumer waits for space.
pub const CALLS_WAITING: usize = 256;

/// Responses that wait for a consumer: more than its unacknowledged messages and their answers. One that lets
/// more wait is cut off.
pub const RESPONSES_WAITING: usize = 4_096;

/// Bytes of the newest messages that a group keeps in memory: those of some milliseconds in a busy topic. All
/// groups of a server together stay below a gigabyte.
pub const RECENT_BYTES: usize = 64 * 1024;

/// Bytes that a message counts there beside its own.
pub const RECENT_MESSAGE_BYTES: usize = 64;

/// Lanes whose places are written in one batch.
pub const PLACES_AT_ONCE: usize = 128;

/// How long a place may wait for others after the last such batch began. Of a consumer that keeps up with
/// 10,000 messages a second, so many lanes share a replicated write that it costs little beside the appends.
pub const PLACES_APART: Duration = Duration::from_millis(3);

/// Consumer groups that a server runs at once: each has a task, and a look at each lane when it begins.
pub const GROUPS_MAX: usize = 10_000;

/// How often a group looks at the time and at the lease of its tablet.
pub const GROUP_BEAT: Duration = Duration::from_millis(500);

/// How long a consumer that has ended its requests may take no response before it counts as having left. The
/// responses of a cancelled call are dropped much sooner.
pub const LEAVE_PATIENCE: Duration = Duration::from_secs(1);

/// Answers to acknowledgements in one response: also errors of so many are far below what clients take.
pub const ANSWERS_TOGETHER: usize = 1_000;

/// Rows and bytes of the results of one acknowledgement.
pub const RESULT_ROWS_MAX: usize = 5_000;

/// Bytes that a row of results counts beside its key and its value.
pub const RESULT_ROW_BYTES: u64 = 128;

/// Up to so many messages are counted that a group has not acknowledged.
pub const BEHIND_MAX: usize = 100_000;

/// Topics in one answer to a question for them.
pub const TOPICS_LISTED: usize = 1_000;

/// Dead letters of a group that an answer names; the others are counted.
pub const DEAD_LETTERS_LISTED: usize = 100;

/// Groups in one answer to a question for them.
pub const GROUPS_LISTED: usize = 1_000;

/// Pieces in which the messages of a full lane are counted, and deleted: a lane has up to a sixty-fourth less
/// than its limit.
pub const LANE_PIECES: u64 = 64;

/// After so long without a message, a server forgets the count of a lane: there may be millions of topics.
/// The row of the lane has most of it.
pub const LANE_QUIET_MS: u64 = 600_000;

/// That row is written again when so many bytes are new ...
pub const LANE_NOTE_BYTES: u64 = 64 * 1024;

/// ... and one in so many of all that the lane has. A server that counts a lane again reads no more than
/// that.
pub const LANE_NOTE_PARTS: u64 = 16;

/// A new leader counts the lanes that had messages within this time. The leaders before it had the time to
/// look at the others ...
pub const LANE_LOOK_BACK_MS: u64 = 24 * 3_600_000;

/// ... and one of these that may still be too large has this part of its limit in files: they are compressed.
pub const LANE_PACKED: u64 = 8;

/// How often a server looks for lanes that are above their limit.
pub const TRIM_EVERY: Duration = Duration::from_secs(10);

/// After a look it rests for so many times as long as the look took: it may use a twentieth of a core ...
pub const TRIM_REST: u32 = 20;

/// ... but it looks at least so often.
pub const TRIM_REST_MAX: Duration = Duration::from_secs(600);

/// How long it reads messages without a pause.
pub const TRIM_STEP: Duration = Duration::from_millis(50);

/// That pause: requests come first.
pub const TRIM_PAUSE: Duration = Duration::from_millis(20);

/// Messages that one write deletes: other writes wait for it.
pub const TRIM_ROWS: usize = 1_000;
