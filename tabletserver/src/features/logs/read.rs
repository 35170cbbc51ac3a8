//! Reads of topics: the lanes of one tablet, merged by offset, as of one timestamp.
//!
//! A copy is read at its closed timestamp: up to there nothing appears later. So a reader that continues
//! behind the last message that it has seen misses none, and any copy may answer.
//!
//! Of each lane only some keys are held in memory. Values are read when it is their turn.

use super::limits;
use crate::host::backlog::{Burst, PageSender, PageStream};
use crate::limits::{SCAN_CLIENT_PATIENCE, SCAN_PAGE_ROWS, SCAN_PAGE_WORK};
use crate::request::read::{At, CacheUse, Files, Rows, ScanOptions, TabletRead, body_to_wire};
use crate::request::{LogTable, Node};
use crate::storage::store::pins::PinKind;
use crate::storage::store::scan::{Order, PageLimits};
use crate::tablet::heat::Counts;
use crate::tablet::tablets::TabletHandle;
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::op::Body;
use ebla_kernel::range::KeyRange;
use ebla_kernel::shape::Shape;
use ebla_kernel::shape::log::{self, LogKey, Message, Offset, Part};
use ebla_proto::convert;
use ebla_proto::error::ApiError;
use ebla_proto::message::Filling;
use ebla_proto::v1;
use prost::Message as _;
use std::collections::VecDeque;
use std::sync::Arc;

/// A message as clients get it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Found {
    pub offset: Offset,
    pub message: Message,
}

impl Found {
    pub fn into_wire(self, lane: u16) -> v1::LogMessage {
        let Message { routing_key, value } = self.message;
        let offset = Some(convert::offset_to_wire(self.offset));
        v1::LogMessage { lane: u32::from(lane), offset, routing_key, value }
    }
}

/// Some messages of one lane.
pub(super) struct LanePage {
    pub messages: Vec<Found>,
    /// The first offset that was not looked at; none if the range is finished.
    pub next: Option<Offset>,
}

/// The messages of a lane in `range`, up to the limits; of an encrypted table opened.
pub(super) fn lane_page(
    rows: Rows<'_>,
    range: KeyRange,
    order: Order,
    limits: &PageLimits,
) -> Result<LanePage, ApiError> {
    let page = rows.page(range, ScanOptions { order, ..ScanOptions::ROWS }, limits)?;
    let message = |row: crate::storage::store::scan::Row| {
        let Some(Body::Value(value)) = row.body else { return None };
        Some(Found { offset: LogKey::of(&row.key)?.offset()?, message: Message::decode(&value)? })
    };
    let messages = page.rows.into_iter().filter_map(message).collect();
    Ok(LanePage { messages, next: page.next.and_then(|key| LogKey::of(&key)?.offset()) })
}

/// Up to where messages of a lane were deleted because it was too large.
pub(super) fn deleted(rows: Rows<'_>, topic: &[u8], lane: u16) -> Result<Offset, ApiError> {
    Ok(deleted_in(&lane_row(rows, topic, lane)?))
}

/// The row of a lane whose messages may take only so many bytes (`lane_bytes.rs`); empty if there is none.
pub(super) fn lane_row(rows: Rows<'_>, topic: &[u8], lane: u16) -> Result<Bytes, ApiError> {
    let key = log::prefix(topic, lane, Part::Trimmed);
    let version = rows.with_cache(CacheUse::Bypass).version(&key)?;
    // It counts also when it has expired.
    Ok(rows.as_of(Hlc::MIN).live(&key, version)?.map(|row| body_to_wire(row.body)).unwrap_or_default())
}

/// Up to where messages were deleted, as the row of their lane says.
pub(super) fn deleted_in(row: &[u8]) -> Offset {
    row.get(..log::OFFSET_BYTES).and_then(Offset::from_bytes).unwrap_or_default()
}

/// Begins to read a topic; its messages come out of the stream.
///
/// # Errors
/// As the API says of `Read`, for everything that can be known before reading.
pub async fn read(
    node: &Arc<Node>,
    request: v1::ReadRequest,
) -> Result<PageStream<v1::ReadResponse>, ApiError> {
    node.meters.scan();
    let LogTable { table, lanes, .. } = node.log_table(&request.table)?;
    log::check_topic(&request.topic)?;
    let topic = log::topic_range(&request.topic);
    let from = if request.from.is_empty() { topic.start() } else { &request.from };
    let tablet = node.replica_of(&table, from)?;
    let read =
        node.begin_closed_read(&table, &tablet, At::from_wire(request.at_ts), PinKind::Revocable).await?;
    let after = request.after.map(convert::offset).transpose()?.unwrap_or(Offset::FIRST);
    let before = request.before.map(convert::offset).transpose()?;
    let upto = before.map_or(Offset::end_of(Hlc::MAX), Offset::prev).min(Offset::end_of(read.at()));
    let order = if request.reverse { Order::Reverse } else { Order::Forward };
    let asked = convert::range(from.clone(), request.to.clone())?;
    let ranges = (0..lanes).filter_map(|lane| {
        let range = log::messages(&request.topic, lane, after, upto)?.intersect(&tablet.range)?;
        let range = range.intersect(&asked)?;
        Some(Lane { lane, keys: VecDeque::new(), rest: Some(range), is_unread: true })
    });
    let mut merge = Merge {
        lanes: ranges.collect(),
        next: next_tablet(&tablet, &topic),
        topic: request.topic.clone(),
        is_limited: matches!(table.shape, Shape::Log { keep_bytes: Some(_), .. }),
        left: (request.limit > 0).then_some(request.limit),
        last: None,
        order,
    };
    let (pages, out) = PageSender::open(&node.extensions.get(), SCAN_CLIENT_PATIENCE);
    node.spawn(pages.run(move |burst| merge.send_page(&read, burst)));
    Ok(out)
}

/// Where a topic continues behind a tablet; empty if it does not.
pub(super) fn next_tablet(tablet: &TabletHandle, topic: &KeyRange) -> Bytes {
    tablet.range.end().filter(|end| topic.contains(end)).cloned().unwrap_or_default()
}

/// Up to where the copy here can be read.
pub(super) fn readable(tablet: &TabletHandle) -> Offset {
    log::readable(tablet.closed().unwrap_or_default().ts(), tablet.applied_ts())
}

/// Messages in as many lists as they need responses. Those with the same offset stay together.
pub(super) fn packed(messages: Vec<v1::LogMessage>) -> Vec<Vec<v1::LogMessage>> {
    let empty = Filling::new(limits::RESPONSE_BYTES);
    let (mut lists, mut filling) = (Vec::<Vec<v1::LogMessage>>::new(), empty);
    for message in messages {
        let bytes = message.encoded_len();
        let fits = filling.takes(bytes);
        let belongs = |list: &&mut Vec<v1::LogMessage>| {
            fits || list.last().is_some_and(|last| last.offset == message.offset)
        };
        match lists.last_mut().filter(belongs) {
            Some(list) => {
                list.push(message);
                if !fits {
                    // It is too long already.
                    filling.limit(0);
                }
            }
            None => {
                filling = empty;
                filling.takes(bytes);
                lists.push(vec![message]);
            }
        }
    }
    lists
}

/// What is left of a lane.
struct Lane {
    lane: u16,
    /// The next messages.
    keys: VecDeque<Offset>,
    /// What comes behind them.
    rest: Option<KeyRange>,
    is_unread: bool,
}

/// Messages of one lane that come before any of another.
struct Run {
    /// The index of the lane.
    at: usize,
    count: usize,
}

/// The lanes of a topic on their way into one order.
struct Merge {
    topic: Bytes,
    /// Whether lanes have a limit of bytes.
    is_limited: bool,
    order: Order,
    lanes: Vec<Lane>,
    /// Messages that may still be given; none without limit.
    left: Option<u64>,
    /// The last one that was.
    last: Option<Offset>,
    next: Bytes,
}

impl Merge {
    /// Sends the next messages, and tells whether another response follows.
    fn send_page(&mut self, read: &TabletRead, burst: &Burst<v1::ReadResponse>) -> Result<bool, ApiError> {
        let whole = self.response(read, burst.page_bytes(limits::PAGE_BYTES))?;
        if whole.messages.is_empty() {
            burst.send(vec![whole], 0);
            return Ok(false);
        }
        let bytes = whole.encoded_len() + size_of_val(&whole.messages[..]);
        let v1::ReadResponse { messages, at_ts, next } = whole;
        let with = |messages| v1::ReadResponse { messages, at_ts, next: next.clone() };
        burst.send(packed(messages).into_iter().map(with).collect(), bytes);
        Ok(true)
    }

    /// The next messages; none in the last response.
    fn response(&mut self, read: &TabletRead, bytes_max: usize) -> Result<v1::ReadResponse, ApiError> {
        let messages = read.run(Files::Read, |rows| self.messages(rows, bytes_max))?.value;
        if let Some(lane) = messages.first().and_then(|first| u16::try_from(first.lane).ok()) {
            let bytes = messages.iter().map(|message| message.routing_key.len() + message.value.len()).sum();
            // For a busy tablet, a read belongs to a lane, as an append does.
            read.node.heat.note_page(&read.tablet, &log::route(&self.topic, lane), Counts::read(bytes));
        }
        Ok(v1::ReadResponse { messages, at_ts: read.at().0, next: self.next.clone() })
    }

    /// After a merge, several lanes can have messages with the
    /// same offset. No response ends among them: a reader whose connection breaks continues behind the
    /// offset.
    fn messages(&mut self, rows: Rows<'_>, bytes_max: usize) -> Result<Vec<v1::LogMessage>, ApiError> {
        let (mut messages, mut bytes) = (Vec::new(), 0);
        while let Some(Run { at, count }) = self.next_run(rows)? {
            let Lane { lane, keys, .. } = &self.lanes[at];
            let (lane, next) = (*lane, keys.front().copied());
            let is_full = bytes >= bytes_max || messages.len() >= SCAN_PAGE_ROWS;
            let ends_before = |next: Offset| log::ends_before(next, self.left, self.last);
            if (is_full && next != self.last) || next.is_some_and(ends_before) {
                break;
            }
            for found in self.take(rows, at, count, bytes_max.saturating_sub(bytes))? {
                bytes += found.message.routing_key.len() + found.message.value.len();
                messages.push(found.into_wire(lane));
            }
        }
        Ok(messages)
    }

    /// The run that begins with the next message.
    fn next_run(&mut self, rows: Rows<'_>) -> Result<Option<Run>, ApiError> {
        for at in 0..self.lanes.len() {
            self.fill(rows, at)?;
        }
        let order = self.order;
        let is_before = |a: Offset, b: Offset| match order {
            Order::Forward => a < b,
            Order::Reverse => a > b,
        };
        let (mut first, mut second): (Option<(usize, Offset)>, Option<Offset>) = (None, None);
        for (at, head) in
            self.lanes.iter().enumerate().filter_map(|(at, lane)| Some((at, *lane.keys.front()?)))
        {
            match first {
                Some((_, known)) if !is_before(head, known) => {
                    second = Some(second.filter(|second| is_before(*second, head)).unwrap_or(head));
                }
                known => (first, second) = (Some((at, head)), known.map(|(_, offset)| offset)),
            }
        }
        let Some((at, _)) = first else { return Ok(None) };
        let is_next = |offset: &&Offset| second.is_none_or(|second| is_before(**offset, second));
        let count = self.lanes[at].keys.iter().take_while(is_next).count().max(1);
        let left = self.left.map_or(usize::MAX, |left| usize::try_from(left).unwrap_or(usize::MAX));
        Ok(Some(Run { at, count: count.min(left.max(1)) }))
    }

    /// Reads the next keys of a lane if none is there.
    fn fill(&mut self, rows: Rows<'_>, at: usize) -> Result<(), ApiError> {
        const HEAD: PageLimits = PageLimits {
            rows_max: limits::HEAD_ROWS,
            bytes_max: limits::HEAD_BYTES,
            work_max: SCAN_PAGE_WORK,
        };
        let lane = &mut self.lanes[at];
        while lane.keys.is_empty() {
            let Some(mut range) = lane.rest.take() else { return Ok(()) };
            if std::mem::take(&mut lane.is_unread) && self.is_limited {
                // Many deleted messages may lie before the first one.
                let deleted = deleted(rows, &self.topic, lane.lane)?;
                let left = log::messages(&self.topic, lane.lane, deleted, Offset::end_of(rows.at));
                let Some(left) = left.and_then(|left| left.intersect(&range)) else { return Ok(()) };
                range = left;
            }
            let page =
                rows.page(range.clone(), ScanOptions { order: self.order, ..ScanOptions::KEYS }, &HEAD)?;
            lane.rest = page.next.and_then(|next| self.order.rest(&range, &next));
            lane.keys.extend(page.rows.iter().filter_map(|row| LogKey::of(&row.key)?.offset()));
        }
        Ok(())
    }

    /// Reads the next `count` messages of a lane, or the first of them that have so many bytes.
    fn take(
        &mut self,
        rows: Rows<'_>,
        at: usize,
        count: usize,
        bytes_max: usize,
    ) -> Result<Vec<Found>, ApiError> {
        let lane = &mut self.lanes[at];
        let run: Vec<Offset> = lane.keys.iter().take(count).copied().collect();
        let (Some(low), Some(high)) = (run.iter().min(), run.iter().max()) else { return Ok(Vec::new()) };
        let range = log::messages(&self.topic, lane.lane, low.prev(), *high);
        let Some(range) = range else { return Ok(Vec::new()) };
        let limits = PageLimits { rows_max: count, bytes_max, work_max: usize::MAX };
        let page = lane_page(rows, range, self.order, &limits)?;
        // One that no append has written is passed.
        let taken = if page.next.is_some() { page.messages.len().max(1) } else { count };
        lane.keys.drain(..taken.min(lane.keys.len()));
        self.left = self.left.map(|left| left.saturating_sub(page.messages.len() as u64));
        self.last = page.messages.last().map(|found| found.offset).or(self.last);
        Ok(page.messages)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::features::logs::tests::{Server, message};

    #[test]
    fn no_response_ends_among_messages_with_the_same_offset() {
        let (server, at) = (Server::new(), Hlc(9));
        let offset = |ts| Offset { ts: Hlc(ts), place: 0 };
        let long = vec![b'x'; limits::PAGE_BYTES];
        let rows = [(0, 5, &long[..]), (1, 5, &b"a"[..]), (2, 5, &b"b"[..]), (1, 6, &b"c"[..])];
        server.put(Hlc(1), &rows.map(|(lane, ts, value)| message(b"paid", lane, offset(ts), value)));
        let lane = |lane| {
            let rest = log::messages(b"paid", lane, Offset::FIRST, Offset::end_of(at));
            Lane { lane, keys: VecDeque::new(), rest, is_unread: true }
        };
        let mut merge = Merge {
            topic: Bytes::from_static(b"paid"),
            is_limited: false,
            order: Order::Forward,
            lanes: (0..3).map(lane).collect(),
            left: None,
            last: None,
            next: Bytes::new(),
        };
        let read = server.read(at);
        let lengths = [(); 3].map(|()| merge.response(&read, limits::PAGE_BYTES).unwrap().messages.len());
        assert_eq!(lengths, [3, 1, 0]);
        let load = server.tablet.load.get();
        assert_eq!((load.reads, load.read_bytes), (2, long.len() as u64 + 3), "they count for the tablet");
    }

    #[test]
    fn a_long_message_makes_no_response_with_others_too_long() {
        let message = |ts, bytes| {
            let message = Message { value: vec![0; bytes].into(), ..Message::default() };
            Found { offset: Offset { ts: Hlc(ts), place: 0 }, message }.into_wire(0)
        };
        let lengths = |messages| packed(messages).iter().map(Vec::len).collect::<Vec<_>>();
        let long = 8 << 20;
        assert_eq!(lengths(vec![message(1, 9), message(2, 9), message(3, long), message(4, 9)]), [2, 1, 1]);
        assert_eq!(lengths(vec![message(1, 9), message(2, long), message(2, 9)]), [1, 2]);
        assert_eq!(lengths(vec![message(1, 9), message(1, long), message(2, 9)]), [2, 1]);
    }
}
