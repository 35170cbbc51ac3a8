//! The bounds that only the metadata checks.

/// Longest name with a database and a schema, in bytes: three identifiers of SQL, and room for escapes.
pub(super) const QUALIFIED_NAME_BYTES_MAX: usize = 256;
