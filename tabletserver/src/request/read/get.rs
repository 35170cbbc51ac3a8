//! The way of a read of the leader, from top to bottom: find the tablet, read the row, check that the
//! tablet still serves. Reads from other copies are in `replica_get.rs`, long values in `part_get.rs`.

use super::file_reads::or_from_file;
use crate::heat::Counts;
use crate::request::node::Node;
use crate::request::refusal::{no_lease, not_merged, store_error};
use crate::routes::TableInfo;
use crate::store::{Unread, scan};
use crate::tablets::TabletHandle;
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::journal::operation::Row;
use ebla_kernel::op::{self, Body, Cause, Version};
use ebla_kernel::range::KeyRange;
use ebla_kernel::watch::Event;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use std::sync::Arc;
use std::time::Instant;

impl Node {
    /// Reads a row.
    ///
    /// # Errors
    /// As the API says of `Get`.
    pub async fn get(self: &Arc<Self>, request: &v1::GetRequest) -> Result<v1::GetResponse, ApiError> {
        let consistency = self.consistency(request)?;
        if self.routes.look().table(&request.table).is_some_and(|table| table.is_replayed()) {
            return Box::pin(self.get_mirrored(request)).await;
        }
        let has_timestamp = request.at_ts != 0 || consistency == v1::Consistency::Snapshot;
        let wants_folded = has_timestamp || consistency == v1::Consistency::Bounded;
        if !wants_folded && self.crdt_table(&request.table).is_some() {
            return self.get_alone(request).await;
        }
        if request.merged_copies > 1 {
            return Err(not_merged());
        }
        let asks_leader = match consistency {
            v1::Consistency::Bounded | v1::Consistency::Session => false,
            v1::Consistency::Unspecified | v1::Consistency::Linearizable | v1::Consistency::Snapshot => true,
        };
        if asks_leader && !has_timestamp {
            match self.get_newest_anywhere(request).await {
                Err(error) if self.should_wait(request, &error) => {}
                read => return read,
            }
        }
        let began = Instant::now();
        let read = match (asks_leader, has_timestamp) {
            (false, _) => self.get_from_replica(request).await,
            (true, false) => self.get_newest_later(request).await,
            (true, true) => self.get_at(request).await,
        };
        self.note_slow_wait(request, began.elapsed());
        read
    }

    /// Reads a row of a standby. Only its leader knows that it has all published versions.
    async fn get_mirrored(&self, request: &v1::GetRequest) -> Result<v1::GetResponse, ApiError> {
        if request.consistency() == v1::Consistency::Session {
            let hint = "a standby does not know the sessions of its source: read without the session, or at its timestamp";
            return Err(ApiError::new(Reason::Standby, hint));
        }
        self.meters.get();
        let table = self.table_for_read(request)?;
        let is_newest = request.at_ts == 0 || request.consistency() == v1::Consistency::Snapshot;
        let at = Hlc(request.at_ts).max(if is_newest { self.present_of(&table)? } else { Hlc::MIN });
        let row = self.get_in(&table, &request.key, at).await?;
        let names_ts = matches!(request.consistency(), v1::Consistency::Snapshot | v1::Consistency::Bounded);
        Ok(v1::GetResponse {
            at_ts: if names_ts { at.0 } else { 0 },
            schema_version: table.schema_version,
            ..row
        })
    }

    /// Reads the version of a row at a timestamp.
    async fn get_at(&self, request: &v1::GetRequest) -> Result<v1::GetResponse, ApiError> {
        self.meters.get();
        let table = self.table_for_read(request)?;
        let is_snapshot = request.consistency() == v1::Consistency::Snapshot;
        let at = Hlc(request.at_ts).max(if is_snapshot { self.present()? } else { Hlc::MIN });
        let row = self.get_in(&table, &request.key, at).await?;
        Ok(v1::GetResponse { at_ts: if is_snapshot { at.0 } else { 0 }, ..row })
    }

    async fn get_in(&self, table: &TableInfo, key: &Bytes, at: Hlc) -> Result<v1::GetResponse, ApiError> {
        let tablet = self.locate_at(table, key, at)?;
        let _pin = self.pin(table, at)?;
        // Before the read: a later epoch may have lost what it sees (x2).
        let epoch = tablet.serving().unwrap_or_default().0;
        self.reach(&tablet, &KeyRange::only(key), at).await?;
        let version = match self.reader.newest_in_memory(&tablet, key) {
            Ok(Some(newest)) if newest.ts <= at => Some(newest),
            Ok(_) | Err(_) => self.version_at(&tablet, key, at).await?,
        };
        self.note_read(&tablet, key, version.as_ref());
        let unreplicated = Some(tablet.read_upto(at)).filter(|upto| *upto > tablet.safe_seq());
        let position = unreplicated.and_then(|upto| self.position(&tablet, upto)).map(Box::new);
        self.check_floor(table, at)?;
        self.check_serving_at(table, &tablet, key, at)?;
        let row = self.get_response(&tablet, key, shown(table, version, at)?, at)?;
        Ok(v1::GetResponse { tablet_id: tablet.id.0, epoch, position, ..row })
    }

    /// Whether a get has failed only because it could not wait, for a prepare or for the successor of its tablet.
    #[must_use]
    pub fn should_wait(&self, request: &v1::GetRequest, error: &ApiError) -> bool {
        error.reason == Reason::Locked || self.awaits_successor_for(request)
    }

    /// Reads the newest version of a row after that wait. It ignores later prepares, so a hot row cannot starve it.
    async fn get_newest_later(&self, request: &v1::GetRequest) -> Result<v1::GetResponse, ApiError> {
        self.meters.get();
        self.get_newest_in(&*self.table_for_read(request)?, &request.key).await
    }

    /// The same in a table that the caller has looked up.
    pub(crate) async fn get_newest_in(
        &self,
        table: &TableInfo,
        key: &Bytes,
    ) -> Result<v1::GetResponse, ApiError> {
        self.await_successor(table, key).await;
        if let Some(at) = self.mirror_present(table)? {
            let row = Box::pin(self.get_in(table, key, at)).await?;
            return Ok(v1::GetResponse { schema_version: table.schema_version, ..row });
        }
        let tablet = self.locate(table, key)?;
        if tablet.is_prepared(key) {
            self.reach(&tablet, &KeyRange::only(key), self.present()?).await?;
        }
        let version = self.leader_version_at(&tablet, key, Hlc::MAX).await?;
        self.newest_response(table, &tablet, key, version)
    }

    /// As [`Self::version_at`], but tries the row cache first. It adds no row, so a large lock evicts none.
    pub(crate) async fn leader_version_at(
        &self,
        tablet: &Arc<TabletHandle>,
        key: &Bytes,
        at: Hlc,
    ) -> Result<Option<Version>, ApiError> {
        match self.reader.cached_at(tablet, key, at) {
            None => self.version_at(tablet, key, at).await,
            cached => Ok(cached),
        }
    }

    /// The version of a key at a timestamp; it may be a tombstone. Another thread waits if it is in a file.
    pub(crate) async fn version_at(
        &self,
        tablet: &Arc<TabletHandle>,
        key: &Bytes,
        at: Hlc,
    ) -> Result<Option<Version>, ApiError> {
        let read = or_from_file(self.reader.at_in_memory(tablet, key, at), || {
            let (reader, tablet, key) = (self.reader.clone(), Arc::clone(tablet), key.clone());
            move || reader.at(&tablet, &key, at)
        });
        read.await?.map_err(store_error)
    }

    /// Reads the newest version of a row. Waits for a file if it must, as a thread may that has nothing else
    /// to do.
    ///
    /// # Errors
    /// As the API says of `Get`.
    pub fn get_newest(&self, request: &v1::GetRequest) -> Result<v1::GetResponse, ApiError> {
        self.meters.get();
        self.get_newest_by(request, |tablet| {
            let note = |took| self.note_slow_look(tablet, took);
            self.reader.newest_timed(tablet, &request.key, note).map_err(store_error)
        })
    }

    /// Reads the newest version of a row, without waiting for anything.
    ///
    /// # Errors
    /// `InFile` if only a file may have it, and what the API says of `Get`.
    pub fn get_newest_at_once(&self, request: &v1::GetRequest) -> Result<v1::GetResponse, Unread<ApiError>> {
        let read = self.get_newest_by(request, |tablet| {
            self.reader.newest_in_memory(tablet, &request.key).map_err(|unread| unread.map(store_error))
        });
        match &read {
            Err(Unread::InFile) => {}
            Err(Unread::Failed(error)) if error.reason == Reason::Locked => {}
            Ok(_) | Err(Unread::Failed(_)) => self.meters.get(),
        }
        read
    }

    /// Lets the processor fetch the cached rows of gets that are about to run.
    pub fn prefetch<'a>(&self, rows: impl Iterator<Item = (&'a str, &'a [u8])>) {
        let routes = self.routes.look();
        self.reader.cache.prefetch(rows.filter_map(|(table, key)| Some((routes.table(table)?.id, key))));
    }

    /// Reads the newest version of a row. Another thread waits if it is in a file: the calls of all other
    /// clients go on here.
    async fn get_newest_anywhere(
        self: &Arc<Self>,
        request: &v1::GetRequest,
    ) -> Result<v1::GetResponse, ApiError> {
        let read = or_from_file(self.get_newest_at_once(request), || {
            let (node, request) = (Arc::clone(self), request.clone());
            move || node.get_newest(&request)
        });
        read.await?
    }

    fn get_newest_by<E: From<ApiError>>(
        &self,
        request: &v1::GetRequest,
        newest: impl FnOnce(&TabletHandle) -> Result<Option<Version>, E>,
    ) -> Result<v1::GetResponse, E> {
        let table = self.table_for_read(request)?;
        if table.is_replayed() {
            // As for a prepared row, the caller continues in a task that may wait.
            return Err(ApiError::new(Reason::Locked, "the row is read at a timestamp: try again").into());
        }
        if table.shape.is_crdt() {
            return Ok(self.get_alone_now(&table, request)?);
        }
        let tablet = self.locate(&table, &request.key)?;
        // Before the read: afterwards, a resolve may have both changed the row and removed its prepare.
        if tablet.is_prepared(&request.key) {
            return Err(ApiError::new(Reason::Locked, "a transaction is writing the row: try again").into());
        }
        Ok(self.newest_response(&table, &tablet, &request.key, newest(&tablet)?)?)
    }

    #[inline]
    fn newest_response(
        &self,
        table: &TableInfo,
        tablet: &TabletHandle,
        key: &[u8],
        version: Option<Version>,
    ) -> Result<v1::GetResponse, ApiError> {
        self.note_read(tablet, key, version.as_ref());
        self.check_serving(table, tablet, key)?;
        // Requests and the sequencer share one clock. Only a row that can expire needs it.
        let expires_ms = version.as_ref().and_then(|version| version.expires_ms);
        let at = if expires_ms.is_some() { self.clock.now() } else { Hlc::MIN };
        let row = self.get_response(tablet, key, version, at)?;
        Ok(v1::GetResponse { schema_version: table.schema_version, ..row })
    }

    /// The answer to a read of `key` at `at` that found `version`.
    ///
    /// # Errors
    /// When the value is sealed and cannot be opened.
    pub(crate) fn get_response(
        &self,
        tablet: &TabletHandle,
        key: &[u8],
        version: Option<Version>,
        at: Hlc,
    ) -> Result<v1::GetResponse, ApiError> {
        let Some(Version { ts, body, expires_ms }) = version.filter(|version| version.is_live(at)) else {
            return Ok(v1::GetResponse::default());
        };
        let (value, counter) = body_to_wire(self.keys.open(tablet.table, key, body)?);
        let expires_ms = expires_ms.unwrap_or(0);
        Ok(v1::GetResponse {
            found: true,
            value,
            ts: ts.0,
            counter,
            expires_ms,
            ..v1::GetResponse::default()
        })
    }

    fn table_for_read(&self, request: &v1::GetRequest) -> Result<Arc<TableInfo>, ApiError> {
        op::check_key(&request.key)?;
        self.table_of_row(&request.table, &request.key)
    }

    /// Counts a read of `version` for reports of busy tablets and keys.
    pub(crate) fn note_read(&self, tablet: &TabletHandle, key: &[u8], version: Option<&Version>) {
        let bytes = key.len() + version.map_or(0, |version| version.body.bytes());
        self.heat.note(tablet, key, Counts::read(bytes));
    }

    /// The lease is checked after the work (m22): what was read counts only if this server
    /// led the tablet all the while.
    ///
    /// # Errors
    /// `NOT_LEADER` with the new leader, or `UNAVAILABLE` while it has lost touch with the
    /// other copies.
    pub fn check_serving(
        &self,
        table: &TableInfo,
        tablet: &TabletHandle,
        key: &[u8],
    ) -> Result<(), ApiError> {
        if tablet.may_answer(&self.leases) {
            return Ok(());
        }
        if tablet.serving().is_none() {
            return Err(self.elsewhere(table, key));
        }
        self.meters.lease_lost();
        Err(no_lease(tablet.id))
    }

    /// The consistency that a read asks for.
    ///
    /// # Errors
    /// `BAD_REQUEST` for a value of a newer version.
    pub fn consistency(&self, request: &v1::GetRequest) -> Result<v1::Consistency, ApiError> {
        v1::Consistency::try_from(request.consistency).map_err(|_| {
            let hint = format!("unknown consistency {}: leave it at 0 for linearizable", request.consistency);
            ApiError::new(Reason::BadRequest, hint)
        })
    }
}

/// The version in the store as readers see it at `at`: one that was folded out of journals may have several
/// values.
///
/// # Errors
/// As [`folded`].
pub fn shown(table: &TableInfo, version: Option<Version>, at: Hlc) -> Result<Option<Version>, ApiError> {
    if table.shape.is_crdt() { folded(version.as_ref(), at) } else { Ok(version) }
}

/// The same of what a watch tells.
///
/// # Errors
/// As [`folded`].
pub fn shown_event(table: &TableInfo, event: Event, at: Hlc) -> Result<Event, ApiError> {
    match event {
        Event::Set { key, body, expires_ms } => {
            let version = shown(table, Some(Version { ts: at, body, expires_ms }), at)?;
            Ok(match version {
                Some(Version { body, expires_ms, .. }) => Event::Set { key, body, expires_ms },
                None => Event::Gone { key, cause: Cause::Expired },
            })
        }
        Event::Gone { .. } | Event::RangeGone { .. } => Ok(event),
    }
}

/// A row that was folded out of journals, as readers see it at `at`.
///
/// # Errors
/// `CORRUPT` for a version that says something else.
pub fn folded(version: Option<&Version>, at: Hlc) -> Result<Option<Version>, ApiError> {
    let row = Row::of(version);
    let row = row.map_err(|bad| ApiError::new(Reason::Corrupt, format!("a row is damaged: {bad}")))?;
    Ok(row.shown(at))
}

/// A row's value, and whether it is a counter. The value must be open already if it was sealed.
#[must_use]
pub fn body_to_wire(body: Body) -> (Bytes, bool) {
    match body {
        Body::Tombstone(_) | Body::Sealed(_) => (Bytes::new(), false),
        Body::Value(value) => (value, false),
        Body::Counter(count) => (Bytes::copy_from_slice(&count.to_be_bytes()), true),
    }
}

/// A row of a scan. Its value must be open already if it was sealed.
#[must_use]
pub fn row_to_wire(row: scan::Row) -> v1::Row {
    let expires_ms = row.expires_ms.filter(|_| row.body.is_some()).unwrap_or(0);
    let (value, counter) = row.body.map(body_to_wire).unwrap_or_default();
    v1::Row { key: row.key, value, ts: row.ts.0, counter, expires_ms, value_bytes: 0 }
}
