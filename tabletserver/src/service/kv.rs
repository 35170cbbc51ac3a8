//! `KvService`: wire in, wire out; everything between is [`crate::request`].

use super::pipe::Pipe;
use super::requests::stream_of;
use crate::host::backlog::{Backlog, LONG_BYTES};
use crate::host::tickets::Tickets;
use crate::request::Node;
use crate::request::read::scan_stream;
use ebla_proto::access::Caller;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1::kv_service_server::KvService;
use ebla_proto::v1::{
    GetManyRequest, GetManyResponse, GetOutcomeRequest, GetOutcomeResponse, GetRequest, GetResponse,
    OpenLineRequest, OpenLineResponse, PipeRequest, ScanRequest, ScanResponse, WriteRequest, WriteResponse,
};
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use std::sync::Arc;
use std::time::Instant;
use tonic::{Request, Response, Status, Streaming};

/// The service.
pub struct Kv {
    /// The server behind it.
    pub node: Arc<Node>,
    /// For those who open a line.
    pub tickets: Arc<Tickets<Caller>>,
}

#[ebla_service::service]
impl KvService for Kv {
    type ScanStream = BoxStream<'static, Result<ScanResponse, Status>>;
    type PipeStream = Pipe;

    async fn get(&self, request: Request<GetRequest>) -> Result<Response<GetResponse>, Status> {
        Caller::of(&request)?.check_get(request.get_ref())?;
        let mut read = self.node.get(request.get_ref()).await;
        let backlog = || self.node.extensions.get::<Backlog>();
        if read.as_ref().is_ok_and(|row| row.value.len() >= LONG_BYTES) && backlog().is_full() {
            // A waiting call holds no value.
            drop(read);
            let _turn = backlog().turn().await;
            read = self.node.get(request.get_ref()).await;
        }
        Ok(Response::new(self.node.meters.count_refusal(read)?))
    }

    async fn write(&self, request: Request<WriteRequest>) -> Result<Response<WriteResponse>, Status> {
        Caller::of(&request)?.check_write(request.get_ref())?;
        Ok(Response::new(self.node.write(request.into_inner()).await?))
    }

    async fn scan(&self, request: Request<ScanRequest>) -> Result<Response<Self::ScanStream>, Status> {
        Caller::of(&request)?.check_scan(request.get_ref())?;
        let pages = scan_stream::scan(Arc::clone(&self.node), request.into_inner()).await;
        Ok(Response::new(self.node.meters.count_refusal(pages)?.map_err(Status::from).boxed()))
    }

    async fn pipe(
        &self,
        request: Request<Streaming<PipeRequest>>,
    ) -> Result<Response<Self::PipeStream>, Status> {
        let caller = Caller::of(&request)?;
        Ok(Response::new(Pipe::new(Arc::clone(&self.node), caller, stream_of(&request)?)))
    }

    async fn open_line(
        &self,
        request: Request<OpenLineRequest>,
    ) -> Result<Response<OpenLineResponse>, Status> {
        let ticket = self.tickets.give(Caller::of(&request)?, Instant::now());
        let ticket = ticket.ok_or_else(|| {
            let hint = "the system's random number generator failed: use `Pipe`, and check the machine";
            ApiError::new(Reason::Internal, hint)
        })?;
        Ok(Response::new(OpenLineResponse { ticket: ticket.to_vec().into() }))
    }

    async fn get_many(&self, _: Request<GetManyRequest>) -> Result<Response<GetManyResponse>, Status> {
        let hint = "only workers serve GetMany: call one that `ebla worker list` shows";
        Err(ApiError::new(Reason::BadRequest, hint).into())
    }

    async fn get_outcome(
        &self,
        request: Request<GetOutcomeRequest>,
    ) -> Result<Response<GetOutcomeResponse>, Status> {
        Caller::of(&request)?.check_outcome(request.get_ref())?;
        Ok(Response::new(self.node.outcome(request.get_ref()).await?))
    }
}
