//! Runs a bound plan. Each node asks its input for the rows that it [needs](Demand), and gets them as one batch.
//!
//! A limit asks for its count. If the filters and joins below it leave too few rows, it asks again for more.

use super::demand::Demand;
use super::expressions::check_supported;
use super::rows::Rows;
use super::{FastPath, gives_up, require};
use crate::error::Result;
use crate::expr::arrays::{Row, rows};
use crate::expr::trees::has_subquery;
use crate::governor::{give_way, sizes};
use crate::limits::{FAST_GROWTH, FAST_READ_ROWS_MAX, INLINE_VALUE_BYTES};
use crate::run::Run;
use crate::traversal::{Tree as _, apply_expressions, apply_with_subqueries};
use datafusion::arrow::array::{ArrayRef, new_empty_array};
use datafusion::arrow::compute::concat;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Column, JoinType};
use datafusion::logical_expr::{Expr, FetchType, Limit, LogicalPlan, Projection, SkipType, Union, Values};
use ebla_client::Hlc;
use ebla_client::internal::AsInternal as _;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use std::collections::HashSet;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Mutex, OnceLock};

/// All rows of a plan.
pub(crate) fn collect<'a>(
    run: &'a Run,
    path: &'a FastPath,
    plan: &'a LogicalPlan,
) -> BoxFuture<'a, Result<Vec<Row>>> {
    Box::pin(async move {
        let executor = Executor::new(run, path, plan)?;
        if let LogicalPlan::Values(node) = plan {
            let unit = Rows::unit()?;
            let row = |cells: &Vec<Expr>| {
                let columns: Vec<_> = cells.iter().map(|cell| unit.evaluate(cell)).collect::<Result<_>>()?;
                Ok(rows(&columns, 1)?.concat())
            };
            return node.values.iter().map(row).collect();
        }
        let found = executor.rows(plan, Demand::default()).await?;
        executor.check_time().await?;
        let (columns, count) = (found.columns_of(plan)?, found.len());
        require(sizes::of_rows(&columns, 0..count) <= 2 * INLINE_VALUE_BYTES)?;
        rows(&columns, count)
    })
}

/// The offset and the count of a limit.
pub(super) fn bounds(node: &Limit) -> Result<(usize, Option<usize>)> {
    match (node.get_skip_type(), node.get_fetch_type()) {
        // With a count of 0, the optimizer would evaluate nothing.
        (Ok(SkipType::Literal(offset)), Ok(FetchType::Literal(count))) if count != Some(0) => {
            Ok((offset, count))
        }
        _ => Err(gives_up()),
    }
}

/// The rows of `VALUES`.
fn listed(node: &Values) -> Result<Rows> {
    let unit = Rows::unit()?;
    let column = |(place, name): (usize, Column)| {
        require(!node.values.iter().any(|row| has_subquery(&row[place])))?;
        let cells: Vec<_> =
            node.values.iter().map(|row| unit.evaluate(&row[place])).collect::<Result<_>>()?;
        require(cells.iter().all(|cell| cell.data_type() == node.schema.field(place).data_type()))?;
        Ok((name, concat(&cells.iter().map(AsRef::as_ref).collect::<Vec<_>>())?))
    };
    let columns: Vec<_> = node.schema.columns().into_iter().enumerate().map(column).collect::<Result<_>>()?;
    Rows::named(columns, node.values.len())
}

impl Rows {
    /// Those of the plan that has made them.
    pub(super) fn columns_of(&self, plan: &LogicalPlan) -> Result<Vec<ArrayRef>> {
        match Arc::ptr_eq(&self.schema, plan.schema()) {
            true => Ok(self.batch.columns().to_vec()),
            false => plan.schema().columns().iter().map(|column| self.column(column)).collect(),
        }
    }
}

/// One run of a plan.
pub(super) struct Executor<'a> {
    pub(super) run: &'a Run,
    pub(super) path: &'a FastPath,
    /// All that the plan reads.
    columns: HashSet<Column>,
    /// Whether the statement is one scan, with filters, projections, a sort and a limit.
    pub(super) is_chain: bool,
    /// The server whose clock has chosen the timestamp for all tables, if one has.
    pub(super) timekeeper: OnceLock<String>,
    /// The first rows of the subqueries that are not correlated.
    pub(super) constants: Mutex<Vec<(Arc<LogicalPlan>, Rows)>>,
    /// Numbers the columns that it adds.
    pub(super) added: AtomicUsize,
}

impl<'a> Executor<'a> {
    /// Gives up at once if the plan has a node or an expression that it cannot run.
    fn new(run: &'a Run, path: &'a FastPath, plan: &LogicalPlan) -> Result<Self> {
        use LogicalPlan::{Aggregate, EmptyRelation, Filter, Join, Sort, Subquery, TableScan};
        let (mut columns, mut is_chain) =
            (HashSet::from_iter(plan.schema().columns()), path.tables.len() == 1);
        apply_with_subqueries(plan, |node| {
            match node {
                TableScan(_) | Filter(_) | Sort(_) | EmptyRelation(_) | LogicalPlan::Values(_) => {}
                LogicalPlan::Projection(_) | LogicalPlan::Limit(_) => {}
                Join(join)
                    if !matches!(join.join_type, JoinType::Inner | JoinType::Left | JoinType::Right) =>
                {
                    return Err(gives_up().into());
                }
                Join(_) | Aggregate(_) | Subquery(_) | LogicalPlan::Union(_) => is_chain = false,
                _ => return Err(gives_up().into()),
            }
            apply_expressions(node, |expr| {
                expr.apply(|part| {
                    check_supported(part)?;
                    if let Expr::Column(column) | Expr::OuterReferenceColumn(_, column) = part {
                        columns.insert(column.clone());
                    }
                    Ok(TreeNodeRecursion::Continue)
                })
            })
        })
        .map_err(|_| gives_up())?;
        let (timekeeper, constants, added) = Default::default();
        Ok(Self { run, path, columns, is_chain, timekeeper, constants, added })
    }

    pub(super) fn reads(&self, column: &Column) -> bool {
        self.columns.contains(column)
    }

    /// No rows, with the columns of a plan.
    pub(super) fn empty(&self, plan: &LogicalPlan) -> Result<Rows> {
        let columns = plan.schema().iter().map(|it| (Column::from(it), new_empty_array(it.1.data_type())));
        Rows::named(columns.filter(|(column, _)| self.reads(column)), 0)
    }

    pub(super) fn rows<'b>(&'b self, plan: &'b LogicalPlan, demand: Demand) -> BoxFuture<'b, Result<Rows>> {
        match plan {
            LogicalPlan::TableScan(node) => self.scan(node, demand).boxed(),
            LogicalPlan::Filter(node) => self.filter(node, demand).boxed(),
            LogicalPlan::Projection(node) => Box::pin(async move {
                let input = self.rows(&node.input, demand.below_projection(&node.schema, &node.expr)).await?;
                self.project(node, input).await
            }),
            LogicalPlan::Union(node) => self.union(node, demand).boxed(),
            LogicalPlan::Values(node) => std::future::ready(listed(node)).boxed(),
            LogicalPlan::Limit(node) => self.limit(node).boxed(),
            LogicalPlan::Join(node) => self.join(node, demand).boxed(),
            LogicalPlan::Aggregate(node) => self.aggregate(node, demand).boxed(),
            LogicalPlan::Sort(node) if node.fetch.is_none() => Box::pin(async move {
                let input = self.rows(&node.input, demand.below_sort(&node.expr)).await?;
                give_way().await;
                input.sort(&node.expr)
            }),
            LogicalPlan::EmptyRelation(node) if node.produce_one_row => {
                std::future::ready(Rows::unit()).boxed()
            }
            _ => std::future::ready(Err(gives_up())).boxed(),
        }
    }

    async fn union(&self, node: &Union, demand: Demand) -> Result<Rows> {
        let mut parts = Vec::new();
        for input in &node.inputs {
            let found = self.rows(input, demand.below_union(node, input)).await?;
            parts.push(Rows::named(
                node.schema.columns().into_iter().zip(found.columns_of(input)?),
                found.len(),
            )?);
        }
        Rows::concat(&parts)
    }

    pub(super) async fn project(&self, node: &Projection, input: Rows) -> Result<Rows> {
        let (exprs, input) = self.with_subqueries(&node.expr, input).await?;
        let mut columns = Vec::with_capacity(exprs.len());
        for expr in &*exprs {
            give_way().await;
            columns.push(input.evaluate(expr)?);
        }
        Ok(Rows {
            is_complete: input.is_complete,
            ..Rows::new(Arc::clone(&node.schema), columns, input.len())?
        })
    }

    async fn limit(&self, node: &Limit) -> Result<Rows> {
        let (offset, count) = bounds(node)?;
        let found = match count {
            Some(count) => self.first(&node.input, Demand::first(count.saturating_add(offset))).await?,
            None => self.rows(&node.input, Demand::default()).await?,
        };
        Ok(Rows { is_complete: true, ..found.slice(offset, count.unwrap_or(usize::MAX)) })
    }

    /// At least the demanded count of rows, or else all. The demand has no conditions.
    pub(super) async fn first(&self, plan: &LogicalPlan, demand: Demand) -> Result<Rows> {
        let wanted = demand.count.unwrap_or(usize::MAX);
        let mut count = wanted.min(FAST_READ_ROWS_MAX + 1);
        loop {
            let found = self.rows(plan, Demand { count: Some(count), ..demand.clone() }).await?;
            if found.is_complete || found.len() >= wanted {
                return Ok(found);
            }
            require(count < self.path.rows_left())?;
            count = FAST_GROWTH * count.max(FAST_GROWTH);
        }
    }

    /// All rows that meet the conditions; none if a plan must read more than `most` for that.
    pub(super) async fn few(&self, plan: &LogicalPlan, demand: &Demand, most: usize) -> Result<Option<Rows>> {
        let found = self.rows(plan, Demand { count: Some(most), ..demand.whole() }).await?;
        Ok(found.is_complete.then_some(found))
    }

    /// The rows that meet a demand. If `needs_ties`, no missing row has the same place in its order as one of them.
    pub(super) async fn meeting(
        &self,
        plan: &LogicalPlan,
        demand: &Demand,
        needs_ties: bool,
    ) -> Result<Rows> {
        let count = demand.count.map(|count| count + usize::from(needs_ties));
        let found = self.rows(plan, Demand { count, ..demand.clone() }).await?;
        give_way().await;
        let found = found.filter(&demand.conditions)?;
        if found.is_complete || !needs_ties {
            return Ok(found);
        }
        let keys = found.sort_keys(&demand.order)?;
        let last = keys.iter().max();
        found.keep(keys.iter().map(|key| Some(key) < last))
    }

    /// Gives up if a table has moved to another server than the one whose clock has chosen the timestamp.
    async fn check_time(&self) -> Result<()> {
        if let Some(server) = self.timekeeper.get() {
            require(self.only_leader().await?.as_ref() == Some(server))?;
        }
        Ok(())
    }

    /// Chooses the timestamp, unless the next scan can do that.
    pub(super) async fn prepare_time(&self) -> Result<()> {
        if self.run.reading.at() == Hlc::MIN {
            match self.only_leader().await? {
                Some(server) => _ = self.timekeeper.set(server),
                None => Box::pin(self.run.choose_time()).await?,
            }
        }
        Ok(())
    }

    /// The server that leads all tablets of its tables.
    async fn only_leader(&self) -> Result<Option<String>> {
        let mut leaders = HashSet::new();
        for cached in &self.path.tables {
            leaders.insert(self.run.reading.client.internal().only_leader(&cached.table.name).await?);
        }
        Ok(if leaders.len() == 1 { leaders.into_iter().flatten().next() } else { None })
    }
}
