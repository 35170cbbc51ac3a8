//! Lines: frames on a connection of their own. One task sends them and takes the answers.
//!
//! HTTP/2 and gRPC cost several times as much as a get itself, and wake further tasks up. `ebla_proto::line`
//! describes what travels on a line.

use super::calls::Frame;
use super::frames::Frames;
use super::queue::Pipe;
use crate::limits::{
    KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT, LINE_OPENING_MAX, LONG_FRAME_BYTES, MESSAGE_BYTES_MAX,
};
use ebla_proto::line::{self, Incoming, Outgoing};
use ebla_proto::local_line::{self, LocalLine};
use ebla_proto::v1::kv_service_client::KvServiceClient;
use ebla_proto::{access, v1};
use ebla_tls::{Connection, Transport};
use futures::StreamExt as _;
use prost::Message as _;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{ReadHalf, WriteHalf, split};
use tokio::time::timeout;
use tonic::transport::Uri;

type BoxError = Box<dyn std::error::Error + Send + Sync>;

const CLOSED: &str = "the server closed it";

/// What is needed to open a line.
pub(super) struct Opening {
    /// Gives the ticket.
    pub client: KvServiceClient<access::Line>,
    pub transport: Transport,
    /// The same server.
    pub uri: Uri,
}

/// A line that is open.
pub(super) enum Opened {
    Remote(Box<Line>),
    /// To a server of this process.
    Local(LocalLine),
}

/// A line on a connection.
pub(super) struct Line {
    incoming: Incoming<ReadHalf<Connection>>,
    outgoing: Outgoing<WriteHalf<Connection>>,
}

impl Opening {
    /// Opens a line.
    ///
    /// # Errors
    /// When the server gives no ticket, or anything goes wrong on the way.
    pub(super) async fn open(mut self) -> Result<Opened, BoxError> {
        timeout(LINE_OPENING_MAX, self.ask()).await?
    }

    async fn ask(&mut self) -> Result<Opened, BoxError> {
        let ticket = self.client.open_line(v1::OpenLineRequest {}).await?.into_inner().ticket;
        if let Some(line) = local_line::open(&ticket) {
            return Ok(Opened::Local(line));
        }
        let connection = self.transport.open_line(&self.uri, &line::PREFACE, &ticket).await?;
        Ok(Opened::Remote(Box::new(Line::new(connection))))
    }
}

impl Opened {
    /// Carries frames there and answers back until one side ends that; gives the reason.
    pub(super) async fn run(self, frames: Frames, pipe: Arc<Pipe>) -> String {
        match self {
            Self::Remote(line) => line.run(frames, &pipe).await,
            Self::Local(line) => run_local(line, frames, &pipe).await,
        }
    }
}

async fn run_local(line: LocalLine, frames: Frames, pipe: &Pipe) -> String {
    let mut answers = line(frames.map(|frame| frame.encode_to_vec().into()).boxed());
    // It returns the line to its task if a lone caller has stopped polling.
    let mut beat = line::beat();
    loop {
        tokio::select! {
            biased;
            frame = answers.next() => match frame {
                Some(Ok(frame)) => pipe.answer_all(frame.answers.into_iter()),
                Some(Err(status)) => return status.message().to_owned(),
                None => return CLOSED.to_owned(),
            },
            _ = beat.tick() => {}
        }
        // No socket makes this loop yield, or that of its caller.
        tokio::task::coop::consume_budget().await;
    }
}

impl Line {
    fn new(connection: Connection) -> Self {
        let (from, to) = split(connection);
        let incoming = Incoming::new(from, MESSAGE_BYTES_MAX, KEEP_ALIVE_INTERVAL + KEEP_ALIVE_TIMEOUT);
        // A server that takes no calls for a while still says that it lives.
        Self { incoming, outgoing: Outgoing::new(to, Duration::MAX) }
    }

    async fn run(mut self, frames: Frames, pipe: &Pipe) -> String {
        tokio::select! {
            biased;
            received = receive(&mut self.incoming, pipe) => match received {
                Ok(()) => CLOSED.to_owned(),
                Err(error) => error.to_string(),
            },
            Err(error) = send(&mut self.outgoing, frames) => error.to_string(),
        }
    }
}

/// Hands answers to their callers until no further one follows.
async fn receive(incoming: &mut Incoming<ReadHalf<Connection>>, pipe: &Pipe) -> io::Result<()> {
    let mut frame = v1::PipeResponse::default();
    while let Some(answers) = incoming.next().await? {
        let is_long = answers.len() >= LONG_FRAME_BYTES;
        frame.merge(answers)?;
        pipe.answer_all(frame.answers.drain(..));
        if is_long {
            tokio::task::yield_now().await;
        }
    }
    Ok(())
}

/// Sends frames until no further one follows.
async fn send(outgoing: &mut Outgoing<WriteHalf<Connection>>, mut frames: Frames) -> io::Result<()> {
    let mut beat = line::beat();
    loop {
        let frame = tokio::select! {
            biased;
            frame = frames.next() => frame,
            _ = beat.tick() => Some(Frame::default()),
        };
        let Some(frame) = frame else { return outgoing.close().await };
        outgoing.send(&frame).await?;
        beat.reset();
    }
}

#[cfg(test)]
mod tests {
    use super::super::{
        Answers, Call, CallResult, Entrance, Failure, Open, Pending, change_to_line, expect_get,
    };
    use super::*;
    use crate::connections::channel::{Channels, Lane};
    use ebla_proto::v1::pipe_answer::Answer;
    use ebla_tiers::DEADLINE;
    use std::sync::Arc;
    use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::{TcpListener, TcpStream};

    const TICKET: [u8; line::TICKET_BYTES] = [7; line::TICKET_BYTES];

    /// A pipe whose line is open, and the server's end of that.
    async fn open() -> (Arc<Entrance>, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let uri = format!("http://{}", listener.local_addr().unwrap()).parse().unwrap();
        let transport = Transport::default();
        let (connection, stream) = tokio::join!(transport.open_line(&uri, &line::PREFACE, &TICKET), async {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut first = [0; line::PREFACE.len() + line::TICKET_BYTES];
            stream.read_exact(&mut first).await.unwrap();
            assert_eq!(first, [line::PREFACE, TICKET].concat()[..]);
            stream.write_all(&[0; 4]).await.unwrap();
            stream
        });
        let (line, pipe) = (Line::new(connection.unwrap()), Arc::new(Pipe::new(Arc::default())));
        let (frames, mut answers) = (Frames::new(&pipe), Answers::new(&pipe, "the server"));
        tokio::spawn(async move {
            answers.lost_by = line.run(frames, &answers.pipe).await;
            drop(answers);
        });
        (Arc::new(Entrance(pipe)), stream)
    }

    fn ask(pipe: &Arc<Entrance>) -> tokio::task::JoinHandle<CallResult> {
        tokio::spawn(
            Pending::new(Arc::clone(pipe), Call::get("t", b"k", &v1::GetRequest::default()))
                .unwrap()
                .answer(),
        )
    }

    /// The next calls that come.
    async fn calls(incoming: &mut Incoming<impl AsyncRead + Unpin>) -> Vec<v1::PipeCall> {
        loop {
            let frame = incoming.next().await.unwrap().unwrap();
            let calls = v1::PipeRequest::decode(frame).unwrap().calls;
            if !calls.is_empty() {
                return calls;
            }
        }
    }

    #[tokio::test]
    async fn calls_of_a_line_that_breaks_are_lost_or_were_never_sent() {
        let (pipe, stream) = open().await;
        let (from, to) = stream.into_split();
        let mut incoming = Incoming::new(from, MESSAGE_BYTES_MAX, DEADLINE);
        let mut outgoing = Outgoing::new(to, DEADLINE);
        let answered = ask(&pipe);
        let get = v1::GetResponse { found: true, ..v1::GetResponse::default() };
        let answer =
            v1::PipeAnswer { id: calls(&mut incoming).await[0].id, answer: Some(Answer::Get(get.clone())) };
        outgoing.send(&v1::PipeResponse { answers: vec![answer] }).await.unwrap();
        assert_eq!(expect_get(answered.await.unwrap()).unwrap(), get);

        let lost = ask(&pipe);
        assert_eq!(calls(&mut incoming).await.len(), 1);
        drop((incoming, outgoing));
        let lost = lost.await.unwrap();
        assert!(
            matches!(&lost, Err(Failure::Lost(error)) if error.message().contains("was lost")),
            "{lost:?}"
        );
        let refused = ask(&pipe).await.unwrap();
        assert!(matches!(refused, Err(Failure::NotSent(_))), "{refused:?}");
    }

    /// While a server is away, many streams to it begin and end. When it is back, one line is enough.
    #[tokio::test]
    async fn a_stream_that_has_ended_asks_for_no_line() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let channels = Channels::new(Transport::default());
        let (transport, uri) = channels.way_to(&address).unwrap();
        let client = KvServiceClient::new(channels.get(&address, Lane::Calls).unwrap());
        let (open, stream) =
            (Arc::new(Open::default()), Arc::new(Entrance(Arc::new(Pipe::new(Arc::default())))));
        stream.close();
        let (all, own) = (Arc::downgrade(&open), Arc::downgrade(&stream));
        change_to_line(all, own, address, Opening { client, transport, uri }, None).await;
        assert!(listener.accept().is_err(), "it connects");
    }
}
