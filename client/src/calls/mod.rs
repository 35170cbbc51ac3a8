//! Requests that one server answers. Each is checked, encoded and handed to `retries`.
//!
//! | File | What it holds |
//! |---|---|
//! | `get.rs`, `row.rs`, `session.rs` | gets, their results, and the token with which they see a write |
//! | `write.rs`, `outcome.rs`, `undated.rs` | writes, how they ended, and writes under a name of the caller |
//! | `spans.rs`, `position.rs` | several ranges of one tablet; the check that no failover has dropped a page |
//! | `edit.rs`, `edit_wait.rs` | edits, on which layers such as wide rows stand |
//! | `fragment.rs`, `changes.rs` | definitions and fragments, for layers; what feeds read and write |
//! | `query.rs`, `workers.rs` | SQL, searches and the other calls of workers |

mod changes;
mod edit;
mod edit_wait;
mod fragment;
pub(crate) mod get;
pub(crate) mod outcome;
pub(crate) mod position;
pub(crate) mod query;
pub(crate) mod row;
pub(crate) mod session;
mod spans;
mod undated;
mod workers;
pub(crate) mod write;
