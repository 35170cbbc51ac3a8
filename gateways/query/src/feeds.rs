//! `FeedService` and `SearchService`: wire in, wire out.

use crate::{Services, status};
use ebla_client::v1;
use ebla_proto::v1::feed_service_server::FeedService;
use ebla_proto::v1::search_service_server::SearchService;
use std::time::Duration;
use tonic::{Request, Response, Status};

/// The timeout of a wait that names none.
const WAIT_MS: u64 = 60_000;

type Answer<T> = Result<Response<T>, Status>;

#[ebla_service::service]
impl FeedService for Services {
    async fn list_feeds(&self, request: Request<v1::ListFeedsRequest>) -> Answer<v1::ListFeedsResponse> {
        let feeds = self.feeds.list(&self.caller(request.metadata()).await?).await.map_err(status)?;
        Ok(Response::new(v1::ListFeedsResponse { feeds }))
    }

    async fn wait(&self, request: Request<v1::WaitRequest>) -> Answer<v1::WaitResponse> {
        let (caller, v1::WaitRequest { feed, timeout_ms }) =
            (self.caller(request.metadata()).await?, request.into_inner());
        let timeout = Duration::from_millis(if timeout_ms == 0 { WAIT_MS } else { timeout_ms });
        Ok(Response::new(v1::WaitResponse {
            ts: self.feeds.wait(&caller, &feed, timeout).await.map_err(status)?.0,
        }))
    }

    async fn verify(&self, request: Request<v1::VerifyRequest>) -> Answer<v1::VerifyResponse> {
        self.feeds
            .verify(&self.caller(request.metadata()).await?, request.into_inner())
            .await
            .map(Response::new)
            .map_err(status)
    }

    async fn hurry(&self, request: Request<v1::HurryRequest>) -> Answer<v1::HurryResponse> {
        self.caller(request.metadata()).await?.authenticate().await.map_err(status)?;
        let v1::HurryRequest { part, table } = request.get_ref();
        match (part.as_str(), table.as_str()) {
            ("", "") => self.feeds.reload().await.map_err(status)?,
            // An error would tell the caller whether the table exists.
            ("", table) => self.feeds.reload_table(table).await.unwrap_or(()),
            (part, _) => self.feeds.hurry(part),
        }
        Ok(Response::new(v1::HurryResponse {}))
    }
}

#[ebla_service::service]
impl SearchService for Services {
    async fn search(&self, request: Request<v1::SearchRequest>) -> Answer<v1::SearchResponse> {
        self.search
            .search(&self.caller(request.metadata()).await?, request.get_ref())
            .await
            .map(Response::new)
            .map_err(status)
    }

    async fn search_part(&self, request: Request<v1::SearchPartRequest>) -> Answer<v1::SearchPartResponse> {
        self.search
            .search_part(&self.caller(request.metadata()).await?, request.into_inner())
            .await
            .map(Response::new)
            .map_err(status)
    }
}
