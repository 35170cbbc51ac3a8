//! Runs a fragment over one piece of a table: at its leader, or here on rows that were fetched.

use super::{Scan, scan_of};
use crate::catalog::layout::Layout;
use crate::catalog::table::Content;
use crate::error::{Failure, Result};
use crate::limits::{BATCH_BYTES, BATCH_ROWS, GETS_AT_ONCE, INDEX_GETS_BYTES, INDEX_GETS_FIRST};
use crate::plan::fragment::decoder::{Counts, Records, points};
use crate::plan::fragment::{Program, Reducer};
use bytes::Bytes;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::ipc::reader::StreamReader;
use ebla_client::internal::{AsInternal as _, ReadPosition};
use ebla_client::v1::run_request::Input;
use ebla_client::{Hlc, Reason, ScanStream, Value, v1};
use ebla_kernel::definition::{LEASE, TABLE};
use ebla_kernel::range::KeyRange;
use ebla_schema::is_seeded;
use ebla_wide::{Filter, ReadRows, RowScan, WideClient as _};
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use std::collections::VecDeque;
use std::sync::Arc;

pub(crate) fn wire_row(key: Bytes, value: Value, ts: Hlc, expires_ms: Option<u64>) -> v1::Row {
    let (counter, expires_ms) = (matches!(value, Value::Counter(_)), expires_ms.unwrap_or(0));
    v1::Row { key, value: value.into_bytes(), ts: ts.0, counter, expires_ms, value_bytes: 0 }
}

/// The output of one call.
pub(super) type Output = Vec<RecordBatch>;
pub(super) type Outputs = BoxStream<'static, Result<Output>>;

pub(super) fn count(batches: &[RecordBatch]) -> usize {
    batches.iter().map(RecordBatch::num_rows).sum()
}

/// A range that lay in one tablet when the scan began.
pub(super) struct Piece {
    pub(super) range: KeyRange,
    /// The points that are wanted of a series table.
    pub(super) series: Option<v1::SeriesRange>,
    /// What the calls before it depend on. None before the first one.
    position: Option<ReadPosition>,
}

impl Piece {
    pub(super) fn new(range: KeyRange, series: Option<v1::SeriesRange>) -> Self {
        Self { range, series, position: None }
    }

    /// Splits the unread range at the response's cuts. Each unread key is in exactly one piece (q2).
    fn rest(&self, response: &v1::RunResponse, is_reverse: bool) -> Vec<Self> {
        let (next, mut cuts) = (response.next.clone(), response.cuts.clone());
        let rest = match is_reverse {
            _ if next.is_empty() => None,
            true => KeyRange::new(self.range.start().clone(), Some(next)).ok(),
            false => KeyRange::new(next, self.range.end().cloned()).ok(),
        };
        cuts.sort();
        cuts.dedup();
        let parts = KeyRange::cut_at(&cuts).unwrap_or_else(|_| vec![KeyRange::all()]);
        let position = Some(ReadPosition::new(self.key_in(response, is_reverse), response.position));
        let ranges = parts.iter().filter_map(|part| rest.as_ref()?.intersect(part));
        ranges.map(|range| Self { range, series: self.series.clone(), position: position.clone() }).collect()
    }

    /// A key in the tablet that has answered. A reverse call may have begun in another one than the range.
    fn key_in<'a>(&'a self, response: &'a v1::RunResponse, is_reverse: bool) -> &'a Bytes {
        if is_reverse && !response.next.is_empty() { &response.next } else { self.range.start() }
    }
}

enum State {
    AtLeader(Piece),
    Unfetched(Piece),
    Fetching(ScanStream),
    FetchingWide(Box<RowScan>),
    /// Points become rows batch by batch, because each row repeats the name of its series.
    Fetched(VecDeque<v1::SeriesPoints>, Option<Piece>),
    Done,
}

/// What all pieces of a scan share.
pub(super) struct Job {
    scan: Arc<Scan>,
    program: Program,
    encoded: Bytes,
    /// Whether another transaction was altering the table when the statement found it.
    may_be_replaced: bool,
}

impl Job {
    pub(super) fn new(scan: &Arc<Scan>) -> Result<Arc<Self>> {
        let program = Program::new(&scan.fragment, scan.table.schema.clone())?;
        let encoded = serde_json::json!(scan.fragment).to_string().into();
        let mut definitions = scan.table.stored.iter().flat_map(|table| &table.definitions);
        let may_be_replaced = definitions.any(|it| it.kind == TABLE && it.name == LEASE)
            && !scan.reading.uncommitted.draft.has(&scan.table.name);
        Ok(Arc::new(Self { scan: Arc::clone(scan), program, encoded, may_be_replaced }))
    }

    /// One row is cheaper to fetch, and the leader does not know uncommitted writes.
    pub(super) fn is_remote(&self, piece: &Piece) -> bool {
        let Scan { table, reading, .. } = &*self.scan;
        reading.pushes_down
            && piece.range.only_key().is_none()
            && !reading.uncommitted.touch(&table.name)
            && !self.scan.checks_hidden()
    }

    /// The outputs of a piece, in its order.
    pub(super) fn read(self: &Arc<Self>, piece: Piece) -> Outputs {
        let job = Arc::clone(self);
        let first = if self.is_remote(&piece) { State::AtLeader(piece) } else { State::Unfetched(piece) };
        stream::try_unfold(first, move |state| Arc::clone(&job).step(state)).boxed()
    }

    /// The outputs of the rows that have these sorted keys, in the order of the scan.
    pub(super) fn read_keys(self: Arc<Self>, mut keys: Vec<Bytes>) -> Outputs {
        if self.scan.is_reverse {
            keys.reverse();
        }
        let batches = Arc::clone(&self).get(keys);
        let run = move |rows: Vec<v1::Row>| {
            let job = Arc::clone(&self);
            async move { job.run_on(&rows).await }
        };
        batches.and_then(run).boxed()
    }

    /// The stored rows that have these keys, without those that the transaction has changed.
    pub(crate) fn get(self: Arc<Self>, mut keys: Vec<Bytes>) -> BoxStream<'static, Result<Vec<v1::Row>>> {
        let Scan { table, reading, .. } = &*self.scan;
        keys.retain(|key| reading.uncommitted.get(&table.name, key).is_none());
        let read = |(job, mut keys, count): (Arc<Self>, std::vec::IntoIter<Bytes>, usize)| async move {
            if keys.len() == 0 {
                return Ok(None);
            }
            let gets: Vec<_> = keys.by_ref().take(count).map(|key| job.row(key)).collect();
            let rows: Vec<_> = futures::future::try_join_all(gets).await?.into_iter().flatten().collect();
            let fit = rows.iter().map(|row| INDEX_GETS_BYTES / row.value.len().max(1)).min().unwrap_or(count);
            Ok(Some((rows, (job, keys, fit.clamp(1, GETS_AT_ONCE)))))
        };
        stream::try_unfold((self, keys.into_iter(), INDEX_GETS_FIRST), read).boxed()
    }

    async fn row(&self, key: Bytes) -> Result<Option<v1::Row>> {
        let Scan { table, reading, .. } = &*self.scan;
        let (client, at) = (&reading.client, self.scan.at());
        if self.program.decoder.output.column_with_name("_expires").is_none() {
            let found = reading.positions.get(client, &table.name, &key, at).await?;
            return Ok(found.map(|cell| wire_row(key, cell.value, cell.ts, None)));
        }
        // A get does not tell when a row expires.
        let row = reading.positions.scan_row(client, &table.name, &key, at).await?;
        Ok(row.map(|row| wire_row(row.key, row.value, row.ts, row.expires_ms)))
    }

    async fn step(self: Arc<Self>, state: State) -> Result<Option<(Output, State)>> {
        Ok(Some(match state {
            State::Done => return Ok(None),
            State::AtLeader(piece) => match self.call(&piece, 1).await? {
                Some((output, mut rest)) => (output, rest.pop().map_or(State::Done, State::AtLeader)),
                None => (Vec::new(), State::Unfetched(piece)),
            },
            State::Unfetched(piece) => self.fetch(&piece).await?,
            State::Fetched(runs, rest) if runs.is_empty() => {
                (Vec::new(), rest.map_or(State::Done, State::Unfetched))
            }
            State::Fetched(mut runs, rest) => {
                (self.next_points(&mut runs).await?, State::Fetched(runs, rest))
            }
            State::Fetching(rows) => self.next_rows(rows, None).await?,
            State::FetchingWide(rows) => self.next_wide_rows(rows).await?,
        }))
    }

    /// One call at the leader, and what is left. None if the leader has another schema, or cannot run the fragment.
    pub(super) async fn call(&self, piece: &Piece, parts_max: usize) -> Result<Option<(Output, Vec<Piece>)>> {
        let Scan { reading, is_reverse, .. } = &*self.scan;
        let request = v1::RunRequest {
            input: self.input(piece),
            fragment: self.encoded.clone(),
            parts_max: parts_max as u32,
        };
        let response = match self.run_at_leader(piece, &request).await {
            // A wide row needs several pages.
            Ok(response)
                if !is_reverse && !response.next.is_empty() && response.next == piece.range.start() =>
            {
                return Ok(None);
            }
            Ok(response) => response,
            Err(error) if matches!(error.reason(), Reason::ConditionFailed | Reason::WrongShape) => {
                return self.scan.check_identity().await.map(|()| None);
            }
            Err(error) => return Err(Failure::from(error)),
        };
        let mut output: Output = match &response.output[..] {
            [] => Vec::new(),
            output => StreamReader::try_new(output, None)?.collect::<Result<_, _>>()?,
        };
        if is_seeded("PartialCountedTwice") && !response.next.is_empty() {
            output.extend_from_within(..);
        }
        self.scan.check_complete((response.rows_read, response.misfits))?;
        reading.count(response.rows_read, count(&output) as u64, response.misfits);
        Ok(Some((output, piece.rest(&response, *is_reverse))))
    }

    /// Fails if a failover has dropped rows that the calls before have read.
    async fn run_at_leader(
        &self,
        piece: &Piece,
        request: &v1::RunRequest,
    ) -> std::result::Result<v1::RunResponse, ebla_client::Error> {
        let Scan { table, reading, .. } = &*self.scan;
        let response = reading.client.internal().run_fragment(request).await?;
        if let Some(position) = &piece.position {
            position.check(&reading.client, &table.name, response.position).await?;
        }
        let mut position = response.position;
        if let Some(position) = position.as_mut().filter(|_| response.replicated) {
            position.seq = 0;
        }
        let key = piece.key_in(&response, self.scan.is_reverse);
        reading.positions.add(&reading.client, &table.name, key, reading.at(), position).await?;
        Ok(response)
    }

    fn input(&self, piece: &Piece) -> Option<Input> {
        let (Scan { table, reading, is_reverse, .. }, from) = (&*self.scan, piece.range.start().clone());
        Some(match &table.layout {
            Layout::Series => Input::Series(v1::SeriesRange { from_key: from, ..piece.series.clone()? }),
            Layout::Wide(_) => {
                Input::Edit(reading.client.wide(&table.name).first_page(self.wide_read(piece))?)
            }
            Layout::Rows | Layout::Log { .. } => {
                let (table, at_ts) = (table.name.clone(), reading.at().0);
                let (to, reverse) = (piece.range.end().cloned().unwrap_or_default(), *is_reverse);
                Input::Scan(v1::ScanRequest { table, from, to, reverse, at_ts, ..Default::default() })
            }
        })
    }

    /// How many stored rows fill the limit, if no filter drops any.
    fn rows_needed(&self) -> Option<usize> {
        self.scan.fragment.first_rows().filter(|_| self.scan.fragment.filters.is_empty())
    }

    fn wide_read(&self, Piece { range, .. }: &Piece) -> ReadRows {
        let Scan { reading, .. } = &*self.scan;
        let filter = match self.program.decoder.reads_fields() {
            true => Filter::CellsPerColumn(1),
            false => Filter::Chain(vec![Filter::CellsPerRow(1), Filter::StripValue]),
        };
        let read = ReadRows::default().range(range.start().clone(), range.end().cloned());
        let read = read.filter(filter).at(reading.at());
        read.limit(self.rows_needed().map_or(u64::MAX, |rows| rows as u64))
    }

    async fn fetch(&self, piece: &Piece) -> Result<(Output, State)> {
        let (Scan { table, is_reverse, .. }, client) = (&*self.scan, &self.scan.reading.client);
        match &table.layout {
            Layout::Rows => {
                let scan =
                    ebla_client::Scan { reverse: *is_reverse, ..scan_of(&piece.range, self.scan.at()) };
                let rows = client.internal().scan_after(&table.name, scan, piece.position.clone())?;
                self.next_rows(rows, Some(piece.range.start())).await
            }
            Layout::Wide(_) => {
                self.next_wide_rows(Box::new(client.wide(&table.name).scan(self.wide_read(piece))?)).await
            }
            Layout::Log { .. } | Layout::Series => {
                let request = v1::RunRequest { input: self.input(piece), ..Default::default() };
                let read = self.run_at_leader(piece, &request).await?;
                let rest = piece.rest(&read, false).pop();
                Ok((self.run_on(&read.rows).await?, State::Fetched(read.points.into(), rest)))
            }
        }
    }

    /// Only the first call has the `start` of the range. The scan checks its later pages itself.
    async fn next_rows(&self, mut scan: ScanStream, mut start: Option<&Bytes>) -> Result<(Output, State)> {
        let (Scan { table, reading, .. }, mut rows, mut bytes) = (&*self.scan, Vec::new(), 0);
        // A row beyond the limit may be in doubt.
        let rows_max = self.rows_needed().map_or(BATCH_ROWS, |rows| rows.clamp(1, BATCH_ROWS));
        while rows.len() < rows_max && bytes < BATCH_BYTES {
            let row = scan.try_next().await?;
            if let Some(start) = start.take() {
                let (key, position) =
                    (row.as_ref().map_or(start, |row| &row.key), scan.internal().log_position());
                reading.positions.add(&reading.client, &table.name, key, reading.at(), position).await?;
            }
            let Some(row) = row else {
                return Ok((self.run_on(&rows).await?, State::Done));
            };
            let row = wire_row(row.key, row.value, row.ts, row.expires_ms);
            bytes += row.value.len();
            rows.extend(Some(row).filter(|row| reading.uncommitted.get(&table.name, &row.key).is_none()));
        }
        Ok((self.run_on(&rows).await?, State::Fetching(scan)))
    }

    async fn next_wide_rows(&self, mut scan: Box<RowScan>) -> Result<(Output, State)> {
        let (mut rows, mut bytes) = (Vec::new(), 0);
        while rows.len() < BATCH_ROWS && bytes < BATCH_BYTES {
            let Some(row) = scan.next_row().await? else {
                return Ok((self.run_here(Records::Wide(&rows)).await?, State::Done));
            };
            bytes += row
                .cells
                .iter()
                .map(|cell| size_of_val(&cell) + cell.qualifier.len() + cell.value.len())
                .sum::<usize>();
            rows.push(row);
        }
        Ok((self.run_here(Records::Wide(&rows)).await?, State::FetchingWide(scan)))
    }

    async fn next_points(&self, runs: &mut VecDeque<v1::SeriesPoints>) -> Result<Output> {
        let Some(mut run) = runs.pop_front() else { return Ok(Vec::new()) };
        if run.times_us.len() > BATCH_ROWS {
            let values = run.values.split_off(run.values.len() / run.times_us.len() * BATCH_ROWS);
            runs.push_front(v1::SeriesPoints {
                series: run.series.clone(),
                times_us: run.times_us.split_off(BATCH_ROWS),
                values,
            });
        }
        let points = points(std::slice::from_ref(&run), BATCH_ROWS).next().unwrap_or_default();
        self.run_here(Records::Points(&points)).await
    }

    pub(super) async fn run_on(&self, rows: &[v1::Row]) -> Result<Output> {
        if self.may_be_replaced {
            self.scan.check_identity().await?;
        }
        self.scan.check_hidden(rows)?;
        self.run_on_own(rows).await
    }

    /// For rows that were not fetched, and so cannot be those of another table.
    pub(super) async fn run_on_own(&self, rows: &[v1::Row]) -> Result<Output> {
        self.run_here(Records::Stored(&rows.iter().map(Into::into).collect::<Vec<_>>())).await
    }

    async fn run_here(&self, records: Records<'_>) -> Result<Output> {
        let (Scan { table, reading, fragment, .. }, mut counts, mut reducer) =
            (&*self.scan, Counts::default(), Reducer::default());
        if records.len() > 0 {
            reducer.push(fragment, self.program.compute(records, &mut counts)?)?;
        }
        let fetched = if matches!(table.content, Content::Tablets) { counts.rows as u64 } else { 0 };
        self.scan.check_complete((fetched, counts.misfits))?;
        reading.count(fetched, fetched, counts.misfits);
        reducer.finish(fragment).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn each_unread_key_is_in_one_part(next in "[b-e]", cuts in prop::collection::vec("[a-g]?", 0..5), key in "[a-g]x?") {
            let piece = Piece::new(KeyRange::new("b".into(), Some("f".into())).unwrap(), None);
            let is_unread = (next.as_str().."f").contains(&key.as_str());
            let response = v1::RunResponse { next: next.into(), cuts: cuts.into_iter().map(Into::into).collect(), ..Default::default() };
            let parts = piece.rest(&response, false);
            prop_assert_eq!(parts.iter().filter(|part| part.range.contains(key.as_bytes())).count(), usize::from(is_unread));
        }
    }
}
