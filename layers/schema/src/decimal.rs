//! Exact decimal numbers of up to 38 digits.

use crate::limits::DIGITS_MAX;
use std::fmt;

/// The number `self.0 / 10^self.1`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Decimal(pub i128, pub u8);

impl Decimal {
    /// Reads `-12.50` or `1.25e3`, and keeps the digits after the point.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let digits = text.strip_prefix(['-', '+']).unwrap_or(text);
        let (mut units, mut scale, mut exponent) = (None::<u128>, None, 0);
        for (at, byte) in digits.bytes().enumerate() {
            match byte {
                b'0'..=b'9' => {
                    units = Some(units.unwrap_or(0).checked_mul(10)?.checked_add((byte - b'0').into())?);
                    scale = scale.map(|scale: i64| scale + 1);
                }
                b'.' if scale.is_none() => scale = Some(0),
                b'e' | b'E' => {
                    exponent = digits[at + 1..].parse::<i16>().ok()?;
                    break;
                }
                _ => return None,
            }
        }
        let (units, scale) = (i128::try_from(units?).ok()?, scale.unwrap_or(0) - i64::from(exponent));
        let units = if text.starts_with('-') { -units } else { units };
        match u8::try_from(scale.abs()).ok().filter(|scale| *scale <= DIGITS_MAX)? {
            zeros if scale < 0 => Some(Self(Self(units, 0).rounded(zeros)?.0, 0)),
            scale => Some(Self(units, scale)),
        }
    }

    /// The nearest number with `scale` digits after the point. A half is rounded away from zero.
    #[must_use]
    pub fn rounded(self, scale: u8) -> Option<Self> {
        let factor = 10_i128.checked_pow(scale.abs_diff(self.1).into())?;
        if scale >= self.1 {
            return Some(Self(self.0.checked_mul(factor)?, scale));
        }
        Some(Self(self.0 / factor + self.0 % factor / (factor / 2), scale))
    }

    /// The same number with these digits, if none is lost.
    #[must_use]
    pub fn exactly(self, digits: u8, scale: u8) -> Option<Self> {
        let fitted = self.rounded(scale)?;
        (fitted.digits() <= digits && (scale >= self.1 || fitted.rounded(self.1)? == self)).then_some(fitted)
    }

    /// The digits that its type needs.
    #[must_use]
    pub fn digits(self) -> u8 {
        (self.0.unsigned_abs().checked_ilog10().unwrap_or(0) as u8 + 1).max(self.1)
    }
}

impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scale = usize::from(self.1);
        let digits = format!("{:01$}", self.0.unsigned_abs(), scale + 1);
        let (whole, fraction) = digits.split_at(digits.len() - scale);
        write!(
            f,
            "{}{whole}{}{fraction}",
            if self.0 < 0 { "-" } else { "" },
            if scale > 0 { "." } else { "" }
        )
    }
}
