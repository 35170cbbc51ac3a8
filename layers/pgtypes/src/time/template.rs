//! Splits the templates of `to_char`, `to_date` and `to_timestamp` into patterns and literal characters.

use super::tokens::Scanner;
use crate::values::is_space;

pub const ROMAN_MONTHS: [&str; 12] =
    ["I", "II", "III", "IV", "V", "VI", "VII", "VIII", "IX", "X", "XI", "XII"];

/// A field that is written in digits. A parameter is their count.
#[derive(Clone, Copy, PartialEq)]
pub enum Number {
    Century,
    Year(usize),
    YearWithComma,
    Quarter,
    Month,
    Week,
    WeekOfMonth,
    DayOfYear,
    Day,
    Weekday,
    Julian,
    IsoYear(usize),
    IsoWeek,
    IsoDayOfYear,
    IsoWeekday,
    Hour12,
    Hour24,
    Minute,
    Second,
    SecondOfDay(usize),
    Millisecond,
    Microsecond,
    Fraction(usize),
}

impl Number {
    /// Its digits where no separator ends it.
    pub fn width(self) -> usize {
        match self {
            Self::Year(digits)
            | Self::IsoYear(digits)
            | Self::SecondOfDay(digits)
            | Self::Fraction(digits) => digits,
            Self::Quarter | Self::WeekOfMonth | Self::Weekday | Self::IsoWeekday | Self::Julian => 1,
            Self::DayOfYear | Self::IsoDayOfYear | Self::Millisecond => 3,
            Self::Microsecond => 6,
            _ => 2,
        }
    }
}

#[derive(Clone, Copy, PartialEq)]
pub enum Field {
    Number(Number),
    /// With the greatest length of the name.
    MonthName(usize),
    DayName(usize),
    RomanMonth,
    Era(&'static [&'static str; 2]),
    Meridiem(&'static [&'static str; 2]),
    ZoneName,
    ZoneHour,
    ZoneMinute,
    Offset,
    /// `FX`: from here on, input has one character for each literal.
    Exact,
}

/// The field of a pattern in upper case.
fn field(name: &[u8]) -> Option<Field> {
    Some(match name {
        b"CC" => Field::Number(Number::Century),
        b"Y" | b"YY" | b"YYY" | b"YYYY" => Field::Number(Number::Year(name.len())),
        b"Y,YYY" => Field::Number(Number::YearWithComma),
        b"Q" => Field::Number(Number::Quarter),
        b"MM" => Field::Number(Number::Month),
        b"WW" => Field::Number(Number::Week),
        b"W" => Field::Number(Number::WeekOfMonth),
        b"DDD" => Field::Number(Number::DayOfYear),
        b"DD" => Field::Number(Number::Day),
        b"D" => Field::Number(Number::Weekday),
        b"J" => Field::Number(Number::Julian),
        b"I" | b"IY" | b"IYY" | b"IYYY" => Field::Number(Number::IsoYear(name.len())),
        b"IW" => Field::Number(Number::IsoWeek),
        b"IDDD" => Field::Number(Number::IsoDayOfYear),
        b"ID" => Field::Number(Number::IsoWeekday),
        b"HH" | b"HH12" => Field::Number(Number::Hour12),
        b"HH24" => Field::Number(Number::Hour24),
        b"MI" => Field::Number(Number::Minute),
        b"SS" => Field::Number(Number::Second),
        b"SSSS" | b"SSSSS" => Field::Number(Number::SecondOfDay(name.len())),
        b"MS" => Field::Number(Number::Millisecond),
        b"US" => Field::Number(Number::Microsecond),
        [b'F', b'F', digit @ b'1'..=b'6'] => Field::Number(Number::Fraction((digit - b'0').into())),
        b"MONTH" => Field::MonthName(9),
        b"MON" => Field::MonthName(3),
        b"DAY" => Field::DayName(9),
        b"DY" => Field::DayName(3),
        b"RM" => Field::RomanMonth,
        b"AD" | b"BC" => Field::Era(&["AD", "BC"]),
        b"A.D." | b"B.C." => Field::Era(&["A.D.", "B.C."]),
        b"AM" | b"PM" => Field::Meridiem(&["AM", "PM"]),
        b"A.M." | b"P.M." => Field::Meridiem(&["A.M.", "P.M."]),
        b"TZ" => Field::ZoneName,
        b"TZH" => Field::ZoneHour,
        b"TZM" => Field::ZoneMinute,
        b"OF" => Field::Offset,
        b"FX" => Field::Exact,
        _ => return None,
    })
}

#[derive(Clone, Copy, PartialEq)]
pub enum Case {
    Upper,
    Lower,
    Capitalized,
}

#[derive(Clone, Copy)]
pub struct Pattern {
    pub field: Field,
    pub case: Case,
    /// `FM`.
    pub is_unpadded: bool,
    /// `TM`.
    pub is_translated: bool,
    /// `TH` or `th`.
    pub ordinal: Option<Case>,
}

#[derive(Clone, Copy)]
pub enum Node {
    Pattern(Pattern),
    /// A space or punctuation outside quotes.
    Separator(char),
    Literal(char),
}

pub fn is_separator(c: char) -> bool {
    is_space(c) || c.is_ascii_punctuation()
}

/// The nodes of a template.
pub struct Nodes<'a> {
    text: Scanner<'a>,
    is_quoted: bool,
}

impl<'a> Nodes<'a> {
    pub fn new(template: &'a str) -> Self {
        Self { text: Scanner(template), is_quoted: false }
    }

    fn eat(&mut self, prefix: &str) -> bool {
        self.text.0.strip_prefix(prefix).map(|rest| self.text.0 = rest).is_some()
    }

    /// The longest pattern in one case. Names may also be capitalized.
    fn field(&mut self) -> Option<(Field, Case)> {
        self.text.peek().filter(char::is_ascii_alphabetic)?;
        let mut upper = [0; "MONTH".len()];
        upper
            .iter_mut()
            .zip(self.text.0.bytes())
            .for_each(|(upper, byte)| *upper = byte.to_ascii_uppercase());
        (1..=upper.len()).rev().find_map(|length| {
            let field = field(&upper[..length])?;
            let (name, rest) = self.text.0.split_at_checked(length)?;
            let case = match (name.rfind(char::is_uppercase), field) {
                (None, _) => Case::Lower,
                (Some(0), Field::MonthName(_) | Field::DayName(_)) => Case::Capitalized,
                _ if name.contains(char::is_lowercase) => return None,
                _ => Case::Upper,
            };
            self.text.0 = rest;
            Some((field, case))
        })
    }

    /// A prefix is consumed even if no pattern follows it.
    fn pattern(&mut self) -> Option<Pattern> {
        let is_unpadded = self.eat("FM") || self.eat("fm");
        let is_translated = !is_unpadded && (self.eat("TM") || self.eat("tm"));
        let (field, case) = self.field()?;
        let suffixes = [("TH", Some(Case::Upper)), ("th", Some(Case::Lower)), ("SP", None)];
        let ordinal = suffixes.into_iter().find(|suffix| self.eat(suffix.0)).and_then(|suffix| suffix.1);
        Some(Pattern { field, case, is_unpadded, is_translated, ordinal })
    }
}

impl Iterator for Nodes<'_> {
    type Item = Node;

    fn next(&mut self) -> Option<Node> {
        loop {
            if !self.is_quoted
                && let Some(pattern) = self.pattern()
            {
                return Some(Node::Pattern(pattern));
            }
            return Some(match self.text.advance()? {
                '"' => {
                    self.is_quoted = !self.is_quoted;
                    continue;
                }
                '\\' if self.is_quoted => Node::Literal(self.text.advance().unwrap_or('\\')),
                '\\' if self.text.eat('"') => Node::Separator('"'),
                c if !self.is_quoted && is_separator(c) => Node::Separator(c),
                c => Node::Literal(c),
            });
        }
    }
}
