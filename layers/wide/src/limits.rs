//! Every bound of wide rows, with its reason.

/// Longest row key, as in Bigtable.
pub const ROW_KEY_BYTES_MAX: usize = 4 << 10;

/// Longest qualifier, as in Bigtable.
pub const QUALIFIER_BYTES_MAX: usize = 16 << 10;

/// Longest value of a cell: what the core stores in one row.
pub const VALUE_BYTES_MAX: usize = ebla_kernel::edit::limits::STORED_VALUE_BYTES_MAX;

/// Most mutations in one write, as in Bigtable.
pub const MUTATIONS_MAX: usize = 100_000;

/// Longest name of a family, as in Bigtable.
pub const FAMILY_NAME_BYTES_MAX: usize = 64;

/// Most families of a table, as in Bigtable.
pub const FAMILIES_MAX: usize = 100;

/// Most parts of a rule for garbage. Bigtable allows 500 bytes, which hold about as many.
pub const RULE_PARTS_MAX: usize = 100;

/// Levels of a filter or a rule, as in Bigtable. The bound also protects the stack.
pub const DEPTH_MAX: usize = 20;

/// Most parts of a filter. Bigtable's 20,480 bytes hold about as many.
pub const FILTER_PARTS_MAX: usize = 5_120;

/// Bytes of the text of all patterns of a filter, as Bigtable's limit for a filter.
pub const PATTERN_BYTES_MAX: usize = 20_480;

/// Memory of all automata of a filter. Compiling that much takes some milliseconds.
pub const PATTERN_MEMORY_BYTES_MAX: usize = 2 << 20;

/// Longest label, as in Bigtable.
pub const LABEL_BYTES_MAX: usize = 15;

/// Copies that a filter makes of one cell. Each interleave in a chain can multiply them.
pub const COPIES_OF_CELL_MAX: usize = 256;

/// Bytes of those copies. With the rest of a page they fit one message.
pub const COPIES_BYTES_MAX: usize = 16 << 20;

/// A scan with a limit of up to so many rows reads its first page before it asks other leaders for their time.
pub(crate) const SHORT_SCAN_ROWS: u64 = 256;

/// How long a row remembers an idempotency token, as in Bigtable.
pub const TOKEN_KEPT_MS: u64 = 15 * 60 * 1_000;

/// Ranges of rows in one read. The client sends further ones later.
pub(crate) const SPANS_MAX: usize = 512;

/// Ranges of columns among which a reader seeks. With more it reads from the first to the last.
pub(crate) const SEEKS_MAX: usize = 256;

/// Steps of all patterns on one cell or row key: about half a second. Eight patterns can read the longest value.
pub(crate) const CELL_WORK_MAX: usize = 1 << 23;

/// The same on a thread of the runtime: about a millisecond. Another thread repeats an edit that needs more.
pub(crate) const AT_ONCE_WORK_MAX: usize = 20_000;

/// Steps of all patterns on the names of the families: tens of milliseconds, while a filter is compiled.
pub(crate) const FAMILIES_WORK_MAX: usize = 1 << 19;

/// Steps of the predicate of a write: about a second, during which other writes of the tablet wait.
pub(crate) const PREDICATE_WORK_MAX: usize = 1 << 24;

/// Stored rows that a reader fetches after a seek. It doubles the number while it uses all of them.
pub(crate) const CHUNK_ROWS_MIN: usize = 8;

/// The end of that doubling.
pub(crate) const CHUNK_ROWS_MAX: usize = 512;

/// Cells that a delete names one by one. For more it deletes their range.
pub(crate) const POINT_DELETES_MAX: usize = 32;

/// Bytes of edits at which the client ends a call. The leader's batches are as large.
pub(crate) const CALL_BYTES: usize = 1 << 20;

/// Edits at which it ends a call. A leader repeats a call on another thread if it reads more than 512 rows.
pub(crate) const CALL_EDITS: usize = 500;

/// Bytes of a get that needs no allocation: one of a usual key, without a filter.
pub(crate) const GET_INLINE_BYTES: usize = 48;

/// Tablets to which one batch of rows is written at once.
pub(crate) const TABLETS_IN_FLIGHT: usize = 16;

/// Sizes that change no answer. Tests make them small.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sizes {
    /// A head above this spills. A set of 2 KiB costs three to four small ones.
    pub packed_bytes: usize,
    /// The same if the write itself brings half of the bytes. Rows that are written whole then stay packed.
    pub whole_packed_bytes: usize,
    /// Bytes at which a page ends.
    pub page_bytes: usize,
    /// Steps at which a page ends: a few milliseconds.
    pub page_work: usize,
    /// Stored rows in one step of tidying.
    pub tidy_rows: usize,
}

pub(crate) const SIZES: Sizes = Sizes {
    packed_bytes: 2 << 10,
    whole_packed_bytes: 64 << 10,
    page_bytes: 1 << 20,
    page_work: 100_000,
    tidy_rows: 1_024,
};
