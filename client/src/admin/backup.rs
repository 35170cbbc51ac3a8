//! Backups, restores and schedules, as operators ask for them.

use crate::admin::{Admin, incomplete};
use crate::error::Error;
use crate::limits::BACKUP_TIMEOUT;
use crate::retries::{Kind, admin};
use ebla_proto::access::Line;
use ebla_proto::error::Reason;
use ebla_proto::v1;
use ebla_proto::v1::check_job_request::Job;

impl Admin {
    /// Begins a backup; gives its job.
    ///
    /// # Errors
    /// `JOB_CONFLICT` with the id of the backup under way, `TABLE_NOT_FOUND`, `BACKUP_NOT_FOUND` for
    /// a parent that is not there, `BACKUP_TARGET`, `BAD_REQUEST`, `UNAVAILABLE` and what a master
    /// reports.
    pub async fn create_backup(&self, request: v1::CreateBackupRequest) -> Result<v1::Job, Error> {
        self.end_dry_run(Job::CreateBackup(request.clone())).await?;
        let mut lost = false;
        let call = |line| async { admin(line).create_backup(request.clone()).await };
        match self.client.at_master(Kind::Order(BACKUP_TIMEOUT), &mut lost, call).await {
            Ok(response) => response.job.ok_or_else(|| incomplete("job")),
            // The first try may have been the one that did it.
            Err(error) if lost && error.reason() == Reason::JobConflict => {
                let is_it = |job: &v1::Job| job.kind() == v1::JobKind::Backup && is_of(job, &request.url);
                self.job_begun(is_it).await?.ok_or(error)
            }
            Err(error) => Err(not_begun(error, lost)),
        }
    }

    /// Begins to bring tables back from a backup, or from a moment of a timeline; gives the job.
    ///
    /// # Errors
    /// `TABLE_EXISTS`, `TABLE_NOT_FOUND` for one that the backup does not have, `BACKUP_NOT_FOUND`,
    /// `BACKUP_TARGET`, `BAD_REQUEST`, `UNAVAILABLE` and what a master reports. For a moment, `TIMESTAMP_OUT_OF_RANGE`
    /// has the nearest timestamps in the facts `before` and `after`, and `WRONG_CLUSTER` means several open timelines.
    pub async fn restore_backup(&self, request: v1::RestoreBackupRequest) -> Result<v1::Job, Error> {
        self.end_dry_run(Job::RestoreBackup(request.clone())).await?;
        let mut lost = false;
        let call = |line: Line| async {
            if request.moment.is_some() || request.tables.len() > 1 || !request.prefix.is_empty() {
                self.refuse_previous_release(&line).await?;
            }
            admin(line).restore_backup(request.clone()).await
        };
        match self.client.at_master(Kind::Order(BACKUP_TIMEOUT), &mut lost, call).await {
            Ok(response) => response.job.ok_or_else(|| incomplete("job")),
            // The first try may have been the one that did it.
            Err(error) if lost && matches!(error.reason(), Reason::JobConflict | Reason::TableExists) => {
                let is_it = |job: &v1::Job| job.kind() == v1::JobKind::Restore && is_of(job, &request.url);
                self.job_begun(is_it).await?.ok_or(error)
            }
            Err(error) => Err(not_begun(error, lost)),
        }
    }

    /// Begins a drill: a restore into scratch tables that are compared with the cluster, and dropped. Gives the job, which
    /// is done only if the restore is proven.
    ///
    /// # Errors
    /// `JOB_CONFLICT` while the target has a drill, `WRONG_CLUSTER`, `NOT_FINALIZED`, and as [`Self::restore_backup`].
    pub async fn drill_backup(&self, request: v1::DrillBackupRequest) -> Result<v1::Job, Error> {
        let mut lost = false;
        let call = |line| async { admin(line).drill_backup(request.clone()).await };
        match self.client.at_master(Kind::Order(BACKUP_TIMEOUT), &mut lost, call).await {
            Ok(response) => response.job.ok_or_else(|| incomplete("job")),
            // The first try may have been the one that did it.
            Err(error) if lost && error.reason() == Reason::JobConflict => {
                let is_it = |job: &v1::Job| {
                    job.kind() == v1::JobKind::Drill && (request.url.is_empty() || is_of(job, &request.url))
                };
                self.job_begun(is_it).await?.ok_or(error)
            }
            Err(error) => Err(not_begun(error, lost)),
        }
    }

    /// Backups and restores that ended, oldest first; the last some.
    ///
    /// # Errors
    /// `UNAVAILABLE` and what a master reports.
    pub async fn list_backup_attempts(&self) -> Result<Vec<v1::Job>, Error> {
        let call = |line| async { admin(line).list_backup_attempts(v1::ListBackupAttemptsRequest {}).await };
        Ok(self.ask(call).await?.attempts)
    }

    /// Sets how often the cluster makes a backup automatically, and whether it also writes the changes of each second.
    /// A setting that the request does not name stays as it is.
    ///
    /// # Errors
    /// `BAD_REQUEST`, also for a second continuous schedule; `BACKUP_TARGET` for a target or a key that cannot be used;
    /// `STANDBY`, `UNAVAILABLE` and what a master reports.
    pub async fn set_backup_schedule(
        &self,
        request: v1::SetBackupScheduleRequest,
    ) -> Result<v1::BackupSchedule, Error> {
        self.end_dry_run(Job::SetBackupSchedule(request.clone())).await?;
        let call = |line: Line| async {
            self.refuse_previous_release(&line).await?;
            admin(line).set_backup_schedule(request.clone()).await
        };
        let response = self.client.at_master(Kind::Order(BACKUP_TIMEOUT), &mut false, call).await?;
        response.schedule.ok_or_else(|| incomplete("schedule"))
    }

    /// Removes the schedule of a target; its backups stay.
    ///
    /// # Errors
    /// `BACKUP_NOT_FOUND` when there is none, `UNAVAILABLE` and what a master reports.
    pub async fn remove_backup_schedule(&self, url: &str) -> Result<(), Error> {
        self.end_dry_run(Job::RemoveBackupSchedule(v1::RemoveBackupScheduleRequest { url: url.to_owned() }))
            .await?;
        let mut lost = false;
        let call = |line| async {
            admin(line).remove_backup_schedule(v1::RemoveBackupScheduleRequest { url: url.to_owned() }).await
        };
        match self.client.at_master(Kind::Change(self.client.timeout), &mut lost, call).await {
            Ok(v1::RemoveBackupScheduleResponse {}) => Ok(()),
            // The first try may have been the one that did it.
            Err(error) if lost && error.reason() == Reason::BackupNotFound => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Every schedule, and which one is continuous.
    ///
    /// # Errors
    /// `UNAVAILABLE` and what a master reports.
    pub async fn list_backup_schedules(&self) -> Result<v1::ListBackupSchedulesResponse, Error> {
        let call =
            |line| async { admin(line).list_backup_schedules(v1::ListBackupSchedulesRequest {}).await };
        self.ask(call).await
    }
}

fn is_of(job: &v1::Job, url: &str) -> bool {
    job.backup.as_ref().is_some_and(|backup| backup.url == url)
}

/// What the target holds may have been found wrong before anything was begun, unless the first try was
/// `lost`.
fn not_begun(error: Error, lost: bool) -> Error {
    if !lost && error.reason() == Reason::Corrupt { error.definite() } else { error }
}
