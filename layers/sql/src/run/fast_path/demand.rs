//! What a node needs of its input, and how well a plan can deliver that. Nothing here reads.

use super::pipeline::Executor;
use crate::bind::source::Source;
use crate::catalog::table::Content;
use crate::expr::aggregates::own_aggregate;
use crate::expr::trees::{self, has_subquery, is_on, substitute};
use crate::plan::access::paths::{Rank, paths, union};
use datafusion::common::{DFSchema, JoinType};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Aggregate, BinaryExpr, Expr, Join, LogicalPlan, Operator, SortExpr, Union};
use ebla_pgtypes::aggregates::ANY_VALUE;

/// A node may leave out the rows that do not meet the conditions. With a count, it may also stop early: no row that meets
/// them and is missing then sorts before one that it gives. It may give fewer than that count, in any order.
#[derive(Clone, Default)]
pub(super) struct Demand {
    /// They have no subqueries, and are not volatile.
    pub(super) conditions: Vec<Expr>,
    pub(super) order: Vec<SortExpr>,
    pub(super) count: Option<usize>,
    /// Whether the count is for each value of a list. Without an order, a scan otherwise stops at the first one that has more.
    pub(super) is_per_value: bool,
}

pub(super) fn is_plain(expr: &Expr) -> bool {
    !has_subquery(expr) && !expr.is_volatile()
}

impl Demand {
    pub(super) fn first(count: usize) -> Self {
        Self { count: Some(count), ..Self::default() }
    }

    /// All rows that meet its conditions.
    pub(super) fn whole(&self) -> Self {
        Self { conditions: self.conditions.clone(), ..Self::default() }
    }

    pub(super) fn and<'a>(mut self, conditions: impl IntoIterator<Item = &'a Expr>) -> Self {
        self.conditions.extend(conditions.into_iter().filter(|it| is_plain(it)).cloned());
        self
    }

    /// The part of it that `translate` can express for an input. That may serve only the first keys of the order.
    fn translated(&self, translate: impl Fn(&Expr) -> Option<Expr>) -> Self {
        let key = |key: &SortExpr| Some(key.with_expr(translate(&key.expr)?));
        let order: Vec<_> = self.order.iter().map_while(key).collect();
        let count = self.count.filter(|_| !order.is_empty() || self.order.is_empty());
        Self { conditions: self.conditions.iter().filter_map(translate).collect(), order, count, ..*self }
    }

    /// For the input of a node whose columns have these definitions.
    fn defined(&self, schema: &DFSchema, definitions: &[Expr]) -> Self {
        self.translated(|expr| substitute(expr.clone(), schema, definitions).ok().filter(is_plain))
    }

    pub(super) fn below_projection(&self, schema: &DFSchema, exprs: &[Expr]) -> Self {
        let below = self.defined(schema, exprs);
        if below.order.len() == self.order.len() { below } else { below.whole() }
    }

    pub(super) fn below_union(&self, node: &Union, input: &LogicalPlan) -> Self {
        self.whole().defined(&node.schema, &trees::columns(input.schema()))
    }

    pub(super) fn below_sort(&self, order: &[SortExpr]) -> Self {
        match self.order.is_empty() && order.iter().all(|key| is_plain(&key.expr)) {
            true => Self { order: order.to_vec(), ..self.clone() },
            false => self.whole(),
        }
    }

    /// Its order and its conditions are the same for all rows of a group. So only the last groups of the input can lack rows.
    pub(super) fn below_aggregate(&self, node: &Aggregate) -> Self {
        let definition = |call: &Expr| match call.clone().unalias() {
            Expr::AggregateFunction(it) if own_aggregate(&it.func).is_some_and(|it| it.name == ANY_VALUE) => {
                it.params.args[0].clone()
            }
            other => other,
        };
        let definitions: Vec<_> =
            node.group_expr.iter().cloned().chain(node.aggr_expr.iter().map(definition)).collect();
        let is_of_group =
            |expr: &Expr| !trees::contains(expr, |part| matches!(part, Expr::AggregateFunction(_)));
        let translate = |expr: &Expr| {
            substitute(expr.clone(), &node.schema, &definitions)
                .ok()
                .filter(|it| is_plain(it) && is_of_group(it))
        };
        let (Some(key), mut below) = (node.group_expr.first(), self.translated(translate)) else {
            return Self::default();
        };
        if below.count.is_some() && below.order.is_empty() && !node.aggr_expr.is_empty() {
            below.order.push(key.clone().unalias().sort(true, false));
        }
        below
    }

    /// For one side of a join, which must also meet those of `more` that are on its columns.
    fn on(&self, schema: &DFSchema, more: &[Expr]) -> Self {
        let own = self.translated(|expr| is_on(expr, schema).then(|| expr.clone()));
        own.and(more.iter().filter(|it| is_on(it, schema)))
    }
}

/// One input of a join.
pub(super) struct Side<'a> {
    pub(super) plan: &'a LogicalPlan,
    pub(super) demand: Demand,
}

/// The sides of a join, and whether a row of the first stays without a partner.
pub(super) fn sides<'a>(join: &'a Join, demand: &Demand) -> ([Side<'a>; 2], bool) {
    let (first, second) =
        if join.join_type == JoinType::Right { (&join.right, &join.left) } else { (&join.left, &join.right) };
    let (on, right) = (trees::conditions(join), second.schema());
    let rejects_null = |condition: &Expr| {
        let operand = match condition {
            Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, .. }) => left,
            Expr::InList(list) if !list.negated => &list.expr,
            _ => return false,
        };
        operand.try_as_col().is_some_and(|column| right.has_column(column))
    };
    let is_outer = join.join_type != JoinType::Inner && !demand.conditions.iter().any(rejects_null);
    let demands = match is_outer {
        true => [demand.on(first.schema(), &[]), Demand::default().on(right, &on)],
        false => [demand.on(first.schema(), &on), demand.on(right, &on)],
    };
    let [of_first, of_second] = demands;
    ([Side { plan: first, demand: of_first }, Side { plan: second, demand: of_second }], is_outer)
}

impl Executor<'_> {
    /// That of the scan with which a plan would begin. None if it would read a whole table.
    pub(super) fn rank(&self, plan: &LogicalPlan, demand: &Demand) -> Option<Rank> {
        match plan {
            LogicalPlan::TableScan(node) => {
                let table = &Source::of(node)?.table;
                if !matches!(table.content, Content::Tablets) {
                    return Some(Rank::BEST);
                }
                let wanted = self.wanted(demand);
                let best = paths(table, wanted).first().map(|path| path.rank);
                best.filter(|rank| rank.narrows())
                    .or_else(|| union(table, wanted).map(|_| Rank::UNKNOWN))
                    .or(best)
            }
            LogicalPlan::Filter(node) => {
                let rank = self.rank(&node.input, &demand.clone().and(split_conjunction(&node.predicate)));
                // A subquery may become a constant or a list.
                rank.or_else(|| has_subquery(&node.predicate).then_some(Rank::UNKNOWN))
            }
            LogicalPlan::Union(node) => {
                node.inputs.iter().map(|input| self.rank(input, &demand.below_union(node, input))).min()?
            }
            LogicalPlan::Projection(node) => {
                self.rank(&node.input, &demand.below_projection(&node.schema, &node.expr))
            }
            LogicalPlan::Sort(node) => self.rank(&node.input, &demand.below_sort(&node.expr)),
            LogicalPlan::Aggregate(node) => self.rank(&node.input, &demand.below_aggregate(node)),
            LogicalPlan::Limit(node) => self.rank(&node.input, &Demand::first(1)).map(|_| Rank::BEST),
            LogicalPlan::Join(node) => {
                let ([left, right], is_outer) = sides(node, demand);
                let of_right = if is_outer { None } else { self.rank(right.plan, &right.demand) };
                self.rank(left.plan, &left.demand).max(of_right)
            }
            LogicalPlan::EmptyRelation(_) | LogicalPlan::Values(_) => Some(Rank::BEST),
            _ => None,
        }
    }
}
