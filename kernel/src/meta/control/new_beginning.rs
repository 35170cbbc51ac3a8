//! On which servers a tablet restarts empty once every copy of it is lost.
//!
//! The guards of [`crate::meta::Command::Empty`] decide whether it may.

use super::Control;
use crate::allocator::Load;
use crate::ids::ServerId;
use crate::meta::state::{Replica, State, Tablet};
use crate::meta::tablet_changes::NewBeginning;
use std::collections::BTreeSet;

impl Control {
    /// The servers on which a tablet that has lost every copy restarts empty.
    ///
    /// - Connected servers that had a copy come first, and of these the ones whose copy was in sync. A server
    ///   that is offline would lose its new copy when it returns.
    /// - Other servers join if these are too few to serve the tablet.
    /// - None while too few servers are connected.
    /// - None while the server of an in-sync copy is offline, unless `is_impatient`.
    pub(super) fn restart_empty(
        &self,
        state: &State,
        tablet: &Tablet,
        is_impatient: bool,
    ) -> Option<NewBeginning> {
        let table = state.table(tablet.table)?;
        let spec = &table.spec;
        let (wanted, least) = (usize::from(spec.replicas), spec.in_sync_min());
        let counted = |replica: &&Replica| tablet.in_sync.contains(&replica.id);
        let (first, rest): (Vec<_>, Vec<_>) = tablet.replicas.iter().partition(counted);
        let is_there = |server: &ServerId| self.sessions.contains_key(server);
        let is_whole = first.iter().all(|replica| is_there(&replica.server));
        let mut known = BTreeSet::new();
        let servers = first.into_iter().chain(rest).map(|replica| replica.server);
        let servers = servers.filter(|server| is_there(server) && known.insert(*server)).take(wanted);
        let mut servers: Vec<ServerId> = servers.collect();
        while servers.len() < least {
            let vacancy = self.allocator(state).vacancy(servers.iter().copied(), &table.leader_zone);
            let free = self
                .allocator(state)
                .members()
                .filter(|(id, member)| member.serves() && !servers.contains(id));
            // An empty copy needs no building, so a full server can take it.
            let ranks = free.filter_map(|(id, _)| {
                Some((vacancy.rank(id, Load::of_copies(state.tablet_count_on(id)))?, id))
            });
            let (_, best) =
                ranks.min().filter(|(rank, _)| rank.spread.in_zone == 0 || !spec.shape.is_apart())?;
            servers.push(best);
        }
        let anew = NewBeginning { tablet: tablet.id, epoch: tablet.epoch, servers };
        (is_whole || is_impatient).then_some(anew)
    }
}
