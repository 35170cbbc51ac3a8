//! Cells and rows as programs read them.

use crate::cells::Cells;
use bytes::Bytes;
use std::sync::Arc;

/// One version of one column.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Cell {
    /// The name of its family.
    pub family: Arc<str>,
    /// The name of its column within the family.
    pub qualifier: Bytes,
    /// Microseconds since 1970. The writer chooses it, and it is no timestamp of the cluster.
    pub time_us: i64,
    /// Its value.
    pub value: Bytes,
    /// What [`crate::Filter::Label`] has attached.
    pub label: Option<Arc<str>>,
}

/// A [`Cell`] that borrows from its row.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct CellRef<'a> {
    /// The name of its family.
    pub family: &'a str,
    /// The name of its column within the family.
    pub qualifier: &'a [u8],
    /// Microseconds since 1970.
    pub time_us: i64,
    /// Its value.
    pub value: &'a [u8],
    /// What [`crate::Filter::Label`] has attached.
    pub label: Option<&'a str>,
}

/// A row with at least one cell.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Row {
    /// Its key.
    pub key: Bytes,
    /// Its cells.
    pub cells: Cells,
}
