//! The state of the whole cluster: its status, masters and processes.

use super::drill::DrillStatus;
use super::flags::Wait;
use super::holds::{Hold, ListHolds, list_watches};
use super::schedule::Schedule;
use super::server::Server;
use super::standby::Standby;
use super::transaction::{self, TransactionCounts};
use super::{Context, Route, feed};
use ebla_client::{InspectOptions, InspectedProcess, v1};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The routes of this file.
pub fn routes() -> Vec<Route> {
    vec![
        Route::call("GET /v1/status", "status", status)
            .about("cluster", "Get the cluster's health and warnings, as `ebla status`"),
        Route::call("GET /v1/masters", "listMasters", masters)
            .about("cluster", "List masters, as `ebla masters list`"),
        Route::call("GET /v1/processes", "processes", processes)
            .about("cluster", "List the version, load, memory and disk space of each process"),
    ]
}

/// `ebla status`.
pub async fn status(context: &Context, wait: &Wait) -> anyhow::Result<Status> {
    let (client, status) = (&context.client, context.admin().status().await?);
    let all = ListHolds { table: None, wait: *wait };
    let (behind, transactions, watches) = tokio::join!(
        feed::warnings(client),
        transaction::counts(client, &status.servers),
        list_watches(context, &all)
    );
    // Masters of the previous release have no named watches.
    let watches = watches.unwrap_or_default();
    let late: Vec<_> = watches.iter().filter_map(Hold::warning).collect();
    let mut status = Status { transactions, watches, ..status.into() };
    status.warn("watch-behind", late);
    status.warn("feed-behind", behind);
    status.warn("transaction-in-doubt", transactions.and_then(TransactionCounts::warning));
    Ok(status)
}

/// The cluster's members, health and warnings.
#[derive(Serialize, JsonSchema)]
pub struct Status {
    pub cluster_id: String,
    pub masters: Vec<MasterAddress>,
    pub servers: Vec<Server>,
    pub tables: u64,
    pub tablets: u64,
    pub tablets_serving: u64,
    version: u64,
    pub warnings: Vec<String>,
    /// A stable id for each of `warnings`.
    pub warning_ids: Vec<String>,
    pub backup_schedules: Vec<Schedule>,
    /// When a restore was last proven, for each target that has drills.
    pub drills: Vec<DrillStatus>,
    /// Null unless the cluster is a standby, or has a continuous schedule.
    pub standby: Option<Standby>,
    members: Vec<Member>,
    /// Null if no tablet server has answered.
    pub transactions: Option<TransactionCounts>,
    /// The named watches that the caller may drop.
    pub watches: Vec<Hold>,
}

impl Status {
    /// Adds warnings that the masters do not know.
    fn warn(&mut self, id: &str, warnings: impl IntoIterator<Item = String>) {
        for warning in warnings {
            self.warnings.push(warning);
            self.warning_ids.push(id.to_owned());
        }
    }
}

/// A master, as the status lists it.
#[derive(Serialize, JsonSchema)]
pub struct MasterAddress {
    id: u64,
    address: String,
    leader: bool,
}

impl From<v1::GetStatusResponse> for Status {
    fn from(status: v1::GetStatusResponse) -> Self {
        let master = |master: v1::Master| MasterAddress {
            id: master.id,
            address: master.address,
            leader: master.leader,
        };
        let continuous = status.standby.as_ref().map(|standby| standby.url.as_str());
        Self {
            cluster_id: status.cluster_id,
            masters: status.masters.into_iter().map(master).collect(),
            servers: status.servers.iter().map(Server::from).collect(),
            tables: status.tables,
            tablets: status.tablets,
            tablets_serving: status.tablets_serving,
            version: status.version,
            warnings: status.warnings,
            warning_ids: status.warning_ids,
            backup_schedules: status
                .backup_schedules
                .iter()
                .map(|it| Schedule::new(it, continuous))
                .collect(),
            drills: status.drills.into_iter().map(DrillStatus::from).collect(),
            standby: status.standby.clone().map(Standby::from),
            members: status.members.iter().map(Member::from).collect(),
            transactions: None,
            watches: Vec::new(),
        }
    }
}

/// A process that takes part in an upgrade.
#[derive(Serialize, JsonSchema)]
pub struct Member {
    /// `master` or `tablet server`.
    kind: &'static str,
    id: u64,
    address: String,
    connected: bool,
    /// The newest cluster version that it supports.
    knows: Option<u32>,
}

impl From<&v1::Member> for Member {
    fn from(member: &v1::Member) -> Self {
        let (kind, id) = match member.master_id {
            0 => ("tablet server", member.server_id),
            id => ("master", id),
        };
        let knows = (member.cluster_version > 0).then_some(member.cluster_version);
        Self { kind, id, address: member.address.clone(), connected: member.connected, knows }
    }
}

async fn masters(context: &Context, _: &Wait) -> anyhow::Result<Vec<Master>> {
    Ok(context.admin().list_masters().await?.masters.iter().map(Master::from).collect())
}

/// A master.
#[derive(Serialize, JsonSchema)]
pub struct Master {
    id: u64,
    address: String,
    /// `votes`, `joins` or `leaves`.
    state: &'static str,
    leader: bool,
    reachable: bool,
}

impl From<&v1::MasterSummary> for Master {
    fn from(summary: &v1::MasterSummary) -> Self {
        let master = summary.master.clone().unwrap_or_default();
        let state = match summary.state() {
            v1::MasterState::Votes => "votes",
            v1::MasterState::Joins => "joins",
            v1::MasterState::Leaves => "leaves",
            v1::MasterState::Unspecified => "unknown",
        };
        Self {
            id: master.id,
            address: master.address,
            state,
            leader: master.leader,
            reachable: summary.reachable,
        }
    }
}

async fn processes(context: &Context, _: &Wait) -> anyhow::Result<Vec<Process>> {
    let options = InspectOptions { facts: true, ..InspectOptions::default() };
    let process = |process: InspectedProcess| {
        let facts = process.files.get("process.json").and_then(|text| serde_json::from_slice(text).ok());
        Process { servers: process.servers, ..facts.unwrap_or_default() }
    };
    Ok(context.client.inspect(options).await?.processes.into_iter().map(process).collect())
}

/// What a process reports about itself and its machine.
#[derive(Serialize, Deserialize, JsonSchema, Default)]
struct Process {
    /// The addresses of the masters and tablet servers that it runs.
    #[serde(default)]
    servers: Vec<String>,
    version: Option<String>,
    started: Option<String>,
    processors: Option<u64>,
    /// The machine's `/proc/loadavg`.
    load: Option<String>,
    /// Resident memory.
    memory_bytes: Option<u64>,
    open_files: Option<u64>,
    open_files_max: Option<u64>,
    disk_bytes: Option<u64>,
    disk_bytes_free: Option<u64>,
}
