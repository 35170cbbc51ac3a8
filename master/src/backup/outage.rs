//! Keeps one broken thing from stopping all backups. [`ebla_kernel::backup::outage`] says how long it may.
//!
//! A cluster runs one backup at a time. So one that is stuck fails as soon as another one wants to begin.

use super::servers::connected;
use super::{fail, open};
use crate::limits::{BACKUP_GIVE_WAY_WAIT_MAX, BACKUP_PLAN_EVERY};
use crate::service::Shared;
use bytes::Bytes;
use ebla_backup::{BackupError, PROBES};
use ebla_kernel::backup::limits::{DOWN_PATIENCE_MS, STUCK_PATIENCE_MS};
use ebla_kernel::backup::outage::{is_down, patience_left_ms};
use ebla_kernel::ids::TableId;
use ebla_kernel::meta::{Job, JobKind};
use ebla_proto::clock::whole_ms;
use std::collections::BTreeSet;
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
pub(super) async fn make_way(shared: &Shared) {
    let Some(before) = running(shared) else { return };
    let wait = Duration::from_millis(before.patience_left_ms.max(STUCK_PATIENCE_MS));
    let is_silent = timeout(wait.min(BACKUP_GIVE_WAY_WAIT_MAX), probe(&before.url)).await.is_err();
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

async fn probe(url: &str) -> Result<(), BackupError> {
    let (repository, name) = (open(url).await?, format!("{PROBES}{:016x}", rand::random::<u64>()));
    repository.target().put(&name, Bytes::from_static(b"probe")).await?;
    Ok(repository.target().delete(&[name]).await?)
}

/// Those of the tables that are unavailable now.
pub(super) fn down(shared: &Shared, tables: impl IntoIterator<Item = TableId>) -> BTreeSet<TableId> {
    let connected = connected(shared);
    let state = shared.raft.view().state();
    let is_down = |id: &TableId| state.table(*id).is_some_and(|table| is_down(&state, table, &connected));
    tables.into_iter().filter(is_down).collect()
}

/// Waits a while for unavailable tables, and gives those that have not come back.
pub(super) async fn staying_down(shared: &Shared, tables: Vec<TableId>) -> BTreeSet<TableId> {
    let (mut tables, began) = (down(shared, tables), Instant::now());
    while !tables.is_empty() && whole_ms(began.elapsed()) < DOWN_PATIENCE_MS {
        sleep(BACKUP_PLAN_EVERY).await;
        tables = down(shared, tables);
    }
    tables
}
