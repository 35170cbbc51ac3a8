//! Journals in the log: writes that copies take locally, before any leader has them.
//!
//! The journal of a copy is a group of its own beside the log of its tablet, so one sync makes records of any
//! number of journals durable. Records count from 1 and are never replaced. [`crate::journals`] defines their
//! content.

use super::{Fsync, Oplog, OplogError, Records, write_failed};
use crate::limits::{JOURNAL_RECORDS_TOGETHER, OPLOG_GROUP_BYTES_MAX, REPLAY_BATCH_BYTES};
use ebla_kernel::ids::TabletId;
use protobuf::well_known_types::BytesValue;
use raft_engine::{Command, LogBatch};
use std::panic::{AssertUnwindSafe, catch_unwind};

/// Marks the groups of journals: no tablet has so great a number.
const JOURNAL: u64 = 1 << 63;

/// A change of a journal.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum JournalChange {
    /// Puts a record behind the others.
    Append {
        /// Its number.
        number: u64,
        /// What it says.
        record: Vec<u8>,
    },
    /// Forgets the records below this one.
    Forget {
        /// The first that stays.
        below: u64,
    },
    /// Forgets the journal.
    Remove,
}

/// Whether a group of the engine is a journal.
pub(super) fn is_journal(group: u64) -> bool {
    group & JOURNAL != 0
}

impl Oplog {
    /// Changes journals; durable on return, all or nothing. Whether [`Oplog::mark`] is to follow before any
    /// of it counts: as for logs, only what is noted is missed when it is lost.
    ///
    /// # Errors
    /// `GroupTooLarge` and `Write`: nothing was written. `SyncFailed`: end the process.
    pub fn change_journals<'a>(
        &self,
        changes: impl Iterator<Item = (TabletId, &'a JournalChange)> + Clone,
    ) -> Result<bool, OplogError> {
        let removes = changes.clone().any(|(_, change)| *change == JournalChange::Remove);
        let _no_purge = removes.then(|| self.exclude_purges());
        let writing = self.begin_write()?;
        let (mut batch, mut bytes, mut begins) = (LogBatch::default(), 0, false);
        for (tablet, change) in changes {
            let group = tablet.0 | JOURNAL;
            match change {
                JournalChange::Append { number, record } => {
                    bytes += record.len();
                    if bytes > OPLOG_GROUP_BYTES_MAX {
                        return Err(OplogError::GroupTooLarge { bytes });
                    }
                    begins |= self.engine.first_index(group).is_none();
                    let mut stored = BytesValue::new();
                    stored.set_value([&number.to_be_bytes()[..], record].concat());
                    let added = batch.add_entries::<Records>(group, &[stored]);
                    added.map_err(|error| write_failed("encode a journal", error))?;
                }
                JournalChange::Forget { below } => {
                    batch.add_command(group, Command::Compact { index: *below });
                }
                JournalChange::Remove => batch.add_command(group, Command::Clean),
            }
        }
        if batch.is_empty() {
            return Ok(false);
        }
        self.write(writing, batch, Fsync::Now, "append to journals")?;
        Ok(begins || self.is_beyond_mark())
    }

    /// The records of a journal with their numbers, in order; none when there is no journal. One that is
    /// damaged is empty.
    #[must_use]
    pub fn journal(&self, tablet: TabletId) -> Vec<(u64, Vec<u8>)> {
        let group = tablet.0 | JOURNAL;
        let (first, last) = (self.engine.first_index(group), self.engine.last_index(group));
        let (Some(mut next), Some(last)) = (first, last) else { return Vec::new() };
        let (mut found, mut together) = (Vec::new(), JOURNAL_RECORDS_TOGETHER);
        while next <= last {
            if let Some(records) = self.journal_part(group, next, last.min(next + together - 1)) {
                for stored in records {
                    found.push((next, stored.value.get(8..).unwrap_or_default().to_vec()));
                    next += 1;
                }
                together = JOURNAL_RECORDS_TOGETHER.min(together * 2);
            } else if together > 1 {
                // One of them is damaged: the others are read without it.
                together /= 2;
            } else if self.engine.first_index(group).is_some_and(|first| first <= next) {
                found.push((next, Vec::new()));
                next += 1;
            } else {
                // It was forgotten meanwhile.
                break;
            }
        }
        found
    }

    /// Some records of a journal, at least the first one; none if one of them cannot be read.
    fn journal_part(&self, group: u64, first: u64, last: u64) -> Option<Vec<BytesValue>> {
        let mut records = Vec::new();
        let fetched = catch_unwind(AssertUnwindSafe(|| {
            let (end, bytes_max) = (last + 1, Some(REPLAY_BATCH_BYTES));
            self.engine.fetch_entries_to::<Records>(group, first, end, bytes_max, &mut records)
        }));
        (matches!(fetched, Ok(Ok(_))) && !records.is_empty()).then_some(records)
    }

    /// The number of the last record of a journal; none when there is no journal.
    #[must_use]
    pub fn journal_end(&self, tablet: TabletId) -> Option<u64> {
        self.engine.last_index(tablet.0 | JOURNAL)
    }

    /// Every tablet of which a journal is here, in order.
    #[must_use]
    pub fn journals(&self) -> Vec<TabletId> {
        let groups = self.engine.raft_groups().into_iter().filter(|group| is_journal(*group));
        let mut tablets: Vec<TabletId> = groups.map(|group| TabletId(group & !JOURNAL)).collect();
        tablets.sort_unstable();
        tablets
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oplog::OplogConfig;
    use std::fs::{self, File};
    use std::io::{Seek as _, SeekFrom, Write as _};

    fn append(number: u64, record: &[u8]) -> JournalChange {
        JournalChange::Append { number, record: record.to_vec() }
    }

    #[test]
    fn journals_stand_beside_the_logs_of_their_tablets() {
        let dir = tempfile::tempdir().unwrap();
        let (a, b) = (TabletId(5), TabletId(6));
        let open = || Oplog::open(&dir.path().join("oplog"), &OplogConfig::default()).unwrap();
        let oplog = open();
        let changes = [(a, append(1, b"x")), (b, append(1, b"y")), (a, append(2, b"z"))];
        oplog.change_journals(changes.iter().map(|(tablet, change)| (*tablet, change))).unwrap();
        assert_eq!(oplog.journals(), [a, b]);
        assert!(oplog.tablets().is_empty() && oplog.bounds(a).is_none());
        drop(oplog);
        let oplog = open();
        assert_eq!(oplog.journal(a), [(1, b"x".to_vec()), (2, b"z".to_vec())]);
        let changes = [(a, JournalChange::Forget { below: 2 }), (b, JournalChange::Remove)];
        oplog.change_journals(changes.iter().map(|(tablet, change)| (*tablet, change))).unwrap();
        assert_eq!(oplog.journal(a), [(2, b"z".to_vec())]);
        assert_eq!((oplog.journals(), oplog.journal(b)), (vec![a], Vec::new()));
    }

    #[test]
    fn a_damaged_record_leaves_the_others_readable() {
        let dir = tempfile::tempdir().unwrap();
        let (tablet, folder) = (TabletId(5), dir.path().join("oplog"));
        let oplog = Oplog::open(&folder, &OplogConfig::default()).unwrap();
        for (number, record) in [(1, b"before"), (2, b"broken"), (3, b"behind")] {
            let change = append(number, record);
            oplog.change_journals(std::iter::once((tablet, &change))).unwrap();
        }
        let is_broken = |part: &[u8]| part == b"broken";
        let found = fs::read_dir(folder).unwrap().find_map(|file| {
            let path = file.unwrap().path();
            let at = fs::read(&path).ok()?.windows(6).position(is_broken)?;
            Some((path, at as u64))
        });
        let (path, at) = found.unwrap();
        let mut file = File::options().write(true).open(path).unwrap();
        file.seek(SeekFrom::Start(at)).unwrap();
        file.write_all(b"B").unwrap();
        let expected = [(1, b"before".to_vec()), (2, Vec::new()), (3, b"behind".to_vec())];
        assert_eq!(oplog.journal(tablet), expected);
    }
}
