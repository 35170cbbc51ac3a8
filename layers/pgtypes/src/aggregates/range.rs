//! The offsets of a `RANGE` frame.

use super::Scalar;
use crate::numbers::Numeric;
use crate::{Context, Error, Result, Value, compare};
use ebla_schema::{Datum, Type};
use std::cmp::Ordering;

/// The type to which a sort key is cast, and the type of its offsets. None if it takes no offset.
#[must_use]
pub fn range_types(key: &Type) -> Option<(Type, Type)> {
    Some(match key {
        Type::Smallint | Type::Integer | Type::Bigint => (Type::Bigint, Type::Bigint),
        Type::Real | Type::Double => (Type::Double, Type::Double),
        Type::Decimal(..) | Type::Numeric => (Type::Numeric, Type::Numeric),
        Type::Date => (Type::Timestamp, Type::Interval),
        Type::Time | Type::Timestamp | Type::Timestamptz | Type::Interval => (key.clone(), Type::Interval),
        _ => return None,
    })
}

/// 22013.
#[must_use]
pub fn negative_offset() -> Error {
    Error::new("22013", "the offset of a frame is negative or NaN: give zero or more")
}

/// The distance from a row's sort key to an end of its frame.
#[derive(Debug)]
pub struct RangeOffset<'a> {
    offset: Value,
    subtracts: bool,
    operator: Scalar,
    context: &'a Context,
}

impl<'a> RangeOffset<'a> {
    /// The key and the offset have their [`range_types`].
    pub fn new(key: &Type, offset: Value, subtracts: bool, context: &'a Context) -> Result<Self> {
        let types: [Type; 2] = range_types(key).ok_or_else(Error::mistyped)?.into();
        Ok(Self {
            offset,
            subtracts,
            operator: Scalar::new(if subtracts { "-" } else { "+" }, &types)?,
            context,
        })
    }

    /// Compares `value` with the end of the frame of `base`. Neither is NULL. Numbers and times do not overflow.
    ///
    /// # Errors
    /// 22013 for a negative offset, and 22008 for an end outside the range of its type.
    pub fn compare(&self, value: &Datum<'_>, base: &Datum<'_>) -> Result<Ordering> {
        let check = |is_valid: bool| if is_valid { Ok(()) } else { Err(negative_offset()) };
        let end = match (value, base, &self.offset) {
            (&Datum::Integer(value), &Datum::Integer(base), &Datum::Integer(offset))
            | (&Datum::Time(value), &Datum::Time(base), &Datum::Interval(_, _, offset)) => {
                check(offset >= 0)?;
                let distance = i128::from(value) - i128::from(base);
                return Ok(distance.cmp(&i128::from(if self.subtracts { -offset } else { offset })));
            }
            (_, &Datum::Double(base), &Datum::Double(offset)) => {
                check(offset >= 0.0)?;
                Datum::Double(if self.subtracts { base - offset } else { base + offset })
            }
            (_, _, offset) => {
                check(match offset {
                    Datum::Interval(..) => {
                        compare(offset, &Datum::Interval(0, 0, 0), &Type::Interval)?.is_ge()
                    }
                    _ => !is_nan(offset) && !Numeric::of(offset)?.is_negative(),
                })?;
                self.operator.value(&[base.clone(), offset.clone()], self.context)?
            }
        };
        // An infinite offset from the opposite infinity reaches all values but NaN.
        if is_nan(&end) && !is_nan(base) {
            return Ok(if is_nan(value) { Ordering::Greater } else { Ordering::Equal });
        }
        compare(value, &end, &self.operator.result)
    }
}

fn is_nan(value: &Datum<'_>) -> bool {
    match value {
        Datum::Double(number) => number.is_nan(),
        Datum::Text(_) => Numeric::of(value).is_ok_and(|number| number.is_nan()),
        _ => false,
    }
}
