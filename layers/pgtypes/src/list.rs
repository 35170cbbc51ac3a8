//! The list of all functions and operators. A name on it has every overload that PostgreSQL has for our types.

use crate::{Call, Error, Result, Signature, Value};
use crate::{aggregates, comparisons, containers, json, numbers, objects, session, strings, time};
use ebla_schema::Datum;
use std::sync::LazyLock;

/// Sorted by name.
static LIST: LazyLock<Vec<Function>> = LazyLock::new(|| {
    let families = [
        comparisons::functions(),
        numbers::functions(),
        time::functions(),
        strings::functions(),
        json::functions(),
        containers::functions(),
        session::functions(),
        crate::effects::functions(),
        crate::enums::functions(),
        objects::functions(),
        aggregates::functions(),
    ];
    let mut all: Vec<_> = families.into_iter().flatten().collect();
    all.sort_by(|a, b| a.signature.name.cmp(&b.signature.name));
    all
});

/// All functions and operators.
#[must_use]
pub fn functions() -> &'static [Function] {
    &LIST
}

/// The functions or operators that have this name.
#[must_use]
pub fn overloads(name: &str) -> &'static [Function] {
    let rest = &LIST[LIST.partition_point(|function| *function.signature.name < *name)..];
    &rest[..rest.partition_point(|function| function.signature.name == name)]
}

/// The rows of a set-returning function, computed on demand.
pub type Rows = Box<dyn Iterator<Item = Result<Value>> + Send>;

/// How a function is computed.
#[derive(Clone, Copy, Debug)]
pub enum Body {
    /// One value for each call.
    Scalar(fn(&Call<'_>) -> Result<Value>),
    /// Any number of values for each call.
    Set(fn(&Call<'_>) -> Result<Rows>),
    /// By the SQL layer, from the rows of a group or a window frame.
    Aggregate,
    /// By the SQL layer, from the rows of a partition.
    Window,
    /// Not at all. It is listed so that no other overload takes its calls.
    Refused,
}

/// What a result depends on.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum Volatility {
    /// Only the arguments and the [`crate::Style`].
    #[default]
    Immutable,
    /// Also the time, the session or the catalog. It is constant within a statement.
    Stable,
    /// It may differ in each call.
    Volatile,
}

/// What a function does with settings, beyond what its types imply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SettingUse {
    /// It returns the one that its first argument names.
    Reads,
    /// It assigns that one.
    Changes,
    /// Its result depends on the time zone or the search path.
    Depends,
}

/// One overload of a function or an operator.
#[derive(Debug)]
#[non_exhaustive]
pub struct Function {
    /// Its name, parameters and result.
    pub signature: Signature,
    /// How it is computed.
    pub body: Body,
    /// Whether a NULL argument makes the result NULL or empty, without a call.
    pub is_strict: bool,
    /// What its result depends on.
    pub volatility: Volatility,
    /// Whether its time or its result can be far larger than its arguments. Leaders do not run such functions.
    pub is_costly: bool,
    /// Whether it changes or reads state outside of its statement, so that the number and order of its calls matter.
    pub has_effect: bool,
    /// What it does with settings.
    pub settings: Option<SettingUse>,
}

impl Function {
    /// A function that is strict and immutable.
    ///
    /// # Panics
    /// If the signature is malformed.
    #[must_use]
    pub fn new(signature: &str, body: Body) -> Self {
        let signature =
            Signature::parse(signature).unwrap_or_else(|| panic!("malformed signature {signature}"));
        Self {
            signature,
            body,
            is_strict: true,
            volatility: Volatility::Immutable,
            is_costly: false,
            has_effect: false,
            settings: None,
        }
    }

    /// A function with one result.
    #[must_use]
    pub fn scalar(signature: &str, body: fn(&Call<'_>) -> Result<Value>) -> Self {
        Self::new(signature, Body::Scalar(body))
    }

    /// A set-returning function.
    #[must_use]
    pub fn set(signature: &str, body: fn(&Call<'_>) -> Result<Rows>) -> Self {
        Self::new(signature, Body::Set(body))
    }

    /// Its body also gets NULL arguments.
    #[must_use]
    pub fn called_on_null(self) -> Self {
        Self { is_strict: false, ..self }
    }

    /// See [`Volatility::Stable`].
    #[must_use]
    pub fn stable(self) -> Self {
        Self { volatility: Volatility::Stable, ..self }
    }

    /// See [`Volatility::Volatile`].
    #[must_use]
    pub fn volatile(self) -> Self {
        Self { volatility: Volatility::Volatile, ..self }
    }

    /// See [`Self::is_costly`].
    #[must_use]
    pub fn costly(self) -> Self {
        Self { is_costly: true, ..self }
    }

    /// See [`Self::has_effect`].
    pub(crate) fn with_effect(self) -> Self {
        Self { has_effect: true, ..self.volatile() }
    }

    /// See [`SettingUse`].
    pub(crate) fn with(self, settings: SettingUse) -> Self {
        Self { settings: Some(settings), ..self }
    }

    /// The result of a scalar function.
    ///
    /// # Errors
    /// Those of the function.
    #[inline]
    pub fn value(&self, call: &Call<'_>) -> Result<Value> {
        let Body::Scalar(body) = self.body else { return Err(Error::mistyped()) };
        if self.skips(call) { Ok(Datum::Null) } else { body(call) }
    }

    /// The rows of a set-returning function. A scalar function has one.
    ///
    /// # Errors
    /// Those of the function.
    pub fn rows(&self, call: &Call<'_>) -> Result<Rows> {
        let Body::Set(body) = self.body else { return Ok(Box::new(std::iter::once(self.value(call)))) };
        if self.skips(call) { Ok(Box::new(std::iter::empty())) } else { body(call) }
    }

    fn skips(&self, call: &Call<'_>) -> bool {
        self.is_strict && call.arguments.iter().any(Datum::is_null)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_overload_is_listed_twice() {
        let patterns =
            |function: &'static Function| function.signature.parameters.iter().map(|each| &each.pattern);
        for function in functions() {
            let same = overloads(&function.signature.name)
                .iter()
                .filter(|other| patterns(other).eq(patterns(function)));
            assert_eq!(same.count(), 1, "{}", function.signature.text);
        }
    }
}
