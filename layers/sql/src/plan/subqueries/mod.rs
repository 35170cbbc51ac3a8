//! Subqueries and lateral joins. DataFusion never sees one.
//!
//! A subquery of a simple shape becomes a join. Any other becomes a *subplan*, which is planned once and runs for
//! each outer row. Its outer references are *parameters*. A plan with parameters must be serial.
//!
//! | File | What it holds |
//! |---|---|
//! | `lowering.rs`, `lifting.rs` | takes the subqueries out of each kind of node; out of an expression |
//! | `joins.rs` | the shapes that become joins |
//! | `apply.rs`, `lateral.rs` | runs a subplan for a value; for rows |
//! | `caching.rs`, `cache.rs` | finds the parts of a subplan that never change; keeps their rows |
//! | `row_by_row.rs` | gives functions with effects one row at a time |
//! | `exec.rs` | the operators in a physical plan |

mod apply;
mod cache;
mod caching;
mod exec;
mod joins;
mod lateral;
mod lifting;
mod lowering;
mod row_by_row;

pub(crate) use caching::add_caches;
pub(crate) use row_by_row::row_by_row;

use crate::error::Result;
use crate::traversal::transform_up_with_subqueries;
use datafusion::logical_expr::LogicalPlan;

/// Turns the subqueries of a bound plan into operators. It runs before DataFusion's analyzer.
pub(crate) fn plan(plan: LogicalPlan) -> Result<LogicalPlan> {
    let mut lowering = lowering::Lowering::default();
    Ok(transform_up_with_subqueries(plan, |node| lowering.visit(node))?.data)
}
