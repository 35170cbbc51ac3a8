//! Edits as the client sends them, encoded by `borsh`. They are never stored.

use crate::filter::Filter;
use crate::key::Column;
use crate::mutation::{Modify, Mutation};
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use ebla_kernel::range::KeyRange;

#[derive(Clone, Debug, BorshSerialize, BorshDeserialize)]
pub(crate) enum Request {
    /// Answered by a page.
    Read(Read),
    /// Answered by nothing.
    Mutate { row: Bytes, mutations: Vec<Mutation>, token: Option<Bytes> },
    /// Answered by one byte: 1 if the predicate gave a cell.
    Check { row: Bytes, predicate: Filter, then: Vec<Mutation>, otherwise: Vec<Mutation> },
    /// Answered by a page with the new cells.
    Modify { row: Bytes, rules: Vec<Modify> },
    /// Deletes the rows of a range that lie in the tablet of its start. Answered as `Describe` is.
    DropRows { rows: KeyRange },
    /// Answered by a [`Tablet`]: the one of this row.
    Describe { row: Bytes },
}

#[derive(Clone, Debug, BorshSerialize, BorshDeserialize)]
pub(crate) struct Read {
    /// A stored key that finds the tablet.
    pub key: Bytes,
    /// Stored keys, in the order of the read.
    pub spans: Vec<KeyRange>,
    pub is_reversed: bool,
    pub filter: Filter,
    /// Chooses the rows of samples.
    pub seed: u64,
    pub rows_max: u64,
    /// Continues the first row of the first span.
    pub within: Option<Progress>,
}

/// How far a row was read. Each condition of the filter takes a pass over the row, and the result takes the last.
#[derive(Clone, PartialEq, Eq, Debug, Default, BorshSerialize, BorshDeserialize)]
pub(crate) struct Progress {
    /// The outcomes of the first conditions.
    pub decided: Vec<bool>,
    /// The cells that each limit and offset has seen in this pass.
    pub counts: Vec<u32>,
    /// Cells that this pass has seen of a packed row.
    pub cells: usize,
    /// Where it continues in a spilled row.
    pub next: Option<Bytes>,
    /// The column of its last cell, and how many versions of it were seen.
    pub column: Option<(Column, u32)>,
    /// Whether the result has a cell yet.
    pub has_cells: bool,
}

/// Where a page has ended.
#[derive(Clone, Debug, Default, BorshSerialize, BorshDeserialize)]
pub(crate) struct Next {
    /// So many spans were read to their end.
    pub spans_done: usize,
    /// What is left of the span after them; none if all of it is.
    pub rest: Option<KeyRange>,
    /// Its first row is read in part.
    pub within: Option<Progress>,
    /// A stored key nearer to the rest. A reverse read has come to a tablet that lies too low.
    pub elsewhere: Option<Bytes>,
    /// The last row that was read to its end, with or without a result.
    pub scanned: Option<Bytes>,
}

#[derive(Clone, Debug, BorshSerialize, BorshDeserialize)]
pub(crate) struct Tablet {
    /// The first row of the next tablet.
    pub end: Option<Bytes>,
    /// An estimate.
    pub bytes: u64,
}
