//! Deletes the backups and rounds that a schedule keeps no longer, and warns while it cannot.

use super::servers::cluster_id;
use super::{holds, open};
use crate::limits::BACKUP_STEP_TIMEOUT;
use crate::service::Shared;
use crate::service::warning::{Warning, WarningId};
use ebla_backup::{BackupError, Retention};
use ebla_kernel::meta::{Job, JobKind, JobState, Schedule, State};
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use tracing::{info, warn};

/// Why the last deletion at each target was incomplete.
#[derive(Default)]
pub(super) struct Faults(Mutex<BTreeMap<String, String>>);

impl Faults {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The next call finishes what this one could not.
pub(super) async fn enforce(shared: &Shared, schedule: &Schedule) {
    let fault = match tokio::time::timeout(BACKUP_STEP_TIMEOUT, delete_old(shared, schedule)).await {
        Ok(deleted) => deleted.unwrap_or_else(|error| Some(error.to_string())),
        Err(_) => Some("the target answers too slowly: check it and the network".to_owned()),
    };
    let mut faults = shared.backups.retention.lock();
    faults.remove(&schedule.url);
    if let Some(fault) = fault {
        warn!(url = schedule.url, error = fault, "cannot delete old backups of a schedule");
        faults.insert(schedule.url.clone(), fault);
    }
}

/// Gives the fault for which some old backups stay.
async fn delete_old(shared: &Shared, schedule: &Schedule) -> Result<Option<String>, BackupError> {
    let (repository, cluster_id) = (open(&schedule.url).await?, cluster_id(shared));
    let retention = {
        let state = shared.raft.view().state();
        Retention {
            cluster_id,
            keep: usize::try_from(schedule.keep).unwrap_or(usize::MAX),
            holds: state.jobs_running().filter_map(|job| holds::of(&state, job)).collect(),
            failed: state.jobs().filter_map(failed_backup).collect(),
        }
    };
    let deletion = repository.prove_retention(&retention).await?;
    repository.delete(&deletion).await?;
    for backup in &deletion.garbage().backups {
        info!(backup, url = schedule.url, "deleted an old backup of a schedule");
    }
    Ok(deletion.garbage().notes.first().cloned())
}

fn failed_backup(job: &Job) -> Option<String> {
    let JobKind::Backup(backup) = &job.kind else { return None };
    matches!(job.state, JobState::Failed | JobState::Cancelled).then(|| backup.wish.backup.clone())
}

/// What an operator should look at.
pub(crate) fn warnings(shared: &Shared, state: &State) -> Vec<Warning> {
    let mut faults = shared.backups.retention.lock();
    faults.retain(|url, _| state.schedules().any(|schedule| schedule.url == *url));
    let says = |(url, fault)| format!("scheduled backups to {url} stay beyond --keep: {fault}");
    faults.iter().map(|fault| WarningId::BackupsFail.says(says(fault))).collect()
}
