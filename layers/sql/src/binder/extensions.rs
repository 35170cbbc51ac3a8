//! What Ebla offers beyond PostgreSQL: DataFusion's other functions, and `->` on text.

use super::{Binder, constructs, nodes};
use crate::arrays::{data_type, kind_of};
use crate::error::{Result, bad_query, refuse_if};
use crate::functions::FUNCTIONS;
use crate::typed::Typed;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::type_coercion::functions::fields_with_udf;
use datafusion::logical_expr::{self, Expr, ReturnFieldArgs, ScalarUDF, cast, lit};
use ebla_pgtypes::types::{base, category};
use ebla_pgtypes::{Coercion, Volatility, common_type, overloads};
use ebla_schema::{Column, Type};
use std::collections::HashSet;
use std::sync::{Arc, LazyLock};

/// The names of the functions of PostgreSQL 15.
static IN_POSTGRES: LazyLock<HashSet<&str>> =
    LazyLock::new(|| include_str!("pg_proc.txt").split_whitespace().collect());

fn types_of(values: &[Typed]) -> Vec<Type> {
    values.iter().map(|value| value.kind.clone()).collect()
}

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

fn cast_if_needed(expr: Expr, from: &DataType, to: &DataType) -> Expr {
    if from == to { expr } else { cast(expr, to.clone()) }
}

impl Binder<'_> {
    /// The call of one of DataFusion's functions. None if the list decides about this call.
    pub(super) fn extension(&self, name: &str, values: &[Typed], names: &[String]) -> Result<Option<Typed>> {
        let is_listed = !overloads(name).is_empty();
        if is_listed && (!self.is_stored || self.typer.bind(name, values.to_vec(), names).is_ok()) {
            return Ok(None);
        }
        refuse_if(!self.is_stored && IN_POSTGRES.contains(name), &format!("the function {name}"))?;
        // In release 0.3.0, these took any value as JSON.
        if let ("json_typeof" | "jsonb_typeof" | "json_array_length" | "jsonb_array_length", [value]) =
            (name, values)
        {
            let json = self.construct(&constructs::TRY_CAST, vec![value.clone()], Type::Json)?;
            return self.typer.call(name, vec![json]).map(Some);
        }
        let Some(function) = FUNCTIONS.get(name).filter(|_| names.is_empty()) else { return Ok(None) };
        if let ("nvl" | "ifnull", [_, _]) = (name, values) {
            return self.coalesce(values.to_vec()).map(Some);
        }
        let configured = function.inner().with_updated_config(self.run.engine.state(false).config_options());
        self.foreign_call(configured.as_ref().unwrap_or(function), values).map(Some)
    }

    fn foreign_call(&self, function: &ScalarUDF, values: &[Typed]) -> Result<Typed> {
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
    fn foreign_argument(&self, value: Typed) -> Result<(Expr, FieldRef)> {
        let field = |kind| Arc::new(Field::new("", kind, true));
        let value = match &value.kind {
            Type::Unknown if value == nodes::null() || value.expr.as_literal().is_none() => {
                return Ok((lit(ScalarValue::Null), field(DataType::Null)));
            }
            Type::Numeric => self.typer.cast(value, &Type::Double, Coercion::Implicit)?,
            Type::Array(element) if **element == Type::Numeric => {
                self.typer.cast(value, &Type::Array(Box::new(Type::Double)), Coercion::Implicit)?
            }
            _ => value,
        };
        Ok((value.expr, field(data_type(&value.kind))))
    }

    /// `->` or `->>` on text, a struct or a map. Text that is no JSON has no members.
    pub(super) fn member(&self, value: Typed, key: Typed, as_text: bool) -> Result<Typed> {
        let (name, kind) = if as_text { ("json_get_text", Type::Text) } else { ("json_get", Type::Json) };
        Ok(Typed::new(FUNCTIONS[name].call(vec![value.expr, self.known(key)?.expr]), kind))
    }

    /// The operands of `||` as `jsonb`, if one may come from a `jsonb` column of release 0.3.0. As `json`, their texts
    /// would be concatenated.
    pub(super) fn as_merged(&self, operands: [&Typed; 2]) -> Result<Option<Vec<Typed>>> {
        let mut columns = self.run.tables().flat_map(|table| &table.columns);
        let applies = operands.iter().all(|value| matches!(value.kind, Type::Json | Type::Unknown))
            && columns.any(|column| column.kind == Type::Json && !column.is_verbatim);
        if applies { self.typer.as_declared(&operands.map(Typed::clone)) } else { Ok(None) }
    }

    /// The results of a conditional in their common type. In release 0.3.0, text took the type of the others.
    pub(super) fn unify_results(&self, mut values: Vec<Typed>, construct: &str) -> Result<Vec<Typed>> {
        let other = values.iter().map(|value| &value.kind).find(|kind| category(kind) == 'N');
        if let Some(kind) = other.filter(|_| self.is_stored).map(base) {
            for value in values.iter_mut().filter(|value| value.kind == Type::Text) {
                *value = self.typer.cast(value.clone(), &kind, Coercion::Explicit)?;
            }
        }
        self.unify(values, construct)
    }

    /// Release 0.3.0 compared text with any type, and had more operators for `double` and `bigint`.
    pub(super) fn stored_operator(&self, left: Typed, symbol: &str, right: Typed) -> Result<Typed> {
        let (symbol, mut operands) = (if symbol == "==" { "=" } else { symbol }, vec![left, right]);
        // Its integer literals were `bigint`, so its views may rely on products beyond 32 bits.
        if self.is_inherited
            && symbol == "*"
            && operands.iter().all(|value| value.kind == Type::Integer)
            && let Some(factor) = operands.iter_mut().find(|value| value.expr.as_literal().is_some())
        {
            *factor = self.typer.cast(factor.clone(), &Type::Bigint, Coercion::Implicit)?;
        }
        self.typer.call(symbol, operands.clone()).or_else(|failure| {
            let types = match (symbol, &types_of(&operands)[..]) {
                ("%", _) => [Type::Numeric, Type::Numeric],
                ("||" | "~~" | "!~~" | "~~*" | "!~~*", _) => [Type::Text, Type::Text],
                (_, [Type::Text | Type::Varchar, other] | [other, Type::Text | Type::Varchar]) => {
                    [other.clone(), other.clone()]
                }
                (_, arrays @ [Type::Array(_), Type::Array(_)])
                    if let Ok(common) = common_type(arrays, symbol) =>
                {
                    [common.clone(), common]
                }
                (_, [left, Type::Bigint]) => [left.clone(), Type::Integer],
                _ => return Err(failure),
            };
            let converted = operands
                .into_iter()
                .zip(&types)
                .map(|(value, to)| self.typer.cast(value, to, Coercion::Explicit));
            converted
                .collect::<Result<_>>()
                .and_then(|operands| self.typer.call(symbol, operands))
                .map(|value| value.number_if(symbol == "%"))
                .map_err(|_| failure)
        })
    }
}
