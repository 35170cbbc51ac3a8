//! Jobs: long-running work of the cluster, such as moves and backups.

use super::flags::Wait;
use super::table_set::Guarantees;
use super::wire::{nonempty, nonzero};
use super::{Context, Route};
use clap::Args;
use ebla_client::v1;
use ebla_proto::clock::wall_ms;
use schemars::JsonSchema;
use serde::Serialize;

/// The routes of this file.
pub fn routes() -> Vec<Route> {
    vec![
        Route::call("GET /v1/jobs", "listJobs", list).about("jobs", "List jobs, as `ebla job list`"),
        Route::call("GET /v1/jobs/{id}", "describeJob", describe)
            .about("jobs", "Describe a job, as `ebla job show`"),
        Route::change("POST /v1/jobs/{id}:cancel", "cancelJob", cancel)
            .about("operations", "Cancel a job, as `ebla job cancel`"),
    ]
}

#[derive(Args, Debug)]
pub struct ListJobs {
    /// Only running jobs
    #[arg(long)]
    pub running: bool,
    #[command(flatten)]
    pub wait: Wait,
}

/// `ebla job list`.
pub async fn list(context: &Context, args: &ListJobs) -> anyhow::Result<Vec<Job>> {
    Ok(context.admin().list_jobs(args.running).await?.iter().map(Job::from).collect())
}

#[derive(Args, Debug)]
pub struct JobId {
    /// Id of the job
    pub id: u64,
    #[command(flatten)]
    pub wait: Wait,
}

/// `ebla job show`.
pub async fn describe(context: &Context, args: &JobId) -> anyhow::Result<Job> {
    Ok(Job::from(&context.admin().describe_job(args.id).await?))
}

/// `ebla job cancel`.
pub async fn cancel(context: &Context, args: &JobId) -> anyhow::Result<Job> {
    Ok(Job::from(&context.admin().cancel_job(args.id).await?))
}

/// A job, with its progress or result.
#[derive(Serialize, JsonSchema)]
pub struct Job {
    id: u64,
    /// `split`, `move`, `merge`, `backup`, `restore`, `transfer` or `reconfigure`.
    kind: &'static str,
    /// `running`, `done`, `failed` or `cancelled`.
    state: &'static str,
    /// Who started it: `cluster` or `operator`.
    by: &'static str,
    tablet: Option<u64>,
    /// The second tablet of a merge.
    other: Option<u64>,
    /// The tablets that it creates.
    children: Vec<u64>,
    /// The source server.
    from: Option<u64>,
    /// The destination server.
    to: Option<u64>,
    /// From 0 to 1.
    progress: f64,
    bytes: Option<u64>,
    bytes_total: Option<u64>,
    /// Id of the backup.
    backup: Option<String>,
    table_id: Option<u32>,
    /// The table's settings after the job.
    settings: Option<Guarantees>,
    waits_for: Option<String>,
    error: Option<String>,
    started_ms: Option<u64>,
    ended_ms: Option<u64>,
    /// The estimated time of its end.
    expected_ms: Option<u64>,
    eta_s: Option<u64>,
}

/// The word for the kind of a job.
pub fn kind(job: &v1::Job) -> &'static str {
    match job.kind() {
        v1::JobKind::Unspecified => "unknown",
        v1::JobKind::Split => "split",
        v1::JobKind::Move => "move",
        v1::JobKind::Merge => "merge",
        v1::JobKind::Backup => "backup",
        v1::JobKind::Restore => "restore",
        v1::JobKind::Drill => "drill",
        v1::JobKind::Transfer => "transfer",
        v1::JobKind::Reconfigure => "reconfigure",
    }
}

impl From<&v1::Job> for Job {
    fn from(job: &v1::Job) -> Self {
        Self {
            id: job.id,
            kind: kind(job),
            state: state(job),
            by: if job.automatic { "cluster" } else { "operator" },
            tablet: nonzero(job.tablet_id),
            other: nonzero(job.other_tablet_id),
            children: job.child_tablet_ids.clone(),
            from: nonzero(job.from_server_id),
            to: nonzero(job.to_server_id),
            progress: f64::from(job.progress_per_mille) / 1_000.0,
            bytes: (job.bytes_total > 0).then_some(job.bytes),
            bytes_total: nonzero(job.bytes_total),
            backup: job.backup.as_ref().map(|backup| backup.backup_id.clone()),
            table_id: job.reconfiguration.map(|work| work.table_id),
            settings: job.reconfiguration.map(|work| work.after.into()),
            waits_for: nonempty(&job.waits_for),
            error: nonempty(&job.error),
            started_ms: nonzero(job.started_ms),
            ended_ms: nonzero(job.ended_ms),
            expected_ms: nonzero(job.expected_ms),
            eta_s: nonzero(job.expected_ms).map(|at| at.saturating_sub(wall_ms()) / 1_000),
        }
    }
}

/// The word for where a job stands.
pub fn state(job: &v1::Job) -> &'static str {
    match job.state() {
        v1::JobState::Unspecified => "unknown",
        v1::JobState::Running => "running",
        v1::JobState::Done => "done",
        v1::JobState::Failed => "failed",
        v1::JobState::Cancelled => "cancelled",
    }
}
