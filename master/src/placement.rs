//! The servers of a new table's tablets. The kernel's allocator chooses them, and a hash ring breaks its ties, so that
//! tables begin on different servers. The result is stored in the metadata and never computed again.

use crate::limits::RING_NODES_PER_SERVER;
use ebla_kernel::allocator::{Allocator, Disk, Member, TableLayout};
use ebla_kernel::ids::ServerId;
use ebla_kernel::meta::{TableKind, TableSpec};
use hashring::HashRing;
use std::collections::BTreeSet;
use std::hash::{BuildHasherDefault, Hash, Hasher};

/// A server that may take new tablets.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Candidate {
    pub id: ServerId,
    pub member: Member,
    /// Copies that it holds already.
    pub copies: usize,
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

/// The servers of each of so many tablets, with its intended leader first. The table wants its leaders in the zone `home`,
/// or anywhere if that is empty. None if there are too few `candidates`.
pub(crate) fn place(
    (table, spec): (&str, &TableSpec),
    tablets: usize,
    home: &str,
    candidates: &[Candidate],
) -> Option<Vec<Vec<ServerId>>> {
    let mut order: Vec<Candidate> = ring_order(table, candidates).into_iter().cloned().collect();
    if spec.kind == TableKind::Memory {
        // Each server has the same limit of memory for the table, whatever its disk and its other tables.
        order
            .iter_mut()
            .for_each(|candidate| (candidate.member.disk, candidate.copies) = (Disk::default(), 0));
    }
    let layout = TableLayout { tablets, replicas: usize::from(spec.replicas), home };
    allocator(&order)
        .place_table(layout, order.iter().map(|candidate| (candidate.id, candidate.copies)).collect())
}

fn allocator(candidates: &[Candidate]) -> Allocator {
    Allocator::new(candidates.iter().map(|candidate| (candidate.id, candidate.member.clone())).collect())
}

/// Adds other `members` to `candidates` until every copy has a server, if the candidates alone can elect a leader and
/// commit writes. So a table that is created during a restart gets all its copies. They catch up as after any outage.
pub(crate) fn fill_up(candidates: &mut Vec<Candidate>, members: &[Candidate], spec: &TableSpec) {
    let missing = usize::from(spec.replicas).saturating_sub(candidates.len());
    if missing > spec.failures_tolerated() as usize || members.len() < usize::from(spec.replicas) {
        return;
    }
    let allocator = allocator(members);
    for _ in 0..missing {
        let vacancy = allocator.vacancy(candidates.iter().map(|known| known.id), "");
        let others = members.iter().filter(|other| candidates.iter().all(|known| known.id != other.id));
        candidates.extend(others.min_by_key(|other| vacancy.spread(other.id)).cloned());
    }
}

/// The number of zones in which `candidates` lie, if each copy of a tablet needs a zone of its own and there
/// are too few.
pub(crate) fn too_few_zones(spec: &TableSpec, candidates: &[Candidate]) -> Option<usize> {
    let zones: BTreeSet<&str> = candidates.iter().map(|candidate| candidate.member.zone.as_str()).collect();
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

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_kernel::shape::Shape;

    fn candidates(zones: &[&str]) -> Vec<Candidate> {
        let zones = zones.iter().enumerate();
        zones
            .map(|(index, zone)| Candidate {
                id: ServerId(index as u64 + 1),
                member: Member { zone: (*zone).to_owned(), is_up: true, ..Member::default() },
                copies: 0,
            })
            .collect()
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
    fn the_ring_is_the_same_in_every_build() {
        let candidates = candidates(&["", "", "", "", ""]);
        let order = |table| ring_order(table, &candidates).iter().map(|one| one.id.0).collect::<Vec<_>>();
        assert_eq!(order("users"), [3, 4, 1, 5, 2]);
        assert_eq!(order("orders"), [4, 2, 1, 3, 5]);
    }
}
