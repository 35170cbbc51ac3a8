//! The family of timelines at a target.

use super::{GapEntry, Head, no_timeline};
use crate::error::BackupError;
use crate::inventory::Inventory;
use crate::manifest::Manifest;
use crate::repository::Repository;
use ebla_kernel::hlc::Hlc;
use std::collections::BTreeMap;

/// The heads of all timelines at a target.
#[derive(Debug, Default)]
pub struct Heads {
    readable: BTreeMap<String, Head>,
    /// What is wrong with each of the others.
    unreadable: BTreeMap<String, String>,
}

impl Repository {
    /// All heads. One that is unreadable fails only the calls that need it.
    ///
    /// # Errors
    /// As the target says.
    pub async fn heads(&self) -> Result<Heads, BackupError> {
        let mut heads = Heads::default();
        for id in self.timeline_ids().await? {
            match self.head(&id).await {
                Err(BackupError::Damaged(why) | BackupError::NewerFormat(why)) => {
                    heads.unreadable.insert(id, why);
                }
                Ok(None) if !self.round_starts(&id, None, None).await?.is_empty() => {
                    let why = format!("{} is missing: bring it back", super::head::place(&id)?);
                    heads.unreadable.insert(id, why);
                }
                head => heads.readable.extend(head?.map(|head| (id, head))),
            }
        }
        Ok(heads)
    }

    /// The heads and backups, with a warning for each unreadable head that was rebuilt from the timeline's backups.
    /// Such a head has no parent and no schedule, so it serves only to read rounds.
    ///
    /// # Errors
    /// As the target says.
    pub async fn for_restore(&self) -> Result<(Heads, Inventory, Vec<String>), BackupError> {
        let (mut heads, inventory) = (self.heads().await?, self.inventory().await?);
        let warnings = heads.recover(&inventory);
        Ok((heads, inventory, warnings))
    }
}

impl Heads {
    /// Oldest first.
    #[must_use]
    pub fn all(&self) -> Vec<&Head> {
        let mut all: Vec<_> = self.readable.values().collect();
        all.sort_by_key(|head| head.began_ts);
        all
    }

    /// That of a timeline.
    ///
    /// # Errors
    /// `NoBackup`, `Damaged`.
    pub fn get(&self, id: &str) -> Result<&Head, BackupError> {
        let error = || self.unreadable.get(id).cloned().map_or_else(|| no_timeline(id), BackupError::Damaged);
        self.readable.get(id).ok_or_else(error)
    }

    /// Adds a head that this target lacks, so that its relatives are known.
    pub fn remember(&mut self, head: Option<Head>) {
        if let Some(head) = head {
            self.readable.entry(head.id.clone()).or_insert(head);
        }
    }

    /// The timelines whose heads cannot be read, each with the cause.
    #[must_use]
    pub fn unreadable(&self) -> &BTreeMap<String, String> {
        &self.unreadable
    }

    /// The timelines that have left this one.
    pub fn children<'a>(&'a self, id: &'a str) -> impl Iterator<Item = &'a Head> {
        self.readable.values().filter(move |head| head.parent.as_deref() == Some(id))
    }

    /// The later timelines that took its place: its children, and those that its cluster has begun anew.
    pub fn successors<'a>(&'a self, id: &'a str) -> impl Iterator<Item = &'a Head> {
        let is_later = move |head: &Head| {
            self.readable
                .get(id)
                .is_some_and(|it| it.cluster_id == head.cluster_id && it.began_ts < head.began_ts)
        };
        self.readable.values().filter(move |head| head.parent.as_deref() == Some(id) || is_later(head))
    }

    /// The open timelines that descend from its successors. A rehearsal that has ended leaves none.
    pub fn heirs<'a>(&'a self, id: &'a str) -> impl Iterator<Item = &'a Head> {
        let is_successor = move |earlier: &str| self.successors(id).any(|it| it.id == earlier);
        self.readable.values().filter(move |head| !head.ended && self.lineage(&head.id).any(is_successor))
    }

    /// A timeline and its ancestors, as far as they are here.
    pub fn ancestry(&self, id: &str) -> impl Iterator<Item = &Head> {
        // What is read from files may be a circle.
        std::iter::successors(self.readable.get(id), |head| self.readable.get(head.parent.as_ref()?))
            .take(self.readable.len())
    }

    /// The ids of a timeline and of all that led to it. Unlike [`Self::ancestry`], this continues where a cluster has
    /// removed its schedule and set it again. The head of the last one may be pruned.
    pub fn lineage<'a>(&'a self, id: &'a str) -> impl Iterator<Item = &'a str> {
        let before = move |id: &&'a str| {
            let head = self.readable.get(*id)?;
            head.parent.as_deref().or_else(|| self.renewed_by(head))
        };
        std::iter::successors(Some(id), before).take(self.readable.len() + 1)
    }

    /// The previous timeline of the cluster, if `head` has no parent: the schedule was removed and set again.
    fn renewed_by(&self, head: &Head) -> Option<&str> {
        let is_earlier = |it: &&Head| it.cluster_id == head.cluster_id && it.began_ts < head.began_ts;
        let previous = self.readable.values().filter(is_earlier).max_by_key(|it| it.began_ts);
        previous.filter(|_| head.parent.is_none()).map(|it| it.id.as_str())
    }

    /// Whether a cluster may leave `present` for `next`.
    #[must_use]
    pub fn are_related(&self, present: &str, next: &str) -> bool {
        self.lineage(next).any(|id| {
            self.lineage(present).any(|it| it == id) || self.successors(present).any(|it| it.id == id)
        })
    }

    /// The last timestamp up to which `next` has the rows of `present`; none if that is unknown.
    /// A cluster keeps its rows when it removes its schedule and sets it again.
    pub(crate) fn kept_until(&self, present: &str, next: &str) -> Option<Hlc> {
        let heads = self.lineage(next).map_while(|id| self.readable.get(id));
        let continuing = heads.take_while(|head| head.parent.is_none() || head.inherited.is_some());
        let renewed = continuing.filter_map(|head| self.renewed_by(head));
        renewed.chain([next]).filter_map(|id| self.shared_until(present, id)).max()
    }

    /// The last timestamp that two timelines share; none if they are unrelated.
    #[must_use]
    pub fn fork_of(&self, one: &str, other: &str) -> Option<Hlc> {
        self.fork_along(one, other, |_| true)
    }

    /// The last timestamp up to which two timelines have the same rows; none if that is unknown.
    pub(crate) fn shared_until(&self, one: &str, other: &str) -> Option<Hlc> {
        self.fork_along(one, other, |head| head.inherited.is_some())
    }

    /// Where the ways to two timelines part. A way leads to the parent of each head that is `linked`.
    fn fork_along(&self, one: &str, other: &str, linked: fn(&Head) -> bool) -> Option<Hlc> {
        // Each ancestor, and where the way to `id` has left it. The head of a parent may be pruned.
        let way = |id: &str| -> BTreeMap<String, u64> {
            let heads = self.ancestry(id).take_while(|head| linked(head));
            let left = heads.filter_map(|head| Some((head.parent.clone()?, head.began_ts)));
            left.chain([(id.to_owned(), u64::MAX)]).collect()
        };
        let (one, other) = (way(one), way(other));
        one.iter().filter_map(|(id, left)| Some(Hlc(*left.min(other.get(id)?)))).max()
    }

    fn recover(&mut self, inventory: &Inventory) -> Vec<String> {
        let mut warnings = Vec::new();
        for (id, why) in self.unreadable.clone() {
            let bases = inventory.bases(&id);
            let since = |base: &Manifest| base.timeline.as_ref().map_or(base.ts, |of| of.since_ts);
            let Some((oldest, newest)) = bases.first().zip(bases.last()) else { continue };
            let mut head = Head::bare(id.clone(), newest.cluster_id.clone(), Hlc(since(oldest)));
            head.checkpoint_ts = since(newest);
            // Only the head knew the gaps of the earlier rounds.
            let reason = "its head is lost".to_owned();
            head.gaps.push(GapEntry {
                from_ts: head.began_ts,
                until_ts: newest.ts.saturating_sub(1),
                reason,
            });
            warnings.push(format!("timeline {id} is read without its head: {why}"));
            self.insert(head);
        }
        warnings
    }

    pub(super) fn insert(&mut self, head: Head) {
        self.unreadable.remove(&head.id);
        self.readable.insert(head.id.clone(), head);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each timeline has its id, whose first letter is its cluster, its first timestamp, and its parent.
    fn heads(timelines: &[(&str, u64, Option<&str>)]) -> Heads {
        let mut heads = Heads::default();
        for &(id, began, parent) in timelines {
            let mut head = Head::bare(id.to_owned(), id[..1].to_owned(), Hlc(began));
            (head.parent, head.inherited) = (parent.map(str::to_owned), parent.map(|_| Vec::new()));
            heads.insert(head);
        }
        heads
    }

    #[test]
    fn a_schedule_that_is_set_again_keeps_the_relatives_and_rows_of_its_cluster() {
        let heads = heads(&[
            ("a1", 10, None),
            ("b1", 20, Some("a1")),
            ("b2", 30, None),
            ("c1", 40, Some("b2")),
            ("a2", 50, None),
            ("x1", 60, None),
        ]);
        assert_eq!(Vec::from_iter(heads.lineage("c1")), ["c1", "b2", "b1", "a1"]);
        assert!(heads.heirs("a1").any(|head| head.id == "b2"));
        for (present, next, is_related, kept) in [
            ("a1", "b2", true, Some(20)),
            ("a1", "c1", true, Some(20)),
            ("b1", "c1", true, Some(u64::MAX)),
            ("b1", "a2", true, Some(20)),
            // No round has the writes between `a1` and `a2`.
            ("a2", "b2", true, None),
            ("a1", "x1", false, None),
        ] {
            let found = (heads.are_related(present, next), heads.kept_until(present, next));
            assert_eq!(found, (is_related, kept.map(Hlc)), "from {present} to {next}");
        }
    }

    #[test]
    fn a_former_source_does_not_bring_back_the_writes_that_it_has_given_up() {
        let heads =
            heads(&[("a1", 10, None), ("b1", 20, Some("a1")), ("a2", 30, Some("b1")), ("a3", 40, None)]);
        assert_eq!(heads.kept_until("a1", "a3"), Some(Hlc(20)));
    }
}
