//! Reads from any copy, `bounded` and `session`.
//!
//! A row can be read at its *closed* timestamp: that of the last entry that is safe and applied, or that of an
//! open prepare of the row. If that timestamp is too old for a read, this server asks the leader to
//! close a later one. A read that waits too long is refused, and the error names the leader.
//!
//! This server may hear of a split or merge later than others. Until then a session can name a write that
//! only the new tablet has. That write is not lost: the read waits for the new tablet.

use super::node::Node;
use super::read::shown;
use crate::limits;
use crate::pipeline::Control;
use crate::routes::TableInfo;
use crate::tablets::TabletHandle;
use ebla_kernel::ancestry::{Fate, Known, Written};
use ebla_kernel::closed::Closed;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::{Epoch, Lineage, Pos, Seq};
use ebla_kernel::op;
use ebla_kernel::range::KeyRange;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// What must be visible.
struct Wanted {
    /// Nothing at or below may follow.
    closed: Hlc,
    /// This write must be there.
    written: Option<Written>,
}

impl Node {
    /// Reads a row from the copy here, which need not lead.
    ///
    /// # Errors
    /// As the API says of `Get`; `WRITE_LOST` when what the session saw is gone.
    pub async fn get_from_replica(&self, request: &v1::GetRequest) -> Result<v1::GetResponse, ApiError> {
        self.meters.get();
        op::check_key(&request.key)?;
        let table = self.table_of_row(&request.table, &request.key)?;
        let wanted = wanted(request, self.clock.now_ms())?;
        // Below the floor nothing can be read: a tablet that rests is asked for a later close.
        let wanted = Wanted { closed: wanted.closed.max(self.floors.floor(table.id)), ..wanted };
        let patience = Instant::now() + limits::REPLICA_READ_PATIENCE;
        let mut asked = None;
        loop {
            // A split or merge may replace the tablet while the read waits.
            let tablet = self.replica_of(&table, &request.key)?;
            if let Some(closed) = wanted.found_in(&tablet, &request.key, tablet.may_answer(&self.leases))? {
                return self.read_replica(&table, &tablet, request, closed.ts()).await;
            }
            if self.resumed_server().is_some() && tablet.serving().is_none() {
                // No leader reaches this copy before its server has registered.
                return Err(self.elsewhere(&table, &request.key));
            }
            if Instant::now() >= patience {
                return Err(self.too_slow(&table, &request.key));
            }
            let is_due = asked.is_none_or(|at: Instant| at.elapsed() >= limits::REPLICA_READ_PATIENCE / 4);
            if is_due {
                asked = Some(Instant::now());
                self.sequencers.send(tablet.id, Control::CloseWanted(tablet.id, wanted.closed));
            }
            tokio::time::sleep(limits::REPLICA_READ_LOOK_EVERY).await;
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

    async fn read_replica(
        &self,
        table: &TableInfo,
        tablet: &Arc<TabletHandle>,
        request: &v1::GetRequest,
        at: Hlc,
    ) -> Result<v1::GetResponse, ApiError> {
        let _pin = self.pin(table, at)?;
        let version = self.version_at(tablet, &request.key, at).await?;
        self.note_read(tablet, &request.key, version.as_ref());
        self.check_floor(table, at)?;
        // The copy may have gone meanwhile, and its rows been cleared under the read.
        let directory = self.directory.load();
        if directory.tablet(tablet.id).is_none_or(|known| known.generation != tablet.generation) {
            return Err(self.elsewhere(table, &request.key));
        }
        let version = shown(table, version, at)?;
        Ok(v1::GetResponse { at_ts: at.0, ..self.get_response(tablet, &request.key, version, at)? })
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

fn wanted(request: &v1::GetRequest, now_ms: u64) -> Result<Wanted, ApiError> {
    if request.consistency == v1::Consistency::Bounded as i32 {
        let closed = Hlc::new(now_ms.saturating_sub(request.staleness_ms), 0);
        return Ok(Wanted { closed, written: None });
    }
    let hint = "a session read needs the session token of a write: give one";
    let session = request.session.ok_or_else(|| ApiError::new(Reason::BadRequest, hint))?;
    let pos = Pos::new(Epoch(session.epoch), Seq(session.seq));
    let written = Written { lineage: Lineage(session.lineage), pos, ts: Hlc(session.ts) };
    // The session of a transaction has only its timestamp.
    Ok(Wanted { closed: written.ts, written: (pos != Pos::default()).then_some(written) })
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
    use crate::tablets::HandleSpec;
    use ebla_kernel::ancestry::Ancestry;
    use ebla_kernel::entry::LogEnd;
    use ebla_kernel::ids::{ReplicaId, TableId, TabletId};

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
        let wanted = wanted(&request, 0).map_err(|error| error.reason)?;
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
}
