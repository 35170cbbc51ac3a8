//! Requests that one server answers. Each is checked, encoded and handed to `retries`.
//!
//! | File | What it holds |
//! |---|---|
//! | `get.rs`, `row.rs`, `session.rs` | gets, their results, and the token with which they see a write |
//! | `write.rs`, `outcome.rs`, `undated.rs` | writes, how they ended, and writes under a name of the caller |
//! | `found.rs` | the row that a failed condition has found |
//! | `spans.rs`, `position.rs` | several ranges of one tablet; the check that no failover has dropped a page |
//! | `edit.rs`, `edit_wait.rs` | edits, on which layers such as wide rows stand |
//! | `fragment.rs`, `changes.rs` | definitions and fragments, for layers; what feeds read and write |
//! | `query.rs`, `workers.rs` | SQL, searches and the other calls of workers |
//! | `holds.rs` | named watches and snapshots, as the masters keep them |
//! | `any_server.rs` | the tries of a call that has no key to find its server by |
//! | `forward.rs` | the calls that a worker passes on without reading them |

mod any_server;
mod changes;
mod edit;
mod edit_wait;
mod forward;
mod found;
mod fragment;
mod get;
mod holds;
mod outcome;
mod position;
mod query;
mod row;
mod session;
mod spans;
mod undated;
mod workers;
mod write;

pub use forward::Destination;
pub use found::ConditionalRows;
pub(crate) use found::key_of;
pub use get::Consistency;
pub use outcome::{Committed, MalformedTicket, Outcome, Ticket};
pub use position::ReadPosition;
pub(crate) use position::{await_replication, check_position, position_of};
pub use query::{Query, QueryRows};
pub use row::{Cell, Row, Value};
pub use session::{MalformedSession, SessionToken};
pub(crate) use write::TokenOwner;
pub use write::{Batch, WriteOptions};
