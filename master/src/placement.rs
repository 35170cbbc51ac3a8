//! Where new tablets go: the wrapped hash ring gives stable candidates, then zones and the
//! present load decide. The result is stored in the metadata and never computed again.

use crate::limits::RING_NODES_PER_SERVER;
use ebla_kernel::ids::ServerId;
use ebla_kernel::meta::TableSpec;
use hashring::HashRing;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasherDefault, Hash, Hasher};

/// A server that may take new tablets.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Candidate {
    pub id: ServerId,
    pub zone: String,
    /// Copies that it holds already.
    pub tablets: usize,
    /// Whether it is slow, offline, drained or has damaged files: then others are preferred.
    pub is_impaired: bool,
    /// Whether it lies where leaders are wanted: each tablet gets a copy on such a server.
    pub is_home: bool,
}

/// One of the places that a server has on the ring.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct RingNode {
    server: ServerId,
    node: u32,
}

impl Hash for RingNode {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        hasher.write(&self.server.0.to_be_bytes());
        hasher.write(&self.node.to_be_bytes());
    }
}

/// A hash that is the same in every build and on every machine: FNV-1a, then mixed, since
/// the ring compares high bits first.
struct StableHasher(u64);

impl Default for StableHasher {
    fn default() -> Self {
        Self(0xcbf2_9ce4_8422_2325)
    }
}

impl Hasher for StableHasher {
    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = (self.0 ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3);
        }
    }

    fn finish(&self) -> u64 {
        let mut hash = self.0;
        hash = (hash ^ (hash >> 33)).wrapping_mul(0xff51_afd7_ed55_8ccd);
        hash = (hash ^ (hash >> 33)).wrapping_mul(0xc4ce_b9fe_1a85_ec53);
        hash ^ (hash >> 33)
    }
}

type Ring = HashRing<RingNode, BuildHasherDefault<StableHasher>>;

/// Places `tablets` tablets of a table with `copies` copies each on `candidates`. None when
/// there are too few of them. The first server of each tablet is its intended leader.
pub(crate) fn place(
    table: &str,
    tablets: usize,
    replicas: usize,
    candidates: &[Candidate],
) -> Option<Vec<Vec<ServerId>>> {
    if candidates.len() < replicas || replicas == 0 {
        return None;
    }
    let order = ring_order(table, candidates);
    let mut load: BTreeMap<ServerId, usize> =
        candidates.iter().map(|candidate| (candidate.id, candidate.tablets)).collect();
    let mut led = BTreeMap::new();
    let placed = (0..tablets).map(|index| place_one(&order, index, replicas, &mut load));
    Some(placed.map(|chosen| leader_first(chosen, &mut led)).collect())
}

/// Puts the server first that leads the fewest tablets of the table so far, of those that should lead.
fn leader_first(mut chosen: Vec<&Candidate>, led: &mut BTreeMap<ServerId, usize>) -> Vec<ServerId> {
    chosen.sort_by_key(|server| (!server.is_home, server.is_impaired, led.get(&server.id).copied()));
    if let Some(leader) = chosen.first() {
        *led.entry(leader.id).or_default() += 1;
    }
    chosen.into_iter().map(|server| server.id).collect()
}

/// Adds other `members` to `candidates` until every copy has a server, if the candidates alone can elect a leader and
/// commit writes. So a table that is created during a restart gets all its copies. They catch up as after any outage.
pub(crate) fn fill_up(candidates: &mut Vec<Candidate>, members: &[Candidate], spec: &TableSpec) {
    let missing = usize::from(spec.replicas).saturating_sub(candidates.len());
    if missing > spec.failures_tolerated() as usize || members.len() < usize::from(spec.replicas) {
        return;
    }
    for _ in 0..missing {
        let others = members.iter().filter(|member| candidates.iter().all(|known| known.id != member.id));
        let best =
            others.min_by_key(|member| candidates.iter().any(|known| known.zone == member.zone)).cloned();
        candidates.extend(best);
    }
}

/// The number of zones in which `candidates` lie, if each copy of a tablet needs a zone of its own and there
/// are too few.
pub(crate) fn too_few_zones(spec: &TableSpec, candidates: &[Candidate]) -> Option<usize> {
    let zones: BTreeSet<&str> = candidates.iter().map(|candidate| candidate.zone.as_str()).collect();
    (spec.shape.is_apart() && zones.len() < usize::from(spec.replicas)).then_some(zones.len())
}

/// Every candidate once, in the order of the ring from the table's place on.
fn ring_order<'a>(table: &str, candidates: &'a [Candidate]) -> Vec<&'a Candidate> {
    let mut ring: Ring = HashRing::with_hasher(BuildHasherDefault::default());
    let nodes = candidates
        .iter()
        .flat_map(|candidate| (0..RING_NODES_PER_SERVER).map(|node| RingNode { server: candidate.id, node }));
    ring.batch_add(nodes.collect());
    let around = ring.get_with_replicas(&table, ring.len()).unwrap_or_default();
    let mut seen = BTreeSet::new();
    let first_seen = around.into_iter().filter(|node| seen.insert(node.server));
    first_seen.filter_map(|node| candidates.iter().find(|candidate| candidate.id == node.server)).collect()
}

/// Servers that lie in different zones while there are zones left. Of those in one zone, servers that are not
/// impaired come first, then the least loaded one, then the next on the ring, going round with the tablet's
/// index. The first server is one where leaders are wanted.
fn place_one<'a>(
    order: &[&'a Candidate],
    index: usize,
    replicas: usize,
    load: &mut BTreeMap<ServerId, usize>,
) -> Vec<&'a Candidate> {
    let mut chosen: Vec<&Candidate> = Vec::with_capacity(replicas);
    for _ in 0..replicas {
        let zones: BTreeSet<&str> = chosen.iter().map(|candidate| candidate.zone.as_str()).collect();
        let turn = |position: usize| (position + order.len() - index % order.len()) % order.len();
        let free = order.iter().enumerate().filter(|(_, one)| chosen.iter().all(|other| other.id != one.id));
        let best = free.min_by_key(|(position, candidate)| {
            let used = zones.contains(candidate.zone.as_str());
            let load = load.get(&candidate.id).copied().unwrap_or(0);
            let is_away = chosen.is_empty() && !candidate.is_home;
            (is_away, used, candidate.is_impaired, load, turn(*position))
        });
        let Some((_, best)) = best else { break };
        *load.entry(best.id).or_default() += 1;
        chosen.push(best);
    }
    chosen
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_kernel::shape::Shape;

    fn candidates(zones: &[&str]) -> Vec<Candidate> {
        let zones = zones.iter().enumerate();
        zones
            .map(|(index, zone)| Candidate {
                id: ServerId(index as u64 + 1),
                zone: (*zone).to_owned(),
                tablets: 0,
                is_impaired: false,
                is_home: false,
            })
            .collect()
    }

    #[test]
    fn tablets_are_spread_evenly() {
        let placed = place("t", 10_000, 1, &candidates(&["", "", ""])).unwrap();
        let mut load: BTreeMap<ServerId, usize> = BTreeMap::new();
        for servers in placed {
            *load.entry(servers[0]).or_default() += 1;
        }
        assert!(load.values().all(|tablets| (3_333..=3_334).contains(tablets)), "{load:?}");
    }

    #[test]
    fn leaders_are_even_whatever_the_servers_hold() {
        let leaders = |candidates: &[Candidate]| {
            let placed = place("t", 30, 3, candidates).unwrap();
            [1, 2, 3].map(|id| placed.iter().filter(|servers| servers[0] == ServerId(id)).count())
        };
        let mut candidates = candidates(&["", "", ""]);
        (candidates[0].tablets, candidates[1].tablets) = (7, 1);
        assert_eq!(leaders(&candidates), [10, 10, 10]);
        candidates[2].is_impaired = true;
        assert_eq!(leaders(&candidates), [15, 15, 0]);
    }

    #[test]
    fn copies_go_to_different_zones() {
        let candidates = candidates(&["a", "a", "b", "b", "c"]);
        for servers in place("t", 50, 3, &candidates).unwrap() {
            let zone = |id: &ServerId| candidates.iter().find(|one| one.id == *id).unwrap().zone.clone();
            let zones: BTreeSet<String> = servers.iter().map(zone).collect();
            assert_eq!(zones.len(), 3);
        }
    }

    #[test]
    fn each_tablet_has_a_copy_where_leaders_are_wanted() {
        let mut candidates = candidates(&["a", "b", "c", "d"]);
        candidates[3].is_home = true;
        candidates[3].tablets = 100;
        let placed = place("t", 20, 2, &candidates).unwrap();
        assert!(placed.iter().all(|servers| servers[0] == ServerId(4) && servers[1] != ServerId(4)));
    }

    #[test]
    fn empty_servers_come_first() {
        let mut candidates = candidates(&["", ""]);
        candidates[0].tablets = 100;
        let placed = place("t", 50, 1, &candidates).unwrap();
        assert!(placed.iter().all(|servers| servers == &[ServerId(2)]));
    }

    #[test]
    fn servers_with_damaged_files_come_last() {
        let mut candidates = candidates(&["a", "b"]);
        candidates[0].is_impaired = true;
        let placed = place("t", 50, 1, &candidates).unwrap();
        assert!(placed.iter().all(|servers| servers == &[ServerId(2)]));
        assert_eq!(place("t", 1, 2, &candidates), Some(vec![vec![ServerId(2), ServerId(1)]]));
    }

    #[test]
    fn copies_stay_in_different_zones_when_a_server_has_damaged_files() {
        let mut candidates = candidates(&["a", "a", "b"]);
        candidates[2].is_impaired = true;
        let placed = place("t", 20, 2, &candidates).unwrap();
        assert!(placed.iter().all(|servers| servers[1] == ServerId(3)), "{placed:?}");
    }

    #[test]
    fn copies_that_need_a_zone_each_count_zones() {
        let servers = candidates(&["a", "a", "b"]);
        let spec = |replicas, apart| TableSpec {
            replicas,
            shape: Shape::Crdt { rejoin_ms: 1, apart },
            ..TableSpec::default()
        };
        assert_eq!(too_few_zones(&spec(3, true), &servers), Some(2));
        assert_eq!(too_few_zones(&spec(2, true), &servers), None);
        assert_eq!(too_few_zones(&spec(3, false), &servers), None);
    }

    #[test]
    fn too_few_servers_are_told() {
        assert_eq!(place("t", 1, 2, &candidates(&[""])), None);
        assert_eq!(place("t", 1, 1, &[]), None);
    }

    #[test]
    fn the_ring_is_the_same_in_every_build() {
        let candidates = candidates(&["", "", "", "", ""]);
        let order = |table| ring_order(table, &candidates).iter().map(|one| one.id.0).collect::<Vec<_>>();
        assert_eq!(order("users"), [3, 4, 1, 5, 2]);
        assert_eq!(order("orders"), [4, 2, 1, 3, 5]);
    }
}
