//! Casts among the date and time types, their type modifiers and their sort keys.

use super::calendar::{self, DAY, Local, POSTGRES_EPOCH, is_finite};
use super::{Interval, Zone};
use crate::{Context, Error, Result, Value};
use ebla_schema::{Datum, Type};

/// Whether the clocks do not change within two days of an instant. No time zone changes them twice in a day.
#[must_use]
pub fn has_steady_offset(instant: &Datum<'_>, context: &Context) -> bool {
    let Datum::Timestamp(us) = *instant else { return false };
    let offset = |days: i64| {
        let us = us.checked_add(days * DAY)?;
        match crate::cast(&Datum::Timestamp(us), &Type::Timestamptz, &Type::Timestamp, context) {
            Ok(Datum::Timestamp(local)) => local.checked_sub(us),
            _ => None,
        }
    };
    context.style.time.has_fixed_offset()
        || offset(0).is_some_and(|own| (-2..=2).all(|days| offset(days) == Some(own)))
}

pub fn cast(value: &Datum<'_>, from: &Type, to: &Type, context: &Context) -> Result<Value> {
    let (source, target) = (context.style.time.zone_of(from), context.style.time.zone_of(to));
    Ok(match (value, to) {
        (&Datum::Date(days), _) => Datum::Timestamp(midnight(days, target)?),
        (&Datum::Timestamp(us), Type::Date) => Datum::Date(day(us, source)),
        (Datum::Timestamp(i64::MIN | i64::MAX), Type::Time) => Datum::Null,
        (&Datum::Timestamp(us), Type::Time) => Datum::Time(source.local(us).time),
        (&Datum::Timestamp(us), _) => Datum::Timestamp(rezone(us, source, target)?),
        (&Datum::Time(us), _) => Datum::Interval(0, 0, us),
        (&Datum::Interval(.., us), _) => Datum::Time(us.rem_euclid(DAY)),
        _ => return Err(Error::mistyped()),
    })
}

pub fn midnight(days: i32, zone: &Zone) -> Result<i64> {
    match days {
        i32::MIN => Ok(i64::MIN),
        i32::MAX => Ok(i64::MAX),
        _ => zone.timestamp(Local { days: days.into(), time: 0 }),
    }
}

pub fn day(timestamp: i64, zone: &Zone) -> i32 {
    match timestamp {
        i64::MIN => i32::MIN,
        i64::MAX => i32::MAX,
        _ => zone.local(timestamp).days as i32,
    }
}

/// The timestamp that has the same fields in another zone.
pub fn rezone(timestamp: i64, from: &Zone, to: &Zone) -> Result<i64> {
    if is_finite(timestamp) { to.timestamp(from.local(timestamp)) } else { Ok(timestamp) }
}

/// Keeps some digits of the fraction of a second. Halves round away from zero.
pub fn round(us: i128, digits: i32) -> i128 {
    let Ok(digits @ 0..6) = u32::try_from(digits) else { return us };
    let step = 10_i128.pow(6 - digits);
    (us + us.signum() * step / 2) / step * step
}

pub fn modify(value: &Datum<'_>, _: &Type, modifier: i32) -> Result<Value> {
    let epoch = i128::from(POSTGRES_EPOCH);
    Ok(match *value {
        Datum::Time(us) => Datum::Time(round(us.into(), modifier) as i64),
        Datum::Timestamp(us) if is_finite(us) => {
            Datum::Timestamp(calendar::timestamp(round(i128::from(us) - epoch, modifier) + epoch)?)
        }
        Datum::Interval(months, days, us) => Interval { months, days, us }.modified(modifier)?.value(),
        _ => value.clone().into_owned(),
    })
}

pub fn sort_key(value: &Datum<'_>, _: &Type, key: &mut Vec<u8>) -> Result<()> {
    match *value {
        Datum::Date(days) => key.extend((days ^ i32::MIN).to_be_bytes()),
        Datum::Time(us) | Datum::Timestamp(us) => key.extend((us ^ i64::MIN).to_be_bytes()),
        Datum::Interval(months, days, us) => {
            key.extend((Interval { months, days, us }.length() ^ i128::MIN).to_be_bytes())
        }
        _ => return Err(Error::mistyped()),
    }
    Ok(())
}
