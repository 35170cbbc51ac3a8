//! A fragment that is ready to run: it decodes, filters and computes batch by batch, and then groups or sorts.

use super::decoder::Decoder;
use super::{Fragment, Term};
use crate::arrays::batch;
use crate::error::{Result, unsupported};
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::compute::SortOptions;
use datafusion::arrow::datatypes::{Field, Schema as ArrowSchema, SchemaRef};
use datafusion::common::DFSchema;
use datafusion::datasource::memory::MemorySourceConfig;
use datafusion::execution::TaskContext;
use datafusion::functions_aggregate::{
    count::count_udaf,
    min_max::{max_udaf, min_udaf},
    sum::sum_udaf,
};
use datafusion::logical_expr::execution_props::ExecutionProps;
use datafusion::logical_expr::{AggregateUDF, Expr};
use datafusion::physical_expr::aggregate::AggregateExprBuilder;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{LexOrdering, PhysicalExpr, PhysicalSortExpr, create_physical_expr};
use datafusion::physical_plan::aggregates::{AggregateExec, AggregateMode, PhysicalGroupBy};
use datafusion::physical_plan::filter::batch_filter;
use datafusion::physical_plan::sorts::sort::SortExec;
use ebla_client::v1;
use ebla_schema::Schema;
use std::collections::HashSet;
use std::sync::{Arc, LazyLock};

/// The aggregates that a fragment computes in part.
pub(crate) fn aggregate_function(name: &str) -> Option<Arc<AggregateUDF>> {
    [count_udaf(), sum_udaf(), min_udaf(), max_udaf()].into_iter().find(|function| function.name() == name)
}

/// It has no memory limit, because the input of a call is bounded.
static CONTEXT: LazyLock<Arc<TaskContext>> = LazyLock::new(Arc::default);

#[derive(Debug)]
pub(crate) struct Program {
    fragment: Fragment,
    decoder: Decoder,
    filters: Vec<Arc<dyn PhysicalExpr>>,
    computed: Vec<Arc<dyn PhysicalExpr>>,
    schema: SchemaRef,
}

impl Program {
    pub(crate) fn new(fragment: &Fragment, schema: Option<Arc<Schema>>) -> Result<Self> {
        let exprs: Vec<_> = fragment
            .terms()
            .map(Term::expr)
            .collect::<Option<_>>()
            .ok_or_else(|| unsupported("this fragment"))?;
        let names: HashSet<_> =
            exprs.iter().flat_map(Expr::column_refs).map(|column| column.name.as_str()).collect();
        let decoder = Decoder::new(schema, |name| names.contains(name));
        let (input, props) = (DFSchema::try_from(Arc::clone(&decoder.output))?, ExecutionProps::new());
        let mut filters = exprs
            .iter()
            .map(|expr| create_physical_expr(expr, &input, &props, &Default::default()))
            .collect::<Result<Vec<_>, _>>()?;
        let computed = filters.split_off(fragment.filters.len());
        let fields = computed
            .iter()
            .enumerate()
            .map(|(place, expr)| Ok(Field::new(place.to_string(), expr.data_type(&decoder.output)?, true)));
        let schema = Arc::new(ArrowSchema::new(fields.collect::<Result<Vec<_>>>()?));
        Ok(Self { fragment: fragment.clone(), decoder, filters, computed, schema })
    }

    /// The first stage, for one batch of rows.
    pub(crate) fn compute(&self, rows: &[v1::Row], misfits: &mut u64) -> Result<RecordBatch> {
        let kept = self
            .filters
            .iter()
            .try_fold(self.decoder.batch(rows, misfits)?, |rows, filter| batch_filter(&rows, filter))?;
        let columns = self.computed.iter().map(|expr| expr.evaluate(&kept)?.into_array(kept.num_rows()));
        batch(&self.schema, columns.collect::<Result<_, _>>()?, kept.num_rows())
    }

    /// The second stage, for all batches of a call. It never waits.
    pub(crate) async fn reduce(&self, mut batches: Vec<RecordBatch>) -> Result<Vec<RecordBatch>> {
        batches.retain(|batch| batch.num_rows() > 0);
        let Fragment { columns, aggregates, order, limit, .. } = &self.fragment;
        let column = |place: usize| Arc::new(Column::new(&place.to_string(), place)) as Arc<dyn PhysicalExpr>;
        let input = || {
            MemorySourceConfig::try_new_exec(std::slice::from_ref(&batches), Arc::clone(&self.schema), None)
        };
        let run = |plan| datafusion::physical_plan::collect(plan, Arc::clone(&CONTEXT));
        if let Some(aggregates) = aggregates.as_ref().filter(|_| !batches.is_empty()) {
            let keys = PhysicalGroupBy::new_single(
                (0..columns.len()).map(|place| (column(place), place.to_string())).collect(),
            );
            let mut functions = Vec::new();
            for ((name, _), place) in aggregates.iter().zip(columns.len()..) {
                let function = AggregateExprBuilder::new(
                    aggregate_function(name).ok_or_else(|| unsupported(name))?,
                    vec![column(place)],
                );
                functions.push(Arc::new(
                    function.schema(Arc::clone(&self.schema)).alias(place.to_string()).build()?,
                ));
            }
            let plan = AggregateExec::try_new(
                AggregateMode::Single,
                keys,
                functions,
                vec![None; aggregates.len()],
                input()?,
                Arc::clone(&self.schema),
            )?;
            return Ok(run(Arc::new(plan)).await?);
        }
        let keys = order.iter().zip(columns.len()..);
        let keys = keys.map(|(order, place)| {
            PhysicalSortExpr::new(column(place), SortOptions::new(order.descending, order.nulls_first))
        });
        let limit =
            limit.filter(|limit| (1..batches.iter().map(RecordBatch::num_rows).sum()).contains(limit));
        if let Some(keys) = LexOrdering::new(keys).filter(|_| limit.is_some()) {
            batches = run(Arc::new(SortExec::new(keys, input()?).with_fetch(limit))).await?;
        }
        let output: Vec<_> = (0..columns.len()).collect();
        Ok(batches.iter().map(|batch| batch.project(&output)).collect::<Result<_, _>>()?)
    }
}
