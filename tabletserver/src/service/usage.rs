//! `UsageService`: the rows and bytes of prefixes.

use crate::features::tenants::usage;
use crate::request::Node;
use ebla_kernel::range::KeyRange;
use ebla_proto::access::{Action, Caller, Keys, Object};
use ebla_proto::v1::usage_service_server::UsageService;
use ebla_proto::v1::{GetUsageRequest, GetUsageResponse};
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// The service.
pub(super) struct Usage {
    pub(super) node: Arc<Node>,
}

#[ebla_service::service]
impl UsageService for Usage {
    async fn get_usage(
        &self,
        request: Request<GetUsageRequest>,
    ) -> Result<Response<GetUsageResponse>, Status> {
        let (caller, request) = (Caller::of(&request)?, request.into_inner());
        let range = KeyRange::prefix(request.prefix.clone());
        let keys = Object::Table(&request.table, Keys::Range(&range));
        if !caller.may(Action::Operate, keys) {
            caller.check(Action::Read, keys)?;
        }
        Ok(Response::new(usage(&self.node, request).await?))
    }
}
