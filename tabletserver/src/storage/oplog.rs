//! The log of a server: one stream of checksummed records shared by all its tablets.
//!
//! A group of appends for any number of tablets is one write and one fsync. The engine below
//! is `raft-engine`; it is named nowhere else. Invariants:
//! - the records of a tablet are consecutive: a hole is refused before anything is written;
//! - an append at or below the end cuts the tail, but only when the caller says so;
//! - a purge holds up only cuts, removals, and the changes of journals that come with a removal;
//! - entries that were cut, forgotten or removed stay away after a restart (`oplog/groups.rs`);
//! - after a failed fsync nothing is appended any more: the content of the disk is unknown;
//! - damage before the last record is an error of [`Oplog::open`], never a shorter log.
//!
//! The logs of tables in memory are in `oplog/memory.rs`, journals in `oplog/journals.rs`.
//!
//! A record is stored as `seq (8 bytes BE) · entry` (`kernel::entry`), see `docs/internals/formats.md`.
//! The log does not know epochs, quorums or what was flushed: its callers say what may go.

mod groups;
mod journals;
pub mod limits;
mod memory;

pub use journals::JournalChange;

use crate::host::full_disk::Patience;
use crate::limits::{
    OPLOG_COMPRESS_BYTES, OPLOG_FILE_BYTES_DEFAULT, OPLOG_GROUP_BYTES_MAX, OPLOG_LZ4_ACCELERATION,
    OPLOG_PURGE_BYTES_DEFAULT, OPLOG_RECOVERY_THREADS,
};
use crate::storage::identity::IdentityError;
use crate::storage::marks::Marks;
use bytes::Bytes;
use ebla_kernel::entry::{Entry, EntryError};
use ebla_kernel::ids::{Seq, TabletId};
use ebla_logfiles::{Extent, Follower, Log, LogError, Reach, first_file, is_disk_full, panic_message};
use groups::{Fetched, Removed};
use journals::is_journal;
use memory::MemoryLog;
use protobuf::well_known_types::BytesValue;
use raft_engine::{Config, LogBatch, MessageExt, ReadableSize};
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

/// Settings of the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OplogConfig {
    /// Size of one file in bytes.
    pub file_bytes: u64,
    /// Bytes of log below which a purge does nothing; at least `file_bytes`.
    pub purge_bytes: u64,
    /// What the log had once; without that it is damaged.
    pub wanted: Extent,
}

impl OplogConfig {
    /// Settings with which a purge can bring the log below `bytes_max`.
    #[must_use]
    pub fn within(bytes_max: u64) -> Self {
        let file_bytes =
            (bytes_max / limits::FILES_WITHIN_LIMIT).clamp(limits::FILE_BYTES_MIN, OPLOG_FILE_BYTES_DEFAULT);
        let purge_bytes = file_bytes * (OPLOG_PURGE_BYTES_DEFAULT / OPLOG_FILE_BYTES_DEFAULT);
        Self { file_bytes, purge_bytes, ..Self::default() }
    }
}

impl Default for OplogConfig {
    fn default() -> Self {
        Self {
            file_bytes: OPLOG_FILE_BYTES_DEFAULT,
            purge_bytes: OPLOG_PURGE_BYTES_DEFAULT,
            wanted: Extent::default(),
        }
    }
}

/// An error of the log.
#[derive(Debug, thiserror::Error)]
pub enum OplogError {
    /// Records are broken that were synced. The server refuses to start and removes nothing
    /// (`docs/internals/decisions/damage.md`).
    #[error("the log is damaged: {what}; the server does not use it: {}", crate::host::way_back::WAY_BACK)]
    Damaged {
        /// What was found.
        what: String,
    },
    /// The append does not continue the tablet's log. Nothing was written.
    #[error("append of {tablet} at {got} does not continue its log, which needs {want}")]
    NotContiguous {
        /// The tablet.
        tablet: TabletId,
        /// Where the append, or the record within it, stands.
        got: Seq,
        /// Where it should stand.
        want: Seq,
    },
    /// More bytes than one group may bring. Nothing was written.
    #[error("a group of {bytes} bytes is above the limit of {OPLOG_GROUP_BYTES_MAX}: append it in parts")]
    GroupTooLarge {
        /// How many there were.
        bytes: usize,
    },
    /// A write failed. How much of the group is in the log is unknown until the log is opened again.
    #[error("the log failed to {tried}")]
    Write {
        /// What was tried.
        tried: &'static str,
        /// What the engine said.
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// An fsync failed, now or earlier. Final: the process must end.
    #[error("the log could not be synced ({what}): the server stops; check its disk before you restart it")]
    SyncFailed {
        /// What the engine said.
        what: String,
    },
    /// The entries were purged.
    #[error("entries of {tablet} from {from} were purged, its log begins at {first}: bootstrap instead")]
    Purged {
        /// The tablet.
        tablet: TabletId,
        /// What was asked for.
        from: Seq,
        /// What is left.
        first: Seq,
    },
    /// A newer version wrote a record.
    #[error("a log record has format {format}: use a newer ebla")]
    NewerFormat {
        /// Its format.
        format: u8,
    },
    /// The log cannot be opened for another reason than damage.
    #[error("the log in {dir} cannot be opened")]
    Open {
        /// The directory.
        dir: String,
        /// Why.
        source: Box<dyn std::error::Error + Send + Sync>,
    },
}

/// Whether an append waits for the disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fsync {
    /// Durable on return.
    Now,
    /// Durable some time later: the explicit opt-out.
    Later,
}

/// Whether an append may drop what stands at and above its first record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Tail {
    /// It continues the log.
    Continue,
    /// It cuts the log there first.
    Cut,
}

/// Entries for one tablet.
#[derive(Clone, Debug)]
pub struct Append<'a> {
    /// The tablet.
    pub tablet: TabletId,
    /// Whether they may replace a tail.
    pub tail: Tail,
    /// Consecutive entries. A tablet without entries may begin at any sequence number.
    pub entries: Vec<&'a Arc<Logged>>,
    /// The records of the first of them, if the caller has them already.
    pub records: &'a [Record],
}

impl<'a> Append<'a> {
    /// Entries that the log encodes itself.
    #[must_use]
    pub fn new(tablet: TabletId, tail: Tail, entries: Vec<&'a Arc<Logged>>) -> Self {
        Self { tablet, tail, entries, records: &[] }
    }

    /// The numbers of the entries. They come from the records where possible, because the log reads those anyway.
    fn seqs(&self) -> impl Iterator<Item = Seq> {
        let encoded = self.records.iter().map(|record| Seq(Records::index(record)));
        encoded.chain(self.entries.iter().skip(self.records.len()).map(|logged| logged.entry.seq()))
    }
}

/// An entry as the files of the log hold it.
pub type Record = BytesValue;

/// An entry on its way to the log and to other copies; encoded once for all these copies.
#[derive(Debug)]
pub struct Logged {
    /// The entry.
    pub entry: Entry,
    bytes: OnceLock<Bytes>,
}

impl Logged {
    /// The entry as a log record and a frame carry it.
    pub fn bytes(&self) -> &Bytes {
        self.bytes.get_or_init(|| self.entry.encode().into())
    }

    /// Encodes its record.
    pub fn record(&self) -> Record {
        let (mut record, seq) = (Record::new(), self.entry.seq().0.to_be_bytes());
        record.set_value(match self.bytes.get() {
            Some(bytes) => [&seq[..], bytes].concat(),
            None => self.entry.encode_behind(&seq),
        });
        record
    }
}

impl From<Entry> for Logged {
    fn from(entry: Entry) -> Self {
        Self { entry, bytes: OnceLock::new() }
    }
}

/// The log of a server.
pub struct Oplog {
    engine: Log,
    /// The logs of tablets that live in memory.
    memory: MemoryLog,
    /// One writer at a time: the records behind a record were written after its fsync. It holds an empty batch
    /// for the next append, because a new buffer costs page faults and copies.
    writer: Mutex<Option<LogBatch>>,
    /// Held by a purge, a cut and a removal, before `writer`. The engine would put entries that it moves into a log
    /// that was removed meanwhile, and it panics if the log was cut below them.
    purging: Mutex<Removed>,
    /// Up to where the log is written.
    written: Arc<Follower>,
    /// Up to where this process has synced it.
    synced: Mutex<Reach>,
    /// How far the log reached at the start.
    found: Extent,
    /// Bytes of log above which old files may go.
    purge_bytes: u64,
    /// Where it is noted how far the log reaches.
    marks: OnceLock<Marks>,
    /// The last file that was noted there by this process.
    marked_file: AtomicU64,
    /// See [`Self::entries_on_disk`].
    entries: AtomicU64,
    failed: AtomicBool,
    patience: Patience,
}

impl Oplog {
    /// Opens the log in `dir`, creating it if there is none. A torn last record is cut.
    ///
    /// # Errors
    /// `Damaged` when a record is broken that others follow, or the end is gone; `Open` otherwise.
    pub fn open(dir: &Path, config: &OplogConfig) -> Result<Self, OplogError> {
        let config_of_engine = engine_config(dir, config);
        let purge_bytes = config_of_engine.purge_threshold.0;
        let opened = ebla_logfiles::open_whole(config_of_engine, config.wanted);
        let ebla_logfiles::Opened { engine, written, found } = opened.map_err(|error| match error {
            LogError::Damaged(what) => OplogError::Damaged { what },
            LogError::Failed(source) => OplogError::Open { dir: dir.display().to_string(), source },
        })?;
        let oplog = Self {
            engine,
            memory: MemoryLog::default(),
            writer: Mutex::default(),
            purging: Mutex::default(),
            written,
            synced: Mutex::default(),
            found,
            purge_bytes,
            marks: OnceLock::new(),
            marked_file: AtomicU64::new(0),
            entries: AtomicU64::new(0),
            failed: AtomicBool::new(false),
            patience: Patience::new(dir),
        };
        oplog.count_entries();
        Ok(oplog)
    }

    /// How long callers wait for space when a full disk refuses their writes.
    #[must_use]
    pub fn patience(&self) -> &Patience {
        &self.patience
    }

    /// Notes in `marks` from now on how far the log reaches, and with which file it begins.
    ///
    /// # Errors
    /// `Write` when the latter is not noted.
    pub fn keep_marks(&self, marks: Marks) -> Result<(), OplogError> {
        // The first ones stay.
        let _ = self.marks.set(marks);
        self.note_first_file(first_file(&self.engine))
    }

    /// Notes that no file before this one is needed, and none from there on may be missing; 0 while some may
    /// go.
    fn note_first_file(&self, number: u64) -> Result<(), OplogError> {
        let Some(marks) = self.marks.get() else { return Ok(()) };
        marks.note_first_file(number).map_err(not_noted)
    }

    /// How far the log reached at the start.
    #[must_use]
    pub fn found(&self) -> Extent {
        self.found
    }

    /// Up to where this process has synced the log. It waits for no write.
    #[must_use]
    pub fn synced(&self) -> Reach {
        *self.synced.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes how far the log is durable, so that a start can tell when that is gone.
    ///
    /// # Errors
    /// `Write` when it is not noted, `SyncFailed`.
    pub fn mark(&self) -> Result<(), OplogError> {
        let Some(marks) = self.marks.get() else { return Ok(()) };
        drop(self.begin_write()?);
        let synced = self.synced();
        marks.note(synced).map_err(not_noted)?;
        self.marked_file.fetch_max(synced.file, Ordering::AcqRel);
        Ok(())
    }

    /// Keeps the log of `tablet` in memory from now on; before its first entry.
    pub fn keep_in_memory(&self, tablet: TabletId) {
        self.memory.add(tablet);
    }

    /// Lets the older entries in memory release their network buffers.
    pub fn detach_in_memory(&self) {
        self.memory.detach();
    }

    /// Bytes that the logs in memory take, about.
    #[must_use]
    pub fn bytes_in_memory(&self) -> u64 {
        self.memory.bytes()
    }

    /// Appends entries of any number of tablets: one write, one fsync. Gives the bytes
    /// written. All or nothing, also across a crash. Entries of tablets in memory are there when
    /// all of them fit; a group of nothing else touches no disk.
    ///
    /// # Errors
    /// `NotContiguous` and `GroupTooLarge`: nothing was written. `Write`: the group may be in
    /// the log or not. `SyncFailed`: end the process.
    pub fn append_group(&self, group: &[Append<'_>], fsync: Fsync) -> Result<usize, OplogError> {
        let (memory, disk): (Vec<&Append<'_>>, Vec<&Append<'_>>) =
            group.iter().partition(|append| self.memory.has(append.tablet));
        memory.iter().try_for_each(|append| self.check_contiguous(append))?;
        let bytes = if disk.is_empty() { 0 } else { self.append_to_disk(&disk, fsync)? };
        memory.into_iter().for_each(|append| self.memory.append(append));
        Ok(bytes)
    }

    fn append_to_disk(&self, group: &[&Append<'_>], fsync: Fsync) -> Result<usize, OplogError> {
        let _no_purge = group.iter().any(|append| self.replaces_tail(append)).then(|| self.exclude_purges());
        let mut writing = self.begin_write()?;
        let mut batch = writing.take().unwrap_or_default();
        let (mut bytes, mut begins_log) = (0, false);
        for append in group {
            self.check_contiguous(append)?;
            if let Some(first) = append.entries.first().filter(|_| self.last(append.tablet).is_none()) {
                begins_log = true;
                self.set_first(&mut batch, append.tablet.0, first.entry.seq().0)?;
            }
            let others = append.entries.iter().skip(append.records.len());
            let others: Vec<Record> = others.map(|logged| logged.record()).collect();
            for records in [append.records, &others] {
                bytes += records.iter().map(|record| record.value.len()).sum::<usize>();
                if bytes > OPLOG_GROUP_BYTES_MAX {
                    return Err(OplogError::GroupTooLarge { bytes });
                }
                let added = batch.add_entries::<Records>(append.tablet.0, records);
                added.map_err(|error| write_failed("encode a group", error))?;
            }
        }
        let bytes = self.write(writing, batch, fsync, "append a group")?;
        let entries: u64 = group.iter().map(|append| append.entries.len() as u64).sum();
        self.entries.fetch_add(entries, Ordering::Relaxed);
        // Before the first rows of a tablet or of a file are acknowledged: only then is their loss noticed.
        if begins_log || self.is_beyond_mark() {
            self.mark()?;
        }
        Ok(bytes)
    }

    /// Whether an append drops entries.
    fn replaces_tail(&self, append: &Append<'_>) -> bool {
        let first = append.entries.first().filter(|_| append.tail == Tail::Cut);
        first.is_some_and(|first| Some(first.entry.seq()) <= self.last(append.tablet))
    }

    /// Whether the log has continued in a file of which nothing is noted.
    fn is_beyond_mark(&self) -> bool {
        self.written.reach().file != self.marked_file.load(Ordering::Acquire)
    }

    /// The entries of `tablet` from `from` on, up to about `bytes_max` and at least one;
    /// none past the end.
    ///
    /// # Errors
    /// `Purged` when `from` is gone, `Damaged` when what is there cannot be read,
    /// `NewerFormat` when a newer version wrote it.
    pub fn read(&self, tablet: TabletId, from: Seq, bytes_max: usize) -> Result<Vec<Entry>, OplogError> {
        if self.memory.has(tablet) {
            return self.memory.read(tablet, from, bytes_max);
        }
        let records = match self.fetch(tablet.0, from.0..=u64::MAX, bytes_max) {
            Ok(Fetched::Records(records)) => records,
            Ok(Fetched::Forgotten { first }) => {
                return Err(OplogError::Purged { tablet, from, first: Seq(first) });
            }
            Err(what) => return Err(OplogError::Damaged { what }),
        };
        let seqs = from.0..;
        records.iter().zip(seqs).map(|(record, seq)| read_record(tablet, Seq(seq), &record.value)).collect()
    }

    /// First and last sequence number of `tablet`; none when it has no entries.
    #[must_use]
    pub fn bounds(&self, tablet: TabletId) -> Option<(Seq, Seq)> {
        if self.memory.has(tablet) {
            return self.memory.bounds(tablet);
        }
        self.span(tablet.0).map(|(first, last)| (Seq(first), Seq(last)))
    }

    /// The second half of [`Self::bounds`], which is all that a plain append needs.
    fn last(&self, tablet: TabletId) -> Option<Seq> {
        if self.memory.has(tablet) {
            return self.memory.bounds(tablet).map(|(_, last)| last);
        }
        self.engine.last_index(tablet.0).map(Seq)
    }

    /// Every tablet that has ever appended here and was not removed, in order.
    #[must_use]
    pub fn tablets(&self) -> Vec<TabletId> {
        let groups = self.engine.raft_groups().into_iter().filter(|group| !is_journal(*group));
        let mut tablets: Vec<TabletId> = groups.map(TabletId).collect();
        tablets.sort_unstable();
        tablets
    }

    /// Cuts the log of `tablet` after `keep`; durable on return. The engine cuts only where it
    /// appends, so the last entry that stays is written once more.
    ///
    /// # Errors
    /// `Purged` when that entry is gone; `Damaged`, `Write` or `SyncFailed`.
    pub fn cut_after(&self, tablet: TabletId, keep: Seq) -> Result<(), OplogError> {
        if self.bounds(tablet).is_none_or(|(_, last)| last <= keep) {
            return Ok(());
        }
        if self.memory.has(tablet) {
            self.memory.cut_after(tablet, keep);
            return Ok(());
        }
        if self.bounds(tablet).is_some_and(|(first, _)| first == keep.next()) {
            return self.remove(&[tablet]); // what stays is in the log of the tablet's parent
        }
        let last = self.read(tablet, keep, 1)?.into_iter().next();
        let last = last.map(Logged::from).map(Arc::new);
        let last =
            last.ok_or_else(|| OplogError::Damaged { what: format!("record {keep} of {tablet} is gone") })?;
        self.append_group(&[Append::new(tablet, Tail::Cut, vec![&last])], Fsync::Now).map(drop)
    }

    /// Forgets the entries below the given ones, but never the last one on disk. At the latest a purge gives the
    /// space back.
    ///
    /// # Errors
    /// `Write` or `SyncFailed`.
    pub fn compact_to(&self, keep_from: &[(TabletId, Seq)]) -> Result<(), OplogError> {
        let mut keep_from = keep_from.to_vec();
        keep_from.retain(|(tablet, seq)| {
            let is_in_memory = self.memory.has(*tablet);
            if is_in_memory {
                self.memory.compact_to(*tablet, *seq);
            }
            !is_in_memory
        });
        if keep_from.is_empty() {
            return Ok(());
        }
        let writing = self.begin_write()?;
        let mut batch = LogBatch::with_capacity(keep_from.len());
        for (tablet, seq) in &keep_from {
            let Some((first, last)) = self.span(tablet.0) else { continue };
            let first = seq.0.clamp(first, last);
            // The engine may hold older entries that do not count.
            if self.engine.first_index(tablet.0) < Some(first) {
                self.forget(&mut batch, tablet.0, first)?;
            }
        }
        self.write(writing, batch, Fsync::Now, "forget entries")?;
        self.count_entries();
        Ok(())
    }

    /// Forgets everything about `tablets`.
    ///
    /// # Errors
    /// `Write` or `SyncFailed`.
    pub fn remove(&self, tablets: &[TabletId]) -> Result<(), OplogError> {
        let (memory, disk): (Vec<TabletId>, Vec<TabletId>) =
            tablets.iter().partition(|tablet| self.memory.has(**tablet));
        memory.into_iter().for_each(|tablet| self.memory.remove(tablet));
        if disk.is_empty() {
            return Ok(());
        }
        let mut removed = self.exclude_purges();
        let writing = self.begin_write()?;
        let mut batch = LogBatch::with_capacity(disk.len());
        for tablet in disk {
            removed.add(&mut batch, tablet.0);
        }
        self.write(writing, batch, Fsync::Now, "remove tablets").map(drop)
    }

    /// Deletes files that hold nothing any more, and rewrites the few entries that hold an old file back.
    ///
    /// If a tablet has many entries in the oldest fifth of the files ten times in a row, the engine rewrites most of
    /// its log. So call this seldom enough that such entries are forgotten in between.
    ///
    /// # Errors
    /// `Write` or `SyncFailed`.
    pub fn purge(&self) -> Result<(), OplogError> {
        let mut removed = self.exclude_purges();
        drop(self.begin_write()?);
        if self.bytes_on_disk() > self.purge_bytes {
            self.note_first_file(0)?;
            let before = first_file(&self.engine);
            let purged = catch_unwind(AssertUnwindSafe(|| self.engine.purge_expired_files()));
            let purged = self.not_panicked(purged)?.inspect_err(|_| removed.may_be_dropped = true);
            purged.map_err(|error| write_failed("purge files", error))?;
            if first_file(&self.engine) > before {
                self.settle_removals(&mut removed)?;
            }
            self.note_first_file(first_file(&self.engine))?;
        }
        self.count_entries();
        Ok(())
    }

    fn exclude_purges(&self) -> MutexGuard<'_, Removed> {
        self.purging.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Bytes of all files.
    #[must_use]
    pub fn bytes_on_disk(&self) -> u64 {
        self.engine.get_used_size() as u64
    }

    /// Entries in the files, about: the engine keeps the place of each in memory. Those that were cut or
    /// removed count until others are forgotten, or until the next purge.
    #[must_use]
    pub fn entries_on_disk(&self) -> u64 {
        self.entries.load(Ordering::Relaxed)
    }

    /// Counts them again. It may miss those that are appended meanwhile.
    fn count_entries(&self) {
        let of = |tablet: u64| {
            let (first, last) = (self.engine.first_index(tablet)?, self.engine.last_index(tablet)?);
            Some((last + 1).saturating_sub(first))
        };
        let entries: u64 = self.engine.raft_groups().into_iter().filter_map(of).sum();
        self.entries.store(entries, Ordering::Relaxed);
    }

    fn begin_write(&self) -> Result<MutexGuard<'_, Option<LogBatch>>, OplogError> {
        let writing = self.writer.lock().unwrap_or_else(PoisonError::into_inner);
        if self.failed.load(Ordering::Acquire) {
            return Err(OplogError::SyncFailed { what: "an earlier write failed".into() });
        }
        Ok(writing)
    }

    fn write(
        &self,
        mut writing: MutexGuard<'_, Option<LogBatch>>,
        mut batch: LogBatch,
        fsync: Fsync,
        tried: &'static str,
    ) -> Result<usize, OplogError> {
        let written = catch_unwind(AssertUnwindSafe(|| self.engine.write(&mut batch, fsync == Fsync::Now)));
        let written = self.not_panicked(written)?.map_err(|error| write_failed(tried, error));
        if let (Ok(1..), Fsync::Now) = (&written, fsync) {
            *self.synced.lock().unwrap_or_else(PoisonError::into_inner) = self.written.reach();
        }
        if written.is_ok() {
            // The engine has emptied it.
            writing.get_or_insert(batch);
        }
        written
    }

    /// The engine panics where it cannot continue, above all when an fsync fails.
    fn not_panicked<T>(&self, outcome: std::thread::Result<T>) -> Result<T, OplogError> {
        outcome.map_err(|panic| {
            self.failed.store(true, Ordering::Release);
            OplogError::SyncFailed { what: panic_message(&*panic) }
        })
    }

    fn check_contiguous(&self, append: &Append<'_>) -> Result<(), OplogError> {
        let tablet = append.tablet;
        let refuse = |got, want| Err(OplogError::NotContiguous { tablet, got, want });
        let mut seqs = append.seqs();
        let Some(first) = seqs.next() else { return Ok(()) };
        if let Some(log_last) = self.last(tablet) {
            let fits = match append.tail {
                Tail::Continue => first == log_last.next(),
                Tail::Cut => {
                    self.bounds(tablet).is_some_and(|(start, _)| (start..=log_last.next()).contains(&first))
                }
            };
            if !fits {
                return refuse(first, log_last.next());
            }
        }
        let mut want = first.next();
        for got in seqs {
            if got != want {
                return refuse(got, want);
            }
            want = want.next();
        }
        Ok(())
    }
}

/// How the engine finds the index of a record.
struct Records;

impl MessageExt for Records {
    type Entry = BytesValue;

    fn index(record: &BytesValue) -> u64 {
        record.value.first_chunk().map_or(0, |seq| u64::from_be_bytes(*seq))
    }
}

fn read_record(tablet: TabletId, seq: Seq, record: &[u8]) -> Result<Entry, OplogError> {
    let at_fault = |what: &str| OplogError::Damaged { what: format!("record {seq} of {tablet}: {what}") };
    let (stored_seq, entry) = record.split_first_chunk().ok_or_else(|| at_fault("too short"))?;
    let entry = Entry::decode(entry).map_err(|error| match error {
        EntryError::UnknownFormat(format) => OplogError::NewerFormat { format },
        EntryError::Empty | EntryError::Malformed(_) => at_fault(&error.to_string()),
    })?;
    if u64::from_be_bytes(*stored_seq) != seq.0 || entry.seq() != seq {
        return Err(at_fault("is in the wrong place"));
    }
    Ok(entry)
}

fn engine_config(dir: &Path, config: &OplogConfig) -> Config {
    Config {
        dir: dir.to_string_lossy().into_owned(),
        recovery_threads: OPLOG_RECOVERY_THREADS,
        batch_compression_threshold: ReadableSize(OPLOG_COMPRESS_BYTES),
        compression_level: Some(OPLOG_LZ4_ACCELERATION),
        target_file_size: ReadableSize(config.file_bytes),
        purge_threshold: ReadableSize(config.purge_bytes.max(config.file_bytes)),
        ..Config::default()
    }
}

fn not_noted(error: IdentityError) -> OplogError {
    OplogError::Write { tried: "record its end position", source: Box::new(error) }
}

fn write_failed(tried: &'static str, source: raft_engine::Error) -> OplogError {
    // The engine has words of its own for a full disk.
    let source = match is_disk_full(&source) {
        true => io::Error::new(io::ErrorKind::StorageFull, source).into(),
        false => source.into(),
    };
    OplogError::Write { tried, source }
}

#[cfg(test)]
mod stress_tests;
#[cfg(test)]
mod tests;
