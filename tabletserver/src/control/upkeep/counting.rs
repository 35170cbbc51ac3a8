//! Rows and bytes of tablets. Each write adjusts them. The janitor counts them now and then, because a
//! write does not know whether its row existed before, unless the row cache has it.
//!
//! The janitor counts a small tablet after any write, and a large one after writes to a share of its rows. While writes
//! go on that only replace rows, it waits for some rounds. A leader knows that from the row cache. A follower assumes
//! it while its counts find the same number of rows, and then its writes change no number. The private table of a transaction
//! is not counted while it is loaded, because its rows are new.
//!
//! A large tablet is sampled first, which takes the same time for any size. If the samples confirm its numbers, as they
//! do after a load or a split, it is not counted. A count continues where it stopped, so that no tablet is too large for it.

use crate::limits;
use crate::request::Node;
use crate::storage::store::sample::{Estimate, estimate};
use crate::storage::store::scan::{Order, PageLimits, Projection, ScanSpec, Scanner};
use crate::storage::store::{Store, StoreError};
use crate::tablet::tablets::TabletHandle;
use ebla_kernel::ids::TabletId;
use ebla_kernel::meta::{TableKind, TableRole};
use ebla_kernel::op::Body;
use ebla_kernel::range::KeyRange;
use ebla_kernel::range_tombstones::RangeTombstones;
use std::collections::{BTreeMap, VecDeque};

/// A count under way.
struct Count {
    /// The handle that it is of: another one of the same tablet has other rows.
    generation: u64,
    /// Keys that are not counted yet; none when all are.
    rest: Option<KeyRange>,
    before: (u64, u64),
    rows: u64,
    bytes: u64,
}

impl Count {
    fn begin(tablet: &TabletHandle) -> Self {
        tablet.size.forget_doubt();
        let rest = Some(tablet.range.clone());
        Self { generation: tablet.generation, rest, before: tablet.size.get(), rows: 0, bytes: 0 }
    }

    /// Counts the next rows of what `spec` names; gives how many versions it looked at.
    fn go_on(
        &mut self,
        store: &dyn Store,
        tombstones: &RangeTombstones,
        mut spec: ScanSpec,
        work_max: usize,
    ) -> Result<usize, StoreError> {
        let Some(rest) = &self.rest else { return Ok(0) };
        spec.range = rest.clone();
        // One cursor for all pages: each new one would read ahead again.
        let mut scanner = Scanner::begin(store.cold_cursor(spec.table, &spec.range)?, tombstones, &spec);
        let mut work = 0;
        while work < work_max && self.rest.is_some() {
            let work_max = limits::SCAN_PAGE_WORK.min(work_max - work);
            let page = scanner.next_page(&PageLimits { work_max, ..crate::request::read::SCAN_PAGE })?;
            self.rows += page.count;
            self.bytes += page.rows.iter().map(row_bytes).sum::<u64>();
            self.rest = page.next.as_ref().and_then(|next| spec.resume(next)).map(|rest| rest.range);
            work += page.work.max(page.bytes / limits::COUNT_BYTES_PER_VERSION);
        }
        Ok(work)
    }
}

/// What samples say of the numbers of a tablet.
#[derive(PartialEq, Eq, Debug)]
enum Verdict {
    Confirmed,
    /// They are higher, but rows in memtables may explain that. The samples see those after the next flush.
    Unflushed,
    Wrong,
}

impl Verdict {
    fn of((rows, bytes): (u64, u64), sampled: Estimate, memtable_bytes: u64) -> Self {
        let is_near =
            |known: u64, sampled: u64| known.abs_diff(sampled) <= known / limits::COUNT_SAMPLED_PART;
        let unflushed_max = memtable_bytes.min(bytes / limits::COUNT_UNFLUSHED_PART);
        if is_near(rows, sampled.rows) && is_near(bytes, sampled.bytes) {
            Self::Confirmed
        } else if !is_near(bytes, sampled.bytes) && (bytes - unflushed_max..bytes).contains(&sampled.bytes) {
            Self::Unflushed
        } else {
            Self::Wrong
        }
    }
}

/// Counts tablets, a bounded number of versions at a time.
#[derive(Default)]
pub struct Counter {
    under_way: BTreeMap<TabletId, Count>,
    /// The tablet that was looked at last: the next round begins behind it.
    last: Option<TabletId>,
}

impl Counter {
    /// One round: what is under way continues, what is in doubt begins, a step of each in turn, up to a
    /// budget.
    ///
    /// # Errors
    /// When the store fails; the count of that tablet starts again.
    pub fn round(&mut self, node: &Node) -> Result<(), StoreError> {
        let directory = node.directory.load_full();
        self.under_way.retain(|tablet, count| {
            directory.tablet(*tablet).is_some_and(|handle| handle.generation == count.generation)
        });
        let routes = node.routes.now();
        let is_loading = |handle: &TabletHandle| {
            routes.table_of(handle.table).is_some_and(|it| it.role == TableRole::Draft)
                && !handle.size.has_rested()
        };
        let mut due: VecDeque<&TabletHandle> = directory
            .tablets()
            .map(|handle| &**handle)
            .filter(|handle| {
                self.under_way.contains_key(&handle.id)
                    || !is_loading(handle) && handle.size.takes_count(handle.only_follows())
            })
            .collect();
        due.make_contiguous().sort_unstable_by_key(|handle| handle.id);
        let done = self.last.map_or(0, |last| due.partition_point(|handle| handle.id <= last));
        due.rotate_left(done);
        let mut work_left = limits::COUNT_WORK_MAX;
        while work_left > 0
            && let Some(handle) = due.pop_front()
        {
            self.last = Some(handle.id);
            let work = self.step(node, handle, work_left.min(limits::COUNT_STEP_MAX));
            if work.is_err() {
                handle.size.doubt_all();
            }
            work_left = work_left.saturating_sub(work?);
            if self.under_way.contains_key(&handle.id) {
                due.push_back(handle);
            }
        }
        Ok(())
    }

    /// Counts on in one tablet; gives how many versions it looked at.
    fn step(&mut self, node: &Node, handle: &TabletHandle, work_max: usize) -> Result<usize, StoreError> {
        let spec = ScanSpec {
            table: handle.table,
            range: handle.range.clone(),
            at: node.clock.now(),
            order: Order::Forward,
            projection: Projection::Rows,
            skips_hidden: false,
        };
        let (store, tombstones) = (node.reader.small_rows(), handle.overlay.tombstones.load());
        let (mut count, is_new) = match self.under_way.remove(&handle.id) {
            Some(count) => (count, false),
            None => (Count::begin(handle), true),
        };
        let apart = || node.reader.store.large_bytes(handle.table, &handle.range);
        let is_large = || {
            handle.kind == TableKind::Durable
                && store.approximate_bytes(handle.table, &handle.range) >= limits::SPLIT_WALK_BYTES_MAX
        };
        if is_new
            && is_large()
            && let Some(sampled) = estimate(store, &tombstones, &spec)?
        {
            match Verdict::of(
                count.before,
                Estimate { bytes: sampled.bytes + apart(), ..sampled },
                store.health().memtable_bytes,
            ) {
                Verdict::Confirmed => {
                    handle.size.counted(count.before, count.before);
                    return Ok(work_max);
                }
                Verdict::Unflushed => {
                    handle.size.doubt_all();
                    return Ok(work_max);
                }
                Verdict::Wrong => {}
            }
        }
        let work = count.go_on(store, &tombstones, spec, work_max)?;
        match count.rest {
            None => handle.size.counted(count.before, (count.rows, count.bytes + apart())),
            Some(_) => drop(self.under_way.insert(handle.id, count)),
        }
        Ok(work)
    }
}

fn row_bytes(row: &crate::storage::store::scan::Row) -> u64 {
    (row.key.len() + row.body.as_ref().map_or(0, Body::bytes)) as u64
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared_by_tests::open_server;
    use crate::storage::store::Applied;
    use crate::storage::store::memory::MemoryStore;
    use crate::tablet::tablets::HandleSpec;
    use bytes::Bytes;
    use ebla_kernel::hlc::Hlc;
    use ebla_kernel::ids::ReplicaId;
    use ebla_kernel::ids::TableId;
    use ebla_kernel::op::Change;

    #[test]
    fn samples_confirm_numbers_that_are_near_and_wait_for_a_flush_that_may_explain_others() {
        let verdict =
            |rows, bytes, unflushed| Verdict::of((1_000, 100_000), Estimate { rows, bytes }, unflushed);
        assert_eq!(verdict(980, 102_000, 0), Verdict::Confirmed);
        assert_eq!(verdict(900, 100_000, 50_000), Verdict::Wrong);
        assert_eq!(verdict(900, 90_000, 0), Verdict::Wrong);
        assert_eq!(verdict(900, 90_000, 50_000), Verdict::Unflushed);
        assert_eq!(verdict(500, 50_000, 90_000), Verdict::Wrong);
    }

    #[test]
    fn a_large_tablet_is_counted_only_if_its_samples_disagree() {
        const ROWS: u64 = 20_000;
        let dir = tempfile::tempdir().unwrap();
        let (_opened, node) = open_server(dir.path());
        let (table, mut noise, mut bytes) = (TableId(1), vec![0; 1 << 20], 0);
        (0..).zip(noise.chunks_mut(8)).for_each(|(at, word): (u64, _)| {
            word.copy_from_slice(&xxhash_rust::xxh3::xxh3_64(&at.to_le_bytes()).to_le_bytes());
        });
        let noise = Bytes::from(noise);
        for row in 0..ROWS as usize {
            // The rows of the second half are three times as long.
            let (from, length) = (row * 8_191 % 1_000_000, if row < 10_000 { 2_000 } else { 6_000 });
            let (key, body) = (format!("k{row:05}").into(), Body::Value(noise.slice(from..from + length)));
            let change = Change::Put { key, body, expires_ms: None };
            node.reader.store.apply(&[Applied { table, ts: Hlc(1), change: &change }]).unwrap();
            bytes += change.bytes() as u64;
        }
        node.reader.store.flush().unwrap();
        node.clock.raise(Hlc(2));
        let tablet = TabletHandle::new(HandleSpec::blank(TabletId(1), table, ReplicaId(1)));
        let after_a_step = |rows| {
            tablet.size.set(rows, bytes);
            Counter::default().step(&node, &tablet, usize::MAX).unwrap();
            tablet.size.get().0
        };
        assert_eq!(after_a_step(ROWS + 7), ROWS + 7);
        assert_eq!(after_a_step(ROWS + ROWS / 10), ROWS);
    }

    #[test]
    fn a_count_goes_on_where_it_stopped() {
        const TABLE: TableId = TableId(1);
        let store = MemoryStore::new();
        for number in 0..100_u64 {
            let key = Bytes::from(format!("k{number:03}"));
            let change = Change::Put { key, body: Body::Value(Bytes::from_static(b"v")), expires_ms: None };
            store.apply(&[Applied { table: TABLE, ts: Hlc(number + 1), change: &change }]).unwrap();
        }
        let rest = Some(KeyRange::all());
        let mut count = Count { generation: 1, rest, before: (0, 0), rows: 0, bytes: 0 };
        let spec = || ScanSpec {
            table: TABLE,
            range: KeyRange::all(),
            at: Hlc(1_000),
            order: Order::Forward,
            projection: Projection::Rows,
            skips_hidden: false,
        };
        let mut steps = 0;
        while count.rest.is_some() {
            let work = count.go_on(&store, &RangeTombstones::new(), spec(), 30).unwrap();
            assert!(work <= 31, "a step of {work}");
            steps += 1;
        }
        assert!(steps >= 4, "{steps} steps");
        assert_eq!((count.rows, count.bytes), (100, 500));
    }
}
