//! The insert buffer: new versions wait here, and enter the engine's memtable many at a time, in order.
//!
//! A single version takes some microseconds to find its place in the memtable, because most steps of the way miss the
//! processor's caches. A sorted run takes a third of that for each, and no writer waits for it
//! (`docs/decisions/0066-rows-enter-the-memtable-in-sorted-runs.md`).
//!
//! ```text
//!   apply ──▶ open run ──▶ closed run ──one batch──▶ memtable
//!                 └────────────┴── reads ──────────────┘
//! ```
//!
//! - A version leaves the buffer only after the engine has it. So a read that looks here first misses none.
//! - The engine gets whole runs in their order. So it has the state after some batch, as without the buffer.
//! - A read never waits for the engine to take writes, which may take long on a full disk.

use super::run::{Run, Stored};
use crate::store::limits::{BATCH_ROW_BYTES, INSERT_RUN_BYTES, INSERT_SEARCHED_BYTES_MAX};
use crate::store::{Applied, StoreError};
use bytes::Bytes;
use crossbeam::channel::{self, Sender};
use ebla_kernel::op::Change;
use rocksdb::{DB, WriteBatch, WriteOptions};
use std::ops::Range;
use std::sync::{Arc, Mutex, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::thread::{self, JoinHandle};

const NO_PANIC: &str = "no holder of this lock panics";

/// A stored key and its stored value, to keep.
pub(super) type Kept = (Bytes, Bytes);

/// The buffer of a store, and the thread that drains it.
pub(super) struct InsertBuffer {
    runs: Arc<Runs>,
    /// Wakes the thread, which ends when this is gone. So it stands before the thread.
    bell: Sender<()>,
    _drainer: Joined,
}

/// The locks are taken in the order of the fields.
struct Runs {
    db: Arc<DB>,
    /// Held by whoever drains.
    turn: Mutex<()>,
    /// On its way into the engine. It stays here if the engine refuses it.
    closed: RwLock<Run>,
    open: RwLock<Run>,
}

/// A thread for which its owner waits: the engine closes when the last thread lets go of it.
struct Joined(Option<JoinHandle<()>>);

impl Drop for Joined {
    fn drop(&mut self) {
        // The hook has reported a panic of the thread.
        let _ = self.0.take().map(JoinHandle::join);
    }
}

impl InsertBuffer {
    /// An empty buffer in front of `db`.
    ///
    /// # Errors
    /// `Engine` when its thread does not start.
    pub(super) fn start(db: Arc<DB>) -> Result<Self, StoreError> {
        let runs =
            Arc::new(Runs { db, turn: Mutex::new(()), closed: RwLock::default(), open: RwLock::default() });
        let ((bell, rings), drained) = (channel::bounded(1), Arc::clone(&runs));
        // Whoever finds the buffer full, or flushes it, drains it too, and then meets the error.
        let drain = move || rings.iter().for_each(|()| drop(drained.drain()));
        let drainer = thread::Builder::new().name("ebla-insert".to_owned()).spawn(drain);
        let drainer =
            drainer.map_err(|e| StoreError::Engine { tried: "start its thread", source: e.into() })?;
        Ok(Self { runs, bell, _drainer: Joined(Some(drainer)) })
    }

    /// Whether the buffer is for such a batch, of so many bytes. It takes rows only, and no more than a run.
    pub(super) fn is_for(changes: &[Applied<'_>], bytes: usize) -> bool {
        bytes <= INSERT_RUN_BYTES
            && changes.iter().all(|applied| matches!(applied.change, Change::Put { .. }))
    }

    /// Adds the rows of a batch. If the thread is behind, the caller drains first.
    ///
    /// # Errors
    /// As [`Self::drain`]; nothing was added.
    pub(super) fn add(&self, changes: &[Applied<'_>]) -> Result<(), rocksdb::Error> {
        if read(&self.runs.open).bytes() >= 2 * INSERT_RUN_BYTES {
            self.drain()?;
        }
        let mut open = write(&self.runs.open);
        for Applied { table, ts, change } in changes {
            if let Change::Put { key, body, expires_ms } = change {
                open.add((*table, key, *ts), body, *expires_ms);
            }
        }
        let is_full = open.bytes() >= INSERT_RUN_BYTES;
        drop(open);
        if is_full {
            self.ring();
        }
        Ok(())
    }

    /// Puts everything into the engine that was added before the call.
    ///
    /// # Errors
    /// When the engine takes no writes; the versions stay in the buffer.
    pub(super) fn drain(&self) -> Result<(), rocksdb::Error> {
        self.runs.drain()
    }

    /// Gives back the memory of runs that are empty.
    pub(super) fn shrink(&self) {
        let _turn = self.runs.turn.lock().expect(NO_PANIC);
        for mut run in [write(&self.runs.closed), write(&self.runs.open)] {
            if run.is_empty() {
                *run = Run::default();
            }
        }
    }

    /// The memory in use.
    pub(super) fn bytes(&self) -> usize {
        self.runs.both().iter().map(|run| run.bytes()).sum()
    }

    /// Reads what [`Run::seek`] finds in the whole buffer.
    pub(super) fn seek<T>(&self, wanted: &[u8], read: impl FnOnce(Stored<'_>) -> T) -> Option<T> {
        let runs = self.runs.both();
        let found = runs.iter().rev().filter_map(|run| run.seek(wanted));
        found.min_by_key(|(stored_key, _)| *stored_key).map(read)
    }

    /// The versions between two stored keys in their order, and the snapshot of the engine that belongs to them.
    pub(super) fn beside<T>(&self, range: Range<&[u8]>, snapshot: impl FnOnce() -> T) -> (Vec<Kept>, T) {
        let runs = self.runs.both();
        let within = runs.iter().flat_map(|run| run.iter()).filter(|(key, _)| range.contains(key));
        let mut kept: Vec<Kept> =
            within.map(|(key, value)| (Bytes::copy_from_slice(key), Bytes::copy_from_slice(value))).collect();
        let snapshot = snapshot();
        let is_slow_to_search = runs[1].bytes() > INSERT_SEARCHED_BYTES_MAX;
        drop(runs);
        if is_slow_to_search {
            self.ring();
        }
        // Of equal versions the last one stays.
        kept.reverse();
        kept.sort_by(|a, b| a.0.cmp(&b.0));
        kept.dedup_by(|a, b| a.0 == b.0);
        (kept, snapshot)
    }

    fn ring(&self) {
        // An earlier ring is as good.
        let _ = self.bell.try_send(());
    }
}

impl Runs {
    /// The closed run and the open one.
    fn both(&self) -> [RwLockReadGuard<'_, Run>; 2] {
        [read(&self.closed), read(&self.open)]
    }

    fn drain(&self) -> Result<(), rocksdb::Error> {
        let _turn = self.turn.lock().expect(NO_PANIC);
        self.drain_closed()?;
        std::mem::swap(&mut *write(&self.closed), &mut *write(&self.open));
        self.drain_closed()
    }

    fn drain_closed(&self) -> Result<(), rocksdb::Error> {
        let run = read(&self.closed);
        if run.is_empty() {
            return Ok(());
        }
        let mut batch = WriteBatch::with_capacity_bytes(run.bytes() + BATCH_ROW_BYTES);
        run.sorted().for_each(|(stored_key, stored_value)| batch.put(stored_key, stored_value));
        drop(run);
        let mut options = WriteOptions::default();
        options.disable_wal(true);
        // The search for each place begins at the one before.
        options.set_memtable_insert_hint_per_batch(true);
        self.db.write_opt(batch, &options)?;
        write(&self.closed).clear();
        Ok(())
    }
}

fn read(run: &RwLock<Run>) -> RwLockReadGuard<'_, Run> {
    run.read().expect(NO_PANIC)
}

fn write(run: &RwLock<Run>) -> RwLockWriteGuard<'_, Run> {
    run.write().expect(NO_PANIC)
}
