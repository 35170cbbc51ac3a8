//! The names of units in intervals, `extract` and `date_trunc`.

use crate::types::sql_name;
use crate::{Call, Error};

/// PostgreSQL ignores the rest of a longer name.
const SIGNIFICANT_BYTES: usize = 10;

/// Lengths of time in ascending order, then the other fields of a timestamp.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Unit {
    Microsecond,
    Millisecond,
    Second,
    Minute,
    Hour,
    Day,
    Week,
    Month,
    Quarter,
    Year,
    Decade,
    Century,
    Millennium,
    Zone,
    ZoneHour,
    ZoneMinute,
    Weekday,
    IsoWeekday,
    DayOfYear,
    IsoYear,
    Julian,
    Epoch,
}

fn fold<'a>(name: &str, buffer: &'a mut [u8; SIGNIFICANT_BYTES]) -> &'a [u8] {
    buffer.iter_mut().zip(name.bytes()).for_each(|(folded, byte)| *folded = byte.to_ascii_lowercase());
    &buffer[..name.len().min(SIGNIFICANT_BYTES)]
}

impl Unit {
    /// A unit of intervals and `date_trunc`.
    pub fn named(name: &str) -> Option<Self> {
        Some(match fold(name, &mut [0; SIGNIFICANT_BYTES]) {
            b"microsecon" | b"us" | b"usec" | b"usecs" | b"usecond" | b"useconds" => Self::Microsecond,
            b"millisecon" | b"ms" | b"msec" | b"msecs" | b"msecond" | b"mseconds" => Self::Millisecond,
            b"second" | b"seconds" | b"s" | b"sec" | b"secs" => Self::Second,
            b"minute" | b"minutes" | b"m" | b"min" | b"mins" => Self::Minute,
            b"hour" | b"hours" | b"h" | b"hr" | b"hrs" => Self::Hour,
            b"day" | b"days" | b"d" => Self::Day,
            b"week" | b"weeks" | b"w" => Self::Week,
            b"month" | b"months" | b"mon" | b"mons" => Self::Month,
            b"quarter" | b"qtr" => Self::Quarter,
            b"year" | b"years" | b"y" | b"yr" | b"yrs" => Self::Year,
            b"decade" | b"decades" | b"dec" | b"decs" => Self::Decade,
            b"century" | b"centuries" | b"c" | b"cent" => Self::Century,
            b"millennium" | b"millennia" | b"mil" | b"mils" => Self::Millennium,
            b"timezone" => Self::Zone,
            b"timezone_h" => Self::ZoneHour,
            b"timezone_m" => Self::ZoneMinute,
            _ => return None,
        })
    }

    /// A label in a date, as in `J2451187`. `extract` takes these too.
    pub fn label(name: &str) -> Option<Self> {
        Some(match fold(name, &mut [0; SIGNIFICANT_BYTES]) {
            b"y" => Self::Year,
            b"m" => Self::Month,
            b"d" => Self::Day,
            b"h" => Self::Hour,
            b"mm" => Self::Minute,
            b"s" => Self::Second,
            b"dow" => Self::Weekday,
            b"isodow" => Self::IsoWeekday,
            b"doy" => Self::DayOfYear,
            b"isoyear" => Self::IsoYear,
            b"julian" | b"j" | b"jd" => Self::Julian,
            b"epoch" => Self::Epoch,
            _ => return None,
        })
    }
}

/// The error of a call whose arguments begin with a unit and a value that lacks it.
pub fn wrong_unit(call: &Call<'_>, is_known: bool) -> Error {
    let (state, problem) = if is_known { ("0A000", "supported") } else { ("22023", "recognized") };
    let (name, kind) =
        (call.text(0).unwrap_or_default(), call.types.get(1).map(sql_name).unwrap_or_default());
    Error::new(state, format!("unit \"{name:.100}\" not {problem} for type {kind}: name one of its fields"))
}
