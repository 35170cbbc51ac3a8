//! Simplifies conditions.

use crate::expr::trees::replace;
use crate::governor::checkpoint;
use datafusion::common::{DFSchema, DFSchemaRef, Result, ScalarValue};
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::{Expr, lit};
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use std::sync::Arc;

pub(crate) fn simplified(expr: Expr, schema: &DFSchemaRef) -> Result<Expr> {
    checkpoint()?;
    ExprSimplifier::new(SimplifyContext::builder().with_schema(Arc::clone(schema)).build()).simplify(expr)
}

/// Whether a condition is the constant false or NULL.
pub(super) fn never_holds(condition: &Expr) -> bool {
    condition.as_literal().is_some_and(|value| *value != ScalarValue::Boolean(Some(true)))
}

/// Whether a condition on `schema` drops every row whose columns of `side` are all NULL.
pub(super) fn rejects_nulls(condition: &Expr, side: &DFSchema, schema: &DFSchemaRef) -> bool {
    let null = |part: &Expr| {
        let field = side.field(side.maybe_index_of_column(part.try_as_col()?)?);
        ScalarValue::try_new_null(field.data_type()).ok().map(lit)
    };
    replace(condition.clone(), null).is_ok_and(|padded| {
        padded.transformed && simplified(padded.data, schema).is_ok_and(|result| never_holds(&result))
    })
}
