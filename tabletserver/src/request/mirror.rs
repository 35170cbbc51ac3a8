//! Requests to *mirrors*, the tables of a standby (y9).
//!
//! Only rounds write a mirror. Its leaders have all versions up to the timestamp that the masters have published, and
//! some later ones. That timestamp is the present for reads, expiry and garbage collection.

use super::node::Node;
use crate::tablet::pipeline::Request;
use crate::tablet::routes::TableInfo;
use crate::tablet::tablets::TabletHandle;
use ebla_kernel::backup::mirror::retention_now;
use ebla_kernel::definition::MirrorState;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::limits::REQUEST_TIMEOUT_MS_DEFAULT;
use ebla_kernel::meta::{LOCKS_TABLE, Rejection};
use ebla_kernel::op::Token;
use ebla_proto::error::{ApiError, Reason};
use ebla_proto::v1::Publication;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// How long a read waits for the publication of its timestamp. Its client learns the cause before its own timeout.
const PUBLICATION_PATIENCE: Duration = Duration::from_millis(REQUEST_TIMEOUT_MS_DEFAULT / 2);

/// A publication also takes effect when its map arrives.
const MAP_LOOK_EVERY: Duration = Duration::from_millis(20);

/// What the masters have published. An extension of the [`Node`].
#[derive(Default)]
pub struct Published(watch::Sender<Option<Heard>>);

/// The last publication, and the last one that needed an older map.
#[derive(Clone, Copy)]
pub struct Heard {
    /// The newest.
    pub last: Publication,
    earlier: Publication,
}

impl Published {
    /// Prepares for the first word of a master. Its metadata may have been rebuilt, so the last index does not count.
    pub fn begin(&self) {
        self.0.send_modify(|heard| heard.iter_mut().for_each(|heard| heard.last.index = 0));
    }

    fn hear(&self, publication: Option<Publication>) {
        let last = publication.unwrap_or_default();
        self.0.send_if_modified(|heard| {
            let known = heard.unwrap_or(Heard { last, earlier: Publication::default() });
            if last.index < known.last.index {
                return false;
            }
            let earlier = if last.map_version == known.last.map_version { known.earlier } else { known.last };
            heard.replace(Heard { last, earlier }).is_none() || known.last.applied_ts != last.applied_ts
        });
    }

    /// Tells when the timestamp changes.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<Option<Heard>> {
        self.0.subscribe()
    }

    /// The timestamp that fits a map of this version; none before the first word of a master.
    fn at(&self, map_version: u64) -> Option<Hlc> {
        let Heard { last, earlier } = (*self.0.borrow())?;
        let fitting = [last, earlier].into_iter().find(|it| it.map_version <= map_version);
        Some(Hlc(fitting.map_or(0, |it| it.applied_ts)))
    }
}

/// Refuses a write, a lock, a watch or a consumer.
///
/// # Errors
/// `STANDBY` for a mirror.
#[inline]
pub fn check_no_mirror(table: &TableInfo) -> Result<(), ApiError> {
    if table.mirror.is_some() { Err(Rejection::Standby.into()) } else { Ok(()) }
}

impl Node {
    /// What the masters have published.
    #[must_use]
    pub fn published(&self) -> Arc<Published> {
        self.extensions.get()
    }

    /// Takes a publication, unless a later one has overtaken it.
    pub fn hear_publication(&self, publication: Option<Publication>) {
        let published = self.published();
        published.hear(publication);
        // The borrow keeps a later publication from passing this one.
        let heard = published.0.borrow();
        self.access.gate.set_applied_ms(heard.map_or(0, |heard| Hlc(heard.last.applied_ts).ms()));
    }

    /// The timestamp of a read of the present; none unless the rows of the table come from rounds.
    ///
    /// # Errors
    /// `UNAVAILABLE` while the table cannot be read.
    #[inline]
    pub fn mirror_present(&self, table: &TableInfo) -> Result<Option<Hlc>, ApiError> {
        if table.is_replayed() { self.published_ts(table).map(Some) } else { Ok(None) }
    }

    fn published_ts(&self, table: &TableInfo) -> Result<Hlc, ApiError> {
        let routes = self.routes.look();
        let is_current = routes.table_of(table.id).is_some_and(|now| now.map_version == table.map_version);
        let why = match (table.mirror.map(|mirror| mirror.state), self.published().at(routes.version)) {
            (Some(MirrorState::Following), Some(ts)) if is_current => {
                return Ok(ts.max(routes.mirrored.unwrap_or(ts)));
            }
            (Some(MirrorState::Following), Some(_)) => "has just changed: try again",
            (Some(MirrorState::Following), None) => {
                "is on a standby server that has reached no master yet: try again"
            }
            (Some(MirrorState::Damaged), _) => {
                "has lost writes, and is restored again: see `ebla standby status`"
            }
            _ => "is being restored: try again later",
        };
        Err(ApiError::new(Reason::Unavailable, format!("table {:?} {why}", table.table.name)))
    }

    /// The timestamp of a read of the present.
    ///
    /// # Errors
    /// As [`Self::mirror_present`] and [`Self::present`].
    pub fn present_of(&self, table: &TableInfo) -> Result<Hlc, ApiError> {
        self.mirror_present(table)?.map_or_else(|| self.present(), Ok)
    }

    /// The time from which the retention of a table reaches back. A mirror that cannot be read keeps everything.
    #[must_use]
    pub fn now_of(&self, table: &TableInfo) -> Hlc {
        retention_now(table.mirror, self.mirror_present(table).ok().flatten(), self.clock.now())
    }

    /// The table of a tablet, if it is a mirror that clients read.
    pub(crate) fn mirror_of(&self, tablet: &TabletHandle) -> Option<Arc<TableInfo>> {
        let routes = self.routes.look();
        routes.mirrored?;
        let is_published = |state| matches!(state, MirrorState::Following | MirrorState::Damaged);
        routes
            .table_of(tablet.table)
            .filter(|table| table.mirror.is_some_and(|it| is_published(it.state)))
            .cloned()
    }

    /// Waits until `at` is published. False if the tablet is no mirror, or no longer.
    ///
    /// # Errors
    /// `TIMESTAMP_OUT_OF_RANGE` for the future, `TIMED_OUT` while the standby lags.
    pub(crate) async fn await_publication(&self, tablet: &TabletHandle, at: Hlc) -> Result<bool, ApiError> {
        let mut deadline = None;
        while let Some(table) = self.mirror_of(tablet) {
            let mut changes = self.published().watch();
            let present = self.published_ts(&table)?;
            if at <= present {
                return Ok(true);
            }
            self.observe(at)?;
            let now = Instant::now();
            if now >= *deadline.get_or_insert(now + PUBLICATION_PATIENCE) {
                let hint = format!(
                    "this standby has not reached timestamp {} yet: read at {} or earlier, or see `ebla standby status`",
                    at.0, present.0
                );
                return Err(ApiError::new(Reason::TimedOut, hint).with("applied_ts", present.0));
            }
            let _ = timeout_at(now + MAP_LOOK_EVERY, changes.changed()).await;
        }
        Ok(false)
    }

    /// Rounds bring writes without their tokens. So a token from before them may name a write that the table has.
    ///
    /// # Errors
    /// `TOKEN_TOO_OLD` for such a token. An undated one passes, or new writes would fail for minutes.
    #[inline]
    pub(crate) fn check_not_replayed(&self, table: &TableInfo, token: Token) -> Result<(), ApiError> {
        if token.issued_ms >= table.replayed_until.ms() || token.is_undated() {
            return Ok(());
        }
        let hint = "the token is older than the promotion or restore of this table; the write did not run now: \
                    read the row to see whether it took effect earlier";
        Err(ApiError::new(Reason::TokenTooOld, hint).with("now_ms", self.time_alone().ms()))
    }

    /// The last guard before the sequencers. It also stops what the server writes on its own.
    pub(super) fn check_mirrors(&self, requests: &[Request]) -> Result<(), ApiError> {
        let routes = self.routes.look();
        if routes.mirrored.is_none() {
            return Ok(());
        }
        let directory = self.directory.load();
        requests.iter().try_for_each(|request| {
            let table = directory.tablet(request.tablet).and_then(|tablet| routes.table_of(tablet.table));
            match table.filter(|table| request.ask.changes_mirror(table.is_replayed())) {
                // Advisory locks would not exclude the sessions of the source.
                Some(table) if routes.is_standby && table.table.name == LOCKS_TABLE => {
                    Err(Rejection::Standby.into())
                }
                table => table.map_or(Ok(()), |table| check_no_mirror(table)),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_publication_waits_for_its_map_and_never_goes_back() {
        let published = Published::default();
        let hear = |applied_ts, map_version, index| {
            published.hear(Some(Publication { applied_ts, map_version, index }))
        };
        assert_eq!(published.at(9), None);
        hear(100, 5, 6);
        hear(200, 5, 7);
        hear(100, 5, 6);
        assert_eq!([4, 5].map(|map| published.at(map)), [Some(Hlc::MIN), Some(Hlc(200))]);
        hear(300, 8, 8);
        hear(400, 8, 9);
        assert_eq!([7, 8].map(|map| published.at(map)), [Some(Hlc(200)), Some(Hlc(400))]);
    }
}
