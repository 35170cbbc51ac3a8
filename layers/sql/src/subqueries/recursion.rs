//! Drops the repeated rows of a recursive `UNION` by their keys. DataFusion finds only identical rows.

use super::exec::{Batches, Running};
use super::node::{Node, Step};
use datafusion::arrow::array::{BooleanArray, RecordBatch};
use datafusion::arrow::compute::filter_record_batch;
use datafusion::common::Result;
use datafusion::common::cast::as_binary_array;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::logical_expr::{Expr, LogicalPlan};
use futures::StreamExt as _;
use std::collections::HashSet;
use std::hash::{Hash, Hasher};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Filters the two terms of a recursive query, so that each `bytea` key occurs once in all their runs.
pub(crate) fn unique_terms([first, step]: [LogicalPlan; 2], key: &Expr) -> Result<[LogicalPlan; 2]> {
    let seen = Seen::default();
    let filtered = |term, is_first| {
        Node::new(Step::Unique { seen: seen.clone(), is_first }, Vec::new(), vec![key.clone()], vec![term])
    };
    Ok([filtered(first, true)?.into(), filtered(step, false)?.into()])
}

/// The keys that both terms share.
#[derive(Clone, Default, Debug)]
pub(super) struct Seen(Arc<Mutex<Option<Keys>>>);

#[derive(Debug)]
struct Keys {
    set: HashSet<Box<[u8]>>,
    memory: MemoryReservation,
}

impl Seen {
    fn lock(&self) -> MutexGuard<'_, Option<Keys>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The rows of a term that have new keys. The first term begins a new run of the query.
    pub(super) fn filter(self, running: Arc<Running>, is_first: bool) -> Result<Batches> {
        if is_first {
            *self.lock() = None;
        }
        Ok(running.input()?.map(move |rows| self.new_rows(&running, &rows?)).boxed())
    }

    fn new_rows(&self, running: &Running, rows: &RecordBatch) -> Result<RecordBatch> {
        let keys = running.exec.exprs[0].evaluate(rows)?.into_array(rows.num_rows())?;
        let mut seen = self.lock();
        let Keys { set, memory } = seen.get_or_insert_with(|| Keys {
            set: HashSet::new(),
            memory: MemoryConsumer::new("Unique").register(running.task.memory_pool()),
        });
        let are_new = as_binary_array(&keys)?.iter().map(Option::unwrap_or_default).map(|key| {
            let is_new = set.insert(key.into());
            if is_new {
                // Up to half of the slots are empty.
                memory.try_grow(key.len() + 2 * size_of::<Box<[u8]>>())?;
            }
            Ok(Some(is_new))
        });
        let rows = filter_record_batch(rows, &are_new.collect::<Result<BooleanArray>>()?)?;
        running.output(rows.columns().to_vec(), rows.num_rows())
    }
}

impl PartialEq for Seen {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Seen {}

impl Hash for Seen {
    fn hash<H: Hasher>(&self, state: &mut H) {
        Arc::as_ptr(&self.0).hash(state);
    }
}
