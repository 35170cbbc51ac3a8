//! Queries with `FOR UPDATE` or a weaker form. Each runs before its statement, which reads its rows from a slot.
//!
//! So does a volatile subquery of a write that locks. It must give the same rows when a changed row is evaluated again.

use super::scope::{Lockable, Range, Scope};
use super::source::Slot;
use super::{Binder, Item, Rows, nodes};
use crate::catalog::layout::KEY_BYTES;
use crate::error::{Result, bad_query, refuse_if, unsupported};
use crate::parse::locking::{Lock, Wait};
use datafusion::common::TableReference;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::sql::sqlparser::ast::{Distinct, OrderByExpr, Query, Select};
use ebla_client::v1::LockMode;
use ebla_pgtypes::Volatility;
use ebla_schema::Type;

/// The columns that identify a version of a row.
pub(crate) const VERSION: [&str; 2] = [KEY_BYTES, "_ts"];

/// A query whose rows are not locked yet. A volatile subquery has no marks.
#[derive(Clone)]
pub(crate) struct LockingQuery {
    pub(crate) slot: Slot,
    /// Without its limit. The result columns are followed by the [`VERSION`] of each mark.
    pub(crate) plan: LogicalPlan,
    pub(crate) marks: Vec<RowMark>,
    /// They may have effects, so they are evaluated when the query runs.
    pub(crate) offset: Option<Expr>,
    pub(crate) limit: Option<Expr>,
}

/// A scan whose rows are locked.
#[derive(Clone)]
pub(crate) struct RowMark {
    pub(crate) table: String,
    pub(crate) scan: TableReference,
    pub(crate) mode: LockMode,
    pub(crate) wait: Wait,
    version: Vec<Item>,
}

/// If several clauses name a table, the strongest mode and the shortest wait apply.
fn row_marks(scope: &Scope, clauses: &[Lock]) -> Result<Vec<RowMark>> {
    let mut marks = Vec::<RowMark>::new();
    for clause in clauses {
        if clause.name.len() > 1 {
            return Err(bad_query("42601", "a name after OF has no schema: remove it"));
        }
        let (mode, wait, name) = (clause.mode, clause.wait, clause.name.first());
        let is_named = |range: &&Range| name.is_none_or(|name| range.name == *name);
        if let (Some(name), None) = (name, scope.ranges.iter().find(is_named)) {
            return Err(bad_query("42P01", format!("FROM has no {name:?} to lock: give its name or alias")));
        }
        for range in scope.ranges.iter().filter(is_named) {
            match range.lockable.clone() {
                Lockable::Ignored => refuse_if(name.is_some(), "locking the rows of anything but a table")?,
                Lockable::Refused(what) => return Err(unsupported(format!("locking the rows of {what}"))),
                Lockable::Rows(_, scan) if let Some(mark) = marks.iter_mut().find(|it| it.scan == scan) => {
                    (mark.mode, mark.wait) = (mark.mode.max(mode), mark.wait.max(wait));
                }
                Lockable::Rows(table, scan) => {
                    let column = |name| range.hidden.iter().find(|item| item.name == name).cloned();
                    let version = VERSION.into_iter().filter_map(column).collect();
                    marks.push(RowMark { table, scan, mode, wait, version });
                }
            }
        }
    }
    Ok(marks)
}

/// The columns that a query with these clauses selects after its result.
pub(super) fn versions(scope: &Scope, clauses: &[Lock]) -> Result<Vec<Item>> {
    Ok(row_marks(scope, clauses)?.into_iter().flat_map(|mark| mark.version).collect())
}

impl Binder<'_> {
    pub(super) fn locking_query(
        &mut self,
        query: &Query,
        select: &Select,
        order: &[OrderByExpr],
    ) -> Result<Rows> {
        refuse_if(!matches!(select.distinct, None | Some(Distinct::All)), "a FOR clause with DISTINCT")?;
        refuse_if(query.fetch.as_ref().is_some_and(|fetch| fetch.with_ties), "a FOR clause with ties")?;
        self.mentioned.insert(KEY_BYTES.to_owned());
        let locks = self.clauses.locks(query);
        let candidates = self.select(select, order, &locks)?;
        let (marks, slot) =
            (row_marks(&candidates.scope, &locks)?, Slot::Locked(select.select_token.0.span.start));
        let mut rows = self.limit(candidates.clone(), query)?;
        rows.items.truncate(rows.items.len() - VERSION.len() * marks.len());
        if !marks.is_empty() {
            let (offset, limit) = match &rows.plan {
                LogicalPlan::Limit(node) => (node.skip.as_deref().cloned(), node.fetch.as_deref().cloned()),
                _ => (None, None),
            };
            let is_closed = offset.iter().chain(&limit).all(nodes::is_closed);
            refuse_if(!is_closed, "a column or a subquery in this LIMIT or OFFSET")?;
            let plan = self.standalone(candidates, true)?;
            let plan = plan.ok_or_else(|| unsupported("a FOR clause in a correlated or recursive query"))?;
            rows = self.run_before(LockingQuery { slot, plan, marks, offset, limit }, rows)?;
        }
        Ok(rows)
    }

    /// Binds a subquery. In a write that locks, a volatile one runs before the statement unless it is correlated.
    pub(super) fn once(&mut self, bind: impl FnOnce(&mut Self) -> Result<Rows>) -> Result<Rows> {
        if !std::mem::take(&mut self.rechecks) {
            return bind(self);
        }
        let before = self.typer.volatility.take();
        let (rows, is_volatile) = (bind(self), self.typer.volatility.get() == Volatility::Volatile);
        self.typer.volatility.update(|own| own.max(before));
        self.rechecks = true;
        let (rows, slot) = (rows?, Slot::Subquery(self.locking.len()));
        if is_volatile && let Some(plan) = self.standalone(rows.clone(), false)? {
            let query = LockingQuery { slot, plan, marks: Vec::new(), offset: None, limit: None };
            return self.run_before(query, rows);
        }
        Ok(rows)
    }

    /// A plan that runs without the statement around it. None if it is correlated or part of a recursion.
    fn standalone(&mut self, mut rows: Rows, locks: bool) -> Result<Option<LogicalPlan>> {
        for item in rows.items.iter_mut().filter(|item| item.value.kind == Type::Unknown) {
            item.value = nodes::null();
        }
        let mut plan = self.project(rows)?.plan;
        if !nodes::stands_alone(&plan)? {
            return Ok(None);
        }
        for table in self.shared_tables.iter().rev() {
            let provided = table.provide(plan.clone())?;
            refuse_if(
                locks && table.is_volatile && provided != plan,
                "a FOR clause with a volatile common table",
            )?;
            plan = provided;
        }
        Ok(Some(plan))
    }

    /// Replaces the rows of a query by a scan of its slot. An untyped literal still waits for its use.
    fn run_before(&mut self, query: LockingQuery, mut rows: Rows) -> Result<Rows> {
        if !self.env.takes_locks {
            return Ok(rows);
        }
        let mut columns: Vec<_> = rows.items.iter().map(Item::column).collect();
        for (column, item) in columns.iter_mut().zip(&rows.items) {
            column.origin = self.origins.of(&item.value);
            column.is_rectangular = !self.typer.lists.are_source_of(&item.value);
        }
        let scan = self.scan_slot(query.slot, &columns)?;
        self.locking.push(query);
        for (item, read) in rows.items.iter_mut().zip(scan.items) {
            if item.value.kind != Type::Unknown {
                item.value.expr = read.value.expr;
            }
        }
        Ok(Rows::new(scan.plan, rows.items))
    }
}
