//! The results of reads: values, cells and rows. `calls/row.rs` makes them of responses.

use bytes::Bytes;
use ebla_kernel::hlc::Hlc;

/// What a row holds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Value {
    /// Bytes, as they were set.
    Bytes(Bytes),
    /// A counter.
    Counter(i64),
}

impl Value {
    /// The bytes of the value; a counter gives its eight bytes, big-endian.
    #[must_use]
    pub fn into_bytes(self) -> Bytes {
        match self {
            Self::Bytes(bytes) => bytes,
            Self::Counter(value) => Bytes::copy_from_slice(&value.to_be_bytes()),
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Bytes(bytes) => bytes.len(),
            Self::Counter(_) => size_of::<i64>(),
        }
    }
}

/// A value and when it was written.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Cell {
    /// What the row holds.
    pub value: Value,
    /// When it was written.
    pub ts: Hlc,
    /// When it expires, milliseconds since 1970. A row that a transaction has set gets its expiry with the commit.
    pub expires_ms: Option<u64>,
}

/// A row of a scan. Key and value are parts of the message that brought them, and keep all of it in memory:
/// copy what you keep for long.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Row {
    /// Its key.
    pub key: Bytes,
    /// What it holds; empty bytes when the scan asked for keys only.
    pub value: Value,
    /// When it was written.
    pub ts: Hlc,
    /// When it expires, milliseconds since 1970; none also when the scan asked for keys only.
    pub expires_ms: Option<u64>,
}
