//! `ebla log`: append, read, topics, groups, get, set-group, delete-group; what consumes is in `consume.rs`.

use super::{confirm, connect, consume, context, load_log, of_shape, output, written};
use crate::cli::{AppendLog, GetResult, Global, Log, LogGroupName, LogName, ReadLog};
use crate::exit::Failure;
use crate::operations::log::{
    self, Appended, DeleteLogGroup, LogGroups, SetLogGroup, TopicName, message_text, no_group, offset_of,
};
use crate::operations::schema::Typed;
use crate::output::{Output, argument_bytes, optional_bytes};
use bytes::Bytes;
use ebla_client::{Batch, Client, LogMessage, Outcome, WriteOptions};
use ebla_kernel::shape::log::Message;
use futures::StreamExt as _;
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

async fn append(global: &Global, args: AppendLog, out: &mut Output) -> anyhow::Result<ExitCode> {
    let (topic, value) = (args.topic.name(**out), args.content.read(global.hex)?);
    let client = connect(global, args.wait).await?;
    let value =
        if args.json { Typed::cached(&client, &args.table).await?.encode(None, value)? } else { value };
    let message = Message { routing_key: optional_bytes(args.key.as_ref(), global.hex), value };
    let action = message.append(&topic, client.shape(&args.table).await?);
    let action = action.map_err(|error| Failure::usage(error.to_string()))?;
    let options = WriteOptions { ack: args.ack.ack };
    let outcome = client.write(&args.table, Batch::new().op(None, action), options).await?;
    let Outcome::Committed(committed) = &outcome else { return written::report(out, &outcome) };
    let level = committed.level.map(|level| format!(" ({level})")).unwrap_or_default();
    out.one(&Appended::from(committed), || format!("appended at {}{level}", committed.offset(0)))?;
    Ok(ExitCode::SUCCESS)
}

async fn read(global: &Global, args: ReadLog, out: &mut Output) -> anyhow::Result<()> {
    let topic = args.topic.name(**out);
    let client = connect(global, args.wait).await?;
    let after = offset_of(&client, &args.table, args.since).await?;
    let read = ebla_client::ReadLog { after, reverse: args.reverse, limit: args.limit, ..Default::default() };
    print_topic(&client, &args.table, &topic, read, out).await?;
    out.end_stream()
}

/// Prints the messages of a topic as they come.
pub async fn print_topic(
    client: &Client,
    table: &str,
    topic: &Bytes,
    read: ebla_client::ReadLog,
    out: &mut Output,
) -> anyhow::Result<()> {
    let typed = Typed::cached(client, table).await?;
    let mut messages = client.read_log(table, topic.clone(), read);
    while let Some(message) = messages.next().await {
        let message = message?;
        let line = if out.is_table() { out.fit(message_text(out, &message)) } else { String::new() };
        out.stream(&log::Message::typed(out, topic, &message, &typed), || line)?;
    }
    Ok(())
}

async fn topics(global: &Global, args: LogName, out: &mut Output) -> anyhow::Result<()> {
    let topics = connect(global, args.wait).await?.log_topics(&args.table, usize::MAX).await?;
    for topic in topics {
        let line = out.text(&topic);
        out.stream(&TopicName::new(out, &topic), || line)?;
    }
    out.end_stream()
}

async fn groups(global: &Global, args: LogGroups, out: &mut Output) -> anyhow::Result<()> {
    let groups = log::groups(&context(global, args.wait).await?, &args).await?;
    out.list(&["topic", "group", "consumers", "behind", "oldest_unread_s", "dead_letters", "tries"], &groups)
}

async fn get(global: &Global, args: GetResult, out: &mut Output) -> anyhow::Result<()> {
    let topic = args.topic.name(**out);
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
    out.one(&out.cell(&result, &cell), || line)
}

async fn dead_letters(global: &Global, args: LogGroupName, out: &mut Output) -> anyhow::Result<()> {
    let (topic, name) = (args.topic.name(**out), argument_bytes(&args.group, global.hex));
    let client = connect(global, args.wait).await?;
    let groups = client.log_groups(&args.table, Some(topic.clone())).await?;
    if !groups.iter().any(|group| group.group == name) {
        return Err(no_group(out, &name).into());
    }
    let print = |message: LogMessage| {
        let line = out.fit(message_text(out, &message));
        out.stream(&log::Message::new(out, &topic, &message), || line)
    };
    client.visit_dead_letters(&args.table, (&topic, &name), print).await?;
    out.end_stream()
}

async fn change_group(global: &Global, args: SetLogGroup, out: &mut Output) -> anyhow::Result<()> {
    let name = out.text(&out.argument(&args.group));
    if args.to.is_some() || args.since.is_some() {
        confirm(args.yes, &format!("moving the consumer group {name:?}"))?;
    }
    let changed = log::set_group(&context(global, args.wait).await?, &args).await?;
    let (state, behind, tries) = (changed.state, changed.group.behind, changed.group.tries);
    out.one(&changed, || format!("{state} the consumer group {name:?} (behind={behind}, tries={tries})"))
}

async fn delete_group(global: &Global, args: DeleteLogGroup, out: &mut Output) -> anyhow::Result<()> {
    let name = out.text(&out.argument(&args.group));
    confirm(args.yes, &format!("deleting the consumer group {name:?} with its dead letters"))?;
    let deleted = log::delete_group(&context(global, args.wait).await?, &args).await?;
    out.one(&deleted, || format!("deleted the consumer group {name:?}"))
}
