//! Operators and functions of `smallint`, `integer` and `bigint`.

use super::conversions::integer;
use super::{division_by_zero, identity};
use crate::{Call, Function, Result, Value};
use ebla_schema::{Datum, Type};
use num_integer::Integer;

/// From narrow to wide, which is also the order of the names.
const TYPES: [&str; 3] = ["int2", "int4", "int8"];

pub(super) fn functions() -> Vec<Function> {
    let mut all = vec![
        Function::scalar("gcd(int4, int4) int4", gcd),
        Function::scalar("gcd(int8, int8) int8", gcd),
        Function::scalar("lcm(int4, int4) int4", lcm),
        Function::scalar("lcm(int8, int8) int8", lcm),
        Function::scalar("to_hex(int4) text", |call| {
            Ok(Datum::Text(format!("{:x}", call.integer(0)? as i32).into()))
        }),
        Function::scalar("to_hex(int8) text", |call| {
            Ok(Datum::Text(format!("{:x}", call.integer(0)?).into()))
        }),
    ];
    for left in TYPES {
        all.extend(of_one_type(left));
        all.extend(TYPES.into_iter().flat_map(|right| arithmetic(left, right)));
    }
    all
}

fn arithmetic(left: &str, right: &str) -> [Function; 4] {
    let of = |name| format!("{name}({left}, {right}) {}", left.max(right));
    [
        Function::scalar(&of("+"), |call| binary(call, i64::checked_add)),
        Function::scalar(&of("-"), |call| binary(call, i64::checked_sub)),
        Function::scalar(&of("*"), |call| binary(call, i64::checked_mul)),
        Function::scalar(&of("/"), |call| divide(call, i64::checked_div)),
    ]
}

fn of_one_type(kind: &str) -> Vec<Function> {
    let one = |name| format!("{name}({kind}) {kind}");
    let two = |name| format!("{name}({kind}, {kind}) {kind}");
    vec![
        Function::scalar(&one("+"), identity),
        Function::scalar(&one("-"), |call| integer(call.integer(0)?.checked_neg(), call.result)),
        Function::scalar(&one("~"), |call| Ok(Datum::Integer(!call.integer(0)?))),
        Function::scalar(&one("@"), abs),
        Function::scalar(&one("abs"), abs),
        Function::scalar(&two("%"), remainder),
        Function::scalar(&two("mod"), remainder),
        Function::scalar(&two("&"), |call| binary(call, |a, b| Some(a & b))),
        Function::scalar(&two("|"), |call| binary(call, |a, b| Some(a | b))),
        Function::scalar(&two("#"), |call| binary(call, |a, b| Some(a ^ b))),
        Function::scalar(&format!("<<({kind}, int4) {kind}"), |call| shift(call, i64::wrapping_shl)),
        Function::scalar(&format!(">>({kind}, int4) {kind}"), |call| shift(call, i64::wrapping_shr)),
    ]
}

fn binary(call: &Call<'_>, operation: impl Fn(i64, i64) -> Option<i64>) -> Result<Value> {
    integer(operation(call.integer(0)?, call.integer(1)?), call.result)
}

fn divide(call: &Call<'_>, operation: impl Fn(i64, i64) -> Option<i64>) -> Result<Value> {
    if call.integer(1)? == 0 { Err(division_by_zero()) } else { binary(call, operation) }
}

fn remainder(call: &Call<'_>) -> Result<Value> {
    divide(call, |a, b| Some(a.wrapping_rem(b)))
}

fn abs(call: &Call<'_>) -> Result<Value> {
    integer(call.integer(0)?.checked_abs(), call.result)
}

fn gcd(call: &Call<'_>) -> Result<Value> {
    binary(call, |a, b| i128::from(a).gcd(&b.into()).try_into().ok())
}

fn lcm(call: &Call<'_>) -> Result<Value> {
    binary(call, |a, b| i128::from(a).lcm(&b.into()).try_into().ok())
}

/// A shift never overflows. Its count wraps at 64 for a `bigint`, and at 32 otherwise.
fn shift(call: &Call<'_>, operation: impl Fn(i64, u32) -> i64) -> Result<Value> {
    let (value, count) = (call.integer(0)?, call.integer(1)? as u32);
    Ok(Datum::Integer(match call.result {
        Type::Smallint => (operation(value, count % i32::BITS) as i16).into(),
        Type::Integer => (operation(value, count % i32::BITS) as i32).into(),
        _ => operation(value, count),
    }))
}
