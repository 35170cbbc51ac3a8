//! What must be true of a cluster that has settled. It tries every single move, and shares no code with the allocator.

use super::super::picture::TabletView;
use super::world::World;
use crate::allocator::Space;
use crate::ids::ServerId;
use std::collections::BTreeMap;

/// The pairs of copies that share a zone, and those that share a host.
fn shared_pairs(world: &World, copies: impl Iterator<Item = ServerId>) -> (usize, usize) {
    let members: Vec<_> = copies.map(|server| &world.members[&server]).collect();
    let pairs = || {
        members.iter().enumerate().flat_map(|(at, one)| members[..at].iter().map(move |other| (one, other)))
    };
    (
        pairs().filter(|(one, other)| one.zone == other.zone).count(),
        pairs().filter(|(one, other)| one.host == other.host).count(),
    )
}

/// How a move changes the pairs of copies that fail together.
fn change(world: &World, tablet: &TabletView, (from, to): (ServerId, ServerId)) -> std::cmp::Ordering {
    let copies = || tablet.replicas.iter().copied();
    shared_pairs(world, copies().map(|server| if server == from { to } else { server }))
        .cmp(&shared_pairs(world, copies()))
}

fn space(world: &World, server: ServerId, bytes: u64) -> Space {
    world.members[&server].disk.after(bytes).space()
}

/// No step lowers a tablet's safety. Returns whether a rule demands the step.
pub(super) fn check_step(
    world: &World,
    tablet: &TabletView,
    route: (ServerId, ServerId),
) -> Result<bool, String> {
    match change(world, tablet, route) {
        std::cmp::Ordering::Greater => {
            Err(format!("{:?} is spread worse by the move {route:?}", tablet.replicas))
        }
        change => Ok(change.is_lt() || space(world, route.0, 0) == Space::Full),
    }
}

/// Rules 1 to 3 hold wherever they can, and the rest is even.
pub(super) fn check_rules(world: &World) -> Result<(), String> {
    let up: Vec<ServerId> =
        world.members.iter().filter(|(_, member)| member.is_up).map(|(id, _)| *id).collect();
    let evenness = Evenness::new(world);
    for (id, tablet) in &world.tablets {
        let is_ideal = shared_pairs(world, tablet.replicas.iter().copied()) == (0, 0);
        for to in up
            .iter()
            .copied()
            .filter(|to| !tablet.replicas.contains(to) && space(world, *to, tablet.bytes) != Space::Full)
        {
            if tablet.replicas.len() < tablet.wanted {
                return Err(format!("{id} lacks a copy that {to} could take"));
            }
            for from in tablet.replicas.iter().copied() {
                let change = || change(world, tablet, (from, to));
                if !is_ideal && change().is_lt() {
                    return Err(format!("{id} on {:?} could be spread better with {to}", tablet.replicas));
                }
                if space(world, from, 0) == Space::Full && change().is_eq() {
                    return Err(format!("{id} could leave the full {from} for {to}"));
                }
                if evenness.gains_clearly(world, tablet, (from, to)) && change().is_eq() {
                    let (more, less) = (evenness.level(world, from, 0.0), evenness.level(world, to, 0.0));
                    return Err(format!(
                        "{from} and {to} could be more even with {id}: {more:.2} and {less:.2} for a TiB"
                    ));
                }
            }
        }
    }
    Ok(())
}

/// The weights of the servers: a copy counts a quarter, and the bytes of an average tablet count one.
struct Evenness {
    mean_bytes: f64,
    weights: BTreeMap<ServerId, f64>,
}

impl Evenness {
    fn new(world: &World) -> Self {
        let bytes: u64 = world.tablets.values().map(|tablet| tablet.bytes).sum();
        let mut evenness = Self {
            mean_bytes: (bytes / world.tablets.len() as u64).max(1 << 20) as f64,
            weights: BTreeMap::new(),
        };
        for tablet in world.tablets.values() {
            let weight = evenness.weight(tablet);
            tablet.replicas.iter().for_each(|server| *evenness.weights.entry(*server).or_default() += weight);
        }
        evenness
    }

    fn weight(&self, tablet: &TabletView) -> f64 {
        0.25 + tablet.bytes as f64 / self.mean_bytes
    }

    fn level(&self, world: &World, server: ServerId, more: f64) -> f64 {
        let weight = self.weights.get(&server).copied().unwrap_or(0.0) + more;
        weight * (1_u64 << 40) as f64 / world.members[&server].disk.bytes as f64
    }

    /// Whether the target would still hold 15 % less than the source after the move, which may be made.
    fn gains_clearly(&self, world: &World, tablet: &TabletView, (from, to): (ServerId, ServerId)) -> bool {
        let weight = self.weight(tablet);
        let is_fit = space(world, from, 0) != Space::Full && space(world, to, tablet.bytes) == Space::Ample;
        is_fit
            && tablet.replicas.len() == tablet.wanted
            && self.level(world, to, weight) < 0.85 * self.level(world, from, -weight)
    }
}

/// The state before an event, for the cost of what follows it.
pub(super) struct Ledger {
    held: BTreeMap<ServerId, u64>,
    bytes_moved: u64,
    bytes_forced: u64,
}

impl Ledger {
    pub fn new(world: &World) -> Self {
        let mut held: BTreeMap<ServerId, u64> = BTreeMap::new();
        for tablet in world.tablets.values() {
            tablet.replicas.iter().for_each(|server| *held.entry(*server).or_default() += tablet.bytes);
        }
        Self { held, bytes_moved: world.bytes_moved, bytes_forced: world.bytes_forced }
    }

    /// The bytes moved stay within twice the least that was needed. No way to the present state costs less than what the
    /// servers have gained, or than the copies that had to move. Two tablets more allow for rounding.
    pub fn check_cost(&self, world: &World) -> Result<(), String> {
        let now = Self::new(world);
        let gained = |(server, bytes): (&ServerId, &u64)| {
            bytes.saturating_sub(self.held.get(server).copied().unwrap_or(0))
        };
        let least = now.held.iter().map(gained).sum::<u64>().max(now.bytes_forced - self.bytes_forced);
        let (moved, largest) =
            (now.bytes_moved - self.bytes_moved, world.tablets.values().map(|tablet| tablet.bytes).max());
        if moved <= 2 * (least + largest.unwrap_or(0)) {
            Ok(())
        } else {
            Err(format!("{moved} bytes moved where {least} were needed"))
        }
    }
}
