//! Consumers of a log: one stream of messages over all tablets of a topic, each message with its
//! acknowledgement.
//!
//! A consumer joins its group at every tablet of the topic. When a stream breaks, it joins again, and what it
//! had not acknowledged is redelivered, to it or to others. An acknowledgement of a message that came before
//! answers `LANE_TAKEN`.
//!
//! `line.rs` holds what the deliveries of one stream share.

mod line;

use crate::client::Client;
use crate::connections::{Deadline, Lane, open_stream};
use crate::error::Error;
use crate::limits::{CONSUMER_BEAT, CONSUMER_REQUESTS_AHEAD, WATCH_SILENCE};
use crate::ranges::{LogMessage, offset, topic_start};
use crate::retries::{ServedBy, Tries};
use bytes::Bytes;
use ebla_kernel::limits::LOG_TRIES_MAX;
use ebla_kernel::shape::log::{Offset, check_group, check_topic};
use ebla_proto::clock::whole_ms;
use ebla_proto::convert::offset_to_wire;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::previous_release::{CONSUME_BATCHES, ConsumeBatchesRequest, ConsumeBatchesResponse};
use ebla_proto::v1;
use ebla_proto::v1::consume_request::Request;
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use line::{Answers, Line, Receipt, Said};
use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

/// What the leader of one tablet sends to a consumer.
type Responses = BoxStream<'static, Result<v1::ConsumeResponse, Status>>;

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
    tries_max: u32,
    receipt: Receipt,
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
        let Receipt { lane, turn, offset } = self.receipt;
        let (lane, offset) = (u32::from(lane), Some(offset_to_wire(offset)));
        let (results, routing_key) = (results.ops, self.message.routing_key.clone());
        let request = v1::AckMessages { id: 0, lane, turn, offset, results, routing_key };
        if self.line.said.send(Said::Ack { request, answer }).await.is_err() {
            return Err(taken());
        }
        self.line.acknowledge(self.receipt);
        answered.await.unwrap_or_else(|_| {
            let hint = "the connection broke before the answer to the acknowledgement: if it had no effect, \
                        the message is redelivered";
            Err(Error::new(Reason::Unavailable, hint).indefinite())
        })
    }

    /// Gives the message back, with all later ones of its lane. That counts as a try of this message only: after
    /// five, or the number that its group has, it becomes a dead letter. Earlier messages of the lane can be
    /// acknowledged for another second. Otherwise they are redelivered.
    pub async fn reject(self) {
        self.line.end(self.receipt);
        // Without a connection it is redelivered anyway.
        let _ = self.line.said.send(Said::Reject(self.receipt)).await;
    }

    /// Whether the message becomes a dead letter if it is rejected.
    #[must_use]
    pub fn is_last_try(&self) -> bool {
        self.tries.saturating_add(1) >= self.tries_max
    }

    /// Whether others may have the message already.
    #[must_use]
    pub fn is_taken(&self) -> bool {
        self.line.is_over(self.receipt)
    }
}

/// One consumer of a group: a stream of `Result<Consumed, Error>`.
///
/// A consumer that is dropped without [`Self::close`], as by a panic, has died. That counts as a try of the first
/// message that the caller has taken and not answered.
#[derive(Debug)]
pub struct Consumer {
    heard: mpsc::UnboundedReceiver<Result<Consumed, Error>>,
    stop: watch::Sender<bool>,
    parts: JoinSet<()>,
    /// The streams of which the caller has taken messages.
    lines: Vec<Arc<Line>>,
    /// How many messages it has taken.
    taken: u64,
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
        Ok(Consumer { heard, stop, parts, lines: Vec::new(), taken: 0 })
    }
}

impl Consumer {
    /// The next message; none after an error, and after [`Self::close`].
    pub async fn next(&mut self) -> Option<Result<Consumed, Error>> {
        futures::StreamExt::next(self).await
    }

    /// Leaves the group. Others get the messages that are not acknowledged, at once and as if they were new.
    pub async fn close(mut self) {
        self.lines.clear();
        self.stop.send_replace(true);
        while self.parts.join_next().await.is_some() {}
    }

    fn hand_out(&mut self, delivery: &Delivery) {
        self.taken += 1;
        delivery.line.hand_out(delivery.receipt, self.taken);
        if !self.lines.iter().any(|line| Arc::ptr_eq(line, &delivery.line)) {
            self.lines.retain(|line| !line.said.is_closed());
            self.lines.push(Arc::clone(&delivery.line));
        }
    }
}

impl Drop for Consumer {
    fn drop(&mut self) {
        // The messages of other tablets only waited.
        let open = self.lines.iter().filter_map(|line| Some((line.first_open()?, line)));
        if let Some((_, line)) = open.min_by_key(|(number, _)| *number) {
            line.has_failed.store(true, Ordering::Relaxed);
        }
        self.stop.send_replace(true);
        // The parts still send what was acknowledged, and then end.
        self.parts.detach_all();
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
                has_time = tries.again(&self.client, &self.join.table, &error) => has_time,
                () = stopped(&mut self.stop) => return,
            };
            if !has_time {
                // A consumer wants to continue when the cluster is back, however long that takes.
                tries = self.tries();
            }
        }
    }

    fn tries(&self) -> Tries {
        Tries::new(Deadline::after(self.client.timeout), ServedBy::Leader)
    }

    /// Consumes until the consumer stops or the stream breaks.
    async fn stream(&mut self, tries: &mut Tries) -> Result<(), Error> {
        let (requests, mut responses) = self.open(tries).await?;
        let (said, mut saying) = mpsc::channel(CONSUMER_REQUESTS_AHEAD);
        let line = Arc::new(Line::new(said));
        let mut answers = Answers::new();
        let (mut last_id, mut beat) = (0, tokio::time::interval(CONSUMER_BEAT));
        loop {
            let next = tokio::select! {
                response = responses.try_next() => {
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
            if requests.send(next).await.is_err() {
                return Err(Error::new(Reason::Unavailable, "the connection of the consumer broke"));
            }
        }
        // What the consumer said before it was closed still counts.
        let mut last = Vec::new();
        while let Ok(said) = saying.try_recv() {
            last.push(said.request(&mut last_id, &mut answers));
        }
        if line.has_failed.load(Ordering::Relaxed) {
            last.push(Request::Failed(v1::ConsumerFailed {}));
        }
        for said in last {
            if !matches!(timeout(WATCH_SILENCE, requests.send(said)).await, Ok(Ok(()))) {
                break;
            }
        }
        // The end of the requests says goodbye. Answers that are on their way still count.
        drop(requests);
        while let Ok(Ok(Some(response))) = timeout(WATCH_SILENCE, responses.try_next()).await {
            self.hear(response, &line, &mut answers).await;
        }
        Ok(())
    }

    /// Joins the group at the leader of the tablet.
    async fn open(&self, tries: &mut Tries) -> Result<(mpsc::Sender<Request>, Responses), Error> {
        let address = self.client.target(&self.join.table, &self.join.from, tries).await?.address;
        let line = self.client.channels().get(&address, Lane::Watches)?;
        let (requests, outgoing) = mpsc::channel(CONSUMER_REQUESTS_AHEAD);
        // The channel is empty, and its other end is here.
        let _ = requests.try_send(Request::Join(self.join.clone()));
        let outgoing =
            ReceiverStream::new(outgoing).map(|request| v1::ConsumeRequest { request: Some(request) });
        let opening = async {
            if self.client.router().may_meet_previous_release() {
                let responses =
                    open_stream(line, CONSUME_BATCHES, outgoing.map(ConsumeBatchesRequest::of)).await?;
                return Ok(responses.map_ok(|response: ConsumeBatchesResponse| response.consume).boxed());
            }
            Ok::<Responses, Status>(open_stream(line, "/ebla.v1.LogService/Consume", outgoing).await?.boxed())
        };
        let silent = |_| Error::new(Reason::Unavailable, "the server does not answer");
        Ok((requests, timeout(WATCH_SILENCE, opening).await.map_err(silent)??))
    }

    async fn hear(&self, response: v1::ConsumeResponse, line: &Arc<Line>, answers: &mut Answers) {
        let v1::ConsumeResponse { messages, turn, tries, taken, gaps, acks, next, tries_max } = response;
        let tries_max = if tries_max == 0 { LOG_TRIES_MAX.into() } else { tries_max };
        if !next.is_empty() && !*self.stop.borrow() {
            // The coordinator lives as long as its parts.
            let _ = self.found.send(next).await;
        }
        for v1::TakenLane { lane, turn } in taken {
            line.end(Receipt { lane: u16::try_from(lane).unwrap_or(u16::MAX), turn, offset: Offset::FIRST });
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
            let receipt = Receipt { lane: message.lane, turn, offset: message.offset };
            let _ =
                self.out.send(Ok(Consumed::Message(Delivery { message, tries, tries_max, receipt, line })));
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
                heard => {
                    if let Some(Ok(Consumed::Message(delivery))) = &heard {
                        self.hand_out(delivery);
                    }
                    return Poll::Ready(heard);
                }
            }
        }
    }
}

/// Waits until the consumer is closed.
async fn stopped(stop: &mut watch::Receiver<bool>) {
    // A consumer that is dropped stops, too.
    let _ = stop.wait_for(|stop| *stop).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_message_that_others_have_got_is_left_out() {
        let (said, _saying) = mpsc::channel(1);
        let line = Arc::new(Line::new(said));
        let (out, heard) = mpsc::unbounded_channel();
        for lane in [1, 2] {
            let message = v1::LogMessage { lane, ..v1::LogMessage::default() };
            let message = LogMessage::from_wire(message);
            let receipt = Receipt { lane: message.lane, turn: 7, offset: message.offset };
            let delivery = Delivery { message, tries: 0, tries_max: 5, receipt, line: Arc::clone(&line) };
            out.send(Ok(Consumed::Message(delivery))).unwrap();
        }
        drop(out);
        line.end(Receipt { lane: 1, turn: 7, offset: Offset::FIRST });
        let (stop, parts) = (watch::Sender::new(false), JoinSet::new());
        let consumer = Consumer { heard, stop, parts, lines: Vec::new(), taken: 0 };
        let lanes = consumer.map(|heard| match heard {
            Ok(Consumed::Message(delivery)) => delivery.message.lane,
            other => panic!("{other:?}"),
        });
        assert_eq!(lanes.collect::<Vec<u16>>().await, [2]);
    }
}
