//! Keeps errors out of operands that are not reached.
//!
//! DataFusion evaluates both operands of `AND` and `OR` for a whole batch. Only `CASE` skips rows, so
//! `x <> 0 AND 1 / x > 0` becomes a `CASE`.

use crate::expr::trees::{any_node, contains, filter, has_expr, rewrite_exprs, size};
use crate::expr::typed::routine::{Action, Routine};
use crate::limits::COPIED_NODES_MAX;
use crate::traversal::{Tree as _, map_expressions};
use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::utils::split_binary_owned;
use datafusion::logical_expr::{BinaryExpr, Case, Expr, LogicalPlan, Operator, binary_expr, case, lit};
use ebla_pgtypes::{Coercion, coercion};

/// Functions and operators that accept all arguments, unless their result overflows.
const TOTAL: &str = "+ - * || ~~ !~~ ~~* !~~* = <> < <= > >= -> ->> abs add coalesce get_field length lower \
    multiply row_key subtract summand upper";

/// Whether an expression can fail for another reason than an overflow.
pub(crate) fn may_fail(expr: &Expr) -> bool {
    contains(expr, |part| match (Routine::of(part), part) {
        (Some((Routine { action: Action::Key, .. }, _)), _) => false,
        (Some((Routine { action: Action::Cast, types, result, .. }, _)), _) => {
            types.iter().any(|from| coercion(from, result) != Some(Coercion::Implicit))
        }
        (_, Expr::ScalarFunction(call)) => {
            !call.args.is_empty() && !TOTAL.split(' ').any(|it| it == call.name())
        }
        _ => false,
    })
}

/// Whether an expression can fail at all.
pub(super) fn has_call(expr: &Expr) -> bool {
    contains(expr, |part| matches!(part, Expr::ScalarFunction(call) if !call.args.is_empty()))
}

/// DataFusion moves the sort of a window below a join, where its keys meet rows that the join drops. A filter stops it.
pub(super) fn sort_after_joins(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let is_join = |plan: &LogicalPlan| matches!(plan, LogicalPlan::Join(_));
    if matches!(node, LogicalPlan::Window(_)) && has_expr(&node, may_fail) && any_node(&node, is_join) {
        return node.map_children(|input| filter(input, [lit(true)]).map(Transformed::yes));
    }
    Ok(Transformed::no(node))
}

pub(super) fn short_circuit(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    match node {
        // A fragment does this at the leader.
        LogicalPlan::TableScan(_) => Ok(Transformed::no(node)),
        LogicalPlan::Filter(_) => map_expressions(node, |expr| lazy_condition(expr).map(Transformed::yes)),
        LogicalPlan::Join(mut join) => {
            join.filter = join.filter.map(lazy_condition).transpose()?;
            rewrite_exprs(LogicalPlan::Join(join), value).data().map(Transformed::yes)
        }
        _ => rewrite_exprs(node, value),
    }
}

/// An expression that is true for the same rows, and evaluates only the operands that it needs.
pub(crate) fn lazy_condition(expr: Expr) -> Result<Expr> {
    let op = match expr {
        Expr::IsTrue(inner) => return lazy_condition(*inner).map(Expr::is_true),
        Expr::BinaryExpr(ref both) if is_eager(&expr) => both.op,
        _ => return lazy_value(expr),
    };
    let (decides, mut branches) = (op == Operator::Or, Vec::new());
    for operand in split_binary_owned(expr, op) {
        let holds = lazy_condition(operand)?;
        branches.push((Box::new(if decides { holds } else { holds.is_not_true() }), Box::new(lit(decides))));
    }
    Ok(Expr::Case(Case::new(None, branches, Some(Box::new(lit(!decides))))))
}

/// The same for an expression whose value counts.
pub(crate) fn lazy_value(expr: Expr) -> Result<Expr> {
    value(expr).data()
}

/// Whether it is an `AND` or an `OR` in which a later operand can fail.
fn is_eager(expr: &Expr) -> bool {
    matches!(expr, Expr::BinaryExpr(BinaryExpr { left, op: Operator::And | Operator::Or, right })
        if has_call(right) || is_eager(left))
}

fn value(expr: Expr) -> Result<Transformed<Expr>> {
    match expr {
        Expr::Case(mut case) if case.expr.is_none() => {
            for (condition, result) in &mut case.when_then_expr {
                **condition = lazy_condition(std::mem::take(condition))?;
                **result = lazy_value(std::mem::take(result))?;
            }
            case.else_expr = case.else_expr.map(|rest| lazy_value(*rest).map(Box::new)).transpose()?;
            Ok(Transformed::yes(Expr::Case(case)))
        }
        Expr::BinaryExpr(BinaryExpr { left, op: op @ (Operator::And | Operator::Or), right })
            if has_call(&right) =>
        {
            let (left, right) = (lazy_value(*left)?, lazy_value(*right)?);
            if size(&right) > COPIED_NODES_MAX {
                return Ok(Transformed::yes(binary_expr(left, op, right)));
            }
            let (decides, if_null) =
                (op == Operator::Or, binary_expr(right.clone(), op, lit(ScalarValue::Boolean(None))));
            case(left)
                .when(lit(decides), lit(decides))
                .when(lit(!decides), right)
                .otherwise(if_null)
                .map(Transformed::yes)
        }
        _ => expr.map_children(value),
    }
}
