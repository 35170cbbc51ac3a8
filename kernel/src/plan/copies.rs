//! Copies spread over servers in proportion to their disks: rule 4 of the [allocator](crate::allocator).
//!
//! A mean of the cluster would mislead. If one zone has three servers and the others have one, its servers hold a third
//! as much, and must still be even among themselves. So servers are compared in pairs. One that holds clearly less than
//! another takes copies from the fullest servers whose copies may come to it.

use super::balance::{gain, leader_weight, leadership};
use super::limits::{COPIES_TRIED_MAX, DEFICIT_LASTS_PART, DOMAIN_COPIES_TRIED_MAX, FILLED_TOLERANCE_PART};
use super::moves::{CopyScale, Moves, Route, going_round};
use super::picture::{Picture, TabletView};
use super::reason::Reason;
use crate::allocator::bug::{Bug, is_seeded};
use crate::allocator::limits::{COPY_WEIGHT, DISK_SHARE_MEAN};
use crate::allocator::{Domain, Space};
use crate::ids::{ServerId, TabletId, Tick};
use crate::limits::BALANCE_TOLERANCE_PERCENT;
use crate::splitmix::SplitMix64;
use std::collections::{BTreeMap, BTreeSet};

/// The servers that hold clearly less than another.
#[derive(Clone, Debug, Default)]
pub(super) struct Deficits {
    servers: BTreeMap<ServerId, Deficit>,
    /// Counts the searches. It decides where among the copies of a source each one begins.
    searches: u64,
}

/// What a server with too little does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Deficit {
    /// It looks for copies from this time on.
    Due(Tick),
    /// It found none that may come to it, and looks again at this time.
    Blocked(Tick),
    /// It takes copies until it is nearly even with their sources.
    Filling,
}

/// The result of a search for one copy.
enum Search {
    Found {
        tablet: TabletId,
        from: ServerId,
    },
    /// The target or the sources have to finish other moves first.
    Busy,
    Nothing,
}

/// Servers by their levels.
type Levels = BTreeSet<(u64, ServerId)>;

impl Deficits {
    /// Notes which servers have too little now.
    pub fn note(&mut self, now: Tick, picture: &Picture, lasts_ms: u64) {
        let scale = CopyScale::new(picture);
        let level = |server: &ServerId| scale.level(picture, *server);
        let highest = picture.servers.iter().map(level).max().unwrap_or(0);
        let due = Deficit::Due(now.plus_ms(lasts_ms / DEFICIT_LASTS_PART));
        let deficit = |server: &ServerId| {
            let deficit = self.servers.get(server).copied().unwrap_or(due);
            (deficit == Deficit::Filling || deficit.is_clear(highest, level(server)))
                .then_some((*server, deficit))
        };
        self.servers = picture.servers.iter().filter_map(deficit).collect();
    }

    pub fn of(&self, server: ServerId) -> Option<Deficit> {
        self.servers.get(&server).copied()
    }

    /// Begins moves, each to the server that holds least.
    pub fn plan(&mut self, now: Tick, lasts_ms: u64, moves: &mut Moves<'_>) {
        let due = self.servers.iter().filter(|(_, deficit)| deficit.is_due(now));
        let mut targets: Levels = due.map(|(server, _)| (moves.level(*server), *server)).collect();
        if targets.is_empty() {
            return;
        }
        let mut levels: Levels =
            moves.picture.servers.iter().map(|server| (moves.level(*server), *server)).collect();
        while let Some((_, to)) = targets.pop_first().filter(|_| moves.has_capacity()) {
            match self.search(moves, &levels, to) {
                Search::Found { tablet, from } => {
                    let before = [from, to].map(|server| (moves.level(server), server));
                    let reason = Reason::ReplicasUneven { from: before[0].0, to: before[1].0 };
                    moves.begin(tablet, Route { from, to }, reason);
                    for entry @ (_, server) in before {
                        levels.remove(&entry);
                        levels.insert((moves.level(server), server));
                    }
                    targets.insert((moves.level(to), to));
                    self.servers.insert(to, Deficit::Filling);
                }
                Search::Nothing if !moves.is_receiving(to) => {
                    self.servers.insert(to, Deficit::Blocked(now.plus_ms(lasts_ms)));
                }
                Search::Nothing | Search::Busy => {}
            }
        }
    }

    /// Looks for a copy that `to` can take, from the fullest server on.
    fn search(&mut self, moves: &Moves<'_>, levels: &Levels, to: ServerId) -> Search {
        let (deficit, own) = (self.servers[&to], moves.level(to));
        if moves.load(to, 0).is_busy {
            return Search::Busy;
        }
        let mut tried: BTreeMap<Domain, usize> = BTreeMap::new();
        // Once a source is busy, one that holds much less must not stand in: it would have to be refilled.
        let mut floor = None;
        for &(level, from) in levels.iter().rev() {
            if !deficit.is_clear(level, own) || floor.is_some_and(|floor| level < floor) {
                break;
            }
            let tries = tried.entry(moves.picture.allocator.shared_domain(from, to)).or_default();
            if *tries >= DOMAIN_COPIES_TRIED_MAX || self.of(from) == Some(Deficit::Filling) {
                continue;
            }
            *tries += moves
                .picture
                .index
                .held
                .get(&from)
                .map_or(0, |held| held.tablets.len())
                .min(COPIES_TRIED_MAX);
            self.searches += 1;
            let Some((tablet, view)) = pick(moves, Route { from, to }, self.searches) else { continue };
            if moves.may_send(view) && !moves.load(to, view.bytes).is_busy {
                return Search::Found { tablet, from };
            }
            floor.get_or_insert(level.midpoint(own));
        }
        if floor.is_some() { Search::Busy } else { Search::Nothing }
    }
}

impl Deficit {
    fn is_due(self, now: Tick) -> bool {
        match self {
            Self::Due(at) | Self::Blocked(at) => at <= now,
            Self::Filling => true,
        }
    }

    /// Whether the difference of two levels is worth a move.
    fn is_clear(self, more: u64, less: u64) -> bool {
        let tolerance = more / 100 * BALANCE_TOLERANCE_PERCENT;
        let tolerance = if self == Self::Filling { tolerance / FILLED_TOLERANCE_PART } else { tolerance };
        more.saturating_sub(less) >= tolerance.max(2 * COPY_WEIGHT)
    }
}

/// The best of some copies that may take a route. The `seed` decides which ones are looked at, so that the
/// target gets copies of all tables.
fn pick<'a>(moves: &'a Moves<'_>, route: Route, seed: u64) -> Option<(TabletId, &'a TabletView)> {
    let picture = &*moves.picture;
    let held = &picture.index.held.get(&route.from)?.tablets;
    let (first, last) = (held.first()?.0, held.last()?.0);
    let start = TabletId(first + SplitMix64(seed).draw() % (last - first + 1));
    let gap = weight_gap(moves, route);
    let led_gap = leader_weight(picture, route.from).saturating_sub(leader_weight(picture, route.to));
    let mut best = None;
    for id in going_round(held, start).take(COPIES_TRIED_MAX) {
        let Some(tablet) = picture.tablet(id).filter(|tablet| may_take(moves, id, tablet, route)) else {
            continue;
        };
        let weight = moves.scale.of_copy(tablet);
        let Some(gain) = gain(gap, weight) else { continue };
        // A leadership moves with its copy, so a new server gets its share of both.
        let suits_leaders =
            (tablet.leader == Some(route.from)) == is_handover_due(picture, tablet, route, led_gap);
        // All copies are equally good that leave the target below the source.
        let gain = if weight <= gap / 2 { u128::MAX } else { gain };
        let merit = (suits_leaders, picture.vacancy(tablet, route.from).is_neighbour(route.to), gain);
        if best.is_none_or(|(most, _)| merit > most) {
            best = Some((merit, (id, tablet)));
        }
        if merit == (true, true, u128::MAX) {
            break;
        }
    }
    best.map(|(_, copy)| copy)
}

/// Twice the weight whose move would make the levels of both servers equal.
fn weight_gap(moves: &Moves<'_>, Route { from, to }: Route) -> u64 {
    let [one, other] = [from, to].map(|server| u128::from(moves.picture.allocator.disk_share(server)));
    let levels = u128::from(moves.level(from).saturating_sub(moves.level(to)));
    let gap = levels.saturating_mul(2 * one * other) / ((one + other) * u128::from(DISK_SHARE_MEAN));
    u64::try_from(gap).unwrap_or(u64::MAX)
}

/// Whether a copy may take a route for balance: no earlier rule of the allocator would suffer.
fn may_take(moves: &Moves<'_>, id: TabletId, tablet: &TabletView, Route { from, to }: Route) -> bool {
    let picture = &*moves.picture;
    let rests = [from, to].into_iter().any(|server| moves.history.stays_until(id, server).is_some());
    if rests || moves.history.has_failed(to) || !tablet.is_at_rest() || tablet.replicas.contains(&to) {
        return false;
    }
    // A larger disk has no more memory for the table.
    let weight = |server| moves.scale.of_server(picture, server);
    if tablet.is_in_memory && weight(to) + moves.scale.of_copy(tablet) >= weight(from) {
        return false;
    }
    let lead_rank = |server| picture.allocator.lead_rank(server, &tablet.home);
    if tablet.leader == Some(from) && lead_rank(to) > lead_rank(from) {
        return false;
    }
    let vacancy = picture.vacancy(tablet, from);
    vacancy.rank(to, moves.load(to, tablet.bytes)).is_some_and(|rank| {
        let keeps_spread = Some(rank.spread) <= vacancy.spread(from) || is_seeded(Bug::BalanceIgnoresSpread);
        keeps_spread && rank.space == Space::Ample && !rank.is_impaired
    })
}

/// Whether the target should also get a leadership from the source, which leads `led_gap` more.
fn is_handover_due(picture: &Picture, tablet: &TabletView, route: Route, led_gap: u64) -> bool {
    let lead_rank = |server| picture.allocator.lead_rank(server, &tablet.home);
    lead_rank(route.to) <= lead_rank(route.from) && gain(led_gap, leadership(picture, tablet)).is_some()
}
