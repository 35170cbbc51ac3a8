//! Subqueries and lateral joins.

use crate::error::Result;
use datafusion::logical_expr::LogicalPlan;

/// Turns the subqueries of a bound plan into operators. It runs before DataFusion's analyzer.
pub(crate) fn plan(plan: LogicalPlan) -> Result<LogicalPlan> {
    Ok(plan) // SKELETON
}
