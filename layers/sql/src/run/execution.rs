//! Optimizes and executes the plans of a statement. A plan reads with the [`Reading`] that the run has when the plan starts.

use super::Run;
use super::fast_path::{gives_up, pipeline};
use super::read::pushdown::{push_down, sees_order};
use super::read::{AnyOrder, Reading};
use crate::catalog::table::Content;
use crate::error::Result;
use crate::expr::arrays::{Row, rows};
use crate::expr::trees::any_node;
use crate::governor::batching::Batching;
use crate::governor::guard::guarded;
use crate::governor::lock;
use crate::plan::extensions::physical_planner;
use chrono::DateTime;
use datafusion::arrow::array::RecordBatch;
use datafusion::execution::memory_pool::MemoryConsumer;
use datafusion::execution::{SendableRecordBatchStream, SessionState, TaskContext};
use datafusion::logical_expr::{LogicalPlan, Sort};
use datafusion::physical_plan::display::DisplayableExecutionPlan;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{ExecutionPlan, execute_stream};
use datafusion::physical_planner::PhysicalPlanner as _;
use ebla_client::internal::ReadPin;
use ebla_client::{Hlc, v1};
use futures::future::BoxFuture;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::sync::Arc;
use std::task::Poll;

/// A physical plan, with its memory and temporary files.
struct Executable {
    plan: Arc<dyn ExecutionPlan>,
    task: Arc<TaskContext>,
    batching: Arc<Batching>,
}

impl Run {
    /// The engine's state, in which `now()` is the timestamp.
    fn state(&self, is_parallel: bool) -> SessionState {
        let mut state = self.engine.state(is_parallel).clone();
        state.mark_start_execution();
        state.execution_props_mut().query_execution_start_time =
            DateTime::from_timestamp_millis(self.time_ms());
        state
    }

    pub(crate) fn optimize(&self, plan: &LogicalPlan) -> Result<LogicalPlan> {
        Ok(self.state(false).optimize(&crate::plan::subqueries::plan(plan.clone())?)?)
    }

    fn physical<'a>(
        &'a self,
        plan: &'a LogicalPlan,
        batching: Option<Arc<Batching>>,
    ) -> BoxFuture<'a, Result<Executable>> {
        use LogicalPlan::{Aggregate, Join, MaterializedCte, Window};
        Box::pin(async move {
            let plan = self.optimize(plan)?;
            let plan = if self.reading.pushes_down { push_down(plan, &self.reading)? } else { plan };
            let plan = crate::plan::optimizer::finish(plan)?;
            // A serial plan keeps the order of the keys.
            let is_parallel = any_node(&plan, |node| matches!(node, Join(_) | Aggregate(_) | Window(_)));
            let holds_rows = is_parallel
                || any_node(&plan, |node| {
                    matches!(node, LogicalPlan::Sort(Sort { fetch: None, .. }) | MaterializedCte(_))
                });
            let is_parallel = is_parallel && !crate::plan::optimizer::must_be_serial(&plan);
            let mut state = self.state(is_parallel);
            let batching = batching.map_or_else(|| Batching::of(&plan, self.engine.query_bytes), Ok)?;
            if batching.rows != state.config().batch_size() {
                *state.config_mut() = state.config().clone().with_batch_size(batching.rows);
            }
            if is_parallel && !any_node(&plan, sees_order) {
                state.config_mut().set_extension(Arc::new(AnyOrder));
            }
            let is_encrypted = self.tables().any(|table| table.is_encrypted())
                || self.views().iter().any(|view| view.table.spec.is_some_and(|spec| spec.encrypted));
            let task = self.engine.task(&state, holds_rows && !is_encrypted)?;
            let planner = physical_planner(Arc::<Reading>::clone(&self.reading));
            let plan = planner.create_physical_plan(&plan, &state).await?;
            Ok(Executable { plan: guarded(plan, &batching)?, task, batching })
        })
    }

    /// Pins all its tables, because a plan may come to one long after it has begun.
    fn pin_tables(&self) -> Vec<ReadPin> {
        let (Reading { client, progress, .. }, at) = (&*self.reading, self.reading.at());
        let stored =
            self.tables().filter(|table| at != Hlc::MIN && matches!(table.content, Content::Tablets));
        stored.map(|table| ReadPin::with_progress(client, &table.name, at, progress.clone())).collect()
    }

    /// Runs a plan up to its first batch. It starts again if it needs shorter batches.
    async fn start(&self, plan: LogicalPlan) -> Result<(Executable, SendableRecordBatchStream)> {
        let (mut batching, mut pins) = (None, self.pin_tables());
        loop {
            let attempt = self.physical(&plan, batching).await?;
            let batches = execute_stream(Arc::clone(&attempt.plan), Arc::clone(&attempt.task))?;
            let schema = batches.schema();
            let mut batches = batches.try_filter(|batch| std::future::ready(batch.num_rows() > 0)).fuse();
            let first = batches.next().await;
            batching = attempt.batching.retry();
            if batching.is_none() {
                let unpin = stream::poll_fn(move |_| {
                    pins.clear();
                    Poll::Ready(None)
                });
                let batches =
                    RecordBatchStreamAdapter::new(schema, stream::iter(first).chain(batches).chain(unpin));
                return Ok((attempt, Box::pin(batches)));
            }
        }
    }

    pub(crate) async fn stream(&self, plan: LogicalPlan) -> Result<SendableRecordBatchStream> {
        Ok(self.start(plan).await?.1)
    }

    /// All rows of a plan. They count against the statement's memory.
    pub(crate) async fn collect(&self, plan: LogicalPlan) -> Result<Vec<Row>> {
        if let Some(path) = &self.reading.fast_path {
            return pipeline::collect(self, path, &plan).await;
        }
        self.collect_from(plan, |_| Ok(0)).await
    }

    /// The same with the planner, without the rows that `skip` counts at the start of each batch.
    pub(super) async fn collect_from(
        &self,
        plan: LogicalPlan,
        mut skip: impl FnMut(&RecordBatch) -> Result<usize>,
    ) -> Result<Vec<Row>> {
        let (Executable { task, .. }, mut batches) = self.start(plan).await?;
        let (memory, mut all) = (MemoryConsumer::new("result").register(task.memory_pool()), Vec::new());
        while let Some(batch) = batches.try_next().await? {
            let skipped = skip(&batch)?;
            let batch = batch.slice(skipped, batch.num_rows() - skipped);
            for column in batch.columns() {
                memory.try_grow(column.to_data().get_slice_memory_size()?)?;
            }
            all.extend(rows(batch.columns(), batch.num_rows())?);
        }
        Ok(all)
    }

    /// The text of `EXPLAIN`. With more than `fast_rows`, the statement leaves the fast path.
    pub(crate) async fn explain(
        &self,
        plan: LogicalPlan,
        analyzes: bool,
        fast_rows: usize,
    ) -> Result<String> {
        if let Some(path) = &self.reading.fast_path {
            // Only a run shows whether a statement stays on this path. That has no effect, and reads little.
            if self.collect(plan).await?.len() > fast_rows {
                return Err(gives_up());
            }
            path.confirm(&self.reading.client, 0).await?;
            let steps = path.steps.iter().flat_map(|steps| lock(steps).clone());
            let steps: String =
                steps.flat_map(|(step, details)| ["  ".to_owned(), step, details, "\n".to_owned()]).collect();
            return Ok(format!(
                "FastPath\n{steps}{}",
                if analyzes { self.statistics() } else { String::new() }
            ));
        }
        if !analyzes {
            let plan = self.physical(&plan, None).await?.plan;
            return Ok(DisplayableExecutionPlan::new(&*plan).indent(false).to_string());
        }
        let (Executable { plan, .. }, mut batches) = self.start(plan).await?;
        while batches.try_next().await?.is_some() {}
        Ok(format!("{}{}", DisplayableExecutionPlan::with_metrics(&*plan).indent(false), self.statistics()))
    }

    fn statistics(&self) -> String {
        let v1::QuerySummary { rows_read, rows_sent, notes, .. } = self.reading.summary().clone();
        let notes: String = notes.iter().flat_map(|note| ["\nNote: ", note]).collect();
        format!("Tablets: rows_read={rows_read}, rows_sent={rows_sent}{notes}")
    }
}
