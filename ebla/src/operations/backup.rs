//! Backups and restores: start them, and list past attempts.

use super::flags::Wait;
use super::wire::{nonempty, nonzero, time_text};
use super::{Context, Route, job};
use crate::parse;
use clap::Args;
use ebla_client::v1;
use ebla_proto::clock::whole_ms;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::json;

/// The routes of this file.
pub fn routes() -> Vec<Route> {
    vec![
        Route::change("POST /v1/backups", "createBackup", create)
            .about("operations", "Start a backup, as `ebla backup create`")
            .errors(&[404]),
        Route::change("POST /v1/backups:restore", "restoreBackup", restore)
            .about("operations", "Start a restore, as `ebla backup restore`")
            .range("replicas", 1, 7)
            .field("table", json!({ "type": ["array", "string"] }))
            .errors(&[404]),
        Route::call("GET /v1/backups/log", "listBackupAttempts", attempts)
            .about("operations", "List backup and restore attempts, as `ebla backup log`"),
    ]
}

#[derive(Args, Debug)]
pub struct CreateBackup {
    /// Backup target: s3://BUCKET/PREFIX, or file:///DIRECTORY for a directory shared by all servers
    #[arg(long, alias = "from", value_name = "URL")]
    pub to: String,
    /// Only this table; may be repeated
    #[arg(long = "table", value_parser = parse::name, value_name = "TABLE")]
    pub tables: Vec<String>,
    /// Timestamp of the snapshot; `now` includes every write acknowledged so far
    #[arg(
        long,
        default_value = "now",
        allow_hyphen_values = true,
        value_parser = parse::at_or_now,
        value_name = "TS|now"
    )]
    pub at: parse::AtOrNow,
    /// Take an incremental backup: only the changes since this backup at the same target
    #[arg(long, value_parser = parse::name, value_name = "ID")]
    pub incremental_from: Option<String>,
    /// Upload rate limit per server, in bytes per second; default: what one idle CPU core can send
    #[arg(long, value_parser = parse::rate, value_name = "BYTES/s")]
    pub rate: Option<u64>,
    /// Fail if the servers have no backup key; with a key, the backup is encrypted by default
    #[arg(long)]
    pub encrypt: bool,
    /// Do not encrypt, although the servers have a backup key
    #[arg(long, conflicts_with = "encrypt")]
    pub no_encrypt: bool,
    /// Succeed although the backup lacks tables that are unavailable or whose retention does not reach back to --at, or
    /// writes to crdt tables that only cut-off servers have
    #[arg(long)]
    pub allow_partial: bool,
    /// Wait until the backup is done
    #[arg(long = "wait")]
    pub until_done: bool,
    #[command(flatten)]
    pub wait: Wait,
}

/// `ebla backup create`.
pub async fn create(context: &Context, args: &CreateBackup) -> anyhow::Result<BackupJob> {
    let request = v1::CreateBackupRequest {
        url: args.to.clone(),
        tables: args.tables.clone(),
        at_ts: args.at.0.map_or(0, |at| at.ts.0),
        // 0 stands for no age.
        ago_ms: args.at.0.and_then(|at| at.ago).map_or(0, |ago| whole_ms(ago).max(1)),
        parent_id: args.incremental_from.clone().unwrap_or_default(),
        rate_bytes: args.rate.unwrap_or(0),
        encrypted: args.encrypt,
        allow_partial: args.allow_partial,
        unencrypted: args.no_encrypt,
        by: context.caller.clone(),
    };
    Ok(BackupJob::from(&context.admin().create_backup(request).await?))
}

/// A backup that has started, with its progress.
#[derive(Serialize, JsonSchema)]
pub struct BackupJob {
    id: String,
    pub job: u64,
    /// The timestamp of the snapshot; null until it is chosen.
    ts: Option<String>,
    bytes: u64,
    rows: u64,
    files: u64,
    tables: u64,
    /// The backup that an incremental one builds on.
    parent: Option<String>,
    /// The state of the job.
    state: &'static str,
    url: String,
    /// The tables or writes that a partial backup leaves out. Absent if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

impl From<&v1::Job> for BackupJob {
    fn from(job: &v1::Job) -> Self {
        let work = job.backup.clone().unwrap_or_default();
        Self {
            id: work.backup_id,
            job: job.id,
            ts: nonzero(work.ts).map(|ts| ts.to_string()),
            bytes: work.bytes,
            rows: work.rows,
            files: work.files,
            tables: work.tables,
            parent: nonempty(&work.parent_id),
            state: job::state(job),
            url: work.url,
            warnings: work.warnings,
        }
    }
}

#[derive(Args, Debug)]
pub struct RestoreBackup {
    /// Backup target: s3://BUCKET/PREFIX, or file:///DIRECTORY for a directory shared by all servers
    #[arg(long, alias = "to", value_name = "URL")]
    pub from: String,
    /// Id of the backup; default: the newest backup or moment at the target, preferably of this cluster
    #[arg(long, value_parser = parse::name, value_name = "ID")]
    pub id: Option<String>,
    /// Restore a continuous backup as of this timestamp or time, such as 2027-01-02T10:00:00Z or -5m
    #[arg(long, allow_hyphen_values = true, value_parser = parse::at, value_name = "TS")]
    pub at: Option<parse::At>,
    /// Id of the timeline; default: the one that reaches furthest, preferably of this cluster
    #[arg(long, value_parser = parse::name, value_name = "ID")]
    pub timeline: Option<String>,
    /// Only this table; may be repeated
    #[arg(long = "table", value_parser = parse::name, value_name = "TABLE")]
    pub tables: Vec<String>,
    /// Restore the table under this name
    #[arg(long = "as", requires = "tables", value_parser = parse::name, value_name = "NEWNAME")]
    pub new_name: Option<String>,
    /// Only the rows with this prefix; needs one --table
    #[arg(long, requires = "tables", allow_hyphen_values = true, value_name = "P")]
    pub prefix: Option<std::ffi::OsString>,
    /// Replication factor (copies of each tablet); default: that of the original table
    #[arg(long, value_parser = parse::copies, value_name = "R")]
    pub replicas: Option<u8>,
    /// Download rate limit per server, in bytes per second; default: what half a CPU core can fetch
    #[arg(long, value_parser = parse::rate, value_name = "BYTES/s")]
    pub rate: Option<u64>,
    /// Start the restore and return without waiting
    #[arg(long)]
    pub no_wait: bool,
    #[command(flatten)]
    pub wait: Wait,
}

/// `ebla backup restore`.
pub async fn restore(context: &Context, args: &RestoreBackup) -> anyhow::Result<RestoreJob> {
    let prefix = args.prefix.as_ref().map(|prefix| context.notation.argument(prefix)).unwrap_or_default();
    if !prefix.is_empty() {
        ebla_client::internal::AsInternal::internal(&context.client)
            .require_version_6("restores of a prefix")
            .await?;
    }
    let request = v1::RestoreBackupRequest {
        prefix,
        url: args.from.clone(),
        backup_id: args.id.clone().unwrap_or_default(),
        tables: args.tables.iter().flat_map(|list| list.split(',')).map(str::to_owned).collect(),
        new_name: args.new_name.clone().unwrap_or_default(),
        replicas: args.replicas.map_or(0, u32::from),
        rate_bytes: args.rate.unwrap_or(0),
        by: context.caller.clone(),
        moment: (args.at.is_some() || args.timeline.is_some()).then(|| v1::Moment {
            timeline: args.timeline.clone().unwrap_or_default(),
            // 0 stands for none.
            at_ts: args.at.map_or(0, |at| at.ts.0.max(1)),
            ago_ms: args.at.and_then(|at| at.ago).map_or(0, |ago| whole_ms(ago).max(1)),
        }),
    };
    Ok(RestoreJob::from(&context.admin().restore_backup(request).await?))
}

/// A restore that has started, with its progress.
#[derive(Serialize, JsonSchema)]
pub struct RestoreJob {
    pub job: u64,
    /// The restored table, if there is exactly one.
    table: Option<String>,
    pub tables: Vec<String>,
    /// Encrypted tables that were skipped because the target lacks their keys.
    pub left_out: Vec<String>,
    /// Null for a restore to a moment, which does not count them.
    pub rows: Option<u64>,
    bytes: u64,
    pub ts: String,
    /// Id of the backup.
    id: String,
    /// The state of the job.
    pub state: &'static str,
    cluster_id: Option<String>,
    /// Set for a restore to a moment. `id` and `bytes` are then those of the backup that it begins with.
    pub timeline: Option<String>,
    pub warnings: Vec<String>,
}

impl RestoreJob {
    /// The same restore at a later state of its job. Only the masters' first answer has the fields that stay.
    pub fn updated(mut self, job: &v1::Job) -> Self {
        let later = Self::from(job);
        if later.id != self.id {
            self.warnings.push(format!(
                "backup {} is damaged, so the restore has begun with the older backup {}: run `ebla backup verify`",
                self.id, later.id
            ));
        }
        Self {
            rows: later.rows.filter(|_| self.timeline.is_none()),
            left_out: self.left_out,
            cluster_id: self.cluster_id,
            timeline: self.timeline,
            warnings: self.warnings,
            ..later
        }
    }
}

impl From<&v1::Job> for RestoreJob {
    fn from(job: &v1::Job) -> Self {
        let work = job.backup.clone().unwrap_or_default();
        Self {
            job: job.id,
            table: work.restored_tables.first().filter(|_| work.restored_tables.len() == 1).cloned(),
            tables: work.restored_tables,
            left_out: work.left_out,
            rows: work.timeline.is_empty().then_some(work.rows),
            bytes: work.bytes,
            ts: work.ts.to_string(),
            id: work.backup_id,
            state: job::state(job),
            cluster_id: nonempty(&work.cluster_id),
            timeline: nonempty(&work.timeline),
            warnings: work.warnings,
        }
    }
}

/// `ebla backup log`.
pub async fn attempts(context: &Context, _: &Wait) -> anyhow::Result<Vec<BackupAttempt>> {
    Ok(context.admin().list_backup_attempts().await?.iter().map(BackupAttempt::from).collect())
}

/// An attempt to back up or restore, with its result.
#[derive(Serialize, JsonSchema)]
pub struct BackupAttempt {
    job: u64,
    /// `backup`, `restore` or `drill`.
    kind: &'static str,
    id: String,
    url: String,
    parent: Option<String>,
    state: &'static str,
    /// Who started it.
    by: String,
    scheduled: bool,
    started: Option<String>,
    started_ms: u64,
    ended_ms: Option<u64>,
    duration_ms: Option<u64>,
    ts: Option<String>,
    tables: u64,
    /// Null if a restore has counted none. A restore to a moment never does.
    rows: Option<u64>,
    bytes: u64,
    error: Option<String>,
}

impl From<&v1::Job> for BackupAttempt {
    fn from(attempt: &v1::Job) -> Self {
        let work = attempt.backup.clone().unwrap_or_default();
        Self {
            job: attempt.id,
            kind: job::kind(attempt),
            id: work.backup_id,
            url: work.url,
            parent: nonempty(&work.parent_id),
            state: job::state(attempt),
            by: work.by,
            scheduled: work.scheduled,
            started: time_text(attempt.started_ms),
            started_ms: attempt.started_ms,
            ended_ms: nonzero(attempt.ended_ms),
            duration_ms: nonzero(attempt.ended_ms)
                .map(|ended_ms| ended_ms.saturating_sub(attempt.started_ms)),
            ts: nonzero(work.ts).map(|ts| ts.to_string()),
            tables: work.tables,
            rows: Some(work.rows).filter(|rows| *rows > 0 || attempt.kind() != v1::JobKind::Restore),
            bytes: work.bytes,
            error: nonempty(&attempt.error),
        }
    }
}
