//! Outer references, and the parameters that replace them in a subplan.

use crate::expr::trees::{any_node, contains, has_expr, localized, replace, rewrite_exprs};
use crate::governor::lock;
use crate::traversal::Tree as _;
use datafusion::arrow::array::new_null_array;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::TransformedResult as _;
use datafusion::common::{DFSchema, Result, ScalarValue, internal_err};
use datafusion::logical_expr::{
    ColumnarValue, Expr, LogicalPlan, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
    lit,
};
use std::sync::{Arc, Mutex};

/// A function without arguments, whose result is set before each run of its subplan.
#[derive(Clone, Debug)]
pub(crate) struct Parameter {
    name: String,
    kind: DataType,
    signature: Signature,
    value: Arc<Mutex<Option<ScalarValue>>>,
}

impl Parameter {
    pub(crate) fn of(expr: &Expr) -> Option<&Self> {
        let Expr::ScalarFunction(call) = expr else { return None };
        call.func.inner().downcast_ref()
    }

    pub(crate) fn set(&self, value: ScalarValue) {
        *lock(&self.value) = Some(value);
    }

    fn get(&self) -> Option<ScalarValue> {
        lock(&self.value).clone()
    }
}

identified_by!(Parameter, |it| &it.name, Arc::as_ptr(&it.value));

impl ScalarUDFImpl for Parameter {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.kind.clone())
    }

    fn should_evaluate_const(&self, _: &[&ScalarValue]) -> bool {
        false
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        match self.get() {
            // DataFusion takes an item of an IN list for a constant if it gives a scalar for no rows.
            _ if call.number_rows == 0 => Ok(new_null_array(&self.kind, 0).into()),
            Some(value) => Ok(value.into()),
            None => internal_err!("an outer reference stands where a constant is needed"),
        }
    }
}

/// Whether an expression can differ between the runs of its subplan.
pub(crate) fn has_parameter(expr: &Expr) -> bool {
    contains(expr, |part| Parameter::of(part).is_some())
}

/// An expression with the current values of its parameters.
pub(crate) fn with_values(expr: Expr) -> Result<Expr> {
    replace(expr, |part| Parameter::of(part)?.get().map(lit)).data()
}

pub(crate) fn is_correlated(plan: &LogicalPlan) -> bool {
    any_node(plan, |node| has_expr(node, Expr::contains_outer))
}

/// Whether a plan has an outer reference to one of these columns.
pub(crate) fn refers_to(plan: &LogicalPlan, outer: &DFSchema) -> bool {
    let is_to =
        |part: &Expr| matches!(part, Expr::OuterReferenceColumn(_, column) if outer.has_column(column));
    any_node(plan, |node| has_expr(node, |expr| contains(expr, is_to)))
}

/// Turns these columns into outer references.
pub(crate) fn correlated(expr: Expr, outer: &DFSchema) -> Result<Expr> {
    replace(expr, |part| {
        let column = part.try_as_col()?;
        let field = outer.field(outer.maybe_index_of_column(column)?);
        Some(Expr::OuterReferenceColumn(Arc::clone(field), column.clone()))
    })
    .data()
}

/// Replaces all outer references of a plan. Returns the parameters, and the argument of each on the rows of `outer`.
pub(crate) fn parameterized(
    plan: LogicalPlan,
    outer: &DFSchema,
) -> Result<(LogicalPlan, Vec<Parameter>, Vec<Expr>)> {
    let (mut parameters, mut references) = (Vec::new(), Vec::new());
    let mut call = |part: &Expr| {
        let Expr::OuterReferenceColumn(field, column) = part else { return None };
        let place = references.iter().position(|known| known == part).unwrap_or(references.len());
        if place == references.len() {
            references.push(part.clone());
            parameters.push(Parameter {
                name: format!("${column}"),
                kind: field.data_type().clone(),
                signature: Signature::nullary(Volatility::Stable),
                value: Arc::default(),
            });
        }
        Some(ScalarUDF::from(parameters[place].clone()).call(Vec::new()))
    };
    let plan = plan.transform_up(|node| {
        rewrite_exprs(node, |expr| replace(expr, &mut call))?.map_data(LogicalPlan::recompute_schema)
    })?;
    let arguments = references.into_iter().map(|reference| localized(reference, outer));
    Ok((plan.data, parameters, arguments.collect::<Result<_>>()?))
}
