//! Messages of the server to a socket: JSON objects in frames, with the fields of `ebla room -o json` behind
//! a `type`, and with the `id` of the request that they answer.

pub use crate::http::websocket::error;

use crate::http::trouble::Trouble;
use crate::http::websocket::told;
use crate::operations::rooms::{message_json, who_json};
use crate::output::{Field, Notation};
use bytes::Bytes;
use ebla_client::{Published, RoomMessage, Who};
use serde_json::{Value, json};

/// Everything that is published to a room comes from now on.
pub fn joined(room: &[u8], id: Option<Value>) -> Bytes {
    told("joined", Notation::default().object(vec![("room", Field::Bytes(room))]), id)
}

/// A message of a room.
pub fn message(message: &RoomMessage) -> Bytes {
    told("message", message_json(&Notation::default(), message), None)
}

/// What became of a message.
pub fn published(Published { delivered, seq }: &Published, id: Option<Value>) -> Bytes {
    told("published", json!({ "delivered": delivered, "seq": seq }), id)
}

/// How many are in a room.
pub fn who(room: &[u8], who: &Who, id: Option<Value>) -> Bytes {
    told("who", who_json(&Notation::default(), room, who), id)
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
        let published = published(&Published { delivered: 2, seq: 7 }, Some(json!("a")));
        assert_eq!(published, text(r#"{"type":"published","delivered":2,"seq":7,"id":"a"}"#));
        let message =
            message(&RoomMessage { room: "r".into(), message: Bytes::from_static(b"\xff"), seq: 7 });
        let shown =
            r#"{"type":"message","room":"r","message":"\\xff","escaped":true,"encoded":["message"],"seq":7}"#;
        assert_eq!(message, text(shown));
    }
}
