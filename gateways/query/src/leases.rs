//! `LeaseService`. It is not forwarded, because the Rust client has the table of leases created for the first one.

use crate::Services;
use ebla_proto::clock::whole_ms;
use ebla_proto::convert::lease_id;
use ebla_proto::v1;
use ebla_proto::v1::lease_service_server::LeaseService;
use std::time::Duration;
use tonic::{Request, Response, Status};

type Answer<T> = Result<Response<T>, Status>;

#[ebla_service::service]
impl LeaseService for Services {
    async fn grant_lease(&self, request: Request<v1::GrantLeaseRequest>) -> Answer<v1::GrantLeaseResponse> {
        let client = self.caller(request.metadata()).await?;
        let lease = client.grant_lease(Duration::from_millis(request.get_ref().ttl_ms)).await?;
        Ok(Response::new(v1::GrantLeaseResponse { lease: lease.to_string() }))
    }

    async fn renew_lease(&self, request: Request<v1::RenewLeaseRequest>) -> Answer<v1::RenewLeaseResponse> {
        let client = self.caller(request.metadata()).await?;
        let ttl = client.renew_lease(lease_id(&request.get_ref().lease)?).await?;
        Ok(Response::new(v1::RenewLeaseResponse { ttl_ms: whole_ms(ttl) }))
    }

    async fn revoke_lease(
        &self,
        request: Request<v1::RevokeLeaseRequest>,
    ) -> Answer<v1::RevokeLeaseResponse> {
        let client = self.caller(request.metadata()).await?;
        client.revoke_lease(lease_id(&request.get_ref().lease)?).await?;
        Ok(Response::new(v1::RevokeLeaseResponse {}))
    }
}
