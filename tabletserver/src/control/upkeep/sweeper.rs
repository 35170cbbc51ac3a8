//! The sweeper: tells watchers of rows that have expired.
//!
//! A row reads as gone from its expiry on, without a write. Its watchers must be told, so the sweeper
//! deletes expired rows of tablets that are led here and watched. It does so by writes like any other,
//! under the condition that the expired version is still the newest. A tablet without watchers, or
//! without such rows, costs nothing. Messages of logs and points of series expire without a word: their
//! readers know when.
//!
//! Where every copy takes writes, a row may have several values, and each ends alone. When the latest one has
//! ended, the sweeper writes the row without it.

use crate::limits;
use crate::request::read::{CacheUse, Files, crdt_row, from_file};
use crate::request::{Node, PlacedWrite, store_error};
use crate::storage::store::expired::{Expired, ExpiredSpec, expired};
use crate::tablet::tablets::TabletHandle;
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TabletId;
use ebla_kernel::op::{Action, Cause, Condition, Op};
use ebla_proto::error::{ApiError, Reason};
use std::collections::HashMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use tracing::debug;

/// Looks for expired rows of watched tablets.
pub struct Sweeper {
    node: Arc<Node>,
    /// Where to continue in tablets that are too large for one look.
    places: HashMap<TabletId, Walk>,
}

/// A walk through a tablet. One that is dropped before its end leaves the tablet due.
struct Walk {
    tablet: Weak<TabletHandle>,
    next: Option<Bytes>,
}

impl Walk {
    fn begin(tablet: &Arc<TabletHandle>) -> Self {
        // Writes and the rows on the way lower it again.
        tablet.size.first_expiry_ms.store(u64::MAX, Ordering::Relaxed);
        Self { tablet: Arc::downgrade(tablet), next: Some(Bytes::new()) }
    }
}

impl Drop for Walk {
    fn drop(&mut self) {
        if let Some(tablet) = self.tablet.upgrade().filter(|_| self.next.is_some()) {
            tablet.size.first_expiry_ms.store(0, Ordering::Relaxed);
        }
    }
}

impl Sweeper {
    /// The sweeper of a server.
    #[must_use]
    pub fn new(node: Arc<Node>) -> Self {
        Self { node, places: HashMap::new() }
    }

    /// Runs for ever.
    pub async fn run(mut self) {
        loop {
            tokio::time::sleep(limits::SWEEP_EVERY).await;
            let (directory, routes) = (self.node.directory.load_full(), self.node.routes.now());
            let has_keys = |tablet: &TabletHandle| {
                routes
                    .table_of(tablet.table)
                    .is_none_or(|table| table.shape.has_keys() && table.mirror.is_none())
            };
            let is_due = |tablet: &&Arc<TabletHandle>| {
                let is_led = tablet.serving().is_some() && !tablet.is_sealed();
                let may_expire = self.places.contains_key(&tablet.id)
                    || tablet.size.first_expiry_ms.load(Ordering::Relaxed) <= self.node.clock.now().ms();
                is_led && tablet.progress.is_watched() && may_expire && has_keys(tablet)
            };
            let due: Vec<Arc<TabletHandle>> = directory.tablets().filter(is_due).map(Arc::clone).collect();
            self.places.retain(|id, _| due.iter().any(|tablet| tablet.id == *id));
            for tablet in due {
                if let Err(error) = self.sweep(&tablet).await {
                    debug!(tablet = %tablet.id, %error, "expired rows stay until the next round");
                }
            }
        }
    }

    async fn sweep(&mut self, tablet: &Arc<TabletHandle>) -> Result<(), ApiError> {
        let mut walk = self.places.remove(&tablet.id).unwrap_or_else(|| Walk::begin(tablet));
        let found = find(&self.node, tablet, walk.next.clone().unwrap_or_default()).await?;
        tablet.size.first_expiry_ms.fetch_min(found.first_expiry_ms.unwrap_or(u64::MAX), Ordering::Relaxed);
        walk.next = found.next;
        if walk.next.is_some() {
            self.places.insert(tablet.id, walk);
        }
        for rows in found.rows.chunks(limits::SWEEP_BATCH_ROWS) {
            delete(&self.node, tablet, rows).await?;
        }
        for key in found.ended {
            renew(&self.node, tablet, key).await?;
        }
        Ok(())
    }
}

async fn find(node: &Arc<Node>, tablet: &Arc<TabletHandle>, from: Bytes) -> Result<Expired, ApiError> {
    let spec = ExpiredSpec {
        table: tablet.table,
        range: tablet.range.clone(),
        from,
        at: node.clock.now(),
        are_folded: tablet.journal().is_some(),
        rows_max: limits::SWEEP_ROWS_MAX,
        work_max: limits::SWEEP_WORK_MAX,
    };
    let (store, tablet) = (Arc::clone(&node.reader.store), Arc::clone(tablet));
    from_file(move || expired(&*store, &tablet.overlay.tombstones.load(), &spec)).await?.map_err(store_error)
}

/// Deletes expired rows; one by one when some of them changed meanwhile.
async fn delete(node: &Node, tablet: &Arc<TabletHandle>, rows: &[(Bytes, Hlc)]) -> Result<(), ApiError> {
    match write(node, tablet, rows).await {
        Err(error) if error.reason == Reason::ConditionFailed && rows.len() > 1 => {
            for row in rows {
                match write(node, tablet, std::slice::from_ref(row)).await {
                    Err(error) if error.reason != Reason::ConditionFailed => return Err(error),
                    Ok(()) | Err(_) => {}
                }
            }
            Ok(())
        }
        Err(error) if error.reason == Reason::ConditionFailed => Ok(()),
        result => result,
    }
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
        Sweeper::new(node).sweep(&tablet).await.unwrap();
        assert_eq!(tablet.size.first_expiry_ms.load(Ordering::Relaxed), u64::MAX);
    }

    #[tokio::test]
    async fn a_tablet_is_not_due_before_its_first_expiry() {
        let dir = tempfile::tempdir().unwrap();
        let (_opened, node) = open_server(dir.path());
        node.clock.hear(None);
        let later_ms = node.clock.now_ms() + 3_600_000;
        put(&node, [Some(later_ms); 2]);
        let tablet = Arc::new(TabletHandle::new(HandleSpec::blank(TabletId(1), TableId(1), ReplicaId(1))));
        Sweeper::new(Arc::new(node)).sweep(&tablet).await.unwrap();
        assert_eq!(tablet.size.first_expiry_ms.load(Ordering::Relaxed), later_ms);
        drop(Walk::begin(&tablet));
        assert_eq!(tablet.size.first_expiry_ms.load(Ordering::Relaxed), 0);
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
        Sweeper::new(node).sweep(&tablet).await.unwrap();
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
