//! Runs the pieces of a scan side by side, and joins their outputs.

use super::piece::{Job, Output, Outputs, Piece, count};
use super::{Scan, computed, entries, indexed, shapes};
use crate::catalog::record::was_empty;
use crate::catalog::table::Content;
use crate::error::Result;
use crate::expr::arrays::{Row, batch};
use crate::expr::builder::array;
use crate::governor::memory::Charge;
use crate::governor::{memory, sizes};
use crate::limits::{BATCH_ROWS, FRAGMENT_HELD_BYTES, PIECES_AGGREGATING, PIECES_AHEAD};
use crate::plan::access::ranges::key_ranges;
use datafusion::arrow::array::RecordBatch;
use datafusion::common::runtime::SpawnedTask;
use futures::future::ready;
use futures::stream::{self, BoxStream};
use futures::{FutureExt as _, StreamExt as _, TryFutureExt as _, TryStreamExt as _};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tokio::sync::mpsc;

/// The output of a scan. If `keeps_order`, stored rows come in key order, unless the fragment groups or sorts them.
pub(super) fn batches(scan: Arc<Scan>, keeps_order: bool) -> BoxStream<'static, Result<RecordBatch>> {
    let batches = outputs(Arc::clone(&scan), keeps_order)
        .try_flatten_stream()
        .map_ok(|batches| stream::iter(batches).map(Ok))
        .try_flatten();
    batches
        .and_then(move |rows: RecordBatch| {
            ready(
                batch(&scan.output, rows.columns().to_vec(), rows.num_rows())
                    .and_then(|rows| scan.check_text(rows)),
            )
        })
        .boxed()
}

/// A scan counts with all of its ranges, also if a feed or a limit lets it read less.
async fn note_in_read_set(Scan { table, reading, conditions, .. }: &Scan) -> Result<()> {
    let Some(reads) = &reading.read_set else { return Ok(()) };
    match table.content {
        Content::Given(_) | Content::Listed(_) => {}
        Content::Tablets if table.has_rows() => {
            reading.note_scan(table, &key_ranges(table, conditions)).await?
        }
        Content::Tablets | Content::Groups(..) | Content::Hits(_) => reads.note_unsupported(&table.name),
    }
    Ok(())
}

async fn outputs(scan: Arc<Scan>, keeps_order: bool) -> Result<Outputs> {
    let Scan { table, reading, fragment, .. } = &*scan;
    reading.has_scanned.store(true, Relaxed);
    if !matches!(table.content, Content::Tablets) {
        note_in_read_set(&scan).await?;
    }
    let job = match &table.content {
        Content::Listed(rows) => return Ok(stream::iter([listed(&scan, rows)]).boxed()),
        Content::Given(rows) => return Ok(stream::iter([Job::new(&scan)?.run_on(rows).await]).boxed()),
        Content::Groups(feed, totals, stamp) => {
            return Ok(of_rows(&scan, computed::groups(&scan, feed, (totals, stamp)).await?));
        }
        Content::Hits(search) => return Ok(of_rows(&scan, computed::hits(&scan, search))),
        Content::Tablets => Job::new(&scan)?,
    };
    let uncommitted = uncommitted(&scan, &job);
    let is_empty = reading.uncommitted.is_truncated(&table.name)
        || table.stored.as_ref().is_some_and(|it| was_empty(it, scan.at()));
    if !is_empty && let Some(stored) = entries::read(&scan, &job).boxed().await {
        return Ok(stored.chain(uncommitted).boxed());
    }
    note_in_read_set(&scan).await?;
    if is_empty {
        return Ok(uncommitted);
    }
    if let Some(stored) = indexed::read(&scan, &job).await {
        return Ok(first_rows(stored, fragment.first_rows().unwrap_or(usize::MAX))
            .chain(uncommitted)
            .boxed());
    }
    let mut pieces = shapes::pieces(&scan).await?;
    if scan.is_reverse {
        pieces.reverse();
    }
    let reduces = fragment.aggregates.is_some() || !fragment.order.is_empty();
    let at_once = if reduces { PIECES_AGGREGATING } else { pieces_ahead() };
    let (parts_max, pieces) = (at_once / pieces.len().max(1), stream::iter(pieces));
    let stored = match fragment.first_rows() {
        Some(limit) => first_rows(pieces.flat_map(move |piece| job.read(piece)).boxed(), limit),
        None if keeps_order && !reduces => {
            pieces.map(move |piece| ready(ahead(job.read(piece)))).buffered(at_once).flatten().boxed()
        }
        None => pieces
            .map(move |piece| in_parts(Arc::clone(&job), piece, parts_max))
            .flatten_unordered(at_once)
            .boxed(),
    };
    Ok(stored.chain(uncommitted).boxed())
}

/// The output for the rows that the transaction has written in the ranges of a scan.
fn uncommitted(Scan { table, reading, conditions, .. }: &Scan, job: &Arc<Job>) -> Outputs {
    let (changes, job) = (&reading.uncommitted, Arc::clone(job));
    let ranges = if changes.touch(&table.name) { key_ranges(table, conditions) } else { Vec::new() };
    let rows: Vec<_> = ranges.iter().flat_map(|range| changes.rows_in(&table.name, range)).collect();
    // An aggregate has an output even without rows.
    let batches = stream::iter(rows).chunks(BATCH_ROWS).chain(stream::iter([Vec::new()]));
    batches.zip(stream::repeat(job)).then(|(rows, job)| async move { job.run_on_own(&rows).await }).boxed()
}

/// A scan reads ahead with at most a quarter of the worker's free memory.
fn pieces_ahead() -> usize {
    (memory().of_worker().free() / 4 / FRAGMENT_HELD_BYTES).clamp(1, PIECES_AHEAD)
}

/// An output that waits to be read counts against the worker's memory.
fn charged(output: Output) -> Result<(Output, Charge)> {
    let bytes = output.iter().map(|batch| sizes::of_rows(batch.columns(), 0..batch.num_rows())).sum();
    Ok((output, Charge::of(bytes, &memory().of_worker())?))
}

/// Reads a piece on several cores. Its leader answers the first call with keys that cut the rest.
fn in_parts(job: Arc<Job>, piece: Piece, parts_max: usize) -> Outputs {
    if parts_max < 2 || !job.is_remote(&piece) {
        return ahead(job.read(piece));
    }
    let begin = async move {
        let (first, parts) = job.call(&piece, parts_max).await?.unwrap_or_else(|| (Vec::new(), vec![piece]));
        let parts: Vec<_> = parts.into_iter().map(|part| ahead(job.read(part))).collect();
        Ok(stream::iter([Ok(first)]).chain(stream::select_all(parts)).boxed())
    };
    begin.try_flatten_stream().boxed()
}

fn of_rows(scan: &Arc<Scan>, rows: computed::Rows) -> Outputs {
    let scan = Arc::clone(scan);
    rows.map(move |rows| {
        rows.inspect(|rows| scan.reading.count(rows.len() as u64, rows.len() as u64, 0))
            .and_then(|rows| listed(&scan, &rows))
    })
    .boxed()
}

pub(super) fn listed(Scan { table, output, .. }: &Scan, rows: &[Row]) -> Result<Output> {
    let columns = output.fields().iter().map(|field| {
        let place = table.columns.iter().position(|column| column.name == *field.name());
        let place = place.expect("the output has columns of the table");
        array(rows.iter().map(|row| row[place].clone()).collect(), field.data_type())
    });
    Ok(vec![batch(output, columns.collect::<Result<_>>()?, rows.len())?])
}

/// Ends once it has brought `limit` rows.
pub(super) fn first_rows(outputs: Outputs, limit: usize) -> Outputs {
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
            place.send(output.and_then(charged));
        }
    });
    let next = |(mut receiver, task): (mpsc::Receiver<Result<(Output, Charge)>>, SpawnedTask<()>)| async move {
        match receiver.recv().await {
            Some(output) => Ok(Some((output?.0, (receiver, task)))),
            None => task.join().await.map(|()| None).map_err(|_| crate::error::panicked()),
        }
    };
    stream::try_unfold((receiver, task), next).boxed()
}
