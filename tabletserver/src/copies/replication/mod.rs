//! Copies: streams between this server and the others that share tablets with it.
//!
//! One connection per pair of servers carries all tablets, both ways; the server with the lower id opens it.
//! A message of a core waits as an order, and becomes bytes when the connection has space for a frame. So a
//! slow server costs little memory. Messages from other servers become inputs of the sequencer. A message for
//! a copy that is not here is dropped.
//!
//! Not here: the choice of messages (the cores decide), their queues ([`crate::tablet::peers`]), and promises
//! ([`crate::copies::promises`]).
//!
//! | File | What it holds |
//! |---|---|
//! | `link.rs` | one connection to another server: frames out, frames in |
//! | `flow.rs` | flow control of a link: long streams wait, and their tables take turns |
//! | `line.rs` | lines: connections for frames without gRPC |
//! | `dialling.rs` | connections that this server opens |
//! | `service.rs` | `ReplicationService`: the end of connections that other servers open |
//! | `delivery.rs` | sends the writes of a copy that has left this server to their leader |

mod delivery;
mod dialling;
mod flow;
mod limits;
mod line;
mod link;
mod service;
#[cfg(test)]
mod tests;

pub use delivery::deliver;
pub use dialling::keep_connected;
pub use link::{Links, check_files, connect_peer, endpoint};
pub use service::Replication;
