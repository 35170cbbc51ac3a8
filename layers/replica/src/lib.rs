//! An *offline replica* keeps a prefix of a table on a device. Reads and writes need no network.
//!
//! ```no_run
//! use ebla_replica::{Batch, Keep, Replica, Settings, SyncOptions};
//!
//! # async fn example() -> Result<(), ebla_replica::Error> {
//! let replica = Replica::create("./ann", &Settings::new("http://127.0.0.1:7480", "todos", "ann/"))?;
//! replica.write(Batch::new().set("ann/milk", "2 l").add("ann/count", 1))?;
//!
//! replica.sync(&SyncOptions::new()).await?;
//! for conflict in replica.conflicts()? {
//!     replica.resolve_as_shown(&conflict, Keep::Mine)?;
//! }
//! # Ok(())
//! # }
//! ```
//!
//! A replica shows the table's rows at one timestamp, with its *outbox* of pending writes applied to them.
//! `docs/reference/replica-protocol.md` has the messages and the rules o1 to o17.
//!
//! | File | What it holds |
//! |---|---|
//! | `replica.rs`, `batch.rs`, `view.rs`, `error.rs` | the calls of a program; what it writes; what it reads |
//! | `changes.rs` | notifications of local commits |
//! | `protocol/` | the messages, and the pure core of the server |
//! | `position.rs`, `overlay.rs`, `loss.rs` | the pure core of a replica: what a receipt means; pending writes over a row; settled writes that the table lost |
//! | `merge.rs` | conflicts that share a row |
//! | `store/` | SQLite |
//! | `session.rs` | one connection, without its socket |
//! | `sync.rs`, `options.rs`, `socket.rs` | connects, and reconnects |
//! | `limits.rs`, `bug.rs` | every bound with its reason; the bugs that `tests/` seeds |

mod batch;
mod bug;
mod changes;
mod error;
pub mod limits;
mod loss;
mod merge;
mod options;
mod overlay;
mod position;
#[doc(hidden)]
pub mod protocol;
mod replica;
mod session;
mod socket;
mod store;
mod sync;
#[cfg(test)]
mod tests;
mod view;

pub use batch::Batch;
pub use changes::{Change, Changes};
pub use error::Error;
pub use options::{Settings, SyncOptions};
pub use protocol::Value;
pub use replica::Replica;
pub use view::{Conflict, ConflictRow, Keep, Report, Scan, State, Status};

type Result<T, E = Error> = std::result::Result<T, E>;
