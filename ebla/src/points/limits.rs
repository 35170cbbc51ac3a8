//! Memory for points in the formats of other programs, each number with its reason.

/// Memory that a series with one point takes beside its name until the point is written: as it is read, in
/// order of names, and as a part of a write.
pub const SERIES_BYTES: usize = 512;

/// Memory that a line takes that is none: its number and why, beside the text.
pub const REJECTED_BYTES: usize = 128;

/// Memory for the expressions of one question. Prometheus sends a few of them, each with up to some thousand
/// names.
pub const EXPRESSIONS_BYTES_MAX: usize = 16 * 1024 * 1024;
