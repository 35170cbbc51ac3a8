//! Reads many keys and ranges at one timestamp.
//!
//! The keys of a tablet share a call, and the calls to a server share a frame. A key that such a call cannot bring, such
//! as one with a long value or one whose tablet has moved, gets a call of its own.

use super::positions::ReadPositions;
use super::scan::Scan;
use crate::calls::{Cell, Row, Value};
use crate::client::{Client, Internal};
use crate::error::Error;
use crate::limits::{GET_MANY_BYTES_MAX, GET_MANY_KEYS_PER_CALL, GET_MANY_READS_AT_ONCE, GET_MANY_SPANS_MAX};
use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::op::check_key;
use ebla_kernel::range::KeyRange;
use ebla_kernel::shape::Shape;
use ebla_proto::convert::span_to_wire;
use ebla_proto::error::Reason;
use ebla_proto::v1;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};

/// What [`Client::get_many`] reads.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct GetMany {
    /// Single rows. A key may be repeated.
    pub keys: Vec<Bytes>,
    /// Ranges. Their own `at` is ignored.
    pub ranges: Vec<Scan>,
    /// Read as of this timestamp; now when none.
    pub at: Option<Hlc>,
}

impl GetMany {
    /// The rows of these keys.
    #[must_use]
    pub fn keys<K: Into<Bytes>>(keys: impl IntoIterator<Item = K>) -> Self {
        Self { keys: keys.into_iter().map(Into::into).collect(), ..Self::default() }
    }
}

/// The result of [`Client::get_many`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ManyRows {
    /// One for each key, in the order of the request; none where there is no row.
    pub cells: Vec<Option<Cell>>,
    /// The rows of each range.
    pub ranges: Vec<Vec<Row>>,
    /// The timestamp at which all were read.
    pub ts: Hlc,
}

impl Client {
    /// A timestamp above every acknowledged write of a range. It needs only the right to read that range.
    pub(crate) async fn now_in(&self, table: &str, range: &KeyRange) -> Result<Hlc, Error> {
        let (from, to) = (range.start().clone(), range.end().cloned().unwrap_or_default());
        let mut rows = self.scan(table, Scan { from, to, limit: Some(1), keys_only: true, ..Scan::all() })?;
        rows.try_next().await?;
        rows.ts().ok_or_else(|| {
            Error::new(Reason::Internal, "a scan has ended without a timestamp: report this as a bug")
        })
    }

    /// Reads keys and ranges of a table with the shape `rows` at one timestamp. So it sees all or nothing of each batch and transaction.
    ///
    /// # Errors
    /// As [`Self::get_at`]. `LIMIT_REACHED` above 10,000 keys and ranges, or 64 MiB of rows.
    pub async fn get_many(&self, table: &str, wanted: GetMany) -> Result<ManyRows, Error> {
        let GetMany { keys, ranges, at } = wanted;
        if keys.len() + ranges.len() > GET_MANY_SPANS_MAX {
            let hint = format!(
                "one call reads at most {GET_MANY_SPANS_MAX} keys and ranges: divide them, and give all the same timestamp"
            );
            return Err(Error::new(Reason::LimitReached, hint));
        }
        keys.iter().try_for_each(|key| check_key(key))?;
        if self.shape(table).await? != Shape::Rows {
            let hint = format!(
                "table {table:?} has not the shape rows, so it has no snapshot of many keys: read them one by one"
            );
            return Err(Error::new(Reason::WrongShape, hint));
        }
        let spans: Vec<_> = BTreeSet::from_iter(&keys).into_iter().map(|key| KeyRange::only(key)).collect();
        let bounds = ranges.iter().map(Scan::bounds).collect::<Result<Vec<_>, _>>()?;
        let hull = spans.iter().chain(bounds.iter().flatten()).cloned().reduce(|all, one| all.hull(&one));
        let read = ManyRead {
            client: self,
            table,
            positions: ReadPositions::default(),
            cells: Mutex::default(),
            bytes: AtomicUsize::new(0),
        };
        let (ts, done) = read.timestamp(at, hull, &spans).await?;
        let tablets = Internal(self).spans_by_tablet(table, &spans[done..]);
        let key_reads: Vec<_> = tablets.into_iter().map(|spans| read.keys(spans, ts)).collect();
        let range_reads: Vec<_> = ranges.into_iter().map(|scan| read.range(scan, ts)).collect();
        let ((), ranges) = futures::try_join!(
            stream::iter(key_reads).buffer_unordered(GET_MANY_READS_AT_ONCE).try_collect::<()>(),
            stream::iter(range_reads).buffered(GET_MANY_READS_AT_ONCE).try_collect(),
        )?;
        let found = read.cells.lock().unwrap_or_else(PoisonError::into_inner);
        let (mut cells, mut seen) = (Vec::with_capacity(keys.len()), BTreeSet::new());
        for key in &keys {
            let cell = found.get(key);
            // A response has each repetition.
            if let Some(cell) = cell.filter(|_| !seen.insert(key)) {
                read.count(key, &cell.value)?;
            }
            cells.push(cell.cloned());
        }
        Ok(ManyRows { cells, ranges, ts })
    }
}

/// What the reads of one call share.
struct ManyRead<'a> {
    client: &'a Client,
    table: &'a str,
    positions: ReadPositions,
    cells: Mutex<HashMap<Bytes, Cell>>,
    bytes: AtomicUsize,
}

impl ManyRead<'_> {
    /// The timestamp, and how many spans were read to learn it. A server that leads all keys chooses it with its first page.
    async fn timestamp(
        &self,
        at: Option<Hlc>,
        hull: Option<KeyRange>,
        spans: &[KeyRange],
    ) -> Result<(Hlc, usize), Error> {
        let chosen = match (at, hull) {
            (None, Some(hull)) => self.client.common_time(self.table, &hull).await?,
            (at, _) => at,
        };
        if let Some(ts) = chosen {
            return Ok((ts, 0));
        }
        let first =
            Internal(self.client).spans_by_tablet(self.table, spans).first().copied().unwrap_or_default();
        match self.page(first, Hlc::MIN).await? {
            Some(page) => Ok(page),
            None => Ok((self.client.now(self.table).await?, 0)),
        }
    }

    async fn keys(&self, mut spans: &[KeyRange], at: Hlc) -> Result<(), Error> {
        while let [first, rest @ ..] = spans {
            if let Some((_, count)) = self.page(spans, at).await? {
                spans = &spans[count..];
                continue;
            }
            if let Some(cell) = self.positions.get(self.client, self.table, first.start(), at).await? {
                self.keep(first.start().clone(), cell)?;
            }
            spans = rest;
        }
        Ok(())
    }

    /// Reads the first spans in one call. Tells its timestamp, and how many they were.
    async fn page(&self, spans: &[KeyRange], at: Hlc) -> Result<Option<(Hlc, usize)>, Error> {
        let request = v1::SpansRequest {
            table: self.table.to_owned(),
            spans: spans.iter().take(GET_MANY_KEYS_PER_CALL).map(span_to_wire).collect(),
            at_ts: at.0,
            ..Default::default()
        };
        let Some(page) = Internal(self.client).read_spans(&request).await? else { return Ok(None) };
        self.positions.add(self.client, self.table, spans[0].start(), Hlc(page.ts), page.position).await?;
        for row in page.rows {
            let Row { key, value, ts, expires_ms } = Row::from_wire(row, false)?;
            self.keep(key, Cell { value, ts, expires_ms })?;
        }
        Ok(Some((Hlc(page.ts), request.spans.len().min(page.count as usize))))
    }

    async fn range(&self, scan: Scan, at: Hlc) -> Result<Vec<Row>, Error> {
        let (mut rows, mut all) = (self.client.scan(self.table, Scan { at: Some(at), ..scan })?, Vec::new());
        while let Some(row) = rows.try_next().await? {
            self.count(&row.key, &row.value)?;
            all.push(row);
        }
        if let Some(last) = all.last() {
            self.positions
                .add(self.client, self.table, &last.key, at, Internal(&rows).log_position())
                .await?;
        }
        Ok(all)
    }

    fn keep(&self, key: Bytes, cell: Cell) -> Result<(), Error> {
        self.count(&key, &cell.value)?;
        self.cells.lock().unwrap_or_else(PoisonError::into_inner).insert(key, cell);
        Ok(())
    }

    fn count(&self, key: &[u8], value: &Value) -> Result<(), Error> {
        let bytes = size_of::<Row>() + key.len() + value.bytes();
        if self.bytes.fetch_add(bytes, Ordering::Relaxed) + bytes <= GET_MANY_BYTES_MAX {
            return Ok(());
        }
        let hint = format!(
            "the rows exceed {GET_MANY_BYTES_MAX} bytes: read fewer keys, give the ranges a limit, or scan them"
        );
        Err(Error::new(Reason::LimitReached, hint))
    }
}
