//! Reads logs, series and wide rows through their clients. Conditions on topics, names, keys and times narrow the
//! read, and the worker filters the rest.

use super::Scan;
use super::ranges::{alternatives, key_ranges};
use crate::arrays::{Row, array, batch};
use crate::error::{Failure, Result};
use crate::limits::{BATCH_BYTES, BATCH_ROWS};
use crate::table::Content;
use crate::text::output;
use bytes::Bytes;
use datafusion::arrow::array::RecordBatch;
use datafusion::common::DataFusionError;
use datafusion::logical_expr::Operator;
use datafusion::physical_plan::stream::RecordBatchReceiverStreamBuilder;
use ebla_client::{Hlc, Offset, ReadLog, SeriesQuery};
use ebla_schema::{Datum, Type};
use ebla_wide::{Families, Filter, ReadRows, WideClient as _};
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use tokio::sync::mpsc;

pub(super) fn batches(scan: Arc<Scan>) -> BoxStream<'static, Result<RecordBatch>> {
    let mut stream = RecordBatchReceiverStreamBuilder::new(Arc::clone(&scan.output), 1);
    let mut reader = Reader { scan, rows: Vec::new(), bytes: 0, batches: stream.tx() };
    stream.spawn(async move {
        let scan = Arc::clone(&reader.scan);
        match &scan.table.content {
            Content::Log => reader.log(&scan).await?,
            Content::Series => reader.series(&scan).await?,
            Content::Wide(families) => reader.wide(&scan, families).await?,
            Content::Listed(rows) => reader.rows.clone_from(rows),
            Content::Rows | Content::Given(_) => {}
        }
        Ok(reader.flush().await?)
    });
    stream.build().err_into().boxed()
}

struct Reader {
    scan: Arc<Scan>,
    /// Each has all columns of the table.
    rows: Vec<Row>,
    bytes: usize,
    batches: mpsc::Sender<Result<RecordBatch, DataFusionError>>,
}

impl Reader {
    async fn push(&mut self, row: Row, bytes: usize) -> Result<()> {
        self.rows.push(row);
        self.bytes += bytes;
        if self.rows.len() < BATCH_ROWS && self.bytes < BATCH_BYTES { Ok(()) } else { self.flush().await }
    }

    async fn flush(&mut self) -> Result<()> {
        let (Scan { table, output, reading, .. }, mut rows) = (&*self.scan, std::mem::take(&mut self.rows));
        let mut columns = Vec::new();
        for field in output.fields() {
            let place = table
                .columns
                .iter()
                .position(|column| column.name == *field.name())
                .expect("the output has columns of the table");
            columns.push(array(
                rows.iter_mut().map(|row| std::mem::take(&mut row[place])).collect(),
                field.data_type(),
            )?);
        }
        self.bytes = 0;
        reading.count(rows.len() as u64, rows.len() as u64, 0);
        // Without a receiver, this task is cancelled.
        let _ = self.batches.send(Ok(batch(output, columns, rows.len())?)).await;
        Ok(())
    }

    async fn log(&mut self, scan: &Scan) -> Result<()> {
        let (Scan { table, reading, .. }, times) = (scan, times(scan, 3));
        let topics = match names(scan) {
            Some(topics) => topics,
            None => reading.client.log_topics(&table.name).await?.into_iter().collect(),
        };
        let offset = |us: u64| Offset::end_of(Hlc::new((us / 1_000).min(reading.at().ms()), u16::MAX));
        let (after, before) =
            (times.start.checked_sub(1_000).map(offset), offset(times.end).min(Offset::end_of(reading.at())));
        let read = ReadLog { after, before: Some(before), ..ReadLog::default() };
        for topic in topics.into_iter().filter(|_| after < Some(before)) {
            let mut messages = reading.client.read_log_at(&table.name, topic.clone(), read, reading.at());
            while let Some(message) = messages.try_next().await? {
                let (offset, value) = (message.offset, &message.value);
                let mut row = vec![
                    text(&topic),
                    Datum::Integer(message.lane.into()),
                    Datum::Text(offset.to_string().into()),
                    Datum::Timestamp(offset.ts.ms().cast_signed() * 1_000),
                    text(&message.routing_key),
                    Datum::Bytes(value.to_vec().into()),
                ];
                let (fields, misfit) = table
                    .schema
                    .as_ref()
                    .map_or_else(|| (vec![text(value)], None), |schema| schema.row(None, value));
                reading.count(0, 0, misfit.is_some().into());
                row.extend(fields.into_iter().map(Datum::into_owned));
                self.push(row, value.len()).await?;
            }
        }
        Ok(())
    }

    async fn series(&mut self, scan: &Scan) -> Result<()> {
        let (Scan { table, reading, .. }, times) = (scan, times(scan, 1));
        let queries = names(scan).map_or_else(
            || vec![SeriesQuery::prefix(prefix(scan))],
            |names| names.into_iter().map(SeriesQuery::of).collect(),
        );
        for query in queries.into_iter().filter(|_| !times.is_empty()) {
            let query = SeriesQuery { at: Some(reading.at()), ..query.between(times.start, times.end) };
            let (sender, mut runs) = mpsc::unbounded_channel();
            let take = |run| sender.send(run).map_err(|_| crate::error::panicked());
            let mut visit = Box::pin(reading.client.visit_points::<Failure>(&table.name, &query, take));
            let mut is_done = false;
            // The read goes on only while no run waits, so the queue holds no more than the pages that have arrived.
            loop {
                let run = tokio::select! {
                    biased;
                    Some(run) = runs.recv(), if !is_done || !runs.is_empty() => run,
                    ended = &mut visit, if !is_done => {
                        is_done = ended.map(|()| true)?;
                        continue;
                    }
                    else => break,
                };
                for (time_us, values) in run.points.iter() {
                    let values: Row = values.iter().copied().map(Datum::Double).collect();
                    let row = vec![
                        text(&run.series),
                        Datum::Timestamp(time_us.cast_signed()),
                        values.first().cloned().unwrap_or_default(),
                        Datum::List(values),
                    ];
                    self.push(row, run.series.len()).await?;
                }
            }
        }
        Ok(())
    }

    async fn wide(&mut self, scan: &Scan, families: &Families) -> Result<()> {
        let Scan { table, reading, conditions, output, .. } = scan;
        let needs_cells = families.iter().any(|family| output.index_of(&family.name).is_ok());
        let filter = if needs_cells {
            Filter::CellsPerColumn(1)
        } else {
            Filter::Chain(vec![Filter::CellsPerRow(1), Filter::StripValue])
        };
        for range in key_ranges(table, conditions) {
            let read = ReadRows::default()
                .range(range.start().clone(), range.end().cloned())
                .filter(filter.clone())
                .at(reading.at());
            let mut rows = reading.client.wide(&table.name).scan(read)?;
            while let Some(ebla_wide::Row { key, cells, .. }) = rows.next_row().await? {
                let mut row = vec![text(&key), Datum::Bytes(key.to_vec().into())];
                for family in families.iter() {
                    let entries = cells.iter().filter(|cell| *cell.family == family.name).map(|cell| {
                        let sum = cell.value[..]
                            .try_into()
                            .ok()
                            .filter(|_| family.aggregate.is_some())
                            .map(i64::from_be_bytes);
                        Datum::List(vec![
                            printable(&cell.qualifier),
                            sum.map_or_else(
                                || printable(&cell.value),
                                |sum| Datum::Text(sum.to_string().into()),
                            ),
                        ])
                    });
                    row.push(Datum::List(entries.collect()));
                }
                self.push(row, cells.iter().map(|cell| size_of_val(cell) + cell.value.len()).sum()).await?;
            }
        }
        Ok(())
    }
}

fn text(bytes: &[u8]) -> Datum<'static> {
    String::from_utf8(bytes.to_vec()).map_or(Datum::Null, |text| Datum::Text(text.into()))
}

/// Text, or `\x` and hexadecimal digits.
fn printable(bytes: &[u8]) -> Datum<'static> {
    match text(bytes) {
        Datum::Text(text) if !text.contains('\0') => Datum::Text(text),
        _ => Datum::Text(output(&Datum::Bytes(bytes.into()), &Type::Bytea).into_owned().into()),
    }
}

/// The value of `op` on the first column in each alternative, if each has one.
fn compared(scan: &Scan, op: Operator) -> Option<BTreeSet<Bytes>> {
    let alternatives = alternatives(&scan.conditions, &|name| name == scan.table.columns[0].name);
    alternatives.iter().map(|all| all.iter().find(|comparison| comparison.op == op)?.bytes()).collect()
}

/// The only topics or series that the conditions allow.
fn names(scan: &Scan) -> Option<BTreeSet<Bytes>> {
    compared(scan, Operator::Eq)
}

fn prefix(scan: &Scan) -> Bytes {
    compared(scan, Operator::LikeMatch)
        .filter(|all| all.len() == 1)
        .and_then(|mut all| all.pop_first())
        .unwrap_or_default()
}

/// The microseconds that the conditions allow in a column.
fn times(scan: &Scan, column: usize) -> Range<u64> {
    let mut times = 0..u64::MAX;
    let [only] = &alternatives(&scan.conditions, &|name| name == scan.table.columns[column].name)[..] else {
        return times;
    };
    for comparison in only {
        let Datum::Timestamp(us) = comparison.value else { continue };
        let us = u64::try_from(us).unwrap_or(0);
        if matches!(comparison.op, Operator::Eq | Operator::Gt | Operator::GtEq) {
            times.start = times.start.max(us);
        }
        if matches!(comparison.op, Operator::Eq | Operator::Lt | Operator::LtEq) {
            times.end = times.end.min(us + 1);
        }
    }
    times
}
