//! Variance, covariance and regression. Exact numbers keep exact sums. Floats use the algorithm of Youngs and Cramer,
//! with PostgreSQL's order of operations, on which the last digits depend.

use super::{State, first};
use crate::numbers::{Numeric, out_of_range};
use crate::types::array_of;
use crate::{Call, Error, Result, Value};
use ebla_schema::{Datum, Type};

/// A measure of one variable.
#[derive(Clone, Copy, Debug)]
pub(super) struct Spread {
    is_sample: bool,
    is_root: bool,
}

pub(super) const SPREADS: [(&str, Spread); 6] = [
    ("var_pop", Spread { is_sample: false, is_root: false }),
    ("var_samp", Spread { is_sample: true, is_root: false }),
    ("variance", Spread { is_sample: true, is_root: false }),
    ("stddev_pop", Spread { is_sample: false, is_root: true }),
    ("stddev_samp", Spread { is_sample: true, is_root: true }),
    ("stddev", Spread { is_sample: true, is_root: true }),
];

/// A measure of two variables, for at least one row.
type Paired = fn(&Sums) -> Option<f64>;

pub(super) const PAIRED: [(&str, Paired); 11] = [
    ("regr_avgx", |s| Some(s.x / s.n)),
    ("regr_avgy", |s| Some(s.y / s.n)),
    ("regr_sxx", |s| Some(s.xx)),
    ("regr_syy", |s| Some(s.yy)),
    ("regr_sxy", |s| Some(s.xy)),
    ("covar_pop", |s| Some(s.xy / s.n)),
    ("covar_samp", |s| (s.n > 1.0).then(|| s.xy / (s.n - 1.0))),
    ("corr", |s| (s.xx != 0.0 && s.yy != 0.0).then(|| s.xy / (s.xx * s.yy).sqrt())),
    ("regr_r2", |s| (s.xx != 0.0).then(|| if s.yy == 0.0 { 1.0 } else { s.xy * s.xy / (s.xx * s.yy) })),
    ("regr_slope", |s| (s.xx != 0.0).then(|| s.xy / s.xx)),
    ("regr_intercept", |s| (s.xx != 0.0).then(|| (s.y - s.x * s.xy / s.xx) / s.n)),
];

pub(super) fn start(name: &str, result: &Type) -> Option<Box<dyn State>> {
    let measure = match SPREADS.into_iter().find(|spread| spread.0 == name) {
        Some((_, spread)) if *result == Type::Numeric => {
            return Some(Box::new(Exact { spread, sums: Default::default() }));
        }
        Some((_, spread)) => Measure::Spread(spread),
        None => Measure::Paired(PAIRED.into_iter().find(|paired| paired.0 == name)?.1),
    };
    Some(Box::new(Floats { measure, sums: Sums::default() }))
}

#[derive(Clone, Debug)]
struct Exact {
    spread: Spread,
    /// The count, the sum, and the sum of squares.
    sums: [Numeric; 3],
}

impl Exact {
    fn increase(&mut self, by: [Numeric; 3]) -> Result<()> {
        self.sums.iter_mut().zip(by).try_for_each(|(sum, more)| sum.add(&more).map(|new| *sum = new))
    }
}

impl State for Exact {
    fn add(&mut self, call: &Call<'_>) -> Result<()> {
        let Some(value) = first(call).map(Numeric::of).transpose()? else { return Ok(()) };
        let exact = value.multiply(&value).ok().filter(|square| square.scale() == 2 * value.scale());
        let square = exact
            .ok_or_else(|| Error::unsupported("the variance of a number whose square exceeds numeric"))?;
        self.increase([1.into(), value, square])
    }

    fn result(&self, _: &Call<'_>) -> Result<Value> {
        let [count, sum, squares] = &self.sums;
        let divisor = count.multiply(&count.subtract(&i64::from(self.spread.is_sample).into())?)?;
        if divisor.is_zero() {
            return Ok(Datum::Null);
        }
        let dividend = count.multiply(squares)?.subtract(&sum.multiply(sum)?)?;
        if dividend <= Numeric::default() {
            return Ok(Numeric::default().into_value());
        }
        let variance = dividend.divide(&divisor)?;
        Ok(if self.spread.is_root { variance.sqrt_at(variance.scale())? } else { variance }.into_value())
    }

    fn partial(&self, _: &Call<'_>) -> Result<Value> {
        Ok(Datum::List(self.sums.clone().map(Numeric::into_value).into()))
    }

    fn partial_type(&self, _: &Call<'_>) -> Type {
        array_of(Type::Numeric)
    }

    fn merge(&mut self, call: &Call<'_>) -> Result<()> {
        let sums = Call { arguments: call.list(0)?, ..*call };
        self.increase([sums.numeric(0)?, sums.numeric(1)?, sums.numeric(2)?])
    }

    fn bytes(&self) -> usize {
        size_of::<Self>() + self.sums.iter().map(Numeric::heap_bytes).sum::<usize>()
    }
}

/// The count, the sums of both variables, and the sums of the products of their deviations from the mean.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sums {
    n: f64,
    x: f64,
    y: f64,
    xx: f64,
    yy: f64,
    xy: f64,
}

impl Sums {
    fn fields(self) -> [f64; 6] {
        [self.n, self.x, self.y, self.xx, self.yy, self.xy]
    }

    /// `divide` rounds differently for one variable and for two.
    fn with(self, x: f64, y: f64, divide: fn(f64, f64) -> f64) -> Result<Self> {
        let mut new = Self { n: self.n + 1.0, x: self.x + x, y: self.y + y, ..self };
        let (dx, dy, pairs) = (x * new.n - new.x, y * new.n - new.y, (new.n * self.n).max(1.0));
        new.xx += divide(dx * dx, pairs);
        new.yy += divide(dy * dy, pairs);
        new.xy += divide(dx * dy, pairs);
        let (x_is_finite, y_is_finite) =
            (self.x.is_finite() && x.is_finite(), self.y.is_finite() && y.is_finite());
        check(new.x, x_is_finite).and(check(new.y, y_is_finite))?;
        for (sum, is_finite) in [
            (&mut new.xx, x_is_finite),
            (&mut new.yy, y_is_finite),
            (&mut new.xy, x_is_finite && y_is_finite),
        ] {
            check(*sum, is_finite)?;
            if !is_finite {
                *sum = f64::NAN;
            }
        }
        Ok(new)
    }

    fn merged(self, other: Self) -> Result<Self> {
        if self.n == 0.0 || other.n == 0.0 {
            return Ok(if self.n == 0.0 { other } else { self });
        }
        let (n, dx, dy) =
            (self.n + other.n, self.x / self.n - other.x / other.n, self.y / self.n - other.y / other.n);
        let between = |a: f64, b: f64| self.n * other.n * a * b / n;
        let new = Self {
            n,
            x: self.x + other.x,
            y: self.y + other.y,
            xx: self.xx + other.xx + between(dx, dx),
            yy: self.yy + other.yy + between(dy, dy),
            xy: self.xy + other.xy + between(dx, dy),
        };
        for ((sum, a), b) in new.fields().into_iter().zip(self.fields()).zip(other.fields()) {
            check(sum, a.is_finite() && b.is_finite())?;
        }
        Ok(new)
    }
}

/// An infinity from finite values is an overflow.
fn check(sum: f64, from_finite: bool) -> Result<()> {
    if from_finite && sum.is_infinite() { Err(out_of_range(&Type::Double)) } else { Ok(()) }
}

#[derive(Clone, Copy, Debug)]
enum Measure {
    Spread(Spread),
    Paired(Paired),
}

#[derive(Clone, Debug)]
struct Floats {
    measure: Measure,
    sums: Sums,
}

impl State for Floats {
    fn add(&mut self, call: &Call<'_>) -> Result<()> {
        self.sums = match *call.arguments {
            [Datum::Double(x)] => self.sums.with(x, 0.0, |a, b| a / b)?,
            [Datum::Double(y), Datum::Double(x)] => self.sums.with(x, y, |a, b| a * b.recip())?,
            _ => self.sums,
        };
        Ok(())
    }

    fn result(&self, _: &Call<'_>) -> Result<Value> {
        let result = match self.measure {
            Measure::Paired(measure) => measure(&self.sums).filter(|_| self.sums.n > 0.0),
            Measure::Spread(Spread { is_sample, is_root }) => {
                let divisor = self.sums.n - f64::from(is_sample);
                let variance = self.sums.xx / divisor;
                (divisor > 0.0).then(|| if is_root { variance.sqrt() } else { variance })
            }
        };
        Ok(result.map_or(Datum::Null, Datum::Double))
    }

    fn partial(&self, _: &Call<'_>) -> Result<Value> {
        Ok(Datum::List(self.sums.fields().map(Datum::Double).into()))
    }

    fn partial_type(&self, _: &Call<'_>) -> Type {
        array_of(Type::Double)
    }

    fn merge(&mut self, call: &Call<'_>) -> Result<()> {
        let fields = Call { arguments: call.list(0)?, ..*call };
        let [n, x, y, xx, yy, xy] = std::array::from_fn(|index| fields.float(index));
        self.sums = self.sums.merged(Sums { n: n?, x: x?, y: y?, xx: xx?, yy: yy?, xy: xy? })?;
        Ok(())
    }
}
