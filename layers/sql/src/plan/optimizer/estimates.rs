//! The sizes of plans, roughly. Only the rows of tables and their primary keys are known.

use crate::bind::source::Source;
use crate::catalog::table::Table;
use crate::expr::subplans::node::Node;
use crate::plan::access::ranges::key_ranges;
use datafusion::common::JoinType;
use datafusion::logical_expr::{Expr, LogicalPlan, MaterializedCtePlan, Operator};
use ebla_kernel::range::KeyRange;

/// The share of rows that a condition keeps.
pub(super) const SELECTIVITY: f64 = 0.25;

/// The same for an equality.
const EQUAL_SELECTIVITY: f64 = 0.05;

/// The rows in a group, and those that a function returns for a row of a table.
const FANOUT: f64 = 10.0;

/// The rows of a function in `FROM`, of a catalog and of a `WITH` query.
const UNKNOWN_ROWS: f64 = 1_000.0;

/// The rows of a table whose size is unknown, or that is still reported as empty. The engine runs smaller plans serially.
const ROWS_ASSUMED: usize = 10_000;

pub(crate) fn table_rows(table: &Table) -> usize {
    table.rows_estimate.filter(|rows| *rows > 0).unwrap_or(ROWS_ASSUMED)
}

/// The rows of the keys that these conditions name, if they name whole keys or prefixes.
pub(crate) fn rows_in_ranges(table: &Table, conditions: &[Expr]) -> Option<usize> {
    let ranges = table.has_keys().then(|| key_ranges(table, conditions))?;
    if ranges.iter().all(|range| range.only_key().is_some()) {
        return Some(ranges.len());
    }
    let is_prefix = |range: &KeyRange| *range == KeyRange::prefix(range.start().clone());
    (ranges.iter().all(is_prefix) && ranges != key_ranges(table, &[]))
        .then(|| ranges.len() * table_rows(table).isqrt())
}

/// The rows of a plan; at least one.
pub(super) fn rows(plan: &LogicalPlan) -> f64 {
    let rows = match plan {
        LogicalPlan::TableScan(scan) => {
            let named =
                Source::undecided(scan).and_then(|source| rows_in_ranges(&source.table, &scan.filters));
            let kept = base_rows(plan) * scan.filters.iter().map(selectivity).product::<f64>();
            named.map_or(kept, |named| kept.min(named as f64))
        }
        LogicalPlan::Filter(node) if matches!(*node.input, LogicalPlan::TableScan(_)) => rows(&node.input),
        LogicalPlan::Filter(node) => rows(&node.input) * selectivity(&node.predicate),
        LogicalPlan::Values(node) => node.values.len() as f64,
        LogicalPlan::Aggregate(node) if node.group_expr.is_empty() => 1.0,
        LogicalPlan::Aggregate(node) => rows(&node.input) / FANOUT,
        LogicalPlan::Join(node) => {
            let (left, right) = (rows(&node.left), rows(&node.right));
            let keys =
                node.filter.as_ref().map_or(1.0, |_| base_rows(&node.left).min(base_rows(&node.right)));
            let pairs = left * right / keys;
            match node.join_type {
                JoinType::Inner => pairs,
                JoinType::Left => pairs.max(left),
                JoinType::Right => pairs.max(right),
                JoinType::Full => pairs.max(left + right),
                JoinType::LeftSemi => pairs.min(left),
                JoinType::RightSemi => pairs.min(right),
                JoinType::LeftAnti | JoinType::LeftMark => left,
                JoinType::RightAnti | JoinType::RightMark => right,
            }
        }
        LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(node)) => rows(&node.continuation),
        LogicalPlan::MaterializedCte(_) | LogicalPlan::RecursiveQuery(_) => UNKNOWN_ROWS,
        LogicalPlan::Extension(_) => {
            let input = plan.inputs().first().map_or(1.0, |input| rows(input));
            if Node::of(plan).is_some() { input } else { UNKNOWN_ROWS.max(input * FANOUT) }
        }
        _ => plan.inputs().into_iter().map(rows).sum(),
    };
    plan.fetch().ok().flatten().map_or(rows, |limit| rows.min(limit as f64)).max(1.0)
}

/// The rows of the largest source in a plan, before any condition; at least one.
pub(super) fn base_rows(plan: &LogicalPlan) -> f64 {
    let of_inputs = plan.inputs().into_iter().map(base_rows).reduce(f64::max);
    match (plan, of_inputs) {
        (LogicalPlan::TableScan(scan), _) => {
            Source::undecided(scan).map_or(UNKNOWN_ROWS, |it| table_rows(&it.table) as f64)
        }
        (LogicalPlan::Extension(_), Some(rows)) => rows.max(UNKNOWN_ROWS),
        (_, of_inputs) => of_inputs.unwrap_or_else(|| rows(plan)),
    }
}

/// The rows of the table, if an expression is its whole primary key.
pub(super) fn key_values(plan: &LogicalPlan, expr: &Expr) -> Option<f64> {
    let column = match expr {
        Expr::Alias(alias) => return key_values(plan, &alias.expr),
        Expr::Cast(cast) => return key_values(plan, &cast.expr),
        other => other.try_as_col()?,
    };
    let place = plan.schema().maybe_index_of_column(column)?;
    match plan {
        LogicalPlan::TableScan(scan) => {
            (Source::undecided(scan)?.table.key_columns() == [column.name.as_str()]).then(|| base_rows(plan))
        }
        LogicalPlan::Projection(node) => key_values(&node.input, &node.expr[place]),
        LogicalPlan::SubqueryAlias(node) => {
            key_values(&node.input, &node.input.schema().qualified_field(place).into())
        }
        _ => plan.inputs().into_iter().find_map(|input| key_values(input, expr)),
    }
}

fn selectivity(condition: &Expr) -> f64 {
    match condition {
        Expr::BinaryExpr(both) => match both.op {
            Operator::And => selectivity(&both.left) * selectivity(&both.right),
            Operator::Or => (selectivity(&both.left) + selectivity(&both.right)).min(1.0),
            Operator::Eq | Operator::IsNotDistinctFrom => EQUAL_SELECTIVITY,
            Operator::NotEq | Operator::IsDistinctFrom => 1.0 - EQUAL_SELECTIVITY,
            _ => SELECTIVITY,
        },
        Expr::InList(list) if !list.negated => (EQUAL_SELECTIVITY * list.list.len() as f64).min(SELECTIVITY),
        Expr::InList(_) | Expr::IsNotNull(_) => 1.0 - EQUAL_SELECTIVITY,
        _ => SELECTIVITY,
    }
}
