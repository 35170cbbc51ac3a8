//! Who is in a room on this server, small for the common room of one.

use crate::mailbox::{Mailbox, NotTaken};
use bytes::Bytes;
use ebla_kernel::ids::TableId;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};

/// A message to a subscriber.
pub enum Parcel {
    /// A message of a room.
    Message(Message),
    /// A request is done.
    Answer(v1::SubscribeAnswer),
}

/// A message of a room. Copies share their bytes.
#[derive(Clone, Debug)]
pub struct Message {
    /// The room.
    pub room: Bytes,
    /// What was said.
    pub message: Bytes,
    /// Its number in the room.
    pub seq: u64,
    /// Whether it is a change of the row that the room names.
    pub is_row_change: bool,
    /// The encrypted table with whose keys it is sealed. No subscriber gets one that is.
    pub sealed_in: Option<TableId>,
}

impl Message {
    /// Bytes that it takes in a queue, with what goes around them.
    #[must_use]
    pub fn size(&self) -> usize {
        self.room.len() + self.message.len() + super::PARCEL_BYTES
    }
}

/// One stream of a subscriber.
pub struct Subscriber {
    /// Names it on this server.
    pub number: u64,
    /// Its queue.
    pub mailbox: Arc<Mailbox<Parcel>>,
}

impl Subscriber {
    /// Hands a message over. A subscriber that does not keep up is cut off: others must not
    /// wait for it.
    fn deliver(&self, message: &Message) -> bool {
        match self.mailbox.put(Parcel::Message(message.clone()), message.size()) {
            Ok(()) => true,
            Err(NotTaken::Ended) => false,
            Err(NotTaken::Full) => {
                let hint = "this subscriber read too slowly and was disconnected; it misses messages \
                            published since: read faster, or spread the rooms over more streams, and \
                            subscribe again";
                self.mailbox.end(Some(ApiError::new(Reason::SubscriberTooSlow, hint).into()));
                metrics::counter!("ebla_room_subscribers_cut_total").increment(1);
                false
            }
        }
    }
}

/// A subscriber in a room.
#[derive(Clone)]
pub struct Member {
    /// The subscriber.
    pub subscriber: Arc<Subscriber>,
    /// How many it stands for: a server that passes messages on to others says so.
    pub listeners: u32,
}

impl Member {
    /// Hands a message over; gives how many listeners get it.
    fn deliver(&self, message: &Message) -> u64 {
        if self.subscriber.deliver(message) { u64::from(self.listeners) } else { 0 }
    }
}

type Many = Arc<Mutex<HashMap<u64, Member>>>;

/// The subscribers of one room.
#[derive(Clone, Default)]
pub enum Members {
    /// No members.
    #[default]
    None,
    /// The usual number.
    One(Member),
    /// More.
    Many(Many),
}

impl Members {
    /// Adds a subscriber, or changes how many listeners it stands for.
    pub fn insert(&mut self, member: Member) {
        match self {
            Self::None => *self = Self::One(member),
            Self::One(one) if one.subscriber.number == member.subscriber.number => *one = member,
            Self::One(first) => {
                let both = [first.clone(), member].into_iter().map(|one| (one.subscriber.number, one));
                *self = Self::Many(Arc::new(Mutex::new(both.collect())));
            }
            Self::Many(many) => {
                lock(many).insert(member.subscriber.number, member);
            }
        }
    }

    /// Takes a subscriber out.
    pub fn remove(&mut self, number: u64) {
        match self {
            Self::None => {}
            Self::One(one) if one.subscriber.number == number => *self = Self::None,
            Self::One(_) => {}
            Self::Many(many) => {
                let mut many = lock(many);
                many.remove(&number);
                let is_empty = many.is_empty();
                drop(many);
                if is_empty {
                    *self = Self::None;
                }
            }
        }
    }

    /// How many listeners there are.
    #[must_use]
    pub fn count(&self) -> u64 {
        match self {
            Self::None => 0,
            Self::One(one) => u64::from(one.listeners),
            Self::Many(many) => lock(many).values().map(|one| u64::from(one.listeners)).sum(),
        }
    }

    /// Hands a message to all members; gives how many took it.
    #[must_use]
    pub fn deliver(&self, message: &Message) -> u64 {
        match self {
            Self::None => 0,
            Self::One(one) => one.deliver(message),
            Self::Many(many) => lock(many).values().map(|one| one.deliver(message)).sum(),
        }
    }
}

fn lock(many: &Many) -> MutexGuard<'_, HashMap<u64, Member>> {
    many.lock().expect("no holder of this lock panics")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(number: u64, listeners: u32) -> Member {
        Member { subscriber: Arc::new(Subscriber { number, mailbox: Mailbox::new(1_000) }), listeners }
    }

    #[test]
    fn a_subscriber_counts_for_its_listeners() {
        let message =
            Message { room: "r".into(), message: "m".into(), seq: 1, is_row_change: false, sealed_in: None };
        let mut members = Members::default();
        members.insert(member(1, 1));
        members.insert(member(1, 5));
        assert_eq!((members.count(), members.deliver(&message)), (5, 5));
        let ended = member(2, 7);
        ended.subscriber.mailbox.end(None);
        members.insert(ended);
        members.insert(member(3, 2));
        members.insert(member(3, 3));
        assert_eq!((members.count(), members.deliver(&message)), (15, 8));
        (1..=3).for_each(|number| members.remove(number));
        assert!(matches!(members, Members::None));
    }
}
