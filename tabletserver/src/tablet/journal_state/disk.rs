//! Journals on disk: one thread makes what all copies of the server take durable, as much as waits with one
//! sync.

use super::limits;
use crate::storage::error::Error;
use crate::storage::oplog::{JournalChange, Oplog, OplogError};
use crossbeam::channel::{self, Receiver, Sender};
use ebla_kernel::ids::TabletId;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Runs when a write is durable.
pub type Done = Box<dyn FnOnce() + Send>;

/// A write on its way to the disk.
struct Write {
    tablet: TabletId,
    changes: Vec<JournalChange>,
    done: Option<Done>,
}

enum Work {
    Write(Write),
    End,
}

/// The way of journals to the disk.
pub struct Disk {
    oplog: Arc<Oplog>,
    to: Sender<Work>,
    work: Receiver<Work>,
    /// Bytes of operations that are not folded, of all journals.
    bytes: AtomicU64,
}

impl Disk {
    /// The way to `oplog`. Nothing becomes durable before [`Self::run`] runs.
    #[must_use]
    pub fn new(oplog: Arc<Oplog>) -> Self {
        let (to, work) = channel::unbounded();
        Self { oplog, to, work, bytes: AtomicU64::new(0) }
    }

    /// The log that holds them.
    #[must_use]
    pub fn oplog(&self) -> &Arc<Oplog> {
        &self.oplog
    }

    /// Writes changes behind all earlier ones, then runs `done`. A server that must end writes nothing more,
    /// and never runs `done`.
    pub fn write(&self, tablet: TabletId, changes: Vec<JournalChange>, done: Option<Done>) {
        // The other end is here.
        let _ = self.to.send(Work::Write(Write { tablet, changes, done }));
    }

    /// Lets the thread end when everything is written.
    pub fn end(&self) {
        self.oplog.patience().end();
        let _ = self.to.send(Work::End);
    }

    /// Writes until it is told to end. On a full disk everything waits until there is space.
    ///
    /// # Errors
    /// When the log fails: nothing that waits is durable, and the server must end.
    pub fn run(&self) -> Result<(), Error> {
        while let Ok(Work::Write(first)) = self.work.recv() {
            let (mut bytes, mut writes, mut ends) = (first.bytes(), vec![first], false);
            while writes.len() < limits::SYNCED_TOGETHER_MAX && bytes < limits::SYNCED_TOGETHER_BYTES {
                match self.work.try_recv() {
                    Ok(Work::Write(write)) => {
                        bytes += write.bytes();
                        writes.push(write);
                    }
                    Ok(Work::End) => {
                        ends = true;
                        break;
                    }
                    Err(_) => break,
                }
            }
            self.write_all(&writes)?;
            writes.into_iter().filter_map(|write| write.done).for_each(|done| done());
            if ends {
                break;
            }
        }
        Ok(())
    }

    fn write_all(&self, writes: &[Write]) -> Result<(), Error> {
        let changes = writes.iter().flat_map(|write| {
            let tablet = write.tablet;
            write.changes.iter().map(move |change| (tablet, change))
        });
        let changes: Vec<(TabletId, &JournalChange)> = changes.collect();
        let mut rest = &changes[..];
        while !rest.is_empty() {
            let (first, later) = rest.split_at(written_at_once(rest));
            if self.with_room(|| self.oplog.change_journals(first.iter().copied()))? {
                self.with_room(|| self.oplog.mark())?;
            }
            rest = later;
        }
        Ok(())
    }

    /// Tries again while the disk is full.
    fn with_room<T>(&self, write: impl Fn() -> Result<T, OplogError>) -> Result<T, Error> {
        let write = || write().map_err(Error::from);
        self.oplog.patience().with_room("writes to tables with the shape crdt", Error::is_disk_full, write)
    }

    /// Counts an operation that is not folded.
    pub fn add_bytes(&self, bytes: u64) {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Counts one that is folded.
    pub fn take_bytes(&self, bytes: u64) {
        self.bytes.fetch_sub(bytes, Ordering::Relaxed);
    }

    /// Whether so much waits for leaders that copies here take no more.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.bytes() >= limits::JOURNAL_BYTES_MAX
    }

    /// Bytes of operations that are not folded.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }
}

impl Write {
    fn bytes(&self) -> usize {
        self.changes.iter().map(bytes_of).sum()
    }
}

fn bytes_of(change: &JournalChange) -> usize {
    match change {
        JournalChange::Append { record, .. } => record.len(),
        JournalChange::Forget { .. } | JournalChange::Remove => 0,
    }
}

/// How many of these changes one append takes. A whole journal that is written again may need several.
fn written_at_once(changes: &[(TabletId, &JournalChange)]) -> usize {
    let mut bytes = 0;
    let fits = |(_, change): &&(TabletId, &JournalChange)| {
        bytes += bytes_of(change);
        bytes <= limits::SYNCED_TOGETHER_BYTES
    };
    changes.iter().take_while(fits).count().max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_journal_is_written_in_parts() {
        let record = vec![0; limits::SYNCED_TOGETHER_BYTES / 2];
        let append = |number| JournalChange::Append { number, record: record.clone() };
        let changes = [append(1), append(2), JournalChange::Forget { below: 1 }, append(3)];
        let changes: Vec<_> = changes.iter().map(|change| (TabletId(5), change)).collect();
        assert_eq!([written_at_once(&changes), written_at_once(&changes[3..])], [3, 1]);
        let longest = JournalChange::Append { number: 1, record: vec![0; limits::SYNCED_TOGETHER_BYTES + 1] };
        assert_eq!(written_at_once(&[(TabletId(5), &longest)]), 1);
    }
}
