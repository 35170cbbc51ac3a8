//! Reads and writes of single rows, batches of rows, and ranges.

use super::{ReadRows, RowWrite, WideTable, answer, check_filter, malformed};
use crate::cells::Cells;
use crate::family::WIDE;
use crate::filter::Filter;
use crate::key::{HeadKey, row_from};
use crate::limits::{CALL_BYTES, CALL_EDITS, TABLETS_IN_FLIGHT};
use crate::mutation::{Modify, Mutation};
use crate::page::LONG_ROW;
use crate::request::{self, Request, Tablet};
use bytes::Bytes;
use ebla_client::internal::AsInternal as _;
use ebla_client::{Error, Hlc, Reason};
use ebla_kernel::range::KeyRange;
use futures::StreamExt as _;

/// An encoded write, with its place in the batch.
struct Entry {
    place: usize,
    row: Bytes,
    edit: Bytes,
}

impl WideTable {
    /// The cells of a row that pass a filter.
    ///
    /// # Errors
    /// As [`super::RowScan::next_row`].
    pub async fn get(&self, row: impl Into<Bytes>, filter: Filter) -> Result<Cells, Error> {
        check_filter(&filter)?;
        let (head, get) = {
            let row = row.into();
            (HeadKey::of(&row), request::get(&row, &filter))
        };
        let (cells, _) = self.client.internal().edit_one((&self.name, &head.0), (WIDE, &get), true).await?;
        if cells != LONG_ROW {
            return Cells::decode(cells).ok_or_else(malformed);
        }
        // Boxed, so that the futures of short reads stay small.
        let scan =
            async { self.scan(ReadRows::default().key(row_from(&head.0)).filter(filter))?.next_row().await };
        Ok(Box::pin(scan).await?.map(|row| row.cells).unwrap_or_default())
    }

    /// Changes a row atomically. Gives the timestamp of the commit.
    ///
    /// # Errors
    /// `TABLE_NOT_FOUND`, also for a family; `BAD_REQUEST` past a limit; `UNAVAILABLE` and what a server reports.
    pub async fn mutate(&self, row: impl Into<Bytes>, mutations: Vec<Mutation>) -> Result<Hlc, Error> {
        let write = RowWrite::new(row, mutations);
        self.write(write).await
    }

    /// The same for a write that may have a token.
    ///
    /// # Errors
    /// As [`Self::mutate`].
    pub async fn write(&self, RowWrite { row, edit }: RowWrite) -> Result<Hlc, Error> {
        self.client
            .internal()
            .edit_one((&self.name, &HeadKey::of(&row).0), (WIDE, &edit), false)
            .await
            .map(|(_, ts)| ts)
    }

    /// Changes many rows. Each write is atomic and has its own result. Those of one row run in order.
    pub async fn write_all(&self, writes: Vec<RowWrite>) -> Vec<Result<(), Error>> {
        let mut results = vec![Ok(()); writes.len()];
        let entry = |(place, RowWrite { row, edit })| Entry { place, row, edit: edit.into() };
        let mut entries: Vec<Entry> = writes.into_iter().enumerate().map(entry).collect();
        entries.sort_by(|a, b| a.row.cmp(&b.row));
        let (mut calls, mut rest) = (Vec::new(), &entries[..]);
        while let Some(first) = rest.first() {
            // Without a route, the call itself reports the error.
            let route = self.client.route(&self.name, &HeadKey::of(&first.row).0).await;
            let end = route.ok().filter(|route| !route.end.is_empty()).map(|route| row_from(&route.end));
            let (here, later) =
                rest.split_at(rest.partition_point(|entry| end.as_ref().is_none_or(|end| entry.row < end)));
            calls.push(self.write_in_order(here));
            rest = later;
        }
        let mut failures = futures::stream::iter(calls).buffer_unordered(TABLETS_IN_FLIGHT);
        while let Some(failed) = failures.next().await {
            failed.into_iter().for_each(|(place, error)| results[place] = Err(error));
        }
        results
    }

    /// Gives the entries that have failed.
    async fn write_in_order(&self, mut entries: &[Entry]) -> Vec<(usize, Error)> {
        let mut failed = Vec::new();
        while let Some(first) = entries.first() {
            let mut bytes = 0;
            let fits = |entry: &&Entry| {
                bytes += entry.edit.len();
                bytes <= CALL_BYTES
            };
            let count = entries.iter().take(CALL_EDITS).take_while(fits).count().max(1);
            let edits = entries[..count].iter().map(|entry| entry.edit.clone()).collect();
            let results: Vec<_> =
                match self.client.internal().edit(self.request(HeadKey::of(&first.row).0, edits)).await {
                    Ok(response) => response.results.into_iter().map(answer).collect(),
                    // The first entry alone may be too long.
                    Err(error) if error.reason() == Reason::BadRequest => vec![Err(error)],
                    Err(error) => vec![Err(error); entries.len()],
                };
            let (done, later) = entries.split_at(results.len());
            failed.extend(
                done.iter().zip(results).filter_map(|(entry, result)| Some((entry.place, result.err()?))),
            );
            entries = later;
        }
        failed
    }

    /// Applies `then` if `predicate` gives any cell of the row, and `otherwise` if not, atomically. Tells which.
    ///
    /// # Errors
    /// As [`Self::mutate`].
    pub async fn check_and_mutate(
        &self,
        row: impl Into<Bytes>,
        predicate: Filter,
        then: Vec<Mutation>,
        otherwise: Vec<Mutation>,
    ) -> Result<bool, Error> {
        check_filter(&predicate)?;
        let row = row.into();
        let (answer, _) =
            self.call(HeadKey::of(&row).0, Request::Check { row, predicate, then, otherwise }).await?;
        borsh::from_slice(&answer).map_err(|_| malformed())
    }

    /// Appends to cells and increments cells, in order and atomically. Gives the new cells, and the timestamp of the commit.
    ///
    /// # Errors
    /// As [`Self::mutate`], and `NOT_A_COUNTER`.
    pub async fn modify(&self, row: impl Into<Bytes>, rules: Vec<Modify>) -> Result<(Cells, Hlc), Error> {
        let row = row.into();
        let (answer, ts) = self.call(HeadKey::of(&row).0, Request::Modify { row, rules }).await?;
        Ok((Cells::decode(answer).ok_or_else(malformed)?, ts))
    }

    /// Increments one cell. Gives the sum, and the timestamp of the commit.
    ///
    /// # Errors
    /// As [`Self::modify`].
    pub async fn increment(
        &self,
        row: impl Into<Bytes>,
        family: impl Into<String>,
        qualifier: impl Into<Bytes>,
        amount: i64,
    ) -> Result<(i64, Hlc), Error> {
        let increment = Modify::Increment { family: family.into(), qualifier: qualifier.into(), amount };
        let (cells, ts) = self.modify(row, vec![increment]).await?;
        let sum = cells.iter().next().and_then(|cell| cell.value.try_into().ok()).ok_or_else(malformed)?;
        Ok((i64::from_be_bytes(sum), ts))
    }

    /// Deletes the rows from `from` up to but excluding `to`, one tablet after the other.
    ///
    /// # Errors
    /// As [`Self::mutate`]. The rows of some tablets may be gone.
    pub async fn delete_range(&self, from: impl Into<Bytes>, to: Option<Bytes>) -> Result<(), Error> {
        let mut rest = KeyRange::new(from.into(), to.clone()).ok();
        while let Some(rows) = rest {
            let tablet = self.tablet(HeadKey::of(rows.start()), Request::DropRows { rows }).await?;
            rest = tablet.end.and_then(|from| KeyRange::new(from, to.clone()).ok());
        }
        Ok(())
    }

    /// Deletes the rows whose key begins with `prefix`.
    ///
    /// # Errors
    /// As [`Self::delete_range`].
    pub async fn delete_prefix(&self, prefix: impl Into<Bytes>) -> Result<(), Error> {
        let rows = KeyRange::prefix(prefix.into());
        self.delete_range(rows.start().clone(), rows.end().cloned()).await
    }

    /// The tablets from that of `from` to that of the last row before `to`: the first row behind each, and an estimate
    /// of its bytes. The table's last tablet has no such row.
    ///
    /// # Errors
    /// As [`Self::get`]. The caller needs the right to read all of the table.
    pub async fn tablets(
        &self,
        from: impl Into<Bytes>,
        to: Option<Bytes>,
    ) -> Result<Vec<(Option<Bytes>, u64)>, Error> {
        let (mut tablets, mut next) = (Vec::new(), Some(from.into()));
        while let Some(row) = next {
            let Tablet { end, bytes } = self.tablet(HeadKey::of(&row), Request::Describe { row }).await?;
            next = end.clone().filter(|end| to.as_ref().is_none_or(|to| end < to));
            tablets.push((end, bytes));
        }
        Ok(tablets)
    }

    async fn tablet(&self, head: HeadKey, edit: Request) -> Result<Tablet, Error> {
        borsh::from_slice(&self.call(head.0, edit).await?.0).map_err(|_| malformed())
    }
}
