//! Reads at a timestamp, scans and backups among them: the writes that they wait for, and the versions that
//! stay for them.

use crate::request::Node;
use crate::storage::store::pins::{PinKind, ReadPin};
use crate::storage::store::scan::Order;
use crate::tablet::pipeline::Ask;
use crate::tablet::routes::TableInfo;
use crate::tablet::tablets::TabletHandle;
use bytes::Bytes;
use ebla_kernel::hlc::{ClockError, Hlc};
use ebla_kernel::ids::Seq;
use ebla_kernel::limits::{CLOCK_OFFSET_MS_MAX, LEASE_MS, REQUEST_TIMEOUT_MS_DEFAULT};
use ebla_kernel::range::KeyRange;
use ebla_kernel::tablet::{Answer, Refusal};
use ebla_kernel::transaction::{Address, Call, Method, Owner};
use ebla_proto::error::{ApiError, Reason};
use std::sync::Arc;

/// How long after its timestamp a scan waits for replication. A leader that is cut off has lost its lease by then. One
/// whose copies only lag must still answer.
const REPLICATION_PATIENCE_MS: u64 = 2 * LEASE_MS;

/// How long a read waits for a prepare. Its client learns the cause before its own timeout, and can wait again.
const PREPARE_PATIENCE_MS: u64 = REQUEST_TIMEOUT_MS_DEFAULT / 2;

impl Node {
    /// Whether a copy answers reads at `at` although it does not lead: its server has reached no master, and all
    /// rows up to `at` are here and safe.
    pub(super) fn serves_past(&self, tablet: &TabletHandle, at: Hlc) -> bool {
        self.resumed_server().is_some()
            && tablet.closed().is_some_and(|closed| closed.covers(at.max(self.replayed_until(tablet))))
    }

    /// A closed timestamp below this one proves nothing, because versions may be replayed after it.
    pub(crate) fn replayed_until(&self, tablet: &TabletHandle) -> Hlc {
        match self
            .routes
            .look()
            .table_of(tablet.table)
            .map(|table| (table.is_replayed(), table.replayed_until))
        {
            Some((true, _)) => Hlc::MAX,
            None | Some((false, Hlc::MIN)) => Hlc::MIN,
            // The masters have dated it, and leaders the entries.
            Some((false, until)) => Hlc::new(until.ms() + CLOCK_OFFSET_MS_MAX, 0),
        }
    }

    /// The tablet in which a read of `range` begins, if this server answers reads of it at `at`.
    pub fn locate_at(
        &self,
        table: &TableInfo,
        range: &KeyRange,
        order: Order,
        at: Hlc,
    ) -> Result<Arc<TabletHandle>, ApiError> {
        let copy = self.first_replica(table, range, order)?;
        let is_served = copy.serves_by(table.map_version) || self.serves_past(&copy, at);
        if is_served { Ok(copy) } else { Err(self.elsewhere(table, &first_key(range, order))) }
    }

    /// The same for any copy here.
    pub(super) fn first_replica(
        &self,
        table: &TableInfo,
        range: &KeyRange,
        order: Order,
    ) -> Result<Arc<TabletHandle>, ApiError> {
        let directory = self.directory.load();
        let copy = directory.table(table.id).and_then(|tablets| match order {
            Order::Forward => tablets.find(range.start()),
            Order::Reverse => tablets.find_below(range.end().map(|end| &end[..])),
        });
        copy.cloned().ok_or_else(|| self.elsewhere(table, &first_key(range, order)))
    }

    /// Waits until every version of `span` up to `at` is in the store and no other can follow.
    ///
    /// # Errors
    /// `TIMESTAMP_OUT_OF_RANGE` for the future, or as the sequencer says.
    pub async fn reach(&self, tablet: &TabletHandle, span: &KeyRange, at: Hlc) -> Result<(), ApiError> {
        if self.mirror_of(tablet).is_some() && Box::pin(self.await_publication(tablet, at)).await? {
            return Ok(());
        }
        if !self.has_applied(tablet, at)? {
            // For a range, the core would have to search all recent writes. Those lack what journals fold.
            if span.only_key().is_some() && tablet.journal().is_none() {
                return self.reach_in_core(tablet, span, at).await;
            }
            self.barrier(tablet).await?;
        }
        if is_in_doubt(tablet, span, at) { self.reach_in_core(tablet, span, at).await } else { Ok(()) }
    }

    /// Whether [`Self::reach`] would return at once.
    ///
    /// # Errors
    /// `TIMESTAMP_OUT_OF_RANGE` for the future.
    pub(super) fn has_reached(
        &self,
        tablet: &TabletHandle,
        span: &KeyRange,
        at: Hlc,
    ) -> Result<bool, ApiError> {
        if let Some(table) = self.mirror_of(tablet) {
            return Ok(at <= self.present_of(&table)?);
        }
        Ok(self.has_applied(tablet, at)? && !is_in_doubt(tablet, span, at))
    }

    async fn reach_in_core(&self, tablet: &TabletHandle, span: &KeyRange, at: Hlc) -> Result<(), ApiError> {
        let to = Address { table: tablet.table, key: tablet.range.start().clone() };
        let call = Call { to, owner: Owner::default(), method: Method::Reach(span.clone(), at) };
        let reach = || self.call_core(tablet, call.clone(), self.deadline(PREPARE_PATIENCE_MS));
        match reach().await? {
            // Writes in flight also get the second half of the timeout.
            Answer::Unknown => reached(&reach().await?),
            answer => reached(&answer),
        }
    }

    /// Waits until every write that the tablet has accepted is in the store, or reverted. Prepares may stay open.
    ///
    /// # Errors
    /// As the sequencer says.
    pub async fn barrier(&self, tablet: &TabletHandle) -> Result<(), ApiError> {
        reached(&self.ask(tablet.id, Ask::Barrier, self.deadline(0)).await?)
    }

    /// Whether a failover can no longer drop the entries up to `upto`, or a read at `at` has waited long enough for that.
    pub(super) fn is_replicated(&self, tablet: &TabletHandle, upto: Seq, at: Hlc) -> bool {
        // In this order, because the safe position is published first.
        let (held, safe) = (tablet.held_by_survivors(), tablet.safe_seq());
        // Below D copies, no entry becomes safe.
        let is_degraded = held > safe;
        safe >= upto
            || self.mirror_of(tablet).is_some()
            || (at..Hlc::MAX).contains(&tablet.kept_ts())
            || is_degraded
            || self.clock.now().ms() > at.ms() + REPLICATION_PATIENCE_MS
    }

    /// A timestamp above everything that this server has answered.
    ///
    /// # Errors
    /// `INTERNAL` if the clock cannot persist its bound.
    pub fn present(&self) -> Result<Hlc, ApiError> {
        self.clock.issue().map_err(|error| ApiError::new(Reason::Internal, error.to_string()))
    }

    /// Whether all entries up to `at` are applied, and no other can follow. That holds while no write of the tablet
    /// is in flight:
    ///
    /// - A write counts as in flight before it gets its timestamp, and here the clock passes `at` before the
    ///   question. So a write that is not seen in flight gets a timestamp above `at`, or all its rows are in
    ///   the store.
    /// - A write that may still be reverted is in flight, and its rows are not in the store.
    /// - A restarted server gives timestamps above `at`, too. Otherwise the sequencer sees to that.
    /// - After the read, [`Self::check_serving`] refuses the answer of a server that no longer leads.
    fn has_applied(&self, tablet: &TabletHandle, at: Hlc) -> Result<bool, ApiError> {
        if at <= tablet.applied_ts() {
            return Ok(true);
        }
        self.observe(at)?;
        Ok(!tablet.has_in_flight() && self.clock.restarts_above(at))
    }

    /// Raises the clock above a timestamp from outside.
    ///
    /// # Errors
    /// `TIMESTAMP_OUT_OF_RANGE` for the future.
    pub fn observe(&self, at: Hlc) -> Result<(), ApiError> {
        self.clock.observe(at).map_err(|error| future_timestamp(at, error))
    }

    /// Pins `at` for a read of several calls. Those are admitted also when `at` has left the retention.
    pub fn pin_shared(&self, table: &TableInfo, at: Hlc) -> Result<[ReadPin; 2], ApiError> {
        let checked = self.pin_as(table, PinKind::Revocable, at)?;
        Ok([self.pins.pin(table.id, PinKind::Shared, at), checked])
    }

    /// Keeps the versions that a read at `at` sees, for as long as the pin lives.
    ///
    /// # Errors
    /// `TIMESTAMP_OUT_OF_RANGE` when they may be gone already.
    pub fn pin_as(&self, table: &TableInfo, kind: PinKind, at: Hlc) -> Result<ReadPin, ApiError> {
        self.check_named(table, at)?;
        self.pin_storage(table, kind, at)
    }

    /// Whether the name of a table meant its storage at `at` (n3).
    ///
    /// # Errors
    /// `TIMESTAMP_OUT_OF_RANGE`.
    pub fn check_named(&self, table: &TableInfo, at: Hlc) -> Result<(), ApiError> {
        if table.definitions.is_named_at(at, || self.clock.now()) {
            return Ok(());
        }
        let named = table.definitions.named_at();
        let hint = format!(
            "table {:?} was rewritten or replaced after timestamp {}: read again at {} or later, or get the old rows with `ebla backup create --at`",
            table.table.name, at.0, named.0
        );
        Err(ApiError::new(Reason::TimestampOutOfRange, hint).with("oldest", named.0).with("replaced", true))
    }

    /// As [`Self::pin_as`], for a reader that has shown the id of the storage.
    pub fn pin_storage(&self, table: &TableInfo, kind: PinKind, at: Hlc) -> Result<ReadPin, ApiError> {
        let (pin, Hlc(rewritten)) = (self.pins.pin(table.id, kind, at), table.definitions.rewritten_at());
        if at.0 < rewritten {
            let hint = format!(
                "table {:?} was rewritten or restored, and lacks the versions of timestamp {}: read again, at {rewritten} or later",
                table.table.name, at.0
            );
            return Err(ApiError::new(Reason::TimestampOutOfRange, hint).with("oldest", rewritten));
        }
        // The floor alone proves nothing: it begins anew with each process.
        let is_kept = at >= self.oldest_kept(table) || self.pins.oldest(table.id, PinKind::Shared, at) == at;
        if !is_kept || !self.pins.inherited.can_read(table.id, at) {
            return Err(self.too_old(table, at));
        }
        self.check_floor(table, at)?;
        Ok(pin)
    }

    /// Whether everything that a read at `at` sees is still there. Asked again after the
    /// work: a floor that was computed just before the pin may have passed it.
    ///
    /// # Errors
    /// `TIMESTAMP_OUT_OF_RANGE`.
    pub fn check_floor(&self, table: &TableInfo, at: Hlc) -> Result<(), ApiError> {
        let is_kept = self.floors.can_read(table.id, at) && at >= self.complete_from(table);
        if is_kept { Ok(()) } else { Err(self.too_old(table, at)) }
    }

    fn oldest_kept(&self, table: &TableInfo) -> Hlc {
        let now = self.now_of(table);
        Hlc::new(now.ms().saturating_sub(table.retention_ms), 0).min(table.reader_holds.oldest(now))
    }

    fn too_old(&self, table: &TableInfo, at: Hlc) -> ApiError {
        let (kept, name) = (self.oldest_kept(table), &table.table.name);
        let complete = kept.max(self.complete_from(table));
        let oldest = complete.max(self.floors.floor(table.id)).max(self.pins.inherited.floor(table.id));
        let why = if oldest > complete && table.memory_bytes_max.is_some() {
            format!("the old versions that fit into the memory limit of table {name:?}")
        } else if complete > kept {
            format!("what table {name:?} kept before its retention was raised")
        } else {
            format!("the {} ms that table {name:?} keeps old versions", table.retention_ms)
        };
        let hint = format!("timestamp {} is older than {why}: read at {} or later", at.0, oldest.0);
        ApiError::new(Reason::TimestampOutOfRange, hint).with("oldest", oldest.0)
    }
}

/// A key of the tablet in which a read begins, by which the map finds its leader.
fn first_key(range: &KeyRange, order: Order) -> Bytes {
    let mut below = match (order, range.end()) {
        (Order::Forward, _) => return range.start().clone(),
        (Order::Reverse, None) => return Bytes::from_static(&[0xFF; 64]),
        (Order::Reverse, Some(end)) => end.to_vec(),
    };
    // It is near enough to the end to lie in the tablet that ends there.
    if let Some(last @ 1..) = below.pop() {
        below.push(last - 1);
        below.extend([0xFF; 8]);
    }
    below.into()
}

/// Whether a prepare may still give `span` a version at or below `at` (x12).
fn is_in_doubt(tablet: &TabletHandle, span: &KeyRange, at: Hlc) -> bool {
    tablet.oldest_prepare(span).is_some_and(|prepared| prepared < at)
}

fn reached(answer: &Answer) -> Result<(), ApiError> {
    let (reason, hint) = match answer {
        Answer::Reached => return Ok(()),
        Answer::Unknown => (Reason::TimedOut, "the read waited too long for writes in flight: try again"),
        Answer::Refused(Refusal::WaitTimedOut) => {
            let hint = "the read waited too long for a transaction: see `ebla transaction list`";
            return Err(ApiError::new(Reason::TimedOut, hint).with("waits_for", "transaction"));
        }
        Answer::Refused(Refusal::Busy) => {
            (Reason::Overloaded, "too many requests wait for transactions: see `ebla transaction list`")
        }
        Answer::Refused(_) | Answer::Committed(_) | Answer::Reverted | Answer::Transaction(_) => {
            (Reason::NotLeader, "the tablet moved while the read waited: fetch the route again")
        }
    };
    Err(ApiError::new(reason, hint))
}

fn future_timestamp(at: Hlc, error: ClockError) -> ApiError {
    let ahead_ms = match error {
        ClockError::TooFarAhead { ahead_ms } => ahead_ms,
        ClockError::BoundReached => 0,
    };
    let hint =
        format!("timestamp {} is {ahead_ms} ms in the future: read at the current time or earlier", at.0);
    ApiError::new(Reason::TimestampOutOfRange, hint)
}
