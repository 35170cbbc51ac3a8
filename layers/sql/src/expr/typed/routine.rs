//! Runs a function, a cast or a key row by row, as one of DataFusion's scalar functions.

use super::{Typed, Typer, doubles};
use crate::error::{Cause, Result, at_most};
use crate::expr::arrays::{borrowed, data_type};
use crate::expr::builder::Builder;
use crate::governor::memory::Charge;
use crate::governor::{self, batching, scratch, sizes};
use crate::limits::{NESTED_FIELDS_MAX, UNCOUNTED_BYTES};
use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::{DataFusionError, ScalarValue};
use datafusion::logical_expr::{
    self, ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
};
use ebla_pgtypes::{Call, Context, Function, Rows, Value, Volatility};
use ebla_schema::{ColumnSink as _, Datum, Type};
use std::sync::{Arc, Mutex};

/// What a routine does with each row.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Action {
    /// The function need not be on the list.
    Call(&'static Function),
    Cast,
    /// A type modifier, and whether its cast is explicit.
    Modify(i32, bool),
    /// The sort key. That of a float is a float, with one zero and one NaN.
    Key,
}

impl Action {
    fn is_volatile(self) -> bool {
        matches!(self, Self::Call(function) if function.volatility == Volatility::Volatile)
    }

    pub(crate) fn has_effect(self) -> bool {
        matches!(self, Self::Call(function) if function.has_effect)
    }

    fn run(self, call: &Call<'_>) -> ebla_pgtypes::Result<Value> {
        match (self, call.arguments, call.types) {
            (Self::Call(function), ..) => function.value(call),
            (_, [Datum::Null], _) => Ok(Datum::Null),
            (Self::Cast, [value], [kind]) => ebla_pgtypes::cast(value, kind, call.result, call.context),
            (Self::Modify(modifier, is_explicit), [value], [kind]) => {
                ebla_pgtypes::modify(value, kind, modifier, is_explicit, call.context)
            }
            (Self::Key, [Datum::Double(number)], _) => Ok(Datum::Double(doubles::key(*number))),
            (Self::Key, [value], [kind]) => {
                let mut key = Vec::new();
                ebla_pgtypes::sort_key(value, kind, &mut key).map(|()| Datum::Bytes(key.into()))
            }
            (Self::Cast | Self::Modify(..) | Self::Key, ..) => Err(ebla_pgtypes::Error::mistyped()),
        }
    }
}

/// An action on arguments of known types.
#[derive(Debug)]
pub(crate) struct Routine {
    pub(crate) action: Action,
    pub(crate) types: Vec<Type>,
    pub(crate) result: Type,
    pub(crate) context: Arc<Context>,
    /// As plans show it.
    name: String,
    signature: Signature,
    /// Its last large result for constant arguments. The optimizer or an operator keeps that.
    constant: Mutex<Option<Charge>>,
}

impl Typer {
    /// Applies an action to arguments as they are.
    pub(crate) fn apply(&self, action: Action, arguments: Vec<Typed>, result: Type) -> Result<Typed> {
        at_most(sizes::fields(&result), NESTED_FIELDS_MAX, "fields in a record")?;
        let is_constant =
            !action.is_volatile() && arguments.iter().all(|argument| argument.expr.as_literal().is_some());
        let values: Option<Vec<_>> =
            is_constant.then(|| arguments.iter().map(Typed::value).collect()).flatten();
        let (exprs, types): (Vec<_>, Vec<_>) = arguments.into_iter().map(|it| (it.expr, it.kind)).unzip();
        if let Some(arguments) = &values {
            let call = Call { arguments, types: &types, result: &result, context: &self.context };
            match scratch::scope(|| action.run(&call)) {
                Ok(value) => {
                    scratch::remove_constants(
                        exprs.iter().filter_map(Expr::as_literal).map(sizes::of_scalar).sum(),
                    );
                    return Typed::constant(value, result);
                }
                // The optimizer would fold it again, and not count the constant.
                Err(error) if Cause::of(error.state) == Cause::OutOfMemory => return Err(error.into()),
                Err(_) => {}
            }
        }
        self.context.interrupt.check()?;
        Ok(Typed::new(
            Routine::new(action, types, result.clone(), Arc::clone(&self.context)).call(exprs),
            result,
        ))
    }
}

impl Routine {
    pub(crate) fn new(action: Action, types: Vec<Type>, result: Type, context: Arc<Context>) -> Self {
        let name = match action {
            Action::Call(function) => function.signature.name.clone(),
            Action::Cast => format!("as_{}", result.name()),
            Action::Modify(modifier, is_explicit) => {
                format!("{}_{modifier}", if is_explicit { "truncate" } else { "fit" })
            }
            Action::Key => "sort_key".to_owned(),
        };
        let volatility = if action.is_volatile() {
            logical_expr::Volatility::Volatile
        } else {
            logical_expr::Volatility::Immutable
        };
        let signature = if types.is_empty() {
            Signature::nullary(volatility)
        } else {
            Signature::any(types.len(), volatility)
        };
        Self { action, types, result, context, name, signature, constant: Mutex::default() }
    }

    pub(crate) fn call(self, arguments: Vec<Expr>) -> Expr {
        ScalarUDF::from(self).call(arguments)
    }

    /// The routine that an expression calls, and its arguments.
    pub(crate) fn of(expr: &Expr) -> Option<(&Self, &[Expr])> {
        let Expr::ScalarFunction(call) = expr else { return None };
        Some((call.func.inner().downcast_ref()?, &call.args))
    }

    pub(crate) fn may_read_style(&self) -> bool {
        ebla_pgtypes::depends_on_style(self.types.iter().chain([&self.result]))
    }

    /// The results of a set-returning function.
    pub(crate) fn rows(&self, arguments: &[Datum<'_>]) -> ebla_pgtypes::Result<Rows> {
        let Action::Call(function) = self.action else { return Err(ebla_pgtypes::Error::mistyped()) };
        self.context.interrupt.check()?;
        function.rows(&Call { arguments, types: &self.types, result: &self.result, context: &self.context })
    }

    fn evaluate(&self, arguments: &[ColumnarValue], rows: usize) -> Result<ColumnarValue> {
        let is_scalar = |argument: &ColumnarValue| matches!(argument, ColumnarValue::Scalar(_));
        let is_constant = rows > 0 && !self.action.is_volatile() && arguments.iter().all(is_scalar);
        if !is_constant && let Some(results) = doubles::vectorized(self, arguments, rows) {
            governor::checkpoint()?;
            let results: ArrayRef = Arc::new(results);
            scratch::keep(&results)?;
            return Ok(results.into());
        }
        if self.action.has_effect() {
            batching::forbid_restart();
        }
        let count = if is_constant { 1 } else { rows };
        // The expressions of fragments and feeds are planned in one activity, and run in others.
        let context = &Context { interrupt: governor::interrupt(), ..Context::clone(&self.context) };
        let arrays = arguments.iter().map(|argument| argument.to_array(1)).collect::<Result<Vec<_>, _>>()?;
        scratch::check_copies(&arrays, count)?;
        let mut columns =
            arrays.iter().map(|array| Ok(borrowed(array)?.into_iter())).collect::<Result<Vec<_>>>()?;
        let (mut row, mut results) =
            (vec![Datum::Null; arrays.len()], Builder::new(&data_type(&self.result), count));
        let (mut bytes, mut counted) = (0, 0);
        for done in 1..=count {
            context.interrupt.check()?;
            // A constant has one value, which stays in the row.
            for (value, column) in row.iter_mut().zip(&mut columns) {
                if let Some(next) = column.next() {
                    value.set(next);
                }
            }
            let call = Call { arguments: &row, types: &self.types, result: &self.result, context };
            let mut result = self.action.run(&call)?;
            bytes += sizes::of_value(&result);
            if bytes > counted + UNCOUNTED_BYTES {
                scratch::grow(bytes, done)?;
                counted = bytes;
            }
            results.push(&mut result);
        }
        let results = results.finish()?;
        scratch::keep(&results)?;
        if !is_constant {
            return Ok(results.into());
        }
        // The operator may repeat it for each row.
        batching::check(bytes * rows, rows)?;
        if bytes > UNCOUNTED_BYTES {
            let mut constant = governor::lock(&self.constant);
            drop(constant.take());
            *constant = Some(Charge::of(bytes, &governor::memory())?);
        }
        Ok(ScalarValue::try_from_array(&results, 0)?.into())
    }
}

identified_by!(Routine, |it| &it.name, &it.types, &it.result);

impl ScalarUDFImpl for Routine {
    fn name(&self) -> &str {
        &self.name
    }

    /// DataFusion tells the columns of a plan apart by this name, and several of our types share an Arrow type.
    fn schema_name(&self, arguments: &[Expr]) -> Result<String, DataFusionError> {
        let shown = if crate::expr::functions::is_abbreviated(arguments) { &[] } else { arguments };
        let arguments =
            shown.iter().zip(&self.types).map(|(expr, kind)| format!("{} {kind}", expr.schema_name()));
        Ok(format!("{}({}) {}", self.name, arguments.collect::<Vec<_>>().join(", "), self.result))
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn is_strict(&self) -> bool {
        !matches!(self.action, Action::Call(function) if !function.is_strict)
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType, DataFusionError> {
        // Each pass of the planner asks for types.
        governor::checkpoint()?;
        Ok(data_type(&self.result))
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue, DataFusionError> {
        Ok(self.evaluate(&call.args, call.number_rows)?)
    }
}
