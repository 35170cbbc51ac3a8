//! Narrows the second side of a hash join to the values that the first side has.
//!
//! The engine hands a scan *dynamic filters*, and fills them before it polls that scan. The join still compares every
//! row, so any part of such a filter may be ignored.

use super::Scan;
use crate::limits::{JOINED_LIST_VALUES_MAX, JOINED_RANGES_MIN, JOINED_VALUE_BYTES_MAX, ROWS_PER_RANGE};
use crate::plan::access::operands::sorted_column;
use crate::plan::access::ranges::key_ranges;
use crate::plan::fragment::Term;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{Expr, Operator, binary_expr, ident, lit};
use datafusion::physical_expr::expressions::{
    BinaryExpr, CastExpr, Column, DynamicFilterPhysicalExpr, InListExpr, Literal,
};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr, split_conjunction};
use std::collections::HashSet;
use std::sync::Arc;

/// Values of a key become ranges, if reading those is cheaper than a scan. Other short lists go to the leaders.
pub(super) fn narrowed(mut scan: Arc<Scan>, filters: &[Arc<dyn PhysicalExpr>]) -> Arc<Scan> {
    let dynamic = filters.iter().filter_map(|filter| filter.downcast_ref::<DynamicFilterPhysicalExpr>());
    let filled: Vec<_> = dynamic.filter_map(|filter| filter.current().ok()).collect();
    let found: Vec<_> =
        filled.iter().flat_map(split_conjunction).flat_map(|part| conditions(&scan, part)).collect();
    let ranges_max = JOINED_RANGES_MIN.max(scan.table.rows_estimate.unwrap_or(0) / ROWS_PER_RANGE);
    for condition in found {
        let Scan { table, conditions, fragment, .. } = Arc::make_mut(&mut scan);
        if matches!(&condition, Expr::InList(list) if list.list.len() <= JOINED_LIST_VALUES_MAX) {
            fragment.filters.extend(Term::of(&condition));
        }
        conditions.push(condition);
        if !table.has_keys() || key_ranges(table, conditions).len() > ranges_max {
            conditions.pop();
        }
    }
    scan
}

/// Conditions on single columns that follow from a part of a filter.
fn conditions(scan: &Scan, part: &Arc<dyn PhysicalExpr>) -> Vec<Expr> {
    let Some(list) = part.downcast_ref::<InListExpr>().filter(|list| !list.negated()) else {
        return bound(scan, part).into_iter().collect();
    };
    let row = list.expr().downcast_ref::<ScalarFunctionExpr>().filter(|call| call.name() == "struct");
    let members = |(place, expr)| {
        let (column, kind) = column(scan, expr)?;
        let member = |item: &Arc<dyn PhysicalExpr>| match item.downcast_ref::<Literal>()?.value() {
            ScalarValue::Struct(row) => {
                ScalarValue::try_from_array(row.columns().get::<usize>(place)?, 0).ok()
            }
            value => Some(value.clone()),
        };
        let values = list
            .list()
            .iter()
            .map(|item| member(item).filter(|value| value.size() <= JOINED_VALUE_BYTES_MAX));
        let values: HashSet<_> = values.collect::<Option<_>>()?;
        let values =
            values.iter().filter(|value| !value.is_null()).map(|value| value.cast_to(kind).ok().map(lit));
        Some(column.in_list(values.collect::<Option<Vec<_>>>().filter(|values| !values.is_empty())?, false))
    };
    let keys = row.map_or(std::slice::from_ref(list.expr()), |row| row.args());
    keys.iter().enumerate().filter_map(members).collect()
}

fn bound(scan: &Scan, part: &Arc<dyn PhysicalExpr>) -> Option<Expr> {
    let bound = part
        .downcast_ref::<BinaryExpr>()
        .filter(|bound| matches!(bound.op(), Operator::GtEq | Operator::LtEq))?;
    let ((column, kind), value) =
        (column(scan, bound.left())?, bound.right().downcast_ref::<Literal>()?.value());
    Some(binary_expr(column, *bound.op(), lit(value.cast_to(kind).ok().filter(|value| !value.is_null())?)))
}

/// A column of the table whose equal values have equal bytes, or its sort key. The join may have widened an integer.
fn column<'a>(scan: &'a Scan, expr: &Arc<dyn PhysicalExpr>) -> Option<(Expr, &'a DataType)> {
    if let Some(call) = expr.downcast_ref::<ScalarFunctionExpr>() {
        let key = call.fun().call(vec![column(scan, call.args().first()?)?.0]);
        return sorted_column(&key).is_some().then_some((key, &DataType::Binary));
    }
    let widened = expr.downcast_ref::<CastExpr>().filter(|cast| *cast.cast_type() == DataType::Int64);
    let place = widened.map_or(expr, |cast| cast.expr()).downcast_ref::<Column>()?.index();
    let (Term::Column(name), kind) =
        (scan.fragment.columns.get(place)?, scan.output.field(place).data_type())
    else {
        return None;
    };
    let is_exact =
        matches!(kind, DataType::Utf8 | DataType::Binary | DataType::Date32 | DataType::Timestamp(..));
    (kind.is_integer() || (is_exact && widened.is_none())).then(|| (ident(name), kind))
}
