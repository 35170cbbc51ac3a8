//! Asks one source for its map of the cluster.

use super::cache::TableRoutes;
use crate::connections::{Channels, Deadline, Lane};
use crate::error::Error;
use crate::limits::{MESSAGE_BYTES_MAX, ROUTE_FETCH_TIMEOUT};
use ebla_proto::access::Line;
use ebla_proto::error::Reason;
use ebla_proto::v1;
use ebla_proto::v1::route_service_client::RouteServiceClient;
use std::sync::Arc;

/// A map and the source that gave it.
#[derive(Debug)]
pub(crate) struct FetchedRoutes {
    pub(crate) source: String,
    pub(crate) map: v1::RouteMap,
    /// Whether the caller may know the whole table.
    pub(crate) is_whole: bool,
    /// The tablets, in place of those of the map, if users share them.
    pub(crate) shared: Option<Arc<TableRoutes>>,
}

/// All pages of a map.
pub(crate) async fn all_pages(
    channels: &Channels,
    source: &str,
    mut request: v1::GetRoutesRequest,
    deadline: Deadline,
) -> Result<FetchedRoutes, Error> {
    let mut client = route_client(channels, source)?;
    let mut map: Option<v1::RouteMap> = None;
    loop {
        let limit = ROUTE_FETCH_TIMEOUT.min(deadline.left());
        let answer = match tokio::time::timeout(limit, client.get_routes(request.clone())).await {
            Ok(Ok(response)) => response.into_inner(),
            Ok(Err(status)) => return Err(status.into()),
            Err(_) => return Err(Error::new(Reason::Unavailable, "no answer")),
        };
        let page = answer.routes.unwrap_or_default();
        // What changed since the first page is told by pushes, or by servers.
        let map = match &mut map {
            None => map.insert(page),
            Some(map) => {
                map.tablets.extend(page.tablets);
                map
            }
        };
        if answer.resume.is_empty() {
            let (source, map) = (source.to_owned(), std::mem::take(map));
            return Ok(FetchedRoutes { source, map, is_whole: answer.whole_table, shared: None });
        }
        request.resume = answer.resume;
    }
}

pub(crate) fn route_client(channels: &Channels, address: &str) -> Result<RouteServiceClient<Line>, Error> {
    let channel = channels.get(address, Lane::Calls)?;
    Ok(RouteServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX))
}

/// Asks for a map without tables. Every server answers that at once.
pub(crate) fn no_tables() -> v1::GetRoutesRequest {
    v1::GetRoutesRequest { newer_than: u64::MAX, reads_old_ms: true, ..Default::default() }
}
