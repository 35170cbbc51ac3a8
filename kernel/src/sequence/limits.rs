//! The bounds of range deletes: on the sequencer's time for one batch, and on what they leave in a tablet.

/// Rows that the delete ranges of one batch together delete one by one. The sequencer takes some tens of milliseconds
/// for them, and the other tablets wait meanwhile.
pub const BATCH_EXPANDED_ROWS_MAX: usize = 50_000;

/// Recent writes and own rows that the delete ranges of one batch look at. Ranges that overlap look at the same ones
/// again. A single range meets fewer, because only those of the last moments are kept.
pub const BATCH_VISITED_ROWS_MAX: usize = 500_000;

/// Bytes of the range tombstones of one tablet. Every copy keeps them in memory, and the first message of a bootstrap
/// has those of two merged tablets beside an entry.
pub const RANGE_TOMBSTONE_BYTES_MAX: usize = 16 * 1024 * 1024;
