//! The size of a backup, a restore or a drill.

use borsh::{BorshDeserialize, BorshSerialize};

/// How much there is in a backup, or was brought back.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, BorshSerialize, BorshDeserialize)]
pub struct Totals {
    /// Tables.
    pub tables: u64,
    /// Rows that were there at the timestamp; of an incremental one those that had changed.
    pub rows: u64,
    /// Bytes of keys and values of all versions.
    pub bytes: u64,
    /// Files.
    pub files: u64,
}
