//! The sweeper: tells watchers of rows that have expired.
//!
//! A row reads as gone from its expiry on, without a write. Its watchers must be told, so the sweeper
//! deletes expired rows of tablets that are led here and watched. It does so by writes like any other,
//! under the condition that the expired version is still the newest. A tablet without watchers, or
//! without such rows, costs nothing. Messages of logs and points of series expire without a word: their
//! readers know when.
//!
//! One scan fills a tablet's queue of the rows that expire next (`tablet/tablets/expiries.rs`), and writes add to it.
//! So a row is found in time, however large its tablet is. The scan runs beside the deletes, and repeats only if the queue overflowed.
//!
//! Where every copy takes writes, a row may have several values, and each ends alone. When the latest one has
//! ended, the sweeper writes the row without it.

use super::limits;
use crate::request::read::{CacheUse, Files, crdt_row, from_file};
use crate::request::{Node, PlacedWrite, store_error};
use crate::storage::store::StoreError;
use crate::storage::store::expired::{Expired, ExpiredSpec, expired};
use crate::tablet::tablets::TabletHandle;
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TabletId;
use ebla_kernel::op::{Action, Cause, Condition, Op};
use ebla_kernel::range::KeyRange;
use ebla_proto::clock::whole_ms;
use ebla_proto::error::{ApiError, Reason};
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tracing::debug;

/// Looks for expired rows of watched tablets.
pub struct Sweeper {
    node: Arc<Node>,
    running: HashSet<(TabletId, Job)>,
    tasks: JoinSet<(TabletId, Job)>,
    /// All scans together read one page at a time.
    pages: Arc<Semaphore>,
}

/// What runs at most once for each tablet.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Job {
    Scan,
    Drain,
}

impl Sweeper {
    /// The sweeper of a server.
    #[must_use]
    pub fn new(node: Arc<Node>) -> Self {
        Self { node, running: HashSet::new(), tasks: JoinSet::new(), pages: Arc::new(Semaphore::new(1)) }
    }

    /// Runs for ever.
    pub async fn run(mut self) {
        loop {
            sleep(limits::SWEEP_EVERY).await;
            while let Some(ended) = self.tasks.try_join_next() {
                self.running.remove(&ended.expect("a sweep does not panic"));
            }
            let (tablets, now_ms) = (self.watched(), self.node.clock.now().ms());
            let queues = tablets.iter().filter(|tablet| tablet.size.expiries.first_ms().is_some()).count();
            let bytes_max = (limits::SWEEP_QUEUES_BYTES / queues.max(1)).max(limits::SWEEP_QUEUE_BYTES_MIN);
            for tablet in tablets {
                let expiries = &tablet.size.expiries;
                expiries.limit(bytes_max);
                if expiries.horizon_ms() <= now_ms + limits::SWEEP_AHEAD_MS {
                    self.start(&tablet, Job::Scan);
                }
                if expiries.first_ms().is_some_and(|first_ms| first_ms <= now_ms) {
                    self.start(&tablet, Job::Drain);
                }
            }
        }
    }

    /// The tablets to sweep. The others lose their queues.
    fn watched(&self) -> Vec<Arc<TabletHandle>> {
        let (directory, routes) = (self.node.directory.load_full(), self.node.routes.now());
        let has_keys = |tablet: &TabletHandle| {
            routes.table_of(tablet.table).is_none_or(|table| table.shape.has_keys() && table.mirror.is_none())
        };
        let mut watched = Vec::new();
        for tablet in directory.tablets() {
            let expiries = &tablet.size.expiries;
            if tablet.progress.is_watched()
                && tablet.serving().is_some()
                && !tablet.is_sealed()
                && has_keys(tablet)
            {
                watched.push(Arc::clone(tablet));
            } else if expiries.horizon_ms() > 0 && expiries.first_ms().is_some() {
                expiries.forget();
            }
        }
        watched
    }

    fn start(&mut self, tablet: &Arc<TabletHandle>, job: Job) {
        if !self.running.insert((tablet.id, job)) {
            return;
        }
        let (node, tablet, pages) = (Arc::clone(&self.node), Arc::clone(tablet), Arc::clone(&self.pages));
        self.tasks.spawn(async move {
            let swept = match job {
                Job::Scan => scan(&node, &tablet, &pages).await,
                Job::Drain => drain(&node, &tablet).await,
            };
            if let Err(error) = swept {
                debug!(tablet = %tablet.id, %error, "expired rows stay until the next scan");
                tablet.size.expiries.forget();
                sleep(limits::SWEEP_RETRY_AFTER).await;
            }
            (tablet.id, job)
        });
    }
}

/// Looks at all rows.
async fn scan(node: &Arc<Node>, tablet: &Arc<TabletHandle>, pages: &Semaphore) -> Result<(), ApiError> {
    let (expiries, began, mut next) = (&tablet.size.expiries, Instant::now(), Some(Bytes::new()));
    expiries.begin_scan();
    while let Some(from) = next.take() {
        let turn = pages.acquire().await;
        let mut found = find(node, tablet, vec![tablet.range.clone()], from).await?;
        drop(turn);
        next = found.next.take();
        settle(node, tablet, found).await?;
    }
    // More rows may expire together than the queue holds. Scans that repeat for that leave half of the time to other work.
    if expiries.horizon_ms() > node.clock.now().ms() && expiries.horizon_ms() < u64::MAX {
        sleep(began.elapsed()).await;
    }
    Ok(())
}

/// Looks at the rows of the queue that are due.
async fn drain(node: &Arc<Node>, tablet: &Arc<TabletHandle>) -> Result<(), ApiError> {
    loop {
        let mut keys = tablet.size.expiries.take_due(node.clock.now().ms(), limits::SWEEP_ROWS_MAX);
        if keys.is_empty() {
            return Ok(());
        }
        keys.sort_unstable();
        keys.dedup();
        let found =
            find(node, tablet, keys.iter().map(|key| KeyRange::only(key)).collect(), Bytes::new()).await?;
        settle(node, tablet, found).await?;
    }
}

/// The first page of each range, from a key on.
async fn find(
    node: &Arc<Node>,
    tablet: &Arc<TabletHandle>,
    ranges: Vec<KeyRange>,
    from: Bytes,
) -> Result<Expired, ApiError> {
    let mut spec = ExpiredSpec {
        table: tablet.table,
        range: KeyRange::all(),
        from,
        at: node.clock.now(),
        are_folded: tablet.journal().is_some(),
        rows_max: limits::SWEEP_ROWS_MAX,
        work_max: limits::SWEEP_WORK_MAX,
    };
    let (store, tablet) = (Arc::clone(&node.reader.store), Arc::clone(tablet));
    let read = move || {
        let mut all = Expired::default();
        for range in ranges {
            spec.range = range;
            let Expired { rows, ended, later, next } =
                expired(&*store, &tablet.overlay.tombstones.load(), &spec)?;
            all.rows.extend(rows);
            all.ended.extend(ended);
            all.later.extend(later);
            all.next = next;
        }
        Ok::<_, StoreError>(all)
    };
    from_file(read).await?.map_err(store_error)
}

async fn settle(node: &Node, tablet: &Arc<TabletHandle>, found: Expired) -> Result<(), ApiError> {
    let next_round_ms = node.clock.now().ms() + whole_ms(limits::SWEEP_EVERY);
    for (key, expires_ms) in found.later {
        tablet.size.expiries.note(&key, expires_ms.unwrap_or(next_round_ms));
    }
    delete(node, tablet, &found.rows).await?;
    for key in found.ended {
        renew(node, tablet, key).await?;
    }
    Ok(())
}

/// Deletes expired rows, except those that have changed meanwhile. The rows before such a one and those after it are tried again.
async fn delete(node: &Node, tablet: &Arc<TabletHandle>, rows: &[(Bytes, Hlc)]) -> Result<(), ApiError> {
    let mut parts = vec![rows];
    while let Some(rows) = parts.pop() {
        if rows.is_empty() {
            continue;
        }
        let Err(error) = write(node, tablet, rows).await else { continue };
        let changed = error.metadata.get("op").and_then(|op| op.parse::<usize>().ok());
        match changed.filter(|at| error.reason == Reason::ConditionFailed && *at < rows.len()) {
            Some(at) => parts.extend([&rows[at + 1..], &rows[..at]]),
            None => return Err(error),
        }
    }
    Ok(())
}

async fn write(node: &Node, tablet: &Arc<TabletHandle>, rows: &[(Bytes, Hlc)]) -> Result<(), ApiError> {
    let delete = |(key, ts): &(Bytes, Hlc)| Op {
        condition: Some(Condition::NewestIs(*ts)),
        action: Action::Delete { key: key.clone(), cause: Cause::Expired },
    };
    run(node, tablet, rows.iter().map(delete).collect()).await?;
    metrics::counter!("ebla_expired_rows_total").increment(rows.len() as u64);
    Ok(())
}

/// Writes a row without its expired values, unless it has changed meanwhile.
async fn renew(node: &Node, tablet: &Arc<TabletHandle>, key: Bytes) -> Result<(), ApiError> {
    let at = node.clock.now();
    let rows = node.reader.unchecked(tablet, at, Files::Read).with_cache(CacheUse::Bypass);
    let Some(version) = rows.version(&key)? else { return Ok(()) };
    let Some(rest) = crdt_row(Some(&version))?.ended(at) else { return Ok(()) };
    let ttl_ms = rest.expires_ms().map(|expires_ms| expires_ms.saturating_sub(at.ms()));
    let action = Action::Set { key, value: rest.encode(), ttl_ms };
    match run(node, tablet, vec![Op { condition: Some(Condition::NewestIs(version.ts)), action }]).await {
        Err(error) if error.reason == Reason::ConditionFailed => Ok(()),
        result => result,
    }
}

async fn run(node: &Node, tablet: &Arc<TabletHandle>, ops: Vec<Op>) -> Result<(), ApiError> {
    node.run_write(PlacedWrite::own(node, Arc::clone(tablet), ops)).await.map(|_| ())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared_by_tests::{open_server, open_server_with, settings};
    use crate::storage::store::Applied;
    use crate::tablet::pipeline::{Ask, Requests, SequencerHandle};
    use crate::tablet::tablets::HandleSpec;
    use crossbeam::channel;
    use ebla_kernel::ids::{OpSeq, ReplicaId, Seq, TableId, Writer};
    use ebla_kernel::journal::operation::Row;
    use ebla_kernel::journal::operation::{Edit, Known, OpId, Operation};
    use ebla_kernel::op::{Body, Change};
    use ebla_tiers::DEADLINE;

    /// A row that `node` has at the key `k`, with a value for each of these times to end, the latest one last.
    fn put(node: &Node, ends_ms: [Option<u64>; 2]) -> Row {
        let mut row = Row::default();
        for (writer, expires_ms) in (7..).zip(ends_ms) {
            let (id, seen) = (OpId { writer: Writer(writer), seq: OpSeq(1) }, Known::new());
            let (stamp, place) = (Hlc::new(writer, 0), Seq(0));
            let operation = Operation { id, stamp, place, seen, token: None, changes: Vec::new() };
            row.run(&operation, &Edit::Set { value: Bytes::from_static(b"v"), expires_ms }, |_| false);
        }
        let (key, body) = (Bytes::from_static(b"k"), Body::Value(row.encode()));
        let change = Change::Put { key, body, expires_ms: row.expires_ms() };
        let applied = Applied { table: TableId(1), ts: Hlc::new(1_000, 0), change: &change };
        node.reader.store.apply(&[applied]).unwrap();
        row
    }

    async fn sweep(node: &Arc<Node>, tablet: &Arc<TabletHandle>) {
        tablet.size.expiries.limit(limits::SWEEP_QUEUE_BYTES_MIN);
        scan(node, tablet, &Semaphore::new(1)).await.unwrap();
    }

    /// A copy of a table with the shape `crdt`.
    fn tablet(node: &Arc<Node>) -> Arc<TabletHandle> {
        let spec = HandleSpec::blank(TabletId(1), TableId(1), ReplicaId(1));
        let tablet = Arc::new(TabletHandle::new(spec));
        node.journals.attach(node, &tablet);
        tablet
    }

    #[tokio::test]
    async fn a_value_that_ends_behind_one_that_stays_is_not_looked_for_again() {
        let dir = tempfile::tempdir().unwrap();
        let (_opened, node) = open_server(dir.path());
        node.clock.hear(None);
        let node = Arc::new(node);
        let tablet = tablet(&node);
        put(&node, [Some(5_000), None]);
        sweep(&node, &tablet).await;
        assert_eq!(tablet.size.expiries.first_ms(), None);
    }

    #[tokio::test]
    async fn a_tablet_is_not_due_before_its_first_expiry() {
        let dir = tempfile::tempdir().unwrap();
        let (_opened, node) = open_server(dir.path());
        node.clock.hear(None);
        let later_ms = node.clock.now_ms() + 3_600_000;
        put(&node, [Some(later_ms); 2]);
        let tablet = Arc::new(TabletHandle::new(HandleSpec::blank(TabletId(1), TableId(1), ReplicaId(1))));
        sweep(&Arc::new(node), &tablet).await;
        assert_eq!(tablet.size.expiries.first_ms(), Some(later_ms));
        assert_eq!(tablet.size.expiries.horizon_ms(), u64::MAX);
    }

    #[tokio::test]
    async fn a_row_whose_latest_value_has_ended_is_written_without_it() {
        let dir = tempfile::tempdir().unwrap();
        let (requests, asked) = channel::unbounded();
        let sequencer = SequencerHandle::new(requests, channel::unbounded().0);
        let (_opened, node) = open_server_with(&settings(dir.path()), sequencer);
        node.clock.hear(None);
        let node = Arc::new(node);
        let tablet = tablet(&node);
        let mut row = put(&node, [None, Some(5_000)]);

        // Without an answer it is unknown whether a write took effect.
        let asks = std::thread::spawn(move || {
            let Requests { all, .. } = asked.recv_timeout(DEADLINE).unwrap();
            all.into_iter().map(|request| request.ask).collect::<Vec<Ask>>()
        });
        sweep(&node, &tablet).await;
        row.expire(Hlc::new(5_000, 0));
        assert_eq!(row.values().len(), 1);
        let action = Action::Set { key: Bytes::from_static(b"k"), value: row.encode(), ttl_ms: None };
        let renewed = Op { condition: Some(Condition::NewestIs(Hlc::new(1_000, 0))), action };
        match &asks.join().unwrap()[..] {
            [Ask::Write { ops, .. }] => assert_eq!(*ops, [renewed]),
            other => panic!("{other:?}"),
        }
    }
}
