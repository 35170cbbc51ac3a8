//! `to_date` and `to_timestamp` with a template.

use super::calendar::{
    self, HOUR, JULIAN_1970, Local, MILLISECOND, MINUTE, MONTHS, SECOND, WEEKDAYS, civil, days_of,
    iso_year_start, month_length,
};
use super::template::{Field, Node, Nodes, Number, Pattern, ROMAN_MONTHS, is_separator};
use super::tokens::{Fault, OFFSET_HOURS, Parsed, Scanner, in_range, require};
use super::{Zone, modify};
use crate::values::is_space;
use crate::{Call, Error, Function, Result, Value};
use ebla_schema::{Datum, Type};

pub fn functions() -> Vec<Function> {
    vec![
        Function::scalar("to_date(text, text) date", convert),
        Function::scalar("to_timestamp(text, text) timestamptz", convert),
    ]
}

fn convert(call: &Call<'_>) -> Result<Value> {
    let (text, template) = (call.text(0)?, call.text(1)?);
    read(text, template).and_then(|fields| fields.value(call)).map_err(|fault| match fault {
        Fault::Syntax => Error::syntax(
            "22007",
            text,
            call.result,
            &format!("consistent fields in the form \"{template:.100}\""),
        ),
        fault => fault.error(text, call.result),
    })
}

fn read(input: &str, template: &str) -> Parsed<Fields> {
    let (mut text, mut nodes, mut fields) =
        (Scanner(input), Nodes::new(template).enumerate().peekable(), Fields::default());
    // The characters that were skipped since the last field, less those that the template has there.
    let mut surplus = 0;
    let spaces = |text: &mut Scanner<'_>| text.take(is_space).len().cast_signed();
    let mut is_exact = false;
    while let Some((index, node)) = nodes.next().filter(|_| !text.is_empty()) {
        is_exact |= matches!(node, Node::Pattern(Pattern { field: Field::Exact, .. }));
        if !is_exact && (index == 0 || matches!(node, Node::Pattern(_))) {
            surplus += spaces(&mut text);
        }
        match node {
            Node::Separator(_) if !is_exact => {
                surplus -= isize::from(text.advance_if(is_separator).is_none())
            }
            Node::Literal(_) if !is_exact && surplus > 0 => surplus -= 1,
            Node::Separator(_) | Node::Literal(_) => _ = text.advance(),
            Node::Pattern(pattern) => {
                let is_delimited = pattern.is_unpadded
                    || pattern.ordinal.is_some()
                    || !nodes.peek().is_some_and(|next| is_numeric(next.1));
                let follows_minus = surplus > 0 && text.since(Scanner(input)).ends_with('-');
                fields.read(&mut Reader { text: &mut text, is_delimited, follows_minus }, pattern)?;
                if !is_exact {
                    surplus = spaces(&mut text);
                }
            }
        }
    }
    Ok(fields)
}

fn is_numeric(node: Node) -> bool {
    matches!(
        node,
        Node::Literal('0'..='9') | Node::Pattern(Pattern { field: Field::Number(_) | Field::ZoneMinute, .. })
    )
}

/// Reads one field.
struct Reader<'a, 'b> {
    text: &'a mut Scanner<'b>,
    /// Whether a number ends at its last digit, and not at a fixed width.
    is_delimited: bool,
    /// Whether a minus sign was skipped as a separator.
    follows_minus: bool,
}

impl Reader<'_, '_> {
    /// A number and the bytes that it takes.
    fn number(&mut self, width: usize) -> Parsed<(i64, usize)> {
        let start = *self.text;
        self.text.take(is_space);
        let field = Scanner(if self.is_delimited {
            self.text.0
        } else {
            self.text.0.get(..width).ok_or(Fault::Syntax)?
        });
        let mut rest = field;
        let value = rest.int()?;
        let length = rest.since(field).len();
        require(length > 0 && (self.is_delimited || rest.is_empty()))?;
        self.text.0 = &self.text.0[length..];
        Ok((value, self.text.since(start).len()))
    }

    fn year_with_comma(&mut self) -> Parsed<i64> {
        self.is_delimited = true;
        let (thousands, _) =
            self.number(0).and_then(|number| require(self.text.eat(',')).map(|()| number))?;
        self.text.take(is_space);
        let mut ahead = *self.text;
        ahead.sign();
        ahead.digits();
        self.is_delimited = ahead.since(*self.text).len() <= 3;
        let year = thousands * 1000 + self.number(3)?.0;
        in_range(i32::try_from(year).is_ok()).map(|()| year)
    }

    /// The position of the longest name that matches. Names are cut to a length.
    fn name(&mut self, names: &[&str], length: usize) -> Parsed<i64> {
        let names = (0..).zip(names.iter().map(|name| name.get(..length).unwrap_or(name)));
        let matching = names.filter(|(_, name)| {
            self.text.0.get(..name.len()).is_some_and(|head| head.eq_ignore_ascii_case(name))
        });
        let (index, name) = matching.max_by_key(|(_, name)| name.len()).ok_or(Fault::Syntax)?;
        self.text.0 = &self.text.0[name.len()..];
        Ok(index)
    }
}

/// As in PostgreSQL, a field that is 0 counts as absent.
#[derive(Default)]
struct Fields {
    /// Whether the date is an ISO week date or a Gregorian one.
    is_iso: Option<bool>,
    has_twelve_hours: bool,
    year_digits: usize,
    precision: Option<usize>,
    bc: i64,
    century: i64,
    year: i64,
    month: i64,
    week: i64,
    week_of_month: i64,
    day_of_year: i64,
    day: i64,
    /// Sunday is 1.
    weekday: i64,
    julian: i64,
    pm: i64,
    hour: i64,
    minute: i64,
    second: i64,
    second_of_day: i64,
    millisecond: i64,
    microsecond: i64,
    zone_sign: i64,
    zone_hour: i64,
    zone_minute: i64,
}

/// A field may be repeated only with the same value.
fn set(field: &mut i64, value: i64) -> Parsed {
    require(*field == 0 || *field == value).map(|()| *field = value)
}

fn or(field: i64, default: i64) -> i64 {
    if field == 0 { default } else { field }
}

/// Whether a field belongs to ISO week dates or to Gregorian ones. None if it fits both.
fn is_iso(field: Field) -> Option<bool> {
    use Number::*;
    match field {
        Field::Number(IsoYear(_) | IsoWeek | IsoDayOfYear | IsoWeekday) => Some(true),
        Field::Number(Year(_) | YearWithComma | Month | Week | WeekOfMonth | DayOfYear | Day | Weekday)
        | Field::MonthName(_)
        | Field::RomanMonth => Some(false),
        _ => None,
    }
}

impl Fields {
    fn read(&mut self, reader: &mut Reader<'_, '_>, pattern: Pattern) -> Parsed {
        if let Some(is_iso) = is_iso(pattern.field) {
            require(*self.is_iso.get_or_insert(is_iso) == is_iso)?;
        }
        self.has_twelve_hours |= matches!(pattern.field, Field::Meridiem(_) | Field::Number(Number::Hour12));
        match pattern.field {
            Field::Number(number) => {
                self.read_number(reader, number)?;
                if pattern.ordinal.is_some() {
                    reader.text.advance();
                    reader.text.advance();
                }
                Ok(())
            }
            Field::MonthName(length) => set(&mut self.month, reader.name(&MONTHS, length)? + 1),
            Field::RomanMonth => set(&mut self.month, reader.name(&ROMAN_MONTHS, usize::MAX)? + 1),
            Field::DayName(length) => {
                set(&mut self.weekday, reader.name(&WEEKDAYS, length)?).map(|()| self.weekday += 1)
            }
            Field::Era(names) => set(&mut self.bc, reader.name(names, usize::MAX)?),
            Field::Meridiem(names) => set(&mut self.pm, reader.name(names, usize::MAX)?),
            Field::ZoneHour => {
                let sign = reader.text.advance_if(|c| matches!(c, '+' | '-' | ' '));
                self.zone_sign = if sign.map_or(reader.follows_minus, |sign| sign == '-') { -1 } else { 1 };
                set(&mut self.zone_hour, reader.number(2)?.0)
            }
            Field::ZoneMinute => {
                self.zone_sign = or(self.zone_sign, 1);
                set(&mut self.zone_minute, reader.number(2)?.0)
            }
            Field::ZoneName | Field::Offset => {
                Err(Error::new("0A000", "only to_char supports TZ and OF: use TZH and TZM").into())
            }
            Field::Exact => Ok(()),
        }
    }

    fn read_number(&mut self, reader: &mut Reader<'_, '_>, number: Number) -> Parsed {
        let (value, length) = match number {
            Number::YearWithComma => (reader.year_with_comma()?, 4),
            _ => reader.number(number.width())?,
        };
        match number {
            Number::Year(digits) | Number::IsoYear(digits) => self.year_digits = digits,
            Number::YearWithComma => self.year_digits = length,
            Number::Fraction(digits) => self.precision = Some(digits),
            _ => {}
        }
        let field = match number {
            Number::Quarter => return Ok(()),
            Number::Century => &mut self.century,
            Number::Year(_) | Number::IsoYear(_) | Number::YearWithComma => &mut self.year,
            Number::Month => &mut self.month,
            Number::Week | Number::IsoWeek => &mut self.week,
            Number::WeekOfMonth => &mut self.week_of_month,
            Number::DayOfYear | Number::IsoDayOfYear => &mut self.day_of_year,
            Number::Day => &mut self.day,
            Number::Weekday | Number::IsoWeekday => &mut self.weekday,
            Number::Julian => &mut self.julian,
            Number::Hour12 | Number::Hour24 => &mut self.hour,
            Number::Minute => &mut self.minute,
            Number::Second => &mut self.second,
            Number::SecondOfDay(_) => &mut self.second_of_day,
            Number::Millisecond => &mut self.millisecond,
            Number::Microsecond | Number::Fraction(_) => &mut self.microsecond,
        };
        set(field, value)?;
        let fraction = |digits: usize| value * 10_i64.pow(digits.saturating_sub(length) as u32);
        *field = match number {
            Number::Year(..4) | Number::IsoYear(..4) if length < 4 => nearest_to_2020(value),
            Number::IsoWeekday => value.min(7) % 7 + 1,
            Number::Millisecond => fraction(3),
            Number::Microsecond | Number::Fraction(_) => fraction(6),
            _ => value,
        };
        Ok(())
    }

    fn full_year(&self) -> i64 {
        let sign = if self.bc == 0 { 1 } else { -1 };
        let (century, within) = (sign * self.century, or(self.year % 100, 100));
        let year = match (century, self.year) {
            (1.., 0) => (century - 1) * 100 + 1,
            (..=-1, 0) => century * 100,
            (1.., _) if self.year_digits <= 2 => (century - 1) * 100 + within,
            (..=-1, _) if self.year_digits <= 2 => (century + 1) * 100 - within,
            (_, year) => sign * year,
        };
        year + i64::from(year < 0)
    }

    fn days(&self) -> Parsed<i64> {
        let is_iso = self.is_iso == Some(true);
        let first_day = |week: i64| if week == 0 { 0 } else { (week - 1) * 7 + 1 };
        let (mut year, mut month, mut day) =
            if self.julian == 0 { (self.full_year(), 1, 1) } else { civil(self.julian - JULIAN_1970) };
        if is_iso && self.week != 0 {
            let after_monday = match or(self.weekday, 2) {
                ..2 => 6,
                weekday => weekday - 2,
            };
            (year, month, day) = civil(iso_year_start(year) + (self.week - 1) * 7 + after_monday);
        }
        (month, day) = (or(self.month, month), or(first_day(self.week_of_month), or(self.day, day)));
        let day_of_year = if is_iso { self.day_of_year } else { or(first_day(self.week), self.day_of_year) };
        if day_of_year != 0 && (month <= 1 || day <= 1) {
            require(year != 0 || self.bc != 0)?;
            if is_iso {
                return Ok(iso_year_start(year) + day_of_year - 1);
            }
            let days = days_of(year, 1, day_of_year);
            let found = (1..=12).find(|month| days < days_of(year, month + 1, 1)).unwrap_or(13);
            month = if month <= 1 { found } else { month };
            day = if day <= 1 { days - days_of(year, found, 1) + 1 } else { day };
        }
        in_range((1..=12).contains(&month))?;
        let has_year = [self.year, self.century, self.julian] != [0; 3];
        in_range((1..=if has_year { month_length(year, month) } else { 31 }).contains(&day))?;
        Ok(days_of(year, month, day))
    }

    fn value(&self, call: &Call<'_>) -> Parsed<Value> {
        let mut hour = or(self.hour, self.second_of_day / 3600);
        if self.has_twelve_hours {
            require((1..=12).contains(&hour))?;
            hour = hour % 12 + self.pm * 12;
        }
        let (minute, second) =
            (or(self.minute, self.second_of_day / 60 % 60), or(self.second, self.second_of_day % 60));
        let (days, us) = (self.days()?, self.millisecond * MILLISECOND + self.microsecond);
        in_range(
            [(hour, 24), (minute, 60), (second, 60), (us, SECOND)]
                .iter()
                .all(|(value, end)| (0..*end).contains(value)),
        )?;
        if !(0..=OFFSET_HOURS).contains(&self.zone_hour) || !(0..60).contains(&self.zone_minute) {
            return Err(Fault::Offset);
        }
        if matches!(call.result, Type::Date) {
            return Ok(Datum::Date(calendar::date(days)?));
        }
        let zone = match self.zone_sign {
            0 => &call.context.style.time.zone,
            sign => &Zone::fixed(sign * (self.zone_hour * 60 + self.zone_minute) * 60),
        };
        let timestamp =
            zone.timestamp(Local { days, time: hour * HOUR + minute * MINUTE + second * SECOND + us })?;
        Ok(modify(
            &Datum::Timestamp(timestamp),
            call.result,
            self.precision.map_or(-1, |digits| digits as i32),
        )?)
    }
}

/// Completes a year of up to three digits.
fn nearest_to_2020(year: i64) -> i64 {
    match year {
        70..100 => year + 1900,
        520.. => year + 1000,
        _ => year + 2000,
    }
}
