//! Parameters. Each becomes a typed literal node of the syntax tree, so its text is never parsed as SQL.

use super::walk::{visit_expressions, visit_expressions_mut};
use super::{ended, flow, own, string, type_of};
use crate::error::{Result, bad_query};
use crate::limits::PARAMETERS_MAX;
use crate::text::{elements, input, output};
use datafusion::sql::sqlparser::ast::{Array, BinaryOperator, CastKind, Expr, Statement, Value, VisitMut};
use datafusion::sql::sqlparser::parser::Parser;
use ebla_schema::{Datum, Decimal, Type};
use std::collections::HashSet;

/// The index of the parameter that `expr` is.
pub(crate) fn index(expr: &Expr) -> Option<usize> {
    let Expr::Value(value) = expr else { return None };
    let Value::Placeholder(name) = &value.value else { return None };
    name.strip_prefix('$')?.parse::<usize>().ok()?.checked_sub(1).filter(|index| *index < PARAMETERS_MAX)
}

/// Gives `types` a place for each parameter, and fills in those that a cast determines.
pub(crate) fn collect(statement: &Statement, types: &mut Vec<Option<Type>>) -> Result<()> {
    ended(visit_expressions(statement, |expr| {
        let (inner, cast) = if let Expr::Cast { expr, data_type, .. } = expr {
            (&**expr, Some(data_type))
        } else {
            (expr, None)
        };
        if let Some(index) = index(inner) {
            types.resize(types.len().max(index + 1), None);
            types[index] = types[index].take().or_else(|| Some(type_of(cast?).ok()?.0));
        } else if matches!(expr, Expr::Value(value) if matches!(value.value, Value::Placeholder(_))) {
            return flow(Err(bad_query(
                "42P02",
                format!("there is no parameter {expr}: write $1, $2 and so on"),
            )));
        }
        flow(Ok(()))
    }))
}

/// Prepares a tree from which the engine infers the missing types. `x = ANY($1)` becomes `x = $1`, and the result
/// names such parameters.
pub(crate) fn for_inference(tree: &mut impl VisitMut, types: &[Option<Type>]) -> Result<HashSet<usize>> {
    let mut arrays = HashSet::new();
    ended(visit_expressions_mut(tree, |expr| {
        if let Expr::AnyOp { left, right, .. } | Expr::AllOp { left, right, .. } = expr
            && let Some(index) = index(right)
        {
            arrays.insert(index);
            *expr = Expr::BinaryOp { left: left.clone(), op: BinaryOperator::Eq, right: right.clone() };
        }
        let known = index(expr).and_then(|index| types[index].as_ref());
        flow(known.map_or(Ok(()), |kind| literal(None, kind).map(|null| *expr = null)))
    }))?;
    Ok(arrays)
}

/// Converts values from the form that JSON results have to PostgreSQL's. They differ for `bytea`.
pub(crate) fn from_json_forms(types: &[Type], values: &mut [Option<String>]) -> Result<()> {
    for ((number, kind), value) in (1..).zip(types).zip(values) {
        let (Type::Bytea, Some(text)) = (kind, value) else { continue };
        let hint = || format!("parameter ${number} is a bytea: give base64, or \\x and hexadecimal digits");
        let bytes = Datum::parse(text, kind).ok_or_else(|| bad_query("22P02", hint()))?;
        *text = output(&bytes, kind).into_owned();
    }
    Ok(())
}

/// Replaces each parameter by its value.
pub(crate) fn bind(tree: &mut impl VisitMut, types: &[Type], values: &[Option<String>]) -> Result<()> {
    ended(visit_expressions_mut(tree, |expr| {
        let Some(index) = index(expr) else { return flow(Ok(())) };
        let value = literal(values[index].as_deref(), &types[index]);
        flow(
            value.map(|value| *expr = value).map_err(|error| {
                bad_query("22P02", format!("parameter ${}: {}", index + 1, error.0.message()))
            }),
        )
    }))
}

/// `CAST('text' AS kind)`, or an array of such.
pub(super) fn literal(text: Option<&str>, kind: &Type) -> Result<Expr> {
    let cast = |expr, kind: &Type| {
        let data_type = own(&kind.to_string(), Parser::parse_data_type);
        Expr::Cast { kind: CastKind::Cast, expr: Box::new(expr), data_type, format: None }
    };
    Ok(match (text, kind) {
        // SQL has no name for these. An assignment reads their JSON.
        _ if kind.name().starts_with("struct") => literal(text, &Type::Json)?,
        (None, _) => cast(Expr::value(Value::Null), kind),
        (Some(text), Type::Interval) => cast(string(text), kind),
        (Some(text), Type::Array(element)) if let Some(items) = elements(text) => {
            let elem: Vec<_> =
                items.iter().map(|item| literal(item.as_deref(), element)).collect::<Result<_>>()?;
            let (is_empty, array) = (elem.is_empty(), Expr::Array(Array { elem, named: true }));
            if is_empty { cast(array, kind) } else { array }
        }
        // It keeps its own digits, so a comparison is exact.
        (Some(text), Type::Decimal(..)) if let Some(number) = Decimal::parse(text.trim()) => {
            cast(string(number.to_string()), &Type::Decimal(number.digits(), number.1))
        }
        (Some(text), Type::Bytea) => cast(string(output(&input(text, kind)?, kind)), kind),
        (Some(text), _) => cast(string(input(text, kind)?.text(kind)), kind),
    })
}
