//! Splits date and time input into tokens, and reads those whose meaning does not depend on their position.

use super::calendar::{MONTHS, SECOND, WEEKDAYS};
use super::units::Unit;
use crate::Error;
use crate::values::is_space;
use ebla_schema::Type;

/// PostgreSQL takes no input with more tokens.
const TOKENS: usize = 25;
/// The hours of the largest offset in input.
pub const OFFSET_HOURS: i64 = 15;

/// Why input is invalid.
#[derive(Debug)]
pub enum Fault {
    Syntax,
    Range,
    Offset,
    Other(Error),
}

pub type Parsed<T = ()> = Result<T, Fault>;

impl From<Error> for Fault {
    fn from(error: Error) -> Self {
        Self::Other(error)
    }
}

impl Fault {
    pub fn error(self, text: &str, kind: &Type) -> Error {
        let range = |state, what| {
            Error::new(state, format!("{what} out of range in \"{text:.100}\": correct the value"))
        };
        match (self, kind) {
            (Self::Syntax, Type::Interval) => {
                Error::syntax("22007", text, kind, "an interval such as 1 day 02:30")
            }
            (Self::Syntax, Type::Time) => Error::syntax("22007", text, kind, "a time such as 23:59:00"),
            (Self::Syntax, Type::Date) => Error::syntax("22007", text, kind, "a date such as 2024-12-31"),
            (Self::Syntax, _) => Error::syntax("22007", text, kind, "a time such as 2024-12-31 23:59:00"),
            (Self::Range, Type::Interval) => range("22015", "interval field value"),
            (Self::Range, _) => range("22008", "date/time field value"),
            (Self::Offset, _) => range("22009", "time zone displacement"),
            (Self::Other(error), _) => error,
        }
    }
}

pub fn require(is_well_formed: bool) -> Parsed {
    if is_well_formed { Ok(()) } else { Err(Fault::Syntax) }
}

pub fn in_range(fits: bool) -> Parsed {
    if fits { Ok(()) } else { Err(Fault::Range) }
}

/// The unread rest of a text.
#[derive(Clone, Copy)]
pub struct Scanner<'a>(pub &'a str);

impl<'a> Scanner<'a> {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn peek(&self) -> Option<char> {
        self.0.chars().next()
    }

    pub fn advance_if(&mut self, test: impl Fn(char) -> bool) -> Option<char> {
        self.peek().filter(|c| test(*c)).inspect(|c| self.0 = &self.0[c.len_utf8()..])
    }

    pub fn advance(&mut self) -> Option<char> {
        self.advance_if(|_| true)
    }

    /// Skips a character in either case.
    pub fn eat(&mut self, wanted: char) -> bool {
        self.advance_if(|c| c.eq_ignore_ascii_case(&wanted)).is_some()
    }

    pub fn take(&mut self, test: impl Fn(char) -> bool) -> &'a str {
        let start = *self;
        self.0 = self.0.trim_start_matches(test);
        self.since(start)
    }

    pub fn since(&self, start: Self) -> &'a str {
        &start.0[..start.0.len() - self.0.len()]
    }

    pub fn digits(&mut self) -> &'a str {
        self.take(|c| c.is_ascii_digit())
    }

    pub fn sign(&mut self) -> i64 {
        if self.advance_if(|c| matches!(c, '+' | '-')) == Some('-') { -1 } else { 1 }
    }

    /// A signed number. Without digits it is 0, and nothing is consumed.
    pub fn long(&mut self) -> Parsed<i64> {
        let start = *self;
        self.sign();
        if self.digits().is_empty() {
            *self = start;
            return Ok(0);
        }
        self.since(start).parse().map_err(|_| Fault::Range)
    }

    /// The same within 32 bits.
    pub fn int(&mut self) -> Parsed<i64> {
        i32::try_from(self.long()?).map(i64::from).map_err(|_| Fault::Range)
    }

    /// The whole rest, which is empty or begins with a decimal point.
    pub fn fraction(self) -> Parsed<f64> {
        if matches!(self.0, "" | ".") {
            return Ok(0.0);
        }
        self.0.parse().ok().filter(|_| self.0.starts_with('.')).ok_or(Fault::Syntax)
    }

    /// The same as a fraction of a second.
    pub fn micros(self) -> Parsed<i64> {
        Ok((self.fraction()? * SECOND as f64).round_ties_even() as i64)
    }
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Shape {
    /// Digits, perhaps with a decimal point.
    Number,
    /// Numbers with colons.
    Clock,
    /// Parts with other punctuation: a date, or the name of a zone.
    Compound,
    /// A sign before digits.
    Signed,
    /// Letters, perhaps after a sign.
    Word,
}

pub struct Token {
    pub shape: Shape,
    /// ASCII in lower case.
    pub text: String,
}

pub fn split(text: &str, kind: &Type) -> Parsed<Vec<Token>> {
    // PostgreSQL's limits on the bytes of all tokens, with one terminator each.
    let mut room: usize = match kind {
        Type::Date | Type::Time => 129,
        Type::Interval => 256,
        _ => 153,
    };
    let (mut text, mut tokens) = (Scanner(text), Vec::new());
    loop {
        text.take(|c| is_space(c) || (c.is_ascii_punctuation() && !matches!(c, '+' | '-' | '.')));
        if text.is_empty() {
            return Ok(tokens);
        }
        require(tokens.len() < TOKENS)?;
        let start = text;
        let shape = scan(&mut text)?;
        let chars = text.since(start).chars().filter(|c| !is_space(*c));
        let text: String = chars.take(room).map(|c| c.to_ascii_lowercase()).collect();
        room = room.checked_sub(text.len() + 1).ok_or(Fault::Syntax)?;
        tokens.push(Token { shape, text });
    }
}

fn scan(text: &mut Scanner<'_>) -> Parsed<Shape> {
    if !text.digits().is_empty() {
        return Ok(scan_after_digits(text));
    }
    if text.eat('.') {
        text.digits();
        return Ok(Shape::Number);
    }
    let is_signed = text.eat('+') || text.eat('-');
    text.take(is_space);
    if !text.digits().is_empty() {
        text.take(|c| matches!(c, '0'..='9' | ':' | '.' | '-'));
        return Ok(Shape::Signed);
    }
    let word = text.take(|c| c.is_ascii_alphabetic());
    require(!word.is_empty())?;
    let continues = match text.peek() {
        Some('-' | '/' | '.') => true,
        Some('+' | '0'..='9') => Keyword::named(&word.to_ascii_lowercase()).is_none(),
        _ => false,
    };
    if is_signed || !continues {
        return Ok(Shape::Word);
    }
    text.take(|c| c.is_ascii_alphanumeric() || "+-/_.:".contains(c));
    Ok(Shape::Compound)
}

fn scan_after_digits(text: &mut Scanner<'_>) -> Shape {
    if text.eat(':') {
        text.take(|c| matches!(c, '0'..='9' | ':' | '.'));
        return Shape::Clock;
    }
    let Some(separator) = text.advance_if(|c| matches!(c, '-' | '/' | '.')) else { return Shape::Number };
    if text.digits().is_empty() {
        text.take(|c| c.is_ascii_alphanumeric() || c == separator);
    } else if text.eat(separator) {
        text.take(|c| c.is_ascii_digit() || c == separator);
    } else if separator == '.' {
        return Shape::Number;
    }
    Shape::Compound
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Keyword {
    /// The timestamp of `epoch` or an infinity.
    Constant(i64),
    Now,
    /// Days after today.
    Relative(i64),
    Midnight,
    Month(i64),
    Weekday,
    /// The first hour of AM or PM.
    Meridiem(i64),
    Era {
        is_bc: bool,
    },
    Daylight,
    Label(Unit),
    /// The `T` of ISO 8601.
    Time,
    Noise,
}

impl Keyword {
    pub fn named(word: &str) -> Option<Self> {
        let is_word = |name: &&str| name.eq_ignore_ascii_case(word) || name[..3].eq_ignore_ascii_case(word);
        Some(match word {
            "epoch" => Self::Constant(0),
            "infinity" => Self::Constant(i64::MAX),
            "-infinity" => Self::Constant(i64::MIN),
            "now" => Self::Now,
            "yesterday" => Self::Relative(-1),
            "today" => Self::Relative(0),
            "tomorrow" => Self::Relative(1),
            "allballs" => Self::Midnight,
            "am" => Self::Meridiem(0),
            "pm" => Self::Meridiem(12),
            "ad" | "bc" => Self::Era { is_bc: word == "bc" },
            "dst" => Self::Daylight,
            "t" => Self::Time,
            "at" | "on" => Self::Noise,
            "sept" => Self::Month(9),
            "tues" | "weds" | "thur" | "thurs" => Self::Weekday,
            _ if WEEKDAYS.iter().any(is_word) => Self::Weekday,
            _ => match MONTHS.iter().position(is_word) {
                Some(index) => Self::Month(index as i64 + 1),
                None => Self::Label(Unit::label(word)?),
            },
        })
    }
}

/// Hours, minutes, seconds and microseconds. Two numbers with a fraction are always minutes and seconds.
pub fn clock(text: &str, prefers_minutes: bool) -> Parsed<[i64; 4]> {
    let mut text = Scanner(text);
    let first = text.long()?;
    require(text.eat(':'))?;
    let second = text.int()?;
    let parts = if text.eat(':') {
        [first, second, text.int()?, text.micros()?]
    } else if prefers_minutes || !text.is_empty() {
        [0, first, second, text.micros()?]
    } else {
        [first, second, 0, 0]
    };
    in_range((0..60).contains(&parts[1]) && (0..=60).contains(&parts[2]))?;
    Ok(parts)
}

/// The seconds of an offset such as `+02`, `-0330` or `+05:45:10`.
pub fn offset(token: &str) -> Parsed<i64> {
    require(token.starts_with(['+', '-']))?;
    let text = &mut Scanner(token);
    let number = |text: &mut Scanner<'_>| text.int().map_err(|_| Fault::Offset);
    let (sign, first) = (text.sign(), number(text)?);
    let (hours, minutes, seconds) = if text.eat(':') {
        (first, number(text)?, if text.eat(':') { number(text)? } else { 0 })
    } else if text.is_empty() && token.len() > "+hh".len() {
        (first / 100, first % 100, 0)
    } else {
        (first, 0, 0)
    };
    if !((0..=OFFSET_HOURS).contains(&hours) && (0..60).contains(&minutes) && (0..60).contains(&seconds)) {
        return Err(Fault::Offset);
    }
    require(text.is_empty())?;
    Ok(sign * ((hours * 60 + minutes) * 60 + seconds))
}
