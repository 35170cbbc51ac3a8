//! Two servers that connect to each other. The test hears what their sequencers would hear.

use super::{Links, Replication, keep_connected, line};
use crate::copies::recovery::Opened;
use crate::host::config::Config;
use crate::host::front_door::{self, PEER_LINES, Unclaimed};
use crate::shared_by_tests::{open_server_with, set_routes, settings};
use crate::tablet::peers::{Identity, Outgoing};
use crate::tablet::pipeline::{Control, SequencerHandle};
use crossbeam::channel::{self, Receiver};
use ebla_kernel::ids::{DiskGeneration, Epoch, Incarnation, ReplicaId, ServerId, ServerRun, TabletId};
use ebla_kernel::tablet::PeerMessage;
use ebla_proto::access::Mode;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::line::TICKET_BYTES;
use ebla_proto::replication::{Envelope, message_to_wire};
use ebla_proto::v1;
use ebla_proto::v1::replicate_request::Message;
use ebla_proto::v1::replication_service_client::ReplicationServiceClient;
use ebla_proto::v1::replication_service_server::ReplicationServiceServer;
use ebla_tiers::DEADLINE;
use ebla_tls::Connection;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::{Notify, Semaphore};
use tokio::time::timeout;
use tonic::Request;
use tonic::transport::{Endpoint, Server};

/// Shorter than the silence after which a server closes any line.
const CLOSED_WITHIN: Duration = Duration::from_secs(10);

/// Bytes of entries that may wait.
const PERMITS: usize = 1_000_000;

/// Server 1 or 2, which share a tablet.
struct Side {
    id: ServerId,
    links: Links,
    replication: Replication,
    /// What its sequencer would hear.
    heard: Receiver<Control>,
    _opened: Opened,
    _dir: TempDir,
}

impl Side {
    fn new(id: u64, auth: Mode) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let (control, heard) = channel::unbounded();
        let sequencer = SequencerHandle::new(channel::unbounded().0, control);
        let settings = Config { auth, ..settings(dir.path()) };
        let (opened, node) = open_server_with(&settings, sequencer);
        let (id, other) = (ServerId(id), ServerId(3 - id));
        let run = ServerRun { server: id, incarnation: Incarnation(1) };
        node.peers.set_identity(Identity { cluster_id: "c".into(), run, generation: DiskGeneration(1) });
        node.peers.want(&BTreeSet::from([other]), &node.leases);
        let links = Links {
            node: Arc::new(node),
            oplog: Arc::clone(&opened.oplog),
            permits: Arc::new(Semaphore::new(PERMITS)),
            permits_max: PERMITS,
        };
        Self { id, replication: Replication::new(links.clone()), links, heard, _opened: opened, _dir: dir }
    }

    /// Takes calls at a new port; gives the lines that come there, too.
    fn listen(&self) -> (SocketAddr, Unclaimed) {
        let node = &self.links.node;
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap();
        let (door, main, _promises) = front_door::open(listener, node.access.gate.lobby().clone());
        tokio::spawn(door.run());
        let service = ReplicationServiceServer::new(self.replication.clone());
        let server = Server::builder().layer(node.access.gate.layer()).add_service(service);
        tokio::spawn(server.serve_with_incoming(node.transport.welcome(main.grpc.into_stream())));
        (address, main.peer_lines)
    }

    /// Keeps a connection to the other server, which is at this address.
    fn connect(&self, other: &Self, address: SocketAddr) {
        let (id, address) = (other.id.0, address.to_string());
        let server = v1::Server { id, address, incarnation: 1, ..v1::Server::default() };
        set_routes(
            &self.links.node.routes,
            v1::RouteMap { servers: vec![server], ..v1::RouteMap::default() },
        );
        tokio::spawn(keep_connected(self.links.clone()));
    }

    /// Waits until a connection is open.
    fn await_connection(&self) {
        while !matches!(self.heard.recv_timeout(DEADLINE).unwrap(), Control::Connected(_)) {}
    }

    /// Sends a message, which the other server hears.
    fn speak_to(&self, other: &Self) {
        let envelope = Envelope {
            tablet: TabletId(7),
            from: ReplicaId(self.id.0),
            to: ReplicaId(other.id.0),
            generation: DiskGeneration(1),
            epoch: Epoch(1),
        };
        let message = Outgoing::Message(message_to_wire(envelope, &PeerMessage::Probe));
        assert!(self.links.node.peers.send(other.id, message));
        let heard = loop {
            if let Control::Peers(heard) = other.heard.recv_timeout(DEADLINE).unwrap() {
                break heard;
            }
        };
        assert_eq!((heard.messages.len(), heard.messages[0].0), (1, TabletId(7)));
    }
}

/// Both servers connect, and hear each other.
fn speak(low: &Side, high: &Side) {
    low.await_connection();
    high.await_connection();
    low.speak_to(high);
    high.speak_to(low);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn frames_travel_on_a_line_and_one_that_breaks_is_opened_again() {
    let (low, high) = (Side::new(1, Mode::Off), Side::new(2, Mode::Off));
    let (address, lines) = high.listen();
    let (opened, broken) = (Arc::new(AtomicUsize::new(0)), Arc::new(Notify::new()));
    let (replication, transport) = (high.replication.clone(), high.links.node.transport.clone());
    let (count, breaks) = (Arc::clone(&opened), Arc::clone(&broken));
    let run = move |connection: Connection| {
        count.fetch_add(1, Ordering::Relaxed);
        let (line, breaks) = (replication.clone().run_line(connection), Arc::clone(&breaks));
        async move {
            tokio::select! {
                ended = line => ended,
                () = breaks.notified() => Ok(()),
            }
        }
    };
    tokio::spawn(async move { lines.serve_each(&transport, run).await });
    low.connect(&high, address);
    for lines in 1..=2 {
        speak(&low, &high);
        assert_eq!(opened.load(Ordering::Relaxed), lines);
        broken.notify_one();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_line_frames_travel_by_grpc() {
    let (low, high) = (Side::new(1, Mode::Off), Side::new(2, Mode::Off));
    let (address, lines) = high.listen();
    // Nobody takes them: the door closes each line.
    drop(lines);
    low.connect(&high, address);
    speak(&low, &high);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn whoever_may_not_replicate_opens_no_line() {
    let (low, high) = (Side::new(1, Mode::Off), Side::new(2, Mode::Required));
    let (address, lines) = high.listen();
    tokio::spawn(high.replication.clone().serve_lines(lines));
    let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap();
    let mut client = ReplicationServiceClient::new(endpoint.connect().await.unwrap());
    let greeting = low.links.node.peers.identity().unwrap().greeting(high.id);
    let greeting = v1::ReplicateRequest { message: Some(Message::Greeting(greeting)) };
    let mut call = Request::new(tokio_stream::once(greeting));
    *call.metadata_mut() = line::wish();
    let refused = client.replicate(call).await.unwrap_err();
    assert_eq!(ApiError::from_status(&refused).reason, Reason::Unauthenticated);

    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(&[&PEER_LINES[..], &[0xFF; TICKET_BYTES]].concat()).await.unwrap();
    let mut said = Vec::new();
    // It may be reset.
    let _ = timeout(CLOSED_WITHIN, stream.read_to_end(&mut said)).await.unwrap();
    assert!(said.is_empty(), "the ticket does not count");
    assert!(high.heard.is_empty(), "no connection is open");
}
