//! The metadata node: the real metadata core over one synced log.
//!
//! The masters' Raft group is one node here that crashes and comes back: commands that were
//! not synced are lost, the state is rebuilt by applying the log again, and that must give
//! the same hash.

use super::clock::{EPOCH_MS, WallClock, tick};
use super::env::{Directory, Env, Event};
use super::network::{
    Address, Assignment, Assignments, FenceAnswers, Message, Presence, Registration, Welcome,
};
use super::owed::owed;
pub use super::wishes::Wishes;
use crate::invariants::Observation;
use bytes::Bytes;
use ebla_kernel::clocks::Clocks;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{
    Attempt, DiskGeneration, Epoch, Generation, Incarnation, ReplicaId, ServerId, ServerRun, TabletId,
};
use ebla_kernel::meta::{
    Changes, ClusterId, ClusterVersion, Command, Control, Effect, GaveUp, InSyncChange, Input, Job, JobEnd,
    NewTablet, Origin, RegisterServer, Reign, Rejection, ReplicaChange, Reply, Seen, Settings, State,
    SuccessionCommit, Tablet, Wish, apply, state_hash,
};
use ebla_kernel::range::KeyRange;
use ebla_kernel::room::subscriptions::RoomId;
use ebla_kernel::tablet::{self, Membership, Proposal};
use std::collections::{BTreeMap, BTreeSet};

/// How often the control core is told the time.
const TICK_US: u64 = 50_000;

/// Greater than the runs of any node.
const OLDER_RUNS: u64 = 1 << 20;

/// After how long without a heartbeat a session is over.
pub(super) const SESSION_US: u64 = 2_000_000;

/// Who waits for the outcome of a command.
#[derive(Clone, Debug)]
enum Waits {
    Nobody,
    Registration(Registration),
    Proposals(ServerRun, Vec<(TabletId, Proposal)>),
    Commit(ServerRun, Vec<(TabletId, Epoch)>, Attempt),
}

/// Something that happens inside a run of the node.
#[derive(Debug)]
pub enum Internal {
    /// The log group is durable.
    Synced,
    /// Time to look at the clock.
    Tick,
}

/// The metadata node.
#[derive(Debug)]
pub struct MetaNode {
    /// The metadata before the log: empty, or rebuilt after the loss of all masters.
    pub(super) base: State,
    pub(super) log: Vec<Vec<u8>>,
    pub(super) hash: u64,
    /// Its disk is gone: it does not start.
    pub(super) is_lost: bool,
    runs: u64,
    pub(super) run: Option<Run>,
    /// The wall clock of its machine.
    pub wall: WallClock,
    /// Assignments that were sent.
    assigned: u64,
    wishes: Wishes,
    /// It runs on an older copy of the log: only servers ever hear of it.
    is_older: bool,
}

/// A server that is connected.
#[derive(Clone, Copy, Debug)]
pub(super) struct Session {
    pub place: usize,
    incarnation: Incarnation,
    heard_us: u64,
    /// Whether the network dropped one of its assignments.
    has_gap: bool,
    /// What time it was there by its last word.
    pub said: Hlc,
}

#[derive(Debug, Default)]
pub(super) struct Run {
    number: u64,
    pub began_us: u64,
    pub state: State,
    pub control: Control,
    /// Commands that are not durable yet, and who waits for each reply.
    waiting: Vec<(Command, Waits)>,
    writing: Vec<(Command, Waits)>,
    pub sessions: BTreeMap<ServerId, Session>,
    pub clocks: Clocks,
}

impl MetaNode {
    /// A node with an empty log.
    #[must_use]
    pub fn new() -> Self {
        Self {
            base: State::default(),
            log: Vec::new(),
            hash: 0,
            is_lost: false,
            runs: 0,
            run: None,
            wall: WallClock::default(),
            assigned: 0,
            wishes: Wishes::default(),
            is_older: false,
        }
    }

    /// A node on the first commands of this one's log, as if its directory had been put back from an
    /// older copy.
    #[must_use]
    pub fn older(&self, commands: usize) -> Self {
        let log: Vec<Vec<u8>> = self.log.iter().take(commands).cloned().collect();
        // No run of the one is taken for one of the other, nor what it sent for older than it is.
        let (runs, assigned) = (self.runs + OLDER_RUNS, self.assigned + OLDER_RUNS);
        Self { log, runs, assigned, is_older: true, ..Self::new() }
    }

    /// How wishes ended.
    #[must_use]
    pub fn wishes(&self) -> Wishes {
        self.wishes
    }

    /// The state of the present run.
    #[must_use]
    pub fn state(&self) -> Option<&State> {
        self.run.as_ref().map(|run| &run.state)
    }

    /// Which run of the node this is, if it runs.
    #[must_use]
    pub fn run_number(&self) -> Option<u64> {
        self.run.as_ref().map(|run| run.number)
    }

    /// Servers that are connected.
    #[must_use]
    pub fn usable(&self) -> BTreeSet<ServerId> {
        self.run.iter().flat_map(|run| run.sessions.keys().copied()).collect()
    }

    /// Whether no job is under way, and every tablet has as many copies as it wants.
    #[must_use]
    pub fn is_quiet(&self) -> bool {
        let Some(run) = &self.run else { return false };
        let state = &run.state;
        let is_whole = |tablet: &Tablet| {
            let wanted = state.replicas_wanted(tablet.table);
            tablet.moving.is_none() && tablet.replicas.len() == wanted
        };
        !state.jobs().any(Job::is_running) && state.tablets().all(is_whole)
    }

    /// Whether it runs.
    #[must_use]
    pub fn is_up(&self) -> bool {
        self.run.is_some()
    }

    /// Starts a run: applies the log again and leads.
    pub fn start(&mut self, env: &mut Env) {
        if self.is_lost {
            return;
        }
        self.runs += 1;
        let settings = Settings {
            replaces_replicas: env.profile.repairs,
            replace_after_ms: env.profile.replace_after_ms,
        };
        let (number, began_us, control) = (self.runs, env.now_us, Control::new(settings));
        let mut run = Run { number, began_us, control, state: self.replay(), ..Run::default() };
        if !self.log.is_empty() && !self.is_older && state_hash(&run.state) != self.hash {
            env.watch.fail("I17 same log, same state", "a replayed metadata log gives another hash");
        }
        // Version 6 adds nothing that the simulator runs, and would change the settings of its table.
        if run.state.cluster_version() < ClusterVersion::OLDEST {
            let finalize = Command::Finalize { version: ClusterVersion::OLDEST };
            self.log.push(finalize.encode());
            apply_next(&mut run.state, finalize);
        }
        // Its own name comes before anything else.
        let reign = Command::BeginReign { reign: Reign(self.runs) };
        self.log.push(reign.encode());
        apply_next(&mut run.state, reign);
        self.hash = state_hash(&run.state);
        self.run = Some(run);
        env.say(|| "meta starts".into());
        let lead = Input::BecameLeader { cluster_id: ClusterId(77), masters: BTreeMap::new() };
        self.step(env, lead);
        self.tick(env);
    }

    /// Loses everything that is not synced.
    pub fn crash(&mut self, env: &mut Env) {
        env.say(|| "meta crashes".into());
        self.run = None;
    }

    /// Lets something inside a run happen.
    pub fn handle(&mut self, env: &mut Env, number: u64, event: Internal) {
        if self.run.as_ref().is_none_or(|run| run.number != number) {
            return;
        }
        match event {
            Internal::Synced => self.synced(env),
            Internal::Tick => self.tick(env),
        }
    }

    /// Takes a message.
    pub fn receive(&mut self, env: &mut Env, message: Message) {
        match message {
            Message::Register(registration) => self.register(env, registration),
            Message::FenceAnswers(answers) => self.fence_answers(env, answers),
            Message::GaveUp { run, epochs } => {
                if self.hears(env, run) {
                    let gave_up = |(tablet, epoch, successor)| GaveUp { tablet, epoch, successor };
                    let epochs = epochs.into_iter().map(gave_up).collect();
                    self.step(env, Input::GaveUp { server: run.server, epochs });
                }
            }
            Message::Silent { run, leaders, presence, clock } => {
                self.reconnect(env, run, presence);
                if self.hears(env, run) {
                    self.hear_clock(env, run.server, clock);
                    self.tell_time(env, run.server);
                    self.step(env, Input::Silent { server: run.server, leaders });
                }
            }
            Message::Propose { run, proposals } => {
                if self.hears(env, run) {
                    let changes = proposals.iter().map(|(tablet, proposal)| change(*tablet, proposal));
                    let proposer = (run.server, run.incarnation);
                    let command = Command::AlterInSync { proposer, changes: changes.collect() };
                    self.propose(env, command, Waits::Proposals(run, proposals));
                }
            }
            Message::Behind { run, copies } => {
                if self.hears(env, run) {
                    self.step(env, Input::Behind { server: run.server, replicas: copies });
                }
            }
            Message::Diverged { run, copies } => {
                if self.hears(env, run) {
                    self.step(env, Input::Diverged { server: run.server, replicas: copies });
                }
            }
            Message::Settled { run, tablets } => {
                if self.hears(env, run) {
                    let command = Command::TakeWord { server: run.server, tablets };
                    self.propose(env, command, Waits::Nobody);
                }
            }
            Message::ProposeSuccession { run, commit } => {
                if self.hears(env, run) {
                    self.take_commit(env, run, commit);
                }
            }
            Message::Registered(_)
            | Message::SuccessionRefused { .. }
            | Message::Seal(_)
            | Message::Fetch(_)
            | Message::Shipment(_)
            | Message::Superseded { .. }
            | Message::SessionOver(_)
            | Message::Fences(_)
            | Message::Assignments(_)
            | Message::ProposalRefused { .. }
            | Message::Transfer { .. }
            | Message::Peer { .. }
            | Message::Ask { .. }
            | Message::Promise { .. }
            | Message::Room(_)
            | Message::Request(_)
            | Message::Response(_) => unreachable!("nobody sends this to the metadata node"),
        }
    }

    /// A leader wants its tablet retired: the halves of a merge are committed together.
    fn take_commit(&mut self, env: &mut Env, name: ServerRun, commit: SuccessionCommit) {
        let Some(run) = &mut self.run else { return };
        let (proposer, attempt) = ((name.server, name.incarnation), commit.attempt);
        let commits = run.control.take_commit(&run.state, proposer, commit);
        if commits.is_empty() {
            return;
        }
        let tablets = commits.iter().map(|commit| (commit.tablet, commit.epoch)).collect();
        let time_ms = EPOCH_MS + env.now_us / 1_000;
        let command = Command::CommitSuccession { proposer, commits, time_ms };
        self.propose(env, command, Waits::Commit(name, tablets, attempt));
    }

    /// Whether a server has seen newer metadata than this. What it said before the older log was put
    /// in place went to another process.
    fn lacks(&self, server: Option<ServerId>, presence: &Presence) -> bool {
        let Some(run) = &self.run else { return true };
        let Presence { newest, held, said_us } = presence.clone();
        let is_late = self.is_older && said_us < run.began_us;
        is_late || run.state.lacks(&Seen { newest, server, replicas: held })
    }

    /// A current run without a session gets one: its stream is open again.
    fn reconnect(&mut self, env: &mut Env, name: ServerRun, presence: Presence) {
        if self.lacks(Some(name.server), &presence) {
            return;
        }
        let Some(run) = &mut self.run else { return };
        let current = run.state.server(name.server).map(|server| server.incarnation);
        let Some(place) = env.directory.servers.get(&name.server).copied() else { return };
        if current != Some(name.incarnation) {
            env.send(Address::Meta, Address::Server(place), Message::SessionOver(name));
            return;
        }
        if run.sessions.contains_key(&name.server) {
            return;
        }
        let (server, incarnation, held) = (name.server, name.incarnation, presence.held);
        let session = Session { place, incarnation, heard_us: env.now_us, has_gap: false, said: Hlc::MIN };
        run.sessions.insert(server, session);
        self.step(env, Input::SessionOpened { server, incarnation, held });
    }

    /// Asks for another leader of a tablet of chance.
    pub fn transfer(&mut self, env: &mut Env) {
        let Some(run) = &self.run else { return };
        let victim = env.rng.index(run.state.tablet_count().max(1));
        let Some(tablet) = run.state.tablets().nth(victim) else { return };
        let members: Vec<_> = tablet.in_sync.iter().copied().collect();
        if members.is_empty() {
            return;
        }
        let (tablet, replica) = (tablet.id, members[env.rng.index(members.len())]);
        self.step(env, Input::Transfer { tablet, replica });
    }

    /// An operator wants a random tablet split at a random row, or at two.
    pub fn wish_split(&mut self, env: &mut Env) {
        let Some(run) = &self.run else { return };
        let keys = env.profile.keys;
        let rooms = env.profile.rooms.as_ref().map_or(0, |faults| u64::from(faults.rooms));
        let mut rows: Vec<u64> = (0..1 + env.rng.below(2)).map(|_| env.rng.below(keys + rooms)).collect();
        rows.sort_unstable();
        rows.dedup();
        let room = |n: u64| RoomId(u32::try_from(n).expect("few rooms"));
        let key = |n: &u64| match n % 3 {
            _ if *n >= keys => super::rooms::room_key(room(*n - keys)),
            0 => super::workload::counter_key(*n),
            _ => super::workload::row_key(*n),
        };
        let keys: Vec<Bytes> = rows.iter().map(key).collect();
        let is_home = |tablet: &&Tablet| keys.first().is_some_and(|key| tablet.range.contains(key));
        let Some(home) = run.state.tablets().find(is_home) else { return };
        let tablet = home.id;
        let at = keys.iter().filter(|key| home.range.contains(key)).cloned().collect();
        self.wish(env, Wish::Split { tablet, at });
    }

    /// An operator wants a copy of a random tablet on another server.
    pub fn wish_move(&mut self, env: &mut Env) {
        let Some(run) = &self.run else { return };
        let victim = env.rng.index(run.state.tablet_count().max(1));
        let Some(tablet) = run.state.tablets().nth(victim) else { return };
        let from: Vec<ServerId> = tablet.replicas.iter().map(|replica| replica.server).collect();
        let servers = run.state.servers().map(|server| server.id);
        let to: Vec<ServerId> = servers.filter(|server| !from.contains(server)).collect();
        if to.is_empty() {
            return;
        }
        let (from, to) = (from[env.rng.index(from.len())], to[env.rng.index(to.len())]);
        let tablet = tablet.id;
        self.wish(env, Wish::Move { tablet, from, to });
    }

    /// An operator wants two random neighbours merged.
    pub fn wish_merge(&mut self, env: &mut Env) {
        let Some(run) = &self.run else { return };
        let ids: Vec<TabletId> = run.state.tablets().map(|tablet| tablet.id).collect();
        let Some(last) = ids.len().checked_sub(2) else { return };
        let left = env.rng.index(last + 1);
        let (mut stays, mut comes) = (ids[left], ids[left + 1]);
        if env.rng.chance(500) {
            (stays, comes) = (comes, stays);
        }
        self.wish(env, Wish::Merge { stays, comes });
    }

    /// Starts a job, for a person or for the cluster itself.
    pub fn wish(&mut self, env: &mut Env, wish: Wish) {
        let origin = if env.rng.chance(500) { Origin::Operator } else { Origin::Automatic };
        env.say(|| format!("somebody wants {wish:?}, {origin:?}"));
        let time_ms = EPOCH_MS + env.now_us / 1_000;
        self.propose(env, Command::StartJob { wish, origin, time_ms }, Waits::Nobody);
    }

    /// Puts a command into the log whose reply no server needs.
    pub fn command(&mut self, env: &mut Env, command: Command) {
        self.propose(env, command, Waits::Nobody);
    }

    /// An operator cancels a job that is under way.
    pub fn cancel(&mut self, env: &mut Env) {
        let Some(run) = &self.run else { return };
        let running: Vec<_> = run.state.jobs().filter(|job| job.is_running()).map(|job| job.id).collect();
        if running.is_empty() {
            return;
        }
        let job = running[env.rng.index(running.len())];
        env.say(|| format!("somebody cancels {job}"));
        let (end, time_ms) = (JobEnd::Cancelled, EPOCH_MS + env.now_us / 1_000);
        self.propose(env, Command::EndJob { job, attempt: None, end, time_ms }, Waits::Nobody);
    }

    /// Raises the epoch of a random tablet.
    pub fn depose(&mut self, env: &mut Env) {
        let Some(run) = &self.run else { return };
        let count = run.state.tablet_count();
        let victim = env.rng.index(count.max(1));
        let Some(tablet) = run.state.tablets().nth(victim) else { return };
        let command = Command::Recover { tablets: vec![(tablet.id, tablet.epoch)] };
        self.propose(env, command, Waits::Nobody);
    }

    fn register(&mut self, env: &mut Env, registration: Registration) {
        let server = registration.identity.map(|(_, server)| server);
        if self.lacks(server, &registration.presence) {
            env.say(|| format!("meta is older than what server {} has seen", registration.server));
            return;
        }
        let register = RegisterServer {
            cluster_id: registration.identity.map(|(cluster, _)| cluster),
            server_id: registration.identity.map(|(_, server)| server),
            disk_generation: registration.disk_generation,
            boot_id: registration.boot_id,
            starts: registration.starts,
            address: format!("server-{}", registration.server),
            zone: String::new(),
            time_ms: EPOCH_MS + env.now_us / 1_000,
        };
        let command = Command::RegisterRun(register, registration.runs.clone());
        self.propose(env, command, Waits::Registration(registration));
    }

    fn fence_answers(&mut self, env: &mut Env, message: FenceAnswers) {
        let FenceAnswers { server, incarnation, answers } = message;
        if self.hears(env, ServerRun { server, incarnation }) {
            self.step(env, Input::FenceAnswered { server, answers });
        }
    }

    /// What a run says counts only in its own session.
    fn hears(&mut self, env: &Env, name: ServerRun) -> bool {
        let session = self.run.as_mut().and_then(|run| run.sessions.get_mut(&name.server));
        let session = session.filter(|session| session.incarnation == name.incarnation);
        session.map(|session| session.heard_us = env.now_us).is_some()
    }

    /// Sessions end that were not heard for long.
    fn close_silent_sessions(&mut self, env: &mut Env) {
        let now_us = env.now_us;
        self.close_sessions(env, |session| now_us - session.heard_us > SESSION_US);
    }

    /// A real session is a stream: it cannot lose a message and continue. The next one gets all assignments.
    pub fn close_sessions_with_gaps(&mut self, env: &mut Env) {
        self.close_sessions(env, |session| session.has_gap);
    }

    fn close_sessions(&mut self, env: &mut Env, is_over: impl Fn(&Session) -> bool) {
        let Some(run) = &mut self.run else { return };
        let over: Vec<ServerId> =
            run.sessions.iter().filter(|(_, session)| is_over(session)).map(|(id, _)| *id).collect();
        for server in over {
            if let Some(run) = &mut self.run {
                run.sessions.remove(&server);
                run.clocks.gone(server);
            }
            self.step(env, Input::SessionClosed { server });
        }
    }

    fn tick(&mut self, env: &mut Env) {
        let wall = self.now(env);
        self.step(env, Input::Tick { wall });
        self.close_silent_sessions(env);
        self.create_table(env);
        let Some(run) = &self.run else { return };
        env.after(TICK_US, Event::Meta { run: run.number, event: Internal::Tick });
    }

    /// Creates the one table as soon as all servers are there.
    fn create_table(&mut self, env: &mut Env) {
        let Some(run) = &self.run else { return };
        let ids: Vec<ServerId> = run.state.servers().map(|server| server.id).collect();
        if ids.len() < env.profile.servers || run.state.tables().next().is_some() {
            return;
        }
        let step = env.profile.keys.div_ceil(env.profile.tablets as u64).max(1);
        let cuts: Vec<Bytes> = (1..env.profile.tablets as u64)
            .map(|n| n * step)
            .filter(|n| *n < env.profile.keys)
            .map(super::workload::row_key)
            .collect();
        let ranges = KeyRange::cut_at(&cuts).expect("row keys rise");
        let spec = env.profile.spec.clone();
        let copies = usize::from(spec.replicas);
        let place = |(n, range)| {
            let servers = (0..copies).map(|copy| ids[(n + copy) % ids.len()]).collect();
            NewTablet { range, servers }
        };
        let tablets = ranges.into_iter().enumerate().map(place).collect();
        let command = Command::CreateTable { name: "sim".into(), spec, tablets, time_ms: 0 };
        self.propose(env, command, Waits::Nobody);
    }

    fn propose(&mut self, env: &mut Env, command: Command, waits: Waits) {
        let Some(run) = &mut self.run else { return };
        run.waiting.push((command, waits));
        if run.writing.is_empty() {
            run.write(env);
        }
    }

    fn synced(&mut self, env: &mut Env) {
        let Some(run) = &mut self.run else { return };
        let mut answered = Vec::new();
        let mut all = Vec::new();
        for (command, waits) in std::mem::take(&mut run.writing) {
            env.say(|| format!("meta applies {command:?}"));
            self.log.push(command.encode());
            let forsaken = diverged(&command);
            let losses = run.state.tablets().filter(|tablet| is_emptied(&command, tablet.id));
            let losses = losses.map(|tablet| (tablet.range.clone(), env.now_us));
            env.history.losses.extend(losses);
            let (reply, changes) = apply_next(&mut run.state, command);
            self.wishes.forsaken += forsaken.filter(|copy| is_lost(&run.state, *copy)).count() as u64;
            self.wishes.count(&run.state, &changes);
            if !self.is_older {
                env.observe(&Observation::Metadata(&run.state));
            }
            all.push(changes);
            answered.push((reply, waits));
        }
        self.hash = state_hash(&run.state);
        if !run.waiting.is_empty() {
            run.write(env);
        }
        if !self.is_older {
            env.directory = Directory::of(&run.state);
            env.metadata_changed = true;
            run.state.tables().for_each(|table| env.profile.spec = table.spec.clone());
        }
        all.into_iter().for_each(|changes: Changes| self.step(env, Input::Applied(changes)));
        answered.into_iter().for_each(|(reply, waits)| self.answer(env, reply, waits));
    }

    /// Tells the server that waits for a command how it ended.
    fn answer(&mut self, env: &mut Env, reply: Reply, waits: Waits) {
        match (waits, reply) {
            (Waits::Registration(registration), Reply::Registered(registered)) => {
                self.open_session(env, registered.cluster_id, &registered.server, &registration);
            }
            (Waits::Registration(registration), Reply::Rejected(Rejection::Superseded(_))) => {
                let to = Address::Server(registration.server);
                env.send(Address::Meta, to, Message::Superseded { boot_id: registration.boot_id });
            }
            (Waits::Proposals(run, proposals), Reply::InSync(results)) => {
                for ((tablet, proposal), result) in proposals.into_iter().zip(results) {
                    if let Err(rejection) = result {
                        env.say(|| format!("meta refuses {proposal:?} of {tablet}: {rejection}"));
                        self.refuse(env, run, tablet, proposal);
                    }
                }
            }
            (Waits::Commit(name, tablets, attempt), Reply::Rejected(why)) => {
                env.say(|| format!("meta refuses {attempt} of {tablets:?}: {why}"));
                let Some(place) = env.directory.servers.get(&name.server).copied() else { return };
                for (tablet, epoch) in tablets {
                    let message = Message::SuccessionRefused { run: name, tablet, epoch, attempt };
                    env.send(Address::Meta, Address::Server(place), message);
                }
            }
            _ => {}
        }
    }

    /// A change that was refused at its own version will never be; of another version its
    /// proposer has something to learn.
    fn refuse(&mut self, env: &mut Env, name: ServerRun, tablet: TabletId, proposal: Proposal) {
        let Some(run) = &self.run else { return };
        let Some(place) = env.directory.servers.get(&name.server).copied() else { return };
        let record = run.state.tablet(tablet);
        let Proposal { epoch, version, .. } = proposal;
        let same = record.is_some_and(|record| record.epoch == epoch && record.config_version == version);
        let message = match assignment(&run.state, tablet, name.server) {
            _ if same => Message::ProposalRefused { run: name, tablet, epoch, version },
            Some(assignment) => {
                self.assigned += 1;
                Message::Assignments(Assignments {
                    run: name,
                    number: self.assigned,
                    full: false,
                    assignments: vec![assignment],
                    removed: Vec::new(),
                    newest: run.state.newest(),
                    owed: owed(&run.state, name.server, Some(&[tablet])),
                })
            }
            None => return,
        };
        env.send(Address::Meta, Address::Server(place), message);
    }

    fn open_session(
        &mut self,
        env: &mut Env,
        cluster_id: ClusterId,
        server: &ebla_kernel::meta::Server,
        registration: &Registration,
    ) {
        let Some(run) = &mut self.run else { return };
        // An answer to an old run would take the session from the present one.
        if server.boot_id != registration.boot_id {
            return;
        }
        let (place, incarnation) = (registration.server, server.incarnation);
        let known = run.sessions.get(&server.id).filter(|session| session.incarnation == incarnation);
        let said = known.map_or(Hlc::MIN, |session| session.said);
        run.sessions
            .insert(server.id, Session { place, incarnation, heard_us: env.now_us, has_gap: false, said });
        self.hear_clock(env, server.id, registration.clock);
        let Some(time) = self.begin_clock(env, server.id) else { return };
        let (id, incarnation, boot_id) = (server.id, server.incarnation, registration.boot_id);
        let welcome = Welcome { boot_id, cluster_id, server: id, incarnation, time };
        env.send(Address::Meta, Address::Server(registration.server), Message::Registered(welcome));
        let held = registration.presence.held.clone();
        self.step(env, Input::SessionOpened { server: id, incarnation, held });
    }

    fn step(&mut self, env: &mut Env, input: Input) {
        let Some(run) = &mut self.run else { return };
        let mut effects = Vec::new();
        run.control.step(tick(env.now_us), &run.state, input, &mut effects);
        for effect in effects {
            self.execute(env, effect);
        }
    }

    fn execute(&mut self, env: &mut Env, effect: Effect) {
        let Some(run) = &mut self.run else { return };
        let address = |server| run.sessions.get(&server).map(|session| Address::Server(session.place));
        match effect {
            Effect::Propose(command) => self.propose(env, command, Waits::Nobody),
            Effect::SendSeal { server, order } => {
                let Some(to) = address(server) else { return };
                env.send(Address::Meta, to, Message::Seal(order));
            }
            Effect::SendFences { server, fences } => {
                let Some(to) = address(server) else { return };
                env.send(Address::Meta, to, Message::Fences(fences));
            }
            // Of newer metadata without news servers hear with the next news.
            Effect::SendAssignments { full: false, tablets, removed, .. }
                if tablets.is_empty() && removed.is_empty() => {}
            Effect::SendAssignments { server, full, tablets, removed } => {
                let Some(to) = address(server) else { return };
                let incarnation = run.sessions.get(&server).map_or(Incarnation(0), |held| held.incarnation);
                let assignment = |id: &TabletId| assignment(&run.state, *id, server);
                let assignments = tablets.iter().filter_map(assignment).collect();
                self.assigned += 1;
                let (name, number) = (ServerRun { server, incarnation }, self.assigned);
                let named = [&tablets[..], &removed].concat();
                let owed = owed(&run.state, server, (!full).then_some(&named));
                let newest = run.state.newest();
                let message = Assignments { run: name, number, full, assignments, removed, newest, owed };
                let arrives = env.send(Address::Meta, to, Message::Assignments(message));
                run.sessions.entry(server).and_modify(|session| session.has_gap |= !arrives);
            }
            Effect::SendTransfer { server, tablet, epoch, replica } => {
                let Some(to) = address(server) else { return };
                env.send(Address::Meta, to, Message::Transfer { tablet, epoch, to: replica });
            }
            Effect::EndSession { server } => {
                run.sessions.remove(&server);
                run.clocks.gone(server);
            }
        }
    }
}

impl Default for MetaNode {
    fn default() -> Self {
        Self::new()
    }
}

impl Run {
    fn write(&mut self, env: &mut Env) {
        self.writing = std::mem::take(&mut self.waiting);
        let delay = env.rng.between(env.profile.disk.sync_us);
        env.after(delay, Event::Meta { run: self.number, event: Internal::Synced });
    }
}

/// Applies the command that comes next in the log.
pub(super) fn apply_next(state: &mut State, command: Command) -> (Reply, Changes) {
    let index = state.applied() + 1;
    apply(state, index, command)
}

/// Copies that are said to have diverged.
fn diverged(command: &Command) -> impl Iterator<Item = (TabletId, ReplicaId)> + use<> {
    let changes = match command {
        Command::ChangeReplicas { changes, .. } => changes.clone(),
        _ => Vec::new(),
    };
    changes.into_iter().filter_map(|change| match change {
        ReplicaChange::Forsake { tablet, replica } => Some((tablet, replica)),
        ReplicaChange::Add { .. }
        | ReplicaChange::Remove { .. }
        | ReplicaChange::Shed { .. }
        | ReplicaChange::Settle { .. } => None,
    })
}

/// Whether a command restarts a tablet empty.
fn is_emptied(command: &Command, id: TabletId) -> bool {
    matches!(command, Command::Empty { tablets, .. } if tablets.iter().any(|anew| anew.tablet == id))
}

fn is_lost(state: &State, (tablet, replica): (TabletId, ReplicaId)) -> bool {
    let copy = state.tablet(tablet).and_then(|tablet| tablet.replica(replica));
    copy.is_some_and(|copy| copy.lost)
}

fn change(tablet: TabletId, proposal: &Proposal) -> InSyncChange {
    let Proposal { epoch, version, change, run } = proposal.clone();
    let tablet::Change { replicas, add } = change;
    let nobody = (Incarnation(0), Generation::Disk(DiskGeneration(0)));
    let (incarnation, generation) = run.map_or(nobody, |run| (run.server.incarnation, run.generation));
    InSyncChange { tablet, epoch, config_version: version, replicas, add, incarnation, generation }
}

fn assignment(state: &State, id: TabletId, server: ServerId) -> Option<Assignment> {
    let tablet = state.tablet(id)?;
    let replica = tablet.replica_on(server)?;
    let held = tablet.replicas.iter().filter(|replica| !replica.lost);
    let run = |leader: &ebla_kernel::meta::Leader| ServerRun {
        server: leader.server,
        incarnation: leader.incarnation,
    };
    Some(Assignment {
        tablet: id,
        range: tablet.range.clone(),
        replica: replica.id,
        generation: replica.generation,
        epoch: tablet.epoch,
        leader: tablet.leader.map(|leader| (leader.replica, run(&leader))),
        membership: Membership {
            version: tablet.config_version,
            in_sync: tablet.in_sync.clone(),
            members: held.map(|replica| (replica.id, replica.server)).collect(),
            leaving: tablet.leaving(),
            quorum: state.quorum(tablet),
        },
        appointed_ts: tablet.appointed_ts,
        unclean: state.unclean_epoch(id),
        as_of: state.applied(),
        is_in_sync: tablet.in_sync.contains(&replica.id),
        parents: tablet.parents.clone(),
        emptied_ms: tablet.emptied.map_or(0, |emptied| emptied.time_ms),
        aborted: tablet.aborted,
    })
}
