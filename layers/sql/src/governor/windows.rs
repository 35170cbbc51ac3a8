//! Checkpoints within the functions that DataFusion calls for each frame. Their results can repeat one large value.

use super::{checkpoint, scratch, sizes};
use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::{AccumulatorArgs, PartitionEvaluatorArgs, WindowUDFFieldArgs};
use datafusion::logical_expr::window_state::WindowAggState;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, PartitionEvaluator, Signature, WindowFunctionDefinition,
    WindowUDF, WindowUDFImpl,
};
use std::ops::Range;
use std::sync::Arc;

/// Wraps a function of frames. If each frame `is_whole` partition, DataFusion evaluates an aggregate once for all rows.
pub(crate) fn metered(function: WindowFunctionDefinition, is_whole: bool) -> WindowFunctionDefinition {
    match function {
        WindowFunctionDefinition::AggregateUDF(function) => {
            Arc::new(AggregateUDF::from(Aggregate { function, is_whole })).into()
        }
        WindowFunctionDefinition::WindowUDF(function) => Arc::new(WindowUDF::from(Selector(function))).into(),
    }
}

fn counted(result: ScalarValue, rows: usize) -> Result<ScalarValue> {
    checkpoint()?;
    scratch::add(sizes::of_scalar(&result) * rows)?;
    Ok(result)
}

#[derive(PartialEq, Eq, Hash, Debug)]
struct Aggregate {
    function: Arc<AggregateUDF>,
    is_whole: bool,
}

impl AggregateUDFImpl for Aggregate {
    fn name(&self) -> &str {
        self.function.name()
    }

    fn signature(&self) -> &Signature {
        self.function.signature()
    }

    fn coerce_types(&self, arguments: &[DataType]) -> Result<Vec<DataType>> {
        self.function.coerce_types(arguments)
    }

    fn return_type(&self, arguments: &[DataType]) -> Result<DataType> {
        self.function.return_type(arguments)
    }

    fn return_field(&self, arguments: &[FieldRef]) -> Result<FieldRef> {
        self.function.return_field(arguments)
    }

    fn default_value(&self, result: &DataType) -> Result<ScalarValue> {
        self.function.default_value(result)
    }

    fn accumulator(&self, call: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        Ok(Box::new(State { inner: self.function.accumulator(call)?, rows: self.is_whole.then_some(0) }))
    }

    fn create_sliding_accumulator(&self, call: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        Ok(Box::new(State { inner: self.function.create_sliding_accumulator(call)?, rows: None }))
    }
}

#[derive(Debug)]
struct State {
    inner: Box<dyn Accumulator>,
    /// The rows that share the next result, if any do.
    rows: Option<usize>,
}

impl Accumulator for State {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.rows = self.rows.map(|rows| rows + values.first().map_or(0, |first| first.len()));
        self.inner.update_batch(values)
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        counted(self.inner.evaluate()?, self.rows.take().unwrap_or(1))
    }

    fn size(&self) -> usize {
        self.inner.size()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.inner.state()
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.inner.merge_batch(states)
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.inner.retract_batch(values)
    }

    fn supports_retract_batch(&self) -> bool {
        self.inner.supports_retract_batch()
    }
}

/// `first_value` or `last_value`, or its evaluator.
#[derive(PartialEq, Eq, Hash, Debug)]
struct Selector<T>(T);

impl WindowUDFImpl for Selector<Arc<WindowUDF>> {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn field(&self, call: WindowUDFFieldArgs<'_>) -> Result<FieldRef> {
        self.0.field(call)
    }

    fn partition_evaluator(&self, call: PartitionEvaluatorArgs<'_>) -> Result<Box<dyn PartitionEvaluator>> {
        Ok(Box::new(Selector(self.0.inner().partition_evaluator(call)?)))
    }
}

impl PartitionEvaluator for Selector<Box<dyn PartitionEvaluator>> {
    fn memoize(&mut self, state: &mut WindowAggState) -> Result<()> {
        self.0.memoize(state)
    }

    fn evaluate(&mut self, values: &[ArrayRef], frame: &Range<usize>) -> Result<ScalarValue> {
        counted(self.0.evaluate(values, frame)?, 1)
    }

    fn supports_bounded_execution(&self) -> bool {
        self.0.supports_bounded_execution()
    }

    fn uses_window_frame(&self) -> bool {
        self.0.uses_window_frame()
    }
}
