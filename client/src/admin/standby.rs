//! Continuous backups and standbys. The calls that change the role of a cluster wait a few seconds for their result,
//! and then return the status as it is. They can be repeated.

use crate::admin::{Admin, AdminClient, Kind, incomplete};
use crate::error::Error;
use crate::limits::BACKUP_TIMEOUT;
use ebla_proto::access::Line;
use ebla_proto::v1::standby_service_client::StandbyServiceClient;
use ebla_proto::v1::{self, StandbyStatus};
use tonic::{Response, Status};

impl Admin {
    async fn order_standby<Q: Clone, T, F>(
        &self,
        request: Q,
        lost: &mut bool,
        call: impl Fn(StandbyServiceClient<Line>, Q) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let call = |line| call(StandbyServiceClient::new(line), request.clone());
        self.call_leader(Kind::Order(BACKUP_TIMEOUT), lost, call).await
    }

    /// As [`Self::set_backup_schedule`]. The cluster also writes the changes of each second to the target.
    ///
    /// # Errors
    /// Also `BAD_REQUEST` for a schedule with tables or a second continuous one, `STANDBY` and `NOT_FINALIZED`.
    pub async fn set_continuous_schedule(
        &self,
        schedule: v1::BackupSchedule,
    ) -> Result<v1::BackupSchedule, Error> {
        self.check_keeps_settings().await?;
        let request = v1::SetContinuousScheduleRequest {
            request: Some(v1::SetBackupScheduleRequest { schedule: Some(schedule), ..Default::default() }),
        };
        let set =
            self.order_standby(request, &mut false, |mut to, it| async move {
                to.set_continuous_schedule(it).await
            })
            .await?;
        set.schedule.ok_or_else(|| incomplete("schedule"))
    }

    /// The URL of the continuous schedule, if there is one.
    ///
    /// # Errors
    /// `UNAVAILABLE` and what a master reports.
    pub async fn continuous_url(&self) -> Result<Option<String>, Error> {
        let call = |mut admin: AdminClient| async move {
            admin.list_backup_schedules(v1::ListBackupSchedulesRequest {}).await
        };
        Ok(Some(self.ask(call).await?.continuous_url).filter(|url| !url.is_empty()))
    }

    /// Begins to restore tables as they were at a timestamp of a timeline; gives the job.
    ///
    /// # Errors
    /// As [`Self::restore_backup`]. `TIMESTAMP_OUT_OF_RANGE` has the nearest timestamps in the facts `before` and
    /// `after`. `WRONG_CLUSTER` if several timelines are open.
    pub async fn restore_moment(&self, request: v1::RestoreMomentRequest) -> Result<v1::Job, Error> {
        let (url, mut lost) = (request.request.as_ref().map(|it| it.url.clone()).unwrap_or_default(), false);
        let begun = self
            .order_standby(request, &mut lost, |mut to, it| async move { to.restore_moment(it).await })
            .await;
        self.restore_begun(begun.map(|response| response.job), lost, &url).await
    }

    /// The role of the cluster, and its lag.
    ///
    /// # Errors
    /// `UNAVAILABLE` and what a master reports.
    pub async fn standby_status(&self) -> Result<StandbyStatus, Error> {
        let call =
            |line| async move { StandbyServiceClient::new(line).get_standby(v1::GetStandbyRequest {}).await };
        self.call_leader(Kind::Question, &mut false, call).await?.status.ok_or_else(|| incomplete("status"))
    }

    /// Makes the cluster follow a timeline. It serves reads once its state is `Following`.
    ///
    /// # Errors
    /// `TABLE_EXISTS`, `BACKUP_NOT_FOUND`, `WRONG_CLUSTER`, `BACKUP_TARGET`, `UNAVAILABLE` and what a master reports.
    pub async fn create_standby(&self, request: v1::CreateStandbyRequest) -> Result<StandbyStatus, Error> {
        let created = self
            .order_standby(request, &mut false, |mut to, it| async move { to.create_standby(it).await })
            .await?;
        created.status.ok_or_else(|| incomplete("status"))
    }

    /// Makes a source refuse writes. Once its state is `Following`, the cluster `successor` can be promoted.
    ///
    /// # Errors
    /// `BAD_REQUEST`, `BACKUP_NOT_FOUND` without a continuous schedule, `STANDBY`, `UNAVAILABLE` and what a master reports.
    pub async fn demote(&self, successor: &str) -> Result<StandbyStatus, Error> {
        let request = v1::DemoteRequest { successor: successor.to_owned() };
        let demoted =
            self.order_standby(request, &mut false, |mut to, it| async move { to.demote(it).await }).await?;
        demoted.status.ok_or_else(|| incomplete("status"))
    }

    /// Makes a standby take writes. It does once its state is `Source`.
    ///
    /// # Errors
    /// `STANDBY` if it is not the successor or is incomplete, `UNAVAILABLE` and what a master reports.
    pub async fn promote(&self, request: v1::PromoteRequest) -> Result<StandbyStatus, Error> {
        let promoted =
            self.order_standby(request, &mut false, |mut to, it| async move { to.promote(it).await }).await?;
        promoted.status.ok_or_else(|| incomplete("status"))
    }
}
