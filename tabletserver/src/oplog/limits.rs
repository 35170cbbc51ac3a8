//! Bounds of the log in memory, each with its reason.

use std::time::Duration;

/// How often entries are copied out of their network buffers. A busy log is purged sooner, and copies none.
pub const DETACH_EVERY: Duration = Duration::from_secs(3);

/// Bytes of the largest entry that is copied. A larger one is a good part of its buffer.
pub(super) const DETACHED_BYTES_MAX: usize = 16 * 1024;
