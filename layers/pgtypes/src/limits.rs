//! Every bound of this crate, with its reason.

/// Bytes of a computed value. Functions such as `repeat` allocate as much as an argument says.
pub const VALUE_BYTES_MAX: usize = 64 << 20;
