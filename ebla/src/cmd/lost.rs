//! `ebla lost`: what failovers took from the logs of deposed leaders.

use super::{confirm, connect, note, output};
use crate::cli::{DiscardLost, Global, ListLost, Lost, LostRecord, ReplayLost};
use crate::exit::Failure;
use crate::feed::{Feed, News};
use crate::operations::log::{Message, message_text};
use crate::operations::points::{Point, point_text};
use crate::operations::server::resolve;
use crate::output::{Field, Output, counted};
use crate::parse::ServerName;
use ebla_client::{
    Client, Hlc, LostPage, LostPlace, LostQuery, Reason, Replayed, Value, Watch, WatchChange, v1,
};
use ebla_kernel::definition::STALE_ENTRIES;
use ebla_proto::convert::{time_text, token};
use ebla_proto::shape::shape;
use futures::TryStreamExt as _;
use serde_json::{Value as Json, json};
use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::process::ExitCode;

/// Lists the records of all servers, or does something with one.
pub async fn run(global: &Global, command: Lost) -> anyhow::Result<ExitCode> {
    match command {
        Lost::List(args) => list(global, args).await?,
        Lost::Show(args) => show(global, args).await?,
        Lost::Replay(args) => replay(global, args).await?,
        Lost::Discard(args) => discard(global, args).await?,
    }
    Ok(ExitCode::SUCCESS)
}

/// Records of servers that answer; a row for each leader that has not come back and may yet
/// have something to record.
async fn list(global: &Global, args: ListLost) -> anyhow::Result<()> {
    let client = connect(global, args.wait).await?;
    let table = args.table.unwrap_or_default();
    let limit = args.limit.map_or(usize::MAX, |limit| limit as usize);
    let LostPage { lost, followed } =
        client.list_lost(LostQuery { table: &table, after: args.after.unwrap_or_default(), limit }).await?;
    // What no server has recorded stands at the end.
    let listed = match followed {
        Some(_) => v1::ListTabletsResponse::default(),
        None => unrecorded(&client, &table).await?,
    };
    let names: BTreeMap<u32, String> =
        client.admin().list_tables(Default::default()).await?.into_iter().filter_map(name_of).collect();
    for (server, error) in &lost.unreachable {
        note(&format!(
            "server {} at {} did not answer ({error}): its records are missing here",
            server.id, server.address
        ));
    }
    let mut objects: Vec<Json> = lost.records.iter().map(|record| record_json(record, &names)).collect();
    objects.extend(listed.awaited.iter().map(awaited_json));
    objects.extend(listed.tablets.iter().filter_map(emptied_json));
    objects.extend(listed.tablets.iter().filter_map(unclean_json));
    let mut columns =
        vec!["id", "server", "table", "tablet", "state", "first", "last", "writes", "rows", "time"];
    columns.extend(lost.records.iter().any(|record| record.transaction.is_some()).then_some("token"));
    output(global).list(&columns, &objects)?;
    if let Some(LostPlace { server_id, id }) = followed {
        note(&format!("more records follow: `--after {server_id}/{id}` lists them"));
    }
    Ok(())
}

/// Tablets with losses that stand in no ledger, and servers that are still missing.
async fn unrecorded(client: &Client, table: &str) -> anyhow::Result<v1::ListTabletsResponse> {
    match client.admin().list_tablets(table).await {
        Err(error) if error.reason() == Reason::PermissionDenied => {
            note("servers whose records are still missing are not listed: that needs the right `operate`");
            Ok(v1::ListTabletsResponse::default())
        }
        listed => Ok(listed?),
    }
}

fn name_of(summary: v1::TableSummary) -> Option<(u32, String)> {
    summary.table.map(|table| (table.id, table.name))
}

fn record_json(record: &v1::LostRecord, names: &BTreeMap<u32, String>) -> Json {
    let mut object = json!({
        "id": record.id,
        "server": record.server_id,
        // A table that is dropped has no name any more.
        "table": names.get(&record.table_id),
        "tablet": record.tablet_id,
        "replica": record.replica_id,
        "state": "dropped",
        "first": format!("{}:{}", record.first_epoch, record.first_seq),
        "last": format!("{}:{}", record.last_epoch, record.last_seq),
        "writes": record.writes,
        "rows": record.rows,
        "time": time_text(record.time_ms),
    });
    if let Some(token) = token_text(record.transaction.as_ref()) {
        let position = Json::from(format!("{}:?", record.first_epoch));
        (object["first"], object["last"]) = (position.clone(), position);
        (object["state"], object["token"]) = ("part of a transaction".into(), token.into());
    }
    object
}

fn token_text(wire: Option<&v1::Token>) -> Option<String> {
    Some(token(wire).ok()??.to_string())
}

/// A server that led a tablet and is offline: what it alone had is not known.
fn awaited_json(awaited: &v1::AwaitedServer) -> Json {
    json!({
        "id": null,
        "server": awaited.server_id,
        "table": awaited.table,
        "tablet": awaited.tablet_id,
        "replica": (awaited.replica_id > 0).then_some(awaited.replica_id),
        "state": "awaiting server",
        "first": format!("{}:?", awaited.epoch),
        "last": null,
        "writes": null,
        "rows": null,
        "time": null,
    })
}

/// A tablet of a table in memory that lost every copy, and with them its rows.
fn emptied_json(summary: &v1::TabletSummary) -> Option<Json> {
    let tablet = summary.tablet.as_ref()?;
    Some(unrecorded_json(summary, tablet, "all copies lost", tablet.emptied?.time_ms))
}

/// A tablet that continues without copies that it needed, as an operator decided. The writes that only
/// those copies had are lost, unless their servers come back.
fn unclean_json(summary: &v1::TabletSummary) -> Option<Json> {
    let tablet = summary.tablet.as_ref()?;
    Some(unrecorded_json(summary, tablet, "copies left out", tablet.unclean.as_ref()?.time_ms))
}

/// A loss that is in no server's ledger: which writes it took is unknown.
fn unrecorded_json(summary: &v1::TabletSummary, tablet: &v1::Tablet, state: &str, time_ms: u64) -> Json {
    json!({
        "id": null,
        "server": null,
        "table": summary.table,
        "tablet": tablet.id,
        "replica": null,
        "state": state,
        "first": null,
        "last": null,
        "writes": null,
        "rows": null,
        "time": time_text(time_ms),
    })
}

/// The server of a record, and its id there. People may name a record by its id alone if that is clear.
async fn find(client: &Client, record: &LostRecord) -> anyhow::Result<(v1::Server, u64)> {
    let id = match (record.id, &record.server) {
        (Some(id), server) => return Ok((resolve(client, server).await?, id)),
        (None, ServerName::Id(id)) => *id,
        (None, ServerName::Address(_)) => return Err(incomplete().into()),
    };
    let lost = client.list_lost("").await?.lost;
    let holders: Vec<u64> =
        lost.records.iter().filter(|record| record.id == id).map(|record| record.server_id).collect();
    match holders[..] {
        [server] if lost.unreachable.is_empty() => Ok((resolve(client, &ServerName::Id(server)).await?, id)),
        [] if lost.unreachable.is_empty() => {
            let hint = format!("no server has a record {id}: `ebla lost list` shows all records");
            Err(ebla_client::Error::new(Reason::RecordNotFound, hint).into())
        }
        // Servers that do not answer may have one, too.
        _ => Err(incomplete().into()),
    }
}

fn incomplete() -> Failure {
    Failure::usage("give the server and the id of the record, such as `3 17`: `ebla lost list` shows them")
}

/// The rows in log order; messages and points as people wrote them.
async fn show(global: &Global, args: LostRecord) -> anyhow::Result<()> {
    let client = connect(global, args.wait).await?;
    let (server, id) = find(&client, &args).await?;
    let feed = match client.describe_lost(&server, id).await {
        Ok((_, table)) => Feed::of(shape(&table.spec.unwrap_or_default()), &mut Watch::default())?,
        // What its rows mean is not known any more.
        Err(error) if error.reason() == Reason::TableNotFound => None,
        Err(error) => return Err(error.into()),
    };
    let mut entries = client.show_lost(&server, id).await?;
    let mut out = output(global);
    while let Some(entry) = entries.try_next().await? {
        for row in &entry.rows {
            let news = feed.as_ref().and_then(|feed| feed.news(&written(&entry, row)?));
            show_row(&mut out, &entry, row, news.as_ref())?;
        }
    }
    out.end_stream()
}

/// A row of a log or a series table, as a watch would have told of it.
fn written(entry: &v1::LostEntry, row: &v1::LostRow) -> Option<WatchChange> {
    let Some(v1::lost_row::Change::Value(value)) = &row.change else { return None };
    let value = Value::Bytes(value.clone());
    Some(WatchChange::Set { key: row.key.clone(), value, ts: Hlc(entry.ts) })
}

fn show_row(
    out: &mut Output,
    entry: &v1::LostEntry,
    row: &v1::LostRow,
    news: Option<&News>,
) -> anyhow::Result<()> {
    let objects = news.map(|news| news.objects(out)).unwrap_or_default();
    if objects.is_empty() {
        let (object, line) = (row_json(out, entry, row), row_line(out, entry, row));
        return out.stream(&object, || line);
    }
    let lines = news.map(|news| news.lines(out)).unwrap_or_default();
    for (mut object, line) in objects.into_iter().zip(lines) {
        object["ts"] = entry.ts.to_string().into();
        object["epoch"] = entry.epoch.into();
        object["seq"] = entry.seq.into();
        let line = out.fit(format!("{}:{}\t{line}", entry.epoch, entry.seq));
        out.stream(&object, || line)?;
    }
    Ok(())
}

/// Writes the rows again, and names those that were left alone.
async fn replay(global: &Global, args: ReplayLost) -> anyhow::Result<()> {
    let client = connect(global, args.record.wait).await?;
    let (server, id) = find(&client, &args.record).await?;
    let mut reindexed = BTreeSet::new();
    let replayed = loop {
        match client.replay_lost(&server, id, args.force).await {
            Err(error) => match error.fact(STALE_ENTRIES) {
                Some(table) if reindexed.insert(table.to_owned()) => reindex(&client, table).await?,
                Some(_) | None => return Err(error.into()),
            },
            Ok(replayed) => break replayed,
        }
    };
    let mut out = output(global);
    for key in &replayed.newer {
        let object = out.object(vec![("key", Field::Bytes(key)), ("state", Field::Other("newer".into()))]);
        let line = out.fit(format!("{}\thas a newer version", out.text(key)));
        out.stream(&object, || line)?;
    }
    let others = list_others(&mut out, &replayed)?;
    out.end_stream()?;
    if replayed.hidden > 0 {
        let hidden = counted(replayed.hidden, "row", "rows");
        note(&format!("left out {hidden}: the token may not read them"));
    }
    if !replayed.newer.is_empty() {
        let newer = counted(replayed.newer.len() as u64, "row", "rows");
        note(&format!("left out {newer}, because newer versions exist: --force replaces those"));
        note("the list also has the rows that offline replicas pushed: see docs/runbook.md");
    }
    if others > 0 {
        note(&format!("left out {others}, because newer or equal ones exist: --force writes them, too"));
    }
    note(&format!("{} written again", counted(replayed.rows, "row", "rows")));
    Ok(())
}

/// A replay cannot check constraints without their entries.
async fn reindex(client: &Client, table: &str) -> anyhow::Result<()> {
    note(&format!("rebuilding the constraints of table {table}"));
    for warning in ebla_sql::reindex_table(client, table).await? {
        note(&format!("before the replay: {warning}"));
    }
    Ok(())
}

/// Prints the messages and points that were left alone, and counts them.
fn list_others(out: &mut Output, replayed: &Replayed) -> anyhow::Result<usize> {
    let mut others = 0;
    for (topic, message) in &replayed.repeated {
        let mut object = json!(Message::new(out, topic, message));
        object["state"] = "repeated".into();
        let line = format!("{}\t{}\twas appended since", out.text(topic), message_text(out, message));
        let line = out.fit(line);
        out.stream(&object, || line)?;
        others += 1;
    }
    for points in &replayed.newer_points {
        for (time_us, values) in points.points.iter() {
            let mut object = json!(Point::new(out, &points.series, time_us, values));
            object["state"] = "newer".into();
            let line = point_text(out, &points.series, time_us, values);
            let line = out.fit(format!("{line}\thas a newer value"));
            out.stream(&object, || line)?;
            others += 1;
        }
    }
    Ok(others)
}

async fn discard(global: &Global, args: DiscardLost) -> anyhow::Result<()> {
    // What is discarded must be named in full.
    let record = args.record.id.ok_or_else(incomplete)?;
    let client = connect(global, args.record.wait).await?;
    let server = resolve(&client, &args.record.server).await?;
    confirm(args.yes, &format!("discarding record {record} of server {}", server.id))?;
    client.discard_lost(&server, record).await?;
    note(&format!("record {record} of server {} is discarded", server.id));
    output(global).one_of_programs(&json!({ "id": record, "server": server.id, "state": "discarded" }))
}

fn row_json(out: &Output, entry: &v1::LostEntry, row: &v1::LostRow) -> Json {
    use v1::lost_row::Change;
    let change = match &row.change {
        Some(Change::Value(value)) => ("value", Field::Bytes(value)),
        Some(Change::Counter(value)) => ("value", Field::Counter(*value)),
        Some(Change::Deleted(_)) | None => ("deleted", Field::Other(true.into())),
        Some(Change::DeletedTo(to)) => ("deleted_to", Field::Bytes(to)),
    };
    let mut fields = vec![
        ("key", Field::Bytes(&row.key)),
        change,
        ("ts", Field::Other(entry.ts.to_string().into())),
        ("epoch", Field::Other(entry.epoch.into())),
        ("seq", Field::Other(entry.seq.into())),
    ];
    fields.extend(token_text(entry.transaction.as_ref()).map(|token| ("token", Field::Other(token.into()))));
    out.object(fields)
}

fn row_line(out: &Output, entry: &v1::LostEntry, row: &v1::LostRow) -> String {
    use v1::lost_row::Change;
    let change = match &row.change {
        Some(Change::Value(value)) => out.text(value),
        Some(Change::Counter(value)) => value.to_string(),
        Some(Change::Deleted(_)) | None => "(deleted)".to_owned(),
        Some(Change::DeletedTo(to)) if to.is_empty() => "(deleted, and all keys above)".to_owned(),
        Some(Change::DeletedTo(to)) => format!("(deleted up to {})", out.text(to)),
    };
    out.fit(format!("{}:{}\t{}\t{change}", entry.epoch, entry.seq, out.text(&row.key)))
}
