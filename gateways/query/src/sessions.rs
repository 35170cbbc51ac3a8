//! `SessionService`: the part of this worker in `pg_stat_activity`, `pg_locks` and `pg_stat_statements`.

use crate::{Services, status};
use ebla_client::v1;
use ebla_gateway::bearer_token;
use ebla_proto::v1::session_service_server::SessionService;
use ebla_sql::Viewer;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status};

impl Services {
    async fn viewer(&self, headers: &MetadataMap) -> Result<Viewer, Status> {
        let (engine, client) = (self.engine()?, self.caller(headers).await?);
        Viewer::new(engine, &client, &bearer_token(headers).unwrap_or_default()).await.map_err(status)
    }
}

#[ebla_service::service]
impl SessionService for Services {
    async fn list_sessions(
        &self,
        request: Request<v1::ListSessionsRequest>,
    ) -> Result<Response<v1::ListSessionsResponse>, Status> {
        Ok(Response::new(self.viewer(request.metadata()).await?.sessions()))
    }

    async fn signal_session(
        &self,
        request: Request<v1::SignalSessionRequest>,
    ) -> Result<Response<v1::SignalSessionResponse>, Status> {
        let is_found = self.viewer(request.metadata()).await?.signal(*request.get_ref());
        Ok(Response::new(v1::SignalSessionResponse { is_found }))
    }

    async fn list_statements(
        &self,
        request: Request<v1::ListStatementsRequest>,
    ) -> Result<Response<v1::ListStatementsResponse>, Status> {
        let statements = self.viewer(request.metadata()).await?.statements();
        Ok(Response::new(v1::ListStatementsResponse { statements }))
    }

    async fn reset_statements(
        &self,
        request: Request<v1::ResetStatementsRequest>,
    ) -> Result<Response<v1::ResetStatementsResponse>, Status> {
        self.viewer(request.metadata()).await?.reset(*request.get_ref()).map_err(status)?;
        Ok(Response::new(v1::ResetStatementsResponse {}))
    }
}
