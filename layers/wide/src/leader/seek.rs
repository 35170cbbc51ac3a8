//! The cells that a filter can do without (w5). A reader of a spilled row seeks past them.
//!
//! The analysis runs from the end of a filter to its start: given the cells that matter behind a step, which matter
//! in front of it? It may name too many, never too few.

use super::sieve::{Count, Counted, Step};
use crate::bug::{Bug, is_seeded};
use crate::family::Families;
use crate::key::Column;
use crate::limits::SEEKS_MAX;
use bytes::Bytes;
use ebla_kernel::range::KeyRange;
use std::ops::Range;

/// The cells that may matter.
#[derive(Clone, Debug)]
pub(super) struct Wanted {
    /// Sorted and disjoint.
    columns: Vec<Range<Column>>,
    /// The newest so many of each column.
    pub versions: u32,
}

impl Wanted {
    pub(super) fn by(filter: &Step, families: &Families) -> Self {
        let all =
            Self::of(families.with_ids().map(|(id, _)| columns(id, &Bytes::new(), None)).collect(), u32::MAX);
        Analysis { all: &all, families }.before(filter, all.clone())
    }

    /// The least column from `column` on that may matter.
    pub(super) fn first_from<'a>(&'a self, column: &'a Column) -> Option<&'a Column> {
        let range = self.columns.get(self.columns.partition_point(|range| range.end <= *column))?;
        Some(column.max(&range.start))
    }

    /// The end of the range of columns that `column` lies in.
    pub(super) fn end_of(&self, column: &Column) -> Option<&Column> {
        self.columns.get(self.columns.partition_point(|range| range.end <= *column)).map(|range| &range.end)
    }

    fn of(mut ranges: Vec<Range<Column>>, versions: u32) -> Self {
        ranges.retain(|range| !range.is_empty());
        ranges.sort_by(|a, b| a.start.cmp(&b.start));
        let is_too_many = ranges.len() > SEEKS_MAX;
        ranges.dedup_by(|later, earlier| {
            let joins =
                later.start <= earlier.end || is_too_many && later.start.family == earlier.start.family;
            if joins && earlier.end < later.end {
                earlier.end = later.end.clone();
            }
            joins
        });
        Self { columns: ranges, versions }
    }

    fn within(self, ranges: &[Range<Column>]) -> Self {
        let overlaps = self.columns.iter().flat_map(|own| {
            let from = ranges.partition_point(|other| other.end <= own.start);
            let others = ranges[from..].iter().take_while(|other| other.start < own.end);
            others.map(|other| (&own.start).max(&other.start).clone()..(&own.end).min(&other.end).clone())
        });
        Self::of(overlaps.collect(), self.versions)
    }

    fn or(mut self, other: Self) -> Self {
        self.columns.extend(other.columns);
        Self::of(self.columns, self.versions.max(other.versions))
    }
}

fn columns(family: u32, from: &Bytes, to: Option<&Bytes>) -> Range<Column> {
    let end =
        to.map_or(Column::first_of(family.saturating_add(1)), |to| Column { family, qualifier: to.clone() });
    Column { family, qualifier: from.clone() }..end
}

struct Analysis<'a> {
    all: &'a Wanted,
    families: &'a Families,
}

impl Analysis<'_> {
    fn before(&self, step: &Step, after: Wanted) -> Wanted {
        match step {
            Step::Chain(steps) => steps.iter().rev().fold(after, |after, step| self.before(step, after)),
            Step::Interleave(steps) => steps
                .iter()
                .map(|step| self.before(step, after.clone()))
                .fold(Wanted::of(Vec::new(), 0), Wanted::or),
            Step::Condition(_, parts) => {
                let predicate = self.before(&parts[0], self.all.clone());
                predicate.or(self.before(&parts[1], after.clone())).or(self.before(&parts[2], after))
            }
            Step::Sink if !is_seeded(Bug::SeekPassesSink) => self.all.clone(),
            Step::Families(ids) => {
                after.within(&ids.iter().map(|id| columns(*id, &Bytes::new(), None)).collect::<Vec<_>>())
            }
            Step::Qualifier(pattern) => {
                let from = Bytes::copy_from_slice(pattern.prefix());
                let to = match pattern.is_literal() {
                    true => Some(ebla_kernel::key::successor(&from)),
                    false => KeyRange::prefix(from.clone()).end().cloned(),
                };
                after.within(
                    &self
                        .families
                        .with_ids()
                        .map(|(id, _)| columns(id, &from, to.as_ref()))
                        .collect::<Vec<_>>(),
                )
            }
            Step::Columns(id, from, to) => after.within(&[columns(*id, from, to.as_ref())]),
            Step::Times(..) | Step::Value(_) | Step::Values(..) | Step::Bits(_)
                if !is_seeded(Bug::LimitBeforeValueFilter) =>
            {
                Wanted { versions: u32::MAX, ..after }
            }
            Step::Count(Count { kind, cells, .. }) => match kind {
                Counted::PerColumn => Wanted { versions: after.versions.min(*cells), ..after },
                // These count the cells of all columns.
                Counted::PerRow => Wanted { versions: *cells, ..self.all.clone() },
                Counted::Skipped => self.all.clone(),
            },
            _ => after,
        }
    }
}
