//! The leader of a tablet folds the operations of all copies into the tablet's log, each once.
//!
//! It receives operations in any order and from any copy. A fold changes marks and rows in one entry (k4).
//! The leader reads the rows before, without a latch, and keeps folds here until they are applied.
//!
//! Three things need an answer of every copy: that a writer is done, that a drop is known, and that an
//! operation is lost. For these the leader asks all copies what they hold.

use super::copy::{FoldedRows, Holding};
use super::marks::{Fold, Mark, Marks, Record, Refused, Standing};
use super::operation::{Known, OpId, Operation, Row, RowChange, VALUE_HEAD_BYTES};
use crate::hlc::Hlc;
use crate::ids::{OpSeq, ReplicaId, Seq, Writer};
use crate::limits::{FOLD_BYTES_MAX, FOLD_OPERATIONS_MAX, FOLDED_ROWS_BYTES_MAX};
use crate::mutated;
use crate::range::KeyRange;
use bytes::Bytes;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

/// The rows were read before an entry was applied that changed them: read again.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReadAgain;

/// What every copy is asked, by number. A later question takes the place of an earlier one.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct Question {
    number: u64,
    /// Copies that were asked.
    asked: BTreeSet<ReplicaId>,
    /// Those that have not answered.
    open: BTreeSet<ReplicaId>,
    answers: Vec<Holding>,
}

/// Copies that were replaced, and may bring what no present copy has.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Awaited {
    /// They have time to return, and this leader has not heard their journals.
    pub unheard: usize,
    /// The same, and those that it has heard while not everything of theirs is folded at or below Q.
    pub open: usize,
}

/// An operation that is not folded.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Heard {
    operation: Operation,
    /// The last question that was asked before it came.
    question: u64,
}

/// The leader's knowledge of the journals of its tablet. It starts empty with every epoch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Folder {
    range: KeyRange,
    /// As of the end of the log.
    marks: Marks,
    heard: BTreeMap<OpId, Heard>,
    /// By writer, up to which operation everything is folded or heard. Each answer to a copy has it, and after a cut
    /// thousands of operations wait while hundreds of messages come at once.
    known: Known,
    /// Bytes of keys and values that were heard.
    bytes: usize,
    /// By writer, the last operation that was refused.
    refused: Known,
    /// Rows of entries that may not be applied yet, with the last entry that changed them.
    in_flight: BTreeMap<Bytes, (Seq, Row)>,
    /// No row that was read before this entry was applied counts.
    forgotten: Seq,
    question: Question,
}

impl Folder {
    /// The leader of a tablet whose log ends at `end` with these marks. `end` is applied.
    #[must_use]
    pub fn new(range: KeyRange, marks: Marks, end: Seq) -> Self {
        let marks = if mutated!(journal MarksForgotten) { Marks::default() } else { marks };
        Self {
            range,
            known: folded(&marks),
            marks,
            heard: BTreeMap::new(),
            bytes: 0,
            refused: Known::new(),
            in_flight: BTreeMap::new(),
            forgotten: end,
            question: Question::default(),
        }
    }

    /// The marks as of the end of the log.
    #[must_use]
    pub fn marks(&self) -> &Marks {
        &self.marks
    }

    /// How many operations were heard that are not folded.
    #[must_use]
    pub fn len(&self) -> usize {
        self.heard.len()
    }

    /// Bytes of keys and values that were heard and are not folded.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether everything that was heard is folded.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.heard.is_empty()
    }

    /// The operations that copies need not send.
    #[must_use]
    pub fn known(&self) -> Known {
        self.known.clone()
    }

    /// Lets what is known of a writer reach up to its first operation that was not heard.
    fn extend_known(&mut self, writer: Writer) {
        let known = self.known.entry(writer).or_default();
        while self.heard.contains_key(&OpId { writer, seq: known.next() }) {
            *known = known.next();
        }
    }

    /// Hears of an operation. One that is refused belongs into the loss ledger.
    pub fn hear(&mut self, operation: Operation) -> Standing {
        let standing = self.marks.judge(&operation);
        match standing {
            Standing::Ready | Standing::Waits => {
                let id = operation.id;
                if let Entry::Vacant(place) = self.heard.entry(id) {
                    self.bytes += operation.bytes();
                    place.insert(Heard { operation, question: self.question.number });
                    self.extend_known(id.writer);
                }
            }
            Standing::Refused(_) => {
                let last = self.refused.entry(operation.id.writer).or_default();
                *last = operation.id.seq.max(*last);
            }
            Standing::Folded => {}
        }
        standing
    }

    /// Operations that may be folded into one entry, in this order.
    #[must_use]
    pub fn ready(&self) -> Vec<OpId> {
        let (mut marks, mut ready, mut rows, mut bytes) = (self.marks.clone(), Vec::new(), 0, 0);
        let heard: Vec<&Operation> = self.heard.values().map(|heard| &heard.operation).collect();
        // Only the first operation of each writer can be ready (k2). Where two copies have written in turn,
        // each operation rests on the one before it, and a round finds one or two.
        let mut writers: Vec<&[&Operation]> =
            heard.chunk_by(|one, next| one.id.writer == next.id.writer).collect();
        loop {
            let before = ready.len();
            for operations in &mut writers {
                while let Some((operation, later)) = operations.split_first()
                    && marks.judge(operation) == Standing::Ready
                {
                    rows += operation.changes.len();
                    bytes += operation.bytes();
                    let is_long = rows > FOLD_OPERATIONS_MAX || bytes > FOLD_BYTES_MAX;
                    if ready.len() == FOLD_OPERATIONS_MAX || (is_long && !ready.is_empty()) {
                        return ready;
                    }
                    marks.raise(operation.id, self.forgotten);
                    ready.push(operation.id);
                    *operations = later;
                }
            }
            if ready.len() == before {
                return ready;
            }
        }
    }

    /// The rows that these operations touch, in the order in which a fold needs them. They are to be read,
    /// the first ones at least.
    #[must_use]
    pub fn rows_of(&self, operations: &[OpId]) -> Vec<Bytes> {
        let mut known: BTreeSet<&Bytes> = BTreeSet::new();
        let heard = operations.iter().filter_map(|id| self.heard.get(id));
        let keys = heard.flat_map(|heard| self.changes(&heard.operation)).map(|change| &change.key);
        keys.filter(|key| known.insert(*key)).cloned().collect()
    }

    /// What is to be folded of an operation: rows of children that are another's only raise marks (k11).
    fn changes<'a>(&'a self, operation: &'a Operation) -> impl Iterator<Item = &'a RowChange> + 'a {
        let is_open = move |change: &&RowChange| {
            self.range.contains(&change.key) && !self.marks.has_part(operation.id, &change.key)
        };
        operation.changes.iter().filter(is_open)
    }

    /// The next entry, at `ts`, with a fold of the operations that are ready: as many as have
    /// space with their whole rows, and whose rows were read. If the first one has no space alone, some of its
    /// rows are folded, and the next entries continue with it. Expired values go with the rows that change.
    ///
    /// # Errors
    /// `ReadAgain` when the rows are too old, or the first one is missing.
    pub fn fold(&self, operations: &[OpId], read: &FoldedRows, ts: Hlc) -> Result<Fold, ReadAgain> {
        if read.as_of < self.forgotten {
            return Err(ReadAgain);
        }
        let (fold, marks, before) = (Fold::default(), self.marks.clone(), BTreeMap::new());
        let mut folding = Folding { folder: self, read, fold, marks, before, bytes: 0 };
        for Heard { operation, .. } in operations.iter().filter_map(|id| self.heard.get(id)) {
            if !folding.add(operation)? {
                break;
            }
        }
        let Folding { mut fold, before, .. } = folding;
        fold.at_ms = ts.ms();
        fold.rows.values_mut().for_each(|row| row.expire(ts));
        fold.rows.retain(|key, row| before.get(key) != Some(&*row));
        Ok(fold)
    }

    /// The row as the end of the log has it; none if it was not read.
    fn row<'a>(&'a self, key: &Bytes, read: &'a FoldedRows) -> Option<&'a Row> {
        match self.in_flight.get(key) {
            Some((at, row)) if *at > read.as_of => Some(row),
            Some(_) | None => read.rows.get(key),
        }
    }

    /// Notes what the last entry of the log says, which is at `at`. Gives the operations that it refuses.
    pub fn note(&mut self, at: Seq, record: &Record) -> Vec<(Operation, Refused)> {
        self.marks.note(at, record);
        if let Record::Fold(fold) = record {
            let rows = fold.rows.iter().map(|(key, row)| (key.clone(), (at, row.clone())));
            self.in_flight.extend(rows);
        }
        let (marks, bytes) = (&self.marks, &mut self.bytes);
        let is_done = |_: &OpId, heard: &mut Heard| match marks.judge(&heard.operation) {
            Standing::Folded | Standing::Refused(_) => true,
            Standing::Ready | Standing::Waits => false,
        };
        let done = self.heard.extract_if(.., is_done).map(|(_, heard)| {
            *bytes -= heard.operation.bytes();
            heard.operation
        });
        let refused = |operation: Operation| match marks.judge(&operation) {
            Standing::Refused(why) => Some((operation, why)),
            Standing::Folded | Standing::Ready | Standing::Waits => None,
        };
        let refused = done.filter_map(refused).collect();
        self.known = folded(&self.marks);
        let writers: BTreeSet<Writer> = self.heard.keys().map(|id| id.writer).collect();
        writers.into_iter().for_each(|writer| self.extend_known(writer));
        refused
    }

    /// Notes that everything up to `applied` is in the store. Rows that were read before do not count then.
    pub fn applied(&mut self, applied: Seq) {
        self.forgotten = self.forgotten.max(applied);
        self.in_flight.retain(|_, (at, _)| *at > applied);
    }

    /// Whether asking the copies, of which there are so many, may help: something waits, a drop is not
    /// settled, or there are more writers than copies.
    #[must_use]
    pub fn wants_to_ask(&self, copies: usize) -> bool {
        let waits = |heard: &Heard| self.marks.judge(&heard.operation) == Standing::Waits;
        let is_dropped = |(_, mark): (Writer, Mark)| mark.dropped.is_some();
        self.marks.writers().count() > copies
            || self.marks.writers().any(is_dropped)
            || self.heard.values().any(waits)
    }

    /// Begins to ask these copies what they hold, and gives the number of the question. They are all that the
    /// tablet has, also those that are being built. When their set changes, they are asked again. A copy that
    /// still has the parent of the tablet cannot answer (k11).
    pub fn ask(&mut self, copies: BTreeSet<ReplicaId>) -> u64 {
        let number = self.question.number + 1;
        self.question = Question { number, asked: copies.clone(), open: copies, answers: Vec::new() };
        number
    }

    /// Whether every copy has answered that was asked.
    #[must_use]
    pub fn is_answered(&self) -> bool {
        self.question.open.is_empty()
    }

    /// Whether everything is folded that the copies had when they were asked, and that was heard since. The log
    /// says that the tablet has these copies: behind a seal it says nothing more.
    #[must_use]
    pub fn is_at_rest(&self) -> bool {
        let Question { asked, open, answers, .. } = &self.question;
        let is_free = |holding: &Holding| holding.held.is_empty();
        let have_answered = !answers.is_empty() && open.is_empty() && self.marks.has_members(asked);
        have_answered && answers.iter().all(is_free) && self.heard.is_empty()
    }

    /// Notes what a copy holds.
    pub fn answer(&mut self, number: u64, copy: ReplicaId, holding: Holding) {
        if number == self.question.number && self.question.open.remove(&copy) {
            self.question.answers.push(holding);
        }
    }

    /// The next entry if an operation rests on one that was refused, and is to continue
    /// without it. No copy needs to be asked, because it would be refused from each of them. What its writer
    /// wrote before was taken earlier, and is refused, too.
    #[must_use]
    pub fn pass_refused(&self) -> Option<Record> {
        if self.refused.is_empty() {
            return None;
        }
        let refused = |next: OpId| {
            let last = self.refused.get(&next.writer).filter(|last| next.seq <= **last)?;
            Some(OpId { seq: *last, ..next })
        };
        let mut heard = self.heard.values();
        heard.find_map(|heard| self.missing(&heard.operation).find_map(refused)).map(Record::GiveUp)
    }

    /// The next entry, now that every copy has answered: an operation is lost, a drop is known
    /// everywhere, or writers are done. Nothing that an awaited copy may still bring is forgotten.
    #[must_use]
    pub fn conclude(&self, awaited: Awaited) -> Option<Record> {
        let awaited = if mutated!(journal ReturnUnawaited) { Awaited::default() } else { awaited };
        let Question { open, answers, .. } = &self.question;
        if answers.is_empty() || awaited.unheard > 0 {
            return None;
        }
        let are_all_asked = open.is_empty();
        let lost = if are_all_asked || mutated!(journal GivenUpUnasked) { self.lost() } else { None };
        if lost.is_some() || awaited.open > 0 {
            return lost.map(Record::GiveUp);
        }
        let past = self.past()?;
        if are_all_asked && self.marks.has_drops_upto(past) {
            return Some(Record::Settle(past));
        }
        let is_free = |writer: Writer| {
            let holds =
                |holding: &Holding| holding.writer == Some(writer) || holding.held.contains_key(&writer);
            !answers.iter().any(holds) && !self.heard.keys().any(|id| id.writer == writer)
        };
        let writers = self.marks.writers().filter(|(writer, mark)| {
            let is_done = are_all_asked && mark.folded <= past && is_free(*writer);
            mark.dropped.is_none() && (is_done || mutated!(journal DroppedUnasked))
        });
        let writers: Vec<Writer> = writers.map(|(writer, _)| writer).collect();
        (!writers.is_empty()).then_some(Record::Drop(writers))
    }

    /// Whether the tablet may be merged, whose log is closed at `closed`: all copies have answered that they
    /// have applied that and hold no operation from before, and none that was replaced is awaited (k16).
    #[must_use]
    pub fn may_merge(&self, closed: Seq, copies: &BTreeSet<ReplicaId>, awaited: Awaited) -> bool {
        let Question { asked, open, .. } = &self.question;
        let are_past = self.past().is_some_and(|past| past >= closed);
        let have_all_answered = asked == copies && open.is_empty();
        (are_past && have_all_answered && awaited == Awaited::default()) || mutated!(journal MergedUnasked)
    }

    /// The copies that have answered have applied the log up to here, and everything is folded that was taken
    /// before. None if no copy has answered.
    fn past(&self) -> Option<Seq> {
        let answered = self.question.answers.iter().map(|holding| holding.past).min()?;
        // What the leader has heard counts, too: a copy that was replaced may have brought it.
        self.heard.values().map(|heard| heard.operation.place).chain([answered]).min()
    }

    /// Whether a copy has said that it had this operation, and has lost it.
    #[must_use]
    pub fn was_lost(&self, id: OpId) -> bool {
        self.question.answers.iter().any(|holding| holding.has_lost(id))
    }

    /// An operation on which others rest and that no copy has. Only those count that waited before the copies
    /// were asked: later ones may rest on an operation that is still on its way.
    fn lost(&self) -> Option<OpId> {
        let Question { number, answers, .. } = &self.question;
        let waits = |heard: &&Heard| {
            heard.question < *number && self.marks.judge(&heard.operation) == Standing::Waits
        };
        let is_held =
            |id: OpId| self.heard.contains_key(&id) || answers.iter().any(|holding| holding.has(id));
        let mut heard = self.heard.values().filter(waits);
        heard.find_map(|heard| self.missing(&heard.operation).find(|next| !is_held(*next)))
    }

    /// Of each writer on whose operations this one rests, the next one that is not folded.
    fn missing<'a>(&'a self, operation: &'a Operation) -> impl Iterator<Item = OpId> + 'a {
        let before = OpSeq(operation.id.seq.0.saturating_sub(1));
        let needed = operation.seen.iter().map(|(writer, seq)| (*writer, *seq));
        needed.chain([(operation.id.writer, before)]).filter_map(move |(writer, seq)| {
            let next = OpId { writer, seq: self.marks.upto(writer).next() };
            (next.seq <= seq).then_some(next)
        })
    }
}

/// By writer, the last operation that is folded.
fn folded(marks: &Marks) -> Known {
    marks.writers().map(|(writer, mark)| (writer, mark.upto)).collect()
}

/// A log entry half way.
struct Folding<'a> {
    folder: &'a Folder,
    read: &'a FoldedRows,
    fold: Fold,
    marks: Marks,
    /// The rows as they were.
    before: BTreeMap<Bytes, Row>,
    /// Bytes of the rows as they are now.
    bytes: usize,
}

impl Folding<'_> {
    /// Folds an operation, or what there is space for. Whether others may follow.
    fn add(&mut self, operation: &Operation) -> Result<bool, ReadAgain> {
        let changes: Vec<&RowChange> = self.folder.changes(operation).collect();
        let mut fitting = self.fitting(&changes);
        if fitting < changes.len() {
            if !self.fold.marks.is_empty() {
                return Ok(false);
            }
            // A single row always fits.
            fitting = fitting.max(1);
        }
        changes[..fitting].iter().try_for_each(|change| self.change(operation, change))?;
        let OpId { writer, seq } = operation.id;
        if fitting < changes.len() {
            self.fold.part = Some((operation.id, changes[fitting - 1].key.clone()));
            // So its writer is known, and no other operation takes its values for seen.
            self.fold.marks.insert(writer, OpSeq(seq.0.saturating_sub(1)));
            return Ok(false);
        }
        self.marks.raise(operation.id, self.read.as_of);
        self.fold.marks.insert(writer, seq);
        self.fold.tokens.extend(operation.token.map(|token| (token, operation.id)));
        Ok(true)
    }

    /// How many of these changes have space, from the first one on.
    fn fitting(&self, changes: &[&RowChange]) -> usize {
        let mut bytes = self.bytes;
        let fits = |change: &&&RowChange| {
            let row = match self.fold.rows.contains_key(&change.key) {
                true => Some(0),
                false => self.folder.row(&change.key, self.read).map(Row::bytes),
            };
            bytes += row.unwrap_or(0) + change.edit.bytes() + VALUE_HEAD_BYTES;
            row.is_some() && bytes <= FOLDED_ROWS_BYTES_MAX
        };
        changes.iter().take_while(fits).count()
    }

    fn change(&mut self, operation: &Operation, change: &RowChange) -> Result<(), ReadAgain> {
        let (had, row) = match self.fold.rows.entry(change.key.clone()) {
            Entry::Occupied(row) => {
                let row = row.into_mut();
                (row.bytes(), row)
            }
            Entry::Vacant(place) => {
                let row = self.folder.row(&change.key, self.read).ok_or(ReadAgain)?;
                self.before.insert(change.key.clone(), row.clone());
                (0, place.insert(row.clone()))
            }
        };
        row.run(operation, &change.edit, |writer| self.marks.count_as_seen(writer));
        self.bytes = self.bytes + row.bytes() - had;
        Ok(())
    }
}

impl Operation {
    /// Bytes of keys and values, for accounting.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.changes.iter().map(|change| change.key.len() + change.edit.bytes()).sum()
    }
}
