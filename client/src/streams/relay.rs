//! A relay of rooms: one stream to a tablet server that stands for many listeners. A program that passes
//! messages on, such as an HTTP server, joins each room once, whatever the number of its listeners.
//!
//! ```text
//! listeners ──▶ RelayRooms::set ──▶ RoomRelay ──stream──▶ tablet server
//!     ▲                                  │
//!     └──────────── RelayEvent ──────────┘
//! ```
//!
//! - [`RelayRooms::set`] never waits. `wishes.rs` turns the changes into requests.
//! - While rooms are joined, messages of others come as before.
//! - When the stream breaks, the relay goes to another server and joins its rooms there. What was published
//!   meanwhile is missing, which [`RelayEvent::Missed`] reports.

use super::relay_event::RelayEvent;
use super::room::RoomMember;
use super::wishes::{Refusal, Want, Wishes};
use crate::client::Client;
use crate::connections::{Backoff, Deadline, Subscription, in_time};
use crate::error::Error;
use crate::limits::{SUBSCRIBE_REQUESTS_WAITING, USER_ROOM_CREDIT_BYTES};
use crate::routes::Lately;
use bytes::Bytes;
use ebla_kernel::room::selector::Selector;
use ebla_proto::error::Reason;
use ebla_proto::subscription::ROOMS;
use ebla_proto::v1;
use ebla_proto::v1::room_message::Presence;
use futures::StreamExt as _;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::{Notify, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

/// The rooms of a relay. Clones share them.
#[derive(Clone, Default, Debug)]
pub struct RelayRooms(Arc<Shared>);

#[derive(Default, Debug)]
struct Shared {
    wishes: Mutex<Wishes>,
    news: Notify,
    /// Notified after each request, and when a frame with answers has come or has been handled.
    progress: Notify,
}

impl RelayRooms {
    /// Says how many listeners a room has now; without any the relay leaves it. The name of the room must
    /// have been checked. Whether everything that is published there comes already: otherwise a
    /// [`RelayEvent::Joined`] tells when it does.
    pub fn set(&self, room: Bytes, listeners: u32) -> bool {
        let is_joined = self.wishes().set(
            Selector::room(room),
            (listeners > 0).then_some(Want::Listeners(listeners)),
            None,
        );
        self.0.news.notify_one();
        is_joined
    }

    /// Waits until the server counts the listeners that were set for a room. It waits as long as no server answers.
    pub async fn confirmed(&self, room: &Bytes) {
        self.until(|wishes| wishes.is_sent(&Selector::room(room.clone()))).await;
        let asked = self.wishes().last_id();
        self.until(|wishes| wishes.has_answers_up_to(asked)).await;
    }

    /// Waits until the reader of the relay has handled every message that its server has queued so far, or the loss of the stream.
    /// A listener that is added afterwards gets no message whose publisher had its answer before this call.
    ///
    /// It takes one round trip: a server queues answers behind earlier messages, whichever leader has sent those.
    pub async fn barrier(&self) {
        let Some(id) = self.wishes().barrier() else { return };
        self.0.news.notify_one();
        self.until(|wishes| wishes.handled >= id).await;
    }

    pub(super) fn change(
        &self,
        wants: impl Iterator<Item = (Selector, Option<Want>)>,
        refusal: Option<&Refusal>,
    ) {
        let mut wishes = self.wishes();
        wants.for_each(|(selector, want)| _ = wishes.set(selector, want, refusal));
        self.0.news.notify_one();
    }

    async fn until(&self, holds: impl Fn(&Wishes) -> bool) {
        loop {
            let progress = self.0.progress.notified();
            if holds(&self.wishes()) {
                return;
            }
            progress.await;
        }
    }

    pub(super) fn wishes(&self) -> MutexGuard<'_, Wishes> {
        self.0.wishes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The stream of a relay. It makes progress while [`Self::next`] is called.
#[derive(Debug)]
pub struct RoomRelay {
    client: Client,
    rooms: RelayRooms,
    link: Option<Stream>,
    events: VecDeque<RelayEvent>,
}

/// The way to a server.
#[derive(Debug)]
enum Stream {
    /// A channel always has space for 32 items, so the requests are boxed.
    Own(mpsc::Sender<Box<v1::SubscribeRequest>>, Box<Streaming<v1::SubscribeResponse>>),
    /// That of a gateway's user.
    Shared(Subscription),
}

impl Stream {
    async fn open(client: &Client, address: &str, deadline: Deadline) -> Result<Self, Error> {
        if let Some(users) = client.router().users() {
            let opening = users.subscriptions.open(client.channels(), address, ROOMS, &());
            return Ok(Self::Shared(in_time("the subscription", deadline, opening).await?));
        }
        let (requests, waiting) = mpsc::channel(SUBSCRIBE_REQUESTS_WAITING);
        let mut rooms = client.rooms_at(address)?;
        let opening = rooms.subscribe(ReceiverStream::new(waiting).map(unboxed));
        Ok(Self::Own(requests, Box::new(in_time("the subscription", deadline, opening).await?.into_inner())))
    }

    /// Takes a frame, or sends the next request of `rooms` and gives none.
    async fn turn(&mut self, rooms: &RelayRooms) -> Result<Option<v1::SubscribeResponse>, Error> {
        let is_idle = rooms.wishes().is_idle();
        let lost = || Error::new(Reason::Unavailable, "the connection was lost").indefinite();
        match self {
            Self::Shared(subscription) if !is_idle => {
                rooms.wishes().request().inspect(|request| subscription.request(request));
                Ok(None)
            }
            Self::Shared(subscription) => tokio::select! {
                frame = subscription.message() => frame?.ok_or_else(lost).map(Some),
                () = rooms.0.news.notified() => Ok(None),
            },
            Self::Own(requests, frames) => tokio::select! {
                frame = frames.message() => frame?.ok_or_else(lost).map(Some),
                // If the stream has ended, the frames tell why.
                Ok(permit) = requests.reserve(), if !is_idle => {
                    if let Some(request) = rooms.wishes().request() {
                        permit.send(Box::new(request));
                    }
                    Ok(None)
                }
                () = rooms.0.news.notified(), if is_idle => Ok(None),
            },
        }
    }
}

#[expect(clippy::boxed_local, reason = "it empties the channel's boxes")]
fn unboxed(request: Box<v1::SubscribeRequest>) -> v1::SubscribeRequest {
    *request
}

impl Client {
    /// A relay without rooms, and the place where they are named.
    #[must_use]
    pub fn relay(&self) -> (RoomRelay, RelayRooms) {
        let rooms = RelayRooms::default();
        rooms.wishes().credit = self.router().users().map(|_| USER_ROOM_CREDIT_BYTES);
        let relay =
            RoomRelay { client: self.clone(), rooms: rooms.clone(), link: None, events: VecDeque::new() };
        (relay, rooms)
    }
}

impl RoomRelay {
    /// The next event. Call it again after an error, too: it then tries to connect again.
    ///
    /// # Errors
    /// `UNAUTHENTICATED` when the access token is not accepted, `UNAVAILABLE` when no server can be reached.
    pub async fn next(&mut self) -> Result<RelayEvent, Error> {
        loop {
            if let Some(event) = self.events.pop_front() {
                return Ok(event);
            }
            self.events = VecDeque::new();
            if self.rooms.wishes().note_handled() {
                self.rooms.0.progress.notify_waiters();
            }
            self.events = self.turn().await?;
        }
    }

    /// Connects, sends a request or takes a frame.
    pub(super) async fn turn(&mut self) -> Result<VecDeque<RelayEvent>, Error> {
        let Some(link) = &mut self.link else {
            // Without a listener there is nothing to hear.
            while !self.rooms.wishes().are_wanted() {
                self.rooms.0.news.notified().await;
            }
            return Box::pin(self.connect()).await.map(|()| VecDeque::new());
        };
        let turned = link.turn(&self.rooms).await;
        let mut wishes = self.rooms.wishes();
        if !matches!(&turned, Ok(Some(frame)) if frame.answers.is_empty()) {
            self.rooms.0.progress.notify_waiters();
        }
        Ok(match turned {
            Ok(frame) => frame.map(|frame| events_of(&mut wishes, frame)).unwrap_or_default(),
            Err(error) => {
                self.link = None;
                [RelayEvent::Lost(wishes.lose(), error)].into()
            }
        })
    }

    /// Users who connect at about the same time share one lookup.
    async fn servers(&self, is_first_try: bool, deadline: Deadline) -> Result<Vec<String>, Error> {
        let found = self.client.router().users().map(|users| &users.found_rooms);
        if is_first_try && found.is_some_and(Lately::holds) {
            return Ok(self.client.router().servers());
        }
        self.client.room_servers(deadline).await.inspect(|_| found.into_iter().for_each(Lately::note))
    }

    /// Goes to the first tablet server that can be reached, where all rooms have to be joined again.
    pub(super) async fn connect(&mut self) -> Result<(), Error> {
        let deadline = Deadline::after(self.client.timeout);
        let (mut backoff, mut is_first_try) = (Backoff::new(), true);
        loop {
            let mut last = Error::new(Reason::Unavailable, "no tablet server is known");
            let mut refused = None;
            for address in self.servers(std::mem::take(&mut is_first_try), deadline).await? {
                match Stream::open(&self.client, &address, deadline.for_one_server()).await {
                    Ok(link) => {
                        self.rooms.wishes().address = Some(address);
                        self.link = Some(link);
                        return Ok(());
                    }
                    // Another server may know a newer token, or take this connection.
                    Err(error) if is_refusal(&error) => refused = Some(error),
                    Err(error) => last = error,
                }
            }
            if let Some(refused) = refused {
                return Err(refused);
            }
            if !backoff.pause(deadline, &last).await {
                return Err(Error::timed_out("the subscription", deadline.timeout, Some(&last)));
            }
        }
    }
}

fn events_of(wishes: &mut Wishes, frame: v1::SubscribeResponse) -> VecDeque<RelayEvent> {
    let v1::SubscribeResponse { answers, messages, missed, missed_prefixes } = frame;
    let mut events = VecDeque::with_capacity(messages.len());
    events.extend(answers.into_iter().flat_map(|answer| wishes.hear(answer)));
    let prefixes = missed_prefixes.into_iter().map(|name| Selector { name, is_prefix: true, group: None });
    let missed: Vec<_> = missed.into_iter().map(Selector::room).chain(prefixes).collect();
    events.extend((!missed.is_empty()).then_some(RelayEvent::Missed(missed)));
    if !messages.is_empty() {
        events.extend(wishes.warning());
    }
    events.extend(messages.into_iter().map(|mut wire| match wire.presence.take() {
        None => RelayEvent::Message(wire.into()),
        Some(Presence::Joined(member)) => RelayEvent::MemberJoined(RoomMember::of(wire.room, *member)),
        Some(Presence::Left(member)) => RelayEvent::MemberLeft(RoomMember::of(wire.room, *member)),
    }));
    events
}

/// Whether a server does not let the client into its rooms, however often it asks.
fn is_refusal(error: &Error) -> bool {
    matches!(
        error.reason(),
        Reason::Unauthenticated | Reason::PermissionDenied | Reason::BadRequest | Reason::LimitReached
    )
}
