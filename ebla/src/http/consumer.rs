//! A consumer of a group, by WebSocket. The client gets messages, and acknowledges or rejects each.
//!
//! ```text
//! server  {"type":"message","topic":"paid","key":"ann","value":"order 12","lane":15,"offset":"01a2..."}
//! client  {"type":"ack","lane":15,"offset":"01a2...","results":[{"type":"add","key":"total","delta":5}]}
//! server  {"type":"acknowledged","lane":15,"offset":"01a2..."}
//! ```
//!
//! - An acknowledgement stands for all earlier messages of the lane, too. It may write rows, its `results`.
//! - When the socket ends, others get at once what the client did not acknowledge. Unless the client has
//!   closed it in good order, that counts as a try of its first open message.
//! - A client that does not read gets no more messages, and no other consumer waits for it.
//! - A client may deal with a message for as long as the group leaves it to this client. Meanwhile the client
//!   need not read or answer.

use super::answers::Answer;
use super::api::Call;
use super::body::Capacity;
use super::deliveries::{Deliveries, Named, Outgoing};
use super::limits::{
    CONSUMER_FRAMES_AHEAD, SOCKET_FAREWELL, SOCKET_MESSAGE_BYTES_MAX, SOCKET_PING_EVERY, SOCKET_READ_BYTES,
};
use super::trouble::Trouble;
use super::websocket::frame::{Closing, Heard, PING, Reader, pong};
use super::websocket::{Handshake, closing_for, error, id_of, told};
use crate::operations::batch::{bytes, whole};
use crate::operations::log;
use crate::output::Notation;
use crate::parse;
use bytes::{Buf as _, Bytes, BytesMut};
use ebla_client::{ConsumeOptions, Consumed, Consumer, Delivery, Error, Offset, Results};
use ebla_kernel::limits::LOG_UNACKED_MAX;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::VecDeque;
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, interval_at, timeout};

/// What a client says.
#[derive(Deserialize, Debug)]
#[serde(tag = "type", rename_all = "snake_case", deny_unknown_fields)]
enum Sent {
    /// A message is done, and so are all earlier ones of its lane.
    Ack {
        lane: u16,
        offset: String,
        delivery: Option<u64>,
        #[serde(default)]
        results: Vec<Row>,
        #[serde(default)]
        escaped: bool,
        id: Option<Value>,
    },
    /// A message is to be redelivered, with all later ones of its lane.
    Reject { lane: u16, offset: String, delivery: Option<u64>, id: Option<Value> },
}

/// A row that is written with an acknowledgement, as in a batch.
#[derive(Deserialize, Debug)]
#[serde(tag = "type", rename_all = "snake_case", deny_unknown_fields)]
enum Row {
    Set {
        key: String,
        value: String,
    },
    Add {
        key: String,
        #[serde(deserialize_with = "whole")]
        delta: i64,
    },
    Delete {
        key: String,
    },
}

/// `ebla log consume`.
pub async fn open(mut call: Call) -> Answer {
    let table = call.parameters.next_text()?;
    let (topic, group) = (call.query.take_bytes("topic").unwrap_or_default(), call.query.take_bytes("group"));
    let redeliver_after = call.query.take("redeliver_after", parse::duration)?;
    let messages_max = call.query.take("messages_max", messages_max)?;
    call.query.end()?;
    let group = group.ok_or_else(|| Trouble::bad_request("name the consumer group: ?group=NAME"))?;
    let handshake = Handshake::of(&mut call)?;
    let (place, memory) = (call.site.place_for_stream()?, call.site.bodies().clone());
    let token_end = call.token_end().await?;
    let options = ConsumeOptions { redeliver_after, messages_max };
    let consumer = call.client().await?.consume(&table, topic.clone(), group, options)?;
    // A client that is at work on a message takes no others.
    call.stalls.allow();
    Ok(handshake.accept(|socket| async move {
        Work::new(consumer, topic, memory, token_end).run(socket).await;
        drop(place);
    }))
}

/// How many messages the client takes without acknowledging them.
fn messages_max(text: &str) -> Result<u32, String> {
    let max = text.parse::<u16>().ok().filter(|max| (1..=LOG_UNACKED_MAX).contains(&usize::from(*max)));
    max.map(u32::from).ok_or_else(|| format!("give a number from 1 to {LOG_UNACKED_MAX}"))
}

/// Frames on their way to the client.
#[derive(Default)]
struct Queue {
    frames: VecDeque<Bytes>,
    /// An encrypted connection may hold bytes back.
    is_held: bool,
}

impl Queue {
    fn is_done(&self) -> bool {
        self.frames.is_empty() && !self.is_held
    }

    /// Whether the client may get more messages.
    fn has_capacity(&self) -> bool {
        self.frames.len() < CONSUMER_FRAMES_AHEAD
    }

    /// Whether the client may ask for more. A client that is at work on a message takes no others, and its
    /// acknowledgement counts all the same.
    fn has_capacity_for_answers(&self) -> bool {
        self.frames.len() < 2 * CONSUMER_FRAMES_AHEAD
    }

    /// Asks for a sign of life, unless an earlier question still waits.
    fn ask(&mut self) {
        if !self.frames.contains(&PING) {
            self.frames.push_back(PING);
        }
    }

    /// Sends a part of what waits. Nothing is lost when this ends early.
    async fn send<W: AsyncWrite + Unpin>(&mut self, out: &mut W) -> io::Result<()> {
        let Some(frame) = self.frames.front_mut() else {
            out.flush().await?;
            self.is_held = false;
            return Ok(());
        };
        let sent = out.write(frame).await?;
        if sent == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        frame.advance(sent);
        if frame.is_empty() {
            self.frames.pop_front();
        }
        self.is_held = true;
        Ok(())
    }
}

/// A socket, and what its client is dealing with.
struct Work {
    consumer: Consumer,
    topic: Bytes,
    reader: Reader,
    /// Its part of the memory for requests.
    part: Option<OwnedSemaphorePermit>,
    memory: Capacity,
    queue: Queue,
    deliveries: Deliveries,
    /// Answers that the cluster has not given yet; each with its acknowledgement, if that is refused.
    asked: FuturesUnordered<BoxFuture<'static, (Bytes, Option<Named>)>>,
    /// Why the socket ends, once it does.
    closing: Option<Closing>,
    token_end: BoxFuture<'static, Error>,
}

impl Work {
    fn new(consumer: Consumer, topic: Bytes, memory: Capacity, token_end: BoxFuture<'static, Error>) -> Self {
        Self {
            consumer,
            topic,
            reader: Reader::default(),
            part: None,
            memory,
            queue: Queue::default(),
            deliveries: Deliveries::default(),
            asked: FuturesUnordered::new(),
            closing: None,
            token_end,
        }
    }

    /// Serves the socket to its end, and leaves the group.
    async fn run<S: AsyncRead + AsyncWrite + Send>(mut self, socket: S) {
        let (mut input, mut out) = tokio::io::split(socket);
        let ended = self.serve(&mut input, &mut out).await;
        // What the client has acknowledged is not redelivered.
        let _ = timeout(SOCKET_FAREWELL, async { while self.asked.next().await.is_some() {} }).await;
        let farewell = async {
            if ended.is_ok() {
                // With unread bytes a closed connection would throw the last frame away.
                out.shutdown().await?;
                tokio::io::copy(&mut input, &mut tokio::io::sink()).await?;
            }
            Ok::<(), io::Error>(())
        };
        let leave = async {
            if self.closing.is_none_or(Closing::is_failure_of_client) {
                // A consumer that is dropped has died.
                drop(self.consumer);
            } else {
                self.consumer.close().await;
            }
        };
        let _ = tokio::join!(timeout(SOCKET_FAREWELL, farewell), leave);
    }

    /// Ready when the last frame is sent, or the connection is lost.
    async fn serve<R, W>(&mut self, input: &mut R, out: &mut W) -> io::Result<()>
    where
        R: AsyncRead + Unpin,
        W: AsyncWrite + Unpin,
    {
        let (mut space, mut is_alive, mut has_ended) = (BytesMut::new(), true, false);
        let mut is_broken = false;
        let mut ping = interval_at(Instant::now() + SOCKET_PING_EVERY, SOCKET_PING_EVERY);
        loop {
            if let Some(closing) = self.closing
                && self.asked.is_empty()
                && !std::mem::replace(&mut has_ended, true)
            {
                self.queue.frames.push_back(closing.frame());
            }
            while self.closing.is_none()
                && self.queue.has_capacity()
                && let Some(delivery) = self.deliveries.released()
            {
                self.offer(delivery);
            }
            if is_broken {
                self.queue = Queue::default();
            }
            if has_ended && self.queue.is_done() {
                return Ok(());
            }
            let goes_on = self.closing.is_none();
            let hears = goes_on && self.queue.has_capacity_for_answers();
            let gives = goes_on && !is_broken && self.queue.has_capacity();
            space.reserve(SOCKET_READ_BYTES);
            tokio::select! {
                // What the client has sent before the connection broke is still read.
                sent = self.queue.send(out), if !self.queue.is_done() => is_broken = sent.is_err(),
                read = input.read_buf(&mut space), if hears => {
                    if read? == 0 {
                        return Err(io::ErrorKind::UnexpectedEof.into());
                    }
                    is_alive = true;
                    self.take(&space);
                    space.clear();
                }
                refusal = &mut self.token_end, if goes_on => self.give(Some(Err(refusal))),
                consumed = self.consumer.next(), if gives => self.give(consumed),
                Some((answer, refused)) = self.asked.next() => {
                    if let Some(named) = refused {
                        self.deliveries.note_failure(named);
                    }
                    self.queue.frames.push_back(answer);
                }
                _ = ping.tick() => {
                    if !std::mem::replace(&mut is_alive, false) && !self.is_at_work() {
                        return Err(io::ErrorKind::TimedOut.into());
                    }
                    self.queue.ask();
                }
            }
        }
    }

    /// Whether the client may be silent, because it has a message that the group has not given to others.
    fn is_at_work(&self) -> bool {
        self.closing.is_none() && self.deliveries.has_open()
    }

    /// Tells the client what the group has for it.
    fn give(&mut self, consumed: Option<Result<Consumed, Error>>) {
        let told = match consumed {
            Some(Ok(Consumed::Message(delivery))) => return self.offer(delivery),
            Some(Ok(Consumed::Gap { lane, from, to })) => {
                let (from, to) = (from.to_string(), to.to_string());
                told("gap", json!({ "lane": lane, "from": from, "to": to }), None)
            }
            Some(Err(lost)) => {
                let trouble = Trouble::from(lost);
                self.closing = Some(closing_for(&trouble));
                error(&trouble, None)
            }
            None => {
                self.closing = Some(Closing::Later);
                return;
            }
        };
        self.queue.frames.push_back(told);
    }

    fn offer(&mut self, delivery: Delivery) {
        let Some(Outgoing { message, tries, delivery }) = self.deliveries.offer(delivery) else { return };
        let mut object = json!(log::Message::new(&Notation::default(), &self.topic, &message));
        object["tries"] = tries.into();
        object["delivery"] = delivery.into();
        self.queue.frames.push_back(told("message", object, None));
    }

    /// Takes bytes of the client.
    fn take(&mut self, bytes: &[u8]) {
        self.reader.put(bytes);
        if let Err(full) = self.memory.reserve(&mut self.part, self.reader.held()) {
            self.closing = Some(Closing::Later);
            return self.queue.frames.push_back(error(&full, None));
        }
        while self.closing.is_none() {
            match self.reader.next(SOCKET_MESSAGE_BYTES_MAX) {
                Ok(Some(heard)) => self.hear(heard),
                Ok(None) => break,
                Err(closing) => self.closing = Some(closing),
            }
        }
        if self.reader.held() == 0 {
            self.part = None;
        }
    }

    fn hear(&mut self, heard: Heard) {
        let answer = match heard {
            Heard::Text(text) => match read(&text) {
                Ok(sent) => {
                    let (Sent::Ack { id, .. } | Sent::Reject { id, .. }) = &sent;
                    let id = id.clone();
                    let Err(trouble) = self.answer(sent) else { return };
                    error(&trouble, id)
                }
                Err((why, id)) => refused(why, id),
            },
            Heard::Binary => refused("a message is not a text frame: send JSON as text".to_owned(), None),
            Heard::Ping(payload) => pong(&payload),
            Heard::Pong => return,
            Heard::Close(code) => {
                self.closing = Some(Closing::Echo(code));
                return;
            }
        };
        self.queue.frames.push_back(answer);
    }

    /// Passes an acknowledgement or a rejection on to the cluster.
    fn answer(&mut self, sent: Sent) -> Result<(), Trouble> {
        let (Sent::Ack { lane, offset, delivery, .. } | Sent::Reject { lane, offset, delivery, .. }) = &sent;
        let malformed =
            || Trouble::bad_request(format!("{offset:?} is not an offset: use the offset of a message"));
        let (lane, offset, delivery) = (*lane, Offset::parse(offset).ok_or_else(malformed)?, *delivery);
        let (named, place) =
            (Named { lane, offset, delivery }, json!({ "lane": lane, "offset": offset.to_string() }));
        let located =
            move |trouble: Trouble| trouble.with_field("lane", lane).with_field("offset", offset.to_string());
        match sent {
            Sent::Ack { results, escaped, id, .. } => {
                let results = rows(results, escaped).map_err(Trouble::bad_request)?;
                let delivery = self.deliveries.acknowledge(named).map_err(located)?;
                let acknowledged = async move {
                    match delivery.ack_with(results).await {
                        Ok(()) => (told("acknowledged", place, id), None),
                        Err(why) => (error(&located(why.into()), id), Some(named)),
                    }
                };
                self.asked.push(acknowledged.boxed());
            }
            Sent::Reject { id, .. } => {
                let delivery = self.deliveries.reject(named).map_err(located)?;
                let rejected = async move {
                    delivery.reject().await;
                    (told("rejected", place, id), None)
                };
                self.asked.push(rejected.boxed());
            }
        }
        Ok(())
    }
}

/// Reads what a client says. If that is no request, tells why, and its `id`.
fn read(text: &str) -> Result<Sent, (String, Option<Value>)> {
    let why =
        |error: serde_json::Error| format!("a message is not a valid request: {error}; see docs/logs.md");
    serde_json::from_str(text).map_err(|error| (why(error), id_of(text)))
}

fn refused(hint: String, id: Option<Value>) -> Bytes {
    error(&Trouble::bad_request(hint), id)
}

fn rows(rows: Vec<Row>, escaped: bool) -> Result<Results, String> {
    rows.into_iter().try_fold(Results::new(), |results, row| {
        Ok(match row {
            Row::Set { key, value } => results.set(bytes(key, escaped)?, bytes(value, escaped)?),
            Row::Add { key, delta } => results.add(bytes(key, escaped)?, delta),
            Row::Delete { key } => results.delete(bytes(key, escaped)?),
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::duplex;

    #[test]
    fn an_acknowledgement_may_write_rows() {
        let text = r#"{"type":"ack","lane":3,"offset":"01a2310c010000000000","escaped":true,"results":[
            {"type":"add","key":"total","delta":5},
            {"type":"set","key":"\\xff","value":"v"},
            {"type":"delete","key":"k"}]}"#;
        let Ok(Sent::Ack { results, escaped, .. }) = serde_json::from_str(text) else { panic!("{text}") };
        let expected = Results::new().add("total", 5).set(&b"\xff"[..], "v").delete("k");
        assert_eq!(rows(results, escaped), Ok(expected));
        for wrong in [
            r#"{"type":"ack","lane":3}"#,
            r#"{"type":"ack","lane":-1,"offset":"0"}"#,
            r#"{"type":"ack","lane":3,"offset":"0","results":[{"type":"add","key":"k","delta":1.5}]}"#,
            r#"{"type":"reject","lane":3,"offset":"0","results":[]}"#,
        ] {
            assert!(serde_json::from_str::<Sent>(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn what_is_no_request_is_refused_with_its_id() {
        let Err((why, id)) = read(r#"{"type":"take","id":7}"#) else { panic!("there is no such request") };
        assert!(why.contains("take") && id == Some(json!(7)), "{why}: {id:?}");
    }

    #[test]
    fn a_client_that_takes_nothing_for_long_can_still_acknowledge() {
        let mut queue = Queue::default();
        queue.frames.extend((0..CONSUMER_FRAMES_AHEAD).map(|_| Bytes::from_static(b"a message")));
        (0..2 * CONSUMER_FRAMES_AHEAD).for_each(|_| queue.ask());
        assert!(!queue.has_capacity() && queue.has_capacity_for_answers());
    }

    #[tokio::test]
    async fn frames_go_out_in_parts_and_none_is_lost() {
        let (mut client, mut server) = duplex(4);
        let mut queue = Queue::default();
        queue.frames.extend([Bytes::from_static(b"first"), Bytes::from_static(b"second")]);
        let sending = async {
            while !queue.is_done() {
                // A step that is given up has sent nothing.
                let _ = timeout(std::time::Duration::from_millis(1), queue.send(&mut server)).await;
            }
        };
        let mut heard = [0; 11];
        let (read, ()) = tokio::join!(client.read_exact(&mut heard), sending);
        assert_eq!((read.unwrap(), &heard), (11, b"firstsecond"));
    }
}
