//! The port for Redis clients. It keeps what belongs to a connection, and sends all other commands to their leader.
//!
//! It shows its caller's token, and the servers decide rights. `layers/redis` has the protocol and the commands.
//!
//! | File | What it holds |
//! |---|---|
//! | `port.rs`, `peer.rs` | what the connections of a port share; what they know of each other |
//! | `socket.rs`, `session/` | the buffers of a connection; its commands |
//! | `hub.rs` | the subscriptions of a token |
//! | `order.rs` | keeps a message behind earlier subscriptions |
//! | `table.rs` | calls to the leaders of a table |
//! | `transfer/` | `ebla redis import` and `ebla redis export` |
//! | `statistics.rs` | the figures of a table for `INFO` |
//! | `limits.rs` | bounds, each with its reason |

mod hub;
mod limits;
mod order;
mod peer;
mod port;
mod session;
mod socket;
mod statistics;
mod table;
pub mod transfer;

pub use port::{Account, Settings, start};
pub use table::RedisTable;

use std::sync::{Mutex, MutexGuard, PoisonError};

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
