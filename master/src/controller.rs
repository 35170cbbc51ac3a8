//! The shell of the control core: feeds it, and carries its effects out.
//!
//! One task owns the core and the sessions of tablet servers. It looks at one closed set of
//! triggers: leadership, applied changes, sessions, time. When leadership is lost, every
//! session ends and the core forgets everything.

use crate::clock;
use crate::keys::Keys;
use crate::limits::{CONTROL_QUEUE_MAX, HEARTBEAT_MS};
use crate::liveness::Liveness;
use crate::raft::node::Raft;
use crate::raft::view::Role;
use crate::roster::Roster;
use ebla_kernel::ids::{Attempt, Epoch, Incarnation, ReplicaId, ServerId, TabletId, Tick};
use ebla_kernel::meta::{
    Changes, ClusterId, Command, Control, Effect, Fence, FenceAnswer, GaveUp, HeldReplica, InSyncChange,
    Input, Reply, Settings, State, SuccessionCommit, TransferRefusal, UncleanRecovery, UncleanRefusal,
};
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::history::version_to_wire;
use ebla_proto::{meta, split, v1};
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{broadcast, mpsc, oneshot};
use tonic::Status;

/// Where messages to one tablet server go.
pub(crate) type SessionOutbox = mpsc::Sender<Result<v1::SessionResponse, Status>>;

/// What sessions tell the controller.
pub(crate) enum Event {
    /// A registered server is connected. Answered with whether the session stands.
    Opened {
        server: ServerId,
        incarnation: Incarnation,
        number: u64,
        held: Vec<HeldReplica>,
        outbox: SessionOutbox,
        ends: oneshot::Sender<Infallible>,
        accepted: oneshot::Sender<bool>,
    },
    /// A session ended.
    Closed { server: ServerId, number: u64 },
    /// A server gave epochs up for good.
    GaveUp { server: ServerId, number: u64, epochs: Vec<GaveUp> },
    /// A server says whom it has not heard of.
    Silent { server: ServerId, number: u64, leaders: BTreeSet<(ServerId, Incarnation)> },
    /// A server says which copies of what it leads are too far behind.
    Behind { server: ServerId, number: u64, replicas: Vec<(TabletId, Epoch, ReplicaId)> },
    /// A server says which of its own copies hold another history than their leaders.
    Diverged { server: ServerId, number: u64, replicas: Vec<(TabletId, ReplicaId)> },
    /// A server asks for changes of the in-sync sets of tablets that it leads.
    Proposals { server: ServerId, number: u64, changes: Vec<InSyncChange> },
    /// A command with such changes was applied: the changes and whether each was accepted.
    Altered { server: ServerId, number: u64, answers: Vec<(InSyncChange, bool)> },
    /// Such a command was lost, perhaps: the server asks again.
    AlterationLost { server: ServerId, number: u64 },
    /// A server asks that tablets which it leads and has sealed be retired.
    Commits { server: ServerId, number: u64, commits: Vec<SuccessionCommit> },
    /// Such refused a commit for good.
    CommitRefused { server: ServerId, number: u64, tablets: Vec<(TabletId, Epoch)>, attempt: Attempt },
    /// An operator wants the copy on `server` to lead. Answered with whether the order went out.
    Transfer { tablet: TabletId, server: ServerId, answer: oneshot::Sender<Result<(), TransferRefusal>> },
    /// An operator asks whether that would be refused.
    CheckTransfer { tablet: TabletId, server: ServerId, answer: oneshot::Sender<Result<(), TransferRefusal>> },
    /// An operator asks with what tablets could continue that cannot elect a leader.
    Unclean { tablets: Vec<TabletId>, answer: oneshot::Sender<Vec<UncleanPlan>> },
    /// A server answered fences.
    Answers { server: ServerId, number: u64, answers: Vec<FenceAnswer> },
}

/// What one tablet could continue with, or why it need not.
pub(crate) type UncleanPlan = Result<UncleanRecovery, UncleanRefusal>;

/// The way to the controller.
pub(crate) type Events = mpsc::Sender<Event>;

struct Session {
    number: u64,
    incarnation: Incarnation,
    outbox: SessionOutbox,
    /// Goes with the session, and ends its task.
    _ends: oneshot::Sender<Infallible>,
    /// Changes of in-sync sets that wait for the command under way: one per tablet, so that
    /// they are as bounded as tablets are.
    asked: BTreeMap<TabletId, InSyncChange>,
    altering: bool,
}

/// The task's parts.
pub(crate) struct Controller {
    raft: Raft,
    liveness: Arc<Liveness>,
    core: Control,
    /// The way back from commands that were proposed; weak, so that the controller ends with
    /// the services.
    events: mpsc::WeakSender<Event>,
    sessions: BTreeMap<ServerId, Session>,
    term: Option<u64>,
    start: Instant,
    /// The data directories that the cluster is formed with.
    directories: BTreeMap<u64, u64>,
    roster: Arc<Roster>,
    keys: Arc<Keys>,
    /// The servers that the core knows to be unable to read encrypted tables.
    keyless: BTreeSet<ServerId>,
    /// When the delays of the servers were last compared.
    compared: Tick,
}

/// One trigger.
enum Trigger {
    Role(Role),
    Changed(Changes),
    Event(Event),
    Time,
    End,
}

impl Controller {
    /// A controller and the way to it.
    pub fn new(
        raft: Raft,
        liveness: Arc<Liveness>,
        (roster, keys): (Arc<Roster>, Arc<Keys>),
        settings: Settings,
    ) -> (Self, Events, mpsc::Receiver<Event>) {
        let (events, inbox) = mpsc::channel(CONTROL_QUEUE_MAX);
        let controller = Self {
            raft,
            liveness,
            core: Control::new(settings),
            events: events.downgrade(),
            sessions: BTreeMap::new(),
            term: None,
            start: Instant::now(),
            directories: BTreeMap::new(),
            roster,
            keys,
            keyless: BTreeSet::new(),
            compared: Tick(0),
        };
        (controller, events, inbox)
    }

    /// Runs until the events' senders are gone. `directories` are those of the group.
    pub async fn run(mut self, directories: BTreeMap<u64, u64>, mut events: mpsc::Receiver<Event>) {
        self.directories = directories;
        let mut role = self.raft.view().watch_role();
        let mut changes = self.raft.view().watch_changes();
        role.mark_changed();
        loop {
            let pause = self.pause();
            let trigger = tokio::select! {
                changed = role.changed() => match changed {
                    Ok(()) => Trigger::Role(*role.borrow_and_update()),
                    Err(_) => Trigger::End,
                },
                changed = changes.recv() => match changed {
                    Ok(changes) => Trigger::Changed(Changes::clone(&changes)),
                    Err(broadcast::error::RecvError::Lagged(_)) => Trigger::Changed(Changes::everything()),
                    Err(broadcast::error::RecvError::Closed) => Trigger::End,
                },
                event = events.recv() => event.map_or(Trigger::End, Trigger::Event),
                () = tokio::time::sleep(pause) => Trigger::Time,
            };
            match trigger {
                Trigger::Role(role) => self.on_role(role),
                Trigger::Changed(changes) => self.on_changed(changes),
                Trigger::Event(event) => {
                    self.catch_up(&mut changes);
                    self.on_event(event);
                }
                Trigger::Time => self.tell_time(),
                Trigger::End => return,
            }
            self.compare_servers();
        }
    }

    /// Gives the core every change that was applied before an event was sent. So a server receives a record
    /// before it receives the answer to its proposal.
    fn catch_up(&mut self, changes: &mut broadcast::Receiver<Arc<Changes>>) {
        loop {
            match changes.try_recv() {
                Ok(change) => self.on_changed(Changes::clone(&change)),
                Err(broadcast::error::TryRecvError::Lagged(_)) => self.on_changed(Changes::everything()),
                Err(broadcast::error::TryRecvError::Empty | broadcast::error::TryRecvError::Closed) => return,
            }
        }
    }

    /// Until the core wants a tick; at the latest a second, so that its wall time is fresh.
    fn pause(&self) -> Duration {
        let now = self.now();
        let until = self.core.next_deadline().map_or(1_000, |at| at.ms_since(now));
        Duration::from_millis(until.min(1_000))
    }

    fn now(&self) -> Tick {
        clock::tick_since(self.start)
    }

    fn tell_time(&mut self) {
        self.step(Input::Tick { wall: self.liveness.now() });
        let keyless = self.keys.keyless();
        if keyless != self.keyless {
            self.keyless.clone_from(&keyless);
            self.step(Input::KeysMissing { servers: keyless });
        }
    }

    /// Tells the core the time, the disks of the servers, and which servers are slow. It follows every trigger, because steady events keep the timer
    /// from firing.
    fn compare_servers(&mut self) {
        let now = self.now();
        if self.term.is_none() || now.ms_since(self.compared) < HEARTBEAT_MS {
            return;
        }
        self.compared = now;
        self.tell_time();
        let servers = self
            .raft
            .view()
            .state()
            .servers()
            .map(|server| (server.id, self.liveness.condition(server.id)))
            .collect();
        self.step(Input::Conditions { servers });
        let changed = self.liveness.slowness.look(now, &self.raft.view().state());
        let Some(servers) = changed else { return };
        if servers.is_empty() {
            tracing::info!("no server is slow any more");
        } else {
            let slow = self.liveness.slowness.findings();
            tracing::warn!(?slow, "the set of slow servers has changed: these should not lead");
        }
        self.step(Input::SlowServers { servers });
    }

    fn on_role(&mut self, role: Role) {
        let term = role.leading.then_some(role.term);
        if term == self.term {
            return;
        }
        if self.term.take().is_some() {
            self.end_all(role.leader);
            self.step(Input::LostLeadership);
        }
        if role.leading {
            self.term = term;
            self.liveness.reset();
            self.tell_time();
            let cluster_id = ClusterId(rand::random());
            self.step(Input::BecameLeader { cluster_id, masters: self.directories.clone() });
            // The core has forgotten them.
            self.keyless.clear();
        }
    }

    fn on_changed(&mut self, changes: Changes) {
        self.liveness.forget(changes.removed_tablets.keys());
        self.liveness.left(&changes.removed_replicas);
        self.step(Input::Applied(changes));
    }

    fn on_event(&mut self, event: Event) {
        match event {
            Event::Opened { server, incarnation, number, held, outbox, ends, accepted } => {
                let (asked, altering) = (BTreeMap::new(), false);
                let session = Session { number, incarnation, outbox, _ends: ends, asked, altering };
                let stands = self.open(server, session, held);
                // The session's task may be gone; it then also closes.
                let _ = accepted.send(stands);
            }
            Event::Transfer { tablet, server, answer } => {
                // The caller may be gone.
                let _ = answer.send(self.transfer(tablet, server));
            }
            Event::CheckTransfer { tablet, server, answer } => {
                let state = self.raft.view().state();
                let _ = answer.send(self.core.transfer_target(&state, tablet, server).map(drop));
            }
            Event::Unclean { tablets, answer } => {
                let (now, state) = (self.now(), self.raft.view().state());
                let plan = |id: &TabletId| self.core.plan_unclean(now, &state, *id);
                let _ = answer.send(tablets.iter().map(plan).collect());
            }
            Event::Closed { server, number } if self.is_present(server, number) => self.close(server),
            Event::GaveUp { server, number, epochs } if self.is_present(server, number) => {
                self.step(Input::GaveUp { server, epochs });
            }
            Event::Silent { server, number, leaders } if self.is_present(server, number) => {
                self.step(Input::Silent { server, leaders });
            }
            Event::Behind { server, number, replicas } if self.is_present(server, number) => {
                self.step(Input::Behind { server, replicas });
            }
            Event::Diverged { server, number, replicas } if self.is_present(server, number) => {
                for (tablet, replica) in &replicas {
                    tracing::warn!(%server, %tablet, %replica, "a copy has diverged from its leader");
                }
                self.step(Input::Diverged { server, replicas });
            }
            Event::Answers { server, number, answers } if self.is_present(server, number) => {
                self.step(Input::FenceAnswered { server, answers });
            }
            Event::Proposals { server, number, changes } if self.is_present(server, number) => {
                self.on_proposals(server, changes);
            }
            Event::Altered { server, number, answers } if self.is_present(server, number) => {
                self.on_altered(server, &answers);
            }
            Event::AlterationLost { server, number } if self.is_present(server, number) => {
                self.on_altered(server, &[]);
            }
            Event::Commits { server, number, commits } if self.is_present(server, number) => {
                commits.into_iter().for_each(|commit| self.commit(server, number, commit));
            }
            Event::CommitRefused { server, number, tablets, attempt } if self.is_present(server, number) => {
                self.refuse_commit(server, &tablets, attempt);
            }
            // Events of a session that has ended.
            Event::Closed { .. }
            | Event::Commits { .. }
            | Event::CommitRefused { .. }
            | Event::GaveUp { .. }
            | Event::Silent { .. }
            | Event::Behind { .. }
            | Event::Diverged { .. }
            | Event::Answers { .. }
            | Event::Proposals { .. }
            | Event::Altered { .. }
            | Event::AlterationLost { .. } => {}
        }
    }

    fn transfer(&mut self, tablet: TabletId, server: ServerId) -> Result<(), TransferRefusal> {
        let replica = {
            let state = self.raft.view().state();
            self.core.transfer_target(&state, tablet, server)?
        };
        self.step(Input::Transfer { tablet, replica });
        Ok(())
    }

    fn on_proposals(&mut self, server: ServerId, changes: Vec<InSyncChange>) {
        if let Some(session) = self.sessions.get_mut(&server) {
            session.asked.extend(changes.into_iter().map(|change| (change.tablet, change)));
            self.alter(server);
        }
    }

    fn on_altered(&mut self, server: ServerId, answers: &[(InSyncChange, bool)]) {
        if let Some(session) = self.sessions.get_mut(&server) {
            session.altering = false;
        }
        let answers: Vec<_> =
            answers.iter().map(|(change, accepted)| meta::in_sync_answer(change, *accepted)).collect();
        if !answers.is_empty() {
            let message = v1::session_response::Message::InSyncAnswers(v1::InSyncAnswers { answers });
            if let Some(server) = self.send(server, message) {
                self.step(Input::SessionClosed { server });
            }
        }
        self.alter(server);
    }

    /// Proposes everything that a server asks for as one command, one command at a time.
    fn alter(&mut self, server: ServerId) {
        let Some(session) = self.sessions.get_mut(&server) else { return };
        if session.altering || session.asked.is_empty() {
            return;
        }
        let Some(events) = self.events.upgrade() else { return };
        session.altering = true;
        let number = session.number;
        let changes: Vec<InSyncChange> = std::mem::take(&mut session.asked).into_values().collect();
        let command =
            Command::AlterInSync { proposer: (server, session.incarnation), changes: changes.clone() };
        let raft = self.raft.clone();
        tokio::spawn(async move {
            let event = match raft.propose(command).await {
                Ok(Reply::InSync(results)) => {
                    let accepted = results.iter().map(Result::is_ok);
                    let answers = changes.into_iter().zip(accepted).collect();
                    Event::Altered { server, number, answers }
                }
                Ok(_) | Err(_) => Event::AlterationLost { server, number },
            };
            // A controller that is gone has no sessions.
            let _ = events.send(event).await;
        });
    }

    /// Proposes a commit, once every half of it has come in. What was committed comes to the leader as an
    /// assignment; a proposal that is lost it asks for again.
    fn commit(&mut self, server: ServerId, number: u64, commit: SuccessionCommit) {
        let Some(incarnation) = self.sessions.get(&server).map(|session| session.incarnation) else { return };
        let Some(events) = self.events.upgrade() else { return };
        let (proposer, attempt) = ((server, incarnation), commit.attempt);
        let commits = {
            let state = self.raft.view().state();
            self.core.take_commit(&state, proposer, commit)
        };
        if commits.is_empty() {
            return;
        }
        let tablets: Vec<_> = commits.iter().map(|commit| (commit.tablet, commit.epoch)).collect();
        let command = Command::CommitSuccession { proposer, commits, time_ms: self.liveness.now_ms() };
        let raft = self.raft.clone();
        tokio::spawn(async move {
            if let Ok(Reply::Rejected(why)) = raft.propose(command).await {
                tracing::info!(?tablets, %attempt, %why, "refused a commit");
                // A controller that is gone has no sessions.
                let _ = events.send(Event::CommitRefused { server, number, tablets, attempt }).await;
            }
        });
    }

    fn refuse_commit(&mut self, server: ServerId, tablets: &[(TabletId, Epoch)], attempt: Attempt) {
        let refusal = |(tablet, epoch): &(TabletId, Epoch)| v1::SplitRefusal {
            tablet_id: tablet.0,
            epoch: epoch.0,
            attempt: attempt.0,
        };
        let refusals = v1::SplitRefusals { refusals: tablets.iter().map(refusal).collect() };
        let message = v1::session_response::Message::SplitRefusals(refusals);
        if let Some(server) = self.send(server, message) {
            self.step(Input::SessionClosed { server });
        }
    }

    fn is_present(&self, server: ServerId, number: u64) -> bool {
        self.sessions.get(&server).is_some_and(|session| session.number == number)
    }

    /// Accepts a session, unless a later run of its server is connected or this master does not lead.
    fn open(&mut self, server: ServerId, session: Session, held: Vec<HeldReplica>) -> bool {
        let present = self.sessions.get(&server).map(|session| session.incarnation);
        if self.term.is_none() || present.is_some_and(|present| present > session.incarnation) {
            return false;
        }
        if present.is_some_and(|present| present < session.incarnation) {
            self.end(server, superseded(server));
        }
        let incarnation = session.incarnation;
        self.sessions.insert(server, session);
        self.liveness.opened(server);
        // The first server to come knows better what time it is than this machine does.
        self.tell_time();
        self.step(Input::SessionOpened { server, incarnation, held });
        self.sessions.contains_key(&server)
    }

    fn close(&mut self, server: ServerId) {
        self.sessions.remove(&server);
        self.liveness.closed(server);
        self.step(Input::SessionClosed { server });
    }

    /// Tells a server why its session ends. The core knows already, or the caller tells it.
    fn end(&mut self, server: ServerId, why: ApiError) {
        if let Some(session) = self.sessions.remove(&server) {
            self.liveness.closed(server);
            // A full queue loses the reason. The server still sees the end of the stream, because the queue
            // has no other sender.
            let _ = session.outbox.try_send(Err(why.into()));
        }
    }

    fn end_all(&mut self, leader: Option<u64>) {
        let servers: Vec<ServerId> = self.sessions.keys().copied().collect();
        for server in servers {
            let address = leader.and_then(|leader| self.roster.address_of(leader));
            self.end(server, not_leader(address.as_deref()));
        }
    }

    fn step(&mut self, input: Input) {
        let mut inputs = vec![input];
        while let Some(input) = inputs.pop() {
            let mut effects = Vec::new();
            let now = self.now();
            let raft = self.raft.clone();
            {
                let state = raft.view().state();
                self.core.step(now, &state, input, &mut effects);
            }
            for effect in effects {
                if let Some(server) = self.carry_out(effect) {
                    inputs.push(Input::SessionClosed { server });
                }
            }
        }
        metrics::gauge!("ebla_master_elections").set(self.core.elections() as f64);
    }

    /// Carries one effect out. Gives the server whose session ended by it.
    fn carry_out(&mut self, effect: Effect) -> Option<ServerId> {
        match effect {
            Effect::Propose(command) => {
                self.propose(command);
                None
            }
            Effect::SendFences { server, fences } => self.send(server, fences_to_wire(&fences)),
            Effect::SendAssignments { server, full, tablets, removed } => {
                let incarnation = self.sessions.get(&server)?.incarnation;
                let message = {
                    let state = self.raft.view().state();
                    let assignee = Assignee { server, incarnation };
                    assignee.assignments(&state, full, &tablets, &removed)
                };
                self.send(server, message)
            }
            Effect::SendTransfer { server, tablet, epoch, replica } => {
                let transfer = v1::Transfer { tablet_id: tablet.0, epoch: epoch.0, replica_id: replica.0 };
                let transfers = v1::Transfers { transfers: vec![transfer] };
                self.send(server, v1::session_response::Message::Transfers(transfers))
            }
            Effect::SendSeal { server, order } => {
                let orders = v1::SealOrders { orders: vec![split::seal_order_to_wire(&order)] };
                self.send(server, v1::session_response::Message::SealOrders(orders))
            }
            Effect::EndSession { server } => {
                let is_removed = {
                    let state = self.raft.view().state();
                    state.is_dead(server) || state.server(server).is_none()
                };
                // The server then registers again, and learns why.
                let removed = ApiError::new(Reason::Unavailable, "the masters have removed this server");
                self.end(server, if is_removed { removed } else { superseded(server) });
                None
            }
        }
    }

    /// A proposal that is lost is made again by the core's own clock.
    fn propose(&self, command: Command) {
        if let Command::Appoint { appointments } = &command {
            let degraded = appointments.iter().filter(|appointment| appointment.degraded).count();
            if degraded > 0 {
                tracing::warn!(
                    tablets = degraded,
                    "elected leaders without a quorum, as the policy of their tables allows"
                );
            }
        }
        let raft = self.raft.clone();
        tokio::spawn(async move {
            if let Err(error) = raft.propose(command).await {
                tracing::debug!(%error, "the command of an election was lost");
            }
        });
    }

    fn send(&mut self, server: ServerId, message: v1::session_response::Message) -> Option<ServerId> {
        let session = self.sessions.get(&server)?;
        let response = v1::SessionResponse { message: Some(message) };
        if session.outbox.try_send(Ok(response)).is_ok() {
            return None;
        }
        if !session.outbox.is_closed() {
            tracing::warn!(%server, "a tablet server does not read its messages: the master ends its session");
        }
        let why = "the server read no messages: it registers again automatically";
        self.end(server, ApiError::new(Reason::Overloaded, why));
        Some(server)
    }
}

/// To whom assignments go.
struct Assignee {
    server: ServerId,
    incarnation: Incarnation,
}

impl Assignee {
    fn assignments(
        &self,
        state: &State,
        full: bool,
        tablets: &[TabletId],
        removed: &[TabletId],
    ) -> v1::session_response::Message {
        let mut assignments: Vec<_> = tablets.iter().filter_map(|id| self.assignment(state, *id)).collect();
        if full {
            let here = state.tablets_on(self.server).map(|tablet| tablet.id);
            assignments.extend(here.filter_map(|id| self.lost_journal(state, id)));
        }
        let named = [tablets, removed].concat();
        let owed = state.owed_by(self.server, (!full).then_some(&named[..])).into_iter();
        v1::session_response::Message::Assignments(v1::Assignments {
            full,
            assignments,
            removed_tablet_ids: removed.iter().map(|id| id.0).collect(),
            round_ts: state.leader_floor().0,
            newest: state.newest().map(version_to_wire),
            owed: owed.map(|(id, owed)| meta::owed_to_wire(id, owed)).collect(),
        })
    }

    /// A `crdt` copy whose files the server has replaced. It is marked as lost, so the server does not create it
    /// (m16). The server only needs its id, to tell the leaders that no write will come from it.
    fn lost_journal(&self, state: &State, id: TabletId) -> Option<v1::Assignment> {
        let tablet = state.tablet(id)?;
        let replica = tablet.replica_on(self.server).filter(|replica| replica.lost)?;
        let table = state.table(tablet.table).filter(|table| table.spec.shape.is_crdt())?;
        let is_replaced = !state.server(self.server)?.has(replica.generation);
        is_replaced.then(|| v1::Assignment {
            tablet: Some(meta::tablet_to_wire(state, tablet)),
            replica_id: replica.id.0,
            table: Some(meta::table_to_wire(table)),
            ..v1::Assignment::default()
        })
    }

    /// The server's copy of a tablet; none when it holds none, or one whose data it lost.
    fn assignment(&self, state: &State, id: TabletId) -> Option<v1::Assignment> {
        let tablet = state.tablet(id)?;
        let replica = tablet.replica_on(self.server).filter(|replica| state.holds_data(replica))?;
        let table = state.table(tablet.table)?;
        let leads = tablet
            .leader
            .is_some_and(|leader| leader.replica == replica.id && leader.incarnation == self.incarnation);
        let quorum = state.quorum(tablet);
        Some(v1::Assignment {
            tablet: Some(meta::tablet_to_wire(state, tablet)),
            replica_id: replica.id.0,
            table: Some(meta::table_to_wire(table)),
            leads,
            appointed_ts: tablet.appointed_ts.0,
            aborted_attempt: tablet.aborted.0,
            parents: tablet.parents.iter().map(split::parent_to_wire).collect(),
            joined_ts: tablet.joined_ts.0,
            min_in_sync: u32::from(quorum.min_in_sync),
            min_in_sync_wanted: u32::from(quorum.wanted),
            unclean_epoch: state.unclean_epoch(id).0,
        })
    }
}

fn fences_to_wire(fences: &[Fence]) -> v1::session_response::Message {
    let fences = fences.iter().map(meta::fence_to_wire).collect();
    v1::session_response::Message::Fences(v1::Fences { fences })
}

/// The answer of a master that does not lead.
pub(crate) fn not_leader(leader: Option<&str>) -> ApiError {
    match leader {
        Some(address) => {
            let hint = format!("this master is not the leader: ask the one at {address}");
            ApiError::new(Reason::NotLeader, hint).with("leader", address)
        }
        None => ApiError::new(Reason::NotLeader, "the masters have no leader now: try again in a moment"),
    }
}

/// The answer to a run that a later one has replaced.
pub(crate) fn superseded(server: ServerId) -> ApiError {
    let hint = format!(
        "another process also runs as server {}: both use copies of one data directory; stop one of them",
        server.0
    );
    ApiError::new(Reason::Superseded, hint)
}
