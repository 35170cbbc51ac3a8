//! Reads of any copy at its *closed* timestamp, up to which no version can appear or be dropped.

use super::tablet_read::{At, TabletRead};
use crate::limits;
use crate::request::Node;
use crate::storage::store::pins::PinKind;
use crate::tablet::pipeline::Control;
use crate::tablet::routes::TableInfo;
use crate::tablet::tablets::TabletHandle;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::limits::CLOCK_OFFSET_MS_MAX;
use ebla_proto::error::{ApiError, Reason};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How long a read waits for the copy here to be closed up to its timestamp.
pub const CLOSE_PATIENCE: Duration = Duration::from_secs(3);

/// How old a closed timestamp may be for a read of the present. So long may expired rows still be seen.
const CLOSED_AGE_MS: u64 = 1_000;

impl Node {
    /// Begins a read of the copy here, once that is closed up to `at`.
    pub async fn begin_closed_read(
        self: &Arc<Self>,
        table: &Arc<TableInfo>,
        tablet: &Arc<TabletHandle>,
        at: At,
        pin: PinKind,
    ) -> Result<TabletRead, ApiError> {
        let at = self.closed_ts(tablet, at).await?;
        let pin = self.pin_as(table, pin, at)?;
        Ok(TabletRead::at_closed(self, Arc::clone(table), Arc::clone(tablet), at, pin))
    }

    /// Waits until the copy here is closed up to `at`, and gives that timestamp. The present is one that has everything
    /// which was acknowledged before this call.
    pub async fn closed_ts(&self, tablet: &Arc<TabletHandle>, at: At) -> Result<Hlc, ApiError> {
        let exact = match at {
            At::Present => self.mirror_of(tablet).map(|table| self.present_of(&table)).transpose()?,
            At::Exactly(at) => Some(at),
        };
        if let Some(at) = exact {
            self.observe(at)?;
            return self.wait_closed(tablet, at, CLOSE_PATIENCE).await.map(|()| at);
        }
        let oldest = if tablet.may_answer(&self.leases) {
            self.oldest_present(tablet)
        } else {
            // Another copy may have acknowledged writes that this one lacks, with a clock that is ahead.
            tokio::time::sleep(Duration::from_millis(CLOCK_OFFSET_MS_MAX)).await;
            self.clock.now()
        };
        self.wait_closed(tablet, tablet.applied_ts().max(oldest), CLOSE_PATIENCE).await?;
        Ok(tablet.closed().unwrap_or_default().ts())
    }

    /// The oldest closed timestamp that counts as the present. At an older one, rows that have expired meanwhile could
    /// still be seen, or be gone without a trace.
    pub fn oldest_present(&self, tablet: &TabletHandle) -> Hlc {
        let recent = Hlc::new(self.clock.now_ms().saturating_sub(CLOSED_AGE_MS), 0);
        // Below the floor nothing can be read: tables in memory that are nearly full keep a fraction of a second.
        recent.max(self.floors.floor(tablet.table)).max(self.pins.inherited.floor(tablet.table))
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
}
