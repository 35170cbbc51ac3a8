//! The subqueries that become joins: those that filter uncorrelated rows by an equality with the outer row.
//!
//! | Subquery | Join |
//! |---|---|
//! | `[NOT] EXISTS` or `[NOT] IN` as a condition of `WHERE` | semi join or anti join |
//! | `LATERAL` | inner or left join |
//! | aggregates without `GROUP BY`, any other value, any other `EXISTS` | left join to the rows, grouped by the keys |

use super::caching::is_volatile;
use super::lowering::Lowering;
use crate::expr::functions::physical;
use crate::expr::subplans::node::{Node, Test};
use crate::expr::subplans::parameter::is_correlated;
use crate::expr::trees::{
    any_node, columns, conditions, equality, filter, has_expr, has_subquery, is_on, is_sorted, join,
    localized, project, reads_table, runs_effects, substitute,
};
use crate::plan::optimizer::effects::may_fail;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::cast::as_int64_array;
use datafusion::common::{DFSchema, JoinType, Result, ScalarValue};
use datafusion::functions_aggregate::expr_fn::{count, first_value};
use datafusion::logical_expr::utils::split_conjunction_owned;
use datafusion::logical_expr::{
    Aggregate, ColumnarValue, Expr, LogicalPlan, Sort, SortExpr, Volatility, create_udf, ident, lit,
    not_exists, when,
};
use datafusion::physical_expr::aggregate::AggregateExprBuilder;
use std::collections::BTreeSet;
use std::sync::Arc;

/// A subquery as uncorrelated rows, and the conditions that join them to the outer rows.
struct Split {
    rows: LogicalPlan,
    on: Vec<Expr>,
}

impl Split {
    fn of(plan: &LogicalPlan, outer: &LogicalPlan) -> Option<Self> {
        // A join also reads outer rows before they are demanded.
        Self::in_any_order(plan, outer).filter(|_| !is_sorted(outer) && !runs_effects(outer))
    }

    fn in_any_order(plan: &LogicalPlan, outer: &LogicalPlan) -> Option<Self> {
        // A join loses the order of both sides. It gains nothing without `FROM`.
        if outer.schema().fields().is_empty() || (is_sorted(plan) && is_correlated(plan)) || is_volatile(plan)
        {
            return None;
        }
        let Self { rows, on } = Self::pull_up(plan)?;
        let local = |condition| localized(condition, outer.schema()).ok().filter(|it| !it.contains_outer());
        Some(Self { rows, on: on.into_iter().map(local).collect::<Option<_>>()? })
    }

    /// Moves the correlated conditions above all operators, if each of those treats every row on its own.
    fn pull_up(plan: &LogicalPlan) -> Option<Self> {
        let split =
            |conditions: Vec<Expr>| conditions.into_iter().partition::<Vec<_>, _>(Expr::contains_outer);
        let (rows, on) = match plan {
            _ if !is_correlated(plan) => (Ok(plan.clone()), Vec::new()),
            LogicalPlan::Filter(node) => {
                let Self { rows, on } = Self::pull_up(&node.input)?;
                let (pulled, kept) = split(split_conjunction_owned(node.predicate.clone()));
                (filter(rows, kept), [on, pulled].concat())
            }
            LogicalPlan::Join(node) if node.join_type == JoinType::Inner => {
                let (left, right) = (Self::pull_up(&node.left)?, Self::pull_up(&node.right)?);
                let (pulled, kept) = split(conditions(node));
                (join(left.rows, right.rows, JoinType::Inner, kept), [left.on, right.on, pulled].concat())
            }
            _ if has_expr(plan, Expr::contains_outer) => return None,
            LogicalPlan::Join(node)
                if matches!(node.join_type, JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti)
                    && !is_correlated(&node.right) =>
            {
                let Self { rows, on } = Self::pull_up(&node.left)?;
                (join(rows, LogicalPlan::clone(&node.right), node.join_type, conditions(node)), on)
            }
            LogicalPlan::Projection(node) => {
                let Self { rows, on } = Self::pull_up(&node.input)?;
                (project(rows, with_columns_of(&on, &node.expr)), on)
            }
            other => {
                let node = Node::of(other).filter(|node| !node.repeats())?;
                let Self { rows, on } = Self::pull_up(node.outer()?)?;
                (node.with_outer(rows), on)
            }
        };
        Some(Self { rows: rows.ok()?, on })
    }

    /// The conditions that are equalities, as their inner and outer operands.
    fn keys(&self, outer: &LogicalPlan) -> Vec<(&Expr, &Expr)> {
        let is_inner = |expr: &Expr| expr.any_column_refs() && is_on(expr, self.rows.schema());
        let is_outer = |expr: &Expr| expr.any_column_refs() && is_on(expr, outer.schema());
        self.on.iter().filter_map(|condition| equality(condition, is_inner, is_outer)).collect()
    }

    fn hash_join(self, outer: &LogicalPlan, kind: JoinType) -> Result<Option<LogicalPlan>> {
        (!self.keys(outer).is_empty()).then(|| join(outer.clone(), self.rows, kind, self.on)).transpose()
    }
}

/// The items of a projection, and the other columns that some later expressions read.
fn with_columns_of<'a>(readers: impl IntoIterator<Item = &'a Expr>, items: &[Expr]) -> Vec<Expr> {
    let needed: BTreeSet<_> = readers.into_iter().flat_map(Expr::column_refs).cloned().collect();
    let missing = needed.into_iter().map(Expr::Column).filter(|column| !items.contains(column));
    items.iter().cloned().chain(missing).collect()
}

/// A sorted plan with the columns of its sort keys, and those keys.
fn with_sort_keys(plan: &LogicalPlan) -> Option<(LogicalPlan, Vec<SortExpr>)> {
    match plan {
        LogicalPlan::Sort(node) => Some((plan.clone(), node.expr.clone())),
        LogicalPlan::Projection(node) => {
            let (rows, keys) = with_sort_keys(&node.input)?;
            Some((project(rows, with_columns_of(keys.iter().map(|key| &key.expr), &node.expr)).ok()?, keys))
        }
        LogicalPlan::Filter(_) | LogicalPlan::Limit(_) => {
            let (rows, keys) = with_sort_keys(plan.inputs().first()?)?;
            Some((plan.with_new_exprs(plan.expressions(), vec![rows]).ok()?, keys))
        }
        _ => None,
    }
}

/// A plan's columns as expressions on what lies below its projections.
fn peel(mut plan: &LogicalPlan) -> Result<(Vec<Expr>, &LogicalPlan)> {
    let mut values = columns(plan.schema());
    let are_columns = |exprs: &[Expr]| exprs.iter().all(|expr| expr.clone().unalias().try_as_col().is_some());
    // Only one projection may compute, or the expressions could grow exponentially.
    while let LogicalPlan::Projection(node) = plan
        && (are_columns(&values) || are_columns(&node.expr))
        && !node.expr.iter().any(Expr::is_volatile)
    {
        let inlined = values.into_iter().map(|value| substitute(value, &node.schema, &node.expr));
        (values, plan) = (inlined.collect::<Result<_>>()?, &node.input);
    }
    Ok((values, plan))
}

/// The subquery of `EXISTS` or `IN`, whether the test is negated, and the left operand of `IN`.
fn test_of(mut condition: &Expr) -> Option<(&LogicalPlan, bool, Option<&Expr>)> {
    let mut is_negated = false;
    while let Expr::Not(operand) = condition {
        (condition, is_negated) = (operand, !is_negated);
    }
    let (subquery, is_negated, operand) = match condition {
        Expr::Exists(test) => (&test.subquery, is_negated != test.negated, None),
        Expr::InSubquery(test) if !has_subquery(&test.expr) && !test.expr.is_volatile() => {
            (&test.subquery, is_negated != test.negated, Some(&test.expr))
        }
        _ => return None,
    };
    Some((&subquery.subquery, is_negated, operand.map(|operand| &**operand)))
}

/// An uncorrelated `NOT IN` on one table as an anti join, and the conditions that handle NULL on either side.
pub(super) fn anti_join(outer: &LogicalPlan, condition: &Expr) -> Result<Option<(LogicalPlan, Vec<Expr>)>> {
    use LogicalPlan::{Filter, Projection, SubqueryAlias, TableScan};
    let Some((plan, true, Some(operand))) = test_of(condition) else { return Ok(None) };
    let is_costly =
        |node: &LogicalPlan| !matches!(node, Filter(_) | Projection(_) | SubqueryAlias(_) | TableScan(_));
    let split = Split::of(plan, outer).filter(|split| split.on.is_empty() && !any_node(plan, is_costly));
    let Some(mut split) = split else { return Ok(None) };
    let value = Expr::from(plan.schema().qualified_field(0));
    split.on.push(operand.clone().eq(value.clone()));
    let checks = vec![
        not_exists(Arc::new(filter(plan.clone(), [value.is_null()])?)),
        operand.clone().is_not_null().or(not_exists(Arc::new(plan.clone()))),
    ];
    Ok(split.hash_join(outer, JoinType::LeftAnti)?.map(|joined| (joined, checks)))
}

/// The rows of `outer` for which a condition holds. Sorted rows are sorted again: unlike a subplan, a join reads
/// only the matching keys, and a token may have no right to the others.
pub(super) fn semi_join(outer: &LogicalPlan, condition: &Expr) -> Result<Option<LogicalPlan>> {
    if !is_sorted(outer) {
        return unsorted_semi_join(outer, condition);
    }
    let Some((rows, expr)) = with_sort_keys(outer) else { return Ok(None) };
    let sorted = |joined| LogicalPlan::Sort(Sort { expr, input: Arc::new(joined), fetch: None });
    Ok(unsorted_semi_join(&rows, condition)?.map(sorted))
}

fn unsorted_semi_join(outer: &LogicalPlan, condition: &Expr) -> Result<Option<LogicalPlan>> {
    let Some((plan, is_negated, operand)) = test_of(condition) else { return Ok(None) };
    let (mut values, mut body) = peel(plan)?;
    // A constant must stay a column to be the key of a join.
    if operand.is_some() && !is_correlated(plan) && !values.iter().any(Expr::any_column_refs) {
        (values, body) = (columns(plan.schema()), plan);
    }
    if let (None, LogicalPlan::Limit(limit)) = (operand, body)
        && body.skip()?.is_none()
        && body.fetch()? != Some(0)
    {
        body = peel(&limit.input)?.1;
    }
    let Some(mut split) = Split::in_any_order(body, outer) else { return Ok(None) };
    if let Some((operand, value)) = operand.zip(values.pop()) {
        let is_equal = Expr::clone(operand).eq(localized(value, outer.schema())?);
        split.on.push(if is_negated { is_equal.is_not_false() } else { is_equal });
    }
    split.hash_join(outer, if is_negated { JoinType::LeftAnti } else { JoinType::LeftSemi })
}

pub(super) fn lateral_join(
    outer: &LogicalPlan,
    plan: &LogicalPlan,
    is_outer: bool,
) -> Result<Option<LogicalPlan>> {
    let kind = if is_outer { JoinType::Left } else { JoinType::Inner };
    Split::of(plan, outer)
        .filter(|_| cannot_fail(plan))
        .map_or(Ok(None), |split| split.hash_join(outer, kind))
}

/// A join also computes the inner rows that no outer row asks for.
fn cannot_fail(plan: &LogicalPlan) -> bool {
    !any_node(plan, |node| has_expr(node, may_fail))
}

impl Lowering {
    /// Joins to `outer` what the value of a subquery needs, and returns that value.
    pub(super) fn join_value(
        &mut self,
        outer: &mut LogicalPlan,
        plan: &LogicalPlan,
        test: Test,
    ) -> Result<Option<Expr>> {
        let (values, body) = peel(plan)?;
        match (test, &values[..]) {
            (Test::Exists, _) => Ok(self.join_groups(outer, body, Vec::new())?.map(|(is_found, _)| is_found)),
            (Test::Scalar, _) if matches!(body, LogicalPlan::Aggregate(_)) => {
                Ok(self.join_totals(outer, plan)?.and_then(|mut values| values.pop()))
            }
            (Test::Scalar, [value]) if !value.contains_outer() => {
                let totals = vec![count(lit(1_i64)), first_value(value.clone(), Vec::new())];
                match self.join_groups(outer, body, totals)?.map(|(_, totals)| totals).as_deref() {
                    Some([rows, first]) => when(is_one_row(rows.clone()), first.clone()).end().map(Some),
                    _ => Ok(None),
                }
            }
            _ => Ok(None),
        }
    }

    /// The same for all columns of a subquery that has aggregates and no `GROUP BY`.
    pub(super) fn join_totals(
        &mut self,
        outer: &mut LogicalPlan,
        plan: &LogicalPlan,
    ) -> Result<Option<Vec<Expr>>> {
        let (values, LogicalPlan::Aggregate(node)) = peel(plan)? else { return Ok(None) };
        let defaults = node.aggr_expr.iter().map(|total| for_no_rows(total, node.input.schema()));
        let (true, Some(defaults)) = (node.group_expr.is_empty(), defaults.collect::<Option<Vec<_>>>())
        else {
            return Ok(None);
        };
        let Some((is_found, mut totals)) = self.join_groups(outer, &node.input, node.aggr_expr.clone())?
        else {
            return Ok(None);
        };
        for (total, default) in totals.iter_mut().zip(defaults).filter(|(_, default)| !default.is_null()) {
            *total = when(is_found.clone(), total.clone()).otherwise(lit(default))?;
        }
        let value = |value| localized(substitute(value, &node.schema, &totals)?, outer.schema());
        values.into_iter().map(value).collect::<Result<_>>().map(Some)
    }

    /// Joins aggregates of a subquery's rows to `outer`. Returns whether there are such rows, and their columns.
    fn join_groups(
        &mut self,
        outer: &mut LogicalPlan,
        plan: &LogicalPlan,
        totals: Vec<Expr>,
    ) -> Result<Option<(Expr, Vec<Expr>)>> {
        // The rows of a function or of `VALUES` have an order, which a subplan keeps.
        let Some(split) = Split::of(plan, outer).filter(|_| cannot_fail(plan) && reads_table(outer)) else {
            return Ok(None);
        };
        let keys = split.keys(outer);
        let is_bound = |total: &Expr| total.contains_outer() || total.is_volatile() || may_fail(total);
        if keys.is_empty() || keys.len() < split.on.len() || totals.iter().any(is_bound) {
            return Ok(None);
        }
        let mut groups: Vec<Expr> = Vec::new();
        let mut on = Vec::new();
        for (inner, outer) in keys {
            let name = self.name();
            on.push(outer.clone().eq(ident(&name)));
            groups.push(inner.clone().alias(name));
        }
        let width = split.rows.schema().fields().len();
        let keyed = project(split.rows.clone(), [columns(split.rows.schema()), groups].concat())?;
        let groups = columns(keyed.schema()).split_off(width);
        let is_found = groups[0].clone().is_not_null();
        let totals = totals.into_iter().map(|total| total.unalias().alias(self.name())).collect();
        let grouped = LogicalPlan::Aggregate(Aggregate::try_new(Arc::new(keyed), groups, totals)?);
        let totals = columns(grouped.schema()).split_off(on.len());
        *outer = join(std::mem::take(outer), grouped, JoinType::Left, on)?;
        Ok(Some((is_found, totals)))
    }
}

/// Fails if the count of a scalar subquery's rows is above one.
fn is_one_row(rows: Expr) -> Expr {
    let check = |arguments: &[ColumnarValue]| {
        if as_int64_array(&arguments[0].to_array(1)?)?.iter().any(|rows| rows > Some(1)) {
            return Err(super::apply::several_rows());
        }
        Ok(arguments[0].clone())
    };
    create_udf("at_most_one", vec![DataType::Int64], DataType::Int64, Volatility::Immutable, Arc::new(check))
        .call(vec![rows])
        .is_not_null()
}

/// The result of an aggregate for no rows.
fn for_no_rows(total: &Expr, input: &DFSchema) -> Option<ScalarValue> {
    let Expr::AggregateFunction(call) = total.clone().unalias() else { return None };
    let arguments = call.params.args.iter().map(|it| physical(it, input).ok()).collect::<Option<_>>()?;
    let builder =
        AggregateExprBuilder::new(call.func, arguments).schema(Arc::clone(input.inner())).alias("total");
    builder.build().ok()?.create_accumulator().ok()?.evaluate().ok()
}
