//! Redis tables: a table that behaves like one Redis 7.0 server. Every command is an edit of a row group.
//!
//! ```text
//!   bytes ─▶ Parser ─▶ Request ─▶ Pipeline ══ edits ══▶ DIALECT ─▶ commands ─▶ store ─▶ rows
//!                  at the port                              at the leader
//! ```
//!
//! The crate does no I/O. `gateways/redis` has the port.
//!
//! - (r1) A key has exactly the members that its commands left.
//! - (r2) At rest, every member and page belongs to a head.
//! - (r3) No command sees an expired key, and none that was seen expired returns.
//! - (r4) `EXEC` fails if a watched key has changed.
//! - (r5) A full `SCAN` returns every key that was there throughout.
//! - (r6) A token reaches no name outside of its places.
//! - (r7) A write whose outcome is unknown never runs twice.
//! - (r8) What a blocking pop takes goes to a connected client, or back to its key.
//! - (r9) The leader matches every pattern of a lease, or its next renewal says that it has lapsed.
//!
//! | File | What it holds |
//! |---|---|
//! | `protocol/` | requests, replies, and Redis's numbers and patterns |
//! | `store/` | how keys and their members are rows |
//! | `commands/` | what each command does |
//! | `script/` | Lua and its libraries |
//! | `leader/` | the dialect: edits, expiry and eviction |
//! | `table.rs` | the settings of a table |
//! | `edit.rs` | requests and answers between port and leader |
//! | `pipeline.rs` | which commands of a connection travel together, and what follows an answer |
//! | `tickets.rs`, `undo.rs` | the names of receipts; the command that undoes a pop |
//! | `lease.rs` | how a port keeps its patterns in the table |
//! | `limits.rs`, `bug.rs` | bounds, each with its reason; the bugs that `tests/` seeds |

mod bug;
mod commands;
mod edit;
mod leader;
mod lease;
pub mod limits;
mod pipeline;
pub mod protocol;
mod script;
mod store;
mod table;
#[cfg(test)]
mod tests;
mod tickets;
mod undo;

pub use commands::{Command, database, watched_since};
pub use edit::Request;
pub use leader::DIALECT;
pub use lease::{PatternLease, Renewal};
pub use pipeline::{Call, Lost, Outcome, Pipeline};
pub use store::channels::Topic;
pub use store::keys::Slot;
pub use table::{Events, Settings};
pub use tickets::{Receipts, Tickets};
