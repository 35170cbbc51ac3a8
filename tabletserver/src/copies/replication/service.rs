//! `ReplicationService`: the end of connections that other servers open.
//!
//! A server that wishes for a line gets a ticket with the greeting. Frames then travel on the line, and else on the
//! stream.

use super::line;
use super::link::{Links, Outlet, check_files, not_a_frame, run_link};
use crate::host::front_door::Unclaimed;
use crate::host::tickets::Tickets;
use crate::limits;
use crate::tablet::peers::Peer;
use ebla_kernel::ids::ServerRun;
use ebla_proto::access::Caller;
use ebla_proto::v1;
use ebla_proto::v1::replication_service_server::ReplicationService;
use ebla_proto::v1::{replicate_request as request, replicate_response as response};
use ebla_tls::Connection;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataValue;
use tonic::{Request, Response, Status, Streaming};
use tracing::debug;

/// The service.
#[derive(Clone)]
pub struct Replication {
    /// What connections work with.
    links: Links,
    tickets: Arc<Tickets<Guest>>,
}

/// A server that has greeted, and is about to open a line.
struct Guest {
    peer: Arc<Peer>,
    run: ServerRun,
    /// The gate allowed it to call `Replicate`.
    caller: Caller,
}

type Responses = BoxStream<'static, Result<v1::ReplicateResponse, Status>>;

#[ebla_service::service]
impl ReplicationService for Replication {
    type ReplicateStream = Responses;

    async fn replicate(
        &self,
        request: Request<Streaming<v1::ReplicateRequest>>,
    ) -> Result<Response<Self::ReplicateStream>, Status> {
        let wishes_line = request.metadata().contains_key(line::WISH);
        let caller = if wishes_line { Some(Caller::of(&request)?) } else { None };
        let mut inbound = request.into_inner();
        let first = inbound.message().await?.and_then(|request| request.message);
        let Some(request::Message::Greeting(greeting)) = first else {
            return Err(Status::invalid_argument("a connection begins with a greeting"));
        };
        let (peer, run, greeting) = self.greet(&greeting)?;
        let greeting = v1::ReplicateResponse { message: Some(response::Message::Greeting(greeting)) };
        let greeting = tokio_stream::once(Ok(greeting));
        let guest = caller.map(|caller| Guest { peer: Arc::clone(&peer), run, caller });
        if let Some(ticket) = guest.and_then(|guest| self.tickets.give(guest, Instant::now())) {
            let mut ticket = MetadataValue::from_bytes(&ticket);
            // Logs do not show it.
            ticket.set_sensitive(true);
            let mut answer = Response::new(greeting.boxed());
            answer.metadata_mut().insert_bin(line::TICKET, ticket);
            return Ok(answer);
        }
        Ok(Response::new(greeting.chain(self.begin(peer, run, inbound)).boxed()))
    }
}

impl Replication {
    /// The service of a server whose connections work with `links`.
    #[must_use]
    pub fn new(links: Links) -> Self {
        Self { links, tickets: Arc::default() }
    }

    /// Checks a greeting; gives the server that has sent it, and the answer.
    fn greet(&self, greeting: &v1::Greeting) -> Result<(Arc<Peer>, ServerRun, v1::Greeting), Status> {
        let peers = &self.links.node.peers;
        let run = peers.check_greeting(greeting)?;
        let own = peers.identity().ok_or_else(|| Status::unavailable("not registered yet"))?;
        if run.server >= own.run.server {
            return Err(Status::failed_precondition("the server with the lower id must connect"));
        }
        check_files(&self.links.node, own, greeting)?;
        let peer = peers.wanted().get(&run.server).map(Arc::clone);
        let peer = peer.ok_or_else(|| Status::unavailable("the servers no longer share a tablet"))?;
        Ok((peer, run, self.links.node.witness.greeting(own, run.server)))
    }

    /// Gives a stream its own task, and what that sends.
    fn begin(&self, peer: Arc<Peer>, run: ServerRun, inbound: Streaming<v1::ReplicateRequest>) -> Responses {
        let (frames, out) = mpsc::channel(limits::FRAMES_WAITING);
        let inbound = inbound.map(|request| match request?.message {
            Some(request::Message::Frame(frame)) => Ok(frame),
            Some(request::Message::Greeting(_)) | None => Err(not_a_frame()),
        });
        let links = self.links.clone();
        self.links.node.spawn(async move {
            if let Err(status) = run_link(&links, &peer, run, Outlet::Stream(frames), inbound.boxed()).await {
                debug!(server = %run.server, %status, "a connection was lost");
            }
        });
        let wrap = |frame| Ok(v1::ReplicateResponse { message: Some(response::Message::Frame(frame)) });
        ReceiverStream::new(out).map(wrap).boxed()
    }

    /// Serves the lines of other servers. Those that are open stay open when this ends.
    pub async fn serve_lines(self, arrivals: Unclaimed) {
        let transport = self.links.node.transport.clone();
        arrivals.serve_each(&transport, move |line| self.clone().run_line(line)).await;
    }

    /// Serves a line until it breaks, or until the access token of the other server ends.
    pub(super) async fn run_line(self, mut connection: Connection) -> Result<(), Status> {
        self.check_end(&connection)?;
        let Guest { peer, run, caller } = self.tickets.take_from(&mut connection).await?;
        connection.peer().visitor.let_in();
        let (sending, frames) = line::take(connection).await?;
        if !peer.met(run.incarnation) {
            return Err(Status::unavailable("a later run of that server is known"));
        }
        let frames = frames.take_until(caller.line_ended()).boxed();
        run_link(&self.links, &peer, run, Outlet::Line(sending), frames).await
    }

    /// Refuses connections whose other end could not call `Replicate`, with or without a ticket.
    fn check_end(&self, connection: &Connection) -> Result<(), Status> {
        if let Some(refusal) = self.links.node.transport.refusal(connection.peer()) {
            return Err(Status::unavailable(refusal.message));
        }
        if connection.is_plain() || connection.peer().is_node() {
            return Ok(());
        }
        Err(Status::unavailable("only tablet servers may open replication connections"))
    }
}
