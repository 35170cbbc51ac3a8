//! Which neighbours have been idle for so long that one tablet is enough.
//!
//! Each half must be far below what it is split at, so that what was merged is not split again
//! before it has grown several times; and for an hour, so that a load that comes and goes does
//! not split and merge in turns.

use super::picture::{Picture, Seam, TabletView, Work};
use super::reason::{Action, Decision, Reason};
use crate::ids::{TabletId, Tick};
use crate::limits::{AUTOMATIC_MERGES_MAX, IDLE_PERCENT, MERGE_CALM_TIMES, SPLIT_LOAD_DEFAULT};
use std::collections::{BTreeMap, BTreeSet};

/// Since when tablets have been idle without a break.
#[derive(Clone, Debug, Default)]
pub(super) struct Calm {
    since: BTreeMap<TabletId, Tick>,
    /// Those that have not been idle for long enough, by when that began.
    young: BTreeSet<(Tick, TabletId)>,
    /// Those of the others that could become one with the tablet before them.
    old: BTreeSet<TabletId>,
}

impl Calm {
    /// Notes which of the changed tablets are idle now.
    pub fn note(&mut self, now: Tick, patience_ms: u64, picture: &mut Picture) {
        for id in picture.take_changed() {
            let is_idle = picture.tablet(id).is_some_and(is_idle);
            match self.since.get(&id).copied() {
                None if is_idle => {
                    self.since.insert(id, now);
                    self.young.insert((now, id));
                }
                Some(since) if !is_idle => {
                    self.since.remove(&id);
                    self.young.remove(&(since, id));
                    self.old.remove(&id);
                }
                // Its boundary may be another one now.
                Some(since) if !self.young.contains(&(since, id)) => self.note_old(id, picture),
                Some(_) | None => {}
            }
        }
        while let Some((_, id)) = self.young.first().filter(|(since, _)| now.ms_since(*since) >= patience_ms)
        {
            let id = *id;
            self.young.pop_first();
            self.note_old(id, picture);
        }
    }

    fn note_old(&mut self, id: TabletId, picture: &Picture) {
        match picture.tablet(id).map(|tablet| tablet.seam) {
            Some(Seam::Loose(_)) => self.old.insert(id),
            Some(Seam::First | Seam::Drawn | Seam::Off) | None => self.old.remove(&id),
        };
    }

    /// Tablets that have been idle for long and could become one with the tablet before them.
    pub fn old(&self) -> impl Iterator<Item = TabletId> {
        self.old.iter().copied()
    }

    /// For how many milliseconds a tablet has been idle.
    pub fn lasting_ms(&self, now: Tick, tablet: TabletId) -> Option<u64> {
        self.since.get(&tablet).map(|since| now.ms_since(*since))
    }
}

/// How long both halves must have been idle.
pub(super) fn patience_ms(lasts_ms: u64) -> u64 {
    lasts_ms.saturating_mul(MERGE_CALM_TIMES)
}

/// Bytes and requests per second up to which a tablet counts as idle.
pub(super) fn idle_limits(tablet: &TabletView) -> (u64, u64) {
    let load = if tablet.split_load == 0 { SPLIT_LOAD_DEFAULT } else { tablet.split_load };
    let share = |limit: u64| limit / 100 * IDLE_PERCENT + limit % 100 * IDLE_PERCENT / 100;
    (share(tablet.split_bytes), share(load))
}

/// Whether it is small and has few requests, both lately and on average.
pub(super) fn is_idle(tablet: &TabletView) -> bool {
    let (bytes, load) = idle_limits(tablet);
    tablet.bytes <= bytes && tablet.recent <= load && tablet.requests <= load
}

/// The merges to begin now, in the order of ids, as many as are under way at most. `rights` are tablets that
/// may become one with the tablet before them.
pub(super) fn plan(
    picture: &Picture,
    rights: impl Iterator<Item = TabletId>,
    is_calm: impl Fn(TabletId) -> bool,
    is_refused: impl Fn(TabletId) -> bool,
) -> Vec<Decision> {
    // Each merge under way shows on two tablets.
    let under_way = picture.working().filter(|tablet| tablet.work == Some(Work::Merge)).count() / 2;
    let mut taken: BTreeSet<TabletId> = BTreeSet::new();
    let mut decisions = Vec::new();
    for right in rights {
        let Some(Seam::Loose(left)) = picture.tablet(right).map(|tablet| tablet.seam) else { continue };
        if !(is_calm(right) && is_calm(left)) {
            continue;
        }
        if under_way + decisions.len() >= AUTOMATIC_MERGES_MAX {
            break;
        }
        let view = |id: TabletId| {
            picture.tablet(id).filter(|tablet| tablet.is_at_rest() && is_led_well(picture, tablet))
        };
        let (Some(first), Some(second)) = (view(left), view(right)) else { continue };
        // The copies of one tablet move to the servers of the other, which must be able to take them.
        let is_ready = |server| {
            picture.servers.contains(server)
                || first.replicas.contains(server) && second.replicas.contains(server)
        };
        if !first.replicas.iter().chain(&second.replicas).all(is_ready) {
            continue;
        }
        if is_refused(left) || taken.contains(&left) || taken.contains(&right) {
            continue;
        }
        taken.extend([left, right]);
        let reason = Reason::Idle { bytes: first.bytes + second.bytes, limit: first.split_bytes };
        decisions.push(Decision { tablet: left, action: Action::Merge { right }, reason });
    }
    decisions
}

/// Tablets led by a server that stops or leaves are not merged.
fn is_led_well(picture: &Picture, tablet: &TabletView) -> bool {
    tablet.leader.is_some_and(|leader| picture.servers.contains(&leader))
}

#[cfg(test)]
mod tests {
    use super::super::simulated::Cluster;
    use super::*;

    /// Tablets in key order on one server, each of so many bytes, with loose boundaries.
    fn row(bytes: &[u64]) -> Picture {
        let mut cluster = Cluster::new(&["a", "a"]);
        (cluster.split_bytes, cluster.split_load) = (1_000, 100);
        for (id, bytes) in (1..).zip(bytes) {
            cluster.add(id, &[1], *bytes);
        }
        for (id, tablet) in cluster.tablets.iter_mut().skip(1) {
            tablet.seam = Seam::Loose(TabletId(id.0 - 1));
        }
        cluster.picture()
    }

    fn merged(picture: &Picture) -> Vec<(u64, u64)> {
        let idle = |id: TabletId| picture.tablet(id).is_some_and(is_idle);
        let right = |decision: &Decision| match decision.action {
            Action::Merge { right } => right.0,
            other => panic!("{other}"),
        };
        plan(picture, picture.ids(), idle, |_| false).iter().map(|one| (one.tablet.0, right(one))).collect()
    }

    #[test]
    fn neighbours_that_are_small_and_idle_are_merged_in_pairs() {
        assert_eq!(merged(&row(&[1, 1, 1, 1, 1])), [(1, 2), (3, 4)]);
        assert_eq!(merged(&row(&[1, 101, 100, 100])), [(3, 4)], "above a tenth of the split size");
        assert_eq!(merged(&row(&[0; 40])).len(), AUTOMATIC_MERGES_MAX);
        let mut busy = row(&[1, 1, 1]);
        busy.set_rates(TabletId(1), 0, 11);
        assert_eq!(merged(&busy), [(2, 3)]);
        busy.set_rates(TabletId(3), 11, 0);
        assert_eq!(merged(&busy), []);
    }

    #[test]
    fn boundaries_of_people_and_tablets_with_work_are_left_alone() {
        let mut picture = row(&[1, 1, 1, 1]);
        picture.change(TabletId(2), |tablet| tablet.seam = Seam::Drawn);
        assert_eq!(merged(&picture), [(2, 3)]);
        picture.change(TabletId(3), |tablet| tablet.work = Some(Work::Split));
        assert_eq!(merged(&picture), []);
        picture.change(TabletId(3), |tablet| tablet.work = None);
        picture.change(TabletId(3), |tablet| tablet.in_sync.clear());
        assert_eq!(merged(&picture), [], "a copy is missing");
    }

    #[test]
    fn a_table_without_a_split_load_still_tells_idle_from_busy() {
        let mut picture = row(&[1, 1]);
        for id in [1, 2].map(TabletId) {
            picture.change(id, |tablet| (tablet.split_load, tablet.recent) = (0, 500));
        }
        assert_eq!(merged(&picture), [(1, 2)]);
        picture.change(TabletId(1), |tablet| tablet.recent = 501);
        assert_eq!(merged(&picture), []);
    }

    /// What the plan looks at grows with what has changed, and not with what there is.
    #[test]
    fn tablets_are_looked_at_when_they_have_been_idle_for_long() {
        let (mut picture, mut calm) = (row(&[1, 1, 1, 500]), Calm::default());
        let mut old = |at: u64, picture: &mut Picture| {
            calm.note(Tick(at), 1_000, picture);
            calm.old().map(|id| id.0).collect::<Vec<_>>()
        };
        assert!(old(0, &mut picture).is_empty());
        picture.set_rates(TabletId(3), 0, 900);
        assert!(old(500, &mut picture).is_empty());
        picture.set_rates(TabletId(3), 0, 0);
        assert!(old(999, &mut picture).is_empty());
        assert_eq!(old(1_000, &mut picture), [2], "the first one has none before it, the last one is large");
        assert_eq!(old(1_999, &mut picture), [2, 3], "its time began anew");
        picture.change(TabletId(2), |tablet| tablet.seam = Seam::Drawn);
        picture.put(TabletId(3), None);
        assert!(old(2_000, &mut picture).is_empty());
    }
}
