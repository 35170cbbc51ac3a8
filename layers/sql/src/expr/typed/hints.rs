//! Gives a parameter the type that its value has in the caller's language. That type is a hint.
//!
//! A hinted parameter is `Unknown` until its first use. It takes its hint if that use accepts the type, so `$1 < $2`
//! compares 9 and 10 as integers. Otherwise the use decides, so `name = $1` compares with the text `9`.

use super::{Typed, Typer};
use crate::expr::parameters::index_of;
use datafusion::logical_expr::Expr;
use ebla_pgtypes::containers::dimension_count;
use ebla_pgtypes::types::base;
use ebla_pgtypes::{Coercion, coercion, common_type, resolve};
use ebla_schema::Type;

impl Typer {
    /// Applies the hints of a call's arguments, if an overload takes them.
    pub(super) fn hint_call(&self, name: &str, values: &mut [Typed], names: &[String]) {
        if name == "||" && self.joins_texts(values) {
            return;
        }
        let fits = |types: &[Type]| resolve(name, types, names).is_ok();
        // These take only a `numeric`. For an integer, JSON would show the result without its scale.
        let is_numeric = matches!((name, values.len()), ("round" | "trunc", 2));
        if !name.starts_with(char::is_alphabetic) {
            self.hint_operands(values, fits);
        } else if !is_numeric && let Some(types) = self.hinted_types(values).filter(|types| fits(types)) {
            values.iter_mut().zip(types).for_each(|(value, kind)| self.adopt(value, kind));
        }
    }

    /// Whether the operands of `||` stay text. Otherwise a text would become an element of a list, and a string
    /// beside bytes would be read as base64.
    fn joins_texts(&self, values: &[Typed]) -> bool {
        let [left, right] = values else { return false };
        [(left, right), (right, left)].into_iter().any(|(value, other)| match self.hint_of(value) {
            Some((_, Type::Array(_))) => other.kind.is_string(),
            Some((_, Type::Bytea)) => {
                matches!((&other.expr, &other.kind), (Expr::Placeholder(_), Type::Unknown))
                    && self.hint_of(other).is_none()
            }
            _ => false,
        })
    }

    /// Applies the hints of values that need a common type, if they then have one.
    pub(crate) fn hint_alike(&self, values: &mut [Typed]) {
        self.hint_operands(values, |types| common_type(types, "").is_ok());
    }

    /// Applies the hints of operands, if `fits` accepts their types. A float beside a `numeric` stays exact, and a
    /// number beside a `real` is rounded as that was. An integer beside a `smallint` is one too, until its value widens it.
    pub(crate) fn hint_operands(&self, values: &mut [Typed], fits: impl FnOnce(&[Type]) -> bool) {
        let Some(mut types) = self.hinted_types(values) else { return };
        let has = |kind: Type| values.iter().any(|value| base(value.kind.element()) == kind);
        let (has_real, has_numeric) = (has(Type::Real), has(Type::Numeric));
        let has_smallint = values.iter().any(|value| value.kind == Type::Smallint) && !has(Type::Integer);
        for (kind, _) in types.iter_mut().zip(&*values).filter(|(_, value)| self.is_undecided(value)) {
            if has_smallint && *kind == Type::Integer {
                *kind = Type::Smallint;
            }
            let element = kind.element_mut();
            if has_real && element.is_number() {
                *element = Type::Real;
            } else if has_numeric && *element == Type::Double {
                *element = Type::Numeric;
            }
        }
        if fits(&types) {
            values.iter_mut().zip(types).for_each(|(value, kind)| self.adopt(value, kind));
        }
    }

    /// Applies the hint of a value that is cast or assigned, unless the target can keep more of its text.
    pub(crate) fn hint_cast(&self, value: &mut Typed, to: &Type, permitted: Coercion) {
        let Some((_, own)) = self.hint_of(value) else { return };
        let converts = match (own.element(), to.element()) {
            _ if dimension_count(&own) != dimension_count(to) => false,
            (Type::Text | Type::Jsonb, _) => false,
            (Type::Double | Type::Numeric, Type::Smallint | Type::Integer | Type::Bigint) => true,
            (Type::Boolean | Type::Integer | Type::Bigint, to) if to.is_string() => {
                permitted == Coercion::Explicit
            }
            (from, to) if from.is_number() && to.is_number() => false,
            (_, to) => !to.is_string() && !to.is_json(),
        };
        let is_permitted = coercion(&own, to).is_some_and(|needed| needed <= permitted);
        if is_permitted && (converts || !self.is_undecided(value)) {
            self.adopt(value, own);
        }
    }

    /// The index and the hint of an `Unknown` parameter. If another use has decided its type, that replaces the hint.
    pub(super) fn hint_of(&self, value: &Typed) -> Option<(usize, Type)> {
        let (Expr::Placeholder(placeholder), Type::Unknown) = (&value.expr, &value.kind) else { return None };
        let index = index_of(&placeholder.id)?;
        let hint = self.hints.get(index).filter(|hint| **hint != Type::Unknown)?;
        let decided = self.parameters.borrow().get(index)?.clone();
        Some((index, if decided == Type::Unknown { hint.clone() } else { decided }))
    }

    fn is_undecided(&self, value: &Typed) -> bool {
        self.hint_of(value).is_some_and(|(index, _)| self.parameters.borrow()[index] == Type::Unknown)
    }

    /// None if no value has a hint.
    fn hinted_types(&self, values: &[Typed]) -> Option<Vec<Type>> {
        let kind = |value: &Typed| self.hint_of(value).map_or_else(|| value.kind.clone(), |(_, kind)| kind);
        values.iter().any(|value| self.hint_of(value).is_some()).then(|| values.iter().map(kind).collect())
    }

    pub(super) fn adopt(&self, value: &mut Typed, kind: Type) {
        if let Some((index, _)) = self.hint_of(value) {
            self.parameters.borrow_mut()[index] = kind;
            *value = self.placeholder(index);
        }
    }
}
