//! Assigns tokens to the fields of a date and time, by the appendix "Date/Time Input Interpretation" of PostgreSQL.

use super::calendar::{self, JULIAN_1970, Local, checked_days, checked_time, civil, days_of};
use super::style::DateOrder;
use super::tokens::{self, Fault, Keyword, Parsed, Scanner, Shape, Token, in_range, require};
use super::units::Unit;
use super::{Zone, abbreviations, current, wraps};
use crate::Context;
use ebla_schema::Type;
use std::sync::atomic::Ordering::Relaxed;

// Input may give each of these once.
const YEAR: u16 = 1;
const MONTH: u16 = 1 << 1;
const DAY: u16 = 1 << 2;
const HOUR: u16 = 1 << 3;
const MINUTE: u16 = 1 << 4;
const SECOND: u16 = 1 << 5;
const FRACTION: u16 = 1 << 6;
const ZONE: u16 = 1 << 7;
const DAYLIGHT: u16 = 1 << 8;
const MERIDIEM: u16 = 1 << 9;
const ERA: u16 = 1 << 10;
const WEEKDAY: u16 = 1 << 11;
const CONSTANT: u16 = 1 << 12;
const DATE: u16 = YEAR | MONTH | DAY;
const TIME: u16 = HOUR | MINUTE | SECOND | FRACTION;

/// What a text says.
pub enum Reading {
    /// The timestamp of `epoch` or an infinity.
    Constant(i64),
    Local(Local, Option<Zone>),
}

pub fn read(text: &str, kind: &Type, context: &Context) -> Parsed<Reading> {
    let tokens = tokens::split(text, kind)?;
    let mut fields =
        Fields { is_time: *kind == Type::Time, order: context.style.time.order, ..Fields::default() };
    for (index, Token { shape, text }) in tokens.iter().enumerate() {
        let next = tokens.get(index + 1).map(|token| token.shape);
        // A time may have a date only as its first token, before a clock or the name of a zone.
        let leads_zone = index == 0 && tokens[1..].last().is_some_and(|last| last.shape == Shape::Compound);
        match shape {
            Shape::Compound => {
                fields.compound(text, leads_zone || (index == 0 && next == Some(Shape::Clock)))
            }
            Shape::Clock => fields.clock(text),
            Shape::Signed => fields.offset(tokens::offset(text)?),
            Shape::Number => fields.number(text, leads_zone),
            Shape::Word => fields.word(text, next, context),
        }?;
    }
    fields.finish()
}

#[derive(Default)]
struct Fields {
    /// Whether the input is for the type `time`.
    is_time: bool,
    order: DateOrder,
    seen: u16,
    /// The keyword that says what the next number is.
    label: Option<Keyword>,
    year: i64,
    month: i64,
    day: i64,
    day_of_year: Option<i64>,
    /// Hours, minutes, seconds and microseconds.
    clock: [i64; 4],
    meridiem: Option<i64>,
    constant: Option<i64>,
    offset: Option<i64>,
    zone: Option<Zone>,
    has_month_name: bool,
    has_short_year: bool,
    has_zone_name: bool,
    is_julian: bool,
    is_bc: bool,
}

impl Fields {
    fn has(&self, fields: u16) -> bool {
        self.seen & fields == fields
    }

    fn lacks(&self, fields: u16) -> bool {
        self.seen & fields == 0
    }

    fn mark(&mut self, fields: u16) -> Parsed {
        require(self.lacks(fields))?;
        self.seen |= fields;
        Ok(())
    }

    fn set(&mut self, field: u16, value: i64) -> Parsed {
        match field {
            YEAR => self.year = value,
            MONTH => self.month = value,
            DAY => self.day = value,
            HOUR => self.clock[0] = value,
            MINUTE => self.clock[1] = value,
            SECOND => self.clock[2] = value,
            _ => self.clock[3] = value,
        }
        self.mark(field)
    }

    fn set_days(&mut self, days: i64) -> Parsed {
        (self.year, self.month, self.day) = civil(days);
        self.constant = None;
        self.mark(DATE)
    }

    fn set_time(&mut self, time: i64) -> Parsed {
        let (hour, minute, us) = calendar::clock(time);
        self.clock = [hour, minute, us / calendar::SECOND, us % calendar::SECOND];
        self.constant = None;
        self.mark(TIME)
    }

    fn offset(&mut self, offset: i64) -> Parsed {
        self.offset = Some(offset);
        self.mark(ZONE)
    }

    fn zone(&mut self, zone: Zone, is_full_name: bool) -> Parsed {
        (self.zone, self.has_zone_name) = (Some(zone), is_full_name);
        self.mark(ZONE)
    }

    fn julian(&mut self, day: i64) -> Parsed {
        self.is_julian = true;
        self.set_days(day - JULIAN_1970)
    }

    fn clock(&mut self, text: &str) -> Parsed {
        require(self.is_time || matches!(self.label.take(), None | Some(Keyword::Time)))?;
        self.clock = tokens::clock(text, false)?;
        let [hour, minute, second, us] = self.clock;
        in_range(self.is_time || checked_time(hour, minute, second, us).is_some())?;
        self.mark(TIME)
    }

    /// A date, the name of a zone, or a number with a negative offset.
    fn compound(&mut self, text: &str, may_date_time: bool) -> Parsed {
        let label = self.label.take_if(|_| !self.is_time);
        let is_date = if self.is_time { may_date_time } else { !self.has(MONTH | DAY) };
        match label {
            None if is_date => self.date(text),
            None if !text.starts_with(|c: char| c.is_ascii_digit()) => self.zone(Zone::named(text)?, true),
            None | Some(Keyword::Time) => {
                require(!self.has(TIME))?;
                let (digits, offset) = text.split_at(text.find('-').ok_or(Fault::Syntax)?);
                self.offset(tokens::offset(offset)?)?;
                self.concatenated(digits, !self.is_time)
            }
            Some(Keyword::Label(Unit::Julian)) => {
                let mut text = Scanner(text);
                let day = text.int()?;
                self.offset(tokens::offset(text.0)?)?;
                self.julian(day)?;
                self.mark(TIME)
            }
            Some(_) => Err(Fault::Syntax),
        }
    }

    /// A date in one token. The name of a month counts before the numbers.
    fn date(&mut self, text: &str) -> Parsed {
        let (mut text, mut numbers, mut has_month_name) = (Scanner(text), Vec::new(), false);
        while !text.is_empty() {
            text.take(|c| !c.is_ascii_alphanumeric());
            match text.digits() {
                "" => {
                    let word = text.take(|c| c.is_ascii_alphabetic());
                    let Some(Keyword::Month(month)) = Keyword::named(word) else { return Err(Fault::Syntax) };
                    self.set(MONTH, month)?;
                    has_month_name = true;
                }
                digits => numbers.push(digits),
            }
            text.advance();
        }
        numbers.into_iter().try_for_each(|digits| self.positional(digits, has_month_name))?;
        require(self.seen & !ZONE == DATE && (self.zone.is_none() || self.has_zone_name))
    }

    fn number(&mut self, text: &str, may_date_time: bool) -> Parsed {
        if let Some(label) = self.label.take() {
            return self.labelled(label, text);
        }
        let may_be_date = if self.is_time { may_date_time } else { self.lacks(DATE) };
        match text.find('.') {
            Some(_) if may_be_date => self.date(text),
            Some(3..) => self.concatenated(text, false),
            _ if self.is_time => self.concatenated(text, false),
            _ if text.len() >= 6 && (self.lacks(DATE) || self.lacks(TIME)) => self.concatenated(text, true),
            _ => self.positional(text, self.has_month_name),
        }
    }

    fn labelled(&mut self, label: Keyword, text: &str) -> Parsed {
        let mut rest = Scanner(text);
        let value = rest.int()?;
        self.constant = None;
        let Keyword::Label(unit) = label else { return self.concatenated(text, false) };
        match unit {
            Unit::Year => self.set(YEAR, value),
            Unit::Month if !self.has(MONTH | HOUR) => self.set(MONTH, value),
            Unit::Day => self.set(DAY, value),
            Unit::Hour => self.set(HOUR, value),
            Unit::Minute | Unit::Month => self.set(MINUTE, value),
            Unit::Second => self.set(SECOND, value),
            Unit::Julian => self.julian(value),
            _ => Err(Fault::Syntax),
        }?;
        match unit {
            _ if rest.is_empty() => Ok(()),
            Unit::Second => self.set(FRACTION, rest.micros()?),
            Unit::Julian => self.set_time((rest.fraction()? * calendar::DAY as f64) as i64),
            _ => Err(Fault::Syntax),
        }
    }

    /// Fields without separators: `19990108`, `040506.7` or `0405`.
    fn concatenated(&mut self, text: &str, may_be_date: bool) -> Parsed {
        let (digits, fraction) = text.split_at(text.find('.').unwrap_or(text.len()));
        let pair = |start: usize| Scanner(digits.get(start..start + 2).unwrap_or_default()).int();
        if !fraction.is_empty() {
            self.clock[3] = Scanner(fraction).micros()?;
        } else if may_be_date && !self.has(DATE) && digits.len() >= 6 {
            let end = digits.len() - "mmdd".len();
            // An excessive year fails later, so that a syntax error takes precedence.
            let year = Scanner(&digits[..end]).int().unwrap_or(i32::MAX.into());
            (self.year, self.month, self.day) = (year, pair(end)?, pair(end + 2)?);
            self.has_short_year = end == 2;
            return self.mark(DATE);
        }
        require(matches!(digits.len(), 4 | 6))?;
        self.clock = [pair(0)?, pair(2)?, pair(4)?, self.clock[3]];
        self.mark(TIME)
    }

    /// A number whose meaning follows from the fields before it.
    fn positional(&mut self, text: &str, has_month_name: bool) -> Parsed {
        require(!text.starts_with('.'))?;
        let mut rest = Scanner(text);
        let value = rest.int()?;
        if !rest.is_empty() {
            self.clock[3] = rest.micros()?;
        }
        let is_long = text.len() > 2;
        let suggests_year = is_long || self.order == DateOrder::Ymd;
        let field = match (self.has(YEAR), self.has(MONTH), self.has(DAY)) {
            (true, false, false) if text.len() == 3 && (1..=366).contains(&value) => {
                self.day_of_year = Some(value);
                return self.mark(MONTH | DAY);
            }
            (true, true, false) if has_month_name && is_long && self.has_short_year => {
                self.has_short_year = false;
                let day = std::mem::replace(&mut self.year, value);
                return self.set(DAY, day);
            }
            (false, false, false) if suggests_year => YEAR,
            (false, false, false) if self.order == DateOrder::Dmy => DAY,
            (false, true, false) if has_month_name && suggests_year => YEAR,
            (true, false, true) => return Err(Fault::Syntax),
            (_, false, _) => MONTH,
            (_, true, false) => DAY,
            (false, true, true) => YEAR,
            (true, true, true) => return self.concatenated(text, false),
        };
        self.has_short_year |= field == YEAR && !is_long;
        self.set(field, value)
    }

    fn word(&mut self, word: &str, next: Option<Shape>, context: &Context) -> Parsed {
        match (abbreviations::zone(word), Keyword::named(word)) {
            (Some(Zone::Fixed(offset, _)), _) => {
                self.mark(if abbreviations::is_daylight(word) { DAYLIGHT } else { 0 })?;
                self.offset(offset)
            }
            (Some(zone), _) => self.zone(zone, false),
            (None, Some(Keyword::Time)) => {
                self.label = Some(Keyword::Time);
                require(
                    (self.is_time || self.has(DATE))
                        && matches!(next, Some(Shape::Number | Shape::Clock | Shape::Compound)),
                )
            }
            (None, Some(keyword)) => self.keyword(keyword, context),
            (None, None) => self.zone(Zone::named(word).map_err(|_| Fault::Syntax)?, true),
        }
    }

    fn keyword(&mut self, keyword: Keyword, context: &Context) -> Parsed {
        let zone = &context.style.time.zone;
        let now = || current(context.transaction_us).inspect(|_| context.has_read_time.store(true, Relaxed));
        match keyword {
            Keyword::Noise => Ok(()),
            Keyword::Label(_) | Keyword::Time => {
                self.label = Some(keyword);
                Ok(())
            }
            Keyword::Midnight => self.set_time(0).and_then(|()| self.offset(0)),
            Keyword::Meridiem(hour) => self.mark(MERIDIEM).map(|()| self.meridiem = Some(hour)),
            Keyword::Era { is_bc } => self.mark(ERA).map(|()| self.is_bc = is_bc),
            Keyword::Daylight => {
                self.mark(DAYLIGHT).map(|()| self.offset = self.offset.map(|offset| offset + 3600))
            }
            Keyword::Now if self.is_time => self.set_time(zone.local(now()?).time),
            _ if self.is_time => Err(Fault::Syntax),
            Keyword::Now => {
                let local = zone.local(now()?);
                self.set_days(local.days)?;
                self.set_time(local.time)?;
                self.offset(zone.offset(now()?))
            }
            Keyword::Relative(days) => self.set_days(zone.local(now()?).days + days),
            Keyword::Constant(timestamp) => self.mark(CONSTANT).map(|()| self.constant = Some(timestamp)),
            Keyword::Weekday => self.mark(WEEKDAY),
            Keyword::Month(month) => {
                // A number that was taken for the month turns out to be the day.
                if self.has(MONTH) && !self.has_month_name && (1..=31).contains(&self.month) {
                    self.set(DAY, self.month)?;
                    self.seen &= !MONTH;
                }
                self.has_month_name = true;
                self.set(MONTH, month)
            }
        }
    }

    /// Checks the fields of the date. None if one is missing.
    fn days(&self) -> Parsed<Option<i64>> {
        let year = match self.year {
            year if self.is_julian || self.lacks(YEAR) => year,
            year if self.has_short_year && !self.is_bc => year + if year < 70 { 2000 } else { 1900 },
            ..=0 => return Err(Fault::Range),
            year if self.is_bc => 1 - year,
            year => year,
        };
        if let Some(day) = self.day_of_year {
            return Ok(Some(calendar::date(days_of(year, 1, day)).map_err(|_| wraps())?.into()));
        }
        in_range(self.lacks(MONTH) || (1..=12).contains(&self.month))?;
        in_range(self.lacks(DAY) || (1..=31).contains(&self.day))?;
        self.has(DATE).then(|| checked_days(year, self.month, self.day).ok_or(Fault::Range)).transpose()
    }

    fn finish(self) -> Parsed<Reading> {
        let days = self.days()?;
        let [mut hour, minute, second, us] = self.clock;
        if let Some(first) = self.meridiem {
            in_range(hour <= 12)?;
            hour = hour % 12 + first;
        }
        if let Some(timestamp) = self.constant {
            return Ok(Reading::Constant(timestamp));
        }
        if self.is_time {
            in_range(checked_time(hour, minute, second, us).is_some())?;
            let is_fixed = self.offset.is_some() || self.zone.as_ref().is_some_and(Zone::is_fixed);
            require(
                self.has(TIME) && (is_fixed || self.has(DATE) || (self.lacks(DATE) && !self.has_zone_name)),
            )?;
        }
        require((self.is_time || self.has(DATE)) && (self.lacks(DAYLIGHT) || self.offset.is_some()))?;
        let seconds = i32::try_from((hour * 60 + minute) * 60 + second).map_err(|_| wraps())?;
        let local =
            Local { days: days.unwrap_or_default(), time: i64::from(seconds) * calendar::SECOND + us };
        Ok(Reading::Local(local, self.offset.map(Zone::fixed).or(self.zone)))
    }
}
