//! Set-returning functions as an operator.

use crate::error::{Result, unsupported};
use crate::typed::{Bound, Typer};
use datafusion::logical_expr::LogicalPlan;

/// Repeats each row of `input` for the results of `calls`, which advance together. Shorter results end in NULLs.
///
/// The output has the input's columns, an unqualified column of the given name for each call, and then a `bigint`
/// that counts from 1 if `ordinality` names one. A scalar function has one result.
pub(crate) fn expand(
    _: &Typer,
    _input: LogicalPlan,
    _calls: Vec<(String, Bound)>,
    _ordinality: Option<String>,
) -> Result<LogicalPlan> {
    Err(unsupported("SKELETON"))
}
