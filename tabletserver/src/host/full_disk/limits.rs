//! Bounds of waiting for a full disk, with their reasons.

use std::time::Duration;

/// With less space a write is rarely tried again: each try of a log makes small files while there is any.
pub const ROOM_BYTES: u64 = 8 * 1024 * 1024;

/// What a server keeps for its next start. A start with 40 tablets and 40 MB of log writes less than 1 MiB. But the
/// engines allocate 7 MiB ahead: two for the log, and one each for three manifests and the logs of two registries.
pub const RESERVE_BYTES: u64 = 12 * 1024 * 1024;

/// Space that a store allocates ahead for its manifest, and a registry for its log. With it, a server can still drop
/// tables on a full disk.
pub const ALLOCATED_AHEAD_BYTES: usize = 1024 * 1024;

/// How soon it is tried all the same: another write may have had the space for a moment. The pause doubles each
/// time.
pub const TRIED_FIRST_AFTER: Duration = Duration::from_secs(1);
/// See [`TRIED_FIRST_AFTER`].
pub const TRIED_EVERY_MAX: Duration = Duration::from_secs(60);

/// More space than an engine needs before it continues after a full disk: it needs that of its buffer.
pub const MUCH_ROOM_BYTES: u64 = 1024 * 1024 * 1024;

/// How long a disk may have much space while an engine finds none. Engines look every few seconds. One that
/// takes no writes after this time has given up for good, and only a start helps.
pub const IN_VAIN_AFTER: Duration = Duration::from_secs(300);
