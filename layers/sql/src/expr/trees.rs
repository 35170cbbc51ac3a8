//! Searches, rewrites and builds expressions and logical plans.

use super::typed::routine::Routine;
use crate::governor::{checkpoint, scratch, sizes};
use crate::limits::{CASE_DEPTH, CONJUNCTS_MAX};
use crate::traversal::{Tree as _, apply_expressions, map_expressions};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TransformedResult as _, TreeNodeRecursion};
use datafusion::common::{DFSchema, JoinConstraint, JoinType, NullEquality, Result};
use datafusion::datasource::cte_worktable::CteWorkTable;
use datafusion::datasource::source_as_provider;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{
    BinaryExpr, EmptyRelation, Expr, Filter, Join, LogicalPlan, Operator, Projection, Subquery, binary_expr,
    cast, lit,
};
use std::any::Any;
use std::sync::Arc;

/// Whether any part of an expression passes a test.
pub(crate) fn contains(expr: &Expr, test: impl Fn(&Expr) -> bool) -> bool {
    matches!(expr.exists(|part| Ok(test(part))), Ok(true))
}

pub(crate) fn any_node(plan: &LogicalPlan, test: impl Fn(&LogicalPlan) -> bool) -> bool {
    matches!(plan.exists(|node| Ok(test(node))), Ok(true))
}

pub(crate) fn reads_table(plan: &LogicalPlan) -> bool {
    any_node(plan, |node| matches!(node, LogicalPlan::TableScan(_)))
}

/// Whether an expression of the node itself passes a test.
pub(crate) fn has_expr(node: &LogicalPlan, test: impl Fn(&Expr) -> bool) -> bool {
    use TreeNodeRecursion::{Continue, Stop};
    matches!(apply_expressions(node, |expr| Ok(if test(expr) { Stop } else { Continue })), Ok(Stop))
}

/// Whether an expression or one of its subqueries calls a function with an effect.
pub(crate) fn has_effect(expr: &Expr) -> bool {
    contains(expr, |part| {
        Routine::of(part).is_some_and(|(routine, _)| routine.action.has_effect())
            || subquery_of(part).is_some_and(|it| runs_effects(&it.subquery))
    })
}

pub(crate) fn runs_effects(plan: &LogicalPlan) -> bool {
    any_node(plan, |node| has_expr(node, has_effect))
}

/// Whether an expression needs no other columns than these.
pub(crate) fn is_on(expr: &Expr, schema: &DFSchema) -> bool {
    !contains(expr, |part| part.try_as_col().is_some_and(|column| !schema.has_column(column)))
}

/// Whether the rows of a plan have the order of an `ORDER BY`.
pub(crate) fn is_sorted(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Sort(_) => true,
        LogicalPlan::Aggregate(_) | LogicalPlan::Join(_) => false,
        other => other.inputs().first().is_some_and(|input| is_sorted(input)),
    }
}

/// The operands of an equality, in the order in which they pass the two tests.
pub(crate) fn equality(
    condition: &Expr,
    is_first: impl Fn(&Expr) -> bool,
    is_second: impl Fn(&Expr) -> bool,
) -> Option<(&Expr, &Expr)> {
    let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = condition else { return None };
    [(&**left, &**right), (&**right, &**left)].into_iter().find(|(a, b)| is_first(a) && is_second(b))
}

/// All conditions of a join.
pub(crate) fn conditions(join: &Join) -> Vec<Expr> {
    let operator = match join.null_equality {
        NullEquality::NullEqualsNothing => Operator::Eq,
        NullEquality::NullEqualsNull => Operator::IsNotDistinctFrom,
    };
    let keys = join.on.iter().map(|(left, right)| binary_expr(left.clone(), operator, right.clone()));
    keys.chain(join.filter.iter().flat_map(split_conjunction).cloned()).collect()
}

/// Replaces parts of an expression, from the leaves up.
pub(crate) fn replace(expr: Expr, mut by: impl FnMut(&Expr) -> Option<Expr>) -> Result<Transformed<Expr>> {
    expr.transform_up(|part| Ok(by(&part).map_or(Transformed::no(part), Transformed::yes)))
}

/// Replaces the columns of a schema by their values. The copies count as memory of the statement.
pub(crate) fn substitute(expr: Expr, schema: &DFSchema, values: &[Expr]) -> Result<Expr> {
    let value_of = |part: &Expr| values.get(schema.maybe_index_of_column(part.try_as_col()?)?);
    expr.transform_up(|part| {
        let Some(value) = value_of(&part) else { return Ok(Transformed::no(part)) };
        let value = value.clone().unalias();
        checkpoint()?;
        scratch::add_constant(sizes::of_expr(&value) - sizes::of_expr(&part))?;
        Ok(Transformed::yes(value))
    })
    .data()
}

/// Rewrites the expressions of a node. Its columns keep their names.
pub(crate) fn rewrite_exprs(
    node: LogicalPlan,
    mut rewrite: impl FnMut(Expr) -> Result<Transformed<Expr>>,
) -> Result<Transformed<LogicalPlan>> {
    if matches!(node, LogicalPlan::Sort(_) | LogicalPlan::Values(_) | LogicalPlan::Extension(_)) {
        return map_expressions(node, rewrite);
    }
    let names = NamePreserver::new(&node);
    let mut named = |expr: Expr| {
        let name = names.save(&expr);
        Ok(rewrite(expr)?.update_data(|expr| name.restore(expr)))
    };
    map_expressions(node, |expr| match expr {
        Expr::GroupingSet(_) => expr.map_children(&mut named),
        _ => named(expr),
    })
}

pub(crate) fn columns(schema: &DFSchema) -> Vec<Expr> {
    schema.iter().map(Expr::from).collect()
}

pub(crate) fn one_row() -> LogicalPlan {
    LogicalPlan::EmptyRelation(EmptyRelation { produce_one_row: true, schema: Arc::new(DFSchema::empty()) })
}

pub(crate) fn project(input: LogicalPlan, exprs: Vec<Expr>) -> Result<LogicalPlan> {
    if exprs == columns(input.schema()) {
        return Ok(input);
    }
    Projection::try_new(exprs, Arc::new(input)).map(LogicalPlan::Projection)
}

/// The conjunction or disjunction of any number of conditions, as a balanced tree.
pub(crate) fn connect(mut conditions: Vec<Expr>, is_all: bool) -> Expr {
    if conditions.len() < 2 {
        return conditions.pop().unwrap_or_else(|| lit(is_all));
    }
    let right = connect(conditions.split_off(conditions.len() / 2), is_all);
    let left = connect(conditions, is_all);
    if is_all { left.and(right) } else { left.or(right) }
}

/// A condition that holds if all do. The last ones of a long list become one that no rule splits.
pub(crate) fn conjunction(conditions: impl IntoIterator<Item = Expr>) -> Option<Expr> {
    let mut all = Vec::from_iter(conditions);
    if all.len() > CONJUNCTS_MAX {
        let rest = all.split_off(CONJUNCTS_MAX - 1);
        all.push(connect(rest, true).is_true());
    }
    all.into_iter().reduce(Expr::and)
}

pub(crate) fn filter(input: LogicalPlan, conditions: impl IntoIterator<Item = Expr>) -> Result<LogicalPlan> {
    let Some(condition) = conjunction(conditions) else { return Ok(input) };
    Filter::try_new(condition, Arc::new(input)).map(LogicalPlan::Filter)
}

/// A later rule finds the keys among the conditions.
pub(crate) fn join(
    left: LogicalPlan,
    right: LogicalPlan,
    kind: JoinType,
    on: impl IntoIterator<Item = Expr>,
) -> Result<LogicalPlan> {
    let (left, right, nulls) = (Arc::new(left), Arc::new(right), NullEquality::NullEqualsNothing);
    Join::try_new(left, right, Vec::new(), conjunction(on), kind, JoinConstraint::On, nulls, false)
        .map(LogicalPlan::Join)
}

/// The nodes of an expression.
pub(crate) fn size(expr: &Expr) -> usize {
    let nodes = std::cell::Cell::new(0);
    contains(expr, |_| {
        nodes.update(|nodes| nodes + 1);
        false
    });
    nodes.get()
}

pub(crate) fn subquery_of(expr: &Expr) -> Option<&Subquery> {
    match expr {
        Expr::ScalarSubquery(subquery) => Some(subquery),
        Expr::Exists(test) => Some(&test.subquery),
        Expr::InSubquery(test) => Some(&test.subquery),
        _ => None,
    }
}

pub(crate) fn has_subquery(expr: &Expr) -> bool {
    contains(expr, |part| subquery_of(part).is_some())
}

pub(crate) fn cast_if_needed(expr: Expr, from: &DataType, to: &DataType) -> Expr {
    if from == to { expr } else { cast(expr, to.clone()) }
}

/// The levels of operations in an expression.
pub(crate) fn depth(expr: &Expr) -> usize {
    let mut below = 0;
    _ = expr.apply_children(|child| {
        below = depth(child).max(below);
        Ok(TreeNodeRecursion::Continue)
    });
    match expr {
        Expr::Alias(_) | Expr::Column(_) | Expr::Literal(..) => below,
        Expr::Case(_) => below + CASE_DEPTH,
        _ => below + 1,
    }
}

/// Whether a plan reads the work table of a recursive query around it.
pub(crate) fn reads_work_table(plan: &LogicalPlan) -> bool {
    let is_outside = |table: &CteWorkTable| {
        !any_node(plan, |node| matches!(node, LogicalPlan::RecursiveQuery(it) if it.name == table.name()))
    };
    any_node(plan, |node| {
        let LogicalPlan::TableScan(scan) = node else { return false };
        source_as_provider(&scan.source)
            .is_ok_and(|provider| (&*provider as &dyn Any).downcast_ref().is_some_and(is_outside))
    })
}

/// Turns outer references to these columns into plain columns.
pub(crate) fn localized(expr: Expr, outer: &DFSchema) -> Result<Expr> {
    replace(expr, |part| match part {
        Expr::OuterReferenceColumn(_, column) if outer.has_column(column) => Some(column.clone().into()),
        _ => None,
    })
    .data()
}
