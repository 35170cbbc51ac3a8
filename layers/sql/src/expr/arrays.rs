//! Arrow's types, and the values of its arrays. `LargeUtf8` stands for `json`, because a type survives where metadata does not.

use crate::error::Result;
use bytes::Bytes;
use datafusion::arrow::array::{Array, ArrayRef, AsArray as _, RecordBatch, RecordBatchOptions, StructArray};
use datafusion::arrow::compute::{CastOptions, cast_with_options};
use datafusion::arrow::datatypes::{
    DECIMAL128_MAX_PRECISION, DataType, Date32Type, Decimal128Type, Field, Float32Type, Float64Type,
    Int32Type, Int64Type, IntervalMonthDayNanoType, IntervalUnit, SchemaRef, Time64MicrosecondType, TimeUnit,
    TimestampMicrosecondType,
};
use ebla_pgtypes::time::DAY;
use ebla_schema::{Column, Datum, Decimal, Type};
use std::sync::Arc;

/// The values of one row.
pub type Row = Vec<Datum<'static>>;

/// The zone of each `timestamptz` in Arrow. That of the session applies only in functions and in output.
pub(crate) const UTC: &str = "+00:00";

/// The digits of a `Decimal`.
pub(crate) const DIGITS_MAX: u8 = DECIMAL128_MAX_PRECISION;

/// Every field may be null, because a misfit reads as NULL.
pub(crate) fn field(column: &Column) -> Field {
    Field::new(&column.name, data_type(&column.kind), true)
}

pub(crate) fn data_type(kind: &Type) -> DataType {
    match kind {
        Type::Boolean => DataType::Boolean,
        Type::Smallint | Type::Integer => DataType::Int32,
        Type::Bigint
        | Type::Oid
        | Type::Regclass
        | Type::Regtype
        | Type::Regproc
        | Type::Regnamespace
        | Type::OidAlias(_) => DataType::Int64,
        Type::Real | Type::Double => DataType::Float64,
        Type::Decimal(digits, scale) => DataType::Decimal128(*digits, scale.cast_signed()),
        Type::Date => DataType::Date32,
        Type::Time => DataType::Time64(TimeUnit::Microsecond),
        Type::Timestamp => DataType::Timestamp(TimeUnit::Microsecond, None),
        Type::Timestamptz => DataType::Timestamp(TimeUnit::Microsecond, Some(UTC.into())),
        Type::Interval => DataType::Interval(IntervalUnit::MonthDayNano),
        Type::Bytea => DataType::Binary,
        Type::Json | Type::Jsonb => DataType::LargeUtf8,
        Type::Array(element) => DataType::new_list(data_type(element), true),
        Type::Struct(fields) => DataType::Struct(fields.iter().map(field).collect()),
        // Their names may repeat.
        Type::Record(fields) => DataType::Struct(
            (1..)
                .zip(fields.iter())
                .map(|(n, it)| Field::new(format!("f{n}"), data_type(&it.kind), true))
                .collect(),
        ),
        Type::Map(key, value) => {
            let (key, value) =
                (Field::new("key", data_type(key), false), Field::new("value", data_type(value), true));
            Field::new_map("", "entries", key, value, false, true).data_type().clone()
        }
        _ => DataType::Utf8,
    }
}

/// The type that callers see for a type of the engine.
pub(crate) fn kind_of(data_type: &DataType) -> Type {
    match data_type {
        DataType::Boolean => Type::Boolean,
        DataType::Int8 | DataType::Int16 | DataType::Int32 => Type::Integer,
        integer if integer.is_integer() => Type::Bigint,
        float if float.is_floating() => Type::Double,
        DataType::Decimal128(digits, scale @ 0..) => Type::Decimal(*digits, scale.cast_unsigned()),
        DataType::Decimal128(_, scale) | DataType::Decimal256(_, scale) => {
            Type::Decimal(DIGITS_MAX, (*scale).max(0).cast_unsigned().min(DIGITS_MAX))
        }
        DataType::Date32 | DataType::Date64 => Type::Date,
        DataType::Time32(_) | DataType::Time64(_) => Type::Time,
        DataType::Timestamp(_, None) => Type::Timestamp,
        DataType::Timestamp(_, Some(_)) => Type::Timestamptz,
        DataType::Interval(_) | DataType::Duration(_) => Type::Interval,
        DataType::Binary | DataType::LargeBinary | DataType::BinaryView => Type::Bytea,
        DataType::LargeUtf8 | DataType::Map(..) => Type::Json,
        DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _) => {
            Type::Array(Box::new(kind_of(item.data_type())))
        }
        DataType::Struct(fields) => Type::Struct(Box::new(
            fields.iter().map(|field| Column::new(field.name(), kind_of(field.data_type()))).collect(),
        )),
        DataType::Dictionary(_, values) => kind_of(values),
        _ => Type::Text,
    }
}

/// A cast that fails where Arrow's default gives NULL.
pub(crate) fn cast(array: &dyn Array, to: &DataType) -> Result<ArrayRef> {
    Ok(cast_with_options(array, to, &CastOptions { safe: false, ..CastOptions::default() })?)
}

/// A batch that may have no columns.
pub(crate) fn batch(schema: &SchemaRef, columns: Vec<ArrayRef>, rows: usize) -> Result<RecordBatch> {
    Ok(RecordBatch::try_new_with_options(
        Arc::clone(schema),
        columns,
        &RecordBatchOptions::new().with_row_count(Some(rows)),
    )?)
}

/// The values of an array, in the type that [`kind_of`] names.
pub(crate) fn datums(array: &dyn Array) -> Result<Vec<Datum<'static>>> {
    fn each<T>(values: impl IntoIterator<Item = Option<T>>, datum: impl Fn(T) -> Datum<'static>) -> Row {
        values.into_iter().map(|value| value.map_or(Datum::Null, &datum)).collect()
    }
    let (own, kind) = (array.data_type(), kind_of(array.data_type()));
    let usual = data_type(&kind);
    Ok(match own {
        DataType::Float32 => each(array.as_primitive::<Float32Type>(), Datum::from),
        DataType::List(_) => {
            let lists = array.as_list::<i32>().iter();
            lists
                .map(|list| list.map_or(Ok(Datum::Null), |list| datums(&list).map(Datum::List)))
                .collect::<Result<_>>()?
        }
        DataType::Struct(_) => {
            let rows = rows(array.as_struct().columns(), array.len())?.into_iter().enumerate();
            each(rows.map(|(place, row)| array.is_valid(place).then_some(row)), Datum::List)
        }
        DataType::Map(..) => array
            .as_map()
            .iter()
            .map(|entries| entries.map_or(Ok(Datum::Null), |entries| object(&entries)))
            .collect::<Result<_>>()?,
        DataType::Duration(_) => {
            let us = cast(&cast(array, &DataType::Duration(TimeUnit::Microsecond))?, &DataType::Int64)?;
            each(us.as_primitive::<Int64Type>(), |us| Datum::Interval(0, (us / DAY) as i32, us % DAY))
        }
        _ if *own != usual => datums(&cast(array, &usual)?)?,
        DataType::Boolean => each(array.as_boolean(), Datum::Boolean),
        DataType::Int32 => each(array.as_primitive::<Int32Type>(), |value| Datum::Integer(value.into())),
        DataType::Int64 => each(array.as_primitive::<Int64Type>(), Datum::Integer),
        DataType::Float64 => each(array.as_primitive::<Float64Type>(), Datum::Double),
        DataType::Decimal128(_, scale) => each(array.as_primitive::<Decimal128Type>(), |units| {
            Datum::Decimal(Decimal(units, scale.cast_unsigned()))
        }),
        DataType::Date32 => each(array.as_primitive::<Date32Type>(), Datum::Date),
        DataType::Time64(_) => each(array.as_primitive::<Time64MicrosecondType>(), Datum::Time),
        DataType::Timestamp(..) => each(array.as_primitive::<TimestampMicrosecondType>(), Datum::Timestamp),
        DataType::Interval(_) => each(array.as_primitive::<IntervalMonthDayNanoType>(), |value| {
            Datum::Interval(value.months, value.days, value.nanoseconds / 1_000)
        }),
        DataType::Binary => each(array.as_binary::<i32>(), |bytes| Datum::Bytes(bytes.to_vec().into())),
        DataType::LargeUtf8 => each(array.as_string::<i64>(), |text| Datum::Text(text.to_owned().into())),
        _ => each(array.as_string::<i32>(), |text| Datum::Text(text.to_owned().into())),
    })
}

/// The values of an array, without a copy of its strings.
pub(crate) fn borrowed(array: &dyn Array) -> Result<Vec<Datum<'_>>> {
    fn text(text: Option<&str>) -> Datum<'_> {
        text.map_or(Datum::Null, |text| Datum::Text(text.into()))
    }
    Ok(match array.data_type() {
        DataType::Utf8 => array.as_string::<i32>().iter().map(text).collect(),
        DataType::LargeUtf8 => array.as_string::<i64>().iter().map(text).collect(),
        _ => datums(array)?,
    })
}

/// The entries of a map as JSON.
fn object(entries: &StructArray) -> Result<Datum<'static>> {
    let kind = kind_of(entries.column(1).data_type());
    let entries = rows(entries.columns(), entries.len())?;
    let members = entries.iter().map(|entry| (entry[0].text(&Type::Text), entry[1].json(&kind)));
    Ok(Datum::Text(ebla_schema::object(members).into()))
}

/// The bytes of a `text` or `bytea` value.
pub(crate) fn bytes(value: &Datum<'_>) -> Option<Bytes> {
    match value {
        Datum::Text(text) => Some(Bytes::copy_from_slice(text.as_bytes())),
        Datum::Bytes(bytes) => Some(Bytes::copy_from_slice(bytes)),
        _ => None,
    }
}

/// Columns as rows.
pub(crate) fn rows(columns: &[ArrayRef], count: usize) -> Result<Vec<Row>> {
    let mut rows: Vec<_> = (0..count).map(|_| Row::with_capacity(columns.len())).collect();
    for column in columns {
        rows.iter_mut().zip(datums(column)?).for_each(|(row, value)| row.push(value));
    }
    Ok(rows)
}
