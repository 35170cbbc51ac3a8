//! Backup schedules: automatic backups at regular intervals.

use super::consent::Consent;
use super::flags::Wait;
use super::wire::{nonempty, nonzero, time_text};
use super::{Context, Route};
use crate::exit::Failure;
use crate::parse;
use clap::Args;
use ebla_client::v1;
use ebla_proto::clock::whole_ms;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::json;
use std::time::Duration;

/// The routes of this file.
pub fn routes() -> Vec<Route> {
    vec![
        Route::call("GET /v1/backups/schedules", "listBackupSchedules", list)
            .about("operations", "List backup schedules, as `ebla backup schedule list`"),
        Route::change("POST /v1/backups/schedules", "setBackupSchedule", set)
            .about("operations", "Back up at regular intervals, as `ebla backup schedule set`")
            .field("keep", json!({ "minimum": 1 }))
            .field("rate", json!({ "type": ["integer", "string"] })),
        Route::change("DELETE /v1/backups/schedules", "removeBackupSchedule", remove)
            .about("operations", "Remove a target's schedule, as `ebla backup schedule remove`")
            .errors(&[404]),
    ]
}

/// `ebla backup schedule list`.
pub async fn list(context: &Context, _: &Wait) -> anyhow::Result<Vec<Schedule>> {
    let listed = context.admin().list_backup_schedules().await?;
    Ok(listed
        .schedules
        .iter()
        .map(|schedule| Schedule::new(schedule, Some(&listed.continuous_url)))
        .collect())
}

#[derive(Args, Debug)]
pub struct SetSchedule {
    /// Backup target: s3://BUCKET/PREFIX or file:///DIRECTORY
    #[arg(long, alias = "from", value_name = "URL")]
    pub to: String,
    /// Interval between backups, from start to start; a new schedule needs it
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    pub every: Option<Duration>,
    /// Interval between full backups, from start to start; in a new schedule: 24h
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    pub full_every: Option<Duration>,
    /// Number of backups to keep, in addition to the backups they depend on; in a new schedule: 7
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..), value_name = "N")]
    pub keep: Option<u32>,
    /// Only this table; may be repeated
    #[arg(long = "table", value_parser = parse::name, value_name = "TABLE")]
    pub tables: Vec<String>,
    /// Back up all tables again
    #[arg(long, conflicts_with = "tables")]
    pub all_tables: bool,
    /// Upload rate limit per server, in bytes per second; without one: what one idle CPU core can send
    #[arg(long, value_parser = parse::rate, value_name = "BYTES/s")]
    pub rate: Option<u64>,
    /// Remove the rate limit
    #[arg(long, conflicts_with = "rate")]
    pub no_rate: bool,
    /// Encrypt the files with the servers' backup key (EBLA_BACKUP_KEY_FILE); a new schedule does so if they have one
    #[arg(long)]
    pub encrypt: bool,
    /// Do not encrypt the files
    #[arg(long, conflicts_with = "encrypt")]
    pub no_encrypt: bool,
    /// Also write the changes of each second, for restores to any moment and for standbys
    #[arg(long)]
    pub continuous: bool,
    /// Stop writing the changes of each second; this ends the timeline
    #[arg(long, conflicts_with = "continuous")]
    pub no_continuous: bool,
    /// Interval between drills, which prove a restore as `ebla backup drill` does
    #[arg(long, value_parser = parse::duration, value_name = "DURATION")]
    pub drill_every: Option<Duration>,
    /// Stop the drills
    #[arg(long, conflicts_with = "drill_every")]
    pub no_drill: bool,
    #[command(flatten)]
    pub consent: Consent,
    #[command(flatten)]
    pub wait: Wait,
}

/// What a lower `--keep` deletes, if anything.
pub async fn loss(context: &Context, args: &SetSchedule) -> anyhow::Result<Option<String>> {
    // The masters refuse a bad URL.
    let (Some(keep), Ok(location)) = (args.keep, ebla_backup::Location::parse(&args.to)) else {
        return Ok(None);
    };
    let (url, schedules) = (location.to_string(), context.admin().list_backup_schedules().await?.schedules);
    let longer = schedules.iter().find(|schedule| schedule.url == url && keep < schedule.keep);
    Ok(longer.map(|old| format!("the schedule keeps {} backups, and would delete all but {keep}", old.keep)))
}

/// `ebla backup schedule set`.
pub async fn set(context: &Context, args: &SetSchedule) -> anyhow::Result<Schedule> {
    // In the request, 0 stands for the present value.
    let intervals = [args.every, args.full_every, args.drill_every].map(|interval| interval.map(whole_ms));
    if intervals.contains(&Some(0)) {
        return Err(Failure::usage(
            "an interval between backups or drills is at least 1s: give a longer one",
        )
        .into());
    }
    args.consent.check(loss(context, args)).await?;
    let [every_ms, full_every_ms, drill_every_ms] = intervals.map(Option::unwrap_or_default);
    let schedule = v1::BackupSchedule {
        url: args.to.clone(),
        every_ms,
        full_every_ms,
        drill_every_ms,
        keep: args.keep.unwrap_or(0),
        tables: args.tables.clone(),
        rate_bytes: args.rate.unwrap_or(0),
        encrypted: args.encrypt,
        by: context.caller.clone(),
        ..v1::BackupSchedule::default()
    };
    let request = v1::SetBackupScheduleRequest {
        schedule: Some(schedule),
        all_tables: args.all_tables,
        unlimited_rate: args.no_rate,
        unencrypted: args.no_encrypt,
        no_drill: args.no_drill,
        continuous: (args.continuous || args.no_continuous).then_some(args.continuous),
    };
    let admin = context.admin();
    let set = admin.set_backup_schedule(request).await?;
    Ok(Schedule::new(&set, Some(&admin.list_backup_schedules().await?.continuous_url)))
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
    /// The interval between drills; null for none.
    pub drill_every_s: Option<f64>,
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
            drill_every_s: nonzero(schedule.drill_every_ms).map(|ms| ms as f64 / 1_000.0),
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
