//! What conditions say about single columns. More rows may meet the result than the conditions, and never fewer.

use super::operands::{compared, converted};
use crate::expr::arrays::datums;
use crate::expr::typed::routine::{Action, Routine};
use crate::limits::{COMPARED_BYTES_MAX, COMPARISONS_MAX, RANGES_MAX};
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use ebla_pgtypes::Value;
use ebla_schema::{Column, Datum};

const COMPARISONS: [Operator; 5] = [Operator::Eq, Operator::Lt, Operator::LtEq, Operator::Gt, Operator::GtEq];

/// The operators of a [`Comparison`] that tests for NULL.
pub(super) const IS_NULL: Operator = Operator::IsNotDistinctFrom;
pub(super) const IS_NOT_NULL: Operator = Operator::IsDistinctFrom;

/// A column compared with a value of its type. `LikeMatch` stands for a prefix.
#[derive(Clone, Debug)]
pub(crate) struct Comparison<'a> {
    pub(crate) column: &'a str,
    pub(crate) op: Operator,
    pub(crate) value: Value,
}

/// Every row that meets the conditions meets all comparisons of some alternative.
pub(super) type Alternatives<'a> = Vec<Vec<Comparison<'a>>>;

/// What the conditions say about these columns.
pub(crate) fn alternatives<'a, 'e>(
    conditions: impl IntoIterator<Item = &'e Expr>,
    columns: &[&'a Column],
) -> Alternatives<'a> {
    let size = |some: &Alternatives<'_>| some.iter().map(Vec::len).sum::<usize>();
    let mut all: Alternatives<'a> = vec![Vec::new()];
    for more in conditions.into_iter().filter_map(|condition| of(condition, columns)) {
        let comparisons = size(&all) * more.len() + size(&more) * all.len();
        if all.len() * more.len() <= RANGES_MAX && comparisons <= COMPARISONS_MAX {
            all = all.iter().flat_map(|a| more.iter().map(move |b| [&a[..], b].concat())).collect();
        }
    }
    all
}

fn of<'a>(condition: &Expr, columns: &[&'a Column]) -> Option<Alternatives<'a>> {
    let test = |operand: &Expr, op, value| Some(vec![compared(operand, op, value, columns)?]);
    let is = |operand: &Expr, value| test(operand, Operator::Eq, Datum::Boolean(value));
    let is_null = |operand: &Expr| test(operand, IS_NULL, Datum::Null);
    let is_not = |operand: &Expr, value: bool| Some([is(operand, !value)?, is_null(operand)?].concat());
    match condition {
        Expr::Column(_) => is(condition, true),
        Expr::IsTrue(inner) => of(inner, columns),
        Expr::Not(operand) | Expr::IsFalse(operand) => is(operand, false),
        Expr::IsNotTrue(operand) => is_not(operand, true),
        Expr::IsNotFalse(operand) => is_not(operand, false),
        Expr::IsNull(operand) => is_null(operand),
        Expr::IsNotNull(operand) => test(operand, IS_NOT_NULL, Datum::Null),
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::And, right }) => {
            Some(alternatives([&**left, right], columns))
        }
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) => {
            Some([of(left, columns)?, of(right, columns)?].concat())
        }
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => match oriented(left, *op, right)? {
            (operand, Operator::IsNotDistinctFrom, Datum::Null) => is_null(operand),
            (operand, Operator::IsNotDistinctFrom, value) => test(operand, Operator::Eq, value),
            (operand, Operator::IsDistinctFrom, Datum::Boolean(value)) => is_not(operand, value),
            (operand, op, value) if COMPARISONS.contains(&op) => test(operand, op, value),
            _ => None,
        },
        Expr::InList(list) if !list.negated => {
            let items =
                list.list.iter().filter(|item| item.as_literal().is_none_or(|value| !value.is_null()));
            items.map(|item| compared(&list.expr, Operator::Eq, constant(item)?, columns)).collect()
        }
        Expr::Like(it)
            if !it.negated && !it.case_insensitive && matches!(it.escape_char, None | Some('\\')) =>
        {
            test(&it.expr, Operator::LikeMatch, prefix(&it.pattern)?)
        }
        _ => Some(vec![of_call(condition, columns)?]),
    }
}

fn of_call<'a>(condition: &Expr, columns: &[&'a Column]) -> Option<Vec<Comparison<'a>>> {
    let (Routine { action: Action::Call(function), types, context, .. }, [left, right]) =
        Routine::of(condition)?
    else {
        return None;
    };
    match function.signature.name.as_str() {
        "~~" => compared(left, Operator::LikeMatch, prefix(right)?, columns),
        "starts_with" | "^@" => compared(left, Operator::LikeMatch, constant(right)?, columns),
        // A date against a timestamp.
        name => {
            let op = COMPARISONS.into_iter().find(|op| op.to_string() == name)?;
            let ((operand, op, value), place) =
                (oriented(left, op, right)?, usize::from(left.as_literal().is_some()));
            converted(operand, (&types[place], &types[1 - place], context), op, &value, columns)
        }
    }
}

/// A comparison with its constant on the right.
fn oriented<'e>(left: &'e Expr, op: Operator, right: &'e Expr) -> Option<(&'e Expr, Operator, Value)> {
    Some(if left.as_literal().is_some() {
        (right, op.swap()?, constant(left)?)
    } else {
        (left, op, constant(right)?)
    })
}

fn constant(expr: &Expr) -> Option<Value> {
    datums(&expr.as_literal().filter(|value| value.size() <= COMPARED_BYTES_MAX)?.to_array().ok()?)
        .ok()?
        .pop()
}

/// What all matches of a `LIKE` pattern begin with.
fn prefix(pattern: &Expr) -> Option<Value> {
    let mut chars = pattern.as_literal()?.try_as_str()??.chars();
    let literal = || match chars.next()? {
        '%' | '_' => None,
        '\\' => chars.next(),
        other => Some(other),
    };
    let prefix: String = std::iter::from_fn(literal).collect();
    (1..=COMPARED_BYTES_MAX).contains(&prefix.len()).then(|| Datum::Text(prefix.into()))
}
