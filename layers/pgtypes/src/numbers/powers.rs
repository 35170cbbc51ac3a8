//! Roots, powers and logarithms of `numeric`.
//!
//! The scale of a result follows from an estimate of its size. The estimates and the scales of intermediate results
//! match PostgreSQL's, because they decide the last digit.

use super::numeric::{GROUP_DIGITS, INEXACT_SCALE, WHOLE_DIGITS, inexact_scale, power_of_ten, square_root};
use super::numeric_functions::{binary, unary};
use super::{Numeric, check_logarithm, check_power, out_of_range};
use crate::{Call, Function, Interrupt, Result, Value};
use ebla_schema::Type;
use num_bigint::BigInt;
use num_traits::{One, ToPrimitive, Zero};
use std::f64::consts::{LN_10, LOG2_10, LOG10_E};

/// Extra digits of an intermediate result.
const GUARD_DIGITS: i32 = 8;
/// Extra bits of a series. They absorb the errors of its terms and of range reduction.
const GUARD_BITS: u64 = 96;
/// Range reduction makes the argument of a series smaller than 2 to the power of minus this.
const REDUCED_BITS: u64 = 4;
/// From this absolute value on, `exp` overflows or returns zero.
const EXP_RANGE: f64 = 6000.0;
/// The same bound with a margin, for an estimate.
const ESTIMATED_EXP_RANGE: f64 = 6020.0;

pub(super) fn functions() -> Vec<Function> {
    let raise: fn(&Call<'_>) -> Result<Value> =
        |call| binary(call, |x, y| power(x, y, &call.context.interrupt));
    let decimal_log: fn(&Call<'_>) -> Result<Value> =
        |call| unary(call, |x| log(&10.into(), x, &call.context.interrupt));
    let all = [
        Function::scalar("sqrt(numeric) numeric", |call| unary(call, sqrt)),
        Function::scalar("exp(numeric) numeric", |call| unary(call, |x| exp(x, &call.context.interrupt))),
        Function::scalar("ln(numeric) numeric", |call| unary(call, |x| ln(x, &call.context.interrupt))),
        Function::scalar("log(numeric) numeric", decimal_log),
        Function::scalar("log10(numeric) numeric", decimal_log),
        Function::scalar("log(numeric, numeric) numeric", |call| {
            binary(call, |base, x| log(base, x, &call.context.interrupt))
        }),
        Function::scalar("^(numeric, numeric) numeric", raise),
        Function::scalar("pow(numeric, numeric) numeric", raise),
        Function::scalar("power(numeric, numeric) numeric", raise),
    ];
    all.map(Function::costly).into()
}

fn sqrt(x: &Numeric) -> Result<Numeric> {
    x.sqrt_at(inexact_scale(x.first_group().0 * GROUP_DIGITS / 2 + 1, x.scale))
}

fn exp(x: &Numeric, interrupt: &Interrupt) -> Result<Numeric> {
    if !x.is_finite() {
        return Ok(Numeric::from_f64(x.class().exp()));
    }
    exp_at(x, inexact_scale(exp_exponent(x), x.scale), interrupt)
}

fn ln(x: &Numeric, interrupt: &Interrupt) -> Result<Numeric> {
    check_logarithm(x.class())?;
    if x.is_finite() { ln_at(x, inexact_scale(ln_exponent(x)?, x.scale), interrupt) } else { Ok(x.clone()) }
}

fn log(base: &Numeric, x: &Numeric, interrupt: &Interrupt) -> Result<Numeric> {
    if !base.is_nan() && !x.is_nan() {
        check_logarithm(base.class().min(x.class()))?;
    }
    if !base.is_finite() || !x.is_finite() {
        return Ok(Numeric::from_f64(x.class() / base.class()));
    }
    let exponent = ln_exponent(x)? - ln_exponent(base)?;
    let scale = inexact_scale(exponent, base.scale.max(x.scale));
    let ln = |value| ln_at(value, ln_scale(value, scale + exponent)?, interrupt);
    ln(x)?.divide_at(&ln(base)?, scale)
}

pub(super) fn power(base: &Numeric, exponent: &Numeric, interrupt: &Interrupt) -> Result<Numeric> {
    // Floats with the same sign, the same side of 1 and the same parity decide all special cases.
    let is_whole = exponent.truncate(0) == *exponent;
    let is_odd = exponent.units_at(0).bit(0);
    let like_base = base.class() * 2_f64.powi(base.abs().cmp(&Numeric::ONE) as i32);
    let like_exponent = exponent.class() * if is_whole { 2.0 - f64::from(is_odd) } else { 0.5 };
    check_power(like_base, like_exponent)?;
    if !base.is_finite() || !exponent.is_finite() {
        return Ok(Numeric::from_f64(like_base.powf(like_exponent)));
    }
    let size = match exponent.to_i64().and_then(|count| count.to_i32()) {
        Some(count) if is_whole => whole_power(&base.abs(), count, interrupt)?,
        _ if base.is_zero() => Numeric::small(0, inexact_scale(0, 0)),
        _ => real_power(&base.abs(), exponent, interrupt)?,
    };
    Ok(if base.is_negative() && is_odd { size.negate() } else { size })
}

/// Exponentiation by squaring. Each product keeps only the digits that the result needs.
fn whole_power(base: &Numeric, count: i32, interrupt: &Interrupt) -> Result<Numeric> {
    let scale = inexact_scale(0, base.scale);
    match count {
        0 => return Numeric::ONE.round(scale),
        -1 => return Numeric::ONE.divide_at(base, scale),
        2 => return base.product(base).round(scale),
        _ => {}
    }
    let exponent = f64::from(count) * rough_ln(base, 4) * LOG10_E;
    if !(f64::from(-scale - 1)..=f64::from(WHOLE_DIGITS + 1)).contains(&exponent) {
        return beyond_range(exponent, scale);
    }
    let digits = 1 + scale + exponent as i32 + f64::from(count).abs().ln() as i32 + GUARD_DIGITS;
    let multiply = |a: &Numeric, b: &Numeric| {
        let weight = a.first_group().0 + b.first_group().0;
        a.product(b).rounded((digits - weight * GROUP_DIGITS).clamp(0, a.scale + b.scale))
    };
    let mut square = base.clone();
    let mut product = if count % 2 == 0 { Numeric::ONE } else { base.clone() };
    for bit in 1..=count.unsigned_abs().ilog2() {
        interrupt.check()?;
        square = multiply(&square, &square);
        if (count.unsigned_abs() >> bit) & 1 == 1 {
            product = multiply(&square, &product);
        }
    }
    if count < 0 { Numeric::ONE.divide_at(&product, scale) } else { product.round(scale) }
}

/// Computes `exp(exponent * ln(base))`.
fn real_power(base: &Numeric, exponent: &Numeric, interrupt: &Interrupt) -> Result<Numeric> {
    let logarithm = |digits| {
        let scale = ln_scale(base, digits)?;
        ln_at(base, scale, interrupt).map(|ln| ln.product(exponent).rounded(scale))
    };
    let estimate = logarithm(0)?;
    if estimate.to_f64().abs() > ESTIMATED_EXP_RANGE {
        return beyond_range(estimate.class(), INEXACT_SCALE);
    }
    let size = exp_exponent(&estimate);
    let scale = inexact_scale(size, base.scale.max(exponent.scale));
    exp_at(&logarithm((scale + size).max(0))?, scale, interrupt)
}

/// An overflow is an error, and an underflow is zero.
fn beyond_range(logarithm: f64, scale: i32) -> Result<Numeric> {
    if logarithm > 0.0 { Err(out_of_range(&Type::Numeric)) } else { Ok(Numeric::small(0, scale)) }
}

/// Estimates the power of ten of `exp(x)`.
fn exp_exponent(x: &Numeric) -> i32 {
    (x.to_f64().clamp(-EXP_RANGE, EXP_RANGE) * LOG10_E) as i32
}

/// Estimates the power of ten of `ln(x)`.
fn ln_exponent(x: &Numeric) -> Result<i32> {
    let distance = x.subtract(&Numeric::ONE)?.abs();
    let is_near_one = distance <= Numeric::new(1, 1);
    Ok(if is_near_one { distance.exponent().unwrap_or(0) } else { rough_ln(x, 2).abs().log10() as i32 })
}

/// The scale that gives `ln(x)` these significant digits and the guard digits.
fn ln_scale(x: &Numeric, digits: i32) -> Result<i32> {
    Ok((digits + GUARD_DIGITS - ln_exponent(x)?).max(0))
}

/// The logarithm of the first groups of digits.
fn rough_ln(x: &Numeric, groups: i32) -> f64 {
    let scale = (groups - 1 - x.first_group().0) * GROUP_DIGITS;
    x.units_at(scale).to_f64().unwrap_or(0.0).ln() - f64::from(scale) * LN_10
}

/// Halves the argument, sums the Taylor series in binary fixed point, and squares the sum.
fn exp_at(x: &Numeric, scale: i32, interrupt: &Interrupt) -> Result<Numeric> {
    if x.to_f64().abs() >= EXP_RANGE {
        return beyond_range(x.class(), scale);
    }
    let bits = fraction_bits(scale + exp_exponent(x).max(0));
    let halvings = x.units_at(0).bits() + REDUCED_BITS;
    let reduced = (x.units_at(x.scale) << (bits - halvings)) / power_of_ten(x.scale);
    let (mut sum, mut term, mut index) = (BigInt::ZERO, BigInt::one() << bits, 1_u32);
    while !term.is_zero() {
        interrupt.check()?;
        sum += &term;
        term = ((term * &reduced) >> bits) / index;
        index += 1;
    }
    Ok(from_fixed_point((0..halvings).fold(sum, |sum, _| (&sum * &sum) >> bits), bits, scale))
}

/// Takes square roots until the argument is near 1, and sums the series of `2 * atanh((x - 1) / (x + 1))`.
fn ln_at(x: &Numeric, scale: i32, interrupt: &Interrupt) -> Result<Numeric> {
    let bits = fraction_bits(scale);
    let one = BigInt::one() << bits;
    let (units, divisor) = (x.units_at(x.scale), power_of_ten(x.scale));
    let (mut reduced, mut factor) =
        if units < divisor { ((divisor << bits) / units, -2_i64) } else { ((units << bits) / divisor, 2) };
    while (&reduced - &one).bits() > bits - REDUCED_BITS {
        interrupt.check()?;
        reduced = square_root(&(reduced << bits));
        factor *= 2;
    }
    let mut term = ((&reduced - &one) << bits) / (reduced + one);
    let square = (&term * &term) >> bits;
    let (mut sum, mut index) = (BigInt::ZERO, 1_u32);
    while !term.is_zero() {
        interrupt.check()?;
        sum += &term / index;
        term = (term * &square) >> bits;
        index += 2;
    }
    Ok(from_fixed_point(sum * factor, bits, scale))
}

fn fraction_bits(digits: i32) -> u64 {
    (f64::from(digits) * LOG2_10) as u64 + GUARD_BITS
}

fn from_fixed_point(value: BigInt, bits: u64, scale: i32) -> Numeric {
    Numeric::big((value * power_of_ten(scale) + (BigInt::one() << (bits - 1))) >> bits, scale)
}
