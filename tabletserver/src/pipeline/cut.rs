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

use super::apply::{Order, remove_versions};
use super::messages::Control;
use super::router::{Sequencers, index_of};
use crate::clock::wall_ms;
use crate::error::Error;
use crate::ledger::{Ledger, LossSummary};
use crate::limits;
use crate::oplog::{Oplog, OplogError};
use crate::registry::{ReplicaRecord, Truncation};
use crate::replica_records::ReplicaRecords;
use crate::store::cache::RowCache;
use crate::store::{Store, VersionName};
use crate::tablets::TabletHandle;
use crossbeam::channel::{Receiver, Sender};
use ebla_failpoints::failpoint;
use ebla_kernel::entry::{Entry, LogEnd, Payload, RevertedRow};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{Pos, ReplicaId, Seq, TableId, TabletId};
use ebla_kernel::range::KeyRange;
use ebla_kernel::range_tombstones::RangeTombstone;
use ebla_kernel::tablet::truncate::Cut;
use std::collections::BTreeSet;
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
    writes: u64,
    rows: u64,
    /// Nothing above this counts as applied afterwards.
    applied_max: Seq,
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

    /// Cuts logs; false when an apply thread is gone.
    fn cut(&self, jobs: &[Job]) -> Result<bool, Error> {
        let doomed: Vec<Doomed> = jobs.iter().map(Doomed::of).collect();
        let mut looked = Vec::new();
        let mut intents = Vec::new();
        for (job, tail) in jobs.iter().zip(&doomed) {
            let seen = self.stores.look(tail)?;
            let flushed =
                self.stores.lower(tail.tablet, self.stores.replicas.flushed_end(tail.tablet), &seen)?;
            let applied = self.stores.lower(tail.tablet, job.handle.applied_end(), &seen)?;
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
            let seen = stores.look(&tail)?;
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
        self.enter_whole(&Doomed::behind(handle, keep, last))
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
        self.enter_whole(&Doomed { tablet, table, range, replica, keep, last })
    }

    fn enter_whole(&self, tail: &Doomed) -> Result<(), Error> {
        let seen = self.look(tail)?;
        metrics::counter!("ebla_lost_entries_total").increment(tail.last.seq.0 - tail.keep.pos.seq.0);
        metrics::counter!("ebla_lost_writes_total").increment(seen.writes);
        self.enter(tail, &seen)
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

    fn look(&self, doomed: &Doomed) -> Result<Looked, Error> {
        let keep = doomed.keep.pos.seq;
        let mut looked = Looked { first: doomed.last, writes: 0, rows: 0, applied_max: keep };
        let mut tail = self.tail(doomed);
        let mut is_first = true;
        loop {
            let entries = tail()?;
            let Some(first) = entries.first() else { return Ok(looked) };
            if std::mem::take(&mut is_first) {
                looked.first = first.pos;
            }
            looked.applied_max = looked.applied_max.min(Cut::of(&entries).applied_max);
            for entry in &entries {
                looked.writes += u64::from(matches!(entry.payload, Payload::Write(_)));
                looked.rows += entry.changes().len() as u64;
            }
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
        };
        self.ledger.record(summary, self.tail(doomed)).map(drop)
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
