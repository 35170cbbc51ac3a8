//! Watches. The cluster's watch works on stored keys, and this one on row keys.

use super::{WideTable, malformed};
use crate::family::WIDE;
use crate::key::{row_from, stored_range};
use crate::mutation::Mutation;
use crate::mutations;
use bytes::Bytes;
use ebla_client::{Error, Hlc, Value, Watch, WatchChange, WatchEvent, WatchToken};
use ebla_kernel::key::successor;
use futures::{Stream, StreamExt as _};

/// An event of a watch.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct WideEvent {
    /// What happened.
    pub change: WideChange,
    /// A watch with this token continues after this event.
    pub token: WatchToken,
}

/// What happened.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WideChange {
    /// Cells of a row were set or deleted.
    Cells {
        /// The key of the row.
        key: Bytes,
        /// Deletes, and then sets, all with exact times. Applied to a copy of the row, they give the new version.
        mutations: Vec<Mutation>,
        /// When they were committed.
        ts: Hlc,
    },
    /// `Delete`, `DeleteRange`, `Resolved` or `Break`, as for other tables.
    Other(WatchChange),
}

impl WideTable {
    /// Watches a row, a prefix or a range until the stream is dropped. A snapshot gives a long row in several events.
    ///
    /// # Errors
    /// As [`ebla_client::Client::watch`].
    pub fn watch(
        &self,
        watch: Watch,
    ) -> Result<impl Stream<Item = Result<WideEvent, Error>> + Unpin + use<>, Error> {
        let events =
            self.client.watch_edits(&self.name, WIDE, stored_range(&watch.bounds()?), watch.since)?;
        Ok(events.map(|event| {
            let WatchEvent { change, token } = event?;
            Ok(WideEvent { change: of_rows(change).ok_or_else(malformed)?, token })
        }))
    }
}

fn of_rows(change: WatchChange) -> Option<WideChange> {
    let delete = |key, ts| WatchChange::Delete { key, ts, is_evicted: false };
    Some(WideChange::Other(match change {
        WatchChange::Set { key, value: Value::Bytes(list), ts } => {
            match (row_from(&key), mutations::owned(&list)?) {
                (key, mutations) if mutations == [Mutation::DeleteRow] => delete(key, ts),
                (key, mutations) => return Some(WideChange::Cells { key, mutations, ts }),
            }
        }
        WatchChange::DeleteRange { from, to, ts } => match (row_from(&from), row_from(&to)) {
            (key, to) if to == successor(&key) => delete(key, ts),
            (from, to) => WatchChange::DeleteRange { from, to, ts },
        },
        WatchChange::Break { from, to, reason } => {
            WatchChange::Break { from: row_from(&from), to: row_from(&to), reason }
        }
        resolved @ WatchChange::Resolved { .. } => resolved,
        WatchChange::Set { .. } | WatchChange::Delete { .. } | WatchChange::Expire { .. } => return None,
    }))
}
