//! Bounds of edits at a server, each with its reason.

use std::time::Duration;

/// Calls that wait at one tablet. More would not be answered in time.
pub const QUEUE_CALLS_MAX: usize = 16_384;

/// Bytes of those calls: a few of the largest.
pub const QUEUE_BYTES_MAX: usize = 64 << 20;

/// How long an editor runs calls before it attends to its batches. Slow edits would otherwise hold back the answers of others.
pub const FILL_MS_MAX: u64 = 20;

/// Calls that wait for rows at one server. Each has a stream, which takes a few KiB.
pub const WAITERS_MAX: usize = 50_000;

/// A long waiting call counts once more for so many bytes.
pub const WAITER_UNIT_BYTES: usize = 1_024;

/// The budget that a probe needs, and the most that a tablet saves up: a round trip between zones, and a stall of a busy client.
pub const PROBE_TIME: std::ops::RangeInclusive<Duration> =
    Duration::from_millis(5)..=Duration::from_millis(200);

/// The time of a probe returns to the budget within so many times as long. Probes then take an eighth of an editor's time at most.
pub const PROBE_REST_FACTOR: u32 = 8;

/// How soon waiting calls leave a server that has stopped leading their tablet.
pub const WAITERS_CHECKED_EVERY: Duration = Duration::from_millis(100);

/// Bytes of uncounted messages from which a call waits for their delivery, so that a burst gets backpressure.
pub const PACED_MESSAGES_BYTES: usize = 64 << 10;

/// How long it waits at most. Its edits have committed, so it must answer before its client gives up.
pub const PACED_MESSAGES_TIMEOUT: Duration = Duration::from_secs(2);

/// Objects that one call evicts. The writes of clients run between two calls.
pub const EVICTIONS_AT_ONCE: usize = 64;

/// Objects among which the coldest are chosen. They take some milliseconds to read.
pub const SAMPLE_OBJECTS: usize = 32_768;

/// Versions that a sample reads before it skips to the next evictable row. They cost about as much as a few seeks.
pub const SAMPLE_CHUNK_VERSIONS: usize = 32;

/// A write waits for garbage only if one in so many bytes of the limit then stays free. Otherwise a table would get ever
/// slower, and never full.
pub const SPARE_PART: u64 = 32;

/// The batches of a table's tablets together take one in so many bytes of its memory limit. A batch needs free space even if it
/// only replaces rows, so a larger one would cause evictions or refusals.
pub const BATCHES_PART: u64 = 32;

/// How long an edit waits for the number of a room's subscribers. The writes behind it time out after 10 s.
pub const SUBSCRIBER_COUNT_TIMEOUT: Duration = Duration::from_secs(3);

/// Edits in one call. All are decoded before the first one runs.
pub const CALL_EDITS_MAX: usize = 10_000;

/// Rows that a call reads on the runtime's thread: about half a millisecond.
pub const AT_ONCE_ROWS_MAX: usize = 512;

/// Rows that are worth a multi-get. Its seek reads a block of every file, which costs as much as about ten gets.
pub const MULTI_GET_ROWS_MIN: usize = 16;

/// Calls of a tablet that try no multi-get after one has failed. A failed multi-get then costs less than one get per call.
pub const MULTI_GETS_SKIPPED: u8 = 15;

/// Bytes at which a chunk of a scan ends. An edit may need only its first row.
pub const CHUNK_BYTES_MAX: usize = 256 << 10;

/// Stored versions at which a chunk ends, so that a field of tombstones has an end.
pub const CHUNK_WORK_MAX: usize = 4_096;

/// The pause between two looks for tablets to tidy.
pub const TIDY_EVERY: Duration = Duration::from_secs(1);

/// A walk rests so many times as long as it has worked, and so takes 5 % of a core.
pub const TIDY_REST_FACTOR: u32 = 19;

/// The pause between two walks of a tablet, which grows with their duration. Readers do not see garbage, so it only costs space.
pub const TIDY_WALKS_APART_MS: std::ops::RangeInclusive<u64> = 5_000..=10 * 60 * 1_000;
