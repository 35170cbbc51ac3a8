//! Who is in a room on this server, small for the common room of one.

use super::limits::{OVERFLOW_FROM_BYTES, OVERFLOW_TIMEOUT};
use super::lock;
use super::message::Message;
use super::overflow::{Overflow, Share};
use crate::host::mailbox::{Mailbox, NotTaken};
use bytes::Bytes;
use ebla_kernel::room::selector::Selector;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use std::sync::{Arc, Mutex, OnceLock};
use tokio::sync::oneshot;

/// A message to a subscriber.
pub enum Parcel {
    /// A message of a room.
    Message(Arc<Message>),
    /// The same beyond the bound of the queue.
    Overflow(Box<(Arc<Message>, Share)>),
    /// A member has joined or left.
    Presence(Arc<v1::RoomMessage>),
    /// A message of this subscription may be missing.
    Missed(Box<Selector>),
    /// A request is done.
    Answer(Box<v1::SubscribeAnswer>),
}

/// One stream of a subscriber.
pub struct Subscriber {
    /// Names it on this server.
    pub number: u64,
    /// The name of its token or user.
    pub from: String,
    /// Its queue.
    pub mailbox: Arc<Mailbox<Parcel>>,
    /// Set if it is a relay of channels.
    pub(super) overflow: OnceLock<Arc<Overflow>>,
}

impl Subscriber {
    /// Hands a message over. A subscriber that does not keep up is cut off: others must not
    /// wait for it. A relay of channels first uses the overflow.
    fn deliver(self: &Arc<Self>, message: &Arc<Message>, unsent: &mut Vec<Unsent>) -> bool {
        let (parcel, size, overflow) =
            (Parcel::Message(Arc::clone(message)), message.size(), self.overflow.get());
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
                let parcel = Parcel::Overflow(Box::new((Arc::clone(message), share)));
                return self.mailbox.put_within(parcel, size, None).is_ok();
            }
            Some(None) => self.report_missed(&Selector::room(message.room.clone())),
            None => self.cut(),
        }
        false
    }

    /// Hands over what is no message.
    pub fn put_or_cut(&self, parcel: Parcel, bytes: usize) {
        if self.mailbox.put(parcel, bytes) == Err(NotTaken::Full) {
            self.cut();
        }
    }

    fn report_missed(&self, selector: &Selector) {
        self.put_or_cut(Parcel::Missed(Box::new(selector.clone())), selector.bytes() + super::PARCEL_BYTES);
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
    /// What other members see of it.
    pub state: Option<Arc<[u8]>>,
}

impl Member {
    /// Hands a message over; gives how many listeners get it.
    pub fn deliver(&self, message: &Arc<Message>, unsent: &mut Vec<Unsent>) -> u64 {
        if self.subscriber.deliver(message, unsent) { u64::from(self.listeners) } else { 0 }
    }
}

/// Sorted by the numbers of their streams.
type Many = Arc<Mutex<Vec<Member>>>;

/// The subscribers of one room, prefix or group.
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
    /// Adds a subscriber, or changes its listeners and its state.
    pub fn insert(&mut self, member: Member) {
        match self {
            Self::None => *self = Self::One(member),
            Self::One(one) if one.subscriber.number == member.subscriber.number => *one = member,
            Self::One(first) => {
                *self = Self::Many(Arc::new(Mutex::new(vec![first.clone()])));
                self.insert(member);
            }
            Self::Many(many) => {
                let mut many = lock(many);
                match find(&many, member.subscriber.number) {
                    Ok(at) => many[at] = member,
                    Err(at) => many.insert(at, member),
                }
            }
        }
    }

    /// Takes a subscriber out.
    pub fn remove(&mut self, number: u64) {
        let is_empty = match self {
            Self::None => true,
            Self::One(one) => one.subscriber.number == number,
            Self::Many(many) => {
                let mut many = lock(many);
                if let Ok(at) = find(&many, number) {
                    many.remove(at);
                }
                many.is_empty()
            }
        };
        if is_empty {
            *self = Self::None;
        }
    }

    /// How many listeners there are.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.with(|all| all.iter().map(|one| u64::from(one.listeners)).sum())
    }

    /// How many streams there are.
    #[must_use]
    pub fn streams(&self) -> u64 {
        self.with(|all| all.len() as u64)
    }

    /// The one at this place.
    #[must_use]
    pub fn nth(&self, place: u64) -> Option<Member> {
        self.with(|all| all.get(usize::try_from(place).ok()?).cloned())
    }

    /// Up to `limit` of them, from the stream with the number `first` on.
    #[must_use]
    pub fn list(&self, first: u64, limit: usize) -> Vec<v1::RoomStream> {
        let stream = |one: &Member| v1::RoomStream {
            number: one.subscriber.number,
            listeners: one.listeners,
            from: one.subscriber.from.clone(),
            state: one.state.clone().map_or_else(Bytes::new, Bytes::from_owner),
        };
        self.with(|all| {
            all[find(all, first).unwrap_or_else(|at| at)..].iter().take(limit).map(stream).collect()
        })
    }

    /// Tells them that a message may be missing.
    pub fn report_missed(&self, selector: &Selector) {
        self.with(|all| all.iter().for_each(|one| one.subscriber.report_missed(selector)));
    }

    /// Hands a message to all members; gives how many took it.
    #[must_use]
    pub fn deliver(&self, message: &Arc<Message>, unsent: &mut Vec<Unsent>) -> u64 {
        self.with(|all| all.iter().map(|one| one.deliver(message, unsent)).sum())
    }

    fn with<T>(&self, visit: impl FnOnce(&[Member]) -> T) -> T {
        match self {
            Self::None => visit(&[]),
            Self::One(one) => visit(std::slice::from_ref(one)),
            Self::Many(many) => visit(&lock(many)),
        }
    }
}

fn find(members: &[Member], number: u64) -> Result<usize, usize> {
    members.binary_search_by_key(&number, |member| member.subscriber.number)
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
                from: String::new(),
                mailbox: Mailbox::new(SUBSCRIBER_BYTES_WAITING_MAX),
                overflow: OnceLock::new(),
            }),
            listeners,
            state: None,
        }
    }

    #[tokio::test]
    async fn a_burst_beyond_the_overflow_costs_only_its_own_room() {
        let (relay, mut unsent, body) =
            (member(1, 1).subscriber, Vec::new(), Bytes::from(vec![0_u8; 1 << 20]));
        relay.overflow.get_or_init(Arc::default);
        let burst = Arc::new(Message { room: "burst".into(), body, ..Message::default() });
        let limits = FrameLimits { items: usize::MAX, bytes: usize::MAX };
        let mut frames = Frames::new(Arc::clone(&relay.mailbox), limits, |parcels: Vec<Parcel>| parcels);
        // The second round needs the space of the first.
        for _ in 0..2 {
            let taken = (0..200).take_while(|_| relay.deliver(&burst, &mut unsent)).count();
            assert!((90..110).contains(&taken), "{taken}");
            assert!(
                relay.deliver(
                    &Arc::new(Message { room: "calm".into(), ..Message::clone(&burst) }),
                    &mut unsent
                )
            );
            let mut freed = unsent.pop().unwrap().freed;
            assert_eq!(freed.try_recv(), Err(oneshot::error::TryRecvError::Empty));
            let parcels = frames.next().await.unwrap().unwrap();
            assert!(
                matches!(&parcels[taken..], [Parcel::Missed(missed), Parcel::Overflow(_)] if missed.name == burst.room)
            );
            drop(parcels);
            assert_eq!(freed.try_recv(), Err(oneshot::error::TryRecvError::Closed));
        }
    }

    #[test]
    fn a_subscriber_counts_for_its_listeners() {
        let message = Arc::default();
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
