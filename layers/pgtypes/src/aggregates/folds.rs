//! The aggregates that keep one value: counts, sums, extremes and bitwise aggregates. An average keeps two.

use super::{ANY_VALUE, Scalar, State, bytes_of, first, record};
use crate::numbers::{Numeric, out_of_range};
use crate::{Call, Error, Function, Result, Value, compare};
use ebla_schema::{Datum, Type};
use std::cmp::Ordering;
use std::sync::LazyLock;

/// An average, from a sum and a count.
pub static MEAN: LazyLock<Function> =
    LazyLock::new(|| Function::scalar("mean(anyelement, int8) anyelement", mean));

/// The type of a sum.
#[must_use]
pub fn sum_type(kind: &Type) -> Type {
    match kind {
        Type::Smallint | Type::Integer => Type::Bigint,
        Type::Bigint | Type::Decimal(..) => Type::Numeric,
        other => other.clone(),
    }
}

pub(super) fn start(name: &str, kind: &Type) -> Option<Box<dyn State>> {
    if let Some(fold) = FloatFold::of(name, kind) {
        return Some(Box::new(Float { fold, total: None }));
    }
    let step: Step = match name {
        "count" | "regr_count" => return Some(Box::new(Count(0))),
        "avg" => {
            let sum = start("sum", if *kind == Type::Real { &Type::Double } else { kind })?;
            return Some(Box::new(Mean { sum, count: 0 }));
        }
        "sum" if sum_type(kind) == Type::Numeric => return Some(Box::new(ExactSum(None))),
        "sum" => add,
        "min" => |total, next, kind| extreme(total, next, kind, Ordering::Less),
        "max" => |total, next, kind| extreme(total, next, kind, Ordering::Greater),
        "bool_and" | "every" | "bit_and" => |total, next, _| bitwise(total, next, |a, b| a & b),
        "bool_or" | "bit_or" => |total, next, _| bitwise(total, next, |a, b| a | b),
        "bit_xor" => |total, next, _| bitwise(total, next, |a, b| a ^ b),
        ANY_VALUE => |_, _, _| Ok(()),
        _ => return None,
    };
    Some(Box::new(Fold { step, total: Datum::Null }))
}

/// Updates a total with the next value of a type. Neither is NULL.
type Step = fn(&mut Value, &Datum<'_>, &Type) -> Result<()>;

#[derive(Clone, Debug)]
struct Fold {
    step: Step,
    total: Value,
}

impl State for Fold {
    fn add(&mut self, call: &Call<'_>) -> Result<()> {
        match first(call) {
            Some(next) if self.total.is_null() => self.total = next.clone().into_owned(),
            Some(next) => (self.step)(&mut self.total, next, call.result)?,
            None => {}
        }
        Ok(())
    }

    fn result(&self, _: &Call<'_>) -> Result<Value> {
        Ok(self.total.clone())
    }

    fn bytes(&self) -> usize {
        size_of::<Step>() + bytes_of(&self.total)
    }
}

fn add(total: &mut Value, next: &Datum<'_>, _: &Type) -> Result<()> {
    *total = match (&*total, next) {
        (Datum::Integer(a), Datum::Integer(b)) => {
            Datum::Integer(a.checked_add(*b).ok_or_else(|| out_of_range(&Type::Bigint))?)
        }
        (Datum::Interval(months, days, us), &Datum::Interval(more_months, more_days, more_us)) => {
            let sum = || {
                Some(Datum::Interval(
                    months.checked_add(more_months)?,
                    days.checked_add(more_days)?,
                    us.checked_add(more_us)?,
                ))
            };
            sum()
                .ok_or_else(|| Error::new("22008", "a sum of intervals is out of range: add their epochs"))?
        }
        _ => return Err(Error::mistyped()),
    };
    Ok(())
}

/// Of equal values such as 1.0 and 1.00, PostgreSQL keeps the last. Only for `char` it keeps the first.
fn extreme(total: &mut Value, next: &Datum<'_>, kind: &Type, wanted: Ordering) -> Result<()> {
    let order = compare(next, total, kind)?;
    if order == wanted || (order.is_eq() && *kind != Type::Char) {
        *total = next.clone().into_owned();
    }
    Ok(())
}

fn bitwise(total: &mut Value, next: &Datum<'_>, operator: fn(i64, i64) -> i64) -> Result<()> {
    match (total, next) {
        (Datum::Integer(total), Datum::Integer(next)) => *total = operator(*total, *next),
        (Datum::Boolean(total), Datum::Boolean(next)) => {
            *total = operator((*total).into(), (*next).into()) != 0
        }
        _ => return Err(Error::mistyped()),
    }
    Ok(())
}

/// An aggregate whose state is one float.
#[derive(Clone, Copy, Debug)]
pub enum FloatFold {
    /// The sum of doubles.
    Sum,
    /// The sum of reals, which rounds to 32 bits at each step.
    RealSum,
    /// The minimum. NaN is greater than all other values.
    Min,
    /// The maximum.
    Max,
    /// The first value.
    First,
}

impl FloatFold {
    pub(super) fn of(name: &str, kind: &Type) -> Option<Self> {
        match (name, kind) {
            ("sum", Type::Double) => Some(Self::Sum),
            ("sum", Type::Real) => Some(Self::RealSum),
            ("min", Type::Real | Type::Double) => Some(Self::Min),
            ("max", Type::Real | Type::Double) => Some(Self::Max),
            (ANY_VALUE, Type::Real | Type::Double) => Some(Self::First),
            _ => None,
        }
    }

    /// The state after the next value.
    ///
    /// # Errors
    /// 22003 if a sum overflows.
    #[inline]
    pub fn step(self, total: f64, next: f64) -> Result<f64> {
        let (sum, kind) = match self {
            Self::Sum => (total + next, &Type::Double),
            Self::RealSum => (f64::from(total as f32 + next as f32), &Type::Real),
            Self::Min => return Ok(if total < next || next.is_nan() { total } else { next }),
            Self::Max => return Ok(if total > next || total.is_nan() { total } else { next }),
            Self::First => return Ok(total),
        };
        if sum.is_infinite() && total.is_finite() && next.is_finite() {
            Err(out_of_range(kind))
        } else {
            Ok(sum)
        }
    }
}

#[derive(Clone, Debug)]
struct Float {
    fold: FloatFold,
    total: Option<f64>,
}

impl State for Float {
    fn add(&mut self, call: &Call<'_>) -> Result<()> {
        if let Some(&Datum::Double(next)) = first(call) {
            self.total = Some(self.total.map_or(Ok(next), |total| self.fold.step(total, next))?);
        }
        Ok(())
    }

    fn result(&self, _: &Call<'_>) -> Result<Value> {
        Ok(self.total.map_or(Datum::Null, Datum::Double))
    }
}

#[derive(Clone, Debug)]
struct ExactSum(Option<Numeric>);

impl State for ExactSum {
    fn add(&mut self, call: &Call<'_>) -> Result<()> {
        if let Some(next) = first(call) {
            self.0 = Some(self.0.take().unwrap_or_default().add(&Numeric::of(next)?)?);
        }
        Ok(())
    }

    fn result(&self, _: &Call<'_>) -> Result<Value> {
        Ok(self.0.clone().map_or(Datum::Null, Numeric::into_value))
    }

    fn bytes(&self) -> usize {
        size_of::<Self>() + self.0.as_ref().map_or(0, Numeric::heap_bytes)
    }
}

/// The rows in which no argument is NULL.
#[derive(Clone, Debug)]
struct Count(i64);

impl State for Count {
    fn add(&mut self, call: &Call<'_>) -> Result<()> {
        self.0 += i64::from(!call.arguments.iter().any(Datum::is_null));
        Ok(())
    }

    fn result(&self, _: &Call<'_>) -> Result<Value> {
        Ok(Datum::Integer(self.0))
    }

    fn merge(&mut self, call: &Call<'_>) -> Result<()> {
        call.integer(0).map(|count| self.0 += count)
    }
}

#[derive(Clone, Debug)]
struct Mean {
    sum: Box<dyn State>,
    count: i64,
}

impl State for Mean {
    fn add(&mut self, call: &Call<'_>) -> Result<()> {
        self.count += i64::from(first(call).is_some());
        self.sum.add(call)
    }

    fn result(&self, call: &Call<'_>) -> Result<Value> {
        MEAN.value(&Call { arguments: &[self.sum.result(call)?, Datum::Integer(self.count)], ..*call })
    }

    fn partial(&self, call: &Call<'_>) -> Result<Value> {
        Ok(Datum::List(vec![self.sum.result(call)?, Datum::Integer(self.count)]))
    }

    fn partial_type(&self, call: &Call<'_>) -> Type {
        record(call.types.iter().map(sum_type).chain([Type::Bigint]))
    }

    fn merge(&mut self, call: &Call<'_>) -> Result<()> {
        let fields = Call { arguments: call.list(0)?, ..*call };
        self.count += fields.integer(1)?;
        self.sum.merge(&fields)
    }

    fn bytes(&self) -> usize {
        size_of::<Self>() + self.sum.bytes()
    }
}

fn mean(call: &Call<'_>) -> Result<Value> {
    let count = call.integer(1)?;
    match &call.arguments[0] {
        // PostgreSQL starts this sum at zero, so it is never -0.
        Datum::Double(sum) => Ok(Datum::Double((0.0 + sum) / count as f64)),
        sum @ Datum::Interval(..) => Scalar::new("/", &[Type::Interval, Type::Double])?
            .value(&[sum.clone(), Datum::Double(count as f64)], call.context),
        sum => Numeric::of(sum)?.divide(&count.into()).map(Numeric::into_value),
    }
}
