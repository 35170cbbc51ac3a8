//! Work in the background: a server does it for its stores, without a request.
//!
//! | File | What it does |
//! |---|---|
//! | `flusher.rs` | makes applied rows durable and purges the log below them |
//! | `janitor.rs` | garbage of tables on disk, gauges, the look at the disk and at busy tablets |
//! | `memory_keeper.rs` | garbage and eviction of tables in memory |
//! | `regulator.rs` | sets backpressure by how far compaction is behind |
//! | `sweeper.rs` | deletes expired rows of watched tablets, so that watchers are told |
//! | `counting.rs` | rows and bytes of tablets: writes adjust them, the janitor counts them now and then |
//! | `limits.rs` | bounds, each with its reason |
//!
//! `server.rs` starts them. Elsewhere: `store/leftovers.rs` compacts what was removed, `clock.rs`
//! extends the bound of timestamps.

mod counting;
mod flusher;
mod janitor;
mod limits;
mod memory_keeper;
mod regulator;
mod sweeper;

pub use flusher::Flusher;
pub use janitor::Janitor;
pub use memory_keeper::MemoryKeeper;
pub use regulator::Regulator;
pub use sweeper::Sweeper;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Lets this thread sleep for `time` at most. The server unparks its threads after it has set `stop`, so none of them
/// wakes up only to look at that.
pub fn rest(stop: &AtomicBool, time: Duration) {
    if !stop.load(Ordering::Relaxed) {
        std::thread::park_timeout(time);
    }
}
