//! The journal of one copy as its server keeps it: the core of `kernel::journal`, and its records on disk.
//!
//! ```text
//! Unread ──records──▶ Open ──a split or merge, or the copy leaves──▶ Closed
//!    └──no marks──▶ Bare ──the leader says what is folded──┘
//! ```
//!
//! - The journal follows the tablet's log up to what can be read of a copy: entries at or below a Q that are
//!   in the store. Rows are read at the timestamp of the last one, so rows and marks belong together (k7).
//! - An operation goes to the disk under the lock that gave it its place. So records stand in the order in
//!   which operations rest on each other.

use super::disk::{Disk, Done};
use super::leading::{Leading, MergeSeal, Merging};
use super::limits;
use super::record::{self, Folded, Found, Left};
use super::snapshot;
use super::tokens::Tokens;
use super::ways::Ways;
use crate::storage::oplog::{JournalChange, Logged};
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use ebla_kernel::entry::{LogEnd, Payload};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{Epoch, Lineage, ReplicaId, Seq, TableId, TabletId};
use ebla_kernel::journal::copy::{FoldedRows, Holding, Journal, Refusal, Request};
use ebla_kernel::journal::marks::{Record, Refused};
use ebla_kernel::journal::operation::{OpId, Operation, Row};
use ebla_kernel::op::{Action, Op, OpResult, Token};
use ebla_kernel::range::KeyRange;
use std::collections::BTreeSet;
use std::collections::btree_map::{BTreeMap, Entry};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::{Notify, oneshot};

/// The journal of one copy.
pub struct CopyJournal {
    /// The tablet.
    pub tablet: TabletId,
    /// Its table.
    pub table: TableId,
    /// Its copy here.
    pub replica: ReplicaId,
    /// Its keys.
    pub range: KeyRange,
    /// What its history goes back to.
    pub lineage: Lineage,
    disk: Arc<Disk>,
    stage: Mutex<Stage>,
    merging: Mutex<Merging>,
    /// Told when the keeper has something to do.
    pub(crate) news: Notify,
    /// Told when other copies, or the log, have moved on.
    pub(crate) heard: Notify,
}

/// Where a journal is in its life.
pub(crate) enum Stage {
    /// Its records are not read yet.
    Unread,
    /// It is not known what is folded.
    Bare(Box<Bare>),
    /// It takes writes.
    Open(Box<Open>),
    /// Others have taken its place, or it has left.
    Closed,
}

/// A journal of which only a leader can say what is folded.
#[derive(Default)]
pub(crate) struct Bare {
    pub found: Found,
    /// What one has said.
    pub coming: Option<Coming>,
    /// When one was last asked.
    pub asked_on: Option<Instant>,
    /// Copies that have answered that they do not know it either.
    pub unknowing: BTreeSet<ReplicaId>,
    /// The last epoch in which the journal has begun to fold.
    pub led: Epoch,
}

/// A journal that takes writes.
pub(crate) struct Open {
    pub journal: Journal,
    /// The last entry of the log that it knows: rows are read at its timestamp.
    pub at: LogEnd,
    /// Tells snapshots the timestamp of the entry after `at`.
    pub next_ts: Option<Arc<OnceLock<Hlc>>>,
    /// Names of writes that were folded lately.
    pub tokens: Tokens,
    pub ways: Ways,
    /// What it folds while its copy leads.
    pub leading: Option<Leading>,
    /// The last epoch in which it has begun to fold.
    pub led: Epoch,
    /// What is never folded, and why, until the loss ledger has it.
    pub refused: Vec<(Operation, Refused)>,
    /// When the ledger last failed to take it.
    pub not_named_on: Option<Instant>,
    records: Records,
    /// When it last took a write under its own name.
    wrote: Instant,
    /// Until then it takes none.
    rests_until: Option<Instant>,
}

/// What the leader tells a copy that was just built.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub(crate) struct Coming {
    pub folded: Folded,
    pub tokens: Vec<(Token, OpId)>,
    /// The leader may have forgotten tokens that were issued before this, milliseconds since 1970.
    pub tokens_from_ms: u64,
}

/// The records on disk.
struct Records {
    next: u64,
    /// Number of the record of each operation, and bytes that the operation takes in memory.
    of: BTreeMap<OpId, (u64, u64)>,
    /// Up to where the last record of what is folded goes, and when it was made.
    noted_at: Seq,
    noted_on: Instant,
    /// The same of the last one that is durable.
    kept_at: Arc<AtomicU64>,
}

/// A write that a journal has taken.
pub struct Taken {
    /// Its name.
    pub id: OpId,
    /// Its stamp.
    pub stamp: Hlc,
    /// One result for each operation of the batch.
    pub results: Vec<OpResult>,
    /// Told when it is durable here.
    pub durable: oneshot::Receiver<()>,
}

/// Why a journal has taken nothing.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Untaken {
    /// It does not take writes yet, or others are about to.
    NotOpen,
    /// The journals of the server are full.
    Full,
    /// It adds to a counter, and it may be a late retry whose first try is forgotten.
    TooOld,
    /// The write itself.
    Refused(Refusal),
}

/// How a journal stands, for people.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Standing {
    /// Operations that are not folded, its own and those of other copies.
    pub unfolded: u64,
    /// When the first of them was written that came here, milliseconds since 1970; 0 for none.
    pub since_ms: u64,
}

impl Open {
    /// What the copy holds, for a leader that wants to forget something. The next start goes back to what is
    /// noted on disk, and operations that it takes then have their place there.
    pub(crate) fn holding(&self) -> Holding {
        let holding = self.journal.holding();
        Holding { past: holding.past.min(self.records.kept()), ..holding }
    }

    /// Takes no writes for so long: the tablet is about to be sealed for a merge.
    pub(crate) fn rest(&mut self, rest_ms: u32) {
        if rest_ms > 0 {
            let rest = Duration::from_millis(rest_ms.min(limits::REST_MS).into());
            self.rests_until = Some(Instant::now() + rest);
        }
    }
}

impl CopyJournal {
    /// The journal of a copy, whatever is on disk of it.
    #[must_use]
    pub fn new(
        (tablet, table, replica): (TabletId, TableId, ReplicaId),
        range: KeyRange,
        lineage: Lineage,
        disk: Arc<Disk>,
    ) -> Self {
        let (stage, merging) = (Mutex::new(Stage::Unread), Mutex::default());
        let (news, heard) = (Notify::new(), Notify::new());
        Self { tablet, table, replica, range, lineage, disk, stage, merging, news, heard }
    }

    pub(crate) fn disk(&self) -> &Arc<Disk> {
        &self.disk
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Stage> {
        // What a panic left half done is only in memory: the records are whole.
        self.stage.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn merging(&self) -> MutexGuard<'_, Merging> {
        // It is whole after every statement.
        self.merging.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The tablet is sealed for a merge: from now on the keeper finds out whether all copies are past that.
    pub(crate) fn begin_merge(&self, seal: MergeSeal) {
        self.merging().wanted = Some(seal);
    }

    /// Whether all copies are past the seal, so that the masters may be asked for the commit of the merge.
    #[must_use]
    pub fn may_merge(&self, epoch: Epoch, seal: Seq) -> bool {
        let seal = (epoch, seal);
        let is_past = self.merging().past == Some(seal);
        if !is_past {
            // A leader that has found the seal in its log learns of it here.
            self.begin_merge(seal);
            self.news.notify_one();
        }
        is_past
    }

    /// The log was opened again, and the tablet is not merged.
    pub(crate) fn end_merge(&self) {
        let mut merging = self.merging();
        (merging.wanted, merging.past) = (None, None);
    }

    /// Looks at the journal, or changes it, if it takes writes.
    pub(crate) fn with<T>(&self, run: impl FnOnce(&mut Open) -> T) -> Option<T> {
        match &mut *self.lock() {
            Stage::Open(open) => Some(run(open)),
            Stage::Unread | Stage::Bare(_) | Stage::Closed => None,
        }
    }

    /// Only a leader can say what is folded of this.
    pub(crate) fn set_bare(&self, found: Found) {
        let mut stage = self.lock();
        if !matches!(*stage, Stage::Closed) {
            *stage = Stage::Bare(Box::new(Bare { found, ..Bare::default() }));
        }
    }

    /// Waits until its records are read, but not for ever: the disk may hang.
    pub(crate) async fn until_read(&self) {
        let began = Instant::now();
        while matches!(*self.lock(), Stage::Unread) && began.elapsed() < limits::READ_PATIENCE {
            tokio::time::sleep(limits::KEEPER_PACE).await;
        }
    }

    /// Whether nothing follows.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        matches!(*self.lock(), Stage::Closed)
    }

    /// Opens it with what is folded, unless nothing follows. `operations` have the numbers of their records.
    pub(crate) fn open(&self, folded: Folded, operations: Vec<(u64, Operation)>, tokens: Tokens, last: u64) {
        let (at, marks) = (folded.at, folded.marks);
        let (mut records, mut unfolded, mut refused) = (Records::after(last), Vec::new(), Vec::new());
        for (number, operation) in operations {
            let why = marks.refusal(&operation);
            let is_folded = why.is_none() && operation.id.seq <= marks.upto(operation.id.writer);
            // One is there twice if a crash came while its copy left.
            if let Entry::Vacant(record) = records.of.entry(operation.id)
                && !is_folded
            {
                record.insert((number, weight(&operation)));
                match why {
                    Some(why) => refused.push((operation, why)),
                    None => unfolded.push(operation),
                }
            }
        }
        let journal = Journal::new(self.range.clone(), marks, at.pos.seq, unfolded);
        let (ways, led, wrote) = (Ways::default(), Epoch(0), Instant::now());
        let (leading, not_named_on, rests_until) = (None, None, None);
        let mut open = Open {
            journal,
            at,
            next_ts: None,
            tokens,
            ways,
            leading,
            led,
            refused,
            not_named_on,
            records,
            wrote,
            rests_until,
        };
        let mut stage = self.lock();
        match &*stage {
            Stage::Closed => return,
            Stage::Bare(bare) => open.led = bare.led,
            Stage::Unread | Stage::Open(_) => {}
        }
        // Under the lock: a copy that leaves has the last word on disk.
        self.note(&mut open);
        open.records.of.values().for_each(|(_, bytes)| self.disk.add_bytes(*bytes));
        *stage = Stage::Open(Box::new(open));
        drop(stage);
        self.news.notify_one();
    }

    /// The last entry of the log that the journal knows; none while it takes no writes. Rows are read at its
    /// timestamp.
    #[must_use]
    pub fn at(&self) -> Option<LogEnd> {
        self.with(|open| open.at)
    }

    /// A row as the copy shows it; none when the log has moved on from `as_of`: read the row again.
    #[must_use]
    pub fn show(&self, key: &[u8], folded: Row, as_of: Seq) -> Option<Row> {
        self.with(|open| open.journal.show(key, folded, as_of)).flatten()
    }

    /// All rows of a range as the copy shows them; `folded` are those in the store.
    #[must_use]
    pub fn show_all(
        &self,
        range: &KeyRange,
        folded: BTreeMap<Bytes, Row>,
        as_of: Seq,
    ) -> Option<BTreeMap<Bytes, Row>> {
        self.with(|open| snapshot::show_all(&open.journal, range, folded, as_of)).flatten()
    }

    /// As much of a range, from its beginning or its end on, as has so many rows in the journal.
    #[must_use]
    pub fn narrowed(&self, range: &KeyRange, is_from_end: bool, rows_max: usize) -> KeyRange {
        let narrowed = self.with(|open| snapshot::narrowed(&open.journal, range, is_from_end, rows_max));
        narrowed.flatten().unwrap_or_else(|| range.clone())
    }

    /// Takes a write.
    ///
    /// # Errors
    /// `Untaken`; then nothing was written.
    pub fn take(&self, request: &Request, read: &FoldedRows) -> Result<Taken, Untaken> {
        if self.disk.is_full() {
            return Err(Untaken::Full);
        }
        let taken = self.with(|open| {
            if let Some(id) = request.token.and_then(|token| open.tokens.get(token)) {
                return Err(Untaken::Refused(Refusal::Known(id)));
            }
            if open.rests_until.is_some_and(|until| Instant::now() < until) {
                return Err(Untaken::NotOpen);
            }
            let is_forgotten =
                |token| open.tokens.may_have_had(token) && open.journal.written(token).is_none();
            let adds = |op: &Op| matches!(op.action, Action::Add { .. });
            if request.token.is_some_and(is_forgotten) && request.ops.iter().any(adds) {
                return Err(Untaken::TooOld);
            }
            if open.wrote.elapsed() >= limits::NAME_KEPT {
                open.journal.forget_name();
            }
            let (operation, results) = open.journal.take(request, read).map_err(Untaken::Refused)?;
            open.wrote = Instant::now();
            let (done, durable) = oneshot::channel();
            let tell = move || {
                // A client that has gone waits for nothing.
                let _ = done.send(());
            };
            self.keep(open, &operation, Some(Box::new(tell)));
            Ok(Taken { id: operation.id, stamp: operation.stamp, results, durable })
        });
        self.news.notify_one();
        taken.unwrap_or(Err(Untaken::NotOpen))
    }

    /// Writes operations behind the record `last`. Gives them with the numbers of their records, and that of
    /// the last record.
    pub(crate) fn write_again(&self, last: u64, operations: Vec<Operation>) -> (Vec<(u64, Operation)>, u64) {
        let operations: Vec<(u64, Operation)> = (last + 1..).zip(operations).collect();
        let append = |(number, operation): &(u64, Operation)| JournalChange::Append {
            number: *number,
            record: record::operation(operation),
        };
        let changes: Vec<JournalChange> = operations.iter().map(append).collect();
        let last = last + changes.len() as u64;
        self.disk.write(self.tablet, changes, None);
        (operations, last)
    }

    /// Puts an operation that the journal has taken on disk.
    pub(crate) fn keep(&self, open: &mut Open, operation: &Operation, done: Option<Done>) {
        let (number, bytes) = (open.records.number(), weight(operation));
        open.records.of.insert(operation.id, (number, bytes));
        self.disk.add_bytes(bytes);
        let record = record::operation(operation);
        self.disk.write(self.tablet, vec![JournalChange::Append { number, record }], done);
    }

    /// Follows the log: these entries are at or below a Q, and their rows are in the store.
    pub(crate) fn follow(&self, entries: &[Arc<Logged>]) {
        self.with(|open| {
            let known = open.at.pos.seq;
            for logged in entries.iter().filter(|logged| logged.entry.seq() > known) {
                let entry = &logged.entry;
                let record = match &entry.payload {
                    Payload::Journal { record, .. } => Some(record),
                    Payload::EpochStart { .. }
                    | Payload::Write(_)
                    | Payload::TokenFence { .. }
                    | Payload::Transaction(_)
                    | Payload::Apply(_)
                    | Payload::Revert { .. }
                    | Payload::Close
                    | Payload::Seal(_)
                    | Payload::Unseal { .. } => None,
                };
                for id in open.journal.apply(entry.seq(), record) {
                    if let Some((_, bytes)) = open.records.of.remove(&id) {
                        self.disk.take_bytes(bytes);
                    }
                }
                match record {
                    Some(Record::Fold(fold)) => open.tokens.add(fold.tokens.iter().copied()),
                    Some(Record::Drop(_) | Record::Settle(_) | Record::GiveUp(_)) => {
                        open.refused.extend(open.journal.take_refused());
                    }
                    None => {}
                }
                match &entry.payload {
                    Payload::Seal(seal) if seal.merges(&self.range) => {
                        open.journal.begin_anew();
                        open.rests_until = None;
                        if let Some(leading) = &open.leading {
                            self.begin_merge((leading.epoch, entry.seq()));
                        }
                    }
                    Payload::Unseal { .. } => self.end_merge(),
                    Payload::Seal(_)
                    | Payload::Journal { .. }
                    | Payload::EpochStart { .. }
                    | Payload::Write(_)
                    | Payload::TokenFence { .. }
                    | Payload::Transaction(_)
                    | Payload::Apply(_)
                    | Payload::Revert { .. }
                    | Payload::Close => {}
                }
                open.at = entry.end();
                if let Some(next_ts) = open.next_ts.take() {
                    next_ts.get_or_init(|| entry.ts);
                }
                if let Some(leading) = &mut open.leading {
                    leading.folder.applied(entry.seq());
                }
            }
        });
        self.heard.notify_waiters();
    }

    /// Notes on disk what is folded, if that was not done lately, and forgets old names of writes. Gives how
    /// soon there is more of that to do.
    pub(crate) fn tidy(&self) -> Option<Duration> {
        let time = self.with(|open| {
            let names = open.tokens.forget_old();
            if open.records.noted_at == open.at.pos.seq {
                return names;
            }
            let rest = limits::NOTE_EVERY.saturating_sub(open.records.noted_on.elapsed());
            if rest.is_zero() {
                self.note(open);
                return names;
            }
            Some(names.map_or(rest, |names| names.min(rest)))
        });
        time.flatten()
    }

    /// Forgets the first operations that are never folded: the loss ledger has so many.
    pub(crate) fn forget_refused(&self, count: usize) {
        self.with(|open| {
            let count = count.min(open.refused.len());
            for (operation, _) in open.refused.drain(..count) {
                if let Some((_, bytes)) = open.records.of.remove(&operation.id) {
                    self.disk.take_bytes(bytes);
                }
            }
            self.note(open);
        });
    }

    fn note(&self, open: &mut Open) {
        let folded = Folded { at: open.at, marks: open.journal.marks().clone() };
        let number = open.records.number();
        // Records stand in the order of the operations.
        let first = open.journal.operations().next().into_iter();
        let needed = first.chain(open.refused.iter().map(|(operation, _)| operation));
        let needed =
            needed.map(|operation| open.records.of.get(&operation.id).map_or(0, |(number, _)| *number));
        let below = needed.min().unwrap_or(number);
        (open.records.noted_at, open.records.noted_on) = (open.at.pos.seq, Instant::now());
        let record = record::folded(&folded);
        let changes = vec![JournalChange::Append { number, record }, JournalChange::Forget { below }];
        let (kept_at, at) = (Arc::clone(&open.records.kept_at), open.at.pos.seq.0);
        let tell = move || kept_at.store(at, Ordering::Release);
        self.disk.write(self.tablet, changes, Some(Box::new(tell)));
    }

    /// The log no longer says what was folded next: a leader must.
    pub(crate) fn lose_place(&self) {
        let mut stage = self.lock();
        let Stage::Open(open) = &*stage else { return };
        let numbered = |operation: &Operation| {
            let (number, _) = open.records.of.get(&operation.id)?;
            Some((*number, operation.clone()))
        };
        let refused = open.refused.iter().map(|(operation, _)| operation);
        let operations = open.journal.operations().chain(refused).filter_map(numbered).collect();
        let folded = Some(Folded { at: open.at, marks: open.journal.marks().clone() });
        let found = Found { folded, operations, last: open.records.next - 1, ..Found::default() };
        open.records.of.values().for_each(|(_, bytes)| self.disk.take_bytes(*bytes));
        *stage = Stage::Bare(Box::new(Bare { found, led: open.led, ..Bare::default() }));
    }

    /// The log above this entry is still needed to know what is folded.
    #[must_use]
    pub fn needs_above(&self) -> Seq {
        match &*self.lock() {
            Stage::Open(open) => open.records.kept(),
            Stage::Unread => Seq(0),
            Stage::Bare(_) | Stage::Closed => Seq(u64::MAX),
        }
    }

    /// Versions of rows at this timestamp are still read; the greatest one when those are the newest.
    #[must_use]
    pub fn reads_at(&self, applied: Seq) -> Hlc {
        match &*self.lock() {
            Stage::Open(open) if open.at.pos.seq < applied => open.at.ts,
            Stage::Unread => Hlc::MIN,
            Stage::Open(_) | Stage::Bare(_) | Stage::Closed => Hlc::MAX,
        }
    }

    /// How it stands.
    #[must_use]
    pub fn standing(&self) -> Standing {
        let standing = self.with(|open| Standing {
            unfolded: open.journal.len() as u64,
            since_ms: open.journal.operations().next().map_or(0, |operation| operation.stamp.ms()),
        });
        standing.unwrap_or_default()
    }

    /// Closes it, and gives what others continue with.
    pub(crate) fn close(&self) -> Stage {
        let stage = std::mem::replace(&mut *self.lock(), Stage::Closed);
        if let Stage::Open(open) = &stage {
            open.records.of.values().for_each(|(_, bytes)| self.disk.take_bytes(*bytes));
        }
        self.news.notify_one();
        self.heard.notify_waiters();
        stage
    }

    /// The copy leaves this server: its journal stays until all of it is folded. Whether there is something.
    /// If the copy's log counts for others up to an entry only, that is `counts_upto` (k15).
    pub(crate) fn leave(&self, counts_upto: Option<Seq>) -> bool {
        self.leave_as(self.close(), counts_upto)
    }

    /// The same of a journal that was closed as `stage`.
    pub(crate) fn leave_as(&self, stage: Stage, counts_upto: Option<Seq>) -> bool {
        let (operations, next) = match stage {
            Stage::Open(open) if open.journal.is_empty() && open.refused.is_empty() => (None, 0),
            Stage::Open(open) => {
                let again = counts_upto.map(|keep| {
                    let refused = open.refused.iter().map(|(operation, _)| operation.clone());
                    open.journal.cut(keep).into_iter().chain(refused).collect()
                });
                (Some(again.unwrap_or_default()), open.records.next)
            }
            // Its operations may be in other hands, which are about to open it.
            Stage::Bare(bare) => ((bare.found.last > 0).then(Vec::new), bare.found.last + 1),
            Stage::Unread => {
                let last = self.disk.oplog().journal_end(self.tablet);
                (last.map(|_| Vec::new()), last.unwrap_or(0) + 1)
            }
            Stage::Closed => return false,
        };
        let Some(operations) = operations else {
            self.disk.write(self.tablet, vec![JournalChange::Remove], None);
            return false;
        };
        let (table, lineage, copy) = (self.table, self.lineage, self.replica);
        let left = Left { table, lineage, copy, range: self.range.clone() };
        let (replaces, last) = (!operations.is_empty(), record::left(&left));
        let records = operations.iter().map(record::operation).chain([last]);
        let append = |(number, record)| JournalChange::Append { number, record };
        let mut changes: Vec<JournalChange> = (next..).zip(records).map(append).collect();
        if replaces {
            changes.push(JournalChange::Forget { below: next });
        }
        self.disk.write(self.tablet, changes, None);
        true
    }
}

/// Bytes that an operation takes in memory, about. Beside small values most of them are for finding it.
pub(super) fn weight(operation: &Operation) -> u64 {
    let rows = operation.changes.len() * limits::ROW_OVERHEAD;
    (operation.bytes() + rows + limits::OPERATION_OVERHEAD) as u64
}

impl Records {
    fn after(last: u64) -> Self {
        let (next, of) = (last + 1, BTreeMap::new());
        Self { next, of, noted_at: Seq(0), noted_on: Instant::now(), kept_at: Arc::default() }
    }

    /// Up to where it is durable what was folded.
    fn kept(&self) -> Seq {
        Seq(self.kept_at.load(Ordering::Acquire))
    }

    fn number(&mut self) -> u64 {
        let number = self.next;
        self.next += 1;
        number
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::oplog::{Oplog, OplogConfig};
    use ebla_kernel::entry::{SealRecord, SealedChild};
    use ebla_kernel::ids::{Attempt, OpSeq, Writer};
    use ebla_kernel::journal::fold::Folder;
    use ebla_kernel::journal::marks::Marks;
    use ebla_kernel::op::Body;

    fn copy(disk: &Arc<Disk>) -> CopyJournal {
        let ids = (TabletId(5), TableId(1), ReplicaId(9));
        CopyJournal::new(ids, KeyRange::all(), Lineage(1), Arc::clone(disk))
    }

    fn set(key: &Bytes, value: &'static [u8]) -> Request {
        let action = Action::Set { key: key.clone(), value: Bytes::from_static(value), ttl_ms: None };
        let ops = vec![Op { condition: None, action }];
        Request { ops, token: None, now: Hlc::new(9, 0), writer: Writer(7) }
    }

    #[test]
    fn a_copy_is_only_as_far_as_it_has_noted_on_disk() {
        let dir = tempfile::tempdir().unwrap();
        let oplog = Arc::new(Oplog::open(&dir.path().join("oplog"), &OplogConfig::default()).unwrap());
        let disk = Arc::new(Disk::new(oplog));
        let (copy, at) = (copy(&disk), LogEnd::default().follow(Epoch(1), Hlc(1), Payload::Close).end());
        copy.open(Folded { at, ..Folded::default() }, Vec::new(), Tokens::default(), 0);
        // The log behind that is needed, and a leader forgets nothing that came later.
        let is_at = || (copy.needs_above(), copy.with(|open| open.holding().past));
        assert_eq!(is_at(), (Seq(0), Some(Seq(0))));
        disk.end();
        disk.run().unwrap();
        assert_eq!(is_at(), (Seq(1), Some(Seq(1))));
    }

    #[test]
    fn a_write_is_there_after_a_restart_until_it_is_folded() {
        let dir = tempfile::tempdir().unwrap();
        let oplog = Arc::new(Oplog::open(&dir.path().join("oplog"), &OplogConfig::default()).unwrap());
        let (disk, key) = (Arc::new(Disk::new(Arc::clone(&oplog))), Bytes::from_static(b"k"));
        let before = copy(&disk);
        before.open(Folded::default(), Vec::new(), Tokens::default(), 0);
        let taken = before.take(&set(&key, b"v"), &FoldedRows::default()).unwrap();
        disk.end();
        disk.run().unwrap();
        taken.durable.blocking_recv().unwrap();
        drop(before.close());

        let found = record::read(&oplog.journal(before.tablet)).unwrap();
        let after = copy(&disk);
        after.open(found.folded.unwrap(), found.operations, Tokens::default(), found.last);
        let row = after.show(&key, Row::default(), Seq(0)).unwrap();
        let shown = row.shown(Hlc::new(20, 0)).map(|version| version.body);
        assert_eq!(shown, Some(Body::Value(Bytes::from_static(b"v"))));
        assert_eq!(after.standing(), Standing { unfolded: 1, since_ms: 9 });

        let operation = after.with(|open| open.journal.operations().next().cloned()).flatten().unwrap();
        let mut folder = Folder::new(KeyRange::all(), Marks::default(), Seq(0));
        folder.hear(operation);
        let rows = BTreeMap::from([(key.clone(), Row::default())]);
        let read = FoldedRows { as_of: Seq(0), rows, ranges: Vec::new() };
        let fold = folder.fold(&folder.ready(), &read, Hlc::new(10, 0)).unwrap();
        let payload = Record::Fold(fold).into_payload();
        let entry = LogEnd::default().follow(Epoch(1), Hlc::new(11, 0), payload);
        let frozen = snapshot::JournalSnapshot::take(&after, &snapshot::SnapshotBudget::default()).unwrap();
        assert!(frozen.is_readable(&after, Hlc::MAX), "the newest versions are never collected");
        after.follow(&[Arc::new(entry.into())]);
        assert_eq!(frozen.show_all(&KeyRange::all(), BTreeMap::new()).unwrap()[&key], row);
        assert_eq!([10, 11].map(|floor| frozen.is_readable(&after, Hlc::new(floor, 0))), [true, false]);
        assert_eq!((after.standing(), disk.bytes()), (Standing::default(), 0));
        assert_eq!(after.show(&key, Row::default(), Seq(0)), None, "rows of before the fold lack the write");
        assert_eq!(after.show_all(&KeyRange::all(), BTreeMap::new(), Seq(0)), None, "so does an empty page");
    }

    #[test]
    fn a_copy_rests_until_a_merge_is_sealed_and_then_writes_under_a_new_name() {
        let dir = tempfile::tempdir().unwrap();
        let oplog = Arc::new(Oplog::open(&dir.path().join("oplog"), &OplogConfig::default()).unwrap());
        let halves = KeyRange::cut_at(&[Bytes::from_static(b"m")]).unwrap();
        let ids = (TabletId(5), TableId(1), ReplicaId(9));
        let copy = CopyJournal::new(ids, halves[0].clone(), Lineage(1), Arc::new(Disk::new(oplog)));
        copy.open(Folded::default(), Vec::new(), Tokens::default(), 0);
        let write = |writer: u64| {
            let request = Request { writer: Writer(writer), ..set(&Bytes::from_static(b"k"), b"v") };
            copy.take(&request, &FoldedRows::default()).map(|taken| taken.id.writer)
        };
        assert_eq!([write(7), write(8)], [Ok(Writer(7)), Ok(Writer(7))]);
        copy.with(|open| open.rest(limits::REST_MS));
        assert_eq!(write(8), Err(Untaken::NotOpen));
        let child = SealedChild { tablet: TabletId(6), range: KeyRange::all(), replicas: BTreeMap::new() };
        let seal = Payload::Seal(SealRecord { attempt: Attempt(1), children: vec![child] });
        copy.follow(&[Arc::new(LogEnd::default().follow(Epoch(1), Hlc::new(11, 0), seal).into())]);
        assert_eq!(write(8), Ok(Writer(8)));
    }

    #[test]
    fn a_late_retry_whose_first_try_may_be_forgotten_adds_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let oplog = Arc::new(Oplog::open(&dir.path().join("oplog"), &OplogConfig::default()).unwrap());
        let (copy, key) = (copy(&Arc::new(Disk::new(oplog))), Bytes::from_static(b"n"));
        let token = |issued_ms: u64, seq: u64| Token { issued_ms, client: 1, seq };
        let id = |seq: u64| OpId { writer: Writer(1), seq: OpSeq(seq) };
        let mut tokens = Tokens::default();
        tokens.add((0..2 * limits::TOKENS_MAX as u64).map(|seq| (token(5, seq), id(seq))));
        copy.open(Folded::default(), Vec::new(), tokens, 0);
        let rows = BTreeMap::from([(key.clone(), Row::default())]);
        let read = FoldedRows { as_of: Seq(0), rows, ranges: Vec::new() };
        let add = |issued_ms: u64| {
            let ops = vec![Op {
                condition: None,
                action: Action::Add { key: key.clone(), delta: 1, ttl_ms: None },
            }];
            let request = Request { ops, token: Some(token(issued_ms, 0)), ..set(&key, b"") };
            copy.take(&request, &read).err()
        };
        assert_eq!([add(5), add(6)], [Some(Untaken::TooOld), None]);
        let again = Request { token: Some(token(5, 0)), ..set(&key, b"v") };
        assert!(copy.take(&again, &read).is_ok(), "a value is the same after a retry");
    }
}
