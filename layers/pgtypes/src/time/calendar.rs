//! The proleptic Gregorian calendar. Days count from 1970, and year 0 is 1 BC.
//!
//! Dates reach the year 5874897, far beyond the range of `chrono`. Callers keep years within 32 bits.

use super::out_of_range;
use crate::{Error, Result};
use std::ops::Range;

/// A millisecond in microseconds.
pub const MILLISECOND: i64 = 1000;
/// A second in microseconds.
pub const SECOND: i64 = 1000 * MILLISECOND;
/// A minute in microseconds.
pub const MINUTE: i64 = 60 * SECOND;
/// An hour in microseconds.
pub const HOUR: i64 = 60 * MINUTE;
/// A day in microseconds.
pub const DAY: i64 = 24 * HOUR;

pub const DAY_SECONDS: i64 = DAY / SECOND;
/// The Julian day of 1970-01-01.
pub const JULIAN_1970: i64 = 2_440_588;
/// PostgreSQL counts from 2000-01-01, which shows in its rounding.
pub const POSTGRES_EPOCH: i64 = days_of(2000, 1, 1) * DAY;

const DATES: Range<i64> = -JULIAN_1970..days_of(5_874_898, 1, 1);
const TIMESTAMPS: Range<i128> = (DATES.start * DAY) as i128..days_of(294_277, 1, 1) as i128 * DAY as i128;
/// Days in 400 years.
const CYCLE: i64 = 146_097;
/// Days from March 1 of year 0 to 1970.
const MARCH_TO_1970: i64 = 719_468;

pub const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
pub const WEEKDAYS: [&str; 7] =
    ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"];

/// Howard Hinnant's `days_from_civil`. Its years begin in March, so the leap day comes last.
pub const fn days_of(year: i64, month: i64, day: i64) -> i64 {
    let (year, month) = if month > 2 { (year, month - 3) } else { (year - 1, month + 9) };
    let (cycles, year) = (year.div_euclid(400), year.rem_euclid(400));
    cycles * CYCLE + year * 365 + year / 4 - year / 100 + (153 * month + 2) / 5 + day - 1 - MARCH_TO_1970
}

/// Year, month and day: the inverse of [`days_of`].
pub fn civil(days: i64) -> (i64, i64, i64) {
    let (cycles, day) = ((days + MARCH_TO_1970).div_euclid(CYCLE), (days + MARCH_TO_1970).rem_euclid(CYCLE));
    let year = (day - day / 1460 + day / 36_524 - day / (CYCLE - 1)) / 365;
    let day = day - (365 * year + year / 4 - year / 100);
    let month = (5 * day + 2) / 153;
    (cycles * 400 + year + i64::from(month >= 10), (month + 2) % 12 + 1, day - (153 * month + 2) / 5 + 1)
}

pub fn month_length(year: i64, month: i64) -> i64 {
    days_of(year, month + 1, 1) - days_of(year, month, 1)
}

/// None if the calendar has no such day.
pub fn checked_days(year: i64, month: i64, day: i64) -> Option<i64> {
    let exists = (1..=12).contains(&month) && (1..=month_length(year, month)).contains(&day);
    exists.then(|| days_of(year, month, day))
}

/// A time of day. It may have a leap second, or be 24:00.
pub fn checked_time(hour: i64, minute: i64, second: i64, us: i64) -> Option<i64> {
    let exists = (0..=24).contains(&hour) && (0..60).contains(&minute) && (0..=60).contains(&second);
    exists.then(|| hour * HOUR + minute * MINUTE + second * SECOND + us).filter(|time| *time <= DAY)
}

/// Hours, minutes and the remaining microseconds, each with the sign of the whole.
pub fn clock(us: i64) -> (i64, i64, i64) {
    (us / HOUR, us % HOUR / MINUTE, us % MINUTE)
}

/// Sunday is 0.
pub fn weekday(days: i64) -> i64 {
    (days + 4).rem_euclid(7)
}

/// The first day of the ISO week.
pub fn monday(days: i64) -> i64 {
    days - weekday(days - 1)
}

pub fn iso_year_start(year: i64) -> i64 {
    monday(days_of(year, 1, 4))
}

/// The ISO week-numbering year, and the days since its start.
pub fn iso_year(days: i64) -> (i64, i64) {
    let (year, ..) = civil(monday(days) + 3);
    (year, days - iso_year_start(year))
}

/// The number of a year, century or millennium. It is negative before Christ, and never 0.
pub fn period(year: i64, years: i64) -> i64 {
    (year - 1).div_euclid(years) + i64::from(year > 0)
}

/// The number that is written before AD or BC.
pub fn year_of_era(year: i64) -> i64 {
    if year > 0 { year } else { 1 - year }
}

pub fn is_finite(timestamp: i64) -> bool {
    !matches!(timestamp, i64::MIN | i64::MAX)
}

pub fn is_finite_date(days: i32) -> bool {
    !matches!(days, i32::MIN | i32::MAX)
}

/// Checks the range of a finite date.
pub fn date(days: i64) -> Result<i32> {
    if DATES.contains(&days) { Ok(days as i32) } else { Err(out_of_range("date")) }
}

/// Checks the range of a finite timestamp. Ours ends 30 years before PostgreSQL's.
pub fn timestamp(us: i128) -> Result<i64> {
    if !TIMESTAMPS.contains(&us) {
        return Err(out_of_range("timestamp"));
    }
    i64::try_from(us)
        .ok()
        .filter(|us| is_finite(*us))
        .ok_or_else(|| Error::unsupported("a timestamp after 294247-01-10"))
}

/// What a calendar and a clock show. Offsets are seconds east of Greenwich.
#[derive(Clone, Copy, Debug)]
pub struct Local {
    pub days: i64,
    pub time: i64,
}

impl Local {
    pub fn new(timestamp: i64, offset: i64) -> Self {
        let time = timestamp % DAY + offset * SECOND;
        Self { days: timestamp / DAY + time.div_euclid(DAY), time: time.rem_euclid(DAY) }
    }

    pub fn timestamp(self, offset: i64) -> Result<i64> {
        timestamp(
            i128::from(self.days) * i128::from(DAY) + i128::from(self.time) - i128::from(offset * SECOND),
        )
    }
}
