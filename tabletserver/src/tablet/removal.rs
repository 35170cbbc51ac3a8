//! Copies that were let go: their logs and rows are cleared, and then their records are forgotten.
//!
//! Until then each has a tombstone in the registry. So a crash or a full disk only delays the clearing: the
//! next start or the next try finds the tombstones. Nothing serves such a copy, and no copy is built over its
//! keys meanwhile. Nor is a copy cleared while entries of it may still put rows into the store.

use crate::limits;
use crate::storage::error::Error;
use crate::storage::oplog::Oplog;
use crate::storage::registry::{ReplicaRecord, ReplicaState};
use crate::storage::replica_records::ReplicaRecords;
use crate::storage::store::Store;
use crate::tablet::tablets::TabletHandle;
use ebla_failpoints::failpoint;
use ebla_kernel::ids::{TableId, TabletId};
use ebla_kernel::meta::TableKind;
use ebla_kernel::range::KeyRange;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::Notify;
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::sleep;
use tracing::warn;

/// The stores that copies are cleared from.
#[derive(Clone)]
pub struct Removals {
    store: Arc<dyn Store>,
    replicas: Arc<ReplicaRecords>,
    oplog: Arc<Oplog>,
    /// Told when a full disk has delayed a clearing.
    delayed: Arc<Notify>,
    /// Copies of which entries may still put rows into the store, and their keys.
    leaving: Arc<Mutex<BTreeMap<TabletId, (TableId, KeyRange)>>>,
}

impl Removals {
    /// Clears nothing before it is told to.
    #[must_use]
    pub fn new(store: Arc<dyn Store>, replicas: Arc<ReplicaRecords>, oplog: Arc<Oplog>) -> Self {
        Self { store, replicas, oplog, delayed: Arc::default(), leaving: Arc::default() }
    }

    /// Keeps copies from being cleared while rows of them are on their way into the store.
    pub fn begin_leaving(&self, copies: &[Arc<TabletHandle>]) {
        self.leaving().extend(copies.iter().map(|copy| (copy.id, (copy.table, copy.range.clone()))));
    }

    /// Notes that no more rows of these copies will come.
    pub fn end_leaving(&self, tablets: &[TabletId]) {
        self.leaving().retain(|tablet, _| !tablets.contains(tablet));
    }

    /// Whether rows of a copy may still come.
    #[must_use]
    pub fn is_leaving(&self, tablet: TabletId) -> bool {
        self.leaving().contains_key(&tablet)
    }

    /// Whether any copy is on its way out.
    pub fn is_any_leaving(&self) -> bool {
        !self.leaving().is_empty()
    }

    /// Waits until no more rows of any of these copies will come.
    pub async fn until_left(&self, tablets: &[TabletId]) {
        while tablets.iter().any(|tablet| self.is_leaving(*tablet)) {
            sleep(limits::REMOVAL_PATIENCE).await;
        }
    }

    /// Removes the files that hold nothing but rows of these copies, which have tombstones. On a full disk
    /// others may wait for that space.
    ///
    /// # Errors
    /// When the store fails: the server must end.
    pub async fn drop_files(&self, copies: Vec<Arc<TabletHandle>>) -> Result<(), Error> {
        let this = self.clone();
        let ranges: Vec<(TableId, KeyRange)> =
            copies.into_iter().map(|copy| (copy.table, copy.range.clone())).collect();
        let dropped = spawn_blocking(move || this.drop_files_of(&joined(ranges)));
        self.end(dropped).await
    }

    /// Clears all copies that have a tombstone. On a full disk they may stay: see [`Self::until_due_again`].
    ///
    /// # Errors
    /// When a store fails: the server must end.
    pub async fn clear(&self) -> Result<(), Error> {
        let this = self.clone();
        self.end(spawn_blocking(move || this.clear_all())).await
    }

    /// Waits for the end of a clearing, which a full disk only delays.
    async fn end(&self, clearing: JoinHandle<Result<(), Error>>) -> Result<(), Error> {
        let cleared = clearing
            .await
            .unwrap_or_else(|error| Err(Error::Fatal { what: format!("removal of copies ({error})") }));
        if let Err(error) = &cleared
            && error.is_disk_full()
        {
            warn!(
                error = error as &dyn std::error::Error,
                "the disk is full: rows of removed copies are deleted when it has space"
            );
            self.delayed.notify_one();
            return Ok(());
        }
        cleared
    }

    /// Waits until a full disk has delayed a clearing, and then for a moment.
    pub async fn until_due_again(&self) {
        self.delayed.notified().await;
        sleep(limits::DISK_FULL_PAUSE).await;
    }

    /// Waits until no removed copy has keys of this one.
    pub async fn until_free(&self, record: &ReplicaRecord) {
        let is_in_the_way = |gone: &ReplicaRecord| {
            gone.state == ReplicaState::Tombstoned
                && gone.table == record.table
                && gone.range.overlaps(&record.range)
        };
        while self.is_held(record) || !self.replicas.pick(is_in_the_way).is_empty() {
            sleep(limits::DISK_FULL_PAUSE).await;
        }
    }

    fn clear_all(&self) -> Result<(), Error> {
        let mut gone = self.replicas.all();
        gone.retain(|record| record.state == ReplicaState::Tombstoned && !self.is_held(record));
        let (memory, disk): (Vec<ReplicaRecord>, Vec<ReplicaRecord>) =
            gone.into_iter().partition(|record| record.kind == TableKind::Memory);
        // Rows in memory wait for no disk: another copy may begin empty over their keys at once.
        self.clear_copies(memory)?;
        self.clear_copies(disk)
    }

    /// Clears rows and logs, neighbours as one range.
    fn clear_copies(&self, gone: Vec<ReplicaRecord>) -> Result<(), Error> {
        if gone.is_empty() {
            return Ok(());
        }
        let tablets: Vec<TabletId> = gone.iter().map(|record| record.tablet).collect();
        let joined = joined(gone.into_iter().map(|record| (record.table, record.range)).collect());
        // On a full disk the log may have no space for the rest.
        self.drop_files_of(&joined)?;
        failpoint!("remove.log");
        self.oplog.remove(&tablets)?;
        failpoint!("remove.clear");
        for (table, range) in &joined {
            self.store.clear_range(*table, range)?;
        }
        self.replicas.forget(&tablets)?;
        Ok(())
    }

    fn drop_files_of(&self, ranges: &[(TableId, KeyRange)]) -> Result<(), Error> {
        for (table, range) in ranges {
            self.assert_no_overlap(*table, range)?;
            self.store.drop_files(*table, range)?;
        }
        Ok(())
    }

    /// Whether rows with keys of this copy may still come, of itself or of one that is about to go.
    fn is_held(&self, record: &ReplicaRecord) -> bool {
        let overlaps =
            |(table, range): &(TableId, KeyRange)| *table == record.table && range.overlaps(&record.range);
        self.leaving().values().any(overlaps)
    }

    fn leaving(&self) -> MutexGuard<'_, BTreeMap<TabletId, (TableId, KeyRange)>> {
        // The map is whole after every statement.
        self.leaving.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// No copy that stays may hold a key of what is to be cleared.
    fn assert_no_overlap(&self, table: TableId, range: &KeyRange) -> Result<(), Error> {
        let stays = |record: &ReplicaRecord| match record.state {
            ReplicaState::Active => record.table == table && record.range.overlaps(range),
            ReplicaState::Tombstoned | ReplicaState::Bootstrapping { .. } => false,
        };
        match self.replicas.pick(stays).first() {
            None => Ok(()),
            Some(tablet) => {
                Err(Error::Fatal { what: format!("clearing of {range}, which tablet {} holds", tablet.0) })
            }
        }
    }
}

/// Joins ranges that touch: a dropped table of many tablets is cleared at once.
fn joined(mut ranges: Vec<(TableId, KeyRange)>) -> Vec<(TableId, KeyRange)> {
    ranges.sort();
    let mut out: Vec<(TableId, KeyRange)> = Vec::new();
    for (table, range) in ranges {
        match out.last_mut() {
            Some((last_table, last)) if *last_table == table && last.is_followed_by(&range) => {
                *last = last.followed_by(&range).expect("it was asked just now");
            }
            Some(_) | None => out.push((table, range)),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::copies::recovery;
    use crate::shared_by_tests::settings;
    use bytes::Bytes;
    use ebla_kernel::ids::ReplicaId;
    use std::time::Duration;
    use tokio::time::timeout;

    fn record(tablet: u64, from: &'static str, to: &'static str) -> ReplicaRecord {
        let (from, to) = (Bytes::from_static(from.as_bytes()), Bytes::from_static(to.as_bytes()));
        let range = KeyRange::new(from, Some(to)).unwrap();
        ReplicaRecord { range, ..ReplicaRecord::blank(TabletId(tablet), TableId(2), ReplicaId(tablet)) }
    }

    #[tokio::test]
    async fn a_copy_waits_for_the_rows_of_removed_ones_in_its_place() {
        let dir = tempfile::tempdir().unwrap();
        let opened = recovery::open(&settings(dir.path())).unwrap();
        let (store, replicas) = (Arc::clone(&opened.store) as Arc<dyn Store>, Arc::clone(&opened.replicas));
        let removals = Removals::new(store, Arc::clone(&replicas), Arc::clone(&opened.oplog));
        replicas.put(vec![record(1, "a", "m"), record(2, "m", "z")]).unwrap();
        replicas.tombstone(&[TabletId(1)]).unwrap();
        let (merged, beside) = (record(3, "c", "p"), record(4, "m", "n"));
        let soon = Duration::from_millis(20);
        assert!(timeout(soon, removals.until_free(&merged)).await.is_err());
        assert!(timeout(soon, removals.until_free(&beside)).await.is_ok());
        removals.clear().await.unwrap();
        assert!(timeout(soon, removals.until_free(&merged)).await.is_ok());
        assert!(replicas.get(TabletId(1)).is_none() && replicas.get(TabletId(2)).is_some());
    }
}
