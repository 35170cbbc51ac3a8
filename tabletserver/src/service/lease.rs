//! `LeaseService`. The id of a lease is a secret, so any caller that may write some row may use the leases that it knows.

use crate::features::leases::ClientLeases;
use ebla_proto::access::{Action, Caller};
use ebla_proto::convert::lease_id;
use ebla_proto::error::ApiError;
use ebla_proto::v1;
use ebla_proto::v1::lease_service_server::LeaseService;
use tonic::{Request, Response, Status};

type Answer<T> = Result<Response<T>, Status>;

#[ebla_service::service]
impl LeaseService for ClientLeases {
    async fn grant_lease(&self, request: Request<v1::GrantLeaseRequest>) -> Answer<v1::GrantLeaseResponse> {
        let token = Caller::of(&request)?.token_id().map_or(0, |id| id.0);
        let lease = self.grant(admitted(request)?.ttl_ms, token).await?.to_string();
        Ok(Response::new(v1::GrantLeaseResponse { lease }))
    }

    async fn renew_lease(&self, request: Request<v1::RenewLeaseRequest>) -> Answer<v1::RenewLeaseResponse> {
        let ttl_ms = self.renew(lease_id(&admitted(request)?.lease)?).await?;
        Ok(Response::new(v1::RenewLeaseResponse { ttl_ms }))
    }

    async fn revoke_lease(
        &self,
        request: Request<v1::RevokeLeaseRequest>,
    ) -> Answer<v1::RevokeLeaseResponse> {
        self.revoke(lease_id(&admitted(request)?.lease)?).await?;
        Ok(Response::new(v1::RevokeLeaseResponse {}))
    }
}

fn admitted<T>(request: Request<T>) -> Result<T, ApiError> {
    Caller::of(&request)?.check_somewhere(Action::Write)?;
    Ok(request.into_inner())
}
