//! The picture from which a plan is made: servers that are up, the weight of each tablet, the jobs under way.
//!
//! The planner keeps the picture from round to round, and each round puts in only changes. So the cost of a
//! round follows from the number of changes, and not from the number of tablets.

use super::index::Index;
use crate::allocator::{Allocator, Fitness, Vacancy};
use crate::ids::{ServerId, TableId, TabletId};
use crate::meta::{AutoMerge, JobKind, Origin, State, TableKind, TableSpec, Tablet};
use std::collections::{BTreeMap, BTreeSet};

/// The size of a tablet, as its leader reports it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Size {
    /// Bytes of its rows.
    pub bytes: u64,
    /// Recent requests per second.
    pub requests: u64,
}

/// The work that is under way with a tablet.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Work {
    /// Others are to take its place.
    Split,
    /// One is to take its place and its neighbour's.
    Merge,
    /// A copy takes another's place.
    Move {
        /// Where the copy that goes lies; none when one was lacking.
        from: Option<ServerId>,
        /// Where the new one goes.
        to: ServerId,
    },
}

/// The boundary between a tablet and the one before it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Seam {
    /// Nothing: it is the first of its table.
    First,
    /// A boundary that people drew, and that stays.
    Drawn,
    /// A boundary of a table in which nothing is merged.
    Off,
    /// A boundary that may go: this tablet is before it.
    Loose(TabletId),
}

/// A tablet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TabletView {
    /// Its table.
    pub table: TableId,
    /// Size at which its table wants it split.
    pub split_bytes: u64,
    /// Requests per second at which its table wants it split; 0 for never.
    pub split_load: u64,
    /// What is between it and the tablet before it.
    pub seam: Seam,
    /// Copies that its table wants.
    pub wanted: usize,
    /// Whether its rows take memory, and no disk space.
    pub is_in_memory: bool,
    /// Bytes of its rows.
    pub bytes: u64,
    /// Requests per second, averaged over a quarter of an hour.
    pub requests: u64,
    /// Requests per second, averaged over seconds.
    pub recent: u64,
    /// The server that leads it.
    pub leader: Option<ServerId>,
    /// Servers of its copies.
    pub replicas: Vec<ServerId>,
    /// Those of them that are in sync and not lost.
    pub in_sync: Vec<ServerId>,
    /// What is under way with it.
    pub work: Option<Work>,
    /// The zone in which its table wants its leader; empty for any.
    pub home: String,
}

impl TabletView {
    /// Whether it is led, has all of its copies, and nothing is under way with it.
    pub(super) fn is_at_rest(&self) -> bool {
        let is_whole = self.replicas.len() == self.wanted && self.in_sync.len() == self.wanted;
        is_whole && self.leader.is_some() && self.work.is_none()
    }

    /// Whether its copy on `from` may be replaced now. That copy need not be in sync, but all others must.
    pub(super) fn may_move(&self, from: ServerId) -> bool {
        let is_whole = self.replicas.iter().all(|server| *server == from || self.in_sync.contains(server));
        is_whole && self.replicas.len() == self.wanted && self.leader.is_some() && self.work.is_none()
    }

    /// The server that leads it once its move has ended: a leader that leaves hands over to its successor.
    pub(super) fn next_leader(&self) -> Option<ServerId> {
        match self.work {
            Some(Work::Move { from: Some(from), to }) if self.leader == Some(from) => Some(to),
            Some(Work::Move { .. } | Work::Split | Work::Merge) | None => self.leader,
        }
    }

    /// Servers that hold its copies, once those on their way have arrived.
    pub(super) fn holders(&self) -> impl Iterator<Item = ServerId> {
        let (from, to) = match self.work {
            Some(Work::Move { from, to }) => (from, Some(to)),
            Some(Work::Split | Work::Merge) | None => (None, None),
        };
        let stays = move |server: &ServerId| Some(*server) != from && Some(*server) != to;
        self.replicas.iter().copied().filter(stays).chain(to)
    }
}

/// Everything that a plan is made from.
#[derive(Clone, Debug, Default)]
pub struct Picture {
    /// The tablets of recent splits that still have the leader of their parent.
    pub(super) parts: BTreeSet<TabletId>,
    /// Whether an operator has paused the balancer.
    pub(super) is_paused: bool,
    /// All servers.
    pub(super) allocator: Allocator,
    /// Those that are up and fit to lead. Balance is about them alone.
    pub(super) servers: BTreeSet<ServerId>,
    tablets: BTreeMap<TabletId, TabletView>,
    /// What the tablets are together.
    pub(super) index: Index,
    /// Tablets that are new, changed or gone, until the planner has looked at them.
    changed: BTreeSet<TabletId>,
    /// Those of them that were not there before.
    new: BTreeSet<TabletId>,
    /// Tablets that may have begun or ceased to break a rule of the allocator.
    unchecked: BTreeSet<TabletId>,
}

impl Picture {
    /// A tablet.
    #[must_use]
    pub fn tablet(&self, id: TabletId) -> Option<&TabletView> {
        self.tablets.get(&id)
    }

    /// How many tablets there are.
    #[must_use]
    pub fn tablet_count(&self) -> usize {
        self.tablets.len()
    }

    /// How many servers are up and fit to lead.
    #[must_use]
    pub fn server_count(&self) -> usize {
        self.servers.len()
    }

    /// Every tablet.
    pub fn ids(&self) -> impl Iterator<Item = TabletId> {
        self.tablets.keys().copied()
    }

    /// Tablets with which something is under way.
    pub(super) fn working(&self) -> impl Iterator<Item = &TabletView> {
        self.index.working.iter().filter_map(|id| self.tablet(*id))
    }

    /// The place of a tablet's copy on `server`, for which other servers can be ranked.
    pub(super) fn vacancy<'a>(&'a self, tablet: &'a TabletView, server: ServerId) -> Vacancy<'a> {
        self.allocator.vacancy(tablet.replicas.iter().copied().filter(|other| *other != server), &tablet.home)
    }

    /// The servers that may lead a tablet now: the best of those with a copy in sync.
    pub(super) fn heirs<'a>(&'a self, tablet: &'a TabletView) -> impl Iterator<Item = ServerId> + 'a {
        let up = || tablet.in_sync.iter().copied().filter(|server| self.servers.contains(server));
        let rank = |server: ServerId| self.allocator.lead_rank(server, &tablet.home);
        let best = up().map(rank).min();
        up().filter(move |server| Some(rank(*server)) == best)
    }

    /// Takes in which servers there are.
    pub fn look_at_servers(&mut self, allocator: Allocator) {
        if !allocator.has_layout_of(&self.allocator) {
            self.unchecked.extend(self.tablets.keys());
        }
        let fit = allocator.members().filter(|(_, member)| member.is_up && member.fitness() == Fitness::Good);
        self.servers = fit.map(|(server, _)| server).collect();
        self.allocator = allocator;
    }

    /// Takes in what metadata says of a tablet now, and how many bytes it has. One that is gone goes.
    pub fn look_at(&mut self, state: &State, id: TabletId, bytes: u64) {
        self.put(id, state.tablet(id).and_then(|tablet| view(state, tablet, bytes)));
    }

    /// Puts a tablet in, or takes it out. Its rates stay what they were.
    pub(super) fn put(&mut self, id: TabletId, view: Option<TabletView>) {
        let known = self.tablets.get(&id);
        let (requests, recent) = known.map_or((0, 0), |known| (known.requests, known.recent));
        let view = view.map(|view| TabletView { requests, recent, ..view });
        if known == view.as_ref() {
            return;
        }
        let is_placed_alike = |(known, view): (&TabletView, &TabletView)| {
            known.replicas == view.replicas && known.home == view.home
        };
        if !known.zip(view.as_ref()).is_some_and(is_placed_alike) {
            self.unchecked.insert(id);
        }
        if let Some(known) = self.tablets.remove(&id) {
            self.index.remove(id, &known);
        } else {
            self.new.insert(id);
        }
        self.changed.insert(id);
        match view {
            Some(view) => {
                self.index.add(id, &view);
                self.tablets.insert(id, view);
            }
            None => {
                self.new.remove(&id);
            }
        }
    }

    /// Changes what the picture shows of a tablet, if it is there.
    pub(super) fn change(&mut self, id: TabletId, change: impl FnOnce(&mut TabletView)) {
        if let Some(view) = self.tablets.get_mut(&id) {
            self.index.remove(id, view);
            change(view);
            self.index.add(id, view);
            self.changed.insert(id);
        }
    }

    /// Takes in the rates of a tablet: requests per second, averaged over long and over seconds.
    pub(super) fn set_rates(&mut self, id: TabletId, requests: u64, recent: u64) {
        let is_news = |view: &&mut TabletView| (view.requests, view.recent) != (requests, recent);
        if let Some(view) = self.tablets.get_mut(&id).filter(is_news) {
            self.index.unweigh(id, view);
            (view.requests, view.recent) = (requests, recent);
            self.index.weigh(id, view);
            self.changed.insert(id);
        }
    }

    /// Tablets that are new, changed or gone since the last call.
    pub(super) fn take_changed(&mut self) -> BTreeSet<TabletId> {
        std::mem::take(&mut self.changed)
    }

    /// Tablets that may have begun or ceased to break a rule since the last call.
    pub(super) fn take_unchecked(&mut self) -> BTreeSet<TabletId> {
        std::mem::take(&mut self.unchecked)
    }

    /// Tablets that have come since the last call.
    pub(super) fn take_new(&mut self) -> BTreeSet<TabletId> {
        std::mem::take(&mut self.new)
    }
}

fn view(state: &State, tablet: &Tablet, bytes: u64) -> Option<TabletView> {
    // What is being brought back from a backup stays as it is until it is whole.
    let table = state.table(tablet.table).filter(|table| table.restoring.is_none())?;
    let spec = &table.spec;
    let leader = tablet.leader.filter(|leader| state.is_current(leader));
    let is_good = tablet.in_sync_replicas().filter(|replica| state.holds_data(replica));
    Some(TabletView {
        table: table.id,
        split_bytes: spec.split_bytes,
        split_load: spec.split_load,
        seam: seam(state, spec, tablet),
        wanted: state.replicas_wanted(table.id),
        is_in_memory: spec.kind == TableKind::Memory,
        bytes,
        requests: 0,
        recent: 0,
        leader: leader.map(|leader| leader.server),
        replicas: tablet.replicas.iter().map(|replica| replica.server).collect(),
        in_sync: is_good.map(|replica| replica.server).collect(),
        work: work(state, tablet),
        home: table.leader_zone.clone(),
    })
}

fn seam(state: &State, spec: &TableSpec, tablet: &Tablet) -> Seam {
    if tablet.range.start().is_empty() {
        return Seam::First;
    }
    match (spec.auto_merge, tablet.drawn_by) {
        (AutoMerge::Off, _) => Seam::Off,
        (AutoMerge::Own, Origin::Operator) => Seam::Drawn,
        (AutoMerge::Own, Origin::Automatic) | (AutoMerge::All, _) => {
            state.tablet_before(tablet).map_or(Seam::First, |before| Seam::Loose(before.id))
        }
    }
}

fn work(state: &State, tablet: &Tablet) -> Option<Work> {
    let moving = tablet.moving.and_then(|moving| {
        let to = tablet.replica(moving.to)?.server;
        let from = moving.from.and_then(|from| tablet.replica(from)).map(|replica| replica.server);
        Some(Work::Move { from, to })
    });
    let job = state.job_of(tablet.id).and_then(|job| match &job.kind {
        JobKind::Split(_) => Some(Work::Split),
        JobKind::Merge(_) => Some(Work::Merge),
        JobKind::Move(moved) => Some(Work::Move { from: moved.from_server, to: moved.to_server }),
        JobKind::Backup(_) | JobKind::Restore(_) | JobKind::Transfer(_) | JobKind::Reconfigure(_) => None,
    });
    moving.or(job)
}

#[cfg(test)]
mod tests {
    use super::super::simulated::Cluster;
    use super::*;
    use proptest::prelude::*;

    /// A tablet on some of four servers, with much or little.
    fn tablet() -> impl Strategy<Value = TabletView> {
        let servers = proptest::sample::subsequence(vec![1, 2, 3, 4], 1..4);
        let work = prop_oneof![
            4 => Just(None),
            1 => Just(Some(Work::Split)),
            1 => Just(Some(Work::Merge)),
            1 => (1..5_u64, 1..5_u64).prop_map(|(from, to)| {
                Some(Work::Move { from: Some(ServerId(from)), to: ServerId(to) })
            }),
        ];
        (servers, 0..3_000_u64, any::<bool>(), work).prop_map(|(servers, bytes, leads, work)| {
            let mut cluster = Cluster::new(&[]);
            (cluster.split_bytes, cluster.split_load) = (1_000, 100);
            cluster.add(1, &servers, bytes);
            let view = cluster.tablets[&TabletId(1)].clone();
            TabletView { leader: view.leader.filter(|_| leads), work, ..view }
        })
    }

    /// A tablet's number, what is put in or that it is taken out, and its rate.
    fn step() -> impl Strategy<Value = (u64, Option<TabletView>, u64)> {
        (1..9_u64, proptest::option::weighted(0.8, tablet()), 0..300_u64)
    }

    proptest! {
        #[test]
        fn the_index_says_what_the_tablets_say(steps in proptest::collection::vec(step(), 0..60)) {
            let mut picture = Picture::default();
            for (id, view, rate) in steps {
                picture.put(TabletId(id), view);
                picture.set_rates(TabletId(id), rate, rate / 2);
                picture.change(TabletId(id % 3), |tablet| tablet.leader = Some(ServerId(id)));
                let mut index = Index::default();
                picture.tablets.iter().for_each(|(id, view)| index.add(*id, view));
                prop_assert_eq!(&picture.index, &index);
            }
        }
    }

    #[test]
    fn only_what_differs_is_news() {
        let mut cluster = Cluster::new(&["a"]);
        (1..=3).for_each(|id| cluster.add(id, &[1], 5));
        let mut picture = cluster.picture();
        assert_eq!((picture.take_changed().len(), picture.take_new().len()), (3, 3));
        cluster.add(2, &[1], 6);
        cluster.show(&mut picture);
        assert_eq!(picture.take_changed(), BTreeSet::from([TabletId(2)]));
        picture.put(TabletId(1), None);
        picture.set_rates(TabletId(3), 0, 0);
        assert_eq!(picture.take_changed(), BTreeSet::from([TabletId(1)]));
        assert!(picture.take_new().is_empty() && picture.tablet_count() == 2);
    }
}
