//! `RightsService`: lets a worker ask what its caller may read. So the servers alone decide rights.

use super::caller::Caller;
use crate::convert;
use crate::v1::rights_service_server::RightsService;
use crate::v1::{
    CheckRightRequest, CheckRightResponse, GrantedKeys, GrantedRange, ListRightsRequest, ListRightsResponse,
};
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
        let range = convert::asked_range(from, to)?;
        let rows = Object::Table(&table, Keys::Range(&range));
        if !(or_operate && caller.may(Action::Operate, rows)) {
            caller.check(Action::Read, rows)?;
        }
        Ok(Response::new(CheckRightResponse {}))
    }

    async fn list_rights(
        &self,
        request: Request<ListRightsRequest>,
    ) -> Result<Response<ListRightsResponse>, Status> {
        let caller = Caller::of(&request)?;
        let [read, write] = [Action::Read, Action::Write].map(|action| Some(granted(&caller, action)));
        let is_stranger = !caller.knows_database(&request.get_ref().database);
        Ok(Response::new(ListRightsResponse { read, write, is_admin: !caller.is_limited(), is_stranger }))
    }
}

fn granted(caller: &Caller, action: Action) -> GrantedKeys {
    let Some(ranges) = caller.ranges(action) else {
        return GrantedKeys { everywhere: true, ranges: Vec::new() };
    };
    let ranges = ranges.into_iter().map(|(table, keys)| GrantedRange {
        table: table.to_owned(),
        from: keys.start().clone(),
        to: keys.end().cloned().unwrap_or_default(),
    });
    GrantedKeys { everywhere: false, ranges: ranges.collect() }
}
