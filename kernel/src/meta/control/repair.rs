//! Repair: replaces copies that are lost, too far behind, diverged, or on servers that stay offline.
//!
//! Everything that was decided stands in the tablet's record ([`crate::meta::Tablet::moving`]), so any
//! master continues it; the core only remembers when to retry. One change per tablet and a few copies
//! per server run at a time. The order of a replacement:
//!
//! 1. `Add` the new copy as a learner: on the same server if that is back with an empty
//!    directory, otherwise where the [allocator](crate::allocator) says;
//! 2. its leader takes it into the in-sync set when it has everything (m10);
//! 3. if the old copy leads, leadership is handed to the new one;
//! 4. the leader lets the old copy out of the in-sync set (m9);
//! 5. `Remove` it.
//!
//! When a third copy is lost between 2 and 4, the old copy may be needed: it stays instead.

use super::Control;
use super::campaign::Batch;
use super::drains::Drains;
use crate::allocator::{Choice, Fitness, Load, Space};
use crate::ids::{Epoch, ReplicaId, ServerId, TabletId, Tick};
use crate::limits::{
    REPAIRS_RETRIED_MAX, REPLICA_CHANGE_RETRY_MS, REPLICAS_ON_THEIR_WAY_MAX, UNCLEAN_AWAY_MS_MIN,
};
use crate::meta::in_sync::is_at_its_least;
use crate::meta::job::Origin;
use crate::meta::merge::gathers;
use crate::meta::replicas::{heir_of, may_diverge};
use crate::meta::state::{Duty, Move, Replica, State, Tablet};
use crate::meta::tablet_changes::ReplicaChange;
use std::collections::{BTreeMap, BTreeSet};

/// What paces repairs.
#[derive(Debug, Default)]
pub(super) struct Repairs {
    /// Servers that are not connected, and since when as far as this master knows.
    away: BTreeMap<ServerId, Tick>,
    /// Servers that are offline for good: for too long, or another has taken their address.
    gone: BTreeSet<ServerId>,
    /// When to do again what was proposed or ordered and not heard of.
    again: BTreeMap<TabletId, Tick>,
    /// Copies whose next entries their leaders no longer have.
    behind: BTreeMap<TabletId, (Epoch, ReplicaId)>,
    /// Copies that hold another history than their leaders.
    diverged: BTreeMap<TabletId, BTreeSet<ReplicaId>>,
    /// Tablets with a copy on its way, and where to.
    under_way: BTreeMap<TabletId, ServerId>,
    /// How many of them go to each server.
    coming: BTreeMap<ServerId, usize>,
    /// Tablets that wait until a server has capacity for one.
    waiting: BTreeSet<TabletId>,
    /// Tablets for whose next copy there is no server at all. They wait until the servers change.
    unplaced: BTreeSet<TabletId>,
    /// Leaderships that leave servers which are not to lead.
    drains: Drains,
}

impl Repairs {
    /// The proposal about the tablet is decided.
    pub fn decided(&mut self, tablet: TabletId) {
        self.again.remove(&tablet);
    }

    /// The tablet is gone.
    pub fn forget(&mut self, tablet: TabletId) {
        self.again.remove(&tablet);
        self.behind.remove(&tablet);
        self.diverged.remove(&tablet);
        self.set_way(tablet, None);
        self.waiting.remove(&tablet);
        self.unplaced.remove(&tablet);
        self.drains.look(tablet, None);
    }

    /// The tablets of which a copy is on its way to `server`.
    pub fn going_to(&self, server: ServerId) -> impl Iterator<Item = TabletId> {
        self.under_way.iter().filter(move |(_, to)| **to == server).map(|(tablet, _)| *tablet)
    }

    /// How many copies are on their way to `server`.
    pub fn coming(&self, server: ServerId) -> usize {
        self.coming.get(&server).copied().unwrap_or(0)
    }

    /// Notes whether a copy of the tablet is on its way. Returns the server at which that freed capacity.
    fn note(&mut self, tablet: &Tablet) -> Option<ServerId> {
        let to = tablet.moving.and_then(|moving| tablet.replica(moving.to)).map(|replica| replica.server);
        self.set_way(tablet.id, to)
    }

    fn set_way(&mut self, tablet: TabletId, to: Option<ServerId>) -> Option<ServerId> {
        let before = match to {
            Some(to) => self.under_way.insert(tablet, to),
            None => self.under_way.remove(&tablet),
        };
        if before == to {
            return None;
        }
        if let Some(to) = to {
            *self.coming.entry(to).or_default() += 1;
        }
        if let Some(count) = before.and_then(|before| self.coming.get_mut(&before)) {
            *count -= 1;
        }
        before
    }
}

impl Control {
    /// Notes since when servers are not connected.
    pub(super) fn note_away(&mut self, now: Tick, state: &State) {
        for server in state.servers().filter(|server| !self.sessions.contains_key(&server.id)) {
            self.repairs.away.entry(server.id).or_insert(now);
        }
        for server in &state.dead {
            self.is_gone(state, *server);
        }
    }

    /// For how many milliseconds a server has been offline; none when that is long enough to give it up.
    pub(super) fn briefly_away(&self, now: Tick, server: ServerId) -> Option<u64> {
        let away_ms = self.repairs.away.get(&server).map_or(0, |since| now.ms_since(*since));
        (away_ms < UNCLEAN_AWAY_MS_MIN && !self.repairs.gone.contains(&server)).then_some(away_ms)
    }

    /// When the next server will have been offline for too long.
    pub(super) fn next_overdue(&self) -> Option<Tick> {
        let after_ms = self.settings.replace_after_ms?;
        let open = self.repairs.away.iter().filter(|(server, _)| !self.repairs.gone.contains(server));
        open.map(|(_, since)| since.plus_ms(after_ms)).min()
    }

    pub(super) fn look_at_away(&mut self, now: Tick, state: &State) {
        if self.next_overdue().is_none_or(|at| at > now) {
            return;
        }
        let Some(after_ms) = self.settings.replace_after_ms else { return };
        let overdue = self.repairs.away.iter().filter(|(_, since)| since.plus_ms(after_ms) <= now);
        for server in overdue.map(|(server, _)| *server).collect::<Vec<_>>() {
            self.is_gone(state, server);
        }
    }

    /// A server that stays offline: its copies are to be replaced.
    fn is_gone(&mut self, state: &State, server: ServerId) {
        if self.repairs.gone.insert(server) {
            self.dirty.extend(state.tablets_on(server).map(|tablet| tablet.id));
        }
    }

    /// A server is connected. One that had its address before and is not connected will not
    /// come back: its directory was wiped, or it was replaced.
    pub(super) fn came_back(&mut self, state: &State, id: ServerId) {
        self.repairs.away.remove(&id);
        self.repairs.gone.remove(&id);
        let Some(server) = state.server(id) else { return };
        let had_address = state.servers().filter(|other| other.id != id && other.address == server.address);
        let replaced = had_address.filter(|other| !self.sessions.contains_key(&other.id));
        for other in replaced.map(|other| other.id).collect::<Vec<_>>() {
            self.is_gone(state, other);
        }
        // Its copies may be lost, and there is one more server for those of others.
        self.dirty.extend(state.tablets_on(id).map(|tablet| tablet.id));
        self.retry_waiting();
        self.retry_unplaced();
    }

    /// A leader says which copies it cannot bring up from its log.
    pub(super) fn on_behind(
        &mut self,
        state: &State,
        server: ServerId,
        replicas: Vec<(TabletId, Epoch, ReplicaId)>,
    ) {
        for (id, epoch, replica) in replicas {
            let leads = |tablet: &&Tablet| {
                tablet.epoch == epoch && tablet.leader.is_some_and(|leader| leader.server == server)
            };
            if state.tablet(id).filter(leads).is_some() {
                self.repairs.behind.insert(id, (epoch, replica));
                self.dirty.insert(id);
            }
        }
    }

    /// A server says which of its copies are no copies of what their leaders have.
    pub(super) fn on_diverged(
        &mut self,
        state: &State,
        server: ServerId,
        replicas: Vec<(TabletId, ReplicaId)>,
    ) {
        for (id, replica) in replicas {
            let is_there =
                |tablet: &Tablet| tablet.replica(replica).is_some_and(|replica| replica.server == server);
            if state.tablet(id).is_some_and(is_there) {
                self.repairs.diverged.entry(id).or_default().insert(replica);
                self.dirty.insert(id);
            }
        }
    }

    /// Lets a copy that has diverged count as lost. Whether there was one.
    fn forsake(&mut self, state: &State, tablet: &Tablet, batch: &mut Batch) -> bool {
        let Some(here) = self.repairs.diverged.get_mut(&tablet.id) else { return false };
        here.retain(|replica| tablet.replica(*replica).is_some_and(|replica| !replica.lost));
        let follows = |replica: &ReplicaId| tablet.leader.is_some_and(|leader| leader.replica != *replica);
        let found = here.iter().copied().find(follows).filter(|_| may_diverge(state, tablet));
        let change = found.map(|replica| ReplicaChange::Forsake { tablet: tablet.id, replica });
        batch.replicas.extend(change);
        found.is_some()
    }

    /// Takes the next step towards as many good copies as the table wants.
    pub(super) fn repair(&mut self, now: Tick, state: &State, tablet: &Tablet, batch: &mut Batch) {
        if let Some(server) = self.repairs.note(tablet) {
            self.servers.note_progress(now, server);
            self.retry_waiting();
        }
        let drained = tablet
            .leader
            .filter(|leader| self.lead_rank(state, tablet, leader.server).fitness != Fitness::Good);
        let left = self.repairs.drains.look(tablet.id, drained.map(|leader| leader.server));
        self.take_step(now, state, tablet, batch);
        // A leadership that has left lets the next one go, and so does one that no longer waits.
        self.dirty.extend(left.and_then(|server| self.repairs.drains.next(server)));
    }

    fn take_step(&mut self, now: Tick, state: &State, tablet: &Tablet, batch: &mut Batch) {
        if !self.settings.replaces_replicas || self.is_repaired(now, tablet.id) {
            return;
        }
        let acted = match (tablet.moving, state.job_of(tablet.id)) {
            _ if self.forsake(state, tablet, batch) => true,
            (Some(moving), _) => self.go_on(state, tablet, moving, batch),
            // A merge brings its own copies together, as long as they are good.
            (None, Some(job)) if gathers(job) => self.begin(state, tablet, batch),
            // Another job is about the tablet.
            (None, Some(_)) => false,
            (None, None) => match self.drain(now, state, tablet, batch) {
                Some(ordered) => ordered,
                None => self.begin(state, tablet, batch),
            },
        };
        if acted {
            let at = now.plus_ms(REPLICA_CHANGE_RETRY_MS);
            self.repairs.again.insert(tablet.id, at);
            self.deadlines.insert((at, tablet.id));
        }
    }

    /// Continues with the change under way.
    fn go_on(&mut self, state: &State, tablet: &Tablet, moving: Move, batch: &mut Batch) -> bool {
        let id = tablet.id;
        let Some(replica) = tablet.replica(moving.to) else { return false };
        if !tablet.in_sync.contains(&replica.id) {
            if self.is_behind(tablet, replica.id)
                || (replica.lost && self.sessions.contains_key(&replica.server))
            {
                let (server, instead_of) = (replica.server, Some(replica.id));
                batch.replicas.push(ReplicaChange::Add { tablet: id, server, instead_of });
                return true;
            }
            // A server that is decommissioned while it is offline would wait for this copy, and the copy for it.
            let is_offline = !self.sessions.contains_key(&replica.server);
            let is_hopeless = self.repairs.gone.contains(&replica.server)
                || (is_offline && duty_of(state, replica.server) == Duty::Leaves);
            if is_hopeless {
                batch.replicas.push(ReplicaChange::Remove { tablet: id, replica: replica.id });
            }
            return is_hopeless || self.leave_stuck_target(state, tablet, moving, batch);
        }
        let Some(from) = moving.from else {
            batch.replicas.push(ReplicaChange::Settle { tablet: id });
            return true;
        };
        if tablet.is_led_by(from) {
            return self.hand_over(state, tablet, replica, batch);
        }
        if !tablet.in_sync.contains(&from) {
            batch.replicas.push(ReplicaChange::Remove { tablet: id, replica: from });
            return true;
        }
        self.make_way(state, tablet, moving, batch)
    }

    /// Ends an automatic job whose new copy gets nowhere, if the tablet can do without that copy or has another place.
    fn leave_stuck_target(
        &mut self,
        state: &State,
        tablet: &Tablet,
        moving: Move,
        batch: &mut Batch,
    ) -> bool {
        let Some(target) = tablet.replica(moving.to).map(|replica| replica.server) else { return false };
        let job = state.job_of(tablet.id).filter(|job| job.origin == Origin::Automatic);
        // The rows come from the leader, so no target can make progress without it.
        let job =
            job.filter(|_| tablet.leader.is_some_and(|leader| self.sessions.contains_key(&leader.server)));
        let Some((job, why)) = job.zip(self.why_stuck(target)) else { return false };
        let old = moving.from.and_then(|from| tablet.in_sync_replicas().find(|replica| replica.id == from));
        let old_stays =
            old.is_some_and(|old| !self.is_ill(tablet, old) && duty_of(state, old.server) != Duty::Leaves);
        let goes: Vec<ReplicaId> = moving.from.into_iter().chain([moving.to]).collect();
        let has_place = || {
            self.place(state, tablet, &goes, batch)
                .is_some_and(|other| self.why_stuck(other).is_none() && !self.servers.is_avoided(other))
        };
        if !old_stays && !has_place() {
            return false;
        }
        self.servers.avoid(target);
        batch.failed.push((
            job.id,
            job.attempt,
            format!("server {} {why}, so it did not get the copy", target.0),
        ));
        true
    }

    /// The old copy cannot leave while the in-sync set would become too small. The core does not wait for a
    /// third copy that cannot return without repair: it removes that copy. If no other copy can join the set,
    /// the old copy stays.
    fn make_way(&self, state: &State, tablet: &Tablet, moving: Move, batch: &mut Batch) -> bool {
        let id = tablet.id;
        let is_third = |replica: &&Replica| replica.id != moving.to && Some(replica.id) != moving.from;
        let mut out = tablet.replicas.iter().filter(|replica| !tablet.in_sync.contains(&replica.id));
        if let Some(ill) = out.clone().filter(is_third).find(|replica| self.is_ill(tablet, replica)) {
            batch.replicas.push(ReplicaChange::Remove { tablet: id, replica: ill.id });
            return true;
        }
        let is_stuck = out.next().is_none() && is_at_its_least(state, tablet);
        if is_stuck {
            batch.replicas.push(ReplicaChange::Settle { tablet: id });
        }
        is_stuck
    }

    /// Lets another copy lead if the leader's server should not lead. Returns whether the handover was
    /// ordered now; otherwise it waits. None if the leader may stay, or no other copy can lead.
    fn drain(&mut self, now: Tick, state: &State, tablet: &Tablet, batch: &mut Batch) -> Option<bool> {
        let rank = |server: ServerId| self.lead_rank(state, tablet, server);
        let leader = tablet.leader.filter(|leader| rank(leader.server).fitness != Fitness::Good)?;
        let heirs = tablet.in_sync_replicas().filter(|replica| {
            rank(replica.server).fitness < rank(leader.server).fitness
                && self.sessions.contains_key(&replica.server)
        });
        let heir = heirs
            .min_by_key(|replica| (rank(replica.server), self.leaderships.of(replica.server), replica.id))?;
        if !self.repairs.drains.begin(now, tablet.id, leader.server) {
            self.deadlines.insert((now.plus_ms(REPLICA_CHANGE_RETRY_MS), tablet.id));
            return Some(false);
        }
        self.leaderships.set(tablet.id, Some(heir.server));
        Some(self.hand_over(state, tablet, heir, batch))
    }

    /// Orders the leader to hand over to `heir`.
    fn hand_over(&self, state: &State, tablet: &Tablet, heir: &Replica, batch: &mut Batch) -> bool {
        let Ok(replica) = self.heir(state, tablet.id, heir.server) else { return false };
        let Some(leader) = tablet.leader else { return false };
        batch.transfers.push((leader.server, tablet.id, tablet.epoch, replica));
        true
    }

    /// Finds the copy that is worst off and a place for its successor.
    fn begin(&mut self, state: &State, tablet: &Tablet, batch: &mut Batch) -> bool {
        self.repairs.waiting.remove(&tablet.id);
        self.repairs.unplaced.remove(&tablet.id);
        let wanted = state.replicas_wanted(tablet.table);
        // A copy on a dead server waits for no successor.
        let is_dead =
            |replica: &&Replica| state.is_dead(replica.server) && !tablet.in_sync.contains(&replica.id);
        if let Some(replica) = tablet.replicas.iter().find(is_dead) {
            batch.replicas.push(ReplicaChange::Remove { tablet: tablet.id, replica: replica.id });
            return true;
        }
        let leaves = |replica: &&Replica| duty_of(state, replica.server) == Duty::Leaves;
        let ill = tablet.replicas.iter().find(|replica| self.is_ill(tablet, replica));
        let ill = ill.or_else(|| tablet.replicas.iter().find(leaves));
        if let Some(replica) = ill.filter(|_| tablet.replicas.len() > wanted) {
            batch.replicas.push(ReplicaChange::Shed { tablet: tablet.id, replica: replica.id });
            return true;
        }
        if tablet.replicas.len() > wanted {
            return self.shed_surplus(state, tablet, batch);
        }
        // Its successor may be there already, and it in the set still, because others were lost.
        let has_heir = |replica: &&Replica| {
            let is_heir =
                |other: &Replica| other.server == replica.server && other.id != replica.id && !other.lost;
            tablet.replicas.iter().any(is_heir)
        };
        let may_stay = |replica: &&Replica| {
            self.sessions.contains_key(&replica.server) && !leaves(replica) && !has_heir(replica)
        };
        let is_full = |server| self.servers.condition(server).disk.space() == Space::Full;
        let place = match ill {
            // A copy whose data is lost, and one that is behind, is rebuilt on its server if that has space.
            Some(replica) if may_stay(&replica) => {
                let elsewhere =
                    is_full(replica.server).then(|| self.place(state, tablet, &[replica.id], batch));
                elsewhere.flatten().or(Some(replica.server))
            }
            Some(replica) => self.place(state, tablet, &[replica.id], batch),
            None if tablet.replicas.len() < wanted => self.place(state, tablet, &[], batch),
            None => return false,
        };
        let Some(server) = place.filter(|server| self.has_capacity(*server, batch)) else {
            let queue = if place.is_some() { &mut self.repairs.waiting } else { &mut self.repairs.unplaced };
            queue.insert(tablet.id);
            return false;
        };
        let instead_of = ill.map(|replica| replica.id);
        *batch.coming.entry(server).or_default() += 1;
        batch.replicas.push(ReplicaChange::Add { tablet: tablet.id, server, instead_of });
        true
    }

    /// Removes a good copy of a table that wants fewer, at the pace of repairs.
    fn shed_surplus(&mut self, state: &State, tablet: &Tablet, batch: &mut Batch) -> bool {
        let Some(goes) = self.surplus(state, tablet) else { return false };
        let heir = heir_of(state, tablet, goes.id).filter(|heir| self.has_capacity(heir.server, batch));
        let Some(heir) = heir else {
            self.repairs.waiting.insert(tablet.id);
            return false;
        };
        *batch.coming.entry(heir.server).or_default() += 1;
        batch.replicas.push(ReplicaChange::Shed { tablet: tablet.id, replica: goes.id });
        true
    }

    /// Whether a copy cannot return without repair.
    fn is_ill(&self, tablet: &Tablet, replica: &Replica) -> bool {
        let is_back = self.sessions.contains_key(&replica.server);
        let is_out = !tablet.in_sync.contains(&replica.id) && !tablet.is_led_by(replica.id);
        self.repairs.gone.contains(&replica.server)
            || (replica.lost && is_back)
            || (is_out && is_back && self.is_behind(tablet, replica.id))
    }

    pub(super) fn is_behind(&self, tablet: &Tablet, replica: ReplicaId) -> bool {
        self.repairs.behind.get(&tablet.id) == Some(&(tablet.epoch, replica))
    }

    /// The best server for a new copy beside those that stay. It may have to finish other copies first. Some tables want
    /// none in a zone that has a copy.
    fn place(&self, state: &State, tablet: &Tablet, goes: &[ReplicaId], batch: &Batch) -> Option<ServerId> {
        let table = state.table(tablet.table)?;
        let stays = |replica: &&Replica| {
            let is_emptied = duty_of(state, replica.server) == Duty::Leaves;
            !goes.contains(&replica.id)
                && !replica.lost
                && !is_emptied
                && !self.repairs.gone.contains(&replica.server)
        };
        let others = tablet.replicas.iter().filter(stays).map(|replica| replica.server);
        let vacancy = self.allocator(state).vacancy(others, &table.leader_zone);
        let load = |server: ServerId| {
            let load = Load::of_copies(state.tablet_count_on(server) + coming(server, batch));
            tablet
                .replica_on(server)
                .is_none()
                .then(|| Load { is_busy: !self.has_capacity(server, batch), ..load })
        };
        let fits = |choice: &Choice| choice.rank.spread.in_zone == 0 || !table.spec.shape.is_apart();
        let trusted = vacancy.choose(|server| load(server).filter(|_| !self.servers.is_avoided(server)));
        trusted.filter(fits).or_else(|| vacancy.choose(load).filter(fits)).map(|choice| choice.server)
    }

    /// Whether a change of the tablet's copies was proposed and not heard of.
    pub(super) fn is_repaired(&self, now: Tick, tablet: TabletId) -> bool {
        self.repairs.again.get(&tablet).is_some_and(|again| *again > now)
    }

    pub(super) fn has_capacity(&self, server: ServerId, batch: &Batch) -> bool {
        self.repairs.coming(server) + coming(server, batch) < REPLICAS_ON_THEIR_WAY_MAX
    }

    /// There may be capacity for some of the tablets that wait.
    fn retry_waiting(&mut self) {
        let some = self.repairs.waiting.iter().take(REPAIRS_RETRIED_MAX).copied();
        self.dirty.extend(some.collect::<Vec<_>>());
    }

    /// There may be a server now for the tablets that had none.
    pub(super) fn retry_unplaced(&mut self) {
        self.dirty.extend(&self.repairs.unplaced);
    }
}

/// What a server is wanted for.
fn duty_of(state: &State, server: ServerId) -> Duty {
    state.server(server).map_or(Duty::Serves, |server| server.duty)
}

/// Copies that this step sends to a server.
fn coming(server: ServerId, batch: &Batch) -> usize {
    batch.coming.get(&server).copied().unwrap_or(0)
}
