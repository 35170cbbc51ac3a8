//! Every bound of the crate, with its reason.

/// Fields of a schema, including nested ones. A decoded row has a value for each.
pub const FIELDS_MAX: usize = 1_000;

/// Levels of arrays and structs. Decoders are recursive.
pub const DEPTH_MAX: usize = 16;

/// Elements and nested fields of one value. Decoded, they take about 50 MB.
pub const ELEMENTS_MAX: usize = 1_000_000;

/// Digits of a decimal: all that fit 128 bits.
pub const DIGITS_MAX: u8 = 38;

/// Digits of a `numeric` before its point, as in PostgreSQL.
pub(crate) const NUMERIC_DIGITS_MAX: i32 = 131_072;

/// Digits of a `numeric` after its point, as in PostgreSQL.
pub(crate) const NUMERIC_SCALE_MAX: i32 = 16_383;

/// The declared precision of a `numeric`, as in PostgreSQL.
pub(crate) const PRECISION_MAX: i64 = 1_000;

/// The declared length of a `varchar` or a `char`, as in PostgreSQL.
pub(crate) const LENGTH_MAX: i64 = 10 << 20;

/// Bytes of a `name`, as in PostgreSQL.
pub(crate) const NAME_BYTES_MAX: usize = 63;

/// Labels of an enum. They are searched in order, and each column of the type stores them.
pub(crate) const LABELS_MAX: usize = 1_000;

/// Microseconds of an interval. Queries hold them as nanoseconds in 64 bits.
pub(crate) const INTERVAL_US_MAX: i64 = i64::MAX / 1_000;

/// Digits of a number in a key: all that a `bigint` has.
pub const KEY_DIGITS_MAX: usize = 19;

/// Misfits that a report names.
pub const MISFITS_NAMED: usize = 20;

/// Levels of messages in one value. A recursive type has no bound of its own.
pub const MESSAGE_LEVELS_MAX: usize = 32;

/// Rows that are decoded together by columns. Their records fit the CPU's first cache.
pub(crate) const COLUMNAR_ROWS: usize = if cfg!(test) { 2 } else { 32 };

/// Fields with higher numbers are decoded row by row.
pub(crate) const COLUMNAR_FIELD_NUMBERS: usize = 2_048;

/// Fields that a migration names as left out: twice those of a schema. The names of JSON members can be data.
pub(crate) const LEFT_OUT_NAMES_MAX: usize = 2_000;
