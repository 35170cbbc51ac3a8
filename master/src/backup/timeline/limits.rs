//! The bounds of continuous backups and standbys on the leading master, each with its reason.

use std::time::Duration;

/// From the start of one round to that of the next. Most of the lag is this time.
pub const ROUND_EVERY: Duration = Duration::from_secs(1);

/// How often a source rewrites the head of its timeline. A reader of the timeline reads the later rounds.
pub const CHECKPOINT_EVERY: Duration = Duration::from_secs(60);

/// How often a source looks for a fork, and a standby for a changed schedule.
pub const HEADS_READ_EVERY: Duration = Duration::from_secs(10);

/// How often a standby asks for the next round. Each question is a request to the bucket.
pub const POLL_EVERY: Duration = Duration::from_millis(200);

/// A standby that lags by more looks for the cause. An idle source stores a round every 10 s.
pub const OVERDUE_MS: u64 = 13_000;

/// How often it then looks again.
pub const OVERDUE_LOOK_EVERY: Duration = Duration::from_secs(2);

/// How far back a standby lists rounds to find its last one. A round waits at most half as long for a table.
pub const LAST_ROUND_SEARCH_MS: u64 = 600_000;

/// Rounds that a standby publishes together while it catches up.
pub const BATCH_ROUNDS_MAX: usize = 64;

/// The same for the bytes of their files, which D servers stage. It is also what one call replays.
pub const BATCH_BYTES_MAX: u64 = 128 << 20;

/// Files that one call replays.
pub const CALL_FILES_MAX: usize = 256;

/// How long a promotion waits for a target that fails or sends no byte. The status names such a target, too.
pub const TARGET_PATIENCE: Duration = Duration::from_secs(5);

/// How long it waits for a batch or a restore that does not get on. An election takes less.
pub const STEP_PATIENCE: Duration = Duration::from_secs(12);

/// A caller repeats a promotion at once if it has no result yet. A later call begins another one.
pub const PROMOTION_RESUMED_WITHIN: Duration = Duration::from_secs(2);

/// If a server gets no byte of its files for so long, another one stages them. It is the default patience with a bucket.
pub const STAGE_SILENCE: Duration = Duration::from_secs(60);

/// A server says every second that it works.
pub const SERVER_SILENCE: Duration = Duration::from_secs(5);

/// How long a restore tries to replay the same files.
pub const REPLAY_PATIENCE: Duration = Duration::from_secs(120);

/// How long the master waits for servers to learn of a change. Those that miss it learn it with a heartbeat.
pub const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(1);

/// The shortest pause after a failure, and the pause of a call that waits for its result.
pub const RETRY_PAUSE_MIN: Duration = Duration::from_millis(50);

/// The longest pause. It grows with the time that a step has failed.
pub const RETRY_PAUSE_MAX: Duration = Duration::from_secs(10);

/// A step that takes longer is named as the cause of the lag.
pub const SLOW_STEP: Duration = Duration::from_secs(2);

/// How long a call waits for its result before it returns the status.
pub const CALL_PATIENCE: Duration = Duration::from_secs(12);

/// How long the request of a rejoin waits for a first backup, and then for its proof. A large cluster needs longer, and
/// so is proven only after its demotion.
pub const EARLY_PROOF_PATIENCE: Duration = Duration::from_secs(10);

/// How long a restore or the end of a schedule waits for a round with the latest writes.
pub const FRESH_ROUND_PATIENCE: Duration = Duration::from_secs(3);

/// A disk is almost full if less than this part of it is free.
pub const FULL_DISK_PART: u64 = 10;
