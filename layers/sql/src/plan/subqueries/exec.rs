//! The operators of subqueries in a physical plan.

use super::apply::{Memo, apply};
use super::cache::{Cache, cached};
use super::caching::is_volatile;
use super::lateral::{lateral, slice};
use super::row_by_row::{rows_of_values, single_rows};
use crate::expr::arrays::batch;
use crate::expr::subplans::node::{Node, Step};
use crate::expr::subplans::recursion::Seen;
use crate::expr::trees::reads_work_table;
use crate::plan::extensions::{Plan, Storage, one_partition};
use datafusion::arrow::array::{ArrayRef, RecordBatch};
use datafusion::arrow::compute::filter_record_batch;
use datafusion::catalog::Session;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result, ScalarValue, Statistics};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::UserDefinedLogicalNodeCore as _;
use datafusion::physical_expr::{PhysicalExpr, create_physical_expr};
pub(super) use datafusion::physical_expr_common::utils::evaluate_expressions_to_arrays as evaluate;
use datafusion::physical_plan::coop::make_cooperative;
use datafusion::physical_plan::execution_plan::reset_plan_states;
use datafusion::physical_plan::statistics::ChildStats;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, Distribution, ExecutionPlan, InputDistributionRequirements, PlanProperties,
    StatisticsArgs, apply_expression_roots, execute_stream,
};
use futures::StreamExt as _;
use futures::stream::BoxStream;
use std::fmt;
use std::sync::Arc;
use tokio::sync::Mutex;

pub(super) type Batches = BoxStream<'static, Result<RecordBatch>>;

#[derive(Clone, Debug)]
pub(super) struct NodeExec {
    pub(super) node: Arc<Node>,
    pub(super) exprs: Vec<Arc<dyn PhysicalExpr>>,
    pub(super) inputs: Vec<Plan>,
    /// Why the rows of the subplan can change while its parameters do not.
    pub(super) is_volatile: bool,
    reads_work_table: bool,
    /// Both outlast a run of an enclosing subplan.
    pub(super) memo: Arc<Mutex<Memo>>,
    pub(super) cache: Arc<Mutex<Cache>>,
    pub(super) storage: Arc<dyn Storage>,
    properties: Arc<PlanProperties>,
}

impl Node {
    pub(crate) fn physical(
        &self,
        inputs: &[Plan],
        session: &dyn Session,
        storage: Arc<dyn Storage>,
    ) -> Result<Plan> {
        let (schema, props) = (self.inputs[0].schema(), session.execution_props());
        let exprs =
            self.exprs.iter().map(|expr| create_physical_expr(expr, schema, props, &Default::default()));
        Ok(Arc::new(NodeExec {
            node: Arc::new(self.clone()),
            exprs: exprs.collect::<Result<_>>()?,
            inputs: inputs.to_vec(),
            is_volatile: self.inputs.get(1).is_some_and(|subplan| is_volatile(subplan)),
            reads_work_table: self.inputs.get(1).is_some_and(|subplan| reads_work_table(subplan)),
            memo: Arc::default(),
            cache: Arc::default(),
            storage,
            properties: one_partition(Arc::clone(self.schema.inner()), None),
        }))
    }
}

/// One execution of an operator.
pub(super) struct Running {
    pub(super) exec: NodeExec,
    pub(super) task: Arc<TaskContext>,
}

impl Running {
    pub(super) fn input(&self) -> Result<SendableRecordBatchStream> {
        execute_stream(Arc::clone(&self.exec.inputs[0]), Arc::clone(&self.task))
    }

    /// The values of the parameters for each of these rows.
    pub(super) fn arguments(&self, rows: &RecordBatch) -> Result<Vec<ArrayRef>> {
        evaluate(self.exec.exprs.iter().take(self.exec.node.parameters.len()), rows)
    }

    /// Starts the subplan. The stream of its last run must have been dropped.
    pub(super) async fn subplan(&self, arguments: &[ScalarValue]) -> Result<SendableRecordBatchStream> {
        tokio::task::coop::consume_budget().await;
        let NodeExec { node, inputs, .. } = &self.exec;
        node.parameters.iter().zip(arguments).for_each(|(parameter, value)| parameter.set(value.clone()));
        let plan = Arc::clone(&inputs[1]);
        execute_stream(if node.repeats() { reset_plan_states(plan)? } else { plan }, Arc::clone(&self.task))
    }

    pub(super) fn output(&self, columns: Vec<ArrayRef>, rows: usize) -> Result<RecordBatch> {
        Ok(batch(&self.exec.schema(), columns, rows)?)
    }
}

/// A copy of one row, which holds on to no other.
pub(super) fn values(columns: &[ArrayRef], row: usize) -> Result<Vec<ScalarValue>> {
    columns.iter().map(|column| Ok(ScalarValue::try_from_array(column, row)?.compacted())).collect()
}

impl DisplayAs for NodeExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.node.fmt_for_explain(f)
    }
}

impl ExecutionPlan for NodeExec {
    fn name(&self) -> &str {
        self.node.name()
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        self.inputs.iter().collect()
    }

    fn input_distribution_requirements(&self) -> InputDistributionRequirements {
        InputDistributionRequirements::new(vec![Distribution::SinglePartition; self.inputs.len()])
    }

    fn apply_expressions(
        &self,
        visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        apply_expression_roots(&self.exprs, visit)
    }

    fn with_new_children(self: Arc<Self>, inputs: Vec<Plan>) -> Result<Plan> {
        let memo = if self.reads_work_table { Arc::default() } else { Arc::clone(&self.memo) };
        Ok(Arc::new(Self { inputs, memo, ..Arc::unwrap_or_clone(self) }))
    }

    fn execute(&self, _: usize, task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let running = Arc::new(Running { exec: self.clone(), task });
        let batches = match self.node.step {
            Step::Apply { test, .. } => apply(running, test)?,
            Step::Lateral { is_outer } => lateral(running, is_outer)?,
            Step::Slice => slice(running),
            Step::RowByRow => single_rows(&running)?,
            Step::Values(ref schema) => rows_of_values(running, schema.fields().len())?,
            Step::Cache { .. } => cached(running),
            Step::Unique { ref seen, is_first } => {
                if is_first {
                    seen.clear();
                }
                unique(seen.clone(), running)?
            }
        };
        // The columns of an input may not be nullable.
        let schema = self.schema();
        let batches = batches
            .map(move |rows| rows.and_then(|it| Ok(batch(&schema, it.columns().to_vec(), it.num_rows())?)));
        Ok(make_cooperative(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches))))
    }

    fn child_stats_requests(&self, _: Option<usize>) -> Vec<ChildStats> {
        self.inputs.iter().map(|_| ChildStats::At(None)).collect()
    }

    fn statistics_from_inputs(
        &self,
        inputs: &[Arc<Statistics>],
        _: &StatisticsArgs,
    ) -> Result<Arc<Statistics>> {
        let rows = inputs.first().map(|input| input.num_rows.to_inexact()).unwrap_or_default();
        Ok(Arc::new(Statistics::new_unknown(&self.schema()).with_num_rows(rows)))
    }
}

/// The rows of a recursive query's term that have new keys.
fn unique(seen: Seen, running: Arc<Running>) -> Result<Batches> {
    let batches = running.input()?.map(move |rows| -> Result<RecordBatch> {
        let rows = rows?;
        let keys = running.exec.exprs[0].evaluate(&rows)?.into_array(rows.num_rows())?;
        Ok(filter_record_batch(&rows, &seen.insert(&keys, running.task.memory_pool())?)?)
    });
    Ok(batches.boxed())
}
