//! Chooses the implementation of an aggregate.

use super::function::Function;
use super::over::Over;
use super::{AggregateCall, Order, applied, foreign, row_key};
use crate::error::{Result, bad_query};
use crate::expr::arrays::{data_type, kind_of};
use crate::expr::functions::FUNCTIONS;
use crate::expr::typed::routine::{Action, Routine};
use crate::expr::typed::{Typed, Typer};
use datafusion::arrow::datatypes::DataType;
use datafusion::functions_aggregate::sum::sum_udaf;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{AggregateUDF, Expr, cast, lit, when};
use ebla_pgtypes::aggregates::{Aggregate, Input, MEAN, sum_type};
use ebla_pgtypes::types::array_of;
use ebla_schema::Type;
use std::sync::Arc;

/// All other aggregates skip a row whose first argument is NULL.
const KEEP_NULLS: [&str; 5] = ["array_agg", "json_agg", "jsonb_agg", "json_object_agg", "jsonb_object_agg"];

/// The arguments have the types of the overload, which returns `result`.
pub(super) fn bind(
    typer: &Typer,
    result: Type,
    mut call: AggregateCall,
    over: Option<&Over>,
) -> Result<Typed> {
    let is_argument = |item: &Order| call.arguments.iter().any(|it| is_cast_of(&it.expr, &item.value.expr));
    if call.is_distinct && !call.order.iter().all(is_argument) {
        return Err(bad_query(
            "42P10",
            "an aggregate with DISTINCT is ordered only by its arguments: change ORDER BY",
        ));
    }
    if call.arguments.is_empty() {
        call.arguments.push(Typed::new(lit(1_i64), Type::Bigint));
    }
    let first = &call.arguments[0];
    let result = match call.name.as_str() {
        "min" | "max" => first.kind.clone(),
        "array_agg" => array_of(first.kind.clone()),
        _ => result,
    };
    if call.ignores_nulls {
        call.filter = call.filter.into_iter().chain([first.expr.clone().is_not_null()]).reduce(Expr::and);
    }
    for value in call.arguments.iter_mut().chain(call.order.iter_mut().map(|item| &mut item.value)) {
        value.expr = guarded(std::mem::take(&mut value.expr), call.filter.as_ref())?;
    }
    call.filter.take_if(|filter| !filter.is_volatile() && !KEEP_NULLS.contains(&call.name.as_str()));
    Plain { typer, call, over }.bind(result)
}

/// Whether an argument is a value, or a cast of it.
fn is_cast_of(argument: &Expr, value: &Expr) -> bool {
    argument == value
        || matches!(argument, Expr::Cast(cast) if *cast.expr == *value)
        || matches!(Routine::of(argument), Some((Routine { action: Action::Cast, .. }, [inner])) if inner == value)
}

/// A value that is computed only for the rows that pass `FILTER`, and is NULL for the others.
pub(super) fn guarded(value: Expr, filter: Option<&Expr>) -> Result<Expr> {
    match filter {
        Some(filter) if !filter.is_volatile() => Ok(when(filter.clone(), value).end()?),
        _ => Ok(value),
    }
}

/// A product of decimals that is too long for a `Decimal`, computed in 256 bits instead of as text.
fn wide_product(value: &Expr) -> Option<Expr> {
    let (Routine { action: Action::Call(operator), types, .. }, factors) = Routine::of(value)? else {
        return None;
    };
    let (kernel, types) = (&FUNCTIONS["wide_product"], Vec::from_iter(types.iter().map(data_type)));
    (operator.signature.name == "*" && kernel.return_type(&types).is_ok())
        .then(|| kernel.call(factors.to_vec()))
}

/// A call with at least one argument.
struct Plain<'a> {
    typer: &'a Typer,
    call: AggregateCall,
    over: Option<&'a Over>,
}

impl Plain<'_> {
    fn bind(&self, result: Type) -> Result<Typed> {
        let value = &self.call.arguments[0];
        match self.call.name.as_str() {
            "every" => self.aggregate("bool_and", value, result),
            // Leaders and materialized views keep sums and counts.
            "avg" if self.call.filter.is_none() && !value.expr.is_volatile() => {
                let kind = if value.kind == Type::Real { Type::Double } else { value.kind.clone() };
                let value = Typed::new(value.expr.clone(), kind);
                let sum = self.aggregate("sum", &value, sum_type(&value.kind))?;
                let count = self.aggregate("count", &value, Type::Bigint)?;
                self.typer.apply(Action::Call(&MEAN), vec![sum, count], result)
            }
            name => self.aggregate(name, value, result),
        }
    }

    /// `value` stands for the first argument.
    fn aggregate(&self, name: &str, value: &Typed, result: Type) -> Result<Typed> {
        let AggregateCall { arguments, order, is_distinct, filter, .. } = &self.call;
        if self.over.is_none_or(|over| filter.is_none() && over.has_plain_frame(*is_distinct))
            && let Some(vectorized) = self.vectorized(name, value, &result)?
        {
            return Ok(vectorized);
        }
        let mut arguments: Vec<_> = [value].into_iter().chain(&arguments[1..]).cloned().collect();
        let types = arguments.iter().map(|argument| argument.kind.clone()).collect();
        let input = match (*is_distinct && !matches!(name, "min" | "max"), order.is_empty()) {
            (true, _) => Input::Distinct,
            (false, false) => Input::Sorted,
            (false, true) => Input::Unsorted,
        };
        if input != Input::Unsorted {
            arguments.push(row_key(self.typer, order.clone())?);
        }
        let aggregate = Aggregate::new(name, types, result.clone(), input, Arc::clone(&self.typer.context))?;
        let mut arguments: Vec<_> = arguments.into_iter().map(|argument| argument.expr).collect();
        if (name, &result, input) == ("sum", &Type::Double, Input::Unsorted) {
            arguments = vec![FUNCTIONS["summand"].call(arguments)];
        }
        let expr = match self.over {
            Some(over) => over.aggregate(aggregate, arguments, filter.clone()),
            None => self.native(Function::udf(aggregate), arguments, false),
        };
        Ok(Typed::new(expr, result))
    }

    /// The call of DataFusion's aggregate, if that gives the same result.
    fn vectorized(&self, name: &str, value: &Typed, result: &Type) -> Result<Option<Typed>> {
        let (is_distinct, is_grouped, key) =
            (self.call.is_distinct, self.over.is_none(), || self.typer.key(value.clone()));
        let (argument, is_distinct) = match (name, &value.kind) {
            ("sum", Type::Smallint | Type::Integer | Type::Bigint | Type::Decimal(..))
                if is_grouped || !is_distinct =>
            {
                return self.exact_sum(value).map(Some);
            }
            ("sum", Type::Numeric) if !is_distinct && let Some(product) = wide_product(&value.expr) => {
                let sum = self.native(sum_udaf(), vec![product], false);
                return Ok(Some(Typed::new(cast(sum, DataType::Utf8), Type::Numeric)));
            }
            ("count", _) if is_distinct => (key()?, true),
            ("count", _) => (wide_product(&value.expr).unwrap_or_else(|| value.expr.clone()), false),
            ("min" | "max", _) if !value.is_float() && key()? == value.expr => (value.expr.clone(), false),
            ("bool_and" | "bool_or", _) if is_grouped => (value.expr.clone(), false),
            ("array_agg", Type::Array(_)) => return Ok(None),
            ("array_agg", _) if is_grouped && !is_distinct && self.call.order.is_empty() => {
                (value.expr.clone(), false)
            }
            _ => return Ok(None),
        };
        let call = foreign::named(name).map(|function| self.native(function, vec![argument], is_distinct));
        Ok(call.map(|call| Typed::new(call, result.clone())))
    }

    /// `summand` widens the values, so that their sum cannot overflow.
    fn exact_sum(&self, value: &Typed) -> Result<Typed> {
        let summand = &FUNCTIONS["summand"];
        let sum =
            self.native(sum_udaf(), vec![summand.call(vec![value.expr.clone()])], self.call.is_distinct);
        Ok(match sum_udaf().return_type(&[summand.return_type(&[data_type(&value.kind)])?])? {
            DataType::Decimal256(..) => Typed::new(cast(sum, DataType::Utf8), Type::Numeric),
            other => Typed::new(sum, kind_of(&other)),
        })
    }

    fn native(&self, function: Arc<AggregateUDF>, arguments: Vec<Expr>, is_distinct: bool) -> Expr {
        let filter = self.call.filter.clone().map(Box::new);
        let call = AggregateFunction::new_udf(function, arguments, is_distinct, filter, Vec::new(), None);
        applied(call, self.over)
    }
}
