//! Bounds of the sequencer's timers, groups and tokens, with their reasons.

use ebla_kernel::limits::{REQUEST_TIMEOUT_MS_DEFAULT, TOKEN_CLOCK_SLACK_MS};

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
/// of all tablets would take time in the square of their number. The joined groups of several sequencers have
/// fewer than twice as many.
pub const GROUP_TABLETS_MAX: usize = 512;

/// Writes in one sync after which the log thread yields. Fewer come from few writers, who would only wait for
/// unrelated threads.
pub const LOG_YIELDS_AFTER_WRITES: usize = 8;

/// Bytes of keys and values up to which the sequencer encodes an entry itself. Larger ones would delay its round.
pub const ENCODED_EARLY_BYTES_MAX: usize = 512;

/// How long orders for the rows of followers wait for others, in milliseconds, and then for the end of a sync. Readers
/// of these copies see the rows so much later.
pub const ORDERS_HELD_MS: u64 = 3;

/// Messages for which a round keeps its memory. One that steps all tablets has many more.
pub const DEPARTURES_KEPT_MAX: usize = 1_024;

/// Held entries for which a tablet keeps its memory. A stall of other copies brings many more.
pub const UNAPPLIED_KEPT_MAX: usize = 256;

/// Conditions of leases that the sequencer keeps for tablets to share. It compares new ones with each of them.
pub const LEASES_SHARED_MAX: usize = 32;

/// Notices of transactions that wait for their delivery. More are dropped, and the cores repeat them.
pub const NOTICES_WAITING_MAX: usize = 65_536;

/// Requests in flight from which a single write waits for those of other ready connections. Fewer callers would find none.
pub const GATHERS_FROM_REQUESTS: usize = 8;

/// The least budget for the write tokens of a server: half a minute of a counter with 40,000 adds per second.
pub const TOKEN_BYTES_MIN: usize = 16 * 1024 * 1024;

/// The greatest. Only batches of adds reach it before the limit on the number of tokens.
pub const TOKEN_BYTES_MAX: usize = 256 * 1024 * 1024;

/// How long tokens stay even above the budget, in milliseconds: a client with the default timeout and a slow clock
/// may still retry their writes.
pub const TOKEN_WINDOW_MS_MIN: u64 = REQUEST_TIMEOUT_MS_DEFAULT + TOKEN_CLOCK_SLACK_MS;

/// How often tokens are dropped above the budget, in milliseconds. Each time visits all tablets that have some.
pub const TOKENS_OVER_CHECK_MS: u64 = 1_000;
