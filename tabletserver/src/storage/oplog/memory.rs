//! The log of the tablets that live in memory: as long as the process, and not longer.
//!
//! Entries are kept as the pipeline made them, encoded for other copies or not. "Durable" is
//! what is here; nothing waits for a disk. It is purged like the log on disk, only sooner:
//! see [`crate::limits::MEMORY_LOG_BYTES_MAX`].

use super::limits::DETACHED_BYTES_MAX;
use super::{Append, Logged, OplogError, Tail};
use ebla_kernel::entry::Entry;
use ebla_kernel::ids::{Seq, TabletId};
use std::collections::{HashMap, VecDeque};
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};

/// What an entry takes beside its changes: the record, its places in queues, its token.
const ENTRY_BYTES: u64 = 256;

/// The log of one tablet: consecutive entries.
#[derive(Default)]
struct TabletLog {
    entries: Mutex<VecDeque<Arc<Logged>>>,
    /// The entries that the next [`MemoryLog::detach`] copies.
    due: Mutex<Range<u64>>,
}

/// The logs of all tablets in memory.
#[derive(Default)]
pub struct MemoryLog {
    tablets: RwLock<HashMap<TabletId, Arc<TabletLog>>>,
    bytes: AtomicU64,
}

impl MemoryLog {
    /// Keeps the log of `tablet` here from now on.
    pub fn add(&self, tablet: TabletId) {
        self.tablets.write().unwrap_or_else(PoisonError::into_inner).entry(tablet).or_default();
    }

    /// Whether the log of `tablet` is here.
    pub fn has(&self, tablet: TabletId) -> bool {
        self.tablets.read().unwrap_or_else(PoisonError::into_inner).contains_key(&tablet)
    }

    fn log(&self, tablet: TabletId) -> Option<Arc<TabletLog>> {
        self.tablets.read().unwrap_or_else(PoisonError::into_inner).get(&tablet).cloned()
    }

    /// Bytes of all entries, about.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// First and last sequence number of a tablet; none when it has no entries.
    pub fn bounds(&self, tablet: TabletId) -> Option<(Seq, Seq)> {
        let log = self.log(tablet)?;
        let entries = log.lock();
        Some((entries.front()?.entry.seq(), entries.back()?.entry.seq()))
    }

    /// Puts checked entries behind those that are there, or in the place of a tail.
    pub fn append(&self, append: &Append<'_>) {
        let (Some(log), Some(first)) = (self.log(append.tablet), append.entries.first()) else { return };
        let mut entries = log.lock();
        if append.tail == Tail::Cut {
            self.cut(&mut entries, first.entry.seq());
        }
        for logged in &append.entries {
            self.bytes.fetch_add(size(&logged.entry), Ordering::Relaxed);
            entries.push_back(Arc::clone(logged));
        }
    }

    /// The entries from `from` on, up to about `bytes_max` and at least one.
    ///
    /// # Errors
    /// `Purged` when `from` is gone.
    pub fn read(&self, tablet: TabletId, from: Seq, bytes_max: usize) -> Result<Vec<Entry>, OplogError> {
        let Some(log) = self.log(tablet) else { return Ok(Vec::new()) };
        let entries = log.lock();
        let Some(first) = entries.front().map(|first| first.entry.seq()) else { return Ok(Vec::new()) };
        if from < first {
            return Err(OplogError::Purged { tablet, from, first });
        }
        let skipped = usize::try_from(from.0 - first.0).unwrap_or(usize::MAX);
        let (mut bytes, mut read) = (0, Vec::new());
        for logged in entries.iter().skip(skipped) {
            bytes += size(&logged.entry);
            if !read.is_empty() && bytes > bytes_max as u64 {
                break;
            }
            read.push(logged.entry.clone());
        }
        Ok(read)
    }

    /// Cuts the log of a tablet after `keep`.
    pub fn cut_after(&self, tablet: TabletId, keep: Seq) {
        if let Some(log) = self.log(tablet) {
            self.cut(&mut log.lock(), keep.next());
        }
    }

    /// Forgets the entries of a tablet below `keep_from`.
    pub fn compact_to(&self, tablet: TabletId, keep_from: Seq) {
        let Some(log) = self.log(tablet) else { return };
        let mut entries = log.lock();
        while entries.front().is_some_and(|first| first.entry.seq() < keep_from) {
            self.forget(entries.pop_front());
        }
        if entries.len() < entries.capacity() / 4 {
            entries.shrink_to_fit();
        }
    }

    /// Forgets everything about a tablet but that it lives here.
    pub fn clear(&self, tablet: TabletId) {
        self.cut_after(tablet, Seq(0));
    }

    /// Forgets a tablet.
    pub fn remove(&self, tablet: TabletId) {
        self.clear(tablet);
        self.tablets.write().unwrap_or_else(PoisonError::into_inner).remove(&tablet);
    }

    /// Copies the entries that were new at the last call. A leader's keys and values are parts of network buffers,
    /// so a few writes among many reads would hold all bytes received, and `bytes` would not show it.
    pub fn detach(&self) {
        let logs: Vec<_> =
            self.tablets.read().unwrap_or_else(PoisonError::into_inner).values().cloned().collect();
        for log in logs {
            for seq in log.take_due() {
                log.detach(seq);
            }
        }
    }

    fn cut(&self, entries: &mut VecDeque<Arc<Logged>>, from: Seq) {
        while entries.back().is_some_and(|last| last.entry.seq() >= from) {
            self.forget(entries.pop_back());
        }
    }

    fn forget(&self, logged: Option<Arc<Logged>>) {
        if let Some(logged) = logged {
            self.bytes.fetch_sub(size(&logged.entry), Ordering::Relaxed);
        }
    }
}

impl TabletLog {
    /// The due entries that are still here. All later ones are due next.
    fn take_due(&self) -> Range<u64> {
        let (entries, mut due) = (self.lock(), self.due.lock().unwrap_or_else(PoisonError::into_inner));
        let first = entries.front().map_or(0, |first| first.entry.seq().0);
        let taken = due.start.max(first)..due.end;
        *due = taken.end..first + entries.len() as u64;
        taken
    }

    /// Replaces an entry by a copy. Appends wait for one small copy at most.
    fn detach(&self, seq: u64) {
        let mut entries = self.lock();
        if let Some(place) = entries.front().and_then(|first| seq.checked_sub(first.entry.seq().0))
            && let Some(logged) = entries.get_mut(place as usize)
            && logged.entry.bytes() <= DETACHED_BYTES_MAX
            && let Ok(copy) = Entry::decode(&logged.entry.encode())
        {
            *logged = Arc::new(copy.into());
        }
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<Arc<Logged>>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn size(entry: &Entry) -> u64 {
    ENTRY_BYTES + entry.bytes() as u64
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use ebla_kernel::entry::{LogEnd, Payload, WriteRecord};
    use ebla_kernel::hlc::Hlc;
    use ebla_kernel::ids::Epoch;
    use ebla_kernel::op::{AckLevel, Body, Change};

    #[test]
    fn an_entry_that_stays_releases_its_network_buffer() {
        let (log, tablet, frame) = (MemoryLog::default(), TabletId(1), Bytes::from(vec![7; 8_000]));
        let put =
            Change::Put { key: frame.slice(..4), body: Body::Value(frame.slice(4..9)), expires_ms: None };
        let write =
            WriteRecord { token: None, level: AckLevel::Leader, changes: vec![put], results: Vec::new() };
        let entry = LogEnd::default().follow(Epoch(1), Hlc(1), Payload::Write(write));
        let bytes = entry.encode();
        log.add(tablet);
        log.append(&Append {
            tablet,
            tail: Tail::Cut,
            entries: vec![&Arc::new(Logged::from(entry))],
            records: &[],
        });
        for is_released in [false, true] {
            log.detach();
            assert_eq!(frame.is_unique(), is_released);
        }
        assert_eq!(log.read(tablet, Seq(1), usize::MAX).unwrap()[0].encode(), bytes);
    }
}
