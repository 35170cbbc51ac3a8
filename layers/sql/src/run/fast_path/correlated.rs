//! Reads the rows of all instances of a subquery at once, if one equality in its filter is all that correlates it.

use super::aggregates::extreme_orders;
use super::demand::{Demand, Side, is_plain};
use super::gives_up;
use super::joins::{Partners, among};
use super::pipeline::{Executor, bounds};
use super::rows::{Rows, Tuple};
use super::subqueries::{Membership, is_outer};
use crate::error::Result;
use crate::expr::trees::{contains, has_expr, is_on};
use crate::governor::give_way;
use datafusion::arrow::array::UInt32Array;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::LogicalPlan;
use futures::FutureExt as _;
use futures::future::{BoxFuture, ready};

/// The filter of a subquery, and the nodes above it, lowest first.
fn split(plan: &LogicalPlan) -> Option<(Membership, Vec<&LogicalPlan>)> {
    let input = match plan {
        LogicalPlan::Filter(node) => return Some((Membership::of_filter(node)?, Vec::new())),
        _ if has_expr(plan, |expr| !is_plain(expr) || contains(expr, is_outer)) => return None,
        LogicalPlan::Projection(node) => &node.input,
        LogicalPlan::Aggregate(node) => &node.input,
        LogicalPlan::Sort(node) if node.fetch.is_none() => &node.input,
        LogicalPlan::Limit(node) => &node.input,
        _ => return None,
    };
    let (filter, mut above) = split(input)?;
    above.push(plan);
    Some((filter, above))
}

/// What one instance needs of the input of a node.
fn below(demand: Demand, node: &&LogicalPlan) -> Demand {
    match node {
        LogicalPlan::Projection(node) => demand.below_projection(&node.schema, &node.expr),
        LogicalPlan::Sort(node) => demand.below_sort(&node.expr),
        LogicalPlan::Aggregate(node) => match extreme_orders(node) {
            Some(orders) => Demand { order: orders.into_iter().take(1).collect(), ..Demand::first(1) },
            None => demand.below_aggregate(node),
        },
        _ => Demand::first(1),
    }
}

impl Executor<'_> {
    /// As [`Self::instances`], for these groups of outer rows. None if the subquery has another form, or if an instance
    /// alone would read only the first rows of its value.
    pub(super) async fn instances_together(
        &self,
        plan: &LogicalPlan,
        (outer, groups): (&Rows, &[(Tuple, Vec<u32>)]),
        count: Option<usize>,
    ) -> Result<Option<Vec<(Rows, Vec<u32>)>>> {
        // A lookup ignores an equality with a constant.
        let joins = |Membership { key, value, .. }: &Membership| {
            key.any_column_refs() && is_on(key, &outer.schema) && value.any_column_refs()
        };
        let Some((filter, above)) = split(plan).filter(|(filter, _)| joins(filter)) else { return Ok(None) };
        let firsts = UInt32Array::from_iter_values(groups.iter().map(|(_, places)| places[0]));
        let keys = Rows::named(outer.take(&firsts)?, groups.len())?;
        let sample = keys.tuples([&filter.key])?.into_iter().flatten().find(|it| !it.is_null());
        let lookup = among(filter.value.clone(), sample, ScalarValue::Null);
        let demand = above.iter().rev().fold(Demand { count, ..Demand::default() }, below).and([&lookup]);
        if self.rank(&filter.plan, &demand).is_some_and(|rank| rank.stops_early && !rank.is_unique) {
            return Ok(None);
        }
        let (equality, side) =
            (filter.key.eq(filter.value), Side { plan: &filter.plan, demand: Demand::default() });
        let Partners { rows: found, places } = self.look_up(&keys, vec![&equality], side).await?;
        let mut all = Vec::with_capacity(groups.len());
        for (partners, (_, own)) in places.into_iter().zip(groups) {
            let (count, partners) = (partners.len(), UInt32Array::from(partners));
            let mut rows = Rows::named(found.take(&partners)?, count)?;
            for node in &above {
                give_way().await;
                rows = self.apply(node, rows).await?;
            }
            all.push((rows, own.clone()));
        }
        Ok(Some(all))
    }

    /// Runs one node on all rows of its input.
    fn apply<'b>(&'b self, node: &'b LogicalPlan, input: Rows) -> BoxFuture<'b, Result<Rows>> {
        let result = match node {
            LogicalPlan::Projection(node) => return self.project(node, input).boxed(),
            LogicalPlan::Aggregate(node) => return self.group(node, input).boxed(),
            LogicalPlan::Sort(node) => input.sort(&node.expr),
            LogicalPlan::Limit(node) => {
                bounds(node).map(|(offset, count)| input.slice(offset, count.unwrap_or(usize::MAX)))
            }
            _ => Err(gives_up()),
        };
        ready(result).boxed()
    }
}
