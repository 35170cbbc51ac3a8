//! Keys of encrypted tables at the targets of backups, by oid. Backups write them, restores read them, and `ebla
//! table destroy-key` removes them.

use super::servers::cluster_id;
use super::{Stop, open};
use crate::limits::TABLE_KEYS_REMOVE_TIMEOUT;
use crate::service::Shared;
use crate::service::keys::{masters_of_all, wrap_all};
use ebla_backup::{Manifest, Repository, TableEntry};
use ebla_kernel::ids::TableId;
use ebla_kernel::meta::{JobKind, RestoreJob, State, WrappedKey};
use std::collections::BTreeSet;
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
    for (oid, id) in storage {
        loop {
            let keys = match keys_of(shared, oid, id) {
                Some(keys) => keys,
                None if own.contains(&oid) => return Err(dropped(oid)),
                None => break,
            };
            repository.put_table_keys(&manifest.cluster_id, oid, &keys).await?;
            // They may have been destroyed meanwhile.
            if keys_of(shared, oid, id).is_none_or(|now| now == keys) {
                break;
            }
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
    newest: &Manifest,
) -> Result<Vec<Vec<WrappedKey>>, Stop> {
    // Read once for all tables: a command may give them, which takes time.
    let masters = OnceCell::new();
    let mut all = Vec::new();
    for (source, _) in &restore.wish.tables {
        let entry = newest.tables.iter().find(|entry| entry.id == source.0 && entry.encrypted);
        let Some(entry) = entry else {
            all.push(Vec::new());
            continue;
        };
        let keys = repository.table_keys(&newest.cluster_id, entry.oid()).await?;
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
pub(crate) async fn remove_from_targets(shared: &Shared, table: TableId) -> Vec<String> {
    let cluster_id = cluster_id(shared);
    let urls = targets(&shared.raft.view().state());
    let mut removals = JoinSet::new();
    for url in urls {
        let cluster_id = cluster_id.clone();
        removals.spawn(async move {
            let removing = async { open(&url).await?.remove_table_keys(&cluster_id, table).await };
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
    committed.chain(scheduled.map(|schedule| schedule.url.clone())).collect()
}
