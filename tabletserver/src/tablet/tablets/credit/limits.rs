//! Bounds of replication credit, each with its reason.

/// How far the D-th copy may be behind.
pub(super) const LAG_MS: u64 = 1_000;

/// Unconfirmed bytes that never hold up a writer. Copies that are slow for few small writes gain nothing by a delay.
pub(super) const BYTES_MIN: u64 = 128 << 10;

/// A burst may exceed the credit for so long, which is more than a sync or a round trip takes ...
pub(super) const BURST_MS: u64 = 200;

/// ... and by so many bytes: two of the longest values.
pub(super) const BURST_BYTES: u64 = 16 << 20;

/// How long a tablet takes no burst after one was overdue. Otherwise all waiting writes would pass together.
pub(super) const NO_BURST_MS: u64 = 5_000;

/// Copies count as dead if they confirm nothing for so long ...
pub(super) const STALL_MS: u64 = 5_000;

/// ... and for a further millisecond for each so many bytes that they are receiving.
pub(super) const STALL_BYTES_PER_MS: u64 = 512;

/// Entries within this time are counted together.
pub(super) const BATCH_MS: u64 = 10;

/// Batches that a tablet tells apart. Further entries join the last one.
pub(super) const BATCHES_MAX: usize = 1_024;
