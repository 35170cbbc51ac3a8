//! Joins each row to the rows of a subplan, and applies a `LIMIT` that a subplan computes.

use super::exec::{Batches, Running, values};
use crate::error::failed;
use crate::expr::trees::runs_effects;
use crate::limits::SUBQUERY_RESULT_BYTES;
use datafusion::arrow::array::{RecordBatch, new_null_array};
use datafusion::arrow::compute::concat_batches;
use datafusion::common::{Result, ScalarValue, internal_err};
use datafusion::physical_plan::ExecutionPlan as _;
use datafusion::physical_plan::limit::GlobalLimitExec;
use futures::future::ready;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::sync::Arc;

/// A run mostly gives few rows, so the output of up to so many runs is merged, unless they have effects.
const MERGED_BATCHES: usize = 16;

pub(super) fn lateral(running: Arc<Running>, is_outer: bool) -> Result<Batches> {
    let schema = running.exec.schema();
    let ahead = if running.exec.node.inputs.iter().any(|it| runs_effects(it)) { 1 } else { MERGED_BATCHES };
    let rows = running.input()?.map_ok(|rows| pieces(rows, 1)).try_flatten();
    let pairs = rows.and_then(move |row| pairs(Arc::clone(&running), row, is_outer)).try_flatten().boxed();
    let merge = move |batches: Vec<Result<RecordBatch>>| {
        Ok(concat_batches(&schema, &batches.into_iter().collect::<Result<Vec<_>>>()?)?)
    };
    Ok(pairs.ready_chunks(ahead).map(merge).boxed())
}

fn pieces(rows: RecordBatch, size: usize) -> Batches {
    let starts = (0..rows.num_rows()).step_by(size);
    stream::iter(starts.map(move |start| Ok(rows.slice(start, size.min(rows.num_rows() - start))))).boxed()
}

/// The output for one outer row.
async fn pairs(running: Arc<Running>, row: RecordBatch, is_outer: bool) -> Result<Batches> {
    let partners = running.subplan(&values(&running.arguments(&row)?, 0)?).await?;
    let (outer, schema) = (values(row.columns(), 0)?, partners.schema());
    let size = (SUBQUERY_RESULT_BYTES / MERGED_BATCHES).div_ceil(ScalarValue::size_of_vec(&outer));
    let mut partners = partners.map_ok(move |rows| pieces(rows, size)).try_flatten().boxed();
    let join = move |inner: Vec<_>, rows| {
        let outer = outer.iter().map(|value| value.to_array_of_size(rows));
        running.output(outer.chain(inner.into_iter().map(Ok)).collect::<Result<_>>()?, rows)
    };
    let Some(first) = partners.try_next().await? else {
        let nulls = schema.fields().iter().map(|field| new_null_array(field.data_type(), 1));
        return Ok(stream::iter(is_outer.then(|| join(nulls.collect(), 1))).boxed());
    };
    let partners = stream::iter([Ok(first)]).chain(partners);
    Ok(partners.and_then(move |rows| ready(join(rows.columns().to_vec(), rows.num_rows()))).boxed())
}

pub(super) fn slice(running: Arc<Running>) -> Batches {
    let start = async move {
        let Some(bounds) = running.subplan(&[]).await?.try_next().await? else {
            return internal_err!("LIMIT has no value");
        };
        let bounds = values(bounds.columns(), 0)?;
        let (skip, fetch) = (bound(&bounds[0], "OFFSET", "2201X")?, bound(&bounds[1], "LIMIT", "2201W")?);
        let limit = GlobalLimitExec::new(Arc::clone(&running.exec.inputs[0]), skip.unwrap_or(0), fetch);
        limit.execute(0, Arc::clone(&running.task))
    };
    stream::once(start).try_flatten().boxed()
}

fn bound(value: &ScalarValue, clause: &str, state: &str) -> Result<Option<usize>> {
    let ScalarValue::Int64(Some(rows)) = value else { return Ok(None) };
    let negative = |_| failed(state, format!("{clause} must not be negative: use greatest(n, 0)"));
    Ok(Some(usize::try_from(*rows).map_err(negative)?))
}
