//! Keeps a read from showing a part of a batch that a failover has dropped.
//!
//! A page names the log position that it depends on. If the next page comes from another epoch, it counts only if the
//! leader still has that position. The epoch of a row rises with each election, split and merge.

use crate::channel::Lane;
use crate::client::{Client, Taker};
use crate::error::Error;
use crate::limits::POSITION_PATIENCE;
use crate::{Cell, Consistency, Row, Scan, Value};
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::key::{is_entry, successor};
use ebla_kernel::limits::KEY_BYTES_MAX;
use ebla_proto::page::is_unreplicated;
use ebla_proto::v1;
use ebla_proto::v1::reader_service_client::ReaderServiceClient;
use futures::TryStreamExt as _;
use futures::future::{BoxFuture, join_all};
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use tonic::Code;

/// What the last page of a read depends on. The default is for a read that has not begun.
#[derive(Clone, Default, Debug)]
pub struct ReadPosition(Option<(Bytes, v1::SessionToken)>);

impl ReadPosition {
    /// The position of a page from the tablet of `key`.
    #[must_use]
    pub fn new(key: &Bytes, position: Option<v1::SessionToken>) -> Self {
        Self(position.map(|position| (key.clone(), position)))
    }

    /// Checks that a page with the position `next` may follow.
    ///
    /// # Errors
    /// `WRITE_LOST` if it may not, or as [`Client::get`].
    pub async fn check(
        &self,
        client: &Client,
        table: &str,
        next: Option<v1::SessionToken>,
    ) -> Result<(), Error> {
        self.check_epoch(client, table, next.map_or(0, |next| next.epoch)).await
    }

    /// The same for a page of `epoch`. That is 0 if no leader has named one: then there may be none to ask.
    pub(crate) async fn check_epoch(&self, client: &Client, table: &str, epoch: u64) -> Result<(), Error> {
        match &self.0 {
            Some((key, last)) if last.epoch != epoch && (epoch != 0 || is_unreplicated(last)) => {
                ask(client, table, key, *last, false).await.map(drop)
            }
            Some(_) | None => Ok(()),
        }
    }
}

/// A table, a key in one of its tablets, and a position there.
type Seen = (String, Bytes, v1::SessionToken);

/// What the separate reads of a query depend on, by tablet and timestamp.
#[derive(Default, Debug)]
pub struct ReadPositions(Mutex<BTreeMap<(u64, Hlc), Seen>>);

impl ReadPositions {
    /// Adds a read of the tablet of `key`, in any order. A position whose `seq` is 0 only names the epoch.
    ///
    /// # Errors
    /// `WRITE_LOST` if a failover between two reads has dropped what the first one saw, or as [`Client::get`].
    pub async fn add(
        &self,
        client: &Client,
        table: &str,
        key: &Bytes,
        at: Hlc,
        position: Option<v1::SessionToken>,
    ) -> Result<(), Error> {
        let Some((position, tablet)) = position.zip(client.shared.routes.tablet_id(table, key)) else {
            return Ok(());
        };
        // A key may hold its whole page in memory.
        let new = (table.to_owned(), Bytes::copy_from_slice(key), position);
        let known = self.note((tablet, at), &new);
        if known.2.epoch == position.epoch {
            return Ok(());
        }
        let ((_, key, earlier), later) =
            if known.2.epoch < position.epoch { (known, new) } else { (new, known) };
        if earlier.seq != 0 {
            ask(client, table, &key, earlier, false).await?;
        }
        self.lock().insert((tablet, at), later);
        Ok(())
    }

    /// Reads the value and timestamp of a row or of a constraint's entry, and adds the read.
    ///
    /// A get names only its epoch. So the first read of a tablet in each epoch is a scan, whose position covers the gets.
    ///
    /// # Errors
    /// As [`Self::add`].
    pub async fn get(
        &self,
        client: &Client,
        table: &str,
        key: &Bytes,
        at: Hlc,
    ) -> Result<Option<(Value, Hlc)>, Error> {
        let how = v1::GetRequest { at_ts: at.0, ..Consistency::Linearizable.to_wire() };
        let tablet = client.shared.routes.tablet_id(table, key);
        let known = tablet.and_then(|tablet| self.lock().get(&(tablet, at)).map(|seen| seen.2.epoch));
        if let Some(epoch) = known {
            let answer = client.get_response((table, key), Taker::Leader, &how).await?;
            if answer.epoch == epoch {
                return Ok(Cell::from_wire(answer)?.map(|cell| (cell.value, cell.ts)));
            }
        }
        let row = self.scan_row(client, table, key, at).await?;
        if !is_entry(key) {
            return Ok(row.map(|row| (row.value, row.ts)));
        }
        // Scans skip entries.
        let answer = client.get_response((table, key), Taker::Leader, &how).await?;
        let only_epoch = v1::SessionToken { epoch: answer.epoch, ..Default::default() };
        self.add(client, table, key, at, Some(only_epoch)).await?;
        Ok(Cell::from_wire(answer)?.map(|cell| (cell.value, cell.ts)))
    }

    /// Reads a row with its expiry, and adds the read.
    ///
    /// # Errors
    /// As [`Self::add`].
    pub async fn scan_row(
        &self,
        client: &Client,
        table: &str,
        key: &Bytes,
        at: Hlc,
    ) -> Result<Option<Row>, Error> {
        // The successor of a longest key is too long for a bound.
        let only = if key.len() < KEY_BYTES_MAX {
            Scan::range(key.clone(), successor(key))
        } else {
            Scan::prefix(key.clone())
        };
        let mut rows = client.scan(table, Scan { at: Some(at), limit: Some(1), ..only })?;
        let row = rows.try_next().await?;
        self.add(client, table, key, at, rows.log_position()).await?;
        Ok(row)
    }

    /// Returns what is known of a tablet. Within an epoch, the greatest position covers all others.
    fn note(&self, read: (u64, Hlc), new: &Seen) -> Seen {
        let mut all = self.lock();
        let known = all.entry(read).or_insert_with(|| new.clone());
        if known.2.epoch == new.2.epoch && known.2.seq < new.2.seq {
            known.clone_from(new);
        }
        known.clone()
    }

    /// Waits briefly for replication, and takes out the positions that a failover may still drop.
    pub async fn take_unreplicated(&self, client: &Client) -> Vec<v1::CheckPositionRequest> {
        let all = std::mem::take(&mut *self.lock());
        let mut waits = Vec::new();
        for (table, key, position) in all.into_values() {
            waits.push(async move {
                let position = Some(await_replication(client, &table, &key, position).await?);
                Some(v1::CheckPositionRequest { table, key, position, awaits_replication: false })
            });
        }
        join_all(waits).await.into_iter().flatten().collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<(u64, Hlc), Seen>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The position of a page, or only its epoch if it is replicated.
pub(crate) fn position_of(page: &v1::ScanResponse) -> Option<v1::SessionToken> {
    let only_epoch = v1::SessionToken { epoch: page.epoch, ..Default::default() };
    page.position.or((page.epoch != 0).then_some(only_epoch))
}

/// Waits briefly until no failover can drop a position. Otherwise gives it back, marked as unreplicated.
pub(crate) async fn await_replication(
    client: &Client,
    table: &str,
    key: &Bytes,
    position: v1::SessionToken,
) -> Option<v1::SessionToken> {
    if position.seq == 0 {
        return None;
    }
    let answer = tokio::time::timeout(POSITION_PATIENCE, ask(client, table, key, position, true)).await;
    (!matches!(answer, Ok(Ok(true)))).then_some(v1::SessionToken { ts: u64::MAX, ..position })
}

/// Fails if the position is lost, and tells whether it is replicated.
fn ask<'a>(
    client: &'a Client,
    table: &'a str,
    key: &'a Bytes,
    position: v1::SessionToken,
    awaits_replication: bool,
) -> BoxFuture<'a, Result<bool, Error>> {
    let call = move |address: String| async move {
        let mut service = ReaderServiceClient::new(client.shared.channels.get(&address, Lane::Calls)?);
        let (table, key, position) = (table.to_owned(), key.clone(), Some(position));
        let request = v1::CheckPositionRequest { table, key, position, awaits_replication };
        match service.check_position(request).await {
            Ok(response) => Ok(response.into_inner().replicated),
            // An older release cannot tell.
            Err(status) if status.code() == Code::Unimplemented => Ok(true),
            Err(status) => Err(Error::from(status)),
        }
    };
    Box::pin(client.at_leader(table, key, call))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_epoch_is_checked_against_the_greatest_position() {
        let positions = ReadPositions::default();
        let known_after = |(epoch, seq)| {
            let seen = (String::new(), Bytes::new(), v1::SessionToken { epoch, seq, ..Default::default() });
            positions.note((1, Hlc(1)), &seen).2.seq
        };
        assert_eq!([(1, 0), (1, 7), (1, 3), (2, 9)].map(known_after), [0, 7, 7, 7]);
    }
}
