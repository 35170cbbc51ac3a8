//! Faults of tablets, for the warnings of `ebla status`.
//!
//! The tablets are counted piece by piece, and the metadata is free between two pieces: commands wait while
//! it is read.

use super::Shared;
use ebla_kernel::allocator::{Allocator, Rule};
use ebla_kernel::ids::{Epoch, ServerId, TableId, TabletId};
use ebla_kernel::meta::{State, Tablet};
use std::collections::{BTreeMap, BTreeSet};

/// What is wrong with the tablets that were counted.
#[derive(Default)]
pub(super) struct TabletFaults {
    /// The last tablet that was counted: the next piece begins behind it.
    last: TabletId,
    pub not_serving: usize,
    /// Tablets with fewer copies in sync than their tables want.
    pub lacking: usize,
    /// Tablets by the rule that their copies break: how many, and the first one.
    pub misplaced: BTreeMap<Rule, (usize, TabletId)>,
    /// Tablets whose leaders were appointed with too few answers.
    pub degraded: usize,
    /// Tablets that an operator let continue without copies that they needed.
    pub unclean: usize,
    /// When that was done last, milliseconds since 1970.
    pub unclean_last_ms: u64,
    /// Tablets by table of which no copy lies on the disk that it was written to.
    pub lost: BTreeMap<TableId, usize>,
    /// Tablets by the former leader that is offline and may alone have some of their writes.
    pub awaited: BTreeMap<ServerId, BTreeSet<TabletId>>,
}

impl TabletFaults {
    /// Counts all tablets at once.
    pub fn of(shared: &Shared, state: &State) -> Self {
        let mut faults = Self::default();
        while faults.count_next(shared, state, usize::MAX) {}
        faults
    }

    /// Counts the next `most` tablets. Whether there may be more.
    pub fn count_next(&mut self, shared: &Shared, state: &State, most: usize) -> bool {
        let tablets: Vec<&Tablet> = state.tablets_after(self.last).take(most).collect();
        let Some(last) = tablets.last() else {
            self.add_owed(shared, state);
            return false;
        };
        self.last = last.id;
        self.not_serving += tablets.len() - shared.liveness.count_serving(state, tablets.iter().copied());
        let allocator = shared.liveness.allocator(state);
        for tablet in &tablets {
            self.check_spread(&allocator, tablet);
            self.add(shared, state, tablet);
        }
        true
    }

    fn add(&mut self, shared: &Shared, state: &State, tablet: &Tablet) {
        let wanted = state.table(tablet.table).map_or(0, |table| usize::from(table.spec.replicas));
        let good = tablet.in_sync_replicas().filter(|replica| !replica.lost).count();
        self.lacking += usize::from(good < wanted);
        self.degraded += usize::from(tablet.degraded);
        if let Some(mark) = state.unclean(tablet.id) {
            self.unclean += 1;
            self.unclean_last_ms = self.unclean_last_ms.max(mark.time_ms);
        }
        if !tablet.in_sync_replicas().any(|replica| state.holds_data(replica)) {
            *self.lost.entry(tablet.table).or_default() += 1;
        }
        if let Some((server, _)) = awaited(shared, state, tablet) {
            self.await_server(shared, server, tablet.id);
        }
    }

    /// A copy on its way in counts only when its move has ended.
    fn check_spread(&mut self, allocator: &Allocator, tablet: &Tablet) {
        let coming = tablet.moving.map(|moving| moving.to);
        let copies = tablet.replicas.iter().filter(|replica| !replica.lost && Some(replica.id) != coming);
        let servers: Vec<ServerId> = copies.map(|replica| replica.server).collect();
        if let Some(rule) = allocator.broken_rule(&servers, "") {
            self.misplaced.entry(rule).or_insert((0, tablet.id)).0 += 1;
        }
    }

    /// Adds the servers that still owe a report, also of tablets that were split or merged since.
    fn add_owed(&mut self, shared: &Shared, state: &State) {
        for (server, tablet, _) in state.owed() {
            self.await_server(shared, server, tablet);
        }
    }

    fn await_server(&mut self, shared: &Shared, server: ServerId, tablet: TabletId) {
        if !shared.liveness.health(server).connected {
            self.awaited.entry(server).or_default().insert(tablet);
        }
    }
}

/// The former leader's server, while it may have writes that no other copy has, or while it is offline and
/// the tablet has no leader.
pub(super) fn awaited(shared: &Shared, state: &State, tablet: &Tablet) -> Option<(ServerId, Epoch)> {
    let (server, epoch) = state.awaited(tablet)?;
    let is_owed = !state.owed_by(server, Some(&[tablet.id])).is_empty();
    (is_owed || !shared.liveness.health(server).connected).then_some((server, epoch))
}
