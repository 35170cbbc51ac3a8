//! Every bound of feeds, with its reason.

use std::time::Duration;

/// Feeds of a table. Each reads all changes.
pub const TABLE_FEEDS_MAX: usize = 64;

/// Feeds of a cluster. One tablet holds the progress of all.
pub const FEEDS_MAX: usize = 1_000;

/// Parts of a feed, and copies of each. One batch creates them all.
pub const PARTS_MAX: u16 = 1_024;
/// See [`PARTS_MAX`].
pub const COPIES_MAX: u8 = 7;

/// Bytes of a table for each part, so that a worker builds a part in minutes.
pub(crate) const PART_BYTES: u64 = 8 << 30;

/// The settings of a sink. The row of each part repeats them.
pub(crate) const SETTINGS_BYTES_MAX: usize = 64 << 10;

/// How long a claim lasts without renewal. A feed stands still for so long when its holder dies.
pub(crate) const CLAIM_MS: u64 = 5_000;

/// A claim that nothing else has written for so long is renewed.
pub(crate) const RENEW_AFTER_MS: u64 = 1_200;

/// An idle part takes a step, its *heartbeat*, at each multiple of this time. All parts of a table then close the same
/// timestamp, and those of a worker share one write.
pub(crate) const HEARTBEAT_MS: u64 = 2_000;

/// An index *rests* when it has met no change for so long: its heartbeats become rarer the more parts its worker holds.
/// Queries read the changes since its checkpoint, so its lag changes no answer.
pub(crate) const REST_AFTER: Duration = Duration::from_secs(6);

/// Resting parts together take about as many steps as so many idle ones ...
pub(crate) const RESTING_PARTS: usize = 32;
/// ... up to this interval, which is well within [`LOG_KEPT_MS`] and [`LAG_WARNED_MS`].
pub(crate) const RESTING_MS_MAX: u64 = 32_000;

/// How often a resting part polls the logs between two heartbeats.
pub(crate) const RESTING_POLLS: u64 = 3;

/// A query that reads so many changes wakes the part.
pub(crate) const WAKING_CHANGES: usize = 100;

/// The claim of an idle part is renewed separately only if a heartbeat is late.
pub(crate) const IDLE_RENEW_AFTER_MS: u64 = HEARTBEAT_MS + 400;

/// How long a heartbeat waits for the others. A reader that needs the next step waits too.
pub(crate) const HEARTBEAT_LINGER: Duration = Duration::from_millis(50);

/// The rows in their write. A row above its share of [`WRITE_BYTES`] is written alone.
pub(crate) const HEARTBEATS_PER_WRITE: usize = 256;

/// How long other workers leave a free part to the preferred one.
pub(crate) const PREFERENCE_MS: u64 = 3_000;

/// How long the copy of a search index waits for its worker, while another copy answers.
pub(crate) const COPY_AWAITED_MS: u64 = 60_000;

/// How long the tables of a replaced generation stay for queries that have begun.
pub(crate) const REPLACED_KEPT_MS: u64 = 10_000;

/// A step covers at most so much time, so that its part of the log is short ...
pub(crate) const STEP_MS: u64 = 3_000;
/// ... unless the feed is so far behind that the log may be gone. Then each step would read the whole table.
pub(crate) const LOG_KEPT_MS: u64 = 120_000;

/// A batch closes at so many changes, or bytes. A page of a server may take it beyond.
pub(crate) const BATCH_ROWS: usize = if cfg!(test) { 2 } else { 5_000 };
pub(crate) const BATCH_BYTES: usize = 4 << 20;

/// Changes that an index converts together. Their buffers then stay in the CPU's caches.
pub(crate) const CONVERTED_ROWS: usize = 1_024;

/// Operations and bytes at which a write of a sink closes. Other writes at its sequencer wait for it.
pub(crate) const WRITE_OPS: usize = 2_000;
pub(crate) const WRITE_BYTES: usize = 1 << 20;

/// Operations and bytes that share one end of a claim. Each may need its own write, and all must arrive before that end.
pub(crate) const BOUNDED_OPS: usize = if cfg!(test) { 3 } else { WRITE_OPS };
pub(crate) const BOUNDED_BYTES: usize = CALLS_AT_ONCE * WRITE_BYTES;

/// A group of a view is one row, which also needs room for its counts and its seal.
pub(crate) const GROUP_BYTES_MAX: usize = ebla_kernel::limits::VALUE_BYTES_MAX - 1_024;

/// Calls to tablets that one part has in flight, and gets.
pub(crate) const CALLS_AT_ONCE: usize = 8;
pub(crate) const GETS_AT_ONCE: usize = 256;

/// How long a table keeps old versions for a feed that is behind, unless the feed says otherwise.
pub const HOLD_MS_DEFAULT: u64 = 24 * 3_600_000;

/// The hold stays so far below the present, for a build that has chosen its timestamp and not yet recorded it. It moves
/// at most so often, because each move is a command of the metadata.
pub(crate) const HOLD_MARGIN_MS: u64 = 30_000;

/// The least retention of the tables of feeds: how far back views can be read, and how long a batch can be repeated.
pub(crate) const RETENTION_MS: u64 = 3_600_000;

/// How long an index keeps the entry of an expired row, for queries of the past.
pub const ENTRY_GRACE_MS: u64 = 600_000;

/// Bytes of values in the key of an entry. Rows that agree in them are told apart when they are read.
pub(crate) const KEY_VALUES_BYTES: usize = 1_024;

/// Skipped rows and differences that are named, and the characters of a reason.
pub const EXAMPLES_MAX: usize = 20;
pub(crate) const WHY_CHARS_MAX: usize = 200;

/// Skipped rows of a part that are counted. Each count is a scan.
pub(crate) const SKIPPED_MAX: u64 = 100_000;

/// How often a worker reads the parts of all feeds.
pub(crate) const LOOK_EVERY: Duration = Duration::from_millis(500);

/// With many parts it waits so long for each, up to a heartbeat.
pub(crate) const LOOK_MS_PER_PART: u64 = 5;

/// The least time from one step to the next, however many readers wait.
pub(crate) const STEP_EVERY_MIN: Duration = Duration::from_millis(50);

/// The time from step to step for each tablet of a part. A step makes an idle tablet append one entry.
pub(crate) const STEP_TIME_PER_TABLET: Duration = Duration::from_millis(5);

/// The pause after a failure.
pub(crate) const RETRY_AFTER: Duration = Duration::from_secs(1);

/// `ebla status` warns of a feed that is so far behind.
pub const LAG_WARNED_MS: u64 = 60_000;

/// How often an idle part checks its sink's table for lost writes.
pub(crate) const SINK_CHECK_MS: u64 = 2 * HEARTBEAT_MS;
