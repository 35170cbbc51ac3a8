//! Bounds of the sequencer's timers and groups, with their reasons.

/// How often the sequencer checks deadlines while there are any, in milliseconds.
pub const SEQUENCER_TIMER_MS: u64 = 20;

/// How often it does when tablets have just taken another's place: writes wait for their leader.
pub const SEQUENCER_HURRY_MS: u64 = 1;

/// How long that lasts, in milliseconds.
pub const HURRY_MS: u64 = 100;

/// How long a busy sequencer does not look at deadlines, in milliseconds: each tablet takes time.
pub const DEADLINES_SEEN_MS: u64 = 5;

/// How long an idle sequencer sleeps, in milliseconds: tokens leave their window at this pace.
pub const SEQUENCER_IDLE_MS: u64 = 5_000;

/// Tablets of one group. To read one entry, the log reads and unpacks its whole group. So a start after an election
/// of all tablets would take time in the square of their number.
pub const GROUP_TABLETS_MAX: usize = 512;
