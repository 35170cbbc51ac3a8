//! Standbys: create one, see its lag, and change which cluster takes writes.

use super::flags::Wait;
use super::wire::{nonempty, nonzero};
use super::{Context, Route};
use crate::parse;
use clap::Args;
use ebla_client::v1::{self, StandbyState};
use schemars::JsonSchema;
use serde::Serialize;

/// The routes of this file.
pub fn routes() -> Vec<Route> {
    vec![
        Route::call("GET /v1/standby", "getStandby", status)
            .about("operations", "Get the cluster's role and lag, as `ebla standby status`"),
        Route::call("POST /v1/standby", "createStandby", create)
            .about("operations", "Start to follow a timeline, as `ebla standby create`")
            .range("replicas", 1, 7)
            .errors(&[404]),
        Route::call("POST /v1/standby:demote", "demoteSource", demote)
            .about("operations", "Refuse writes and name a successor, as `ebla standby demote`")
            .errors(&[404]),
        Route::call("POST /v1/standby:promote", "promoteStandby", promote)
            .about("operations", "Take writes, as `ebla standby promote`"),
    ]
}

/// `ebla standby status`.
pub async fn status(context: &Context, _: &Wait) -> anyhow::Result<Standby> {
    Ok(context.admin().standby_status().await?.into())
}

#[derive(Args, Debug)]
pub struct CreateStandby {
    /// Backup target of the source: s3://BUCKET/PREFIX, or file:///DIRECTORY for a directory shared by all servers
    #[arg(long, alias = "to", value_name = "URL")]
    pub from: String,
    /// Id of the timeline; default: the one of another cluster that reaches furthest
    #[arg(long, value_parser = parse::name, value_name = "ID")]
    pub timeline: Option<String>,
    /// Replication factor (copies of each tablet); default: that of each table in the source
    #[arg(long, value_parser = parse::copies, value_name = "R")]
    pub replicas: Option<u8>,
    /// Store this cluster's last writes in its own timeline, drop all its tables, and follow a related timeline
    #[arg(long)]
    pub rejoin: bool,
    /// Rejoin although the target cannot restore the writes that this cluster drops
    #[arg(long, requires = "rejoin")]
    pub accept_loss: bool,
    /// Rejoin without a prompt
    #[arg(long)]
    pub yes: bool,
    /// Start the restore and return without waiting
    #[arg(long)]
    pub no_wait: bool,
    #[command(flatten)]
    pub wait: Wait,
}

/// `ebla standby create`.
pub async fn create(context: &Context, args: &CreateStandby) -> anyhow::Result<Standby> {
    let request = v1::CreateStandbyRequest {
        url: args.from.clone(),
        timeline: args.timeline.clone().unwrap_or_default(),
        replicas: args.replicas.map_or(0, u32::from),
        rejoin: args.rejoin,
        accept_loss: args.accept_loss,
    };
    Ok(context.admin().create_standby(request).await?.into())
}

#[derive(Args, Debug)]
pub struct Demote {
    /// Id of the standby that may be promoted; `ebla standby status` there shows it
    #[arg(long, value_name = "CLUSTER_ID")]
    pub successor: String,
    /// Demote without a prompt
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub wait: Wait,
}

/// `ebla standby demote`.
pub async fn demote(context: &Context, args: &Demote) -> anyhow::Result<Standby> {
    Ok(context.admin().demote(&args.successor).await?.into())
}

#[derive(Args, Debug)]
pub struct Promote {
    /// Promote although no source has named this cluster; the writes that it lacks are lost
    #[arg(long)]
    pub force: bool,
    /// Promote although a table is damaged or a round is half applied; its rows may not match the others
    #[arg(long)]
    pub accept_loss: bool,
    /// Force without a prompt
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub wait: Wait,
}

/// `ebla standby promote`.
pub async fn promote(context: &Context, args: &Promote) -> anyhow::Result<Standby> {
    Ok(context
        .admin()
        .promote(v1::PromoteRequest { force: args.force, accept_loss: args.accept_loss })
        .await?
        .into())
}

/// The part that a cluster has in a timeline.
#[derive(Serialize, JsonSchema)]
pub struct Standby {
    /// `source`, `restoring`, `following` or `demoting`.
    pub state: &'static str,
    pub cluster_id: String,
    /// The timeline that it writes or follows.
    pub timeline: Option<String>,
    url: Option<String>,
    /// The timestamp at which a standby reads, or up to which the target has the writes of a source.
    applied_ts: Option<String>,
    /// The age of that timestamp.
    pub lag_ms: Option<u64>,
    /// Why it makes no progress. The answer of a promotion tells here why it may have left rounds out.
    pub waits_for: Option<String>,
    /// The job that restores the tables of a standby.
    pub job: Option<u64>,
    /// What the last rejoin has left behind.
    pub lost: Option<LostWrites>,
}

/// Writes that can only be restored from an old timeline.
#[derive(Serialize, JsonSchema)]
pub struct LostWrites {
    pub timeline: String,
    from_ts: String,
    until_ts: String,
    pub tables: Vec<String>,
}

impl From<v1::StandbyStatus> for Standby {
    fn from(status: v1::StandbyStatus) -> Self {
        let lost = |v1::LostWrites { timeline, from_ts, until_ts, tables }| LostWrites {
            timeline,
            from_ts: from_ts.to_string(),
            until_ts: until_ts.to_string(),
            tables,
        };
        Self {
            state: match status.state() {
                StandbyState::Source => "source",
                StandbyState::Restoring => "restoring",
                StandbyState::Following => "following",
                StandbyState::Demoting => "demoting",
                StandbyState::Unspecified => "unknown",
            },
            timeline: nonempty(&status.timeline),
            url: nonempty(&status.url),
            applied_ts: nonzero(status.applied_ts).map(|ts| ts.to_string()),
            lag_ms: nonzero(status.applied_ts).map(|_| status.lag_ms),
            waits_for: nonempty(&status.waits_for),
            job: nonzero(status.job_id),
            lost: status.lost.map(lost),
            cluster_id: status.cluster_id,
        }
    }
}

impl std::fmt::Display for Standby {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Some(timeline) = &self.timeline else {
            return write!(f, "cluster {} takes writes, and has no continuous backup", self.cluster_id);
        };
        write!(f, "cluster {}: {}, timeline {timeline}", self.cluster_id, self.state)?;
        if let Some((ts, lag_ms)) = self.applied_ts.as_ref().zip(self.lag_ms) {
            write!(f, " at {ts}, {:.1} s behind", lag_ms as f64 / 1_000.0)?;
        }
        if let Some(cause) = &self.waits_for {
            write!(f, "\nwaits: {}", crate::hints::complete(cause))?;
        }
        match self.lost.as_ref().filter(|lost| !lost.tables.is_empty()) {
            Some(LostWrites { timeline, tables, .. }) => {
                write!(
                    f,
                    "\nonly timeline {timeline} has the last writes to {}: see `ebla backup restore --timeline`",
                    tables.join(", ")
                )
            }
            None => Ok(()),
        }
    }
}
