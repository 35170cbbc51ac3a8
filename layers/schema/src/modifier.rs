//! Type modifiers, such as the length of `varchar(20)`. They are encoded as PostgreSQL's `atttypmod`.

use crate::column::{Column, Type};
use crate::datum::{DAY_US, Datum, SECOND_US};
use crate::limits::{DIGITS_MAX, LENGTH_MAX, PRECISION_MAX};
use crate::numeric::Numeric;

/// What the modifiers of strings and numbers add to their value.
const HEADER: i64 = 4;
/// The bits of a modifier that hold the scale of a `numeric`.
const SCALE_MASK: i64 = 0x7FF;
/// The fields of an interval, each with its bit in the upper half of a modifier.
const FIELDS: [(&str, u8); 6] =
    [("year", 2), ("month", 1), ("day", 3), ("hour", 10), ("minute", 11), ("second", 12)];
const ALL_FIELDS: i64 = 0x7FFF;
const ANY_PRECISION: i64 = 0xFFFF;
const SECOND_DIGITS: i64 = 6;

impl Type {
    /// The type and modifier of a name with arguments, such as `varchar(20)`. None if the type takes no arguments.
    #[must_use]
    pub fn with_arguments(&self, arguments: &[i64]) -> Option<Result<(Self, Option<i32>), String>> {
        let wrong = |form: &str| Some(Err(format!("the modifier of type {self} is invalid: give {form}")));
        let modifier = match (self, arguments) {
            (_, []) => return Some(Ok((self.clone(), None))),
            (Self::Varchar | Self::Char, [length @ 1..=LENGTH_MAX]) => length + HEADER,
            (Self::Varchar | Self::Char, _) => return wrong(&format!("a length of 1 to {LENGTH_MAX}")),
            (Self::Numeric, &[digits]) => return self.with_arguments(&[digits, 0]),
            (Self::Numeric, &[digits @ 1..=PRECISION_MAX, scale])
                if scale.saturating_abs() <= PRECISION_MAX =>
            {
                if digits <= DIGITS_MAX.into() && (0..=digits).contains(&scale) {
                    return Some(Ok((Self::Decimal(digits as u8, scale as u8), None)));
                }
                ((digits << 16) | (scale & SCALE_MASK)) + HEADER
            }
            (Self::Numeric, _) => {
                return wrong(&format!("1 to {PRECISION_MAX} digits, and a scale within ±{PRECISION_MAX}"));
            }
            (Self::Time | Self::Timestamp | Self::Timestamptz, &[digits @ (0..)]) => {
                digits.min(SECOND_DIGITS)
            }
            (Self::Interval, &[digits @ (0..)]) => (ALL_FIELDS << 16) | digits.min(SECOND_DIGITS),
            (Self::Time | Self::Timestamp | Self::Timestamptz | Self::Interval, _) => {
                return wrong(&format!("a precision of 0 to {SECOND_DIGITS}"));
            }
            _ => return None,
        };
        Some(Ok((self.clone(), Some(modifier as i32))))
    }

    /// The modifier of `interval FIRST to LAST(precision)`.
    ///
    /// # Errors
    /// If SQL has no such interval.
    pub fn interval_modifier(first: &str, last: &str, precision: Option<i64>) -> Result<i32, String> {
        let place = |name| FIELDS.iter().position(|field| field.0 == name);
        let fields = match (place(first), place(last), precision) {
            (Some(first @ ..2), Some(last @ ..2), None)
            | (Some(first @ 2..), Some(last), None)
            | (Some(first @ 2..), Some(last @ 5), Some(0..))
                if first <= last =>
            {
                &FIELDS[first..=last]
            }
            _ => {
                return Err(
                    "the fields of the interval are invalid: give some such as day to second(3)".to_owned()
                );
            }
        };
        let mask: i64 = fields.iter().map(|(_, bit)| 1 << bit).sum();
        Ok(((mask << 16) | precision.map_or(ANY_PRECISION, |digits| digits.min(SECOND_DIGITS))) as i32)
    }

    /// What follows its name in a declaration, such as `(20)`.
    #[must_use]
    pub fn modifier_text(&self, modifier: i32) -> String {
        let modifier = i64::from(modifier);
        match self.element() {
            Self::Varchar | Self::Char => format!("({})", modifier - HEADER),
            Self::Numeric | Self::Decimal(..) => {
                let (precision, scale) = digits(modifier);
                format!("({precision},{scale})")
            }
            Self::Interval => {
                let (fields, precision) = interval_parts(modifier);
                let fields = match fields[..] {
                    [] => String::new(),
                    [only] => format!(" {only}"),
                    [first, .., last] => format!(" {first} to {last}"),
                };
                fields + &precision.map(|digits| format!("({digits})")).unwrap_or_default()
            }
            _ => format!("({modifier})"),
        }
    }
}

impl Column {
    /// Its type and modifier, as a declaration has them.
    #[must_use]
    pub fn declared_type(&self) -> String {
        let (mut text, name_bytes) = (self.kind.to_string(), self.kind.element().to_string().len());
        match self.modifier {
            Some(modifier) => text.insert_str(name_bytes, &self.kind.modifier_text(modifier)),
            // `char` alone has the length 1.
            None if *self.kind.element() == Type::Char => text.replace_range(..name_bytes, "bpchar"),
            None => {}
        }
        text
    }
}

pub(crate) fn interval_fields() -> impl Iterator<Item = &'static str> {
    FIELDS.into_iter().map(|(name, _)| name)
}

/// The precision and the scale of a `numeric`. The scale has a sign.
fn digits(modifier: i64) -> (i32, i32) {
    let (precision, scale) = ((modifier - HEADER) >> 16, (modifier - HEADER) & SCALE_MASK);
    (precision as i32, if scale > SCALE_MASK / 2 { scale | !SCALE_MASK } else { scale } as i32)
}

/// The fields and the precision that an interval is restricted to.
fn interval_parts(modifier: i64) -> (Vec<&'static str>, Option<i64>) {
    let (mask, precision) = (modifier >> 16, modifier & ANY_PRECISION);
    let fields = FIELDS.iter().filter(|(_, bit)| mask != ALL_FIELDS && mask & (1 << bit) != 0);
    (fields.map(|(name, _)| *name).collect(), (precision != ANY_PRECISION).then_some(precision))
}

/// A single value as a column with this modifier has it: padded with spaces or zeros. None if something would be lost.
pub(crate) fn fitted<'a>(value: Datum<'a>, kind: &Type, modifier: Option<i32>) -> Option<Datum<'a>> {
    let Some(modifier) = modifier.map(i64::from) else { return Some(value) };
    let has_digits =
        |us: i64, digits: i64| us % 10_i64.pow((SECOND_DIGITS - digits.clamp(0, SECOND_DIGITS)) as u32) == 0;
    let fits = match (&value, kind) {
        (Datum::Text(text), Type::Numeric) if text != "NaN" => {
            let (precision, scale) = digits(modifier);
            return Some(Datum::Text(Numeric::parse(text)?.exactly(precision, scale)?.to_string().into()));
        }
        (Datum::Text(text), Type::Varchar | Type::Char) => {
            let room = usize::try_from((modifier - HEADER).min(LENGTH_MAX))
                .ok()?
                .checked_sub(text.chars().count())?;
            if room > 0 && *kind == Type::Char {
                return Some(Datum::Text(format!("{text}{}", " ".repeat(room)).into()));
            }
            true
        }
        (Datum::Timestamp(i64::MIN | i64::MAX), _) => true,
        (Datum::Time(us) | Datum::Timestamp(us), _) => has_digits(*us, modifier),
        (&Datum::Interval(months, days, us), _) => {
            let (fields, precision) = interval_parts(modifier);
            match fields.last().copied() {
                Some("year") => (months % 12, days, us) == (0, 0, 0),
                Some("month") => (days, us) == (0, 0),
                Some("day") => us == 0,
                Some("hour") => us % (DAY_US / 24) == 0,
                Some("minute") => us % (60 * SECOND_US) == 0,
                _ => precision.is_none_or(|digits| has_digits(us, digits)),
            }
        }
        _ => true,
    };
    fits.then_some(value)
}
