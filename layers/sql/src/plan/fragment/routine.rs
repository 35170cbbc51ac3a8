//! A listed function, a cast or a sort key within a fragment. A leader checks its types again.

use super::Term;
use crate::expr::arrays::DIGITS_MAX;
use crate::expr::typed::routine::{Action, Routine};
use ebla_pgtypes::constructs::{ALL, ANY, GREATEST, LEAST, SUBSCRIPT};
use ebla_pgtypes::{Body, Context, Function, Style, Volatility, coercion, resolve};
use ebla_schema::Type;
use serde::{Deserialize, Serialize};
use std::sync::{Arc, LazyLock};

/// Costly operators that filter rows, or shrink them. They check the interrupt, and their recursion is bounded.
const COSTLY_AT_LEADERS: [&str; 8] = ["~", "~*", "!~", "!~*", "@>", "<@", "#>", "#>>"];

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum WireAction {
    Call(String),
    /// With the time that the input `'now'` stands for.
    Cast(Option<i64>),
    Key,
}

/// A routine as it travels. It runs with the default settings.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct WireRoutine {
    action: WireAction,
    types: Vec<Type>,
    result: Type,
}

impl WireRoutine {
    /// None unless a leader would compute the same.
    pub(super) fn of(routine: &Routine) -> Option<Self> {
        let action = match routine.action {
            Action::Key => WireAction::Key,
            _ if routine.context.style != Style::default() && routine.may_read_style() => return None,
            Action::Call(function) => WireAction::Call(function.signature.name.clone()),
            Action::Cast => WireAction::Cast(routine.context.transaction_us),
            Action::Modify(..) => return None,
        };
        let wire = Self { action, types: routine.types.clone(), result: routine.result.clone() };
        match (routine.action, wire.routine(wire.types.len())?.action) {
            (Action::Call(own), Action::Call(listed)) if !std::ptr::eq(own, listed) => None,
            _ => Some(wire),
        }
    }

    /// None for what a leader does not run.
    pub(super) fn routine(&self, arguments: usize) -> Option<Routine> {
        if arguments != self.types.len() || !self.types.iter().chain([&self.result]).all(is_portable) {
            return None;
        }
        let (action, transaction_us) = match (&self.action, &self.types[..]) {
            (WireAction::Call(name), types) if let Some(function) = construct(name, types, &self.result) => {
                (Action::Call(function), None)
            }
            (WireAction::Call(name), types) => {
                let function = resolve(name, types, &[])
                    .ok()
                    .filter(|it| it.result == self.result && it.arguments.len() == arguments)?
                    .function;
                let is_plain = function.volatility == Volatility::Immutable
                    && (!function.is_costly || COSTLY_AT_LEADERS.contains(&name.as_str()));
                (is_plain && matches!(function.body, Body::Scalar(_)))
                    .then_some((Action::Call(function), None))?
            }
            (WireAction::Cast(now_us), [from]) => {
                coercion(from, &self.result).map(|_| (Action::Cast, *now_us))?
            }
            (WireAction::Key, [_]) => (Action::Key, None),
            (WireAction::Cast(_) | WireAction::Key, _) => return None,
        };
        let context = Arc::new(Context { transaction_us, ..Context::default() });
        Some(Routine::new(action, self.types.clone(), self.result.clone(), context))
    }

    /// `ANY` and `ALL` take the signature of an operator. A leader runs only comparisons, because others may be costly.
    pub(super) fn accepts(&self, arguments: &[Term]) -> bool {
        let is_comparison = |signature: &str| {
            matches!(signature.split_once('('), Some(("=" | "<>" | "<" | "<=" | ">" | ">=", _)))
        };
        !matches!(&self.action, WireAction::Call(name) if name == "any_of" || name == "all_of")
            || matches!(arguments, [_, _, Term::Literal(_, Some(signature))] if is_comparison(signature))
    }

    /// Whether it matches a pattern. That takes the product of both lengths.
    pub(super) fn is_like(&self) -> bool {
        matches!(&self.action, WireAction::Call(name) if name.contains("~~") || name.ends_with("like"))
    }
}

/// The construct with this name and these types, if a leader may run it.
fn construct(name: &str, types: &[Type], result: &Type) -> Option<&'static Function> {
    let fitting: &[&'static LazyLock<Function>] = match (types, result) {
        ([_, Type::Array(_), Type::Text], Type::Boolean) => &[&ANY, &ALL],
        ([Type::Array(element), Type::Integer], _) if **element == *result => &[&SUBSCRIPT],
        _ if types.iter().all(|kind| kind == result) => &[&GREATEST, &LEAST],
        _ => &[],
    };
    fitting.iter().copied().map(LazyLock::force).find(|function| function.signature.name == name)
}

/// Whether a type is valid, and needs no catalog.
fn is_portable(kind: &Type) -> bool {
    match kind {
        Type::Regclass | Type::Regtype | Type::Regproc | Type::Regnamespace | Type::Record(_) => false,
        Type::Jsonpath | Type::OidAlias(_) => false,
        Type::Decimal(digits, scale) => (1..=DIGITS_MAX).contains(digits) && scale <= digits,
        Type::Array(element) => is_portable(element),
        Type::Map(key, value) => is_portable(key) && is_portable(value),
        Type::Struct(fields) => fields.iter().all(|field| is_portable(&field.kind)),
        _ => true,
    }
}
