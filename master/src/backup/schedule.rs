//! Automatic backups.

use super::{create_backup, open, outage, retention};
use crate::limits::{BACKUP_SCHEDULE_EVERY, BACKUP_STEP_TIMEOUT};
use crate::service::Shared;
use ebla_backup::{BackupError, TargetError};
use ebla_kernel::backup::schedule::{Due, due};
use ebla_kernel::meta::{Command, Schedule, SchedulePast, State, is_built_in_namespace};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1::{self, CreateBackupRequest};
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

/// The task of the schedule at `url`. Never returns.
pub(super) async fn run(shared: Shared, url: String) {
    loop {
        if let Err(error) = look(&shared, &url).await
            // Another backup was faster.
            && error.reason != Reason::JobConflict
        {
            not_begun(&shared, &url, &error).await;
        }
        sleep(BACKUP_SCHEDULE_EVERY).await;
    }
}

/// If a backup is due, deletes what is kept no longer, and begins it.
async fn look(shared: &Shared, url: &str) -> Result<(), ApiError> {
    let Some((schedule, _)) = due_now(shared, url).filter(|_| outage::may_be_free(shared)) else {
        return Ok(());
    };
    // A backup to a silent target would only be in the way of the others.
    let answers = async {
        match schedule.past.failures {
            0 => open(url).await?.timeline_ids().await.map(drop),
            _ => outage::probe(url).await,
        }
    };
    // After another error it goes on, because the deletion of old backups may make room at a full target.
    if let Err(error @ BackupError::Target(TargetError::Unavailable(_))) = in_time(url, answers).await? {
        return Err(ApiError::from(&error));
    }
    outage::make_way(shared, url).await;
    if shared.raft.view().state().backup_running().is_some() {
        return Ok(());
    }
    if schedule.past.last.is_some() {
        retention::enforce(shared, &schedule).await;
    }
    // It may have changed meanwhile.
    let Some((schedule, parent)) = due_now(shared, url) else { return Ok(()) };
    in_time(url, begin(shared, &schedule, parent)).await?
}

/// The schedule if a backup is due, and the parent of that; empty for a full one.
fn due_now(shared: &Shared, url: &str) -> Option<(Schedule, String)> {
    let schedule = shared.raft.view().state().schedules().find(|schedule| schedule.url == url)?.clone();
    let parent = match due(shared.now_ms(), schedule.rhythm(), schedule.so_far()) {
        Due::Later(_) => return None,
        Due::Full => String::new(),
        Due::Incremental(_) => schedule.past.last.as_ref().map(|(id, _)| id.clone()).unwrap_or_default(),
    };
    Some((schedule, parent))
}

async fn in_time<T>(url: &str, step: impl Future<Output = T>) -> Result<T, ApiError> {
    timeout(BACKUP_STEP_TIMEOUT, step).await.map_err(|_| {
        ApiError::new(
            Reason::Unavailable,
            format!("{url} answers too slowly: check the target and the network"),
        )
    })
}

async fn begin(shared: &Shared, schedule: &Schedule, parent: String) -> Result<(), ApiError> {
    let mut tables = schedule.tables.clone();
    tables
        .retain(|name| is_built_in_namespace(name) || shared.raft.view().state().table_named(name).is_some());
    // No names would stand for all tables.
    let tables = if tables.is_empty() { &schedule.tables } else { &tables };
    let request = |parent_id: String| CreateBackupRequest {
        url: schedule.url.clone(),
        tables: tables.clone(),
        at_ts: 0,
        parent_id,
        rate_bytes: schedule.rate_bytes,
        encrypted: !schedule.key_id.is_empty(),
        by: schedule.by.clone(),
        ago_ms: 0,
        allow_partial: false,
        unencrypted: schedule.key_id.is_empty(),
    };
    if !parent.is_empty() {
        match create_backup(shared, request(parent.clone()), true).await {
            Ok(_) => return Ok(()),
            Err(error) if error.reason == Reason::JobConflict => return Err(error),
            // The parent may be deleted, have another key, or end a chain that is full.
            Err(error) => info!(
                parent,
                error = error.message,
                "an incremental backup is not possible: the master takes a full one"
            ),
        }
    }
    create_backup(shared, request(String::new()), true).await.map(drop)
}

/// Records the failure: `ebla status` shows it, and the leading master tries again later.
async fn not_begun(shared: &Shared, url: &str, error: &ApiError) {
    warn!(url, error = error.message, "a scheduled backup did not start");
    let (url, error, time_ms) = (url.to_owned(), error.message.clone(), shared.now_ms());
    // The next leading master looks again.
    let _ = shared.raft.propose(Command::FailSchedule { url, error, time_ms }).await;
}

/// A schedule for the wire, as it stands at wall time `now_ms`.
pub(crate) fn schedule_to_wire(state: &State, schedule: &Schedule, now_ms: u64) -> v1::BackupSchedule {
    let next_ms = match due(now_ms, schedule.rhythm(), schedule.so_far()) {
        Due::Later(at_ms) => at_ms,
        Due::Full | Due::Incremental(_) => now_ms,
    };
    let (last_backup_id, last_ts) = schedule.past.last.clone().unwrap_or_default();
    v1::BackupSchedule {
        url: schedule.url.clone(),
        every_ms: schedule.every_ms,
        full_every_ms: schedule.full_every_ms,
        keep: schedule.keep,
        tables: schedule.tables.clone(),
        rate_bytes: schedule.rate_bytes,
        encrypted: !schedule.key_id.is_empty(),
        by: schedule.by.clone(),
        last_backup_id,
        last_ts: last_ts.0,
        started_ms: schedule.past.started_ms.unwrap_or(0),
        next_ms,
        drill_every_ms: state.drill_every_ms(&schedule.url),
        failures: schedule.past.failures,
        error: schedule.past.error.clone().unwrap_or_default(),
    }
}

/// A schedule as an operator sets it; `key_id` names the key if files are to be encrypted.
pub(crate) fn wire_schedule(wire: v1::BackupSchedule, key_id: String) -> Schedule {
    Schedule {
        url: wire.url,
        every_ms: wire.every_ms,
        full_every_ms: wire.full_every_ms,
        keep: wire.keep,
        tables: wire.tables,
        rate_bytes: wire.rate_bytes,
        key_id,
        by: wire.by,
        past: SchedulePast::default(),
    }
}
