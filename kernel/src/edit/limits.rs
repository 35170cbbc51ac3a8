//! Bounds of edits, each with its reason.

use crate::limits::{BATCH_BYTES_MAX, CHANGE_FRAMING_BYTES, SEALED_OP_BYTES};

/// Longest stored key of a dialect. It has room for two escaped names, of 4 KiB and 16 KiB.
pub const STORED_KEY_BYTES_MAX: usize = 41_000;

/// Longest stored value of a dialect. With its key it fits one edit.
pub const STORED_VALUE_BYTES_MAX: usize = 15 * 1024 * 1024;

/// What a changed row counts beside its key and value: the most that a log entry adds.
pub const ROW_OVERHEAD_BYTES: usize = CHANGE_FRAMING_BYTES + SEALED_OP_BYTES;

/// Most bytes that one edit changes. With the rest of its batch it fits one log entry.
pub const EDIT_BYTES_MAX: usize = BATCH_BYTES_MAX;

/// Bytes at which a batch takes no further edit. Larger batches would only delay their first edits.
pub const BATCH_CLOSES_AT_BYTES: usize = 1024 * 1024;

/// What a range delete counts. Every read of an edit checks each range, so their number must stay small.
pub const RANGE_BYTES: usize = 4 * 1024;

/// Bytes of answers at which a call ends. The client sends the rest of its edits again.
pub const ANSWERS_END_AT_BYTES: usize = 1024 * 1024;
