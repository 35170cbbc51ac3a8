//! Constants, parameters, casts and assignments.

use super::{Binder, nodes};
use crate::catalog::enums;
use crate::error::{Result, bad_query, refuse_if, unsupported};
use crate::expr::arrays::{batch, datums};
use crate::expr::functions::physical;
use crate::expr::typed::Typed;
use crate::expr::{parameters, trees};
use crate::parse::{bare, string_of, type_among, type_of, user_type};
use datafusion::common::DFSchema;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::{Expr, lit};
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use datafusion::sql::sqlparser::ast::{
    self, DataType, DateTimeField, IntervalFields, TypedString, UnaryOperator, Value,
};
use ebla_pgtypes::containers::with_dimensions;
use ebla_pgtypes::objects::vectors;
use ebla_pgtypes::time::interval_input;
use ebla_pgtypes::{Coercion, coercion, constructs};
use ebla_schema::{Column, Datum, Type};

/// The text of a numeric literal. Its minus signs belong to it, so `-2147483648` is an `integer`.
pub(super) fn signed_number(expr: &ast::Expr) -> Option<String> {
    match bare(expr) {
        ast::Expr::Value(value) if let Value::Number(digits, false) = &value.value => {
            Some(digits.replace('_', ""))
        }
        ast::Expr::UnaryOp { op: UnaryOperator::Minus, expr } => {
            let digits = signed_number(expr)?;
            Some(digits.strip_prefix('-').map_or_else(|| format!("-{digits}"), str::to_owned))
        }
        _ => None,
    }
}

fn untyped(text: &str) -> Typed {
    Typed::new(lit(text), Type::Unknown)
}

/// Whether PostgreSQL lacks the type of a column. Such a column takes JSON.
fn is_nested(kind: &Type) -> bool {
    matches!(kind, Type::Struct(_))
        || matches!(kind, Type::Array(element) if matches!(**element, Type::Array(_) | Type::Struct(_)))
}

impl Binder<'_> {
    pub(super) fn number(&self, digits: &str) -> Result<Typed> {
        match digits.parse::<i64>() {
            Ok(number) if let Ok(small) = i32::try_from(number) => Ok(nodes::integer(small)),
            Ok(number) => Ok(Typed::new(lit(number), Type::Bigint)),
            Err(_) => self.typer.exact(untyped(digits)),
        }
    }

    pub(super) fn literal(&self, value: &Value) -> Result<Typed> {
        match value {
            Value::Null => Ok(nodes::null()),
            Value::Boolean(value) => Ok(nodes::boolean(lit(*value))),
            Value::SingleQuotedString(text)
            | Value::EscapedStringLiteral(text)
            | Value::UnicodeStringLiteral(text) => Ok(untyped(text)),
            Value::DollarQuotedString(text) => Ok(untyped(&text.value)),
            Value::NationalStringLiteral(text) => {
                self.convert(untyped(text), &Type::Char, None, Coercion::Explicit)
            }
            Value::HexStringLiteral(digits) if let Ok(bytes) = hex::decode(digits) => {
                Ok(Typed::new(lit(bytes), Type::Bytea))
            }
            Value::Placeholder(name) => self.parameter(name),
            _ => Err(unsupported("this kind of literal")),
        }
    }

    fn parameter(&self, name: &str) -> Result<Typed> {
        let given = self.env.parameters;
        let index = parameters::index_of(name).filter(|index| *index < given.types.len());
        let index = index
            .ok_or_else(|| bad_query("42P02", format!("there is no parameter {name}: write its value")))?;
        match given.value(index, &self.typer.context)? {
            Some((value, kind)) => Typed::constant(value, kind),
            None => Ok(self.typer.placeholder(index)),
        }
    }

    pub(super) fn typed_string(&self, literal: &TypedString) -> Result<Typed> {
        let (kind, modifier) = self.type_of(&literal.data_type)?;
        // Unlike a cast, `char 'abc'` has no default length.
        let modifier = modifier
            .filter(|_| !matches!(literal.data_type, DataType::Char(None) | DataType::Character(None)));
        self.convert(self.literal(&literal.value.value)?, &kind, modifier, Coercion::Explicit)
    }

    pub(super) fn interval(&self, literal: &ast::Interval) -> Result<Typed> {
        use DateTimeField::{Day, Hour, Minute, Month, Second, Year};
        let text =
            string_of(&literal.value).or_else(|| signed_number(&literal.value).filter(|_| self.is_stored));
        let text =
            text.ok_or_else(|| bad_query("42601", "INTERVAL takes a string: write interval '1 day' * n"))?;
        let fields = match (&literal.leading_field, &literal.last_field) {
            (None, None) => None,
            (Some(Year), None) => Some(IntervalFields::Year),
            (Some(Month), None) => Some(IntervalFields::Month),
            (Some(Day), None) => Some(IntervalFields::Day),
            (Some(Hour), None) => Some(IntervalFields::Hour),
            (Some(Minute), None) => Some(IntervalFields::Minute),
            (Some(Second), None) => Some(IntervalFields::Second),
            (Some(Year), Some(Month)) => Some(IntervalFields::YearToMonth),
            (Some(Day), Some(Hour)) => Some(IntervalFields::DayToHour),
            (Some(Day), Some(Minute)) => Some(IntervalFields::DayToMinute),
            (Some(Day), Some(Second)) => Some(IntervalFields::DayToSecond),
            (Some(Hour), Some(Minute)) => Some(IntervalFields::HourToMinute),
            (Some(Hour), Some(Second)) => Some(IntervalFields::HourToSecond),
            (Some(Minute), Some(Second)) => Some(IntervalFields::MinuteToSecond),
            (Some(unit), None) if self.is_stored => {
                return self.as_stored(untyped(&format!("{text} {unit}")), &Type::Interval);
            }
            _ => return Err(unsupported("this unit outside the quotes of an interval")),
        };
        let precision = literal.fractional_seconds_precision.or(literal.leading_precision);
        let (kind, modifier) = type_of(&DataType::Interval { fields, precision })?;
        self.convert(untyped(&text), &kind, modifier, Coercion::Explicit)
    }

    pub(super) fn cast(&mut self, expr: &ast::Expr, to: &DataType) -> Result<Typed> {
        refuse_if(
            self.table_of_type(to).is_some(),
            "a cast to a row type, or in a stored expression to an enum that its table lacks,",
        )?;
        let (kind, modifier) = self.type_of(to)?;
        let value = match (bare(expr), &kind) {
            (ast::Expr::Array(array), Type::Array(element)) => self.array(array, Some(element))?,
            (ast::Expr::Array(array), _) if let Some(element) = vectors::element(&kind) => {
                let elements = self.array(array, Some(&element))?;
                // A vector has no NULL, so the input of that word fails.
                self.typer.call("array_to_string", vec![elements, nodes::text(" "), nodes::text("NULL")])?
            }
            _ => self.expr(expr)?,
        };
        // The array would begin at subscript 0, which only a vector can.
        if let (Some(own), Type::Array(element)) = (vectors::element(&value.kind), &kind)
            && own == **element
        {
            return Ok(value);
        }
        let kind = match kind {
            Type::Array(element) => with_dimensions(*element, value.dimensions_as_array()),
            _ => kind,
        };
        let is_lookup = value.kind == Type::Unknown && kind == Type::Regtype;
        Ok(self
            .convert(value, &kind, modifier, Coercion::Explicit)?
            .with_declared_digits()
            .number_if(is_lookup))
    }

    /// The table or view that has this row type.
    pub(super) fn table_of_type(&self, kind: &DataType) -> Option<String> {
        let is_table = |name: &String| self.env.relations.get(name).is_some_and(Result::is_ok);
        user_type(kind).filter(|name| is_table(name) && enums::of_tables(self.env.relations, name).is_none())
    }

    fn type_of(&self, data_type: &DataType) -> Result<(Type, Option<i32>)> {
        type_among(data_type, |name| enums::named(self.env.relations, self.env.listed, name))
    }

    pub(super) fn try_cast(&mut self, expr: &ast::Expr, to: &DataType) -> Result<Typed> {
        let ((kind, modifier), value) = (self.type_of(to)?, self.expr(expr)?);
        let value = self.construct(&constructs::TRY_CAST, vec![self.typer.known(value)?], kind)?;
        self.typer.modify(value, modifier, true)
    }

    pub(super) fn convert(
        &self,
        mut value: Typed,
        to: &Type,
        modifier: Option<i32>,
        permitted: Coercion,
    ) -> Result<Typed> {
        self.typer.hint_cast(&mut value, to, permitted);
        let value = match (&value.kind, to) {
            // The fields of an interval decide what a bare number in it means.
            (Type::Unknown, Type::Interval) if let Some(Datum::Text(text)) = value.value() => {
                Typed::constant(
                    interval_input(&text, modifier, &self.typer.literal_context.borrow())?,
                    Type::Interval,
                )?
            }
            _ => self.cast_with_fallback(value, to, permitted)?,
        };
        self.typer.modify(value, modifier, permitted == Coercion::Explicit)
    }

    /// Converts a value for a column.
    pub(super) fn assign(&self, value: Typed, column: &Column) -> Result<Typed> {
        let assigned = if column.is_rectangular {
            let permitted = if self.is_stored { Coercion::Explicit } else { Coercion::Assignment };
            self.convert(value, &column.kind, None, permitted)
                .and_then(|value| self.construct(&constructs::RECTANGULAR, vec![value], column.kind.clone()))
                .and_then(|value| self.typer.modify(value, column.modifier, false))
        } else if is_nested(&column.kind) {
            self.as_stored(value, &column.kind)
        } else {
            self.convert(value, &column.kind, column.modifier, Coercion::Assignment)
        };
        assigned.map_err(|failure| failure.in_column(&column.name))
    }

    /// Converts a value by any cast, or else through its text.
    pub(super) fn as_stored(&self, value: Typed, to: &Type) -> Result<Typed> {
        let value = match (&value.kind, to) {
            (Type::Map(..), Type::Json) => return Ok(value),
            (from, _) if coercion(from, to).is_none() => {
                self.typer.cast(value, &Type::Text, Coercion::Explicit)?
            }
            _ => value,
        };
        self.typer.cast(value, to, Coercion::Explicit)
    }

    /// Converts values to their common type. They keep a modifier only if all have it.
    pub(super) fn unify(&self, values: Vec<Typed>, construct: &str) -> Result<Vec<Typed>> {
        let are_numbers = crate::expr::json_forms::are_numbers(&values);
        let mut values = self.unify_with_fallback(values, construct)?;
        if values.windows(2).any(|pair| pair[0].modifier != pair[1].modifier) {
            values.iter_mut().for_each(|value| value.modifier = None);
        }
        Ok(values.into_iter().map(|value| value.number_if(are_numbers)).collect())
    }

    /// A value that planning needs. It is NULL while its parameters are only described.
    pub(super) fn evaluate(&self, value: Typed, place: &str) -> Result<Datum<'static>> {
        if let Some(constant) = value.value() {
            return Ok(constant);
        }
        refuse_if(!nodes::is_closed(&value.expr), &format!("a column or a subquery in {place}"))?;
        refuse_if(trees::has_effect(&value.expr), &format!("a function with an effect in {place}"))?;
        if trees::contains(&value.expr, |node| matches!(node, Expr::Placeholder(_))) {
            return Ok(Datum::Null);
        }
        let (simplifier, schema) =
            (ExprSimplifier::new(SimplifyContext::builder().build()), DFSchema::empty());
        let expr = simplifier.coerce(simplifier.simplify(value.expr)?, &schema)?;
        let result = physical(&expr, &schema)?.evaluate(&batch(schema.inner(), Vec::new(), 1)?)?;
        Ok(datums(&result.into_array(1)?)?.pop().unwrap_or_default())
    }
}
