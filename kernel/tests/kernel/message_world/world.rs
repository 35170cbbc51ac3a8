//! The world: time, ordered links, and servers that each have a publisher, a subscriber and some members.

use bytes::Bytes;
use ebla_kernel::ids::{Incarnation, ServerId, ServerRun, Tick};
use ebla_kernel::range::{KeyRange, RangeSet};
use ebla_kernel::room::interests::{Interest, Interests};
use ebla_kernel::room::is_forgery;
use ebla_kernel::room::order::{Lane, Place, Refusals};
use ebla_kernel::room::replica::{Change, Replica, Update};
use ebla_kernel::room::selector::Selector;
use ebla_kernel::room::sources::Sources;
use ebla_kernel::splitmix::SplitMix64;
use std::collections::{BTreeMap, BTreeSet};

const ROOM: Bytes = Bytes::from_static(b"chat/general");

/// The members of the group on each server.
const WORKERS: [u32; 3] = [3, 1, 2];

/// The server that watches the members of the others.
const WATCHER: usize = 0;

const ACTIVE_MS: u64 = 20_000;
const CALM_MS: u64 = 8_000;

/// A message: the run of its publisher, and its number there.
type Message = (ServerRun, u64);

/// Something that happens at one server.
enum Event {
    /// Its publisher sends, and it looks at its clock.
    Tick,
    Poll,
    /// Its map names this leader.
    Map(ServerRun),
    Publish(Message, Place),
    /// The leader's answer; false for a refusal.
    Answer(u64, bool),
    /// `place` orders the messages of all leaders.
    Deliver {
        leader: ServerRun,
        message: Message,
        place: u64,
        dropped: u64,
    },
    Members(ServerRun, Update<u64, ()>),
    /// The watcher needs all members.
    Behind,
    /// It begins to lead.
    Elected,
    Fault,
    Restart,
}

#[derive(Default)]
struct Server {
    incarnation: u64,
    is_down: bool,
    /// The leader in its map.
    leader: Option<ServerRun>,
    lane: Lane<()>,
    /// The messages of its publisher without an answer, each with its leader.
    in_flight: BTreeMap<u64, ServerRun>,
    published: u64,
    refusals: Refusals,
    /// How often it could not send to each run.
    dropped: BTreeMap<ServerRun, u64>,
    sources: Sources,
    /// The last number that its subscriber has heard of each publisher.
    heard: BTreeMap<ServerRun, u64>,
    /// The place of the first lost message of which its subscriber has not been told.
    untold: Option<u64>,
    members: BTreeSet<u64>,
    pushes: u64,
    /// The watcher was sent all members, and each change since.
    is_current: bool,
    copies: BTreeMap<ServerRun, Replica<u64, ()>>,
    /// The members that the events have shown.
    shown: BTreeSet<(ServerRun, u64)>,
}

pub struct World {
    now: u64,
    chance: SplitMix64,
    /// By time and number. Each is for one run.
    events: BTreeMap<(u64, u64), (ServerRun, Event)>,
    sent: u64,
    /// When the last thing on each link arrives.
    links: BTreeMap<(usize, usize), u64>,
    servers: [Server; 3],
    leader: Option<usize>,
    /// The leader has no lease until then.
    lapse_until: u64,
    /// The leader's link to this server is broken until then.
    cut: (usize, u64),
    interests: Interests,
    numbered: u64,
    /// The members of the group that got the last messages, while all servers were up.
    turns: Vec<(ServerId, u64)>,
    heard: usize,
}

fn index(run: ServerRun) -> usize {
    usize::try_from(run.server.0).unwrap()
}

impl World {
    pub fn new(seed: u64) -> Self {
        let mut world = Self {
            now: 0,
            chance: SplitMix64(seed),
            events: BTreeMap::new(),
            sent: 0,
            links: BTreeMap::new(),
            servers: Default::default(),
            leader: Some(0),
            lapse_until: 0,
            cut: (0, 0),
            interests: Interests::default(),
            numbered: 0,
            turns: Vec::new(),
            heard: 0,
        };
        (0..3).for_each(|at| world.start(at));
        world.after(1_000, 0, Event::Fault);
        world
    }

    /// Returns how many messages were heard.
    pub fn run(mut self) -> Result<usize, String> {
        while let Some(((at, _), (run, event))) =
            self.events.pop_first().filter(|it| it.0.0 < ACTIVE_MS + CALM_MS)
        {
            self.now = at;
            if self.is_up(run) || matches!(event, Event::Fault | Event::Restart) {
                self.happen(index(run), event).map_err(|what| format!("at {at} ms: {what}"))?;
            }
        }
        if let Some(at) = self.servers.iter().position(|server| server.untold.is_some()) {
            return Err(format!("the subscriber of server {at} was never told of its gap"));
        }
        let members = |at: usize| {
            Vec::from_iter(self.servers[at].members.iter().map(|member| (self.run_of(at), *member)))
        };
        if self.servers[WATCHER].shown != (0..3).flat_map(members).collect() {
            return Err("the events of presence do not add up to the members".to_owned());
        }
        if !is_forgery(b"prices/lamp", |table| table == "prices")
            || is_forgery(&ROOM, |table| table == "prices")
        {
            return Err("a client can publish a change of a row".to_owned());
        }
        Ok(self.heard)
    }

    fn below(&mut self, bound: u64) -> u64 {
        self.chance.draw() % bound
    }

    fn any_server(&mut self) -> usize {
        usize::try_from(self.below(3)).unwrap()
    }

    fn run_of(&self, at: usize) -> ServerRun {
        ServerRun { server: ServerId(at as u64), incarnation: Incarnation(self.servers[at].incarnation) }
    }

    fn is_up(&self, run: ServerRun) -> bool {
        self.run_of(index(run)) == run && !self.servers[index(run)].is_down
    }

    fn after(&mut self, delay: u64, at: usize, event: Event) {
        self.sent += 1;
        self.events.insert((self.now + delay, self.sent), (self.run_of(at), event));
    }

    /// Sends on an ordered link, not before `earliest`. Returns when it arrives.
    fn send(&mut self, from: usize, to: usize, earliest: u64, event: Event) -> u64 {
        let soonest = earliest.max(self.now) + 1 + self.below(40);
        let arrival = self.links.get(&(from, to)).map_or(soonest, |last| soonest.max(*last));
        self.links.insert((from, to), arrival);
        self.after(arrival - self.now, to, event);
        arrival
    }

    fn start(&mut self, at: usize) {
        self.servers[at] = Server { incarnation: self.servers[at].incarnation + 1, ..Server::default() };
        let (run, group) =
            (self.run_of(at), Selector { name: "chat/".into(), is_prefix: true, group: Some("g".into()) });
        self.interests.retain(|other| other.server != run.server);
        let entries = vec![(Interest::Messages(group), Some(WORKERS[at]))];
        self.interests.apply(run, Update { number: 1, is_whole: true, entries }).unwrap();
        if let Some(leader) = self.leader {
            self.after(
                0,
                at,
                Event::Map(ServerRun {
                    incarnation: Incarnation(self.servers[leader].incarnation.max(1)),
                    ..self.run_of(leader)
                }),
            );
        }
        self.after(5, at, Event::Tick);
        self.after(200, at, Event::Poll);
    }

    fn happen(&mut self, at: usize, event: Event) -> Result<(), String> {
        match event {
            Event::Tick => self.tick(at),
            Event::Poll => self.poll(at),
            Event::Map(leader) => {
                self.servers[at].leader = Some(leader);
                self.find_sources(at);
            }
            Event::Publish(message, place) => return self.lead(at, message, place),
            Event::Answer(number, is_published) => {
                let server = &mut self.servers[at];
                if server.in_flight.remove(&number).is_some() {
                    server.lane.answered();
                    if !is_published {
                        server.lane.park(number, ());
                    }
                }
            }
            Event::Deliver { leader, message, place, dropped } => {
                return self.deliver(at, leader, message, place, dropped);
            }
            Event::Members(owner, update) if self.is_up(owner) => {
                match self.servers[at].copies.entry(owner).or_default().apply(update) {
                    Ok(changes) => self.show(owner, changes),
                    Err(_) => _ = self.send(at, index(owner), 0, Event::Behind),
                }
            }
            Event::Members(..) => {}
            Event::Behind => self.servers[at].is_current = false,
            Event::Elected => self.elect(at),
            Event::Fault => self.fault(),
            Event::Restart => self.start(at),
        }
        Ok(())
    }

    fn tick(&mut self, at: usize) {
        let pause = 1 + self.below(20);
        self.after(pause, at, Event::Tick);
        self.servers[at].lane.resume().into_keys().for_each(|number| self.publish(at, number));
        if self.now < ACTIVE_MS + CALM_MS / 2 {
            self.servers[at].published += 1;
            self.publish(at, self.servers[at].published);
        }
        let member = (self.now < ACTIVE_MS + CALM_MS / 2 && self.below(30) == 0).then(|| self.below(20));
        let server = &mut self.servers[at];
        let change = member.map(|member| {
            (member, (!server.members.remove(&member) && server.members.insert(member)).then_some(()))
        });
        let is_whole = !std::mem::replace(&mut server.is_current, true);
        if is_whole || change.is_some() {
            server.pushes += 1;
            let entries = if is_whole {
                server.members.iter().map(|member| (*member, Some(()))).collect()
            } else {
                Vec::from_iter(change)
            };
            let update = Update { number: server.pushes, is_whole, entries };
            self.send(at, WATCHER, 0, Event::Members(self.run_of(at), update));
        }
    }

    fn publish(&mut self, at: usize, number: u64) {
        let leader = self.servers[at].leader.filter(|leader| self.is_up(*leader));
        let server = &mut self.servers[at];
        let Some((leader, place)) =
            leader.and_then(|leader| Some((leader, server.lane.admits(leader.server)?)))
        else {
            return server.lane.park(number, ());
        };
        server.lane.sent(leader.server);
        server.in_flight.insert(number, leader);
        self.send(at, index(leader), 0, Event::Publish((self.run_of(at), number), place));
    }

    fn lead(&mut self, at: usize, message: Message, place: Place) -> Result<(), String> {
        let (origin, number) = message;
        if !self.is_up(origin) {
            return Ok(());
        }
        let publisher = origin.server.0 << 32 | origin.incarnation.0;
        let may_lead = self.leader == Some(at) && self.now >= self.lapse_until;
        if !(self.servers[at].refusals.admit(publisher, &ROOM, place) && may_lead) {
            self.servers[at].refusals.note(publisher, &ROOM);
            self.send(at, index(origin), 0, Event::Answer(number, false));
            return Ok(());
        }
        self.numbered += 1;
        let (leader, place, mut landed) = (self.run_of(at), self.numbered, 0);
        for to in 0..3 {
            let run = self.run_of(to);
            let dropped = self.servers[at].dropped.entry(run).or_default();
            if to != at && self.cut.0 == to && self.now < self.cut.1 {
                *dropped += 1;
                self.servers[to].untold.get_or_insert(place);
            } else {
                let dropped = *dropped;
                landed = landed.max(self.send(at, to, 0, Event::Deliver { leader, message, place, dropped }));
            }
        }
        // The answers have a stream of their own.
        let delay = landed.saturating_sub(self.now) + 1 + self.below(40);
        self.after(delay, index(origin), Event::Answer(number, true));
        self.check_turn()
    }

    fn check_turn(&mut self) -> Result<(), String> {
        let audiences = self.interests.audiences(&ROOM, self.numbered, |run| self.is_up(run));
        let turns =
            audiences.iter().flat_map(|(run, audience)| audience.turns.iter().map(|turn| (*run, turn.place)));
        let [(run, place)] = turns.collect::<Vec<_>>()[..] else {
            return Err("the group has no turn, or several".to_owned());
        };
        if !self.is_up(run) {
            return Err(format!("the turn of the group went to {run}, which is down"));
        }
        self.turns.push((run.server, place % u64::from(WORKERS[index(run)])));
        if self.servers.iter().any(|server| server.is_down) {
            self.turns.clear();
        } else if self.turns.len() == WORKERS.iter().sum::<u32>() as usize {
            let turns = std::mem::take(&mut self.turns);
            if BTreeSet::from_iter(&turns).len() < turns.len() {
                return Err(format!("one round of the group's turns went to {turns:?}"));
            }
        }
        Ok(())
    }

    fn deliver(
        &mut self,
        at: usize,
        leader: ServerRun,
        message: Message,
        place: u64,
        dropped: u64,
    ) -> Result<(), String> {
        let up: Vec<_> = (0..3).map(|other| self.run_of(other)).filter(|run| self.is_up(*run)).collect();
        let server = &mut self.servers[at];
        if server.sources.has_dropped(leader, dropped)
            | server.sources.replaced(leader, &ROOM, |run| !up.contains(&run)).is_some()
        {
            server.untold = None;
        }
        if let Some(lost) = server.untold.filter(|lost| *lost < place) {
            return Err(format!(
                "server {at} delivers message {place}, and has not told that {lost} is missing"
            ));
        }
        self.heard += 1;
        match server.heard.insert(message.0, message.1) {
            Some(last) if last >= message.1 => {
                Err(format!("server {at} delivers {message:?} after number {last}"))
            }
            Some(_) | None => Ok(()),
        }
    }

    fn find_sources(&mut self, at: usize) {
        let server = &mut self.servers[at];
        let leaders = server.leader.map(|leader| (leader, RangeSet::new(vec![KeyRange::all()])));
        server.sources.lead(Tick(self.now), leaders.into_iter().collect());
    }

    fn poll(&mut self, at: usize) {
        self.after(200, at, Event::Poll);
        self.find_sources(at);
        for source in Vec::from_iter(self.servers[at].sources.runs()) {
            let (now, is_up) = (Tick(self.now), self.is_up(source));
            let dropped = self.servers[index(source)].dropped.get(&self.run_of(at)).copied().unwrap_or(0);
            let server = &mut self.servers[at];
            let is_told = if is_up {
                server.sources.answered(now, source, now);
                server.sources.has_dropped(source, dropped)
            } else {
                server.sources.unanswered(now, source).is_some()
            };
            server.untold = server.untold.filter(|_| !is_told);
        }
    }

    fn show(&mut self, owner: ServerRun, changes: Vec<Change<u64, ()>>) {
        for Change { key, after, .. } in changes {
            let shown = &mut self.servers[WATCHER].shown;
            if after.is_some() {
                shown.insert((owner, key))
            } else {
                shown.remove(&(owner, key))
            };
        }
    }

    /// The watcher has not heard of a server for too long. It asks that one again, and its answer may be late.
    fn forget(&mut self, owner: ServerRun) {
        let removals = self.servers[WATCHER].copies.remove(&owner).map(Replica::into_removals);
        self.show(owner, removals.unwrap_or_default());
    }

    fn elect(&mut self, at: usize) {
        self.leader = Some(at);
        for other in 0..3 {
            let delay = self.below(150);
            self.after(delay, other, Event::Map(self.run_of(at)));
        }
    }

    /// One fault at a time: the next one comes when all servers have noticed this one.
    fn fault(&mut self) {
        let (Some(leader), true) = (self.leader, self.now < ACTIVE_MS) else { return };
        let (other, mut pause) = (self.any_server(), 600 + self.below(500));
        match self.below(5) {
            0 => self.elect(other),
            1 => self.lapse_until = self.now + self.below(30),
            2 => self.cut = (other, self.now + self.below(300)),
            3 => self.forget(self.run_of(other)),
            _ => {
                self.crash(leader);
                self.after(1_000, (leader + 1) % 3, Event::Elected);
                self.after(1_500, leader, Event::Restart);
                pause += 1_500;
            }
        }
        self.after(pause, 0, Event::Fault);
    }

    fn crash(&mut self, at: usize) {
        let run = self.run_of(at);
        (self.servers[at].is_down, self.leader) = (true, None);
        self.forget(run);
        let is_from_it = |event: &Event| matches!(event, Event::Deliver { leader, .. } if *leader == run);
        for (_, (to, event)) in self.events.extract_if(.., |_, (_, event)| is_from_it(event)) {
            if let Event::Deliver { place, .. } = event {
                self.servers[index(to)].untold.get_or_insert(place);
            }
        }
        // Their outcome is unknown, so they are not sent again.
        for server in &mut self.servers {
            server.in_flight.extract_if(.., |_, leader| *leader == run).for_each(|_| server.lane.answered());
        }
    }
}
