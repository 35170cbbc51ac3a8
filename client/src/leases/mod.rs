//! Leases and locks. Each lasts for a time to live after its last renewal, by the clock of the cluster.
//!
//! | File | What it holds |
//! |---|---|
//! | `lease.rs` | a lease, whose rows end with it |
//! | `lock.rs` | a lock with a queue and a fencing token |
//! | `renewal.rs` | renews either, and tells the holder before it can be lost |

mod lease;
mod lock;
mod renewal;

pub use lease::Lease;
pub use lock::{Fence, Lock, LockOptions};
