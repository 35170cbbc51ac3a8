//! Computes the value of a subquery for each row. The subplan runs once for equal arguments.

use super::exec::{Batches, Running, values};
use crate::error::failed;
use crate::expr::subplans::node::Test;
use crate::limits::SUBQUERY_RESULT_BYTES;
use datafusion::arrow::array::{Array as _, ArrayRef, RecordBatch};
use datafusion::arrow::row::{RowConverter, Rows, SortField};
use datafusion::common::cast::as_boolean_array;
use datafusion::common::{DataFusionError, Result, ScalarValue};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

/// What a hash table and the allocator add to a member, roughly.
const MEMBER_BYTES: usize = 48;

pub(super) fn several_rows() -> DataFusionError {
    let message =
        "more than one row returned by a subquery used as an expression: add LIMIT 1 or an aggregate";
    failed("21000", message).into()
}

/// Rows as bytes that are equal if the values are.
pub(super) fn encode(columns: &[ArrayRef]) -> Result<Rows> {
    let fields = columns.iter().map(|column| SortField::new(column.data_type().clone()));
    Ok(RowConverter::new(fields.collect())?.convert_columns(columns)?)
}

/// The result of one run.
#[derive(Debug)]
enum Outcome {
    Value(ScalarValue),
    Set { members: HashSet<Box<[u8]>>, has_null: bool },
}

impl Outcome {
    /// `operand` is the left one of `IN`, unless that is NULL.
    fn value(&self, operand: Option<&[u8]>) -> ScalarValue {
        match self {
            Self::Value(value) => value.clone(),
            Self::Set { members, .. } if members.is_empty() => false.into(),
            Self::Set { members, has_null } => ScalarValue::Boolean(
                operand.map(|operand| members.contains(operand)).filter(|is_member| *is_member || !has_null),
            ),
        }
    }
}

/// The results of the last runs, by their arguments.
#[derive(Default, Debug)]
pub(super) struct Memo {
    outcomes: HashMap<Vec<ScalarValue>, Outcome>,
    memory: Option<MemoryReservation>,
}

pub(super) fn apply(running: Arc<Running>, test: Test) -> Result<Batches> {
    let batches = running.input()?.map_ok(move |rows| {
        stream::try_unfold((Arc::clone(&running), rows), move |(running, rows)| async move {
            if rows.num_rows() == 0 {
                return Result::<_>::Ok(None);
            }
            let results = running.results(&rows, test).await?;
            let done = results.len();
            let output = running.output([rows.slice(0, done).columns(), &[results]].concat(), done)?;
            Ok(Some((output, (running, rows.slice(done, rows.num_rows() - done)))))
        })
    });
    Ok(batches.try_flatten().boxed())
}

impl Running {
    /// The results for these rows, or for the first ones if they are large.
    async fn results(&self, rows: &RecordBatch, test: Test) -> Result<ArrayRef> {
        let (arguments, count) = (self.arguments(rows)?, rows.num_rows());
        let guard = self.exec.exprs[arguments.len()].evaluate(rows)?.into_array(count)?;
        let guard = as_boolean_array(&guard)?;
        let (nulls, operands) = match self.exec.exprs.get(arguments.len() + 1) {
            Some(operand) => {
                let operands = operand.evaluate_selection(rows, guard)?.into_array(count)?;
                (operands.logical_nulls(), Some(encode(&[operands])?))
            }
            None => (None, None),
        };
        let null = ScalarValue::try_new_null(self.exec.node.schema.field(rows.num_columns()).data_type())?;
        let (mut memo, mut results, mut bytes) = (self.exec.memo.lock().await, Vec::new(), 0);
        while results.len() < count && bytes < SUBQUERY_RESULT_BYTES {
            let row = results.len();
            let result = if guard.value(row) {
                let operands = operands.as_ref().filter(|_| nulls.as_ref().is_none_or(|it| it.is_valid(row)));
                let outcome = self.outcome(&mut memo, values(&arguments, row)?, test).await?;
                outcome.value(operands.map(|operands| operands.row(row).data()))
            } else {
                null.clone()
            };
            bytes += result.size();
            results.push(result);
        }
        ScalarValue::iter_to_array(results)
    }

    async fn outcome<'m>(
        &self,
        memo: &'m mut Memo,
        arguments: Vec<ScalarValue>,
        test: Test,
    ) -> Result<&'m Outcome> {
        // As in PostgreSQL, an uncorrelated subquery runs once even if it is volatile.
        let is_volatile = self.exec.is_volatile && !arguments.is_empty();
        if !is_volatile && memo.outcomes.contains_key(&arguments) {
            return Ok(&memo.outcomes[&arguments]);
        }
        let memory =
            memo.memory.get_or_insert_with(|| MemoryConsumer::new("Apply").register(self.task.memory_pool()));
        if is_volatile || memory.size() > SUBQUERY_RESULT_BYTES {
            memo.outcomes.clear();
            memory.free();
        }
        memory.try_grow(MEMBER_BYTES + size_of::<Outcome>() + ScalarValue::size_of_vec(&arguments))?;
        let outcome = self.run(&arguments, test, memory).await?;
        Ok(memo.outcomes.entry(arguments).or_insert(outcome))
    }

    async fn run(
        &self,
        arguments: &[ScalarValue],
        test: Test,
        memory: &MemoryReservation,
    ) -> Result<Outcome> {
        let mut batches = self.subplan(arguments).await?;
        let (mut only, mut members, mut has_null) = (None, HashSet::new(), false);
        while let Some(batch) = batches.try_next().await? {
            match (test, batch.num_rows()) {
                (_, 0) => {}
                (Test::Exists, _) => return Ok(Outcome::Value(true.into())),
                (Test::Scalar, 1) if only.is_none() => only = values(batch.columns(), 0)?.pop(),
                (Test::Scalar, _) => return Err(several_rows()),
                (Test::In, _) => {
                    has_null |= batch.column(0).logical_null_count() > 0;
                    let rows = encode(batch.columns())?;
                    let added = rows.iter().filter(|row| members.insert(Box::from(row.data())));
                    memory.try_grow(added.map(|row| MEMBER_BYTES + row.data().len()).sum())?;
                }
            }
        }
        memory.try_grow(only.as_ref().map_or(0, ScalarValue::size))?;
        Ok(match (test, only) {
            (Test::In, _) => Outcome::Set { members, has_null },
            (Test::Exists, _) => Outcome::Value(false.into()),
            (Test::Scalar, Some(value)) => Outcome::Value(value),
            (Test::Scalar, None) => Outcome::Value(batches.schema().field(0).data_type().try_into()?),
        })
    }
}
