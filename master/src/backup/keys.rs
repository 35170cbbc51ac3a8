//! Keys of encrypted tables at the targets of backups, by oid. Backups write them, restores read them, and `ebla
//! table destroy-key` removes them.

use super::contents::Contents;
use super::servers::cluster_id;
use super::{Stop, open};
use crate::limits::TABLE_KEYS_REMOVE_TIMEOUT;
use crate::service::Shared;
use crate::service::keys::{masters_of_all, wrap_all};
use ebla_backup::{BackupError, Manifest, Repository, TableEntry};
use ebla_kernel::ids::TableId;
use ebla_kernel::meta::{JobKind, RestoreJob, State, WrappedKey};
use std::collections::{BTreeMap, BTreeSet};
use tokio::sync::OnceCell;
use tokio::task::JoinSet;
use tracing::warn;

/// Puts the keys of all encrypted tables beside a backup: those of its own tables, and those that its
/// metadata lacks. Call it past the commit point: the target is then one of those from which keys are
/// removed.
pub(super) async fn put(shared: &Shared, repository: &Repository, manifest: &Manifest) -> Result<(), Stop> {
    let encrypted = manifest.tables.iter().filter(|entry| entry.encrypted);
    let own: BTreeSet<TableId> = encrypted.map(TableEntry::oid).collect();
    let storage = shared.raft.view().state().keyed_storage_by_oid();
    if let Some(oid) = own.iter().find(|oid| !storage.contains_key(oid)) {
        return Err(dropped(*oid));
    }
    let mut stored = StoredKeys::new();
    put_changed(shared, repository, &mut stored).await?;
    own.iter().find(|oid| !stored.contains_key(oid)).map_or(Ok(()), |oid| Err(dropped(*oid)))
}

/// The keys that a target has of this cluster, by oid.
pub(super) type StoredKeys = BTreeMap<TableId, Vec<WrappedKey>>;

/// Puts the keys that differ from the `stored` ones.
pub(super) async fn put_changed(
    shared: &Shared,
    repository: &Repository,
    stored: &mut StoredKeys,
) -> Result<(), BackupError> {
    let storage = shared.raft.view().state().keyed_storage_by_oid();
    stored.retain(|oid, _| storage.contains_key(oid));
    for (oid, id) in storage {
        // They may be destroyed meanwhile.
        while let Some(keys) = keys_of(shared, oid, id).filter(|keys| stored.get(&oid) != Some(keys)) {
            repository.put_table_keys(&cluster_id(shared), oid, &keys).await?;
            stored.insert(oid, keys);
        }
    }
    Ok(())
}

/// Only if the `storage` of a table has been purged does it search for another.
fn keys_of(shared: &Shared, oid: TableId, storage: TableId) -> Option<Vec<WrappedKey>> {
    let state = shared.raft.view().state();
    state.keyring().of(storage).or_else(|| state.keys_by_oid().remove(&oid)).map(<[WrappedKey]>::to_vec)
}

/// A table that a backup lacks.
pub(super) fn dropped(table: TableId) -> Stop {
    Stop::Failed(format!("table {} was dropped during the backup: start a backup without it", table.0))
}

/// The keys of each table of a restore, as this cluster records them; none of one that is not encrypted.
pub(super) async fn bring(
    shared: &Shared,
    repository: &Repository,
    restore: &RestoreJob,
    contents: &Contents,
) -> Result<Vec<Vec<WrappedKey>>, Stop> {
    // Read once for all tables: a command may give them, which takes time.
    let masters = OnceCell::new();
    let mut all = Vec::new();
    for (source, _) in &restore.wish.tables {
        let Some((entry, (cluster_id, oid))) = contents.entry(*source).zip(contents.keys.get(source)) else {
            all.push(Vec::new());
            continue;
        };
        let keys = repository.table_keys(cluster_id, *oid).await?;
        if keys.is_empty() {
            let why = format!(
                "the target has no keys of the encrypted table {}: they were destroyed, and its values are \
                 lost; restore other tables with --table",
                entry.name
            );
            return Err(Stop::Failed(why));
        }
        let known = masters.get_or_try_init(|| masters_of_all(shared)).await;
        let keys = known.and_then(|masters| wrap_all(masters, keys));
        all.push(keys.map_err(|error| {
            Stop::Failed(format!("cannot restore the encrypted table {}: {}", entry.name, error.message))
        })?);
    }
    Ok(all)
}

/// Removes the keys of the table with this oid from every target that has backups of this cluster. Gives the URLs of those
/// that did not answer.
pub(crate) async fn remove_from_targets(shared: &Shared, storage: TableId, table: TableId) -> Vec<String> {
    let cluster_id = cluster_id(shared);
    let urls = targets(&shared.raft.view().state());
    let mut removals = JoinSet::new();
    for url in urls {
        let cluster_id = cluster_id.clone();
        let timeline = shared
            .raft
            .view()
            .state()
            .archive()
            .timeline
            .as_ref()
            .filter(|it| it.url == url)
            .map(|it| it.id.clone());
        removals.spawn(async move {
            let removing = async {
                let repository = open(&url).await?;
                repository.remove_table_keys(&cluster_id, table).await?;
                let Some(timeline) = timeline else { return Ok(()) };
                repository.remove_inherited_keys(&timeline, [storage, table]).await
            };
            let removed = tokio::time::timeout(TABLE_KEYS_REMOVE_TIMEOUT, removing).await;
            let why = match removed {
                Ok(Ok(())) => return None,
                Ok(Err(error)) => error.to_string(),
                Err(_) => "it does not answer".to_owned(),
            };
            warn!(%table, url, why, "a backup target still has the destroyed keys of a table");
            Some(url)
        });
    }
    let mut left: Vec<String> = removals.join_all().await.into_iter().flatten().collect();
    left.sort_unstable();
    left
}

/// URLs at which this cluster has made backups, as far as it remembers.
fn targets(state: &State) -> BTreeSet<String> {
    let backups = state.backup_attempts().chain(state.backup_running());
    let committed = backups.filter_map(|job| {
        let JobKind::Backup(backup) = &job.kind else { return None };
        backup.committed.then(|| backup.wish.url.clone())
    });
    let scheduled = state.schedules().filter(|schedule| schedule.past.last.is_some());
    let archive = state.archive();
    let continuous =
        archive.timeline.iter().map(|it| &it.url).chain(archive.standby.iter().map(|it| &it.schedule.url));
    committed.chain(scheduled.map(|schedule| &schedule.url).chain(continuous).cloned()).collect()
}
