//! The groups of the engine, logs and journals alike: which records they keep, and how these are read.
//!
//! A purge moves live records into the engine's rewrite files, and deletes the files that held them. Cuts and
//! `Compact` commands go with these files. The next start joins all records whose numbers follow each other:
//!
//! ```text
//! first purge    moves e1:1 … e1:20
//! failover       cuts e1:9 … e1:20, appends e2:9 … e2:16, forgets everything below 15
//! second purge   moves e2:15 and e2:16, deletes the cut and the `Compact`
//! start          finds e1:1 … e1:14, e2:15, e2:16
//! ```
//!
//! So each group stores the number of its first record as a value, which a purge does move. Records below it
//! do not count. The end of a group needs no such value: the last record is never forgotten, and the engine cuts
//! the group behind it whenever it replays that record.

use super::{Fsync, Oplog, OplogError, Records, write_failed};
use ebla_logfiles::panic_message;
use protobuf::well_known_types::BytesValue;
use raft_engine::internals::LogQueue;
use raft_engine::{Command, Error, LogBatch};
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// Key of the number of a group's first record (8 bytes BE).
const KEY_FIRST: &[u8] = b"first";

/// The result of a read.
pub(super) enum Fetched {
    /// The records from the first wanted one on; none past the end.
    Records(Vec<BytesValue>),
    /// The first wanted record is forgotten.
    Forgotten {
        /// The first one that is left.
        first: u64,
    },
}

/// Groups whose removal may still stand in a file that a purge deletes.
///
/// The engine copies removals into its rewrite files. If that write fails, as on a full disk, it drops them.
#[derive(Default)]
pub(super) struct Removed {
    groups: BTreeSet<u64>,
    /// A purge has failed, so the engine may have dropped them.
    pub(super) may_be_dropped: bool,
}

impl Removed {
    /// Adds the removal of a group to `batch`.
    pub(super) fn add(&mut self, batch: &mut LogBatch, group: u64) {
        batch.add_command(group, Command::Clean);
        self.groups.insert(group);
    }
}

impl Oplog {
    /// The numbers of the first and the last record of a group; none when it is empty.
    pub(super) fn span(&self, group: u64) -> Option<(u64, u64)> {
        let first = self.engine.first_index(group)?.max(self.stored_first(group));
        let last = self.engine.last_index(group)?;
        Some((first.min(last), last))
    }

    /// 1 for a group that has forgotten nothing, or was written by a release before 0.3.0.
    fn stored_first(&self, group: u64) -> u64 {
        let stored = self.engine.get(group, KEY_FIRST).and_then(|bytes| bytes.try_into().ok());
        stored.map_or(1, u64::from_be_bytes)
    }

    /// Adds to `batch` that no record of a group below `first` counts.
    pub(super) fn set_first(&self, batch: &mut LogBatch, group: u64, first: u64) -> Result<(), OplogError> {
        if first <= self.stored_first(group) {
            return Ok(());
        }
        let put = batch.put(group, KEY_FIRST.to_vec(), first.to_be_bytes().to_vec());
        put.map_err(|error| write_failed("encode the start of a log", error))
    }

    /// Adds to `batch` that a group forgets its records below `first`.
    pub(super) fn forget(&self, batch: &mut LogBatch, group: u64, first: u64) -> Result<(), OplogError> {
        batch.add_command(group, Command::Compact { index: first });
        self.set_first(batch, group, first)
    }

    /// Reads the `wanted` records of a group that it has, up to about `bytes_max` and at least one.
    ///
    /// The engine looks up where records are, and reads them without a lock. If they were forgotten, cut or moved
    /// in between, this looks them up again.
    ///
    /// # Errors
    /// The damage that keeps a record from being read.
    pub(super) fn fetch(
        &self,
        group: u64,
        wanted: RangeInclusive<u64>,
        bytes_max: usize,
    ) -> Result<Fetched, String> {
        let (from, upto) = wanted.into_inner();
        loop {
            let (files, mut records) = (self.first_files(), Vec::new());
            let end = match self.span(group) {
                Some((first, _)) if from < first => return Ok(Fetched::Forgotten { first }),
                Some((_, last)) if from <= last => last.min(upto) + 1,
                Some(_) | None => return Ok(Fetched::Records(records)),
            };
            let fetch =
                || self.engine.fetch_entries_to::<Records>(group, from, end, Some(bytes_max), &mut records);
            match catch_unwind(AssertUnwindSafe(fetch)).map_err(|panic| panic_message(&*panic))? {
                Ok(_) => return Ok(Fetched::Records(records)),
                Err(Error::EntryCompacted | Error::EntryNotFound) => {}
                Err(_) if self.first_files() != files => {}
                Err(error) => return Err(error.to_string()),
            }
        }
    }

    /// The oldest file of appended records and of moved ones. They change whenever a purge deletes a file.
    fn first_files(&self) -> [u64; 2] {
        [LogQueue::Append, LogQueue::Rewrite].map(|queue| self.engine.file_span(queue).0)
    }

    /// Follows a purge that has deleted files. Writes those removals again that the engine may have dropped.
    pub(super) fn settle_removals(&self, removed: &mut Removed) -> Result<(), OplogError> {
        let mut again = Removed::default();
        if removed.may_be_dropped {
            let (writing, mut batch) = (self.begin_write()?, LogBatch::default());
            for group in removed.groups.iter().filter(|group| self.engine.last_index(**group).is_none()) {
                again.add(&mut batch, *group);
            }
            self.write(writing, batch, Fsync::Now, "remove tablets")?;
        }
        *removed = again;
        Ok(())
    }
}
