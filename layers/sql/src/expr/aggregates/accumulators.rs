//! The states of an aggregate, one for each group.

use crate::error::Failure;
use crate::expr::arrays::{borrowed, data_type};
use crate::expr::builder::{Builder, array};
use datafusion::arrow::array::{Array as _, ArrayRef, AsArray as _, BooleanArray, Float64Array};
use datafusion::arrow::datatypes::Float64Type;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{Accumulator, EmitTo, GroupsAccumulator};
use ebla_pgtypes::aggregates::{Aggregate, FloatFold, State};
use ebla_pgtypes::{Call, Value};
use ebla_schema::{ColumnSink as _, Datum, Type};
use std::fmt::Debug;
use std::sync::Arc;

pub(super) fn passes(filter: Option<&BooleanArray>, row: usize) -> bool {
    filter.is_none_or(|filter| filter.is_valid(row) && filter.value(row))
}

/// An accumulator that has no groups yet.
pub(super) fn grouped(aggregate: &Arc<Aggregate>) -> Box<dyn Running> {
    match aggregate.float_fold() {
        Some(fold) => Box::new(Floats { fold, totals: Vec::new() }),
        None => Box::new(States { aggregate: Arc::clone(aggregate), states: Vec::new(), bytes: 0 }),
    }
}

/// Any aggregate, row by row.
#[derive(Debug)]
struct States {
    aggregate: Arc<Aggregate>,
    states: Vec<Box<dyn State>>,
    /// The memory of all states.
    bytes: usize,
}

impl States {
    fn advance(
        &mut self,
        columns: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        count: usize,
        step: impl Fn(&mut dyn State, &Call<'_>) -> ebla_pgtypes::Result<()>,
    ) -> Result<(), Failure> {
        while self.states.len() < count {
            let state = self.aggregate.start();
            self.bytes += state.bytes();
            self.states.push(state);
        }
        let mut columns = columns.iter().map(|column| borrowed(column)).collect::<Result<Vec<_>, _>>()?;
        let mut arguments = vec![Datum::Null; columns.len()];
        for (row, group) in groups.iter().enumerate().filter(|(row, _)| passes(filter, *row)) {
            self.aggregate.context.interrupt.check()?;
            for (argument, column) in arguments.iter_mut().zip(&mut columns) {
                std::mem::swap(argument, &mut column[row]);
            }
            let state = &mut *self.states[*group];
            self.bytes -= state.bytes();
            step(state, &self.aggregate.call(&arguments))?;
            self.bytes += state.bytes();
        }
        Ok(())
    }

    fn emit(
        &mut self,
        groups: EmitTo,
        kind: &Type,
        value: impl Fn(&dyn State, &Call<'_>) -> ebla_pgtypes::Result<Value>,
    ) -> Result<ArrayRef, Failure> {
        let states = groups.take_needed(&mut self.states);
        let mut values = Builder::new(&data_type(kind), states.len());
        for state in states {
            self.aggregate.context.interrupt.check()?;
            self.bytes -= state.bytes();
            values.push(&mut value(&*state, &self.aggregate.call(&[]))?);
        }
        values.finish()
    }
}

impl GroupsAccumulator for States {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        count: usize,
    ) -> Result<()> {
        Ok(self.advance(values, groups, filter, count, |state, call| state.add(call))?)
    }

    fn merge_batch(&mut self, values: &[ArrayRef], groups: &[usize], count: usize) -> Result<()> {
        Ok(self.advance(values, groups, None, count, |state, call| state.merge(call))?)
    }

    fn evaluate(&mut self, groups: EmitTo) -> Result<ArrayRef> {
        Ok(self.emit(groups, &self.aggregate.result.clone(), |state, call| state.result(call))?)
    }

    fn state(&mut self, groups: EmitTo) -> Result<Vec<ArrayRef>> {
        Ok(vec![self.emit(groups, &self.aggregate.partial_type(), |state, call| state.partial(call))?])
    }

    fn convert_to_state(&self, values: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        grouped(&self.aggregate).row_states(values, filter)
    }

    fn size(&self) -> usize {
        self.bytes + self.states.capacity() * size_of::<Box<dyn State>>()
    }
}

/// Sums and extremes of floats, vectorized. DataFusion's add out of order, miss overflows, and misplace NaN.
#[derive(Debug)]
struct Floats {
    fold: FloatFold,
    totals: Vec<Option<f64>>,
}

impl GroupsAccumulator for Floats {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        groups: &[usize],
        filter: Option<&BooleanArray>,
        count: usize,
    ) -> Result<()> {
        self.totals.resize(count, None);
        let Some(values) = values.first().map(|values| values.as_primitive::<Float64Type>()) else {
            return Ok(());
        };
        for (row, (&value, &group)) in values.values().iter().zip(groups).enumerate() {
            if values.is_valid(row) && passes(filter, row) {
                match &mut self.totals[group] {
                    Some(total) => *total = self.fold.step(*total, value).map_err(Failure::from)?,
                    none => *none = Some(value),
                }
            }
        }
        Ok(())
    }

    fn merge_batch(&mut self, values: &[ArrayRef], groups: &[usize], count: usize) -> Result<()> {
        self.update_batch(values, groups, None, count)
    }

    fn evaluate(&mut self, groups: EmitTo) -> Result<ArrayRef> {
        Ok(Arc::new(Float64Array::from(groups.take_needed(&mut self.totals))))
    }

    fn state(&mut self, groups: EmitTo) -> Result<Vec<ArrayRef>> {
        Ok(vec![self.evaluate(groups)?])
    }

    fn convert_to_state(&self, values: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        Self { fold: self.fold, totals: Vec::new() }.row_states(values, filter)
    }

    fn size(&self) -> usize {
        self.totals.capacity() * size_of::<Option<f64>>()
    }
}

/// States whose first result can be read while they go on, as for a running total.
pub(super) trait Running: GroupsAccumulator + Sync + Debug {
    fn first_result(&self) -> Result<ScalarValue, Failure>;

    /// The state of each row as a group of its own. There must be no groups yet.
    fn row_states(&mut self, values: &[ArrayRef], filter: Option<&BooleanArray>) -> Result<Vec<ArrayRef>> {
        let groups = Vec::from_iter(0..values[0].len());
        self.update_batch(values, &groups, filter, groups.len())?;
        self.state(EmitTo::All)
    }
}

impl Running for States {
    fn first_result(&self) -> Result<ScalarValue, Failure> {
        let result = self.states[0].result(&self.aggregate.call(&[]))?;
        Ok(ScalarValue::try_from_array(&array(vec![result], &data_type(&self.aggregate.result))?, 0)?)
    }
}

impl Running for Floats {
    fn first_result(&self) -> Result<ScalarValue, Failure> {
        Ok(self.totals[0].into())
    }
}

/// All rows as one group, which exists even without rows.
#[derive(Debug)]
pub(super) struct Ungrouped(pub(super) Box<dyn Running>);

impl Accumulator for Ungrouped {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.0.update_batch(values, &vec![0; values[0].len()], None, 1)
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.0.merge_batch(states, &vec![0; states[0].len()], 1)
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        self.0.update_batch(&[], &[], None, 1)?;
        Ok(self.0.first_result()?)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.0.update_batch(&[], &[], None, 1)?;
        self.0.state(EmitTo::All)?.iter().map(|state| ScalarValue::try_from_array(state, 0)).collect()
    }

    fn size(&self) -> usize {
        self.0.size()
    }
}
