//! The rooms of this server: their names, who is in them, and the core that decides about their
//! bits. One lock, held for lookups and steps of the core and never while something is sent.

use super::members::{Member, Members, Parcel, Subscriber, Unsent};
use super::message::Message;
use crate::host::mailbox::Mailbox;
use crate::limits;
use crate::request::Node;
use bytes::Bytes;
use ebla_kernel::ids::Tick;
use ebla_kernel::room::SubSeq;
use ebla_kernel::room::selector::Selector;
use ebla_kernel::room::subscriptions::{Effect, Input, RoomId, Subscriptions};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use hashbrown::{HashMap, HashSet};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use tokio::sync::Notify;

/// The name of a room, kept once.
pub type Name = Arc<[u8]>;

/// Something to be said of a bit.
#[derive(Clone, Debug)]
pub struct BitOrder {
    /// The room.
    pub room: RoomId,
    /// Its name.
    pub name: Name,
    /// The sequence that it is about.
    pub sub_seq: SubSeq,
    /// Whether the bit is to be cleared.
    pub is_clear: bool,
}

/// A request of a subscriber that waits for bits, and for whatever else its subscriptions need.
pub struct JoinRequest {
    id: u64,
    waits: AtomicU32,
    is_answered: AtomicBool,
    mailbox: Arc<Mailbox<Parcel>>,
    deadline: Tick,
}

impl JoinRequest {
    /// It waits for its caller, so that it is not answered half way.
    pub fn new(id: u64, mailbox: Arc<Mailbox<Parcel>>, now: Tick) -> Arc<Self> {
        let deadline = now.plus_ms(limits::ROOM_JOIN_TIMEOUT_MS);
        Arc::new(Self {
            id,
            waits: AtomicU32::new(1),
            is_answered: AtomicBool::new(false),
            mailbox,
            deadline,
        })
    }

    /// Lets it wait for a task too.
    pub fn wait_for(
        self: &Arc<Self>,
        node: &Node,
        task: impl Future<Output = Result<(), ApiError>> + Send + 'static,
    ) {
        self.waits.fetch_add(1, Ordering::AcqRel);
        let request = Arc::clone(self);
        node.spawn(
            async move { task.await.map_or_else(|error| request.fail(error), |()| request.arrived()) },
        );
    }

    /// One thing less to wait for.
    pub fn arrived(&self) {
        if self.waits.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.answer(None);
        }
    }

    /// Only the first failure is told.
    pub fn fail(&self, error: ApiError) {
        self.answer(Some(error));
    }

    fn answer(&self, error: Option<ApiError>) {
        if !self.is_answered.swap(true, Ordering::AcqRel) {
            let answer = v1::SubscribeAnswer { id: self.id, error: error.map(Into::into) };
            self.mailbox.put_or_end(Parcel::Answer(Box::new(answer)), super::PARCEL_BYTES);
        }
    }
}

/// The rooms of one stream.
#[derive(Default)]
pub struct Joined {
    rooms: HashSet<RoomId>,
}

impl Joined {
    /// How many they are.
    pub fn len(&self) -> usize {
        self.rooms.len()
    }
}

/// Bounds of subscriptions.
#[derive(Clone, Copy, Debug)]
pub struct RoomLimits {
    /// Subscriptions of one stream.
    pub per_stream: usize,
    /// Subscriptions of one server.
    pub per_server: usize,
}

/// All rooms of this server.
pub struct Registry {
    state: Mutex<State>,
    limits: RoomLimits,
    next_subscriber: AtomicU64,
    /// Told when there is something to say of bits.
    pub ordered: Notify,
}

struct State {
    by_name: HashMap<Name, RoomId>,
    rooms: Vec<Room>,
    free: Vec<RoomId>,
    core: Subscriptions,
    effects: Vec<Effect>,
    orders: Vec<BitOrder>,
    waiting: HashMap<RoomId, Vec<Arc<JoinRequest>>>,
    /// When subscribers that wait too long were last looked for.
    waiting_seen: Tick,
    subscriptions: usize,
}

#[derive(Clone, Default)]
struct Room {
    name: Name,
    members: Members,
    /// Its row was lost, and its members have not been told yet.
    is_broken: bool,
}

impl Registry {
    /// A registry without rooms. `jitter` is a random number.
    #[must_use]
    pub fn new(now: Tick, jitter: u64, limits: RoomLimits) -> Self {
        let state = State {
            by_name: HashMap::new(),
            rooms: Vec::new(),
            free: Vec::new(),
            core: Subscriptions::new(now, jitter),
            effects: Vec::new(),
            orders: Vec::new(),
            waiting: HashMap::new(),
            waiting_seen: now,
            subscriptions: 0,
        };
        let next_subscriber = AtomicU64::new(1);
        Self { state: Mutex::new(state), limits, next_subscriber, ordered: Notify::new() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no holder of this lock panics")
    }

    /// A new stream.
    #[must_use]
    pub fn subscriber(&self, from: String) -> Arc<Subscriber> {
        let number = self.next_subscriber.fetch_add(1, Ordering::Relaxed);
        Arc::new(Subscriber {
            number,
            from,
            mailbox: Mailbox::new(limits::SUBSCRIBER_BYTES_WAITING_MAX),
            overflow: OnceLock::new(),
        })
    }

    /// How many of these rooms are new to a stream.
    ///
    /// # Errors
    /// `LIMIT_REACHED` if the stream cannot join so many more.
    pub fn count_new<'a>(
        &self,
        joined: &Joined,
        names: impl Iterator<Item = &'a Bytes>,
    ) -> Result<usize, ApiError> {
        let (state, most) = (self.state(), self.limits.per_stream);
        let more = names.filter(|name| !state.is_in(joined, name)).count();
        if joined.len() + more > most {
            let hint = format!(
                "this stream is at its limit of {most} subscriptions: use another stream, or leave rooms first"
            );
            return Err(ApiError::new(Reason::LimitReached, hint));
        }
        Ok(more)
    }

    /// Adds a stream to rooms. Its request waits for their bits.
    pub fn join(
        &self,
        now: Tick,
        joined: &mut Joined,
        members: Vec<(Bytes, Member)>,
        request: &Arc<JoinRequest>,
    ) {
        let mut state = self.state();
        members.into_iter().for_each(|(name, member)| state.join(now, member, joined, &name, request));
        self.tell(&state);
    }

    /// Takes a stream out of rooms.
    pub fn leave(&self, now: Tick, subscriber: u64, joined: &mut Joined, names: &[Bytes]) {
        let mut state = self.state();
        names.iter().for_each(|name| state.leave(now, subscriber, joined, name));
        self.tell(&state);
    }

    /// Takes a stream out of all its rooms, and returns their names.
    pub fn gone(&self, now: Tick, subscriber: u64, joined: Joined) -> Vec<Name> {
        let (rooms, mut names) = (Vec::from_iter(joined.rooms), Vec::new());
        for some in rooms.chunks(limits::ROOMS_PER_LOCK) {
            let mut state = self.state();
            names.extend(some.iter().map(|room| Arc::clone(&state.rooms[room.0 as usize].name)));
            some.iter().for_each(|room| state.leave_room(now, subscriber, *room));
            self.tell(&state);
        }
        names
    }

    /// Sends a message to the members of its room here; none when the room has none.
    #[must_use]
    pub fn deliver(&self, message: &Arc<Message>, unsent: &mut Vec<Unsent>) -> Option<u64> {
        let members = {
            let mut state = self.state();
            let at = state.by_name.get(&message.room[..])?.0 as usize;
            state.rooms[at].report_break();
            state.rooms[at].members.clone()
        };
        match members {
            Members::None => None,
            members @ (Members::One(_) | Members::Many(_)) => Some(members.deliver(message, unsent)),
        }
    }

    /// Tells the members of the rooms that `is_meant` names that a message may be missing.
    pub fn report_missed(&self, is_meant: impl Fn(&[u8]) -> bool) {
        let meant: Vec<Room> =
            self.state().rooms.iter().filter(|room| is_meant(&room.name)).cloned().collect();
        for room in meant {
            room.members.report_missed(&room.selector());
        }
    }

    /// The members of a room here.
    #[must_use]
    pub fn members(&self, room: &[u8]) -> Members {
        let state = self.state();
        state.by_name.get(room).map(|room| state.rooms[room.0 as usize].members.clone()).unwrap_or_default()
    }

    /// Whether this server has a bit in a room, or wants one.
    #[must_use]
    pub fn has(&self, room: &[u8]) -> bool {
        self.state().by_name.contains_key(room)
    }

    /// Calls `visit` with the name of each room.
    pub fn visit(&self, mut visit: impl FnMut(&[u8])) {
        self.state().by_name.keys().for_each(|name| visit(name));
    }

    /// A message arrived for an empty room.
    pub fn stray(&self, now: Tick, room: &[u8], sub_seq: SubSeq) {
        let mut state = self.state();
        let room = state.number(room);
        state.step(now, Input::Stray(room, sub_seq));
        self.tell(&state);
    }

    /// Takes the answers about bits: whether each holds now.
    pub fn told(&self, now: Tick, orders: &[(BitOrder, bool)]) {
        let mut state = self.state();
        for (order, holds) in orders {
            let input = if *holds { Input::Done } else { Input::Failed };
            state.step(now, input(order.room, order.sub_seq));
        }
        self.tell(&state);
    }

    /// Another leads the rows that `is_meant` names. The history of those that `is_lost` names has broken.
    pub fn doubt(&self, now: Tick, is_meant: impl Fn(&[u8]) -> bool, is_lost: impl Fn(&[u8]) -> bool) {
        let mut state = self.state();
        let numbered = state.by_name.iter();
        let meant: Vec<RoomId> = numbered.filter(|(name, _)| is_meant(name)).map(|(_, room)| *room).collect();
        for id in meant {
            let room = &mut state.rooms[id.0 as usize];
            room.is_broken |= is_lost(&room.name);
            state.step(now, Input::Doubt(id));
        }
        self.tell(&state);
    }

    /// Time passes. Gives what is to be said of bits, and when to look again.
    #[must_use]
    pub fn look(&self, now: Tick) -> (Vec<BitOrder>, Option<Tick>) {
        let mut state = self.state();
        state.step(now, Input::Tick);
        state.give_up_waiting(now);
        (std::mem::take(&mut state.orders), state.core.next_deadline())
    }

    /// Subscriptions and rooms.
    #[must_use]
    pub fn totals(&self) -> (usize, usize) {
        let state = self.state();
        (state.subscriptions, state.by_name.len())
    }

    fn tell(&self, state: &State) {
        if !state.orders.is_empty() {
            self.ordered.notify_one();
        }
    }
}

impl Room {
    /// Tells of the lost row when messages come again: once the bit is confirmed, or before the first message.
    fn report_break(&mut self) {
        if std::mem::take(&mut self.is_broken) {
            self.members.report_missed(&self.selector());
        }
    }

    fn selector(&self) -> Selector {
        Selector::room(Bytes::from_owner(Arc::clone(&self.name)))
    }
}

impl State {
    fn is_in(&self, joined: &Joined, name: &[u8]) -> bool {
        self.by_name.get(name).is_some_and(|room| joined.rooms.contains(room))
    }

    /// The number of a room, a new one if need be.
    fn number(&mut self, name: &[u8]) -> RoomId {
        if let Some(room) = self.by_name.get(name) {
            return *room;
        }
        let name: Name = Arc::from(name);
        let room = self.free.pop().unwrap_or_else(|| {
            self.rooms.push(Room::default());
            let count = u32::try_from(self.rooms.len()).expect("subscriptions are bounded below that");
            RoomId(count - 1)
        });
        self.rooms[room.0 as usize].name = Arc::clone(&name);
        self.by_name.insert(name, room);
        room
    }

    fn join(
        &mut self,
        now: Tick,
        member: Member,
        joined: &mut Joined,
        name: &[u8],
        request: &Arc<JoinRequest>,
    ) {
        let room = self.number(name);
        self.rooms[room.0 as usize].members.insert(member);
        if joined.rooms.insert(room) {
            self.subscriptions += 1;
            self.step(now, Input::Join(room));
        }
        if !self.core.is_set(room) {
            request.waits.fetch_add(1, Ordering::AcqRel);
            self.waiting.entry(room).or_default().push(Arc::clone(request));
        }
    }

    fn leave(&mut self, now: Tick, subscriber: u64, joined: &mut Joined, name: &[u8]) {
        let Some(room) = self.by_name.get(name).copied() else { return };
        if joined.rooms.remove(&room) {
            self.leave_room(now, subscriber, room);
        }
    }

    fn leave_room(&mut self, now: Tick, subscriber: u64, room: RoomId) {
        self.subscriptions -= 1;
        self.rooms[room.0 as usize].members.remove(subscriber);
        self.step(now, Input::Leave(room));
    }

    fn step(&mut self, now: Tick, input: Input) {
        let mut effects = std::mem::take(&mut self.effects);
        self.core.step(now, input, &mut effects);
        for effect in effects.drain(..) {
            match effect {
                Effect::Set(room, sub_seq) => self.order(room, sub_seq, false),
                Effect::Clear(room, sub_seq) => self.order(room, sub_seq, true),
                Effect::Ready(room) => {
                    self.rooms[room.0 as usize].report_break();
                    for request in self.waiting.remove(&room).into_iter().flatten() {
                        request.arrived();
                    }
                }
                Effect::Forget(room) => self.forget(room),
            }
        }
        self.effects = effects;
    }

    fn order(&mut self, room: RoomId, sub_seq: SubSeq, is_clear: bool) {
        let name = Arc::clone(&self.rooms[room.0 as usize].name);
        self.orders.push(BitOrder { room, name, sub_seq, is_clear });
    }

    fn forget(&mut self, room: RoomId) {
        let gone = std::mem::take(&mut self.rooms[room.0 as usize]);
        self.by_name.remove(&gone.name);
        self.waiting.remove(&room);
        self.free.push(room);
    }

    /// Tells subscribers that waited too long; their subscriptions stay, and are retried until they leave.
    fn give_up_waiting(&mut self, now: Tick) {
        if self.waiting.is_empty() || now.ms_since(self.waiting_seen) < limits::ROOM_JOINS_LOOK_MS {
            return;
        }
        self.waiting_seen = now;
        let mut late: Vec<Arc<JoinRequest>> = Vec::new();
        self.waiting.retain(|_, requests| {
            requests.retain(|request| {
                let is_late = request.deadline <= now;
                if is_late {
                    late.push(Arc::clone(request));
                }
                !is_late
            });
            !requests.is_empty()
        });
        for request in late {
            let hint = "the leader of the rooms' rows did not answer in time; the rooms stay subscribed \
                        and messages may arrive: join them again later to be sure, or leave them";
            request.fail(ApiError::new(Reason::Unavailable, hint));
        }
    }
}
