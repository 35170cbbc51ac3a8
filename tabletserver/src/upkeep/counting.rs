//! Rows and bytes of tablets. Each write adjusts them. The janitor counts them now and then, because a
//! write does not know whether its row existed before, unless the row cache has it.
//!
//! The janitor counts a small tablet after any write, and a large one after writes to a share of its rows. While writes
//! go on that only replace rows, it waits for some rounds. A leader knows that from the row cache. A follower assumes
//! it while its counts find the same number of rows, and then its writes change no number.
//!
//! A count continues where it stopped, so that no tablet is too large for it.

use crate::limits;
use crate::request::Node;
use crate::store::scan::{Order, PageLimits, Projection, ScanSpec, Scanner};
use crate::store::{Store, StoreError};
use crate::tablets::TabletHandle;
use ebla_kernel::ids::TabletId;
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
        let mut work = 0;
        while work < work_max
            && let Some(rest) = self.rest.take()
        {
            spec.range = rest;
            let work_max = limits::SCAN_PAGE_WORK.min(work_max - work);
            let mut scanner = Scanner::open(store, tombstones, &spec)?;
            let page = scanner.next_page(&PageLimits { work_max, ..crate::request::SCAN_PAGE })?;
            self.rows += page.count;
            self.bytes += page.rows.iter().map(row_bytes).sum::<u64>();
            self.rest = page.next.as_ref().and_then(|next| spec.resume(next)).map(|rest| rest.range);
            work += page.work;
        }
        Ok(work)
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
        let mut due: VecDeque<&TabletHandle> = directory
            .tablets()
            .map(|handle| &**handle)
            .filter(|handle| {
                self.under_way.contains_key(&handle.id) || handle.size.takes_count(handle.only_follows())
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
        let mut count = self.under_way.remove(&handle.id).unwrap_or_else(|| Count::begin(handle));
        let spec = ScanSpec {
            table: handle.table,
            range: handle.range.clone(),
            at: node.clock.now(),
            order: Order::Forward,
            projection: Projection::Rows,
        };
        let work = count.go_on(&*node.reader.store, &handle.tombstones.load(), spec, work_max)?;
        match count.rest {
            None => handle.size.counted(count.before, (count.rows, count.bytes)),
            Some(_) => drop(self.under_way.insert(handle.id, count)),
        }
        Ok(work)
    }
}

fn row_bytes(row: &crate::store::scan::Row) -> u64 {
    (row.key.len() + row.body.as_ref().map_or(0, Body::bytes)) as u64
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::Applied;
    use crate::store::memory::MemoryStore;
    use bytes::Bytes;
    use ebla_kernel::hlc::Hlc;
    use ebla_kernel::ids::TableId;
    use ebla_kernel::op::Change;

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
