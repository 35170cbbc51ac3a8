//! `SeriesService`: queries of series tables; the work is in `series/`.

use crate::features::series;
use crate::request::Node;
use ebla_proto::access::{Action, Caller, Keys, Object};
use ebla_proto::v1;
use ebla_proto::v1::series_service_server::SeriesService;
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// The service.
pub struct Series {
    /// The server behind it.
    pub node: Arc<Node>,
}

/// Rights to a series table hold for all of it: its rows begin with a hash.
fn check<T>(request: &Request<T>, action: Action, table: &str) -> Result<(), Status> {
    Caller::of(request)?.check(action, Object::Table(table, Keys::All))?;
    Ok(())
}

fn table(range: &Option<v1::SeriesRange>) -> &str {
    range.as_ref().map_or("", |range| &range.table)
}

#[ebla_service::service]
impl SeriesService for Series {
    async fn query(&self, request: Request<v1::QueryRequest>) -> Result<Response<v1::QueryResponse>, Status> {
        check(&request, Action::Read, table(&request.get_ref().range))?;
        let answer = series::query(Arc::clone(&self.node), request.into_inner()).await;
        Ok(Response::new(self.node.meters.count_refusal(answer)?))
    }

    async fn list_series(
        &self,
        request: Request<v1::ListSeriesRequest>,
    ) -> Result<Response<v1::ListSeriesResponse>, Status> {
        check(&request, Action::Read, table(&request.get_ref().range))?;
        let answer = series::list(Arc::clone(&self.node), request.into_inner()).await;
        Ok(Response::new(self.node.meters.count_refusal(answer)?))
    }

    async fn get_spreads(
        &self,
        request: Request<v1::GetSpreadsRequest>,
    ) -> Result<Response<v1::GetSpreadsResponse>, Status> {
        let (caller, table) = (Caller::of(&request)?, &request.get_ref().table);
        caller.check_knows(table)?;
        // The answer names series, and no prefix gives a right to one.
        if !caller.may_count(Object::Table(table, Keys::All)) {
            check(&request, Action::Read, table)?;
        }
        Ok(Response::new(series::read_spreads(&self.node, request.get_ref()).await?))
    }

    async fn spread_series(
        &self,
        request: Request<v1::SpreadSeriesRequest>,
    ) -> Result<Response<v1::SpreadSeriesResponse>, Status> {
        check(&request, Action::Operate, &request.get_ref().table)?;
        Ok(Response::new(series::spread(&self.node, request.into_inner()).await?))
    }
}
