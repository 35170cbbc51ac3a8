//! `UsageService`, `RevertService` and `SnapshotService` over whole tables.

use crate::Services;
use ebla_client::{Grouping, Hlc, Revert, Reverted, SnapshotOptions, Usage, v1};
use ebla_proto::v1::revert_service_server::RevertService;
use ebla_proto::v1::snapshot_service_server::SnapshotService;
use ebla_proto::v1::usage_service_server::UsageService;
use std::time::Duration;
use tonic::{Request, Response, Status};

type Answer<T> = Result<Response<T>, Status>;

#[ebla_service::service]
impl UsageService for Services {
    async fn get_usage(&self, request: Request<v1::GetUsageRequest>) -> Answer<v1::GetUsageResponse> {
        let client = self.caller(request.metadata()).await?;
        let v1::GetUsageRequest { table, prefix, from, depth, separator, exact, parts } =
            request.into_inner();
        if !from.is_empty() || parts > 1 {
            return Err(Status::unimplemented(
                "a worker answers for the whole prefix: leave `from` and `parts` out",
            ));
        }
        let prefixes =
            client.usage(&table, Usage { prefix, grouping: Grouping { depth, separator }, exact }).await?;
        Ok(Response::new(v1::GetUsageResponse { prefixes, ..Default::default() }))
    }
}

#[ebla_service::service]
impl RevertService for Services {
    async fn revert(&self, request: Request<v1::RevertRequest>) -> Answer<v1::RevertResponse> {
        let client = self.caller(request.metadata()).await?;
        let v1::RevertRequest { table, prefix, to_ts, source, dry_run } = request.into_inner();
        let (to, source) = ((to_ts > 0).then_some(Hlc(to_ts)), Some(source).filter(|name| !name.is_empty()));
        let Reverted { restored, deleted, unchanged, skipped } =
            client.revert(&table, Revert { prefix, to, source, dry_run }).await?;
        Ok(Response::new(v1::RevertResponse { restored, deleted, unchanged, skipped }))
    }
}

#[ebla_service::service]
impl SnapshotService for Services {
    async fn create_snapshot(
        &self,
        request: Request<v1::CreateSnapshotRequest>,
    ) -> Answer<v1::CreateSnapshotResponse> {
        let client = self.caller(request.metadata()).await?;
        let v1::CreateSnapshotRequest { table, prefix, ttl_ms, parts } = request.into_inner();
        let ttl = if ttl_ms == 0 { SnapshotOptions::default().ttl } else { Duration::from_millis(ttl_ms) };
        let snapshot = client.snapshot(&table, SnapshotOptions { prefix, ttl, parts: parts.max(1) }).await?;
        let parts = snapshot.parts.into_iter().map(|scan| v1::SnapshotPart { from: scan.from, to: scan.to });
        Ok(Response::new(v1::CreateSnapshotResponse { hold: Some(snapshot.hold), parts: parts.collect() }))
    }
}
