//! What a scan reads, in which order, and within which limits. It is plain data, which scans share with their caches.

use bytes::Bytes;
use ebla_kernel::hlc::Hlc;
use ebla_kernel::ids::TableId;
use ebla_kernel::key::successor;
use ebla_kernel::range::KeyRange;

/// In which order a scan gives its rows.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Order {
    /// By rising keys.
    #[default]
    Forward,
    /// By falling keys.
    Reverse,
}

impl Order {
    /// The part of `range` that is left when a page has ended with `next`.
    pub fn rest(self, range: &KeyRange, next: &Bytes) -> Option<KeyRange> {
        let rest = match self {
            Self::Forward => KeyRange::new(next.clone(), None),
            Self::Reverse => KeyRange::new(Bytes::new(), Some(next.clone())),
        };
        range.intersect(&rest.ok()?)
    }

    /// The part of `range` that a scan reads after `other`.
    pub(super) fn after(self, range: &KeyRange, other: &KeyRange) -> Option<KeyRange> {
        self.rest(range, if self == Self::Forward { other.end()? } else { other.start() })
    }

    /// The part that it reads before `other`.
    pub(super) fn before(self, range: &KeyRange, other: &KeyRange) -> Option<KeyRange> {
        match self {
            Self::Forward => Self::Reverse.after(range, other),
            Self::Reverse => Self::Forward.after(range, other),
        }
    }

    /// The part that begins with the row `key`.
    pub(super) fn starting_at(self, range: &KeyRange, key: Bytes) -> Option<KeyRange> {
        self.rest(range, &if self == Self::Forward { key } else { successor(&key) })
    }
}

/// The parts of each row that a scan gives.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Projection {
    /// Key, timestamp and body.
    #[default]
    Rows,
    /// Key and timestamp.
    Keys,
    /// Only how many there are.
    Count,
}

/// Where a page ends. Each is reached, not passed, but for the last row's bytes; a page
/// looks at one row at least.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PageLimits {
    /// Visible rows.
    pub rows_max: usize,
    /// Bytes of keys and values that were read for the page.
    pub bytes_max: usize,
    /// Stored versions looked at.
    pub work_max: usize,
}

/// The range and the limits to read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ScanSpec {
    /// The table.
    pub table: TableId,
    /// The rows.
    pub range: KeyRange,
    /// The timestamp of the read.
    pub at: Hlc,
    /// The order of the rows.
    pub order: Order,
    /// What of each row to give.
    pub projection: Projection,
    /// Whether to leave out hidden rows and the entries of constraints.
    pub skips_hidden: bool,
}

impl ScanSpec {
    /// The rest to read when a page has ended with `next`; none when nothing is left.
    #[must_use]
    pub fn resume(&self, next: &Bytes) -> Option<Self> {
        self.order.rest(&self.range, next).map(|range| Self { range, ..self.clone() })
    }
}

/// What a read does with rows that only files have.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Files {
    /// It waits for them.
    Read,
    /// It fails with `Engine`.
    NotRead,
}

/// A version of a row.
#[derive(Clone, Copy)]
pub(super) struct Stored<'a> {
    /// The user's key; empty if it is not needed.
    pub(super) key: &'a [u8],
    pub(super) ts: Hlc,
    /// The stored value.
    pub(super) value: &'a [u8],
}
