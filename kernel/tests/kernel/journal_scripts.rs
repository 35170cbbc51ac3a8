//! Golden scripts of journals: who takes which write, what the leader folds, and what each copy shows.
//!
//! A script holds comments (`#`), commands (`>`) and, indented below each command, what came of it. The
//! runner replays the commands and compares; `UPDATE=1` rewrites the files.
//!
//! ```text
//! 1 set k=v | 1 add n=1 | 1 delete k     copy 1 takes a write
//! 1 give 2                               copy 2 takes from copy 1 what it lacks
//! 1 tell [w1:1]                          the leader hears of the journal of copy 1, or of one operation
//! fold                                   the leader folds what is ready
//! q                                      the whole log is at or below Q
//! 1 apply                                copy 1 applies everything at or below Q
//! 1 show k                               what copy 1 shows
//! forget                                 the leader asks all copies, and forgets what it may
//! 1 restart                              a new process with the same journal
//! 3 replace | 3 return                   copy 3 is rebuilt; its old journal comes later
//! fail-over                              another leader; what is above Q is gone
//! lose 1                                 an election keeps one entry, whatever copies have applied
//! close                                  the log is closed for a merge
//! merge                                  the tablet becomes one with an empty neighbour, if it may
//! ```

use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{ReplicaId, Seq, Writer};
use ebla_kernel::journal::copy::{FoldedRows, Journal, Request};
use ebla_kernel::journal::fold::{Awaited, Folder};
use ebla_kernel::journal::marks::{Closed, Marks, Record, Standing};
use ebla_kernel::journal::operation::{Operation, Row};
use ebla_kernel::op::{Action, Body, Cause, Op, OpResult};
use ebla_kernel::range::KeyRange;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

struct Session {
    copies: BTreeMap<u64, Journal>,
    /// Journals of copies that were replaced.
    away: BTreeMap<u64, Vec<Operation>>,
    folder: Folder,
    /// None closes it for a merge.
    log: Vec<Option<Record>>,
    /// Where the tablet was merged.
    merged: Option<Seq>,
    q: usize,
    writers: u64,
    now: Hlc,
}

fn journal(marks: Marks, applied: Seq, operations: Vec<Operation>) -> Journal {
    Journal::new(KeyRange::all(), marks, applied, operations)
}

/// The marks of a tablet that was closed at `at` and became one with an empty neighbour.
fn merged(marks: Marks, at: Seq) -> Marks {
    let mut ranges = KeyRange::cut_at(&[Bytes::from_static(b"x")]).unwrap().into_iter();
    let mut closed = |at, marks| Closed { range: ranges.next().unwrap(), at, marks };
    Marks::merged(vec![closed(at, marks), closed(Seq(1), Marks::default())], at)
}

fn show_row(key: &str, row: &Row, at: Hlc) -> String {
    match row.shown(at).map(|version| version.body) {
        Some(Body::Value(value)) => format!("{key}={}", value.escape_ascii()),
        Some(Body::Counter(sum)) => format!("{key}={sum}"),
        Some(Body::Tombstone(_) | Body::Sealed(_)) | None => format!("no {key}"),
    }
}

fn show_operation(operation: &Operation, results: &[OpResult]) -> String {
    let seen: Vec<String> = operation.seen.iter().map(|(writer, seq)| format!("{writer}:{seq}")).collect();
    let seen = if seen.is_empty() { "nothing".to_owned() } else { seen.join(" ") };
    let mut shown = format!("{} at {}, seen {seen}", operation.id, operation.place);
    for result in results {
        if let OpResult::Counter(sum) = result {
            write!(shown, " ={sum}").unwrap();
        }
    }
    shown
}

impl Session {
    fn new() -> Self {
        let empty = || journal(Marks::default(), Seq(0), Vec::new());
        Self {
            copies: (1..=3).map(|copy| (copy, empty())).collect(),
            away: BTreeMap::new(),
            folder: Folder::new(KeyRange::all(), Marks::default(), Seq(0)),
            log: Vec::new(),
            merged: None,
            q: 0,
            writers: 0,
            now: Hlc::new(1_000, 0),
        }
    }

    fn run(&mut self, command: &str) -> Vec<String> {
        self.now = Hlc::new(self.now.ms() + 1, 0);
        let words: Vec<&str> = command.split_whitespace().collect();
        match words.as_slice() {
            ["fold"] => self.fold(),
            ["q"] => {
                self.q = self.log.len();
                Vec::new()
            }
            ["forget"] => self.forget(),
            ["fail-over"] => self.begin(self.q),
            ["close"] => {
                self.log.push(None);
                vec![format!("entry {} closes the log", self.log.len())]
            }
            ["merge"] => self.merge(),
            ["lose", keep] => self.lose(keep.parse().unwrap()),
            [copy, verb, rest @ ..] => self.run_at(copy.parse().unwrap(), verb, rest),
            _ => panic!("unknown command {command}"),
        }
    }

    fn run_at(&mut self, copy: u64, verb: &str, rest: &[&str]) -> Vec<String> {
        let journal = &self.copies[&copy];
        match (verb, rest) {
            ("tell", []) => {
                let operations = journal.operations().cloned().collect();
                self.hear(operations)
            }
            ("tell", [id]) => {
                let is_it = |operation: &&Operation| operation.id.to_string() == *id;
                let operations = journal.operations().filter(is_it).cloned().collect();
                self.hear(operations)
            }
            ("return", []) => {
                let operations = self.away.remove(&copy).unwrap();
                self.hear(operations)
            }
            ("give", [to]) => self.give(copy, to.parse().unwrap()),
            ("apply", []) => self.apply(copy),
            ("show", [key]) => {
                let row = journal.show(key.as_bytes(), self.row(key, journal.applied()), journal.applied());
                vec![show_row(key, &row.unwrap(), self.now)]
            }
            ("restart", []) => {
                let operations = journal.operations().cloned().collect();
                let restarted = self::journal(journal.marks().clone(), journal.applied(), operations);
                self.copies.insert(copy, restarted);
                Vec::new()
            }
            ("replace", []) => {
                self.away.insert(copy, journal.operations().cloned().collect());
                let anew = self::journal(self.marks(self.q), Seq(self.q as u64), Vec::new());
                self.copies.insert(copy, anew);
                Vec::new()
            }
            (_, [row]) => self.take(copy, verb, row),
            _ => panic!("unknown command {verb} {rest:?}"),
        }
    }

    fn take(&mut self, copy: u64, verb: &str, row: &str) -> Vec<String> {
        let (name, value) = row.split_once('=').unwrap_or((row, ""));
        let key = Bytes::copy_from_slice(name.as_bytes());
        let action = match verb {
            "set" => Action::Set {
                key: key.clone(),
                value: Bytes::copy_from_slice(value.as_bytes()),
                ttl_ms: None,
            },
            "add" => Action::Add { key: key.clone(), delta: value.parse().unwrap(), ttl_ms: None },
            "delete" => Action::Delete { key: key.clone(), cause: Cause::Deleted },
            _ => panic!("unknown command {verb}"),
        };
        let ops = vec![Op { condition: None, action }];
        let writer = Writer(self.writers + 1);
        let request = Request { ops, token: None, now: self.now, writer };
        let as_of = self.copies[&copy].applied();
        let rows = BTreeMap::from([(key, self.row(name, as_of))]);
        let read = FoldedRows { as_of, rows, ranges: Vec::new() };
        match self.copies.get_mut(&copy).unwrap().take(&request, &read) {
            Ok((operation, results)) => {
                self.writers = self.writers.max(operation.id.writer.0);
                vec![show_operation(&operation, &results)]
            }
            Err(refusal) => vec![refusal.to_string()],
        }
    }

    fn give(&mut self, from: u64, to: u64) -> Vec<String> {
        let (from, known) = (&self.copies[&from], self.copies[&to].known());
        let lacking: Vec<Operation> = from.lacking(&known).cloned().collect();
        let last_drop = from.marks().last_drop();
        let taker = self.copies.get_mut(&to).unwrap();
        let accept =
            |operation: &Operation| format!("{} {:?}", operation.id, taker.accept(operation, last_drop));
        lacking.iter().map(accept).collect()
    }

    fn hear(&mut self, operations: Vec<Operation>) -> Vec<String> {
        let hear = |operation: Operation| {
            let id = operation.id;
            match self.folder.hear(operation) {
                Standing::Refused(why) => format!("{id} refused: {why}"),
                standing @ (Standing::Folded | Standing::Ready | Standing::Waits) => {
                    format!("{id} {standing:?}")
                }
            }
        };
        operations.into_iter().map(hear).collect()
    }

    /// A row as the log has it.
    fn row(&self, key: &str, upto: Seq) -> Row {
        let upto = usize::try_from(upto.0).unwrap();
        let rows = |record: &Record| match record {
            Record::Fold(fold) => fold.rows.get(key.as_bytes()).cloned(),
            Record::Drop(_) | Record::Settle(_) | Record::GiveUp(_) => None,
        };
        self.log[..upto].iter().rev().flatten().find_map(rows).unwrap_or_default()
    }

    fn marks(&self, upto: usize) -> Marks {
        let mut marks = Marks::default();
        for (at, record) in (1..).map(Seq).zip(&self.log[..upto]) {
            match record {
                Some(record) => marks.note(at, record),
                None if self.merged == Some(at) => marks = merged(marks, at),
                None => {}
            }
        }
        marks
    }

    fn append(&mut self, record: Record, what: &str) -> Vec<String> {
        let at = self.log.len() + 1;
        let refused = self.folder.note(Seq(at as u64), &record);
        self.log.push(Some(record));
        let refused = refused.into_iter().map(|(operation, why)| format!("{} refused: {why}", operation.id));
        [format!("entry {at} {what}")].into_iter().chain(refused).collect()
    }

    fn fold(&mut self) -> Vec<String> {
        let ready = self.folder.ready();
        if ready.is_empty() {
            return vec!["nothing is ready".to_owned()];
        }
        let as_of = Seq(self.log.len() as u64);
        let keys = self.folder.rows_of(&ready).into_iter();
        let rows =
            keys.map(|key| (key.clone(), self.row(std::str::from_utf8(&key).unwrap(), as_of))).collect();
        let fold =
            self.folder.fold(&ready, &FoldedRows { as_of, rows, ranges: Vec::new() }, self.now).unwrap();
        let names: Vec<String> = ready.iter().map(ToString::to_string).collect();
        let rows =
            fold.rows.iter().map(|(key, row)| show_row(&key.escape_ascii().to_string(), row, self.now));
        let rows: Vec<String> = rows.collect();
        let what = format!("folds {}: {}", names.join(" "), rows.join(", "));
        self.append(Record::Fold(fold), what.trim_end_matches(": "))
    }

    fn apply(&mut self, copy: u64) -> Vec<String> {
        let journal = self.copies.get_mut(&copy).unwrap();
        let mut forgotten = Vec::new();
        while journal.applied().0 < self.q as u64 {
            let at = journal.applied().next();
            let record = self.log[usize::try_from(at.0).unwrap() - 1].as_ref();
            forgotten.extend(journal.apply(at, record).iter().map(ToString::to_string));
            if record.is_none() {
                journal.begin_anew();
            }
        }
        let forgotten = if forgotten.is_empty() { "nothing".to_owned() } else { forgotten.join(" ") };
        vec![format!("applied {}, forgets {forgotten}", journal.applied())]
    }

    fn members(&self) -> BTreeSet<ReplicaId> {
        self.copies.keys().map(|copy| ReplicaId(*copy)).collect()
    }

    fn ask(&mut self) {
        let number = self.folder.ask(self.members());
        for (copy, journal) in &self.copies {
            self.folder.answer(number, ReplicaId(*copy), journal.holding());
        }
    }

    /// Asks all copies, and continues behind the closed log if it may.
    fn merge(&mut self) -> Vec<String> {
        self.ask();
        let end = Seq(self.log.len() as u64);
        if !self.folder.may_merge(end, &self.members(), Awaited::default()) {
            return vec!["some copy holds a write from before".to_owned()];
        }
        self.merged = Some(end);
        let marks = self.marks(self.log.len());
        for journal in self.copies.values_mut() {
            let operations = journal.operations().cloned().collect();
            *journal = self::journal(marks.clone(), end, operations);
        }
        self.folder = Folder::new(KeyRange::all(), marks, end);
        vec![format!("the merged tablet begins behind {end}")]
    }

    /// Asks all copies, and writes what follows from their answers. No copy that was replaced is awaited.
    fn forget(&mut self) -> Vec<String> {
        self.ask();
        let Some(record) = self.folder.conclude(Awaited::default()) else {
            return vec!["nothing to forget".to_owned()];
        };
        let what = match &record {
            Record::Drop(writers) => format!("drops {writers:?}"),
            Record::Settle(upto) => format!("says that drops up to {upto} are known everywhere"),
            Record::GiveUp(id) => format!("gives up {id}"),
            Record::Fold(_) => panic!("answers fold nothing"),
        };
        self.append(record, &what)
    }

    /// Another leader begins with so many entries.
    fn begin(&mut self, keep: usize) -> Vec<String> {
        self.log.truncate(keep);
        self.folder = Folder::new(KeyRange::all(), self.marks(keep), Seq(keep as u64));
        vec![format!("the log ends at {keep}")]
    }

    fn lose(&mut self, keep: usize) -> Vec<String> {
        let mut shown = self.begin(keep);
        self.q = keep;
        let (marks, end) = (self.marks(keep), Seq(keep as u64));
        for (copy, journal) in &mut self.copies {
            let operations = journal.cut(end);
            if journal.applied() <= end {
                *journal = self::journal(journal.marks().clone(), journal.applied(), operations);
                continue;
            }
            *journal = self::journal(marks.clone(), end, Vec::new());
            let brings: Vec<String> =
                operations.iter().map(|operation| show_operation(operation, &[])).collect();
            shown.push(format!("copy {copy} is built anew, and brings {}", brings.join(", ")));
            self.away.insert(*copy, operations);
        }
        shown
    }
}

/// Replays one script and gives it back with what comes of it now.
fn replay(script: &str) -> String {
    let mut session = Session::new();
    let mut out = String::new();
    for line in script.lines().filter(|line| !line.starts_with("  ")) {
        writeln!(out, "{line}").unwrap();
        if let Some(command) = line.strip_prefix("> ") {
            session.run(command).iter().for_each(|effect| writeln!(out, "  {effect}").unwrap());
        }
    }
    out
}

#[test]
fn scripts_say_what_journals_do() {
    let folder = ebla_tiers::crate_dir().join("tests/scripts/journal");
    let mut files: Vec<_> = std::fs::read_dir(folder).unwrap().map(|file| file.unwrap().path()).collect();
    files.sort();
    assert!(files.len() >= 6, "the scripts are gone");
    let update = std::env::var_os("UPDATE").is_some();
    let mut changed = Vec::new();
    for file in files {
        let expected = std::fs::read_to_string(&file).unwrap();
        let actual = replay(&expected);
        if expected != actual && update {
            std::fs::write(&file, &actual).unwrap();
        } else if expected != actual {
            changed.push(format!("{}:\n{actual}", file.display()));
        }
    }
    assert!(changed.is_empty(), "scripts differ (UPDATE=1 rewrites them):\n{}", changed.join("\n"));
}
