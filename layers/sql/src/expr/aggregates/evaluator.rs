//! Computes a window function for all rows of a partition.

use super::accumulators::passes;
use super::frames::{Frame, Parts, contiguous};
use crate::error::{Result, failed};
use crate::expr::arrays::{borrowed, data_type};
use crate::expr::builder::Builder;
use crate::expr::functions::ANY_ARGUMENTS;
use crate::governor::{scratch, sizes};
use datafusion::arrow::array::{Array, ArrayRef, AsArray as _, Int32Array, new_null_array};
use datafusion::arrow::compute::interleave;
use datafusion::arrow::datatypes::{Field, FieldRef, Int32Type};
use datafusion::common::DataFusionError;
use datafusion::logical_expr::function::{PartitionEvaluatorArgs, WindowUDFFieldArgs};
use datafusion::logical_expr::{PartitionEvaluator, Signature, WindowUDFImpl};
use ebla_pgtypes::Context;
use ebla_pgtypes::aggregates::{Aggregate, Moving};
use ebla_schema::{ColumnSink as _, Type};
use std::sync::Arc;

/// What is computed, and from which arguments.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Work {
    /// The filter, and the arguments of the aggregate.
    Aggregate(Arc<Aggregate>),
    /// `ntile`: the number of buckets.
    Buckets,
    /// `lag` and `lead`: the value, the distance, and an optional default.
    Shift { is_backward: bool, ignores_nulls: bool },
    /// The value, and its position in the frame.
    Nth { is_backward: bool, ignores_nulls: bool },
}

impl Work {
    /// DataFusion tells calls apart by this name.
    pub(super) fn name_over(&self, frame: &Frame) -> String {
        let name =
            if let Self::Aggregate(aggregate) = self { aggregate.to_string() } else { format!("{self:?}") };
        let exclusion = frame.exclusion.map(|rows| format!(" without {rows:?}")).unwrap_or_default();
        format!("{name} {} {:?} to {:?}{exclusion}", frame.units, frame.start, frame.end)
    }
}

/// A window function. The columns of [`Frame::parts`] follow its own arguments.
#[derive(Clone, Debug)]
pub(super) struct Evaluator {
    pub(super) work: Work,
    pub(super) arguments: usize,
    pub(super) frame: Frame,
    pub(super) result: Type,
    pub(super) context: Arc<Context>,
    pub(super) name: String,
}

impl Evaluator {
    fn partition(&self, columns: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
        self.context.interrupt.check()?;
        let (arguments, frame) = columns.split_at(self.arguments);
        let frames = || self.frame.parts(frame, rows, &self.context);
        match self.work {
            Work::Aggregate(ref aggregate) => moving(aggregate, arguments, frames()?),
            Work::Buckets => buckets(arguments[0].as_primitive()),
            Work::Shift { is_backward, ignores_nulls } => {
                select(arguments, ignores_nulls, |row, distance| {
                    let is_backward = is_backward != (distance < 0);
                    Ok(match distance.unsigned_abs() as usize {
                        0 => (contiguous(row..row + 1), 0, false),
                        count if is_backward => (contiguous(0..row), count - 1, true),
                        count => (contiguous(row + 1..rows), count - 1, false),
                    })
                })
            }
            Work::Nth { is_backward, ignores_nulls } => {
                let frames = frames()?;
                select(arguments, ignores_nulls, |row, position| match usize::try_from(position) {
                    Ok(position @ 1..) => Ok((frames(row), position - 1, is_backward)),
                    _ => Err(failed("22016", "nth_value counts from 1: give a positive position")),
                })
            }
        }
    }
}

fn moving(
    aggregate: &Aggregate,
    arguments: &[ArrayRef],
    frames: impl Fn(usize) -> Parts,
) -> Result<ArrayRef> {
    let rows = arguments[0].len();
    let mut columns = arguments[1..].iter().map(|column| borrowed(column)).collect::<Result<Vec<_>>>()?;
    // `kept[row]` rows before `row` pass the filter.
    let (mut values, mut kept) = (Vec::new(), vec![0]);
    for row in 0..rows {
        if passes(Some(arguments[0].as_boolean()), row) {
            values.extend(columns.iter_mut().map(|column| std::mem::take(&mut column[row])));
        }
        kept.push(values.len() / columns.len());
    }
    drop(columns);
    let mut moving = Moving::new(aggregate, &values);
    let mut results = Builder::new(&data_type(&aggregate.result), rows);
    for row in 0..rows {
        let mut result = match frames(row).map(|part| kept[part.start]..kept[part.end]) {
            [frame, rest @ ..] if rest.iter().all(|part| part.is_empty()) => moving.result(frame)?,
            parts => moving.result_with_gaps(parts)?,
        };
        scratch::add(sizes::of_value(&result))?;
        results.push(&mut result);
    }
    results.finish()
}

/// The first count that is not NULL applies. The first buckets get one row more than the others.
fn buckets(counts: &Int32Array) -> Result<ArrayRef> {
    let (rows, skipped) = (counts.len(), counts.iter().take_while(Option::is_none).count());
    let Ok(count @ 1..) = usize::try_from(counts.iter().flatten().next().unwrap_or(1)) else {
        return Err(failed("22014", "ntile needs at least one bucket: give a positive number"));
    };
    let sizes = (0..count).map(|bucket| rows / count + usize::from(bucket < rows % count));
    let buckets = sizes.zip(1..).flat_map(|(size, bucket)| std::iter::repeat_n(Some(bucket), size));
    Ok(Arc::new(std::iter::repeat_n(None, skipped).chain(buckets).take(rows).collect::<Int32Array>()))
}

/// Takes each result from another row. From a row and its second argument, `locate` gives the rows to look in, how
/// many of them to skip, and whether to start at the last.
fn select(
    arguments: &[ArrayRef],
    ignores_nulls: bool,
    locate: impl Fn(usize, i32) -> Result<(Parts, usize, bool)>,
) -> Result<ArrayRef> {
    const VALUE: usize = 0;
    const DEFAULT: usize = 1;
    const NULL: usize = 2;
    let values = &arguments[0];
    let candidates: Vec<_> =
        (0..values.len()).filter(|row| !ignores_nulls || values.is_valid(*row)).collect();
    let before = |row| if ignores_nulls { candidates.partition_point(|other| *other < row) } else { row };
    let source = |(row, number): (usize, Option<i32>)| {
        let Some(number) = number else { return Ok((NULL, row)) };
        let (parts, skipped, is_backward) = locate(row, number)?;
        let [earlier, own, later] = parts.map(|part| &candidates[before(part.start)..before(part.end)]);
        let mut rows = earlier.iter().chain(own).chain(later);
        let found = if is_backward { rows.nth_back(skipped) } else { rows.nth(skipped) };
        Ok(found.map_or((DEFAULT, row), |found| (VALUE, *found)))
    };
    let sources: Vec<_> =
        arguments[1].as_primitive::<Int32Type>().iter().enumerate().map(source).collect::<Result<_>>()?;
    let nulls = new_null_array(values.data_type(), values.len());
    let arrays: [&dyn Array; 3] = [values, arguments.get(2).unwrap_or(&nulls), &nulls];
    scratch::add(sources.iter().map(|&(array, row)| sizes::of_slice(arrays[array], row..row + 1)).sum())?;
    Ok(interleave(&arrays, &sources)?)
}

identified_by!(Evaluator, |it| &it.name, &it.work, it.arguments, &it.frame);

impl WindowUDFImpl for Evaluator {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &ANY_ARGUMENTS
    }

    fn partition_evaluator(
        &self,
        _: PartitionEvaluatorArgs<'_>,
    ) -> Result<Box<dyn PartitionEvaluator>, DataFusionError> {
        Ok(Box::new(self.clone()))
    }

    fn field(&self, call: WindowUDFFieldArgs<'_>) -> Result<FieldRef, DataFusionError> {
        Ok(Field::new(call.name(), data_type(&self.result), true).into())
    }
}

impl PartitionEvaluator for Evaluator {
    fn evaluate_all(&mut self, columns: &[ArrayRef], rows: usize) -> Result<ArrayRef, DataFusionError> {
        Ok(self.partition(columns, rows)?)
    }
}
