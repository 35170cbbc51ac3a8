//! Fragments: the part of a query that runs where the rows are.
//!
//! A fragment is a pure function of some rows. A call returns its output together with the key at which to continue,
//! so each row counts once, through retries, splits and failovers. If a leader cannot run a fragment, the worker
//! fetches the rows and runs the same code.
//!
//! | File | What it holds |
//! |---|---|
//! | `term.rs`, `routine.rs` | the expressions that a fragment may contain; listed functions among them |
//! | `decoder.rs` | rows as Arrow batches |
//! | `program.rs`, `reducer.rs` | filters and computes; groups or sorts |

pub(crate) mod decoder;
mod program;
mod reducer;
mod routine;
mod term;

pub(crate) use program::Program;
pub(crate) use reducer::Reducer;
pub(crate) use term::Term;

use crate::catalog::layout::Layout;
use crate::error::{Cause, Failure, Result};
use crate::expr::aggregates::Partial;
use crate::governor::memory::Account;
use crate::governor::{Activity, Until};
use crate::limits::{
    BATCH_ROWS, FRAGMENT_BYTES_MAX, FRAGMENT_HELD_BYTES, FRAGMENT_HELD_BYTES_MAX, FRAGMENT_OPERATIONS_MAX,
    FRAGMENT_PAGE_TIME, FRAGMENT_WORK_BYTES_MAX,
};
use bytes::Bytes;
use datafusion::arrow::ipc::writer::StreamWriter;
use decoder::{Counts, Records, points};
use ebla_client::{Reason, v1};
use ebla_proto::error::ApiError;
use ebla_proto::hooks::{Input, OpenFunction, ScanFunction};
use ebla_schema::Schema;
use serde::{Deserialize, Serialize};
use std::any::Any;
use std::sync::Arc;
use std::time::Instant;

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
            reducer: Reducer::default(),
            left: fragment.first_rows(),
            held_bytes: 0,
            counts: Counts::default(),
            next: Bytes::new(),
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
    pub(crate) layout: Layout,
    pub(crate) filters: Vec<Term>,
    /// The columns of its output, or the keys of its groups.
    pub(crate) columns: Vec<Term>,
    /// Functions and their arguments; none if rows are not grouped.
    pub(crate) aggregates: Option<Vec<(Partial, Term)>>,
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
    reducer: Reducer,
    /// The input of the reducer, which bounds its memory.
    held_bytes: usize,
    counts: Counts,
    /// The row at which a wide table continues.
    next: Bytes,
}

impl Call {
    fn add_page(&mut self, input: Input<'_>) -> Result<(), ApiError> {
        match input {
            Input::Rows(rows) => self.add(Records::Stored(rows)),
            Input::Points(runs) => {
                points(runs, BATCH_ROWS).try_for_each(|points| self.add(Records::Points(&points)))
            }
            Input::Answer(page) => {
                let (rows, next) = ebla_wide::whole_rows(page)?;
                if next.as_ref().is_some_and(Bytes::is_empty) {
                    return Err(too_large());
                }
                self.next = next.unwrap_or_default();
                rows.chunks(BATCH_ROWS).try_for_each(|rows| self.add(Records::Wide(rows)))
            }
            _ => Err(crate::error::unsupported("this input of a fragment").into()),
        }
    }

    fn add(&mut self, records: Records<'_>) -> Result<(), ApiError> {
        if self.left == Some(0) {
            return Ok(());
        }
        if self.operations * records.bytes() > FRAGMENT_WORK_BYTES_MAX
            || self.held_bytes > FRAGMENT_HELD_BYTES_MAX
        {
            return Err(too_large());
        }
        let mut batch = self.program.compute(records, &mut self.counts).map_err(at_leader)?;
        if let Some(left) = &mut self.left {
            batch = batch.slice(0, batch.num_rows().min(*left));
            *left -= batch.num_rows();
        }
        self.held_bytes += batch.get_array_memory_size();
        self.reducer.push(&self.program.fragment, batch).map_err(at_leader)
    }
}

/// Beyond the budget of time or memory, the worker runs the fragment within the limits of its statement.
fn at_leader(failure: Failure) -> ApiError {
    let is_beyond = failure.error.reason() == Reason::TimedOut || failure.is(Cause::OutOfMemory);
    if is_beyond { too_large() } else { failure.into() }
}

fn too_large() -> ApiError {
    ApiError::new(Reason::ConditionFailed, "the rows are too large for this fragment: scan them")
}

impl ScanFunction for Call {
    fn rows_wanted(&self) -> usize {
        match self.left {
            _ if self.held_bytes >= FRAGMENT_HELD_BYTES => 0,
            Some(0) => 0,
            // Pages double while the filters drop rows.
            Some(left) => left.max(self.counts.rows),
            None => usize::MAX,
        }
    }

    /// The statement's interrupt does not reach a leader, so each page has a budget of its own.
    fn take(&mut self, input: Input<'_>) -> Result<(), ApiError> {
        let deadline = Until::Deadline(Instant::now() + FRAGMENT_PAGE_TIME);
        Activity::new(deadline, Account::standalone()).enter(|| self.add_page(input))
    }

    fn finish(self: Box<Self>) -> Result<v1::RunResponse, ApiError> {
        let batches = futures::executor::block_on(self.reducer.finish(&self.program.fragment))?;
        let encode = || {
            let Some(first) = batches.first() else { return Ok(Vec::new()) };
            let bytes = batches.iter().map(|batch| batch.get_array_memory_size()).sum();
            let mut writer = StreamWriter::try_new(Vec::with_capacity(bytes), first.schema_ref())?;
            batches.iter().try_for_each(|batch| writer.write(batch))?;
            writer.into_inner()
        };
        Ok(v1::RunResponse {
            output: encode().map_err(Failure::from)?.into(),
            next: self.next,
            rows_read: self.counts.rows as u64,
            misfits: self.counts.misfits,
            ..Default::default()
        })
    }
}
