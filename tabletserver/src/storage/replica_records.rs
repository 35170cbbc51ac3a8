//! The records of this server's copies in the registry, behind one owner.
//!
//! Promises, flushed positions, new and removed copies are rare, and no request waits for them. So
//! one lock over record and commit keeps them in order. Readers do not take it: they see what was durable
//! last, also while a change waits for a full disk.

use crate::storage::registry::{
    Built, EpochSpan, Registry, RegistryBatch, RegistryContent, RegistryError, ReplicaRecord, ReplicaState,
    RetiredRecord, StagedRecord, Truncation,
};
use ebla_failpoints::failpoint;
use ebla_kernel::entry::LogEnd;
use ebla_kernel::ids::{Epoch, ReplicaId, Seq, TabletId};
use ebla_kernel::meta::{MetaVersion, TableKind};
use ebla_kernel::range::KeyRange;
use ebla_kernel::transaction::Checkpoint;
use std::collections::BTreeSet;
use std::collections::btree_map::{BTreeMap, Entry};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

/// The records of all copies.
pub struct ReplicaRecords {
    registry: Arc<Registry>,
    /// Held while something changes, until that is durable. Locked before the others.
    changing: Mutex<()>,
    records: Mutex<BTreeMap<TabletId, ReplicaRecord>>,
    /// Sealed tablets and retired ones. Locked after `records`, where both are.
    succession: Mutex<Succession>,
    /// The newest metadata that this server was told of.
    newest: Mutex<Option<MetaVersion>>,
    /// How many cuts were begun: a position that was noted before one says nothing after it.
    cuts: AtomicU64,
}

/// Tablets that a split or merge replaces: prepared, and done.
#[derive(Default)]
struct Succession {
    staged: BTreeMap<TabletId, StagedRecord>,
    retired: BTreeMap<TabletId, RetiredRecord>,
}

/// Tablets that were split or merged, and those that replace them.
pub struct Switch {
    /// The tablets and their seals.
    pub parents: Vec<(TabletId, LogEnd)>,
    /// The records of those that take their place.
    pub children: Vec<ReplicaRecord>,
}

/// A retired tablet whose log a copy continues from.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Ancestor {
    /// Its record.
    pub retired: RetiredRecord,
    /// Disjoint ranges whose rows the copy has from this tablet; none if it has only the tokens.
    /// Ranges that came back later as a copy of newer rows are left out.
    pub ranges: Vec<KeyRange>,
}

/// Records as a change leaves them. It copies only those that it looks at: a server may have thousands.
struct Draft<'a> {
    present: &'a BTreeMap<TabletId, ReplicaRecord>,
    changed: BTreeMap<TabletId, ReplicaRecord>,
}

impl Draft<'_> {
    fn get_mut(&mut self, tablet: &TabletId) -> Option<&mut ReplicaRecord> {
        match self.changed.entry(*tablet) {
            Entry::Occupied(known) => Some(known.into_mut()),
            Entry::Vacant(place) => Some(place.insert(self.present.get(tablet)?.clone())),
        }
    }

    fn put(&mut self, record: ReplicaRecord) {
        self.changed.insert(record.tablet, record);
    }
}

/// The position of one tablet that a flush made durable.
pub struct Flushed {
    /// The tablet.
    pub tablet: TabletId,
    /// Its copy.
    pub replica: ReplicaId,
    /// Everything up to here is on disk.
    pub end: LogEnd,
    /// The epochs of its log up to there, rising.
    pub epochs: Vec<EpochSpan>,
    /// Live rows, about.
    pub rows: u64,
    /// Their bytes, about.
    pub bytes: u64,
}

/// The open prepares and commit records of one copy.
pub struct Checkpointed {
    /// The tablet.
    pub tablet: TabletId,
    /// Its copy.
    pub replica: ReplicaId,
    /// Once they are stored, no transaction needs the entries up to here.
    pub upto: Seq,
    /// None if it never had any.
    pub checkpoint: Option<Arc<Checkpoint>>,
}

impl ReplicaRecords {
    /// The records as they were found at start.
    #[must_use]
    pub fn new(registry: Arc<Registry>, content: RegistryContent) -> Self {
        let RegistryContent { replicas, staged, retired, newest_metadata, .. } = content;
        let (records, succession) = (Mutex::new(replicas), Mutex::new(Succession { staged, retired }));
        let (changing, newest) = (Mutex::new(()), Mutex::new(newest_metadata));
        Self { registry, changing, records, succession, newest, cuts: AtomicU64::new(0) }
    }

    /// The newest metadata that this server was told of.
    #[must_use]
    pub fn newest(&self) -> Option<MetaVersion> {
        *self.newest.lock().expect("no holder of this lock panics")
    }

    /// Notes how new the metadata is that is about to be acted on. Only masters that have all that
    /// was noted before are listened to, so it rises.
    ///
    /// # Errors
    /// When it is not durable; then nothing that the metadata says may be done.
    pub fn note_newest(&self, version: MetaVersion) -> Result<(), RegistryError> {
        let _changing = self.begin_change();
        if self.newest().is_some_and(|newest| newest.index >= version.index) {
            return Ok(());
        }
        let mut batch = RegistryBatch::new();
        batch.set_newest_metadata(version);
        self.registry.commit(batch)?;
        *self.newest.lock().expect("no holder of this lock panics") = Some(version);
        Ok(())
    }

    /// The new tablets that are staged for a sealed one.
    #[must_use]
    pub fn staged(&self, tablet: TabletId) -> Option<StagedRecord> {
        self.succession().staged.get(&tablet).cloned()
    }

    /// The retired tablets whose logs the log of `record` continues from, each before those that
    /// took its place.
    #[must_use]
    pub fn ancestors(&self, record: &ReplicaRecord) -> Vec<Ancestor> {
        let succession = self.succession();
        let mut ancestors: BTreeMap<TabletId, Ancestor> = BTreeMap::new();
        let mut open: BTreeMap<TabletId, Vec<KeyRange>> = BTreeMap::new();
        for parent in &record.parents {
            open.insert(*parent, vec![record.range.clone()]);
        }
        // Ids rise from parents to children, so the tablet with the highest id has all of its ranges by now.
        while let Some((tablet, ranges)) = open.pop_last() {
            let Some(retired) = succession.retired.get(&tablet).cloned() else { continue };
            let own: Vec<KeyRange> =
                ranges.iter().filter_map(|range| range.intersect(&retired.range)).collect();
            // Its tokens came even where its keys did not.
            for parent in retired.parents.iter().filter(|parent| **parent < tablet) {
                open.entry(*parent).or_default().extend(own.iter().cloned());
            }
            ancestors.insert(tablet, Ancestor { retired, ranges: own });
        }
        ancestors.into_values().collect()
    }

    /// Retired tablets.
    #[must_use]
    pub fn retired(&self) -> Vec<RetiredRecord> {
        self.succession().retired.values().cloned().collect()
    }

    /// How many tablets are staged and retired, and how many copies are being built, cut or
    /// removed.
    #[must_use]
    pub fn unfinished(&self) -> (usize, usize, usize) {
        let is_under_way =
            |record: &&ReplicaRecord| record.state != ReplicaState::Active || record.truncating.is_some();
        let (records, succession) = (self.lock(), self.succession());
        let under_way = records.values().filter(is_under_way).count();
        (succession.staged.len(), succession.retired.len(), under_way)
    }

    /// Retired tablets that no copy here continues from any more.
    #[must_use]
    pub fn retired_without_heirs(&self) -> Vec<TabletId> {
        let records = self.lock();
        let active = records.values().filter(|record| record.state == ReplicaState::Active);
        let needed: BTreeSet<TabletId> = active
            .flat_map(|record| self.ancestors(record))
            .map(|ancestor| ancestor.retired.tablet)
            .collect();
        let retired = self.retired().into_iter().map(|retired| retired.tablet);
        retired.filter(|tablet| !needed.contains(tablet)).collect()
    }

    /// Stores what is staged for sealed tablets, or that nothing is any more.
    ///
    /// # Errors
    /// When it is not durable; then no copy is ready.
    pub fn stage(&self, changes: &[(TabletId, Option<StagedRecord>)]) -> Result<(), RegistryError> {
        let _changing = self.begin_change();
        let records = self.lock();
        let is_on_disk =
            |tablet: TabletId| records.get(&tablet).is_some_and(|record| record.kind == TableKind::Durable);
        let stored: Vec<_> = changes.iter().filter(|(tablet, _)| is_on_disk(*tablet)).collect();
        drop(records);
        let mut batch = RegistryBatch::new();
        for (tablet, staged) in stored {
            match staged {
                Some(staged) => batch.put_staged(*tablet, staged),
                None => batch.remove_staged(*tablet),
            };
        }
        failpoint!("split.stage");
        self.registry.commit(batch)?;
        failpoint!("split.staged");
        let mut succession = self.succession();
        for (tablet, staged) in changes {
            match staged {
                Some(staged) => drop(succession.staged.insert(*tablet, staged.clone())),
                None => drop(succession.staged.remove(tablet)),
            }
        }
        Ok(())
    }

    /// Lets others take the place of tablets: all in one batch (m30).
    ///
    /// # Errors
    /// When it is not durable; then everything is as it was.
    pub fn switch(&self, switch: Switch) -> Result<(), RegistryError> {
        let _changing = self.begin_change();
        let retired = |(tablet, seal): &(TabletId, LogEnd)| {
            let ReplicaRecord { kind, range, flushed, parents, built, .. } = self.get(*tablet)?;
            Some(RetiredRecord { tablet: *tablet, kind, range, seal: *seal, flushed, parents, built })
        };
        let retired: Vec<RetiredRecord> = switch.parents.iter().filter_map(retired).collect();
        if retired.len() < switch.parents.len() {
            return Ok(()); // a parent is no longer here: the children are not made of it
        }
        let mut batch = RegistryBatch::new();
        for parent in &retired {
            if parent.kind == TableKind::Durable {
                batch.remove_replica(parent.tablet).remove_staged(parent.tablet).put_retired(parent);
            }
        }
        for child in &switch.children {
            batch.put_replica(child).put_checkpoint(child, None);
        }
        failpoint!("split.switch");
        self.registry.commit(batch)?;
        failpoint!("split.switched");
        let (mut records, mut succession) = (self.lock(), self.succession());
        for parent in retired {
            records.remove(&parent.tablet);
            succession.staged.remove(&parent.tablet);
            succession.retired.insert(parent.tablet, parent);
        }
        records.extend(switch.children.into_iter().map(|child| (child.tablet, child)));
        Ok(())
    }

    /// Forgets retired tablets whose logs are gone.
    ///
    /// # Errors
    /// When that is not durable; they are forgotten later.
    pub fn forget_retired(&self, tablets: &[TabletId]) -> Result<(), RegistryError> {
        let _changing = self.begin_change();
        let mut batch = RegistryBatch::new();
        let succession = self.succession();
        let is_stored = |tablet: &&TabletId| {
            succession.retired.get(tablet).is_some_and(|retired| retired.kind == TableKind::Durable)
        };
        for tablet in tablets.iter().filter(is_stored) {
            batch.remove_retired(*tablet);
        }
        drop(succession);
        failpoint!("retired.forget");
        self.registry.commit(batch)?;
        failpoint!("retired.forgotten");
        self.succession().retired.retain(|tablet, _| !tablets.contains(tablet));
        Ok(())
    }

    /// Notes that the rows of retired tablets are durable. Called before `flushed` when one
    /// flush has served both: a child never counts as flushed beyond its base before its parent
    /// is.
    ///
    /// # Errors
    /// When it is not stored: then nothing may be deleted because of it.
    pub fn retired_flushed(&self, tablets: &[TabletId]) -> Result<(), RegistryError> {
        let _changing = self.begin_change();
        let mut changed = Vec::new();
        for retired in tablets.iter().filter_map(|tablet| self.succession().retired.get(tablet).cloned()) {
            changed.push(RetiredRecord { flushed: retired.seal, ..retired });
        }
        if changed.is_empty() {
            return Ok(());
        }
        failpoint!("retired.flushed");
        let mut batch = RegistryBatch::new();
        for retired in &changed {
            batch.put_retired(retired);
        }
        self.registry.commit(batch)?;
        self.succession().retired.extend(changed.into_iter().map(|retired| (retired.tablet, retired)));
        Ok(())
    }

    /// All records, tombstoned ones too.
    #[must_use]
    pub fn all(&self) -> Vec<ReplicaRecord> {
        self.lock().values().cloned().collect()
    }

    /// Adds records, or replaces them.
    ///
    /// # Errors
    /// When they are not durable.
    pub fn put(&self, new: Vec<ReplicaRecord>) -> Result<(), RegistryError> {
        self.change(|records, touched| {
            for record in new {
                touched.push(record.tablet);
                records.put(record);
            }
        })
    }

    /// The tablets whose records `wanted` picks.
    #[must_use]
    pub fn pick(&self, wanted: impl Fn(&ReplicaRecord) -> bool) -> Vec<TabletId> {
        self.lock().values().filter(|record| wanted(record)).map(|record| record.tablet).collect()
    }

    /// The record of a tablet's copy here.
    #[must_use]
    pub fn get(&self, tablet: TabletId) -> Option<ReplicaRecord> {
        self.lock().get(&tablet).cloned()
    }

    /// Notes that a copy is built: its rows and its log are those of the source up to `end`.
    /// It gets the checkpoint of `tried`. None when the record is no longer that of this try.
    ///
    /// # Errors
    /// When that is not durable; then it is built again.
    pub fn end_bootstrap(
        &self,
        tried: &ReplicaRecord,
        built: &Flushed,
        tokens_from_ms: u64,
    ) -> Result<Option<ReplicaRecord>, RegistryError> {
        failpoint!("bootstrap.whole");
        let mut ended = None;
        self.change(|records, touched| {
            let record = records.get_mut(&tried.tablet);
            let is_meant =
                |record: &&mut ReplicaRecord| (record.replica, record.state) == (tried.replica, tried.state);
            if let Some(record) = record.filter(is_meant) {
                record.state = ReplicaState::Active;
                record.flushed = built.end;
                record.checkpoint.clone_from(&tried.checkpoint);
                record.built = Some(Built { at: built.end.pos, tokens_from_ms });
                record.epochs = latest(&built.epochs);
                (record.rows_estimate, record.bytes_estimate) = (built.rows, built.bytes);
                touched.push(tried.tablet);
                ended = Some(record.clone());
            }
        })?;
        failpoint!("bootstrap.done");
        Ok(ended)
    }

    /// Notes what a copy holds that was filled from a backup.
    ///
    /// # Errors
    /// When that is not durable.
    pub fn sized(
        &self,
        (tablet, replica): (TabletId, ReplicaId),
        rows: u64,
        bytes: u64,
    ) -> Result<(), RegistryError> {
        self.change(|records, touched| {
            if let Some(record) = records.get_mut(&tablet).filter(|record| record.replica == replica) {
                (record.rows_estimate, record.bytes_estimate) = (rows, bytes);
                touched.push(tablet);
            }
        })
    }

    /// Stores promises: nothing below them is accepted any more.
    ///
    /// # Errors
    /// When they are not durable; they must not be acted on.
    pub fn promise(&self, promises: &[(TabletId, Epoch)]) -> Result<(), RegistryError> {
        failpoint!("promise.record");
        self.change(|records, touched| {
            for (tablet, epoch) in promises {
                if let Some(record) = records.get_mut(tablet) {
                    record.promised_epoch = record.promised_epoch.max(*epoch);
                    touched.push(*tablet);
                }
            }
        })?;
        failpoint!("promise.recorded");
        Ok(())
    }

    /// How many cuts were begun so far; asked before positions are noted for `flushed`.
    #[must_use]
    pub fn cuts(&self) -> u64 {
        self.cuts.load(Ordering::Acquire)
    }

    /// Stores what a flush that has returned made durable. False if a log was cut since `cuts` was read: then
    /// the caller must note the positions again.
    ///
    /// # Errors
    /// When it is not stored: then nothing may be purged because of it.
    pub fn flushed(&self, cuts: u64, flushed: &[Flushed]) -> Result<bool, RegistryError> {
        if self.cuts() != cuts {
            return Ok(false);
        }
        failpoint!("flush.record");
        let stored = self.change(|records, touched| {
            for Flushed { tablet, replica, end, epochs, rows, bytes } in flushed {
                // A cut that is under way has lowered the position; another copy of the tablet
                // may have taken the place of the one that was flushed.
                let is_meant = |record: &&mut ReplicaRecord| {
                    record.truncating.is_none()
                        && record.replica == *replica
                        && record.state == ReplicaState::Active
                };
                let record = records.get_mut(tablet).filter(is_meant);
                if let Some(record) = record.filter(|_| self.cuts() == cuts) {
                    record.epochs = latest(epochs);
                    record.flushed = *end;
                    record.rows_estimate = *rows;
                    record.bytes_estimate = *bytes;
                    touched.push(*tablet);
                }
            }
        });
        stored.map(|()| self.cuts() == cuts)
    }

    /// Stores the checkpoints that have changed. The rows up to their positions are flushed.
    ///
    /// # Errors
    /// When they are not stored: then nothing may be purged because of them.
    pub fn checkpointed(&self, all: &[Checkpointed]) -> Result<(), RegistryError> {
        let is_new = |copy: &&Checkpointed| {
            self.lock().get(&copy.tablet).is_some_and(|record| record.checkpoint != copy.checkpoint)
        };
        let changed: Vec<&Checkpointed> = all.iter().filter(is_new).collect();
        if changed.is_empty() {
            return Ok(());
        }
        failpoint!("checkpoint.write");
        self.change(|records, touched| {
            for Checkpointed { tablet, replica, checkpoint, .. } in changed {
                if let Some(record) = records.get_mut(tablet)
                    && (record.replica, record.state) == (*replica, ReplicaState::Active)
                {
                    record.checkpoint.clone_from(checkpoint);
                    touched.push(*tablet);
                }
            }
        })?;
        failpoint!("checkpoint.written");
        Ok(())
    }

    /// Notes cuts before anything of them is done: the last entry that stays, how far its rows
    /// are still good, the last entry that goes.
    ///
    /// # Errors
    /// When that is not durable; then nothing may be cut.
    pub fn begin_cuts(&self, cuts: &[(TabletId, Truncation, LogEnd)]) -> Result<(), RegistryError> {
        failpoint!("cut.note");
        self.cuts.fetch_add(1, Ordering::AcqRel);
        self.change(|records, touched| {
            for (tablet, truncation, applied) in cuts {
                if let Some(record) = records.get_mut(tablet) {
                    record.truncating = Some(*truncation);
                    if applied.pos.seq < record.flushed.pos.seq {
                        record.flushed = *applied;
                    }
                    record.epochs.retain(|span| span.first <= truncation.keep.pos.seq);
                    touched.push(*tablet);
                }
            }
        })
    }

    /// Notes that cuts are over.
    ///
    /// # Errors
    /// When that is not durable; they run again at the next start.
    pub fn end_cuts(&self, tablets: &[TabletId]) -> Result<(), RegistryError> {
        failpoint!("cut.clear");
        self.change(|records, touched| {
            for tablet in tablets {
                if let Some(record) = records.get_mut(tablet) {
                    record.truncating = None;
                    touched.push(*tablet);
                }
            }
        })?;
        failpoint!("cut.done");
        Ok(())
    }

    /// How far the rows of a tablet are durable, as last recorded.
    #[must_use]
    pub fn flushed_end(&self, tablet: TabletId) -> LogEnd {
        self.lock().get(&tablet).map(|record| record.flushed).unwrap_or_default()
    }

    /// Stores the longest lease that was ever promised here (m21).
    ///
    /// # Errors
    /// When it is not durable; then nothing may be promised.
    pub fn promise_lease(&self, lease_ms: u64) -> Result<(), RegistryError> {
        let mut batch = RegistryBatch::new();
        batch.set_lease_ms_max(lease_ms);
        self.registry.commit(batch)
    }

    /// The end of the parent's log that a tablet's own continues from.
    #[must_use]
    pub fn base(&self, tablet: TabletId) -> LogEnd {
        self.lock().get(&tablet).map(|record| record.base).unwrap_or_default()
    }

    /// Marks copies as gone: their rows are to be cleared, and they never come back.
    ///
    /// # Errors
    /// When the marks are not durable.
    pub fn tombstone(&self, tablets: &[TabletId]) -> Result<(), RegistryError> {
        failpoint!("remove.tombstone");
        self.change(|records, touched| {
            for tablet in tablets {
                if let Some(record) = records.get_mut(tablet) {
                    record.state = ReplicaState::Tombstoned;
                    touched.push(*tablet);
                }
            }
        })
    }

    /// Forgets copies whose rows are cleared.
    ///
    /// # Errors
    /// When that is not durable; they are cleared again at the next start.
    pub fn forget(&self, tablets: &[TabletId]) -> Result<(), RegistryError> {
        let _changing = self.begin_change();
        let mut batch = RegistryBatch::new();
        let is_stored =
            |tablet: &&TabletId| self.get(**tablet).is_none_or(|record| record.kind == TableKind::Durable);
        for tablet in tablets.iter().filter(is_stored) {
            batch.remove_replica(*tablet).remove_staged(*tablet);
        }
        failpoint!("remove.forget");
        self.registry.commit(batch)?;
        failpoint!("remove.forgotten");
        let (mut records, mut succession) = (self.lock(), self.succession());
        succession.staged.retain(|tablet, _| !tablets.contains(tablet));
        records.retain(|tablet, _| !tablets.contains(tablet));
        Ok(())
    }

    /// Changes copies, makes them durable, and only then takes them for true.
    fn change(&self, change: impl FnOnce(&mut Draft<'_>, &mut Vec<TabletId>)) -> Result<(), RegistryError> {
        let _changing = self.begin_change();
        let records = self.lock();
        let mut draft = Draft { present: &records, changed: BTreeMap::new() };
        let mut touched = Vec::new();
        change(&mut draft, &mut touched);
        let changed = draft.changed;
        drop(records);
        let mut batch = RegistryBatch::new();
        for record in touched.iter().filter_map(|tablet| changed.get(tablet)) {
            batch.put_replica(record).put_checkpoint(record, self.get(record.tablet).as_ref());
        }
        if !batch.is_empty() {
            self.registry.commit(batch)?;
        }
        self.lock().extend(changed);
        Ok(())
    }

    fn begin_change(&self) -> MutexGuard<'_, ()> {
        self.changing.lock().expect("no holder of this lock panics")
    }

    fn succession(&self) -> MutexGuard<'_, Succession> {
        self.succession.lock().expect("no holder of this lock panics")
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<TabletId, ReplicaRecord>> {
        self.records.lock().expect("no holder of this lock panics")
    }
}

/// The epochs that a record keeps: the latest, in whose logs copies may still differ.
fn latest(epochs: &[EpochSpan]) -> Vec<EpochSpan> {
    epochs[epochs.len().saturating_sub(crate::limits::EPOCHS_KEPT)..].to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::EPOCHS_PER_REPLICA_MAX;
    use bytes::Bytes;
    use ebla_kernel::ids::TableId;
    use std::fs;
    use std::os::unix::fs::symlink;
    use std::thread::sleep;
    use std::time::{Duration, Instant};

    fn range(from: &'static str, to: &'static str) -> KeyRange {
        let bytes = |key: &'static str| Bytes::from_static(key.as_bytes());
        KeyRange::new(bytes(from), Some(to).filter(|to| !to.is_empty()).map(bytes)).unwrap()
    }

    fn retired(tablet: u64, range: KeyRange, parents: &[u64]) -> RetiredRecord {
        let (seal, flushed) = (LogEnd::default(), LogEnd::default());
        let parents = parents.iter().copied().map(TabletId).collect();
        let kind = TableKind::Durable;
        RetiredRecord { tablet: TabletId(tablet), kind, range, seal, flushed, parents, built: None }
    }

    fn record(tablet: u64, range: KeyRange, parents: &[u64]) -> ReplicaRecord {
        ReplicaRecord {
            range,
            parents: parents.iter().copied().map(TabletId).collect(),
            ..ReplicaRecord::blank(TabletId(tablet), TableId(1), ReplicaId(tablet))
        }
    }

    /// Tablet 1 was split into 2 and 3, these were merged into 4, that was split into 5 and 6.
    #[test]
    fn an_ancestor_is_read_once_for_the_keys_that_came_from_it_here() {
        let dir = tempfile::tempdir().unwrap();
        let (registry, mut content) = Registry::open(dir.path()).unwrap();
        // The copy of 3 had gone and came back as a copy: here it is made of nothing.
        let known = [
            retired(1, range("", ""), &[]),
            retired(2, range("", "m"), &[1]),
            retired(3, range("m", ""), &[]),
            retired(4, range("", ""), &[2, 3]),
        ];
        content.retired = known.into_iter().map(|retired| (retired.tablet, retired)).collect();
        content.replicas.insert(TabletId(5), record(5, range("", "t"), &[4]));
        let replicas = ReplicaRecords::new(Arc::new(registry), content);
        let ancestors = |record: &ReplicaRecord| -> Vec<(u64, Vec<KeyRange>)> {
            replicas.ancestors(record).into_iter().map(|it| (it.retired.tablet.0, it.ranges)).collect()
        };
        let low = ancestors(&replicas.get(TabletId(5)).unwrap());
        let wanted = [
            (1, vec![range("", "m")]),
            (2, vec![range("", "m")]),
            (3, vec![range("m", "t")]),
            (4, vec![range("", "t")]),
        ];
        assert_eq!(low, wanted);
        let high = ancestors(&record(6, range("t", ""), &[4]));
        // Tokens are those of all of them.
        let (none, own) = (Vec::new(), vec![range("t", "")]);
        assert_eq!(high, [(1, none.clone()), (2, none), (3, own.clone()), (4, own)]);
        assert!(replicas.retired_without_heirs().is_empty());
    }

    #[test]
    fn a_change_counts_once_it_is_durable_and_touches_no_other_copy() {
        let dir = tempfile::tempdir().unwrap();
        let (registry, mut content) = Registry::open(dir.path()).unwrap();
        for known in [record(1, range("", "m"), &[]), record(2, range("m", ""), &[])] {
            content.replicas.insert(known.tablet, known);
        }
        let replicas = ReplicaRecords::new(Arc::new(registry), content);
        let promised = |tablet| replicas.get(TabletId(tablet)).map(|record| record.promised_epoch.0);
        // The second word of a tablet finds what the first one has changed.
        let promises = [(1, 4), (1, 3), (9, 5)].map(|(tablet, epoch)| (TabletId(tablet), Epoch(epoch)));
        replicas.promise(&promises).unwrap();
        assert_eq!((promised(1), promised(2), promised(9)), (Some(4), Some(1), None));
        let epochs = vec![EpochSpan { epoch: Epoch(1), first: Seq(1) }; EPOCHS_PER_REPLICA_MAX + 1];
        let refused =
            ReplicaRecord { promised_epoch: Epoch(7), epochs, ..replicas.get(TabletId(1)).unwrap() };
        assert!(replicas.put(vec![refused]).is_err());
        assert_eq!(promised(1), Some(4));
        drop(replicas);
        let (_, stored) = Registry::open(dir.path()).unwrap();
        assert_eq!(stored.replicas.keys().collect::<Vec<_>>(), [&TabletId(1)]);
    }

    #[test]
    fn a_change_waits_for_a_full_disk() {
        let dir = tempfile::tempdir().unwrap();
        let (registry, content) = Registry::open(dir.path()).unwrap();
        let replicas = ReplicaRecords::new(Arc::new(registry), content);
        let names = fs::read_dir(dir.path()).unwrap().map(|file| file.unwrap().file_name());
        let numbers = names.filter_map(|name| {
            name.to_string_lossy().split(['-', '.']).find_map(|part| part.parse::<u64>().ok())
        });
        // The engine's next log is on a disk without space, and the one after that is not.
        let next = dir.path().join(format!("{:06}.log", numbers.max().unwrap() + 1));
        symlink("/dev/full", &next).unwrap();
        let long = |tablet: u64| {
            let start = vec![b'k'; 1024 * 1024];
            record(tablet, KeyRange::new(start.into(), None).unwrap(), &[])
        };
        for tablet in 1..=8 {
            replicas.put(vec![long(tablet)]).unwrap();
        }
        let began = Instant::now();
        while fs::symlink_metadata(&next).is_ok() {
            assert!(began.elapsed() < ebla_tiers::DEADLINE, "the engine has not used that log");
            sleep(Duration::from_millis(5));
        }
        drop(replicas);
        let (_, stored) = Registry::open(dir.path()).unwrap();
        assert_eq!(stored.replicas.len(), 8);
    }

    #[test]
    fn all_parents_are_retired_with_the_same_batch_or_none_is() {
        let dir = tempfile::tempdir().unwrap();
        let (registry, mut content) = Registry::open(dir.path()).unwrap();
        for parent in [record(1, range("", "m"), &[]), record(2, range("m", ""), &[])] {
            content.replicas.insert(parent.tablet, parent);
        }
        let replicas = ReplicaRecords::new(Arc::new(registry), content);
        let switch = |parents: &[u64]| Switch {
            parents: parents.iter().map(|parent| (TabletId(*parent), LogEnd::default())).collect(),
            children: vec![record(3, range("", ""), parents)],
        };
        replicas.switch(switch(&[1, 9])).unwrap();
        assert!(replicas.get(TabletId(1)).is_some() && replicas.get(TabletId(3)).is_none());
        replicas.switch(switch(&[1, 2])).unwrap();
        assert!(replicas.get(TabletId(1)).is_none() && replicas.get(TabletId(2)).is_none());
        let child = replicas.get(TabletId(3)).unwrap();
        let ancestors: Vec<u64> =
            replicas.ancestors(&child).iter().map(|ancestor| ancestor.retired.tablet.0).collect();
        assert_eq!(ancestors, [1, 2]);
    }
}
