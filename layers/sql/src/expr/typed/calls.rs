//! Calls of the listed functions and operators.

use super::routine::Action;
use super::{Typed, Typer};
use crate::error::{Cause, Result, bad_query};
use crate::expr::json_forms::gives_numbers;
use ebla_pgtypes::session::CHANGING_SETTING;
use ebla_pgtypes::{Argument, Body, Coercion, Function, Pattern, SettingUse, input, resolve};
use ebla_schema::Type;

/// An overload with its arguments, which have the types and the order of its parameters.
#[derive(Clone, Debug)]
pub(crate) struct Bound {
    pub(crate) function: &'static Function,
    /// One for a `numeric` parameter may be a `Decimal`.
    pub(crate) arguments: Vec<Typed>,
    pub(crate) result: Type,
    /// Whether JSON shows a `numeric` result as a number.
    pub(crate) gives_numbers: bool,
}

impl Typer {
    /// Calls a scalar function or an operator.
    pub(crate) fn call(&self, name: &str, arguments: Vec<Typed>) -> Result<Typed> {
        self.scalar(self.bind(name, arguments, &[])?)
    }

    /// The operator `%` in a request with floats, which it also takes. JSON shows their remainder as a number.
    pub(crate) fn float_remainder(&self, operands: [Typed; 2]) -> Result<Typed> {
        if !operands.iter().any(Typed::is_float) {
            return self.call("%", operands.into());
        }
        let exact = self.cast_all(operands.into(), &Type::Numeric, Coercion::Explicit)?;
        Ok(self.call("%", exact)?.number_if(true))
    }

    /// Chooses an overload of any kind of function. `names` belong to the last arguments.
    pub(crate) fn bind(&self, name: &str, mut given: Vec<Typed>, names: &[String]) -> Result<Bound> {
        self.hint_call(name, &mut given, names);
        let types: Vec<_> = given.iter().map(|argument| argument.kind.clone()).collect();
        let resolved = match resolve(name, &types, names) {
            Err(error) if Cause::of(error.state) == Cause::UndefinedFunction => {
                let again = self.as_declared(&given)?.and_then(|given| self.bind(name, given, names).ok());
                return again.ok_or_else(|| error.into());
            }
            resolved => resolved?,
        };
        let gives_numbers = gives_numbers(name, &given);
        let (function, mut arguments) = (resolved.function, Vec::new());
        for (place, (argument, kind)) in resolved.arguments.into_iter().enumerate() {
            let value = match argument {
                Argument::Given(index) => {
                    Typed { expr: std::mem::take(&mut given[index].expr), ..given[index].clone() }
                }
                Argument::Default(text) => Typed::constant(input(text, &kind, &self.context)?, kind.clone())?,
            };
            arguments.push(
                match function.signature.parameters.get(place).map(|parameter| &parameter.pattern) {
                    Some(Pattern::Exact(Type::Numeric)) => self.exact(value)?,
                    _ => self.cast(value, &kind, Coercion::Implicit)?,
                },
            );
        }
        self.volatility.update(|highest| highest.max(function.volatility));
        self.settings.note_call(function.settings, &arguments, &resolved.result);
        Ok(Bound { function, arguments, result: resolved.result, gives_numbers })
    }

    /// The call of a scalar function or an operator.
    pub(crate) fn scalar(&self, call: Bound) -> Result<Typed> {
        if !matches!(call.function.body, Body::Scalar(_)) {
            let name = &call.function.signature.name;
            return Err(bad_query("42809", format!("{name} is no scalar function: call it in a subquery")));
        }
        if call.arguments.iter().any(|argument| argument.expr.as_literal().is_none()) {
            if let Some(comparison) = self.comparison(&call)? {
                return Ok(comparison);
            }
            if let Some(vectorized) = self.kernel(&call)? {
                return Ok(vectorized.number_if(call.gives_numbers));
            }
        }
        let may_change = self.settings.has_changed.get() && call.function.settings == Some(SettingUse::Reads);
        let function = if may_change { &CHANGING_SETTING } else { call.function };
        Ok(self.apply(Action::Call(function), call.arguments, call.result)?.number_if(call.gives_numbers))
    }
}
