//! Moves conditions towards the scans. A volatile condition stays where it is.

use super::bounds::may_replace;
use super::effects::{has_call, may_fail};
use super::simplify::{never_holds, simplified};
use crate::bind::source::Source;
use crate::expr::subplans::node::Node;
use crate::expr::subplans::parameter::has_parameter;
use crate::expr::trees::{columns, contains, filter, has_effect, is_on, substitute};
use crate::governor::{checkpoint, scratch, sizes};
use crate::plan::fragment::Term;
use crate::traversal::Tree as _;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, DFSchemaRef, HashSet, Result};
use datafusion::logical_expr::utils::split_conjunction_owned;
use datafusion::logical_expr::{
    Distinct, EmptyRelation, Expr, LogicalPlan, MaterializedCtePlan, TableScan, lit,
};
use std::sync::Arc;

/// The rows of a plan for which all conditions hold. None of them is volatile.
pub(super) fn push(plan: LogicalPlan, conditions: Vec<Expr>) -> Result<LogicalPlan> {
    match plan {
        LogicalPlan::Filter(node) => {
            let (kept, mut own): (Vec<_>, Vec<_>) =
                split_conjunction_owned(node.predicate).into_iter().partition(Expr::is_volatile);
            own.extend(conditions);
            settle(push(Arc::unwrap_or_clone(node.input), own)?, kept)
        }
        LogicalPlan::Join(node) => super::joins::push(node, conditions),
        LogicalPlan::TableScan(node) if node.fetch.is_none() => scan(node, conditions),
        node => {
            let (mut kept, mut moved) = (Vec::new(), vec![Vec::new(); node.inputs().len()]);
            for condition in conditions {
                checkpoint()?;
                match on_inputs(&node, &condition) {
                    Some(parts) => moved.iter_mut().zip(parts).for_each(|(all, part)| all.extend(part)),
                    None => kept.push(condition),
                }
            }
            let mut moved = moved.into_iter();
            let visit = |input| push(input, moved.next().unwrap_or_default()).map(Transformed::yes);
            settle(node.map_children(visit)?.data, kept)
        }
    }
}

/// What replaces a condition above a node, for each of its inputs. None if it cannot move.
fn on_inputs(node: &LogicalPlan, condition: &Expr) -> Option<Vec<Option<Expr>>> {
    let inlined = |values: &[Expr]| inlined(condition, node.schema(), values);
    let same_if = |moves: bool| moves.then(|| vec![Some(condition.clone())]);
    let reads_only =
        |allowed: &[Expr]| !contains(condition, |it| it.try_as_col().is_some() && !allowed.contains(it));
    match node {
        LogicalPlan::Projection(node) => Some(vec![Some(inlined(&node.expr)?)]),
        LogicalPlan::SubqueryAlias(_) | LogicalPlan::Union(_) => {
            scratch::add_constant((node.inputs().len() - 1) * sizes::of_expr(condition)).ok()?;
            node.inputs().iter().map(|input| inlined(&columns(input.schema())).map(Some)).collect()
        }
        // Without groups, and for an empty grouping set, an aggregate has a row even if its input has none.
        LogicalPlan::Aggregate(node) => match &node.group_expr[..] {
            [] | [Expr::GroupingSet(_), ..] => None,
            groups if reads_only(columns(&node.schema).get(..groups.len())?) => Some(vec![Some(inlined(groups)?)]),
            _ => None,
        },
        LogicalPlan::Distinct(Distinct::All(_)) => same_if(true),
        LogicalPlan::Sort(node) => same_if(node.fetch.is_none()),
        LogicalPlan::Window(node) => same_if(node.window_expr.iter().all(|call| {
            matches!(call.clone().unalias(), Expr::WindowFunction(call) if reads_only(&call.params.partition_by))
        })),
        LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(_)) => Some(vec![None, Some(condition.clone())]),
        LogicalPlan::Extension(extension) => same_if(match Node::of(node) {
            Some(node) => is_on(condition, node.outer()?.schema()),
            None => {
                let own = extension.node.prevent_predicate_push_down_columns();
                let is_own = |part: &Expr| part.try_as_col().is_some_and(|column| own.contains(&column.name));
                node.inputs().len() == 1 && condition.any_column_refs() && !contains(condition, is_own)
            }
        }),
        _ => None,
    }
}

fn inlined(condition: &Expr, schema: &DFSchema, values: &[Expr]) -> Option<Expr> {
    substitute(condition.clone(), schema, values).ok().filter(|result| may_replace(result, condition))
}

/// Simplifies conditions, and puts those first that cannot fail. Those with effects come last, in their order.
pub(super) fn arranged(conditions: Vec<Expr>, schema: &DFSchemaRef) -> Result<Vec<Expr>> {
    let (mut all, mut seen) = (Vec::new(), HashSet::new());
    for condition in conditions {
        all.extend(split_conjunction_owned(simplified(condition, schema)?));
    }
    all.retain(|it| *it != lit(true) && (it.is_volatile() || seen.insert(it.clone())));
    all.sort_by_cached_key(|it| {
        if has_effect(it) { (true, true, true) } else { (false, may_fail(it), has_call(it)) }
    });
    Ok(all)
}

/// Applies conditions above a plan.
pub(super) fn settle(plan: LogicalPlan, conditions: Vec<Expr>) -> Result<LogicalPlan> {
    let conditions = arranged(conditions, plan.schema())?;
    if conditions.iter().any(never_holds) { Ok(no_rows(plan.schema())) } else { filter(plan, conditions) }
}

fn no_rows(schema: &DFSchemaRef) -> LogicalPlan {
    LogicalPlan::EmptyRelation(EmptyRelation { produce_one_row: false, schema: Arc::clone(schema) })
}

/// No rule may change the conditions of a scan afterwards: it has promised to apply exactly these.
fn scan(mut node: TableScan, conditions: Vec<Expr>) -> Result<LogicalPlan> {
    let conditions = arranged(conditions, &node.projected_schema)?;
    if conditions.iter().any(never_holds) {
        return Ok(no_rows(&node.projected_schema));
    }
    let Some(&Source { takes_filters, .. }) = Source::of(&node) else {
        return filter(LogicalPlan::TableScan(node), conditions);
    };
    let mut kept: Vec<Expr> = Vec::new();
    for condition in conditions {
        let is_exact = takes_filters && Term::of(&condition).is_some();
        // A condition that may fail must not overtake one that may guard it.
        if !kept.is_empty() && may_fail(&condition) && (is_exact || has_parameter(&condition)) {
            kept.push(condition);
        } else {
            kept.extend((!is_exact).then(|| condition.clone()));
            node.filters.push(condition);
        }
    }
    filter(LogicalPlan::TableScan(node), kept)
}
