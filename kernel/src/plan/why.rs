//! Why a tablet is where it is, as the plan sees it now.

use super::checker::{self, Mend};
use super::copies::Deficit;
use super::moves::{CopyScale, Moves};
use super::picture::{Picture, Seam, TabletView, Work};
use super::reason::{Reason, UNIT};
use super::steadiness::Side;
use super::{Planner, Refusal, balance, busy, merge, split};
use crate::allocator::Rule;
use crate::ids::{ServerId, TabletId, Tick};

const HAS_BATCHES: &str = "it is not split, because its table would refuse batches that span the parts: choose the keys \
                           yourself with `ebla tablet split`";

/// The tablets next to one, as far as there are some.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Neighbours {
    /// The one that ends where it begins.
    pub before: Option<TabletId>,
    /// The one that begins where it ends.
    pub after: Option<TabletId>,
}

impl Planner {
    /// Reasons for and against a split, a merge or a move of a tablet, a sentence each.
    /// Empty for a tablet that is not there.
    #[must_use]
    pub fn why(&mut self, now: Tick, id: TabletId, next: Neighbours) -> Vec<String> {
        let misplaced = why_misplaced(&Moves::new(&mut self.picture, &self.history), id);
        let picture = &self.picture;
        let Some(tablet) = picture.tablet(id) else { return Vec::new() };
        let mut found = vec![self.why_size(id, tablet), self.why_load(now, id, tablet)];
        found.extend(next.before.map(|before| self.why_merge(now, picture, (before, id), before)));
        found.extend(next.after.map(|after| self.why_merge(now, picture, (id, after), after)));
        found.extend(why_work(tablet));
        found.extend(misplaced);
        if let Some(until) = self.resting.get(&id) {
            found.push(format!(
                "its leader was changed recently and stays for {} s more",
                until.ms_since(now) / 1_000
            ));
        }
        if tablet.leader.is_none() {
            found.push("it has no leader now: the balancer waits until it has one".to_owned());
        } else if tablet.in_sync.len() < tablet.wanted {
            let (good, wanted) = (tablet.in_sync.len(), tablet.wanted);
            found.push(format!("{good} of its {wanted} copies are in sync: no copy is moved until all are"));
        }
        if !tablet.home.is_empty() {
            found.push(format!("its table wants its leader in the zone {:?}", tablet.home));
        }
        found.extend(tablet.leader.map(|leader| self.why_leader(now, picture, leader)));
        found.extend(tablet.replicas.iter().map(|server| self.why_copy(now, id, *server)));
        found
    }

    fn why_size(&self, id: TabletId, tablet: &TabletView) -> String {
        let (bytes, limit) = (tablet.bytes, tablet.split_bytes);
        if !split::is_too_large(tablet) {
            return format!("it has {bytes} bytes and is split above {limit}");
        }
        if self.refusal(id) == Some(Refusal::HasBatches) {
            return format!("it has {bytes} bytes, which is above {limit}: {HAS_BATCHES}");
        }
        if self.refusal(id).is_some() {
            return format!(
                "it has {bytes} bytes, which is above {limit}, and could not be split: the balancer retries later"
            );
        }
        format!("it has {bytes} bytes, which is above {limit}: its split is queued")
    }

    fn refusal(&self, id: TabletId) -> Option<Refusal> {
        self.refused.get(&id).map(|(why, _)| *why)
    }

    fn why_load(&self, now: Tick, id: TabletId, tablet: &TabletView) -> String {
        let (recent, limit) = (tablet.recent, tablet.split_load);
        if limit == 0 {
            return format!("it has {recent} requests per second, and its table splits by size only");
        }
        let Some(ms) = self.busy.lasting_ms(now, id) else {
            return format!("it has {recent} requests per second and is split above {limit}");
        };
        let what = match self.refusal(id) {
            None => {
                let patience_ms = busy::patience_ms(self.settings.lasts_ms);
                format!("it is split if that lasts for {} s", patience_ms / 1_000)
            }
            Some(Refusal::HotKey) => {
                "one key has most of them, so a split would not help: spread them over more keys".to_owned()
            }
            Some(Refusal::Wandering) => {
                "they are sequential, like appends, so no split would halve them".to_owned()
            }
            Some(Refusal::Crossed) => {
                "many of them are batches or reads that would span the parts, so a split would slow them down"
                    .to_owned()
            }
            Some(Refusal::Alone) => "no other server or sequencer could take a part of them".to_owned(),
            Some(Refusal::HasBatches) => HAS_BATCHES.to_owned(),
            Some(Refusal::TooEarly) => "too few of them were sampled so far".to_owned(),
            Some(Refusal::Failed) => "it could not be split: the balancer retries later".to_owned(),
        };
        format!("it has {recent} requests per second, above {limit} for {} s now: {what}", ms / 1_000)
    }

    /// Why a tablet is not one with its neighbour `other`.
    fn why_merge(
        &self,
        now: Tick,
        picture: &Picture,
        (left, right): (TabletId, TabletId),
        other: TabletId,
    ) -> String {
        let not = format!("it is not merged with {other}");
        match picture.tablet(right).map_or(Seam::First, |tablet| tablet.seam) {
            Seam::First => return format!("{not}: that tablet is new"),
            Seam::Off => {
                return format!("{not}: its table has no automatic merges (--auto-merge off)");
            }
            Seam::Drawn => {
                return format!(
                    "{not}: the boundary was set by hand and stays until `ebla tablet merge`, or `ebla table set` with --auto-merge all"
                );
            }
            Seam::Loose(_) => {}
        }
        let busy = [left, right].into_iter().find_map(|id| {
            let tablet = picture.tablet(id).filter(|tablet| !merge::is_idle(tablet))?;
            let (bytes, load) = merge::idle_limits(tablet);
            let requests = tablet.recent.max(tablet.requests);
            Some(format!(
                "{not}: {id} has {} bytes and {requests} requests per second, and each half may have \
                 {bytes} and {load}",
                tablet.bytes
            ))
        });
        busy.unwrap_or_else(|| self.why_calm(now, left, right, &not))
    }

    fn why_calm(&self, now: Tick, left: TabletId, right: TabletId, not: &str) -> String {
        if let Some(Refusal::Failed) = self.refusal(left) {
            return format!("{not}: the merge could not start, and the balancer retries later");
        }
        let calm_ms = |tablet| self.calm.lasting_ms(now, tablet).unwrap_or(0);
        let (calm_ms, patience_ms) =
            (calm_ms(left).min(calm_ms(right)), merge::patience_ms(self.settings.lasts_ms));
        if calm_ms < patience_ms {
            let (calm, patience) = (calm_ms / 1_000, patience_ms / 1_000);
            return format!("{not} yet: both have been small and idle for {calm} s of {patience} s");
        }
        format!("{not} yet: both have been small and idle for long enough, and the merge is queued")
    }

    fn why_leader(&self, now: Tick, picture: &Picture, leader: ServerId) -> String {
        let weights = balance::leader_weights(picture);
        let side = self.leaders.of(now, leader);
        format!("its leader {leader} leads {}", compared(weights.of(leader), weights.mean(), side))
    }

    /// Why the allocator keeps a copy on its server.
    fn why_copy(&self, now: Tick, id: TabletId, server: ServerId) -> String {
        let picture = &self.picture;
        let spread = picture.tablet(id).and_then(|tablet| picture.vacancy(tablet, server).spread(server));
        let (Some(member), Some(spread)) = (picture.allocator.member(server), spread) else {
            return format!("its copy's server {server} has left the cluster");
        };
        let place = format!(
            "its copy on {server} shares the zone {:?} with {} of the other copies, and the host {:?} with {}",
            member.zone, spread.in_zone, member.host, spread.on_host
        );
        if !picture.servers.contains(&server) {
            return format!(
                "{place}; that server is not balanced now, because it is not up, or is drained, slow or full"
            );
        }
        let scale = CopyScale::new(picture);
        let level = |server: ServerId| scale.level(picture, server) as f64 / UNIT as f64;
        let highest = picture.servers.iter().copied().map(level).fold(0.0, f64::max);
        let verdict = match self.deficits.of(server) {
            None => "about its share",
            Some(Deficit::Due(_) | Deficit::Filling) => "too little, so it takes copies from others",
            Some(Deficit::Blocked(_)) => "all that zones, hosts, disk space and recent moves allow now",
        };
        let stays_s = self.history.stays_until(id, server).map(|until| until.ms_since(now) / 1_000);
        let stays = stays_s
            .map(|s| format!("; the copy was moved recently and stays for {s} s more"))
            .unwrap_or_default();
        format!(
            "{place}; for the size of its disk that server holds {:.1}, and the fullest holds {highest:.1}: {verdict}{stays}",
            level(server)
        )
    }
}

fn compared(weight: Option<u64>, mean: u64, side: Option<(Side, u64)>) -> String {
    let share = |weight: u64| weight as f64 / UNIT as f64;
    let Some(weight) = weight else {
        return "tablets that other servers will take over: it is not up, or is drained, slow or full"
            .to_owned();
    };
    let (weight, mean) = (share(weight), share(mean));
    match side {
        None => format!("{weight:.1}, against a mean of {mean:.1}: about its share"),
        Some((Side::Heavy, ms)) => {
            format!("{weight:.1}, against a mean of {mean:.1}: too much for {} s now", ms / 1_000)
        }
        Some((Side::Light, ms)) => {
            format!("{weight:.1}, against a mean of {mean:.1}: too little for {} s now", ms / 1_000)
        }
    }
}

fn why_work(tablet: &TabletView) -> Option<String> {
    match tablet.work? {
        Work::Split => Some("it is being split".to_owned()),
        Work::Merge => Some("it is being merged with a neighbour".to_owned()),
        Work::Move { from: Some(from), to } => Some(format!("its copy on {from} moves to {to}")),
        Work::Move { from: None, to } => Some(format!("a missing copy is built on {to}")),
    }
}

/// Which rule of the allocator a tablet breaks, and what the rule checker does about it.
fn why_misplaced(moves: &Moves<'_>, id: TabletId) -> Option<String> {
    let picture = &*moves.picture;
    let tablet = picture.tablet(id).filter(|tablet| tablet.work.is_none())?;
    if let Some(Mend { route, rule, .. }) = checker::find_mend(moves, tablet) {
        return Some(format!(
            "{}: the move from {} to {} is queued",
            Reason::Misplaced(rule),
            route.from,
            route.to
        ));
    }
    let has_full =
        !tablet.is_in_memory && tablet.replicas.iter().any(|server| checker::is_full(picture, *server));
    let rule = checker::broken_rule(picture, tablet).or(has_full.then_some(Rule::Space))?;
    Some(format!(
        "{}, and no copy can move now: that needs the other copies in sync, and a better server that is up and has disk space",
        Reason::Misplaced(rule)
    ))
}
