//! Messages of the server to a socket: JSON objects in frames, with the fields of `ebla room -o json` behind
//! a `type`, and with the `id` of the request that they answer.

pub use crate::http::websocket::error;

use crate::http::trouble::Trouble;
use crate::http::websocket::told;
use crate::operations::rooms::{PublishedMessage, Reply, Subscribers, message_json, presence_json};
use crate::output::{Field, Notation};
use bytes::Bytes;
use ebla_client::{Published, RoomMember, RoomMessage};
use serde_json::{Value, json};

/// Everything that is published to a room or below a prefix comes from now on. `field` says which of them `name` is.
pub fn joined(field: &'static str, name: &[u8], id: Option<Value>) -> Bytes {
    told("joined", Notation::default().object(vec![(field, Field::Bytes(name))]), id)
}

/// Some of its messages may be missing.
pub fn missed(field: &'static str, name: &[u8]) -> Bytes {
    told("missed", Notation::default().object(vec![(field, Field::Bytes(name))]), None)
}

/// A message of a room.
pub fn message(message: &RoomMessage) -> Bytes {
    told("message", message_json(&Notation::default(), message), None)
}

/// A member has joined or left.
pub fn presence(event: &str, member: &RoomMember) -> Bytes {
    told("presence", presence_json(&Notation::default(), event, member), None)
}

/// What became of a message.
pub fn published(published: Published, id: Option<Value>) -> Bytes {
    told("published", json!(PublishedMessage::from(published)), id)
}

/// The reply to a request.
pub fn reply(reply: &RoomMessage, id: Option<Value>) -> Bytes {
    told("reply", json!(Reply::new(&Notation::default(), reply)), id)
}

/// Who is in a room.
pub fn who(subscribers: &Subscribers, id: Option<Value>) -> Bytes {
    told("who", json!(subscribers), id)
}

/// The token does not let the socket into a room.
pub fn refused(room: &[u8], trouble: &Trouble) -> Bytes {
    told("error", Notation::default().bytes_json(&[("room", room)], trouble.object().clone()), None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::websocket::frame::text;

    #[test]
    fn objects_begin_with_their_type_and_end_with_the_id() {
        let published = published(Published { delivered: 2, seq: 7 }, Some(json!("a")));
        assert_eq!(published, text(r#"{"type":"published","delivered":2,"seq":7,"id":"a"}"#));
        let message = message(&RoomMessage {
            room: "r".into(),
            message: Bytes::from_static(b"\xff"),
            seq: 7,
            ..RoomMessage::default()
        });
        let shown =
            r#"{"type":"message","room":"r","message":"\\xff","escaped":true,"encoded":["message"],"seq":7}"#;
        assert_eq!(message, text(shown));
    }
}
