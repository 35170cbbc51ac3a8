//! Drops the repeated rows of a recursive `UNION` by their keys. DataFusion finds only identical rows.

use super::node::{Node, Step};
use crate::governor::lock;
use datafusion::arrow::array::{ArrayRef, BooleanArray};
use datafusion::common::Result;
use datafusion::common::cast::as_binary_array;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool, MemoryReservation};
use datafusion::logical_expr::{Expr, LogicalPlan};
use std::collections::HashSet;
use std::sync::{Arc, Mutex};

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
pub(crate) struct Seen(Arc<Mutex<Option<Keys>>>);

#[derive(Debug)]
struct Keys {
    set: HashSet<Box<[u8]>>,
    memory: MemoryReservation,
}

impl Seen {
    /// The first term begins a new run of the query.
    pub(crate) fn clear(&self) {
        *lock(&self.0) = None;
    }

    /// Adds keys, and tells which of them are new.
    pub(crate) fn insert(&self, keys: &ArrayRef, pool: &Arc<dyn MemoryPool>) -> Result<BooleanArray> {
        let mut seen = lock(&self.0);
        let Keys { set, memory } = seen.get_or_insert_with(|| Keys {
            set: HashSet::new(),
            memory: MemoryConsumer::new("Unique").register(pool),
        });
        let are_new = as_binary_array(keys)?.iter().map(Option::unwrap_or_default).map(|key| {
            let is_new = set.insert(key.into());
            if is_new {
                // Up to half of the slots are empty.
                memory.try_grow(key.len() + 2 * size_of::<Box<[u8]>>())?;
            }
            Ok(Some(is_new))
        });
        are_new.collect()
    }
}

identified_by!(Seen, |it| Arc::as_ptr(&it.0));
