//! Short scans through the range cache return the rows of the model, also when writes come between or during them.

use super::differential::limits;
use super::model::Model;
use super::*;
use crate::storage::store::both::BothStores;
use crate::storage::store::limits::SEGMENT_BYTES;
use crate::storage::store::scan::{Order, Page, PageLimits, Projection, Row, ScanSpec};
use crate::storage::store::short_scan::{Files, ShortScan};
use ebla_kernel::key::encode_row;
use std::sync::atomic::{AtomicU64, Ordering};

const ALL: PageLimits = PageLimits { rows_max: 100_000, bytes_max: usize::MAX, work_max: usize::MAX };
const CACHE_BYTES: usize = 64 * 1024;

/// The store goes before its directory.
struct Cached {
    store: BothStores,
    _dir: TempDir,
}

impl Cached {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let disk = open(&dir, &Arc::default());
        Self { store: BothStores::new(disk, CACHE_BYTES, Arc::new(MemoryStore::new())), _dir: dir }
    }

    /// A store whose rows count 0 since time 1.
    fn with_rows(rows: u32) -> Self {
        let cached = Self::new();
        (0..rows).for_each(|number| cached.set(number, 1));
        cached
    }

    /// Lets a row count the time of its write, less one.
    fn set(&self, number: u32, time: u64) {
        let change = Change::Put { key: row(number), body: Body::Counter(time as i64 - 1), expires_ms: None };
        apply_all(&self.store, at(time), &[change]);
    }

    fn page(&self, tombstones: &RangeTombstones, spec: &ScanSpec, limits: &PageLimits) -> Page {
        ShortScan { store: &self.store, tombstones, spec, files: Files::Read }.page(limits).unwrap()
    }

    fn scan(&self, rows: std::ops::Range<u32>, time: u64) -> Page {
        let range = KeyRange::new(row(rows.start), Some(row(rows.end))).unwrap();
        self.page(&RangeTombstones::new(), &forward(range, time), &ALL)
    }

    /// Whether a scan needs no cursor: it looks at nothing but its rows.
    fn has(&self, rows: std::ops::Range<u32>) -> bool {
        let page = self.scan(rows, 99);
        page.work == page.rows.len()
    }

    fn bytes(&self) -> usize {
        self.store.health().range_cache_bytes as usize
    }
}

fn row(number: u32) -> Bytes {
    format!("{number:06}").into()
}

fn forward(range: KeyRange, time: u64) -> ScanSpec {
    ScanSpec {
        table: TABLE,
        range,
        at: at(time),
        order: Order::Forward,
        projection: Projection::Rows,
        skips_hidden: false,
    }
}

fn count_of(row: &Row) -> u64 {
    let Some(Body::Counter(count)) = row.body else { panic!("{row:?} is no counter") };
    count as u64
}

#[derive(Clone, Debug)]
enum Step {
    /// Writes so much earlier than the newest write: a write that waited for other copies comes late.
    Apply(Vec<Change>, u64),
    Remove(usize),
    Clear(KeyRange),
    /// The range comes from another server, which has its first row alone.
    TakeIn(KeyRange),
    /// Reads so much earlier than the newest write.
    Scan(KeyRange, u64, PageLimits),
}

fn step() -> impl Strategy<Value = Step> {
    let earlier = || prop_oneof![4 => Just(0), 1 => 1u64..6];
    prop_oneof![
        12 => (proptest::collection::vec(change(), 1..4), earlier()).prop_map(|(all, by)| Step::Apply(all, by)),
        3 => any::<usize>().prop_map(Step::Remove),
        1 => range().prop_map(Step::Clear),
        1 => range().prop_map(Step::TakeIn),
        24 => (range(), earlier(), limits()).prop_map(|(range, by, limits)| Step::Scan(range, by, limits)),
    ]
}

pub(super) fn clear(model: &mut Model, range: &KeyRange) {
    model.rows.retain(|key, _| !range.contains(key));
    model.tombstones.retain(|(from, _), _| !range.contains(from));
}

pub(super) fn take_in(store: &dyn Store, model: &mut Model, range: &KeyRange, ts: Hlc) {
    let dir = tempfile::tempdir().unwrap();
    let mut incoming = store.take_in(TABLE, range, dir.path()).unwrap();
    let (key, body) = (range.start().clone(), Body::Counter(7));
    incoming.add(&encode_row(TABLE, &key, ts), &crate::storage::store::value::encode(&body, None)).unwrap();
    incoming.install(&[]).unwrap();
    clear(model, range);
    model.apply(ts, &[Change::Put { key, body, expires_ms: None }]);
}

fn read_by_pages(cached: &Cached, model: &Model, spec: ScanSpec, limits: &PageLimits) -> Vec<Row> {
    let (mut rows, mut left) = (Vec::new(), Some(spec));
    while let Some(spec) = left {
        let page = cached.page(&model.range_tombstones(), &spec, limits);
        assert!(page.next.as_ref() != Some(spec.range.start()), "a page makes progress");
        assert!(page.rows.len() <= limits.rows_max && page.count == page.rows.len() as u64);
        rows.extend(page.rows);
        left = page.next.and_then(|next| spec.resume(&next));
    }
    rows
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(ebla_tiers::size(10, 32)))]
    #[test]
    fn short_scans_answer_as_the_model_does(steps in proptest::collection::vec(step(), 1..120)) {
        let (cached, mut model, mut time) = (Cached::new(), Model::default(), 6);
        for step in steps {
            match step {
                Step::Apply(changes, earlier) => {
                    time += 1;
                    apply_all(&cached.store, at(time - earlier), &changes);
                    model.apply(at(time - earlier), &changes);
                }
                Step::Remove(number) => {
                    let names = model.names();
                    let Some(name) = names.get(number % names.len().max(1)) else { continue };
                    cached.store.remove(std::slice::from_ref(name)).unwrap();
                    model.remove(name);
                }
                Step::Clear(range) => {
                    cached.store.clear_range(TABLE, &range).unwrap();
                    clear(&mut model, &range);
                }
                Step::TakeIn(range) => take_in(&cached.store, &mut model, &range, at(time)),
                Step::Scan(range, earlier, limits) => {
                    let spec = forward(range, time - earlier);
                    let wanted = model.scan(&spec.range, spec.at, Order::Forward);
                    prop_assert_eq!(read_by_pages(&cached, &model, spec, &limits), wanted);
                }
            }
        }
    }
}

#[test]
fn a_second_scan_passes_no_old_version() {
    let cached = Cached::with_rows(50);
    (2..6).for_each(|time| (0..50).for_each(|number| cached.set(number, time)));
    let (first, second) = (cached.scan(0..50, 9), cached.scan(0..50, 9));
    assert!(first.work >= 250);
    assert_eq!((second.work, &second.rows), (50, &first.rows));
    assert!(cached.scan(0..50, 3).rows.iter().all(|row| count_of(row) == 2), "the store has the past");
}

#[test]
fn a_write_takes_only_its_segment_out() {
    let cached = Cached::with_rows(50);
    cached.scan(0..50, 9);
    cached.set(25, 2);
    assert!(cached.has(0..18) && cached.has(32..50));
    assert_eq!(count_of(&cached.scan(0..50, 9).rows[25]), 1);
    assert!(cached.has(0..50));
}

#[test]
fn rows_that_a_write_has_overtaken_stay_out() {
    let cached = Cached::with_rows(50);
    let cache = cached.store.range_cache(TABLE).unwrap();
    let overtaken = |change: &dyn Fn()| {
        let open = |gap: &KeyRange| cached.store.cursor(TABLE, gap).inspect(|_| change());
        cache.read(TABLE, &KeyRange::all(), &ALL, open).unwrap();
    };
    overtaken(&|| cached.set(25, 2));
    assert!(cached.has(0..18), "what stands before the write has entered");
    assert_eq!(count_of(&cached.scan(0..50, 9).rows[25]), 1);

    cache.forget_range(TABLE, &KeyRange::all());
    overtaken(&|| cached.store.clear_range(TABLE, &KeyRange::all()).unwrap());
    assert_eq!(cached.scan(0..50, 9).rows, []);
}

#[test]
fn a_scan_sees_every_write_that_ended_before_it() {
    const ROWS: u32 = 20;
    let (cached, written) = (Cached::with_rows(ROWS), AtomicU64::new(1));
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for time in 2..3_000 {
                cached.set(time as u32 % ROWS, time);
                written.store(time, Ordering::SeqCst);
            }
        });
        while !writer.is_finished() {
            let time = written.load(Ordering::SeqCst);
            let rows = cached.scan(0..ROWS, time).rows;
            assert_eq!(count_of(&rows[time as usize % ROWS as usize]), time - 1);
        }
    });
}

#[test]
fn the_cache_keeps_its_bound_and_what_is_read_often() {
    let cached = Cached::with_rows(5_000);
    // A fill gives up if it steps over many rows that enter the memtable meanwhile.
    cached.store.flush().unwrap();
    cached.scan(0..20, 9);
    for from in (20..5_000).step_by(20) {
        cached.scan(from..from + 20, 9);
        assert!(cached.bytes() <= CACHE_BYTES);
        assert!(cached.has(0..16), "up to row {from}");
    }
    assert!(cached.bytes() > CACHE_BYTES * 9 / 10);
    cached.store.clear_range(TABLE, &KeyRange::all()).unwrap();
    assert_eq!(cached.bytes(), 0);
}

#[test]
fn narrow_scans_of_nothing_become_one_segment() {
    let cached = Cached::new();
    for from in (0..100).step_by(2).chain((1..100).step_by(2)) {
        cached.scan(from..from + 1, 9);
    }
    assert!(cached.has(0..100));
    assert!(cached.bytes() < 3 * SEGMENT_BYTES, "{} bytes", cached.bytes());
    let whole = Cached::new();
    whole.scan(0..100, 9);
    assert_eq!(cached.bytes(), whole.bytes());
}

#[test]
fn a_large_row_is_read_and_not_cached() {
    let cached = Cached::new();
    let body = Body::Value(vec![7; CACHE_BYTES / 2].into());
    apply_all(&cached.store, at(1), &[Change::Put { key: row(1), body: body.clone(), expires_ms: None }]);
    assert_eq!(cached.scan(0..9, 9).rows[0].body, Some(body));
    assert_eq!(cached.bytes(), 0);
}
