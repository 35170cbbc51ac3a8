//! The arithmetic operators of dates, times, timestamps and intervals.

use super::calendar::{self, DAY, is_finite, is_finite_date};
use super::{Interval, UTC, wraps};
use crate::numbers::division_by_zero;
use crate::{Body, Call, Error, Function, Result, Value};
use ebla_schema::Datum;

/// These make calls such as `date + unknown` ambiguous. Their results stand in for `timetz`.
const WITH_TIMETZ: [&str; 5] = [
    "+(date, timetz) timestamptz",
    "+(timetz, date) timestamptz",
    "+(timetz, interval) time",
    "+(interval, timetz) time",
    "-(timetz, interval) time",
];

pub fn functions() -> Vec<Function> {
    let scalar = Function::scalar;
    let mut all = vec![
        scalar("+(date, int4) date", |call| add_days(call.date(0)?, call.integer(1)?)),
        scalar("+(int4, date) date", |call| add_days(call.date(1)?, call.integer(0)?)),
        scalar("-(date, int4) date", |call| add_days(call.date(0)?, -call.integer(1)?)),
        scalar("-(date, date) int4", days_between),
        scalar("+(date, time) timestamp", |call| at_time(call, 0, 1).map(Datum::Timestamp)),
        scalar("+(time, date) timestamp", |call| at_time(call, 1, 0).map(Datum::Timestamp)),
        scalar("-(time, time) interval", |call| Ok(Datum::Interval(0, 0, call.micros(0)? - call.micros(1)?))),
        scalar("+(time, interval) time", |call| {
            wrap_clock(call.micros(0)?.checked_add(call.interval(1)?.us))
        }),
        scalar("+(interval, time) time", |call| {
            wrap_clock(call.micros(1)?.checked_add(call.interval(0)?.us))
        }),
        scalar("-(time, interval) time", |call| {
            wrap_clock(call.micros(0)?.checked_sub(call.interval(1)?.us))
        }),
        scalar("-(timestamp, timestamp) interval", elapsed),
        scalar("-(timestamptz, timestamptz) interval", elapsed),
        scalar("-(interval) interval", |call| Ok(call.interval(0)?.negated()?.value())),
        scalar("+(interval, interval) interval", |call| {
            Ok(call.interval(0)?.combine(1, call.interval(1)?)?.value())
        }),
        scalar("-(interval, interval) interval", |call| {
            Ok(call.interval(0)?.combine(-1, call.interval(1)?)?.value())
        }),
        scalar("*(interval, float8) interval", |call| multiply(call.interval(0)?, call.float(1)?)),
        scalar("*(float8, interval) interval", |call| multiply(call.interval(1)?, call.float(0)?)),
        scalar("/(interval, float8) interval", |call| divide(call.interval(0)?, call.float(1)?)),
    ];
    for (kind, result) in [("date", "timestamp"), ("timestamp", "timestamp"), ("timestamptz", "timestamptz")]
    {
        all.extend([
            scalar(&format!("+({kind}, interval) {result}"), |call| shift(call, 0, call.interval(1)?)),
            scalar(&format!("+(interval, {kind}) {result}"), |call| shift(call, 1, call.interval(0)?)),
            scalar(&format!("-({kind}, interval) {result}"), |call| {
                shift(call, 0, call.interval(1)?.negated().map_err(|_| wraps())?)
            }),
        ]);
    }
    all.extend(WITH_TIMETZ.map(|signature| Function::new(signature, Body::Refused)));
    all
}

fn infinite() -> Error {
    Error::new("22008", "cannot subtract infinite dates or timestamps: exclude them with isfinite()")
}

fn add_days(date: i32, days: i64) -> Result<Value> {
    Ok(Datum::Date(if is_finite_date(date) { calendar::date(i64::from(date) + days)? } else { date }))
}

fn days_between(call: &Call<'_>) -> Result<Value> {
    let (end, start) = (call.date(0)?, call.date(1)?);
    if !is_finite_date(end) || !is_finite_date(start) {
        return Err(infinite());
    }
    Ok(Datum::Integer(i64::from(end) - i64::from(start)))
}

/// Combines the arguments at two positions.
pub fn at_time(call: &Call<'_>, date: usize, time: usize) -> Result<i64> {
    Interval { months: 0, days: 0, us: call.micros(time)? }.after(call.micros(date)?, &UTC)
}

fn wrap_clock(us: Option<i64>) -> Result<Value> {
    Ok(Datum::Time(us.ok_or_else(wraps)?.rem_euclid(DAY)))
}

fn shift(call: &Call<'_>, index: usize, interval: Interval) -> Result<Value> {
    interval.after(call.micros(index)?, call.zone(index)).map(Datum::Timestamp)
}

fn elapsed(call: &Call<'_>) -> Result<Value> {
    let (end, start) = (call.micros(0)?, call.micros(1)?);
    if !is_finite(end) || !is_finite(start) {
        return Err(infinite());
    }
    let us = end.checked_sub(start).ok_or_else(wraps)?;
    Ok(Datum::Interval(0, (us / DAY) as i32, us % DAY))
}

fn multiply(interval: Interval, factor: f64) -> Result<Value> {
    Ok(interval.scaled(|field| field * factor)?.value())
}

fn divide(interval: Interval, divisor: f64) -> Result<Value> {
    if divisor == 0.0 {
        return Err(division_by_zero());
    }
    Ok(interval.scaled(|field| field / divisor)?.value())
}
