//! Finds the parts of a subplan that give the same rows in every run.

use crate::expr::subplans::node::{Node, Step};
use crate::expr::subplans::parameter::has_parameter;
use crate::expr::trees::{any_node, equality, filter, has_expr, reads_work_table};
use crate::traversal::Tree as _;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Expr, LogicalPlan};

pub(super) fn is_volatile(plan: &LogicalPlan) -> bool {
    any_node(plan, |node| has_expr(node, Expr::is_volatile))
}

/// Puts a cache above each largest part of a subplan that never changes. It runs after the optimizer.
pub(crate) fn add_caches(plan: LogicalPlan) -> Result<LogicalPlan> {
    visit(plan, false)
}

fn visit(plan: LogicalPlan, repeats: bool) -> Result<LogicalPlan> {
    match &plan {
        LogicalPlan::EmptyRelation(_) | LogicalPlan::Values(_) => return Ok(plan),
        // It must see the rows of every run.
        _ if matches!(Node::of(&plan), Some(Node { step: Step::Unique { .. }, .. })) => {}
        _ if repeats && is_fixed(&plan) => return cache(plan, Vec::new()),
        LogicalPlan::Filter(node) if repeats && is_fixed(&node.input) => {
            let is_key = |expr: &Expr| expr.any_column_refs() && !has_parameter(expr);
            let is_value = |expr: &Expr| !expr.any_column_refs() && has_parameter(expr);
            let conditions = split_conjunction(&node.predicate).into_iter().filter(|it| !it.is_volatile());
            let keys = conditions.filter_map(|condition| equality(condition, is_key, is_value));
            let keys = keys.flat_map(|(key, value)| [key.clone(), value.clone()]).collect();
            return filter(cache(LogicalPlan::clone(&node.input), keys)?, [node.predicate.clone()]);
        }
        _ => {}
    }
    let mut are_repeated = [false, Node::of(&plan).is_some_and(Node::repeats)].into_iter();
    plan.map_children(|child| {
        visit(child, are_repeated.next() == Some(true) || repeats).map(Transformed::yes)
    })
    .data()
}

fn cache(mut plan: LogicalPlan, keys: Vec<Expr>) -> Result<LogicalPlan> {
    let mut scan = None;
    if let LogicalPlan::TableScan(node) = &mut plan {
        scan = Some(Box::new(node.clone()));
        node.filters.retain(|condition| !has_parameter(condition));
    }
    Ok(Node::new(Step::Cache { scan }, Vec::new(), keys, vec![visit(plan, false)?])?.into())
}

fn is_fixed(plan: &LogicalPlan) -> bool {
    !uses_parameters(plan) && !is_volatile(plan) && !reads_work_table(plan)
}

/// A nested subplan has its own parameters. A scan leaves conditions on parameters to the filter above it.
fn uses_parameters(plan: &LogicalPlan) -> bool {
    let inputs = Node::of(plan).and_then(Node::outer).map_or_else(|| plan.inputs(), |outer| vec![outer]);
    !matches!(plan, LogicalPlan::TableScan(_))
        && (has_expr(plan, has_parameter) || inputs.into_iter().any(uses_parameters))
}
