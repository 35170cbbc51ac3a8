//! The journal of one copy: it takes writes, gives them to others, and says what the copy shows.
//!
//! It needs no lease, no leader and no master. The shell makes an operation durable before it answers, and
//! before it restarts the journal with it.
//!
//! - The journal has no gaps: everything that an operation had seen is folded here, or is in the journal
//!   before it (k2, k3).
//! - `applied`, the marks and the rows belong to one position of the log (k7).

use super::marks::{Marks, Record, Refused};
use super::operation::{Edit, Known, OpId, Operation, Row, RowChange};
use crate::hlc::Hlc;
use crate::ids::{OpSeq, Seq, Writer};
use crate::limits::{DELETE_RANGE_EXPANDED_ROWS_MAX, OPERATION_BYTES_MAX, TOKEN_WINDOW_MS};
use crate::mutated;
use crate::op::{Action, Body, Op, OpResult, Token};
use crate::range::KeyRange;
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// A write of a client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Request {
    /// What to do, in order. The batch was checked against the limits of all tables.
    pub ops: Vec<Op>,
    /// Names the write for retries.
    pub token: Option<Token>,
    /// The copy's clock.
    pub now: Hlc,
    /// A fresh random number. The copy writes under it if it has no name yet (k1).
    pub writer: Writer,
}

/// Rows as a request's task read them from the store.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct FoldedRows {
    /// The log was applied exactly up to here.
    pub as_of: Seq,
    /// The rows that an add looks at; one that is missing in the store is empty here.
    pub rows: BTreeMap<Bytes, Row>,
    /// For each delete range of the batch, in order, the keys in it, at most one more than are deleted.
    pub ranges: Vec<Vec<Bytes>>,
}

/// Why a copy does not take a write. Nothing was written.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Refusal {
    /// The log was applied further meanwhile, or a row is missing: read again and come back.
    ReadAgain,
    /// The write is there already, under this name.
    Known(OpId),
    /// A condition needs an order, which copies that write alone do not have.
    Condition {
        /// Which operation of the batch, from 0.
        op: usize,
    },
    /// A row of a room, or a message: a leader orders these.
    Ordered {
        /// Which operation of the batch, from 0.
        op: usize,
    },
    /// An add to a row that shows something else.
    NotACounter {
        /// Which operation of the batch, from 0.
        op: usize,
    },
    /// An add that takes what the copy shows out of a signed 64-bit integer.
    CounterOverflow {
        /// Which operation of the batch, from 0.
        op: usize,
        /// The value before it.
        value: i64,
    },
    /// A delete range with too many rows.
    RangeTooLong {
        /// Which operation of the batch, from 0.
        op: usize,
    },
    /// Too many bytes of keys and values.
    TooLarge {
        /// How many there were.
        bytes: usize,
    },
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ReadAgain => f.write_str("the rows changed meanwhile: read them again"),
            Self::Known(id) => write!(f, "the write is already there as {id}"),
            Self::Condition { op } => write!(
                f,
                "operation {op} has a condition, which a crdt table cannot check: use a table of shape \
                 rows, or leave the condition out"
            ),
            Self::Ordered { op } => write!(
                f,
                "operation {op} is a message or belongs to a room, and these need a total order: use a \
                 table of that shape"
            ),
            Self::NotACounter { op } => {
                write!(f, "operation {op} adds to a row that is not a counter: set or delete the row first")
            }
            Self::CounterOverflow { op, value } => {
                write!(f, "operation {op} overflows a 64-bit counter that is at {value}: add less")
            }
            Self::RangeTooLong { op } => write!(
                f,
                "operation {op} deletes more than {DELETE_RANGE_EXPANDED_ROWS_MAX} rows: delete them in parts"
            ),
            Self::TooLarge { bytes } => {
                write!(f, "a write of {bytes} bytes is above the limit of {OPERATION_BYTES_MAX}: split it")
            }
        }
    }
}

impl std::error::Error for Refusal {}

/// The result of taking an operation from another copy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Accepted {
    /// It is new here: make it durable.
    New,
    /// It was known.
    Known,
    /// Something that comes before it is missing here: ask again with what is known.
    Waits,
}

/// The operations that a copy holds, for the leader that wants to forget something.
#[derive(Clone, PartialEq, Eq, Debug, Default, BorshSerialize, BorshDeserialize)]
pub struct Holding {
    /// The copy has applied the log up to here, and every operation in its journal was taken after that.
    pub past: Seq,
    /// Under which name it writes.
    pub writer: Option<Writer>,
    /// By writer, the first and the last operation in the journal.
    pub held: BTreeMap<Writer, (OpSeq, OpSeq)>,
    /// What the journal has lost, because its records were damaged: the first of some operations that follow
    /// each other, and the last.
    pub lost: Vec<(OpId, OpSeq)>,
}

impl Holding {
    /// Whether the copy has lost an operation.
    pub(super) fn has_lost(&self, id: OpId) -> bool {
        let is_it =
            |(first, last): &(OpId, OpSeq)| first.writer == id.writer && *first <= id && id.seq <= *last;
        self.lost.iter().any(is_it)
    }

    /// Whether the copy has an operation that is not folded there.
    pub(super) fn has(&self, id: OpId) -> bool {
        let held = self.held.get(&id.writer);
        held.is_some_and(|(first, last)| *first <= id.seq && id.seq <= *last) && !self.has_lost(id)
    }
}

/// The journal of one copy of one tablet.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Journal {
    range: KeyRange,
    marks: Marks,
    applied: Seq,
    writer: Option<Writer>,
    /// What is not folded here, in the order in which it came.
    operations: BTreeMap<u64, Operation>,
    arrivals: u64,
    /// The same by name.
    names: BTreeMap<OpId, u64>,
    /// The same by row.
    rows: BTreeMap<Bytes, BTreeSet<u64>>,
    /// The same by the names that clients gave.
    tokens: BTreeMap<Token, OpId>,
    /// Something was missing when it was read, see [`Holding::lost`].
    has_gaps: bool,
}

impl Journal {
    /// The journal of a copy that has rows and marks as of `applied`. `operations` are those that it has on
    /// disk, in their order; after a restart they belong to a writer that is gone (k1).
    #[must_use]
    pub fn new(range: KeyRange, marks: Marks, applied: Seq, operations: Vec<Operation>) -> Self {
        let last = operations.last().map(|operation| operation.id.writer);
        let mut journal = Self {
            range,
            marks,
            applied,
            writer: last.filter(|_| mutated!(journal ReusedWriter)),
            operations: BTreeMap::new(),
            arrivals: 0,
            names: BTreeMap::new(),
            rows: BTreeMap::new(),
            tokens: BTreeMap::new(),
            has_gaps: false,
        };
        for operation in operations {
            if operation.id.seq > journal.marks.upto(operation.id.writer) {
                journal.push(operation);
            }
        }
        journal.has_gaps = !journal.gaps().is_empty();
        journal
    }

    /// What is missing here although other operations rest on it: a journal is whole unless its records were
    /// damaged.
    fn gaps(&self) -> Vec<(OpId, OpSeq)> {
        let mut needed = Known::new();
        for operation in self.operations() {
            let before = OpSeq(operation.id.seq.0.saturating_sub(1));
            for (writer, seq) in operation.seen.iter().chain([(&operation.id.writer, &before)]) {
                let last = needed.entry(*writer).or_default();
                *last = (*last).max(*seq);
            }
        }
        let mut gaps = Vec::new();
        for (writer, last) in needed {
            let mut next = self.marks.upto(writer).next();
            let held = self.of(writer).map(|(id, _)| id.seq);
            for seq in held.chain([OpSeq(last.0.saturating_add(1))]) {
                if next < seq && next <= last {
                    gaps.push((OpId { writer, seq: next }, last.min(OpSeq(seq.0 - 1))));
                }
                next = next.max(OpSeq(seq.0.saturating_add(1)));
            }
        }
        gaps
    }

    /// The marks as of the position that this copy has applied.
    #[must_use]
    pub fn marks(&self) -> &Marks {
        &self.marks
    }

    /// Up to where this copy has applied the log.
    #[must_use]
    pub fn applied(&self) -> Seq {
        self.applied
    }

    /// Operations that are not folded here, in an order in which other copies can take them.
    pub fn operations(&self) -> impl Iterator<Item = &Operation> + '_ {
        self.operations.values()
    }

    /// How many operations are not folded here.
    #[must_use]
    pub fn len(&self) -> usize {
        self.operations.len()
    }

    /// Whether everything that is known here is folded.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.operations.is_empty()
    }

    /// Whether an operation is here, folded or not.
    #[must_use]
    pub fn knows(&self, id: OpId) -> bool {
        id.seq <= self.known_of(id.writer) || self.marks.had(id)
    }

    /// The write of this name, if it is not folded here.
    #[must_use]
    pub fn written(&self, token: Token) -> Option<OpId> {
        self.tokens.get(&token).copied()
    }

    /// Forgets its own name if all that it wrote is folded: the next write begins under a new one (k1). So a
    /// copy that has not written for long keeps no old mark from being dropped.
    pub fn forget_name(&mut self) {
        self.writer = self.writer.filter(|writer| self.holds(*writer));
    }

    /// The log is closed for a merge, and this copy has applied that. It writes under a new name from now on, also
    /// if the merge fails (k16).
    pub fn begin_anew(&mut self) {
        self.writer = self.writer.filter(|_| mutated!(journal NameKeptAfterClose));
    }

    /// The last known operation of each writer.
    #[must_use]
    pub fn known(&self) -> Known {
        let marks = self.marks.writers().map(|(writer, _)| writer);
        marks.chain(self.writers()).map(|writer| (writer, self.known_of(writer))).collect()
    }

    /// By writer, the last operation that is not folded here.
    #[must_use]
    pub fn unfolded(&self) -> Known {
        self.writers().map(|writer| (writer, self.known_of(writer))).collect()
    }

    /// Whether everything up to these operations is folded here.
    #[must_use]
    pub fn has_folded(&self, upto: &Known) -> bool {
        upto.iter().all(|(writer, seq)| self.of(*writer).next().is_none_or(|(id, _)| id.seq > *seq))
    }

    /// Up to which operation of a writer everything is known here.
    fn known_of(&self, writer: Writer) -> OpSeq {
        self.of(writer).next_back().map_or_else(|| self.marks.upto(writer), |(id, _)| id.seq)
    }

    /// Writers of which the journal has something.
    fn writers(&self) -> impl Iterator<Item = Writer> + '_ {
        let names = &self.names;
        let first = move |from: Writer| {
            let id = OpId { writer: from, seq: OpSeq(0) };
            names.range(id..).next().map(|(id, _)| id.writer)
        };
        std::iter::successors(first(Writer(0)), move |writer| first(Writer(writer.0.checked_add(1)?)))
    }

    fn holds(&self, writer: Writer) -> bool {
        self.of(writer).next().is_some()
    }

    /// The operations of a writer, by their names.
    fn of(&self, writer: Writer) -> impl DoubleEndedIterator<Item = (&OpId, &u64)> + '_ {
        let id = |seq| OpId { writer, seq: OpSeq(seq) };
        self.names.range(id(0)..=id(u64::MAX))
    }

    /// Operations that are not folded here and came later than the arrival `after`, each with its own
    /// arrival.
    pub fn since(&self, after: u64) -> impl Iterator<Item = (u64, &Operation)> + '_ {
        self.operations.range(after.saturating_add(1)..).map(|(arrival, operation)| (*arrival, operation))
    }

    /// The same of those that clients wrote at this copy under its present name.
    pub fn own_since(&self, after: u64) -> impl Iterator<Item = (u64, &Operation)> + '_ {
        let own = self.writer;
        self.since(after).filter(move |(_, operation)| Some(operation.id.writer) == own)
    }

    /// Operations that are not folded here and not in `known`.
    pub fn lacking<'a>(&'a self, known: &'a Known) -> impl Iterator<Item = &'a Operation> + 'a {
        let is_new = move |id: OpId| known.get(&id.writer).is_none_or(|known| id.seq > *known);
        self.operations().filter(move |operation| is_new(operation.id))
    }

    fn push(&mut self, operation: Operation) {
        self.arrivals += 1;
        self.names.insert(operation.id, self.arrivals);
        self.tokens.extend(operation.token.map(|token| (token, operation.id)));
        for change in &operation.changes {
            self.rows.entry(change.key.clone()).or_default().insert(self.arrivals);
        }
        self.operations.insert(self.arrivals, operation);
    }

    fn remove(&mut self, arrival: u64) -> Option<Operation> {
        let operation = self.operations.remove(&arrival)?;
        self.names.remove(&operation.id);
        if let Some(token) = &operation.token {
            self.tokens.remove(token);
        }
        for change in &operation.changes {
            if let Some(arrivals) = self.rows.get_mut(&change.key) {
                arrivals.remove(&arrival);
                if arrivals.is_empty() {
                    self.rows.remove(&change.key);
                }
            }
        }
        Some(operation)
    }

    /// The row that this copy shows: `folded`, the row as of `as_of`, and the operations that are not folded
    /// there. None when the log was applied further since: read the row again (k7).
    #[must_use]
    pub fn show(&self, key: &[u8], folded: Row, as_of: Seq) -> Option<Row> {
        if as_of != self.applied && !mutated!(journal RowsBehindMarks) {
            return None;
        }
        let mut row = folded;
        // A writer of which nothing is folded yet is no dropped one.
        let count_as_seen = |writer| self.marks.count_as_seen(writer) && !self.holds(writer);
        for arrival in self.rows.get(key).into_iter().flatten() {
            let operation = &self.operations[arrival];
            // A batch has thousands of rows, and a scan asks for each of them.
            if let Ok(at) = operation.changes.binary_search_by(|change| change.key[..].cmp(key))
                && !self.marks.has_part(operation.id, key)
            {
                row.run(operation, &operation.changes[at].edit, count_as_seen);
            }
        }
        Some(row)
    }

    /// Rows of which the journal has something, for scans.
    pub fn keys_in<'a>(&'a self, range: &'a KeyRange) -> impl Iterator<Item = &'a Bytes> + 'a {
        let keys = self.rows.range::<Bytes, _>(range.start()..).map(|(key, _)| key);
        keys.take_while(move |key| range.contains(key))
    }

    /// Takes a write. The operation that comes back is to be made durable before the client hears of it.
    ///
    /// # Errors
    /// `Refusal`; then nothing was taken.
    pub fn take(
        &mut self,
        request: &Request,
        read: &FoldedRows,
    ) -> Result<(Operation, Vec<OpResult>), Refusal> {
        if let Some(id) = request.token.and_then(|token| self.tokens.get(&token)) {
            return Err(Refusal::Known(*id));
        }
        let (edits, results) = Batch::run(self, request, read)?;
        let bytes: usize = edits.iter().map(|(key, edit)| key.len() + edit.bytes()).sum();
        if bytes > OPERATION_BYTES_MAX {
            return Err(Refusal::TooLarge { bytes });
        }
        let writer = *self.writer.get_or_insert(request.writer);
        let mut seen = self.known();
        let seq = seen.remove(&writer).unwrap_or_default().next();
        seen.retain(|writer, _| !self.marks.count_as_seen(*writer) || self.holds(*writer));
        // So a retry elsewhere gets the same stamp, and does not win against what came after the first one.
        // No retry comes later than the window, so what is older than that only tells of a wrong clock.
        let issued = request.token.map_or(request.now, |token| Hlc::new(token.issued_ms, 0));
        let oldest = Hlc::new(request.now.ms().saturating_sub(TOKEN_WINDOW_MS), 0);
        let operation = Operation {
            id: OpId { writer, seq },
            stamp: issued.max(oldest).min(request.now),
            place: self.applied,
            seen,
            token: request.token,
            changes: edits.into_iter().map(|(key, edit)| RowChange { key, edit }).collect(),
        };
        self.push(operation.clone());
        Ok((operation, results))
    }

    /// Takes an operation from another copy, which has applied drops up to `last_drop` (k12).
    pub fn accept(&mut self, operation: &Operation, last_drop: Seq) -> Accepted {
        let own = self.known_of(operation.id.writer);
        if operation.id.seq <= own {
            return Accepted::Known;
        }
        if last_drop > self.marks.last_drop() && !mutated!(journal GivenBeforeDrop) {
            return Accepted::Waits;
        }
        let follows = operation.id.seq == own.next() || mutated!(journal GapAccepted);
        let is_seen = operation.seen.iter().all(|(writer, seq)| *seq <= self.known_of(*writer));
        if !follows || !(is_seen || mutated!(journal UnseenAccepted)) {
            return Accepted::Waits;
        }
        self.push(operation.clone());
        Accepted::New
    }

    /// Notes that the entry at `at`, which is at or below Q, is applied to the rows of this copy. Gives the
    /// operations that the journal does not need any more (k5).
    pub fn apply(&mut self, at: Seq, record: Option<&Record>) -> Vec<OpId> {
        self.applied = at;
        let Some(record) = record else { return Vec::new() };
        self.marks.note(at, record);
        match record {
            Record::Fold(fold) => self.purge(&fold.marks),
            Record::Drop(_) | Record::Settle(_) | Record::GiveUp(_) => Vec::new(),
        }
    }

    /// Takes out what is never folded: it belongs into the loss ledger. There may be some after each entry
    /// that folds nothing.
    pub fn take_refused(&mut self) -> Vec<(Operation, Refused)> {
        let refused = self.operations.iter().filter_map(|(arrival, operation)| {
            let why = self.marks.refusal(operation)?;
            Some((*arrival, why))
        });
        let refused: Vec<(u64, Refused)> = refused.collect();
        let taken = refused.into_iter().filter_map(|(arrival, why)| Some((self.remove(arrival)?, why)));
        let taken: Vec<(Operation, Refused)> = taken.collect();
        // No other operation may have the name of one that is gone.
        let is_own = |writer: &Writer| taken.iter().any(|(operation, _)| operation.id.writer == *writer);
        self.writer = self.writer.filter(|writer| !is_own(writer));
        taken
    }

    /// Removes the operations up to these marks, and names them.
    pub fn purge(&mut self, marks: &Known) -> Vec<OpId> {
        let mut folded = Vec::new();
        for (writer, upto) in marks {
            let names = self.of(*writer).take_while(|(id, _)| id.seq <= *upto);
            folded.extend(names.map(|(id, arrival)| (*id, *arrival)));
        }
        for (_, arrival) in &folded {
            self.remove(*arrival);
        }
        folded.into_iter().map(|(id, _)| id).collect()
    }

    /// The journal of the same copy in a child of its tablet, which has just replaced it. It gets every
    /// operation: those on rows of another child raise the marks of this one (k11).
    #[must_use]
    pub fn child(&self, range: KeyRange) -> Self {
        let is_its = |operation: &&Operation| {
            let mut keys = operation.changes.iter().map(|change| &change.key);
            !mutated!(journal ChildTakesOwnRows) || keys.any(|key| range.contains(key))
        };
        let operations = self.operations().filter(is_its).cloned().collect();
        let marks = if mutated!(journal ChildForgetsMarks) { Marks::default() } else { self.marks.clone() };
        Self::new(range, marks, self.applied, operations)
    }

    /// The operations after an election has cut the log behind `keep`, for a new journal. A place counts up
    /// to where both histories are the same, and an operation names the writers again whose drop was lost
    /// (k15). A copy that had applied more is rebuilt, and delivers them.
    #[must_use]
    pub fn cut(&self, keep: Seq) -> Vec<Operation> {
        let mut operations: Vec<Operation> = self.operations().cloned().collect();
        if mutated!(journal LostHistoryCounts) {
            return operations;
        }
        for operation in operations.iter_mut().filter(|operation| operation.place > keep) {
            let lost = self.marks.dropped_behind(keep).filter(|(_, dropped, _)| *dropped <= operation.place);
            let lost: Known = lost.map(|(writer, _, upto)| (writer, upto)).collect();
            operation.seen.extend(lost);
            operation.place = keep;
        }
        operations
    }

    /// The operations that this copy holds, for a leader that wants to forget something.
    #[must_use]
    pub fn holding(&self) -> Holding {
        let past = self.operations().map(|operation| operation.place).min().unwrap_or(self.applied);
        let held = |writer| {
            let (first, _) = self.of(writer).next()?;
            Some((writer, (first.seq, self.known_of(writer))))
        };
        Holding {
            past: past.min(self.applied),
            writer: self.writer,
            held: self.writers().filter_map(held).collect(),
            lost: if self.has_gaps { self.gaps() } else { Vec::new() },
        }
    }
}

impl Edit {
    /// Bytes of its value, for accounting.
    #[must_use]
    pub fn bytes(&self) -> usize {
        match self {
            Self::Set { value, .. } => value.len(),
            Self::Count { .. } | Self::Add { .. } => 8,
            Self::Delete => 0,
        }
    }
}

/// A batch half way: each row once.
struct Batch<'a> {
    journal: &'a Journal,
    now: Hlc,
    read: &'a FoldedRows,
    edits: BTreeMap<Bytes, Edit>,
    ranges_seen: usize,
}

impl<'a> Batch<'a> {
    fn run(
        journal: &'a Journal,
        request: &Request,
        read: &'a FoldedRows,
    ) -> Result<(BTreeMap<Bytes, Edit>, Vec<OpResult>), Refusal> {
        let mut batch = Self { journal, now: request.now, read, edits: BTreeMap::new(), ranges_seen: 0 };
        let run = |(index, op): (usize, &Op)| batch.run_one(index, op);
        let results = request.ops.iter().enumerate().map(run).collect::<Result<Vec<OpResult>, Refusal>>()?;
        Ok((batch.edits, results))
    }

    fn run_one(&mut self, index: usize, op: &Op) -> Result<OpResult, Refusal> {
        if op.condition.is_some() {
            return Err(Refusal::Condition { op: index });
        }
        match &op.action {
            Action::Set { key, value, ttl_ms } => {
                let expires_ms = ttl_ms.map(|ttl_ms| self.now.ms().saturating_add(ttl_ms));
                self.edits.insert(key.clone(), Edit::Set { value: value.clone(), expires_ms });
            }
            Action::Delete { key, .. } => drop(self.edits.insert(key.clone(), Edit::Delete)),
            Action::Add { key, delta, .. } => return self.add(index, key, *delta).map(OpResult::Counter),
            Action::DeleteRange { from, to } => self.delete_range(index, from, to.as_ref())?,
            Action::Append { .. } | Action::Room { .. } => return Err(Refusal::Ordered { op: index }),
        }
        Ok(OpResult::Done)
    }

    /// Adds to the counter that the copy shows, or begins one. Gives what it shows then.
    fn add(&mut self, op: usize, key: &Bytes, delta: i64) -> Result<i64, Refusal> {
        let add = |value: i64| value.checked_add(delta).ok_or(Refusal::CounterOverflow { op, value });
        let (edit, sum) = match self.edits.get(key) {
            Some(Edit::Set { .. }) => return Err(Refusal::NotACounter { op }),
            Some(Edit::Delete) => (Edit::Count { sum: delta }, delta),
            Some(Edit::Count { sum }) => (Edit::Count { sum: add(*sum)? }, add(*sum)?),
            Some(Edit::Add { counter, delta: before }) => {
                let sum = add(self.counter(op, key)?.map_or(0, |(_, sum)| sum).wrapping_add(*before))?;
                (Edit::Add { counter: *counter, delta: before.wrapping_add(delta) }, sum)
            }
            None => match self.counter(op, key)? {
                Some((counter, value)) => (Edit::Add { counter, delta }, add(value)?),
                None => (Edit::Count { sum: delta }, delta),
            },
        };
        self.edits.insert(key.clone(), edit);
        Ok(sum)
    }

    /// The counter that the copy shows, before this batch.
    fn counter(&self, op: usize, key: &Bytes) -> Result<Option<(OpId, i64)>, Refusal> {
        let folded = self.read.rows.get(key).cloned().ok_or(Refusal::ReadAgain)?;
        let row = self.journal.show(key, folded, self.read.as_of).ok_or(Refusal::ReadAgain)?;
        match (row.shown(self.now).map(|version| version.body), row.counter(self.now)) {
            (Some(Body::Counter(sum)), Some(counter)) => Ok(Some((counter, sum))),
            (Some(_), _) => Err(Refusal::NotACounter { op }),
            (None, _) => Ok(None),
        }
    }

    fn delete_range(&mut self, op: usize, from: &Bytes, to: Option<&Bytes>) -> Result<(), Refusal> {
        let read = self.read.ranges.get(self.ranges_seen).ok_or(Refusal::ReadAgain)?;
        if self.read.as_of != self.journal.applied {
            return Err(Refusal::ReadAgain);
        }
        self.ranges_seen += 1;
        let asked = KeyRange::new(from.clone(), to.cloned()).expect("checked when it arrived");
        let Some(range) = asked.intersect(&self.journal.range) else { return Ok(()) };
        let own = self.edits.keys().filter(|key| range.contains(key));
        let keys =
            read.iter().filter(|key| range.contains(key)).chain(self.journal.keys_in(&range)).chain(own);
        let keys: BTreeSet<Bytes> = keys.cloned().collect();
        if keys.len() > DELETE_RANGE_EXPANDED_ROWS_MAX {
            return Err(Refusal::RangeTooLong { op });
        }
        self.edits.extend(keys.into_iter().map(|key| (key, Edit::Delete)));
        Ok(())
    }
}
