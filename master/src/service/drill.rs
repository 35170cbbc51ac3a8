//! `DrillService`. The work is in [`crate::backup::drill`].

use super::answers::within;
use super::rights::admitted;
use super::{Shared, backup};
use crate::limits::BACKUP_REQUEST_TIMEOUT;
use ebla_proto::v1::drill_service_server::DrillService;
use ebla_proto::v1::{DrillBackupRequest, DrillBackupResponse};
use tonic::{Request, Response, Status};

/// The service.
pub(crate) struct Drills {
    pub shared: Shared,
}

#[ebla_service::service]
impl DrillService for Drills {
    async fn drill_backup(
        &self,
        request: Request<DrillBackupRequest>,
    ) -> Result<Response<DrillBackupResponse>, Status> {
        let drill = async { backup::drill(&self.shared, admitted(&self.shared, request).await?).await };
        within(BACKUP_REQUEST_TIMEOUT, drill).await
    }
}
