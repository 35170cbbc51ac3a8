//! Connections that this server opens: to every server with a higher id that shares tablets.
//!
//! Both servers greet each other on a stream of gRPC. If the other one gives a ticket for a line, frames travel
//! there, and else on the stream.

use super::line::{self, Frames};
use super::link::{Links, Outlet, check_files, connect_peer, endpoint, not_a_frame, run_link};
use crate::limits;
use crate::tablet::peers::{Identity, Peer};
use bytes::Bytes;
use ebla_kernel::ids::{ServerId, ServerRun};
use ebla_proto::access::Line;
use ebla_proto::v1;
use ebla_proto::v1::replication_service_client::ReplicationServiceClient;
use ebla_proto::v1::{replicate_request as request, replicate_response as response};
use futures::StreamExt as _;
use std::collections::HashMap;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::metadata::MetadataMap;
use tonic::{Request, Status};
use tracing::{debug, info, warn};

/// Keeps a connection to every server with a higher id that shares tablets. Servers with lower ids connect to
/// this one.
pub async fn keep_connected(links: Links) {
    let mut dialling: HashMap<ServerId, tokio::task::JoinHandle<()>> = HashMap::new();
    loop {
        let changed = links.node.peers.wanted_changed.notified();
        if let Some(own) = links.node.peers.identity() {
            let wanted = links.node.peers.wanted();
            dialling.retain(|server, task| {
                let stays = wanted.contains_key(server);
                if !stays {
                    task.abort();
                }
                stays
            });
            for (server, peer) in wanted.iter().filter(|(server, _)| **server > own.run.server) {
                dialling.entry(*server).or_insert_with(|| {
                    let dialler = Dialler { links: links.clone(), own: own.clone(), peer: Arc::clone(peer) };
                    links.node.spawn(dialler.run())
                });
            }
        }
        let _ = tokio::time::timeout(limits::PEER_CONNECT_TIMEOUT, changed).await;
    }
}

/// The way to one server.
struct Dialler {
    links: Links,
    own: Identity,
    peer: Arc<Peer>,
}

/// The other server, once both have greeted.
struct Greeted {
    run: ServerRun,
    outlet: Outlet,
    inbound: Frames,
    /// For a line in place of the stream.
    ticket: Option<Bytes>,
}

impl Dialler {
    /// Opens one connection after the other.
    async fn run(self) {
        let (server, mut failures) = (self.peer.server(), 0_u32);
        loop {
            match self.open().await {
                Ok(()) => failures = 0,
                Err(status) => {
                    failures += 1;
                    if failures.is_power_of_two() && failures > 16 {
                        warn!(%server, %status, "cannot reach another server");
                    } else {
                        debug!(%server, %status, "cannot reach another server");
                    }
                }
            }
            tokio::time::sleep(limits::PEER_RETRY_PAUSE).await;
        }
    }

    /// Opens a connection and serves it until it breaks.
    async fn open(&self) -> Result<(), Status> {
        let (node, server) = (&self.links.node, self.peer.server());
        let channel = connect_peer(node, server).await?;
        let mut client = ReplicationServiceClient::new(channel)
            .max_decoding_message_size(limits::MESSAGE_BYTES_MAX)
            .max_encoding_message_size(limits::MESSAGE_BYTES_MAX);
        let mut greeted = self.greet(&mut client, line::wish()).await?;
        if let Some(ticket) = greeted.ticket.take() {
            let place = endpoint(node, server)?;
            match line::open(&node.transport, place.uri(), &ticket).await {
                Ok((line, frames)) => {
                    // The connection that carried the greetings closes.
                    drop(client);
                    (greeted.outlet, greeted.inbound) = (Outlet::Line(line), frames);
                }
                Err(error) => {
                    info!(%server, %error, "cannot open a line to another server: frames travel by gRPC");
                    greeted = self.greet(&mut client, MetadataMap::new()).await?;
                }
            }
        }
        run_link(&self.links, &self.peer, greeted.run, greeted.outlet, greeted.inbound).await
    }

    /// Exchanges greetings on a new stream. `wish` goes with the call.
    async fn greet(
        &self,
        client: &mut ReplicationServiceClient<Line>,
        wish: MetadataMap,
    ) -> Result<Greeted, Status> {
        let (node, server) = (&self.links.node, self.peer.server());
        let (frames, out) = mpsc::channel(limits::FRAMES_WAITING);
        let wrap = |message| v1::ReplicateRequest { message: Some(message) };
        let greeting = wrap(request::Message::Greeting(node.witness.greeting(&self.own, server)));
        let out = ReceiverStream::new(out).map(move |frame| wrap(request::Message::Frame(frame)));
        let mut call = Request::new(tokio_stream::once(greeting).chain(out));
        *call.metadata_mut() = wish;
        let answer = client.replicate(call).await?;
        let ticket = answer.metadata().get_bin(line::TICKET).and_then(|ticket| ticket.to_bytes().ok());
        let mut inbound = answer.into_inner();
        let greeted = tokio::time::timeout(limits::PEER_CONNECT_TIMEOUT, inbound.message()).await;
        let greeted = greeted.map_err(|_| Status::deadline_exceeded("the server sends no greeting"))??;
        let Some(response::Message::Greeting(greeting)) = greeted.and_then(|response| response.message)
        else {
            return Err(Status::unavailable("the server sent no greeting"));
        };
        let run = node.peers.check_greeting(&greeting)?;
        if run.server != server {
            return Err(Status::failed_precondition(format!("server {} answered for {server}", run.server)));
        }
        check_files(node, &self.own, &greeting)?;
        let inbound = inbound.map(|response| match response?.message {
            Some(response::Message::Frame(frame)) => Ok(frame),
            Some(response::Message::Greeting(_)) | None => Err(not_a_frame()),
        });
        Ok(Greeted { run, outlet: Outlet::Stream(frames), inbound: inbound.boxed(), ticket })
    }
}
