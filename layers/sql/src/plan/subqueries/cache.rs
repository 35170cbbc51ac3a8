//! Keeps rows for the later runs of a subplan, with a hash index. The filter above it checks each row again.
//!
//! The first runs read the input itself, and a scan then reads only the keys that the parameters allow. The cache is
//! filled when those runs have cost as much as one full scan. If it does not fit in memory, all runs read the input.

use super::apply::encode;
use super::exec::{Batches, Running, evaluate};
use crate::bind::source::Source;
use crate::expr::subplans::node::Step;
use crate::expr::subplans::parameter::with_values;
use crate::limits::ROWS_PER_RANGE;
use crate::plan::optimizer::simplify::simplified;
use datafusion::arrow::array::{ArrayRef, RecordBatch};
use datafusion::arrow::compute::interleave_record_batch;
use datafusion::arrow::datatypes::Schema;
use datafusion::common::{DFSchema, Result, resources_err};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryLimit, MemoryReservation};
use datafusion::logical_expr::{Expr, TableScan};
use datafusion::physical_plan::execute_stream;
use datafusion::physical_plan::execution_plan::reset_plan_states;
use datafusion::physical_plan::spill::get_record_batch_memory_size;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

#[derive(Default, Debug)]
pub(super) enum Cache {
    #[default]
    Unused,
    /// The runs so far, and the rows that the statement had read before them.
    Waiting {
        runs: u64,
        rows_before: u64,
    },
    Filled(Arc<Stored>),
    Abandoned,
}

/// The hash of a key, and the batch and the row that have it.
type Entry = (u64, (usize, usize));

#[derive(Debug)]
pub(super) struct Stored {
    batches: Vec<RecordBatch>,
    /// Sorted.
    index: Vec<Entry>,
    _memory: MemoryReservation,
}

pub(super) fn cached(running: Arc<Running>) -> Batches {
    let start = async move {
        match running.stored().await {
            Some(stored) => Ok(running.look_up(stored)),
            None => running.read(),
        }
    };
    stream::once(start).try_flatten().boxed()
}

/// The hash of each row that has no NULL, and its place.
fn hashes(keys: &[ArrayRef]) -> Result<Vec<(u64, usize)>> {
    let rows = encode(keys)?;
    let valid = (0..rows.num_rows()).filter(|row| keys.iter().all(|key| key.is_valid(*row)));
    Ok(valid.map(|row| (xxh3_64(rows.row(row).data()), row)).collect())
}

impl Running {
    fn scan(&self) -> Option<(&TableScan, &Source)> {
        let Step::Cache { scan: Some(scan) } = &self.exec.node.step else { return None };
        Some((scan, Source::undecided(scan)?))
    }

    /// Counts a run, and fills the cache when that pays.
    async fn stored(&self) -> Option<Arc<Stored>> {
        let mut cache = self.exec.cache.lock().await;
        let (rows_read, rows) = self.scan().map_or((0, 0), |(_, source)| {
            (self.exec.storage.rows_read(), source.table.rows_estimate.unwrap_or(0) as u64)
        });
        match &mut *cache {
            Cache::Unused => *cache = Cache::Waiting { runs: 1, rows_before: rows_read },
            Cache::Waiting { runs, rows_before }
                if *runs * ROWS_PER_RANGE as u64 + rows_read < *rows_before + rows =>
            {
                *runs += 1;
            }
            // An error may come from a row that no run needs. Any other will come again.
            Cache::Waiting { .. } => *cache = self.fill().await.map_or(Cache::Abandoned, Cache::Filled),
            Cache::Filled(_) | Cache::Abandoned => {}
        }
        if let Cache::Filled(stored) = &*cache { Some(Arc::clone(stored)) } else { None }
    }

    fn read(&self) -> Result<Batches> {
        let Some((scan, source)) = self.scan() else { return Ok(self.input()?.boxed()) };
        let schema = Arc::new(DFSchema::try_from_qualified_schema(scan.table_name.clone(), &source.schema)?);
        let current =
            |condition: &Expr| -> Result<Expr> { simplified(with_values(condition.clone())?, &schema) };
        let filters = scan.filters.iter().map(current).collect::<Result<_>>()?;
        let plan = Arc::clone(&self.exec.storage).plan_scan(TableScan { filters, ..scan.clone() })?;
        Ok(execute_stream(plan, Arc::clone(&self.task))?.boxed())
    }

    async fn fill(&self) -> Result<Arc<Stored>> {
        let pool = self.task.memory_pool();
        let (memory, mut batches, mut index) =
            (MemoryConsumer::new("Cache").register(pool), Vec::new(), Vec::new());
        let plan = reset_plan_states(Arc::clone(&self.exec.inputs[0]))?;
        let mut input = execute_stream(plan, Arc::clone(&self.task))?;
        while let Some(batch) = input.try_next().await? {
            memory.try_grow(get_record_batch_memory_size(&batch) + batch.num_rows() * size_of::<Entry>())?;
            if matches!(pool.memory_limit(), MemoryLimit::Finite(limit) if pool.reserved() > limit / 2) {
                return resources_err!("a cache leaves half of the memory to the other operators");
            }
            let keys = hashes(&evaluate(self.exec.exprs.iter().step_by(2), &batch)?)?;
            index.extend(keys.into_iter().map(|(hash, row)| (hash, (batches.len(), row))));
            batches.push(batch);
        }
        index.sort_unstable();
        Ok(Arc::new(Stored { batches, index, _memory: memory }))
    }

    /// The hash of the current values, unless one is NULL.
    fn wanted(&self) -> Result<Option<u64>> {
        let row = crate::expr::arrays::batch(&Arc::new(Schema::empty()), Vec::new(), 1)?;
        Ok(hashes(&evaluate(self.exec.exprs.iter().skip(1).step_by(2), &row)?)?.pop().map(|(hash, _)| hash))
    }

    fn look_up(&self, stored: Arc<Stored>) -> Batches {
        // If a value fails, the filter decides whether it is reached.
        let (false, Ok(wanted)) = (self.exec.exprs.is_empty(), self.wanted()) else {
            return stream::iter(0..stored.batches.len())
                .map(move |at| Ok(stored.batches[at].clone()))
                .boxed();
        };
        let start = stored.index.partition_point(|(hash, _)| Some(*hash) < wanted);
        let end = stored.index.partition_point(|(hash, _)| Some(*hash) <= wanted);
        let size = self.task.session_config().batch_size();
        let gather = move |from: usize| {
            let places: Vec<_> = stored.index[from..end].iter().take(size).map(|(_, place)| *place).collect();
            Ok(interleave_record_batch(&stored.batches.iter().collect::<Vec<_>>(), &places)?)
        };
        stream::iter((start..end).step_by(size).map(gather)).boxed()
    }
}
