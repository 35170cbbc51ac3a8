//! The flusher: makes applied rows durable, records up to where, and purges the log below.
//!
//! The order matters. The flusher notes positions *before* a flush begins, and records them after it has
//! returned. It purges only entries below a recorded position. RocksDB's own flushes do no harm, because
//! replaying exact versions is idempotent. Checkpoints of transactions follow the same order.
//!
//! The log of a retired tablet is removed when a flush that began after the switch has returned and its
//! tokens are out of their window, or when no tablet here continues from it.

use crate::control::bootstrap::LogPins;
use crate::limits;
use crate::request::Node;
use crate::storage::bootstrap_tokens::BootstrapTokens;
use crate::storage::error::Error;
use crate::storage::oplog::limits::DETACH_EVERY;
use crate::storage::oplog::{Oplog, OplogError};
use crate::storage::registry::EpochSpan;
use crate::storage::replica_records::{Checkpointed, Flushed, ReplicaRecords};
use crate::tablet::garbage_notes::GarbageNotes;
use crate::tablet::pipeline::{Control, RecordsQuery};
use crate::tablet::tablets::{Directory, TabletHandle};
use ebla_failpoints::failpoint;
use ebla_kernel::ids::{ReplicaId, Seq, TabletId};
use ebla_kernel::limits::TOKEN_WINDOW_MS;
use ebla_kernel::meta::TableKind;
use ebla_proto::v1;
use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tracing::{debug, warn};

/// How long writes' tokens are remembered.
const TOKEN_WINDOW: Duration = Duration::from_millis(TOKEN_WINDOW_MS);

/// How often files of the log are purged. In this time more than a fifth of a busy log leaves the token window, so
/// that no purge rewrites it ([`Oplog::purge`]).
const PURGE_EVERY: Duration = Duration::from_millis(TOKEN_WINDOW_MS * 2 / 5);

/// Marks per tablet that say which entries left the token window.
const MARKS_PER_TABLET_MAX: usize = 16;

/// The flusher.
pub struct Flusher {
    /// The server.
    pub node: Arc<Node>,
    /// Where positions are recorded.
    pub replicas: Arc<ReplicaRecords>,
    /// The log that is purged.
    pub oplog: Arc<Oplog>,
    /// The tokens that came with copies.
    pub tokens: Arc<BootstrapTokens>,
    /// Memtable size at which a flush is due.
    pub memtable_bytes: u64,
    /// Longest time between flushes while rows are unflushed; none: no automatic flushes.
    pub interval: Option<Duration>,
    /// Log size above which the token window loses.
    pub oplog_bytes_max: u64,
    /// Number of log entries above which the token window is short.
    pub oplog_entries_max: u64,
    /// Set when the server stops, once it applies no further row.
    pub stop: Arc<AtomicBool>,
}

/// What is known of one tablet's log.
#[derive(Default)]
struct Progress {
    flushed: Seq,
    /// Whose checkpoint is stored, and up to which entry.
    checkpointed: Option<(ReplicaId, Seq)>,
    /// First entry that is still in the log.
    kept: Seq,
    /// When which position had been flushed, oldest first.
    marks: VecDeque<(Instant, Seq)>,
}

/// What is known of logs between flushes.
#[derive(Default)]
struct Marks {
    tablets: HashMap<TabletId, Progress>,
    /// Since when the rows of a retired tablet are known to be durable.
    retired: HashMap<TabletId, Instant>,
    /// When files of the log were last purged.
    purged: Option<Instant>,
}

impl Flusher {
    /// Runs until the server stops, then flushes a last time.
    ///
    /// # Errors
    /// When the store or the registry fails: the server must end.
    pub fn run(self) -> Result<(), Error> {
        let mut progress = Marks::default();
        let mut last_flush = Instant::now();
        let mut last_mark = Instant::now();
        let mut last_detach = Instant::now();
        let mut rests_until = Instant::now();
        while !self.stop.load(Ordering::Relaxed) {
            super::rest(&self.stop, limits::FLUSHER_PACE);
            self.node.disk.set_unflushed(self.node.reader.store.health().flush_bytes());
            if self.memory_log_is_full() {
                self.purge_memory(&mut progress);
            }
            if last_detach.elapsed() >= DETACH_EVERY {
                self.oplog.detach_in_memory();
                last_detach = Instant::now();
            }
            if Instant::now() >= rests_until && self.is_due(last_flush) {
                if self.flush_with_room(&mut progress)? {
                    last_flush = Instant::now();
                } else {
                    rests_until = Instant::now() + limits::DISK_FULL_PAUSE;
                }
            }
            if last_mark.elapsed() >= limits::MARK_EVERY {
                self.mark();
                last_mark = Instant::now();
            }
        }
        // A server that never had its copies open knows nothing of their garbage.
        let has_served = self.node.cluster_version.load(Ordering::Relaxed) > 0;
        if self.flush_with_room(&mut progress)? && has_served {
            GarbageNotes::save(self.node.disk.path(), &self.node.directory.load(), &*self.node.reader.store);
        }
        self.mark();
        Ok(())
    }

    /// Flushes if the disk has space. Else the rows stay in memory, and in the log for the next start.
    fn flush_with_room(&self, marks: &mut Marks) -> Result<bool, Error> {
        match self.flush(marks) {
            Ok(()) => Ok(true),
            Err(error) if error.is_disk_full() => {
                warn!(
                    error = &error as &dyn std::error::Error,
                    "the disk is full: rows stay in memory until it has space"
                );
                Ok(false)
            }
            Err(error) => Err(error),
        }
    }

    /// Notes how far the log reaches. Nothing waits for it.
    fn mark(&self) {
        if let Err(error) = self.oplog.mark() {
            warn!(%error, "cannot record the end position of the log yet");
        }
    }

    fn is_due(&self, last_flush: Instant) -> bool {
        let is_log_full = || {
            last_flush.elapsed() >= Duration::from_secs(1)
                && self.oplog.bytes_on_disk() > self.oplog_bytes_max
        };
        // Nothing leaves the log before it is flushed.
        let is_log_long = || {
            last_flush.elapsed() >= limits::OPLOG_SHORT_WINDOW
                && self.oplog.entries_on_disk() > self.oplog_entries_max
        };
        let Some(interval) = self.interval else { return is_log_full() || is_log_long() };
        let health = self.node.reader.store.health();
        last_flush.elapsed() >= interval
            || health.memtable_bytes >= self.memtable_bytes
            || health.large_unflushed_bytes >= limits::LARGE_UNFLUSHED_BYTES
            || is_log_full()
    }

    /// Lets entries of tablets in memory go: what is applied there needs no flush. The files of the log stay
    /// as they are: each time some go, the server writes `IDENTITY` twice.
    fn purge_memory(&self, marks: &mut Marks) {
        let directory = self.node.directory.load_full();
        for tablet in directory.tablets().filter(|tablet| tablet.kind == TableKind::Memory) {
            let progress = marks.tablets.entry(tablet.id).or_default();
            progress.flushed = tablet.applied_seq();
        }
        let unneeded = self.unneeded(&directory, &mut marks.tablets);
        warn_if_kept(self.oplog.compact_to(&unneeded));
    }

    fn memory_log_is_full(&self) -> bool {
        self.oplog.bytes_in_memory() > limits::MEMORY_LOG_BYTES_MAX
    }

    fn flush(&self, marks: &mut Marks) -> Result<(), Error> {
        self.publish_unfinished();
        let cuts = self.replicas.cuts();
        let checkpoints = self.checkpoints();
        let progress = &mut marks.tablets;
        let retired = self.replicas.retired();
        let unflushed_retired: Vec<TabletId> =
            retired.iter().filter(|retired| retired.flushed != retired.seal).map(|r| r.tablet).collect();
        let directory = self.node.directory.load_full();
        progress.retain(|id, _| directory.tablet(*id).is_some());
        let unflushed: Vec<Flushed> = directory
            .tablets()
            .filter(|tablet| {
                let progress = progress.entry(tablet.id).or_default();
                let applied = tablet.applied_seq();
                // A cut may have reverted what was applied.
                progress.lower(applied);
                applied > progress.flushed
            })
            .map(|tablet| noted(tablet))
            .collect();
        if !unflushed.is_empty() || !unflushed_retired.is_empty() {
            let started = Instant::now();
            let is_on_disk =
                |id: TabletId| directory.tablet(id).is_none_or(|it| it.kind == TableKind::Durable);
            if unflushed.iter().any(|flushed| is_on_disk(flushed.tablet))
                || retired.iter().any(|it| it.kind == TableKind::Durable && it.flushed != it.seal)
            {
                failpoint!("flush.store");
                self.node.reader.store.flush()?;
            }
            self.replicas.retired_flushed(&unflushed_retired)?;
            if !self.replicas.flushed(cuts, &unflushed)? {
                return Ok(()); // a log was cut meanwhile: noted again next time
            }
            metrics::histogram!("ebla_store_flush_seconds").record(started.elapsed().as_secs_f64());
            debug!(tablets = unflushed.len(), ms = started.elapsed().as_millis(), "flushed");
        }
        for flushed in &unflushed {
            progress.entry(flushed.tablet).or_default().raise(flushed.end.pos.seq, Instant::now());
        }
        self.store_checkpoints(checkpoints, progress)?;
        failpoint!("flush.purge");
        self.purge(&directory, marks);
        failpoint!("flush.done");
        self.tokens.release();
        if !retired.is_empty() {
            self.release_retired(&mut marks.retired)?;
        }
        Ok(())
    }

    /// The checkpoints at positions that are applied now. The last flush finds no sequencer any more.
    fn checkpoints(&self) -> Vec<Checkpointed> {
        if self.stop.load(Ordering::Relaxed) {
            return Vec::new();
        }
        let (answer, answers) = crossbeam::channel::unbounded();
        self.node.sequencers.send_all(move || Control::Records(RecordsQuery::Stable(answer.clone())));
        std::iter::from_fn(|| answers.recv_timeout(limits::CHECKPOINTS_PATIENCE).ok()).flatten().collect()
    }

    fn store_checkpoints(
        &self,
        mut all: Vec<Checkpointed>,
        progress: &mut HashMap<TabletId, Progress>,
    ) -> Result<(), Error> {
        all.retain(|copy| progress.get(&copy.tablet).is_some_and(|known| copy.upto <= known.flushed));
        self.replicas.checkpointed(&all)?;
        for copy in all {
            progress.entry(copy.tablet).or_default().checkpointed = Some((copy.replica, copy.upto));
        }
        Ok(())
    }

    /// What is under way, or was cut short and waits.
    fn publish_unfinished(&self) {
        let (staged, retired, unfinished) = self.replicas.unfinished();
        metrics::gauge!("ebla_tablets_staged_count").set(staged as f64);
        metrics::gauge!("ebla_tablets_retired_count").set(retired as f64);
        metrics::gauge!("ebla_replicas_unfinished_count").set(unfinished as f64);
    }

    /// Lets the logs of retired tablets go that nothing needs.
    fn release_retired(&self, flushed: &mut HashMap<TabletId, Instant>) -> Result<(), Error> {
        let disk_is_over = self.disk_log().is_over();
        let memory_is_over = self.memory_log_is_full();
        let retired = self.replicas.retired();
        for retired in retired.iter().filter(|retired| retired.flushed == retired.seal) {
            flushed.entry(retired.tablet).or_insert_with(Instant::now);
        }
        let in_memory = retired.iter().filter(|retired| retired.kind == TableKind::Memory);
        let in_memory: HashSet<TabletId> = in_memory.map(|retired| retired.tablet).collect();
        let is_out = |id: &TabletId, since: &Instant| {
            let is_over = if in_memory.contains(id) { memory_is_over } else { disk_is_over };
            is_over || since.elapsed() >= TOKEN_WINDOW
        };
        let mut gone: Vec<TabletId> =
            flushed.iter().filter(|(id, since)| is_out(id, since)).map(|(tablet, _)| *tablet).collect();
        gone.extend(self.replicas.retired_without_heirs());
        for tablet in &gone {
            flushed.remove(tablet);
        }
        if gone.is_empty() {
            return Ok(());
        }
        failpoint!("retired.log");
        if let Err(error) = self.oplog.remove(&gone) {
            warn!(%error, "cannot remove the logs of retired tablets yet");
            return Ok(());
        }
        debug!(tablets = gone.len(), "removed the logs of retired tablets");
        self.replicas.forget_retired(&gone)?;
        Ok(())
    }

    /// Lets entries go that nothing needs. The files that held them go now and then, and at once if space is short.
    fn purge(&self, directory: &Directory, marks: &mut Marks) {
        if self.disk_log().is_over() {
            // First the files that hold nothing: they must not cost entries that a copy needs.
            warn_if_kept(self.oplog.purge());
        }
        let is_short = self.disk_log().is_over() || !self.node.disk.takes_replicas();
        let unneeded = self.unneeded(directory, &mut marks.tablets);
        warn_if_kept(self.oplog.compact_to(&unneeded));
        if is_short || marks.purged.is_none_or(|at| at.elapsed() >= PURGE_EVERY) {
            marks.purged = Some(Instant::now());
            warn_if_kept(self.oplog.purge());
        }
    }

    /// The first entries that stay, of tablets whose entries below them are flushed, safe, out of the token
    /// window, and not needed by any copy. With too many entries the window is short. Above the size limit it
    /// loses, and copies that are offline; far above it those that are there, too; what is not safe stays.
    fn unneeded(
        &self,
        directory: &Directory,
        progress: &mut HashMap<TabletId, Progress>,
    ) -> Vec<(TabletId, Seq)> {
        let disk = self.disk_log();
        let memory_bytes = self.oplog.bytes_in_memory();
        let routes = self.node.routes.now();
        let mut compact = Vec::new();
        for (id, progress) in progress.iter_mut() {
            let Some(tablet) = directory.tablet(*id) else { continue };
            let needed = needed_by_replicas(tablet, routes.tablet(*id));
            let upto = match tablet.kind {
                TableKind::Durable if disk == DiskLog::Full => Some(progress.flushed),
                TableKind::Durable if disk == DiskLog::Over => self.above_limit(tablet, progress),
                TableKind::Durable if disk == DiskLog::Long => {
                    let needed = needed.min(self.pinned(tablet));
                    progress.out_of_window(needed, limits::OPLOG_SHORT_WINDOW)
                }
                TableKind::Memory if memory_bytes > limits::MEMORY_LOG_BYTES_HARD => Some(progress.flushed),
                TableKind::Memory if memory_bytes > limits::MEMORY_LOG_BYTES_MAX => {
                    Some(progress.flushed.min(needed))
                }
                TableKind::Durable | TableKind::Memory => progress.out_of_window(needed, TOKEN_WINDOW),
            };
            // A journal learns from the log what was folded.
            let followed = tablet.journal().map_or(Seq(u64::MAX), |journal| journal.needs_above());
            let limit = tablet.held_by_survivors().min(followed).min(progress.checkpointed(tablet));
            // The last entry stays: it proves where the log ends.
            let upto = upto.map(|upto| upto.min(limit));
            if let Some(keep) = upto.filter(|keep| *keep > progress.kept) {
                progress.kept = keep;
                compact.push((*id, keep));
            }
        }
        if disk == DiskLog::Full {
            warn!("the log is far above --log-max: removed entries that copies need; they are rebuilt");
        }
        compact
    }

    /// What of a log goes when the limit is passed: all that is flushed and that no copy is about to
    /// be sent. Who follows cannot know what others lack, only that it is young.
    fn above_limit(&self, tablet: &TabletHandle, progress: &mut Progress) -> Option<Seq> {
        let pinned = self.pinned(tablet);
        match tablet.wanted() {
            Some(wanted) => Some(progress.flushed.min(wanted).min(pinned)),
            None => progress.out_of_window(pinned, limits::OPLOG_LIVE_WINDOW),
        }
    }

    /// Entries above this are for copies that are being built.
    fn pinned(&self, tablet: &TabletHandle) -> Seq {
        self.node.extensions.get::<LogPins>().lowest(tablet.id).unwrap_or(Seq(u64::MAX))
    }

    fn disk_log(&self) -> DiskLog {
        let size = LogSize { bytes: self.oplog.bytes_on_disk(), entries: self.oplog.entries_on_disk() };
        let limit = LogSize { bytes: self.oplog_bytes_max, entries: self.oplog_entries_max };
        DiskLog::of(size, limit)
    }
}

fn warn_if_kept(purged: Result<(), OplogError>) {
    if let Err(error) = purged {
        warn!(%error, "cannot remove old log entries yet");
    }
}

/// What a log takes: its bytes on the disk, and memory for the place of each entry.
#[derive(Clone, Copy)]
struct LogSize {
    bytes: u64,
    entries: u64,
}

/// How the log on disk stands to its limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum DiskLog {
    /// The log keeps every entry that a copy or a retry may need.
    Within,
    /// Entries go soon that only a late retry after a restart needs.
    Long,
    /// Entries go that only disconnected copies need.
    Over,
    /// Entries go although connected copies need them.
    Full,
}

impl DiskLog {
    /// Whether it has more bytes than its limit.
    fn is_over(self) -> bool {
        match self {
            Self::Within | Self::Long => false,
            Self::Over | Self::Full => true,
        }
    }

    fn of(size: LogSize, limit: LogSize) -> Self {
        let pinned = (limit.bytes / limits::OPLOG_PINNED_SHARE).max(limits::OPLOG_PINNED_BYTES_MIN);
        if size.bytes > limit.bytes.saturating_add(pinned) {
            Self::Full
        } else if size.bytes > limit.bytes {
            Self::Over
        } else if size.entries > limit.entries {
            Self::Long
        } else {
            Self::Within
        }
    }
}

impl Progress {
    /// Rows up to `flushed` are durable.
    fn raise(&mut self, flushed: Seq, now: Instant) {
        self.flushed = flushed;
        self.marks.push_back((now, flushed));
        if self.marks.len() > MARKS_PER_TABLET_MAX {
            // Entries stay until the next mark leaves the window, so the gaps between marks must stay even.
            let gap = |index: &usize| self.marks[index + 1].0.duration_since(self.marks[index - 1].0);
            let closest = (1..MARKS_PER_TABLET_MAX).min_by_key(gap).unwrap_or(1);
            self.marks.remove(closest);
        }
    }

    /// A start finds the open transactions without the entries up to here.
    fn checkpointed(&self, tablet: &TabletHandle) -> Seq {
        match (tablet.kind, self.checkpointed) {
            (TableKind::Durable, Some((replica, upto))) if replica == tablet.replica => upto,
            (TableKind::Durable, _) => Seq(0),
            (TableKind::Memory, _) => Seq(u64::MAX),
        }
    }

    /// Rows above `applied` were reverted.
    fn lower(&mut self, applied: Seq) {
        self.flushed = self.flushed.min(applied);
        self.checkpointed.take_if(|(_, upto)| *upto > applied);
        self.marks.retain(|(_, seq)| *seq <= applied);
    }

    /// The last position that no copy above `needed` wants, flushed longer ago than `window`.
    fn out_of_window(&mut self, needed: Seq, window: Duration) -> Option<Seq> {
        let mut upto = None;
        while let Some((at, seq)) = self.marks.front().copied() {
            if at.elapsed() < window || seq > needed {
                break;
            }
            upto = Some(seq);
            self.marks.pop_front();
        }
        upto
    }
}

/// Entries above this are needed by copies. A leader knows what its in-sync copies have; for
/// one that is not in sync everything is kept, because only the log brings it back.
fn needed_by_replicas(tablet: &TabletHandle, known: Option<&v1::Tablet>) -> Seq {
    let replicas = known.map_or(&[][..], |known| &known.replicas);
    if replicas.iter().any(|replica| !replica.in_sync && !replica.lost) {
        return Seq(0);
    }
    tablet.everywhere().unwrap_or(Seq(u64::MAX))
}

/// What is in the store now, before the flush begins.
fn noted(tablet: &TabletHandle) -> Flushed {
    let (rows, bytes) = tablet.size.get();
    let end = tablet.applied_end();
    let begun = tablet.epochs.load();
    let begun = begun.iter().filter(|(_, first)| *first <= end.pos.seq);
    let epochs = begun.map(|(epoch, first)| EpochSpan { epoch: *epoch, first: *first }).collect();
    Flushed { tablet: tablet.id, replica: tablet.replica, end, epochs, rows, bytes }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared_by_tests::open_server;
    use crate::storage::oplog::{Append, Fsync, Logged, OplogConfig, Tail};
    use bytes::Bytes;
    use ebla_kernel::entry::{LogEnd, Payload, WriteRecord};
    use ebla_kernel::ids::Epoch;
    use ebla_kernel::op::{AckLevel, Body, Change, OpResult};
    use std::path::Path;

    const TABLET: TabletId = TabletId(5);

    fn write() -> Payload {
        let (key, body) = (Bytes::from_static(b"k"), Body::Value(vec![7_u8; 7_000].into()));
        let (changes, results) = (vec![Change::Put { key, body, expires_ms: None }], vec![OpResult::Done]);
        Payload::Write(WriteRecord { token: None, level: AckLevel::Leader, changes, results })
    }

    /// The flusher of a server whose log has several small files, and needs only its last entry.
    fn flusher(dir: &Path) -> (Flusher, crate::copies::recovery::Opened) {
        let (opened, node) = open_server(dir);
        let small = OplogConfig { file_bytes: 64 * 1024, purge_bytes: 64 * 1024, ..OplogConfig::default() };
        let oplog = Oplog::open(&dir.join("small"), &small).unwrap();
        let marks = crate::storage::marks::Marks::new(Arc::clone(&opened.dir), Arc::clone(&opened.registry));
        oplog.keep_marks(marks).unwrap();
        let mut end = LogEnd::default();
        for _ in 0..40 {
            let entry = Arc::new(Logged::from(end.follow(Epoch(1), end.ts.next(), write())));
            end = entry.entry.end();
            let append = Append::new(TABLET, Tail::Continue, vec![&entry]);
            oplog.append_group(&[append], Fsync::Now).unwrap();
        }
        oplog.compact_to(&[(TABLET, end.pos.seq)]).unwrap();
        let flusher = Flusher {
            node: Arc::new(node),
            replicas: Arc::clone(&opened.replicas),
            oplog: Arc::new(oplog),
            tokens: Arc::clone(&opened.tokens),
            memtable_bytes: u64::MAX,
            interval: None,
            oplog_bytes_max: u64::MAX,
            oplog_entries_max: u64::MAX,
            stop: Arc::default(),
        };
        (flusher, opened)
    }

    #[test]
    fn a_full_log_in_memory_leaves_the_files_of_the_log_alone() {
        let dir = tempfile::tempdir().unwrap();
        let (flusher, opened) = flusher(dir.path());
        let first_file = || opened.dir.lock().unwrap().identity().log_first_file;
        flusher.purge_memory(&mut Marks::default());
        assert_eq!(first_file(), 1);
        flusher.purge(&Directory::default(), &mut Marks::default());
        assert!(first_file() > 1, "a flush lets them go");
    }

    #[test]
    fn files_of_the_log_go_now_and_then_and_at_once_above_its_limit() {
        let dir = tempfile::tempdir().unwrap();
        let (mut flusher, opened) = flusher(dir.path());
        let first_file = || opened.dir.lock().unwrap().identity().log_first_file;
        let mut marks = Marks { purged: Some(Instant::now()), ..Marks::default() };
        flusher.purge(&Directory::default(), &mut marks);
        assert_eq!(first_file(), 1);
        flusher.oplog_bytes_max = 1;
        flusher.purge(&Directory::default(), &mut marks);
        assert!(first_file() > 1);
    }

    #[test]
    fn many_entries_shorten_the_window_and_many_bytes_end_it() {
        let limit = LogSize { bytes: 1 << 30, entries: 1_000 };
        let of = |bytes, entries| DiskLog::of(LogSize { bytes, entries }, limit);
        assert_eq!(of(1 << 30, 1_000), DiskLog::Within);
        assert_eq!(of(1 << 30, 1_001), DiskLog::Long);
        assert_eq!(of((1 << 30) + 1, 1_001), DiskLog::Over);
        assert_eq!(of(2 << 30, 1), DiskLog::Full);
    }

    #[test]
    fn frequent_flushes_leave_marks_all_over_the_window() {
        let (began, mut progress) = (Instant::now(), Progress::default());
        for second in 0..TOKEN_WINDOW.as_secs() {
            progress.raise(Seq(second), began + Duration::from_secs(second));
        }
        let marks = progress.marks.make_contiguous();
        assert!(marks.windows(2).all(|pair| pair[1].0.duration_since(pair[0].0) < TOKEN_WINDOW / 5));
    }

    #[test]
    fn a_short_window_lets_go_what_no_copy_needs() {
        let ago = |seconds| Instant::now().checked_sub(Duration::from_secs(seconds)).unwrap();
        let marks = || VecDeque::from([(ago(60), Seq(10)), (ago(30), Seq(20)), (ago(1), Seq(30))]);
        let progress = || Progress { flushed: Seq(30), marks: marks(), ..Progress::default() };
        assert_eq!(progress().out_of_window(Seq(u64::MAX), TOKEN_WINDOW), None);
        assert_eq!(progress().out_of_window(Seq(u64::MAX), limits::OPLOG_SHORT_WINDOW), Some(Seq(20)));
        assert_eq!(progress().out_of_window(Seq(15), limits::OPLOG_SHORT_WINDOW), Some(Seq(10)));
    }
}
