//! Wraps each operator of a finished plan. Every batch passes a checkpoint, is measured, and is split if it is too long.

use super::batching::{BATCHING, Batching};
use super::joins::{BUILD, Forecast};
use super::memory::Charge;
use super::{checkpoint, checkpoints, lock, memory, scratch, sizes};
use datafusion::arrow::array::{RecordBatch, UInt64Array};
use datafusion::arrow::compute::take_record_batch;
use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::execution_plan::replace_children_if_necessary;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::metrics::MetricsSet;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use futures::{StreamExt as _, stream};
use std::any::Any;
use std::fmt;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};

/// A window concatenates its input, and so holds it twice.
const WINDOW_COPIES: usize = 2;

type Plan = Arc<dyn ExecutionPlan>;

/// What an operator has read and not yet returned, for each partition of the plan.
type Backlog = Arc<[AtomicUsize]>;

/// How an operator takes memory for its input that DataFusion does not count.
#[derive(Clone, Debug)]
enum Reader {
    /// It repeats the rows of each side, and collects a full batch. The backlog is in bytes.
    Join(Arc<Mutex<Forecast>>, Backlog),
    /// It may repeat a value of the outer row for each row of a subplan.
    Subplan,
    /// The backlog is in rows.
    Window(Backlog),
    /// It collects a full batch for each partition.
    Repartition,
    Other,
}

impl Reader {
    fn of(plan: &dyn ExecutionPlan) -> Self {
        let backlog =
            || (0..plan.properties().partitioning.partition_count()).map(|_| AtomicUsize::new(0)).collect();
        if let Some(forecast) = Forecast::of(plan) {
            Self::Join(Arc::new(Mutex::new(forecast)), backlog())
        } else if plan.is::<WindowAggExec>() || plan.is::<BoundedWindowAggExec>() {
            Self::Window(backlog())
        } else if plan.is::<RepartitionExec>() {
            Self::Repartition
        } else if plan.children().len() == 2 && !plan.is::<UnionExec>() {
            Self::Subplan
        } else {
            Self::Other
        }
    }

    /// Notes that the operator has returned a batch of so many rows.
    fn release(&self, partition: usize, rows: usize) {
        match self {
            Self::Join(_, backlog) => backlog[partition].store(0, Relaxed),
            Self::Window(backlog) => {
                _ = backlog[partition].try_update(Relaxed, Relaxed, |held| Some(held.saturating_sub(rows)));
            }
            Self::Subplan | Self::Repartition | Self::Other => {}
        }
    }
}

/// It takes the place of its operator, so `EXPLAIN` does not show it.
#[derive(Clone, Debug)]
struct Guard {
    operator: Plan,
    batching: Arc<Batching>,
    /// The operator itself, as a reader of its inputs.
    own: Reader,
    /// The operator above, and which of its inputs this is.
    reader: Reader,
    side: usize,
}

pub(crate) fn guarded(plan: Plan, batching: &Arc<Batching>) -> Result<Plan> {
    wrap(plan, batching, Reader::Other, 0)
}

fn wrap(plan: Plan, batching: &Arc<Batching>, reader: Reader, side: usize) -> Result<Plan> {
    checkpoint()?;
    let plan = match plan.downcast_ref::<FilterExec>() {
        // It then returns what passes of each batch, and collects no rows.
        Some(filter) => Arc::new(filter.with_batch_size(1)?),
        None => checkpoints::in_join(plan)?,
    };
    let own = Reader::of(&*plan);
    let inputs = (plan.children().into_iter().enumerate())
        .map(|(side, input)| wrap(Arc::clone(input), batching, own.clone(), side));
    let operator = replace_children_if_necessary(Arc::clone(&plan), inputs.collect::<Result<_>>()?)?;
    Ok(Arc::new(Guard { operator, batching: Arc::clone(batching), own, reader, side }))
}

impl Guard {
    fn around(&self, operator: Plan) -> Plan {
        Arc::new(Self { operator, ..self.clone() })
    }
}

impl DisplayAs for Guard {
    fn fmt_as(&self, format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.operator.fmt_as(format, f)
    }
}

impl ExecutionPlan for Guard {
    fn name(&self) -> &str {
        self.operator.name()
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.operator.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        self.operator.children()
    }

    fn metrics(&self) -> Option<MetricsSet> {
        self.operator.metrics()
    }

    fn apply_expressions(
        &self,
        visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.operator.apply_expressions(visit)
    }

    fn with_new_children(self: Arc<Self>, inputs: Vec<Plan>) -> Result<Plan> {
        Ok(self.around(replace_children_if_necessary(Arc::clone(&self.operator), inputs)?))
    }

    fn reset_state(self: Arc<Self>) -> Result<Plan> {
        Ok(self.around(Arc::clone(&self.operator).reset_state()?))
    }

    fn with_new_state(&self, state: Arc<dyn Any + Send + Sync>) -> Option<Plan> {
        Some(self.around(self.operator.with_new_state(state)?))
    }

    fn execute(&self, partition: usize, task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        self.own.release(partition, usize::MAX);
        if let (Reader::Join(forecast, _), BUILD, 0) = (&self.reader, self.side, partition) {
            lock(forecast).restart();
        }
        let batches = self.operator.execute(partition, task)?;
        let (schema, charge) = (batches.schema(), Charge::to(&memory()));
        let (rest, total, recent) = Default::default();
        let mut output = Output { guard: self.clone(), partition, batches, rest, total, recent, charge };
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, stream::poll_fn(move |cx| output.poll(cx)))))
    }
}

#[derive(Default)]
struct Volume {
    rows: usize,
    bytes: usize,
}

/// The batches of one partition of an operator.
struct Output {
    guard: Guard,
    partition: usize,
    batches: SendableRecordBatchStream,
    /// What is left of a batch that was too long.
    rest: Option<RecordBatch>,
    total: Volume,
    /// The last batches, which the reader may combine into one.
    recent: Volume,
    charge: Charge,
}

impl Output {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<RecordBatch>>> {
        scratch::release();
        let next = match self.rest.take() {
            Some(rest) => Some(self.split(&rest)?),
            None => {
                let batching = Arc::clone(&self.guard.batching);
                match ready!(BATCHING.sync_scope(batching, || self.batches.poll_next_unpin(cx))?) {
                    Some(long) if long.num_rows() > self.guard.batching.rows => Some(self.split(&long)?),
                    other => other,
                }
            }
        };
        scratch::release();
        checkpoint().map_err(datafusion::common::DataFusionError::from)?;
        Poll::Ready(next.map(|rows| Ok(self.measure(&rows).map(|()| rows)?)))
    }

    /// Copies the first rows. Operators would count a slice at the size of the whole batch.
    fn split(&mut self, long: &RecordBatch) -> Result<RecordBatch> {
        let count = long.num_rows().min(self.guard.batching.rows);
        self.rest = (count < long.num_rows()).then(|| long.slice(count, long.num_rows() - count));
        Ok(take_record_batch(long, &UInt64Array::from_iter_values(0..count as u64))?)
    }

    fn measure(&mut self, batch: &RecordBatch) -> crate::error::Result<()> {
        let (Guard { batching, own, reader, side, .. }, rows) = (&self.guard, batch.num_rows());
        let bytes = sizes::of_rows(batch.columns(), 0..rows);
        if self.recent.rows >= batching.rows {
            self.recent = Volume::default();
        }
        for volume in [&mut self.total, &mut self.recent] {
            volume.rows += rows;
            volume.bytes += bytes;
        }
        batching.check(self.recent.bytes, self.recent.rows)?;
        own.release(self.partition, rows);
        let hold = |backlog: &Backlog, more| backlog[self.partition].fetch_add(more, Relaxed) + more;
        match reader {
            Reader::Window(backlog) => {
                let row_bytes = self.total.bytes / self.total.rows.max(1);
                self.charge.resize(WINDOW_COPIES * hold(backlog, rows) * row_bytes)?;
            }
            Reader::Join(forecast, backlog) => {
                let mut forecast = lock(forecast);
                let more = forecast.read(*side, batch, self.total.rows, batching)?;
                if *side != BUILD {
                    // The backlog includes the pairs that the join's condition has rejected.
                    let (_, most) = forecast.worst_batch(batching);
                    self.charge.resize(hold(backlog, more).min(most))?;
                }
            }
            Reader::Subplan if *side == 0 => {
                batching.check(batching.rows * batching.wide_bytes(batch, 0..rows), batching.rows)?;
            }
            Reader::Repartition => self.charge.resize(self.recent.bytes)?,
            Reader::Subplan | Reader::Other => {}
        }
        Ok(self.charge.check(bytes)?)
    }
}
