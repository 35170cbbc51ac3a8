//! The rules that rewrite a plan. None may change an answer, so each is listed here, and runs once.
//!
//! | File | What it holds |
//! |---|---|
//! | `filters.rs`, `joins.rs` | moves conditions towards the scans; through joins |
//! | `join_order.rs`, `estimates.rs` | the order and the sides of joins; the sizes of plans |
//! | `simplify.rs`, `effects.rs` | simplifies conditions; keeps errors out of operands that are not reached |
//! | `groups.rs` | `DISTINCT` and aggregates |
//! | `pruning.rs` | limits, and subqueries whose results are not needed |
//! | `sequence.rs` | keeps the order of subqueries and of `UNION ALL`; corrects that of joins |
//! | `bounds.rs` | avoids shapes that take too long to plan |
//!
//! These rules of DataFusion are left out, besides those that serve only files or exact statistics:
//!
//! | Rule | Why |
//! |---|---|
//! | those for subqueries | see `plan/subqueries/` |
//! | `PushDownFilter` | It moves conditions below aggregates without groups, and copies volatile and failing ones. |
//! | `EliminateJoin`, `EliminateDuplicatedExpr`, those for `DISTINCT` | They trust functional dependencies, which are wrong after some aggregates, or know aggregates by name. |
//! | `EliminateCrossJoin`, `EliminateOuterJoin`, `JoinSelection` | `joins.rs` does their work. |
//! | `ProjectionPushdown` | It evaluates parts of a join's condition for rows that never reach them. |
//! | `TopKAggregation`, `LimitPushPastWindows` | They drop rows early, and are not proven for our aggregates and window functions. |

mod bounds;
pub(crate) mod effects;
pub(crate) mod estimates;
mod filters;
mod groups;
mod join_order;
mod joins;
mod pruning;
mod sequence;
pub(crate) mod simplify;

pub(crate) use sequence::must_be_serial;

use super::subqueries::{add_caches, row_by_row};
use crate::expr::functions::is_abbreviated;
use crate::expr::subplans::node::Node;
use crate::expr::trees::{any_node, has_expr, rewrite_exprs};
use crate::traversal::Tree as _;
use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::{Expr, LogicalPlan, lit, when};
use datafusion::optimizer::{self as logical, OptimizerConfig, OptimizerRule};
use datafusion::physical_optimizer::{self as physical, PhysicalOptimizerRule};
use std::sync::Arc;

pub(crate) fn logical_rules() -> Vec<Arc<dyn OptimizerRule + Send + Sync>> {
    vec![
        Arc::new(Rule("hide_long_factors", |plan, _| plan.transform_up(bounds::hide_long_factors).data())),
        Arc::new(logical::simplify_expressions::SimplifyExpressions::new()),
        Arc::new(Rule("place_conditions", |plan, _| filters::push(plan, Vec::new()))),
        Arc::new(Rule("rewrite_groups", |plan, _| plan.transform_up(groups::rewrite).data())),
        Arc::new(logical::eliminate_limit::EliminateLimit::new()),
        Arc::new(logical::propagate_empty_relation::PropagateEmptyRelation::new()),
        // A second run would add `=` to keys that match NULL with NULL.
        Arc::new(logical::extract_equijoin_predicate::ExtractEquijoinPredicate::new()),
        Arc::new(Rule("keep_effects", pruning::keep_effects)),
        Arc::new(Rule("push_limits", pruning::push_limits)),
        Arc::new(Rule("separate_projections", |plan, _| {
            plan.transform_up(bounds::separate_projections).data()
        })),
        Arc::new(logical::optimize_projections::OptimizeProjections::new()),
        Arc::new(Rule("drop_unused_subqueries", |plan, _| plan.transform_down(pruning::drop_unused).data())),
        Arc::new(Rule("share_subexpressions", share_subexpressions)),
        Arc::new(logical::optimize_projections::OptimizeProjections::new()),
    ]
}

pub(crate) fn physical_rules() -> Vec<Arc<dyn PhysicalOptimizerRule + Send + Sync>> {
    vec![
        Arc::new(sequence::KeepOrder::Before),
        Arc::new(sequence::KeepOrder::OfProbeSide),
        Arc::new(physical::output_requirements::OutputRequirements::new_add_mode()),
        Arc::new(physical::limited_distinct_aggregation::LimitedDistinctAggregation::new()),
        Arc::new(physical::ensure_requirements::EnsureRequirements::new()),
        Arc::new(physical::combine_partial_final_agg::CombinePartialFinalAggregate::new()),
        Arc::new(physical::update_aggr_exprs::OptimizeAggregateOrder::new()),
        Arc::new(physical::output_requirements::OutputRequirements::new_remove_mode()),
        // A join's filter would pass a limit that is merged into another operator. Here each limit is still an operator
        // of its own, or lies below a `Sequence`.
        Arc::new(physical::filter_pushdown::FilterPushdown::new_post_optimization()),
        Arc::new(sequence::KeepOrder::After),
        Arc::new(physical::limit_pushdown::LimitPushdown::new()),
        Arc::new(physical::ensure_coop::EnsureCooperative::new()),
    ]
}

/// The last steps before the physical plan. They would hide conditions from any other.
pub(crate) fn finish(plan: LogicalPlan) -> Result<LogicalPlan> {
    let plan = if repeats(&plan) { add_caches(plan)? } else { plan };
    let finished = plan.transform_up(|node| {
        effects::short_circuit(node)?
            .transform_data(effects::sort_after_joins)?
            .transform_data(allow_nulls_in_recursion)?
            .update_data(name_long_keys)
            .transform_data(bounds::hide_long_lists)?
            .transform_data(row_by_row)
    });
    number_volatile_calls(finished?.data)
}

/// A physical term may have a nullable column where the logical one has none. DataFusion would refuse the query.
fn allow_nulls_in_recursion(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::RecursiveQuery(mut query) = node else { return Ok(Transformed::no(node)) };
    let fields = query
        .schema
        .iter()
        .map(|(table, field)| (table.cloned(), field.as_ref().clone().with_nullable(true).into()));
    query.schema = DFSchema::new_with_metadata(fields.collect(), query.schema.metadata().clone())?.into();
    Ok(Transformed::yes(LogicalPlan::RecursiveQuery(query)))
}

/// DataFusion takes two columns of `random()` for equal, and sorts by only one. A numbered `CASE` tells the calls apart.
fn number_volatile_calls(plan: LogicalPlan) -> Result<LogicalPlan> {
    let mut calls = 0_u64;
    let mut number = |part: Expr| {
        if !part.is_volatile_node() {
            return Ok(Transformed::no(part));
        }
        calls += 1;
        when(lit(calls).is_not_null(), part).end().map(Transformed::yes)
    };
    plan.transform_up(|node| match node {
        LogicalPlan::Projection(_) | LogicalPlan::Filter(_) if has_expr(&node, Expr::is_volatile) => {
            rewrite_exprs(node, |expr| expr.transform_up(&mut number))
        }
        _ => Ok(Transformed::no(node)),
    })
    .data()
}

/// DataFusion finds the computed keys of a join by their names, and abbreviated names can be equal.
fn name_long_keys(mut plan: LogicalPlan) -> LogicalPlan {
    if let LogicalPlan::Join(join) = &mut plan {
        for (number, key) in join.on.iter_mut().flat_map(|(left, right)| [left, right]).enumerate() {
            if is_abbreviated(std::slice::from_ref(key)) {
                *key = std::mem::take(key).alias(format!("__key_{number}"));
            }
        }
    }
    plan
}

/// A name, and a rewrite of the whole plan.
#[derive(Debug)]
struct Rule(&'static str, fn(LogicalPlan, &dyn OptimizerConfig) -> Result<LogicalPlan>);

impl OptimizerRule for Rule {
    fn name(&self) -> &str {
        self.0
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        self.1(plan, config).map(Transformed::yes)
    }
}

/// Whether a subplan runs for each outer row.
fn repeats(plan: &LogicalPlan) -> bool {
    any_node(plan, |node| Node::of(node).is_some_and(Node::repeats))
}

/// In a subplan, the new projections would separate the conditions on parameters from their cache.
fn share_subexpressions(plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<LogicalPlan> {
    if repeats(&plan) {
        return Ok(plan);
    }
    logical::common_subexpr_eliminate::CommonSubexprEliminate::new().rewrite(plan, config).data()
}
