//! Consumers of a log: one stream of messages over all tablets of a topic, each message with its
//! acknowledgement.
//!
//! A consumer joins its group at every tablet of the topic. When a stream breaks, it joins again, and what it
//! had not acknowledged is redelivered, to it or to others. An acknowledgement of a message that came before
//! answers `LANE_TAKEN`.

use crate::channel::Lane;
use crate::client::{Client, Taker, Tries};
use crate::error::Error;
use crate::limits::{CONSUMER_BEAT, CONSUMER_REQUESTS_AHEAD, WATCH_SILENCE};
use crate::log::{LogMessage, offset, topic_start};
use crate::retry::Deadline;
use bytes::Bytes;
use ebla_kernel::shape::log::{Offset, check_group, check_topic};
use ebla_proto::clock::whole_ms;
use ebla_proto::convert::offset_to_wire;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use ebla_proto::v1::consume_request::Request;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;

/// How to consume.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ConsumeOptions {
    /// After so long without an acknowledgement in a lane, others get its messages; five minutes when none.
    pub redeliver_after: Option<Duration>,
    /// Messages that it takes without acknowledging them, at each tablet; 1,000 when none, which is also the
    /// most. Give 1 if each message is much work: then other consumers can get the rest.
    pub messages_max: Option<u32>,
}

/// What a consumer hears.
#[derive(Debug)]
pub enum Consumed {
    /// A message to deal with.
    Message(Delivery),
    /// Messages of a lane may have expired before the group had them.
    Gap {
        /// The lane.
        lane: u16,
        /// Those behind this offset ...
        from: Offset,
        /// ... and up to this one.
        to: Offset,
    },
}

/// A message, and the right to acknowledge it.
#[derive(Debug)]
pub struct Delivery {
    /// The message.
    pub message: LogMessage,
    /// How often it was given in vain.
    pub tries: u32,
    turn: u64,
    line: Arc<Line>,
}

/// Rows that are written together with an acknowledgement, or not at all. Each routing key has rows of its
/// own: see [`Client::log_result`].
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Results {
    ops: Vec<v1::ResultOp>,
}

impl Results {
    /// No rows.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets a row.
    #[must_use]
    pub fn set(self, key: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        self.op(key, v1::result_op::Op::Set(value.into()))
    }

    /// Adds to a counter; a missing row counts as 0.
    #[must_use]
    pub fn add(self, key: impl Into<Bytes>, delta: i64) -> Self {
        self.op(key, v1::result_op::Op::Add(delta))
    }

    /// Deletes a row.
    #[must_use]
    pub fn delete(self, key: impl Into<Bytes>) -> Self {
        self.op(key, v1::result_op::Op::Delete(true))
    }

    fn op(mut self, key: impl Into<Bytes>, op: v1::result_op::Op) -> Self {
        self.ops.push(v1::ResultOp { key: key.into(), op: Some(op) });
        self
    }
}

/// The way back to the server that gave a message.
#[derive(Debug)]
struct Line {
    said: mpsc::Sender<Said>,
    /// The last stay of each lane that is over.
    over: Mutex<BTreeMap<u16, u64>>,
}

/// Acknowledgements that wait for their answers, by number.
type Answers = HashMap<u64, oneshot::Sender<Result<(), Error>>>;

#[derive(Debug)]
enum Said {
    Ack { request: v1::AckMessages, answer: oneshot::Sender<Result<(), Error>> },
    Reject { lane: u16, turn: u64 },
}

impl Said {
    /// What the server is told. The answer to an acknowledgement comes with its number.
    fn request(self, last_id: &mut u64, answers: &mut Answers) -> Request {
        match self {
            Self::Ack { request, answer } => {
                *last_id += 1;
                answers.insert(*last_id, answer);
                Request::Ack(v1::AckMessages { id: *last_id, ..request })
            }
            Self::Reject { lane, turn } => Request::Reject(v1::RejectMessage { lane: u32::from(lane), turn }),
        }
    }
}

impl Line {
    fn end(&self, lane: u16, turn: u64) {
        let mut over = self.over.lock().unwrap_or_else(PoisonError::into_inner);
        let last = over.entry(lane).or_default();
        *last = turn.max(*last);
    }

    fn is_over(&self, lane: u16, turn: u64) -> bool {
        let over = self.over.lock().unwrap_or_else(PoisonError::into_inner);
        over.get(&lane).is_some_and(|last| turn <= *last)
    }
}

fn taken() -> Error {
    let hint = "the consumer no longer holds the lane; nothing was written: the messages are redelivered";
    Error::new(Reason::LaneTaken, hint)
}

impl Delivery {
    /// Acknowledges this message, and all earlier ones of its lane.
    ///
    /// # Errors
    /// `LANE_TAKEN` when others get the message; an error that is not definite when the connection broke.
    pub async fn ack(self) -> Result<(), Error> {
        self.ack_with(Results::default()).await
    }

    /// The same, and writes rows with it: both take effect, or neither does.
    ///
    /// # Errors
    /// As [`Self::ack`]; `BAD_REQUEST`, `NOT_A_COUNTER` or `COUNTER_OVERFLOW` for rows that cannot be
    /// written. Then the message is redelivered.
    pub async fn ack_with(self, results: Results) -> Result<(), Error> {
        let (answer, answered) = oneshot::channel();
        let (lane, offset) = (u32::from(self.message.lane), Some(offset_to_wire(self.message.offset)));
        let (results, routing_key) = (results.ops, self.message.routing_key.clone());
        let request = v1::AckMessages { id: 0, lane, turn: self.turn, offset, results, routing_key };
        if self.line.said.send(Said::Ack { request, answer }).await.is_err() {
            return Err(taken());
        }
        answered.await.unwrap_or_else(|_| {
            let hint = "the connection broke before the answer to the acknowledgement: if it had no effect, \
                        the message is redelivered";
            Err(Error::new(Reason::Unavailable, hint).indefinite())
        })
    }

    /// Gives the message back, with all later ones of its lane. After five tries a message becomes a dead
    /// letter.
    pub async fn reject(self) {
        let (lane, turn) = (self.message.lane, self.turn);
        self.line.end(lane, turn);
        // Without a connection it is redelivered anyway.
        let _ = self.line.said.send(Said::Reject { lane, turn }).await;
    }

    /// Whether others may have the message already.
    #[must_use]
    pub fn is_taken(&self) -> bool {
        self.line.said.is_closed() || self.line.is_over(self.message.lane, self.turn)
    }
}

/// One consumer of a group: a stream of `Result<Consumed, Error>`.
#[derive(Debug)]
pub struct Consumer {
    heard: mpsc::UnboundedReceiver<Result<Consumed, Error>>,
    stop: watch::Sender<bool>,
    parts: JoinSet<()>,
}

impl Client {
    /// Joins a consumer group of a topic. A new group begins with the oldest message.
    ///
    /// ```no_run
    /// use ebla_client::{Client, Consumed, ConsumeOptions, Error, Results};
    ///
    /// async fn bill(client: Client) -> Result<(), Error> {
    ///     let mut consumer = client.consume("shop", "paid", "billing", ConsumeOptions::default())?;
    ///     while let Some(consumed) = consumer.next().await {
    ///         if let Consumed::Message(delivery) = consumed? {
    ///             let customer = delivery.message.routing_key.clone();
    ///             delivery.ack_with(Results::new().add(customer, 1)).await?;
    ///         }
    ///     }
    ///     Ok(())
    /// }
    /// ```
    ///
    /// # Errors
    /// `BAD_REQUEST` for names that no topic or group can have. Everything else comes through the consumer.
    pub fn consume(
        &self,
        table: &str,
        topic: impl Into<Bytes>,
        group: impl Into<Bytes>,
        options: ConsumeOptions,
    ) -> Result<Consumer, Error> {
        let (topic, group) = (topic.into(), group.into());
        check_topic(&topic)?;
        check_group(&group)?;
        let stop = watch::Sender::new(false);
        // A server gives no more than a thousand messages, or 8 MiB, that are not acknowledged.
        let (out, heard) = mpsc::unbounded_channel();
        let coordinator = Coordinator {
            client: self.clone(),
            join: v1::JoinGroup {
                table: table.to_owned(),
                topic: topic.clone(),
                group,
                from: topic_start(&topic),
                redeliver_after_ms: options.redeliver_after.map_or(0, whole_ms),
                messages_max: options.messages_max.unwrap_or(0),
            },
            stop: stop.subscribe(),
            out,
        };
        let mut parts = JoinSet::new();
        parts.spawn(coordinator.run());
        Ok(Consumer { heard, stop, parts })
    }
}

impl Consumer {
    /// The next message; none after an error, and after [`Self::close`].
    pub async fn next(&mut self) -> Option<Result<Consumed, Error>> {
        futures::StreamExt::next(self).await
    }

    /// Leaves the group. Others get the messages that are not acknowledged, at once and as if they were new.
    pub async fn close(mut self) {
        self.stop.send_replace(true);
        while self.parts.join_next().await.is_some() {}
    }
}

type Out = mpsc::UnboundedSender<Result<Consumed, Error>>;

/// Keeps a part for every tablet of the topic.
struct Coordinator {
    client: Client,
    join: v1::JoinGroup,
    stop: watch::Receiver<bool>,
    out: Out,
}

impl Coordinator {
    async fn run(mut self) {
        let (found, mut tablets) = mpsc::channel(CONSUMER_REQUESTS_AHEAD);
        let (mut parts, mut known) = (JoinSet::new(), BTreeSet::new());
        let mut next = Some(self.join.from.clone());
        loop {
            if let Some(from) = next.take().filter(|from| known.insert(from.clone())) {
                let part = Part {
                    client: self.client.clone(),
                    join: v1::JoinGroup { from, ..self.join.clone() },
                    stop: self.stop.clone(),
                    out: self.out.clone(),
                    found: found.clone(),
                };
                parts.spawn(part.run());
            }
            tokio::select! {
                biased;
                () = stopped(&mut self.stop) => break,
                // A part that has failed has said so.
                Some(_) = parts.join_next() => return,
                from = tablets.recv() => next = from,
            }
        }
        while parts.join_next().await.is_some() {}
    }
}

/// The consumer at one tablet.
struct Part {
    client: Client,
    join: v1::JoinGroup,
    stop: watch::Receiver<bool>,
    out: Out,
    /// Where the topic continues.
    found: mpsc::Sender<Bytes>,
}

impl Part {
    async fn run(mut self) {
        let mut tries = self.tries();
        while !*self.stop.borrow() {
            let error = match self.stream(&mut tries).await {
                Ok(()) => return,
                Err(error) => error,
            };
            tracing::debug!(table = self.join.table, %error, "a consumer joins its group again");
            if !error.is_retryable() {
                let _ = self.out.send(Err(error));
                return;
            }
            let has_time = tokio::select! {
                has_time = tries.again(&self.client.shared, &self.join.table, &error) => has_time,
                () = stopped(&mut self.stop) => return,
            };
            if !has_time {
                // A consumer wants to continue when the cluster is back, however long that takes.
                tries = self.tries();
            }
        }
    }

    fn tries(&self) -> Tries {
        Tries::new(Deadline::after(self.client.timeout), Taker::Leader)
    }

    /// Consumes until the consumer stops or the stream breaks.
    async fn stream(&mut self, tries: &mut Tries) -> Result<(), Error> {
        let address = self.client.leader(&self.join.table, &self.join.from, tries).await?.address;
        let (requests, outgoing) = mpsc::channel(CONSUMER_REQUESTS_AHEAD);
        let (said, mut saying) = mpsc::channel(CONSUMER_REQUESTS_AHEAD);
        let line = Arc::new(Line { said, over: Mutex::default() });
        // The channel is empty, and its other end is here.
        let _ = requests.try_send(request(Request::Join(self.join.clone())));
        let mut service = self.client.logs(&address, Lane::Watches)?;
        let opening = timeout(WATCH_SILENCE, service.consume(ReceiverStream::new(outgoing))).await;
        let opened = opening.map_err(|_| Error::new(Reason::Unavailable, "the server does not answer"))?;
        let mut responses = opened?.into_inner();
        let mut answers = Answers::new();
        let (mut last_id, mut beat) = (0, tokio::time::interval(CONSUMER_BEAT));
        loop {
            let next = tokio::select! {
                response = responses.message() => {
                    let response = response?;
                    let ended = || Error::new(Reason::Unavailable, "the server ended the consumer group");
                    *tries = self.tries();
                    self.hear(response.ok_or_else(ended)?, &line, &mut answers).await;
                    continue;
                }
                Some(said) = saying.recv() => said.request(&mut last_id, &mut answers),
                _ = beat.tick() => Request::StillHere(v1::StillHere {}),
                () = stopped(&mut self.stop) => break,
            };
            if requests.send(request(next)).await.is_err() {
                return Err(Error::new(Reason::Unavailable, "the connection of the consumer broke"));
            }
        }
        // What the consumer said before it was closed still counts.
        while let Ok(said) = saying.try_recv() {
            let said = request(said.request(&mut last_id, &mut answers));
            if !matches!(timeout(WATCH_SILENCE, requests.send(said)).await, Ok(Ok(()))) {
                break;
            }
        }
        // The end of the requests says goodbye. Answers that are on their way still count.
        drop(requests);
        while let Ok(Ok(Some(response))) = timeout(WATCH_SILENCE, responses.message()).await {
            self.hear(response, &line, &mut answers).await;
        }
        Ok(())
    }

    async fn hear(&self, response: v1::ConsumeResponse, line: &Arc<Line>, answers: &mut Answers) {
        let v1::ConsumeResponse { messages, turn, tries, taken, gaps, acks, next } = response;
        if !next.is_empty() && !*self.stop.borrow() {
            // The coordinator lives as long as its parts.
            let _ = self.found.send(next).await;
        }
        for v1::TakenLane { lane, turn } in taken {
            line.end(u16::try_from(lane).unwrap_or(u16::MAX), turn);
        }
        for v1::AckAnswer { id, error } in acks {
            if let Some(answer) = answers.remove(&id) {
                let error = error.map(|error| Error::from_api(ApiError::from(error)));
                // The caller may have gone.
                let _ = answer.send(error.map_or(Ok(()), Err));
            }
        }
        for v1::LogGap { lane, from, to } in gaps {
            let (lane, from, to) = (u16::try_from(lane).unwrap_or(u16::MAX), offset(from), offset(to));
            let _ = self.out.send(Ok(Consumed::Gap { lane, from, to }));
        }
        for (at, message) in messages.into_iter().enumerate() {
            let tries = if at == 0 { tries } else { 0 };
            let (message, line) = (LogMessage::from_wire(message), Arc::clone(line));
            let _ = self.out.send(Ok(Consumed::Message(Delivery { message, tries, turn, line })));
        }
    }
}

/// The same as [`Consumer::next`], for code that takes streams.
impl futures::Stream for Consumer {
    type Item = Result<Consumed, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            match ready!(self.heard.poll_recv(context)) {
                // What was given to others meanwhile is not worth the work.
                Some(Ok(Consumed::Message(delivery))) if delivery.is_taken() => {}
                heard => return Poll::Ready(heard),
            }
        }
    }
}

/// Waits until the consumer is closed.
async fn stopped(stop: &mut watch::Receiver<bool>) {
    // A consumer that is dropped stops, too.
    let _ = stop.wait_for(|stop| *stop).await;
}

fn request(request: Request) -> v1::ConsumeRequest {
    v1::ConsumeRequest { request: Some(request) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::StreamExt as _;

    #[tokio::test]
    async fn a_message_that_others_have_got_is_left_out() {
        let (said, _saying) = mpsc::channel(1);
        let line = Arc::new(Line { said, over: Mutex::default() });
        let (out, heard) = mpsc::unbounded_channel();
        for lane in [1, 2] {
            let message = v1::LogMessage { lane, ..v1::LogMessage::default() };
            let message = LogMessage::from_wire(message);
            let delivery = Delivery { message, tries: 0, turn: 7, line: Arc::clone(&line) };
            out.send(Ok(Consumed::Message(delivery))).unwrap();
        }
        drop(out);
        line.end(1, 7);
        let consumer = Consumer { heard, stop: watch::Sender::new(false), parts: JoinSet::new() };
        let lanes = consumer.map(|heard| match heard {
            Ok(Consumed::Message(delivery)) => delivery.message.lane,
            other => panic!("{other:?}"),
        });
        assert_eq!(lanes.collect::<Vec<u16>>().await, [2]);
    }
}
