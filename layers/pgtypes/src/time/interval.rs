//! Arithmetic on intervals, and their type modifier.

use super::calendar::{
    self, DAY, DAY_SECONDS, HOUR, Local, MINUTE, SECOND, civil, clock, days_of, is_finite, month_length,
};
use super::units::Unit;
use super::{Zone, casts, out_of_range, wraps};
use crate::{Result, Value};
use ebla_schema::Datum;

/// The days of a month wherever no calendar applies.
pub const MONTH_DAYS: i64 = 30;

/// The bits of the fields in `atttypmod`, from the smallest field. The low 16 bits are the precision.
const FIELD_BITS: [(Unit, u8); 6] = [
    (Unit::Second, 28),
    (Unit::Minute, 27),
    (Unit::Hour, 26),
    (Unit::Day, 19),
    (Unit::Month, 17),
    (Unit::Year, 18),
];

/// The fields that a type modifier names, from the smallest. A modifier of -1 names all.
pub fn modifier_fields(modifier: i32) -> impl Iterator<Item = Unit> {
    FIELD_BITS.into_iter().filter(move |(_, bit)| modifier & (1 << bit) != 0).map(|(unit, _)| unit)
}

#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub struct Interval {
    pub months: i32,
    pub days: i32,
    pub us: i64,
}

impl Interval {
    /// Checks the range of each field.
    pub fn new(months: impl TryInto<i32>, days: impl TryInto<i32>, us: impl TryInto<i64>) -> Result<Self> {
        match (months.try_into(), days.try_into(), us.try_into()) {
            (Ok(months), Ok(days), Ok(us)) => Ok(Self { months, days, us }),
            _ => Err(out_of_range("interval")),
        }
    }

    pub fn value(self) -> Value {
        Datum::Interval(self.months, self.days, self.us)
    }

    fn wide(self) -> (i128, i128, i128) {
        (self.months.into(), self.days.into(), self.us.into())
    }

    /// Years, months, days, hours, minutes and microseconds.
    pub fn parts(self) -> [i64; 6] {
        let (months, (hours, minutes, us)) = (i64::from(self.months), clock(self.us));
        [months / 12, months % 12, self.days.into(), hours, minutes, us]
    }

    /// The microseconds by which intervals compare.
    pub fn length(self) -> i128 {
        let (months, days, us) = self.wide();
        (months * i128::from(MONTH_DAYS) + days) * i128::from(DAY) + us
    }

    /// Adds or subtracts, as `sign` is 1 or -1.
    pub fn combine(self, sign: i128, other: Self) -> Result<Self> {
        let (own, other) = (self.wide(), other.wide());
        Self::new(own.0 + sign * other.0, own.1 + sign * other.1, own.2 + sign * other.2)
    }

    pub fn negated(self) -> Result<Self> {
        Self::default().combine(-1, self)
    }

    /// Multiplies or divides each field. Fractions of months pass to the days, and those of days to the time.
    pub fn scaled(self, scale: impl Fn(f64) -> f64) -> Result<Self> {
        let round = |value: f64| (value * 1e6).round_ties_even() / 1e6;
        let day = DAY_SECONDS as f64;
        let (months, days) = (scale(self.months.into()), scale(self.days.into()));
        let more_days = round(months.fract() * MONTH_DAYS as f64);
        let seconds = round((days.fract() + more_days - more_days.trunc()) * day);
        let us = (scale(self.us as f64) + seconds % day * SECOND as f64).round_ties_even();
        if us.is_nan() {
            return Err(out_of_range("interval"));
        }
        Self::new(
            months as i64,
            (days.trunc() + more_days.trunc() + (seconds / day).trunc()) as i64,
            us as i128,
        )
    }

    pub fn modified(self, modifier: i32) -> Result<Self> {
        Ok(match modifier_fields(modifier).next() {
            Some(Unit::Year) => Self { months: self.months / 12 * 12, days: 0, us: 0 },
            Some(Unit::Month) => Self { days: 0, us: 0, ..self },
            Some(Unit::Day) => Self { us: 0, ..self },
            Some(Unit::Hour) => Self { us: self.us / HOUR * HOUR, ..self },
            Some(Unit::Minute) => Self { us: self.us / MINUTE * MINUTE, ..self },
            _ => Self {
                us: casts::round(self.us.into(), modifier & 0xffff).try_into().map_err(|_| wraps())?,
                ..self
            },
        })
    }

    /// Adds the months and then the days in the calendar of the zone. The rest is elapsed time.
    pub fn after(self, mut timestamp: i64, zone: &Zone) -> Result<i64> {
        if !is_finite(timestamp) {
            return Ok(timestamp);
        }
        if self.months != 0 {
            let local = zone.local(timestamp);
            let (year, month, day) = civil(local.days);
            let months = month - 1 + i64::from(self.months);
            let (year, month) = (year + months.div_euclid(12), months.rem_euclid(12) + 1);
            let days = days_of(year, month, day.min(month_length(year, month)));
            timestamp = zone.timestamp(Local { days, ..local })?;
        }
        if self.days != 0 {
            let local = zone.local(timestamp);
            timestamp = zone.timestamp(Local { days: local.days + i64::from(self.days), ..local })?;
        }
        calendar::timestamp(i128::from(timestamp) + i128::from(self.us))
    }
}
