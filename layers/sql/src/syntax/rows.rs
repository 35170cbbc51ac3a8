//! Comparisons of rows, such as `(a, b) > (1, 2)`, as those of their columns. The engine would compare structs, in
//! which NULL equals NULL. Columns can also become ranges of keys.

use super::expressions::binary;
use crate::error::{Result, bad_query, refuse_if, unsupported};
use datafusion::sql::sqlparser::ast::BinaryOperator::{self, And, Eq, Gt, GtEq, Lt, LtEq, NotEq, Or};
use datafusion::sql::sqlparser::ast::{Expr, Value};

/// Each column makes the expression one level deeper.
const COLUMNS_MAX: usize = 32;

pub(super) fn compare(left: &[Expr], op: &BinaryOperator, right: &Expr) -> Result<Expr> {
    let Expr::Tuple(right) = right else {
        return Err(unsupported("a comparison of a row with anything but a row"));
    };
    refuse_if(
        left.len() > COLUMNS_MAX || ![Eq, NotEq, Lt, LtEq, Gt, GtEq].contains(op),
        "this comparison of rows",
    )?;
    let pair = |(a, b): (&Expr, &Expr), op| binary(a.clone(), op, b.clone());
    let mut pairs = left.iter().zip(right).rev();
    let last = pairs
        .next()
        .filter(|_| left.len() == right.len())
        .ok_or_else(|| bad_query("42601", "two rows differ in length: give both the same columns"))?;
    Ok(pairs.fold(pair(last, op.clone()), |rest, columns| match op {
        Eq => binary(pair(columns, Eq), And, rest),
        NotEq => binary(pair(columns, NotEq), Or, rest),
        _ => binary(
            pair(columns, if matches!(op, Lt | LtEq) { Lt } else { Gt }),
            Or,
            binary(pair(columns, Eq), And, rest),
        ),
    }))
}

/// Conditions joined by `AND` or `OR`, as a balanced tree.
pub(super) fn joined(mut conditions: Vec<Expr>, op: &BinaryOperator) -> Expr {
    if conditions.len() <= 1 {
        return conditions.pop().unwrap_or_else(|| Expr::value(Value::Boolean(*op == And)));
    }
    let right = conditions.split_off(conditions.len() / 2);
    binary(joined(conditions, op), op.clone(), joined(right, op))
}
