//! `ChangeService`: what feeds read and write.

use crate::features::watch::{Watches, read_changes};
use crate::request::Node;
use ebla_kernel::hlc::Hlc;
use ebla_proto::access::{Action, Caller, Keys, Object};
use ebla_proto::convert;
use ebla_proto::v1::change_service_server::ChangeService;
use ebla_proto::v1::{
    GetWrappedKeyRequest, GetWrappedKeyResponse, ReadChangesRequest, ReadChangesResponse, WriteWithinRequest,
    WriteWithinResponse,
};
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// The service.
pub(super) struct Changes {
    pub node: Arc<Node>,
    pub watches: Arc<Watches>,
}

#[ebla_service::service]
impl ChangeService for Changes {
    async fn read_changes(
        &self,
        request: Request<ReadChangesRequest>,
    ) -> Result<Response<ReadChangesResponse>, Status> {
        let (caller, request) = (Caller::of(&request)?, request.into_inner());
        let range = convert::asked_range(request.from.clone(), request.to.clone())?;
        caller.check(Action::Read, Object::Table(&request.table, Keys::Range(&range)))?;
        // The stored keys of other shapes are not those that rights name. They need the rights of a backup.
        if !self.node.table(&request.table)?.shape.has_keys() {
            caller.check(Action::Read, Object::Table(&request.table, Keys::All))?;
            caller.check(Action::Operate, Object::Cluster)?;
        }
        Ok(Response::new(read_changes(&self.watches, range, request).await?))
    }

    async fn write_within(
        &self,
        request: Request<WriteWithinRequest>,
    ) -> Result<Response<WriteWithinResponse>, Status> {
        let WriteWithinRequest { write, after_ts, until_ts } = request.into_inner();
        let written = self.node.write_within(write.unwrap_or_default(), Hlc(after_ts), Hlc(until_ts)).await?;
        Ok(Response::new(WriteWithinResponse { write: Some(written) }))
    }

    async fn get_wrapped_key(
        &self,
        request: Request<GetWrappedKeyRequest>,
    ) -> Result<Response<GetWrappedKeyResponse>, Status> {
        let table = self.node.table(&request.get_ref().table)?;
        self.node.keys.check(&table)?;
        Ok(Response::new(GetWrappedKeyResponse { key: self.node.keys.first_wrapped(table.id) }))
    }
}
