//! Runs a fragment over the ranges of a table: at the leaders, or here on rows that a scan has fetched.

use super::Scan;
use super::ranges::key_ranges;
use crate::arrays::batch;
use crate::error::{Failure, Result};
use crate::fragment::Program;
use crate::limits::{BATCH_BYTES, BATCH_ROWS, TABLETS_AGGREGATING, TABLETS_AHEAD};
use crate::table::Content;
use bytes::Bytes;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::ipc::reader::StreamReader;
use datafusion::common::runtime::SpawnedTask;
use ebla_client::{Hlc, Reason, ScanStream, Value, v1};
use ebla_kernel::range::KeyRange;
use futures::future::ready;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryFutureExt as _, TryStreamExt as _};
use std::sync::Arc;
use tokio::sync::mpsc;

pub(crate) fn wire_row(key: Bytes, value: Value, ts: Hlc, expires_ms: Option<u64>) -> v1::Row {
    let (counter, expires_ms) = (matches!(value, Value::Counter(_)), expires_ms.unwrap_or(0));
    v1::Row { key, value: value.into_bytes(), ts: ts.0, counter, expires_ms, value_bytes: 0 }
}

/// The output of one call after another.
type Outputs = BoxStream<'static, Result<Vec<RecordBatch>>>;

/// The output of a scan. Stored rows come in key order, unless the fragment groups or sorts them.
pub(super) fn batches(scan: Arc<Scan>) -> BoxStream<'static, Result<RecordBatch>> {
    let output = Arc::clone(&scan.output);
    let batches =
        outputs(scan).try_flatten_stream().map_ok(|batches| stream::iter(batches).map(Ok)).try_flatten();
    batches
        .and_then(move |rows: RecordBatch| ready(batch(&output, rows.columns().to_vec(), rows.num_rows())))
        .boxed()
}

async fn outputs(scan: Arc<Scan>) -> Result<Outputs> {
    let Scan { table, reading, fragment, .. } = &*scan;
    let (program, encoded) =
        (Program::new(fragment, table.schema.clone())?, serde_json::json!(fragment).to_string().into());
    let job = Arc::new(Job { scan: Arc::clone(&scan), program, encoded });
    if let Content::Given(rows) = &table.content {
        return Ok(stream::iter([job.run_here(rows).await]).boxed());
    }
    let mut ranges = Vec::new();
    for range in key_ranges(table, &scan.conditions) {
        ranges.extend(reading.client.tablet_ranges(&table.name, &range).await?);
    }
    if scan.is_reverse {
        ranges.reverse();
    }
    let uncommitted = stream::iter([job.run_here(&reading.uncommitted.rows_of(&table.name)).await]);
    let pieces = stream::iter(ranges).map(move |range| Piece::start(Arc::clone(&job), &range));
    let stored = match fragment.first_rows() {
        Some(limit) => first_rows(pieces.flatten().boxed(), limit),
        None if fragment.aggregates.is_some() || !fragment.order.is_empty() => {
            pieces.map(ahead).flatten_unordered(TABLETS_AGGREGATING).boxed()
        }
        None => pieces.map(ahead).map(ready).buffered(TABLETS_AHEAD).flatten().boxed(),
    };
    Ok(stored.chain(uncommitted).boxed())
}

/// Ends once it has brought `limit` rows.
fn first_rows(outputs: Outputs, limit: usize) -> Outputs {
    let next = |(mut outputs, left): (Outputs, usize)| async move {
        let Some(batches) = (if left == 0 { None } else { outputs.try_next().await? }) else {
            return Ok(None);
        };
        let left = left.saturating_sub(count(&batches));
        Ok(Some((batches, (outputs, left))))
    };
    stream::try_unfold((outputs, limit), next).boxed()
}

/// Makes the next call in a task of its own, while the output of the last one is used. Dropping the stream ends it.
fn ahead(mut outputs: Outputs) -> Outputs {
    let (sender, receiver) = mpsc::channel(1);
    let task = SpawnedTask::spawn(async move {
        while let Ok(place) = sender.reserve().await
            && let Some(output) = outputs.next().await
        {
            place.send(output);
        }
    });
    let next = |(mut receiver, task): (mpsc::Receiver<Result<Vec<RecordBatch>>>, SpawnedTask<()>)| async move {
        match receiver.recv().await {
            Some(output) => Ok(Some((output?, (receiver, task)))),
            None => task.join().await.map(|()| None).map_err(|_| crate::error::panicked()),
        }
    };
    stream::try_unfold((receiver, task), next).boxed()
}

fn count(batches: &[RecordBatch]) -> usize {
    batches.iter().map(RecordBatch::num_rows).sum()
}

struct Job {
    scan: Arc<Scan>,
    program: Program,
    encoded: Bytes,
}

impl Job {
    async fn run_here(&self, rows: &[v1::Row]) -> Result<Vec<RecordBatch>> {
        if rows.is_empty() {
            return Ok(Vec::new());
        }
        let mut misfits = 0;
        let computed = self.program.compute(rows, &mut misfits)?;
        self.scan.reading.count(0, 0, misfits);
        self.program.reduce(vec![computed]).await
    }
}

/// What is left of a range that lay in one tablet.
enum Piece {
    AtLeader(v1::ScanRequest),
    Unfetched(v1::ScanRequest),
    Fetching(ScanStream),
    Done,
}

impl Piece {
    fn start(job: Arc<Job>, range: &KeyRange) -> Outputs {
        let Scan { table, reading, is_reverse, .. } = &*job.scan;
        let (from, to) = (range.start().clone(), range.end().cloned().unwrap_or_default());
        let rows = v1::ScanRequest {
            table: table.name.clone(),
            from,
            to,
            reverse: *is_reverse,
            at_ts: reading.at().0,
            ..Default::default()
        };
        // One row is cheaper to fetch, and the leader does not know uncommitted writes.
        let is_remote =
            reading.pushes_down && range.only_key().is_none() && !reading.uncommitted.touch(&table.name);
        let first = if is_remote { Self::AtLeader(rows) } else { Self::Unfetched(rows) };
        stream::try_unfold(first, move |piece| piece.step(Arc::clone(&job))).boxed()
    }

    async fn step(self, job: Arc<Job>) -> Result<Option<(Vec<RecordBatch>, Self)>> {
        let Scan { table, reading, .. } = &*job.scan;
        Ok(Some(match self {
            Self::Done => return Ok(None),
            Self::AtLeader(rows) => Self::call(&job, rows).await?,
            Self::Unfetched(v1::ScanRequest { from, to, reverse, .. }) => {
                let scan =
                    ebla_client::Scan { from, to, reverse, at: Some(reading.at()), ..Default::default() };
                (Vec::new(), Self::Fetching(reading.client.scan(&table.name, scan)?))
            }
            Self::Fetching(mut stream) => {
                let (mut rows, mut bytes) = (Vec::new(), 0);
                while rows.len() < BATCH_ROWS
                    && bytes < BATCH_BYTES
                    && let Some(row) = stream.try_next().await?
                {
                    let row = wire_row(row.key, row.value, row.ts, row.expires_ms);
                    bytes += row.value.len();
                    rows.push(row);
                }
                reading.count(rows.len() as u64, rows.len() as u64, 0);
                let rest = if rows.is_empty() { Self::Done } else { Self::Fetching(stream) };
                rows.retain(|row| reading.uncommitted.get(&table.name, &row.key).is_none());
                (job.run_here(&rows).await?, rest)
            }
        }))
    }

    async fn call(job: &Job, mut rows: v1::ScanRequest) -> Result<(Vec<RecordBatch>, Self)> {
        let reading = &job.scan.reading;
        let response = match reading.client.run_fragment(rows.clone(), job.encoded.clone()).await {
            Ok(response) => response,
            // The leader has another schema, or runs no fragments.
            Err(error) if matches!(error.reason(), Reason::ConditionFailed | Reason::WrongShape) => {
                return Ok((Vec::new(), Self::Unfetched(rows)));
            }
            Err(error) => return Err(Failure(error)),
        };
        let batches = match &response.output[..] {
            [] => Vec::new(),
            output => StreamReader::try_new(output, None)?.collect::<Result<_, _>>()?,
        };
        reading.count(response.rows_read, count(&batches) as u64, response.misfits);
        *if rows.reverse { &mut rows.to } else { &mut rows.from } = response.next.clone();
        Ok((batches, if response.next.is_empty() { Self::Done } else { Self::AtLeader(rows) }))
    }
}
