//! Journals in the log: writes that copies take locally, before any leader has them.
//!
//! The journal of a copy is a group of its own beside the log of its tablet, so one sync makes records of any
//! number of journals durable. Records count from 1 and are never replaced. [`crate::features::journals`] defines their
//! content.

use super::groups::Fetched;
use super::{Fsync, Oplog, OplogError, Records, write_failed};
use crate::limits::{JOURNAL_RECORDS_TOGETHER, OPLOG_GROUP_BYTES_MAX, REPLAY_BATCH_BYTES};
use ebla_kernel::ids::TabletId;
use protobuf::well_known_types::BytesValue;
use raft_engine::LogBatch;
use std::collections::BTreeSet;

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
    /// Forgets the records below this one, which the journal must have.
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
        let mut removed = removes.then(|| self.exclude_purges());
        let writing = self.begin_write()?;
        let (mut batch, mut bytes, mut begun) = (LogBatch::default(), 0, BTreeSet::new());
        for (tablet, change) in changes {
            let group = tablet.0 | JOURNAL;
            match change {
                JournalChange::Append { number, record } => {
                    bytes += record.len();
                    if bytes > OPLOG_GROUP_BYTES_MAX {
                        return Err(OplogError::GroupTooLarge { bytes });
                    }
                    if self.engine.first_index(group).is_none() && begun.insert(group) {
                        self.set_first(&mut batch, group, *number)?;
                    }
                    let mut stored = BytesValue::new();
                    stored.set_value([&number.to_be_bytes()[..], record].concat());
                    let added = batch.add_entries::<Records>(group, &[stored]);
                    added.map_err(|error| write_failed("encode a journal", error))?;
                }
                JournalChange::Forget { below } => self.forget(&mut batch, group, *below)?,
                JournalChange::Remove => {
                    removed.as_mut().expect("a removal excludes purges").add(&mut batch, group);
                }
            }
        }
        if batch.is_empty() {
            return Ok(false);
        }
        self.write(writing, batch, Fsync::Now, "append to journals")?;
        Ok(!begun.is_empty() || self.is_beyond_mark())
    }

    /// The records of a journal with their numbers, in order; none when there is no journal. One that is
    /// damaged is empty.
    #[must_use]
    pub fn journal(&self, tablet: TabletId) -> Vec<(u64, Vec<u8>)> {
        let group = tablet.0 | JOURNAL;
        let Some((mut next, _)) = self.span(group) else { return Vec::new() };
        let (mut found, mut together) = (Vec::new(), JOURNAL_RECORDS_TOGETHER);
        loop {
            match self.fetch(group, next..=next + together - 1, REPLAY_BATCH_BYTES) {
                Ok(Fetched::Records(records)) if records.is_empty() => return found,
                Ok(Fetched::Records(records)) => {
                    for stored in records {
                        found.push((next, stored.value.get(8..).unwrap_or_default().to_vec()));
                        next += 1;
                    }
                    together = JOURNAL_RECORDS_TOGETHER.min(together * 2);
                }
                Ok(Fetched::Forgotten { first }) => (found, next) = (Vec::new(), first),
                // One of them is damaged: the others are read without it.
                Err(_) if together > 1 => together /= 2,
                Err(_) => {
                    found.push((next, Vec::new()));
                    next += 1;
                }
            }
        }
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
    use crate::storage::oplog::OplogConfig;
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
