//! Keeps subqueries from running for rows beyond a limit, and for columns that nothing reads. Calls with effects stay.

use super::bounds::may_replace;
use crate::expr::subplans::node::Node;
use crate::expr::trees::{
    columns, filter, has_effect, has_expr, is_on, project, reads_table, runs_effects, substitute,
};
use crate::traversal::Tree as _;
use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::common::{Column, Result};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Expr, Limit, LogicalPlan, LogicalPlanBuilder, Sort};
use datafusion::optimizer::push_down_limit::PushDownLimit;
use datafusion::optimizer::{OptimizerConfig, OptimizerRule as _};
use std::sync::Arc;

/// Moves limits towards the scans, and below subqueries.
pub(super) fn push_limits(plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<LogicalPlan> {
    let push = |node: LogicalPlan| {
        if let LogicalPlan::Limit(limit) = &node
            && let Some(apply) = Node::of(&limit.input)
            && let (Some(_), Some(outer)) = (apply.column(), apply.outer())
        {
            let limit = Limit { input: Arc::new(outer.clone()), ..limit.clone() };
            return apply.with_outer(LogicalPlan::Limit(limit)).map(Transformed::yes);
        }
        PushDownLimit::new()
            .rewrite(node, config)?
            .transform_data(push_top)?
            .transform_data(push_below_effects)
    };
    plan.transform_down(push).data()
}

/// Repeats a limit below the condition of [`keep_effects`], with the rows of its offset.
fn push_below_effects(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let always_holds = |test: &Expr| matches!(test, Expr::IsNotNull(it) if matches!(**it, Expr::IsNull(_)));
    if let LogicalPlan::Limit(limit) = &node
        && let LogicalPlan::Filter(kept) = &*limit.input
        && split_conjunction(&kept.predicate).into_iter().all(always_holds)
        && let Some(fetch) = node.fetch()?
    {
        let rows = fetch + node.skip()?.unwrap_or(0);
        let first =
            LogicalPlanBuilder::from(LogicalPlan::clone(&kept.input)).limit(0, Some(rows))?.build()?;
        let input = Arc::new(filter(first, [kept.predicate.clone()])?);
        return Ok(Transformed::yes(LogicalPlan::Limit(Limit { input, ..limit.clone() })));
    }
    Ok(Transformed::no(node))
}

/// Removes the subqueries whose columns a projection does not read.
pub(super) fn drop_unused(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    fn pruned(plan: &LogicalPlan, mut readers: Vec<Expr>) -> Result<LogicalPlan> {
        let apply = Node::of(plan)
            .and_then(|apply| Some((apply, Column::from_name(apply.column()?), apply.outer()?)));
        let Some((apply, column, outer)) = apply else { return Ok(plan.clone()) };
        if !readers.iter().any(|expr| expr.column_refs().contains(&column)) {
            return pruned(outer, readers);
        }
        readers.extend(plan.expressions());
        apply.with_outer(pruned(outer, readers)?)
    }
    match node {
        LogicalPlan::Projection(node) if Node::of(&node.input).is_some() => {
            project(pruned(&node.input, node.expr.clone())?, node.expr).map(Transformed::yes)
        }
        other => Ok(Transformed::no(other)),
    }
}

/// Moves `ORDER BY` with a limit below a subquery that its keys do not need.
///
/// A condition with an effect goes between the sort and the limit, where an index scan of PostgreSQL evaluates it.
fn push_top(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    fn below(plan: &LogicalPlan, mut sort: Sort) -> Option<LogicalPlan> {
        if let LogicalPlan::Projection(node) = plan {
            for key in &mut sort.expr {
                key.expr = substitute(key.expr.clone(), &node.schema, &node.expr)
                    .ok()
                    .filter(|inlined| may_replace(inlined, &key.expr))?;
            }
            return project(below(&node.input, sort)?, node.expr.clone()).ok();
        }
        if let LogicalPlan::Filter(node) = plan
            && has_effect(&node.predicate)
            && reads_table(plan)
        {
            let sorted = Sort { expr: sort.expr, input: Arc::clone(&node.input), fetch: None };
            let passed = filter(LogicalPlan::Sort(sorted), [node.predicate.clone()]).ok()?;
            return LogicalPlanBuilder::from(passed).limit(0, sort.fetch).ok()?.build().ok();
        }
        let apply = Node::of(plan).filter(|apply| apply.column().is_some() && apply.repeats())?;
        let outer =
            apply.outer().filter(|outer| sort.expr.iter().all(|key| is_on(&key.expr, outer.schema())))?;
        apply.with_outer(LogicalPlan::Sort(Sort { input: Arc::new(outer.clone()), ..sort })).ok()
    }
    let moved = match &node {
        LogicalPlan::Sort(sort) if sort.fetch.is_some() => below(&sort.input, sort.clone()),
        _ => None,
    };
    Ok(moved.map_or(Transformed::no(node), Transformed::yes))
}

/// A call with an effect runs even if the query ignores its column. A condition that always holds reads that column.
/// It also keeps an `OFFSET`, a sort and the next projection above the call.
pub(super) fn keep_effects(plan: LogicalPlan, _: &dyn OptimizerConfig) -> Result<LogicalPlan> {
    use LogicalPlan::{Aggregate, Projection, Window};
    let keep = |plan: LogicalPlan| {
        // Whether each of its last columns has an effect.
        let last: Vec<_> = match (&plan, Node::of(&plan).and_then(Node::column)) {
            (Projection(_) | Aggregate(_) | Window(_), _) if has_expr(&plan, has_effect) => {
                plan.expressions().iter().map(has_effect).collect()
            }
            (_, Some(_)) if runs_effects(plan.inputs()[1]) => vec![true],
            _ => return Ok(Transformed::no(plan)),
        };
        let pairs = columns(plan.schema()).into_iter().rev().zip(last.into_iter().rev());
        let tests = pairs.filter(|(_, is_kept)| *is_kept).map(|(column, _)| column.is_null().is_not_null());
        filter(plan, tests).map(Transformed::yes)
    };
    plan.map_children(|input| input.transform_up(keep)).data()
}
