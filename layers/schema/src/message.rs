//! The columns of a protobuf message type, and its decoded fields as their values.

use crate::column::{Column, Fields, Type};
use crate::datum::{Datum, days, object};
use crate::decimal::Decimal;
use crate::limits::{DEPTH_MAX, FIELDS_MAX};
use crate::misfit::{Findings, Misfit};
use chrono::{Datelike as _, NaiveDate};
use prost_reflect::{
    Cardinality, DynamicMessage, EnumDescriptor, FieldDescriptor, Kind, MessageDescriptor,
    ReflectMessage as _, Value,
};
use std::collections::BTreeMap;

/// Seconds since 1970 of the years 1 to 9999, as `google.protobuf.Timestamp` allows.
const SECONDS: std::ops::RangeInclusive<i64> = -62_135_596_800..=253_402_300_799;

/// Well-known types with a JSON form of their own, beside the wrappers.
const WRITTEN_SPECIALLY: [&str; 6] = ["Duration", "FieldMask", "ListValue", "Struct", "Timestamp", "Value"];

/// The columns of a message, in the order of their numbers.
pub(crate) fn columns(message: &MessageDescriptor) -> Result<Fields, String> {
    let mut fields_left = FIELDS_MAX;
    let fields = fields_of(std::slice::from_ref(message), &mut fields_left);
    fields.ok_or_else(|| {
        format!("a schema has at most {FIELDS_MAX} fields, including nested ones: use a smaller message")
    })
}

/// The fields of the last message of `path`.
fn fields_of(path: &[MessageDescriptor], left: &mut usize) -> Option<Fields> {
    let column = |field: FieldDescriptor| {
        *left = left.checked_sub(1)?;
        let kind = match field.kind() {
            _ if field.is_map() => Type::Json,
            Kind::Message(inner) => match inner.full_name() {
                "google.protobuf.Timestamp" => Type::Timestamp,
                "google.type.Date" if path.len() == 1 && !field.is_list() => Type::Date,
                _ if inner.package_name() == "google.protobuf" => {
                    wrapped(&inner).map_or(Type::Json, |value| scalar_type(&value.kind()))
                }
                _ if path.contains(&inner) || path.len() >= DEPTH_MAX || inner.fields().len() == 0 => {
                    Type::Json
                }
                _ => Type::Struct(Box::new(fields_of(&[path, std::slice::from_ref(&inner)].concat(), left)?)),
            },
            kind => scalar_type(&kind),
        };
        let kind = if field.is_list() { Type::Array(Box::new(kind)) } else { kind };
        Some(Column {
            not_null: field.cardinality() == Cardinality::Required,
            ..Column::new(field.name(), kind)
        })
    };
    path.last()?.fields().map(column).collect()
}

/// The one field of a wrapper such as `Int32Value`.
fn wrapped(message: &MessageDescriptor) -> Option<FieldDescriptor> {
    message.get_field_by_name("value").filter(|_| message.fields().len() == 1)
}

fn scalar_type(kind: &Kind) -> Type {
    match kind {
        Kind::Double | Kind::Float => Type::Double,
        Kind::Uint64 | Kind::Fixed64 => Type::Decimal(20, 0),
        Kind::Bool => Type::Boolean,
        Kind::String | Kind::Enum(_) => Type::Text,
        Kind::Bytes => Type::Bytea,
        Kind::Message(_) => Type::Json,
        _ => Type::Bigint,
    }
}

/// The value of a field. An absent one is NULL if the message can tell it from its default.
pub(crate) fn field_datum(
    message: &DynamicMessage,
    field: &FieldDescriptor,
    kind: &Type,
    findings: &mut Findings,
) -> Datum<'static> {
    if field.supports_presence() && !message.has_field(field) {
        return Datum::Null;
    }
    findings.within(field.name(), |findings| {
        let datum = datum(&message.get_field(field), &field.kind(), kind, findings);
        datum.unwrap_or_else(|| findings.note(|| Misfit::new("", kind.expectation())))
    })
}

fn datum(value: &Value, of: &Kind, kind: &Type, findings: &mut Findings) -> Option<Datum<'static>> {
    Some(match value {
        Value::Bool(value) => Datum::Boolean(*value),
        Value::I32(value) => Datum::Integer((*value).into()),
        Value::I64(value) => Datum::Integer(*value),
        Value::U32(value) => Datum::Integer((*value).into()),
        Value::U64(value) => Datum::Decimal(Decimal((*value).into(), 0)),
        Value::F32(value) => Datum::from(*value),
        Value::F64(value) => Datum::Double(*value),
        Value::String(text) => Datum::Text(text.clone().into()),
        Value::Bytes(bytes) => Datum::Bytes(bytes.to_vec().into()),
        Value::EnumNumber(number) => enum_datum(of.as_enum()?, *number, findings),
        Value::Message(message) => message_datum(message, kind, findings)?,
        Value::List(items) => {
            let Type::Array(kind) = kind else { return None };
            // The elements themselves were counted on the wire.
            findings.admits(items.len() * (kind.width() - 1)).then_some(())?;
            Datum::List(items.iter().map(|item| datum(item, of, kind, findings)).collect::<Option<_>>()?)
        }
        Value::Map(entries) => {
            let of = of.as_message()?.map_entry_value_field().kind();
            let (kind, mut sorted) = (scalar_type(&of), BTreeMap::new());
            for (key, value) in entries {
                let name = datum(&key.clone().into(), &of, &kind, findings)?.text(&Type::Text).into_owned();
                sorted.insert(name, datum(value, &of, &kind, findings)?.json(&kind));
            }
            Datum::Text(object(sorted).into())
        }
    })
}

fn message_datum(message: &DynamicMessage, kind: &Type, findings: &mut Findings) -> Option<Datum<'static>> {
    let descriptor = message.descriptor();
    match kind {
        Type::Struct(fields) => {
            let values = descriptor
                .fields()
                .zip(fields.iter())
                .map(|(field, column)| field_datum(message, &field, &column.kind, findings));
            Some(Datum::List(values.collect()))
        }
        Type::Timestamp | Type::Date => {
            let number = |number| {
                message
                    .get_field_by_number(number)
                    .and_then(|value| value.as_i64().or(value.as_i32().map(i64::from)))
            };
            time_datum([1, 2, 3].map(|field| number(field).unwrap_or(0)), kind)
        }
        // The library would unpack an `Any` without a bound, so it writes only types that cannot contain one.
        Type::Json
            if descriptor.package_name() == "google.protobuf"
                && (WRITTEN_SPECIALLY.contains(&descriptor.name())
                    || wrapped(&descriptor).is_some_and(|value| value.kind().as_message().is_none())) =>
        {
            Some(Datum::Text(serde_json::to_string(message).ok()?.into()))
        }
        Type::Json => {
            let member = |(field, _): (FieldDescriptor, _)| {
                let kind = scalar_type(&field.kind());
                let kind = if field.is_list() { Type::Array(Box::new(kind)) } else { kind };
                (field.name().to_owned(), field_datum(message, &field, &kind, findings).json(&kind))
            };
            Some(Datum::Text(object(message.fields().map(member)).into()))
        }
        _ => Some(field_datum(message, &wrapped(&descriptor)?, kind, findings)),
    }
}

/// A `Timestamp` or a `Date` from its first fields.
pub(crate) fn time_datum([first, second, third]: [i64; 3], kind: &Type) -> Option<Datum<'static>> {
    if matches!(kind, Type::Date) {
        return days(first, second, third).map(Datum::Date);
    }
    microseconds(first, second).map(Datum::Timestamp)
}

pub(crate) fn microseconds(seconds: i64, nanos: i64) -> Option<i64> {
    (SECONDS.contains(&seconds) && (0..1_000_000_000).contains(&nanos))
        .then(|| seconds * 1_000_000 + nanos / 1_000)
}

/// The inverse of [`time_datum`]; zeros for NULL.
pub(crate) fn time_fields(time: &Datum<'_>) -> [i64; 3] {
    match time {
        Datum::Timestamp(us) => [us.div_euclid(1_000_000), us.rem_euclid(1_000_000) * 1_000, 0],
        Datum::Date(days) if let Some(date) = NaiveDate::from_epoch_days(*days) => {
            [date.year().into(), date.month().into(), date.day().into()]
        }
        _ => [0; 3],
    }
}

/// The name of a value, or its number if it has none.
pub(crate) fn enum_datum(values: &EnumDescriptor, number: i32, findings: &mut Findings) -> Datum<'static> {
    match values.get_value(number) {
        Some(value) => Datum::Text(value.name().to_owned().into()),
        None if findings.is_closed => findings.note(|| {
            Misfit::new("", format!("has a value that {} lacks: add it to the schema", values.name()))
        }),
        None => Datum::Text(number.to_string().into()),
    }
}

impl From<f32> for Datum<'_> {
    /// The double with the same shortest text, so that 0.1 stays 0.1.
    fn from(value: f32) -> Self {
        Self::Double(value.to_string().parse().unwrap_or(value.into()))
    }
}
