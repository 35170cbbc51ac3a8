//! The two halves of a replica's socket.

use super::limits::{
    LINK_RATE_MIN, MESSAGE_TIMEOUT, PING_INTERVAL, RENEWAL_TIMEOUT, TRANSFER_INTERVAL, UNANNOUNCED_BYTES_MAX,
};
use super::places::{Memory, Reserved};
use crate::http::limits::SOCKET_FAREWELL;
use crate::http::trouble::Trouble;
use crate::http::websocket::frame::{self, Closing, Heard, Reader};
use crate::http::websocket::{self, Socket};
use bytes::Bytes;
use ebla_client::Reason;
use ebla_replica::limits::REQUEST_BYTES_MAX;
use ebla_replica::protocol::{Request, Response};
use std::convert::Infallible;
use std::future::poll_fn;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::io::{AsyncWriteExt as _, ReadHalf, WriteHalf};
use tokio::sync::{Mutex, Notify};
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// Why a socket ends.
pub enum End {
    Lost,
    Closed(Closing),
    Failed(Trouble, Closing),
}

impl End {
    pub fn out_of_order() -> Self {
        Trouble::bad_request("a message came out of order: see docs/reference/replica-protocol.md").into()
    }

    pub fn is_unauthenticated(&self) -> bool {
        matches!(self, Self::Failed(trouble, _) if trouble.object()["reason"] == Reason::Unauthenticated.as_str())
    }
}

impl From<io::Error> for End {
    fn from(_: io::Error) -> Self {
        Self::Lost
    }
}

impl From<Trouble> for End {
    fn from(trouble: Trouble) -> Self {
        let closing = websocket::closing_for(&trouble);
        Self::Failed(trouble, closing)
    }
}

impl From<ebla_client::Error> for End {
    fn from(error: ebla_client::Error) -> Self {
        Trouble::from(error).into()
    }
}

impl From<ebla_replica::Error> for End {
    fn from(error: ebla_replica::Error) -> Self {
        Trouble::from(anyhow::Error::from(error)).into()
    }
}

pub struct Input {
    stream: ReadHalf<Socket>,
    reader: Reader,
    pub memory: Memory,
    /// When the token expired, and the bytes that have come since.
    expired: Option<(Instant, usize)>,
}

pub struct Output {
    writer: Mutex<Writer>,
    /// Bytes of the longest message so far.
    longest: AtomicUsize,
    /// Bytes of a slow message have come.
    receiving: Notify,
    /// How often that has happened.
    slow_reads: AtomicUsize,
}

struct Writer {
    stream: WriteHalf<Socket>,
    /// The rest of a frame whose sender was cancelled.
    rest: Bytes,
    written: Instant,
}

pub fn split(socket: Socket, memory: Memory) -> (Input, Output) {
    let (read, write) = tokio::io::split(socket);
    let writer = Writer { stream: write, rest: Bytes::new(), written: Instant::now() };
    let output = Output {
        writer: Mutex::new(writer),
        longest: AtomicUsize::new(0),
        receiving: Notify::new(),
        slow_reads: AtomicUsize::new(0),
    };
    (Input { stream: read, reader: Reader::default(), memory, expired: None }, output)
}

/// Tells the replica why the socket ends.
pub async fn close(mut input: Input, mut output: Output, end: End) {
    let frames = match end {
        End::Lost => return,
        End::Closed(closing) => closing.frame(),
        End::Failed(trouble, closing) => [websocket::error(&trouble, None), closing.frame()].concat().into(),
    };
    drop(input.reader);
    // A message that has begun arrives whole, so that each connection makes progress.
    let mut memory = Reserved::default();
    let fits = input.memory.reserve(&mut memory, output.writer.get_mut().rest.len()).is_ok();
    let patience = SOCKET_FAREWELL + if fits { output.transfer_time() } else { Duration::ZERO };
    let farewell = async {
        output.write(frames).await?;
        output.writer.into_inner().stream.shutdown().await?;
        // A close with unread bytes would discard the last frames.
        tokio::io::copy(&mut input.stream, &mut tokio::io::sink()).await
    };
    let _ = timeout(patience, farewell).await;
}

impl Input {
    /// The next message, with its share of the memory for requests.
    pub async fn next(&mut self, output: &Output, bytes_max: usize) -> Result<(Request, Reserved), End> {
        let (mut memory, mut began) = (Reserved::default(), None);
        loop {
            match self.reader.next(bytes_max) {
                Ok(Some(Heard::Text(text))) => return Ok((Request::decode(&text)?, memory)),
                Ok(Some(Heard::Binary)) => {
                    return Err(
                        Trouble::bad_request("a message is not a text frame: send JSON as text").into()
                    );
                }
                Ok(Some(Heard::Ping(payload))) => output.write(frame::pong(&payload)).await?,
                Ok(Some(Heard::Pong)) => {}
                Ok(Some(Heard::Close(code))) => return Err(End::Closed(Closing::Echo(code))),
                Ok(None) => {
                    began = self.is_within_message().then(|| began.unwrap_or_else(Instant::now));
                    self.read(began).await?;
                    if began.is_some_and(|began| began.elapsed() > TRANSFER_INTERVAL) {
                        output.receiving.notify_one();
                        output.slow_reads.fetch_add(1, Ordering::Relaxed);
                    }
                    self.memory.reserve(&mut memory, self.reader.held())?;
                }
                Err(Closing::TooLong) => {
                    let hint =
                        format!("the message exceeds the limit of {bytes_max} bytes: send less at once");
                    return Err(End::Failed(Trouble::bad_request(hint), Closing::TooLong));
                }
                Err(closing) => return Err(End::Closed(closing)),
            }
        }
    }

    pub fn is_within_message(&self) -> bool {
        self.reader.held() > 0
    }

    /// From now on, a read fails unless bytes keep arriving.
    pub fn expire(&mut self) {
        self.expired = Some((Instant::now(), 0));
    }

    /// Half of a message must not hold its memory for ever, so the time when it `began` sets a deadline.
    async fn read(&mut self, began: Option<Instant>) -> io::Result<()> {
        let deadline = match self.expired {
            Some((since, bytes)) => Some(Instant::now().min(since + transfer_time(bytes)) + RENEWAL_TIMEOUT),
            None => began.map(|began| began + MESSAGE_TIMEOUT + transfer_time(self.reader.held())),
        };
        let reading = poll_fn(|context| websocket::poll_read(&mut self.stream, &mut self.reader, context));
        let read = match deadline {
            Some(deadline) => timeout_at(deadline, reading).await??,
            None => reading.await?,
        };
        self.expired = self.expired.map(|(since, bytes)| (since, REQUEST_BYTES_MAX.min(bytes + read)));
        Ok(())
    }
}

impl Output {
    pub async fn send(&self, response: Response) -> io::Result<()> {
        let encode = |response| serde_json::to_string(&response).map(|text| frame::text(&text));
        let mut frames = encode(response)?;
        let bytes = frames.len();
        self.longest.fetch_max(bytes, Ordering::Relaxed);
        if bytes > UNANNOUNCED_BYTES_MAX {
            frames = [encode(Response::Transfer { bytes })?, frames].concat().into();
        }
        self.write(frames).await
    }

    /// How long a message of this socket may be in transit.
    fn transfer_time(&self) -> Duration {
        transfer_time(self.longest.load(Ordering::Relaxed))
    }

    /// Resolves when the answer to a message is overdue. It may wait behind pushes that are still arriving.
    pub async fn overdue(&self) {
        loop {
            let before = self.slow_reads.load(Ordering::Relaxed);
            sleep(MESSAGE_TIMEOUT).await;
            sleep(self.transfer_time()).await;
            if self.slow_reads.load(Ordering::Relaxed) == before {
                return;
            }
        }
    }

    /// Pings a silent replica. Scripts in a browser cannot see the pings of WebSocket itself.
    pub async fn keep_alive(&self) -> Result<Infallible, End> {
        loop {
            let due = self.writer.lock().await.written + PING_INTERVAL;
            if due <= Instant::now() {
                Box::pin(self.send(Response::Ping)).await?;
            }
            if timeout_at(due, self.receiving.notified()).await.is_ok() {
                Box::pin(self.send(Response::Transfer { bytes: 0 })).await?;
                sleep(TRANSFER_INTERVAL).await;
            }
        }
    }

    async fn write(&self, frame: Bytes) -> io::Result<()> {
        let Writer { stream, rest, written } = &mut *self.writer.lock().await;
        let writing = async {
            stream.write_all_buf(rest).await?;
            *rest = frame;
            stream.write_all_buf(rest).await?;
            // An empty rest would keep the memory of the whole.
            (*rest, *written) = (Bytes::new(), Instant::now());
            stream.flush().await
        };
        Box::pin(timeout(MESSAGE_TIMEOUT + self.transfer_time(), writing)).await?
    }
}

/// The time that the slowest network needs.
fn transfer_time(bytes: usize) -> Duration {
    Duration::from_secs(bytes as u64 / LINK_RATE_MIN)
}
