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
        let is_successor = move |head: &Head| self.successors(id).any(|it| it.id == head.id);
        self.readable.values().filter(move |head| !head.ended && self.ancestry(&head.id).any(is_successor))
    }

    /// A timeline and its ancestors, as far as they are here.
    pub fn ancestry(&self, id: &str) -> impl Iterator<Item = &Head> {
        // What is read from files may be a circle.
        std::iter::successors(self.readable.get(id), |head| self.readable.get(head.parent.as_ref()?))
            .take(self.readable.len())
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
