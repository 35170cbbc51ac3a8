//! Named watches and snapshots, which hold the old versions of a table for their readers.

use super::flags::Wait;
use super::{Context, Route};
use crate::output::Marks;
use crate::parse;
use clap::Args;
use ebla_client::v1::{self, HoldKind};
use ebla_client::{Hlc, Scan, SnapshotOptions};
use ebla_kernel::reader_hold::HOLD_MS_MAX;
use ebla_proto::convert::time_text;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::json;
use std::ffi::OsString;
use std::time::Duration;

/// The names of watches.
pub const NAME_PATTERN: &str = "^[A-Za-z0-9_.-]{1,128}$";

/// The routes of this file.
pub fn routes() -> Vec<Route> {
    vec![
        Route::call("GET /v1/named-watches", "listNamedWatches", list_watches)
            .about("events", "List the named watches with their lag, as `ebla watches list`")
            .errors(&[404]),
        Route::call("POST /v1/tables/{table}/watches/{name}:save", "saveWatch", save)
            .about("events", "Save the position of a named watch")
            .field("ts", json!({ "pattern": "^[1-9][0-9]{0,17}$" }))
            .errors(&[410]),
        Route::call("DELETE /v1/tables/{table}/watches/{name}", "dropWatch", drop_watch)
            .about("events", "Drop a named watch, as `ebla watches drop`"),
        Route::call("POST /v1/tables/{table}/snapshots", "createSnapshot", create_snapshot)
            .about("rows", "Hold the present of a table for a batch job, as `ebla snapshot create`")
            .range("parts", 1, 1_024)
            .optional_body(),
        Route::call("GET /v1/snapshots", "listSnapshots", list_snapshots)
            .about("rows", "List the snapshots, as `ebla snapshot list`")
            .errors(&[404]),
        Route::call("DELETE /v1/tables/{table}/snapshots/{name}", "dropSnapshot", drop_snapshot)
            .about("rows", "Drop a snapshot, as `ebla snapshot drop`"),
    ]
}

#[derive(Args, Debug)]
pub struct ListHolds {
    /// Only those of this table
    pub table: Option<String>,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
pub struct HoldName {
    /// Name of the table
    pub table: String,
    /// Its own name
    pub name: String,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Args, Debug)]
struct SaveWatch {
    #[command(flatten)]
    watch: HoldName,
    /// The `ts` of the last `resolved` event that was dealt with
    #[arg(long, value_name = "TS")]
    ts: String,
}

#[derive(Args, Debug)]
pub struct CreateSnapshot {
    /// Name of the table
    pub table: String,
    /// Only keys with this prefix
    #[arg(long, allow_hyphen_values = true, value_name = "P")]
    pub prefix: Option<OsString>,
    /// How long the snapshot can be read, at most 24h
    #[arg(long, default_value = "1h", value_parser = parse::duration, value_name = "DURATION")]
    pub ttl: Duration,
    /// Cut the keys into so many ranges of about the same size
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1_024), value_name = "N")]
    pub parts: u32,
    #[command(flatten)]
    pub wait: Wait,
}

/// A named watch or a snapshot.
#[derive(Serialize, JsonSchema)]
pub struct Hold {
    pub table: String,
    pub name: String,
    #[serde(flatten)]
    keys: Keys,
    /// The timestamp of a snapshot, or the saved position of a watch. Null for a watch that has yet to get the present rows.
    pub ts: Option<String>,
    /// How far that lies in the past. An idle watch saves its position every 30 seconds.
    pub lag_ms: u64,
    /// Until when the old versions are held; null if they are not.
    pub held_until: Option<String>,
}

/// A range of keys.
#[derive(Serialize, JsonSchema)]
pub struct Keys {
    from: String,
    /// Empty for the end of the table.
    to: String,
    #[serde(flatten)]
    marks: Marks,
}

/// A new snapshot. Read each part with `at` set to `ts`.
#[derive(Serialize, JsonSchema)]
pub struct Snapshot {
    #[serde(flatten)]
    pub hold: Hold,
    /// In key order. Few rows give fewer parts than were asked for.
    pub parts: Vec<Keys>,
}

/// A named watch or a snapshot that was dropped.
#[derive(Serialize, JsonSchema)]
pub struct DroppedHold {
    table: String,
    name: String,
}

impl Keys {
    pub(super) fn new(context: &Context, from: &[u8], to: &[u8]) -> Self {
        let ([from, to], marks) = context.notation.texts([("from", from), ("to", to)]);
        Self { from, to, marks }
    }
}

impl Hold {
    fn new(
        context: &Context,
        v1::Hold { table, name, from, to, at_ts, until_ms, lag_ms, rows_due, .. }: v1::Hold,
    ) -> Self {
        let (ts, held_until) =
            ((!rows_due).then(|| at_ts.to_string()), (until_ms > 0).then(|| time_text(until_ms)));
        Self { table, name, keys: Keys::new(context, &from, &to), ts, lag_ms, held_until }
    }

    /// What `ebla status` says of a watch that has used up half of its hold.
    pub fn warning(&self) -> Option<String> {
        let Self { table, name, lag_ms, .. } = self;
        (*lag_ms > HOLD_MS_MAX / 2).then(|| {
            format!(
                "the watch {name} of table {table} is {} hours behind, and can continue for a day: start its reader, or run \
                 `ebla watches drop {table} {name}`",
                lag_ms / 3_600_000
            )
        })
    }
}

async fn list(context: &Context, table: Option<&str>, kind: HoldKind) -> anyhow::Result<Vec<Hold>> {
    Ok(context.client.holds(table, kind).await?.into_iter().map(|hold| Hold::new(context, hold)).collect())
}

async fn drop_hold(
    context: &Context,
    HoldName { table, name, .. }: &HoldName,
    kind: HoldKind,
) -> anyhow::Result<DroppedHold> {
    context.client.drop_hold(table, kind, name).await?;
    Ok(DroppedHold { table: table.clone(), name: name.clone() })
}

/// `ebla watches list`.
pub async fn list_watches(context: &Context, args: &ListHolds) -> anyhow::Result<Vec<Hold>> {
    list(context, args.table.as_deref(), HoldKind::Watch).await
}

/// `ebla watches drop`.
pub async fn drop_watch(context: &Context, args: &HoldName) -> anyhow::Result<DroppedHold> {
    drop_hold(context, args, HoldKind::Watch).await
}

async fn save(context: &Context, SaveWatch { watch, ts }: &SaveWatch) -> anyhow::Result<Hold> {
    let ts = Hlc(parse::version_ts(ts).map_err(crate::exit::Failure::usage)?);
    Ok(Hold::new(context, context.client.save_watch(&watch.table, &watch.name, ts).await?))
}

/// `ebla snapshot create`.
pub async fn create_snapshot(context: &Context, args: &CreateSnapshot) -> anyhow::Result<Snapshot> {
    let prefix = args.prefix.as_ref().map(|prefix| context.notation.argument(prefix)).unwrap_or_default();
    let snapshot = context
        .client
        .snapshot(&args.table, SnapshotOptions { prefix, ttl: args.ttl, parts: args.parts })
        .await?;
    let parts = snapshot.parts.iter().map(|Scan { from, to, .. }| Keys::new(context, from, to)).collect();
    Ok(Snapshot { hold: Hold::new(context, snapshot.hold), parts })
}

/// `ebla snapshot list`.
pub async fn list_snapshots(context: &Context, args: &ListHolds) -> anyhow::Result<Vec<Hold>> {
    list(context, args.table.as_deref(), HoldKind::Snapshot).await
}

/// `ebla snapshot drop`.
pub async fn drop_snapshot(context: &Context, args: &HoldName) -> anyhow::Result<DroppedHold> {
    drop_hold(context, args, HoldKind::Snapshot).await
}
