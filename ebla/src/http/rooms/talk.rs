//! One socket: a small task that owns no buffer while nothing is under way.
//!
//! ```text
//! client ──▶ reader ──▶ request ──▶ hub, cluster
//!    ▲                                  │
//!    └───────── mailbox ◀───────────────┘
//! ```
//!
//! - In each turn one frame goes out and one message is taken, so neither side keeps the other from its work.
//! - Requests are answered in their order. While the cluster works on one, the next one is not read. Only the wait
//!   for a reply holds up nothing, because the socket itself may have to give that reply.

use super::calls::subscribers;
use super::hub::Hub;
use super::mailbox::Mailbox;
use super::own::OwnSubscriber;
use super::told;
use super::wanted::{self, Options, Wanted};
use crate::http::accounts::Account;
use crate::http::body::Capacity;
use crate::http::limits::{
    SOCKET_BYTES_WAITING_MAX, SOCKET_FAREWELL, SOCKET_MESSAGE_BYTES_MAX, SOCKET_PING_EVERY,
    SOCKET_REQUESTS_MAX, SOCKET_ROOMS_MAX,
};
use crate::http::trouble::Trouble;
use crate::http::websocket;
use crate::http::websocket::frame::{Closing, Heard, PING, Reader, pong};
use axum::http::StatusCode;
use bytes::{Buf as _, Bytes};
use ebla_client::{Error, Reason, RoomSubscription, Selector};
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use serde_json::Value;
use std::collections::HashSet;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::{OnceCell, OwnedSemaphorePermit};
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
    /// Its rooms in the hub.
    rooms: HashSet<Bytes>,
    /// Most sockets need none of this.
    extras: Option<Box<Extras>>,
    /// The request on which the cluster works.
    asked: Option<BoxFuture<'static, ()>>,
    /// When to look for signs of life.
    ping: Pin<Box<Sleep>>,
    /// Whether anything has come since the last look.
    is_alive: bool,
    /// Nothing that comes is taken any more.
    is_closing: bool,
}

/// What a socket has beside its rooms in the hub.
#[derive(Default)]
struct Extras {
    subscriber: Arc<OnceCell<OwnSubscriber>>,
    /// The subscriptions of that subscriber.
    selectors: HashSet<Selector>,
    /// The requests that wait for a reply.
    replies: FuturesUnordered<BoxFuture<'static, ()>>,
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
            extras: None,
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
        self.extras = None;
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
        if let Some(extras) = &mut self.extras
            && extras.replies.poll_next_unpin(context) == Poll::Ready(Some(()))
        {
            return Poll::Ready(Ok(()));
        }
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
            Wanted::Join(selectors, options) => {
                let id_bytes = id.as_ref().map_or(0, |id| id.to_string().len());
                if id_bytes.saturating_mul(selectors.len()) > SOCKET_BYTES_WAITING_MAX {
                    let hint = "the `id` is too long to come back for each room: shorten it";
                    return Err(Trouble::bad_request(hint));
                }
                return self.join(selectors, &options, id);
            }
            Wanted::Leave(selectors) => self.leave(selectors),
            Wanted::Publish(room, message) => {
                self.asked = Some(self.ask(part, id, move |account, id| async move {
                    Ok(vec![told::published(account.client().await?.publish(room, message).await?, id)])
                }));
            }
            Wanted::Request(room, message) => {
                let request = self.ask(part, id, move |account, id| async move {
                    Ok(vec![told::reply(&account.client().await?.request(room, message).await?, id)])
                });
                let replies = &self.extras.get_or_insert_default().replies;
                if replies.len() >= SOCKET_REQUESTS_MAX {
                    let hint = format!(
                        "a socket may have {SOCKET_REQUESTS_MAX} open requests: wait for some replies"
                    );
                    return Err(Trouble::new(StatusCode::CONFLICT, Reason::LimitReached, hint));
                }
                replies.push(request);
            }
            Wanted::Who(room, after) => {
                self.asked = Some(self.ask(part, id, move |account, id| async move {
                    Ok(vec![told::who(&subscribers(&account.client().await?, room, after).await?, id)])
                }));
            }
        }
        Ok(())
    }

    /// Plain rooms go to the hub, and all else to the socket's own subscriber. A room that is there stays there.
    fn join(
        &mut self,
        selectors: Vec<Selector>,
        options: &Options,
        id: Option<Value>,
    ) -> Result<(), Trouble> {
        let (mut own, mut moved) = (Vec::new(), Vec::new());
        for selector in selectors {
            let is_shared = selector.is_plain() && self.rooms.contains(&selector.name);
            let is_own = self.extras.as_ref().is_some_and(|extras| extras.selectors.contains(&selector));
            let count = self.rooms.len()
                + self.extras.as_ref().map_or(0, |extras| extras.selectors.len())
                + own.len()
                - moved.len();
            if !is_own && !is_shared && count >= SOCKET_ROOMS_MAX {
                let hint =
                    format!("a socket may be in {SOCKET_ROOMS_MAX} rooms: leave some, or open another one");
                return Err(Trouble::new(StatusCode::CONFLICT, Reason::LimitReached, hint));
            }
            if is_own || !selector.is_plain() || *options != Options::default() {
                if is_shared {
                    moved.push(selector.name.clone());
                }
                own.push(selector);
                continue;
            }
            let joined = told::joined("room", &selector.name, id.clone());
            if is_shared {
                self.hub.rooms.join_again(&selector.name, &self.mailbox, joined);
            } else {
                self.hub.rooms.join(&selector.name, &self.mailbox, joined);
                self.rooms.insert(selector.name);
            }
        }
        if !own.is_empty() {
            self.join_alone(own, &moved, options, id);
        }
        Ok(())
    }

    /// The rooms `moved` come from the hub, and get no messages on the way. That gap is told before their next message,
    /// and again at its end, because a client that catches up at the first report may do so too early.
    fn join_alone(
        &mut self,
        selectors: Vec<Selector>,
        moved: &[Bytes],
        options: &Options,
        id: Option<Value>,
    ) {
        let gaps: Vec<_> = moved.iter().map(|room| told::missed("room", room)).collect();
        moved.iter().for_each(|room| self.leave_hub(room));
        gaps.iter().for_each(|gap| self.mailbox.put(gap.clone()));
        let subscriptions: Vec<_> = selectors.iter().map(|selector| options.of(selector)).collect();
        let extras = self.extras.get_or_insert_default();
        extras.selectors.extend(selectors.iter().cloned());
        let (subscriber, socket) = (Arc::clone(&extras.subscriber), Arc::clone(&self.mailbox));
        self.asked = Some(self.ask(None, id, move |account, id| async move {
            let client = account.client().await?;
            subscriber
                .get_or_try_init(|| OwnSubscriber::start(&client, socket))
                .await?
                .handle
                .subscribe(subscriptions)
                .await?;
            let joined = |it: &Selector| {
                told::joined(if it.is_prefix { "prefix" } else { "room" }, &it.name, id.clone())
            };
            Ok(selectors.iter().map(joined).chain(gaps).collect())
        }));
    }

    fn leave(&mut self, mut selectors: Vec<Selector>) {
        selectors
            .iter()
            .filter(|selector| selector.is_plain())
            .for_each(|selector| self.leave_hub(&selector.name));
        let Some(extras) = &mut self.extras else { return };
        selectors.retain(|selector| extras.selectors.remove(selector));
        let Some(handle) = extras.subscriber.get().map(|subscriber| subscriber.handle.clone()) else {
            return;
        };
        self.asked = Some(self.ask(None, None, move |_, _| async move {
            let subscriptions: Vec<_> = selectors.into_iter().map(RoomSubscription::from).collect();
            handle.unsubscribe(subscriptions).await.map(|()| Vec::new())
        }));
    }

    fn leave_hub(&mut self, room: &Bytes) {
        if self.rooms.remove(room) {
            self.hub.rooms.leave(room, &self.mailbox);
        }
    }

    /// Lets the cluster answer, with any number of frames.
    fn ask<F>(
        &self,
        part: Option<OwnedSemaphorePermit>,
        id: Option<Value>,
        answer: impl FnOnce(Arc<Account>, Option<Value>) -> F,
    ) -> BoxFuture<'static, ()>
    where
        F: Future<Output = Result<Vec<Bytes>, Error>> + Send + 'static,
    {
        let (mailbox, answer) = (Arc::clone(&self.mailbox), answer(Arc::clone(&self.account), id.clone()));
        Box::pin(async move {
            let frames = answer.await.unwrap_or_else(|error| vec![told::error(&error.into(), id)]);
            frames.into_iter().for_each(|frame| mailbox.put(frame));
            drop(part);
        })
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
