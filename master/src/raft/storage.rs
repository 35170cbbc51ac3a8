//! The Raft log, its hard state and its snapshots on disk.
//!
//! Invariants:
//! - whatever a persisted message speaks of was synced before, in one batch;
//! - entries are contiguous from `truncated + 1` to `last`;
//! - a snapshot file is whole and verified before the log is cut behind it, and the one
//!   before it goes only then;
//! - a leader's snapshot is called `.incoming` until the log names it: any other one is within the log;
//! - if a synced entry is unreadable or gone, [`Storage::open`] fails: it never gives a shorter log;
//! - every failure to persist is an [`Error`] that ends the process: nothing is tried twice, except on a full
//!   disk, which leaves everything as it was.

use super::reached::Reached;
use super::voters::{conf_state, has_member};
use crate::error::Error;
use crate::identity::{LOG_DIR, write_durably};
use crate::limits::{ENTRIES_CHECKED_BYTES, LOG_FILE_BYTES, LOG_PURGE_BYTES};
use ebla_failpoints::failpoint;
use ebla_kernel::meta::{ClusterId, Command as Meta, SnapshotError, State, decode_snapshot, encode_snapshot};
use ebla_logfiles::{Files, Log, LogError, panic_message};
use protobuf::Message as _;
use protobuf::well_known_types::BytesValue;
use raft::eraftpb::{ConfState, Entry, EntryType, HardState, Snapshot, SnapshotMetadata};
use raft::{GetEntriesContext, RaftState, StorageError};
use raft_engine::{Command, LogBatch, MessageExt, ReadableSize};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};

/// The one group in the log.
const GROUP: u64 = 1;
const KEY_HARD_STATE: &[u8] = b"hard_state";
const KEY_SNAPSHOT: &[u8] = b"snapshot";
const KEY_TRUNCATED: &[u8] = b"truncated";
/// Bytes of the index in front of each entry.
const INDEX_BYTES: usize = 8;

struct LogEntry;

impl MessageExt for LogEntry {
    type Entry = BytesValue;

    fn index(entry: &BytesValue) -> u64 {
        let index = entry.get_value().first_chunk::<INDEX_BYTES>();
        index.map_or(0, |index| u64::from_be_bytes(*index))
    }
}

/// An index and the term of the entry there.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Mark {
    index: u64,
    term: u64,
}

impl Mark {
    fn encode(self) -> Vec<u8> {
        [self.index.to_be_bytes(), self.term.to_be_bytes()].concat()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (index, term) = bytes.split_first_chunk::<8>()?;
        Some(Self { index: u64::from_be_bytes(*index), term: u64::from_be_bytes(term.try_into().ok()?) })
    }
}

/// Log, hard state and snapshots.
pub(crate) struct Storage {
    engine: Log,
    /// The master's directory.
    dir: PathBuf,
    snapshot_dir: PathBuf,
    /// The masters that formed the cluster.
    founders: Vec<u64>,
    /// Who votes after the last snapshot that was read at the start.
    voters: ConfState,
    hard_state: HardState,
    /// The last snapshot on disk.
    snapshot: Mark,
    /// The entry before the first one in the log.
    truncated: Mark,
    last: u64,
    /// What was last noted of how far the log has come.
    reached: Reached,
    /// Whether the last snapshot was found to be unreadable since.
    lacks_snapshot: Cell<bool>,
    /// Where the first command of each format stands in the log.
    formats: BTreeMap<u8, u64>,
}

impl Storage {
    /// Opens the log in a master's directory and gives the state of its last snapshot. `founders` formed the
    /// cluster. A master that has `joined` the group must have a log.
    pub fn open(dir: &Path, founders: Vec<u64>, joined: bool) -> Result<(Self, State), Error> {
        let snapshot_dir = dir.join("snapshots");
        fs::create_dir_all(&snapshot_dir)
            .map_err(Error::io(format!("creating {}", snapshot_dir.display())))?;
        let config = raft_engine::Config {
            dir: dir.join(LOG_DIR).to_string_lossy().into_owned(),
            target_file_size: ReadableSize(LOG_FILE_BYTES),
            purge_threshold: ReadableSize(LOG_PURGE_BYTES),
            ..raft_engine::Config::default()
        };
        let masters = founders.len();
        let damaged =
            |what: &str| Error::Damaged { what: format!("the metadata log is damaged: {what}"), masters };
        let engine = ebla_logfiles::open(config, Files::MaybeReused).map_err(|error| match error {
            LogError::Damaged(what) => damaged(&what),
            LogError::Failed(source) => Error::log("opening")(source),
        })?;
        let mark = |key: &[u8]| match engine.get(GROUP, key) {
            Some(bytes) => Mark::decode(&bytes).ok_or_else(|| damaged("a marker cannot be read")),
            None => Ok(Mark::default()),
        };
        let snapshot = mark(KEY_SNAPSHOT)?;
        let truncated = mark(KEY_TRUNCATED)?;
        let mut hard_state = HardState::default();
        if let Some(bytes) = engine.get(GROUP, KEY_HARD_STATE) {
            hard_state.merge_from_bytes(&bytes).map_err(|_| damaged("the hard state cannot be read"))?;
        }
        let last = engine.last_index(GROUP).unwrap_or(truncated.index).max(truncated.index);
        if engine.first_index(GROUP).is_some_and(|first| first > truncated.index + 1)
            || last < hard_state.commit
        {
            return Err(damaged("entries are missing"));
        }
        let mut storage = Self {
            engine,
            dir: dir.to_owned(),
            snapshot_dir,
            founders,
            voters: ConfState::default(),
            hard_state,
            snapshot,
            truncated,
            last,
            reached: Reached::read(dir)?,
            lacks_snapshot: Cell::new(false),
            formats: BTreeMap::new(),
        };
        storage.check_end(joined)?;
        storage.check_entries()?;
        storage.take_incoming()?;
        let state = storage.load_state()?;
        storage.voters = conf_state(&state, &storage.founders);
        Ok((storage, state))
    }

    /// Looks whether the log still has what other files of the directory prove that it had.
    fn check_end(&self, joined: bool) -> Result<(), Error> {
        let damaged = |what: String| Err(Error::Damaged { what, masters: self.founders.len() });
        let has = |key: &[u8]| self.engine.get(GROUP, key).is_some();
        if joined && self.last == 0 && !has(KEY_HARD_STATE) && !has(KEY_TRUNCATED) {
            return damaged(format!("{} has lost its metadata log", self.dir.display()));
        }
        let held = self.newest_snapshot()?;
        if held > self.last {
            let last = self.last;
            return damaged(format!(
                "the metadata log is damaged: it ends at entry {last}, and a snapshot has entry {held}"
            ));
        }
        match self.reached.lost(&self.hard_state, self.last) {
            Some(lost) => damaged(format!("the metadata log is damaged: {lost}")),
            None => Ok(()),
        }
    }

    /// Index of the newest snapshot file, named by the log or not; 0 if there is none.
    fn newest_snapshot(&self) -> Result<u64, Error> {
        let doing = || format!("reading {}", self.snapshot_dir.display());
        let mut newest = 0;
        for entry in fs::read_dir(&self.snapshot_dir).map_err(Error::io(doing()))? {
            let name = entry.map_err(Error::io(doing()))?.file_name();
            let mark = name.to_str().and_then(|name| name.strip_suffix(".snapshot")?.split_once('-'));
            newest = newest.max(mark.and_then(|(index, _)| index.parse().ok()).unwrap_or(0));
        }
        Ok(newest)
    }

    /// Gives a leader's snapshot its final name, once the log names it.
    fn take_incoming(&self) -> Result<(), Error> {
        let path = self.snapshot_path(self.snapshot);
        let doing = || format!("writing {}", path.display());
        match ebla_durable::take_place(&self.snapshot_dir.join(incoming_name(self.snapshot)), &path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            renamed => renamed.map_err(Error::io(doing())),
        }
    }

    /// Makes an empty log one that has begun. It comes before this master joins its group: from then on
    /// an empty log is a lost one.
    pub fn begin(&self) -> Result<(), Error> {
        let mut batch = LogBatch::default();
        put(&mut batch, KEY_TRUNCATED, self.truncated.encode())?;
        self.write(&mut batch, true)
    }

    /// Notes how far the log has come, if it has come further. Without the note a start sees less; so a
    /// failure ends nothing.
    pub fn note_reached(&mut self) {
        let reached = Reached::new(&self.hard_state, self.last);
        if reached == self.reached {
            return;
        }
        match reached.store(&self.dir) {
            Ok(()) => self.reached = reached,
            Err(error) => tracing::warn!(%error, "cannot record the position of the metadata log"),
        }
    }

    /// Does the same at once if the term or the vote has changed.
    pub fn note_vote(&mut self) {
        if !self.reached.has_same_vote(Reached::new(&self.hard_state, self.last)) {
            self.note_reached();
        }
    }

    /// The last entry that is known to be committed and is here.
    pub fn committed(&self) -> u64 {
        self.hard_state.commit.min(self.last)
    }

    /// Reads every entry once: the engine has only looked where they are.
    fn check_entries(&mut self) -> Result<(), Error> {
        let mut next = self.truncated.index + 1;
        while next <= self.last {
            let read = self.fetch(next, self.last + 1, Some(ENTRIES_CHECKED_BYTES)).map_err(|error| {
                let what =
                    format!("the metadata log is damaged: an entry from {next} on cannot be read: {error}");
                Error::Damaged { what, masters: self.founders.len() }
            })?;
            self.note_formats(&read);
            next += read.len() as u64;
        }
        Ok(())
    }

    /// Entries from `low` to below `high`: one, and more up to about `bytes_max`.
    fn fetch(&self, low: u64, high: u64, bytes_max: Option<usize>) -> Result<Vec<Entry>, String> {
        let mut records = Vec::new();
        let fetch = || self.engine.fetch_entries_to::<LogEntry>(GROUP, low, high, bytes_max, &mut records);
        catch_unwind(AssertUnwindSafe(fetch))
            .map_err(|panic| panic_message(&*panic))?
            .map_err(|error| error.to_string())?;
        let entries: Option<Vec<Entry>> = records.iter().map(decode_entry).collect();
        entries
            .filter(|entries| !entries.is_empty() || low == high)
            .ok_or_else(|| "it is not an entry".to_owned())
    }

    /// The newest format of a command in the log, applied or not; 0 if there is none.
    pub fn command_format(&self) -> u8 {
        self.formats.last_key_value().map_or(0, |(format, _)| *format)
    }

    fn note_formats(&mut self, entries: &[Entry]) {
        for entry in entries.iter().filter(|entry| entry.entry_type == EntryType::EntryNormal as i32) {
            if let Some(format) = entry.data.first() {
                let first = self.formats.entry(*format).or_insert(entry.index);
                *first = entry.index.min(*first);
            }
        }
    }

    /// The cluster that the log belongs to, by its first entries; none when they are gone: the snapshot says
    /// it.
    pub fn cluster_of_log(&self) -> Option<ClusterId> {
        let first = self.fetch(self.truncated.index + 1, self.last + 1, Some(ENTRIES_CHECKED_BYTES)).ok()?;
        first.iter().find_map(|entry| match Meta::decode(&entry.data) {
            Ok(Meta::InitCluster { cluster_id, .. }) => Some(cluster_id),
            Ok(_) | Err(_) => None,
        })
    }

    /// Index of the last snapshot.
    pub fn snapshot_index(&self) -> u64 {
        self.snapshot.index
    }

    /// Whether the last snapshot must be written again, because it cannot be read.
    pub fn lacks_snapshot(&self) -> bool {
        self.lacks_snapshot.get()
    }

    /// Writes entries and hard state in one synced batch.
    pub fn append(&mut self, entries: &[Entry], hard_state: Option<&HardState>) -> Result<(), Error> {
        let mut batch = LogBatch::default();
        self.put_entries(&mut batch, entries)?;
        if let Some(hard_state) = hard_state {
            self.put_hard_state(&mut batch, hard_state.clone())?;
        }
        failpoint!("master.append");
        self.write(&mut batch, true)?;
        failpoint!("master.appended");
        if let Some(entry) = entries.last() {
            self.last = entry.index;
        }
        Ok(())
    }

    /// Remembers how far the log is committed; not synced, as it can be learned again.
    pub fn note_commit(&mut self, commit: u64) -> Result<(), Error> {
        let mut batch = LogBatch::default();
        let hard_state = HardState { commit, ..self.hard_state.clone() };
        self.put_hard_state(&mut batch, hard_state)?;
        self.write(&mut batch, false)
    }

    /// Takes a leader's snapshot in place of the whole log. The entries and the hard state of
    /// the same step go into the same batch.
    pub fn install(
        &mut self,
        snapshot: &Snapshot,
        entries: &[Entry],
        hard_state: Option<&HardState>,
    ) -> Result<(), Error> {
        let metadata = snapshot.metadata.clone().unwrap_or_default();
        let mark = Mark { index: metadata.index, term: metadata.term };
        failpoint!("master.install.write");
        self.write_snapshot(&incoming_name(mark), &snapshot.data)?;
        failpoint!("master.install.mark");
        let mut batch = LogBatch::default();
        batch.add_command(GROUP, Command::Clean);
        put(&mut batch, KEY_SNAPSHOT, mark.encode())?;
        put(&mut batch, KEY_TRUNCATED, mark.encode())?;
        let hard_state = hard_state.unwrap_or(&self.hard_state).clone();
        let commit = hard_state.commit.max(mark.index);
        self.put_hard_state(&mut batch, HardState { commit, ..hard_state })?;
        self.last = mark.index;
        self.formats.clear();
        self.put_entries(&mut batch, entries)?;
        self.write(&mut batch, true)?;
        failpoint!("master.install.done");
        self.lacks_snapshot.set(false);
        self.snapshot = mark;
        self.take_incoming()?;
        self.truncated = mark;
        self.last = entries.last().map_or(mark.index, |entry| entry.index);
        self.remove_old_snapshots()
    }

    /// Keeps the state after `index` as a snapshot and cuts the log, `kept` entries behind it.
    pub fn compact(&mut self, index: u64, data: &[u8], kept: u64) -> Result<(), Error> {
        let mark = Mark { index, term: self.term_at(index)? };
        failpoint!("master.snapshot.write");
        self.write_snapshot(&snapshot_name(mark), data)?;
        failpoint!("master.snapshot.mark");
        // The engine's rewrite files may hold a longer tail that was replaced. Only a live entry cuts it at a start.
        let cut = index.saturating_sub(kept.max(1)).max(self.truncated.index);
        let truncated = Mark { index: cut, term: self.term_at(cut)? };
        let mut batch = LogBatch::default();
        put(&mut batch, KEY_SNAPSHOT, mark.encode())?;
        put(&mut batch, KEY_TRUNCATED, truncated.encode())?;
        let commit = self.hard_state.commit.max(index);
        self.put_hard_state(&mut batch, HardState { commit, ..self.hard_state.clone() })?;
        batch.add_command(GROUP, Command::Compact { index: cut + 1 });
        self.write(&mut batch, true)?;
        self.snapshot = mark;
        self.truncated = truncated;
        self.lacks_snapshot.set(false);
        failpoint!("master.snapshot.tidy");
        self.remove_old_snapshots()?;
        failpoint!("master.snapshot.done");
        self.engine.purge_expired_files().map_err(Error::log("purging"))?;
        Ok(())
    }

    fn term_at(&self, index: u64) -> Result<u64, Error> {
        raft::Storage::term(self, index).map_err(Error::Raft)
    }

    fn put_entries(&mut self, batch: &mut LogBatch, entries: &[Entry]) -> Result<(), Error> {
        let Some(first) = entries.first() else { return Ok(()) };
        assert!(first.index <= self.last + 1, "the log has no hole");
        assert!(first.index > self.truncated.index, "what a snapshot holds is not written again");
        let records = entries.iter().map(encode_entry).collect::<Result<Vec<_>, _>>()?;
        // They take the place of all entries from there on.
        self.formats.retain(|_, at| *at < first.index);
        self.note_formats(entries);
        batch.add_entries::<LogEntry>(GROUP, &records).map_err(Error::log("appending"))
    }

    fn put_hard_state(&mut self, batch: &mut LogBatch, hard_state: HardState) -> Result<(), Error> {
        let bytes = hard_state.write_to_bytes().map_err(Error::log("encoding the hard state"))?;
        put(batch, KEY_HARD_STATE, bytes)?;
        self.hard_state = hard_state;
        Ok(())
    }

    fn write(&self, batch: &mut LogBatch, sync: bool) -> Result<(), Error> {
        self.engine.write(batch, sync).map_err(Error::log("writing"))?;
        Ok(())
    }

    fn load_state(&self) -> Result<State, Error> {
        if self.snapshot == Mark::default() {
            return Ok(State::default());
        }
        let (_, state) = self.read_snapshot()?;
        Ok(state)
    }

    fn snapshot_path(&self, mark: Mark) -> PathBuf {
        self.snapshot_dir.join(snapshot_name(mark))
    }

    /// The last snapshot as bytes, and the state that it holds.
    fn read_snapshot(&self) -> Result<(Vec<u8>, State), Error> {
        let path = self.snapshot_path(self.snapshot);
        let damaged = |why: &dyn std::fmt::Display| Error::Damaged {
            what: format!("the metadata snapshot {} is damaged: {why}", path.display()),
            masters: self.founders.len(),
        };
        let bytes = match fs::read(&path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == ErrorKind::NotFound => return Err(damaged(&"it is gone")),
            Err(error) => return Err(Error::io(format!("reading {}", path.display()))(error)),
        };
        match decode_snapshot(&bytes) {
            Ok(state) if state.applied() == self.snapshot.index => Ok((bytes, state)),
            Ok(_) => Err(damaged(&"it is a different one")),
            Err(error @ SnapshotError::UnknownFormat(_)) => Err(Error::Corrupt(error.to_string())),
            Err(error) => Err(damaged(&error)),
        }
    }

    /// Writes a snapshot file and reads it back whole.
    fn write_snapshot(&self, name: &str, data: &[u8]) -> Result<(), Error> {
        write_durably(&self.snapshot_dir, name, data)?;
        let path = self.snapshot_dir.join(name);
        let stored = fs::read(&path).map_err(Error::io(format!("reading {}", path.display())))?;
        decode_snapshot(&stored).map_err(|error| Error::Corrupt(format!("{}: {error}", path.display())))?;
        Ok(())
    }

    fn remove_old_snapshots(&self) -> Result<(), Error> {
        let doing = || format!("tidying {}", self.snapshot_dir.display());
        let kept = snapshot_name(self.snapshot);
        for entry in fs::read_dir(&self.snapshot_dir).map_err(Error::io(doing()))? {
            let entry = entry.map_err(Error::io(doing()))?;
            if entry.file_name() != kept.as_str() {
                fs::remove_file(entry.path()).map_err(Error::io(doing()))?;
            }
        }
        Ok(())
    }
}

/// Writes the log of master `id`, which alone votes and begins with `state`.
pub(crate) fn begin_with(dir: &Path, id: u64, state: &State) -> Result<(), Error> {
    let (mut storage, _) = Storage::open(dir, vec![id], false)?;
    let (index, term) = (state.applied(), 1);
    let metadata = SnapshotMetadata { index, term, conf_state: Some(conf_state(state, &[id])) };
    let snapshot = Snapshot { data: encode_snapshot(state), metadata: Some(metadata) };
    storage.install(&snapshot, &[], Some(&HardState { term, vote: 0, commit: index }))
}

fn snapshot_name(mark: Mark) -> String {
    format!("{:020}-{:020}.snapshot", mark.index, mark.term)
}

fn incoming_name(mark: Mark) -> String {
    format!("{:020}-{:020}.incoming", mark.index, mark.term)
}

/// A record of the running log that cannot be read: its next start says what to do.
fn unreadable(what: &str) -> Error {
    Error::Corrupt(format!("cannot read an entry of the metadata log ({what}): restart this master"))
}

fn put(batch: &mut LogBatch, key: &[u8], value: Vec<u8>) -> Result<(), Error> {
    batch.put(GROUP, key.to_vec(), value).map_err(Error::log("writing"))
}

fn encode_entry(entry: &Entry) -> Result<BytesValue, Error> {
    let mut value = entry.index.to_be_bytes().to_vec();
    value.extend(entry.write_to_bytes().map_err(Error::log("encoding an entry"))?);
    let mut record = BytesValue::new();
    record.set_value(value);
    Ok(record)
}

fn decode_entry(record: &BytesValue) -> Option<Entry> {
    let mut entry = Entry::default();
    entry.merge_from_bytes(record.get_value().get(INDEX_BYTES..)?).ok()?;
    Some(entry)
}

/// An error that the library passes through.
fn storage_error(error: impl std::error::Error + Send + Sync + 'static) -> raft::Error {
    raft::Error::Store(StorageError::Other(Box::new(error)))
}

impl raft::Storage for Storage {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState { hard_state: self.hard_state.clone(), conf_state: self.voters.clone() })
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low <= self.truncated.index {
            return Err(raft::Error::Store(StorageError::Compacted));
        }
        if high > self.last + 1 {
            return Err(raft::Error::Store(StorageError::Unavailable));
        }
        let max_size = max_size.into().map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX));
        self.fetch(low, high, max_size).map_err(|error| storage_error(unreadable(&error)))
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        if index == self.truncated.index {
            return Ok(self.truncated.term);
        }
        if index == self.snapshot.index {
            return Ok(self.snapshot.term);
        }
        if index < self.truncated.index {
            return Err(raft::Error::Store(StorageError::Compacted));
        }
        let record = self.engine.get_entry::<LogEntry>(GROUP, index).map_err(storage_error)?;
        match record.as_ref().map(decode_entry) {
            Some(Some(entry)) => Ok(entry.term),
            Some(None) => Err(storage_error(unreadable("it is not an entry"))),
            None => Err(raft::Error::Store(StorageError::Unavailable)),
        }
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.truncated.index + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.last)
    }

    fn snapshot(&self, request_index: u64, to: u64) -> raft::Result<Snapshot> {
        let unavailable = || raft::Error::Store(StorageError::SnapshotTemporarilyUnavailable);
        if self.snapshot == Mark::default() || self.snapshot.index < request_index {
            return Err(unavailable());
        }
        let (data, state) = self.read_snapshot().map_err(|error| {
            // The state is in memory, too: another snapshot is written.
            tracing::error!(%error, "cannot send the last snapshot to another master");
            self.lacks_snapshot.set(true);
            unavailable()
        })?;
        let voters = conf_state(&state, &self.founders);
        if !has_member(&voters, to) {
            // The master was taken in since, and would ignore this one: another snapshot is written.
            self.lacks_snapshot.set(true);
            return Err(unavailable());
        }
        let metadata = SnapshotMetadata {
            index: self.snapshot.index,
            term: self.snapshot.term,
            conf_state: Some(voters),
        };
        Ok(Snapshot { data, metadata: Some(metadata) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ebla_kernel::meta::apply;
    use raft::Storage as _;

    fn entry(index: u64, term: u64) -> Entry {
        Entry { index, term, data: vec![index as u8; 10], ..Entry::default() }
    }

    fn open(dir: &Path) -> (Storage, State) {
        Storage::open(dir, vec![1], false).unwrap()
    }

    fn state_at(index: u64) -> State {
        let mut state = State::default();
        let command = Meta::InitCluster { cluster_id: ClusterId(7), masters: BTreeMap::new() };
        apply(&mut state, index, command);
        state
    }

    fn read(storage: &Storage, low: u64, high: u64) -> raft::Result<Vec<Entry>> {
        storage.entries(low, high, None, GetEntriesContext::empty(false))
    }

    #[test]
    fn log_and_hard_state_survive_a_restart_and_tails_are_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let (mut storage, _) = open(dir.path());
        assert_eq!(storage.last_index().unwrap(), 0);
        let hard_state = HardState { term: 3, vote: 1, commit: 2 };
        storage.append(&[entry(1, 1), entry(2, 1), entry(3, 1)], Some(&hard_state)).unwrap();
        assert_eq!(storage.command_format(), 3);
        storage.append(&[entry(2, 3)], None).unwrap();
        assert_eq!(storage.command_format(), 2);
        drop(storage);
        let (storage, _) = open(dir.path());
        assert_eq!(storage.command_format(), 2);
        assert_eq!(storage.last_index().unwrap(), 2);
        assert_eq!(read(&storage, 1, 3).unwrap(), [entry(1, 1), entry(2, 3)]);
        assert_eq!(storage.initial_state().unwrap().hard_state, hard_state);
        assert_eq!(storage.term(2).unwrap(), 3);
    }

    #[test]
    fn the_log_is_cut_behind_a_snapshot() {
        let dir = tempfile::tempdir().unwrap();
        let (mut storage, _) = open(dir.path());
        let entries: Vec<Entry> = (1..=20).map(|index| entry(index, 2)).collect();
        storage.append(&entries, None).unwrap();
        storage.compact(15, &encode_snapshot(&state_at(15)), 5).unwrap();
        drop(storage);
        let (storage, state) = open(dir.path());
        assert_eq!(state, state_at(15));
        assert_eq!((storage.first_index().unwrap(), storage.last_index().unwrap()), (11, 20));
        assert_eq!(storage.term(10).unwrap(), 2);
        assert!(storage.initial_state().unwrap().hard_state.commit >= 15);
        assert_eq!(read(&storage, 11, 21).unwrap().len(), 10);
        assert!(matches!(read(&storage, 10, 12), Err(raft::Error::Store(StorageError::Compacted))));
        assert_eq!(storage.snapshot(0, 1).unwrap().metadata.unwrap().index, 15);
        // A snapshot from before a master was taken in would not make it a member.
        assert!(storage.snapshot(0, 2).is_err() && storage.lacks_snapshot());
    }

    #[test]
    fn a_tail_that_was_moved_and_then_replaced_stays_away() {
        for kept in [0, 2] {
            let dir = tempfile::tempdir().unwrap();
            let (mut storage, _) = open(dir.path());
            let purge =
                |storage: &Storage| storage.engine.purge_manager().must_rewrite_append_queue(None, None);
            storage.append(&(1..=20).map(|index| entry(index, 1)).collect::<Vec<_>>(), None).unwrap();
            purge(&storage);
            storage.append(&(9..=12).map(|index| entry(index, 2)).collect::<Vec<_>>(), None).unwrap();
            storage.compact(12, &encode_snapshot(&state_at(12)), kept).unwrap();
            purge(&storage);
            drop(storage);
            let (storage, _) = open(dir.path());
            assert_eq!((storage.last_index().unwrap(), storage.term(12).unwrap()), (12, 2));
            assert!(matches!(storage.term(9), Err(raft::Error::Store(StorageError::Compacted))));
        }
    }

    #[test]
    fn a_snapshot_replaces_the_log_and_appending_goes_on_behind_it() {
        let dir = tempfile::tempdir().unwrap();
        let (mut storage, _) = open(dir.path());
        storage.append(&[entry(1, 1), entry(2, 1)], None).unwrap();
        let metadata = SnapshotMetadata { index: 50, term: 4, conf_state: None };
        let data = encode_snapshot(&state_at(50));
        storage.install(&Snapshot { data, metadata: Some(metadata) }, &[], None).unwrap();
        storage.append(&[entry(51, 4)], None).unwrap();
        drop(storage);
        let (storage, state) = open(dir.path());
        assert_eq!(state.applied(), 50);
        assert_eq!((storage.first_index().unwrap(), storage.last_index().unwrap()), (51, 51));
        assert_eq!(read(&storage, 51, 52).unwrap(), [entry(51, 4)]);
    }

    /// A log of one batch per entry, closed again, and its last file.
    fn written(dir: &Path) -> PathBuf {
        let (mut storage, _) = open(dir);
        let hard_state = HardState { term: 1, vote: 1, commit: 0 };
        (1..=8).for_each(|index| storage.append(&[entry(index, 1)], Some(&hard_state)).unwrap());
        drop(storage);
        let files = fs::read_dir(dir.join("log")).unwrap().map(|file| file.unwrap().path());
        files.filter(|path| path.extension().is_some_and(|extension| extension == "raftlog")).max().unwrap()
    }

    fn refusal(dir: &Path, voters: Vec<u64>) -> Option<String> {
        Storage::open(dir, voters, false).err().map(|error| error.to_string())
    }

    #[test]
    fn every_flipped_bit_of_the_log_is_refused_and_a_torn_tail_is_cut() {
        let dir = tempfile::tempdir().unwrap();
        let path = written(dir.path());
        let whole = fs::read(&path).unwrap();
        for at in (0..whole.len()).step_by(3) {
            let mut flipped = whole.clone();
            flipped[at] ^= 1 << (at % 8);
            fs::write(&path, &flipped).unwrap();
            let refused = refusal(dir.path(), vec![1, 2, 3]).unwrap_or_else(|| panic!("byte {at} is taken"));
            assert!(refused.contains("damaged") && refused.contains("other masters continue"), "{refused}");
            assert_eq!(fs::read(&path).unwrap(), flipped, "a refusal changes nothing");
        }
        assert!(refusal(dir.path(), vec![1]).unwrap().contains("masters rebuild"));
        fs::write(&path, &whole[..whole.len() - 5]).unwrap();
        assert_eq!(open(dir.path()).0.last_index().unwrap(), 7);
    }

    #[test]
    fn a_log_that_lacks_committed_entries_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let (mut storage, _) = open(dir.path());
        storage.append(&[entry(1, 1)], Some(&HardState { term: 1, vote: 1, commit: 5 })).unwrap();
        drop(storage);
        assert!(refusal(dir.path(), vec![1, 2, 3]).unwrap().contains("entries are missing"));
    }

    #[test]
    fn a_damaged_snapshot_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let (mut storage, _) = open(dir.path());
        storage.append(&[entry(1, 1)], None).unwrap();
        storage.compact(1, &encode_snapshot(&state_at(1)), 0).unwrap();
        let path = storage.snapshot_path(storage.snapshot);
        drop(storage);
        let mut bytes = fs::read(&path).unwrap();
        *bytes.last_mut().unwrap() ^= 1;
        fs::write(&path, bytes).unwrap();
        assert!(refusal(dir.path(), vec![1]).unwrap().contains("damaged"));
    }

    #[test]
    fn an_empty_log_is_a_lost_one_as_soon_as_it_had_begun() {
        let dir = tempfile::tempdir().unwrap();
        let open = || Storage::open(dir.path(), vec![1], true);
        assert!(open().err().unwrap().to_string().contains("has lost its metadata log"));
        // It ended after it joined and before it wrote an entry.
        Storage::open(dir.path(), vec![1], false).unwrap().0.begin().unwrap();
        assert_eq!(open().unwrap().0.last, 0);
    }

    #[test]
    fn a_log_that_ends_before_its_snapshot_or_its_note_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let (mut storage, _) = open(dir.path());
        let hard_state = HardState { term: 1, vote: 1, commit: 3 };
        storage.append(&[entry(1, 1), entry(2, 1), entry(3, 1)], Some(&hard_state)).unwrap();
        storage.note_reached();
        storage.compact(3, &encode_snapshot(&state_at(3)), 3).unwrap();
        drop(storage);
        fs::remove_dir_all(dir.path().join(LOG_DIR)).unwrap();
        assert!(refusal(dir.path(), vec![1]).unwrap().contains("a snapshot has entry 3"));
        fs::remove_dir_all(dir.path().join("snapshots")).unwrap();
        assert!(refusal(dir.path(), vec![1]).unwrap().contains("it ends at entry 0, and had entry 3"));
    }

    #[test]
    fn a_leaders_snapshot_counts_only_once_the_log_names_it() {
        let dir = tempfile::tempdir().unwrap();
        let (storage, _) = open(dir.path());
        let (mark, data) = (Mark { index: 50, term: 4 }, encode_snapshot(&state_at(50)));
        storage.write_snapshot(&incoming_name(mark), &data).unwrap();
        drop(storage);
        let (mut storage, state) = open(dir.path());
        assert_eq!(state, State::default());
        let metadata = SnapshotMetadata { index: 50, term: 4, conf_state: None };
        storage.install(&Snapshot { data, metadata: Some(metadata) }, &[], None).unwrap();
        // It ended before the file got its name.
        fs::rename(storage.snapshot_path(mark), storage.snapshot_dir.join(incoming_name(mark))).unwrap();
        drop(storage);
        assert_eq!(open(dir.path()).1.applied(), 50);
    }
}
