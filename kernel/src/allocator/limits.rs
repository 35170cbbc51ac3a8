//! The constants of the allocator.

/// A disk is full when less than this share of it (one in n) is free ...
pub const DISK_RESERVE_SHARE: u64 = 7;

/// ... or less than this many bytes, whichever is smaller. Its server refuses the writes of clients only later.
pub const DISK_RESERVE_BYTES: u64 = 1024 * 1024 * 1024;

/// The share of a disk of the mean size. Smaller differences than one part of it do not count.
pub const DISK_SHARE_MEAN: u64 = 1_024;

/// The weight of an empty copy. The bytes of an average tablet weigh four times as much.
pub const COPY_WEIGHT: u64 = 250;

/// Servers on each side of a server that are its neighbours. With eight neighbours, the copies of a failed server are
/// still rebuilt from many sources.
pub const NEIGHBOURS_PER_SIDE: u64 = 4;

/// A server that is no neighbour of a tablet's other copies counts as if it held so many more copies ...
pub const STRANGER_COPIES: u64 = 3;

/// ... or so many percent more, whichever is greater. That is less than the balancer tolerates.
pub const STRANGER_PERCENT: u64 = 5;

/// How long a server may make no progress with the copies that it builds, in milliseconds. Then they go elsewhere.
/// A copy that has all its rows needs seconds to catch up with the log.
pub const TARGET_PATIENCE_MS: u64 = 120_000;

/// The same for a server whose disk is full. It finishes the copies that it has begun, and begins no others.
pub const FULL_TARGET_PATIENCE_MS: u64 = 5_000;

/// How long repairs avoid a server at which they were given up, in milliseconds.
pub const TARGET_AVOIDED_MS: u64 = 600_000;
