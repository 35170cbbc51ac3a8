//! A table and its scan as DataFusion sees them.

use super::ranges::key_ranges;
use super::{Reading, Scan};
use crate::fragment::decoder::HIDDEN;
use crate::fragment::{Fragment, Term};
use crate::table::Table;
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::stats::Precision;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result, Statistics};
use datafusion::datasource::source_as_provider;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableScan, TableType};
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties, StatisticsArgs,
};
use futures::TryStreamExt as _;
use futures::future::{BoxFuture, ready};
use std::any::Any;
use std::fmt;
use std::sync::Arc;

/// A filter is assumed to keep one in so many rows. The estimate chooses the side of a join that is held in memory.
const SELECTIVITY: usize = 5;

/// Ranges that `EXPLAIN` shows.
const RANGES_SHOWN: usize = 4;

#[derive(Clone, Debug)]
pub(crate) struct Source {
    pub(crate) table: Arc<Table>,
    pub(crate) reading: Arc<Reading>,
    pub(crate) schema: SchemaRef,
    /// The scan, if `pushdown.rs` has already decided it.
    pub(crate) decided: Option<Scan>,
}

impl Source {
    pub(crate) fn new(table: Arc<Table>, reading: Arc<Reading>, shows_hidden: bool) -> Self {
        let columns =
            table.columns.iter().filter(|column| shows_hidden || !HIDDEN.contains(&column.name.as_str()));
        let schema = Arc::new(Schema::new(columns.map(|column| table.field(column)).collect::<Vec<_>>()));
        Self { table, reading, schema, decided: None }
    }

    /// The source of a node that scans a table of rows.
    pub(crate) fn of_rows(node: &TableScan) -> Option<Arc<Self>> {
        let provider: Arc<dyn Any + Send + Sync> = source_as_provider(&node.source).ok()?;
        provider.downcast::<Self>().ok().filter(|source| source.table.has_rows() && source.decided.is_none())
    }

    fn pushed(&self, filter: &Expr) -> Option<Term> {
        Term::of(filter).filter(|_| self.table.has_rows() && self.reading.pushes_down)
    }

    pub(crate) fn plain_scan(
        &self,
        projection: Option<&[usize]>,
        conditions: &[Expr],
        limit: Option<usize>,
    ) -> Result<Scan> {
        let output =
            projection.map_or(Ok(self.schema()), |places| self.schema.project(places).map(Arc::new))?;
        let filters: Vec<_> = conditions.iter().filter_map(|condition| self.pushed(condition)).collect();
        let fragment = Fragment {
            revision: self.table.schema.as_ref().map_or(0, |schema| schema.revision()),
            columns: output.fields().iter().map(|field| Term::Column(field.name().clone())).collect(),
            limit: limit.filter(|_| filters.len() == conditions.len()),
            filters,
            ..Fragment::default()
        };
        let (table, reading) = (Arc::clone(&self.table), Arc::clone(&self.reading));
        let conditions = if reading.pushes_down { conditions.to_vec() } else { Vec::new() };
        Ok(Scan { table, reading, conditions, fragment, is_reverse: false, output })
    }
}

impl TableProvider for Source {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Result<Vec<TableProviderFilterPushDown>> {
        use TableProviderFilterPushDown::{Exact, Inexact};
        Ok(filters.iter().map(|filter| if self.pushed(filter).is_some() { Exact } else { Inexact }).collect())
    }

    /// Without `async_trait`, whose bodies take seconds to compile here.
    fn scan<'a: 'f, 'b: 'f, 'c: 'f, 'd: 'f, 'f>(
        &'a self,
        _: &'b dyn Session,
        projection: Option<&'c [usize]>,
        filters: &'d [Expr],
        limit: Option<usize>,
    ) -> BoxFuture<'f, Result<Arc<dyn ExecutionPlan>>> {
        Box::pin(ready(
            self.decided
                .clone()
                .map_or_else(|| self.plain_scan(projection, filters, limit), Ok)
                .map(ScanExec::of),
        ))
    }
}

#[derive(Debug)]
struct ScanExec {
    scan: Arc<Scan>,
    properties: Arc<PlanProperties>,
}

impl ScanExec {
    fn of(scan: Scan) -> Arc<dyn ExecutionPlan> {
        let (columns, one) =
            (EquivalenceProperties::new(Arc::clone(&scan.output)), Partitioning::UnknownPartitioning(1));
        let properties =
            Arc::new(PlanProperties::new(columns, one, EmissionType::Incremental, Boundedness::Bounded));
        Arc::new(Self { scan: Arc::new(scan), properties })
    }
}

impl DisplayAs for ScanExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Scan { table, conditions, fragment, is_reverse, .. } = &*self.scan;
        write!(f, "TabletScan: table={}{}", table.name, if *is_reverse { ", reverse" } else { "" })?;
        let text = |term: &Term| term.expr().map(|expr| expr.human_display().to_string()).unwrap_or_default();
        let ranges = if table.has_rows() { key_ranges(table, conditions) } else { Vec::new() };
        let more = (ranges.len() > RANGES_SHOWN).then(|| "...".to_owned());
        let parts: [(_, Vec<_>); 6] = [
            ("ranges", ranges.iter().take(RANGES_SHOWN).map(ToString::to_string).chain(more).collect()),
            ("filters", fragment.filters.iter().map(text).collect()),
            ("columns", fragment.columns.iter().map(text).collect()),
            (
                "partial",
                fragment
                    .aggregates
                    .iter()
                    .flatten()
                    .map(|(name, term)| format!("{name}({})", text(term)))
                    .collect(),
            ),
            ("top", fragment.order.iter().map(|order| text(&order.by)).collect()),
            ("limit", fragment.limit.iter().map(ToString::to_string).collect()),
        ];
        parts
            .iter()
            .filter(|(_, items)| !items.is_empty())
            .try_for_each(|(name, items)| write!(f, ", {name}=[{}]", items.join(", ")))
    }
}

impl ExecutionPlan for ScanExec {
    fn name(&self) -> &str {
        "TabletScan"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        Vec::new()
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, _: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn execute(&self, _: usize, _: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let scan = Arc::clone(&self.scan);
        let batches =
            if scan.table.has_rows() { super::rows::batches(scan) } else { super::shapes::batches(scan) };
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches.err_into())))
    }

    fn statistics_from_inputs(&self, _: &[Arc<Statistics>], _: &StatisticsArgs) -> Result<Arc<Statistics>> {
        let divisor = if self.scan.fragment.filters.is_empty() { 1 } else { SELECTIVITY };
        let rows = self
            .scan
            .table
            .rows_estimate
            .map_or(Precision::Absent, |rows| Precision::Inexact(1 + rows / divisor));
        Ok(Arc::new(Statistics::new_unknown(&self.scan.output).with_num_rows(rows)))
    }
}
