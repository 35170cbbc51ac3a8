//! Products, quotients and keys of doubles for a whole batch. Special results are left to the listed function.

use super::routine::{Action, Routine};
use datafusion::arrow::array::{Array as _, AsArray as _, Float64Array};
use datafusion::arrow::compute::binary;
use datafusion::logical_expr::ColumnarValue;
use ebla_schema::Type;

/// All zeros have one key, and so have all NaNs.
pub(super) fn key(number: f64) -> f64 {
    if number.is_nan() { f64::NAN } else { number + 0.0 }
}

/// None if the routine must run row by row.
pub(super) fn vectorized(
    routine: &Routine,
    arguments: &[ColumnarValue],
    rows: usize,
) -> Option<Float64Array> {
    let column = |place: usize| -> Option<Float64Array> {
        arguments.get(place)?.to_array(rows).ok()?.as_primitive_opt().cloned()
    };
    match (routine.action, &routine.types[..]) {
        (Action::Key, [Type::Double]) => Some(column(0)?.unary(key)),
        (Action::Call(function), [Type::Double, Type::Double]) => match function.signature.name.as_str() {
            "*" => unless_special(&column(0)?, &column(1)?, |a, b| a * b),
            "/" => unless_special(&column(0)?, &column(1)?, |a, b| a / b),
            _ => None,
        },
        _ => None,
    }
}

/// None if a row may have overflowed, underflowed or divided by zero.
fn unless_special(
    a: &Float64Array,
    b: &Float64Array,
    operator: impl Fn(f64, f64) -> f64,
) -> Option<Float64Array> {
    let results: Float64Array = binary(a, b, operator).ok()?;
    let is_ordinary = |(row, result): (usize, &f64)| {
        result.is_normal()
            || results.is_null(row)
            || *result == 0.0 && (a.value(row) == 0.0 || b.value(row) == 0.0)
    };
    results.values().iter().enumerate().all(is_ordinary).then_some(results)
}
