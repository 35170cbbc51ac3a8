//! Backup schedules: automatic backups at regular intervals.

use super::flags::Wait;
use super::wire::{nonempty, nonzero, time_text};
use super::{Context, Route};
use crate::parse;
use clap::Args;
use ebla_client::v1;
use ebla_proto::clock::whole_ms;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::json;
use std::time::Duration;

/// How often a full backup is made unless it is said.
const FULL_EVERY: Duration = Duration::from_secs(24 * 60 * 60);

/// The routes of this file.
pub fn routes() -> Vec<Route> {
    vec![
        Route::call("GET /v1/backups/schedules", "listBackupSchedules", list)
            .about("operations", "List backup schedules, as `ebla backup schedule list`"),
        Route::call("POST /v1/backups/schedules", "setBackupSchedule", set)
            .about("operations", "Back up at regular intervals, as `ebla backup schedule set`")
            .field("keep", json!({ "minimum": 1 }))
            .field("rate", json!({ "type": ["integer", "string"] })),
        Route::call("DELETE /v1/backups/schedules", "removeBackupSchedule", remove)
            .about("operations", "Remove a target's schedule, as `ebla backup schedule remove`")
            .errors(&[404]),
    ]
}

/// `ebla backup schedule list`.
pub async fn list(context: &Context, _: &Wait) -> anyhow::Result<Vec<Schedule>> {
    let (schedules, continuous) =
        (context.admin().list_backup_schedules().await?, context.admin().continuous_url().await?);
    Ok(schedules.iter().map(|schedule| Schedule::new(schedule, continuous.as_deref())).collect())
}

#[derive(Args, Debug)]
pub struct SetSchedule {
    /// Backup target: s3://BUCKET/PREFIX or file:///DIRECTORY
    #[arg(long, alias = "from", value_name = "URL")]
    pub to: String,
    /// Interval between backups, from start to start
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    pub every: Duration,
    /// Interval between full backups, from start to start; default: 24h
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    pub full_every: Option<Duration>,
    /// Number of backups to keep, in addition to the backups they depend on
    #[arg(long, default_value = "7", value_parser = clap::value_parser!(u32).range(1..), value_name = "N")]
    pub keep: u32,
    /// Only this table; may be repeated
    #[arg(long = "table", value_parser = parse::name, value_name = "TABLE")]
    pub tables: Vec<String>,
    /// Upload rate limit per server, in bytes per second; default: what one idle CPU core can send
    #[arg(long, value_parser = parse::rate, value_name = "BYTES/s")]
    pub rate: Option<u64>,
    /// Encrypt the files with the servers' backup key (EBLA_BACKUP_KEY_FILE)
    #[arg(long)]
    pub encrypt: bool,
    /// Also write the changes of each second, for restores to any moment and for standbys; it stays on until the
    /// schedule is removed
    #[arg(long)]
    pub continuous: bool,
    #[command(flatten)]
    pub wait: Wait,
}

/// `ebla backup schedule set`.
pub async fn set(context: &Context, args: &SetSchedule) -> anyhow::Result<Schedule> {
    let schedule = v1::BackupSchedule {
        url: args.to.clone(),
        every_ms: whole_ms(args.every),
        // By default, every backup is a full one if backups are less frequent than daily.
        full_every_ms: whole_ms(args.full_every.unwrap_or(FULL_EVERY.max(args.every))),
        keep: args.keep,
        tables: args.tables.clone(),
        rate_bytes: args.rate.unwrap_or(0),
        encrypted: args.encrypt,
        by: context.caller.clone(),
        ..v1::BackupSchedule::default()
    };
    let admin = context.admin();
    let set = if args.continuous {
        admin.set_continuous_schedule(schedule).await?
    } else {
        admin.set_backup_schedule(schedule).await?
    };
    Ok(Schedule::new(&set, admin.continuous_url().await?.as_deref()))
}

/// A backup schedule, with the result of its latest backup.
#[derive(Serialize, JsonSchema)]
pub struct Schedule {
    pub url: String,
    pub every_s: f64,
    full_every_s: f64,
    keep: u32,
    /// Empty for all tables.
    tables: Vec<String>,
    /// The upload limit per server, in bytes per second.
    rate: Option<u64>,
    encrypted: bool,
    /// Whether it also writes the changes of each second.
    pub continuous: bool,
    by: String,
    last_id: Option<String>,
    last_ts: Option<String>,
    started_ms: Option<u64>,
    next: Option<String>,
    next_ms: u64,
    failures: u32,
    error: Option<String>,
}

impl Schedule {
    /// `continuous` is the URL of the cluster's continuous schedule.
    pub(super) fn new(schedule: &v1::BackupSchedule, continuous: Option<&str>) -> Self {
        Self {
            continuous: continuous == Some(&schedule.url),
            url: schedule.url.clone(),
            every_s: schedule.every_ms as f64 / 1_000.0,
            full_every_s: schedule.full_every_ms as f64 / 1_000.0,
            keep: schedule.keep,
            tables: schedule.tables.clone(),
            rate: nonzero(schedule.rate_bytes),
            encrypted: schedule.encrypted,
            by: schedule.by.clone(),
            last_id: nonempty(&schedule.last_backup_id),
            last_ts: nonzero(schedule.last_ts).map(|ts| ts.to_string()),
            started_ms: nonzero(schedule.started_ms),
            next: time_text(schedule.next_ms),
            next_ms: schedule.next_ms,
            failures: schedule.failures,
            error: nonempty(&schedule.error),
        }
    }
}

#[derive(Args, Debug)]
pub struct RemoveSchedule {
    /// Backup target: s3://BUCKET/PREFIX or file:///DIRECTORY
    #[arg(long, alias = "from", value_name = "URL")]
    pub to: String,
    #[command(flatten)]
    pub wait: Wait,
}

/// `ebla backup schedule remove`.
pub async fn remove(context: &Context, args: &RemoveSchedule) -> anyhow::Result<RemovedSchedule> {
    context.admin().remove_backup_schedule(&args.to).await?;
    Ok(RemovedSchedule { removed: args.to.clone() })
}

/// A schedule that was removed.
#[derive(Serialize, JsonSchema)]
pub struct RemovedSchedule {
    /// Its target.
    removed: String,
}
