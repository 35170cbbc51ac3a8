//! Chooses the number of rows in a batch.
//!
//! DataFusion measures batches in rows, and fixes their length before a plan starts. A batch of wide rows can take
//! gigabytes. So a plan that meets wide rows before its first result or effect starts again, with shorter batches.

use super::memory::exhausted;
use super::{lock, sizes};
use crate::error::Result;
use crate::limits::{GROUPED_ROWS_MAX, PLAN_BATCH_BYTES, PLAN_BATCH_ROWS};
use crate::traversal::{Tree as _, apply_expressions};
use datafusion::arrow::array::RecordBatch;
use datafusion::common::tree_node::TreeNodeRecursion::{Continue, Jump};
use datafusion::logical_expr::{Expr, GroupingSet, LogicalPlan};
use std::ops::Range;
use std::sync::{Arc, Mutex};

/// A batch may take this fraction of a statement's memory, within [`PLAN_BATCH_BYTES`].
const MEMORY_SHARE: usize = 8;

/// Shorter batches leave room for rows that are so many times wider. That bounds the number of restarts.
const HEADROOM: usize = 4;

tokio::task_local! {
    /// That of the operator that is being polled.
    pub(super) static BATCHING: Arc<Batching>;
}

/// The batches of one attempt to run a plan.
#[derive(Debug)]
pub(crate) struct Batching {
    pub(crate) rows: usize,
    pub(super) bytes: usize,
    state: Mutex<State>,
}

#[derive(Clone, Copy, Debug)]
enum State {
    Tentative,
    /// The plan starts again with so many rows.
    Abandoned(usize),
    Final,
}

impl Batching {
    /// For the first attempt. An operator may repeat its constants for each row.
    pub(crate) fn of(plan: &LogicalPlan, query_bytes: usize) -> Result<Arc<Self>> {
        let bytes = (query_bytes / MEMORY_SHARE).clamp(*PLAN_BATCH_BYTES.start(), *PLAN_BATCH_BYTES.end());
        let rows = (bytes / constant_bytes(plan)?.max(1)).min(GROUPED_ROWS_MAX / grouping_sets(plan));
        Ok(Self::new(rows, bytes))
    }

    fn new(rows: usize, bytes: usize) -> Arc<Self> {
        Arc::new(Self { rows: rows.clamp(1, PLAN_BATCH_ROWS), bytes, state: Mutex::new(State::Tentative) })
    }

    /// Abandons the attempt if so many `rows` take too many `bytes`, and shorter batches are still possible.
    pub(super) fn check(&self, bytes: usize, rows: usize) -> Result<()> {
        if bytes <= self.bytes || rows <= 1 {
            return Ok(());
        }
        let fitting = self.bytes / bytes.div_ceil(rows);
        let mut state = lock(&self.state);
        match *state {
            State::Tentative if fitting.max(1) < self.rows => *state = State::Abandoned(fitting / HEADROOM),
            State::Abandoned(_) => {}
            State::Tentative | State::Final => return Ok(()),
        }
        Err(exhausted().into())
    }

    /// The bytes of the widest of some rows, or 0 if they are narrow. A batch of pairs of narrow rows always fits.
    pub(super) fn wide_bytes(&self, batch: &RecordBatch, rows: Range<usize>) -> usize {
        let narrow = self.bytes / self.rows / 2;
        Some(sizes::widest(batch.columns(), rows, narrow)).filter(|bytes| *bytes > narrow).unwrap_or(0)
    }

    /// The next attempt, if this one was abandoned. Otherwise this one becomes final.
    pub(crate) fn retry(&self) -> Option<Arc<Self>> {
        let mut state = lock(&self.state);
        if let State::Abandoned(rows) = *state {
            return Some(Self::new(rows, self.bytes));
        }
        *state = State::Final;
        None
    }
}

/// [`Batching::check`] for the current operator.
pub(crate) fn check(bytes: usize, rows: usize) -> Result<()> {
    BATCHING.try_with(|batching| batching.check(bytes, rows)).unwrap_or(Ok(()))
}

/// Makes the attempt of the current operator final, because another would repeat an effect.
pub(crate) fn forbid_restart() {
    _ = BATCHING.try_with(|batching| batching.retry());
}

/// The most that one aggregate of a plan has; at least one.
fn grouping_sets(plan: &LogicalPlan) -> usize {
    let below = plan.inputs().into_iter().map(grouping_sets).fold(1, usize::max);
    match plan {
        LogicalPlan::Aggregate(node)
            if let [Expr::GroupingSet(GroupingSet::GroupingSets(sets))] = &node.group_expr[..] =>
        {
            below.max(sets.len())
        }
        _ => below,
    }
}

/// The constants of `VALUES` and of `IN` lists are not repeated.
fn constant_bytes(plan: &LogicalPlan) -> Result<usize> {
    let mut bytes = 0;
    let mut add = |expr: &Expr| {
        bytes += expr.as_literal().map_or(0, sizes::of_scalar);
        Ok(if matches!(expr, Expr::InList(_)) { Jump } else { Continue })
    };
    plan.apply(|node| match node {
        LogicalPlan::Values(_) => Ok(Continue),
        _ => apply_expressions(node, |expr| expr.apply(&mut add)),
    })?;
    Ok(bytes)
}
