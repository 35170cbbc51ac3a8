//! One connection between two servers: frames out, frames in.

use super::flow::{Deferred, Flight, Window, is_short};
use super::limits::{SHORT_STREAM_BYTES, STREAM_PART_BYTES_MIN, WINDOW_LOOK_EVERY};
use super::line::{Frames, Sending};
use crate::limits;
use crate::request::Node;
use crate::storage::oplog::{Logged, Oplog, OplogError};
use crate::tablet::peers::{Identity, Opened, Outgoing, Peer};
use crate::tablet::pipeline::{Control, PeerMessages};
use crate::tablet::tablets::{TabletHandle, entries};
use ebla_kernel::ids::{Incarnation, ReplicaId, Seq, ServerId, ServerRun};
use ebla_kernel::tablet::{PeerMessage, Stream};
use ebla_proto::access::Line;
use ebla_proto::error::ApiError;
use ebla_proto::message::WIRE_FRAME_BYTES;
use ebla_proto::replication::{Envelope, append_to_wire, peer_input};
use ebla_proto::v1;
use ebla_tls::OneTask;
use futures::StreamExt as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;
use tonic::Status;
use tonic::transport::Endpoint;
use tracing::{info, warn};

/// The parts that all links share.
#[derive(Clone)]
pub struct Links {
    /// The server.
    pub node: Arc<Node>,
    /// For entries that are not in memory any more.
    pub oplog: Arc<Oplog>,
    /// For entries that arrived and are not durable yet; one permit is a byte.
    pub permits: Arc<Semaphore>,
    /// How many permits there are: a larger frame takes all of them.
    pub permits_max: usize,
}

/// Connects to a server at the address that the map gives.
///
/// # Errors
/// When the map does not know it, or it does not answer.
pub async fn connect_peer(node: &Node, server: ServerId) -> Result<Line, Status> {
    let connected = node.transport.connect(&endpoint(node, server)?).await;
    connected.map_err(|error| Status::unavailable(error.to_string()))
}

/// Where another server is, and how a connection to it is kept.
///
/// # Errors
/// When the map does not know it.
pub fn endpoint(node: &Node, server: ServerId) -> Result<Endpoint, Status> {
    let routes = node.routes.now();
    let known = routes.server(server.0).filter(|known| !known.address.is_empty());
    let address = known.map(|known| known.address.clone());
    let address =
        address.ok_or_else(|| Status::unavailable(format!("no address of server {} yet", server.0)))?;
    if let Some(peer) = node.peers.wanted().get(&server) {
        peer.met(Incarnation(known.map_or(0, |known| known.incarnation)));
    }
    let endpoint = Endpoint::from_shared(format!("http://{address}"))
        .map_err(|error| Status::invalid_argument(format!("bad server address {address}: {error}")))?;
    Ok(endpoint
        .connect_timeout(limits::PEER_CONNECT_TIMEOUT)
        .executor(OneTask::default())
        .tcp_nodelay(true)
        .max_frame_size(WIRE_FRAME_BYTES)
        .http2_keep_alive_interval(limits::PEER_CONNECT_TIMEOUT)
        .keep_alive_timeout(limits::PEER_CONNECT_TIMEOUT)
        .keep_alive_while_idle(true))
}

/// Looks whether this server still has what the other one knows of its files. If not, this process ends.
///
/// # Errors
/// For the other server, which has to do without this one.
pub fn check_files(node: &Node, own: &Identity, greeting: &v1::Greeting) -> Result<(), Status> {
    let checked = node.witness.check(own.run.incarnation, greeting.receiver_files);
    checked.map_err(|error| Status::unavailable(error.to_string()))
}

/// What is said to a server that sends anything but frames after its greeting.
pub(super) fn not_a_frame() -> Status {
    Status::invalid_argument(
        "after the greeting only frames may follow: run compatible versions on both servers",
    )
}

/// How frames leave.
pub(super) enum Outlet {
    /// Into a stream of gRPC, which other tasks write to its connection.
    Stream(mpsc::Sender<v1::ReplicaFrame>),
    /// Onto a line.
    Line(Sending),
}

/// Serves a connection until it breaks, from either side.
///
/// # Errors
/// Why it broke.
pub(super) async fn run_link(
    links: &Links,
    peer: &Arc<Peer>,
    run: ServerRun,
    outlet: Outlet,
    mut inbound: Frames,
) -> Result<(), Status> {
    let Opened { number, orders, waiting } = peer.open();
    info!(server = %run.server, incarnation = %run.incarnation, "connected to another server");
    peer.heard(&links.node.leases);
    links.node.sequencers.send_all(|| Control::Connected(run.server));
    let (window, deferred) = (Window::new(Instant::now()), Deferred::default());
    let writing =
        Writing { links, orders, waiting: &waiting, unsent: Vec::new(), window: &window, room: 0, deferred };
    let reading = async {
        while let Some(frame) = inbound.next().await {
            peer.heard(&links.node.leases);
            let frame = frame?;
            window.hear(&frame.messages);
            take_frame(links, run, frame).await?;
        }
        Ok(())
    };
    let result = tokio::select! {
        result = reading => result,
        result = writing.run(outlet) => result,
    };
    peer.close(number);
    info!(server = %run.server, "the connection to another server ended");
    result
}

/// Passes a frame to the sequencers, once there are permits for its entries.
async fn take_frame(links: &Links, run: ServerRun, frame: v1::ReplicaFrame) -> Result<(), Status> {
    // Before anything in it counts.
    links.node.witness.hear(run.server, frame.files);
    for message in frame.journals {
        links.node.journals.hear(&links.node, run.server, message);
        // After a cut hundreds come at once, and the calls of clients need this thread too.
        tokio::task::coop::consume_budget().await;
    }
    if frame.messages.is_empty() {
        return Ok(());
    }
    let bytes: usize = frame.messages.iter().map(entry_bytes).sum();
    let counted = bytes.clamp(limits::FRAME_BYTES_COUNTED_MIN, links.permits_max);
    let permits = u32::try_from(counted).expect("the bound of copies fits 32 bits");
    let permits = Arc::clone(&links.permits).acquire_many_owned(permits).await;
    let permits = Arc::new(permits.expect("the semaphore is never closed"));
    let messages = frame.messages.into_iter().map(|message| peer_input(message, run));
    let messages = messages.collect::<Result<Vec<_>, ApiError>>()?;
    let needs_timestamp =
        messages.iter().any(|(_, _, peer)| matches!(peer.message, PeerMessage::CloseWanted { .. }));
    let steps = if needs_timestamp { usize::MAX } else { messages.len() + bytes / limits::STEP_BYTES };
    for (sequencer, messages) in links.node.sequencers.divide(messages) {
        sequencer.tell(steps, Control::Peers(PeerMessages { messages, permits: Arc::clone(&permits) }));
    }
    Ok(())
}

fn entry_bytes(message: &v1::ReplicaMessage) -> usize {
    match &message.message {
        Some(v1::replica_message::Message::Append(append)) => {
            append.entries.iter().map(|entry| entry.len()).sum()
        }
        Some(_) | None => 0,
    }
}

/// The sending half.
struct Writing<'a> {
    links: &'a Links,
    orders: mpsc::UnboundedReceiver<Outgoing>,
    waiting: &'a AtomicUsize,
    /// Streams that are in no frame on its way.
    unsent: Vec<(Arc<TabletHandle>, ReplicaId, Looked)>,
    window: &'a Window,
    /// What the window leaves for the frame that is being made.
    room: usize,
    deferred: Deferred,
}

/// What became of the entries of a stream.
enum Looked {
    /// Up to here they are in the frame, which may be less than was asked for.
    UpTo { seq: Seq, is_all: bool },
    /// They could not be read.
    Failed,
    /// The log has them no longer.
    Purged,
}

impl Looked {
    /// Whether the copy lacks entries that could be sent now.
    fn leaves_more(&self, handle: &TabletHandle) -> bool {
        match self {
            Self::UpTo { seq, is_all } => !is_all || handle.tail.is_beyond(*seq),
            Self::Failed | Self::Purged => false,
        }
    }
}

impl Writing<'_> {
    /// Sends what waits, for as long as the connection takes it.
    async fn run(mut self, outlet: Outlet) -> Result<(), Status> {
        match outlet {
            Outlet::Stream(frames) => {
                while let Some(frame) = self.next_frame().await {
                    let Ok(place) = frames.reserve().await else { break };
                    self.tell();
                    place.send(frame);
                }
            }
            Outlet::Line(mut line) => {
                while let Some(frame) = line.wait_for(self.next_frame()).await? {
                    self.tell();
                    line.send(&frame).await?;
                }
            }
        }
        Ok(())
    }

    /// Makes a frame of the waiting orders; none when no further ones come.
    async fn next_frame(&mut self) -> Option<v1::ReplicaFrame> {
        loop {
            let mut first = None;
            if self.deferred.is_empty() {
                first = Some(self.orders.recv().await?);
            } else if self.window.room(Instant::now()) == 0 {
                tokio::select! {
                    order = self.orders.recv() => first = Some(order?),
                    _ = timeout(WINDOW_LOOK_EVERY, self.window.opened.notified()) => {}
                }
            }
            self.room = self.window.room(Instant::now());
            let (mut frame, mut bytes) = (v1::ReplicaFrame::default(), 0);
            while bytes < limits::FRAME_BYTES && frame.messages.len() < limits::FRAME_MESSAGES_MAX {
                if let Some(order) = first.take().or_else(|| self.orders.try_recv().ok()) {
                    bytes += self.add(&mut frame, order).await;
                } else if self.room > 0
                    && let Some((handle, stream, probe)) = self.deferred.pop()
                {
                    bytes += self.add_entries(&mut frame, handle, stream).await;
                    frame.messages.extend(probe);
                } else {
                    break;
                }
            }
            if !frame.messages.is_empty() || !frame.journals.is_empty() {
                frame.files = self.links.node.peers.identity().map(|own| self.links.node.witness.say(own));
                return Some(frame);
            }
            self.tell();
        }
    }

    /// Tells the cores which entries leave now and which could not. The sequencer wakes up only if more can be
    /// sent, or if a stream failed.
    ///
    /// Before the frame leaves: if its acknowledgement came first, the news of Q that follows from it would wait
    /// for a timer.
    fn tell(&mut self) {
        let (mut sent, mut failed, mut purged) = (Vec::new(), Vec::new(), Vec::new());
        for (handle, to, looked) in &self.unsent {
            match looked {
                Looked::UpTo { seq, .. } => sent.push((handle.id, *to, *seq)),
                Looked::Failed => failed.push((handle.id, *to)),
                Looked::Purged => purged.push((handle.id, *to)),
            }
        }
        let sequencers = &self.links.node.sequencers;
        sequencers.divide(sent).into_iter().for_each(|(sequencer, sent)| sequencer.sent.add(sent));
        // Looked at after the note: a round that adds an entry later finds the note, and sends the entry.
        let with_more = self.unsent.iter().filter(|(handle, _, looked)| looked.leaves_more(handle));
        for (sequencer, _) in sequencers.divide(with_more.map(|(handle, ..)| handle.id).collect()) {
            sequencer.tell(self.unsent.len(), Control::MoreToSend);
        }
        sequencers.send_each(failed, Control::StreamFailed);
        sequencers.send_each(purged, Control::Purged);
        self.unsent.clear();
    }

    /// Adds one order to a frame, unless it has to wait; gives its bytes.
    async fn add(&mut self, frame: &mut v1::ReplicaFrame, outgoing: Outgoing) -> usize {
        self.waiting.fetch_sub(1, Ordering::Relaxed);
        match outgoing {
            Outgoing::Message(message) => {
                frame.messages.extend(self.deferred.hold_probe(message));
                limits::FRAME_BYTES / limits::FRAME_MESSAGES_MAX
            }
            Outgoing::Journal(message) => {
                let operations = message.operations.iter().map(|operation| operation.len()).sum::<usize>();
                let bytes = operations + message.holding.len() + message.marks.len();
                frame.journals.push(*message);
                bytes + limits::FRAME_BYTES / limits::FRAME_MESSAGES_MAX
            }
            Outgoing::Entries(handle, stream) => {
                if self.room > 0 && self.deferred.is_empty() || is_short(&handle, stream) {
                    return self.add_entries(frame, handle, stream).await;
                }
                self.deferred.push(handle, stream);
                0
            }
        }
    }

    /// Adds the first entries of a stream to a frame; gives their bytes.
    async fn add_entries(
        &mut self,
        frame: &mut v1::ReplicaFrame,
        handle: Arc<TabletHandle>,
        stream: Stream,
    ) -> usize {
        let Some(own) = self.links.node.peers.identity() else { return 0 };
        let entries = match self.entries(&handle, stream).await {
            Ok(entries) => entries,
            Err(looked) => {
                self.unsent.push((handle, stream.to, looked));
                return 0;
            }
        };
        let seq = entries.last().map_or(Seq(stream.from.0.saturating_sub(1)), |last| last.entry.seq());
        let looked = Looked::UpTo { seq, is_all: seq >= stream.upto };
        self.unsent.push((Arc::clone(&handle), stream.to, looked));
        let envelope = Envelope {
            tablet: handle.id,
            from: handle.replica,
            to: stream.to,
            generation: own.generation,
            epoch: stream.epoch,
        };
        let entries: Vec<_> = entries.iter().map(|logged| logged.bytes().clone()).collect();
        let bytes = entries.iter().map(|entry| entry.len()).sum::<usize>();
        if bytes >= SHORT_STREAM_BYTES || seq < stream.upto {
            self.window.note(Flight { tablet: handle.id, upto: seq, bytes, left_at: Instant::now() });
            self.room = self.room.saturating_sub(bytes);
        }
        frame.messages.push(append_to_wire(envelope, stream.prev, entries, stream.q));
        bytes
    }

    /// The entries of a stream, from memory or else from the log.
    async fn entries(&self, handle: &Arc<TabletHandle>, stream: Stream) -> Result<Vec<Arc<Logged>>, Looked> {
        let (tablet, window) = (handle.id, (stream.from, stream.upto));
        let bytes_max = self.room.clamp(STREAM_PART_BYTES_MIN, limits::FRAME_BYTES);
        match entries(&self.links.oplog, handle, window, bytes_max).await {
            Ok(entries) => Ok(entries),
            Err(error @ OplogError::Purged { .. }) => {
                info!(tablet = %tablet, to = %stream.to, %error, "a copy is too far behind to catch up");
                Err(Looked::Purged)
            }
            Err(error) => {
                warn!(tablet = %tablet, to = %stream.to, %error, "cannot read entries for a copy");
                Err(Looked::Failed)
            }
        }
    }
}

impl Drop for Writing<'_> {
    /// Orders that never got into a frame have failed.
    fn drop(&mut self) {
        self.orders.close();
        let mut failed: Vec<_> = self.unsent.drain(..).map(|(handle, to, _)| (handle.id, to)).collect();
        failed.extend(
            std::iter::from_fn(|| self.deferred.pop()).map(|(handle, stream, _)| (handle.id, stream.to)),
        );
        while let Ok(outgoing) = self.orders.try_recv() {
            match outgoing {
                Outgoing::Entries(handle, stream) => failed.push((handle.id, stream.to)),
                // The journal sends it again.
                Outgoing::Message(_) | Outgoing::Journal(_) => {}
            }
        }
        self.links.node.sequencers.send_each(failed, Control::StreamFailed);
    }
}
