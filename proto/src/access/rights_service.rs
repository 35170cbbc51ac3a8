//! `RightsService`: lets a worker ask what its caller may read. So the servers alone decide rights.

use super::caller::Caller;
use crate::convert;
use crate::v1::rights_service_server::RightsService;
use crate::v1::{CheckRightRequest, CheckRightResponse};
use ebla_kernel::access::{Action, Keys, Object};
use tonic::{Request, Response, Status};

/// The service.
#[derive(Debug)]
pub struct RightsCheck;

#[tonic::async_trait]
impl RightsService for RightsCheck {
    async fn check_right(
        &self,
        request: Request<CheckRightRequest>,
    ) -> Result<Response<CheckRightResponse>, Status> {
        let (caller, CheckRightRequest { table, from, to, or_operate }) =
            (Caller::of(&request)?, request.into_inner());
        let range = convert::range(from, to)?;
        let rows = Object::Table(&table, Keys::Range(&range));
        if !(or_operate && caller.may(Action::Operate, rows)) {
            caller.check(Action::Read, rows)?;
        }
        Ok(Response::new(CheckRightResponse {}))
    }
}
