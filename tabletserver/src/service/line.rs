//! Lines: the frames of a pipe on a connection without gRPC. `ebla_proto::line` describes it.
//!
//! One task serves a line: it reads a frame, answers its calls and writes the answers. So a call that needs no
//! wait wakes up one task, once.
//!
//! ```text
//!   OpenLine ──▶ ticket ──▶ connection ──▶ who opened it? ──▶ pipe
//! ```

use super::items::FRAME;
use super::limits::LINE_SILENCE_MAX;
use super::pipe::{Pipe, decode};
use super::requests::Received;
use crate::host::backlog::{Account, evictable};
use crate::host::front_door::Unclaimed;
use crate::host::intake::{Inflow, Source};
use crate::host::tickets::Tickets;
use crate::limits;
use crate::request::Node;
use bytes::Bytes;
use ebla_kernel::ids::AccessTokenId;
use ebla_proto::access::Caller;
use ebla_proto::line::{self, Incoming, Outgoing};
use ebla_proto::page;
use ebla_proto::v1::{PipeRequest, PipeResponse};
use ebla_tls::Connection;
use futures::{StreamExt as _, stream};
use prost::Message as _;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::io::{AsyncWrite, ReadHalf, WriteHalf, split};
use tonic::Status;

/// The lines of a server.
pub struct Lines {
    /// The server behind them.
    pub node: Arc<Node>,
    /// Who may open one.
    pub tickets: Arc<Tickets<Caller>>,
}

/// What comes on a line.
struct Calls {
    incoming: Incoming<ReadHalf<Connection>>,
    inflow: Arc<Inflow>,
    token: Option<AccessTokenId>,
}

impl Lines {
    /// Serves all lines, each in a task of its own. Those that are open stay open when this ends.
    pub async fn serve(self, arrivals: Unclaimed) {
        let lines = Arc::new(self);
        let transport = lines.node.transport.clone();
        // An embedded server must release its files, whatever the runtimes of its clients do.
        let _local = (!transport.is_embedded()).then(|| lines.listen_locally());
        arrivals.serve_each(&transport, move |line| Arc::clone(&lines).run(line)).await;
    }

    async fn run(self: Arc<Self>, connection: Connection) -> Result<(), Status> {
        let end = evictable(pin!(self.answer(connection))).await;
        end.map_err(|_| Status::unavailable("its client paused while too many answers were unsent"))?
    }

    /// Serves one line until its client has all answers and wants no more, or until something is wrong.
    async fn answer(&self, mut connection: Connection) -> Result<(), Status> {
        let caller = self.admit(&mut connection).await?;
        let _counted = Counted::new();
        let (from, to) = split(connection);
        let incoming = Incoming::new(from, limits::MESSAGE_BYTES_MAX, LINE_SILENCE_MAX);
        let account = Account::current(&self.node.extensions.get());
        let mut outgoing =
            Outgoing::new(ProgressWriter { to, account: Arc::clone(&account) }, LINE_SILENCE_MAX);
        let inflow = Inflow::new(self.node.extensions.get());
        let calls = Box::new(Calls { incoming, inflow, token: caller.token_id() });
        let calls = stream::try_unfold(calls, next_frame);
        let mut answers = Pipe::new(Arc::clone(&self.node), caller.clone(), calls);
        let mut ended = pin!(caller.clone().line_ended());
        let mut beat = line::beat();
        loop {
            let frame = tokio::select! {
                biased;
                error = &mut ended => return Err(error.into()),
                frame = answers.next() => match frame {
                    Some(frame) => frame?,
                    None => return outgoing.close().await.map_err(broken),
                },
                _ = beat.tick() => PipeResponse::default(),
            };
            let mut sending = pin!(async {
                match page::pieces(&frame) {
                    Some(pieces) => outgoing.send_pieces(&pieces).await,
                    None => outgoing.send(&frame).await,
                }
            });
            let sent = match futures::poll!(sending.as_mut()) {
                Poll::Ready(sent) => sent,
                Poll::Pending => {
                    let _charge = account.charge_long(frame.encoded_len());
                    sending.await
                }
            };
            caller.count_bytes(sent.map_err(broken)?);
            beat.reset();
        }
    }

    /// Finds out who has opened a line: its client shows the ticket first.
    async fn admit(&self, connection: &mut Connection) -> Result<Caller, Status> {
        if let Some(refusal) = self.node.transport.refusal(connection.peer()) {
            return Err(Status::unavailable(refusal.message));
        }
        let caller = self.tickets.take_from(connection).await?;
        Ok(caller.on_line(&connection.peer().visitor)?)
    }
}

/// Tells an account how much its reader takes.
struct ProgressWriter {
    to: WriteHalf<Connection>,
    account: Arc<Account>,
}

impl ProgressWriter {
    fn note(&self, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if let Poll::Ready(Ok(bytes)) = &written {
            self.account.note_sent(*bytes);
        }
        written
    }
}

impl AsyncWrite for ProgressWriter {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.to).poll_write(context, bytes);
        self.note(written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.to).poll_write_vectored(context, slices);
        self.note(written)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.to).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.to).poll_shutdown(context)
    }
}

/// The next frame of calls; none when the client sends no more.
async fn next_frame(mut calls: Box<Calls>) -> Result<Option<(Received<PipeRequest>, Box<Calls>)>, Status> {
    let Calls { incoming, inflow, token } = &mut *calls;
    let Some((frame, reservation)) = inflow.next(*token, incoming).await? else { return Ok(None) };
    FRAME.check(&frame)?;
    Ok(Some(((decode(frame)?, Some(Arc::new(reservation))), calls)))
}

impl Source for Incoming<ReadHalf<Connection>> {
    type Error = Status;

    async fn length(&mut self) -> Result<Option<usize>, Status> {
        self.next_length().await.map_err(broken)
    }

    fn received(&self) -> usize {
        self.buffered()
    }

    async fn message(&mut self) -> Result<Bytes, Status> {
        Ok(self.next().await.map_err(broken)?.expect("a line cannot end well after the length of a frame"))
    }
}

/// One of the lines that the metric shows.
pub(super) struct Counted;

impl Counted {
    pub(super) fn new() -> Self {
        metrics::gauge!("ebla_kv_lines").increment(1.0);
        Self
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        metrics::gauge!("ebla_kv_lines").decrement(1.0);
    }
}

/// Why a line has broken, for the log.
fn broken(error: io::Error) -> Status {
    match error.kind() {
        io::ErrorKind::InvalidData => Status::invalid_argument(error.to_string()),
        _ => Status::unavailable(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::super::Kv;
    use super::*;
    use crate::host::front_door;
    use crate::shared_by_tests::open_asking_server;
    use ebla_kernel::meta::{AccessTokens, ClusterId, TokenLimits};
    use ebla_proto::v1::kv_service_client::KvServiceClient;
    use ebla_proto::v1::kv_service_server::KvServiceServer;
    use ebla_proto::v1::pipe_answer::Answer;
    use ebla_proto::v1::pipe_call::Call;
    use ebla_proto::v1::{GetRequest, OpenLineRequest, PipeCall};
    use ebla_tiers::DEADLINE;
    use std::net::SocketAddr;
    use std::time::Duration;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpStream;
    use tokio::time::timeout;
    use tonic::Request;
    use tonic::service::LayerExt as _;

    /// Shorter than the silence after which a server closes any line.
    const CLOSED_WITHIN: Duration = Duration::from_secs(10);

    /// Lets lines in by a door; gives its address.
    fn serve(node: &Arc<Node>, tickets: &Arc<Tickets<Caller>>) -> SocketAddr {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap();
        let (door, main, _promises) = front_door::open(listener, node.access.gate.lobby().clone());
        tokio::spawn(door.run());
        let lines = Lines { node: Arc::clone(node), tickets: Arc::clone(tickets) };
        tokio::spawn(lines.serve(main.lines));
        address
    }

    /// Asks for a ticket by gRPC.
    async fn ticket(node: &Arc<Node>, tickets: &Arc<Tickets<Caller>>, secret: &str) -> Bytes {
        let kv = KvServiceServer::new(Kv { node: Arc::clone(node), tickets: Arc::clone(tickets) });
        let mut client = KvServiceClient::new(node.access.gate.layer().named_layer(kv));
        let mut request = Request::new(OpenLineRequest {});
        request.metadata_mut().insert("authorization", format!("Bearer {secret}").parse().unwrap());
        client.open_line(request).await.unwrap().into_inner().ticket
    }

    async fn connect(address: SocketAddr, ticket: &[u8]) -> TcpStream {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(&[&line::PREFACE[..], ticket].concat()).await.unwrap();
        stream
    }

    /// Opens a line whose ticket the server has taken.
    async fn open(address: SocketAddr, ticket: &[u8]) -> TcpStream {
        let (mut stream, mut first) = (connect(address, ticket).await, [1; 4]);
        timeout(DEADLINE, stream.read_exact(&mut first)).await.unwrap().unwrap();
        assert_eq!(first, [0; 4], "an empty frame");
        stream
    }

    /// Whether the server has closed a line. What it sent before does not count.
    async fn is_closed(stream: &mut TcpStream) -> bool {
        // It may be reset.
        timeout(CLOSED_WITHIN, stream.read_to_end(&mut Vec::new())).await.is_ok()
    }

    #[tokio::test]
    async fn each_call_on_a_line_needs_its_right_and_the_line_ends_with_its_token() {
        let dir = tempfile::tempdir().unwrap();
        let (node, secret, _asked) = open_asking_server(dir.path(), "read own", TokenLimits::default());
        let tickets = Arc::default();
        let address = serve(&node, &tickets);
        let ticket = ticket(&node, &tickets, &secret).await;
        let mut stream = open(address, &ticket).await;
        assert!(is_closed(&mut connect(address, &ticket).await).await, "a ticket counts once");

        let (from, to) = stream.split();
        let mut incoming = Incoming::new(from, limits::MESSAGE_BYTES_MAX, DEADLINE);
        let get = |table: &str| {
            let get = GetRequest { table: table.to_owned(), key: "k".into(), ..GetRequest::default() };
            PipeCall { id: table.len() as u64, call: Some(Call::Get(get)) }
        };
        let frame = PipeRequest { calls: vec![get("own"), get("other")], ..PipeRequest::default() };
        Outgoing::new(to, DEADLINE).send(&frame).await.unwrap();
        let mut reasons = Vec::new();
        while reasons.len() < 2 {
            let frame = incoming.next().await.unwrap().unwrap();
            for answer in PipeResponse::decode(frame).unwrap().answers {
                let Some(Answer::Error(error)) = answer.answer else {
                    panic!("no table is here: {answer:?}")
                };
                reasons.push((answer.id, error.reason));
            }
        }
        drop(incoming);
        reasons.sort();
        assert_eq!(reasons, [(3, "UNAVAILABLE".to_owned()), (5, "PERMISSION_DENIED".to_owned())]);

        let nobody = AccessTokens::from_parts(Vec::new(), AccessTokenId(1), 1);
        node.access.gate.take(Some(ClusterId(1)), &nobody, Vec::new());
        assert!(is_closed(&mut stream).await);
    }

    #[tokio::test]
    async fn a_malformed_frame_ends_its_line_and_no_other_one() {
        let dir = tempfile::tempdir().unwrap();
        let (node, secret, _asked) = open_asking_server(dir.path(), "read own", TokenLimits::default());
        let tickets = Arc::default();
        let address = serve(&node, &tickets);
        let ticket = async || ticket(&node, &tickets, &secret).await;
        let mut other = open(address, &ticket().await).await;
        for frame in [&u32::MAX.to_le_bytes()[..], &[1, 0, 0, 0, 0xFF]] {
            let mut stream = open(address, &ticket().await).await;
            stream.write_all(frame).await.unwrap();
            assert!(is_closed(&mut stream).await, "{frame:?}");
        }
        other.shutdown().await.unwrap();
        let mut heard = Vec::new();
        timeout(CLOSED_WITHIN, other.read_to_end(&mut heard)).await.unwrap().unwrap();
        assert!(heard.iter().all(|byte| *byte == 0), "nothing but empty frames came: {heard:?}");
    }
}
