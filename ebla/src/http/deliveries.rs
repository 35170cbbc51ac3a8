//! The messages that a consumer has by WebSocket, and which of them an answer of the client means.
//!
//! A socket can get a message again while its client still works through the earlier deliveries. An
//! acknowledgement also covers the earlier messages of its lane. So a late one could cover a message that the
//! client has only ever rejected. Two rules prevent that:
//!
//! - An answer that repeats the number of its delivery counts for that delivery only.
//! - After a rejection without that number, the later messages of the lane are held back until the client has
//!   acknowledged the rejected one, or the group has passed it.

use super::limits::CONSUMER_REJECTIONS_KEPT;
use super::trouble::Trouble;
use bytes::Bytes;
use ebla_client::{Delivery, Error, Hlc, LogMessage, Offset, Reason};
use ebla_kernel::limits::LOG_UNACKED_MAX;
use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeBounds;

/// The lane and the offset of a message.
type Position = (u16, Offset);

/// What an acknowledgement or a rejection names.
#[derive(Clone, Copy, Debug)]
pub struct Named {
    pub lane: u16,
    pub offset: Offset,
    /// The number of the delivery.
    pub delivery: Option<u64>,
}

/// A message on its way to the client.
pub struct Outgoing {
    pub message: LogMessage,
    pub tries: u32,
    pub delivery: u64,
}

/// The deliveries of one socket.
#[derive(Default)]
pub struct Deliveries {
    /// What the client has, with the number of each delivery. The values of these messages are gone.
    given: BTreeMap<Position, (u64, Delivery)>,
    /// Messages in `given` at which those are looked for that others have by now.
    look_at: usize,
    count: u64,
    /// What the client has rejected, and whether it has named the delivery.
    rejected: BTreeMap<Position, bool>,
    /// Messages that wait behind a rejected one ...
    held_back: VecDeque<Delivery>,
    /// ... and those that are to be offered again.
    released: VecDeque<Delivery>,
}

impl Deliveries {
    /// Takes a message of the group. None if the client is not to get it yet.
    pub fn offer(&mut self, mut delivery: Delivery) -> Option<Outgoing> {
        let position = (delivery.message.lane, delivery.message.offset);
        if self.open_rejections(position).any(|(_, is_named)| !is_named) {
            self.held_back.push_back(delivery);
            return None;
        }
        if self.rejected.contains_key(&position) {
            self.held_back.retain(|delivery| !delivery.is_taken());
        }
        self.count += 1;
        let outgoing =
            Outgoing { message: delivery.message.clone(), tries: delivery.tries, delivery: self.count };
        delivery.message.value = Bytes::new();
        self.given.insert(position, (self.count, delivery));
        if self.given.len() >= self.look_at {
            self.given.retain(|_, (_, delivery)| !delivery.is_taken());
            self.look_at = LOG_UNACKED_MAX.max(2 * self.given.len());
        }
        Some(outgoing)
    }

    /// A message that was held back, and is to be offered before any new one.
    pub fn released(&mut self) -> Option<Delivery> {
        std::iter::from_fn(|| self.released.pop_front()).find(|delivery| !delivery.is_taken())
    }

    /// Whether the client has a message that the group has not given to others.
    pub fn has_open(&self) -> bool {
        self.given.values().any(|(_, delivery)| !delivery.is_taken())
    }

    /// The delivery that the client acknowledges. The earlier ones of its lane are forgotten.
    ///
    /// # Errors
    /// When the client does not have it.
    pub fn acknowledge(&mut self, named: Named) -> Result<Delivery, Trouble> {
        let position = (named.lane, named.offset);
        if let (None, Some((offset, _))) = (named.delivery, self.open_rejections(position).next()) {
            return Err(Trouble::bad_request(format!(
                "this would also acknowledge message {offset}, which has failed: repeat the \
                 `delivery` of each message in its answer"
            )));
        }
        let delivery = self.take(named)?;
        if !delivery.is_taken() {
            let covered = (named.lane, Offset::FIRST)..=position;
            remove(&mut self.given, covered.clone());
            if remove(&mut self.rejected, covered) > 0 {
                self.held_back.append(&mut self.released);
                self.released = std::mem::take(&mut self.held_back);
            }
        }
        Ok(delivery)
    }

    /// The delivery that the client rejects. The later ones of its lane are forgotten.
    ///
    /// # Errors
    /// When the client does not have it.
    pub fn reject(&mut self, named: Named) -> Result<Delivery, Trouble> {
        let position = (named.lane, named.offset);
        let taken = self.take(named);
        // Also a late one counts here: the message comes again, and the client has not dealt with it.
        self.note_failure(named);
        if taken.as_ref().is_ok_and(|delivery| !delivery.is_taken()) {
            remove(&mut self.given, position..=(named.lane, Offset::end_of(Hlc::MAX)));
        }
        taken
    }

    /// Remembers a rejection, or a refused acknowledgement: a later one would cover its message without its
    /// results.
    pub fn note_failure(&mut self, named: Named) {
        self.rejected.insert((named.lane, named.offset), named.delivery.is_some());
        if self.rejected.len() > CONSUMER_REJECTIONS_KEPT
            && let Some(oldest) = self.rejected.keys().copied().min_by_key(|(_, offset)| *offset)
        {
            self.rejected.remove(&oldest);
        }
    }

    fn take(&mut self, Named { lane, offset, delivery }: Named) -> Result<Delivery, Trouble> {
        let is_later = |(number, _): &(u64, Delivery)| delivery.is_some_and(|named| named != *number);
        if self.given.get(&(lane, offset)).is_some_and(is_later) {
            let hint = format!("message {offset} of lane {lane} was redelivered: answer its last delivery");
            return Err(Error::new(Reason::LaneTaken, hint).into());
        }
        self.given.remove(&(lane, offset)).map(|(_, delivery)| delivery).ok_or_else(|| {
            Trouble::bad_request(format!(
                "this socket has no message {offset} of lane {lane}: it is acknowledged or rejected already, \
                 or was never given to it"
            ))
        })
    }

    /// The earlier messages of a lane that the client has rejected, and has got again.
    fn open_rejections(&self, (lane, offset): Position) -> impl Iterator<Item = (Offset, bool)> {
        let is_open = |position| self.given.get(position).is_some_and(|(_, delivery)| !delivery.is_taken());
        let earlier = self.rejected.range((lane, Offset::FIRST)..(lane, offset));
        earlier.filter(move |(position, _)| is_open(*position)).map(|((_, offset), named)| (*offset, *named))
    }
}

/// Removes a range, and tells how many entries it had.
fn remove<T>(map: &mut BTreeMap<Position, T>, range: impl RangeBounds<Position>) -> usize {
    let positions: Vec<Position> = map.range(range).map(|(position, _)| *position).collect();
    for position in &positions {
        map.remove(position);
    }
    positions.len()
}
