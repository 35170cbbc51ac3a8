//! Which servers should share tablets.
//!
//! Servers that share a tablet keep connections and exchange promises, also while they are idle. If copies went
//! anywhere, each server would talk to all others, and any three failures would hit some tablet. So the servers of
//! each zone stand at equal distances on one circle, and a copy prefers the neighbours of the tablet's other copies.
//!
//! Source of the idea: Cidon et al., "Copysets", USENIX ATC 2013.

use super::limits::NEIGHBOURS_PER_SIDE;
use super::member::Member;
use crate::ids::ServerId;
use crate::meta::Duty;
use crate::splitmix::SplitMix64;
use std::collections::BTreeMap;

const CIRCLE: u64 = 1 << 32;

/// A server's place on the circle.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Position {
    at: u64,
    /// The distance up to which others are its neighbours.
    reach: u64,
}

impl Position {
    pub fn is_beside(self, other: Self) -> bool {
        let distance = self.at.abs_diff(other.at);
        distance.min(CIRCLE - distance) <= self.reach.max(other.reach)
    }
}

/// The positions of the servers that stay in the cluster.
pub(super) fn positions(members: &BTreeMap<ServerId, Member>) -> BTreeMap<ServerId, Position> {
    let mut zones: BTreeMap<&str, Vec<ServerId>> = BTreeMap::new();
    for (id, member) in members.iter().filter(|(_, member)| member.duty != Duty::Leaves) {
        zones.entry(&member.zone).or_default().push(*id);
    }
    let servers = zones.values().map(|zone| zone.len() as u64).sum::<u64>();
    let mut positions = BTreeMap::new();
    for mut zone in zones.into_values() {
        // Servers with adjacent ids often share a host.
        zone.sort_by_key(|id| SplitMix64(id.0).draw());
        let size = zone.len() as u64;
        // The servers of a small zone share tablets with more others. Rounding up keeps the last neighbour in reach.
        let reach = (NEIGHBOURS_PER_SIDE * CIRCLE).div_ceil(servers).max(CIRCLE.div_ceil(size));
        positions.extend(
            zone.into_iter().zip(0..).map(|(id, at)| (id, Position { at: at * CIRCLE / size, reach })),
        );
    }
    positions
}
