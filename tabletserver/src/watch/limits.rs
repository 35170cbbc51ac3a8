//! The bounds of one page of a difference.

/// Keys in a page. Each page reads the log again, so pages are large.
pub(super) const DIFFERENCE_KEYS: usize = 20_000;

/// Bytes after which a page ends.
pub(super) const DIFFERENCE_BYTES: usize = 8 << 20;

/// Stored versions that a page looks at: about half a second.
pub(super) const DIFFERENCE_WORK: usize = 200_000;

/// Above so many bytes of log, one walk through the tablet costs less than reading the log for each page.
pub(super) const DIFFERENCE_LOG_BYTES: usize = 64 << 20;
