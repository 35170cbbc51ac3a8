//! A relay of rooms: one stream to a tablet server that stands for many listeners. A program that passes
//! messages on, such as an HTTP server, joins each room once, whatever the number of its listeners.
//!
//! ```text
//! listeners ──▶ RelayRooms::set ──▶ RoomRelay ──stream──▶ tablet server
//!     ▲                                  │
//!     └──────────── RelayEvent ──────────┘
//! ```
//!
//! - [`RelayRooms::set`] never waits. Changes of the same room become one, and many rooms share a request.
//! - While rooms are joined, messages of others come as before.
//! - When the stream breaks, the relay goes to another server and joins its rooms there. What was published
//!   meanwhile is missing. [`RoomRelay::next_update`] reports that.

use super::room::{Link, RoomMessage, is_refusal, messages};
use crate::client::Client;
use crate::connections::{Backoff, Deadline, Subscription, in_time};
use crate::error::Error;
use crate::limits::{ROOMS_PER_REQUEST, USER_ROOM_CREDIT_BYTES};
use crate::routes::Lately;
use bytes::Bytes;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::subscription::ROOMS;
use ebla_proto::v1;
use prost::Message as _;
use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::Notify;

/// The rooms of a relay. Clones share them.
#[derive(Clone, Default, Debug)]
pub struct RelayRooms(Arc<Shared>);

#[derive(Default, Debug)]
struct Shared {
    rooms: Mutex<Rooms>,
    news: Notify,
    /// Notified after each request, and when a frame with answers has come or has been handled.
    progress: Notify,
}

impl RelayRooms {
    /// Says how many listeners a room has now; without any the relay leaves it. The name of the room must
    /// have been checked. Whether everything that is published there comes already: otherwise a
    /// [`RelayEvent::Joined`] tells when it does.
    pub fn set(&self, room: Bytes, listeners: u32) -> bool {
        let is_joined = self.rooms().set(room, listeners);
        self.0.news.notify_one();
        is_joined
    }

    /// Waits until the server counts the listeners that were set for a room. It waits as long as no server answers.
    pub async fn confirmed(&self, room: &Bytes) {
        self.until(|rooms| !rooms.changed.contains(room) && !rooms.alone.contains(room)).await;
        let asked = self.rooms().next_id;
        self.until(|rooms| rooms.open.keys().all(|id| *id > asked)).await;
    }

    /// Waits until the reader of the relay has handled every message that its server has queued so far, or the loss of the stream.
    /// A listener that is added afterwards gets no message whose publisher had its answer before this call.
    ///
    /// It takes one round trip: a server queues answers behind earlier messages, whichever leader has sent those.
    pub async fn barrier(&self) {
        let Some(id) = self.rooms().barrier() else { return };
        self.0.news.notify_one();
        self.until(|rooms| rooms.handled >= id).await;
    }

    async fn until(&self, holds: impl Fn(&Rooms) -> bool) {
        loop {
            let progress = self.0.progress.notified();
            if holds(&self.rooms()) {
                return;
            }
            progress.await;
        }
    }

    fn rooms(&self) -> MutexGuard<'_, Rooms> {
        self.0.rooms.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// What comes to a relay.
#[derive(Debug)]
pub enum RelayEvent {
    /// A message of a room.
    Message(RoomMessage),
    /// What is published to these rooms from now on comes here. It is told again after a lost stream.
    Joined(Vec<Bytes>),
    /// The server does not let the relay into this room, which it has given up.
    Refused(Bytes, Error),
}

/// An event, or a gap.
#[derive(Debug)]
#[non_exhaustive]
pub enum RelayUpdate {
    /// What [`RoomRelay::next`] gives.
    Event(RelayEvent),
    /// Messages of these rooms may be missing: the stream broke, or a server has reported a loss in channels of a Redis table.
    /// The relay stays in them.
    Missed(Vec<Bytes>),
}

/// What is wanted of each room, and what the server of the present stream knows of it.
#[derive(Default, Debug)]
struct Rooms {
    known: HashMap<Bytes, Wish>,
    /// Rooms that the next requests name.
    changed: BTreeSet<Bytes>,
    /// Rooms of a request that was refused: one of them may be the reason, so each goes alone.
    alone: VecDeque<Bytes>,
    /// The requests that are not answered yet: their rooms to join, and their bytes.
    open: HashMap<u64, (Vec<Bytes>, usize)>,
    open_bytes: usize,
    /// The most of those bytes, if the stream shares its connection.
    credit: Option<usize>,
    next_id: u64,
    /// The greatest id that was answered, or lost with its stream.
    answered: u64,
    /// Its value when the reader had last handled all events: `handled <= answered <= next_id`.
    handled: u64,
    /// The next request is a barrier. It names no room, so its answer waits for no leader.
    wants_barrier: bool,
    has_stream: bool,
}

#[derive(Default, Debug)]
struct Wish {
    listeners: u32,
    /// The number that the server was told last.
    told: u32,
    /// The request by which the stream joins the room. Answers to earlier ones are about a former stay.
    asked: Option<u64>,
    is_joined: bool,
}

impl Rooms {
    fn set(&mut self, room: Bytes, listeners: u32) -> bool {
        let wish = self.known.entry(room.clone()).or_default();
        wish.listeners = listeners;
        let is_joined = wish.is_joined;
        if listeners == 0 && wish.told == 0 {
            // No server has heard of it. While none can be reached, no request would remove it.
            self.known.remove(&room);
            self.changed.remove(&room);
        } else {
            self.changed.insert(room);
        }
        is_joined
    }

    /// Asks for a barrier, and gives its id. Without a stream, no message is in flight.
    fn barrier(&mut self) -> Option<u64> {
        self.wants_barrier = self.has_stream;
        self.has_stream.then_some(self.next_id + 1)
    }

    /// The reader has handled all events. Tells whether that may complete a barrier.
    fn note_handled(&mut self) -> bool {
        std::mem::replace(&mut self.handled, self.answered) < self.answered
    }

    fn are_wanted(&self) -> bool {
        self.known.values().any(|wish| wish.listeners > 0)
    }

    fn is_idle(&self) -> bool {
        (self.changed.is_empty() && self.alone.is_empty() && !self.wants_barrier) || !self.has_credit(0)
    }

    fn has_credit(&self, spent: usize) -> bool {
        self.credit.is_none_or(|credit| self.open_bytes + spent < credit)
    }

    /// The rooms of the next request.
    fn take_changed(&mut self) -> Vec<Bytes> {
        let (mut rooms, mut bytes) = (Vec::new(), 0);
        while rooms.len() < ROOMS_PER_REQUEST
            && self.has_credit(bytes)
            && let Some(room) = self.changed.pop_first()
        {
            bytes += rooms.push_mut(room).len();
        }
        if self.changed.is_empty() {
            // An empty tree keeps its last node.
            self.changed = BTreeSet::new();
        }
        rooms
    }

    /// The next request; none when what has changed makes no difference.
    fn request(&mut self) -> Option<v1::SubscribeRequest> {
        let id = self.next_id + 1;
        let mut request = v1::SubscribeRequest { id, ..Default::default() };
        if std::mem::take(&mut self.wants_barrier) {
            return Some(self.note_sent(request));
        }
        let named: Vec<Bytes> = match self.alone.pop_front() {
            Some(alone) => vec![alone],
            None => self.take_changed(),
        };
        for room in named {
            let Some(wish) = self.known.get_mut(&room) else { continue };
            if wish.listeners == 0 {
                let is_known = wish.told > 0;
                self.known.remove(&room);
                request.leave.extend(is_known.then_some(room));
            } else if wish.listeners != wish.told {
                wish.told = wish.listeners;
                wish.asked.get_or_insert(id);
                request.listeners.push(wish.listeners);
                request.join.push(room);
            }
        }
        if request.join.is_empty() && request.leave.is_empty() {
            return None;
        }
        Some(self.note_sent(request))
    }

    fn note_sent(&mut self, request: v1::SubscribeRequest) -> v1::SubscribeRequest {
        self.next_id = request.id;
        self.open_bytes += request.encoded_len();
        self.open.insert(request.id, (request.join.clone(), request.encoded_len()));
        request
    }

    /// What an answer says of the rooms of its request.
    fn hear(&mut self, answer: v1::SubscribeAnswer) -> Option<RelayEvent> {
        let (mut rooms, bytes) = self.open.remove(&answer.id)?;
        self.answered = self.answered.max(answer.id);
        self.open_bytes -= bytes;
        self.open.shrink_to(2 * self.open.len());
        // Others were left since.
        rooms.retain(|room| {
            self.known.get(room).is_some_and(|wish| wish.asked.is_some_and(|asked| asked <= answer.id))
        });
        let Some(error) = answer.error else {
            for room in &rooms {
                self.known.entry(room.clone()).or_default().is_joined = true;
            }
            return (!rooms.is_empty()).then_some(RelayEvent::Joined(rooms));
        };
        if rooms.len() > 1 {
            for room in rooms {
                let wish = self.known.entry(room.clone()).or_default();
                (wish.told, wish.asked) = (0, None);
                self.alone.push_back(room);
            }
            return None;
        }
        let room = rooms.pop()?;
        // A server that did not answer in time may have joined it: it is left for certain.
        self.set(room.clone(), 0);
        Some(RelayEvent::Refused(room, Error::from_api(ApiError::from(error))))
    }

    /// The stream has broken. Gives the rooms that it had joined.
    fn lose(&mut self) -> Vec<Bytes> {
        // This also ends a barrier that was not sent yet.
        self.next_id += 1;
        (self.answered, self.wants_barrier, self.has_stream) = (self.next_id, false, false);
        let mut joined = Vec::new();
        for (room, wish) in &mut self.known {
            joined.extend(std::mem::take(&mut wish.is_joined).then(|| room.clone()));
        }
        joined
    }

    /// A new stream has joined nothing.
    fn begin(&mut self) {
        self.has_stream = true;
        for wish in self.known.values_mut() {
            (wish.told, wish.asked, wish.is_joined) = (0, None, false);
        }
        self.changed = self.known.keys().cloned().collect();
        (self.alone, self.open, self.open_bytes) = (VecDeque::new(), HashMap::new(), 0);
    }
}

/// The stream of a relay. It makes progress while [`Self::next`] is called.
#[derive(Debug)]
pub struct RoomRelay {
    client: Client,
    rooms: RelayRooms,
    link: Option<Stream>,
    events: VecDeque<RelayUpdate>,
}

/// The way to a server.
#[derive(Debug)]
enum Stream {
    Own(Box<Link>),
    /// That of a gateway's user.
    Shared(Subscription),
}

impl Stream {
    async fn open(client: &Client, address: &str, deadline: Deadline) -> Result<Self, Error> {
        let Some(users) = client.router().users() else {
            return Ok(Self::Own(Box::new(Link::open(client, address, deadline).await?)));
        };
        let opening = users.subscriptions.open(client.channels(), address, ROOMS, &());
        Ok(Self::Shared(in_time("the subscription", deadline, opening).await?))
    }

    /// Takes a frame, or sends the next request of `rooms`.
    async fn turn(&mut self, rooms: &RelayRooms) -> Turn {
        let is_idle = rooms.rooms().is_idle();
        let heard = |frame: Result<Option<_>, _>| frame.ok().flatten().map_or(Turn::Lost, Turn::Frame);
        match self {
            Self::Shared(subscription) if !is_idle => {
                rooms.rooms().request().inspect(|request| subscription.request(request));
                Turn::Asked
            }
            Self::Shared(subscription) => tokio::select! {
                frame = subscription.message() => heard(frame),
                () = rooms.0.news.notified() => Turn::Asked,
            },
            Self::Own(link) => tokio::select! {
                frame = link.frames.message() => heard(frame),
                permit = link.requests.reserve(), if !is_idle => {
                    let Ok(permit) = permit else { return Turn::Lost };
                    if let Some(request) = rooms.rooms().request() {
                        permit.send(Box::new(request));
                    }
                    Turn::Asked
                }
                () = rooms.0.news.notified(), if is_idle => Turn::Asked,
            },
        }
    }
}

/// One turn of a relay.
enum Turn {
    Frame(v1::SubscribeResponse),
    Lost,
    /// There is something to ask, or it was asked.
    Asked,
}

impl Client {
    /// A relay without rooms, and the place where they are named.
    #[must_use]
    pub fn relay(&self) -> (RoomRelay, RelayRooms) {
        let rooms = RelayRooms::default();
        rooms.rooms().credit = self.router().users().map(|_| USER_ROOM_CREDIT_BYTES);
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
            if let RelayUpdate::Event(event) = self.next_update().await? {
                return Ok(event);
            }
        }
    }

    /// The same, but it also reports gaps.
    ///
    /// # Errors
    /// As [`Self::next`].
    pub async fn next_update(&mut self) -> Result<RelayUpdate, Error> {
        loop {
            if let Some(event) = self.events.pop_front() {
                return Ok(event);
            }
            self.events.shrink_to_fit();
            if self.rooms.rooms().note_handled() {
                self.rooms.0.progress.notify_waiters();
            }
            let Some(link) = &mut self.link else {
                // Without a listener there is nothing to hear.
                while !self.rooms.rooms().are_wanted() {
                    self.rooms.0.news.notified().await;
                }
                Box::pin(self.connect()).await?;
                continue;
            };
            match link.turn(&self.rooms).await {
                Turn::Frame(mut frame) => {
                    let answers = std::mem::take(&mut frame.answers);
                    let mut rooms = self.rooms.rooms();
                    if !answers.is_empty() {
                        self.rooms.0.progress.notify_waiters();
                    }
                    self.events.extend(
                        answers.into_iter().filter_map(|answer| rooms.hear(answer)).map(RelayUpdate::Event),
                    );
                    if !frame.missed.is_empty() {
                        self.events.push_back(RelayUpdate::Missed(std::mem::take(&mut frame.missed)));
                    }
                    self.events.extend(messages(frame).map(RelayEvent::Message).map(RelayUpdate::Event));
                }
                Turn::Lost => {
                    self.link = None;
                    return Ok(RelayUpdate::Missed(self.rooms.rooms().lose()));
                }
                Turn::Asked => self.rooms.0.progress.notify_waiters(),
            }
        }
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
    async fn connect(&mut self) -> Result<(), Error> {
        let deadline = Deadline::after(self.client.timeout);
        let (mut backoff, mut is_first_try) = (Backoff::new(), true);
        loop {
            let mut last = Error::new(Reason::Unavailable, "no tablet server is known");
            let mut refused = None;
            for address in self.servers(std::mem::take(&mut is_first_try), deadline).await? {
                match Stream::open(&self.client, &address, deadline).await {
                    Ok(link) => {
                        self.rooms.rooms().begin();
                        self.link = Some(link);
                        return Ok(());
                    }
                    // Another server may know a newer token.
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

#[cfg(test)]
mod tests {
    use super::*;

    fn name(room: &'static str) -> Bytes {
        Bytes::from_static(room.as_bytes())
    }

    fn accept(id: u64) -> v1::SubscribeAnswer {
        v1::SubscribeAnswer { id, error: None }
    }

    fn refuse(id: u64) -> v1::SubscribeAnswer {
        v1::SubscribeAnswer { id, error: Some(ApiError::new(Reason::PermissionDenied, "no").into()) }
    }

    fn joined(event: Option<RelayEvent>) -> Vec<Bytes> {
        match event {
            Some(RelayEvent::Joined(rooms)) => rooms,
            Some(RelayEvent::Message(_) | RelayEvent::Refused(..)) | None => Vec::new(),
        }
    }

    #[test]
    fn a_lost_stream_names_the_rooms_that_it_had_joined() {
        let mut rooms = Rooms::default();
        rooms.set(name("joined"), 1);
        let id = rooms.request().unwrap().id;
        rooms.hear(accept(id));
        rooms.set(name("wanted"), 1);
        assert_eq!(rooms.lose(), [name("joined")]);
        assert!(!rooms.set(name("joined"), 2), "a new listener waits for the next stream");
    }

    #[test]
    fn rooms_share_a_request_and_the_last_number_counts() {
        let mut rooms = Rooms::default();
        for (room, listeners) in [("a", 1), ("b", 1), ("a", 2), ("c", 1), ("c", 0)] {
            assert!(!rooms.set(name(room), listeners));
        }
        assert_eq!(rooms.known.len(), 2, "rooms that come and go without a server leave nothing");
        let request = rooms.request().unwrap();
        assert_eq!((&request.join, &request.listeners), (&vec![name("a"), name("b")], &vec![2, 1]));
        assert!(request.leave.is_empty() && rooms.is_idle(), "the server never heard of c");
        assert_eq!(joined(rooms.hear(accept(request.id))), [name("a"), name("b")]);
        assert!(rooms.set(name("a"), 3), "further listeners hear everything at once");
        assert_eq!(rooms.request().unwrap().listeners, [3]);
    }

    #[test]
    fn a_barrier_ends_behind_its_answer_or_with_its_stream() {
        let mut rooms = Rooms::default();
        assert_eq!(rooms.barrier(), None);
        rooms.begin();
        rooms.set(name("without a leader"), 1);
        let join = rooms.request().unwrap();
        let id = rooms.barrier().unwrap();
        assert!(rooms.barrier() == Some(id) && !rooms.is_idle(), "callers share it");
        assert_eq!(rooms.request(), Some(v1::SubscribeRequest { id, ..Default::default() }));
        let unsent = rooms.barrier().unwrap();
        rooms.hear(accept(id));
        assert!(rooms.handled < id, "the frame may have earlier messages");
        assert!(rooms.note_handled() && (id..unsent).contains(&rooms.handled));
        rooms.hear(accept(join.id));
        assert!(!rooms.note_handled() && rooms.handled == id);
        rooms.lose();
        assert!(rooms.note_handled() && rooms.handled >= unsent && rooms.barrier().is_none());
        rooms.begin();
        assert!(rooms.barrier().unwrap() > rooms.handled);
    }

    #[test]
    fn a_request_waits_for_credit() {
        let mut rooms = Rooms { credit: Some(4), ..Rooms::default() };
        for room in ["aa", "bb", "cc"] {
            rooms.set(name(room), 1);
        }
        let first = rooms.request().unwrap();
        assert!(first.join == [name("aa"), name("bb")] && rooms.is_idle());
        rooms.hear(accept(first.id));
        assert!(!rooms.is_idle());
        assert_eq!(rooms.request().unwrap().join, [name("cc")]);
    }

    #[test]
    fn a_room_that_was_left_is_joined_anew() {
        let mut rooms = Rooms::default();
        rooms.set(name("a"), 1);
        let first = rooms.request().unwrap();
        // The last listener goes and another one comes before the relay has looked.
        rooms.set(name("a"), 0);
        rooms.set(name("a"), 1);
        assert_eq!(rooms.request(), None);
        rooms.set(name("a"), 0);
        assert_eq!(rooms.request().unwrap().leave, [name("a")]);
        assert!(!rooms.set(name("a"), 1));
        let second = rooms.request().unwrap();
        assert!(joined(rooms.hear(accept(first.id))).is_empty(), "it is about the former stay");
        assert_eq!(joined(rooms.hear(accept(second.id))), [name("a")]);
        rooms.begin();
        assert!(!rooms.set(name("a"), 1), "a new stream has joined nothing");
        assert_eq!(rooms.request().unwrap().join, [name("a")]);
    }

    #[test]
    fn a_room_that_is_refused_keeps_no_other_one_out() {
        let mut rooms = Rooms::default();
        for room in ["a", "forbidden", "z"] {
            rooms.set(name(room), 1);
        }
        let all = rooms.request().unwrap();
        assert!(rooms.hear(refuse(all.id)).is_none());
        let (mut heard, mut left) = (Vec::new(), Vec::new());
        while let Some(request) = rooms.request() {
            assert!(request.join.len() <= 1);
            let is_forbidden = request.join.contains(&name("forbidden"));
            left.extend(request.leave);
            match rooms.hear(if is_forbidden { refuse(request.id) } else { accept(request.id) }) {
                Some(RelayEvent::Refused(room, _)) => assert_eq!(room, name("forbidden")),
                event => heard.extend(joined(event)),
            }
        }
        assert_eq!((heard, left), (vec![name("a"), name("z")], vec![name("forbidden")]));
    }
}
