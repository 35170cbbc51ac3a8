//! Functions on spans of time: `age`, `justify_*`, `isfinite`, `overlaps` and `generate_series`.

use super::calendar::{DAY, civil, is_finite, is_finite_date, month_length};
use super::interval::{Interval, MONTH_DAYS};
use super::{Zone, casts, current, out_of_range};
use crate::{Call, Error, Function, Result, Rows, Value};
use ebla_schema::{Datum, Type};

pub fn functions() -> Vec<Function> {
    let scalar = Function::scalar;
    let mut all = vec![
        scalar("justify_hours(interval) interval", justify_hours),
        scalar("justify_days(interval) interval", justify_days),
        scalar("justify_interval(interval) interval", justify_interval),
        scalar("isfinite(date) bool", |call| Ok(Datum::Boolean(is_finite_date(call.date(0)?)))),
        // PostgreSQL 15 has no infinite intervals.
        scalar("isfinite(interval) bool", |_| Ok(Datum::Boolean(true))),
    ];
    for kind in ["timestamp", "timestamptz"] {
        all.extend([
            scalar(&format!("isfinite({kind}) bool"), |call| Ok(Datum::Boolean(is_finite(call.micros(0)?)))),
            scalar(&format!("age({kind}, {kind}) interval"), |call| {
                age(call.micros(0)?, call.micros(1)?, call.zone(0))
            }),
            scalar(&format!("age({kind}) interval"), age_today).stable(),
            Function::set(&format!("generate_series({kind}, {kind}, interval) {kind}"), series),
        ]);
    }
    for kind in ["time", "timestamp", "timestamptz"] {
        for (first, second) in
            [(kind, kind), (kind, "interval"), ("interval", kind), ("interval", "interval")]
        {
            all.push(
                scalar(&format!("overlaps({kind}, {first}, {kind}, {second}) bool"), overlaps)
                    .called_on_null(),
            );
        }
    }
    all
}

fn divide(total: i128, unit: i64) -> (i128, i128) {
    (total / i128::from(unit), total % i128::from(unit))
}

fn justify_hours(call: &Call<'_>) -> Result<Value> {
    let interval = call.interval(0)?;
    let (days, us) = divide(Interval { months: 0, ..interval }.length(), DAY);
    Ok(Interval::new(interval.months, days, us)?.value())
}

fn justify_days(call: &Call<'_>) -> Result<Value> {
    let Interval { months, days, us } = call.interval(0)?;
    let days = i64::from(months) * MONTH_DAYS + i64::from(days);
    Ok(Interval::new(days / MONTH_DAYS, days % MONTH_DAYS, us)?.value())
}

fn justify_interval(call: &Call<'_>) -> Result<Value> {
    let (days, us) = divide(call.interval(0)?.length(), DAY);
    let (months, days) = divide(days, MONTH_DAYS);
    Ok(Interval::new(months, days, us)?.value())
}

fn age_today(call: &Call<'_>) -> Result<Value> {
    let today = casts::day(current(call.context.transaction_us)?, &call.context.style.time.zone);
    age(casts::midnight(today, call.zone(0))?, call.micros(0)?, call.zone(0))
}

/// Subtracts field by field. A borrowed month has the length of the earlier timestamp's month.
fn age(end: i64, start: i64, zone: &Zone) -> Result<Value> {
    let (early, late) = match (start.min(end), start.max(end)) {
        (i64::MIN, _) => return Err(out_of_range("timestamp")),
        (_, i64::MAX) => return Err(Error::unsupported("the age of an infinite timestamp")),
        (early, late) => (zone.local(early), zone.local(late)),
    };
    let ((year, month, day), (late_year, late_month, late_day)) = (civil(early.days), civil(late.days));
    let (us, length) = (late.time - early.time, month_length(year, month));
    let days = late_day - day + us.div_euclid(DAY);
    let borrowed = i64::from(days < 0);
    let months = (late_year - year) * 12 + late_month - month - borrowed;
    let age = Interval::new(months, days + borrowed * length, us.rem_euclid(DAY))?;
    Ok(if end < start { age.negated()? } else { age }.value())
}

/// The ends of a period in order. If only one is known, it is the start.
fn period(call: &Call<'_>, index: usize) -> Result<Option<(i64, Option<i64>)>> {
    Ok(match (call.arguments.get(index..index + 2).unwrap_or_default(), call.types) {
        ([Datum::Null, Datum::Null | Datum::Interval(..)], _) => None,
        ([Datum::Null, _], _) => Some((call.micros(index + 1)?, None)),
        ([_, Datum::Null], _) => Some((call.micros(index)?, None)),
        known => {
            let start = call.micros(index)?;
            let end = match known {
                ([_, Datum::Interval(.., us)], [Type::Time, ..]) => start.wrapping_add(*us).rem_euclid(DAY),
                ([_, Datum::Interval(..)], _) => call.interval(index + 1)?.after(start, call.zone(index))?,
                _ => call.micros(index + 1)?,
            };
            Some((start.min(end), Some(start.max(end))))
        }
    })
}

fn overlaps(call: &Call<'_>) -> Result<Value> {
    let (Some(left), Some(right)) = (period(call, 0)?, period(call, 2)?) else { return Ok(Datum::Null) };
    Ok(match (left.min(right), left.max(right)) {
        ((start, Some(end)), (later, _)) if later < end || later == start => Datum::Boolean(true),
        ((_, Some(_)), (_, Some(_))) => Datum::Boolean(false),
        _ => Datum::Null,
    })
}

fn series(call: &Call<'_>) -> Result<Rows> {
    let (mut next, end, step) = (Some(call.micros(0)?), call.micros(1)?, call.interval(2)?);
    let (zone, direction) = (call.zone(0).clone(), step.length().cmp(&0));
    if direction.is_eq() {
        return Err(Error::new("22023", "step size cannot equal zero: give another interval"));
    }
    Ok(Box::new(std::iter::from_fn(move || {
        let current = next.take().filter(|current| current.cmp(&end) != direction)?;
        Some(step.after(current, &zone).map(|following| {
            next = Some(following);
            Datum::Timestamp(current)
        }))
    })))
}
