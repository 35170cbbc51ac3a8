//! Turns the scans of a logical plan into operators that read for one statement.

use super::joined::narrowed;
use super::{AnyOrder, Reading, Scan};
use crate::bind::source::Source;
use crate::plan::access::ranges::key_ranges;
use crate::plan::extensions::{Storage, one_partition};
use crate::plan::fragment::{Fragment, Term};
use crate::plan::optimizer::estimates::{rows_in_ranges, table_rows};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::config::ConfigOptions;
use datafusion::common::stats::Precision;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{Result, Statistics, internal_err};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::expr_rewriter::unnormalize_cols;
use datafusion::logical_expr::{TableScan, TableSource};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::filter_pushdown::{
    ChildPushdownResult, FilterPushdownPhase, FilterPushdownPropagation,
};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, StatisticsArgs, apply_expression_roots,
};
use futures::future::lazy;
use futures::{FutureExt as _, TryStreamExt as _};
use std::fmt;
use std::sync::Arc;

/// A filter is assumed to keep one in so many rows.
const SELECTIVITY: usize = 5;

/// Ranges that `EXPLAIN` shows.
const RANGES_SHOWN: usize = 4;

/// Replaces the [`Source`] of a node whose scan `pushdown.rs` has decided.
pub(crate) struct Decided {
    pub(crate) scan: Scan,
    pub(crate) schema: SchemaRef,
}

impl TableSource for Decided {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }
}

impl Scan {
    /// Reads the columns of a node, with its conditions and its limit. None unless it has a [`Source`].
    pub(crate) fn of(node: &TableScan, reading: &Arc<Reading>) -> Option<Self> {
        let Source { table, schema, takes_filters, .. } = Source::of(node)?;
        let output = match &node.projection {
            Some(places) => Arc::new(schema.project(places).ok()?),
            None => Arc::clone(schema),
        };
        let filters: Vec<_> = node.filters.iter().filter(|_| *takes_filters).filter_map(Term::of).collect();
        let fragment = Fragment {
            revision: table.schema_version(),
            columns: output.fields().iter().map(|field| Term::Column(field.name().clone())).collect(),
            limit: node.fetch.filter(|_| filters.len() == node.filters.len()),
            layout: table.layout.clone(),
            filters,
            ..Fragment::default()
        };
        let (table, reading) = (Arc::clone(table), Arc::clone(reading));
        let conditions = if reading.pushes_down { node.filters.clone() } else { Vec::new() };
        Some(Self { table, reading, conditions, fragment, is_reverse: false, top: None, output })
    }
}

impl Storage for Reading {
    fn plan_scan(self: Arc<Self>, node: TableScan) -> Result<Arc<dyn ExecutionPlan>> {
        let node = TableScan { filters: unnormalize_cols(node.filters), ..node };
        let decided = node.source.as_ref().downcast_ref::<Decided>().map(|it| it.scan.clone());
        let Some(scan) = decided.or_else(|| Scan::of(&node, &self)) else {
            return internal_err!("a scan has no table");
        };
        let (properties, rows_estimate) = (one_partition(Arc::clone(&scan.output), None), estimate(&scan));
        Ok(Arc::new(ScanExec { scan: Arc::new(scan), properties, rows_estimate, joined: Vec::new() }))
    }

    fn rows_read(&self) -> u64 {
        self.summary().rows_read
    }
}

#[derive(Clone, Debug)]
struct ScanExec {
    scan: Arc<Scan>,
    properties: Arc<PlanProperties>,
    rows_estimate: usize,
    /// The dynamic filters of joins above it.
    joined: Vec<Arc<dyn PhysicalExpr>>,
}

/// The rows of a scan, roughly.
fn estimate(Scan { table, conditions, fragment, .. }: &Scan) -> usize {
    let kept = table_rows(table) / if fragment.filters.is_empty() { 1 } else { SELECTIVITY };
    1 + rows_in_ranges(table, conditions).map_or(kept, |named| named.min(kept))
}

impl DisplayAs for ScanExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Scan { table, conditions, fragment, is_reverse, .. } = &*self.scan;
        write!(f, "TabletScan: table={}{}", table.title(), if *is_reverse { ", reverse" } else { "" })?;
        let entries = super::entries::choice(&self.scan).map(|constraint| constraint.name.clone());
        let index = entries.or_else(|| Some(super::indexed::choices(&self.scan).first()?.feed.name()));
        index.iter().try_for_each(|index| write!(f, ", index={index}"))?;
        f.write_str(if self.joined.is_empty() { "" } else { ", narrowed by join" })?;
        let text = |term: &Term| term.expr().map(|expr| expr.human_display().to_string()).unwrap_or_default();
        let ranges = if table.has_keys() { key_ranges(table, conditions) } else { Vec::new() };
        let more = (ranges.len() > RANGES_SHOWN).then(|| "...".to_owned());
        let aggregates = fragment.aggregates.iter().flatten();
        let parts: [(_, Vec<_>); 6] = [
            ("ranges", ranges.iter().take(RANGES_SHOWN).map(ToString::to_string).chain(more).collect()),
            ("filters", fragment.filters.iter().map(text).collect()),
            ("columns", fragment.columns.iter().map(text).collect()),
            ("partial", aggregates.map(|(name, term)| format!("{name}({})", text(term))).collect()),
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
        visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        apply_expression_roots(&self.joined, visit)
    }

    fn handle_child_pushdown_result(
        &self,
        phase: FilterPushdownPhase,
        offered: ChildPushdownResult,
        _: &ConfigOptions,
    ) -> Result<FilterPushdownPropagation<Arc<dyn ExecutionPlan>>> {
        let Scan { table, reading, fragment, .. } = &*self.scan;
        let joined = offered.parent_filters.iter().map(|parent| Arc::clone(&parent.filter)).collect();
        let mut result = FilterPushdownPropagation::all_unsupported(offered);
        if phase == FilterPushdownPhase::Post
            && reading.pushes_down
            && table.runs_fragments()
            && fragment.limit.is_none()
            && self.scan.top.is_none()
        {
            result.updated_node = Some(Arc::new(Self { joined, ..self.clone() }) as _);
        }
        Ok(result)
    }

    fn with_new_children(self: Arc<Self>, _: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn execute(&self, _: usize, task: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let (Self { scan, joined, .. }, keeps_order) =
            (self.clone(), task.session_config().get_extension::<AnyOrder>().is_none());
        let batches =
            lazy(move |_| super::rows::batches(narrowed(scan, &joined), keeps_order)).flatten_stream();
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches.err_into())))
    }

    fn statistics_from_inputs(&self, _: &[Arc<Statistics>], _: &StatisticsArgs) -> Result<Arc<Statistics>> {
        let rows = Precision::Inexact(self.rows_estimate);
        Ok(Arc::new(Statistics::new_unknown(&self.scan.output).with_num_rows(rows)))
    }
}
