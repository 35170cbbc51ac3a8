//! The columns of a table of rows, and its rows as Arrow batches.

use crate::arrays::{array, batch, field};
use crate::error::{Result, failure};
use crate::limits::BATCH_ELEMENTS_MAX;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::{Schema as ArrowSchema, SchemaRef};
use ebla_client::{Reason, v1};
use ebla_schema::{Column, Datum, Schema, Type};
use std::sync::Arc;

/// The hidden column with the exact key.
pub(crate) const KEY_BYTES: &str = "_key_bytes";

/// The columns that `*` leaves out.
pub(crate) const HIDDEN: [&str; 5] = ["_key", KEY_BYTES, "_value", "_ts", "_expires"];

/// Where a column comes from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Origin {
    Field(usize),
    Key,
    KeyBytes,
    Value,
    ValueBytes,
    Counter,
    Ts,
    Expires,
}

/// All columns, with the hidden ones last.
pub(crate) fn columns(schema: Option<&Schema>) -> Vec<(Column, Origin)> {
    let column = |(name, (kind, origin))| (Column::new(name, kind), origin);
    let mut columns: Vec<_> = match schema {
        Some(schema) => schema.fields().iter().cloned().zip((0..).map(Origin::Field)).collect(),
        None => [
            ("key", (Type::Text, Origin::Key)),
            ("value", (Type::Text, Origin::Value)),
            ("counter", (Type::Bigint, Origin::Counter)),
        ]
        .map(column)
        .into(),
    };
    columns.retain(|(column, _)| !HIDDEN.contains(&column.name.as_str()));
    let hidden = [
        (Type::Text, Origin::Key),
        (Type::Bytea, Origin::KeyBytes),
        (Type::Bytea, Origin::ValueBytes),
        (Type::Bigint, Origin::Ts),
        (Type::Timestamp, Origin::Expires),
    ];
    columns.extend(HIDDEN.into_iter().zip(hidden).map(column));
    columns
}

/// Decodes some columns, and skips the other fields.
#[derive(Debug)]
pub(crate) struct Decoder {
    pub(crate) output: SchemaRef,
    /// None if no field is wanted.
    schema: Option<Arc<Schema>>,
    wanted: Vec<bool>,
    origins: Vec<Origin>,
}

impl Decoder {
    pub(crate) fn new(schema: Option<Arc<Schema>>, is_wanted: impl Fn(&str) -> bool) -> Self {
        let chosen = columns(schema.as_deref()).into_iter().filter(|(column, _)| is_wanted(&column.name));
        let (fields, origins): (Vec<_>, Vec<_>) =
            chosen.map(|(column, origin)| (field(&column), origin)).unzip();
        let places = 0..schema.as_ref().map_or(0, |schema| schema.fields().len());
        let wanted: Vec<_> = places.map(|place| origins.contains(&Origin::Field(place))).collect();
        Self {
            output: Arc::new(ArrowSchema::new(fields)),
            schema: schema.filter(|_| wanted.contains(&true)),
            wanted,
            origins,
        }
    }

    /// The values of each column.
    pub(crate) fn values<'a>(&self, rows: &'a [v1::Row], misfits: &mut u64) -> Result<Vec<Vec<Datum<'a>>>> {
        let mut columns: Vec<_> = self.origins.iter().map(|_| Vec::with_capacity(rows.len())).collect();
        let mut fields = vec![Datum::Null; self.wanted.len()];
        let mut elements = 0;
        for row in rows {
            let mut is_misfit = self.schema.as_ref().is_some_and(|schema| {
                schema
                    .read(Some(&row.key), &row.value, Some(&self.wanted), &mut fields, &mut elements)
                    .is_some()
            });
            let mut text = |bytes: &'a [u8]| {
                std::str::from_utf8(bytes)
                    .inspect_err(|_| is_misfit = true)
                    .map_or(Datum::Null, |text| Datum::Text(text.into()))
            };
            for (column, origin) in columns.iter_mut().zip(&self.origins) {
                column.push(match origin {
                    Origin::Field(place) => std::mem::take(&mut fields[*place]),
                    Origin::Key => text(&row.key),
                    Origin::KeyBytes => Datum::Bytes(row.key[..].into()),
                    Origin::Value if !row.counter => text(&row.value),
                    Origin::ValueBytes if !row.counter => Datum::Bytes(row.value[..].into()),
                    Origin::Counter if row.counter => row.value[..]
                        .try_into()
                        .map_or(Datum::Null, |bytes| Datum::Integer(i64::from_be_bytes(bytes))),
                    Origin::Ts if row.ts > 0 => Datum::Integer(row.ts.cast_signed()),
                    Origin::Expires if row.expires_ms > 0 => {
                        Datum::Timestamp(row.expires_ms.cast_signed().saturating_mul(1_000))
                    }
                    Origin::Value | Origin::ValueBytes | Origin::Counter | Origin::Ts | Origin::Expires => {
                        Datum::Null
                    }
                });
            }
            *misfits += u64::from(is_misfit);
            if elements > BATCH_ELEMENTS_MAX {
                return Err(failure(
                    Reason::LimitReached,
                    "54000",
                    "the arrays of neighbouring rows are too large to decode together: select them by key",
                ));
            }
        }
        Ok(columns)
    }

    pub(super) fn batch(&self, rows: &[v1::Row], misfits: &mut u64) -> Result<RecordBatch> {
        let arrays = self
            .values(rows, misfits)?
            .into_iter()
            .zip(self.output.fields())
            .map(|(values, field)| array(values, field.data_type()));
        batch(&self.output, arrays.collect::<Result<_>>()?, rows.len())
    }
}
