//! Adds to the events of a watch the values that they replace. Each is one read, just before the timestamp of its event.

use super::watch::{Since, Watch, WatchChange, WatchEvent};
use crate::calls::{Cell, Value};
use crate::client::{Client, Internal};
use crate::error::Error;
use crate::limits::OLD_VALUE_READS;
use crate::retries::{ServedBy, TableKey};
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::range::KeyRange;
use ebla_kernel::watch::{Piece, Place};
use ebla_proto::error::Reason;
use ebla_proto::v1;
use futures::{Stream, StreamExt as _};
use std::sync::Arc;

/// Reads the old values of one watch.
#[derive(Debug)]
pub(super) struct OldValues {
    source: Arc<(Client, String)>,
    phase: Phase,
    /// The rest of a snapshot within which the watch has resumed, and its timestamp.
    rows_due: Vec<(KeyRange, Hlc)>,
}

/// What the sets of a watch are until its next resolved event.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    Changes,
    /// The rows of a snapshot, which replace nothing.
    Snapshot,
    /// Changes, or the rows that follow a break. Those may be older than the retention.
    AfterBreak,
}

impl Client {
    /// As [`Self::open_resuming_watch`]. Each set, delete and expiry comes with the value that its row had before, if it had one.
    ///
    /// # Errors
    /// As [`Self::open_watch`]. The stream also fails as [`Self::get_at`] does.
    pub async fn watch_with_old_values(
        &self,
        table: &str,
        watch: Watch,
    ) -> Result<impl Stream<Item = Result<(WatchEvent, Option<Value>), Error>> + Send + Unpin + use<>, Error>
    {
        let old_values = OldValues::new(self, table, &watch);
        Ok(old_values.add_to(self.open_resuming_watch(table, watch).await?).boxed())
    }
}

impl OldValues {
    pub(super) fn new(client: &Client, table: &str, watch: &Watch) -> Self {
        let phase = if watch.since == Since::Snapshot { Phase::Snapshot } else { Phase::Changes };
        let pieces = if let Since::Token(token) = &watch.since { token.0.pieces() } else { &[] };
        let due =
            |it: &Piece| if let Place::Rows(at) = it.place { Some((it.range.clone(), at)) } else { None };
        Self {
            source: Arc::new((client.clone(), table.to_owned())),
            phase,
            rows_due: pieces.iter().filter_map(due).collect(),
        }
    }

    /// Pairs each event with its old value.
    pub(super) fn add_to(
        mut self,
        events: impl Stream<Item = Result<WatchEvent, Error>> + Send,
    ) -> impl Stream<Item = Result<(WatchEvent, Option<Value>), Error>> + Send {
        let reads = events.map(move |event| {
            let row = event.as_ref().ok().and_then(|event| self.note(&event.change));
            let (source, phase) = (Arc::clone(&self.source), self.phase);
            async move {
                let Some((key, ts, with_expired)) = row else { return Ok((event?, None)) };
                match read(&source.0, TableKey { table: &source.1, key: &key }, (ts, with_expired)).await {
                    Err(error)
                        if phase == Phase::AfterBreak && error.reason() == Reason::TimestampOutOfRange =>
                    {
                        Ok((event?, None))
                    }
                    old => Ok((event?, old?)),
                }
            }
        });
        reads.buffered(OLD_VALUE_READS)
    }

    /// Follows the phases. Returns the row whose value the change replaces, its timestamp, and whether that value has expired.
    pub(super) fn note(&mut self, change: &WatchChange) -> Option<(Bytes, Hlc, bool)> {
        match change {
            WatchChange::Resolved { .. } => self.phase = Phase::Changes,
            WatchChange::Break { .. } => self.phase = Phase::AfterBreak,
            WatchChange::DeleteRange { .. } => {}
            WatchChange::Set { key, ts, .. }
                if self.phase == Phase::Snapshot
                    || self.rows_due.iter().any(|(range, at)| ts <= at && range.contains(key)) => {}
            WatchChange::Set { key, ts, .. } | WatchChange::Delete { key, ts, .. } => {
                return Some((key.clone(), *ts, false));
            }
            WatchChange::Expire { key, ts } => return Some((key.clone(), *ts, true)),
        }
        None
    }
}

async fn read(
    client: &Client,
    row: TableKey<'_>,
    (ts, with_expired): (Hlc, bool),
) -> Result<Option<Value>, Error> {
    Internal(client).require_version_6("old values").await?;
    let how = v1::GetRequest { at_ts: ts.prev().0, with_expired, ..Default::default() };
    Ok(Cell::from_wire(client.get_response(row, ServedBy::Leader, &how).await?)?.map(|cell| cell.value))
}
