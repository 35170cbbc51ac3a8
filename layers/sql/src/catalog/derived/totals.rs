//! How a materialized view stores the columns of its aggregate. A [`Group`] has only sums of integers and minimums of
//! bytes, from which a row can be removed exactly.
//!
//! A sum of `numeric` values is split into limbs, which are added without a carry. The limbs follow all other sums:
//! first limb 0 of each such column, then limb 1, and so on. Even limbs lead away from the point to the left, and
//! odd limbs to the right.

use crate::error::{Result, overflow, refuse_if, unsupported};
use crate::expr::aggregates::own_aggregate;
use crate::expr::arrays::{Row, kind_of};
use crate::expr::text::DEFAULTS;
use datafusion::arrow::datatypes::DataType;
use datafusion::logical_expr::{Expr, cast, lit, when};
use ebla_feed::Group;
use ebla_pgtypes::aggregates::{ANY_VALUE, Input};
use ebla_pgtypes::numbers::Numeric;
use ebla_pgtypes::{Error, Value, input, output, sort_key};
use ebla_schema::{Column, Datum, Decimal, Type};

/// Decimal digits of a limb. The sum of 10^14 limbs fits 128 bits.
const LIMB_DIGITS: usize = 24;

/// The `numeric` values that have no digits.
const SPECIAL: [&str; 3] = ["NaN", "Infinity", "-Infinity"];

/// A column of the aggregate, and what a [`Group`] keeps for it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Total {
    /// One of its values.
    Key,
    /// One sum.
    Count,
    /// Three sums: the count of values, their upper halves and their lower halves. So none overflows.
    Sum,
    /// Four sums: the count of values, their months, their days and their microseconds.
    IntervalSum,
    /// The counts of the [`SPECIAL`] values, the limbs, and the largest scale as a minimum.
    NumericSum,
    /// One minimum. A maximum inverts the bytes.
    Extreme { is_max: bool },
    /// The same for a type whose equal values can differ: the sort key, the text, and the length of the text.
    KeyedExtreme { is_max: bool, kind: Type },
}

impl Total {
    /// The total for a call with this result, and what it takes of a row.
    pub(crate) fn of(call: &Expr, result: &DataType) -> Result<(Self, Expr)> {
        let other = || {
            unsupported(
                "a materialized aggregate other than count, sum, avg, min and max, or one with DISTINCT,",
            )
        };
        let Expr::AggregateFunction(call) = call.clone().unalias_nested().data else { return Err(other()) };
        let (own, value) = (own_aggregate(&call.func), call.params.args.first().cloned().ok_or_else(other)?);
        let (name, kind, is_distinct) = match own {
            Some(own) => (own.name.as_str(), own.result.clone(), own.input == Input::Distinct),
            None => (call.func.name(), kind_of(result), call.params.distinct),
        };
        let is_max = matches!(name, "max" | "bool_or");
        let (total, value) = match (name, kind) {
            ("count" | "sum", _) if is_distinct => return Err(other()),
            ("count", _) => (Self::Count, when(value.is_not_null(), lit(true)).end()?),
            ("sum", Type::Real | Type::Double) => {
                return Err(unsupported(
                    "a materialized sum or avg of doubles, which would drift without a cast to decimal,",
                ));
            }
            ("sum", Type::Interval) => (Self::IntervalSum, value),
            ("sum", Type::Numeric) => (Self::NumericSum, value),
            ("sum", _) if matches!(result, DataType::Decimal256(..)) => {
                (Self::NumericSum, cast(value, DataType::Utf8))
            }
            ("sum", _) => (Self::Sum, value),
            ("min" | "max" | ANY_VALUE, kind) if own.is_some() => {
                refuse_if(
                    !kind.is_ordered(),
                    &format!("a group or total of type {} in a materialized view", kind.name()),
                )?;
                (Self::KeyedExtreme { is_max, kind }, value)
            }
            ("min" | "max" | "bool_and" | "bool_or", _) => (Self::Extreme { is_max }, value),
            _ => return Err(other()),
        };
        Ok((
            total,
            call.params.filter.into_iter().try_fold(value, |value, filter| when(*filter, value).end())?,
        ))
    }

    /// The type in which a column of this type is read from the groups.
    pub(crate) fn stored_type(&self, result: &DataType) -> Type {
        if *self == Self::NumericSum { Type::Numeric } else { kind_of(result) }
    }

    /// The number of its sums, without limbs.
    fn width(&self) -> usize {
        match self {
            Self::Key | Self::Extreme { .. } | Self::KeyedExtreme { .. } => 0,
            Self::Count => 1,
            Self::Sum | Self::NumericSum => 3,
            Self::IntervalSum => 4,
        }
    }
}

fn turned(is_max: bool, bytes: Vec<u8>) -> Vec<u8> {
    if is_max { bytes.into_iter().map(|byte| !byte).collect() } else { bytes }
}

/// What a row with these inputs adds to its group.
pub(crate) fn contribution(totals: &[Total], values: &Row, kinds: &[Type]) -> Result<Group, Error> {
    let (mut group, mut limbs) = (Group::default(), Vec::new());
    let halves = |number: i128| [1, number >> 64, number & i128::from(u64::MAX)];
    for ((total, value), kind) in totals.iter().zip(values).zip(kinds) {
        match (total, value) {
            (Total::Key, _) => group.values.push(value.ordered(kind)),
            (Total::Count, _) => group.sums.push((!value.is_null()).into()),
            (Total::Sum, Datum::Integer(number)) => group.sums.extend(halves((*number).into())),
            (Total::Sum, Datum::Decimal(number)) => group.sums.extend(halves(number.0)),
            (Total::IntervalSum, &Datum::Interval(months, days, us)) => {
                group.sums.extend([1, i128::from(months), days.into(), us.into()]);
            }
            (Total::Sum | Total::IntervalSum, _) => group.sums.extend(std::iter::repeat_n(0, total.width())),
            (Total::NumericSum, _) => {
                let text = if let Datum::Text(text) = value { &**text } else { "" };
                let (digits, scale) = split(if SPECIAL.contains(&text) { "" } else { text });
                group.sums.extend(SPECIAL.map(|special| i128::from(special == text)));
                group.minimums.push((!value.is_null()).then(|| (!scale).to_be_bytes().into()));
                limbs.push(digits);
            }
            (Total::Extreme { .. } | Total::KeyedExtreme { .. }, Datum::Null) => group.minimums.push(None),
            (Total::Extreme { is_max }, _) => group.minimums.push(Some(turned(*is_max, value.ordered(kind)))),
            (Total::KeyedExtreme { is_max, kind }, _) => {
                let (mut key, text) = (Vec::new(), output(value, kind, &DEFAULTS)?);
                sort_key(value, kind, &mut key)?;
                let length = (text.len() as u32).to_be_bytes();
                group.minimums.push(Some([&turned(*is_max, key), text.as_bytes(), &length].concat()));
            }
        }
    }
    for place in 0..limbs.iter().map(Vec::len).max().unwrap_or(0) {
        group.sums.extend(limbs.iter().map(|limbs| limbs.get(place).unwrap_or(&0)));
    }
    Ok(group)
}

/// The limbs and the scale of a finite `numeric`.
fn split(text: &str) -> (Vec<i128>, u16) {
    let (sign, digits) = text.strip_prefix('-').map_or((1, text), |digits| (-1, digits));
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let limb =
        |digits: &[u8]| sign * digits.iter().fold(0, |limb, digit| limb * 10 + i128::from(digit & 0xf));
    let mut left = whole.as_bytes().rchunks(LIMB_DIGITS).map(limb);
    let mut right = fraction
        .as_bytes()
        .chunks(LIMB_DIGITS)
        .map(|digits| limb(digits) * 10_i128.pow((LIMB_DIGITS - digits.len()) as u32));
    let limbs = (0..left.len().max(right.len())).flat_map(|_| [left.next(), right.next()]);
    (limbs.map(Option::unwrap_or_default).collect(), fraction.len() as u16)
}

/// The sum of these counts of special values and these limbs.
fn numeric_sum(counts: [i128; 3], limbs: &[i128], scale: u16) -> Result<Value, Error> {
    let (base, mut sum) = (Numeric::new(10_i128.pow(LIMB_DIGITS as u32), 0), Numeric::default());
    for limb in limbs.iter().skip(1).step_by(2).rev() {
        sum = sum.add(&Numeric::new(*limb, 0))?.divide_at(&base, scale.into())?;
    }
    let mut left = limbs.iter().step_by(2).rev();
    let append = |whole: Numeric, limb: &i128| whole.multiply(&base)?.add(&Numeric::new(*limb, 0));
    sum = sum.add(&left.try_fold(Numeric::default(), append)?)?;
    for (special, _) in SPECIAL.into_iter().zip(counts).filter(|(_, count)| *count > 0) {
        sum = sum.add(&Numeric::parse(special)?)?;
    }
    Ok(sum.into_value())
}

fn text_of_extreme(bytes: &[u8]) -> Option<&str> {
    let (rest, length) = bytes.split_last_chunk()?;
    str::from_utf8(&rest[rest.len().checked_sub(u32::from_be_bytes(*length) as usize)?..]).ok()
}

fn number(units: i128, kind: &Type) -> Option<Value> {
    match kind {
        Type::Decimal(digits, scale) => Decimal(units, *scale).exactly(*digits, *scale).map(Datum::Decimal),
        _ => units.try_into().ok().map(Datum::Integer),
    }
}

fn interval(months: i128, days: i128, us: i128) -> Option<Value> {
    Some(Datum::Interval(months.try_into().ok()?, days.try_into().ok()?, us.try_into().ok()?))
}

/// The output of the aggregate for a group. The default group gives that for no rows.
pub(crate) fn row_of(group: Group, totals: &[Total], columns: &[Column]) -> Result<Row> {
    let (mut values, mut sums, mut minimums) =
        (group.values.into_iter(), group.sums.iter(), group.minimums.into_iter());
    let (mut sum, mut minimum) =
        (|| *sums.next().unwrap_or(&0), || minimums.next().flatten().unwrap_or_default());
    let mut first_limb = totals.iter().map(Total::width).sum();
    let stride = totals.iter().filter(|total| **total == Total::NumericSum).count();
    let value = |(total, Column { kind, .. }): (&Total, &Column)| match total {
        Total::Key => Ok(Datum::from_ordered(&values.next().unwrap_or_default(), kind)),
        Total::Count => number(sum(), kind).ok_or_else(overflow),
        Total::Sum => match [sum(), sum(), sum()] {
            [0, ..] => Ok(Datum::Null),
            [_, upper, lower] => upper
                .checked_mul(1 << 64)
                .and_then(|upper| number(upper.checked_add(lower)?, kind))
                .ok_or_else(overflow),
        },
        Total::IntervalSum => match [sum(), sum(), sum(), sum()] {
            [0, ..] => Ok(Datum::Null),
            [_, months, days, us] => interval(months, days, us).ok_or_else(overflow),
        },
        Total::NumericSum => {
            let counts = [sum(), sum(), sum()];
            let limbs = Vec::from_iter(group.sums.iter().copied().skip(first_limb).step_by(stride));
            first_limb += 1;
            let Ok(scale) = minimum().try_into() else { return Ok(Datum::Null) };
            Ok(numeric_sum(counts, &limbs, !u16::from_be_bytes(scale))?)
        }
        Total::Extreme { is_max } => Ok(Datum::from_ordered(&turned(*is_max, minimum()), kind)),
        Total::KeyedExtreme { kind, .. } => {
            text_of_extreme(&minimum()).map_or(Ok(Datum::Null), |text| Ok(input(text, kind, &DEFAULTS)?))
        }
    };
    totals.iter().zip(columns).map(value).collect()
}
