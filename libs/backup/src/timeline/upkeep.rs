//! Checks rounds, and finds what of a timeline can be deleted.

use super::file::{self, RoundReader, since_of};
use super::round::missing;
use super::{DATA, Head, Heads, ROUNDS, between, directory, head};
use crate::error::BackupError;
use crate::inventory::Inventory;
use crate::pace::Pace;
use crate::prune::Garbage;
use crate::repository::{Repository, blocking};
use crate::scratch::Scratch;
use crate::target::TargetError;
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
                if read.is_err() && !matches!(self.round(id, since).await, Ok(None)) {
                    checked.note(read)?;
                }
            }
        }
        checked.damages.extend(next.filter(|next| next.0 < head.checkpoint_ts).map(|next| missing(id, next)));
        Ok(checked)
    }

    async fn read_whole(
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

    /// Deletes the rounds of a timeline that precede all its backups. An ended one without backups goes as a whole.
    ///
    /// # Errors
    /// As the target says.
    pub async fn trim_timeline(&self, id: &str, inventory: &Inventory) -> Result<(), BackupError> {
        match first_needed(inventory, id) {
            Some(first) => self.remove_rounds(id, Some(first)).await,
            None if self.head(id).await?.is_some_and(|head| head.ended) => self.remove_timeline(id).await,
            None => Ok(()),
        }
    }

    /// Manifests go first, so that none outlives its files.
    async fn remove_rounds(&self, id: &str, before: Option<Hlc>) -> Result<(), BackupError> {
        for folder in [ROUNDS, DATA] {
            let folder = directory(id)? + folder;
            let listed = self.target().list_between(&folder, &between(&folder, None, before)).await?;
            self.target().delete(&listed.into_iter().map(|listed| listed.name).collect::<Vec<_>>()).await?;
        }
        Ok(())
    }

    /// Deletes all rounds of a timeline, and then its head.
    ///
    /// # Errors
    /// As the target says.
    pub async fn remove_timeline(&self, id: &str) -> Result<(), BackupError> {
        self.remove_rounds(id, None).await?;
        self.target().remove_unfinished(&self.target().list_unfinished(&directory(id)?).await?).await?;
        Ok(self.target().delete(&[head::place(id)?]).await?)
    }

    /// What the removal of a timeline deletes: its files, and its scheduled backups on which no other backup depends.
    /// Children come before their parents.
    ///
    /// # Errors
    /// As the target says.
    pub async fn timeline_garbage(&self, id: &str, inventory: &Inventory) -> Result<Garbage, BackupError> {
        let own: Vec<_> = inventory
            .bases(id)
            .iter()
            .rev()
            .filter(|it| it.created.scheduled)
            .map(|it| it.id.clone())
            .collect();
        let others = inventory.ids().into_iter().filter(|other| !own.contains(other));
        let needed: BTreeSet<_> =
            others.flat_map(|other| inventory.chain(&other).unwrap_or_default()).collect();
        let backups: Vec<_> = own.into_iter().filter(|backup| !needed.contains(backup)).collect();
        let mut files = self.target().list(&directory(id)?).await?;
        for backup in &backups {
            files.extend(self.target().list(&crate::names::directory(backup)?).await?);
        }
        Ok(Garbage { backups, files, ..Garbage::default() })
    }

    /// Adds the files of failed attempts at rounds. Only a stored manifest proves that no round needs a file.
    ///
    /// # Errors
    /// As the target says.
    pub async fn add_round_garbage(&self, heads: &Heads, garbage: &mut Garbage) -> Result<(), BackupError> {
        for head in heads.all() {
            let folder = directory(&head.id)? + DATA;
            let (files, uploads) =
                (self.target().list(&folder).await?, self.target().list_unfinished(&folder).await?);
            let start = |name: &str| since_of(name.strip_prefix(&folder)?);
            let names = files.iter().map(|file| &file.name).chain(uploads.iter().map(|upload| &upload.name));
            let starts: BTreeSet<_> = names.filter_map(|name| start(name)).collect();
            let (mut stored, mut named) = (BTreeSet::new(), BTreeSet::new());
            let mut rounds = self.rounds_at(&head.id, starts.into_iter().collect());
            while let Some((since, round)) = rounds.next().await {
                let Some(round) = Checked::default().note(round)? else { continue };
                stored.insert(since);
                named.extend(round.files.iter().filter_map(|it| file::place(&head.id, &it.name).ok()));
            }
            let is_stored = |name: &str| start(name).is_some_and(|since| stored.contains(&since));
            garbage
                .files
                .extend(files.into_iter().filter(|it| is_stored(&it.name) && !named.contains(&it.name)));
            garbage.uploads.extend(uploads.into_iter().filter(|upload| is_stored(&upload.name)));
        }
        Ok(())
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
