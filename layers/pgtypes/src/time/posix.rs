//! POSIX time zone specifications, such as `GMT-02:00` and `CET-1CEST,M3.5.0,M10.5.0/3`. They count hours westward.

use super::calendar::{DAY_SECONDS, civil, days_of, month_length, weekday};
use super::tokens::Scanner;
use super::zone::Zone;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// The rules of the United States apply if none are given.
const DEFAULT_RULES: &str = ",M3.2.0,M11.1.0";
const HOUR_SECONDS: i64 = 3600;
/// The longest specification in PostgreSQL.
const NAME_BYTES: usize = 255;

#[derive(PartialEq, Debug)]
pub struct Season {
    pub name: String,
    pub offset: i64,
    /// The day and the local second at which it ends.
    end: (Day, i64),
}

#[derive(PartialEq, Debug)]
enum Day {
    /// Week 5 is the last one.
    InMonth { month: i64, week: i64, day: i64 },
    /// From 1, without the leap day.
    Julian(i64),
    /// From 0.
    Ordinal(i64),
}

impl Season {
    fn end_in(&self, year: i64) -> i64 {
        let days = match self.end.0 {
            Day::InMonth { month, week, day } => {
                let first = days_of(year, month, 1);
                let later = (day - weekday(first)).rem_euclid(7) + (week - 1) * 7;
                first + if later < month_length(year, month) { later } else { later - 7 }
            }
            Day::Julian(day) => {
                let (_, month, day) = civil(day - 1);
                days_of(year, month, day)
            }
            Day::Ordinal(day) => days_of(year, 1, day + 1),
        };
        days * DAY_SECONDS + self.end.1 - self.offset
    }
}

#[derive(PartialEq, Debug)]
pub struct Seasons {
    standard: Season,
    daylight: Season,
}

impl Seasons {
    pub fn at(&self, second: i64) -> &Season {
        let (year, ..) = civil((second + self.standard.offset).div_euclid(DAY_SECONDS));
        let (start, end) = (self.standard.end_in(year), self.daylight.end_in(year));
        let is_daylight =
            if start <= end { (start..end).contains(&second) } else { !(end..start).contains(&second) };
        if is_daylight { &self.daylight } else { &self.standard }
    }
}

pub fn parse(text: &str) -> Option<Zone> {
    let text = &mut (text.len() <= NAME_BYTES).then_some(Scanner(text))?;
    let (name, offset) = (abbreviation(text)?, -seconds(text)?);
    if text.is_empty() {
        return Some(Zone::Fixed(offset, name.into()));
    }
    let summer_name = abbreviation(text).filter(|name| !name.is_empty())?;
    let summer_offset =
        if matches!(text.peek(), None | Some(',')) { offset + HOUR_SECONDS } else { -seconds(text)? };
    if text.is_empty() {
        text.0 = DEFAULT_RULES;
    }
    let standard = Season { name, offset, end: rule(text)? };
    let daylight = Season { name: summer_name, offset: summer_offset, end: rule(text)? };
    text.is_empty().then(|| Zone::Seasonal(Arc::new(Seasons { standard, daylight })))
}

fn abbreviation(text: &mut Scanner<'_>) -> Option<String> {
    if text.eat('<') {
        let name = text.take(|c| c != '>');
        return text.eat('>').then(|| name.to_ascii_uppercase());
    }
    Some(text.take(|c| !matches!(c, '0'..='9' | ',' | '+' | '-')).to_ascii_uppercase())
}

fn number(text: &mut Scanner<'_>, range: RangeInclusive<i64>) -> Option<i64> {
    text.digits().parse().ok().filter(|number| range.contains(number))
}

fn seconds(text: &mut Scanner<'_>) -> Option<i64> {
    let sign = text.sign();
    let hours = number(text, 0..=7 * 24 - 1)?;
    let minutes = if text.eat(':') { number(text, 0..=59)? } else { 0 };
    let seconds = if text.eat(':') { number(text, 0..=60)? } else { 0 };
    Some(sign * (hours * HOUR_SECONDS + minutes * 60 + seconds))
}

fn rule(text: &mut Scanner<'_>) -> Option<(Day, i64)> {
    text.eat(',').then_some(())?;
    let day = if text.eat('M') {
        let month = number(text, 1..=12).filter(|_| text.eat('.'))?;
        let week = number(text, 1..=5).filter(|_| text.eat('.'))?;
        Day::InMonth { month, week, day: number(text, 0..=6)? }
    } else if text.eat('J') {
        Day::Julian(number(text, 1..=365)?)
    } else {
        Day::Ordinal(number(text, 0..=365)?)
    };
    Some((day, if text.eat('/') { seconds(text)? } else { 2 * HOUR_SECONDS }))
}
