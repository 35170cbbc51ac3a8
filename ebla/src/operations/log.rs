//! Logs: messages, topics and consumer groups.

use super::flags::Wait;
use super::route::Body;
use super::rows::{BYTES, Written, ack, idempotency_key, timestamp};
use super::schema::Typed;
use super::{Context, Handler, Parameter, Route};
use crate::exit::Failure;
use crate::output::{Marks, Notation};
use crate::parse;
use bytes::Bytes;
use clap::{ArgGroup, Args};
use ebla_client::{Client, Committed, GroupPosition, Hlc, LogGroup, LogMessage, Offset};
use ebla_kernel::limits::LOG_UNACKED_MAX;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::json;
use std::ffi::OsString;
use std::str::FromStr;

/// An offset, or a duration ago.
const SINCE_PATTERN: &str = "^(-[1-9][0-9]{0,3}[smhd]|[0-9a-f]{20})$";

/// The routes of this file.
pub fn routes() -> Vec<Route> {
    let topic = || Parameter::query("topic", "Name of the topic; default: the unnamed topic.");
    vec![
        Route::lines("GET /v1/tables/{table}/messages", "messages", Handler::Messages)
            .about("logs", "Read the messages of a topic, as `ebla log read`")
            .takes([
                topic(),
                Parameter::query("since", "Only messages after this offset or time.").pattern(SINCE_PATTERN),
                Parameter::query("before", "Only messages before this offset.").pattern("^[0-9a-f]{20}$"),
                Parameter::limit("Maximum number of messages, plus any that share the last one's offset."),
                Parameter::switch("reverse", "Read from the newest message to the oldest."),
            ]),
        Route::json("POST /v1/tables/{table}:append", "appendMessage", Handler::AppendMessage)
            .about("logs", "Append a message to a topic, as `ebla log append`")
            .takes([
                topic(),
                Parameter::query("key", "Routing key; messages with the same key stay in order."),
                ack(),
                idempotency_key(),
            ])
            .body(Body::bytes(BYTES, "The message, up to 8 MiB including its routing key."))
            .errors(&[409]),
        Route::json("GET /v1/tables/{table}/topics", "topics", Handler::Topics)
            .about("logs", "List the topics that have messages, as `ebla log topics`")
            .takes([Parameter::limit("Maximum number of topics.")]),
        Route::http("GET /v1/tables/{table}/consume", "consume", Handler::Consume)
            .about("logs", "Consume a topic in a consumer group, as `ebla log consume`")
            .takes([
                topic(),
                Parameter::query("group", "Name of the consumer group.").required(),
                Parameter::query(
                    "redeliver_after",
                    "Redeliver a lane after this time without an acknowledgement.",
                ),
                Parameter::query("messages_max", "Maximum number of unacknowledged messages.")
                    .range(1, LOG_UNACKED_MAX as u64),
            ])
            .responds(101, "A WebSocket.", &[]),
        Route::call("GET /v1/tables/{table}/groups", "groups", groups)
            .about("logs", "List consumer groups and their progress, as `ebla log groups`"),
        Route::call("POST /v1/tables/{table}/groups/{group}:set", "setGroup", set_group)
            .about(
                "operations",
                "Seek a consumer group or set its delivery attempts, as `ebla log set-group`",
            )
            // As for a deletion. The body may have it instead.
            .takes([topic()])
            .body_with(json!({ "minProperties": 1, "not": { "required": ["to", "since"] } }))
            .field("to", json!({ "pattern": "^(start|end|-[1-9][0-9]{0,3}[smhd]|[0-9a-f]{20})$" }))
            .field("since", json!({ "pattern": SINCE_PATTERN }))
            .range("tries", 1, 255),
        Route::call("DELETE /v1/tables/{table}/groups/{group}", "deleteGroup", delete_group)
            .about("operations", "Delete a consumer group and its dead letters, as `ebla log delete-group`"),
    ]
}

/// Which topic.
#[derive(Args, Debug)]
pub struct Topic {
    /// Name of the topic; default: the unnamed topic
    #[arg(long, allow_hyphen_values = true, value_name = "TOPIC")]
    pub topic: Option<OsString>,
}

impl Topic {
    /// The name as bytes; empty for the unnamed topic.
    pub fn name(&self, notation: Notation) -> Bytes {
        self.topic.as_ref().map(|topic| notation.argument(topic)).unwrap_or_default()
    }
}

/// Where a read begins.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Since {
    /// Behind a message.
    Offset(Offset),
    /// After a time.
    At(parse::At),
}

impl FromStr for Since {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match Offset::parse(text) {
            Some(offset) => Ok(Self::Offset(offset)),
            None => parse::time(text)
                .map(Self::At)
                .map_err(|error| format!("{error}, or the offset of a message")),
        }
    }
}

/// The offset behind which a read begins; none for all messages.
pub async fn offset_of(client: &Client, table: &str, since: Option<Since>) -> anyhow::Result<Option<Offset>> {
    Ok(match since {
        None => None,
        Some(Since::Offset(offset)) => Some(offset),
        Some(Since::At(at)) => timestamp(client, table, Some(at)).await?.map(Offset::end_of),
    })
}

/// A message of a log.
#[derive(Serialize, JsonSchema)]
pub struct Message {
    topic: String,
    /// The routing key.
    key: String,
    value: String,
    /// The columns of a message of a log with a schema, except those that are NULL.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<serde_json::Map<String, serde_json::Value>>", extend("x-user-defined" = true))]
    row: Option<Box<serde_json::value::RawValue>>,
    lane: u16,
    offset: String,
    #[serde(flatten)]
    marks: Marks,
}

impl Message {
    /// Converts a message of a topic.
    pub fn new(notation: &Notation, topic: &[u8], message: &LogMessage) -> Self {
        let ([topic, key, value], marks) =
            notation.texts([("topic", topic), ("key", &message.routing_key), ("value", &message.value)]);
        Self { topic, key, value, row: None, lane: message.lane, offset: message.offset.to_string(), marks }
    }

    /// The same with the field `row`, if the log has a schema.
    pub fn typed(notation: &Notation, topic: &[u8], message: &LogMessage, typed: &Typed) -> Self {
        Self { row: typed.json(None, &message.value), ..Self::new(notation, topic, message) }
    }
}

/// A message on one line: offset, key, value, with TABs between.
pub fn message_text(notation: &Notation, message: &LogMessage) -> String {
    let (key, value) = (notation.text(&message.routing_key), notation.text(&message.value));
    format!("{}\t{key}\t{value}", message.offset)
}

/// A committed append.
#[derive(Serialize, JsonSchema)]
pub struct Appended {
    #[serde(flatten)]
    written: Written,
    /// The offset of the message.
    offset: String,
}

impl From<&Committed> for Appended {
    fn from(committed: &Committed) -> Self {
        Self { written: committed.into(), offset: committed.offset(0).to_string() }
    }
}

/// A topic that has messages.
#[derive(Serialize, JsonSchema)]
pub struct TopicName {
    topic: String,
    #[serde(flatten)]
    marks: Marks,
}

impl TopicName {
    /// Converts a name.
    pub fn new(notation: &Notation, topic: &[u8]) -> Self {
        let ([topic], marks) = notation.texts([("topic", topic)]);
        Self { topic, marks }
    }
}

#[derive(Args, Debug)]
pub struct LogGroups {
    /// Name of the table
    pub table: String,
    /// Only groups of this topic
    #[arg(long, allow_hyphen_values = true, value_name = "TOPIC")]
    pub topic: Option<OsString>,
    #[command(flatten)]
    pub wait: Wait,
}

/// `ebla log groups`.
pub async fn groups(context: &Context, args: &LogGroups) -> anyhow::Result<Vec<Group>> {
    let topic = args.topic.as_ref().map(|topic| context.notation.argument(topic));
    let groups = context.client.log_groups(&args.table, topic).await?;
    let now = context.client.now(&args.table).await?;
    Ok(groups.iter().map(|group| Group::new(context.notation, group, now)).collect())
}

#[derive(Serialize, JsonSchema)]
struct GroupName {
    topic: String,
    group: String,
    #[serde(flatten)]
    marks: Marks,
}

impl GroupName {
    fn new(notation: Notation, topic: &[u8], group: &[u8]) -> Self {
        let ([topic, group], marks) = notation.texts([("topic", topic), ("group", group)]);
        Self { topic, group, marks }
    }
}

/// A consumer group, with its progress.
#[derive(Serialize, JsonSchema)]
pub struct Group {
    #[serde(flatten)]
    name: GroupName,
    consumers: u64,
    /// Unacknowledged messages; each tablet counts up to 100,000.
    pub behind: u64,
    /// The age of the oldest of them.
    oldest_unread_s: Option<u64>,
    dead_letters: u64,
    /// Delivery attempts before a message becomes a dead letter.
    pub tries: u8,
}

impl Group {
    /// `now` is the time of the cluster.
    fn new(notation: Notation, group: &LogGroup, now: Hlc) -> Self {
        Self {
            name: GroupName::new(notation, &group.topic, &group.group),
            consumers: group.consumers,
            behind: group.behind,
            oldest_unread_s: group.oldest.map(|oldest| now.ms().saturating_sub(oldest.ms()) / 1_000),
            dead_letters: group.dead_letters,
            tries: group.tries_max,
        }
    }
}

#[derive(Args, Debug)]
#[command(group(ArgGroup::new("change").required(true).multiple(true).args(["to", "since", "tries"])))]
pub struct SetLogGroup {
    /// Name of the table
    pub table: String,
    #[command(flatten)]
    pub topic: Topic,
    /// Name of the consumer group; it is created if it does not exist
    #[arg(long, allow_hyphen_values = true, value_name = "GROUP")]
    pub group: OsString,
    /// Seek to the start, the end, the message at this offset, or the first message after this time: an RFC
    /// 3339 time, or a duration ago such as -2h
    #[arg(long, allow_hyphen_values = true, value_name = "start|end|TIME|OFFSET")]
    pub to: Option<MoveTo>,
    /// Seek to the first message after this offset or time, like `ebla log read --since`
    #[arg(long, allow_hyphen_values = true, value_name = "TIME|OFFSET", conflicts_with = "to")]
    pub since: Option<Since>,
    /// Delivery attempts before a message becomes a dead letter, 1 to 255; a new group has 5
    #[arg(long, value_name = "N", value_parser = parse::number(1, u8::MAX))]
    pub tries: Option<u8>,
    /// Do not ask for confirmation before seeking
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub wait: Wait,
}

/// Where a consumer group is moved.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MoveTo {
    /// To the oldest message.
    Start,
    /// Behind the newest message.
    End,
    /// To a message.
    Offset(Offset),
    /// To the first message after a time.
    At(parse::At),
}

impl FromStr for MoveTo {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match (text, text.parse()) {
            ("start", _) => Ok(Self::Start),
            ("end", _) => Ok(Self::End),
            (_, Ok(Since::Offset(offset))) => Ok(Self::Offset(offset)),
            (_, Ok(Since::At(at))) => Ok(Self::At(at)),
            (_, Err(error)) => Err(format!("{error}, or start or end")),
        }
    }
}

/// `ebla log set-group`.
pub async fn set_group(context: &Context, args: &SetLogGroup) -> anyhow::Result<ChangedGroup> {
    let (client, notation, table) = (&context.client, context.notation, &args.table);
    let (topic, name) = (args.topic.name(notation), notation.argument(&args.group));
    let position = match args.to {
        Some(MoveTo::Start) => Some(GroupPosition::Start),
        Some(MoveTo::End) => Some(GroupPosition::End),
        Some(MoveTo::Offset(offset)) => Some(GroupPosition::At(offset)),
        Some(MoveTo::At(at)) => timestamp(client, table, Some(at)).await?.map(GroupPosition::Since),
        None => offset_of(client, table, args.since).await?.map(GroupPosition::After),
    };
    let mut existed = true;
    // The tries come first: the cluster may refuse them, and then nothing has changed.
    if let Some(tries) = args.tries {
        existed &= client.set_log_group_tries(table, topic.clone(), name.clone(), tries).await?;
    }
    if let Some(position) = position {
        existed &= client.move_log_group(table, topic.clone(), name.clone(), position).await?;
    }
    let groups = client.log_groups(table, Some(topic)).await?;
    let group = groups.iter().find(|group| group.group == name).ok_or_else(|| no_group(&notation, &name))?;
    let group = Group::new(notation, group, client.now(table).await?);
    Ok(ChangedGroup { group, state: if existed { "changed" } else { "created" } })
}

/// A consumer group after a change.
#[derive(Serialize, JsonSchema)]
pub struct ChangedGroup {
    #[serde(flatten)]
    pub group: Group,
    /// `created` or `changed`.
    pub state: &'static str,
}

#[derive(Args, Debug)]
pub struct DeleteLogGroup {
    /// Name of the table
    pub table: String,
    #[command(flatten)]
    pub topic: Topic,
    /// Name of the consumer group
    #[arg(long, allow_hyphen_values = true, value_name = "GROUP")]
    pub group: OsString,
    /// Do not ask for confirmation
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub wait: Wait,
}

/// `ebla log delete-group`.
pub async fn delete_group(context: &Context, args: &DeleteLogGroup) -> anyhow::Result<DeletedGroup> {
    let (topic, group) = (args.topic.name(context.notation), context.notation.argument(&args.group));
    if !context.client.delete_log_group(&args.table, topic.clone(), group.clone()).await? {
        return Err(no_group(&context.notation, &group).into());
    }
    Ok(DeletedGroup { name: GroupName::new(context.notation, &topic, &group), state: "deleted" })
}

/// A consumer group that was deleted.
#[derive(Serialize, JsonSchema)]
pub struct DeletedGroup {
    #[serde(flatten)]
    name: GroupName,
    /// `deleted`.
    state: &'static str,
}

/// The topic has no such consumer group.
pub fn no_group(notation: &Notation, group: &[u8]) -> Failure {
    let group = notation.text(group);
    Failure::key_not_found(format!("the topic has no consumer group {group:?}: see `ebla log groups`"))
}
