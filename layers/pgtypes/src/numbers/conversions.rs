//! Input, output, casts, type modifiers and sort keys of all numbers.

use super::numeric_text::Numeral;
use super::{Numeric, float_text, malformed, out_of_range, split_digits, split_sign};
use crate::objects::types::MODIFIER_HEADER;
use crate::types::sql_name;
use crate::values::is_space;
use crate::{Context, Error, Result, Value};
use ebla_schema::{Datum, Decimal, Type};
use num_traits::ToPrimitive;
use std::borrow::Cow;

/// A modifier of `numeric` is the header, plus the precision in the upper half, plus a signed scale of so many bits.
const MODIFIER_SCALE_BITS: u32 = 11;

pub(crate) fn input(text: &str, kind: &Type, _: &Context) -> Result<Value> {
    match kind {
        Type::Real | Type::Double => float_text::parse(text, kind).map(Datum::Double),
        Type::Numeric => Ok(Datum::Text(Numeral::parse(text)?.text().into())),
        Type::Decimal(..) => Numeric::parse(text)?.cast(kind),
        _ => parse_integer(text, kind),
    }
}

fn parse_integer(text: &str, kind: &Type) -> Result<Value> {
    let trimmed = text.trim_matches(is_space);
    let (digits, rest) = split_digits(split_sign(trimmed).1);
    if digits.is_empty() {
        return Err(malformed(text, kind));
    }
    let value = integer(trimmed[..trimmed.len() - rest.len()].parse().ok(), kind);
    if rest.is_empty() {
        return value;
    }
    // Digits that fit with neither sign are reported before the text that follows them.
    integer(format!("-{digits}").parse().ok(), kind)?;
    Err(malformed(text, kind))
}

pub(crate) fn output<'a>(value: &'a Datum<'_>, kind: &Type, context: &Context) -> Result<Cow<'a, str>> {
    Ok(match value {
        Datum::Integer(value) => value.to_string().into(),
        Datum::Double(value) => float_text::print(*value, kind, context.style.float_digits).into(),
        Datum::Text(text) => Cow::Borrowed(text),
        _ => Numeric::of(value)?.text().into(),
    })
}

pub(crate) fn cast(value: &Datum<'_>, from: &Type, to: &Type, _: &Context) -> Result<Value> {
    match (value, to) {
        (Datum::Integer(value), Type::Smallint | Type::Integer | Type::Bigint) => integer(Some(*value), to),
        (Datum::Integer(value), Type::Real) => Ok(Datum::Double((*value as f32).into())),
        (Datum::Integer(value), Type::Double) => Ok(Datum::Double(*value as f64)),
        (Datum::Double(value), Type::Real | Type::Double) => {
            float(*value, to, value.is_infinite(), *value == 0.0)
        }
        (Datum::Double(value), Type::Numeric | Type::Decimal(..)) => {
            Numeric::from_float(*value, from).cast(to)
        }
        (Datum::Double(value), _) => integer(value.round_ties_even().to_i64(), to),
        _ => Numeric::of(value)?.cast(to),
    }
}

/// Checks the range of an integer type. None stands for an overflow of 64 bits.
pub(super) fn integer(value: Option<i64>, kind: &Type) -> Result<Value> {
    let fits = |value: &i64| match kind {
        Type::Smallint => i16::try_from(*value).is_ok(),
        Type::Integer => i32::try_from(*value).is_ok(),
        _ => true,
    };
    value.filter(fits).map(Datum::Integer).ok_or_else(|| out_of_range(kind))
}

/// Rounds to a float type. An unexpected infinity is an overflow, and an unexpected zero an underflow.
pub(super) fn float(value: f64, kind: &Type, may_be_infinite: bool, may_be_zero: bool) -> Result<Value> {
    let value = if matches!(kind, Type::Real) { f64::from(value as f32) } else { value };
    if (value.is_infinite() && !may_be_infinite) || (value == 0.0 && !may_be_zero) {
        return Err(out_of_range(kind));
    }
    Ok(Datum::Double(if value.is_nan() { f64::NAN } else { value }))
}

impl Numeric {
    /// Converts to any type of number.
    ///
    /// # Errors
    /// 22003 for a value out of range, and 0A000 for NaN or an infinity that the type lacks.
    pub fn cast(self, to: &Type) -> Result<Value> {
        match to {
            Type::Numeric => Ok(self.into_value()),
            Type::Real => float_text::parse(&self.text(), to).map(Datum::Double),
            Type::Double => float(self.to_f64(), to, !self.is_finite(), self.is_zero()),
            Type::Decimal(..) if self.is_nan() => {
                Err(Error::unsupported("NaN in a numeric with a precision"))
            }
            Type::Decimal(precision, scale) => {
                let fitted = self.fit((*precision).into(), (*scale).into())?;
                let units = fitted.small_at(fitted.scale).ok_or_else(|| out_of_range(to))?;
                Ok(Datum::Decimal(Decimal(units, *scale)))
            }
            _ if self.is_finite() => integer(self.to_i64(), to),
            _ => Err(Error::new(
                "0A000",
                format!("cannot convert {self} to {}: give a finite number", sql_name(to)),
            )),
        }
    }

    /// Rounds and checks as `numeric(precision, scale)` does.
    pub(super) fn fit(&self, precision: i32, scale: i32) -> Result<Self> {
        let (rounded, whole) = (self.rounded(scale), precision - scale);
        if self.class().is_infinite() || rounded.exponent() >= Some(whole) {
            let next = format!("give numeric({precision},{scale}) an absolute value below 10^{whole}");
            return Err(Error::new("22003", format!("numeric field overflow: {next}")));
        }
        Ok(rounded)
    }
}

pub(crate) fn modify(value: &Datum<'_>, kind: &Type, modifier: i32) -> Result<Value> {
    if modifier < MODIFIER_HEADER {
        return Ok(value.clone().into_owned());
    }
    let (fields, unused) = (modifier - MODIFIER_HEADER, i32::BITS - MODIFIER_SCALE_BITS);
    Numeric::of(value)?.fit(fields >> u16::BITS, (fields << unused) >> unused)?.cast(kind)
}

pub(crate) fn sort_key(value: &Datum<'_>, kind: &Type, key: &mut Vec<u8>) -> Result<()> {
    let ordinal = match (value, kind) {
        (Datum::Text(text), _) => return Numeral::parse(text).map(|numeral| numeral.sort_key(key)),
        (_, Type::Numeric | Type::Decimal(..)) => {
            return sort_key(&Numeric::of(value)?.into_value(), kind, key);
        }
        (Datum::Integer(value), _) => *value,
        (Datum::Double(value), _) if value.is_nan() => i64::MAX,
        (Datum::Double(value), _) => value.abs().to_bits() as i64 * value.signum() as i64,
        _ => return Err(Error::mistyped()),
    };
    key.extend((ordinal ^ i64::MIN).to_be_bytes());
    Ok(())
}
