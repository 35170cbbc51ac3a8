//! Casts, type modifiers and common types.

use super::routine::Action;
use super::{Typed, Typer};
use crate::error::{Result, bad_query};
use crate::expr::arrays::{DIGITS_MAX, data_type};
use crate::expr::trees::cast_if_needed;
use datafusion::logical_expr::Expr;
use ebla_pgtypes::containers::{dimension_count, with_dimensions};
use ebla_pgtypes::types::{array_of, sql_name};
use ebla_pgtypes::{Coercion, coercion, common_type};
use ebla_schema::{Datum, Decimal, Type};

/// The digits after the point that a quotient had in release 0.3.0.
const QUOTIENT_SCALE: u8 = 16;

impl Typer {
    /// Converts a value if `permitted` allows the cast.
    pub(crate) fn cast(&self, value: Typed, to: &Type, permitted: Coercion) -> Result<Typed> {
        if value.kind == *to {
            return Ok(value);
        }
        if coercion(&value.kind, to).is_none_or(|needed| needed > permitted) {
            let (from, to) = (sql_name(&value.kind), sql_name(to));
            return Err(match permitted {
                Coercion::Explicit => {
                    bad_query("42846", format!("cannot cast type {from} to {to}: cast to text first"))
                }
                Coercion::Implicit | Coercion::Assignment => {
                    bad_query("42804", format!("the expression must have type {to}, not {from}: add a cast"))
                }
            });
        }
        if value.kind == Type::Unknown {
            if let Expr::Placeholder(placeholder) = &value.expr {
                return self.cast(self.decide(&placeholder.id, to)?, to, permitted);
            }
            // A malformed literal is an error even if it is never evaluated.
            if let Some(text) = value.value() {
                return Typed::constant(
                    ebla_pgtypes::cast(&text, &value.kind, to, &self.literal_context.borrow())?,
                    to.clone(),
                );
            }
        }
        if is_exact(&value.kind, to) && value.expr.as_literal().is_none() {
            let expr = cast_if_needed(value.expr, &data_type(&value.kind), &data_type(to));
            return Ok(Typed::new(expr, to.clone()));
        }
        self.settings.note_types([&value.kind, to].into_iter());
        self.apply(Action::Cast, vec![value], to.clone())
    }

    pub(crate) fn cast_all(&self, values: Vec<Typed>, to: &Type, permitted: Coercion) -> Result<Vec<Typed>> {
        values.into_iter().map(|value| self.cast(value, to, permitted)).collect()
    }

    /// A literal or parameter is text if nothing decides its type.
    pub(crate) fn known(&self, mut value: Typed) -> Result<Typed> {
        if let Some((_, kind)) = self.hint_of(&value) {
            self.adopt(&mut value, kind);
        }
        if value.kind == Type::Unknown {
            self.cast(value, &Type::Text, Coercion::Implicit)
        } else {
            Ok(value)
        }
    }

    /// Gives a parameter its type.
    fn decide(&self, name: &str, to: &Type) -> Result<Typed> {
        let index = name[1..].parse().unwrap_or(1) - 1;
        let to = ebla_pgtypes::types::base(to);
        match self.parameters.borrow_mut().get_mut(index) {
            Some(kind) if *kind == Type::Unknown || *kind == to => *kind = to,
            Some(_) => {
                let hint = format!("parameter {name} is used with two types: add a cast");
                return Err(bad_query("42P08", hint));
            }
            None => return Err(bad_query("42P02", format!("there is no parameter {name}: write its value"))),
        }
        Ok(self.placeholder(index))
    }

    /// Applies a type modifier, such as the length of `varchar(3)`.
    pub(crate) fn modify(&self, value: Typed, modifier: Option<i32>, is_explicit: bool) -> Result<Typed> {
        let Some(new) = modifier.filter(|_| modifier != value.modifier) else {
            return Ok(Typed { modifier, ..value });
        };
        let kind = value.kind.clone();
        Ok(Typed { modifier, ..self.apply(Action::Modify(new, is_explicit), vec![value], kind)? })
    }

    /// Converts values to their common type, as `CASE` and `UNION` do. The first has the most weight.
    pub(crate) fn unify(&self, mut values: Vec<Typed>, construct: &str) -> Result<Vec<Typed>> {
        self.hint_alike(&mut values);
        // A bare NULL has no scale, so it need not turn decimals into numerics.
        let types = |values: &[Typed]| -> Vec<Type> {
            let is_null = |value: &Typed| value.kind == Type::Unknown && value.value() == Some(Datum::Null);
            values.iter().filter(|value| !is_null(value)).map(|value| value.kind.clone()).collect()
        };
        match common_type(&types(&values), construct) {
            Ok(common) => self.cast_all(values, &common, Coercion::Implicit),
            Err(error) => match self.as_declared(&values)? {
                Some(values) => self.unify(values, construct).map_err(|_| error.into()),
                None => Err(error.into()),
            },
        }
    }

    /// Release 0.3.0 stored `uuid` columns as `text`, and `jsonb` columns as `json`. Where PostgreSQL finds no
    /// overload or common type, such a column counts as what it may have been declared. None if nothing changes.
    pub(crate) fn as_declared(&self, values: &[Typed]) -> Result<Option<Vec<Typed>>> {
        let is = |value: &Typed, kind: &Type| {
            value.kind == *kind || matches!(&value.kind, Type::Array(element) if **element == *kind)
        };
        let is_stored =
            |kind| values.iter().any(|value| is(value, kind) && value.expr.as_literal().is_none());
        let (from, to) = if is_stored(&Type::Json) {
            (Type::Json, Type::Jsonb)
        } else if is_stored(&Type::Text) && values.iter().any(|value| is(value, &Type::Uuid)) {
            (Type::Uuid, Type::Text)
        } else {
            return Ok(None);
        };
        let convert = |value: Typed| match value.kind {
            _ if !is(&value, &from) => Ok(value),
            Type::Array(_) => self.cast(value, &array_of(to.clone()), Coercion::Explicit),
            _ => self.cast(value, &to, Coercion::Explicit),
        };
        values.iter().cloned().map(convert).collect::<Result<_>>().map(Some)
    }

    /// A `numeric`, or an array of them, with the one scale that DataFusion's functions need.
    pub(crate) fn as_decimal(&self, value: Typed) -> Result<Typed> {
        if *value.kind.element() != Type::Numeric || crate::expr::json_forms::is_number(&value) {
            return Ok(value);
        }
        let scale = value.value().map_or(QUOTIENT_SCALE, |constant| largest_scale(&constant));
        let kind = with_dimensions(Type::Decimal(DIGITS_MAX, scale), dimension_count(&value.kind));
        self.cast(value, &kind, Coercion::Explicit)
    }

    /// Converts to `numeric`. The result is a `Decimal` if the scale is the same in all rows.
    pub(crate) fn exact(&self, value: Typed) -> Result<Typed> {
        if let Some((whole, scale)) = digits(&value.kind).filter(|_| value.expr.as_literal().is_none()) {
            return self.cast(value, &Type::Decimal(whole + scale, scale), Coercion::Implicit);
        }
        let number = self.cast(value, &Type::Numeric, Coercion::Implicit)?;
        let Some(Datum::Text(text)) = number.value() else { return Ok(number) };
        match Decimal::parse(&text).map(|exact| (exact, exact.digits().max(exact.1).max(1))) {
            Some((exact, digits @ ..=DIGITS_MAX)) => {
                Typed::constant(Datum::Decimal(exact), Type::Decimal(digits, exact.1))
            }
            _ => Ok(number),
        }
    }
}

fn largest_scale(constant: &Datum<'_>) -> u8 {
    match constant {
        Datum::List(items) => items.iter().map(largest_scale).max().unwrap_or(0),
        Datum::Text(text) => Decimal::parse(text).map_or(QUOTIENT_SCALE, |number| number.1),
        _ => 0,
    }
}

/// The digits before and after the point of a type with a fixed scale.
pub(super) fn digits(kind: &Type) -> Option<(u8, u8)> {
    match kind {
        Type::Smallint | Type::Integer => Some((10, 0)),
        Type::Bigint => Some((19, 0)),
        Type::Decimal(digits, scale) => Some((digits.saturating_sub(*scale), *scale)),
        _ => None,
    }
}

/// Whether Arrow's cast never fails and gives PostgreSQL's value.
fn is_exact(from: &Type, to: &Type) -> bool {
    match (from, to) {
        (Type::Smallint | Type::Integer | Type::Bigint, Type::Bigint | Type::Double) => true,
        (Type::Smallint, Type::Integer) | (Type::Real, Type::Double) => true,
        (
            Type::Text | Type::Varchar | Type::Name | Type::Uuid | Type::Unknown,
            Type::Text | Type::Varchar,
        ) => true,
        (_, Type::Decimal(..)) => {
            digits(from).zip(digits(to)).is_some_and(|(from, to)| from.0 <= to.0 && from.1 <= to.1)
        }
        _ => false,
    }
}
