//! The bounds of a load into an SQL table, each with its reason.

/// Lines that share a query for their defaults, or a commit. Their parents fit the checks of one transaction.
pub const GROUP_ROWS: usize = 1_000;

/// Bytes at which such a group is full. It leaves room in a batch for the largest row.
pub const GROUP_BYTES: usize = 4 << 20;

/// Rows that are sorted together for a table that refers to itself. Half of them may wait for later parents.
pub const WINDOW_BYTES: usize = 128 << 20;

/// What a row counts there beside its key and value.
pub const ROW_OVERHEAD_BYTES: usize = 256;
