//! Operators and functions of `real` and `double precision`, apart from trigonometry.

use super::conversions::float;
use super::{check_logarithm, check_power, division_by_zero, identity, negative_root};
use crate::{Body, Call, Function, Result, Value};
use ebla_schema::Datum;
use num_traits::Float;

/// From narrow to wide, which is also the order of the names.
const TYPES: [&str; 2] = ["float4", "float8"];
/// A polynomial that approximates the cube root from 0.5 to 1. The highest power comes first.
const CBRT_POLYNOMIAL: [f64; 7] = [
    -0.14526389938548637,
    0.7849323449766392,
    -1.8346927748361308,
    2.4469312256353444,
    -2.114994941673713,
    1.508191937815849,
    0.35489576504391984,
];
const CBRT_2: f64 = 1.2599210498948732;
const CBRT_4: f64 = 1.5874010519681996;

pub(super) fn functions() -> Vec<Function> {
    let mut all = vec![
        Function::scalar("^(float8, float8) float8", power),
        Function::scalar("pow(float8, float8) float8", power),
        Function::scalar("power(float8, float8) float8", power),
        Function::scalar("|/(float8) float8", sqrt),
        Function::scalar("sqrt(float8) float8", sqrt),
        Function::scalar("||/(float8) float8", |call| total(call, cbrt)),
        Function::scalar("cbrt(float8) float8", |call| total(call, cbrt)),
        Function::scalar("ceil(float8) float8", |call| total(call, f64::ceil)),
        Function::scalar("ceiling(float8) float8", |call| total(call, f64::ceil)),
        Function::scalar("floor(float8) float8", |call| total(call, f64::floor)),
        Function::scalar("round(float8) float8", |call| total(call, f64::round_ties_even)),
        Function::scalar("trunc(float8) float8", |call| total(call, f64::trunc)),
        Function::scalar("sign(float8) float8", |call| {
            total(call, |x| f64::from(x > 0.0) - f64::from(x < 0.0))
        }),
        Function::scalar("exp(float8) float8", exp),
        Function::scalar("ln(float8) float8", |call| logarithm(call, f64::ln)),
        Function::scalar("log(float8) float8", |call| logarithm(call, f64::log10)),
        Function::scalar("log10(float8) float8", |call| logarithm(call, f64::log10)),
        Function::scalar("random() float8", |_| Ok(Datum::Double(rand::random()))).volatile(),
        Function::new("setseed(float8) void", Body::Refused),
        Function::new("trunc(macaddr) macaddr", Body::Refused),
    ];
    for left in TYPES {
        let of = |name| format!("{name}({left}) {left}");
        all.extend([
            Function::scalar(&of("+"), identity),
            Function::scalar(&of("-"), |call| total(call, |x| -x)),
            Function::scalar(&of("@"), |call| total(call, f64::abs)),
            Function::scalar(&of("abs"), |call| total(call, f64::abs)),
        ]);
        all.extend(TYPES.into_iter().flat_map(|right| arithmetic(left, right)));
    }
    all
}

/// A `real` is computed in 64 bits and then rounded. For these four operations that gives the same result.
fn arithmetic(left: &str, right: &str) -> [Function; 4] {
    let of = |name| format!("{name}({left}, {right}) {}", left.max(right));
    [
        Function::scalar(&of("+"), |call| add(call, call.float(0)?, call.float(1)?)),
        Function::scalar(&of("-"), |call| add(call, call.float(0)?, -call.float(1)?)),
        Function::scalar(&of("*"), |call| multiply(call, call.float(0)?, call.float(1)?)),
        Function::scalar(&of("/"), |call| divide(call, call.float(0)?, call.float(1)?)),
    ]
}

/// Applies a function that has a result for every argument.
pub(super) fn total(call: &Call<'_>, function: impl Fn(f64) -> f64) -> Result<Value> {
    float(function(call.float(0)?), call.result, true, true)
}

fn add(call: &Call<'_>, a: f64, b: f64) -> Result<Value> {
    float(a + b, call.result, a.is_infinite() || b.is_infinite(), true)
}

pub(super) fn multiply(call: &Call<'_>, a: f64, b: f64) -> Result<Value> {
    float(a * b, call.result, a.is_infinite() || b.is_infinite(), a == 0.0 || b == 0.0)
}

pub(super) fn divide(call: &Call<'_>, a: f64, b: f64) -> Result<Value> {
    if b == 0.0 && !a.is_nan() {
        return Err(division_by_zero());
    }
    float(a / b, call.result, a.is_infinite(), a == 0.0 || b.is_infinite())
}

fn power(call: &Call<'_>) -> Result<Value> {
    let (base, exponent) = (call.float(0)?, call.float(1)?);
    check_power(base, exponent)?;
    let has_infinity = base.is_infinite() || exponent.is_infinite();
    float(base.powf(exponent), call.result, has_infinity, has_infinity || base == 0.0)
}

fn sqrt(call: &Call<'_>) -> Result<Value> {
    if call.float(0)? < 0.0 { Err(negative_root()) } else { total(call, f64::sqrt) }
}

/// An estimate and one step of Halley's method. This gives the last digit of PostgreSQL on glibc 2.36, and
/// [`f64::cbrt`] often does not.
fn cbrt(x: f64) -> f64 {
    if x == 0.0 || !x.is_finite() {
        return x;
    }
    let (mantissa, exponent, _) = x.integer_decode();
    let bits = mantissa.ilog2() as i32 + 1;
    let (fraction, exponent) = (mantissa as f64 / 2_f64.powi(bits), i32::from(exponent) + bits);
    let estimate = CBRT_POLYNOMIAL.iter().fold(0.0, |sum, coefficient| sum * fraction + coefficient);
    let cube = estimate * estimate * estimate;
    let root = estimate * (cube + 2.0 * fraction) / (2.0 * cube + fraction);
    let factor = [CBRT_4.recip(), CBRT_2.recip(), 1.0, CBRT_2, CBRT_4][(exponent % 3 + 2) as usize];
    (root * factor * 2_f64.powi(exponent / 3)).copysign(x)
}

fn exp(call: &Call<'_>) -> Result<Value> {
    let x = call.float(0)?;
    float(x.exp(), call.result, x.is_infinite(), x.is_infinite())
}

fn logarithm(call: &Call<'_>, function: impl Fn(f64) -> f64) -> Result<Value> {
    check_logarithm(call.float(0)?)?;
    total(call, function)
}
