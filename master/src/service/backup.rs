//! Backups, restores and schedules, for people.

use super::Shared;
use super::answers::{no_table, unexpected};
use crate::backup::drill;
use crate::backup::timeline::{self, WantedMoment};
use crate::backup::{
    Restoring, create_backup, is_of_backups, key_of, one_url, restore_backup, schedule_to_wire, wire_schedule,
};
use crate::limits::{BACKUPS_KEPT, FULL_BACKUP_EVERY_MS};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::limits::BACKUP_EVERY_MS_MIN;
use ebla_kernel::meta::{
    BackupWish, ClusterVersion, Command, Job, RefusedWish, Rejection, Reply, RestoreWish, Schedule, State,
    is_built_in_namespace, is_system_name,
};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::split::job_to_wire;
use ebla_proto::v1::{
    self, CreateBackupRequest, CreateBackupResponse, ListBackupAttemptsResponse, ListBackupSchedulesResponse,
    RemoveBackupScheduleRequest, RemoveBackupScheduleResponse, RestoreBackupRequest, RestoreBackupResponse,
    SetBackupScheduleRequest, SetBackupScheduleResponse,
};

fn wire(shared: &Shared, job: &Job) -> v1::Job {
    job_to_wire(job, None, shared.now_ms())
}

/// Begins a backup.
pub(super) async fn create(
    shared: &Shared,
    request: CreateBackupRequest,
) -> Result<CreateBackupResponse, ApiError> {
    let (wish, started_ms) = (refused_backup(&request), shared.now_ms());
    match create_backup(shared, request, false).await {
        Ok((job, warnings)) => {
            let mut job = wire(shared, &job);
            if let Some(backup) = &mut job.backup {
                backup.warnings = warnings;
            }
            Ok(CreateBackupResponse { job: Some(job) })
        }
        Err(error) => Err(noted(shared, wish, started_ms, error).await),
    }
}

/// Begins to bring tables back.
pub(super) async fn restore(
    shared: &Shared,
    request: RestoreBackupRequest,
) -> Result<RestoreBackupResponse, ApiError> {
    let (wish, started_ms) = (refused_restore(&request), shared.now_ms());
    match begin_restore(shared, request).await {
        Ok(Restoring { job, cluster_id, left_out, warnings, timeline }) => {
            let mut job = wire(shared, &job);
            if let Some(backup) = &mut job.backup {
                (backup.cluster_id, backup.left_out, backup.warnings) = (cluster_id, left_out, warnings);
                backup.timeline = timeline.unwrap_or_default();
            }
            Ok(RestoreBackupResponse { job: Some(job) })
        }
        Err(error) => Err(noted(shared, wish, started_ms, error).await),
    }
}

/// The same without a record of a refusal.
pub(super) async fn begin_restore(
    shared: &Shared,
    request: RestoreBackupRequest,
) -> Result<Restoring, ApiError> {
    let moment = request.moment.clone().map(|v1::Moment { timeline, at_ts, ago_ms }| {
        let at = match ago_ms {
            0 => (at_ts != 0).then_some(Hlc(at_ts)),
            ago_ms => Some(Hlc::new(shared.now_ms().saturating_sub(ago_ms), u16::MAX)),
        };
        WantedMoment { timeline, at }
    });
    restore_backup(shared, request, moment).await
}

/// Begins a drill.
pub(super) async fn drill(
    shared: &Shared,
    request: v1::DrillBackupRequest,
) -> Result<v1::DrillBackupResponse, ApiError> {
    let (job, warnings) = drill::drill_backup(shared, request).await?;
    let mut job = wire(shared, &job);
    job.backup.get_or_insert_default().warnings = warnings;
    Ok(v1::DrillBackupResponse { job: Some(job) })
}

/// What a request asked for, without what only a look at the target tells.
fn refused_backup(request: &CreateBackupRequest) -> RefusedWish {
    let parent = (!request.parent_id.is_empty()).then(|| (request.parent_id.clone(), Hlc::MIN));
    RefusedWish::Backup(BackupWish {
        backup: String::new(),
        url: request.url.clone(),
        tables: Vec::new(),
        parent,
        at: (request.at_ts != 0).then_some(Hlc(request.at_ts)),
        safe: Hlc::MIN,
        rate_bytes: request.rate_bytes,
        key_id: String::new(),
        by: request.by.clone(),
        scheduled: false,
    })
}

fn refused_restore(request: &RestoreBackupRequest) -> RefusedWish {
    RefusedWish::Restore(RestoreWish {
        backup: request.backup_id.clone(),
        url: request.url.clone(),
        ts: Hlc::MIN,
        tables: Vec::new(),
        replicas: None,
        rate_bytes: request.rate_bytes,
        by: request.by.clone(),
    })
}

/// Keeps a refusal for audits, unless the request made no sense or another master is to be asked. The caller
/// gets the refusal even if the masters cannot record it.
async fn noted(shared: &Shared, wish: RefusedWish, started_ms: u64, error: ApiError) -> ApiError {
    let is_kept = !matches!(
        error.reason,
        Reason::BadRequest | Reason::NotLeader | Reason::Unavailable | Reason::TimedOut | Reason::Internal
    );
    if is_kept {
        let (text, ended_ms) = (error.message.clone(), shared.now_ms());
        let command = Command::RecordRefusal { wish, error: text, started_ms, ended_ms };
        let _ = shared.raft.propose(command).await;
    }
    error
}

/// Backups and restores with their results, those under way included.
pub(super) async fn attempts(shared: &Shared) -> Result<ListBackupAttemptsResponse, ApiError> {
    shared.confirm_leading().await?;
    let state = shared.raft.view().state();
    let running = state.jobs_running().filter(|job| is_of_backups(job));
    let attempts = state.backup_attempts().chain(running).map(|job| wire(shared, job));
    Ok(ListBackupAttemptsResponse { attempts: super::job::listed(attempts) })
}

/// Sets the schedule of a target, which must be one that can be used. It keeps the settings that the request does not name.
pub(super) async fn set_schedule(
    shared: &Shared,
    request: SetBackupScheduleRequest,
) -> Result<SetBackupScheduleResponse, ApiError> {
    shared.confirm_leading().await?;
    let named =
        request.schedule.as_ref().ok_or_else(|| ApiError::new(Reason::BadRequest, "name a schedule"))?;
    if let Some(missing) = named.tables.iter().find(|name| is_missing(shared, name)) {
        return Err(no_table(missing));
    }
    let url = one_url(&named.url)?;
    let present = all(&shared.raft.view().state(), 0).into_iter().find(|schedule| schedule.url == url);
    let wanted = completed(&request, present.as_ref())?;
    let drill_every_ms = wanted.drill_every_ms;
    if drill_every_ms > 0 && shared.raft.view().state().cluster_version() < ClusterVersion::SIXTH {
        return Err(Rejection::NeedsVersion(ClusterVersion::SIXTH).into());
    }
    let encrypts_by_default =
        present.is_none() && !request.unencrypted && key_of(&wanted.url, true).await.is_ok();
    let key_id = key_of(&wanted.url, wanted.encrypted || encrypts_by_default).await?;
    let schedule = wire_schedule(v1::BackupSchedule { url: url.clone(), ..wanted }, key_id);
    let has_timeline = shared.raft.view().state().archive().timeline.as_ref().is_some_and(|it| it.url == url);
    match request.continuous {
        Some(true) => timeline::start(shared, schedule).await?,
        Some(false) if has_timeline => end_timeline(shared, schedule).await?,
        Some(false) | None => propose(shared, Command::SetSchedule { schedule: Box::new(schedule) }).await?,
    }
    drill::set_interval(shared, &url, drill_every_ms).await?;
    let schedules = all(&shared.raft.view().state(), shared.now_ms());
    Ok(SetBackupScheduleResponse { schedule: schedules.into_iter().find(|schedule| schedule.url == url) })
}

/// The schedule of a request, with the `present` settings or the defaults for those that it does not name.
fn completed(
    request: &SetBackupScheduleRequest,
    present: Option<&v1::BackupSchedule>,
) -> Result<v1::BackupSchedule, ApiError> {
    let named = request.schedule.clone().unwrap_or_default();
    let refuse = |hint| Err(ApiError::new(Reason::BadRequest, hint));
    if request.all_tables && !named.tables.is_empty()
        || request.unlimited_rate && named.rate_bytes > 0
        || request.unencrypted && named.encrypted
        || request.no_drill && named.drill_every_ms > 0
    {
        return refuse("the request both sets a setting and turns it off: leave one out");
    }
    // This may be the retry of a request that has removed the schedule to end its timeline.
    if present.is_none() && request.continuous == Some(false) {
        return refuse("the target has no schedule: name all its settings, and leave --no-continuous out");
    }
    if present.is_none() && named.every_ms == 0 {
        return refuse("the target has no schedule yet: give --every");
    }
    if (1..BACKUP_EVERY_MS_MIN).contains(&named.drill_every_ms) {
        return refuse("an interval between drills is at least 1s: give a longer one");
    }
    let defaults =
        v1::BackupSchedule { full_every_ms: FULL_BACKUP_EVERY_MS, keep: BACKUPS_KEPT, ..Default::default() };
    let (present, or) =
        (present.unwrap_or(&defaults), |named, present| if named > 0 { named } else { present });
    let every_ms = or(named.every_ms, present.every_ms);
    let keeps_tables = named.tables.is_empty() && !request.all_tables;
    Ok(v1::BackupSchedule {
        every_ms,
        full_every_ms: or(named.full_every_ms, present.full_every_ms.max(every_ms)),
        keep: if named.keep > 0 { named.keep } else { present.keep },
        tables: if keeps_tables { &present.tables } else { &named.tables }.clone(),
        rate_bytes: if request.unlimited_rate { 0 } else { or(named.rate_bytes, present.rate_bytes) },
        encrypted: named.encrypted || present.encrypted && !request.unencrypted,
        drill_every_ms: if request.no_drill { 0 } else { or(named.drill_every_ms, present.drill_every_ms) },
        ..named
    })
}

/// A timeline ends only with its schedule, so that is removed and set again.
async fn end_timeline(shared: &Shared, schedule: Schedule) -> Result<(), ApiError> {
    let set = |schedule| propose(shared, Command::SetSchedule { schedule: Box::new(schedule) });
    // Settings that are refused must not leave the target without a schedule.
    set(Schedule { tables: Vec::new(), ..schedule.clone() }).await?;
    let url = schedule.url.clone();
    let replace = async {
        propose(shared, Command::RemoveSchedule { url: url.clone() }).await?;
        set(schedule).await
    };
    timeline::end_with(shared, &url, replace).await
}

/// Removes the schedule of a target.
pub(super) async fn remove_schedule(
    shared: &Shared,
    request: RemoveBackupScheduleRequest,
) -> Result<RemoveBackupScheduleResponse, ApiError> {
    shared.confirm_leading().await?;
    let url = one_url(&request.url)?;
    timeline::end_with(shared, &url, propose(shared, Command::RemoveSchedule { url: url.clone() })).await?;
    Ok(RemoveBackupScheduleResponse {})
}

fn is_missing(shared: &Shared, table: &str) -> bool {
    is_system_name(table)
        || !is_built_in_namespace(table) && shared.raft.view().state().table_named(table).is_none()
}

async fn propose(shared: &Shared, command: Command) -> Result<(), ApiError> {
    match shared.raft.propose(command).await.map_err(|why| shared.no_answer(why))? {
        Reply::Done => Ok(()),
        Reply::Rejected(rejection @ Rejection::NoSchedule(_)) => {
            Err(ApiError::new(Reason::BackupNotFound, rejection.to_string()))
        }
        Reply::Rejected(rejection) => Err(rejection.into()),
        other => Err(unexpected(&other)),
    }
}

/// Every schedule.
pub(super) async fn schedules(shared: &Shared) -> Result<ListBackupSchedulesResponse, ApiError> {
    shared.confirm_leading().await?;
    let state = shared.raft.view().state();
    let continuous_url =
        state.archive().timeline.as_ref().map(|timeline| timeline.url.clone()).unwrap_or_default();
    Ok(ListBackupSchedulesResponse { schedules: all(&state, shared.now_ms()), continuous_url })
}

/// Every schedule, as this master knows it.
pub(super) fn all(state: &State, now_ms: u64) -> Vec<v1::BackupSchedule> {
    state.schedules().map(|schedule| schedule_to_wire(state, schedule, now_ms)).collect()
}
