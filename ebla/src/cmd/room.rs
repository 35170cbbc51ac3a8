//! `ebla room`: subscribe, publish, request, who, list.

use super::{connect, note, output};
use crate::cli::{Global, ListRooms, PublishRoom, Room, RoomMembers, SubscribeRooms};
use crate::operations::rooms::{Member, Reply, Subscribers, message_json, missed_names, presence_json};
use crate::output::{Output, argument_bytes, counted, on_one_line, optional_bytes};
use ebla_client::{Reason, RoomMember, RoomSubscription, RoomUpdate, Scan, Value, v1};
use ebla_kernel::ids::{Incarnation, Ordinal};
use ebla_kernel::room::row::RoomRow;
use ebla_kernel::room::{ROOMS_TABLE, ServerRuns};
use futures::StreamExt as _;
use serde_json::{Value as Json, json};
use std::collections::{BTreeMap, BTreeSet};
use std::process::ExitCode;

/// Runs one of the commands about rooms.
pub async fn run(global: &Global, command: Room) -> anyhow::Result<ExitCode> {
    let mut out = output(global);
    match command {
        Room::Subscribe(args) => subscribe(global, args, &mut out).await?,
        Room::Publish(args) => publish(global, args, &mut out).await?,
        Room::Request(args) => request(global, args, &mut out).await?,
        Room::Who(args) => who(global, args, &mut out).await?,
        Room::List(args) => list(global, args, &mut out).await?,
    }
    Ok(ExitCode::SUCCESS)
}

async fn subscribe(global: &Global, args: SubscribeRooms, out: &mut Output) -> anyhow::Result<()> {
    let names = |names: &[_]| {
        BTreeSet::from_iter(names.iter().map(|name: &std::ffi::OsString| argument_bytes(name, global.hex)))
    };
    let (rooms, prefixes) = (names(&args.rooms), names(&args.prefix));
    let counts = [(rooms.len(), "room", "rooms"), (prefixes.len(), "prefix", "prefixes")];
    let counts =
        counts.into_iter().filter(|it| it.0 > 0).map(|(count, one, many)| counted(count as u64, one, many));
    let with_options = |mut subscription: RoomSubscription| {
        if let Some(group) = &args.group {
            subscription = subscription.group(group);
        }
        subscription = subscription.state(optional_bytes(args.state.as_ref(), global.hex));
        if args.presence { subscription.presence() } else { subscription }
    };
    let subscriptions = rooms
        .into_iter()
        .map(RoomSubscription::room)
        .chain(prefixes.into_iter().map(RoomSubscription::prefix));
    let mut subscriber = connect(global, args.wait).await?.subscriber().await?;
    subscriber.subscribe(Vec::from_iter(subscriptions.map(with_options))).await?;
    note(&format!(
        "subscribed to {} at {}",
        Vec::from_iter(counts).join(" and "),
        subscriber.address().unwrap_or("no server")
    ));
    let mut printed = 0;
    while args.limit.is_none_or(|limit| printed < limit) {
        match subscriber.next_update().await {
            Ok(update) => {
                printed += u64::from(matches!(update, RoomUpdate::Message(_)));
                print(out, update)?;
            }
            Err(error) if error.reason() == Reason::SubscriberTooSlow => note(&format!("warning: {error}")),
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

fn print(out: &mut Output, update: RoomUpdate) -> anyhow::Result<()> {
    match update {
        RoomUpdate::Message(message) => {
            let mut line = format!("{}\t{}", out.text(&message.room), out.text(&message.message));
            if let Some(room) = &message.reply_to {
                line = format!("{line}\treply to {}", out.text(room));
            }
            out.one(&message_json(out, &message), || line)
        }
        RoomUpdate::Joined(member) => print_presence(out, "joined", &member),
        RoomUpdate::Left(member) => print_presence(out, "left", &member),
        RoomUpdate::Missed { rooms, prefixes, .. } => {
            missed_names(rooms, prefixes).try_for_each(|(field, name)| {
                note(&format!("messages may be missing in the {field} {}", on_one_line(&name)));
                out.one_of_programs(&typed("missed", out.bytes_json(&[(field, &name)], Json::Null)))
            })
        }
        _ => Ok(()),
    }
}

fn print_presence(out: &mut Output, event: &str, member: &RoomMember) -> anyhow::Result<()> {
    let line = || format!("{}\t{event}\t{}", on_one_line(&member.room), member_line(member));
    out.one(&typed("presence", presence_json(out, event, member)), line)
}

fn member_line(member: &RoomMember) -> String {
    format!("{}\t{}\t{}", member.id, on_one_line(member.from.as_bytes()), on_one_line(&member.state))
}

/// An object that is no message says what it is.
fn typed(kind: &str, mut object: Json) -> Json {
    object.as_object_mut().expect("it is an object").shift_insert(0, "type".to_owned(), kind.into());
    object
}

async fn request(global: &Global, args: PublishRoom, out: &mut Output) -> anyhow::Result<()> {
    let (room, message) = (argument_bytes(&args.room, global.hex), args.content.read(global.hex)?);
    let reply = connect(global, args.wait).await?.request(room, message).await?;
    let line = out.text(&reply.message);
    out.one(&Reply::new(out, &reply), || line)
}

async fn publish(global: &Global, args: PublishRoom, out: &mut Output) -> anyhow::Result<()> {
    let (room, message) = (argument_bytes(&args.room, global.hex), args.content.read(global.hex)?);
    let published = connect(global, args.wait).await?.publish(room, message).await?;
    out.one(&json!({ "delivered": published.delivered }), || {
        format!("delivered to {}", counted(published.delivered, "subscriber", "subscribers"))
    })
}

async fn who(global: &Global, args: RoomMembers, out: &mut Output) -> anyhow::Result<()> {
    let room = argument_bytes(&args.room, global.hex);
    let client = connect(global, args.wait).await?;
    if args.list {
        for member in client.members(room).await? {
            out.stream(&Member::new(out, &member), || member_line(&member))?;
        }
        return out.end_stream();
    }
    let who = client.who(room.clone()).await?;
    let some = if who.partial { " at least: a server did not answer" } else { "" };
    let subscribers = counted(who.subscribers, "subscriber", "subscribers");
    let servers = counted(who.server_ids.len() as u64, "server", "servers");
    out.one(&Subscribers::counted(out, &room, who), || format!("{subscribers} at {servers}{some}"))
}

async fn list(global: &Global, args: ListRooms, out: &mut Output) -> anyhow::Result<()> {
    let prefix = optional_bytes(args.prefix.as_ref(), global.hex);
    let client = connect(global, args.wait).await?;
    let servers = client.admin().list_servers().await?.into_iter().filter_map(|summary| summary.server);
    let servers: BTreeMap<Ordinal, v1::Server> =
        servers.map(|server| (Ordinal(server.ordinal), server)).collect();
    let run = |(ordinal, server): (&Ordinal, &v1::Server)| (*ordinal, Incarnation(server.incarnation));
    let runs = ServerRuns { runs: servers.iter().map(run).collect() };
    client.route(ROOMS_TABLE, &prefix).await?;
    let mut rows = client.scan(ROOMS_TABLE, Scan { prefix, ..Scan::default() })?;
    while let Some(row) = rows.next().await {
        let row = row?;
        let Value::Bytes(value) = &row.value else { continue };
        let room = RoomRow::decode(value)?;
        let present = room.present(&runs).filter_map(|(ordinal, _)| servers.get(&ordinal));
        let ids: Vec<u64> = present.map(|server| server.id).collect();
        if !ids.is_empty() {
            let object = out.bytes_json(&[("room", &row.key)], json!({ "servers": ids }));
            let line = format!("{}\t{}", out.text(&row.key), counted(ids.len() as u64, "server", "servers"));
            out.stream(&object, || line)?;
        }
    }
    out.end_stream()
}
