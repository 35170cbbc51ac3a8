//! Bounds of the log, each with its reason.

use std::time::Duration;

/// How often entries are copied out of their network buffers. A busy log is purged sooner, and copies none.
pub const DETACH_EVERY: Duration = Duration::from_secs(3);

/// Bytes of the largest entry that is copied. A larger one is a good part of its buffer.
pub(super) const DETACHED_BYTES_MAX: usize = 16 * 1024;

/// Files that fit into a small `--log-max`. The engine counts each file as full, and may keep five obsolete ones.
pub(super) const FILES_WITHIN_LIMIT: u64 = 8;

/// The least size of such a file. Each new file delays a write by several syncs.
pub(super) const FILE_BYTES_MIN: u64 = 8 * 1024 * 1024;
