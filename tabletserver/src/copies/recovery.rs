//! Recovery: from a data directory to running copies.
//!
//! A start opens the stores, finishes the cuts that a crash interrupted, and reads the whole retained log for its open
//! transactions and its tokens (`docs/internals/protocol.md`). It does not replay rows: the core of a
//! tablet decides later which entries above the flushed position to apply. A leader applies all of
//! them, a follower the safe ones. The exception is a sealed tablet, whose core may never be asked.
//! Applying exact versions again is idempotent, so rows that the store had already flushed do no harm.
//!
//! Damage is an error, and the files stay as they are
//! (`docs/internals/decisions/damage.md`). Recovery deletes no unknown file.
//! `recovery/revived.rs` repairs the one break of a log's chain that is no damage. `recovery/lost_rows.rs` handles a
//! store that went back.

mod lost_rows;
mod revived;

use crate::host::config::Config;
use crate::limits;
use crate::storage::bootstrap_tokens::{BootstrapTokens, Past};
use crate::storage::error::Error;
use crate::storage::identity::{DataDir, Reached, Verdict};
use crate::storage::ledger::Ledger;
use crate::storage::marks::Marks;
use crate::storage::oplog::{Oplog, OplogConfig, OplogError};
use crate::storage::registry::{
    EpochSpan, Registry, ReplicaRecord, ReplicaState, StagedRecord, kept_checkpoint,
};
use crate::storage::registry_copy::{self, COPY, REGISTRY};
use crate::storage::replica_records::ReplicaRecords;
use crate::storage::store::Store;
use crate::storage::store::both::BothStores;
use crate::storage::store::gc::Floors;
use crate::storage::store::large::WithLarge;
use crate::storage::store::memory::MemoryStore;
use crate::storage::store::rocks::{RocksConfig, RocksStore};
use crate::tablet::pipeline::{CutStores, finish_cuts};
use crate::tablet::retention::Retentions;
use crate::tablet::succession::{Inherited, apply_sealed, cut_again, load_tombstones};
use crate::tablet::witness::{Found, Witness};
use ebla_kernel::entry::{Entry, LogEnd, Payload};
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{Seq, TabletId};
use ebla_kernel::limits::TOKEN_CLOCK_SLACK_MS;
use ebla_kernel::range_tombstones::RangeTombstones;
use ebla_kernel::tablet::Seals;
use ebla_kernel::tablet::token::TokenTable;
use ebla_kernel::transaction::{Checkpoint, Records};
use ebla_logfiles::Extent;
use lost_rows::{check_store, replay_whole_logs};
use revived::forget_revived;
use std::path::Path;
use std::sync::{Arc, Mutex};
use tracing::{info, warn};

/// The stores of a data directory.
const STORES: [&str; 3] = [REGISTRY, "data", LOG];
const LOG: &str = "oplog";

/// An opened data directory.
pub struct Opened {
    /// Holds the lock on the directory.
    pub dir: Arc<Mutex<DataDir>>,
    /// The synced records.
    pub registry: Arc<Registry>,
    /// All records of copies, tombstoned ones too.
    pub replicas: Arc<ReplicaRecords>,
    /// No timestamp above this was ever issued here.
    pub hlc_bound: Hlc,
    /// The rows.
    pub store: Arc<WithLarge<BothStores>>,
    /// The rows in memory; none at first, for all of them are lost.
    pub memory: Arc<MemoryStore>,
    /// What garbage collection may take.
    pub floors: Arc<Floors>,
    /// What it may have taken under earlier retentions.
    pub retentions: Arc<Retentions>,
    /// The log.
    pub oplog: Arc<Oplog>,
    /// The tokens that came with copies.
    pub tokens: Arc<BootstrapTokens>,
    /// What failovers took.
    pub ledger: Arc<Ledger>,
    /// How far the files of servers were durable.
    pub witness: Arc<Witness>,
    /// The longest lease that was ever promised here, in milliseconds.
    pub lease_ms_max: u64,
    /// The copies that are to serve.
    pub recovered: Vec<RecoveredReplica>,
}

/// A copy as the stores have it.
pub struct RecoveredReplica {
    /// The registry's record.
    pub record: ReplicaRecord,
    /// Durable end of its log.
    pub end: LogEnd,
    /// Which epoch began where.
    pub epochs: Vec<EpochSpan>,
    /// The tokens of its log.
    pub tokens: TokenTable,
    /// Its open prepares and commit records.
    pub records: Records,
    /// Its range tombstones.
    pub tombstones: RangeTombstones,
    /// The seals of its log.
    pub seals: Seals,
    /// What is to take its place.
    pub staged: Option<StagedRecord>,
}

/// Opens `config.data_dir` and looks through its log.
///
/// # Errors
/// When the directory is in use, of a newer format, or damaged.
pub fn open(config: &Config) -> Result<Opened, Error> {
    let dir = DataDir::open(&config.data_dir)?;
    let unusable = match dir.identity().verdict {
        Some(Verdict::Incomplete) if !config.accepts_loss => {
            Some("its log or registry lost its end, as other servers or the masters have noticed")
        }
        Some(Verdict::Discarded) => Some("its copies were discarded"),
        Some(Verdict::Incomplete) | None => None,
    };
    if let Some(what) = unusable {
        return Err(Error::Damaged { what: what.to_owned() });
    }
    if dir.identity().registered.is_some() {
        let has_copy = config.data_dir.join(COPY).join("CURRENT").exists();
        for store in STORES {
            let may_lack = match store {
                REGISTRY => has_copy,
                LOG => config.accepts_loss,
                _ => false,
            };
            if !may_lack {
                check_present(&config.data_dir, store)?;
            }
        }
    }
    open_in(config, dir)
}

/// Opens the stores of a directory, and makes those that are missing.
///
/// # Errors
/// As [`open`].
pub fn open_in(config: &Config, mut dir: DataDir) -> Result<Opened, Error> {
    let (reached, log_first_file) = match config.accepts_loss {
        true => (Reached::default(), 0),
        false => (dir.identity().reached, dir.identity().log_first_file),
    };
    let (registry, content) = registry_copy::open(&config.data_dir, reached.registry)?;
    let registry_changes = registry.changes();
    let data = config.data_dir.join("data");
    let has_lost_rows = check_store(config, &mut dir, &data)?;
    let (registry, dir) = (Arc::new(registry), Arc::new(Mutex::new(dir)));
    let floors = Arc::new(Floors::new());
    let rocks = RocksConfig {
        write_buffer_bytes: config.memory.memtable_bytes(),
        block_cache_bytes: config.memory.store_bytes,
        disk_bytes: crate::host::disk::statvfs(&config.data_dir).map_or(0, |(bytes, _)| bytes),
        compression: config.compression,
        ..RocksConfig::default()
    };
    let disk = RocksStore::open(&data, &rocks, Arc::clone(&floors))?;
    let memory = Arc::new(MemoryStore::new());
    let small = BothStores::new(disk, config.memory.range_cache_bytes, Arc::clone(&memory));
    let marks = Marks::new(Arc::clone(&dir), Arc::clone(&registry));
    let store = Arc::new(WithLarge::open(small, &data, &rocks)?.recording(move || marks.note_store(&data)));
    let wanted = Extent { first_file: log_first_file, end: reached.log };
    let oplog_config = OplogConfig { wanted, ..OplogConfig::within(config.oplog_bytes_max) };
    let log_dir = config.data_dir.join(LOG);
    if config.accepts_loss {
        let path = config.data_dir.join(crate::storage::accepted_loss::FILE);
        crate::storage::accepted_loss::record(&path, content.hlc_bound)
            .map_err(|source| Error::CreateDirectory { path, source })?;
        let cut = ebla_logfiles::cut_damage(&log_dir, &config.data_dir.join("damaged"));
        let failed = |source| OplogError::Open { dir: log_dir.display().to_string(), source };
        for part in cut.map_err(|source| failed(source.into()))? {
            warn!(%part, "a part of the log is discarded: damaged/ keeps it");
        }
    }
    let oplog = Arc::new(Oplog::open(&log_dir, &oplog_config)?);
    let ledger = Arc::new(Ledger::open(&config.data_dir.join("lost"))?);
    let path = config.data_dir.join("tokens");
    let tokens = BootstrapTokens::open(&path).map_err(|source| Error::CreateDirectory { path, source })?;
    oplog.keep_marks(Marks::new(Arc::clone(&dir), Arc::clone(&registry)))?;
    let found = Found { log: oplog.found(), registry_changes, is_enough: config.accepts_loss };
    let witness = Witness::new(Arc::clone(&dir), Arc::clone(&oplog), Arc::clone(&registry), found);
    let (hlc_bound, lease_ms_max) = (content.hlc_bound, content.lease_ms_max);
    let retentions = Arc::new(Retentions::new(Arc::clone(&registry), content.retentions.clone()));
    let replicas = Arc::new(ReplicaRecords::new(Arc::clone(&registry), content));
    let mut opened = Opened {
        dir,
        registry,
        replicas,
        hlc_bound,
        lease_ms_max,
        store,
        memory,
        floors,
        retentions,
        oplog,
        tokens: Arc::new(tokens),
        ledger,
        witness: Arc::new(witness),
        recovered: Vec::new(),
    };
    if config.accepts_loss {
        begin_broken_logs_anew(&opened.cut_stores())?;
    }
    finish_cuts(&opened.cut_stores())?;
    if has_lost_rows {
        replay_whole_logs(&opened.oplog, &opened.replicas)?;
    }
    recover_all(&mut opened)?;
    if config.accepts_loss {
        opened.dir.lock().expect("no holder of this lock panics").accept_loss()?;
    }
    opened.store.record()?;
    info!(replicas = opened.recovered.len(), "the data directory is open");
    Ok(opened)
}

fn recover_all(opened: &mut Opened) -> Result<(), Error> {
    for retired in opened.replicas.retired() {
        forget_revived(&opened.oplog, retired.tablet, retired.flushed)?;
    }
    for record in opened.replicas.all().iter().filter(|record| record.state == ReplicaState::Active) {
        let past = Past { oplog: &opened.oplog, tokens: &opened.tokens };
        let replay = || recover(record, &opened.replicas, past, &*opened.store);
        let recovered = match replay() {
            Err(Error::Damaged { .. }) if forget_revived(&opened.oplog, record.tablet, record.flushed)? => {
                replay()?
            }
            recovered => recovered?,
        };
        opened.recovered.push(recovered);
    }
    Ok(())
}

impl Opened {
    /// The stores that the end of a log is cut through.
    #[must_use]
    pub fn cut_stores(&self) -> CutStores {
        CutStores {
            oplog: Arc::clone(&self.oplog),
            store: Arc::clone(&self.store) as Arc<dyn Store>,
            replicas: Arc::clone(&self.replicas),
            ledger: Arc::clone(&self.ledger),
        }
    }
}

/// A store of a server that has registered once is there, or was lost: to start without it
/// would tell clients that their rows never were.
fn check_present(data_dir: &Path, store: &str) -> Result<(), Error> {
    let mut files = std::fs::read_dir(data_dir.join(store)).into_iter().flatten();
    if files.next().is_some() {
        return Ok(());
    }
    Err(Error::Damaged { what: format!("{store}/ is missing or empty in {}", data_dir.display()) })
}

/// Where a log lacks entries that a start needs, the rows in data files count, and the log starts again
/// behind them. Entries that are left behind the gap go into the loss ledger. Only when people have accepted
/// that something is lost. After a crash in between the log lacks at least as much as before.
fn begin_broken_logs_anew(stores: &CutStores) -> Result<(), Error> {
    let (oplog, replicas) = (&stores.oplog, &stores.replicas);
    let mut retired = replicas.retired();
    retired.retain(|retired| {
        let (flushed, seal) = (retired.flushed.pos.seq, retired.seal.pos.seq);
        !has_entries(oplog.bounds(retired.tablet), flushed, (flushed, seal))
    });
    let retired: Vec<TabletId> = retired.iter().map(|retired| retired.tablet).collect();
    if !retired.is_empty() {
        warn!(
            tablets = ?retired,
            "the logs of these tablets lack entries: writes from just before they were split or merged may be lost"
        );
        oplog.remove(&retired)?;
        replicas.retired_flushed(&retired)?;
    }
    let mut anew = Vec::new();
    for record in replicas.all().into_iter().filter(|record| record.state == ReplicaState::Active) {
        let (flushed, bounds) = (record.flushed, oplog.bounds(record.tablet));
        let is_cut = |seal: &LogEnd| record.truncating.is_some_and(|cut| cut.keep.pos.seq < seal.pos.seq);
        // A sealed tablet continues behind its seal, which others may count on.
        let seal = replicas.staged(record.tablet).map(|staged| staged.end).filter(|seal| !is_cut(seal));
        let base = seal.filter(|seal| seal.pos.seq > flushed.pos.seq).unwrap_or(flushed);
        if has_entries(bounds, record.base.pos.seq, (flushed.pos.seq, base.pos.seq)) {
            continue;
        }
        warn!(
            tablet = %record.tablet, flushed = %flushed.pos, log = ?bounds,
            "the log lacks entries: it restarts behind the rows in data files, and `ebla lost list` has \
             what is left of later writes"
        );
        if let Some((first, last)) = bounds.filter(|(_, last)| *last > flushed.pos.seq) {
            stores.enter_rest(&record, first.max(flushed.pos.seq.next()), last)?;
        }
        let checkpoint = surviving_checkpoint(stores, &record, base.pos.seq)?;
        anew.push(ReplicaRecord { flushed: base, base, parents: Vec::new(), checkpoint, ..record });
    }
    if !anew.is_empty() {
        oplog.remove(&anew.iter().map(|record| record.tablet).collect::<Vec<_>>())?;
        replicas.put(anew)?;
    }
    Ok(())
}

/// The records of transactions at `base`, as far as the rest of a broken log shows them.
fn surviving_checkpoint(
    stores: &CutStores,
    record: &ReplicaRecord,
    base: Seq,
) -> Result<Option<Arc<Checkpoint>>, Error> {
    let mut records = record.records();
    let mut next = stores.oplog.bounds(record.tablet).map(|(first, _)| first);
    while let Some(from) = next.filter(|from| *from <= base) {
        let entries = stores.oplog.read(record.tablet, from, limits::REPLAY_BATCH_BYTES)?;
        entries.iter().for_each(|entry| records.note(entry));
        next = entries.last().map(|last| last.seq().next());
    }
    let checkpoint = records.checkpoint(base.max(records.floor())).unwrap_or_default();
    // It must not cover entries that are yet to come.
    Ok(kept_checkpoint(Checkpoint { as_of: checkpoint.as_of.min(base), ..checkpoint }))
}

/// Whether a log has every entry above `flushed` and reaches to `end`. An empty one ended at `base`.
fn has_entries(bounds: Option<(Seq, Seq)>, base: Seq, (flushed, end): (Seq, Seq)) -> bool {
    match bounds {
        Some((first, last)) => first <= flushed.next() && last >= end,
        None => base >= end,
    }
}

/// Looks through the log of one copy, those that it continues from first.
fn recover(
    record: &ReplicaRecord,
    replicas: &ReplicaRecords,
    past: Past<'_>,
    store: &dyn Store,
) -> Result<RecoveredReplica, Error> {
    let inherited = Inherited::of(record, &replicas.ancestors(record), past, store)?;
    let mut replay = Replay::new(record, past.oplog.bounds(record.tablet), inherited)?;
    while let Some(from) = replay.next {
        let entries = past.oplog.read(record.tablet, from, limits::REPLAY_BATCH_BYTES)?;
        for entry in &entries {
            replay.take(record, entry, past.tokens)?;
        }
        replay.next = entries.last().map(|last| last.seq().next());
    }
    let end = replay.finish(record)?;
    let staged = replicas.staged(record.tablet);
    if let Some(staged) = &staged {
        apply_sealed(record, staged, past, store)?;
    }
    let mut tombstones = load_tombstones(record.table, &record.range, store)?;
    if let Some(staged) = &staged {
        cut_again(record, staged, store, &mut tombstones)?;
    }
    let known = staged.as_ref().map(|staged| Seals::staged(staged.seal.clone(), staged.end));
    // The seal itself may be purged; what is staged names it.
    let seals = if replay.seals == Seals::default() { known.unwrap_or_default() } else { replay.seals };
    Ok(RecoveredReplica {
        record: record.clone(),
        end,
        epochs: replay.epochs,
        tokens: replay.tokens,
        records: replay.records,
        tombstones,
        seals,
        staged,
    })
}

/// A log on its way through the checks of recovery.
struct Replay {
    next: Option<Seq>,
    /// The last entry seen.
    end: Option<LogEnd>,
    epochs: Vec<EpochSpan>,
    tokens: TokenTable,
    records: Records,
    seals: Seals,
}

impl Replay {
    fn new(record: &ReplicaRecord, bounds: Option<(Seq, Seq)>, inherited: Inherited) -> Result<Self, Error> {
        let (flushed, base) = (record.flushed.pos.seq, record.base.pos.seq);
        if let Some((first, last)) = bounds {
            if first > flushed.next() {
                return Err(damaged(record, &format!("the log begins at {first}, rows end at {flushed}")));
            }
            if last < flushed {
                return Err(damaged(
                    record,
                    &format!("the log ends at {last}, rows are flushed to {flushed}"),
                ));
            }
        }
        if bounds.is_none() && flushed > base {
            // A purge keeps the last entry.
            return Err(damaged(record, &format!("the log is empty, rows are flushed to {flushed}")));
        }
        let is_whole = bounds.map_or(flushed == base, |(first, _)| first == base.next());
        let goes_on = inherited.end == Some(record.base) || base == Seq(0);
        let (end, tokens) = match is_whole && goes_on {
            true => (inherited.end, inherited.tokens),
            // Tokens of purged entries are forgotten. None of them was issued after this.
            false => (None, TokenTable::complete_from(record.flushed.ts.ms() + TOKEN_CLOCK_SLACK_MS + 1)),
        };
        Ok(Self {
            next: bounds.map(|(first, _)| first),
            end,
            epochs: record.epochs.clone(),
            tokens,
            records: record.records(),
            seals: Seals::default(),
        })
    }

    fn take(&mut self, record: &ReplicaRecord, entry: &Entry, tokens: &BootstrapTokens) -> Result<(), Error> {
        match self.end {
            // What came before the first entry is purged, or never was here.
            None if entry.seq() > Seq(1) => {
                self.tokens = tokens.before(record.tablet, record.built, entry);
            }
            None => {}
            Some(end) if end.is_followed_by(entry) => {}
            Some(end) => {
                let what = format!("entry {} does not follow {}", entry.pos, end.pos);
                return Err(damaged(record, &what));
            }
        }
        if entry.seq() == record.flushed.pos.seq && entry.end() != record.flushed {
            return Err(damaged(record, &format!("entry {} is not the one that was flushed", entry.pos)));
        }
        if let Payload::EpochStart { .. } = entry.payload
            && self.epochs.last().is_none_or(|last| last.epoch < entry.pos.epoch)
        {
            self.epochs.push(EpochSpan { epoch: entry.pos.epoch, first: entry.seq() });
        }
        self.tokens.note_entry(entry);
        self.records.note(entry);
        self.seals.note(entry);
        self.end = Some(entry.end());
        Ok(())
    }

    fn finish(&self, record: &ReplicaRecord) -> Result<LogEnd, Error> {
        let end = self.end.unwrap_or(record.flushed);
        if end.pos.seq < record.flushed.pos.seq {
            return Err(damaged(record, "the log ends before the flushed rows"));
        }
        Ok(end)
    }
}

fn damaged(record: &ReplicaRecord, what: &str) -> Error {
    Error::Damaged { what: format!("log of tablet {}: {what}", record.tablet.0) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared_by_tests::settings;
    use crate::storage::oplog::{Append, Fsync, Logged, Tail};
    use crate::storage::registry::{RegistryBatch, RetiredRecord};
    use bytes::Bytes;
    use ebla_kernel::entry::WriteRecord;
    use ebla_kernel::ids::{Epoch, Pos, ReplicaId, TableId};
    use ebla_kernel::meta::TableKind;
    use ebla_kernel::op::{AckLevel, Body, Change, OpResult};
    use ebla_kernel::range::KeyRange;
    use std::fs;

    const T: TabletId = TabletId(5);

    /// Ten entries of these fill one file of the log.
    const FILE_BYTES: u64 = 64 * 1024;
    const VALUE_BYTES: usize = 7_000;

    /// What happens to a file that held these bytes.
    type Loss = fn(&Path, &[u8]);

    /// What can happen to a whole file of the log. The last one cuts it where its fifth batch ends.
    const LOSSES: [Loss; 4] = [
        |path, _| fs::write(path, b"").unwrap(),
        |path, _| fs::remove_file(path).unwrap(),
        |path, bytes| fs::write(path, &bytes[..bytes.len() / 3]).unwrap(),
        |path, bytes| {
            const HEADER_BYTES: usize = 69;
            fs::write(path, &bytes[..HEADER_BYTES + (bytes.len() - HEADER_BYTES) / 2]).unwrap();
        },
    ];

    fn config(dir: &Path, accepts_loss: bool) -> Config {
        Config { accepts_loss, ..settings(dir) }
    }

    fn write(number: u64) -> Payload {
        let (key, value) = (Bytes::from(format!("{number:03}")), Bytes::from(vec![7_u8; VALUE_BYTES]));
        let changes = vec![Change::Put { key, body: Body::Value(value), expires_ms: None }];
        let results = vec![OpResult::Done];
        Payload::Write(WriteRecord { token: None, level: AckLevel::Leader, changes, results })
    }

    /// A server with a log of 40 entries in four files, and the rows of the first `flushed` in data files.
    /// Gives the end of the log after each entry.
    fn server(dir: &Path, flushed: usize) -> Vec<LogEnd> {
        let (mut ends, mut log) = (vec![LogEnd::default()], Vec::new());
        for number in 1..=40 {
            let entry = ends[ends.len() - 1].follow(Epoch(1), Hlc(number), write(number));
            ends.push(entry.end());
            log.push(Arc::new(Logged::from(entry)));
        }
        let opened = open(&config(dir, false)).unwrap();
        let record = ReplicaRecord::blank(T, TableId(2), ReplicaId(9));
        opened.replicas.put(vec![ReplicaRecord { flushed: ends[flushed], ..record }]).unwrap();
        drop(opened);
        let small = OplogConfig { file_bytes: FILE_BYTES, ..OplogConfig::default() };
        let oplog = Oplog::open(&dir.join("oplog"), &small).unwrap();
        for entry in &log {
            let append = Append::new(T, Tail::Continue, vec![entry]);
            oplog.append_group(&[append], Fsync::Later).unwrap();
        }
        ends
    }

    /// Loses the second file of the log in one way, and opens the directory as people do who accept that.
    fn lose(dir: &Path, lose: Loss) -> Opened {
        let path = dir.join("oplog/0000000000000002.raftlog");
        let bytes = fs::read(&path).unwrap();
        lose(&path, &bytes);
        assert!(open(&config(dir, false)).is_err_and(|error| error.is_damage()));
        open(&config(dir, true)).unwrap()
    }

    #[test]
    fn an_old_file_of_the_log_is_no_loss_when_its_rows_are_in_data_files() {
        for loss in LOSSES {
            let dir = tempfile::tempdir().unwrap();
            let ends = server(dir.path(), 25);
            let opened = lose(dir.path(), loss);
            assert_eq!(
                (opened.recovered[0].end, opened.oplog.bounds(T)),
                (ends[40], Some((Seq(21), Seq(40))))
            );
            assert!(opened.ledger.list().is_empty());
            drop(opened);
            assert_eq!(
                open(&config(dir.path(), false)).unwrap().recovered[0].end,
                ends[40],
                "they say it once"
            );
        }
    }

    #[test]
    fn writes_behind_a_gap_in_the_log_are_in_the_loss_ledger() {
        for loss in LOSSES {
            let dir = tempfile::tempdir().unwrap();
            let ends = server(dir.path(), 5);
            let opened = lose(dir.path(), loss);
            assert_eq!((opened.recovered[0].end, opened.oplog.bounds(T)), (ends[5], None));
            let lost: Vec<_> = opened.ledger.list().into_iter().map(|(_, lost)| lost).collect();
            assert_eq!((lost.len(), lost[0].first, lost[0].last), (1, ends[21].pos, ends[40].pos));
            drop(opened);
            assert_eq!(open(&config(dir.path(), false)).unwrap().recovered[0].end, ends[5]);
        }
    }

    #[test]
    fn a_tablet_may_lose_the_log_of_the_one_that_it_was_made_of() {
        let dir = tempfile::tempdir().unwrap();
        let seal = LogEnd { pos: Pos::new(Epoch(1), Seq(9)), hash: 1, ts: Hlc(9) };
        let parent = RetiredRecord {
            tablet: TabletId(3),
            kind: TableKind::Durable,
            range: KeyRange::all(),
            seal,
            flushed: LogEnd::default(),
            parents: Vec::new(),
            built: None,
        };
        let child = ReplicaRecord {
            flushed: seal,
            base: seal,
            parents: vec![parent.tablet],
            ..ReplicaRecord::blank(T, TableId(2), ReplicaId(9))
        };
        let opened = open(&config(dir.path(), false)).unwrap();
        let mut batch = RegistryBatch::new();
        batch.put_retired(&parent).put_replica(&child);
        opened.registry.commit(batch).unwrap();
        drop(opened);
        assert!(open(&config(dir.path(), false)).is_err_and(|error| error.is_damage()));
        assert_eq!(open(&config(dir.path(), true)).unwrap().recovered[0].end, seal);
        assert_eq!(open(&config(dir.path(), false)).unwrap().recovered[0].end, seal);
    }
}
