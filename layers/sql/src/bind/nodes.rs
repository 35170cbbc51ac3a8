//! Builds and inspects DataFusion's nodes. Its own builder would resolve names and coerce types again.

use super::source::Slot;
use crate::error::Result;
use crate::expr::trees::{any_node, columns, contains, depth, reads_work_table, subquery_of};
use crate::expr::typed::Typed;
use crate::limits::MERGED_DEPTH_MAX;
use crate::traversal::{Tree as _, apply_expressions};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Column, ScalarValue, Spans};
use datafusion::logical_expr::{Case, Expr, LogicalPlan, Projection, Subquery, lit};
use ebla_schema::Type;
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) fn boolean(expr: Expr) -> Typed {
    Typed::new(expr, Type::Boolean)
}

/// The third truth value.
pub(super) fn unknown() -> Expr {
    lit(ScalarValue::Boolean(None))
}

pub(super) fn null() -> Typed {
    Typed::new(lit(ScalarValue::Utf8(None)), Type::Unknown)
}

pub(super) fn text(text: &str) -> Typed {
    Typed::new(lit(text), Type::Text)
}

pub(super) fn integer(number: i32) -> Typed {
    Typed::new(lit(number), Type::Integer)
}

pub(super) fn not_if(is_negated: bool, expr: Expr) -> Expr {
    if is_negated { Expr::Not(Box::new(expr)) } else { expr }
}

pub(super) fn case(
    operand: Option<Expr>,
    branches: impl IntoIterator<Item = (Expr, Expr)>,
    otherwise: Option<Expr>,
) -> Expr {
    let branches: Vec<_> =
        branches.into_iter().map(|(when, then)| (Box::new(when), Box::new(then))).collect();
    // Without an operand, DataFusion analyzes nested conditions in exponential time.
    let operand = operand.or_else(|| branches.iter().any(|(when, _)| nests_deeply(when)).then(|| lit(true)));
    Expr::Case(Case::new(operand.map(Box::new), branches, otherwise.map(Box::new)))
}

/// Whether it is deep, and has a `CASE`.
pub(super) fn nests_deeply(expr: &Expr) -> bool {
    depth(expr) > MERGED_DEPTH_MAX && contains(expr, |node| matches!(node, Expr::Case(_)))
}

/// A projection, even if it changes nothing. Migrations and constant rows are read from it.
pub(super) fn project(plan: LogicalPlan, exprs: Vec<Expr>) -> Result<LogicalPlan> {
    Ok(LogicalPlan::Projection(Projection::try_new(exprs, Arc::new(plan))?))
}

/// Adds columns.
pub(super) fn extend(plan: LogicalPlan, added: Vec<Expr>) -> Result<LogicalPlan> {
    if added.is_empty() {
        return Ok(plan);
    }
    let exprs = columns(plan.schema()).into_iter().chain(added).collect();
    project(plan, exprs)
}

/// A plan with the outer references that it does not resolve itself, at any depth.
pub(super) fn subquery(plan: LogicalPlan) -> Result<Subquery> {
    let mut free = BTreeMap::new();
    plan.apply(|node| {
        apply_expressions(node, |root| {
            root.apply(|expr| {
                let references =
                    subquery_of(expr).map_or(std::slice::from_ref(expr), |it| &it.outer_ref_columns);
                free.extend(references.iter().filter_map(|it| Some((outer_column(it)?.clone(), it.clone()))));
                Ok(TreeNodeRecursion::Continue)
            })
        })
    })?;
    plan.apply(|node| {
        free.retain(|column, _| !node.schema().has_column(column));
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(Subquery {
        subquery: Arc::new(plan),
        outer_ref_columns: free.into_values().collect(),
        spans: Spans::new(),
    })
}

/// Whether a plan is neither correlated nor a part of a recursion.
pub(super) fn stands_alone(plan: &LogicalPlan) -> Result<bool> {
    Ok(subquery(plan.clone())?.outer_ref_columns.is_empty() && !reads_work_table(plan))
}

pub(super) fn outer_column(expr: &Expr) -> Option<&Column> {
    if let Expr::OuterReferenceColumn(_, column) = expr { Some(column) } else { None }
}

/// Whether a node of the expression or of its subqueries passes a test.
pub(super) fn reaches(expr: &Expr, test: &mut dyn FnMut(&Expr) -> bool) -> bool {
    let found = expr.exists(|node| match subquery_of(node) {
        _ if test(node) => Ok(true),
        Some(inner) => {
            inner.subquery.exists(|plan| Ok(plan.expressions().iter().any(|expr| reaches(expr, test))))
        }
        None => Ok(false),
    });
    matches!(found, Ok(true))
}

pub(super) fn is_volatile(expr: &Expr) -> bool {
    let has_run_before = |plan: &LogicalPlan| matches!(Slot::of(plan), Some(Slot::Subquery(_)));
    reaches(expr, &mut |node| {
        node.is_volatile_node() || subquery_of(node).is_some_and(|it| any_node(&it.subquery, has_run_before))
    })
}

pub(super) fn has_aggregate(expr: &Expr) -> bool {
    contains(expr, |node| matches!(node, Expr::AggregateFunction(_)))
}

pub(super) fn has_window(expr: &Expr) -> bool {
    contains(expr, |node| matches!(node, Expr::WindowFunction(_)))
}

/// Whether it can be evaluated without any row.
pub(super) fn is_closed(expr: &Expr) -> bool {
    !contains(expr, |node| {
        matches!(node, Expr::Column(_) | Expr::OuterReferenceColumn(..)) || subquery_of(node).is_some()
    })
}

pub(super) fn is_constant(expr: &Expr) -> bool {
    matches!(expr, Expr::Literal(..) | Expr::Placeholder(_))
}
