//! The Raft group of the masters: nothing outside of this folder knows the library.
//!
//! One thread owns the library's node, its log and the applied state; others send it
//! [`node::Input`]s and read what it publishes in [`view::View`].
//!
//! | File | What it holds |
//! |---|---|
//! | `node.rs` | the Raft thread |
//! | `node/members.rs` | how masters come and go |
//! | `voters.rs` | who votes, for the library |
//! | `storage.rs` | log, hard state and snapshots on disk |
//! | `reached.rs` | how far the log had come, to notice a lost end |
//! | `transport.rs` | messages to and from other masters |
//! | `pending.rs` | callers that wait for a commit or for an index |
//! | `view.rs` | the applied state and the leader, for the rest of the process |
//! | `table_watches.rs` | the changes of single tables |
//! | `journal.rs` | the last commands, for tablet servers that keep the metadata |
//! | `logging.rs` | the library's log lines as those of this program |

mod journal;
mod logging;
pub(crate) mod node;
mod pending;
mod reached;
pub(crate) mod storage;
mod table_watches;
pub(crate) mod transport;
pub(crate) mod view;
mod voters;

pub(crate) use pending::NoAnswer;
