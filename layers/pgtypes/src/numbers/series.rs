//! Functions that divide a range into steps: `generate_series` and `width_bucket`.

use super::Numeric;
use super::conversions::integer;
use crate::{Call, Error, Function, Result, Rows, Value};
use ebla_schema::Datum;
use num_traits::ToPrimitive;
use std::iter::successors;

pub(super) fn functions() -> Vec<Function> {
    vec![
        Function::set("generate_series(int4, int4) int4", |call| integers(call, 1)),
        Function::set("generate_series(int8, int8) int8", |call| integers(call, 1)),
        Function::set("generate_series(int4, int4, int4) int4", |call| integers(call, call.integer(2)?)),
        Function::set("generate_series(int8, int8, int8) int8", |call| integers(call, call.integer(2)?)),
        Function::set("generate_series(numeric, numeric) numeric", |call| numerics(call, Numeric::ONE)),
        Function::set("generate_series(numeric, numeric, numeric) numeric", |call| {
            numerics(call, call.numeric(2)?)
        }),
        Function::scalar("width_bucket(float8, float8, float8, int4) int4", float_bucket),
        Function::scalar("width_bucket(numeric, numeric, numeric, int4) int4", numeric_bucket),
    ]
}

fn zero_step() -> Error {
    Error::new("22023", "step size cannot equal zero: give a positive or a negative step")
}

fn integers(call: &Call<'_>, step: i64) -> Result<Rows> {
    let (start, stop) = (call.integer(0)?, call.integer(1)?);
    if step == 0 {
        return Err(zero_step());
    }
    let values = successors(Some(start), move |value| value.checked_add(step));
    Ok(Box::new(values.take_while(move |value| value.cmp(&stop) != step.cmp(&0)).map(Datum::Integer).map(Ok)))
}

fn numerics(call: &Call<'_>, step: Numeric) -> Result<Rows> {
    let (start, stop) = (call.numeric(0)?, call.numeric(1)?);
    if ![&start, &stop, &step].into_iter().all(Numeric::is_finite) {
        return Err(Error::new("22023", "a series cannot have NaN or an infinity: give finite numbers"));
    }
    let direction = step.cmp(&Numeric::ZERO);
    if direction.is_eq() {
        return Err(zero_step());
    }
    let values = successors(Some(start), move |value| value.add(&step).ok());
    Ok(Box::new(
        values.take_while(move |value| value.cmp(&stop) != direction).map(Numeric::into_value).map(Ok),
    ))
}

fn float_bucket(call: &Call<'_>) -> Result<Value> {
    let (x, first, last) = (call.float(0)?, call.float(1)?, call.float(2)?);
    let is_valid = !x.is_nan() && first.is_finite() && last.is_finite();
    bucket(call, [x, first, last], is_valid, |count| {
        let number = (count as f64 * (x - first) / (last - first) + 1.0).to_i64();
        number.map(Some).ok_or_else(|| Error::unsupported("width_bucket over a range that overflows"))
    })
}

fn numeric_bucket(call: &Call<'_>) -> Result<Value> {
    let (x, first, last) = (call.numeric(0)?, call.numeric(1)?, call.numeric(2)?);
    let is_valid = !x.is_nan() && first.is_finite() && last.is_finite();
    bucket(call, [&x, &first, &last], is_valid, |count| {
        let before = x.subtract(&first)?.product(&count.into()).divide(&last.subtract(&first)?)?;
        Ok(before.truncate(0).add(&Numeric::ONE)?.to_i64())
    })
}

/// `inside` computes the bucket of a value between the bounds from the number of buckets.
fn bucket<T: PartialOrd>(
    call: &Call<'_>,
    [x, first, last]: [T; 3],
    is_valid: bool,
    inside: impl Fn(i64) -> Result<Option<i64>>,
) -> Result<Value> {
    let count = call.integer(3)?;
    if !is_valid || count <= 0 || first == last {
        let next = "give an operand other than NaN, two different finite bounds and a positive count";
        return Err(Error::new("2201G", format!("invalid argument for width_bucket: {next}")));
    }
    let precedes = |bound: &T| x.partial_cmp(bound) == first.partial_cmp(&last);
    let number = match (precedes(&first), precedes(&last)) {
        (true, _) => Some(0),
        (false, true) => inside(count)?,
        (false, false) => count.checked_add(1),
    };
    integer(number, call.result)
}
