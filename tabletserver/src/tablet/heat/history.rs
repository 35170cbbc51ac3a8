//! Which keys were busy in the last day, and how long requests took.
//!
//! ```text
//! requests ──▶ samples of a minute ──▶ slots ──▶ DATA_DIR/HEAT
//! ```
//!
//! A slot has a bounded number of ranges of keys, so memory is bounded, whatever the load. The server writes
//! the slots to its disk now and then: a restart forgets nothing, and a crash some minutes.

use super::kept;
use super::limits::{HEAT_KEPT_EVERY_MS, HEAT_RANGES_MAX};
use super::samples::Samples;
use super::slots::{Grain, Past, Slot};
use crate::host::durable_file;
use ebla_kernel::heat::{Counts, condense};
use ebla_kernel::ids::TableId;
use ebla_kernel::latency::{LATENCY_CLASSES, class_of};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Name of the file.
const FILE: &str = "HEAT";

/// Latencies by class.
struct Tally([AtomicU64; LATENCY_CLASSES]);

impl Default for Tally {
    fn default() -> Self {
        Self([const { AtomicU64::new(0) }; LATENCY_CLASSES])
    }
}

impl Tally {
    fn note(&self, took: Duration) {
        let us = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        self.0[class_of(us)].fetch_add(1, Ordering::Relaxed);
    }

    fn get(&self) -> Vec<u64> {
        self.0.iter().map(|count| count.load(Ordering::Relaxed)).collect()
    }

    /// The same, and starts again.
    fn take(&self) -> Vec<u64> {
        self.0.iter().map(|count| count.swap(0, Ordering::Relaxed)).collect()
    }
}

/// The slots that are over, and how far they reach.
#[derive(Default)]
struct Told {
    past: Past,
    /// Since when the slot under way is watched; none before the first look.
    since_ms: Option<u64>,
    /// When the file was written.
    kept_ms: u64,
}

/// The requests that a server remembers.
#[derive(Default)]
pub struct History {
    /// None: nothing is kept on disk.
    path: Option<PathBuf>,
    samples: Samples,
    reads: Tally,
    writes: Tally,
    told: Mutex<Told>,
}

impl History {
    /// Continues with what the directory has.
    #[must_use]
    pub fn open(data_dir: &Path) -> Self {
        let path = data_dir.join(FILE);
        let told = Mutex::new(Told { past: kept::read(&path), ..Told::default() });
        Self { path: Some(path), told, ..Self::default() }
    }

    fn told(&self) -> MutexGuard<'_, Told> {
        self.told.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes a request, or passes it. `drawn` is random.
    pub fn note(&self, drawn: u64, table: TableId, key: &[u8], counts: Counts) {
        self.samples.note(drawn, table, key, counts);
    }

    /// Notes how long a read took that had to look into files, or to wait.
    pub fn note_read(&self, took: Duration) {
        self.reads.note(took);
    }

    /// Notes how long a write took.
    pub fn note_write(&self, took: Duration) {
        self.writes.note(took);
    }

    /// Ends the slot under way if its minute is over, and writes the file now and then. One thread calls this
    /// again and again.
    pub fn look(&self, now_ms: u64) {
        let mut told = self.told();
        let since_ms = *told.since_ms.get_or_insert(now_ms);
        let minute = |ms: u64| ms / Grain::Minute.length_ms();
        if minute(since_ms) == minute(now_ms) {
            return;
        }
        self.end_slot(&mut told, now_ms);
        let is_due = told.kept_ms.abs_diff(now_ms) >= HEAT_KEPT_EVERY_MS;
        drop(told);
        if is_due {
            self.keep(now_ms);
        }
    }

    /// Writes everything to the disk: the server stops.
    pub fn end(&self, now_ms: u64) {
        let mut told = self.told();
        if told.since_ms.is_none() {
            return;
        }
        self.end_slot(&mut told, now_ms);
        drop(told);
        self.keep(now_ms);
    }

    fn end_slot(&self, told: &mut Told, now_ms: u64) {
        let Some(since_ms) = told.since_ms.replace(now_ms) else { return };
        let loads = condense(self.samples.take(), HEAT_RANGES_MAX);
        let (reads, writes) = (self.reads.take(), self.writes.take());
        let watched_ms = now_ms.saturating_sub(since_ms);
        told.past.add(&Slot { begin_ms: since_ms, watched_ms, loads, reads, writes });
    }

    fn keep(&self, now_ms: u64) {
        let Some(path) = &self.path else { return };
        let past = {
            let mut told = self.told();
            told.kept_ms = now_ms;
            told.past.clone()
        };
        // Nothing depends on it, and a full disk is told elsewhere.
        if let Err(error) = durable_file::replace_private(path, &kept::encode(&past)) {
            tracing::info!(%error, "cannot keep on disk which keys were busy: a restart will forget it");
        }
    }

    /// The slots up to `now_ms`, the oldest first. The last one is under way.
    #[must_use]
    pub fn slots(&self, grain: Grain, now_ms: u64) -> Vec<Slot> {
        let told = self.told();
        let last = told.since_ms.map(|since_ms| Slot {
            begin_ms: since_ms,
            watched_ms: now_ms.saturating_sub(since_ms),
            loads: condense(self.samples.get(), HEAT_RANGES_MAX),
            reads: self.reads.get(),
            writes: self.writes.get(),
        });
        told.past.with(last.as_ref(), grain, now_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE_MS: u64 = 60_000;

    /// A whole hour.
    const START_MS: u64 = 1_800_000_000_000;

    fn read(history: &History, key: &str) {
        history.note(0, TableId(1), key.as_bytes(), Counts::read(10));
    }

    fn reads(slot: &Slot) -> u64 {
        slot.loads.iter().map(|load| load.counts.reads).sum()
    }

    #[test]
    fn an_hour_is_told_by_minute_and_a_day_by_ten() {
        let history = History::default();
        assert!(history.slots(Grain::Minute, START_MS).is_empty(), "nothing was watched yet");
        let minutes = 25 * 60;
        for minute in 0..minutes {
            history.look(START_MS + minute * MINUTE_MS);
            read(&history, &format!("{minute:05}"));
            history.note_write(Duration::from_millis(1));
        }
        let now_ms = START_MS + minutes * MINUTE_MS - MINUTE_MS / 2;
        history.look(now_ms);
        let slots = history.slots(Grain::Minute, now_ms);
        assert_eq!((slots.len(), slots.iter().map(reads).sum::<u64>()), (60, 60));
        let last = slots.last().unwrap();
        assert_eq!((last.begin_ms, last.watched_ms), (now_ms - MINUTE_MS / 2, MINUTE_MS / 2));
        let slots = history.slots(Grain::TenMinutes, now_ms);
        assert_eq!((slots.len(), slots.iter().map(reads).max()), (144, Some(10)));
        assert!(slots.iter().all(|slot| slot.begin_ms % (10 * MINUTE_MS) == 0 && slot.loads.len() == 10));
        assert_eq!(slots[0].writes.iter().sum::<u64>(), 10);
    }

    #[test]
    fn a_restart_forgets_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let history = History::open(dir.path());
        history.look(START_MS);
        read(&history, "a");
        history.look(START_MS + MINUTE_MS);
        read(&history, "b");
        history.end(START_MS + MINUTE_MS + 10_000);
        let history = History::open(dir.path());
        let now_ms = START_MS + MINUTE_MS + 30_000;
        history.look(now_ms);
        read(&history, "c");
        for (grain, expected) in [(Grain::Minute, vec![1, 2]), (Grain::TenMinutes, vec![3])] {
            let slots = history.slots(grain, now_ms + 10_000);
            assert_eq!(slots.iter().map(reads).collect::<Vec<u64>>(), expected, "{grain:?}");
            // It did not run for twenty seconds.
            assert_eq!(slots.iter().map(|slot| slot.watched_ms).sum::<u64>(), MINUTE_MS + 20_000);
        }
        assert!(history.slots(Grain::Minute, now_ms + 100 * MINUTE_MS).is_empty(), "all is too old");
        std::fs::write(dir.path().join(FILE), "damaged").unwrap();
        assert!(History::open(dir.path()).slots(Grain::Minute, now_ms).is_empty());
    }
}
