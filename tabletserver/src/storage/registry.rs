//! The registry: a server reads its copies and bounds here before any row.
//!
//! A small RocksDB with its log on and every commit synced; everything in it is read once at
//! start. A change that touches several records is one [`RegistryBatch`], all or nothing.
//! Keys: `'r' · tablet (8 BE)`, `'s' · tablet` what is staged for a sealed one, `'o' · tablet` a
//! retired one, `'t' · tablet` open transactions, `'h'` clock bound, `'l'` longest lease, `'m'` newest metadata,
//! `'g' · table (4 BE)` garbage floor. Values: a format byte, then borsh; worked bytes in `docs/internals/formats.md`.
//!
//! Not here: the server's identity (a text file, [`crate::storage::identity`]), table settings
//! (metadata has them), anything per row.

use crate::host::full_disk::{ALLOCATED_AHEAD_BYTES, Patience, says_full};
use crate::limits::{
    EPOCHS_PER_REPLICA_MAX, REGISTRY_BLOCK_CACHE_BYTES, REGISTRY_FILES_OPEN_MAX, REGISTRY_WRITE_BUFFER_BYTES,
};
use borsh::{BorshDeserialize, BorshSerialize};
use ebla_kernel::ancestry::Ancestry;
use ebla_kernel::entry::{Entry, LogEnd, SealRecord};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{ConfigVersion, Epoch, Pos, ReplicaId, Seq, TableId, TabletId};
use ebla_kernel::limits::TOKEN_CLOCK_SLACK_MS;
use ebla_kernel::meta::{MetaVersion, TableKind};
use ebla_kernel::range::KeyRange;
use ebla_kernel::tablet::token::TokenTable;
use ebla_kernel::transaction::{Checkpoint, Records};
use rocksdb::{
    BlockBasedOptions, Cache, DB, DBRecoveryMode, ErrorKind, IteratorMode, Options, WriteBatch, WriteOptions,
};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

/// Version of the records' layout, the first byte of each.
pub const REGISTRY_FORMAT: u8 = 5;

const REPLICA: u8 = b'r';
const STAGED: u8 = b's';
const RETIRED: u8 = b'o';
const CHECKPOINT: u8 = b't';
const HLC_BOUND: u8 = b'h';
const LEASE_MS_MAX: u8 = b'l';
const NEWEST_METADATA: u8 = b'm';
const RETENTION: u8 = b'g';

/// An error of the registry.
#[derive(Debug, thiserror::Error)]
pub enum RegistryError {
    /// Records that no version has written, or a broken file. The server refuses to start.
    #[error(
        "the registry is damaged: {what}; the server does not use it: {}",
        crate::host::way_back::WAY_BACK
    )]
    Damaged {
        /// What was found.
        what: String,
    },
    /// A newer version wrote a record.
    #[error("a registry record has format {format}, this ebla knows {REGISTRY_FORMAT}: use a newer ebla")]
    NewerFormat {
        /// Its format.
        format: u8,
    },
    /// A version from before the first release wrote a record.
    #[error(
        "a registry record has format {format}, from before the first release: start with a new directory"
    )]
    OlderFormat {
        /// Its format.
        format: u8,
    },
    /// A copy's record lists more epochs than may be.
    #[error(
        "the record of {tablet} lists {epochs} epochs, the limit is {EPOCHS_PER_REPLICA_MAX}: purge its log"
    )]
    TooManyEpochs {
        /// The tablet.
        tablet: TabletId,
        /// How many.
        epochs: usize,
    },
    /// The disk failed. The effect of the last commit is unknown until the registry is opened again: the
    /// process must end.
    #[error("the registry failed to {tried}")]
    Io {
        /// What was tried.
        tried: &'static str,
        /// What the engine said.
        source: Box<dyn std::error::Error + Send + Sync>,
    },
}

impl RegistryError {
    /// Whether the disk is full: the same may work when it has space again.
    #[must_use]
    pub fn is_disk_full(&self) -> bool {
        matches!(self, Self::Io { source, .. } if says_full(&**source))
    }
}

/// Where a copy stands in its life on this server.
#[derive(Clone, Copy, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub enum ReplicaState {
    /// It holds its rows and its log.
    Active,
    /// Metadata has removed it; its range is still to be cleared. Never becomes active again.
    Tombstoned,
    /// It is being built from another copy: the content of its range and its log is garbage, which is never
    /// served, never acknowledged, and cleared before it is built.
    Bootstrapping {
        /// Counts the tries.
        attempt: u64,
    },
}

/// A cut of a log's tail that has begun. A crash anywhere makes it run again from here.
#[derive(Clone, Copy, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct Truncation {
    /// The last entry that stays.
    pub keep: LogEnd,
    /// The last entry that was cut.
    pub last: Pos,
}

/// An epoch and its first entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct EpochSpan {
    /// The epoch.
    pub epoch: Epoch,
    /// Its first entry.
    pub first: Seq,
}

/// One copy on this server.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct ReplicaRecord {
    /// Its tablet.
    pub tablet: TabletId,
    /// The tablet's table.
    pub table: TableId,
    /// Where its rows and its log are. The record of a copy in memory lives as long as they do:
    /// it is never stored, so what is stored is on disk.
    #[borsh(skip)]
    pub kind: TableKind,
    /// Its own id.
    pub replica: ReplicaId,
    /// The tablet's keys.
    pub range: KeyRange,
    /// Where it stands in its life.
    pub state: ReplicaState,
    /// It takes nothing of an epoch below this one (m5, m34).
    pub promised_epoch: Epoch,
    /// The epochs of its log, rising.
    pub epochs: Vec<EpochSpan>,
    /// Everything up to here is durable in the store: replay begins after it.
    pub flushed: LogEnd,
    /// A cut that was begun and has not ended.
    pub truncating: Option<Truncation>,
    /// The end of the parents' logs that its own continues from; zero for one that was created.
    pub base: LogEnd,
    /// The tablets that it was made of here, whose logs it continues from, in key order.
    pub parents: Vec<TabletId>,
    /// What its history goes back to.
    pub ancestry: Ancestry,
    /// Version of the in-sync set that it knows.
    pub config_version: ConfigVersion,
    /// Live rows, about.
    pub rows_estimate: u64,
    /// Bytes of its rows, about.
    pub bytes_estimate: u64,
    /// How it began, if it was built from another copy's rows.
    pub built: Option<Built>,
    /// The open prepares and commit records at a flushed position; none if it never had any. They can be large, so
    /// they have their own key.
    #[borsh(skip)]
    pub checkpoint: Option<Arc<Checkpoint>>,
}

impl ReplicaRecord {
    /// The records of transactions over which its log is replayed.
    #[must_use]
    pub fn records(&self) -> Records {
        self.checkpoint.as_deref().cloned().unwrap_or_default().into()
    }
}

/// What a copy keeps of a checkpoint: nothing, if it never had a transaction.
#[must_use]
pub fn kept_checkpoint(checkpoint: Checkpoint) -> Option<Arc<Checkpoint>> {
    (checkpoint.as_of > Seq(0)).then(|| Arc::new(checkpoint))
}

/// How a copy began that was built from another's rows: its log holds nothing of what was before.
#[derive(Clone, Copy, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct Built {
    /// The entry that its log began with.
    pub at: Pos,
    /// No token of an entry up to that one was issued at this time or later, in milliseconds
    /// since 1970.
    pub tokens_from_ms: u64,
}

impl Built {
    /// The token window at `first`, the first entry that is left of a log: those of before
    /// are forgotten, and were issued before its own time unless the copy began with it.
    #[must_use]
    pub fn tokens_at(built: Option<Self>, first: &Entry) -> TokenTable {
        let known = built.filter(|built| built.at == first.pos).map(|built| built.tokens_from_ms);
        TokenTable::complete_from(known.unwrap_or(first.ts.ms() + TOKEN_CLOCK_SLACK_MS + 1))
    }
}

/// The new tablets that are to replace a sealed one. It neither serves nor answers.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct StagedRecord {
    /// The children.
    pub seal: SealRecord,
    /// The seal in the tablet's log, which theirs continue from.
    pub end: LogEnd,
}

/// A tablet whose place others have taken here, and whose log is still needed: for rows that no
/// flush has made durable, and for tokens.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct RetiredRecord {
    /// The tablet.
    pub tablet: TabletId,
    /// Where its rows and its log are; that of one in memory is never stored.
    #[borsh(skip)]
    pub kind: TableKind,
    /// Its keys.
    pub range: KeyRange,
    /// The seal, its last entry that counts.
    pub seal: LogEnd,
    /// Everything up to here is durable in the store.
    pub flushed: LogEnd,
    /// The tablets that it was made of itself, in key order.
    pub parents: Vec<TabletId>,
    /// How it began, if it was built from another copy's rows.
    pub built: Option<Built>,
}

/// The retention of a table as this server applies it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
pub struct RetentionRecord {
    /// How long old versions are kept, in milliseconds.
    pub retention_ms: u64,
    /// Earlier retentions have collected nothing that a read at or after this timestamp sees.
    pub complete_from: Hlc,
}

/// Everything in a registry.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RegistryContent {
    /// The copies, those removed included.
    pub replicas: BTreeMap<TabletId, ReplicaRecord>,
    /// What is staged, by the tablet that is sealed.
    pub staged: BTreeMap<TabletId, StagedRecord>,
    /// Tablets whose place others have taken.
    pub retired: BTreeMap<TabletId, RetiredRecord>,
    /// No timestamp above it was issued; the clock starts above it.
    pub hlc_bound: Hlc,
    /// The longest lease ever promised, in milliseconds (m21).
    pub lease_ms_max: u64,
    /// The newest metadata that the server was told of: older masters have no say here.
    pub newest_metadata: Option<MetaVersion>,
    /// The retentions of tables that have had more than one.
    pub retentions: BTreeMap<TableId, RetentionRecord>,
}

/// Changes that become durable together or not at all.
#[derive(Default)]
pub struct RegistryBatch {
    changes: WriteBatch,
    refused: Option<RegistryError>,
}

impl RegistryBatch {
    /// No change.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Whether there is nothing to commit.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.changes.is_empty() && self.refused.is_none()
    }

    /// Puts the record of a copy; of one in memory there is nothing to put.
    pub fn put_replica(&mut self, record: &ReplicaRecord) -> &mut Self {
        match record.kind {
            TableKind::Durable => {}
            TableKind::Memory => return self,
        }
        let (tablet, epochs) = (record.tablet, record.epochs.len());
        if epochs > EPOCHS_PER_REPLICA_MAX {
            self.refused = Some(RegistryError::TooManyEpochs { tablet, epochs });
        }
        self.changes.put(replica_key(tablet), encode(record));
        self
    }

    /// Puts or removes the checkpoint of a copy, if it differs from that of the record `before`.
    pub fn put_checkpoint(&mut self, record: &ReplicaRecord, before: Option<&ReplicaRecord>) -> &mut Self {
        let key = tablet_key(CHECKPOINT, record.tablet);
        match record.checkpoint.as_ref().filter(|_| record.kind == TableKind::Durable) {
            same if same == before.and_then(|before| before.checkpoint.as_ref()) => {}
            Some(checkpoint) => self.changes.put(key, encode(&**checkpoint)),
            None => self.changes.delete(key),
        }
        self
    }

    /// Forgets a copy.
    pub fn remove_replica(&mut self, tablet: TabletId) -> &mut Self {
        self.changes.delete(replica_key(tablet));
        self.changes.delete(tablet_key(CHECKPOINT, tablet));
        self
    }

    /// Puts what is staged for a sealed tablet.
    pub fn put_staged(&mut self, tablet: TabletId, staged: &StagedRecord) -> &mut Self {
        self.changes.put(tablet_key(STAGED, tablet), encode(staged));
        self
    }

    /// Forgets what was staged.
    pub fn remove_staged(&mut self, tablet: TabletId) -> &mut Self {
        self.changes.delete(tablet_key(STAGED, tablet));
        self
    }

    /// Puts the record of a retired tablet; of one in memory there is nothing to put.
    pub fn put_retired(&mut self, retired: &RetiredRecord) -> &mut Self {
        match retired.kind {
            TableKind::Durable => {}
            TableKind::Memory => return self,
        }
        self.changes.put(tablet_key(RETIRED, retired.tablet), encode(retired));
        self
    }

    /// Forgets a retired tablet.
    pub fn remove_retired(&mut self, tablet: TabletId) -> &mut Self {
        self.changes.delete(tablet_key(RETIRED, tablet));
        self
    }

    /// Sets the bound of issued timestamps.
    pub fn set_hlc_bound(&mut self, bound: Hlc) -> &mut Self {
        self.changes.put([HLC_BOUND], encode(&bound));
        self
    }

    /// Sets the longest lease ever promised.
    pub fn set_lease_ms_max(&mut self, lease_ms: u64) -> &mut Self {
        self.changes.put([LEASE_MS_MAX], encode(&lease_ms));
        self
    }

    /// Sets the newest metadata that the server was told of.
    pub fn set_newest_metadata(&mut self, newest: MetaVersion) -> &mut Self {
        self.changes.put([NEWEST_METADATA], encode(&newest));
        self
    }

    /// Sets the retention that the server collects a table's garbage by.
    pub fn set_retention(&mut self, table: TableId, record: RetentionRecord) -> &mut Self {
        self.changes.put(retention_key(table), encode(&record));
        self
    }
}

/// The registry of a server.
pub struct Registry {
    db: DB,
    /// Has the same, on other places of the disk.
    copy: Option<DB>,
    patience: Patience,
}

impl Registry {
    /// Opens the registry in `dir`, creating it if there is none, and reads all of it.
    ///
    /// # Errors
    /// `Damaged`, `NewerFormat` or `Io`.
    pub fn open(dir: &Path) -> Result<(Self, RegistryContent), RegistryError> {
        inspect(dir)?;
        let db = DB::open(&db_options(), dir).map_err(|e| failed("open its directory", e))?;
        let registry = Self { db, copy: None, patience: Patience::new(dir) };
        let content = registry.read_all()?;
        Ok((registry, content))
    }

    /// The content of the registry in `dir` while no process has it open: the number of its changes, and its
    /// records. Leaves its files as they are.
    ///
    /// # Errors
    /// `Damaged` when it cannot be read, or lacks some of its first `changes`. `NewerFormat`, `Io`.
    pub fn look(dir: &Path, changes: u64) -> Result<(u64, RegistryContent), RegistryError> {
        inspect(dir)?;
        let current = dir.join("CURRENT");
        if !current.exists() {
            return Err(RegistryError::Damaged { what: format!("{} is missing", current.display()) });
        }
        let db = DB::open_for_read_only(&db_options(), dir, false)
            .map_err(|e| failed("open its directory to read", e))?;
        let registry = Self { db, copy: None, patience: Patience::new(dir) };
        let left = registry.changes();
        if left < changes {
            let what = format!("{} ends at change {left} of {changes}", dir.display());
            return Err(RegistryError::Damaged { what });
        }
        Ok((left, registry.read_all()?))
    }

    /// Makes all further changes in the copy in `dir`, too, which has the same ones so far: see
    /// `registry_copy.rs`.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub fn keep_copy(&mut self, dir: &Path) -> Result<(), RegistryError> {
        let copy = DB::open(&db_options(), dir).map_err(|e| failed("open its copy", e))?;
        self.copy = Some(copy);
        Ok(())
    }

    /// How many changes are durable; never falls.
    #[must_use]
    pub fn changes(&self) -> u64 {
        self.db.latest_sequence_number()
    }

    /// How long changes wait for space on a full disk.
    #[must_use]
    pub fn patience(&self) -> &Patience {
        &self.patience
    }

    /// Makes all changes of `batch` durable, or none. Waits for space on a full disk.
    ///
    /// # Errors
    /// `TooManyEpochs`: nothing was written. `Io`: end the process.
    pub fn commit(&self, batch: RegistryBatch) -> Result<(), RegistryError> {
        self.write(batch, Some(&self.patience))
    }

    /// The same without waiting for space. A change that fails may be durable all the same.
    ///
    /// # Errors
    /// As [`Self::commit`]. After that of a full disk the process may continue, and commit again.
    pub fn try_commit(&self, batch: RegistryBatch) -> Result<(), RegistryError> {
        self.write(batch, None)
    }

    fn write(&self, batch: RegistryBatch, patience: Option<&Patience>) -> Result<(), RegistryError> {
        if let Some(refused) = batch.refused {
            return Err(refused);
        }
        if batch.changes.is_empty() {
            return Ok(());
        }
        let changes = batch.changes.data();
        let Some(copy) = &self.copy else { return write(&self.db, changes, patience) };
        // At the same time, so that the caller waits for the slower sync and not for both.
        std::thread::scope(|scope| {
            let copying = scope.spawn(|| write(copy, changes, patience));
            let written = write(&self.db, changes, patience);
            let copied = copying.join().unwrap_or_else(|_| {
                Err(RegistryError::Io {
                    tried: "commit a batch to its copy",
                    source: "a thread ended".into(),
                })
            });
            written.and(copied)
        })
    }

    fn read_all(&self) -> Result<RegistryContent, RegistryError> {
        let mut content = RegistryContent::default();
        for record in self.db.iterator(IteratorMode::Start) {
            let (key, value) = record.map_err(|e| failed("read its records", e))?;
            content.add(&key, &value)?;
        }
        Ok(content)
    }
}

impl RegistryContent {
    fn add(&mut self, key: &[u8], value: &[u8]) -> Result<(), RegistryError> {
        match key.split_first() {
            Some((&HLC_BOUND, [])) => self.hlc_bound = decode(value)?,
            Some((&LEASE_MS_MAX, [])) => self.lease_ms_max = decode(value)?,
            Some((&NEWEST_METADATA, [])) => self.newest_metadata = Some(decode(value)?),
            Some((&RETENTION, table)) => {
                let table = table.try_into().map_err(|_| unknown_key(key))?;
                self.retentions.insert(TableId(u32::from_be_bytes(table)), decode(value)?);
            }
            Some((&STAGED, tablet)) => {
                self.staged.insert(read_tablet(key, tablet)?, decode(value)?);
            }
            Some((&RETIRED, tablet)) => {
                let record: RetiredRecord = decode(value)?;
                if record.tablet != read_tablet(key, tablet)? {
                    return Err(unknown_key(key));
                }
                self.retired.insert(record.tablet, record);
            }
            Some((&REPLICA, tablet)) => {
                let tablet = read_tablet(key, tablet)?;
                let record: ReplicaRecord = decode(value)?;
                if record.tablet != tablet {
                    return Err(unknown_key(key));
                }
                self.replicas.insert(tablet, record);
            }
            Some((&CHECKPOINT, tablet)) => {
                // The key of its copy sorts first.
                let record = self.replicas.get_mut(&read_tablet(key, tablet)?);
                record.ok_or_else(|| unknown_key(key))?.checkpoint = kept_checkpoint(decode(value)?);
            }
            Some(_) | None => return Err(unknown_key(key)),
        }
        Ok(())
    }
}

/// Makes changes durable; with `patience` as soon as the disk has space. After a write that found none, the
/// engine continues in new files, with all that was durable before and nothing of that write.
fn write(db: &DB, changes: &[u8], patience: Option<&Patience>) -> Result<(), RegistryError> {
    let write = || {
        let mut options = WriteOptions::default();
        options.set_sync(true);
        db.write_opt(WriteBatch::from_data(changes), &options).map_err(|e| failed("commit a batch", e))
    };
    match patience {
        Some(patience) => patience.with_room("changes of copies", RegistryError::is_disk_full, write),
        None => write(),
    }
}

/// Refuses a registry whose logs are damaged.
fn inspect(dir: &Path) -> Result<(), RegistryError> {
    let look = |source: std::io::Error| RegistryError::Io { tried: "read its log", source: source.into() };
    match ebla_logfiles::inspect_store(dir).map_err(look)? {
        Some(what) => Err(RegistryError::Damaged { what }),
        None => Ok(()),
    }
}

fn replica_key(tablet: TabletId) -> [u8; 9] {
    tablet_key(REPLICA, tablet)
}

fn tablet_key(kind: u8, tablet: TabletId) -> [u8; 9] {
    let mut key = [kind; 9];
    key[1..].copy_from_slice(&tablet.0.to_be_bytes());
    key
}

fn read_tablet(key: &[u8], tablet: &[u8]) -> Result<TabletId, RegistryError> {
    Ok(TabletId(u64::from_be_bytes(tablet.try_into().map_err(|_| unknown_key(key))?)))
}

fn retention_key(table: TableId) -> [u8; 5] {
    let mut key = [RETENTION; 5];
    key[1..].copy_from_slice(&table.0.to_be_bytes());
    key
}

fn encode<T: BorshSerialize>(record: &T) -> Vec<u8> {
    let mut out = vec![REGISTRY_FORMAT];
    record.serialize(&mut out).expect("writing to a vector does not fail");
    out
}

fn decode<T: BorshDeserialize>(value: &[u8]) -> Result<T, RegistryError> {
    match value.split_first() {
        Some((&REGISTRY_FORMAT, record)) => borsh::from_slice(record)
            .map_err(|error| RegistryError::Damaged { what: format!("malformed record: {error}") }),
        Some((&format, _)) if format > REGISTRY_FORMAT => Err(RegistryError::NewerFormat { format }),
        Some((&format @ 1.., _)) => Err(RegistryError::OlderFormat { format }),
        Some(_) | None => Err(RegistryError::Damaged { what: "record without a format".into() }),
    }
}

fn unknown_key(key: &[u8]) -> RegistryError {
    RegistryError::Damaged { what: format!("unknown key \"{}\"", key.escape_ascii()) }
}

fn db_options() -> Options {
    let mut options = Options::default();
    options.create_if_missing(true);
    options.set_paranoid_checks(true);
    options.set_wal_recovery_mode(DBRecoveryMode::TolerateCorruptedTailRecords);
    options.set_write_buffer_size(REGISTRY_WRITE_BUFFER_BYTES);
    options.set_max_open_files(REGISTRY_FILES_OPEN_MAX);
    options.set_manifest_preallocation_size(ALLOCATED_AHEAD_BYTES);
    // With one column family, this only bounds the space that is allocated ahead.
    options.set_max_total_wal_size(ALLOCATED_AHEAD_BYTES as u64);
    options.set_keep_log_file_num(2);
    options.set_max_log_file_size(1 << 20);
    options.set_stats_dump_period_sec(0);
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(&Cache::new_lru_cache(REGISTRY_BLOCK_CACHE_BYTES));
    options.set_block_based_table_factory(&table);
    options
}

fn failed(tried: &'static str, source: rocksdb::Error) -> RegistryError {
    match source.kind() {
        ErrorKind::Corruption => RegistryError::Damaged { what: source.to_string() },
        _ => RegistryError::Io { tried, source: source.into() },
    }
}

#[cfg(test)]
impl ReplicaRecord {
    /// The record of a copy on disk of which nothing is known yet, for tests to say the rest.
    pub(crate) fn blank(tablet: TabletId, table: TableId, replica: ReplicaId) -> Self {
        Self {
            tablet,
            table,
            kind: TableKind::Durable,
            replica,
            range: KeyRange::all(),
            state: ReplicaState::Active,
            promised_epoch: Epoch(1),
            epochs: Vec::new(),
            flushed: LogEnd::default(),
            truncating: None,
            base: LogEnd::default(),
            parents: Vec::new(),
            ancestry: Ancestry { lineage: ebla_kernel::ids::Lineage(1), ..Ancestry::default() },
            config_version: ConfigVersion(1),
            rows_estimate: 0,
            bytes_estimate: 0,
            built: None,
            checkpoint: None,
        }
    }
}

#[cfg(test)]
mod tests;
