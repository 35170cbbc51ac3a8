//! What Ebla offers beyond PostgreSQL: DataFusion's other functions, and `->` on text.

use super::{Binder, nodes};
use crate::error::{Result, bad_query, refuse_if, unsupported};
use crate::expr::arrays::{data_type, kind_of};
use crate::expr::functions::{FUNCTIONS, OPTIONS};
use crate::expr::trees::cast_if_needed;
use crate::expr::typed::Typed;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, TimeUnit};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::type_coercion::functions::fields_with_udf;
use datafusion::logical_expr::{self, Expr, ReturnFieldArgs, ScalarUDF, lit};
use ebla_pgtypes::{Coercion, Volatility, constructs, overloads};
use ebla_schema::{Column, Datum, Type};
use std::collections::HashSet;
use std::sync::{Arc, LazyLock};

/// The names of the functions of PostgreSQL 15.
static IN_POSTGRES: LazyLock<HashSet<&str>> =
    LazyLock::new(|| include_str!("pg_proc.txt").split_whitespace().collect());

/// As [`kind_of`], but a map stays one.
fn result_type(result: &DataType) -> Type {
    match result {
        DataType::Map(entries, _) if let Type::Struct(pair) = result_type(entries.data_type()) => {
            Type::Map(Box::new(pair[0].kind.clone()), Box::new(pair[1].kind.clone()))
        }
        DataType::List(item) => Type::Array(Box::new(result_type(item.data_type()))),
        DataType::Struct(fields) => Type::Struct(Box::new(
            fields.iter().map(|field| Column::new(field.name(), result_type(field.data_type()))).collect(),
        )),
        other => kind_of(other),
    }
}

fn has_decimal(kind: &Type) -> bool {
    match kind.element() {
        Type::Map(_, values) => has_decimal(values),
        Type::Struct(fields) => fields.iter().any(|field| has_decimal(&field.kind)),
        element => matches!(element, Type::Decimal(..)),
    }
}

/// Some functions need a constant name or unit. While a statement is only described, any text stands for it.
fn with_samples(values: &[Typed]) -> Vec<Typed> {
    let sample = |value: &Typed| match (&value.expr, &value.kind) {
        (Expr::Placeholder(parameter), Type::Unknown | Type::Text) => nodes::text(&parameter.id),
        _ => value.clone(),
    };
    values.iter().map(sample).collect()
}

impl Binder<'_> {
    /// The call of one of DataFusion's functions. None if the list decides about this call.
    pub(super) fn extension(&self, name: &str, values: &[Typed], names: &[String]) -> Result<Option<Typed>> {
        if self.means_datafusion(name, values) {
            return self.foreign_call(&FUNCTIONS[name], values).map(Some);
        }
        let is_listed = !overloads(name).is_empty();
        if is_listed && (!self.is_stored || self.typer.bind(name, values.to_vec(), names).is_ok()) {
            return Ok(None);
        }
        if !self.is_stored && IN_POSTGRES.contains(name) {
            let is_search = name.starts_with("ts_")
                || ["tsvector", "tsquery", "setweight"].iter().any(|part| name.contains(part));
            refuse_if(is_search, crate::parse::TEXT_SEARCH)?;
            return Err(unsupported(format!("the function {name}")));
        }
        let value = match (name, values) {
            _ if !names.is_empty() => return Ok(None),
            // In release 0.3.0, these took any value as JSON.
            ("json_typeof" | "jsonb_typeof" | "json_array_length" | "jsonb_array_length", [value]) => {
                let json = self.construct(&constructs::TRY_CAST, vec![value.clone()], Type::Json)?;
                self.typer.call(&name.replace("jsonb", "json"), vec![json])
            }
            ("nvl" | "ifnull", [_, _]) => self.coalesce(values.to_vec()),
            ("map", [Typed { kind: Type::Array(_), .. }, _]) => self.exact_call(&FUNCTIONS[name], values),
            ("map" | "make_map", _) if values.len().is_multiple_of(2) => {
                let side =
                    |first| self.array_of(values.iter().skip(first).step_by(2).cloned().collect(), None);
                self.exact_call(&FUNCTIONS["map"], &[side(0)?, side(1)?])
            }
            _ if let Some(function) = FUNCTIONS.get(name) => self.exact_call(function, values),
            _ => return Ok(None),
        };
        value.map(Some)
    }

    /// The argument of `unnest_outer`: an array without elements gets one NULL.
    pub(super) fn padded(&mut self, array: &Typed) -> Result<Typed> {
        let count = self.typer.call("cardinality", vec![self.copy(array)?])?.expr;
        let null = Typed::constant(Datum::List(vec![Datum::Null]), array.kind.clone())?;
        Ok(Typed {
            expr: nodes::case(None, [(count.gt(lit(0)), array.expr.clone())], Some(null.expr)),
            ..null
        })
    }

    /// A function that returns decimals gets each `numeric` as a decimal. Any other gets a `double`.
    fn exact_call(&self, function: &ScalarUDF, values: &[Typed]) -> Result<Typed> {
        let exact: Vec<_> =
            values.iter().map(|value| self.typer.as_decimal(value.clone())).collect::<Result<_>>()?;
        match self.foreign_call(function, &exact) {
            Ok(value) if exact == values || has_decimal(&value.kind) => Ok(value),
            _ => self
                .foreign_call(function, values)
                .or_else(|_| self.foreign_call(function, &with_samples(values))),
        }
    }

    pub(super) fn foreign_call(&self, function: &ScalarUDF, values: &[Typed]) -> Result<Typed> {
        let configured = function.inner().with_updated_config(&OPTIONS);
        let function = configured.as_ref().unwrap_or(function);
        let mismatch = |_| {
            bad_query(
                "42883",
                format!("function {} does not take these arguments: add casts", function.name()),
            )
        };
        let (exprs, given): (Vec<_>, Vec<_>) =
            values.iter().map(|value| self.foreign_argument(value.clone())).collect::<Result<_>>()?;
        let wanted = fields_with_udf(&given, function).map_err(mismatch)?;
        let constants: Vec<_> = exprs.iter().map(Expr::as_literal).collect();
        let result = function
            .return_field_from_args(ReturnFieldArgs { arg_fields: &wanted, scalar_arguments: &constants })
            .map_err(mismatch)?;
        let mut arguments = Vec::new();
        for ((expr, value), (from, to)) in exprs.into_iter().zip(values).zip(given.iter().zip(&wanted)) {
            if let (Expr::Placeholder(_), Type::Unknown) = (&value.expr, &value.kind) {
                self.typer.cast(value.clone(), &kind_of(to.data_type()), Coercion::Implicit)?;
            }
            arguments.push(cast_if_needed(expr, from.data_type(), to.data_type()));
        }
        let volatility = match function.signature().volatility {
            logical_expr::Volatility::Immutable => Volatility::Immutable,
            logical_expr::Volatility::Stable => Volatility::Stable,
            logical_expr::Volatility::Volatile => Volatility::Volatile,
        };
        self.typer.volatility.update(|highest| highest.max(volatility));
        let kind = result_type(result.data_type());
        let value =
            Typed::new(cast_if_needed(function.call(arguments), result.data_type(), &data_type(&kind)), kind);
        self.typer.lists.note(&value);
        Ok(value)
    }

    /// DataFusion would take a `numeric` for text, and an untyped NULL or parameter too.
    pub(super) fn foreign_argument(&self, value: Typed) -> Result<(Expr, FieldRef)> {
        let field = |kind| Arc::new(Field::new("", kind, true));
        let value = match &value.kind {
            Type::Unknown if value == nodes::null() || value.expr.as_literal().is_none() => {
                return Ok((lit(ScalarValue::Null), field(DataType::Null)));
            }
            // Our type has dropped the zone that the call names.
            Type::Timestamptz
                if let Expr::Cast(cast) = &value.expr
                    && let Expr::ScalarFunction(call) = &*cast.expr
                    && let ("from_unixtime", [_, Expr::Literal(ScalarValue::Utf8(zone), _)]) =
                        (call.name(), &call.args[..]) =>
            {
                let zoned = DataType::Timestamp(TimeUnit::Second, zone.as_deref().map(Arc::from));
                return Ok((Expr::clone(&cast.expr), field(zoned)));
            }
            Type::Char => self.typer.cast(value, &Type::Text, Coercion::Implicit)?,
            Type::Numeric => self.typer.cast(value, &Type::Double, Coercion::Implicit)?,
            Type::Array(element) if **element == Type::Numeric => {
                self.typer.cast(value, &Type::Array(Box::new(Type::Double)), Coercion::Implicit)?
            }
            // DataFusion finds its type in exponential time, and only our functions have a checkpoint.
            kind if nodes::nests_deeply(&value.expr) => {
                self.construct(&constructs::IDENTITY, vec![value.clone()], kind.clone())?
            }
            _ => value,
        };
        Ok((value.expr, field(data_type(&value.kind))))
    }

    /// `->` or `->>` on text, a struct or a map. Text that is no JSON has no members.
    pub(super) fn member(&self, value: Typed, key: Typed, as_text: bool) -> Result<Typed> {
        let (name, kind) = if as_text { ("json_get_text", Type::Text) } else { ("json_get", Type::Json) };
        Ok(Typed::new(FUNCTIONS[name].call(vec![value.expr, self.typer.known(key)?.expr]), kind))
    }
}
