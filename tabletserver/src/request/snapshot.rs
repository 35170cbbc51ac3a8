//! Reads at a timestamp, scans and backups among them: the writes that they wait for, and the versions that
//! stay for them.

use super::node::Node;
use crate::pipeline::Ask;
use crate::routes::TableInfo;
use crate::store::gc::ReadPin;
use crate::tablets::TabletHandle;
use ebla_kernel::hlc::{ClockError, Hlc};
use ebla_kernel::tablet::Answer;
use ebla_proto::error::{ApiError, Reason};
use std::sync::Arc;

impl Node {
    /// Whether a copy answers reads at `at` although it does not lead: its server has reached no master, and all
    /// rows up to `at` are here and safe.
    #[must_use]
    pub fn serves_past(&self, tablet: &TabletHandle, at: Hlc) -> bool {
        self.resumed_server().is_some() && tablet.closed().is_some_and(|closed| closed.covers(at))
    }

    /// The tablet of `key`, if this server answers reads of it at `at`.
    ///
    /// # Errors
    /// As [`Self::locate`].
    pub fn locate_at(&self, table: &TableInfo, key: &[u8], at: Hlc) -> Result<Arc<TabletHandle>, ApiError> {
        self.locate(table, key).or_else(|refusal| {
            self.replica_of(table, key).ok().filter(|tablet| self.serves_past(tablet, at)).ok_or(refusal)
        })
    }

    /// Whether a read of `tablet` at `at` counts; asked after the work.
    ///
    /// # Errors
    /// As [`Self::check_serving`].
    pub fn check_serving_at(
        &self,
        table: &TableInfo,
        tablet: &TabletHandle,
        key: &[u8],
        at: Hlc,
    ) -> Result<(), ApiError> {
        if self.serves_past(tablet, at) { Ok(()) } else { self.check_serving(table, tablet, key) }
    }

    /// Waits until everything up to `at` is in the store and nothing at or below can follow.
    ///
    /// # Errors
    /// `TIMESTAMP_OUT_OF_RANGE` for the future, or as the sequencer says.
    pub async fn reach(&self, tablet: &TabletHandle, at: Hlc) -> Result<(), ApiError> {
        if self.has_reached(tablet, at)? {
            return Ok(());
        }
        self.barrier(tablet).await
    }

    /// Waits until every write that the tablet has accepted is in the store, or reverted.
    ///
    /// # Errors
    /// As the sequencer says.
    pub async fn barrier(&self, tablet: &TabletHandle) -> Result<(), ApiError> {
        let answer = self.ask(tablet.id, Ask::Barrier, self.deadline(0)).await?;
        match answer {
            Answer::Reached => Ok(()),
            Answer::Unknown => Err(ApiError::new(
                Reason::TimedOut,
                "the read waited too long for writes in flight: try again",
            )),
            Answer::Refused(_) | Answer::Committed(_) | Answer::Reverted => Err(ApiError::new(
                Reason::NotLeader,
                "the tablet moved while the read waited: fetch the route again",
            )),
        }
    }

    /// Whether that is so already, without a question to the sequencer. It is while no write of the tablet
    /// is in flight:
    ///
    /// - A write counts as in flight before it gets its timestamp, and here the clock passes `at` before the
    ///   question. So a write that is not seen in flight gets a timestamp above `at`, or all its rows are in
    ///   the store.
    /// - A write that may still be reverted is in flight, and its rows are not in the store.
    /// - A restarted server gives timestamps above `at`, too. Otherwise the sequencer sees to that.
    /// - After the read, [`Self::check_serving`] refuses the answer of a server that no longer leads.
    ///
    /// # Errors
    /// `TIMESTAMP_OUT_OF_RANGE` for the future.
    pub fn has_reached(&self, tablet: &TabletHandle, at: Hlc) -> Result<bool, ApiError> {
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

    /// Keeps the versions that a read at `at` sees, for as long as the pin lives.
    ///
    /// # Errors
    /// `TIMESTAMP_OUT_OF_RANGE` when they may be gone already.
    pub fn pin(&self, table: &TableInfo, at: Hlc) -> Result<ReadPin, ApiError> {
        let pin = self.pins.pin(at);
        if at < self.oldest_kept(table) {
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
        Hlc::new(self.clock.now().ms().saturating_sub(table.retention_ms), 0)
    }

    fn too_old(&self, table: &TableInfo, at: Hlc) -> ApiError {
        let (kept, name) = (self.oldest_kept(table), &table.table.name);
        let oldest = kept.max(self.complete_from(table));
        let why = if oldest > kept {
            format!("what table {name:?} kept before its retention was raised")
        } else {
            format!("the {} ms that table {name:?} keeps old versions", table.retention_ms)
        };
        let hint = format!("timestamp {} is older than {why}: read at {} or later", at.0, oldest.0);
        ApiError::new(Reason::TimestampOutOfRange, hint).with("oldest", oldest.0)
    }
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
