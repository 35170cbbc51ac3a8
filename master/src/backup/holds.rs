//! Tells the target what a restore reads, so that no cluster deletes it. A restore without write permission goes on
//! without that.

use crate::limits::{BACKUP_LOOK_EVERY, BACKUP_SIGN_TIMEOUT, STANDBY_LONG_RESTORE};
use crate::service::Shared;
use ebla_backup::limits::{SIGN_DEAD_AFTER, SIGN_EVERY};
use ebla_backup::{Hold, Repository};
use ebla_kernel::meta::{Job, JobKind, State};
use std::time::Instant;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tracing::info;

/// A hold that is being renewed. It ends when this is dropped.
pub(super) struct Holding {
    began: Instant,
    end: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

/// The hold of a job, if that is a restore.
pub(super) fn of(state: &State, job: &Job) -> Option<Hold> {
    let JobKind::Restore(restore) = &job.kind else { return None };
    Some(Hold {
        backup: restore.wish.backup.clone(),
        timeline: state.archive().restores.get(&job.id).cloned(),
        reader: format!("{}-{}", state.cluster_id()?, job.id.0),
    })
}

impl Holding {
    pub(super) async fn take(shared: &Shared, repository: &Repository, job: &Job) -> Self {
        let hold = of(&shared.raft.view().state(), job);
        let (shared, repository, began) = (shared.clone(), repository.clone(), Instant::now());
        if let Some(hold) = &hold
            && let Ok(Err(error)) = timeout(BACKUP_SIGN_TIMEOUT, repository.put_hold(hold)).await
        {
            info!(job = %job.id, %error, "cannot hold a backup: its schedule may delete it during the restore");
        }
        let (end, ended) = oneshot::channel();
        let task = tokio::spawn(async move {
            let Some(hold) = hold else { return };
            let needed = async {
                let _ = ended.await;
                if began.elapsed() > STANDBY_LONG_RESTORE {
                    caught_up(&shared).await;
                }
            };
            tokio::select! {
                () = needed => {}
                () = renew(&repository, &hold) => {}
            }
            // The next master takes it over. One that cannot be released lapses.
            if shared.role().leading {
                let _ = timeout(BACKUP_SIGN_TIMEOUT, repository.release_hold(&hold)).await;
            }
        });
        Self { began, end, task }
    }

    /// Ends the hold. A short restore waits for that, so that it leaves nothing behind.
    pub(super) async fn release(self) {
        drop(self.end);
        if self.began.elapsed() <= STANDBY_LONG_RESTORE {
            let _ = timeout(BACKUP_SIGN_TIMEOUT, self.task).await;
        }
    }
}

/// Never returns. A hold outlasts several failed renewals.
async fn renew(repository: &Repository, hold: &Hold) {
    loop {
        sleep(SIGN_EVERY).await;
        let _ = timeout(SIGN_EVERY, repository.put_hold(hold)).await;
    }
}

/// Waits while a standby applies the rounds that were stored during its restore. Without them it would restore again.
async fn caught_up(shared: &Shared) {
    let (until_ms, mut last) = (shared.now_ms(), (None, Instant::now()));
    while shared.role().leading && last.1.elapsed() < SIGN_DEAD_AFTER {
        let applied = shared.raft.view().state().archive().standby.as_ref().map(|standby| standby.applied);
        if applied.is_none_or(|applied| applied.ms() >= until_ms) {
            return;
        }
        if applied != last.0 {
            last = (applied, Instant::now());
        }
        sleep(BACKUP_LOOK_EVERY).await;
    }
}
