//! Rewrites `DISTINCT` and aggregates.

use crate::expr::trees::{any_node, columns};
use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::functions_aggregate::count::{count, count_udaf};
use datafusion::logical_expr::{Aggregate, Distinct, Expr, LogicalPlan, LogicalPlanBuilder, cast, ident};
use std::sync::Arc;

pub(super) fn rewrite(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let node = match node {
        LogicalPlan::Distinct(Distinct::All(input)) if input.schema().fields().is_empty() => {
            return LogicalPlanBuilder::from(input).limit(0, Some(1))?.build().map(Transformed::yes);
        }
        LogicalPlan::Distinct(Distinct::All(input)) => {
            Aggregate::try_new(Arc::clone(&input), columns(input.schema()), Vec::new())?
        }
        LogicalPlan::Aggregate(node) => count_distinct(node)?,
        other => return Ok(Transformed::no(other)),
    };
    with_all_groups(node).map(Transformed::yes)
}

/// A lone `count(DISTINCT x)` first groups by `x`. Groups can spill to disk, and the state of an aggregate cannot.
fn count_distinct(node: Aggregate) -> Result<Aggregate> {
    const VALUE: &str = "__distinct";
    if let [Expr::Alias(total)] = &node.aggr_expr[..]
        && let Expr::AggregateFunction(call) = &*total.expr
        && let ([value], true, None) = (&call.params.args[..], call.params.distinct, &call.params.filter)
        && call.func == count_udaf()
        && !matches!(node.group_expr[..], [Expr::GroupingSet(_), ..])
    {
        let keys = [&node.group_expr[..], &[value.clone().alias(VALUE)]].concat();
        let values = with_all_groups(Aggregate::try_new(node.input, keys, Vec::new())?)?;
        let groups = columns(&node.schema)[..node.group_expr.len()].to_vec();
        let total = count(ident(VALUE)).alias_qualified(total.relation.clone(), &total.name);
        return Aggregate::try_new(Arc::new(values), groups, vec![total]);
    }
    Ok(node)
}

/// DataFusion drops a group key that seems to depend on the others, and it derives wrong dependencies from nested
/// aggregates. It leaves a key alone that is cast to its own type.
fn with_all_groups(node: Aggregate) -> Result<LogicalPlan> {
    let has_groups = |plan: &LogicalPlan| match plan {
        LogicalPlan::Aggregate(node) => !node.group_expr.is_empty(),
        other => matches!(other, LogicalPlan::MaterializedCte(_)),
    };
    if node.group_expr.len() < 2 || !any_node(&node.input, has_groups) {
        return Ok(LogicalPlan::Aggregate(node));
    }
    let groups = node.group_expr.into_iter().zip(node.schema.iter()).map(|(group, (table, field))| {
        cast(group.unalias(), field.data_type().clone()).alias_qualified(table.cloned(), field.name())
    });
    Aggregate::try_new(node.input, groups.collect(), node.aggr_expr).map(LogicalPlan::Aggregate)
}
