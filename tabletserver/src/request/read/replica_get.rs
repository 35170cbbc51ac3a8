//! Gets from any copy, `bounded` and `session`.
//!
//! A row can be read at its *closed* timestamp: that of the last entry that is safe and applied, or that of an
//! open prepare of the row. If that timestamp is too old for a read, this server asks the leader to
//! close a later one. A read that waits too long is refused, and the error names the leader.
//!
//! The closed timestamp of an idle tablet stands still. It is also too old once it leaves the retention, or if the row
//! has expired since: only a later one tells whether a write has renewed that row. Only reads cause closes.
//!
//! This server may hear of a split or merge later than others. Until then a session can name a write that
//! only the new tablet has. That write is not lost: the read waits for the new tablet.
//!
//! Such a get takes no pin, which would cost as much as the get. If the garbage floor has passed it, it runs again.

use super::file_reads::or_from_file;
use super::rows::ReadResult;
use super::wire::{found_to_wire, shown};
use crate::limits;
use crate::request::Node;
use crate::storage::store::short_scan::Files;
use crate::tablet::pipeline::Control;
use crate::tablet::routes::TableInfo;
use crate::tablet::tablets::TabletHandle;
use bytes::Bytes;
use ebla_kernel::ancestry::{Fate, Known, Written};
use ebla_kernel::closed::Closed;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{Epoch, Lineage, Pos, Seq};
use ebla_kernel::range::KeyRange;
use ebla_proto::clock::whole_ms;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

/// A get, and what must be visible to it.
#[derive(Clone)]
pub(super) struct ReplicaGet {
    table: Arc<TableInfo>,
    key: Bytes,
    /// Nothing at or below may follow.
    closed: Hlc,
    /// This write must be there.
    written: Option<Written>,
    /// When the read arrived. It returns no row that had expired by then.
    arrived: Hlc,
    /// Half as old as the read allows. An older copy asks for a close in advance, so that later reads do not wait.
    preferred: Hlc,
}

/// The result of one look at a copy.
enum Look {
    Answer(v1::GetResponse),
    /// The read needs this closed timestamp.
    Behind(Hlc),
}

/// The tick from which a copy may again ask for a close in advance.
#[derive(Default)]
struct NextEarlyClose(AtomicU64);

impl ReplicaGet {
    pub(super) fn bounded(table: Arc<TableInfo>, request: &v1::GetRequest, arrived: Hlc) -> Self {
        Self::within(table, &request.key, request.staleness_ms, arrived)
    }

    pub(super) fn of_session(
        table: Arc<TableInfo>,
        request: &v1::GetRequest,
        arrived: Hlc,
    ) -> Result<Self, ApiError> {
        let hint = "a session read needs the session token of a write: give one";
        let session = request.session.ok_or_else(|| ApiError::new(Reason::BadRequest, hint))?;
        let pos = Pos::new(Epoch(session.epoch), Seq(session.seq));
        let written = Written { lineage: Lineage(session.lineage), pos, ts: Hlc(session.ts) };
        let kept = Self::within(table, &request.key, u64::MAX, arrived);
        // The session of a transaction has only its timestamp.
        Ok(Self {
            closed: kept.closed.max(written.ts),
            written: (pos != Pos::default()).then_some(written),
            ..kept
        })
    }

    fn within(table: Arc<TableInfo>, key: &Bytes, staleness_ms: u64, arrived: Hlc) -> Self {
        let (age_ms, ago) =
            (staleness_ms.min(table.retention_ms), |ms| Hlc::new(arrived.ms().saturating_sub(ms), 0));
        Self {
            table,
            key: key.clone(),
            closed: ago(age_ms),
            written: None,
            arrived,
            preferred: ago(age_ms / 2),
        }
    }

    /// The row, unless the copy here lacks something that the get must see.
    pub(super) fn try_now(&self, node: &Node, files: Files) -> ReadResult<Option<v1::GetResponse>> {
        let tablet = node.replica_of(&self.table, &self.key)?;
        Ok(if let Look::Answer(row) = self.look(node, &tablet, files)? { Some(row) } else { None })
    }

    /// The row, once the copy here has what the get must see.
    ///
    /// # Errors
    /// As the API says of `Get`; `WRITE_LOST` when what the session saw is gone.
    pub(super) async fn wait(&self, node: &Arc<Node>) -> Result<v1::GetResponse, ApiError> {
        let patience = Instant::now() + limits::REPLICA_READ_PATIENCE;
        let mut asked: Option<(Instant, Hlc)> = None;
        loop {
            // A split or merge may replace the tablet while the read waits.
            let tablet = node.replica_of(&self.table, &self.key)?;
            let look = or_from_file(self.look(node, &tablet, Files::NotRead), || {
                let (get, node, tablet) = (self.clone(), Arc::clone(node), Arc::clone(&tablet));
                move || get.look(&node, &tablet, Files::Read)
            });
            let needed = match look.await? {
                Look::Answer(row) => return Ok(row),
                Look::Behind(needed) => needed,
            };
            if node.resumed_server().is_some() && tablet.serving().is_none() {
                // No leader reaches this copy before its server has registered.
                return Err(node.elsewhere(&self.table, &self.key));
            }
            if Instant::now() >= patience {
                return Err(too_slow(node.elsewhere(&self.table, &self.key)));
            }
            if asked.is_none_or(|(at, ts)| ts < needed || at.elapsed() >= limits::REPLICA_READ_PATIENCE / 4) {
                asked = Some((Instant::now(), needed));
                node.sequencers.send(tablet.id, Control::CloseWanted(tablet.id, needed));
            }
            tokio::time::sleep(limits::REPLICA_READ_LOOK_EVERY).await;
        }
    }

    fn look(&self, node: &Node, tablet: &Arc<TabletHandle>, files: Files) -> ReadResult<Look> {
        let Self { table, key, arrived, .. } = self;
        let closed = self.closed_in(tablet, tablet.may_answer(&node.leases))?;
        let Some(at) = closed.map(Closed::ts) else { return Ok(Look::Behind(self.closed)) };
        tablet.begin_caching();
        let rows = node.reader.unchecked(tablet, at, files);
        let version = rows.version(key)?;
        // This follows the read, because the copy may have gone meanwhile, and its rows been cleared under the read.
        node.check_replica(tablet).map_err(|_| node.elsewhere(table, key))?;
        // Each copy of a `crdt` table lets values expire by its own clock, because it may be cut off.
        let version = shown(table, version, at.max(*arrived))?;
        let expired_ms = version.as_ref().filter(|it| it.is_expired(*arrived)).and_then(|it| it.expires_ms);
        let needed = Hlc::new(expired_ms.unwrap_or(0), 0)
            .max(node.floors.floor(table.id))
            .max(node.complete_from(table))
            .max(table.definitions.rewritten_at())
            .max(node.replayed_until(tablet).min(*arrived));
        if at < needed {
            return Ok(Look::Behind(needed));
        }
        if at < self.preferred {
            close_early(node, tablet, self.preferred);
        }
        node.note_read(tablet, key, version.as_ref());
        Ok(Look::Answer(v1::GetResponse { at_ts: at.0, ..found_to_wire(rows.live(key, version)?) }))
    }

    /// Up to when the row can be read here; none while it lacks what is wanted.
    ///
    /// # Errors
    /// `WRITE_LOST` when the write can no longer become part of it.
    fn closed_in(&self, tablet: &TabletHandle, leads: bool) -> Result<Option<Closed>, ApiError> {
        if let Some(written) = self.written {
            let end = tablet.definite_end().unwrap_or_default();
            let epochs = tablet.epochs.load();
            match tablet.ancestry.fate(written, &Known { end, epochs: &epochs, leads }) {
                Fate::Stands => {}
                Fate::Ahead => return Ok(None),
                Fate::Dropped => return Err(write_lost(tablet, written.pos)),
            }
        }
        Ok(tablet.closed_in(&KeyRange::only(&self.key)).filter(|closed| closed.covers(self.closed)))
    }
}

/// Asks for a close that no read waits for yet. All reads together ask as often as one that waits.
fn close_early(node: &Node, tablet: &TabletHandle, ts: Hlc) {
    let (next, now) = (tablet.extensions.get::<NextEarlyClose>(), node.clock.tick().0);
    if next.0.load(Ordering::Relaxed) <= now {
        next.0.store(now + whole_ms(limits::REPLICA_READ_PATIENCE / 4), Ordering::Relaxed);
        node.sequencers.send(tablet.id, Control::CloseWanted(tablet.id, ts));
    }
}

fn too_slow(elsewhere: ApiError) -> ApiError {
    let message = format!(
        "this copy did not receive the writes that the read must see within {} ms; {}",
        limits::REPLICA_READ_PATIENCE.as_millis(),
        elsewhere.message
    );
    ApiError { message, ..elsewhere }
}

fn write_lost(tablet: &TabletHandle, written: Pos) -> ApiError {
    let hint = format!(
        "the write that the session saw (epoch {}, position {}) is no longer part of tablet {}: a failover \
         lost it; see `ebla lost list`, and read without the session to continue",
        written.epoch.0, written.seq.0, tablet.id.0
    );
    ApiError::new(Reason::WriteLost, hint).with("tablet", tablet.id.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::copies::recovery::Opened;
    use crate::request::read::Unanswered;
    use crate::shared_by_tests::{open_server_with, set_copies, set_routes, settings};
    use crate::storage::store::Applied;
    use crate::tablet::pipeline::SequencerHandle;
    use crate::tablet::tablets::HandleSpec;
    use crossbeam::channel::{Receiver, unbounded};
    use ebla_kernel::ancestry::Ancestry;
    use ebla_kernel::entry::LogEnd;
    use ebla_kernel::ids::{ReplicaId, TableId, TabletId};
    use ebla_kernel::op::{Body, Change};
    use tempfile::TempDir;

    const END: LogEnd = LogEnd { pos: Pos { epoch: Epoch(9), seq: Seq(500) }, hash: 0, ts: Hlc(500) };

    /// What a read in the session of a write finds in a copy of lineage 2 that has everything up to `END`.
    fn found((lineage, epoch, seq): (u64, u64, u64), leads: bool) -> Result<Option<Closed>, Reason> {
        let copy = TabletHandle::new(HandleSpec {
            applied: END,
            end: END,
            epochs: vec![(Epoch(1), Seq(1)), (Epoch(9), Seq(400))],
            ancestry: Ancestry { lineage: Lineage(2), ..Ancestry::default() },
            ..HandleSpec::blank(TabletId(3), TableId(2), ReplicaId(7))
        });
        copy.set_safe(END.pos.seq);
        let request = v1::GetRequest {
            consistency: v1::Consistency::Session as i32,
            session: Some(v1::SessionToken { lineage, epoch, seq, ts: seq }),
            ..v1::GetRequest::default()
        };
        let table = Arc::new(crate::tablet::routes::table_info(&v1::Table::default()));
        ReplicaGet::of_session(table, &request, Hlc::MIN)
            .and_then(|get| get.closed_in(&copy, leads))
            .map_err(|error| error.reason)
    }

    #[test]
    fn a_session_finds_its_write_or_hears_that_it_is_lost() {
        assert_eq!(found((2, 9, 500), false), Ok(Some(Closed::at(END.ts))));
        assert_eq!(found((2, 9, 501), false), Ok(None));
        assert_eq!(found((2, 1, 450), false), Err(Reason::WriteLost));
    }

    #[test]
    fn a_write_behind_a_merge_is_not_lost_where_nobody_has_heard_of_the_merge() {
        assert_eq!(found((4, 10, 521), false), Ok(None));
        assert_eq!(found((4, 10, 521), true), Err(Reason::WriteLost), "a leader knows every merge");
    }

    const TABLE: TableId = TableId(7);
    const HOUR_MS: u64 = 3_600_000;

    /// A follower of a table with a retention of 100 hours. Its times are hours ago.
    struct Follower {
        node: Node,
        tablet: Arc<TabletHandle>,
        told: Receiver<Control>,
        now_ms: u64,
        _files: (Opened, TempDir),
    }

    impl Follower {
        fn new() -> Self {
            let (dir, (control, told)) = (tempfile::tempdir().unwrap(), unbounded());
            let (opened, node) =
                open_server_with(&settings(dir.path()), SequencerHandle::new(unbounded().0, control));
            node.clock.hear(None);
            let spec = Some(v1::TableSpec { retention_ms: 100 * HOUR_MS, ..Default::default() });
            let tables = vec![v1::Table { id: TABLE.0, name: "t".to_owned(), spec, ..Default::default() }];
            set_routes(&node.routes, v1::RouteMap { tables, ..Default::default() });
            let tablet = Arc::new(TabletHandle::new(HandleSpec::blank(TabletId(1), TABLE, ReplicaId(1))));
            tablet.set_safe(END.pos.seq);
            set_copies(&node, &[&tablet]);
            let now_ms = node.clock.now_ms();
            Self { node, tablet, told, now_ms, _files: (opened, dir) }
        }

        fn ago(&self, hours: u64) -> Hlc {
            Hlc::new(self.now_ms - hours * HOUR_MS, 0)
        }

        fn put(&self, written: u64, expired: Option<u64>) {
            let expires_ms = expired.map(|hours| self.ago(hours).ms());
            let change = Change::Put { key: "k".into(), body: Body::Counter(1), expires_ms };
            self.node
                .reader
                .store
                .apply(&[Applied { table: TABLE, ts: self.ago(written), change: &change }])
                .unwrap();
            self.node.reader.cache.forget(self.tablet.cached_as, b"k");
        }

        /// The timestamp of the version that a read finds, or else the closed timestamp that it waits for.
        fn read(&self, request: &v1::GetRequest, closed: u64) -> Result<Option<Hlc>, Hlc> {
            self.tablet.set_applied(LogEnd { ts: self.ago(closed), ..END });
            let table = self.node.table("t").unwrap();
            let get = match request.consistency() {
                v1::Consistency::Bounded => ReplicaGet::bounded(table, request, self.ago(0)),
                _ => ReplicaGet::of_session(table, request, self.ago(0)).unwrap(),
            };
            match get.look(&self.node, &self.tablet, Files::Read).unwrap() {
                Look::Answer(row) => Ok(row.found.then_some(Hlc(row.ts))),
                Look::Behind(needed) => Err(needed),
            }
        }
    }

    /// A bounded and a session read that allow any age.
    fn reads() -> [v1::GetRequest; 2] {
        [v1::Consistency::Bounded, v1::Consistency::Session].map(|consistency| v1::GetRequest {
            table: "t".to_owned(),
            key: "k".into(),
            consistency: consistency as i32,
            staleness_ms: u64::MAX,
            session: Some(v1::SessionToken::default()),
            ..Default::default()
        })
    }

    #[test]
    fn a_row_that_has_expired_needs_a_close_after_its_expiry() {
        for read in reads() {
            let copy = Follower::new();
            copy.put(9, Some(5));
            assert_eq!(copy.read(&read, 9), Err(copy.ago(5)));
            assert!(matches!(copy.node.try_get(&read, Files::NotRead), Err(Unanswered::Waits(_))));
            copy.put(6, Some(2));
            assert_eq!(copy.read(&read, 5), Err(copy.ago(2)), "it was renewed");
            assert_eq!(copy.read(&read, 2), Ok(None));
        }
    }

    #[test]
    fn an_idle_tablet_is_closed_again_only_when_its_timestamp_gets_old() {
        for read in reads() {
            let copy = Follower::new();
            copy.put(200, None);
            assert_eq!(copy.read(&read, 200), Err(copy.ago(100)));
            for (closed, closes) in [(40, 0), (60, 1)] {
                assert_eq!(copy.read(&read, closed), Ok(Some(copy.ago(200))));
                assert_eq!(copy.told.len(), closes);
            }
            copy.node.floors.raise(TABLE, copy.ago(10));
            assert_eq!(copy.read(&read, 40), Err(copy.ago(10)));
        }
    }

    #[test]
    fn a_follower_caches_a_row_and_shows_no_version_above_its_closed_timestamp() {
        for read in reads() {
            let copy = Follower::new();
            copy.put(9, None);
            copy.put(5, None);
            assert_eq!(copy.read(&read, 7), Ok(Some(copy.ago(9))));
            assert!(copy.tablet.may_be_cached() && copy.node.reader.cache.has(copy.tablet.cached_as, b"k"));
            assert_eq!(copy.read(&read, 5), Ok(Some(copy.ago(5))));
            assert_eq!(copy.node.try_get(&read, Files::NotRead).unwrap().ts, copy.ago(5).0);
        }
    }
}
