//! Drills: restores that are compared with the cluster, and dropped.

use super::flags::Wait;
use super::wire::{nonempty, nonzero, time_text};
use super::{Context, Route, job};
use crate::output::counted;
use crate::parse;
use clap::Args;
use ebla_client::v1;
use schemars::JsonSchema;
use serde::Serialize;
use std::fmt;

/// The routes of this file.
pub fn routes() -> Vec<Route> {
    vec![
        Route::call("POST /v1/backups:drill", "drillBackup", start)
            .about("operations", "Start a drill, as `ebla backup drill`")
            .errors(&[404]),
    ]
}

#[derive(Args, Debug)]
pub struct DrillBackup {
    /// Backup target; default: that of the cluster's only schedule
    #[arg(long, alias = "to", value_name = "URL")]
    pub from: Option<String>,
    /// Only this table; may be repeated
    #[arg(long = "table", value_parser = parse::name, value_name = "TABLE")]
    pub tables: Vec<String>,
    /// Download rate limit per server, in bytes per second; default: what half a CPU core can fetch
    #[arg(long, value_parser = parse::rate, value_name = "BYTES/s")]
    pub rate: Option<u64>,
    /// Start the drill and return without waiting
    #[arg(long)]
    pub no_wait: bool,
    #[command(flatten)]
    pub wait: Wait,
}

/// `ebla backup drill`.
pub async fn start(context: &Context, args: &DrillBackup) -> anyhow::Result<DrillJob> {
    let request = v1::DrillBackupRequest {
        url: args.from.clone().unwrap_or_default(),
        tables: args.tables.clone(),
        rate_bytes: args.rate.unwrap_or(0),
        by: context.caller.clone(),
    };
    Ok(DrillJob::from(&context.admin().drill_backup(request).await?))
}

/// A drill that has started, with its result.
#[derive(Serialize, JsonSchema)]
pub struct DrillJob {
    pub job: u64,
    /// The state of the job. The restore is proven once it is `done`.
    pub state: &'static str,
    pub url: String,
    /// Id of the backup that the restore begins with.
    pub id: String,
    /// The timestamp that is restored and compared.
    pub ts: String,
    /// The tables that are compared.
    pub tables: Vec<String>,
    /// Their rows, once it is done.
    pub rows: u64,
    pub skipped: Vec<SkippedTable>,
    pub warnings: Vec<String>,
}

impl From<&v1::Job> for DrillJob {
    fn from(job: &v1::Job) -> Self {
        let mut work = job.backup.clone().unwrap_or_default();
        work.restored_tables.retain(|name| work.skipped_tables.iter().all(|skipped| skipped.name != *name));
        Self {
            job: job.id,
            state: job::state(job),
            url: work.url,
            id: work.backup_id,
            ts: work.ts.to_string(),
            tables: work.restored_tables,
            rows: work.rows,
            skipped: skipped(work.skipped_tables),
            warnings: work.warnings,
        }
    }
}

/// A table that a drill has not compared.
#[derive(Serialize, JsonSchema)]
pub struct SkippedTable {
    pub table: String,
    pub reason: String,
}

fn skipped(tables: Vec<v1::SkippedTable>) -> Vec<SkippedTable> {
    tables.into_iter().map(|it| SkippedTable { table: it.name, reason: it.reason }).collect()
}

/// The last proof that a target can be restored.
#[derive(Serialize, JsonSchema)]
pub struct DrillStatus {
    url: String,
    /// When the drill ended; null if none has succeeded.
    proven: Option<String>,
    proven_ms: Option<u64>,
    /// The timestamp that it has restored.
    ts: Option<String>,
    job: Option<u64>,
    /// The tables that were equal.
    tables: u64,
    rows: u64,
    /// The tables of `--table`; empty for all.
    only_tables: Vec<String>,
    skipped: Vec<SkippedTable>,
    /// When a drill has failed that no later one has made up for.
    failed_ms: Option<u64>,
    error: Option<String>,
}

impl From<v1::DrillStatus> for DrillStatus {
    fn from(status: v1::DrillStatus) -> Self {
        Self {
            url: status.url,
            proven: time_text(status.proven_ms),
            proven_ms: nonzero(status.proven_ms),
            ts: nonzero(status.ts).map(|ts| ts.to_string()),
            job: nonzero(status.job_id),
            tables: status.tables,
            rows: status.rows,
            only_tables: status.only_tables,
            skipped: skipped(status.skipped_tables),
            failed_ms: nonzero(status.failed_ms),
            error: nonempty(&status.error),
        }
    }
}

impl fmt::Display for DrillStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { url, tables, rows, .. } = self;
        let (Some(time), Some(ts)) = (&self.proven, &self.ts) else {
            return write!(f, "no drill has proven a restore from {url}");
        };
        let (tables, rows) = (counted(*tables, "table", "tables"), counted(*rows, "row", "rows"));
        write!(f, "a restore from {url} was last proven at {time}, as of {ts}: {tables}, {rows}")?;
        if !self.only_tables.is_empty() {
            write!(f, "; only {}", self.only_tables.join(", "))?;
        }
        if !self.skipped.is_empty() {
            let names: Vec<&str> = self.skipped.iter().map(|it| it.table.as_str()).collect();
            write!(f, "; not compared: {}", names.join(", "))?;
        }
        Ok(())
    }
}
