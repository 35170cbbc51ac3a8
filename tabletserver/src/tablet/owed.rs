//! Debts of this server as a deposed leader: it owes a record of the writes that only its copies have.
//!
//! The masters name its former leaderships after which other copies continued, and the last log entry that
//! both sides have.
//!
//! - Before the server removes a copy, it writes what only this copy has into the loss ledger.
//! - A copy that stays is cut by its new leader, through the ledger as well (`pipeline/cut.rs`). Entries that
//!   this leader sends afterwards are not lost with the copy, so the ledger does not name them.
//! - When the log has nothing more of that kind, the server tells the masters, which then stop waiting for
//!   it.
//! - The server owes nothing for a table that was dropped.

use crate::storage::error::Error;
use crate::storage::registry::ReplicaState;
use crate::tablet::pipeline::CutStores;
use crate::tablet::tablets::{Directory, TabletHandle};
use ebla_kernel::ids::{Epoch, Pos, ReplicaId, Seq, TabletId};
use ebla_kernel::tablet::truncate::alone_after;
use ebla_proto::v1;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};

/// A leadership that others have continued without.
#[derive(Clone, Copy, Debug)]
struct Deposed {
    replica: ReplicaId,
    epoch: Epoch,
    /// The last entry that others have, too.
    shared: Pos,
}

/// The debts of this server, and the stores that have the writes.
pub struct Owed {
    stores: CutStores,
    deposed: Mutex<BTreeMap<TabletId, Deposed>>,
}

impl Owed {
    /// Owes nothing before the masters have said so.
    #[must_use]
    pub fn new(stores: CutStores) -> Self {
        Self { stores, deposed: Mutex::default() }
    }

    /// Takes what the masters say of the tablets that they name.
    pub fn hear(&self, assignments: &v1::Assignments) {
        let assigned = assignments.assignments.iter().filter_map(|assignment| assignment.tablet.as_ref());
        let named: BTreeSet<u64> =
            assigned.map(|tablet| tablet.id).chain(assignments.removed_tablet_ids.iter().copied()).collect();
        let mut unclean = self.stores.ledger.unclean_epochs();
        unclean.retain(|tablet, _| !assignments.full && !named.contains(&tablet.0));
        let marked = assignments.assignments.iter().filter(|it| it.unclean_epoch > 0);
        unclean.extend(
            marked.filter_map(|it| Some((TabletId(it.tablet.as_ref()?.id), Epoch(it.unclean_epoch)))),
        );
        let mut deposed = self.lock();
        deposed.retain(|tablet, _| !assignments.full && !named.contains(&tablet.0));
        deposed.extend(assignments.owed.iter().map(|owed| {
            let (replica, epoch) = (ReplicaId(owed.replica_id), Epoch(owed.epoch));
            let shared = Pos::new(Epoch(owed.shared_epoch), Seq(owed.shared_seq));
            (TabletId(owed.tablet_id), Deposed { replica, epoch, shared })
        }));
    }

    /// Enters what only these copies have into the loss ledger; durable on return. Nothing is
    /// appended to their logs any more.
    ///
    /// # Errors
    /// When log or ledger fail: then nothing may be cleared.
    pub fn enter(&self, handles: &[Arc<TabletHandle>]) -> Result<(), Error> {
        for handle in handles {
            let deposed = self.lock().get(&handle.id).copied();
            if let Some(deposed) = deposed.filter(|deposed| deposed.replica == handle.replica) {
                self.enter_tail(handle, deposed)?;
            }
        }
        Ok(())
    }

    fn enter_tail(&self, handle: &TabletHandle, deposed: Deposed) -> Result<(), Error> {
        let alone = alone_after(&handle.epochs.load(), deposed.epoch, deposed.shared);
        let Some(shared) = alone else { return Ok(()) };
        let Some((first, last)) = self.stores.oplog.bounds(handle.id) else { return Ok(()) };
        // What is purged was on every copy that counted.
        let keep = shared.max(Seq(first.0.saturating_sub(1)));
        let last = self.stores.oplog.read(handle.id, last, 1)?.last().map(|entry| entry.pos);
        match last.filter(|last| last.seq > keep) {
            Some(last) => self.stores.enter_only_here(handle, keep, last),
            None => Ok(()),
        }
    }

    /// Whether a copy may have writes of its own, which are to be entered before it goes.
    #[must_use]
    pub fn owes(&self, copy: &TabletHandle) -> bool {
        self.lock().get(&copy.id).is_some_and(|deposed| deposed.replica == copy.replica)
    }

    /// Writes in the loss ledger.
    #[must_use]
    pub fn lost_writes(&self) -> u64 {
        self.stores.ledger.writes()
    }

    /// The tablets of which nothing is owed any more, up to which epoch; each is told once.
    #[must_use]
    pub fn settled(&self, directory: &Directory) -> Vec<(TabletId, Epoch)> {
        let mut deposed = self.lock();
        let settled = deposed.extract_if(.., |tablet, deposed| self.is_settled(directory, *tablet, deposed));
        settled.map(|(tablet, deposed)| (tablet, deposed.epoch)).collect()
    }

    /// Whether the copy is gone, or its log has continued behind a later leader: whatever it alone had was
    /// cut before that.
    fn is_settled(&self, directory: &Directory, tablet: TabletId, deposed: &Deposed) -> bool {
        let record = self.stores.replicas.get(tablet).filter(|record| record.replica == deposed.replica);
        if record.is_none_or(|record| record.state != ReplicaState::Active) {
            return true;
        }
        let Some(handle) = directory.tablet(tablet) else { return false };
        let last = handle.epochs.load().last().copied();
        // Of a copy that has diverged it is in the ledger while its log stays.
        handle.is_replaceable() || last.is_some_and(|(epoch, _)| epoch > deposed.epoch)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<TabletId, Deposed>> {
        self.deposed.lock().expect("no holder of this lock panics")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::copies::recovery;
    use crate::shared_by_tests::settings;
    use crate::storage::oplog::{Append, Fsync, Logged, Tail};
    use crate::tablet::tablets::HandleSpec;
    use bytes::Bytes;
    use ebla_kernel::entry::{LogEnd, Payload, WriteRecord};
    use ebla_kernel::hlc::Hlc;
    use ebla_kernel::ids::TableId;
    use ebla_kernel::op::{AckLevel, Body, Change, OpResult};

    const TABLET: TabletId = TabletId(4);
    const REPLICA: ReplicaId = ReplicaId(12);

    fn write() -> Payload {
        let (key, value) = (Bytes::from_static(b"k"), Bytes::from_static(b"v"));
        let changes = vec![Change::Put { key, body: Body::Value(value), expires_ms: None }];
        let results = vec![OpResult::Done];
        Payload::Write(WriteRecord { token: None, level: AckLevel::Copies(2), changes, results })
    }

    /// What the loss ledger names when a copy goes that has led epoch 3. Its log has a write of each of
    /// `epochs`, and the others continued behind the second one.
    fn named(epochs: [u64; 4]) -> Vec<Pos> {
        let dir = tempfile::tempdir().unwrap();
        let opened = recovery::open(&settings(dir.path())).unwrap();
        let mut end = LogEnd::default();
        let mut begun: Vec<(Epoch, Seq)> = Vec::new();
        let mut log: Vec<Arc<Logged>> = Vec::new();
        for (epoch, seq) in epochs.into_iter().zip(1_u64..) {
            let entry = end.follow(Epoch(epoch), Hlc(seq * 10), write());
            if begun.last().is_none_or(|(last, _)| *last != Epoch(epoch)) {
                begun.push((Epoch(epoch), Seq(seq)));
            }
            end = entry.end();
            log.push(Arc::new(entry.into()));
        }
        let append = Append::new(TABLET, Tail::Continue, log.iter().collect());
        opened.oplog.append_group(&[append], Fsync::Now).unwrap();
        let spec = HandleSpec::blank(TABLET, TableId(2), REPLICA);
        let handle = Arc::new(TabletHandle::new(HandleSpec { applied: end, end, epochs: begun, ..spec }));
        let owed = Owed::new(opened.cut_stores());
        let deposed =
            v1::Owed { tablet_id: TABLET.0, replica_id: REPLICA.0, epoch: 3, shared_epoch: 3, shared_seq: 2 };
        owed.hear(&v1::Assignments { owed: vec![deposed], ..v1::Assignments::default() });
        owed.enter(&[handle]).unwrap();
        let records = opened.ledger.list().into_iter();
        records
            .flat_map(|(id, _)| opened.ledger.read(id).unwrap().1)
            .map(|entry| entry.unwrap().pos)
            .collect()
    }

    #[test]
    fn a_copy_that_goes_names_the_writes_that_it_alone_has() {
        assert_eq!(named([3, 3, 3, 3]), [Pos::new(Epoch(3), Seq(3)), Pos::new(Epoch(3), Seq(4))]);
    }

    #[test]
    fn a_copy_that_goes_does_not_name_entries_of_a_later_leader() {
        let wrong = named([3, 3, 4, 4]);
        assert!(wrong.is_empty(), "the ledger names {wrong:?}");
    }
}
