//! Operators and functions of `numeric` that have exact or simply rounded results.

use super::{Numeric, out_of_range};
use crate::{Call, Error, Function, Interrupt, Result, Value};
use ebla_schema::{Datum, Type};
use num_bigint::BigInt;
use num_traits::Zero;

/// The next factorial has too many digits for the type.
const LAST_FACTORIAL: i64 = 32_177;

pub(super) fn functions() -> Vec<Function> {
    let one = |name| format!("{name}(numeric) numeric");
    let two = |name| format!("{name}(numeric, numeric) numeric");
    vec![
        Function::scalar(&two("+"), |call| binary(call, Numeric::add)),
        Function::scalar(&two("-"), |call| binary(call, Numeric::subtract)),
        Function::scalar(&two("*"), |call| binary(call, Numeric::multiply)),
        Function::scalar(&two("/"), |call| binary(call, Numeric::divide)),
        Function::scalar(&two("%"), |call| binary(call, Numeric::remainder)),
        Function::scalar(&two("mod"), |call| binary(call, Numeric::remainder)),
        Function::scalar(&two("div"), |call| binary(call, |a, b| a.quotient(b, 0)?.checked())),
        Function::scalar(&two("gcd"), |call| binary(call, |a, b| gcd(a, b, &call.context.interrupt)))
            .costly(),
        Function::scalar(&two("lcm"), |call| binary(call, |a, b| lcm(a, b, &call.context.interrupt)))
            .costly(),
        Function::scalar(&one("+"), |call| unary(call, |x| Ok(x.clone()))),
        Function::scalar(&one("-"), |call| unary(call, |x| Ok(x.negate()))),
        Function::scalar(&one("@"), |call| unary(call, |x| Ok(x.abs()))),
        Function::scalar(&one("abs"), |call| unary(call, |x| Ok(x.abs()))),
        Function::scalar(&one("sign"), |call| {
            unary(call, |x| Ok(Numeric::from_f64(x.class().clamp(-1.0, 1.0))))
        }),
        Function::scalar(&one("ceil"), |call| unary(call, ceil)),
        Function::scalar(&one("ceiling"), |call| unary(call, ceil)),
        Function::scalar(&one("floor"), |call| unary(call, floor)),
        Function::scalar(&one("round"), |call| unary(call, |x| x.round(0))),
        Function::scalar(&one("trunc"), |call| unary(call, |x| Ok(x.truncate(0)))),
        Function::scalar("round(numeric, int4) numeric", |call| {
            unary(call, |x| x.round(call.integer(1)? as i32))
        }),
        Function::scalar("trunc(numeric, int4) numeric", |call| {
            unary(call, |x| Ok(x.truncate(call.integer(1)? as i32)))
        }),
        Function::scalar(&one("trim_scale"), |call| unary(call, |x| Ok(x.truncate(min_scale(x))))),
        Function::scalar("scale(numeric) int4", |call| measure(call, Numeric::scale)),
        Function::scalar("min_scale(numeric) int4", |call| measure(call, min_scale)),
        Function::scalar("factorial(int8) numeric", factorial).costly(),
    ]
}

/// Arithmetic on the longest values is slow, so each call checks for an interrupt.
pub(super) fn unary(call: &Call<'_>, function: impl Fn(&Numeric) -> Result<Numeric>) -> Result<Value> {
    call.context.interrupt.check()?;
    function(&call.numeric(0)?).map(Numeric::into_value)
}

pub(super) fn binary(
    call: &Call<'_>,
    function: impl Fn(&Numeric, &Numeric) -> Result<Numeric>,
) -> Result<Value> {
    unary(call, |left| function(left, &call.numeric(1)?))
}

fn measure(call: &Call<'_>, scale: impl Fn(&Numeric) -> i32) -> Result<Value> {
    let value = call.numeric(0)?;
    Ok(if value.is_finite() { Datum::Integer(scale(&value).into()) } else { Datum::Null })
}

fn min_scale(value: &Numeric) -> i32 {
    let zeros = value.digits().bytes().rev().position(|digit| digit != b'0');
    zeros.map_or(0, |zeros| (value.scale - zeros as i32).max(0))
}

pub(crate) fn ceil(value: &Numeric) -> Result<Numeric> {
    let whole = value.truncate(0);
    if whole < *value { whole.add(&Numeric::ONE) } else { Ok(whole) }
}

pub(crate) fn floor(value: &Numeric) -> Result<Numeric> {
    Ok(ceil(&value.negate())?.negate())
}

/// Euclid's algorithm. The one of the library cannot be interrupted.
fn gcd(a: &Numeric, b: &Numeric, interrupt: &Interrupt) -> Result<Numeric> {
    if !a.is_finite() || !b.is_finite() {
        return Ok(Numeric::NAN);
    }
    let scale = a.scale.max(b.scale);
    let (mut a, mut b) = (a.units_at(scale), b.units_at(scale));
    while !b.is_zero() {
        interrupt.check()?;
        (b, a) = (a % &b, b);
    }
    Ok(Numeric::big(a, scale).abs())
}

fn lcm(a: &Numeric, b: &Numeric, interrupt: &Interrupt) -> Result<Numeric> {
    let divisor = gcd(a, b, interrupt)?;
    if divisor.is_zero() {
        Ok(divisor)
    } else {
        a.quotient(&divisor, 0)?.product(b).abs().round(divisor.scale)
    }
}

fn factorial(call: &Call<'_>) -> Result<Value> {
    let product = match call.integer(0)? {
        ..0 => Err(Error::new("22003", "factorial of a negative number is undefined: give 0 or more")),
        last @ 0..=LAST_FACTORIAL => (2..=last).try_fold(BigInt::from(1), |product, factor| {
            call.context.interrupt.check().map(|()| product * factor)
        }),
        _ => Err(out_of_range(&Type::Numeric)),
    };
    Ok(Numeric::big(product?, 0).into_value())
}
