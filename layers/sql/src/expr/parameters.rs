//! The parameters of a statement. Their values become constants of its plan, and are never parsed as SQL.

pub(crate) use crate::parse::index_of;

use super::text::{array, output, unquoted};
use crate::error::{Result, bad_query};
use crate::limits::INLINE_TEXT_BYTES;
use crate::parse::Clauses;
use datafusion::sql::sqlparser::ast::{Expr, Value};
use ebla_pgtypes::containers::{literal_dimensions, with_dimensions};
use ebla_pgtypes::json::type_of_json;
use ebla_pgtypes::types::named;
use ebla_pgtypes::{Context, Style, input};
use ebla_schema::{Datum, Type};
use serde_json::value::RawValue;
use std::sync::Arc;

/// What every query of a statement is bound with, beside its tree.
#[derive(Clone, Default)]
pub(crate) struct Parameters {
    /// `Unknown` where no use has decided yet.
    pub(crate) types: Vec<Type>,
    /// While the statement is described, the types that the values have in the caller's language, or `Unknown`.
    pub(crate) hints: Vec<Type>,
    /// Empty while the statement is only described.
    pub(crate) values: Arc<[Option<String>]>,
    /// The settings when the statement was prepared. Its literals are read with them, and the values are not.
    pub(crate) literal_style: Option<Style>,
    pub(crate) clauses: Clauses,
    pub(crate) sender: Sender,
}

/// Who gives the values. The caller of a request cannot learn the types of its parameters, so more values must fit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) enum Sender {
    /// A driver at the Postgres port, or a gateway that generates its statements.
    #[default]
    Driver,
    /// A request over HTTP or gRPC.
    Request,
    /// One with a float among its values. JavaScript has no other fractions, so `%` and `mod` take floats.
    RequestWithFloats,
}

impl Parameters {
    pub(crate) fn has_floats(&self) -> bool {
        self.sender == Sender::RequestWithFloats
    }

    /// A value and its type. None while the statement is only described.
    pub(crate) fn value(&self, index: usize, context: &Context) -> Result<Option<(Datum<'static>, Type)>> {
        let Some((text, kind)) = self.values.get(index).zip(self.types.get(index)) else { return Ok(None) };
        let kind = match (kind, text) {
            (Type::Array(element), Some(text)) if !matches!(**element, Type::Array(_) | Type::Struct(_)) => {
                with_dimensions((**element).clone(), literal_dimensions(text).max(1))
            }
            _ => kind.clone(),
        };
        let value = text.as_ref().map_or(Ok(Datum::Null), |text| input(text, &kind, context));
        let value =
            value.map_err(|error| bad_query(error.state, format!("parameter ${}: {error}", index + 1)))?;
        Ok(Some((value, kind)))
    }
}

/// Whether all values are valid, and so cheap to read that they need no governor. Those of a get usually are.
pub(crate) fn are_plainly_valid(types: &[Type], values: &[Option<String>], style: &Style) -> bool {
    let (context, mut bytes) = (Context { style: style.clone(), ..Context::default() }, 0);
    types.iter().zip(values).all(|(kind, text)| match (kind, text) {
        (Type::Text | Type::Varchar, _) | (_, None) => true,
        (Type::Array(_) | Type::Struct(_) | Type::Json | Type::Jsonb | Type::Jsonpath, _) => false,
        (_, Some(text)) => {
            bytes += text.len();
            bytes <= INLINE_TEXT_BYTES && input(text, kind, &context).is_ok()
        }
    })
}

/// The index of the parameter that `expr` is.
pub(crate) fn index(expr: &Expr) -> Option<usize> {
    let Expr::Value(value) = expr else { return None };
    if let Value::Placeholder(name) = &value.value { index_of(name) } else { None }
}

/// The hint for a value whose type has this name in a request.
pub(crate) fn hint(name: &str, value: Option<&str>) -> Result<Type> {
    let unknown = || bad_query("42704", format!("type {name:?} does not exist: give its name in pg_type"));
    match name {
        "" => Ok(Type::Unknown),
        "auto" => Ok(value.map_or(Type::Unknown, type_of_json)),
        _ => named(name).ok_or_else(unknown),
    }
}

/// Converts values from the form that JSON results have to PostgreSQL's. They differ for `bytea`, signed years and arrays.
pub(crate) fn from_json_forms(types: &[Type], values: &mut [Option<String>]) -> Result<()> {
    for ((number, kind), value) in (1..).zip(types).zip(values) {
        let Some(text) = value else { continue };
        match kind {
            Type::Bytea => {
                let hint =
                    || format!("parameter ${number} is a bytea: give base64, or \\x and hexadecimal digits");
                let bytes = Datum::parse(text, kind).ok_or_else(|| bad_query("22P02", hint()))?;
                *text = output(&bytes, kind)?.into_owned();
            }
            // Some languages write whole numbers as `5.0`.
            Type::Smallint | Type::Integer | Type::Bigint if let Some(number) = Datum::parse(text, kind) => {
                *text = output(&number, kind)?.into_owned();
            }
            Type::Date | Type::Timestamp | Type::Timestamptz
                if text.starts_with(['-', '+'])
                    && let Some(time) = Datum::parse(text, kind) =>
            {
                *text = output(&time, kind)?.into_owned();
            }
            Type::Array(element) if matches!(**element, Type::Array(_) | Type::Struct(_)) => {}
            Type::Array(element) if let Ok(items) = serde_json::from_str::<Vec<&RawValue>>(text) => {
                let mut items: Vec<_> = items.iter().map(|item| unquoted(item.get())).collect();
                for item in items.chunks_mut(1) {
                    // An element in another form is left to the input function.
                    _ = from_json_forms(std::slice::from_ref(element), item);
                }
                *text = array(items)?;
            }
            _ => {}
        }
    }
    Ok(())
}
