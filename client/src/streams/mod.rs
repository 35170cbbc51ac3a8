//! Calls that stay open until their caller ends them. Most open again by themselves when a server is lost.
//!
//! | File | What it holds |
//! |---|---|
//! | `watch.rs`, `watch_piece.rs` | watches over tablets, and one tablet's part |
//! | `named_watch.rs`, `old_values.rs` | a watch whose position the cluster keeps; the values that its events replace |
//! | `consumer.rs` | consumers of a log |
//! | `room.rs`, `publisher.rs` | single calls about rooms; streams of messages |
//! | `subscriber.rs`, `relay.rs`, `relay_event.rs`, `wishes.rs` | subscribers of rooms; their streams and events; which request a stream sends next |

mod consumer;
mod named_watch;
mod old_values;
mod publisher;
mod relay;
mod relay_event;
mod room;
mod subscriber;
mod watch;
mod watch_piece;
mod wishes;

pub use consumer::{ConsumeOptions, Consumed, Consumer, Delivery, Results};
pub use named_watch::{Bookmark, NamedWatch};
pub use publisher::{RoomPublisher, Sending};
pub use relay::{RelayRooms, RoomRelay};
pub use relay_event::RelayEvent;
pub use room::{MemberPage, Published, RoomMember, RoomMessage, Who};
pub use subscriber::{RoomEvent, RoomSubscriber, RoomSubscription, RoomUpdate, SubscriberHandle};
pub use watch::{MalformedWatchToken, Since, Watch, WatchChange, WatchEvent, WatchStream, WatchToken};
