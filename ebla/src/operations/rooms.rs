//! Rooms: the routes, and the objects that they share with the WebSocket and with `ebla room`.

use super::route::Body;
use super::{Handler, Parameter, Route};
use crate::output::{Marks, Notation};
use ebla_client::{MemberPage, Published, RoomMember, RoomMessage, Who};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value as Json, json};

/// The routes of this file.
pub fn routes() -> Vec<Route> {
    let message = || Body::bytes("application/octet-stream", "The message, up to 1 MiB.");
    vec![
        Route::http("GET /v1/rooms", "rooms", Handler::Rooms)
            .about("events", "Publish and subscribe to rooms, as `ebla room`")
            .responds(101, "A WebSocket.", &[]),
        Route::json("POST /v1/rooms/{room}:publish", "publishMessage", Handler::PublishMessage)
            .about("events", "Send a message to the subscribers of a room, as `ebla room publish`")
            .body(message()),
        Route::json("POST /v1/rooms/{room}:request", "requestReply", Handler::RequestReply)
            .about("events", "Send a request to a room and return the first reply, as `ebla room request`")
            .body(message())
            .errors(&[409]),
        Route::json("GET /v1/rooms/{room}", "roomMembers", Handler::RoomMembers)
            .about("events", "Count the subscribers of a room and list its members, as `ebla room who`")
            .takes([
                Parameter::switch("list", "List up to 1,000 members."),
                Parameter::query("after", "`next` of the previous page."),
            ]),
    ]
}

/// A published message.
#[derive(Serialize, JsonSchema)]
pub struct PublishedMessage {
    /// The number of subscriptions that it has reached.
    delivered: u64,
    /// Its number in the room; 0 if the room has no subscribers.
    seq: u64,
}

impl From<Published> for PublishedMessage {
    fn from(Published { delivered, seq }: Published) -> Self {
        Self { delivered, seq }
    }
}

/// The first reply to a request.
#[derive(Serialize, JsonSchema)]
pub struct Reply {
    message: String,
    /// The name of the replier's token, or the `sub` of its JWT.
    #[serde(skip_serializing_if = "Option::is_none")]
    from: Option<String>,
    #[serde(flatten)]
    marks: Marks,
}

impl Reply {
    pub fn new(out: &Notation, reply: &RoomMessage) -> Self {
        let ([message], marks) = out.texts([("message", &reply.message)]);
        Self { message, from: sender(&reply.from), marks }
    }
}

/// The subscribers of a room.
#[derive(Serialize, JsonSchema)]
pub struct Subscribers {
    room: String,
    #[serde(flatten)]
    marks: Marks,
    /// The members of the room and of its groups. Subscribers of a prefix do not count.
    subscribers: u64,
    /// The ids of their tablet servers.
    servers: Vec<u64>,
    /// Present if a server did not answer. It may have more subscribers.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    partial: bool,
    /// Present if the members are listed.
    #[serde(skip_serializing_if = "Option::is_none")]
    members: Option<Vec<Member>>,
    /// Present if more members may follow.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
}

impl Subscribers {
    pub fn counted(out: &Notation, room: &[u8], who: Who) -> Self {
        let ([room], marks) = out.texts([("room", room)]);
        let Who { subscribers, server_ids, partial } = who;
        Self { room, marks, subscribers, servers: server_ids, partial, members: None, next: None }
    }

    pub fn listed(out: &Notation, room: &[u8], page: MemberPage) -> Self {
        let members = Some(page.members.iter().map(|member| Member::new(out, member)).collect());
        Self { members, next: page.next, ..Self::counted(out, room, page.who) }
    }
}

/// A subscriber of one room, without a group.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "RoomMember")]
pub struct Member {
    /// Its id. A subscriber that connects again has another one.
    member: String,
    /// The name of its token, or the `sub` of its JWT.
    #[serde(skip_serializing_if = "Option::is_none")]
    from: Option<String>,
    /// What it says of itself.
    state: String,
    #[serde(flatten)]
    marks: Marks,
}

impl Member {
    pub fn new(out: &Notation, member: &RoomMember) -> Self {
        let ([state], marks) = out.texts([("state", &member.state)]);
        Self { member: member.id.clone(), from: sender(&member.from), state, marks }
    }
}

fn sender(from: &str) -> Option<String> {
    (!from.is_empty()).then(|| from.to_owned())
}

/// A message as an object.
pub fn message_json(out: &Notation, message: &RoomMessage) -> Json {
    let mut object = out
        .bytes_json(&[("room", &message.room), ("message", &message.message)], json!({ "seq": message.seq }));
    if !message.from.is_empty() {
        object["from"] = message.from.as_str().into();
    }
    if let Some(room) = &message.reply_to {
        object["reply_to"] = out.text(room).into();
    }
    object
}

/// An event of presence as an object. `event` is `joined` or `left`.
pub fn presence_json(out: &Notation, event: &str, member: &RoomMember) -> Json {
    let others = json!({ "event": event, "member": member.id });
    let mut object = out.bytes_json(&[("room", &member.room), ("state", &member.state)], others);
    if !member.from.is_empty() {
        object["from"] = member.from.as_str().into();
    }
    object
}

/// The names in a report of a gap, each with its field.
pub fn missed_names<T>(rooms: Vec<T>, prefixes: Vec<T>) -> impl Iterator<Item = (&'static str, T)> {
    rooms.into_iter().map(|room| ("room", room)).chain(prefixes.into_iter().map(|prefix| ("prefix", prefix)))
}
