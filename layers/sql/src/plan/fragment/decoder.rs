//! Rows, messages, points and wide rows as Arrow batches.

use crate::catalog::layout::{Family, Layout, Origin};
use crate::error::{Result, failure, not_text, row_named, unsupported};
use crate::expr::arrays::batch;
use crate::expr::builder::Builder;
use crate::expr::text::DEFAULTS;
use crate::limits::BATCH_ELEMENTS_MAX;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::{Schema as ArrowSchema, SchemaRef};
use ebla_client::{Reason, v1};
use ebla_kernel::shape::log::StoredMessage;
use ebla_kernel::text::escape;
use ebla_proto::page::PlainRow;
use ebla_schema::{ColumnSink as _, Datum, Schema, Type};
use std::sync::Arc;

/// The input of one batch.
#[derive(Clone, Copy)]
pub(crate) enum Records<'a> {
    /// Rows, or the stored rows of a log.
    Stored(&'a [PlainRow<'a>]),
    Points(&'a [Point<'a>]),
    Wide(&'a [ebla_wide::Row]),
}

impl Records<'_> {
    pub(crate) fn len(self) -> usize {
        match self {
            Self::Stored(rows) => rows.len(),
            Self::Points(points) => points.len(),
            Self::Wide(rows) => rows.len(),
        }
    }

    pub(super) fn bytes(self) -> usize {
        match self {
            Self::Stored(rows) => rows.iter().map(|row| row.value.len()).sum(),
            Self::Points(points) => {
                points.iter().map(|point| point.series.len() + size_of_val(point.values)).sum()
            }
            Self::Wide(rows) => {
                rows.iter().flat_map(|row| &row.cells).map(|it| it.qualifier.len() + it.value.len()).sum()
            }
        }
    }
}

pub(crate) struct Point<'a> {
    series: &'a [u8],
    time_us: u64,
    values: &'a [f64],
}

/// The points of some runs, at most `rows` at a time.
pub(crate) fn points(runs: &[v1::SeriesPoints], rows: usize) -> impl Iterator<Item = Vec<Point<'_>>> {
    let mut all = runs.iter().flat_map(|run| {
        let width = run.values.len() / run.times_us.len().max(1);
        let points = run.times_us.iter().zip(run.values.chunks(width.max(1)));
        points.map(|(&time_us, values)| Point { series: &run.series, time_us, values })
    });
    std::iter::repeat_with(move || all.by_ref().take(rows).collect::<Vec<_>>())
        .take_while(|points| !points.is_empty())
}

/// What has been decoded.
#[derive(Clone, Copy, Default)]
pub(crate) struct Counts {
    pub(crate) rows: usize,
    pub(crate) misfits: u64,
}

/// Decodes some columns, and skips the other fields.
#[derive(Debug)]
pub(crate) struct Decoder {
    pub(crate) output: SchemaRef,
    layout: Layout,
    /// None if no field is wanted.
    schema: Option<Arc<Schema>>,
    wanted: Vec<bool>,
    origins: Vec<Origin>,
    /// Whether a key or a value that is not UTF-8 is NULL. Otherwise it is an error.
    pub(crate) skips_binary: bool,
}

impl Decoder {
    pub(crate) fn new(layout: Layout, schema: Option<Arc<Schema>>, is_wanted: impl Fn(&str) -> bool) -> Self {
        let chosen =
            layout.columns(schema.as_deref()).into_iter().filter(|(column, _)| is_wanted(&column.name));
        let (fields, origins): (Vec<_>, Vec<_>) =
            chosen.map(|(column, origin)| (layout.field(&column), origin)).unzip();
        let places = 0..schema.as_ref().map_or(0, |schema| schema.fields().len());
        let wanted: Vec<_> = places.map(|place| origins.contains(&Origin::Field(place))).collect();
        let (output, schema) =
            (Arc::new(ArrowSchema::new(fields)), schema.filter(|_| wanted.contains(&true)));
        Self { output, layout, schema, wanted, origins, skips_binary: false }
    }

    /// Whether it needs a field of the schema, or a family.
    pub(crate) fn reads_fields(&self) -> bool {
        self.origins.iter().any(|origin| matches!(origin, Origin::Field(_)))
    }

    pub(crate) fn batch(&self, records: Records<'_>, total: &mut Counts) -> Result<RecordBatch> {
        let mut counts = Counts { rows: records.len(), misfits: 0 };
        let decoded = self.by_columns(records);
        let (is_decoded, mut columns) =
            (decoded.is_some(), decoded.unwrap_or_else(|| self.builders(counts.rows)));
        match (records, &self.layout) {
            _ if is_decoded => {}
            (Records::Stored(rows), Layout::Rows | Layout::Log { .. }) => {
                counts = self.stored(rows, |place, value| columns[place].push(value))?;
            }
            (Records::Points(points), Layout::Series) => {
                for (column, origin) in columns.iter_mut().zip(&self.origins) {
                    points.iter().for_each(|point| column.push(&mut of_point(point, *origin)));
                }
                self.check_keys(points.iter().map(|point| point.series))?;
            }
            (Records::Wide(rows), Layout::Wide(families)) => {
                for (column, origin) in columns.iter_mut().zip(&self.origins) {
                    rows.iter().for_each(|row| column.push(&mut of_wide_row(row, *origin, families)));
                }
                self.check_keys(rows.iter().map(|row| &row.key[..]))?;
            }
            _ => return Err(unsupported("a fragment for another shape of table")),
        }
        total.rows += counts.rows;
        total.misfits += counts.misfits;
        batch(&self.output, columns.into_iter().map(Builder::finish).collect::<Result<_>>()?, counts.rows)
    }

    fn check_keys<'a>(&self, mut keys: impl Iterator<Item = &'a [u8]>) -> Result<()> {
        if !self.origins.contains(&Origin::Key) {
            return Ok(());
        }
        keys.find(|key| text(key).is_null()).map_or(Ok(()), |key| Err(not_text("key", &row_named(key))))
    }

    fn builders<'a>(&self, rows: usize) -> Vec<Builder<'a>> {
        self.output.fields().iter().map(|field| Builder::new(field.data_type(), rows)).collect()
    }

    /// The columns, if [`Schema::read_columns`] can decode them.
    fn by_columns<'a>(&self, records: Records<'a>) -> Option<Vec<Builder<'a>>> {
        let (Records::Stored(rows), Layout::Rows) = (records, &self.layout) else { return None };
        let schema = self.schema.as_ref().filter(|schema| schema.message().is_some())?;
        let place = |origin: &Origin| if let Origin::Field(place) = origin { Some(*place) } else { None };
        let places: Vec<_> = self.origins.iter().map(place).collect::<Option<_>>()?;
        let mut columns = self.builders(rows.len());
        schema.read_columns(rows, &places, &mut columns).map(|()| columns)
    }

    /// Hands over each value with the index of its column, and `put` leaves NULL. Of a log's rows, only messages count.
    pub(crate) fn stored<'a>(
        &self,
        rows: &[PlainRow<'a>],
        mut put: impl FnMut(usize, &mut Datum<'a>),
    ) -> Result<Counts> {
        let (mut fields, mut elements, mut counts) =
            (vec![Datum::Null; self.wanted.len()], 0, Counts::default());
        let mut own;
        let is_log = matches!(self.layout, Layout::Log { .. });
        for row in rows {
            let message = if is_log { StoredMessage::of(row.key, row.value) } else { None };
            let (key, value) = match &message {
                Some(message) => (message.routing_key, message.value),
                None if is_log => continue,
                None => (row.key, row.value),
            };
            let is_misfit = self.schema.as_ref().is_some_and(|schema| {
                schema.read(Some(key), value, Some(&self.wanted), &mut fields, &mut elements).is_some()
            });
            for (column, origin) in self.origins.iter().enumerate() {
                let datum = if let Origin::Field(place) = origin {
                    &mut fields[*place]
                } else {
                    own = message
                        .as_ref()
                        .map_or_else(|| of_row(row, *origin), |message| of_message(message, *origin));
                    let is_text = matches!(origin, Origin::Key | Origin::Topic)
                        || (*origin == Origin::Value && !row.counter);
                    if is_text && own.is_null() && !self.skips_binary {
                        let named = message.as_ref().map_or_else(|| row_named(key), message_named);
                        return Err(not_text(self.output.field(column).name(), &named));
                    }
                    &mut own
                };
                put(column, datum);
            }
            counts.rows += 1;
            counts.misfits += u64::from(is_misfit);
            if elements > BATCH_ELEMENTS_MAX {
                let hint =
                    "the arrays of neighbouring rows are too large to decode together: select them by key";
                return Err(failure(Reason::LimitReached, "54000", hint));
            }
        }
        Ok(counts)
    }
}

fn message_named(message: &StoredMessage<'_>) -> String {
    format!("message {} in the topic \"{}\"", message.offset, escape(message.topic))
}

fn of_row<'a>(row: &PlainRow<'a>, origin: Origin) -> Datum<'a> {
    match origin {
        Origin::Key => text(row.key),
        Origin::KeyBytes => Datum::Bytes(row.key.into()),
        Origin::Value if !row.counter => text(row.value),
        Origin::ValueBytes if !row.counter => Datum::Bytes(row.value.into()),
        Origin::Counter if row.counter => integer(row.value).map_or(Datum::Null, Datum::Integer),
        Origin::Ts if row.ts > 0 => Datum::Integer(row.ts.cast_signed()),
        Origin::Expires if row.expires_ms > 0 => {
            // That of a row of a lease becomes `infinity`.
            Datum::Timestamp(i64::try_from(row.expires_ms).unwrap_or(i64::MAX).saturating_mul(1_000))
        }
        _ => Datum::Null,
    }
}

fn of_message<'a>(message: &StoredMessage<'a>, origin: Origin) -> Datum<'a> {
    match origin {
        Origin::Topic => text(message.topic),
        Origin::Lane => Datum::Integer(message.lane.into()),
        Origin::Offset => Datum::Text(message.offset.to_string().into()),
        Origin::Time => Datum::Timestamp(message.offset.ts.ms().cast_signed() * 1_000),
        _ => of_row(
            &PlainRow { key: message.routing_key, value: message.value, ..PlainRow::default() },
            origin,
        ),
    }
}

fn of_point<'a>(point: &Point<'a>, origin: Origin) -> Datum<'a> {
    let mut values = point.values.iter().copied().map(Datum::Double);
    match origin {
        Origin::Time => Datum::Timestamp(point.time_us.cast_signed()),
        Origin::Value => values.next().unwrap_or_default(),
        Origin::Values => Datum::List(values.collect()),
        _ => text(point.series),
    }
}

fn of_wide_row<'a>(row: &'a ebla_wide::Row, origin: Origin, families: &[Family]) -> Datum<'a> {
    let Origin::Field(place) = origin else {
        return of_row(&PlainRow { key: &row.key, ..PlainRow::default() }, origin);
    };
    let Family { name, is_aggregate } = &families[place];
    let entries = row.cells.iter().filter(|cell| *cell.family == **name).map(|cell| {
        let number = integer(cell.value)
            .filter(|_| *is_aggregate)
            .map(|number| Datum::Text(number.to_string().into()));
        Datum::List(vec![printable(cell.qualifier), number.unwrap_or_else(|| printable(cell.value))])
    });
    Datum::List(entries.collect())
}

fn integer(bytes: &[u8]) -> Option<i64> {
    bytes.try_into().ok().map(i64::from_be_bytes)
}

fn text(bytes: &[u8]) -> Datum<'_> {
    std::str::from_utf8(bytes).map_or(Datum::Null, |text| Datum::Text(text.into()))
}

/// Text, or `\x` and hexadecimal digits.
fn printable(bytes: &[u8]) -> Datum<'_> {
    match text(bytes) {
        Datum::Text(text) if !text.contains('\0') => Datum::Text(text),
        _ => ebla_pgtypes::cast(&Datum::Bytes(bytes.into()), &Type::Bytea, &Type::Text, &DEFAULTS)
            .unwrap_or_default(),
    }
}
