//! The log positions of all reads of one query. A failover between two of them must not drop what the first saw.

use super::scan::Scan;
use crate::calls::{Cell, Consistency, Row, await_replication, check_position};
use crate::client::{Client, Internal};
use crate::error::Error;
use crate::retries::{ServedBy, TableKey};
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::key::successor;
use ebla_kernel::limits::KEY_BYTES_MAX;
use ebla_kernel::range::KeyRange;
use ebla_proto::v1;
use futures::TryStreamExt as _;
use futures::future::join_all;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// A read of one tablet.
#[derive(Clone, Debug)]
struct TabletRead {
    key: Bytes,
    /// None if the client has no route of that epoch. The tablet may then have had any keys.
    range: Option<KeyRange>,
    position: v1::SessionToken,
}

impl TabletRead {
    /// A key and an epoch name one tablet.
    fn id(&self) -> (Bytes, u64) {
        (self.range.as_ref().map_or(&self.key, KeyRange::start).clone(), self.position.epoch)
    }

    /// Whether a tablet may continue this one, after an election, a split or a merge.
    fn precedes(&self, range: &KeyRange, epoch: u64) -> bool {
        self.position.epoch < epoch && self.range.as_ref().is_none_or(|own| own.overlaps(range))
    }
}

/// The reads of one table at one timestamp.
#[derive(Default, Debug)]
struct TableReads {
    /// The latest epoch in which each range was read.
    epochs: BTreeMap<KeyRange, u64>,
    /// Those that a failover may drop. Within an epoch, the greatest position covers all others.
    unreplicated: BTreeMap<(Bytes, u64), TabletRead>,
    /// Whether a key was read in two ranges or epochs. Until then, no position needs a check.
    has_overlap: bool,
}

impl TableReads {
    /// Whether a read is the first such overlap. The ranges are still disjoint, so its two neighbours decide.
    fn overlaps(&self, range: &KeyRange, epoch: u64) -> bool {
        let before = self.epochs.range::<KeyRange, _>(..range).next_back();
        let after = self.epochs.range::<KeyRange, _>(range..).next();
        before.into_iter().chain(after).any(|known| known != (range, &epoch) && known.0.overlaps(range))
    }

    /// Adds a read, and returns those whose position must be checked.
    fn note(&mut self, new: TabletRead) -> Vec<TabletRead> {
        let (range, epoch) = (new.range.clone().unwrap_or_default(), new.position.epoch);
        self.has_overlap = self.has_overlap || self.overlaps(&range, epoch);
        let mut doubtful = Vec::new();
        if self.has_overlap {
            doubtful.extend(self.unreplicated.values().filter(|read| read.precedes(&range, epoch)).cloned());
        }
        let latest = self.epochs.entry(range).or_default();
        *latest = epoch.max(*latest);
        if new.position.seq != 0 {
            if self.has_overlap && self.epochs.iter().any(|(range, epoch)| new.precedes(range, *epoch)) {
                doubtful.push(new.clone());
            }
            if self.unreplicated.get(&new.id()).is_none_or(|known| known.position.seq < new.position.seq) {
                self.unreplicated.insert(new.id(), new);
            }
        }
        doubtful
    }

    fn note_replicated(&mut self, read: &TabletRead) {
        if self.unreplicated.get(&read.id()).is_some_and(|known| known.position.seq <= read.position.seq) {
            self.unreplicated.remove(&read.id());
        }
    }
}

/// What the separate reads of a query depend on, by table and timestamp.
#[derive(Default, Debug)]
pub struct ReadPositions(Mutex<BTreeMap<(String, Hlc), TableReads>>);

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
        let Some(position) = position else { return Ok(()) };
        let range = client.routes().range_in_epoch(table, key, position.epoch);
        // A key may hold its whole page in memory.
        let new = TabletRead { key: Bytes::copy_from_slice(key), range, position };
        let doubtful = self.lock().entry((table.to_owned(), at)).or_default().note(new);
        for read in doubtful {
            if check_position(client, table, &read.key, read.position, false).await? {
                self.lock().entry((table.to_owned(), at)).or_default().note_replicated(&read);
            }
        }
        Ok(())
    }

    /// Adds a read that depends on no unreplicated write. The epoch 0 is unknown, and counts as the latest.
    ///
    /// # Errors
    /// As [`Self::add`].
    pub async fn add_epoch(
        &self,
        client: &Client,
        table: &str,
        key: &Bytes,
        at: Hlc,
        epoch: u64,
    ) -> Result<(), Error> {
        let epoch = if epoch == 0 { u64::MAX } else { epoch };
        self.add(client, table, key, at, Some(v1::SessionToken { epoch, ..Default::default() })).await
    }

    /// Reads a row or a constraint's entry as [`Client::get_at`] does, and adds the read.
    ///
    /// # Errors
    /// As [`Self::add`].
    pub async fn get(
        &self,
        client: &Client,
        table: &str,
        key: &Bytes,
        at: Hlc,
    ) -> Result<Option<Cell>, Error> {
        let how = v1::GetRequest { at_ts: at.0, ..Consistency::Linearizable.to_wire() };
        let answer =
            Box::pin(client.get_or_ask_copies(TableKey { table, key }, ServedBy::Leader, &how)).await?;
        match answer.position.as_deref().copied() {
            Some(position) => self.add(client, table, key, at, Some(position)).await?,
            None => self.add_epoch(client, table, key, at, answer.epoch).await?,
        }
        Cell::from_wire(answer)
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
        self.add(client, table, key, at, Internal(&rows).log_position()).await?;
        Ok(row)
    }

    /// Waits briefly for replication, and takes out the positions that a failover may still drop.
    pub async fn take_unreplicated(&self, client: &Client) -> Vec<v1::CheckPositionRequest> {
        let all = std::mem::take(&mut *self.lock());
        let mut waits = Vec::new();
        for ((table, _), reads) in all {
            for TabletRead { key, position, .. } in reads.unreplicated.into_values() {
                let table = table.clone();
                waits.push(async move {
                    let position = Some(await_replication(client, &table, &key, position).await?);
                    Some(v1::CheckPositionRequest { table, key, position, awaits_replication: false })
                });
            }
        }
        join_all(waits).await.into_iter().flatten().collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<(String, Hlc), TableReads>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A read of the tablet that has the keys with `prefix`.
    fn read(prefix: &'static str, epoch: u64, seq: u64) -> TabletRead {
        let position = v1::SessionToken { epoch, seq, ..Default::default() };
        TabletRead { key: prefix.into(), range: Some(KeyRange::prefix(prefix.into())), position }
    }

    fn checked<const N: usize>(reads: [TabletRead; N]) -> Vec<u64> {
        let mut all = TableReads::default();
        reads.into_iter().flat_map(|read| all.note(read)).map(|read| read.position.seq).collect()
    }

    #[test]
    fn the_next_epoch_is_checked_against_the_greatest_position() {
        assert_eq!(checked([read("a", 1, 0), read("a", 1, 7), read("a", 1, 3), read("a", 2, 9)]), [7]);
    }

    #[test]
    fn positions_follow_splits_and_merges_in_any_order() {
        let unrouted = TabletRead { range: None, ..read("b", 2, 0) };
        for later in [read("ab", 2, 0), read("", 2, 0), unrouted] {
            assert_eq!(checked([read("a", 1, 7), later.clone()]), [7]);
            assert_eq!(checked([later, read("a", 1, 7)]), [7]);
        }
        assert!(checked([read("a", 1, 7), read("b", 2, 9), read("a", 1, 8)]).is_empty());
    }

    #[test]
    fn reads_of_unchanged_tablets_are_not_compared() {
        let mut all = TableReads::default();
        for (prefix, epoch) in [("c", 1), ("a", 3), ("b", 2), ("a", 3), ("c", 1)] {
            all.note(read(prefix, epoch, 7));
        }
        assert!(!all.has_overlap);
        assert_eq!(all.note(read("bb", 3, 0)).len(), 1);
    }

    #[test]
    fn a_position_is_checked_until_it_is_replicated() {
        let mut all = TableReads::default();
        all.note(read("a", 1, 7));
        for (replicated, checks) in [(5, 1), (6, 1), (7, 0)] {
            all.note_replicated(&read("a", 1, replicated));
            assert_eq!(all.note(read("a", 2, 0)).len(), checks);
        }
    }
}
