//! The keeper of tables in memory: removes versions that no read can see, and evicts rows.
//!
//! A write notes the garbage that it makes, so a round costs as much as changed since the last one, and
//! nothing for idle tables. A table near its limit keeps old versions for
//! [`limits::MEMORY_HISTORY_MS`] instead of its retention. Versions that a running read needs stay, and
//! so do those below a write that may still be reverted.
//!
//! Old versions and deleted ranges never cause an eviction. When they fill the table, the floor passes the oldest
//! revocable pins, and their readers fail. Writes wait for a firm pin, and for a backup to export the table.
//!
//! With eviction, the leader of a tablet removes its coldest rows when the live ones pass
//! [`limits::MEMORY_EVICT_ABOVE`], and as many more as refused writes need. An eviction is an ordinary
//! write in the log: a delete that names its cause, on the condition that the row has not changed since
//! the keeper saw it. Followers remove nothing on their own. To find cold rows, the keeper looks at one
//! stretch of the table after the other, like the hand of a clock, and evicts the coldest rows there.
//! `edits/eviction.rs` does this for the objects of a dialect.

use super::janitor::{forget, is_here};
use super::limits::HEADROOM_PART;
use crate::features::edits;
use crate::limits;
use crate::request::Node;
use crate::storage::store::StoreError;
use crate::storage::store::gc::{GcPass, GcProgress};
use crate::storage::store::memory::Evictable;
use crate::storage::store::memory_tables::MemoryTable;
use crate::storage::store::pins::PinKind;
use crate::tablet::pipeline::{Answered, Ask, Reply, Request};
use crate::tablet::routes::TableInfo;
use crate::tablet::tablets::TabletHandle;
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{TableId, TabletId};
use ebla_kernel::meta::TableRole;
use ebla_kernel::op::{AckLevel, Action, Cause, Condition, Op};
use ebla_kernel::range::KeyRange;
use ebla_kernel::shape::Shape;
use ebla_kernel::tablet::{Answer, Patience};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use tracing::error;

/// The keeper of tables in memory.
pub struct MemoryKeeper {
    /// The server.
    pub node: Arc<Node>,
    /// Set when the server stops.
    pub stop: Arc<AtomicBool>,
    /// Runs the evictions of dialects.
    pub runtime: Handle,
}

/// Where the hand of a table stands, and what is on its way out.
struct Hand {
    next: Bytes,
    /// Bytes of evictions that were asked for.
    asked: u64,
    /// The newest range tombstone that has to go before the next eviction.
    awaited: Option<Hlc>,
    /// The eviction of a dialect that is under way. It ends with the next place of the hand.
    dialect: Option<oneshot::Receiver<Bytes>>,
    answers: mpsc::UnboundedReceiver<Answered>,
    answer_to: mpsc::UnboundedSender<Answered>,
}

impl Default for Hand {
    fn default() -> Self {
        let (answer_to, answers) = mpsc::unbounded_channel();
        Self { next: Bytes::new(), asked: 0, awaited: None, dialect: None, answers, answer_to }
    }
}

impl Hand {
    /// Whether a table with range tombstones of these times evicts. It waits only for those that it has met first with
    /// this surplus. Otherwise frequent range deletes would stop all evictions.
    fn may_evict(&mut self, surplus: u64, deleted: &[Hlc]) -> bool {
        let newest = deleted.iter().copied().max().filter(|_| surplus > 0);
        self.awaited = newest.map(|newest| self.awaited.unwrap_or(newest));
        surplus > 0 && deleted.iter().all(|ts| Some(*ts) > self.awaited)
    }

    fn take_answers(&mut self) {
        let answers = std::iter::from_fn(|| self.answers.try_recv().ok()).flatten();
        for (bytes, answer) in answers {
            self.asked = self.asked.saturating_sub(bytes);
            match answer {
                Answer::Committed(committed) => {
                    let rows = committed.results.len() as u64;
                    metrics::counter!("ebla_memory_evicted_rows_total").increment(rows);
                }
                // A client wrote a row meanwhile, or another server leads: later rounds find other rows.
                Answer::Refused(_)
                | Answer::Reverted
                | Answer::Unknown
                | Answer::Reached
                | Answer::Transaction(_) => {}
            }
        }
        match self.dialect.as_mut().map(oneshot::Receiver::try_recv) {
            Some(Ok(next)) => (self.next, self.dialect) = (next, None),
            Some(Err(oneshot::error::TryRecvError::Closed)) => self.dialect = None,
            Some(Err(oneshot::error::TryRecvError::Empty)) | None => {}
        }
    }
}

impl MemoryKeeper {
    /// Runs until the server stops.
    pub fn run(self) {
        let begun = Instant::now();
        metrics::counter!("ebla_memory_evicted_rows_total").increment(0);
        let mut hands: HashMap<TableId, Hand> = HashMap::new();
        self.node.memory.tables().wake_for_new_ones(std::thread::current());
        while !self.stop.load(Ordering::Relaxed) {
            super::rest(&self.stop, self.pace());
            let tables = self.node.memory.tables();
            let tick = begun.elapsed().as_millis() / limits::MEMORY_HEAT_TICK_MS;
            tables.set_tick(u32::try_from(tick).unwrap_or(u32::MAX));
            let routes = self.node.routes.now();
            hands.retain(|id, _| routes.table_of(*id).is_some());
            let tables = tables.all();
            let used: u64 = tables.iter().map(|(_, table)| table.allocated()).sum();
            metrics::gauge!("ebla_memory_used_bytes").set(used as f64);
            for (id, table) in tables {
                let Some(info) = routes.table_of(id) else { continue };
                self.keep(info, &table, hands.entry(id).or_default());
            }
        }
    }

    /// How long it rests before the next round. Most servers have one table in memory, that of rooms, and no row in it.
    /// That table has no limit, and nobody can give it one. So no write waits for the keeper.
    fn pace(&self) -> Duration {
        let routes = self.node.routes.now();
        let is_unused = |(id, table): (&TableId, &Arc<MemoryTable>)| {
            table.used() == 0 && routes.table_of(*id).is_some_and(|info| info.role != TableRole::User)
        };
        let is_idle = self.node.memory.tables().known().iter().all(is_unused);
        if is_idle { limits::MEMORY_KEEPER_IDLE_PACE } else { limits::MEMORY_KEEPER_PACE }
    }

    /// Collects and evicts in one table.
    fn keep(&self, info: &Arc<TableInfo>, table: &Arc<MemoryTable>, hand: &mut Hand) {
        info.configure(table);
        let short = table.short_bytes();
        // A restore puts rows and range tombstones there again, and would undo an eviction.
        let is_pressed = is_tight(table, short) && info.table.restoring_job_id == 0;
        let deleted = if is_pressed { edits::deleted_ranges(&self.node, info) } else { Vec::new() };
        let times: Vec<Hlc> = deleted.iter().map(|(_, tombstone)| tombstone.ts).collect();
        self.collect(info, table, short, times.iter().copied().min());
        for (tablet, tombstone) in deleted {
            if tombstone.ts <= self.node.floors.floor(info.id)
                && let Err(error) = self.collect_range(&tablet, tombstone.range)
            {
                error!(error = &error as &dyn std::error::Error, "cannot free a deleted range");
            }
        }
        hand.take_answers();
        let surplus = if is_pressed { table.surplus(table.live()) } else { 0 };
        if hand.may_evict(surplus, &times) {
            self.evict(info, table, surplus, hand);
        }
    }

    /// Removes a range tombstone and the rows below it. They left no notes, and the janitor would come too late.
    fn collect_range(&self, tablet: &Arc<TabletHandle>, range: KeyRange) -> Result<(), StoreError> {
        let floor = self.node.floors.floor(tablet.table);
        let mut pass = GcPass::new(tablet.table, range, floor, &tablet.overlay.tombstones.load());
        while is_here(&self.node, tablet) && !self.stop.load(Ordering::Relaxed) {
            if let GcProgress::Done(gone) = pass.step(&*self.node.reader.store, limits::GC_STEP_VERSIONS)? {
                forget(tablet, &gone);
                break;
            }
            // Rows in memory are not in the row cache.
            drop(pass.take_removed());
        }
        Ok(())
    }

    /// Lets go what no read can see. `deleted_ts` is that of the oldest range tombstone that should go.
    fn collect(&self, info: &TableInfo, table: &MemoryTable, short: u64, deleted_ts: Option<Hlc>) {
        if !table.has_garbage() && deleted_ts.is_none() {
            return;
        }
        let unread = self.floor_without_readers(info, table, short);
        // Pins are looked at last: a read that pins later is checked against the floor.
        let firm = unread.min(self.firmly_held(info));
        let revocable = self.node.pins.oldest(info.id, PinKind::Revocable, self.node.floors.floor(info.id));
        let mut floor = firm.min(revocable).min(self.held_for_backups(info));
        if floor < firm
            && let Some(needed) = table.floor_freeing(excess(table, short), firm)
        {
            floor = floor.max(needed);
        }
        if let Some(needed) = deleted_ts.filter(|ts| short > 0 && *ts <= firm) {
            floor = floor.max(needed);
        }
        self.node.floors.raise(info.id, floor);
        while self.node.memory.collect(table, self.node.floors.floor(info.id), limits::GC_STEP_VERSIONS) {
            if self.stop.load(Ordering::Relaxed) {
                break;
            }
        }
    }

    /// Up to where versions that were replaced may go now.
    fn floor_without_readers(&self, info: &TableInfo, table: &MemoryTable, short: u64) -> Hlc {
        let now = self.node.now_of(info);
        let kept_ms = if is_tight(table, short) { limits::MEMORY_HISTORY_MS } else { u64::MAX };
        let kept = Hlc::new(now.ms().saturating_sub(kept_ms.min(info.collected_after_ms(now))), 0);
        let directory = self.node.directory.load();
        let tablets = directory.table(info.id).into_iter().flat_map(|tablets| tablets.iter());
        let undecided = tablets.map(|tablet| tablet.kept_ts()).min().unwrap_or(Hlc::MAX);
        kept.min(undecided)
    }

    /// What not even a full table gives up.
    fn firmly_held(&self, info: &TableInfo) -> Hlc {
        let is_awaited = |ts: &Hlc| {
            *ts > self.node.pins.exported.floor(info.id)
                && self.node.clock.now().ms() < ts.ms() + limits::MEMORY_SAFE_POINT_MS
        };
        let backup = self.node.routes.now().backup_read_ts(info).filter(is_awaited);
        self.node.pins.oldest(info.id, PinKind::Firm, Hlc::MIN).min(backup.unwrap_or(Hlc::MAX))
    }

    /// What backups still need. Incremental ones want nothing of tables in memory, so what is held
    /// for the next of them is not kept here.
    fn held_for_backups(&self, info: &TableInfo) -> Hlc {
        let oldest_ms = self.node.clock.now().ms().saturating_sub(limits::MEMORY_SAFE_POINT_MS);
        self.node.routes.now().held_at(info).max(Hlc::new(oldest_ms, 0))
    }

    /// Removes the coldest rows of what is led here while the table takes too much.
    fn evict(&self, info: &Arc<TableInfo>, table: &Arc<MemoryTable>, wanted: u64, hand: &mut Hand) {
        if hand.asked > 0 || hand.dialect.is_some() {
            return;
        }
        if info.shape == Shape::Dialect {
            return self.ask_dialect(Arc::clone(info), Arc::clone(table), hand);
        }
        let mut found = BTreeMap::new();
        for _ in 0..limits::MEMORY_EVICT_STRETCHES {
            if hand.asked >= wanted {
                break;
            }
            match self.coldest(info, hand, wanted - hand.asked) {
                Ok(rows) => {
                    hand.asked += rows.iter().map(|(_, row)| row.bytes).sum::<u64>();
                    for (tablet, row) in rows {
                        found.entry(tablet.id).or_insert_with(Vec::new).push(row);
                    }
                    // The hand has gone round: it has seen the following rows.
                    if hand.next.is_empty() {
                        break;
                    }
                }
                Err(error) => {
                    error!(error = &error as &dyn std::error::Error, "cannot read rows for eviction");
                    break;
                }
            }
        }
        self.ask(found, hand);
    }

    fn ask_dialect(&self, info: Arc<TableInfo>, table: Arc<MemoryTable>, hand: &mut Hand) {
        let _entered = self.runtime.enter();
        let (node, mut next, (done, ended)) = (Arc::clone(&self.node), hand.next.clone(), oneshot::channel());
        hand.dialect = Some(ended);
        self.node.spawn(async move {
            if let Err(error) = edits::evict(&node, &info, &table, &mut next).await {
                tracing::debug!(%error, "an eviction ended early");
            }
            done.send(next).ok();
        });
    }

    /// The coldest rows of the next stretch of what is led here, up to `wanted` bytes of them.
    fn coldest(
        &self,
        info: &TableInfo,
        hand: &mut Hand,
        wanted: u64,
    ) -> Result<Vec<(Arc<TabletHandle>, Evictable)>, StoreError> {
        let range = KeyRange::new(hand.next.clone(), None).unwrap_or_else(|_| KeyRange::all());
        let (rows, next) = self.node.memory.sample(info.id, &range, limits::MEMORY_SAMPLE_VERSIONS)?;
        let is_all = range.start().is_empty() && next.is_none();
        hand.next = next.unwrap_or_default();
        let directory = self.node.directory.load();
        let tablets = directory.table(info.id);
        let led = |row: Evictable| {
            let tablet = tablets?.find(&row.key).filter(|tablet| tablet.serving().is_some())?;
            Some((Arc::clone(tablet), row))
        };
        let mut rows: Vec<_> = rows.into_iter().filter_map(led).collect();
        rows.sort_by_key(|(_, row)| row.worth);
        // Never more than a part of a stretch: the rest of it is hotter than what follows, if any does.
        if !is_all {
            rows.truncate(rows.len().div_ceil(limits::MEMORY_EVICT_PART));
        }
        let mut bytes = 0;
        let enough = rows.iter().position(|(_, row)| {
            bytes += row.bytes;
            bytes >= wanted
        });
        rows.truncate(enough.map_or(rows.len(), |at| at + 1));
        Ok(rows)
    }

    fn ask(&self, found: BTreeMap<TabletId, Vec<Evictable>>, hand: &mut Hand) {
        let mut refused = 0;
        for (tablet, rows) in found {
            let Some(handle) = self.node.directory.load().tablet(tablet).cloned() else { continue };
            for batch in rows.chunks(limits::MEMORY_EVICT_BATCH_ROWS) {
                let bytes = batch.iter().map(|row| row.bytes).sum();
                let ops: Vec<Op> = batch.iter().map(eviction).collect();
                let Ok(evidence) = self.node.evidence(&handle, &ops) else { continue };
                let (level, token, sealer) = (AckLevel::Leader, None, None);
                let ask = Ask::Write { ops, level, token, evidence, sealer, patience: Patience::Waits };
                let reply = Reply::Stream { call: bytes, to: hand.answer_to.clone() };
                let deadline = self.node.deadline(0);
                if self
                    .node
                    .submit(vec![Request { tablet, ask, deadline, reply, checked: Default::default() }])
                    .is_err()
                {
                    refused += bytes;
                }
            }
        }
        hand.asked = hand.asked.saturating_sub(refused);
    }
}

fn eviction(row: &Evictable) -> Op {
    let action = Action::Delete { key: row.key.clone(), cause: Cause::Evicted };
    Op { condition: Some(Condition::TsIs(row.ts)), action }
}

/// Whether a table is near its limit, or writes wait for `short` bytes.
fn is_tight(table: &MemoryTable, short: u64) -> bool {
    short > 0 || table.limit().is_some_and(|limit| table.used() > part(limit, limits::MEMORY_TIGHT_ABOVE))
}

/// The bytes of old versions that must go, although readers need them. Waiting writes need `short` bytes.
fn excess(table: &MemoryTable, short: u64) -> u64 {
    let Some(limit) = table.limit() else { return 0 };
    let headroom = limit.saturating_sub(table.live()) / HEADROOM_PART;
    (table.used() + headroom.max(short)).saturating_sub(limit)
}

/// So many thousandths of a limit.
fn part(limit: u64, thousandths: u64) -> u64 {
    (limit / 1_000).saturating_mul(thousandths)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared_by_tests::{open_server, open_server_with, set_copies, set_routes, settings};
    use crate::storage::store::{Applied, Store as _};
    use crate::tablet::pipeline::SequencerHandle;
    use crate::tablet::tablets::HandleSpec;
    use crossbeam::channel::unbounded;
    use ebla_kernel::ids::{Epoch, ReplicaId};
    use ebla_kernel::op::{Body, Change};
    use ebla_proto::v1;

    const TABLE: TableId = TableId(1);
    const LIMIT: u64 = 1_000_000;

    /// Writes so many versions of 10 KB to 20 rows of a cache, above a pin. Asserts that no row is evicted. Tells whether
    /// the pin still holds, and whether the table is within its limit.
    fn overwrite(versions: u64, (pinned, kind): (TableId, PinKind)) -> (bool, bool) {
        let (dir, (requests, asked)) = (tempfile::tempdir().unwrap(), unbounded());
        let (_opened, node) =
            open_server_with(&settings(dir.path()), SequencerHandle::new(requests, unbounded().0));
        node.clock.hear(None);
        let (memory_bytes_max, eviction) = (Some(LIMIT), v1::Eviction::Lru as i32);
        let spec = Some(v1::TableSpec { memory_bytes_max, eviction, ..Default::default() });
        let tables = vec![v1::Table { id: TABLE.0, name: "t".to_owned(), spec, ..Default::default() }];
        set_routes(&node.routes, v1::RouteMap { tables, ..Default::default() });
        let tablet = Arc::new(TabletHandle::new(HandleSpec::blank(TabletId(1), TABLE, ReplicaId(1))));
        tablet.set_serving(Some(Epoch(1)));
        tablet.set_kept(Hlc::MAX);
        set_copies(&node, &[&tablet]);
        let keeper = MemoryKeeper { node: Arc::new(node), stop: Arc::default(), runtime: Handle::current() };
        let (node, mut hand) = (&keeper.node, Hand::default());
        let (info, table) = (node.table("t").unwrap(), node.memory.tables().add(TABLE));
        let _pin = node.pins.pin(pinned, kind, Hlc(20));
        for number in 1..=versions {
            let (key, body) = ((number % 20).to_string().into(), Body::Value(vec![0_u8; 10_000].into()));
            let change = Change::Put { key, body, expires_ms: None };
            node.memory.apply(&[Applied { table: TABLE, ts: Hlc(number), change: &change }]).unwrap();
            keeper.keep(&info, &table, &mut hand);
        }
        assert!(asked.is_empty() && (200_000..210_000).contains(&table.live()));
        (node.floors.can_read(TABLE, Hlc(20)), table.used() < LIMIT)
    }

    #[tokio::test]
    async fn a_cache_waits_for_a_backup_until_it_is_exported() {
        let dir = tempfile::tempdir().unwrap();
        let (_opened, node) = open_server(dir.path());
        node.clock.hear(None);
        let at = Hlc::new(node.clock.now().ms() - limits::MEMORY_SAFE_POINT_MS / 5, 0);
        let tables = vec![v1::Table { id: TABLE.0, name: "t".to_owned(), ..Default::default() }];
        let backup_holds = vec![v1::BackupHold { all_tables: true, read_ts: at.0, ..Default::default() }];
        set_routes(&node.routes, v1::RouteMap { tables, backup_holds, ..Default::default() });
        let info = node.table("t").unwrap();
        let keeper = MemoryKeeper { node: Arc::new(node), stop: Arc::default(), runtime: Handle::current() };
        keeper.node.pins.exported.raise(TableId(2), at);
        assert_eq!(keeper.firmly_held(&info), at);
        keeper.node.pins.exported.raise(TABLE, at);
        assert_eq!(keeper.firmly_held(&info), Hlc::MAX);
    }

    #[test]
    fn frequent_range_deletes_only_delay_an_eviction() {
        let mut hand = Hand::default();
        let rounds = [(9, [1, 2]), (9, [2, 3]), (9, [3, 4]), (0, [4, 5]), (9, [5, 6])];
        let evicts = rounds.map(|(surplus, deleted)| hand.may_evict(surplus, &deleted.map(Hlc)));
        assert_eq!(evicts, [false, false, true, false, false]);
        assert!(hand.may_evict(9, &[]));
    }

    #[tokio::test]
    async fn no_reader_costs_a_cache_its_rows() {
        assert_eq!(overwrite(200, (TableId(2), PinKind::Firm)), (false, true));
        assert_eq!(overwrite(70, (TABLE, PinKind::Revocable)), (true, true));
        assert_eq!(overwrite(200, (TABLE, PinKind::Revocable)), (false, true));
        assert_eq!(overwrite(200, (TABLE, PinKind::Firm)), (true, false));
    }
}
