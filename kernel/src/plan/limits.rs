//! The constants of moves and of splits by load.

/// The share of a tablet's requests that may cross the cuts of a split by load. A batch costs up to four times as much
/// as a transaction, so the split makes the tablet's work at most a tenth dearer.
pub const CROSSING_SHARE_MAX: f64 = 0.03;

/// Copies that move at a time for balance or to mend a rule, over all servers. Repairs come on top.
pub const MOVES_MAX: usize = 256;

/// Those that go to one server, and those that one sends. That keeps half of a server's capacity for repairs.
pub const MOVES_PER_SERVER_MAX: usize = crate::limits::REPLICAS_ON_THEIR_WAY_MAX / 2;

/// Their bytes: what a server sends in five seconds by default. A larger copy moves alone.
pub const MOVE_BYTES_PER_SERVER_MAX: u64 = 256 * 1024 * 1024;

/// Copies start to move after this part of the time that an imbalance must last. Their weights change slowly, so the
/// wait only lets servers arrive that were started together.
pub const DEFICIT_LASTS_PART: u64 = 6;

/// A server that has begun to fill continues until the difference is this part of the tolerance.
pub const FILLED_TOLERANCE_PART: u64 = 4;

/// Copies of a source that are looked at for one move, so that a move costs the same however many the source has.
pub const COPIES_TRIED_MAX: usize = 256;

/// Copies of all sources together: so many on the target's host, so many in its zone, and so many elsewhere.
pub const DOMAIN_COPIES_TRIED_MAX: usize = 8 * COPIES_TRIED_MAX;

/// Misplaced tablets for which one round looks for a server. The next round continues behind them.
pub const MENDS_TRIED_MAX: usize = 1_000;
