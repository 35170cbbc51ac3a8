//! Calls that stay open until their caller ends them. Most open again by themselves when a server is lost.
//!
//! | File | What it holds |
//! |---|---|
//! | `watch.rs`, `watch_piece.rs` | watches over tablets, and one tablet's part |
//! | `consumer.rs` | consumers of a log |
//! | `room.rs`, `publisher.rs`, `relay.rs` | subscribers of rooms, publishers, and subscribers that pass messages on |

pub(crate) mod consumer;
pub(crate) mod publisher;
pub(crate) mod relay;
pub(crate) mod room;
pub(crate) mod watch;
mod watch_piece;
