//! Bounds of what readers may hold in a table in memory, each with its reason.

/// One in so many bytes that live rows leave free is never held for readers. It takes the writes between two rounds.
pub(super) const HEADROOM_PART: u64 = 4;

/// How long a full table waits for a running backup to begin its export. That usually takes about a second, and a
/// write that finds no space tries again for this long.
pub(super) const BACKUP_START_MS: u64 = ebla_kernel::limits::REQUEST_TIMEOUT_MS_DEFAULT;
