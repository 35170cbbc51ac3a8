//! Standbys. The calls that change the role of a cluster wait a few seconds for their result,
//! and then return the status as it is. They can be repeated.

use crate::admin::{Admin, incomplete};
use crate::error::Error;
use crate::limits::BACKUP_TIMEOUT;
use crate::retries::Kind;
use ebla_proto::access::Line;
use ebla_proto::v1::standby_service_client::StandbyServiceClient;
use ebla_proto::v1::{self, StandbyStatus};
use tonic::{Response, Status};

impl Admin {
    async fn order_standby<Q: Clone, T, F>(
        &self,
        request: Q,
        call: impl Fn(StandbyServiceClient<Line>, Q) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let call = |line| call(StandbyServiceClient::new(line), request.clone());
        self.client.at_master(Kind::Order(BACKUP_TIMEOUT), &mut false, call).await
    }

    /// The role of the cluster, and its lag.
    ///
    /// # Errors
    /// `UNAVAILABLE` and what a master reports.
    pub async fn standby_status(&self) -> Result<StandbyStatus, Error> {
        let call =
            |line| async move { StandbyServiceClient::new(line).get_standby(v1::GetStandbyRequest {}).await };
        self.ask(call).await?.status.ok_or_else(|| incomplete("status"))
    }

    /// Makes the cluster follow a timeline. It serves reads once its state is `Following`.
    ///
    /// # Errors
    /// `TABLE_EXISTS`, `BACKUP_NOT_FOUND`, `WRONG_CLUSTER`, `BACKUP_TARGET`, `UNAVAILABLE` and what a master reports.
    pub async fn create_standby(&self, request: v1::CreateStandbyRequest) -> Result<StandbyStatus, Error> {
        let created =
            self.order_standby(request, |mut to, it| async move { to.create_standby(it).await }).await?;
        created.status.ok_or_else(|| incomplete("status"))
    }

    /// Makes a source refuse writes. Once its state is `Following`, the cluster `successor` can be promoted.
    ///
    /// # Errors
    /// `BAD_REQUEST`, `BACKUP_NOT_FOUND` without a continuous schedule, `STANDBY`, `UNAVAILABLE` and what a master reports.
    pub async fn demote(&self, successor: &str) -> Result<StandbyStatus, Error> {
        let request = v1::DemoteRequest { successor: successor.to_owned() };
        let demoted = self.order_standby(request, |mut to, it| async move { to.demote(it).await }).await?;
        demoted.status.ok_or_else(|| incomplete("status"))
    }

    /// Makes a standby take writes. It does once its state is `Source`.
    ///
    /// # Errors
    /// `STANDBY` if it is not the successor or is incomplete, `UNAVAILABLE` and what a master reports.
    pub async fn promote(&self, request: v1::PromoteRequest) -> Result<StandbyStatus, Error> {
        let promoted = self.order_standby(request, |mut to, it| async move { to.promote(it).await }).await?;
        promoted.status.ok_or_else(|| incomplete("status"))
    }
}
