//! What a target has, and what of it the restore of a timeline needs.

use crate::check::check_listed;
use crate::error::BackupError;
use crate::inventory::Inventory;
use crate::names;
use crate::repository::Repository;
use crate::sign::Sign;
use crate::target::{Listed, TargetError};
use crate::timeline::Heads;
use std::collections::BTreeSet;

/// The backups and timelines of a target.
pub(super) struct Stock {
    pub inventory: Inventory,
    pub heads: Heads,
    /// Everything below `backups/`, by name.
    pub files: Vec<Listed>,
    /// The backups whose chains have all their files, with the right sizes.
    pub whole: BTreeSet<String>,
    /// The backups that have a sign and no manifest: running, failed or half deleted.
    pub signed: Vec<(String, Sign)>,
}

/// What a restore of the end of a timeline reads.
#[derive(Default)]
pub(super) struct Needs {
    /// The newest scheduled backup that is whole, and the newer ones.
    pub backups: Vec<String>,
    /// The timelines that it reads from their first round on.
    pub timelines: Vec<String>,
}

impl Repository {
    /// Fails if the listings and the reads disagree.
    pub(super) async fn stock(&self) -> Result<Stock, BackupError> {
        let files = self.target().list(names::BACKUPS).await?;
        let (inventory, heads) = (self.inventory().await?, self.heads().await?);
        let (found, mut signed) = (BTreeSet::from_iter(inventory.ids()), Vec::new());
        for file in files.iter().filter(|file| names::is_own(&file.name)) {
            let Some((id, _)) = names::split(&file.name).filter(|(id, _)| inventory.manifest(id).is_none())
            else {
                continue;
            };
            if file.name == names::manifest(id)? {
                self.confirm_unreadable(id).await?;
            } else if names::is_sign(&file.name) && !found.contains(id) {
                signed.extend(self.sign(id).await?.map(|sign| (id.to_owned(), sign)));
            }
        }
        let mut whole = BTreeSet::new();
        // A parent is older than its child.
        for manifest in inventory.ids().iter().filter_map(|id| inventory.manifest(id)) {
            let has_parent = manifest.parent.as_ref().is_none_or(|parent| whole.contains(&parent.id));
            if has_parent
                && inventory.check_parent(manifest).is_ok()
                && check_listed(manifest, &files).is_ok()
            {
                whole.insert(manifest.id.clone());
            }
        }
        Ok(Stock { inventory, heads, files, whole, signed })
    }

    /// Fails if a listed manifest was missed only by a passing fault.
    async fn confirm_unreadable(&self, id: &str) -> Result<(), BackupError> {
        match self.manifest_if_there(id).await {
            Ok(Some(_)) => {
                let hint = format!("the target has shown backup {id} only at times: try again");
                Err(TargetError::Unavailable(hint).into())
            }
            Err(error @ BackupError::Target(TargetError::Unavailable(_))) => Err(error),
            Ok(None) | Err(_) => Ok(()),
        }
    }
}

impl Stock {
    pub fn has_whole_base(&self, timeline: &str) -> bool {
        self.inventory.bases(timeline).iter().any(|base| self.whole.contains(&base.id))
    }

    /// Whether a cluster has a whole backup after `ts`.
    pub fn has_backup_after(&self, cluster_id: &str, ts: u64) -> bool {
        let mut whole = self.whole.iter().filter_map(|id| self.inventory.manifest(id));
        whole.any(|backup| backup.cluster_id == cluster_id && backup.ts > ts)
    }

    /// A timeline without a whole backup begins with one of its parent.
    pub fn needs(&self, timeline: &str) -> Needs {
        let (mut needs, mut next, mut upto) = (Needs::default(), Some(timeline), u64::MAX);
        // What is read from files may be a circle.
        while let Some(id) = next.filter(|id| needs.timelines.iter().all(|seen| seen != id)) {
            for base in self.inventory.bases(id).into_iter().rev().filter(|base| base.ts <= upto) {
                needs.backups.push(base.id.clone());
                if base.created.scheduled && self.whole.contains(&base.id) {
                    return needs;
                }
            }
            needs.timelines.push(id.to_owned());
            let Ok(head) = self.heads.get(id) else { break };
            (next, upto) = (head.inherited.as_ref().and(head.parent.as_deref()), head.began_ts.min(upto));
        }
        needs
    }

    /// The backups that these depend on, with themselves.
    pub fn chains<'a>(&self, ids: impl IntoIterator<Item = &'a String>) -> BTreeSet<String> {
        // One that is not there has no chain.
        ids.into_iter().flat_map(|id| self.inventory.chain(id).unwrap_or_default()).collect()
    }

    /// The sign that says that a backup is being deleted.
    pub fn deletion_sign(&self, id: &str) -> Option<(String, Sign)> {
        Some((id.to_owned(), Sign::of_deletion(self.inventory.manifest(id)?)))
    }
}
