//! Common tables whose uses must see the same rows. Each is evaluated at most once in a statement.

use crate::error::Result;
use crate::expr::trees::{self, any_node, has_expr};
use crate::traversal::{Tree as _, apply_with_subqueries, transform_up_with_subqueries};
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::logical_expr::{
    Expr, LogicalPlan, LogicalPlanBuilder, MaterializedCte, MaterializedCteId, MaterializedCtePlan,
    MaterializedCteScan, lit,
};
use std::sync::Arc;

/// DataFusion's aggregates that give the same for any order of rows. Those of floats are ours, and have other names.
const EXACT_AGGREGATES: [&str; 4] = ["count", "sum", "min", "max"];

/// Whether two runs of a plan can differ, because they break ties or round in another order.
pub(super) fn depends_on_order(plan: &LogicalPlan) -> bool {
    let is_inexact = |expr: &Expr| match expr {
        Expr::AggregateFunction(call) => !EXACT_AGGREGATES.contains(&call.func.name()),
        _ => false,
    };
    let decides = |node: &LogicalPlan| {
        matches!(node, LogicalPlan::Limit(_) | LogicalPlan::Window(_))
            || has_expr(node, |expr| trees::contains(expr, is_inexact))
    };
    count_nodes(plan, decides) > 0
}

/// The nodes of a plan and of its subqueries that pass a test.
pub(super) fn count_nodes(plan: &LogicalPlan, test: impl Fn(&LogicalPlan) -> bool) -> usize {
    let mut count = 0;
    let _ = apply_with_subqueries(plan, |node| {
        count += usize::from(test(node));
        Ok(TreeNodeRecursion::Continue)
    });
    count
}

/// Adds `OFFSET 0`, below which no condition moves.
pub(super) fn fenced(plan: LogicalPlan) -> Result<LogicalPlan> {
    Ok(LogicalPlanBuilder::from(plan).limit_by_expr(Some(lit(0_i64)), None)?.build()?)
}

/// An uncorrelated common table.
pub(super) struct SharedTable {
    id: MaterializedCteId,
    name: String,
    body: LogicalPlan,
    pub(super) is_volatile: bool,
}

impl SharedTable {
    pub(super) fn new(name: String, body: LogicalPlan, is_volatile: bool) -> Self {
        Self { id: MaterializedCteId::next(), name, body, is_volatile }
    }

    pub(super) fn scan(&self) -> LogicalPlan {
        let scan = MaterializedCteScan::new(self.id, self.name.clone(), Arc::clone(self.body.schema()));
        LogicalPlan::MaterializedCte(MaterializedCtePlan::Scan(scan))
    }

    pub(super) fn is_scan(&self, node: &LogicalPlan) -> bool {
        matches!(node, LogicalPlan::MaterializedCte(MaterializedCtePlan::Scan(scan)) if scan.id == self.id)
    }

    /// Adds its body to the plan of the whole statement.
    pub(super) fn provide(&self, plan: LogicalPlan) -> Result<LogicalPlan> {
        let body = match count_nodes(&plan, |node| self.is_scan(node)) {
            0 => return Ok(plan),
            1 if !self.is_volatile => self.body.clone(),
            1 if trees::runs_effects(&self.body) && self.is_streamed_by(&plan) => fenced(self.body.clone())?,
            _ => return self.materialize(plan),
        };
        let inline = |node| {
            Ok(if self.is_scan(&node) { Transformed::yes(body.clone()) } else { Transformed::no(node) })
        };
        Ok(transform_up_with_subqueries(plan, inline)?.data)
    }

    /// Whether its only use runs once, and may stop or have effects between two rows.
    fn is_streamed_by(&self, plan: &LogicalPlan) -> bool {
        use LogicalPlan::{Join, Limit, RecursiveQuery, Subquery};
        let is_below = |test: fn(&LogicalPlan) -> bool| {
            count_nodes(plan, |node| test(node) && count_nodes(node, |it| self.is_scan(it)) > 0) > 0
        };
        let repeats = is_below(|node| match node {
            Subquery(subquery) => !subquery.outer_ref_columns.is_empty(),
            Join(_) => has_expr(node, trees::has_subquery),
            _ => matches!(node, RecursiveQuery(_)),
        });
        let stops = is_below(|node| {
            matches!(node, Limit(_))
                || has_expr(node, |it| trees::contains(it, |it| matches!(it, Expr::Exists(_))))
        });
        !repeats && (stops || !is_below(|node| matches!(node, Subquery(_) | Join(_))))
    }

    /// The sort and the limit of the statement stay on top.
    fn materialize(&self, plan: LogicalPlan) -> Result<LogicalPlan> {
        if plan.inputs().len() == 1 && !has_expr(&plan, trees::has_subquery) {
            return Ok(plan.map_children(|input| Ok(Transformed::yes(self.materialize(input)?)))?.data);
        }
        // The only use runs once. A recursion may rely on that use's limit to end.
        if self.is_scan(&plan) && any_node(&self.body, |node| matches!(node, LogicalPlan::RecursiveQuery(_)))
        {
            return Ok(self.body.clone());
        }
        let node = MaterializedCte::try_new(
            self.id,
            self.name.clone(),
            Arc::new(self.body.clone()),
            Arc::new(plan),
        )?;
        Ok(LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(node)))
    }
}
