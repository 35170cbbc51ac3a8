//! Sizes in bytes with units: `pg_size_pretty` and `pg_size_bytes`.

use super::Numeric;
use super::numeric_text::split_number;
use crate::values::is_space;
use crate::{Call, Error, Function, Result, Value};
use ebla_schema::Datum;

/// Each unit is 1024 times the previous one.
const UNITS: [&str; 6] = ["bytes", "kB", "MB", "GB", "TB", "PB"];
/// A count of this size is shown in the next unit.
const LARGE_COUNT: i64 = 10 * 1024;

pub(super) fn functions() -> Vec<Function> {
    vec![
        Function::scalar("pg_size_pretty(int8) text", print),
        Function::scalar("pg_size_pretty(numeric) text", print),
        Function::scalar("pg_size_bytes(text) int8", parse),
    ]
}

fn bytes_of(unit: usize) -> Numeric {
    1024_i64.pow(unit as u32).into()
}

fn print(call: &Call<'_>) -> Result<Value> {
    let bytes = call.numeric(0)?;
    let (mut count, mut unit) = (bytes.clone(), 0);
    while count.abs() >= LARGE_COUNT.into() && unit + 1 < UNITS.len() {
        unit += 1;
        count = bytes.divide_at(&bytes_of(unit), 0)?;
    }
    Ok(Datum::Text(format!("{count} {}", UNITS[unit]).into()))
}

fn parse(call: &Call<'_>) -> Result<Value> {
    let invalid =
        || Error::new("22023", format!("invalid size: give a number and one of {}", UNITS.join(", ")));
    let (number, name) = split_number(call.text(0)?.trim_matches(is_space)).ok_or_else(invalid)?;
    let (count, name) = (Numeric::parse(number)?, name.trim_start_matches(is_space));
    let unit = UNITS.iter().position(|unit| name.is_empty() || unit.eq_ignore_ascii_case(name));
    count.multiply(&bytes_of(unit.ok_or_else(invalid)?))?.cast(call.result)
}
