//! The table of a scan in a logical plan. The client, the timestamp and the transaction come when the plan runs.

use crate::catalog::layout::HIDDEN;
use crate::catalog::table::{Content, Table};
use crate::error::Result;
use crate::traversal::transform_up_with_subqueries;
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::common::TableReference;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::{LogicalPlan, TableScan, TableSource};
use datafusion::sql::sqlparser::tokenizer::Location;
use std::sync::Arc;

/// Rows that exist only when the statement runs. Their scan has its columns, and gets the rows from [`fill`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Slot {
    /// The result of the locking query whose text begins here. All uses of a common table share it.
    Locked(Location),
    /// That of a volatile subquery.
    Subquery(usize),
    /// That of an earlier part of a statement with writes in `WITH`.
    Part(usize),
    /// A row without columns for each value of a default.
    Defaulted,
    /// The rows that `ON CONFLICT` has met, and the proposed ones under the same keys.
    Existing,
    Excluded,
    /// The rows that `RETURNING` reads.
    Written,
}

impl Slot {
    pub(super) fn of(node: &LogicalPlan) -> Option<Self> {
        if let LogicalPlan::TableScan(scan) = node { Source::of(scan)?.slot } else { None }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Source {
    pub(crate) slot: Option<Slot>,
    pub(crate) table: Arc<Table>,
    pub(crate) schema: SchemaRef,
    /// Whether its fragment may apply conditions. The table and `ebla.pushdown` decide that.
    pub(crate) takes_filters: bool,
}

impl Source {
    pub(crate) fn schema_of(table: &Table, shows_hidden: bool) -> SchemaRef {
        let columns =
            table.columns.iter().filter(|column| shows_hidden || !HIDDEN.contains(&column.name.as_str()));
        Arc::new(Schema::new(columns.map(|column| table.layout.field(column)).collect::<Vec<_>>()))
    }

    /// None for a work table, and once a partial aggregate or a sort has decided the scan.
    pub(crate) fn of(node: &TableScan) -> Option<&Self> {
        node.source.as_ref().downcast_ref()
    }

    /// The source of a node that can still take a fragment.
    pub(crate) fn undecided(node: &TableScan) -> Option<&Self> {
        Self::of(node).filter(|source| source.table.runs_fragments())
    }
}

impl TableSource for Source {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }
}

/// Gives some scans their rows. `rows_of` takes the qualifier and the slot of each.
pub(crate) fn fill(
    plan: LogicalPlan,
    rows_of: impl Fn(&TableReference, Option<Slot>) -> Option<Content>,
) -> Result<LogicalPlan> {
    let filled = transform_up_with_subqueries(plan, |mut node| {
        if let LogicalPlan::TableScan(scan) = &mut node
            && let Some(source) = Source::of(scan)
            && let Some(content) = rows_of(&scan.table_name, source.slot)
        {
            let rows_estimate = match &content {
                Content::Given(rows) => Some(rows.len()),
                Content::Listed(rows) => Some(rows.len()),
                Content::Tablets | Content::Groups(..) | Content::Hits(_) => None,
            };
            let table = Arc::new(Table { content, rows_estimate, ..(*source.table).clone() });
            scan.source = Arc::new(Source { table, ..source.clone() });
            return Ok(Transformed::yes(node));
        }
        Ok(Transformed::no(node))
    });
    Ok(filled?.data)
}
