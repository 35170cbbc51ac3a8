//! An aggregate over a frame that moves through a partition.
//!
//! No row is ever subtracted from a state. When the start of a wide frame moves, its rows are aggregated once from
//! the last to the first, and the state of each suffix is kept. A result then merges one suffix with the rows that
//! came later. So the time is linear in the partition.

use super::{Aggregate, Input, State, bytes_of};
use crate::limits::{FLOAT_FRAME_ROWS_MAX, FRAME_RESULT_BYTES};
use crate::{Result, Value};
use ebla_schema::{Datum, Type};
use std::ops::Range;

/// A frame of this many rows is faster to compute anew than to merge.
const NARROW_ROWS: usize = 8;

/// The state of an aggregate for the current frame.
#[derive(Debug)]
pub struct Moving<'a> {
    aggregate: &'a Aggregate,
    values: &'a [Datum<'a>],
    /// Element `n` is the partial state of the `n + 1` rows before `newer_rows`.
    suffixes: Vec<Value>,
    newer_rows: Range<usize>,
    newer: Box<dyn State>,
    /// The previous frame and its result.
    last: Option<(Range<usize>, Value)>,
    /// What the results so far take beyond their allowance.
    excess_bytes: usize,
}

impl<'a> Moving<'a> {
    /// `values` are the arguments of all rows, row after row.
    #[must_use]
    pub fn new(aggregate: &'a Aggregate, values: &'a [Datum<'a>]) -> Self {
        Self {
            aggregate,
            values,
            suffixes: Vec::new(),
            newer_rows: 0..0,
            newer: aggregate.start(),
            last: None,
            excess_bytes: 0,
        }
    }

    /// The result for a frame. Neither of its ends lies before that of the previous frame.
    ///
    /// # Errors
    /// Those of the aggregate, and 54000 if the results are too large in all.
    pub fn result(&mut self, frame: Range<usize>) -> Result<Value> {
        let result = match self.last.take() {
            Some((last, result)) if last == frame => result,
            _ => self.compute(frame.clone())?,
        };
        self.last = Some((frame, result.clone()));
        self.counted(result)
    }

    /// The result for a frame of several parts. It reads all their rows, as PostgreSQL does.
    ///
    /// # Errors
    /// Those of [`Self::result`].
    pub fn result_with_gaps(&mut self, parts: impl IntoIterator<Item = Range<usize>>) -> Result<Value> {
        let (aggregate, mut state) = (self.aggregate, self.aggregate.start());
        for arguments in parts.into_iter().flat_map(|part| self.rows(part)) {
            aggregate.context.interrupt.check()?;
            state.add(&aggregate.call(arguments))?;
        }
        self.counted(state.result(&aggregate.call(&[]))?)
    }

    fn counted(&mut self, result: Value) -> Result<Value> {
        self.excess_bytes += bytes_of(&result).saturating_sub(FRAME_RESULT_BYTES);
        self.aggregate.context.check_size(self.excess_bytes)?;
        Ok(result)
    }

    fn compute(&mut self, frame: Range<usize>) -> Result<Value> {
        if frame.start > self.newer_rows.start {
            self.restart(frame.clone())?;
        }
        let aggregate = self.aggregate;
        for arguments in self.rows(self.newer_rows.end..frame.end) {
            aggregate.context.interrupt.check()?;
            self.newer.add(&aggregate.call(arguments))?;
        }
        self.newer_rows.end = frame.end;
        self.suffixes.truncate(self.newer_rows.start - frame.start);
        let call = aggregate.call(&[]);
        let Some(older) = self.suffixes.last() else { return self.newer.result(&call) };
        let mut state = aggregate.start();
        for partial in [older, &self.newer.partial(&call)?] {
            state.merge(&aggregate.call(std::slice::from_ref(partial)))?;
        }
        state.result(&call)
    }

    fn restart(&mut self, frame: Range<usize>) -> Result<()> {
        let aggregate = self.aggregate;
        let narrow = if matches!(aggregate.result, Type::Real | Type::Double)
            && !matches!(&*aggregate.name, "min" | "max")
        {
            FLOAT_FRAME_ROWS_MAX
        } else {
            NARROW_ROWS
        };
        let middle = if frame.len() <= narrow || self.newer.grows() { frame.start } else { frame.end };
        (self.newer, self.newer_rows) = (aggregate.start(), middle..middle);
        self.suffixes.clear();
        let mut excess_bytes = 0;
        for arguments in self.rows(frame.start..middle).rev() {
            let mut state = aggregate.start();
            state.add(&aggregate.call(arguments))?;
            if let Some(later) = self.suffixes.last() {
                state.merge(&aggregate.call(std::slice::from_ref(later)))?;
            }
            excess_bytes += state.bytes().saturating_sub(FRAME_RESULT_BYTES);
            aggregate.context.check_size(excess_bytes)?;
            self.suffixes.push(state.partial(&aggregate.call(&[]))?);
        }
        Ok(())
    }

    fn rows(&self, rows: Range<usize>) -> std::slice::Chunks<'a, Datum<'a>> {
        let width = self.aggregate.types.len() + usize::from(self.aggregate.input != Input::Unsorted);
        self.values[rows.start * width..rows.end * width].chunks(width)
    }
}
