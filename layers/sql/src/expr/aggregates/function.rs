//! One of our aggregates as one of DataFusion's.

use super::accumulators::{Ungrouped, grouped};
use crate::expr::arrays::data_type;
use crate::expr::functions::ANY_ARGUMENTS;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::Result;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::format_state_name;
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, GroupsAccumulator, Signature};
use ebla_pgtypes::Context;
use ebla_pgtypes::aggregates::{Aggregate, Input};
use ebla_schema::Type;
use std::sync::Arc;

#[derive(PartialEq, Eq, Hash, Debug)]
pub(super) struct Function {
    aggregate: Arc<Aggregate>,
    /// It includes the types, so the optimizer does not take the function for DataFusion's.
    name: String,
}

impl Function {
    pub(super) fn udf(aggregate: Aggregate) -> Arc<AggregateUDF> {
        Arc::new(Self { name: aggregate.to_string(), aggregate: Arc::new(aggregate) }.into())
    }

    /// An aggregate whose result has the type of its argument.
    pub(super) fn closed(
        name: &str,
        kind: &Type,
        context: &Arc<Context>,
    ) -> ebla_pgtypes::Result<Arc<AggregateUDF>> {
        Aggregate::new(name, vec![kind.clone()], kind.clone(), Input::Unsorted, Arc::clone(context))
            .map(Self::udf)
    }
}

/// None for an aggregate of DataFusion.
pub(crate) fn own_aggregate(function: &AggregateUDF) -> Option<&Aggregate> {
    function.inner().downcast_ref::<Function>().map(|function| &*function.aggregate)
}

impl AggregateUDFImpl for Function {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &ANY_ARGUMENTS
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(data_type(&self.aggregate.result))
    }

    fn state_fields(&self, call: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        let name = format_state_name(call.name, "state");
        Ok(vec![Field::new(name, data_type(&self.aggregate.partial_type()), true).into()])
    }

    fn accumulator(&self, _: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        Ok(Box::new(Ungrouped(grouped(&self.aggregate))))
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs<'_>) -> bool {
        true
    }

    fn create_groups_accumulator(&self, _: AccumulatorArgs<'_>) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(grouped(&self.aggregate) as Box<dyn GroupsAccumulator>)
    }
}
