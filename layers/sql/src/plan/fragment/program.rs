//! The first stage of a fragment: it decodes, filters and computes batch by batch.

use super::decoder::{Counts, Decoder, Records};
use super::{Fragment, Term};
use crate::error::{Result, unsupported};
use crate::expr::arrays::batch;
use crate::plan::optimizer::effects::{lazy_condition, lazy_value};
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::{Field, Schema as ArrowSchema, SchemaRef};
use datafusion::common::DFSchema;
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::execution_props::ExecutionProps;
use datafusion::physical_expr::{PhysicalExpr, create_physical_expr};
use datafusion::physical_plan::filter::batch_filter;
use ebla_schema::Schema;
use std::collections::HashSet;
use std::sync::Arc;

#[derive(Debug)]
pub(crate) struct Program {
    pub(super) fragment: Fragment,
    pub(crate) decoder: Decoder,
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
        let decoder = Decoder::new(fragment.layout.clone(), schema, |name| names.contains(name));
        let (input, props) = (DFSchema::try_from(Arc::clone(&decoder.output))?, ExecutionProps::new());
        let mut filters = exprs
            .into_iter()
            .enumerate()
            .map(
                |(place, expr)| {
                    if place < fragment.filters.len() { lazy_condition(expr) } else { lazy_value(expr) }
                },
            )
            .map(|expr| create_physical_expr(&expr?, &input, &props, &Default::default()))
            .collect::<Result<Vec<_>, _>>()?;
        let computed = filters.split_off(fragment.filters.len());
        let fields = computed
            .iter()
            .enumerate()
            .map(|(place, expr)| Ok(Field::new(place.to_string(), expr.data_type(&decoder.output)?, true)));
        let schema = Arc::new(ArrowSchema::new(fields.collect::<Result<Vec<_>>>()?));
        Ok(Self { fragment: fragment.clone(), decoder, filters, computed, schema })
    }

    pub(crate) fn compute(&self, records: Records<'_>, counts: &mut Counts) -> Result<RecordBatch> {
        let kept = self
            .filters
            .iter()
            .try_fold(self.decoder.batch(records, counts)?, |rows, filter| batch_filter(&rows, filter))?;
        let columns = self.computed.iter().map(|expr| expr.evaluate(&kept)?.into_array(kept.num_rows()));
        batch(&self.schema, columns.collect::<Result<_, _>>()?, kept.num_rows())
    }
}
