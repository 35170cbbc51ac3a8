//! Many watches on one WebSocket, because a browser opens only six HTTP/1.1 connections to a host.
//!
//! Each watch is the text that `events.rs` sends. The client asks for it part by part, so a paused watch fills no
//! memory in the page and delays no other watch.

use super::answers::Answer;
use super::api::Call;
use super::events;
use super::limits::{
    HEAD_BYTES_MAX, SOCKET_FAREWELL, SOCKET_PING_EVERY, SOCKET_WATCHES_MAX, WATCH_PART_BYTES,
};
use super::query::Query;
use super::trouble::Trouble;
use super::websocket::frame::{Closing, Heard, PING, Reader, pong};
use super::websocket::{Handshake, Socket, closing_for, error, id_of, poll_read, told};
use bytes::Bytes;
use ebla_client::{Error, Reason};
use futures::future::{AbortHandle, Abortable, BoxFuture, abortable};
use futures::stream::{self, BoxStream, FuturesUnordered};
use futures::{FutureExt as _, StreamExt as _, TryFutureExt as _};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::HashMap;
use std::future::poll_fn;
use tokio::io::AsyncWriteExt as _;
use tokio::time::timeout;

/// The client chooses the number of a `watch`.
#[derive(Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum Request {
    Open { watch: u64, table: String, query: String },
    Read { watch: u64 },
    Close { watch: u64 },
    Ping,
}

type Parts<'a> = BoxStream<'a, Result<String, Trouble>>;

/// The number of a watch, the answer to its read, and its remaining parts.
type Completion<'a> = (u64, Bytes, Parts<'a>);

enum Watch<'a> {
    Idle(Parts<'a>),
    /// With the `id` of the request.
    Reading(AbortHandle, Option<Value>),
}

struct Watches<'a> {
    call: &'a Call,
    open: HashMap<u64, Watch<'a>>,
    reads: FuturesUnordered<Abortable<BoxFuture<'a, Completion<'a>>>>,
}

/// Opens a socket.
pub async fn open(mut call: Call) -> Answer {
    call.query.end()?;
    let handshake = Handshake::of(&mut call)?;
    let token_end = call.token_end().await?;
    Ok(handshake.accept(move |mut socket| async move {
        let last = serve(&mut socket, &call, token_end).await;
        let farewell = async {
            write(&mut socket, &last?).await?;
            // A close with unread bytes would discard the last frames.
            socket.shutdown().await.ok()?;
            tokio::io::copy(&mut socket, &mut tokio::io::sink()).await.ok()
        };
        _ = timeout(SOCKET_FAREWELL, farewell).await;
    }))
}

/// Returns the last frames, or none if the connection is lost.
async fn serve(socket: &mut Socket, call: &Call, mut token_end: BoxFuture<'static, Error>) -> Option<Bytes> {
    let mut watches = Watches { call, open: HashMap::new(), reads: FuturesUnordered::new() };
    let (mut reader, mut memory, mut is_pinged) = (Reader::default(), None, false);
    loop {
        let frames = match reader.next(HEAD_BYTES_MAX) {
            Ok(Some(Heard::Text(text))) => {
                watches.handle(&text).unwrap_or_else(|trouble| error(&trouble, id_of(&text)))
            }
            Ok(Some(Heard::Ping(payload))) => pong(&payload),
            Ok(Some(Heard::Pong)) => continue,
            Ok(Some(Heard::Binary)) => return Some(Closing::Policy.frame()),
            Ok(Some(Heard::Close(code))) => return Some(Closing::Echo(code).frame()),
            Err(closing) => return Some(closing.frame()),
            Ok(None) => {
                drop(memory.take());
                if let Err(trouble) = call.site.bodies().reserve(&mut memory, reader.held()) {
                    return Some(refusal(&trouble));
                }
                let input = poll_fn(|context| poll_read(&mut *socket, &mut reader, context));
                tokio::select! {
                    cause = &mut token_end => return Some(refusal(&Trouble::from(cause))),
                    Some(read) = watches.reads.next() => {
                        let Ok((watch, answer, parts)) = read else { continue };
                        watches.open.insert(watch, Watch::Idle(parts));
                        answer
                    }
                    arrived = timeout(SOCKET_PING_EVERY, input) => {
                        match (std::mem::replace(&mut is_pinged, arrived.is_err()), arrived) {
                            (_, Ok(Ok(_))) => continue,
                            (false, Err(_)) => PING,
                            _ => return None,
                        }
                    }
                }
            }
        };
        write(socket, &frames).await?;
    }
}

impl Watches<'_> {
    /// Returns the answers that are ready.
    fn handle(&mut self, text: &str) -> Result<Bytes, Trouble> {
        let malformed =
            |cause| Trouble::bad_request(format!("the request is malformed ({cause}): see docs/http.md"));
        let (request, id) = (serde_json::from_str::<Request>(text).map_err(malformed)?, id_of(text));
        let (watch, mut parts) = match request {
            Request::Open { watch, .. } if self.open.contains_key(&watch) => {
                return Err(Trouble::bad_request("a watch with this number is open: choose another"));
            }
            Request::Open { .. } if self.open.len() == SOCKET_WATCHES_MAX => {
                let hint = format!("a socket has at most {SOCKET_WATCHES_MAX} watches: close some");
                return Err(Error::new(Reason::LimitReached, hint).into());
            }
            Request::Open { watch, table, query } => (watch, start(self.call, table, Query::parse(&query)?)),
            Request::Read { watch } => match self.open.remove(&watch) {
                Some(Watch::Idle(parts)) => (watch, parts),
                other => {
                    self.open.extend(other.map(|reading| (watch, reading)));
                    return Err(Trouble::bad_request(
                        "no such watch is idle: open it, and await each answer",
                    ));
                }
            },
            Request::Close { watch } => {
                let closed = told("closed", Value::Null, id);
                let Some(Watch::Reading(read, id)) = self.open.remove(&watch) else { return Ok(closed) };
                read.abort();
                return Ok([part(None, id), closed].concat().into());
            }
            Request::Ping => return Ok(told("pong", Value::Null, id)),
        };
        let own_id = id.clone();
        let read = async move {
            let next = parts.next().await;
            (watch, part(next, own_id), parts)
        };
        let (read, handle) = abortable(read.boxed());
        self.reads.push(read);
        self.open.insert(watch, Watch::Reading(handle, id));
        Ok(Bytes::new())
    }
}

fn start(call: &Call, table: String, query: Query) -> Parts<'_> {
    let opening = async move { events::open(call, &table, query).await };
    opening.map_ok(|chunks| chunks.flat_map(split).map(Ok::<_, Trouble>)).try_flatten_stream().fuse().boxed()
}

fn split(text: String) -> impl futures::Stream<Item = String> {
    let mut from = 0;
    stream::iter(std::iter::from_fn(move || {
        let rest = &text[from..];
        let first = &rest[..rest.floor_char_boundary(WATCH_PART_BYTES)];
        from += first.len();
        (!first.is_empty()).then(|| first.to_owned())
    }))
}

/// The answer to a read. Its text is null at the end of the watch.
fn part(next: Option<Result<String, Trouble>>, id: Option<Value>) -> Bytes {
    match next.transpose() {
        Ok(text) => told("events", json!({ "text": text }), id),
        Err(trouble) => error(&trouble, id),
    }
}

fn refusal(trouble: &Trouble) -> Bytes {
    [error(trouble, None), closing_for(trouble).frame()].concat().into()
}

async fn write(socket: &mut Socket, frames: &[u8]) -> Option<()> {
    let writing = async { socket.write_all(frames).await.and(socket.flush().await) };
    timeout(SOCKET_PING_EVERY, writing).await.ok()?.ok()
}
