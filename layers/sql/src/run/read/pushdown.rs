//! Moves partial aggregates and top rows into the fragments of an optimized plan. The engine itself hands filters,
//! projections and limits to a scan.

use super::{Decided, Reading, Scan, Top};
use crate::expr::aggregates::Partial;
use crate::expr::functions::physical;
use crate::expr::subplans::parameter::has_parameter;
use crate::expr::trees::{columns, substitute};
use crate::limits::PUSHDOWN_NODES_MAX;
use crate::plan::access::ranges::key_order;
use crate::plan::fragment::{Order, Term};
use crate::plan::optimizer::effects::lazy_condition;
use crate::traversal::{Tree as _, transform_up_with_subqueries};
use datafusion::arrow::datatypes::{Field, Schema};
use datafusion::common::tree_node::{Transformed, TransformedResult as _};
use datafusion::common::{Column, Result};
use datafusion::functions_aggregate::sum::sum_udaf;
use datafusion::logical_expr::{
    Aggregate, Expr, LogicalPlan, LogicalPlanBuilder, Sort, SortExpr, TableScan, cast, ident, lit, when,
};
use std::sync::Arc;

pub(crate) fn push_down(plan: LogicalPlan, reading: &Arc<Reading>) -> Result<LogicalPlan> {
    let rewrite = |node: LogicalPlan| {
        let pushed = match &node {
            LogicalPlan::Aggregate(aggregate) => partial(aggregate, reading),
            LogicalPlan::Sort(sort) => top(sort, reading),
            _ => None,
        };
        Ok(pushed.map_or(Transformed::no(node), Transformed::yes))
    };
    transform_up_with_subqueries(plan, rewrite).data()
}

fn scan_of(plan: &LogicalPlan, reading: &Arc<Reading>) -> Option<Scan> {
    let LogicalPlan::TableScan(node @ TableScan { fetch: None, skip: None, .. }) = plan else { return None };
    Scan::of(node, reading)
}

/// The first node that does more than rename and compute, and `exprs` in terms of its columns.
fn below_projections(mut plan: &LogicalPlan, mut exprs: Vec<Expr>) -> Option<(&LogicalPlan, Vec<Expr>)> {
    for _ in 0..PUSHDOWN_NODES_MAX {
        let (input, definitions) = match plan {
            LogicalPlan::Projection(node) => (&node.input, node.expr.clone()),
            LogicalPlan::SubqueryAlias(node) => (&node.input, columns(node.input.schema())),
            _ => return Some((plan, exprs)),
        };
        let inline = |expr| substitute(expr, plan.schema(), &definitions).ok();
        exprs = exprs.into_iter().map(inline).collect::<Option<_>>()?;
        plan = input;
    }
    None
}

/// The same below a sort, with its order.
fn below_sort(sort: &Sort) -> Option<(&LogicalPlan, Vec<SortExpr>)> {
    let (input, exprs) =
        below_projections(&sort.input, sort.expr.iter().map(|key| key.expr.clone()).collect())?;
    Some((input, sort.expr.iter().zip(exprs).map(|(key, expr)| key.with_expr(expr)).collect()))
}

/// If a sort has the order of the keys of its scan: whether they must be read in reverse.
pub(crate) fn key_direction(sort: &Sort, reading: &Arc<Reading>) -> Option<bool> {
    let (input, order) = below_sort(sort)?;
    let scan = scan_of(input, reading)?;
    key_order(&scan.table, &scan.conditions, &order)
}

/// The leaders send only candidates. The sort stays, and chooses among them.
fn top(sort: &Sort, reading: &Arc<Reading>) -> Option<LogicalPlan> {
    let rows = sort.fetch.filter(|rows| *rows > 0)?;
    let (input, order) = below_sort(sort)?;
    let scan = match input {
        LogicalPlan::Filter(node) if !node.predicate.is_volatile() && !has_parameter(&node.predicate) => {
            let scan = scan_of(&node.input, reading)?;
            let filter = physical(&lazy_condition(node.predicate.clone()).ok()?, node.input.schema()).ok()?;
            Scan { top: Some(Top { order, rows, filter: Some(filter) }), ..scan }
        }
        _ => limited(scan_of(input, reading)?, Top { order, rows, filter: None }),
    };
    let decide = |node| match node {
        LogicalPlan::TableScan(node) => {
            let source = Arc::new(Decided { scan: scan.clone(), schema: node.source.schema() });
            Ok(Transformed::yes(LogicalPlan::TableScan(TableScan { source, ..node })))
        }
        other => Ok(Transformed::no(other)),
    };
    LogicalPlan::Sort(sort.clone()).transform_up(decide).data().ok()
}

/// Lets the leaders apply the limit, if they can.
fn limited(mut scan: Scan, top: Top) -> Scan {
    // Only ordinary rows are read in reverse.
    if let Some(is_reverse) = key_order(&scan.table, &scan.conditions, &top.order)
        .filter(|is_reverse| !is_reverse || scan.table.has_rows())
    {
        scan.fragment.limit = Some(top.rows);
        return Scan { is_reverse, ..scan };
    }
    let key = |key: &SortExpr| {
        Some(Order { by: Term::of(&key.expr)?, descending: !key.asc, nulls_first: key.nulls_first })
    };
    if scan.table.runs_fragments()
        && let Some(order) = top.order.iter().map(key).collect()
    {
        (scan.fragment.order, scan.fragment.limit) = (order, Some(top.rows));
    }
    Scan { top: Some(top), ..scan }
}

/// The leaders aggregate their rows, and the worker aggregates their results.
fn partial(node: &Aggregate, reading: &Arc<Reading>) -> Option<LogicalPlan> {
    let (functions, arguments): (Vec<_>, Vec<_>) = node.aggr_expr.iter().map(call).collect::<Option<_>>()?;
    let (input, exprs) = below_projections(&node.input, [&node.group_expr[..], &arguments].concat())?;
    let mut scan = scan_of(input, reading).filter(|scan| scan.table.runs_fragments())?;
    let keys = node.group_expr.len();
    scan.fragment.columns = exprs.iter().map(Term::of).collect::<Option<_>>()?;
    scan.fragment.aggregates =
        Some(functions.iter().cloned().zip(scan.fragment.columns.split_off(keys)).collect());
    let name = |place: usize| format!("{}{place}", if place < keys { "group" } else { "partial" });
    let kind = |place: usize| node.schema.field(place).data_type().clone();
    let fields = (0..node.schema.fields().len()).map(|place| Field::new(name(place), kind(place), true));
    scan.output = Arc::new(Schema::new(fields.collect::<Vec<_>>()));

    let groups: Vec<_> = (0..keys).map(name).map(ident).collect();
    let (mut merges, mut results) = (Vec::new(), groups.clone());
    for (function, place) in functions.iter().zip(keys..) {
        let (is_count, merged) = (function.name() == "count", format!("merged{place}"));
        let merge = if is_count { sum_udaf() } else { function.function(&kind(place))? };
        merges.push(merge.call(vec![ident(name(place))]).alias(&merged));
        results.push(match is_count {
            true => when(ident(&merged).is_not_null(), ident(&merged)).otherwise(lit(0_i64)).ok()?,
            false => cast(ident(merged), kind(place)),
        });
    }
    let results = results
        .into_iter()
        .zip(node.schema.columns())
        .map(|(result, Column { relation, name, .. })| result.alias_qualified(relation, name));
    let schema = Arc::clone(&scan.output);
    let plan = LogicalPlanBuilder::scan("tablets", Arc::new(Decided { scan, schema }), None);
    plan.and_then(|plan| plan.aggregate(groups, merges)?.project(results)?.build()).ok()
}

/// Whether the result of a node can depend on the order of its input.
pub(crate) fn sees_order(node: &LogicalPlan) -> bool {
    match node {
        LogicalPlan::Aggregate(node) => node.aggr_expr.iter().any(|expr| call(expr).is_none()),
        other => matches!(other, LogicalPlan::Window(_)),
    }
}

/// The function and the argument of an aggregate that can be computed in parts.
fn call(expr: &Expr) -> Option<(Partial, Expr)> {
    let Expr::AggregateFunction(call) = expr.clone().unalias_nested().data else { return None };
    let ([argument], false) = (&call.params.args[..], call.params.distinct) else { return None };
    let argument = match call.params.filter {
        Some(filter) => when(*filter, argument.clone()).end().ok()?,
        None => argument.clone(),
    };
    Some((Partial::of(&call.func)?, argument))
}
