//! Which servers hold copies of the tablets that are here. A change of one tablet visits no other.

use ebla_kernel::ids::{ServerId, TabletId};
use std::collections::{BTreeMap, BTreeSet};

/// The servers of each tablet here.
#[derive(Default)]
pub(super) struct Members {
    by_tablet: BTreeMap<TabletId, BTreeSet<ServerId>>,
    /// How many of those tablets each server has; never 0.
    counts: BTreeMap<ServerId, usize>,
}

impl Members {
    /// Replaces the servers of a tablet.
    pub(super) fn set(&mut self, tablet: TabletId, servers: BTreeSet<ServerId>) {
        self.forget(tablet);
        servers.iter().for_each(|server| *self.counts.entry(*server).or_default() += 1);
        self.by_tablet.insert(tablet, servers);
    }

    /// Forgets a tablet that has left.
    pub(super) fn forget(&mut self, tablet: TabletId) {
        for server in self.by_tablet.remove(&tablet).into_iter().flatten() {
            let count = self.counts.get_mut(&server).expect("each member is counted");
            *count -= 1;
            if *count == 0 {
                self.counts.remove(&server);
            }
        }
    }

    /// The servers of all tablets.
    pub(super) fn servers(&self) -> impl Iterator<Item = ServerId> {
        self.counts.keys().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_is_a_member_until_its_last_tablet_leaves() {
        let mut members = Members::default();
        let servers = |members: &Members| members.servers().map(|server| server.0).collect::<Vec<_>>();
        members.set(TabletId(1), [1, 2].map(ServerId).into());
        members.set(TabletId(2), [2, 3].map(ServerId).into());
        members.set(TabletId(1), [2, 4].map(ServerId).into());
        assert_eq!(servers(&members), [2, 3, 4]);
        members.forget(TabletId(2));
        members.forget(TabletId(2));
        assert_eq!(servers(&members), [2, 4]);
    }
}
