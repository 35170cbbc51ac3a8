//! Changes of a row.

use crate::codec::bytes;
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;

/// The time of a new cell, in microseconds since 1970.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Time {
    /// The present time of the leader.
    Server,
    /// This time. A table of milliseconds refuses one between them.
    Exact(i64),
    /// This time. A table of milliseconds rounds it down.
    About(i64),
}

/// One change. The mutations of a write run in order, and take effect together.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Mutation {
    /// Writes a cell. It replaces one of the same column and time.
    Set {
        /// Its family.
        family: String,
        /// Its qualifier.
        qualifier: Bytes,
        /// Its time.
        time: Time,
        /// Its value.
        value: Bytes,
    },
    /// Combines a number with a cell of an aggregate family.
    Aggregate {
        /// Its family.
        family: String,
        /// Its qualifier.
        qualifier: Bytes,
        /// Its time.
        time: Time,
        /// The number.
        input: i64,
    },
    /// Deletes the cells of a column within a range of times.
    DeleteColumn {
        /// Its family.
        family: String,
        /// Its qualifier.
        qualifier: Bytes,
        /// The first time.
        from_us: i64,
        /// The time after the last; none for no end.
        to_us: Option<i64>,
    },
    /// Deletes the row's cells of a family.
    DeleteFamily(String),
    /// Deletes all cells of the row.
    DeleteRow,
}

impl Mutation {
    /// Writes a cell at the leader's time.
    pub fn set(family: impl Into<String>, qualifier: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        Self::Set {
            family: family.into(),
            qualifier: qualifier.into(),
            time: Time::Server,
            value: value.into(),
        }
    }

    /// Deletes all cells of a column.
    pub fn delete(family: impl Into<String>, qualifier: impl Into<Bytes>) -> Self {
        Self::DeleteColumn { family: family.into(), qualifier: qualifier.into(), from_us: 0, to_us: None }
    }
}

/// Makes a new cell from the newest one of a column.
#[derive(Clone, PartialEq, Eq, Debug, BorshSerialize, BorshDeserialize)]
#[non_exhaustive]
pub enum Modify {
    /// Appends bytes. A missing cell counts as empty.
    Append {
        /// Its family.
        family: String,
        /// Its qualifier.
        qualifier: Bytes,
        /// The bytes.
        #[borsh(deserialize_with = "bytes")]
        value: Bytes,
    },
    /// Adds to a signed number of eight bytes, big-endian. An overflow is refused, and a missing cell counts as 0.
    Increment {
        /// Its family.
        family: String,
        /// Its qualifier.
        qualifier: Bytes,
        /// What to add.
        amount: i64,
    },
}
