//! Reads from any copy, `bounded` and `session`.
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

use super::file_reads::or_from_file;
use super::get::shown;
use super::rows::Reader;
use crate::limits;
use crate::pipeline::Control;
use crate::request::node::Node;
use crate::request::refusal::store_error;
use crate::routes::TableInfo;
use crate::store::{StoreError, Unread};
use crate::tablets::TabletHandle;
use bytes::Bytes;
use ebla_kernel::ancestry::{Fate, Known, Written};
use ebla_kernel::closed::Closed;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{Epoch, Lineage, Pos, Seq};
use ebla_kernel::op::{self, Version};
use ebla_kernel::range::KeyRange;
use ebla_proto::clock::whole_ms;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// What must be visible.
struct Wanted {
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

impl Node {
    /// Reads a row from the copy here, which need not lead.
    ///
    /// # Errors
    /// As the API says of `Get`; `WRITE_LOST` when what the session saw is gone.
    pub async fn get_from_replica(&self, request: &v1::GetRequest) -> Result<v1::GetResponse, ApiError> {
        self.meters.get();
        op::check_key(&request.key)?;
        let table = self.table_of_row(&request.table, &request.key)?;
        let wanted = wanted(request, self.clock.now(), table.retention_ms)?;
        let patience = Instant::now() + limits::REPLICA_READ_PATIENCE;
        let mut asked: Option<(Instant, Hlc)> = None;
        loop {
            // A split or merge may replace the tablet while the read waits.
            let tablet = self.replica_of(&table, &request.key)?;
            let needed = match self.look_at_replica(&table, &tablet, request, &wanted).await? {
                Look::Answer(answer) => return Ok(answer),
                Look::Behind(needed) => needed,
            };
            if self.resumed_server().is_some() && tablet.serving().is_none() {
                // No leader reaches this copy before its server has registered.
                return Err(self.elsewhere(&table, &request.key));
            }
            if Instant::now() >= patience {
                return Err(self.too_slow(&table, &request.key));
            }
            if asked.is_none_or(|(at, ts)| ts < needed || at.elapsed() >= limits::REPLICA_READ_PATIENCE / 4) {
                asked = Some((Instant::now(), needed));
                self.sequencers.send(tablet.id, Control::CloseWanted(tablet.id, needed));
            }
            tokio::time::sleep(limits::REPLICA_READ_LOOK_EVERY).await;
        }
    }

    /// The answer to a bounded or session read that neither waits nor fails. [`Self::get`] takes all other reads.
    pub(crate) fn get_from_replica_at_once(&self, request: &v1::GetRequest) -> Option<v1::GetResponse> {
        let (key, consistency) = (&request.key, request.consistency());
        let is_session = consistency == v1::Consistency::Session;
        if !(is_session || consistency == v1::Consistency::Bounded) || request.merged_copies > 1 {
            return None;
        }
        op::check_key(key).ok()?;
        let table = self.table_of_row(&request.table, key).ok()?;
        if is_session && table.shape.is_crdt() || table.is_replayed() {
            return None;
        }
        let wanted = wanted(request, self.clock.now(), table.retention_ms).ok()?;
        let tablet = self.replica_of(&table, key).ok()?;
        let at = wanted.found_in(&tablet, key, tablet.may_answer(&self.leases)).ok()??.ts();
        let version = self.reader.applied_in_memory(&tablet, key, at).ok()?;
        match self.replica_answer((&table, &tablet, key), &wanted, at, version).ok()? {
            Look::Answer(answer) => {
                self.meters.get();
                Some(answer)
            }
            Look::Behind(_) => None,
        }
    }

    /// Waits until the copy here has everything up to `ts`, and nothing of that can be cut any more.
    ///
    /// # Errors
    /// `STALE_ROUTE` when the copy goes meanwhile, `UNAVAILABLE` with who leads when it takes longer
    /// than `patience`.
    pub(crate) async fn wait_closed(
        &self,
        tablet: &Arc<TabletHandle>,
        ts: Hlc,
        patience: Duration,
    ) -> Result<(), ApiError> {
        // All published versions precede a fresh close. So do those of a table that was a mirror.
        let is_published = self.await_publication(tablet, ts).await?;
        if is_published && tablet.serving().is_some() {
            return Ok(());
        }
        let ts = ts.max(self.replayed_until(tablet).min(self.clock.now()));
        let began = Instant::now();
        let mut asked = None;
        while !tablet.closed().is_some_and(|closed| closed.covers(ts)) {
            self.check_replica(tablet)?;
            if began.elapsed() >= patience {
                return Err(self.not_closed(tablet, ts));
            }
            if asked.is_none_or(|at: Instant| at.elapsed() >= limits::REPLICA_READ_PATIENCE) {
                asked = Some(Instant::now());
                self.sequencers.send(tablet.id, Control::CloseWanted(tablet.id, ts));
            }
            tokio::time::sleep(limits::BACKUP_LOOK_EVERY).await;
        }
        Ok(())
    }

    /// Whether this is still the copy here of its tablet, with all its rows.
    ///
    /// # Errors
    /// `STALE_ROUTE` when it has gone, or others have taken its tablet's place.
    pub(crate) fn check_replica(&self, tablet: &Arc<TabletHandle>) -> Result<(), ApiError> {
        let directory = self.directory.load();
        if directory.tablet(tablet.id).is_some_and(|known| Arc::ptr_eq(known, tablet)) {
            return Ok(());
        }
        let hint = format!(
            "tablet {} is no longer on this server, or a split or merge replaced it: fetch the route again",
            tablet.id.0
        );
        Err(ApiError::new(Reason::StaleRoute, hint).with("tablet", tablet.id.0))
    }

    fn not_closed(&self, tablet: &TabletHandle, ts: Hlc) -> ApiError {
        let routes = self.routes.now();
        let leader = routes.tablet(tablet.id).and_then(|known| routes.server(known.leader_server_id));
        let led =
            leader.map_or("it has no leader now".to_owned(), |server| format!("{} leads it", server.address));
        let hint = format!(
            "this copy of tablet {} does not have everything up to {} yet; {led}: try there",
            tablet.id.0, ts.0
        );
        ApiError::new(Reason::Unavailable, hint).with("tablet", tablet.id.0)
    }

    /// The copy here of the tablet of `key`, which need not lead.
    ///
    /// # Errors
    /// As [`Self::locate`].
    pub(crate) fn replica_of(&self, table: &TableInfo, key: &[u8]) -> Result<Arc<TabletHandle>, ApiError> {
        let directory = self.directory.load();
        let handle = directory.table(table.id).and_then(|tablets| tablets.find(key));
        handle.map(Arc::clone).ok_or_else(|| self.elsewhere(table, key))
    }

    async fn look_at_replica(
        &self,
        table: &Arc<TableInfo>,
        tablet: &Arc<TabletHandle>,
        request: &v1::GetRequest,
        wanted: &Wanted,
    ) -> Result<Look, ApiError> {
        let key = &request.key;
        let closed = wanted.found_in(tablet, key, tablet.may_answer(&self.leases))?;
        let Some(at) = closed.map(Closed::ts) else { return Ok(Look::Behind(wanted.closed)) };
        let read = or_from_file(self.reader.applied_in_memory(tablet, key, at), || {
            let (reader, tablet, key) = (self.reader.clone(), Arc::clone(tablet), key.clone());
            move || reader.applied(&tablet, &key, at)
        });
        let version = read.await?.map_err(store_error)?;
        self.replica_answer((table, tablet, key), wanted, at, version)
    }

    /// Decides whether the `version` that was read at the closed timestamp `at` answers the read.
    fn replica_answer(
        &self,
        (table, tablet, key): (&Arc<TableInfo>, &Arc<TabletHandle>, &Bytes),
        wanted: &Wanted,
        at: Hlc,
        version: Option<Version>,
    ) -> Result<Look, ApiError> {
        // The copy may have gone meanwhile, and its rows been cleared under the read.
        let directory = self.directory.load();
        if directory.tablet(tablet.id).is_none_or(|known| known.generation != tablet.generation) {
            return Err(self.elsewhere(table, key));
        }
        // Each copy of a `crdt` table lets values expire by its own clock, because it may be cut off.
        let version = shown(table, version, at.max(wanted.arrived))?;
        let expired_ms =
            version.as_ref().filter(|it| it.is_expired(wanted.arrived)).and_then(|it| it.expires_ms);
        // The read holds no pin. If the floor has passed it, it runs again at a later timestamp.
        let needed = Hlc::new(expired_ms.unwrap_or(0), 0)
            .max(self.floors.floor(table.id))
            .max(self.complete_from(table))
            .max(table.definitions.rewritten_at())
            .max(self.replayed_until(tablet).min(wanted.arrived));
        if at < needed {
            return Ok(Look::Behind(needed));
        }
        if at < wanted.preferred {
            self.close_early(tablet, wanted.preferred);
        }
        self.note_read(tablet, key, version.as_ref());
        Ok(Look::Answer(v1::GetResponse { at_ts: at.0, ..self.get_response(tablet, key, version, at)? }))
    }

    /// Asks for a close that no read waits for yet. All reads together ask as often as one that waits.
    fn close_early(&self, tablet: &TabletHandle, ts: Hlc) {
        let (next, now) = (tablet.extensions.get::<NextEarlyClose>(), self.clock.tick().0);
        if next.0.load(Ordering::Relaxed) <= now {
            next.0.store(now + whole_ms(limits::REPLICA_READ_PATIENCE / 4), Ordering::Relaxed);
            self.sequencers.send(tablet.id, Control::CloseWanted(tablet.id, ts));
        }
    }

    fn too_slow(&self, table: &TableInfo, key: &[u8]) -> ApiError {
        let waited_ms = limits::REPLICA_READ_PATIENCE.as_millis();
        let elsewhere = self.elsewhere(table, key);
        let message = format!(
            "this copy did not receive the writes that the read must see within {waited_ms} ms; {}",
            elsewhere.message
        );
        ApiError { message, ..elsewhere }
    }
}

impl Reader {
    /// As [`Self::at`], through the row cache, on any copy. All versions of `key` up to `at` must be applied.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn applied(&self, tablet: &TabletHandle, key: &[u8], at: Hlc) -> Result<Option<Version>, StoreError> {
        newest_or_older(tablet, (key, at), || self.newest(tablet, key), || self.at(tablet, key, at))
    }

    /// The same, for callers that must not wait for a file.
    fn applied_in_memory(
        &self,
        tablet: &TabletHandle,
        key: &[u8],
        at: Hlc,
    ) -> Result<Option<Version>, Unread<StoreError>> {
        let older = || self.at_in_memory(tablet, key, at);
        newest_or_older(tablet, (key, at), || self.newest_in_memory(tablet, key), older)
    }
}

/// The version of a key at a timestamp. That is the newest one, unless the row has changed since.
fn newest_or_older<E>(
    tablet: &TabletHandle,
    (key, at): (&[u8], Hlc),
    newest: impl FnOnce() -> Result<Option<Version>, E>,
    older: impl FnOnce() -> Result<Option<Version>, E>,
) -> Result<Option<Version>, E> {
    tablet.begin_caching();
    let tombstones = tablet.overlay.tombstones.load();
    let found = newest()?;
    let is_unchanged = match &found {
        Some(version) => version.ts <= at,
        // A range tombstone above `at` may have hidden it.
        None => {
            tombstones.newest_covering(key, Hlc::MAX).is_none_or(|ts| ts <= at)
                && Arc::ptr_eq(&tombstones, &tablet.overlay.tombstones.load())
        }
    };
    if is_unchanged { Ok(found) } else { older() }
}

impl Wanted {
    /// Up to when `key` can be read here; none while it lacks what is wanted.
    ///
    /// # Errors
    /// `WRITE_LOST` when the write can no longer become part of it.
    fn found_in(&self, tablet: &TabletHandle, key: &[u8], leads: bool) -> Result<Option<Closed>, ApiError> {
        if let Some(written) = self.written {
            let end = tablet.definite_end().unwrap_or_default();
            let epochs = tablet.epochs.load();
            let known = Known { end, epochs: &epochs, leads };
            match tablet.ancestry.fate(written, &known) {
                Fate::Stands => {}
                Fate::Ahead => return Ok(None),
                Fate::Dropped => return Err(write_lost(tablet, written.pos)),
            }
        }
        Ok(tablet.closed_in(&KeyRange::only(key)).filter(|closed| closed.covers(self.closed)))
    }
}

fn wanted(request: &v1::GetRequest, arrived: Hlc, retention_ms: u64) -> Result<Wanted, ApiError> {
    let ago = |ms: u64| Hlc::new(arrived.ms().saturating_sub(ms), 0);
    let within = |ms: u64| Wanted { closed: ago(ms), written: None, arrived, preferred: ago(ms / 2) };
    if request.consistency == v1::Consistency::Bounded as i32 {
        return Ok(within(request.staleness_ms.min(retention_ms)));
    }
    let hint = "a session read needs the session token of a write: give one";
    let session = request.session.ok_or_else(|| ApiError::new(Reason::BadRequest, hint))?;
    let pos = Pos::new(Epoch(session.epoch), Seq(session.seq));
    let written = Written { lineage: Lineage(session.lineage), pos, ts: Hlc(session.ts) };
    let kept = within(retention_ms);
    // The session of a transaction has only its timestamp.
    Ok(Wanted {
        closed: kept.closed.max(written.ts),
        written: (pos != Pos::default()).then_some(written),
        ..kept
    })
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
    use crate::pipeline::SequencerHandle;
    use crate::recovery::Opened;
    use crate::shared_by_tests::{open_server_with, settings};
    use crate::store::Applied;
    use crate::tablets::{Directory, HandleSpec};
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
        let wanted = wanted(&request, Hlc::MIN, 0).map_err(|error| error.reason)?;
        wanted.found_in(&copy, b"k", leads).map_err(|error| error.reason)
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
            let routes = Some(v1::RouteMap { version: 1, tables, ..Default::default() });
            assert!(node.routes.take(v1::WatchRoutesResponse { full: true, routes, ..Default::default() }));
            let tablet = Arc::new(TabletHandle::new(HandleSpec::blank(TabletId(1), TABLE, ReplicaId(1))));
            tablet.set_safe(END.pos.seq);
            let mut directory = Directory::default();
            directory.insert(Arc::clone(&tablet));
            node.directory.store(Arc::new(directory));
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
        async fn read(&self, request: &v1::GetRequest, closed: u64) -> Result<Option<Hlc>, Hlc> {
            self.tablet.set_applied(LogEnd { ts: self.ago(closed), ..END });
            let table = self.node.table("t").unwrap();
            let wanted = wanted(request, self.ago(0), table.retention_ms).unwrap();
            match self.node.look_at_replica(&table, &self.tablet, request, &wanted).await.unwrap() {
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

    #[tokio::test]
    async fn a_row_that_has_expired_needs_a_close_after_its_expiry() {
        for read in reads() {
            let copy = Follower::new();
            copy.put(9, Some(5));
            assert_eq!(copy.read(&read, 9).await, Err(copy.ago(5)));
            assert_eq!(copy.node.get_from_replica_at_once(&read), None);
            copy.put(6, Some(2));
            assert_eq!(copy.read(&read, 5).await, Err(copy.ago(2)), "it was renewed");
            assert_eq!(copy.read(&read, 2).await, Ok(None));
        }
    }

    #[tokio::test]
    async fn an_idle_tablet_is_closed_again_only_when_its_timestamp_gets_old() {
        for read in reads() {
            let copy = Follower::new();
            copy.put(200, None);
            assert_eq!(copy.read(&read, 200).await, Err(copy.ago(100)));
            for (closed, closes) in [(40, 0), (60, 1)] {
                assert_eq!(copy.read(&read, closed).await, Ok(Some(copy.ago(200))));
                assert_eq!(copy.told.len(), closes);
            }
            copy.node.floors.raise(TABLE, copy.ago(10));
            assert_eq!(copy.read(&read, 40).await, Err(copy.ago(10)));
        }
    }

    #[tokio::test]
    async fn a_follower_caches_a_row_and_shows_no_version_above_its_closed_timestamp() {
        for read in reads() {
            let copy = Follower::new();
            copy.put(9, None);
            copy.put(5, None);
            assert_eq!(copy.read(&read, 7).await, Ok(Some(copy.ago(9))));
            assert!(copy.tablet.may_be_cached() && copy.node.reader.cache.has(copy.tablet.cached_as, b"k"));
            assert_eq!(copy.read(&read, 5).await, Ok(Some(copy.ago(5))));
            assert_eq!(copy.node.get_from_replica_at_once(&read).map(|row| Hlc(row.ts)), Some(copy.ago(5)));
        }
    }
}
