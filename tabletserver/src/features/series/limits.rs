//! Bounds of queries and of packing, each with its reason.

use std::time::Duration;

/// Points after which an answer ends at the next chunk: some tenths of a second of work.
pub const ANSWER_POINTS: usize = 10_000_000;

/// Bytes after which it does, too.
pub const ANSWER_BYTES: usize = 2 << 20;

/// Bytes after which an answer ends within a chunk: with the points that are being added it stays below the
/// 4 MiB that every gRPC client takes. Each part of a chunk costs a look at all of it.
pub const ANSWER_BYTES_MAX: usize = 3 << 20;

/// Points that are added to an answer before its bytes are counted again. Each may begin a step.
pub const POINTS_AT_ONCE: usize = 512;

/// Bytes of a name up to which that many steps fit the rest of a message. With a longer name fewer points are
/// added at once.
pub const NAME_BYTES_AT_ONCE: usize = 512;

/// Bytes that count for a step beside the name of its series: a time, and how long its parts are ...
pub const STEP_BYTES: usize = 32;

/// ... for the sums of each of its values ...
pub const SUMS_BYTES: usize = 72;

/// ... and for classes for percentiles: values rarely have more than a thousand.
pub const CLASSES_BYTES: usize = 4 * 1_024;

/// Names of series in one answer. It ends earlier when they have [`ANSWER_BYTES`].
pub const ANSWER_NAMES: usize = 4_096;

/// Bytes of the runs of one series in one chunk that a query reads together: more than a thousand points a
/// second have. A busier series lies in several slots.
pub const CHUNK_BYTES_MAX: usize = 256 << 20;

/// Runs of a chunk that a query merges in memory as soon as it has read them: a device may write each of its
/// points alone ...
pub const MERGED_RUNS: usize = 1_000;

/// ... unless they have more bytes: then there are few rows for all their points.
pub const MERGED_BYTES: usize = 256 * 1_024;

/// Bytes of runs that are packed together: some times as many as the packed run has.
pub const PART_BYTES: usize = 16 << 20;

/// How often a server looks for chunks that can be packed.
pub const PACK_EVERY: Duration = Duration::from_secs(60);

/// Chunks of one tablet that are packed without a pause.
pub const PACK_AT_ONCE: usize = 64;

/// Bytes of their keys after which the pause comes earlier: all of them are in memory.
pub const PACK_KEYS_BYTES: usize = 32 << 20;

/// That pause: requests come first.
pub const PACK_PAUSE: Duration = Duration::from_millis(20);

/// Old blocks stay for so much longer than the retention of their table: the news of a longer time may be on
/// its way.
pub const OLD_BLOCKS_NEWS_MS: u64 = 60_000;
