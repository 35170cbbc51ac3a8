//! Bounds of unsent answers, each with its reason.

use std::ops::RangeInclusive;
use std::time::Duration;

/// The budget until the server sets one: two of the longest rows.
pub(super) const BYTES_DEFAULT: usize = 16 << 20;

/// An answer of this length is long: it is charged, and it waits while the budget is full. For a shorter one, the
/// accounting would be a noticeable part of its cost.
pub const LONG_BYTES: usize = 32 << 10;

/// A reader makes progress with each answer, and with so many bytes of one. A trickle does not keep the budget.
pub(super) const PROGRESS_BYTES: usize = 128 << 10;

/// How long a reader may pause while the budget is full: longer than a garbage collection or a retransmission.
pub(super) const PATIENCE_MAX: Duration = Duration::from_secs(1);

/// Each round of evictions halves the patience, down to about a round trip between continents. Otherwise a queue of
/// paused readers would advance by only one budget per second.
pub(super) const PATIENCE_MIN: Duration = Duration::from_millis(100);

/// The patience with a pipe that has carried changing edits. They have no token, so an eviction leaves their outcome
/// unknown. The reads that wait meanwhile still meet the default timeout.
pub(super) const WRITER_PATIENCE: Duration = Duration::from_secs(3);

/// How often a full backlog is searched for paused readers.
pub(super) const EVICTION_INTERVAL: Duration = Duration::from_millis(20);

/// The block cache is resized in such steps. The few pages of a quick reader stay below one.
pub(super) const RESERVE_STEP_BYTES: usize = 2 << 20;

/// The least time between two resizes, because each locks all shards of that cache.
pub(super) const RESERVE_INTERVAL: Duration = Duration::from_millis(100);

/// Bulk reads that run at once, for each core. Some of them wait for the disk.
pub(super) const TURNS_PER_CORE: usize = 2;

/// Their bounds on any machine. With the reads of single rows, they leave most of the runtime's 512 threads to
/// replication and to the orders of the masters.
pub(super) const TURNS: RangeInclusive<usize> = 8..=64;

/// How long a stream keeps its turn while no other turn is free.
pub(super) const TIME_SLICE: Duration = Duration::from_millis(10);

/// How long a thread waits for space in its stream. So a quick reader needs no new thread and iterator for each page.
pub(super) const LINGER: Duration = Duration::from_millis(2);

/// Pages shrink until the budget has so many for each open stream. A stream holds about half as many.
pub(super) const PAGES_PER_STREAM: usize = 8;
