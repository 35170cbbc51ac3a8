//! Who is in a room on this server, small for the common room of one.

use super::limits::{OVERFLOW_FROM_BYTES, OVERFLOW_TIMEOUT};
use super::overflow::{Overflow, Share};
use crate::host::mailbox::{Mailbox, NotTaken};
use bytes::Bytes;
use ebla_kernel::ids::TableId;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use tokio::sync::oneshot;

/// A message to a subscriber.
pub enum Parcel {
    /// A message of a room.
    Message(Message),
    /// The same beyond the bound of the queue.
    Overflow(Box<(Message, Share)>),
    /// A message of this room may be missing.
    Missed(Bytes),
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
    /// Set if it is a relay of channels.
    pub(super) overflow: OnceLock<Arc<Overflow>>,
}

impl Subscriber {
    /// Hands a message over. A subscriber that does not keep up is cut off: others must not
    /// wait for it. A relay of channels first uses the overflow.
    fn deliver(self: &Arc<Self>, message: &Message, unsent: &mut Vec<Unsent>) -> bool {
        let (parcel, size, overflow) =
            (Parcel::Message(message.clone()), message.size(), self.overflow.get());
        let put = match overflow {
            Some(_) => self.mailbox.put_within(parcel, size, Some(OVERFLOW_FROM_BYTES)),
            None => self.mailbox.put(parcel, size),
        };
        if put != Err(NotTaken::Full) {
            return put.is_ok();
        }
        match overflow.map(|overflow| overflow.reserve(&message.room, size)) {
            Some(Some((share, freed))) => {
                unsent.push(Unsent { subscriber: Arc::clone(self), freed });
                let parcel = Parcel::Overflow(Box::new((message.clone(), share)));
                return self.mailbox.put_within(parcel, size, None).is_ok();
            }
            Some(None) => self.report_missed(&message.room),
            None => self.cut(),
        }
        false
    }

    fn report_missed(&self, room: &[u8]) {
        if self.overflow.get().is_some() {
            self.mailbox
                .put_or_end(Parcel::Missed(Bytes::copy_from_slice(room)), room.len() + super::PARCEL_BYTES);
        }
    }

    fn cut(&self) {
        let hint = "this subscriber read too slowly and was disconnected; it misses messages \
                    published since: read faster, or spread the rooms over more streams, and \
                    subscribe again";
        self.mailbox.end(Some(ApiError::new(Reason::SubscriberTooSlow, hint).into()));
        metrics::counter!("ebla_room_subscribers_cut_total").increment(1);
    }
}

/// A message in the overflow. Its publisher waits for it, which is the backpressure of channels.
pub struct Unsent {
    subscriber: Arc<Subscriber>,
    freed: oneshot::Receiver<()>,
}

impl Unsent {
    /// Waits until it has left the queue, or cuts its relay off.
    pub async fn wait(self) {
        let Self { subscriber, freed } = self;
        tokio::select! {
            biased;
            _ = freed => {}
            () = subscriber.mailbox.ended() => {}
            () = tokio::time::sleep(OVERFLOW_TIMEOUT) => subscriber.cut(),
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
    fn deliver(&self, message: &Message, unsent: &mut Vec<Unsent>) -> u64 {
        if self.subscriber.deliver(message, unsent) { u64::from(self.listeners) } else { 0 }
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

    /// Tells the relays of channels among them that a message may be missing.
    pub fn report_missed(&self, room: &[u8]) {
        match self {
            Self::None => {}
            Self::One(one) => one.subscriber.report_missed(room),
            Self::Many(many) => lock(many).values().for_each(|one| one.subscriber.report_missed(room)),
        }
    }

    /// Hands a message to all members; gives how many took it.
    #[must_use]
    pub fn deliver(&self, message: &Message, unsent: &mut Vec<Unsent>) -> u64 {
        match self {
            Self::None => 0,
            Self::One(one) => one.deliver(message, unsent),
            Self::Many(many) => lock(many).values().map(|one| one.deliver(message, unsent)).sum(),
        }
    }
}

fn lock(many: &Many) -> MutexGuard<'_, HashMap<u64, Member>> {
    many.lock().expect("no holder of this lock panics")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::mailbox::{FrameLimits, Frames};
    use crate::limits::SUBSCRIBER_BYTES_WAITING_MAX;
    use futures::StreamExt as _;

    fn member(number: u64, listeners: u32) -> Member {
        Member {
            subscriber: Arc::new(Subscriber {
                number,
                mailbox: Mailbox::new(SUBSCRIBER_BYTES_WAITING_MAX),
                overflow: OnceLock::new(),
            }),
            listeners,
        }
    }

    #[tokio::test]
    async fn a_burst_beyond_the_overflow_costs_only_its_own_room() {
        let (relay, mut unsent, body) =
            (member(1, 1).subscriber, Vec::new(), Bytes::from(vec![0_u8; 1 << 20]));
        relay.overflow.get_or_init(Arc::default);
        let burst =
            Message { room: "burst".into(), message: body, seq: 1, is_row_change: false, sealed_in: None };
        let limits = FrameLimits { items: usize::MAX, bytes: usize::MAX };
        let mut frames = Frames::new(Arc::clone(&relay.mailbox), limits, |parcels: Vec<Parcel>| parcels);
        // The second round needs the space of the first.
        for _ in 0..2 {
            let taken = (0..200).take_while(|_| relay.deliver(&burst, &mut unsent)).count();
            assert!((90..110).contains(&taken), "{taken}");
            assert!(relay.deliver(&Message { room: "calm".into(), ..burst.clone() }, &mut unsent));
            let mut freed = unsent.pop().unwrap().freed;
            assert_eq!(freed.try_recv(), Err(oneshot::error::TryRecvError::Empty));
            let parcels = frames.next().await.unwrap().unwrap();
            assert!(
                matches!(&parcels[taken..], [Parcel::Missed(room), Parcel::Overflow(_)] if *room == burst.room)
            );
            drop(parcels);
            assert_eq!(freed.try_recv(), Err(oneshot::error::TryRecvError::Closed));
        }
    }

    #[test]
    fn a_subscriber_counts_for_its_listeners() {
        let message =
            Message { room: "r".into(), message: "m".into(), seq: 1, is_row_change: false, sealed_in: None };
        let mut members = Members::default();
        members.insert(member(1, 1));
        members.insert(member(1, 5));
        assert_eq!((members.count(), members.deliver(&message, &mut Vec::new())), (5, 5));
        let ended = member(2, 7);
        ended.subscriber.mailbox.end(None);
        members.insert(ended);
        members.insert(member(3, 2));
        members.insert(member(3, 3));
        assert_eq!((members.count(), members.deliver(&message, &mut Vec::new())), (15, 8));
        (1..=3).for_each(|number| members.remove(number));
        assert!(matches!(members, Members::None));
    }
}
