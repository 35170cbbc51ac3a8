//! Arithmetic as in PostgreSQL. DataFusion's wraps around, divides doubles by zero, and truncates where SQL rounds.

use super::{Function, argument_kind, by_row};
use crate::error::{Result, bad_query, overflow};
use crate::expr::arrays::{DIGITS_MAX, cast, data_type};
use crate::expr::text::DEFAULTS;
use datafusion::arrow::array::{Array as _, ArrayRef, AsArray as _, Decimal128Array, Float64Array};
use datafusion::arrow::compute::kernels::numeric;
use datafusion::arrow::compute::{binary, try_binary};
use datafusion::arrow::datatypes::{DataType, Decimal128Type, Decimal256Type, Float64Type, Int64Type, i256};
use datafusion::arrow::error::ArrowError;
use ebla_pgtypes::numbers::division_by_zero;
use ebla_schema::Type;
use std::sync::Arc;

/// Digits after the point of a quotient, and at most of a product, unless an operand has more.
const SCALE: u8 = 16;

/// A sum of 10^12 numbers with more digits than this could leave 128 bits, so it gets 256.
const SUMMAND_DIGITS_MAX: u8 = 26;

/// The same bound for 256 bits.
const WIDE_SUMMAND_DIGITS_MAX: u8 = 64;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Operation {
    Add,
    Subtract,
    Multiply,
    Divide,
    Modulo,
}

pub(super) fn functions() -> [Function; 10] {
    use Operation::{Add, Divide, Modulo, Multiply, Subtract};
    [
        Function::new("add", 2, |args| Add.returns(args), |args, to| Add.run(args, to)),
        Function::new("subtract", 2, |args| Subtract.returns(args), |args, to| Subtract.run(args, to)),
        Function::new("multiply", 2, |args| Multiply.returns(args), |args, to| Multiply.run(args, to)),
        Function::new("divide", 2, |args| Divide.returns(args), |args, to| Divide.run(args, to)),
        Function::new("mod", 2, |args| Modulo.returns(args), |args, to| Modulo.run(args, to)),
        Function::new(
            "negate",
            1,
            |args| Ok(args[0].clone()),
            |args, to| Ok(numeric::neg(&cast(&args[0], to)?)?),
        ),
        Function::new("round_to_even", 1, |_| Ok(Type::Double), round_to_even),
        Function::new("summand", 1, summand, widen),
        Function::new("wide_product", 2, wide_product_type, wide_product),
        Function::new("to_bigint", 1, |_| Ok(Type::Bigint), to_bigint),
    ]
}

fn round_to_even(args: &[ArrayRef], to: &DataType) -> Result<ArrayRef> {
    let numbers = cast(&args[0], to)?;
    Ok(Arc::new(numbers.as_primitive::<Float64Type>().unary::<_, Float64Type>(f64::round_ties_even)))
}

fn to_bigint(args: &[ArrayRef], to: &DataType) -> Result<ArrayRef> {
    match argument_kind(args[0].data_type()) {
        Type::Integer | Type::Bigint | Type::Boolean => cast(&args[0], to),
        _ => by_row(args, to, |row, kind| Ok(ebla_pgtypes::cast(&row[0], kind, &Type::Bigint, &DEFAULTS)?)),
    }
}

fn summand(args: &[Type]) -> Result<Type> {
    Ok(match &args[0] {
        Type::Integer => Type::Bigint,
        Type::Bigint => Type::Decimal(19, 0),
        Type::Decimal(digits, scale) if *digits > SUMMAND_DIGITS_MAX => Type::Decimal(DIGITS_MAX + 1, *scale),
        kind @ (Type::Decimal(..) | Type::Double | Type::Interval) => kind.clone(),
        other => {
            return Err(bad_query("42883", format!("sum and avg take numbers, not {other}: add a cast")));
        }
    })
}

/// The type of a summand that is a product of decimals with more digits than a `Decimal` has.
fn wide_product_type(args: &[Type]) -> Result<Type> {
    match args {
        [Type::Decimal(a, a_scale), Type::Decimal(b, b_scale)]
            if (DIGITS_MAX + 1..=WIDE_SUMMAND_DIGITS_MAX).contains(&(a + b)) =>
        {
            Ok(Type::Decimal(a + b, a_scale + b_scale))
        }
        _ => Err(crate::error::unsupported("a wide product of these types")),
    }
}

fn wide_product(args: &[ArrayRef], to: &DataType) -> Result<ArrayRef> {
    let multiply = |a, b| i256::from_i128(a).wrapping_mul(i256::from_i128(b));
    let products = binary::<_, _, _, Decimal256Type>(&units(&args[0])?.0, &units(&args[1])?.0, multiply)?;
    Ok(Arc::new(products.with_data_type(to.clone())))
}

/// A cast without the checks that a wider type does not need.
fn widen(args: &[ArrayRef], to: &DataType) -> Result<ArrayRef> {
    Ok(match to {
        DataType::Decimal128(..) => Arc::new(units(&args[0])?.0.with_data_type(to.clone())),
        DataType::Decimal256(..) => Arc::new(
            units(&args[0])?.0.unary::<_, Decimal256Type>(i256::from_i128).with_data_type(to.clone()),
        ),
        _ => cast(&args[0], to)?,
    })
}

/// Integers or decimals as units and their scale.
fn units(array: &ArrayRef) -> Result<(Decimal128Array, u8)> {
    Ok(match argument_kind(array.data_type()) {
        kind @ Type::Decimal(_, scale) => {
            (cast(array, &data_type(&kind))?.as_primitive::<Decimal128Type>().clone(), scale)
        }
        _ => (cast(array, &DataType::Int64)?.as_primitive::<Int64Type>().unary(i128::from), 0),
    })
}

impl Operation {
    fn returns(self, args: &[Type]) -> Result<Type> {
        // Digits before and after the point.
        let digits = |kind: &Type| match kind {
            Type::Decimal(digits, scale) => (digits.saturating_sub(*scale), *scale),
            _ => (19, 0),
        };
        Ok(match (&args[0], &args[1]) {
            (a, b) if !a.is_number() || !b.is_number() => {
                return Err(bad_query("42883", format!("there is no arithmetic on {a} and {b}: add a cast")));
            }
            (Type::Double, _) | (_, Type::Double) => Type::Double,
            (Type::Integer, Type::Integer) => Type::Integer,
            (Type::Integer | Type::Bigint, Type::Integer | Type::Bigint) => Type::Bigint,
            (a, b) => {
                let (a, b) = (digits(a), digits(b));
                let scale = a.1.max(b.1);
                let (whole, scale) = match self {
                    Self::Add | Self::Subtract | Self::Modulo => (a.0.max(b.0) + 1, scale),
                    Self::Multiply => (a.0 + b.0 + 1, (a.1 + b.1).min(scale.max(SCALE))),
                    Self::Divide => (DIGITS_MAX, scale.max(SCALE)),
                };
                Type::Decimal((whole + scale).min(DIGITS_MAX), scale)
            }
        })
    }

    fn run(self, args: &[ArrayRef], to: &DataType) -> Result<ArrayRef> {
        if let DataType::Decimal128(_, scale) = to {
            return Ok(Arc::new(self.decimals(args, scale.cast_unsigned())?.with_data_type(to.clone())));
        }
        let (a, b) = (cast(&args[0], to)?, cast(&args[1], to)?);
        Ok(match self {
            _ if to.is_floating() => Arc::new(self.doubles(a.as_primitive(), b.as_primitive())?),
            Self::Add => numeric::add(&a, &b)?,
            Self::Subtract => numeric::sub(&a, &b)?,
            Self::Multiply => numeric::mul(&a, &b)?,
            Self::Divide => numeric::div(&a, &b)?,
            Self::Modulo => numeric::rem(&a, &b)?,
        })
    }

    fn doubles(self, a: &Float64Array, b: &Float64Array) -> Result<Float64Array, ArrowError> {
        let results: Float64Array = match self {
            Self::Add => binary(a, b, |a, b| a + b),
            Self::Subtract => binary(a, b, |a, b| a - b),
            Self::Multiply => binary(a, b, |a, b| a * b),
            Self::Divide => binary(a, b, |a, b| a / b),
            Self::Modulo => binary(a, b, |a, b| a % b),
        }?;
        let rows =
            results.values().iter().enumerate().filter(|(_, result)| !result.is_finite()).map(|(row, _)| row);
        match rows
            .filter(|row| results.is_valid(*row))
            .find(|row| a.value(*row).is_finite() && b.value(*row).is_finite())
        {
            Some(row) => Err(self.failure(b.value(row) == 0.0)),
            None => Ok(results),
        }
    }

    fn decimals(self, args: &[ArrayRef], scale: u8) -> Result<Decimal128Array> {
        let ((a, a_scale), (b, b_scale)) = (units(&args[0])?, units(&args[1])?);
        let ten = |power: u8| 10_i128.pow(power.into());
        let (a_up, b_up, b_unit, limit) =
            (ten(scale - a_scale), ten(scale - b_scale), ten(b_scale), ten(DIGITS_MAX).cast_unsigned());
        let (excess, wide) = (ten((a_scale + b_scale).saturating_sub(scale)), i256::from_i128);
        let exact = |a: i128, b: i128| match self {
            Self::Add => a.checked_mul(a_up)?.checked_add(b.checked_mul(b_up)?),
            Self::Subtract => a.checked_mul(a_up)?.checked_sub(b.checked_mul(b_up)?),
            Self::Modulo => a.checked_mul(a_up)?.checked_rem(b.checked_mul(b_up)?),
            Self::Multiply if excess == 1 => a.checked_mul(b),
            Self::Multiply => quotient(wide(a).checked_mul(wide(b))?, excess),
            Self::Divide => quotient(wide(a).checked_mul(wide(a_up))?.checked_mul(wide(b_unit))?, b),
        };
        Ok(try_binary(&a, &b, |a, b| {
            exact(a, b).filter(|units| units.unsigned_abs() < limit).ok_or_else(|| self.failure(b == 0))
        })?)
    }

    #[cold]
    fn failure(self, is_by_zero: bool) -> ArrowError {
        let failure = if is_by_zero && matches!(self, Self::Divide | Self::Modulo) {
            division_by_zero().into()
        } else {
            overflow()
        };
        ArrowError::ExternalError(Box::new(failure))
    }
}

/// A half is rounded away from zero.
fn quotient(dividend: i256, divisor: i128) -> Option<i128> {
    let half = i256::from_i128((divisor / 2).abs()).checked_mul(dividend.signum())?;
    dividend.checked_add(half)?.checked_div(i256::from_i128(divisor))?.to_i128()
}
