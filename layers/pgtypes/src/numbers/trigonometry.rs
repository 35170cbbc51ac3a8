//! Trigonometric and hyperbolic functions.
//!
//! Functions of degrees are scaled so that 30, 45, 60 and 90 degrees are exact. The inverse hyperbolic functions use
//! the same identities as the C library, because other identities give another last digit.

use super::floats::{divide, multiply, total};
use crate::{Call, Error, Function, Result, Value};
use ebla_schema::Datum;
use std::f64::consts::{FRAC_PI_4, LN_2, PI};
use std::ops::RangeInclusive;

const RADIANS_PER_DEGREE: f64 = PI / 180.0;
const FINITE: RangeInclusive<f64> = f64::MIN..=f64::MAX;
const UNIT: RangeInclusive<f64> = -1.0..=1.0;
/// Beyond this, 1 is negligible beside the square of a number.
const LARGE: f64 = (1 << 28) as f64;

pub(super) fn functions() -> Vec<Function> {
    let of = |name| format!("{name}(float8) float8");
    vec![
        Function::scalar("pi() float8", |_| Ok(Datum::Double(PI))),
        Function::scalar(&of("degrees"), |call| divide(call, call.float(0)?, RADIANS_PER_DEGREE)),
        Function::scalar(&of("radians"), |call| multiply(call, call.float(0)?, RADIANS_PER_DEGREE)),
        Function::scalar(&of("sin"), |call| within(call, FINITE, f64::sin)),
        Function::scalar(&of("cos"), |call| within(call, FINITE, f64::cos)),
        Function::scalar(&of("tan"), |call| within(call, FINITE, f64::tan)),
        Function::scalar(&of("cot"), |call| within(call, FINITE, |x| x.tan().recip())),
        Function::scalar(&of("asin"), |call| within(call, UNIT, f64::asin)),
        Function::scalar(&of("acos"), |call| within(call, UNIT, f64::acos)),
        Function::scalar(&of("atan"), |call| total(call, f64::atan)),
        Function::scalar("atan2(float8, float8) float8", |call| atan2(call).map(Datum::Double)),
        Function::scalar(&of("sind"), |call| within(call, FINITE, sind)),
        Function::scalar(&of("cosd"), |call| within(call, FINITE, cosd)),
        // Adding zero turns -0 into 0.
        Function::scalar(&of("tand"), |call| within(call, FINITE, |x| sind(x) / cosd(x) + 0.0)),
        Function::scalar(&of("cotd"), |call| within(call, FINITE, |x| cosd(x) / sind(x) + 0.0)),
        Function::scalar(&of("asind"), |call| within(call, UNIT, asind)),
        Function::scalar(&of("acosd"), |call| within(call, UNIT, acosd)),
        Function::scalar(&of("atand"), |call| total(call, |x| in_degrees(x.atan()))),
        Function::scalar("atan2d(float8, float8) float8", |call| {
            atan2(call).map(in_degrees).map(Datum::Double)
        }),
        Function::scalar(&of("sinh"), |call| total(call, f64::sinh)),
        Function::scalar(&of("cosh"), |call| total(call, f64::cosh)),
        Function::scalar(&of("tanh"), |call| total(call, f64::tanh)),
        Function::scalar(&of("asinh"), |call| total(call, |x| asinh(x.abs()).copysign(x))),
        Function::scalar(&of("acosh"), |call| within(call, 1.0..=f64::INFINITY, acosh)),
        Function::scalar(&of("atanh"), |call| within(call, UNIT, |x| atanh(x.abs()).copysign(x))),
    ]
}

fn within(call: &Call<'_>, domain: RangeInclusive<f64>, function: impl Fn(f64) -> f64) -> Result<Value> {
    match call.float(0)? {
        x if x.is_nan() => Ok(Datum::Double(x)),
        x if domain.contains(&x) => total(call, function),
        _ => {
            let (low, high) = domain.into_inner();
            Err(Error::new("22003", format!("input is out of range: give a number from {low:?} to {high:?}")))
        }
    }
}

fn atan2(call: &Call<'_>) -> Result<f64> {
    Ok(call.float(0)?.atan2(call.float(1)?))
}

fn in_degrees(radians: f64) -> f64 {
    radians / FRAC_PI_4 * 45.0
}

fn sind(degrees: f64) -> f64 {
    match degrees % 360.0 {
        x if x < 0.0 => -sind(-x),
        x if x > 180.0 => -sind(360.0 - x),
        x if x > 90.0 => sind(180.0 - x),
        x if x > 30.0 => cosd(90.0 - x),
        x => x.to_radians().sin() / 30_f64.to_radians().sin() / 2.0,
    }
}

fn cosd(degrees: f64) -> f64 {
    match degrees.abs() % 360.0 {
        x if x > 180.0 => cosd(360.0 - x),
        x if x > 90.0 => -cosd(180.0 - x),
        x if x > 60.0 => sind(90.0 - x),
        x => 1.0 - (1.0 - x.to_radians().cos()) / (1.0 - 60_f64.to_radians().cos()) / 2.0,
    }
}

fn asind(x: f64) -> f64 {
    if x.abs() > 0.5 { (90.0 - acosd(x.abs())).copysign(x) } else { x.asin() / 0.5_f64.asin() * 30.0 }
}

fn acosd(x: f64) -> f64 {
    if x > 0.5 { x.acos() / 0.5_f64.acos() * 60.0 } else { 90.0 - asind(x) }
}

fn asinh(x: f64) -> f64 {
    let root = (x * x + 1.0).sqrt();
    match x {
        LARGE.. => x.ln() + LN_2,
        _ if x > 2.0 => (2.0 * x + (root + x).recip()).ln(),
        _ if x < LARGE.recip() => x,
        _ => (x + x * x / (1.0 + root)).ln_1p(),
    }
}

fn acosh(x: f64) -> f64 {
    let excess = x - 1.0;
    match x {
        LARGE.. => x.ln() + LN_2,
        _ if x > 2.0 => (2.0 * x - (x + (x * x - 1.0).sqrt()).recip()).ln(),
        _ => (excess + (2.0 * excess + excess * excess).sqrt()).ln_1p(),
    }
}

fn atanh(x: f64) -> f64 {
    match x {
        0.5.. => (2.0 * x / (1.0 - x)).ln_1p() / 2.0,
        _ if x < LARGE.recip() => x,
        _ => (2.0 * x + 2.0 * x * x / (1.0 - x)).ln_1p() / 2.0,
    }
}
