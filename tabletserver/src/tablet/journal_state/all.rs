//! Data that all journals of a server share. It knows neither tablets nor requests, so that both can use it.

use super::disk::Disk;
use crate::storage::ledger::Ledger;
use crate::storage::oplog::Oplog;
use ebla_kernel::ids::{ReplicaId, TableId, TabletId};
use ebla_kernel::range::KeyRange;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

/// A copy that has left this server with nothing open.
#[derive(Clone)]
pub(crate) struct Finished {
    pub(crate) table: TableId,
    pub(crate) copy: ReplicaId,
    /// The keys of its tablet.
    pub(crate) range: KeyRange,
    pub(crate) since: Instant,
}

impl Finished {
    /// It is finished now.
    pub(crate) fn new(table: TableId, copy: ReplicaId, range: KeyRange) -> Self {
        Self { table, copy, range, since: Instant::now() }
    }
}

/// The journals of a server.
pub struct Journals {
    disk: Arc<Disk>,
    /// Gets what is never folded.
    ledger: Arc<Ledger>,
    /// Tablets whose copies have left this server, and whose journals are not folded, with their tables.
    left: Mutex<BTreeMap<TabletId, TableId>>,
    /// Copies that have left with nothing open, until leaders know it.
    finished: Mutex<Vec<Finished>>,
    /// Tables whose copies here have journals, or are to have them.
    tables: Mutex<BTreeSet<TableId>>,
}

impl Journals {
    /// The journals that are in `oplog`. What is never folded of them comes into `ledger`.
    #[must_use]
    pub fn new(oplog: Arc<Oplog>, ledger: Arc<Ledger>) -> Self {
        let (left, finished, tables) = (Mutex::default(), Mutex::default(), Mutex::default());
        Self { disk: Arc::new(Disk::new(oplog)), ledger, left, finished, tables }
    }

    /// What is never folded comes here.
    pub(crate) fn ledger(&self) -> &Arc<Ledger> {
        &self.ledger
    }

    /// Tablets whose copies have left this server, and whose journals are not folded, with their tables.
    pub(crate) fn left(&self) -> MutexGuard<'_, BTreeMap<TabletId, TableId>> {
        // The map is whole after every statement.
        self.left.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Copies that have left with nothing open, until leaders know it.
    pub(crate) fn finished(&self) -> MutexGuard<'_, Vec<Finished>> {
        // The list is whole after every statement.
        self.finished.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether copies of a table have left this server, and have something that is not folded. Until it is,
    /// no copy here can tell a leader what it may forget (k11).
    pub(crate) fn has_left_some_of(&self, table: TableId) -> bool {
        self.left().values().any(|left| *left == table)
    }

    /// Their way to the disk.
    #[must_use]
    pub fn disk(&self) -> &Arc<Disk> {
        &self.disk
    }

    /// Tables whose copies here have journals, or are to have them.
    pub(crate) fn tables(&self) -> MutexGuard<'_, BTreeSet<TableId>> {
        self.tables.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Copies of this table that come here later are to have journals.
    pub fn expect(&self, table: TableId) {
        self.tables().insert(table);
    }
}
