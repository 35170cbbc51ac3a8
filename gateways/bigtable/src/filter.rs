//! Filters and ranges from the wire. A filter with an unknown field is refused: dropping it would pass every cell.

use crate::limits::FILTER_BYTES_MAX;
use crate::wire::data::row_filter::Filter as Wire;
use crate::wire::data::row_range::{End, Start};
use crate::wire::data::{ColumnRange, Condition, RowFilter, RowRange, TimestampRange, ValueRange};
use bytes::Bytes;
use ebla_wide::Filter;
use ebla_wide::limits::DEPTH_MAX;
use prost::Message;
use prost::encoding::{DecodeContext, decode_key, skip_field};
use tonic::Status;

/// The number of the last field of a `RowFilter`.
const FILTER_FIELDS: u32 = 20;

pub(crate) fn filter(encoded: &Bytes) -> Result<Filter, Status> {
    if encoded.len() > FILTER_BYTES_MAX {
        return Err(Status::invalid_argument(format!(
            "a filter has at most {FILTER_BYTES_MAX} bytes: simplify it"
        )));
    }
    part(encoded, DEPTH_MAX)
}

/// Decodes a message that has no field above `last_field`.
pub(crate) fn strictly<M: Message + Default>(
    encoded: &Bytes,
    what: &str,
    last_field: u32,
) -> Result<M, Status> {
    let malformed = |error| Status::invalid_argument(format!("a {what} is malformed: {error}"));
    let mut rest = &encoded[..];
    while !rest.is_empty() {
        let (field, kind) = decode_key(&mut rest).map_err(malformed)?;
        if field > last_field {
            return Err(Status::invalid_argument(format!(
                "a {what} has the field {field}, which Ebla does not know: leave it out"
            )));
        }
        skip_field(kind, field, &mut rest, DecodeContext::default()).map_err(malformed)?;
    }
    M::decode(encoded.clone()).map_err(malformed)
}

fn part(encoded: &Bytes, depth_left: usize) -> Result<Filter, Status> {
    let Some(wire) = strictly::<RowFilter>(encoded, "filter", FILTER_FIELDS)?.filter else {
        return Ok(Filter::Pass);
    };
    let inner = |encoded: &Bytes| match depth_left.checked_sub(1) {
        Some(depth_left) => part(encoded, depth_left),
        None => {
            Err(Status::invalid_argument(format!("a filter has at most {DEPTH_MAX} levels: simplify it")))
        }
    };
    let branch = |encoded: Option<Bytes>| encoded.map_or(Ok(Filter::Block), |encoded| inner(&encoded));
    Ok(match wire {
        Wire::Chain(chain) => Filter::Chain(chain.filters.iter().map(inner).collect::<Result<_, _>>()?),
        Wire::Interleave(all) => Filter::Interleave(all.filters.iter().map(inner).collect::<Result<_, _>>()?),
        Wire::Condition(Condition { predicate, then, otherwise }) => {
            Filter::Condition(Box::new([inner(&predicate)?, branch(then)?, branch(otherwise)?]))
        }
        Wire::RowKeyRegex(pattern) => Filter::RowKey(pattern),
        Wire::FamilyNameRegex(pattern) => Filter::Family(pattern),
        Wire::ColumnQualifierRegex(pattern) => Filter::Qualifier(pattern),
        Wire::ValueRegex(pattern) => Filter::Value(pattern),
        Wire::ColumnRange(ColumnRange { family_name, start_closed, start_open, end_closed, end_open }) => {
            let (from, to) = bounds([start_closed, start_open, end_closed, end_open]);
            Filter::Columns { family: family_name, from, to }
        }
        Wire::ValueRange(ValueRange { start_closed, start_open, end_closed, end_open }) => {
            let (from, to) = bounds([start_closed, start_open, end_closed, end_open]);
            Filter::Values { from, to }
        }
        Wire::TimestampRange(range) => {
            let (from_us, to_us) = times(range);
            Filter::Times { from_us, to_us }
        }
        Wire::CellsPerRowOffset(cells) => Filter::SkipCells(count(cells, 0, "cells_per_row_offset_filter")?),
        Wire::CellsPerRowLimit(cells) => Filter::CellsPerRow(count(cells, 1, "cells_per_row_limit_filter")?),
        Wire::CellsPerColumnLimit(cells) => {
            Filter::CellsPerColumn(count(cells, 1, "cells_per_column_limit_filter")?)
        }
        Wire::RowSample(probability) if 0.0 < probability && probability < 1.0 => Filter::Sample(probability),
        Wire::RowSample(_) => {
            return Err(Status::invalid_argument("row_sample_filter must lie between 0 and 1"));
        }
        Wire::ApplyLabel(label) => Filter::Label(label),
        Wire::ValueBitmask(mask) => Filter::Bits(mask.value),
        Wire::StripValue(true) => Filter::StripValue,
        Wire::Sink(true) => Filter::Sink,
        Wire::BlockAll(true) => Filter::Block,
        Wire::PassAll(true) | Wire::StripValue(false) | Wire::Sink(false) => Filter::Pass,
        Wire::PassAll(false) | Wire::BlockAll(false) => {
            return Err(Status::invalid_argument(
                "pass_all_filter and block_all_filter must be true if they are set",
            ));
        }
    })
}

fn count(cells: i32, least: u32, field: &str) -> Result<u32, Status> {
    let cells = u32::try_from(cells).ok().filter(|cells| *cells >= least);
    cells.ok_or_else(|| Status::invalid_argument(format!("{field} must be at least {least}")))
}

pub(crate) fn times(range: TimestampRange) -> (i64, Option<i64>) {
    (range.start_micros, Some(range.end_micros).filter(|end| *end != 0))
}

/// The first key of a range, and the first one above it.
fn bounds([start_closed, start_open, end_closed, end_open]: [Option<Bytes>; 4]) -> (Bytes, Option<Bytes>) {
    let successor = |key: Bytes| ebla_kernel::key::successor(&key);
    (start_closed.or(start_open.map(successor)).unwrap_or_default(), end_open.or(end_closed.map(successor)))
}

/// The same of rows. An empty end means no end.
pub(crate) fn row_bounds(RowRange { start, end }: RowRange) -> Result<(Bytes, Option<Bytes>), Status> {
    let [start_closed, start_open] = match start {
        Some(Start::StartOpen(key)) => [None, Some(key)],
        Some(Start::StartClosed(key)) => [Some(key), None],
        None => [None, None],
    };
    let [end_closed, end_open] = match end {
        Some(End::EndClosed(key)) if !key.is_empty() => [Some(key), None],
        Some(End::EndOpen(key)) if !key.is_empty() => [None, Some(key)],
        Some(_) | None => [None, None],
    };
    let (start, end) =
        (start_closed.as_ref().or(start_open.as_ref()), end_closed.as_ref().or(end_open.as_ref()));
    if start.zip(end).is_some_and(|(start, end)| start > end) {
        return Err(Status::invalid_argument("start_key must be less than end_key in a range of rows"));
    }
    Ok(bounds([start_closed, start_open, end_closed, end_open]))
}
