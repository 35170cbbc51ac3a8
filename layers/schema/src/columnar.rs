//! Decodes many protobuf values column by column, which is faster than [`Schema::read`].
//!
//! One loop finds the wanted fields of some rows, and one loop for each column decodes them. These loops know only
//! scalar fields that occur once and fit. For anything else the caller starts again, row by row.

use crate::datum::Datum;
use crate::limits::{COLUMNAR_FIELD_NUMBERS, COLUMNAR_ROWS};
use crate::misfit::Findings;
use crate::protobuf::Field;
use crate::record::{Record, next_record};
use crate::schema::Schema;
use ebla_proto::page::PlainRow;
use prost_reflect::Kind;

/// Takes the values of one column.
pub trait ColumnSink<'a> {
    /// Takes the next value, and leaves NULL.
    fn push(&mut self, value: &mut Datum<'a>);
}

/// The record of one field in each row.
type Records<'a> = [Option<Record<'a>>; COLUMNAR_ROWS];

/// The index of each wanted field among the columns, by its number.
type Wanted = [Option<u8>; COLUMNAR_FIELD_NUMBERS];

impl Schema {
    /// Gives each sink the values of the column at its place. The `places` are distinct. None if the rows need
    /// [`Self::read`]; the sinks are then incomplete.
    pub fn read_columns<'a>(
        &self,
        rows: &[PlainRow<'a>],
        places: &[usize],
        sinks: &mut [impl ColumnSink<'a>],
    ) -> Option<()> {
        let (fields, mut wanted) = (&self.protobuf.as_ref()?.fields, [None; COLUMNAR_FIELD_NUMBERS]);
        for (column, place) in places.iter().enumerate() {
            if let Some(field) = fields.get(*place) {
                *wanted.get_mut(field.number as usize).filter(|_| field.is_scalar)? =
                    Some(column.try_into().ok()?);
            }
        }
        let parts =
            self.key().into_iter().flat_map(|key| &key.columns).map(|part| part.place).collect::<Vec<_>>();
        let in_key: Vec<_> = parts.iter().map(|part| places.iter().position(|place| place == part)).collect();
        let (mut found, mut findings) = (vec![[None; COLUMNAR_ROWS]; places.len()], Findings::default());
        for rows in rows.chunks(COLUMNAR_ROWS) {
            find(rows, &wanted, &mut found)?;
            for ((place, records), sink) in places.iter().zip(&mut found).zip(&mut *sinks) {
                if !parts.contains(place) {
                    let column = (&fields[*place], self.fields[*place].not_null);
                    decode(column, &mut records[..rows.len()], sink, &mut findings)?;
                }
            }
            if in_key.iter().any(Option::is_some) {
                self.read_keys(rows, &in_key, &mut found, sinks)?;
            }
        }
        findings.first.is_none().then_some(())
    }

    /// Decodes the parts of the keys for which `in_key` names a column. A field of the same name must agree.
    fn read_keys<'a>(
        &self,
        rows: &[PlainRow<'a>],
        in_key: &[Option<usize>],
        found: &mut [Records<'a>],
        sinks: &mut [impl ColumnSink<'a>],
    ) -> Option<()> {
        let (pattern, fields) = (self.key()?, &self.protobuf.as_ref()?.fields);
        let (mut own, mut agree, mut findings) = (Datum::Null, true, Findings::default());
        for (index, row) in rows.iter().enumerate() {
            let mut columns = in_key.iter();
            pattern.read(row.key, |part, value| {
                let Some(&Some(column)) = columns.next() else { return };
                if let Some(record) = found[column][index].take() {
                    let field = &fields[part.place];
                    agree &= field.scalar(&field.kind, &record, &mut own, &mut findings).is_some()
                        && own == *value;
                    own.set(Datum::Null);
                }
                sinks[column].push(value);
            })?;
        }
        (agree && findings.first.is_none()).then_some(())
    }
}

/// Fills `found`, which is empty. None if a value is no message, or repeats a wanted field.
fn find<'a>(rows: &[PlainRow<'a>], wanted: &Wanted, found: &mut [Records<'a>]) -> Option<()> {
    for (index, row) in (0..COLUMNAR_ROWS).zip(rows) {
        let mut rest = row.value;
        while !rest.is_empty() {
            let record = next_record(&mut rest)?;
            if let Some(Some(column)) = wanted.get(record.number as usize)
                && found[usize::from(*column)][index].replace(record).is_some()
            {
                return None;
            }
        }
    }
    Some(())
}

/// Decodes a field, which may be `not null`, and empties its records. Each frequent type gets its own loop.
fn decode<'a>(
    column: (&Field, bool),
    records: &mut [Option<Record<'a>>],
    sink: &mut impl ColumnSink<'a>,
    findings: &mut Findings,
) -> Option<()> {
    match &column.0.kind {
        Kind::Int64 => decode_as(&Kind::Int64, column, records, sink, findings),
        Kind::Double => decode_as(&Kind::Double, column, records, sink, findings),
        Kind::String => decode_as(&Kind::String, column, records, sink, findings),
        other => decode_as(other, column, records, sink, findings),
    }
}

#[inline(always)]
fn decode_as<'a>(
    kind: &Kind,
    (field, not_null): (&Field, bool),
    records: &mut [Option<Record<'a>>],
    sink: &mut impl ColumnSink<'a>,
    findings: &mut Findings,
) -> Option<()> {
    let mut value = Datum::Null;
    for record in records {
        match record.take() {
            Some(record) => {
                field.scalar(kind, &record, &mut value, findings).filter(|()| !value.is_null())?;
                sink.push(&mut value);
            }
            None if not_null && field.absent.is_null() => return None,
            None => sink.push(&mut field.absent.clone()),
        }
    }
    Some(())
}
