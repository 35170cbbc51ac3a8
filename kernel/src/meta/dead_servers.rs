//! Servers that an operator has declared dead, and what that costs.
//!
//! One command marks all copies of these servers as lost. Each tablet then continues in the best way that is
//! left:
//!
//! | Copies that survive | The tablet |
//! |---|---|
//! | enough in-sync copies to elect a leader and to hold its lease | continues as after any failure |
//! | fewer, or only copies outside of the in-sync set | continues with these (`unclean.rs`) |
//! | none | restarts empty (`memory_reset.rs`) |
//!
//! A dead server never registers again (I20). Its lost copies stay in the in-sync sets until their leaders
//! remove them (m14), and its record stays until the last of them is gone. Its incarnation does not change:
//! the process may only be cut off, so elections still wait for the promises that it was given (m18).

use super::job::{self, JobEnd, JobKind};
use super::rejection::Rejection;
use super::reply::{Changes, Reply};
use super::spec::{Policy, SYSTEM_TABLES, TableKind};
use super::state::{Duty, Replica, State, Tablet};
use super::unclean::{self, UncleanRecovery, is_whole};
use crate::ids::{ReplicaId, ServerId, TableId, TabletId};
use std::collections::{BTreeMap, BTreeSet};

/// What a table loses with servers that never return. The worst comes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Cost {
    /// No copy of a tablet on disk survives. It restarts empty.
    Rows,
    /// No in-sync copy of a tablet in memory survives. It restarts empty.
    MemoryRows,
    /// Too few copies survive. Writes of any acknowledgement level may be lost.
    Writes,
    /// A copy of a `crdt` table may have acknowledged writes that it has not delivered.
    Journal,
    /// One of the servers led the tablet. Writes at level `leader` that only it had are lost.
    LeaderWrites,
    /// The restore of the table fails.
    Restore,
    /// The tablet needs a copy on another server that is offline. It loses more if that one is dead, too.
    Waits,
}

/// The tablets that each cost is about. A journal or a restore may name none.
pub type Costs = BTreeMap<(Cost, TableId), BTreeSet<TabletId>>;

/// How a tablet continues without the dead servers.
enum Sequel {
    /// Without help, and with every write that D copies have acknowledged.
    Safe,
    /// Without help, because its policy accepts an election with too few answers.
    Degraded,
    /// By an unclean recovery with these copies.
    Unclean(BTreeSet<ReplicaId>),
    Empty,
}

impl State {
    /// Whether a server was declared dead and still has a record.
    #[must_use]
    pub fn is_dead(&self, server: ServerId) -> bool {
        self.dead.contains(&server)
    }

    /// What it costs to declare these servers dead now.
    ///
    /// # Errors
    /// `NoServer`.
    pub fn death_costs(
        &self,
        dead: &BTreeSet<ServerId>,
        is_connected: impl Fn(ServerId) -> bool,
    ) -> Result<Costs, Rejection> {
        self.check_known(dead)?;
        let mut costs = Costs::new();
        for tablet in self.tablets_on_any(dead) {
            for cost in self.costs_of(tablet, dead, &is_connected) {
                costs.entry((cost, tablet.table)).or_default().insert(tablet.id);
            }
        }
        for (_, tablet, owed) in self.owed().filter(|(server, ..)| dead.contains(server)) {
            costs.entry((Cost::LeaderWrites, owed.table)).or_default().insert(tablet);
        }
        for table in dead.iter().flat_map(|server| self.left_journals(*server)) {
            costs.entry((Cost::Journal, table)).or_default();
        }
        // Servers write the rows of system tables again by themselves.
        costs.retain(|(cost, table), _| {
            !(matches!(cost, Cost::Writes | Cost::LeaderWrites)
                && SYSTEM_TABLES.contains(&self.name_of_table(*table)))
        });
        Ok(costs)
    }

    fn costs_of(
        &self,
        tablet: &Tablet,
        dead: &BTreeSet<ServerId>,
        is_connected: impl Fn(ServerId) -> bool,
    ) -> Vec<Cost> {
        let Some(table) = self.table(tablet.table) else { return Vec::new() };
        if table.restoring.is_some() {
            return vec![Cost::Restore];
        }
        let last_leader = tablet.leader.or(tablet.former.map(|former| former.leader));
        let led = last_leader.is_some_and(|leader| dead.contains(&leader.server));
        let is_online = |replica: &&Replica| self.survives(replica, dead) && is_connected(replica.server);
        let online: BTreeSet<ReplicaId> = tablet.replicas.iter().filter(is_online).map(|it| it.id).collect();
        let in_sync = &online & &tablet.in_sync;
        let (loss, waits) = match (self.sequel(tablet, dead), table.spec.kind) {
            (Sequel::Empty, TableKind::Durable) => return vec![Cost::Rows],
            (Sequel::Empty, TableKind::Memory) => return vec![Cost::MemoryRows],
            (Sequel::Safe, _) => (led.then_some(Cost::LeaderWrites), !self.suffice(tablet, &in_sync)),
            (Sequel::Degraded, _) => (Some(Cost::Writes), in_sync.is_empty()),
            (Sequel::Unclean(keeps), _) => (Some(Cost::Writes), !keeps.is_subset(&online)),
        };
        let journal = table.spec.shape.is_crdt().then_some(Cost::Journal);
        [loss, journal, waits.then_some(Cost::Waits)].into_iter().flatten().collect()
    }

    fn sequel(&self, tablet: &Tablet, dead: &BTreeSet<ServerId>) -> Sequel {
        let Some(spec) = self.table(tablet.table).map(|table| &table.spec) else { return Sequel::Safe };
        let whole = |replica: &&Replica| self.survives(replica, dead) && is_whole(self, tablet, replica);
        let whole: BTreeSet<ReplicaId> = tablet.replicas.iter().filter(whole).map(|it| it.id).collect();
        let in_sync = &whole & &tablet.in_sync;
        if in_sync.is_empty() {
            let is_empty = whole.is_empty() || spec.kind == TableKind::Memory;
            return if is_empty { Sequel::Empty } else { Sequel::Unclean(whole) };
        }
        let counted = tablet.in_sync_replicas().any(|replica| dead.contains(&replica.server));
        match spec.policy {
            _ if !counted || self.suffice(tablet, &in_sync) => Sequel::Safe,
            Policy::Degraded => Sequel::Degraded,
            Policy::Strict => Sequel::Unclean(in_sync),
        }
    }

    /// Whether these in-sync copies keep or elect a leader that has every safe write, and can serve.
    fn suffice(&self, tablet: &Tablet, copies: &BTreeSet<ReplicaId>) -> bool {
        let least = if self.quorum(tablet).is_strict { self.min_in_sync(tablet) } else { 1 };
        let leads = tablet.leader.is_some_and(|it| copies.contains(&it.replica) && self.is_current(&it));
        // The quota of an election (m1).
        let elect = copies.len() + self.min_in_sync(tablet) > tablet.in_sync.len();
        (leads || elect) && copies.len() >= least.min(tablet.in_sync.len())
    }

    fn survives(&self, replica: &Replica, dead: &BTreeSet<ServerId>) -> bool {
        self.holds_data(replica) && !dead.contains(&replica.server)
    }

    fn tablets_on_any(&self, servers: &BTreeSet<ServerId>) -> Vec<&Tablet> {
        let tablets = servers.iter().flat_map(|server| self.tablets_on(*server));
        tablets.map(|tablet| (tablet.id, tablet)).collect::<BTreeMap<_, _>>().into_values().collect()
    }

    fn check_known(&self, servers: &BTreeSet<ServerId>) -> Result<(), Rejection> {
        let unknown = servers.iter().find(|server| self.server(**server).is_none());
        unknown.map_or(Ok(()), |server| Err(Rejection::NoServer(*server)))
    }
}

/// Declares servers dead.
pub(super) fn declare(
    state: &mut State,
    dead: &BTreeSet<ServerId>,
    time_ms: u64,
    changes: &mut Changes,
) -> Result<Reply, Rejection> {
    state.check_known(dead)?;
    let ids: Vec<TabletId> = state.tablets_on_any(dead).iter().map(|tablet| tablet.id).collect();
    for id in ids {
        fail_job(state, id, time_ms, changes);
        give_up_copies(state, id, dead, time_ms, changes);
    }
    for id in dead {
        if let Some(server) = state.servers.get_mut(id) {
            server.duty = Duty::Leaves;
        }
        state.dead.insert(*id);
        state.remove_debts(*id);
        changes.servers.insert(*id);
    }
    Ok(Reply::Done)
}

/// Fails the restore, split or merge of a tablet: it counts on every copy. Repair brings a move to its end.
fn fail_job(state: &mut State, id: TabletId, time_ms: u64, changes: &mut Changes) {
    let restore = state.tablet(id).and_then(|tablet| state.table(tablet.table)?.restoring);
    let other = state.job_of(id).filter(|job| !matches!(job.kind, JobKind::Move(_))).map(|job| job.id);
    if let Some(job) = restore.or(other) {
        let error = "the server of a copy was declared dead: start the job again".to_owned();
        // A job of these kinds can be ended for as long as it runs.
        let _ = job::end(state, job, None, JobEnd::Failed { error }, time_ms, changes);
    }
}

fn give_up_copies(
    state: &mut State,
    id: TabletId,
    dead: &BTreeSet<ServerId>,
    time_ms: u64,
    changes: &mut Changes,
) {
    // A failed restore has dropped its tablets.
    let Some(sequel) = state.tablet(id).map(|tablet| state.sequel(tablet, dead)) else { return };
    let Some(tablet) = state.tablets.get_mut(&id) else { return };
    for replica in tablet.replicas.iter_mut().filter(|replica| dead.contains(&replica.server)) {
        replica.lost = true;
    }
    changes.tablets.insert(id);
    match sequel {
        Sequel::Unclean(keeps) => {
            let recovery = UncleanRecovery { tablet: id, epoch: tablet.epoch, keeps };
            // `sequel` has checked its guards.
            let _ = unclean::recover(state, &recovery, time_ms, changes);
        }
        Sequel::Safe | Sequel::Degraded | Sequel::Empty => {
            if tablet.leader.is_some_and(|leader| dead.contains(&leader.server)) {
                tablet.begin_epoch(tablet.epoch.next());
            }
        }
    }
}

/// Removes the records of dead servers whose last copy is gone.
pub(super) fn remove_empty(state: &mut State, changes: &mut Changes) {
    let empty: Vec<ServerId> =
        state.dead.iter().copied().filter(|id| state.tablet_count_on(*id) == 0).collect();
    for id in empty {
        state.remove_server(id);
        changes.servers.insert(id);
    }
}
