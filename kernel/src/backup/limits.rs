//! The bounds of continuous backups and standbys, each with its reason.

/// The hold on old versions follows the rounds in steps of this size. Each step changes the map of every server.
pub const HOLD_STEP_MS: u64 = 60_000;

/// The hold ends when the target is so far behind. Old versions must not fill the disks.
pub const HOLD_MS_MAX: u64 = 24 * 3_600_000;

/// An idle cluster stores a round after this time, so that a standby can tell it from a dead one.
pub const IDLE_ROUND_MS: u64 = 10_000;

/// `ebla status` warns of a target or a standby that is so far behind.
pub const LAG_WARNED_MS: u64 = 60_000;

/// Changes of tables that wait for a round. Beyond this only the last of each table stays, and the round is a gap.
pub const HISTORY_CHANGES_MAX: usize = 20_000;

/// The same for the bytes of their definitions: twice what all tables may have.
pub const HISTORY_BYTES_MAX: usize = 2 * crate::limits::DEFINITIONS_BYTES_MAX;

/// The hold ends at this age already while a disk is almost full. It is usually up to one step old.
pub const HOLD_MS_ON_FULL_DISK: u64 = 3 * HOLD_STEP_MS;

/// Backups and rounds wait this long for an unavailable table. An election or a quick restart takes less.
pub const DOWN_PATIENCE_MS: u64 = 10_000;

/// The same for a dropped table, whose last writes matter less than the present ones of the others.
pub const DROPPED_PATIENCE_MS: u64 = 2_000;

/// Rounds wait one more millisecond for so many bytes of the table. Its return costs a full export at about this rate.
pub const FULL_EXPORT_BYTES_PER_MS: u64 = 20_000;

/// Rounds wait no longer than this for any table.
pub const DOWN_PATIENCE_MS_MAX: u64 = 5 * 60_000;

/// A backup may be stuck for this long at least, before it fails so that another one can run.
pub const STUCK_PATIENCE_MS: u64 = 5_000;
