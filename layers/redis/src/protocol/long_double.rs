//! The `long double` of x86, with which Redis adds floats. Its 64 bits of mantissa make 0.1 + 0.2 print as 0.3.

use num_bigint::{BigInt, BigUint, Sign};

const MANTISSA_BITS: i64 = 64;

/// The powers of two that it reaches.
const MAGNITUDES: std::ops::RangeInclusive<i64> = -16_444..=16_384;

/// Longest text that Redis reads.
const TEXT_BYTES: usize = 5 * 1_024 - 1;

/// Digits that Redis prints after the point.
const DECIMALS: usize = 17;

pub(crate) enum LongDouble {
    /// A mantissa, and its power of two.
    Finite(BigInt, i64),
    Infinite,
}

impl LongDouble {
    /// Reads a decimal or hexadecimal number within the range.
    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        let text = str::from_utf8(text).ok().filter(|text| text.len() <= TEXT_BYTES)?.to_ascii_lowercase();
        let sign = if text.starts_with('-') { Sign::Minus } else { Sign::Plus };
        let text = text.strip_prefix(['+', '-']).unwrap_or(&text);
        if matches!(text, "inf" | "infinity") {
            return Some(Self::Infinite);
        }
        let (text, radix, mark) = text.strip_prefix("0x").map_or((text, 10, 'e'), |text| (text, 16, 'p'));
        let (digits, exponent) = text.split_once(mark).unwrap_or((text, "0"));
        let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
        let digits =
            Some([whole, fraction].concat()).filter(|all| all.chars().all(|digit| digit.is_digit(radix)))?;
        let (digits, exponent) =
            (BigUint::parse_bytes(digits.as_bytes(), radix)?, i64::from(exponent.parse::<i16>().ok()?));
        if radix == 16 {
            return Self::rounded(sign, digits, 1_u8.into(), exponent - 4 * fraction.len() as i64);
        }
        let exponent = exponent - fraction.len() as i64;
        Self::rounded(sign, digits * ten_to(exponent), ten_to(-exponent), 0)
    }

    /// The nearest number to `above / below · 2^power`.
    fn rounded(sign: Sign, above: BigUint, below: BigUint, power: i64) -> Option<Self> {
        let shift = MANTISSA_BITS + below.bits() as i64 - above.bits() as i64;
        let (above, below) = (above << shift.max(0), below << (-shift).max(0));
        let extra = i64::from((&above / &below).bits() as i64 > MANTISSA_BITS);
        let (mantissa, power) = (nearest(&above, &(below << extra)), power - shift + extra);
        let is_in_range = mantissa == BigUint::ZERO || MAGNITUDES.contains(&(power + mantissa.bits() as i64));
        is_in_range.then(|| Self::Finite(BigInt::from_biguint(sign, mantissa), power))
    }

    pub(super) fn to_f64(&self) -> Option<f64> {
        let Self::Finite(mantissa, power) = self else { return None };
        Some(i128::try_from(mantissa).ok()? as f64 * 2_f64.powi(*power as i32))
    }

    /// The text of the sum; none if that is not finite.
    pub(crate) fn sum(self, other: Self) -> Option<String> {
        let (Self::Finite(a, a_power), Self::Finite(b, b_power)) = (self, other) else { return None };
        let power = a_power.min(b_power);
        let (sign, sum) = ((a << (a_power - power)) + (b << (b_power - power))).into_parts();
        let Self::Finite(sum, power) = Self::rounded(sign, sum, 1_u8.into(), power)? else { return None };
        let scaled = (sum.magnitude() * ten_to(DECIMALS as i64)) << power.max(0);
        let digits = nearest(&scaled, &(BigUint::from(1_u8) << (-power).max(0)));
        let sign = if sign == Sign::Minus && digits != BigUint::ZERO { "-" } else { "" };
        let mut text = format!("{sign}{digits:0width$}", width = DECIMALS + 1);
        text.insert(text.len() - DECIMALS, '.');
        Some(super::double::trimmed(&text).to_owned())
    }
}

/// 1 for a negative exponent.
fn ten_to(exponent: i64) -> BigUint {
    BigUint::from(10_u8).pow(exponent.try_into().unwrap_or(0))
}

/// Divides, and rounds a tie to the even number.
fn nearest(above: &BigUint, below: &BigUint) -> BigUint {
    let (quotient, twice_rest) = (above / below, (above % below) << 1_u8);
    let is_up = twice_rest > *below || twice_rest == *below && quotient.bit(0);
    quotient + u8::from(is_up)
}
