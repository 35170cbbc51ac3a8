//! Keeps the messages of one publisher to one room in order while the room's leader changes.
//!
//! A message is answered when it is in the queues of all its subscribers. So two rules suffice:
//!
//! - The publisher's server has the messages of a room in flight at only one leader at a time ([`Lane`]).
//! - A leader that has refused one of them also refuses those that were sent behind it ([`Refusals`]).

use crate::ids::ServerId;
use crate::mutated;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};

/// The messages of one publisher to one room that have no answer yet.
#[derive(Debug)]
pub struct Lane<T> {
    /// Where messages are in flight, and how many.
    in_flight: Option<(ServerId, usize)>,
    /// Those that wait, by their numbers.
    parked: BTreeMap<u64, T>,
}

/// The place of a message that may be sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Place {
    /// No other message of its lane is in flight.
    First,
    /// It follows one that is.
    Behind,
}

impl<T> Default for Lane<T> {
    fn default() -> Self {
        Self { in_flight: None, parked: BTreeMap::new() }
    }
}

impl<T> Lane<T> {
    /// Whether the next message may go to this leader now. Otherwise it must be parked.
    #[must_use]
    pub fn admits(&self, leader: ServerId) -> Option<Place> {
        match self.in_flight {
            _ if !self.parked.is_empty() => None,
            None => Some(Place::First),
            Some((former, _)) => (former == leader || mutated!(TwoLeadersInFlight)).then_some(Place::Behind),
        }
    }

    /// Notes a message that it has admitted.
    pub fn sent(&mut self, leader: ServerId) {
        self.in_flight.get_or_insert((leader, 0)).1 += 1;
    }

    /// Notes the answer to one, or its refusal.
    pub fn answered(&mut self) {
        let (leader, count) = self.in_flight.expect("a message was sent");
        self.in_flight = (count > 1).then(|| (leader, count - 1));
    }

    /// Lets a message wait. The publisher numbers its messages in their order.
    pub fn park(&mut self, number: u64, message: T) {
        self.parked.insert(number, message);
    }

    /// Takes the parked messages in order, for another try. There are none while a refusal can still add an earlier one.
    pub fn resume(&mut self) -> BTreeMap<u64, T> {
        if self.in_flight.is_some() { BTreeMap::new() } else { std::mem::take(&mut self.parked) }
    }

    /// Whether it can be forgotten.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.in_flight.is_none() && self.parked.is_empty()
    }
}

/// The lanes of one connection whose last message a leader has refused, each by its publisher and its room.
#[derive(Debug, Default)]
pub struct Refusals(BTreeSet<(u64, Bytes)>);

impl Refusals {
    /// Whether the leader may take a message.
    pub fn admit(&mut self, publisher: u64, room: &Bytes, place: Place) -> bool {
        if self.0.is_empty() || mutated!(RefusedMessageOvertaken) {
            return true;
        }
        let lane = (publisher, room.clone());
        match place {
            Place::First => {
                self.0.remove(&lane);
                true
            }
            Place::Behind => !self.0.contains(&lane),
        }
    }

    /// Notes that the leader has refused a message.
    pub fn note(&mut self, publisher: u64, room: &[u8]) {
        self.0.insert((publisher, Bytes::copy_from_slice(room)));
    }
}
