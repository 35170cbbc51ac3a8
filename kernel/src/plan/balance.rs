//! Leaders spread over servers.
//!
//! A leadership weighs one unit, and one more on average for its requests. With little load the number of tablets
//! decides, with much both do, and nothing jumps in between. A server is *heavy* or *light* when it is so many percent,
//! and at least a unit, off the mean. A step takes the tablet whose handover makes source and target most equal, and
//! never one that would leave the target nearly as heavy as the source was.

use super::picture::{Picture, TabletView};
use super::reason::{Action, Decision, Reason, UNIT};
use super::steadiness::Side;
use crate::ids::{ServerId, TableId, TabletId};
use crate::limits::{BALANCE_TOLERANCE_PERCENT, HAND_OVERS_PER_SERVER_MAX, REQUESTS_MEAN_FLOOR};
use std::collections::{BTreeMap, BTreeSet};

/// What every server has.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Weights {
    of: BTreeMap<ServerId, u64>,
    total: u64,
}

impl Weights {
    /// Those of all servers that are up.
    fn new(picture: &Picture, weight: impl Fn(ServerId) -> u64) -> Self {
        let of: BTreeMap<ServerId, u64> =
            picture.servers.iter().map(|server| (*server, weight(*server))).collect();
        let total = of.values().sum();
        Self { of, total }
    }

    /// More for a server; one that is not up counts for nothing.
    fn add(&mut self, server: ServerId, weight: u64) {
        if let Some(all) = self.of.get_mut(&server) {
            *all += weight;
            self.total += weight;
        }
    }

    fn shift(&mut self, from: ServerId, to: ServerId, weight: u64) {
        self.add(to, weight);
        if let Some(all) = self.of.get_mut(&from) {
            let gone = weight.min(*all);
            *all -= gone;
            self.total -= gone;
        }
    }

    /// The load of a server; none for one that is not up.
    pub fn of(&self, server: ServerId) -> Option<u64> {
        self.of.get(&server).copied()
    }

    pub fn mean(&self) -> u64 {
        self.total / (self.of.len() as u64).max(1)
    }

    /// Servers that are clearly off the mean.
    pub fn sides(&self) -> BTreeMap<ServerId, Side> {
        let mean = self.mean();
        let tolerance = (mean * BALANCE_TOLERANCE_PERCENT / 100).max(UNIT);
        let side = |weight: u64| {
            let light = weight + tolerance <= mean;
            let heavy = weight >= mean + tolerance;
            heavy.then_some(Side::Heavy).or(light.then_some(Side::Light))
        };
        self.of.iter().filter_map(|(server, weight)| Some((*server, side(*weight)?))).collect()
    }

    /// Servers from the heaviest on.
    fn falling(&self) -> Vec<ServerId> {
        let mut servers: Vec<_> = self.of.iter().collect();
        servers.sort_by_key(|(server, weight)| (u64::MAX - **weight, **server));
        servers.into_iter().map(|(server, _)| *server).collect()
    }
}

/// Turns loads into weights: a unit, and so much as the load is to the mean load, or to `floor`.
#[derive(Clone, Copy)]
pub(super) struct Scale {
    mean: u64,
}

impl Scale {
    pub fn new(picture: &Picture, total: u128, floor: u64) -> Self {
        let mean = total / (picture.tablet_count() as u128).max(1);
        Self { mean: u64::try_from(mean).unwrap_or(u64::MAX).max(floor) }
    }

    /// What a load weighs, of one tablet or of several together.
    pub fn share(self, load: impl Into<u128>) -> u64 {
        let share = load.into().saturating_mul(u128::from(UNIT)) / u128::from(self.mean.max(1));
        u64::try_from(share).unwrap_or(u64::MAX)
    }
}

pub(super) fn by_requests(picture: &Picture) -> Scale {
    Scale::new(picture, picture.index.requests, REQUESTS_MEAN_FLOOR)
}

/// The weight of a tablet's leadership.
pub(super) fn leadership(picture: &Picture, tablet: &TabletView) -> u64 {
    UNIT + by_requests(picture).share(tablet.requests)
}

/// What a server leads, once the copies that are on their way have arrived.
pub(super) fn leader_weight(picture: &Picture, server: ServerId) -> u64 {
    let led = picture.index.led.get(&server);
    led.map_or(0, |led| (led.count * UNIT).saturating_add(by_requests(picture).share(led.requests)))
}

/// What every server leads.
pub(super) fn leader_weights(picture: &Picture) -> Weights {
    Weights::new(picture, |server| leader_weight(picture, server))
}

/// What servers lead after the handovers that a round has decided so far.
///
/// Even tables and even requests can conflict, for example beside a hot tablet. Requests win if they differ by
/// the tolerance, and tables win up to three quarters of it. So neither rule undoes a handover of the other.
pub(super) struct Tally<'a> {
    picture: &'a Picture,
    scale: Scale,
    tolerance: u64,
    pub weights: Weights,
    /// The part of the weights that comes from requests.
    loads: Weights,
    /// The numbers of led tablets that differ from the picture.
    counts: BTreeMap<(TableId, ServerId), usize>,
}

impl<'a> Tally<'a> {
    pub fn new(picture: &'a Picture) -> Self {
        let (scale, weights) = (by_requests(picture), leader_weights(picture));
        let load =
            |server: ServerId| picture.index.led.get(&server).map_or(0, |led| scale.share(led.requests));
        let tolerance = (weights.mean() * BALANCE_TOLERANCE_PERCENT / 100).max(2 * UNIT);
        Self {
            picture,
            scale,
            tolerance,
            weights,
            loads: Weights::new(picture, load),
            counts: BTreeMap::new(),
        }
    }

    /// How many tablets of a table a server leads.
    pub fn led(&self, table: TableId, server: ServerId) -> usize {
        let shown = || Some(self.picture.index.tables.get(&table)?.get(&server)?.len());
        self.counts.get(&(table, server)).copied().or_else(shown).unwrap_or(0)
    }

    pub fn hand_over(&mut self, id: TabletId, from: ServerId, to: ServerId) {
        let Some(&TabletView { table, requests, .. }) = self.picture.tablet(id) else { return };
        let (load, more, less) = (self.scale.share(requests), self.led(table, from), self.led(table, to));
        self.weights.shift(from, to, UNIT + load);
        self.loads.shift(from, to, load);
        self.counts.extend([((table, from), more.saturating_sub(1)), ((table, to), less + 1)]);
    }

    /// Whether a handover leaves the target with hardly more requests than the source has now.
    pub fn keeps_load_even(&self, tablet: &TabletView, from: ServerId, to: ServerId) -> bool {
        self.load(to) + self.scale.share(tablet.requests) <= self.load(from) + self.tolerance * 3 / 4
    }

    /// Whether a handover leaves its table as even as it is, or clearly evens out requests.
    fn respects_table(&self, tablet: &TabletView, from: ServerId, to: ServerId) -> bool {
        self.led(tablet.table, from) > self.led(tablet.table, to)
            || self.load(to) + self.scale.share(tablet.requests) + self.tolerance <= self.load(from)
    }

    fn load(&self, server: ServerId) -> u64 {
        self.loads.of(server).unwrap_or(0)
    }
}

/// A tablet that could go from one server to another.
#[derive(Clone, Copy)]
struct Candidate {
    tablet: TabletId,
    from: ServerId,
    to: ServerId,
    weight: u64,
}

/// Whether so much lasts that something may go from one server to another.
fn is_uneven(lasting: &BTreeMap<ServerId, Side>, from: ServerId, to: ServerId) -> bool {
    lasting.get(&from) == Some(&Side::Heavy) || lasting.get(&to) == Some(&Side::Light)
}

/// By how much one server has more than another, if so much lasts that something may go.
fn gap(weights: &Weights, lasting: &BTreeMap<ServerId, Side>, from: ServerId, to: ServerId) -> Option<u64> {
    let (more, less) = (weights.of(from)?, weights.of(to)?);
    let mean = weights.mean();
    let heavy = lasting.get(&from) == Some(&Side::Heavy) && more > mean && less <= mean;
    let light = lasting.get(&to) == Some(&Side::Light) && less < mean && more >= mean;
    more.checked_sub(less).filter(|gap| *gap >= 2 * UNIT && (heavy || light))
}

/// How much more equal two servers become when so much goes; none when that is not clear: what
/// is left of the gap must be at most half of it, on either side.
pub(super) fn gain(gap: u64, weight: u64) -> Option<u128> {
    let is_clear = weight.saturating_mul(4) <= gap.saturating_mul(3);
    is_clear.then(|| u128::from(weight) * u128::from(gap.saturating_sub(weight)))
}

/// The best of some candidates and their gaps; of equal ones the first.
fn best(candidates: impl Iterator<Item = (Candidate, u64)>) -> Option<Candidate> {
    let mut best: Option<(u128, Candidate)> = None;
    for (candidate, gap) in candidates {
        if let Some(gain) = gain(gap, candidate.weight)
            && best.is_none_or(|(most, _)| gain > most)
        {
            best = Some((gain, candidate));
        }
    }
    best.map(|(_, candidate)| candidate)
}

/// Tablets whose leadership may go, by who leads them: those that heavy servers lead, and those that light
/// ones could lead.
fn led<'a>(
    picture: &'a Picture,
    lasting: &BTreeMap<ServerId, Side>,
    rests: impl Fn(TabletId) -> bool,
) -> BTreeMap<ServerId, BTreeMap<TabletId, &'a TabletView>> {
    let share = |(server, side): (&ServerId, &Side)| match side {
        Side::Heavy => picture.index.led.get(server),
        Side::Light => picture.index.held.get(server),
    };
    let mut led: BTreeMap<ServerId, BTreeMap<TabletId, &'a TabletView>> = BTreeMap::new();
    for id in lasting.iter().filter_map(share).flat_map(|share| &share.tablets) {
        let tablet = picture.tablet(*id).filter(|tablet| tablet.work.is_none() && !rests(*id));
        if let Some((tablet, leader)) = tablet.and_then(|tablet| Some((tablet, tablet.leader?))) {
            led.entry(leader).or_default().insert(*id, tablet);
        }
    }
    led
}

/// Leaderships to hand over now.
pub(super) fn leaders(
    picture: &Picture,
    lasting: &BTreeMap<ServerId, Side>,
    rests: impl Fn(TabletId) -> bool,
) -> Vec<Decision> {
    if lasting.is_empty() {
        return Vec::new();
    }
    let mut tally = Tally::new(picture);
    let led = led(picture, lasting, rests);
    let (mut decisions, mut taken) = (Vec::new(), BTreeSet::new());
    let mut received: BTreeMap<ServerId, usize> = BTreeMap::new();
    for from in tally.weights.falling() {
        for _ in 0..HAND_OVERS_PER_SERVER_MAX {
            let (so_far, weights) = (&tally, &tally.weights);
            let tablets = led.get(&from).into_iter().flatten().filter(|(id, _)| !taken.contains(*id));
            let candidates = tablets.flat_map(|(id, tablet)| {
                let weight = leadership(picture, tablet);
                let heirs = picture.heirs(tablet).filter(|to| {
                    is_uneven(lasting, from, *to)
                        && received.get(to).copied().unwrap_or(0) < HAND_OVERS_PER_SERVER_MAX
                });
                let gaps = heirs.filter_map(move |to| Some((to, gap(weights, lasting, from, to)?)));
                let gaps = gaps.filter(move |(to, _)| so_far.respects_table(tablet, from, *to));
                gaps.map(move |(to, gap)| (Candidate { tablet: *id, from, to, weight }, gap))
            });
            let Some(one) = best(candidates) else { break };
            let reason = Reason::LeadersUneven { from: weights.of[&one.from], to: weights.of[&one.to] };
            let action = Action::HandOver { from, to: one.to };
            decisions.push(Decision { tablet: one.tablet, action, reason });
            taken.insert(one.tablet);
            *received.entry(one.to).or_default() += 1;
            tally.hand_over(one.tablet, from, one.to);
        }
    }
    decisions
}
