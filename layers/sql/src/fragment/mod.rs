//! Fragments: the part of a query that runs where the rows are.
//!
//! A fragment is a pure function of some rows. A call returns its output together with the key at which to continue,
//! so each row counts once, through retries, splits and failovers. If a leader cannot run a fragment, the worker
//! fetches the rows and runs the same code.
//!
//! | File | What it holds |
//! |---|---|
//! | `term.rs` | the expressions that a fragment may contain |
//! | `decoder.rs` | rows as Arrow batches |
//! | `program.rs` | runs a fragment |

pub(crate) mod decoder;
mod program;
mod term;

pub(crate) use program::{Program, aggregate_function};
pub(crate) use term::Term;

use crate::error::{Failure, Result};
use crate::limits::{
    FRAGMENT_BYTES_MAX, FRAGMENT_HELD_BYTES, FRAGMENT_OPERATIONS_MAX, FRAGMENT_WORK_BYTES_MAX,
};
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::ipc::writer::StreamWriter;
use ebla_client::{Reason, v1};
use ebla_proto::error::ApiError;
use ebla_proto::hooks::{OpenFunction, ScanFunction};
use ebla_schema::Schema;
use serde::{Deserialize, Serialize};
use std::any::Any;
use std::sync::Arc;

/// What a tablet server needs to run fragments.
pub const FRAGMENTS: OpenFunction = |bytes, check| {
    let schema = check.and_then(|check| (check as Arc<dyn Any + Send + Sync>).downcast::<Schema>().ok());
    let open = || {
        let fragment: Fragment =
            serde_json::from_slice(Some(bytes).filter(|bytes| bytes.len() <= FRAGMENT_BYTES_MAX)?).ok()?;
        let is_current = fragment.revision == schema.as_ref().map_or(0, |schema| schema.revision());
        let operations = fragment.terms().map(|term| term.operations().max(1)).sum::<usize>();
        let program = (is_current && operations <= FRAGMENT_OPERATIONS_MAX)
            .then(|| Program::new(&fragment, schema))?
            .ok()?;
        Some(Call {
            operations,
            program,
            left: fragment.first_rows(),
            held: Vec::new(),
            held_bytes: 0,
            rows_read: 0,
            misfits: 0,
        })
    };
    let hint = "the fragment is too large, or made for another schema or release: scan the rows";
    Ok(Box::new(open().ok_or_else(|| ApiError::new(Reason::ConditionFailed, hint))?))
};

/// A fragment. It travels as JSON.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Fragment {
    /// That of the schema for which it was planned; 0 for none.
    pub(crate) revision: u64,
    pub(crate) filters: Vec<Term>,
    /// The columns of its output, or the keys of its groups.
    pub(crate) columns: Vec<Term>,
    /// Functions and their arguments; none if rows are not grouped.
    pub(crate) aggregates: Option<Vec<(String, Term)>>,
    /// Which rows the limit keeps; empty for the first ones.
    pub(crate) order: Vec<Order>,
    pub(crate) limit: Option<usize>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Order {
    pub(crate) by: Term,
    pub(crate) descending: bool,
    pub(crate) nulls_first: bool,
}

impl Fragment {
    /// What is computed for each row that passes the filters.
    fn computed(&self) -> impl Iterator<Item = &Term> {
        let arguments = self.aggregates.iter().flatten().map(|(_, argument)| argument);
        self.columns.iter().chain(arguments).chain(self.order.iter().map(|order| &order.by))
    }

    fn terms(&self) -> impl Iterator<Item = &Term> {
        self.filters.iter().chain(self.computed())
    }

    /// The rows after which the scan can end.
    pub(crate) fn first_rows(&self) -> Option<usize> {
        self.limit.filter(|_| self.order.is_empty())
    }
}

/// One call at a leader.
struct Call {
    operations: usize,
    program: Program,
    left: Option<usize>,
    held: Vec<RecordBatch>,
    held_bytes: usize,
    rows_read: usize,
    misfits: u64,
}

impl ScanFunction for Call {
    fn rows_wanted(&self) -> usize {
        match self.left {
            _ if self.held_bytes >= FRAGMENT_HELD_BYTES => 0,
            Some(0) => 0,
            // Pages double while the filters drop rows.
            Some(left) => left.max(self.rows_read),
            None => usize::MAX,
        }
    }

    fn take(&mut self, rows: &[v1::Row]) -> Result<(), ApiError> {
        if self.operations * rows.iter().map(|row| row.value.len()).sum::<usize>() > FRAGMENT_WORK_BYTES_MAX {
            return Err(ApiError::new(
                Reason::ConditionFailed,
                "the rows are too large for this fragment: scan them",
            ));
        }
        let mut batch = self.program.compute(rows, &mut self.misfits)?;
        if let Some(left) = &mut self.left {
            batch = batch.slice(0, batch.num_rows().min(*left));
            *left -= batch.num_rows();
        }
        self.rows_read += rows.len();
        self.held_bytes += batch.get_array_memory_size();
        self.held.push(batch);
        Ok(())
    }

    fn finish(self: Box<Self>) -> Result<v1::RunResponse, ApiError> {
        let batches = futures::executor::block_on(self.program.reduce(self.held))?;
        let encode = || {
            let Some(first) = batches.first() else { return Ok(Vec::new()) };
            let mut writer = StreamWriter::try_new(Vec::new(), first.schema_ref())?;
            batches.iter().try_for_each(|batch| writer.write(batch))?;
            writer.into_inner()
        };
        Ok(v1::RunResponse {
            output: encode().map_err(Failure::from)?.into(),
            misfits: self.misfits,
            ..Default::default()
        })
    }
}
