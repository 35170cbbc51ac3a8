//! Runs a bound plan on one batch: a source, and then filters, projections, a sort and a limit.

use super::expressions::{Compiled, condition, value};
use super::fetch::Fetch;
use super::{FastPath, gives_up, require};
use crate::bind::source::Source;
use crate::catalog::table::{Content, Table};
use crate::error::Result;
use crate::expr::arrays::{Row, batch, rows};
use crate::expr::builder::array;
use crate::governor::{checkpoint, sizes};
use crate::limits::{FAST_MEMORY_BYTES, FAST_ROWS_MAX, INLINE_VALUE_BYTES};
use crate::plan::access::ranges::{key_order, key_ranges};
use crate::plan::fragment::decoder::{Counts, Decoder, Records};
use crate::run::Run;
use crate::traversal::apply_expressions;
use datafusion::arrow::array::{ArrayRef, RecordBatch};
use datafusion::arrow::compute::{SortColumn, SortOptions, lexsort_to_indices, take_record_batch};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Column, DFSchema, JoinType};
use datafusion::logical_expr::{Expr, FetchType, LogicalPlan, SkipType, SortExpr, TableScan};
use datafusion::physical_plan::filter::batch_filter;
use ebla_client::v1;
use futures::future::BoxFuture;
use std::collections::HashSet;
use std::sync::Arc;

/// All rows of a plan.
pub(crate) fn collect<'a>(
    run: &'a Run,
    path: &'a FastPath,
    plan: &'a LogicalPlan,
) -> BoxFuture<'a, Result<Vec<Row>>> {
    Box::pin(async move {
        let chain = Chain::of(plan)?;
        match chain.source {
            LogicalPlan::Values(node) if chain.nodes.is_empty() => {
                node.values.iter().map(|row| constants(row)).collect()
            }
            LogicalPlan::TableScan(node) if matches!(table(node)?.content, Content::Tablets) => {
                chain.on_stored(run, path, node).await
            }
            source => {
                let mut counts = Counts::default();
                let (schema, input) = chain.given(source, &mut counts)?;
                run.reading.count(0, 0, counts.misfits);
                Pipeline::new(&chain, &schema)?.run(input)
            }
        }
    })
}

fn table(node: &TableScan) -> Result<Arc<Table>> {
    Ok(Arc::clone(&Source::of(node).ok_or_else(gives_up)?.table))
}

fn one_row() -> Result<(DFSchema, RecordBatch)> {
    let schema = DFSchema::empty();
    batch(schema.inner(), Vec::new(), 1).map(|row| (schema, row))
}

fn constants(cells: &[Expr]) -> Result<Row> {
    let (schema, input) = one_row()?;
    let columns = cells.iter().map(|cell| evaluate(&value(cell, &schema)?, &input));
    Ok(rows(&columns.collect::<Result<Vec<_>>>()?, 1)?.concat())
}

fn evaluate(expr: &Compiled, input: &RecordBatch) -> Result<ArrayRef> {
    checkpoint()?;
    Ok(expr.evaluate(input)?.into_array(input.num_rows())?)
}

fn decode(decoder: &Decoder, rows: &[v1::Row], counts: &mut Counts) -> Result<RecordBatch> {
    require(rows.iter().map(|row| row.value.len()).sum::<usize>() <= INLINE_VALUE_BYTES)?;
    decoder.batch(Records::Stored(&rows.iter().map(Into::into).collect::<Vec<_>>()), counts)
}

/// A plan whose operators apply in the order of `WHERE`, `ORDER BY` and `LIMIT`.
struct Chain<'a> {
    source: &'a LogicalPlan,
    /// The operators above the source, from the top.
    nodes: Vec<&'a LogicalPlan>,
    /// All that they read.
    columns: HashSet<&'a Column>,
    conditions: &'a [Expr],
    order: &'a [SortExpr],
    offset: usize,
    limit: Option<usize>,
}

impl<'a> Chain<'a> {
    fn of(plan: &'a LogicalPlan) -> Result<Self> {
        let (nodes, columns, conditions, order) = Default::default();
        let mut chain = Self { source: plan, nodes, columns, conditions, order, offset: 0, limit: None };
        loop {
            let input = match chain.source {
                _ if !chain.conditions.is_empty() => return Ok(chain),
                LogicalPlan::Projection(node) => {
                    node.expr.iter().for_each(|expr| expr.add_column_refs(&mut chain.columns));
                    &node.input
                }
                LogicalPlan::Limit(node)
                    if chain.nodes.iter().all(|above| matches!(above, LogicalPlan::Projection(_)))
                        && let Ok(SkipType::Literal(offset)) = node.get_skip_type()
                        && let Ok(FetchType::Literal(limit)) = node.get_fetch_type() =>
                {
                    (chain.offset, chain.limit) = (offset, limit);
                    &node.input
                }
                LogicalPlan::Sort(node) if chain.order.is_empty() && node.fetch.is_none() => {
                    node.expr.iter().for_each(|key| key.expr.add_column_refs(&mut chain.columns));
                    chain.order = &node.expr;
                    &node.input
                }
                LogicalPlan::Filter(node) => {
                    node.predicate.add_column_refs(&mut chain.columns);
                    chain.conditions = std::slice::from_ref(&node.predicate);
                    &node.input
                }
                _ => return Ok(chain),
            };
            chain.nodes.push(std::mem::replace(&mut chain.source, input));
        }
    }

    /// For the columns of a scan that the operators read.
    fn decoder(&self, node: &TableScan, table: &Table) -> Result<(DFSchema, Decoder)> {
        let is_read = |name: &str| {
            self.columns.iter().any(|it| it.name == name && it.relation.as_ref() == Some(&node.table_name))
        };
        let decoder = Decoder::new(table.layout.clone(), table.schema.clone(), is_read);
        Ok((DFSchema::try_from_qualified_schema(node.table_name.clone(), &decoder.output)?, decoder))
    }

    /// The rows of a source that needs no server.
    fn given(&self, source: &LogicalPlan, counts: &mut Counts) -> Result<(DFSchema, RecordBatch)> {
        match source {
            LogicalPlan::EmptyRelation(node) if node.produce_one_row => one_row(),
            LogicalPlan::TableScan(node) => self.given_table(node, &*table(node)?, counts),
            // The existing and the excluded row of `ON CONFLICT`.
            LogicalPlan::Join(join)
                if join.join_type == JoinType::Inner && join.on.is_empty() && join.filter.is_none() =>
            {
                let (left, right) = (self.given(&join.left, counts)?, self.given(&join.right, counts)?);
                require(left.1.num_rows() == 1 && right.1.num_rows() == 1)?;
                let schema = left.0.join(&right.0)?;
                batch(schema.inner(), [left.1.columns(), right.1.columns()].concat(), 1)
                    .map(|row| (schema, row))
            }
            _ => Err(gives_up()),
        }
    }

    fn given_table(
        &self,
        node: &TableScan,
        table: &Table,
        counts: &mut Counts,
    ) -> Result<(DFSchema, RecordBatch)> {
        match &table.content {
            Content::Given(rows) => {
                let (schema, decoder) = self.decoder(node, table)?;
                Ok((schema, decode(&decoder, rows, counts)?))
            }
            // The result of a locking query, or the rows of a default.
            Content::Listed(rows) if table.columns.len() == node.projected_schema.fields().len() => {
                let schema = DFSchema::clone(&node.projected_schema);
                let columns = schema.fields().iter().enumerate().map(|(place, field)| {
                    array(rows.iter().map(|row| row[place].clone()).collect(), field.data_type())
                });
                let input = batch(schema.inner(), columns.collect::<Result<_>>()?, rows.len())?;
                Ok((schema, input))
            }
            _ => Err(gives_up()),
        }
    }

    /// If the first rows of the keys can fill the limit: whether those are read in reverse.
    fn direction(&self, table: &Table) -> Option<bool> {
        // A computed column has no qualifier.
        let is_stored = |key: &SortExpr| key.expr.column_refs().iter().all(|it| it.relation.is_some());
        self.limit.filter(|_| self.order.iter().all(is_stored))?;
        key_order(table, self.conditions, self.order)
    }

    /// With a limit, it reads only that many rows at first. It reads more if the filter has dropped some.
    async fn on_stored(&self, run: &Run, path: &FastPath, node: &TableScan) -> Result<Vec<Row>> {
        let table = table(node)?;
        let ranges = key_ranges(&table, self.conditions);
        let direction = self.direction(&table).filter(|_| !run.reading.uncommitted.touch(&table.name));
        let is_narrowed =
            ranges != key_ranges(&table, &[]) || direction.is_some() && self.conditions.is_empty();
        require(is_narrowed && self.limit != Some(0) && Arc::ptr_eq(&table, &path.table))?;
        let (schema, decoder) = self.decoder(node, &table)?;
        let pipeline = Pipeline::new(self, &schema)?;
        let fetch = Fetch { run, path, ranges, is_reverse: direction == Some(true) };
        let wanted = direction.and(self.limit).map(|limit| limit.saturating_add(self.offset));
        let first = wanted.filter(|wanted| (1..=FAST_ROWS_MAX).contains(wanted));
        for count in first.into_iter().chain([FAST_ROWS_MAX + 1]) {
            let ((stored, is_complete), mut counts) = (fetch.rows(count).await?, Counts::default());
            require(is_complete || first.is_some())?;
            let result = pipeline.run(decode(&decoder, &stored, &mut counts)?)?;
            if is_complete || Some(result.len()) == self.limit {
                run.reading.count(counts.rows as u64, counts.rows as u64, counts.misfits);
                return Ok(result);
            }
        }
        Err(gives_up())
    }
}

enum Operator {
    Filter(Compiled),
    Project(Vec<Compiled>, SchemaRef),
    Sort(Vec<(Compiled, SortOptions)>),
    Limit { offset: usize, limit: usize },
}

/// The compiled operators of a chain, from the bottom.
struct Pipeline {
    operators: Vec<Operator>,
    /// An operator may repeat its constants for each row.
    constant_bytes: usize,
}

impl Pipeline {
    fn new<'a>(chain: &Chain<'a>, mut schema: &'a DFSchema) -> Result<Self> {
        let compile = |node: &&'a LogicalPlan| {
            Ok(match node {
                LogicalPlan::Filter(node) => Operator::Filter(condition(&node.predicate, schema)?),
                LogicalPlan::Projection(node) => {
                    let values = node.expr.iter().map(|expr| value(expr, schema)).collect::<Result<_>>()?;
                    schema = &node.schema;
                    Operator::Project(values, Arc::clone(schema.inner()))
                }
                LogicalPlan::Sort(node) => {
                    let key = |key: &SortExpr| {
                        Ok((value(&key.expr, schema)?, SortOptions::new(!key.asc, key.nulls_first)))
                    };
                    Operator::Sort(node.expr.iter().map(key).collect::<Result<_>>()?)
                }
                _ => Operator::Limit { offset: chain.offset, limit: chain.limit.unwrap_or(usize::MAX) },
            })
        };
        let operators = chain.nodes.iter().rev().map(compile).collect::<Result<_>>()?;
        let mut constant_bytes = 0;
        for node in &chain.nodes {
            apply_expressions(node, |expr| {
                constant_bytes += sizes::of_expr(expr);
                Ok(TreeNodeRecursion::Continue)
            })?;
        }
        Ok(Self { operators, constant_bytes })
    }

    fn run(&self, mut input: RecordBatch) -> Result<Vec<Row>> {
        require(self.constant_bytes * input.num_rows() <= FAST_MEMORY_BYTES)?;
        for operator in &self.operators {
            if input.num_rows() == 0 {
                return Ok(Vec::new());
            }
            input = operator.apply(&input)?;
            require(sizes::of_rows(input.columns(), 0..input.num_rows()) <= 2 * INLINE_VALUE_BYTES)?;
        }
        rows(input.columns(), input.num_rows())
    }
}

impl Operator {
    fn apply(&self, input: &RecordBatch) -> Result<RecordBatch> {
        let count = input.num_rows();
        match self {
            Self::Filter(condition) => Ok(batch_filter(input, condition)?),
            Self::Project(values, schema) => {
                batch(schema, values.iter().map(|expr| evaluate(expr, input)).collect::<Result<_>>()?, count)
            }
            Self::Sort(keys) => {
                let column = |(key, options): &(Compiled, SortOptions)| {
                    Ok(SortColumn { values: evaluate(key, input)?, options: Some(*options) })
                };
                let columns: Vec<_> = keys.iter().map(column).collect::<Result<_>>()?;
                Ok(take_record_batch(input, &lexsort_to_indices(&columns, None)?)?)
            }
            &Self::Limit { offset, limit } => {
                Ok(input.slice(offset.min(count), limit.min(count.saturating_sub(offset))))
            }
        }
    }
}
