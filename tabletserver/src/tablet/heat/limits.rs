//! Bounds of a server's knowledge of its busy keys, each with its reason. Its memory of the last day takes
//! some MiB at most, and with short keys less than one.

/// Callers of `GetHeat` at the same time: each costs every request a look into its sketch.
pub const HEAT_WATCHES_MAX: usize = 8;

/// Keys that a watcher of heat remembers: one that gets a 512th of all requests is among them.
pub const HEAT_KEYS_MAX: usize = 512;

/// Requests that a watcher looks at one by one before it begins to take samples.
pub const HEAT_EXACT_REQUESTS: u64 = 4_096;

/// Requests of a minute that are noted before every second one is forgotten: a key with a hundredth of all
/// requests is among them ten times at least.
pub const HEAT_SAMPLES_MAX: usize = 2_048;

/// Bytes of a key that are noted: enough to cut between rows and to tell people what is busy.
pub const HEAT_KEY_BYTES_MAX: usize = 64;

/// Ranges of keys in a slot of the history: as many as people can tell from each other on a screen.
pub const HEAT_RANGES_MAX: usize = 100;

/// Pause between two writes of the history to the disk, in milliseconds. A crash forgets what came since.
pub const HEAT_KEPT_EVERY_MS: u64 = 600_000;
