//! The decimal digits of a `numeric`: its text, its sort key, and conversion to and from floats.

use super::numeric::{FRACTION_DIGITS, Numeric, Units, WHOLE_DIGITS, power_of_ten};
use super::{float_text, malformed, out_of_range, split_digits, split_sign};
use crate::Result;
use crate::values::is_space;
use ebla_schema::Type;
use num_bigint::BigInt;
use std::fmt::{self, Display, Write};

/// This many digits always fit 128 bits.
const SMALL_DIGITS: usize = 38;
/// An exponent of this size overflows, even for zero.
const HUGE_EXPONENT: i64 = i32::MAX as i64 / 2;

/// The first byte of a sort key.
enum Rank {
    NegativeInfinity,
    Negative,
    Zero,
    Positive,
    Infinity,
    NaN,
}

/// The text of a `numeric`, checked and split. Converting digits to binary and back takes more than linear time, so
/// input and sort keys do without it.
pub(super) enum Numeral<'a> {
    /// NaN or an infinity.
    Special(f64),
    /// The digits have no leading zeros. A negative scale appends zeros.
    Finite { is_negative: bool, digits: [&'a str; 2], scale: i32 },
}

impl<'a> Numeral<'a> {
    pub(super) fn parse(text: &'a str) -> Result<Self> {
        let malformed = || malformed(text, &Type::Numeric);
        let trimmed = text.trim_matches(is_space);
        let (is_negative, rest) = split_sign(trimmed);
        let (whole, rest) = split_digits(rest);
        let (fraction, rest) = rest.strip_prefix('.').map_or(("", rest), split_digits);
        if whole.is_empty() && fraction.is_empty() {
            let word = trimmed.parse().ok().filter(|value: &f64| !value.is_nan() || rest == trimmed);
            return word.map(Self::Special).ok_or_else(malformed);
        }
        let (exponent, rest) = split_exponent(rest);
        if exponent.abs() >= HUGE_EXPONENT {
            return Err(out_of_range(&Type::Numeric));
        }
        if !rest.is_empty() {
            return Err(malformed());
        }
        let digits = match whole.trim_start_matches('0') {
            "" => ["", fraction.trim_start_matches('0')],
            whole => [whole, fraction],
        };
        let (count, scale) = ((digits[0].len() + digits[1].len()) as i64, fraction.len() as i64 - exponent);
        let scale = if count == 0 { scale.max(0) } else { scale };
        if scale > FRACTION_DIGITS.into() || count - scale > WHOLE_DIGITS.into() {
            return Err(out_of_range(&Type::Numeric));
        }
        Ok(Self::Finite { is_negative: is_negative && count > 0, digits, scale: scale as i32 })
    }

    pub(super) fn text(&self) -> String {
        match *self {
            Self::Special(value) => float_text::word(value).to_owned(),
            Self::Finite { digits: ["", ""], scale, .. } => place_point("0".to_owned(), scale, false),
            Self::Finite { is_negative, digits, scale } => place_point(digits.concat(), scale, is_negative),
        }
    }

    /// Appends bytes that compare as the value does.
    pub(super) fn sort_key(&self, key: &mut Vec<u8>) {
        match *self {
            Self::Special(f64::NEG_INFINITY) => key.push(Rank::NegativeInfinity as u8),
            Self::Special(f64::INFINITY) => key.push(Rank::Infinity as u8),
            Self::Special(_) => key.push(Rank::NaN as u8),
            Self::Finite { digits: ["", ""], .. } => key.push(Rank::Zero as u8),
            Self::Finite { is_negative, digits, scale } => {
                let (rank, mask) = if is_negative { (Rank::Negative, u8::MAX) } else { (Rank::Positive, 0) };
                let digits = digits.concat();
                let exponent = ((digits.len() as i32 - scale) ^ i32::MIN).to_be_bytes();
                let bytes = exponent.into_iter().chain(digits.trim_end_matches('0').bytes()).chain([0]);
                key.push(rank as u8);
                key.extend(bytes.map(|byte| byte ^ mask));
            }
        }
    }
}

impl Numeric {
    /// The input function.
    ///
    /// # Errors
    /// 22P02 for malformed text, and 22003 for too many digits.
    pub fn parse(text: &str) -> Result<Self> {
        let (is_negative, [whole, fraction], scale) = match Numeral::parse(text)? {
            Numeral::Special(value) => return Ok(Self::special(value)),
            Numeral::Finite { is_negative, digits, scale } => (is_negative, digits, scale),
        };
        let value = if whole.len() + fraction.len() <= SMALL_DIGITS && scale >= 0 {
            let digits = whole.bytes().chain(fraction.bytes());
            Self::small(digits.fold(0, |units, digit| units * 10 + i128::from(digit - b'0')), scale)
        } else {
            Self::big(big_integer([whole, fraction].concat().as_bytes()), scale)
        };
        Ok(if is_negative { value.negate() } else { value })
    }

    /// The cast from `double precision`, which keeps 15 digits.
    #[must_use]
    pub fn from_f64(value: f64) -> Self {
        Self::from_float(value, &Type::Double)
    }

    pub(super) fn from_float(value: f64, kind: &Type) -> Self {
        Self::parse(&float_text::print(value, kind, Some(0))).unwrap_or(Self::NAN)
    }

    /// The nearest float. A value out of range becomes an infinity or zero.
    #[must_use]
    pub fn to_f64(&self) -> f64 {
        let is_exact = |integer: u128| integer >> f64::MANTISSA_DIGITS == 0;
        match (&self.units, 10_u64.checked_pow(self.scale.unsigned_abs())) {
            (Units::Small(units), Some(divisor))
                if is_exact(units.unsigned_abs()) && is_exact(divisor.into()) =>
            {
                *units as i64 as f64 / divisor as f64
            }
            _ => self.text().parse().unwrap_or(f64::NAN),
        }
    }

    /// The digits of the units, with spare capacity for a sign and a point.
    pub(super) fn digits(&self) -> String {
        let mut digits = String::with_capacity(SMALL_DIGITS + "-0.".len());
        // Writing to a string cannot fail.
        let _ = match &self.units {
            Units::Small(units) => write!(digits, "{}", units.unsigned_abs()),
            Units::Big(units) => write!(digits, "{}", units.magnitude()),
            Units::Special(_) => Ok(()),
        };
        digits
    }

    pub(super) fn text(&self) -> String {
        match self.units {
            Units::Special(value) => float_text::word(value).to_owned(),
            _ => place_point(self.digits(), self.scale, self.is_negative()),
        }
    }
}

impl Display for Numeric {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text())
    }
}

/// Converts long digits by halves. The library takes quadratic time.
fn big_integer(digits: &[u8]) -> BigInt {
    const DIRECT_DIGITS: usize = 10_000;
    if digits.len() <= DIRECT_DIGITS {
        return BigInt::parse_bytes(digits, 10).unwrap_or_default();
    }
    let (high, low) = digits.split_at(digits.len() / 2);
    big_integer(high) * power_of_ten(low.len() as i32) + big_integer(low)
}

/// The decimal number that text begins with, and the rest.
pub(super) fn split_number(text: &str) -> Option<(&str, &str)> {
    let (whole, rest) = split_digits(split_sign(text).1);
    let (fraction, rest) = rest.strip_prefix('.').map_or(("", rest), split_digits);
    (whole.len() + fraction.len() > 0).then(|| text.split_at(text.len() - split_exponent(rest).1.len()))
}

/// Reads an optional exponent, such as `e-3`.
fn split_exponent(text: &str) -> (i64, &str) {
    let Some(rest) = text.strip_prefix(['e', 'E']) else { return (0, text) };
    let (is_negative, rest) = split_sign(rest.trim_start_matches(is_space));
    let (digits, rest) = split_digits(rest);
    if digits.is_empty() {
        return (0, text);
    }
    let size = digits.parse().unwrap_or(i64::MAX);
    (if is_negative { -size } else { size }, rest)
}

/// Puts a point before the last `scale` digits. A negative scale appends zeros.
pub(super) fn place_point(mut digits: String, scale: i32, is_negative: bool) -> String {
    let places = scale.unsigned_abs() as usize;
    if scale > 0 {
        digits.insert_str(0, &"0".repeat((places + 1).saturating_sub(digits.len())));
        digits.insert(digits.len() - places, '.');
    } else {
        digits.extend(std::iter::repeat_n('0', places));
    }
    if is_negative {
        digits.insert(0, '-');
    }
    digits
}
