//! Asks all copies of tables whose every copy takes writes to deliver their journals, before a backup chooses
//! its time. A backup contains only what leaders have folded by then.

use super::Stop;
use super::servers::{connected, fold_journals};
use crate::service::Shared;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{JobId, ServerId, TableId};
use ebla_kernel::meta::{BackupJob, MissingServers, State};
use ebla_proto::backup::lacking_writes;
use std::collections::BTreeSet;
use tokio::task::JoinSet;
use tracing::warn;

/// Tables with the servers that have copies of them.
type Holders = BTreeSet<(TableId, ServerId)>;

/// Waits until leaders have folded what copies had, or for so long as a backup waits. Names the servers whose
/// copies may have more. That fails the backup, unless its caller has accepted it. A schedule has nobody to ask, and a
/// partial backup is better than none.
pub(super) async fn deliver(shared: &Shared, job: JobId, backup: &BackupJob) -> Result<MissingServers, Stop> {
    let tables = shared.raft.view().state().backup_tables(backup, Hlc::MAX);
    let missing = fold(shared, tables.into_iter().map(|(table, _)| table)).await;
    if let Some(lack) = lacking_writes(&missing) {
        if !backup.wish.scheduled && *shared.backups.may_be_partial.lock().await != Some(job) {
            let why = format!("the backup would lack {lack}, or accept that with --allow-partial");
            return Err(Stop::Failed(why));
        }
        warn!(backup = backup.wish.backup, ?missing, "a backup lacks writes of copies that are cut off");
    }
    Ok(missing)
}

/// The same for any tables.
pub(super) async fn fold(shared: &Shared, tables: impl Iterator<Item = TableId>) -> MissingServers {
    let holders = holders(&shared.raft.view().state(), tables);
    if holders.is_empty() {
        return MissingServers::new();
    }
    let tables: BTreeSet<TableId> = holders.iter().map(|(table, _)| *table).collect();
    // A master that continues a backup may have just become the leader.
    shared.settle().await;
    let connected = connected(shared);
    let mut missing = MissingServers::new();
    for (table, server) in holders.iter().filter(|(_, server)| !connected.contains(server)) {
        missing.entry(*table).or_default().insert(*server);
    }
    let mut asked = JoinSet::new();
    // A server whose copy was replaced may have something, too.
    for server in connected {
        let (shared, tables) = (shared.clone(), tables.clone());
        asked.spawn(async move { (server, fold_journals(&shared, server, &tables).await) });
    }
    while let Some(answer) = asked.join_next().await {
        let Ok((server, left)) = answer else { continue };
        let left = left.unwrap_or_else(|error| {
            warn!(%server, error, "a server does not deliver the journals of its copies for a backup");
            holders.iter().filter(|(_, holder)| *holder == server).map(|(table, _)| *table).collect()
        });
        left.into_iter().for_each(|table| {
            missing.entry(table).or_default().insert(server);
        });
    }
    missing
}

/// Those of the tables whose every copy takes writes, and the servers that have their copies.
fn holders(state: &State, tables: impl Iterator<Item = TableId>) -> Holders {
    let is_crdt = |table: &TableId| state.table(*table).is_some_and(|table| table.spec.shape.is_crdt());
    let tablets = tables.filter(is_crdt).flat_map(|table| state.tablets_of(table));
    let copies = tablets.flat_map(|tablet| tablet.replicas.iter().map(move |copy| (tablet.table, copy)));
    copies.filter(|(_, copy)| !copy.lost).map(|(table, copy)| (table, copy.server)).collect()
}
