//! One of our aggregates as one of DataFusion's.

use super::accumulators::{Floats, States, Ungrouped};
use crate::expr::arrays::data_type;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::Result;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::format_state_name;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, GroupsAccumulator, Signature, Volatility,
};
use ebla_pgtypes::Context;
use ebla_pgtypes::aggregates::{Aggregate, Input};
use ebla_schema::Type;
use std::sync::Arc;

#[derive(PartialEq, Eq, Hash, Debug)]
pub(super) struct Function {
    aggregate: Arc<Aggregate>,
    /// It includes the types, so the optimizer does not take the function for DataFusion's.
    name: String,
    signature: Signature,
}

impl Function {
    pub(super) fn udf(aggregate: Aggregate) -> Arc<AggregateUDF> {
        let (name, signature) = (aggregate.to_string(), Signature::variadic_any(Volatility::Immutable));
        Arc::new(Self { aggregate: Arc::new(aggregate), name, signature }.into())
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
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(data_type(&self.aggregate.result))
    }

    fn state_fields(&self, call: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        let name = format_state_name(call.name, "state");
        Ok(vec![Field::new(name, data_type(&self.aggregate.partial_type()), true).into()])
    }

    fn accumulator(&self, _: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        Ok(match Floats::of(&self.aggregate) {
            Some(floats) => Box::new(Ungrouped(floats)),
            None => Box::new(Ungrouped(States::new(&self.aggregate))),
        })
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs<'_>) -> bool {
        true
    }

    fn create_groups_accumulator(&self, _: AccumulatorArgs<'_>) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(match Floats::of(&self.aggregate) {
            Some(floats) => Box::new(floats),
            None => Box::new(States::new(&self.aggregate)),
        })
    }
}
