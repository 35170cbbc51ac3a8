//! Runs functions with effects in PostgreSQL's order: row by row, and only for the rows that are demanded.
//!
//! DataFusion evaluates an expression for a whole batch before the next one. So an operator with an effect gets batches of
//! one row. Its plan is serial, and filters, projections and limits pass each row on before they ask for another.

use super::exec::{Batches, Running, evaluate};
use crate::expr::subplans::node::{Node, Step};
use crate::expr::trees::{has_effect, has_expr, one_row, runs_effects};
use crate::traversal::Tree as _;
use datafusion::arrow::array::UInt64Array;
use datafusion::arrow::compute::take_record_batch;
use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{Expr, LogicalPlan};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::sync::Arc;

/// Rewrites a node of an optimized plan. DataFusion would evaluate `VALUES` while it plans, once and column by column.
pub(crate) fn row_by_row(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    use LogicalPlan::{Aggregate, Extension, Filter, Projection, Values};
    let operator = |step, exprs, input| {
        Node::new(step, Vec::new(), exprs, vec![input]).map(|node| Transformed::yes(LogicalPlan::from(node)))
    };
    let repeats_effects = Node::of(&node).is_some_and(|it| it.repeats() && runs_effects(&it.inputs[1]));
    match &node {
        Values(rows) if has_expr(&node, Expr::is_volatile) => {
            operator(Step::Values(Arc::clone(&rows.schema)), rows.values.concat(), one_row())
        }
        Projection(_) | Filter(_) | Aggregate(_) | Extension(_)
            if repeats_effects || has_expr(&node, has_effect) =>
        {
            let mut of_first_input = Some(Step::RowByRow);
            node.map_children(|input| match of_first_input.take() {
                Some(step) => operator(step, Vec::new(), input),
                None => Ok(Transformed::no(input)),
            })
        }
        _ => Ok(Transformed::no(node)),
    }
}

/// Copies each row. Operators would count a slice at the size of the whole batch.
pub(super) fn single_rows(running: &Running) -> Result<Batches> {
    let batches = running.input()?.map_ok(|rows| {
        stream::iter(0..rows.num_rows() as u64)
            .map(move |row| -> Result<_> { Ok(take_record_batch(&rows, &UInt64Array::from(vec![row]))?) })
    });
    Ok(batches.try_flatten().boxed())
}

pub(super) fn rows_of_values(running: Arc<Running>, width: usize) -> Result<Batches> {
    let batches = running.input()?.map_ok(move |empty| {
        let running = Arc::clone(&running);
        stream::iter((0..running.exec.exprs.len()).step_by(width)).map(move |first| {
            running.output(evaluate(running.exec.exprs[first..][..width].iter(), &empty)?, 1)
        })
    });
    Ok(batches.try_flatten().boxed())
}
