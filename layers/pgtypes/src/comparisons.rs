//! The comparison operators of all types.

use crate::{Body, Call, Error, Function, Result, cast, common_type, compare};
use ebla_schema::{Datum, Type};
use std::cmp::Ordering;

/// Each type compares with every type of its group.
const GROUPS: [&[&str]; 18] = [
    &["int2", "int4", "int8"],
    &["float4", "float8"],
    &["date", "timestamp", "timestamptz"],
    &["text", "name"],
    &["numeric"],
    &["bool"],
    &["bpchar"],
    &["char"],
    &["bytea"],
    &["uuid"],
    &["inet"],
    &["time"],
    &["interval"],
    &["jsonb"],
    &["oid"],
    &["anyarray"],
    &["anyenum"],
    &["record"],
];

pub(crate) fn functions() -> Vec<Function> {
    let pairs = GROUPS.iter().flat_map(|group| group.iter().flat_map(|a| group.iter().map(move |b| (a, b))));
    let operators = pairs.flat_map(|(left, right)| {
        let of = |operator| format!("{operator}({left}, {right}) bool");
        [
            Function::scalar(&of("="), |call| Ok(Datum::Boolean(order(call)?.is_eq()))),
            Function::scalar(&of("<>"), |call| Ok(Datum::Boolean(order(call)?.is_ne()))),
            Function::scalar(&of("<"), |call| Ok(Datum::Boolean(order(call)?.is_lt()))),
            Function::scalar(&of("<="), |call| Ok(Datum::Boolean(order(call)?.is_le()))),
            Function::scalar(&of(">"), |call| Ok(Datum::Boolean(order(call)?.is_gt()))),
            Function::scalar(&of(">="), |call| Ok(Datum::Boolean(order(call)?.is_ge()))),
        ]
    });
    // These compare PostgreSQL's binary images, and search text.
    let images =
        ["*=", "*<>", "*<", "*<=", "*>", "*>="].map(|symbol| format!("{symbol}(record, record) bool"));
    let refused = images.iter().map(String::as_str).chain(["@@(text, text) bool"]);
    operators.chain(refused.map(|signature| Function::new(signature, Body::Refused))).collect()
}

fn order(call: &Call<'_>) -> Result<Ordering> {
    let ([left, right], [left_type, right_type]) = (call.arguments, call.types) else {
        return Err(Error::mistyped());
    };
    if left_type == right_type || call.types.contains(&Type::Name) {
        return compare(left, right, left_type);
    }
    let common = common_type(call.types, "comparison")?;
    match (cast(left, left_type, &common, call.context), cast(right, right_type, &common, call.context)) {
        (Err(_), Ok(Datum::Timestamp(other))) => Ok(beyond(left, other)),
        (Ok(Datum::Timestamp(other)), Err(_)) => Ok(beyond(right, other).reverse()),
        (left, right) => compare(&left?, &right?, &common),
    }
}

/// A date or time outside the range of timestamps lies between the finite ones and an infinity.
fn beyond(value: &Datum<'_>, timestamp: i64) -> Ordering {
    let is_late = matches!(value, Datum::Date(1..) | Datum::Timestamp(1..));
    if timestamp == i64::MIN || (is_late && timestamp != i64::MAX) {
        Ordering::Greater
    } else {
        Ordering::Less
    }
}
