//! Builds Arrow arrays from values.

use crate::error::{Result, failure, unsupported};
use datafusion::arrow::array::{
    ArrayData, ArrayRef, AsArray as _, BooleanArray, IntervalMonthDayNanoArray, LargeStringArray, ListArray,
    MapArray, NullBufferBuilder, StructArray, make_array,
};
use datafusion::arrow::buffer::{NullBuffer, OffsetBuffer};
use datafusion::arrow::datatypes::{DataType, IntervalMonthDayNano};
use ebla_client::Reason;
use ebla_schema::{ColumnSink, Datum};
use std::sync::Arc;

/// One array. A value of another type counts as NULL.
pub(crate) struct Builder<'a> {
    to: DataType,
    values: Values<'a>,
    nulls: NullBufferBuilder,
}

/// The frequent types go straight into their buffers.
enum Values<'a> {
    Bits32(Vec<i32>),
    Bits64(Vec<i64>),
    Bits128(Vec<i128>),
    /// Offsets and bytes.
    Bytes(Vec<i32>, Vec<u8>),
    Other(Vec<Datum<'a>>),
}

impl<'a> Builder<'a> {
    pub(crate) fn new(to: &DataType, rows: usize) -> Self {
        let values = match to {
            DataType::Int32 | DataType::Date32 => Values::Bits32(Vec::with_capacity(rows)),
            DataType::Int64 | DataType::Float64 | DataType::Time64(_) | DataType::Timestamp(..) => {
                Values::Bits64(Vec::with_capacity(rows))
            }
            DataType::Decimal128(..) => Values::Bits128(Vec::with_capacity(rows)),
            DataType::Utf8 | DataType::Binary => {
                let mut offsets = Vec::with_capacity(rows + 1);
                offsets.push(0);
                Values::Bytes(offsets, Vec::with_capacity(rows))
            }
            _ => Values::Other(Vec::with_capacity(rows)),
        };
        Self { to: to.clone(), values, nulls: NullBufferBuilder::new(rows) }
    }

    fn push_other(&mut self, value: Datum<'a>) {
        match &mut self.values {
            Values::Other(all) => return all.push(value),
            Values::Bits32(all) => all.push(0),
            Values::Bits64(all) => all.push(0),
            Values::Bits128(all) => all.push(0),
            Values::Bytes(offsets, all) => offsets.push(all.len() as i32),
        }
        self.nulls.append_null();
    }

    pub(crate) fn finish(mut self) -> Result<ArrayRef> {
        let buffers = match self.values {
            Values::Bits32(all) => vec![all.into()],
            Values::Bits64(all) => vec![all.into()],
            Values::Bits128(all) => vec![all.into()],
            Values::Bytes(_, all) if i32::try_from(all.len()).is_err() => {
                return Err(failure(
                    Reason::LimitReached,
                    "54000",
                    "a batch has more than 2 GiB of text: select shorter values",
                ));
            }
            Values::Bytes(offsets, all) => vec![offsets.into(), all.into()],
            Values::Other(all) => return other_array(all, &self.to),
        };
        let data = ArrayData::builder(self.to).len(self.nulls.len()).buffers(buffers);
        Ok(make_array(data.nulls(self.nulls.finish()).build()?))
    }
}

impl<'a> ColumnSink<'a> for Builder<'a> {
    #[inline(always)]
    fn push(&mut self, value: &mut Datum<'a>) {
        let put = |offsets: &mut Vec<i32>, all: &mut Vec<u8>, bytes: &[u8]| {
            all.extend_from_slice(bytes);
            offsets.push(all.len() as i32);
        };
        match (&mut self.values, &*value) {
            (
                Values::Bits64(all),
                Datum::Integer(number) | Datum::Time(number) | Datum::Timestamp(number),
            ) => all.push(*number),
            (Values::Bits64(all), Datum::Double(number)) => all.push(number.to_bits().cast_signed()),
            (Values::Bits32(all), Datum::Integer(number)) => all.push(*number as i32),
            (Values::Bits32(all), Datum::Date(days)) => all.push(*days),
            (Values::Bits128(all), Datum::Decimal(number)) => all.push(number.0),
            (Values::Bytes(offsets, all), Datum::Text(text)) => put(offsets, all, text.as_bytes()),
            (Values::Bytes(offsets, all), Datum::Bytes(bytes)) => put(offsets, all, bytes),
            _ => return self.push_other(std::mem::take(value)),
        }
        self.nulls.append_non_null();
        value.set(Datum::Null);
    }
}

/// An array of these values. A map is a list of pairs.
pub(crate) fn array(values: Vec<Datum<'_>>, to: &DataType) -> Result<ArrayRef> {
    let mut builder = Builder::new(to, values.len());
    values.into_iter().for_each(|mut value| builder.push(&mut value));
    builder.finish()
}

fn other_array(values: Vec<Datum<'_>>, to: &DataType) -> Result<ArrayRef> {
    let booleans =
        values.iter().map(|value| if let Datum::Boolean(value) = value { Some(*value) } else { None });
    let texts = values.iter().map(|value| if let Datum::Text(text) = value { Some(&**text) } else { None });
    Ok(match to {
        DataType::Boolean => Arc::new(booleans.collect::<BooleanArray>()),
        DataType::LargeUtf8 => Arc::new(texts.collect::<LargeStringArray>()),
        DataType::Interval(_) => {
            Arc::new(values.iter().map(interval).collect::<Result<IntervalMonthDayNanoArray>>()?)
        }
        nested => nested_array(values, nested)?,
    })
}

/// Arrow counts nanoseconds.
fn interval(value: &Datum<'_>) -> Result<Option<IntervalMonthDayNano>> {
    let Datum::Interval(months, days, us) = *value else { return Ok(None) };
    let ns = us.checked_mul(1_000).ok_or_else(|| unsupported("an interval of more than 2,562,047 hours"))?;
    Ok(Some(IntervalMonthDayNano::new(months, days, ns)))
}

fn nested_array(values: Vec<Datum<'_>>, to: &DataType) -> Result<ArrayRef> {
    let nulls = Some(values.iter().map(|value| !value.is_null()).collect::<NullBuffer>());
    let items = |value| if let Datum::List(items) = value { items.into_iter() } else { Default::default() };
    let mut lists: Vec<_> = values.into_iter().map(items).collect();
    let offsets = OffsetBuffer::from_lengths(lists.iter().map(ExactSizeIterator::len));
    Ok(match to {
        DataType::Struct(fields) if fields.is_empty() => {
            Arc::new(StructArray::new_empty_fields(lists.len(), nulls))
        }
        DataType::Struct(fields) => {
            let columns = fields.iter().map(|field| {
                array(
                    lists.iter_mut().map(|items| items.next().unwrap_or_default()).collect(),
                    field.data_type(),
                )
            });
            Arc::new(StructArray::try_new(fields.clone(), columns.collect::<Result<_>>()?, nulls)?)
        }
        DataType::List(item) | DataType::Map(item, _) => {
            let items = array(lists.into_iter().flatten().collect(), item.data_type())?;
            let item = Arc::clone(item);
            if let DataType::Map(_, is_sorted) = to {
                Arc::new(MapArray::try_new(item, offsets, items.as_struct().clone(), nulls, *is_sorted)?)
            } else {
                Arc::new(ListArray::try_new(item, offsets, items, nulls)?)
            }
        }
        other => return Err(unsupported(format!("a column of type {other}"))),
    })
}
