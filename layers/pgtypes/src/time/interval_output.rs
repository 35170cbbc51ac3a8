//! Prints an interval in each `IntervalStyle`.

use super::Interval;
use super::calendar::SECOND;
use super::output::{Clock, Seconds};
use super::style::IntervalFormat;
use std::fmt::{Result, Write};

const UNITS: [&str; 5] = ["year", "mon", "day", "hour", "min"];

/// `out` is empty.
pub fn write(out: &mut String, interval: Interval, format: IntervalFormat) -> Result {
    match format {
        IntervalFormat::Postgres => postgres(out, interval),
        IntervalFormat::Verbose => verbose(out, interval.parts()),
        IntervalFormat::Sql => sql(out, interval),
        IntervalFormat::Iso => iso(out, interval),
    }
}

fn plural(is_one: bool) -> &'static str {
    if is_one { "" } else { "s" }
}

fn postgres(out: &mut String, interval: Interval) -> Result {
    let prefix = |previous: i64, value: i64| match (previous, value) {
        (0, ..0) => "-",
        (0, _) => "",
        (_, ..0) => " -",
        (..0, _) => " +",
        _ => " ",
    };
    let mut previous = 0;
    for (value, unit) in interval.parts().into_iter().zip(UNITS).take(3).filter(|part| part.0 != 0) {
        write!(out, "{}{} {unit}{}", prefix(previous, value), value.abs(), plural(value == 1))?;
        previous = value;
    }
    if previous == 0 || interval.us != 0 {
        write!(out, "{}{}", prefix(previous, interval.us), Clock(interval.us))?;
    }
    Ok(())
}

fn verbose(out: &mut String, parts: [i64; 6]) -> Result {
    let Some(first) = parts.into_iter().find(|part| *part != 0) else { return out.write_str("@ 0") };
    let [whole @ .., us] = parts.map(|part| part * first.signum());
    out.push('@');
    for (value, unit) in whole.into_iter().zip(UNITS).filter(|part| part.0 != 0) {
        write!(out, " {value} {unit}{}", plural(value == 1))?;
    }
    if us != 0 {
        write!(out, " {} sec{}", Seconds(us), plural(us.abs() == SECOND))?;
    }
    out.write_str(if first < 0 { " ago" } else { "" })
}

fn sql(out: &mut String, interval: Interval) -> Result {
    let [years, months, days, ..] = interval.parts().map(i64::abs);
    let signs = [interval.months.into(), interval.days.into(), interval.us].map(i64::signum);
    let (minus, clock) = (if signs.contains(&-1) { "-" } else { "" }, Clock(interval.us));
    match signs {
        [0, 0, 0] => out.write_str("0"),
        [_, 0, 0] => write!(out, "{minus}{years}-{months}"),
        [0, 0, _] => write!(out, "{minus}{clock:1}"),
        [0, day, time] if day != -time => write!(out, "{minus}{days} {clock:1}"),
        _ => {
            let [month, day, time] = signs.map(|sign| if sign < 0 { '-' } else { '+' });
            write!(out, "{month}{years}-{months} {day}{days} {time}{clock:1}")
        }
    }
}

fn iso(out: &mut String, interval: Interval) -> Result {
    let [whole @ .., us] = interval.parts();
    let is_zero = interval == Interval::default();
    out.push('P');
    for (value, unit) in whole.into_iter().zip("YMDHM".chars()) {
        if unit == 'H' && (interval.us != 0 || is_zero) {
            out.push('T');
        }
        if value != 0 {
            write!(out, "{value}{unit}")?;
        }
    }
    if us != 0 || is_zero {
        write!(out, "{}S", Seconds(us))?;
    }
    Ok(())
}
