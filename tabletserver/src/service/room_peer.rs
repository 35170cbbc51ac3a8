//! `RoomPeerService`: calls of other servers about rooms.

use crate::features::rooms::{FRAME, Peer, Responder, Rooms};
use crate::host::mailbox::{Frames, Mailbox};
use crate::limits;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use ebla_proto::v1::room_peer_service_server::RoomPeerService;
use ebla_proto::v1::room_reply::Reply;
use std::pin::Pin;
use std::sync::Arc;
use tokio_stream::{Stream, StreamExt as _};
use tonic::{Request, Response, Status, Streaming};

/// The service.
pub struct RoomPeer {
    /// What it is about.
    pub rooms: Arc<Rooms>,
}

type Replies = Arc<Mailbox<v1::RoomReply>>;

#[ebla_service::service]
impl RoomPeerService for RoomPeer {
    type TalkStream = Pin<Box<dyn Stream<Item = Result<v1::TalkResponse, Status>> + Send>>;

    async fn talk(
        &self,
        request: Request<Streaming<v1::TalkRequest>>,
    ) -> Result<Response<Self::TalkStream>, Status> {
        let mut calls = request.into_inner();
        let first = calls.message().await?.and_then(|frame| frame.greeting);
        let greeting =
            first.ok_or_else(|| Status::invalid_argument("a connection begins with a greeting"))?;
        let run = self.rooms.node.peers.check_address(&greeting)?;
        let peer = Peer::new(Arc::clone(&self.rooms), run);
        let own =
            self.rooms.node.peers.identity().ok_or_else(|| Status::unavailable("not registered yet"))?;
        let greeting = v1::TalkResponse { greeting: Some(own.greeting(run.server)), replies: Vec::new() };
        let mailbox = Mailbox::new(limits::ROOM_CALLS_BYTES_MAX);
        let frames =
            Frames::new(Arc::clone(&mailbox), FRAME, |replies| v1::TalkResponse { greeting: None, replies });
        self.rooms.node.spawn(take_calls(peer, mailbox, calls));
        Ok(Response::new(Box::pin(tokio_stream::once(Ok(greeting)).chain(frames))))
    }
}

async fn take_calls(mut peer: Peer, replies: Replies, mut calls: Streaming<v1::TalkRequest>) {
    loop {
        let frame = tokio::select! {
            frame = calls.message() => frame,
            () = replies.ended() => return,
        };
        let Ok(Some(frame)) = frame else { break };
        if frame.calls.is_empty() {
            replies.nudge();
        }
        for v1::RoomCall { id, call } in frame.calls {
            let responder = Responder::Remote(id, Arc::clone(&replies));
            match call {
                Some(call) => peer.take(call, responder),
                None => {
                    let error = ApiError::new(Reason::BadRequest, "the call needs a newer server version");
                    responder.answer(Reply::Error(error.into()));
                }
            }
        }
    }
    replies.end(None);
}
