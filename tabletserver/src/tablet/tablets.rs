//! The tablets of this server as readers see them.
//!
//! A [`TabletHandle`] is what a request task needs of a copy without asking its core:
//! whether it serves, how far it is applied, its range tombstones, its counts. The core's
//! shell writes it, readers only look. The [`Directory`] finds the handle of a key; it is
//! replaced by a copy-on-write clone when the set of copies changes.
//!
//! This module imports no feature. A handle has fields only for what the pipeline or a request needs. A feature
//! keeps its other state in [`TabletHandle::extensions`].
//!
//! | File | What it holds |
//! |---|---|
//! | `overlay.rs` | its range tombstones and prepared writes |
//! | `size.rs` | rows and bytes of a tablet |
//! | `expiries.rs` | the rows that expire next |
//! | `load.rs`, `sampler.rs` | counts of its requests; a sample of their keys |
//! | `tail.rs`, `entries.rs` | its latest entries in memory; reads entries from there, or from the log |
//! | `credit.rs` | how far its writers may run ahead of its copies |
//! | `progress.rs` | wakes its watches and its journal |
//! | `successor_wait.rs` | how long requests wait during a split or a merge |
//! | `complete.rs` | how far its replayed versions are complete |
//! | `news.rs` | whether the next heartbeat must report it |

mod complete;
mod credit;
mod entries;
mod expiries;
mod load;
mod news;
mod overlay;
mod progress;
mod sampler;
mod size;
mod successor_wait;
mod tail;

pub use complete::Complete;
pub use credit::Lag;
pub use entries::entries;
pub use news::LastScan;
pub use sampler::Span;
pub use size::{GarbageDue, Written};

use self::load::TabletLoad;
use self::news::News;
use self::overlay::Overlay;
use self::progress::Progress;
use self::size::Size;
use self::successor_wait::SuccessorWait;
use self::tail::Tail;
use crate::host::cow_map::CowMap;
use crate::host::extensions::Extensions;
use crate::storage::store::cache::Owner;
use crate::tablet::journal_state::CopyJournal;
use crate::tablet::leases::Leases;
use crate::tablet::serving::Serving;
use arc_swap::ArcSwap;
use ebla_kernel::ancestry::Ancestry;
use ebla_kernel::closed::Closed;
use ebla_kernel::entry::LogEnd;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{Epoch, ReplicaId, Seq, ServerId, TableId, TabletId};
use ebla_kernel::lease::LeaseConditions;
use ebla_kernel::meta::TableKind;
use ebla_kernel::op::{Body, Cause, Version};
use ebla_kernel::range::KeyRange;
use ebla_kernel::range_tombstones::RangeTombstones;
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering, fence};
use std::sync::{Arc, Mutex, OnceLock};

/// In place of a position while another copy leads.
const NOT_LEADING: u64 = u64::MAX;

/// One copy as readers see it.
pub struct TabletHandle {
    /// The tablet.
    pub id: TabletId,
    /// Its table.
    pub table: TableId,
    /// Where its rows and its log are.
    pub kind: TableKind,
    /// Its keys.
    pub range: KeyRange,
    /// Its copy here.
    pub replica: ReplicaId,
    /// Tells it from other copies of the tablet that this process has had.
    pub generation: u64,
    /// Names its rows in the row cache.
    pub cached_as: Owner,
    /// Its range tombstones and prepared writes.
    pub overlay: Overlay,
    /// What the last count and the writes since say of its size.
    pub size: Size,
    /// The requests it had.
    pub load: TabletLoad,
    /// What its history goes back to.
    pub ancestry: Ancestry,
    /// The latest entries, for other copies.
    pub tail: Tail,
    /// Who watches it.
    pub progress: Progress,
    /// Until when requests wait for it, or for the tablet that takes its place.
    pub successor_wait: SuccessorWait,
    /// The end of the parents' logs that its own continues from; zero for one that was created.
    pub base: LogEnd,
    /// Durable end of its log at start; everything above what was applied then is still to be.
    pub recovered: LogEnd,
    /// Which epoch began where in its log, oldest first.
    pub epochs: ArcSwap<Vec<(Epoch, Seq)>>,
    /// What features keep for this copy.
    pub extensions: Extensions,
    lease: ArcSwap<LeaseConditions>,
    leading: AtomicU64,
    is_cached: AtomicBool,
    serving: Serving,
    gave_up: Mutex<(Epoch, Option<ReplicaId>)>,
    safe_seq: AtomicU64,
    held_by_survivors: AtomicU64,
    kept_ts: AtomicU64,
    everywhere: AtomicU64,
    wanted: AtomicU64,
    applied_seq: AtomicU64,
    applied_ts: AtomicU64,
    applied_end: Mutex<LogEnd>,
    /// Timestamp of the newest entry whose rows may be in the store.
    newest_put: AtomicU64,
    safe_end: Mutex<LogEnd>,
    has_in_flight: AtomicBool,
    /// The seal that its log ends with, 0 for none.
    sealed: AtomicU64,
    behind: ArcSwap<Vec<ReplicaId>>,
    /// The copy has a different history than its leader, and must not be read.
    diverged: AtomicBool,
    /// The last entry that it shares with its leader then.
    diverged_behind: AtomicU64,
    /// What it has beyond its leader is in the loss ledger: it may go.
    is_entered: AtomicBool,
    /// All copies of the tablet, as the leader here knows them.
    members: ArcSwap<BTreeMap<ReplicaId, ServerId>>,
    /// What this copy takes locally, if its table lets every copy take writes.
    journal: OnceLock<Arc<CopyJournal>>,
    /// Changes of what stands here; size and load note their own.
    news: News,
}

/// The parts of a new handle.
pub struct HandleSpec {
    /// The tablet.
    pub id: TabletId,
    /// Its table.
    pub table: TableId,
    /// Where its rows and its log are.
    pub kind: TableKind,
    /// Its keys.
    pub range: KeyRange,
    /// Its copy here.
    pub replica: ReplicaId,
    /// No other copy in this process has it.
    pub generation: u64,
    /// Its range tombstones.
    pub tombstones: RangeTombstones,
    /// Everything up to here is applied.
    pub applied: LogEnd,
    /// Durable end of its log.
    pub end: LogEnd,
    /// Which epoch began where.
    pub epochs: Vec<(Epoch, Seq)>,
    /// What its history goes back to.
    pub ancestry: Ancestry,
    /// The end of the parents' logs that its own continues from.
    pub base: LogEnd,
}

#[cfg(test)]
impl HandleSpec {
    /// A copy of a tablet that has all keys of its table, without a history.
    pub fn blank(id: TabletId, table: TableId, replica: ReplicaId) -> Self {
        Self {
            id,
            table,
            kind: TableKind::Durable,
            range: KeyRange::all(),
            replica,
            generation: 1,
            tombstones: RangeTombstones::new(),
            applied: LogEnd::default(),
            end: LogEnd::default(),
            epochs: Vec::new(),
            ancestry: Ancestry::default(),
            base: LogEnd::default(),
        }
    }
}

impl TabletHandle {
    /// A copy that does not serve yet.
    #[must_use]
    pub fn new(spec: HandleSpec) -> Self {
        Self {
            id: spec.id,
            table: spec.table,
            kind: spec.kind,
            range: spec.range,
            replica: spec.replica,
            generation: spec.generation,
            cached_as: Owner { table: spec.table, generation: spec.generation },
            overlay: Overlay::new(spec.tombstones, spec.end.pos.seq),
            size: Size::default(),
            load: TabletLoad::default(),
            ancestry: spec.ancestry,
            tail: Tail::default(),
            progress: Progress::default(),
            successor_wait: SuccessorWait::default(),
            base: spec.base,
            recovered: spec.end,
            epochs: ArcSwap::from_pointee(spec.epochs),
            extensions: Extensions::default(),
            lease: ArcSwap::default(),
            leading: AtomicU64::new(0),
            is_cached: AtomicBool::new(false),
            serving: Serving::default(),
            gave_up: Mutex::default(),
            safe_seq: AtomicU64::new(0),
            held_by_survivors: AtomicU64::new(0),
            kept_ts: AtomicU64::new(0),
            everywhere: AtomicU64::new(NOT_LEADING),
            wanted: AtomicU64::new(NOT_LEADING),
            applied_seq: AtomicU64::new(spec.applied.pos.seq.0),
            applied_ts: AtomicU64::new(spec.applied.ts.0),
            applied_end: Mutex::new(spec.applied),
            newest_put: AtomicU64::new(spec.end.ts.0),
            safe_end: Mutex::default(),
            has_in_flight: AtomicBool::new(true),
            sealed: AtomicU64::new(0),
            behind: ArcSwap::default(),
            diverged: AtomicBool::new(false),
            diverged_behind: AtomicU64::new(0),
            is_entered: AtomicBool::new(false),
            members: ArcSwap::default(),
            journal: OnceLock::new(),
            news: News::default(),
        }
    }

    /// When the next garbage pass is due, for a successor or the next run. None if only a pass can tell.
    #[must_use]
    pub fn garbage_due(&self) -> Option<GarbageDue> {
        self.size.garbage_due().filter(|_| self.overlay.tombstones.load().is_empty())
    }

    /// A copy that takes the place of `parents`, which have retired. It takes their cached rows over: tablets split
    /// when they are busy. Parents of different generations leave it none.
    ///
    /// Every copy that shares a generation keeps its rows in the cache current, also one that never leads.
    #[must_use]
    pub fn succeeding(spec: HandleSpec, parents: &[Arc<Self>]) -> Self {
        let mut child = Self::new(spec);
        if let Some(first) = parents.first()
            && parents.iter().all(|parent| parent.may_be_cached() && parent.cached_as == first.cached_as)
        {
            (child.cached_as, child.is_cached) = (first.cached_as, true.into());
        }
        child
    }

    /// Lets the next heartbeat look at the tablet.
    pub fn note_news(&self) {
        self.news.note();
    }

    /// Whether anything that heartbeats tell of the tablet may have changed since the last call.
    #[must_use]
    pub fn take_news(&self) -> bool {
        // Each is taken, whatever the others say.
        let all = [self.news.take(), self.size.news.take(), self.load.news.take()];
        all.contains(&true)
    }

    /// The journal of writes that this copy takes locally; none when its leader takes all writes.
    #[must_use]
    pub fn journal(&self) -> Option<&Arc<CopyJournal>> {
        self.journal.get()
    }

    /// Gives the copy its journal; false if it has one.
    pub fn set_journal(&self, journal: Arc<CopyJournal>) -> bool {
        let is_first = self.journal.set(journal).is_ok();
        self.note_news();
        is_first
    }

    /// Publishes the copies of a tablet that is led here, and their servers.
    pub fn set_members(&self, members: BTreeMap<ReplicaId, ServerId>) {
        self.members.store(Arc::new(members));
    }

    /// The copies of a tablet that is led here, and their servers.
    #[must_use]
    pub fn members(&self) -> Arc<BTreeMap<ReplicaId, ServerId>> {
        self.members.load_full()
    }

    /// Publishes the epoch that this copy leads, serving or not.
    pub fn set_leading(&self, epoch: Option<Epoch>) {
        let epoch = epoch.map_or(0, |epoch| epoch.0);
        if self.leading.swap(epoch, Ordering::AcqRel) != epoch {
            self.is_cached.store(true, Ordering::Release);
            self.note_news();
        }
    }

    /// The epoch that this copy leads, serving or not.
    #[must_use]
    pub fn leading(&self) -> Option<Epoch> {
        Some(Epoch(self.leading.load(Ordering::Acquire))).filter(|epoch| epoch.0 > 0)
    }

    /// Whether no client writes to this copy.
    #[must_use]
    pub fn only_follows(&self) -> bool {
        self.leading().is_none() && self.journal().is_none()
    }

    /// Whether the row cache may have rows of this copy: it is on disk, and has led, was read, or took the rows of its
    /// parents over. A leader serves only after everything is applied that it had before.
    #[must_use]
    pub fn may_be_cached(&self) -> bool {
        self.kind == TableKind::Durable && self.is_cached.load(Ordering::Acquire)
    }

    /// Lets a copy use the row cache from now on, although it may never lead.
    pub fn begin_caching(&self) {
        if !self.is_cached.load(Ordering::Relaxed) {
            self.is_cached.store(true, Ordering::Release);
        }
    }

    /// Whether a reader may cache what it is about to read from the store.
    #[must_use]
    pub fn may_fill_cache(&self) -> bool {
        if self.serving().is_some() {
            return true;
        }
        let is_cached = self.may_be_cached();
        // The apply step writes, has a fence, and asks again. So it sees the flag, or the reader sees its rows.
        fence(Ordering::SeqCst);
        is_cached
    }

    /// The epoch that this copy leads and serves.
    #[must_use]
    pub fn serving(&self) -> Option<Epoch> {
        self.serving.epoch()
    }

    /// Whether it serves a call that knows its table from a map of this version.
    #[must_use]
    pub fn serves_by(&self, map_version: u64) -> bool {
        self.serving.admits(map_version)
    }

    /// Takes the version of its table's definitions from an assignment.
    pub fn require_definitions(&self, version: u64) {
        self.serving.require_definitions(version);
    }

    /// Opens or closes the copy to requests.
    pub fn set_serving(&self, epoch: Option<Epoch>) {
        self.serving.set_epoch(epoch);
        self.note_news();
        self.progress.moved();
    }

    /// Notes that an epoch was given up; metadata is told so that it names a new leader, if
    /// possible the copy that has everything.
    pub fn give_up(&self, epoch: Epoch, successor: Option<ReplicaId>) {
        self.set_leading(None);
        self.set_serving(None);
        self.set_lease(Arc::default());
        *self.gave_up.lock().expect("no holder of this lock panics") = (epoch, successor);
        self.note_news();
    }

    /// The last epoch that was given up, 0 for none, and who should lead next.
    #[must_use]
    pub fn gave_up(&self) -> (Epoch, Option<ReplicaId>) {
        *self.gave_up.lock().expect("no holder of this lock panics")
    }

    /// Notes that the rows of an entry are in the store, and tells whether none of a later entry are. Of the
    /// entries that the log had at its start, only the last can be the newest: some of them were applied before.
    pub fn note_put(&self, ts: Hlc) -> bool {
        self.newest_put.fetch_max(ts.0, Ordering::Relaxed) <= ts.0
    }

    /// No version in the store is above this.
    #[must_use]
    pub fn newest_put(&self) -> Hlc {
        Hlc(self.newest_put.load(Ordering::Relaxed))
    }

    /// Publishes under which promises the lease is held.
    pub fn set_lease(&self, terms: Arc<LeaseConditions>) {
        self.lease.store(terms);
    }

    /// Whether this copy serves and holds its lease: asked after the work (m22). The clock
    /// is read only when promises are needed.
    #[must_use]
    pub fn may_answer(&self, leases: &Leases) -> bool {
        if self.serving().is_none() {
            return false;
        }
        let terms = self.lease.load();
        let needs_none = !terms.sets.is_empty() && terms.sets.iter().all(|set| set.needed == 0);
        needs_none || terms.hold(leases.holder_now(), leases)
    }

    /// Publishes what is at or below a Q: it is never cut or reverted.
    pub fn set_safe(&self, safe: Seq) {
        if self.safe_seq.swap(safe.0, Ordering::AcqRel) != safe.0 {
            self.progress.moved();
        }
    }

    /// Everything up to here is at or below a Q.
    #[must_use]
    pub fn safe_seq(&self) -> Seq {
        Seq(self.safe_seq.load(Ordering::Acquire))
    }

    /// Publishes up to which entry nothing is cut or reverted while an in-sync copy keeps its data.
    pub fn set_held_by_survivors(&self, seq: Seq) {
        self.held_by_survivors.store(seq.0, Ordering::Release);
    }

    /// Everything up to here is safe, or fewer than D in-sync copies keep their data and all of them had it.
    #[must_use]
    pub fn held_by_survivors(&self) -> Seq {
        Seq(self.held_by_survivors.load(Ordering::Acquire))
    }

    /// Publishes a timestamp. Overwrites above it may still be reverted, so the store keeps the versions that
    /// they replaced.
    pub fn set_kept(&self, ts: Hlc) {
        self.kept_ts.store(ts.0, Ordering::Release);
    }

    /// Overwrites above this timestamp may still be reverted or added, so keep the versions that they replace.
    #[must_use]
    pub fn kept_ts(&self) -> Hlc {
        let prepared = self.oldest_prepare(&self.range).unwrap_or(Hlc::MAX);
        Hlc(self.kept_ts.load(Ordering::Acquire)).min(prepared)
    }

    /// Publishes what every in-sync copy has durably; none when this copy does not lead.
    pub fn set_everywhere(&self, seq: Option<Seq>) {
        self.everywhere.store(seq.map_or(NOT_LEADING, |seq| seq.0), Ordering::Release);
    }

    /// The last entry that every in-sync copy has durably, if this copy leads.
    #[must_use]
    pub fn everywhere(&self) -> Option<Seq> {
        Some(self.everywhere.load(Ordering::Acquire)).filter(|seq| *seq != NOT_LEADING).map(Seq)
    }

    /// Publishes above which entry copies that are there want the log; none when this copy does
    /// not lead.
    pub fn set_wanted(&self, seq: Option<Seq>) {
        let told = seq.map_or(NOT_LEADING, |seq| seq.0.min(NOT_LEADING - 1));
        self.wanted.store(told, Ordering::Release);
    }

    /// Above which entry copies that are there want the log, if this copy leads.
    #[must_use]
    pub fn wanted(&self) -> Option<Seq> {
        Some(self.wanted.load(Ordering::Acquire)).filter(|seq| *seq != NOT_LEADING).map(Seq)
    }

    /// Publishes an entry at or below a Q, the newest known. It follows the other positions and the epochs.
    pub fn set_safe_end(&self, end: LogEnd) {
        *self.safe_end.lock().expect("no holder of this lock panics") = end;
        self.progress.positions.note();
    }

    /// Publishes whether a write may be in flight: from before the write gets its timestamp until it is
    /// applied.
    pub fn set_in_flight(&self, has_in_flight: bool) {
        self.has_in_flight.store(has_in_flight, Ordering::Release);
    }

    /// Whether a write may be in flight. If not, every write is in the store whose timestamp is below
    /// one that the clock of this server has issued or observed before the question.
    #[must_use]
    pub fn has_in_flight(&self) -> bool {
        self.has_in_flight.load(Ordering::Acquire)
    }

    /// Publishes the seal that the log ends with, if it does.
    pub fn set_sealed(&self, seal: Option<Seq>) {
        self.sealed.store(seal.map_or(0, |seal| seal.0), Ordering::Release);
    }

    /// The seal that the log ends with, if it does. Behind it stand only the epochs of later leaders.
    #[must_use]
    pub fn sealed(&self) -> Option<Seq> {
        Some(Seq(self.sealed.load(Ordering::Acquire))).filter(|seal| seal.0 > 0)
    }

    /// Whether the log ends sealed: others may be about to take the tablet's place.
    #[must_use]
    pub fn is_sealed(&self) -> bool {
        self.sealed().is_some()
    }

    /// The copy has diverged from its leader; both have the entries up to `keep`.
    pub fn set_diverged(&self, keep: Seq) {
        self.diverged_behind.store(keep.0, Ordering::Release);
        self.diverged.store(true, Ordering::Release);
        self.progress.positions.note();
    }

    /// The last entry that a copy which has diverged shares with its leader.
    #[must_use]
    pub fn diverged_behind(&self) -> Option<Seq> {
        let is_diverged = self.diverged.load(Ordering::Acquire);
        is_diverged.then(|| Seq(self.diverged_behind.load(Ordering::Acquire)))
    }

    /// Notes that the loss ledger has the extra writes of a diverged copy.
    pub fn set_entered(&self) {
        self.is_entered.store(true, Ordering::Release);
        self.note_news();
    }

    /// Whether it has diverged and may be replaced.
    #[must_use]
    pub fn is_replaceable(&self) -> bool {
        self.is_entered.load(Ordering::Acquire)
    }

    /// Publishes which copies this leader cannot bring up from its log.
    pub fn set_behind(&self, behind: impl Iterator<Item = ReplicaId>) {
        let behind: Vec<ReplicaId> = behind.collect();
        if **self.behind.load() != behind {
            self.behind.store(Arc::new(behind));
            self.note_news();
        }
    }

    /// Copies that this leader cannot bring up from its log.
    #[must_use]
    pub fn behind(&self) -> Arc<Vec<ReplicaId>> {
        self.behind.load_full()
    }

    /// The last entry whose rows are here and stay, all before it included. None before there is one, and none of
    /// a copy that has diverged.
    #[must_use]
    pub fn definite_end(&self) -> Option<LogEnd> {
        if self.diverged.load(Ordering::Acquire) {
            return None;
        }
        let applied = self.applied_end();
        if applied.pos.seq <= self.safe_seq() {
            return Some(applied);
        }
        let safe = *self.safe_end.lock().expect("no holder of this lock panics");
        (Seq(0) < safe.pos.seq && safe.pos.seq <= applied.pos.seq).then_some(safe)
    }

    /// Up to when all rows here are final, whatever is applied above. None without a [`Self::definite_end`].
    #[must_use]
    pub fn closed(&self) -> Option<Closed> {
        self.closed_in(&self.range)
    }

    /// The same for the rows of `span`. It stops at their oldest prepare (x12).
    #[must_use]
    pub fn closed_in(&self, span: &KeyRange) -> Option<Closed> {
        self.definite_end().map(|end| self.closed_upto(span, end))
    }

    /// No entry after `end` has a version of `span` at or below this. None if `end` is too old to tell: then the
    /// entry itself has the closed timestamp of the whole tablet.
    #[must_use]
    pub fn closed_after(&self, span: &KeyRange, end: LogEnd) -> Option<Closed> {
        let closed = self.closed_upto(span, end);
        (self.overlay.forgotten() <= end.pos.seq).then_some(closed)
    }

    fn closed_upto(&self, span: &KeyRange, end: LogEnd) -> Closed {
        Closed::at(self.overlay.oldest_prepare(span, end.pos.seq).map_or(end.ts, |ts| ts.min(end.ts)))
    }

    /// The timestamp of the oldest prepare in `span` whose outcome is not in the store yet.
    #[must_use]
    pub fn oldest_prepare(&self, span: &KeyRange) -> Option<Hlc> {
        self.overlay.oldest_prepare(span, self.applied_seq())
    }

    /// Whether a row has such a prepare.
    #[must_use]
    pub fn is_prepared(&self, key: &[u8]) -> bool {
        self.overlay.has_prepares() && self.oldest_prepare(&KeyRange::only(key)).is_some()
    }

    /// The rows and ranges in `span` for which a read at `at` has to wait.
    #[must_use]
    pub fn in_doubt(&self, span: &KeyRange, at: Hlc) -> Vec<KeyRange> {
        self.overlay.in_doubt(span, self.applied_seq(), at)
    }

    /// Everything up to here is in the store.
    #[must_use]
    pub fn applied_seq(&self) -> Seq {
        Seq(self.applied_seq.load(Ordering::Acquire))
    }

    /// The timestamp of the last applied entry. It is not a closed timestamp.
    #[must_use]
    pub fn applied_ts(&self) -> Hlc {
        Hlc(self.applied_ts.load(Ordering::Acquire))
    }

    /// The last applied entry.
    #[must_use]
    pub fn applied_end(&self) -> LogEnd {
        *self.applied_end.lock().expect("no holder of this lock panics")
    }

    /// Publishes that everything up to `end` is in the store.
    pub fn set_applied(&self, end: LogEnd) {
        *self.applied_end.lock().expect("no holder of this lock panics") = end;
        self.applied_ts.store(end.ts.0, Ordering::Release);
        self.applied_seq.store(end.pos.seq.0, Ordering::Release);
        self.progress.positions.note();
        self.progress.moved();
    }

    /// The version that the newest range tombstone over `key` gives the row; none without one.
    #[must_use]
    pub fn deletion(&self, key: &[u8]) -> Option<Version> {
        let ts = self.overlay.tombstones.load().newest_covering(key, Hlc::MAX)?;
        Some(Version { ts, body: Body::Tombstone(Cause::Deleted), expires_ms: None })
    }
}

/// One table's copies here, by first key.
#[derive(Clone, Default)]
pub struct TableTablets {
    /// Short keys stand in the map itself: with thousands of tablets, each step to another place would wait for memory.
    by_start: CowMap<SmallVec<u8, 32>, Arc<TabletHandle>>,
}

impl TableTablets {
    /// The copy whose range holds `key`.
    #[must_use]
    pub fn find(&self, key: &[u8]) -> Option<&Arc<TabletHandle>> {
        let handle = self.by_start.floor(key)?;
        (!handle.range.is_below(key)).then_some(handle)
    }

    /// Every copy, in key order.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<TabletHandle>> {
        self.by_start.values()
    }

    /// The copy that holds the greatest key below `key`; without `key`, the last one.
    #[must_use]
    pub fn find_below(&self, key: Option<&[u8]>) -> Option<&Arc<TabletHandle>> {
        let handle = key.map_or_else(|| self.by_start.last(), |key| self.by_start.below(key))?;
        let reaches = match (key, handle.range.end()) {
            (_, None) => true,
            (None, Some(_)) => false,
            (Some(key), Some(end)) => key <= &end[..],
        };
        reaches.then_some(handle)
    }
}

/// All copies of this server.
#[derive(Clone, Default)]
pub struct Directory {
    by_id: CowMap<TabletId, Arc<TabletHandle>>,
    by_table: CowMap<TableId, TableTablets>,
}

impl Directory {
    /// The copy of a tablet.
    #[must_use]
    pub fn tablet(&self, id: TabletId) -> Option<&Arc<TabletHandle>> {
        self.by_id.get(&id)
    }

    /// The copies of a table.
    #[must_use]
    pub fn table(&self, id: TableId) -> Option<&TableTablets> {
        self.by_table.get(&id)
    }

    /// The tables that have a copy here, in no order.
    pub fn tables(&self) -> impl Iterator<Item = TableId> {
        self.by_table.keys().copied()
    }

    /// Every copy, in no order.
    pub fn tablets(&self) -> impl Iterator<Item = &Arc<TabletHandle>> {
        self.by_id.values()
    }

    /// How many copies there are.
    #[must_use]
    pub fn count(&self) -> usize {
        self.by_id.count()
    }

    /// Adds a copy.
    pub fn insert(&mut self, handle: Arc<TabletHandle>) {
        let tablets = self.by_table.get_or_default(&handle.table);
        tablets.by_start.insert(SmallVec::from(&handle.range.start()[..]), Arc::clone(&handle));
        self.by_id.insert(handle.id, handle);
    }

    /// Takes a copy out.
    pub fn remove(&mut self, id: TabletId) -> Option<Arc<TabletHandle>> {
        let handle = self.by_id.remove(&id)?;
        if let Some(tablets) = self.by_table.get_mut(&handle.table) {
            tablets.by_start.remove(&handle.range.start()[..]);
            if tablets.by_start.count() == 0 {
                self.by_table.remove(&handle.table);
            }
        }
        Some(handle)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::copies::scrub::set_doubtful;
    use crate::instruction_tests::handle;
    use crate::tablet::heat::{Counts, Heat};

    /// A copy of this generation, perhaps in the place of others.
    fn copy(generation: u64, parents: &[Arc<TabletHandle>]) -> Arc<TabletHandle> {
        let spec = HandleSpec::blank(TabletId(generation), TableId(1), ReplicaId(generation));
        Arc::new(TabletHandle::succeeding(HandleSpec { generation, ..spec }, parents))
    }

    #[test]
    fn a_child_shares_the_generation_only_of_a_parent_that_has_led() {
        let parent = [copy(1, &[])];
        let child = copy(2, &parent);
        assert!(!child.may_be_cached() && child.cached_as.generation == 2);
        parent[0].set_leading(Some(Epoch(1)));
        parent[0].give_up(Epoch(1), None);
        let child = copy(2, &parent);
        assert!(child.may_be_cached() && child.cached_as == parent[0].cached_as);
    }

    #[test]
    fn a_merge_keeps_cached_rows_only_if_neither_half_was_away() {
        let parent = [copy(1, &[])];
        parent[0].set_leading(Some(Epoch(1)));
        let (left, right, right_again) = (copy(2, &parent), copy(3, &parent), copy(4, &[]));
        right_again.set_leading(Some(Epoch(2)));
        assert_eq!(copy(5, &[Arc::clone(&left), right]).cached_as, parent[0].cached_as);
        assert_eq!(copy(6, &[left, right_again]).cached_as.generation, 6);
    }

    #[test]
    fn every_change_that_masters_hear_of_is_news() {
        let (tablet, heat) = (handle(), Heat::default());
        assert!(tablet.take_news() && !tablet.take_news(), "a new tablet is news, once");
        let changes = |what: &str, change: &dyn Fn()| {
            change();
            assert!(tablet.take_news() && !tablet.take_news(), "{what}");
        };
        changes("the epoch that it leads", &|| tablet.set_leading(Some(Epoch(1))));
        changes("the epoch that it serves", &|| tablet.set_serving(Some(Epoch(1))));
        changes("a request", &|| heat.note(&tablet, b"k", Counts::read(1)));
        let mut row = Written::default();
        row.put(5);
        changes("a row", &|| tablet.size.note(&row, false));
        changes("a count", &|| tablet.size.set(7, 70));
        changes("copies behind the log", &|| tablet.set_behind([ReplicaId(2)].into_iter()));
        changes("doubtful copies", &|| set_doubtful(&tablet, vec![ReplicaId(2)]));
        changes("a copy that may be replaced", &|| tablet.set_entered());
        changes("the end of an epoch", &|| tablet.give_up(Epoch(1), None));
        // As in each round of the sequencer.
        tablet.set_leading(None);
        tablet.set_behind([ReplicaId(2)].into_iter());
        assert!(!tablet.take_news());
    }
}
