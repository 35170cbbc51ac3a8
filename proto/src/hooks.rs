//! Code that a program hands to its tablet servers: a check of each write, functions over scans, and services. The
//! servers know nothing of what it means.

use crate::access::Caller;
use crate::error::ApiError;
use crate::page::PlainRow;
use crate::v1;
use bytes::Bytes;
use ebla_kernel::constraint::Claim;
use ebla_kernel::definition::{Definition, Definitions};
use std::any::Any;
use std::fmt::Debug;
use std::sync::Arc;
use tonic::codegen::BoxFuture;

/// Kind and name of the definition that the values of a table must fit.
pub const SCHEMA: &str = "schema";

/// The schema among the definitions of a table.
#[must_use]
pub fn schema_of(definitions: &Definitions) -> Option<&Definition> {
    definitions.get(SCHEMA, SCHEMA)
}

/// Prepares the check of a table from its definition.
pub type OpenCheck = fn(&Definition) -> Result<Arc<dyn WriteCheck>, ApiError>;

/// Prepares the constraints of a table.
pub type OpenConstraints = fn(&v1::Table) -> Result<Arc<dyn Constraints>, ApiError>;

/// Prepares a function from the bytes of a caller, for a table that has this check.
pub type OpenFunction = fn(&[u8], Option<Arc<dyn WriteCheck>>) -> Result<Box<dyn ScanFunction>, ApiError>;

/// Runs edits at this server, with the rights of a caller.
pub type LocalEdits =
    Arc<dyn Fn(Caller, v1::EditRequest) -> BoxFuture<v1::EditResponse, ApiError> + Send + Sync>;

/// Prepares further services for the port of a server. The table of rights must have their calls.
pub type OpenServices = fn(LocalEdits) -> tonic::service::Routes;

/// The hooks of a server.
#[derive(Clone, Copy, Default, Debug)]
#[non_exhaustive]
pub struct Hooks {
    /// Without it, the server refuses writes to tables that have a schema.
    pub check: Option<OpenCheck>,
    /// Without it, the server refuses writes to tables that have constraints.
    pub constraints: Option<OpenConstraints>,
    /// Without it, callers fetch the rows and run their functions themselves.
    pub function: Option<OpenFunction>,
    /// Without them, only clients that send edits themselves can use a dialect.
    pub services: Option<OpenServices>,
}

/// Decides which values a table takes.
pub trait WriteCheck: Any + Debug + Send + Sync {
    /// Checks a row, or a message of a log, which has no key.
    ///
    /// # Errors
    /// `SCHEMA_MISMATCH`.
    fn check(&self, key: Option<&[u8]>, value: &[u8]) -> Result<(), ApiError>;
}

/// Says what the constraints of a table need for its rows.
pub trait Constraints: Debug + Send + Sync {
    /// The claims of each row.
    ///
    /// # Errors
    /// `CONSTRAINT_VIOLATED` if the rows `are_new`, and one of them fails a check.
    fn claims(&self, rows: &[v1::Row], are_new: bool) -> Result<Vec<Vec<Claim>>, ApiError>;

    /// For each foreign key to the table, a claim that covers all of its references.
    fn all_references(&self) -> Vec<Claim>;

    /// The error for a claim that does not hold. It quotes no value.
    fn violation(&self, claim: &Claim) -> ApiError;
}

/// What a function takes at once.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Input<'a> {
    /// A page of a scan.
    Rows(&'a [PlainRow<'a>]),
    /// Points of series.
    Points(&'a [v1::SeriesPoints]),
    /// The answer of a dialect to a read.
    Answer(&'a Bytes),
}

/// Turns rows into an output that is usually much smaller.
pub trait ScanFunction {
    /// How many rows it takes next, at most; 0 ends the scan.
    fn rows_wanted(&self) -> usize;

    /// Takes the next rows.
    ///
    /// # Errors
    /// When the function fails on one of them.
    fn take(&mut self, input: Input<'_>) -> Result<(), ApiError>;

    /// Its part of the response.
    ///
    /// # Errors
    /// When the function fails.
    fn finish(self: Box<Self>) -> Result<v1::RunResponse, ApiError>;
}

/// The function of a request that has none. It returns its first input.
#[derive(Default, Debug)]
pub struct Identity(Option<v1::RunResponse>);

impl ScanFunction for Identity {
    fn rows_wanted(&self) -> usize {
        if self.0.is_some() { 0 } else { usize::MAX }
    }

    fn take(&mut self, input: Input<'_>) -> Result<(), ApiError> {
        let owned = |&PlainRow { key, value, ts, counter, expires_ms }: &PlainRow<'_>| {
            let [key, value] = [key, value].map(Bytes::copy_from_slice);
            v1::Row { key, value, ts, counter, expires_ms, value_bytes: 0 }
        };
        let response = self.0.get_or_insert_default();
        match input {
            Input::Rows(rows) => response.rows.extend(rows.iter().map(owned)),
            Input::Points(points) => response.points.extend_from_slice(points),
            Input::Answer(answer) => response.output.clone_from(answer),
        }
        Ok(())
    }

    fn finish(self: Box<Self>) -> Result<v1::RunResponse, ApiError> {
        Ok(self.0.unwrap_or_default())
    }
}
