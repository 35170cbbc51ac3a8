//! `LockService`, on the locks of the Rust client. The caller renews its lock.

use crate::Services;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Fence, LockOptions, v1};
use ebla_proto::clock::whole_ms;
use ebla_proto::v1::lock_service_server::LockService;
use std::time::Duration;
use tonic::{Request, Response, Status};

type Answer<T> = Result<Response<T>, Status>;

#[ebla_service::service]
impl LockService for Services {
    async fn acquire_lock(
        &self,
        request: Request<v1::AcquireLockRequest>,
    ) -> Answer<v1::AcquireLockResponse> {
        let client = self.caller(request.metadata()).await?;
        let v1::AcquireLockRequest { table, key, ttl_ms, wait_ms } = request.into_inner();
        let options = LockOptions { ttl: ttl(ttl_ms), wait: wait_ms.map(Duration::from_millis) };
        let (fence, sent) = client.internal().acquire_lock(&table, key, options).await?;
        let left_ms = whole_ms(options.ttl.saturating_sub(sent.elapsed()));
        Ok(Response::new(v1::AcquireLockResponse { fence: fence.token, left_ms }))
    }

    async fn renew_lock(&self, request: Request<v1::RenewLockRequest>) -> Answer<v1::RenewLockResponse> {
        let client = self.caller(request.metadata()).await?;
        let v1::RenewLockRequest { table, key, fence: token, ttl_ms } = request.into_inner();
        client.renew_lock(&Fence { table, key, token }, ttl(ttl_ms)).await?;
        Ok(Response::new(v1::RenewLockResponse {}))
    }

    async fn release_lock(
        &self,
        request: Request<v1::ReleaseLockRequest>,
    ) -> Answer<v1::ReleaseLockResponse> {
        let client = self.caller(request.metadata()).await?;
        let v1::ReleaseLockRequest { table, key, fence: token } = request.into_inner();
        client.release_lock(&Fence { table, key, token }).await?;
        Ok(Response::new(v1::ReleaseLockResponse {}))
    }
}

fn ttl(ttl_ms: u64) -> Duration {
    if ttl_ms == 0 { LockOptions::default().ttl } else { Duration::from_millis(ttl_ms) }
}
