//! What a restore reads: a chain of backups, and for a moment of a timeline also its rounds.

use super::Stop;
use crate::service::Shared;
use ebla_backup::timeline::Moment;
use ebla_backup::{BackupError, KeyPlaces, Manifest, Repository, TableEntry, retain_tables};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{JobId, TableId};
use ebla_kernel::meta::{ClusterVersion, RestoreWish};

pub(super) struct Contents {
    /// Only the backups and tables that the restore needs.
    pub chain: Vec<Manifest>,
    /// The tables at the timestamp of the restore.
    pub newest: Manifest,
    pub keys: KeyPlaces,
    pub moment: Option<Moment>,
}

/// Plans a moment again that was chosen before. It begins with the same backup.
pub(super) async fn moment_of(
    repository: &Repository,
    timeline: &str,
    wish: &RestoreWish,
) -> Result<Moment, BackupError> {
    plan(repository, (timeline, wish.ts), |base| base.id == wish.backup).await
}

async fn plan(
    repository: &Repository,
    moment: (&str, Hlc),
    is_base: impl Fn(&Manifest) -> bool + Send,
) -> Result<Moment, BackupError> {
    let (heads, inventory, _) = repository.for_restore().await?;
    repository.moment(moment, (&heads, &inventory), is_base).await
}

/// The backup before a `damaged` one, if a restore to a moment can begin there instead.
pub(super) async fn older_base(
    shared: &Shared,
    repository: &Repository,
    (job, wish): (JobId, &RestoreWish),
    damaged: Hlc,
) -> Result<Option<String>, BackupError> {
    let timeline = {
        let state = shared.raft.view().state();
        state
            .archive()
            .restores
            .get(&job)
            .cloned()
            .filter(|_| state.cluster_version() >= ClusterVersion::SIXTH)
    };
    let Some(timeline) = timeline else { return Ok(None) };
    match plan(repository, (&timeline, wish.ts), |base| base.ts < damaged.0).await {
        Ok(moment) => Ok(Some(moment.base.id)),
        Err(BackupError::NoBackup(_) | BackupError::Damaged(_)) => Ok(None),
        Err(error) => Err(error),
    }
}

impl Contents {
    pub(super) async fn read(
        shared: &Shared,
        repository: &Repository,
        job: JobId,
        wish: &RestoreWish,
    ) -> Result<Self, Stop> {
        let timeline = shared.raft.view().state().archive().restores.get(&job).cloned();
        let mut moment = match timeline {
            Some(timeline) => Some(moment_of(repository, &timeline, wish).await?),
            None => None,
        };
        if shared.raft.view().state().archive().standby.is_some() {
            // The publication brings the other definitions. Until then their names belong to the present tables.
            for table in moment.iter_mut().flat_map(|moment| moment.tables.values_mut()) {
                table.image = super::timeline::to_restore(shared, &table.image);
                table.image.definitions = table.image.fixed_definitions().cloned().collect();
            }
        }
        let mut chain = repository.chain(&wish.backup).await?;
        // Of the other tables nothing is read, whatever has become of them.
        let sources = wish.tables.iter().filter_map(|(source, _)| in_backup(moment.as_ref(), *source));
        retain_tables(&mut chain, &sources.map(|source| source.0).collect());
        let (newest, keys) = match (&moment, chain.last_mut()) {
            (Some(moment), _) => (moment.manifest(), moment.key_places()),
            (None, Some(newest)) => {
                repository.complete_settings(newest).await?;
                (newest.clone(), newest.key_places())
            }
            (None, None) => return Err(Stop::Failed("the backup has no manifest".to_owned())),
        };
        // Nor are the keys of backups needed that have none of the tables.
        chain.retain(|manifest| !manifest.tables.is_empty());
        Ok(Self { chain, newest, keys, moment })
    }

    pub(super) fn entry(&self, source: TableId) -> Option<&TableEntry> {
        self.newest.tables.iter().find(|entry| entry.id == source.0)
    }

    /// The id of a table in the chain; none if it has no rows there.
    pub(super) fn in_backup(&self, source: TableId) -> Option<TableId> {
        in_backup(self.moment.as_ref(), source)
    }
}

fn in_backup(moment: Option<&Moment>, source: TableId) -> Option<TableId> {
    moment.map_or(Some(source), |moment| moment.tables.get(&source)?.base)
}
