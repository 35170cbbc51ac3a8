//! The family of timelines at a target, and which of them a command takes when its user names none.

use super::{Head, no_timeline};
use crate::error::BackupError;
use crate::repository::Repository;
use ebla_kernel::hlc::Hlc;
use ebla_proto::error::{ApiError, Reason};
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
                head => heads.readable.extend(head?.map(|head| (id, head))),
            }
        }
        Ok(heads)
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

    /// A timeline and its ancestors, as far as they are here.
    pub fn ancestry(&self, id: &str) -> impl Iterator<Item = &Head> {
        // What is read from files may be a circle.
        std::iter::successors(self.readable.get(id), |head| self.readable.get(head.parent.as_ref()?))
            .take(self.readable.len())
    }

    /// The last timestamp that two timelines share; none if they are unrelated.
    #[must_use]
    pub fn fork_of(&self, one: &str, other: &str) -> Option<Hlc> {
        // Each ancestor, and where the way to `id` has left it. The head of a parent may be pruned.
        let way = |id: &str| -> BTreeMap<String, u64> {
            let left = self.ancestry(id).filter_map(|head| Some((head.parent.clone()?, head.began_ts)));
            left.chain([(id.to_owned(), u64::MAX)]).collect()
        };
        let (one, other) = (way(one), way(other));
        one.iter().filter_map(|(id, left)| Some(Hlc(*left.min(other.get(id)?)))).max()
    }

    /// The only open timeline among those that are `wanted`, or the newest if all have ended.
    ///
    /// # Errors
    /// `BACKUP_NOT_FOUND`; `WRONG_CLUSTER` if several are open; `CORRUPT` if an unreadable one may be the right one.
    pub fn choose(&self, wanted: impl Fn(&Head) -> bool) -> Result<&Head, ApiError> {
        if let Some((id, why)) = self.unreadable.first_key_value() {
            let hint =
                format!("{why}; name a timeline with --timeline, or see `ebla backup prune --timeline {id}`");
            return Err(ApiError::new(Reason::Corrupt, hint));
        }
        let all: Vec<&Head> = self.all().into_iter().filter(|head| wanted(head)).collect();
        match (&all.iter().copied().filter(|head| !head.ended).collect::<Vec<_>>()[..], all.last()) {
            ([only], _) | ([], Some(only)) => Ok(only),
            ([], None) => {
                let hint = "the target has no timeline for this command: run `ebla backup schedule set --continuous` \
                            in the source cluster";
                Err(ApiError::new(Reason::BackupNotFound, hint))
            }
            (several, _) => {
                let listed: Vec<_> = several
                    .iter()
                    .map(|head| format!("{} of cluster {}", head.id, head.cluster_id))
                    .collect();
                let hint = format!(
                    "several timelines are open: choose one with --timeline; they are {}",
                    listed.join(", ")
                );
                Err(ApiError::new(Reason::WrongCluster, hint))
            }
        }
    }
}
