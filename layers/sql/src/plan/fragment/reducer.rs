//! The second stage of a fragment: it groups or sorts the batches of one call. It never waits.

use super::Fragment;
use crate::error::{Result, panicked, unsupported};
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::compute::SortOptions;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::datasource::memory::MemorySourceConfig;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::aggregate::AggregateExprBuilder;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{LexOrdering, PhysicalExpr, PhysicalSortExpr};
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode, PhysicalGroupBy};
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::{PartitionStream, StreamingTableExec};
use datafusion::physical_plan::{ExecutionPlan as _, collect};
use futures::channel::mpsc::{UnboundedReceiver, UnboundedSender, unbounded};
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use std::sync::{Arc, LazyLock, Mutex};

/// It has no memory limit, because the input of a call is bounded.
static CONTEXT: LazyLock<Arc<TaskContext>> = LazyLock::new(Arc::default);

/// The input and the output of a running aggregation.
type Grouping = (UnboundedSender<RecordBatch>, SendableRecordBatchStream);

#[derive(Default)]
pub(crate) struct Reducer {
    held: Vec<RecordBatch>,
    grouping: Option<Grouping>,
}

impl Reducer {
    /// Aggregates take a batch at once, while it is in the CPU's cache.
    pub(crate) fn push(&mut self, fragment: &Fragment, batch: RecordBatch) -> Result<()> {
        if batch.num_rows() == 0 {
            return Ok(());
        }
        if fragment.aggregates.is_none() {
            self.held.push(batch);
            return Ok(());
        }
        let (input, output) = match &mut self.grouping {
            Some(grouping) => grouping,
            none => none.insert(grouping(fragment, batch.schema_ref())?),
        };
        input.unbounded_send(batch).map_err(|_| panicked())?;
        self.held.extend(output.next().now_or_never().flatten().transpose()?);
        Ok(())
    }

    pub(crate) async fn finish(self, fragment: &Fragment) -> Result<Vec<RecordBatch>> {
        let (Self { mut held, grouping }, Fragment { columns, order, limit, .. }) = (self, fragment);
        if let Some((input, output)) = grouping {
            drop(input);
            held.extend(output.try_collect::<Vec<_>>().await?);
            return Ok(held);
        }
        let keys = order.iter().zip(columns.len()..).map(|(order, place)| {
            PhysicalSortExpr::new(column(place), SortOptions::new(order.descending, order.nulls_first))
        });
        let limit = limit.filter(|limit| (1..held.iter().map(RecordBatch::num_rows).sum()).contains(limit));
        if let Some(keys) = LexOrdering::new(keys).filter(|_| limit.is_some()) {
            let input =
                MemorySourceConfig::try_new_exec(std::slice::from_ref(&held), held[0].schema(), None)?;
            held =
                collect(Arc::new(SortExec::new(keys, input).with_fetch(limit)), Arc::clone(&CONTEXT)).await?;
        }
        let output: Vec<_> = (0..columns.len()).collect();
        Ok(held.iter().map(|batch| batch.project(&output)).collect::<Result<_, _>>()?)
    }
}

fn column(place: usize) -> Arc<dyn PhysicalExpr> {
    Arc::new(Column::new(&place.to_string(), place))
}

fn grouping(Fragment { columns, aggregates, .. }: &Fragment, schema: &SchemaRef) -> Result<Grouping> {
    let keys = PhysicalGroupBy::new_single(
        (0..columns.len()).map(|place| (column(place), place.to_string())).collect(),
    );
    let mut functions = Vec::new();
    for ((partial, _), place) in aggregates.iter().flatten().zip(columns.len()..) {
        let function =
            partial.function(schema.field(place).data_type()).ok_or_else(|| unsupported(partial))?;
        let function = AggregateExprBuilder::new(function, vec![column(place)]).schema(Arc::clone(schema));
        functions.push(Arc::new(function.alias(place.to_string()).build()?));
    }
    let ((sender, receiver), filters) = (unbounded(), vec![None; functions.len()]);
    let channel = Arc::new(Channel(Arc::clone(schema), Mutex::new(Some(receiver))));
    let input =
        Arc::new(StreamingTableExec::try_new(Arc::clone(schema), vec![channel], None, [], false, None)?);
    let plan =
        AggregateExec::try_new(AggregateMode::Single, keys, functions, filters, input, Arc::clone(schema))?;
    Ok((sender, plan.execute(0, Arc::clone(&CONTEXT))?))
}

/// A channel as the input of a plan that runs once.
#[derive(Debug)]
struct Channel(SchemaRef, Mutex<Option<UnboundedReceiver<RecordBatch>>>);

impl PartitionStream for Channel {
    fn schema(&self) -> &SchemaRef {
        &self.0
    }

    fn execute(&self, _: Arc<TaskContext>) -> SendableRecordBatchStream {
        let batches = stream::iter(self.1.lock().ok().and_then(|mut receiver| receiver.take())).flatten();
        Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.0), batches.map(Ok)))
    }
}
