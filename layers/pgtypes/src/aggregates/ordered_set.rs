//! Percentiles, `mode` and hypothetical ranks, as scalar functions of an array of the group's values.

use super::Scalar;
use crate::containers::map_elements;
use crate::{Call, Error, Function, Result, Value, sort_key};
use ebla_schema::{Datum, Type};
use std::cmp::Ordering;
use std::collections::HashSet;
use std::sync::LazyLock;

/// The final function of an ordered-set aggregate. The array is unsorted, and NULL for a group without rows.
/// A hypothetical rank takes the [`super::ROW_KEY`]s of the group and of its own row.
#[must_use]
pub fn ordered_set(name: &str) -> Option<&'static Function> {
    static ALL: LazyLock<[Function; 7]> = LazyLock::new(|| {
        [
            Function::scalar("mode(anyarray, descends bool) anyelement", mode),
            Function::scalar("percentile_disc(anyarray, descends bool, fractions any) any", |call| {
                percentiles(call, discrete)
            }),
            Function::scalar("percentile_cont(anyarray, descends bool, fractions any) any", |call| {
                percentiles(call, continuous)
            }),
            Function::scalar("rank(bytea[], bytea) int8", |call| {
                Ok(Datum::Integer(ranked(call, Ordering::is_lt)?.count() as i64 + 1))
            }),
            Function::scalar("dense_rank(bytea[], bytea) int8", |call| {
                Ok(Datum::Integer(ranked(call, Ordering::is_lt)?.collect::<HashSet<_>>().len() as i64 + 1))
            }),
            Function::scalar("percent_rank(bytea[], bytea) float8", |call| {
                Ok(Datum::Double(
                    ranked(call, Ordering::is_lt)?.count() as f64 / group(call).len().max(1) as f64,
                ))
            }),
            Function::scalar("cume_dist(bytea[], bytea) float8", |call| {
                Ok(Datum::Double(
                    (ranked(call, Ordering::is_le)?.count() + 1) as f64 / (group(call).len() + 1) as f64,
                ))
            }),
        ]
        .map(|function| function.called_on_null().costly())
    });
    ALL.iter().find(|function| function.signature.name == name)
}

fn group<'a>(call: &Call<'a>) -> &'a [Datum<'a>] {
    if let Some(Datum::List(values)) = call.arguments.first() { values } else { &[] }
}

/// The keys that have the wanted order relative to the hypothetical row.
fn ranked<'a>(call: &Call<'a>, is_wanted: fn(Ordering) -> bool) -> Result<impl Iterator<Item = &'a [u8]>> {
    let own = call.bytes(1)?;
    let keys =
        group(call).iter().filter_map(|key| if let Datum::Bytes(key) = key { Some(&**key) } else { None });
    Ok(keys.filter(move |key| is_wanted((*key).cmp(own))))
}

/// A value with its sort key.
type Keyed<'a> = (&'a [u8], &'a Datum<'a>);

/// The values that are not NULL, in order. `buffer` holds their keys.
fn sorted<'a>(call: &Call<'a>, buffer: &'a mut Vec<u8>) -> Result<Vec<Keyed<'a>>> {
    let Some(Type::Array(kind)) = call.types.first() else { return Err(Error::mistyped()) };
    let (descends, mut values) = (call.boolean(1)?, Vec::new());
    for value in group(call).iter().filter(|value| !value.is_null()) {
        call.context.interrupt.check()?;
        let start = buffer.len();
        sort_key(value, kind, buffer)?;
        values.push((start..buffer.len(), value));
    }
    let buffer = &*buffer;
    let mut values: Vec<_> = values.into_iter().map(|(key, value)| (&buffer[key], value)).collect();
    values.sort_by(|a, b| if descends { b.0.cmp(a.0) } else { a.0.cmp(b.0) });
    Ok(values)
}

/// The first of the most frequent values.
fn mode(call: &Call<'_>) -> Result<Value> {
    let mut buffer = Vec::new();
    let values = sorted(call, &mut buffer)?;
    let longest = values.chunk_by(|a, b| a.0 == b.0).rev().max_by_key(|run| run.len());
    Ok(longest.map_or(Datum::Null, |run| run[0].1.clone().into_owned()))
}

/// The value at a fraction of at least one sorted value.
type Percentile = fn(&[Keyed<'_>], f64, &Call<'_>) -> Result<Value>;

fn percentiles(call: &Call<'_>, percentile: Percentile) -> Result<Value> {
    let mut buffer = Vec::new();
    let values = sorted(call, &mut buffer)?;
    let at = |fraction: &Datum<'_>| match *fraction {
        Datum::Double(fraction) if !(0.0..=1.0).contains(&fraction) => Err(Error::new(
            "22003",
            format!("percentile {fraction} is out of range: give a fraction from 0 to 1"),
        )),
        Datum::Double(fraction) if !values.is_empty() => percentile(&values, fraction, call),
        _ => Ok(Datum::Null),
    };
    match call.arguments.get(2).ok_or_else(Error::mistyped)? {
        Datum::List(fractions) if !values.is_empty() => {
            map_elements(fractions, call.context, at).map(Datum::List)
        }
        fraction => at(fraction),
    }
}

fn discrete(values: &[Keyed<'_>], fraction: f64, _: &Call<'_>) -> Result<Value> {
    let count = (fraction * values.len() as f64).ceil() as usize;
    Ok(values[count.saturating_sub(1)].1.clone().into_owned())
}

fn continuous(values: &[Keyed<'_>], fraction: f64, call: &Call<'_>) -> Result<Value> {
    let position = fraction * (values.len() - 1) as f64;
    let weight = position.fract();
    match (values[position.floor() as usize].1, values[position.ceil() as usize].1) {
        (exact, _) if weight == 0.0 => Ok(exact.clone().into_owned()),
        (Datum::Double(low), Datum::Double(high)) => Ok(Datum::Double(low + weight * (high - low))),
        (low, high) => {
            let apply = |operator, kind, operands: [Datum<'_>; 2]| {
                Scalar::new(operator, &[Type::Interval, kind])?.value(&operands, call.context)
            };
            let distance = apply("-", Type::Interval, [high.clone(), low.clone()])?;
            apply(
                "+",
                Type::Interval,
                [apply("*", Type::Double, [distance, Datum::Double(weight)])?, low.clone()],
            )
        }
    }
}
