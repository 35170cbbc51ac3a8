//! Assignments: the masters say which copies this server has, and this file creates, switches and
//! removes them.
//!
//! The order survives a crash anywhere. First the version of the metadata is recorded. A copy is
//! recorded before its first promise. A tombstone is recorded before the first row is cleared, and
//! forgotten after the last. Rows are cleared only when the masters name their copy as gone; an
//! assignment that leaves the copy out is not enough. `assignments/removing.rs` lets copies go,
//! and `assignments/members.rs` knows the servers that share them.

mod members;
mod removing;

use self::members::Members;
use crate::control::bootstrap::{Arrivals, Received, Target};
use crate::copies::recovery::RecoveredReplica;
use crate::copies::resume::Resumption;
use crate::features::journals::Heir;
use crate::limits;
use crate::request::Node;
use crate::storage::error::Error;
use crate::storage::oplog::Oplog;
use crate::storage::registry::{
    EpochSpan, RegistryError, ReplicaRecord, ReplicaState, StagedRecord, kept_checkpoint,
};
use crate::storage::replica_records::{ReplicaRecords, Switch};
use crate::tablet::garbage_notes::GarbageNotes;
use crate::tablet::journal_state::{CopyJournal, Journals};
use crate::tablet::owed::Owed;
use crate::tablet::pipeline::{Appointed, Control, PeerMessages};
use crate::tablet::removal::Removals;
use crate::tablet::succession::tombstones_of;
use crate::tablet::tablets::{Directory, HandleSpec, TabletHandle};
use ebla_failpoints::failpoint;
use ebla_kernel::ancestry::Ancestry;
use ebla_kernel::entry::{LogEnd, SealedChild};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{
    Attempt, ConfigVersion, Epoch, Incarnation, Lineage, ReplicaId, Seq, ServerId, TableId, TabletId,
};
use ebla_kernel::limits::TOKEN_CLOCK_SLACK_MS;
use ebla_kernel::meta::{Parent, TableKind};
use ebla_kernel::range::KeyRange;
use ebla_kernel::range_tombstones::RangeTombstones;
use ebla_kernel::tablet::token::TokenTable;
use ebla_kernel::tablet::{Membership, Quorum, Recovered, Seals, Tablet};
use ebla_proto::convert;
use ebla_proto::history::version;
use ebla_proto::shape::shape;
use ebla_proto::split::parent;
use ebla_proto::v1;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use tokio::sync::{Semaphore, mpsc, oneshot, watch};
use tracing::{info, warn};

/// The copies of this server.
pub struct AssignedReplicas {
    node: Arc<Node>,
    replicas: Arc<ReplicaRecords>,
    oplog: Arc<Oplog>,
    /// What this server owes as a deposed leader.
    pub owed: Arc<Owed>,
    resumption: Arc<Resumption>,
    /// This run of the process; 0 until a master has numbered it.
    incarnation: AtomicU64,
    /// The servers that hold copies of each tablet here.
    members: Mutex<Members>,
    /// Names rows in the row cache; a copy that comes again gets a new one.
    next_generation: AtomicU64,
    /// Copies that the masters have no word for.
    unclaimed: Mutex<BTreeSet<TabletId>>,
    /// Held while the directory changes.
    changing: tokio::sync::Mutex<()>,
    /// Copies that were let go.
    removals: Removals,
    /// Copies that are being built.
    arrivals: Arrivals,
    /// One permit for each copy that is fetched.
    building: Arc<Semaphore>,
    target: Target,
    /// Told when the server must end.
    failed: mpsc::UnboundedSender<Error>,
}

impl AssignedReplicas {
    /// Takes the recovered copies in. [`Self::register`] must follow before any order of a master.
    #[must_use]
    pub fn new(
        target: Target,
        resumption: Arc<Resumption>,
        recovered: Vec<RecoveredReplica>,
        owed: Owed,
        failed: mpsc::UnboundedSender<Error>,
    ) -> Self {
        let set = Self {
            node: Arc::clone(&target.node),
            replicas: Arc::clone(&target.replicas),
            oplog: Arc::clone(&target.oplog),
            owed: Arc::new(owed),
            resumption,
            incarnation: AtomicU64::new(0),
            next_generation: AtomicU64::new(1),
            members: Mutex::default(),
            unclaimed: Mutex::default(),
            changing: tokio::sync::Mutex::default(),
            removals: Removals::new(
                Arc::clone(&target.node.reader.store),
                Arc::clone(&target.replicas),
                Arc::clone(&target.oplog),
            ),
            arrivals: Arrivals::default(),
            building: Arc::new(Semaphore::new(limits::BOOTSTRAPS_IN_MAX)),
            target,
            failed,
        };
        let mut directory = Directory::default();
        for replica in recovered {
            set.node.clock.raise(replica.end.ts);
            directory.insert(set.install(replica));
        }
        set.node.directory.store(Arc::new(directory));
        set
    }

    /// Takes the number that the masters have given this run.
    pub fn register(&self, incarnation: Incarnation) {
        self.incarnation.store(incarnation.0, Ordering::Release);
        self.node.sequencers.send_all(|| Control::Registered(incarnation));
    }

    fn incarnation(&self) -> Incarnation {
        Incarnation(self.incarnation.load(Ordering::Acquire))
    }

    /// Makes the assignments of a master so.
    ///
    /// # Errors
    /// When the registry or a store fails: the server must end.
    pub async fn assign(self: &Arc<Self>, assignments: v1::Assignments) -> Result<(), Error> {
        self.note_newest(&assignments).await?;
        self.owed.hear(&assignments);
        let has_news = !(assignments.assignments.is_empty() && assignments.removed_tablet_ids.is_empty());
        if !assignments.full && !has_news {
            return Ok(());
        }
        let assigned = assignments.assignments.iter().filter_map(read_assignment);
        // A copy whose data is gone is never made again under its old name (m16).
        let (lost, assigned): (Vec<Assigned>, Vec<Assigned>) = assigned.partition(|copy| copy.is_lost);
        for copy in lost.into_iter().filter(|copy| copy.is_crdt) {
            self.finish_lost(copy.table, copy.replica, copy.range);
        }
        self.switch_committed(&assigned).await?;
        let gone = self.gone(&assignments, &assigned);
        if assignments.full {
            self.note_unclaimed(&assigned, &gone);
        } else {
            self.unclaimed
                .lock()
                .expect("no holder of this lock panics")
                .retain(|tablet| !gone.contains(tablet));
        }
        for tablet in &gone {
            self.arrivals.cancel(*tablet).await;
        }
        if !gone.is_empty() {
            let _changing = self.changing.lock().await;
            self.remove(gone).await?;
        }
        // Another copy of a tablet begins when nothing more comes of the one before.
        let tablets: Vec<TabletId> = assigned.iter().map(|assigned| assigned.tablet).collect();
        self.removals.until_left(&tablets).await;
        let _changing = self.changing.lock().await;
        self.create(&assigned).await?;
        self.node.require_definitions(&assignments.assignments);
        self.attach_journals(&assigned);
        self.meet_servers(&assigned);
        let leaders: Vec<_> = assigned.iter().filter_map(Assigned::sole_epoch).collect();
        if !leaders.is_empty() {
            self.resumption.appoint(leaders).await?;
        }
        let has_lost_writes = crate::storage::accepted_loss::is_recent(self.node.disk.path());
        let appointed =
            assigned.into_iter().filter_map(|it| it.appointed(self.incarnation(), has_lost_writes));
        self.node.sequencers.send_each(appointed.collect(), Control::Appoint);
        Ok(())
    }

    /// Gives their journals to copies whose tables let every copy take writes.
    fn attach_journals(&self, assigned: &[Assigned]) {
        let directory = self.node.directory.load();
        for assigned in assigned.iter().filter(|assigned| assigned.is_crdt) {
            self.node.journals.expect(assigned.table);
            if let Some(handle) = directory.tablet(assigned.tablet) {
                self.node.journals.attach(&self.node, handle);
            }
        }
    }

    /// Lets others take the place of tablets here for which metadata has committed that.
    async fn switch_committed(&self, assigned: &[Assigned]) -> Result<(), Error> {
        let committed = self.committed(assigned);
        if committed.is_empty() {
            return Ok(());
        }
        let _changing = self.changing.lock().await;
        for committed in committed {
            self.switch(committed).await?;
        }
        Ok(())
    }

    /// The sealed tablets here whose place others have taken, for exactly the attempt that is
    /// staged in all of them (m30).
    fn committed(&self, assigned: &[Assigned]) -> Vec<Committed> {
        let directory = self.node.directory.load();
        let mut committed: BTreeMap<TabletId, Committed> = BTreeMap::new();
        for child in assigned {
            let staged = |parent: &Parent| {
                let handle = Arc::clone(directory.tablet(parent.tablet)?);
                let staged = self.replicas.staged(parent.tablet)?;
                let is_meant = (staged.seal.attempt, staged.end) == (parent.attempt, parent.seal);
                is_meant.then_some((handle, staged))
            };
            let Some(first) = child.parents.first() else { continue };
            let parents: Option<Vec<_>> = child.parents.iter().map(staged).collect();
            if let Some(parents) = parents {
                let (epoch, ancestry) = (first.epoch, child.ancestry);
                committed.insert(first.tablet, Committed { parents, epoch, ancestry });
            }
        }
        committed.into_values().collect()
    }

    /// Lets others take the place of tablets: their cores give up, one registry batch retires
    /// them and makes the children, and their cores continue from them. A child that is not this
    /// server's any more is removed like any other copy.
    async fn switch(&self, committed: Committed) -> Result<(), Error> {
        let serves = committed.parents.iter().any(|(parent, _)| parent.serving().is_some());
        for (parent, _) in committed.parents.iter().filter(|_| serves) {
            parent.successor_wait.begin(self.node.clock.tick());
        }
        let mut cores = Vec::new();
        for (parent, staged) in &committed.parents {
            let (done, core) = oneshot::channel();
            self.node.sequencers.send(parent.id, Control::Retire(parent.id, done));
            let Ok(Some(core)) = core.await else { return Ok(()) }; // the server ends
            cores.push((core, staged.end));
        }
        let children = committed.children(&cores);
        let records: Vec<ReplicaRecord> = children.iter().map(|(record, _)| record.clone()).collect();
        self.keep_in_memory(&records);
        let mut journals = committed.journals(&self.node.journals, &records).await?;
        let seals = committed.parents.iter().map(|(parent, staged)| (parent.id, staged.end)).collect();
        let switch = Switch { parents: seals, children: records };
        self.change_records(move |replicas| replicas.switch(switch)).await?;
        let mut directory = Directory::clone(&self.node.directory.load());
        // The parent has noted its garbage if it has applied all entries. The range tombstones of two parents may
        // become garbage by their merge.
        let garbage = match &committed.parents[..] {
            [(parent, staged)] if parent.applied_seq() >= staged.end.pos.seq => parent.garbage_due(),
            _ => None,
        };
        let parents: Vec<_> = committed.parents.into_iter().map(|(parent, _)| parent).collect();
        let (mut rows, mut bytes) = (0, 0);
        for parent in &parents {
            directory.remove(parent.id);
            self.members().forget(parent.id);
            let size = parent.size.get();
            (rows, bytes) = (rows + size.0, bytes + size.1);
        }
        let (share, names) = (children.len() as u64, (names(&parents), children.len()));
        for (place, (record, tablet)) in (0..).zip(children) {
            let spec = self.child_spec(&record, tombstones_of(&parents, &record.range));
            let handle = Arc::new(TabletHandle::succeeding(spec, &parents));
            // The remainders go to the last children, so that the sums stay.
            handle.size.set((rows + place) / share, (bytes + place) / share);
            handle.size.doubt_all();
            handle.size.inherit_garbage(garbage);
            if serves {
                handle.successor_wait.begin(self.node.clock.tick());
            }
            directory.insert(Arc::clone(&handle));
            match journals.remove(&handle.id) {
                Some(journal) => self.node.journals.begin(&self.node, &handle, journal),
                None => self.node.journals.attach_expected(&self.node, &handle),
            }
            self.node.sequencers.send(handle.id, Control::Install(Box::new(tablet), handle));
        }
        self.node.directory.store(Arc::new(directory));
        parents.iter().for_each(|parent| self.node.journals.replaced(parent));
        info!(tablets = names.0, children = names.1, "split or merge applied");
        Ok(())
    }

    /// The handle of a child for readers: everything up to its base is applied.
    fn child_spec(&self, record: &ReplicaRecord, tombstones: RangeTombstones) -> HandleSpec {
        HandleSpec {
            id: record.tablet,
            table: record.table,
            kind: record.kind,
            range: record.range.clone(),
            replica: record.replica,
            generation: self.next_generation.fetch_add(1, Ordering::Relaxed),
            tombstones,
            applied: record.base,
            end: record.base,
            epochs: record.epochs.iter().map(|span| (span.epoch, span.first)).collect(),
            ancestry: record.ancestry,
            base: record.base,
        }
    }

    /// Makes it durable how new the metadata is, before anything that it says is done.
    async fn note_newest(&self, assignments: &v1::Assignments) -> Result<(), Error> {
        let Some(newest) = assignments.newest.map(version) else { return Ok(()) };
        self.change_records(move |replicas| replicas.note_newest(newest)).await
    }

    /// Changes records on a thread that may wait for the disk.
    async fn change_records(
        &self,
        change: impl FnOnce(&ReplicaRecords) -> Result<(), RegistryError> + Send + 'static,
    ) -> Result<(), Error> {
        let replicas = Arc::clone(&self.replicas);
        let changed = tokio::task::spawn_blocking(move || change(&replicas)).await;
        changed.map_err(|error| Error::Fatal { what: format!("registry ({error})") })?.map_err(Error::from)
    }

    /// Tablets whose copy here is to go, as far as the registry has one: metadata has removed it, or names a
    /// later copy of the tablet here. Copies that the metadata does not mention stay.
    fn gone(&self, assignments: &v1::Assignments, assigned: &[Assigned]) -> Vec<TabletId> {
        let wanted: BTreeMap<TabletId, ReplicaId> =
            assigned.iter().map(|assigned| (assigned.tablet, assigned.replica)).collect();
        let removed: BTreeSet<u64> = assignments.removed_tablet_ids.iter().copied().collect();
        let is_gone = |record: &ReplicaRecord| match wanted.get(&record.tablet) {
            Some(replica) => *replica > record.replica,
            None => removed.contains(&record.tablet.0),
        };
        let named: BTreeSet<TabletId> =
            wanted.keys().copied().chain(removed.iter().copied().map(TabletId)).collect();
        named.into_iter().filter(|tablet| self.replicas.get(*tablet).as_ref().is_some_and(is_gone)).collect()
    }

    /// Notes the copies that metadata neither wants here nor has removed: they stay, unserved, and
    /// no other copy is made over their keys.
    fn note_unclaimed(&self, assigned: &[Assigned], gone: &[TabletId]) {
        let wanted = assigned.iter().map(|assigned| assigned.tablet);
        let spoken_of: BTreeSet<TabletId> = wanted.chain(gone.iter().copied()).collect();
        let is_unclaimed = |record: &ReplicaRecord| {
            record.state == ReplicaState::Active && !spoken_of.contains(&record.tablet)
        };
        let unclaimed: BTreeSet<TabletId> = self.replicas.pick(is_unclaimed).into_iter().collect();
        let mut known = self.unclaimed.lock().expect("no holder of this lock panics");
        if !unclaimed.is_empty() && *known != unclaimed {
            info!(tablets = ?unclaimed, "the masters do not mention these copies: they stay on disk");
        }
        *known = unclaimed;
    }

    /// Whether a copy that stays without a word holds keys of one that is to begin.
    fn is_in_the_way(&self, assigned: &Assigned) -> bool {
        let unclaimed = self.unclaimed.lock().expect("no holder of this lock panics");
        let overlaps =
            |record: ReplicaRecord| record.table == assigned.table && record.range.overlaps(&assigned.range);
        let mut others = unclaimed.iter().filter(|tablet| **tablet != assigned.tablet);
        let found = others.find(|tablet| self.replicas.get(**tablet).is_some_and(overlaps));
        if let Some(other) = found {
            warn!(tablet = %assigned.tablet, %other, "cannot start a copy: another one still has its keys");
        }
        found.is_some()
    }

    /// Connects to the servers that hold copies of what is here.
    fn meet_servers(&self, assigned: &[Assigned]) {
        let directory = self.node.directory.load();
        let mut members = self.members();
        let is_here = |it: &&Assigned| directory.tablet(it.tablet).is_some() || self.arrivals.has(it.tablet);
        for assigned in assigned.iter().filter(is_here) {
            members.set(assigned.tablet, assigned.membership.members.values().copied().collect());
        }
        let own = self.node.peers.identity().map(|own| own.run.server);
        let others = members.servers().filter(|server| Some(*server) != own);
        self.node.peers.want(&others.collect(), &self.node.leases);
    }

    fn members(&self) -> MutexGuard<'_, Members> {
        self.members.lock().expect("no holder of this lock panics")
    }

    /// Adds the copies that are not here yet. A new one promises the present epoch (m23).
    /// One that others have had entries of is built from their rows first.
    async fn create(self: &Arc<Self>, assigned: &[Assigned]) -> Result<(), Error> {
        let directory = self.node.directory.load_full();
        let is_new = |assigned: &&Assigned| {
            directory.tablet(assigned.tablet).is_none()
                && !self.arrivals.has(assigned.tablet)
                && !self.is_in_the_way(assigned)
        };
        let new: Vec<&Assigned> = assigned.iter().filter(is_new).collect();
        if new.is_empty() {
            return Ok(());
        }
        let record = |assigned: &&Assigned| assigned.new_record(self.replicas.get(assigned.tablet).as_ref());
        let records: Vec<ReplicaRecord> = new.iter().map(record).collect();
        self.record(records.clone()).await?;
        let now_ms = self.node.clock.tokens_ms();
        let tokens: BTreeMap<TabletId, TokenTable> =
            new.iter().map(|assigned| (assigned.tablet, assigned.tokens(now_ms))).collect();
        let (learners, records): (Vec<_>, Vec<_>) =
            records.into_iter().partition(|record| record.state != ReplicaState::Active);
        for learner in learners {
            self.begin_bootstrap(&learner);
        }
        let mut directory = Directory::clone(&directory);
        for record in records {
            directory.insert(self.install(RecoveredReplica {
                end: LogEnd::default(),
                epochs: Vec::new(),
                tokens: tokens.get(&record.tablet).cloned().unwrap_or_default(),
                records: record.records(),
                tombstones: RangeTombstones::new(),
                seals: Seals::default(),
                staged: None,
                record,
            }));
        }
        info!(replicas = new.len(), "created copies");
        self.node.directory.store(Arc::new(directory));
        Ok(())
    }

    /// Makes the records of copies that begin here durable.
    async fn record(&self, records: Vec<ReplicaRecord>) -> Result<(), Error> {
        self.keep_in_memory(&records);
        let is_built = records.iter().any(|record| record.state != ReplicaState::Active);
        failpoint!("bootstrap.record", if is_built);
        self.change_records(move |replicas| replicas.put(records)).await?;
        failpoint!("bootstrap.recorded", if is_built);
        Ok(())
    }

    /// Gives those in memory their place in the log, and their rows theirs.
    fn keep_in_memory(&self, records: &[ReplicaRecord]) {
        for record in records.iter().filter(|record| record.kind == TableKind::Memory) {
            self.node.memory.tables().add(record.table);
            self.oplog.keep_in_memory(record.tablet);
        }
    }

    /// Builds a copy beside everything else.
    fn begin_bootstrap(self: &Arc<Self>, record: &ReplicaRecord) {
        info!(tablet = %record.tablet, replica = %record.replica, "bootstrap of a copy begins");
        let (set, learner) = (Arc::clone(self), record.clone());
        self.arrivals.begin(record, |cancelled, received| {
            self.node.spawn(async move {
                if let Err(error) = set.build(&learner, cancelled, &received).await {
                    let _ = set.failed.send(error);
                }
            })
        });
    }

    /// The copies whose versions come in now: copy, bytes here, bytes in all.
    #[must_use]
    pub fn received(&self) -> Vec<(ReplicaId, u64, u64)> {
        self.arrivals.received()
    }

    async fn build(
        &self,
        record: &ReplicaRecord,
        mut cancelled: watch::Receiver<bool>,
        received: &Received,
    ) -> Result<(), Error> {
        loop {
            let fetched = async {
                self.removals.until_free(record).await;
                let permits = Arc::clone(&self.building).acquire_owned().await;
                (self.target.fetch(record, received).await, permits)
            };
            let (fetched, _permits) = tokio::select! {
                fetched = fetched => fetched,
                _ = cancelled.wait_for(|cancelled| *cancelled) => return Ok(()),
            };
            // What has begun to be installed is brought to its end.
            let Some(arrived) = self.target.finish(fetched).await? else {
                tokio::time::sleep(limits::BOOTSTRAP_RETRY_PAUSE).await;
                continue;
            };
            let _changing = tokio::select! {
                changing = self.changing.lock() => changing,
                // The task that cancels finds the record and removes what was built.
                _ = cancelled.wait_for(|cancelled| *cancelled) => return Ok(()),
            };
            info!(tablet = %record.tablet, upto = %arrived.replica.end.pos, "a copy is built");
            metrics::counter!("ebla_bootstrap_copies_total").increment(1);
            self.node.clock.raise(arrived.replica.end.ts);
            let (replica, probe) = (arrived.replica, arrived.probe);
            let mut directory = Directory::clone(&self.node.directory.load_full());
            let handle = self.install(replica);
            self.node.journals.attach_expected(&self.node, &handle);
            directory.insert(handle);
            self.node.directory.store(Arc::new(directory));
            self.arrivals.arrived(record.tablet, record.replica);
            // As if the leader had asked, so that it is answered at once.
            let permits = Arc::new(Semaphore::new(0)).try_acquire_many_owned(0);
            let permits = Arc::new(permits.expect("no permit is always there"));
            let messages = vec![(record.tablet, record.replica, probe)];
            self.node.sequencers.send(record.tablet, Control::Peers(PeerMessages { messages, permits }));
            return Ok(());
        }
    }

    fn install(&self, replica: RecoveredReplica) -> Arc<TabletHandle> {
        let RecoveredReplica { record, end, epochs, tokens, records, tombstones, seals, staged } = replica;
        let handle = Arc::new(TabletHandle::new(HandleSpec {
            applied: record.flushed,
            end,
            epochs: epochs.iter().map(|span| (span.epoch, span.first)).collect(),
            ..self.child_spec(&record, tombstones)
        }));
        handle.size.set(record.rows_estimate, record.bytes_estimate);
        // Entries above the flushed position may be in the store without having been counted, and
        // rows that a restore put in are in no entry.
        if end.pos.seq > record.flushed.pos.seq || record.rows_estimate == 0 {
            handle.size.doubt_all();
        }
        if end.pos.seq > Seq(0) {
            handle.size.inherit_garbage(self.node.extensions.get::<GarbageNotes>().take(&handle, end.pos));
        }
        self.node.journals.carry_over(&self.node, &handle);
        let tablet = Tablet::new(Recovered {
            id: record.tablet,
            replica: record.replica,
            incarnation: self.incarnation(),
            range: record.range,
            promised: record.promised_epoch,
            epochs: epochs.iter().map(|span| (span.epoch, span.first)).collect(),
            end,
            applied: record.flushed.pos.seq,
            tokens,
            records,
            base: record.base,
            seals,
            staged: staged.map_or(Attempt(0), |staged| staged.seal.attempt),
        });
        self.node.sequencers.send(handle.id, Control::Install(Box::new(tablet), Arc::clone(&handle)));
        handle
    }

    /// Ends removals that a crash cut short, and from then on those that a full disk delays.
    ///
    /// # Errors
    /// As the stores say.
    pub async fn finish_removals(self: &Arc<Self>) -> Result<(), Error> {
        self.removals.clear().await?;
        let set = Arc::clone(self);
        self.node.spawn(async move {
            loop {
                set.removals.until_due_again().await;
                let _changing = set.changing.lock().await;
                if let Err(error) = set.removals.clear().await {
                    let _ = set.failed.send(error);
                }
            }
        });
        Ok(())
    }
}

/// Sealed tablets here whose place others have taken.
struct Committed {
    /// The tablets and what is staged for each, in key order.
    parents: Vec<(Arc<TabletHandle>, StagedRecord)>,
    /// The epoch in which the others begin.
    epoch: Epoch,
    /// What their history goes back to.
    ancestry: Ancestry,
}

impl Committed {
    /// The records and cores of the children, whose logs continue from those of their parents.
    fn children(&self, cores: &[(Box<Tablet>, LogEnd)]) -> Vec<(ReplicaRecord, Tablet)> {
        let Some((first, staged)) = self.parents.first() else { return Vec::new() };
        let cores: Vec<(&Tablet, LogEnd)> = cores.iter().map(|(core, seal)| (&**core, *seal)).collect();
        let child = |child: &SealedChild| {
            let replica = *child.replicas.get(&first.replica)?;
            let core = Tablet::successor(&cores, child, self.epoch, replica);
            Some((self.record(child, first, &core), core))
        };
        staged.seal.children.iter().filter_map(child).collect()
    }

    fn record(&self, child: &SealedChild, first: &TabletHandle, core: &Tablet) -> ReplicaRecord {
        let (base, begun) = (core.durable_end(), core.epochs());
        let kept = &begun[begun.len().saturating_sub(crate::limits::EPOCHS_KEPT)..];
        ReplicaRecord {
            tablet: child.tablet,
            table: first.table,
            kind: first.kind,
            replica: core.replica(),
            range: child.range.clone(),
            state: ReplicaState::Active,
            promised_epoch: self.epoch,
            epochs: kept.iter().map(|(epoch, first)| EpochSpan { epoch: *epoch, first: *first }).collect(),
            flushed: base,
            truncating: None,
            base,
            parents: self.parents.iter().map(|(parent, _)| parent.id).collect(),
            ancestry: self.ancestry,
            config_version: ConfigVersion(0),
            rows_estimate: 0,
            bytes_estimate: 0,
            built: None,
            checkpoint: core.records().checkpoint(base.pos.seq).and_then(kept_checkpoint),
        }
    }
}

impl Committed {
    /// What copies took locally continues in the tablets that take the place of theirs.
    async fn journals(
        &self,
        journals: &Journals,
        records: &[ReplicaRecord],
    ) -> Result<BTreeMap<TabletId, Arc<CopyJournal>>, Error> {
        let Some((_, staged)) = self.parents.first() else { return Ok(BTreeMap::new()) };
        let heir = |child: &SealedChild| {
            let record = records.iter().find(|record| record.tablet == child.tablet)?.clone();
            Some(Heir { record, copies: child.replicas.clone() })
        };
        let heirs = staged.seal.children.iter().filter_map(heir).collect();
        let parents = self.parents.iter().map(|(parent, staged)| (Arc::clone(parent), staged.end));
        journals.inherit(&parents.collect::<Vec<_>>(), heirs).await
    }
}

fn names(tablets: &[Arc<TabletHandle>]) -> String {
    tablets.iter().map(|tablet| tablet.id.to_string()).collect::<Vec<_>>().join(", ")
}

/// An assignment in kernel types.
struct Assigned {
    tablet: TabletId,
    table: TableId,
    kind: TableKind,
    replica: ReplicaId,
    range: KeyRange,
    epoch: Epoch,
    leads: bool,
    /// The data of this copy is gone.
    is_lost: bool,
    is_in_sync: bool,
    /// Every copy of its table takes writes.
    is_crdt: bool,
    membership: Membership,
    /// What its history goes back to.
    ancestry: Ancestry,
    /// What the tablet was made of, in key order.
    parents: Vec<Parent>,
    /// No attempt up to this one to retire the tablet will be committed.
    aborted: Attempt,
    /// The last epoch that may lack safe entries of earlier ones.
    unclean: Epoch,
    /// When every copy in memory was lost for the last time, 0 for never.
    emptied_ms: u64,
}

impl Assigned {
    /// What a copy that begins empty knows of tokens. Those of before every copy was lost are
    /// forgotten: their writes were perhaps acknowledged, so no client may hear that they never
    /// ran. No slack for clocks: it would turn away the first writes of the new life. The cluster's time
    /// may be hours ahead of the clocks that clients date tokens by: then those count.
    fn tokens(&self, now_ms: u64) -> TokenTable {
        match self.emptied_ms {
            0 => TokenTable::default(),
            emptied_ms => TokenTable::complete_from(emptied_ms.min(now_ms + TOKEN_CLOCK_SLACK_MS) + 1),
        }
    }

    /// The record of a copy that is to begin here, after the one that is there now.
    fn new_record(&self, before: Option<&ReplicaRecord>) -> ReplicaRecord {
        let tried = before.filter(|before| before.replica == self.replica);
        let attempt = match before.map(|before| before.state) {
            Some(ReplicaState::Bootstrapping { attempt }) => attempt + 1,
            Some(ReplicaState::Active | ReplicaState::Tombstoned) | None => 1,
        };
        ReplicaRecord {
            tablet: self.tablet,
            table: self.table,
            kind: self.kind,
            replica: self.replica,
            range: self.range.clone(),
            // A copy that others count on from its beginning begins empty.
            state: match self.is_in_sync && self.parents.is_empty() {
                true => ReplicaState::Active,
                false => ReplicaState::Bootstrapping { attempt },
            },
            promised_epoch: tried.map_or(self.epoch, |tried| tried.promised_epoch.max(self.epoch)),
            epochs: Vec::<EpochSpan>::new(),
            flushed: LogEnd::default(),
            truncating: None,
            base: LogEnd::default(),
            parents: Vec::new(),
            ancestry: self.ancestry,
            config_version: self.membership.version,
            rows_estimate: 0,
            bytes_estimate: 0,
            built: None,
            checkpoint: None,
        }
    }

    /// Of a leader on disk: the epoch that it may continue after a restart. Copies with journals need no leader.
    fn sole_epoch(&self) -> Option<(TabletId, ReplicaId, Option<Epoch>)> {
        let is_sole = self.membership.is_sole(self.replica) && !self.is_crdt;
        (self.leads && self.kind == TableKind::Durable).then_some((
            self.tablet,
            self.replica,
            is_sole.then_some(self.epoch),
        ))
    }

    fn appointed(self, incarnation: Incarnation, has_lost_writes: bool) -> Option<(TabletId, Appointed)> {
        let Self { tablet, replica, epoch, leads, membership, aborted, .. } = self;
        let unclean = if has_lost_writes { epoch } else { self.unclean };
        let appointed = Appointed { epoch, replica, incarnation, membership, aborted, unclean };
        leads.then_some((tablet, appointed))
    }
}

/// Reads an assignment; one that makes no sense is left out and said.
fn read_assignment(wire: &v1::Assignment) -> Option<Assigned> {
    let (tablet, table) = (wire.tablet.as_ref()?, wire.table.as_ref()?);
    let Ok(range) = convert::tablet_range(tablet) else {
        warn!(tablet = tablet.id, "an assignment with an inverted range is ignored");
        return None;
    };
    let spec = table.spec.unwrap_or_default();
    let kind = match spec.kind() {
        v1::TableKind::Unspecified | v1::TableKind::Durable => TableKind::Durable,
        v1::TableKind::Memory => TableKind::Memory,
    };
    // Masters of release 0.2.0 name only the D of the table.
    let count = |number: u32| u8::try_from(number.max(spec.min_in_sync)).unwrap_or(u8::MAX).max(1);
    let quorum = Quorum {
        min_in_sync: count(wire.min_in_sync),
        wanted: count(wire.min_in_sync_wanted),
        is_strict: spec.policy != v1::Policy::Degraded as i32,
    };
    let own = tablet.replicas.iter().find(|replica| replica.replica_id == wire.replica_id);
    let emptied_ms = tablet.emptied.map_or(0, |emptied| emptied.time_ms);
    Some(Assigned {
        tablet: TabletId(tablet.id),
        table: TableId(table.id),
        kind,
        replica: ReplicaId(wire.replica_id),
        range,
        epoch: Epoch(tablet.epoch),
        leads: wire.leads,
        is_lost: own.is_some_and(|own| own.lost),
        is_in_sync: own.is_some_and(|own| own.in_sync),
        is_crdt: shape(&spec).is_crdt(),
        membership: membership(tablet, quorum),
        ancestry: Ancestry {
            lineage: Lineage(tablet.lineage),
            joined_ts: Hlc(wire.joined_ts),
            began_ts: Hlc::new(emptied_ms, 0),
        },
        parents: wire.parents.iter().map(parent).collect(),
        aborted: Attempt(wire.aborted_attempt),
        unclean: Epoch(wire.unclean_epoch),
        emptied_ms,
    })
}

/// The copies of a tablet, those whose data is gone left out.
fn membership(tablet: &v1::Tablet, quorum: Quorum) -> Membership {
    let replica = |replica: &v1::Replica| (ReplicaId(replica.replica_id), ServerId(replica.server_id));
    let (in_sync, live) =
        (tablet.replicas.iter().filter(|r| r.in_sync), tablet.replicas.iter().filter(|r| !r.lost));
    Membership {
        version: ConfigVersion(tablet.config_version),
        in_sync: in_sync.map(|r| replica(r).0).collect(),
        members: live.map(replica).collect(),
        leaving: tablet.replicas.iter().find(|r| r.leaving).map(|r| ReplicaId(r.replica_id)),
        quorum,
    }
}

/// A floor for this server's clock out of the assignments, so that nothing is issued below
/// what metadata has seen.
#[must_use]
pub fn clock_floor(assignments: &v1::Assignments) -> Hlc {
    Hlc(assignments.assignments.iter().map(|assignment| assignment.appointed_ts).max().unwrap_or(0))
}
