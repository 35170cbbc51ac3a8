//! On which servers a tablet restarts empty once every copy of it is lost.
//!
//! The guards of [`crate::meta::Command::Empty`] decide whether it may.

use super::Control;
use crate::ids::ServerId;
use crate::meta::state::{Duty, Replica, State, Tablet};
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
        let spec = &state.table(tablet.table)?.spec;
        let (wanted, least) = (usize::from(spec.replicas), spec.in_sync_min());
        let counted = |replica: &&Replica| tablet.in_sync.contains(&replica.id);
        let (first, rest): (Vec<_>, Vec<_>) = tablet.replicas.iter().partition(counted);
        let is_there = |server: &ServerId| self.sessions.contains_key(server);
        let is_whole = first.iter().all(|replica| is_there(&replica.server));
        let mut known = BTreeSet::new();
        let servers = first.into_iter().chain(rest).map(|replica| replica.server);
        let servers = servers.filter(|server| is_there(server) && known.insert(*server)).take(wanted);
        let mut servers: Vec<ServerId> = servers.collect();
        let serves = |id: &ServerId| state.server(*id).is_some_and(|server| server.duty == Duty::Serves);
        let zone = |id: &ServerId| state.server(*id).map(|server| &server.zone);
        for id in self.sessions.keys().filter(|id| serves(id)) {
            if servers.len() >= least {
                break;
            }
            let collides =
                |other: &ServerId| other == id || (spec.shape.is_apart() && zone(other) == zone(id));
            if !servers.iter().any(collides) {
                servers.push(*id);
            }
        }
        let anew = NewBeginning { tablet: tablet.id, epoch: tablet.epoch, servers };
        ((is_whole || is_impatient) && anew.servers.len() >= least).then_some(anew)
    }
}
