//! Rooms: the WebSocket, and the objects that it shares with `ebla room`.

use super::{Handler, Route};
use crate::output::Notation;
use ebla_client::{RoomMessage, Who};
use serde_json::{Value as Json, json};

/// The routes of this file.
pub fn routes() -> Vec<Route> {
    vec![
        Route::http("GET /v1/rooms", "rooms", Handler::Rooms)
            .about("events", "Publish and subscribe to rooms, as `ebla room`")
            .responds(101, "A WebSocket.", &[]),
    ]
}

/// A message as an object.
pub fn message_json(out: &Notation, RoomMessage { room, message, seq }: &RoomMessage) -> Json {
    out.bytes_json(&[("room", room), ("message", message)], json!({ "seq": seq }))
}

/// The subscribers of a room as an object.
pub fn who_json(out: &Notation, room: &[u8], who: &Who) -> Json {
    let mut others = json!({ "subscribers": who.subscribers, "servers": who.server_ids });
    if who.partial {
        others["partial"] = true.into();
    }
    out.bytes_json(&[("room", room)], others)
}
