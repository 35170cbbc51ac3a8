//! The bounds that only the metadata checks.

/// Longest name with a database and a schema, in bytes: three identifiers of SQL, and room for escapes.
pub(super) const QUALIFIED_NAME_BYTES_MAX: usize = 256;

/// Targets whose drills are remembered: all schedules, and as many others.
pub(super) const DRILL_TARGETS_MAX: usize = 2 * crate::limits::BACKUP_SCHEDULES_MAX;

/// When a schedule repeats a failed drill at the latest. Each attempt may read the whole backup.
pub(super) const DRILL_RETRY_MS: u64 = 3_600_000;

/// What a drill gets beyond two intervals before it is overdue, so that short intervals leave it time to run.
pub(super) const DRILL_SLACK_MS: u64 = 60_000;

/// How long a failed drill without a schedule is reported. Its target may be out of use.
pub(super) const DRILL_FAILURE_SHOWN_MS: u64 = 7 * 24 * 3_600_000;
