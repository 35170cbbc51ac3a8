//! Avoids the shapes that DataFusion plans in cubic or exponential time, without a checkpoint.

use crate::expr::functions::packed_keys;
use crate::expr::trees::{contains, depth, filter, has_expr, rewrite_exprs, size};
use crate::limits::{COPIED_NODES_MAX, FACTORS_MAX, MERGED_DEPTH_MAX, SORT_KEYS_MAX};
use crate::traversal::{Tree as _, map_expressions};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator, SortExpr, lit, try_cast};

/// Whether an expression with inlined columns may replace the original.
pub(super) fn may_replace(inlined: &Expr, original: &Expr) -> bool {
    !inlined.is_volatile()
        && size(inlined) <= COPIED_NODES_MAX.max(size(original))
        && depth(inlined) <= MERGED_DEPTH_MAX.max(depth(original))
}

/// The simplifier factors the operands of `OR`, and rebuilds each conjunction as a chain. A cast hides a long one.
pub(super) fn hide_long_factors(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let is_long = |expr: &Expr| split_conjunction(expr).len() > FACTORS_MAX;
    let has_long = |expr: &Expr| matches!(expr, Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) if is_long(left) || is_long(right));
    if !has_expr(&node, |expr| contains(expr, has_long)) {
        return Ok(Transformed::no(node));
    }
    let hide = |operand| Ok(Transformed::yes(try_cast(operand, DataType::Boolean)));
    rewrite_exprs(node, |expr| {
        expr.transform_up(
            |part| if has_long(&part) { part.map_children(hide) } else { Ok(Transformed::no(part)) },
        )
    })
}

/// DataFusion merges adjacent projections at any depth. A filter keeps them apart.
pub(super) fn separate_projections(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let (mut depths, mut below) = (Vec::new(), &node);
    while let LogicalPlan::Projection(projection) = below {
        depths.push(projection.expr.iter().map(depth).max().unwrap_or(0));
        below = &projection.input;
    }
    match depths[..] {
        [own @ (1..), ..] if depths.iter().sum::<usize>() > MERGED_DEPTH_MAX.max(own) => {
            node.map_children(|input| filter(input, [lit(true)]).map(Transformed::yes))
        }
        _ => Ok(Transformed::no(node)),
    }
}

/// Hides long conditions and long lists of keys from the analysis of the physical planner.
pub(super) fn hide_long_lists(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    match node {
        LogicalPlan::Filter(ref filter) if size(&filter.predicate) > COPIED_NODES_MAX => {
            map_expressions(node, |condition| Ok(Transformed::yes(condition.is_true())))
        }
        LogicalPlan::Sort(mut sort) => {
            shorten(&mut sort.expr);
            Ok(Transformed::yes(LogicalPlan::Sort(sort)))
        }
        LogicalPlan::Window(_) => rewrite_exprs(node, |expr| expr.transform_up(shorten_window)),
        _ => Ok(Transformed::no(node)),
    }
}

fn shorten_window(expr: Expr) -> Result<Transformed<Expr>> {
    let Expr::WindowFunction(mut call) = expr else { return Ok(Transformed::no(expr)) };
    let mut partition = call.params.partition_by.iter().map(|key| key.clone().sort(true, false)).collect();
    shorten(&mut partition);
    call.params.partition_by = partition.into_iter().map(|key| key.expr).collect();
    shorten(&mut call.params.order_by);
    Ok(Transformed::yes(Expr::WindowFunction(call)))
}

fn shorten(keys: &mut Vec<SortExpr>) {
    if keys.len() > SORT_KEYS_MAX {
        let rest = keys.split_off(SORT_KEYS_MAX - 1);
        keys.push(packed_keys(rest).sort(true, false));
    }
}
