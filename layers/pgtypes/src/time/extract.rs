//! `extract` and `date_part`.

use super::calendar::{
    DAY, DAY_SECONDS, HOUR, JULIAN_1970, Local, MILLISECOND, MINUTE, SECOND, civil, days_of, is_finite,
    is_finite_date, iso_year, monday, period, weekday,
};
use super::interval::{Interval, MONTH_DAYS};
use super::tokens::Keyword;
use super::units::{Unit, wrong_unit};
use crate::numbers::Numeric;
use crate::{Call, Function, Result, Value};
use ebla_schema::{Datum, Type};

/// 365.25 days.
const YEAR_SECONDS: i64 = 1461 * DAY_SECONDS / 4;

pub fn functions() -> Vec<Function> {
    let overloads = ["date", "time", "timestamp", "timestamptz", "interval"].map(|kind| {
        [
            Function::scalar(&format!("extract(text, {kind}) numeric"), |call| field(call)?.numeric()),
            Function::scalar(&format!("date_part(text, {kind}) float8"), |call| Ok(field(call)?.float())),
        ]
    });
    overloads.into_iter().flatten().collect()
}

enum Field {
    Null,
    Infinite(f64),
    Whole(i64),
    /// `float` has the rounding errors of `date_part`.
    Fractional {
        units: i128,
        scale: u8,
        float: f64,
    },
    Julian(Local),
}

impl Field {
    fn numeric(self) -> Result<Value> {
        Ok(match self {
            Self::Null => Datum::Null,
            Self::Infinite(value) => Numeric::from_f64(value).into_value(),
            Self::Whole(value) => Datum::Text(value.to_string().into()),
            Self::Fractional { units, scale, .. } => Numeric::new(units, scale).into_value(),
            Self::Julian(Local { days, time }) => {
                Numeric::from(time).divide(&DAY.into())?.add(&(days + JULIAN_1970).into())?.into_value()
            }
        })
    }

    fn float(self) -> Value {
        Datum::Double(match self {
            Self::Null => return Datum::Null,
            Self::Whole(value) => value as f64,
            Self::Infinite(float) | Self::Fractional { float, .. } => float,
            Self::Julian(Local { days, time }) => {
                (days + JULIAN_1970) as f64 + in_units(time, SECOND) / DAY_SECONDS as f64
            }
        })
    }
}

/// Converts the whole seconds and their fraction separately.
fn in_units(us: i64, unit: i64) -> f64 {
    (us / SECOND * SECOND / unit) as f64 + (us % SECOND) as f64 / unit as f64
}

fn field(call: &Call<'_>) -> Result<Field> {
    let name = call.text(0)?;
    // `date_part` takes a date as a timestamp.
    if let ([_, Datum::Date(_)], Type::Double) = (call.arguments, call.result) {
        let arguments = &[Datum::Text(name.into()), Datum::Timestamp(call.micros(1)?)];
        return field(&Call { arguments, types: &[Type::Text, Type::Timestamp], ..*call });
    }
    let Some(unit) = Unit::named(name).or_else(|| Unit::label(name)) else {
        let is_value = matches!(
            Keyword::named(&name.to_ascii_lowercase()),
            Some(Keyword::Constant(_) | Keyword::Now | Keyword::Relative(_) | Keyword::Midnight)
        );
        return Err(wrong_unit(call, is_value && !matches!(call.types, [_, Type::Time | Type::Interval])));
    };
    let field = match call.types {
        [_, Type::Date] => of_date(call.date(1)?, unit),
        [_, Type::Time] => of_time(call.micros(1)?, unit),
        [_, Type::Interval] => of_interval(call.interval(1)?, unit),
        [_, Type::Timestamptz] => {
            call.micros(1).map(|us| of_timestamp(us, Some(call.zone(1).offset(us)), unit))?
        }
        _ => of_timestamp(call.micros(1)?, None, unit),
    };
    field.ok_or_else(|| wrong_unit(call, true))
}

/// Only fields that grow with time have a limit.
fn of_infinity(sign: f64, unit: Unit) -> Field {
    let grows = (Unit::Year..=Unit::Millennium).contains(&unit)
        || matches!(unit, Unit::IsoYear | Unit::Julian | Unit::Epoch);
    if grows { Field::Infinite(f64::INFINITY.copysign(sign)) } else { Field::Null }
}

fn of_date(date: i32, unit: Unit) -> Option<Field> {
    let days = i64::from(date);
    let (year, month, day) = civil(days);
    let value = match unit {
        Unit::Day => day,
        Unit::Week => iso_year(days).1 / 7 + 1,
        Unit::Month => month,
        Unit::Quarter => (month + 2) / 3,
        Unit::Year => period(year, 1),
        Unit::Decade => year.div_euclid(10),
        Unit::Century => period(year, 100),
        Unit::Millennium => period(year, 1000),
        Unit::Weekday => weekday(days),
        Unit::IsoWeekday => days - monday(days) + 1,
        Unit::DayOfYear => days - days_of(year, 1, 1) + 1,
        Unit::IsoYear => period(iso_year(days).0, 1),
        Unit::Julian => days + JULIAN_1970,
        Unit::Epoch => days * DAY_SECONDS,
        _ => return None,
    };
    Some(if is_finite_date(date) { Field::Whole(value) } else { of_infinity(date.into(), unit) })
}

fn of_time(time: i64, unit: Unit) -> Option<Field> {
    let us = time % MINUTE;
    Some(match unit {
        Unit::Microsecond => Field::Whole(us),
        Unit::Millisecond => {
            Field::Fractional { units: us.into(), scale: 3, float: in_units(us, MILLISECOND) }
        }
        Unit::Second => Field::Fractional { units: us.into(), scale: 6, float: in_units(us, SECOND) },
        Unit::Minute => Field::Whole(time % HOUR / MINUTE),
        Unit::Hour => Field::Whole(time / HOUR),
        Unit::Epoch => Field::Fractional { units: time.into(), scale: 6, float: time as f64 / SECOND as f64 },
        _ => return None,
    })
}

fn of_timestamp(timestamp: i64, offset: Option<i64>, unit: Unit) -> Option<Field> {
    let local = Local::new(timestamp, offset.unwrap_or(0));
    match unit {
        _ if !is_finite(timestamp) => Some(of_infinity(timestamp as f64, unit)),
        Unit::Epoch => of_time(timestamp, unit),
        Unit::Julian => Some(Field::Julian(local)),
        Unit::Zone => Some(Field::Whole(offset?)),
        Unit::ZoneHour => Some(Field::Whole(offset? / 3600)),
        Unit::ZoneMinute => Some(Field::Whole(offset? / 60 % 60)),
        _ => of_time(local.time, unit).or_else(|| of_date(local.days as i32, unit)),
    }
}

fn of_interval(interval: Interval, unit: Unit) -> Option<Field> {
    let [years, months, days, ..] = interval.parts();
    Some(match unit {
        Unit::Day => Field::Whole(days),
        Unit::Month => Field::Whole(months),
        Unit::Quarter => Field::Whole(months / 3 + 1),
        Unit::Year => Field::Whole(years),
        Unit::Decade => Field::Whole(years / 10),
        Unit::Century => Field::Whole(years / 100),
        Unit::Millennium => Field::Whole(years / 1000),
        Unit::Epoch => {
            let seconds = [years * YEAR_SECONDS, months * MONTH_DAYS * DAY_SECONDS, days * DAY_SECONDS];
            let units =
                i128::from(seconds.iter().sum::<i64>()) * i128::from(SECOND) + i128::from(interval.us);
            let float =
                seconds.iter().fold(interval.us as f64 / SECOND as f64, |sum, part| sum + *part as f64);
            Field::Fractional { units, scale: 6, float }
        }
        _ => of_time(interval.us, unit)?,
    })
}
