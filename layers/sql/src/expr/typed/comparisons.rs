//! Comparisons, and keys for sorting, grouping and joining.
//!
//! Arrow compares most types as PostgreSQL does. A float, `numeric`, `char`, interval, `jsonb`, array or record is
//! compared by its key. An enum needs that only for its order, so indexes serve its equality.

use super::casts::digits;
use super::routine::Action;
use super::{Bound, Typed, Typer};
use crate::error::{Result, bad_query};
use crate::expr::arrays::DIGITS_MAX;
use datafusion::logical_expr::{Expr, Operator, binary_expr};
use ebla_pgtypes::time::has_steady_offset;
use ebla_pgtypes::types::sql_name;
use ebla_pgtypes::{Coercion, Pattern, cast, common_type, is_ordered};
use ebla_schema::{Datum, Type};

impl Typer {
    /// An expression that Arrow sorts, groups and compares as PostgreSQL does the value. It may be the value itself.
    pub(crate) fn key(&self, value: Typed) -> Result<Expr> {
        let result = match &value.kind {
            // A `json` column may be a `jsonb` column of release 0.3.0.
            kind if !is_ordered(kind) && value.expr.as_literal().is_some() => {
                let hint =
                    format!("values of type {} cannot be compared: cast them to jsonb", sql_name(kind));
                return Err(bad_query("42883", hint));
            }
            Type::Real | Type::Double => Type::Double,
            Type::Numeric
            | Type::Char
            | Type::Byte
            | Type::Inet
            | Type::Enum(_)
            | Type::Interval
            | Type::Json
            | Type::Jsonb => Type::Bytea,
            Type::Array(_) | Type::Record(_) | Type::Struct(_) | Type::Map(..) => Type::Bytea,
            _ => return Ok(value.expr),
        };
        Ok(self.apply(Action::Key, vec![value], result)?.expr)
    }

    /// The operands of `left = right` as keys of one Arrow type. For `IN` and `IS DISTINCT FROM`.
    pub(crate) fn equality_keys(&self, left: Typed, right: Typed) -> Result<(Expr, Expr)> {
        let operands = self.bind("=", vec![left, right], &[])?.arguments;
        self.keys(&operands[0], Operator::Eq, &operands[1])
    }

    /// A comparison as DataFusion's operator, which joins, ranges and indexes know.
    pub(super) fn comparison(&self, call: &Bound) -> Result<Option<Typed>> {
        let signature = &call.function.signature;
        let operator = match signature.name.as_str() {
            "=" => Operator::Eq,
            "<>" => Operator::NotEq,
            "<" => Operator::Lt,
            "<=" => Operator::LtEq,
            ">" => Operator::Gt,
            ">=" => Operator::GtEq,
            _ => return Ok(None),
        };
        let (left, right) = (&call.arguments[0], &call.arguments[1]);
        // The cast of a date to a timestamp can overflow, and their comparison cannot.
        let is_date = |index: usize| signature.parameters[index].pattern == Pattern::Exact(Type::Date);
        let is_join = operator == Operator::Eq && left.expr.any_column_refs() && right.expr.any_column_refs();
        if is_date(0) != is_date(1) && !is_join && self.narrowest(left, right).is_none() {
            return Ok(None);
        }
        let (left, right) = self.keys(left, operator, right)?;
        Ok(Some(Typed::new(binary_expr(left, operator, right), Type::Boolean)))
    }

    fn keys(&self, left: &Typed, operator: Operator, right: &Typed) -> Result<(Expr, Expr)> {
        let common = match (&left.kind, &right.kind) {
            (Type::Enum(_), _) if matches!(operator, Operator::Eq | Operator::NotEq) => {
                return Ok((left.expr.clone(), right.expr.clone()));
            }
            (a, b) if a == b => a.clone(),
            (Type::Name, _) | (_, Type::Name) => Type::Text,
            (a @ Type::Decimal(..), b @ Type::Decimal(..)) => {
                let (a, b) = (digits(a).unwrap_or_default(), digits(b).unwrap_or_default());
                let (whole, scale) = (a.0.max(b.0), a.1.max(b.1));
                if whole + scale <= DIGITS_MAX { Type::Decimal(whole + scale, scale) } else { Type::Numeric }
            }
            (a, b) => match self.narrowest(left, right) {
                Some(kind) => kind,
                None => common_type(&[a.clone(), b.clone()], "comparison")?,
            },
        };
        let key = |value: &Typed| self.key(self.cast(value.clone(), &common, Coercion::Explicit)?);
        Ok((key(left)?, key(right)?))
    }

    /// The type of a date or timestamp, if the other operand is a constant that converts to it exactly.
    /// The column then needs no cast, and can give a range of keys.
    fn narrowest(&self, left: &Typed, right: &Typed) -> Option<Type> {
        let (column, constant) = if left.expr.as_literal().is_some() { (right, left) } else { (left, right) };
        let value = constant.value().filter(|value| matches!(value, Datum::Date(_) | Datum::Timestamp(_)))?;
        // Where clocks change, local times do not have the order of their instants.
        if constant.kind == Type::Timestamptz && !has_steady_offset(&value, &self.context) {
            return None;
        }
        let converted = cast(&value, &constant.kind, &column.kind, &self.context).ok()?;
        (cast(&converted, &column.kind, &constant.kind, &self.context).ok()? == value)
            .then(|| column.kind.clone())
    }
}
