//! The control core: which command the leading master proposes next.
//!
//! The rest of [`crate::meta`] is what all masters agree on; this is what one of them does about
//! it. The core sees which commands were applied and which servers are connected, and answers with
//! effects. A master that begins to lead begins with an empty core: all safety lies in the guards of
//! [`crate::meta::apply()`] and in the promises that servers store. One input leads to one command
//! and one message per server, however many tablets it is about.
//!
//! | File | What it decides |
//! |---|---|
//! | `input.rs`, `effect.rs` | the borders of the core |
//! | `campaign.rs`, `election.rs` | how a tablet gets its next leader; what one election knows so far |
//! | `suspicion.rs` | when reports of silence start an election |
//! | `transfer.rs` | whether a copy can take the leadership over when an operator asks for it |
//! | `servers.rs`, `leaderships.rs` | what the allocator is told of the servers; how many tablets each one leads |
//! | `repair.rs` | which copy is replaced, and on which server its successor is built |
//! | `reconfiguring.rs` | when a table gets its new settings, and which surplus copy goes |
//! | `drains.rs` | which leaderships leave a drained server first |
//! | `seals.rs` | which leaders seal their tablets for a split or a merge, and when an attempt is given up |
//! | `gathering.rs` | how the copies and leaders of two tablets come together before a merge |
//! | `new_beginning.rs` | on which servers a tablet restarts empty |
//! | `unclean_plan.rs` | whether a tablet may continue without the copies that it lacks |
//! | `assignments.rs` | which copies each connected server holds, and what it is told about them |
//!
//! An election starts in three cases: the leader's server runs in a new incarnation, the leader gave
//! its epoch up, or so many in-sync copies report silence that an election would succeed. A lost
//! session to the leader starts none: the leader may serve for as long as copies promise.

mod assignments;
mod campaign;
mod drains;
mod effect;
mod election;
mod gathering;
mod input;
mod leaderships;
mod new_beginning;
mod reconfiguring;
mod repair;
mod seals;
mod servers;
mod suspicion;
mod transfer;
mod unclean_plan;

pub use effect::Effect;
pub use election::{Fence, FenceAnswer, GaveUp};
pub use input::Input;
pub use seals::SealOrder;
pub use transfer::TransferRefusal;
pub use unclean_plan::UncleanRefusal;

use super::command::Command;
use super::history::HeldReplica;
use super::reply::Changes;
use super::state::{ClusterId, Leader, State, Tablet};
use crate::hlc::Hlc;
use crate::ids::{Epoch, Incarnation, ReplicaId, ServerId, TabletId, Tick};
use assignments::Holdings;
use election::{Election, counts};
use gathering::Merges;
use leaderships::Leaderships;
use repair::Repairs;
use seals::Seals;
use servers::Servers;
use std::collections::{BTreeMap, BTreeSet};
use suspicion::Suspicions;

/// Settings of the control core.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Settings {
    /// Whether copies that are lost, or gone for too long, are replaced.
    pub replaces_replicas: bool,
    /// How long a server may be offline before its copies are replaced on others, in milliseconds; none:
    /// without limit.
    pub replace_after_ms: Option<u64>,
}

/// The control core.
#[derive(Debug, Default)]
pub struct Control {
    settings: Settings,
    leading: bool,
    servers: Servers,
    leaderships: Leaderships,
    repairs: Repairs,
    wall: Hlc,
    sessions: BTreeMap<ServerId, Incarnation>,
    holdings: Holdings,
    elections: BTreeMap<TabletId, Election>,
    /// Epochs that their leaders gave up though their process lives.
    gave_up: BTreeMap<TabletId, GaveUp>,
    suspicions: Suspicions,
    seals: Seals,
    merges: Merges,
    /// When to look at the jobs that reconfigure tables; none while there is no such job.
    reconfigure_look: Option<Tick>,
    /// Tablets to look at before this step ends.
    dirty: BTreeSet<TabletId>,
    deadlines: BTreeSet<(Tick, TabletId)>,
}

impl Control {
    /// A core that does not lead.
    #[must_use]
    pub fn new(settings: Settings) -> Self {
        Self { settings, ..Self::default() }
    }

    /// Takes one input; `state` is the applied state, never older than what inputs said of it.
    pub fn step(&mut self, now: Tick, state: &State, input: Input, effects: &mut Vec<Effect>) {
        match input {
            Input::BecameLeader { cluster_id, masters } => {
                self.lead(now, state, cluster_id, masters, effects);
            }
            Input::LostLeadership => *self = Self::new(self.settings),
            Input::Applied(changes) => {
                self.on_applied(state, &changes, effects);
                if self.leading && (changes.all || !changes.tables.is_empty()) {
                    self.note_reconfigurations(now, state);
                }
                if changes.all || !changes.servers.is_empty() {
                    self.servers.invalidate();
                    self.note_away(now, state);
                    self.retry_unplaced();
                }
            }
            Input::SessionOpened { server, incarnation, held } => {
                self.on_opened(state, (server, incarnation), held, effects);
            }
            Input::SessionClosed { server } => {
                self.on_closed(state, server);
                self.note_away(now, state);
            }
            Input::FenceAnswered { server, answers } => self.on_answers(now, state, server, answers),
            Input::GaveUp { server, epochs } => self.on_gave_up(state, server, epochs),
            Input::Silent { server, leaders } => self.on_silent(state, server, leaders),
            Input::Behind { server, replicas } => self.on_behind(state, server, replicas),
            Input::Diverged { server, replicas } => self.on_diverged(state, server, replicas),
            Input::SlowServers { servers } => self.on_slow_servers(state, servers),
            Input::KeysMissing { servers } => self.on_keys_missing(state, servers),
            Input::Conditions { servers } => self.on_conditions(now, state, servers),
            Input::Transfer { tablet, replica } => self.on_transfer(state, tablet, replica, effects),
            Input::Tick { wall } => {
                self.on_tick(now, wall);
                self.look_at_away(now, state);
            }
        }
        if self.leading {
            self.advance(now, state, effects);
            self.drive_reconfigurations(now, state, effects);
            self.tell_newest(now, state, effects);
        }
    }

    /// When the next `Tick` is due.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Tick> {
        let dated = self.deadlines.first().map(|(at, _)| *at);
        [dated, self.next_overdue(), self.holdings.next_deadline(), self.reconfigure_look]
            .into_iter()
            .flatten()
            .min()
    }

    /// Number of elections under way.
    #[must_use]
    pub fn elections(&self) -> usize {
        self.elections.len()
    }

    fn lead(
        &mut self,
        now: Tick,
        state: &State,
        cluster_id: ClusterId,
        masters: BTreeMap<u64, u64>,
        effects: &mut Vec<Effect>,
    ) {
        // What is decided before the next tick is dated, too.
        *self = Self { leading: true, wall: self.wall, ..Self::new(self.settings) };
        if state.cluster_id().is_none() {
            effects.push(Effect::Propose(Command::InitCluster { cluster_id, masters }));
        }
        self.dirty.extend(state.tablets().map(|tablet| tablet.id));
        self.note_reconfigurations(now, state);
        self.note_away(now, state);
    }

    fn on_applied(&mut self, state: &State, changes: &Changes, effects: &mut Vec<Effect>) {
        if !self.leading {
            return;
        }
        if changes.all {
            self.resync(state, effects);
            return;
        }
        for server in &changes.servers {
            self.end_if_over(state, *server, effects);
            self.dirty.extend(state.tablets_on(*server).map(|tablet| tablet.id));
        }
        for id in changes.tablets.iter().chain(changes.removed_tablets.keys()) {
            if let Some(election) = self.elections.get_mut(id) {
                election.proposed = false;
            }
            self.repairs.decided(*id);
            if let Some(job) = state.job_of(*id) {
                self.merges.decided(job.id);
            }
            self.dirty.insert(*id);
        }
        // More copies may be wanted.
        let changed = changes.tables.iter().flat_map(|table| state.tablets_of(*table));
        self.dirty.extend(changed.map(|tablet| tablet.id));
        self.on_jobs(state, &changes.jobs);
        self.assign_changes(state, changes, effects);
    }

    /// Changes were missed: look at everything and tell every server everything.
    fn resync(&mut self, state: &State, effects: &mut Vec<Effect>) {
        let known: Vec<ServerId> = self.sessions.keys().copied().collect();
        for server in known {
            self.end_if_over(state, server, effects);
        }
        for server in self.sessions.keys().copied().collect::<Vec<_>>() {
            self.assign_all(state, server, effects);
        }
        for election in self.elections.values_mut() {
            election.proposed = false;
        }
        let jobs = state.jobs().map(|job| job.id).collect();
        self.on_jobs(state, &jobs);
        let lost: Vec<TabletId> = self.elections.keys().copied().collect();
        self.dirty.extend(lost);
        self.dirty.extend(state.tablets().map(|tablet| tablet.id));
    }

    /// A session of a former run, or of a dead server, ends. The reports of that run no longer count.
    fn end_if_over(&mut self, state: &State, server: ServerId, effects: &mut Vec<Effect>) {
        let current =
            state.server(server).filter(|_| !state.is_dead(server)).map(|server| server.incarnation);
        if self.sessions.get(&server).is_some_and(|held| Some(*held) != current) {
            self.on_closed(state, server);
            effects.push(Effect::EndSession { server });
        }
    }

    fn on_opened(
        &mut self,
        state: &State,
        (server, incarnation): (ServerId, Incarnation),
        held: Vec<HeldReplica>,
        effects: &mut Vec<Effect>,
    ) {
        if !self.leading {
            return;
        }
        match self.sessions.get(&server) == Some(&incarnation) {
            true => self.on_renewed(state, server),
            false => self.on_closed(state, server),
        }
        self.sessions.insert(server, incarnation);
        self.servers.invalidate();
        self.holdings.opened(server, held);
        self.end_if_over(state, server, effects);
        self.came_back(state, server);
        if self.sessions.contains_key(&server) {
            self.assign_all(state, server, effects);
        }
    }

    fn on_closed(&mut self, state: &State, server: ServerId) {
        self.sessions.remove(&server);
        self.servers.invalidate();
        self.holdings.closed(server);
        self.forget_said(state, server, Election::forget);
    }

    /// The same process is there with a session of its own before the last one has ended: what it
    /// answered stands, what it was asked may be lost.
    fn on_renewed(&mut self, state: &State, server: ServerId) {
        self.forget_said(state, server, |election, replica| {
            election.asked.remove(&replica);
        });
    }

    /// Forgets what `server` said of others, and of its own copies what `forget` does.
    fn forget_said(&mut self, state: &State, server: ServerId, forget: fn(&mut Election, ReplicaId)) {
        self.suspicions.forget(server);
        for tablet in state.tablets_on(server) {
            if let (Some(election), Some(replica)) =
                (self.elections.get_mut(&tablet.id), tablet.replica_on(server))
            {
                forget(election, replica.id);
            }
            self.dirty.insert(tablet.id);
        }
    }

    fn on_answers(&mut self, now: Tick, state: &State, server: ServerId, answers: Vec<FenceAnswer>) {
        if !self.sessions.contains_key(&server) {
            return;
        }
        for answer in answers {
            let tablet = state.tablet(answer.tablet).filter(|tablet| tablet.recovering);
            let Some(tablet) = tablet else { continue };
            let Some(election) = self.elections.get_mut(&answer.tablet) else { continue };
            if counts(state, tablet, server, &answer) && election.epoch == answer.epoch {
                election.take(now, answer);
                self.dirty.insert(answer.tablet);
                self.stepped_down(state, tablet, answer.replica);
            }
        }
    }

    /// A leader that was polled has first stepped down for good.
    fn stepped_down(&mut self, state: &State, tablet: &Tablet, replica: ReplicaId) {
        let former = tablet.former.filter(|former| former.leader.replica == replica);
        if let Some(former) = former
            && self.gone(state, tablet) < former.epoch
        {
            self.note_gone(GaveUp { tablet: tablet.id, epoch: former.epoch, successor: None });
        }
    }

    /// A release is definite: no copy needs to confirm that the leader is gone.
    fn on_gave_up(&mut self, state: &State, server: ServerId, epochs: Vec<GaveUp>) {
        for gave_up in epochs {
            let led = state.tablet(gave_up.tablet).and_then(|tablet| leader_of(tablet, gave_up.epoch));
            let is_known = self.gave_up.get(&gave_up.tablet) == Some(&gave_up);
            let is_its = led.is_some_and(|leader| {
                leader.server == server && self.sessions.get(&server) == Some(&leader.incarnation)
            });
            if is_its && !is_known {
                self.note_gone(gave_up);
            }
        }
    }

    fn note_gone(&mut self, gave_up: GaveUp) {
        self.gave_up.insert(gave_up.tablet, gave_up);
        self.dirty.insert(gave_up.tablet);
    }

    fn on_tick(&mut self, now: Tick, wall: Hlc) {
        self.wall = wall;
        while let Some((at, id)) = self.deadlines.first().copied() {
            if at > now {
                break;
            }
            self.deadlines.remove(&(at, id));
            self.dirty.insert(id);
            if let Some(election) = self.elections.get_mut(&id)
                && election.retry_at == Some(at)
            {
                election.retry_at = None;
                election.proposed = false;
                election.asked.clear();
            }
        }
    }
}

/// Who was appointed for `epoch`, when that is the present one or the last that had a leader.
fn leader_of(tablet: &Tablet, epoch: Epoch) -> Option<Leader> {
    let former = tablet.former.filter(|former| tablet.recovering && former.epoch == epoch);
    let present = tablet.leader.filter(|_| tablet.epoch == epoch);
    present.or(former.map(|former| former.leader))
}
