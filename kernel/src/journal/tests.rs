//! Three copies, a leader and chance: what each copy shows is compared with what its operations say.
//!
//! Operations are given, folded and applied in any order that the rules allow; the leader changes, copies
//! restart. The simulator adds a network, disks, splits and copies that were replaced.

use super::copy::{FoldedRows, Journal, Request};
use super::fold::{Awaited, Folder, ReadAgain};
use super::marks::{Closed, Fold, Marks, Record, Refused, Standing};
use super::operation::{Content, Edit, Known, OpId, Operation, Row, RowChange};
use crate::hlc::Hlc;
use crate::ids::{OpSeq, ReplicaId, Seq, Writer};
use crate::limits::{ENTRY_BYTES_MAX, TOKEN_WINDOW_MS, WRITER_REMEMBERED_MS};
use crate::op::{Action, Cause, Op, Token};
use crate::range::KeyRange;
use crate::splitmix::SplitMix64;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};

const COPIES: usize = 3;
const KEYS: [&str; 3] = ["a", "b", "c"];

/// The chances of a world, which its seed decides.
struct Chance(SplitMix64);

impl Chance {
    fn below(&mut self, bound: usize) -> usize {
        usize::try_from(self.0.draw() % bound as u64).expect("below a length")
    }
}

/// An operation, and every one that its copy knew.
struct Taken {
    operation: Operation,
    knew: BTreeSet<OpId>,
}

struct World {
    chance: Chance,
    copies: Vec<Journal>,
    folder: Folder,
    log: Vec<Record>,
    q: usize,
    taken: BTreeMap<OpId, Taken>,
    /// Values that a copy showed once and then not any more.
    removed: BTreeSet<(usize, OpId)>,
    shown: BTreeSet<(usize, OpId)>,
    now: u64,
}

impl World {
    fn new(seed: u64) -> Self {
        let journal = || Journal::new(KeyRange::all(), Marks::default(), Seq(0), Vec::new());
        Self {
            chance: Chance(SplitMix64(seed)),
            copies: (0..COPIES).map(|_| journal()).collect(),
            folder: Folder::new(KeyRange::all(), Marks::default(), Seq(0)),
            log: Vec::new(),
            q: 0,
            taken: BTreeMap::new(),
            removed: BTreeSet::new(),
            shown: BTreeSet::new(),
            now: 1_000,
        }
    }

    fn clock(&mut self) -> Hlc {
        self.now += 1;
        Hlc::new(self.now, 0)
    }

    /// A row as the log has it.
    fn row(&self, key: &str, upto: usize) -> Row {
        let rows = |record: &Record| match record {
            Record::Fold(fold) => fold.rows.get(key.as_bytes()).cloned(),
            Record::Drop(_) | Record::Settle(_) | Record::GiveUp(_) => None,
        };
        self.log[..upto].iter().rev().find_map(rows).unwrap_or_default()
    }

    fn read(&self, upto: usize) -> FoldedRows {
        let rows = KEYS.map(|key| (Bytes::from_static(key.as_bytes()), self.row(key, upto)));
        FoldedRows { as_of: Seq(upto as u64), rows: rows.into(), ranges: Vec::new() }
    }

    fn applied(&self, copy: usize) -> usize {
        usize::try_from(self.copies[copy].applied().0).expect("a short log")
    }

    /// Everything that a copy knows.
    fn known(&self, copy: usize) -> BTreeSet<OpId> {
        let marks = self.copies[copy].marks();
        let folded = self.taken.keys().filter(|id| id.seq <= marks.upto(id.writer)).copied();
        folded.chain(self.copies[copy].operations().map(|operation| operation.id)).collect()
    }

    fn take(&mut self, copy: usize, action: Action) {
        let (knew, read) = (self.known(copy), self.read(self.applied(copy)));
        let writer = Writer(1 + self.taken.len() as u64);
        let op = Op { condition: None, action };
        let request = Request { ops: vec![op], token: None, now: self.clock(), writer };
        // An add to a row that shows a value is refused.
        if let Ok((operation, _)) = self.copies[copy].take(&request, &read) {
            self.taken.insert(operation.id, Taken { operation, knew });
        }
    }

    fn action(&mut self) -> Action {
        let key = Bytes::from_static(KEYS[self.chance.below(KEYS.len())].as_bytes());
        match self.chance.below(5) {
            0 => Action::Delete { key, cause: Cause::Deleted },
            1 | 2 => Action::Set { key, value: Bytes::from_static(b"v"), ttl_ms: None },
            _ => Action::Add { key, delta: 1 + self.chance.below(9) as i64, ttl_ms: None },
        }
    }

    /// A copy takes a write, or something else happens.
    fn step(&mut self) {
        if self.chance.below(6) == 0 {
            let (copy, action) = (self.chance.below(COPIES), self.action());
            self.take(copy, action);
        } else {
            self.happen();
        }
    }

    fn happen(&mut self) {
        let (copy, other) = (self.chance.below(COPIES), self.chance.below(COPIES));
        match self.chance.below(20) {
            0..5 => self.give(copy, other),
            5..10 => self.tell(copy),
            10..14 => self.fold(),
            14..16 if self.q < self.log.len() => {
                self.q += 1;
                self.folder.applied(Seq(self.q as u64));
            }
            16 if self.chance.below(3) == 0 => self.fail_over(),
            17 if self.chance.below(3) == 0 => self.restart(copy),
            _ => self.apply(copy),
        }
    }

    /// One operation that the other lacks, often not the first one.
    fn give(&mut self, from: usize, to: usize) {
        let known = self.copies[to].known();
        let lacking: Vec<Operation> = self.copies[from].lacking(&known).cloned().collect();
        if !lacking.is_empty() && from != to {
            let at = self.chance.below(lacking.len());
            let last_drop = self.copies[from].marks().last_drop();
            self.copies[to].accept(&lacking[at], last_drop);
        }
    }

    fn tell(&mut self, copy: usize) {
        let mut operations: Vec<Operation> = self.copies[copy].operations().cloned().collect();
        while !operations.is_empty() {
            let at = self.chance.below(operations.len());
            self.folder.hear(operations.swap_remove(at));
        }
    }

    fn fold(&mut self) {
        let ready = self.folder.ready();
        let ready = &ready[..ready.len().min(1 + self.chance.below(4))];
        if ready.is_empty() {
            return;
        }
        let as_of = self.q + self.chance.below(self.log.len() - self.q + 1);
        let (read, ts) = (self.read(as_of), self.clock());
        if let Ok(fold) = self.folder.fold(ready, &read, ts) {
            let record = Record::Fold(fold);
            self.folder.note(Seq(self.log.len() as u64 + 1), &record);
            self.log.push(record);
        }
    }

    fn apply(&mut self, copy: usize) {
        let applied = self.applied(copy);
        if applied < self.q {
            self.copies[copy].apply(Seq(applied as u64 + 1), Some(&self.log[applied]));
        }
    }

    /// Another leader begins with what is at or below Q, or a little more.
    fn fail_over(&mut self) {
        let keep = self.q + self.chance.below(self.log.len() - self.q + 1);
        self.log.truncate(keep);
        let mut marks = Marks::default();
        for (at, record) in (1..).zip(&self.log) {
            marks.note(Seq(at), record);
        }
        self.folder = Folder::new(KeyRange::all(), marks, Seq(keep as u64));
    }

    fn restart(&mut self, copy: usize) {
        let journal = &self.copies[copy];
        let operations = journal.operations().cloned().collect();
        self.copies[copy] =
            Journal::new(KeyRange::all(), journal.marks().clone(), journal.applied(), operations);
    }

    /// The values of a row for one who knows these operations.
    fn truth(&self, key: &str, known: &BTreeSet<OpId>) -> Vec<(OpId, Content)> {
        let edits: Vec<(OpId, &Edit)> = known
            .iter()
            .flat_map(|id| self.taken[id].operation.changes.iter().map(move |change| (*id, change)))
            .filter(|(_, change)| change.key == key.as_bytes())
            .map(|(id, change)| (id, &change.edit))
            .collect();
        let is_add = |edit: &Edit| matches!(edit, Edit::Add { .. });
        let is_removed = |value: OpId| {
            edits.iter().any(|(id, edit)| !is_add(edit) && self.taken[id].knew.contains(&value))
        };
        let more = |value: OpId| {
            let adds = edits.iter().map(|(_, edit)| match edit {
                Edit::Add { counter, delta } if *counter == value => *delta,
                Edit::Add { .. } | Edit::Set { .. } | Edit::Count { .. } | Edit::Delete => 0,
            });
            adds.sum::<i64>()
        };
        let content = |(id, edit): &(OpId, &Edit)| match edit {
            Edit::Set { value, .. } => Some((*id, Content::Value(value.clone()))),
            Edit::Count { sum } => Some((*id, Content::Counter(sum + more(*id)))),
            Edit::Add { .. } | Edit::Delete => None,
        };
        edits.iter().filter(|(id, _)| !is_removed(*id)).filter_map(content).collect()
    }

    /// Each copy shows what its operations say, and nothing that it had removed.
    fn judge(&mut self) {
        for copy in 0..COPIES {
            let (known, applied) = (self.known(copy), self.applied(copy));
            let mut present = BTreeSet::new();
            for key in KEYS {
                let folded = self.row(key, applied);
                let row = self.copies[copy].show(key.as_bytes(), folded, Seq(applied as u64));
                let values = row.expect("the rows are as of what is applied");
                let values = values.values().iter().map(|value| (value.id, value.content.clone()));
                let values: Vec<(OpId, Content)> = values.collect();
                assert_eq!(values, self.truth(key, &known), "copy {copy}, row {key}");
                present.extend(values.into_iter().map(|(id, _)| (copy, id)));
            }
            let before = self.shown.iter().filter(|(of, _)| *of == copy);
            let gone: Vec<(usize, OpId)> =
                before.filter(|value| !present.contains(*value)).copied().collect();
            self.removed.extend(gone);
            assert!(self.removed.is_disjoint(&present), "copy {copy} shows a value again");
            self.shown.extend(present);
        }
    }

    /// No more faults: everything is folded, and all copies are equal.
    fn heal(&mut self) {
        (0..COPIES).for_each(|copy| self.tell(copy));
        while !self.folder.ready().is_empty() {
            self.fold();
        }
        self.q = self.log.len();
        for copy in 0..COPIES {
            (0..self.q).for_each(|_| self.apply(copy));
            assert_eq!(self.copies[copy].operations().count(), 0, "copy {copy} has what is not folded");
        }
        self.judge();
        let everything: BTreeSet<OpId> = self.taken.keys().copied().collect();
        assert_eq!(self.known(0), everything, "an operation is lost");
    }
}

#[test]
fn copies_show_what_their_operations_say_and_become_equal() {
    let (mut taken, mut folded) = (0, 0);
    for seed in 1..=100 {
        let mut world = World::new(seed);
        for _ in 0..150 {
            world.step();
            world.judge();
        }
        world.heal();
        taken += world.taken.len();
        folded += world.log.len();
    }
    assert!(taken > 1_000 && folded > 500, "the seeds hardly do anything: {taken} taken, {folded} folds");
}

#[test]
fn counters_are_exact_whoever_counts() {
    for seed in 1..=50 {
        let mut world = World::new(seed);
        let key = Bytes::from_static(b"a");
        world.take(0, Action::Add { key: key.clone(), delta: 1, ttl_ms: None });
        (1..COPIES).for_each(|copy| world.give(0, copy));
        for _ in 0..150 {
            world.happen();
            let copy = world.chance.below(COPIES);
            world.take(copy, Action::Add { key: key.clone(), delta: 1, ttl_ms: None });
        }
        world.heal();
        let shown = world.row("a", world.log.len());
        let counter = shown.values().first().map(|value| value.content.clone());
        assert_eq!(counter, Some(Content::Counter(151)), "seed {seed}");
    }
}

/// A copy takes a write of its own.
fn write(journal: &mut Journal, writer: u64) -> Operation {
    let action = Action::Delete { key: Bytes::from_static(b"k"), cause: Cause::Deleted };
    let ops = vec![Op { condition: None, action }];
    let request = Request { ops, token: None, now: Hlc::new(9, 0), writer: Writer(writer) };
    journal.take(&request, &FoldedRows::default()).unwrap().0
}

#[test]
fn operations_of_copies_that_wrote_in_turn_are_ready_together() {
    let mut copies = [1, 2].map(|_| Journal::new(KeyRange::all(), Marks::default(), Seq(0), Vec::new()));
    let mut folder = Folder::new(KeyRange::all(), Marks::default(), Seq(0));
    let mut written = Vec::new();
    for turn in 0..1_000 {
        let operation = write(&mut copies[turn % 2], 1 + turn as u64 % 2);
        copies[(turn + 1) % 2].accept(&operation, Seq(0));
        written.push(operation.id);
        folder.hear(operation);
    }
    assert_eq!(folder.ready(), written);
}

#[test]
fn a_leader_knows_the_operations_of_a_writer_up_to_the_first_gap() {
    let mut copy = Journal::new(KeyRange::all(), Marks::default(), Seq(0), Vec::new());
    let mut folder = Folder::new(KeyRange::all(), Marks::default(), Seq(0));
    let written = [(); 4].map(|()| write(&mut copy, 1));
    let upto = |at: usize| Known::from([(written[at].id.writer, written[at].id.seq)]);
    for at in [3, 0, 2] {
        folder.hear(written[at].clone());
    }
    assert_eq!(folder.known(), upto(0));
    let marks = upto(0);
    folder.note(Seq(1), &Record::Fold(Fold { marks, ..Fold::default() }));
    assert_eq!((folder.known(), folder.len()), (upto(0), 2));
    folder.hear(written[1].clone());
    assert_eq!(folder.known(), upto(3));
}

/// Folds all that is ready. Gives the number of log entries.
fn fold_all(folder: &mut Folder, rows: &mut BTreeMap<Bytes, Row>, end: &mut Seq) -> usize {
    let mut entries = 0;
    while !folder.ready().is_empty() {
        let read = FoldedRows { as_of: *end, rows: rows.clone(), ranges: Vec::new() };
        let fold = folder.fold(&folder.ready(), &read, Hlc::new(9, 0)).unwrap();
        let bytes: usize = fold.rows.values().map(|row| row.encode().len()).sum();
        assert!(bytes < ENTRY_BYTES_MAX, "{bytes} bytes");
        rows.extend(fold.rows.clone());
        *end = end.next();
        folder.note(*end, &Record::Fold(fold));
        folder.applied(*end);
        entries += 1;
    }
    entries
}

#[test]
fn short_writes_to_long_rows_fit_their_log_entries() {
    let set = |writer: u64, seq: u64, value: &Bytes| {
        let edit = Edit::Set { value: value.clone(), expires_ms: None };
        let id = OpId { writer: Writer(writer), seq: OpSeq(seq) };
        let changes = vec![RowChange { key: seq.to_be_bytes().to_vec().into(), edit }];
        Operation { id, stamp: Hlc::new(seq, 0), place: Seq(0), seen: Known::new(), token: None, changes }
    };
    let (long, short) = (Bytes::from(vec![b'v'; 1 << 20]), Bytes::from_static(b"v"));
    let mut folder = Folder::new(KeyRange::all(), Marks::default(), Seq(0));
    let empty = |seq: u64| (Bytes::from(seq.to_be_bytes().to_vec()), Row::default());
    let (mut rows, mut end): (BTreeMap<Bytes, Row>, Seq) = ((1..=30).map(empty).collect(), Seq(0));
    for seq in 1..=30 {
        folder.hear(set(1, seq, &long));
    }
    fold_all(&mut folder, &mut rows, &mut end);
    // The other copy had seen none of them, so each row keeps both values.
    for seq in 1..=30 {
        folder.hear(set(2, seq, &short));
    }
    assert_eq!(fold_all(&mut folder, &mut rows, &mut end), 2);
    assert!(rows.values().all(|row| row.values().len() == 2));
}

#[test]
fn a_batch_with_long_rows_is_folded_in_parts_and_each_row_once() {
    let keys: Vec<Bytes> = (0..20_u8).map(|key| Bytes::from(vec![key])).collect();
    let operation = |writer: u64, seq: u64, edit: &Edit| {
        let id = OpId { writer: Writer(writer), seq: OpSeq(seq) };
        let change = |key: &Bytes| RowChange { key: key.clone(), edit: edit.clone() };
        let changes = keys.iter().map(change).collect();
        Operation { id, stamp: Hlc::new(seq, 0), place: Seq(0), seen: Known::new(), token: None, changes }
    };
    // The copy that counts has not heard of the long values.
    let long = Bytes::from(vec![b'v'; 1 << 20]);
    let counter = OpId { writer: Writer(2), seq: OpSeq(1) };
    let operations = [
        operation(1, 1, &Edit::Set { value: long.clone(), expires_ms: None }),
        operation(2, 1, &Edit::Count { sum: 5 }),
        operation(2, 2, &Edit::Add { counter, delta: 1 }),
    ];
    let mut journal = Journal::new(KeyRange::all(), Marks::default(), Seq(0), operations.to_vec());
    let mut rows: BTreeMap<Bytes, Row> = keys.iter().map(|key| (key.clone(), Row::default())).collect();
    let (mut marks, mut end) = (Marks::default(), Seq(0));
    loop {
        for (key, row) in &rows {
            let shown = journal.show(key, row.clone(), end).unwrap();
            let shown: Vec<&Content> = shown.values().iter().map(|value| &value.content).collect();
            assert_eq!(shown, [&Content::Value(long.clone()), &Content::Counter(6)], "at {end}");
        }
        // Each entry has another leader.
        let mut folder = Folder::new(KeyRange::all(), marks.clone(), end);
        for operation in &operations {
            folder.hear(operation.clone());
        }
        let ready = folder.ready();
        if ready.is_empty() {
            break;
        }
        let read = FoldedRows { as_of: end, rows: rows.clone(), ranges: Vec::new() };
        let fold = folder.fold(&ready, &read, Hlc::new(9, 0)).unwrap();
        let bytes: usize = fold.rows.values().map(Row::bytes).sum();
        assert!(bytes < ENTRY_BYTES_MAX, "{bytes} bytes");
        rows.extend(fold.rows.clone());
        let record = Record::Fold(fold);
        end = end.next();
        marks.note(end, &record);
        journal.apply(end, Some(&record));
    }
    assert_eq!((end, journal.len()), (Seq(6), 0));
}

#[test]
fn a_fold_takes_the_rows_that_were_read() {
    let set = |seq: u64| {
        let edit = Edit::Set { value: Bytes::from_static(b"v"), expires_ms: None };
        let id = OpId { writer: Writer(1), seq: OpSeq(seq) };
        let changes = vec![RowChange { key: seq.to_be_bytes().to_vec().into(), edit }];
        Operation { id, stamp: Hlc::new(seq, 0), place: Seq(0), seen: Known::new(), token: None, changes }
    };
    let mut folder = Folder::new(KeyRange::all(), Marks::default(), Seq(0));
    for seq in 1..=3 {
        folder.hear(set(seq));
    }
    let ready = folder.ready();
    let wanted = folder.rows_of(&ready);
    let read = |count: usize| {
        let rows = wanted[..count].iter().map(|key| (key.clone(), Row::default())).collect();
        let read = FoldedRows { as_of: Seq(0), rows, ranges: Vec::new() };
        folder.fold(&ready, &read, Hlc::new(9, 0)).map(|fold| fold.rows.len())
    };
    assert_eq!([read(0), read(2), read(3)], [Err(ReadAgain), Ok(2), Ok(3)]);
}

/// Marks of a tablet that has forgotten a writer, and refuses what was taken before position 5.
fn forgetful() -> Marks {
    let mut marks = Marks::default();
    let fold = Fold { marks: Known::from([(Writer(1), OpSeq(1))]), ..Fold::default() };
    marks.note(Seq(5), &Record::Fold(fold));
    marks.note(Seq(6), &Record::Drop(vec![Writer(1)]));
    marks
}

#[test]
fn sessions_find_writes_of_writers_that_are_forgotten() {
    let mut marks = forgetful();
    marks.note(Seq(7), &Record::Settle(Seq(6)));
    let mut journal = Journal::new(KeyRange::all(), marks, Seq(7), Vec::new());
    let knows = |journal: &Journal, seq: u64| journal.knows(OpId { writer: Writer(1), seq: OpSeq(seq) });
    assert_eq!(journal.marks().writers().count(), 0);
    assert_eq!([knows(&journal, 1), knows(&journal, 2)], [true, false]);
    for (at, at_ms) in [(8, WRITER_REMEMBERED_MS), (9, WRITER_REMEMBERED_MS + 1)] {
        journal.apply(Seq(at), Some(&Record::Fold(Fold { at_ms, ..Fold::default() })));
        assert_eq!(knows(&journal, 1), at == 8);
    }
}

#[test]
fn a_merged_tablet_takes_what_was_written_since_its_logs_were_closed_and_nothing_else() {
    let halves = KeyRange::cut_at(&[Bytes::from_static(b"m")]).unwrap();
    let closed = |half: usize, at: u64, folded: &[(u64, u64)]| {
        let folded = folded.iter().map(|(writer, seq)| (Writer(*writer), OpSeq(*seq))).collect();
        let mut marks = Marks::default();
        marks.note(Seq(at - 1), &Record::Fold(Fold { marks: folded, ..Fold::default() }));
        Closed { range: halves[half].clone(), at: Seq(at), marks }
    };
    // Both know writer 1 from before a split, and only one of them has its last write.
    let mut marks = Marks::merged(vec![closed(0, 9, &[(1, 3), (2, 5)]), closed(1, 5, &[(1, 2)])], Seq(9));
    let judge = |marks: &Marks, (writer, seq): (u64, u64), key: &'static [u8], place: u64| {
        let changes = vec![RowChange { key: Bytes::from_static(key), edit: Edit::Delete }];
        let id = OpId { writer: Writer(writer), seq: OpSeq(seq) };
        let seen = Known::from([(Writer(2), OpSeq(5))]);
        marks.judge(&Operation { id, stamp: Hlc::new(9, 0), place: Seq(place), seen, token: None, changes })
    };
    let too_old = Standing::Refused(Refused::TooOld);
    assert_eq!([judge(&marks, (7, 1), b"a", 9), judge(&marks, (7, 1), b"a", 8)], [Standing::Ready, too_old]);
    assert_eq!([judge(&marks, (8, 1), b"x", 5), judge(&marks, (8, 1), b"x", 4)], [Standing::Ready, too_old]);
    let of_before = [2, 3, 4].map(|seq| judge(&marks, (1, seq), b"a", 8));
    let refused = [Refused::GivenUp, Refused::Dropped].map(Standing::Refused);
    assert_eq!(of_before, [Standing::Folded, refused[0], refused[1]]);
    // When every copy is past the first entry, one line is enough for all of that.
    marks.note(Seq(11), &Record::Settle(Seq(10)));
    assert_eq!((marks.writers().count(), judge(&marks, (8, 1), b"x", 9)), (0, too_old));
}

#[test]
fn a_copy_that_has_left_is_awaited_until_it_is_finished() {
    let copies = |ids: &[u64]| ids.iter().copied().map(ReplicaId).collect::<BTreeSet<ReplicaId>>();
    let mut marks = Marks::default();
    let mut say = |at_ms: u64, members: &[u64], finished: &[u64]| {
        let (members, finished) = (copies(members), copies(finished));
        marks.note(Seq(at_ms), &Record::Fold(Fold { members, finished, at_ms, ..Fold::default() }));
        (marks.copy_left_ms(&copies(&[1, 3]), 99), marks.awaits(ReplicaId(2)))
    };
    assert_eq!(say(5, &[1, 2], &[]), (99, false), "the log does not say yet that copy 2 has left");
    assert_eq!(say(6, &[1, 3], &[]), (6, true));
    assert_eq!(say(7, &[1, 3], &[2]), (0, false));
}

#[test]
fn copies_are_at_rest_when_the_log_names_them_and_everything_is_folded() {
    let mut journal = Journal::new(KeyRange::all(), Marks::default(), Seq(0), Vec::new());
    let mut folder = Folder::new(KeyRange::all(), Marks::default(), Seq(0));
    let copies = BTreeSet::from([ReplicaId(1)]);
    let is_at_rest = |folder: &mut Folder, journal: &Journal| {
        let number = folder.ask(copies.clone());
        folder.answer(number, ReplicaId(1), journal.holding());
        folder.is_at_rest()
    };
    assert!(!is_at_rest(&mut folder, &journal));
    folder.note(Seq(1), &Record::Fold(Fold { members: copies.clone(), ..Fold::default() }));
    assert!(is_at_rest(&mut folder, &journal));
    write(&mut journal, 7);
    assert!(!is_at_rest(&mut folder, &journal));
}

#[test]
fn what_rests_on_refused_operations_goes_on_without_them() {
    let written = |seq: u64, place: u64| {
        let (id, seen) = (OpId { writer: Writer(7), seq: OpSeq(seq) }, Known::new());
        let (stamp, place) = (Hlc::new(seq, 0), Seq(place));
        Operation { id, stamp, place, seen, token: None, changes: Vec::new() }
    };
    // Its copy was cut off for long, and the line of what is refused lies between its writes.
    let operations = [written(1, 3), written(2, 4), written(3, 5)];
    let mut folder = Folder::new(KeyRange::all(), forgetful(), Seq(6));
    let mut hear = || operations.each_ref().map(|operation| folder.hear(operation.clone()));
    let late = Standing::Refused(Refused::TooOld);
    assert_eq!(hear(), [late, late, Standing::Waits]);
    let record = folder.pass_refused();
    assert_eq!(record, Some(Record::GiveUp(operations[1].id)));
    folder.note(Seq(7), &record.unwrap());
    assert_eq!((folder.ready(), folder.pass_refused()), (vec![operations[2].id], None));
    let given_up = Standing::Refused(Refused::GivenUp);
    let heard = operations.each_ref().map(|operation| folder.hear(operation.clone()));
    assert_eq!(heard, [given_up, given_up, Standing::Ready]);
}

#[test]
fn a_copy_gives_out_what_is_never_folded() {
    let mut journal = Journal::new(KeyRange::all(), Marks::default(), Seq(4), Vec::new());
    let written = write(&mut journal, 7);
    assert!(journal.take_refused().is_empty());
    let mut journal = Journal::new(KeyRange::all(), forgetful(), Seq(6), vec![written.clone()]);
    let later = write(&mut journal, 8);
    assert_eq!(journal.take_refused(), [(written, Refused::TooOld)]);
    assert_eq!(journal.operations().collect::<Vec<_>>(), [&later]);
}

#[test]
fn what_a_damaged_journal_has_lost_is_given_up() {
    let written = |seq: u64| {
        let (id, seen) = (OpId { writer: Writer(7), seq: OpSeq(seq) }, Known::new());
        Operation { id, stamp: Hlc::new(seq, 0), place: Seq(0), seen, token: None, changes: Vec::new() }
    };
    let left = [written(1), written(4), written(5)];
    let journal = Journal::new(KeyRange::all(), Marks::default(), Seq(0), left.to_vec());
    let (lost, copy) = (OpId { writer: Writer(7), seq: OpSeq(2) }, ReplicaId(1));
    assert_eq!(journal.holding().lost, [(lost, OpSeq(3))]);
    let mut folder = Folder::new(KeyRange::all(), Marks::default(), Seq(0));
    for operation in left {
        folder.hear(operation);
    }
    let fold = folder.fold(&folder.ready(), &FoldedRows::default(), Hlc::new(9, 0)).unwrap();
    folder.note(Seq(1), &Record::Fold(fold));
    for seq in [2, 3] {
        let (number, missing) = (folder.ask(BTreeSet::from([copy])), OpId { seq: OpSeq(seq), ..lost });
        folder.answer(number, copy, journal.holding());
        let record = folder.conclude(Awaited::default());
        assert_eq!((&record, folder.was_lost(missing)), (&Some(Record::GiveUp(missing)), true));
        folder.note(Seq(seq), &record.unwrap());
    }
    assert_eq!(folder.ready(), [4, 5].map(|seq| OpId { seq: OpSeq(seq), ..lost }));
}

#[test]
fn a_backup_waits_for_no_later_write() {
    let mut journal = Journal::new(KeyRange::all(), Marks::default(), Seq(0), Vec::new());
    write(&mut journal, 7);
    let wanted = journal.unfolded();
    write(&mut journal, 7);
    assert!(!journal.has_folded(&wanted));
    journal.purge(&wanted);
    assert!(journal.has_folded(&wanted) && !journal.has_folded(&journal.unfolded()));
}

#[test]
fn the_clock_of_a_client_counts_within_the_window_of_retries() {
    let now = Hlc::new(TOKEN_WINDOW_MS * 9, 3);
    let stamp = |issued_ms: u64| {
        let mut journal = Journal::new(KeyRange::all(), Marks::default(), Seq(0), Vec::new());
        let action = Action::Delete { key: Bytes::from_static(b"k"), cause: Cause::Deleted };
        let token = Some(Token { issued_ms, client: 1, seq: 1 });
        let ops = vec![Op { condition: None, action }];
        let request = Request { ops, token, now, writer: Writer(7) };
        journal.take(&request, &FoldedRows::default()).unwrap().0.stamp
    };
    assert_eq!(stamp(now.ms() - 5), Hlc::new(now.ms() - 5, 0));
    assert_eq!(stamp(now.ms() + 5), now);
    assert_eq!(stamp(0), Hlc::new(now.ms() - TOKEN_WINDOW_MS, 0));
}
