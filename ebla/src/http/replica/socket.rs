//! The two halves of a replica's socket.

use super::limits::{MESSAGE_TIMEOUT, PING_INTERVAL};
use crate::http::body::Capacity;
use crate::http::limits::{SOCKET_FAREWELL, SOCKET_READ_BYTES};
use crate::http::trouble::Trouble;
use crate::http::websocket::frame::{self, Closing, Heard, Reader};
use crate::http::websocket::{self, Socket};
use bytes::Bytes;
use ebla_gateway::Reservation;
use ebla_replica::protocol::{Request, Response};
use std::convert::Infallible;
use std::io;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, ReadHalf, WriteHalf};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

/// Why a socket ends.
pub enum End {
    Lost,
    Closed(Closing),
    Failed(Trouble, Closing),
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
    memory: Capacity,
}

pub struct Output(Mutex<Writer>);

struct Writer {
    stream: WriteHalf<Socket>,
    /// The rest of a frame whose sender was cancelled.
    rest: Bytes,
    written: Instant,
}

pub fn split(socket: Socket, memory: Capacity) -> (Input, Output) {
    let (read, write) = tokio::io::split(socket);
    let writer = Writer { stream: write, rest: Bytes::new(), written: Instant::now() };
    (Input { stream: read, reader: Reader::default(), memory }, Output(Mutex::new(writer)))
}

/// Tells the replica why the socket ends.
pub async fn close(mut input: Input, output: Output, end: End) {
    let frames = match end {
        End::Lost => return,
        End::Closed(closing) => closing.frame(),
        End::Failed(trouble, closing) => [websocket::error(&trouble, None), closing.frame()].concat().into(),
    };
    drop(input.reader);
    let farewell = async {
        output.write(frames).await?;
        output.0.into_inner().stream.shutdown().await?;
        // A close with unread bytes would discard the last frames.
        tokio::io::copy(&mut input.stream, &mut tokio::io::sink()).await
    };
    let _ = timeout(SOCKET_FAREWELL, farewell).await;
}

impl Input {
    /// The next message, with its share of the memory for requests.
    pub async fn next(&mut self, output: &Output, bytes_max: usize) -> Result<(Request, Reservation), End> {
        let (mut memory, mut deadline) = (None, None);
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
                    self.read(&mut deadline).await?;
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

    /// Half of a message must not hold its memory for ever, so its first bytes set a deadline.
    async fn read(&mut self, deadline: &mut Option<Instant>) -> io::Result<()> {
        let mut space = [0; SOCKET_READ_BYTES];
        let reading = self.stream.read(&mut space);
        *deadline =
            (self.reader.held() > 0).then(|| deadline.unwrap_or_else(|| Instant::now() + MESSAGE_TIMEOUT));
        let read = match deadline {
            Some(deadline) => timeout_at(*deadline, reading).await??,
            None => reading.await?,
        };
        self.reader.put(&space[..read]);
        if read == 0 { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(()) }
    }
}

impl Output {
    pub async fn send(&self, response: Response) -> io::Result<()> {
        let frame = frame::text(&serde_json::to_string(&response)?);
        drop(response);
        self.write(frame).await
    }

    /// Pings a silent replica. Scripts in a browser cannot see the pings of WebSocket itself.
    pub async fn keep_alive(&self) -> Result<Infallible, End> {
        loop {
            let due = self.0.lock().await.written + PING_INTERVAL;
            if due <= Instant::now() {
                self.send(Response::Ping).await?;
            }
            sleep_until(due).await;
        }
    }

    async fn write(&self, frame: Bytes) -> io::Result<()> {
        let Writer { stream, rest, written } = &mut *self.0.lock().await;
        stream.write_all_buf(rest).await?;
        *rest = frame;
        timeout(MESSAGE_TIMEOUT, stream.write_all_buf(rest)).await??;
        // An empty rest would keep the memory of the whole.
        (*rest, *written) = (Bytes::new(), Instant::now());
        stream.flush().await
    }
}
