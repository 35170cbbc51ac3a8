//! `EditService`: a pipe whose frames can carry edits, and watches of tables with a dialect. `WaitService`: edits
//! that wait for rows.

use super::pipe::Pipe;
use crate::backlog::Backlog;
use crate::edits::{CheckedEdits, Probe, check_watch, wait};
use crate::request::{Node, stopping};
use crate::watch::{self, Kind, Watches};
use ebla_proto::access::Caller;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1::edit_service_server::EditService;
use ebla_proto::v1::wait_service_server::WaitService;
use ebla_proto::v1::{EditFrame, EditRequest, EditResponse, SpanFrame, WatchEditsRequest, WatchResponse};
use futures::StreamExt as _;
use futures::stream::BoxStream;
use std::sync::Arc;
use tokio::sync::oneshot;
use tonic::service::Routes;
use tonic::{Request, Response, Status, Streaming};

/// The service.
pub struct Edit {
    /// The server behind it.
    pub node: Arc<Node>,
    /// The watches of the server.
    pub watches: Arc<Watches>,
}

#[ebla_service::service]
impl EditService for Edit {
    type EditStream = Pipe;
    type WatchEditsStream = BoxStream<'static, Result<WatchResponse, Status>>;

    async fn edit(&self, request: Request<Streaming<EditFrame>>) -> Result<Response<Pipe>, Status> {
        let caller = Caller::of(&request)?;
        let widen = |EditFrame { calls, message_bytes_max, edits }| SpanFrame {
            calls,
            message_bytes_max,
            edits,
            ..SpanFrame::default()
        };
        let frames = request.into_inner().map(move |frame| frame.map(widen));
        Ok(Response::new(Pipe::with_spans(Arc::clone(&self.node), caller, frames)))
    }

    async fn watch_edits(
        &self,
        request: Request<WatchEditsRequest>,
    ) -> Result<Response<Self::WatchEditsStream>, Status> {
        let (caller, WatchEditsRequest { dialect, watch }) = (Caller::of(&request)?, request.into_inner());
        let watch = watch.unwrap_or_default();
        let range = check_watch(&self.node, &caller, &dialect, &watch)?;
        let responses = watch::watch(&self.watches, &watch, Kind::Edits(range)).await?;
        Ok(Response::new(responses.map(|response| response.map_err(Status::from)).boxed()))
    }
}

#[ebla_service::service]
impl WaitService for Edit {
    type WaitEditStream = BoxStream<'static, Result<EditResponse, Status>>;

    async fn wait_edit(
        &self,
        request: Request<Streaming<EditRequest>>,
    ) -> Result<Response<Self::WaitEditStream>, Status> {
        let probe = request.metadata().contains_key(ebla_proto::PROBES_HEADER).then(Probe::default);
        let (caller, mut requests) = (Caller::of(&request)?, request.into_inner());
        let first = requests.message().await?.unwrap_or_default();
        caller.check_knows(&first.table)?;
        if first.edits.len() != 1 || first.ack.is_some() {
            let hint = "a call that waits has one edit and no level: correct the client";
            return Err(ApiError::new(Reason::BadRequest, hint).into());
        }
        let edit = CheckedEdits::new(&self.node, &caller, first)?;
        let later = futures::stream::unfold(requests, |mut requests: Streaming<EditRequest>| async move {
            let next = requests.message().await.ok().flatten()?;
            Some((next, requests))
        });
        let responses = wait(Arc::clone(&self.node), edit, later, probe)?;
        Ok(Response::new(responses.map(|response| response.map_err(Status::from)).boxed()))
    }
}

/// The services that the program has handed to this server.
pub(super) fn handed_services(node: Arc<Node>) -> Routes {
    let Some(open) = crate::hooks::of(&node.extensions).services else { return Routes::default() };
    open(Arc::new(move |caller, request| {
        let node = Arc::clone(&node);
        Box::pin(async move {
            let edits = CheckedEdits::new(&node, &caller, request)?;
            if !edits.is_read() {
                return edits.run(&node).await;
            }
            // A paused stream does not poll its reads, so they wait for their turns in tasks.
            let (mut reply, answer) = oneshot::channel();
            Arc::clone(&node).spawn(async move {
                let backlog = node.extensions.get::<Backlog>();
                let read = async {
                    let _turn = backlog.turn().await;
                    edits.run(&node).await
                };
                tokio::select! {
                    () = reply.closed() => {}
                    result = read => drop(reply.send(result)),
                }
            });
            answer.await.map_err(|_| stopping())?
        })
    }))
}
