//! The table of a scan in a logical plan. The client, the timestamp and the transaction come when the plan runs.

use crate::catalog::layout::HIDDEN;
use crate::catalog::table::Table;
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::logical_expr::{TableScan, TableSource};
use std::sync::Arc;

#[derive(Clone, Debug)]
pub(crate) struct Source {
    /// The name that was resolved to the table.
    pub(crate) name: String,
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
