//! Calls that stay open until their caller ends them. Most open again by themselves when a server is lost.
//!
//! | File | What it holds |
//! |---|---|
//! | `watch.rs`, `watch_piece.rs` | watches over tablets, and one tablet's part |
//! | `consumer.rs` | consumers of a log |
//! | `room.rs`, `publisher.rs`, `relay.rs` | subscribers of rooms, publishers, and subscribers that pass messages on |

mod consumer;
mod publisher;
mod relay;
mod room;
mod watch;
mod watch_piece;

pub use consumer::{ConsumeOptions, Consumed, Consumer, Delivery, Results};
pub use publisher::{RoomPublisher, Sending};
pub use relay::{RelayEvent, RelayRooms, RelayUpdate, RoomRelay};
pub use room::{Published, RoomEvent, RoomMessage, RoomSubscriber, Who};
pub use watch::{MalformedWatchToken, Since, Watch, WatchChange, WatchEvent, WatchStream, WatchToken};
