//! Reads intervals: quantities with units, the forms of the SQL standard, and ISO 8601.

use super::calendar::{DAY, HOUR, MILLISECOND, MINUTE, SECOND};
use super::interval::{Interval, MONTH_DAYS, modifier_fields};
use super::style::IntervalFormat;
use super::tokens::{self, Fault, Parsed, Scanner, Shape, Token, in_range, require};
use super::units::Unit;
use crate::{Context, Result, Value};
use ebla_schema::Type;

/// Up to here a float holds the whole part of a number exactly.
const EXACT: f64 = 1e15;
const DATE_UNITS: [Unit; 3] = [Unit::Year, Unit::Month, Unit::Day];
const TIME_UNITS: [Unit; 3] = [Unit::Hour, Unit::Minute, Unit::Second];

/// Reads an interval and applies its `atttypmod`, whose fields give bare numbers their unit: `INTERVAL '1' DAY`.
///
/// # Errors
/// 22007 for malformed text, and 22015 or 22008 for a value that is out of range.
pub fn interval_input(text: &str, modifier: Option<i32>, context: &Context) -> Result<Value> {
    let modifier = modifier.unwrap_or(-1);
    let sum = match quantities(text, modifier, context.style.time.intervals) {
        Err(Fault::Syntax) => iso(text),
        other => other,
    };
    let Sum { years, months, days, us } = sum.map_err(|fault| fault.error(text, &Type::Interval))?;
    Ok(Interval::new(i64::from(years) * 12 + i64::from(months), days, us)?.modified(modifier)?.value())
}

/// A whole number and a fraction with the same sign.
type Amount = (i64, f64);

#[derive(Default)]
struct Sum {
    years: i32,
    months: i32,
    days: i32,
    us: i64,
}

/// Adds a product to a field. The product must fit the field too.
fn grow<T: Copy + Into<i128> + TryFrom<i128>>(field: &mut T, count: i64, scale: i64) -> Parsed {
    let product = T::try_from(i128::from(count) * i128::from(scale)).map_err(|_| Fault::Range)?;
    *field = T::try_from((*field).into() + product.into()).map_err(|_| Fault::Range)?;
    Ok(())
}

impl Sum {
    fn add(&mut self, amount: Amount, unit: Unit) -> Parsed {
        match unit {
            Unit::Microsecond => self.add_time(amount, 1),
            Unit::Millisecond => self.add_time(amount, MILLISECOND),
            Unit::Second => self.add_time(amount, SECOND),
            Unit::Minute => self.add_time(amount, MINUTE),
            Unit::Hour => self.add_time(amount, HOUR),
            Unit::Day => self.add_days(amount, 1),
            Unit::Week => self.add_days(amount, 7),
            Unit::Month => {
                grow(&mut self.months, amount.0, 1).and_then(|()| self.add_days((0, amount.1), MONTH_DAYS))
            }
            Unit::Year => self.add_years(amount, 1),
            Unit::Decade => self.add_years(amount, 10),
            Unit::Century => self.add_years(amount, 100),
            Unit::Millennium => self.add_years(amount, 1000),
            _ => Err(Fault::Syntax),
        }
    }

    fn add_time(&mut self, (whole, fraction): Amount, scale: i64) -> Parsed {
        let us = fraction * scale as f64;
        grow(&mut self.us, whole, scale)?;
        grow(&mut self.us, us as i64 + us.fract().round_ties_even() as i64, 1)
    }

    fn add_days(&mut self, (whole, fraction): Amount, scale: i64) -> Parsed {
        let days = fraction * scale as f64;
        grow(&mut self.days, whole, scale)?;
        grow(&mut self.days, days as i64, 1)?;
        self.add_time((0, days.fract()), DAY)
    }

    fn add_years(&mut self, (whole, fraction): Amount, scale: i64) -> Parsed {
        grow(&mut self.years, whole, scale)?;
        grow(&mut self.months, (fraction * scale as f64 * 12.0).round_ties_even() as i64, 1)
    }

    fn negated(self) -> Option<Self> {
        let [years, months, days] = [self.years, self.months, self.days].map(i32::checked_neg);
        Some(Self { years: years?, months: months?, days: days?, us: self.us.checked_neg()? })
    }
}

/// Reads from right to left, so that each unit comes before its number.
fn quantities(text: &str, modifier: i32, format: IntervalFormat) -> Parsed<Sum> {
    let tokens = tokens::split(text, &Type::Interval)?;
    // In the SQL standard, a leading sign applies to all fields.
    let all_negative = format == IntervalFormat::Sql
        && tokens.first().is_some_and(|first| first.text.starts_with('-'))
        && !tokens[1..].iter().any(|token| token.text.starts_with(['+', '-']));
    let bit = |unit: Unit| 1_u32 << unit as u32;
    let (mut sum, mut seen, mut is_ago) = (Sum::default(), 0, false);
    let mut next_unit = modifier_fields(modifier).next();
    for Token { shape, text } in tokens.iter().rev() {
        let is_negative = all_negative || text.starts_with('-');
        let units = match (shape, clock(text.trim_start_matches(['+', '-']), modifier)) {
            (Shape::Word, _) => {
                next_unit = Unit::named(text);
                require(next_unit.is_some() || text == "ago")?;
                is_ago |= next_unit.is_none();
                continue;
            }
            (Shape::Clock, Err(fault)) => return Err(fault),
            (Shape::Clock | Shape::Signed, Ok(us)) => {
                sum.us = if is_negative { -us } else { us };
                next_unit = Some(Unit::Day);
                bit(Unit::Day) - 1
            }
            _ => {
                let (amount, unit) = quantity(text, is_negative, next_unit)?;
                sum.add(amount, unit)?;
                next_unit = Some(if unit == Unit::Hour { Unit::Day } else { unit });
                if unit == Unit::Second && amount.1 != 0.0 { bit(Unit::Minute) - 1 } else { bit(unit) }
            }
        };
        require(seen & units == 0)?;
        seen |= units;
    }
    require(seen != 0)?;
    if is_ago { sum.negated().ok_or(Fault::Range) } else { Ok(sum) }
}

fn clock(text: &str, modifier: i32) -> Parsed<i64> {
    let [hours, minutes, seconds, mut us] =
        tokens::clock(text, modifier_fields(modifier).eq([Unit::Second, Unit::Minute]))?;
    us += minutes * MINUTE + seconds * SECOND;
    grow(&mut us, hours, HOUR)?;
    Ok(us)
}

/// A number, or years and months as in `1-2`.
fn quantity(text: &str, is_negative: bool, unit: Option<Unit>) -> Parsed<(Amount, Unit)> {
    let (mut text, sign) = (Scanner(text), if is_negative { -1 } else { 1 });
    let whole = text.long().map(|whole| if whole > 0 { sign * whole } else { whole })?;
    if !text.eat('-') {
        return Ok(((whole, sign as f64 * text.fraction()?), unit.ok_or(Fault::Syntax)?));
    }
    let mut months = text.int()?;
    in_range((0..12).contains(&months))?;
    require(text.is_empty())?;
    months *= sign;
    grow(&mut months, whole, 12)?;
    Ok(((months, 0.0), Unit::Month))
}

fn iso(text: &str) -> Parsed<Sum> {
    let text = text.strip_prefix('P').filter(|rest| !rest.is_empty()).ok_or(Fault::Syntax)?;
    let mut sum = Sum::default();
    for (index, part) in text.split('T').enumerate() {
        iso_part(&mut sum, part, index == 0)?;
    }
    Ok(sum)
}

/// The text before or after `T`.
fn iso_part(sum: &mut Sum, part: &str, is_date: bool) -> Parsed {
    let (mut text, mut is_first) = (Scanner(part), true);
    while !text.is_empty() {
        let amount = iso_amount(&mut text)?;
        let unit = match (text.advance(), is_date) {
            (Some('Y'), true) => Unit::Year,
            (Some('M'), true) => Unit::Month,
            (Some('W'), true) => Unit::Week,
            (Some('D'), true) => Unit::Day,
            (Some('H'), false) => Unit::Hour,
            (Some('M'), false) => Unit::Minute,
            (Some('S'), false) => Unit::Second,
            (None, _) | (Some('-'), true) | (Some(':'), false) if is_first => {
                return iso_alternative(sum, part, is_date);
            }
            _ => return Err(Fault::Syntax),
        };
        sum.add(amount, unit)?;
        is_first = false;
    }
    Ok(())
}

/// The forms without units: `0001-02-03`, `00010203`, `04:05:06` and `040506`.
fn iso_alternative(sum: &mut Sum, part: &str, is_date: bool) -> Parsed {
    let (units, separator, width, fraction_unit) =
        if is_date { (DATE_UNITS, '-', 8, Unit::Day) } else { (TIME_UNITS, ':', 6, Unit::Microsecond) };
    let mut text = Scanner(part);
    let (whole, fraction) = iso_amount(&mut text)?;
    if text.is_empty() && Scanner(part.trim_start_matches('-')).digits().len() == width {
        for (count, unit) in [whole / 10_000, whole / 100 % 100, whole % 100].into_iter().zip(units) {
            sum.add((count, 0.0), unit)?;
        }
        return sum.add((0, fraction), fraction_unit);
    }
    sum.add((whole, fraction), units[0])?;
    for unit in &units[1..] {
        if text.eat(separator) {
            sum.add(iso_amount(&mut text)?, *unit)?;
        }
    }
    require(text.is_empty())
}

fn iso_amount(text: &mut Scanner<'_>) -> Parsed<Amount> {
    let start = *text;
    text.eat('-');
    text.take(|c| matches!(c, '0'..='9' | '.'));
    if text.eat('e') {
        text.sign();
        text.digits();
    }
    let value: f64 = text.since(start).parse().map_err(|_| Fault::Syntax)?;
    require(value.is_finite())?;
    in_range(value.abs() <= EXACT)?;
    Ok((value as i64, value.fract()))
}
