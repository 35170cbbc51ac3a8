//! The insert buffer: new versions wait here, and enter the engine's memtable many at a time, in order.
//!
//! A single version takes some microseconds to find its place in the memtable, because most steps of the way miss the
//! processor's caches. In a sorted run each version goes nearly the way of the one before, on a thread of its own
//! (`docs/internals/decisions/caches.md`).
//!
//! ```text
//!   apply ──▶ open run ──▶ closed run ──one batch──▶ memtable
//!                 └────────────┴── reads ──────────────┘
//! ```
//!
//! - A version leaves the buffer only after the engine has it. So a read that looks here first misses none.
//! - The engine gets whole runs in their order. So it has the state after some batch, as without the buffer.
//! - A read never waits for the engine to take writes, which may take long on a full disk. If a read finds much to
//!   search here, it asks for a drain.

use super::drainer::Drainer;
use super::run::{Run, Stored, row_of};
use crate::storage::store::Applied;
use crate::storage::store::limits::{
    INSERT_RUN_BYTES, INSERT_SEARCHED_BYTES_MAX, INSERT_SEARCHED_VERSIONS_MAX, INSERT_WAIT_STEP,
};
use ebla_kernel::op::Change;
use std::io;
use std::ops::Range;
use std::sync::{Arc, RwLock, RwLockReadGuard, RwLockWriteGuard};

const NO_PANIC: &str = "no holder of this lock panics";

/// The buffer in front of an engine whose writes fail with `E`.
pub(super) struct InsertBuffer<E> {
    runs: Arc<Runs>,
    drainer: Drainer<E>,
}

/// The locks are taken in the order of the fields.
#[derive(Default)]
struct Runs {
    /// On its way into the engine. It stays here if the engine refuses it. Only the drainer changes it.
    closed: RwLock<Run>,
    open: RwLock<Run>,
}

impl<E: Clone + Send + 'static> InsertBuffer<E> {
    /// An empty buffer. `put` writes a run to the engine, all of it or nothing.
    ///
    /// # Errors
    /// When its thread does not start.
    pub(super) fn start(put: impl Fn(&Run) -> Result<(), E> + Send + 'static) -> io::Result<Self> {
        let runs = Arc::new(Runs::default());
        let drained = Arc::clone(&runs);
        Ok(Self { runs, drainer: Drainer::start(move || drained.drain(&put))? })
    }

    /// Adds the rows of a batch, which has no range tombstone. If the engine is behind, it waits for a drain first.
    ///
    /// # Errors
    /// As [`Self::drain`]; nothing was added.
    pub(super) fn add(&self, changes: &[Applied<'_>]) -> Result<(), E> {
        if self.drainer.has_failed() || read(&self.runs.open).bytes() >= 2 * INSERT_RUN_BYTES {
            self.drain(|| Ok(()))?;
        }
        let mut open = write(&self.runs.open);
        let was_full = open.bytes() >= INSERT_RUN_BYTES;
        for Applied { table, ts, change } in changes {
            if let Change::Put { key, body, expires_ms } = change {
                open.add((*table, key, *ts), body, *expires_ms);
            }
        }
        if !was_full && open.bytes() >= INSERT_RUN_BYTES {
            self.drainer.ask();
        }
        Ok(())
    }

    /// Waits until the engine has everything that was added before the call. It calls `meanwhile` now and then.
    ///
    /// # Errors
    /// Those of the engine and of `meanwhile`; the versions stay in the buffer.
    pub(super) fn drain(&self, meanwhile: impl Fn() -> Result<(), E>) -> Result<(), E> {
        if self.bytes() == 0 {
            return Ok(());
        }
        let ticket = self.drainer.ask();
        loop {
            match self.drainer.wait(ticket, INSERT_WAIT_STEP) {
                Some(drained) => return drained,
                None => meanwhile()?,
            }
        }
    }

    /// Asks for a drain, so that the next reads have less to search. After a failure only writes and flushes ask.
    pub(super) fn hurry(&self) {
        if !self.drainer.has_failed() {
            self.drainer.ask();
        }
    }

    /// The size of its versions.
    pub(super) fn bytes(&self) -> usize {
        self.runs.both().iter().map(|run| run.bytes()).sum()
    }

    /// Reads the first version of a row at or behind the stored key `wanted`. Also gives the snapshot of the engine that
    /// belongs to it.
    pub(super) fn seek<V, S>(
        &self,
        wanted: &[u8],
        read_version: impl FnOnce(Stored<'_>) -> V,
        snapshot: impl FnOnce() -> S,
    ) -> (Option<V>, S) {
        let runs = self.runs.both();
        (self.find(&runs, wanted).map(read_version), snapshot())
    }

    /// The same for several rows.
    pub(super) fn seek_all<V, S>(
        &self,
        wanted: &[Vec<u8>],
        read_version: impl Fn(Stored<'_>) -> V,
        snapshot: impl FnOnce() -> S,
    ) -> (Vec<Option<V>>, S) {
        let runs = self.runs.both();
        (wanted.iter().map(|wanted| self.find(&runs, wanted).map(&read_version)).collect(), snapshot())
    }

    fn find<'a>(
        &self,
        [closed, open]: &'a [RwLockReadGuard<'_, Run>; 2],
        wanted: &'a [u8],
    ) -> Option<Stored<'a>> {
        let (row, mut searched) = (row_of(wanted), 0);
        let versions = open.versions_of(row).inspect(|_| searched += 1).chain(closed.versions_of(row));
        let found = versions
            .filter(|(stored_key, _)| *stored_key >= wanted)
            .min_by_key(|(stored_key, _)| *stored_key);
        if searched > INSERT_SEARCHED_VERSIONS_MAX {
            self.hurry();
        }
        found
    }

    /// A copy of the versions between two stored keys, and the snapshot of the engine that belongs to them.
    pub(super) fn between<S>(&self, range: Range<&[u8]>, snapshot: impl FnOnce() -> S) -> (Run, S) {
        let [closed, open] = self.runs.both();
        if open.bytes() > INSERT_SEARCHED_BYTES_MAX {
            self.hurry();
        }
        let within = closed.iter().chain(open.iter()).filter(|(stored_key, _)| range.contains(stored_key));
        (within.collect(), snapshot())
    }
}

impl Runs {
    /// The closed run and the open one.
    fn both(&self) -> [RwLockReadGuard<'_, Run>; 2] {
        [read(&self.closed), read(&self.open)]
    }

    fn drain<E>(&self, put: impl Fn(&Run) -> Result<(), E>) -> Result<(), E> {
        self.drain_closed(&put)?;
        std::mem::swap(&mut *write(&self.closed), &mut *write(&self.open));
        self.drain_closed(&put)
    }

    fn drain_closed<E>(&self, put: impl Fn(&Run) -> Result<(), E>) -> Result<(), E> {
        if !read(&self.closed).is_empty() {
            put(&read(&self.closed))?;
            write(&self.closed).clear();
        }
        Ok(())
    }
}

fn read(run: &RwLock<Run>) -> RwLockReadGuard<'_, Run> {
    run.read().expect(NO_PANIC)
}

fn write(run: &RwLock<Run>) -> RwLockWriteGuard<'_, Run> {
    run.write().expect(NO_PANIC)
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use crossbeam::channel::{Receiver, Sender, unbounded};
    use ebla_kernel::hlc::Hlc;
    use ebla_kernel::ids::TableId;
    use ebla_kernel::key::encode_row;
    use ebla_kernel::op::Body;
    use ebla_tiers::DEADLINE;

    const TABLE: TableId = TableId(1);
    const FULL: Result<(), &str> = Err("full");

    /// A buffer whose engine shows the last byte of each value of a run, and then waits for the test's answer.
    struct Rig {
        /// Goes first, so that a thread that waits for an answer ends.
        answers: Sender<Result<(), &'static str>>,
        runs: Receiver<Vec<u8>>,
        buffer: InsertBuffer<&'static str>,
    }

    fn last_byte((_, value): Stored<'_>) -> u8 {
        *value.last().unwrap()
    }

    impl Rig {
        fn new() -> Self {
            let ((answers, answered), (shown, runs)) = (unbounded(), unbounded());
            let put = move |run: &Run| {
                let _ = shown.send(run.sorted().map(last_byte).collect());
                answered.recv().unwrap_or(FULL)
            };
            Self { answers, runs, buffer: InsertBuffer::start(put).unwrap() }
        }

        fn add(&self, key: &'static [u8], ts: u64, value: &[u8]) -> Result<(), &'static str> {
            let body = Body::Value(Bytes::copy_from_slice(value));
            let change = Change::Put { key: Bytes::from_static(key), body, expires_ms: None };
            self.buffer.add(&[Applied { table: TABLE, ts: Hlc(ts), change: &change }])
        }

        fn get(&self, key: &[u8]) -> Option<u8> {
            self.buffer.seek(&encode_row(TABLE, key, Hlc::MAX), last_byte, || ()).0
        }

        fn scan(&self) -> Vec<u8> {
            self.buffer.between(&[0]..&[0xFF], || ()).0.sorted().map(last_byte).collect()
        }

        fn next_run(&self) -> Vec<u8> {
            self.runs.recv_timeout(DEADLINE).unwrap()
        }
    }

    #[test]
    fn an_engine_that_hangs_holds_up_no_read_and_no_wait_for_ever() {
        let rig = Rig::new();
        rig.add(b"b", 1, &[1]).unwrap();
        rig.add(b"c", 1, &[2]).unwrap();
        assert_eq!(rig.buffer.drain(|| FULL), FULL);
        assert_eq!(rig.next_run(), [1, 2]);
        rig.add(b"b", 1, &[3]).unwrap();
        rig.add(b"a", 1, &[4]).unwrap();
        assert_eq!(
            (rig.get(b"b"), rig.get(b"c")),
            (Some(3), Some(2)),
            "of equal versions the later one counts"
        );
        assert_eq!(rig.scan(), [4, 3, 2]);
    }

    #[test]
    fn a_refused_run_stays_and_the_next_write_hears_of_it() {
        let rig = Rig::new();
        rig.add(b"b", 1, &[1]).unwrap();
        [FULL, FULL, Ok(()), Ok(())].into_iter().for_each(|answer| rig.answers.send(answer).unwrap());
        assert_eq!(rig.buffer.drain(|| Ok(())), FULL);
        rig.buffer.hurry();
        assert_eq!(rig.add(b"a", 1, &[2]), FULL);
        assert_eq!(rig.scan(), [1]);
        rig.add(b"a", 1, &[3]).unwrap();
        rig.buffer.drain(|| Ok(())).unwrap();
        assert_eq!(rig.runs.try_iter().collect::<Vec<_>>(), [[1], [1], [1], [3]]);
        assert_eq!(rig.buffer.bytes(), 0);
    }

    #[test]
    fn a_write_waits_when_the_engine_is_two_runs_behind() {
        let (rig, run) = (Rig::new(), vec![7; INSERT_RUN_BYTES]);
        rig.add(b"a", 1, &run).unwrap();
        assert_eq!(rig.next_run(), [7], "the thread drains a full run");
        (2..4).for_each(|ts| rig.add(b"a", ts, &run).unwrap());
        [FULL; 3].into_iter().for_each(|answer| rig.answers.send(answer).unwrap());
        assert_eq!(rig.add(b"a", 4, &[8]), FULL);
    }

    #[test]
    fn reads_that_search_much_ask_for_a_drain() {
        let rig = Rig::new();
        (0..=INSERT_SEARCHED_VERSIONS_MAX).for_each(|ts| rig.add(b"hot", ts as u64, &[1]).unwrap());
        rig.get(b"hot");
        assert_eq!(rig.next_run().len(), INSERT_SEARCHED_VERSIONS_MAX + 1);

        let rig = Rig::new();
        rig.add(b"long", 1, &vec![2; INSERT_SEARCHED_BYTES_MAX]).unwrap();
        rig.scan();
        assert_eq!(rig.next_run(), [2]);
    }
}
