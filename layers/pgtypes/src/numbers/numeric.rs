//! The value of a `numeric`, and its exact arithmetic.

use super::{division_by_zero, out_of_range};
use crate::{Call, Error, Result, Value};
use ebla_schema::{Datum, Decimal, Type};
use num_bigint::BigInt;
use num_integer::Integer;
use num_traits::{Signed, ToPrimitive};
use std::cmp::Ordering;
use std::f64::consts::LOG10_2;

/// Digits that the type has before the point.
pub(super) const WHOLE_DIGITS: i32 = 131_072;
/// Digits that the type has after the point.
pub(super) const FRACTION_DIGITS: i32 = 16_383;
/// PostgreSQL computes in groups of digits. The scales of its results depend on them.
pub(super) const GROUP_DIGITS: i32 = 4;
/// An inexact result has at least this many significant digits.
const INEXACT_DIGITS: i32 = 16;
/// An inexact result has at most this scale.
pub(super) const INEXACT_SCALE: i32 = 1000;

/// A `numeric`. Comparison ignores the scale. NaN equals itself and is greater than all other values.
///
/// Arithmetic fails with 22003 if the result is too large, and with 22012 for a divisor of zero.
#[derive(Clone, Debug)]
pub struct Numeric {
    pub(super) units: Units,
    /// Digits after the point. Never negative.
    pub(super) scale: i32,
}

/// The value without its decimal point.
#[derive(Clone, Debug)]
pub(super) enum Units {
    Small(i128),
    /// Only for values that do not fit 128 bits.
    Big(BigInt),
    /// NaN or an infinity.
    Special(f64),
}

impl Numeric {
    /// Zero, with a scale of 0.
    pub const ZERO: Self = Self::small(0, 0);
    /// One, with a scale of 0.
    pub const ONE: Self = Self::small(1, 0);
    /// Not a number.
    pub const NAN: Self = Self::special(f64::NAN);

    /// `units` with a decimal point before its last `scale` digits.
    #[must_use]
    pub fn new(units: i128, scale: u8) -> Self {
        Self::small(units, scale.into())
    }

    pub(super) const fn small(units: i128, scale: i32) -> Self {
        Self { units: Units::Small(units), scale }
    }

    pub(super) const fn special(value: f64) -> Self {
        Self { units: Units::Special(value), scale: 0 }
    }

    /// A negative scale appends zeros.
    pub(super) fn big(units: BigInt, scale: i32) -> Self {
        let units = if scale < 0 { units * power_of_ten(-scale) } else { units };
        Self { units: units.to_i128().map_or(Units::Big(units), Units::Small), scale: scale.max(0) }
    }

    /// The value of an integer, a decimal or a `numeric`.
    pub fn of(value: &Datum<'_>) -> Result<Self> {
        match value {
            Datum::Integer(value) => Ok(Self::from(*value)),
            Datum::Decimal(Decimal(units, scale)) => Ok(Self::new(*units, *scale)),
            Datum::Text(text) => Self::parse(text),
            _ => Err(Error::mistyped()),
        }
    }

    /// A value of [`Type::Numeric`].
    #[must_use]
    pub fn into_value(self) -> Value {
        Datum::Text(self.text().into())
    }

    /// The memory that it owns.
    pub(crate) fn heap_bytes(&self) -> usize {
        if let Units::Big(units) = &self.units { units.bits().div_ceil(8) as usize } else { 0 }
    }

    /// Digits after the point.
    #[must_use]
    pub fn scale(&self) -> i32 {
        self.scale
    }

    /// Whether it is neither NaN nor an infinity.
    #[must_use]
    pub fn is_finite(&self) -> bool {
        !matches!(self.units, Units::Special(_))
    }

    /// Whether it is NaN.
    #[must_use]
    pub fn is_nan(&self) -> bool {
        self.class().is_nan()
    }

    /// Whether it is zero.
    #[must_use]
    pub fn is_zero(&self) -> bool {
        matches!(self.units, Units::Small(0))
    }

    /// Whether it is less than zero.
    #[must_use]
    pub fn is_negative(&self) -> bool {
        self.class() < 0.0
    }

    /// -1, 0 or 1 for a finite value. NaN and the infinities stand for themselves, and follow the rules of floats.
    pub(super) fn class(&self) -> f64 {
        match &self.units {
            Units::Small(units) => f64::from(units.signum() as i8),
            Units::Big(units) if units.is_negative() => -1.0,
            Units::Big(_) => 1.0,
            Units::Special(value) => *value,
        }
    }

    /// The units at another scale, truncated. Zero unless the value is finite.
    pub(super) fn units_at(&self, scale: i32) -> BigInt {
        let units = match &self.units {
            Units::Small(0) | Units::Special(_) => return BigInt::ZERO,
            Units::Small(units) => BigInt::from(*units),
            Units::Big(units) => units.clone(),
        };
        match scale - self.scale {
            0 => units,
            shift @ 1.. => units * power_of_ten(shift),
            shift => units / power_of_ten(-shift),
        }
    }

    /// The units at this or a larger scale, if they fit 128 bits.
    pub(super) fn small_at(&self, scale: i32) -> Option<i128> {
        let Units::Small(units) = self.units else { return None };
        if scale == self.scale { Some(units) } else { units.checked_mul(small_power(scale - self.scale)?) }
    }

    /// The power of ten of the first significant digit, if there is one.
    pub(super) fn exponent(&self) -> Option<i32> {
        let log = match &self.units {
            Units::Small(units) => units.unsigned_abs().checked_ilog10()? as i32,
            Units::Big(units) => {
                let most = (units.bits() as f64 * LOG10_2) as i32;
                most - i32::from(units.magnitude() < power_of_ten(most).magnitude())
            }
            Units::Special(_) => return None,
        };
        Some(log - self.scale)
    }

    /// The position and the value of the first group of digits.
    pub(super) fn first_group(&self) -> (i32, u128) {
        let weight = self.exponent().unwrap_or(0).div_euclid(GROUP_DIGITS);
        let scale = -weight * GROUP_DIGITS;
        let group = match (&self.units, small_power(self.scale - scale)) {
            (Units::Small(units), Some(divisor)) => Some(units / divisor),
            _ => self.small_at(scale).or_else(|| self.units_at(scale).to_i128()),
        };
        (weight, group.unwrap_or(0).unsigned_abs())
    }

    /// Fails if the value has too many digits before the point.
    pub(super) fn checked(self) -> Result<Self> {
        let is_long = matches!(&self.units, Units::Big(units) if units.bits() as f64 * LOG10_2 >= f64::from(WHOLE_DIGITS));
        if is_long && self.exponent() >= Some(WHOLE_DIGITS) {
            return Err(out_of_range(&Type::Numeric));
        }
        Ok(self)
    }

    /// The value with the opposite sign.
    #[must_use]
    pub fn negate(&self) -> Self {
        match self.units {
            Units::Small(units) if units != i128::MIN => Self::small(-units, self.scale),
            Units::Special(value) => Self::special(-value),
            _ => Self::big(-self.units_at(self.scale), self.scale),
        }
    }

    /// The absolute value.
    #[must_use]
    pub fn abs(&self) -> Self {
        if self.is_negative() { self.negate() } else { self.clone() }
    }

    /// The sum, at the larger scale.
    pub fn add(&self, other: &Self) -> Result<Self> {
        let scale = self.scale.max(other.scale);
        if let Some(sum) = self.small_at(scale).and_then(|units| units.checked_add(other.small_at(scale)?)) {
            Ok(Self::small(sum, scale))
        } else if self.is_finite() && other.is_finite() {
            Self::big(self.units_at(scale) + other.units_at(scale), scale).checked()
        } else {
            Ok(Self::special(self.class() + other.class()))
        }
    }

    /// The difference, at the larger scale.
    pub fn subtract(&self, other: &Self) -> Result<Self> {
        self.add(&other.negate())
    }

    /// The product, at the sum of the scales.
    pub fn multiply(&self, other: &Self) -> Result<Self> {
        let product = self.product(other);
        if product.scale > FRACTION_DIGITS { product.round(FRACTION_DIGITS) } else { product.checked() }
    }

    /// The exact product, which may exceed the type.
    pub(super) fn product(&self, other: &Self) -> Self {
        let scale = self.scale + other.scale;
        if let Some(units) =
            self.small_at(self.scale).and_then(|units| units.checked_mul(other.small_at(other.scale)?))
        {
            Self::small(units, scale)
        } else if self.is_finite() && other.is_finite() {
            Self::big(self.units_at(self.scale) * other.units_at(other.scale), scale)
        } else {
            Self::special(self.class() * other.class())
        }
    }

    /// The quotient, as the operator `/` gives it.
    pub fn divide(&self, divisor: &Self) -> Result<Self> {
        self.divide_at(divisor, self.quotient_scale(divisor))
    }

    /// The scale that the operator `/` chooses.
    #[must_use]
    fn quotient_scale(&self, divisor: &Self) -> i32 {
        let ((weight, group), (divisor_weight, divisor_group)) = (self.first_group(), divisor.first_group());
        let weight = weight - divisor_weight - i32::from(group <= divisor_group);
        inexact_scale(weight * GROUP_DIGITS, self.scale.max(divisor.scale))
    }

    /// The quotient, rounded to a scale of 0 or more.
    pub fn divide_at(&self, divisor: &Self, scale: i32) -> Result<Self> {
        let quotient = self.quotient(divisor, scale + 1)?;
        if divisor.is_finite() { quotient.round(scale) } else { Ok(quotient) }
    }

    /// The quotient, truncated to a scale of 0 or more. It may exceed the type.
    pub(super) fn quotient(&self, divisor: &Self, scale: i32) -> Result<Self> {
        if divisor.is_zero() && !self.is_nan() {
            return Err(division_by_zero());
        }
        if !self.is_finite() || !divisor.is_finite() {
            return Ok(Self::from_f64(self.class() / divisor.class()));
        }
        let wide = scale + divisor.scale;
        Ok(match self.small_at(wide).and_then(|units| units.checked_div(divisor.small_at(divisor.scale)?)) {
            Some(units) => Self::small(units, scale),
            None => Self::big(self.units_at(wide) / divisor.units_at(divisor.scale), scale),
        })
    }

    /// The remainder, with the sign of the dividend.
    pub fn remainder(&self, divisor: &Self) -> Result<Self> {
        if self.is_finite() && divisor.class().is_infinite() {
            return Ok(self.clone());
        }
        self.subtract(&self.quotient(divisor, 0)?.product(divisor))
    }

    /// The square root, rounded to a scale of 0 or more. It fails with 2201F for a negative value.
    pub fn sqrt_at(&self, scale: i32) -> Result<Self> {
        if self.is_negative() {
            return Err(super::negative_root());
        }
        if !self.is_finite() {
            return Ok(self.clone());
        }
        Self::big(square_root(&self.units_at(2 * (scale + 1))), scale + 1).round(scale)
    }

    /// Rounds half away from zero, or appends zeros. A negative scale rounds before the point.
    pub fn round(&self, scale: i32) -> Result<Self> {
        self.rounded(scale.clamp(-WHOLE_DIGITS - 1, FRACTION_DIGITS)).checked()
    }

    /// Like [`Self::round`], but the result may exceed the type.
    pub(super) fn rounded(&self, scale: i32) -> Self {
        self.rescaled(scale, true)
    }

    /// Rounds toward zero, or appends zeros.
    #[must_use]
    pub fn truncate(&self, scale: i32) -> Self {
        self.rescaled(scale.clamp(-WHOLE_DIGITS, FRACTION_DIGITS), false)
    }

    fn rescaled(&self, scale: i32, rounds: bool) -> Self {
        if let Some(units) = self.small_at(scale) {
            return Self::small(units, scale);
        }
        match (&self.units, small_power(self.scale - scale)) {
            (Units::Special(_), _) => self.clone(),
            (Units::Small(units), Some(divisor)) if scale >= 0 => {
                Self::small(shorten(units, &divisor, rounds), scale)
            }
            _ => Self::big(shorten(&self.units_at(scale + 1), &BigInt::from(10), rounds), scale),
        }
    }

    /// The nearest integer, if it fits.
    #[must_use]
    pub fn to_i64(&self) -> Option<i64> {
        self.rounded(0).small_at(0)?.to_i64()
    }
}

/// Divides by a power of ten.
fn shorten<T: Integer + Signed + Clone>(units: &T, divisor: &T, rounds: bool) -> T {
    let (quotient, rest) = units.div_rem(divisor);
    if rounds && rest.abs() >= divisor.clone() - rest.abs() { quotient + rest.signum() } else { quotient }
}

/// The integer square root, by one step of Newton's method from that of the upper half of the bits. The library takes
/// all its steps at full length.
pub(super) fn square_root(value: &BigInt) -> BigInt {
    const DIRECT_BITS: u64 = 1_000;
    if value.bits() <= DIRECT_BITS {
        return value.sqrt();
    }
    let shift = value.bits() / 4 - 1;
    let guess = square_root(&(value >> (2 * shift))) << shift;
    let root: BigInt = (value / &guess + guess) >> 1;
    if &root * &root > *value { root - 1 } else { root }
}

fn small_power(exponent: i32) -> Option<i128> {
    10_i128.checked_pow(u32::try_from(exponent).ok()?)
}

pub(super) fn power_of_ten(exponent: i32) -> BigInt {
    small_power(exponent)
        .map_or_else(|| BigInt::from(5).pow(exponent.unsigned_abs()) << exponent.unsigned_abs(), BigInt::from)
}

/// The scale of an inexact result near `10^exponent`.
pub(super) fn inexact_scale(exponent: i32, argument_scale: i32) -> i32 {
    (INEXACT_DIGITS - exponent).max(argument_scale).min(INEXACT_SCALE)
}

impl Default for Numeric {
    fn default() -> Self {
        Self::ZERO
    }
}

impl From<i64> for Numeric {
    fn from(value: i64) -> Self {
        Self::small(value.into(), 0)
    }
}

impl Ord for Numeric {
    fn cmp(&self, other: &Self) -> Ordering {
        let scale = self.scale.max(other.scale);
        if let (Some(left), Some(right)) = (self.small_at(scale), other.small_at(scale)) {
            return left.cmp(&right);
        }
        match self.class().partial_cmp(&other.class()) {
            Some(order) => order.then_with(|| self.units_at(scale).cmp(&other.units_at(scale))),
            None => self.is_nan().cmp(&other.is_nan()),
        }
    }
}

impl PartialOrd for Numeric {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Numeric {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Numeric {}

impl Call<'_> {
    /// A `numeric`, a decimal or an integer.
    pub fn numeric(&self, index: usize) -> Result<Numeric> {
        Numeric::of(self.arguments.get(index).ok_or_else(Error::mistyped)?)
    }
}
