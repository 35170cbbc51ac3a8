//! Lines between servers: frames on a connection of their own, without HTTP/2 and gRPC. One task at each end reads
//! and writes it.
//!
//! ```text
//!   gRPC   Replicate · wish · greeting ──▶          ◀── ticket · greeting
//!   line   preface · ticket ──▶                     ◀── empty frame: the ticket counts
//!          empty frame · frames ──▶                 ◀── frames
//! ```
//!
//! So only those who may call `Replicate` open a line, and both servers know each other before it is open. If it
//! does not open, frames travel on the stream of gRPC.
//!
//! `ebla_proto::line` describes frames. Knows nothing of what they say.

use super::limits::{OPENED_SILENCE_MAX, OPENING_MAX, TAKEN_SILENCE_MAX};
use crate::host::front_door;
use crate::limits::MESSAGE_BYTES_MAX;
use ebla_proto::line::{self, Incoming, Outgoing};
use ebla_proto::v1::ReplicaFrame;
use ebla_tls::{Connection, Transport};
use futures::stream::{self, BoxStream, StreamExt as _};
use prost::Message as _;
use std::io;
use std::pin::pin;
use std::time::Duration;
use tokio::io::{ReadHalf, WriteHalf, split};
use tokio::time::{Interval, timeout};
use tonic::Status;
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::transport::Uri;

/// Metadata of a call: the caller wishes for a line.
pub(super) const WISH: &str = "ebla-line";

/// Metadata of the answer: the ticket for it.
pub(super) const TICKET: &str = "ebla-line-ticket-bin";

/// What comes from another server, on a line or on a stream of gRPC.
pub(super) type Frames = BoxStream<'static, Result<ReplicaFrame, Status>>;

/// What goes with a call of `Replicate` to get a line.
pub(super) fn wish() -> MetadataMap {
    let mut wish = MetadataMap::new();
    wish.insert(WISH, MetadataValue::from_static("1"));
    wish
}

/// Opens a line to the server that gave the ticket.
///
/// # Errors
/// When that server is not reached any more, or the ticket does not count.
pub(super) async fn open(transport: &Transport, uri: &Uri, ticket: &[u8]) -> io::Result<(Sending, Frames)> {
    timeout(OPENING_MAX, begin(transport, uri, ticket)).await?
}

async fn begin(transport: &Transport, uri: &Uri, ticket: &[u8]) -> io::Result<(Sending, Frames)> {
    let connection = transport.open_line(uri, &front_door::PEER_LINES, ticket).await?;
    let mut line = Line::new(connection, OPENED_SILENCE_MAX);
    line.say().await?;
    Ok(line.halves())
}

/// Takes a line whose ticket counts. If the other server has given up waiting for that, the line does not open.
///
/// # Errors
/// When the line has broken.
pub(super) async fn take(connection: Connection) -> io::Result<(Sending, Frames)> {
    let mut line = Line::new(connection, TAKEN_SILENCE_MAX);
    line.say().await?;
    line.hear().await?;
    Ok(line.halves())
}

type Coming = Incoming<ReadHalf<Connection>>;

/// A line that is being opened.
struct Line {
    incoming: Coming,
    outgoing: Outgoing<WriteHalf<Connection>>,
}

impl Line {
    fn new(connection: Connection, silence_max: Duration) -> Self {
        let (from, to) = split(connection);
        let incoming = Incoming::new(from, MESSAGE_BYTES_MAX, silence_max);
        // A server that takes no frames, because its disk is slow, still says that it lives.
        Self { incoming, outgoing: Outgoing::new(to, Duration::MAX) }
    }

    /// Sends the empty frame.
    async fn say(&mut self) -> io::Result<()> {
        self.outgoing.send(&ReplicaFrame::default()).await.map(|_| ())
    }

    /// Waits for that of the other side.
    async fn hear(&mut self) -> io::Result<()> {
        let first = self.incoming.next().await?;
        first.map(|_| ()).ok_or_else(|| io::Error::other("the other server closed the connection"))
    }

    fn halves(self) -> (Sending, Frames) {
        let frames = stream::try_unfold(self.incoming, next_frame).boxed();
        (Sending { outgoing: self.outgoing, beat: line::beat() }, frames)
    }
}

/// The next frame that says something. An empty one only tells that the other server lives.
async fn next_frame(mut incoming: Coming) -> Result<Option<(ReplicaFrame, Coming)>, Status> {
    while let Some(bytes) = incoming.next().await? {
        if !bytes.is_empty() {
            let frame = ReplicaFrame::decode(bytes)
                .map_err(|error| Status::invalid_argument(format!("a frame is malformed: {error}")))?;
            return Ok(Some((frame, incoming)));
        }
    }
    Ok(None)
}

/// The sending half of an open line.
pub(super) struct Sending {
    outgoing: Outgoing<WriteHalf<Connection>>,
    beat: Interval,
}

impl Sending {
    /// Waits for something to send. Meanwhile the other server hears that this one lives.
    pub(super) async fn wait_for<T>(&mut self, next: impl Future<Output = T>) -> io::Result<T> {
        let mut next = pin!(next);
        loop {
            tokio::select! {
                biased;
                next = &mut next => return Ok(next),
                _ = self.beat.tick() => {}
            }
            self.send(&ReplicaFrame::default()).await?;
        }
    }

    /// Sends a frame.
    pub(super) async fn send(&mut self, frame: &ReplicaFrame) -> io::Result<()> {
        self.outgoing.send(frame).await.map(|_| ())
    }
}
