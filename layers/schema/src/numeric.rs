//! The digits of a `numeric`, as far as storage needs them. Its arithmetic is in `ebla-pgtypes`.

use crate::limits::{NUMERIC_DIGITS_MAX, NUMERIC_SCALE_MAX};
use std::fmt;

/// The values without digits, each with the first byte of its ordered encoding.
const SPECIAL: [(&str, u8); 3] = [("-Infinity", 0), ("Infinity", 4), ("NaN", 5)];
const NEGATIVE: u8 = 1;
const ZERO: u8 = 2;
const POSITIVE: u8 = 3;

/// The finite number `0.DIGITS × 10^exponent`.
pub(crate) struct Numeric {
    is_negative: bool,
    /// They neither begin nor end with a zero.
    digits: String,
    exponent: i32,
    /// The digits that it prints after the point.
    scale: i32,
}

impl Numeric {
    /// Reads `-12.50` or `1.25e3`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
        let (mantissa, power) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let all = [whole, fraction].concat();
        if all.is_empty() || !all.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let scale = i32::try_from(fraction.len()).ok()?.checked_sub(power.parse().ok()?)?;
        let digits = all.trim_start_matches('0');
        let exponent =
            if digits.is_empty() { 0 } else { i32::try_from(digits.len()).ok()?.checked_sub(scale)? };
        (exponent <= NUMERIC_DIGITS_MAX && scale <= NUMERIC_SCALE_MAX).then(|| Self {
            is_negative: text.starts_with('-') && !digits.is_empty(),
            digits: digits.trim_end_matches('0').to_owned(),
            exponent,
            scale: scale.max(0),
        })
    }

    /// The least scale that holds it. That of 1200 is -2.
    fn least_scale(&self) -> i32 {
        self.digits.len() as i32 - self.exponent
    }

    /// It as a `numeric(precision, scale)`, if no digit is lost.
    pub(crate) fn exactly(self, precision: i32, scale: i32) -> Option<Self> {
        let fits =
            self.digits.is_empty() || (self.least_scale() <= scale && self.exponent <= precision - scale);
        fits.then_some(Self { scale: scale.max(0), ..self })
    }
}

impl fmt::Display for Numeric {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let digit = |place: i32| {
            let stored = usize::try_from(place).ok().and_then(|place| self.digits.as_bytes().get(place));
            stored.map_or('0', |digit| char::from(*digit))
        };
        let whole: String = ((self.exponent - 1).min(0)..self.exponent).map(digit).collect();
        let fraction: String = (self.exponent..self.exponent + self.scale).map(digit).collect();
        let (sign, point) = (if self.is_negative { "-" } else { "" }, if self.scale > 0 { "." } else { "" });
        write!(f, "{sign}{whole}{point}{fraction}")
    }
}

/// A number as PostgreSQL prints it.
pub(crate) fn canonical(text: &str) -> Option<String> {
    let is_special = SPECIAL.iter().any(|(name, _)| *name == text);
    if is_special { Some(text.to_owned()) } else { Numeric::parse(text).map(|number| number.to_string()) }
}

/// A canonical number without the zeros at the end of its fraction. Equal numbers have the same.
pub(crate) fn shortest(text: &str) -> &str {
    if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.') } else { text }
}

/// A class, and then the exponent, the digits and a zero byte. A negative number has those inverted.
pub(crate) fn ordered(text: &str) -> Option<Vec<u8>> {
    let Some(Numeric { is_negative, digits, exponent, .. }) = Numeric::parse(text) else {
        return SPECIAL.iter().find(|(name, _)| *name == text).map(|(_, class)| vec![*class]);
    };
    if digits.is_empty() {
        return Some(vec![ZERO]);
    }
    let (class, mask) = if is_negative { (NEGATIVE, u8::MAX) } else { (POSITIVE, 0) };
    let magnitude = (exponent ^ i32::MIN).to_be_bytes().into_iter().chain(digits.bytes()).chain([0]);
    Some([class].into_iter().chain(magnitude.map(|byte| byte ^ mask)).collect())
}

/// Reads that back, with the least scale.
pub(crate) fn from_ordered(bytes: &[u8]) -> Option<String> {
    let (sign, mask) = match *bytes.first()? {
        ZERO => return Some("0".to_owned()),
        NEGATIVE => ('-', u8::MAX),
        POSITIVE => ('+', 0),
        other => {
            return SPECIAL.iter().find(|(_, class)| *class == other).map(|(name, _)| (*name).to_owned());
        }
    };
    let magnitude: Vec<_> = bytes[1..].iter().map(|byte| byte ^ mask).collect();
    let (exponent, digits) = magnitude.strip_suffix(&[0])?.split_first_chunk()?;
    canonical(&format!(
        "{sign}.{}e{}",
        str::from_utf8(digits).ok()?,
        i32::from_be_bytes(*exponent) ^ i32::MIN
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const NUMBER: &str = r"-?[019]{1,4}(\.[019]{0,4})?(e-?[0-9])?";

    proptest! {
        #[test]
        fn numbers_keep_their_value_and_order(a in NUMBER, b in NUMBER) {
            let (double, text) = (|text: &str| text.parse::<f64>().unwrap(), canonical(&a).unwrap());
            prop_assert_eq!(double(&text), double(&a));
            prop_assert_eq!(ordered(&a).partial_cmp(&ordered(&b)), double(&a).partial_cmp(&double(&b)));
            prop_assert_eq!(from_ordered(&ordered(&a).unwrap()).unwrap(), shortest(&text));
        }

        #[test]
        fn canonical_text_stays(text in "([-+.eé0]|2147483647){0,6}") {
            prop_assert_eq!(canonical(&text).and_then(|text| canonical(&text)), canonical(&text));
        }
    }
}
