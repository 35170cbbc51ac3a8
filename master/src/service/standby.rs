//! `StandbyService`. The work is in [`crate::backup::timeline`].

use super::Shared;
use super::answers::within;
use super::rights::admitted;
use crate::backup::timeline;
use crate::limits::{ADMIN_TIMEOUT, BACKUP_REQUEST_TIMEOUT};
use ebla_proto::v1::standby_service_server::StandbyService;
use ebla_proto::v1::{
    CreateStandbyRequest, CreateStandbyResponse, DemoteRequest, DemoteResponse, GetStandbyRequest,
    GetStandbyResponse, PromoteRequest, PromoteResponse, StandbyState, StandbyStatus,
};
use tonic::{Request, Response, Status};

/// The service.
pub(crate) struct Standbys {
    pub shared: Shared,
}

impl Standbys {
    fn status(&self) -> StandbyStatus {
        timeline::status(&self.shared, &self.shared.raft.view().state())
    }
}

#[ebla_service::service]
impl StandbyService for Standbys {
    async fn get_standby(
        &self,
        _: Request<GetStandbyRequest>,
    ) -> Result<Response<GetStandbyResponse>, Status> {
        let get = async {
            self.shared.confirm_leading().await?;
            Ok(GetStandbyResponse { status: Some(self.status()) })
        };
        within(ADMIN_TIMEOUT, get).await
    }

    async fn create_standby(
        &self,
        request: Request<CreateStandbyRequest>,
    ) -> Result<Response<CreateStandbyResponse>, Status> {
        let create = async {
            timeline::create(&self.shared, admitted(&self.shared, request).await?).await?;
            Ok(CreateStandbyResponse { status: Some(self.status()) })
        };
        within(BACKUP_REQUEST_TIMEOUT, create).await
    }

    async fn demote(&self, request: Request<DemoteRequest>) -> Result<Response<DemoteResponse>, Status> {
        let demote = async {
            timeline::demote(&self.shared, &admitted(&self.shared, request).await?.successor).await?;
            Ok(DemoteResponse { status: Some(self.status()) })
        };
        within(BACKUP_REQUEST_TIMEOUT, demote).await
    }

    async fn promote(&self, request: Request<PromoteRequest>) -> Result<Response<PromoteResponse>, Status> {
        let promote = async {
            let left_out = timeline::promote(&self.shared, admitted(&self.shared, request).await?).await?;
            let mut status = self.status();
            // What the new timeline waits for would be taken for a loss.
            if left_out.is_some() || status.state() == StandbyState::Source {
                status.waits_for = left_out.unwrap_or_default();
            }
            Ok(PromoteResponse { status: Some(status) })
        };
        within(BACKUP_REQUEST_TIMEOUT, promote).await
    }
}
