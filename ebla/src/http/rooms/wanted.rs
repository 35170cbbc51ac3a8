//! Requests of a client by a socket, a JSON object each:
//!
//! ```json
//! {"type":"join","rooms":["news"]}
//! {"type":"publish","room":"news","message":"hello","id":1}
//! ```
//!
//! Names and messages that are no text are escaped as everywhere, in an object with `"escaped":true`.

use crate::http::websocket::id_of;
use crate::operations::batch::bytes;
use bytes::Bytes;
use ebla_kernel::room::check_name;
use serde::Deserialize;
use serde_json::Value;

#[derive(Deserialize, Debug)]
#[serde(tag = "type", rename_all = "snake_case", deny_unknown_fields)]
enum Sent {
    Join {
        rooms: Vec<String>,
        id: Option<Value>,
        #[serde(default)]
        escaped: bool,
    },
    Leave {
        rooms: Vec<String>,
        id: Option<Value>,
        #[serde(default)]
        escaped: bool,
    },
    Publish {
        room: String,
        message: String,
        id: Option<Value>,
        #[serde(default)]
        escaped: bool,
    },
    Who {
        room: String,
        id: Option<Value>,
        #[serde(default)]
        escaped: bool,
    },
}

/// What a client asks for.
#[derive(PartialEq, Eq, Debug)]
pub enum Wanted {
    /// Messages of these rooms.
    Join(Vec<Bytes>),
    /// None of these rooms any more.
    Leave(Vec<Bytes>),
    /// A message for a room.
    Publish(Bytes, Bytes),
    /// How many are in a room.
    Who(Bytes),
}

/// Reads a message: what is asked for, and the `id` that comes back with the answer.
pub fn read(text: &str) -> (Option<Value>, Result<Wanted, String>) {
    match serde_json::from_str(text) {
        Err(error) => {
            (id_of(text), Err(format!("a message is not a valid request: {error}; see docs/http.md")))
        }
        Ok(Sent::Join { rooms, id, escaped }) => (id, names(rooms, escaped).map(Wanted::Join)),
        Ok(Sent::Leave { rooms, id, escaped }) => (id, names(rooms, escaped).map(Wanted::Leave)),
        Ok(Sent::Publish { room, message, id, escaped }) => {
            let room = name(room, escaped);
            (id, room.and_then(|room| Ok(Wanted::Publish(room, bytes(message, escaped)?))))
        }
        Ok(Sent::Who { room, id, escaped }) => (id, name(room, escaped).map(Wanted::Who)),
    }
}

fn names(rooms: Vec<String>, escaped: bool) -> Result<Vec<Bytes>, String> {
    rooms.into_iter().map(|room| name(room, escaped)).collect()
}

fn name(room: String, escaped: bool) -> Result<Bytes, String> {
    let room = bytes(room, escaped)?;
    check_name(&room).map_err(|bad| bad.to_string())?;
    Ok(room)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn requests_are_read_with_their_id() {
        let name = |room: &'static [u8]| Bytes::from_static(room);
        for (text, id, wanted) in [
            (r#"{"type":"join","rooms":["a","b"]}"#, None, Wanted::Join(vec![name(b"a"), name(b"b")])),
            (r#"{"type":"leave","rooms":[],"id":"x"}"#, Some(json!("x")), Wanted::Leave(Vec::new())),
            (
                r#"{"id":7,"type":"publish","room":"\\xff","message":"\\x5c","escaped":true}"#,
                Some(json!(7)),
                Wanted::Publish(name(b"\xff"), name(b"\\")),
            ),
            (r#"{"type":"who","room":"ä\\"}"#, None, Wanted::Who("ä\\".into())),
        ] {
            assert_eq!(read(text), (id, Ok(wanted)), "{text}");
        }
    }

    #[test]
    fn what_is_no_request_is_named() {
        for (text, hint) in [
            ("hello", "not a valid request"),
            ("[]", "not a valid request"),
            (r#"{"type":"shout","room":"a"}"#, "shout"),
            (r#"{"type":"join","rooms":["a"],"rom":1}"#, "rom"),
            (r#"{"type":"publish","room":"a"}"#, "message"),
            (r#"{"type":"who","room":""}"#, "name"),
            (r#"{"type":"who","room":"a\\","escaped":true}"#, "backslash"),
        ] {
            let error = read(text).1.unwrap_err();
            assert!(error.contains(hint), "{text}: {error}");
        }
        assert_eq!(read(r#"{"type":"shout","id":7}"#).0, Some(json!(7)));
    }
}
