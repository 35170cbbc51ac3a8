//! The cut thread: takes the tail off logs that differ from their leader's.
//!
//! A crash is safe anywhere because of this order (the store has no log of its own):
//!
//! ```text
//! intent into the registry ─▶ loss ledger ─▶ undo in the store ─▶ flush ─▶ cut the log ─▶ intent cleared
//! ```
//!
//! A start finds the intent and runs everything after it again; each step may be done twice. The undo removes
//! exactly the versions that the tail put, and of a range tombstone all parts into which the preparation of a
//! split has cut it. The versions that these had replaced count again: the store ensures that no compaction
//! takes them for garbage (`store::leftovers`). Many tablets are cut together: one flush serves them all. On
//! a full disk each step waits until there is space.
//!
//! A cut prepare has not voted, and the leader repeats a cut resolve. So neither is a loss, except in two cases: a
//! commit is cut together with its prepare, or the tail may have been safe.

use super::apply::{Order, remove_versions};
use super::messages::Control;
use super::router::{Sequencers, index_of};
use crate::limits;
use crate::storage::clock::wall_ms;
use crate::storage::error::Error;
use crate::storage::ledger::{Ledger, LossSummary};
use crate::storage::oplog::{Oplog, OplogError};
use crate::storage::registry::{ReplicaRecord, Truncation};
use crate::storage::replica_records::ReplicaRecords;
use crate::storage::store::cache::RowCache;
use crate::storage::store::{Store, VersionName};
use crate::tablet::tablets::TabletHandle;
use crossbeam::channel::{Receiver, Sender};
use ebla_failpoints::failpoint;
use ebla_kernel::entry::{Entry, LogEnd, Payload, RevertedRow};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{Pos, ReplicaId, Seq, TableId, TabletId};
use ebla_kernel::range::KeyRange;
use ebla_kernel::range_tombstones::RangeTombstone;
use ebla_kernel::tablet::truncate::Cut;
use ebla_kernel::transaction::{Notice, Prepare, Record};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tracing::{error, info, warn};

/// A log that is to be cut.
pub struct Job {
    /// The tablet.
    pub handle: Arc<TabletHandle>,
    /// The last entry that stays.
    pub keep: LogEnd,
    /// Durable end of the log, the last entry that goes.
    pub last: Pos,
}

/// An order to the cut thread.
pub enum Work {
    /// Position, hash and timestamp of an entry.
    Locate(Arc<TabletHandle>, Seq),
    /// A cut.
    Cut(Job),
    /// The end of a log that stays as it is, because its copy has diverged, into the loss ledger.
    Enter {
        /// The tablet.
        handle: Arc<TabletHandle>,
        /// The last entry that its leader has, too.
        keep: Seq,
        /// Durable end of the log.
        last: Pos,
    },
    /// A prepare into the loss ledger, and then the notice that aborts it back to its tablet (x18).
    Lose(Arc<TabletHandle>, Arc<Prepare>, Box<Notice>),
}

/// The cut thread.
pub struct Cutter {
    /// What is to be done.
    pub work: Receiver<Work>,
    /// Where completions go.
    pub sequencers: Sequencers,
    /// Where the apply thread of each sequencer hears of them.
    pub orders: Vec<Sender<Order>>,
    /// Newest rows.
    pub cache: Arc<RowCache>,
    /// The stores.
    pub stores: CutStores,
}

/// The stores that a cut goes through.
pub struct CutStores {
    /// The log.
    pub oplog: Arc<Oplog>,
    /// The rows.
    pub store: Arc<dyn Store>,
    /// The records of copies.
    pub replicas: Arc<ReplicaRecords>,
    /// The loss ledger.
    pub ledger: Arc<Ledger>,
}

/// A tail that goes.
struct Doomed {
    tablet: TabletId,
    table: TableId,
    range: KeyRange,
    replica: ReplicaId,
    keep: LogEnd,
    last: Pos,
}

/// What is known of a tail before it goes.
struct Looked {
    first: Pos,
    /// Prepares from this timestamp on are gone.
    gone_from: Hlc,
    /// The prepares of the tail that it does not resolve.
    undecided: BTreeMap<Hlc, Prepare>,
    writes: u64,
    rows: u64,
    /// Nothing above this counts as applied afterwards.
    applied_max: Seq,
}

impl Looked {
    fn note(&mut self, entry: &Entry) {
        self.gone_from = self.gone_from.min(entry.first_ts());
        if let Payload::Transaction(record) = &entry.payload {
            match record {
                Record::Prepare(prepare) => drop(self.undecided.insert(entry.ts, Prepare::clone(prepare))),
                Record::Resolve { prepare, .. } => drop(self.undecided.remove(prepare)),
                Record::Forget(_) | Record::Handover(_) | Record::GrantedHandover(_) => {}
            }
        }
        if self.is_lost(entry) {
            if matches!(entry.payload, Payload::Write(_) | Payload::Transaction(_)) {
                self.writes += entry.writes().count() as u64;
            }
            self.rows += entry.changes().len() as u64;
        }
    }

    /// Whether the record of the cut has this entry.
    fn is_lost(&self, entry: &Entry) -> bool {
        // Replayed versions come again.
        let Payload::Transaction(record) = &entry.payload else { return entry.replayed().is_none() };
        let lacks_prepare = matches!(record, Record::Resolve { prepare, .. } if *prepare >= self.gone_from);
        lacks_prepare && !entry.changes().is_empty()
    }
}

impl Cutter {
    /// Runs until the server ends.
    ///
    /// # Errors
    /// When a store fails: the server must end.
    pub fn run(self) -> Result<(), Error> {
        while let Ok(first) = self.work.recv() {
            let (mut jobs, mut located) = (Vec::new(), Vec::new());
            for work in std::iter::once(first).chain(self.work.try_iter()) {
                match work {
                    Work::Cut(job) => jobs.push(job),
                    Work::Locate(handle, seq) => located.extend(self.locate(&handle, seq)?),
                    Work::Enter { handle, keep, last } => self.enter(&handle, keep, last),
                    Work::Lose(handle, prepare, then) => self.lose(&handle, &prepare, *then),
                }
            }
            self.sequencers.send_each(located, Control::Located);
            if !jobs.is_empty() && !self.cut(&jobs)? {
                break;
            }
        }
        Ok(())
    }

    /// Does a step again while the disk is full.
    fn with_room(&self, step: impl FnMut() -> Result<(), Error>) -> Result<(), Error> {
        self.stores.oplog.patience().with_room("logs that are to be cut", Error::is_disk_full, step)
    }

    fn locate(&self, handle: &TabletHandle, seq: Seq) -> Result<Option<(TabletId, LogEnd)>, Error> {
        if seq == handle.base.pos.seq {
            return Ok(Some((handle.id, handle.base)));
        }
        match self.stores.oplog.read(handle.id, seq, 1) {
            Ok(entries) => Ok(entries.first().map(|entry| (handle.id, entry.end()))),
            Err(OplogError::Purged { .. }) => {
                error!(tablet = %handle.id, %seq, "cannot truncate a log within its purged entries");
                Ok(None)
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Enters what a diverged copy alone has; while that cannot be done the copy stays.
    fn enter(&self, handle: &TabletHandle, keep: Seq, last: Pos) {
        let entered = self.locate(handle, keep).and_then(|located| match located {
            Some(_) => self.stores.enter_only_here(handle, keep, last).map(|()| true),
            None => Ok(false),
        });
        match entered {
            Ok(true) => handle.set_entered(),
            Ok(false) => {}
            Err(error) => {
                error!(tablet = %handle.id, %error, "cannot record the writes that only a diverged copy has")
            }
        }
    }

    /// While the ledger fails, the prepare stays open and its core asks again.
    fn lose(&self, handle: &TabletHandle, prepare: &Prepare, then: Notice) {
        match self.stores.enter_prepare(handle.id, handle.replica, prepare) {
            Ok(()) => self.sequencers.send_each(vec![(handle.id, then)], Control::Notices),
            Err(error) => error!(tablet = %handle.id, %error, "cannot record a lost prepare yet"),
        }
    }

    /// Cuts logs; false when an apply thread is gone.
    fn cut(&self, jobs: &[Job]) -> Result<bool, Error> {
        let doomed: Vec<Doomed> = jobs.iter().map(Doomed::of).collect();
        let mut looked = Vec::new();
        let mut intents = Vec::new();
        for (job, tail) in jobs.iter().zip(&doomed) {
            let cuttable = job.handle.base.pos.seq..=tail.last.seq;
            assert!(
                cuttable.contains(&tail.keep.pos.seq),
                "d3: a cut lies between the base and the durable end"
            );
            let seen = self.stores.look(tail, Hlc::MAX)?;
            // Before the intent, because a start does not know which epochs were unclean.
            self.with_room(|| self.stores.enter_undecided(tail, &seen, false))?;
            let flushed =
                self.stores.lower(tail.tablet, self.stores.replicas.flushed_end(tail.tablet), &seen)?;
            let applied = self.stores.lower(tail.tablet, job.handle.applied_end(), &seen)?;
            let highest = applied.pos.seq.max(flushed.pos.seq);
            assert!(highest <= tail.keep.pos.seq, "d3: no entry that is cut counts as applied or flushed");
            intents.push((tail.tablet, Truncation { keep: tail.keep, last: tail.last }, flushed));
            looked.push((seen, applied));
        }
        self.stores.replicas.begin_cuts(&intents)?;
        for ((job, tail), (seen, _)) in jobs.iter().zip(&doomed).zip(&looked) {
            info!(
                tablet = %tail.tablet, keep = %tail.keep.pos, last = %tail.last, writes = seen.writes,
                "truncating the end of a log, which its leader does not have"
            );
            metrics::counter!("ebla_lost_entries_total").increment(tail.last.seq.0 - tail.keep.pos.seq.0);
            metrics::counter!("ebla_lost_writes_total").increment(seen.writes);
            self.with_room(|| self.stores.enter(tail, seen))?;
            self.stores.undo(tail, |rows| {
                remove_versions(&*self.stores.store, &self.cache, &job.handle, rows).map_err(Error::from)
            })?;
        }
        self.with_room(|| self.stores.finish(&doomed))?;
        let mut done = Vec::new();
        for ((job, tail), (_, applied)) in jobs.iter().zip(&doomed).zip(&looked) {
            job.handle.tail.cut_from(tail.keep.pos.seq.next());
            let orders = &self.orders[index_of(tail.tablet, self.orders.len())];
            let told = orders.send(Order::WasCut(Arc::clone(&job.handle), tail.keep, *applied));
            if told.is_err() {
                return Ok(false);
            }
            done.push((tail.tablet, tail.keep, applied.pos.seq));
        }
        // After `WasCut`: a core that hears of the cut appends again, and the apply stage must expect those entries.
        self.sequencers.send_each(done, Control::Truncated);
        Ok(true)
    }
}

/// Ends cuts that a crash cut short, before anything is read or served.
///
/// # Errors
/// When a store fails.
pub fn finish(stores: &CutStores) -> Result<(), Error> {
    let mut doomed = Vec::new();
    for record in stores.replicas.all() {
        let Some(Truncation { keep, last }) = record.truncating else { continue };
        let ReplicaRecord { tablet, table, range, replica, .. } = record;
        let tail = Doomed { tablet, table, range, replica, keep, last };
        if stores.oplog.bounds(tail.tablet).is_some_and(|(_, end)| end > keep.pos.seq) {
            warn!(tablet = %tail.tablet, keep = %keep.pos, "finishing a truncation after a crash");
            let seen = stores.look(&tail, Hlc::MAX)?;
            stores.enter(&tail, &seen)?;
            stores.undo(&tail, |rows| {
                let name = |(ts, row): &(Hlc, RevertedRow)| version_name(tail.table, *ts, row);
                stores.store.remove(&rows.iter().map(name).collect::<Vec<_>>()).map_err(Error::from)
            })?;
        }
        doomed.push(tail);
    }
    if doomed.is_empty() { Ok(()) } else { stores.finish(&doomed) }
}

impl Doomed {
    fn of(job: &Job) -> Self {
        Self::behind(&job.handle, job.keep, job.last)
    }

    fn behind(handle: &TabletHandle, keep: LogEnd, last: Pos) -> Self {
        let (tablet, table, replica) = (handle.id, handle.table, handle.replica);
        Self { tablet, table, range: handle.range.clone(), replica, keep, last }
    }
}

impl CutStores {
    /// Enters what only this copy has, behind `keep` and up to `last`, into the loss ledger. The log
    /// stays as it is.
    ///
    /// # Errors
    /// When the log cannot be read or the record is not durable.
    pub fn enter_only_here(&self, handle: &TabletHandle, keep: Seq, last: Pos) -> Result<(), Error> {
        let keep = LogEnd { pos: Pos { seq: keep, ..last }, ..LogEnd::default() };
        self.enter_whole(&Doomed::behind(handle, keep, last), Hlc::MAX, handle.diverged_behind().is_some())
    }

    /// Enters the entries from `first` to `last` of a log that its copy does not continue.
    ///
    /// # Errors
    /// As [`Self::enter_only_here`].
    pub fn enter_rest(&self, record: &ReplicaRecord, first: Seq, last: Seq) -> Result<(), Error> {
        let last = self.oplog.read(record.tablet, last, 1)?.last().map(|entry| entry.pos);
        let Some(last) = last else { return Ok(()) };
        let keep = LogEnd { pos: Pos { seq: Seq(first.0.saturating_sub(1)), ..last }, ..LogEnd::default() };
        let ReplicaRecord { tablet, table, range, replica, .. } = record.clone();
        let tail = Doomed { tablet, table, range, replica, keep, last };
        self.enter_whole(&tail, record.flushed.ts.next(), true)
    }

    fn enter_whole(&self, tail: &Doomed, gone_from: Hlc, may_be_safe: bool) -> Result<(), Error> {
        let seen = self.look(tail, gone_from)?;
        self.enter_undecided(tail, &seen, may_be_safe)?;
        metrics::counter!("ebla_lost_entries_total").increment(tail.last.seq.0 - tail.keep.pos.seq.0);
        metrics::counter!("ebla_lost_writes_total").increment(seen.writes);
        self.enter(tail, &seen)
    }

    /// Enters the undecided prepares that may have voted: all of them, or those from before an unclean election.
    fn enter_undecided(&self, tail: &Doomed, seen: &Looked, may_be_safe: bool) -> Result<(), Error> {
        let unclean = self.ledger.unclean_epochs().get(&tail.tablet).copied().unwrap_or_default();
        let writing = seen.undecided.values().filter(|prepare| !prepare.changes.is_empty());
        let mut lost = writing.filter(|prepare| may_be_safe || prepare.id.epoch < unclean);
        lost.try_for_each(|prepare| self.enter_prepare(tail.tablet, tail.replica, prepare))
    }

    /// Enters a prepare, once, as the resolve that would have committed it. Its index in the log is unknown.
    fn enter_prepare(&self, tablet: TabletId, replica: ReplicaId, prepare: &Prepare) -> Result<(), Error> {
        let (pos, ts, token) = (Pos::new(prepare.id.epoch, Seq(0)), prepare.id.ts, prepare.attempt.token);
        let summary = LossSummary {
            tablet,
            table: prepare.id.address.table,
            replica,
            first: pos,
            last: pos,
            writes: 1,
            rows: prepare.changes.len() as u64,
            time_ms: wall_ms(),
            transaction: Some(token),
        };
        if self.ledger.has(&summary) {
            return Ok(());
        }
        let changes = prepare.changes.clone();
        let payload =
            Payload::Transaction(Record::Resolve { prepare: ts, token, committed: Some(ts), changes });
        let mut entries = vec![Entry { pos, prev: pos, hash: 0, ts, payload, annex: None }];
        failpoint!("abort.ledger");
        self.ledger.record::<Error>(summary, || Ok(std::mem::take(&mut entries)))?;
        failpoint!("abort.recorded");
        metrics::counter!("ebla_lost_writes_total").increment(1);
        warn!(%tablet, %token, "a part of a transaction is lost, and others may have committed: see `ebla lost list`");
        Ok(())
    }

    /// Walks the entries that go, oldest first, in bounded batches.
    fn tail(&self, doomed: &Doomed) -> impl FnMut() -> Result<Vec<Entry>, Error> {
        let mut next = doomed.keep.pos.seq.next();
        let (tablet, last) = (doomed.tablet, doomed.last.seq);
        move || {
            if next > last {
                return Ok(Vec::new());
            }
            let entries = self.oplog.read(tablet, next, limits::REPLAY_BATCH_BYTES)?;
            next = entries.last().map_or(last.next(), |entry| entry.seq().next());
            Ok(entries)
        }
    }

    /// Reads a tail. If the log has a gap before it, `gone_from` is where that begins.
    fn look(&self, doomed: &Doomed, gone_from: Hlc) -> Result<Looked, Error> {
        let (applied_max, undecided) = (doomed.keep.pos.seq, BTreeMap::new());
        let mut looked = Looked { first: doomed.last, gone_from, undecided, writes: 0, rows: 0, applied_max };
        let mut tail = self.tail(doomed);
        let mut is_first = true;
        loop {
            let entries = tail()?;
            let Some(first) = entries.first() else { return Ok(looked) };
            if std::mem::take(&mut is_first) {
                looked.first = first.pos;
            }
            looked.applied_max = looked.applied_max.min(Cut::of(&entries).applied_max);
            entries.iter().for_each(|entry| looked.note(entry));
        }
    }

    /// `end`, or the entry below it down to which rows are still good.
    fn lower(&self, tablet: TabletId, end: LogEnd, looked: &Looked) -> Result<LogEnd, Error> {
        if end.pos.seq <= looked.applied_max {
            return Ok(end);
        }
        let base = self.replicas.base(tablet);
        if looked.applied_max == base.pos.seq {
            return Ok(base);
        }
        let entry = self.oplog.read(tablet, looked.applied_max, 1)?.into_iter().next();
        let what = || format!("log of tablet {}: entry {} is missing", tablet.0, looked.applied_max);
        entry.map(|entry| entry.end()).ok_or_else(|| Error::Damaged { what: what() })
    }

    fn enter(&self, doomed: &Doomed, looked: &Looked) -> Result<(), Error> {
        if looked.writes == 0 {
            return Ok(());
        }
        failpoint!("cut.ledger");
        let summary = LossSummary {
            tablet: doomed.tablet,
            table: doomed.table,
            replica: doomed.replica,
            first: looked.first,
            last: doomed.last,
            writes: looked.writes,
            rows: looked.rows,
            time_ms: wall_ms(),
            transaction: None,
        };
        let mut tail = self.tail(doomed);
        let lost = || loop {
            let mut entries = tail()?;
            let is_end = entries.is_empty();
            entries.retain(|entry| looked.is_lost(entry));
            if is_end || !entries.is_empty() {
                return Ok(entries);
            }
        };
        self.ledger.record(summary, lost).map(drop)
    }

    fn undo(
        &self,
        doomed: &Doomed,
        mut remove: impl FnMut(&[(Hlc, RevertedRow)]) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let mut tail = self.tail(doomed);
        failpoint!("cut.undo");
        loop {
            let entries = tail()?;
            if entries.is_empty() {
                return Ok(());
            }
            let undo = self.with_parts(doomed, Cut::of(&entries).undo)?;
            undo.chunks(limits::UNDO_BATCH_VERSIONS).try_for_each(&mut remove)?;
        }
    }

    /// Adds the parts of range tombstones. The log names a range tombstone as it was written. If the log
    /// was sealed for a split, its parts have names of their own, and one timestamp.
    fn with_parts(
        &self,
        doomed: &Doomed,
        mut undo: Vec<(Hlc, RevertedRow)>,
    ) -> Result<Vec<(Hlc, RevertedRow)>, Error> {
        let is_range = |(_, row): &&(Hlc, RevertedRow)| matches!(row, RevertedRow::Range { .. });
        let times: BTreeSet<Hlc> = undo.iter().filter(is_range).map(|(ts, _)| *ts).collect();
        if !times.is_empty() {
            let known = self.store.load_range_tombstones(doomed.table, &doomed.range)?;
            let is_part = |tombstone: &RangeTombstone| {
                times.contains(&tombstone.ts) && doomed.range.covers(&tombstone.range)
            };
            let name =
                |part: RangeTombstone| (part.ts, RevertedRow::Range { from: part.range.start().clone() });
            undo.extend(known.into_iter().filter(is_part).map(name));
        }
        Ok(undo)
    }

    /// Makes the undo durable, then cuts, then clears the intents.
    fn finish(&self, doomed: &[Doomed]) -> Result<(), Error> {
        failpoint!("cut.flush");
        self.store.flush()?;
        failpoint!("cut.log");
        for tail in doomed {
            self.oplog.cut_after(tail.tablet, tail.keep.pos.seq)?;
        }
        self.unstage(doomed)?;
        let tablets: Vec<TabletId> = doomed.iter().map(|tail| tail.tablet).collect();
        Ok(self.replicas.end_cuts(&tablets)?)
    }

    /// Forgets the splits and merges whose seals are cut off. A start would look for the seals in the logs.
    fn unstage(&self, doomed: &[Doomed]) -> Result<(), Error> {
        let is_cut = |tail: &&Doomed| {
            let staged = self.replicas.staged(tail.tablet);
            staged.is_some_and(|staged| staged.end.pos.seq > tail.keep.pos.seq)
        };
        let cut: Vec<_> = doomed.iter().filter(is_cut).map(|tail| (tail.tablet, None)).collect();
        if cut.is_empty() { Ok(()) } else { Ok(self.replicas.stage(&cut)?) }
    }
}

/// The name of a version that is removed.
pub(super) fn version_name(table: TableId, ts: Hlc, row: &RevertedRow) -> VersionName {
    match row {
        RevertedRow::Row { key } => VersionName::Row { table, key: key.clone(), ts },
        RevertedRow::Range { from } => VersionName::RangeTombstone { table, from: from.clone(), ts },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared_by_tests::settings;
    use crate::storage::oplog::{Append, Fsync, Logged, Tail};
    use crate::tablet::tablets::HandleSpec;
    use ebla_kernel::ids::Epoch;
    use ebla_kernel::op::{Body, Change, Token};
    use ebla_kernel::range::RangeSet;
    use ebla_kernel::transaction::{Address, AttemptId, Owner, PrepareId};

    const TABLET: TabletId = TabletId(4);

    fn token(seq: u64) -> Token {
        Token { issued_ms: 1, client: 7, seq }
    }

    fn changes() -> Vec<Change> {
        vec![Change::Put { key: "k".into(), body: Body::Counter(1), expires_ms: None }]
    }

    fn prepare(seq: u64) -> Record {
        let (ts, epoch, address) = (Hlc(seq), Epoch(1), Address { table: TableId(2), key: "k".into() });
        Record::Prepare(Box::new(Prepare {
            attempt: AttemptId { ts, epoch, token: token(seq), home: address.clone() },
            id: PrepareId { ts, epoch, address },
            owner: Owner::coordinator(1),
            reads: RangeSet::default(),
            changes: changes(),
            with_ttl: Vec::new(),
        }))
    }

    fn commit(seq: u64) -> Record {
        Record::Resolve {
            prepare: Hlc(seq),
            token: token(seq),
            committed: Some(Hlc(seq)),
            changes: changes(),
        }
    }

    /// The token of each record and the versions in it, when a log of three transactions loses its tail.
    fn lost_after(keep: u64, unclean: u64) -> Vec<(Option<Token>, Vec<Hlc>)> {
        let dir = tempfile::tempdir().unwrap();
        let stores = crate::copies::recovery::open(&settings(dir.path())).unwrap().cut_stores();
        let mut end = LogEnd::default();
        let log = [prepare(1), commit(1), prepare(3), commit(3), prepare(5)].map(|record| {
            let entry = end.follow(Epoch(1), end.ts.next(), Payload::Transaction(record));
            end = entry.end();
            Arc::new(Logged::from(entry))
        });
        let append = Append::new(TABLET, Tail::Continue, log.iter().collect());
        stores.oplog.append_group(&[append], Fsync::Now).unwrap();
        stores.ledger.unclean_epochs().insert(TABLET, Epoch(unclean));
        let handle = TabletHandle::new(HandleSpec::blank(TABLET, TableId(2), ReplicaId(9)));
        for _ in 0..2 {
            stores.enter_only_here(&handle, Seq(keep), end.pos).unwrap();
        }
        let ledger = Ledger::open(&dir.path().join("lost")).unwrap();
        let versions = |id| ledger.read(id).unwrap().1.map(|entry| entry.unwrap().version_ts()).collect();
        ledger.list().into_iter().map(|(id, summary)| (summary.transaction, versions(id))).collect()
    }

    #[test]
    fn a_commit_is_lost_only_with_its_prepare_and_a_prepare_only_in_an_unclean_election() {
        assert_eq!(lost_after(3, 1), []);
        assert_eq!(lost_after(1, 0), [(None, vec![Hlc(3)])]);
        assert_eq!(lost_after(3, 2), [(Some(token(5)), vec![Hlc(5)])]);
    }
}
