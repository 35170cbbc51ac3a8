//! Finds filters that a missing value would widen. A query ignores such a test, and a mutation is refused.
//!
//! Without one of its operands, `and` matches more rows and `or` fewer. Below `not` it is the reverse.

use crate::input::Input;
use crate::model::{Entity, NODE_ID};
use crate::scalar::filter_name;

/// Stands for a variable without a value. No literal and no JSON gives it.
pub(crate) fn missing() -> Input {
    Input::Bare("undefined".into())
}

/// What is left of a part of a filter.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Remainder {
    /// It has no tests. `JSON.stringify` makes `{}` of `{id: undefined}`.
    Dropped,
    Tests,
    Widened,
}

/// Whether a member of a filter is `or: []`, which matches nothing.
pub(crate) fn is_false(name: &str, operand: &Input) -> bool {
    name == "or" && *operand != Input::Null && operand.items().is_empty()
}

pub(crate) fn is_widened(entity: &Entity, filter: &Input) -> bool {
    matches!(remainder(entity, filter, false), Remainder::Dropped | Remainder::Widened)
}

fn remainder(entity: &Entity, filter: &Input, is_negated: bool) -> Remainder {
    let missing = missing();
    if *filter == missing {
        return Remainder::Dropped;
    }
    let parts = filter.members().iter().map(|(name, operand)| {
        if name == NODE_ID || entity.column(name).is_ok_and(|it| filter_name(&it.kind).is_some()) {
            let tests = operand.members().values();
            let tests = tests.map(|it| if *it == missing { Remainder::Dropped } else { Remainder::Tests });
            combined(tests, !is_negated)
        } else if is_false(name, operand) {
            Remainder::Tests
        } else if name == "not" {
            remainder(entity, operand, !is_negated)
        } else {
            let items = operand.items().iter().map(|it| remainder(entity, it, is_negated));
            combined(items, (name == "or") == is_negated)
        }
    });
    combined(parts, !is_negated)
}

fn combined(parts: impl Iterator<Item = Remainder>, needs_all: bool) -> Remainder {
    let parts: Vec<_> = parts.collect();
    if needs_all && parts.contains(&Remainder::Dropped) && parts.contains(&Remainder::Tests) {
        return Remainder::Widened;
    }
    parts.into_iter().max().unwrap_or(Remainder::Dropped)
}
