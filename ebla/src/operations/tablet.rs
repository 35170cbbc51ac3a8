//! Tablets: list, describe, locate, merge and move them, and transfer their leadership.

use super::fields::JSON_INTEGER_MAX;
use super::flags::{Patience, Wait};
use super::server::id_of;
use super::wire::{nonzero, time_text};
use super::{Context, Route};
use crate::output::{Marks, Notation};
use crate::parse;
use clap::Args;
use ebla_client::{Error, Reason, v1};
use ebla_proto::convert::tablet_range;
use ebla_proto::definition::shape_name;
use schemars::JsonSchema;
use serde::Serialize;
use std::ffi::OsString;

/// The routes of this file.
pub fn routes() -> Vec<Route> {
    vec![
        Route::call("GET /v1/tablets", "listTablets", list)
            .about("tablets", "List tablets, as `ebla tablet list`")
            .errors(&[404]),
        Route::call("GET /v1/tablets/{id}", "describeTablet", describe)
            .about("tablets", "Describe a tablet, as `ebla tablet describe`")
            .errors(&[409]),
        Route::call("GET /v1/tables/{table}:locate", "locateKey", locate)
            .about("tablets", "Describe the tablet of a key, as `ebla tablet locate`")
            .errors(&[409]),
        Route::call("POST /v1/tablets/{id}:merge", "mergeTablets", merge)
            .about("operations", "Start to merge two adjacent tablets, as `ebla tablet merge`")
            .range("other", 1, JSON_INTEGER_MAX),
        Route::call("POST /v1/tablets/{id}:move", "moveTablet", move_copy)
            .about("operations", "Start to move a copy, as `ebla tablet move`"),
        Route::change("POST /v1/tablets/{id}:transfer-leader", "transferLeader", transfer_leader)
            .about("operations", "Transfer leadership, as `ebla tablet transfer-leader`"),
    ]
}

#[derive(Args, Debug)]
pub struct ListTablets {
    /// Name of the table; default: all tables
    pub table: Option<String>,
    #[command(flatten)]
    pub wait: Wait,
}

/// `ebla tablet list`.
pub async fn list(context: &Context, args: &ListTablets) -> anyhow::Result<Vec<Tablet>> {
    let tablets = context.admin().list_tablets(args.table.as_deref().unwrap_or_default()).await?.tablets;
    Ok(tablets.into_iter().map(|tablet| Tablet::new(context.notation, tablet)).collect())
}

#[derive(Args, Debug)]
pub struct TabletId {
    /// Id of the tablet
    pub id: u64,
    #[command(flatten)]
    pub wait: Wait,
}

/// `ebla tablet describe`.
pub async fn describe(context: &Context, args: &TabletId) -> anyhow::Result<Tablet> {
    Ok(Tablet::new(context.notation, context.admin().describe_tablet(args.id).await?))
}

#[derive(Args, Debug)]
pub struct LocateKey {
    /// Name of the table
    pub table: String,
    /// The key; its row need not exist
    #[arg(allow_hyphen_values = true)]
    pub key: OsString,
    #[command(flatten)]
    pub wait: Wait,
}

/// `ebla tablet locate`.
pub async fn locate(context: &Context, args: &LocateKey) -> anyhow::Result<Tablet> {
    describe(context, &TabletId { id: id_at(context, &args.table, &args.key).await?, wait: args.wait }).await
}

/// The id of the tablet that has a key now.
pub async fn id_at(context: &Context, table: &str, key: &OsString) -> anyhow::Result<u64> {
    let shape = shape_name(&context.admin().table(table).await?);
    if !["rows", "crdt"].contains(&&*shape) {
        let hint = format!(
            "a table with the shape {shape} stores its data under other keys: see `ebla tablet list`"
        );
        return Err(Error::new(Reason::WrongShape, hint).into());
    }
    // The client's cached routes may be older than a split.
    let (tablets, key) = (context.admin().list_tablets(table).await?.tablets, context.notation.argument(key));
    let mut tablets = tablets.into_iter().filter_map(|summary| summary.tablet);
    let found = tablets.find(|tablet| tablet_range(tablet).is_ok_and(|range| range.contains(&key)));
    let unseen = || {
        Error::new(
            Reason::PermissionDenied,
            "the token may not see the tablet of this key: use another token",
        )
    };
    Ok(found.ok_or_else(unseen)?.id)
}

#[derive(Args, Debug)]
pub struct MergeTablets {
    /// Id of a tablet
    pub id: u64,
    /// Id of an adjacent tablet, on either side
    pub other: u64,
    /// Only check whether the tablets can be merged now
    #[arg(long)]
    pub dry_run: bool,
    /// Start the job and return without waiting
    #[arg(long)]
    pub no_wait: bool,
    #[command(flatten)]
    pub patience: Patience,
}

/// `ebla tablet merge`.
pub async fn merge(context: &Context, args: &MergeTablets) -> anyhow::Result<TabletJob> {
    if args.dry_run {
        context.admin().check_merge(args.id, args.other).await?;
        return Ok(TabletJob::default());
    }
    let merge = context.admin().merge_tablets(args.id, args.other).await?;
    Ok(TabletJob { job: Some(merge.job_id), tablet: Some(merge.child_tablet_id) })
}

#[derive(Args, Debug)]
pub struct MoveTablet {
    /// Id of the tablet
    pub id: u64,
    /// Source server: its id, such as 3 or s3, or its HOST:PORT
    #[arg(long, value_parser = parse::server, value_name = "SERVER")]
    pub from: parse::ServerName,
    /// Destination server: its id or its HOST:PORT
    #[arg(long, value_parser = parse::server, value_name = "SERVER")]
    pub to: parse::ServerName,
    /// Only check whether the copy can be moved now
    #[arg(long)]
    pub dry_run: bool,
    /// Start the job and return without waiting
    #[arg(long)]
    pub no_wait: bool,
    #[command(flatten)]
    pub patience: Patience,
}

/// `ebla tablet move`.
pub async fn move_copy(context: &Context, args: &MoveTablet) -> anyhow::Result<TabletJob> {
    let (from, to) = (id_of(&context.client, &args.from).await?, id_of(&context.client, &args.to).await?);
    if args.dry_run {
        context.admin().check_move(args.id, from, to).await?;
        return Ok(TabletJob::default());
    }
    Ok(TabletJob { job: Some(context.admin().move_tablet(args.id, from, to).await?), tablet: Some(args.id) })
}

/// A job that has started. Both fields are null after a dry run.
#[derive(Serialize, JsonSchema, Default)]
pub struct TabletJob {
    pub job: Option<u64>,
    /// The tablet that moves, or the one that the merge creates.
    pub tablet: Option<u64>,
}

#[derive(Args, Debug)]
pub struct TransferLeader {
    /// Id of the tablet
    pub id: u64,
    /// New leader, a server with an in-sync copy: its id, such as 3 or s3, or its HOST:PORT
    #[arg(long, value_parser = parse::server, value_name = "SERVER")]
    pub to: parse::ServerName,
    #[command(flatten)]
    pub wait: Wait,
}

/// `ebla tablet transfer-leader`.
pub async fn transfer_leader(context: &Context, args: &TransferLeader) -> anyhow::Result<Leadership> {
    let server = id_of(&context.client, &args.to).await?;
    let answer = context.admin().transfer_leader(args.id, server).await?;
    let tablet = answer.tablet.unwrap_or_default().tablet.unwrap_or_default();
    Ok(Leadership {
        job: nonzero(answer.job_id),
        tablet: tablet.id,
        leader: tablet.leader_server_id,
        epoch: tablet.epoch,
    })
}

/// A tablet's leader after a transfer.
#[derive(Serialize, JsonSchema)]
pub struct Leadership {
    job: Option<u64>,
    pub tablet: u64,
    pub leader: u64,
    pub epoch: u64,
}

/// A tablet. Its copies are named by the ids of their servers.
#[derive(Serialize, JsonSchema)]
pub struct Tablet {
    id: u64,
    table: String,
    /// Start key, inclusive.
    start: String,
    /// End key, exclusive; empty for the end of the table.
    end: String,
    /// `serving`, `recovering`, `splitting` or `merging`.
    state: &'static str,
    job: Option<u64>,
    leader: Option<u64>,
    epoch: u64,
    replicas: Vec<u64>,
    in_sync: Vec<u64>,
    lost: Vec<u64>,
    diverged: Vec<u64>,
    unfolded: Vec<UnfoldedWrites>,
    degraded: bool,
    /// The server that it waits for.
    awaiting: Option<u64>,
    lineage: u64,
    emptied: Option<Emptied>,
    unclean: Option<UncleanElection>,
    rows_estimate: u64,
    bytes: u64,
    /// Who chose its start key: `cluster` or `operator`; null for a table's first tablet.
    boundary: Option<&'static str>,
    #[serde(flatten)]
    marks: Marks,
}

/// Writes that a copy of a crdt tablet has accepted, and that are not yet replicated.
#[derive(Serialize, JsonSchema)]
struct UnfoldedWrites {
    server: u64,
    /// Null if the server is silent and last reported none.
    writes: Option<u64>,
    since: Option<String>,
    since_ms: u64,
    silent_since: Option<String>,
}

/// The last time that a tablet lost all copies and restarted empty.
#[derive(Serialize, JsonSchema)]
struct Emptied {
    time: Option<String>,
    time_ms: u64,
    lineage_before: u64,
    times: u64,
}

/// The last time that a tablet elected a leader without some of its copies.
#[derive(Serialize, JsonSchema)]
struct UncleanElection {
    time: Option<String>,
    time_ms: u64,
    times: u64,
    left_out: Vec<u64>,
}

impl Tablet {
    /// Converts it from the wire.
    pub fn new(notation: Notation, summary: v1::TabletSummary) -> Self {
        let state = state(summary.state());
        let tablet = summary.tablet.unwrap_or_default();
        let servers = |wanted: fn(&&v1::Replica) -> bool| {
            tablet.replicas.iter().filter(wanted).map(|replica| replica.server_id).collect()
        };
        let ([start, end], marks) = notation.texts([("start", &tablet.start), ("end", &tablet.end)]);
        let unfolded = |copy: &v1::UnfoldedWrites| UnfoldedWrites {
            server: copy.server_id,
            writes: (copy.writes > 0 || copy.silent_since_ms == 0).then_some(copy.writes),
            since: time_text(copy.since_ms),
            since_ms: copy.since_ms,
            silent_since: time_text(copy.silent_since_ms),
        };
        let chosen_by = if summary.automatic_boundary { "cluster" } else { "operator" };
        Self {
            id: tablet.id,
            table: summary.table,
            start,
            end,
            state,
            job: nonzero(summary.job_id),
            leader: nonzero(tablet.leader_server_id),
            epoch: tablet.epoch,
            replicas: servers(|_| true),
            in_sync: servers(|replica| replica.in_sync),
            lost: servers(|replica| replica.lost),
            diverged: summary.diverged_server_ids,
            unfolded: summary.unfolded.iter().map(unfolded).collect(),
            degraded: tablet.degraded,
            awaiting: nonzero(tablet.awaited_server_id),
            lineage: tablet.lineage,
            emptied: tablet.emptied.map(|mark| Emptied {
                time: time_text(mark.time_ms),
                time_ms: mark.time_ms,
                lineage_before: mark.lineage_before,
                times: mark.times,
            }),
            unclean: tablet.unclean.map(|mark| UncleanElection {
                time: time_text(mark.time_ms),
                time_ms: mark.time_ms,
                times: mark.times,
                left_out: mark.left_out_server_ids,
            }),
            rows_estimate: summary.rows_estimate,
            bytes: summary.bytes,
            boundary: (!tablet.start.is_empty()).then_some(chosen_by),
            marks,
        }
    }
}

fn state(state: v1::TabletState) -> &'static str {
    match state {
        v1::TabletState::Unspecified => "unknown",
        v1::TabletState::Serving => "serving",
        v1::TabletState::Recovering => "recovering",
        v1::TabletState::Splitting => "splitting",
        v1::TabletState::Merging => "merging",
    }
}
