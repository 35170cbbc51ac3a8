//! The result of a statement.

use super::monitor::activity::Activity;
use super::monitor::statistics::Meter;
use super::read::Reading;
use super::statement::{Idle, Running};
use crate::error::{Failure, Result};
use crate::expr::arrays::{Row, rows};
use crate::governor::memory::Charge;
use crate::governor::threads::blocking_if;
use crate::governor::{memory, sizes};
use crate::limits::{BATCH_ROWS, INLINE_VALUE_BYTES};
use datafusion::arrow::array::RecordBatch;
use datafusion::execution::SendableRecordBatchStream;
use ebla_client::{Error, v1};
use ebla_pgtypes::{Context, Interrupt};
use ebla_schema::Column;
use futures::TryStreamExt as _;
use std::sync::Arc;
use tokio::sync::{mpsc, oneshot, watch};

/// The result of a statement. Dropping it stops the statement and its fragments.
#[derive(Default)]
pub struct Answer {
    /// Such as `SELECT` or `CREATE TABLE`.
    pub command: &'static str,
    /// Empty if the statement returns no rows.
    pub columns: Arc<[Column]>,
    /// Rows that it wrote or deleted.
    pub changed: Option<u64>,
    /// What its values are printed with.
    pub context: Arc<Context>,
    /// Why the statement had no effect.
    pub warning: Option<Error>,
    ready: std::vec::IntoIter<Row>,
    rest: Rest,
    producer: Option<Running<()>>,
    /// How many rows the caller has asked for, if the statement must not compute any in advance.
    demand: Option<watch::Sender<usize>>,
    received: usize,
    /// That of the rows that are ready.
    memory: Option<Arc<Charge>>,
    reading: Option<Arc<Reading>>,
    /// Keeps a request in `pg_stat_activity` until its last row.
    _activity: Option<Arc<Activity>>,
    /// Until the statement has produced its last row.
    meter: Option<Box<Meter>>,
}

/// Some rows of a batch, and the memory of the whole batch.
type Slice = (RecordBatch, Arc<Charge>);

#[derive(Default)]
enum Rest {
    #[default]
    None,
    Planned(SendableRecordBatchStream),
    Running(mpsc::Receiver<Slice>),
}

impl Answer {
    pub(crate) fn done(command: &'static str) -> Self {
        Self { command, ..Self::default() }
    }

    pub(crate) fn of(command: &'static str, columns: impl Into<Arc<[Column]>>, rows: Vec<Row>) -> Self {
        Self { columns: columns.into(), ready: rows.into_iter(), ..Self::done(command) }
    }

    pub(crate) fn streaming(columns: Vec<Column>, batches: SendableRecordBatchStream) -> Self {
        Self { rest: Rest::Planned(batches), ..Self::of("SELECT", columns, Vec::new()) }
    }

    pub(crate) fn on_demand(self) -> Self {
        Self { demand: Some(watch::Sender::new(0)), ..self }
    }

    /// Those that are ready.
    pub(crate) fn into_rows(self) -> Vec<Row> {
        self.ready.collect()
    }

    pub(crate) fn with_changed(self, rows: usize) -> Self {
        Self { changed: Some(rows as u64), ..self }
    }

    pub(crate) fn with_context(self, context: Arc<Context>) -> Self {
        Self { context, ..self }
    }

    pub(crate) fn with_activity(self, activity: Option<Arc<Activity>>) -> Self {
        Self { _activity: activity, ..self }
    }

    /// The measurement ends here, unless more rows are to come.
    pub(crate) fn measure(&mut self, mut meter: Meter) {
        meter.rows = self.changed.unwrap_or(self.ready.len() as u64);
        if matches!(self.rest, Rest::Running(_)) {
            meter.pause();
            self.meter = Some(Box::new(meter));
        }
    }

    pub(crate) fn with_warning(self, warning: Option<Failure>) -> Self {
        Self { warning: warning.map(Error::from), ..self }
    }

    pub(crate) fn with_statistics(self, reading: &Arc<Reading>) -> Self {
        Self { reading: Some(Arc::clone(reading)), ..self }
    }

    /// The last rows are printed after the statement has ended.
    pub(crate) fn detached(mut self) -> Self {
        let context = Arc::make_mut(&mut self.context);
        (context.interrupt, context.effects) = (Interrupt::default(), None);
        self
    }

    /// Sends the answer to its caller, and then its rows.
    pub(crate) async fn deliver(mut self, caller: oneshot::Sender<Self>, idle: Idle) -> Result<()> {
        self = self.detached();
        let Rest::Planned(mut batches) = std::mem::take(&mut self.rest) else {
            _ = caller.send(self);
            return Ok(());
        };
        let (mut demand, mut sent) = (self.demand.as_ref().map(watch::Sender::subscribe), 0);
        // Without a receiver, the statement is stopped.
        let (sender, receiver) = mpsc::channel(1);
        _ = caller.send(Self { rest: Rest::Running(receiver), ..self });
        loop {
            if let Some(demand) = &mut demand {
                idle.send_replace(true);
                if demand.wait_for(|wanted| *wanted > sent).await.is_err() {
                    return Ok(());
                }
                idle.send_replace(false);
            }
            let Some(batch) = batches.try_next().await? else { return Ok(()) };
            sent += batch.num_rows();
            let (count, bytes) = (batch.num_rows(), sizes::of_rows(batch.columns(), 0..batch.num_rows()));
            let charge = Arc::new(Charge::of(bytes, &memory())?);
            let step = (INLINE_VALUE_BYTES * count / bytes.max(1)).clamp(1, BATCH_ROWS);
            for start in (0..count).step_by(step) {
                if let Err(full) =
                    sender.try_send((batch.slice(start, step.min(count - start)), Arc::clone(&charge)))
                {
                    idle.send_replace(true);
                    _ = sender.send(full.into_inner()).await;
                    idle.send_replace(false);
                }
            }
        }
    }

    pub(crate) fn produced_by(self, producer: Running<()>) -> Self {
        Self { producer: Some(producer), ..self }
    }

    /// Runs `print` on a row. Other tasks do not wait for a large one.
    pub fn printing<T>(row: &Row, print: impl FnOnce() -> T) -> T {
        blocking_if(sizes::of_values(row) > INLINE_VALUE_BYTES, print)
    }

    /// The next row.
    ///
    /// # Errors
    /// When the statement fails while it runs.
    pub async fn next_row(&mut self) -> Result<Option<Row>, Error> {
        if self.ready.len() == 0
            && let Some((batch, charge)) = self.next_measured_slice().await?
        {
            let (columns, count) = (batch.columns(), batch.num_rows());
            let is_large = sizes::of_rows(columns, 0..count) > 2 * INLINE_VALUE_BYTES;
            self.ready = blocking_if(is_large, || rows(columns, count))?.into_iter();
            (self.memory, self.received) = (Some(charge), self.received + count);
        }
        Ok(self.ready.next())
    }

    /// The time between two calls is the caller's.
    async fn next_measured_slice(&mut self) -> Result<Option<Slice>> {
        self.meter.iter_mut().for_each(|meter| meter.resume());
        let slice = self.next_slice().await;
        match (&slice, self.meter.take()) {
            (Ok(Some((batch, _))), Some(mut meter)) => {
                meter.rows += batch.num_rows() as u64;
                meter.pause();
                self.meter = Some(meter);
            }
            (Err(failure), Some(meter)) => meter.fail(&failure.error),
            (Ok(None), _) | (_, None) => {}
        }
        slice
    }

    async fn next_slice(&mut self) -> Result<Option<Slice>> {
        let Rest::Running(slices) = &mut self.rest else { return Ok(None) };
        self.demand.iter().for_each(|demand| _ = demand.send_replace(self.received + 1));
        if self.memory.take().is_some() && !slices.is_empty() {
            tokio::task::yield_now().await;
        }
        if let Some(producer) = &mut self.producer {
            let ended = tokio::select! {
                biased;
                Some(slice) = slices.recv() => return Ok(Some(slice)),
                ended = producer.end() => ended,
            };
            self.producer = None;
            ended?;
        }
        Ok(slices.try_recv().ok())
    }

    /// The timestamp, the token of the next page and the statistics. They are complete after the last row.
    #[must_use]
    pub fn summary(&self) -> v1::QuerySummary {
        let read = self.reading.as_ref().map(|reading| reading.summary().clone()).unwrap_or_default();
        let misfits =
            format!("{} rows have a field that does not fit its column, and was read as NULL", read.misfits);
        let notes = read.notes.into_iter().chain((read.misfits > 0).then_some(misfits)).collect();
        v1::QuerySummary { command: self.command.to_owned(), changed: self.changed, notes, ..read }
    }
}
