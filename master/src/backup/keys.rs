//! Keys of encrypted tables at the targets of backups, by oid. Backups write them, restores read them, and `ebla
//! table destroy-key` removes them.

use super::contents::Contents;
use super::servers::cluster_id;
use super::{Stop, open};
use crate::limits::TABLE_KEYS_REMOVE_TIMEOUT;
use crate::service::Shared;
use crate::service::keys::{masters_of_all, wrap_all};
use ebla_backup::timeline::{DestroyedTable, Head, Relatives};
use ebla_backup::{BackupError, Manifest, Repository, TableEntry, TargetError};
use ebla_kernel::ids::TableId;
use ebla_kernel::meta::{JobKind, RestoreJob, State, WrappedKey, is_scratch_name};
use ebla_proto::error::{ApiError, Reason};
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use tokio::sync::OnceCell;
use tokio::time::timeout;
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
    let storage = {
        let state = shared.raft.view().state();
        let mut storage = state.keyed_storage_by_oid();
        // The tables of a drill have the keys of real ones, and `destroy-key` would not find their files.
        storage.retain(|_, id| state.table(*id).is_some_and(|table| !is_scratch_name(&table.name)));
        storage
    };
    stored.retain(|oid, _| storage.contains_key(oid));
    for (oid, id) in storage {
        // They may be destroyed meanwhile.
        while let Some(keys) = keys_of(shared, oid, id).filter(|keys| stored.get(&oid) != Some(keys)) {
            match repository.put_table_keys(&cluster_id(shared), oid, &keys).await {
                // `destroy-key` reports that. It must not stop the backups of the other tables.
                Err(BackupError::Target(TargetError::Refused(why))) if keys.is_empty() => {
                    warn!(table = %oid, why, "a backup target still has the destroyed keys of a table");
                }
                put => put?,
            }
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

/// When the first keys of the tables were created that this process has destroyed, by oid. A repeated command needs that.
#[derive(Default)]
pub(super) struct Destroyed(Mutex<BTreeMap<TableId, u64>>);

fn destroyed(shared: &Shared) -> MutexGuard<'_, BTreeMap<TableId, u64>> {
    shared.backups.destroyed.0.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Call it before the keys of the table with this oid are destroyed.
pub(crate) fn note_destruction(shared: &Shared, oid: TableId) {
    let created_ms =
        shared.raft.view().state().keys_by_oid().get(&oid).and_then(|it| Some(it.first()?.created_ms));
    destroyed(shared).extend(created_ms.map(|created_ms| (oid, created_ms)));
}

/// Removes the keys of the table with this oid from every target that has backups of this cluster, in all timelines.
/// Gives the URLs of those that did not answer. Fails if keys remain for another cause.
pub(crate) async fn remove_from_targets(shared: &Shared, oid: TableId) -> Result<Vec<String>, ApiError> {
    let (place, created_ms) = ((cluster_id(shared), oid), destroyed(shared).get(&oid).copied());
    let (urls, table) = {
        let state = shared.raft.view().state();
        let others = state.keys_by_oid().into_iter().filter(|(other, _)| *other != oid);
        let others_created_ms = others.filter_map(|(_, keys)| Some(keys.first()?.created_ms)).collect();
        let oids = state.tables().map(|table| (table.id, table.oid())).collect();
        (targets(&state), DestroyedTable { place, created_ms, oids, others_created_ms })
    };
    let removals =
        urls.iter().map(|url| timeout(TABLE_KEYS_REMOVE_TIMEOUT, remove(url, &table, shared.now_ms())));
    let (mut silent, mut causes) = (Vec::new(), Vec::new());
    for (removed, url) in join_all(removals).await.into_iter().zip(&urls) {
        match removed {
            Ok(Ok(remains)) => causes.extend(remains.into_iter().map(|why| format!("at {url}, {why}"))),
            Ok(Err(BackupError::Target(TargetError::Refused(why)))) => {
                causes.push(format!("at {url}, {why}"))
            }
            failed => {
                let why = failed
                    .ok()
                    .and_then(Result::err)
                    .map_or("it does not answer".to_owned(), |it| it.to_string());
                warn!(table = %oid, url, why, "a backup target still has the destroyed keys of a table");
                silent.push(url.clone());
            }
        }
    }
    if causes.is_empty() {
        return Ok(silent);
    }
    causes.extend(silent.iter().map(|url| format!("{url} does not answer")));
    let hint = format!(
        "the keys are destroyed in the cluster, but may still be beside the backups: {}; then give the command again",
        causes.join("; ")
    );
    Err(ApiError::new(Reason::BackupTarget, hint))
}

/// The same for one target. Gives what remains there, each with the next step.
async fn remove(url: &str, table: &DestroyedTable, now_ms: u64) -> Result<Vec<String>, BackupError> {
    let (repository, (own, oid)) = (open(url).await?, &table.place);
    repository.remove_table_keys(own, *oid).await?;
    let heads = repository.heads().await?;
    let Relatives { same, unsure } = repository.relatives(table, &heads).await?;
    let all = heads.all();
    // The source that this cluster has replaced is taken for lost.
    let ancestors =
        all.iter().filter(|head| head.cluster_id == *own).flat_map(|head| heads.ancestry(&head.id));
    let ancestors: BTreeSet<_> = ancestors.map(|head| &head.id).collect();
    let mut remains = Vec::new();
    for (cluster_id, oid) in same {
        let is_live = |head: &&&Head| {
            head.cluster_id == cluster_id && !ancestors.contains(&head.id) && head.is_live(now_ms)
        };
        match all.iter().find(is_live) {
            // It would store them again.
            Some(head) => remains.push(format!(
                "cluster {cluster_id} has them in its open timeline {}: run destroy-key there, or let it rejoin",
                head.id
            )),
            None => repository.put_table_keys(&cluster_id, oid, &[]).await?,
        }
    }
    let files: Vec<_> =
        unsure.iter().map(|(cluster_id, oid)| format!("keys/{cluster_id}-{}.json", oid.0)).collect();
    remains.extend((!files.is_empty()).then(|| {
        format!(
            "the timelines do not tell whether {} belong to this table: remove those that do, as `ebla backup describe` shows, and their folders `.d`",
            files.join(", ")
        )
    }));
    Ok(remains)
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
