//! The result of a statement.

use crate::arrays::{Row, rows};
use crate::error::{Failure, Result, panicked};
use crate::limits::BATCH_ROWS;
use crate::read::Reading;
use datafusion::arrow::array::RecordBatch;
use datafusion::common::runtime::SpawnedTask;
use datafusion::execution::SendableRecordBatchStream;
use ebla_client::{Error, v1};
use ebla_pgtypes::Context;
use ebla_schema::Column;
use futures::TryStreamExt as _;
use std::sync::Arc;
use tokio::sync::mpsc;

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
    pub(crate) context: Arc<Context>,
    /// Why the statement had no effect.
    pub warning: Option<Error>,
    ready: std::vec::IntoIter<Row>,
    rest: Rest,
    reading: Option<Arc<Reading>>,
}

#[derive(Default)]
enum Rest {
    #[default]
    None,
    Planned(SendableRecordBatchStream),
    Running(mpsc::Receiver<RecordBatch>, SpawnedTask<Result<()>>),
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

    pub(crate) fn with_context(self, context: Arc<Context>) -> Self {
        Self { context, ..self }
    }

    pub(crate) fn with_warning(self, warning: Option<Failure>) -> Self {
        Self { warning: warning.map(Error::from), ..self }
    }

    pub(crate) fn with_statistics(self, reading: &Arc<Reading>) -> Self {
        Self { reading: Some(Arc::clone(reading)), ..self }
    }

    /// Runs the plan in a task until `interruption`. So a caller that does not read holds nothing beyond that.
    pub(crate) fn start(mut self, interruption: impl Future<Output = Failure> + Send + 'static) -> Self {
        let Rest::Planned(mut batches) = std::mem::take(&mut self.rest) else { return self };
        let (sender, receiver) = mpsc::channel(1);
        let produce = async move {
            while let Some(batch) = batches.try_next().await? {
                for start in (0..batch.num_rows()).step_by(BATCH_ROWS) {
                    // Without a receiver, this task is cancelled.
                    let _ = sender.send(batch.slice(start, BATCH_ROWS.min(batch.num_rows() - start))).await;
                }
            }
            Ok(())
        };
        let task = SpawnedTask::spawn(async {
            tokio::select! {
                ended = produce => ended,
                failure = interruption => Err(failure),
            }
        });
        Self { rest: Rest::Running(receiver, task), ..self }
    }

    /// The next row.
    ///
    /// # Errors
    /// When the statement fails while it runs.
    pub async fn next_row(&mut self) -> Result<Option<Row>, Error> {
        if self.ready.len() == 0
            && let Rest::Running(batches, _) = &mut self.rest
        {
            if let Some(batch) = batches.recv().await {
                self.ready = rows(batch.columns(), batch.num_rows())?.into_iter();
            } else if let Rest::Running(_, task) = std::mem::take(&mut self.rest) {
                task.join().await.map_err(|_| panicked())??;
            }
        }
        Ok(self.ready.next())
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
