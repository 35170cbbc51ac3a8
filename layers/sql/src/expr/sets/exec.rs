//! Computes the rows of set-returning functions on demand, batch by batch.

use super::ProjectSet;
use crate::expr::arrays::{Row, batch, data_type, rows};
use crate::expr::builder::Builder;
use crate::expr::typed::routine::Routine;
use crate::governor::memory::Charge;
use crate::governor::{checkpoint, memory, scratch, sizes};
use crate::limits::{BATCH_BYTES, BATCH_ROWS};
use datafusion::arrow::array::{Int64Array, RecordBatch, UInt64Array};
use datafusion::arrow::compute::take_arrays;
use datafusion::arrow::datatypes::{Fields, Schema, SchemaRef};
use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::ScalarUDFImpl;
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_plan::coop::make_cooperative;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties as _, Partitioning, PlanProperties,
    apply_expression_roots,
};
use ebla_pgtypes::Rows;
use ebla_schema::{ColumnSink as _, Datum};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::fmt;
use std::iter::{Fuse, from_fn};
use std::sync::Arc;

#[derive(Clone, Debug)]
struct ProjectSetExec {
    input: Arc<dyn ExecutionPlan>,
    routines: Arc<[Routine]>,
    arguments: Vec<Arc<dyn PhysicalExpr>>,
    properties: Arc<PlanProperties>,
}

impl ProjectSet {
    pub(crate) fn physical(
        &self,
        input: Arc<dyn ExecutionPlan>,
        arguments: Vec<Arc<dyn PhysicalExpr>>,
    ) -> Arc<dyn ExecutionPlan> {
        let fields: Fields = input.schema().fields().iter().chain(&self.added).cloned().collect();
        let properties = properties(&input, Arc::new(Schema::new(fields)));
        Arc::new(ProjectSetExec { input, routines: Arc::clone(&self.routines), arguments, properties })
    }
}

fn properties(input: &Arc<dyn ExecutionPlan>, schema: SchemaRef) -> Arc<PlanProperties> {
    let partitions = Partitioning::UnknownPartitioning(input.output_partitioning().partition_count());
    let order = EquivalenceProperties::new_with_orderings(schema, input.output_ordering().cloned());
    Arc::new(PlanProperties::new(order, partitions, input.pipeline_behavior(), input.boundedness()))
}

impl DisplayAs for ProjectSetExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "ProjectSet: {}",
            self.routines.iter().map(ScalarUDFImpl::name).collect::<Vec<_>>().join(", ")
        )
    }
}

impl ExecutionPlan for ProjectSetExec {
    fn name(&self) -> &str {
        "ProjectSet"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        vec![false]
    }

    fn apply_expressions(
        &self,
        visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        apply_expression_roots(&self.arguments, visit)
    }

    fn with_new_children(
        self: Arc<Self>,
        mut inputs: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let input = inputs.remove(0);
        Ok(Arc::new(Self { properties: properties(&input, self.schema()), input, ..Self::clone(&self) }))
    }

    fn execute(&self, partition: usize, task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let plan = Arc::new(self.clone());
        let batches = self.input.execute(partition, task)?.map(move |input| -> Result<_> {
            let mut expansion = Expansion::new(Arc::clone(&plan), input?)?;
            Ok(stream::iter(from_fn(move || expansion.next_batch().map_err(Into::into).transpose())))
        });
        Ok(make_cooperative(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches.try_flatten()))))
    }
}

/// The state within one batch of the input.
struct Expansion {
    plan: Arc<ProjectSetExec>,
    input: RecordBatch,
    /// The arguments of the rows that have not begun.
    pending: std::vec::IntoIter<Row>,
    /// The remaining results of the current row and their memory, for each routine.
    results: Vec<(Fuse<Rows>, Option<Charge>)>,
    ordinal: i64,
    /// Each result repeats the current row.
    row_bytes: usize,
    /// That of the arguments.
    _memory: Charge,
}

impl Expansion {
    fn new(plan: Arc<ProjectSetExec>, input: RecordBatch) -> crate::error::Result<Self> {
        let arguments =
            plan.arguments.iter().map(|argument| argument.evaluate(&input)?.into_array(input.num_rows()));
        let arguments = arguments.collect::<Result<Vec<_>>>()?;
        let _memory = Charge::of(sizes::of_rows(&arguments, 0..input.num_rows()), &memory())?;
        let pending = rows(&arguments, input.num_rows())?.into_iter();
        Ok(Self { plan, input, pending, results: Vec::new(), ordinal: 0, row_bytes: 0, _memory })
    }

    fn row(&self) -> usize {
        self.input.num_rows() - self.pending.len() - 1
    }

    /// Calls the routines with the arguments of the next row.
    fn begin(&mut self, mut arguments: &[Datum<'_>]) -> crate::error::Result<()> {
        self.results.clear();
        for routine in &*self.plan.routines {
            let (own, rest) = arguments.split_at(routine.types.len());
            self.results.push((routine.rows(own)?.fuse(), scratch::take()));
            arguments = rest;
        }
        (self.ordinal, self.row_bytes) =
            (0, sizes::of_rows(self.input.columns(), self.row()..self.row() + 1));
        Ok(())
    }

    /// Writes the next result of each routine to `values`. False at the end of the input.
    fn advance(&mut self, values: &mut Row) -> crate::error::Result<bool> {
        loop {
            checkpoint()?;
            let mut has_result = false;
            for (value, (results, _)) in values.iter_mut().zip(&mut self.results) {
                let next = results.next().transpose()?;
                has_result |= next.is_some();
                value.set(next.unwrap_or_default());
            }
            if has_result {
                self.ordinal += 1;
                return Ok(true);
            }
            let Some(arguments) = self.pending.next() else { return Ok(false) };
            self.begin(&arguments)?;
        }
    }

    fn next_batch(&mut self) -> crate::error::Result<Option<RecordBatch>> {
        let mut builders: Vec<_> =
            self.plan.routines.iter().map(|it| Builder::new(&data_type(&it.result), 0)).collect();
        let (mut values, mut sources, mut ordinals, mut bytes) =
            (vec![Datum::Null; builders.len()], Vec::new(), Vec::new(), 0);
        while sources.len() < BATCH_ROWS && bytes < BATCH_BYTES && self.advance(&mut values)? {
            bytes += self.row_bytes + sizes::of_values(&values);
            builders.iter_mut().zip(&mut values).for_each(|(builder, value)| builder.push(value));
            sources.push(self.row() as u64);
            ordinals.push(self.ordinal);
        }
        let (count, schema) = (sources.len(), self.plan.schema());
        let mut columns = take_arrays(self.input.columns(), &UInt64Array::from(sources), None)?;
        for builder in builders {
            columns.push(builder.finish()?);
        }
        if columns.len() < schema.fields().len() {
            columns.push(Arc::new(Int64Array::from(ordinals)));
        }
        (count > 0).then(|| batch(&schema, columns, count)).transpose()
    }
}
