//! Dates, times, timestamps and intervals.
//!
//! | File | What it holds |
//! |---|---|
//! | `calendar.rs`, `units.rs` | the Gregorian calendar and the ranges of the types; the names of units |
//! | `zone.rs`, `posix.rs`, `abbreviations.rs` | time zones and the three ways to name one |
//! | `style.rs` | `TimeZone`, `DateStyle` and `IntervalStyle` |
//! | `tokens.rs`, `fields.rs`, `input.rs` | splits input, finds the meaning of each token, and makes the value |
//! | `output.rs` | prints dates, times and timestamps |
//! | `interval.rs`, `interval_input.rs`, `interval_output.rs` | arithmetic, input and output of intervals |
//! | `casts.rs`, `operators.rs` | casts, type modifiers and sort keys; arithmetic operators |
//! | `extract.rs`, `truncate.rs` | `extract` and `date_part`; `date_trunc` and `date_bin` |
//! | `constructors.rs`, `spans.rs` | functions that make a value; functions on spans of time |
//! | `template.rs`, `to_char.rs`, `from_char.rs` | template patterns; printing and reading with them |
//! | `tests.rs` | properties of the parsers |

mod abbreviations;
mod calendar;
mod casts;
mod constructors;
mod extract;
mod fields;
mod from_char;
mod input;
mod interval;
mod interval_input;
mod interval_output;
mod operators;
mod output;
mod posix;
mod spans;
mod style;
mod template;
#[cfg(test)]
mod tests;
mod to_char;
mod tokens;
mod truncate;
mod units;
mod zone;

use crate::{Call, Error, Function, Result};
pub use abbreviations::zone_abbreviations;
pub use calendar::{DAY, HOUR, MINUTE, POSTGRES_EPOCH, SECOND};
pub use casts::has_steady_offset;
pub(crate) use casts::{cast, modify, sort_key};
use ebla_schema::{Datum, Type};
pub(crate) use input::input;
use interval::Interval;
pub use interval_input::interval_input;
pub use output::json_text;
pub(crate) use output::output;
pub use style::TimeStyle;
pub use zone::zone_names;
use zone::{UTC, Zone};

pub(crate) fn functions() -> Vec<Function> {
    let groups = [
        operators::functions(),
        extract::functions(),
        truncate::functions(),
        constructors::functions(),
        spans::functions(),
        to_char::functions(),
        from_char::functions(),
    ];
    groups.into_iter().flatten().collect()
}

fn out_of_range(what: &str) -> Error {
    Error::new("22008", format!("{what} out of range: use a value that the type can hold"))
}

/// Refuses a computation in which PostgreSQL 15 overflows without an error.
fn wraps() -> Error {
    Error::unsupported("date or time arithmetic that overflows")
}

/// A clock reading of the context.
fn current(us: Option<i64>) -> Result<i64> {
    us.ok_or_else(|| Error::unsupported("the current time in a stored expression"))
}

impl Call<'_> {
    fn date(&self, index: usize) -> Result<i32> {
        let Some(Datum::Date(days)) = self.arguments.get(index) else { return Err(Error::mistyped()) };
        Ok(*days)
    }

    /// A time or a timestamp. A date counts as its midnight.
    fn micros(&self, index: usize) -> Result<i64> {
        match self.arguments.get(index) {
            Some(Datum::Time(us) | Datum::Timestamp(us)) => Ok(*us),
            _ => casts::midnight(self.date(index)?, &UTC),
        }
    }

    fn interval(&self, index: usize) -> Result<Interval> {
        let Some(&Datum::Interval(months, days, us)) = self.arguments.get(index) else {
            return Err(Error::mistyped());
        };
        Ok(Interval { months, days, us })
    }

    /// The zone in which an argument has its fields.
    fn zone(&self, index: usize) -> &Zone {
        self.context.style.time.zone_of(self.types.get(index).unwrap_or(&Type::Timestamp))
    }
}
