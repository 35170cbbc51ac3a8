//! Checks rounds, and lists the objects of a timeline.

use super::file::{self, RoundReader, since_of};
use super::round::missing;
use super::{DATA, Head, ROUNDS, between, directory, head};
use crate::error::BackupError;
use crate::inventory::Inventory;
use crate::pace::Pace;
use crate::repository::{Repository, blocking};
use crate::scratch::Scratch;
use crate::target::{Listed, TargetError, Unfinished};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::meta::RoundFile;
use futures::StreamExt as _;
use std::collections::BTreeSet;
use std::path::Path;

/// The result of a check of rounds.
#[derive(Default, Debug)]
pub struct Checked {
    /// The manifests that were read.
    pub rounds: u64,
    /// Their files.
    pub files: u64,
    /// Everything that is damaged, missing or unreadable.
    pub damages: Vec<BackupError>,
}

/// The first round that a restore from one of these backups reads.
fn first_needed(inventory: &Inventory, timeline: &str) -> Option<Hlc> {
    inventory.bases(timeline).iter().filter_map(|base| Some(Hlc(base.timeline.as_ref()?.since_ts))).min()
}

impl Repository {
    /// Checks that the rounds of a timeline follow each other, and reads every file. `scratch` is an empty directory.
    ///
    /// # Errors
    /// When the target or the local disk do not allow to continue.
    pub async fn check_rounds(
        &self,
        (head, inventory): (&Head, &Inventory),
        scratch: &Path,
        pace: &dyn Pace,
    ) -> Result<Checked, BackupError> {
        let (id, mut checked) = (&head.id, Checked::default());
        let starts = self.round_starts(id, None, None).await?;
        // None after a manifest that cannot be read.
        let mut next = starts.first().copied().into_iter().chain(first_needed(inventory, id)).min();
        let mut rounds = self.rounds_at(id, starts);
        while let Some((since, round)) = rounds.next().await {
            checked.damages.extend(next.take().filter(|next| *next != since).map(|next| missing(id, next)));
            let Some(round) = checked.note(round)? else { continue };
            (checked.rounds, next) = (checked.rounds + 1, Some(round.ts));
            for file in round.files {
                checked.files += 1;
                let read = self.read_whole(id, file, scratch, pace).await;
                // Retention may have deleted the round meanwhile.
                if read.is_err() && !self.round_starts(id, Some(since), Some(since.next())).await?.is_empty()
                {
                    checked.note(read)?;
                }
            }
        }
        checked.damages.extend(next.filter(|next| next.0 < head.checkpoint_ts).map(|next| missing(id, next)));
        Ok(checked)
    }

    pub(crate) async fn read_whole(
        &self,
        id: &str,
        file: RoundFile,
        scratch: &Path,
        pace: &dyn Pace,
    ) -> Result<(), BackupError> {
        let scratch = Scratch::make(scratch.join("round"));
        let scratch =
            scratch.map_err(|error| BackupError::local("create space for a file to check", error))?;
        let path = scratch.0.join("checked");
        self.get_round_file(id, &file, &path, pace).await?;
        blocking(move || {
            let mut reader = RoundReader::open(&path, &file)?;
            while reader.next_block()?.is_some() {}
            Ok(())
        })
        .await
    }

    /// The names of the rounds `before` one, or else of all the timeline. Each group must go before the next, so that
    /// no manifest outlives its files.
    pub(crate) async fn objects_before(
        &self,
        id: &str,
        before: Option<Hlc>,
    ) -> Result<Vec<Vec<String>>, BackupError> {
        let mut groups = Vec::new();
        for folder in [ROUNDS, DATA] {
            let folder = directory(id)? + folder;
            let listed = self.target().list_between(&folder, &between(&folder, None, before)).await?;
            groups.push(listed.into_iter().map(|listed| listed.name).collect());
        }
        if before.is_none() {
            groups.push(self.revisions(&head::place(id)?).await?);
        }
        Ok(groups)
    }

    /// What failed attempts at rounds have left. Only a stored manifest proves that no round needs a file.
    pub(crate) async fn round_leftovers(
        &self,
        id: &str,
    ) -> Result<(Vec<Listed>, Vec<Unfinished>), BackupError> {
        let folder = directory(id)? + DATA;
        let (mut files, mut uploads) =
            (self.target().list(&folder).await?, self.target().list_unfinished(&folder).await?);
        let start = |name: &str| since_of(name.strip_prefix(&folder)?);
        let names = files.iter().map(|file| &file.name).chain(uploads.iter().map(|upload| &upload.name));
        let starts: BTreeSet<_> = names.filter_map(|name| start(name)).collect();
        let (mut stored, mut named) = (BTreeSet::new(), BTreeSet::new());
        let mut rounds = self.rounds_at(id, starts.into_iter().collect());
        while let Some((since, round)) = rounds.next().await {
            let Some(round) = Checked::default().note(round)? else { continue };
            stored.insert(since);
            for it in &round.files {
                named.insert(file::place(id, &it.name)?);
            }
        }
        let is_stored = |name: &str| start(name).is_some_and(|since| stored.contains(&since));
        files.retain(|it| is_stored(&it.name) && !named.contains(&it.name));
        uploads.retain(|upload| is_stored(&upload.name));
        Ok((files, uploads))
    }
}

impl Checked {
    /// Records what is wrong with one object. Other errors end the check.
    fn note<T>(&mut self, result: Result<T, BackupError>) -> Result<Option<T>, BackupError> {
        match result {
            Ok(value) => Ok(Some(value)),
            Err(error @ (BackupError::Local(_) | BackupError::Target(TargetError::Unavailable(_)))) => {
                Err(error)
            }
            Err(damage) => {
                self.damages.push(damage);
                Ok(None)
            }
        }
    }
}
