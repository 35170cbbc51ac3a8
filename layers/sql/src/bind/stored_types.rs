//! The casts, operators and common types of release 0.3.0. They apply only to a stored definition, and only where
//! PostgreSQL's rules refuse.

use super::{Binder, nodes};
use crate::catalog::resolved::tables;
use crate::error::Result;
use crate::expr::typed::Typed;
use datafusion::logical_expr::{Expr, Operator, binary_expr, lit};
use datafusion::sql::sqlparser::ast;
use ebla_pgtypes::types::base;
use ebla_pgtypes::{Coercion, common_type, constructs};
use ebla_schema::Type;

/// Whether that release took its values or elements for text, which it converted to any type.
pub(super) fn is_textual(kind: &Type) -> bool {
    kind.element().is_string() || matches!(kind.element(), Type::Unknown | Type::Json | Type::Jsonb)
}

/// The types to which the operands of an operator were converted.
fn operand_types(left: &Type, symbol: &str, right: &Type) -> Option<[Type; 2]> {
    let common = match (left, symbol, right) {
        (_, "%", _) => Type::Numeric,
        (_, "^", _) => Type::Double,
        (Type::Array(_), _, Type::Array(_))
            if let Ok(common) = common_type(&[left.clone(), right.clone()], symbol) =>
        {
            common
        }
        (array @ Type::Array(_), _, text) | (text, _, array @ Type::Array(_)) if is_textual(text) => {
            base(array)
        }
        (_, "||" | "~~" | "!~~" | "~~*" | "!~~*" | "~" | "!~" | "~*" | "!~*", _) => Type::Text,
        (_, "->" | "->>", Type::Bigint) => return Some([left.clone(), Type::Integer]),
        (_, "->" | "->>", _) => return Some([Type::Json, right.clone()]),
        _ if is_textual(left) && is_textual(right) => Type::Text,
        (text, _, other) | (other, _, text) if is_textual(text) => base(other),
        (Type::Oid, ..) | (.., Type::Oid) => Type::Bigint,
        (_, _, Type::Bigint) => return Some([left.clone(), Type::Integer]),
        (Type::Bigint, _, Type::Date) => return Some([Type::Integer, Type::Date]),
        _ => return None,
    };
    Some([common.clone(), common])
}

impl Binder<'_> {
    /// Converts a value by PostgreSQL's cast, or else by that release's.
    pub(super) fn cast_with_fallback(
        &self,
        mut value: Typed,
        to: &Type,
        permitted: Coercion,
    ) -> Result<Typed> {
        if value.kind == Type::Json && (to.is_number() || *to == Type::Boolean) && self.reads_basic_json() {
            value = self.typer.cast(value, &Type::Jsonb, Coercion::Explicit)?;
        }
        if !self.is_stored {
            return self.typer.cast(value, to, permitted);
        }
        self.typer.cast(value.clone(), to, permitted).or_else(|failure| {
            let (from, is_explicit) = (&value.kind, permitted == Coercion::Explicit);
            let is_excused = *from == Type::Unknown && is_explicit && self.falls_back;
            let converted = match to {
                Type::Array(_) if matches!(from, Type::Unknown | Type::Text | Type::Json | Type::Jsonb) => {
                    self.construct(&constructs::JSON_ARRAY, vec![value], to.clone())?
                }
                Type::Json | Type::Jsonb if !from.is_string() && *from != Type::Unknown => {
                    self.typer.call("to_json", vec![value])?
                }
                Type::Regclass if is_excused => self.is_inherited.then(nodes::null).ok_or(failure)?,
                _ if is_excused && let Some(read) = self.engine_cast(&value, to) => read,
                _ if is_textual(from) => value,
                Type::Boolean if is_explicit => self.typer.call("<>", vec![value, nodes::integer(0)])?,
                Type::Boolean | Type::Bytea => self.as_stored(value, &Type::Text)?,
                Type::Date | Type::Timestamp | Type::Timestamptz if is_explicit && from.is_number() => {
                    self.since_epoch(value, to)?
                }
                _ if is_explicit && *from == Type::Boolean && to.is_number() => {
                    self.as_stored(value, &Type::Integer)?
                }
                _ => {
                    self.engine_cast(&value, to).filter(|_| is_explicit && self.falls_back).ok_or(failure)?
                }
            };
            self.as_stored(converted, to)
        })
    }

    /// The condition of a `WHEN`, which that release converted from any type.
    pub(super) fn test_with_fallback(&mut self, test: &ast::Expr) -> Result<Expr> {
        if !self.falls_back {
            return self.condition(test);
        }
        let value = self.expr(test)?;
        Ok(self.cast_with_fallback(value, &Type::Boolean, Coercion::Explicit)?.expr)
    }

    /// A number counts days for a date, and microseconds for a timestamp.
    fn since_epoch(&self, count: Typed, to: &Type) -> Result<Typed> {
        let constant = |text: &str, kind| self.as_stored(Typed::new(lit(text), Type::Unknown), kind);
        let unit = constant(if *to == Type::Date { "1 day" } else { "1 microsecond" }, &Type::Interval)?;
        self.typer.call("+", vec![constant("epoch", to)?, self.typer.call("*", vec![count, unit])?])
    }

    /// Whether a `json` value may come from a column that was declared as `jsonb`.
    fn reads_basic_json(&self) -> bool {
        let mut columns = tables(self.env.relations).flat_map(|table| &table.columns);
        columns.any(|column| column.kind == Type::Json && !column.is_verbatim)
    }

    /// The operands of `||` as `jsonb`, if one may come from such a column. As `json`, their texts would be
    /// concatenated.
    pub(super) fn as_merged(&self, operands: [&Typed; 2]) -> Result<Option<Vec<Typed>>> {
        let applies = operands.iter().all(|value| matches!(value.kind, Type::Json | Type::Unknown))
            && self.reads_basic_json();
        if applies { self.typer.as_declared(&operands.map(Typed::clone)) } else { Ok(None) }
    }

    /// Converts values to their common type. Text takes the type of the others, but numbers become text in `CASE`
    /// and `UNION`.
    pub(super) fn unify_with_fallback(&self, values: Vec<Typed>, construct: &str) -> Result<Vec<Typed>> {
        if !self.is_stored {
            return self.typer.unify(values, construct);
        }
        self.typer.unify(values.clone(), construct).or_else(|failure| {
            let types = values.iter().map(|value| base(&value.kind));
            let common =
                match common_type(&Vec::from_iter(types.filter(|kind| !is_textual(kind))), construct)? {
                    kind if kind.is_number() && matches!(construct, "CASE" | "UNION") => Type::Text,
                    Type::Uuid => Type::Text,
                    kind => kind,
                };
            let is_array = |kind: &Type| matches!(kind, Type::Array(_));
            if !is_array(&common) && values.iter().any(|value| is_array(&value.kind)) {
                return Err(failure);
            }
            values
                .into_iter()
                .map(|value| self.cast_with_fallback(value, &common, Coercion::Explicit))
                .collect()
        })
    }

    /// Binds an operator to its operands, or else to the operands as that release converted them.
    pub(super) fn with_operands<T>(
        &self,
        left: Typed,
        symbol: &str,
        right: Typed,
        bind: impl Fn(Typed, Typed) -> Result<T>,
    ) -> Result<T> {
        if !self.is_stored {
            return bind(left, right);
        }
        bind(left.clone(), right.clone()).or_else(|failure| {
            let [of_left, of_right] = operand_types(&left.kind, symbol, &right.kind).ok_or(failure)?;
            let cast = |value, to| self.cast_with_fallback(value, to, Coercion::Explicit);
            bind(cast(left, &of_left)?, cast(right, &of_right)?)
        })
    }

    /// The operands of `left = right` as keys of one Arrow type.
    pub(super) fn equality_keys(&self, left: Typed, right: Typed) -> Result<(Expr, Expr)> {
        self.with_operands(left, "=", right, |left, right| self.typer.equality_keys(left, right))
    }

    pub(super) fn stored_operator(&self, mut left: Typed, symbol: &str, mut right: Typed) -> Result<Typed> {
        if symbol == "<=>" {
            let (left, right) = self.equality_keys(left, right)?;
            return Ok(nodes::boolean(binary_expr(left, Operator::IsNotDistinctFrom, right)));
        }
        // Its integer literals were `bigint`, so its views may rely on products beyond 32 bits.
        if self.is_inherited
            && matches!((&left.kind, symbol, &right.kind), (Type::Integer, "*", Type::Integer))
            && let Some(factor) =
                [&mut left, &mut right].into_iter().find(|it| it.expr.as_literal().is_some())
        {
            *factor = self.as_stored(factor.clone(), &Type::Bigint)?;
        }
        let symbol = if symbol == "XOR" { "#" } else { symbol };
        let has_float = left.is_float() || right.is_float();
        let call = |left, right| self.typer.call(symbol, vec![left, right]);
        match self.with_operands(left.clone(), symbol, right.clone(), call) {
            Ok(value) => Ok(value.number_if(has_float)),
            Err(failure) if !self.falls_back => Err(failure),
            Err(_)
                if left.kind == Type::Unknown && right.kind == Type::Unknown && "+-*/".contains(symbol) =>
            {
                call(self.as_stored(left, &Type::Integer)?, right)
            }
            Err(_) if matches!(symbol, "->" | "->>") => {
                self.member(self.typer.known(left)?, right, symbol == "->>")
            }
            Err(failure) => self.engine_operator(&left, symbol, &right).ok_or(failure),
        }
    }
}
