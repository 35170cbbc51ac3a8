//! The apply and the cut stage against real stores: when readers see rows, which rows a cut leaves, and that
//! a cut ends the same wherever a crash interrupts it.

use super::apply::{Apply, Order};
use super::cut::{CutStores, Cutter, Work, finish};
use super::messages::Heir;
use super::{
    Control, Group, Item, Log, LogOutlet, Offer, Quota, SequencerHandle, Sequencers, Staging, TabletEntries,
};
use crate::host::id_map::IdMap;
use crate::storage::ledger::Ledger;
use crate::storage::oplog::{Append, Fsync, Logged, Oplog, OplogConfig, Tail};
use crate::storage::registry::{Registry, RegistryContent, ReplicaRecord, Truncation};
use crate::storage::replica_records::ReplicaRecords;
use crate::storage::store::Store;
use crate::storage::store::cache::RowCache;
use crate::storage::store::memory::MemoryStore;
use crate::tablet::succession::stage;
use crate::tablet::tablets::{HandleSpec, TabletHandle};
use bytes::Bytes;
use crossbeam::channel::{self, Receiver, Sender};
use ebla_kernel::ancestry::Ancestry;
use ebla_kernel::entry::{
    Entry, LogEnd, Payload, RevertTarget, RevertedRow, SealRecord, SealedChild, WriteRecord,
};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{Attempt, Epoch, Lineage, Pos, ReplicaId, Seq, TableId, TabletId};
use ebla_kernel::op::{AckLevel, Body, Change, OpResult, Version};
use ebla_kernel::range::KeyRange;
use ebla_kernel::tablet::ApplyWhen;
use std::collections::BTreeMap;
use std::sync::Arc;
use tempfile::TempDir;

const TABLET: TabletId = TabletId(1);
const TABLE: TableId = TableId(2);
const EPOCH: Epoch = Epoch(3);

/// A log under construction.
#[derive(Default)]
struct Script {
    entries: Vec<Entry>,
}

impl Script {
    fn end(&self) -> LogEnd {
        self.entries.last().map(Entry::end).unwrap_or_default()
    }

    fn push(&mut self, payload: Payload) {
        let end = self.end();
        self.entries.push(end.follow(EPOCH, end.ts.next(), payload));
    }

    fn set(mut self, key: &'static str, value: &'static str) -> Self {
        let (key, value) = (Bytes::from_static(key.as_bytes()), Bytes::from_static(value.as_bytes()));
        let change = Change::Put { key, body: Body::Value(value), expires_ms: None };
        let (changes, results) = (vec![change], vec![OpResult::Done]);
        self.push(Payload::Write(WriteRecord { token: None, level: AckLevel::Leader, changes, results }));
        self
    }

    fn delete_range(mut self, from: &'static str) -> Self {
        let change = Change::RangeTombstone { from: Bytes::from_static(from.as_bytes()), to: None };
        let (changes, results) = (vec![change], vec![OpResult::Done]);
        self.push(Payload::Write(WriteRecord { token: None, level: AckLevel::Leader, changes, results }));
        self
    }

    fn revert(mut self, seq: u64) -> Self {
        let target = &self.entries[usize::try_from(seq).unwrap() - 1];
        let rows = target.changes().iter().map(RevertedRow::of).collect();
        let target = RevertTarget { pos: target.pos, ts: target.ts, token: None, rows };
        self.push(Payload::Revert { targets: vec![target] });
        self
    }
}

/// The stores of one tablet, its apply stage and its cut stage.
struct Bench {
    dir: TempDir,
    handle: Arc<TabletHandle>,
    store: Arc<dyn Store>,
    cache: Arc<RowCache>,
    oplog: Arc<Oplog>,
    replicas: Arc<ReplicaRecords>,
    ledger: Arc<Ledger>,
}

/// The threads' ends.
struct Stages {
    groups: Sender<Group>,
    bell: Sender<()>,
    orders: Sender<Order>,
    told: Receiver<Control>,
    cuts: Receiver<Work>,
    apply: std::thread::JoinHandle<()>,
}

impl Bench {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let (registry, _) = Registry::open(&dir.path().join("registry")).unwrap();
        let record =
            ReplicaRecord { promised_epoch: EPOCH, ..ReplicaRecord::blank(TABLET, TABLE, ReplicaId(4)) };
        let replicas = ReplicaRecords::new(Arc::new(registry), RegistryContent::default());
        replicas.put(vec![record]).unwrap();
        Self {
            handle: handle(LogEnd::default()),
            store: Arc::new(MemoryStore::new()),
            cache: Arc::new(RowCache::default()),
            oplog: Arc::new(Oplog::open(&dir.path().join("oplog"), &OplogConfig::default()).unwrap()),
            replicas: Arc::new(replicas),
            ledger: Arc::new(Ledger::open(&dir.path().join("lost")).unwrap()),
            dir,
        }
    }

    fn start(&self) -> Stages {
        self.start_with(Vec::new(), Vec::new())
    }

    /// Starts the apply stage, which finds these groups and orders together.
    fn start_with(&self, found: Vec<Group>, ordered_before: Vec<Order>) -> Stages {
        let (groups, durable) = channel::unbounded();
        let (bell, rung) = channel::unbounded();
        let (orders, ordered) = channel::unbounded();
        let (control, told) = channel::unbounded();
        let (to_cut, cuts) = channel::unbounded();
        found.into_iter().for_each(|group| groups.send(group).unwrap());
        ordered_before.into_iter().for_each(|order| orders.send(order).unwrap());
        let apply = Apply {
            durable,
            bell: rung,
            orders: ordered,
            sequencer: SequencerHandle::new(channel::unbounded().0, control),
            cuts: to_cut,
            store: Arc::clone(&self.store),
            cache: Arc::clone(&self.cache),
            oplog: Arc::clone(&self.oplog),
            slow: Arc::default(),
            tablets: IdMap::default(),
            waiting: Vec::new(),
            held: Quota::new(crate::limits::HELD_BYTES_MAX, 1),
            unsummed: 0,
        };
        let apply = std::thread::spawn(move || apply.run().unwrap());
        Stages { groups, bell, orders, told, cuts, apply }
    }

    fn stores(&self) -> CutStores {
        CutStores {
            oplog: Arc::clone(&self.oplog),
            store: Arc::clone(&self.store),
            replicas: Arc::clone(&self.replicas),
            ledger: Arc::clone(&self.ledger),
        }
    }

    fn log(&self, entries: &[Entry]) {
        let logged: Vec<Arc<Logged>> = entries.iter().cloned().map(Logged::from).map(Arc::new).collect();
        let append = Append::new(TABLET, Tail::Continue, logged.iter().collect());
        self.oplog.append_group(&[append], Fsync::Now).unwrap();
    }

    /// `key=value` of what a reader of the newest rows sees.
    fn rows(&self) -> Vec<String> {
        let seen = |key: &&str| {
            let version = self.store.get(TABLE, key.as_bytes(), Hlc::MAX).unwrap()?;
            if self.handle.overlay.tombstones.load().hides(key.as_bytes(), version.ts, Hlc::MAX) {
                return None;
            }
            match version.body {
                Body::Value(value) => Some(format!("{key}={}", String::from_utf8_lossy(&value))),
                Body::Tombstone(_) | Body::Counter(_) | Body::Sealed(_) => None,
            }
        };
        ["a", "b", "c"].iter().filter_map(seen).collect()
    }
}

fn handle(end: LogEnd) -> Arc<TabletHandle> {
    Arc::new(TabletHandle::new(HandleSpec {
        end,
        ancestry: Ancestry { lineage: Lineage(1), ..Ancestry::default() },
        ..HandleSpec::blank(TABLET, TABLE, ReplicaId(4))
    }))
}

/// A group with these entries.
fn group(bench: &Bench, entries: &[Entry], pattern: &str) -> Group {
    let when = |letter| if letter == 'S' { ApplyWhen::Safe } else { ApplyWhen::Durable };
    let item =
        |(entry, letter): (&Entry, char)| Item { logged: Arc::new(entry.clone().into()), when: when(letter) };
    let items = entries.iter().zip(pattern.chars()).map(item).collect();
    let parts = vec![TabletEntries::new(Arc::clone(&bench.handle), items)];
    Group { parts, bytes: 0, permits: Vec::new() }
}

impl Stages {
    /// Gives durable entries to the thread: `S` waits to be safe, `D` is applied at once.
    fn group(&self, bench: &Bench, entries: &[Entry], pattern: &str) {
        bench.log(entries);
        self.groups.send(group(bench, entries, pattern)).unwrap();
        if pattern.contains('D') {
            self.bell.send(()).unwrap();
            assert!(matches!(self.told.recv().unwrap(), Control::Applied { groups: 1, .. }));
        }
    }

    fn settle(&self, bench: &Bench, upto: u64) {
        self.orders.send(Order::Settle(Arc::clone(&bench.handle), Seq(upto))).unwrap();
        let told = self.told.recv().unwrap();
        assert!(matches!(&told, Control::Settled(ends) if ends == &[(TABLET, Seq(upto))]));
        assert!(bench.handle.applied_seq() >= Seq(upto));
    }

    fn stop(self) {
        drop((self.groups, self.bell, self.orders));
        self.apply.join().unwrap();
    }
}

#[test]
fn held_rows_are_seen_when_they_are_safe_and_reverted_ones_never() {
    let bench = Bench::new();
    let stages = bench.start();
    let log = Script::default().set("a", "1").set("b", "2").set("c", "3").revert(2).set("a", "4").entries;
    stages.group(&bench, &log, "DSSSD");
    assert_eq!(bench.rows(), ["a=4"]);
    assert_eq!(bench.handle.applied_seq(), Seq(1));
    stages.settle(&bench, 4);
    assert_eq!(bench.rows(), ["a=4", "c=3"]);
    assert_eq!(bench.handle.applied_seq(), Seq(5));
    stages.stop();
}

#[test]
fn a_copy_is_gone_when_its_last_rows_are_in_the_store() {
    let bench = Bench::new();
    let stages = bench.start();
    let log = Script::default().set("a", "1").set("b", "2").entries;
    stages.group(&bench, &log, "SS");
    let (done, told) = tokio::sync::oneshot::channel();
    stages.orders.send(Order::Settle(Arc::clone(&bench.handle), Seq(2))).unwrap();
    stages.orders.send(Order::Tell(Heir::Removal(done))).unwrap();
    told.blocking_recv().unwrap();
    assert_eq!(bench.rows(), ["a=1", "b=2"]);
    stages.stop();
}

#[test]
fn a_copy_is_forgotten_after_the_orders_that_were_given_before() {
    let bench = Bench::new();
    let log = Script::default().set("a", "1").set("b", "2").entries;
    bench.log(&log);
    let (done, told) = tokio::sync::oneshot::channel();
    let settle = Order::Settle(Arc::clone(&bench.handle), Seq(2));
    let orders = vec![settle, Order::Forget(TABLET), Order::Tell(Heir::Removal(done))];
    let stages = bench.start_with(vec![group(&bench, &log, "SD")], orders);
    told.blocking_recv().unwrap();
    assert_eq!((bench.handle.applied_seq(), bench.rows()), (Seq(2), vec!["a=1".into(), "b=2".into()]));
    stages.stop();
}

#[test]
fn entries_after_a_cut_are_applied_however_many_orders_wait() {
    let bench = Bench::new();
    let log = Script::default().set("a", "1").set("b", "2").entries;
    bench.log(&log[..1]);
    let (done, told) = tokio::sync::oneshot::channel();
    let others = (0..2 * crate::limits::APPLY_JOINED_MAX).map(|_| Order::Forget(TabletId(u64::MAX)));
    let cut = Order::WasCut(Arc::clone(&bench.handle), LogEnd::default(), LogEnd::default());
    let orders = others.chain([cut, Order::Tell(Heir::Removal(done))]).collect();
    let stages = bench.start_with(vec![group(&bench, &log[..1], "S")], orders);
    told.blocking_recv().unwrap();
    stages.group(&bench, &log[1..], "S");
    stages.settle(&bench, 2);
    assert_eq!(bench.rows(), ["a=1", "b=2"]);
    stages.stop();
}

#[test]
fn a_group_that_waits_for_orders_wakes_the_sequencer_alone() {
    let bench = Bench::new();
    let log = Script::default().set("a", "1").set("b", "2").set("c", "3").entries;
    let (to_log, groups) = channel::unbounded();
    let (durable, to_apply) = channel::bounded(1);
    let (bell, rung) = channel::unbounded();
    let (control, told) = channel::unbounded();
    let sequencer = SequencerHandle::new(channel::unbounded().0, control);
    let outlets = vec![LogOutlet { durable, bell, sequencer }];
    let stage = Log { groups, outlets, oplog: Arc::clone(&bench.oplog), disk: None };
    to_log.send(Offer::new(group(&bench, &log[..1], "S"))).unwrap();
    let stage = std::thread::spawn(move || stage.run().unwrap());
    assert!(matches!(told.recv().unwrap(), Control::Held(_, ends) if ends == [(TABLET, Seq(1))]));
    assert!(rung.is_empty() && to_apply.len() == 1, "the group is there before the word of it");
    // There is no space for a second one: the apply thread has to make some.
    to_log.send(Offer::new(group(&bench, &log[1..2], "S"))).unwrap();
    assert!(matches!(told.recv().unwrap(), Control::Held(..)));
    rung.recv().unwrap();
    assert_eq!(to_apply.iter().take(2).count(), 2);
    // The row of this one is applied at once.
    to_log.send(Offer::new(group(&bench, &log[2..], "D"))).unwrap();
    assert!(matches!(told.recv().unwrap(), Control::Persisted(..)));
    assert_eq!(to_apply.recv().unwrap().ends(), [(TABLET, Seq(3))]);
    drop(to_log);
    stage.join().unwrap();
    assert_eq!(rung.iter().count(), 2);
}

#[test]
fn waiting_groups_of_two_sequencers_are_one_append_and_return_to_their_own() {
    let bench = Bench::new();
    let entries = Script::default().set("a", "1").set("b", "2").entries;
    let group = |tablet: TabletId, entry: &Entry| {
        let handle = Arc::new(TabletHandle::new(HandleSpec::blank(tablet, TABLE, ReplicaId(4))));
        let items = vec![Item { logged: Arc::new(entry.clone().into()), when: ApplyWhen::Safe }];
        Group { parts: vec![TabletEntries::new(handle, items)], ..Group::default() }
    };
    // What the sequencers of the tablets 2 and 1 hear, and how many groups their apply threads get.
    let run = |groups: [Group; 2]| {
        let (to_log, waiting) = channel::unbounded();
        groups.into_iter().for_each(|group| to_log.send(Offer::new(group)).unwrap());
        drop(to_log);
        let outlet = |_| {
            let ((durable, to_apply), (control, told)) = (channel::unbounded(), channel::unbounded());
            let sequencer = SequencerHandle::new(channel::unbounded().0, control);
            (LogOutlet { durable, bell: channel::unbounded().0, sequencer }, (told, to_apply))
        };
        let (outlets, ends): (_, Vec<_>) = (0..2).map(outlet).unzip();
        Log { groups: waiting, outlets, oplog: Arc::clone(&bench.oplog), disk: None }.run().unwrap();
        ends.iter().map(|(told, to_apply)| (told.try_recv().unwrap(), to_apply.len())).collect::<Vec<_>>()
    };
    let tablets = [TabletId(2), TabletId(1)];
    let heard = run([group(tablets[1], &entries[0]), group(tablets[0], &entries[0])]);
    for (heard, tablet) in heard.iter().zip(tablets) {
        assert!(matches!(heard, (Control::Held(_, ends), 1) if *ends == [(tablet, Seq(1))]));
    }
    // The second group repeats an entry, so the log refuses both.
    let heard = run([group(tablets[0], &entries[1]), group(tablets[1], &entries[0])]);
    for (heard, tablet) in heard.iter().zip(tablets) {
        assert!(matches!(heard, (Control::AppendFailed(_, starts), 0) if starts[0].0 == tablet));
        assert_eq!(bench.oplog.bounds(tablet), Some((Seq(1), Seq(1))));
    }
}

#[test]
fn what_is_not_in_memory_comes_from_the_log_with_equal_results() {
    let mut bench = Bench::new();
    let log = Script::default().set("a", "1").set("b", "2").delete_range("b").revert(3).revert(1).entries;
    bench.log(&log);
    bench.handle = handle(log[4].end());
    let stages = bench.start();
    stages.settle(&bench, 2);
    assert_eq!(bench.rows(), ["a=1", "b=2"]);
    // The target of the second revert is applied already: its version goes.
    stages.settle(&bench, 5);
    assert_eq!(bench.rows(), ["b=2"]);
    assert!(bench.handle.overlay.tombstones.load().is_empty());
    stages.stop();
}

#[test]
fn a_cached_row_goes_with_its_version() {
    let bench = Bench::new();
    let stages = bench.start();
    let log = Script::default().set("a", "1").revert(1).entries;
    stages.group(&bench, &log[..1], "D");
    let stamp = bench.cache.begin_fill(bench.handle.cached_as, b"a");
    let version = bench.store.get(TABLE, b"a", Hlc::MAX).unwrap().unwrap();
    assert!(bench.cache.fill(stamp, bench.handle.cached_as, b"a", &version));
    stages.group(&bench, &log[1..], "S");
    stages.settle(&bench, 2);
    assert_eq!(bench.cache.get(bench.handle.cached_as, b"a"), None);
    stages.stop();
}

#[test]
fn a_child_that_only_follows_keeps_the_cached_rows_of_its_parent_current() {
    let mut bench = Bench::new();
    let parent = [handle(LogEnd::default())];
    parent[0].set_leading(Some(EPOCH));
    let spec = HandleSpec { generation: 9, ..HandleSpec::blank(TABLET, TABLE, ReplicaId(4)) };
    bench.handle = Arc::new(TabletHandle::succeeding(spec, &parent));
    let (owner, old) =
        (parent[0].cached_as, Version { ts: Hlc::MIN, body: Body::Counter(0), expires_ms: None });
    assert!(bench.cache.fill(bench.cache.begin_fill(owner, b"a"), owner, b"a", &old));
    let stages = bench.start();
    stages.group(&bench, &Script::default().set("a", "1").entries, "D");
    assert_eq!(bench.cache.get(owner, b"a"), bench.store.get(TABLE, b"a", Hlc::MAX).unwrap());
    stages.stop();
}

#[test]
fn a_leader_counts_a_row_once_unless_a_range_tombstone_may_hide_it() {
    let bench = Bench::new();
    bench.handle.set_leading(Some(EPOCH));
    let stages = bench.start();
    let log = Script::default().set("a", "1").set("a", "22").delete_range("a").set("a", "3").entries;
    let sizes = [&log[..1], &log[1..2], &log[2..3], &log[3..]].map(|entries| {
        stages.group(&bench, entries, "D");
        bench.handle.size.get()
    });
    // The janitor finds out what the range tombstone has removed.
    assert_eq!(sizes, [(1, 2), (1, 3), (1, 3), (2, 5)]);
    stages.stop();
}

/// A leader's log of which everything after the first two entries is to be cut: the third is
/// applied, and the fourth takes the second back.
fn doomed(bench: &Bench, stages: &Stages) -> Vec<Entry> {
    let log = Script::default().set("a", "1").set("b", "2").set("a", "3").revert(2).set("c", "5").entries;
    stages.group(bench, &log, "DSDSD");
    stages.settle(bench, 5);
    assert_eq!(bench.rows(), ["a=3", "c=5"]);
    log
}

/// Cuts the log behind `keep`, and gives what the sequencer is told.
fn cut(bench: &Bench, stages: &Stages, keep: LogEnd, last: Pos) -> Vec<(TabletId, LogEnd, Seq)> {
    let job = super::cut::Job { handle: Arc::clone(&bench.handle), keep, last };
    stages.orders.send(Order::Cut(job)).unwrap();
    let (work, jobs) = channel::unbounded();
    work.send(stages.cuts.recv().unwrap()).unwrap();
    drop(work);
    let (control, told) = channel::unbounded();
    let cutter = Cutter {
        work: jobs,
        sequencers: Sequencers::new(vec![SequencerHandle::new(channel::unbounded().0, control)]),
        orders: vec![stages.orders.clone()],
        cache: Arc::clone(&bench.cache),
        stores: bench.stores(),
    };
    cutter.run().unwrap();
    let Control::Truncated(done) = told.recv().unwrap() else { panic!("no cut was told") };
    done
}

#[test]
fn a_cut_leaves_what_was_before_and_tells_what_it_took() {
    let bench = Bench::new();
    let stages = bench.start();
    let log = doomed(&bench, &stages);
    let (keep, last) = (log[1].end(), log[4].pos);
    assert_eq!(cut(&bench, &stages, keep, last), [(TABLET, keep, Seq(1))]);
    assert_eq!(bench.oplog.bounds(TABLET), Some((Seq(1), Seq(2))));
    assert_eq!(bench.rows(), ["a=1"]);
    // The revert is gone with the tail: its target counts again.
    stages.settle(&bench, 2);
    assert_eq!(bench.rows(), ["a=1", "b=2"]);
    let (id, summary) = bench.ledger.list()[0];
    assert_eq!((summary.first, summary.last, summary.writes), (log[2].pos, last, 2));
    assert_eq!(bench.ledger.read(id).unwrap().1.count(), 3);
    assert!(bench.replicas.all()[0].truncating.is_none());
    stages.stop();
}

#[test]
fn a_cut_waits_for_a_full_disk() {
    let bench = Bench::new();
    let stages = bench.start();
    let log = doomed(&bench, &stages);
    // The first record of the loss ledger finds no space.
    let record = bench.dir.path().join("lost").join("00000001.new");
    std::os::unix::fs::symlink("/dev/full", record).unwrap();
    let (keep, last) = (log[1].end(), log[4].pos);
    assert_eq!(cut(&bench, &stages, keep, last), [(TABLET, keep, Seq(1))]);
    assert_eq!((bench.ledger.list().len(), bench.oplog.bounds(TABLET)), (1, Some((Seq(1), Seq(2)))));
    stages.stop();
}

#[test]
fn a_cut_that_a_crash_interrupts_ends_at_the_next_start() {
    for steps_done in 0..3 {
        let bench = Bench::new();
        let stages = bench.start();
        let log = doomed(&bench, &stages);
        stages.stop();
        let (keep, last) = (log[1].end(), log[4].pos);
        bench.replicas.begin_cuts(&[(TABLET, Truncation { keep, last }, LogEnd::default())]).unwrap();
        if steps_done >= 1 {
            let undone = ebla_kernel::tablet::truncate::Cut::of(&log[2..]).undo;
            super::apply::remove_versions(&*bench.store, &bench.cache, &bench.handle, &undone[..1]).unwrap();
        }
        if steps_done >= 2 {
            finish(&bench.stores()).unwrap();
            bench.replicas.begin_cuts(&[(TABLET, Truncation { keep, last }, LogEnd::default())]).unwrap();
        }
        finish(&bench.stores()).unwrap();
        assert_eq!(bench.rows(), ["a=1"], "after {steps_done} steps");
        assert_eq!(bench.oplog.bounds(TABLET), Some((Seq(1), Seq(2))));
        assert_eq!(bench.ledger.list().len(), 1);
        assert!(bench.replicas.all()[0].truncating.is_none());
        assert!(bench.dir.path().join("lost").exists());
    }
}

#[test]
fn a_deleted_range_is_garbage_when_no_read_needs_it_any_more() {
    let bench = Bench::new();
    let stages = bench.start();
    let log = Script::default().set("a", "1").delete_range("a").entries;
    stages.group(&bench, &log, "DD");
    stages.stop();
    assert_eq!([0, 1].map(|at: usize| bench.handle.size.takes_garbage_pass(log[at].ts)), [false, true]);
}

/// After a restart nothing of a log is known to be safe: an election without the other copies may drop
/// the end of a log that was sealed for a split.
#[test]
fn a_cut_takes_every_part_of_a_range_tombstone_and_the_split_back() {
    let bench = Bench::new();
    let stages = bench.start();
    let log = Script::default().set("c", "1").delete_range("a").entries;
    stages.group(&bench, &log, "DD");
    stages.stop();
    let child = |(id, range)| SealedChild { tablet: TabletId(id), range, replicas: BTreeMap::new() };
    let halves = KeyRange::cut_at(&[Bytes::from_static(b"b")]).unwrap();
    let seal = SealRecord { attempt: Attempt(1), children: (2..).zip(halves).map(child).collect() };
    let staging = Staging { handle: Arc::clone(&bench.handle), seal: Some((seal, log[1].end())) };
    stage(&bench.replicas, &*bench.store, vec![staging]).unwrap();
    assert_eq!(bench.store.load_range_tombstones(TABLE, &KeyRange::all()).unwrap().len(), 2);
    let truncation = Truncation { keep: log[0].end(), last: log[1].pos };
    bench.replicas.begin_cuts(&[(TABLET, truncation, LogEnd::default())]).unwrap();
    finish(&bench.stores()).unwrap();
    assert!(bench.store.load_range_tombstones(TABLE, &KeyRange::all()).unwrap().is_empty());
    assert!(bench.replicas.staged(TABLET).is_none(), "a start would not find the seal");
}
