//! Filters, as programs build them. They have the meaning of Bigtable's `RowFilter`.

use crate::codec::nested;
use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;

/// Makes cells from the cells of a row. Patterns have RE2's syntax, work on bytes, and match the whole text. Ranges
/// include their start and exclude their end.
#[derive(Clone, PartialEq, Debug, Default, BorshSerialize, BorshDeserialize)]
#[non_exhaustive]
pub enum Filter {
    /// All cells.
    #[default]
    Pass,
    /// No cell.
    Block,
    /// Each filter gets the output of the one before it.
    Chain(#[borsh(deserialize_with = "nested")] Vec<Filter>),
    /// The outputs of all filters, in the order of cells. A cell can occur several times.
    Interleave(#[borsh(deserialize_with = "nested")] Vec<Filter>),
    /// The second filter if the first one gives any cell of the row, and otherwise the third.
    Condition(#[borsh(deserialize_with = "nested")] Box<[Filter; 3]>),
    /// Puts cells straight into the result, past all later filters. It must not be part of a condition.
    Sink,
    /// Rows whose key matches.
    RowKey(Bytes),
    /// Each row with this probability, which lies between 0 and 1.
    Sample(f64),
    /// Cells whose family matches.
    Family(String),
    /// Cells whose qualifier matches.
    Qualifier(Bytes),
    /// Cells of a family within a range of qualifiers.
    Columns {
        /// The family.
        family: String,
        /// The first qualifier.
        from: Bytes,
        /// The qualifier after the last; none for no end.
        to: Option<Bytes>,
    },
    /// Cells within a range of times.
    Times {
        /// The first time.
        from_us: i64,
        /// The time after the last; none for no end.
        to_us: Option<i64>,
    },
    /// Cells whose value matches.
    Value(Bytes),
    /// Cells within a range of values.
    Values {
        /// The first value.
        from: Bytes,
        /// The value after the last; none for no end.
        to: Option<Bytes>,
    },
    /// Cells whose value is as long as this mask and has all its bits.
    Bits(Bytes),
    /// All but the first so many cells of each row.
    SkipCells(u32),
    /// The first so many cells of each row.
    CellsPerRow(u32),
    /// The newest so many cells of each column.
    CellsPerColumn(u32),
    /// Empties each value.
    StripValue,
    /// Attaches a label of up to 15 lower-case letters, digits and `-`. A cell gets at most one.
    Label(String),
}

impl Filter {
    /// The cells of one column.
    pub fn column(family: impl Into<String>, qualifier: impl Into<Bytes>) -> Self {
        let from = qualifier.into();
        Self::Columns { family: family.into(), to: Some(ebla_kernel::key::successor(&from)), from }
    }

    /// The cells of one family.
    pub fn family(family: impl Into<String>) -> Self {
        Self::Columns { family: family.into(), from: Bytes::new(), to: None }
    }

    /// Checks what would keep it from being encoded. The leader checks the rest.
    pub(crate) fn is_encodable(&self, depth_left: usize) -> bool {
        let all =
            |parts: &[Self]| depth_left > 0 && parts.iter().all(|part| part.is_encodable(depth_left - 1));
        match self {
            Self::Chain(parts) | Self::Interleave(parts) => all(parts),
            Self::Condition(parts) => all(&parts[..]),
            Self::Sample(probability) => !probability.is_nan(),
            _ => true,
        }
    }
}
