//! The frame of each row of a partition.

use crate::error::{Result, failed};
use crate::expr::arrays::{borrowed, datums};
use crate::parse::Exclusion;
use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::compute::partition;
use datafusion::logical_expr::WindowFrameUnits;
use ebla_pgtypes::Context;
use ebla_pgtypes::aggregates::{RangeOffset, negative_offset};
use ebla_schema::{Datum, Type};
use std::ops::Range;

/// Where a frame starts or ends.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Edge {
    First,
    Preceding,
    Current,
    Following,
    Last,
}

/// A frame without its offsets.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Frame {
    pub(crate) units: WindowFrameUnits,
    pub(crate) start: Edge,
    pub(crate) end: Edge,
    pub(crate) exclusion: Option<Exclusion>,
    /// For `RANGE` with an offset: the type of the sorted values, and whether they descend.
    pub(crate) range: Option<(Type, bool)>,
}

/// The rows of one frame, in order. Without an exclusion, the first part has them all.
pub(super) type Parts = [Range<usize>; 3];

/// The parts of a frame without gaps.
pub(super) fn contiguous(rows: Range<usize>) -> Parts {
    [rows, 0..0, 0..0]
}

/// An offset of `ROWS` or `GROUPS`.
pub(super) fn count_of(offset: &Datum<'_>) -> Result<usize> {
    match offset {
        Datum::Integer(count) => usize::try_from(*count).map_err(|_| negative_offset().into()),
        _ => Err(failed("22004", "the offset of a frame is NULL: give a value")),
    }
}

impl Frame {
    /// Gives the frame of a row. `columns` are the two offsets, the sorted values if `self.range` is set, and the
    /// sort keys.
    pub(super) fn parts(
        &self,
        columns: &[ArrayRef],
        rows: usize,
        context: &Context,
    ) -> Result<impl Fn(usize) -> Parts> {
        let frames = self.ranges(columns, rows, context)?;
        let groups = if self.exclusion.is_some() { self.peers(columns, rows)? } else { Vec::new() };
        Ok(move |row: usize| {
            let Range { start, end } = frames[row];
            let peers = || groups[groups.partition_point(|peers| peers.end <= row)].clone();
            let (gap, kept) = match self.exclusion {
                None => return contiguous(start..end),
                Some(Exclusion::CurrentRow) => (row..row + 1, 0..0),
                Some(Exclusion::Group) => (peers(), 0..0),
                Some(Exclusion::Ties) => (peers(), row..row + 1),
            };
            [0..gap.start, kept, gap.end..rows]
                .map(|part| part.start.clamp(start, end)..part.end.clamp(start, end))
        })
    }

    /// The groups of rows with equal sort keys.
    fn peers(&self, columns: &[ArrayRef], rows: usize) -> Result<Vec<Range<usize>>> {
        let keys = &columns[2 + usize::from(self.range.is_some())..];
        Ok(if keys.is_empty() { std::iter::once(0..rows).collect() } else { partition(keys)?.ranges() })
    }

    /// The bounds of each frame. Neither ever moves back.
    fn ranges(&self, columns: &[ArrayRef], rows: usize, context: &Context) -> Result<Vec<Range<usize>>> {
        let peers = match self.units {
            WindowFrameUnits::Rows => (0..rows).map(|row| row..row + 1).collect(),
            WindowFrameUnits::Range | WindowFrameUnits::Groups => self.peers(columns, rows)?,
        };
        let positions = |edge, is_end: bool| {
            let offset = datums(&columns[usize::from(is_end)].slice(0, 1))?.pop().unwrap_or_default();
            match (&self.range, edge) {
                (Some((kind, descends)), Edge::Preceding | Edge::Following) if !offset.is_null() => {
                    let offset =
                        RangeOffset::new(kind, offset, (edge == Edge::Preceding) != *descends, context)?;
                    by_value(&borrowed(&columns[2])?, &peers, &offset, *descends, is_end)
                }
                _ => Ok(by_count(&peers, edge, count_of(&offset)?, is_end)),
            }
        };
        let frames = positions(self.start, false)?.into_iter().zip(positions(self.end, true)?).zip(&peers);
        Ok(frames
            .flat_map(|((start, end), peers)| peers.clone().map(move |_| start..end.max(start)))
            .collect())
    }
}

/// For each group of peers, the position that is a number of groups away.
fn by_count(peers: &[Range<usize>], edge: Edge, count: usize, is_end: bool) -> Vec<usize> {
    let rows = peers.last().map_or(0, |last| last.end);
    let position = |group: usize| {
        let group = match edge {
            Edge::First => 0,
            Edge::Preceding => group.saturating_sub(count),
            Edge::Current => group,
            Edge::Following => group.saturating_add(count),
            Edge::Last => peers.len(),
        };
        peers.get(group).map_or(rows, |peers| peers.start)
    };
    (usize::from(is_end)..).take(peers.len()).map(position).collect()
}

/// For each group of peers, the position at which the values pass its own value plus the offset.
fn by_value(
    values: &[Datum<'_>],
    peers: &[Range<usize>],
    offset: &RangeOffset<'_>,
    descends: bool,
    is_end: bool,
) -> Result<Vec<usize>> {
    let mut position = values.iter().take_while(|value| value.is_null()).count();
    let advance = |peers: &Range<usize>| {
        let base = &values[peers.start];
        if base.is_null() {
            return Ok(if is_end { peers.end } else { peers.start });
        }
        while let Some(value) = values.get(position).filter(|value| !value.is_null()) {
            let order = offset.compare(value, base)?;
            let order = if descends { order.reverse() } else { order };
            if order.is_gt() || (order.is_eq() && !is_end) {
                break;
            }
            position += 1;
        }
        Ok(position)
    };
    peers.iter().map(advance).collect()
}
