//! The moves of one round, and their pace.
//!
//! Each server has a budget of copies and bytes in flight, in each direction. The master plans again when a move ends, so
//! the next one starts at once, and small copies move as fast as servers can build them.

use super::balance::{Scale, by_requests};
use super::limits::{MOVE_BYTES_PER_SERVER_MAX, MOVES_MAX, MOVES_PER_SERVER_MAX};
use super::picture::{Picture, TabletView, Work};
use super::reason::{Action, Decision, Reason};
use crate::allocator::Load;
use crate::allocator::limits::COPY_WEIGHT;
use crate::ids::{ServerId, TabletId, Tick};
use crate::limits::BYTES_MEAN_FLOOR;
use std::collections::{BTreeMap, BTreeSet};

/// What the planner remembers of earlier moves.
#[derive(Clone, Debug, Default)]
pub(super) struct MoveHistory {
    /// The targets of the moves that it has decided and that have not ended.
    under_way: BTreeMap<TabletId, ServerId>,
    /// Both ends of its recent moves, and until when balancing neither takes that tablet's copy from there nor returns it.
    settled: BTreeMap<(TabletId, ServerId), Tick>,
    /// Servers to which a move has failed, and until when they get no other.
    failed: BTreeMap<ServerId, Tick>,
}

impl MoveHistory {
    pub fn note_begun(&mut self, tablet: TabletId, Route { from, to }: Route, stays_until: Tick) {
        self.under_way.insert(tablet, to);
        self.settled.extend([from, to].map(|server| ((tablet, server), stays_until)));
    }

    /// The metadata refused the move, so its target is not to blame.
    pub fn note_refused(&mut self, tablet: TabletId) {
        self.under_way.remove(&tablet);
    }

    /// Notes which moves have ended. The target of one that has failed gets no other for `pause_ms`.
    pub fn note_ended(&mut self, now: Tick, picture: &Picture, pause_ms: u64) {
        self.failed.retain(|_, until| *until > now);
        self.under_way.retain(|id, to| {
            let Some(tablet) = picture.tablet(*id) else { return false };
            if tablet.work.is_none() && !tablet.replicas.contains(to) {
                self.failed.insert(*to, now.plus_ms(pause_ms));
            }
            tablet.work.is_some()
        });
    }

    pub fn forget_old(&mut self, now: Tick) {
        self.settled.retain(|_, until| *until > now);
    }

    pub fn has_moves(&self) -> bool {
        !self.under_way.is_empty()
    }

    pub fn has_failed(&self, server: ServerId) -> bool {
        self.failed.contains_key(&server)
    }

    /// Until when balancing does not change whether a server has a copy of a tablet.
    pub fn stays_until(&self, tablet: TabletId, server: ServerId) -> Option<Tick> {
        self.settled.get(&(tablet, server)).copied()
    }
}

/// Weights of copies: by their bytes, and by their requests if they are the only copy and so must lead.
#[derive(Clone, Copy)]
pub(super) struct CopyScale {
    bytes: Scale,
    requests: Scale,
}

impl CopyScale {
    pub fn new(picture: &Picture) -> Self {
        Self {
            bytes: Scale::new(picture, picture.index.bytes, BYTES_MEAN_FLOOR),
            requests: by_requests(picture),
        }
    }

    /// The weight of one copy of a tablet.
    pub fn of_copy(self, tablet: &TabletView) -> u64 {
        let leads = if tablet.wanted == 1 { self.requests.share(tablet.requests) } else { 0 };
        COPY_WEIGHT + self.bytes.share(tablet.bytes) + leads
    }

    /// The weight of all copies of a server, once those on their way have arrived.
    pub fn of_server(self, picture: &Picture, server: ServerId) -> u64 {
        picture.index.held.get(&server).map_or(0, |held| {
            let loads = self.bytes.share(held.bytes).saturating_add(self.requests.share(held.requests));
            (held.count * COPY_WEIGHT).saturating_add(loads)
        })
    }

    /// That weight in proportion to the server's disk.
    pub fn level(self, picture: &Picture, server: ServerId) -> u64 {
        picture.allocator.level(server, self.of_server(picture, server))
    }
}

/// The copies that go to one server, or that it sends.
#[derive(Clone, Copy, Default)]
struct Flow {
    copies: usize,
    bytes: u64,
}

impl Flow {
    fn add(&mut self, bytes: u64) {
        self.copies += 1;
        self.bytes = self.bytes.saturating_add(bytes);
    }

    fn takes(self, bytes: u64) -> bool {
        self.copies == 0
            || (self.copies < MOVES_PER_SERVER_MAX
                && self.bytes.saturating_add(bytes) <= MOVE_BYTES_PER_SERVER_MAX)
    }
}

/// The moves that are under way, and those that this round adds. The picture shows both.
pub(super) struct Moves<'a> {
    pub picture: &'a mut Picture,
    pub history: &'a MoveHistory,
    pub scale: CopyScale,
    pub decisions: Vec<Decision>,
    count: usize,
    incoming: BTreeMap<ServerId, Flow>,
    outgoing: BTreeMap<ServerId, Flow>,
}

impl<'a> Moves<'a> {
    pub fn new(picture: &'a mut Picture, history: &'a MoveHistory) -> Self {
        let under_way: Vec<TabletId> = picture.index.working.iter().copied().collect();
        let (scale, incoming, outgoing) = (CopyScale::new(picture), BTreeMap::new(), BTreeMap::new());
        let mut moves = Self { picture, history, scale, decisions: Vec::new(), count: 0, incoming, outgoing };
        under_way.into_iter().for_each(|tablet| moves.count(tablet));
        moves
    }

    /// Whether the cluster may start another move.
    pub fn has_capacity(&self) -> bool {
        self.count < MOVES_MAX
    }

    /// Whether the leader of a tablet, which sends the rows of every new copy, may send another one.
    pub fn may_send(&self, tablet: &TabletView) -> bool {
        tablet
            .leader
            .and_then(|leader| self.outgoing.get(&leader))
            .is_none_or(|flow| flow.takes(tablet.bytes))
    }

    pub fn is_receiving(&self, server: ServerId) -> bool {
        self.incoming.contains_key(&server)
    }

    /// The load of a server that is to take a copy of so many bytes.
    pub fn load(&self, server: ServerId, bytes: u64) -> Load {
        let flow = self.incoming.get(&server).copied().unwrap_or_default();
        Load {
            weight: self.scale.of_server(self.picture, server),
            bytes_coming: flow.bytes.saturating_add(bytes),
            is_busy: !flow.takes(bytes),
        }
    }

    pub fn level(&self, server: ServerId) -> u64 {
        self.scale.level(self.picture, server)
    }

    pub fn begin(&mut self, tablet: TabletId, route: Route, reason: Reason) {
        let Route { from, to } = route;
        let view = self.picture.tablet(tablet).expect("a move is planned for a tablet of the picture");
        assert!(view.work.is_none() && view.replicas.contains(&from) && !view.replicas.contains(&to));
        self.picture.change(tablet, |view| view.work = Some(Work::Move { from: Some(from), to }));
        self.count(tablet);
        self.decisions.push(Decision { tablet, action: Action::Move { from, to }, reason });
    }

    fn count(&mut self, tablet: TabletId) {
        if let Some(&TabletView { work: Some(Work::Move { to, .. }), bytes, leader, .. }) =
            self.picture.tablet(tablet)
        {
            self.count += 1;
            self.incoming.entry(to).or_default().add(bytes);
            leader.into_iter().for_each(|leader| self.outgoing.entry(leader).or_default().add(bytes));
        }
    }
}

/// The two ends of a move.
#[derive(Clone, Copy)]
pub(super) struct Route {
    pub from: ServerId,
    pub to: ServerId,
}

/// All of `tablets`, beginning at `start` and going round.
pub(super) fn going_round(tablets: &BTreeSet<TabletId>, start: TabletId) -> impl Iterator<Item = TabletId> {
    tablets.range(start..).chain(tablets.range(..start)).copied()
}
