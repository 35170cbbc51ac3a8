//! `ebla log`: append, read, topics, groups, get, set-group, delete-group; what consumes is in `consume.rs`.

use super::{confirm, connect, consume, load_log, of_shape, output, timestamp, written};
use crate::cli::{
    AppendLog, DeleteLogGroup, GetResult, Global, Log, LogGroupName, LogGroups, LogName, MoveTo, ReadLog,
    SetLogGroup, Since, Topic,
};
use crate::exit::Failure;
use crate::output::{Field, Notation, Output, argument_bytes, optional_bytes};
use bytes::Bytes;
use ebla_client::{
    Batch, Client, GroupPosition, GroupSettings, Hlc, LogGroup, LogMessage, Offset, Outcome, WriteOptions,
};
use ebla_kernel::shape::log::Message;
use futures::StreamExt as _;
use serde_json::{Value as Json, json};
use std::process::ExitCode;

/// Runs one of the commands about logs.
pub async fn run(global: &Global, command: Log) -> anyhow::Result<ExitCode> {
    let table = command.table().to_owned();
    run_command(global, command).await.map_err(|error| of_shape(error, "log", &table))
}

async fn run_command(global: &Global, command: Log) -> anyhow::Result<ExitCode> {
    let mut out = output(global);
    match command {
        Log::Append(args) => return append(global, args, &mut out).await,
        Log::Consume(args) => return consume::run(global, args).await,
        Log::Load(args) => load_log::run(global, args).await?,
        Log::Read(args) => read(global, args, &mut out).await?,
        Log::Topics(args) => topics(global, args, &mut out).await?,
        Log::Groups(args) => groups(global, args, &mut out).await?,
        Log::Get(args) => get(global, args, &mut out).await?,
        Log::DeadLetters(args) => dead_letters(global, args, &mut out).await?,
        Log::SetGroup(args) => change_group(global, args, &mut out).await?,
        Log::DeleteGroup(args) => delete_group(global, args, &mut out).await?,
    }
    Ok(ExitCode::SUCCESS)
}

/// The topic that the flags name.
pub fn topic_name(topic: &Topic, global: &Global) -> Bytes {
    optional_bytes(topic.topic.as_ref(), global.hex)
}

/// A message as an object: topic, key, value, lane, offset.
pub fn message_json(notation: &Notation, topic: &[u8], message: &LogMessage) -> Json {
    notation.object(vec![
        ("topic", Field::Bytes(topic)),
        ("key", Field::Bytes(&message.routing_key)),
        ("value", Field::Bytes(&message.value)),
        ("lane", Field::Other(message.lane.into())),
        ("offset", Field::Other(message.offset.to_string().into())),
    ])
}

/// A message on one line: offset, key, value, with TABs between.
pub fn message_text(notation: &Notation, message: &LogMessage) -> String {
    let (key, value) = (notation.text(&message.routing_key), notation.text(&message.value));
    format!("{}\t{key}\t{value}", message.offset)
}

async fn append(global: &Global, args: AppendLog, out: &mut Output) -> anyhow::Result<ExitCode> {
    let (topic, value) = (topic_name(&args.topic, global), args.content.read(global.hex)?);
    let message = Message { routing_key: optional_bytes(args.key.as_ref(), global.hex), value };
    let client = connect(global, args.wait).await?;
    let action = message.append(&topic, client.shape(&args.table).await?);
    let action = action.map_err(|error| Failure::usage(error.to_string()))?;
    let options = WriteOptions { ack: args.ack.ack };
    let outcome = client.write(&args.table, Batch::new().op(None, action), options).await?;
    let Outcome::Committed(committed) = &outcome else { return written::report(out, &outcome) };
    let level = committed.level.map(|level| format!(" ({level})")).unwrap_or_default();
    out.one(&appended_json(&outcome), || format!("appended at {}{level}", committed.offset(0)))?;
    Ok(ExitCode::SUCCESS)
}

/// The outcome of an append as an object, with the offset of a message that stands.
pub fn appended_json(outcome: &Outcome) -> Json {
    let mut object = written::to_json(outcome);
    if let Outcome::Committed(committed) = outcome {
        object["offset"] = committed.offset(0).to_string().into();
    }
    object
}

async fn read(global: &Global, args: ReadLog, out: &mut Output) -> anyhow::Result<()> {
    let topic = topic_name(&args.topic, global);
    let client = connect(global, args.wait).await?;
    let after = offset_of(&client, &args.table, args.since).await?;
    let read = ebla_client::ReadLog { after, before: None, reverse: args.reverse, limit: args.limit };
    print_topic(&client, &args.table, &topic, read, out).await?;
    out.end_stream()
}

/// The offset behind which a read begins; none for all messages.
pub async fn offset_of(client: &Client, table: &str, since: Option<Since>) -> anyhow::Result<Option<Offset>> {
    Ok(match since {
        None => None,
        Some(Since::Offset(offset)) => Some(offset),
        Some(Since::At(at)) => timestamp(client, table, Some(at)).await?.map(Offset::end_of),
    })
}

/// Prints the messages of a topic as they come.
pub async fn print_topic(
    client: &Client,
    table: &str,
    topic: &Bytes,
    read: ebla_client::ReadLog,
    out: &mut Output,
) -> anyhow::Result<()> {
    let mut messages = client.read_log(table, topic.clone(), read);
    while let Some(message) = messages.next().await {
        let message = message?;
        let line = if out.is_table() { out.fit(message_text(out, &message)) } else { String::new() };
        out.stream(&message_json(out, topic, &message), || line)?;
    }
    Ok(())
}

async fn topics(global: &Global, args: LogName, out: &mut Output) -> anyhow::Result<()> {
    let topics = connect(global, args.wait).await?.log_topics(&args.table).await?;
    for topic in topics {
        let line = out.text(&topic);
        out.stream(&topic_json(out, &topic), || line)?;
    }
    out.end_stream()
}

/// A topic as an object.
pub fn topic_json(notation: &Notation, topic: &[u8]) -> Json {
    notation.object(vec![("topic", Field::Bytes(topic))])
}

/// How far a consumer group is, as an object. `now` is the time of the cluster.
pub fn group_json(notation: &Notation, (group, settings): &(LogGroup, GroupSettings), now: Hlc) -> Json {
    let oldest = group.oldest.map(|oldest| now.ms().saturating_sub(oldest.ms()) / 1_000);
    let others = json!({
        "consumers": group.consumers,
        "behind": group.behind,
        "oldest_unread_s": oldest,
        "dead_letters": group.dead_letters,
        "tries": settings.tries_max,
    });
    notation.bytes_json(&[("topic", &group.topic), ("group", &group.group)], others)
}

async fn groups(global: &Global, args: LogGroups, out: &mut Output) -> anyhow::Result<()> {
    let topic = args.topic.as_ref().map(|topic| argument_bytes(topic, global.hex));
    let client = connect(global, args.wait).await?;
    let groups = client.log_groups_with_settings(&args.table, topic).await?;
    let now = client.now(&args.table).await?;
    let objects: Vec<Json> = groups.iter().map(|group| group_json(out, group, now)).collect();
    out.list(&["topic", "group", "consumers", "behind", "oldest_unread_s", "dead_letters", "tries"], &objects)
}

async fn get(global: &Global, args: GetResult, out: &mut Output) -> anyhow::Result<()> {
    let topic = topic_name(&args.topic, global);
    let (key, result) =
        (optional_bytes(args.key.as_ref(), global.hex), argument_bytes(&args.result, global.hex));
    let client = connect(global, args.wait).await?;
    let Some(cell) = client.log_result(&args.table, &topic, key, &result).await? else {
        let message = format!(
            "consumers wrote no row {:?} beside the messages of this topic and routing key: give --topic and \
             --key as for the messages",
            out.text(&result)
        );
        return Err(Failure::key_not_found(message).into());
    };
    let line = out.value_text(&cell.value);
    out.one(&out.cell_json(&result, &cell), || line)
}

async fn dead_letters(global: &Global, args: LogGroupName, out: &mut Output) -> anyhow::Result<()> {
    let (topic, name) = (topic_name(&args.topic, global), argument_bytes(&args.group, global.hex));
    let client = connect(global, args.wait).await?;
    let groups = client.log_groups(&args.table, Some(topic.clone())).await?;
    if !groups.iter().any(|group| group.group == name) {
        return Err(no_group(out, &name).into());
    }
    let print = |message: LogMessage| {
        let line = out.fit(message_text(out, &message));
        out.stream(&message_json(out, &topic, &message), || line)
    };
    client.visit_dead_letters(&args.table, (&topic, &name), print).await?;
    out.end_stream()
}

async fn change_group(global: &Global, args: SetLogGroup, out: &mut Output) -> anyhow::Result<()> {
    let (topic, group) = (topic_name(&args.topic, global), argument_bytes(&args.group, global.hex));
    let name = out.text(&group);
    if args.to.is_some() || args.since.is_some() {
        confirm(args.yes, &format!("moving the consumer group {name:?}"))?;
    }
    let object = set_group(&connect(global, args.wait).await?, (topic, group), &args, out).await?;
    let state = object["state"].as_str().unwrap_or_default();
    let (behind, tries) = (&object["behind"], &object["tries"]);
    out.one(&object, || format!("{state} the consumer group {name:?} (behind={behind}, tries={tries})"))
}

/// Changes a consumer group, and tells how far it is then.
pub async fn set_group(
    client: &Client,
    (topic, name): (Bytes, Bytes),
    args: &SetLogGroup,
    notation: &Notation,
) -> anyhow::Result<Json> {
    let table = &args.table;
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
    let groups = client.log_groups_with_settings(table, Some(topic)).await?;
    let group =
        groups.iter().find(|(group, _)| group.group == name).ok_or_else(|| no_group(notation, &name))?;
    let mut object = group_json(notation, group, client.now(table).await?);
    object["state"] = if existed { "changed" } else { "created" }.into();
    Ok(object)
}

async fn delete_group(global: &Global, args: DeleteLogGroup, out: &mut Output) -> anyhow::Result<()> {
    let (topic, group) = (topic_name(&args.topic, global), argument_bytes(&args.group, global.hex));
    let shown = out.text(&group);
    confirm(args.yes, &format!("deleting the consumer group {shown:?} with its dead letters"))?;
    let client = connect(global, args.wait).await?;
    if !client.delete_log_group(&args.table, topic.clone(), group.clone()).await? {
        return Err(no_group(out, &group).into());
    }
    let object = deleted_group_json(out, &topic, &group);
    out.one(&object, || format!("deleted the consumer group {shown:?}"))
}

/// The topic has no such consumer group.
pub fn no_group(notation: &Notation, group: &[u8]) -> Failure {
    let group = notation.text(group);
    Failure::key_not_found(format!("the topic has no consumer group {group:?}: see `ebla log groups`"))
}

/// A consumer group that is gone, as an object.
pub fn deleted_group_json(notation: &Notation, topic: &[u8], group: &[u8]) -> Json {
    notation.bytes_json(&[("topic", topic), ("group", group)], json!({ "state": "deleted" }))
}
