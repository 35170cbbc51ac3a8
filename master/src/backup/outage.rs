//! Keeps one broken thing from stopping all backups. [`ebla_kernel::backup::outage`] says how long it may.
//!
//! A cluster runs one backup at a time. So one that is stuck fails as soon as another one wants to begin.
//! A schedule leaves out the tables that are unavailable. Such a backup is no base for a restore to a moment.

use super::servers::connected;
use super::tables::Chosen;
use super::{fail, open};
use crate::limits::{BACKUP_GIVE_WAY_WAIT_MAX, BACKUP_PLAN_EVERY};
use crate::service::Shared;
use bytes::Bytes;
use ebla_backup::timeline::Moment;
use ebla_backup::{BackupError, Manifest, PROBES, Repository};
use ebla_kernel::backup::limits::{DOWN_PATIENCE_MS, STUCK_PATIENCE_MS};
use ebla_kernel::backup::outage::{is_down, patience_left_ms};
use ebla_kernel::ids::TableId;
use ebla_kernel::meta::{BackupJob, ClusterVersion, Job, JobKind, Stall, State, Table, TableRole, lies_in};
use ebla_proto::clock::whole_ms;
use ebla_proto::convert::time_text;
use ebla_proto::error::ApiError;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};

/// The running backup.
struct Running {
    job: Job,
    url: String,
    idle_ms: u64,
    patience_left_ms: u64,
    waits_for: Option<String>,
}

fn running(shared: &Shared) -> Option<Running> {
    let job = shared.raft.view().state().backup_running()?.clone();
    let JobKind::Backup(backup) = &job.kind else { return None };
    let (url, age_ms) = (backup.wish.url.clone(), shared.now_ms().saturating_sub(job.started_ms));
    let progress = shared.backups.lock().get(&job.id).cloned();
    let (waits_for, idle_ms) =
        progress.map_or((None, age_ms), |(copied, moved)| (copied.waits_for, whole_ms(moved.elapsed())));
    Some(Running { job, url, idle_ms, patience_left_ms: patience_left_ms(age_ms, idle_ms), waits_for })
}

/// Whether no backup runs, or one that may be stuck.
pub(super) fn may_be_free(shared: &Shared) -> bool {
    running(shared).is_none_or(|running| running.idle_ms >= STUCK_PATIENCE_MS)
}

/// Fails the running backup if it is stuck at its target or at a table. Returns at once if its target answers.
pub(super) async fn make_way(shared: &Shared, next_url: &str) {
    let Some(before) = running(shared) else { return };
    let wait = Duration::from_millis(before.patience_left_ms.max(STUCK_PATIENCE_MS));
    // The next backup would only get stuck at the same target.
    let is_silent = before.url != next_url
        && timeout(wait.min(BACKUP_GIVE_WAY_WAIT_MAX), probe(&before.url)).await.is_err();
    let is_overdue = |now: &Running| now.job.id == before.job.id && now.patience_left_ms == 0;
    let Some(Running { job, url, idle_ms, waits_for, .. }) = running(shared).filter(is_overdue) else {
        return;
    };
    let silence = is_silent.then(|| format!("{url} does not answer"));
    if let Some(cause) = silence.or(waits_for.filter(|_| idle_ms >= DOWN_PATIENCE_MS)) {
        let error =
            format!("it made no progress for {} s, and gave way to another backup: {cause}", idle_ms / 1_000);
        fail(shared, &job, error).await;
    }
}

/// Whether the target takes a write.
pub(super) async fn probe(url: &str) -> Result<(), BackupError> {
    let (repository, name) = (open(url).await?, format!("{PROBES}{:016x}", rand::random::<u64>()));
    repository.target().put(&name, Bytes::from_static(b"probe")).await?;
    // A write-once bucket refuses this, and still takes backups.
    let _ = repository.target().delete(&[name]).await;
    Ok(())
}

/// Those of the tables that are unavailable now.
pub(super) fn down(shared: &Shared, tables: impl IntoIterator<Item = TableId>) -> BTreeSet<TableId> {
    let connected = connected(shared);
    let state = shared.raft.view().state();
    let is_down = |id: &TableId| state.table(*id).is_some_and(|table| is_down(&state, table, &connected));
    tables.into_iter().filter(is_down).collect()
}

/// Waits a while for unavailable tables, and gives those that have not come back.
async fn staying_down(shared: &Shared, tables: Vec<TableId>) -> BTreeSet<TableId> {
    let (mut tables, began) = (down(shared, tables), Instant::now());
    while !tables.is_empty() && whole_ms(began.elapsed()) < DOWN_PATIENCE_MS {
        sleep(BACKUP_PLAN_EVERY).await;
        tables = down(shared, tables);
    }
    tables
}

/// Takes the tables that stay unavailable out of a new backup, unless no other is left. True if there were any.
pub(super) async fn leave_out(shared: &Shared, chosen: &mut Chosen) -> bool {
    if shared.raft.view().state().cluster_version() < ClusterVersion::SIXTH {
        return false;
    }
    let down = staying_down(shared, chosen.tables.iter().map(|(id, _)| *id).collect()).await;
    if down.is_empty() || down.len() == chosen.tables.len() {
        return false;
    }
    chosen.tables.retain(|(id, _)| !down.contains(id));
    let state = shared.raft.view().state();
    let lacks = |id| format!("the backup lacks table {}, which is unavailable", state.name_of_table(id));
    chosen.warnings.extend(down.into_iter().map(lacks));
    true
}

/// The names of the tables of its schedule that a scheduled backup lacks, by their ids.
pub(super) fn lacks(state: &State, backup: &BackupJob) -> BTreeMap<u32, String> {
    let schedule = state.schedules().find(|it| backup.wish.scheduled && it.url == backup.wish.url);
    let Some((schedule, ts)) = schedule.zip(backup.ts) else { return BTreeMap::new() };
    let taken: BTreeSet<_> = backup.wish.tables.iter().map(|(id, _)| *id).collect();
    let is_wanted =
        |name: &&str| schedule.tables.is_empty() || schedule.tables.iter().any(|it| lies_in(name, it));
    let others = state.tables().filter(|table| !taken.contains(&table.id));
    others
        .filter_map(|table| Some((table.id.0, state.name_at(table, ts).filter(is_wanted)?.to_owned())))
        .collect()
}

/// The tables that the last `backup` of a schedule lacks and that are still unavailable.
pub(crate) fn lacking_tables(shared: &Shared, state: &State, backup: &BackupJob) -> Vec<String> {
    let connected =
        state.servers().map(|it| it.id).filter(|id| shared.liveness.health(*id).connected).collect();
    let tables = lacks(state, backup).into_keys().filter_map(|id| state.table(TableId(id)));
    let is_wanted = |table: &&Table| table.role() == TableRole::User && is_down(state, table, &connected);
    tables.filter(is_wanted).map(|table| table.name.clone()).collect()
}

/// What a restore of the tables in `places`, or of all, lacks because they were unavailable.
pub(super) async fn restore_warnings(
    repository: &Repository,
    (manifest, moment): (&Manifest, Option<&Moment>),
    places: &[String],
) -> Result<Vec<String>, ApiError> {
    let is_wanted = |name: &str| places.is_empty() || places.iter().any(|place| lies_in(name, place));
    let mut warnings = Vec::new();
    for (id, Stall { name, since }) in moment.iter().flat_map(|moment| &moment.stalled) {
        let time = time_text(since.ms());
        warnings.extend(match manifest.tables.iter().find(|entry| entry.id == id.0) {
            Some(entry) => is_wanted(&entry.name).then(|| {
                format!(
                    "table {} was unavailable: it has its rows of {time}, and lacks later writes",
                    entry.name
                )
            }),
            None => {
                is_wanted(name).then(|| format!("table {name} was unavailable since {time}, and is left out"))
            }
        });
    }
    let lacking: Vec<_> = manifest.lacks.iter().filter(|(_, name)| is_wanted(name)).collect();
    if lacking.is_empty() {
        return Ok(warnings);
    }
    let inventory = repository.inventory().await.map_err(|error| ApiError::from(&error))?;
    for (id, name) in lacking {
        let older = inventory.newest_with(&manifest.cluster_id, *id);
        let next =
            older.map_or("no backup here has it".to_owned(), |it| format!("restore it with --id {}", it.id));
        warnings.push(format!("backup {} lacks table {name}, which was unavailable: {next}", manifest.id));
    }
    Ok(warnings)
}
