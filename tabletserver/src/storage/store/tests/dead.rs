//! Reads that skip dead ranges return the rows of the model, and the head of a queue has a constant cost.

use super::differential::limits;
use super::model::Model;
use super::range_cache::{clear, take_in};
use super::*;
use crate::storage::store::both::BothStores;
use crate::storage::store::gc::GcPass;
use crate::storage::store::scan::{Order, Page, PageLimits, Projection, Row, ScanSpec, Scanner};
use crate::storage::store::short_scan::{Files, ShortScan};
use crate::storage::store::summary::{SummarySpec, summarize};
use crate::storage::store::tests::{gc_pass, scan_page};
use ebla_kernel::meta::TableKind;
use ebla_kernel::transaction::Found;
use rocksdb::perf::{PerfContext, PerfMetric, PerfStatsLevel, set_perf_stats};
use std::sync::atomic::{AtomicU64, Ordering};

const FIRST: PageLimits = PageLimits { rows_max: 1, bytes_max: 1 << 20, work_max: 500 };
const KINDS: [TableKind; 2] = [TableKind::Durable, TableKind::Memory];
const ORDERS: [Order; 2] = [Order::Forward, Order::Reverse];

/// A store and its model. The store goes before its directory.
struct Rig {
    store: BothStores,
    model: Model,
    tombstones: RangeTombstones,
    time: u64,
    floor: u64,
    floors: Arc<Floors>,
    _dir: TempDir,
}

impl Rig {
    fn new(kind: TableKind) -> Self {
        let (dir, floors) = (tempfile::tempdir().unwrap(), Arc::new(Floors::new()));
        let memory = Arc::new(MemoryStore::new());
        if kind == TableKind::Memory {
            memory.tables().add(TABLE);
        }
        let store = BothStores::new(open(&dir, &floors), 1 << 20, memory);
        Self {
            store,
            model: Model::default(),
            tombstones: RangeTombstones::new(),
            time: 0,
            floor: 0,
            floors,
            _dir: dir,
        }
    }

    /// A write that waited for other copies is `late`.
    fn write(&mut self, changes: &[Change], late: u64) {
        self.time += 1;
        let ts = at(self.time.saturating_sub(late).max(self.floor + 1));
        apply_all(&self.store, ts, changes);
        self.model.apply(ts, changes);
        self.load_tombstones();
    }

    fn load_tombstones(&mut self) {
        self.tombstones = loaded_map(&self.store.load_range_tombstones(TABLE, &KeyRange::all()).unwrap());
    }

    fn collect(&mut self, floor: u64) {
        self.floor = floor;
        self.floors.raise(TABLE, at(floor));
        gc_pass(&self.store, GcPass::new(TABLE, KeyRange::all(), at(floor), &self.tombstones), 1_000)
            .unwrap();
        // The model forgets the collected range tombstones together with what they hid.
        for (key, versions) in &mut self.model.rows {
            versions.retain(|ts, _| !self.tombstones.hides(key, *ts, at(floor)));
        }
        self.model.tombstones.retain(|(_, ts), _| *ts > at(floor));
        self.load_tombstones();
    }

    fn short_page(&self, spec: &ScanSpec, limits: &PageLimits) -> Page {
        let page =
            |files| ShortScan { store: &self.store, tombstones: &self.tombstones, spec, files }.page(limits);
        page(Files::NotRead).or_else(|_| page(Files::Read)).unwrap()
    }

    /// The first key, and the steps that the scan and the engine took for it.
    fn head(&self, spec: &ScanSpec) -> (Option<Bytes>, u64) {
        let (mut left, mut first, mut work) = (Some(spec.clone()), None::<Bytes>, 0_u64);
        let steps = engine_steps(|| {
            while let Some(spec) = left.take().filter(|_| first.is_none()) {
                let page = self.short_page(&spec, &FIRST);
                first = page.rows.first().map(|row| row.key.clone());
                work += page.work as u64;
                left = page.next.and_then(|next| spec.resume(&next));
            }
        });
        (first, work + steps)
    }

    /// Whether a range has changed since a snapshot, and whether it is empty.
    fn summary(&self, range: &KeyRange, snapshot: Option<Hlc>) -> (bool, bool) {
        let spec = SummarySpec { table: TABLE, range, snapshot, now: at(self.time), skips_hidden: false };
        let Ok(Found::Range { newest, is_empty, .. }) = summarize(&self.store, &self.tombstones, &spec)
        else {
            panic!("no summary of {range}")
        };
        (snapshot.is_some_and(|snapshot| newest > snapshot), is_empty)
    }

    fn check(&self, spec: &ScanSpec, limits: &PageLimits) {
        let (wanted, range) = (self.model.scan(&spec.range, spec.at, spec.order), &spec.range);
        let mut scanner = Scanner::open(&self.store, &self.tombstones, spec, Files::Read).unwrap();
        assert_eq!(all_pages(spec, |_| scanner.next_page(limits).unwrap()), wanted);
        assert_eq!(all_pages(spec, |spec| self.short_page(spec, limits)), wanted);
        assert_eq!(
            all_pages(spec, |spec| scan_page(&self.store, &self.tombstones, spec, limits).unwrap()),
            wanted
        );
        let rows = self.model.rows.iter().filter(|(key, _)| range.contains(key));
        let written = rows.flat_map(|(_, versions)| versions.keys().copied());
        let has_changed =
            written.chain(self.tombstones.overlapping(range).map(|it| it.ts)).any(|ts| ts > spec.at);
        assert_eq!(self.summary(range, Some(spec.at)).0, has_changed);
        assert_eq!(self.summary(range, None).1, self.model.scan(range, at(self.time), spec.order).is_empty());
    }

    fn run(&mut self, step: &Step) {
        match step {
            Step::Write(changes, late) => self.write(changes, *late),
            Step::Delete(range) => {
                let keys = self.model.rows.keys().filter(|key| range.contains(key));
                let changes: Vec<Change> = keys.cloned().map(delete).collect();
                self.write(&changes, 0);
            }
            Step::Revert(age) => {
                let (reverted, mut names) = (at(self.ago(*age).max(self.floor + 1)), self.model.names());
                names.retain(|(VersionName::Row { ts, .. } | VersionName::RangeTombstone { ts, .. })| {
                    *ts == reverted
                });
                self.store.remove(&names).unwrap();
                names.iter().for_each(|name| self.model.remove(name));
            }
            Step::Collect(age) => self.collect(self.ago(*age)),
            Step::Clear(range) => {
                self.store.clear_range(TABLE, range).unwrap();
                clear(&mut self.model, range);
            }
            Step::TakeIn(range) => take_in(&self.store, &mut self.model, range, at(self.time)),
            Step::Read(range, order, age, limits) => {
                self.check(&spec(range, ORDERS[*order], self.ago(*age)), limits)
            }
        }
        if self.tombstones != self.model.range_tombstones() {
            // A reader may still have the former ones.
            self.head(&spec(&KeyRange::all(), Order::Forward, self.time));
            self.load_tombstones();
        }
    }

    fn ago(&self, age: u64) -> u64 {
        self.time.saturating_sub(age).max(self.floor)
    }
}

/// The versions and deletion markers that the engine steps over for `read`.
fn engine_steps(read: impl FnOnce()) -> u64 {
    set_perf_stats(PerfStatsLevel::EnableCount);
    let mut counts = PerfContext::default();
    counts.reset();
    read();
    counts.metric(PerfMetric::InternalKeySkippedCount) + counts.metric(PerfMetric::InternalDeleteSkippedCount)
}

fn all_pages(spec: &ScanSpec, mut read: impl FnMut(&ScanSpec) -> Page) -> Vec<Row> {
    let (mut rows, mut left) = (Vec::new(), Some(spec.clone()));
    while let Some(spec) = left {
        let page = read(&spec);
        rows.extend(page.rows);
        left = page.next.and_then(|next| spec.resume(&next));
        assert_ne!(left, Some(spec), "a page makes progress");
    }
    rows
}

fn spec(range: &KeyRange, order: Order, time: u64) -> ScanSpec {
    ScanSpec {
        table: TABLE,
        range: range.clone(),
        at: at(time),
        order,
        projection: Projection::Rows,
        skips_hidden: false,
    }
}

fn put(key: Bytes, expires_ms: Option<u64>) -> Change {
    Change::Put { key, body: Body::Counter(1), expires_ms }
}

fn delete(key: Bytes) -> Change {
    Change::Put { key, body: Body::Tombstone(Cause::Deleted), expires_ms: None }
}

/// The key of a job in a queue that is read in this order.
fn job(queue: u8, order: Order, number: u64) -> Bytes {
    let number = if order == Order::Forward { number } else { !number };
    [&[queue][..], &number.to_be_bytes()[..]].concat().into()
}

fn jobs_of(queue: u8) -> KeyRange {
    KeyRange::prefix(vec![queue].into())
}

/// The numbers of type `u64` tell how long before the newest write it happens.
#[derive(Clone, Debug)]
enum Step {
    Write(Vec<Change>, u64),
    /// Key by key.
    Delete(KeyRange),
    Revert(u64),
    Collect(u64),
    Clear(KeyRange),
    TakeIn(KeyRange),
    Read(KeyRange, usize, u64, PageLimits),
}

fn step() -> impl Strategy<Value = Step> {
    let age = || prop_oneof![2 => Just(0), 1 => 1u64..6];
    let read = (range(), 0..ORDERS.len(), age(), prop_oneof![limits(), Just(FIRST)]);
    prop_oneof![
        20 => (proptest::collection::vec(change(), 1..6), age()).prop_map(|(all, by)| Step::Write(all, by)),
        8 => range().prop_map(Step::Delete),
        6 => age().prop_map(Step::Revert),
        4 => age().prop_map(Step::Collect),
        1 => prop_oneof![range().prop_map(Step::Clear), range().prop_map(Step::TakeIn)],
        40 => read.prop_map(|(range, order, age, limits)| Step::Read(range, order, age, limits)),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(ebla_tiers::size(12, 200)))]
    #[test]
    fn reads_over_dead_rows_answer_as_the_model_does(steps in proptest::collection::vec(step(), 1..200)) {
        for mut rig in KINDS.map(Rig::new) {
            steps.iter().for_each(|step| rig.run(step));
        }
    }
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Death {
    Key,
    Range,
    Expiry,
}

/// Finishes many jobs of a queue, and then takes some one by one. Returns the greatest cost of a read for those.
fn cost_of_head(rig: &mut Rig, queue: u8, (order, death, is_collected): (Order, Death, bool)) -> u64 {
    const FINISHED: u64 = 2_000;
    let (job, range) = (|number| job(queue, order, number), jobs_of(queue));
    let expires_ms = (death == Death::Expiry).then_some(rig.time + 2);
    rig.write(&Vec::from_iter((0..FINISHED).map(|number| put(job(number), expires_ms))), 0);
    let deletes: Vec<Change> = match death {
        Death::Key => (0..FINISHED).map(|number| delete(job(number))).collect(),
        Death::Range => {
            vec![Change::RangeTombstone { from: range.start().clone(), to: range.end().cloned() }]
        }
        Death::Expiry => Vec::new(),
    };
    rig.write(&deletes, 0);
    // Rows that enter the memtable during a scan would count as steps.
    rig.store.flush().unwrap();
    if is_collected {
        rig.collect(rig.time);
    }
    assert_eq!(rig.head(&spec(&range, order, rig.time)).0, None);
    let mut most = 0;
    for number in FINISHED..FINISHED + 20 {
        // Every fifth job is urgent, and lies among the finished ones.
        let key = job(if number % 5 == 4 { number - FINISHED / 2 } else { number });
        rig.write(&[put(key.clone(), None)], 0);
        let (head, cost) = rig.head(&spec(&range, order, rig.time));
        assert_eq!(head.as_ref(), Some(&key));
        let validation = engine_steps(|| assert!(!rig.summary(&range, Some(at(rig.time))).0));
        most = cost.max(validation).max(most);
        rig.write(&[delete(key)], 0);
    }
    most
}

#[test]
fn the_head_of_a_queue_costs_far_less_than_its_finished_jobs() {
    for kind in KINDS {
        let (mut rig, mut queue) = (Rig::new(kind), 0);
        for is_collected in [true, false] {
            for death in [Death::Key, Death::Range, Death::Expiry] {
                for case in ORDERS.map(|order| (order, death, is_collected)) {
                    queue += 1;
                    let cost = cost_of_head(&mut rig, queue, case);
                    assert!(cost < 700, "{kind:?}, {case:?}: {cost} steps");
                }
            }
        }
    }
}

#[test]
fn a_read_of_the_recent_past_skips_the_older_rows() {
    let (mut rig, all) = (Rig::new(TableKind::Memory), KeyRange::all());
    let job = |number| job(1, Order::Forward, number);
    for number in 0..2_000 {
        rig.write(&[delete(job(number)), put(job(number + 1), None)], 0);
        rig.head(&spec(&all, Order::Forward, rig.time));
    }
    let (head, cost) = rig.head(&spec(&all, Order::Forward, 1_980));
    assert!(head == Some(job(1_980)) && cost < 200, "{head:?} after {cost} steps");
}

#[test]
fn a_consumer_misses_no_job_that_a_producer_puts_among_dead_rows() {
    const JOBS: u64 = 500;
    for (kind, order) in KINDS.into_iter().flat_map(|kind| ORDERS.map(|order| (kind, order))) {
        let (mut rig, written) = (Rig::new(kind), AtomicU64::new(1));
        let job = |time: u64| job(1, order, time * 37 % JOBS);
        rig.write(&Vec::from_iter((2..=JOBS).map(|time| delete(job(time))).chain([put(job(1), None)])), 0);
        std::thread::scope(|scope| {
            let producer = scope.spawn(|| {
                for time in 2..JOBS {
                    apply_all(&rig.store, at(time), &[delete(job(time - 1)), put(job(time), None)]);
                    written.store(time, Ordering::SeqCst);
                    assert_eq!(rig.head(&spec(&jobs_of(1), order, time)).0, Some(job(time)));
                }
            });
            while !producer.is_finished() {
                let time = written.load(Ordering::SeqCst);
                assert_eq!(rig.head(&spec(&jobs_of(1), order, time)).0, Some(job(time)));
            }
        });
    }
}

#[test]
fn a_garbage_pass_leaves_no_markers_before_a_get() {
    let (mut rig, key) = (Rig::new(TableKind::Durable), Bytes::from_static(b"lock"));
    (0..500).for_each(|_| rig.write(&[put(key.clone(), None)], 0));
    rig.write(&[delete(key.clone())], 0);
    let after_pass = |rig: &mut Rig| {
        rig.collect(rig.time);
        rig.store.get(TABLE, &key, Hlc::MAX).unwrap().map(|version| version.ts)
    };
    assert_eq!(after_pass(&mut rig), Some(at(501)), "the tombstone ends the search");
    // A compaction above the last level has the same effect.
    rig.store.remove_garbage(&rig.model.names()[..500]).unwrap();
    assert_eq!(after_pass(&mut rig), Some(at(501)));
}

#[test]
fn a_range_delete_or_an_expiry_leaves_no_markers_before_a_get() {
    let (mut rig, keys) = (Rig::new(TableKind::Durable), ["expired", "hidden", "twice"].map(Bytes::from));
    let puts = [put(keys[0].clone(), Some(201)), put(keys[1].clone(), None), put(keys[2].clone(), None)];
    (0..200).for_each(|_| rig.write(&puts, 0));
    rig.write(&[delete(keys[2].clone())], 0);
    rig.write(&[Change::RangeTombstone { from: keys[1].clone(), to: None }], 0);
    rig.collect(rig.time);
    assert!(rig.tombstones.is_empty());
    for key in &keys {
        let newest = rig.store.get(TABLE, key, Hlc::MAX).unwrap().expect("a version ends the search");
        assert!(!newest.is_live(at(rig.time)), "{key:?}");
    }
    for order in ORDERS {
        rig.check(&spec(&KeyRange::all(), order, rig.time), &FIRST);
    }
}
