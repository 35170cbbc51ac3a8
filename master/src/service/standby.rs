//! `StandbyService`. The work is in [`crate::backup::timeline`].

use super::answers::within;
use super::rights::admitted;
use super::{Shared, backup};
use crate::backup::timeline::{self, WantedMoment};
use crate::limits::{ADMIN_TIMEOUT, BACKUP_REQUEST_TIMEOUT};
use ebla_kernel::hlc::Hlc;
use ebla_proto::v1::standby_service_server::StandbyService;
use ebla_proto::v1::{
    CreateStandbyRequest, CreateStandbyResponse, DemoteRequest, DemoteResponse, GetStandbyRequest,
    GetStandbyResponse, PromoteRequest, PromoteResponse, RestoreMomentRequest, RestoreMomentResponse,
    SetContinuousScheduleRequest, SetContinuousScheduleResponse, StandbyState, StandbyStatus,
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
    async fn set_continuous_schedule(
        &self,
        request: Request<SetContinuousScheduleRequest>,
    ) -> Result<Response<SetContinuousScheduleResponse>, Status> {
        let set = async {
            let request =
                admitted(&self.shared, request.map(|outer| outer.request.unwrap_or_default())).await?;
            let request = ebla_proto::v1::SetBackupScheduleRequest { continuous: Some(true), ..request };
            Ok(SetContinuousScheduleResponse {
                schedule: backup::set_schedule(&self.shared, request).await?.schedule,
            })
        };
        within(BACKUP_REQUEST_TIMEOUT, set).await
    }

    async fn restore_moment(
        &self,
        request: Request<RestoreMomentRequest>,
    ) -> Result<Response<RestoreMomentResponse>, Status> {
        let RestoreMomentRequest { timeline, at_ts, ago_ms, .. } = request.get_ref().clone();
        let at = match ago_ms {
            0 => (at_ts != 0).then_some(Hlc(at_ts)),
            ago_ms => Some(Hlc::new(self.shared.now_ms().saturating_sub(ago_ms), u16::MAX)),
        };
        let restore = async {
            let request =
                admitted(&self.shared, request.map(|outer| outer.request.unwrap_or_default())).await?;
            Ok(RestoreMomentResponse {
                job: backup::restore(&self.shared, request, Some(WantedMoment { timeline, at })).await?.job,
            })
        };
        within(BACKUP_REQUEST_TIMEOUT, restore).await
    }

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
