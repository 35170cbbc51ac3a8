//! The first stage of a fragment: it decodes, filters and computes batch by batch.

use super::decoder::{Counts, Decoder, Records};
use super::{Fragment, Term};
use crate::error::{Result, unsupported};
use crate::expr::arrays::batch;
use crate::expr::functions::physical;
use crate::plan::optimizer::effects::{lazy_condition, lazy_value};
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::{Field, Schema as ArrowSchema, SchemaRef};
use datafusion::common::DFSchema;
use datafusion::logical_expr::Expr;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr_common::utils::evaluate_expressions_to_arrays;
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
        let exprs: Option<Vec<_>> = fragment.terms().map(Term::expr).collect();
        let mut exprs = exprs.ok_or_else(|| unsupported("this fragment"))?;
        let names: HashSet<_> =
            exprs.iter().flat_map(Expr::column_refs).map(|column| column.name.as_str()).collect();
        let decoder = Decoder::new(fragment.layout.clone(), schema, |name| names.contains(name));
        let input = DFSchema::try_from(Arc::clone(&decoder.output))?;
        let filters = exprs.drain(..fragment.filters.len()).map(|it| physical(&lazy_condition(it)?, &input));
        let filters = filters.collect::<Result<_>>()?;
        let computed = exprs.into_iter().map(|it| physical(&lazy_value(it)?, &input));
        let computed: Vec<_> = computed.collect::<Result<_>>()?;
        let fields = computed
            .iter()
            .enumerate()
            .map(|(place, expr)| Ok(Field::new(place.to_string(), expr.data_type(&decoder.output)?, true)));
        let schema = Arc::new(ArrowSchema::new(fields.collect::<Result<Vec<_>>>()?));
        Ok(Self { fragment: fragment.clone(), decoder, filters, computed, schema })
    }

    pub(crate) fn compute(&self, records: Records<'_>, counts: &mut Counts) -> Result<RecordBatch> {
        let decoded = self.decoder.batch(records, counts)?;
        let kept = self.filters.iter().try_fold(decoded, |rows, filter| batch_filter(&rows, filter))?;
        batch(&self.schema, evaluate_expressions_to_arrays(&self.computed, &kept)?, kept.num_rows())
    }
}
