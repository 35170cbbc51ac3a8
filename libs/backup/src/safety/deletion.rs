//! What was proven unneeded, and the order of its removal.
//!
//! ```text
//!   for each complete backup: a sign, then its manifest ──▶ files ──▶ rounds ──▶ uploads ──▶ the signs
//! ```
//!
//! So no manifest outlives its files, and a later deletion can tell from a sign that it must finish this one.

use crate::error::BackupError;
use crate::names;
use crate::repository::Repository;
use crate::sign::Sign;
use crate::target::{Listed, TargetError, Unfinished};
use crate::timeline;
use ebla_kernel::hlc::Hlc;
use tracing::info;

/// The proof that some objects at a target are not needed. [`Repository::delete`] removes them.
#[derive(Debug)]
pub struct Deletion {
    pub(super) garbage: Garbage,
    /// Complete backups with the signs of their deletion. A child precedes its parent.
    pub(super) complete: Vec<(String, Sign)>,
    /// Backups without a manifest.
    pub(super) unfinished: Vec<String>,
    /// Timelines, each with its first round that stays; none if it goes as a whole.
    pub(super) rounds: Vec<(String, Option<Hlc>)>,
    /// Single objects, which may go in any order.
    pub(super) strays: Vec<String>,
}

/// Files that no backup needs.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Garbage {
    /// The backups that go as a whole.
    pub backups: Vec<String>,
    /// Files of these, files that no manifest names, and what was left of probes.
    pub files: Vec<Listed>,
    /// What uploads that broke off have left.
    pub uploads: Vec<Unfinished>,
    /// What is no whole backup and was spared.
    pub kept: Vec<Kept>,
    /// What else was spared and why, for people.
    pub notes: Vec<String>,
}

/// A backup without a manifest that can be read, which was spared.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Kept {
    /// Its id.
    pub id: String,
    /// When anything of it was written last, milliseconds since 1970.
    pub written_ms: u64,
    /// Why.
    pub why: KeptWhy,
}

/// Why a backup was spared.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum KeptWhy {
    /// A cluster says that it makes it.
    Running,
    /// A cluster may still be making it: its sign, if that can be read.
    Alive(Option<Sign>),
    /// Its manifest cannot be read or was lost, so it is unknown which files it needs.
    Damaged(String),
}

impl Garbage {
    /// Whether there is none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.files.is_empty() && self.uploads.is_empty()
    }

    /// How many bytes it takes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        let files = self.files.iter().map(|file| file.bytes);
        files.chain(self.uploads.iter().map(|upload| upload.bytes)).sum()
    }
}

impl Deletion {
    /// That of single objects.
    pub(super) fn of(garbage: Garbage) -> Self {
        let strays = garbage.files.iter().map(|file| file.name.clone()).collect();
        Self { garbage, complete: Vec::new(), unfinished: Vec::new(), rounds: Vec::new(), strays }
    }

    /// What it removes and spares.
    #[must_use]
    pub fn garbage(&self) -> &Garbage {
        &self.garbage
    }
}

impl Repository {
    /// Carries a deletion out.
    ///
    /// # Errors
    /// As the target says. Whatever can be removed safely in spite of the error is removed.
    pub async fn delete(&self, deletion: &Deletion) -> Result<(), BackupError> {
        let (mut backups, mut outcome) = (deletion.unfinished.clone(), Ok(()));
        for (id, sign) in &deletion.complete {
            // A full target takes no sign, and needs the deletion most.
            if let Err(error) = self.put_sign(id, sign).await {
                info!(backup = id, %error, "cannot record a deletion: only `ebla backup prune` could finish it");
            }
            outcome = self.delete_manifest(id).await;
            if outcome.is_err() {
                break;
            }
            backups.push(id.clone());
        }
        for id in &backups {
            outcome = outcome.and(self.delete_files(id).await);
        }
        outcome?;
        for (timeline, first_kept) in &deletion.rounds {
            for names in self.objects_before(timeline, *first_kept).await? {
                self.target().delete(&names).await?;
            }
        }
        let uploads = self.delete_uploads(deletion, &backups).await;
        let mut last: Vec<_> = backups.iter().map(|id| names::sign(id)).collect::<Result<_, _>>()?;
        last.extend(deletion.strays.iter().cloned());
        self.target().delete(&last).await?;
        uploads
    }

    /// Does not take the target's word for it, because the files go next.
    async fn delete_manifest(&self, backup: &str) -> Result<(), BackupError> {
        let place = names::manifest(backup)?;
        self.target().delete(std::slice::from_ref(&place)).await?;
        if self.is_listed(&place).await? {
            let hint = format!("the target still lists {place} after its deletion: check it and its proxies");
            return Err(TargetError::Refused(hint).into());
        }
        Ok(())
    }

    /// Deletes all of a backup but its sign.
    async fn delete_files(&self, backup: &str) -> Result<(), BackupError> {
        let listed =
            self.target().list(&names::directory(backup)?).await?.into_iter().map(|listed| listed.name);
        let own: Vec<_> = listed.filter(|name| names::is_own(name) && !names::is_sign(name)).collect();
        Ok(self.target().delete(&own).await?)
    }

    async fn delete_uploads(&self, deletion: &Deletion, backups: &[String]) -> Result<(), BackupError> {
        let mut uploads = deletion.garbage.uploads.clone();
        for id in backups {
            uploads.extend(self.target().list_unfinished(&names::directory(id)?).await?);
        }
        for (timeline, _) in deletion.rounds.iter().filter(|(_, first_kept)| first_kept.is_none()) {
            uploads.extend(self.target().list_unfinished(&timeline::directory(timeline)?).await?);
        }
        Ok(self.target().remove_unfinished(&uploads).await?)
    }
}
