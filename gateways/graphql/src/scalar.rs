//! The GraphQL types of columns. Values have the forms of `/v1/sql`, but a `bigint` and JSON are strings.

use ebla_schema::{Datum, Type};

pub(crate) const OPAQUE: &str = "Opaque";

/// The scalars that have an order and all comparisons.
pub(crate) const ORDERED: [&str; 10] =
    ["BigFloat", "BigInt", "Boolean", "Date", "Datetime", "Float", "Int", "String", "Time", "UUID"];

pub(crate) fn scalar(kind: &Type) -> &'static str {
    match kind {
        Type::Text | Type::Varchar | Type::Char | Type::Name => "String",
        Type::Boolean => "Boolean",
        Type::Smallint | Type::Integer => "Int",
        Type::Bigint => "BigInt",
        Type::Real | Type::Double => "Float",
        Type::Decimal(..) | Type::Numeric => "BigFloat",
        Type::Date => "Date",
        Type::Time => "Time",
        Type::Timestamp | Type::Timestamptz => "Datetime",
        Type::Uuid => "UUID",
        Type::Json | Type::Jsonb => "JSON",
        _ => OPAQUE,
    }
}

pub(crate) fn is_ordered(kind: &Type) -> bool {
    scalar(kind) != OPAQUE && !kind.is_json()
        || matches!(kind, Type::Bytea | Type::Interval | Type::Inet | Type::Enum(_))
}

/// None if it cannot be filtered.
pub(crate) fn filter_name(kind: &Type) -> Option<String> {
    match kind {
        Type::Array(element) => {
            let has_filter = ORDERED.contains(&scalar(element)) || matches!(**element, Type::Enum(_));
            has_filter.then(|| format!("{}ListFilter", scalar(element)))
        }
        _ => is_ordered(kind).then(|| format!("{}Filter", scalar(kind))),
    }
}

pub(crate) fn string(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

pub(crate) fn json(value: &Datum<'_>, kind: &Type) -> String {
    match (value, kind) {
        (Datum::Null, _) => "null".to_owned(),
        (Datum::List(items), Type::Array(element)) => list(items.iter().map(|item| json(item, element))),
        (Datum::List(items), Type::Struct(fields)) => ebla_schema::object(
            fields.iter().zip(items).map(|(field, item)| (&field.name, json_in_struct(item, &field.kind))),
        ),
        (_, Type::Bigint | Type::Json | Type::Jsonb) => string(&value.text(kind)),
        _ => value.json(kind),
    }
}

/// A struct is written as one JSON value, so JSON within it is no string.
fn json_in_struct(value: &Datum<'_>, kind: &Type) -> String {
    if kind.element().is_json() { value.json(kind) } else { json(value, kind) }
}

pub(crate) fn list(items: impl IntoIterator<Item = String>) -> String {
    format!("[{}]", items.into_iter().collect::<Vec<_>>().join(","))
}
