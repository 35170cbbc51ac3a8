//! Which delete ranges of a batch are expanded into tombstones of their rows. Each other one becomes a range tombstone.
//!
//! The reader of the evidence and the sequencer count alike, so the reader keeps no keys that the sequencer cannot use.

use super::limits::BATCH_EXPANDED_ROWS_MAX;
use crate::limits::{
    BATCH_BYTES_MAX, CHANGE_FRAMING_BYTES, DELETE_RANGE_EXPANDED_BYTES_MAX, DELETE_RANGE_EXPANDED_ROWS_MAX,
};
use crate::op::Op;
use bytes::Bytes;

/// What the delete ranges of a batch may still expand.
#[derive(Clone, Copy, Debug)]
pub struct Expansion {
    rows_left: usize,
    bytes_left: usize,
}

impl Expansion {
    /// The budget of a whole batch. Its ranges may fill the bytes that its operations leave unused, so its entry is no
    /// longer than that of the largest batch.
    #[must_use]
    pub fn of(ops: &[Op]) -> Self {
        let unused = BATCH_BYTES_MAX.saturating_sub(ops.iter().map(|op| op.action.bytes()).sum());
        Self { rows_left: BATCH_EXPANDED_ROWS_MAX, bytes_left: unused.max(DELETE_RANGE_EXPANDED_BYTES_MAX) }
    }

    /// Takes the keys of one range from the budget. If they are too many, it takes nothing and returns false.
    pub fn take<'a>(&mut self, keys: impl ExactSizeIterator<Item = &'a Bytes>) -> bool {
        let rows = keys.len();
        let bytes: usize = keys.map(|key| key.len() + CHANGE_FRAMING_BYTES).sum();
        let fits = rows <= self.rows_left.min(DELETE_RANGE_EXPANDED_ROWS_MAX) && bytes <= self.bytes_left;
        if fits {
            self.rows_left -= rows;
            self.bytes_left -= bytes;
        }
        fits
    }
}
