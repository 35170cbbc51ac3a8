//! The real engine against a plain model: appends, cuts, compactions, removals and restarts, while other threads
//! purge and read. The simulator has no engine, so only these tests see this border.
//!
//! A seed fixes the changes, not the interleaving of the threads. `EBLA_LOG_SEEDS` says how many seeds run.

use super::*;
use ebla_kernel::entry::{LogEnd, Payload, WriteRecord};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{Epoch, Pos};
use ebla_kernel::op::{AckLevel, Body, Change};
use std::collections::{BTreeMap, VecDeque};
use std::thread;
use std::time::Duration;

const SEEDS_DEFAULT: u64 = 3;
const TABLETS: u64 = 4;
const RESTARTS: usize = 8;
const STEPS_BETWEEN_RESTARTS: usize = 120;

/// Tablet of the entries that only fill files.
const FILLER: TabletId = TabletId(99);

fn open(dir: &Path) -> Oplog {
    let tiny = OplogConfig { file_bytes: 8 * 1024, purge_bytes: 16 * 1024, ..OplogConfig::default() };
    Oplog::open(dir, &tiny).unwrap()
}

/// Seeded numbers (xorshift).
struct Dice(u64);

impl Dice {
    fn new(seed: u64) -> Self {
        Self(seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1)
    }

    fn below(&mut self, bound: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 >> 11) % bound
    }

    /// Bytes that do not compress.
    fn bytes(&mut self, count: u64) -> Vec<u8> {
        (0..count).map(|_| self.below(256) as u8).collect()
    }
}

/// What the log must hold, and the source of the next change.
struct Model {
    dice: Dice,
    /// Rises with each cut and removal, so that no position is written twice.
    epoch: Epoch,
    logs: BTreeMap<TabletId, VecDeque<Entry>>,
    journals: BTreeMap<TabletId, VecDeque<(u64, Vec<u8>)>>,
}

impl Model {
    fn new(seed: u64) -> Self {
        Self { dice: Dice::new(seed), epoch: Epoch(1), logs: BTreeMap::new(), journals: BTreeMap::new() }
    }

    /// Makes one change, in the log and here. Tablets with higher numbers rest longer, so purges move their entries.
    fn step(&mut self, oplog: &Oplog) {
        let busiest = 1 + self.dice.below(TABLETS);
        let tablet = TabletId(1 + self.dice.below(busiest));
        let len = self.logs.entry(tablet).or_default().len() as u64;
        let place = self.dice.below(len.max(1)) as usize;
        match self.dice.below(20) {
            0..=2 if len > 0 => self.cut(oplog, tablet, place + 1),
            3..=6 if len > 0 => self.compact(oplog, tablet, place),
            7 => self.remove(oplog, tablet),
            8..=10 => self.change_journal(oplog, tablet),
            11..=14 => self.fill(oplog),
            _ => {
                let count = 1 + self.dice.below(8);
                self.append(oplog, tablet, count, 200);
            }
        }
    }

    fn append(&mut self, oplog: &Oplog, tablet: TabletId, count: u64, bytes: u64) {
        let log = self.logs.entry(tablet).or_default();
        // A copy that is built begins anywhere.
        let base = LogEnd { pos: Pos::new(self.epoch, Seq(self.dice.below(20))), ..LogEnd::default() };
        let mut new = Vec::new();
        for _ in 0..count {
            let end = log.back().map_or(base, Entry::end);
            let body = Body::Value(self.dice.bytes(bytes).into());
            let changes = vec![Change::Put { key: Bytes::from_static(b"k"), body, expires_ms: None }];
            let write = WriteRecord { token: None, level: AckLevel::Leader, changes, results: Vec::new() };
            let entry = end.follow(self.epoch, Hlc(end.ts.0 + 1), Payload::Write(write));
            new.push(Arc::new(Logged::from(entry.clone())));
            log.push_back(entry);
        }
        let records: Vec<_> = new[..new.len() / 2].iter().map(|logged| logged.record()).collect();
        let append =
            Append { tablet, tail: Tail::Continue, entries: new.iter().collect(), records: &records };
        oplog.append_group(&[append], Fsync::Later).unwrap();
    }

    /// Keeps the first `len` entries.
    fn cut(&mut self, oplog: &Oplog, tablet: TabletId, len: usize) {
        let log = self.logs.entry(tablet).or_default();
        log.truncate(len);
        oplog.cut_after(tablet, log[len - 1].seq()).unwrap();
        self.epoch = self.epoch.next();
    }

    /// Forgets the first `count` entries.
    fn compact(&mut self, oplog: &Oplog, tablet: TabletId, count: usize) {
        let log = self.logs.entry(tablet).or_default();
        log.drain(..count);
        oplog.compact_to(&[(tablet, log[0].seq())]).unwrap();
    }

    fn remove(&mut self, oplog: &Oplog, tablet: TabletId) {
        self.logs.entry(tablet).or_default().clear();
        oplog.remove(&[tablet]).unwrap();
        self.epoch = self.epoch.next();
    }

    fn change_journal(&mut self, oplog: &Oplog, tablet: TabletId) {
        let journal = self.journals.entry(tablet).or_default();
        let number = journal.back().map_or(1, |(last, _)| last + 1);
        let change = match self.dice.below(10) {
            0 => {
                journal.clear();
                JournalChange::Remove
            }
            1..=3 if !journal.is_empty() => {
                journal.drain(..self.dice.below(journal.len() as u64) as usize);
                JournalChange::Forget { below: journal[0].0 }
            }
            _ => {
                let record = self.dice.bytes(100);
                journal.push_back((number, record.clone()));
                JournalChange::Append { number, record }
            }
        };
        oplog.change_journals(std::iter::once((tablet, &change))).unwrap();
    }

    /// Writes a file that nothing needs.
    fn fill(&mut self, oplog: &Oplog) {
        self.append(oplog, FILLER, 2, 4_500);
        self.compact(oplog, FILLER, self.logs[&FILLER].len() - 1);
    }

    /// Fills and purges until every file is deleted that is there now.
    fn turn_over(&mut self, oplog: &Oplog) {
        let (_, last) = oplog.engine.file_span(raft_engine::internals::LogQueue::Append);
        while first_file(&oplog.engine) <= last {
            self.fill(oplog);
            oplog.purge().unwrap();
        }
    }

    fn check(&self, oplog: &Oplog, when: &str) {
        for (tablet, log) in &self.logs {
            let bounds = log.front().zip(log.back()).map(|(first, last)| (first.seq(), last.seq()));
            assert_eq!(oplog.bounds(*tablet), bounds, "{tablet}, {when}");
            let Some((first, _)) = bounds else { continue };
            assert!(*log == oplog.read(*tablet, first, usize::MAX).unwrap(), "{tablet}, {when}");
            let before = oplog.read(*tablet, Seq(first.0 - 1), 1);
            assert!(matches!(before, Err(OplogError::Purged { .. })), "{tablet}, {when}");
        }
        for (tablet, journal) in &self.journals {
            assert!(*journal == oplog.journal(*tablet), "the journal of {tablet}, {when}");
        }
    }
}

/// Reads whatever the log has at the moment. A read finds a part of one history, or that it is purged.
fn read_any(oplog: &Oplog, dice: &mut Dice) {
    let tablet = TabletId(1 + dice.below(TABLETS));
    let journal = oplog.journal(tablet);
    assert!(journal.iter().all(|(_, record)| !record.is_empty()), "a record of a journal seems damaged");
    let Some((first, _)) = oplog.bounds(tablet) else { return };
    match oplog.read(tablet, Seq(first.0 + dice.below(2)), usize::MAX) {
        Ok(entries) => assert!(entries.windows(2).all(|pair| pair[0].end().is_followed_by(&pair[1]))),
        Err(error) => assert!(matches!(error, OplogError::Purged { .. }), "{error}"),
    }
}

/// Runs `work` while one thread purges and two read.
fn among_purges_and_reads(oplog: &Oplog, seed: u64, work: impl FnOnce() + Send) {
    thread::scope(|scope| {
        let worker = Arc::new(scope.spawn(work));
        for reader in 1..=2 {
            let (worker, mut dice) = (Arc::clone(&worker), Dice::new(seed + reader));
            scope.spawn(move || {
                while !worker.is_finished() {
                    read_any(oplog, &mut dice);
                }
            });
        }
        while !worker.is_finished() {
            oplog.purge().unwrap();
            // Cuts and removals wait for the lock of purges.
            thread::sleep(Duration::from_micros(200));
        }
    });
}

#[test]
fn the_log_agrees_with_its_model() {
    let seeds = std::env::var("EBLA_LOG_SEEDS")
        .map_or(ebla_tiers::size(1, SEEDS_DEFAULT), |seeds| seeds.parse().unwrap());
    for seed in 1..=seeds {
        let (dir, mut model) = (tempfile::tempdir().unwrap(), Model::new(seed));
        for run in 0..=RESTARTS {
            let oplog = open(dir.path());
            model.check(&oplog, &format!("seed {seed}, start {run}"));
            among_purges_and_reads(&oplog, seed, || {
                (0..STEPS_BETWEEN_RESTARTS).for_each(|_| model.step(&oplog));
            });
            if run % 2 == 0 {
                model.turn_over(&oplog);
            }
            model.check(&oplog, &format!("seed {seed}, end of run {run}"));
        }
    }
}

#[test]
fn entries_that_were_moved_and_then_cut_stay_away() {
    let (dir, mut model, tablet) = (tempfile::tempdir().unwrap(), Model::new(1), TabletId(1));
    let oplog = open(dir.path());
    model.append(&oplog, tablet, 20, 10);
    model.turn_over(&oplog);
    model.cut(&oplog, tablet, 8);
    model.append(&oplog, tablet, 8, 10);
    model.compact(&oplog, tablet, 14);
    model.turn_over(&oplog);
    drop(oplog);
    model.check(&open(dir.path()), "after a start");
}

/// The engine moves a long log in several batches, and asserts that no cut comes between them.
#[test]
fn a_log_is_cut_while_a_purge_moves_it() {
    let (dir, mut model, tablet) = (tempfile::tempdir().unwrap(), Model::new(1), TabletId(1));
    let oplog = open(dir.path());
    among_purges_and_reads(&oplog, 1, || {
        for _ in 0..10 {
            model.append(&oplog, tablet, 12, 30_000);
            (0..4).for_each(|_| model.fill(&oplog));
            model.cut(&oplog, tablet, 1);
            model.append(&oplog, tablet, 12, 10);
            model.compact(&oplog, tablet, 12);
        }
    });
    drop(oplog);
    model.check(&open(dir.path()), "after a start");
}

#[test]
fn a_removed_log_stays_away_after_a_purge_has_failed() {
    let (dir, mut model, tablet) = (tempfile::tempdir().unwrap(), Model::new(1), TabletId(1));
    let oplog = open(dir.path());
    model.append(&oplog, tablet, 1, 10_000);
    model.fill(&oplog);
    model.remove(&oplog, FILLER);
    oplog.engine.purge_manager().must_rewrite_append_queue(None, None);
    model.remove(&oplog, tablet);
    (0..4).for_each(|_| model.fill(&oplog));
    // The rewrite file is full, and the next one is on a disk without space.
    let (_, last) = oplog.engine.file_span(raft_engine::internals::LogQueue::Rewrite);
    let next = dir.path().join(format!("{:016}.rewrite", last + 1));
    std::os::unix::fs::symlink("/dev/full", &next).unwrap();
    assert!(oplog.purge().is_err());
    std::fs::remove_file(&next).unwrap();
    model.turn_over(&oplog);
    model.turn_over(&oplog);
    drop(oplog);
    model.check(&open(dir.path()), "after a start");
}
