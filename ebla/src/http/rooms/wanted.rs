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
use ebla_client::{RoomSubscription, Selector};
use ebla_kernel::room::{check_name, check_subscription};
use serde::Deserialize;
use serde_json::Value;

#[derive(Deserialize, Debug)]
#[serde(tag = "type", rename_all = "snake_case")]
enum Sent {
    Join(Subscriptions),
    Leave(Subscriptions),
    Publish(Message),
    Request(Message),
    Who(Question),
}

#[derive(Deserialize, Default, Debug)]
#[serde(default, deny_unknown_fields)]
struct Subscriptions {
    rooms: Option<Vec<String>>,
    prefixes: Option<Vec<String>>,
    group: Option<String>,
    state: String,
    presence: bool,
    id: Option<Value>,
    escaped: bool,
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
struct Message {
    room: String,
    #[serde(rename = "message")]
    text: String,
    id: Option<Value>,
    #[serde(default)]
    escaped: bool,
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
struct Question {
    room: String,
    #[serde(default)]
    list: bool,
    after: Option<String>,
    id: Option<Value>,
    #[serde(default)]
    escaped: bool,
}

/// What a client asks for.
#[derive(PartialEq, Eq, Debug)]
pub enum Wanted {
    /// These subscriptions.
    Join(Vec<Selector>, Options),
    /// None of them any more.
    Leave(Vec<Selector>),
    /// A message for a room.
    Publish(Bytes, Bytes),
    /// The same, and its first reply.
    Request(Bytes, Bytes),
    /// How many are in a room, and perhaps the page of its members after a place.
    Who(Bytes, Option<String>),
}

/// What a member has beside its messages.
#[derive(PartialEq, Eq, Default, Debug)]
pub struct Options {
    state: Bytes,
    has_presence: bool,
}

impl Options {
    /// A subscription with these options.
    pub fn of(&self, selector: &Selector) -> RoomSubscription {
        let subscription = RoomSubscription::from(selector.clone()).state(self.state.clone());
        if self.has_presence { subscription.presence() } else { subscription }
    }
}

/// Reads a message: what is asked for, and the `id` that comes back with the answer.
pub fn read(text: &str) -> (Option<Value>, Result<Wanted, String>) {
    match serde_json::from_str(text) {
        Err(error) => {
            (id_of(text), Err(format!("a message is not a valid request: {error}; see docs/http.md")))
        }
        Ok(Sent::Join(sent)) => {
            (sent.id.clone(), sent.read().map(|(selectors, options)| Wanted::Join(selectors, options)))
        }
        Ok(Sent::Leave(sent)) => {
            (sent.id.clone(), sent.read().map(|(selectors, _)| Wanted::Leave(selectors)))
        }
        Ok(Sent::Publish(sent)) => (sent.id.clone(), sent.read(Wanted::Publish)),
        Ok(Sent::Request(sent)) => (sent.id.clone(), sent.read(Wanted::Request)),
        Ok(Sent::Who(Question { room, list, after, id, escaped })) => {
            (id, name(room, escaped).map(|room| Wanted::Who(room, after.or(list.then(String::new)))))
        }
    }
}

impl Subscriptions {
    fn read(self) -> Result<(Vec<Selector>, Options), String> {
        if self.rooms.is_none() && self.prefixes.is_none() {
            return Err("the request names no subscription: give `rooms` or `prefixes`".to_owned());
        }
        let options = Options { state: bytes(self.state, self.escaped)?, has_presence: self.presence };
        let rooms = self.rooms.into_iter().flatten().map(|room| (room, false));
        let selector = |(name, is_prefix)| {
            let selector = Selector {
                name: bytes(name, self.escaped)?,
                is_prefix,
                group: self.group.as_deref().map(Into::into),
            };
            check_subscription(&selector, &options.state, options.has_presence)
                .map_err(|bad| bad.to_string())?;
            Ok(selector)
        };
        let names = rooms.chain(self.prefixes.into_iter().flatten().map(|prefix| (prefix, true)));
        Ok((names.map(selector).collect::<Result<_, String>>()?, options))
    }
}

impl Message {
    fn read(self, wanted: fn(Bytes, Bytes) -> Wanted) -> Result<Wanted, String> {
        Ok(wanted(name(self.room, self.escaped)?, bytes(self.text, self.escaped)?))
    }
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
            (
                r#"{"type":"join","rooms":["a","b"]}"#,
                None,
                Wanted::Join(["a", "b"].map(|room| Selector::room(room.into())).into(), Options::default()),
            ),
            (
                r#"{"type":"leave","prefixes":["a/"],"group":"g"}"#,
                None,
                Wanted::Leave(vec![Selector { name: name(b"a/"), is_prefix: true, group: Some("g".into()) }]),
            ),
            (r#"{"type":"leave","rooms":[],"id":"x"}"#, Some(json!("x")), Wanted::Leave(Vec::new())),
            (
                r#"{"id":7,"type":"publish","room":"\\xff","message":"\\x5c","escaped":true}"#,
                Some(json!(7)),
                Wanted::Publish(name(b"\xff"), name(b"\\")),
            ),
            (r#"{"type":"who","room":"ä\\"}"#, None, Wanted::Who("ä\\".into(), None)),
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
            (r#"{"type":"join"}"#, "prefixes"),
            (r#"{"type":"join","prefixes":["a"]}"#, "ends with"),
            (r#"{"type":"join","prefixes":["a/"],"presence":true}"#, "presence"),
            (r#"{"type":"who","room":"a\\","escaped":true}"#, "backslash"),
        ] {
            let error = read(text).1.unwrap_err();
            assert!(error.contains(hint), "{text}: {error}");
        }
        assert_eq!(read(r#"{"type":"shout","id":7}"#).0, Some(json!(7)));
    }
}
