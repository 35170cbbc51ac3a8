//! Which backup or timeline a command takes when its user names none.
//!
//! The one with the latest timestamp wins. This cluster's own come first, and what a cluster has given up by a rejoin
//! comes last. The command asks if another cluster may be the source that the user means.

use super::Heads;
use crate::limits::SOURCE_SILENCE_MS;
use crate::manifest::Manifest;
use crate::names;
use ebla_kernel::hlc::Hlc;
use ebla_proto::convert::time_text;
use ebla_proto::error::{ApiError, Reason};
use std::collections::BTreeMap;
use std::fmt;

/// A backup, or the last moment of a timeline.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Candidate {
    pub id: String,
    pub cluster_id: String,
    pub ts: Hlc,
    pub kind: Kind,
}

/// What a [`Candidate`] is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    Backup,
    /// A timeline whose source runs, or was lost.
    Open,
    Ended,
    /// A timeline whose source has dropped its tables to follow another one.
    Rejoined,
}

impl From<&Manifest> for Candidate {
    fn from(backup: &Manifest) -> Self {
        let (id, cluster_id) = (backup.id.clone(), backup.cluster_id.clone());
        Self { id, cluster_id, ts: Hlc(backup.ts), kind: Kind::Backup }
    }
}

impl fmt::Display for Candidate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let flag = if self.kind == Kind::Backup { "--id" } else { "--timeline" };
        write!(f, "{flag} {} (cluster {}, as of {})", self.id, self.cluster_id, time_text(self.ts.ms()))
    }
}

/// The best candidate for the cluster `own`, with a warning for each other one that may have writes which it lacks.
/// None if there are no candidates.
///
/// # Errors
/// `WRONG_CLUSTER`.
pub(super) fn rank<'a>(
    all: &'a [Candidate],
    heads: &Heads,
    own: &str,
) -> Result<Option<(&'a Candidate, Vec<String>)>, ApiError> {
    let rejoined: Vec<_> = all.iter().filter(|it| it.kind == Kind::Rejoined).collect();
    let is_given_up = |it: &Candidate| {
        let began = |timeline: &Candidate| heads.get(&timeline.id).map_or(0, |head| head.began_ts);
        rejoined.iter().any(|of| of.cluster_id == it.cluster_id && began(of) < it.ts.0 && it.ts <= of.ts)
    };
    let order = |it: &&Candidate| (it.cluster_id == own, !is_given_up(it), it.ts, it.kind != Kind::Backup);
    let Some(best) = all.iter().max_by_key(order) else { return Ok(None) };
    // All timelines, and the newest backup of each other cluster.
    let mut backups: Vec<_> = all.iter().filter(|it| it.kind == Kind::Backup).collect();
    backups.sort_by_key(|it| it.ts);
    let backups: BTreeMap<_, _> = backups.into_iter().map(|it| (&it.cluster_id, it)).collect();
    let others = all.iter().filter(|it| it.kind != Kind::Backup).chain(backups.into_values());
    let others: Vec<_> = others.filter(|it| it.id != best.id).collect();
    let line = Line::of(best, heads);
    let rivals: Vec<_> = others.iter().filter(|it| line.has_rival(it)).map(ToString::to_string).collect();
    if best.cluster_id != own && !rivals.is_empty() {
        return Err(ambiguous(best, &rivals));
    }
    let warning =
        |it: &Candidate| format!("the restore takes {best}, and lacks any writes that only {it} has");
    Ok(Some((best, others.into_iter().filter(|it| line.may_lack(it, own)).map(warning).collect())))
}

/// The error that lets the user choose.
pub(super) fn ambiguous(best: &Candidate, rivals: &[String]) -> ApiError {
    let hint = format!("several clusters write to this target: choose {best}, or {}", rivals.join(", or "));
    ApiError::new(Reason::WrongCluster, hint)
}

/// The best candidate, with the history of its cluster.
struct Line<'a> {
    best: &'a Candidate,
    heads: &'a Heads,
    /// The timelines of its cluster up to it, newest first.
    timelines: Vec<&'a str>,
}

impl<'a> Line<'a> {
    fn of(best: &'a Candidate, heads: &'a Heads) -> Self {
        let own =
            heads.all().into_iter().filter(|it| it.cluster_id == best.cluster_id && it.began_ts <= best.ts.0);
        Self { best, heads, timelines: own.rev().map(|it| it.id.as_str()).collect() }
    }

    /// The last timestamp that it shares with a timeline; none if they are unrelated.
    fn shared_with(&self, timeline: &str) -> Option<Hlc> {
        self.timelines.iter().find_map(|own| self.heads.fork_of(own, timeline))
    }

    /// The same for any timeline of a cluster.
    fn shared_with_cluster(&self, cluster_id: &str) -> Option<Hlc> {
        let theirs = self.heads.all().into_iter().filter(|it| it.cluster_id == cluster_id);
        theirs.filter_map(|it| self.shared_with(&it.id)).max()
    }

    /// Whether the user may as well mean `other`.
    fn has_rival(&self, other: &Candidate) -> bool {
        if other.cluster_id == self.best.cluster_id {
            return false;
        }
        if other.kind != Kind::Open || self.shared_with(&other.id).is_none() {
            let is_related = self.shared_with_cluster(&other.cluster_id).is_some();
            return other.kind == Kind::Open || self.best.kind == Kind::Backup && !is_related;
        }
        // A standby that was promoted for a rehearsal, and has fallen silent, leaves its source in production.
        let is_silent = other.ts.ms() + SOURCE_SILENCE_MS < self.best.ts.ms();
        if is_silent && self.heads.ancestry(&other.id).any(|it| self.timelines.contains(&it.id.as_str())) {
            return false;
        }
        // A lost source has stored nothing since the promotion, which the id of the new timeline dates.
        self.timelines.first().is_none_or(|own| *names::second_at(other.ts) > *names::second_of(own))
    }

    /// Whether `other` may have writes that the best candidate lacks.
    fn may_lack(&self, other: &Candidate, own: &str) -> bool {
        let is_open_elsewhere = other.kind == Kind::Open && other.cluster_id != self.best.cluster_id;
        // A cluster keeps its rows when it begins a new timeline, or has none.
        let shared = self.shared_with(&other.id).or_else(|| self.shared_with_cluster(&other.cluster_id));
        // The timeline that has linked two clusters may be pruned.
        let is_foreign = ![own, &other.cluster_id].contains(&self.best.cluster_id.as_str());
        other.ts > self.best.ts || is_open_elsewhere || shared.map_or(is_foreign, |ts| ts < other.ts)
    }
}

#[cfg(test)]
mod tests {
    use super::Kind::{Backup, Ended, Open, Rejoined};
    use super::*;
    use crate::timeline::Head;

    /// Its cluster, its kind, the seconds at which it begins and ends, and the place of its parent.
    type Sketch = (&'static str, Kind, u64, u64, Option<usize>);

    /// The place of the candidate that the cluster "own" takes, and the places of those that it warns of.
    fn taken(sketches: &[Sketch]) -> Option<(usize, Vec<usize>)> {
        let ts = |second: u64| Hlc::new(1_800_000_000_000 + second * 1_000, 0);
        let id = |place: usize| format!("{}-{place}", names::second_at(ts(sketches[place].2)));
        let (mut all, mut heads) = (Vec::new(), Heads::default());
        for (place, &(cluster, kind, began, until, parent)) in sketches.iter().enumerate() {
            all.push(Candidate { id: id(place), cluster_id: cluster.to_owned(), ts: ts(until), kind });
            if kind != Backup {
                let mut head = Head::bare(id(place), cluster.to_owned(), ts(began));
                head.parent = parent.map(id);
                heads.insert(head);
            }
        }
        let (best, warnings) = rank(&all, &heads, "own").ok()??;
        let is_named = |place: &usize| all[*place] != *best && warnings.concat().contains(&id(*place));
        Some((all.iter().position(|it| it == best)?, (0..all.len()).filter(is_named).collect()))
    }

    #[test]
    fn the_latest_timestamp_of_a_cluster_wins() {
        assert_eq!(taken(&[("a", Open, 0, 9, None), ("a", Backup, 5, 5, None)]), Some((0, vec![])));
        assert_eq!(taken(&[("a", Open, 0, 9, None), ("a", Backup, 10, 10, None)]), Some((1, vec![])));
        assert_eq!(taken(&[("a", Open, 0, 9, None), ("a", Ended, 20, 30, None)]), Some((1, vec![])));
    }

    #[test]
    fn a_lost_source_yields_to_its_successor() {
        for kind in [Open, Ended] {
            assert_eq!(taken(&[("a", Open, 0, 9, None), ("b", kind, 9, 12, Some(0))]), Some((1, vec![0])));
        }
        let later = [("a", Open, 0, 9, None), ("b", Ended, 9, 12, Some(0)), ("b", Backup, 20, 20, None)];
        assert_eq!(taken(&later), Some((2, vec![0])));
        assert_eq!(taken(&[("a", Ended, 0, 9, None), ("b", Open, 9, 12, Some(0))]), Some((1, vec![])));
    }

    #[test]
    fn a_rehearsal_yields_to_production() {
        assert_eq!(taken(&[("a", Open, 0, 900, None), ("b", Open, 9, 20, Some(0))]), Some((0, vec![1])));
        let rejoined =
            [("a", Open, 0, 9, None), ("b", Rejoined, 9, 15, Some(0)), ("b", Backup, 12, 12, None)];
        assert_eq!(taken(&rejoined), Some((0, vec![1, 2])));
    }

    #[test]
    fn it_names_all_that_a_source_has_stored_since_a_fork() {
        let (source, promoted) = (("a", Ended, 0, 12, None), ("b", Open, 9, 60, Some(0)));
        assert_eq!(taken(&[source, promoted, ("a", Ended, 20, 30, None)]), Some((1, vec![0, 2])));
        assert_eq!(taken(&[source, promoted, ("a", Backup, 20, 20, None)]), Some((1, vec![0, 2])));
        assert_eq!(taken(&[source, promoted, ("a", Backup, 5, 5, None)]), Some((1, vec![0])));
    }

    #[test]
    fn only_its_own_data_lets_a_cluster_pass_over_an_unrelated_one_in_silence() {
        assert_eq!(taken(&[("a", Open, 0, 60, None), ("b", Ended, 20, 30, None)]), Some((0, vec![1])));
        assert_eq!(taken(&[("own", Open, 0, 60, None), ("b", Ended, 20, 30, None)]), Some((0, vec![])));
    }

    #[test]
    fn it_asks_if_another_cluster_may_be_meant() {
        assert_eq!(taken(&[("a", Open, 0, 21, None), ("b", Open, 9, 20, Some(0))]), None);
        assert_eq!(taken(&[("a", Open, 0, 20, None), ("b", Open, 9, 900, Some(0))]), None);
        assert_eq!(taken(&[("a", Open, 0, 9, None), ("b", Ended, 20, 30, None)]), None);
        assert_eq!(taken(&[("a", Backup, 5, 5, None), ("b", Backup, 9, 9, None)]), None);
        assert_eq!(taken(&[("own", Backup, 5, 5, None), ("b", Open, 0, 9, None)]), Some((0, vec![1])));
    }
}
