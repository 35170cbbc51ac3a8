//! Reads and prints `real` and `double precision`.

use super::numeric_text::{place_point, split_number};
use super::{malformed, out_of_range, split_sign};
use crate::values::is_space;
use crate::{Error, Result};
use ebla_schema::Type;
use num_traits::Float;
use std::fmt::LowerExp;
use std::str::FromStr;

/// Smaller powers of ten print with an exponent.
const LOWEST_PLAIN_EXPONENT: i32 = -4;
/// This many digits identify any float.
const DISTINCT_DIGITS: u32 = 17;

pub(super) fn parse(text: &str, kind: &Type) -> Result<f64> {
    let trimmed = text.trim_matches(is_space);
    let parsed = if *kind == Type::Real { trimmed.parse::<f32>().map(f64::from) } else { trimmed.parse() };
    let Ok(value) = parsed else {
        let unsigned = split_sign(trimmed).1.to_ascii_lowercase();
        if unsigned.starts_with("0x") || unsigned.starts_with("nan(") {
            return Err(Error::unsupported("a hexadecimal float or a NaN with a payload"));
        }
        // A number out of range is reported before the text that follows it.
        let leading = split_number(trimmed).filter(|(_, rest)| !rest.is_empty());
        let overflow = leading.and_then(|(number, _)| parse(number, kind).err());
        return Err(overflow.unwrap_or_else(|| malformed(text, kind)));
    };
    let mut mantissa = trimmed.bytes().take_while(|byte| !byte.is_ascii_alphabetic());
    if (value == 0.0 || value.is_infinite()) && mantissa.any(|byte| matches!(byte, b'1'..=b'9')) {
        return Err(out_of_range(kind));
    }
    Ok(if value.is_nan() { f64::NAN } else { value })
}

/// The text of a value that is not finite.
pub(super) fn word(value: f64) -> &'static str {
    match value {
        f64::INFINITY => "Infinity",
        f64::NEG_INFINITY => "-Infinity",
        _ => "NaN",
    }
}

/// The number of decimal digits that a type always preserves.
pub(super) fn precision(kind: &Type) -> i32 {
    (if *kind == Type::Real { f32::DIGITS } else { f64::DIGITS }) as i32
}

/// Prints the shortest exact form, or the type's precision plus `extra_digits`.
pub(super) fn print(value: f64, kind: &Type, extra_digits: Option<i8>) -> String {
    if !value.is_finite() {
        return word(value).to_owned();
    }
    let precision = (precision(kind) + i32::from(extra_digits.unwrap_or(0).min(0))).max(1);
    let scientific = match (extra_digits, kind) {
        (Some(_), _) => format!("{:.*e}", precision as usize - 1, value.abs()),
        (None, Type::Real) => shortest(value.abs() as f32, f32::DIGITS),
        (None, _) => shortest(value.abs(), f64::DIGITS),
    };
    let (digits, exponent) = split(&scientific);
    let decimals = digits.checked_ilog10().unwrap_or(0) as i32;
    let plain = |scale| place_point(digits.to_string(), scale, value.is_sign_negative());
    if (LOWEST_PLAIN_EXPONENT..precision).contains(&exponent) {
        plain(decimals - exponent)
    } else {
        format!("{}e{exponent:+03}", plain(decimals))
    }
}

/// The significant digits and the exponent of text such as `1.250e3`.
fn split(scientific: &str) -> (u64, i32) {
    let (mantissa, exponent) = scientific.split_once('e').unwrap_or_default();
    let digits = mantissa.trim_end_matches('0').bytes().filter(u8::is_ascii_digit);
    (digits.fold(0, |all, digit| all * 10 + u64::from(digit - b'0')), exponent.parse().unwrap_or(0))
}

/// Unlike Rust, PostgreSQL rounds a tie in the last digit to even, and never prints the midpoint of two floats.
fn shortest<F: Float + LowerExp + FromStr>(value: F, precision: u32) -> String {
    let text = format!("{value:e}");
    let Some(decimals) = split(&text).0.checked_ilog10() else { return text };
    let rounded = |decimals: u32| {
        let text = format!("{value:.*e}", decimals as usize);
        (text.parse::<F>().ok() == Some(value) && !is_midpoint(&text, value)).then_some(text)
    };
    if is_midpoint(&text, value) {
        (decimals..DISTINCT_DIGITS).find_map(rounded).unwrap_or(text)
    } else if decimals >= precision {
        rounded(decimals).unwrap_or(text)
    } else {
        text
    }
}

/// Whether text that reads as a positive `value` lies halfway to the next float. Factors of two do not matter.
fn is_midpoint(scientific: &str, value: impl Float) -> bool {
    let (digits, exponent) = split(scientific);
    let zeros =
        u32::try_from(exponent).ok().and_then(|exponent| exponent.checked_sub(digits.checked_ilog10()?));
    let odd =
        zeros.and_then(|zeros| 5_u64.checked_pow(zeros)?.checked_mul(digits >> digits.trailing_zeros()));
    odd.is_some_and(|odd| odd.abs_diff(2 * value.integer_decode().0) == 1)
}
