//! The events of a stream of subscriptions.

use super::room::{RoomMember, RoomMessage};
use crate::error::Error;
use ebla_kernel::room::selector::Selector;

/// What comes to a relay.
#[derive(Debug)]
pub enum RelayEvent {
    /// A message of a room.
    Message(RoomMessage),
    /// What is published to these rooms from now on comes here. It is told again after a lost stream.
    Joined(Vec<Selector>),
    /// The server does not let the relay into this room, which it has given up.
    Refused(Selector, Error),
    /// The same for a room that it had joined.
    Ended(Selector, Error),
    /// The stream has broken while it was in these rooms. `Missed` follows when it has joined them again.
    Lost(Vec<Selector>, Error),
    /// Messages of these rooms may be missing. The relay stays in them.
    Missed(Vec<Selector>),
    /// A member has joined a room whose presence is watched.
    MemberJoined(RoomMember),
    /// One has left.
    MemberLeft(RoomMember),
}
