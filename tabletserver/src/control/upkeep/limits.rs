//! Bounds of what readers may hold in a table in memory, each with its reason.

/// One in so many bytes that live rows leave free is never held for readers. It takes the writes between two rounds.
pub(super) const HEADROOM_PART: u64 = 4;
