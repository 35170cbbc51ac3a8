//! The leader of a room: it numbers a message, sends it once to each server with a bit or an interest, and adds up the
//! subscribers that were reached.

use super::delivery::{Delivered, Target};
use super::link::Waiting;
use super::members::Unsent;
use super::message::Message;
use super::outbox::{Outcome, Ticket};
use super::peer::Responder;
use super::{Rooms, Servers, lock};
use crate::request::read::Files;
use crate::tablet::tablets::TabletHandle;
use ebla_kernel::heat::Counts;
use ebla_kernel::ids::{ServerId, ServerRun};
use ebla_kernel::room::interests::{Audience, Turn};
use ebla_kernel::room::row::RoomRow;
use ebla_kernel::room::{ROOMS_TABLE, ReplyRoom};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use ebla_proto::v1::room_call::Call;
use ebla_proto::v1::room_reply::Reply;
use futures::future::join_all;
use smallvec::SmallVec;
use std::sync::{Arc, Mutex, Weak};

/// Where a room's row is served.
pub(super) enum Leader {
    Here,
    At(ServerId),
}

/// A message that its leader has published.
pub(super) enum Led {
    /// Its subscribers are all here, and have it.
    Delivered(v1::PublishResponse),
    InFlight(Arc<Flight>),
}

/// The servers that get a message. Most rooms have one or two.
type Targets = SmallVec<Target, 2>;

/// A message on its way to the servers of its subscribers.
pub(super) struct Flight {
    rooms: Weak<Rooms>,
    message: Arc<Message>,
    progress: Mutex<Progress>,
}

#[derive(Default)]
struct Progress {
    /// Legs without an answer.
    under_way: usize,
    reached: u64,
    /// The servers that could not take the message for a group.
    declined: Vec<(ServerRun, Arc<str>)>,
    waiter: Option<Waiter>,
}

/// Who is told when all servers have answered.
pub(super) enum Waiter {
    Outbox(Ticket),
    Peer(Responder),
}

/// The part of a flight that goes to one server.
pub(super) struct Leg {
    flight: Arc<Flight>,
    to: ServerRun,
    turns: Vec<Turn>,
}

impl Led {
    fn reaching(delivered: u64, seq: u64) -> Self {
        Self::Delivered(v1::PublishResponse { delivered, seq, reply: None })
    }

    /// The answer, if all servers have given theirs. Otherwise the waiter gets it later.
    pub(super) fn result_or_tell(self, waiter: impl FnOnce() -> Waiter) -> Option<v1::PublishResponse> {
        let flight = match self {
            Self::Delivered(response) => return Some(response),
            Self::InFlight(flight) => flight,
        };
        let mut progress = lock(&flight.progress);
        if progress.under_way > 0 {
            progress.waiter = Some(waiter());
            return None;
        }
        Some(flight.response(&progress))
    }
}

impl Flight {
    fn response(&self, progress: &Progress) -> v1::PublishResponse {
        v1::PublishResponse { delivered: progress.reached, seq: self.message.seq, reply: None }
    }
}

impl Leg {
    /// The server has not got the message, so other servers take its turns.
    pub(super) fn not_sent(self) {
        let declined = self.turns.iter().map(|turn| Arc::clone(&turn.group)).collect();
        self.land(Delivered { reached: 0, declined });
    }

    /// The server has answered, or never will.
    pub(super) fn land(self, delivered: Delivered) {
        let Self { flight, to, .. } = self;
        for group in delivered.declined {
            flight.rooms.upgrade().inspect(|rooms| rooms.pass_turn_on(&flight, to, group));
        }
        let mut progress = lock(&flight.progress);
        progress.reached += delivered.reached;
        progress.under_way -= 1;
        let is_last = progress.under_way == 0;
        let Some(waiter) = progress.waiter.take_if(|_| is_last) else { return };
        let response = flight.response(&progress);
        drop(progress);
        match waiter {
            Waiter::Outbox(ticket) => ticket.finish(Outcome::Published(response)),
            Waiter::Peer(responder) => responder.answer(Reply::Published(response)),
        }
    }
}

impl Rooms {
    /// Who leads the row of a room. For a reply, that is the server where its caller waits.
    ///
    /// # Errors
    /// `STALE_ROUTE` while no server does, as far as this one knows.
    pub(super) fn leader(&self, room: &[u8]) -> Result<Leader, ApiError> {
        let routes = self.node.routes.look();
        let is_other = |id: u64| id != 0 && self.own_run().is_none_or(|own| own.server.0 != id);
        if let Some(ReplyRoom { server, .. }) = ReplyRoom::parse(room) {
            return Ok(if is_other(server.0) && routes.server(server.0).is_some() {
                Leader::At(server)
            } else {
                Leader::Here
            });
        }
        let table = routes.table(ROOMS_TABLE).ok_or_else(|| {
            let hint = "the cluster has not created its table of rooms yet: try again in a moment";
            ApiError::new(Reason::StaleRoute, hint)
        })?;
        // What is served here counts more than the map.
        let directory = self.node.directory.load();
        let here = directory.table(table.id).and_then(|tablets| tablets.find(room));
        if here.is_some_and(|tablet| tablet.serving().is_some()) {
            return Ok(Leader::Here);
        }
        match routes.tablet_of(table.id, room).map(|tablet| tablet.leader_server_id) {
            Some(id) if is_other(id) => Ok(Leader::At(ServerId(id))),
            Some(_) | None => Err(ApiError::new(
                Reason::StaleRoute,
                "the room's row has no leader now: try again in a moment",
            )),
        }
    }

    /// Publishes a message whose room is led here.
    ///
    /// # Errors
    /// If it was sent to nobody: this server does not lead the room, is not ready to, or has a full link.
    pub(super) fn lead(&self, message: &Message) -> Result<Led, ApiError> {
        let room = &message.room;
        if let Some(reply_room) = ReplyRoom::parse(room) {
            return Ok(Led::reaching(self.requests.reply(reply_room, message).into(), 0));
        }
        let (row, tablet) = self.read_row(room)?;
        let is_selected = self.interests_of(&tablet)?.selects(room);
        self.node.heat.note(&tablet, room, Counts::read(message.body.len()));
        let servers = self.servers();
        let mut targets = self.targets_of(&row, room, &servers);
        if targets.is_empty() && !is_selected {
            return Ok(Led::reaching(0, 0));
        }
        // One lock covers the number and the send, so numbers come in order.
        let mut numbers = self.seqs.lock(room);
        let seq = numbers.next(tablet.serving().map_or(0, |epoch| epoch.0), room);
        if is_selected {
            self.add_audiences(&mut targets, (room, seq), &servers);
        }
        let own = self.own_run();
        if targets.iter().any(|target| Some(target.run) != own && self.links.is_full(target.run.server)) {
            numbers.take_back(room);
            let hint = "the link to a server with subscribers is full, so the message was not published: publish more slowly";
            return Err(ApiError::new(Reason::Unavailable, hint));
        }
        let message = Arc::new(Message { seq, ..message.clone() });
        let mut unsent = Vec::new();
        let here =
            targets.iter().position(|target| Some(target.run) == own).map(|at| targets.swap_remove(at));
        let here = here.map(|target| (self.deliver(target.run, &message, &target, &mut unsent), target.run));
        if let Some((Delivered { reached, declined }, _)) = &here
            && targets.is_empty()
            && declined.is_empty()
            && unsent.is_empty()
        {
            return Ok(Led::reaching(*reached, seq));
        }
        let progress = Mutex::new(Progress { under_way: usize::from(here.is_some()), ..Progress::default() });
        let flight = Arc::new(Flight { rooms: self.this.clone(), message, progress });
        if let Some((delivered, to)) = here {
            let leg = Leg { flight: Arc::clone(&flight), to, turns: Vec::new() };
            self.after_overflow(unsent, move || leg.land(delivered));
        }
        targets.into_iter().for_each(|target| self.send(&flight, target, own));
        Ok(Led::InFlight(flight))
    }

    /// The row of a room that is led here, and its tablet.
    pub(super) fn read_row(&self, room: &[u8]) -> Result<(RoomRow, Arc<TabletHandle>), ApiError> {
        let table = self.node.table(ROOMS_TABLE)?;
        let tablet = self.node.locate(&table, room)?;
        let version = self.node.reader.newest(&tablet, Files::Read).version(room)?;
        self.node.check_serving(&table, &tablet, room)?;
        Ok((RoomRow::of(version.as_ref().map(|version| &version.body)), tablet))
    }

    /// The servers with a bit that counts.
    fn targets_of(&self, row: &RoomRow, room: &[u8], servers: &Servers) -> Targets {
        let mut targets = Targets::new();
        for (ordinal, stamp) in row.bits() {
            match servers.by_ordinal.get(&ordinal) {
                Some(&server) if servers.runs.is_present(ordinal, stamp.incarnation) => {
                    let run = ServerRun { server, incarnation: stamp.incarnation };
                    targets.push(Target { run, bit: Some(stamp.sub_seq), audience: Audience::default() });
                }
                _ if servers.runs.is_over(ordinal, stamp.incarnation) => {}
                _ => self.note_unknown_run(room, ordinal),
            }
        }
        targets
    }

    fn add_audiences(&self, targets: &mut Targets, (room, seq): (&[u8], u64), servers: &Servers) {
        // With the hash, the first messages of many rooms go to different members.
        let count = seq.wrapping_add(self.seqs.hash(room) as u64);
        let audiences =
            self.interests.read().audiences(room, count, |run| servers.is_present(run) && self.is_up(run));
        for (run, audience) in audiences.into_iter().filter(|(run, _)| servers.is_present(*run)) {
            match targets.iter_mut().find(|target| target.run == run) {
                Some(target) => target.audience = audience,
                None => targets.push(Target { run, bit: None, audience }),
            }
        }
    }

    fn is_up(&self, run: ServerRun) -> bool {
        self.own_run() == Some(run) || !self.links.is_lost(run.server)
    }

    /// Gives a message to another server with members of the group, if there is one.
    fn pass_turn_on(&self, flight: &Arc<Flight>, from: ServerRun, group: Arc<str>) {
        let mut progress = lock(&flight.progress);
        progress.declined.push((from, Arc::clone(&group)));
        let is_untried = |run: &ServerRun| !progress.declined.iter().any(|it| it.0 == *run && it.1 == group);
        let next = self.interests.read().group_servers(&flight.message.room, Some(&group)).find(is_untried);
        drop(progress);
        if let Some(run) = next {
            let audience =
                Audience { has_prefixes: false, turns: vec![Turn { group, place: flight.message.seq }] };
            self.send(flight, Target { run, bit: None, audience }, self.own_run());
        }
    }

    fn send(&self, flight: &Arc<Flight>, target: Target, own: Option<ServerRun>) {
        lock(&flight.progress).under_way += 1;
        let leg = Leg { flight: Arc::clone(flight), to: target.run, turns: target.audience.turns.clone() };
        if Some(target.run) == own {
            let mut unsent = Vec::new();
            let delivered = self.deliver(target.run, &flight.message, &target, &mut unsent);
            return self.after_overflow(unsent, move || leg.land(delivered));
        }
        let call = Call::Deliver(target.address(flight.message.to_deliver()));
        if let Err(Waiting::Flight(leg)) = self.links.call(leg.to.server, call, Waiting::Flight(leg)) {
            leg.not_sent();
        }
    }

    /// Calls `then` once a message is in no overflow.
    pub(super) fn after_overflow(&self, unsent: Vec<Unsent>, then: impl FnOnce() + Send + 'static) {
        if unsent.is_empty() {
            return then();
        }
        let sent = join_all(unsent.into_iter().map(Unsent::wait));
        self.node.spawn(async move {
            sent.await;
            then();
        });
    }
}
