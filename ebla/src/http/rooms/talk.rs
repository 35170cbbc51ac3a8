//! One socket: a small task that owns no buffer while nothing is under way.
//!
//! ```text
//! client ──▶ reader ──▶ request ──▶ hub, cluster
//!    ▲                                  │
//!    └───────── mailbox ◀───────────────┘
//! ```
//!
//! - In each turn one frame goes out and one message is taken, so neither side keeps the other from its work.
//! - Requests are answered in their order. While the cluster works on one, the next one is not read.

use super::hub::Hub;
use super::mailbox::Mailbox;
use super::told;
use super::wanted::{self, Wanted};
use crate::http::accounts::Account;
use crate::http::body::Capacity;
use crate::http::limits::{
    SOCKET_BYTES_WAITING_MAX, SOCKET_FAREWELL, SOCKET_MESSAGE_BYTES_MAX, SOCKET_PING_EVERY, SOCKET_ROOMS_MAX,
};
use crate::http::trouble::Trouble;
use crate::http::websocket;
use crate::http::websocket::frame::{Closing, Heard, PING, Reader, pong};
use axum::http::StatusCode;
use bytes::{Buf as _, Bytes};
use ebla_client::{Error, Reason};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use serde_json::Value;
use std::collections::HashSet;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, Sleep, sleep, timeout};

/// A socket, with everything that it needs.
pub struct Talk<S> {
    stream: S,
    reader: Reader,
    /// Its part of the memory for requests.
    part: Option<OwnedSemaphorePermit>,
    memory: Capacity,
    /// The rest of the frame that goes out.
    frame: Bytes,
    mailbox: Arc<Mailbox>,
    hub: Arc<Hub>,
    /// Kept as long as the socket is open.
    account: Arc<Account>,
    rooms: HashSet<Bytes>,
    /// The request on which the cluster works.
    asked: Option<BoxFuture<'static, ()>>,
    /// When to look for signs of life.
    ping: Pin<Box<Sleep>>,
    /// Whether anything has come since the last look.
    is_alive: bool,
    /// Nothing that comes is taken any more.
    is_closing: bool,
}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Talk<S> {
    /// A socket in no room.
    pub fn new(stream: S, hub: Arc<Hub>, account: Arc<Account>, memory: Capacity) -> Self {
        Self {
            stream,
            reader: Reader::default(),
            part: None,
            memory,
            frame: Bytes::new(),
            mailbox: Arc::default(),
            hub,
            account,
            rooms: HashSet::new(),
            asked: None,
            ping: Box::pin(sleep(SOCKET_PING_EVERY)),
            is_alive: true,
            is_closing: false,
        }
    }

    /// Serves the socket to its end.
    pub async fn run(mut self: Box<Self>, token_end: BoxFuture<'static, Error>) {
        let mut token_end = token_end.fuse();
        let turns = poll_fn(|context| {
            if let Poll::Ready(refusal) = token_end.poll_unpin(context) {
                self.is_closing = true;
                self.mailbox.end(told::error(&refusal.into(), None), Closing::Policy);
            }
            self.poll_turns(context)
        });
        let ended = turns.await;
        for room in std::mem::take(&mut self.rooms) {
            self.hub.rooms.leave(&room, &self.mailbox);
        }
        if ended.is_ok() {
            // With unread bytes a closed connection would throw the last frame away.
            let farewell = async {
                self.stream.shutdown().await?;
                tokio::io::copy(&mut self.stream, &mut tokio::io::sink()).await
            };
            let _ = Box::pin(timeout(SOCKET_FAREWELL, farewell)).await;
        }
    }

    /// Ready when the last frame is written, or the connection is lost.
    fn poll_turns(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            let written = self.poll_write(context)?;
            if written == Poll::Ready(false) {
                return Poll::Ready(Ok(()));
            }
            let heard = self.poll_hear(context)?;
            if written.is_pending() && heard.is_pending() {
                ready!(self.ping.as_mut().poll(context));
                if !std::mem::replace(&mut self.is_alive, false) {
                    return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
                }
                self.mailbox.put(PING);
                self.ping.as_mut().reset(Instant::now() + SOCKET_PING_EVERY);
            }
        }
    }

    /// Writes of the next frame; false when there is none any more.
    fn poll_write(&mut self, context: &mut Context<'_>) -> Poll<io::Result<bool>> {
        if self.frame.is_empty() {
            match self.mailbox.poll_next(context) {
                Poll::Ready(Some(frame)) => self.frame = frame,
                Poll::Ready(None) => return Poll::Ready(Ok(false)),
                Poll::Pending => {
                    // An encrypted connection may hold bytes back.
                    ready!(Pin::new(&mut self.stream).poll_flush(context))?;
                    return Poll::Pending;
                }
            }
        }
        let written = ready!(Pin::new(&mut self.stream).poll_write(context, &self.frame))?;
        if written == 0 {
            return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
        }
        self.frame.advance(written);
        if self.frame.is_empty() {
            // An empty rest would keep the memory of the whole.
            self.frame = Bytes::new();
        }
        Poll::Ready(Ok(true))
    }

    /// Continues with a request, takes the next message, or reads.
    fn poll_hear(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if let Some(asked) = &mut self.asked {
            ready!(asked.as_mut().poll(context));
            self.asked = None;
        }
        if self.is_closing {
            return Poll::Pending;
        }
        match self.reader.next(SOCKET_MESSAGE_BYTES_MAX) {
            Ok(Some(heard)) => self.take(heard),
            Ok(None) => ready!(self.poll_read(context))?,
            Err(closing) => self.close(closing),
        }
        self.is_alive = true;
        Poll::Ready(Ok(()))
    }

    fn poll_read(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(websocket::poll_read(&mut self.stream, &mut self.reader, context))?;
        if let Err(full) = self.memory.reserve(&mut self.part, self.reader.held()) {
            self.is_closing = true;
            self.mailbox.end(told::error(&full, None), Closing::Later);
        }
        Poll::Ready(Ok(()))
    }

    fn take(&mut self, heard: Heard) {
        // It belongs to this message. What came behind it is counted with the next bytes.
        let part = self.part.take();
        match heard {
            Heard::Text(text) => {
                let (id, wanted) = wanted::read(&text);
                let done = match wanted {
                    Ok(wanted) => self.answer(wanted, id.clone(), part),
                    Err(why) => Err(Trouble::bad_request(why)),
                };
                if let Err(trouble) = done {
                    self.mailbox.put(told::error(&trouble, id));
                }
            }
            Heard::Binary => {
                let hint = "a message is not a text frame: send JSON as text, with `escaped` for other bytes";
                self.mailbox.put(told::error(&Trouble::bad_request(hint), None));
            }
            Heard::Ping(payload) => self.mailbox.put(pong(&payload)),
            Heard::Pong => {}
            Heard::Close(code) => self.close(Closing::Echo(code)),
        }
    }

    fn close(&mut self, closing: Closing) {
        self.is_closing = true;
        self.mailbox.close(closing);
    }

    fn answer(
        &mut self,
        wanted: Wanted,
        id: Option<Value>,
        part: Option<OwnedSemaphorePermit>,
    ) -> Result<(), Trouble> {
        match wanted {
            Wanted::Join(rooms) => {
                let id_bytes = id.as_ref().map_or(0, |id| id.to_string().len());
                if id_bytes.saturating_mul(rooms.len()) > SOCKET_BYTES_WAITING_MAX {
                    let hint = "the `id` is too long to come back for each room: shorten it";
                    return Err(Trouble::bad_request(hint));
                }
                return rooms.into_iter().try_for_each(|room| self.join(room, id.as_ref()));
            }
            Wanted::Leave(rooms) => rooms.iter().for_each(|room| self.leave(room)),
            Wanted::Publish(room, message) => self.ask(part, id, move |account, id| async move {
                let published = account.client().await?.publish(room, message).await?;
                Ok(told::published(&published, id))
            }),
            Wanted::Who(room) => self.ask(part, id, move |account, id| async move {
                let who = account.client().await?.who(room.clone()).await?;
                Ok(told::who(&room, &who, id))
            }),
        }
        Ok(())
    }

    fn join(&mut self, room: Bytes, id: Option<&Value>) -> Result<(), Trouble> {
        // One that joins again wants to be told again.
        self.leave(&room);
        if self.rooms.len() >= SOCKET_ROOMS_MAX {
            let hint =
                format!("a socket may be in {SOCKET_ROOMS_MAX} rooms: leave some, or open another one");
            return Err(Trouble::new(StatusCode::CONFLICT, Reason::LimitReached, hint));
        }
        let joined = told::joined(&room, id.cloned());
        self.hub.rooms.join(&room, &self.mailbox, joined);
        self.rooms.insert(room);
        Ok(())
    }

    fn leave(&mut self, room: &Bytes) {
        if self.rooms.remove(room) {
            self.hub.rooms.leave(room, &self.mailbox);
        }
    }

    /// Lets the cluster answer.
    fn ask<F>(
        &mut self,
        part: Option<OwnedSemaphorePermit>,
        id: Option<Value>,
        answer: impl FnOnce(Arc<Account>, Option<Value>) -> F,
    ) where
        F: Future<Output = Result<Bytes, Error>> + Send + 'static,
    {
        let (mailbox, answer) = (Arc::clone(&self.mailbox), answer(Arc::clone(&self.account), id.clone()));
        let asked = async move {
            mailbox.put(answer.await.unwrap_or_else(|error| told::error(&error.into(), id)));
            drop(part);
        };
        self.asked = Some(asked.boxed());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::accounts::{Accounts, Cluster};
    use crate::http::websocket::frame::masked;
    use tokio::io::{AsyncReadExt as _, duplex};

    /// What a client hears that sends these frames.
    async fn answers(sent: &[Vec<u8>]) -> Vec<u8> {
        let (mut client, server) = duplex(100);
        let account = Accounts::new(Cluster { endpoints: Vec::new().into(), tls: None, zone: None }).of(None);
        let talk = Talk::new(server, Arc::default(), account, Capacity::default());
        tokio::spawn(Box::new(talk).run(std::future::pending().boxed()));
        let mut heard = Vec::new();
        let (mut reading, mut writing) = tokio::io::split(&mut client);
        let sending = async {
            for frame in sent {
                writing.write_all(frame).await.unwrap();
            }
        };
        let (read, ()) = tokio::join!(reading.read_to_end(&mut heard), sending);
        read.unwrap();
        heard
    }

    #[tokio::test]
    async fn a_socket_goes_on_after_what_is_no_request() {
        let sent = [
            masked(0x81, b"hello"),
            masked(0x82, b"\xff"),
            masked(0x89, b"?"),
            masked(0x81, br#"{"type":"join","rooms":["a","b"],"id":7}"#),
            masked(0x88, &4_321_u16.to_be_bytes()),
        ];
        let heard = answers(&sent).await;
        let text = String::from_utf8_lossy(&heard);
        assert_eq!(text.matches("BAD_REQUEST").count(), 2, "{text}");
        assert!(heard.ends_with(&[&pong(b"?")[..], &Closing::Echo(4_321).frame()].concat()), "{text}");
    }

    #[tokio::test]
    async fn what_is_too_much_closes_the_socket_with_the_reason() {
        let mut long = masked(0x81, &vec![b'x'; SOCKET_MESSAGE_BYTES_MAX + 1]);
        long.truncate(20);
        assert_eq!(answers(&[long]).await, Closing::TooLong.frame());
        let rooms: Vec<String> = (0..=SOCKET_ROOMS_MAX).map(|room| room.to_string()).collect();
        let join = serde_json::json!({ "type": "join", "rooms": rooms }).to_string();
        let heard = answers(&[masked(0x81, join.as_bytes()), masked(0x88, &[])]).await;
        assert!(String::from_utf8_lossy(&heard).contains("LIMIT_REACHED"));
    }
}
