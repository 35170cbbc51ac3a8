//! Tablet servers: list, drain, decommission, activate, forget, declare dead.

use super::fields::JSON_INTEGER_MAX;
use super::flags::{Patience, Wait};
use super::wire::nonempty;
use super::{Context, Route};
use crate::exit::Failure;
use crate::parse::{self, ServerName};
use clap::Args;
use ebla_client::{Client, v1};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::json;

/// The routes of this file.
pub fn routes() -> Vec<Route> {
    vec![
        Route::call("GET /v1/servers", "listServers", list)
            .about("cluster", "List tablet servers, as `ebla server list`"),
        Route::change("POST /v1/servers/{server}:drain", "drainServer", drain)
            .about("operations", "Start to transfer all leaders off a server, as `ebla server drain`"),
        Route::change("POST /v1/servers/{server}:decommission", "decommissionServer", decommission)
            .about("operations", "Start to move all copies off a server, as `ebla server decommission`"),
        Route::change("POST /v1/servers/{server}:activate", "activateServer", activate)
            .about("operations", "Undo a drain or decommission, as `ebla server activate`"),
        Route::change("DELETE /v1/servers/{server}", "forgetServer", forget)
            .about("operations", "Remove a server that holds no copies, as `ebla server forget`"),
        Route::call("POST /v1/servers/{server}:declare-dead", "declareServerDead", declare_dead)
            .about("operations", "Declare servers and their data lost, as `ebla server declare-dead`")
            .field(
                "others",
                json!({ "items": { "type": "integer", "minimum": 1, "maximum": JSON_INTEGER_MAX } }),
            )
            .optional_body(),
    ]
}

/// `ebla server list`.
pub async fn list(context: &Context, _: &Wait) -> anyhow::Result<Vec<Server>> {
    Ok(context.admin().list_servers().await?.iter().map(Server::from).collect())
}

#[derive(Args, Debug)]
pub struct EmptyServer {
    /// The server: its id, such as 3 or s3, or its HOST:PORT
    #[arg(value_parser = parse::server)]
    pub server: parse::ServerName,
    #[command(flatten)]
    pub patience: Patience,
}

#[derive(Args, Debug)]
pub struct ServerAct {
    /// The server: its id, such as 3 or s3, or its HOST:PORT
    #[arg(value_parser = parse::server)]
    pub server: parse::ServerName,
    #[command(flatten)]
    pub wait: Wait,
}

/// Begins `ebla server drain`.
pub async fn drain(context: &Context, args: &EmptyServer) -> anyhow::Result<Server> {
    Ok(Server::from(&set_duty(&context.client, &args.server, v1::ServerDuty::Drained).await?))
}

/// Begins `ebla server decommission`.
pub async fn decommission(context: &Context, args: &EmptyServer) -> anyhow::Result<Server> {
    Ok(Server::from(&set_duty(&context.client, &args.server, v1::ServerDuty::Leaves).await?))
}

/// `ebla server activate`.
pub async fn activate(context: &Context, args: &ServerAct) -> anyhow::Result<Server> {
    Ok(Server::from(&set_duty(&context.client, &args.server, v1::ServerDuty::Serves).await?))
}

/// Gives a server its duty. The cluster then moves leaders and copies in the background.
pub async fn set_duty(
    client: &Client,
    name: &ServerName,
    duty: v1::ServerDuty,
) -> anyhow::Result<v1::ServerSummary> {
    let id = id_of(client, name).await?;
    Ok(client.admin().set_server_duty(id, duty).await?)
}

/// A tablet server. Its usage is null if the token may not see it.
#[derive(Serialize, JsonSchema)]
pub struct Server {
    pub id: u64,
    address: String,
    zone: String,
    /// `up`, `suspect`, `down` or `draining`.
    state: &'static str,
    /// `serves`, `drained` or `leaves`.
    duty: &'static str,
    tablets: Option<u64>,
    leaders: Option<u64>,
    /// Time since its last heartbeat.
    silent_ms: u64,
    disk_bytes: Option<u64>,
    disk_bytes_free: Option<u64>,
    /// What an operator must attend to; empty for nothing.
    pub alarm: String,
    /// The number of crdt tables for which it has undelivered writes.
    undelivered_tables: u64,
    dead: bool,
}

impl From<&v1::ServerSummary> for Server {
    fn from(summary: &v1::ServerSummary) -> Self {
        let server = summary.server.clone().unwrap_or_default();
        let state = match server.state() {
            v1::ServerState::Up => "up",
            v1::ServerState::Suspect => "suspect",
            v1::ServerState::Down => "down",
            v1::ServerState::Draining => "draining",
            v1::ServerState::Unspecified => "unknown",
        };
        let duty = match server.duty() {
            v1::ServerDuty::Serves | v1::ServerDuty::Unspecified => "serves",
            v1::ServerDuty::Drained => "drained",
            v1::ServerDuty::Leaves => "leaves",
        };
        let usage = |number: u64| (!summary.usage_hidden).then_some(number);
        Self {
            id: server.id,
            address: server.address,
            zone: server.zone,
            state,
            duty,
            tablets: usage(summary.tablets),
            leaders: usage(summary.leaders),
            silent_ms: summary.silent_ms,
            disk_bytes: usage(summary.disk_bytes),
            disk_bytes_free: usage(summary.disk_bytes_free),
            alarm: summary.alarm.clone(),
            undelivered_tables: summary.undelivered_tables,
            dead: summary.dead,
        }
    }
}

/// `ebla server forget`.
pub async fn forget(context: &Context, args: &ServerAct) -> anyhow::Result<ForgottenServer> {
    let server = id_of(&context.client, &args.server).await?;
    let costs = context.admin().forget_server(server).await?;
    Ok(ForgottenServer { server, costs: costs.into_iter().map(Cost::from).collect() })
}

/// A server that was removed from the cluster.
#[derive(Serialize, JsonSchema)]
pub struct ForgottenServer {
    pub server: u64,
    pub costs: Vec<Cost>,
}

#[derive(Args, Debug)]
pub struct DeclareDead {
    /// The server: its id, such as 3 or s3, or its HOST:PORT
    #[arg(value_parser = parse::server)]
    pub server: parse::ServerName,
    /// Further servers to declare dead
    #[arg(value_parser = parse::server)]
    pub others: Vec<parse::ServerName>,
    /// Only show what would be lost
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub wait: Wait,
}

/// `ebla server declare-dead`.
pub async fn declare_dead(context: &Context, args: &DeclareDead) -> anyhow::Result<DeadServers> {
    let mut ids = std::collections::BTreeSet::new();
    for name in std::iter::once(&args.server).chain(&args.others) {
        ids.insert(id_of(&context.client, name).await?);
    }
    let servers: Vec<u64> = ids.into_iter().collect();
    let response = match args.dry_run {
        true => context.admin().plan_declare_dead(servers.clone()).await?,
        false => context.admin().declare_dead(servers.clone()).await?,
    };
    let costs = response.costs.into_iter().map(Cost::from).collect();
    Ok(DeadServers { servers, dry_run: args.dry_run, copies: response.copies, costs })
}

/// Servers that were declared dead, or would be after a dry run.
#[derive(Serialize, JsonSchema)]
pub struct DeadServers {
    pub servers: Vec<u64>,
    dry_run: bool,
    /// The number of copies that are given up.
    pub copies: u64,
    pub costs: Vec<Cost>,
}

/// Something that is lost with a server.
#[derive(Serialize, JsonSchema)]
pub struct Cost {
    pub kind: &'static str,
    pub table: Option<String>,
    pub tablets: Vec<u64>,
    /// The kind, explained in a sentence.
    pub meaning: &'static str,
}

impl From<v1::Cost> for Cost {
    fn from(cost: v1::Cost) -> Self {
        let (kind, meaning) = describe(cost.kind());
        Self { kind, table: nonempty(&cost.table), tablets: cost.tablet_ids, meaning }
    }
}

/// The name of a kind for programs, and its meaning.
fn describe(kind: v1::CostKind) -> (&'static str, &'static str) {
    match kind {
        v1::CostKind::Rows => ("rows", "ALL ROWS ARE LOST: no other copy exists, so it restarts empty"),
        v1::CostKind::MemoryRows => ("memory", "restarts empty: no other in-sync copy is in memory"),
        v1::CostKind::Writes => {
            ("writes", "acknowledged writes of any level may be lost: too few copies are left")
        }
        v1::CostKind::Journal => {
            ("journal", "acknowledged writes that its journal has not delivered are lost")
        }
        v1::CostKind::LeaderWrites => {
            ("leader-writes", "writes at level `leader` that no other copy has are lost")
        }
        v1::CostKind::Restore => ("restore", "the restore fails: start it again"),
        v1::CostKind::Waits => (
            "waits",
            "needs another server that is offline: start that one, or name it here to see the whole cost",
        ),
        v1::CostKind::LossLedger => ("loss-ledger", "writes in its loss ledger can no longer be replayed"),
        v1::CostKind::Unspecified => ("unknown", "a cost that this version of ebla does not know"),
    }
}

/// The server of a name.
pub async fn resolve(client: &Client, name: &ServerName) -> anyhow::Result<v1::Server> {
    let servers = client.admin().list_servers().await?.into_iter().filter_map(|summary| summary.server);
    let is_meant = |server: &v1::Server| match name {
        ServerName::Id(id) => server.id == *id,
        ServerName::Address(address) => server.address == *address,
    };
    let found = servers.into_iter().find(is_meant);
    found.ok_or_else(|| {
        Failure::server_not_found(format!("there is no server {name}: `ebla server list` shows them")).into()
    })
}

/// The id of a server; the masters know whether there is one of an id.
pub async fn id_of(client: &Client, name: &ServerName) -> anyhow::Result<u64> {
    match name {
        ServerName::Id(id) => Ok(*id),
        ServerName::Address(_) => Ok(resolve(client, name).await?.id),
    }
}
