//! `WaitService`: edits that wait for rows. All other edits travel in the frames of `pipe.rs`.

use crate::features::edits::{CheckedEdits, wait};
use crate::host::backlog::Backlog;
use crate::request::{Node, stopping};
use ebla_proto::access::Caller;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1::wait_service_server::WaitService;
use ebla_proto::v1::{EditRequest, EditResponse};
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
}

#[ebla_service::service]
impl WaitService for Edit {
    type WaitEditStream = BoxStream<'static, Result<EditResponse, Status>>;

    async fn wait_edit(
        &self,
        request: Request<Streaming<EditRequest>>,
    ) -> Result<Response<Self::WaitEditStream>, Status> {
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
        let responses = wait(Arc::clone(&self.node), edit, later)?;
        Ok(Response::new(responses.map(|response| response.map_err(Status::from)).boxed()))
    }
}

/// The services that the program has handed to this server.
pub(super) fn handed_services(node: Arc<Node>) -> Routes {
    let Some(open) = crate::tablet::hooks::of(&node.extensions).services else { return Routes::default() };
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
