//! Locks the row of an `UPDATE` or `DELETE` before it is read, if its key is the whole condition. The lock returns the row.
//!
//! It never waits. As in PostgreSQL, a statement must not wait for a row that another transaction is inserting.

use super::locking::View;
use super::target::Edit;
use crate::bind::write::{Kind, Write};
use crate::error::Result;
use crate::expr::trees::{any_node, has_expr, has_subquery};
use crate::plan::access::ranges::key_ranges;
use crate::run::Run;
use bytes::Bytes;
use datafusion::logical_expr::LogicalPlan;
use ebla_client::LockMode;

impl Write {
    /// The edit of its only row, if any. None if it must read that row first.
    pub(super) async fn lock_first(&self, run: &mut Run) -> Result<Option<Vec<Edit>>> {
        let (Some(path), Some((key, mode))) = (run.reading.fast_path.clone(), self.only_lock()) else {
            return Ok(None);
        };
        let table = &self.target.0.name;
        if run.reading.settings.is_repeatable()
            || path.reports_timestamp
            || run.reading.uncommitted.get(table, &key).is_some()
            || run.reading.uncommitted.is_truncated(table)
        {
            return Ok(None);
        }
        let locked = View::of(run).lock_if_free(table, key.clone(), mode).await?;
        let mut edits = None;
        if path.first().is_confirmed_by_lock() && locked.rows.contains_key(&key) {
            run.begin_clock();
            edits = Some(self.reevaluate(run, &[key].into()).await?);
        }
        if edits.as_ref().is_none_or(Vec::is_empty) {
            View::of(run).unlock(table, locked.fresh, mode).await;
        }
        Ok(edits.map(|edits| edits.into_iter().map(|edit| edit.holding(mode)).collect()))
    }

    /// None if the values decide the mode, or if a subquery must see the snapshot from before the lock.
    fn only_lock(&self) -> Option<(Bytes, LockMode)> {
        let mode = match self.kind {
            Kind::Insert(_) => return None,
            Kind::Update { .. } => {
                Some(self.target.lock_mode(&self.assigned.columns)).filter(|it| *it < LockMode::Update)?
            }
            Kind::Delete { .. } => LockMode::Update,
        };
        let (table, mut plan) = (&self.target.0, &self.source.plan);
        while let LogicalPlan::Projection(node) = plan {
            plan = &node.input;
        }
        let LogicalPlan::Filter(filter) = plan else { return None };
        let (columns, ranges) =
            (table.key_columns(), key_ranges(table, std::slice::from_ref(&filter.predicate)));
        let is_whole = matches!(*filter.input, LogicalPlan::TableScan(_))
            && filter.predicate.column_refs().iter().all(|it| columns.contains(&&*it.name))
            && !self.is_interleaved
            && !any_node(&self.source.plan, |node| has_expr(node, has_subquery));
        let [range] = &ranges[..] else { return None };
        range.only_key().filter(|_| is_whole).map(|key| (key.clone(), mode))
    }
}
