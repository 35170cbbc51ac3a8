//! A subscriber of rooms: a relay whose caller can wait for its joins, also in another task.
//!
//! The stream has no task of its own. The caller that waits, for an event or for a join, drives it.

use super::relay::RelayRooms;
use super::relay_event::RelayEvent;
use super::room::{RoomMember, RoomMessage};
use super::wishes::{Refusal, Want, Wishes};
use crate::client::Client;
use crate::connections::Deadline;
use crate::error::Error;
use bytes::Bytes;
use ebla_kernel::room::check_subscription;
use ebla_kernel::room::selector::Selector;
use ebla_proto::error::{ApiError, Reason};
use futures::stream::{self, BoxStream, StreamExt as _};
use std::collections::{BTreeSet, VecDeque};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake, Waker};
use tokio::sync::Notify;

/// A subscription to a room or to a prefix, with its options.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RoomSubscription {
    selector: Selector,
    state: Bytes,
    has_presence: bool,
}

impl RoomSubscription {
    /// The messages of one room.
    #[must_use]
    pub fn room(name: impl Into<Bytes>) -> Self {
        Selector::room(name.into()).into()
    }

    /// The messages of all rooms that begin with a prefix, which ends with `/`.
    #[must_use]
    pub fn prefix(prefix: impl Into<Bytes>) -> Self {
        Selector { name: prefix.into(), is_prefix: true, group: None }.into()
    }

    /// Shares the messages with the other subscriptions of this group: each goes to one of them.
    #[must_use]
    pub fn group(mut self, name: &str) -> Self {
        self.selector.group = Some(name.into());
        self
    }

    /// What the other members of the room see of this one, up to 1 KiB. Subscribe again to change it.
    #[must_use]
    pub fn state(self, state: impl Into<Bytes>) -> Self {
        Self { state: state.into(), ..self }
    }

    /// Also tells when other members join and leave the room.
    #[must_use]
    pub fn presence(self) -> Self {
        Self { has_presence: true, ..self }
    }

    fn want(&self) -> Want {
        Want::One {
            state: (!self.state.is_empty()).then(|| self.state[..].into()),
            has_presence: self.has_presence,
        }
    }
}

impl From<Selector> for RoomSubscription {
    fn from(selector: Selector) -> Self {
        Self { selector, state: Bytes::new(), has_presence: false }
    }
}

/// What comes to a subscriber that wants only messages.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RoomEvent {
    /// A message.
    Message(RoomMessage),
    /// Messages may have been missed, and the subscriptions are in effect again at this server.
    /// [`RoomSubscriber::next_update`] tells in which rooms.
    Rejoined(String),
}

/// Everything that comes to a subscriber.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum RoomUpdate {
    /// A message.
    Message(RoomMessage),
    /// Messages of these rooms and prefixes may be missing, and so may events of their presence.
    #[non_exhaustive]
    Missed {
        /// The names of rooms.
        rooms: Vec<Bytes>,
        /// The prefixes.
        prefixes: Vec<Bytes>,
    },
    /// A member has joined a room, or has changed its state.
    Joined(RoomMember),
    /// A member has left.
    Left(RoomMember),
}

/// One stream to a tablet server, with any number of subscriptions. They end when it is dropped.
#[derive(Debug)]
pub struct RoomSubscriber {
    handle: SubscriberHandle,
    events: VecDeque<RelayEvent>,
    address: Option<String>,
}

/// Changes the subscriptions of a [`RoomSubscriber`] from another task. Clones share them.
#[derive(Clone)]
pub struct SubscriberHandle(Arc<Shared>);

struct Shared {
    client: Client,
    rooms: RelayRooms,
    driver: Mutex<Driver>,
    progress: Arc<Progress>,
}

struct Driver {
    /// The turns of the relay; none when the subscriber was dropped.
    turns: Option<BoxStream<'static, Result<VecDeque<RelayEvent>, Error>>>,
    /// Those that the subscriber has yet to take.
    events: VecDeque<RelayEvent>,
}

/// Wakes all that wait, so that one of them drives the stream on.
#[derive(Default)]
struct Progress(Notify);

impl Wake for Progress {
    fn wake(self: Arc<Self>) {
        self.0.notify_waiters();
    }
}

impl Client {
    /// A subscriber that is in no room yet.
    ///
    /// # Errors
    /// `UNAVAILABLE` when no tablet server answers.
    pub async fn subscriber(&self) -> Result<RoomSubscriber, Error> {
        let (mut relay, rooms) = self.relay();
        Box::pin(relay.connect()).await?;
        let address = rooms.wishes().address.clone();
        let turns = stream::unfold(relay, async |mut relay| Some((relay.turn().await, relay)));
        let driver = Mutex::new(Driver { turns: Some(turns.boxed()), events: VecDeque::new() });
        let shared = Shared { client: self.clone(), rooms, driver, progress: Arc::default() };
        Ok(RoomSubscriber { handle: SubscriberHandle(Arc::new(shared)), events: VecDeque::new(), address })
    }
}

impl RoomSubscriber {
    /// The server at which it is, while it is at one.
    #[must_use]
    pub fn address(&self) -> Option<&str> {
        self.address.as_deref()
    }

    /// For joining and leaving while another task waits for the next message.
    #[must_use]
    pub fn handle(&self) -> SubscriberHandle {
        self.handle.clone()
    }

    /// Joins rooms, and returns when what is published to any of them comes here.
    ///
    /// # Errors
    /// As [`SubscriberHandle::subscribe`].
    pub async fn join<R: Into<Bytes>>(&mut self, rooms: impl IntoIterator<Item = R>) -> Result<(), Error> {
        let subscriptions: Vec<_> = rooms.into_iter().map(RoomSubscription::room).collect();
        self.subscribe(subscriptions).await
    }

    /// The same for prefixes, groups and presence.
    ///
    /// # Errors
    /// As [`SubscriberHandle::subscribe`].
    pub async fn subscribe(
        &mut self,
        subscriptions: impl IntoIterator<Item = RoomSubscription>,
    ) -> Result<(), Error> {
        let subscribed = self.handle.subscribe(subscriptions).await;
        self.note_address();
        subscribed
    }

    /// Leaves rooms; returns when the server sends nothing more of them.
    ///
    /// # Errors
    /// As [`SubscriberHandle::unsubscribe`].
    pub async fn leave<R: Into<Bytes>>(&mut self, rooms: impl IntoIterator<Item = R>) -> Result<(), Error> {
        let subscriptions: Vec<_> = rooms.into_iter().map(RoomSubscription::room).collect();
        self.handle.unsubscribe(subscriptions).await
    }

    /// The next message, or the news that some may be missing. It can be cancelled.
    ///
    /// # Errors
    /// As [`Self::next_update`].
    pub async fn next(&mut self) -> Result<RoomEvent, Error> {
        loop {
            match self.next_update().await? {
                RoomUpdate::Message(message) => return Ok(RoomEvent::Message(message)),
                RoomUpdate::Missed { .. } => {
                    return Ok(RoomEvent::Rejoined(self.address.clone().unwrap_or_default()));
                }
                RoomUpdate::Joined(_) | RoomUpdate::Left(_) => {}
            }
        }
    }

    /// The next message, gap or event of presence. It can be cancelled.
    ///
    /// # Errors
    /// `SUBSCRIBER_TOO_SLOW` when the server has cut this subscriber off, and `UNAVAILABLE` or `TIMED_OUT` when no server
    /// can be reached: the next call subscribes again. `UNAUTHENTICATED` when the access token is no longer accepted.
    /// The reason why a subscription could not be made again, such as `PERMISSION_DENIED`: that one has ended.
    pub async fn next_update(&mut self) -> Result<RoomUpdate, Error> {
        loop {
            let Some(event) = self.events.pop_front() else {
                self.events = self
                    .handle
                    .drive(|events, _| (!events.is_empty()).then(|| std::mem::take(events)))
                    .await?;
                continue;
            };
            match event {
                RelayEvent::Message(message) => return Ok(RoomUpdate::Message(message)),
                RelayEvent::MemberJoined(member) => return Ok(RoomUpdate::Joined(member)),
                RelayEvent::MemberLeft(member) => return Ok(RoomUpdate::Left(member)),
                RelayEvent::Missed(selectors) => {
                    self.note_address();
                    let (prefixes, rooms): (Vec<_>, Vec<_>) =
                        selectors.into_iter().partition(|it| it.is_prefix);
                    // A room can have a subscription for each group.
                    let [rooms, prefixes] = [rooms, prefixes]
                        .map(|all| Vec::from_iter(BTreeSet::from_iter(all.into_iter().map(|it| it.name))));
                    return Ok(RoomUpdate::Missed { rooms, prefixes });
                }
                RelayEvent::Lost(_, error) => {
                    self.note_address();
                    if error.reason() == Reason::SubscriberTooSlow {
                        return Err(error);
                    }
                }
                RelayEvent::Ended(_, error) => return Err(error),
                RelayEvent::Joined(_) | RelayEvent::Refused(..) => {}
            }
        }
    }

    fn note_address(&mut self) {
        self.address.clone_from(&self.handle.0.rooms.wishes().address);
    }
}

impl Drop for RoomSubscriber {
    fn drop(&mut self) {
        self.handle.driver().turns = None;
        self.handle.0.progress.0.notify_waiters();
    }
}

impl SubscriberHandle {
    /// Adds subscriptions, and returns when what is published for any of them comes to the subscriber.
    ///
    /// # Errors
    /// `BAD_REQUEST`, `PERMISSION_DENIED`, `LIMIT_REACHED`, `NOT_FINALIZED`, `UNAVAILABLE`, `TIMED_OUT`. On an error some
    /// of them may be in effect; [`Self::unsubscribe`] ends them.
    pub fn subscribe<I: IntoIterator<Item = RoomSubscription>>(
        &self,
        subscriptions: I,
    ) -> impl Future<Output = Result<(), Error>> + use<'_, I> {
        let subscriptions: Vec<_> = subscriptions.into_iter().collect();
        async move {
            let check = |it: &RoomSubscription| check_subscription(&it.selector, &it.state, it.has_presence);
            subscriptions.iter().try_for_each(check).map_err(|bad| Error::from_api(ApiError::from(bad)))?;
            if subscriptions
                .iter()
                .any(|it| !it.selector.is_plain() || it.has_presence || !it.state.is_empty())
            {
                self.0.client.check_room_features().await?;
            }
            let refusal = Refusal::default();
            self.0.rooms.change(
                subscriptions.iter().map(|it| (it.selector.clone(), Some(it.want()))),
                Some(&refusal),
            );
            let mut rest = subscriptions.iter().peekable();
            self.wait(|wishes| {
                while rest.next_if(|it| wishes.is_settled(&it.selector)).is_some() {}
                rest.peek().is_none() || refusal.get().is_some()
            })
            .await?;
            refusal.get().cloned().map_or(Ok(()), Err)
        }
    }

    /// Ends the subscriptions with these rooms, prefixes and groups. It returns when the server sends nothing more for
    /// them. What it has sent before still comes.
    ///
    /// # Errors
    /// `TIMED_OUT` when the server did not answer.
    pub fn unsubscribe<I: IntoIterator<Item = RoomSubscription>>(
        &self,
        subscriptions: I,
    ) -> impl Future<Output = Result<(), Error>> + use<'_, I> {
        let selectors: Vec<_> = subscriptions.into_iter().map(|it| it.selector).collect();
        async move {
            self.0.rooms.change(selectors.iter().map(|it| (it.clone(), None)), None);
            let mut rest = selectors.iter().peekable();
            self.wait(|wishes| {
                while rest.next_if(|it| wishes.is_sent(it)).is_some() {}
                rest.peek().is_none()
            })
            .await?;
            let id = self.0.rooms.wishes().last_id();
            self.wait(|wishes| wishes.has_answers_up_to(id)).await
        }
    }

    async fn wait(&self, mut holds: impl FnMut(&Wishes) -> bool) -> Result<(), Error> {
        let deadline = Deadline::after(self.0.client.timeout);
        let driving = self.drive(|_, rooms| holds(&rooms.wishes()).then_some(()));
        let late = |_| Err(Error::timed_out("the request about rooms", deadline.timeout, None).indefinite());
        tokio::time::timeout_at(deadline.at, driving).await.unwrap_or_else(late)
    }

    /// Drives the stream until `result` has one.
    async fn drive<T>(
        &self,
        mut result: impl FnMut(&mut VecDeque<RelayEvent>, &RelayRooms) -> Option<T>,
    ) -> Result<T, Error> {
        let progress = &self.0.progress;
        loop {
            let woken = progress.0.notified();
            let has_turned = {
                let mut driver = self.driver();
                if let Some(result) = result(&mut driver.events, &self.0.rooms) {
                    return Ok(result);
                }
                driver.turn(&Waker::from(Arc::clone(progress)))
            };
            match has_turned {
                Poll::Pending => woken.await,
                Poll::Ready(turned) => {
                    progress.0.notify_waiters();
                    turned?;
                }
            }
        }
    }

    fn driver(&self) -> MutexGuard<'_, Driver> {
        self.0.driver.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Driver {
    fn turn(&mut self, waker: &Waker) -> Poll<Result<(), Error>> {
        let Some(turns) = &mut self.turns else {
            return Poll::Ready(Err(Error::new(
                Reason::BadRequest,
                "the subscriber was dropped: create another one",
            )));
        };
        turns.poll_next_unpin(&mut Context::from_waker(waker)).map(|turned| {
            let mut events = turned.expect("a relay never ends")?;
            if self.events.is_empty() {
                self.events = events;
            } else {
                self.events.append(&mut events);
            }
            Ok(())
        })
    }
}

impl fmt::Debug for SubscriberHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SubscriberHandle").finish_non_exhaustive()
    }
}
