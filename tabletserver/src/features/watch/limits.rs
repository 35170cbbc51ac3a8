//! The bounds of dispatchers, of commit watches, and of one page of a difference.

use std::time::Duration;

/// How often a dispatcher checks its tablet and closes its past. It is below the beat of a watch, so that each beat
/// finds a new timestamp.
pub(super) const DISPATCHER_TICK: Duration = Duration::from_millis(950);

/// Commit watches that a server serves beside its other watches: the replicas of ten full HTTP servers.
pub(super) const COMMIT_WATCHES_MAX: usize = 100_000;

/// How often an idle quiet watch renews its token. The log usually reaches back ten times as far.
pub(super) const QUIET_BEAT: Duration = Duration::from_secs(30);

/// A commit watch that took longer to catch up closes a new timestamp. The shortest retention is a second.
pub(super) const CATCH_UP_FRESH: Duration = Duration::from_millis(100);

/// A commit watch that is further behind reads the versions of its range instead of the log. After a failover,
/// thousands of them would each read the writes of all others.
pub(super) const CATCH_UP_ENTRIES: u64 = 1_000;

/// Feeds that read the log's files at once. Thousands of watches may be behind, and each read takes a thread.
pub(super) const LOG_READS_AT_ONCE: usize = 32;

/// Keys in a page. An index sorts the entries of a page, so a large one is cheaper to write.
pub(super) const DIFFERENCE_KEYS: usize = 20_000;

/// Keys that one read of the log collects: about 10 MB.
pub(super) const CANDIDATE_KEYS: usize = 8 * DIFFERENCE_KEYS;

/// Differences whose further keys a server keeps between two pages.
pub(super) const CANDIDATES_KEPT: usize = 4;

/// Bytes after which a page ends.
pub(super) const DIFFERENCE_BYTES: usize = 8 << 20;

/// Stored versions that a page looks at: about half a second.
pub(super) const DIFFERENCE_WORK: usize = 200_000;

/// Above so many bytes of log, one walk through the tablet costs less than reading the log for each page.
pub(super) const DIFFERENCE_LOG_BYTES: usize = 64 << 20;
