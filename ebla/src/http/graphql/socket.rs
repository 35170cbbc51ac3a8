//! The protocol of `graphql-ws`. Each operation is a task, and a client that does not read holds them back.

use super::errors;
use crate::http::answers::Answer;
use crate::http::api::Call;
use crate::http::apps;
use crate::http::limits::{
    GRAPHQL_INIT_BYTES_MAX, GRAPHQL_INIT_TIMEOUT, GRAPHQL_OPERATIONS_MAX, SOCKET_FAREWELL, SOCKET_PING_EVERY,
    SOCKET_READ_BYTES,
};
use crate::http::session::token_of;
use crate::http::trouble::Trouble;
use crate::http::websocket::frame::{self, Closing, Heard, Reader};
use crate::http::websocket::{self, Handshake, Socket};
use axum::http::HeaderValue;
use axum::http::header::SEC_WEBSOCKET_PROTOCOL;
use bytes::Bytes;
use ebla_client::{Error, Reason};
use ebla_gateway::Reservation;
use ebla_graphql::limits::REQUEST_BYTES_MAX;
use ebla_graphql::{Batch, Bookmark, Reply, Request, Via};
use ebla_proto::clock::wall_ms;
use futures::TryStreamExt as _;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use std::collections::HashMap;
use std::convert::Infallible;
use std::fmt::Display;
use std::future::poll_fn;
use std::io::ErrorKind;
use std::sync::Arc;
use tokio::io::AsyncWriteExt as _;
use tokio::sync::mpsc;
use tokio::task::{self, AbortHandle, JoinSet};
use tokio::time::{Instant, interval_at, timeout};

const PROTOCOL: &str = "graphql-transport-ws";

/// The frame that closes the socket; empty if the connection is lost.
type End = Bytes;

/// The operations of a socket, by id.
type Open = HashMap<String, (AbortHandle, Bookmark)>;

#[derive(Deserialize)]
struct Message {
    r#type: String,
    id: Option<String>,
    payload: Option<Box<RawValue>>,
}

fn malformed() -> End {
    frame::close(4400, "Invalid message received")
}

/// A client connects again after both codes, and asks its application for a new token.
fn refused(trouble: Trouble) -> End {
    if trouble.may_pass() { Closing::Later.frame() } else { forbidden() }
}

fn forbidden() -> End {
    frame::close(4403, "Forbidden")
}

pub fn open(mut call: Call) -> Answer {
    call.query.end()?;
    let offered =
        call.headers.get_all(SEC_WEBSOCKET_PROTOCOL).into_iter().filter_map(|list| list.to_str().ok());
    if !offered.flat_map(|list| list.split(',')).any(|name| name.trim() == PROTOCOL) {
        return Err(Trouble::bad_request(format!(
            "the subprotocol must be {PROTOCOL}: connect with graphql-ws"
        )));
    }
    let mut response = Handshake::of(&mut call)?.accept(|socket| async {
        let mut link = Link { socket, reader: Reader::default(), memory: None, heard: Instant::now() };
        let (site, mut open) = (call.site.clone(), Open::new());
        let Err(end) = converse(&mut link, call, &mut open).await;
        let bookmarks = &site.0.bookmarks;
        if end != forbidden() {
            for (_, (_, bookmark)) in open.drain() {
                bookmarks.save_as_lost(bookmark, wall_ms());
            }
        }
        // The client may be back before this socket has closed.
        for (_, bookmark) in open.values() {
            bookmarks.save(bookmark, wall_ms());
        }
        if !link.close(&end).await {
            for (_, bookmark) in open.values() {
                bookmarks.invalidate(bookmark);
            }
        }
    });
    response.headers_mut().insert(SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static(PROTOCOL));
    Ok(response)
}

struct Link {
    socket: Socket,
    reader: Reader,
    /// For the message that is arriving.
    memory: Reservation,
    heard: Instant,
}

impl Link {
    async fn write(&mut self, frame: &[u8]) -> Result<(), End> {
        let writing = async { self.socket.write_all(frame).await.and(self.socket.flush().await) };
        timeout(SOCKET_PING_EVERY, writing).await.ok().and_then(Result::ok).ok_or_else(End::new)
    }

    /// Whether the client has closed its side in turn, and so has read everything.
    async fn close(&mut self, end: &[u8]) -> bool {
        if end.is_empty() || self.write(end).await.is_err() {
            return false;
        }
        // A close with unread bytes would discard the last frames.
        let drain = async {
            _ = self.socket.shutdown().await;
            tokio::io::copy(&mut self.socket, &mut tokio::io::sink()).await.map_err(|error| error.kind())
        };
        // A client may end TLS without an alert.
        matches!(timeout(SOCKET_FAREWELL, drain).await, Ok(Ok(_) | Err(ErrorKind::UnexpectedEof)))
    }

    /// It is cancel safe.
    async fn read(&mut self, call: &Call, bytes_max: usize) -> Result<Heard, End> {
        loop {
            if let Some(heard) = self.reader.next(bytes_max).map_err(Closing::frame)? {
                (self.memory, self.heard) = (None, Instant::now());
                return Ok(heard);
            }
            poll_fn(|context| websocket::poll_read(&mut self.socket, &mut self.reader, context))
                .await
                .map_err(|_| End::new())?;
            call.site.bodies().reserve(&mut self.memory, self.reader.held()).map_err(refused)?;
        }
    }

    /// Answers pings, and returns any other message.
    async fn decode(&mut self, heard: Heard) -> Result<Option<Message>, End> {
        let message: Message = match heard {
            Heard::Text(text) => serde_json::from_str(&text).map_err(|_| malformed())?,
            Heard::Binary => return Err(malformed()),
            Heard::Ping(payload) => return self.write(&frame::pong(&payload)).await.map(|()| None),
            Heard::Pong => return Ok(None),
            Heard::Close(code) => return Err(Closing::Echo(code).frame()),
        };
        match &message.r#type[..] {
            "ping" => self.write(&frame::text(r#"{"type":"pong"}"#)).await.map(|()| None),
            "pong" => Ok(None),
            _ => Ok(Some(message)),
        }
    }

    /// The payload of `connection_init`.
    async fn init(&mut self, call: &Call) -> Result<Value, End> {
        loop {
            let heard = self.read(call, GRAPHQL_INIT_BYTES_MAX).await?;
            let Some(Message { r#type, payload, .. }) = self.decode(heard).await? else { continue };
            return match &r#type[..] {
                "connection_init" => serde_json::to_value(payload).map_err(|_| malformed()),
                "subscribe" => Err(frame::close(4401, "Unauthorized")),
                _ => Err(malformed()),
            };
        }
    }
}

/// The protocol leaves the name open. These are the usual ones.
fn token(init: &Value) -> Option<&str> {
    let mut members = [init, &init["headers"]].into_iter().filter_map(Value::as_object).flatten();
    let (_, value) =
        members.find(|(name, _)| *name == "token" || name.eq_ignore_ascii_case("authorization"))?;
    value.as_str()?.split_whitespace().last()
}

async fn converse(link: &mut Link, mut call: Call, open: &mut Open) -> Result<Infallible, End> {
    let late = |_| frame::close(4408, "Connection initialisation timeout");
    let init = timeout(GRAPHQL_INIT_TIMEOUT, link.init(&call)).await.map_err(late)??;
    Box::pin(call.let_in(token(&init))).await.map_err(refused)?;
    let _counted = Box::pin(call.count_socket()).await.map_err(refused)?;
    let mut token_end = Box::pin(call.token_end()).await.map_err(refused)?;
    link.write(&frame::text(r#"{"type":"connection_ack"}"#)).await?;

    let (sender, mut outputs) = mpsc::channel(1);
    let call = Arc::new(call);
    let mut operations = Operations { call: Arc::clone(&call), sender, tasks: JoinSet::new(), open };
    let mut pings = interval_at(Instant::now() + SOCKET_PING_EVERY, SOCKET_PING_EVERY);
    loop {
        let frames: Vec<Bytes> = tokio::select! {
            biased;
            error = &mut token_end => return Err(refused(error.into())),
            heard = link.read(&call, REQUEST_BYTES_MAX) => match link.decode(heard?).await? {
                Some(message) => operations.handle(message)?.into_iter().collect(),
                None => Vec::new(),
            },
            _ = pings.tick() => match link.heard.elapsed() > 2 * SOCKET_PING_EVERY {
                true => return Err(End::new()),
                false => vec![frame::PING],
            },
            Some(output) = outputs.recv() => operations.frames(output)?,
        };
        // The bookmark counts the whole batch, so the end of the token does not interrupt it.
        for frame in frames {
            link.write(&frame).await?;
        }
    }
}

/// A message of an operation. Its texts are JSON.
enum Output {
    Next(Batch),
    Complete,
    Invalid(String),
    Failed(Trouble),
    /// The socket closes, so that the client sends its operations again.
    Interrupted(Trouble),
}

impl From<Trouble> for Output {
    fn from(trouble: Trouble) -> Self {
        let needs_token = trouble.object()["reason"] == Reason::Unauthenticated.as_str();
        if needs_token { Self::Interrupted(trouble) } else { Self::Failed(trouble) }
    }
}

struct Operations<'a> {
    call: Arc<Call>,
    sender: mpsc::Sender<(task::Id, Output)>,
    tasks: JoinSet<()>,
    open: &'a mut Open,
}

fn frame_of(id: &str, rest: &str) -> Bytes {
    frame::text(&format!(r#"{{"id":{},"type":{rest}}}"#, json!(id)))
}

fn error_frame(id: &str, errors: impl Display) -> Bytes {
    frame_of(id, &format!(r#""error","payload":{errors}"#))
}

impl Operations<'_> {
    fn handle(&mut self, Message { r#type, id, payload }: Message) -> Result<Option<Bytes>, End> {
        while self.tasks.try_join_next().is_some() {}
        match (&r#type[..], id.filter(|id| !id.is_empty()), payload) {
            ("connection_init", ..) => return Err(frame::close(4429, "Too many initialisation requests")),
            ("subscribe", Some(id), _) if self.open.contains_key(&id) => {
                return Err(frame::close(4409, &format!("Subscriber for {id} already exists")));
            }
            ("subscribe", Some(id), _) if self.open.len() >= GRAPHQL_OPERATIONS_MAX => {
                let hint = format!("a socket has at most {GRAPHQL_OPERATIONS_MAX} operations: complete some");
                let trouble = Trouble::from(Error::new(Reason::LimitReached, hint));
                return Ok(Some(error_frame(&id, errors(&trouble))));
            }
            ("subscribe", Some(id), Some(payload)) => {
                let request = Request::parse(payload.get().as_bytes()).map_err(|_| malformed())?;
                let (call, sender, bytes) =
                    (Arc::clone(&self.call), self.sender.clone(), id.len() + payload.get().len());
                let bookmark = request.bookmark(token_of(&call.headers).unwrap_or_default(), &id);
                let bookmark = call.site.0.bookmarks.restore(bookmark, wall_ms());
                let start = bookmark.clone();
                let work = async move {
                    let last =
                        operate(&call, request, &start, bytes, &sender).await.unwrap_or_else(Output::from);
                    _ = sender.send((task::id(), last)).await;
                };
                let task = self.tasks.spawn(apps::scope(apps::is_current(), work));
                self.open.insert(id, (task, bookmark));
            }
            ("complete", Some(id), _) => self.open.remove(&id).iter().for_each(|(task, _)| task.abort()),
            _ => return Err(malformed()),
        }
        Ok(None)
    }

    /// There are none if the client has completed the operation. Another one may have its id by now.
    fn frames(&mut self, (task, output): (task::Id, Output)) -> Result<Vec<Bytes>, End> {
        let Some((id, (_, bookmark))) = self.open.iter_mut().find(|(_, it)| it.0.id() == task) else {
            return Ok(Vec::new());
        };
        let id = id.clone();
        let last = match output {
            Output::Interrupted(trouble) => return Err(refused(trouble)),
            Output::Next(batch) => {
                let next = |payload: String| frame_of(&id, &format!(r#""next","payload":{payload}"#));
                return Ok(bookmark.advance(batch).into_iter().map(next).collect());
            }
            Output::Complete => frame_of(&id, r#""complete""#),
            Output::Invalid(errors) => error_frame(&id, errors),
            Output::Failed(trouble) => error_frame(&id, errors(&trouble)),
        };
        self.open.remove(&id);
        Ok(vec![last])
    }
}

/// Sends the results of an operation, and returns its last message.
async fn operate(
    call: &Call,
    request: Request,
    start: &Bookmark,
    bytes: usize,
    sender: &mpsc::Sender<(task::Id, Output)>,
) -> Result<Output, Trouble> {
    let (_place, mut memory) = (call.site.place_for_stream()?, None);
    call.site.answers().reserve(&mut memory, bytes)?;
    let send = async |data: Batch| {
        // A short result is never refused, so other clients that do not read cannot end a subscription.
        let mut memory = None;
        if data.longest() > SOCKET_READ_BYTES {
            call.site.answers().reserve(&mut memory, data.longest())?;
        }
        _ = sender.send((task::id(), Output::Next(data))).await;
        Ok::<_, Trouble>(())
    };
    match Box::pin(request.send(&call.client().await?, Via::Socket(start))).await? {
        Reply::Data(data) => send(Batch::from(data)).await?,
        Reply::Invalid(errors) => return Ok(Output::Invalid(errors)),
        Reply::Mutation => return Err(Trouble::bad_request("the mutation was refused: use POST")),
        Reply::Subscription(mut results) => {
            while let Some(data) = results.try_next().await? {
                send(data).await?;
            }
        }
    }
    Ok(Output::Complete)
}
