//! The decimal digits of a `numeric`: its text, its sort key, and conversion to and from floats.

use super::numeric::{FRACTION_DIGITS, Numeric, Units, WHOLE_DIGITS};
use super::{float_text, is_space, malformed, out_of_range, split_digits, split_sign};
use crate::Result;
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

impl Numeric {
    /// The input function.
    ///
    /// # Errors
    /// 22P02 for malformed text, and 22003 for too many digits.
    pub fn parse(text: &str) -> Result<Self> {
        let malformed = || malformed(text, &Type::Numeric);
        let trimmed = text.trim_matches(is_space);
        let (is_negative, rest) = split_sign(trimmed);
        let (whole, rest) = split_digits(rest);
        let (fraction, rest) = rest.strip_prefix('.').map_or(("", rest), split_digits);
        if whole.is_empty() && fraction.is_empty() {
            let word = trimmed.parse().ok().filter(|value: &f64| !value.is_nan() || rest == trimmed);
            return word.map(Self::special).ok_or_else(malformed);
        }
        let (exponent, rest) = split_exponent(rest);
        if exponent.abs() >= HUGE_EXPONENT {
            return Err(out_of_range(&Type::Numeric));
        }
        if !rest.is_empty() {
            return Err(malformed());
        }
        let value =
            Self::from_digits(whole, fraction, exponent).ok_or_else(|| out_of_range(&Type::Numeric))?;
        Ok(if is_negative { value.negate() } else { value })
    }

    fn from_digits(whole: &str, fraction: &str, exponent: i64) -> Option<Self> {
        let scale =
            i32::try_from(fraction.len() as i64 - exponent).ok().filter(|scale| *scale <= FRACTION_DIGITS)?;
        let digits = whole.bytes().chain(fraction.bytes());
        if whole.len() + fraction.len() <= SMALL_DIGITS && scale >= 0 {
            return Some(Self::small(
                digits.fold(0, |units, digit| units * 10 + i128::from(digit - b'0')),
                scale,
            ));
        }
        let digits: Vec<_> = digits.skip_while(|digit| *digit == b'0').collect();
        if digits.is_empty() {
            return Some(Self::small(0, scale.max(0)));
        }
        if digits.len() as i64 - i64::from(scale) > i64::from(WHOLE_DIGITS) {
            return None;
        }
        Some(Self::big(BigInt::parse_bytes(&digits, 10)?, scale))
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

    /// Appends bytes that compare as the value does.
    pub fn sort_key(&self, key: &mut Vec<u8>) {
        let rank = match (self.is_finite(), self.is_negative()) {
            _ if self.is_nan() => Rank::NaN,
            _ if self.is_zero() => Rank::Zero,
            (false, true) => Rank::NegativeInfinity,
            (true, true) => Rank::Negative,
            (true, false) => Rank::Positive,
            (false, false) => Rank::Infinity,
        };
        key.push(rank as u8);
        if self.is_finite() && !self.is_zero() {
            let digits = self.digits();
            let exponent = ((digits.len() as i32 - self.scale) ^ i32::MIN).to_be_bytes();
            let mask = if self.is_negative() { u8::MAX } else { 0 };
            let bytes = exponent.into_iter().chain(digits.trim_end_matches('0').bytes()).chain([0]);
            key.extend(bytes.map(|byte| byte ^ mask));
        }
    }
}

impl Display for Numeric {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text())
    }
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
