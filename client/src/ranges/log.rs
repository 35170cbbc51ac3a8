//! Topics of log tables: appends, reads over several tablets, results, and how far consumer groups are.

use super::pin::ReadPin;
use super::split::Part as WritePart;
use crate::calls::{Batch, Cell, Committed, Outcome, WriteOptions};
use crate::client::Client;
use crate::connections::{Deadline, Lane};
use crate::error::Error;
use crate::limits::{LOG_MESSAGES_AHEAD, MESSAGE_BYTES_MAX};
use crate::retries::{ServedBy, Tries};
use crate::routes::Lookup;
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::limits::LOG_TRIES_MAX;
use ebla_kernel::range::KeyRange;
use ebla_kernel::shape::Shape;
use ebla_kernel::shape::log::{self, BadName, LogKey, Message, Offset};
use ebla_proto::access::Line;
use ebla_proto::convert::{non_empty, offset_to_wire};
use ebla_proto::error::Reason;
use ebla_proto::v1;
use ebla_proto::v1::log_service_client::LogServiceClient;
use ebla_proto::v1::set_group_request::Position;
use futures::StreamExt as _;
use futures::future::try_join_all;
use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tonic::{Response, Streaming};

/// A message of a topic, as it was read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogMessage {
    /// The lane in which it lies.
    pub lane: u16,
    /// Its place there.
    pub offset: Offset,
    /// Messages with the same one share a lane; empty for none.
    pub routing_key: Bytes,
    /// The message itself.
    pub value: Bytes,
}

/// Which messages of a topic to read.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ReadLog {
    /// Only messages behind this one.
    pub after: Option<Offset>,
    /// Only messages before this one.
    pub before: Option<Offset>,
    /// Newest first.
    pub reverse: bool,
    /// Most messages; none: all. Others with the offset of the last one are given, too, so that a later read
    /// can continue behind it.
    pub limit: Option<u64>,
    /// As of this timestamp, within the retention of the table; now when none. A watch since that timestamp continues
    /// the read without a gap.
    pub at: Option<Hlc>,
}

/// How far a consumer group is in a topic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogGroup {
    /// The topic.
    pub topic: Bytes,
    /// The group.
    pub group: Bytes,
    /// Consumers. Each joins at every tablet of the topic, and is counted once.
    pub consumers: u64,
    /// Messages that are not acknowledged; in each tablet up to 100,000 are counted.
    pub behind: u64,
    /// When the oldest of them was appended.
    pub oldest: Option<Hlc>,
    /// Messages that the group gave up.
    pub dead_letters: u64,
    /// Lanes and offsets of some of them: of the first hundred in each tablet.
    pub first_dead: Vec<(u16, Offset)>,
    /// After so many tries a message becomes a dead letter.
    pub tries_max: u8,
}

/// Where a consumer group continues.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum GroupPosition {
    /// With the oldest message.
    Start,
    /// With the messages that are appended from now on.
    End,
    /// With the message at this offset, or the next one.
    At(Offset),
    /// With the messages behind this offset.
    After(Offset),
    /// With the messages that were appended after this time.
    Since(Hlc),
}

impl From<BadName> for Error {
    fn from(error: BadName) -> Self {
        Self::new(Reason::BadRequest, error.to_string())
    }
}

/// An offset from the wire.
pub(crate) fn offset(wire: Option<v1::LogOffset>) -> Offset {
    let v1::LogOffset { ts, place } = wire.unwrap_or_default();
    Offset { ts: Hlc(ts), place: u16::try_from(place).unwrap_or(u16::MAX) }
}

impl LogMessage {
    /// The message that a row of a log has, with its topic. None for rows that consumers write.
    #[must_use]
    pub fn of_row(key: &Bytes, value: &Bytes) -> Option<(Bytes, Self)> {
        let key = LogKey::of(key)?;
        let (offset, Message { routing_key, value }) = (key.offset()?, Message::decode(value)?);
        Some((key.topic, Self { lane: key.lane, offset, routing_key, value }))
    }

    pub(crate) fn from_wire(wire: v1::LogMessage) -> Self {
        let v1::LogMessage { lane, offset: at, routing_key, value } = wire;
        Self { lane: u16::try_from(lane).unwrap_or(u16::MAX), offset: offset(at), routing_key, value }
    }
}

impl Committed {
    /// The offset of the message that an operation of the batch appended, counted from 0.
    #[must_use]
    pub fn offset(&self, operation: u16) -> Offset {
        Offset { ts: self.ts, place: self.place.saturating_add(operation) }
    }
}

impl Client {
    /// Appends a message to a topic. Its offset is [`Committed::offset`] of the outcome.
    ///
    /// ```no_run
    /// # async fn f(client: ebla_client::Client) -> Result<(), ebla_client::Error> {
    /// let stands = client.append("shop", "paid", "customer-7", "order 12").await?.committed()?;
    /// println!("appended at {}", stands.offset(0));
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`Self::write`]; `WRONG_SHAPE` for a table that is no log.
    pub async fn append(
        &self,
        table: &str,
        topic: impl AsRef<[u8]>,
        routing_key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<Outcome, Error> {
        let message = Message { routing_key: routing_key.into(), value: value.into() };
        let action = message.append(topic.as_ref(), self.log_shape(table).await?)?;
        self.write(table, Batch::new().op(None, action), WriteOptions::default()).await
    }

    /// Appends many messages, in one batch for each tablet. Each part that it reports on is atomic and
    /// keeps the order of its messages; the whole is not.
    ///
    /// # Errors
    /// As [`Self::write_split`].
    pub async fn append_all(
        &self,
        table: &str,
        topic: impl AsRef<[u8]>,
        messages: impl IntoIterator<Item = (Bytes, Bytes)>,
        options: WriteOptions,
    ) -> Result<Vec<WritePart>, Error> {
        let shape = self.log_shape(table).await?;
        let mut batch = Batch::new();
        for (routing_key, value) in messages {
            batch = batch.op(None, Message { routing_key, value }.append(topic.as_ref(), shape)?);
        }
        self.write_split(table, batch, options).await
    }

    /// A row that consumers wrote with an acknowledgement of messages with this routing key.
    ///
    /// # Errors
    /// As [`Self::get`].
    pub async fn log_result(
        &self,
        table: &str,
        topic: impl AsRef<[u8]>,
        routing_key: impl AsRef<[u8]>,
        key: impl AsRef<[u8]>,
    ) -> Result<Option<Cell>, Error> {
        log::check_topic(topic.as_ref())?;
        let lanes = match self.log_shape(table).await? {
            Shape::Log { lanes, .. } => lanes,
            Shape::Rows | Shape::Series { .. } | Shape::Crdt { .. } | Shape::Dialect => 1,
        };
        let lane = log::lane_of(routing_key.as_ref(), lanes);
        let (routing_key, name) = (routing_key.as_ref(), key.as_ref());
        let (routing_key, name) = (Bytes::copy_from_slice(routing_key), Bytes::copy_from_slice(name));
        self.get(table, log::result_key(topic.as_ref(), lane, routing_key, name)?).await
    }

    /// Reads the messages of a topic in the order of their offsets.
    pub fn read_log(&self, table: &str, topic: impl Into<Bytes>, read: ReadLog) -> LogStream {
        let at = read.at.unwrap_or(Hlc::MIN);
        let (out, messages) = mpsc::channel(LOG_MESSAGES_AHEAD);
        let merge =
            Merge { client: self.clone(), table: table.to_owned(), topic: topic.into(), read, at: at.0 };
        let mut tasks = JoinSet::new();
        tasks.spawn(merge.run(out));
        LogStream { messages, _tasks: tasks }
    }

    /// The names of the first `limit` topics that have a message.
    ///
    /// # Errors
    /// As [`Self::get`]; `WRONG_SHAPE` for a table that is no log.
    pub async fn log_topics(&self, table: &str, limit: usize) -> Result<Vec<Bytes>, Error> {
        let (mut from, mut topics) = (Bytes::new(), Vec::<Bytes>::new());
        loop {
            let request = v1::ListTopicsRequest { table: table.to_owned(), from };
            let call = |line| async { logs(line).list_topics(request.clone()).await };
            let listed = self.at_leader(table, &request.from, Lane::Calls, call).await?;
            for topic in listed.topics {
                // It may continue in the next tablet.
                if topics.last() != Some(&topic) {
                    topics.push(topic);
                }
            }
            from = listed.next;
            if from.is_empty() || topics.len() >= limit {
                topics.truncate(limit);
                return Ok(topics);
            }
        }
    }

    /// How far the consumer groups of a topic are, or those of all topics.
    ///
    /// # Errors
    /// As [`Self::get`]; `WRONG_SHAPE` for a table that is no log.
    pub async fn log_groups(&self, table: &str, topic: Option<Bytes>) -> Result<Vec<LogGroup>, Error> {
        let (mut from, mut groups) = (topic.as_deref().map_or_else(Bytes::new, topic_start), Vec::new());
        loop {
            let request = v1::ListGroupsRequest { table: table.to_owned(), topic: topic.clone(), from };
            let call = |line| async { logs(line).list_groups(request.clone()).await };
            let listed = self.at_leader(table, &request.from, Lane::Calls, call).await?;
            listed.groups.into_iter().for_each(|group| add_group(&mut groups, group));
            from = listed.next;
            if from.is_empty() {
                return Ok(groups);
            }
        }
    }

    /// The message at an offset of a lane; none if it has expired.
    ///
    /// # Errors
    /// As [`Self::get`]; `WRONG_SHAPE` for a table that is no log.
    pub async fn log_message(
        &self,
        table: &str,
        topic: impl Into<Bytes>,
        (lane, offset): (u16, Offset),
    ) -> Result<Option<LogMessage>, Error> {
        let read = ReadLog { after: Some(offset.prev()), limit: None, ..ReadLog::default() };
        let mut messages = self.read_log(table, topic, read);
        while let Some(message) = messages.next().await.transpose()? {
            if message.offset > offset {
                break;
            } else if message.lane == lane {
                return Ok(Some(message));
            }
        }
        Ok(None)
    }

    /// Gives the messages to `take` that a consumer group gave up: some at a time, lane by lane. Those that have
    /// expired are left out.
    ///
    /// # Errors
    /// As [`Self::log_groups`], and those of `take`.
    pub async fn visit_dead_letters<E: From<Error>>(
        &self,
        table: &str,
        (topic, group): (&Bytes, &Bytes),
        mut take: impl FnMut(LogMessage) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut from = topic_start(topic);
        while !from.is_empty() {
            let (topic, group) = (topic.clone(), group.clone());
            let request = v1::ListDeadLettersRequest { table: table.to_owned(), topic, group, from };
            let call = |line| async { logs(line).list_dead_letters(request.clone()).await };
            let listed = self.at_leader(table, &request.from, Lane::Calls, call).await?;
            listed.messages.into_iter().try_for_each(|message| take(LogMessage::from_wire(message)))?;
            from = listed.next;
        }
        Ok(())
    }

    /// Deletes a consumer group with its dead letters. The rows that it wrote stay. False if there is no such
    /// group.
    ///
    /// # Errors
    /// As [`Self::get`]; `BAD_REQUEST` while the group has consumers.
    pub async fn delete_log_group(
        &self,
        table: &str,
        topic: impl Into<Bytes>,
        group: impl Into<Bytes>,
    ) -> Result<bool, Error> {
        let (topic, group) = (topic.into(), group.into());
        let (mut from, mut found, tries) = (topic_start(&topic), false, AtomicUsize::new(0));
        while !from.is_empty() {
            let (topic, group) = (topic.clone(), group.clone());
            let request = v1::DeleteGroupRequest { table: table.to_owned(), topic, group, from };
            let call = |line| async {
                tries.fetch_add(1, Ordering::Relaxed);
                logs(line).delete_group(request.clone()).await
            };
            let deleted = self.at_leader(table, &request.from, Lane::Calls, call).await?;
            // An earlier try may have deleted it, and its answer was lost.
            found |= deleted.found || tries.swap(0, Ordering::Relaxed) > 1;
            from = deleted.next;
        }
        Ok(found)
    }

    /// Moves a consumer group, and creates it if there is none. False if it was created.
    ///
    /// Its consumers may be connected: they continue at the new position, and their acknowledgements of earlier
    /// deliveries are refused. A position in the future means the end.
    ///
    /// ```no_run
    /// # async fn f(client: ebla_client::Client) -> Result<(), ebla_client::Error> {
    /// client.move_log_group("shop", "paid", "billing", ebla_client::GroupPosition::End).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`Self::get`]. Tablets change one after the other, so repeat the call after an error.
    pub async fn move_log_group(
        &self,
        table: &str,
        topic: impl Into<Bytes>,
        group: impl Into<Bytes>,
        to: GroupPosition,
    ) -> Result<bool, Error> {
        let position = Some(match to {
            GroupPosition::Start => Position::Start(true),
            GroupPosition::End => Position::End(true),
            GroupPosition::At(offset) => Position::After(offset_to_wire(offset.prev())),
            GroupPosition::After(offset) => Position::After(offset_to_wire(offset)),
            GroupPosition::Since(ts) => Position::After(offset_to_wire(Offset::end_of(ts))),
        });
        let (table, topic, group) = (table.to_owned(), topic.into(), group.into());
        self.set_group(v1::SetGroupRequest { table, topic, group, position, ..Default::default() }).await
    }

    /// Sets after how many tries a message of a consumer group becomes a dead letter, and creates the group if
    /// there is none. False if it was created.
    ///
    /// # Errors
    /// As [`Self::move_log_group`]; `BAD_REQUEST` for 0.
    pub async fn set_log_group_tries(
        &self,
        table: &str,
        topic: impl Into<Bytes>,
        group: impl Into<Bytes>,
        tries_max: u8,
    ) -> Result<bool, Error> {
        if tries_max == 0 {
            return Err(Error::new(Reason::BadRequest, "a message needs at least one try: give 1 to 255"));
        }
        let (table, topic, group, tries_max) =
            (table.to_owned(), topic.into(), group.into(), tries_max.into());
        self.set_group(v1::SetGroupRequest { table, topic, group, tries_max, ..Default::default() }).await
    }

    /// Sends the request to each tablet of its topic. Whether the group existed.
    async fn set_group(&self, mut request: v1::SetGroupRequest) -> Result<bool, Error> {
        let (start, mut found) = (topic_start(&request.topic), false);
        request.from = start.clone();
        while !request.from.is_empty() {
            let call = |line| async { logs(line).set_group(request.clone()).await };
            let set = match self.at_leader(&request.table, &request.from, Lane::Calls, call).await {
                Ok(set) => set,
                Err(error) if request.from == start => return Err(error),
                Err(error) => {
                    return Err(error.context("only some lanes are changed; try again").indefinite());
                }
            };
            (request.from, found) = (set.next, found || set.found);
        }
        Ok(found)
    }

    /// The shape of a log, which says how many lanes a topic has.
    async fn log_shape(&self, table: &str) -> Result<Shape, Error> {
        match self.shape(table).await? {
            log @ Shape::Log { .. } => Ok(log),
            shape @ (Shape::Rows | Shape::Series { .. } | Shape::Crdt { .. } | Shape::Dialect) => {
                let hint =
                    format!("table {table:?} has the shape {} and no topics: name a log", shape.name());
                Err(Error::new(Reason::WrongShape, hint))
            }
        }
    }

    /// The time of the server that leads the tablet of `key`. It tells the time with any read, also with that
    /// of the messages behind the last possible one.
    pub(crate) async fn log_time(&self, table: &str, key: &Bytes) -> Result<Hlc, Error> {
        let (table, from) = (table.to_owned(), key.clone());
        let after = Some(offset_to_wire(Offset::end_of(Hlc::MAX)));
        self.time_of(v1::ReadRequest { table, from, after, ..Default::default() }).await
    }

    /// A timestamp at which a tablet shows everything that was acknowledged before.
    async fn time_of(&self, read: v1::ReadRequest) -> Result<Hlc, Error> {
        let request = v1::ReadRequest { limit: 1, ..read };
        let call = |line| async {
            let mut messages = logs(line).read(request.clone()).await?.into_inner();
            Ok(Response::new(Hlc(messages.message().await?.unwrap_or_default().at_ts)))
        };
        self.at_leader(&request.table, &request.from, Lane::Scans, call).await
    }
}

/// The first key of a topic.
pub(crate) fn topic_start(topic: &[u8]) -> Bytes {
    log::topic_range(topic).start().clone()
}

/// A group has a part in every tablet of its topic.
fn add_group(groups: &mut Vec<LogGroup>, part: v1::LogGroup) {
    let v1::LogGroup { topic, group, consumers, behind, oldest_ts, dead_letters, first_dead, tries_max } =
        part;
    let oldest = (oldest_ts > 0).then_some(Hlc(oldest_ts));
    let place = |dead: v1::DeadLetter| (u16::try_from(dead.lane).unwrap_or(u16::MAX), offset(dead.offset));
    let first_dead: Vec<_> = first_dead.into_iter().map(place).collect();
    match groups.iter_mut().find(|known| known.topic == topic && known.group == group) {
        Some(known) => {
            // Each consumer is at every tablet, or soon will be.
            known.consumers = known.consumers.max(u64::from(consumers));
            known.behind += behind;
            known.dead_letters += dead_letters;
            known.first_dead.extend(first_dead);
            known.oldest = known.oldest.into_iter().chain(oldest).min();
        }
        None => {
            let consumers = u64::from(consumers);
            let tries_max = u8::try_from(tries_max).ok().filter(|tries| *tries > 0).unwrap_or(LOG_TRIES_MAX);
            groups.push(LogGroup {
                topic,
                group,
                consumers,
                behind,
                oldest,
                dead_letters,
                first_dead,
                tries_max,
            });
        }
    }
}

/// The messages of a read. A stream of `Result<LogMessage, Error>`; after an error it ends.
#[derive(Debug)]
pub struct LogStream {
    messages: mpsc::Receiver<Result<LogMessage, Error>>,
    _tasks: JoinSet<()>,
}

impl futures::Stream for LogStream {
    type Item = Result<LogMessage, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.messages.poll_recv(context)
    }
}

/// The tablets of a topic on their way into one order.
struct Merge {
    client: Client,
    table: String,
    topic: Bytes,
    read: ReadLog,
    /// Timestamp of the read; 0 until it is known.
    at: u64,
}

/// What is left of one tablet.
struct Reader {
    range: KeyRange,
    ready: VecDeque<LogMessage>,
    /// The last message that came.
    last: Option<Offset>,
    messages: Option<Streaming<v1::ReadResponse>>,
    is_done: bool,
}

impl Reader {
    fn new(range: KeyRange, last: Option<Offset>) -> Self {
        Self { range, ready: VecDeque::new(), last, messages: None, is_done: false }
    }
}

impl Merge {
    async fn run(mut self, out: mpsc::Sender<Result<LogMessage, Error>>) {
        if let Err(error) = self.merge(&out).await {
            let _ = out.send(Err(error)).await;
        }
    }

    async fn merge(&mut self, out: &mpsc::Sender<Result<LogMessage, Error>>) -> Result<(), Error> {
        log::check_topic(&self.topic)?;
        let mut readers: Vec<Reader> =
            self.tablets().await?.into_iter().map(|range| Reader::new(range, None)).collect();
        if readers.len() > 1 && self.at == 0 {
            let mut times = Vec::new();
            for reader in &readers {
                times.push(self.client.time_of(self.request(&reader.range, None)));
            }
            self.at = try_join_all(times).await?.into_iter().max().unwrap_or_default().0;
        }
        let (mut left, mut last) = (self.read.limit, None);
        let mut pin = None;
        loop {
            let mut at = 0;
            while at < readers.len() {
                if let Some(rest) = self.fill(&mut readers[at]).await? {
                    readers.push(rest);
                }
                at += 1;
            }
            let heads = readers
                .iter()
                .enumerate()
                .filter_map(|(at, reader)| Some((reader.ready.front()?.offset, at)));
            let next = if self.read.reverse { heads.max() } else { heads.min() };
            let next = next.filter(|(offset, _)| !log::ends_before(*offset, left, last));
            let Some(message) = next.and_then(|(_, at)| readers[at].ready.pop_front()) else { return Ok(()) };
            (left, last) = (left.map(|left| left.saturating_sub(1)), Some(message.offset));
            pin.get_or_insert_with(|| ReadPin::new(&self.client, &self.table, Hlc(self.at))).progress.note();
            if out.send(Ok(message)).await.is_err() {
                return Ok(());
            }
        }
    }

    /// What each tablet has of the topic, as far as is known.
    async fn tablets(&self) -> Result<Vec<KeyRange>, Error> {
        let (mut rest, mut tablets) = (Some(log::topic_range(&self.topic)), Vec::new());
        let deadline = Deadline::after(self.client.timeout);
        while let Some(range) = rest {
            let route =
                self.client.router().find_route(&self.table, Lookup::At(range.start()), deadline).await?;
            let tablet = KeyRange::new(route.start, non_empty(route.end)).unwrap_or_default();
            let clip = range.intersect(&tablet).unwrap_or_else(|| range.clone());
            rest = clip.end().and_then(|end| KeyRange::new(end.clone(), range.end().cloned()).ok());
            tablets.push(clip);
        }
        Ok(tablets)
    }

    fn request(&self, range: &KeyRange, last: Option<Offset>) -> v1::ReadRequest {
        let ReadLog { after, before, reverse, limit, at: _ } = self.read;
        let (after, before) = match reverse {
            false => (last.or(after), before),
            true => (after, last.or(before)),
        };
        v1::ReadRequest {
            table: self.table.clone(),
            topic: self.topic.clone(),
            from: range.start().clone(),
            to: range.end().cloned().unwrap_or_default(),
            after: after.map(offset_to_wire),
            before: before.map(offset_to_wire),
            reverse,
            limit: limit.unwrap_or(0),
            at_ts: self.at,
        }
    }

    /// Gets the next messages of a tablet if none is there. Gives what another tablet has of it since a
    /// split.
    async fn fill(&mut self, reader: &mut Reader) -> Result<Option<Reader>, Error> {
        let mut tries = Tries::new(Deadline::after(self.client.timeout), ServedBy::Leader);
        while reader.ready.is_empty() && !reader.is_done {
            let response = match self.next(reader, &mut tries).await {
                Ok(response) => response,
                Err(error) if error.is_worth_a_retry() => {
                    reader.messages = None;
                    if tries.again(&self.client, &self.table, &error).await {
                        continue;
                    }
                    return Err(Error::timed_out("the read", self.client.timeout, Some(&error)));
                }
                Err(error) => return Err(error),
            };
            self.at = response.at_ts;
            reader.is_done = response.messages.is_empty();
            let before = reader.last;
            reader.ready.extend(response.messages.into_iter().map(LogMessage::from_wire));
            reader.last = reader.ready.back().map(|message| message.offset).or(before);
            let next = non_empty(response.next);
            let rest = next.and_then(|next| KeyRange::new(next, reader.range.end().cloned()).ok());
            if let Some(rest) = rest {
                reader.range = KeyRange::new(reader.range.start().clone(), Some(rest.start().clone()))
                    .unwrap_or_else(|_| reader.range.clone());
                return Ok(Some(Reader::new(rest, before)));
            }
        }
        Ok(None)
    }

    async fn next(&self, reader: &mut Reader, tries: &mut Tries) -> Result<v1::ReadResponse, Error> {
        let messages = match &mut reader.messages {
            Some(messages) => messages,
            None => {
                let sent = self.client.target(&self.table, reader.range.start(), tries).await?;
                let request = self.request(&reader.range, reader.last);
                let opened =
                    logs(self.client.channels().get(&sent.address, Lane::Scans)?).read(request).await?;
                reader.messages.insert(opened.into_inner())
            }
        };
        let next = messages.message().await?;
        next.ok_or_else(|| Error::new(Reason::Unavailable, "the server ended the read"))
    }
}

fn logs(line: Line) -> LogServiceClient<Line> {
    let client = LogServiceClient::new(line);
    client.max_decoding_message_size(MESSAGE_BYTES_MAX).max_encoding_message_size(MESSAGE_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parts_of_a_group_add_up() {
        let part = |consumers, behind, oldest_ts, dead_letters| v1::LogGroup {
            topic: Bytes::from_static(b"paid"),
            group: Bytes::from_static(b"billing"),
            consumers,
            behind,
            oldest_ts,
            dead_letters,
            first_dead: Vec::new(),
            tries_max: 0,
        };
        let mut groups = Vec::new();
        for part in [part(1, 0, 0, 1), part(2, 5, 9, 0), part(0, 1, 7, 0)] {
            add_group(&mut groups, part);
        }
        let [group] = &groups[..] else { panic!("{groups:?}") };
        assert_eq!(group.tries_max, LOG_TRIES_MAX, "0 stands for the default");
        assert_eq!((group.consumers, group.behind, group.dead_letters), (2, 6, 1));
        assert_eq!(group.oldest, Some(Hlc(7)));
    }
}
